//! The format of `coordination.jsonl`: what the clients of the watch and lease workloads sent and received.
//!
//! A watch has any number of responses, so these calls do not fit into a history.

#![expect(missing_docs, reason = "the fields are described in docs/watches-and-leases.md")]

use serde::{Deserialize, Serialize};
use whitewater_history::internal::TypedLine;

/// The name of the watch workload.
pub const WATCH: &str = "watch";
/// The name of the lease workload.
pub const LEASE: &str = "lease";

/// A kind of request that never succeeded counts as broken after this many failures.
pub const FAILURES_UNTIL_BROKEN: usize = 5;
/// These clients send far fewer requests than the ordinary ones, so the plan's minimum for the fault
/// phase applies only up to this.
pub const DURING_FAULTS_MAX: u64 = 10;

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
    /// Its line number, or 0 if it was not read from a file.
    #[serde(skip)]
    pub number: u32,
}

impl TypedLine for Record {
    const BYTES: u64 = 200;

    fn set_number(&mut self, number: u32) {
        self.number = number;
    }
}

/// What a file has, and what its server promises.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Start {
    pub watches: bool,
    pub leases: bool,
    /// Every change of a watched key comes from a recorded write.
    pub all_writes: bool,
    /// A state may be older than one that its client has seen.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stale_reads: bool,
    /// How long a lock may stay unavailable after its lease has ended.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lock_delay_ms: u32,
}

impl Record {
    /// A record without a time, client or node.
    pub fn new(call: u64, entry: Entry) -> Self {
        Self { time_ns: 0, call, client: 0, node: 0, entry, number: 0 }
    }
}

/// A request, a response, or a fact about the run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Entry {
    /// The first line.
    Start(Start),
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
        /// The time to live that the server granted, if it said so.
        #[serde(default, skip_serializing_if = "is_default")]
        ttl_ms: Option<u64>,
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
    /// A success without a token or a time to live.
    pub fn ok(revision: Option<u64>) -> Self {
        Entry::Ok { revision, token: None, ttl_ms: None }
    }

    /// The name of a request in messages and reports. Other entries have none.
    pub fn request_name(&self) -> Option<&'static str> {
        Some(match self {
            Entry::Put { .. } => "put",
            Entry::Delete { .. } => "delete",
            Entry::Compact { .. } => "compact",
            Entry::Watch { prefix: false, .. } => WATCH,
            Entry::Watch { prefix: true, .. } => "watch_prefix",
            Entry::Acquire { .. } => "acquire",
            Entry::Renew { .. } => "renew",
            Entry::Release { .. } => "release",
            _ => return None,
        })
    }

    /// The key or the prefix that a request names.
    pub(crate) fn key(&self) -> Option<&str> {
        match self {
            Entry::Put { key, .. }
            | Entry::Delete { key }
            | Entry::Acquire { key, .. }
            | Entry::Watch { key, .. } => Some(key),
            _ => None,
        }
    }

    /// The changes that a notification reports.
    pub fn changes(&self) -> &[KeyChange] {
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
