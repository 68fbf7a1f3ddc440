//! `bench soak` checks that memory, disk usage and speed stay stable under a steady load.
//!
//! Clients send half writes and half reads on a fixed schedule. Latency is measured from the time
//! an operation was due, so a stalled server cannot hide by slowing the load. Optionally, the
//! followers take turns being paused for the first half of each interval, which makes logs and
//! queues grow. Every node is measured at the end of each interval, and the results are checked
//! against objectives at the end.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use clap::builder::TypedValueParser;
use serde::Serialize;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use super::cluster::{Cluster, Harness};
use super::load::Tally;
use super::machine::Machine;
use super::statistics::Spread;
use super::{CLIENTS_MAX, Clusters, Contender, NODES_MAX, as_seconds, count, time};
use crate::direct::DirectClient;
use whitewater_processes::SetupError;

/// A request of the soak test that failed.
#[derive(Debug, thiserror::Error)]
enum SoakError {
    #[error("ask n{node} for its status: {error}")]
    Status { node: u32, error: super::cluster::StatusError },
    #[error("no answer within {OPERATION_DEADLINE:?}")]
    TimedOut,
}

/// The number of keys. Operations cycle through them.
const KEYS: u64 = 1000;
/// The timeout of an operation.
const OPERATION_DEADLINE: Duration = Duration::from_secs(2);
/// The delay before reconnecting after a failed operation.
const RECONNECT_PAUSE: Duration = Duration::from_millis(20);

/// The timeout of a status request, which needs no other node.
const STATUS_DEADLINE: Duration = Duration::from_secs(5);

/// The interval for polling the leader.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// The benchmark's parameters.
#[derive(Clone, Debug, clap::Args, Serialize)]
pub struct Parameters {
    /// Number of nodes
    #[arg(long, default_value_t = 3, value_parser = count(1..=NODES_MAX))]
    pub nodes: usize,
    /// Number of clients; each has its own connection
    #[arg(long, default_value_t = 16, value_parser = count(1..=CLIENTS_MAX))]
    pub clients: usize,
    /// Total operations per second
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u64).range(1..=1_000_000), value_name = "N")]
    pub rate: u64,
    /// Total duration, such as 20m
    #[arg(long, default_value = "20m", value_parser = time)]
    #[serde(serialize_with = "as_seconds", rename = "time_s")]
    pub time: Duration,
    /// Time between measurements
    #[arg(long, default_value = "1m", value_parser = time)]
    #[serde(serialize_with = "as_seconds", rename = "interval_s")]
    pub interval: Duration,
    /// Size of each value in bytes
    #[arg(long, default_value_t = 64, value_parser = count(1..=1_000_000))]
    pub value_bytes: usize,
    /// Pause the followers in turn with SIGSTOP, each for the first half of an interval
    #[arg(long = "pause-follower-half")]
    pub pauses_follower: bool,
}

/// The objectives that the soak must meet.
#[derive(Clone, Copy, Debug, clap::Args, Serialize)]
pub struct Objectives {
    /// Objective: maximum memory of any node
    #[arg(long = "rss-mib-max", default_value = "64", value_parser = mib(), value_name = "MIB")]
    pub rss_bytes_max: u64,
    /// Objective: maximum size of any node's log on disk. A node compacts its log after 10,000
    /// entries or 16 MiB of commands
    #[arg(long = "wal-mib-max", default_value = "48", value_parser = mib(), value_name = "MIB")]
    pub wal_bytes_max: u64,
    /// Objective: minimum throughput of the worst interval, as a share of the median
    #[arg(long, default_value_t = 0.9, value_name = "SHARE")]
    pub worst_share_min: f64,
}

fn mib() -> impl TypedValueParser<Value = u64> {
    clap::value_parser!(u64).range(..1 << 40).map(|mib| mib << 20)
}

/// One node's resource usage at the end of an interval.
#[derive(Clone, Debug, Serialize)]
pub(super) struct NodeUsage {
    pub(super) node: String,
    pub(super) rss_bytes: u64,
    pub(super) rss_peak_bytes: u64,
    pub(super) wal_bytes: u64,
    /// The last entry that its snapshot covers.
    pub(super) snapshot_index: u64,
    pub(super) last_index: u64,
}

/// The results of one interval.
#[derive(Clone, Debug, Serialize)]
pub struct Interval {
    /// The interval's number, starting at 1.
    pub(super) interval: usize,
    #[serde(serialize_with = "as_seconds", rename = "time_s")]
    time: Duration,
    /// Successful operations only.
    pub(super) operations_per_second: f64,
    /// Measured from the time an operation was due.
    pub(super) p50_us: f64,
    pub(super) p99_us: f64,
    pub(super) errors: u64,
    pub(super) first_error: Option<String>,
    /// The follower that was paused.
    pub(super) paused: Option<String>,
    pub(super) nodes: Vec<NodeUsage>,
}

/// The result of checking one objective.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct Outcome {
    pub(super) objective: &'static str,
    pub(super) seen: f64,
    /// The maximum allowed, or the minimum for `worst_share`.
    pub(super) limit: f64,
    pub(super) is_met: bool,
}

/// The benchmark's results.
#[derive(Clone, Debug, Serialize)]
pub struct Summary {
    parameters: Parameters,
    machine: Machine,
    /// Successful operations per second, over all intervals.
    operations_per_second: Spread,
    pub(super) outcomes: Vec<Outcome>,
}

impl Summary {
    /// Whether every objective was met.
    pub fn is_met(&self) -> bool {
        self.outcomes.iter().all(|outcome| outcome.is_met)
    }
}

/// Runs the benchmark, reporting each interval to the callback when it ends.
pub async fn run(
    clusters: Clusters,
    parameters: Parameters,
    objectives: Objectives,
    mut on_interval: impl FnMut(&Interval) -> Result<()>,
) -> Result<Summary> {
    let harness = Harness::new(clusters)?;
    let machine = Machine::here();
    let cluster = harness.start(Contender::Bundled).await?;
    let (leader, _) = cluster.wait_ready().await?;
    let (lead, watch_lead) = watch::channel(cluster.address(leader));
    let tally = Arc::new(Mutex::new(Tally::new()));
    let mut clients = JoinSet::new();
    let start = Instant::now();
    for number in 0..parameters.clients as u64 {
        let script = Script::new(number, start, &parameters);
        clients.spawn(script.run(watch_lead.clone(), tally.clone()));
    }
    let mut intervals: Vec<Interval> = Vec::new();
    let end = start + parameters.time;
    while Instant::now() < end {
        let begin = Instant::now();
        let until = (begin + parameters.interval).min(end);
        let number = intervals.len() + 1;
        let paused = run_interval(&cluster, &lead, &parameters, number, until).await?;
        let done = {
            let mut tally = tally.lock().unwrap_or_else(PoisonError::into_inner);
            std::mem::replace(&mut *tally, Tally::new())
        };
        let time = begin.elapsed();
        let interval = Interval {
            interval: number,
            time,
            operations_per_second: done.latencies_us.len() as f64 / time.as_secs_f64(),
            p50_us: done.latencies_us.value_at_quantile(0.5) as f64,
            p99_us: done.latencies_us.value_at_quantile(0.99) as f64,
            errors: done.errors,
            first_error: done.first_error,
            paused: paused.map(|node| format!("n{node}")),
            nodes: measure_nodes(&cluster).await?,
        };
        on_interval(&interval)?;
        intervals.push(interval);
    }
    clients.shutdown().await;
    let speeds = intervals.iter().map(|interval| interval.operations_per_second);
    let Some(operations_per_second) = Spread::of(speeds) else {
        bail!(SetupError::Usage("--time is too short for one interval".into()));
    };
    let outcomes = check_objectives(&intervals, operations_per_second, objectives);
    Ok(Summary { parameters, machine, operations_per_second, outcomes })
}

/// Runs one interval and returns the follower that was paused during it.
async fn run_interval(
    cluster: &Cluster,
    lead: &watch::Sender<SocketAddr>,
    parameters: &Parameters,
    number: usize,
    until: Instant,
) -> Result<Option<u32>> {
    cluster.refuse_if_ended()?;
    let half = Instant::now() + (until - Instant::now()) / 2;
    let (leader, _) = cluster.wait_ready().await?;
    lead.send_replace(cluster.address(leader));
    let followers: Vec<u32> = cluster.others(leader).collect();
    let stopped = (parameters.pauses_follower && !followers.is_empty())
        .then(|| followers[number % followers.len()]);
    if let Some(node) = stopped {
        cluster.set_stopped(node, true).await?;
    }
    follow(cluster, lead, stopped, half).await;
    if let Some(node) = stopped {
        cluster.set_stopped(node, false).await?;
    }
    follow(cluster, lead, None, until).await;
    Ok(stopped)
}

/// Keeps the clients pointed at the current leader until `until`. The paused node is not queried.
async fn follow(
    cluster: &Cluster,
    lead: &watch::Sender<SocketAddr>,
    stopped: Option<u32>,
    until: Instant,
) {
    while Instant::now() < until {
        if let Some(leader) = cluster.leading(stopped).await {
            let address = cluster.address(leader);
            lead.send_if_modified(|known| std::mem::replace(known, address) != address);
        }
        sleep_until(until.min(Instant::now() + LOOK_INTERVAL)).await;
    }
}

async fn measure_nodes(cluster: &Cluster) -> Result<Vec<NodeUsage>> {
    let mut usages = Vec::new();
    for (node, _) in cluster.pids() {
        let status = cluster.status(node, STATUS_DEADLINE).await;
        let status = status.map_err(|error| SoakError::Status { node, error })?;
        let usage = cluster.usage(node)?;
        usages.push(NodeUsage {
            node: format!("n{node}"),
            rss_bytes: usage.resident_bytes,
            rss_peak_bytes: usage.resident_peak_bytes,
            wal_bytes: wal_bytes(cluster.data_dir(node))?,
            snapshot_index: status.snapshot_index,
            last_index: status.last_index,
        });
    }
    Ok(usages)
}

/// The total size of the log segments. A segment that is deleted meanwhile counts as empty.
fn wal_bytes(folder: &std::path::Path) -> Result<u64> {
    let entries = fs::read_dir(folder).with_context(|| format!("read {}", folder.display()))?;
    let segments = entries
        .flatten()
        .filter(|entry| entry.path().extension().is_some_and(|extension| extension == "wal"));
    Ok(segments.filter_map(|segment| Some(segment.metadata().ok()?.len())).sum())
}

fn check_objectives(intervals: &[Interval], speed: Spread, objectives: Objectives) -> Vec<Outcome> {
    let usages = || intervals.iter().flat_map(|interval| &interval.nodes);
    let rss = usages().map(|usage| usage.rss_peak_bytes).max().unwrap_or(0);
    let wal = usages().map(|usage| usage.wal_bytes).max().unwrap_or(0);
    let at_most = |objective, seen: u64, limit: u64| Outcome {
        objective,
        seen: seen as f64,
        limit: limit as f64,
        is_met: seen <= limit,
    };
    let share = if speed.median > 0.0 { speed.min / speed.median } else { 0.0 };
    vec![
        at_most("rss_peak_bytes", rss, objectives.rss_bytes_max),
        at_most("wal_bytes", wal, objectives.wal_bytes_max),
        Outcome {
            objective: "worst_share",
            seen: share,
            limit: objectives.worst_share_min,
            is_met: share >= objectives.worst_share_min,
        },
    ]
}

/// One client's schedule.
struct Script {
    number: u64,
    next: Instant,
    period: Duration,
    value: Bytes,
}

impl Script {
    fn new(number: u64, start: Instant, parameters: &Parameters) -> Self {
        let clients = parameters.clients as u32;
        let period = Duration::from_secs(1) * clients / u32::try_from(parameters.rate).unwrap_or(1);
        let next = start + period * u32::try_from(number).unwrap_or(0) / clients;
        Self { number, next, period, value: Bytes::from(vec![b'x'; parameters.value_bytes]) }
    }

    /// Sends operations until the task is aborted.
    async fn run(mut self, lead: watch::Receiver<SocketAddr>, tally: Arc<Mutex<Tally>>) {
        let mut connections: BTreeMap<SocketAddr, DirectClient> = BTreeMap::new();
        for count in 0..=u64::MAX {
            sleep_until(self.next).await;
            let due = self.next;
            self.next += self.period;
            let address = *lead.borrow();
            let outcome = self.operate(&mut connections, address, count).await;
            let latency_ns = u64::try_from(due.elapsed().as_nanos()).unwrap_or(u64::MAX);
            let has_failed = outcome.is_err();
            tally.lock().unwrap_or_else(PoisonError::into_inner).count(latency_ns, outcome);
            if has_failed {
                connections.clear();
                tokio::time::sleep(RECONNECT_PAUSE).await;
            }
        }
    }

    async fn operate(
        &self,
        connections: &mut BTreeMap<SocketAddr, DirectClient>,
        address: SocketAddr,
        count: u64,
    ) -> Result<()> {
        let key = format!("key-{:04}", (self.number.wrapping_mul(31) + count / 2) % KEYS);
        let call = async {
            let client = match connections.entry(address) {
                Entry::Occupied(open) => open.into_mut(),
                Entry::Vacant(slot) => {
                    let client =
                        DirectClient::connect(Contender::Bundled, address, OPERATION_DEADLINE);
                    slot.insert(client.await?)
                }
            };
            match count % 2 {
                0 => client.put(&key, self.value.clone()).await,
                _ => client.get(&key).await.map(drop),
            }
        };
        let answered = timeout(OPERATION_DEADLINE, call).await;
        answered.unwrap_or_else(|_| Err(SoakError::TimedOut.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn interval(operations_per_second: f64, rss_peak_bytes: u64, wal_bytes: u64) -> Interval {
        let node = NodeUsage {
            node: "n1".into(),
            rss_bytes: rss_peak_bytes / 2,
            rss_peak_bytes,
            wal_bytes,
            snapshot_index: 0,
            last_index: 0,
        };
        Interval {
            interval: 1,
            time: Duration::from_mins(1),
            operations_per_second,
            p50_us: 0.0,
            p99_us: 0.0,
            errors: 0,
            first_error: None,
            paused: None,
            nodes: vec![node],
        }
    }

    #[test]
    fn every_objective_is_seen_to_be_missed() {
        let intervals = [interval(1000.0, 50, 10), interval(400.0, 64, 20), interval(990.0, 60, 9)];
        let met = |rss_bytes_max, wal_bytes_max, worst_share_min| {
            let objectives = Objectives { rss_bytes_max, wal_bytes_max, worst_share_min };
            let speeds = intervals.iter().map(|interval| interval.operations_per_second);
            let outcomes = check_objectives(&intervals, Spread::of(speeds).unwrap(), objectives);
            outcomes.iter().map(|outcome| outcome.is_met).collect::<Vec<_>>()
        };
        assert_eq!(met(64, 20, 0.4), [true, true, true]);
        assert_eq!(met(63, 20, 0.4), [false, true, true]);
        assert_eq!(met(64, 19, 0.4), [true, false, true]);
        assert_eq!(met(64, 20, 0.5), [true, true, false], "400 of 990");
    }

    #[test]
    fn clients_share_the_rate_and_begin_one_after_the_other() {
        let parameters = Parameters {
            nodes: 3,
            clients: 4,
            rate: 1000,
            time: Duration::from_secs(1),
            interval: Duration::from_secs(1),
            value_bytes: 8,
            pauses_follower: false,
        };
        let start = Instant::now();
        let third = Script::new(2, start, &parameters);
        assert_eq!(third.period, Duration::from_millis(4));
        assert_eq!(third.next - start, Duration::from_millis(2));
    }
}
