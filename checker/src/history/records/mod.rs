//! Reads histories that have one record per operation, like Porcupine's `Operation`:
//!
//! ```json
//! {"client": 0, "call": 10, "return": 25, "input": {"op": "put", "key": "k", "value": 1}}
//! {"client": 1, "call": 30, "return": 41, "input": {"op": "get", "key": "k"}, "output": 1}
//! ```
//!
//! Each record becomes an invocation and a completion. As in Porcupine, only the timestamps order
//! the operations, and intervals are closed. Porcupine leaves the form of `input` and `output` to
//! its users: [`key_value`] reads the common forms, and [`etcd`] those of etcd's robustness tests.

mod etcd;
mod key_value;

use std::collections::{BTreeMap, HashMap};

use serde_json::Value as Json;

use super::detect::{LineCounter, length};
use super::entry::{Entry, KeyLayout};
use super::line::{Chunk, LineError};
use crate::error::without_place;
use crate::event::{EventType, ObservedValue};

/// The fields of a JSON object. Names are in lower case, without `_` and `-`.
struct Object(BTreeMap<String, Json>);

impl Object {
    fn new(json: Json) -> Object {
        let fields = if let Json::Object(fields) = json { fields } else { Default::default() };
        let plain =
            |(name, value): (String, Json)| (name.to_lowercase().replace(['_', '-'], ""), value);
        Object(fields.into_iter().map(plain).collect())
    }

    /// Removes and returns the first field that has one of these names.
    fn take(&mut self, names: &[&str]) -> Option<Json> {
        names.iter().find_map(|name| self.0.remove(*name))
    }
}

/// A record with its input and output still uninterpreted.
struct Record {
    input: Json,
    output: Json,
    /// The fields other than client, call, return, input and output.
    rest: Object,
}

/// The request and the result of an operation, in the terms of our own format.
struct Translated {
    function: String,
    key: Option<Json>,
    request: Option<Json>,
    outcome: EventType,
    result: Option<Json>,
    error: Option<Json>,
    saw: Option<Json>,
}

impl Translated {
    fn new(function: &str, key: Option<Json>, request: Option<Json>) -> Translated {
        let (function, outcome) = (function.to_owned(), EventType::Ok);
        Translated { function, key, request, outcome, result: None, error: None, saw: None }
    }
}

#[derive(Clone, Copy)]
struct Interval {
    client: u64,
    call: u64,
    /// `None` if the operation never returned.
    returned: Option<u64>,
    /// The line and column of the record.
    place: (u32, u32),
}

/// The events of a file of records, and how they were interpreted.
pub(super) struct Parsed {
    pub(super) chunk: Chunk,
    pub(super) notes: Vec<String>,
    /// The file follows Porcupine's key-value model, in which a missing key reads as `""`.
    pub(super) is_empty_absent: bool,
}

/// Whether a JSON text begins with a record rather than an event.
pub(super) fn is_record(start: &[u8]) -> bool {
    objects(start).next().and_then(|(_, text)| serde_json::from_slice(text).ok()).is_some_and(
        |json| {
            let has = |object: &Object, name: &str| object.0.contains_key(name);
            let object = Object::new(json);
            has(&object, "call")
                && has(&object, "input")
                && !(has(&object, "f") && has(&object, "type"))
        },
    )
}

/// The top-level objects of a text with their offsets, whether or not they are in an array.
fn objects(text: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    let mut end = 0;
    std::iter::from_fn(move || {
        let is_separator = |byte: &u8| byte.is_ascii_whitespace() || b"[],".contains(byte);
        let start = end + text[end..].iter().position(|byte| !is_separator(byte))?;
        end = length(&text[start..]).map_or(text.len(), |length| start + length);
        Some((start, &text[start..end]))
    })
}

pub(super) fn parse(text: &[u8]) -> Parsed {
    let mut parsed =
        Parsed { chunk: Chunk::new(KeyLayout::Apart), notes: Vec::new(), is_empty_absent: false };
    if let Err(((line, column), message)) = read(text, &mut parsed) {
        parsed.chunk = Chunk::new(KeyLayout::Apart);
        parsed.chunk.error = Some(LineError { line, column, message });
    }
    parsed
}

/// An error message with the line and column of its record.
type RecordError = ((u32, u32), String);

fn read(text: &[u8], parsed: &mut Parsed) -> Result<(), RecordError> {
    let records = || {
        let mut places = LineCounter::new(text);
        objects(text).map(move |(at, object)| {
            let place = places.locate(at);
            split(object, place).map_err(|message| (place, message))
        })
    };
    // The meaning of a record can depend on the others, so the text is parsed twice. That takes
    // much less memory than keeping every record as a JSON tree.
    let mut conventions = key_value::Conventions::default();
    let mut is_etcd = false;
    for record in records() {
        let (_, record) = record?;
        is_etcd |= etcd::is_request(&record.input);
        conventions.observe(record);
    }
    let mut operations = Vec::new();
    for record in records() {
        let (interval, record) = record?;
        let translated = match is_etcd {
            true => etcd::translate(&record),
            false => conventions.translate(record).map(Some),
        };
        let translated = translated.map_err(|message| (interval.place, message))?;
        operations.extend(translated.map(|translated| (interval, translated)));
    }
    parsed.is_empty_absent = !is_etcd && conventions.is_empty_absent();
    parsed.notes = if is_etcd { vec![etcd::NOTE.to_owned()] } else { conventions.notes() };
    add_events(&mut parsed.chunk, operations)
}

fn split(object: &[u8], place: (u32, u32)) -> Result<(Interval, Record), String> {
    let json = serde_json::from_slice(object)
        .map_err(|error| format!("invalid JSON in this record: {}", without_place(&error)))?;
    let mut rest = Object::new(json);
    let (Some(call), Some(input)) = (rest.take(&["call"]), rest.take(&["input"])) else {
        return Err("expected a record with the fields call, return, input and output".to_owned());
    };
    let timestamp = |name: &str, json: &Json| {
        json.as_u64().ok_or_else(|| format!("{name} must be a non-negative integer, not {json}"))
    };
    let call = timestamp("call", &call)?;
    let returned = match rest.take(&["return", "ret"]).unwrap_or_default() {
        Json::Null => None,
        json if json == -1 || json == 0 && call > 0 => None,
        json => Some(timestamp("return", &json)?).filter(|&at| at < i64::MAX as u64),
    };
    if let Some(returned) = returned.filter(|&returned| returned < call) {
        return Err(format!("this operation returns at {returned}, before its call at {call}"));
    }
    let client = rest.take(&["clientid", "client", "process"]).and_then(|it| it.as_u64());
    let output = rest.take(&["output"]).unwrap_or_default();
    let interval = Interval { client: client.unwrap_or(0), call, returned, place };
    Ok((interval, Record { input, output, rest }))
}

/// Adds the events of all operations in time order, with calls before returns at equal times.
fn add_events(
    chunk: &mut Chunk,
    mut operations: Vec<(Interval, Translated)>,
) -> Result<(), RecordError> {
    operations.sort_by_key(|(interval, _)| interval.call);
    let mut events = Vec::with_capacity(2 * operations.len());
    for (index, (interval, operation)) in operations.iter_mut().enumerate() {
        interval.returned = interval.returned.filter(|_| operation.outcome != EventType::Info);
        events.push((interval.call, false, index));
        events.extend(interval.returned.map(|time| (time, true, index)));
    }
    events.sort_unstable();
    let processes = assign_processes(operations.iter().map(|(interval, _)| interval));
    for (time, is_return, index) in events {
        let (interval, operation) = &mut operations[index];
        let mut entry = Entry {
            process: processes[index].into(),
            kind: EventType::Invoke,
            f: operation.function.as_str().into(),
            key: operation.key.clone(),
            value: operation.request.take(),
            time_ns: Some(time),
            ..Entry::default()
        };
        if is_return {
            (entry.kind, entry.error) = (operation.outcome, operation.error.take());
            entry.value = operation.result.take();
            entry.saw = operation.saw.take().map(|is| ObservedValue { is });
            entry.rejected = Some(true);
        }
        chunk.positions += 1;
        chunk.place = Some(interval.place);
        chunk.entry(entry).map_err(|(_, message)| (interval.place, message))?;
    }
    Ok(())
}

/// Gives each operation a process number; `intervals` is ordered by call. A process has at most one
/// open operation, but Porcupine does not require that of a client. A client keeps its own number
/// if that is free, and otherwise gets an unused one.
fn assign_processes<'a>(intervals: impl Iterator<Item = &'a Interval> + Clone) -> Vec<u64> {
    let mut unused = intervals.clone().map(|it| it.client).max().unwrap_or(0);
    let mut busy_until: HashMap<u64, u64> = HashMap::new();
    let assign = |interval: &Interval| {
        if busy_until.get(&interval.client).is_some_and(|&until| until >= interval.call) {
            unused = unused.wrapping_add(1);
            return unused;
        }
        busy_until.insert(interval.client, interval.returned.unwrap_or(u64::MAX));
        interval.client
    };
    intervals.map(assign).collect()
}
