//! Arranges the witness of a finding for a report. It checks the witness again, so a report marks only what those lines prove.

use std::collections::BTreeMap;

use whitewater_history::analysis::{Finding, Witness, WitnessOperation};

use super::anomalies::{TWO_HOLDERS, Violation};
use super::calls::{Call, Calls};
use super::changes::Change;
use super::{examine, file, leases};
use crate::recording::coordination::{Entry, Record};
use crate::recording::fault::FaultRecord;
use crate::recording::spans::Span;

/// The picture of a violation.
#[derive(Debug)]
pub enum Exhibit {
    /// The writes, then the watch at fault, then other watches.
    Watches(Vec<Column>),
    /// The calls and the periods of validity, for a time axis.
    Leases(Box<Witness>),
}

/// The writes, or what one watch received.
#[derive(Debug, Default)]
pub struct Column {
    /// The client and its node.
    pub title: String,
    /// What it watched.
    pub subject: String,
    /// By revision. Writes without one are under `None`.
    pub cells: BTreeMap<Option<u64>, Vec<Cell>>,
}

/// A write or a notification.
#[derive(Debug)]
pub struct Cell {
    /// For example `put a = 1`.
    pub text: String,
    /// Who wrote it, or its place in the order of delivery.
    pub detail: String,
    /// When the response arrived, if one did.
    pub at_ns: Option<u64>,
    /// What is wrong with it.
    pub mark: Option<String>,
}

/// The recorded lines that a finding cites, if it is about watches or leases.
fn records(finding: &Finding) -> Option<Vec<Record>> {
    let parse =
        |line: &String| serde_json::from_str(&line[line.rfind(": {\"time_ns\":")? + 2..]).ok();
    finding.evidence.iter().map(parse).collect::<Option<Vec<_>>>().filter(|it| !it.is_empty())
}

/// The witness of such a finding, as a file that can be checked alone.
pub fn witness_file(finding: &Finding) -> Option<String> {
    Some(records(finding)?.iter().map(|it| file::to_line(it) + "\n").collect())
}

impl Exhibit {
    /// `None` unless the finding is a violation by a watch or a lease.
    pub fn of(finding: &Finding, faults: &[FaultRecord]) -> Option<Self> {
        let records = records(finding)?;
        let calls = Calls::new(&records).ok()?;
        let skewed = super::Circumstances::from_faults(faults).skewed;
        let same = examine(&calls, &skewed, None)
            .1
            .violations
            .into_iter()
            .filter(|it| it.anomaly.name == finding.anomaly);
        let violation = same.min_by_key(|it| !finding.explanation.starts_with(&it.explanation))?;
        Some(match calls.at(violation.line).request.entry {
            Entry::Acquire { .. } | Entry::Renew { .. } => {
                Self::Leases(timeline(&calls, &violation, &skewed).into())
            }
            _ => Self::Watches(columns(&calls, &violation)),
        })
    }
}

fn columns(calls: &Calls<'_>, violation: &Violation<'_>) -> Vec<Column> {
    let mark = |line| {
        (line == violation.line && violation.missing.is_none())
            .then(|| violation.anomaly.name.replace('-', " "))
    };
    let mut writes = Column { title: "Writes".into(), ..Column::default() };
    for call in calls.all.iter().filter(|it| it.as_watch().is_none()) {
        let revision = match call.request.entry {
            Entry::Compact { revision } => Some(revision),
            _ => Change::acknowledged(call).map(|it| it.revision),
        };
        let cell = Cell {
            text: describe(call),
            detail: call.sender(),
            at_ns: call.end.map(|it| it.1.time_ns),
            mark: mark(call.last_line()),
        };
        writes.cells.entry(revision).or_default().push(cell);
    }
    let mut columns = vec![writes];
    for watch in calls.watches() {
        let mut column = Column {
            title: format!("Watch of {}", watch.call.sender()),
            subject: watch.subject(),
            ..Column::default()
        };
        let is_culprit = watch.call.line == calls.at(violation.line).line;
        if is_culprit && violation.missing.is_some() {
            column.cells.insert(
                violation.missing,
                vec![Cell {
                    text: violation.key.to_owned(),
                    detail: String::new(),
                    at_ns: None,
                    mark: Some("missing".into()),
                }],
            );
        }
        for (number, &line) in (1..).zip(&watch.call.notifications) {
            let Record { entry, time_ns, .. } = &calls.records[line];
            let text = match entry {
                Entry::Event(it) => Change::reported(it, line).action(),
                Entry::State { keys, .. } => {
                    let keys: Vec<_> = keys
                        .iter()
                        .map(|it| {
                            format!("{} = {:.60}", it.key, it.value.as_deref().unwrap_or("absent"))
                        })
                        .collect();
                    format!("state {{{}}}", keys.join(", "))
                }
                _ => "progress notification".to_owned(),
            };
            column.cells.entry(entry.position()).or_default().push(Cell {
                text,
                detail: format!("#{number}"),
                at_ns: Some(*time_ns),
                mark: mark(line),
            });
        }
        columns.insert(if is_culprit { 1 } else { columns.len() }, column);
    }
    columns
}

fn timeline(calls: &Calls<'_>, violation: &Violation<'_>, skewed: &[Span]) -> Witness {
    let bar = |call: &Call<'_>| WitnessOperation {
        process: call.request.client.into(),
        text: describe(call),
        invoked_at_ns: call.sent_ns(),
        completed_at_ns: call.end.map(|it| it.1.time_ns),
        outcome: if call.is_ok() || call.is_refused() { "ok" } else { "info" }.to_owned(),
        node: call.node(),
        essential: true,
        ..WitnessOperation::default()
    };
    let labelled = || ('A'..='Z').map(String::from).zip(&calls.all);
    let blocked = labelled().find(|(_, call)| call.last_line() == violation.line).map(|it| it.0);
    let mut operations: Vec<_> =
        labelled().map(|(label, call)| WitnessOperation { label, ..bar(call) }).collect();
    for lease in leases::leases(calls).iter().filter(|_| violation.anomaly == TWO_HOLDERS) {
        operations.extend(lease.hold(skewed).filter(|it| it.from_ns < it.until_ns).map(|hold| {
            WitnessOperation {
                text: format!("certainly holds {}", violation.key),
                invoked_at_ns: hold.from_ns,
                completed_at_ns: Some(hold.until_ns),
                node: None,
                ..bar(lease.acquire)
            }
        }));
    }
    Witness { operations, blocked, ..Witness::default() }
}

fn describe(call: &Call<'_>) -> String {
    let (request, refusal) = match &call.request.entry {
        Entry::Put { key, value } => (format!("put {key} = {value:.60}"), "refused"),
        Entry::Delete { key } => (format!("delete {key}"), "not found"),
        Entry::Compact { .. } => ("compact older revisions".into(), "refused"),
        Entry::Acquire { .. } => ("acquire".into(), "still held"),
        Entry::Renew { .. } => ("renew".into(), "expired"),
        _ => ("release".into(), "expired"),
    };
    match call.outcome() {
        Some(Entry::Ok { token: Some(token), .. }) => format!("{request} → token {token}"),
        Some(Entry::Ok { .. }) => request,
        Some(Entry::Refused) => format!("{request} → {refusal}"),
        Some(Entry::Fail { .. }) => format!("{request} → failed"),
        _ => format!("{request} → unknown"),
    }
}
