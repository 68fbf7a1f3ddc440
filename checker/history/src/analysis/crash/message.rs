//! Separates what a crash message says from the date, the thread and the program that it names.

use serde_json::Value;

use super::NO_MESSAGE;
use super::slug::{readable, slug, split_location};

/// The extensions of source files. They distinguish `log.go:88` from `example.com:80`.
const EXTENSIONS: &str =
    "c cc cpp cxx h hh hpp hxx ipp tcc go rs java kt scala clj py js cjs mjs ts zig";
const DATE_WORDS: &str = "jan feb mar apr may jun jul aug sep sept oct nov dec january february march \
    april june july august september october november december mon tue wed thu fri sat sun monday \
    tuesday wednesday thursday friday saturday sunday am pm utc gmt bst cet cest eet eest est edt \
    cst cdt mst mdt pst pdt ist jst kst msk aest aedt";
const CAUSE_WORDS_MAX: usize = 6;
const LEVELS: &str = "INFO WARN WARNING ERR ERROR SEVERE CRITICAL FATAL";
/// What C++ runtimes print before the type of an uncaught exception.
const BEFORE_TYPE: [&str; 2] = ["after throwing an instance of ", "uncaught exception of type "];
/// Fields that follow a message, and depend on the thread that had the error.
const TRAILING_FIELDS: [&str; 4] = ["backtrace=", "stacktrace=", "stack=", "thread_name="];

/// The place and the words that identify a crash. `frame` is the place that its stack trace gives.
pub(super) fn identify(line: &str, frame: Option<&str>) -> (Option<String>, String) {
    let (place, text) = place_and_text(line, frame);
    (place, slug(&text))
}

/// Like `identify`. But a wrapped error ends with its cause, so a long one keeps its last words too.
pub fn place_and_words(line: &str, frame: Option<&str>) -> (Option<String>, String) {
    let (place, text) = place_and_text(line, frame);
    let (words, cause) = (slug(&text), text.rsplit(": ").next().unwrap_or_default());
    let cause = Vec::from_iter(cause.split_whitespace().map(slug).filter(|it| !it.is_empty()));
    let cause = &cause[cause.len().saturating_sub(CAUSE_WORDS_MAX)..];
    let kept = (0..=cause.len()).rfind(|count| words.ends_with(&cause[..*count].join("-")));
    match words.contains(&cause.join("-")) {
        _ if words.is_empty() => (place, NO_MESSAGE.to_owned()),
        true => (place, words),
        false => (place, format!("{words}-{}", cause[kept.unwrap_or(0)..].join("-"))),
    }
}

fn place_and_text(line: &str, frame: Option<&str>) -> (Option<String>, String) {
    let message = readable(line);
    let (location, text) = split_location(&message);
    let is_standard = location.as_deref().and_then(source_place).is_some();
    if let Some((place, text)) = hooked_panic(&message).filter(|_| !is_standard) {
        return (Some(place), without_dates(text));
    } else if location.is_some() {
        return (location, without_dates(text));
    }
    let (stated, text) = c_assertion(text).unwrap_or_else(|| {
        let json: Value = serde_json::from_str(line).unwrap_or_default();
        let logger = || source_place(json["caller"].as_str().unwrap_or(&message));
        (
            location_field(line).or_else(logger),
            without_dates(without_fields(without_runtime_words(text))),
        )
    });
    // A place in the line wins, because the stack trace may be missing from the next occurrence.
    let stated = stated.filter(|_| frame.is_none() || !message.contains("/include/c++/"));
    let body = Some(without_header(&text)).filter(|it| !slug(it).is_empty());
    (stated.or(frame.map(str::to_owned)), body.unwrap_or(&text).to_owned())
}

/// The first `file.ext:LINE` in a text, without its directory.
pub fn source_place(text: &str) -> Option<String> {
    text.split(|c: char| !c.is_alphanumeric() && !"_-.:".contains(c)).find_map(|token| {
        let (file, line) = token.split(':').zip(token.split(':').skip(1)).find(|(file, _)| {
            file.rsplit_once('.').is_some_and(|(_, end)| EXTENSIONS.split(' ').any(|it| it == end))
        })?;
        Some(format!("{file}:{}", line.trim_end_matches('.').parse::<u32>().ok()?))
    })
}

/// The place and the text of a Rust panic that the server's own hook has logged. The place comes last.
fn hooked_panic(message: &str) -> Option<(String, &str)> {
    let rest = message.split_once("' panicked ")?.1.trim_start_matches("at ");
    let (text, tail) = rest.strip_prefix('\'')?.rsplit_once('\'')?;
    Some((source_place(tail)?, text))
}

/// The place that a panic hook states in a field. The logger's own is the hook, and the same for every panic.
fn location_field(line: &str) -> Option<String> {
    let (_, rest) = ["location=", "location\":"].iter().find_map(|it| line.rsplit_once(it))?;
    source_place(rest.split_whitespace().next()?)
}

/// Removes a stack trace that is a field of the line. If the message has brackets of its own, removes all fields.
fn without_fields(text: &str) -> &str {
    let message = text.split_once("] [\"").and_then(|(_, rest)| rest.split_once("\"]"));
    let text = message.map_or(text, |it| it.0);
    TRAILING_FIELDS.iter().fold(text, |text, it| text.split(it).next().unwrap_or(text))
}

/// The place of a failed `assert`, and its function and condition.
fn c_assertion(text: &str) -> Option<(Option<String>, String)> {
    // glibc: store: log.c:88: int append(char): Assertion `rc == 0' failed.
    if let Some((head, condition)) = text.split_once(": Assertion ") {
        let place = source_place(head)?;
        let function = head.split_once(&place)?.1.split('(').next()?.rsplit(' ').next()?;
        return Some((Some(place), format!("{function} assertion {condition}")));
    }
    // musl: Assertion failed: rc == 0 (log.c: append: 88)
    let (condition, tail) = text.strip_suffix(')')?.rsplit_once(" (")?;
    let [file, function, line] = tail.split(": ").collect::<Vec<_>>()[..] else { return None };
    Some((Some(source_place(&format!("{file}:{line}"))?), format!("{function} {condition}")))
}

/// Removes what Java, C++ and the sanitizers print around the error itself.
fn without_runtime_words(text: &str) -> &str {
    if let Some((_, rest)) = text.split_once("Exception in thread \"") {
        return rest.split_once('"').map_or(rest, |(_thread, exception)| exception);
    }
    if text.contains("Sanitizer: ") {
        return [" on ", " ("].iter().fold(text, |text, it| text.split(it).next().unwrap_or(text));
    }
    BEFORE_TYPE.iter().find_map(|it| text.split_once(it)).map_or(text, |(_, rest)| rest)
}

/// Whether a word in lower case can be part of a date or a time.
pub fn is_date_word(word: &str) -> bool {
    DATE_WORDS.split(' ').any(|it| it == word)
}

fn has_digit(token: &str) -> bool {
    token.contains(|c: char| c.is_ascii_digit())
}

/// Removes the words of dates. They are capitalized and near a number, unlike the verb "may".
fn without_dates(text: &str) -> String {
    let tokens: Vec<&str> =
        text.split_inclusive([' ', '\t', '"', '=']).filter(|it| *it != " ").collect();
    let kept = tokens.iter().enumerate().map(|(at, token)| {
        let word = token.trim_matches(|c: char| !c.is_alphanumeric());
        let is_date = word.starts_with(char::is_uppercase)
            && is_date_word(&word.to_lowercase())
            && tokens[at.saturating_sub(2)..].iter().take(5).any(|it| has_digit(it));
        if is_date { token.replace(word, "") } else { (*token).to_owned() }
    });
    kept.collect()
}

/// Removes the time, the level and the fields in brackets with which a line starts. One of those
/// fields is usually the thread.
fn without_header(mut text: &str) -> &str {
    loop {
        text = text.trim_start();
        let (token, rest) = text.split_once([' ', '\t']).unwrap_or((text, ""));
        let is_level = LEVELS.split(' ').any(|it| it == token.trim_end_matches(':'));
        text = match text.split_once("] ") {
            Some((_, rest)) if text.starts_with('[') => rest,
            _ if !token.is_empty() && (is_level || slug(token).is_empty()) => rest,
            _ => return text,
        };
    }
}
