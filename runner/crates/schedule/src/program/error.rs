//! The mistakes that a program can have.

use whitewater_target::description::suggest_names;

use crate::nemesis::TriggerError;

/// The longest part of a line or a word that a message quotes.
const QUOTED_MAX: usize = 120;

/// A mistake and its place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProgramError {
    /// The line's number, starting at 1.
    pub line: usize,
    pub(super) mistake: Mistake,
}

impl ProgramError {
    /// The message for a program with this name and text.
    pub fn describe(&self, name: &str, text: &str) -> String {
        let line = quoted(text.lines().nth(self.line - 1).unwrap_or_default().trim());
        format!("{}\n  --> {name}:{}  {line}", self.mistake, self.line)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Mistake {
    #[error("unknown {kind} `{word}`; {hint}")]
    Unknown { kind: &'static str, word: String, hint: String },
    #[error("expected {wanted}, but found {found}")]
    Expected { wanted: &'static str, found: String },
    #[error("`{0}` appears twice in this statement; remove one")]
    Repeated(String),
    #[error("`{0}` is still active; stop it first, or use another label")]
    LabelInUse(String),
    #[error(
        "no fault with the label `{0}` is active here; begin it with `start {0}: …` earlier in this sequence. A label ends with its sequence, and a `run` or an outermost `sequence` block begins another"
    )]
    NotStarted(String),
    #[error("this block has no end; add a line with `}}`")]
    Unclosed,
    /// The value says what is wrong, and what to write instead.
    #[error("{0}")]
    Misplaced(&'static str),
    #[error("the program exceeds the limit of {limit} {unit}; make it smaller")]
    TooLarge { limit: usize, unit: &'static str },
    #[error(transparent)]
    Trigger(#[from] TriggerError),
    /// The message of [`super::Environment::unusable_reason`].
    #[error("{0}")]
    Unusable(String),
}

impl Mistake {
    pub(super) fn unknown(kind: &'static str, word: &str, known: &[&str]) -> Self {
        let word = quoted(word);
        Self::Unknown { kind, hint: suggest_names(&word, known), word }
    }

    /// `found` is `None` at the end of the line.
    pub(super) fn expected(wanted: &'static str, found: Option<&str>) -> Self {
        let found = found.map_or("the end of the line".into(), |it| format!("`{}`", quoted(it)));
        Self::Expected { wanted, found }
    }
}

/// Makes a user's text safe to print on a terminal.
fn quoted(text: &str) -> String {
    text.chars().take(QUOTED_MAX).map(|it| if it.is_control() { ' ' } else { it }).collect()
}
