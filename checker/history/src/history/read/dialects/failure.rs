//! Recognizes errors that are really answers.
//!
//! Many recorders log "the key does not exist" or "the queue is empty" as a failed operation. A
//! checker ignores failed operations, so a lost write would go unnoticed.

use crate::history::operation::{Function, Operation, Outcome};
use crate::history::value::Value;

/// The answer that the error of a failed operation appears to contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ErrorAnswer {
    /// The error says that the key does not exist, like Maelstrom's `key-does-not-exist`.
    MissingKey,
    /// The error is `404`, `not-found` or similar. It could also come from a proxy or a wrong URL.
    NotFound,
    /// A cas found a different value, like Maelstrom's `precondition-failed`.
    Mismatch,
    /// A dequeue found no element.
    Empty,
}

// Phrases are compared in lower case, without spaces or punctuation.
const MISSING_KEY: [&str; 5] =
    ["keydoesnotexist", "keydoesntexist", "keynotfound", "nosuchkey", "errnokey"];
const NOT_FOUND: [&str; 6] =
    ["notfound", "notexist", "doesntexist", "nonodeexception", "codenonode", "enoent"];
const MISMATCH: [&str; 6] =
    ["preconditionfailed", "comparefailed", "casfailed", "mismatch", "badversion", "wrongvalue"];
const EMPTY: [&str; 2] = ["empty", "exhausted"];

/// An error that names one of these is about the cluster or the connection, not about the data.
const INFRASTRUCTURE: [&str; 8] =
    ["leader", "lease", "session", "host", "member", "peer", "pool", "retr"];

impl ErrorAnswer {
    /// Classifies the error text of a failed operation. The text is empty if there was no error.
    pub(crate) fn classify(function: Function, error: &[u8]) -> Option<ErrorAnswer> {
        use Function::{Cas, Contains, Delete, Dequeue, Read, Remove};
        if error.is_empty() {
            // Jepsen's queue clients report an empty queue as a plain `:fail`.
            return (function == Dequeue).then_some(ErrorAnswer::Empty);
        }
        if !matches!(function, Read | Cas | Delete | Contains | Remove | Dequeue) {
            return None;
        }
        let letters = error.iter().filter(|byte| byte.is_ascii_alphanumeric());
        let text: String = letters.map(|byte| char::from(byte.to_ascii_lowercase())).collect();
        let has = |phrases: &[&str]| phrases.iter().any(|phrase| text.contains(phrase));
        let has_status = |status: &[u8]| {
            error.split(|byte| !byte.is_ascii_alphanumeric()).any(|word| word == status)
        };
        let answer = match function {
            Dequeue => has(&EMPTY).then_some(ErrorAnswer::Empty),
            Read | Cas if has(&MISSING_KEY) => Some(ErrorAnswer::MissingKey),
            _ if has(&MISSING_KEY) || has(&NOT_FOUND) || has_status(b"404") || text == "nonode" => {
                Some(ErrorAnswer::NotFound)
            }
            Cas if has(&MISMATCH) || has_status(b"412") => Some(ErrorAnswer::Mismatch),
            _ => None,
        };
        answer.filter(|_| !has(&INFRASTRUCTURE))
    }

    /// Turns a failed operation into one that received this answer.
    pub(crate) fn apply(self, operation: &mut Operation) {
        match (operation.function, self) {
            (Function::Cas, ErrorAnswer::Mismatch) => operation.outcome = Outcome::Rejected,
            // Some stores cannot create a key with a cas, so this failure proves nothing.
            (Function::Cas, _) if operation.value == Value::NIL => {}
            (Function::Cas, _) => {
                (operation.outcome, operation.saw) = (Outcome::Rejected, Value::NIL);
            }
            (Function::Contains | Function::Remove, _) => {
                (operation.function, operation.outcome) = (Function::Contains, Outcome::Ok);
                operation.second = Value::direct(0).unwrap_or(Value::UNTOLD);
            }
            (Function::Dequeue, _) => {
                (operation.outcome, operation.value) = (Outcome::Ok, Value::NIL);
            }
            _ => {
                (operation.function, operation.outcome) = (Function::Read, Outcome::Ok);
                operation.value = Value::NIL;
            }
        }
    }
}
