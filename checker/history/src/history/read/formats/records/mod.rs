//! Reads histories that have one record per operation, like Porcupine's `Operation`:
//!
//! ```json
//! {"client": 0, "call": 10, "return": 25, "input": {"op": "put", "key": "k", "value": 1}}
//! {"client": 1, "call": 30, "return": 41, "input": {"op": "get", "key": "k"}, "output": 1}
//! ```
//!
//! Each record becomes an invocation and a completion. As in Porcupine, only the timestamps order
//! the operations, and intervals are closed. Porcupine leaves the form of `input` and `output` to
//! its users: [`key_value`] reads the common forms, [`etcd`] those of etcd's robustness tests, and
//! [`versioned_put`] those of MIT's 6.5840 labs.

mod etcd;
mod key_value;
mod versioned_put;

use std::collections::{BTreeMap, HashMap};
use std::io;

use serde_json::Value as Json;

use super::detect::{LineCounter, length};
use crate::error::without_location;
use crate::event::{EventType, ObservedValue};
use crate::history::read::entry::{Entry, KeyLayout};
use crate::history::read::line::{Chunk, CompactEvent, LineError};
use crate::history::read::memory::Memory;
use crate::history::read::memory::footprint::{self, PARSED_FACTOR};
use crate::history::read::unused::Unused;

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
    /// The fields that have a value but no effect.
    unused: Vec<String>,
}

impl Translated {
    fn new(function: &str, key: Option<Json>, request: Option<Json>) -> Translated {
        let (function, outcome) = (function.to_owned(), EventType::Ok);
        let (result, error, saw, unused) = Default::default();
        Translated { function, key, request, outcome, result, error, saw, unused }
    }
}

struct Interval {
    /// A number, a name, or null.
    client: Json,
    call: u64,
    /// `None` if the operation never returned.
    returned: Option<u64>,
    /// The line and column of the record.
    location: (u32, u32),
}

/// The events of a file of records, and how they were interpreted.
pub(crate) struct Parsed {
    pub(crate) chunk: Chunk,
    pub(crate) notes: Vec<String>,
    /// The file follows Porcupine's key-value model, in which a missing key reads as `""`.
    pub(crate) is_empty_absent: bool,
}

/// Whether a JSON text begins with a record rather than an event.
pub(crate) fn is_record(start: &[u8]) -> bool {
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

/// Fails only for lack of memory. An invalid record becomes the error of the chunk.
pub(crate) fn parse(text: &[u8], memory: &Memory) -> io::Result<Parsed> {
    let mut parsed =
        Parsed { chunk: Chunk::new(KeyLayout::Apart), notes: Vec::new(), is_empty_absent: false };
    match read(text, memory, &mut parsed) {
        Ok(()) => {}
        Err(RecordError::Memory(error)) => return Err(error),
        Err(RecordError::Invalid(error)) => {
            parsed.chunk = Chunk::new(KeyLayout::Apart);
            parsed.chunk.error = Some(error);
        }
    }
    Ok(parsed)
}

enum RecordError {
    Invalid(LineError),
    Memory(io::Error),
}

impl RecordError {
    /// The error for the invalid record at this line and column.
    fn invalid((line, column): (u32, u32), error: impl std::error::Error) -> Self {
        RecordError::Invalid(LineError { line, column, message: error.to_string() })
    }
}

/// Why a text is not a record.
#[derive(Debug, thiserror::Error)]
enum MalformedRecord {
    #[error("invalid JSON in this record: {}", without_location(.0))]
    Json(serde_json::Error),
    #[error("expected a record with the fields call, return, input and output")]
    MissingFields,
    #[error("{field} must be a non-negative integer, not {value}")]
    Timestamp { field: &'static str, value: Json },
    #[error("this operation returns at {returned}, before its call at {call}")]
    ReturnBeforeCall { call: u64, returned: u64 },
    #[error("a record cannot hold a transaction; write it as an `invoke` event and an `ok` event")]
    Transaction,
}

fn read(text: &[u8], memory: &Memory, parsed: &mut Parsed) -> Result<(), RecordError> {
    let reserve = |bytes| memory.reserve(bytes).map(drop).map_err(RecordError::Memory);
    let records = || {
        let mut counter = LineCounter::new(text);
        objects(text).map(move |(at, object)| {
            let location = counter.locate(at);
            // Translating a record copies parts of its tree.
            reserve(PARSED_FACTOR * object.len() + 2 * footprint::tree_bytes(object, b"\0", b','))?;
            split(object, location).map_err(|error| RecordError::invalid(location, error))
        })
    };
    // The meaning of a record can depend on the others, so the text is parsed twice. That takes
    // much less memory than keeping every record as a JSON tree.
    let mut conventions = key_value::Conventions::default();
    let (mut is_etcd, mut count) = (false, 0);
    for record in records() {
        let (_, record) = record?;
        (is_etcd, count) = (is_etcd || etcd::is_request(&record.input), count + 1);
        conventions.observe(record);
    }
    let mut versions = conventions.has_versioned_puts().then(versioned_put::Versions::default);
    if let Some(versions) = &mut versions {
        reserve(count * VERSION_BYTES + text.len())?;
        for record in records() {
            let (interval, record) = record?;
            versions.observe(record, interval.returned.is_some());
        }
    }
    // The table is only touched as it fills, so until then a cgroup does not count it.
    let table = memory.reserve(count * size_of::<(Interval, Translated)>());
    let (table, mut operations) = (table.map_err(RecordError::Memory)?, Vec::with_capacity(count));
    for record in records() {
        let (interval, record) = record?;
        let (location, unused) = (interval.location, &mut parsed.chunk.unused);
        if is_etcd && let Some(request) = etcd::ignored(&record.input) {
            unused.add(Unused::Request, request, location.0);
            continue;
        }
        let mut translated = match &versions {
            _ if is_etcd => {
                etcd::translate(&record).map_err(|it| RecordError::invalid(location, it))?
            }
            Some(versions) => versions
                .translate(record, interval.returned.is_some())
                .map_err(|it| RecordError::invalid(location, it))?,
            None => {
                conventions.translate(record).map_err(|it| RecordError::invalid(location, it))?
            }
        };
        for name in std::mem::take(&mut translated.unused) {
            unused.add(Unused::Field, &name, location.0);
        }
        operations.push((interval, translated));
    }
    drop(table);
    parsed.is_empty_absent = !is_etcd && conventions.is_empty_absent();
    parsed.notes = if is_etcd { vec![etcd::NOTE.to_owned()] } else { conventions.notes() };
    parsed.notes.extend(versions.map(|_| versioned_put::NOTE.to_owned()));
    reserve(count * EVENTS_BYTES + text.len())?;
    add_events(&mut parsed.chunk, operations)
}

/// The memory for one version of a key, in a hash table that is growing.
const VERSION_BYTES: usize = 256;
/// The memory for the two events of a record, and for putting them in order.
const EVENTS_BYTES: usize = 2 * size_of::<CompactEvent>() + 128;

fn split(object: &[u8], location: (u32, u32)) -> Result<(Interval, Record), MalformedRecord> {
    let json = serde_json::from_slice(object).map_err(MalformedRecord::Json)?;
    let mut rest = Object::new(json);
    let (Some(call), Some(input)) = (rest.take(&["call"]), rest.take(&["input"])) else {
        return Err(MalformedRecord::MissingFields);
    };
    let timestamp = |field, json: &Json| {
        json.as_u64().ok_or_else(|| MalformedRecord::Timestamp { field, value: json.clone() })
    };
    let call = timestamp("call", &call)?;
    let returned = match rest.take(&["return", "ret"]).unwrap_or_default() {
        Json::Null => None,
        json if json == -1 || json == 0 && call > 0 => None,
        json => Some(timestamp("return", &json)?).filter(|&at| at < i64::MAX as u64),
    };
    if let Some(returned) = returned.filter(|&returned| returned < call) {
        return Err(MalformedRecord::ReturnBeforeCall { call, returned });
    }
    let client = rest.take(&["clientid", "client", "process"]).unwrap_or_default();
    let output = rest.take(&["output"]).unwrap_or_default();
    let interval = Interval { client, call, returned, location };
    Ok((interval, Record { input, output, rest }))
}

/// Adds the events of all operations in time order, with calls before returns at equal times.
fn add_events(
    chunk: &mut Chunk,
    mut operations: Vec<(Interval, Translated)>,
) -> Result<(), RecordError> {
    operations.sort_unstable_by_key(|(interval, _)| (interval.call, interval.location));
    let mut events = Vec::with_capacity(2 * operations.len());
    for (index, (interval, operation)) in operations.iter_mut().enumerate() {
        interval.returned = interval.returned.filter(|_| operation.outcome != EventType::Info);
        events.push((interval.call, false, index));
        events.extend(interval.returned.map(|time| (time, true, index)));
    }
    events.sort_unstable();
    chunk.events.reserve(events.len());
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
            entry.rejected =
                (entry.kind == EventType::Fail && entry.error.is_none()).then_some(true);
        }
        if entry.is_transaction() {
            return Err(RecordError::invalid(interval.location, MalformedRecord::Transaction));
        }
        chunk.positions += 1;
        chunk.location = Some(interval.location);
        chunk.entry(entry).map_err(|error| RecordError::invalid(interval.location, error))?;
    }
    Ok(())
}

/// Gives each operation a process number; `intervals` is ordered by call. A process has at most one
/// open operation, but Porcupine does not require that of a client. A client keeps its own number
/// if that is free, and otherwise gets an unused one. A record without a client belongs to no
/// session, so it also gets an unused number.
fn assign_processes<'a>(intervals: impl Iterator<Item = &'a Interval> + Clone) -> Vec<u64> {
    let highest = intervals.clone().filter_map(|it| it.client.as_u64()).max();
    let mut next = highest.map_or(0, |highest| highest.wrapping_add(1));
    let mut unused = move || {
        next = next.wrapping_add(1);
        next.wrapping_sub(1)
    };
    let mut named: HashMap<&Json, u64> = HashMap::new();
    let mut busy_until: HashMap<u64, u64> = HashMap::new();
    let assign = |interval: &'a Interval| {
        let client = match interval.client.as_u64() {
            Some(number) => number,
            None if interval.client.is_null() => return unused(),
            None => *named.entry(&interval.client).or_insert_with(&mut unused),
        };
        if busy_until.get(&client).is_some_and(|&until| until >= interval.call) {
            return unused();
        }
        busy_until.insert(client, interval.returned.unwrap_or(u64::MAX));
        client
    };
    intervals.map(assign).collect()
}
