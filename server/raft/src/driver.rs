//! The types exchanged between the Raft core and its driver: configuration, work to perform, and
//! status.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::event::{Role, Traced};
use crate::message::{
    Entry, HardState, Index, Membership, Message, NodeId, Position, SnapshotMeta,
};
use crate::rules::{Paper, Rules};

/// A batch of changes that must be made durable atomically. Batches are numbered consecutively.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Persist {
    /// Pass this to [`crate::Raft::persisted`] once the batch is durable.
    pub number: u64,
    pub hard_state: Option<HardState>,
    /// The entries to write. They replace any existing entries from the first one's index onward.
    pub entries: Vec<Entry>,
    /// A received snapshot. It replaces the state and the *whole* log, including later entries,
    /// which belong to a different history. Any `entries` follow it. The driver holds the
    /// snapshot's data.
    pub snapshot: Option<SnapshotMeta>,
}

/// The result of a read request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadOutcome {
    /// The number that was passed to [`crate::Raft::read`].
    pub context: u64,
    /// If `Some`, the state machine has applied at least this index and the read can be answered
    /// now. If `None`, leadership was lost or no leader is known, and the client may retry.
    pub index: Option<Index>,
}

/// The work that the driver must perform, in this order:
///
/// 1. Write `events` to the trace.
/// 2. Send `messages`.
/// 3. Make `persist` durable. This may happen in the background, with several batches in flight in
///    order.
/// 4. Apply `committed` and call [`crate::Raft::applied`].
/// 5. Answer `reads`.
/// 6. Once this `persist` and all earlier ones are durable, write `events_after_persist`, send
///    `messages_after_persist`, and call [`crate::Raft::persisted`]. If no batch is outstanding, do
///    this immediately.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Ready {
    /// Events that are already true.
    pub events: Vec<Traced>,
    /// Messages that may be sent before the local write completes (thesis 10.2.1).
    pub messages: Vec<Message>,
    pub persist: Option<Persist>,
    /// Events that become true once `persist` is durable.
    pub events_after_persist: Vec<Traced>,
    /// Votes and acknowledgements, which must not be sent before `persist` and all earlier batches
    /// are durable.
    pub messages_after_persist: Vec<Message>,
    /// Entries that are committed and locally durable. Each is returned exactly once, in order.
    pub committed: Vec<Entry>,
    pub reads: Vec<ReadOutcome>,
    /// Peers whose next entry has been compacted. Send them the snapshot, then call
    /// [`crate::Raft::snapshot_sent`].
    pub snapshots_wanted: Vec<NodeId>,
}

/// How linearizable reads are served.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ReadMode {
    /// Confirm leadership by a heartbeat round that begins after the read (thesis 6.4).
    #[default]
    Index,
    /// Append an entry to the log for each read. This is slow, but useful as a reference for the
    /// other modes.
    Log,
    /// Serve reads locally under a leader lease, measured in ticks (thesis 6.4.1). This is only
    /// safe if clocks run at about the same speed and the driver makes up for ticks that the leader
    /// missed.
    Lease,
}

/// A node's configuration. `rules` is not serialized, and deserializes to [`Paper`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Config {
    pub id: NodeId,
    pub election_timeout_ticks_min: u32,
    pub election_timeout_ticks_max: u32,
    pub heartbeat_ticks: u32,
    /// Run a pre-vote before each election (thesis 9.6).
    pub pre_vote: bool,
    /// Enables CheckQuorum and leader stickiness. A leader steps down after an election timeout
    /// without a quorum (thesis 6.2), and a node that hears from a leader refuses to vote (thesis
    /// 4.2.3). They belong together: stickiness alone would keep a leader that cannot receive
    /// messages in office forever.
    pub check_quorum: bool,
    pub read_mode: ReadMode,
    pub append_entries_max: usize,
    /// The most payload bytes in one AppendEntries. At least one entry is always sent.
    pub append_bytes_max: usize,
    pub appends_in_flight_max: usize,
    /// The fewest entries to send while an earlier AppendEntries is unanswered. Smaller batches
    /// wait, as in Nagle's algorithm (RFC 896). A value of 1 disables this.
    pub append_entries_min: usize,
    /// Seeds the election timeouts, which are the core's only randomness.
    pub seed: u64,
    /// The Raft rules: [`Paper`], or a mutant.
    #[serde(skip, default = "paper")]
    pub rules: Arc<dyn Rules>,
}

fn paper() -> Arc<dyn Rules> {
    Arc::new(Paper)
}

/// The state recovered from disk.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Restored {
    pub hard_state: HardState,
    pub snapshot: Option<SnapshotMeta>,
    /// The log after the snapshot, without gaps.
    pub entries: Vec<Entry>,
    /// The initial membership, used if neither the snapshot nor the log has one.
    pub bootstrap: Membership,
}

/// Why a proposal was rejected. This is a definite failure: nothing was added to the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refused {
    /// This node is not the leader. Holds the leader, if known.
    NotLeader(Option<NodeId>),
    Transferring,
    /// Another membership change is in progress, or this one is invalid.
    Membership,
    /// The learner to promote is too far behind or is not responding.
    Behind,
}

/// A membership change. Only one can be in progress at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MembershipChange {
    /// Adds a node that replicates the log but does not vote.
    AddLearner(NodeId),
    /// Make a learner a voter.
    Promote(NodeId),
    /// Remove a voter or learner.
    Remove(NodeId),
}

/// A leader's view of one peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    pub id: NodeId,
    pub matched: Index,
    pub next: Index,
    /// Whether the peer responded within the last election timeout.
    pub active: bool,
    /// `probe`, `replicate` or `snapshot`.
    pub mode: &'static str,
}

/// A node's view of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    pub role: Role,
    pub hard_state: HardState,
    pub leader: Option<NodeId>,
    pub commit: Index,
    pub applied: Index,
    pub last: Position,
    pub snapshot: Position,
    pub membership: Membership,
    /// The index of the entry that set the membership. If it is beyond `commit`, the change may
    /// still be undone.
    pub membership_index: Index,
    /// The target of a leadership transfer in progress.
    pub transfer: Option<NodeId>,
    /// The leader's peers. Empty on other nodes.
    pub peers: Vec<PeerStatus>,
}
