//! Watches and leases. Only Whitewater's own crates use this module.
//!
//! As with transactions, an entry has its own version byte, and a response travels as an ordinary [`Effect`].

pub(crate) mod events;
pub(crate) mod leases;

use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use whitewater_raft::Index;

use crate::command::{DecodeError, decode};
use crate::kv::{Effect, Kv};

/// The first byte of an entry with a [`Proposal`].
pub(crate) const VERSION: u8 = 3;

/// A client's request. kv.proto describes each.
#[derive(Clone, Debug)]
pub enum Request {
    Watch(Watch),
    Compact(Index),
    Lease(LeaseRequest),
}

#[derive(Clone, Debug)]
pub struct Watch {
    pub key: String,
    pub is_prefix: bool,
    pub from: Index,
    pub wait_ms: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LeaseRequest {
    pub action: LeaseAction,
    pub key: String,
    pub holder: String,
    pub ttl_ms: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseAction {
    Acquire,
    Renew,
    Release,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    Events(Batch),
    Compacted { oldest: Index },
    Granted { token: u64 },
    Done,
    Refused,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    pub events: Vec<Event>,
    /// There is no other event up to this revision.
    pub progress: Index,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    pub key: String,
    pub value: Option<Bytes>,
    pub revision: Index,
}

impl Response {
    pub fn from_effect(effect: &Effect) -> Option<Self> {
        let Effect::Written { previous: Some(bytes) } = effect else { return None };
        postcard::from_bytes(bytes).ok()
    }

    pub(crate) fn to_effect(&self) -> Effect {
        Effect::Written {
            previous: Some(
                postcard::to_stdvec(self).expect("encoding into a vector cannot fail").into(),
            ),
        }
    }
}

/// The content of a log entry.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Proposal {
    Compact(Index),
    /// `expired` is the index of a grant or renewal whose time to live has passed on the leader.
    Lease {
        request: LeaseRequest,
        expired: Option<Index>,
    },
}

impl Proposal {
    pub(crate) fn encode(&self) -> Arc<[u8]> {
        postcard::to_extend(self, vec![VERSION]).expect("encoding into a vector cannot fail").into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode("lease or compaction", VERSION, bytes)
    }
}

/// The decisions that mutants override.
pub(crate) trait CoordinationRules: Debug + Sync {
    /// The revision at which a watch starts, on a node that has the events from `oldest` to `applied`.
    fn start(&self, from: Index, _oldest: Index, _applied: Index) -> Index {
        from
    }

    /// Whether an event survives a compaction.
    fn keeps(&self, event: &Event, compaction: Index) -> bool {
        event.revision >= compaction
    }

    /// Called before a batch is sent.
    fn finish(&self, _batch: &mut Batch, _applied: Index, _kv: &Kv) {}

    /// The fencing token for a grant. `expired` is that of the lease that it replaces.
    fn token(&self, index: Index, _expired: Option<u64>) -> u64 {
        index
    }

    /// Whether a leader ends leases that were last renewed under another leader.
    fn expires_inherited(&self) -> bool {
        true
    }

    /// The response to a holder's renewal that only restarts the leader's timer, instead of entering the log.
    fn renew_locally(&self, _is_expired: bool) -> Option<Response> {
        None
    }
}

#[derive(Debug)]
pub(crate) struct Correct;

impl CoordinationRules for Correct {}
