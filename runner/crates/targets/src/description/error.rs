//! Errors in a TOML file, shown with the source line and a hint.

use std::fmt;
use std::ops::Range;

use crate::template::nearest;

/// Longer lines are cut to the part around the error.
const LINE_CHARS_MAX: usize = 110;

/// An error in a file, with its location.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileError {
    /// The file name as the user gave it.
    pub file: String,
    /// The line number from 1, or 0 if the error concerns the whole file.
    pub line: usize,
    /// The message.
    pub says: String,
    /// A hint on how to fix it.
    pub help: Option<String>,
    /// The source line and the range of characters to underline.
    shown: Option<(String, Range<usize>)>,
}

impl FileError {
    /// Creates an error about the whole file.
    pub fn whole(file: &str, message: impl Into<String>, help: Option<String>) -> Self {
        Self { file: file.to_owned(), line: 0, says: message.into(), help, shown: None }
    }

    /// Creates an error about the bytes `span` of the file's `text`.
    pub fn at(file: &str, text: &str, span: Range<usize>, message: impl Into<String>) -> Self {
        let floor =
            |at: usize| (0..=at.min(text.len())).rev().find(|at| text.is_char_boundary(*at));
        let begin = floor(span.start).unwrap_or(0);
        let end = floor(span.end.max(span.start)).unwrap_or(begin);
        let line_begin = text[..begin].rfind('\n').map_or(0, |at| at + 1);
        let line_end = text[begin..].find('\n').map_or(text.len(), |at| begin + at);
        let chars = |bytes: Range<usize>| text[bytes].chars().count();
        let (mut from, count) =
            (chars(line_begin..begin), chars(begin..end.clamp(begin, line_end)).max(1));
        let mut shown: String = text[line_begin..line_end].trim_end().replace('\t', " ");
        if shown.chars().count() > LINE_CHARS_MAX {
            let skipped = from.saturating_sub(30);
            let cut: String = shown.chars().skip(skipped).take(LINE_CHARS_MAX).collect();
            let mark = if skipped > 0 { "…" } else { "" };
            from = from - skipped + mark.len() / '…'.len_utf8();
            shown = format!("{mark}{cut}");
        }
        let line = text[..begin].matches('\n').count() + 1;
        let message = message.into();
        Self {
            file: file.to_owned(),
            line,
            says: message,
            help: None,
            shown: Some((shown, from..from + count)),
        }
    }

    /// Adds a hint.
    #[must_use]
    pub fn with_help(mut self, help: impl Into<String>) -> Self {
        self.help = Some(help.into());
        self
    }

    /// Creates an error for an unknown key. `known` lists the valid keys.
    pub fn unknown<'a>(
        (file, text, span): (&str, &str, Range<usize>),
        name: &str,
        known: impl IntoIterator<Item = &'a str>,
    ) -> Self {
        let known: Vec<&str> = known.into_iter().collect();
        Self::at(file, text, span, format!("unknown key `{name}`"))
            .with_help(suggest_names(name, &known))
    }

    /// Creates an error for a missing key. The span is the table that lacks it, or `None` for the
    /// top level.
    pub(super) fn missing(
        (file, text): (&str, &str),
        span: Option<Range<usize>>,
        key: &str,
        help: Option<&str>,
    ) -> Self {
        let message = format!("the key `{key}` is missing");
        let error = match span {
            Some(span) => Self::at(file, text, span, message),
            None => Self::whole(file, message, None),
        };
        Self { help: help.map(str::to_owned), ..error }
    }

    /// Converts an error of the TOML parser.
    pub(super) fn from_toml(file: &str, text: &str, error: &toml::de::Error) -> Self {
        let message = error.message();
        let span = error.span();
        let names: Vec<&str> = message.split('`').skip(1).step_by(2).collect();
        let (message, help) = match names.split_first() {
            Some((name, _)) if message.starts_with("missing field") => {
                return Self::missing((file, text), span.filter(|span| span.start > 0), name, None);
            }
            Some((name, known)) if message.starts_with("unknown field") => {
                (format!("unknown key `{name}`"), Some(suggest_names(name, known)))
            }
            Some(_) if message.starts_with("invalid type") => {
                let expected =
                    message.split_once(", expected ").map_or("", |(_, expected)| expected);
                let found = span.clone().and_then(|span| text.get(span)).unwrap_or_default();
                (message.to_owned(), quoted(expected, found))
            }
            _ => (message.to_owned(), None),
        };
        let error = match span {
            Some(span) => Self::at(file, text, span, message),
            None => Self::whole(file, message, None),
        };
        Self { help, ..error }
    }
}

/// Suggests quotes if a string was expected.
pub(super) fn quoted(expected: &str, found: &str) -> Option<String> {
    let is_text = ["a string", "a text", "a command"].iter().any(|text| expected.starts_with(text));
    is_text.then(|| format!("put it in quotes: \"{found}\""))
}

/// A hint with the closest valid name and a list of all of them.
pub fn suggest_names(name: &str, known: &[&str]) -> String {
    let list = known.iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ");
    match nearest(name, known.iter().copied()) {
        Some(near) => format!("did you mean `{near}`? Expected one of {list}"),
        None if known.is_empty() => "no keys are allowed here".into(),
        None => format!("expected one of {list}"),
    }
}

impl fmt::Display for FileError {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => write!(to, "{}: {}", self.file, self.says)?,
            line => write!(to, "{}, line {line}: {}", self.file, self.says)?,
        }
        if let Some((shown, range)) = &self.shown {
            let number = self.line.to_string();
            let margin = " ".repeat(number.len());
            let before = " ".repeat(range.start);
            let room = shown.chars().count().saturating_sub(range.start).max(1);
            let carets = "^".repeat(range.len().min(room));
            write!(to, "\n{margin} |\n{number} | {shown}\n{margin} | {before}{carets}")?;
        }
        match &self.help {
            Some(help) if self.shown.is_some() => write!(to, "\n  = help: {help}"),
            Some(help) => write!(to, "\n  help: {help}"),
            None => Ok(()),
        }
    }
}

impl std::error::Error for FileError {}
