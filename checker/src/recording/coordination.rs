//! The format of `coordination.jsonl`: what the clients of the watch and lease workloads sent and received.
//!
//! A watch has any number of responses, so these calls do not fit into a history.

#![expect(missing_docs, reason = "the fields are described in docs/watches-and-leases.md")]

use serde::{Deserialize, Serialize};

/// The name of the watch workload.
pub const WATCH: &str = "watch";
/// The name of the lease workload.
pub const LEASE: &str = "lease";

/// One line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    pub time_ns: u64,
    /// Connects a request with its responses. It is 0 for `Start` and `Healed`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub call: u64,
    /// Set in a request. Clients are numbered from 1.
    #[serde(default, skip_serializing_if = "is_default")]
    pub client: u32,
    /// Set in a request, if it is known.
    #[serde(default, skip_serializing_if = "is_default")]
    pub node: u32,
    pub entry: Entry,
}

impl Record {
    /// A record without a time, client or node.
    pub fn new(call: u64, entry: Entry) -> Self {
        Self { time_ns: 0, call, client: 0, node: 0, entry }
    }
}

/// A request, a response, or a fact about the run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Entry {
    /// The first line. With `all_writes`, every change of a watched key comes from a recorded write.
    Start {
        watches: bool,
        leases: bool,
        all_writes: bool,
    },
    /// No fault is active from here on, and the cluster may take `within_ms` to recover.
    Healed {
        within_ms: u64,
    },

    Put {
        key: String,
        value: String,
    },
    Delete {
        key: String,
    },
    Compact {
        revision: u64,
    },
    /// Asks for the changes from revision `from` on, or from an unknown one if that is 0.
    Watch {
        key: String,
        prefix: bool,
        from: u64,
        /// The earlier watch that has delivered everything before `from`.
        #[serde(default, skip_serializing_if = "is_default")]
        resumes: Option<u64>,
    },
    Acquire {
        key: String,
        ttl_ms: u64,
    },
    /// `lease` is the call that acquired it.
    Renew {
        lease: u64,
    },
    Release {
        lease: u64,
    },

    Ok {
        #[serde(default, skip_serializing_if = "is_default")]
        revision: Option<u64>,
        #[serde(default, skip_serializing_if = "is_default")]
        token: Option<u64>,
    },
    /// The lock is held, the lease has expired, or there was no key to delete.
    Refused,
    /// The call had no effect, or the watch broke.
    Fail {
        error: String,
    },
    /// The call may take effect at any time.
    Unknown {
        error: String,
    },

    Event(KeyChange),
    /// All watched keys that exist at a revision, from a server that may skip changes.
    State {
        revision: u64,
        keys: Vec<KeyChange>,
    },
    /// Every change up to this revision has been delivered.
    Progress {
        revision: u64,
    },
    /// Ends a watch, because the changes that it needs are no longer stored.
    Compacted,
    /// Ends a watch, because a response could not be used.
    Unusable {
        error: String,
    },
    /// The client ended its watch.
    Closed,
}

/// A put, or a delete if there is no value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyChange {
    pub key: String,
    pub value: Option<String>,
    pub revision: u64,
}

impl Entry {
    /// The changes that a notification reports.
    pub(crate) fn changes(&self) -> &[KeyChange] {
        match self {
            Entry::Event(change) => std::slice::from_ref(change),
            Entry::State { keys, .. } => keys,
            _ => &[],
        }
    }

    /// The revision that a notification brings its watch to.
    pub fn position(&self) -> Option<u64> {
        match self {
            Entry::Event(KeyChange { revision, .. })
            | Entry::State { revision, .. }
            | Entry::Progress { revision } => Some(*revision),
            _ => None,
        }
    }
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
