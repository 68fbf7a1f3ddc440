//! Completes a mapping from the way in which the records use their fields.

use super::draft::{Draft, Place};
use super::error::{Problem, RecordError};
use super::json::Kind;
use super::mapping::{Role, SKIP, normalized};
use super::names::{self, is_in};
use super::pairs::Record;
use super::reply::{is_read, is_update};
use super::survey::{Group, count, survey};
use super::table::Field;
use super::time::is_time;
use crate::history::Function;
use crate::history::read::unused::{Unused, UnusedInput};
use crate::sorting::SharedSort;

/// Returns the types of operation in the file. Afterwards every field that is ever set has a role
/// or is counted in `unused`.
pub(super) fn complete<'a>(
    draft: &mut Draft<'a>,
    records: &[Record<'a>],
    unused: &mut UnusedInput,
) -> Result<Vec<Group<'a>>, RecordError> {
    essentials(draft);
    let mut groups = survey(draft, records)?;
    operations(draft, &mut groups)?;
    for (_, word, _) in draft.given.words.iter().filter(|it| it.0 == Role::Op) {
        if groups.iter().all(|it| normalized(it.word) != normalized(word)) {
            draft.notes.push(format!("--map has op.{word}, but no record has that operation"));
        }
    }
    versions(draft, &groups, unused);
    let outcome_columns = draft.columns(Role::Outcome);
    results(draft, &groups);
    leftovers(draft, &groups, unused);
    if outcome_columns != draft.columns(Role::Outcome) {
        // The first survey did not collect all words of the new columns.
        groups = survey(draft, records)?;
        operations(draft, &mut groups)?;
    }
    outcomes(draft, &groups);
    flags(draft, &groups);
    Ok(groups)
}

/// Suggests fields for the operation and its times, if their names did not reveal them.
fn essentials(draft: &mut Draft<'_>) {
    let find = |draft: &Draft<'_>, fits: fn(&str) -> bool| {
        let is_candidate = |&it: &usize| {
            !names::is_label(&draft.table.columns[it].name)
                && draft.table.example(it).is_some_and(|it| fits(it.word()))
        };
        draft.free().into_iter().filter(is_candidate).collect::<Vec<_>>()
    };
    if !draft.has(Role::Op) {
        let is_operation =
            |word: &str| Function::from_name(word.to_lowercase().as_bytes()).is_some();
        draft.require(Role::Op, find(draft, is_operation).pop());
    }
    // Events are ordered by their lines if they have no times.
    let needs_times = !draft.has(Role::Event) || draft.has(Role::Call) || draft.has(Role::Return);
    if needs_times && !draft.is_porcupine && !(draft.has(Role::Call) && draft.has(Role::Return)) {
        // Times are usually the largest numbers of a record, and the return is the larger one.
        let (mut times, last) = (find(draft, is_time), draft.table.rows().last());
        times.order_by_key(|&it| {
            last.and_then(|row| row.get(it)).map(|it| it.word().split('.').next().map(str::len))
        });
        for role in [Role::Return, Role::Call] {
            let guess = times.pop_if(|_| !draft.has(role));
            draft.require(role, guess);
        }
    }
}

/// Names the operation of each group.
fn operations<'a>(draft: &mut Draft<'a>, groups: &mut [Group<'a>]) -> Result<(), RecordError> {
    let guesses: Vec<_> = groups.iter().map(|it| (it.word, guess_operation(draft, it))).collect();
    let has_read = guesses.iter().any(|it| it.1 == "read");
    let has_arg1 = draft.table.columns.iter().any(|it| it.name == "arg1");
    // Porcupine's numbers do not apply if 0 has the values to write and 1 has none.
    let is_reversed = guesses.contains(&("0", "write")) && guesses.contains(&("1", "read"));
    for (group, &(word, guess)) in groups.iter_mut().zip(&guesses) {
        let lower = word.to_lowercase();
        let known = match word {
            _ if Function::from_name(lower.as_bytes()).is_some() => Some(&*lower),
            "txn" if draft.given.meaning(Role::Op, word).is_none() => {
                return Err(Problem::Transaction.at(group.first.offset()));
            }
            _ if !draft.is_porcupine || is_reversed => names::meaning(Role::Op, word),
            "0" => Some("read"),
            "1" => Some("write"),
            "2" if has_arg1 => Some("cas"),
            "2" if guess != "cas" && group.counts(draft, Role::Value).is_set() => Some("append"),
            _ => names::meaning(Role::Op, word),
        };
        let is_code = |word: &str| word.parse::<i64>().is_ok() || is_in("true false", word);
        // Go may omit the code 0.
        let is_omitted = word.is_empty()
            && guesses.iter().any(|it| is_code(it.0))
            && guesses.iter().all(|it| it.0 != "0");
        let guess = match guess {
            _ if word.is_empty() && !is_omitted => {
                let has_data =
                    [Role::Key, Role::Call].iter().any(|&it| group.counts(draft, it).is_set());
                (!has_data && draft.has(Role::Op)).then_some(SKIP)
            }
            _ if !is_code(word) && !is_omitted => names::hint(Role::Op, word),
            "write" if !has_read => None,
            "write" if guesses.iter().any(|it| it.1 == "write" && it.0 < word) => Some("append"),
            guess => Some(guess),
        };
        group.name = draft.define((Role::Op, word, group.first), known, guess);
    }
    Ok(())
}

/// The operation that a number most likely stands for.
fn guess_operation(draft: &Draft<'_>, group: &Group<'_>) -> &'static str {
    let set = |role| group.counts(draft, role).of(&Kind::SET);
    let values = draft.columns(Role::Value);
    let is_returned = |&it: &usize| {
        let counts = group.usage(it, Role::Result).counts;
        counts.of(&[Kind::Text, Kind::Integer]) > 0
    };
    let is_expected =
        |&it: &usize| !values.contains(&it) && group.usage(it, Role::Expected).counts.is_set();
    let is_shared = !draft.has(Role::Result) && !draft.has(Role::Event);
    match set(Role::Value) {
        _ if set(Role::New) + set(Role::Swapped) > 0
            || draft.columns(Role::Expected).iter().any(is_expected) =>
        {
            "cas"
        }
        0 if values.iter().chain(&draft.columns(Role::Result)).any(is_returned) => "read",
        0 => "delete",
        // If reads and writes share a field, only reads leave it empty.
        count if is_shared && (count < group.count || set(Role::Found) > 0) => "read",
        _ => "write",
    }
}

/// Recognizes the versioned put. A `version` alone is not enough, because other stores give it
/// other meanings.
fn versions(draft: &mut Draft<'_>, groups: &[Group<'_>], unused: &mut UnusedInput) {
    let mut columns = draft.free();
    columns
        .retain(|&it| draft.table.columns[it].name == "version" && draft.place(it) != Place::Other);
    let has_version = |put: &&Group<'_>| {
        columns.iter().any(|&it| {
            draft.place(it) != Place::Output && put.usage(it, Role::Version).counts.total() > 0
        })
    };
    let mut puts = groups.iter().filter(|it| it.function() == Some(Function::Write));
    let Some(put) = puts.find(has_version) else { return };
    let is_of_labs = |it: Field<'_>| is_in("OK ErrNoKey ErrVersion ErrMaybe", it.word());
    if !draft.table.rows().any(|row| draft.field(row, Role::Error).is_some_and(is_of_labs)) {
        // Even 0 may be a condition: that the key is absent.
        return unused.add(Unused::Field, &format!("version of {}", put.name), put.first.line());
    }
    for column in columns {
        for (role, other) in [(Role::Version, Place::Output), (Role::ResultVersion, Place::Input)] {
            if draft.place(column) != other {
                draft.assign(column, role);
            }
        }
    }
}

/// Decides whether a field such as `result` holds values, outcomes or both, and whether reads have
/// their result in the field that writes have their value in.
fn results(draft: &mut Draft<'_>, groups: &[Group<'_>]) {
    let reads = || groups.iter().filter(|it| it.function().is_some_and(is_read));
    let meaning = |word: &str| names::meaning(Role::Outcome, word);
    for column in draft.columns(Role::Result) {
        let is_standard =
            draft.is_porcupine && is_in("output value val", &draft.table.columns[column].name);
        // If nobody writes booleans, a read that returns only booleans reports its success.
        let of_gets = reads().filter(|it| it.function() == Some(Function::Read));
        let is_flag = of_gets
            .map(|it| it.usage(column, Role::Result).counts)
            .any(|it| it.has(Kind::True) && it.of(&Kind::FLAGS) == it.total());
        if is_flag
            && !is_standard
            && count(draft, groups, Role::Value, is_read).is_set()
            && !count(draft, groups, Role::Value, is_update).has(Kind::True)
        {
            draft.unassign(column, Role::Result);
            draft.assign(column, Role::Ok);
        }
        if is_standard || draft.given.has(Role::Outcome) {
            continue;
        }
        let words = || groups.iter().flat_map(|it| &it.usage(column, Role::Result).words);
        let has_only_outcomes = |read: &Group<'_>| {
            let usage = read.usage(column, Role::Result);
            usage.words.iter().any(|it| meaning(it.0) == Some("ok"))
                && usage.words.iter().map(|it| it.2).sum::<usize>() == usage.counts.of(&Kind::SET)
        };
        if reads().any(has_only_outcomes) && !draft.table.columns[column].name.contains("val") {
            draft.unassign(column, Role::Result);
            draft.assign(column, Role::Outcome);
        } else if words().any(|it| meaning(it.0).is_some_and(|it| it != "ok")) {
            draft.assign(column, Role::Outcome);
        }
    }
    if !count(draft, groups, Role::Result, is_read).is_set() {
        for column in draft.columns(Role::Value) {
            let is_shared = draft.place(column) == Place::Shared
                && is_in("value val v", &draft.table.columns[column].name);
            let is_used = reads().any(|it| it.usage(column, Role::Result).counts.is_set());
            if is_shared && (is_used || !draft.has(Role::Result) && !draft.is_porcupine) {
                draft.assign(column, Role::Result);
            }
        }
    }
}

/// Counts labels and ignored fields as unused, and doubts every other field without a role.
fn leftovers<'a>(draft: &mut Draft<'a>, groups: &[Group<'a>], unused: &mut UnusedInput) {
    let table = draft.table;
    let mut has_children = vec![false; table.columns.len()];
    table.columns.iter().for_each(|it| has_children[it.parent] = true);
    for column in [draft.columns(Role::Ignore), draft.free()].concat() {
        let sides = groups.iter().filter(|it| it.name != SKIP).flat_map(|it| &it.sides);
        let first = sides.filter_map(|it| it[column].first_set).min_by_key(|it| it.offset());
        let Some((row, field)) = first.and_then(|row| Some((row, row.get(column)?))) else {
            continue;
        };
        let is_label =
            |it: usize| names::is_label(&table.columns[it].name) && !draft.is_container(it);
        let is_standard = |&(role, _): &(Role, _)| {
            is_in(names::of(role)[0], &table.columns[column].name) && !draft.given.has(role)
        };
        let counts = table.columns[column].counts;
        let is_split = (has_children[column] || draft.is_container(column))
            && counts.of(&Kind::SET) == counts.of(&[Kind::Object]);
        if draft.is(column, Role::Ignore) || is_label(column) {
            unused.add(Unused::Field, &table.columns[column].path, row.line());
        } else if is_split || table.ancestors(column).any(is_label) {
            // Its fields, or the label around it, stand for it.
        } else if draft.is_porcupine
            && draft.place(column) != Place::Other
            && Role::ALL.iter().any(is_standard)
        {
            unused.add(Unused::Field, &table.columns[column].path, row.line());
        } else {
            draft.doubts.push(draft.without_role(field).at(row.offset()));
            guess_roles(draft, groups, field)
                .into_iter()
                .for_each(|role| draft.assign(column, role));
            if draft.roles[column] == 0 {
                draft.assign(column, Role::Ignore);
            }
        }
    }
}

/// The roles that an unknown field may have, judging by the operations that set it.
fn guess_roles(draft: &Draft<'_>, groups: &[Group<'_>], example: Field<'_>) -> Vec<Role> {
    let (column, is_cas) = (example.column(), |it| it == Function::Cas);
    let name = &draft.table.columns[column].name;
    let is_set = |role, by: fn(Function) -> bool| {
        groups
            .iter()
            .any(|it| it.function().is_some_and(by) && it.usage(column, role).counts.is_set())
    };
    let fills = |role, by: fn(Function) -> bool| {
        is_set(role, by) && !count(draft, groups, role, by).is_set()
    };
    let is_everywhere = groups
        .iter()
        .all(|it| it.name == SKIP || it.usage(column, Role::Key).counts.total() == it.count);
    let is_key = name.contains("key") || is_in("path name object obj group item resource", name);
    let mentions = |role| {
        names::of(role).iter().flat_map(|it| it.split_whitespace()).any(|it| name.contains(it))
    };
    let is_reported = is_set(Role::Previous, is_update) && draft.place(column) != Place::Input;
    let is_common = draft.table.columns[column].counts.of(&[Kind::True]) * 4 > draft.table.len;
    let is_mismatch = names::meaning(Role::Outcome, name) == Some("mismatch");
    let role = match example.kind() {
        Kind::True if is_in("existed deleted removed replaced", name) && is_reported => {
            Role::Existed
        }
        Kind::Text | Kind::Integer if is_in(names::PREVIOUS, name) && is_reported => Role::Previous,
        Kind::True if is_mismatch => Role::Mismatch,
        _ if is_mismatch => return vec![Role::Mismatch, Role::Current],
        Kind::True if mentions(Role::Unknown) || mentions(Role::Error) => Role::Unknown,
        Kind::True if fills(Role::Ok, is_update) && is_common => Role::Ok,
        Kind::True if is_set(Role::Ok, is_update) => Role::Ignore,
        Kind::True
            if fills(Role::Swapped, is_cas)
                && draft.place(column) != Place::Input
                && !mentions(Role::Expected) =>
        {
            Role::Swapped
        }
        Kind::True if fills(Role::Found, is_read) && (mentions(Role::Found) || name == "hit") => {
            Role::Found
        }
        Kind::True => Role::Ignore,
        Kind::Text if names::meaning(Role::Outcome, example.word()).is_some() => Role::Outcome,
        Kind::Text if mentions(Role::Error) => Role::Error,
        _ if is_everywhere && is_key && !draft.has(Role::Key) => Role::Key,
        _ if fills(Role::Expected, is_cas)
            && !is_set(Role::Value, is_update)
            && !is_set(Role::Result, is_read) =>
        {
            Role::Expected
        }
        // A constant such as a zone would make every read correct, so a shared field needs a fitting name.
        _ if is_set(Role::Value, is_update)
            && is_set(Role::Result, is_read)
            && !["val", "data", "payload", "hash", "content"]
                .iter()
                .any(|it| name.contains(it)) =>
        {
            Role::Ignore
        }
        _ => {
            let roles = [
                (Role::Value, fills(Role::Value, is_update)),
                (Role::Result, fills(Role::Result, is_read)),
            ];
            return roles.into_iter().filter(|it| it.1).map(|it| it.0).collect();
        }
    };
    vec![role]
}

/// Defines the words of the outcome fields.
fn outcomes<'a>(draft: &mut Draft<'a>, groups: &[Group<'a>]) {
    let groups = || groups.iter().filter(|it| it.name != SKIP);
    let columns = draft.columns(Role::Outcome);
    let words = |column| groups().flat_map(move |it| &it.usage(column, Role::Outcome).words);
    let all = || columns.iter().flat_map(|&it| words(it));
    let has = |meaning| all().any(|it| names::meaning(Role::Outcome, it.0) == Some(meaning));
    let commonest = all().max_by_key(|it| it.2).map(|it| it.0);
    // An empty outcome is a success if some type of operation never has another.
    let is_silent = groups().any(|it| !it.counts(draft, Role::Outcome).is_set());
    let if_empty = if has("ok") && !is_silent { "unknown" } else { "ok" };
    for &column in &columns {
        for &(word, row, _) in words(column) {
            let is_return =
                draft.is(column, Role::Event) && names::meaning(Role::Event, word).is_some();
            let known = if is_return { Some("ok") } else { names::meaning(Role::Outcome, word) };
            let guess = match names::hint(Role::Outcome, word) {
                // A recorder without a word for timeouts calls them failures too.
                Some("fail") if !has("unknown") => Some("unknown"),
                None if word.is_empty() => Some(if_empty),
                None if word.parse::<i64>().is_ok() => {
                    Some(if commonest == Some(word) { "ok" } else { "unknown" })
                }
                None if is_in("true false", word) => {
                    Some(if word == "true" { "ok" } else { "unknown" })
                }
                hint => hint,
            };
            if !draft.is(column, Role::Result) {
                draft.define((Role::Outcome, word, row), known, guess);
            } else if known.is_some_and(|it| it != "ok") {
                // The word could also be a value that somebody wrote.
                draft.define((Role::Outcome, word, row), None, known);
            }
        }
    }
    if columns.iter().any(|&it| !draft.is(it, Role::Result))
        && let Some(row) = groups().find_map(|it| it.without_outcome)
    {
        draft.define((Role::Outcome, "", row), None, Some(if_empty));
    }
}

/// Decides whether a flag such as `ok` also means "swapped" for a cas, and "found" for a read.
fn flags(draft: &mut Draft<'_>, groups: &[Group<'_>]) {
    let of_cas = |draft: &Draft<'_>, role| count(draft, groups, role, |it| it == Function::Cas);
    let mut columns = draft.columns(Role::Ok);
    columns.order_by_key(|&it| {
        names::rank(names::of(Role::Ok)[0], &draft.table.columns[it].name).unwrap_or(usize::MAX)
    });
    let updates =
        count(draft, groups, Role::Ok, |it| matches!(it, Function::Write | Function::Append));
    // If no other field reports failures, a flag that writes use must do so.
    let reports_failures = updates.is_set()
        && ![Role::Unknown, Role::Outcome, Role::Error].iter().any(|&it| draft.has(it));
    for (role, function) in [(Role::Swapped, Function::Cas), (Role::Found, Function::Read)] {
        let Some(group) = groups.iter().find(|it| it.function() == Some(function)) else {
            continue;
        };
        let Some(&column) = columns.iter().find(|&&it| group.usage(it, role).counts.total() > 0)
        else {
            continue;
        };
        let (successes, name) =
            (group.usage(column, role).counts.of(&Kind::SET), &draft.table.columns[column].name);
        let is_answer = match role {
            _ if draft.given.has(role) || group.counts(draft, role).total() > 0 => false,
            Role::Swapped if draft.mapping.has(Role::Mismatch) => false,
            Role::Swapped => !of_cas(draft, Role::Result).has(Kind::True) && name != "completed",
            // A flag that is true for a read without a value does not mean "found".
            _ => {
                !draft.is_porcupine
                    && !draft.has(Role::Absent)
                    && name != "completed"
                    && (1..=group.counts(draft, Role::Result).of(&Kind::SET)).contains(&successes)
                    && successes < group.count
            }
        };
        if !is_answer {
            continue;
        }
        let has_second_flag =
            columns.iter().any(|&it| it != column && group.usage(it, role).counts.is_set());
        let omits_flag = |it: &Group<'_>| {
            it.function() == Some(Function::Write)
                && it.usage(column, role).counts.total() < it.count
        };
        let has_failures =
            updates.has(Kind::False) || role == Role::Swapped && groups.iter().any(omits_flag);
        if reports_failures
            && !has_second_flag
            && successes < group.count
            && (role == Role::Found || has_failures)
        {
            let path = draft.table.columns[column].path.clone();
            let problem = Problem::AmbiguousFlag { role, path, operation: function.word() };
            match draft.is_porcupine {
                true => draft.notes.push(format!("{problem}. It was read as the answer")),
                false => draft.doubts.push(problem.at(group.first.offset())),
            }
            if role == Role::Found && has_failures {
                draft.mapping.fields.push((role, String::new()));
                continue;
            }
        }
        draft.assign(column, role);
    }
}
