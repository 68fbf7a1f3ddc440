//! Classifies records, stores them compactly, and turns them into events in the order of time.

use hashbrown::HashMap;
use rayon::prelude::*;
use serde_json::Value as Json;

use super::error::Problem;
use super::json::unquoted;
use super::mapping::Role;
use super::origins::Origin;
use super::reply::{Reply, Request, Rule, is_read};
use super::time::{NEVER, Time};
use super::view::View;
use crate::event::EventType;
use crate::history::Previous;
use crate::history::operation::NO_NODE;
use crate::history::read::dialects::counting::Counting;
use crate::history::read::dialects::failure::ErrorAnswer;
use crate::history::read::line::{Chunk, CompactEvent, NONE, NOTHING};
use crate::history::read::unused::Unused;
use crate::history::steps::are_steps;
use crate::history::value::Interner;
use crate::history::{Function, Value};
use crate::response::{ErrorClass, Expects, Meaning, Shown, classify};

/// The most records in a [`Batch`].
pub(super) const BATCH_RECORDS: usize = 1 << 15;

#[derive(Clone, Copy, PartialEq, Eq)]
enum ClientKind {
    Missing,
    Number,
    Name,
}

/// Its pairs of times and lines are for the call and the return.
pub(super) struct Operation {
    times: [u64; 2],
    lines: [u32; 2],
    row: u32,
    client: u64,
    client_kind: ClientKind,
    key: u32,
    function: Function,
    counting: Option<Counting>,
    request: (Value, Value),
    /// For a mismatch, the first is the value that the cas saw.
    result: (Value, Value),
    outcome: EventType,
    rule: Rule,
    is_mismatch: bool,
    /// The recorder left out the result, or the amount of an `add`.
    is_silent: bool,
}

/// The operations that one thread has translated.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) operations: Vec<Operation>,
    pub(super) origins: Vec<Origin>,
    pub(super) previous: Vec<Previous>,
    /// Has their keys and values, but no events.
    pub(super) tables: Chunk,
    clients: Interner,
    /// The times that have digits below a nanosecond: twice the operation's index, plus 1 for a return.
    fine_times: HashMap<usize, u64>,
}

impl Batch {
    #[inline]
    pub(super) fn add(
        &mut self,
        view: &View<'_>,
        request: &Request<'_>,
        reply: &Reply<'_>,
    ) -> Result<(), Problem> {
        let Request { function, counting, .. } = *request;
        let (client_kind, client) = match view.present(Role::Client).map(|it| it.json()) {
            None => (ClientKind::Missing, 0),
            Some(json) => json.parse().map_or_else(
                |_| (ClientKind::Name, self.clients.intern(json).into()),
                |it| (ClientKind::Number, it),
            ),
        };
        let key = match request.key.unwrap_or_default() {
            json if json.starts_with(['[', '{']) => {
                serde_json::from_str::<Json>(json)?.to_string().into()
            }
            json => unquoted(json),
        };
        let times = [view.call, if view.returned == NEVER { view.call } else { view.returned }];
        for (side, time) in times.iter().enumerate().filter(|it| it.1.1 != 0) {
            self.fine_times.insert(2 * self.operations.len() + side, time.1);
        }
        let mut operation = Operation {
            times: times.map(|it| it.0),
            lines: [view.record.call.line(), view.last_row().line()],
            row: view.record.call.number() as u32,
            client,
            client_kind,
            key: self.tables.keys.intern(&key),
            function,
            counting,
            request: match (request.expected, request.value) {
                (Some(from), to) => (self.intern(from)?, self.intern(to.unwrap_or("null"))?),
                (_, None) if matches!(function, Function::Read | Function::Append) => NOTHING,
                (_, value) => self.values(function, EventType::Invoke, value)?,
            },
            result: NOTHING,
            outcome: EventType::Ok,
            rule: Rule::Result,
            is_mismatch: false,
            is_silent: function == Function::Add && counting.is_none() && request.value.is_none(),
        };
        self.complete(&mut operation, reply)?;
        let (call, offset) = ((operation.lines[0], operation.row), view.last_row().offset());
        self.origins.push(Origin { call, offset, function, rule: operation.rule });
        self.operations.push(operation);
        Ok(())
    }

    #[inline]
    fn complete(&mut self, operation: &mut Operation, reply: &Reply<'_>) -> Result<(), Problem> {
        let function = operation.function;
        let expects = match function {
            Function::Cas => Expects::Condition,
            _ if is_read(function) => Expects::Value,
            _ => Expects::Acknowledgement,
        };
        let (meaning, rule) = classify(expects, reply);
        operation.rule = rule;
        match meaning {
            // An unknown outcome for every cas would let almost any history pass.
            Meaning::Unknown if rule == Rule::Result => return Err(Problem::NoCasResult),
            Meaning::Unknown => {
                operation.outcome = EventType::Info;
                self.tables.unused.add(Unused::Reply, rule.reason(), operation.lines[1]);
            }
            Meaning::Refused | Meaning::NotLeader => {
                operation.outcome = EventType::Fail;
                if function == Function::Delete
                    && matches!(reply.error, Some((ErrorClass::Absent, _)))
                {
                    operation.rule = Rule::MaybeAnswer(ErrorAnswer::NotFound);
                }
            }
            Meaning::Done => {
                if let (Expects::Acknowledgement, Shown::Value(result)) = (expects, &reply.value) {
                    operation.result = self.values(function, EventType::Ok, *result)?;
                }
            }
            Meaning::Value(result) => {
                let absent = (function == Function::Contains).then_some("false");
                operation.is_silent = result == Some(None);
                operation.result =
                    self.values(function, EventType::Ok, result.unwrap_or(absent))?;
            }
            // Some stores cannot create a key with a cas, so this outcome proves nothing.
            Meaning::Unmet(Shown::Absent)
                if rule == Rule::Outcome && operation.request.0 == Value::NIL =>
            {
                operation.outcome = EventType::Fail;
            }
            Meaning::Unmet(saw) => {
                (operation.outcome, operation.is_mismatch) = (EventType::Fail, true);
                operation.result.0 = match saw {
                    Shown::Value(Some(json)) => self.intern(json)?,
                    Shown::Absent => Value::NIL,
                    _ => Value::UNTOLD,
                };
            }
        }
        Ok(())
    }

    /// The values of an event, validated as in our own format.
    #[inline]
    fn values(
        &mut self,
        function: Function,
        kind: EventType,
        json: Option<&str>,
    ) -> Result<(Value, Value), Problem> {
        let is_plain = !matches!(function, Function::Cas | Function::Contains | Function::Drain);
        let tree = match json {
            Some(json) if is_plain && !json.starts_with('[') => {
                return Ok((self.intern(json)?, Value::UNTOLD));
            }
            Some(json) => serde_json::from_str(json)?,
            None => Json::Null,
        };
        if are_steps(&tree) {
            return Err(Problem::Transaction);
        }
        Ok(self.tables.value(function, kind, &tree)?)
    }

    #[inline]
    fn intern(&mut self, json: &str) -> Result<Value, Problem> {
        let values = &mut self.tables.values;
        Ok(match json.as_bytes() {
            b"null" => Value::NIL,
            [b'"', rest @ ..] if !rest.contains(&b'\\') => values.intern_text(json),
            // As text, an integer of any length stays exact.
            digits if digits.iter().all(u8::is_ascii_digit) => json
                .parse()
                .ok()
                .and_then(Value::direct)
                .unwrap_or_else(|| values.intern_text(json)),
            _ => values.intern(&serde_json::from_str(json)?),
        })
    }
}

/// All operations of a file.
pub(crate) struct Operations {
    batches: Vec<Vec<Operation>>,
    has_times: bool,
}

impl Operations {
    /// Joins batches, and moves their keys, values and unused input to `tables`.
    pub(super) fn new(mut batches: Vec<Batch>, tables: &mut Chunk, has_times: bool) -> Self {
        separate_fine_times(&mut batches);
        let mut names = Interner::default();
        let join = |mut batch: Batch| {
            let keys: Vec<u32> =
                batch.tables.keys.texts().map(|it| tables.keys.intern(it)).collect();
            let clients: Vec<u32> = batch.clients.texts().map(|it| names.intern(it)).collect();
            let values = tables.values.absorb(&batch.tables.values);
            tables.unused.absorb(&batch.tables.unused, 0);
            for it in &mut batch.operations {
                it.key = keys[it.key as usize];
                if it.client_kind == ClientKind::Name {
                    it.client = clients[it.client as usize].into();
                }
                for value in
                    [&mut it.request.0, &mut it.request.1, &mut it.result.0, &mut it.result.1]
                {
                    *value = value.table_index().map_or(*value, |at| values[at as usize]);
                }
            }
            batch.operations
        };
        Operations { batches: batches.into_iter().map(join).collect(), has_times }
    }

    fn all(&self) -> impl Iterator<Item = &Operation> {
        self.batches.iter().flatten()
    }

    pub(crate) fn count(&self) -> usize {
        self.batches.iter().map(Vec::len).sum()
    }

    /// Whether some cas succeeded, and none failed.
    pub(super) fn always_swaps(&self) -> bool {
        let has =
            |outcome| self.all().any(|it| it.function == Function::Cas && it.outcome == outcome);
        !has(EventType::Fail) && has(EventType::Ok)
    }

    pub(super) fn has_mismatch(&self) -> bool {
        self.all().any(|it| it.is_mismatch)
    }

    /// Whether the file follows Porcupine's key-value model, in which an absent key holds `""`.
    pub(super) fn is_empty_absent(&self, empty: Value) -> bool {
        let reads = || self.all().filter(|it| is_read(it.function) && !it.is_silent);
        // A recorder that writes null for an absent key does not need `""` for it.
        reads().any(|it| it.result.0 == empty) || !reads().any(|it| it.result.0 == Value::NIL)
    }

    /// If a cas from `""` succeeded although nobody writes `""`, it is the store's way to create a
    /// key. Makes every such cas expect an absent key, and returns whether it did.
    pub(super) fn create_from_empty(&mut self, empty: Value) -> bool {
        let is_from_empty = |it: &Operation| it.function == Function::Cas && it.request.0 == empty;
        let holds_empty = |it: &Operation| {
            it.request.1 == empty
                || it.result.0 == empty
                || it.request.0 == empty && !is_from_empty(it)
        };
        let creates = self.all().any(|it| is_from_empty(it) && it.outcome == EventType::Ok)
            && !self.all().any(holds_empty);
        for operation in self.batches.iter_mut().flatten().filter(|it| creates && is_from_empty(it))
        {
            operation.request.0 = Value::NIL;
        }
        creates
    }

    /// The times of all calls (side 0) or returns (side 1) in order, each with its batch and index.
    fn sorted(&self, side: usize) -> Vec<(u64, u32, u32)> {
        let mut times = Vec::with_capacity(self.count());
        for (operations, batch) in self.batches.iter().zip(0..) {
            let known = operations
                .iter()
                .zip(0..)
                .filter(|it| side == 0 || it.0.outcome != EventType::Info);
            times.extend(known.map(|(it, index)| (it.times[side], batch, index)));
        }
        times.par_sort_by_key(|it| it.0);
        times
    }

    /// The events in order. As in Porcupine, intervals are closed, so calls come before returns at
    /// equal times.
    pub(crate) fn into_events(mut self) -> impl Iterator<Item = CompactEvent> {
        let (calls, returns) = rayon::join(|| self.sorted(0), || self.sorted(1));
        let (mut calls, mut returns) =
            (calls.into_iter().peekable(), returns.into_iter().peekable());
        let numbers = self.all().filter(|it| it.client_kind == ClientKind::Number);
        let mut processes = Processes {
            last: numbers.map(|it| it.client).max().unwrap_or(u64::MAX),
            ..Processes::default()
        };
        // `json.Marshal` writes one line, so only an index can identify a record.
        let needs_index =
            self.all().zip(self.all().skip(1)).any(|(one, next)| one.lines[0] == next.lines[0]);
        std::iter::from_fn(move || {
            let call = calls.next_if(|call| returns.peek().is_none_or(|it| call.0 <= it.0));
            let (time, batch, index) = call.or_else(|| returns.next())?;
            let operation = &mut self.batches[batch as usize][index as usize];
            if call.is_some() {
                operation.client = processes.assign(operation);
            }
            let index = if needs_index { operation.row.into() } else { NONE };
            Some(operation.event(call.is_some(), if self.has_times { time } else { NONE }, index))
        })
    }
}

impl Operation {
    #[inline]
    fn event(&self, is_call: bool, time_ns: u64, index: u64) -> CompactEvent {
        let kind = if is_call { EventType::Invoke } else { self.outcome };
        let is_failure = kind == EventType::Fail;
        let (value, second) = match kind {
            EventType::Invoke => self.request,
            EventType::Ok => self.result,
            _ => NOTHING,
        };
        CompactEvent {
            process: self.client,
            time_ns,
            index,
            position: 0,
            line: self.lines[usize::from(!is_call)],
            column: 1,
            key: self.key,
            value,
            second,
            saw: if is_failure { self.result.0 } else { Value::UNTOLD },
            term: 0,
            node: NO_NODE,
            function: self.function,
            counting: self.counting,
            kind,
            has_error: is_failure && !self.is_mismatch && self.rule != Rule::PlainFailure,
            error_answer: match self.rule {
                Rule::MaybeAnswer(answer) if is_failure => Some(answer),
                Rule::PlainFailure if is_failure => ErrorAnswer::classify(self.function, b""),
                _ => None,
            },
            is_rejected: is_failure && self.is_mismatch,
            is_silent: self.is_silent && is_call != is_read(self.function),
        }
    }
}

/// Moves times that differ by less than a nanosecond apart, so that their order survives.
fn separate_fine_times(batches: &mut [Batch]) {
    if batches.iter().all(|it| it.fine_times.is_empty()) {
        return;
    }
    let mut times: Vec<(Time, &mut u64)> = Vec::new();
    for Batch { operations, fine_times, .. } in batches {
        let own = operations.iter_mut().flat_map(|it| &mut it.times).enumerate();
        times.extend(
            own.map(|(at, time)| ((*time, fine_times.get(&at).copied().unwrap_or(0)), time)),
        );
    }
    times.par_sort_unstable_by_key(|it| it.0);
    let (mut previous, mut assigned) = ((0, 0), 0);
    for (exact, time) in times {
        assigned = exact.0.max(assigned + u64::from(exact != previous));
        (previous, *time) = (exact, assigned);
    }
}

/// Gives each operation a process number, in the order of calls. A process has at most one open
/// operation, but Porcupine does not require that of a client. A client keeps its own number if
/// that is free, and otherwise gets an unused one. A record without a client belongs to no session,
/// so it also gets an unused number.
#[derive(Default)]
struct Processes {
    last: u64,
    named: HashMap<u64, u64>,
    busy_until: HashMap<u64, Option<u64>>,
}

impl Processes {
    #[inline]
    fn assign(&mut self, operation: &Operation) -> u64 {
        let mut unused = || {
            self.last = self.last.wrapping_add(1);
            self.last
        };
        let client = match operation.client_kind {
            ClientKind::Missing => return unused(),
            ClientKind::Number => operation.client,
            ClientKind::Name => *self.named.entry(operation.client).or_insert_with(&mut unused),
        };
        let until = self.busy_until.entry(client).or_default();
        if *until >= Some(operation.times[0]) {
            return unused();
        }
        *until =
            Some(if operation.outcome == EventType::Info { u64::MAX } else { operation.times[1] });
        client
    }
}
