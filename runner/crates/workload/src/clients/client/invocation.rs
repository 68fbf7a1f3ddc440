//! An operation between its invocation and its completion, and what the client knows about it.

use whitewater_history::event::{Event, EventType, Process};
use whitewater_schedule::cluster::node_name;
use whitewater_schedule::workload::Action;
use whitewater_target::{Change, Request, Transaction};

use super::progress::OperationProgress;
use super::{Call, NO_SESSION};
use crate::clients::Operation;

/// Where an operation comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// The generated load.
    Load,
    /// The list of final operations. Each try is a separate operation in the history.
    Final { earlier_tries: u32 },
}

/// An operation in progress. Each request that is sent for it is an attempt.
#[derive(Debug)]
pub(super) struct Invocation {
    pub(super) operation: Operation,
    pub(super) origin: Origin,
    pub(super) progress: OperationProgress,
    /// The write to send, or `None` for a read or a transaction.
    pub(super) change: Option<Change>,
    /// A write's session id and sequence number. A read has none, even inside a CAS loop.
    pub(super) command: Option<(u64, u64)>,
    /// Only a leader may answer this read.
    pub(super) leader_only: bool,
    /// This is a trusting client's write, which is not retried after a definite error.
    pub(super) trusts_errors: bool,
    /// The time of its invocation in the history, once that is recorded.
    pub(super) invoked_at_ns: u64,
    /// When the whole operation times out.
    pub(super) deadline_ns: u64,
    /// The shortest timeout of an attempt.
    pub(super) patience_ns: u64,
    /// The node of the current attempt.
    pub(super) node: u32,
    /// The number of attempts so far.
    pub(super) attempts: u32,
    /// At least one attempt ended with an indefinite error.
    pub(super) may_have_taken_effect: bool,
}

impl Invocation {
    /// Whether this is a leader reader's read, a read-back or part of a burst. It tests one specific node, so no other
    /// node's response matters.
    pub(super) fn is_probe(&self) -> bool {
        self.operation.node.is_some() && self.origin == Origin::Load
    }

    /// Whether the request is a write that the server applies only once, however often it arrives.
    pub(super) fn is_write_in_session(&self) -> bool {
        self.command.is_some_and(|(session, _)| session != NO_SESSION)
    }

    /// Whether the request is a write that the server applies each time it arrives.
    pub(super) fn is_write_without_session(&self) -> bool {
        self.command.is_some_and(|(session, _)| session == NO_SESSION)
    }

    /// After an error: whether a trusting client's write was definitely refused in every attempt.
    pub(super) fn is_trusted_failure(&self) -> bool {
        self.trusts_errors && self.command.is_some() && !self.may_have_taken_effect
    }

    pub(super) fn is_transaction(&self) -> bool {
        matches!(self.operation.action, Action::Transaction(_))
    }

    /// The request of the current attempt.
    pub(super) fn request(&self) -> Call {
        let key = || self.operation.key.clone();
        match (&self.operation.action, self.change.clone(), self.command) {
            (Action::Custom(operation), ..) => Call::Custom(key(), operation.clone()),
            (Action::Transaction(steps), _, command) => Call::Transaction(
                Transaction::new(steps.clone()).in_session(command.unwrap_or_default()),
            ),
            (_, Some(change), Some(command)) => {
                Call::Single(Request::Write { key: key(), change, command })
            }
            _ => Call::Single(Request::Get { key: key(), leader_only: self.leader_only }),
        }
    }

    /// Builds a history event for the operation, with the fields known so far.
    pub(super) fn event(&self, process: u64, kind: EventType) -> Event {
        let action = &self.operation.action;
        // In a CAS loop, only the command that succeeds performs the operation.
        let performs_operation = !self.progress.is_loop() || kind == EventType::Ok;
        Event {
            key: (!self.is_transaction()).then(|| self.operation.key.clone()),
            node: Some(node_name(self.node)),
            command: self.command.filter(|_| self.is_write_in_session() && performs_operation),
            ..Event::new(Process::Client(process), kind, action.f(), action.value())
        }
    }
}
