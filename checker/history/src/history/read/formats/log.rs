//! Reads histories in Jepsen's log format, which Knossos and Porcupine also use:
//!
//! ```text
//! INFO  jepsen.util - 0  :invoke  :read  nil
//! INFO  jepsen.util - 0  :ok      :read  3
//! ```
//!
//! A line is an event if it has a process, a type, a function and a value, in this order. All other
//! lines, including the nemesis's, are skipped, and a note counts those with part of an event. A `fail` or `info` may end with an error such as
//! `:timed-out`.
//!
//! After a failure, old versions of Jepsen print the events again, without the logger's prefix. So a log with
//! such an analysis is read again, without the bare events.

use std::ops::Range;

use serde_json::Value as Json;

use super::edn;
use crate::event::EventType;
use crate::history::operation::Function;
use crate::history::read::entry::Entry;
use crate::history::read::error::{ParseError, ParseProblem};
use crate::history::read::line::Chunk;
use crate::history::read::unused::Unused;

/// Jepsen prints this before it repeats the events.
const ANALYSIS: &[u8] = b"Linearizable prefix was";

/// Like [`line`](fn@line), but skips an event without the logger's prefix.
pub(crate) fn prefixed_line(chunk: &mut Chunk, text: &[u8]) -> Result<(), ParseError> {
    if event_in(text).is_some_and(|it| it.is_bare) {
        chunk.ignore(Unused::BareEvent, "");
        return Ok(());
    }
    line(chunk, text)
}

pub(crate) fn line(chunk: &mut Chunk, line: &[u8]) -> Result<(), ParseError> {
    let Some(found) = event_in(line) else {
        chunk.has_analysis |= memchr::memmem::find(line, ANALYSIS).is_some();
        if is_part_of_event(line) {
            chunk.ignore(Unused::LogLine, "");
        }
        return Ok(());
    };
    let offset = found.rest;
    let rest =
        std::str::from_utf8(&line[offset..]).map_err(|_| ParseProblem::NotUtf8.at(offset))?;
    let mut reader = edn::Reader::new(rest, 0);
    let mut value = reader.next().map_err(|error| ParseError { offset, ..error })?;
    // An error such as `:timed-out` follows the value, or replaces it.
    let mut failure = failure(reader.rest());
    let has_failed = matches!(found.kind, EventType::Fail | EventType::Info);
    if has_failed && failure.is_none() && rest.starts_with(':') {
        failure = value.take();
    }
    let event = Entry {
        process: found.process,
        kind: found.kind,
        f: found.function.into(),
        value: Some(value.unwrap_or_default()),
        error: failure,
        ..Entry::default()
    };
    chunk.entry(event).map_err(|error| ParseProblem::Event(error).at(offset))
}

/// The error in the text that follows a value: one EDN value, or else all of the text.
fn failure(text: &str) -> Option<Json> {
    if text.is_empty() {
        return None;
    }
    let mut reader = edn::Reader::new(text, 0);
    match (reader.next(), reader.next()) {
        (Ok(value), Ok(None)) => value,
        _ => Some(text.trim().into()),
    }
}

/// Whether a line that is not an event has a client's number before a type, or a type other than
/// `:info` before a function.
fn is_part_of_event(line: &[u8]) -> bool {
    let words: Vec<&[u8]> = words(line).into_iter().map(|word| &line[word]).collect();
    let is_suspect = |at: usize| {
        let before = at.checked_sub(1).map_or(&b""[..], |before| words[before]);
        let has_client = !before.is_empty() && before.iter().all(u8::is_ascii_digit);
        let has_function = words.get(at + 1).is_some_and(|next| next.starts_with(b":"));
        // Jepsen also logs events as maps, in its analysis.
        let is_other = before == b":nemesis" || before.ends_with(b":type");
        match words[at].strip_prefix(b":").and_then(EventType::of_word) {
            Some(EventType::Info) => has_client,
            Some(_) => has_client || has_function && !is_other,
            None => false,
        }
    };
    (0..words.len()).any(is_suspect)
}

/// The text after the process, type and function. Returns `None` if the line is not an event.
pub(crate) fn value(line: &[u8]) -> Option<&[u8]> {
    event_in(line).map(|found| line[found.rest..].trim_ascii())
}

struct LogEvent<'a> {
    process: Json,
    kind: EventType,
    function: &'a str,
    /// Whether the line begins with the process.
    is_bare: bool,
    /// The offset of the value.
    rest: usize,
}

fn event_in(line: &[u8]) -> Option<LogEvent<'_>> {
    let words = words(line);
    let text = |index: usize| std::str::from_utf8(&line[words.get(index)?.clone()]).ok();
    let kind = |index: usize| EventType::of_word(text(index)?.strip_prefix(':')?.as_bytes());
    let index = (0..words.len()).find(|&index| kind(index).is_some())?;
    let name = text(index.checked_sub(1)?)?;
    let function = text(index + 1)?.strip_prefix(':')?;
    let is_known = function == "txn" || Function::from_name(function.as_bytes()).is_some();
    let process = match name.parse::<u64>() {
        Ok(number) => number.into(),
        Err(_) if name == ":nemesis" || !is_known => return None,
        Err(_) => name.into(),
    };
    let rest = words.get(index + 2).map_or(line.len(), |word| word.start);
    Some(LogEvent { process, kind: kind(index)?, function, is_bare: index == 1, rest })
}

/// The byte range of each word in a line.
fn words(line: &[u8]) -> Vec<Range<usize>> {
    let mut end = 0;
    let word = |word: &[u8]| {
        let start = end;
        end += word.len() + 1;
        start..start + word.len()
    };
    line.split(u8::is_ascii_whitespace).map(word).filter(|word| !word.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::read::entry::KeyLayout;

    #[test]
    fn reads_events_and_skips_other_lines() {
        let text = "INFO  jepsen.util - 0\t:invoke\t:cas\t[1 2]\n\
                    INFO  jepsen.core - nemesis done\n\
                    INFO  jepsen.util - :nemesis\t:info\t:start\tnil\n\
                    INFO  jepsen.util - 0\t:info\t:cas\t:timed-out\n\
                    INFO  jepsen.util - 1\t:ok\t:read\t7\n";
        let chunk = Chunk::from_lines(text.as_bytes(), KeyLayout::Unsure, line);
        assert!(chunk.error.is_none(), "{:?}", chunk.error);
        assert_eq!(chunk.positions, 5);
        let events: Vec<_> =
            chunk.events.iter().map(|event| (event.position, event.function, event.kind)).collect();
        assert_eq!(
            events,
            [
                (1, Function::Cas, EventType::Invoke),
                (4, Function::Cas, EventType::Info),
                (5, Function::Read, EventType::Ok),
            ]
        );
        assert!(chunk.events[1].has_error);
        assert_eq!(chunk.events[2].value.number(), Some(7));
    }

    #[test]
    fn a_bad_value_is_an_error_with_its_location() {
        let chunk = Chunk::from_lines(b"0 :invoke :cas [1 2", KeyLayout::Unsure, line);
        let error = chunk.error.unwrap();
        assert_eq!((error.line, error.column), (1, 16));
    }
}
