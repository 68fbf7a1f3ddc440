//! Checks watches and leases against the guarantees in docs/watches-and-leases.md.
//!
//! No check needs a search: revisions order the changes, and unique values identify their writes.

mod activity;
mod anomalies;
mod calls;
mod catch_up;
mod changes;
mod delivery;
mod etcd;
mod etcd_reads;
pub(crate) mod exhibit;
pub(crate) mod file;
pub(crate) mod leases;
mod states;
#[cfg(test)]
mod tests;
mod witness;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use whitewater_history::CheckError;
use whitewater_history::analysis::{CheckState, Finding};
use whitewater_history::internal::SharedSort;
use whitewater_history::internal::{Assessment, Problem, SHOWN_MAX, ensure_memory, grouped};

use crate::recording::coordination::{Entry, Record};
use crate::recording::fault::{FaultRecord, Scope};
use crate::recording::spans::{Span, overlap_ns, union};
use crate::recording::starvation::{Starvation, unproven};
use crate::timeline::{Sources, Timeline};
pub(crate) use anomalies::CHECKS;
use anomalies::{Examined, Results, Violation};
use calls::Calls;
use changes::Changes;
use states::States;

/// The violations of each kind that get a witness. The rest are counted.
const WITNESSES_MAX: usize = 3;

/// The most memory that the tables take for a request or a change, and for any other line.
const ITEM_BYTES: usize = 800;
const LINE_BYTES: usize = 64;

/// What the rest of a run says about time bounds.
#[derive(Debug, Default)]
pub(crate) struct Circumstances {
    /// The periods of clock faults, sorted and disjoint.
    skewed: Vec<Span>,
    starvation: Starvation,
    /// When a fault whose healing failed may have been in effect.
    unhealed: Vec<Span>,
    is_whole_run: bool,
    /// The phase of the faults, and how many operations of a kind the plan requires in it.
    required: Option<(Span, u64)>,
}

impl Circumstances {
    pub(crate) fn new(faults: &[FaultRecord], timeline: &Timeline) -> Self {
        let of_clocks = faults.iter().filter(|it| it.scope() == Scope::Clock);
        Self {
            skewed: union(of_clocks.filter_map(|it| timeline.fault_span(it.id)).collect()),
            starvation: timeline.starvation.clone(),
            unhealed: timeline.unhealed.clone(),
            is_whole_run: true,
            required: None,
        }
    }

    /// As far as the faults alone show them.
    fn from_faults(faults: &[FaultRecord]) -> Self {
        Self::new(faults, &Timeline::new(&Sources { faults, ..Sources::default() }))
    }

    /// Adds the plan's minimum of successes during the `faults`.
    pub(crate) fn requiring(self, faults: Option<Span>, least: Option<u64>) -> Self {
        Self { required: faults.zip(least), ..self }
    }

    fn to_problem(&self, violation: &Violation<'_>, finding: Finding) -> Problem {
        let Some((span, bound_ns)) = violation.overdue else {
            return Problem::new(CheckState::Broken, finding);
        };
        let is_unhealed = self.unhealed.iter().any(|it| overlap_ns(*it, span) > 0);
        match self.starvation.excuse(span, bound_ns) {
            Some(stalls) => Problem::new(CheckState::Undecided, unproven(finding, &stalls)),
            None if is_unhealed => inconclusive(format!(
                "{} But one fault is not known to have been healed.",
                finding.headline
            )),
            None => Problem::new(CheckState::Broken, finding),
        }
    }
}

/// Runs the checks of the workloads that the records are from. `name` is that of their file.
pub(crate) fn assess(
    name: &str,
    records: &[Record],
    circumstances: &Circumstances,
    budget: Duration,
) -> Result<Vec<Assessment>, CheckError> {
    let deadline = Instant::now().checked_add(budget);
    ensure_memory(name, working_bytes(records))?;
    let calls = Calls::new(records).map_err(|(line, error)| CheckError::Model {
        file: name.to_owned(),
        line: line_number(records, line),
        message: error.to_string(),
    })?;
    let (changes, mut results) = examine(&calls, &circumstances.skewed, deadline);
    activity::require_usable_responses(&calls, &mut results);
    activity::require_each_request(&calls, &mut results);
    if let Some((faults, least)) = circumstances.required {
        activity::require_in_each_phase(&calls, faults, least, &mut results);
    }
    // A witness has only the calls that it needs.
    if !results.is_cut_short && (circumstances.is_whole_run || results.violations.is_empty()) {
        activity::require_any(&mut results);
    }
    let assess_one = |&Examined { check, count, what, exercise }: &Examined| {
        let mut assessment = match count {
            _ if results.is_cut_short => {
                check.result(CheckState::Undecided, "not finished".to_owned(), vec![out_of_time()])
            }
            0 => check.not_exercised(&format!("there were no {what}"), exercise),
            _ => check.holds(format!("{what}: {}", grouped(count as u64))),
        };
        let mut proven = BTreeMap::new();
        for violation in results.violations.iter().filter(|it| it.anomaly.check == check.name) {
            let proven = proven.entry(violation.anomaly.name).or_insert(0);
            assessment = if *proven < WITNESSES_MAX {
                let problem =
                    circumstances.to_problem(violation, finding(name, &calls, &changes, violation));
                *proven += usize::from(problem.is_violation());
                assessment.with([problem])
            } else {
                assessment.counting(Some(violation.anomaly.name), 1)
            };
        }
        let undecided =
            results.undecided.iter().filter(|it| it.0.name == check.name).take(WITNESSES_MAX);
        assessment.findings.order_by_key(|it| !it.is_violation());
        assessment.with(undecided.map(|it| inconclusive(it.1.clone()))).listing(SHOWN_MAX)
    };
    Ok(results.examined.iter().map(assess_one).collect())
}

/// An upper bound for the memory that checking takes.
fn working_bytes(records: &[Record]) -> usize {
    // With all writes, an event is no change of its own.
    let has_writes = records
        .first()
        .is_some_and(|it| matches!(it.entry, Entry::Start(start) if start.all_writes));
    let bytes = |it: &Record| match it.entry.request_name() {
        Some(_) => ITEM_BYTES,
        None if has_writes => LINE_BYTES,
        None => LINE_BYTES + ITEM_BYTES / 2 * it.entry.changes().len(),
    };
    records.iter().map(bytes).sum()
}

/// Where a record is in its file, or would be if it were written.
fn line_number(records: &[Record], line: calls::Line) -> u64 {
    records.get(line).map_or(0, |it| u64::from(it.number)).max(line as u64 + 1)
}

fn examine<'a>(
    calls: &'a Calls<'a>,
    skewed: &[Span],
    deadline: Option<Instant>,
) -> (Changes<'a>, Results<'a>) {
    let mut results = Results { deadline, ..Results::default() };
    let changes = Changes::new(calls, &mut results);
    if calls.start.watches || !calls.start.leases || !results.violations.is_empty() {
        let states = States::new(calls, &changes);
        delivery::check(calls, &changes, &states, &mut results);
        catch_up::check(calls, &changes, &states, &mut results);
    }
    if calls.start.leases {
        leases::check(calls, skewed, &mut results);
    }
    results.violations.order_by_key(|it| it.line);
    (changes, results)
}

fn out_of_time() -> Finding {
    let explanation = "The time limit was reached before all calls were checked. Use `whitewater check` with a larger --budget.";
    Finding::new(
        "budget",
        "The check of watches or leases ran out of time.",
        explanation.to_owned(),
    )
}

fn inconclusive(explanation: String) -> Problem {
    Problem::new(
        CheckState::Undecided,
        Finding::new(
            "inconclusive",
            "The watches or leases could not be checked completely.",
            explanation,
        ),
    )
}

fn finding(
    name: &str,
    calls: &Calls<'_>,
    changes: &Changes<'_>,
    violation: &Violation<'_>,
) -> Finding {
    let lines = witness::lines(calls, changes, violation).into_iter();
    let context = match witness::compaction(calls, violation) {
        Some((revision, call)) if call.is_ok() && call.last_line() < violation.line => {
            format!(" The history had been compacted at revision {revision}.")
        }
        Some((revision, _)) => format!(
            " A compaction at revision {revision} had been requested, and may have happened."
        ),
        None => String::new(),
    };
    Finding {
        key: Some(violation.key.to_owned()),
        at_ns: Some(calls.records[violation.line].time_ns),
        // A node serves a watch itself, but may only have forwarded another request.
        nodes: calls
            .at(violation.line)
            .as_watch()
            .and_then(|it| it.call.node())
            .into_iter()
            .collect(),
        evidence: lines
            .map(|line| {
                format!(
                    "{name}:{}: {}",
                    line_number(calls.records, line),
                    file::to_line(&calls.records[line])
                )
            })
            .collect(),
        ..Finding::new(
            violation.anomaly.name,
            violation.anomaly.headline,
            violation.explanation.clone() + &context,
        )
    }
}
