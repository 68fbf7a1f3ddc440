//! The part of a node's log that one process wrote, and what it says about that process's exit.

use std::path::PathBuf;

use regex::bytes::RegexSet;
use whitewater_checker::internal::{CrashReport, Exit};
use whitewater_processes::Launch;

use super::crash_report::Ended;
use super::last_words::{last_words, read_end, related_to, uncaught_exception};

pub(super) struct ProcessLog {
    path: PathBuf,
    start: u64,
    executable: PathBuf,
    panics: RegexSet,
}

impl ProcessLog {
    /// The log of a process that is about to start.
    pub(super) fn new(launch: &Launch, panics: RegexSet) -> Self {
        let start = std::fs::metadata(&launch.log).map_or(0, |log| log.len());
        Self { path: launch.log.clone(), start, executable: launch.program.clone(), panics }
    }

    /// The last words and the crash report. `excused_from` and `stopped_at` are the offsets at which
    /// the process got an excuse to fail, and was asked to stop.
    pub(super) fn explain(
        &self,
        exit: Option<Exit>,
        is_expected: bool,
        excused_from: Option<u64>,
        stopped_at: Option<u64>,
    ) -> (Vec<String>, Option<CrashReport>) {
        // A panic that was logged before the excuse began is still reported.
        let unexcused = self.start..excused_from.unwrap_or(u64::MAX);
        let own_exit = exit.filter(|_| excused_from.is_none());
        let stop = stopped_at.filter(|_| own_exit == Some(Exit::Code(1)));
        let exception = stop.and_then(|it| uncaught_exception(&self.path, it));
        let ended = Ended {
            log: &read_end(&self.path, unexcused.clone()),
            exit: own_exit,
            is_expected: is_expected && exception.is_none(),
            executable: &self.executable,
            panics: &self.panics,
        };
        // An abort needs an explanation even if the node was asked to stop or to leave.
        let is_expected = is_expected && own_exit != Some(Exit::Signal(6));
        let words = || related_to(exit, last_words(&self.path, unexcused, is_expected));
        (exception.unwrap_or_else(words), ended.report())
    }
}
