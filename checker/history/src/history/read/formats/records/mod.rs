//! Reads JSON histories whose fields are not ours, such as Porcupine's `Operation`:
//!
//! ```json
//! {"client": 0, "call": 10, "return": 25, "input": {"op": "put", "key": "k", "value": 1}}
//! {"client": 1, "call": 30, "return": 41, "input": {"op": "get", "key": "k"}, "output": 1}
//! ```
//!
//! Every recorder has its own names, so there is one reader, and a [`Mapping`] says what the
//! fields mean. It works in four steps:
//!
//! 1. [`table`] splits the text into fields, and [`pairs`] joins call and return events.
//! 2. [`draft`] and [`infer`] complete the user's mapping, from [`names`] and from a [`survey`].
//! 3. [`view`] applies the mapping, and [`translate`] finds each request and reply. [`etcd`] and
//!    [`versioned_put`] do that for two data models that are not plain registers.
//! 4. [`operations`] classifies the replies and orders the events.

mod draft;
mod error;
mod etcd;
mod infer;
mod json;
pub(crate) mod mapping;
mod names;
mod operations;
pub(crate) mod origins;
mod pairs;
mod reply;
mod survey;
mod table;
mod time;
mod translate;
mod versioned_put;
mod view;

use std::io;

use rayon::prelude::*;

use super::comments::after_comments;
use super::detect::LineCounter;
use crate::history::Previous;
use crate::history::read::entry::is_known;
use crate::history::read::line::{Chunk, LineError};
use crate::history::read::memory::{Memory, footprint};
use crate::history::read::unused::{Unused, UnusedInput};
use crate::history::shell_word;
use draft::Draft;
use error::{Problem, RecordError};
use mapping::{Mapping, PLACEHOLDER, Role, normalized};
use operations::{BATCH_RECORDS, Batch, Operation, Operations};
use origins::Origins;
use pairs::Record;
use survey::Group;
use table::{Field, Table, is_same};
use translate::{Translator, has_found_flag};
use versioned_put::Versions;
use view::{View, Viewer};

/// The most problems that an error lists.
const PROBLEMS_MAX: usize = 12;

/// A flag that is never true leaves no trace in a file that omits false flags.
const ALWAYS_SWAPS: &str = "every cas that was served counts as swapped. If the recorder omits a \
    false flag for that, name it with --map swapped=FIELD";

/// The operations of a file, and how they were interpreted.
pub(crate) struct Parsed {
    pub(crate) operations: Operations,
    /// Has the keys, the values and the unused input, but no events.
    pub(crate) tables: Chunk,
    /// Its text is still empty.
    pub(crate) origins: Origins,
    pub(crate) previous: Vec<Previous>,
    pub(crate) notes: Vec<String>,
    /// The file follows Porcupine's key-value model, in which a missing key reads as `""`.
    pub(crate) is_empty_absent: bool,
    /// The recorder marks a mismatch, so a cas that merely failed is not one.
    pub(crate) marks_mismatches: bool,
}

pub(crate) enum Refusal {
    Memory(io::Error),
    /// Has the suggested mapping, if it is complete.
    Invalid(LineError, Option<Mapping>),
}

/// Whether a JSON text needs a mapping, judging by its first object.
pub(crate) fn is_foreign(start: &[u8]) -> bool {
    let mut start = after_comments(start);
    while let [b'[' | b']' | b',', rest @ ..] = start {
        start = after_comments(rest);
    }
    let members = json::members(start);
    let get = |name| members.iter().find(|it| it.0 == name).map(|it| it.1);
    let has = |name| members.iter().any(|it| normalized(&it.0) == name);
    // A transaction needs no `f`.
    let has_operation =
        get("f").is_some() || get("value").is_some_and(|it| it.starts_with('[')) && !has("op");
    // An `invoke` with an `f` is meant as our format, so its error should name what is missing.
    let is_invocation = get("type") == Some("\"invoke\"") && get("f").is_some();
    // Our fields may follow a value that is too long to see its end.
    let is_ours =
        get("process").and(get("type")).is_some() && has_operation || get("value") == Some("");
    let is_other_time = |it: &str| it.contains(['.', ':']) && time::is_time(&json::unquoted(it));
    has("call") && has("input") && !(has("f") && has("type"))
        || !is_ours && !is_invocation && members.iter().any(|it| !is_known(&it.0))
        || get("time").is_some_and(is_other_time)
}

/// The last lines of an error that a mapping can fix.
pub(crate) fn suggestion(mapping: &Mapping) -> String {
    let advice = if is_complete(mapping) { "" } else { "replace each ?, " };
    format!(
        "\n  help: this mapping is a guess. Compare it with your recorder, {advice}and add it to the command:\n    {}",
        option(mapping)
    )
}

fn is_complete(mapping: &Mapping) -> bool {
    mapping
        .fields
        .iter()
        .map(|it| &it.1)
        .chain(mapping.words.iter().map(|it| &it.2))
        .all(|it| it != PLACEHOLDER)
}

fn option(mapping: &Mapping) -> String {
    format!("--map {}", shell_word(&mapping.to_string()))
}

pub(crate) fn parse(text: &[u8], given: &Mapping, memory: &Memory) -> Result<Parsed, Refusal> {
    let table = Table::read(text, given, memory).map_err(|it| refusal(text, it, None))?;
    let mut draft = Draft::new(&table, given).map_err(|it| refusal(text, it, None))?;
    read(&mut draft, memory).map_err(|it| refusal(text, it, Some(draft)))
}

/// Words an error, with the other doubts and the mapping so far.
fn refusal(text: &[u8], error: RecordError, draft: Option<Draft<'_>>) -> Refusal {
    let locate = |offset| LineCounter::new(text).locate(offset);
    let ((line, column), mut message) = (locate(error.offset), error.problem.to_string());
    let mut suggested = None;
    match (*error.problem, draft) {
        (Problem::Memory(error), _) => return Refusal::Memory(error),
        (Problem::Etcd(_), _) | (_, None) => {}
        (Problem::Doubts, Some(draft)) => {
            message = draft.doubts[0].problem.to_string();
            for doubt in draft.doubts.iter().take(PROBLEMS_MAX).skip(1) {
                message += &format!("\n  line {}: {}", locate(doubt.offset).0, doubt.problem);
            }
            message += &suggestion(&draft.mapping);
            suggested = Some(draft.mapping).filter(is_complete);
        }
        (_, Some(draft)) => {
            message += &format!("\n  the file was read with {}", option(&draft.mapping))
        }
    }
    Refusal::Invalid(LineError { line, column, message }, suggested)
}

fn read(draft: &mut Draft<'_>, memory: &Memory) -> Result<Parsed, RecordError> {
    let table = draft.table;
    pairs::find_event_field(draft);
    draft.assign_by_name();
    drop(memory.reserve(2 * table.len * size_of::<Record<'_>>())?);
    let (records, mut unused) = pairs::records(draft)?;
    unused.absorb(&table.unused, 0);
    let mut batches = if let Some(columns) = etcd::columns(table) {
        draft.notes.push(etcd::NOTE.to_owned());
        let viewer = Viewer::new(draft);
        let roles = viewer.roles(!(Role::Call.bit() | Role::Return.bit() | Role::Client.bit()));
        in_batches(table, &records, memory, |batch, view| {
            viewer.fill(view, &roles)?;
            etcd::add(batch, view, columns).map_err(|it| it.at(view.record.call.offset()))
        })?
    } else {
        let groups = infer::complete(draft, &records, &mut unused)?;
        if let Some(first) = draft.doubts.first() {
            return Err(Problem::Doubts.at(first.offset));
        }
        if draft.mapping != *draft.given {
            draft.notes.push(format!("the file was read with {}", option(&draft.mapping)));
        }
        draft.notes.extend(draft.has(Role::Version).then(|| versioned_put::NOTE.to_owned()));
        translate_all(draft, &groups, &records, &mut unused, memory)?
    };
    let sizes = batches.iter().flat_map(|it| it.tables.tables()).map(|it| it.used);
    let _joining =
        memory.reserve(3 * sizes.sum::<usize>() + records.len() * size_of::<Operation>())?;
    let mut tables = Chunk { unused, ..Chunk::default() };
    let origins = batches.iter_mut().map(|it| std::mem::take(&mut it.origins)).collect();
    let origins = Origins { text: Vec::new(), mapping: draft.mapping.clone(), batches: origins };
    let previous = batches.iter_mut().flat_map(|it| it.previous.drain(..)).collect();
    let mut operations = Operations::new(batches, &mut tables, draft.has(Role::Call));
    let mut notes = std::mem::take(&mut draft.notes);
    let empty = tables.values.find_text("\"\"").filter(|_| etcd::columns(table).is_none());
    let is_empty_absent =
        !has_found_flag(draft) && empty.is_some_and(|it| operations.is_empty_absent(it));
    if !is_empty_absent && empty.is_some_and(|it| operations.create_from_empty(it)) {
        notes.push(
            "a cas from \"\" was read as a cas of an absent key, because no operation writes \"\""
                .to_owned(),
        );
    }
    let has_own_flag = draft.columns(Role::Swapped).iter().any(|&it| !draft.is(it, Role::Ok));
    let has_own_flag = has_own_flag || draft.mapping.has(Role::Mismatch);
    if !has_own_flag && !draft.has(Role::Version) && operations.always_swaps() {
        notes.push(ALWAYS_SWAPS.to_owned());
    }
    let marks_mismatches =
        draft.has(Role::Swapped) || draft.mapping.has(Role::Mismatch) || operations.has_mismatch();
    Ok(Parsed { operations, tables, origins, previous, notes, is_empty_absent, marks_mismatches })
}

fn translate_all<'a>(
    draft: &'a Draft<'a>,
    groups: &'a [Group<'a>],
    records: &[Record<'a>],
    unused: &mut UnusedInput,
    memory: &Memory,
) -> Result<Vec<Batch>, RecordError> {
    let viewer = Viewer::new(draft);
    let translators: Vec<_> =
        groups.iter().map(|it| Translator::new(&viewer, groups, it)).collect();
    translators.iter().flatten().for_each(|it| it.count_unused(unused));
    let word = |view: &View<'a>| draft.field(view.record.call, Role::Op).map_or("", Field::word);
    let find = |word| translators[groups.iter().position(|it| is_same(it.word, word))?].as_ref();
    let mut versions = draft.has(Role::Version).then(|| Versions::new(draft.table));
    if let Some(versions) = &mut versions {
        let _reserved = memory.reserve(records.len() * versioned_put::VERSION_BYTES)?;
        for mut view in records.iter().copied().map(View::new) {
            let Some(translator) = find(word(&view)) else { continue };
            viewer.fill(&mut view, &translator.roles)?;
            versions.observe(translator, &view).map_err(|it| it.at(view.record.call.offset()))?;
        }
    }
    in_batches(draft.table, records, memory, |batch, view| {
        let (call, last) = (view.record.call, view.last_row());
        let Some(translator) = find(word(view)) else {
            batch.tables.unused.add(Unused::Record, word(view), call.line());
            return Ok(());
        };
        viewer.fill(view, &translator.roles)?;
        let reply = translator.reply(view).map_err(|it| it.at(last.offset()))?;
        if let Some(column) = translator.unchecked_result(view, &reply) {
            batch.tables.unused.add(Unused::Field, &translator.label(column), last.line());
        }
        if let Some((existed, value)) =
            translator.previous(view).map_err(|it| it.at(last.offset()))?
        {
            batch.previous.push(Previous {
                call: (call.line(), call.number() as u32),
                existed,
                value,
            });
        }
        let added = match &versions {
            Some(versions) => versions.add(batch, translator, view),
            None => translator.request(view).and_then(|request| batch.add(view, &request, &reply)),
        };
        added.map_err(|it| it.at(call.offset()))
    })
}

/// Calls `add` with an empty view of each record, in parallel. Returns the error that is first in the file.
fn in_batches<'a>(
    table: &Table<'_>,
    records: &[Record<'a>],
    memory: &Memory,
    add: impl Fn(&mut Batch, &mut View<'a>) -> Result<(), RecordError> + Sync,
) -> Result<Vec<Batch>, RecordError> {
    // A value that is a list or an object becomes a JSON tree, which may be copied once.
    let longest = table.longest_record();
    let tree = 2 * footprint::tree_bytes(longest, b"\0", b',');
    let batch = |records: &[Record<'a>]| {
        let text =
            records[records.len() - 1].call.offset() - records[0].call.offset() + longest.len();
        let _reserved = memory.reserve(tree + 2 * text + records.len() * size_of::<Operation>())?;
        let mut batch = Batch::default();
        batch.operations.reserve(records.len());
        batch.origins.reserve(records.len());
        records.iter().try_for_each(|&record| add(&mut batch, &mut View::new(record)))?;
        Ok(batch)
    };
    records.par_chunks(BATCH_RECORDS).map(batch).collect::<Vec<_>>().into_iter().collect()
}
