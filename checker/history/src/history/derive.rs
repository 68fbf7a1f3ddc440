//! Derives histories from another one: a subset of one key's operations, the same operations in
//! another order, or the history without permitted stale reads.
//!
//! # Equal timestamps
//!
//! A millisecond clock gives many events the same timestamp. Their line order is then meaningful
//! only within a process. Intervals are closed, so an operation that ends when another process
//! begins one overlaps it.
//!
//! Positions can express this as long as, for one key and timestamp, only one process both ends an
//! operation and begins another. If several do, the timestamp is *open*: positions must either
//! invent an order or let a process overlap itself.

use std::collections::{HashMap, HashSet};

use serde_json::Value as Json;

use super::operation::NEVER;
use super::value::Interner;
use super::{ByKey, Function, History, Operation, Outcome, Value, Values};

impl History {
    /// Builds the history that a file with only these operations would give. `operations` are
    /// ascending indices of one key. `initial` overrides the key's initial value. Unused values and
    /// the nemesis's events are dropped.
    pub(crate) fn part(&self, operations: &[u32], initial: Option<&Json>) -> History {
        let recorded = || operations.iter().map(|&index| &self[index]);
        let mut moments: Vec<u32> =
            recorded().flat_map(|operation| [operation.invoked, operation.completed]).collect();
        moments.retain(|&at| at != NEVER);
        moments.sort_unstable();
        moments.dedup();
        let position = |at: u32| match moments.binary_search(&at) {
            Ok(rank) => rank as u32 + 1,
            Err(_) => NEVER,
        };
        let mut values = Values::default();
        let initial = initial.map(|json| values.intern(json));
        let mut taken = |value: Value| match value.table_index() {
            Some(_) => values.intern(&self.values.json(value)),
            None => value,
        };
        let key = recorded().next().map_or(0, |operation| operation.key);
        let initial = initial.unwrap_or_else(|| taken(self.initial_of(operations)));
        let mut moved = HashMap::new();
        let mut own: Vec<Operation> = Vec::with_capacity(operations.len());
        for (rank, operation) in recorded().enumerate() {
            moved.insert(operations[rank], rank as u32);
            own.push(Operation {
                key: 0,
                invoked: position(operation.invoked),
                completed: position(operation.completed),
                value: taken(operation.value),
                second: taken(operation.second),
                saw: taken(operation.saw),
                ..*operation
            });
        }
        let mut keys = Interner::default();
        keys.intern(self.key(key));
        let (by_key, census) = ByKey::new(&own, 1);
        let ambiguous =
            self.unexplained_cas_failures.iter().filter_map(|index| moved.get(index).copied());
        History {
            by_key,
            census,
            unexplained_cas_failures: ambiguous.collect(),
            operations: own,
            values,
            events: moments.len() as u64,
            keys,
            nodes: self.nodes.clone(),
            initial: vec![initial],
            has_times: self.has_times,
            has_open_ties: self.has_open_ties,
            ..History::default()
        }
    }
}

impl History {
    /// Whether a transaction uses each key. Single-key operations on such a key are checked as
    /// transactions with one step.
    pub(crate) fn transaction_keys(&self) -> Vec<bool> {
        let mut is_used = vec![false; self.keys()];
        self.all_steps().for_each(|step| is_used[step.key as usize] = true);
        is_used
    }

    /// The history that the linearizability check sees: the single-key operations on keys that no
    /// transaction uses. Also returns the original index of each operation.
    pub(crate) fn single_key_part(&self) -> (History, Vec<u32>) {
        let is_taken = self.transaction_keys();
        let is_kept = |it: &Operation| it.is_single_key() && !is_taken[it.key as usize];
        let from: Vec<u32> =
            (0..self.operations.len() as u32).filter(|&index| is_kept(&self[index])).collect();
        if from.is_empty() {
            return (History { notes: self.notes.clone(), ..History::default() }, from);
        }
        let (mut keys, mut initial) = (Interner::default(), Vec::new());
        let operations = from.iter().map(|&index| {
            let key = keys.intern(self.key(self[index].key));
            initial.resize(keys.len(), self.initial(self[index].key));
            Operation { key, ..self[index] }
        });
        let operations = operations.collect();
        let mut part = History { operations, keys, initial, ..self.clone() };
        let is_there = |index: &u32| from.binary_search(index).is_ok();
        part.commands.retain(|command| is_there(&command.operation));
        part.unexplained_cas_failures.retain(is_there);
        part.ambiguities.errors.retain(|(index, _)| is_there(index));
        part.ambiguities.requested.retain(|(index, _)| is_there(index));
        let mut moved = vec![0; self.operations.len()];
        from.iter().zip(0..).for_each(|(&old, new)| moved[old as usize] = new);
        part.renumber(&moved);
        part.reindex();
        (part, from)
    }
}

/// How to order the events of an open timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ties {
    /// Choose an order. If this history is linearizable, so is the real one.
    Strict,
    /// Let all operations overlap. If this history is not linearizable, neither is the real one.
    Loose,
}

#[derive(Clone, Copy, Debug)]
struct Tied {
    position: u32,
    time_ns: u64,
    process: u64,
    is_return: bool,
}

impl History {
    /// Repositions events so that operations with equal timestamps overlap. Also returns the
    /// original index of each operation, which is unchanged for [`Ties::Loose`].
    pub(crate) fn tied(&self, ties: Ties) -> (History, Vec<u32>) {
        let mut is_open = false;
        let mut position_of: Vec<u32> = (0..=self.events as u32).collect();
        for key in 0..self.keys() as u32 {
            let own = self.by_key().operations(key);
            let events = events_of(own.iter().map(|&index| &self[index]));
            for moment in events.chunk_by(|one, other| one.time_ns == other.time_ns) {
                let mut ranked: Vec<_> = ranks(moment, ties).into_iter().zip(moment).collect();
                ranked.sort_by_key(|(rank, _)| *rank);
                for ((_, event), slot) in ranked.iter().zip(moment) {
                    position_of[event.position as usize] = slot.position;
                }
                let between = ranked.iter().filter(|(rank, _)| *rank == Rank::Between);
                let mut processes = between.map(|(_, event)| event.process);
                let first = processes.next();
                is_open |= processes.any(|process| Some(process) != first);
            }
        }
        let is_sorted = ties == Ties::Strict;
        let (mut tied, from) = self.placed(&position_of, is_sorted);
        tied.has_open_ties = is_open || ties == Ties::Loose;
        (tied, from)
    }

    /// Orders the events by timestamp, if that differs from the order of their indices. Does nothing
    /// if the timestamps of a process go backwards. Returns whether the order changed.
    pub(super) fn order_by_time(&mut self) -> bool {
        if self.disputed_line.is_none() {
            return false;
        }
        let events = events_of(self.operations.iter());
        let mut by_time = events.clone();
        by_time.sort_by_key(|event| event.time_ns);
        let mut last: HashMap<u64, u32> = HashMap::new();
        let mut goes_on = |event: &Tied| {
            let before = last.insert(event.process, event.position);
            before.is_none_or(|before| before < event.position)
        };
        if !by_time.iter().all(&mut goes_on) {
            return false;
        }
        let mut position_of: Vec<u32> = (0..=self.events as u32).collect();
        for (event, slot) in by_time.iter().zip(events) {
            position_of[event.position as usize] = slot.position;
        }
        let (placed, from) = self.placed(&position_of, true);
        let mut moved = vec![0; from.len()];
        from.iter().zip(0..).for_each(|(&old, new)| moved[old as usize] = new);
        self.renumber(&moved);
        (self.operations, self.lines) = (placed.operations, placed.lines);
        (self.has_ties, self.disputed_line) = (true, None);
        self.moved.clear();
        self.indices.clear();
        true
    }

    /// Moves each event to a new position, and also returns the original index of each operation.
    /// If `is_sorted`, the operations are sorted by invocation again.
    fn placed(&self, position_of: &[u32], is_sorted: bool) -> (History, Vec<u32>) {
        let moved = |at: u32| if at == NEVER { NEVER } else { position_of[at as usize] };
        let mut from: Vec<u32> = (0..self.operations.len() as u32).collect();
        if is_sorted {
            from.sort_by_key(|&index| moved(self[index].invoked));
        }
        let operation = |&index: &u32| {
            let operation = self[index];
            let (invoked, completed) = (moved(operation.invoked), moved(operation.completed));
            Operation { invoked, completed, ..operation }
        };
        let operations: Vec<Operation> = from.iter().map(operation).collect();
        let mut lines = vec![0; position_of.len()];
        for (at, &position) in position_of.iter().enumerate() {
            lines[position as usize] = self.line(at as u32) as u32;
        }
        let (by_key, census) = ByKey::new(&operations, self.keys());
        let placed = History {
            operations,
            nemesis: self.nemesis.clone(),
            values: self.values.clone(),
            events: self.events,
            keys: self.keys.clone(),
            nodes: self.nodes.clone(),
            by_key,
            census,
            initial: self.initial.clone(),
            has_times: self.has_times,
            lines,
            ..History::default()
        };
        (placed, from)
    }
}

/// The events of these operations, ordered by position.
fn events_of<'a>(operations: impl Iterator<Item = &'a Operation>) -> Vec<Tied> {
    let mut events = Vec::new();
    for operation in operations {
        let process = operation.process;
        let event = |position, time_ns, is_return| Tied { position, time_ns, process, is_return };
        events.push(event(operation.invoked, operation.invoked_at_ns, false));
        if operation.completed != NEVER {
            events.push(event(operation.completed, operation.completed_at_ns, true));
        }
    }
    events.sort_unstable_by_key(|event| event.position);
    // The parts of a drain share the same two events.
    events.dedup_by_key(|event| event.position);
    events
}

/// The rank of an event among those with the same timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// A call that is its process's first event at this timestamp.
    First,
    Between,
    /// A return that is its process's last event at this timestamp.
    Last,
}

fn ranks(moment: &[Tied], ties: Ties) -> Vec<Rank> {
    let outer = |event: &Tied| if event.is_return { Rank::Last } else { Rank::First };
    let mut ranks: Vec<Rank> = moment.iter().map(outer).collect();
    if ties == Ties::Loose || moment.len() < 2 {
        return ranks;
    }
    let mut before = HashSet::new();
    for (event, rank) in moment.iter().zip(&mut ranks) {
        if !before.insert(event.process) && *rank == Rank::First {
            *rank = Rank::Between;
        }
    }
    let mut after = HashSet::new();
    for (event, rank) in moment.iter().zip(&mut ranks).rev() {
        if !after.insert(event.process) && *rank == Rank::Last {
            *rank = Rank::Between;
        }
    }
    ranks
}

impl History {
    /// The history to check for a target that allows stale reads, and the number of reads that were
    /// dropped. A read is dropped if its value had been written before it ended, however old it is.
    /// Reads of values that were never written, or only written later, are kept.
    pub(crate) fn without_stale_reads(&self) -> (History, u64) {
        let begun = SubmittedValues::new(self);
        let mut kept = self.clone();
        let mut left_out = 0;
        for operation in &mut kept.operations {
            let Some(shown) = operation.read_result() else { continue };
            let (key, until) = (operation.key, operation.completed);
            if shown == self.initial(key) || begun.may_be(key, shown, until, &mut kept.values) {
                operation.outcome = Outcome::Fail;
                left_out += 1;
            }
        }
        (kept, left_out)
    }
}

/// The position at which each value of a key was first submitted, as a whole value or as an
/// element. A read of a list, a set or a sum combines several operations.
#[derive(Default)]
struct SubmittedValues {
    whole: HashMap<(u32, Value), u32>,
    parts: HashMap<(u32, Value), u32>,
    /// The numeric elements, once for each time they were added.
    numbers: HashMap<u32, Vec<(u32, i128)>>,
}

impl SubmittedValues {
    fn new(history: &History) -> SubmittedValues {
        let mut begun = SubmittedValues::default();
        // An operation that had no effect cannot explain a read.
        let has_effect = |it: &&Operation| !matches!(it.outcome, Outcome::Fail | Outcome::Rejected);
        for operation in history.operations.iter().filter(has_effect) {
            let (key, at) = (operation.key, operation.invoked);
            if !matches!(operation.function, Function::Add | Function::Enqueue)
                && let Some(value) = operation.stored_value()
            {
                begun.whole.entry((key, value)).or_insert(at);
            }
            if matches!(operation.function, Function::Append | Function::Add) {
                begun.parts.entry((key, operation.value)).or_insert(at);
                let number = history.values.json(operation.value).as_i64();
                let numbers = begun.numbers.entry(key).or_default();
                numbers.extend(number.map(|number| (at, number.into())));
            }
        }
        begun
    }

    /// Whether some subset of the updates invoked before `until` gives this value. Order is
    /// ignored, because another node may have applied fewer of them, and the linearizable reads
    /// check a list's order.
    fn may_be(&self, key: u32, shown: Value, until: u32, values: &mut Values) -> bool {
        let is_begun = |at: Option<&u32>| at.is_some_and(|at| *at < until);
        let parts: Vec<Json> = match values.json(shown) {
            _ if is_begun(self.whole.get(&(key, shown))) => return true,
            Json::Array(parts) => parts,
            Json::String(text) => text.split_inclusive(';').map(Json::from).collect(),
            other => {
                let (Some(sum), Some(numbers)) = (other.as_i64(), self.numbers.get(&key)) else {
                    return false;
                };
                let begun = || numbers.iter().filter(|(at, _)| *at < until);
                let least: i128 = begun().map(|(_, number)| (*number).min(0)).sum();
                let most: i128 = begun().map(|(_, number)| (*number).max(0)).sum();
                return (least..=most).contains(&sum.into());
            }
        };
        let mut seen = HashSet::new();
        let mut parts = parts.iter().map(|part| values.intern(part));
        parts.all(|part| is_begun(self.parts.get(&(key, part))) && seen.insert(part))
    }
}

#[cfg(test)]
mod tests {
    use crate::analysis::verdict::Verdict;
    use crate::check::guarantees::{Guarantees, Reads};
    use crate::internal::written::{lines, source};
    use crate::options::Options;

    fn verdict(events: &[impl AsRef<str>], reads: Reads) -> Verdict {
        let source = source(lines(events));
        let promised = Guarantees { reads, ..Guarantees::default() };
        let checked = crate::check::check_with_guarantees(&source, promised, &Options::default());
        checked.unwrap().verdict
    }

    #[test]
    fn a_stale_read_is_no_violation_where_reads_may_be_stale() {
        let both = ["1 invoke write 1", "1 ok write 1", "1 invoke write 2", "1 ok write 2"];
        let read = |value| [&both[..], &["2 invoke read null", value]].concat();
        assert_eq!(verdict(&read("2 ok read 1"), Reads::Linearizable), Verdict::Violation);
        assert_eq!(verdict(&read("2 ok read 1"), Reads::Stale), Verdict::Pass);
        assert_eq!(verdict(&read("2 ok read null"), Reads::Stale), Verdict::Pass);
        assert_eq!(verdict(&read("2 ok read 7"), Reads::Stale), Verdict::Violation);
        let early = ["2 invoke read null", "2 ok read 1", "1 invoke write 1", "1 ok write 1"];
        assert_eq!(verdict(&early, Reads::Stale), Verdict::Violation);
        let failed = ["1 invoke write 1", "1 fail write 1", "2 invoke read null", "2 ok read 1"];
        assert_eq!(verdict(&failed, Reads::Stale), Verdict::Violation, "the write failed");
    }

    #[test]
    fn stale_lists_and_sums_pass_but_invented_ones_do_not() {
        for (change, stale, invented) in [
            ("append", "[1]", "[1,7]"),
            ("append", "[]", "[2,2]"),
            ("add", "[2]", "[7]"),
            ("add", "1", "9"),
        ] {
            let read = |value: &str| {
                let lines = [
                    format!("1 invoke {change} 1"),
                    format!("1 ok {change} 1"),
                    format!("1 invoke {change} 2"),
                    format!("1 ok {change} 2"),
                    "2 invoke read null".into(),
                    format!("2 ok read {value}"),
                ];
                [Reads::Linearizable, Reads::Stale].map(|reads| verdict(&lines, reads))
            };
            assert_eq!(read(stale), [Verdict::Violation, Verdict::Pass], "{change} {stale}");
            assert_eq!(read(invented), [Verdict::Violation; 2], "{change} {invented}");
        }
    }

    #[test]
    fn a_cas_may_never_be_stale() {
        let lines = [
            "1 invoke write 1",
            "1 ok write 1",
            "1 invoke write 2",
            "1 ok write 2",
            "1 invoke cas [1,3]",
            "1 ok cas [1,3]",
        ];
        assert_eq!(verdict(&lines, Reads::Stale), Verdict::Violation);
    }
}
