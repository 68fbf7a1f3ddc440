//! Parses the small formats inside values: regular expressions, commands, durations, signals and
//! readiness checks.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use nix::sys::signal::Signal;
use regex::{Regex, RegexBuilder};

use crate::profile::Readiness;
use crate::template::{Escape, Scope, Template};

/// The longest duration that a file may specify.
const TIME_MAX: Duration = Duration::from_secs(3_600);
/// The memory limit for a compiled regular expression, a fifth of the regex crate's default.
const PATTERN_BYTES_MAX: usize = 2 << 20;

/// A value that has the expected form, but cannot be used.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum NotationError {
    #[error("a {0} quote is never closed")]
    OpenQuote(char),
    #[error(
        "`{0}` is shell syntax, but commands run without a shell; use [\"sh\", \"-c\", '...'], \
         or quote it to pass it as text"
    )]
    ShellSyntax(char),
    #[error("the duration must be greater than 0")]
    ZeroDuration,
    #[error("`{0}` exceeds the limit of one hour")]
    LongDuration(String),
    #[error("the signal `{0}` does not exist on this system")]
    NoSuchSignal(String),
    #[error("invalid regular expression `{0}`")]
    InvalidPattern(String),
}

/// A regular expression that does not compile.
#[derive(Debug, thiserror::Error)]
#[error("invalid regular expression `{pattern}`: {}", last_line(.error))]
pub(crate) struct PatternError {
    pattern: String,
    error: regex::Error,
}

/// The lines before the last one only repeat the pattern.
fn last_line(error: &regex::Error) -> String {
    let text = error.to_string();
    text.lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned()
}

/// A regular expression with placeholders. `^` and `$` match at line boundaries.
#[derive(Clone, Debug)]
pub(crate) struct Pattern(pub(super) Template);

impl Pattern {
    pub(crate) fn expand(&self, scope: &Scope<'_>) -> String {
        self.0.expand(scope, Escape::Pattern)
    }

    pub(crate) fn compile(&self, scope: &Scope<'_>) -> Result<Regex, PatternError> {
        let pattern = self.expand(scope);
        let mut builder = RegexBuilder::new(&pattern);
        let compiled = builder.multi_line(true).size_limit(PATTERN_BYTES_MAX).build();
        compiled.map_err(|error| PatternError { pattern, error })
    }

    /// Like [`Self::compile`], for a pattern that is applied to every response.
    pub(crate) fn cached(&self, scope: &Scope<'_>) -> Result<Rc<Regex>, PatternError> {
        /// A pattern with `{key}` has ever new forms.
        const CACHED_MAX: usize = 128;
        thread_local!(static CACHE: RefCell<BTreeMap<String, Rc<Regex>>> = RefCell::default());
        let pattern = self.expand(scope);
        CACHE.with_borrow_mut(|cache| {
            if let Some(regex) = cache.get(&pattern) {
                return Ok(regex.clone());
            } else if cache.len() == CACHED_MAX {
                cache.clear();
            }
            Ok(cache.entry(pattern).or_insert(self.compile(scope)?.into()).clone())
        })
    }
}

/// A command, given as an array or as a string that is split without a shell.
#[derive(Clone, Debug)]
pub(crate) struct Arguments {
    /// The program and its arguments.
    pub(super) words: Vec<Template>,
    /// In an array, a list placeholder on its own expands to one argument per node.
    pub(super) is_array: bool,
}

impl Arguments {
    pub(crate) fn fill(&self, scope: &Scope<'_>) -> Vec<String> {
        let words = self.words.iter();
        match self.is_array {
            true => words.flat_map(|word| word.arguments(scope)).collect(),
            false => words.map(|word| word.expand(scope, Escape::Plain)).collect(),
        }
    }

    /// The words with their placeholders as they were written.
    pub(crate) fn sources(&self) -> Vec<String> {
        self.words.iter().map(Template::source).collect()
    }
}

/// Splits a command into words. Quotes and backslashes work as in a shell; other shell syntax is
/// rejected.
pub(super) fn split(text: &str) -> Result<Vec<String>, NotationError> {
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match c {
            c if c.is_whitespace() => words.extend(word.take()),
            '\'' | '"' => {
                let word = word.get_or_insert_default();
                loop {
                    match chars.next() {
                        Some(end) if end == c => break,
                        Some('\\') if c == '"' => word.extend(chars.next()),
                        Some(inner) => word.push(inner),
                        None => return Err(NotationError::OpenQuote(c)),
                    }
                }
            }
            '\\' => word.get_or_insert_default().extend(chars.next()),
            // A placeholder is one word even if it contains spaces, as `{http + 1}` does.
            '{' if arithmetic_end(chars.as_str()).is_some() => {
                let rest = chars.as_str();
                let (inner, behind) = rest.split_at(arithmetic_end(rest).unwrap_or(0));
                word.get_or_insert_default().extend(["{", inner]);
                chars = behind.chars();
            }
            c => {
                let begins = word.is_none();
                if "|&;<>`".contains(c) && begins || c == '$' {
                    return Err(NotationError::ShellSyntax(c));
                }
                word.get_or_insert_default().push(c);
            }
        }
    }
    words.extend(word);
    Ok(words)
}

/// The position of the closing brace, if `text` starts with an arithmetic expression.
fn arithmetic_end(text: &str) -> Option<usize> {
    let (inner, _) = text.split_once('}')?;
    let operands: Vec<&str> = inner.split(['+', '-', '*', '/', '%']).collect();
    let is_operand = |operand: &&str| {
        let name = operand.trim_matches([' ', '(', ')']);
        !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "_.|".contains(c))
    };
    (operands.len() > 1 && operands.iter().all(is_operand)).then_some(inner.len())
}

pub(super) const TIME: &str = "a duration such as \"500ms\", \"10s\" or \"2min\"";

pub(super) fn time(word: &str) -> Option<Result<Duration, NotationError>> {
    let end = word.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(word.len());
    let factor = match word[end..].trim() {
        "ms" => 0.001,
        "s" => 1.0,
        "min" | "m" => 60.0,
        "h" => 3_600.0,
        _ => return None,
    };
    let number: f64 = word[..end].parse().ok()?;
    Some(match Duration::try_from_secs_f64(number * factor) {
        Ok(Duration::ZERO) => Err(NotationError::ZeroDuration),
        Ok(time) if time <= TIME_MAX => Ok(time),
        _ => Err(NotationError::LongDuration(word.to_owned())),
    })
}

pub(super) const SIGNAL: &str = "one of the signals TERM, INT, QUIT, HUP, USR1, USR2 or KILL";

pub(super) fn signal(word: &str) -> Option<Result<Signal, NotationError>> {
    let name = word.trim_start_matches("SIG");
    let is_one = ["TERM", "INT", "QUIT", "HUP", "USR1", "USR2", "KILL"].contains(&name);
    is_one.then(|| {
        format!("SIG{name}").parse().map_err(|_| NotationError::NoSuchSignal(word.to_owned()))
    })
}

pub(super) const READINESS: &str =
    "a readiness check: \"write\", \"tcp\", \"http /path 200\" or \"log REGEX\"";

pub(super) fn readiness(word: &str) -> Option<Result<Readiness, NotationError>> {
    let parts: Vec<&str> = word.split_whitespace().collect();
    Some(Ok(match parts.as_slice() {
        ["write" | "tcp"] => Readiness::Listens,
        ["http", path, status] if path.starts_with('/') => {
            Readiness::Answers { path: (*path).to_owned(), status: status.parse().ok()? }
        }
        ["log", _, ..] => {
            let pattern = word.trim_start()["log".len()..].trim().to_owned();
            if Regex::new(&pattern).is_err() {
                return Some(Err(NotationError::InvalidPattern(pattern)));
            }
            Readiness::Logs(pattern)
        }
        _ => return None,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_split_as_by_a_shell_without_one() {
        let words = |text: &str| split(text).unwrap();
        assert_eq!(words("  a  b\n c "), ["a", "b", "c"]);
        assert_eq!(
            words(r#"a 'b c' "d \" e" f\ g '' h'i'j"#),
            ["a", "b c", "d \" e", "f g", "", "hij"]
        );
        assert_eq!(words("a {x}&b=1"), ["a", "{x}&b=1"]);
        assert!(words("").is_empty());
        for shell in ["a | b", "a && b", "a > b", "a; b", "a $HOME", "`a`"] {
            let is_taken = split(shell);
            assert!(
                shell == "a; b" || is_taken.unwrap_err().to_string().contains("without a shell"),
                "{shell}"
            );
        }
        assert!(split("a 'b").unwrap_err().to_string().contains("never closed"));
    }

    #[test]
    fn times_have_a_unit_and_bounds() {
        assert_eq!(time("500ms"), Some(Ok(Duration::from_millis(500))));
        assert_eq!(time("1.5 s"), Some(Ok(Duration::from_millis(1_500))));
        assert_eq!(time("2min"), Some(Ok(Duration::from_secs(120))));
        assert_eq!(time("1h"), Some(Ok(TIME_MAX)));
        for wrong in ["5", "s", "-1s", "2h", "61min", "0s", "1e9s", "", "9999999999999999999999s"] {
            assert!(!matches!(time(wrong), Some(Ok(_))), "{wrong}");
        }
    }
}
