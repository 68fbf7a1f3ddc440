//! Reads Jepsen's `history.edn`, which has one EDN map per event.
//!
//! Values are converted to JSON, so that events are handled as in the JSON formats. The reader
//! supports the EDN that histories use: nil, booleans, numbers, strings, keywords, symbols, lists,
//! vectors, sets, maps, tagged values (the tag is dropped), metadata, comments and discards.
//!
//! A value tagged `#jepsen.independent/tuple` contains its key. For untagged values,
//! [`crate::history::read::entry`] decides. An event can also have a `:key` field.

use std::borrow::Cow;

use serde::Deserialize;
use serde::de::value::MapDeserializer;
use serde_json::{Value as Json, json};

use super::detect::{Notation, utf8};
use crate::history::read::entry::{Entry, KeyLayout, is_known, word};
use crate::history::read::error::{ParseError, ParseProblem};
use crate::history::read::line::Chunk;
use crate::history::steps;

/// The maximum nesting depth, so that a file full of brackets cannot overflow the stack.
const DEPTH_MAX: usize = 64;

pub(crate) const NOTATION: Notation = Notation { skip, event };

fn event(chunk: &mut Chunk, text: &str, at: usize) -> Result<usize, ParseError> {
    let mut reader = Reader::new(text, at);
    while reader.passes_tag()? {
        reader.skip()?;
    }
    if reader.peek() != Some(b'{') {
        return Err(ParseProblem::ExpectedMap.at(at));
    }
    let mut fields = reader.fields()?;
    let tag = |value_at: usize| Reader::new(text, value_at).token();
    let has_key = fields.iter().any(|(name, value_at, _)| {
        name == "value" && text[*value_at..].starts_with('#') && tag(*value_at).ends_with("tuple")
    });
    let names = fields.iter().map(|(name, ..)| name);
    let unknown = names.filter(|name| !is_known(name)).cloned().collect();
    // Deserializing would copy the value, which may be large.
    let value = fields.iter_mut().find(|(name, ..)| name == "value").map(|(.., it)| it.take());
    let fields = fields.into_iter().map(|(name, _, value)| match &*name {
        // The JSON format wraps this field, to distinguish null from a missing field.
        "saw" => (name, json!({ "is": value })),
        _ => (name, value),
    });
    let mut entry = Entry::deserialize(MapDeserializer::new(fields))
        .map_err(|error| ParseProblem::Fields(error).at(at))?;
    (entry.value, entry.unknown) = (value, unknown);
    if has_key && !entry.is_grouped() {
        entry.take_key(KeyLayout::InValues);
    }
    chunk.entry(entry).map_err(|error| ParseProblem::Event(error).at(at))?;
    Ok(reader.at)
}

pub(crate) fn line(chunk: &mut Chunk, line: &[u8]) -> Result<(), ParseError> {
    let text = utf8(line)?;
    let at = skip(text, 0)?;
    let end = if at == text.len() { at } else { skip(text, event(chunk, text, at)?)? };
    if end == text.len() { Ok(()) } else { Err(ParseProblem::TrailingText.at(end)) }
}

fn skip(text: &str, at: usize) -> Result<usize, ParseError> {
    let mut reader = Reader::new(text, at);
    reader.skip()?;
    Ok(reader.at)
}

pub(crate) struct Reader<'a> {
    text: &'a str,
    at: usize,
    depth: usize,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(text: &'a str, at: usize) -> Self {
        Reader { text, at, depth: 0 }
    }

    pub(crate) fn next(&mut self) -> Result<Option<Json>, ParseError> {
        self.skip()?;
        if self.at >= self.text.len() { Ok(None) } else { self.value().map(Some) }
    }

    /// The text that has not been read yet.
    #[inline]
    pub(crate) fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    #[inline]
    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    fn error<T>(&self, problem: ParseProblem) -> Result<T, ParseError> {
        Err(problem.at(self.at))
    }

    /// Skips whitespace, commas, comments and discarded values.
    #[inline]
    fn skip(&mut self) -> Result<(), ParseError> {
        // A quick test: everything that is skipped starts with one of these bytes, and little else
        // does.
        match self.peek() {
            Some(..=b',' | b';') => self.skip_all(),
            _ => Ok(()),
        }
    }

    fn skip_all(&mut self) -> Result<(), ParseError> {
        loop {
            let rest = &self.text.as_bytes()[self.at..];
            match rest {
                [byte, ..] if byte.is_ascii_whitespace() || *byte == b',' => self.at += 1,
                [b';', ..] => self.at += memchr::memchr(b'\n', rest).unwrap_or(rest.len()),
                [b'#', b'_', ..] => {
                    self.at += 2;
                    self.value()?;
                }
                _ => return Ok(()),
            }
        }
    }

    /// Skips a tag or metadata in front of a value. Returns false if there is none.
    fn passes_tag(&mut self) -> Result<bool, ParseError> {
        match &self.text.as_bytes()[self.at..] {
            [b'^', ..] => {
                self.at += 1;
                self.value()?;
            }
            // A set, a regular expression, or a symbolic value such as `##NaN`.
            [b'#', b'{' | b'"' | b'#', ..] => return Ok(false),
            [b'#', ..] if self.token() == "#" => {
                return self.error(ParseProblem::ExpectedTag);
            }
            [b'#', ..] => {}
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn value(&mut self) -> Result<Json, ParseError> {
        if self.depth > DEPTH_MAX {
            return self.error(ParseProblem::TooDeep(DEPTH_MAX));
        }
        self.depth += 1;
        self.skip()?;
        let value = match self.peek() {
            None => return self.error(ParseProblem::ExpectedValue),
            Some(b'#' | b'^') if self.passes_tag()? => self.value()?,
            Some(b'"') => Json::from(self.string()?),
            Some(b'[') => self.members(b']')?.into(),
            Some(b'(') => self.members(b')')?.into(),
            Some(b'{') => {
                self.fields()?.into_iter().map(|(name, _, value)| (name, value)).collect()
            }
            Some(b'#') => {
                self.at += 1;
                match self.peek() {
                    Some(b'{') => {
                        // Sort the members, so that equal sets become equal lists.
                        let mut members = self.members(b'}')?;
                        members.sort_by_cached_key(Json::to_string);
                        members.into()
                    }
                    // A regular expression becomes a string.
                    Some(b'"') => self.string()?.into(),
                    // `##NaN`, `##Inf`.
                    _ => self.token().into(),
                }
            }
            Some(b']' | b')' | b'}') => return self.error(ParseProblem::UnopenedBracket),
            Some(_) => self.atom()?,
        };
        self.depth -= 1;
        Ok(value)
    }

    /// Parses the members of the collection that starts here.
    fn members(&mut self, close: u8) -> Result<Vec<Json>, ParseError> {
        let (opened_at, mut members) = (self.at, Vec::new());
        self.at += 1;
        while self.has_next(close, opened_at)? {
            members.push(self.value()?);
            if members.len() > steps::STEPS_MAX && steps::parts(&members[0]).is_some() {
                return Err(ParseProblem::TooManySteps.at(opened_at));
            }
        }
        Ok(members)
    }

    /// Parses the map that starts here. Returns each name with the offset of its value and the
    /// value.
    fn fields(&mut self) -> Result<Vec<(Cow<'a, str>, usize, Json)>, ParseError> {
        let (opened_at, mut fields) = (self.at, Vec::new());
        self.at += 1;
        while self.has_next(b'}', opened_at)? {
            let name = match self.peek() {
                // Almost all keys are keywords.
                Some(b':') => Cow::Borrowed(&self.token()[1..]),
                Some(b'"') => self.string()?,
                // JSON keys must be strings.
                _ => Cow::Owned(word(&self.value()?).into_owned()),
            };
            if !self.has_next(b'}', opened_at)? {
                return Err(ParseProblem::KeyWithoutValue.at(opened_at));
            }
            fields.push((name, self.at, self.value()?));
        }
        Ok(fields)
    }

    /// Moves to the next member of a collection. Returns false after consuming the closing bracket.
    #[inline]
    fn has_next(&mut self, close: u8, opened_at: usize) -> Result<bool, ParseError> {
        self.skip()?;
        match self.peek() {
            None => Err(ParseProblem::UnclosedBracket.at(opened_at)),
            Some(byte) if byte == close => {
                self.at += 1;
                Ok(false)
            }
            Some(_) => Ok(true),
        }
    }

    fn string(&mut self) -> Result<Cow<'a, str>, ParseError> {
        let opened_at = self.at;
        self.at += 1;
        let mut text = Cow::Borrowed("");
        loop {
            let rest = &self.text[self.at..];
            let Some(plain) = memchr::memchr2(b'"', b'\\', rest.as_bytes()) else {
                self.at = opened_at;
                return self.error(ParseProblem::UnclosedString);
            };
            text += &rest[..plain];
            self.at += plain + 1;
            if rest.as_bytes()[plain] == b'"' {
                return Ok(text);
            }
            text.to_mut().push(self.escape()?);
        }
    }

    fn escape(&mut self) -> Result<char, ParseError> {
        let escaped = self.text[self.at..].chars().next();
        self.at += escaped.map_or(0, char::len_utf8);
        match escaped {
            Some('n') => Ok('\n'),
            Some('t') => Ok('\t'),
            Some('r') => Ok('\r'),
            Some('u') => {
                let digits = self.text.get(self.at..self.at + 4);
                let code = digits.and_then(|digits| u32::from_str_radix(digits, 16).ok());
                self.at += digits.map_or(0, str::len);
                match code.and_then(char::from_u32) {
                    Some(character) => Ok(character),
                    None => self.error(ParseProblem::InvalidEscape),
                }
            }
            Some(other) => Ok(other),
            None => self.error(ParseProblem::UnclosedString),
        }
    }

    #[inline]
    fn token(&mut self) -> &'a str {
        let rest = &self.text[self.at..];
        let ends = |byte: u8| {
            let is_bracket = matches!(byte, b'(' | b')' | b'[' | b']' | b'{' | b'}');
            // This must agree with `skip`, or the reader would loop forever on a separator.
            is_bracket || byte.is_ascii_whitespace() || matches!(byte, b'"' | b',' | b';')
        };
        let length = rest.bytes().position(ends).unwrap_or(rest.len());
        self.at += length;
        &rest[..length]
    }

    fn atom(&mut self) -> Result<Json, ParseError> {
        let start = self.at;
        let token = self.token();
        match token.as_bytes() {
            [b':', ..] => return Ok(token[1..].into()),
            [b'0'..=b'9', ..] | [b'-' | b'+', b'0'..=b'9', ..] => {}
            b"nil" => return Ok(Json::Null),
            b"true" | b"false" => return Ok((token == "true").into()),
            _ => return Ok(token.into()),
        }
        let number = || token.trim_end_matches('M').parse::<f64>().ok().map(Json::from);
        whole_number(token)
            .or_else(number)
            .ok_or_else(|| ParseProblem::NotNumber(token.to_owned()).at(start))
    }
}

/// Parses a Clojure integer or ratio. Ratios, and integers beyond 64 bits, become strings. That is
/// sufficient because they are only compared, never added.
fn whole_number(token: &str) -> Option<Json> {
    let digits = token.strip_prefix(['-', '+']).unwrap_or(token);
    let has_prefix = digits.len() > 1 && digits.starts_with('0');
    if let Some(number) = token.parse::<i64>().ok().filter(|_| !has_prefix) {
        return Some(number.into());
    }
    let sign = if token.starts_with('-') { "-" } else { "" };
    if let Some((above, below)) = digits.split_once('/') {
        let is_of_digits = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
        let is_ratio = [above, below].iter().all(|part| !part.is_empty() && is_of_digits(part));
        return is_ratio.then(|| format!("{sign}{above}/{below}").into());
    }
    let digits = digits.strip_suffix('N').unwrap_or(digits);
    let (radix, digits) = match digits.split_once(['r', 'R']) {
        Some((radix, digits)) => {
            (radix.parse().ok().filter(|radix| (2..=36).contains(radix))?, digits)
        }
        None => match digits.as_bytes() {
            [b'0', b'x' | b'X', ..] => (16, &digits[2..]),
            [b'0', _, ..] => (8, &digits[1..]),
            _ => (10, digits),
        },
    };
    if digits.is_empty() || !digits.chars().all(|digit| digit.is_digit(radix)) {
        return None;
    }
    let plain = format!("{sign}{digits}");
    Some(match i64::from_str_radix(&plain, radix) {
        Ok(number) => number.into(),
        Err(_) if radix == 10 => plain.into(),
        Err(_) => token.into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::read::formats::detect::parse;
    use crate::history::value::Value;

    fn read(text: &str) -> Chunk {
        parse(text.as_bytes(), KeyLayout::Unsure, &NOTATION, &mut |_, _| Ok(()))
    }

    #[test]
    fn reads_every_kind_of_edn_value() {
        let text = r##"{:a [1 -2 3N 1.5 "x\n\u0041" :k/w sym], #_ignored :b #{2 1 [3]}, ; comment
                       :c #inst "2026" :d nil :e (true false), 7 {nil 1, [8] ##NaN}, :f #"[a-z]"}"##;
        let edn = Reader::new(text, 0).next().unwrap().unwrap();
        assert_eq!(
            edn,
            json!({"a": [1, -2, 3, 1.5, "x\nA", "k/w", "sym"], "b": [1, 2, [3]], "c": "2026", "d": null,
                   "e": [true, false], "7": {"null": 1, "[8]": "#NaN"}, "f": "[a-z]"})
        );
    }

    #[test]
    fn lines_and_whole_texts_hold_the_same_events() {
        let lines = "{:process 0, :type :invoke, :f :read, :value [7 nil], :time 5}\n\
                     {:process :nemesis, :type :info, :f :start}\n\
                     #some.Record{:process 0, :type :ok, :f :read, :value [7 3], :time 9, :term 4}\n";
        assert_eq!(read(lines).key_evidence.with_key, 1);
        let tagged = lines.replace("[7", "#jepsen.independent/tuple [7");
        for (text, keys) in [(lines, KeyLayout::InValues), (&tagged, KeyLayout::Apart)] {
            let vector = format!("[{text}]");
            let chunks = [
                Chunk::from_lines(text.as_bytes(), keys, line),
                parse(text.as_bytes(), keys, &NOTATION, &mut |_, _| Ok(())),
                parse(vector.as_bytes(), keys, &NOTATION, &mut |_, _| Ok(())),
            ];
            for chunk in chunks {
                assert!(chunk.error.is_none(), "{:?}", chunk.error);
                assert_eq!((chunk.events.len(), chunk.nemesis.len()), (2, 1));
                assert_eq!(chunk.keys.text(0), "7");
                let last = chunk.events[1];
                assert_eq!((last.value.number(), last.term), (Some(3), 4));
                assert_eq!((last.position, last.time_ns), (3, 9));
            }
        }
    }

    #[test]
    fn a_cas_that_saw_nil_differs_from_one_that_saw_nothing() {
        let saw = |more| read(&format!("{{:process 0 :type :fail :f :cas {more}}}")).events[0].saw;
        assert_eq!((saw(":saw nil"), saw("")), (Value::NIL, Value::UNTOLD));
    }

    #[test]
    fn errors_have_line_and_column() {
        for (text, location, what) in [
            (
                "{:process 0 :type :invoke :f :read}\n{:process 0 :value [}",
                (2, 21),
                "unexpected closing bracket",
            ),
            ("{:process 0 :type :began :f :read}", (1, 1), "unknown variant `began`"),
            (" {:type :invoke :f :read}", (1, 2), "missing field `process`"),
            ("{:process 0 :type}", (1, 1), "a key without a value"),
            ("{:process 0 :type :invoke :f \"read}", (1, 30), "this string is never closed"),
        ] {
            let error = read(text).error.unwrap();
            assert_eq!((error.line, error.column), location, "{}", error.message);
            assert!(error.message.contains(what), "{}", error.message);
        }
    }

    #[test]
    fn deep_nesting_is_an_error_and_not_a_crash() {
        for opening in
            ["[", "#_", "#a ", "#_[", "[#_", "#_{", "{#_", "(#_", "#{#_", "#a [#_", "{", "^"]
        {
            let text = format!("{{:value {}", opening.repeat(100_000));
            let error = read(&text).error.expect(opening);
            assert!(error.message.contains("nested deeper"), "{opening}: {}", error.message);
        }
    }

    #[test]
    fn every_way_to_write_a_whole_number_is_read() {
        for (token, number) in [
            ("0", 0),
            ("-7", -7),
            ("+7", 7),
            ("7N", 7),
            ("0x7f8F", 0x7f8f),
            ("-0xff", -255),
            ("017", 15),
            ("2r101", 5),
            ("36rZ", 35),
            ("-9223372036854775808", i64::MIN),
        ] {
            assert_eq!(whole_number(token), Some(json!(number)), "{token}");
        }
        let word = |text: &str| Some(json!(text));
        assert_eq!(
            whole_number("123456789012345678901234567890N"),
            word("123456789012345678901234567890")
        );
        assert_eq!(whole_number("9223372036854775808"), word("9223372036854775808"));
        assert_eq!(whole_number("-1/3"), word("-1/3"));
        for token in ["0x", "0xfg", "08", "1/", "/3", "1/x", "1r0", "99r1", "1.5", "12a"] {
            assert_eq!(whole_number(token), None, "{token}");
        }
    }
}
