//! Reads the words of one line: keywords, names, numbers and times.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::SplitWhitespace;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde::de::value::{Error, StrDeserializer};

use super::error::Mistake;

/// One day, which keeps the sum of all times in a program within what a plan allows.
const TIME_MAX_MS: f64 = 86_400_000.0;
const A_TIME: &str = "a time of up to a day, such as `300ms`, `1.5s`, `40..100ms` or `2 elections`";

/// The shortest and the longest value of a time, in milliseconds.
pub(super) type Time = (u64, u64);

/// What the times of a program refer to.
#[derive(Debug, Default)]
pub(super) struct Times {
    pub(super) election_ms: u64,
    /// The times that `let` has defined.
    pub(super) named: BTreeMap<String, Time>,
}

#[derive(Clone)]
pub(super) struct Words<'a>(Peekable<SplitWhitespace<'a>>);

impl<'a> Words<'a> {
    pub(super) fn new(line: &'a str) -> Self {
        Self(line.split_whitespace().peekable())
    }

    pub(super) fn next(&mut self) -> Option<&'a str> {
        self.0.next()
    }

    pub(super) fn next_if(&mut self, is_it: impl Fn(&str) -> bool) -> Option<&'a str> {
        self.0.next_if(|word| is_it(word))
    }

    /// Skips the next word if it is this one.
    pub(super) fn skip(&mut self, keyword: &str) -> bool {
        self.0.next_if_eq(&keyword).is_some()
    }

    /// Converts the next word. `wanted` describes the words that `convert` accepts.
    pub(super) fn read<T>(
        &mut self,
        wanted: &'static str,
        convert: impl FnOnce(&'a str) -> Option<T>,
    ) -> Result<T, Mistake> {
        let word = self.next();
        word.and_then(convert).ok_or_else(|| Mistake::expected(wanted, word))
    }

    /// Requires a keyword, which is given in backticks.
    pub(super) fn require(&mut self, keyword: &'static str) -> Result<(), Mistake> {
        self.read(keyword, |word| (word == keyword.trim_matches('`')).then_some(()))
    }

    pub(super) fn end(&mut self) -> Result<(), Mistake> {
        self.next().map_or(Ok(()), |word| Err(Mistake::expected("the end of the line", Some(word))))
    }

    pub(super) fn name(&mut self) -> Result<&'a str, Mistake> {
        self.read("a name of letters, digits and hyphens", |word| is_name(word).then_some(word))
    }

    pub(super) fn number(&mut self) -> Result<u64, Mistake> {
        self.read("a whole number", |word| word.parse().ok())
    }

    pub(super) fn time(&mut self, times: &Times) -> Result<Time, Mistake> {
        let word = self.read(A_TIME, Some)?;
        if let Some(time) = times.named.get(word) {
            return Ok(*time);
        }
        let (range, unit) = word.split_at(word.find(char::is_alphabetic).unwrap_or(word.len()));
        let unit_ms = match if unit.is_empty() { self.next() } else { Some(unit) } {
            Some("ms") => 1,
            Some("s") => 1_000,
            Some("election" | "elections") => times.election_ms,
            _ => return Err(Mistake::expected(A_TIME, Some(word))),
        };
        let to_ms = |number: &str| {
            let ms = number.parse::<f64>().ok()? * unit_ms as f64;
            (0.0..=TIME_MAX_MS).contains(&ms).then_some(ms.round() as u64)
        };
        let (from, to) = range.split_once("..").unwrap_or((range, range));
        match to_ms(from).zip(to_ms(to)) {
            Some((from, to)) if from > to => {
                Err(Mistake::expected("a range with the shorter time first", Some(word)))
            }
            time => time.ok_or_else(|| Mistake::expected(A_TIME, Some(word))),
        }
    }
}

pub(super) fn is_name(word: &str) -> bool {
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || it == '-' || it == '_';
    word.len() <= 100
        && word.starts_with(|it: char| it.is_ascii_alphabetic())
        && word.chars().all(is_allowed)
}

/// The word for a role, an event or a load. It is the same as in `plan.json`.
pub(super) fn word_for(value: &impl Serialize) -> String {
    serde_json::json!(value).as_str().unwrap_or_default().to_owned()
}

/// The inverse of [`word_for`]. `kind` names the values in an error.
pub(super) fn one_of<T: Serialize + DeserializeOwned>(
    kind: &'static str,
    word: &str,
    all: &[T],
) -> Result<T, Mistake> {
    T::deserialize(StrDeserializer::new(word)).map_err(|_: Error| {
        let known: Vec<String> = all.iter().map(word_for).collect();
        Mistake::unknown(kind, word, &Vec::from_iter(known.iter().map(String::as_str)))
    })
}
