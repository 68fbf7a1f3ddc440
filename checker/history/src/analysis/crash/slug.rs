//! Turns a log line into the words of a signature.
//!
//! Released signatures consist of exactly these words, and users have stored them. Further rules
//! therefore belong in `message.rs`.

use serde_json::Value;

/// The most words of a message that identify it.
const WORDS_MAX: usize = 16;
/// Words that belong to the log format, not to the message.
const NOISE: [&str; 9] = ["error", "err", "fatal", "info", "level", "msg", "time", "ts", "caller"];
/// The fields of a JSON log line that say what happened.
const FIELDS: [&str; 5] = ["msg", "message", "@message", "error", "err"];

/// The message and error of a JSON log line. Other lines are only trimmed.
pub fn readable(line: &str) -> String {
    let json: Value = serde_json::from_str(line).unwrap_or_default();
    let fields: Vec<&str> = FIELDS.iter().filter_map(|name| json[name].as_str()).collect();
    if fields.is_empty() { line.trim().to_owned() } else { fields.join(": ") }
}

/// Splits a Rust panic into its file and line, and its text. Other messages have no location, and
/// lose only the prefix that the runtime added.
pub(super) fn split_location(message: &str) -> (Option<String>, &str) {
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
pub(super) fn slug(message: &str) -> String {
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
