//! The `liveness` check: a running, connected majority elects a leader and serves within the plan's
//! bounds.
//!
//! The check examines every interval without a successful operation. It is a violation if, for
//! longer than the bound, the same majority of voters was running, unaffected by faults and
//! receiving requests. Two cases do not depend on election luck and have shorter bounds: a stable
//! leader that does not serve, and a leaderless majority in which no node campaigns (see `outage`).
//!
//! A leader that cannot commit may still serve reads, so the intervals without a successful write
//! are examined in the same way, except while the run had made its clients only read.
//!
//! The check is conservative. Nodes only count if they are known to be healthy (see `stretches`),
//! and time in which the clients were stalled too is not counted. If the bound is only exceeded
//! when host stalls are included, the check is undecided ([`crate::recording::starvation`]). It does not hold
//! if stalls or faults left it little or nothing to examine.
//! [`crate::recording::bounds`] derives the bounds.

mod conduct;
mod elections;
mod idle;
mod outage;
mod stretches;

pub use elections::UNSTABLE_LEADER_CHANGES;
use outage::Outage;
pub(crate) use stretches::Stretches;

use whitewater_history::analysis::{CheckState, Finding};
use whitewater_history::history::{History, Operation, Outcome};
use whitewater_history::internal::{
    Assessment, Heading, MILLISECOND, SHOWN_MAX, Setting, seconds, times,
};

use super::stuck::is_write;
use super::{Observed, began_ns};
use crate::recording::legacy::fault_words;
use crate::recording::spans::{Span, between, length_ns, overlap_ns, without};
use crate::recording::starvation::{Starvation, unproven};
use crate::store::run_folder::{HISTORY, PROCESSES};

const HEADING: Heading =
    Heading::new("liveness", "a healthy majority elects a leader and serves in time");
/// An interval without a success only counts as an outage if at least this many operations were
/// invoked in it.
pub(crate) const OUTAGE_OPERATIONS_MIN: usize = 5;
/// Clients time out after one second, so a longer time without any client event means that the host
/// stalled.
const STILL_NS: u64 = 1_500_000_000;
/// The most that a long outage adds to that timeout.
const PATIENCE_MAX_NS: u64 = 4_000_000_000;

pub(crate) fn liveness(observed: &Observed) -> Assessment {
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
    match observed.is_without_clients {
        true => elections::liveness(observed, history, &stretches, leader_ms),
        false => of_clients(observed, history, &stretches, (leader_ms, service_ms)),
    }
}

fn of_clients(
    observed: &Observed,
    history: &History,
    stretches: &Stretches,
    (leader_ms, service_ms): (u64, u64),
) -> Assessment {
    let all = Outages::of(
        observed,
        history,
        (&history.operations, "operation"),
        stretches,
        &load_spans(history, &[STOPPED]),
    );
    let writes = Outages::of_writes(observed, history, stretches, &all, leader_ms * MILLISECOND);
    let mut summary = format!("longest outage with a healthy majority {}", seconds(all.longest_ns));
    if writes.longest_ns > all.longest_ns {
        summary += &format!(", and {} for writes", seconds(writes.longest_ns));
    }
    summary += &format!("; the limit is {}", seconds(service_ms * MILLISECOND));
    if leader_ms != service_ms {
        summary += &format!(", or {} without a leader", seconds(leader_ms * MILLISECOND));
    }
    let mut idle = load_spans(history, &[STOPPED]);
    idle.extend(wait_before_final_operations(history));
    let [stuck, maybe_stuck] = idle::laggards(observed, history, &idle, service_ms * MILLISECOND);
    let broken = [all.broken, writes.broken, stuck].concat();
    // A run that never got to its faults has no other explanation.
    let is_stuck_at_start = began_ns(history, "faults").is_none();
    let unstable = is_stuck_at_start.then(|| elections::unstable(observed, history, (0, u64::MAX)));
    let late = [Vec::from_iter(unstable.flatten()), all.late, writes.late, maybe_stuck].concat();
    match (broken.len() as u64, late.len() as u64) {
        (0, 0) => {
            return healed_too_soon(observed, history, service_ms).unwrap_or_else(|| {
                as_far_as_examined(summary, history, stretches, client_span(history))
            });
        }
        (0, count) => summary += &format!("; longer than expected {}", times(count)),
        (count, _) => summary += &format!("; exceeded {}", times(count)),
    }
    HEADING.result(CheckState::Broken, summary, broken).with_undecided(late).listing(SHOWN_MAX)
}

/// The result if a test of failover was given up before the bound. The cluster might never have
/// served again without the heal, so the check must not hold.
fn healed_too_soon(observed: &Observed, history: &History, bound_ms: u64) -> Option<Assessment> {
    let mut given_up = observed.stored_faults.iter().filter(|it| it.failed_over == Some(false));
    given_up.find_map(|fault| {
        let (from_ns, to_ns) = (fault.effective_at_ns?, fault.healed_at_ns?);
        // An isolated primary may go on serving by itself, which is no outage.
        let early = history.invoked_during((from_ns, from_ns.midpoint(to_ns)));
        if early.iter().any(|it| is_write(it) && it.outcome == Outcome::Ok) {
            return None;
        }
        let why = format!(
            "the cluster did not fail over during {}, which was healed after {}; the limit is {}",
            fault_words(fault),
            seconds(to_ns - from_ns),
            seconds(bound_ms * MILLISECOND)
        );
        Some(HEADING.not_exercised(&why, "`[times] liveness`, if the server is meant to fail over"))
    })
}

/// The result if no outage was too long. The check holds only if it could examine at least half of
/// the time in `span` in which a majority was healthy.
fn as_far_as_examined(
    summary: String,
    history: &History,
    stretches: &Stretches,
    span: Span,
) -> Assessment {
    let healthy: Vec<Span> = without(stretches.healthy(span), &load_spans(history, &[STOPPED]));
    let healthy_ns = length_ns(&healthy);
    if healthy_ns == 0 {
        let why = "no majority was healthy while the clients ran";
        return HEADING.not_exercised(why, "a run with time between its faults");
    }
    let starvation = Starvation::from_history(Some(history));
    let free_ns: u64 = healthy.iter().map(|span| length_ns(&starvation.free(*span))).sum();
    let left_out = format!(
        "the host machine stalled the run, which left out {} of the {} with a healthy majority",
        seconds(healthy_ns - free_ns),
        seconds(healthy_ns)
    );
    match free_ns {
        _ if free_ns == healthy_ns => HEADING.holds(summary),
        _ if 2 * free_ns >= healthy_ns => HEADING.holds(format!("{summary}; {left_out}")),
        _ => HEADING
            .not_exercised(&left_out, "a less busy machine, or less load")
            .advising([Setting::Rate.lower()]),
    }
}

/// The results for all intervals without a successful operation.
#[derive(Default)]
struct Outages {
    /// The longest outage during which a majority was healthy.
    longest_ns: u64,
    broken: Vec<Finding>,
    /// Outages that were longer than expected but are not proven violations.
    late: Vec<Finding>,
}

impl Outages {
    /// Only `counted` end an outage, or show that the cluster was receiving requests in it. The
    /// clients were not meant to send them during `pauses`.
    fn of(
        observed: &Observed,
        history: &History,
        (counted, noun): (&[Operation], &str),
        stretches: &Stretches,
        pauses: &[Span],
    ) -> Outages {
        let mut outages = Outages::default();
        let gaps = gaps_between(counted, client_span(history));
        let starvation = Starvation::from_history(Some(history));
        for (index, gap) in gaps.iter().copied().enumerate() {
            let parts = without([gap], pauses).into_iter().filter_map(|it| stretches.longest(it));
            let Some(stretch) = parts.max_by_key(|it| it.length_ns()) else { continue };
            let span = stretch.span;
            if !has_requests(counted, span) {
                continue;
            }
            outages.longest_ns = outages.longest_ns.max(stretch.length_ns());
            let outage = Outage {
                gap,
                is_ended: index > 0,
                is_over: index + 1 < gaps.len(),
                stretch,
                stalled_ns: stalled_ns(history, span),
                counted,
                noun,
                observed,
            };
            match outage.check() {
                Some(broken) => match starvation.describe(span) {
                    None => outages.broken.push(broken),
                    Some(stalls) => match outage.check_parts(history, &starvation.free(span)) {
                        Some(broken) => outages.broken.push(broken),
                        None => outages.late.push(unproven(broken, &stalls)),
                    },
                },
                None => outages.late.extend(outage.later(&starvation)),
            }
        }
        outages
    }

    /// The outages that affect only writes. One that is at most `margin_ns` longer than what `all`
    /// reports for the same time is not reported again.
    fn of_writes(
        observed: &Observed,
        history: &History,
        stretches: &Stretches,
        all: &Outages,
        margin_ns: u64,
    ) -> Outages {
        // A cas mismatch changes nothing, and a node may answer it without a majority.
        let is_counted = |it: &&Operation| is_write(it) && it.outcome != Outcome::Rejected;
        let writes: Vec<Operation> =
            history.operations.iter().filter(is_counted).copied().collect();
        let own = Outages::of(
            observed,
            history,
            (&writes, "write"),
            stretches,
            &load_spans(history, &[STOPPED, "read-only"]),
        );
        let span = |it: &Finding| (it.at_ns.unwrap_or(0), it.until_ns.unwrap_or(0));
        let is_new = |finding: &Finding, reported: &[&[Finding]]| {
            let own = span(finding);
            let shared = reported.iter().copied().flatten().map(|it| overlap_ns(span(it), own));
            let shared_ns: u64 = shared.sum();
            shared_ns == 0 || own.1 - own.0 > shared_ns + margin_ns
        };
        let broken = own.broken.into_iter().filter(|it| is_new(it, &[&all.broken]));
        let broken = broken.map(|finding| Finding {
            anomaly: "no-change".to_owned(),
            headline: NO_CHANGE.to_owned(),
            ..finding
        });
        let late = own.late.into_iter().filter(|it| is_new(it, &[&all.broken, &all.late]));
        Outages { broken: broken.collect(), late: late.collect(), ..own }
    }
}

const NO_CHANGE: &str =
    "A healthy majority served reads, but completed no write within the time limit.";

/// The load while a sequence or a script has stopped the clients.
pub(super) const STOPPED: &str = "stopped";

/// The intervals in which the clients were asked for one of these loads.
pub(super) fn load_spans(history: &History, loads: &[&str]) -> Vec<Span> {
    let changes = history.nemesis.iter().map(|(_, event)| event).filter(|event| event.f == "load");
    let ends = changes.clone().skip(1).map(|event| event.time_ns).chain([u64::MAX]);
    let own = changes.zip(ends).filter(|(event, _)| loads.iter().any(|it| event.value == *it));
    own.map(|(event, end_ns)| (event.time_ns, end_ns)).collect()
}

/// The final phase begins without clients, until every member has caught up.
fn wait_before_final_operations(history: &History) -> Option<Span> {
    let from_ns = began_ns(history, "final")?;
    let begun = history.operations.iter().map(|it| it.invoked_at_ns);
    Some((from_ns, begun.filter(|it| *it >= from_ns).min()?))
}

/// Whether enough of these operations were invoked in `span` for it to count as an outage.
fn has_requests(operations: &[Operation], (from_ns, to_ns): Span) -> bool {
    let at = |time_ns| operations.partition_point(|it| it.invoked_at_ns < time_ns);
    at(to_ns).saturating_sub(at(from_ns)) >= OUTAGE_OPERATIONS_MIN
}

/// The time in which clients were running, up to the final reads.
fn client_span(history: &History) -> Span {
    let begun = || history.operations.iter().map(|operation| operation.invoked_at_ns);
    let Some(first_ns) = begun().next() else { return (0, 0) };
    let from_ns = began_ns(history, "warm-up").unwrap_or(first_ns);
    let end_ns = began_ns(history, "final").unwrap_or(u64::MAX);
    (from_ns, begun().filter(|at_ns| *at_ns < end_ns).max().unwrap_or(from_ns))
}

/// The intervals between consecutive successful operations while clients were running.
pub(crate) fn gaps(history: &History) -> Vec<Span> {
    gaps_between(&history.operations, client_span(history))
}

fn gaps_between(operations: &[Operation], span: Span) -> Vec<Span> {
    let successes = operations.iter().filter(|it| it.is_answered());
    let mut gaps = between(successes.map(|it| it.completed_at_ns), span);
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
    let holes = between(begins.chain(ends), (from_ns, to_ns)).into_iter();
    // The runner lets clients wait longer as an outage goes on. If none of them reads, all can be waiting.
    let waited_ns = |at_ns: u64| STILL_NS + ((at_ns - from_ns) / 4).min(PATIENCE_MAX_NS);
    holes.filter(|it| it.1 - it.0 > waited_ns(it.0)).map(|it| it.1 - it.0).sum()
}

#[cfg(test)]
mod tests;
