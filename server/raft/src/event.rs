//! The events that a node writes to its trace, one per line.
//!
//! A line is written after its fact is durable and before any other process can observe that fact.
//! A killed node may lose its last lines, but no line is ever false. Missing lines can therefore
//! hide a violation, but never create one.

use serde::{Deserialize, Serialize};

use crate::message::{Chain, HardState, Index, Membership, NodeId, Position, Term};

/// A node's current role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Follows a leader, or waits for one.
    #[default]
    Follower,
    /// Is running a pre-vote (thesis 9.6).
    PreCandidate,
    Candidate,
    Leader,
    /// Receives the log and never votes.
    Learner,
}

impl Role {
    /// The role's name in `status` and in logs.
    pub fn name(self) -> &'static str {
        match self {
            Role::Follower => "follower",
            Role::PreCandidate => "pre-candidate",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
            Role::Learner => "learner",
        }
    }
}

/// One line of a trace file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Record {
    pub node: NodeId,
    /// How many times the node has started, counting from 1.
    pub boot: u64,
    /// The line number within this boot, counting from 1.
    pub seq: u64,
    /// `CLOCK_MONOTONIC` in nanoseconds, or the virtual clock in a simulation.
    pub time_ns: u64,
    pub term: Term,
    pub role: Role,
    #[serde(flatten)]
    pub event: Event,
}

/// An event with the term and role in which it happened. Journals store these, while traces store
/// [`Record`]s.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Traced {
    pub term: Term,
    pub role: Role,
    #[serde(with = "Numbered")]
    pub event: Event,
}

/// Defines the event enum twice, once for traces and once for journals.
macro_rules! events {
    ($($(#[$about:meta])* $name:ident { $($(#[$attribute:meta])* $field:ident: $type:ty,)* },)*) => {
        /// Something that happened on a node.
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        #[serde(tag = "event", rename_all = "snake_case")]
        pub enum Event {
            $($(#[$about])* $name { $($(#[$attribute])* $field: $type,)* },)*
        }

        /// The journal encoding of [`Event`], with numbered variants. The trace encoding uses tags
        /// and omits empty fields, which only a self-describing format can read back.
        #[derive(Serialize, Deserialize)]
        #[serde(remote = "Event")]
        enum Numbered {
            $($name { $($field: $type,)* },)*
        }
    };
}

// The order of the variants is part of the journal format, so add new events at the end.
events! {
    /// The node has recovered from disk and is starting. This is always a boot's first line.
    /// Written by the driver.
    Boot {
        hard_state: HardState,
        /// The last entry of the recovered snapshot, or index 0 if there is none.
        snapshot: Position,
        last: Position,
        chain: Chain,
        /// The last entry that is already applied at startup.
        applied: Index,
        state_hash: Chain,
        /// The active mutant, or `None` for the correct server.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        mutant: Option<String>,
        membership: Membership,
    },
    /// A new term is durable.
    Term {
        old: Term,
    },
    /// A vote is durable.
    Vote {
        candidate: NodeId,
        candidate_last: Position,
        own_last: Position,
    },
    /// An election or pre-vote starts.
    Campaign {
        /// This is a pre-vote, which changes no term.
        pre_vote: bool,
        /// The leader requested this election.
        transfer: bool,
    },
    /// The node won an election.
    Leader {
        /// The nodes that voted for it, including itself.
        votes: Vec<NodeId>,
        last: Position,
        chain: Chain,
    },
    /// A leader or candidate became a follower.
    Stepdown {
        cause: String,
    },
    /// Entries were appended to the log. A leader reports this before sending them, while they are
    /// still being written (see `Durable`). A follower reports it once they are durable.
    Append {
        first: Position,
        last: Position,
        chain: Chain,
    },
    /// Entries from an index onward were removed because they conflict with the leader's. Reported
    /// once the removal is durable, just before the entries that replace them.
    Truncate {
        from: Index,
        old_last: Position,
    },
    /// The log is durable up to this entry.
    Durable {
        last: Position,
        chain: Chain,
    },
    /// The node acknowledged entries to the leader. Repeated acknowledgements of the same index are
    /// not reported.
    Ack {
        /// The leader.
        to: NodeId,
        /// The index reported as matching and durable.
        matched: Index,
    },
    /// The commit index advanced. A leader reports this immediately, and other nodes once the
    /// entries are locally durable.
    Commit {
        /// The new commit index and the term of that entry.
        to: Position,
        chain: Chain,
        /// On a leader, the match index of each voter, including itself.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        matched: Vec<(NodeId, Index)>,
    },
    /// Entries were applied to the state machine. Written by the driver.
    Apply {
        from: Index,
        to: Position,
        chain: Chain,
        /// The hash of the state machine after `to`, if it was computed.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        state_hash: Option<Chain>,
    },
    /// A snapshot of the local state is durable. Written by the driver.
    SnapshotWritten {
        last: Position,
        chain: Chain,
        state_hash: Chain,
    },
    /// A leader's snapshot is durable and replaced the state. Written by the driver.
    SnapshotInstalled {
        last: Position,
        chain: Chain,
        state_hash: Chain,
        applied_before: Index,
    },
    /// Entries up to this index were compacted because a snapshot covers them.
    Purge {
        to: Index,
    },
    /// Reads can now be answered. One event covers all reads with the same round and index.
    Read {
        /// The heartbeat round that confirmed the reads, or 0 if none was needed.
        round: u64,
        index: Index,
        applied: Index,
        /// The nodes that confirmed the round. Empty on a follower, which relies on the leader's
        /// reply.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        confirmed: Vec<NodeId>,
    },
    /// The active membership changed.
    Config {
        index: Index,
        membership: Membership,
    },
    /// A committed client command was applied. The exactly-once check uses this. Written by the
    /// driver.
    Command {
        index: Index,
        session: u64,
        sequence: u64,
        /// False if the command was a retry and the session's stored reply was returned.
        fresh: bool,
        /// The command changed nothing, such as a cas that did not match or a value that was too
        /// long.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        refused: bool,
    },
    /// A leader assigned a read index, and waits for a heartbeat round that starts after this line.
    /// That round would reveal any commit that another leader has made by now.
    ReadBegun {
        round: u64,
        index: Index,
    },
    /// A leader started sending its snapshot. Written by the driver.
    SnapshotSent {
        to: NodeId,
        last: Position,
    },
}
