//! The stored form of the core's outputs, in which log entries are replaced by their hash.
//!
//! The order of the fields here and in [`whitewater_raft::Input`] and [`whitewater_raft::Output`]
//! is part of the file format.

use serde::{Deserialize, Serialize};
use whitewater_raft::event::Traced;
use whitewater_raft::{Body, Entry, Message, NodeId, Persist, Position, ReadOutcome, Ready};
use xxhash_rust::xxh3::xxh3_128;

use crate::storage::encode_entry;

/// An output as stored in the journal.
pub(super) type Output = whitewater_raft::Output<Outline>;

/// A `Ready` whose entries are replaced by summaries.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Outline {
    pub(super) events: Vec<Traced>,
    pub(super) messages: Vec<Sent>,
    pub(super) persist: Option<StoredPersist>,
    pub(super) events_after_persist: Vec<Traced>,
    pub(super) messages_after_persist: Vec<Sent>,
    pub(super) committed: Option<Entries>,
    pub(super) reads: Vec<ReadOutcome>,
    pub(super) snapshots_wanted: Vec<NodeId>,
}

/// A message whose entries are replaced by a summary.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Sent {
    /// The message with its entries removed.
    pub(super) message: Message,
    pub(super) entries: Option<Entries>,
}

/// A persist whose entries are replaced by a summary.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct StoredPersist {
    /// The persist with its entries removed.
    pub(super) persist: Persist,
    pub(super) entries: Option<Entries>,
}

/// A summary of consecutive entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entries {
    pub(super) first: Position,
    pub(super) last: Position,
    pub(super) count: u64,
    /// The XXH3-128 hash of the entries in their log encoding.
    pub(super) hash: u128,
}

impl Outline {
    pub(super) fn from_ready(ready: &Ready) -> Outline {
        // Reuse one buffer, since a `Ready` often writes, sends and commits the same entries.
        let mut bytes = Vec::new();
        let mut sent = |messages: &[Message]| -> Vec<Sent> {
            messages.iter().map(|message| Sent::of(message, &mut bytes)).collect()
        };
        let messages = sent(&ready.messages);
        let messages_after_persist = sent(&ready.messages_after_persist);
        let persist = ready.persist.as_ref().map(|persist| StoredPersist {
            persist: Persist {
                number: persist.number,
                hard_state: persist.hard_state,
                entries: Vec::new(),
                snapshot: persist.snapshot.clone(),
            },
            entries: Entries::of(&persist.entries, &mut bytes),
        });
        Outline {
            events: ready.events.clone(),
            messages,
            persist,
            events_after_persist: ready.events_after_persist.clone(),
            messages_after_persist,
            committed: Entries::of(&ready.committed, &mut bytes),
            reads: ready.reads.clone(),
            snapshots_wanted: ready.snapshots_wanted.clone(),
        }
    }
}

impl Sent {
    fn of(message: &Message, bytes: &mut Vec<u8>) -> Sent {
        let Message { from, to, term, request, ref body } = *message;
        let (body, entries) = match body {
            Body::Append { prev, entries, commit, round } => {
                let (prev, commit, round) = (*prev, *commit, *round);
                let bare = Body::Append { prev, entries: Vec::new(), commit, round };
                (bare, Entries::of(entries, bytes))
            }
            other => (other.clone(), None),
        };
        Sent { message: Message { from, to, term, request, body }, entries }
    }
}

impl Entries {
    fn of(entries: &[Entry], bytes: &mut Vec<u8>) -> Option<Entries> {
        let (first, last) = (entries.first()?.position(), entries.last()?.position());
        bytes.clear();
        for entry in entries {
            encode_entry(bytes, entry);
        }
        Some(Entries { first, last, count: entries.len() as u64, hash: xxh3_128(bytes) })
    }
}
