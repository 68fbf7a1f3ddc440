//! Client sessions for exactly-once commands. Each session stores the result of its last command
//! (Raft thesis, section 6.3).
//!
//! The table is part of the replicated state. It changes only when an entry is applied, and it is
//! included in snapshots and the state hash. Sessions expire by the timestamps that leaders write
//! into entries, never by a node's own clock.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::command::SessionId;
use crate::kv::Effect;

/// The maximum number of sessions. Beyond it, the one that expires first is evicted.
///
/// A session takes about 200 bytes (20 MB in total) plus its last result. After a cas, delete or
/// append, that result contains the previous value, up to [`crate::kv::VALUE_BYTES_MAX`]. This
/// limit therefore only bounds memory and snapshot size if values are small.
pub const SESSIONS_MAX: usize = 100_000;

/// The status of a command in the session table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandStatus {
    /// The command is new and must be applied.
    Fresh,
    /// The command was already applied, with this result.
    Repeated(Effect),
    /// The command is older than the session's last one, so its result is gone.
    Stale,
    /// The session does not exist or has expired.
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// The idle timeout, in log time.
    pub expiry_ms: u64,
    /// The log time of the last command.
    pub used_ms: u64,
    /// The sequence number of the last command, or 0 if there was none.
    pub sequence: u64,
    pub effect: Option<Effect>,
}

/// The state machine's access to its session table. Mutants override a method to forget sessions.
pub trait Sessions: Debug + Send {
    /// Looks up a command.
    fn seen(&self, table: &SessionTable, id: SessionId, sequence: u64) -> CommandStatus {
        table.seen(id, sequence)
    }
    /// The sessions to include in a snapshot.
    fn save(&self, table: &SessionTable) -> BTreeMap<SessionId, Session> {
        table.save()
    }
    /// Restores the sessions from a snapshot.
    fn load(&self, table: &mut SessionTable, sessions: BTreeMap<SessionId, Session>) {
        table.load(sessions);
    }
}

/// The correct implementation.
#[derive(Clone, Copy, Debug)]
pub struct CorrectSessions;

impl Sessions for CorrectSessions {}

/// The table. `by_expiry` holds `(used + expiry, id)` of exactly the sessions in `sessions`, and
/// `hash` is the wrapping sum of their `session_hash`es.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionTable {
    sessions: BTreeMap<SessionId, Session>,
    by_expiry: BTreeSet<(u64, SessionId)>,
    hash: u64,
}

impl SessionTable {
    /// Opens a session. If the table is full, evicts the one that expires first.
    pub fn open(&mut self, id: SessionId, session: Session) {
        if self.sessions.len() >= SESSIONS_MAX
            && let Some(&(_, oldest)) = self.by_expiry.first()
        {
            self.remove(oldest);
        }
        self.insert(id, session);
    }

    /// Looks up a command.
    pub fn seen(&self, id: SessionId, sequence: u64) -> CommandStatus {
        match self.sessions.get(&id) {
            None => CommandStatus::Unknown,
            Some(session) if sequence > session.sequence => CommandStatus::Fresh,
            Some(session) if sequence == session.sequence => match &session.effect {
                Some(effect) => CommandStatus::Repeated(effect.clone()),
                None => CommandStatus::Stale,
            },
            Some(_) => CommandStatus::Stale,
        }
    }

    /// Stores a command's result.
    pub fn record(&mut self, id: SessionId, sequence: u64, effect: &Effect, time_ms: u64) {
        if let Some(mut session) = self.remove(id) {
            session.sequence = sequence;
            session.effect = Some(effect.clone());
            session.used_ms = time_ms;
            self.insert(id, session);
        }
    }

    /// Removes the sessions that have expired at this log time.
    pub fn expire(&mut self, time_ms: u64) {
        while let Some(&(due, id)) = self.by_expiry.first()
            && due < time_ms
        {
            self.remove(id);
        }
    }

    pub fn hash(&self) -> u64 {
        self.hash
    }

    pub fn save(&self) -> BTreeMap<SessionId, Session> {
        self.sessions.clone()
    }

    pub fn load(&mut self, sessions: BTreeMap<SessionId, Session>) {
        *self = SessionTable::default();
        for (id, session) in sessions {
            self.insert(id, session);
        }
    }

    fn insert(&mut self, id: SessionId, session: Session) {
        self.remove(id);
        self.by_expiry.insert((session.used_ms.saturating_add(session.expiry_ms), id));
        self.hash = self.hash.wrapping_add(session_hash(id, &session));
        self.sessions.insert(id, session);
    }

    fn remove(&mut self, id: SessionId) -> Option<Session> {
        let session = self.sessions.remove(&id)?;
        self.by_expiry.remove(&(session.used_ms.saturating_add(session.expiry_ms), id));
        self.hash = self.hash.wrapping_sub(session_hash(id, &session));
        Some(session)
    }
}

fn session_hash(id: SessionId, session: &Session) -> u64 {
    let bytes = postcard::to_stdvec(session).expect("encoding into a vector cannot fail");
    xxh3_64_with_seed(&bytes, id)
}

#[allow(deprecated, reason = "keeps a released path")]
#[deprecated(note = "renamed to `CommandStatus`")]
#[doc(hidden)]
pub use crate::compat::Seen;

#[allow(deprecated, reason = "keeps a released path")]
#[deprecated(note = "renamed to `CorrectSessions`")]
#[doc(hidden)]
pub use crate::compat::Faithful;

#[cfg(test)]
mod tests {
    use super::*;

    const DONE: Effect = Effect::Written { previous: None };

    fn opened(id: SessionId, used_ms: u64) -> SessionTable {
        let mut table = SessionTable::default();
        table.open(id, Session { expiry_ms: 100, used_ms, sequence: 0, effect: None });
        table
    }

    #[test]
    fn a_command_is_fresh_once_then_repeated_then_stale() {
        let mut table = opened(5, 0);
        assert_eq!(table.seen(5, 1), CommandStatus::Fresh);
        table.record(5, 1, &DONE, 1);
        assert_eq!(table.seen(5, 1), CommandStatus::Repeated(DONE));
        table.record(5, 2, &DONE, 2);
        assert_eq!(table.seen(5, 1), CommandStatus::Stale);
        assert_eq!(table.seen(5, 0), CommandStatus::Stale);
        assert_eq!(table.seen(6, 1), CommandStatus::Unknown);
    }

    #[test]
    fn an_idle_session_expires_and_a_used_one_does_not() {
        let mut table = opened(5, 0);
        table.open(6, Session { expiry_ms: 100, used_ms: 0, sequence: 0, effect: None });
        table.record(6, 1, &DONE, 50);
        table.expire(100);
        assert_eq!(table.seen(5, 1), CommandStatus::Fresh);
        table.expire(101);
        assert_eq!(table.seen(5, 1), CommandStatus::Unknown);
        assert_eq!(table.seen(6, 2), CommandStatus::Fresh);
    }

    #[test]
    fn save_and_load_keep_table_and_hash() {
        let mut table = opened(5, 0);
        let empty = SessionTable::default();
        assert_ne!(table.hash(), empty.hash());
        table.record(5, 1, &DONE, 50);
        let mut other = opened(9, 3);
        other.load(table.save());
        assert_eq!(other, table);
        table.expire(1_000);
        assert_eq!(table, empty);
    }
}
