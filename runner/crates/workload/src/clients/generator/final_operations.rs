//! Generates the writes and reads that end a run, after all faults are healed.

use whitewater_schedule::workload::{Action, transactions};
use whitewater_target::Change;

use super::keys::Slot;
use super::{Generator, transaction};
use crate::clients::{Method, Operation, Outcome};

/// The number of keys in each final transaction.
const FINAL_TRANSACTION_KEYS: usize = 16;
/// The most keys that are written for comparison in each round of repeated final writes.
const CONTROL_KEYS: usize = 8;

/// A key that is written at the end.
#[derive(Clone, Debug)]
pub(super) struct FinalWrite {
    key: String,
    /// How to write it, or `None` if a further write is not safe.
    method: Option<Method>,
    has_succeeded: bool,
}

impl Generator {
    /// The final writes and reads. Each key in use is written once more, and so is each key whose
    /// writes kept failing. Then every key ever used is read, or drained if it is a queue, so that a
    /// lost write has a witness.
    pub(crate) fn final_operations(&mut self) -> (Vec<Operation>, Vec<Operation>) {
        let suspects = self.keys.suspects(|key| self.is_replaced_by_write(key));
        let slots = self.keys.slots.iter().chain(suspects);
        self.final_writes = slots.filter_map(|slot| self.plan_final_write(slot)).collect();
        let planned = self.final_writes.clone();
        let writes = planned.iter().filter_map(|it| self.final_write(it)).collect();
        match self.is_transactional() {
            true => (writes, self.final_transactions()),
            false => (writes, self.final_reads()),
        }
    }

    /// Takes the outcome of a final operation.
    pub(crate) fn learn_final(&mut self, operation: &Operation, outcome: &Outcome) {
        if operation.action.is_read_only() {
            return;
        }
        for write in self.final_writes.iter_mut().filter(|it| it.key == operation.key) {
            write.has_succeeded |= matches!(outcome, Outcome::Ok(_));
            match (operation.method, outcome) {
                (Method::FirstWrite, Outcome::Ok(_)) => write.method = Some(Method::ByCas),
                // The write may still take effect, and would overwrite later updates.
                (Method::FirstWrite, Outcome::Info) => write.method = None,
                _ => {}
            }
        }
    }

    /// The number of keys for which no final write has succeeded.
    pub(crate) fn unwritten_keys(&self) -> usize {
        self.final_writes.iter().filter(|it| !it.has_succeeded).count()
    }

    pub(crate) fn has_write_to_repeat(&self) -> bool {
        self.final_writes.iter().any(|it| !it.has_succeeded && it.method.is_some())
    }

    /// A read and a new write of each key whose final write has not succeeded. Some other keys are written too, which
    /// shows whether the failures are specific to those keys.
    pub(crate) fn repeat_final_writes(&mut self) -> Vec<Operation> {
        let (written, unwritten): (Vec<_>, Vec<_>) =
            self.final_writes.iter().cloned().partition(|it| it.has_succeeded);
        let controls = written.iter().take(CONTROL_KEYS);
        let mut round: Vec<Operation> = controls.filter_map(|it| self.final_write(it)).collect();
        for write in unwritten {
            round.push(self.read(write.key.clone()));
            round.extend(self.final_write(&write));
        }
        round
    }

    fn is_replaced_by_write(&self, key: &str) -> bool {
        let spec = self.spec(key);
        let write = spec.final_write.map(|write| write(0));
        self.is_by_cas(spec) || matches!(write, Some(Action::Change(Change::Put(_))))
    }

    fn plan_final_write(&self, slot: &Slot) -> Option<FinalWrite> {
        let spec = self.spec(&slot.key);
        let method = match self.is_transactional() {
            true => Method::Native,
            false if spec.final_write.is_none() => return None,
            false if self.is_by_cas(spec) => slot.emulation_method()?,
            false => Method::Native,
        };
        Some(FinalWrite { key: slot.key.clone(), method: Some(method), has_succeeded: false })
    }

    /// A write of an unused value. A transaction appends to only one key, so that no two of them can conflict.
    fn final_write(&mut self, write: &FinalWrite) -> Option<Operation> {
        let (key, method) = (write.key.clone(), write.method?);
        if self.is_transactional() {
            return Some(transaction(vec![self.append(key)], 0));
        }
        self.values += 1;
        let action = (self.spec(&key).final_write?)(self.values);
        Some(Operation { key, slot: 0, action, method, node: None })
    }

    fn final_reads(&self) -> Vec<Operation> {
        // All workloads that can share a run use the same final read.
        let action = self.keys.specs[0].final_read.as_ref();
        let action = action.filter(|_| self.custom.is_none() || self.has_reads());
        let Some(action) = action else { return Vec::new() };
        let mut reads = Vec::new();
        for node in self.final_readers() {
            let read = |key| Operation { action: action.clone(), node, ..Operation::read(key) };
            reads.extend(self.keys.used.iter().cloned().map(read));
        }
        reads
    }

    /// The nodes through which the final reads go. `None` means any node.
    fn final_readers(&self) -> Vec<Option<u32>> {
        match self.read_at.is_empty() || !self.has_reads() {
            true => vec![None],
            false => self.read_at.iter().copied().map(Some).collect(),
        }
    }

    /// The final reads as transactions.
    fn final_transactions(&self) -> Vec<Operation> {
        let mut reads = Vec::new();
        for node in self.final_readers() {
            reads.extend(self.keys.used.chunks(FINAL_TRANSACTION_KEYS).map(|keys| {
                let steps = transactions::reads_of(keys.iter().map(String::as_str));
                Operation { node, ..transaction(steps, 0) }
            }));
        }
        reads
    }
}
