//! Reads the message and the place of a crash from the end of a process's log, and names the crash after them.

mod cause;
mod frames;
mod kind;
mod name;
#[cfg(test)]
mod tests;

use std::path::Path;

use regex::bytes::RegexSet;
use whitewater_checker::internal::{CrashKind, CrashReport, Exit, FatalLine, LastLine, secrets};
use whitewater_history::internal::Crash;

use super::last_words::{is_crash, lines_of_panic};
use super::log_messages::is_banner;
pub(super) use cause::crash_signal;
use cause::{cause, first_choice, handler_start, shell_report};
use frames::{
    frame_of, is_logged_frame, is_native_frame, is_own_frame, own_frame, place_of, traceback_start,
};
pub(super) use kind::{crash_kind, has_defect_below_script};
pub(super) use name::Sources;

/// The most fatal lines that a report has. The first ones are those that become findings.
const FATAL_LINES_MAX: usize = 10;
/// The most lines that follow the stack trace of a crash, if it has no heading.
const FOOTER_LINES_MAX: usize = 4;

/// The lines that are kept from before a failure, and from its beginning on. A Go server prints thousands.
const LINES_BEFORE: usize = 12;
const LINES_FROM: usize = 60;
const LINE_CHARS_MAX: usize = 1_000;

const TRACED_STACK: &str = "--- The server printed no stack trace. Whitewater read this one. ---";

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
    pub(super) sources: &'a Sources,
    /// Whether healthy processes print a line too.
    pub(super) is_routine: &'a dyn Fn(&str) -> bool,
    /// Its stack at the fatal signal, if it was traced.
    pub(super) stack: &'a str,
}

impl Ended<'_> {
    /// `None` if the process did not fail.
    pub(super) fn report(&self) -> Option<CrashReport> {
        let mut lines =
            Vec::from_iter(self.log.lines().map(str::trim_end).filter(|it| !it.is_empty()));
        if self.is_expected && self.kind.is_none() {
            let report = self.report_of(&lines, None, None);
            return (!report.fatal_lines.is_empty()).then_some(report);
        }
        let former_name = self.former_name(&lines);
        // What a start script prints after its server's crash is not about that.
        let reported = shell_report(&lines);
        lines.truncate(reported.map_or(usize::MAX, |it| it.0 + 1));
        let signal = crash_signal(self.exit).or(reported.map(|it| it.1));
        let trace = trace_start(&lines, signal);
        let cause = cause(&lines, signal, self.is_routine);
        let logged =
            trace.and_then(|from| (from..lines.len()).find(|at| is_logged_frame(lines[*at])));
        let mut frame =
            cause.into_iter().chain(trace).chain(logged).find_map(|at| own_frame(&lines, at));
        let message = cause.map(|at| self.message(&lines[at..]));
        let mut name = self.sources.name(message.as_deref().unwrap_or(""), &lines, frame);
        let has_place = frame.is_some() || name.rfind('/') != Some(0);
        if !has_place && signal.is_some() && !self.stack.is_empty() {
            let from = lines.len();
            lines.extend([TRACED_STACK].into_iter().chain(self.stack.lines()));
            frame = (from..lines.len()).find(|at| is_own_frame(&lines, *at));
            // With the function last, the name from a run without a tracer still covers the crash.
            match (frame.and_then(|at| place_of(&lines, at)), cause) {
                (Some(function), Some(_)) => name += &format!("/@in-{function}"),
                (Some(function), None) => name = format!("/{function}{name}"),
                (None, _) => {}
            }
        }
        let trace = trace.or(lines.iter().rposition(|it| *it == TRACED_STACK));
        let mut report = self.report_of(&lines, cause, trace);
        (report.frame, report.name) = (frame.and_then(|at| place_of(&lines, at)), Some(name));
        // Nothing else says that the script's own exit code is not the server's.
        let shells =
            reported.filter(|_| crash_signal(self.exit).is_none()).map(|it| lines[it.0].to_owned());
        report.message = message.or(shells);
        let (message, frame) = (report.message.clone(), report.frame.clone());
        let is_implied = former_name == Crash { message, frame, ..Crash::default() }.former_name();
        Some(CrashReport { former_name: (!is_implied).then_some(former_name), ..report })
    }

    fn former_name(&self, lines: &[&str]) -> String {
        let signal = crash_signal(self.exit);
        let (cause, trace) = (first_choice(lines, signal), trace_start(lines, signal));
        let message = cause.map(|at| self.message(&lines[at..]));
        let lines =
            Vec::from_iter(lines.iter().map(|it| if is_logged_frame(it) { "" } else { *it }));
        let frame = cause.into_iter().chain(trace).find_map(|at| frame_of(&lines, at));
        Crash { message, frame, ..Crash::default() }.former_name()
    }

    /// `cause` is the line that explains the exit, and `trace` is where a native stack trace begins.
    fn report_of(&self, lines: &[&str], cause: Option<usize>, trace: Option<usize>) -> CrashReport {
        let start = cause.into_iter().chain(trace).min().map(|at| report_start(lines, at));
        let is_fatal =
            |at: &usize| is_crash(lines[*at]) || self.panics.is_match(lines[*at].as_bytes());
        let fatal_line = |at: usize| {
            // A Rust panic states its place.
            let frame = own_frame(lines, at).filter(|_| !lines[at].contains("panicked at "));
            let whole = lines[at..].iter().take(lines_of_panic(&lines[at..])).map(|it| it.trim());
            FatalLine {
                line: lines[at].trim().to_owned(),
                frame: frame.and_then(|at| place_of(lines, at)),
                name: Some(self.sources.name(&Vec::from_iter(whole).join(" "), lines, frame)),
                // Any other line may be another bug, which a known exit must not hide.
                is_about_exit: start.is_some_and(|start| at >= start)
                    && (Some(at) <= cause || Some(at) == trace || is_banner(lines[at])),
            }
        };
        // A panic is the failure, whatever error the process logged last.
        let panic = lines.iter().position(|it| is_crash(it));
        let message = panic.or(cause).or_else(|| (0..lines.len()).find(is_fatal));
        let from = panic.or(start).or(message).unwrap_or(lines.len());
        // A Python traceback ends with its message, however long it is.
        let end = lines.len().min((from + LINES_FROM).max(message.map_or(0, |at| at + 1)));
        let last_line = |at| LastLine {
            text: secrets::head(lines[at], LINE_CHARS_MAX),
            is_message: Some(at) == message,
            is_own_frame: at >= from && Some(at) != message && is_own_frame(lines, at),
        };
        CrashReport {
            last_lines: (from.saturating_sub(LINES_BEFORE)..end).map(last_line).collect(),
            later_lines: lines.len() - end,
            kind: self.kind,
            fatal_lines: (0..lines.len())
                .filter(is_fatal)
                .take(FATAL_LINES_MAX)
                .map(fatal_line)
                .collect(),
            ..CrashReport::default()
        }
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

fn trace_start(lines: &[&str], signal: Option<u8>) -> Option<usize> {
    handler_start(lines).or_else(|| signal.and(last_trace(lines)))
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
