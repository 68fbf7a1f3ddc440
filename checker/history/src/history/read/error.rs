//! What can be wrong with the text of a history, and with one of its events.

use serde_json::Value as Json;

use super::entry::INITIAL;
use super::memory::limits::LimitError;
use crate::history::operation::Function;
use crate::history::steps::{StepError, TooManySteps};

/// A problem and its byte offset. The box keeps the results of the parsers small.
#[derive(Debug)]
pub(crate) struct ParseError {
    pub(crate) offset: usize,
    pub(crate) problem: Box<ParseProblem>,
}

/// Why a parser stopped.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ParseProblem {
    #[error("not UTF-8")]
    NotUtf8,
    #[error("unexpected zero byte; expected JSON in UTF-8")]
    ZeroByte,
    /// Holds the message of the JSON parser.
    #[error("not JSON: {0}")]
    NotJson(String),
    /// Holds the message of the JSON parser.
    #[error("not a history event: {0}")]
    NotEvent(String),
    #[error(
        "not a history event: {message}; it has {}",
        if present.is_empty() { "nothing".to_owned() } else { present.join(", ") }
    )]
    MissingField { message: String, present: Vec<String> },
    #[error("this integer does not fit in 64 bits and would be rounded; record it as a string")]
    LongInteger,
    #[error("expected an event, which is a JSON object")]
    ExpectedObject,
    #[error("expected an event, a map such as {{:process 0, :type :invoke, :f :read}}")]
    ExpectedMap,
    #[error("expected a tag, a set or a regular expression after #")]
    ExpectedTag,
    #[error("unexpected end of input; expected a value")]
    ExpectedValue,
    #[error("unexpected text after the event")]
    TrailingText,
    #[error("unexpected closing bracket")]
    UnopenedBracket,
    #[error("this bracket is never closed")]
    UnclosedBracket,
    #[error("this object is never closed")]
    UnclosedObject,
    #[error("this string is never closed")]
    UnclosedString,
    #[error("this map has a key without a value")]
    KeyWithoutValue,
    #[error("\\u must be followed by the four hexadecimal digits of a character")]
    InvalidEscape,
    #[error("not a number: {0}; supported forms are 1, -1, 1N, 0x1f, 017, 2r101, 1/3, 1.5 and 1M")]
    NotNumber(String),
    #[error("nested deeper than {0}")]
    TooDeep(usize),
    #[error("{}", TooManySteps)]
    TooManySteps,
    /// The fields of an EDN map are not those of an event.
    #[error(transparent)]
    Fields(serde_json::Error),
    #[error(transparent)]
    Event(EventError),
    #[error(transparent)]
    Limit(LimitError),
    /// The reader reports the failed reservation instead of this.
    #[error("out of memory")]
    OutOfMemory,
}

impl ParseProblem {
    #[cold]
    pub(crate) fn at(self, offset: usize) -> ParseError {
        ParseError { offset, problem: Box::new(self) }
    }
}

/// Why a well-formed event is invalid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EventError {
    #[error("missing field `f`")]
    NoFunction,
    #[error(
        "unknown operation `{0}`; expected one of {known}, txn",
        known = Function::WORDS.iter().map(|(_, words)| words[0]).collect::<Vec<_>>().join(", ")
    )]
    UnknownFunction(String),
    #[error("in a history with transactions, a {0} needs a `key` field")]
    NoKey(String),
    #[error("the only operation of process {INITIAL:?} is {INITIAL:?}, not {0:?}")]
    NotInitial(String),
    #[error("process must be a whole number, \"nemesis\" or \"{INITIAL}\", not {0}")]
    Process(Json),
    /// Nobody sees this error: it stops the chunk, and the file is read again.
    #[error("unexpected transaction")]
    UnexpectedTransaction,
    #[error(transparent)]
    Steps(StepError),
    #[error("invalid custom operation: {0}")]
    Custom(serde_json::Error),
    #[error("{} needs a {expected}, not {value}", function.word())]
    Value { function: Function, expected: &'static str, value: Json },
    #[error("drain returned null, which is not an element: {0}")]
    DrainedNull(Json),
}

impl EventError {
    /// The name of the field that makes the event invalid.
    pub(crate) fn field(&self) -> &'static str {
        match self {
            Self::NoFunction | Self::UnknownFunction(_) | Self::NoKey(_) | Self::NotInitial(_) => {
                "f"
            }
            Self::Process(_) => "process",
            Self::UnexpectedTransaction
            | Self::Steps(_)
            | Self::Custom(_)
            | Self::Value { .. }
            | Self::DrainedNull(_) => "value",
        }
    }
}
