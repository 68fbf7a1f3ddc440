//! Tracks the periods in which a node may panic or exit because we injected a disk error.
//!
//! Stopping is a correct response to a failed sync or a corrupt file, whatever the server logs as it stops. A period is
//! therefore a byte range of the node's log, from the error to the next start. The verdict on a log line then depends neither
//! on its wording nor on when it is read, and a panic before the error or after the restart is still reported.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The excused parts of one node's log.
pub(super) struct Excuses {
    log: PathBuf,
    periods: Mutex<Periods>,
}

#[derive(Default)]
struct Periods {
    past: Vec<Range<u64>>,
    /// The log offset at which the current period began.
    current: Option<u64>,
    /// The log offset from which a sync may have failed, while it is unknown whether one did.
    provisional: Option<u64>,
}

impl Excuses {
    pub(super) fn new(log: PathBuf) -> Self {
        Self { log, periods: Mutex::default() }
    }

    /// Starts a period unless one has started already. Call this before the node can see the error.
    pub(super) fn begin(&self) {
        self.periods().current.get_or_insert_with(|| self.log_length());
    }

    /// Starts a period that counts only if [`Self::decide`] confirms it. A power loss that is to fail the next sync reports
    /// whether there was such a sync only after the node has exited.
    pub(super) fn begin_provisionally(&self) {
        self.periods().provisional.get_or_insert_with(|| self.log_length());
    }

    /// Confirms or discards the provisional period, if there is one.
    pub(super) fn decide(&self, has_sync_failed: bool) {
        let mut periods = self.periods();
        let confirmed = periods.provisional.take().filter(|_| has_sync_failed);
        periods.current = periods.current.into_iter().chain(confirmed).min();
    }

    /// Ends the current period, if there is one.
    pub(super) fn end(&self) {
        let mut periods = self.periods();
        periods.provisional = None;
        if let Some(start) = periods.current.take() {
            periods.past.push(start..self.log_length());
        }
    }

    /// The log offset at which the current period began, or `None` if the node has no excuse now.
    pub(super) fn current_start(&self) -> Option<u64> {
        self.periods().current
    }

    /// Whether the log byte at `offset` is excused, or `None` if that is not decided yet.
    pub(super) fn covers(&self, offset: u64) -> Option<bool> {
        let periods = self.periods();
        let has_begun = |start: Option<u64>| start.is_some_and(|start| start <= offset);
        if has_begun(periods.current) || periods.past.iter().any(|past| past.contains(&offset)) {
            return Some(true);
        }
        (!has_begun(periods.provisional)).then_some(false)
    }

    pub(super) fn log_length(&self) -> u64 {
        self.log.metadata().map_or(0, |log| log.len())
    }

    fn periods(&self) -> MutexGuard<'_, Periods> {
        self.periods.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
