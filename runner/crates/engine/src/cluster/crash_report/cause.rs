//! Chooses the line of a log that says why its process ended, if any does.

use std::sync::LazyLock;

use regex::bytes::Regex;
use whitewater_checker::internal::Exit;

use super::frames::{frame_of, is_go_frame, is_native_frame};
use crate::cluster::last_words::MESSAGES_SEARCHED;
use crate::cluster::log_messages::{
    ANNOUNCES_EXIT, Level, is_banner, messages, pattern, stated_level,
};

/// How many messages other threads may log between a fatal error and its signal.
const LATE_MESSAGES_MAX: usize = 5;
/// How many lines a start script may print after its server has ended.
pub(super) const SCRIPT_LINES_MAX: usize = 3;

/// A line that a runtime prints only as it ends the process, however much output follows.
static FINAL: LazyLock<Regex> = LazyLock::new(|| {
    pattern(concat!(
        r": Assertion [`'].*' failed|^Assertion failed: |==> .* is not true|Guru Meditation: |",
        r"^terminate called (after|without)|uncaught exception of type |ERROR: \w+Sanitizer: |",
        r"^Fatal Python error: |^(free|malloc|realloc|munmap_chunk)\(\): |^double free or |",
        r"^\*\*\* .* detected \*\*\*",
    ))
});
/// The line with which a handler of fatal signals starts its report.
static HANDLER: LazyLock<Regex> = LazyLock::new(|| {
    pattern(concat!(
        r"^(\*\*\* |# +)?SIG(SEGV|ABRT|BUS|ILL|FPE)\b|",
        r"(?i:(crashed by|received|caught|got|fatal) signal:? (4|6|7|8|11|SIG(SEGV|ABRT|BUS|ILL|FPE))\b)",
    ))
});
/// Further marks of a fatal error: glog's with a year, spdlog's, and a failed check.
static FATAL: LazyLock<Regex> = LazyLock::new(|| pattern(r"^F\d{8} |\[critical\]|Check failed: "));
/// Further words that mark a line without a level as an error.
static GIVES_UP: LazyLock<Regex> = LazyLock::new(|| {
    pattern(
        r"(?i)\b(giving up|too many|aborting|assert\w*|invariant|bug|bad|invalid|unexpected|mismatch|missing)\b",
    )
});
static STARTS: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"(?i)\b(ready (to|for)|listening|serving)\b|\bready\W*$"));
static STOPS: LazyLock<Regex> = LazyLock::new(|| {
    pattern(r"(?i)\b(stop\w*|shut\w*|clos(ed|ing)|exit\w*|bye|not|no longer|usage)\b")
});

/// A line that announces the end, and gives no reason of its own.
static FAREWELL: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"(?i)\b(shutting down|exiting|stopping|terminating)\b[^:=]*$"));
static ASSERTS: LazyLock<Regex> = LazyLock::new(|| pattern(r"(?i)\bassert\w* fail"));
/// Replaces a line that cannot be the explanation. It counts as a heading.
const SKIPPED: &str = "--";

/// A message that may explain the exit.
struct Candidate<'a> {
    /// The index of its most specific line, and that line.
    at: usize,
    line: &'a str,
    level: Level,
    /// Whether the message states its level. Otherwise the level is guessed from its words.
    is_stated: bool,
}

/// The index of the line with which a signal handler starts its report.
pub(super) fn handler_start(lines: &[&str]) -> Option<usize> {
    lines.iter().position(|it| HANDLER.is_match(it.as_bytes()))
}

/// The signal with which a process crashed. A shell reports it as 128 plus its number.
pub(in crate::cluster) fn crash_signal(exit: Option<Exit>) -> Option<u8> {
    let number = match exit? {
        Exit::Signal(number) => number,
        Exit::Code(code) => code.checked_sub(128)?,
        _ => return None,
    };
    matches!(number, 4..=8 | 11).then_some(number)
}

/// The line with which dash or bash has reported that the server below it crashed, and the signal.
pub(super) fn shell_report(lines: &[&str]) -> Option<(usize, u8)> {
    let names = [
        (4, "Illegal instruction"),
        (6, "Aborted"),
        (7, "Bus error"),
        (8, "Floating point exception"),
        (11, "Segmentation fault"),
    ];
    (0..lines.len()).rev().take(1 + SCRIPT_LINES_MAX).find_map(|at| {
        // Bash puts the place and the process before it, and the command after it.
        let after_place = lines[at].split_once(": line ").and_then(|it| it.1.split_once(':'));
        let text = after_place
            .map_or(lines[at], |it| it.1.trim_start_matches(|c: char| !c.is_alphabetic()));
        let is_it = |name| match after_place {
            Some(_) => text.starts_with(name),
            None => text.trim_end_matches(" (core dumped)") == name,
        };
        names.iter().find(|it| is_it(it.1)).map(|it| (at, it.0))
    })
}

/// The index of the line that explains the exit. `is_routine` says whether healthy processes print a line too.
pub(super) fn cause(
    lines: &[&str],
    signal: Option<u8>,
    is_routine: impl Fn(&str) -> bool,
) -> Option<usize> {
    if let Some(at) = node_exception(lines) {
        return Some(at);
    }
    let mut lines = lines.to_vec();
    for _ in 0..=LATE_MESSAGES_MAX {
        let Some(at) = first_choice(&lines, signal) else { break };
        if is_final(lines[at]) || frame_of(&lines, at).is_some() {
            return Some(at);
        }
        let follows_trace = || {
            let before = lines[..at].iter().rposition(|it| !it.starts_with([' ', '\t']));
            before.is_some_and(|it| frame_of(&lines, it).is_some())
        };
        // A logger may add its class in parentheses.
        let text = lines[at].rsplit_once(" (").map_or(lines[at], |it| it.0);
        let is_farewell = FAREWELL.is_match(lines[at].as_bytes()) && follows_trace()
            || ANNOUNCES_EXIT.is_match(text.as_bytes())
                && text.ends_with(char::is_numeric)
                && !text.contains(": ");
        if !is_farewell && !lines[at].contains("#####") && !is_routine(lines[at]) {
            let last =
                last_record(&lines, at).filter(|it| signal.is_none() && !is_routine(lines[*it]));
            return last.or(Some(at));
        }
        lines[at] = SKIPPED;
    }
    // Some assertions end in a trap, after further lines about the stack.
    let all = candidates(&lines);
    let mut late =
        all.iter().rev().take(1 + LATE_MESSAGES_MAX).filter(|_| matches!(signal, Some(4..=6)));
    late.find(|it| it.level >= Level::Error && ASSERTS.is_match(it.line.as_bytes())).map(|it| it.at)
}

/// A logger without levels, such as Go's, has the reason in its last record, whatever "failed" in the one at `at`.
fn last_record(lines: &[&str], at: usize) -> Option<usize> {
    let is_record = |it: &str| it.starts_with(char::is_numeric) && stated_level(it).is_none();
    let (last, text) = (lines.len() - 1, lines.last()?.as_bytes());
    let is_news = ![&STOPS, &STARTS, &ANNOUNCES_EXIT].iter().any(|it| it.is_match(text));
    let is_certain = messages(&lines[at..=at]).iter().any(|it| it.level == Level::Fatal);
    (is_record(lines[at]) && is_record(lines[last]) && is_news && !is_certain).then_some(last)
}

/// The exception with which Node.js has ended. It comes before its frames, and its properties follow them.
pub(super) fn node_exception(lines: &[&str]) -> Option<usize> {
    lines.iter().rev().take(1 + SCRIPT_LINES_MAX).find(|it| it.starts_with("Node.js v"))?;
    // A caret points to the statement that threw.
    let is_caret = |it: &&str| it.contains('^') && it.trim().trim_matches('^').is_empty();
    let after_caret = lines.iter().rposition(is_caret).map(|at| at + 1);
    after_caret.or_else(|| lines.iter().position(|it| it.starts_with("    at "))?.checked_sub(1))
}

/// A sanitizer also reports the abort of a failed assertion.
fn is_final(line: &str) -> bool {
    FINAL.is_match(line.as_bytes()) && !line.contains("Sanitizer: ABRT")
}

/// The most likely explanation. Release eab67bb9 named every exit after it, so a change here breaks stored signatures.
pub(super) fn first_choice(lines: &[&str], signal: Option<u8>) -> Option<usize> {
    if let Some(at) = lines.iter().rposition(|it| is_final(it)) {
        return Some(at);
    }
    let handler = handler_start(lines);
    let all = candidates(&lines[..handler.unwrap_or(lines.len())]);
    let fatal = |count| all.iter().rev().take(count).find(|it| it.level == Level::Fatal);
    let found = match signal {
        // Errors after a fatal one come from the shutdown.
        None if handler.is_none() => fatal(MESSAGES_SEARCHED).or_else(|| before_exit(lines, &all)),
        Some(6) => fatal(1 + LATE_MESSAGES_MAX).or_else(|| before_abort(&all)),
        // The process had no chance to say why, unless it crashed on purpose.
        _ => fatal(1),
    };
    found.map(|it| it.at)
}

/// The messages since the server last said that it serves. It has survived the earlier ones.
fn candidates<'a>(lines: &[&'a str]) -> Vec<Candidate<'a>> {
    let is_text = |(at, line): &(usize, &str)| !is_native_frame(line) && !is_go_frame(lines, *at);
    let text = Vec::from_iter(lines.iter().copied().enumerate().filter(is_text).map(|it| it.1));
    let mut all = Vec::from_iter(messages(&text).into_iter().filter_map(|message| {
        // Some servers decorate their errors like headings.
        let says_something = |it: &&str| !is_banner(it) || stated_level(it) >= Some(Level::Error);
        let line = message.lines.iter().copied().rfind(says_something)?;
        let is_stated = stated_level(message.lines[0]).is_some();
        let gives_up = !is_stated && !line.starts_with(' ') && GIVES_UP.is_match(line.as_bytes());
        let level = match gives_up {
            _ if FATAL.is_match(message.lines[0].as_bytes()) => Level::Fatal,
            true => message.level.max(Level::Error),
            false => message.level,
        };
        let at = lines.iter().position(|it| std::ptr::eq(*it, line))?;
        let says_more = message.lines.len() > 1 || !ANNOUNCES_EXIT.is_match(line.as_bytes());
        says_more.then_some(Candidate { at, line, level, is_stated })
    }));
    // Another thread may announce the start just after the error, so the last message does not count.
    let started = all[..all.len().saturating_sub(1)].iter().rposition(|it| {
        let line = it.line.as_bytes();
        it.level == Level::Info && STARTS.is_match(line) && !STOPS.is_match(line)
    });
    all.split_off(started.unwrap_or(0))
}

/// The last error, or else the last message.
fn before_exit<'a>(lines: &[&str], all: &'a [Candidate<'a>]) -> Option<&'a Candidate<'a>> {
    let error = all.iter().rev().take(MESSAGES_SEARCHED).find(|it| it.level == Level::Error);
    // A word such as "cannot" means little if the server went on with its work.
    let is_survived = |error: &Candidate<'_>| {
        let later = all.iter().filter(|it| it.at > error.at && !it.line.starts_with(' '));
        let work = later.take_while(|it| !STOPS.is_match(it.line.as_bytes()));
        !error.is_stated && work.count() > 1 && frame_of(lines, error.at).is_none()
    };
    error.filter(|it| !is_survived(it)).or(all.last())
}

/// The last message, if it is an error that the process has not survived before.
fn before_abort<'a>(all: &'a [Candidate<'a>]) -> Option<&'a Candidate<'a>> {
    let (last, earlier) = all.split_last()?;
    let words = |it: &Candidate<'a>| it.line.split(' ').filter(|it| !it.contains(char::is_numeric));
    // In a log with levels, a line without one was written past the logger.
    let is_raw = !last.is_stated && earlier.last().is_some_and(|it| it.is_stated);
    let is_new = !earlier.iter().any(|it| words(it).eq(words(last)));
    (is_new && (is_raw || last.level == Level::Error)).then_some(last)
}
