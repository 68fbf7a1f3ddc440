//! What a deterministic run has cost: the work for each operation, what the nodes held, and how long recoveries took.
//!
//! Counts and virtual times do not depend on the machine's load, so two builds can be compared by them anywhere.
//! Each amount is attributed to the fault that had begun last.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::client_errors::message_form;
use super::{Operation, Outcome, Recording, Statistics, failovers, reigns};
use crate::recording::cluster_fact::ClusterFact;
use crate::recording::examination::Measurement;
use crate::recording::fact::Fact;
use crate::recording::fault::{FaultRecord, Scope};
use crate::recording::observation::{ProcessChange, StatusPoll};
use crate::recording::spans::Span;
use crate::recording::vitals::{Sign, Vitals};
use crate::store::run_folder::{HISTORY, VITALS, log};

/// The kinds of warning that are counted separately in one run. Any others are counted together.
const KINDS_MAX: usize = 500;

/// What the value of a cost counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[expect(missing_docs, reason = "the names say it")]
pub enum Unit {
    Count,
    Bytes,
    Nanoseconds,
    Fraction,
}

/// A unit, the least value of which a margin is taken, and how many times the usual margin applies.
///
/// Two builds elect other leaders and meet the faults in other states, so whatever depends on faults gets a wider margin.
#[derive(Clone, Copy, Debug)]
pub(in crate::store) struct Scale(
    pub(in crate::store) Unit,
    pub(in crate::store) f64,
    pub(in crate::store) f64,
);

/// One cost of one run. More is worse.
#[derive(Clone, Debug)]
pub(in crate::store) struct Cost {
    pub(in crate::store) name: String,
    pub(in crate::store) scale: Scale,
    /// The parts of its value, by the name of the fault. It is empty if the run has not measured this cost.
    pub(in crate::store) parts: BTreeMap<Option<String>, f64>,
}

/// The costs of one run.
#[derive(Clone, Debug, Default)]
pub struct RunCosts {
    /// All runs have the same ones, in the same order.
    pub(in crate::store) all: Vec<Cost>,
    /// How often the nodes logged each kind of warning.
    pub(in crate::store) warnings: BTreeMap<String, u64>,
}

/// An amount with its time, or with `None` if no fault can be named for it, and its weight in a mean.
type Sample = (Option<u64>, f64, f64);

struct Run<'a> {
    recording: &'a Recording,
    series: &'a [Vitals],
    /// Those that were injected before the end of `with_faults`, in order.
    faults: Vec<(&'a FaultRecord, Span)>,
    /// It begins with the first success, because the time to the first election is mostly chance.
    before_faults: Span,
    /// It ends where an examination repeats a fault, which it may do for only one of the builds.
    with_faults: Span,
    idle: Vec<Span>,
}

impl RunCosts {
    /// Measures a run.
    pub fn of_run(folder: &Path) -> io::Result<RunCosts> {
        let recording = Recording::read(folder)?;
        // The run's own report has said what is unreadable.
        let (series, mut examined) = (VITALS.read_leniently(folder, &mut Vec::new()), Vec::new());
        let (finder, mut connections) = (memchr::memmem::Finder::new(b"\"nemesis\""), None);
        HISTORY.each_line(folder, &mut Vec::new(), |line| {
            let Some(event) = finder.find(line).and_then(|_| serde_json::from_slice(line).ok())
            else {
                return true;
            };
            if let Some(ClusterFact::Examined(it)) = ClusterFact::from_event(&event) {
                examined.push((it.from_ns, it.measurement));
            } else if let Some(Fact::Dials { redirected, .. }) = Fact::from_event(&event) {
                connections = redirected.into_values().reduce(|sum, it| sum + it);
            }
            true
        });
        let mut warnings = BTreeMap::new();
        for file in
            recording.nodes.iter().filter_map(|it| std::fs::File::open(folder.join(log(it))).ok())
        {
            for line in BufReader::new(file).split(b'\n') {
                let Some(kind) = warning_kind(&String::from_utf8_lossy(&line?)) else { continue };
                let has_room = warnings.len() < KINDS_MAX || warnings.contains_key(&kind);
                *warnings.entry(if has_room { kind } else { "others".into() }).or_default() += 1;
            }
        }
        Ok(RunCosts { all: Run::new(&recording, &series, &examined).costs(connections), warnings })
    }
}

/// The words of a line without its numbers, if its level is a warning or worse.
///
/// Only a level counts, not a word of the message. Otherwise, rewording a line could make it a warning.
fn warning_kind(line: &str) -> Option<String> {
    const LEVELS: [&str; 8] = ["WARN", "WARNING", "WRN", "ERROR", "ERRO", "ERR", "CRIT", "FATAL"];
    /// The words of a time and a thread come first.
    const WORDS_BEFORE_LEVEL: usize = 12;
    let mut before = "";
    let words = line.split(|it: char| !it.is_alphanumeric()).filter(|it| !it.is_empty());
    let is_warning = words.take(WORDS_BEFORE_LEVEL).any(|word| {
        let is_labelled = std::mem::replace(&mut before, word) == "level";
        LEVELS.iter().any(|it| *it == word || is_labelled && it.eq_ignore_ascii_case(word))
    });
    is_warning.then(|| message_form(line))
}

impl<'a> Run<'a> {
    fn new(
        recording: &'a Recording,
        series: &'a [Vitals],
        examined: &[(u64, Measurement)],
    ) -> Self {
        let (mut end_ns, mut idle) = (recording.last_ns, Vec::new());
        for (from_ns, measurement) in examined {
            match measurement {
                Measurement::Idle { samples_ns } => idle.push(*samples_ns),
                Measurement::Repetitions(_) | Measurement::Change { .. } => {
                    end_ns = end_ns.min(*from_ns)
                }
                _ => {}
            }
        }
        let faults = recording.faults.iter().filter_map(|it| Some((it, it.active_span(end_ns)?)));
        let faults = Vec::from_iter(faults.filter(|it| it.1.0 < end_ns));
        let first_ns = faults.iter().filter_map(|it| it.0.started_at_ns).min().unwrap_or(end_ns);
        let served = recording.operations.iter().filter(|it| it.outcome == Outcome::Ok);
        let served_ns = served.filter_map(|it| it.completed_at_ns).min().unwrap_or(first_ns);
        Run {
            recording,
            series,
            faults,
            before_faults: (served_ns, first_ns),
            with_faults: (first_ns, end_ns),
            idle,
        }
    }

    /// `connections` are those between the nodes, in the whole run.
    fn costs(&self, connections: Option<u64>) -> Vec<Cost> {
        use Unit::{Bytes, Count, Fraction, Nanoseconds};
        let mut all = Vec::new();
        let mut add = |name: &str, scale, samples| all.push(self.mean(name, scale, samples));
        for (suffix, span, times) in
            [("", self.before_faults, 2.0), ("-with-faults", self.with_faults, 3.0)]
        {
            let latency = Scale(Nanoseconds, 1e5, times);
            add(&format!("read-latency{suffix}"), latency, self.latency(span, true, typical));
            add(&format!("write-latency{suffix}"), latency, self.latency(span, false, typical));
            add(
                &format!("p90-write-latency{suffix}"),
                Scale(Nanoseconds, 1e6, 5.0),
                self.latency(span, false, |it| it[it.len() - 1]),
            );
            let failed =
                |it: &Operation| counted(it.invoked_at_ns, u64::from(it.outcome != Outcome::Ok));
            add(
                &format!("failed-operations{suffix}"),
                Scale(Fraction, 0.1, 3.0),
                self.operations(span).iter().map(failed).collect(),
            );
            for (sign, name, unit, least) in WORK {
                add(
                    &format!("{name}-per-operation{suffix}"),
                    Scale(unit, least, times),
                    self.work(sign, span),
                );
            }
        }
        for (sign, name, unit, least) in WORK {
            let rate = |span: &Span| {
                let amounts =
                    self.work(sign, *span).into_iter().map(|it| it.1).reduce(|sum, it| sum + it);
                Some((None, amounts?, (span.1 - span.0) as f64 / 1e9))
            };
            add(
                &format!("{name}-per-idle-second"),
                Scale(unit, 20.0 * least, 5.0),
                self.idle.iter().filter_map(rate).collect(),
            );
        }
        let served =
            self.recording.operations.iter().filter(|it| it.outcome == Outcome::Ok).count() as f64;
        add(
            "peer-connections-per-operation",
            Scale(Count, 0.2, 5.0),
            Vec::from_iter(connections.map(|it| (None, it as f64, served))),
        );
        add("peak-descriptors", Scale(Count, 2.0, 2.0), self.peak(Sign::Descriptors));
        add("peak-threads", Scale(Count, 2.0, 2.0), self.peak(Sign::Threads));
        add("peak-memory", Scale(Bytes, 5e5, 3.0), self.peak(Sign::Memory));
        add("peak-data-on-disk", Scale(Bytes, 5e3, 3.0), self.peak(Sign::Data));
        all.extend(self.recoveries());
        all
    }

    fn recoveries(&self) -> Vec<Cost> {
        use Unit::{Count, Fraction, Nanoseconds};
        let mut all = Vec::new();
        let mut add = |name: &str, scale, samples| all.push(self.mean(name, scale, samples));
        let statistics = Statistics::of_recording(self.recording);
        let outages =
            statistics.faults.iter().filter_map(|it| Some((it.in_force_ns?.0, it.longest_gap_ns?)));
        let outages = outages.filter(|it| it.0 < self.with_faults.1).map(|it| counted(it.0, it.1));
        let time = Scale(Nanoseconds, 5e7, 3.0);
        add("outage-per-fault", time, outages.collect());
        add("failover-time", time, self.failovers(&statistics));
        add("restart-time", time, self.restarts());
        add("catch-up-time", time, self.catch_ups());
        add("elections-per-fault", Scale(Count, 0.2, 3.0), self.elections());
        let requests = self.faults.iter().map(|it| it.0);
        let requests =
            requests.filter(|it| matches!(it.scope(), Scope::Members | Scope::Leadership));
        let failed = |it: &FaultRecord| Some(counted(it.started_at_ns?, u64::from(!it.effective)));
        add(
            "failed-admin-requests",
            Scale(Fraction, 0.2, 3.0),
            requests.clone().filter_map(failed).collect(),
        );
        let took = |it: &FaultRecord| {
            Some(counted(it.started_at_ns?, it.effective_at_ns?.checked_sub(it.started_at_ns?)?))
        };
        add("admin-request-time", time, requests.filter_map(took).collect());
        all
    }

    fn mean(&self, name: &str, scale: Scale, samples: Vec<Sample>) -> Cost {
        let (weight, mut parts) = (samples.iter().map(|it| it.2).sum::<f64>(), BTreeMap::new());
        for (time_ns, amount, _) in samples.into_iter().filter(|_| weight > 0.0) {
            let fault = time_ns.and_then(|it| self.last_fault(it)).map(|it| it.name.clone());
            *parts.entry(fault).or_default() += amount / weight;
        }
        Cost { name: name.into(), scale, parts }
    }

    fn last_fault(&self, time_ns: u64) -> Option<&FaultRecord> {
        let begun = self.faults.partition_point(|it| it.0.started_at_ns <= Some(time_ns));
        self.faults[..begun].last().map(|it| it.0)
    }

    fn operations(&self, (from_ns, to_ns): Span) -> &[Operation] {
        let all = &self.recording.operations;
        let [from, to] = [from_ns, to_ns].map(|at| all.partition_point(|it| it.invoked_at_ns < at));
        &all[from..to.max(from)]
    }

    /// A summary of the fastest nine tenths of the operations after each fault, weighted by their number. Waiting for the end of a fault is an outage.
    fn latency(&self, span: Span, of_reads: bool, summary: fn(&[u64]) -> u64) -> Vec<Sample> {
        let is_counted = |it: &&Operation| {
            let is_read = self.recording.functions[usize::from(it.function)] == "read";
            let overlaps = |(_, (from, to)): &(_, Span)| {
                it.completed_at_ns >= Some(*from) && it.invoked_at_ns <= *to
            };
            it.outcome == Outcome::Ok && is_read == of_reads && !self.faults.iter().any(overlaps)
        };
        let counted = Vec::from_iter(self.operations(span).iter().filter(is_counted));
        let fault = |it: &Operation| self.last_fault(it.invoked_at_ns).map(|it| it.id);
        let sample = |own: &[&Operation]| {
            let mut all = Vec::from_iter(own.iter().filter_map(|it| it.latency_ns()));
            all.sort_unstable();
            let latency_ns = summary(all.get(..(9 * own.len()).div_ceil(10))?);
            Some((
                Some(own[0].invoked_at_ns),
                latency_ns as f64 * own.len() as f64,
                own.len() as f64,
            ))
        };
        counted.chunk_by(|one, next| fault(one) == fault(next)).filter_map(sample).collect()
    }

    /// What all nodes did between each two samples, weighted by the successful operations of that time.
    fn work(&self, sign: Sign, (from_ns, to_ns): Span) -> Vec<Sample> {
        let (mut latest, mut before_ns, mut all) = (BTreeMap::<u32, &Vitals>::new(), 0, Vec::new());
        for round in self.series.chunk_by(|one, next| one.time_ns == next.time_ns) {
            let amounts = round.iter().filter_map(|now| {
                // Only the bytes written start again with each process.
                let last = latest
                    .insert(now.node, now)
                    .filter(|it| sign != Sign::Written || it.boot == now.boot);
                Some(sign.of(now)?.saturating_sub(last.and_then(|it| sign.of(it)).unwrap_or(0)))
            });
            let (amount, span) =
                (amounts.reduce(|sum, it| sum + it), (before_ns, round[0].time_ns));
            before_ns = span.1;
            if let Some(amount) = amount.filter(|_| span.0 >= from_ns && span.1 <= to_ns) {
                let served = self.operations(span).iter().filter(|it| it.outcome == Outcome::Ok);
                all.push((span.1.checked_sub(1), amount as f64, served.count() as f64));
            }
        }
        all
    }

    /// Each new high of each node. Their mean is that of the nodes' peaks.
    fn peak(&self, sign: Sign) -> Vec<Sample> {
        let mut peaks = BTreeMap::new();
        let rise = |it: &Vitals| {
            let (level, is_first) = (sign.of(it)?, !peaks.contains_key(&it.node));
            let rise = rise_of(peaks.entry(it.node).or_default(), level);
            Some((Some(it.time_ns), rise, f64::from(u8::from(is_first))))
        };
        self.series.iter().filter(|it| it.time_ns <= self.with_faults.1).filter_map(rise).collect()
    }

    /// A transfer is no failover, and neither is a change of the leader without a fault.
    fn failovers(&self, statistics: &Statistics) -> Vec<Sample> {
        let sample = |(lost_ns, elected_ns): Span| {
            let mut faults = self.faults.iter().filter(|it| it.0.scope() != Scope::Leadership);
            let (_, (from_ns, _)) = faults.find(|(_, it)| it.0 <= elected_ns && lost_ns <= it.1)?;
            Some(counted(lost_ns.max(*from_ns), elected_ns - lost_ns))
        };
        failovers(self.recording, &reigns(&statistics.nodes))
            .into_iter()
            .filter_map(sample)
            .collect()
    }

    /// From the start of a process to its first answer.
    fn restarts(&self) -> Vec<Sample> {
        let (mut started, (from_ns, to_ns)) = (BTreeMap::new(), self.with_faults);
        let events =
            self.recording.processes.iter().filter(|it| (from_ns..to_ns).contains(&it.time_ns));
        Vec::from_iter(events.filter_map(|it| match it.change {
            ProcessChange::Started => started.insert(&it.node, it.time_ns).and(None),
            ProcessChange::Ready => started.remove(&it.node).map(|at| counted(at, it.time_ns - at)),
            _ => None,
        }))
    }

    /// From the end of a fault until its node has applied what any node had by then, or until another fault hits it.
    fn catch_ups(&self) -> Vec<Sample> {
        let (mut all, shows_applied) =
            (Vec::new(), self.recording.polls.iter().any(|it| it.applied > 0));
        let index = |it: &StatusPoll| if shows_applied { it.applied } else { it.commit };
        for (fault, (from_ns, healed_ns)) in
            self.faults.iter().filter(|it| it.0.scope() != Scope::Leadership)
        {
            let polls = &self.recording.polls;
            let (before, after) =
                polls.split_at(polls.partition_point(|it| it.time_ns <= *healed_ns));
            // The indexes of different Raft groups cannot be compared.
            let goal = before.iter().filter(|it| it.groups.is_empty()).map(index).max();
            for node in fault.nodes.iter().filter(|_| goal > Some(0)) {
                let others = self
                    .faults
                    .iter()
                    .filter(|it| it.1.1 > *healed_ns && it.0.nodes.contains(node));
                let next_ns = others.map(|it| it.1.0).min().unwrap_or(self.with_faults.1);
                let reached = after.iter().find(|it| it.node == *node && Some(index(it)) >= goal);
                let end_ns = reached.map_or(next_ns, |it| it.time_ns.min(next_ns));
                all.extend((end_ns > *healed_ns).then(|| counted(*from_ns, end_ns - healed_ns)));
            }
        }
        all
    }

    /// Each term is an election, also one that nobody has won.
    fn elections(&self) -> Vec<Sample> {
        let (mut highest, (from_ns, to_ns)) = (0, self.with_faults);
        let rises = self
            .recording
            .polls
            .iter()
            .map(|it| (Some(it.time_ns), rise_of(&mut highest, it.term), 0.0));
        let mut all = Vec::from_iter(
            rises.filter(|it| it.1 > 0.0 && (Some(from_ns)..Some(to_ns)).contains(&it.0)),
        );
        all.extend((highest > 0).then_some((None, 0.0, self.faults.len() as f64)));
        all
    }
}

/// The signs that count work: their names, and the least value for each operation of which a margin is taken.
const WORK: [(Sign, &str, Unit, f64); 4] = [
    (Sign::Syncs, "syncs", Unit::Count, 0.05),
    (Sign::Written, "bytes-written", Unit::Bytes, 50.0),
    (Sign::Sent, "peer-traffic", Unit::Bytes, 50.0),
    (Sign::LogLines, "log-lines", Unit::Count, 0.2),
];

/// A median would jump between the latencies of the leader and of a follower that forwards.
fn typical(latencies_ns: &[u64]) -> u64 {
    latencies_ns.iter().sum::<u64>() / latencies_ns.len() as u64
}

fn counted(time_ns: u64, amount: u64) -> Sample {
    (Some(time_ns), amount as f64, 1.0)
}

/// Raises `highest` to `value`, and returns by how much.
fn rise_of(highest: &mut u64, value: u64) -> f64 {
    value.saturating_sub(std::mem::replace(highest, value.max(*highest))) as f64
}

#[cfg(test)]
mod tests;
