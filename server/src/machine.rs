//! The replicated state machine: keys, sessions and log time.
//!
//! It is deterministic, does no I/O, and changes only by applying entries, so the server and the
//! simulator share it. It knows nothing of terms or roles. [`crate::node`] feeds it committed
//! entries in order.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use whitewater_raft::{Chain, Index, NodeId};

use crate::command::{Command, DecodeError, Operation, SessionId, decode};
use crate::coordination::events::EventLog;
use crate::coordination::{
    self, CoordinationRules, Correct, Event, Proposal, Response, Watch, leases,
};
use crate::kv::{Effect, Kv};
use crate::session::{CommandStatus, CorrectSessions, Session, SessionTable, Sessions};
use crate::transaction::{self, Executor, Serial, Step, Transaction};

/// The snapshot encoding this build writes and reads.
const SNAPSHOT_VERSION: u8 = 1;

/// The state machine's reply to a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    Opened(SessionId),
    Effect(Effect),
    Noted,
    /// The session is unknown or has expired. Nothing was changed.
    UnknownSession,
    /// The session has already used a higher sequence number. Nothing was changed.
    StaleSequence,
    /// This build cannot decode the entry. Nothing was changed.
    Unreadable(String),
}

/// The result of applying a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    pub reply: Reply,
    /// For a command in a session: the session, the sequence number, and whether this was its first
    /// application.
    pub command: Option<(SessionId, u64, bool)>,
}

#[derive(Debug)]
pub struct Machine {
    kv: Kv,
    table: SessionTable,
    sessions: Box<dyn Sessions>,
    executor: Box<dyn Executor>,
    pub(crate) coordination: &'static dyn CoordinationRules,
    events: EventLog,
    addresses: BTreeMap<NodeId, String>,
    /// The log time: the highest timestamp in any applied entry. It never decreases, even if
    /// leaders' clocks do.
    time_ms: u64,
    applied: Index,
}

/// The contents of a snapshot.
#[derive(Serialize, Deserialize)]
struct Image {
    applied: Index,
    time_ms: u64,
    pairs: BTreeMap<String, Bytes>,
    sessions: BTreeMap<SessionId, Session>,
    addresses: BTreeMap<NodeId, String>,
}

impl Default for Machine {
    fn default() -> Self {
        Machine::new(Box::new(CorrectSessions))
    }
}

impl Machine {
    /// Creates an empty machine that accesses its session table through `sessions`.
    pub fn new(sessions: Box<dyn Sessions>) -> Machine {
        let (kv, table, addresses) = (Kv::default(), SessionTable::default(), BTreeMap::new());
        Machine {
            kv,
            table,
            sessions,
            executor: Box::new(Serial),
            coordination: &Correct,
            events: EventLog::default(),
            addresses,
            time_ms: 0,
            applied: 0,
        }
    }

    /// Replaces the code that executes transactions.
    pub(crate) fn with_executor(self, executor: Box<dyn Executor>) -> Machine {
        Machine { executor, ..self }
    }

    pub fn applied(&self) -> Index {
        self.applied
    }

    pub fn get(&self, key: &str) -> Option<&Bytes> {
        self.kv.get(key)
    }

    /// Evaluates the steps of a read-only transaction.
    pub(crate) fn read(&self, steps: &[Step]) -> Effect {
        transaction::evaluate(steps, transaction::values_of(steps, &self.kv))
    }

    /// Prepares a transaction for the log.
    pub(crate) fn prepare(&self, transaction: &mut Transaction) {
        self.executor.prepare(transaction, &self.kv);
    }

    /// The member addresses announced in the log.
    pub fn addresses(&self) -> &BTreeMap<NodeId, String> {
        &self.addresses
    }

    /// Hash of keys, values and sessions.
    pub fn state_hash(&self) -> Chain {
        Chain(self.kv.hash().wrapping_add(self.table.hash()))
    }

    /// Applies the command at `index`. Use [`Machine::skip`] for entries without a command.
    pub fn apply(&mut self, index: Index, payload: &[u8]) -> Applied {
        self.skip(index);
        let applied = match payload.first() {
            Some(&transaction::VERSION) => {
                Transaction::decode(payload).map(|it| self.transact(&it))
            }
            Some(&coordination::VERSION) => Proposal::decode(payload).map(|it| Applied {
                reply: Reply::Effect(self.coordinate(it).to_effect()),
                command: None,
            }),
            _ => Command::decode(payload).map(|command| self.apply_command(index, command)),
        };
        applied.unwrap_or_else(|error| Applied {
            reply: Reply::Unreadable(error.to_string()),
            command: None,
        })
    }

    fn transact(&mut self, transaction: &Transaction) -> Applied {
        let Transaction { time_ms, session, sequence, .. } = *transaction;
        self.apply_once(time_ms, (session, sequence), |machine| {
            let before = transaction::values_of(&transaction.steps, &machine.kv);
            let effect = machine.executor.execute(transaction, &mut machine.kv);
            for (key, value) in before {
                if machine.kv.get(&key) != value.as_ref() {
                    machine.announce(key);
                }
            }
            effect
        })
    }

    fn coordinate(&mut self, proposal: Proposal) -> Response {
        match proposal {
            Proposal::Compact(revision) if revision > self.applied => Response::Refused,
            Proposal::Compact(revision) => {
                self.events.compact(revision, |it| self.coordination.keeps(it, revision));
                Response::Done
            }
            Proposal::Lease { request, expired } => {
                let value = self.kv.get(&request.key).map(|it| &it[..]);
                let (response, change) =
                    leases::decide(&request, expired, value, self.applied, self.coordination);
                if let Some(change) = change {
                    self.write(request.key, &change);
                }
                response
            }
        }
    }

    fn write(&mut self, key: String, operation: &Operation) -> Effect {
        let effect = self.kv.apply(&key, operation);
        match effect {
            Effect::Written { previous: None } if self.kv.get(&key).is_none() => {}
            Effect::Done | Effect::Written { .. } => self.announce(key),
            Effect::Mismatch { .. } | Effect::TooLong { .. } => {}
        }
        effect
    }

    /// Stores the watch event for a key that has just changed.
    fn announce(&mut self, key: String) {
        self.events.push(Event { value: self.kv.get(&key).cloned(), key, revision: self.applied });
    }

    /// The revision at which a new watch starts.
    pub(crate) fn watch_start(&self, from: Index) -> Index {
        if from == 0 {
            self.applied + 1
        } else {
            self.coordination.start(from, self.events.oldest, self.applied)
        }
    }

    /// The events that a watch can get now.
    pub(crate) fn watch(&self, watch: &Watch) -> Response {
        let Some(mut batch) = self.events.read(watch, self.applied) else {
            return Response::Compacted { oldest: self.events.oldest };
        };
        self.coordination.finish(&mut batch, self.applied, &self.kv);
        Response::Events(batch)
    }

    /// Calls `change`, unless the session shows that this command must not be applied.
    fn apply_once(
        &mut self,
        time_ms: u64,
        (session, sequence): (SessionId, u64),
        change: impl FnOnce(&mut Machine) -> Effect,
    ) -> Applied {
        self.advance_time(time_ms);
        if session == 0 {
            return Applied { reply: Reply::Effect(change(self)), command: None };
        }
        let seen = self.sessions.seen(&self.table, session, sequence);
        let fresh = seen == CommandStatus::Fresh;
        let reply = match seen {
            CommandStatus::Fresh => {
                let effect = change(self);
                self.table.record(session, sequence, &effect, self.time_ms);
                Reply::Effect(effect)
            }
            other => reply_without_applying(other),
        };
        Applied { reply, command: Some((session, sequence, fresh)) }
    }

    fn apply_command(&mut self, index: Index, command: Command) -> Applied {
        match command {
            Command::OpenSession { time_ms, expiry_ms } => {
                self.advance_time(time_ms);
                let used_ms = self.time_ms;
                let session = Session { expiry_ms, used_ms, sequence: 0, effect: None };
                self.table.open(index, session);
                Applied { reply: Reply::Opened(index), command: None }
            }
            Command::Write { time_ms, session, sequence, key, operation } => {
                self.apply_once(time_ms, (session, sequence), |it| it.write(key, &operation))
            }
            Command::Address { node, address } => {
                self.addresses.insert(node, address);
                Applied { reply: Reply::Noted, command: None }
            }
        }
    }

    /// Advances the applied index past an entry without a command.
    pub fn skip(&mut self, index: Index) {
        assert_eq!(index, self.applied + 1, "entries are applied in order and once");
        self.applied = index;
    }

    /// The reply that `command` would get if it were applied now. Only mutants send this to a
    /// client.
    pub fn preview(&self, command: &Command, index: Index) -> Reply {
        match command {
            Command::OpenSession { .. } => Reply::Opened(index),
            Command::Address { .. } => Reply::Noted,
            Command::Write { session, sequence, key, operation, .. } => {
                let seen = match session {
                    0 => CommandStatus::Fresh,
                    session => self.sessions.seen(&self.table, *session, *sequence),
                };
                match seen {
                    CommandStatus::Fresh => Reply::Effect(self.kv.preview(key, operation)),
                    other => reply_without_applying(other),
                }
            }
        }
    }

    /// Serializes the whole state.
    pub fn save(&self) -> Bytes {
        let image = Image {
            applied: self.applied,
            time_ms: self.time_ms,
            pairs: self.kv.pairs().clone(),
            sessions: self.sessions.save(&self.table),
            addresses: self.addresses.clone(),
        };
        let bytes = postcard::to_extend(&image, vec![SNAPSHOT_VERSION]);
        bytes.expect("encoding into a vector cannot fail").into()
    }

    /// Replaces the whole state with the output of [`Machine::save`].
    pub fn load(&mut self, bytes: &[u8]) -> Result<(), DecodeError> {
        let image: Image = decode("snapshot", SNAPSHOT_VERSION, bytes)?;
        self.kv = Kv::from_pairs(image.pairs);
        self.sessions.load(&mut self.table, image.sessions);
        self.addresses = image.addresses;
        self.time_ms = image.time_ms;
        self.applied = image.applied;
        self.events = EventLog::starting_at(image.applied + 1);
        Ok(())
    }

    fn advance_time(&mut self, time_ms: u64) {
        self.time_ms = self.time_ms.max(time_ms);
        self.table.expire(self.time_ms);
    }
}

fn reply_without_applying(seen: CommandStatus) -> Reply {
    match seen {
        CommandStatus::Fresh => unreachable!("a fresh command is applied"),
        CommandStatus::Repeated(effect) => Reply::Effect(effect),
        CommandStatus::Stale => Reply::StaleSequence,
        CommandStatus::Unknown => Reply::UnknownSession,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Operation;

    fn append(session: SessionId, sequence: u64, time_ms: u64) -> Command {
        let operation = Operation::Append(Bytes::from_static(b"x"));
        Command::Write { time_ms, session, sequence, key: "k".into(), operation }
    }

    fn run(machine: &mut Machine, command: &Command) -> Applied {
        machine.apply(machine.applied() + 1, &command.encode())
    }

    #[test]
    fn a_retried_command_is_applied_once_and_answered_alike() {
        let mut machine = Machine::default();
        let open = Command::OpenSession { time_ms: 0, expiry_ms: 1_000 };
        assert_eq!(run(&mut machine, &open).reply, Reply::Opened(1));
        let first = run(&mut machine, &append(1, 1, 1));
        let again = run(&mut machine, &append(1, 1, 2));
        assert_eq!(first.reply, again.reply);
        assert_eq!(first.command, Some((1, 1, true)));
        assert_eq!(again.command, Some((1, 1, false)));
        assert_eq!(machine.get("k").unwrap(), "x");
    }

    #[test]
    fn an_expired_or_unheard_of_session_is_refused() {
        let mut machine = Machine::default();
        run(&mut machine, &Command::OpenSession { time_ms: 0, expiry_ms: 1_000 });
        assert_eq!(run(&mut machine, &append(7, 1, 1)).reply, Reply::UnknownSession);
        assert_eq!(run(&mut machine, &append(1, 1, 1_001)).reply, Reply::UnknownSession);
        assert_eq!(machine.get("k"), None);
    }

    #[test]
    fn a_leader_with_a_slow_clock_does_not_turn_log_time_back() {
        let mut machine = Machine::default();
        run(&mut machine, &append(0, 0, 5_000));
        run(&mut machine, &Command::OpenSession { time_ms: 10, expiry_ms: 100 });
        assert!(matches!(run(&mut machine, &append(2, 1, 20)).reply, Reply::Effect(_)));
    }

    #[test]
    fn a_snapshot_carries_keys_sessions_and_hash() {
        let mut machine = Machine::default();
        run(&mut machine, &Command::OpenSession { time_ms: 0, expiry_ms: 1_000 });
        run(&mut machine, &append(1, 1, 1));
        run(&mut machine, &Command::Address { node: 4, address: "h:4".into() });
        let mut other = Machine::default();
        other.load(&machine.save()).unwrap();
        assert_eq!(other.state_hash(), machine.state_hash());
        assert_eq!(other.applied(), 3);
        assert_eq!(other.addresses()[&4], "h:4");
        assert_eq!(run(&mut other, &append(1, 1, 2)).command, Some((1, 1, false)));
        assert!(other.load(&[]).is_err());
        assert!(other.load(&[9, 9]).is_err());
    }

    #[test]
    fn an_undecodable_command_changes_nothing() {
        let mut machine = Machine::default();
        let hash = machine.state_hash();
        assert!(matches!(machine.apply(1, &[200]).reply, Reply::Unreadable(_)));
        assert_eq!((machine.applied(), machine.state_hash()), (1, hash));
    }

    #[test]
    fn a_preview_answers_without_changing_anything() {
        let mut machine = Machine::default();
        let command = append(0, 0, 1);
        let preview = machine.preview(&command, 1);
        assert_eq!(machine.get("k"), None);
        assert_eq!(run(&mut machine, &command).reply, preview);
    }
}
