//! A leader's replication state and flow control for one peer.
//!
//! In *probe* mode, the leader does not know where the logs match and sends one AppendEntries at a
//! time. In *replicate* mode it knows, and pipelines messages up to a window. In *snapshot* mode
//! the peer needs compacted entries, so no entries are sent until it has the snapshot.

use std::collections::VecDeque;
use std::hash::{Hash, Hasher};

use crate::message::{Index, Position};

/// How many newer snapshots a leader takes before it compacts entries that a peer with an older
/// snapshot still needs. This bounds the log that it keeps for a slow peer.
const SNAPSHOTS_HELD_MAX: u32 = 8;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Mode {
    #[default]
    Probe,
    Replicate,
    Snapshot,
}

impl Mode {
    /// The mode's name in `status`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Mode::Probe => "probe",
            Mode::Replicate => "replicate",
            Mode::Snapshot => "snapshot",
        }
    }
}

/// An AppendEntries that has not been answered.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct InFlight {
    request: u64,
    prev: Index,
    last: Index,
    age_ticks: u32,
}

/// A snapshot that was sent to a peer. The peer needs the entries after it to catch up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Sent {
    last: Index,
    /// How many snapshots this node has taken since.
    newer: u32,
}

/// The replication state of one peer.
///
/// `matched` is always less than `next`. The window holds only messages with entries, oldest first,
/// and never more than the limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Progress {
    pub(crate) matched: Index,
    pub(crate) next: Index,
    pub(crate) mode: Mode,
    /// The latest heartbeat round the peer answered.
    pub(crate) round: u64,
    /// Ticks since the peer answered anything in this term.
    pub(crate) silent_ticks: u32,
    /// An AppendEntries must be sent even if there are no new entries.
    pub(crate) heartbeat_due: bool,
    /// The highest commit index sent.
    pub(crate) commit_sent: Index,
    window: VecDeque<InFlight>,
    /// The latest heartbeat. Rejections of earlier heartbeats are ignored.
    heartbeat: Option<InFlight>,
    /// The latest snapshot sent, until the peer has caught up with it and any newer ones.
    snapshot: Option<Sent>,
    /// The last rejection made no progress, so wait for the next heartbeat before sending entries
    /// again.
    is_stuck: bool,
}

impl Progress {
    /// Creates the state for a new peer, to be probed at `next`.
    pub(crate) fn new(next: Index) -> Self {
        Self { next, heartbeat_due: true, ..Self::default() }
    }

    /// Whether entries may be sent now.
    pub(crate) fn may_send(&self, in_flight_max: usize) -> bool {
        match self.mode {
            Mode::Probe => self.window.is_empty() && !self.is_stuck,
            Mode::Replicate => self.window.len() < in_flight_max.max(1),
            Mode::Snapshot => false,
        }
    }

    /// Records a sent AppendEntries. In replicate mode, the next one can follow immediately.
    pub(crate) fn sent(&mut self, request: u64, prev: Position, entries: usize) {
        let last = prev.index + entries as u64;
        let in_flight = InFlight { request, prev: prev.index, last, age_ticks: 0 };
        self.heartbeat_due = false;
        if entries == 0 {
            self.heartbeat = Some(in_flight);
            return;
        }
        self.window.push_back(in_flight);
        if self.mode == Mode::Replicate {
            self.next = last + 1;
        }
    }

    /// Advances time by one tick. Falls back to probing if a reply is overdue by `retry_ticks`.
    pub(crate) fn tick(&mut self, retry_ticks: u32) {
        self.silent_ticks = self.silent_ticks.saturating_add(1);
        for in_flight in &mut self.window {
            in_flight.age_ticks += 1;
        }
        if self.window.front().is_some_and(|oldest| oldest.age_ticks >= retry_ticks) {
            self.probe_from(self.matched + 1);
        }
    }

    /// Schedules a heartbeat for a new round.
    pub(crate) fn begin_round(&mut self) {
        self.heartbeat_due = true;
        self.is_stuck = false;
    }

    /// Records a reply from the peer in this term.
    pub(crate) fn heard(&mut self, round: u64) {
        self.silent_ticks = 0;
        self.round = self.round.max(round);
    }

    /// Records that the peer's log matches up to `matched`. Returns true if the match index
    /// advanced.
    pub(crate) fn accepted(&mut self, request: u64, matched: Index) -> bool {
        self.window.retain(|in_flight| in_flight.request != request && in_flight.last > matched);
        if self.mode == Mode::Probe && matched + 1 >= self.next {
            self.mode = Mode::Replicate;
            self.is_stuck = false;
            // The entries are sent again from here, so a lost probe must not occupy the window.
            self.window.clear();
        }
        self.next = self.next.max(matched + 1);
        let is_news = matched > self.matched;
        self.matched = self.matched.max(matched);
        is_news
    }

    /// Returns the previous index of a rejected request, or `None` if the rejection is outdated.
    pub(crate) fn refused_prev(&self, request: u64) -> Option<Index> {
        let known = self.window.iter().chain(&self.heartbeat);
        let prev = known.into_iter().find(|in_flight| in_flight.request == request)?.prev;
        (prev > self.matched).then_some(prev)
    }

    /// Handles a rejection by probing at `next`.
    pub(crate) fn refused(&mut self, next: Index) {
        let is_step = next < self.next;
        self.probe_from(next);
        self.is_stuck = !is_step;
    }

    /// Forgets the messages in flight and starts probing at `next`.
    pub(crate) fn probe_from(&mut self, next: Index) {
        self.mode = Mode::Probe;
        self.next = next.max(self.matched + 1);
        self.window.clear();
        self.heartbeat = None;
        self.is_stuck = false;
    }

    /// Stops sending entries until the next heartbeat.
    pub(crate) fn pause(&mut self) {
        self.is_stuck = true;
    }

    /// Switches to snapshot mode.
    pub(crate) fn wait_for_snapshot(&mut self) {
        self.probe_from(self.matched + 1);
        self.mode = Mode::Snapshot;
    }

    /// Records that a snapshot up to `last` is being sent.
    pub(crate) fn snapshot_left(&mut self, last: Index) {
        self.snapshot = Some(Sent { last, newer: 0 });
    }

    /// Records that the snapshot was not delivered.
    pub(crate) fn snapshot_lost(&mut self) {
        self.snapshot = None;
    }

    /// Called when this node has taken a snapshot newer than `latest`. Returns the index after
    /// which the log must be kept for this peer. Without this, a slow peer would find the log
    /// compacted after every snapshot transfer and never catch up.
    pub(crate) fn needs_log_after(&mut self, latest: Index) -> Option<Index> {
        let sent = self.snapshot.as_mut()?;
        sent.newer += 1;
        if self.matched >= latest || sent.newer > SNAPSHOTS_HELD_MAX {
            self.snapshot = None;
            return None;
        }
        Some(sent.last.max(self.matched))
    }

    /// Part of [`crate::Raft::fingerprint`]. Request numbers are hashed relative to the latest one.
    pub(crate) fn fingerprint<H: Hasher>(&self, latest: u64, state: &mut H) {
        (self.matched, self.next, self.mode, self.round).hash(state);
        (self.heartbeat_due, self.commit_sent, self.is_stuck, self.snapshot).hash(state);
        (self.window.len(), self.heartbeat.is_some()).hash(state);
        for in_flight in self.window.iter().chain(&self.heartbeat) {
            (latest - in_flight.request, in_flight.prev, in_flight.last).hash(state);
        }
    }
}
