//! The keys of `[events]`.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use whitewater_checker::recording::raft_event::{EventKind, Guarantee};

use super::declare::*;
use super::forms::*;

words! {
    // Each preset has the same form as the contents of `[events]`.
    Preset: &'static str = [
        ("etcd-raft", include_str!("../../../presets/etcd-raft.toml")),
        ("raft-rs", include_str!("../../../presets/raft-rs.toml")),
        ("hashicorp-raft", include_str!("../../../presets/hashicorp-raft.toml")),
    ];
    SourceGuarantee: Guarantee = [Guarantee::Complete, Guarantee::Durable].map(|it| (it.name(), it));
    Event: EventKind = EventKind::of_servers().map(|kind| (kind.name(), kind));
    EventNumber: &'static str = number_fields().into_iter().map(|it| (it, it));
}

fn number_fields() -> BTreeSet<&'static str> {
    let fields = EventKind::of_servers().flat_map(EventKind::fields).chain(["id"]);
    fields.filter(|field| !["role", "cause", "hash", "state_hash"].contains(field)).collect()
}

/// A key for each kind of event.
fn event_keys() -> Vec<KeySpec> {
    static ABOUT: LazyLock<Vec<String>> = LazyLock::new(|| {
        let about = |kind: EventKind| {
            let field = |name| match kind.required_fields().any(|it| it == name) {
                true => format!("`{name}` (required)"),
                false => format!("`{name}`"),
            };
            format!(
                "{} Fields: {}.",
                kind.description(),
                Vec::from_iter(kind.fields().map(field)).join(", ")
            )
        };
        EventKind::of_servers().map(about).collect()
    });
    let kinds = EventKind::of_servers().zip(&*ABOUT);
    kinds.map(|(kind, about)| KeySpec::new(kind.name(), Lines::SHAPE, about)).collect()
}

named_forms! { EVENT_FORMS:
    /// A pattern for a log line, a [dependent pattern](#dependent-pattern), or an array of them.
    Lines "lines": OneOrMore<Or<Regex, LinePattern>>, None;
}

sections! { EVENT_SECTIONS:
    /// Takes Raft events from the nodes' logs. Each named group of a pattern is a field of the event. There can be 64
    /// patterns, including those of the preset.
    Events "`[events]`" (derived: event_keys) {
        /// The patterns for a Raft library's own log, at the info level. `etcd-raft` reads plain text and JSON, `raft-rs` the
        /// formats of slog-term and TiKV, and `hashicorp-raft` the plain text of version 1.1.2 or later.
        PRESET "preset": Preset;
        /// What the log guarantees. This replaces the preset's list. A wrong guarantee can cause false violations.
        GUARANTEES "guarantees": Vec<SourceGuarantee>;
        /// The groups of your own patterns that are hexadecimal.
        HEX "hex": Vec<EventNumber>;
        /// A node's id, if it is known in advance, such as `"{id-1}"`. Without this and `ids`, it is the node's number.
        NODE_ID "node_id": Text;
        /// Lines with a node's id in the group `id`. It belongs to the node that logged the line, or to the one whose name or
        /// address is in the group `node`. A wiped node may get a new id. A pattern may also capture only `group`, the line's
        /// Raft group.
        IDS "ids": Lines;
        /// The trace that each node writes to `{trace}`.
        TRACE "trace": Trace;
    }

    /// The nodes must get `{trace}` in `command`, `env` or `[files]`.
    Trace "`[events.trace]`" {
        /// What the trace guarantees. The default is nothing.
        GUARANTEES "guarantees": Vec<SourceGuarantee>;
        /// The events that it contains. A run reports those that never appear.
        EVENTS "events": Vec<Event>;
        /// A node's id in the trace. The default is its number or name.
        NODE_ID "node_id": Text;
    }

    /// A pattern that depends on an earlier line of the log.
    LinePattern "Dependent pattern" {
        /// The pattern for the line.
        MATCH "match": Regex, required("add the pattern for the line: match = 'a regular expression'");
        /// `match` applies only once this has matched in the same boot. It takes the fields that it lacks from the latest such line.
        AFTER "after": Regex;
    }
}
