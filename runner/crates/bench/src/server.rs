//! `bench server` measures throughput, latency, CPU time and memory.
//!
//! A round starts a fresh cluster, warms it up for a second, and then puts a closed-loop load on
//! the leader. CPU time is the kernel's count for the server processes during that window, and
//! memory is their peak. With two servers, rounds alternate and each ratio compares two adjacent
//! rounds.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, bail};
use serde::Serialize;

use super::cluster::{Cluster, Harness};
use super::counters::Ticks;
use super::load::{self, Tally, Window};
pub use super::load::{Operation, Parameters};
use super::machine::{self, Machine};
use super::statistics::{Spread, interleave};
use super::{Clusters, Contender};
use whitewater_processes::SetupError;
use whitewater_server::clock::monotonic_ns;

/// The most attempts for a round. A round is repeated if the leader changed during it.
const ATTEMPTS: usize = 3;

/// The results of one round.
#[derive(Clone, Debug, Serialize)]
pub struct Round {
    /// The server that was measured.
    pub target: Contender,
    /// The round's number for this target, starting at 1.
    pub round: usize,
    /// More than one attempt means that the leader changed.
    attempts: usize,
    leader: String,
    /// The number of successful operations.
    operations: u64,
    errors: u64,
    first_error: Option<String>,
    /// Successful operations per second.
    pub operations_per_second: f64,
    /// Median latency.
    pub p50_us: f64,
    /// 99th percentile of latency.
    pub p99_us: f64,
    /// The total over all server processes.
    cpu_us_per_operation: f64,
    /// One value for each node, starting with n1.
    peak_rss_bytes: Vec<u64>,
    generator_cpu_us_per_operation: f64,
    /// If this is near 1, the load generator is the bottleneck.
    generator_cores: f64,
    /// The cores used by all other processes. The results are only reliable if this is small.
    other_cores: f64,
}

/// A metric that is compared between servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Metric {
    /// Successful operations per second.
    OperationsPerSecond,
    /// Median latency.
    P50Us,
    /// 99th percentile of latency.
    P99Us,
    /// CPU time of all server processes for each operation.
    CpuUsPerOperation,
    /// The largest of the nodes' peak resident sets.
    PeakRssBytes,
}

impl Metric {
    pub(super) const ALL: [Metric; 5] = [
        Metric::OperationsPerSecond,
        Metric::P50Us,
        Metric::P99Us,
        Metric::CpuUsPerOperation,
        Metric::PeakRssBytes,
    ];

    fn of(self, round: &Round) -> f64 {
        match self {
            Metric::OperationsPerSecond => round.operations_per_second,
            Metric::P50Us => round.p50_us,
            Metric::P99Us => round.p99_us,
            Metric::CpuUsPerOperation => round.cpu_us_per_operation,
            Metric::PeakRssBytes => round.peak_rss_bytes.iter().copied().max().unwrap_or(0) as f64,
        }
    }
}

/// The results of all rounds for one server.
#[derive(Clone, Debug, Serialize)]
pub struct TargetSummary {
    pub(super) version: String,
    #[serde(flatten)]
    pub(super) metrics: BTreeMap<Metric, Spread>,
}

/// The benchmark's results.
#[derive(Clone, Debug, Serialize)]
pub struct Summary {
    pub(super) machine: Machine,
    pub(super) parameters: Parameters,
    pub(super) targets: BTreeMap<Contender, TargetSummary>,
    /// The bundled server's results divided by etcd's, if both were measured.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) ratios: BTreeMap<Metric, Spread>,
    /// Problems that make the results less reliable.
    pub(super) warnings: Vec<String>,
}

/// Runs the benchmark, calling `on_round` after each round.
pub async fn run(
    clusters: Clusters,
    parameters: Parameters,
    mut on_round: impl FnMut(&Round) -> Result<()>,
) -> Result<Summary> {
    let harness = Harness::new(clusters)?;
    let contenders = &harness.clusters.contenders;
    let mut rounds = Vec::new();
    for (index, contender) in interleave(contenders, parameters.rounds).into_iter().enumerate() {
        let round =
            steady_round(&harness, &parameters, contender, index / contenders.len() + 1).await?;
        on_round(&round)?;
        rounds.push(round);
    }
    Ok(summarise(Machine::here(), parameters, machine::versions(&harness), &rounds))
}

/// Runs a round, repeating it until the leader stays the same throughout.
async fn steady_round(
    harness: &Harness,
    parameters: &Parameters,
    target: Contender,
    round: usize,
) -> Result<Round> {
    for attempts in 1..=ATTEMPTS {
        let cluster = harness.start(target).await?;
        let before = cluster.wait_ready().await?;
        let measured = measure(&cluster, parameters, before.0).await;
        // Report an exited node or a leader change in preference to the errors that they cause.
        if cluster.wait_ready().await? == before {
            let leader = format!("n{}", before.0);
            let round = measured?.into_round(target, round, leader, parameters.time);
            return Ok(Round { attempts, ..round });
        }
    }
    bail!(SetupError::Environment(format!(
        "{target} changed its leader in each of {ATTEMPTS} attempts at round {round}. The \
         machine is too busy; run the benchmark on an idle one"
    )))
}

/// The CPU time used so far by the servers, by this process, and by the whole machine.
fn used(cluster: &Cluster) -> Result<[Ticks; 3]> {
    let servers = cluster.pids().map(|(_, pid)| Ticks::of_process(pid)).sum::<Result<Ticks>>()?;
    Ok([servers, Ticks::of_process(std::process::id())?, Ticks::of_machine()?])
}

/// The raw measurements of one window.
#[derive(Clone, Debug)]
struct Measured {
    tally: Tally,
    /// See [`used`].
    used: [Ticks; 3],
    peak_rss_bytes: Vec<u64>,
}

async fn measure(cluster: &Cluster, parameters: &Parameters, leader: u32) -> Result<Measured> {
    let mut running = load::start(cluster.contender, cluster.address(leader), parameters.clone())?;
    let Some(Window { begin_ns, end_ns }) = running.window().await else {
        // The tally holds the error, but an exited node is the better explanation.
        cluster.refuse_if_ended()?;
        running.tally().await?;
        bail!(super::load::LoadError::EndedEarly);
    };
    sleep_until(begin_ns).await;
    let before = used(cluster)?;
    sleep_until(end_ns).await;
    cluster.refuse_if_ended()?;
    let after = used(cluster)?;
    let used = std::array::from_fn(|of| after[of].since(before[of]));
    let peak_rss_bytes = cluster
        .pids()
        .map(|(node, _)| Ok(cluster.usage(node)?.resident_peak_bytes))
        .collect::<Result<_>>()?;
    Ok(Measured { tally: running.tally().await?, used, peak_rss_bytes })
}

async fn sleep_until(time_ns: u64) {
    tokio::time::sleep(Duration::from_nanos(time_ns.saturating_sub(monotonic_ns()))).await;
}

impl Measured {
    fn into_round(self, target: Contender, round: usize, leader: String, time: Duration) -> Round {
        let Measured { tally, used: [servers, generator, machine], peak_rss_bytes } = self;
        let operations = tally.latencies_us.len();
        let cores = |ticks: Ticks| ticks.as_micros() / time.as_micros() as f64;
        Round {
            target,
            round,
            attempts: 1,
            leader,
            operations,
            errors: tally.errors,
            first_error: tally.first_error,
            operations_per_second: operations as f64 / time.as_secs_f64(),
            p50_us: tally.latencies_us.value_at_quantile(0.5) as f64,
            p99_us: tally.latencies_us.value_at_quantile(0.99) as f64,
            cpu_us_per_operation: servers.as_micros() / operations as f64,
            peak_rss_bytes,
            generator_cpu_us_per_operation: generator.as_micros() / operations as f64,
            generator_cores: cores(generator),
            other_cores: cores(machine.since(servers).since(generator)),
        }
    }
}

/// If other processes use more cores than this, rounds are not comparable.
const OTHER_CORES_MAX: f64 = 0.15;

/// If the generator's thread is busier than this, it is probably the bottleneck.
const GENERATOR_CORES_MAX: f64 = 0.9;

fn summarise(
    machine: Machine,
    parameters: Parameters,
    versions: BTreeMap<Contender, String>,
    rounds: &[Round],
) -> Summary {
    let figures = |target: Contender, metric: Metric| -> Vec<f64> {
        rounds.iter().filter(|round| round.target == target).map(|round| metric.of(round)).collect()
    };
    let over_metrics = |spread: &dyn Fn(Metric) -> Option<Spread>| {
        Metric::ALL.into_iter().filter_map(|metric| Some((metric, spread(metric)?))).collect()
    };
    let target_summary = |(target, version)| {
        let metrics = over_metrics(&|metric| Spread::of(figures(target, metric)));
        (target, TargetSummary { version, metrics })
    };
    let ratios = over_metrics(&|metric| {
        Spread::of_ratios(&figures(Contender::Bundled, metric), &figures(Contender::Etcd, metric))
    });
    let warnings = rounds.iter().flat_map(warnings).collect();
    Summary {
        machine,
        parameters,
        targets: versions.into_iter().map(target_summary).collect(),
        ratios,
        warnings,
    }
}

fn warnings(round: &Round) -> Vec<String> {
    let name = format!("round {} of {}", round.round, round.target);
    let mut warnings = Vec::new();
    if round.attempts > 1 {
        let moved = round.attempts - 1;
        warnings.push(format!("{name}: repeated, as leadership moved in {moved} earlier tries"));
    }
    if round.errors > 0 {
        let first = round.first_error.as_deref().unwrap_or("");
        warnings
            .push(format!("{name}: {} operations failed, the first with: {first}", round.errors));
    }
    if round.other_cores > OTHER_CORES_MAX {
        warnings.push(format!(
            "{name}: other processes used {:.2} cores; repeat it on a quiet machine",
            round.other_cores
        ));
    }
    if round.generator_cores > GENERATOR_CORES_MAX {
        warnings.push(format!(
            "{name}: the single-threaded load generator used {:.2} cores; the server may be \
             faster than measured",
            round.generator_cores
        ));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::load::PUTS;
    use super::*;

    fn round(target: Contender, number: usize, operations_per_second: f64) -> Round {
        Round {
            target,
            round: number,
            attempts: 1,
            leader: "n1".into(),
            operations: 1,
            errors: 0,
            first_error: None,
            operations_per_second,
            p50_us: 100.0,
            p99_us: 200.0,
            cpu_us_per_operation: 50.0,
            peak_rss_bytes: vec![1, 7, 3],
            generator_cpu_us_per_operation: 20.0,
            generator_cores: 0.5,
            other_cores: 0.01,
        }
    }

    #[test]
    fn ratios_are_taken_between_rounds_of_one_number() {
        use Contender::{Bundled, Etcd};
        let rounds = [
            round(Bundled, 1, 20.0),
            round(Etcd, 1, 10.0),
            round(Etcd, 2, 10.0),
            round(Bundled, 2, 40.0),
        ];
        let versions = BTreeMap::from([(Bundled, "b".to_owned()), (Etcd, "e".to_owned())]);
        let summary = summarise(Machine::any(), PUTS, versions, &rounds);
        let ratio = summary.ratios[&Metric::OperationsPerSecond];
        assert_eq!(ratio, Spread { median: 3.0, min: 2.0, max: 4.0 });
        let peak = summary.targets[&Etcd].metrics[&Metric::PeakRssBytes];
        assert_eq!(peak.max, 7.0, "a cluster is as large as its largest node");
        assert_eq!(summary.warnings, Vec::<String>::new());
    }

    #[test]
    fn one_target_alone_has_no_ratios() {
        let versions = BTreeMap::from([(Contender::Etcd, "e".to_owned())]);
        let parameters = Parameters { time: Duration::from_millis(1_500), ..PUTS };
        let summary =
            summarise(Machine::any(), parameters, versions, &[round(Contender::Etcd, 1, 10.0)]);
        assert!(summary.ratios.is_empty());
        let json = serde_json::to_value(&summary).unwrap();
        assert_eq!(json["targets"]["etcd"]["operations_per_second"]["median"], 10.0);
        assert_eq!(json["parameters"]["time_s"], 1.5);
        assert_eq!(json.get("ratios"), None);
    }

    #[test]
    fn a_spoiled_round_has_a_reason() {
        let clean = round(Contender::Etcd, 2, 1.0);
        assert!(warnings(&clean).is_empty());
        let repeated = Round { attempts: 3, ..clean.clone() };
        assert!(warnings(&repeated)[0].contains("leadership moved in 2 earlier tries"));
        let failing = Round { errors: 3, first_error: Some("Unavailable".into()), ..clean.clone() };
        assert!(
            warnings(&failing)[0]
                .contains("round 2 of etcd: 3 operations failed, the first with: Unavailable")
        );
        assert!(
            warnings(&Round { other_cores: 0.2, ..clean.clone() })[0].contains("quiet machine")
        );
        assert!(warnings(&Round { generator_cores: 0.95, ..clean })[0].contains("load generator"));
    }

    #[test]
    fn a_round_divides_what_was_counted_by_acknowledged_operations() {
        let mut tally = Tally::new();
        for latency_us in [100, 200, 300, 400] {
            tally.count(latency_us * 1000, Ok(()));
        }
        tally.count(1, Err(anyhow::anyhow!("refused")));
        let used = [40, 8, 50].map(Ticks);
        let tick_us = Ticks(1).as_micros();
        let measured = Measured { tally, used, peak_rss_bytes: vec![5] };
        let round = measured.into_round(Contender::Bundled, 1, "n2".into(), Duration::from_secs(2));
        assert_eq!((round.operations, round.errors), (4, 1));
        assert_eq!((round.operations_per_second, round.p50_us, round.p99_us), (2.0, 200.0, 400.0));
        assert_eq!(
            (round.cpu_us_per_operation, round.generator_cpu_us_per_operation),
            (10.0 * tick_us, 2.0 * tick_us)
        );
        assert_eq!(
            round.other_cores,
            2.0 * tick_us / 2e6,
            "of 50 ticks 40 were the servers' and 8 the generator's"
        );
    }
}
