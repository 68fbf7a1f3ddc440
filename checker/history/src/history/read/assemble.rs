//! Builds operations from events by matching each completion with its invocation.
//!
//! Chunks arrive in file order. Events that a correct client cannot have recorded are errors: a
//! completion without an invocation, a second completion, two open operations in one process, or an
//! event of a process after its `info`. Only transactions may follow an `info`, as Elle allows.
//! As in Elle, a history of transactions may also have no invocations at all.

use std::collections::HashMap;

use super::dialects::replies::{AmbiguousReplies, as_addition};
use super::entry::{KeyEvidence, KeyLayout, is_acknowledgement};
use super::line::{Chunk, CompactEvent, InitialValue, LineError, NO_KEY, NONE};
use super::memory::footprint::{self, Table};
use super::memory::{Memory, Reservation};
use super::order::{OrderField, OrderTracker, SameTimeEvents, TimedEvent, sort};
use super::unused::{Unused, UnusedInput};
use crate::error::CheckError;
use crate::error::version::Newer;
use crate::event::{Event, EventType};
use crate::history::operation::{
    Function, NEVER, NEVER_NS, NO_NODE, Operation, OperationKind, Outcome,
};
use crate::history::value::Value;
use crate::history::{Command, History};
use crate::options::Initial;

/// Process numbers below this are looked up in an array.
const DENSE_PROCESSES: u64 = 1 << 20;

/// The maximum number of events. Positions have 32 bits, and the highest value means "never".
const EVENTS_MAX: u64 = u32::MAX as u64 - 1;

/// The memory for sorting an event and assembling it afterwards.
const SORTING_BYTES: usize = 2 * size_of::<CompactEvent>();

/// The memory for indexing an operation or a key.
const INDEXING_BYTES: usize = 16;

#[derive(Clone, Copy, Debug, Default)]
enum ProcessState {
    /// The process has had no events.
    #[default]
    Unknown,
    Open(u32),
    /// The process has completed this operation.
    Idle(u32),
    Retired(u32),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReadMode {
    /// A cas that failed without an error counts as a mismatch.
    pub(crate) is_mismatch: bool,
    /// Collect and sort all events instead of streaming them.
    pub(crate) is_sorted: bool,
    /// Parse the file as one text, because it does not have one event per line.
    pub(crate) is_whole: bool,
    /// In a log, only the events with the logger's prefix count.
    pub(crate) needs_prefix: bool,
    pub(crate) keys: KeyLayout,
}

/// The reason why a reading pass ended without a history.
#[derive(Debug)]
pub(crate) enum Stop {
    Again(ReadMode),
    Error(CheckError),
}

impl From<CheckError> for Stop {
    fn from(error: CheckError) -> Stop {
        Stop::Error(error)
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Occurrences {
    count: u64,
    line: u32,
}

impl Occurrences {
    fn see(&mut self, event: &CompactEvent) {
        self.line = if self.count == 0 { event.line } else { self.line };
        self.count += 1;
    }
}

#[derive(Debug, Default)]
pub(crate) struct Assembler {
    file: String,
    mode: ReadMode,
    watch: OrderTracker,
    key_evidence: KeyEvidence,
    /// The timestamp of the previous event, if events are ordered by index.
    time_ns: u64,
    moment: SameTimeEvents,
    /// The events that wait to be sorted, and their commands by position.
    waiting: Vec<CompactEvent>,
    waiting_commands: HashMap<u32, (u64, u64)>,
    silent: Occurrences,
    has_dequeue: bool,
    /// The first event, if it is the completion of a transaction.
    uninvoked: Option<CompactEvent>,
    unused: UnusedInput,
    replies: AmbiguousReplies,
    has_missing_time: bool,
    history: History,
    dense: Vec<ProcessState>,
    sparse: HashMap<u64, ProcessState>,
    /// The number of positions in earlier chunks.
    base: u64,
    initial: Vec<InitialValue>,
}

impl Assembler {
    pub(crate) fn new(file: &str, mode: ReadMode) -> Self {
        Assembler { file: file.to_owned(), mode, ..Assembler::default() }
    }

    fn reserve<'a>(&self, memory: &'a Memory, bytes: usize) -> Result<Reservation<'a>, CheckError> {
        memory.reserve(bytes).map_err(CheckError::read(self.file.as_ref()))
    }

    /// The memory that taking a chunk may allocate.
    fn growth(&self, chunk: &Chunk) -> usize {
        let commands = &self.waiting_commands;
        let own = [
            Table::from_vec(&self.waiting),
            Table::from_vec(&self.initial),
            Table::new::<[u64; 4]>(commands.len(), commands.capacity()),
            Table::new::<[u64; 3]>(self.sparse.len(), self.sparse.capacity()),
        ];
        let more = chunk.tables().map(|table| table.used).sum();
        footprint::growth(self.history.tables().chain(own), more)
    }

    pub(crate) fn take(&mut self, chunk: Chunk, memory: &Memory) -> Result<(), Stop> {
        if chunk.has_analysis && !self.mode.needs_prefix {
            return Err(Stop::Again(ReadMode { needs_prefix: true, ..ReadMode::default() }));
        }
        self.key_evidence.add(chunk.key_evidence);
        self.settle_keys(chunk.error.is_some())?;
        self.check_limits(&chunk)?;
        let _reserved = self.reserve(memory, self.growth(&chunk))?;
        self.take_events(&chunk)?;
        let base = self.base as u32;
        self.history.tree_bytes = self.history.tree_bytes.max(chunk.tree_bytes);
        self.unused.absorb(&chunk.unused, base);
        self.history.ambiguities.labels.extend(chunk.labels);
        let initial = chunk.initial.into_iter();
        self.initial.extend(initial.map(|it| InitialValue { line: base + it.line, ..it }));
        let nemesis = chunk.nemesis.into_iter();
        self.history.nemesis.extend(nemesis.map(|(position, event)| (base + position, event)));
        if let Some(LineError { line, column, message }) = chunk.error {
            return Err(self.error(base + line, column, message).into());
        }
        self.base += u64::from(chunk.positions);
        Ok(())
    }

    /// Takes a whole history whose events are in order. `tables` has their keys and values.
    pub(crate) fn take_ordered<I: Iterator<Item = CompactEvent>>(
        &mut self,
        tables: Chunk,
        operations: usize,
        events: impl FnOnce() -> I,
        memory: &Memory,
    ) -> Result<(), CheckError> {
        if 2 * operations as u64 > EVENTS_MAX {
            return Err(CheckError::TooLarge {
                file: self.file.clone(),
                what: "events",
                limit: EVENTS_MAX,
            });
        }
        let _reserved = self.reserve(memory, operations * SORTING_BYTES)?;
        (self.history.keys, self.history.values, self.unused) =
            (tables.keys, tables.values, tables.unused);
        self.history.operations.reserve(operations);
        self.history.lines.reserve(2 * operations + 1);
        self.history.lines.push(0);
        for (event, position) in events().zip(1..) {
            self.history.lines.push(event.line);
            if event.index != NONE {
                self.history.indices.resize(position as usize, NONE);
                self.history.indices.push(event.index);
            }
            self.event(&CompactEvent { position, ..event }, None)?;
            self.base += 1;
        }
        Ok(())
    }

    fn take_events(&mut self, chunk: &Chunk) -> Result<(), Stop> {
        self.waiting.reserve(if self.mode.is_sorted { chunk.events.len() } else { 0 });
        let keys: Vec<u32> =
            chunk.keys.texts().map(|text| self.history.keys.intern(text)).collect();
        let nodes: Vec<u16> = chunk.nodes.texts().map(|name| self.node(name)).collect();
        let values = self.history.values.absorb(&chunk.values);
        let translated = |value: Value| match value.table_index() {
            Some(index) => values[index as usize],
            None => value,
        };
        let lists = self.history.steps.lists();
        self.history.steps.absorb(&chunk.steps, &keys, translated);
        let second = |raw: &CompactEvent| match (raw.operation_kind(), raw.second.number()) {
            (OperationKind::Transaction, Some(list)) => {
                Value::direct(u64::from(lists + list)).unwrap_or(Value::UNTOLD)
            }
            _ => translated(raw.second),
        };
        let mut commands = chunk.commands.iter().peekable();
        let base = self.base as u32;
        for (number, raw) in chunk.events.iter().enumerate() {
            let event = CompactEvent {
                position: base + raw.position,
                line: base + raw.line,
                key: keys.get(raw.key as usize).copied().unwrap_or(NO_KEY),
                node: nodes.get(usize::from(raw.node)).copied().unwrap_or(NO_NODE),
                value: translated(raw.value),
                second: second(raw),
                saw: translated(raw.saw),
                ..*raw
            };
            let command = commands.next_if(|(event, _)| *event as usize == number);
            let command = command.map(|(_, command)| *command);
            if self.mode.is_sorted {
                self.waiting_commands.extend(command.map(|command| (event.position, command)));
                self.waiting.push(event);
                continue;
            }
            if !self.watch.is_next(&event) {
                return Err(Stop::Again(ReadMode { is_sorted: true, ..self.mode }));
            }
            match self.event(&event, command) {
                // The sequence may be valid after sorting, for example if the newest event comes
                // first.
                Err(_) if self.watch.by != OrderField::Line => {
                    return Err(Stop::Again(ReadMode { is_sorted: true, ..self.mode }));
                }
                taken => taken?,
            }
        }
        Ok(())
    }

    fn check_limits(&self, chunk: &Chunk) -> Result<(), CheckError> {
        let file = || self.file.clone();
        if self.base + u64::from(chunk.positions) > EVENTS_MAX {
            return Err(CheckError::TooLarge { file: file(), what: "events", limit: EVENTS_MAX });
        }
        if self.history.steps.size() + chunk.steps.size() >= EVENTS_MAX {
            let what = "steps or list elements in transactions";
            return Err(CheckError::TooLarge { file: file(), what, limit: EVENTS_MAX });
        }
        match chunk.nemesis.iter().find_map(|(_, event)| newer(event)) {
            Some(newer) => Err(CheckError::Newer { file: file(), newer }),
            None => Ok(()),
        }
    }

    /// Requests another pass if keys turn out to be stored differently than assumed.
    fn settle_keys(&self, is_end: bool) -> Result<(), Stop> {
        let keys = self.mode.keys.after(self.key_evidence, is_end);
        match keys == self.mode.keys {
            true => Ok(()),
            false => Err(Stop::Again(ReadMode { keys, ..self.mode })),
        }
    }

    /// Builds the history. Operations that are still open count as `info`. `requested` has the initial
    /// values from the options.
    pub(crate) fn finish(mut self, requested: &Initial, memory: &Memory) -> Result<History, Stop> {
        self.settle_keys(self.mode.keys == KeyLayout::InValues)?;
        let sorting = self.reserve(memory, self.waiting.len() * SORTING_BYTES)?;
        self.take_sorted()?;
        drop(sorting);
        let indexed = self.history.operations.len() + self.history.keys();
        let _indexing = self.reserve(memory, indexed * INDEXING_BYTES)?;
        let notes = self.replies.resolve(&mut self.history.operations, &self.history.values);
        self.history.notes.extend(notes);
        self.set_initial_values(requested)?;
        self.settle_times();
        if self.has_dequeue {
            let _reserved = self.reserve(memory, self.history.expansion_bytes())?;
            let note = self.history.find_batches();
            self.history.notes.extend(note);
            self.history.expand_drains();
        }
        // Later releases may add fields to the events of a run.
        if self.key_evidence.is_ours {
            self.unused.forget(Unused::Field);
        }
        self.history.notes.extend(self.unused.notes());
        if self.uninvoked.is_some() {
            let note = "the history has no invocations, so the real-time order of its transactions \
                        is unknown";
            self.history.notes.push(note.to_owned());
            self.history.lacks_invocations = true;
        }
        self.history.events = self.base;
        self.history.operations.shrink_to_fit();
        // The invocation and the completion may both record the command.
        self.history.commands.sort_unstable_by_key(|command| command.operation);
        self.history.commands.dedup();
        self.history.ambiguities.has_lock_pairs =
            self.key_evidence.lock_pairs > 0 && self.mode.keys == KeyLayout::InValues;
        self.history.split_versions();
        self.history.accept_missing_keys();
        self.history.reindex();
        Ok(self.history)
    }

    fn take_sorted(&mut self) -> Result<(), CheckError> {
        let mut events = std::mem::take(&mut self.waiting);
        if events.is_empty() {
            return Ok(());
        }
        let (by, notes) =
            sort(&mut events).map_err(|error| self.error_at(&error.event, error.to_string()))?;
        self.watch.by = by;
        // A note means that the timestamps were unusable for sorting. They cannot give durations
        // either.
        self.has_missing_time = by == OrderField::Line && !notes.is_empty();
        self.history.notes.extend(notes);
        self.history.lines =
            std::iter::once(0).chain(events.iter().map(|event| event.line)).collect();
        self.history.operations.reserve(events.len() / 2);
        for (event, position) in events.into_iter().zip(1..) {
            let command = self.waiting_commands.remove(&event.position);
            self.event(&CompactEvent { position, ..event }, command)?;
        }
        Ok(())
    }

    #[inline]
    fn event(
        &mut self,
        event: &CompactEvent,
        command: Option<(u64, u64)>,
    ) -> Result<(), CheckError> {
        if self.watch.by == OrderField::Index {
            let index = event.position as usize;
            self.history.indices.resize(index + 1, NONE);
            self.history.indices[index] = event.index;
            if event.time_ns < self.time_ns {
                self.history.disputed_line.get_or_insert(event.line.into());
            }
            self.time_ns = event.time_ns;
        }
        if event.is_silent {
            self.silent.see(event);
        }
        let addition = event.counting.map(|it| as_addition(event, it, &mut self.history.values));
        let event = addition.as_ref().unwrap_or(event);
        let operation = match event.kind {
            _ if self.uninvoked.is_some() => self.without_invocation(event)?,
            EventType::Invoke => self.begin(event)?,
            _ if self.history.operations.is_empty() => self.without_invocation(event)?,
            _ => self.end(event)?,
        };
        self.replies.record(event, operation);
        if self.watch.by == OrderField::Time && event.kind != EventType::Info {
            let (position, process) = (event.position, event.process);
            let is_return = event.kind != EventType::Invoke;
            let member = TimedEvent { position, process, operation, is_return };
            let moved = self.moment.add(event.time_ns, member);
            if !moved.is_empty() {
                self.move_all(moved);
            }
        }
        if let Some((session, sequence)) = command {
            self.history.commands.push(Command { operation, session, sequence });
        }
        Ok(())
    }

    fn move_all(&mut self, moved: Vec<(u32, TimedEvent)>) {
        let line = |&(position, member): &(u32, TimedEvent)| {
            (position, self.history.line(member.position) as u32)
        };
        let lines: Vec<(u32, u32)> = moved.iter().map(line).collect();
        for (position, member) in moved {
            let operation = &mut self.history.operations[member.operation as usize];
            let index =
                if member.is_return { &mut operation.completed } else { &mut operation.invoked };
            *index = position;
        }
        self.history.moved.extend(lines);
    }

    fn settle_times(&mut self) {
        let operations = &self.history.operations;
        let times = operations.iter().flat_map(|one| [one.invoked_at_ns, one.completed_at_ns]);
        let mut times = times.filter(|&at| at != NONE);
        let first = times.next();
        // Ignore a clock that never advances, because all operations would overlap.
        let moves = times.any(|at| Some(at) != first);
        self.history.has_times = !self.has_missing_time && first.is_some() && moves;
        self.history.disputed_line = self.history.disputed_line.filter(|_| self.history.has_times);
        if self.watch.by == OrderField::Time && self.history.has_times {
            let moved = self.moment.rearranged();
            self.move_all(moved);
        }
        self.history.has_ties = self.moment.has_ties && self.history.has_times;
        if !self.history.has_times {
            for operation in &mut self.history.operations {
                operation.invoked_at_ns = u64::from(operation.invoked) * 1000;
                if operation.completed != NEVER {
                    operation.completed_at_ns = u64::from(operation.completed) * 1000;
                }
            }
        }
        let Occurrences { count, line } = self.silent;
        if count > 0 {
            self.history.notes.push(format!(
                "{count} {} no `value` (first at line {line}). A missing result is read as null, \
                 and a missing amount as 1. Make sure that the recorder also writes zero and \
                 empty values",
                if count == 1 { "event has" } else { "events have" },
            ));
        }
    }

    /// Sets the initial values. An option for one key takes precedence over the file, which takes
    /// precedence over the option for all keys.
    fn set_initial_values(&mut self, requested: &Initial) -> Result<(), CheckError> {
        if requested.is_empty() && self.initial.is_empty() {
            return Ok(());
        }
        let all =
            requested.all.as_ref().map_or(Value::NIL, |json| self.history.intern_initial(json));
        let mut initial = vec![all; self.history.keys.len()];
        let mut recorded_at: HashMap<u32, u32> = HashMap::new();
        for InitialValue { line, key, value } in std::mem::take(&mut self.initial) {
            let Some(key) = self.history.keys.find(&key) else {
                self.unused.add(Unused::InitialValue, &key, line);
                continue;
            };
            let value = self.history.intern_initial(&value);
            if let Some(first) = recorded_at.insert(key, line)
                && initial[key as usize] != value
            {
                let name = self.history.keys.text(key);
                let message =
                    format!("key {name:?} already has a different initial value at line {first}");
                return Err(self.error(line, 1, message));
            }
            initial[key as usize] = value;
        }
        for (key, value) in &requested.keys {
            let Some(number) = self.history.keys.find(key) else {
                let (file, key) = (self.file.clone(), key.clone());
                return Err(CheckError::NoSuchKey { file, key });
            };
            initial[number as usize] = self.history.intern_initial(value);
        }
        self.history.initial = initial;
        Ok(())
    }

    fn node(&mut self, name: &str) -> u16 {
        u16::try_from(self.history.nodes.intern(name)).unwrap_or(NO_NODE)
    }

    fn state(&mut self, process: u64) -> &mut ProcessState {
        if process >= DENSE_PROCESSES {
            return self.sparse.entry(process).or_default();
        }
        let index = process as usize;
        if self.dense.len() <= index {
            self.dense.resize(index + 1, ProcessState::Unknown);
        }
        &mut self.dense[index]
    }

    #[inline]
    fn begin(&mut self, event: &CompactEvent) -> Result<u32, CheckError> {
        let number = self.history.operations.len() as u32;
        let doing = self.state(event.process);
        match *doing {
            ProcessState::Unknown | ProcessState::Idle(_) => *doing = ProcessState::Open(number),
            ProcessState::Retired(_) if event.operation_kind() == OperationKind::Transaction => {
                *doing = ProcessState::Open(number);
            }
            doing => return Err(self.out_of_turn(event, doing)),
        }
        self.has_dequeue |= matches!(event.function, Function::Drain | Function::Dequeue);
        self.has_missing_time |= event.time_ns == NONE;
        self.history.operations.push(Operation {
            process: event.process,
            invoked_at_ns: event.time_ns,
            completed_at_ns: NEVER_NS,
            invoked: event.position,
            completed: NEVER,
            key: event.key,
            value: event.value,
            second: event.second,
            saw: event.operation_kind().marker(),
            term: event.term,
            node: event.node,
            function: event.function,
            outcome: Outcome::Info,
        });
        Ok(number)
    }

    #[inline]
    fn end(&mut self, event: &CompactEvent) -> Result<u32, CheckError> {
        let doing = self.state(event.process);
        let number = match *doing {
            ProcessState::Open(open) => open,
            doing => return Err(self.out_of_turn(event, doing)),
        };
        *doing = match event.kind {
            EventType::Info => ProcessState::Retired(number),
            _ => ProcessState::Idle(number),
        };
        let operation = &mut self.history.operations[number as usize];
        if !operation.is_single_key() || event.operation_kind() != OperationKind::SingleKey {
            return self.end_other(event, number);
        }
        if operation.function != event.function || operation.key != event.key {
            let message = self.mismatch(event, number);
            return Err(self.error_at(event, message));
        }
        let is_other_value = complete(operation, event, self.mode.is_mismatch);
        if operation.outcome == Outcome::Rejected
            && operation.saw == Value::UNTOLD
            && !event.is_rejected
            || operation.outcome == Outcome::Fail
                && event.function == Function::Cas
                && !event.has_error
        {
            self.history.unexplained_cas_failures.push(number);
        }
        if is_other_value {
            self.take_completion_value(number, event);
        }
        self.history.ambiguities.errors.extend(event.error_answer.map(|answer| (number, answer)));
        Ok(number)
    }

    /// Adds a transaction of a history that has only completions.
    #[cold]
    fn without_invocation(&mut self, event: &CompactEvent) -> Result<u32, CheckError> {
        let first = *self.uninvoked.get_or_insert(*event);
        if event.kind == EventType::Invoke {
            return Err(self.out_of_turn(&first, ProcessState::Unknown));
        }
        if event.operation_kind() != OperationKind::Transaction {
            return Err(self.out_of_turn(event, ProcessState::Unknown));
        }
        let mut event = *event;
        if event.key == NO_KEY {
            if event.kind != EventType::Ok {
                let message = "this transaction has no invocation, so its `value` must be the \
                               list of steps that it tried";
                return Err(self.error_at(&event, message.to_owned()));
            }
            event.key = self.history.keys.intern("");
        }
        self.begin(&event)?;
        self.end(&event)
    }

    /// Completes a transaction or a custom operation.
    fn end_other(&mut self, event: &CompactEvent, number: u32) -> Result<u32, CheckError> {
        let operation = self.history[number];
        let is_same = match operation.kind() {
            kind if kind != event.operation_kind() => false,
            OperationKind::Transaction => {
                event.kind != EventType::Ok
                    || self.history.steps.is_same_request(operation.second, event.second)
            }
            _ => operation.key == event.key,
        };
        if !is_same {
            let message = format!(
                "process {} completes another operation than the {} that it invoked at line {}. \
                 A completion must repeat the keys and the written values of its invocation",
                event.process,
                self.history.operation_name(&operation),
                self.history.line(operation.invoked),
            );
            return Err(self.error_at(event, message));
        }
        let operation = &mut self.history.operations[number as usize];
        complete(operation, event, false);
        if event.kind == EventType::Ok {
            (operation.value, operation.second) = (event.value, event.second);
        }
        Ok(number)
    }

    /// Handles a successful update whose completion has a different value than its invocation. The
    /// value is either the server's reply or, as in Knossos, the value that was really stored.
    #[cold]
    fn take_completion_value(&mut self, number: u32, event: &CompactEvent) {
        use Function::{Acquire, Add, Delete, Enqueue, Release, Remove};
        let reply = self.history.values.json(event.value);
        let operation = &mut self.history.operations[number as usize];
        let has_value = !matches!(operation.value, Value::NIL | Value::UNTOLD);
        match operation.function {
            // The reply of `tryLock` or `offer`.
            Acquire | Release if reply == false => operation.outcome = Outcome::Fail,
            Enqueue if reply == false && has_value => operation.outcome = Outcome::Fail,
            // A fencing token, or the number of deleted keys.
            Acquire | Release | Delete => {}
            // Whether the set changed.
            Add | Remove if reply == false && has_value => {}
            Add if is_acknowledgement(&reply) => {}
            _ if is_acknowledgement(&reply) && has_value && event.second == Value::UNTOLD => {}
            _ => {
                let requested = (operation.value, operation.second);
                self.history.ambiguities.requested.push((number, requested));
                (operation.value, operation.second) = (event.value, event.second);
            }
        }
    }

    fn mismatch(&self, event: &CompactEvent, number: u32) -> String {
        let operation = &self.history[number];
        format!(
            "process {} completes a {} of key {:?}, but invoked a {} of key {:?} at line {}",
            event.process,
            event.function.word(),
            self.history.keys.text(event.key),
            operation.function.word(),
            self.history.keys.text(operation.key),
            self.history.line(operation.invoked),
        )
    }

    /// The error for an event that is not valid in the process's current state.
    fn out_of_turn(&self, event: &CompactEvent, doing: ProcessState) -> CheckError {
        let began = |operation: u32| self.history.line(self.history[operation].invoked);
        let what = match doing {
            ProcessState::Unknown => "completes an operation that it never invoked".to_owned(),
            ProcessState::Open(open) => {
                format!(
                    "invokes an operation while its operation from line {} is still open",
                    began(open)
                )
            }
            ProcessState::Idle(last) => format!(
                "completes an operation twice: it was invoked at line {} and completed at line {}",
                began(last),
                self.history.line(self.history[last].completed)
            ),
            ProcessState::Retired(last) => format!(
                "continues after its operation from line {} ended with info. That operation may \
                 still take effect, so the client must continue with a new process number",
                began(last)
            ),
        };
        self.error_at(event, format!("process {} {what}", event.process))
    }

    fn error_at(&self, event: &CompactEvent, message: String) -> CheckError {
        self.error(event.line, event.column, message)
    }

    fn error(&self, line: u32, column: u32, message: String) -> CheckError {
        let (file, line, column) = (self.file.clone(), line.into(), column.into());
        CheckError::Malformed { file, line, column, message }
    }
}

/// Records an operation's completion. Returns true, and leaves the value unchanged, if an update
/// completed with a different value than it requested.
#[inline]
fn complete(operation: &mut Operation, event: &CompactEvent, is_mismatch: bool) -> bool {
    let is_rejection = event.saw != Value::UNTOLD || event.is_rejected || is_mismatch;
    operation.outcome = match event.kind {
        EventType::Ok => Outcome::Ok,
        EventType::Fail if event.function == Function::Cas && !event.has_error && is_rejection => {
            Outcome::Rejected
        }
        EventType::Fail => Outcome::Fail,
        EventType::Info | EventType::Invoke => Outcome::Info,
    };
    if operation.outcome != Outcome::Info {
        operation.completed = event.position;
        operation.completed_at_ns = event.time_ns;
    }
    let mut is_other_value = false;
    match operation.outcome {
        Outcome::Ok if event.value != Value::UNTOLD => {
            let is_other = (operation.value, operation.second) != (event.value, event.second)
                && event.counting.is_none();
            is_other_value = is_other && !event.function.value_is_answer();
            if !is_other_value {
                (operation.value, operation.second) = (event.value, event.second);
            }
        }
        // The result of a `contains` that does not repeat the element.
        Outcome::Ok if event.second != Value::UNTOLD => operation.second = event.second,
        Outcome::Rejected => operation.saw = event.saw,
        _ => {}
    }
    if event.node != NO_NODE {
        operation.node = event.node;
    }
    if event.term != 0 {
        operation.term = event.term;
    }
    is_other_value
}

/// The error for a `recording` event of a format that this build does not know.
fn newer(event: &Event) -> Option<Newer> {
    let version = event.value["schema_version"].as_u64().filter(|_| event.f == "recording")?;
    Newer::than(crate::event::SCHEMA_VERSION, version)
}
