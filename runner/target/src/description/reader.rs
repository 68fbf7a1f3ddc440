//! Reads and validates single values of a target file, so that each error points at its source.

use std::collections::BTreeMap;
use std::ops::Range;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::flaw::{Flaw, quoted, those_there_are};
use super::notation::{Arguments, Pattern, split};
use crate::node::Place;
use crate::template::{List, Scope, Template, Vocabulary};

/// A TOML value with its location.
pub(super) type Value<'t> = Spanned<DeValue<'t>>;

/// The file being parsed, and the names that its placeholders can use.
pub(super) struct Reader<'t> {
    pub(super) file: &'t str,
    pub(super) text: &'t str,
    pub(super) environment: &'t dyn Fn(&str) -> Option<String>,
    pub(super) ports: Vec<String>,
    pub(super) lists: Vec<String>,
}

/// Applies `read` to the value of `key`, if the table and the key exist.
pub(super) fn at<'v, 't: 'v, T>(
    table: impl Into<Option<&'v DeTable<'t>>>,
    key: &str,
    read: impl FnOnce(&'v Value<'t>) -> Result<T, Flaw>,
) -> Result<Option<T>, Flaw> {
    table.into().and_then(|table| table.get(key)).map(read).transpose()
}

impl Reader<'_> {
    pub(super) fn flaw(&self, span: Range<usize>, says: impl Into<String>) -> Flaw {
        Flaw::at(self.file, self.text, span, says)
    }

    /// The error for a value of the wrong type.
    pub(super) fn other(&self, value: &Value<'_>, expected: &str) -> Flaw {
        let found = &self.text[value.span()];
        let (kind, help) = match value.get_ref() {
            DeValue::Datetime(_) => {
                let says = "TOML reads this as a date or time, but a string is expected";
                let help = format!("put it in quotes: \"{found}\"");
                return self.flaw(value.span(), says).helped(help);
            }
            DeValue::String(_) | DeValue::Array(_) | DeValue::Table(_) => {
                (value.get_ref().type_str().to_owned(), None)
            }
            number => (format!("{} `{found}`", number.type_str()), quoted(expected, found)),
        };
        let says = format!("invalid type: {kind}, expected {expected}");
        let flaw = self.flaw(value.span(), says);
        help.into_iter().fold(flaw, Flaw::helped)
    }

    pub(super) fn word<'v>(&self, value: &'v Value<'_>, expected: &str) -> Result<&'v str, Flaw> {
        value.get_ref().as_str().ok_or_else(|| self.other(value, expected))
    }

    /// Parses a string with `read`, which returns `None` if the string does not have the `expected`
    /// form.
    pub(super) fn parsed<T>(
        &self,
        value: &Value<'_>,
        expected: &str,
        read: impl FnOnce(&str) -> Option<Result<T, String>>,
    ) -> Result<T, Flaw> {
        let word = self.word(value, expected)?;
        let parsed = read(word)
            .unwrap_or_else(|| Err(format!("invalid value `{word}`, expected {expected}")));
        parsed.map_err(|says| self.flaw(value.span(), says))
    }

    /// Parses a string that must be one of `choices`.
    pub(super) fn choice<T: Copy>(
        &self,
        value: &Value<'_>,
        choices: &[(&str, T)],
    ) -> Result<T, Flaw> {
        let name = self.word(value, "a string")?;
        let chosen = choices.iter().find(|(known, _)| *known == name).map(|(_, choice)| *choice);
        chosen.ok_or_else(|| {
            let known: Vec<&str> = choices.iter().map(|(known, _)| *known).collect();
            self.nothing_called(name, value.span(), &known)
        })
    }

    pub(super) fn nothing_called(&self, name: &str, span: Range<usize>, known: &[&str]) -> Flaw {
        let flaw = self.flaw(span, format!("unknown value `{name}`"));
        flaw.helped(those_there_are(name, known))
    }

    pub(super) fn truth(&self, value: &Value<'_>) -> Result<bool, Flaw> {
        value.get_ref().as_bool().ok_or_else(|| self.other(value, "true or false"))
    }

    pub(super) fn list<'v, 't, T>(
        &self,
        value: &'v Value<'t>,
        read: impl FnMut(&'v Value<'t>) -> Result<T, Flaw>,
    ) -> Result<Vec<T>, Flaw> {
        let list = value.get_ref().as_array().ok_or_else(|| self.other(value, "an array"))?;
        list.iter().map(read).collect()
    }

    /// A table whose keys are chosen by the user.
    pub(super) fn entries<'v, 't>(&self, value: &'v Value<'t>) -> Result<&'v DeTable<'t>, Flaw> {
        value.get_ref().as_table().ok_or_else(|| self.other(value, "a table"))
    }

    /// A table that may contain only the space-separated `keys`.
    pub(super) fn table<'v, 't>(
        &self,
        value: &'v Value<'t>,
        keys: &str,
    ) -> Result<&'v DeTable<'t>, Flaw> {
        let table = self.entries(value)?;
        self.has_only(table, keys).map(|()| table)
    }

    pub(super) fn has_only(&self, table: &DeTable<'_>, keys: &str) -> Result<(), Flaw> {
        let is_unknown = |key: &&Spanned<_>| !keys.split(' ').any(|known| known == *key.get_ref());
        let Some(key) = table.keys().find(is_unknown) else { return Ok(()) };
        Err(Flaw::unknown((self.file, self.text, key.span()), key.get_ref(), keys.split(' ')))
    }

    /// The value of a required key.
    pub(super) fn needed<'v, 't>(
        &self,
        table: &'v DeTable<'t>,
        key: &str,
        place: Range<usize>,
    ) -> Result<&'v Value<'t>, Flaw> {
        table.get(key).ok_or_else(|| Flaw::missing((self.file, self.text), Some(place), key))
    }

    /// The placeholders that are available in a node's commands and files.
    pub(super) fn of_nodes(&self) -> Vocabulary<'_> {
        let (ports, lists) = (&self.ports[..], &self.lists[..]);
        Vocabulary { ports, lists, words: &["dir", "here"], others: true, node: true }
    }

    /// The placeholders that are available in client requests. Clients go through a proxy, which
    /// covers only the first port.
    pub(super) fn of_requests<'a>(&'a self, words: &'a [&'a str]) -> Vocabulary<'a> {
        Vocabulary { ports: &self.ports[..1], lists: &[], words, others: false, node: true }
    }

    pub(super) fn text(&self, value: &Value<'_>, known: &Vocabulary<'_>) -> Result<Template, Flaw> {
        self.filled(Template::parse(self.word(value, "a string")?), value.span(), known)
    }

    /// Validates the placeholders of a template.
    pub(super) fn filled(
        &self,
        mut text: Template,
        span: Range<usize>,
        known: &Vocabulary<'_>,
    ) -> Result<Template, Flaw> {
        let Err(trouble) = text.check(known, self.environment) else { return Ok(text) };
        let mut same = self.text[span.clone()].match_indices(&trouble.source);
        let place = same.nth(trouble.before).map(|(at, it)| {
            let start = span.start + at;
            start..start + it.len()
        });
        Err(self.flaw(place.unwrap_or(span), trouble.says).helped(trouble.help))
    }

    pub(super) fn pattern(
        &self,
        value: &Value<'_>,
        known: &Vocabulary<'_>,
    ) -> Result<Pattern, Flaw> {
        let template = Template::parse_pattern(self.word(value, "a string")?);
        let pattern = Pattern(self.filled(template, value.span(), known)?);
        // Expanded values are quoted, so if the pattern compiles with these samples, it compiles
        // with any values.
        let ports = self.ports.iter().map(|port| (port.clone(), 1)).collect();
        let places = BTreeMap::from([(1, Place { host: [127, 0, 0, 1].into(), ports })]);
        let words: Vec<_> = known.words.iter().map(|word| (*word, "1".to_owned())).collect();
        let lists = self.lists.iter().map(|list| (list.clone(), List::default())).collect();
        let scope = Scope { places: &places, node: 1, lists: &lists, words: &words };
        pattern.compile(&scope).map_err(|says| self.flaw(value.span(), says))?;
        Ok(pattern)
    }

    /// Parses a JSON pointer. `says` is the error message for any other string.
    pub(super) fn pointer(
        &self,
        value: &Value<'_>,
        known: &Vocabulary<'_>,
        says: &str,
    ) -> Result<Template, Flaw> {
        self.pointed(self.word(value, "a string")?, value.span(), known, says)
    }

    pub(super) fn pointed(
        &self,
        text: &str,
        span: Range<usize>,
        known: &Vocabulary<'_>,
        says: &str,
    ) -> Result<Template, Flaw> {
        match text.is_empty() || text.starts_with('/') {
            true => self.filled(Template::parse(text), span, known),
            false => Err(self.flaw(span, says)),
        }
    }

    pub(super) fn arguments(
        &self,
        value: &Value<'_>,
        known: &Vocabulary<'_>,
    ) -> Result<Arguments, Flaw> {
        let is_array = value.get_ref().is_array();
        let words: Vec<Template> = match is_array {
            true => self.list(value, |word| self.text(word, known))?,
            false => {
                let text = self.word(value, "a command, as a string or an array of strings")?;
                let words = split(text).map_err(|says| self.flaw(value.span(), says))?;
                let words = words.iter().map(|word| Template::parse(word));
                words
                    .map(|word| self.filled(word, value.span(), known))
                    .collect::<Result<_, _>>()?
            }
        };
        if words.first().is_none_or(|program| *program == Template::default()) {
            let says = "the command is empty; it needs at least a program name";
            return Err(self.flaw(value.span(), says));
        }
        Ok(Arguments { words, is_array })
    }

    pub(super) fn commands(
        &self,
        value: &Value<'_>,
        known: &Vocabulary<'_>,
    ) -> Result<Vec<Arguments>, Flaw> {
        let Some(list) = value.get_ref().as_array() else {
            self.word(value, "a command, or an array of commands")?;
            return Ok(vec![self.arguments(value, known)?]);
        };
        match list.iter().filter(|it| it.get_ref().is_str()).count() {
            0 => self.list(value, |command| self.arguments(command, known)),
            texts if texts == list.len() => Ok(vec![self.arguments(value, known)?]),
            _ => Err(self.flaw(
                value.span(),
                "strings and arrays are mixed: use [\"a\", \"b\"] for one command, or [[\"a\"], \
                 [\"b\"]] for several",
            )),
        }
    }
}
