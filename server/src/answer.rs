//! Responses to clients: a result from the state machine, or a failure that says whether the
//! command may still take effect.
//!
//! A failure is *indefinite* if the command entered the log and its outcome is unknown. Every
//! failure before the log is definite.

use bytes::Bytes;
use whitewater_raft::{Index, NodeId, Term};

use crate::machine::Reply;

/// The result of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Reply(Reply),
    /// The value of a key, or `None` if it is absent.
    Value(Option<Bytes>),
    /// A leadership or membership change was accepted.
    Changed,
    /// The request failed, or its outcome is unknown.
    Failure(Failure),
}

/// An outcome with the term and index at which it was produced. These are only for diagnostics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    pub outcome: Outcome,
    pub term: Term,
    /// The log index at which the request was decided or read, or 0 if there is none.
    pub index: Index,
}

/// The reason why a request failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub kind: FailureKind,
    /// Whether the command may have taken effect, or may still do so.
    pub is_indefinite: bool,
    pub message: String,
    pub leader: Option<NodeId>,
}

/// The kinds of failure. kv.proto defines their numbers and meanings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    NotLeader = 1,
    NoLeader,
    TimedOut,
    LostLeadership,
    UnknownSession,
    StaleSequence,
    Overloaded,
    Invalid,
    Stopping,
}

impl Failure {
    /// A failure after which the request will never take effect.
    pub fn definite(kind: FailureKind, message: impl Into<String>) -> Failure {
        Failure { kind, is_indefinite: false, message: message.into(), leader: None }
    }

    /// A failure after which the request may or may not take effect.
    pub fn indefinite(kind: FailureKind, message: impl Into<String>) -> Failure {
        Failure { kind, is_indefinite: true, message: message.into(), leader: None }
    }
}
