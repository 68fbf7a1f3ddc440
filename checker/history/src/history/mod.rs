//! Reads histories and holds them in memory, compactly enough for ten million operations.
//!
//! [`read()`] turns a file into a [`History`], [`History::assume`] resolves its ambiguities, and
//! [`export`] writes it out again. Keys, nodes and uncommon values are stored once and referred to
//! by number. Checking a history is the job of [`crate::linear`] and [`crate::txn`].

mod assume;
mod custom;
mod derive;
pub mod export;
mod initial;
pub(crate) mod operation;
mod per_key;
mod previous;
pub(crate) mod read;
mod relax;
mod retries;
mod segments;
mod steps;
mod value;

use std::borrow::Cow;
use std::collections::HashMap;
use std::ops::Index;
use std::time::Duration;

use serde_json::Value as Json;

use crate::event::Event;
use assume::Ambiguities;
use read::memory::footprint::Table;
use steps::StepTable;
use value::Interner;

pub use assume::Assumption;
pub(crate) use assume::shell_word;
pub use custom::CustomOperation;
pub(crate) use derive::Ties;
pub(crate) use operation::Census;
pub use operation::{Function, NEVER, NEVER_NS, Operation, OperationKind, Outcome};
use read::line::NONE;
pub use read::{Source, in_store, read, read_from};
pub use steps::Step;
pub(crate) use value::shortened;
pub use value::{Value, Values};

/// The ID that a client session gave to an operation's command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Command {
    /// The index of the operation.
    pub operation: u32,
    /// The session.
    pub session: u64,
    /// The sequence number within the session.
    pub sequence: u64,
}

/// What the record of an update says about the key before it.
#[derive(Clone, Debug)]
pub(crate) struct Previous {
    /// The line of the call, and its index among all rows.
    pub(crate) call: (u32, u32),
    pub(crate) existed: bool,
    pub(crate) value: Option<Json>,
}

/// The operations of the clients and the events of the nemesis.
///
/// - `operations` is ordered by invocation.
/// - Every invocation and completion has a different position. If the file has no invocations, a
///   transaction has the position of its completion for both.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The client operations, ordered by invocation.
    pub operations: Vec<Operation>,
    /// The session commands of the operations that recorded one, ordered by operation.
    pub commands: Vec<Command>,
    /// The nemesis's events, with their positions.
    pub nemesis: Vec<(u32, Event)>,
    /// The table of values.
    pub values: Values,
    /// The number of events, including blank lines.
    pub events: u64,
    keys: Interner,
    nodes: Interner,
    steps: StepTable,
    by_key: ByKey,
    census: Census,
    /// The initial value of each key. Empty if all keys are initially absent.
    initial: Vec<Value>,
    /// Whether the timestamps come from the file. If not, they only count events and do not give
    /// durations.
    pub has_times: bool,
    /// Notes for the user about how the file was read.
    pub notes: Vec<String>,
    /// The cas operations that failed without an error. Whether they count as mismatches is an
    /// option.
    pub(crate) unexplained_cas_failures: Vec<u32>,
    pub(crate) ambiguities: Ambiguities,
    /// For versioned registers: operations by index, each with the version that it read or created.
    pub(crate) versions: Vec<(u32, u64)>,
    /// For a file that was read through a mapping.
    pub(crate) origins: Option<std::sync::Arc<read::formats::records::origins::Origins>>,
    /// In the order of the file.
    pub(crate) previous: Vec<Previous>,
    /// The line of each position. Empty if positions are line numbers.
    lines: Vec<u32>,
    /// The lines of individual positions that were moved.
    moved: HashMap<u32, u32>,
    indices: Vec<u64>,
    /// If events are ordered by index: the first line whose timestamp goes backwards.
    pub(crate) disputed_line: Option<u64>,
    /// Events are ordered by time, and some process has several events with a timestamp that other
    /// processes share.
    pub(crate) has_ties: bool,
    /// Positions cannot express everything that is known about the order of those events.
    pub(crate) has_open_ties: bool,
    /// The file has only the completions of transactions, so their real-time order is unknown.
    pub(crate) lacks_invocations: bool,
    /// Set if reads are relative to the initial values, with the initial elements of each list; see
    /// [`initial`].
    subtracted: Option<HashMap<u32, Vec<Value>>>,
    /// The value that each alias stands for; see [`retries`].
    aliases: HashMap<Value, Value>,
    /// The memory that the largest event takes as a JSON tree, if it is large.
    pub(crate) tree_bytes: usize,
    /// The part of the check's budget that reading the transactions has used.
    pub(crate) reading_time: Duration,
}

impl History {
    /// The number of keys.
    pub fn keys(&self) -> usize {
        self.keys.len()
    }

    /// A key's name.
    pub fn key(&self, number: u32) -> &str {
        self.keys.text(number)
    }

    /// The number of a key.
    pub fn find_key(&self, name: &str) -> Option<u32> {
        self.keys.find(name)
    }

    /// The line, from 1, of the event at a position.
    pub fn line(&self, position: u32) -> u64 {
        let moved = self.moved.get(&position);
        let line = moved.or_else(|| self.lines.get(position as usize)).copied();
        u64::from(line.unwrap_or(position))
    }

    /// The `index` field of the event at a position, if the file has one.
    pub fn index(&self, position: u32) -> Option<u64> {
        self.indices.get(position as usize).copied().filter(|&index| index != NONE)
    }

    /// The value of a key before its first operation. It is null unless the file or the options set
    /// it.
    pub fn initial(&self, key: u32) -> Value {
        self.initial.get(key as usize).copied().unwrap_or(Value::NIL)
    }

    /// The initial value of the key that these operations belong to.
    pub(crate) fn initial_of(&self, operations: &[u32]) -> Value {
        let first = operations.first().map(|&index| &self[index]);
        first.map_or(Value::NIL, |operation| self.initial(operation.key))
    }

    /// The node that an operation was sent to, or that answered it.
    pub fn node(&self, operation: &Operation) -> Option<&str> {
        (operation.node != operation::NO_NODE).then(|| self.nodes.text(u32::from(operation.node)))
    }

    /// The operations that were invoked in a time span.
    #[doc(hidden)]
    pub fn invoked_during(&self, (from_ns, to_ns): (u64, u64)) -> &[Operation] {
        let at = |time_ns| self.operations.partition_point(|it| it.invoked_at_ns < time_ns);
        &self.operations[at(from_ns)..at(to_ns.max(from_ns))]
    }

    pub(crate) fn census(&self) -> &Census {
        &self.census
    }

    pub(crate) fn ended_before(&self, one: u32, other: u32) -> bool {
        self[one].ended_before(&self[other])
    }

    /// Whether the history has an operation of this kind.
    pub fn has(&self, kind: OperationKind) -> bool {
        self.census.kinds[kind as usize] > 0
    }

    /// Whether the history has neither transactions nor custom operations.
    #[doc(hidden)]
    pub fn is_single_key(&self) -> bool {
        !self.has(OperationKind::Transaction) && !self.has(OperationKind::Custom)
    }

    /// The type of an operation: `read`, `cas`, `txn`, or the name of a custom operation.
    pub fn operation_name(&self, operation: &Operation) -> Cow<'static, str> {
        match self.custom(operation) {
            Some(custom) => custom.name.into(),
            None if operation.kind() == OperationKind::Transaction => "txn".into(),
            None => operation.function.word().into(),
        }
    }

    /// The indices of each key's single-key operations, ordered by invocation. Transactions and
    /// custom operations are not included, so a key may have none.
    pub fn by_key(&self) -> &ByKey {
        &self.by_key
    }

    /// The single-key operations of a key, ordered by invocation.
    pub(crate) fn operations_of(&self, key: u32) -> impl Iterator<Item = &Operation> + Clone {
        self.by_key.operations(key).iter().map(|&index| &self[index])
    }

    /// Sets the value that a key has before its first operation.
    pub(crate) fn set_initial(&mut self, key: u32, json: &Json) {
        let value = self.intern_initial(json);
        self.initial.resize(self.keys(), Value::NIL);
        self.initial[key as usize] = value;
    }

    /// Also interns the members of a list, because they are the elements of a set or a queue.
    fn intern_initial(&mut self, json: &Json) -> Value {
        for member in json.as_array().into_iter().flatten() {
            self.values.intern(member);
        }
        self.values.intern(json)
    }

    /// The tables that grow with the length of the history.
    fn tables(&self) -> impl Iterator<Item = Table> {
        let Ambiguities { errors, requested, labels, .. } = &self.ambiguities;
        let own = [
            Table::from_vec(&self.operations),
            Table::from_vec(&self.commands),
            Table::from_vec(&self.nemesis),
            Table::from_vec(&self.indices),
            Table::from_vec(&self.lines),
            Table::from_vec(&self.by_key.indices),
            Table::from_vec(errors),
            Table::from_vec(requested),
            Table::new::<[String; 3]>(labels.len(), labels.capacity()),
            Table::new::<[u32; 3]>(self.moved.len(), self.moved.capacity()),
        ];
        let texts = self.keys.tables().into_iter().chain(self.values.0.tables());
        own.into_iter().chain(texts).chain(self.steps.tables())
    }

    /// The approximate memory of a copy of the history.
    pub(crate) fn bytes(&self) -> usize {
        self.tables().map(|table| table.used).sum()
    }

    /// Rebuilds the data that is derived from the operations.
    fn reindex(&mut self) {
        (self.by_key, self.census) = ByKey::new(&self.operations, self.keys.len());
    }

    /// Updates all references to operations, after the one at index `i` has moved to `moved[i]`.
    fn renumber(&mut self, moved: &[u32]) {
        let references = (self.commands.iter_mut().map(|command| &mut command.operation))
            .chain(&mut self.unexplained_cas_failures)
            .chain(self.ambiguities.errors.iter_mut().map(|(index, _)| index))
            .chain(self.ambiguities.requested.iter_mut().map(|(index, _)| index))
            .chain(self.versions.iter_mut().map(|(index, _)| index));
        references.for_each(|index| *index = moved[*index as usize]);
        self.commands.sort_unstable_by_key(|command| command.operation);
        self.versions.sort_unstable();
    }
}

/// An operation by its index.
impl Index<u32> for History {
    type Output = Operation;

    #[inline]
    fn index(&self, operation: u32) -> &Operation {
        &self.operations[operation as usize]
    }
}

/// Operation indices grouped by key.
#[derive(Clone, Debug, Default)]
pub struct ByKey {
    starts: Vec<u32>,
    indices: Vec<u32>,
}

impl ByKey {
    /// Groups the operations by key, and takes their census in the same pass.
    fn new(operations: &[Operation], keys: usize) -> (ByKey, Census) {
        // A counting sort: first count each key's operations, then accumulate.
        let mut starts = vec![0u32; keys + 1];
        let single_key = operations.iter().filter(|operation| operation.is_single_key());
        single_key.for_each(|operation| starts[operation.key as usize + 1] += 1);
        for key in 0..keys {
            starts[key + 1] += starts[key];
        }
        let mut next_slots = starts.clone();
        let mut indices = vec![0u32; starts[keys] as usize];
        let mut census = Census::default();
        for (index, operation) in operations.iter().enumerate() {
            census.count(operation);
            if operation.is_single_key() {
                let slot = &mut next_slots[operation.key as usize];
                indices[*slot as usize] = index as u32;
                *slot += 1;
            }
        }
        (ByKey { starts, indices }, census)
    }

    /// The operations of one key.
    pub fn operations(&self, key: u32) -> &[u32] {
        let key = key as usize;
        &self.indices[self.starts[key] as usize..self.starts[key + 1] as usize]
    }
}
