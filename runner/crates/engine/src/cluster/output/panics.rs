//! Finds panics, and other lines that match the target's `panics` patterns, in a node's log.

use std::collections::VecDeque;

use regex::bytes::RegexSet;
use whitewater_checker::internal::secrets;

use super::super::lines::Line;
use crate::cluster::excuses::Excuses;
use crate::cluster::last_words::lines_of_panic;

/// The most matching lines that are reported for one process.
pub(super) const COMPLAINTS_MAX: usize = 5;
/// The most lines that wait for a decision. Only a flood of matching lines reaches it.
const PENDING_MAX: usize = 10_000;
/// A line is quoted up to this length.
const QUOTED_CHARS_MAX: usize = 8 << 10;

#[derive(Debug)]
pub(super) struct PanicScanner {
    pub(super) patterns: RegexSet,
    /// The lines from the first undecided match on: whether each matches, its offset and its text.
    pending: VecDeque<(bool, u64, String)>,
    /// The number of matches reported for the current process.
    count: usize,
    /// Whether a match of the current process was not reported because of a limit.
    pub(super) has_skipped: bool,
}

impl PanicScanner {
    pub(super) fn new(patterns: RegexSet) -> Self {
        Self { patterns, pending: VecDeque::new(), count: 0, has_skipped: false }
    }

    pub(super) fn push(&mut self, line: &Line<'_>) {
        let is_match = self.patterns.is_match(line.bytes.trim_ascii_end());
        if self.count >= COMPLAINTS_MAX || self.pending.len() >= PENDING_MAX {
            self.has_skipped |= is_match;
            return;
        }
        if is_match || !self.pending.is_empty() {
            let text = secrets::head(&String::from_utf8_lossy(line.bytes), QUOTED_CHARS_MAX);
            self.pending.push_back((is_match, line.end, text));
        }
    }

    /// Returns the matches that are complete and not excused, each joined with its continuation
    /// lines. `is_over` says that the process has exited.
    pub(super) fn take(&mut self, excuses: &Excuses, is_over: bool) -> Vec<String> {
        let mut found = Vec::new();
        let pending = self.pending.make_contiguous();
        let lines: Vec<&str> = pending.iter().map(|(.., text)| text.as_str()).collect();
        let mut at = 0;
        while let Some((is_match, offset, _)) = pending.get(at) {
            let end = at + if *is_match { lines_of_panic(&lines[at..]) } else { 1 };
            let is_excused = if *is_match { excuses.covers(*offset) } else { Some(true) };
            // While the process runs, wait for the rest of the message and for a pending excuse.
            // Once it has exited, an excuse that was never confirmed does not count.
            if !is_over && (end > lines.len() || is_excused.is_none()) {
                break;
            }
            let end = end.min(lines.len());
            self.has_skipped |= is_excused != Some(true) && self.count >= COMPLAINTS_MAX;
            if is_excused != Some(true) && self.count < COMPLAINTS_MAX {
                self.count += 1;
                found.push(lines[at..end].iter().map(|it| it.trim()).collect::<Vec<_>>().join(" "));
            }
            at = end;
        }
        self.pending.drain(..at);
        if is_over {
            self.count = 0;
        }
        found
    }
}
