//! A parsed event, before it is validated and compacted.
//!
//! Our own runs write [`crate::event::Event`]. Other tools omit fields (timestamps), add fields
//! (`index`), or use other names. All readers produce the more tolerant [`Entry`].
//!
//! # Keys inside values
//!
//! `jepsen.independent` writes values as `[key, value]` in every format. An invocation that takes
//! no argument (read, dequeue, lock) then has `[key, null]`, and a cas has `[key, [from, to]]` or
//! `[key, from, to]`. If all such invocations have this form and all writes are pairs, the first
//! member is the key. The first chunk with evidence decides, and the file is read again in that
//! mode. It is read once more if a later chunk disagrees.

use std::borrow::Cow;

use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer};
use serde_json::Value as Json;

use super::operation::Function;
use crate::event::{Event, EventType, ObservedValue, Process};

/// The process and the function of an event that gives a key's initial value.
pub(crate) const INITIAL: &str = "init";

/// A value as plain text, without quotes around a string.
pub(crate) fn word(value: &Json) -> Cow<'_, str> {
    match value {
        Json::String(text) => Cow::Borrowed(text),
        other => Cow::Owned(other.to_string()),
    }
}

/// Reads a field so that null becomes `Some(Null)`, unlike a missing field.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Json>, D::Error> {
    Json::deserialize(deserializer).map(Some)
}

/// Whether the value of a completion only says that the operation succeeded.
pub(crate) fn is_acknowledgement(value: &Json) -> bool {
    const WORDS: [&str; 7] = ["", "ok", "+ok", "done", "success", "stored", "ack"];
    match value {
        Json::String(text) => WORDS.iter().any(|word| text.eq_ignore_ascii_case(word)),
        Json::Object(fields) => fields.is_empty(),
        other => *other == true,
    }
}

/// Reads a field that does not affect the verdict. It may be quoted, and is dropped if it has the
/// wrong type.
fn annotation<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    Ok(match Json::deserialize(deserializer)? {
        Json::String(text) => serde_json::from_str(&text).ok(),
        other => serde_json::from_value(other).ok(),
    })
}

fn time<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    whole(deserializer, "time must be a non-negative integer of nanoseconds")
}

fn index<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    whole(deserializer, "index must be a non-negative integer")
}

/// Reads a non-negative integer or null. `expected` is the error message.
fn whole<'de, D: Deserializer<'de>>(
    deserializer: D,
    expected: &str,
) -> Result<Option<u64>, D::Error> {
    let value = Json::deserialize(deserializer)?;
    match value.as_u64() {
        None if !value.is_null() => Err(Error::custom(format!("{expected}, not {value}"))),
        number => Ok(number),
    }
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(expecting = "an event: an object with process, type and f")]
pub(crate) struct Entry<'a> {
    pub(crate) process: Json,
    #[serde(rename = "type")]
    pub(crate) kind: EventType,
    #[serde(borrow)]
    pub(crate) f: Cow<'a, str>,
    pub(crate) key: Option<Json>,
    /// `None` if the field is missing, which is different from null.
    #[serde(default, deserialize_with = "present")]
    pub(crate) value: Option<Json>,
    /// Jepsen calls this `time`, also in nanoseconds.
    #[serde(default, alias = "time", deserialize_with = "time")]
    pub(crate) time_ns: Option<u64>,
    #[serde(default, deserialize_with = "index")]
    pub(crate) index: Option<u64>,
    pub(crate) error: Option<Json>,
    /// For a failed cas: whether it failed because the value did not match.
    pub(crate) rejected: Option<bool>,
    pub(crate) saw: Option<ObservedValue>,
    pub(crate) node: Option<Json>,
    #[serde(default, deserialize_with = "annotation")]
    pub(crate) term: Option<u64>,
    #[serde(default, deserialize_with = "annotation")]
    pub(crate) command: Option<(u64, u64)>,
}

impl Entry<'_> {
    /// Unwraps a transaction with a single read, write or append into that operation, whatever its
    /// `f` is.
    pub(crate) fn unwrap_transaction(&mut self) -> Result<(), String> {
        let steps = self.value.as_ref().and_then(Json::as_array).map_or(&[][..], Vec::as_slice);
        let is_step = |it: &Json| parts(it).is_some_and(|(f, ..)| function_of(f).is_some());
        let is_transaction = !steps.is_empty() && steps.iter().all(is_step);
        if self.f != "txn" && !is_transaction {
            return Ok(());
        }
        let expected = "a transaction with one operation: [[\"r\", key, null]], [[\"w\", key, value]] or \
             [[\"append\", key, value]]. Longer transactions are not supported";
        let [step @ Json::Array(_)] = steps else {
            let (f, several) = (&self.f, steps.len());
            return Err(match self.value.as_ref().unwrap_or(&Json::Null) {
                Json::Array(_) => {
                    format!("this {f} has {several} operations; expected {expected}")
                }
                value => format!("invalid txn {value}; expected {expected}"),
            });
        };
        let (f, key, value) = parts(step)
            .ok_or_else(|| format!("{step} is not a valid txn operation; expected {expected}"))?;
        let f = function_of(f)
            .ok_or_else(|| format!("{f:?} is not a valid txn operation; expected {expected}"))?;
        let (key, value) = (key.clone(), value.clone());
        (self.f, self.key, self.value) = (Cow::Borrowed(f), Some(key), Some(value));
        Ok(())
    }

    pub(crate) fn into_nemesis_event(self) -> Event {
        let word = |value: &Json| word(value).into_owned();
        Event {
            process: Process::Nemesis,
            kind: self.kind,
            f: self.f.into_owned(),
            key: self.key.as_ref().map(word),
            value: self.value.unwrap_or_default(),
            time_ns: self.time_ns.unwrap_or(0),
            error: self.error.as_ref().map(word),
            saw: self.saw,
            node: self.node.as_ref().map(word),
            term: self.term,
            command: self.command,
        }
    }
}

fn parts(step: &Json) -> Option<(&str, &Json, &Json)> {
    match step.as_array()?.as_slice() {
        [Json::String(f), key, value] => Some((f, key, value)),
        _ => None,
    }
}

fn function_of(step: &str) -> Option<&'static str> {
    match step.trim_start_matches(':') {
        "r" | "read" => Some("read"),
        "w" | "write" => Some("write"),
        "append" => Some("append"),
        _ => None,
    }
}

/// How a file stores keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum KeyLayout {
    /// Not known yet. Evidence is collected, and values are left unchanged.
    #[default]
    Unsure,
    /// As the first member of the value, unless the event has a `key` field.
    InValues,
    /// Only in the `key` field.
    Apart,
}

impl KeyLayout {
    /// The mode to use given the evidence so far. `is_end` means that no more evidence will come,
    /// because the file has ended or has an error.
    pub(crate) fn after(self, asked: KeyEvidence, is_end: bool) -> KeyLayout {
        match self {
            // The error may have been caused by a value that contains its key.
            KeyLayout::Unsure if asked.plainly == 0 && (asked.with_key > 0 || is_end) => {
                KeyLayout::InValues
            }
            KeyLayout::InValues if asked.plainly > 0 || asked.with_key == 0 && is_end => {
                KeyLayout::Apart
            }
            decided => decided,
        }
    }
}

/// Counts the invocations that show how keys are stored.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct KeyEvidence {
    /// Invocations that make sense only if the value contains the key.
    pub(crate) with_key: u32,
    pub(crate) plainly: u32,
    /// Lock operations with a value like `[lock, owner]`. They also count in `with_key`.
    pub(crate) lock_pairs: u32,
}

impl KeyEvidence {
    pub(crate) fn count(&mut self, function: Function, event: &Entry<'_>) {
        if !reveals_key_layout(function, event.kind) {
            return;
        }
        let members = match (&event.key, &event.value) {
            (None, Some(Json::Array(members))) => members.as_slice(),
            _ => &[],
        };
        match (function, members) {
            // This could also be an ordinary value with two members.
            (Function::Write, [_, _]) => {}
            // Null is not a key, but the unknown version of a versioned register.
            (_, [Json::Null, _]) => self.plainly += 1,
            (Function::Read, [_, Json::Array(pair)]) if pair[..] == [Json::Null, Json::Null] => {
                self.with_key += 1;
            }
            (Function::Cas, [_, _, _]) => self.with_key += 1,
            (Function::Cas, [_, Json::Array(two)]) if two.len() == 2 => self.with_key += 1,
            (Function::Cas | Function::Write, _) => self.plainly += 1,
            (_, [_, Json::Null]) => self.with_key += 1,
            (Function::Acquire | Function::Release, [_, _]) => {
                self.with_key += 1;
                self.lock_pairs += 1;
            }
            _ => self.plainly += 1,
        }
    }

    pub(crate) fn add(&mut self, other: KeyEvidence) {
        self.with_key += other.with_key;
        self.plainly += other.plainly;
        self.lock_pairs += other.lock_pairs;
    }
}

/// Whether an event invokes an operation that takes no argument.
#[inline]
pub(crate) fn takes_no_argument(function: Function, kind: EventType) -> bool {
    use Function::{Acquire, Delete, Dequeue, Drain, Read, Release};
    kind == EventType::Invoke
        && matches!(function, Read | Dequeue | Drain | Delete | Acquire | Release)
}

#[inline]
pub(crate) fn reveals_key_layout(function: Function, kind: EventType) -> bool {
    let has_value = matches!(function, Function::Cas | Function::Write);
    takes_no_argument(function, kind) || has_value && kind == EventType::Invoke
}

impl Entry<'_> {
    /// Moves the key out of the value, if the file stores keys there. A cas may be `[key, from,
    /// to]`.
    pub(crate) fn take_key(&mut self, keys: KeyLayout) {
        if keys != KeyLayout::InValues {
            return;
        }
        let (None, Some(Json::Array(members))) = (&self.key, &mut self.value) else { return };
        match members.len() {
            2 => {
                let value = members.pop();
                self.key = members.pop();
                self.value = value;
            }
            3 if self.f == "cas" => self.key = Some(members.remove(0)),
            _ => {}
        }
    }
}
