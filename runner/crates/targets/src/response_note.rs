//! What a client knows about its latest response beyond the result, so that a finding can quote it.

use bytes::Bytes;

/// A response, and how it was read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResponseNote {
    /// The request and the start of the response.
    pub response: String,
    /// Its meaning, and the rule that gave it.
    pub reading: String,
    /// The target file says that this error must never happen.
    pub is_forbidden: bool,
    /// It has a new shape without any sign of an error, so it may have been a success.
    pub is_unfamiliar: bool,
    /// It is the response to a read, was set aside, and may mean that the key has no value.
    pub may_be_absent: bool,
    /// `None` for a result, and for "not the leader".
    pub failure: Option<Failure>,
    /// What a successful update says that the key held before.
    pub previous: Option<Previous>,
}

/// What an error response says, without regard to its wording.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// Its status is the protocol's own for an exhausted resource.
    Exhausted,
    /// The request had no effect.
    Refused,
    /// The outcome is unknown.
    Other,
}

/// The state of a key before an update.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Previous {
    /// It did not exist.
    Absent,
    /// It existed, with a value that the response does not have.
    Present,
    /// It held this value.
    Value(Bytes),
}

impl Previous {
    /// Combines the two things that a response may have. Many servers use an empty value for "none".
    pub(crate) fn new(value: Option<Bytes>, existed: Option<bool>) -> Option<Self> {
        match (value, existed) {
            (None, None) => None,
            (Some(value), _) if !value.is_empty() => Some(Self::Value(value)),
            (_, Some(true)) => Some(Self::Present),
            _ => Some(Self::Absent),
        }
    }
}
