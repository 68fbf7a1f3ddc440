//! The `liveness` check: a running, connected majority elects a leader and serves within the plan's
//! bounds.
//!
//! The check examines every interval without a successful operation. It is a violation if, for
//! longer than the bound, the same majority of voters was running, unaffected by faults and
//! receiving requests. Two cases do not depend on election luck and have shorter bounds: a stable
//! leader that does not serve, and a leaderless majority in which no node campaigns (see `outage`).
//!
//! A leader that cannot commit may still serve reads, so the intervals without a successful write
//! are examined in the same way, except while the run had made its clients only read. So are those
//! without a successful read, because reads often have a path of their own.
//!
//! The timeline says which nodes had to make progress. Time in which the clients were stalled too is
//! not counted, and stalls of the host are discounted ([`crate::recording::starvation`]). An outage
//! beyond the bound that is not proven makes the check undecided, so a pass has none.
//! [`crate::recording::bounds`] derives the bounds.

mod conduct;
mod elections;
mod hung;
mod laggards;
mod members;
mod outage;

pub use elections::UNSTABLE_LEADER_CHANGES;
use laggards::Laggards;
use members::Members;
use outage::Outage;

use whitewater_history::analysis::{CheckState, Finding};
use whitewater_history::history::{Function, History, Operation, Outcome};
use whitewater_history::internal::{
    Assessment, Heading, MILLISECOND, Problem, SHOWN_MAX, Setting, seconds, times,
};

use super::stuck::is_write;
use super::{Observed, began_ns};
use crate::recording::legacy::fault_words;
use crate::recording::spans::{Span, between, length_ns, overlap_ns, without};
use crate::store::run_folder::checked::RequiredProgress;
use crate::store::run_folder::{HISTORY, PROCESSES};
use crate::timeline::{READ_ONLY, STOPPED};

/// A healthy majority makes progress, and every member works at the end.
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
/// The check is undecided if a frozen machine left it less than 1/n of the time with a healthy majority.
const EXAMINED_SHARE_LEAST: u64 = 5;
/// Reads are examined by themselves if they are at least 1/n of the successes. Rarer ones could all go to a minority by chance.
const READ_SHARE_LEAST: usize = 5;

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
    let (Some(history), Some(_)) = (observed.history(), &observed.processes) else {
        return HEADING.not_exercised(
            &format!("no {HISTORY} or no {PROCESSES}"),
            "whitewater run, which writes both",
        );
    };
    let members = Members::new(observed, history);
    let laggards = Laggards::new(observed, &members, service_ms * MILLISECOND);
    let mut check = match observed.is_without_clients {
        true => elections::liveness(observed, history, &laggards, leader_ms),
        false => of_clients(observed, history, &laggards, (leader_ms, service_ms)),
    };
    if let Some(progress) = required_progress(observed).filter(|_| check.exercise.is_none()) {
        check.summary += &format!("; {}", progress.words());
    }
    // `healing` reports a node that a fault still affects.
    let end = observed.timeline().state_at(u64::MAX);
    let faulted = end.impaired() | end.paused() | end.changing();
    let mut not_working = members.not_working(observed.final_nodes() - faulted);
    let hung = hung::hung_nodes(observed, history, service_ms * MILLISECOND);
    not_working.retain(|own| hung.iter().all(|it| it.nodes != own.nodes));
    check.exercise.take_if(|_| !not_working.is_empty() || !hung.is_empty());
    check
        .with(hung.into_iter().map(|it| Problem::new(CheckState::Broken, it)))
        .with_undecided(not_working)
}

/// The part of the fault phase in which progress was required. `None` if the run has no such phase.
pub(crate) fn required_progress(observed: &Observed) -> Option<RequiredProgress> {
    let history = observed.history()?;
    let end_ns = began_ns(history, "recovery").or(began_ns(history, "end"))?;
    let phase = (began_ns(history, "faults")?, end_ns);
    RequiredProgress::new(phase, observed.timeline().exemptions(phase))
}

fn of_clients(
    observed: &Observed,
    history: &History,
    laggards: &Laggards<'_>,
    (leader_ms, service_ms): (u64, u64),
) -> Assessment {
    let mut idle = observed.timeline().load_spans(&[STOPPED]);
    let all = Outages::of(observed, history, (&history.operations, "operation"), &idle);
    let writes = Outages::of_writes(observed, history, &all, leader_ms * MILLISECOND);
    let reads = Outages::of_reads(observed, history, &all, leader_ms * MILLISECOND);
    let mut summary = format!("longest outage with a healthy majority {}", seconds(all.longest_ns));
    if writes.longest_ns > all.longest_ns {
        summary += &format!(", and {} for writes", seconds(writes.longest_ns));
    }
    if reads.longest_ns > all.longest_ns.max(writes.longest_ns) + STILL_NS {
        summary += &format!(", and {} for reads", seconds(reads.longest_ns));
    }
    summary += &format!("; the limit is {}", seconds(service_ms * MILLISECOND));
    if leader_ms != service_ms {
        summary += &format!(", or {} without a leader", seconds(leader_ms * MILLISECOND));
    }
    idle.extend(wait_before_final_operations(history));
    let [stuck, maybe_stuck] = laggards.stuck(&idle);
    let without_writes = observed.timeline().load_spans(&[STOPPED, READ_ONLY]);
    let loads = between(without_writes.iter().flat_map(|it| [it.0, it.1]), client_span(history));
    let reported = [&stuck[..], &maybe_stuck].concat();
    let behind = laggards.left_behind(&loads, &reported);
    let broken = [all.broken, writes.broken, reads.broken, stuck].concat();
    // A run that never got to its faults has no other explanation.
    let is_stuck_at_start = began_ns(history, "faults").is_none();
    let unstable = is_stuck_at_start.then(|| elections::unstable(observed, (0, u64::MAX)));
    let late = [
        Vec::from_iter(unstable.flatten()),
        all.late,
        writes.late,
        reads.late,
        maybe_stuck,
        behind,
    ]
    .concat();
    match (broken.len() as u64, late.len() as u64) {
        (0, 0) => {
            return healed_too_soon(observed, history, service_ms)
                .unwrap_or_else(|| as_far_as_examined(summary, observed, client_span(history)));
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

/// The result if no outage was too long. The check holds only if it could examine some of `span`.
fn as_far_as_examined(summary: String, observed: &Observed, span: Span) -> Assessment {
    let timeline = observed.timeline();
    let healthy = without(timeline.required(span), &timeline.load_spans(&[STOPPED]));
    let healthy_ns = length_ns(&healthy);
    if healthy_ns == 0 {
        let why = "no majority was healthy while the clients ran";
        return HEADING.not_exercised(why, "a run with time between its faults");
    }
    let examined_ns = length_ns(&without(healthy, timeline.starvation.frozen()));
    if EXAMINED_SHARE_LEAST * examined_ns >= healthy_ns {
        return HEADING.holds(summary);
    }
    let explanation = format!(
        "Its stalls left only {} of the {} with a healthy majority. Run with `--deterministic`, whose \
         clock does not depend on the machine's load.",
        seconds(examined_ns),
        seconds(healthy_ns)
    );
    let headline = "The machine was too busy for liveness to be checked.";
    let problem =
        Problem::new(CheckState::Undecided, Finding::new("held-up", headline, explanation));
    HEADING.holds(summary).with([problem.advising([Setting::Rate.lower()])])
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
        pauses: &[Span],
    ) -> Outages {
        let mut outages = Outages::default();
        let gaps = gaps_between(counted, client_span(history));
        for (index, gap) in gaps.iter().copied().enumerate() {
            let parts = without([gap], pauses).into_iter();
            let parts = parts.filter_map(|it| observed.timeline().longest_stretch(it));
            let Some(stretch) = parts.max_by_key(|it| it.length_ns()) else { continue };
            let outage = Outage {
                gap,
                is_ended: index > 0,
                is_over: index + 1 < gaps.len(),
                stretch,
                stalled_ns: stalled_ns(history, stretch.span),
                is_discounted: false,
                counted,
                noun,
                observed,
            };
            if !has_requests(counted, stretch.span) {
                // A workload may have no writes, but clients that send nothing at all are stuck.
                let is_all = counted.len() == history.operations.len();
                let is_tried = is_all || !invoked_during(counted, stretch.span).is_empty();
                outages.late.extend(is_tried.then(|| outage.with_few_requests()).flatten());
                continue;
            }
            outages.longest_ns = outages.longest_ns.max(stretch.length_ns());
            match outage.verdict() {
                Some(Ok(broken)) => outages.broken.push(broken),
                Some(Err(late)) => outages.late.push(late),
                None => {}
            }
        }
        outages
    }

    /// The outages that affect only writes.
    fn of_writes(observed: &Observed, history: &History, all: &Outages, margin_ns: u64) -> Outages {
        // A cas mismatch changes nothing, and a node may answer it without a majority.
        let is_counted = |it: &&Operation| is_write(it) && it.outcome != Outcome::Rejected;
        let writes: Vec<Operation> =
            history.operations.iter().filter(is_counted).copied().collect();
        let pauses = observed.timeline().load_spans(&[STOPPED, READ_ONLY]);
        let own = Outages::of(observed, history, (&writes, "write"), &pauses);
        own.beyond(all, margin_ns, ("no-change", NO_CHANGE))
    }

    /// The outages that affect only reads.
    fn of_reads(observed: &Observed, history: &History, all: &Outages, margin_ns: u64) -> Outages {
        let is_read = |it: &&Operation| it.function == Function::Read;
        let reads = Vec::from_iter(history.operations.iter().filter(is_read).copied());
        // The final reads have every key, even if the workload has no others.
        let served = |all| {
            invoked_during(all, client_span(history)).iter().filter(|it| it.is_answered()).count()
        };
        if READ_SHARE_LEAST * served(&reads) < served(&history.operations).max(1) {
            return Outages::default();
        }
        let pauses = observed.timeline().load_spans(&[STOPPED]);
        let own = Outages::of(observed, history, (&reads, "read"), &pauses);
        own.beyond(all, margin_ns, ("no-read", NO_READ))
    }

    /// Renames the violations, and drops each outage that is at most `margin_ns` longer than what `all` reports for the same time.
    fn beyond(self, all: &Outages, margin_ns: u64, (anomaly, headline): (&str, &str)) -> Outages {
        let span = |it: &Finding| (it.at_ns.unwrap_or(0), it.until_ns.unwrap_or(0));
        let is_new = |finding: &Finding, reported: &[&[Finding]]| {
            let own = span(finding);
            let shared = reported.iter().copied().flatten().map(|it| overlap_ns(span(it), own));
            let shared_ns: u64 = shared.sum();
            shared_ns == 0 || own.1 - own.0 > shared_ns + margin_ns
        };
        let broken = self.broken.into_iter().filter(|it| is_new(it, &[&all.broken]));
        let broken = broken.map(|finding| Finding {
            anomaly: anomaly.to_owned(),
            headline: headline.to_owned(),
            ..finding
        });
        let late = self.late.into_iter().filter(|it| is_new(it, &[&all.broken, &all.late]));
        Outages { broken: broken.collect(), late: late.collect(), ..self }
    }
}

const NO_CHANGE: &str =
    "A healthy majority served reads, but completed no write within the time limit.";
const NO_READ: &str =
    "A healthy majority completed writes, but served no read within the time limit.";

/// The final phase begins without clients, until every member has caught up.
fn wait_before_final_operations(history: &History) -> Option<Span> {
    let from_ns = began_ns(history, "final")?;
    let begun = history.operations.iter().map(|it| it.invoked_at_ns);
    Some((from_ns, begun.filter(|it| *it >= from_ns).min()?))
}

/// Whether enough of these operations were invoked in `span` for it to count as an outage.
fn has_requests(operations: &[Operation], span: Span) -> bool {
    invoked_during(operations, span).len() >= OUTAGE_OPERATIONS_MIN
}

fn invoked_during(operations: &[Operation], (from_ns, to_ns): Span) -> &[Operation] {
    let at = |time_ns| operations.partition_point(|it| it.invoked_at_ns < time_ns);
    &operations[at(from_ns)..at(to_ns.max(from_ns))]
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
