//! Why a file of records cannot be read.

use std::io;

use super::mapping::Role;
use crate::error::without_location;
use crate::history::read::error::EventError;

/// A problem, and the byte offset of its record. The box keeps results small.
#[derive(Debug)]
pub(super) struct RecordError {
    pub(super) offset: usize,
    pub(super) problem: Box<Problem>,
}

/// A `field` is a path in backquotes, followed by its value if it has one.
#[derive(Debug, thiserror::Error)]
pub(super) enum Problem {
    #[error(transparent)]
    Memory(#[from] io::Error),
    #[error("invalid JSON in this record: {}", without_location(.0))]
    Json(#[from] serde_json::Error),
    /// The draft of the mapping has the problems.
    #[error("the mapping is uncertain")]
    Doubts,
    #[error("expected {0}")]
    Expected(&'static str),
    #[error("the records have too many different {0}")]
    TooMany(&'static str),
    #[error(
        "both `{0}` and `{1}` are lists of records. Choose one with --map records={0}, or \
         both with --map records={0},records={1}"
    )]
    SeveralLists(String, String),
    #[error("--map has {}={path}, but the file has no such field. It has: {present}", role.name())]
    NoSuchField { role: Role, path: String, present: String },
    #[error("this record has no `{0}` field")]
    Missing(String),
    #[error(
        "this record has no `op` field. Go writes only exported (capitalized) struct fields to JSON"
    )]
    NoOperation,
    #[error("no field is known to have the role `{}`. The fields are: {present}", role.name())]
    NoRole { role: Role, present: String },
    #[error("the meaning of the field {0} is unknown, and it may change the verdict")]
    UnknownField(String),
    #[error("--map has {}={path}, but {field} looks like that role. Correct the entry, or ignore the field", role.name())]
    Displaced { role: Role, path: String, field: String },
    #[error("the meaning of {field} is unknown, because recorders differ; map it to one of {}", role.meanings().join(", "))]
    UnknownWord { role: Role, field: String },
    #[error("if `{path}` is false for a {operation}, that can be its answer (--map {0}={path}) or \
         a failed request (--map {0}=)", role.name())]
    AmbiguousFlag { role: Role, path: String, operation: &'static str },
    #[error("{field} must be {expected}")]
    Type { field: String, expected: &'static str },
    #[error("{0} contradicts {1}")]
    Conflict(String, String),
    #[error("this operation returns at {returned}, before its call at {call}")]
    ReturnBeforeCall { call: String, returned: String },
    #[error("this return has no open call with {0}")]
    NoCall(String),
    #[error(
        "the call at line {line} also has {field}, and has not returned. Events need an `id` \
         that pairs them"
    )]
    StillOpen { field: String, line: u32 },
    #[error(
        "the output of a cas must say whether it succeeded, as in {{\"swapped\": true}}. If \
         the recorder omits a false flag, name it with --map swapped=FIELD or mismatch=FIELD"
    )]
    NoCasResult,
    #[error("a record cannot hold a transaction; write it as an `invoke` event and an `ok` event")]
    Transaction,
    #[error(transparent)]
    Event(#[from] EventError),
    #[error(
        "cannot check {0}. From etcd's robustness tests, only gets, puts and deletes of \
         single keys are supported; use etcd's own validator for this history"
    )]
    Etcd(#[from] Unsupported),
    #[error("a history with versioned puts can only have get and put, not `{0}`. {UNVERSIONED}")]
    VersionedOperation(&'static str),
    #[error(
        "this get returns a value, but no get returns a version; record it as `version` in \
         the output. {UNVERSIONED}"
    )]
    NoVersion,
}

const UNVERSIONED: &str = "If the puts are unconditional, remove `version` from their inputs";

/// A request of etcd that cannot be expressed as an operation on a register.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unsupported {
    #[error("a request of type {0:?}")]
    Request(String),
    #[error("an operation of type {0:?}")]
    Operation(String),
    #[error("a transaction that compares revisions or versions")]
    Conditions,
    #[error("a transaction with several operations")]
    SeveralOperations,
    #[error("a put with a lease")]
    Lease,
    #[error("a read of a range of keys")]
    Range,
    #[error("a request without a key")]
    NoKey,
}

impl Problem {
    #[cold]
    pub(super) fn at(self, offset: usize) -> RecordError {
        RecordError { offset, problem: Box::new(self) }
    }
}

impl From<io::Error> for RecordError {
    fn from(error: io::Error) -> Self {
        Problem::Memory(error).at(0)
    }
}
