//! Interprets the reads of `ok` transactions: the order of each list, the version that each read
//! saw, which transactions committed, and the direct anomalies.
//!
//! There are two views. At read committed and above, a transaction with an unknown outcome
//! committed if a read shows one of its writes. At read uncommitted that proves nothing, so only
//! the elements of `ok` transactions are kept.

use hashbrown::HashSet;

use super::anomaly::{Anomaly, Occurrences};
use super::input::{NONE, StepId, Transactions};
use super::level::Level;
use crate::history::{Function, Value};
use crate::linear::search::{Halt, Meter};
use crate::sorting::SharedSort;

/// A read of a key that its transaction has not written yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct Read {
    pub(super) at: StepId,
    pub(super) version: u32,
}

/// A transaction that read a version and then wrote the key.
#[derive(Clone, Copy, Debug)]
pub(super) struct Update {
    pub(super) read: StepId,
    /// Its last write to the key.
    pub(super) write: u32,
}

pub(super) struct Observations {
    pub(super) reads: Vec<Read>,
    /// For each list, the appends in its longest read.
    pub(super) orders: Vec<Vec<u32>>,
    /// For each append, its index in that order, or [`NONE`].
    pub(super) positions: Vec<u32>,
    /// For each write, the first read that shows it.
    pub(super) seen_by: Vec<Option<StepId>>,
    /// For each version, the transaction that updated it.
    pub(super) updates: Vec<Option<Update>>,
    pub(super) is_committed: Vec<bool>,
    pub(super) anomalies: Vec<Occurrences>,
}

/// What the current transaction does with one key.
#[derive(Clone, Copy)]
struct Own {
    /// Its latest write so far, its next write, and its last write. Each may be [`NONE`].
    latest: u32,
    next: u32,
    last: u32,
    first_read: Option<Read>,
}

const UNUSED: Own = Own { latest: NONE, next: NONE, last: NONE, first_read: None };

struct Observer<'a, 'h> {
    all: &'a Transactions<'h>,
    view: Level,
    found: Observations,
    /// The elements of each key's order, for quick comparison.
    longest: Vec<Vec<Value>>,
    own: Vec<Own>,
}

impl Observations {
    /// `view` is read uncommitted or read committed.
    pub(super) fn new(
        all: &Transactions<'_>,
        view: Level,
        meter: &mut Meter<'_>,
    ) -> Result<Observations, Halt> {
        let keys = all.history.keys();
        let found = Observations {
            reads: Vec::new(),
            orders: vec![Vec::new(); keys],
            positions: vec![NONE; all.writes.len()],
            seen_by: vec![None; all.writes.len()],
            updates: vec![None; all.versions()],
            is_committed: (0..all.len()).map(|txn| all.is_ok(txn)).collect(),
            anomalies: Vec::new(),
        };
        let (longest, own) = (vec![Vec::new(); keys], vec![UNUSED; keys]);
        let mut observer = Observer { all, view, found, longest, own };
        for txn in (0..all.len()).filter(|&txn| all.is_ok(txn)) {
            observer.transaction(txn, meter)?;
        }
        observer.found.anomalies.order_by_key(|found| found.example.class());
        Ok(observer.found)
    }
}

impl Observer<'_, '_> {
    fn transaction(&mut self, txn: u32, meter: &mut Meter<'_>) -> Result<(), Halt> {
        let all = self.all;
        for step in all.steps(txn) {
            self.own[step.key as usize] = UNUSED;
        }
        for write in all.writes_of(txn) {
            let own = &mut self.own[all.write(write).key as usize];
            (own.next, own.last) = (own.next.min(write), write);
        }
        for (step, number) in all.steps(txn).iter().zip(0..) {
            let at = StepId { txn, step: number };
            meter.work(1 + all.history.list(step).map_or(0, <[Value]>::len) / 8)?;
            let own = &mut self.own[step.key as usize];
            let version = match step.function {
                Function::Read if all.is_register(step.key) => self.register_read(at),
                Function::Read => self.list_read(at),
                _ => {
                    (own.latest, own.next) = (own.next, all.write(own.next).next);
                    None
                }
            };
            if let Some(version) = version.filter(|_| !self.allows_dirty_reads()) {
                self.external_read(Read { at, version }, step.key);
            }
        }
        Ok(())
    }

    fn allows_dirty_reads(&self) -> bool {
        self.view == Level::ReadUncommitted
    }

    fn report(&mut self, anomaly: Anomaly) {
        let anomalies = &mut self.found.anomalies;
        match anomalies.iter_mut().find(|known| known.example.class() == anomaly.class()) {
            Some(known) => known.count += 1,
            None => {
                let level = anomaly.level(self.view);
                anomalies.push(Occurrences { example: anomaly, level, count: 1 });
            }
        }
    }

    fn report_garbage(&mut self, read: StepId, value: Value) {
        if self.all.has_all_sources(read.txn) {
            self.report(Anomaly::Garbage { read, value });
        }
    }

    /// Returns the version that was read, unless the read is internal or invalid.
    fn register_read(&mut self, read: StepId) -> Option<u32> {
        let all = self.all;
        let step = all.step(read);
        let (value, own) = (all.history.register_value(step), self.own[step.key as usize]);
        if own.latest != NONE {
            if all.step(all.write(own.latest).at).value != value {
                self.report(Anomaly::Internal { read, write: own.latest });
            }
            return None;
        }
        if value == Value::NIL {
            return Some(all.initial_version(step.key));
        }
        let Some(write) = all.find(step.key, value) else {
            self.report_garbage(read, Value::UNTOLD);
            return None;
        };
        if all.writer(write) == read.txn {
            self.report(Anomaly::Future { read, write });
            return None;
        }
        if !self.allows_dirty_reads() {
            self.see(read, write);
        }
        Some(write)
    }

    /// Returns the version that was read, unless the read is internal or invalid.
    fn list_read(&mut self, read: StepId) -> Option<u32> {
        let all = self.all;
        let step = all.step(read);
        let (key, own) = (step.key, self.own[step.key as usize]);
        let list = match all.history.list(step) {
            None if step.value != Value::NIL => {
                self.report_garbage(read, Value::UNTOLD);
                return None;
            }
            list => list.unwrap_or_default(),
        };
        if !self.ends_with_own_appends(list, own.latest) {
            self.report(Anomaly::Internal { read, write: own.latest });
        }
        let kept = (all.is_partial || self.allows_dirty_reads()).then(|| self.kept(read, list));
        let list = kept.as_deref().unwrap_or(list);
        if !self.extend_order(read, key, list) {
            return None;
        }
        if own.next != NONE && (self.found.positions[own.next as usize] as usize) < list.len() {
            self.report(Anomaly::Future { read, write: own.next });
            return None;
        }
        let last = list.len().checked_sub(1).map(|last| self.found.orders[key as usize][last]);
        (own.latest == NONE).then(|| last.unwrap_or(all.initial_version(key)))
    }

    fn ends_with_own_appends(&self, list: &[Value], mut write: u32) -> bool {
        let mut elements = list.iter().rev();
        while write != NONE {
            if elements.next() != Some(&self.all.step(self.all.write(write).at).value) {
                return false;
            }
            write = self.all.write(write).previous;
        }
        true
    }

    /// The elements of a list that count in this view.
    fn kept(&self, read: StepId, list: &[Value]) -> Vec<Value> {
        let key = self.all.step(read).key;
        let counts = |element: &Value| match self.all.find(key, *element) {
            Some(write) => !self.allows_dirty_reads() || self.all.is_ok(self.all.writer(write)),
            None => self.all.has_all_sources(read.txn),
        };
        list.iter().copied().filter(counts).collect()
    }

    /// Merges a list into the key's order. Returns false if it does not fit.
    fn extend_order(&mut self, read: StepId, key: u32, list: &[Value]) -> bool {
        let (all, longest) = (self.all, &self.longest[key as usize]);
        let shared = list.len().min(longest.len());
        if list[..shared] != longest[..shared] {
            self.report_misfit(read, key, list);
            return false;
        }
        for &element in &list[shared..] {
            let is_new = |write: &u32| self.found.positions[*write as usize] == NONE;
            let Some(write) = all.find(key, element).filter(is_new) else {
                self.report_misfit(read, key, list);
                return false;
            };
            let previous = all.write(write).previous;
            let lacks_previous = previous != NONE && is_new(&previous);
            let before = self.found.orders[key as usize].last().copied();
            self.check_append(read, write, before, lacks_previous);
            self.see(read, write);
            self.found.positions[write as usize] = self.longest[key as usize].len() as u32;
            self.found.orders[key as usize].push(write);
            self.longest[key as usize].push(element);
        }
        true
    }

    /// Checks an append that a list shows directly after `before`. `lacks_previous` is true if the
    /// writer's previous append to the key does not come earlier in that list.
    fn check_append(
        &mut self,
        read: StepId,
        write: u32,
        before: Option<u32>,
        lacks_previous: bool,
    ) {
        let all = self.all;
        if lacks_previous && !all.has_failed(all.writer(write)) {
            self.report(Anomaly::Reordered { read, write });
        }
        if let Some(aborted) = before.filter(|&before| all.has_failed(all.writer(before)))
            && all.is_ok(all.writer(write))
        {
            self.report(Anomaly::DirtyUpdate { read, aborted, write });
        }
    }

    /// Reports why a list does not fit the key's order, and every anomaly that it shows by itself.
    /// Which of two conflicting lists is the misfit depends on the other transactions. A witness
    /// file leaves those out, and must still show the same anomaly.
    fn report_misfit(&mut self, read: StepId, key: u32, list: &[Value]) {
        let (all, own) = (self.all, self.own[key as usize]);
        let mut seen = HashSet::new();
        let (mut first_difference, mut last) = (None, None);
        for (position, &value) in list.iter().enumerate() {
            let Some(write) = all.find(key, value) else {
                return self.report_garbage(read, value);
            };
            if !seen.insert(write) {
                return self.report(Anomaly::Duplicate { read, write });
            }
            let known = self.found.orders[key as usize].get(position).copied();
            if known != Some(write) {
                first_difference = first_difference.or(known.map(|known| [known, write]));
                if all.has_failed(all.writer(write)) {
                    self.report(Anomaly::Aborted { read, write });
                }
            }
            // The shared prefix was checked when it entered the order.
            if first_difference.is_some() {
                let previous = all.write(write).previous;
                self.check_append(read, write, last, previous != NONE && !seen.contains(&previous));
            }
            last = Some(write);
        }
        if let Some(writes) = first_difference
            && let Some(other) = self.found.seen_by[writes[0] as usize]
        {
            self.report(Anomaly::Incompatible { reads: [other, read], writes });
        }
        if seen.contains(&own.next) {
            self.report(Anomaly::Future { read, write: own.next });
        } else if let Some(write) =
            last.filter(|_| own.latest == NONE && !self.allows_dirty_reads())
        {
            self.check_version(read, write);
        }
    }

    /// Returns whether other transactions may see `write`: its transaction did not fail, and did not
    /// write the key again. Reports an intermediate read. An aborted read is reported elsewhere.
    fn check_version(&mut self, read: StepId, write: u32) -> bool {
        if self.all.has_failed(self.all.writer(write)) {
            return false;
        }
        let is_last = self.all.write(write).next == NONE;
        if !is_last {
            self.report(Anomaly::Intermediate { read, write });
        }
        is_last
    }

    fn see(&mut self, read: StepId, write: u32) {
        self.found.seen_by[write as usize].get_or_insert(read);
        let writer = self.all.writer(write);
        match self.all.has_failed(writer) {
            true => self.report(Anomaly::Aborted { read, write }),
            false => self.found.is_committed[writer as usize] = true,
        }
    }

    fn external_read(&mut self, read: Read, key: u32) {
        let (all, Read { at, version }) = (self.all, read);
        if all.creator(version).is_some_and(|write| !self.check_version(at, write)) {
            return;
        }
        self.found.reads.push(read);
        let own = &mut self.own[key as usize];
        let (first, write) = (*own.first_read.get_or_insert(read), own.last);
        // For a list, the graph shows this as a cycle.
        if first.version != version && all.is_register(key) {
            let versions = [first.version, version];
            self.report(Anomaly::NonRepeatable { reads: [first.at, at], versions });
        }
        if write == NONE {
            return;
        }
        let other = *self.found.updates[version as usize].get_or_insert(Update { read: at, write });
        if other.read.txn != at.txn {
            let (reads, writes) = ([other.read, at], [other.write, write]);
            self.report(Anomaly::LostUpdate { reads, writes, version });
        }
    }
}
