//! Checks a history file at an isolation level, and finds the notes for that verdict.

use std::borrow::Cow;
use std::time::Instant;

use super::{HistoryReport, acknowledged, check_guarantee, unused_model};
use crate::analysis::{Assessment, CheckState, WitnessNote, conclude};
use crate::check::guarantees::Guarantees;
use crate::check::notes::{Checked, Checker};
use crate::error::CheckError;
use crate::history::{Function, History, OperationKind, Source};
use crate::options::Options;
use crate::txn::{self, Level};

/// Checks a history that has transactions, or for which a level was chosen. In the first case, keys
/// that no transaction uses are checked for linearizability. `note` is the note of a witness file.
pub(super) fn isolation(
    name: &str,
    source: &Source,
    level: Level,
    note: Option<&WitnessNote>,
    options: &Options,
) -> Result<(Vec<Assessment>, HistoryReport), CheckError> {
    let (history, until) = (&source.history, Instant::now() + options.budget);
    let transactions = transactions(name, history, note)?;
    let (checks, mut report) =
        check_isolation(name, (source, &transactions), level, note, options)?;
    let is_broken = |check: &Assessment| check.state == CheckState::Broken;
    if is_broken(&checks[0]) && transactions.has(OperationKind::SingleKey) {
        // The notes of the other keys would promise verdicts that this violation rules out.
        report.notes.clone_from(&history.notes);
    } else if checks.iter().skip(1).any(is_broken) {
        return Ok((checks, report));
    }
    let again = |history: History, options: &Options| {
        let source = Source { history, ..*source };
        let transactions = self::transactions(name, &source.history, note).ok()?;
        let (checks, _) =
            check_isolation(name, (&source, &transactions), level, note, options).ok()?;
        Some(conclude(checks).verdict)
    };
    let witnesses = checks[0].findings.iter().filter_map(|finding| finding.witness.as_ref());
    let witnesses = witnesses.map(|it| it.operations.iter().filter_map(|it| it.line).collect());
    let (transactions, witnesses) = (&*transactions, witnesses.collect());
    let checker = Checker::Isolation { level, transactions, witnesses, again: &again };
    let result = conclude(checks.clone()).verdict.into();
    let until = until.checked_sub(history.reading_time).unwrap_or(until);
    // A witness file lacks transactions on purpose, so it would seem ambiguous.
    let checked = note.is_none().then_some(Checked { history, checker, result, options, until });
    for note in checked.iter().flat_map(Checked::notes) {
        if !report.notes.contains(&note) {
            report.notes.push(note);
        }
    }
    Ok((checks, report))
}

/// The history with a transaction for each operation that is checked for isolation.
fn transactions<'a>(
    name: &str,
    history: &'a History,
    note: Option<&WitnessNote>,
) -> Result<Cow<'a, History>, CheckError> {
    let is_selected = match history.has(OperationKind::Transaction) {
        _ if note.is_some() => vec![true; history.keys()],
        true => history.transaction_keys(),
        false => refuse_string_appends(name, history).map(|()| vec![true; history.keys()])?,
    };
    history.with_transactions(name, &is_selected)
}

/// `wrapped` is the result of [`transactions`]. The isolation check comes first in the result.
fn check_isolation(
    name: &str,
    (source, wrapped): (&Source, &History),
    level: Level,
    note: Option<&WitnessNote>,
    options: &Options,
) -> Result<(Vec<Assessment>, HistoryReport), CheckError> {
    let (history, begun) = (&source.history, Instant::now());
    let txn::Checked { result, models, readers } =
        txn::check_transactions(name, wrapped, level, note, options)?;
    let (mut checks, mut report) = (vec![result], HistoryReport::default());
    if wrapped.has(OperationKind::SingleKey) {
        let options =
            Options { budget: options.budget.saturating_sub(begun.elapsed()), ..options.clone() };
        let (check, own) = check_guarantee(Guarantees::default(), name, source, None, &options)?;
        checks.push(check);
        report = own;
    } else {
        report.notes = history.notes.iter().cloned().chain(unused_model(options)).collect();
    }
    checks.push(acknowledged(history, readers + wrapped.census().observations));
    let models = models.into_iter().chain((!report.model.is_empty()).then_some(&*report.model));
    let report = HistoryReport {
        operations: history.operations.len() as u64,
        keys: history.keys() as u64,
        format: source.format.word().to_owned(),
        model: models.collect::<Vec<_>>().join(","),
        bytes: source.bytes,
        parse_ms: source.parse_ms,
        check_ms: begun.elapsed().as_secs_f64() * 1e3,
        ..report
    };
    Ok((checks, report))
}

/// The append model also accepts strings that grow, but the isolation check needs lists.
fn refuse_string_appends(name: &str, history: &History) -> Result<(), CheckError> {
    let has_append = |key: u32| {
        let mut own = history.by_key().operations(key).iter();
        own.any(|&index| history[index].function == Function::Append)
    };
    let is_string = |index: &&u32| {
        history[**index].read_result().is_some_and(|it| history.values.json(it).is_string())
    };
    let lists = (0..history.keys() as u32).filter(|&key| has_append(key));
    let Some(&read) = lists.flat_map(|key| history.by_key().operations(key)).find(is_string) else {
        return Ok(());
    };
    let message = "this read returns a string, but an isolation level can only be checked on lists \
                   and registers; remove --consistency to check linearizability";
    let line = history.line(history[read].completed);
    Err(CheckError::Model { file: name.to_owned(), line, message: message.to_owned() })
}
