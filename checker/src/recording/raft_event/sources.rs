//! Which events a target provides from each source, and what each source guarantees.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::event::{EventRecord, Source};
use super::kind::EventKind;

/// A property of a source that lets the checks conclude more. Without any, they use only what a
/// line states, and only within its boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Guarantee {
    /// Each line is written before any other node can learn of its event. Lines are lost only at
    /// the end of a boot, or where a skipped `seq` or a gap shows it.
    Complete,
    /// A term, a vote, a `durable` event or a snapshot is on disk before its line is written.
    Durable,
}

impl Guarantee {
    /// The name in target files.
    pub fn name(self) -> &'static str {
        match self {
            Guarantee::Complete => "complete",
            Guarantee::Durable => "durable",
        }
    }
}

/// The events and guarantees of each source. It holds either a target's declaration, or the events
/// that were seen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventSources(BTreeMap<Source, Provided>);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Provided {
    guarantees: BTreeSet<Guarantee>,
    events: BTreeMap<EventKind, BTreeSet<String>>,
}

impl EventSources {
    /// Declares a source and its guarantees.
    pub fn add_source(&mut self, source: Source, guarantees: &[Guarantee]) {
        self.0.entry(source).or_default().guarantees.extend(guarantees);
    }

    /// Declares that a source provides an event with these fields.
    pub fn add_event<'a>(
        &mut self,
        source: Source,
        kind: EventKind,
        fields: impl IntoIterator<Item = &'a str>,
    ) {
        let known = self.0.entry(source).or_default().events.entry(kind).or_default();
        for field in fields {
            if !known.contains(field) {
                known.insert(field.to_owned());
            }
        }
    }

    /// Adds an event that was seen.
    pub fn observe(&mut self, record: &EventRecord) {
        self.add_event(record.source, record.event.kind, record.event.fields());
    }

    /// Adds the events of another set.
    pub(crate) fn merge(&mut self, other: &EventSources) {
        for (source, provided) in &other.0 {
            for (kind, fields) in &provided.events {
                self.add_event(*source, *kind, fields.iter().map(String::as_str));
            }
        }
    }

    /// Each source with each of its events.
    pub fn events(&self) -> impl Iterator<Item = (Source, EventKind)> {
        self.0.iter().flat_map(|(source, own)| own.events.keys().map(|kind| (*source, *kind)))
    }

    /// Whether a source provides an event with all of these fields.
    pub fn provides(&self, source: Source, kind: EventKind, fields: &[&str]) -> bool {
        let known = self.0.get(&source).and_then(|own| own.events.get(&kind));
        known.is_some_and(|known| fields.iter().all(|field| known.contains(*field)))
    }

    /// Whether a source has a guarantee.
    pub fn guarantees(&self, source: Source, guarantee: Guarantee) -> bool {
        self.0.get(&source).is_some_and(|own| own.guarantees.contains(&guarantee))
    }

    /// The source that the checks read besides the status polls. The order between a node's log and
    /// its trace is unknown, so only one of them can be used.
    pub fn primary(&self) -> Source {
        if self.0.contains_key(&Source::Trace) { Source::Trace } else { Source::Log }
    }
}
