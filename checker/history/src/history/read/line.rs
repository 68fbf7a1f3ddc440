//! Parses one chunk of a history into compact events.
//!
//! Chunks are parsed in parallel, so each has its own numbering of keys, nodes and table values.
//! [`super::assemble`] translates them.

use memchr::memchr;
use serde::Deserialize;
use serde_json::error::Category;
use serde_json::{Map, Value as Json};

use super::dialects::counting::Counting;
use super::dialects::failure::ErrorAnswer;
use super::dialects::groups::Labels;
use super::entry::{
    Entry, INITIAL, KeyEvidence, KeyLayout, annotation, is_acknowledgement, reveals_key_layout,
    takes_no_argument, word,
};
use super::error::{EventError, ParseError, ParseProblem};
use super::formats::comments::comment_length;
use super::formats::scan::{Fields, Scalar, StepPart, scan, scan_steps};
use super::memory::footprint::Table;
use super::unused::{Unused, UnusedInput};
use crate::error::without_location;
use crate::event::{Event, EventType};
use crate::history::custom::{self, CustomOperation};
use crate::history::operation::{Function, NO_NODE, OperationKind};
use crate::history::steps::{self, StepTable};
use crate::history::value::{Interner, Value, Values};

/// The two values of an event that carries no value.
pub(crate) const NOTHING: (Value, Value) = (Value::UNTOLD, Value::UNTOLD);

/// The key of a transaction's completion that has no steps.
pub(crate) const NO_KEY: u32 = u32::MAX;

/// Marks a number that the file does not provide.
pub(crate) const NONE: u64 = u64::MAX;

/// An event in about one cache line. Size matters because a million operations are two million
/// events, each written by one thread and read by another. Inside a chunk, all numbers, including
/// lines and positions, are relative to the chunk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CompactEvent {
    pub(crate) process: u64,
    pub(crate) time_ns: u64,
    /// The `index` field, or [`NONE`].
    pub(crate) index: u64,
    /// The position, from 1. With one event per line, it is the line number.
    pub(crate) position: u32,
    /// The line and the byte column at which the event starts, both from 1.
    pub(crate) line: u32,
    pub(crate) column: u32,
    pub(crate) key: u32,
    pub(crate) value: Value,
    pub(crate) second: Value,
    pub(crate) saw: Value,
    pub(crate) term: u32,
    pub(crate) node: u16,
    pub(crate) function: Function,
    pub(crate) counting: Option<Counting>,
    pub(crate) kind: EventType,
    pub(crate) has_error: bool,
    /// For a `fail`: the answer that its error appears to contain.
    pub(crate) error_answer: Option<ErrorAnswer>,
    /// The event explicitly says that a cas did not match.
    pub(crate) is_rejected: bool,
    /// The event should have a value, but the field is missing.
    pub(crate) is_silent: bool,
}

impl CompactEvent {
    #[inline]
    pub(crate) fn operation_kind(&self) -> OperationKind {
        OperationKind::from_marker(self.function, self.saw)
    }
}

/// A parse error with its line in the chunk and its column, both from 1.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct LineError {
    pub(crate) line: u32,
    pub(crate) column: u32,
    pub(crate) message: String,
}

#[derive(Clone, Debug)]
pub(crate) struct InitialValue {
    pub(crate) line: u32,
    pub(crate) key: String,
    pub(crate) value: Json,
}

#[derive(Debug, Default)]
pub(crate) struct Chunk {
    pub(crate) events: Vec<CompactEvent>,
    /// An index into `events`, with the session and the sequence number.
    pub(crate) commands: Vec<(u32, (u64, u64))>,
    pub(crate) nemesis: Vec<(u32, Event)>,
    pub(crate) initial: Vec<InitialValue>,
    pub(crate) keys: Interner,
    pub(crate) nodes: Interner,
    pub(crate) values: Values,
    pub(crate) steps: StepTable,
    /// The number of positions used, including blank lines.
    pub(crate) positions: u32,
    /// The line and column of the current event, if the file does not have one event per line.
    pub(crate) location: Option<(u32, u32)>,
    pub(crate) key_layout: KeyLayout,
    pub(crate) key_evidence: KeyEvidence,
    /// It is part of a log, and has the heading of Jepsen's analysis.
    pub(crate) has_analysis: bool,
    pub(crate) labels: Labels,
    /// See [`History::tree_bytes`](crate::history::History::tree_bytes).
    pub(crate) tree_bytes: usize,
    pub(crate) unused: UnusedInput,
    pub(crate) error: Option<LineError>,
}

impl Chunk {
    pub(crate) fn new(keys_are: KeyLayout) -> Chunk {
        Chunk { key_layout: keys_are, ..Chunk::default() }
    }

    /// The tables that grow with the length of the text.
    pub(crate) fn tables(&self) -> impl Iterator<Item = Table> {
        let own = [
            Table::from_vec(&self.events),
            Table::from_vec(&self.commands),
            Table::from_vec(&self.nemesis),
            Table::from_vec(&self.initial),
            Table::new::<[String; 3]>(self.labels.len(), self.labels.capacity()),
        ];
        let texts = self.keys.tables().into_iter().chain(self.values.0.tables());
        own.into_iter().chain(texts).chain(self.steps.tables())
    }

    /// The line and column of the current event.
    #[inline]
    fn current_location(&self) -> (u32, u32) {
        self.location.unwrap_or((self.positions, 1))
    }

    /// Counts a part of the current event or line as unused.
    #[cold]
    pub(crate) fn ignore(&mut self, what: Unused, name: &str) {
        self.unused.add(what, name, self.current_location().0);
    }

    /// Parses whole lines with `take`, and stops at the first error.
    pub(crate) fn from_lines(
        bytes: &[u8],
        keys: KeyLayout,
        take: impl Fn(&mut Chunk, &[u8]) -> Result<(), ParseError>,
    ) -> Chunk {
        let mut chunk = Chunk::new(keys);
        chunk.events.reserve(bytes.len() / 90);
        let mut rest = bytes;
        while !rest.is_empty() {
            let end = memchr(b'\n', rest).unwrap_or(rest.len());
            chunk.positions += 1;
            if let Err(ParseError { offset, problem }) = take(&mut chunk, &rest[..end]) {
                let column = u32::try_from(offset + 1).unwrap_or(u32::MAX);
                let message = problem.to_string();
                chunk.error = Some(LineError { line: chunk.positions, column, message });
                break;
            }
            rest = &rest[(end + 1).min(rest.len())..];
        }
        chunk
    }

    pub(crate) fn line(&mut self, line: &[u8]) -> Result<(), ParseError> {
        if steps::has_too_many_steps(line) {
            return Err(ParseProblem::TooManySteps.at(offset_of(line, "value")));
        }
        let mut fields = Fields::default();
        if scan(line, &mut fields).and_then(|()| self.add_scanned(&fields)).is_some()
            || line.trim_ascii().is_empty()
        {
            return Ok(());
        }
        if comment_length(line.trim_ascii_start()).is_some() {
            self.ignore(Unused::Comment, "");
            return Ok(());
        }
        if let Some(at) = long_number(line) {
            return Err(ParseProblem::LongInteger.at(at));
        }
        let entry = Entry::from_json(line).map_err(|error| match memchr(0, line) {
            Some(at) => ParseProblem::ZeroByte.at(at),
            None => json_error(line, &error),
        })?;
        self.entry(entry).map_err(|error| match error {
            EventError::NoFunction => missing_field(line, error.to_string()),
            _ => {
                let offset = offset_of(line, error.field());
                ParseProblem::Event(error).at(offset)
            }
        })
    }

    /// The fast path for a typical line. Returns `None` if the full parser is needed.
    #[inline]
    fn add_scanned(&mut self, fields: &Fields<'_>) -> Option<()> {
        let kind = EventType::of_word(fields.kind)?;
        fields.process?;
        if let Some(text) = fields.steps {
            return self.add_scanned_transaction(fields, kind, text);
        }
        let function = Function::from_name(fields.function)?;
        if self.key_layout == KeyLayout::InSteps && fields.key.is_none() {
            return None;
        }
        let is_list = matches!(fields.value, Some((_, Some(_))));
        let may_have_key =
            self.key_layout == KeyLayout::InValues || takes_no_argument(function, kind);
        if fields.key.is_none() && may_have_key && is_list {
            return None;
        }
        let (value, second) = self.scanned_value(function, kind, fields.value)?;
        let saw = match fields.saw {
            None => Value::UNTOLD,
            Some(saw)
                if (function, kind, fields.error) == (Function::Cas, EventType::Fail, b"") =>
            {
                self.scalar(saw)?
            }
            Some(_) => return None,
        };
        self.push(fields, (function, kind), [value, second, saw])?;
        self.key_evidence.plainly += u32::from(reveals_key_layout(function, kind));
        Some(())
    }

    fn add_scanned_transaction(
        &mut self,
        fields: &Fields<'_>,
        kind: EventType,
        text: &[u8],
    ) -> Option<()> {
        if fields.function == custom::NAME.as_bytes()
            || fields.key.is_some()
            || fields.saw.is_some()
        {
            return None;
        }
        if self.key_layout != KeyLayout::InSteps {
            // With several steps the file will be read again, so the event itself is not needed.
            let mut count = 0;
            scan_steps(text, |part| match part {
                StepPart::Step(name, ..) => steps::function(name).map(|_| count += 1),
                StepPart::Element(_) => Some(()),
            })?;
            return (count > 1).then(|| self.key_evidence.has_steps = true);
        }
        let scanned = scan_steps(text, |part| {
            match part {
                StepPart::Element(element) => {
                    let element = self.scalar(element)?;
                    self.steps.push_element(element);
                }
                StepPart::Step(name, key, value) => {
                    let function = steps::function(name)?;
                    let value = match (function, value) {
                        (Function::Read, None) => Value::UNTOLD,
                        (Function::Append, Some(Scalar::Null)) => return None,
                        _ => self.scalar(value?)?,
                    };
                    self.steps.push_step(function, self.keys.intern_bytes(key)?, value);
                }
            }
            Some(())
        });
        if scanned.is_none() {
            self.steps.discard();
            return None;
        }
        self.push_transaction(fields, kind).map(|_| ())
    }

    /// Adds a transaction whose steps are the open list of the step table.
    fn push_transaction(
        &mut self,
        fields: &Fields<'_>,
        kind: EventType,
    ) -> Option<&mut CompactEvent> {
        let list = self.steps.close();
        let steps = self.steps.steps(list);
        let is_read_only = steps.iter().all(|step| step.function == Function::Read);
        let key = match steps.first() {
            Some(step) => step.key,
            None if kind == EventType::Invoke => self.keys.intern(""),
            None => NO_KEY,
        };
        let function = if is_read_only { Function::Read } else { Function::Write };
        let values = [Value::UNTOLD, list, OperationKind::Transaction.marker()];
        self.push_at(key, fields, (function, kind), values)
    }

    /// Adds an event with its two values and the value that a rejected cas saw.
    #[inline]
    fn push(
        &mut self,
        fields: &Fields<'_>,
        what: (Function, EventType),
        values: [Value; 3],
    ) -> Option<&mut CompactEvent> {
        let key = self.keys.intern_bytes(fields.key.unwrap_or(b""))?;
        self.push_at(key, fields, what, values)
    }

    #[inline]
    fn push_at(
        &mut self,
        key: u32,
        fields: &Fields<'_>,
        (function, kind): (Function, EventType),
        [value, second, saw]: [Value; 3],
    ) -> Option<&mut CompactEvent> {
        let process = fields.process?;
        let node = match fields.node {
            // Nodes beyond the first 65,535 are not distinguished.
            Some(name) => u16::try_from(self.nodes.intern_bytes(name)?).unwrap_or(NO_NODE),
            None => NO_NODE,
        };
        let index = self.events.len() as u32;
        self.commands.extend(fields.command.map(|command| (index, command)));
        let (line, column) = self.current_location();
        self.key_evidence.has_invocation |= kind == EventType::Invoke;
        if !fields.error.is_empty() && matches!(kind, EventType::Invoke | EventType::Ok) {
            self.ignore(Unused::Error, "");
        }
        self.events.push(CompactEvent {
            process,
            time_ns: fields.time_ns.unwrap_or(NONE),
            index: fields.index.unwrap_or(NONE),
            position: self.positions,
            line,
            column,
            key,
            value,
            second,
            saw,
            term: u32::try_from(fields.term.unwrap_or(0)).unwrap_or(u32::MAX),
            node,
            function,
            counting: Counting::from_word(fields.function),
            kind,
            has_error: !fields.error.is_empty(),
            error_answer: match kind {
                EventType::Fail => ErrorAnswer::classify(function, fields.error),
                _ => None,
            },
            is_rejected: false,
            is_silent: false,
        });
        self.events.last_mut()
    }

    #[inline]
    fn scanned_value(
        &mut self,
        function: Function,
        kind: EventType,
        value: Option<(Scalar<'_>, Option<Scalar<'_>>)>,
    ) -> Option<(Value, Value)> {
        if !carries_value(function, kind) {
            return Some(NOTHING);
        }
        match (function, value) {
            (_, None | Some((Scalar::Null, None))) if is_mere_success(function, kind) => {
                Some(NOTHING)
            }
            (Function::Cas, Some((from, Some(to)))) => Some((self.scalar(from)?, self.scalar(to)?)),
            (Function::Cas | Function::Drain, _) => None,
            (Function::Contains, _) if kind == EventType::Ok => None,
            (_, Some((value, None))) => Some((self.scalar(value)?, Value::UNTOLD)),
            _ => None,
        }
    }

    #[inline]
    fn scalar(&mut self, scalar: Scalar<'_>) -> Option<Value> {
        match scalar {
            Scalar::Null => Some(Value::NIL),
            Scalar::Number(number) => Value::direct(number),
            Scalar::Text(text) => Some(self.values.intern_text(std::str::from_utf8(text).ok()?)),
        }
    }

    /// Validates and adds an event.
    pub(crate) fn entry(&mut self, mut event: Entry<'_>) -> Result<(), EventError> {
        let has_steps = self.key_layout == KeyLayout::InSteps;
        if event.process == "nemesis" && !event.f.is_empty() {
            self.key_evidence.is_ours |= matches!(&*event.f, "recording" | "phase" | "witness");
            let is_operation =
                event.is_transaction() || Function::from_name(event.f.as_bytes()).is_some();
            if is_operation && event.kind == EventType::Ok {
                self.ignore(Unused::Process, "nemesis");
            }
            self.nemesis.push((self.positions, event.into_nemesis_event()));
            return Ok(());
        }
        if event.may_have_unused_fields() && event.process.is_number() {
            event.unused_fields().for_each(|name| self.ignore(Unused::Field, name));
        }
        if event.f == custom::NAME && !event.process.is_string() {
            return self.custom(&event);
        }
        // A `fail` or an `info` need not repeat the steps.
        let is_bare = matches!(event.kind, EventType::Fail | EventType::Info)
            && event.key.is_none()
            && event.process.is_number();
        if has_steps && (event.is_transaction() || event.f.is_empty() || is_bare) {
            return self.transaction(event);
        }
        if event.is_transaction() {
            if event.f.is_empty() || !event.unwrap_transaction(&mut self.labels) {
                self.key_evidence.has_steps = true;
                return Err(EventError::UnexpectedTransaction);
            }
            self.key_evidence.has_unwrapped = true;
        }
        match (&event.process, Function::from_name(event.f.as_bytes())) {
            _ if event.f.is_empty() => Err(EventError::NoFunction),
            (Json::String(name), _) if name == INITIAL => self.initially(event),
            // A named process with only `info` events is another nemesis.
            (Json::String(_), None) if event.kind == EventType::Info => Ok(()),
            (Json::String(name), None) => {
                self.ignore(Unused::Process, name);
                Ok(())
            }
            (_, Some(_)) if has_steps && event.key.is_none() => {
                Err(EventError::NoKey(event.f.to_string()))
            }
            (_, function) => self.single_key(client(&event)?, function, event),
        }
    }

    fn transaction(&mut self, mut event: Entry<'_>) -> Result<(), EventError> {
        let (process, group) = (client(&event)?, event.take_group());
        let steps = event.value.as_ref().unwrap_or(&Json::Null);
        let key_number = |key: &Json| self.keys.intern(&group.key(key, &mut self.labels));
        match self.steps.parse(steps, key_number, &mut self.values) {
            Ok(()) => {}
            // The invocation says what the transaction tried to do.
            Err(_) if matches!(event.kind, EventType::Fail | EventType::Info) => {
                self.steps.discard()
            }
            Err(error) => return Err(EventError::Steps(error)),
        }
        let is_short = |step: &Json| step.as_array().is_some_and(|parts| parts.len() == 2);
        let is_silent = event.kind == EventType::Ok
            && steps.as_array().is_some_and(|it| it.iter().any(is_short));
        with_fields(&event, process, |fields| {
            self.push_transaction(fields, event.kind).map(|taken| taken.is_silent = is_silent)
        });
        Ok(())
    }

    fn custom(&mut self, event: &Entry<'_>) -> Result<(), EventError> {
        let (mut function, mut value) = (Function::Write, Value::UNTOLD);
        if matches!(event.kind, EventType::Invoke | EventType::Ok) {
            let json = event.value.as_ref().unwrap_or(&Json::Null);
            let custom = CustomOperation::deserialize(json).map_err(EventError::Custom)?;
            function = if custom.read_only { Function::Read } else { Function::Write };
            value = self.values.intern(&json.to_string().into());
        }
        let values = [value, Value::UNTOLD, OperationKind::Custom.marker()];
        with_fields(event, client(event)?, |fields| {
            self.push(fields, (function, event.kind), values);
        });
        Ok(())
    }

    fn single_key(
        &mut self,
        process: u64,
        function: Option<Function>,
        mut event: Entry<'_>,
    ) -> Result<(), EventError> {
        let function = function.ok_or_else(|| EventError::UnknownFunction(event.f.to_string()))?;
        self.key_evidence.count(function, &event);
        event.take_key(self.key_layout);
        if (function, event.kind, &event.value)
            == (Function::Cas, EventType::Ok, &Some(false.into()))
        {
            // The request succeeded, and its reply says that the comparison failed.
            (event.kind, event.rejected) = (EventType::Fail, Some(true));
        }
        // Only `add` needs an amount; `increment` implies 1.
        let has_value = event.kind == EventType::Ok && function.value_is_answer()
            || event.kind == EventType::Invoke && event.f == "add";
        let is_silent = has_value && event.value.is_none();
        let (value, second) = match &event.value {
            Some(value) => self.value(function, event.kind, value)?,
            // A write of null must be explicit.
            None if matches!(function, Function::Write | Function::Append) => NOTHING,
            None => self.value(function, event.kind, &Json::Null)?,
        };
        let saw = event.saw.as_ref().filter(|_| function == Function::Cas);
        let saw = saw.map_or(Value::UNTOLD, |seen| self.values.intern(&seen.is));
        with_fields(&event, process, |fields| {
            if let Some(taken) = self.push(fields, (function, event.kind), [value, second, saw]) {
                (taken.is_rejected, taken.is_silent) = (event.rejected == Some(true), is_silent);
                // It says that the cas failed for another reason than a mismatch.
                taken.has_error |= event.rejected == Some(false) && event.saw.is_none();
            }
        });
        Ok(())
    }

    fn initially(&mut self, mut event: Entry<'_>) -> Result<(), EventError> {
        event.take_key(self.key_layout);
        if event.f != INITIAL {
            return Err(EventError::NotInitial(event.f.to_string()));
        }
        let key = event.key.as_ref().map(word).unwrap_or_default().into_owned();
        let value = event.value.unwrap_or_default();
        self.initial.push(InitialValue { line: self.current_location().0, key, value });
        Ok(())
    }

    /// The two values that an event stores.
    pub(crate) fn value(
        &mut self,
        function: Function,
        kind: EventType,
        value: &Json,
    ) -> Result<(Value, Value), EventError> {
        if !carries_value(function, kind) {
            return Ok(NOTHING);
        }
        let needs = |expected| Err(EventError::Value { function, expected, value: value.clone() });
        let is_in = |is_in: bool| Value::direct(u64::from(is_in)).unwrap_or(Value::UNTOLD);
        let members = value.as_array().map(Vec::as_slice);
        match (function, members) {
            (Function::Cas, Some([from, to])) => {
                Ok((self.values.intern(from), self.values.intern(to)))
            }
            _ if value.is_null() && is_mere_success(function, kind) => Ok(NOTHING),
            (Function::Cas, _) if kind == EventType::Ok && is_acknowledgement(value) => Ok(NOTHING),
            (Function::Cas, _) => needs("value of [from, to]"),
            (Function::Contains, Some([element, Json::Bool(answer)])) => {
                Ok((self.values.intern(element), is_in(*answer)))
            }
            (Function::Contains, _) if kind == EventType::Ok => match value {
                // The element is taken from the invocation.
                Json::Bool(answer) => Ok((Value::UNTOLD, is_in(*answer))),
                _ => needs("value of [element, true or false]"),
            },
            (Function::Drain, Some(taken)) if taken.contains(&Json::Null) => {
                Err(EventError::DrainedNull(value.clone()))
            }
            // The drain returned no elements, or did not record them.
            (Function::Drain, Some([])) => Ok(NOTHING),
            (Function::Drain, None) if value.is_null() => Ok(NOTHING),
            (Function::Drain, None) => needs("list of the elements it took"),
            _ => Ok((self.values.intern(value), Value::UNTOLD)),
        }
    }
}

fn client(event: &Entry<'_>) -> Result<u64, EventError> {
    event.process.as_u64().ok_or_else(|| EventError::Process(event.process.clone()))
}

/// Calls `add` with the fields of a client's event, apart from its value.
fn with_fields<R>(event: &Entry<'_>, process: u64, add: impl FnOnce(&Fields<'_>) -> R) -> R {
    let (key, node) = (event.key.as_ref().map(word), event.node.as_ref().map(word));
    let error = event.error().map(word);
    add(&Fields {
        process: Some(process),
        function: event.f.as_bytes(),
        key: key.as_deref().map(str::as_bytes),
        time_ns: event.time_ns.or(event.time),
        index: event.index,
        error: error.as_deref().unwrap_or_default().as_bytes(),
        node: node.as_deref().map(str::as_bytes),
        term: annotation(event.term.as_ref()),
        command: annotation(event.command.as_ref()),
        ..Fields::default()
    })
}

/// Whether an event's value is meaningful. An invocation's value is, if the operation takes an
/// argument. An `ok`'s value is the result, or the value that was stored.
#[inline]
fn carries_value(function: Function, kind: EventType) -> bool {
    match kind {
        EventType::Invoke => {
            !matches!(function, Function::Read | Function::Dequeue | Function::Drain)
        }
        EventType::Ok => true,
        EventType::Fail | EventType::Info => false,
    }
}

/// Whether the event only confirms an update. Many clients record null as its value.
#[inline]
fn is_mere_success(function: Function, kind: EventType) -> bool {
    kind == EventType::Ok && !function.value_is_answer()
}

/// Converts a JSON error into a problem at an offset of the event.
fn json_error(event: &[u8], error: &serde_json::Error) -> ParseError {
    let message = without_location(error);
    let lines_before = event.split_inclusive(|&byte| byte == b'\n').take(error.line().max(1) - 1);
    let at = lines_before.map(<[u8]>::len).sum::<usize>() + error.column().max(1) - 1;
    match error.classify() {
        // The parser notices a missing field at the end of the event, but the start is more
        // helpful.
        Category::Data if message.starts_with("missing field") => missing_field(event, message),
        Category::Data => ParseProblem::NotEvent(message).at(at),
        _ => ParseProblem::NotJson(message).at(at),
    }
}

fn missing_field(event: &[u8], message: String) -> ParseError {
    let fields: Map<String, Json> = serde_json::from_slice(event).unwrap_or_default();
    let present = fields.into_iter().map(|(name, _)| name).collect();
    let begin = event.len() - event.trim_ascii_start().len();
    ParseProblem::MissingField { message, present }.at(begin)
}

/// The offset of an integer, outside strings, that does not fit in 64 bits.
fn long_number(line: &[u8]) -> Option<usize> {
    const DIGITS_MAX: usize = 20;
    let (mut in_string, mut is_escaped, mut digits) = (false, false, 0);
    // The extra byte terminates a number at the end of the line.
    for (at, &byte) in line.iter().chain(b" ").enumerate() {
        match byte {
            b'0'..=b'9' if !in_string => {
                digits += 1;
                continue;
            }
            _ if is_escaped => is_escaped = false,
            b'\\' if in_string => is_escaped = true,
            b'"' => in_string = !in_string,
            _ => {}
        }
        let before = at.checked_sub(digits + 1).map(|before| line[before]);
        let is_whole = !matches!(byte, b'.' | b'e' | b'E') && before != Some(b'.');
        let number = &line[at - digits..at];
        if digits > DIGITS_MAX - 1
            && is_whole
            && std::str::from_utf8(number).ok()?.parse::<u64>().is_err()
        {
            return Some(at - digits);
        }
        digits = 0;
    }
    None
}

/// The offset of a field in a valid JSON line, or 0 if it is not found.
fn offset_of(line: &[u8], field: &str) -> usize {
    memchr::memmem::find(line, format!("\"{field}\"").as_bytes()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Chunk {
        Chunk::from_lines(text.as_bytes(), KeyLayout::Unsure, Chunk::line)
    }

    fn error(text: &str) -> LineError {
        parse(text).error.expect("a bad line")
    }

    #[test]
    fn the_fast_and_the_careful_path_agree() {
        let usual = r#"{"process":3,"type":"fail","f":"cas","key":"k","value":["a",4294967296],"time_ns":5,"saw":{"is":null},"node":"n1","term":2,"command":[1,2]}"#;
        let odd = usual.replace("\"k\"", "\"\\u006b\"");
        assert!(scan(odd.as_bytes(), &mut Fields::default()).is_none());
        let (fast, careful) = (parse(usual), parse(&odd));
        assert_eq!(format!("{:?}", fast.events), format!("{:?}", careful.events));
        assert_eq!(fast.commands, careful.commands);
        assert_eq!(fast.keys.text(0), careful.keys.text(0));
    }

    #[test]
    fn errors_give_line_column_and_the_expected_form() {
        let good = r#"{"process":3,"type":"invoke","f":"read","key":"k","value":null,"time_ns":1}"#;
        let bad = error(&format!("{good}\n\n{{\"process\":3,"));
        assert_eq!((bad.line, bad.column), (3, 13));
        assert!(bad.message.starts_with("not JSON: EOF while parsing"), "{}", bad.message);

        let bad = error(&good.replace("invoke", "started"));
        assert!(bad.message.contains("unknown variant `started`, expected one of `invoke`"));
        let bad = error(&good.replace("read", "nap"));
        assert_eq!(bad.column, 30);
        assert!(bad.message.starts_with("unknown operation `nap`; expected one of read, write"));
        let bad = error(&good.replace("read", "cas"));
        assert!(bad.message.contains("cas needs a value of [from, to], not null"));
    }

    #[test]
    fn the_nemesis_is_kept_apart() {
        let line = r#"{"process":"nemesis","type":"info","f":"phase","value":{"name":"faults"},"time_ns":9}"#;
        let chunk = parse(line);
        assert!(chunk.events.is_empty());
        assert_eq!(chunk.nemesis[0].1.f, "phase");
    }
}
