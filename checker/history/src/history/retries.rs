//! Values that a failed transaction wrote, and that a retry then wrote again.
//!
//! A read of such a value normally counts as a read of the retry. If the read came before the retry's
//! write, it must have seen the failed attempt. The value then gets an *alias* in that read and in
//! the failed attempts: a code of its own that is displayed like the value.

use std::collections::{HashMap, HashSet};

use super::{Function, History, Outcome, Step, Value};

/// A value that was written to a key.
type Written = (u32, Value);

/// The attempts to write one value.
pub(super) struct Attempts {
    /// The start of the first failed attempt.
    failed_from: u64,
    /// The index of the transaction that did not fail, and the number of its step.
    retry: (u32, usize),
}

/// A step of a transaction, by their numbers, and the value in it that needs an alias.
pub(super) type DirtyRead = (u32, usize, Written);

impl History {
    /// The writes of all transactions that failed, or of all others.
    fn writes(&self, has_failed: bool) -> impl Iterator<Item = (u32, usize, &Step)> {
        let operations = self.operations.iter().zip(0..);
        let chosen = operations.filter(move |(it, _)| (it.outcome == Outcome::Fail) == has_failed);
        let steps = chosen.flat_map(|(operation, index)| {
            self.steps(operation).iter().enumerate().map(move |(at, step)| (index, at, step))
        });
        steps.filter(|(_, _, step)| step.function != Function::Read)
    }

    fn retried(&self) -> HashMap<Written, Attempts> {
        let mut failed = HashMap::new();
        for (index, _, step) in self.writes(true) {
            let value = self.aliases.get(&step.value).copied().unwrap_or(step.value);
            failed.entry((step.key, value)).or_insert(self.interval(&self[index]).0);
        }
        if failed.is_empty() {
            return HashMap::new();
        }
        let retry = |(index, at, step): (u32, usize, &Step)| {
            let failed_from = *failed.get(&(step.key, step.value))?;
            Some(((step.key, step.value), Attempts { failed_from, retry: (index, at) }))
        };
        self.writes(false).filter_map(retry).collect()
    }

    /// The reads that can only have seen a failed attempt.
    pub(super) fn dirty_reads(&self) -> Vec<DirtyRead> {
        let (retried, mut found) = (self.retried(), Vec::new());
        let kind = |it: &Attempts| self.steps(&self[it.retry.0])[it.retry.1].function;
        let updates: HashMap<u32, Function> =
            retried.iter().map(|(it, by)| (it.0, kind(by))).collect();
        let operations = self.operations.iter().zip(0..).filter(|_| !retried.is_empty());
        for (operation, index) in operations.filter(|(it, _)| it.outcome == Outcome::Ok) {
            let end = self.interval(operation).1;
            let reads = self.steps(operation).iter().enumerate();
            for (at, step) in reads.filter(|(_, step)| step.function == Function::Read) {
                let values = match updates.get(&step.key) {
                    None => continue,
                    Some(Function::Write) => &[self.register_value(step)][..],
                    Some(_) => self.list(step).unwrap_or_default(),
                };
                let is_dirty = |&Attempts { failed_from, retry }: &Attempts| {
                    let is_before = retry.0 == index && at < retry.1;
                    failed_from <= end && (is_before || end < self.interval(&self[retry.0]).0)
                };
                let written = values.iter().map(|&value| (step.key, value));
                let dirty = written.filter(|it| retried.get(it).is_some_and(is_dirty));
                found.extend(dirty.map(|written| (index, at, written)));
            }
        }
        found
    }

    /// Makes these reads refer to the failed attempts.
    pub(super) fn give_aliases(&mut self, reads: &[DirtyRead]) {
        let dirty: HashSet<Written> = reads.iter().map(|&(.., written)| written).collect();
        let failed = self.writes(true).filter(|(.., it)| dirty.contains(&(it.key, it.value)));
        let failed: Vec<(u32, usize, Step)> =
            failed.map(|(index, at, it)| (index, at, *it)).collect();
        let mut registers = HashSet::new();
        for (index, at, step) in failed {
            registers.extend((step.function == Function::Write).then_some(step.key));
            let (list, alias) = (self[index].second, self.alias(step.value));
            self.steps.steps_mut(list)[at].value = alias;
        }
        for &(index, at, (key, value)) in reads {
            let (list, alias) = (self[index].second, self.alias(value));
            match registers.contains(&key) {
                true => self.steps.steps_mut(list)[at].value = alias,
                false => self.steps.replace_element(list, at, (value, alias)),
            }
        }
    }

    fn alias(&mut self, value: Value) -> Value {
        let alias = self.values.alias(value);
        self.aliases.insert(alias, value);
        alias
    }

    /// The history without the values that a retry wrote again, in reads and in writes. It violates
    /// a level only if the history does so whichever attempt each read saw. `None` if there are no
    /// such values.
    pub(crate) fn without_retried_values(&self) -> Option<History> {
        let retried = Some(self.retried()).filter(|retried| !retried.is_empty())?;
        let is_kept = |key: u32, value: Value| !retried.contains_key(&(key, value));
        let mut history = self.clone();
        history.retain_steps(|_, step| is_kept(step.key, self.register_value(step)), is_kept);
        Some(history)
    }
}
