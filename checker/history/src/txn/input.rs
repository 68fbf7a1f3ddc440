//! The transactions to check, with an index of their writes.
//!
//! Transactions and writes are numbered from 0, in order of invocation.

use std::ops::Range;

use hashbrown::HashMap;

use crate::analysis::OperationId;
use crate::history::{Function, History, Operation, Outcome, Step, Value};
use crate::linear::search::{Halt, Meter};

/// Stands for no transaction, write, read or node.
pub(super) const NONE: u32 = u32::MAX;

/// A step of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct StepId {
    pub(super) txn: u32,
    pub(super) step: u32,
}

/// An append or a register write.
#[derive(Clone, Copy, Debug)]
pub(super) struct Write {
    pub(super) at: StepId,
    pub(super) key: u32,
    /// The same transaction's previous and next write to this key, or [`NONE`].
    pub(super) previous: u32,
    pub(super) next: u32,
}

/// A write that would make reads ambiguous.
#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidWrite {
    #[error("key {key:?} has both appends and writes; use each key as a list or as a register")]
    MixedUpdates { key: String },
    #[error(
        "null is written to key {key:?}, so a read of null would be ambiguous; write only unique \
         values in transactions"
    )]
    Null { key: String },
    #[error(
        "{value} is {} to key {key:?} twice, here and at line {earlier_line}, so a read does not \
         show which one it saw. Use each value only once for a key, even in a retry",
        if *function == Function::Append { "appended" } else { "written" }
    )]
    Duplicate { key: String, value: String, function: Function, earlier_line: u64 },
}

/// The reason why transactions were not indexed.
#[derive(Debug)]
pub(super) enum Refusal {
    /// The operation with this index cannot be checked.
    Invalid(u32, InvalidWrite),
    Halted(Halt),
}

impl From<Halt> for Refusal {
    fn from(halt: Halt) -> Refusal {
        Refusal::Halted(halt)
    }
}

pub(super) struct Transactions<'a> {
    pub(super) history: &'a History,
    /// The index of each transaction in the history.
    pub(super) operations: Vec<u32>,
    /// Other transactions were left out, so a value without a writer is ignored. Leaving out a
    /// transaction together with its values never turns a valid history into an invalid one.
    pub(super) is_partial: bool,
    /// In the witness of a garbage read, the reader. No writer of its values was left out.
    suspect: Option<u32>,
    pub(super) writes: Vec<Write>,
    /// The end of each transaction's writes.
    write_ends: Vec<u32>,
    by_value: HashMap<(u32, Value), u32>,
    /// How each key is written, if at all.
    updates: Vec<Option<Function>>,
}

impl<'a> Transactions<'a> {
    /// Indexes the transactions with these ascending indices.
    pub(super) fn new(
        history: &'a History,
        operations: Vec<u32>,
        is_partial: bool,
        meter: &mut Meter<'_>,
    ) -> Result<Self, Refusal> {
        let mut all = Transactions {
            history,
            operations,
            is_partial,
            suspect: None,
            writes: Vec::new(),
            write_ends: Vec::new(),
            by_value: HashMap::new(),
            updates: vec![None; history.keys()],
        };
        let mut last_write = vec![NONE; history.keys()];
        for txn in 0..all.len() {
            let first = all.writes.len() as u32;
            for (step, number) in all.steps(txn).iter().zip(0..) {
                meter.work(1)?;
                if step.function == Function::Read {
                    continue;
                }
                let write = all.writes.len() as u32;
                let last = std::mem::replace(&mut last_write[step.key as usize], write);
                let previous = if (first..write).contains(&last) { last } else { NONE };
                if previous != NONE {
                    all.writes[previous as usize].next = write;
                }
                let at = StepId { txn, step: number };
                all.writes.push(Write { at, key: step.key, previous, next: NONE });
                let invalid = |error| Refusal::Invalid(all.operations[txn as usize], error);
                all.validate(txn, step).map_err(invalid)?;
                all.index(write, step);
            }
            all.write_ends.push(all.writes.len() as u32);
        }
        Ok(all)
    }

    /// Declares that the writers of everything that the one transaction of `proof` read are here.
    pub(super) fn with_sources_of(self, proof: &[OperationId]) -> Self {
        let [id] = proof else { return self };
        let is_it = |txn: &u32| {
            let operation = self.operation(*txn);
            (operation.process, operation.invoked_at_ns) == (id.process, id.invoked_at_ns)
        };
        Transactions { suspect: (0..self.len()).find(is_it), ..self }
    }

    /// Whether a value that this transaction read must have a writer among these transactions.
    pub(super) fn has_all_sources(&self, txn: u32) -> bool {
        !self.is_partial || self.suspect == Some(txn)
    }

    fn validate(&self, txn: u32, step: &Step) -> Result<(), InvalidWrite> {
        let history = self.history;
        let key = history.key(step.key);
        if self.updates[step.key as usize].is_some_and(|function| function != step.function) {
            return Err(InvalidWrite::MixedUpdates { key: key.to_owned() });
        }
        if step.value == Value::NIL {
            return Err(InvalidWrite::Null { key: key.to_owned() });
        }
        let earlier = self.find(step.key, step.value).map(|write| self.writer(write));
        match earlier.filter(|&earlier| !self.has_failed(earlier) && !self.has_failed(txn)) {
            None => Ok(()),
            Some(earlier) => Err(InvalidWrite::Duplicate {
                key: key.to_owned(),
                value: history.values.words(step.value).to_string(),
                function: step.function,
                earlier_line: history.line(self.operation(earlier).invoked),
            }),
        }
    }

    /// A value may be used again after a failure. Reads then refer to the other attempt.
    fn index(&mut self, write: u32, step: &Step) {
        self.updates[step.key as usize] = Some(step.function);
        let has_failed = self.has_failed(self.writer(write));
        let known = self.by_value.entry((step.key, step.value)).or_insert(write);
        if !has_failed {
            *known = write;
        }
    }

    pub(super) fn len(&self) -> u32 {
        self.operations.len() as u32
    }

    pub(super) fn operation(&self, txn: u32) -> &'a Operation {
        &self.history[self.operations[txn as usize]]
    }

    pub(super) fn is_ok(&self, txn: u32) -> bool {
        self.operation(txn).outcome == Outcome::Ok
    }

    pub(super) fn has_failed(&self, txn: u32) -> bool {
        self.operation(txn).outcome == Outcome::Fail
    }

    pub(super) fn steps(&self, txn: u32) -> &'a [Step] {
        self.history.steps(self.operation(txn))
    }

    pub(super) fn step(&self, at: StepId) -> &'a Step {
        &self.steps(at.txn)[at.step as usize]
    }

    pub(super) fn write(&self, write: u32) -> &Write {
        &self.writes[write as usize]
    }

    pub(super) fn writer(&self, write: u32) -> u32 {
        self.write(write).at.txn
    }

    pub(super) fn writes_of(&self, txn: u32) -> Range<u32> {
        let start = txn.checked_sub(1).map_or(0, |before| self.write_ends[before as usize]);
        start..self.write_ends[txn as usize]
    }

    /// The write of a value to a key.
    pub(super) fn find(&self, key: u32, value: Value) -> Option<u32> {
        self.by_value.get(&(key, value)).copied()
    }

    /// Whether a key is a register. A key that nobody writes counts as a list.
    pub(super) fn is_register(&self, key: u32) -> bool {
        self.updates[key as usize] == Some(Function::Write)
    }

    /// A version of a key is numbered like the write that created it. The initial versions follow.
    pub(super) fn initial_version(&self, key: u32) -> u32 {
        self.writes.len() as u32 + key
    }

    pub(super) fn versions(&self) -> usize {
        self.writes.len() + self.history.keys()
    }

    /// The write that created a version. `None` for an initial version.
    pub(super) fn creator(&self, version: u32) -> Option<u32> {
        ((version as usize) < self.writes.len()).then_some(version)
    }
}
