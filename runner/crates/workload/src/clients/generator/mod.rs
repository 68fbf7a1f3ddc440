//! Chooses the operations of the load: their keys, their kinds and their unique values.

mod cold;
mod feedback;
mod final_operations;
mod keys;

use std::collections::VecDeque;
use std::sync::Arc;

use whitewater_schedule::rng::SeededRng;
use whitewater_schedule::workload::catalogue::{DEFAULT, WorkloadSpec, bytes};
use whitewater_schedule::workload::{Action, CustomWorkload, Probing, WorkloadPlan, transactions};
use whitewater_target::{Change, TransactionStep};

use super::{Method, Operation};
pub use cold::{ColdKeys, DataKinds};
use final_operations::FinalWrite;
use keys::{FirstWrite, Keys};

/// A read-only client reads the most recently written key, except once in this many reads.
const OTHER_KEY_ONCE_IN: u64 = 4;

/// One change in this many of a CAS chain is preceded by an [early CAS](Probing::early_cas).
const EARLY_CAS_ONCE_IN: u64 = 3;
/// The most operations that are drawn in search of a write.
const WRITE_DRAWS: usize = 16;

/// Audits cycle through this many of the newest keys.
const AUDITED_KEYS: usize = 400;

/// Most steps of a transaction use one of this many keys, so that concurrent transactions meet.
const HOT_TRANSACTION_KEYS: usize = 4;
/// One step in this many may use any key.
const COLD_STEP_ONCE_IN: u64 = 4;

/// Generates operations and learns from their outcomes. It is pure, so the simulator uses it too.
#[derive(Clone, Debug)]
pub struct Generator {
    keys: Keys,
    pub cold: ColdKeys,
    /// The last unique value that was handed out.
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
    final_writes: Vec<FinalWrite>,
    /// The source of operations, if a test defines them.
    pub custom: Option<Arc<dyn CustomWorkload>>,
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
    pub fn new(plan: &WorkloadPlan, nodes: u32) -> Self {
        Self {
            keys: Keys::new(plan),
            cold: ColdKeys::default(),
            values: 0,
            has_cas: !plan.without.iter().any(|kind| kind == "cas"),
            by_cas: plan.by_cas.clone(),
            read_at: if plan.reads_at_every_node { (1..=nodes).collect() } else { Vec::new() },
            probing: plan.probing,
            acknowledged: Acknowledged::default(),
            changes: 0,
            audits: 0,
            final_writes: Vec::new(),
            custom: None,
        }
    }

    /// The workload that a key belongs to.
    pub fn spec(&self, key: &str) -> &'static WorkloadSpec {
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
        spec.kinds.iter().any(|kind| self.by_cas.iter().any(|name| name == kind.function))
    }

    /// Generates the next operation. `may_write` is false for pinned clients, and for clients
    /// without a session, whose retried writes could not be deduplicated.
    pub fn next(&mut self, may_write: bool, rng: &mut SeededRng) -> Operation {
        if self.is_transactional() {
            return self.next_transaction(may_write, rng);
        }
        let slot_index = self.choose_slot(may_write, rng);
        self.next_for(slot_index, may_write, rng)
    }

    /// An update of the key that `shared` selects. Clients with equal such generators get the same key, and half of the time the
    /// same kind of update.
    pub(super) fn next_in_race(
        &mut self,
        shared: &mut SeededRng,
        own: &mut SeededRng,
    ) -> Operation {
        let slot_index = shared.index(self.keys.slots.len());
        let rng = if shared.one_in(2) { shared } else { own };
        let mut operation = self.next_for(slot_index, true, rng);
        for _ in 1..WRITE_DRAWS {
            if operation.action != Action::Read {
                break;
            }
            operation = self.next_for(slot_index, true, rng);
        }
        operation
    }

    fn next_for(&mut self, slot_index: usize, may_write: bool, rng: &mut SeededRng) -> Operation {
        let mut fresh = self.values + 1;
        let spec = self.keys.spec(slot_index);
        let is_by_cas = self.is_by_cas(spec);
        let is_chain = self.is_cas_chain(slot_index);
        let slot = self.keys.take(slot_index);
        let action = match (may_write, &self.custom) {
            (true, Some(custom)) => Action::Custom(custom.next(&slot.key, rng).unwrap_or_default()),
            (true, None) => (spec.next)(slot.last_value.clone(), fresh, self.has_cas, rng),
            (false, _) => Action::Read,
        };
        let mut action = match (action, &slot.last_value) {
            (Action::Change(Change::Put(new)), expected @ Some(_)) if is_chain => {
                Action::Change(Change::Cas { expected: expected.clone(), new })
            }
            (action, _) => action,
        };
        if let Action::Change(Change::Cas { expected, new }) = &mut action
            && is_chain
            && self.probing.early_cas
        {
            match slot.reserved.take() {
                Some(reserved) => *new = reserved,
                None if rng.one_in(EARLY_CAS_ONCE_IN) => {
                    fresh += 1;
                    *expected = Some(slot.reserved.insert(bytes(fresh)).clone());
                }
                None => {}
            }
        }
        let method = if is_by_cas { slot.emulation_method() } else { Some(Method::Native) };
        let (action, method) = match method {
            Some(method) if action != Action::Read => (action, method),
            _ => (Action::Read, Method::Native),
        };
        if method == Method::FirstWrite {
            slot.first_write = FirstWrite::Pending;
        }
        let operation =
            Operation { key: slot.key.clone(), slot: slot_index, action, method, node: None };
        self.values = fresh;
        operation
    }

    /// The operation on a cold key that is due, if any.
    pub(super) fn next_cold(&mut self, now_ns: u64, rng: &mut SeededRng) -> Option<Operation> {
        let (name, change) = self.cold.next(now_ns, self.values + 1, rng)?;
        self.values += 1;
        let key = if self.keys.specs.len() > 1 { format!("{DEFAULT}-{name}") } else { name };
        self.adopt(&key);
        Some(Operation {
            action: change.map_or(Action::Read, Action::Change),
            ..Operation::read(key)
        })
    }

    /// Generates an operation that changes a key and needs no other to follow it.
    pub(super) fn next_write(&mut self, rng: &mut SeededRng) -> Option<Operation> {
        // The reads of retired lists must not be drawn and discarded.
        let mut unread = VecDeque::new();
        let draw = |_| {
            unread.append(&mut self.keys.unread);
            self.next(true, rng)
        };
        let write = (0..WRITE_DRAWS).map(draw).find(|it| !it.action.is_read_only());
        self.keys.unread.append(&mut unread);
        write.filter(|it| !matches!(it.action, Action::Change(Change::Acquire(_))))
    }

    /// The node that most recently acknowledged a write.
    pub fn last_acknowledger(&self) -> Option<u32> {
        self.acknowledged.node
    }

    fn is_transactional(&self) -> bool {
        self.keys.specs[0].is_transactional()
    }

    fn next_transaction(&mut self, may_append: bool, rng: &mut SeededRng) -> Operation {
        // Until a read shows the order of a key's last appends, the checker must search for it.
        if let Some(key) = self.keys.unread.pop_front() {
            return transaction(transactions::reads_of([key.as_str()]), 0);
        }
        let mut steps = Vec::new();
        let mut written_slot = None;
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
    pub(super) fn renew_elements(&mut self, action: &mut Action) {
        let Action::Transaction(steps) = action else { return };
        for step in steps.iter_mut().filter(|step| step.element().is_some()) {
            *step = self.append(step.key().to_owned());
        }
    }

    /// A read of one key.
    fn read(&self, key: String) -> Operation {
        match self.is_transactional() {
            true => transaction(transactions::reads_of([key.as_str()]), 0),
            false => Operation::read(key),
        }
    }

    fn is_cas_chain(&self, slot_index: usize) -> bool {
        let Probing { cas_chains, hot_keys, .. } = self.probing;
        let round = slot_index / self.keys.specs.len();
        cas_chains && self.has_cas && round >= hot_keys as usize && round % 2 == 1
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

    /// Adds a cold key, or one of a test's script, to those that are read at the end.
    pub fn adopt(&mut self, key: &str) {
        if !self.keys.used.iter().any(|used| used == key) {
            self.keys.used.push(key.to_owned());
        }
    }

    /// Every key that has been used and can be read, oldest first.
    pub fn readable_keys(&self) -> Vec<String> {
        match self.has_reads() && self.custom.is_none() {
            true => self.keys.used.clone(),
            false => Vec::new(),
        }
    }

    fn choose_slot(&self, may_write: bool, rng: &mut SeededRng) -> usize {
        let Probing { hot_keys, reads_back_once_in, .. } = self.probing;
        let all = self.keys.slots.len();
        if let Some(slot_index) = self.acknowledged.slot_index
            && !may_write
            && reads_back_once_in > 0
            && !rng.one_in(OTHER_KEY_ONCE_IN)
        {
            return slot_index;
        }
        // Do not use hot keys if contention would starve CAS loops or make the checker's search too
        // slow.
        let specs = &self.keys.specs;
        let tolerates_contention =
            |spec: &&WorkloadSpec| spec.tolerates_contention && !self.is_by_cas(spec);
        let is_hot = hot_keys > 0 && specs.iter().all(tolerates_contention);
        match is_hot && rng.one_in(2) {
            true => rng.index(all.min(hot_keys as usize * specs.len())),
            false => rng.index(all),
        }
    }

    /// A leader reader's next read, sent to the node that most recently acknowledged a write or to its
    /// predecessor. A paused leader thus has connections from before the election, and gets reads on
    /// them of values that it cannot know. Returns `None` if there is no such node.
    pub(crate) fn next_leader_read(&mut self, rng: &mut SeededRng) -> Option<Operation> {
        let Acknowledged { node, node_before, .. } = self.acknowledged;
        let node = node_before.filter(|_| rng.one_in(2)).or(node);
        let node = node.filter(|_| self.has_reads())?;
        Some(Operation { node: Some(node), ..self.next(false, rng) })
    }
}

/// The operation that executes these steps. `slot` is that of the first append.
fn transaction(steps: Vec<TransactionStep>, slot: usize) -> Operation {
    let first = steps.iter().find(|step| step.element().is_some()).or(steps.first());
    let key = first.map(|step| step.key().to_owned()).unwrap_or_default();
    Operation { key, slot, action: Action::Transaction(steps), method: Method::Native, node: None }
}

#[cfg(test)]
mod tests;
