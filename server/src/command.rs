//! State machine commands and their encoding in log entries.
//!
//! An entry's payload is a version byte followed by the [`Command`] in postcard encoding. The
//! version is checked first, so an entry from a newer server gets a clear error and is never
//! misread. [`crate::machine`] applies the commands.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The encoding this build writes and reads.
const VERSION: u8 = 1;

/// The ID of a client session: the index of the entry that opened it (Raft thesis, section 6.3). 0
/// means no session.
pub type SessionId = u64;

/// A command for the state machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Opens a client session; its id is this entry's index.
    OpenSession {
        /// The wall-clock time of the proposing leader.
        time_ms: u64,
        /// The idle timeout in log time. It is stored in the entry so that nodes with different
        /// settings expire the same sessions.
        expiry_ms: u64,
    },
    Write {
        /// The wall-clock time of the proposing leader.
        time_ms: u64,
        /// The session, or 0.
        session: SessionId,
        /// The command's sequence number in the session, starting at 1.
        sequence: u64,
        key: String,
        operation: Operation,
    },
    /// Announces a member's address to all nodes.
    Address {
        node: u64,
        /// `host:port`.
        address: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    Put(Bytes),
    Delete,
    /// Sets the value to `new` if it equals `expected`. `None` means absent.
    Cas {
        expected: Option<Bytes>,
        new: Option<Bytes>,
    },
    /// Appends bytes to the value. An absent key counts as empty.
    Append(Bytes),
}

impl Operation {
    /// The total length of the operation's values.
    pub(crate) fn value_bytes(&self) -> usize {
        let bytes = |value: &Option<Bytes>| value.as_ref().map_or(0, Bytes::len);
        match self {
            Operation::Put(value) | Operation::Append(value) => value.len(),
            Operation::Cas { expected, new } => bytes(expected) + bytes(new),
            Operation::Delete => 0,
        }
    }
}

/// The reason why a command or snapshot cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    #[error("decode a {what} of version {found}: this build only supports version {known}")]
    Version { what: &'static str, found: u8, known: u8 },
    #[error("decode a {0}: {1}")]
    Malformed(&'static str, #[source] postcard::Error),
    #[error("decode a {0}: it is empty")]
    Empty(&'static str),
}

/// Decodes a value that is prefixed with a version byte.
pub(crate) fn decode<'a, T: Deserialize<'a>>(
    kind: &'static str,
    known: u8,
    bytes: &'a [u8],
) -> Result<T, DecodeError> {
    match bytes.split_first() {
        None => Err(DecodeError::Empty(kind)),
        Some((found, rest)) if *found == known => {
            postcard::from_bytes(rest).map_err(|error| DecodeError::Malformed(kind, error))
        }
        Some((found, _)) => Err(DecodeError::Version { what: kind, found: *found, known }),
    }
}

impl Command {
    pub fn encode(&self) -> Arc<[u8]> {
        let mut start = Vec::with_capacity(self.bytes_at_most());
        start.push(VERSION);
        let bytes = postcard::to_extend(self, start).expect("encoding into a vector cannot fail");
        bytes.into()
    }

    /// An upper bound on the encoded size, to avoid reallocation on this hot path.
    fn bytes_at_most(&self) -> usize {
        /// The version, the variants, and five integers of at most ten bytes.
        const FIXED: usize = 64;
        FIXED
            + match self {
                Command::OpenSession { .. } => 0,
                Command::Address { address, .. } => address.len(),
                Command::Write { key, operation, .. } => key.len() + operation.value_bytes(),
            }
    }

    pub fn decode(bytes: &[u8]) -> Result<Command, DecodeError> {
        decode("command", VERSION, bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_survives_its_encoding() {
        let operation = Operation::Cas { expected: None, new: Some(Bytes::from_static(b"x")) };
        let command =
            Command::Write { time_ms: 7, session: 3, sequence: 9, key: "k".into(), operation };
        assert_eq!(Command::decode(&command.encode()).unwrap(), command);
    }

    #[test]
    fn a_newer_version_is_refused_by_name() {
        let mut bytes = Command::Address { node: 1, address: "h:1".into() }.encode().to_vec();
        bytes[0] = 9;
        let error = Command::decode(&bytes).unwrap_err().to_string();
        assert_eq!(error, "decode a command of version 9: this build only supports version 1");
        assert!(matches!(Command::decode(&[]), Err(DecodeError::Empty(_))));
        assert!(matches!(Command::decode(&[VERSION]), Err(DecodeError::Malformed(..))));
    }
}
