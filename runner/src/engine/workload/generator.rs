//! The state that a run's clients share: the keys in use, the operation generator, the current work
//! and the outcome counts.

use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use whitewater_target::{Change, TransactionStep};

use super::catalogue::{self, WorkloadSpec};
use super::{
    Action, CustomWorkload, Method, Operation, Outcome, Probing, WorkloadPlan, transactions,
};
use crate::engine::rng::SeededRng;

/// The clients' shared state. The driver must give it to one client at a time.
#[derive(Clone, Debug)]
pub(crate) struct SharedWorkload {
    pub(crate) generator: Generator,
    pub(crate) tally: Tally,
    pub(crate) work: Work,
    /// The number of listed operations that did not succeed in any attempt.
    pub(crate) unanswered: usize,
    /// The key, node and last error of the first few of those operations.
    pub(crate) failures: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    /// Stop after the current operation.
    Nothing,
    /// Generated operations, at the plan's rate.
    Load,
    /// The remaining operations of a fixed list.
    List(VecDeque<Task>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Task {
    pub(crate) operation: Operation,
    pub(crate) tried: u32,
}

impl SharedWorkload {
    /// The initial state, with no work.
    pub(crate) fn new(plan: &WorkloadPlan, nodes: u32) -> Self {
        let read_at = if plan.reads_at_every_node { (1..=nodes).collect() } else { Vec::new() };
        let generator = Generator { read_at, ..Generator::new(plan) };
        Self {
            generator,
            tally: Tally::default(),
            work: Work::Nothing,
            unanswered: 0,
            failures: Vec::new(),
        }
    }

    /// Records that a listed operation has failed for good.
    pub(super) fn give_up(&mut self, operation: &Operation, error: &str) {
        self.unanswered += operation.action.key_count();
        if self.failures.len() < FAILURES_SHOWN_MAX {
            let through = operation.node.map(|node| format!(" through n{node}"));
            let (name, key) = (operation.action.f(), &operation.key);
            self.failures.push(format!("{name} of {key}{}: {error}", through.unwrap_or_default()));
        }
    }
}

impl Work {
    pub(crate) fn list(operations: Vec<Operation>) -> Self {
        let task = |operation| Task { operation, tried: 0 };
        Work::List(operations.into_iter().map(task).collect())
    }
}

/// The most failed final operations that are described in the report.
const FAILURES_SHOWN_MAX: usize = 3;

/// A read-only client reads the most recently written key, except once in this many reads.
const OTHER_KEY_ONCE_IN: u64 = 4;

/// A key may be stuck if this many consecutive writes to it fail while writes to other keys
/// succeed.
const REFUSALS_SUSPECT: u32 = 4;

/// Audits cycle through this many of the newest keys.
const AUDITED_KEYS: usize = 400;

/// Most steps of a transaction use one of this many keys, so that concurrent transactions meet.
const HOT_TRANSACTION_KEYS: usize = 4;
/// One step in this many may use any key.
const COLD_STEP_ONCE_IN: u64 = 4;
/// The number of keys in each final transaction.
const FINAL_TRANSACTION_KEYS: usize = 16;

/// Generates operations and learns from their outcomes. It is pure, so the simulator uses it too.
#[derive(Clone, Debug)]
pub(crate) struct Generator {
    keys: Keys,
    values: u64,
    has_cas: bool,
    /// The kinds of operation that are emulated with a read and a CAS.
    by_cas: Vec<String>,
    /// The nodes through which every key is read at the end. If empty, any one node is used.
    read_at: Vec<u32>,
    probing: Probing,
    acknowledged: Acknowledged,
    /// The number of successful writes.
    changes: u64,
    /// The number of audits so far.
    audits: usize,
    /// The source of operations, if a test defines them.
    pub(crate) custom: Option<Arc<dyn CustomWorkload>>,
}

/// The latest acknowledged write, which is where a stale read would show.
#[derive(Clone, Copy, Debug, Default)]
struct Acknowledged {
    /// The slot of the most recently written key.
    slot_index: Option<usize>,
    /// The node that acknowledged that write.
    node: Option<u32>,
    /// The node that acknowledged writes before `node` did.
    node_before: Option<u32>,
}

impl Generator {
    pub(crate) fn new(plan: &WorkloadPlan) -> Self {
        Self {
            keys: Keys::new(plan),
            values: 0,
            has_cas: !plan.without.iter().any(|kind| kind == "cas"),
            by_cas: plan.by_cas.clone(),
            read_at: Vec::new(),
            probing: plan.scrutiny,
            acknowledged: Acknowledged::default(),
            changes: 0,
            audits: 0,
            custom: None,
        }
    }

    /// The workload that a key belongs to.
    pub(super) fn spec(&self, key: &str) -> &'static WorkloadSpec {
        let specs = &self.keys.specs;
        specs.iter().find(|spec| key.starts_with(spec.name)).unwrap_or(&specs[0])
    }

    pub(super) fn has_reads(&self) -> bool {
        match &self.custom {
            Some(custom) => custom.read().is_some(),
            None => self.keys.specs.iter().all(|spec| spec.has_reads()),
        }
    }

    /// Replaces a read with the one that a test defines, if the test defines the operations.
    pub(super) fn resolve_read(&self, action: &mut Action) {
        if let (Action::Read, Some(custom)) = (&action, &self.custom) {
            *action = Action::Custom(custom.read().unwrap_or_default());
        }
    }

    fn is_by_cas(&self, spec: &WorkloadSpec) -> bool {
        spec.kinds.iter().any(|kind| self.by_cas.iter().any(|word| word == kind.function))
    }

    /// Generates the next operation. `may_change` is false for pinned clients, and for clients
    /// without a session, whose retried writes could not be deduplicated.
    pub(crate) fn next(&mut self, may_change: bool, rng: &mut SeededRng) -> Operation {
        if self.is_transactional() {
            return self.next_transaction(may_change, rng);
        }
        let slot_index = self.choose_slot(may_change, rng);
        let fresh = self.values + 1;
        let spec = self.keys.spec(slot_index);
        let (is_by_cas, has_cas) = (self.is_by_cas(spec), self.has_cas);
        let is_chain = self.is_cas_chain(slot_index);
        let slot = self.keys.take(slot_index);
        let drawn = match (may_change, &self.custom) {
            (true, Some(custom)) => Action::Custom(custom.next(&slot.key, rng).unwrap_or_default()),
            (true, None) => (spec.next)(slot.last_value.clone(), fresh, has_cas, rng),
            (false, _) => Action::Read,
        };
        let drawn = match (drawn, &slot.last_value) {
            (Action::Change(Change::Put(new)), expected @ Some(_)) if is_chain => {
                Action::Change(Change::Cas { expected: expected.clone(), new })
            }
            (drawn, _) => drawn,
        };
        let way = if is_by_cas { way(slot) } else { Some(Method::Native) };
        let (action, way) = match way {
            Some(way) if drawn != Action::Read => (drawn, way),
            _ => (Action::Read, Method::Native),
        };
        if way == Method::FirstWrite {
            slot.first_write = FirstWrite::Open;
        }
        let operation =
            Operation { key: slot.key.clone(), slot: slot_index, action, method: way, node: None };
        self.values = fresh;
        operation
    }

    fn is_transactional(&self) -> bool {
        self.keys.specs[0].is_transactional()
    }

    fn next_transaction(&mut self, may_append: bool, rng: &mut SeededRng) -> Operation {
        // Until a read shows the order of a key's last appends, the checker must search for it.
        if let Some(key) = self.keys.unread.pop_front() {
            return transaction(transactions::reads_of([key.as_str()]), 0);
        }
        let (mut steps, mut written_slot) = (Vec::new(), None);
        for appends in transactions::shape(may_append, rng) {
            let all = self.keys.slots.len();
            let slot_index = match !may_append && steps.is_empty() {
                true => self.choose_slot(false, rng),
                false if rng.one_in(COLD_STEP_ONCE_IN) => rng.index(all),
                false => rng.index(all.min(HOT_TRANSACTION_KEYS)),
            };
            let key = self.keys.take(slot_index).key.clone();
            written_slot = written_slot.or(appends.then_some(slot_index));
            steps.push(if appends { self.append(key) } else { TransactionStep::Read { key } });
        }
        transaction(steps, written_slot.unwrap_or(0))
    }

    /// An append of an element that has never been used.
    fn append(&mut self, key: String) -> TransactionStep {
        self.values += 1;
        TransactionStep::Append { key, element: self.values }
    }

    /// Gives a transaction new elements, so that it can be tried again as a new operation.
    pub(super) fn renew(&mut self, action: &mut Action) {
        let Action::Transaction(steps) = action else { return };
        for step in steps.iter_mut().filter(|step| step.element().is_some()) {
            *step = self.append(step.key().to_owned());
        }
    }

    /// A read of one key.
    fn read(&self, key: String) -> Operation {
        match self.is_transactional() {
            true => transaction(transactions::reads_of([key.as_str()]), 0),
            false => {
                Operation { key, slot: 0, action: Action::Read, method: Method::Native, node: None }
            }
        }
    }

    fn is_cas_chain(&self, slot_index: usize) -> bool {
        let Probing { cas_chains, hot_keys, .. } = self.probing;
        let turn = slot_index / self.keys.specs.len();
        cas_chains && self.has_cas && turn >= hot_keys as usize && turn % 2 == 1
    }

    /// Sometimes returns a read of a key that was written earlier in the run.
    pub(crate) fn next_audit(&mut self, rng: &mut SeededRng) -> Option<Operation> {
        let once_in = u64::from(self.probing.audits_once_in);
        if once_in == 0 || !rng.one_in(once_in) {
            return None;
        }
        self.audits += 1;
        let used = &self.keys.used;
        let key = used[used.len() - 1 - self.audits % used.len().min(AUDITED_KEYS)].clone();
        Some(self.read(key))
    }

    /// Every key that has been used and can be read, oldest first.
    pub(crate) fn readable_keys(&self) -> Vec<String> {
        match self.has_reads() && self.custom.is_none() {
            true => self.keys.used.clone(),
            false => Vec::new(),
        }
    }

    fn choose_slot(&self, may_change: bool, rng: &mut SeededRng) -> usize {
        let Probing { hot_keys, reads_back_once_in, .. } = self.probing;
        let all = self.keys.slots.len();
        if let Some(slot_index) = self.acknowledged.slot_index
            && !may_change
            && reads_back_once_in > 0
            && !rng.one_in(OTHER_KEY_ONCE_IN)
        {
            return slot_index;
        }
        // Do not use hot keys if contention would starve CAS loops or make the checker's search too
        // slow.
        let specs = &self.keys.specs;
        let tolerates_it =
            |spec: &&WorkloadSpec| spec.tolerates_contention && !self.is_by_cas(spec);
        let is_hot = hot_keys > 0 && specs.iter().all(tolerates_it);
        match is_hot && rng.one_in(2) {
            true => rng.index(all.min(hot_keys as usize * specs.len())),
            false => rng.index(all),
        }
    }

    pub(crate) fn acknowledged(&mut self, operation: &Operation, node: u32) {
        let known = &mut self.acknowledged;
        known.slot_index = Some(operation.slot);
        if known.node != Some(node) {
            known.node_before = known.node.replace(node);
        }
    }

    /// A watcher's next read, sent to the node that most recently acknowledged a write or to its
    /// predecessor. A paused leader thus has connections from before the election, and is asked on
    /// them for values that it cannot know. Returns `None` if there is no such node.
    pub(crate) fn next_watcher_read(&mut self, rng: &mut SeededRng) -> Option<Operation> {
        let Acknowledged { node, node_before, .. } = self.acknowledged;
        let node = node_before.filter(|_| rng.one_in(2)).or(node);
        let node = node.filter(|_| self.has_reads())?;
        Some(Operation { node: Some(node), ..self.next(false, rng) })
    }

    pub(crate) fn learn(&mut self, operation: &Operation, outcome: &Outcome) {
        if let Action::Transaction(steps) = &operation.action {
            let is_unknown =
                |step: &&TransactionStep| *outcome == Outcome::Info && step.element().is_some();
            for step in steps.iter().filter(is_unknown) {
                let slots = self.keys.slots.iter_mut().filter(|slot| slot.key == step.key());
                slots.for_each(|slot| slot.unknown = slot.unknown.saturating_add(1));
            }
            return;
        }
        let Some(slot) = self.keys.holding(operation.slot, &operation.key) else { return };
        match outcome {
            _ if operation.action.is_read_only() => {}
            Outcome::Ok(_) => (slot.refusals, self.changes) = (0, self.changes + 1),
            Outcome::Fail | Outcome::Info if slot.refused_at < self.changes => {
                (slot.refusals, slot.refused_at) = (slot.refusals + 1, self.changes);
            }
            _ => {}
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

    /// The final writes and reads. Each key in use is written once more, and so is each key whose
    /// writes kept failing. Then every key ever used is read, or drained if it is a queue, so that a lost write
    /// has a witness.
    pub(crate) fn final_operations(&mut self) -> (Vec<Operation>, Vec<Operation>) {
        if self.is_transactional() {
            return self.final_transactions();
        }
        let (mut changes, mut looks) = (Vec::new(), Vec::new());
        for slot in self.keys.slots.iter().chain(&self.keys.suspects) {
            let spec = self.spec(&slot.key);
            let way = if self.is_by_cas(spec) { way(slot) } else { Some(Method::Native) };
            let (Some(way), Some(last)) = (way, spec.final_write) else { continue };
            self.values += 1;
            let (key, action) = (slot.key.clone(), last(self.values));
            changes.push(Operation { key, slot: 0, action, method: way, node: None });
        }
        // All workloads that can share a run use the same final read.
        let look = self.keys.specs[0].final_read.as_ref();
        let look = look.filter(|_| self.custom.is_none() || self.has_reads());
        let Some(look) = look else { return (changes, looks) };
        for node in self.final_readers() {
            let (action, way) = (look.clone(), Method::Native);
            let look = |key| Operation { key, slot: 0, action: action.clone(), method: way, node };
            looks.extend(self.keys.used.iter().cloned().map(look));
        }
        (changes, looks)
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

/// The operation that executes these steps. `slot` is that of the first append.
fn transaction(steps: Vec<TransactionStep>, slot: usize) -> Operation {
    let first = steps.iter().find(|step| step.element().is_some()).or(steps.first());
    let key = first.map(|step| step.key().to_owned()).unwrap_or_default();
    Operation { key, slot, action: Action::Transaction(steps), method: Method::Native, node: None }
}

/// How to update a key with an emulated operation. Returns `None` while its first write is pending.
fn way(slot: &Slot) -> Option<Method> {
    match slot.first_write {
        FirstWrite::NotStarted => Some(Method::FirstWrite),
        FirstWrite::Open => None,
        FirstWrite::Done => Some(Method::ByCas),
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Slot {
    key: String,
    last_value: Option<Bytes>,
    /// The state of the first write, which a CAS needs as its starting value.
    first_write: FirstWrite,
    operations: u32,
    unknown: u32,
    /// Consecutive failed writes. Each counts only if a write to another key succeeded since the
    /// previous one, so an outage counts once.
    refusals: u32,
    /// The total number of successful writes at the last such failure.
    refused_at: u64,
}

/// The state of a key's first write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum FirstWrite {
    /// Not attempted yet.
    #[default]
    NotStarted,
    /// In progress, or its outcome is unknown.
    Open,
    /// It took effect.
    Done,
}

#[derive(Clone, Debug)]
struct Keys {
    /// The workloads, which are assigned to the slots in turn.
    specs: Vec<&'static WorkloadSpec>,
    slots: Vec<Slot>,
    /// Every key ever used.
    used: Vec<String>,
    /// Retired keys that may be stuck, up to the number of slots.
    suspects: Vec<Slot>,
    /// Retired lists that no transaction has been sent to read yet.
    unread: VecDeque<String>,
    operations_max: u32,
    unknown_max: u32,
}

impl Keys {
    fn new(plan: &WorkloadPlan) -> Self {
        let mut keys = Self {
            specs: catalogue::specs(&plan.name),
            slots: Vec::new(),
            used: Vec::new(),
            suspects: Vec::new(),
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

    fn spec(&self, slot: usize) -> &'static WorkloadSpec {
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
    fn take(&mut self, slot: usize) -> &mut Slot {
        let is_worn = {
            let slot = &self.slots[slot];
            slot.operations >= self.operations_max || slot.unknown >= self.unknown_max
        };
        if is_worn {
            let fresh = self.fresh(slot);
            let worn = mem::replace(&mut self.slots[slot], fresh);
            if self.spec(slot).is_transactional() {
                self.unread.push_back(worn.key.clone());
            }
            if worn.refusals >= REFUSALS_SUSPECT && self.suspects.len() < self.slots.len() {
                self.suspects.push(worn);
            }
        }
        self.slots[slot].operations += 1;
        &mut self.slots[slot]
    }

    /// The slot, if it still holds this key.
    fn holding(&mut self, slot: usize, key: &str) -> Option<&mut Slot> {
        self.slots.get_mut(slot).filter(|slot| slot.key == key)
    }
}

impl Slot {
    /// Retires the key, because a pending operation could interfere with later ones.
    fn retire(&mut self) {
        self.unknown = u32::MAX;
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Tally {
    pub(crate) counts: BTreeMap<&'static str, Counts>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    /// Successful operations.
    pub(crate) ok: u64,
    /// Operations that had no effect, including rejected CAS operations.
    pub(crate) fail: u64,
    pub(crate) info: u64,
}

impl Tally {
    pub(crate) fn count(&mut self, f: &'static str, outcome: &Outcome) {
        let counts = self.counts.entry(f).or_default();
        match outcome {
            Outcome::Ok(_) => counts.ok += 1,
            Outcome::Mismatch(_) | Outcome::Fail => counts.fail += 1,
            Outcome::Info => counts.info += 1,
        }
    }

    pub(crate) fn total(&self) -> Counts {
        self.counts.values().fold(Counts::default(), |sum, counts| Counts {
            ok: sum.ok + counts.ok,
            fail: sum.fail + counts.fail,
            info: sum.info + counts.info,
        })
    }

    /// Whether each of `kinds` has succeeded at least `least` times since `since`.
    pub(crate) fn has_served(
        &self,
        kinds: &[(&'static str, u32)],
        since: &Tally,
        least: u64,
    ) -> bool {
        let ok = |tally: &Tally, kind| tally.counts.get(kind).map_or(0, |counts| counts.ok);
        kinds.iter().all(|(kind, _)| ok(self, *kind) >= ok(since, *kind) + least)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn generator(name: &str) -> Generator {
        Generator::new(&WorkloadPlan {
            name: name.into(),
            clients: 1,
            keys: 3,
            rate: 0,
            operations_per_key: 50,
            unknown_per_key: 5,
            ..WorkloadPlan::for_tests()
        })
    }

    #[test]
    fn a_cas_chain_gets_no_plain_write_once_it_has_a_value() {
        let (mut generator, mut rng) = (generator("register"), SeededRng::new(1, 0));
        generator.probing.cas_chains = true;
        let (mut written, mut overwritten_slots) = (BTreeSet::new(), BTreeSet::new());
        for _ in 0..2000 {
            let operation = generator.next(true, &mut rng);
            let Action::Change(change) = &operation.action else { continue };
            if !written.insert(operation.key.clone()) && matches!(change, Change::Put(_)) {
                overwritten_slots.insert(operation.slot);
            }
            generator.learn(&operation, &Outcome::Ok(None));
        }
        assert_eq!(overwritten_slots, BTreeSet::from([0, 2]));
    }

    #[test]
    fn written_values_are_unique_and_half_of_the_operations_are_reads() {
        let (mut generator, mut rng) = (generator("register"), SeededRng::new(1, 0));
        let (mut values, mut reads) = (BTreeSet::new(), 0);
        for _ in 0..2000 {
            match generator.next(true, &mut rng).action {
                Action::Read => reads += 1,
                Action::Change(Change::Put(value) | Change::Cas { new: value, .. }) => {
                    assert!(values.insert(value));
                }
                other => panic!("{other:?} is not a register operation"),
            }
        }
        assert!((900..1100).contains(&reads), "{reads} of 2000 are reads");
    }

    #[test]
    fn transactions_use_unique_elements_and_read_each_key_when_it_is_retired() {
        let (mut generator, mut rng) = (generator("txn"), SeededRng::new(1, 0));
        let (mut elements, mut read_alone) = (BTreeSet::new(), BTreeSet::new());
        for number in 0..1_000 {
            let may_append = number % 2 == 0;
            let action = generator.next(may_append, &mut rng).action;
            assert!(may_append || action.is_read_only());
            let Action::Transaction(steps) = action else { panic!("{action:?}") };
            assert!(steps.iter().filter_map(|it| it.element()).all(|it| elements.insert(it)));
            if let [TransactionStep::Read { key }] = &steps[..] {
                assert!(generator.keys.slots.iter().all(|slot| slot.key != *key));
                read_alone.insert(key.clone());
            }
        }
        let Keys { used, slots, unread, .. } = generator.keys.clone();
        assert!(used.len() > 20 && elements.len() > 500);
        assert_eq!(read_alone.len() + unread.len() + slots.len(), used.len());
        let (appends, reads) = generator.final_operations();
        let read_keys = reads.iter().flat_map(|read| match &read.action {
            Action::Transaction(steps) => steps.iter().map(TransactionStep::key),
            other => panic!("{other:?}"),
        });
        assert_eq!(
            (appends.len(), read_keys.collect::<Vec<_>>()),
            (3, used.iter().map(|it| &**it).collect())
        );
    }

    #[test]
    fn a_cas_expects_the_last_observed_value() {
        let (mut generator, mut rng) = (generator("register"), SeededRng::new(2, 0));
        for slot_index in 0..3 {
            let key = format!("k{}", slot_index + 1);
            let read = Operation {
                key,
                slot: slot_index,
                action: Action::Read,
                method: Method::Native,
                node: None,
            };
            generator.learn(&read, &Outcome::Ok(Some(77.into())));
        }
        let cas = (0..100).map(|_| generator.next(true, &mut rng).action);
        let from = cas.filter_map(|action| match action {
            Action::Change(Change::Cas { expected, .. }) => Some(expected),
            _ => None,
        });
        let from: Vec<_> = from.collect();
        assert!(!from.is_empty() && from.iter().all(|from| *from == Some("77".into())), "{from:?}");
    }

    #[test]
    fn without_a_session_clients_only_read() {
        let (mut generator, mut rng) = (generator("append"), SeededRng::new(1, 0));
        assert!((0..50).all(|_| generator.next(false, &mut rng).action == Action::Read));
    }

    #[test]
    fn an_emulated_key_has_one_first_write_and_is_retired_if_that_is_unknown() {
        let plan =
            WorkloadPlan { keys: 1, by_cas: vec!["add".into()], ..WorkloadPlan::named("set") };
        let new = || Generator::new(&plan);
        let mut rng = SeededRng::new(3, 0);
        let mut changes = |generator: &mut Generator| {
            let drawn = (0..50).map(|_| generator.next(true, &mut rng));
            drawn.filter(|it| it.action != Action::Read).collect::<Vec<_>>()
        };
        let mut keys = new();
        let first = changes(&mut keys);
        assert_eq!(
            (first.len(), first[0].method),
            (1, Method::FirstWrite),
            "other writes wait for the first"
        );
        keys.learn(&first[0], &Outcome::Fail);
        let again = changes(&mut keys);
        assert_eq!(
            (again.len(), again[0].method),
            (1, Method::FirstWrite),
            "a failed write never takes effect"
        );
        keys.learn(&again[0], &Outcome::Ok(None));
        let others = changes(&mut keys);
        assert!(
            others.len() > 9 && others.iter().all(|it| it.method == Method::ByCas),
            "{others:?}"
        );
        let mut keys = new();
        let lost = changes(&mut keys).remove(0);
        keys.learn(&lost, &Outcome::Info);
        let next = changes(&mut keys).remove(0);
        assert!(
            next.key != lost.key && next.method == Method::FirstWrite,
            "{next:?} after {lost:?}"
        );
    }

    #[test]
    fn the_final_phase_writes_active_keys_and_reads_all_keys() {
        let (mut generator, mut rng) = (generator("append"), SeededRng::new(1, 0));
        for _ in 0..400 {
            generator.next(true, &mut rng);
        }
        let (changes, reads) = generator.final_operations();
        assert!(reads.len() >= 8, "{} keys were used", reads.len());
        assert!(reads.iter().all(|it| it.action == Action::Read) && changes.len() == 3);
    }

    #[test]
    fn the_final_phase_also_writes_retired_keys_that_may_be_stuck() {
        // `fails` decides from the key and the operation's number whether a write fails.
        let left_and_changed = |fails: fn(&str, u32) -> bool| {
            let (mut generator, mut rng) = (generator("register"), SeededRng::new(1, 0));
            for number in 0..1_000 {
                let operation = generator.next(true, &mut rng);
                let has_failed = operation.action != Action::Read && fails(&operation.key, number);
                let outcome = if has_failed { Outcome::Fail } else { Outcome::Ok(None) };
                generator.learn(&operation, &outcome);
            }
            let changes = generator.final_operations().0.into_iter();
            changes.skip(3).map(|it| it.key).collect::<Vec<_>>()
        };
        assert_eq!(left_and_changed(|key, _| key == "k2"), ["k2"]);
        assert_eq!(left_and_changed(|key, number| key == "k2" && number < 60), [""; 0], "expired");
        assert_eq!(left_and_changed(|_, number| (99..500).contains(&number)), [""; 0], "an outage");
        assert_eq!(left_and_changed(|key, _| key.ends_with(['0', '2', '5', '7'])).len(), 3);
    }

    #[test]
    fn a_key_is_retired_at_either_limit() {
        let mut keys = Keys::new(&WorkloadPlan {
            keys: 2,
            operations_per_key: 3,
            unknown_per_key: 2,
            ..WorkloadPlan::for_tests()
        });
        for _ in 0..3 {
            assert_eq!(keys.take(0).key, "k1");
        }
        assert_eq!(keys.take(0).key, "k3");
        assert!(keys.holding(0, "k1").is_none(), "a response for a retired key");
        for _ in 0..2 {
            keys.holding(1, "k2").unwrap().unknown += 1;
        }
        assert_eq!(keys.take(1).key, "k4");
        let in_use: Vec<&str> = keys.slots.iter().map(|slot| slot.key.as_str()).collect();
        assert_eq!(in_use, ["k3", "k4"]);
        assert_eq!(keys.used, ["k1", "k2", "k3", "k4"]);
    }

    #[test]
    fn enough_is_served_when_every_kind_was_ok_often_enough() {
        let mut tally = Tally::default();
        tally.count("read", &Outcome::Ok(None));
        let since = tally.clone();
        let kinds = [("read", 50), ("write", 50)];
        tally.count("read", &Outcome::Ok(None));
        tally.count("write", &Outcome::Fail);
        assert!(!tally.has_served(&kinds, &since, 1), "no write succeeded");
        tally.count("write", &Outcome::Ok(None));
        assert!(tally.has_served(&kinds, &since, 1));
        assert_eq!(tally.total(), Counts { ok: 3, fail: 1, info: 0 });
    }
}
