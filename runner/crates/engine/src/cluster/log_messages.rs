//! Groups the lines of a log into messages, and finds the level of each.

use std::sync::LazyLock;

use regex::bytes::{Regex, RegexBuilder};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Level {
    Info,
    Warning,
    Error,
    Fatal,
}

/// A log line and its continuation lines, such as an exception and its causes.
pub(super) struct Message<'a> {
    pub(super) level: Level,
    pub(super) lines: Vec<&'a str>,
}

pub(super) fn pattern(text: &str) -> Regex {
    // The build has no Unicode tables.
    RegexBuilder::new(text).unicode(false).build().expect("the built-in patterns are valid")
}

/// A log level as a field of JSON or logfmt, as an upper-case word, or as the letter of glog,
/// capnslog or MongoDB.
static LEVEL: LazyLock<Regex> = LazyLock::new(|| {
    pattern(concat!(
        r#"(?i:\b(?:level|lvl|severity)"?\s*[:=]\s*"?([a-z]+))|"s":"([DIWEF])"|^([IWEF])\d{4} |"#,
        r" ([DINWEC]) \| |",
        r"\b(TRACE|DEBUG|DBG|INFO|INF|NOTICE|WARNING|WARN|WRN|ERROR|ERRO|ERR|SEVERE|",
        r"FATAL|FATA|FTL|CRITICAL|CRIT|PANIC)\b",
    ))
});
/// A line without a level that a runtime prints as it ends the process.
static ABORTS: LazyLock<Regex> = LazyLock::new(|| {
    pattern(r#"^Exception in thread "main"|Assertion .*failed|^terminate called|(?i:\bfatal\b)"#)
});
/// A line without a level that reports an error.
static COMPLAINS: LazyLock<Regex> = LazyLock::new(|| {
    pattern(r"(?i)error\b|exception\b|\b(failed|cannot|can't|unable|could not|corrupt\w*)\b")
});
/// The first line of a Java exception, or a cause of one.
static EXCEPTION: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"^Caused by:|^([\w$]+\.)+[\w$]*(Exception|Error)\b"));
/// A line that only says that the process is exiting.
pub(super) static ANNOUNCES_EXIT: LazyLock<Regex> = LazyLock::new(|| {
    pattern(r"(?i)\bexit(ing|ed)?( \w+)?( with)?( error)? (code|status)\W+(code\W+)?\d+\W*$")
});
/// A heading, or what a runtime or a shell adds to every crash.
static BANNER: LazyLock<Regex> = LazyLock::new(|| {
    pattern(concat!(
        r"(===|---|\*\*\*) .* (===|---|\*\*\*)|^\W*$|^goroutine \d+ |^Node\.js v|",
        r"(?i:^(stack ?|back)+trace:$|^\s*please (report|send|file))|",
        r"(^|: line \d+: +\d+ )(Aborted|Segmentation fault)\b",
    ))
});

pub(super) fn is_banner(line: &str) -> bool {
    BANNER.is_match(line.as_bytes())
}

/// The level that a line states, if any.
pub(super) fn stated_level(line: &str) -> Option<Level> {
    let word = LEVEL.captures(line.as_bytes())?.iter().skip(1).flatten().next()?.as_bytes();
    Some(match char::from(*word.first()?).to_ascii_lowercase() {
        'f' | 'c' | 'p' => Level::Fatal,
        'e' | 's' => Level::Error,
        'w' => Level::Warning,
        _ => Level::Info,
    })
}

/// Groups lines into messages, and drops stack frames.
pub(super) fn messages<'a>(lines: &[&'a str]) -> Vec<Message<'a>> {
    let mut messages: Vec<Message<'a>> = Vec::new();
    let mut is_in_traceback = false;
    for line in lines.iter().copied().filter(|line| !line.trim().is_empty()) {
        let text = line.trim_start();
        let stated = stated_level(line);
        let is_indented = text.len() < line.len();
        let is_frame = is_indented && (text.starts_with("at ") || text.starts_with("... "));
        let continues = EXCEPTION.is_match(line.as_bytes()) || is_indented && stated.is_none();
        match messages.last_mut() {
            // Of a Python traceback, keep the innermost location and the exception after it.
            Some(last) if is_in_traceback => {
                if text.starts_with("File \"") {
                    last.lines = vec![line];
                } else if !is_indented {
                    last.lines.push(line);
                    is_in_traceback = false;
                }
            }
            _ if is_frame => {}
            Some(last) if continues && last.level > Level::Info => last.lines.push(line),
            _ => {
                is_in_traceback = line.starts_with("Traceback (");
                let level = stated.unwrap_or_else(|| match line {
                    // Python also prints the tracebacks of exceptions that it survives.
                    _ if is_in_traceback => Level::Error,
                    _ if ABORTS.is_match(line.as_bytes()) => Level::Fatal,
                    _ if !is_indented && COMPLAINS.is_match(line.as_bytes()) => Level::Error,
                    _ => Level::Info,
                });
                messages.push(Message { level, lines: vec![line] });
            }
        }
    }
    messages
}
