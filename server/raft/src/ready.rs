//! Builds each [`Ready`], and handles the driver's reports about completed work.

use crate::driver::{Persist, Ready};
use crate::event::Event;
use crate::message::{Entry, Index, SnapshotMeta};
use crate::progress::Progress;
use crate::raft::{Raft, State};

/// The most committed entries in one `Ready`. A restarted node must apply its whole log, and the
/// driver needs to handle messages in between.
const COMMITTED_ENTRIES_MAX: usize = 4096;

impl Raft {
    /// Whether [`Raft::ready`] has any work to return.
    pub fn has_ready(&self) -> bool {
        self.is_dirty
            || self.outbox.is_waiting()
            || self.outbox.must_persist(self.log.last().index)
            || self.has_committed()
            || self.has_settled_reads()
    }

    /// Returns all pending work. Each item is returned only once.
    pub fn ready(&mut self) -> Ready {
        self.advance_reads();
        self.send_appends();
        self.is_dirty = false;
        self.emit_appended();
        self.emit_commit();
        let persist = self.take_persist();
        let committed = self.take_committed();
        let reads = self.take_settled_reads();
        let (events_after_persist, messages_after_persist) = self.outbox.take_after();
        Ready {
            events: std::mem::take(&mut self.outbox.events),
            messages: std::mem::take(&mut self.outbox.messages),
            persist,
            events_after_persist,
            messages_after_persist,
            committed,
            reads,
            snapshots_wanted: std::mem::take(&mut self.outbox.snapshots_wanted),
        }
    }

    /// Reports that the batch with this number and all earlier ones are durable.
    pub fn persisted(&mut self, number: u64) {
        self.outbox.persisted(number);
        // Once an installed snapshot is durable, it is the state machine's state.
        if self.outbox.durable >= self.log.base().index {
            self.applied = self.applied.max(self.log.base().index);
        }
        match self.state {
            State::Leader(_) => self.advance_commit(),
            State::Candidate(_) => self.count_own_vote(),
            State::Follower(_) => {}
        }
    }

    /// Reports that a local snapshot is durable, and compacts the log. It keeps the tail set by
    /// [`Raft::set_log_tail`], and any entries needed by peers that were sent an earlier snapshot.
    pub fn compacted(&mut self, snapshot: SnapshotMeta) {
        if snapshot.last.index <= self.snapshot.index {
            return;
        }
        let before = std::mem::replace(&mut self.snapshot, snapshot.last);
        let mut to = snapshot.last.index.saturating_sub(self.log_tail).min(self.given);
        if let State::Leader(leader) = &mut self.state {
            let needs = |progress: &mut Progress| progress.needs_log_after(before.index);
            to = leader.peers.values_mut().filter_map(needs).fold(to, Index::min);
        }
        if to <= self.log.base().index {
            return;
        }
        self.log.compact(to);
        self.memberships.compact(to);
        self.emit(Event::Purge { to });
    }

    /// Sets how many entries to keep before a snapshot, so that a follower that lags slightly does
    /// not need the whole state.
    pub fn set_log_tail(&mut self, entries: u64) {
        self.log_tail = entries;
    }

    fn take_persist(&mut self) -> Option<Persist> {
        let last = self.log.last();
        if !self.outbox.must_persist(last.index) {
            return None;
        }
        let from = self.outbox.handed + 1;
        let mut persist = self.outbox.next_persist(last.index);
        if from <= last.index {
            persist.entries = self.log.read(from, usize::MAX, usize::MAX);
            let chain = self.log.chain_at(last.index).unwrap_or_default();
            self.emit_after(Event::Durable { last, chain });
        }
        Some(persist)
    }

    /// The last index that may be applied. It must also be locally durable, because a state machine
    /// that is ahead of its log cannot be rebuilt after a crash.
    pub(crate) fn committed_to(&self) -> Index {
        self.commit.min(self.outbox.durable)
    }

    fn has_committed(&self) -> bool {
        self.outbox.is_settled() && self.given < self.committed_to()
    }

    fn take_committed(&mut self) -> Vec<Entry> {
        if !self.has_committed() {
            return Vec::new();
        }
        let count = usize::try_from(self.committed_to() - self.given).unwrap_or(usize::MAX);
        let committed = self.log.read(self.given + 1, count.min(COMMITTED_ENTRIES_MAX), usize::MAX);
        self.given += committed.len() as u64;
        committed
    }
}
