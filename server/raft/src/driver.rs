//! The seam between the protocol and its driver: what the core is told once, what it wants done, and what it answers.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::event::{Role, Traced};
use crate::message::{
    Entry, HardState, Index, Membership, Message, NodeId, Position, SnapshotMeta,
};
use crate::rules::{Paper, Rules};

/// What must be made durable, as one step. `number`s rise by one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Persist {
    /// Give this to [`crate::Raft::persisted`] when it is done.
    pub number: u64,
    pub hard_state: Option<HardState>,
    /// Entries to write. The first one's index implies the removal of everything from there on.
    pub entries: Vec<Entry>,
    /// A received snapshot that replaces the state and the *whole* log, also entries after its last
    /// one (they belong to another history); `entries`, if any, follow it. The driver holds its data.
    pub snapshot: Option<SnapshotMeta>,
}

/// A read that is settled.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadOutcome {
    /// The number given to [`crate::Raft::read`].
    pub context: u64,
    /// `Some`: answer it now from the state machine, which has applied at least this index.
    /// `None`: leadership was lost, or no leader is known; the reader may try again.
    pub index: Option<Index>,
}

/// What the driver must carry out, in this order:
///
/// 1. write `events` to the trace,
/// 2. send `messages`,
/// 3. make `persist` durable (in the background if it likes; several may be on their way, in order),
/// 4. apply `committed` and call [`crate::Raft::applied`],
/// 5. answer `reads`,
/// 6. once this `persist` and all before it are durable (at once where none is outstanding): write
///    `events_after_persist`, send `messages_after_persist`, then call [`crate::Raft::persisted`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Ready {
    /// True before anything of this `Ready` is carried out.
    pub events: Vec<Traced>,
    /// May leave at once, before the own disk has anything (thesis 10.2.1).
    pub messages: Vec<Message>,
    pub persist: Option<Persist>,
    /// True once `persist` is durable.
    pub events_after_persist: Vec<Traced>,
    /// Votes, acks: must not leave before `persist`, and every earlier one, is durable.
    pub messages_after_persist: Vec<Message>,
    /// Committed and locally durable entries, each exactly once and in order.
    pub committed: Vec<Entry>,
    pub reads: Vec<ReadOutcome>,
    /// Peers whose next entry is compacted away: send them the snapshot, then call
    /// [`crate::Raft::snapshot_sent`].
    pub snapshots_wanted: Vec<NodeId>,
}

// What a node is told once: its settings, and what was found on its disk.

/// How linearizable reads are served.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ReadMode {
    /// Confirm leadership by a heartbeat round that begins after the read (thesis 6.4).
    #[default]
    Index,
    /// Put the read through the log: slow, and an oracle for the other two.
    Log,
    /// Trust a lease measured in ticks (thesis 6.4.1): wrong when clocks or schedulers misbehave.
    Lease,
}

/// What a node is told once. Written down without its rules, which are code, and read under those of the paper.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Config {
    pub id: NodeId,
    pub election_timeout_ticks_min: u32,
    pub election_timeout_ticks_max: u32,
    pub heartbeat_ticks: u32,
    /// Ask before campaigning (thesis 9.6).
    pub pre_vote: bool,
    /// A leader without a quorum for an election timeout steps down (thesis 6.2), and who hears from a leader votes for
    /// nobody else (thesis 4.2.3). The second without the first would keep a deaf leader in office for ever.
    pub check_quorum: bool,
    pub read_mode: ReadMode,
    pub append_entries_max: usize,
    /// Most payload bytes of one append (one entry always goes).
    pub append_bytes_max: usize,
    pub appends_in_flight_max: usize,
    /// Fewest entries of an append that leaves while another one is unanswered; fewer gather until then,
    /// as small segments do in TCP (Nagle, RFC 896). 1: none waits.
    pub append_entries_min: usize,
    /// Feeds the election jitter; the only randomness there is.
    pub seed: u64,
    /// The safety rules, or a mutant's.
    #[serde(skip, default = "paper")]
    pub rules: Arc<dyn Rules>,
}

fn paper() -> Arc<dyn Rules> {
    Arc::new(Paper)
}

/// What was found on disk.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Restored {
    pub hard_state: HardState,
    pub snapshot: Option<SnapshotMeta>,
    /// The log after the snapshot, without gaps.
    pub entries: Vec<Entry>,
    /// The membership to start from where neither snapshot nor log tells one.
    pub bootstrap: Membership,
}

// Answers to the driver: refusals, and a node's view of itself.

/// Why a proposal was not taken. Nothing of it stays in the log: a definite refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refused {
    /// Not the leader; who is, as far as known.
    NotLeader(Option<NodeId>),
    Transferring,
    /// Another membership change is under way, or the change makes no sense.
    Membership,
    /// The learner to be made a voter lacks too much, or does not answer.
    Behind,
}

/// A change of the members, one at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MembershipChange {
    /// Add a node that only listens.
    AddLearner(NodeId),
    /// Make a learner a voter.
    Promote(NodeId),
    /// Remove a voter or learner.
    Remove(NodeId),
}

/// What a leader knows of one peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    pub id: NodeId,
    pub matched: Index,
    pub next: Index,
    /// Heard of within the last election timeout.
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
    /// The entry that brought it in force: beyond `commit`, it may still be taken back.
    pub membership_index: Index,
    /// On a leader that is handing over: to whom.
    pub transfer: Option<NodeId>,
    /// On a leader: its peers.
    pub peers: Vec<PeerStatus>,
}
