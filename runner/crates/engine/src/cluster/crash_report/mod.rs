//! Reads the message and the place of a crash from the end of a process's log. The checker makes
//! the crash's signature from them.

mod cause;
mod frames;
mod kind;
#[cfg(test)]
mod tests;

use std::path::Path;

use regex::bytes::RegexSet;
use whitewater_checker::internal::{CrashKind, CrashReport, Exit, FatalLine, LastLine, secrets};

use super::last_words::is_crash;
use super::log_messages::is_banner;
pub(super) use cause::crash_signal;
use cause::{cause, handler_start};
use frames::{frame_of, is_native_frame, is_own_frame, traceback_start};
pub(super) use kind::crash_kind;

/// The most fatal lines that a report has. The first ones are those that become findings.
const FATAL_LINES_MAX: usize = 10;
/// The most lines that follow the stack trace of a crash, if it has no heading.
const FOOTER_LINES_MAX: usize = 4;

/// The lines that are kept from before a failure, and from its beginning on. A Go server prints thousands.
const LINES_BEFORE: usize = 12;
const LINES_FROM: usize = 60;
const LINE_CHARS_MAX: usize = 1_000;

/// A process that has ended.
pub(super) struct Ended<'a> {
    /// The end of its log.
    pub(super) log: &'a str,
    pub(super) exit: Option<Exit>,
    pub(super) kind: Option<CrashKind>,
    /// Whether it ended when the run had asked it to, or had an excuse.
    pub(super) is_expected: bool,
    pub(super) executable: &'a Path,
    pub(super) panics: &'a RegexSet,
}

impl Ended<'_> {
    /// `None` if the process did not fail.
    pub(super) fn report(&self) -> Option<CrashReport> {
        let lines = Vec::from_iter(self.log.lines().map(str::trim_end).filter(|it| !it.is_empty()));
        let signal = crash_signal(self.exit);
        let has_failed = !self.is_expected || self.kind.is_some();
        let cause = has_failed.then(|| cause(&lines, signal)).flatten();
        let trace =
            has_failed.then(|| handler_start(&lines).or_else(|| signal.and(last_trace(&lines))));
        let parts = || cause.into_iter().chain(trace.flatten());
        let start = parts().min().map(|at| report_start(&lines, at));
        let is_fatal =
            |at: &usize| is_crash(lines[*at]) || self.panics.is_match(lines[*at].as_bytes());
        let fatal_lines =
            (0..lines.len()).filter(is_fatal).take(FATAL_LINES_MAX).map(|at| FatalLine {
                line: lines[at].trim().to_owned(),
                // A Rust panic states its place.
                frame: frame_of(&lines, at).filter(|_| !lines[at].contains("panicked at ")),
                // Any other line may be another bug, which a known exit must not hide.
                is_about_exit: start.is_some_and(|start| at >= start)
                    && (Some(at) <= cause || Some(at) == trace.flatten() || is_banner(lines[at])),
            });
        // A panic is the failure, whatever error the process logged last.
        let panic = lines.iter().position(|it| is_crash(it));
        let message = panic.or(cause).or_else(|| (0..lines.len()).find(is_fatal));
        let from = panic.or(start).or(message).unwrap_or(lines.len());
        // A Python traceback ends with its message, however long it is.
        let end = lines.len().min((from + LINES_FROM).max(message.map_or(0, |at| at + 1)));
        let last_line = |at| LastLine {
            text: secrets::head(lines[at], LINE_CHARS_MAX),
            is_message: Some(at) == message,
            is_own_frame: at >= from && Some(at) != message && is_own_frame(&lines, at),
        };
        let report = CrashReport {
            last_lines: (from.saturating_sub(LINES_BEFORE)..end).map(last_line).collect(),
            later_lines: lines.len() - end,
            kind: self.kind,
            message: cause.map(|at| self.message(&lines[at..])),
            frame: parts().find_map(|at| frame_of(&lines, at)),
            fatal_lines: fatal_lines.collect(),
            ..CrashReport::default()
        };
        (has_failed || !report.fatal_lines.is_empty()).then_some(report)
    }

    /// The message that starts at the first line.
    fn message(&self, lines: &[&str]) -> String {
        // C programs start an error with their name, which differs between two builds.
        let is_own = |name| Path::new(name).file_name() == self.executable.file_name();
        let first = lines[0].split_once(": ").filter(|it| is_own(it.0)).map_or(lines[0], |it| it.1);
        match lines.get(1).and_then(|it| it.trim().strip_prefix("what():")) {
            Some(what) => format!("{}: {}", first.trim(), what.trim()),
            None => first.trim().to_owned(),
        }
    }
}

/// The first frame of the native stack trace with which a log ends.
fn last_trace(lines: &[&str]) -> Option<usize> {
    let last =
        (0..lines.len()).rev().take(1 + FOOTER_LINES_MAX).find(|at| is_native_frame(lines[*at]))?;
    (0..=last).rev().take_while(|at| is_native_frame(lines[*at])).last()
}

/// Where the output about the crash at `at` begins: at its headings, its traceback, or the
/// exception that it has caused.
fn report_start(lines: &[&str], at: usize) -> usize {
    let continues = |it: &str| it.starts_with([' ', '\t']) || it.starts_with("Caused by:");
    let at =
        traceback_start(lines, at).unwrap_or_else(|| match lines[at].starts_with("Caused by:") {
            true => lines[..at].iter().rposition(|it| !continues(it)).unwrap_or(at),
            false => at,
        });
    at - lines[..at].iter().rev().take_while(|it| is_banner(it)).count()
}
