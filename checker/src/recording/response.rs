//! The format of `responses.jsonl`. The history says what a response was taken to mean. This file has what the server
//! said.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The `f` of the nemesis event that describes an unusual write after which no other succeeded.
pub const STOPPED_BY: &str = "stopped-by";

/// One response of a third-party server.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Response {
    /// The process of its operation, and the time of the invocation in the history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<(u64, u64)>,
    /// When it arrived.
    pub time_ns: u64,
    /// The node that sent it, such as `n1`.
    pub node: String,
    /// The request, and the start of the response.
    pub text: String,
    /// Its meaning, and the rule that gave it.
    pub read_as: String,
    /// The target file says that this error must never happen.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_forbidden: bool,
    /// It was not used, only because its shape was new or the target file does not describe it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unfamiliar: bool,
    /// It is such a response to a read, and may mean that the key has no value.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_be_absent: bool,
    /// For a successful update, whether the key existed before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub existed: Option<bool>,
    /// The value that it held, in the form of the history.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<Value>,
}
