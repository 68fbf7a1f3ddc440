//! Records an operation's completion in the history as `ok`, `fail` or `info`.
//!
//! `fail` claims that the operation never takes effect, so a wrong one blames a correct server.
//! `info` claims nothing, and only weakens the check.

use serde_json::Value;
use whitewater_checker::internal::timeline::ClusterFact;
use whitewater_checker::recording::attempt::Attempt;
use whitewater_history::event::{Event, EventType, ObservedValue};
use whitewater_schedule::cluster::node_name;
use whitewater_schedule::workload::{Action, transactions};
use whitewater_target::{Answer, Answered, ClientError, Committed, Next};

use super::invocation::Invocation;
use super::{Client, ClientContext, ClientState, Instruction};
use crate::clients::{Operation, Outcome};

impl Client {
    /// The operation that awaits a response, with its process and the time of its invocation.
    pub fn awaited(&self) -> Option<(&Operation, (u64, u64))> {
        let ClientState::AwaitingResponse(invocation) = &self.state else { return None };
        Some((&invocation.operation, (self.process, invocation.invoked_at_ns)))
    }

    /// Records the response to a request about one key.
    pub(super) fn record_answer(
        &mut self,
        context: &mut ClientContext<'_>,
        invocation: Invocation,
        answer: Answer,
    ) -> Instruction {
        let event = Event {
            node: Some(node_name(answer.node)),
            term: answer.term,
            ..invocation.event(self.process, EventType::Ok)
        };
        let to_history = context.shared.generator.spec(&invocation.operation.key).to_history;
        let (outcome, event) = match answer.result {
            Answered::Value(stored) => {
                let value = to_history(stored.as_ref());
                (Outcome::Ok(Some(value.clone())), Event { value, ..event })
            }
            Answered::Written | Answered::Opened(_) => (Outcome::Ok(None), event),
            // A rejected CAS changed nothing, but the value that it saw is checked like a read.
            Answered::Mismatch(stored) => {
                let value = to_history(stored.as_ref());
                let saw = Some(ObservedValue { is: value.clone() });
                (Outcome::Mismatch(value), Event { kind: EventType::Fail, saw, ..event })
            }
        };
        context.history.event(event);
        self.follow_up(context, invocation, &outcome)
    }

    /// Records that a transaction has committed.
    pub(super) fn record_commit(
        &mut self,
        context: &mut ClientContext<'_>,
        mut invocation: Invocation,
        committed: &Committed,
    ) -> Instruction {
        let Action::Transaction(steps) = &invocation.operation.action else {
            unreachable!("only a transaction commits")
        };
        // Results that cannot be matched to the reads cannot be recorded, but the appends have
        // probably taken effect.
        let expected = steps.iter().filter(|step| step.element().is_none()).count();
        if committed.reads.len() != expected {
            let count = committed.reads.len();
            let reason = format!("the response has {count} results for {expected} reads");
            invocation.may_have_taken_effect = true;
            return self.record_error(context, invocation, ClientError::unreachable(true, reason));
        }
        let node = if committed.node == 0 { invocation.node } else { committed.node };
        context.history.event(Event {
            value: transactions::to_history(steps, &committed.reads),
            node: Some(node_name(node)),
            term: committed.term,
            ..invocation.event(self.process, EventType::Ok)
        });
        self.follow_up(context, invocation, &Outcome::Ok(None))
    }

    /// Records the result of a test's own operation.
    pub(super) fn record_custom(
        &mut self,
        context: &mut ClientContext<'_>,
        invocation: Invocation,
        value: Value,
    ) -> Instruction {
        context.history.event(Event { value, ..invocation.event(self.process, EventType::Ok) });
        self.follow_up(context, invocation, &Outcome::Ok(None))
    }

    /// Records an operation that ends with an error.
    pub(super) fn record_error(
        &mut self,
        context: &mut ClientContext<'_>,
        invocation: Invocation,
        error: ClientError,
    ) -> Instruction {
        let is_write = !invocation.operation.action.is_read_only();
        let (kind, outcome) = match (is_write, invocation.may_have_taken_effect) {
            // A read without a response had no effect and observed nothing.
            (false, _) => (EventType::Fail, Outcome::Fail),
            // Every attempt at the write was definitely refused.
            (true, false) => (EventType::Fail, Outcome::Fail),
            // One attempt may take effect at any time, even if the last one was refused.
            (true, true) => (EventType::Info, Outcome::Info),
        };
        self.last_error.clone_from(&error.reason);
        let event = Event { error: Some(error.reason), ..invocation.event(self.process, kind) };
        context.history.event(event);
        if outcome == Outcome::Info {
            if context.shared.patience.is_whole_bound(invocation.patience_ns) {
                let invoked_at_ns = invocation.invoked_at_ns;
                context.history.event(ClusterFact::PatientWrite { invoked_at_ns }.event());
            }
            // The write stays open forever, and a process has only one open operation. The same
            // holds for a session, so both are retired.
            self.process += self.process_step;
            self.session = None;
        } else if error.next == Next::NewSession {
            // The server no longer knows the session.
            self.session = None;
        }
        self.follow_up(context, invocation, &outcome)
    }

    /// Records one request's error, whether or not the operation ends with it.
    pub(super) fn record_attempt(
        &self,
        context: &mut ClientContext<'_>,
        invocation: &Invocation,
        error: &ClientError,
    ) {
        context.history.attempt(&Attempt {
            process: self.process,
            invoked_at_ns: invocation.invoked_at_ns,
            time_ns: context.now_ns,
            node: node_name(invocation.node),
            error: error.reason.clone(),
            is_indefinite: error.is_indefinite,
            redirect: self.assumed_redirect,
        });
    }

    /// Records a definitely refused transaction that is about to be invoked with new elements.
    pub(super) fn record_replaced_transaction(
        &self,
        context: &mut ClientContext<'_>,
        invocation: &Invocation,
        error: ClientError,
    ) {
        let event = invocation.event(self.process, EventType::Fail);
        context.history.event(Event { error: Some(error.reason), ..event });
        context.shared.tally.count(invocation.operation.action.tally_name(), &Outcome::Fail);
    }
}
