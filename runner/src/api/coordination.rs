//! The traits with which a test offers its server's watches and leases.

#![expect(async_fn_in_trait, reason = "each client has its own thread, so no future must be Send")]

use std::time::Duration;

use whitewater_target::coordination::{Grant, Lease, Notification, Watch};

use super::client::KeyValue;
use super::error::ClientError;

/// A client of a store with watches. See [`ChaosTest::watches`](crate::ChaosTest::watches).
///
/// A revision is the position of a change among all changes of the store, such as its log index.
pub trait Watches: KeyValue {
    /// Whether a watch delivers a [`Notification::Event`] for every change. If it may skip to the latest, set this to false
    /// and return [`Notification::State`].
    const EVERY_CHANGE: bool = true;
    /// Whether a watch can follow all keys with a prefix.
    const HAS_PREFIXES: bool = true;
    /// Whether [`Self::compact`] is implemented.
    const HAS_COMPACTION: bool = false;

    /// Sets a key, and returns the revision of that change.
    async fn put(&mut self, key: &str, value: &str) -> Result<u64, ClientError>;

    /// Deletes a key, and returns the revision of that change. Returns `None` if the key did not exist, or if the server
    /// does not return the revision.
    async fn delete(&mut self, key: &str) -> Result<Option<u64>, ClientError>;

    /// Returns the next notifications, or none after [`Watch::wait`]. Pass them on as the server sent them.
    ///
    /// With long polling, ask for the changes from [`Watch::from`] on. With a stream, open one from there whenever
    /// [`Watch::id`] changes, and keep it in `self`.
    async fn watch(&mut self, watch: &Watch) -> Result<Vec<Notification>, ClientError>;

    /// Discards the changes before a revision.
    async fn compact(&mut self, revision: u64) -> Result<(), ClientError> {
        let _ = revision;
        panic!("implement `Watches::compact`, or declare `const HAS_COMPACTION: bool = false`");
    }
}

/// A client of a store with locks that expire. See [`ChaosTest::leases`](crate::ChaosTest::leases).
pub trait Leases: KeyValue {
    /// The time to live that clients ask for, between 100 ms and 60 s.
    const TTL: Duration = Duration::from_secs(2);

    /// Takes the lock without waiting for it. Returns `None` if it is held.
    async fn acquire(&mut self, lease: &Lease) -> Result<Option<Grant>, ClientError>;

    /// Restarts the time to live. Returns false if the lease has expired.
    async fn renew(&mut self, lease: &Lease) -> Result<bool, ClientError>;

    /// Frees the lock, if this lease still holds it.
    async fn release(&mut self, lease: &Lease) -> Result<(), ClientError>;
}
