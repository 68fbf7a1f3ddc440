//! Recognizes files that have a call event and a return event for each operation, and pairs them.

use hashbrown::HashMap;

use super::draft::Draft;
use super::error::{Problem, RecordError};
use super::mapping::{Role, SKIP};
use super::names::{self, is_in};
use super::table::{Field, Row, is_same};
use crate::history::read::unused::{Unused, UnusedInput};

/// A field with more different words than this does not hold events, operations or outcomes.
pub(super) const WORDS_MAX: usize = 64;

/// A call event must be among this many first rows.
const FIRST_ROWS: usize = 100;

/// The rows of one operation. Only a file of events has a second row.
#[derive(Clone, Copy)]
pub(super) struct Record<'a> {
    pub(super) call: Row<'a>,
    pub(super) returned: Option<Row<'a>>,
}

/// The index of each open call, by its ID and, if that is needed, its client.
type OpenCalls<'a> = HashMap<(&'a str, Option<&'a str>), usize>;

/// Finds the field that distinguishes calls from returns, if there is one.
pub(super) fn find_event_field(draft: &mut Draft<'_>) {
    let table = draft.table;
    let name = |field: Field<'_>| &*table.columns[field.column()].name;
    let is_end = |it: Field<'_>| it.is_set() && names::time_rank(Role::Return, name(it)).is_some();
    let is_call = |it: &Field<'_>| {
        // Porcupine's `Event` has a boolean `Kind`, and its input in `Value`.
        let is_kind = name(*it) == "kind" && is_in("false 0", it.word());
        is_in(names::EVENT, name(*it)) && names::meaning(Role::Event, it.word()) == Some("call")
            || is_kind
                && table.child(0, "id").and(table.child(0, "value")).is_some()
                && !table
                    .columns
                    .iter()
                    .any(|it| names::time_rank(Role::Return, &it.name).is_some())
    };
    let rows = table.rows().take(FIRST_ROWS).filter(|row| !row.fields().any(is_end));
    if let Some(field) = rows.flat_map(Row::fields).find(is_call)
        && !draft.is_porcupine
        && draft.roles[field.column()] & !Role::Outcome.bit() == 0
    {
        draft.assign(field.column(), Role::Event);
    }
}

/// The operations of a file, and the rows that were skipped.
pub(super) fn records<'a>(
    draft: &mut Draft<'a>,
) -> Result<(Vec<Record<'a>>, UnusedInput), RecordError> {
    if !draft.has(Role::Event) {
        let mut records = Vec::with_capacity(draft.table.len);
        records.extend(draft.table.rows().map(|call| Record { call, returned: None }));
        return Ok((records, UnusedInput::default()));
    }
    let paired = pair(draft);
    // An `id` that we chose ourselves may number the events instead of the operations.
    if paired.is_err()
        && !draft.given.has(Role::Id)
        && draft.has(Role::Id)
        && draft.has(Role::Client)
    {
        let mut ids =
            draft.table.rows().filter_map(|row| draft.field(row, Role::Id)).take(FIRST_ROWS);
        let mut seen = hashbrown::HashSet::new();
        if ids.all(|it| seen.insert(it.json())) {
            drop(ids);
            draft.columns(Role::Id).into_iter().for_each(|it| draft.unassign(it, Role::Id));
            return pair(draft);
        }
    }
    paired
}

fn pair<'a>(draft: &mut Draft<'a>) -> Result<(Vec<Record<'a>>, UnusedInput), RecordError> {
    let (table, by) = (draft.table, if draft.has(Role::Id) { Role::Id } else { Role::Client });
    let (mut records, mut skipped) =
        (Vec::<Record<'a>>::with_capacity(table.len / 2), UnusedInput::default());
    // Each client may count its own IDs. That is possible only if returns name the client too.
    let count = |role| {
        draft.columns(role).iter().map(|&it| table.columns[it].counts.total()).sum::<usize>()
    };
    let is_per_client = by == Role::Id && count(Role::Client) >= count(Role::Id);
    let mut words: Vec<(&str, Option<bool>)> = Vec::new();
    let mut open: OpenCalls<'a> = HashMap::new();
    for row in table.rows() {
        let [word, client, id] = draft.fields(row, [Role::Event, Role::Client, by]);
        let (word, client) = (word.map_or("", Field::word), client.map_or("", Field::word));
        if client == "nemesis" {
            skipped.add(Unused::Record, client, row.line());
            continue;
        }
        let is_call = match words.iter().find(|it| is_same(it.0, word)) {
            Some(known) => known.1,
            None if words.len() == WORDS_MAX => {
                return Err(Problem::TooMany("events").at(row.offset()));
            }
            None => {
                let is_call = is_call(draft, word, row);
                words.push((word, is_call));
                is_call
            }
        };
        let Some(is_call) = is_call else {
            skipped.add(Unused::Record, word, row.line());
            continue;
        };
        let id = id.ok_or_else(|| draft.missing(by).at(row.offset()))?;
        let key = (id.json(), is_per_client.then_some(client));
        if !is_call {
            // Go writes client 0 if the recorder sets it only in the call.
            let only = |open: &OpenCalls<'a>| {
                let mut same = open.keys().filter(|it| it.0 == key.0 && client == "0");
                same.next().copied().filter(|_| same.next().is_none())
            };
            let call = open.remove(&key).or_else(|| open.remove(&only(&open)?));
            let call = call.ok_or_else(|| Problem::NoCall(table.describe(id)).at(row.offset()))?;
            records[call].returned = Some(row);
        } else if let Some(earlier) = open.insert(key, records.len()) {
            // The next return could belong to either call.
            let (field, line) = (table.describe(id), records[earlier].call.line());
            return Err(Problem::StillOpen { field, line }.at(row.offset()));
        } else {
            records.push(Record { call: row, returned: None });
        }
    }
    Ok((records, skipped))
}

/// Whether a word marks a call or a return. `None` skips its rows.
fn is_call<'a>(draft: &mut Draft<'a>, word: &str, row: Row<'a>) -> Option<bool> {
    let plain = match word {
        "false" | "0" => Some("call"),
        "true" | "1" => Some("return"),
        _ => names::meaning(Role::Event, word),
    };
    let as_outcome = draft
        .given
        .meaning(Role::Outcome, word)
        .or(names::meaning(Role::Outcome, word))
        .or(names::hint(Role::Outcome, word));
    let guess = if word.is_empty() { Some(SKIP) } else { names::hint(Role::Event, word) };
    let known = plain.or(as_outcome.filter(|_| guess.is_none()).map(|_| "return"));
    let meaning = draft.define((Role::Event, word, row), known, guess);
    // As in Jepsen, the word of a return can also be its outcome.
    if meaning == "return" && plain.is_none() && as_outcome.is_some() {
        draft.columns(Role::Event).into_iter().for_each(|it| draft.assign(it, Role::Outcome));
    }
    is_in("call return", &meaning).then(|| meaning == "call")
}
