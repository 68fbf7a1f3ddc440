//! The format of `attempts.jsonl`. The history has each operation once, with its last response.
//! This file has the errors that came before.

use serde::{Deserialize, Serialize};

/// A request that ended with an error, and was redirected or is part of a retried operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attempt {
    /// The client process.
    pub process: u64,
    /// The time of the operation's invocation in the history.
    pub invoked_at_ns: u64,
    /// When the request ended.
    pub time_ns: u64,
    /// The node that it went to, such as `n1`.
    pub node: String,
    /// The error message.
    pub error: String,
    /// Whether the client knew that it may have taken effect.
    pub is_indefinite: bool,
    /// The response's status, if the client only assumed that this redirected write had no effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redirect: Option<u16>,
}
