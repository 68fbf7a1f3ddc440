//! Builds events from a server's output: trace lines, the groups of a log pattern, and assertions.

use std::collections::BTreeSet;

use serde_json::{Map, Value};
use whitewater_history::internal::without_location;
use whitewater_raft::{Chain, NodeId};

use super::assertion::{SdkLine, shortened};
use super::event::RaftEvent;
use super::kind::EventKind;

/// The maximum length of a line in a trace or an assertion file.
pub const LINE_BYTES_MAX: usize = 1 << 20;

/// No real term or index is this large, and arithmetic on a larger one could overflow.
const NUMBER_MAX: u64 = 1 << 62;

/// The maximum length of a list of nodes.
const NODES_MAX: usize = 256;

/// Maps a server's own node ID to the node's number in the run, if it is known.
pub type NodeIds<'a> = &'a dyn Fn(&str) -> Option<NodeId>;

/// The [`NodeIds`] of a server that uses the run's numbers or names, such as `3` or `n3`.
pub fn node_number(id: &str) -> Option<NodeId> {
    let number: u32 = id.strip_prefix('n').unwrap_or(id).parse().ok()?;
    (number > 0).then_some(number.into())
}

/// Why a line or a pattern is not a valid event. The caller adds the file and the line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct EventError(String);

fn listed<T: std::fmt::Display>(names: impl Iterator<Item = T>) -> String {
    names.map(|name| name.to_string()).collect::<Vec<_>>().join(", ")
}

impl std::str::FromStr for EventKind {
    type Err = EventError;

    fn from_str(name: &str) -> Result<EventKind, EventError> {
        EventKind::of_servers().find(|kind| kind.name() == name).ok_or_else(|| {
            let known = listed(EventKind::of_servers());
            EventError(format!("unknown event `{}`; the events are {known}", shortened(name)))
        })
    }
}

impl EventKind {
    /// Checks that these field names make a valid event of this kind.
    ///
    /// # Errors
    /// Fails if a field is unknown, or if a required one is missing.
    pub fn check_fields(self, names: &[&str]) -> Result<(), EventError> {
        let is_known =
            |name: &str| self.fields().chain(["seq", "group"]).any(|field| field == name);
        if let Some(name) = names.iter().find(|name| !is_known(name)) {
            let (name, known) = (shortened(name), listed(self.fields()));
            return Err(EventError(format!(
                "the event `{self}` has no field `{name}`; its fields are {known}"
            )));
        }
        match self.required_fields().find(|field| !names.contains(field)) {
            Some(field) => Err(EventError(format!("the event `{self}` needs the field `{field}`"))),
            None => Ok(()),
        }
    }
}

/// Builds events, and remembers the ids in them that belong to no node.
pub struct NodeLookup<'a> {
    ids: NodeIds<'a>,
    /// The ids whose fields were left out.
    pub unknown: BTreeSet<String>,
}

impl std::fmt::Debug for NodeLookup<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeLookup").field("unknown", &self.unknown).finish_non_exhaustive()
    }
}

impl<'a> NodeLookup<'a> {
    /// A lookup that has seen no id yet.
    pub fn new(ids: NodeIds<'a>) -> Self {
        NodeLookup { ids, unknown: BTreeSet::new() }
    }

    /// Like [`RaftEvent::from_fields`].
    ///
    /// # Errors
    /// Fails if that does.
    pub fn event<'f>(
        &mut self,
        kind: EventKind,
        fields: impl IntoIterator<Item = (&'f str, &'f str)>,
    ) -> Result<RaftEvent, EventError> {
        let fields = fields.into_iter().map(|(name, text)| (name.to_owned(), text.into()));
        RaftEvent::from_values(kind, &fields.collect(), self)
    }

    /// Like [`RaftEvent::from_trace_line`].
    ///
    /// # Errors
    /// Fails if that does.
    pub fn trace_line(&mut self, line: &[u8]) -> Result<Option<RaftEvent>, EventError> {
        const EXAMPLE: &str = r#"{"event":"vote","term":3,"peer":2}"#;
        if bounded(line)?.is_empty() {
            return Ok(None);
        }
        let mut fields: Map<String, Value> = serde_json::from_slice(line).map_err(|error| {
            let error = shortened(&without_location(&error));
            EventError(format!("expected a JSON object such as {EXAMPLE}: {error}"))
        })?;
        let Some(Value::String(name)) = fields.remove("event") else {
            return Err(EventError(format!("the line needs an `event` name, as in {EXAMPLE}")));
        };
        let is_absent = |name: &str, value: &Value| value.is_null() && name != "vote";
        fields.retain(|name, value| !name.starts_with('_') && !is_absent(name, value));
        RaftEvent::from_values(name.parse()?, &fields, self).map(Some)
    }

    fn node(&mut self, id: &str) -> Option<NodeId> {
        let node = (self.ids)(id);
        if node.is_none() {
            self.unknown.insert(id.to_owned());
        }
        node
    }

    /// For a field that may name nobody, which gives 0.
    fn node_or_nobody(&mut self, id: &str) -> Option<NodeId> {
        if matches!(id, "" | "0") { (self.ids)(id).or(Some(0)) } else { self.node(id) }
    }
}

/// The assertions in a line that an Antithesis SDK wrote. An error ends them.
pub fn assertions_in(line: &[u8]) -> impl Iterator<Item = Result<RaftEvent, EventError>> {
    let (items, error) = match bounded(line) {
        Ok(line) => (line, None),
        Err(error) => (&[][..], Some(Err(error))),
    };
    let event = |item: Result<SdkLine, serde_json::Error>| match item {
        Ok(item) => item.into_assertion().map(|assertion| {
            let assertion = Some(Box::new(assertion));
            Ok(RaftEvent { assertion, ..RaftEvent::new(EventKind::Assertion) })
        }),
        Err(error) => {
            let error = shortened(&without_location(&error));
            Some(Err(EventError(format!("expected the JSON output of an Antithesis SDK: {error}"))))
        }
    };
    serde_json::Deserializer::from_slice(items).into_iter().filter_map(event).chain(error)
}

impl RaftEvent {
    /// Builds an event from named texts, such as the groups of a regular expression.
    ///
    /// A number is decimal, or hexadecimal after `0x`. A list of nodes is separated by commas or
    /// spaces. A field that names an unknown node is left out.
    ///
    /// # Errors
    /// Fails if [`EventKind::check_fields`] does, or if a value is malformed.
    pub fn from_fields<'a>(
        kind: EventKind,
        fields: impl IntoIterator<Item = (&'a str, &'a str)>,
        ids: NodeIds<'_>,
    ) -> Result<RaftEvent, EventError> {
        NodeLookup::new(ids).event(kind, fields)
    }

    /// Parses a line of a `{trace}` file. Returns `None` for a blank line.
    ///
    /// # Errors
    /// Fails if the line is too long, is not a JSON object, or is not a valid event.
    pub fn from_trace_line(line: &[u8], ids: NodeIds<'_>) -> Result<Option<RaftEvent>, EventError> {
        NodeLookup::new(ids).trace_line(line)
    }

    /// Parses a line of the file that an Antithesis SDK writes. Most lines have at most one
    /// assertion, but threads of the Rust SDK can put several on one line.
    ///
    /// # Errors
    /// Fails if the line is too long or malformed.
    pub fn from_assertion_line(line: &[u8]) -> Result<Vec<RaftEvent>, EventError> {
        assertions_in(line).collect()
    }

    fn from_values(
        kind: EventKind,
        fields: &Map<String, Value>,
        ids: &mut NodeLookup<'_>,
    ) -> Result<RaftEvent, EventError> {
        kind.check_fields(&fields.keys().map(String::as_str).collect::<Vec<_>>())?;
        let mut event = RaftEvent::new(kind);
        for (name, value) in fields {
            event.set(name, value, ids).map_err(|expected| {
                let value = shortened(&value.to_string());
                EventError(format!(
                    "`{name}` of the event `{kind}` is {value}; expected {expected}"
                ))
            })?;
        }
        if event.first_index.zip(event.index).is_some_and(|(first, last)| first > last) {
            return Err(EventError(format!("`first_index` of the event `{kind}` exceeds `index`")));
        }
        // Half of a joint membership would give a wrong quorum.
        let is_lost = |name, list: &Option<_>| fields.contains_key(name) && list.is_none();
        if is_lost("old_voters", &event.old_voters) || is_lost("learners", &event.learners) {
            event.voters = None;
        }
        Ok(event)
    }

    /// Sets one field.
    fn set(&mut self, name: &str, value: &Value, ids: &mut NodeLookup<'_>) -> Result<(), Expected> {
        match name {
            "role" => {
                let role = text(value)?.to_lowercase().replace('-', "_");
                self.role = Some(serde_json::from_value(role.into()).map_err(|_| Expected::Role)?);
            }
            "cause" => self.cause = Some(shortened(&text(value)?)),
            "group" => self.group = Some(shortened(&text(value)?)).filter(|it| !it.is_empty()),
            "hash" => self.hash = Some(hash(value)?),
            "state_hash" => self.state_hash = Some(hash(value)?),
            "peer" if self.kind == EventKind::Follower => {
                self.peer = ids.node_or_nobody(&text(value)?).filter(|node| *node > 0);
            }
            "peer" => self.peer = ids.node(&text(value)?),
            "vote" if value.is_null() => self.vote = Some(0),
            "vote" => self.vote = ids.node_or_nobody(&text(value)?),
            "peers" => self.peers = nodes(value, ids)?,
            "voters" => self.voters = nodes(value, ids)?,
            "old_voters" => self.old_voters = nodes(value, ids)?,
            "learners" => self.learners = nodes(value, ids)?,
            _ => *self.number_field(name).ok_or(Expected::NoField)? = Some(number(value)?),
        }
        Ok(())
    }

    fn number_field(&mut self, name: &str) -> Option<&mut Option<u64>> {
        Some(match name {
            "seq" => &mut self.seq,
            "term" => &mut self.term,
            "vote_count" => &mut self.vote_count,
            "index" => &mut self.index,
            "entry_term" => &mut self.entry_term,
            "first_index" => &mut self.first_index,
            "first_term" => &mut self.first_term,
            "last_index" => &mut self.last_index,
            "last_term" => &mut self.last_term,
            "candidate_index" => &mut self.candidate_index,
            "candidate_term" => &mut self.candidate_term,
            "commit" => &mut self.commit,
            "applied" => &mut self.applied,
            "snapshot_index" => &mut self.snapshot_index,
            "snapshot_term" => &mut self.snapshot_term,
            _ => return None,
        })
    }
}

/// The kind of value that a field should have had.
#[derive(Clone, Copy, Debug, thiserror::Error)]
enum Expected {
    #[error("follower, pre_candidate, candidate, leader or learner")]
    Role,
    #[error("a string or a number")]
    Text,
    #[error("a whole number from 0 to 2^62")]
    Number,
    #[error("a list of at most {NODES_MAX} nodes")]
    Nodes,
    #[error("no such field")]
    NoField,
}

fn bounded(line: &[u8]) -> Result<&[u8], EventError> {
    match line.len() > LINE_BYTES_MAX {
        true => Err(EventError(format!("the line is longer than {} MiB", LINE_BYTES_MAX >> 20))),
        false => Ok(line.trim_ascii()),
    }
}

fn text(value: &Value) -> Result<String, Expected> {
    match value {
        Value::String(text) => Ok(text.clone()),
        Value::Number(number) => Ok(number.to_string()),
        _ => Err(Expected::Text),
    }
}

fn number(value: &Value) -> Result<u64, Expected> {
    let parse = |text: &str| match text.strip_prefix("0x") {
        Some(digits) => u64::from_str_radix(digits, 16).ok(),
        None => text.parse().ok(),
    };
    let number = value.as_u64().or_else(|| parse(value.as_str()?));
    number.filter(|it| *it < NUMBER_MAX).ok_or(Expected::Number)
}

/// Keeps a number or 16 hexadecimal digits, so that findings show the server's own hash. Any other
/// text is hashed with FNV-1a.
fn hash(value: &Value) -> Result<Chain, Expected> {
    if let Some(number) = value.as_u64() {
        return Ok(Chain(number));
    }
    let text = text(value)?;
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    let own = u64::from_str_radix(&text, 16).ok();
    Ok(Chain(own.unwrap_or_else(|| text.bytes().fold(0xcbf2_9ce4_8422_2325, step))))
}

/// Returns `None` if an ID is unknown, or if two IDs belong to one node, as after its replacement.
fn nodes(value: &Value, ids: &mut NodeLookup<'_>) -> Result<Option<Vec<NodeId>>, Expected> {
    let names: BTreeSet<String> = match value {
        Value::Array(items) => items.iter().map(text).collect::<Result<_, _>>()?,
        Value::String(list) => {
            list.split([',', ' ']).filter(|id| !id.is_empty()).map(str::to_owned).collect()
        }
        _ => return Err(Expected::Nodes),
    };
    if names.len() > NODES_MAX {
        return Err(Expected::Nodes);
    }
    let mut nodes: Vec<NodeId> = names.iter().filter_map(|name| ids.node(name)).collect();
    nodes.sort_unstable();
    nodes.dedup();
    Ok((nodes.len() == names.len()).then_some(nodes))
}
