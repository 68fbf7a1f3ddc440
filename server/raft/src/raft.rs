//! The state of a Raft node and the dispatch of its inputs.
//!
//! The handlers for each role are in `follower`, `candidate` and `leader`. Reads are in `read`, and
//! the output side is in `ready`.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use crate::driver::{Config, PeerStatus, ReadMode, Restored, Status};
use crate::event::{Event, Role, Traced};
use crate::log::Log;
use crate::membership::Memberships;
use crate::message::{
    Body, Chain, Entry, HardState, Index, Membership, Message, NodeId, Payload, Position,
    SnapshotMeta, Term,
};
use crate::outbox::Outbox;
use crate::progress::Progress;
use crate::read_queue::Reads;
use crate::rng::Rng;
use crate::rules::Rules;

/// One node of a Raft cluster. See the crate documentation for an overview.
#[derive(Clone, Debug)]
pub struct Raft {
    pub(crate) config: Config,
    pub(crate) rng: Rng,
    /// The current term and vote. The outbox tracks whether they are durable.
    pub(crate) hard_state: HardState,
    pub(crate) log: Log,
    pub(crate) memberships: Memberships,
    pub(crate) state: State,
    pub(crate) commit: Index,
    /// The commit index of the last `Commit` event.
    commit_emitted: Index,
    /// The last committed index that was handed to the driver.
    pub(crate) given: Index,
    pub(crate) applied: Index,
    /// The latest durable snapshot's last entry.
    pub(crate) snapshot: Position,
    /// How many entries to keep before the latest snapshot, for followers that lag slightly.
    pub(crate) log_tail: u64,
    /// The ticks since the election timer was reset.
    pub(crate) election_elapsed: u32,
    pub(crate) election_timeout: u32,
    /// The last request number. Numbering starts at a random value, so that a reply meant for an
    /// earlier boot is not mistaken for a current one.
    pub(crate) request: u64,
    /// The latest heartbeat round. It increases across terms, so that no reply is counted twice.
    pub(crate) round: u64,
    pub(crate) reads: Reads,
    pub(crate) outbox: Outbox,
    /// The first entry that this leader appended and has not reported yet. One `Append` event
    /// covers the whole batch.
    pub(crate) appended_from: Option<Position>,
    /// Whether the log has, since startup, contained everything that the leader had committed. This
    /// is false while a node that lost its disk is being refilled.
    pub(crate) has_caught_up: bool,
    /// The next `ready` call has work to do, such as sending entries or confirming reads.
    pub(crate) is_dirty: bool,
}

/// The node's role, with the state specific to it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum State {
    Follower(Follower),
    Candidate(Candidate),
    Leader(Leader),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Follower {
    pub(crate) leader: Option<NodeId>,
    /// The ticks since the last message from the leader.
    pub(crate) silent_ticks: u32,
    /// This node may have granted a lease before it restarted.
    pub(crate) may_have_promised: bool,
    /// The highest index acknowledged to this leader, used to avoid repeated `Ack` events.
    pub(crate) acked: Option<Index>,
}

/// The state of an election or pre-vote.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Candidate {
    pub(crate) pre_vote: bool,
    pub(crate) votes: BTreeMap<NodeId, bool>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Leader {
    pub(crate) peers: BTreeMap<NodeId, Progress>,
    pub(crate) heartbeat_elapsed: u32,
    pub(crate) transfer: Option<Transfer>,
    /// A leadership transfer was attempted in this term. Its target may now campaign at any time,
    /// ignoring leases, so this leader's lease is no longer valid (thesis 6.4.1).
    pub(crate) has_transferred: bool,
    /// The recent heartbeat rounds and their ages in ticks, oldest first. They determine the lease.
    pub(crate) rounds: VecDeque<(u64, u32)>,
}

/// A leadership transfer in progress (thesis 3.10).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Transfer {
    pub(crate) target: NodeId,
    pub(crate) elapsed_ticks: u32,
    /// TimeoutNow has been sent to the target.
    pub(crate) timeout_now_sent: bool,
}

impl Raft {
    /// Creates a follower from the state recovered from disk.
    ///
    /// # Panics
    /// Panics if the restored entries do not follow the snapshot without gaps.
    pub fn new(config: Config, restored: Restored) -> Raft {
        let (base, chain, membership) = match restored.snapshot {
            Some(meta) => (meta.last, meta.chain, meta.membership),
            None => (Position::default(), Chain::default(), restored.bootstrap),
        };
        let mut log = Log::new(base, chain);
        let mut memberships = Memberships::new(base.index, membership);
        for entry in restored.entries {
            if let Payload::Membership(membership) = &entry.payload {
                memberships.push(entry.index, membership.clone());
            }
            log.append(entry);
        }
        let mut rng = Rng::new(config.seed);
        let request = rng.next() >> 16;
        let may_have_promised = config.read_mode == ReadMode::Lease && restored.hard_state.term > 0;
        let mut raft = Raft {
            hard_state: restored.hard_state,
            outbox: Outbox::new(log.last().index),
            has_caught_up: false,
            log,
            memberships,
            state: State::Follower(Follower { may_have_promised, ..Follower::default() }),
            commit: base.index,
            commit_emitted: base.index,
            given: base.index,
            applied: base.index,
            snapshot: base,
            log_tail: 0,
            election_elapsed: 0,
            election_timeout: 0,
            request,
            round: 0,
            reads: Reads::default(),
            appended_from: None,
            is_dirty: false,
            config,
            rng,
        };
        raft.reset_election_timer();
        raft
    }

    /// Advances time by one tick.
    ///
    /// After a pause, do not call this repeatedly on a follower, which would mistake its own pause
    /// for the leader's silence. A leader that uses lease reads must make up its missed ticks, so
    /// that its lease expires.
    pub fn tick(&mut self) {
        self.expire_reads();
        if matches!(self.state, State::Leader(_)) {
            self.tick_leader();
            return;
        }
        if let State::Follower(follower) = &mut self.state {
            follower.silent_ticks = follower.silent_ticks.saturating_add(1);
        }
        self.election_elapsed = self.election_elapsed.saturating_add(1);
        if self.election_elapsed >= self.election_timeout {
            self.campaign();
        }
    }

    /// Handles a message. Every request gets exactly one reply, now or later. The exceptions are
    /// messages for another node and corrupt ones ([`Message::is_garbled`]), so a driver that waits
    /// for a reply must filter those first.
    pub fn step(&mut self, message: Message) {
        if message.to != self.config.id || message.is_garbled() {
            return;
        }
        // Vote handlers check the term themselves. A voter within a lease ignores the candidate's
        // term (thesis 4.2.3), and a pre-vote changes no term (thesis 9.6).
        match message.body {
            Body::Vote { .. } => return self.on_vote(&message),
            Body::VoteReply { granted: true, pre_vote: true } => {
                return self.on_vote_reply(&message, true, true);
            }
            _ => {}
        }
        if self.rules().adopts_term(self.hard_state.term, message.term) {
            let is_heartbeat =
                matches!(&message.body, Body::Append { entries, .. } if entries.is_empty());
            let leads = matches!(self.state, State::Leader(_));
            if leads && !self.rules().gives_up_lead(is_heartbeat) {
                self.take_term(message.term);
            } else {
                self.become_follower(message.term, "saw a higher term");
            }
        }
        match message.body {
            Body::VoteReply { granted, pre_vote } => {
                self.on_vote_reply(&message, granted, pre_vote);
            }
            Body::AppendReply { result, round } => self.on_append_reply(&message, result, round),
            Body::SnapshotReply { matched, round } => {
                self.on_snapshot_reply(&message, matched, round);
            }
            Body::ReadIndex { context } => self.on_read_index(&message, context),
            Body::ReadIndexReply { context, index } => {
                self.on_read_index_reply(&message, context, index);
            }
            Body::Append { .. } => self.on_append(message),
            Body::Snapshot { .. } => self.on_snapshot(message),
            Body::TimeoutNow => self.on_timeout_now(&message),
            Body::Vote { .. } | Body::TimeoutNowReply => {}
        }
    }

    /// Reports that the state machine has applied everything up to `index`.
    pub fn applied(&mut self, index: Index) {
        self.applied = self.applied.max(index);
    }

    /// The leader of the current term, if known.
    pub fn leader(&self) -> Option<NodeId> {
        match &self.state {
            State::Follower(follower) => follower.leader,
            State::Candidate(_) => None,
            State::Leader(_) => Some(self.config.id),
        }
    }

    pub fn role(&self) -> Role {
        match &self.state {
            State::Follower(_) if !self.membership().is_voter(self.config.id) => Role::Learner,
            State::Follower(_) => Role::Follower,
            State::Candidate(candidate) if candidate.pre_vote => Role::PreCandidate,
            State::Candidate(_) => Role::Candidate,
            State::Leader(_) => Role::Leader,
        }
    }

    pub fn status(&self) -> Status {
        let lost_ticks = self.config.election_timeout_ticks_max;
        let peers = match &self.state {
            State::Leader(leader) => leader
                .peers
                .iter()
                .map(|(id, progress)| PeerStatus {
                    id: *id,
                    matched: progress.matched,
                    next: progress.next,
                    active: progress.silent_ticks < lost_ticks,
                    mode: progress.mode.name(),
                })
                .collect(),
            _ => Vec::new(),
        };
        Status {
            role: self.role(),
            hard_state: self.hard_state,
            leader: self.leader(),
            commit: self.commit,
            applied: self.applied,
            last: self.log.last(),
            snapshot: self.snapshot,
            membership: self.membership().clone(),
            membership_index: self.memberships.current_index(),
            transfer: match &self.state {
                State::Leader(leader) => leader.transfer.as_ref().map(|transfer| transfer.target),
                State::Follower(_) | State::Candidate(_) => None,
            },
            peers,
        }
    }

    /// The chain hash at an index that has not been compacted.
    pub fn chain_at(&self, index: Index) -> Option<Chain> {
        self.log.chain_at(index)
    }

    /// The term at an index that has not been compacted.
    pub fn term_at(&self, index: Index) -> Option<Term> {
        self.log.term_at(index)
    }

    /// Whether the command at `index` may be acknowledged to its client. The driver calls this
    /// after `propose` and whenever the commit index advances.
    pub fn acknowledges(&self, index: Index) -> bool {
        self.rules().acknowledges(index, self.commit)
    }

    pub fn membership(&self) -> &Membership {
        self.memberships.current()
    }

    /// The last compacted entry.
    pub fn log_base(&self) -> Position {
        self.log.base()
    }

    pub(crate) fn rules(&self) -> &dyn Rules {
        &*self.config.rules
    }

    /// Returns an owned reference to the rules, for use while `self` is mutably borrowed.
    pub(crate) fn rules_handle(&self) -> Arc<dyn Rules> {
        Arc::clone(&self.config.rules)
    }

    /// Becomes a follower in `term`, with no known leader.
    pub(crate) fn become_follower(&mut self, term: Term, cause: &str) {
        let is_follower = matches!(self.state, State::Follower(_));
        if !is_follower {
            self.emit(Event::Stepdown { cause: cause.to_owned() });
        }
        self.fail_reads();
        if !is_follower {
            // A leader's timer was not running, and a candidate's belongs to its election.
            self.reset_election_timer();
        }
        self.state = State::Follower(Follower::default());
        self.take_term(term);
    }

    /// Moves to `term` and clears the vote, unless that is already the current term.
    fn take_term(&mut self, term: Term) {
        let old = self.hard_state.term;
        if term != old {
            self.set_hard_state(HardState { term, vote: None });
            self.emit_after(Event::Term { old });
        }
    }

    pub(crate) fn set_hard_state(&mut self, hard_state: HardState) {
        self.emit_appended();
        if hard_state.term != self.hard_state.term {
            self.outbox.end_term();
        }
        self.hard_state = hard_state;
        self.outbox.set_hard_state(hard_state);
    }

    pub(crate) fn reset_election_timer(&mut self) {
        let (min, max) =
            (self.config.election_timeout_ticks_min, self.config.election_timeout_ticks_max);
        let random = self.rng.next();
        self.election_elapsed = 0;
        self.election_timeout =
            self.rules().election_timeout_ticks(min, max.max(min), random).max(1);
    }

    /// Emits an event now, or once the term and vote are durable if they are being written.
    pub(crate) fn emit(&mut self, event: Event) {
        self.emit_appended();
        let traced = self.traced(event);
        self.outbox.emit(traced);
    }

    /// Emits an event once all pending writes are durable.
    pub(crate) fn emit_after(&mut self, event: Event) {
        let traced = self.traced(event);
        self.outbox.events_after.push(traced);
    }

    pub(crate) fn traced(&self, event: Event) -> Traced {
        Traced { term: self.hard_state.term, role: self.role(), event }
    }

    /// Emits the leader's pending `Append` event, which must precede any later event.
    pub(crate) fn emit_appended(&mut self) {
        let Some(first) = self.appended_from.take() else { return };
        let last = self.log.last();
        let chain = self.log.chain_at(last.index).unwrap_or_default();
        let traced = self.traced(Event::Append { first, last, chain });
        self.outbox.emit(traced);
    }

    /// Builds a request with the next request number.
    pub(crate) fn request(&mut self, to: NodeId, term: Term, body: Body) -> Message {
        self.request += 1;
        Message { from: self.config.id, to, term, request: self.request, body }
    }

    /// Builds the reply to a request.
    pub(crate) fn reply(&self, to: &Message, body: Body) -> Message {
        Message {
            from: self.config.id,
            to: to.from,
            term: self.hard_state.term,
            request: to.request,
            body,
        }
    }

    /// Appends an entry to the log. A membership entry takes effect immediately.
    pub(crate) fn append_entry(&mut self, entry: Entry) {
        let membership = match &entry.payload {
            Payload::Membership(membership) => Some(membership.clone()),
            Payload::Noop | Payload::Command(_) => None,
        };
        let index = entry.index;
        self.log.append(entry);
        if let Some(membership) = membership {
            self.memberships.push(index, membership);
        }
    }

    /// Sets the commit index. A leader emits the event now, with the voters' match indexes. Other
    /// nodes emit it once the entries are durable.
    pub(crate) fn set_commit(&mut self, commit: Index, matched: Vec<(NodeId, Index)>) {
        let commit = commit.min(self.log.last().index);
        if commit == self.commit {
            return;
        }
        self.commit = commit;
        self.is_dirty = true;
        if !matched.is_empty() {
            self.emit_commit_at(commit, matched);
        }
    }

    /// Emits a `Commit` event if the index that is both committed and durable has changed.
    pub(crate) fn emit_commit(&mut self) {
        let to = self.committed_to();
        if self.outbox.is_settled()
            && (to > self.commit_emitted || self.commit < self.commit_emitted)
        {
            self.emit_commit_at(to, Vec::new());
        }
    }

    fn emit_commit_at(&mut self, index: Index, matched: Vec<(NodeId, Index)>) {
        self.commit_emitted = index;
        // Only a mutant can move the commit index behind the log's base.
        if let (Some(to), Some(chain)) = (self.log.position_at(index), self.log.chain_at(index)) {
            self.emit(Event::Commit { to, chain, matched });
        }
    }

    /// Replaces the log with a received snapshot.
    pub(crate) fn install_snapshot(&mut self, meta: &SnapshotMeta) {
        self.outbox.install(meta.clone(), self.commit);
        self.log = Log::new(meta.last, meta.chain);
        self.memberships = Memberships::new(meta.last.index, meta.membership.clone());
        self.commit = meta.last.index;
        self.commit_emitted = meta.last.index;
        self.given = meta.last.index;
        self.snapshot = meta.last;
    }
}

// Support for model checking.
//
// A model checker visits each state once, so equivalent states should hash the same. Timers are
// left out, because the model decides when elections start. Request and batch numbers are hashed
// relative to the latest one.

impl Raft {
    /// Hashes everything that determines this node's behaviour in the absence of ticks. Events and
    /// the constant `Config` are left out.
    pub fn fingerprint<H: Hasher>(&self, state: &mut H) {
        (self.hard_state, &self.log, &self.memberships).hash(state);
        (self.commit, self.given, self.applied, self.snapshot).hash(state);
        (self.round, self.is_dirty, &self.reads).hash(state);
        self.outbox.fingerprint(state);
        match &self.state {
            State::Leader(leader) => {
                (&leader.transfer, leader.has_transferred).hash(state);
                for (id, progress) in &leader.peers {
                    id.hash(state);
                    progress.fingerprint(self.request, state);
                }
            }
            State::Follower(_) | State::Candidate(_) => self.state.hash(state),
        }
    }

    /// The latest request number. A model numbers messages relative to it, so that otherwise equal
    /// states are recognized.
    pub fn last_request(&self) -> u64 {
        self.request
    }
}
