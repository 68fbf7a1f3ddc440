//! The second checker: executes transactions in a given order, and compares what they read.
//!
//! It uses only the history and the definition of each level, and nothing that the first checker
//! derived. A bug there can therefore lead to an error, but not to a false pass.

use hashbrown::{HashMap, HashSet};

use super::level::{Isolation, Level, Timing};
use crate::history::{Function, History, Operation, OperationKind, Outcome, Step, Value};

/// A point in an execution, with the index of a transaction in the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Moment {
    Begin(u32),
    Commit(u32),
}

/// The transaction that cannot be where the order puts it, and the reason.
pub(super) type Rejection = (u32, &'static str);

fn require(is_so: bool, index: u32, reason: &'static str) -> Result<(), Rejection> {
    if is_so { Ok(()) } else { Err((index, reason)) }
}

fn transactions(history: &History) -> impl Iterator<Item = (&Operation, u32)> {
    history.operations.iter().zip(0..).filter(|(it, _)| it.kind() == OperationKind::Transaction)
}

fn writes<'a>(history: &'a History, operation: &Operation) -> impl Iterator<Item = &'a Step> {
    history.steps(operation).iter().filter(|step| step.function != Function::Read)
}

/// Succeeds if `order` is an execution of the history's transactions at `level`.
pub(super) fn replay(history: &History, order: &[Moment], level: Level) -> Result<(), Rejection> {
    let begun_at = check_schedule(history, order, level)?;
    let mut database = Database::new(history, level.isolation());
    let reads_committed = level.isolation() >= Isolation::Committed;
    for (&moment, now) in order.iter().zip(1..) {
        match moment {
            Moment::Begin(index) if reads_committed => database.check_reads(index)?,
            Moment::Begin(_) => {}
            Moment::Commit(index) => database.commit(index, begun_at[index as usize], now)?,
        }
    }
    if !reads_committed {
        transactions(history).try_for_each(|(_, index)| database.check_reads(index))?;
    }
    Ok(())
}

/// Checks everything but the data. Returns the moment at which each transaction begins, from 1.
fn check_schedule(
    history: &History,
    order: &[Moment],
    level: Level,
) -> Result<Vec<u32>, Rejection> {
    let mut begun_at = vec![0; history.operations.len()];
    let mut committed_at = vec![0; history.operations.len()];
    let mut latest_start = 0;
    for (&moment, now) in order.iter().zip(1..) {
        let (Moment::Begin(index) | Moment::Commit(index)) = moment;
        let (at, (start, end)) = (index as usize, history.interval(&history[index]));
        if moment == Moment::Begin(index) {
            require(begun_at[at] == 0, index, "it begins twice")?;
            (begun_at[at], latest_start) = (now, latest_start.max(start));
            continue;
        }
        require(begun_at[at] > 0 && committed_at[at] == 0, index, "it commits out of turn")?;
        committed_at[at] = now;
        let may_overlap = level.isolation() == Isolation::Snapshot;
        require(may_overlap || begun_at[at] + 1 == now, index, "it overlaps another one")?;
        let is_in_time = level.timing() < Timing::RealTime || end >= latest_start;
        require(is_in_time, index, "it commits after a later one has begun")?;
    }
    let mut sessions: HashMap<u64, u32> = HashMap::new();
    for (operation, index) in transactions(history) {
        let (begun, committed) = (begun_at[index as usize], committed_at[index as usize]);
        let is_as_reported = match operation.outcome {
            Outcome::Ok => committed > 0,
            Outcome::Info => true,
            Outcome::Fail | Outcome::Rejected => committed == 0,
        };
        require(is_as_reported, index, "its outcome differs from the reported one")?;
        let previous = sessions.entry(operation.process).or_default();
        let is_in_turn = level.timing() < Timing::Session || begun == 0 || *previous < begun;
        require(is_in_turn, index, "it begins before its client's previous one commits")?;
        if operation.outcome == Outcome::Ok {
            *previous = committed;
        }
    }
    Ok(begun_at)
}

#[derive(Clone, Default)]
struct Key {
    is_register: bool,
    /// All committed elements or register values, in order.
    committed: Vec<Value>,
    committed_at: u32,
    /// The writes of the transaction whose reads are being checked, so far.
    own: Vec<Value>,
}

struct Database<'a> {
    history: &'a History,
    isolation: Isolation,
    keys: Vec<Key>,
    /// At read committed: the last value that each committed transaction wrote to each key.
    installed: HashSet<(u32, Value)>,
    /// At read uncommitted: every value that was submitted, with the transaction that committed it.
    submitted: HashMap<(u32, Value), Option<u32>>,
}

impl<'a> Database<'a> {
    fn new(history: &'a History, isolation: Isolation) -> Self {
        let mut keys = vec![Key::default(); history.keys()];
        let mut submitted = HashMap::new();
        for step in transactions(history).flat_map(|(operation, _)| writes(history, operation)) {
            keys[step.key as usize].is_register = step.function == Function::Write;
            if isolation == Isolation::Uncommitted {
                submitted.insert((step.key, step.value), None);
            }
        }
        Database { history, isolation, keys, installed: HashSet::new(), submitted }
    }

    fn commit(&mut self, index: u32, begun_at: u32, now: u32) -> Result<(), Rejection> {
        let writes = || writes(self.history, &self.history[index]);
        let is_first = writes().all(|step| self.keys[step.key as usize].committed_at < begun_at);
        require(is_first, index, "a concurrent transaction wrote the same key")?;
        for step in writes() {
            let key = &mut self.keys[step.key as usize];
            key.committed.push(step.value);
            key.committed_at = now;
            if self.isolation == Isolation::Uncommitted {
                self.submitted.insert((step.key, step.value), Some(index));
            }
        }
        if self.isolation == Isolation::Committed {
            let last = |key: u32| Some((key, *self.keys[key as usize].committed.last()?));
            self.installed.extend(writes().filter_map(|step| last(step.key)));
        }
        Ok(())
    }

    fn check_reads(&mut self, index: u32) -> Result<(), Rejection> {
        let (history, operation) = (self.history, &self.history[index]);
        if operation.outcome != Outcome::Ok {
            return Ok(());
        }
        for step in history.steps(operation) {
            let is_valid = match step.function {
                Function::Read if self.keys[step.key as usize].is_register => {
                    self.may_read_value(index, step)
                }
                Function::Read => self.may_read_list(index, step),
                _ => {
                    self.keys[step.key as usize].own.push(step.value);
                    true
                }
            };
            require(is_valid, index, "one of its reads would have a different result")?;
        }
        writes(history, operation).for_each(|step| self.keys[step.key as usize].own.clear());
        Ok(())
    }

    fn may_read_value(&self, index: u32, step: &Step) -> bool {
        let (key, value) = (&self.keys[step.key as usize], self.history.register_value(step));
        match (key.own.last(), self.isolation) {
            (Some(&own), _) => value == own,
            (_, Isolation::Snapshot | Isolation::Serial) => {
                value == key.committed.last().copied().unwrap_or(Value::NIL)
            }
            _ if value == Value::NIL => true,
            (_, Isolation::Committed) => self.installed.contains(&(step.key, value)),
            _ => self.submitted.get(&(step.key, value)).is_some_and(|by| *by != Some(index)),
        }
    }

    fn may_read_list(&self, index: u32, step: &Step) -> bool {
        let key = &self.keys[step.key as usize];
        let list = self.history.list(step).or((step.value == Value::NIL).then_some(&[]));
        let Some(list) = list else { return false };
        let Some(others) = list.strip_suffix(&key.own[..]) else { return false };
        match self.isolation {
            Isolation::Uncommitted => {
                let writer = |element: &Value| self.submitted.get(&(step.key, *element)).copied();
                let is_of_another = |it: &Value| writer(it).is_some_and(|by| by != Some(index));
                let committed = list.iter().filter(|it| writer(it).flatten().is_some());
                others.iter().all(is_of_another)
                    && list.iter().collect::<HashSet<_>>().len() == list.len()
                    && key.committed.starts_with(&committed.copied().collect::<Vec<_>>())
            }
            Isolation::Committed if key.own.is_empty() => {
                let is_installed = |last: &Value| self.installed.contains(&(step.key, *last));
                key.committed.starts_with(others) && others.last().is_none_or(is_installed)
            }
            _ => others == key.committed,
        }
    }
}
