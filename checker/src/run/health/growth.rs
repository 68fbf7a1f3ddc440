//! Nothing grows with each repetition of a fault and then stays.
//!
//! Caches, pools and garbage collectors grow too, so growth during the schedule is only a suspicion. The runner then
//! repeats the suspected fault for as long as something grows. A leak must grow again and again, beyond the usual
//! size of a pool. It must not grow as fast without the fault, and must outlast the usual timeouts of idle connections and threads.

use std::collections::BTreeMap;

use whitewater_history::analysis::Finding;
use whitewater_history::internal::seconds;

use super::{Loss, Period, Records, anomaly_of, cite};
use crate::recording::examination::Repetitions;
use crate::recording::fault::FaultRecord;
use crate::recording::legacy::fault_words;
use crate::recording::node_set::name;
use crate::recording::vitals::{Sign, Vitals, by_process, sampled_at};

/// A leak has reached a new high in this many repetitions.
const INCREASES: usize = 8;
/// How long a fault is repeated while something keeps growing.
pub const REPEAT_NS: u64 = 300_000_000_000;
/// The repetitions end once this many in a row have added nothing, and a quarter of all.
const PATIENCE: usize = 2;
/// Growth this soon after a fault is attributed to it, because a reconnection or a snapshot may leak too.
const RECOVERY_NS: u64 = 5_000_000_000;
/// Below this many times the least suspected growth, most suspicions are refuted.
const SLIGHT_TIMES: i64 = 10;
/// How long the cluster is idle before growth counts as lasting. Go closes idle connections after 90 s, and Java's pools
/// end idle threads after 60 s.
pub const REST_NS: u64 = 120_000_000_000;

/// The amounts that matter for one sign.
#[derive(Debug)]
struct Limits {
    sign: Sign,
    /// The growth in all faults of a family that is a suspicion.
    suspected: i64,
    /// The growth in one repetition that counts.
    increase: i64,
    /// The growth that a pool may have. Some fill up one by one and never shrink, as Python's `ThreadPoolExecutor` does.
    pool: i64,
    /// The growth in all repetitions that is worth a warning, even if it has stopped.
    large: i64,
}

static LIMITS: [Limits; 3] = [
    Limits { sign: Sign::Descriptors, suspected: 4, increase: 1, pool: 64, large: 100 },
    Limits { sign: Sign::Threads, suspected: 8, increase: 1, pool: 64, large: 100 },
    Limits {
        sign: Sign::Memory,
        suspected: 64 << 20,
        increase: 1 << 20,
        pool: 0,
        large: 256 << 20,
    },
];

/// What a process holds, less what `clients` connections would explain.
fn held(sign: Sign, sample: &Vitals, clients: u64) -> Option<i64> {
    let explained = if sign == Sign::Memory { 0 } else { clients };
    Some(sign.of(sample)?.cast_signed().saturating_sub(explained.cast_signed()))
}

/// The same for the samples of one process. A connection that has been closed may still have its thread.
fn levels(sign: Sign, samples: &[&Vitals]) -> Option<Vec<i64>> {
    let mut clients = 0;
    let level = |it: &&Vitals| {
        clients = clients.max(it.clients.unwrap_or(0));
        held(sign, it, clients)
    };
    samples.iter().map(level).collect()
}

/// A fault during which something grew.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Suspect {
    /// What grew.
    pub sign: Sign,
    /// The fault's id.
    pub fault: u32,
    /// How long the growth went on after the fault.
    pub delay_ns: u64,
    /// Whether the growth was no more than pools of connections usually show.
    pub is_slight: bool,
}

/// For each family of faults in which processes have outgrown the `reference`, its worst fault. The worst family comes first.
pub fn suspects(series: &[Vitals], reference: &[Vitals], faults: &[&FaultRecord]) -> Vec<Suspect> {
    // For each family and sign: the sum of the growth, the largest single one, its fault and its delay.
    let mut families = BTreeMap::<_, (i64, (i64, u32, u64))>::new();
    for process in by_process(series) {
        for (at, Limits { sign, .. }) in LIMITS.iter().enumerate() {
            let usual = reference.iter().filter_map(|it| held(*sign, it, it.clients.unwrap_or(0)));
            let measured =
                Vec::from_iter(process.iter().copied().filter(|it| sign.of(it).is_some()));
            let (Some(usual), Some(mut floors)) = (usual.max(), levels(*sign, &measured)) else {
                continue;
            };
            // What comes back later is no leak, and neither is what a new process needs to get to the usual level.
            let mut floor = i64::MAX;
            for level in floors.iter_mut().rev() {
                floor = floor.min(*level);
                *level = floor.max(usual);
            }
            for fault in faults {
                let Some((step @ 1.., delay_ns)) = step_during(fault, faults, &measured, &floors)
                else {
                    continue;
                };
                let (sum, worst) = families.entry((&fault.kind, at)).or_default();
                (*sum, *worst) = (*sum + step, (step, fault.id, delay_ns).max(*worst));
            }
        }
    }
    let mut all =
        Vec::from_iter(families.into_iter().map(|((_, at), (sum, (_, fault, delay_ns)))| {
            let times = sum / LIMITS[at].suspected;
            (
                times,
                Suspect { sign: LIMITS[at].sign, fault, delay_ns, is_slight: times < SLIGHT_TIMES },
            )
        }));
    all.retain(|it| it.0 > 0);
    all.sort_by_key(|it| (it.1.sign, -it.0));
    all.into_iter().map(|it| it.1).collect()
}

/// How far the floor rose during a fault and the recovery from it, and how long after the fault it got there. The process
/// must have had two more samples, to give something back.
fn step_during(
    fault: &FaultRecord,
    all: &[&FaultRecord],
    samples: &[&Vitals],
    floors: &[i64],
) -> Option<(i64, u64)> {
    let count_before = |time_ns| samples.partition_point(|it| it.time_ns < time_ns);
    let (before, healed_ns) =
        (count_before(fault.started_at_ns?).checked_sub(1)?, fault.healed_at_ns?);
    let first = Some(count_before(healed_ns)).filter(|it| it + 1 < floors.len())?;
    let starts = all.iter().filter_map(|it| it.started_at_ns).filter(|it| *it >= healed_ns);
    let end = count_before(starts.fold(healed_ns + RECOVERY_NS, u64::min)).min(floors.len() - 1);
    let floor = floors[end.saturating_sub(1).max(first)];
    let reached = samples[floors.partition_point(|it| *it < floor)];
    Some((floor - floors[before], reached.time_ns.saturating_sub(healed_ns)))
}

/// One process over the repetitions of a fault.
#[derive(Clone, Debug)]
pub struct Growth<'a> {
    limits: &'static Limits,
    /// The one before the first repetition, and the one after each.
    samples: Vec<&'a Vitals>,
    /// The numbers of the repetitions in which it reached a new high.
    increases: Vec<usize>,
    /// The last repetition in which any process may have grown, or 0.
    last_rise: usize,
}

impl<'a> Growth<'a> {
    /// The process that has grown most often, of those that have lived through all these samples.
    pub fn of(series: &'a [Vitals], sign: Sign, samples_ns: &[u64]) -> Option<Growth<'a>> {
        let limits = LIMITS.iter().find(|it| it.sign == sign)?;
        let highs = |levels: Vec<i64>| {
            let is_high =
                |at: &usize| levels[..*at].iter().all(|it| levels[*at] >= it + limits.increase);
            Vec::from_iter((1..levels.len()).filter(is_high))
        };
        let of_process = |first: &Vitals| {
            let samples = samples_ns.iter().map(|it| same_process(series, first, *it));
            let samples: Vec<_> = samples.collect::<Option<_>>()?;
            let increases = highs(levels(sign, &samples)?);
            // Clients that move to a node can hide its growth. Such a repetition neither proves nor refutes a leak.
            let with_clients = highs(samples.iter().filter_map(|it| held(sign, it, 0)).collect());
            let last_rise = increases.last().max(with_clients.last()).copied().unwrap_or(0);
            Some(Growth { limits, samples, increases, last_rise })
        };
        let all = sampled_at(series, *samples_ns.first()?).iter().filter_map(of_process);
        // A fault on the leader hits each node only now and then.
        let last_rise = all.clone().map(|it| it.last_rise).max()?;
        let most = all.max_by_key(|it| (it.increases.len(), it.increases.last().copied()))?;
        Some(Growth { last_rise, ..most })
    }

    fn repetitions(&self) -> usize {
        self.samples.len() - 1
    }

    fn has_stopped(&self) -> bool {
        self.repetitions() >= self.last_rise + PATIENCE.max(self.repetitions() / 4)
    }

    /// Whether it has grown often enough for a leak, and has not stopped.
    fn is_steady(&self) -> bool {
        self.increases.len() >= INCREASES && !self.has_stopped()
    }

    fn exceeds_pool(&self) -> bool {
        self.gain() > self.limits.pool
    }

    /// Whether it is worth waiting to see if the growth comes back. A fast leak may reach a limit before it is steady.
    pub fn is_suspicious(&self) -> bool {
        self.is_steady() || self.increases.len() > PATIENCE && self.gain() >= self.limits.large
    }

    /// Whether more repetitions could decide between a leak and a pool.
    pub fn needs_more(&self) -> bool {
        let is_late =
            self.samples[self.repetitions()].time_ns >= self.samples[0].time_ns + REPEAT_NS;
        !(is_late || self.has_stopped() || self.is_steady() && self.exceeds_pool())
    }

    /// How much more the process held in a later sample than before the repetitions. `None` if it has exited.
    fn gain_at(&self, series: &[Vitals], time_ns: u64) -> Option<i64> {
        let later = same_process(series, self.samples[0], time_ns)?;
        let levels = levels(self.limits.sign, &[&self.samples[..], &[later]].concat())?;
        Some(levels.last()? - levels[0])
    }

    fn gain(&self) -> i64 {
        levels(self.limits.sign, &self.samples).map_or(0, |it| it[it.len() - 1] - it[0])
    }

    /// Whether the process still held half of its growth at the time of this sample.
    pub fn remains_at(&self, series: &[Vitals], time_ns: u64) -> bool {
        self.gain_at(series, time_ns).is_some_and(|it| it > 0 && 2 * it >= self.gain())
    }
}

fn same_process<'a>(series: &'a [Vitals], sample: &Vitals, time_ns: u64) -> Option<&'a Vitals> {
    sampled_at(series, time_ns).iter().find(|it| (it.node, it.boot) == (sample.node, sample.boot))
}

pub(super) fn leak(records: &Records<'_>, period: &Period, it: &Repetitions) -> Option<Loss> {
    let (series, sign) = (records.series, it.sign);
    let growth = Growth::of(series, sign, &it.samples_ns).filter(Growth::is_suspicious)?;
    let (control_ns, rested_ns) = (it.control_ns?, it.rested_ns?);
    let rest_ns = Some(rested_ns.saturating_sub(control_ns))
        .filter(|it| *it >= REST_NS && growth.remains_at(series, rested_ns))?;
    let (first, last) = (growth.samples[0], growth.samples[growth.repetitions()]);
    let fault = records.observed.faults.iter().find(|own| own.id == it.fault)?;
    let (gain, value) = (growth.gain(), |it: &Vitals| sign.format(sign.of(it).unwrap_or(0) as f64));
    let explanation = format!(
        "During {} repetitions of {}, the {} of n{} grew from {} to {}, by {} per repetition. After {} without faults or \
         clients, it still had {}.",
        growth.repetitions(),
        fault_words(fault),
        sign.words(),
        first.node,
        value(first),
        value(last),
        sign.format(gain as f64 / growth.repetitions() as f64),
        seconds(rest_ns),
        value(same_process(series, first, rested_ns)?),
    );
    let pace = |gain: i64, span_ns: u64| gain as f64 / span_ns.max(1) as f64;
    let in_control = growth.gain_at(series, control_ns)? - gain;
    let doubt = if !growth.is_steady() {
        Some(
            "The growth did not go on for long enough, so it may be a large pool, or a leak that has reached a limit.",
        )
    } else if 2.0 * pace(in_control, control_ns.saturating_sub(last.time_ns))
        >= pace(gain, last.time_ns.saturating_sub(first.time_ns))
    {
        Some("It grew without the fault too, so the load may be the cause.")
    } else if !growth.exceeds_pool() {
        Some("It was still growing when the repetitions ended, but a pool can have that size.")
    } else if sign == Sign::Memory {
        Some("An allocator or a garbage collector may keep that memory for later.")
    } else {
        first
            .clients
            .is_none()
            .then_some("The clients' connections could not be counted, and may explain that.")
    };
    let headline = format!("A node's {} grew as a fault was repeated.", sign.words());
    let finding = Finding {
        at_ns: Some(first.time_ns),
        until_ns: Some(last.time_ns),
        nodes: vec![name(first.node.into())],
        evidence: vec![cite(period)],
        ..Finding::new(anomaly_of(sign), &headline, explanation)
    };
    Some(Loss { finding, doubt: doubt.map(Into::into) })
}
