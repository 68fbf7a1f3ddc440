//! Checks watches and leases against the guarantees in docs/watches-and-leases.md.
//!
//! No check needs a search: revisions order the changes, and unique values identify their writes.

mod anomalies;
mod calls;
mod catch_up;
mod changes;
mod delivery;
mod etcd;
pub(crate) mod exhibit;
pub(crate) mod file;
pub(crate) mod leases;
mod states;
#[cfg(test)]
mod tests;
mod witness;

use std::collections::BTreeMap;

use whitewater_history::CheckError;
use whitewater_history::analysis::{CheckState, Finding};
use whitewater_history::internal::{Assessment, Problem, SHOWN_MAX, grouped};

use crate::recording::coordination::{Entry, Record};
use crate::recording::fault::{FaultRecord, Scope};
use crate::recording::spans::{Span, union};
use crate::recording::starvation::{Starvation, unproven};
pub(crate) use anomalies::CHECKS;
use anomalies::{EVENTS, EXCLUSION, Examined, Results, Violation};
use calls::Calls;
use changes::Changes;

/// The violations of each kind that get a witness. The rest are counted.
const WITNESSES_MAX: usize = 3;

/// A kind of request that never succeeded counts as broken after this many errors.
const ERRORS_UNTIL_BROKEN: usize = 5;

/// What the rest of a run says about time bounds.
#[derive(Debug, Default)]
pub(crate) struct Circumstances {
    /// The periods of clock faults, sorted and disjoint.
    skewed: Vec<Span>,
    starvation: Starvation,
    has_unhealed_fault: bool,
    is_whole_run: bool,
}

impl Circumstances {
    pub(crate) fn new(faults: &[FaultRecord], starvation: Starvation) -> Self {
        let of_clocks = faults.iter().filter(|it| it.scope() == Scope::Clock);
        let skewed = of_clocks
            .filter_map(|it| Some((it.injected_at_ns()?, it.healed_at_ns.unwrap_or(u64::MAX))));
        let has_unhealed_fault = faults.iter().any(|it| it.effective && it.healed_at_ns.is_none());
        Self { skewed: union(skewed.collect()), starvation, has_unhealed_fault, is_whole_run: true }
    }

    fn to_problem(&self, violation: &Violation<'_>, finding: Finding) -> Problem {
        let Some((span, bound_ns)) = violation.overdue else {
            return Problem::new(CheckState::Broken, finding);
        };
        match self.starvation.excuse(span, bound_ns) {
            Some(stalls) => Problem::new(CheckState::Undecided, unproven(finding, &stalls)),
            None if self.has_unhealed_fault => inconclusive(format!(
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
) -> Result<Vec<Assessment>, CheckError> {
    let calls = Calls::new(records).map_err(|(line, error)| CheckError::Model {
        file: name.to_owned(),
        line: line as u64 + 1,
        message: error.to_string(),
    })?;
    let (changes, mut results) = examine(&calls, &circumstances.skewed);
    // A witness has only the calls that it needs.
    if circumstances.is_whole_run || results.violations.is_empty() {
        require_activity(&mut results);
    }
    let assess_one = |&Examined { check, count, what, exercise }: &Examined| {
        let mut assessment = match count {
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
        assessment.with(undecided.map(|it| inconclusive(it.1.clone()))).listing(SHOWN_MAX)
    };
    Ok(results.examined.iter().map(assess_one).collect())
}

fn examine<'a>(calls: &'a Calls<'a>, skewed: &[Span]) -> (Changes<'a>, Results<'a>) {
    let mut results = Results::default();
    let changes = Changes::new(calls, &mut results);
    if calls.has_watches || !calls.has_leases || !results.violations.is_empty() {
        delivery::check(calls, &changes, &mut results);
        catch_up::check(calls, &changes, &mut results);
    }
    if calls.has_leases {
        leases::check(calls, skewed, &mut results);
    }
    require_evidence(calls, &mut results);
    results.violations.sort_by_key(|it| it.line);
    (changes, results)
}

/// Prevents a pass if responses were unusable, or if a part of a workload never worked.
fn require_evidence(calls: &Calls<'_>, results: &mut Results<'_>) {
    let mut kinds = BTreeMap::new();
    for call in &calls.all {
        let (check, kind) = match call.request.entry {
            Entry::Put { .. } => (EVENTS, "put"),
            Entry::Delete { .. } => (EVENTS, "delete"),
            Entry::Compact { .. } => (EVENTS, "compaction"),
            Entry::Watch { prefix: false, .. } => (EVENTS, "watch of a key"),
            Entry::Watch { prefix: true, .. } => (EVENTS, "watch of a prefix"),
            Entry::Acquire { .. } => (EXCLUSION, "request for a lock"),
            Entry::Renew { .. } => (EXCLUSION, "renewal"),
            _ => (EXCLUSION, "release"),
        };
        let (_, successes, errors) = kinds.entry(kind).or_insert((check, 0, Vec::new()));
        *successes += usize::from(call.is_ok() || !call.notifications.is_empty());
        match call.outcome() {
            Some(Entry::Fail { error } | Entry::Unknown { error }) => errors.push(error),
            Some(Entry::Unusable { error }) => results.undecided.push((
                check,
                format!("A response to the watch of {} could not be used: {error}.", call.sender()),
            )),
            _ => {}
        }
    }
    for (kind, (check, successes, errors)) in kinds {
        if let Some(error) =
            errors.last().filter(|_| successes == 0 && errors.len() >= ERRORS_UNTIL_BROKEN)
        {
            results.undecided.push((check, format!("No {kind} succeeded. The last error was “{error}”. `whitewater try` tests each request.")));
        }
    }
}

/// Prevents a pass without any event, or without any handover of a lock.
fn require_activity(results: &mut Results<'_>) {
    let empty = results
        .examined
        .iter()
        .filter(|it| it.count == 0 && [EVENTS.name, EXCLUSION.name].contains(&it.check.name));
    results.undecided.extend(empty.map(|it| (it.check, format!("There were no {}.", it.what))));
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
    let compaction = witness::compaction(calls, violation)
        .filter(|it| it.1.is_ok() && it.1.last_line() < violation.line);
    let context = compaction
        .map(|it| format!(" The history had been compacted at revision {}.", it.0))
        .unwrap_or_default();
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
            .map(|line| format!("{name}:{}: {}", line + 1, file::to_line(&calls.records[line])))
            .collect(),
        ..Finding::new(
            violation.anomaly.name,
            violation.anomaly.headline,
            violation.explanation.clone() + &context,
        )
    }
}
