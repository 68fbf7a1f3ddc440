//! Events become operations: every completion finds its invocation.
//!
//! Chunks arrive in file order. What cannot have been recorded by a correct client is an error with
//! its line: a completion without an invocation, an operation completed twice, a process with two open
//! operations, an event of a process after its `info`.
//!
//! Events are taken in the order in which they happened: by `index`, else by time, else by line, as the file has them.
//! Files that are written as things happen are in order, and are taken as they come; at the first event that goes
//! back the reader begins again and sorts. But a process does one thing after another, and its own lines stand in that order:
//! numbers that say something else, as those of a clock that was set back, are no order of anything. Events of the same time
//! keep the order of their lines, but a call comes before a return: intervals are closed, so what ends at the moment at
//! which another process begins something overlaps it. Where a process does several things at one time, [`super::part`] tells.

use std::collections::{HashMap, HashSet};

use super::entry::{Asked, Keys, is_acknowledgement};
use super::line::{Chunk, CompactEvent, Initially, LineError, NONE};
use super::operation::{Function, NEVER, NEVER_NS, NO_NODE, Operation, Outcome};
use super::value::Value;
use super::{Command, History};
use crate::error::CheckError;
use crate::event::{Event, EventType};
use crate::fact::Fact;
use crate::options::Initial;
use crate::run_folder::SCHEMA_VERSION;
use crate::version::Newer;

/// Process numbers below this are looked up in a plain table.
const DENSE_PROCESSES: u64 = 1 << 20;

/// Most events and operations: positions are 32 bits, and the highest one means "never".
const EVENTS_MAX: u64 = u32::MAX as u64 - 1;

#[derive(Clone, Copy, Debug, Default)]
enum Doing {
    /// Nothing was heard of it.
    #[default]
    Unknown,
    Open(u32),
    /// This operation was its last.
    Idle(u32),
    Retired(u32),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Manner {
    /// A cas that failed without an error says that the value was another.
    pub(crate) is_mismatch: bool,
    /// All events are collected and sorted, not taken as they come.
    pub(crate) is_sorted: bool,
    /// The file is one piece: its events are not lines.
    pub(crate) is_whole: bool,
    pub(crate) keys: Keys,
}

/// Why no history came of a file.
#[derive(Debug)]
pub(crate) enum Stop {
    Again(Manner),
    Error(CheckError),
}

impl From<CheckError> for Stop {
    fn from(error: CheckError) -> Stop {
        Stop::Error(error)
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Noted {
    count: u64,
    line: u32,
}

impl Noted {
    fn see(&mut self, event: &CompactEvent) {
        self.line = if self.count == 0 { event.line } else { self.line };
        self.count += 1;
    }
}

#[derive(Debug, Default)]
pub(crate) struct Assembler {
    file: String,
    manner: Manner,
    watch: Watch,
    asked: Asked,
    /// The time of the last event, where indices are the order.
    time_ns: u64,
    moment: Moment,
    /// Events waiting to be sorted, and their commands by position.
    waiting: Vec<CompactEvent>,
    waiting_commands: HashMap<u32, (u64, u64)>,
    silent: Noted,
    has_drain: bool,
    has_untold_time: bool,
    history: History,
    dense: Vec<Doing>,
    sparse: HashMap<u64, Doing>,
    /// Positions of the chunks before.
    base: u64,
    initial: Vec<Initially>,
}

impl Assembler {
    pub(crate) fn new(file: &str, manner: Manner) -> Self {
        Assembler { file: file.to_owned(), manner, ..Assembler::default() }
    }

    pub(crate) fn take(&mut self, chunk: Chunk) -> Result<(), Stop> {
        self.asked.add(chunk.asked);
        self.settle_keys(chunk.error.is_some())?;
        self.check_limits(&chunk)?;
        let keys: Vec<u32> =
            chunk.keys.texts().map(|text| self.history.keys.intern(text)).collect();
        let nodes: Vec<u16> = chunk.nodes.texts().map(|name| self.node(name)).collect();
        let values: Vec<Value> =
            chunk.values.0.texts().map(|text| self.history.values.intern_text(text)).collect();
        let translated = |value: Value| match value.table_place() {
            Some(place) => values[place as usize],
            None => value,
        };
        let mut commands = chunk.commands.iter().peekable();
        let base = self.base as u32;
        for (number, raw) in chunk.events.iter().enumerate() {
            let event = CompactEvent {
                position: base + raw.position,
                line: base + raw.line,
                key: keys[raw.key as usize],
                node: nodes.get(usize::from(raw.node)).copied().unwrap_or(NO_NODE),
                value: translated(raw.value),
                second: translated(raw.second),
                saw: translated(raw.saw),
                ..*raw
            };
            let command = commands.next_if(|(event, _)| *event as usize == number);
            let command = command.map(|(_, command)| *command);
            if self.manner.is_sorted {
                self.waiting_commands.extend(command.map(|command| (event.position, command)));
                self.waiting.push(event);
                continue;
            }
            if !self.watch.is_next(&event) {
                return Err(Stop::Again(Manner { is_sorted: true, ..self.manner }));
            }
            match self.event(&event, command) {
                // What nobody can have recorded may be in order by its numbers: the newest event may come first.
                Err(_) if self.watch.by != By::Line => {
                    return Err(Stop::Again(Manner { is_sorted: true, ..self.manner }));
                }
                taken => taken?,
            }
        }
        let initial = chunk.initial.into_iter();
        self.initial.extend(initial.map(|it| Initially { position: base + it.position, ..it }));
        let nemesis = chunk.nemesis.into_iter();
        self.history.nemesis.extend(nemesis.map(|(position, event)| (base + position, event)));
        if let Some(LineError { line, column, message }) = chunk.error {
            return Err(self.error(base + line, column, message).into());
        }
        self.base += u64::from(chunk.positions);
        Ok(())
    }

    fn check_limits(&self, chunk: &Chunk) -> Result<(), CheckError> {
        let file = || self.file.clone();
        if self.base + u64::from(chunk.positions) > EVENTS_MAX {
            return Err(CheckError::TooLarge { file: file(), what: "events", limit: EVENTS_MAX });
        }
        match chunk.nemesis.iter().find_map(|(_, event)| newer(event)) {
            Some(newer) => Err(CheckError::Newer { file: file(), newer }),
            None => Ok(()),
        }
    }

    /// Asks for another reading where keys turn out to stand elsewhere.
    fn settle_keys(&self, is_end: bool) -> Result<(), Stop> {
        let keys = self.manner.keys.after(self.asked, is_end);
        match keys == self.manner.keys {
            true => Ok(()),
            false => Err(Stop::Again(Manner { keys, ..self.manner })),
        }
    }

    /// The history; operations still open count as `info`. `asked` is what the caller says that keys begin as.
    pub(crate) fn finish(mut self, asked: &Initial) -> Result<History, Stop> {
        self.settle_keys(self.manner.keys == Keys::InValues)?;
        self.take_sorted()?;
        self.begin_keys(asked)?;
        self.settle_times();
        if self.has_drain {
            expand_drains(&mut self.history);
        }
        self.history.events = self.base;
        self.history.operations.shrink_to_fit();
        // The invocation and the completion may both tell the command.
        self.history.commands.sort_unstable_by_key(|command| command.operation);
        self.history.commands.dedup();
        self.history.ambiguities.has_lock_pairs =
            self.asked.lock_pairs > 0 && self.manner.keys == Keys::InValues;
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
            sort(&mut events).map_err(|(event, message)| self.error_at(&event, message))?;
        self.watch.by = by;
        // Times that are no order are no durations either.
        self.has_untold_time = by == By::Line && !notes.is_empty();
        self.history.notes.extend(notes);
        self.history.lines =
            std::iter::once(0).chain(events.iter().map(|event| event.line)).collect();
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
        if self.watch.by == By::Index {
            let place = event.position as usize;
            self.history.indices.resize(place + 1, NONE);
            self.history.indices[place] = event.index;
            if event.time_ns < self.time_ns {
                self.history.disputed_line.get_or_insert(event.line.into());
            }
            self.time_ns = event.time_ns;
        }
        if event.is_silent {
            self.silent.see(event);
        }
        let operation = match event.kind {
            EventType::Invoke => self.begin(event)?,
            _ => self.end(event)?,
        };
        if self.watch.by == By::Time && event.kind != EventType::Info {
            let (position, process) = (event.position, event.process);
            let is_return = event.kind != EventType::Invoke;
            let member = Member { position, process, operation, is_return };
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

    fn move_all(&mut self, moved: Vec<(u32, Member)>) {
        let line = |&(position, member): &(u32, Member)| {
            (position, self.history.line(member.position) as u32)
        };
        let lines: Vec<(u32, u32)> = moved.iter().map(line).collect();
        for (position, member) in moved {
            let operation = &mut self.history.operations[member.operation as usize];
            let place =
                if member.is_return { &mut operation.completed } else { &mut operation.invoked };
            *place = position;
        }
        self.history.moved.extend(lines);
    }

    fn settle_times(&mut self) {
        let operations = &self.history.operations;
        let times = operations.iter().flat_map(|one| [one.invoked_at_ns, one.completed_at_ns]);
        let mut times = times.filter(|&at| at != NONE);
        let first = times.next();
        // A clock that never moves is none: everything would overlap.
        let moves = times.any(|at| Some(at) != first);
        self.history.has_times = !self.has_untold_time && first.is_some() && moves;
        self.history.disputed_line = self.history.disputed_line.filter(|_| self.history.has_times);
        if self.watch.by == By::Time && self.history.has_times {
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
        let Noted { count, line } = self.silent;
        if count > 0 {
            self.history.notes.push(format!(
                "{count} {} no `value` (first at line {line}): an answer is taken for null, an addition for 1. What is 0 \
                 or empty has to be written too",
                if count == 1 { "event has" } else { "events have" },
            ));
        }
    }

    /// Settles what keys begin as: what the caller says of a key, else what the file says, else what the caller
    /// says of all.
    fn begin_keys(&mut self, asked: &Initial) -> Result<(), CheckError> {
        if asked.is_empty() && self.initial.is_empty() {
            return Ok(());
        }
        let all = asked.all.as_ref().map_or(Value::NIL, |json| self.history.intern_initial(json));
        let mut initial = vec![all; self.history.keys.len()];
        let mut told_at: HashMap<u32, u32> = HashMap::new();
        for Initially { position, key, value } in std::mem::take(&mut self.initial) {
            // A key that nobody uses begins as whatever it likes.
            let Some(key) = self.history.keys.find(&key) else { continue };
            let value = self.history.intern_initial(&value);
            if let Some(first) = told_at.insert(key, position)
                && initial[key as usize] != value
            {
                let name = self.history.keys.text(key);
                let message = format!("key {name:?} begins as another value at line {first}");
                return Err(self.error(position, 1, message));
            }
            initial[key as usize] = value;
        }
        for (key, value) in &asked.keys {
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

    fn doing(&mut self, process: u64) -> &mut Doing {
        if process >= DENSE_PROCESSES {
            return self.sparse.entry(process).or_default();
        }
        let place = process as usize;
        if self.dense.len() <= place {
            self.dense.resize(place + 1, Doing::Unknown);
        }
        &mut self.dense[place]
    }

    #[inline]
    fn begin(&mut self, event: &CompactEvent) -> Result<u32, CheckError> {
        let number = self.history.operations.len() as u32;
        let doing = self.doing(event.process);
        match *doing {
            Doing::Unknown | Doing::Idle(_) => *doing = Doing::Open(number),
            doing => return Err(self.out_of_turn(event, doing)),
        }
        self.has_drain |= event.function == Function::Drain;
        self.has_untold_time |= event.time_ns == NONE;
        self.history.operations.push(Operation {
            process: event.process,
            invoked_at_ns: event.time_ns,
            completed_at_ns: NEVER_NS,
            invoked: event.position,
            completed: NEVER,
            key: event.key,
            value: event.value,
            second: event.second,
            saw: Value::UNTOLD,
            term: event.term,
            node: event.node,
            function: event.function,
            outcome: Outcome::Info,
        });
        Ok(number)
    }

    #[inline]
    fn end(&mut self, event: &CompactEvent) -> Result<u32, CheckError> {
        let doing = self.doing(event.process);
        let number = match *doing {
            Doing::Open(open) => open,
            doing => return Err(self.out_of_turn(event, doing)),
        };
        *doing = match event.kind {
            EventType::Info => Doing::Retired(number),
            _ => Doing::Idle(number),
        };
        let operation = &mut self.history.operations[number as usize];
        if operation.function != event.function || operation.key != event.key {
            let message = self.mismatch(event, number);
            return Err(self.error_at(event, message));
        }
        let is_other_value = complete(operation, event, self.manner.is_mismatch);
        if operation.outcome == Outcome::Rejected
            && operation.saw == Value::UNTOLD
            && !event.is_rejected
            || operation.outcome == Outcome::Fail
                && event.function == Function::Cas
                && !event.has_error
        {
            self.history.ambiguous.push(number);
        }
        if is_other_value {
            self.take_completion_value(number, event);
        }
        self.history.ambiguities.errors.extend(event.error_answer.map(|answer| (number, answer)));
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
            "process {} completes a {} of key {:?}, but began a {} of key {:?} at line {}",
            event.process,
            event.function.word(),
            self.history.keys.text(event.key),
            operation.function.word(),
            self.history.keys.text(operation.key),
            self.history.line(operation.invoked),
        )
    }

    /// What a process cannot do that is doing this.
    fn out_of_turn(&self, event: &CompactEvent, doing: Doing) -> CheckError {
        let began = |operation: u32| self.history.line(self.history[operation].invoked);
        let what = match doing {
            Doing::Unknown => "completes an operation it never began".to_owned(),
            Doing::Open(open) => {
                format!(
                    "begins an operation while the one it began at line {} is open",
                    began(open)
                )
            }
            Doing::Idle(last) => format!(
                "completes its operation twice: it began at line {} and was already complete at line {}",
                began(last),
                self.history.line(self.history[last].completed)
            ),
            Doing::Retired(last) => format!(
                "goes on after its operation begun at line {} ended in info; a process number is retired by info, its \
                 client goes on under a new one",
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

/// Completes an operation; says whether it did something else than it was asked for.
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
            let is_other = (operation.value, operation.second) != (event.value, event.second);
            is_other_value = is_other && !event.function.value_is_answer();
            if !is_other_value {
                (operation.value, operation.second) = (event.value, event.second);
            }
        }
        // An answer without the element that was asked for.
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

fn newer(event: &Event) -> Option<Newer> {
    match Fact::of(event).filter(|_| event.f == "recording")? {
        Fact::Recording { schema_version, .. } => {
            Newer::than(SCHEMA_VERSION, schema_version.into())
        }
        _ => None,
    }
}

/// What the order of a file's events goes by.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum By {
    #[default]
    Unknown,
    Index,
    Time,
    Line,
}

impl By {
    fn of(event: &CompactEvent) -> By {
        match (event.index, event.time_ns) {
            (NONE, NONE) => By::Line,
            (NONE, _) => By::Time,
            _ => By::Index,
        }
    }

    fn number(self, event: &CompactEvent) -> u64 {
        match self {
            By::Index => event.index,
            By::Time => event.time_ns,
            By::Line | By::Unknown => 0,
        }
    }

    fn is_told(self, events: &[CompactEvent]) -> bool {
        let is_single = || {
            let mut numbers: Vec<u64> = events.iter().map(|event| self.number(event)).collect();
            numbers.sort_unstable();
            numbers.windows(2).all(|two| two[0] != two[1])
        };
        events.iter().all(|event| self.number(event) != NONE) && (self != By::Index || is_single())
    }

    fn word(self) -> &'static str {
        if self == By::Index { "indices" } else { "times" }
    }
}

#[derive(Debug, Default)]
struct Watch {
    by: By,
    last: u64,
}

impl Watch {
    /// Whether the next event is behind the ones before, and tells its place as they do.
    #[inline]
    fn is_next(&mut self, event: &CompactEvent) -> bool {
        let by = By::of(event);
        let number = by.number(event);
        let is_first = self.by == By::Unknown;
        let repeats = by == By::Index && number == self.last;
        let is_next = is_first || by == self.by && number >= self.last && !repeats;
        (self.by, self.last) = (by, number);
        is_next
    }
}

/// The events of a process that go back, though the process cannot.
struct Back {
    event: CompactEvent,
    /// The line of the process before it.
    after: u32,
    /// Whether nothing else goes back: then the lines can be one record, whose clock was set back.
    is_all: bool,
}

/// Sorts all events of a file; returns what by, and what a reader should know of that. An error is about an event.
fn sort(events: &mut [CompactEvent]) -> Result<(By, Vec<String>), (CompactEvent, String)> {
    let mut notes = Vec::new();
    let mut last_back = None;
    for by in [By::Index, By::Time].into_iter().filter(|by| by.is_told(events)) {
        let is_back = |two: &&[CompactEvent]| by.number(&two[1]) < by.number(&two[0]);
        let Some(two) = events.windows(2).find(is_back) else { return Ok((by, notes)) };
        let (line, after) = (two[1].line, two[0].line);
        let what = by.word();
        let Some(back) = back(events, by) else {
            events.sort_by_key(|event| by.number(event));
            notes.push(format!(
                "the lines are not in the order of their {what} (line {line} is before line {after}): \
                 they were sorted by them"
            ));
            return Ok((by, notes));
        };
        notes.push(format!(
            "the {what} of process {} go back (line {} is before line {}), and a process does not: they are not taken \
             for the order",
            back.event.process, back.event.line, back.after
        ));
        last_back = Some((what, back));
    }
    match last_back {
        Some((what, Back { event, after, is_all: false })) => {
            let message = format!(
                "the {what} of process {} go back here, behind line {after}, so they are no order, and neither are the \
                 lines, where others go back as well. Leave the {what} out if the lines are in the order in which things \
                 happened",
                event.process
            );
            Err((event, message))
        }
        _ => Ok((By::Line, notes)),
    }
}

/// Where a process goes back by these numbers. Nowhere, too, if its lines cannot be in order themselves.
fn back(events: &[CompactEvent], by: By) -> Option<Back> {
    let mut last: HashMap<u64, (u64, u32)> = HashMap::new();
    let (mut first, mut is_all, mut before) = (None, true, 0);
    for event in events {
        let number = by.number(event);
        let own = last.insert(event.process, (number, event.line));
        if own.is_none() && event.kind != EventType::Invoke {
            return None;
        }
        let own = own.filter(|&(own, _)| number < own);
        is_all &= number >= before || own.is_some();
        first = first.or(own.map(|(_, after)| (*event, after)));
        before = number;
    }
    first.map(|(event, after)| Back { event, after, is_all })
}

#[derive(Clone, Copy, Debug)]
struct Member {
    position: u32,
    process: u64,
    operation: u32,
    is_return: bool,
}

#[derive(Debug, Default)]
struct Moment {
    time_ns: u64,
    /// Nearly always one.
    members: Vec<Member>,
    /// At some moment a process ended an operation and began the next, while others did something.
    has_ties: bool,
}

impl Moment {
    /// Adds an event; gives back the moment before, if this is another one, with new positions where it has calls
    /// behind returns.
    #[inline]
    fn add(&mut self, time_ns: u64, member: Member) -> Vec<(u32, Member)> {
        let mut before = Vec::new();
        if time_ns != self.time_ns {
            before = self.rearranged();
            self.members.clear();
        }
        self.time_ns = time_ns;
        self.members.push(member);
        before
    }

    /// The members, each with the position it should have; none where all have it, or where positions alone cannot say it.
    fn rearranged(&mut self) -> Vec<(u32, Member)> {
        let members = &self.members;
        if members.windows(2).all(|two| !two[0].is_return || two[1].is_return) {
            return Vec::new();
        }
        let processes: HashSet<u64> = members.iter().map(|member| member.process).collect();
        if processes.len() < members.len() {
            self.has_ties |= processes.len() > 1;
            return Vec::new();
        }
        let (returns, calls): (Vec<Member>, Vec<Member>) =
            members.iter().partition(|member| member.is_return);
        let positions = members.iter().map(|member| member.position);
        positions.zip(calls.into_iter().chain(returns)).collect()
    }
}

/// Puts an operation for each element in the place of every drain.
///
/// A client that drains a queue takes one element after another and completes once, with the list of them. Jepsen
/// reads that as one dequeue behind the other at the moment of the completion (`expand-queue-drain-ops`); here each has the
/// drain's whole interval, because others may take elements meanwhile, and keeps its place among them, which is their order. A
/// drain that took nothing is one operation that says nothing, and so is one that failed. One whose end nobody knows may have
/// taken any number of elements, at any later time.
fn expand_drains(history: &mut History) {
    let is_several = |operation: &Operation| {
        operation.function == Function::Drain && operation.outcome == Outcome::Ok
    };
    let before = std::mem::take(&mut history.operations);
    let mut moved: Vec<u32> = Vec::with_capacity(before.len());
    let mut after = Vec::with_capacity(before.len());
    for operation in before {
        moved.push(after.len() as u32);
        if !is_several(&operation) {
            after.push(operation);
            continue;
        }
        let taken = history.values.list(operation.value).unwrap_or_default();
        if taken.is_empty() {
            after.push(Operation { value: Value::UNTOLD, ..operation });
            continue;
        }
        for (place, element) in taken.iter().enumerate() {
            let value = history.values.intern(element);
            let second = Value::direct(place as u64).unwrap_or(Value::UNTOLD);
            after.push(Operation { value, second, ..operation });
        }
    }
    history.operations = after;
    history.renumber(&moved);
}
