//! Raft's safety rules, each as one small pure method.
//!
//! The core makes every safety decision through this trait. A mutant overrides a method, so the
//! core needs no knowledge of mutants. Section numbers refer to the extended Raft paper, unless
//! they say "thesis".

use std::fmt::Debug;

use crate::message::{Index, NodeId, Position, Term};

/// The inputs to a voting decision.
#[derive(Clone, Copy, Debug)]
pub struct Ballot {
    pub candidate: NodeId,
    pub candidate_last: Position,
    /// The node that the voter has already voted for in this term.
    pub voted_for: Option<NodeId>,
    pub own_last: Position,
}

/// Raft's rules. The default implementations follow the paper.
pub trait Rules: Debug + Send + Sync {
    /// Whether to grant a vote. A node votes at most once in a term, and only for an up-to-date log
    /// (5.2, 5.4.1).
    fn grants_vote(&self, ballot: &Ballot) -> bool {
        let free = ballot.voted_for.is_none_or(|vote| vote == ballot.candidate);
        free && self.is_up_to_date(ballot.candidate_last, ballot.own_last)
    }

    /// Whether the candidate's log is at least as up to date as the voter's. The last term is
    /// compared first, then the length (5.4.1).
    fn is_up_to_date(&self, candidate_last: Position, own_last: Position) -> bool {
        (candidate_last.term, candidate_last.index) >= (own_last.term, own_last.index)
    }

    /// Whether to adopt a term seen in a message. Only a higher term is adopted (5.1).
    fn adopts_term(&self, own: Term, seen: Term) -> bool {
        seen > own
    }

    /// Whether a leader steps down when it sees a higher term. It always does, even if the term
    /// came in a heartbeat (5.1).
    fn gives_up_lead(&self, _by_heartbeat: bool) -> bool {
        true
    }

    /// The vote after a message from the current term's leader. It is unchanged (5.2).
    fn vote_after_append(&self, vote: Option<NodeId>) -> Option<NodeId> {
        vote
    }

    /// Whether a granted vote counts in the current election. It must be from the same term (5.2).
    fn counts_vote(&self, election: Term, reply: Term) -> bool {
        election == reply
    }

    /// The size of a majority of `voters` (5.2).
    fn quorum(&self, voters: usize) -> usize {
        voters / 2 + 1
    }

    /// Whether joint consensus needs a majority of both voter sets (section 6).
    fn needs_both_majorities(&self) -> bool {
        true
    }

    /// Whether a voter rejects candidates while it hears from a leader (thesis 4.2.3, 6.4.1).
    fn refuses_vote_within_lease(&self) -> bool {
        true
    }

    /// Picks an election timeout in `min..=max` ticks from a random number (5.2).
    fn election_timeout_ticks(&self, min: u32, max: u32, random: u64) -> u32 {
        min + u32::try_from(random % u64::from(max - min + 1)).unwrap_or(0)
    }

    /// Whether to run a pre-vote before an election (thesis 9.6).
    fn pre_votes(&self, configured: bool) -> bool {
        configured
    }

    /// Whether a leader steps down after an election timeout without a quorum (CheckQuorum, thesis
    /// 6.2).
    fn checks_quorum(&self, configured: bool) -> bool {
        configured
    }

    /// The last index that a new leader keeps. It keeps its whole log, because more may be
    /// committed than it knows (5.4).
    fn log_kept(&self, _commit: Index, last: Index) -> Index {
        last
    }

    /// Whether a new leader begins its term with a no-op (section 8).
    fn appends_noop(&self) -> bool {
        true
    }

    /// Whether a leader in term `current` may commit an entry from term `entry` by counting
    /// replicas. Only entries of its own term qualify (5.4.2, Figure 8).
    fn commits(&self, entry: Term, current: Term) -> bool {
        entry == current
    }

    /// The leader's own match index. Only durable entries count (thesis 10.2.1).
    fn leader_match(&self, durable: Index, _last: Index) -> Index {
        durable
    }

    /// Whether a follower accepts entries that follow `prev`. `own` is its term at that index
    /// (5.3).
    fn accepts_append(&self, prev: Position, own: Option<Term>) -> bool {
        own == Some(prev.term)
    }

    /// Whether a follower replaces its entry with the leader's at the same index. It only does so
    /// if the terms differ (5.3).
    fn truncates(&self, own: Term, leader: Term) -> bool {
        own != leader
    }

    /// The match index that a follower reports: the last entry in the message, not the last in its
    /// own log.
    fn acked(&self, last_in_message: Index, _own_last: Index) -> Index {
        last_in_message
    }

    /// A follower's new commit index. It never exceeds the last entry in the message, and never
    /// decreases (Figure 2).
    fn follower_commit(&self, own: Index, leader: Index, last_in_message: Index) -> Index {
        own.max(leader.min(last_in_message))
    }

    /// The leader's next index for a follower after a rejection (5.3).
    fn next_after_conflict(&self, _next: Index, hint: Index) -> Index {
        hint
    }

    /// Whether the command at `index` may be acknowledged to its client (section 8).
    fn acknowledges(&self, index: Index, commit: Index) -> bool {
        index <= commit
    }

    /// Whether a leader may assign a read index. It must first commit an entry in its own term
    /// (thesis 6.4).
    fn may_read(&self, commit_term: Term, current: Term) -> bool {
        commit_term == current
    }

    /// The heartbeat round that a read waits for, if `begun` is the latest round. It must start
    /// after the read arrived (thesis 6.4).
    fn read_round(&self, begun: u64) -> u64 {
        begun + 1
    }

    /// Whether a tick counts, given the wall clock's highest earlier value and its current one. It
    /// always counts, because leases need a monotonic clock (thesis 6.4.1).
    fn counts_tick(&self, _latest_ms: u64, _wall_ms: u64) -> bool {
        true
    }

    /// Whether a leader that serves reads from a lease makes up for the ticks it missed while it was
    /// paused or starved. A lease must expire in real time (thesis 6.4.1).
    fn makes_up_missed_ticks(&self) -> bool {
        true
    }

    /// Whether a lease is still valid `age` ticks after the start of the last confirmed round. An
    /// attempted leadership transfer invalidates it, because the target may win an election within
    /// it (thesis 6.4.1).
    fn lease_holds(&self, age: u32, lease: u32, has_transferred: bool) -> bool {
        age < lease && !has_transferred
    }

    /// Whether a read may be served. A quorum must have confirmed a heartbeat round that started
    /// after the read arrived (thesis 6.4).
    fn serves_read(&self, confirmed: bool) -> bool {
        confirmed
    }

    /// Whether a membership change may start. The previous one must be committed (thesis 4.1).
    fn changes_membership(&self, last_change: Index, commit: Index) -> bool {
        last_change <= commit
    }

    /// Whether to install a received snapshot. It must be ahead of the commit index (section 7).
    fn installs_snapshot(&self, snapshot: Index, commit: Index) -> bool {
        snapshot > commit
    }

    /// Whether to append a snapshot chunk at `offset` to the `received` bytes. The offsets must
    /// match (Figure 13).
    fn joins_chunk(&self, offset: u64, received: u64) -> bool {
        offset == received
    }

    /// Whether a reassembled snapshot is validated before it is installed (Figure 13).
    fn reads_received(&self) -> bool {
        true
    }
}

/// The rules as published in the Raft paper and thesis.
#[derive(Clone, Copy, Debug, Default)]
pub struct Paper;

impl Rules for Paper {}
