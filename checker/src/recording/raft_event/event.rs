//! A Raft event, and the record that says where and when it was observed.

use serde::{Deserialize, Serialize};
use whitewater_raft::event::Role;
use whitewater_raft::{Chain, Index, Membership, NodeId, Position, Term};

use super::assertion::Assertion;
use super::kind::EventKind;
use super::problem::SourceProblem;
use crate::recording::observation::StatusPoll;

/// Defines [`RaftEvent`], in which each of these fields is optional.
macro_rules! optional_fields {
    ($($(#[$about:meta])* $field:ident: $type:ty,)*) => {
        /// Something that happened on a node. A field is `None` if the source does not give it.
        ///
        /// Nodes are identified by their number in the run, so `n3` is 3.
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        #[non_exhaustive]
        pub struct RaftEvent {
            /// What happened.
            #[serde(rename = "event")]
            pub kind: EventKind,
            $(
                $(#[$about])*
                #[serde(default, skip_serializing_if = "Option::is_none")]
                pub $field: Option<$type>,
            )*
        }

        impl RaftEvent {
            /// An event without any fields.
            pub fn new(kind: EventKind) -> RaftEvent {
                RaftEvent { kind, $($field: None,)* }
            }

            /// The names of the fields that are set.
            pub fn fields(&self) -> impl Iterator<Item = &'static str> + use<> {
                [$(self.$field.is_some().then_some(stringify!($field)),)*].into_iter().flatten()
            }
        }
    };
}

optional_fields! {
    /// The line's number within the boot, from 1. A skipped number shows that a line was lost.
    seq: u64,
    /// The Raft group, if a node belongs to several. Each group is checked on its own.
    group: String,
    /// The node's current term.
    term: Term,
    /// The node's current role.
    role: Role,
    /// The other node: the candidate, the voter, the leader or the receiver of a snapshot.
    peer: NodeId,
    /// The nodes that voted for a leader, or that confirmed a read.
    peers: Vec<NodeId>,
    /// The number of votes that a leader received, including its own.
    vote_count: u64,
    /// The node's vote in its current term, or 0 if it has not voted.
    vote: NodeId,
    /// The term that was stored with `vote`, if a node can boot into a later one.
    vote_term: Term,
    /// The entry that the event is about. For a batch, its last entry.
    index: Index,
    /// The term of the entry at `index`.
    entry_term: Term,
    /// A hash of the content of the entry at `index`.
    hash: Chain,
    /// A hash of the whole log up to `index`, or else up to `last_index`.
    chain: Chain,
    /// A hash of the state machine after `index`, or else after `applied`.
    state_hash: Chain,
    /// The first entry of a batch.
    first_index: Index,
    /// The term of the entry at `first_index`.
    first_term: Term,
    /// The last entry of the node's own log.
    last_index: Index,
    /// The term of the entry at `last_index`.
    last_term: Term,
    /// The last entry of the candidate's log.
    candidate_index: Index,
    /// The term of the entry at `candidate_index`.
    candidate_term: Term,
    /// The node's commit index.
    commit: Index,
    /// The last entry that the state machine contains. For a snapshot, before it was installed.
    applied: Index,
    /// The last entry of the node's latest snapshot.
    snapshot_index: Index,
    /// The term of the entry at `snapshot_index`.
    snapshot_term: Term,
    /// The voting members.
    voters: Vec<NodeId>,
    /// The outgoing voters during joint consensus.
    old_voters: Vec<NodeId>,
    /// The members that do not vote.
    learners: Vec<NodeId>,
    /// A leader's match index for each voter, including itself.
    matched: Vec<(NodeId, Index)>,
    /// Whether the leader requested this election.
    transfer: bool,
    /// The heartbeat round that confirms a read, or 0 if it needs none.
    round: u64,
    /// A command's session, and its sequence number in the session.
    command: (u64, u64),
    /// Whether a command was a retry that had no effect.
    duplicate: bool,
    /// Whether the state machine refused a command.
    refused: bool,
    /// Why a node stepped down, or why lines are missing.
    cause: String,
    /// The content of an [`EventKind::Assertion`].
    assertion: Box<Assertion>,
    /// The content of an [`EventKind::Gap`]. A gap that has only a `cause` is an unreadable line.
    #[doc(hidden)]
    problem: Box<SourceProblem>,
}

fn position(index: Option<Index>, term: Option<Term>) -> Option<Position> {
    Some(Position { index: index?, term: term? })
}

impl RaftEvent {
    /// Says that lines of a source are missing at this point, and why.
    pub fn gap(cause: impl ToString) -> RaftEvent {
        RaftEvent { cause: Some(cause.to_string()), ..RaftEvent::new(EventKind::Gap) }
    }

    /// Converts a status poll, in which 0 stands for a value that the target does not report.
    /// Returns `None` for a node with several Raft groups, whose indexes cannot be compared.
    pub fn from_status(poll: &StatusPoll) -> Option<RaftEvent> {
        let reported = |value: u64| (value > 0).then_some(value);
        poll.groups.is_empty().then(|| RaftEvent {
            term: reported(poll.term),
            role: serde_json::from_value(poll.role.as_str().into()).ok(),
            peer: poll.leader.as_ref().and_then(|name| name.strip_prefix('n')?.parse().ok()),
            commit: reported(poll.commit),
            applied: reported(poll.applied),
            ..RaftEvent::new(EventKind::Status)
        })
    }

    /// The entry that the event is about.
    pub(crate) fn entry(&self) -> Option<Position> {
        position(self.index, self.entry_term)
    }

    /// The first entry of a batch, or the only entry.
    pub(crate) fn first(&self) -> Option<Position> {
        match self.first_index {
            Some(first) if self.index != Some(first) => position(Some(first), self.first_term),
            _ => position(self.index, self.first_term.or(self.entry_term)),
        }
    }

    /// The last entry of the node's own log.
    pub(crate) fn last(&self) -> Option<Position> {
        position(self.last_index, self.last_term)
    }

    /// The last entry of the candidate's log.
    pub(crate) fn candidate_last(&self) -> Option<Position> {
        position(self.candidate_index, self.candidate_term)
    }

    /// The last entry of the node's snapshot.
    pub(crate) fn snapshot(&self) -> Option<Position> {
        position(self.snapshot_index, self.snapshot_term)
    }

    pub(crate) fn membership(&self) -> Option<Membership> {
        let set = |nodes: &Option<Vec<NodeId>>| nodes.iter().flatten().copied().collect();
        self.voters.is_some().then(|| Membership {
            voters: set(&self.voters),
            voters_outgoing: set(&self.old_voters),
            learners: set(&self.learners),
        })
    }

    /// The highest index that this event shows to be committed.
    pub(crate) fn committed(&self) -> Option<Index> {
        use EventKind::{Apply, Boot, Commit, SnapshotInstalled, SnapshotWritten, Status};
        match self.kind {
            Commit | Apply | SnapshotWritten | SnapshotInstalled => self.index,
            Boot | Status => self.commit.max(self.applied).max(self.snapshot_index),
            _ => None,
        }
    }
}

#[doc(hidden)]
impl From<SourceProblem> for RaftEvent {
    fn from(problem: SourceProblem) -> RaftEvent {
        RaftEvent { problem: Some(Box::new(problem)), ..RaftEvent::new(EventKind::Gap) }
    }
}

/// Where an event comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Source {
    /// A status poll.
    Status,
    /// A line of the node's log.
    Log,
    /// A line of the node's `{trace}` file.
    Trace,
    /// A line that an Antithesis SDK wrote.
    Assertions,
    /// The runner itself.
    Runner,
    /// The bundled server's trace. It has every event, every guarantee and exact times.
    Bundled,
}

/// An event, and where and when it was observed. This is one line of `events.jsonl`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EventRecord {
    /// The node's number.
    pub node: NodeId,
    /// How many times the node has been started, counting from 1.
    pub boot: u64,
    /// Where the event comes from.
    pub source: Source,
    /// The line number in the source's file, from 1. It is 0 if there is no file.
    #[serde(default)]
    pub line: u64,
    /// The line was written, or the poll was sent, at or after this time.
    pub after_ns: u64,
    /// The line was written, or the poll was answered, at or before this time.
    pub time_ns: u64,
    /// For a `boot` event, a time just before the process was started. Its line may be much later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_ns: Option<u64>,
    /// What happened.
    pub event: RaftEvent,
}

impl EventRecord {
    /// Creates a record. The times are CLOCK_MONOTONIC in nanoseconds.
    pub fn new(
        (node, boot): (NodeId, u64),
        (source, line): (Source, u64),
        (after_ns, time_ns): (u64, u64),
        event: RaftEvent,
    ) -> EventRecord {
        EventRecord { node, boot, source, line, after_ns, time_ns, started_ns: None, event }
    }
}
