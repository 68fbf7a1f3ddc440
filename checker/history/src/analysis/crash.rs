//! Identifies a crash by its message, so that repeats are grouped and different crashes are not.
//!
//! The identity leaves out whatever varies between occurrences: times, numbers, addresses, thread
//! names and directories.

use serde_json::Value;

/// The most words of a message that identify it.
const WORDS_MAX: usize = 16;
/// Words that belong to the log format, not to the message.
const NOISE: [&str; 9] = ["error", "err", "fatal", "info", "level", "msg", "time", "ts", "caller"];
/// The fields of a JSON log line that say what happened.
const FIELDS: [&str; 5] = ["msg", "message", "@message", "error", "err"];

/// How a server process failed.
#[derive(Clone, Debug, PartialEq)]
pub struct Crash {
    /// How it ended, such as `exit code 1`, if that is the failure. A panic has none.
    pub exit: Option<String>,
    /// The panic, or the last error in its log.
    pub message: Option<String>,
}

impl Crash {
    /// The part of the signature after the anomaly class, such as `/log.rs:214/no-leader` or
    /// `/exit-code-1/bad-checksum`.
    pub fn detail(&self) -> String {
        // What follows a comma is about child processes, and varies.
        let exit = self.exit.as_deref().and_then(|exit| exit.split(',').next());
        let message = readable(self.message.as_deref().unwrap_or_default());
        let (location, message) = split_location(&message);
        let exit = exit.unwrap_or_default().trim().replace(' ', "-");
        let parts = [exit, location.unwrap_or_default(), slug(message)];
        parts.iter().filter(|part| !part.is_empty()).map(|part| format!("/{part}")).collect()
    }
}

/// The message and error of a JSON log line. Other lines are only trimmed.
pub fn readable(line: &str) -> String {
    let json: Value = serde_json::from_str(line).unwrap_or_default();
    let fields: Vec<&str> = FIELDS.iter().filter_map(|name| json[name].as_str()).collect();
    if fields.is_empty() { line.trim().to_owned() } else { fields.join(": ") }
}

/// Splits a Rust panic into its file and line, and its text. Other messages have no location, and
/// lose only the prefix that the runtime added.
fn split_location(message: &str) -> (Option<String>, &str) {
    let Some((_, rest)) = message.split_once("panicked at ") else {
        let prefixes = ["panic: ", "fatal error: ", "Caused by: "];
        let text = prefixes.iter().find_map(|prefix| message.split_once(prefix));
        return (None, text.map_or(message, |(_, text)| text));
    };
    // Before Rust 1.73, the text came first, in quotes.
    let (location, text) = match rest.rsplit_once("', ").filter(|_| rest.starts_with('\'')) {
        Some((text, location)) => (location, text),
        None => rest.split_once(' ').unwrap_or((rest, "")),
    };
    let file_and_line = location.rsplit('/').next().unwrap_or_default().split(':').take(2);
    (Some(file_and_line.collect::<Vec<_>>().join(":")), text)
}

/// The first words of a message that have no digits, joined by hyphens.
fn slug(message: &str) -> String {
    let tokens = message.split(|c: char| c.is_whitespace() || "=\",".contains(c));
    let tokens = tokens.filter_map(|token| token.rsplit('/').next());
    let tokens = tokens.filter(|token| !token.contains(|c: char| c.is_ascii_digit()));
    let words = tokens.map(|token| {
        let parts = token.split(|c: char| !c.is_alphabetic()).filter(|part| !part.is_empty());
        parts.collect::<Vec<_>>().join("-").to_lowercase()
    });
    let words = words.filter(|word| !word.is_empty() && !NOISE.contains(&word.as_str()));
    words.take(WORDS_MAX).collect::<Vec<_>>().join("-")
}

#[cfg(test)]
mod tests {
    use crate::analysis::{Finding, legacy};

    #[test]
    fn a_crash_is_identified_by_what_does_not_vary() {
        for (line, detail) in [
            (
                "logged: thread 'raft-2' (71) panicked at src/raft/log.rs:214:9: entry 7 is missing",
                "/log.rs:214/entry-is-missing",
            ),
            ("logged: thread 'x' panicked at 'no leader', src/node.rs:7:1", "/node.rs:7/no-leader"),
            (
                "logged: panic: runtime error: index out of range [5] with length 3",
                "/runtime-index-out-of-range-with-length",
            ),
            (
                r#"exit code 1, logged: {"ts":"x","msg":"cannot open /tmp/abc/n2/db","error":"bad crc"}"#,
                "/exit-code-1/cannot-open-db-bad-crc",
            ),
            ("signal 11, and 2 processes that it had started", "/signal-11"),
        ] {
            let evidence = vec![format!("processes.jsonl:7: n2 {line}")];
            let crash = legacy::crash(&Finding { evidence, ..Finding::default() });
            assert_eq!(crash.unwrap().detail(), detail);
        }
    }
}
