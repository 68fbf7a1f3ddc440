//! Errors that prevent a check. A violation is a verdict, never an error.

pub(crate) mod version;

use std::io;
use std::path::{Path, PathBuf};

use crate::error::version::Newer;

/// The reason why a check could not be made.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the field names are self-explanatory")]
pub enum CheckError {
    /// A file could not be opened or read.
    #[error("cannot read {}: {source}", path.display())]
    Read { path: PathBuf, source: io::Error },
    /// The path is not a regular file, so reading it might never end.
    #[error("{}: this is a {what}; copy its content to a file", path.display())]
    NotAFile { path: PathBuf, what: &'static str },
    /// A file's content is malformed.
    #[error("{file}:{line}:{column}: {message}")]
    Malformed { file: String, line: u64, column: u64, message: String },
    /// A file was written by a newer version of Whitewater.
    #[error("{file}: {newer}")]
    Newer { file: String, newer: Newer },
    /// The folder contains nothing to check.
    #[error("{}: no {wanted} here; is this a run folder?", path.display())]
    NothingToCheck { path: PathBuf, wanted: String },
    /// Events are out of order. This is no longer returned, because such histories are sorted. The
    /// variant remains for compatibility.
    #[error("{file}:{line}: this event is before the one at line {after}")]
    Disorder { file: String, line: u64, after: u64 },
    /// An initial value was given for a key that the history does not have.
    #[error("{file}: an initial value is given for key {key:?}, but no operation uses that key")]
    NoSuchKey { file: String, key: String },
    /// An initial value is not valid for the key's data type.
    #[error("{file}: initial value of key {key:?}: {message}")]
    Initial { file: String, key: String, message: String },
    /// The history exceeds a limit of the in-memory representation.
    #[error("{file}: more than {limit} {what}; split the history")]
    TooLarge { file: String, what: &'static str, limit: u64 },
    /// The operations of a history do not fit one model.
    #[error("{file}:{line}: {message}")]
    Model { file: String, line: u64, message: String },
}

impl CheckError {
    /// Adds the path to an I/O error.
    #[doc(hidden)]
    pub fn read(path: &Path) -> impl FnOnce(io::Error) -> CheckError + use<> {
        let path = path.to_owned();
        move |source| CheckError::Read { path, source }
    }

    /// The message without the path, for callers that already show it.
    #[doc(hidden)]
    pub fn reason(&self) -> String {
        match self {
            CheckError::Read { source, .. } => source.to_string(),
            other => other.to_string(),
        }
    }

    /// Adds the path to a version error.
    #[doc(hidden)]
    pub fn newer(path: &Path) -> impl FnOnce(Newer) -> CheckError {
        |newer| CheckError::Newer { file: path.display().to_string(), newer }
    }

    /// Converts a JSON parse error. `expected` is put in front of the parser's message.
    #[doc(hidden)]
    pub fn malformed(
        path: &Path,
        expected: Option<&str>,
    ) -> impl FnOnce(serde_json::Error) -> CheckError {
        move |error| {
            let description = without_location(&error);
            CheckError::Malformed {
                file: path.display().to_string(),
                line: error.line() as u64,
                column: error.column() as u64,
                message: expected
                    .map_or_else(|| description.clone(), |it| format!("{it}: {description}")),
            }
        }
    }
}

/// The parser's message without its line and column, which our errors show first.
pub fn without_location(error: &serde_json::Error) -> String {
    let text = error.to_string();
    match text.rfind(" at line ") {
        Some(end) => text[..end].to_owned(),
        None => text,
    }
}
