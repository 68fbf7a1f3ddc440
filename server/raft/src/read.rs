//! Linearizable reads (thesis 6.4).
//!
//! A read passes through these stages. It can fail in any of them, and always ends up in
//! `Ready::reads`.
//!
//! 1. *Unread*: it has no index yet. A leader waits for the first commit of its term, and a
//!    follower is about to ask the leader.
//! 2. *Confirming* on a leader: it has the commit index, and waits for a quorum to answer a
//!    heartbeat round that started after the read arrived. Only one round is in flight, and reads
//!    that arrive meanwhile share the next. On a follower the read is *forwarded* to the leader
//!    instead.
//! 3. *Applying*: it is confirmed, and waits for the state machine to reach its index.
//!
//! Each stage fails after an election timeout.

use crate::driver::{ReadMode, ReadOutcome};
use crate::event::Event;
use crate::message::{Body, Index, Message, NodeId, Payload};
use crate::raft::{Raft, State};
use crate::read_queue::{Applying, Confirmation, Confirming, Forwarded, Origin, Reads, Unread};

/// How many ticks shorter a lease is than the minimum election timeout. The nodes' ticks are not
/// aligned, so each side can be off by one.
const LEASE_MARGIN_TICKS: u32 = 2;

impl Raft {
    /// Starts a linearizable read on any node. The result is always delivered through
    /// [`crate::Ready::reads`].
    pub fn read(&mut self, context: u64) {
        if self.leader().is_none() {
            self.reads.failed.push(context);
            return;
        }
        self.reads.unread.push(Unread { origin: Origin::Local(context), age_ticks: 0 });
        self.is_dirty = true;
    }

    /// Handles a follower's request for a read index.
    pub(crate) fn on_read_index(&mut self, message: &Message, context: u64) {
        if matches!(self.state, State::Leader(_)) {
            let origin = Origin::Remote(message.clone(), context);
            self.reads.unread.push(Unread { origin, age_ticks: 0 });
            self.is_dirty = true;
        } else {
            self.refuse_read_index(message, context);
        }
    }

    fn refuse_read_index(&mut self, message: &Message, context: u64) {
        let reply = self.reply(message, Body::ReadIndexReply { context, index: None });
        self.outbox.send(reply);
    }

    /// Handles the leader's reply to a read index request.
    pub(crate) fn on_read_index_reply(
        &mut self,
        message: &Message,
        context: u64,
        index: Option<Index>,
    ) {
        let Some(forwarded) = self.reads.forwarded.remove(&context) else { return };
        let index = index.filter(|_| message.term == self.hard_state.term);
        for context in forwarded.contexts {
            match index {
                Some(index) => self.reads.confirm(index, context, 0, Vec::new()),
                None => self.reads.failed.push(context),
            }
        }
    }

    /// Advances all reads as far as possible. This runs once per `Ready`, so that reads share
    /// heartbeat rounds.
    pub(crate) fn advance_reads(&mut self) {
        if matches!(self.state, State::Leader(_)) {
            self.index_reads();
            self.confirm_reads();
        } else {
            self.forward_reads();
        }
    }

    /// Assigns an index to new reads, if the leader is allowed to.
    fn index_reads(&mut self) {
        if self.reads.unread.is_empty() {
            return;
        }
        let commit_term = self.log.term_at(self.commit).unwrap_or(0);
        let may_read = self.rules().may_read(commit_term, self.hard_state.term);
        let (index, by) = match self.config.read_mode {
            ReadMode::Log if self.check_may_append().is_ok() => {
                (self.append_as_leader(Payload::Noop).index, Confirmation::Commit)
            }
            ReadMode::Index | ReadMode::Lease if may_read => {
                (self.commit, Confirmation::Round(self.rules().read_round(self.round)))
            }
            _ => return,
        };
        let has_lease = self.config.read_mode == ReadMode::Lease && self.has_lease();
        // The trace event says that the read is waiting for a round of heartbeats. Skip it while
        // events are queued behind a disk write: the round may have begun by the time it is traced.
        if let Confirmation::Round(round) = by
            && !has_lease
            && self.outbox.is_settled()
        {
            self.emit(Event::ReadBegun { round, index });
        }
        for read in std::mem::take(&mut self.reads.unread) {
            if has_lease {
                self.serve(read.origin, index, 0, &[]);
            } else {
                let (origin, age_ticks) = (read.origin, read.age_ticks);
                self.reads.confirming.push_back(Confirming { origin, index, by, age_ticks });
            }
        }
    }

    /// Serves the reads whose round is confirmed, and starts the next round if any read needs it.
    fn confirm_reads(&mut self) {
        let waits_for_new = |reads: &Reads, round| {
            let latest = reads.confirming.back().map(|read| read.by);
            matches!(latest, Some(Confirmation::Round(awaited)) if awaited > round)
        };
        if waits_for_new(&self.reads, self.round) && self.confirmed_round() >= self.round {
            self.begin_round();
        }
        let confirmed_round = self.confirmed_round();
        let mut confirmed = (0, Vec::new());
        while let Some(read) = self.reads.confirming.front() {
            let (is_confirmed, round) = match read.by {
                Confirmation::Round(round) => (round <= confirmed_round, round),
                Confirmation::Commit => (read.index <= self.commit, 0),
            };
            if !self.rules().serves_read(is_confirmed) {
                break;
            }
            let Some(read) = self.reads.confirming.pop_front() else { break };
            if confirmed.0 != round {
                confirmed = (round, self.confirmers(round));
            }
            self.serve(read.origin, read.index, round, &confirmed.1);
        }
    }

    /// The latest heartbeat round that a quorum has answered. The leader counts itself.
    fn confirmed_round(&self) -> u64 {
        let State::Leader(leader) = &self.state else { return 0 };
        self.membership().quorum_number(self.rules(), |id| {
            let of_peer = || leader.peers.get(&id).map_or(0, |progress| progress.round);
            if id == self.config.id { self.round } else { of_peer() }
        })
    }

    /// The voters that have answered a round.
    fn confirmers(&self, round: u64) -> Vec<NodeId> {
        let State::Leader(leader) = &self.state else { return Vec::new() };
        if round == 0 {
            return Vec::new();
        }
        let has_answered = |id: &NodeId| {
            *id == self.config.id || leader.peers.get(id).is_some_and(|peer| peer.round >= round)
        };
        self.membership().all_voters().into_iter().filter(has_answered).collect()
    }

    fn has_lease(&self) -> bool {
        let State::Leader(leader) = &self.state else { return false };
        let confirmed = self.confirmed_round();
        let lease = self.config.election_timeout_ticks_min.saturating_sub(LEASE_MARGIN_TICKS);
        let latest = leader.rounds.iter().rev().find(|(round, _)| *round <= confirmed);
        latest.is_some_and(|(_, age)| self.rules().lease_holds(*age, lease, leader.has_transferred))
    }

    fn serve(&mut self, origin: Origin, index: Index, round: u64, confirmed: &[NodeId]) {
        match origin {
            Origin::Local(context) => {
                self.reads.confirm(index, context, round, confirmed.to_vec());
            }
            Origin::Remote(request, context) => {
                // A lease read starts no round, so send a heartbeat to give the follower the commit
                // index promptly.
                if let State::Leader(leader) = &mut self.state
                    && let Some(progress) = leader.peers.get_mut(&request.from)
                    && progress.commit_sent < index
                {
                    progress.heartbeat_due = true;
                }
                let body = Body::ReadIndexReply { context, index: Some(index) };
                let reply = self.reply(&request, body);
                self.outbox.send(reply);
            }
        }
    }

    /// Forwards all reads since the last `Ready` to the leader in a single request.
    fn forward_reads(&mut self) {
        let unread = std::mem::take(&mut self.reads.unread);
        let contexts: Vec<u64> = unread
            .into_iter()
            .filter_map(|read| match read.origin {
                Origin::Local(context) => Some(context),
                Origin::Remote(..) => None,
            })
            .collect();
        let Some(leader) = self.known_leader().filter(|_| !contexts.is_empty()) else {
            self.reads.failed.extend(contexts);
            return;
        };
        let context = self.request + 1;
        let message = self.request(leader, self.hard_state.term, Body::ReadIndex { context });
        self.outbox.send(message);
        self.reads.forwarded.insert(context, Forwarded { contexts, age_ticks: 0 });
    }

    /// Fails all unconfirmed reads, because the node's role or leader is changing.
    pub(crate) fn fail_reads(&mut self) {
        let unread = std::mem::take(&mut self.reads.unread).into_iter().map(|read| read.origin);
        let confirming = std::mem::take(&mut self.reads.confirming);
        let origins: Vec<_> =
            unread.chain(confirming.into_iter().map(|read| read.origin)).collect();
        for origin in origins {
            self.fail_read(origin);
        }
        for (_, forwarded) in std::mem::take(&mut self.reads.forwarded) {
            self.reads.failed.extend(forwarded.contexts);
        }
    }

    fn fail_read(&mut self, origin: Origin) {
        match origin {
            Origin::Local(context) => self.reads.failed.push(context),
            Origin::Remote(request, context) => self.refuse_read_index(&request, context),
        }
    }

    /// Ages all reads by one tick, and fails those that have waited for an election timeout.
    pub(crate) fn expire_reads(&mut self) {
        let limit = self.config.election_timeout_ticks_max;
        for origin in self.reads.tick(limit) {
            self.fail_read(origin);
        }
    }

    pub(crate) fn has_settled_reads(&self) -> bool {
        !self.reads.failed.is_empty()
            || self.outbox.is_settled()
                && self
                    .reads
                    .applying
                    .keys()
                    .next()
                    .is_some_and(|(index, _)| *index <= self.applied)
    }

    /// Returns the reads that failed or whose index has been applied. Reads with the same round and
    /// index share one event.
    pub(crate) fn take_settled_reads(&mut self) -> Vec<ReadOutcome> {
        let failed = std::mem::take(&mut self.reads.failed).into_iter();
        let mut outcomes: Vec<_> =
            failed.map(|context| ReadOutcome { context, index: None }).collect();
        if !self.outbox.is_settled() {
            return outcomes;
        }
        let mut emitted = None;
        while let Some(first) = self.reads.applying.first_entry() {
            let (index, _) = *first.key();
            if index > self.applied {
                break;
            }
            let Applying { context, round, confirmed, .. } = first.remove();
            if emitted != Some((index, round)) {
                emitted = Some((index, round));
                self.emit(Event::Read { round, index, applied: self.applied, confirmed });
            }
            outcomes.push(ReadOutcome { context, index: Some(index) });
        }
        outcomes
    }
}
