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
//!
//! # Transactions
//!
//! A transaction with one step is read as that single-key operation. At the first transaction that
//! has another form, the file is read again, and all transactions keep their steps.

use std::borrow::Cow;
use std::fmt;

use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeOwned, DeserializeSeed, Error, IntoDeserializer, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value as Json;

use super::dialects::groups::{Group, Labels};
use crate::event::{Event, EventType, ObservedValue, Process};
use crate::history::operation::Function;
use crate::history::steps::{are_steps, parts};
pub(crate) use crate::history::value::word;

/// The process and the function of an event that gives a key's initial value.
pub(crate) const INITIAL: &str = "init";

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

/// Reads a field that does not affect the verdict. It may be quoted. Returns `None` if it has the
/// wrong type.
#[inline]
pub(crate) fn annotation<T: DeserializeOwned>(field: Option<&Json>) -> Option<T> {
    match field? {
        Json::String(text) => serde_json::from_str(text).ok(),
        other => T::deserialize(other).ok(),
    }
}

fn time<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    whole(deserializer, "time must be a non-negative integer of nanoseconds")
}

fn index<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    whole(deserializer, "index must be a non-negative integer")
}

/// Reads a non-negative integer or null. Jepsen writes -1 if it has no number. `expected` is the
/// error message.
fn whole<'de, D: Deserializer<'de>>(
    deserializer: D,
    expected: &str,
) -> Result<Option<u64>, D::Error> {
    let value = Json::deserialize(deserializer)?;
    match value.as_u64() {
        None if !value.is_null() && value != -1 => {
            Err(Error::custom(format!("{expected}, not {value}")))
        }
        number => Ok(number),
    }
}

#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct Entry<'a> {
    pub(crate) process: Json,
    #[serde(rename = "type")]
    pub(crate) kind: EventType,
    /// Empty if the field is missing, as it is in some histories of transactions.
    #[serde(borrow, default)]
    pub(crate) f: Cow<'a, str>,
    pub(crate) key: Option<Json>,
    /// `None` if the field is missing, which is different from null.
    #[serde(default, deserialize_with = "present")]
    pub(crate) value: Option<Json>,
    #[serde(default, deserialize_with = "time")]
    pub(crate) time_ns: Option<u64>,
    /// Jepsen's name for `time_ns`.
    #[serde(default, deserialize_with = "time")]
    pub(crate) time: Option<u64>,
    #[serde(default, deserialize_with = "index")]
    pub(crate) index: Option<u64>,
    pub(crate) error: Option<Json>,
    /// For a failed cas: whether it failed because the value did not match.
    pub(crate) rejected: Option<bool>,
    pub(crate) saw: Option<ObservedValue>,
    pub(crate) node: Option<Json>,
    pub(crate) term: Option<Json>,
    pub(crate) command: Option<Json>,
    /// The names of all other fields.
    #[serde(skip)]
    pub(crate) unknown: Vec<Cow<'a, str>>,
}

/// Whether [`Entry`] has a field with this name.
#[inline]
pub(crate) fn is_known(name: &str) -> bool {
    matches!(
        name,
        "process"
            | "type"
            | "f"
            | "key"
            | "value"
            | "time_ns"
            | "time"
            | "index"
            | "error"
            | "rejected"
            | "saw"
            | "node"
            | "term"
            | "command"
    )
}

/// Parses an [`Entry`] and collects the names of its unknown fields.
struct EntryVisitor;

impl<'a> Visitor<'a> for EntryVisitor {
    type Value = Entry<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an event: an object with process, type and f")
    }

    fn visit_map<A: MapAccess<'a>>(self, fields: A) -> Result<Entry<'a>, A::Error> {
        let mut fields = NamedFields { fields, unknown: Vec::new() };
        let mut entry = Entry::deserialize(MapAccessDeserializer::new(&mut fields))?;
        entry.unknown = fields.unknown;
        Ok(entry)
    }
}

struct NamedFields<'a, A> {
    fields: A,
    unknown: Vec<Cow<'a, str>>,
}

impl<'a, A: MapAccess<'a>> MapAccess<'a> for NamedFields<'a, A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'a>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, A::Error> {
        #[derive(Deserialize)]
        struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

        let Some(Name(name)) = self.fields.next_key()? else { return Ok(None) };
        let key = seed.deserialize(name.as_ref().into_deserializer()).map(Some);
        if !is_known(&name) {
            self.unknown.push(name);
        }
        key
    }

    fn next_value_seed<V: DeserializeSeed<'a>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.fields.next_value_seed(seed)
    }
}

impl<'a> Entry<'a> {
    pub(crate) fn from_json(text: &'a [u8]) -> serde_json::Result<Self> {
        let mut parser = serde_json::Deserializer::from_slice(text);
        let entry = parser.deserialize_map(EntryVisitor)?;
        parser.end().map(|()| entry)
    }

    /// The error, unless it is empty.
    #[inline]
    pub(crate) fn error(&self) -> Option<&Json> {
        self.error.as_ref().filter(|it| !matches!(it, Json::Null | Json::Bool(false)) && *it != "")
    }

    /// A quick test that is false for most events. Then [`Self::unused_fields`] is empty.
    #[inline]
    pub(crate) fn may_have_unused_fields(&self) -> bool {
        !self.unknown.is_empty()
            || self.time.is_some() && self.time_ns.is_some()
            || self.saw.is_some()
            || self.rejected.is_some()
            || self.term.is_some()
            || self.command.is_some()
    }

    /// The fields that have no effect on this event.
    pub(crate) fn unused_fields(&self) -> impl Iterator<Item = &str> {
        let is_mismatch = self.f == "cas"
            && self.error().is_none()
            && (self.kind == EventType::Fail || self.value == Some(false.into()));
        let (term, command) = (self.term.as_ref(), self.command.as_ref());
        let known = [
            ("time", self.time.zip(self.time_ns).is_some_and(|(time, time_ns)| time != time_ns)),
            ("saw", self.saw.is_some() && !is_mismatch),
            ("rejected", self.rejected == Some(true) && !is_mismatch),
            ("term", term.is_some() && annotation::<u64>(term).is_none()),
            ("command", command.is_some() && annotation::<(u64, u64)>(command).is_none()),
        ];
        let known = known.into_iter().filter_map(|(name, is_unused)| is_unused.then_some(name));
        self.unknown.iter().map(|name| &**name).chain(known)
    }

    /// Whether this is a transaction: its `f` says so, or its value has a list of steps.
    #[inline]
    pub(crate) fn is_transaction(&self) -> bool {
        self.f == "txn" || self.value.as_ref().is_some_and(are_steps) || self.is_grouped()
    }

    /// Whether the value is `[group, steps]`.
    #[inline]
    pub(crate) fn is_grouped(&self) -> bool {
        match self.value.as_ref().and_then(Json::as_array).map(Vec::as_slice) {
            Some([group, steps]) => {
                are_steps(steps) || self.f == "txn" && steps.is_array() && !group.is_array()
            }
            _ => false,
        }
    }

    /// Removes the group from a transaction, which leaves only the steps in its value.
    pub(crate) fn take_group(&mut self) -> Group {
        let field = self.key.take();
        if self.is_grouped() {
            self.take_key(KeyLayout::InValues);
        }
        Group { field, pair: self.key.take() }
    }

    /// Unwraps a transaction with a single step into that operation. Returns false for any other
    /// transaction.
    pub(crate) fn unwrap_transaction(&mut self, labels: &mut Labels) -> bool {
        let group = self.take_group();
        let steps = self.value.as_ref().and_then(Json::as_array).map(Vec::as_slice);
        let Some([step]) = steps else { return false };
        let Some((function, key, value)) = parts(step) else { return false };
        let (key, value) = (group.key(key, labels).into(), value.clone());
        (self.f, self.key, self.value) = (function.word().into(), Some(key), Some(value));
        true
    }

    pub(crate) fn into_nemesis_event(self) -> Event {
        let word = |value: &Json| word(value).into_owned();
        Event {
            process: Process::Nemesis,
            kind: self.kind,
            f: self.f.into_owned(),
            key: self.key.as_ref().map(word),
            value: self.value.unwrap_or_default(),
            time_ns: self.time_ns.or(self.time).unwrap_or(0),
            error: self.error.as_ref().map(word),
            saw: self.saw,
            node: self.node.as_ref().map(word),
            term: annotation(self.term.as_ref()),
            command: annotation(self.command.as_ref()),
        }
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
    /// In the steps of transactions. Other operations have a `key` field.
    InSteps,
}

impl KeyLayout {
    /// The mode to use given the evidence so far. `is_end` means that no more evidence will come,
    /// because the file has ended or has an error.
    pub(crate) fn after(self, evidence: KeyEvidence, is_end: bool) -> KeyLayout {
        match self {
            _ if evidence.has_transactions() => KeyLayout::InSteps,
            // The error may have been caused by a value that contains its key.
            KeyLayout::Unsure if evidence.plainly == 0 && (evidence.with_key > 0 || is_end) => {
                KeyLayout::InValues
            }
            KeyLayout::InValues if evidence.plainly > 0 || evidence.with_key == 0 && is_end => {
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
    /// A transaction could not be unwrapped into a single-key operation.
    pub(crate) has_steps: bool,
    pub(crate) has_unwrapped: bool,
    pub(crate) has_invocation: bool,
    /// The file is one of our own runs or witnesses.
    pub(crate) is_ours: bool,
}

impl KeyEvidence {
    /// Our own transactions are never unwrapped, because their target declares an isolation level.
    /// Nor are those without invocations, which only the isolation check can use.
    fn has_transactions(self) -> bool {
        self.has_steps || self.has_unwrapped && (self.is_ours || !self.has_invocation)
    }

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
        self.has_steps |= other.has_steps;
        self.has_unwrapped |= other.has_unwrapped;
        self.has_invocation |= other.has_invocation;
        self.is_ours |= other.is_ours;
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
