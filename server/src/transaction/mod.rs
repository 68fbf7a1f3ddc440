//! Transactions: several reads and appends that are executed at one log index.
//!
//! An entry with a [`Transaction`] has its own version byte, so a build without transactions
//! rejects it and never misreads it. Its result is an ordinary [`Effect`], so sessions and snapshots
//! store it like any other; [`Verdict::from_effect`] interprets it.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::command::{DecodeError, Operation, SessionId, decode};
use crate::kv::{Effect, Kv, VALUE_BYTES_MAX};

/// The first byte of an entry with a transaction. [`crate::command::Command`] uses 1.
pub(crate) const VERSION: u8 = 2;

/// The maximum number of steps in a transaction.
pub const STEPS_MAX: usize = 128;

/// The values of some keys. `None` means absent.
pub(crate) type Values = BTreeMap<String, Option<Bytes>>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Transaction {
    /// The wall-clock time of the proposing leader.
    pub time_ms: u64,
    /// The session, or 0.
    pub session: SessionId,
    /// The transaction's sequence number in the session, starting at 1.
    pub sequence: u64,
    pub steps: Vec<Step>,
    /// The values that the leader saw before it proposed the entry. Only mutants fill this in.
    pub(crate) snapshot: Values,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Step {
    pub key: String,
    /// The bytes to append, or `None` to read the key.
    pub suffix: Option<Bytes>,
}

impl Step {
    pub fn new(key: String, suffix: Option<Bytes>) -> Step {
        Step { key, suffix }
    }
}

impl Transaction {
    /// `command` is the session and the sequence number.
    pub fn new(time_ms: u64, command: (SessionId, u64), steps: Vec<Step>) -> Transaction {
        let (session, sequence) = command;
        Transaction { time_ms, session, sequence, steps, snapshot: Values::new() }
    }

    pub fn is_read_only(&self) -> bool {
        self.steps.iter().all(|step| step.suffix.is_none())
    }

    pub fn encode(&self) -> Arc<[u8]> {
        let bytes = postcard::to_extend(self, vec![VERSION]);
        bytes.expect("encoding into a vector cannot fail").into()
    }

    pub fn decode(bytes: &[u8]) -> Result<Transaction, DecodeError> {
        decode("transaction", VERSION, bytes)
    }
}

/// The result of a transaction that was executed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Verdict {
    /// It committed. The result of each read step is listed, in order.
    Committed(Vec<Option<Bytes>>),
    /// It conflicts with another transaction. The correct server executes one transaction at a
    /// time, so it never needs to abort one.
    Aborted,
}

impl Verdict {
    /// Returns `None` if `effect` is not the result of a transaction.
    pub fn from_effect(effect: &Effect) -> Option<Verdict> {
        match effect {
            Effect::Written { previous: Some(reads) } => {
                postcard::from_bytes(reads).ok().map(Verdict::Committed)
            }
            Effect::Mismatch { .. } => Some(Verdict::Aborted),
            _ => None,
        }
    }

    pub(crate) fn to_effect(&self) -> Effect {
        match self {
            Verdict::Committed(reads) => {
                let reads = postcard::to_stdvec(reads).expect("encoding into a vector cannot fail");
                Effect::Written { previous: Some(reads.into()) }
            }
            Verdict::Aborted => Effect::Mismatch { seen: None },
        }
    }
}

/// The execution of transactions that have appends. Mutants override these methods.
pub(crate) trait Executor: Debug + Send {
    /// Called on the leader before the transaction enters the log.
    fn prepare(&self, _transaction: &mut Transaction, _kv: &Kv) {}

    /// Called on every node when the entry is applied.
    fn execute(&self, transaction: &Transaction, kv: &mut Kv) -> Effect {
        execute(&transaction.steps, values_of(&transaction.steps, kv), kv)
    }
}

/// The correct implementation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Serial;

impl Executor for Serial {}

/// The current values of the keys that these steps use.
pub(crate) fn values_of(steps: &[Step], kv: &Kv) -> Values {
    steps.iter().map(|step| (step.key.clone(), kv.get(&step.key).cloned())).collect()
}

/// Evaluates the reads against `values` and applies the appends to `kv`, unless a limit is exceeded.
pub(crate) fn execute(steps: &[Step], values: Values, kv: &mut Kv) -> Effect {
    let effect = evaluate(steps, values);
    if let Effect::Written { .. } = effect {
        apply_appends(steps, kv);
    }
    effect
}

pub(crate) fn apply_appends(steps: &[Step], kv: &mut Kv) {
    for Step { key, suffix } in steps {
        if let Some(suffix) = suffix {
            kv.apply(key, &Operation::Append(suffix.clone()));
        }
    }
}

/// The effect of these steps on a copy of their keys. No value may exceed [`VALUE_BYTES_MAX`], and
/// neither may all reads together, because they must fit into a reply.
pub(crate) fn evaluate(steps: &[Step], mut values: Values) -> Effect {
    let (mut reads, mut read_bytes) = (Vec::new(), 0);
    for Step { key, suffix } in steps {
        let Some(value) = values.get_mut(key) else { continue };
        let held = value.as_deref().unwrap_or_default();
        let bytes = suffix.as_ref().map_or(read_bytes, Bytes::len) + held.len();
        if bytes > VALUE_BYTES_MAX {
            return Effect::TooLong { bytes: bytes as u64 };
        }
        match suffix {
            Some(suffix) => *value = Some([held, suffix].concat().into()),
            None => {
                reads.push(value.clone());
                read_bytes = bytes;
            }
        }
    }
    Verdict::Committed(reads).to_effect()
}

#[cfg(test)]
pub(crate) mod tests;
