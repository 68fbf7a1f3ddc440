//! Admin requests for whose effect nobody waits.

use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::internal::timeline::{ChangeOutcome, MemberChange};

use super::context::{Context, Observation, Operation};
use super::requests::{Requests, STATUS_DEADLINE_NS};
use crate::nemesis::backend::FaultBackend;

/// How long an isolated leader may take to append a membership change. It stays leader for an
/// election timeout.
const UNCOMMITTED_DEADLINE_NS: u64 = 1_500 * MILLISECOND;
/// When a request is sent. The repeats meet the first one while it is in progress, and just after it.
const ROUNDS_MS: [u64; 3] = [0, 20, 120];

#[derive(Clone, Copy, Debug)]
pub(super) enum Subject {
    Change(MemberChange, u32),
    Transfer(Option<u32>),
}

/// An operator who repeats a request, and sends it to every node: each time to those that say that they lead, and once to
/// each of the others, even to one that is no member.
#[derive(Debug)]
pub(super) struct Impatient {
    subject: Subject,
    since_ns: u64,
    rounds: usize,
    sent: Vec<(Requests, Option<ChangeOutcome>)>,
}

impl Impatient {
    pub(super) fn new(subject: Subject, backend: &dyn FaultBackend) -> Self {
        Self { subject, since_ns: backend.now_ns(), rounds: 0, sent: Vec::new() }
    }

    fn send_round(&mut self, context: &mut Context<'_>) {
        let view = context.backend.view();
        let (leaders, others): (Vec<_>, Vec<_>) =
            view.fresh(context.backend.now_ns()).partition(|it| it.1.is_leader());
        let others = others.iter().skip(self.rounds).step_by(ROUNDS_MS.len());
        for (node, _) in leaders.iter().chain(others) {
            let mut requests = Requests::new(context.backend);
            match self.subject {
                Subject::Transfer(to) => requests.transfer(*node, to, context.backend),
                Subject::Change(change, member) => {
                    context.prepare_change(change, member);
                    requests.change(*node, (change, member), false, context.backend);
                }
            }
            self.sent.push((requests, None));
        }
        self.rounds += 1;
    }

    /// The node that the request is about, if it says that it leads and must then keep its vote.
    fn spared_leader(&self, context: &Context<'_>) -> Option<u32> {
        let Subject::Change(change, member) = self.subject else { return None };
        let (view, now_ns) = (context.backend.view(), context.backend.now_ns());
        let leads = view.fresh(now_ns).any(|it| it.0 == member && it.1.is_leader());
        (leads && context.spares_leader(change)).then_some(member)
    }

    fn describe(&self) -> String {
        let count = |outcome| self.sent.iter().filter(|it| it.1 == Some(outcome)).count();
        let what = match self.subject {
            Subject::Transfer(_) => "transfer the leadership".to_owned(),
            Subject::Change(change, member) => format!("{} n{member}", change.verb()),
        };
        let error = self.sent.iter().map(|it| it.0.last_error()).find(|it| !it.is_empty());
        format!(
            "of {} requests to {what}, {} succeeded and {} failed{}",
            self.sent.len(),
            count(ChangeOutcome::Acknowledged),
            count(ChangeOutcome::Failed),
            error.unwrap_or_default()
        )
    }
}

impl Operation for Impatient {
    fn step(&mut self, context: &mut Context<'_>) -> Option<Observation> {
        let now_ns = context.backend.now_ns();
        for (requests, outcome) in &mut self.sent {
            *outcome = outcome.or(requests.poll(context.backend));
        }
        if let Some(due_ms) = ROUNDS_MS.get(self.rounds) {
            if now_ns >= self.since_ns + due_ms * MILLISECOND {
                match self.spared_leader(context) {
                    None => self.send_round(context),
                    Some(node) if self.sent.is_empty() => {
                        return Some(Observation::leader_spared(node));
                    }
                    Some(_) => self.rounds += 1,
                }
            }
            return None;
        }
        if self.sent.is_empty() {
            return Some(Observation::no_effect("no node answered its status poll".into()));
        }
        // A refusal is as good as a success, because the fault is the request itself.
        let is_over = self.sent.iter().all(|it| it.1.is_some())
            || now_ns >= self.since_ns + STATUS_DEADLINE_NS;
        is_over.then(|| Observation::at(self.since_ns, self.describe()))
    }
}

/// Asks a leader that cannot commit to remove a node, and waits until the change is in its log.
#[derive(Debug)]
pub(super) struct UncommittedRemoval {
    pub(super) leader: u32,
    pub(super) node: u32,
    pub(super) requests: Requests,
}

impl Operation for UncommittedRemoval {
    fn step(&mut self, context: &mut Context<'_>) -> Option<Observation> {
        let Self { leader, node, ref mut requests } = *self;
        context.prepare_change(MemberChange::Remove, node);
        let (now_ns, backend) = (context.backend.now_ns(), &mut *context.backend);
        requests.poll(backend);
        let holds = requests.fresh_status(leader, &backend.view()).is_some_and(|status| {
            !status.members.voters.contains(&node) && status.members.index > status.commit
        });
        if holds {
            let fact =
                format!("n{leader} appended the removal of n{node} but has not committed it");
            return Some(Observation::at(now_ns, fact));
        }
        // Many servers list only committed changes, so the request itself is all the evidence.
        let lists_index = backend
            .view()
            .answers
            .get(&leader)
            .is_some_and(|(_, it)| (1..u64::MAX).contains(&it.members.index));
        if !lists_index && requests.error.is_none() && requests.is_late(now_ns, STATUS_DEADLINE_NS)
        {
            let fact = format!("n{leader} did not refuse to remove n{node} while it was isolated");
            return Some(Observation::at(now_ns, fact));
        }
        if requests.is_late(now_ns, UNCOMMITTED_DEADLINE_NS) {
            let last_error = requests.last_error();
            return Some(Observation::no_effect(format!(
                "n{leader} did not report an uncommitted membership change{last_error}"
            )));
        }
        // The leader responds only after committing, so do not wait for a response.
        if requests.may_send(now_ns, STATUS_DEADLINE_NS) {
            requests.change(leader, (MemberChange::Remove, node), false, backend);
        }
        None
    }
}
