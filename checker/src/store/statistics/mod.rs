//! Statistics of a run: counts, latencies, availability, outages, elections and failovers.
//!
//! These are pure functions of a [`Recording`]. They describe a run and never affect its verdict,
//! which comes only from the checks. Each field documents how its figure is defined, and reports
//! print that definition beside the number.

mod calls;
pub(crate) mod client_errors;
#[cfg(feature = "campaigns")]
pub(crate) mod costs;
mod coverage;
pub(crate) mod key_times;
mod reader;
mod recording;
mod roles;
pub(crate) mod stale_reads;
mod turns;

use std::io;
use std::path::Path;

use whitewater_raft::event::Event;

pub use crate::run::observed::availability::AVAILABILITY_GAP_NS;
#[doc(hidden)]
pub use calls::ClientCalls;
pub use coverage::{NAMED as NAMED_SITUATIONS, StateCoverage};
pub use recording::{Operation, Outcome, Recording};
pub use roles::{NodeRoles, Reign, Span, State, reigns};

use crate::recording::fault::FaultRecord;
use crate::recording::spans::{between, length_ns, union, without};

/// The statistics of one run. Times are CLOCK_MONOTONIC nanoseconds.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Statistics {
    /// Client operations by outcome.
    pub operations: Counts,
    /// Client operations by function, in order of first use.
    pub functions: Vec<FunctionStatistics>,
    /// Client operations by phase.
    pub phases: Vec<PhaseStatistics>,
    /// The number of distinct keys.
    pub keys: u64,
    /// The number of distinct client processes. After an operation with an unknown outcome, a
    /// client continues as a new process.
    pub processes: u64,
    /// Latency of ok operations.
    pub latency: Latency,
    /// Latency of ok operations that overlapped no fault.
    pub latency_without_fault: Latency,
    /// Ok operations per second during the time under load.
    pub rate_per_s: f64,
    /// Ok operations per second during the part of the time under load without an active fault, or
    /// `None` if there was no such time.
    pub rate_without_fault_per_s: Option<f64>,
    /// The share of the time under load during which clients were served, from 0 to 1. `None` if
    /// there were no ok operations.
    ///
    /// The time under load runs from the start of the warm-up to the start of the final reads. If
    /// phases were not recorded, it runs from the first invocation to the last completion. A gap
    /// between two ok completions that is longer than [`AVAILABILITY_GAP_NS`] counts in full as
    /// unavailable. A time without faults in which the clients were stopped does not count at all.
    pub availability: Option<f64>,
    /// The longest time under load without an ok completion.
    pub longest_outage: Option<Outage>,
    /// Elections won and lost.
    pub elections: Elections,
    /// For each leader that was replaced, the nanoseconds from its loss to the election of the next
    /// leader.
    ///
    /// A leader is lost when it is paused, goes down, steps down or is partitioned by a fault,
    /// whichever comes first.
    pub failovers_ns: Vec<u64>,
    /// The effect of each fault on clients, in order of injection.
    pub faults: Vec<FaultStatistics>,
    /// Role, term and state of every node over time.
    pub nodes: Vec<NodeRoles>,
    /// The state coverage: the cluster states that the run reached.
    pub situations: StateCoverage,
}

/// Operations by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Operations that took effect.
    pub ok: u64,
    /// Operations that took no effect.
    pub fail: u64,
    /// Operations with an unknown outcome.
    pub info: u64,
}

impl Counts {
    /// The number of operations with any outcome.
    pub fn total(&self) -> u64 {
        self.ok + self.fail + self.info
    }

    fn from_operations<'a>(operations: impl IntoIterator<Item = &'a Operation>) -> Counts {
        let mut counts = Counts::default();
        for operation in operations {
            match operation.outcome {
                Outcome::Ok => counts.ok += 1,
                Outcome::Fail => counts.fail += 1,
                Outcome::Info => counts.info += 1,
            }
        }
        counts
    }
}

/// The statistics of one kind of operation.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FunctionStatistics {
    /// The function's name, such as `read`, `write` or `cas`.
    pub function: String,
    /// Its operations by outcome.
    pub counts: Counts,
    /// The latency of its ok operations.
    pub latency: Latency,
}

/// The statistics of one phase.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PhaseStatistics {
    /// The phase's name, such as `warm-up` or `faults`.
    pub name: String,
    /// The operations that began in this phase.
    pub counts: Counts,
}

/// A fault and its effect on clients.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FaultStatistics {
    /// The fault as it was planned, injected and observed.
    pub record: FaultRecord,
    /// When the fault was active, or `None` if it never was. If no healing was recorded, it lasts
    /// to the end of the recording.
    pub in_force_ns: Option<(u64, u64)>,
    /// The longest gap between two ok completions that overlaps the fault.
    pub longest_gap_ns: Option<u64>,
    /// The time from healing to the next ok completion.
    pub first_ok_after_heal_ns: Option<u64>,
    /// Elections won while the fault was active, or within a second after.
    pub elections_won: u64,
}

/// A fault, with the start and the end of the time during which it was active.
pub type InForce<'a> = (&'a FaultRecord, (u64, u64));

impl Statistics {
    /// Computes the statistics of a run folder from whichever files it has.
    pub fn of_run(folder: &Path) -> io::Result<Statistics> {
        Ok(Statistics::of_recording(&Recording::read(folder)?))
    }

    /// Computes the statistics of a recording.
    pub fn of_recording(recording: &Recording) -> Statistics {
        let nodes = roles::all_node_roles(recording);
        let reigns = reigns(&nodes);
        let ok_times = OkTimes::from_recording(recording);
        let mut processes: Vec<u64> =
            recording.operations.iter().map(|operation| operation.process).collect();
        processes.sort_unstable();
        processes.dedup();
        let faults: Vec<FaultStatistics> = recording
            .faults
            .iter()
            .map(|fault| fault_statistics(fault, recording, &reigns, &ok_times))
            .collect();
        Statistics {
            operations: Counts::from_operations(&recording.operations),
            functions: by_function(recording),
            phases: by_phase(recording),
            keys: recording.keys.len() as u64,
            processes: processes.len() as u64,
            latency: Latency::from_samples(ok_latencies(recording, |_| true)),
            latency_without_fault: latency_without_fault(recording),
            rate_per_s: ok_times.rate_outside(Vec::new()).unwrap_or_default(),
            rate_without_fault_per_s: ok_times.rate_outside(fault_spans(recording)),
            availability: ok_times.availability(),
            longest_outage: ok_times.longest_outage(&recording.faults),
            elections: elections(recording, &reigns),
            failovers_ns: failovers(recording, &reigns).iter().map(|it| it.1 - it.0).collect(),
            situations: StateCoverage::from_roles(&nodes, &faults),
            faults,
            nodes,
        }
    }

    /// The median time from losing a leader to electing the next, in nanoseconds.
    pub fn median_failover_ns(&self) -> Option<u64> {
        percentile(&mut self.failovers_ns.clone(), 50)
    }

    /// The faults that were active at some time.
    pub fn in_force(&self) -> impl Iterator<Item = InForce<'_>> {
        self.faults.iter().filter_map(|fault| Some((&fault.record, fault.in_force_ns?)))
    }

    /// The number of faults that had an observed effect.
    pub fn effective_faults(&self) -> usize {
        self.faults.iter().filter(|fault| fault.record.effective).count()
    }
}

fn ok_latencies(recording: &Recording, keep: impl Fn(&Operation) -> bool) -> Vec<u64> {
    recording
        .operations
        .iter()
        .filter(|operation| operation.outcome == Outcome::Ok && keep(operation))
        .filter_map(Operation::latency_ns)
        .collect()
}

fn fault_spans(recording: &Recording) -> Vec<(u64, u64)> {
    recording.faults.iter().filter_map(|fault| fault.active_span(recording.last_ns)).collect()
}

fn latency_without_fault(recording: &Recording) -> Latency {
    let spans = fault_spans(recording);
    Latency::from_samples(ok_latencies(recording, |operation| {
        let end = operation.completed_at_ns.unwrap_or(u64::MAX);
        spans.iter().all(|(from, to)| end < *from || operation.invoked_at_ns > *to)
    }))
}

fn by_function(recording: &Recording) -> Vec<FunctionStatistics> {
    let of_function = |(name, number): (&String, u16)| {
        let is_own = |operation: &Operation| operation.function == number;
        FunctionStatistics {
            function: name.clone(),
            counts: Counts::from_operations(recording.operations.iter().filter(|it| is_own(it))),
            latency: Latency::from_samples(ok_latencies(recording, is_own)),
        }
    };
    recording.functions.iter().zip(0..).map(of_function).collect()
}

fn by_phase(recording: &Recording) -> Vec<PhaseStatistics> {
    let ends = recording.phases.iter().skip(1).map(|phase| phase.1).chain([recording.last_ns]);
    recording
        .phases
        .iter()
        .zip(ends)
        .map(|((name, start_ns), end_ns)| {
            let from = recording.operations.partition_point(|one| one.invoked_at_ns < *start_ns);
            let to = recording.operations.partition_point(|one| one.invoked_at_ns < end_ns);
            let counts = Counts::from_operations(&recording.operations[from..to.max(from)]);
            PhaseStatistics { name: name.clone(), counts }
        })
        .collect()
}

fn fault_statistics(
    fault: &FaultRecord,
    recording: &Recording,
    reigns: &[Reign],
    ok_times: &OkTimes,
) -> FaultStatistics {
    /// An election that a fault caused may finish after the fault. A longer allowance would count
    /// elections that the next fault caused.
    const ELECTION_ALLOWANCE_NS: u64 = 1_000_000_000;
    let in_force_ns = fault.active_span(recording.last_ns);
    let elections_won = in_force_ns.map_or(0, |(from, to)| {
        let near = from..to + ELECTION_ALLOWANCE_NS;
        reigns.iter().filter(|reign| near.contains(&reign.start_ns)).count() as u64
    });
    FaultStatistics {
        record: fault.clone(),
        in_force_ns,
        longest_gap_ns: in_force_ns.and_then(|(from, to)| ok_times.longest_gap(from, to)),
        first_ok_after_heal_ns: fault
            .healed_at_ns
            .filter(|_| in_force_ns.is_some())
            .and_then(|healed| ok_times.next_after(healed).map(|time| time - healed)),
        elections_won,
    }
}

/// Percentiles of a set of latencies, in nanoseconds. All are 0 if the set is empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Latency {
    /// The number of latencies.
    pub count: u64,
    /// The median.
    pub p50_ns: u64,
    /// The 99th percentile.
    pub p99_ns: u64,
    /// The maximum.
    pub max_ns: u64,
}

impl Latency {
    fn from_samples(mut values: Vec<u64>) -> Latency {
        let count = values.len() as u64;
        let mut at = |percent| percentile(&mut values, percent).unwrap_or_default();
        Latency { p50_ns: at(50), p99_ns: at(99), max_ns: at(100), count }
    }
}

/// The nearest-rank percentile: the smallest value that at least `percent` percent of the values do
/// not exceed.
pub fn percentile(values: &mut [u64], percent: usize) -> Option<u64> {
    let rank = (values.len() * percent).div_ceil(100).max(1);
    (rank <= values.len()).then(|| *values.select_nth_unstable(rank - 1).1)
}

/// A period without an ok completion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outage {
    /// The time of the last ok completion before the outage.
    pub start_ns: u64,
    /// The time of the first ok completion after the outage.
    pub end_ns: u64,
    /// The IDs of the faults that were active during any part of the outage.
    pub faults: Vec<u32>,
}

/// The sorted times of ok completions, and the time under load.
struct OkTimes {
    times: Vec<u64>,
    /// The gaps between completions during the time under load, whose start and end count as
    /// completions.
    gaps: Vec<(u64, u64)>,
    /// The times without faults at which the clients asked for nothing. They do not count as time under load.
    rests: Vec<(u64, u64)>,
    from_ns: u64,
    to_ns: u64,
}

/// The long times without any open operation, after the clients had just been served. A run stops its clients on purpose,
/// while a client that only pauses between its retries has not been served.
fn rests(operations: &[Operation], ok_times: &[u64]) -> Vec<(u64, u64)> {
    let (mut busy_until_ns, mut all) = (0u64, Vec::new());
    for operation in operations {
        if operation.invoked_at_ns > busy_until_ns.saturating_add(AVAILABILITY_GAP_NS) {
            let served = ok_times[..ok_times.partition_point(|it| *it <= busy_until_ns)].last();
            if served.is_some_and(|it| busy_until_ns - it < AVAILABILITY_GAP_NS) {
                all.push((busy_until_ns, operation.invoked_at_ns));
            }
        }
        busy_until_ns = busy_until_ns.max(operation.completed_at_ns.unwrap_or(u64::MAX));
    }
    all
}

impl OkTimes {
    fn from_recording(recording: &Recording) -> OkTimes {
        let mut times: Vec<u64> = recording
            .operations
            .iter()
            .filter(|operation| operation.outcome == Outcome::Ok)
            .filter_map(|operation| operation.completed_at_ns)
            .collect();
        times.sort_unstable();
        let phase = |wanted: &str| {
            recording.phases.iter().find(|(name, _)| name.starts_with(wanted)).map(|phase| phase.1)
        };
        let first = recording.operations.first().map_or(0, |operation| operation.invoked_at_ns);
        let last = recording
            .operations
            .iter()
            .filter_map(|operation| operation.completed_at_ns)
            .max()
            .unwrap_or(first);
        let to_ns = phase("final").or_else(|| phase("quiesce")).unwrap_or(last);
        let from_ns = phase("warm-up").unwrap_or(first);
        let rests = without(rests(&recording.operations, &times), &union(fault_spans(recording)));
        let gaps = without(between(times.iter().copied(), (from_ns, to_ns)), &rests);
        OkTimes { times, gaps, rests, from_ns, to_ns }
    }

    /// The parts of the time under load that are outside `stretches`.
    fn outside(&self, mut stretches: Vec<(u64, u64)>) -> Vec<(u64, u64)> {
        stretches.extend(&self.rests);
        without([(self.from_ns, self.to_ns)], &union(stretches))
    }

    /// The first ok completion at or after a time.
    fn next_after(&self, time_ns: u64) -> Option<u64> {
        self.times.get(self.times.partition_point(|time| *time < time_ns)).copied()
    }

    /// Ok completions per second during the time under load outside `stretches`, or `None` if they
    /// cover all of it.
    fn rate_outside(&self, stretches: Vec<(u64, u64)>) -> Option<f64> {
        let free = self.outside(stretches);
        let free_ns = length_ns(&free);
        let at = |time_ns| self.times.partition_point(|time| *time < time_ns);
        let count: usize = free.iter().map(|(from, to)| at(*to) - at(*from)).sum();
        (free_ns > 0).then(|| count as f64 * 1e9 / free_ns as f64)
    }

    fn availability(&self) -> Option<f64> {
        let loaded_ns = length_ns(&self.outside(Vec::new()));
        if self.times.is_empty() || loaded_ns == 0 {
            return None;
        }
        let lost: u64 = self
            .gaps
            .iter()
            .map(|(from, to)| to - from)
            .filter(|gap| *gap > AVAILABILITY_GAP_NS)
            .sum();
        Some(1.0 - lost as f64 / loaded_ns as f64)
    }

    fn longest_outage(&self, faults: &[FaultRecord]) -> Option<Outage> {
        if self.times.is_empty() {
            return None;
        }
        let (start_ns, end_ns) = *self.gaps.iter().max_by_key(|(from, to)| to - from)?;
        let in_force = faults.iter().filter(|fault| {
            fault.active_span(self.to_ns).is_some_and(|(from, to)| from < end_ns && to > start_ns)
        });
        Some(Outage { start_ns, end_ns, faults: in_force.map(|fault| fault.id).collect() })
    }

    /// The longest gap that overlaps `from..to`.
    fn longest_gap(&self, from_ns: u64, to_ns: u64) -> Option<u64> {
        self.gaps
            .iter()
            .filter(|(start, end)| *start < to_ns && *end > from_ns)
            .map(|(start, end)| end - start)
            .max()
    }
}

/// The elections of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Elections {
    /// Terms that got a leader.
    pub won: u64,
    /// Campaigns that did not win their term. This is known only from traces.
    pub failed: u64,
    /// The highest term seen.
    pub highest_term: u64,
}

fn elections(recording: &Recording, reigns: &[Reign]) -> Elections {
    let count = |is: fn(&Event) -> bool| {
        recording.turns.iter().filter(|record| is(&record.event)).count() as u64
    };
    let campaigns = count(|event| matches!(event, Event::Campaign { pre_vote: false, .. }));
    let traced = count(|event| matches!(event, Event::Leader { .. }));
    let polled_term = recording.polls.iter().map(|poll| poll.term).max();
    let traced_term = recording.turns.iter().map(|record| record.term).max();
    Elections {
        won: if recording.turns.is_empty() { reigns.len() as u64 } else { traced },
        failed: campaigns.saturating_sub(traced),
        highest_term: polled_term.max(traced_term).unwrap_or_default(),
    }
}

/// When each leader was lost, and when the next one was elected.
fn failovers(recording: &Recording, reigns: &[Reign]) -> Vec<(u64, u64)> {
    let pairs = reigns.windows(2).map(|pair| (&pair[0], &pair[1]));
    pairs
        .filter(|(old, next)| old.term < next.term && old.start_ns < next.start_ns)
        .filter_map(|(old, next)| Some((lost_at_ns(recording, old, next.start_ns)?, next.start_ns)))
        // A node that is elected again between two polls was never seen to be lost.
        .filter(|it| it.0 < it.1)
        .collect()
}

/// When a leader was lost, given that its successor was elected at `replaced_ns`. `None` if that is
/// unknown.
fn lost_at_ns(recording: &Recording, old: &Reign, replaced_ns: u64) -> Option<u64> {
    // A fault explains the loss if it hit the node while it led, and was still active or only just
    // healed when the successor was elected.
    const AFTERMATH_NS: u64 = 1_000_000_000;
    let own = recording.faults.iter().filter(|fault| fault.nodes.contains(&old.node));
    let own = own.filter_map(|fault| fault.active_span(recording.last_ns));
    let mut hits = own.filter(|(from, to)| {
        (old.start_ns..=replaced_ns).contains(from) && to + AFTERMATH_NS >= replaced_ns
    });
    // The leader has outlasted a fault that was over when the next one hit it.
    let last_ns = hits.clone().map(|(from, _)| from).max();
    let hit = hits.find(|(from, to)| Some(*to) > last_ns || Some(*from) == last_ns);
    old.lost_before(replaced_ns).into_iter().chain(hit.map(|(from, _)| from)).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: u64 = 1_000_000_000;

    fn operation(at_ns: u64, latency_ns: u64, outcome: Outcome) -> Operation {
        Operation {
            process: 0,
            invoked_at_ns: at_ns,
            completed_at_ns: Some(at_ns + latency_ns),
            key: None,
            function: 0,
            node: None,
            outcome,
        }
    }

    fn fault(id: u32, kind: &str, node: &str, from_s: u64, to_s: u64) -> FaultRecord {
        FaultRecord {
            id,
            kind: kind.to_owned(),
            name: format!("{kind} {node}"),
            nodes: vec![node.to_owned()],
            started_at_ns: Some(from_s * S),
            effective_at_ns: Some(from_s * S),
            healed_at_ns: Some(to_s * S),
            effective: true,
            ..FaultRecord::default()
        }
    }

    /// One ok operation every 100 ms for 20 s, except from 5 s to 8 s because of a fault.
    fn recording() -> Recording {
        let times =
            (0..200u64).map(|step| step * S / 10).filter(|time| !(5 * S..8 * S).contains(time));
        let mut operations: Vec<Operation> =
            times.map(|time| operation(time, 1_000_000, Outcome::Ok)).collect();
        operations.push(operation(6 * S, 900_000_000, Outcome::Info));
        operations.push(operation(9 * S, 2_000_000, Outcome::Fail));
        operations.sort_by_key(|operation| operation.invoked_at_ns);
        Recording {
            operations,
            functions: vec!["read".to_owned()],
            phases: vec![("warm-up".to_owned(), 0), ("faults".to_owned(), 4 * S)],
            faults: vec![fault(1, "kill", "n1", 5, 7), fault(2, "pause", "n2", 15, 16)],
            last_ns: 20 * S,
            ..Recording::default()
        }
    }

    #[test]
    fn counts_and_phases_add_up() {
        let statistics = Statistics::of_recording(&recording());
        assert_eq!(statistics.operations, Counts { ok: 170, fail: 1, info: 1 });
        assert_eq!(statistics.phases[0].counts.total(), 40);
        assert_eq!(statistics.phases[1].counts.total(), 132);
        assert_eq!(statistics.functions[0].counts, statistics.operations);
    }

    #[test]
    fn the_gap_belongs_to_the_fault_in_force() {
        let statistics = Statistics::of_recording(&recording());
        let gap = statistics.faults[0].longest_gap_ns.unwrap();
        assert!((3 * S..3 * S + S / 5).contains(&gap), "gap {gap}");
        assert_eq!(statistics.faults[0].first_ok_after_heal_ns, Some(S + 1_000_000));
        assert!(statistics.faults[1].longest_gap_ns.unwrap() < S / 5);
        let outage = statistics.longest_outage.unwrap();
        assert_eq!(outage.faults, [1]);
        assert_eq!(outage.end_ns - outage.start_ns, gap);
    }

    #[test]
    fn an_empty_recording_has_no_statistics() {
        let statistics = Statistics::of_recording(&Recording::default());
        assert_eq!(statistics.operations.total(), 0);
        assert_eq!(statistics.availability, None);
        assert_eq!(statistics.longest_outage, None);
    }

    #[test]
    fn percentiles_are_values_that_occurred() {
        let latency = Latency::from_samples((1..=100).rev().collect());
        assert_eq!(latency, Latency { count: 100, p50_ns: 50, p99_ns: 99, max_ns: 100 });
        assert_eq!(
            Latency::from_samples(vec![7]),
            Latency { count: 1, p50_ns: 7, p99_ns: 7, max_ns: 7 }
        );
        assert_eq!(Latency::from_samples(Vec::new()), Latency::default());
    }

    fn ok_times(seconds: &[u64]) -> OkTimes {
        let served = seconds.iter().map(|at| operation(at * S / 10, 0, Outcome::Ok));
        let operations = [operation(0, 2 * S, Outcome::Info)].into_iter().chain(served).collect();
        let phases = vec![("warm-up".to_owned(), 0), ("final reads".to_owned(), 2 * S)];
        OkTimes::from_recording(&Recording { operations, phases, ..Recording::default() })
    }

    #[test]
    fn a_long_gap_counts_whole_and_a_short_one_not_at_all() {
        // Times are in tenths of a second. The gaps up to the end at 2 s are 0.4, 0.4, 0.8 and 0.4
        // s.
        let available = ok_times(&[4, 8, 16]).availability().unwrap();
        assert!((available - 0.6).abs() < 1e-9, "{available}");
    }

    #[test]
    fn a_time_in_which_served_clients_ask_for_nothing_is_no_outage() {
        let longest_gap_ns = |at_8: Outcome| {
            let outcomes = [(0, Outcome::Ok), (4, Outcome::Fail), (8, at_8), (30, Outcome::Ok)];
            let operations = outcomes.map(|(at, outcome)| operation(at * S / 10, 0, outcome));
            let recording = Recording { operations: operations.into(), ..Recording::default() };
            OkTimes::from_recording(&recording).longest_gap(0, 3 * S)
        };
        assert_eq!(
            [Outcome::Ok, Outcome::Fail].map(longest_gap_ns),
            [Some(S * 8 / 10), Some(3 * S)]
        );
    }

    #[test]
    fn silence_to_the_end_is_an_outage() {
        let outage = ok_times(&[1, 2]).longest_outage(&[]).unwrap();
        assert_eq!((outage.start_ns, outage.end_ns), (S / 5, 2 * S));
    }

    #[test]
    fn a_rate_without_faults_leaves_their_time_and_their_completions_out() {
        // The load lasts from 0 to 2 s. Two faults overlap, and one outlasts the load.
        let ok_times = ok_times(&[1, 2, 6, 12, 13, 19]);
        let faults = vec![(S / 2, S), (S * 7 / 10, S * 11 / 10), (S * 18 / 10, 3 * S)];
        // That leaves 0.5 s and 0.7 s without a fault, with 2 completions each.
        let rate = ok_times.rate_outside(faults).unwrap();
        assert!((rate - 4.0 / 1.2).abs() < 1e-9, "{rate}");
        assert_eq!(ok_times.rate_outside(vec![(0, 2 * S)]), None);
        assert_eq!(ok_times.rate_outside(Vec::new()), Some(3.0));
    }

    #[test]
    fn completions_after_the_load_do_not_count() {
        assert!((ok_times(&[1, 2, 25]).rate_outside(Vec::new()).unwrap() - 1.0).abs() < 1e-9);
    }

    /// `acted` is in seconds.
    fn reign(node: &str, term: u64, acted: &[(u64, u64)]) -> Reign {
        let acted: Vec<_> = acted.iter().map(|(from, to)| (from * S, to * S)).collect();
        Reign { node: node.to_owned(), term, start_ns: acted[0].0, acted }
    }

    #[test]
    fn a_cut_off_leader_is_lost_when_the_partition_begins() {
        let faults = vec![fault(3, "partition", "n1", 10, 15)];
        let recording = Recording { faults, last_ns: 20 * S, ..Recording::default() };
        // The old leader learns of the new term only at 16 s.
        let reigns = [reign("n1", 1, &[(1, 16)]), reign("n2", 2, &[(12, 20)])];
        assert_eq!(failovers(&recording, &reigns), [(10 * S, 12 * S)]);
    }

    #[test]
    fn a_failover_is_not_timed_from_a_fault_that_the_leader_outlasted() {
        let faults = vec![fault(1, "link", "n1", 2, 10), fault(2, "partition", "n1", 10, 15)];
        let recording = Recording { faults, last_ns: 20 * S, ..Recording::default() };
        let reigns = [reign("n1", 1, &[(1, 16)]), reign("n2", 2, &[(11, 20)])];
        assert_eq!(failovers(&recording, &reigns), [(10 * S, 11 * S)]);
    }

    #[test]
    fn two_leaders_of_one_term_are_not_a_failover() {
        let reigns = [reign("n1", 3, &[(1, 9)]), reign("n2", 3, &[(2, 9)])];
        assert!(failovers(&Recording::default(), &reigns).is_empty());
    }

    #[test]
    fn an_unobserved_loss_has_no_failover_time() {
        let again = [reign("n1", 1, &[(1, 5)]), reign("n1", 2, &[(5, 9)])];
        assert!(failovers(&Recording::default(), &again).is_empty());
        let reigns = [reign("n1", 1, &[(1, 9)]), reign("n2", 2, &[(5, 9)])];
        assert!(failovers(&Recording::default(), &reigns).is_empty());
    }

    #[test]
    fn a_quiet_loss_starts_at_the_step_down() {
        let reigns = [reign("n1", 1, &[(1, 4)]), reign("n2", 2, &[(5, 9)])];
        assert_eq!(failovers(&Recording::default(), &reigns), [(4 * S, 5 * S)]);
    }

    #[test]
    fn a_leader_that_came_back_in_its_own_term_was_lost_when_it_was_replaced() {
        let faults = vec![fault(1, "kill", "n1", 4, 5), fault(2, "kill", "n1", 30, 32)];
        let recording = Recording { faults, last_ns: 40 * S, ..Recording::default() };
        let reigns = [reign("n1", 1, &[(1, 4), (6, 30)]), reign("n2", 2, &[(31, 40)])];
        assert_eq!(
            failovers(&recording, &reigns),
            [(30 * S, 31 * S)],
            "the restart at 6 s is not a failover"
        );
    }
}
