//! The requests and responses of the watch and lease workloads, which all targets share.

#[cfg(feature = "grpc")]
mod bundled;
#[cfg(feature = "grpc")]
mod etcd;

use std::time::Duration;

use serde::{Deserialize, Serialize};

#[cfg(feature = "grpc")]
pub use etcd::EtcdCoordinator;

/// What a target offers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Support {
    pub watches: Option<WatchSupport>,
    pub lease_ttl_ms: Option<u32>,
    /// How long a lock may stay unavailable after its lease has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock_delay_ms: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WatchSupport {
    /// A watch delivers an event for every change. Otherwise it delivers the latest state.
    pub every_change: bool,
    pub prefixes: bool,
    pub deletes: bool,
    pub compaction: bool,
    /// All notifications of a watch are known to come through one stream, and so from one process.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub streamed: bool,
    /// The client may collect events until the end of a poll's wait, so no poll has to be woken.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub batches: bool,
}

impl Support {
    pub const BUNDLED: Self =
        Self { watches: Some(WatchSupport::ALL), lease_ttl_ms: Some(1_000), lock_delay_ms: None };
}

impl WatchSupport {
    pub const ALL: Self = Self {
        every_change: true,
        prefixes: true,
        deletes: true,
        compaction: true,
        streamed: false,
        batches: false,
    };
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    Put {
        key: String,
        value: String,
    },
    Delete {
        key: String,
    },
    /// Discards the changes before a revision.
    Compact(u64),
    Watch(Watch),
    Acquire(Lease),
    Renew(Lease),
    Release(Lease),
}

impl Request {
    pub fn is_write(&self) -> bool {
        !matches!(self, Self::Watch(_))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// A put has its revision, and a delete may have it.
    Done(Option<u64>),
    Granted(Grant),
    /// A renewal that states its time to live. Any other is `Done`.
    Renewed(Duration),
    /// The lock is held, the lease has expired, or there was no key to delete.
    Refused,
    Notified(Vec<Notification>),
}

/// A request for the next notifications of a watch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Watch {
    /// Stays the same while a watch goes on. A client with a stream replaces it when this changes.
    pub id: u64,
    /// The key or the prefix.
    pub key: String,
    /// Whether to watch all keys that start with `key`.
    pub is_prefix: bool,
    /// The first revision that has not been delivered yet.
    pub from: u64,
    /// How long to wait if there is no notification. A notification must end the wait.
    pub wait: Duration,
    /// Whether to ask for a progress notification now, if the server has such a request.
    pub wants_progress: bool,
}

impl Watch {
    /// The first key after all keys with this prefix, or nothing for a single key. Watched keys are ASCII.
    #[doc(hidden)]
    pub fn range_end(&self) -> String {
        let mut key = self.key.clone();
        let next = key
            .pop()
            .and_then(|last| char::from_u32(u32::from(last) + 1))
            .filter(|_| self.is_prefix);
        next.map(|next| format!("{key}{next}")).unwrap_or_default()
    }
}

/// What a watch delivers.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Notification {
    /// A change, from a server that delivers every change.
    Event(WatchEvent),
    /// A revision, and the latest put of each watched key that exists at it. This is from a server that may skip changes.
    State(u64, Vec<WatchEvent>),
    /// Every change up to this revision has been delivered.
    Progress(u64),
    /// The watch needs discarded changes. This is the oldest revision that is left, or 0 if it is unknown.
    Compacted(u64),
    /// A response could not be understood, for this reason. The run then cannot pass.
    Unusable(String),
}

/// A change of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WatchEvent {
    /// The key.
    pub key: String,
    /// The new value, or `None` for a delete.
    pub value: Option<String>,
    /// The position of the change among all changes of the store.
    pub revision: u64,
}

impl WatchEvent {
    /// A put, or a delete if `value` is `None`.
    pub fn new(key: impl AsRef<[u8]>, value: Option<impl AsRef<[u8]>>, revision: u64) -> Self {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Self { key: text(key.as_ref()), value: value.map(|it| text(it.as_ref())), revision }
    }
}

/// A lock with a time to live.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Lease {
    /// The name of the lock.
    pub key: String,
    /// A name that is used for only this lease.
    pub holder: String,
    /// The time to live.
    pub ttl: Duration,
    /// [`Grant::id`], once the lock is granted.
    pub id: String,
}

/// The response that grants a lock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Grant {
    /// What the server needs in order to renew or release the lease. It may be empty.
    pub id: String,
    /// The fencing token, if the server has them.
    pub token: Option<u64>,
    /// The time to live that the server chose, if it may differ from [`Lease::ttl`].
    pub ttl: Option<Duration>,
}

impl Grant {
    /// A grant with the server's name for the lease, and a fencing token.
    pub fn new(id: impl ToString, token: Option<u64>) -> Self {
        Self { id: id.to_string(), token, ttl: None }
    }

    /// Sets the time to live that the server granted. The checks then use it instead of the requested one.
    #[must_use]
    pub fn with_ttl(self, ttl: Duration) -> Self {
        Self { ttl: Some(ttl), ..self }
    }
}
