//! Generates the writes and reads that end a run, after all faults are healed.

use whitewater_schedule::workload::transactions;

use super::{Generator, transaction};
use crate::clients::{Method, Operation};

/// The number of keys in each final transaction.
const FINAL_TRANSACTION_KEYS: usize = 16;

impl Generator {
    /// The final writes and reads. Each key in use is written once more, and so is each key whose
    /// writes kept failing. Then every key ever used is read, or drained if it is a queue, so that a
    /// lost write has a witness.
    pub(crate) fn final_operations(&mut self) -> (Vec<Operation>, Vec<Operation>) {
        match self.is_transactional() {
            true => self.final_transactions(),
            false => (self.final_writes(), self.final_reads()),
        }
    }

    fn final_writes(&mut self) -> Vec<Operation> {
        let mut writes = Vec::new();
        for slot in self.keys.slots.iter().chain(&self.keys.suspects) {
            let spec = self.spec(&slot.key);
            let method =
                if self.is_by_cas(spec) { slot.emulation_method() } else { Some(Method::Native) };
            let (Some(method), Some(final_write)) = (method, spec.final_write) else { continue };
            self.values += 1;
            let action = final_write(self.values);
            writes.push(Operation { key: slot.key.clone(), slot: 0, action, method, node: None });
        }
        writes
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

    /// The final operations as transactions. No two appends share a key, so they cannot conflict.
    fn final_transactions(&mut self) -> (Vec<Operation>, Vec<Operation>) {
        let keys: Vec<String> = self.keys.slots.iter().map(|slot| slot.key.clone()).collect();
        let appends = keys.into_iter().map(|key| transaction(vec![self.append(key)], 0)).collect();
        let mut reads = Vec::new();
        for node in self.final_readers() {
            reads.extend(self.keys.used.chunks(FINAL_TRANSACTION_KEYS).map(|keys| {
                let steps = transactions::reads_of(keys.iter().map(String::as_str));
                Operation { node, ..transaction(steps, 0) }
            }));
        }
        (appends, reads)
    }
}
