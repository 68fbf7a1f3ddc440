//! The request and the reply of a record, in the form that [`crate::response::classify`] takes.
//! All values are JSON text.

use crate::history::Function;
use crate::history::read::dialects::counting::Counting;
use crate::history::read::dialects::failure::ErrorAnswer;
use crate::response::{ErrorClass, Response, Shown};

pub(super) fn is_read(function: Function) -> bool {
    function.value_is_answer()
}

/// Whether the reply to an operation is only an acknowledgement.
pub(super) fn is_update(function: Function) -> bool {
    !is_read(function) && function != Function::Cas
}

pub(super) struct Request<'a> {
    pub(super) function: Function,
    pub(super) counting: Option<Counting>,
    pub(super) key: Option<&'a str>,
    pub(super) value: Option<&'a str>,
    /// If a cas has none, its value is `[from, to]`.
    pub(super) expected: Option<&'a str>,
}

/// The part of a record that decided its meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    NoReturn,
    NoOutput,
    UnknownFlag,
    NotOk,
    Outcome,
    Error,
    /// A failure without a reason. For a cas, `--failed-cas` gives its meaning.
    PlainFailure,
    /// A failure that may be an answer. `--assume` gives its meaning.
    MaybeAnswer(ErrorAnswer),
    Result,
}

impl Rule {
    /// Why an outcome is unknown, for a note.
    pub(super) fn reason(self) -> &'static str {
        match self {
            Rule::NoReturn => "no return",
            Rule::NoOutput | Rule::Result => "no output",
            Rule::UnknownFlag => "unknown is true",
            Rule::NotOk => "ok is not true",
            Rule::Outcome | Rule::PlainFailure => "outcome",
            Rule::Error | Rule::MaybeAnswer(_) => "error",
        }
    }
}

pub(super) struct Reply<'a> {
    pub(super) unanswered: Option<Rule>,
    pub(super) error: Option<(ErrorClass, Rule)>,
    /// `Value(None)` is a result that the recorder left out.
    pub(super) value: Shown<Option<&'a str>>,
    pub(super) is_swapped: Option<bool>,
}

impl<'a> Response for Reply<'a> {
    type Value = Option<&'a str>;
    type Rule = Rule;

    fn unanswered(&self) -> Option<Rule> {
        self.unanswered
    }

    fn error(&self) -> (Option<ErrorClass>, Rule) {
        self.error.map_or((None, Rule::Result), |(class, rule)| (Some(class), rule))
    }

    fn value(&self) -> (Shown<Self::Value>, Rule) {
        (self.value.clone(), Rule::Result)
    }

    fn is_condition_met(&self) -> (Option<bool>, Rule) {
        (self.is_swapped, Rule::Result)
    }
}
