//! The format of `history.jsonl`: one client or nemesis event per line.
//!
//! Test drivers build these events and write them as JSON lines in real-time order. The checker
//! converts them to a compact form when it reads a history.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The name under which Whitewater stores a history. Findings about calls cite its lines.
pub(crate) const FILE_NAME: &str = "history.jsonl";

/// The newest format. A history states its own in a first nemesis event, `recording`.
pub(crate) const SCHEMA_VERSION: u32 = 2;

/// The source of an event: a client process or the nemesis.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Process {
    /// A client process. It has at most one pending operation, and is retired after an `info`.
    Client(u64),
    /// The fault injector. Its events are always of type `info`. Written as `"nemesis"`.
    #[default]
    Nemesis,
}

impl Serialize for Process {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Process::Client(number) => serializer.serialize_u64(*number),
            Process::Nemesis => serializer.serialize_str("nemesis"),
        }
    }
}

impl<'de> Deserialize<'de> for Process {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Value::deserialize(deserializer)? {
            Value::String(text) if text == "nemesis" => Ok(Process::Nemesis),
            Value::Number(number) if number.is_u64() => {
                Ok(Process::Client(number.as_u64().unwrap_or_default()))
            }
            other => Err(serde::de::Error::custom(format!(
                "process must be a whole number or \"nemesis\", not {other}"
            ))),
        }
    }
}

/// The phase of an operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EventType {
    /// The invocation. It is timestamped before any request is sent.
    Invoke,
    /// The operation took effect.
    Ok,
    /// The operation did not take effect and never will.
    Fail,
    /// The outcome is unknown. The operation may take effect at any later time.
    #[default]
    Info,
}

impl EventType {
    /// Parses the `type` of a history event.
    #[inline]
    pub(crate) fn of_word(word: &[u8]) -> Option<EventType> {
        match word {
            b"invoke" => Some(EventType::Invoke),
            b"ok" => Some(EventType::Ok),
            b"fail" => Some(EventType::Fail),
            b"info" => Some(EventType::Info),
            _ => None,
        }
    }
}

/// One event. Fields after `time_ns` are optional extensions; a reader must ignore unknown ones.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Event {
    /// The source of the event.
    pub process: Process,
    /// The invocation or the kind of completion.
    #[serde(rename = "type")]
    pub kind: EventType,
    /// `read`, `write`, `cas`, `append`, `delete`, …; for the nemesis: `phase`, `start`, `heal`.
    pub f: String,
    /// The key that the operation acts on. Keys are independent of each other. Absent for the
    /// nemesis.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Depends on `f`:
    ///
    /// - read: null at invoke, and the observed value at ok (null means absent)
    /// - write: the value
    /// - cas: `[from, to]`
    /// - append: the string
    /// - delete: null
    #[serde(default)]
    pub value: Value,
    /// CLOCK_MONOTONIC, nanoseconds.
    pub time_ns: u64,
    /// Why the operation failed or has an unknown outcome. A failed cas *without* an error asserts
    /// that the value was not `from`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// For a failed cas without an error, the value that it found instead (`{"is": null}` means
    /// absent). The checker then treats the operation as a read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saw: Option<ObservedValue>,
    /// The node that received the request or responded, such as `n1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The term that the node reported in its response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub term: Option<u64>,
    /// The client session and command number, for the exactly-once check: `[session, sequence]`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub command: Option<(u64, u64)>,
}

impl Event {
    /// An event without a key or optional fields. The caller sets the time.
    pub fn new(process: Process, kind: EventType, f: impl Into<String>, value: Value) -> Self {
        Self { process, kind, f: f.into(), value, ..Self::default() }
    }
}

/// Wraps a value to distinguish "the key was absent" from "no value was reported".
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ObservedValue {
    /// The value. Null means absent.
    pub is: Value,
}
