//! The keys in use. Each occupies a slot until it is retired, which keeps its history cheap to check.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::mem;

use bytes::Bytes;
use whitewater_schedule::workload::WorkloadPlan;
use whitewater_schedule::workload::catalogue::{self, WorkloadSpec};

use crate::clients::{Method, Outcome};

/// A key may be stuck if this many consecutive writes to it fail while writes to other keys
/// succeed.
const REFUSALS_UNTIL_SUSPECT: u32 = 4;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Slot {
    pub(super) key: String,
    pub(super) last_value: Option<Bytes>,
    /// The value of the next write, if an early CAS has expected it.
    pub(super) reserved: Option<Bytes>,
    /// The state of the first write, which a CAS needs as its starting value.
    pub(super) first_write: FirstWrite,
    operations: u32,
    pub(super) unknown: u32,
    /// Consecutive failed writes. Each counts only if a write to another key succeeded since the
    /// previous one, so an outage counts once.
    refusals: u32,
    /// The total number of successful writes at the last such failure.
    refused_at: u64,
}

/// The state of a key's first write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum FirstWrite {
    /// Not attempted yet.
    #[default]
    NotStarted,
    /// In progress, or its outcome is unknown.
    Pending,
    /// It took effect.
    Done,
}

#[derive(Clone, Debug)]
pub(super) struct Keys {
    /// The workloads, which are assigned to the slots in turn.
    pub(super) specs: Vec<&'static WorkloadSpec>,
    pub(super) slots: Vec<Slot>,
    /// Every key ever used.
    pub(super) used: Vec<String>,
    /// The retired keys, by name.
    retired: BTreeMap<String, Slot>,
    /// Retired lists that no transaction has been sent to read yet.
    pub(super) unread: VecDeque<String>,
    operations_max: u32,
    unknown_max: u32,
}

impl Keys {
    pub(super) fn new(plan: &WorkloadPlan) -> Self {
        let mut keys = Self {
            specs: catalogue::specs(&plan.name),
            slots: Vec::new(),
            used: Vec::new(),
            retired: BTreeMap::new(),
            unread: VecDeque::new(),
            operations_max: plan.operations_per_key,
            unknown_max: plan.unknown_per_key,
        };
        for slot_index in 0..plan.keys as usize {
            let slot = keys.fresh(slot_index);
            keys.slots.push(slot);
        }
        keys
    }

    pub(super) fn spec(&self, slot: usize) -> &'static WorkloadSpec {
        self.specs[slot % self.specs.len()]
    }

    /// Creates a key. With several workloads, its name includes the workload, from which the
    /// checker derives the model.
    fn fresh(&mut self, slot: usize) -> Slot {
        let number = self.used.len() + 1;
        let key = match self.specs.len() {
            1 => format!("k{number}"),
            _ => format!("{}-k{number}", self.spec(slot).name),
        };
        self.used.push(key.clone());
        Slot { key, ..Slot::default() }
    }

    /// Takes a slot for one operation, and first retires its key if that has reached a limit.
    pub(super) fn take(&mut self, slot: usize) -> &mut Slot {
        let is_exhausted = {
            let slot = &self.slots[slot];
            slot.operations >= self.operations_max || slot.unknown >= self.unknown_max
        };
        if is_exhausted {
            let fresh = self.fresh(slot);
            let retired = mem::replace(&mut self.slots[slot], fresh);
            if self.spec(slot).is_transactional() {
                self.unread.push_back(retired.key.clone());
            }
            self.retired.insert(retired.key.clone(), retired);
        }
        self.slots[slot].operations += 1;
        &mut self.slots[slot]
    }

    /// The state of a key that was taken from this slot. It may have been retired since. Cold keys have none.
    pub(super) fn state(&mut self, slot: usize, key: &str) -> Option<&mut Slot> {
        self.slots
            .get_mut(slot)
            .filter(|slot| slot.key == key)
            .or_else(|| self.retired.get_mut(key))
    }

    /// The retired keys that may be stuck, and so get a final write. Those with the most failures come first, because the
    /// others are more likely to have had bad luck. A write may repair a damaged replica before the final reads, so these
    /// are no more than the keys in use.
    ///
    /// A write that replaces the whole value also hides a loss, and the keys that failed in an outage are the likeliest to have one. If a key
    /// `is_replaced`, one failure is therefore not enough.
    pub(super) fn suspects(&self, is_replaced: impl Fn(&str) -> bool) -> Vec<&Slot> {
        let least = |key| if is_replaced(key) { REFUSALS_UNTIL_SUSPECT } else { 1 };
        let retired = self.retired.values();
        let mut suspects: Vec<&Slot> = retired.filter(|it| it.refusals >= least(&it.key)).collect();
        suspects.sort_by_key(|it| Reverse(it.refusals));
        suspects.truncate(self.slots.len());
        suspects
    }
}

impl Slot {
    /// Takes the outcome of a write to the key. `changes` counts the successful writes to all keys.
    pub(super) fn count_write(&mut self, outcome: &Outcome, changes: &mut u64) {
        match outcome {
            Outcome::Ok(_) => {
                self.refusals = 0;
                *changes += 1;
            }
            Outcome::Fail | Outcome::Info if self.refused_at < *changes => {
                self.refusals += 1;
                self.refused_at = *changes;
            }
            _ => {}
        }
    }

    /// Retires the key, because a pending operation could interfere with later ones.
    pub(super) fn retire(&mut self) {
        self.unknown = u32::MAX;
    }

    /// How to update the key with an emulated operation. Returns `None` while its first write is
    /// pending.
    pub(super) fn emulation_method(&self) -> Option<Method> {
        match self.first_write {
            FirstWrite::NotStarted => Some(Method::FirstWrite),
            FirstWrite::Pending => None,
            FirstWrite::Done => Some(Method::ByCas),
        }
    }
}
