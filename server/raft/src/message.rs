//! The messages that nodes exchange and the state that they persist.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// A node's id, starting at 1. On the wire, 0 means no node.
pub type NodeId = u64;
/// A term (paper section 5.1). 0 is the time before the first election.
pub type Term = u64;
/// A log index, starting at 1. Index 0 precedes the first entry.
pub type Index = u64;

/// The index and term of an entry, which together identify it (Log Matching, paper section 5.3).
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize,
)]
pub struct Position {
    pub index: Index,
    /// The term of the leader that created the entry.
    pub term: Term,
}

/// A hash over a whole log prefix: `chain(i) = H(chain(i-1), term, index, payload)`.
///
/// Equal chains mean equal prefixes, so Log Matching is one comparison. Written as 16 hex digits.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Chain(pub u64);

impl std::fmt::Debug for Chain {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl std::fmt::Display for Chain {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl Serialize for Chain {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Chain {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = std::borrow::Cow::<'de, str>::deserialize(deserializer)?;
        u64::from_str_radix(&text, 16).map(Chain).map_err(serde::de::Error::custom)
    }
}

/// A log entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Entry {
    pub index: Index,
    pub term: Term,
    pub payload: Payload,
}

impl Entry {
    /// The entry's index and term.
    pub fn position(&self) -> Position {
        Position { index: self.index, term: self.term }
    }
}

/// The contents of an entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Payload {
    /// A new leader's first entry, which commits the entries of earlier terms (paper section 8).
    Noop,
    /// A state machine command. It is opaque to the core.
    Command(Arc<[u8]>),
    /// A membership change (thesis chapter 4).
    Membership(Membership),
}

/// The cluster's voters and learners.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Membership {
    pub voters: BTreeSet<NodeId>,
    /// The old voters during joint consensus (paper section 6), when both sets need a quorum.
    /// Otherwise empty.
    pub voters_outgoing: BTreeSet<NodeId>,
    /// Members that receive the log and never vote (thesis 4.2.1).
    pub learners: BTreeSet<NodeId>,
}

/// The term and vote, which must survive a crash and are always persisted together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct HardState {
    pub term: Term,
    pub vote: Option<NodeId>,
}

/// Describes the log prefix that a snapshot replaces.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SnapshotMeta {
    pub last: Position,
    pub chain: Chain,
    pub membership: Membership,
}

/// A request or reply between two nodes.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Message {
    pub from: NodeId,
    pub to: NodeId,
    /// The sender's term. Pre-vote requests and grants carry the term of the proposed election
    /// instead.
    pub term: Term,
    /// The sender's request number, which the reply repeats. The core answers every request, so an
    /// RPC handler can wait for the reply. A reply must never be delivered to a later process than
    /// the one that sent the request. Real connections guarantee this, and a simulator must too.
    pub request: u64,
    pub body: Body,
}

/// No real cluster reaches a term or index this large. A message that has one is corrupt, and
/// arithmetic on it could overflow.
const NUMBER_MAX: u64 = 1 << 62;

impl Message {
    /// Whether the message has an impossibly large term or index. The core ignores such messages
    /// and does not reply.
    pub fn is_garbled(&self) -> bool {
        let index = match &self.body {
            Body::Vote { last, .. } => last.index,
            Body::Append { prev, .. } => prev.index,
            Body::Snapshot { meta, .. } => meta.last.index,
            _ => 0,
        };
        self.term > NUMBER_MAX || index > NUMBER_MAX
    }
}

/// The type and contents of a message.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Body {
    /// RequestVote (paper Figure 2) or a pre-vote request (thesis 9.6).
    Vote {
        last: Position,
        /// This is a pre-vote, which changes no term and casts no vote.
        pre_vote: bool,
        /// The leader requested this election, so voters ignore its lease (thesis 3.10).
        transfer: bool,
    },
    VoteReply {
        granted: bool,
        pre_vote: bool,
    },
    /// AppendEntries (paper Figure 2). It is a heartbeat if `entries` is empty.
    Append {
        prev: Position,
        /// Consecutive entries from `prev.index + 1`.
        entries: Vec<Entry>,
        commit: Index,
        /// The leader's heartbeat round when this was sent (thesis 6.4).
        round: u64,
    },
    AppendReply {
        /// On success, the highest index that matches the leader's log and is durable. On failure,
        /// a hint for the leader's next attempt.
        result: Result<Index, Conflict>,
        /// The request's round. It is 0 if the request came from a deposed leader and was ignored,
        /// in which case only the reply's term matters.
        round: u64,
    },
    /// InstallSnapshot (paper Figure 13). The driver transfers the chunks and holds the data, and
    /// passes this message to the core once all have arrived.
    Snapshot {
        meta: SnapshotMeta,
        /// The leader's heartbeat round when this was sent.
        round: u64,
    },
    SnapshotReply {
        /// The index up to which the receiver now matches the leader.
        matched: Index,
        round: u64,
    },
    /// Asks the receiver to start an election immediately (thesis 3.10).
    TimeoutNow,
    TimeoutNowReply,
    /// A follower asks for a confirmed read index (thesis 6.4).
    ReadIndex {
        /// Identifies the read on the requesting node.
        context: u64,
    },
    ReadIndexReply {
        context: u64,
        /// The index that must be applied before reading, or `None` if the receiver could not
        /// confirm one.
        index: Option<Index>,
    },
}

impl Body {
    /// Whether this is a reply to a request.
    pub fn is_reply(&self) -> bool {
        match self {
            Body::VoteReply { .. }
            | Body::AppendReply { .. }
            | Body::SnapshotReply { .. }
            | Body::TimeoutNowReply
            | Body::ReadIndexReply { .. } => true,
            Body::Vote { .. }
            | Body::Append { .. }
            | Body::Snapshot { .. }
            | Body::TimeoutNow
            | Body::ReadIndex { .. } => false,
        }
    }
}

/// Where a follower's log diverges from the leader's (fast backtracking, paper section 5.3).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Conflict {
    /// The term of the follower's entry at the previous index, or `None` if it has no entry there.
    pub term: Option<Term>,
    /// The follower's first index of that term, or the one after its last entry.
    pub first_index: Index,
}
