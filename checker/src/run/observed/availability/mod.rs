//! Measures availability for the `strength` check: a cluster must serve whenever the plan allows it
//! to.
//!
//! Service is expected while the timeline has a majority that nothing disturbs. After each possible
//! leader loss, the cluster gets the plan's `recovery_allowance_ms`. The longest server start-up time
//! is added to that, because a machine that starts servers slowly also recovers slowly. The remaining
//! time is *stable*, and clients must be served in it. Stalls of the machine are left out.
//!
//! The downtime allowed in the stable time is 10% ([`UNCAUSED_SHARE`]) plus one recovery. This
//! covers spontaneous elections on a busy machine.
//!
//! Faults can be so frequent that no stable time remains, so a second limit applies to all the time
//! with a majority: 10% plus one recovery for each fault that interrupted service. A fault injected
//! during an outage adds no allowance.
//!
//! Exceeding either limit makes the run undecided. It is not a violation.

use std::collections::HashMap;

use whitewater_history::internal::{MILLISECOND, seconds};

use super::Observed;
use super::liveness::{OUTAGE_OPERATIONS_MIN, gaps};
use crate::recording::fault::FaultRecord;
use crate::recording::node_set::NodeSet;
use crate::recording::observation::{ProcessChange, ProcessEvent};
use crate::recording::spans::{Span, length_ns, overlap_ns, union, without};
use crate::timeline::STOPPED;

/// A longer gap between two successful operations counts as downtime. Half a second is about one
/// election timeout of the bundled server, and far above its normal latency.
pub const AVAILABILITY_GAP_NS: u64 = 500_000_000;

/// The fraction of time that the cluster may be down without a fault to explain it.
const UNCAUSED_SHARE: f64 = 0.1;

const ADVICE: &str = "Look at the outages in the report's timeline, and at the nodes' logs.";

/// The expected and actual availability of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Availability {
    /// The stable time: a majority was available and no recovery was in progress.
    pub(crate) expected_ns: u64,
    /// The downtime within the stable time.
    pub(crate) lost_ns: u64,
    /// The time allowed for one recovery.
    pub(crate) allowance_ns: u64,
    /// All the time in which a majority was available, including recoveries.
    pub(crate) with_majority_ns: u64,
    /// The downtime while a majority was available.
    pub(crate) away_ns: u64,
    /// The number of events that may have interrupted service, including the first election.
    pub(crate) losses: u64,
}

impl Availability {
    /// `None` if the target has no recovery allowance, no client ran, or the data is missing.
    pub(crate) fn measure(observed: &Observed) -> Option<Availability> {
        let allowance_ms = observed.bounds?.recovery_allowance_ms?;
        let (history, processes) = (observed.history()?, observed.processes.as_ref()?);
        let gaps = gaps(history);
        let span = (gaps.first()?.0, gaps.last()?.1);
        let allowance_ns =
            allowance_ms * MILLISECOND + start_ns(processes).min(allowance_ms * MILLISECOND);
        let timeline = observed.timeline();
        let healthy = timeline.undisturbed(NodeSet::EMPTY, span);
        // The cluster may need an election each time that it has a majority again.
        let mut moments = Vec::from_iter(healthy.iter().map(|it| it.0).filter(|it| *it > span.0));
        moments.push(span.0);
        moments.extend(observed.faults.iter().filter_map(|fault| leader_loss_ns(fault, &gaps)));
        let losses = moments.iter().filter(|at_ns| was_served(**at_ns, &gaps)).count() as u64;
        let with_majority = without(healthy, &timeline.load_spans(&[STOPPED])).into_iter();
        let with_majority =
            Vec::from_iter(with_majority.flat_map(|it| timeline.starvation.free(it)));
        let recoveries = moments.into_iter().map(|at_ns| (at_ns, at_ns + allowance_ns)).collect();
        let expected = without(with_majority.iter().copied(), &union(recoveries));
        let long: Vec<Span> = gaps
            .into_iter()
            .filter(|(from_ns, to_ns)| to_ns - from_ns > AVAILABILITY_GAP_NS)
            .filter(|gap| history.invoked_during(*gap).len() >= OUTAGE_OPERATIONS_MIN)
            .collect();
        let lost =
            |expected: &Span| long.iter().map(|gap| overlap_ns(*gap, *expected)).sum::<u64>();
        Some(Availability {
            expected_ns: length_ns(&expected),
            lost_ns: expected.iter().map(lost).sum(),
            allowance_ns,
            with_majority_ns: length_ns(&with_majority),
            away_ns: with_majority.iter().map(lost).sum(),
            losses,
        })
    }

    pub(crate) fn allowed_ns(&self) -> u64 {
        self.allowance_ns + (self.expected_ns as f64 * UNCAUSED_SHARE) as u64
    }

    /// The downtime allowed while a majority was available.
    pub(crate) fn away_allowed_ns(&self) -> u64 {
        let recoveries_ns = (self.losses + 1) * self.allowance_ns;
        recoveries_ns + (self.with_majority_ns as f64 * UNCAUSED_SHARE) as u64
    }

    /// The reason why the run is undecided, if there was too much downtime.
    pub(crate) fn shortfall(&self) -> Option<String> {
        if self.lost_ns <= self.allowed_ns() {
            return (self.away_ns > self.away_allowed_ns()).then(|| {
                format!(
                    "The cluster had a healthy majority for {}, but served nothing for {} of \
                     that time. The limit is {}: {} for each of {} leader losses and one spare, \
                     plus {:.0} % of the time. {ADVICE}",
                    seconds(self.with_majority_ns),
                    seconds(self.away_ns),
                    seconds(self.away_allowed_ns()),
                    seconds(self.allowance_ns),
                    self.losses,
                    UNCAUSED_SHARE * 100.0,
                )
            });
        }
        Some(format!(
            "The cluster had a healthy majority for {} (excluding {} after each leader loss), \
             but served nothing for {} of that time. The limit is {}: {:.0} % of the time plus \
             one recovery. {ADVICE}",
            seconds(self.expected_ns),
            seconds(self.allowance_ns),
            seconds(self.lost_ns),
            seconds(self.allowed_ns()),
            UNCAUSED_SHARE * 100.0,
        ))
    }

    /// For example `available for 91 % of the 61.2 s with a majority, 100 % of the 13.5 s outside
    /// recoveries`.
    pub(crate) fn summary(&self) -> Option<String> {
        let share = |lost_ns: u64, of_ns: u64| {
            let share = 100.0 * (1.0 - lost_ns as f64 / of_ns as f64);
            format!("{share:.0} % of the {}", seconds(of_ns))
        };
        let whole = || {
            format!("available for {} with a majority", share(self.away_ns, self.with_majority_ns))
        };
        let stable = || format!(", {} outside recoveries", share(self.lost_ns, self.expected_ns));
        let stable = if self.expected_ns > 0 { stable() } else { String::new() };
        (self.with_majority_ns > 0).then(|| whole() + &stable)
    }
}

/// The longest time that any server took from start to ready.
fn start_ns(processes: &[(u32, ProcessEvent)]) -> u64 {
    let (mut begun, mut longest_ns) = (HashMap::new(), 0);
    for (_, event) in processes {
        let process = (&event.node, event.pid);
        match event.change {
            ProcessChange::Started => drop(begun.entry(process).or_insert(event.time_ns)),
            ProcessChange::Ready => {
                let begun_ns = begun.remove(&process).unwrap_or(event.time_ns);
                longest_ns = longest_ns.max(event.time_ns.saturating_sub(begun_ns));
            }
            _ => {}
        }
    }
    longest_ns
}

/// When a fault may have removed the leader. `None` if it spared the leader, or if there was no
/// known leader and the cluster was already down.
fn leader_loss_ns(fault: &FaultRecord, gaps: &[Span]) -> Option<u64> {
    let at_ns = fault.injected_at_ns()?;
    match fault.leader_hit {
        Some(true) => Some(at_ns),
        Some(false) => None,
        None => was_served(at_ns, gaps).then_some(at_ns),
    }
}

/// Whether an operation succeeded shortly before `at_ns`.
fn was_served(at_ns: u64, gaps: &[Span]) -> bool {
    let gap = gaps.iter().find(|(from_ns, to_ns)| (*from_ns..*to_ns).contains(&at_ns));
    gap.is_none_or(|(from_ns, _)| at_ns - from_ns <= AVAILABILITY_GAP_NS)
}

#[cfg(test)]
mod tests;
