//! Updates the generator with the outcomes of operations.

use whitewater_schedule::workload::{Action, catalogue};
use whitewater_target::Change;

use super::Generator;
use super::keys::FirstWrite;
use crate::clients::{Method, Operation, Outcome};

impl Generator {
    /// Notes that `node` has acknowledged a write.
    pub fn acknowledged(&mut self, operation: &Operation, node: u32) {
        let known = &mut self.acknowledged;
        known.slot_index = Some(operation.slot);
        if known.node != Some(node) {
            known.node_before = known.node.replace(node);
        }
    }

    /// Updates the state of an operation's keys: their last values, and whether to retire them.
    pub(crate) fn learn(&mut self, operation: &Operation, outcome: &Outcome) {
        if let Action::Transaction(steps) = &operation.action {
            for step in steps.iter().filter(|step| step.element().is_some()) {
                let index = self.keys.slots.iter().position(|slot| slot.key == step.key());
                if let Some(slot) = self.keys.state(index.unwrap_or(0), step.key()) {
                    slot.unknown = slot.unknown.saturating_add((*outcome == Outcome::Info).into());
                    slot.count_write(outcome, &mut self.changes);
                }
            }
            return;
        }
        self.cold.learn(&operation.key, operation.action.is_read_only(), outcome);
        let Some(slot) = self.keys.state(operation.slot, &operation.key) else { return };
        if !operation.action.is_read_only() {
            slot.count_write(outcome, &mut self.changes);
        }
        if operation.method == Method::FirstWrite {
            match outcome {
                Outcome::Ok(_) => slot.first_write = FirstWrite::Done,
                Outcome::Fail | Outcome::Mismatch(_) => slot.first_write = FirstWrite::NotStarted,
                // The write may still take effect, and would overwrite later updates.
                Outcome::Info => slot.retire(),
            }
        }
        match (outcome, &operation.action) {
            (Outcome::Ok(Some(seen)), Action::Read) | (Outcome::Mismatch(seen), _) => {
                slot.last_value = seen.as_u64().map(catalogue::bytes);
            }
            (_, Action::Read) => {}
            // The lock may stay held forever.
            (Outcome::Info, Action::Change(Change::Acquire(_) | Change::Release(_))) => {
                slot.retire();
            }
            (Outcome::Info, _) => slot.unknown = slot.unknown.saturating_add(1),
            (
                Outcome::Ok(_),
                Action::Change(Change::Put(value) | Change::Cas { new: value, .. }),
            ) => {
                slot.last_value = Some(value.clone());
            }
            _ => {}
        }
    }
}
