//! A history in memory: the operations of all clients in real-time order, compact enough that ten
//! million of them are no burden.
//!
//! [`read()`] turns a file into a [`History`]; [`export`] writes one out again. Keys, nodes and
//! uncommon values are stored once and referred to by number. A history says nothing about right or
//! wrong; that is for [`crate::linear`].

mod assemble;
mod assume;
mod detect;
mod edn;
mod entry;
pub mod export;
mod failure;
mod line;
mod log;
pub(crate) mod operation;
mod part;
mod read;
mod records;
mod scan;
mod value;
mod versioned;

use std::collections::HashMap;
use std::ops::Index;

use serde_json::Value as Json;

use crate::event::Event;
use crate::spans::Span;
use assume::Ambiguities;
use value::Interner;

pub use assume::Assumption;
pub(crate) use assume::shell_word;
pub(crate) use line::{Chunk, CompactEvent, NONE};
pub(crate) use operation::Census;
pub use operation::{Function, NEVER, NEVER_NS, Operation, Outcome};
pub(crate) use part::Ties;
pub(crate) use read::read_file;
pub use read::{Source, in_store, read, read_from};
pub use value::{Value, Values};

/// The number a client session gave a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Command {
    /// Index of the operation.
    pub operation: u32,
    /// The session.
    pub session: u64,
    /// The number in the session.
    pub sequence: u64,
}

/// Everything that clients and the nemesis did.
///
/// - `operations` is ordered by invocation.
/// - Positions of invocations and completions are all different.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The client operations by invocation.
    pub operations: Vec<Operation>,
    /// The session commands of operations that told them, by operation.
    pub commands: Vec<Command>,
    /// The nemesis's events with their positions.
    pub nemesis: Vec<(u32, Event)>,
    /// The values that need a table.
    pub values: Values,
    /// Number of events, blank lines included.
    pub events: u64,
    keys: Interner,
    nodes: Interner,
    by_key: ByKey,
    census: Census,
    /// What each key holds before its first operation; empty where all begin absent.
    initial: Vec<Value>,
    /// Whether the operations' times are the file's. If not, they only count events and say no durations.
    pub has_times: bool,
    /// What a reader of the history should know about how it was read.
    pub notes: Vec<String>,
    /// Failed cas without a word on why: evidence that the value was another, or none, as the reader chose.
    pub(crate) ambiguous: Vec<u32>,
    pub(crate) ambiguities: Ambiguities,
    /// For versioned registers: operations by index, each with the version that it read or created.
    pub(crate) versions: Vec<(u32, u64)>,
    /// The line of each position, where positions are not lines.
    lines: Vec<u32>,
    /// The lines of single positions that are not lines.
    moved: HashMap<u32, u32>,
    indices: Vec<u64>,
    /// Where events that are in the order of their indices go back in time, if they do.
    pub(crate) disputed_line: Option<u64>,
    /// Events are in the order of their times, and some process does several things at one time, as others do.
    pub(crate) has_ties: bool,
    /// Positions do not say all that is known of such events.
    pub(crate) has_open_ties: bool,
}

impl History {
    /// How many keys there are.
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

    /// The line of the file, from 1, that an event at a position is on.
    pub fn line(&self, position: u32) -> u64 {
        let moved = self.moved.get(&position);
        let line = moved.or_else(|| self.lines.get(position as usize)).copied();
        u64::from(line.unwrap_or(position))
    }

    /// The `index` that the file gives the event at a position, if it has them.
    pub fn index(&self, position: u32) -> Option<u64> {
        self.indices.get(position as usize).copied().filter(|&index| index != NONE)
    }

    /// What a key holds before its first operation: null unless the file or the caller says otherwise.
    pub fn initial(&self, key: u32) -> Value {
        self.initial.get(key as usize).copied().unwrap_or(Value::NIL)
    }

    /// What the key of some operations of one key holds before the first of them.
    pub(crate) fn initial_of(&self, operations: &[u32]) -> Value {
        let first = operations.first().map(|&index| &self[index]);
        first.map_or(Value::NIL, |operation| self.initial(operation.key))
    }

    /// The node that an operation was sent to, or that answered it.
    pub fn node(&self, operation: &Operation) -> Option<&str> {
        (operation.node != operation::NO_NODE).then(|| self.nodes.text(u32::from(operation.node)))
    }

    /// The operations that began in a time.
    pub(crate) fn begun(&self, (from_ns, to_ns): Span) -> &[Operation] {
        let at = |time_ns| self.operations.partition_point(|it| it.invoked_at_ns < time_ns);
        &self.operations[at(from_ns)..at(to_ns.max(from_ns))]
    }

    pub(crate) fn census(&self) -> &Census {
        &self.census
    }

    pub(crate) fn ended_before(&self, one: u32, other: u32) -> bool {
        self[one].ended_before(&self[other])
    }

    /// For each key, its operations' indices, in order of invocation.
    pub fn by_key(&self) -> &ByKey {
        &self.by_key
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

    /// Rebuilds the data that is derived from the operations.
    fn reindex(&mut self) {
        (self.by_key, self.census) = ByKey::new(&self.operations, self.keys.len());
    }

    /// Updates all references to operations, after the one at index `i` has moved to `moved[i]`.
    fn renumber(&mut self, moved: &[u32]) {
        let references = (self.commands.iter_mut().map(|command| &mut command.operation))
            .chain(&mut self.ambiguous)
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
    /// Groups operations of so many keys, and counts what there is.
    fn new(operations: &[Operation], keys: usize) -> (ByKey, Census) {
        // First the number of each key's operations, behind its start.
        let mut starts = vec![0u32; keys + 1];
        operations.iter().for_each(|operation| starts[operation.key as usize + 1] += 1);
        for key in 0..keys {
            starts[key + 1] += starts[key];
        }
        let mut places = starts.clone();
        let mut indices = vec![0u32; operations.len()];
        let mut census = Census::default();
        for (index, operation) in operations.iter().enumerate() {
            let place = &mut places[operation.key as usize];
            indices[*place as usize] = index as u32;
            *place += 1;
            census.count(operation);
        }
        (ByKey { starts, indices }, census)
    }

    /// The operations of one key.
    pub fn operations(&self, key: u32) -> &[u32] {
        let key = key as usize;
        &self.indices[self.starts[key] as usize..self.starts[key + 1] as usize]
    }
}

/// Histories of tests.
#[cfg(test)]
pub(crate) mod written {
    use serde_json::{Value, json};

    use super::{History, Source, Span, read_from};
    use crate::event::{Event, EventType, Process};
    use crate::generate::{Generate, generate};
    use crate::options::Options;

    /// JSON lines about the key `k` for events of `process type f value`, a nanosecond apart.
    pub(crate) fn lines(events: &[impl AsRef<str>]) -> String {
        let line = |(time, event): (usize, &_)| {
            let words: Vec<&str> = AsRef::<str>::as_ref(event).splitn(4, ' ').collect();
            let [process, kind, f, value] = words[..] else { panic!("{words:?}") };
            format!(
                "{{\"process\":{process},\"type\":\"{kind}\",\"f\":\"{f}\",\"key\":\"k\",\"value\":{value},\"time_ns\":{time}}}\n"
            )
        };
        events.iter().enumerate().map(line).collect()
    }

    /// Events with times, in any order.
    #[derive(Default)]
    pub(crate) struct Events(pub(crate) Vec<Event>);

    impl Events {
        /// A phase begins, which may last ten seconds.
        pub(crate) fn phase(&mut self, time_ns: u64, name: &str) {
            let value = json!({"name": name, "deadline_ms": 10_000});
            let event = Event::new(Process::Nemesis, EventType::Info, "phase", value);
            self.0.push(Event { time_ns, ..event });
        }

        /// `F VALUE OUTCOME`, and where they matter the node and the key: what a client did that does nothing else.
        pub(crate) fn operation(&mut self, (from_ns, to_ns): Span, words: &str) {
            let words: Vec<&str> = words.split(' ').collect();
            let value: Value = serde_json::from_str(words[1]).expect("JSON");
            let outcome = EventType::of_word(words[2].as_bytes()).expect("an outcome");
            let asked = if words[0] == "read" { Value::Null } else { value.clone() };
            let process = Process::Client(self.0.len() as u64);
            for (time_ns, kind, value) in
                [(from_ns, EventType::Invoke, asked), (to_ns, outcome, value)]
            {
                self.0.push(Event {
                    time_ns,
                    key: Some(words.get(4).unwrap_or(&"k").to_string()),
                    node: words.get(3).map(ToString::to_string),
                    ..Event::new(process, kind, words[0], value)
                });
            }
        }

        pub(crate) fn source(mut self) -> Source {
            self.0.sort_by_key(|event| event.time_ns);
            let lines = self.0.iter().map(|event| json!(event).to_string());
            source(lines.collect::<Vec<_>>().join("\n"))
        }
    }

    /// Operations one after the other, a line each; a line of one word begins a phase.
    pub(crate) fn script(text: &str) -> Source {
        let mut events = Events::default();
        for (line, at_ns) in text.lines().map(str::trim).zip((1_000..).step_by(1_000)) {
            match line.contains(' ') {
                true => events.operation((at_ns, at_ns + 1), line),
                false => events.phase(at_ns, line),
            }
        }
        events.source()
    }

    pub(crate) fn source(text: impl Into<Vec<u8>>) -> Source {
        let input = std::io::Cursor::new(text.into());
        read_from("test", Box::new(input), &Options::default()).expect("a good history")
    }

    pub(crate) fn generated(settings: Generate) -> History {
        let mut text = Vec::new();
        generate(settings, &mut text).expect("a Vec takes everything");
        source(text).history
    }
}
