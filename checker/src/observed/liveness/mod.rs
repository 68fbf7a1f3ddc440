//! The `liveness` check: a running, connected majority elects a leader and serves within the plan's
//! bounds.
//!
//! The check examines every interval without a successful operation. It is a violation if, for
//! longer than the bound, the same majority of voters was running, unaffected by faults and
//! receiving requests. Two cases do not depend on election luck and have shorter bounds: a stable
//! leader that does not serve, and a leaderless majority in which no node campaigns (see `outage`).
//!
//! The check is conservative. Nodes only count if they are known to be healthy (see `stretches`),
//! and time in which the clients were stalled too is not counted. If the bound is only exceeded
//! when host stalls are included, the check is undecided ([`crate::starvation`]).
//! [`crate::promises`] derives the bounds.

mod outage;
mod stretches;

use outage::Outage;
pub(crate) use stretches::Stretches;

use super::stuck::writes;
use super::{Observed, began_ns};
use crate::analysis::{CheckResult, CheckState, Finding, Heading, SHOWN_MAX};
use crate::history::History;
use crate::numbers::{MILLISECOND, seconds, times};
use crate::run_folder::{HISTORY, PROCESSES};
use crate::spans::between;
use crate::starvation::{Starvation, unproven};

const HEADING: Heading =
    Heading::new("liveness", "a healthy majority elects a leader and serves in time");
/// An interval without a success only counts as an outage if at least this many operations were
/// invoked in it.
pub(crate) const OUTAGE_OPERATIONS_MIN: usize = 5;
/// Clients time out after one second, so a longer time without any client event means that the host
/// stalled.
const STILL_NS: u64 = 1_500_000_000;
/// The advice for downtime that makes a run undecided.
pub(crate) const SLOW_ADVICE: &str = "A busy machine can cause this, so it is not a violation. Run \
    again on an idle machine; if it recurs, look at the outages in the report's timeline.";

pub(crate) fn liveness(observed: &Observed) -> CheckResult {
    if observed.bounds.is_none() && observed.target.is_some() {
        let why = "no liveness bounds are known for this target";
        return HEADING.not_exercised(why, "a new run, whose plan states the bounds");
    }
    let Some(promises) = observed.bounds else {
        return HEADING.not_exercised(
            "no plan with liveness bounds",
            "whitewater run, whose plan states the bounds",
        );
    };
    let (Some(leader_ms), Some(service_ms)) =
        (promises.leader_within_ms, promises.service_within_ms)
    else {
        return HEADING.not_exercised(
            "the target states no liveness bound",
            "a plan with leader_within_ms and service_within_ms",
        );
    };
    let (Some(history), Some(processes)) = (observed.history(), &observed.processes) else {
        return HEADING.not_exercised(
            &format!("no {HISTORY} or no {PROCESSES}"),
            "whitewater run, which writes both",
        );
    };
    let stretches = Stretches::new(processes, &observed.faults, &observed.nodes);
    let Outages { longest_ns, broken: mut findings, late } =
        Outages::of(observed, history, &stretches);
    if findings.is_empty() {
        findings = without_changes(observed, history, &stretches);
    }
    let state = if findings.is_empty() { CheckState::Undecided } else { CheckState::Broken };
    let summary = format!(
        "longest outage with a healthy majority {}; the limit is {}, or {} without a leader",
        seconds(longest_ns),
        seconds(service_ms * MILLISECOND),
        seconds(leader_ms * MILLISECOND),
    );
    let count = findings.len();
    let summary = match (count, late.len()) {
        (0, 0) => summary,
        (0, late) => format!("{summary}; longer than expected {}", times(late as u64)),
        _ => format!("{summary}; exceeded {}", times(count as u64)),
    };
    findings.extend(late);
    findings.truncate(SHOWN_MAX);
    let unlisted = count.saturating_sub(SHOWN_MAX) as u64;
    CheckResult { unlisted, ..HEADING.result(state, summary, findings) }
}

/// Finds outages that affect only writes. A leader that cannot commit may still serve reads.
fn without_changes(observed: &Observed, history: &History, stretches: &Stretches) -> Vec<Finding> {
    let mut alone = History::default();
    alone.operations.extend(writes(history.operations.iter()).cloned());
    alone.nemesis.clone_from(&history.nemesis);
    let headline = "A healthy majority served reads, but completed no write within the time limit.";
    let of_writes = |finding: Finding| Finding {
        anomaly: "no-change".to_owned(),
        headline: headline.to_owned(),
        explanation: format!("Counting only writes: {}", finding.explanation),
        ..finding
    };
    Outages::of(observed, &alone, stretches).broken.into_iter().map(of_writes).collect()
}

/// The results for all intervals without a successful operation.
struct Outages {
    /// The longest outage during which a majority was healthy.
    longest_ns: u64,
    broken: Vec<Finding>,
    /// Outages that were longer than expected but are not proven violations.
    late: Vec<Finding>,
}

impl Outages {
    fn of(observed: &Observed, history: &History, stretches: &Stretches) -> Outages {
        let mut outages = Outages { longest_ns: 0, broken: Vec::new(), late: Vec::new() };
        let gaps = gaps(history);
        let starvation = Starvation::from_history(Some(history));
        for (index, gap) in gaps.iter().copied().enumerate() {
            let Some(stretch) = stretches.longest(gap) else { continue };
            let span = stretch.span;
            if history.invoked_during(span).len() < OUTAGE_OPERATIONS_MIN {
                continue;
            }
            outages.longest_ns = outages.longest_ns.max(stretch.length_ns());
            let outage = Outage {
                gap,
                is_ended: index > 0,
                is_over: index + 1 < gaps.len(),
                stretch,
                stalled_ns: stalled_ns(history, span),
                observed,
            };
            match outage.check(history) {
                Some(broken) => match starvation.describe(span) {
                    None => outages.broken.push(broken),
                    Some(stalls) => match outage.check_parts(history, &starvation.free(span)) {
                        Some(broken) => outages.broken.push(broken),
                        None => outages.late.push(unproven(broken, &stalls)),
                    },
                },
                None => outages.late.extend(outage.later()),
            }
        }
        outages
    }
}

/// The intervals between consecutive successful operations while clients were running.
pub(crate) fn gaps(history: &History) -> Vec<(u64, u64)> {
    let begun = || history.operations.iter().map(|operation| operation.invoked_at_ns);
    let Some(first_ns) = begun().next() else { return Vec::new() };
    let from_ns = began_ns(history, "warm-up").unwrap_or(first_ns);
    let end_ns = began_ns(history, "final").unwrap_or(u64::MAX);
    let to_ns = begun().filter(|at_ns| *at_ns < end_ns).max().unwrap_or(from_ns);
    let successes = history.operations.iter().filter(|it| it.is_answered());
    let successes = successes.map(|it| it.completed_at_ns);
    let mut gaps = between(successes, (from_ns, to_ns));
    gaps.retain(|(from_ns, to_ns)| from_ns < to_ns);
    gaps
}

/// The total time in an interval in which the clients themselves were stalled, as shown by gaps
/// between client events that exceed the client timeout.
fn stalled_ns(history: &History, (from_ns, to_ns): (u64, u64)) -> u64 {
    // Fast path: nearly all intervals are too short to contain a stall.
    if to_ns - from_ns <= STILL_NS {
        return 0;
    }
    let ends = history.operations.iter().map(|operation| operation.completed_at_ns);
    let begins = history.operations.iter().map(|operation| operation.invoked_at_ns);
    let holes =
        between(begins.chain(ends), (from_ns, to_ns)).into_iter().map(|hole| hole.1 - hole.0);
    holes.filter(|hole_ns| *hole_ns > STILL_NS).sum()
}

#[cfg(test)]
mod tests;
