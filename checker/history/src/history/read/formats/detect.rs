//! Detects the format of a history from its beginning, and splits texts that do not have one event
//! per line: arrays, pretty-printed events, or several events on a line.
//!
//! Such a text is held in memory as a whole, but its events are parsed one at a time.

use memchr::{memchr_iter, memrchr};

use super::comments::{after_comments, comment_length};
use crate::history::read::entry::KeyLayout;
use crate::history::read::error::{ParseError, ParseProblem};
use crate::history::read::line::{Chunk, LineError};
use crate::history::read::unused::Unused;
use crate::options::Format;

pub(crate) struct Notation {
    /// Skips separators from an offset, and returns the offset of the next content.
    pub(crate) skip: fn(&str, usize) -> Result<usize, ParseError>,
    /// Parses the event at an offset, and returns the offset of its end.
    pub(crate) event: fn(&mut Chunk, &str, usize) -> Result<usize, ParseError>,
}

pub(crate) const JSON: Notation = Notation { skip, event };

pub(crate) fn utf8(bytes: &[u8]) -> Result<&str, ParseError> {
    std::str::from_utf8(bytes).map_err(|error| ParseProblem::NotUtf8.at(error.valid_up_to()))
}

/// Is called before each event, with its offset. An error stops the parser.
type MayGoOn<'a> = dyn FnMut(&Chunk, usize) -> Result<(), ParseProblem> + 'a;

pub(crate) fn parse(
    bytes: &[u8],
    keys: KeyLayout,
    notation: &Notation,
    may_go_on: &mut MayGoOn<'_>,
) -> Chunk {
    let mut chunk = Chunk::new(keys);
    let taken = utf8(bytes).and_then(|text| take(&mut chunk, text, notation, may_go_on));
    if let Err(ParseError { offset, problem }) = taken {
        let (line, column) = LineCounter::new(bytes).locate(offset);
        chunk.error = Some(LineError { line, column, message: problem.to_string() });
    }
    chunk
}

/// This many events are enough to decide whether values contain keys.
const KEY_EVIDENCE_EVENTS: u32 = 1000;

fn take(
    chunk: &mut Chunk,
    text: &str,
    notation: &Notation,
    may_go_on: &mut MayGoOn<'_>,
) -> Result<(), ParseError> {
    let mut counter = LineCounter::new(text.as_bytes());
    // The closing bracket of the enclosing list, and the offset of its opening bracket.
    let (mut at, mut list) = (0, None);
    loop {
        // If values contain keys, the text will be parsed again, so stop here.
        let keys = chunk.key_layout;
        if chunk.positions == KEY_EVIDENCE_EVENTS && keys.after(chunk.key_evidence, false) != keys {
            return Ok(());
        }
        at = (notation.skip)(text, at)?;
        match (text.as_bytes().get(at), list) {
            (None, None) => return Ok(()),
            (None, Some((_, opened_at))) => {
                return Err(ParseProblem::UnclosedBracket.at(opened_at));
            }
            (Some(b'['), None) => (list, at) = (Some((b']', at)), at + 1),
            (Some(b'('), None) => (list, at) = (Some((b')', at)), at + 1),
            (Some(&byte), Some((close, _))) if byte == close => (list, at) = (None, at + 1),
            _ => {
                may_go_on(chunk, at).map_err(|problem| problem.at(at))?;
                chunk.positions += 1;
                chunk.location = Some(counter.locate(at));
                at = (notation.event)(chunk, text, at)?;
            }
        }
    }
}

/// Missing or extra commas do not change the events, so they are tolerated.
fn skip(text: &str, at: usize) -> Result<usize, ParseError> {
    let between = |byte: &u8| byte.is_ascii_whitespace() || *byte == b',';
    Ok(at + text.as_bytes()[at..].iter().take_while(|byte| between(byte)).count())
}

fn event(chunk: &mut Chunk, text: &str, at: usize) -> Result<usize, ParseError> {
    if let Some(length) = comment_length(&text.as_bytes()[at..]) {
        chunk.ignore(Unused::Comment, "");
        return Ok(at + length);
    }
    if text.as_bytes()[at] != b'{' {
        return Err(ParseProblem::ExpectedObject.at(at));
    }
    let length =
        length(&text.as_bytes()[at..]).ok_or_else(|| ParseProblem::UnclosedObject.at(at))?;
    let event = &text.as_bytes()[at..at + length];
    chunk.line(event).map_err(|error| ParseError { offset: at + error.offset, ..error })?;
    Ok(at + length)
}

/// The length of the string or bracketed value at the start of `bytes`. Returns `None` if it is not
/// closed.
pub(crate) fn length(bytes: &[u8]) -> Option<usize> {
    let (mut depth, mut in_string, mut is_escaped) = (0_usize, false, false);
    for (offset, &byte) in bytes.iter().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' if in_string => is_escaped = true,
            b'"' => in_string = !in_string,
            _ if in_string => {}
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth = depth.saturating_sub(1),
            _ => continue,
        }
        if depth == 0 && !in_string {
            return Some(offset + 1);
        }
    }
    None
}

/// Converts increasing byte offsets to lines and columns.
#[derive(Debug)]
pub(crate) struct LineCounter<'a> {
    bytes: &'a [u8],
    at: usize,
    line: usize,
    begin: usize,
}

impl<'a> LineCounter<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        LineCounter { bytes, at: 0, line: 1, begin: 0 }
    }

    /// The line and column of an offset, both from 1. Offsets must not decrease between calls.
    pub(crate) fn locate(&mut self, at: usize) -> (u32, u32) {
        let at = at.min(self.bytes.len()).max(self.at);
        let between = &self.bytes[self.at..at];
        self.line += memchr_iter(b'\n', between).count();
        if let Some(end) = memrchr(b'\n', between) {
            self.begin = self.at + end + 1;
        }
        self.at = at;
        let number = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        (number(self.line), number(at - self.begin + 1))
    }
}

/// How many bytes are inspected. This is enough for a Jepsen log that starts by printing the whole
/// test.
pub(crate) const PEEK_BYTES: u64 = 1 << 20;

/// A log line contains a log level or an event type.
const LEVELS: [&[u8]; 5] = [b"INFO", b"WARN", b"ERROR", b"DEBUG", b"TRACE"];
const KINDS: [&[u8]; 4] = [b":invoke", b":ok", b":fail", b":info"];

/// Detects the format from the first line that has content.
pub(crate) fn format(start: &[u8]) -> Format {
    // In EDN, `#` begins a tag, so it is a comment only if JSON follows.
    let content = after_comments(start);
    let list = content.strip_prefix(b"[").map(after_comments);
    let object = list.unwrap_or(content).strip_prefix(b"{");
    if object.is_some_and(|it| it.trim_ascii_start().starts_with(b"\"")) {
        return if list.is_none() && is_a_line(content) { Format::Jsonl } else { Format::Json };
    }
    let Some((line, rest)) = first(start) else { return Format::Jsonl };
    let has = |line: &[u8], known: &[&[u8]]| {
        line.split(u8::is_ascii_whitespace).any(|word| known.contains(&word))
    };
    let is_of_log = |line: &[u8]| has(line, &LEVELS) || has(line, &KINDS);
    let mut inside = rest[1..].iter().filter(|byte| !byte.is_ascii_whitespace());
    match (rest[0], inside.next()) {
        // An EDN map has keywords where JSON has strings.
        (b'{', Some(b':')) => Format::Edn,
        (b'{', _) if is_a_line(rest) => Format::Jsonl,
        (b'{', _) => Format::Json,
        (b'[', _) if has(line, &LEVELS) || has_log_prefix(line) => Format::Log,
        (b'0'..=b'9', _) if has_log_prefix(line) => Format::Log,
        (b'[', Some(b']')) => Format::Json,
        (b'[', Some(b'{')) if matches!(inside.next(), Some(b'"' | b'}')) => Format::Json,
        (b'[' | b'(' | b'#', _) => Format::Edn,
        // A log that starts with a preamble.
        _ if start.split(|&byte| byte == b'\n').any(is_of_log) => Format::Log,
        // For an unknown format, the JSON Lines reader gives the clearest error.
        _ => Format::Jsonl,
    }
}

/// Whether a line begins like a log line: with a date, a time, or a label in square brackets.
fn has_log_prefix(line: &[u8]) -> bool {
    let digits = line.iter().take_while(|byte| byte.is_ascii_digit()).count();
    match line {
        [b'[', first, ..] if first.is_ascii_alphanumeric() => {
            length(line).is_some_and(|length| !line[length..].trim_ascii().is_empty())
        }
        _ => matches!((digits, line.get(digits)), (4, Some(b'-' | b'/')) | (2, Some(b':'))),
    }
}

/// Whether the text must be parsed as a whole rather than line by line.
pub(crate) fn is_whole(format: Format, start: &[u8]) -> bool {
    let is_list = || first(start).is_some_and(|(line, _)| matches!(line[0], b'[' | b'('));
    format == Format::Json || format == Format::Edn && is_list()
}

/// The first line that is neither blank nor a comment, and the text from that line on.
fn first(start: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut rest = start.trim_ascii_start();
    while rest.first() == Some(&b';') {
        let end = memchr::memchr(b'\n', rest).unwrap_or(rest.len());
        rest = rest[end..].trim_ascii_start();
    }
    let line = rest.split(|&byte| byte == b'\n').next()?;
    (!line.is_empty()).then_some((line, rest))
}

/// Whether the object at the start of `rest` is alone on its line. A line that is too long to see
/// its end is assumed to be.
fn is_a_line(rest: &[u8]) -> bool {
    let end = memchr::memchr(b'\n', rest);
    let line = &rest[..end.unwrap_or(rest.len())];
    length(line).map_or(end.is_none(), |length| line[length..].trim_ascii().is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_each_format() {
        for (text, known, is_one_piece) in [
            (r#"{"process":0}"#, Format::Jsonl, false),
            ("\n\n  {\"process\":0}", Format::Jsonl, false),
            ("{\"process\":0}  \n{", Format::Jsonl, false),
            ("{\"process\":", Format::Jsonl, false),
            ("{\n  \"process\": 0\n}", Format::Json, true),
            ("{\"process\":0} {\"process\":1}", Format::Json, true),
            (" [\n{ \"process\":0}", Format::Json, true),
            ("[]", Format::Json, true),
            ("{:process 0, :type :invoke}", Format::Edn, false),
            ("{ \n:process 0}", Format::Edn, false),
            ("; a comment\n[{:process 0}", Format::Edn, true),
            ("#jepsen.history.Op{:process 0}", Format::Edn, false),
            ("INFO  jepsen.util - 0\t:invoke\t:read\tnil", Format::Log, false),
            ("[2026-04-11T10:00:00Z INFO  app] 0 :invoke :read nil", Format::Log, false),
            (
                "2026-04-11 10:00:00,001{GMT}\tINFO\t[main] jepsen.core: Running test:",
                Format::Log,
                false,
            ),
            ("0 :invoke :read nil", Format::Log, false),
            ("[2026-04-11 10:00:00] Running test", Format::Log, false),
            ("[main] Running test", Format::Log, false),
            ("10:00:00 Running test", Format::Log, false),
            ("garbage", Format::Jsonl, false),
            ("", Format::Jsonl, false),
        ] {
            let found = format(text.as_bytes());
            assert_eq!((found, is_whole(found, text.as_bytes())), (known, is_one_piece), "{text}");
        }
    }
}
