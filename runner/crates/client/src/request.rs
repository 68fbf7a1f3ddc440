//! The requests, responses and errors that all clients share.

use std::time::Duration;

use bytes::Bytes;

/// The extra time to wait for a response. A node responds at the request's deadline, and the
/// response still has to travel back.
pub const ANSWER_GRACE: Duration = Duration::from_millis(30);

/// A client request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Opens a session, within which a retried write is applied only once.
    OpenSession,
    /// A linearizable read.
    Get {
        /// The key.
        key: String,
        /// If set, a node that is not the leader rejects the read.
        leader_only: bool,
    },
    /// An operation that changes a key.
    Write {
        /// The key.
        key: String,
        /// The operation.
        change: Change,
        /// The session id and the sequence number, starting at 1. With session 0, the write is
        /// applied every time it is sent.
        command: (u64, u64),
    },
}

/// An operation that changes a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Sets the value.
    Put(Bytes),
    /// Deletes the key.
    Delete,
    /// Sets the value to `new` if it is `expected`.
    Cas {
        /// The expected value, or `None` if the key must be absent.
        expected: Option<Bytes>,
        /// The new value.
        new: Bytes,
    },
    /// Appends to the value.
    Append(Bytes),
    /// Adds an element to a set.
    Add(Bytes),
    /// Adds a number to a counter.
    Increment(Bytes),
    /// Adds an element to the back of a queue.
    Enqueue(Bytes),
    /// Removes the element at the front of a queue.
    Dequeue,
    /// Acquires a lock for this holder.
    Acquire(Bytes),
    /// Releases a lock held by this holder.
    Release(Bytes),
}

/// An administrative request to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AdminRequest {
    /// Transfers leadership to this node, or to any node if `None`.
    Transfer(Option<u32>),
    /// Adds a node that replicates the log but does not vote.
    AddLearner(u32),
    /// Promotes a learner to a voter.
    Promote(u32),
    /// Removes a node from the cluster.
    Remove(u32),
}

/// A definite response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The result.
    pub result: Answered,
    /// The id that the responding node reported, or 0 if it reported none.
    pub node: u32,
    /// The term that the node reported.
    pub term: Option<u64>,
}

/// The result of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answered {
    /// The new session's id.
    Opened(u64),
    /// The value that was read, or `None` if the key is absent.
    Value(Option<Bytes>),
    /// The write took effect.
    Written,
    /// A cas found this value instead of the expected one, and changed nothing.
    Mismatch(Option<Bytes>),
}

/// A failed request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct ClientError {
    /// If true, the request may have taken effect or may still do so. If false, it never will.
    pub is_indefinite: bool,
    /// The recommended next step.
    pub next: Next,
    /// The error message.
    pub reason: String,
}

/// The recommended next step after a failed request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Next {
    /// Retry at this node, which is the leader.
    Leader {
        /// The leader's id.
        node: u32,
        /// The leader's address, or empty if unknown.
        address: String,
    },
    /// Retry shortly. There is no leader, or the server is overloaded.
    Later,
    /// Try another node. This one is unreachable or not responding.
    Elsewhere,
    /// Try another node. This one is not the leader and does not know the leader.
    NotLeading,
    /// Open a new session. This one has expired.
    NewSession,
    /// Read the key. A cas found a different value but did not report it.
    Reread,
    /// Do not retry. The request is invalid.
    GiveUp,
}

impl ClientError {
    /// The node could not be reached or did not respond.
    pub fn unreachable(is_indefinite: bool, reason: impl Into<String>) -> Self {
        Self { is_indefinite, next: Next::Elsewhere, reason: reason.into() }
    }

    /// The server aborted a transaction, which therefore had no effect.
    pub fn aborted(reason: impl std::fmt::Display) -> Self {
        Self { is_indefinite: false, next: Next::GiveUp, reason: format!("aborted: {reason}") }
    }

    /// The request timed out after `time`.
    pub fn silence(is_indefinite: bool, time: Duration) -> Self {
        Self::unreachable(is_indefinite, format!("no answer within {} ms", time.as_millis()))
    }
}
