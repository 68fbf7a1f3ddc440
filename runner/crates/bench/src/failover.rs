//! `bench failover` measures how long writes fail after the leader is killed, and how long a killed
//! node takes to serve again.
//!
//! Each trial kills the leader with SIGKILL, then sends a put to every survivor every 10 ms until
//! one is acknowledged. The time is measured from just before the signal. The node is then
//! restarted with its data and polled until it serves a linearizable read.

use std::collections::BTreeMap;
use std::future::Future;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use serde::Serialize;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use super::cluster::{Cluster, Harness};
use super::machine::{self, Machine};
use super::statistics::{Distribution, interleave};
use super::{Clusters, Contender, NODES_MAX, count};
use crate::direct::DirectClient;
use whitewater_processes::SetupError;
use whitewater_server::clock::monotonic_ns;

/// A fresh cluster is started after this many kills, so that one unusual cluster cannot dominate
/// the result.
const KILLS_PER_CLUSTER: usize = 5;

/// The interval between puts, which is the resolution of the measurement.
const PUT_INTERVAL: Duration = Duration::from_millis(10);

/// The interval between reads. It is shorter because a restart is about ten times faster than a
/// failover.
const GET_INTERVAL: Duration = Duration::from_millis(5);

/// The timeout of each attempt. Without a leader, etcd holds a put for seconds.
const ATTEMPT_DEADLINE: Duration = Duration::from_millis(400);

/// The interval between connection attempts to a starting node.
const CONNECT_INTERVAL: Duration = Duration::from_millis(1);

/// A working cluster recovers within this time.
const RECOVERY_DEADLINE: Duration = Duration::from_secs(30);

const KEY: &str = "failover";

/// The benchmark's parameters.
#[derive(Clone, Debug, clap::Args, Serialize)]
pub struct Parameters {
    /// Number of nodes; at least three are needed to survive a kill
    #[arg(long, default_value_t = 3, value_parser = count(3..=NODES_MAX))]
    pub nodes: usize,
    /// Number of leader kills for each target; a fresh cluster is started after every five
    #[arg(long, default_value_t = 15, value_parser = count(1..=1000))]
    pub kills: usize,
}

/// The result of one leader kill.
#[derive(Clone, Debug, Serialize)]
pub struct Kill {
    /// The server that was measured.
    pub target: Contender,
    /// The kill's number for this target, starting at 1.
    pub kill: usize,
    /// The leader that was killed.
    pub victim: String,
    /// The time from the kill to the first acknowledged put.
    pub first_put_ms: f64,
    /// The time from the restart to the node's first linearizable read.
    pub first_get_ms: f64,
}

/// The results of all kills for one server.
#[derive(Clone, Debug, Serialize)]
pub struct TargetSummary {
    pub(super) version: String,
    pub(super) first_put_ms: Distribution,
    pub(super) first_get_ms: Distribution,
}

/// The bundled server's times divided by etcd's.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Ratios {
    pub(super) first_put_p50: f64,
    pub(super) first_put_p90: f64,
    pub(super) first_get_p50: f64,
    pub(super) first_get_p90: f64,
}

/// The benchmark's results.
#[derive(Clone, Debug, Serialize)]
pub struct Summary {
    pub(super) machine: Machine,
    pub(super) parameters: Parameters,
    pub(super) targets: BTreeMap<Contender, TargetSummary>,
    /// Present if both servers were measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) ratios: Option<Ratios>,
}

/// Runs the benchmark, calling `on_kill` after each kill.
pub async fn run(
    clusters: Clusters,
    parameters: Parameters,
    mut on_kill: impl FnMut(&Kill) -> Result<()>,
) -> Result<Summary> {
    let harness = Harness::new(clusters)?;
    let contenders = &harness.clusters.contenders;
    let batches = batches(parameters.kills);
    let mut kills = Vec::new();
    for (index, target) in interleave(contenders, batches.len()).into_iter().enumerate() {
        let mut cluster = harness.start(target).await?;
        for kill in batches[index / contenders.len()].clone() {
            let result = kill_leader(&mut cluster, kill).await;
            let result =
                result.with_context(|| format!("kill {kill} of {}: {target}", parameters.kills))?;
            on_kill(&result)?;
            kills.push(result);
        }
    }
    Ok(summarise(Machine::here(), parameters, machine::versions(&harness), &kills))
}

/// Splits the kill numbers into one range for each cluster.
fn batches(kills: usize) -> Vec<std::ops::RangeInclusive<usize>> {
    let firsts = (1..=kills).step_by(KILLS_PER_CLUSTER);
    firsts.map(|first| first..=kills.min(first + KILLS_PER_CLUSTER - 1)).collect()
}

async fn kill_leader(cluster: &mut Cluster, kill: usize) -> Result<Kill> {
    let (leader, _) = cluster.wait_ready().await?;
    let victim = format!("n{leader}");
    // Connect before the kill, as a real client would have.
    let mut survivors = Vec::new();
    for node in cluster.others(leader) {
        let client = cluster.connect(node, ATTEMPT_DEADLINE).await;
        survivors.push(client.with_context(|| format!("connect to n{node}"))?);
    }
    let killed_ns = monotonic_ns();
    cluster.kill(leader).await?;
    let value = Bytes::from(kill.to_string());
    let put = |mut client: DirectClient| {
        let value = value.clone();
        async move { client.put(KEY, value).await }
    };
    let acknowledged_ns = first_success(&survivors, PUT_INTERVAL, put).await;
    let acknowledged_ns =
        acknowledged_ns.with_context(|| format!("put to the survivors of {victim}"))?;

    let restarted_ns = monotonic_ns();
    cluster.restart(leader)?;
    let restarted = connect_when_up(cluster, leader).await?;
    let get = |mut client: DirectClient| async move {
        // The key was written, so a linearizable read must find it.
        client.get(KEY).await?.map(drop).context("the reply is empty")
    };
    let served_ns = first_success(&[restarted], GET_INTERVAL, get).await;
    let served_ns = served_ns.with_context(|| format!("get from the restarted {victim}"))?;
    let since = |from_ns: u64, to_ns: u64| to_ns.saturating_sub(from_ns) as f64 / 1e6;
    Ok(Kill {
        target: cluster.contender,
        kill,
        victim,
        first_put_ms: since(killed_ns, acknowledged_ns),
        first_get_ms: since(restarted_ns, served_ns),
    })
}

async fn connect_when_up(cluster: &Cluster, node: u32) -> Result<DirectClient> {
    let end = Instant::now() + RECOVERY_DEADLINE;
    loop {
        let refused = match cluster.connect(node, ATTEMPT_DEADLINE).await {
            Ok(client) => return Ok(client),
            Err(refused) => refused,
        };
        cluster.refuse_if_ended()?;
        if Instant::now() >= end {
            bail!(SetupError::Environment(format!(
                "n{node} still refused connections {RECOVERY_DEADLINE:?} after its restart: \
                 {refused}"
            )));
        }
        tokio::time::sleep(CONNECT_INTERVAL).await;
    }
}

/// Starts `attempt` on every client once per `pace`, without waiting for earlier attempts. Returns
/// the time of the first success.
async fn first_success<C, F, A>(clients: &[C], pace: Duration, attempt: F) -> Result<u64>
where
    C: Clone,
    F: Fn(C) -> A,
    A: Future<Output = Result<()>> + Send + 'static,
{
    let mut attempts = JoinSet::new();
    let mut ticks = interval(pace);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last_refusal = "no attempt was answered".to_owned();
    let end = Instant::now() + RECOVERY_DEADLINE;
    while Instant::now() < end {
        tokio::select! {
            _ = ticks.tick() => {
                for client in clients {
                    let attempt = timeout(ATTEMPT_DEADLINE, attempt(client.clone()));
                    attempts.spawn(async move { (attempt.await, monotonic_ns()) });
                }
            }
            Some(ended) = attempts.join_next() => match ended.context("attempt an operation")? {
                (Ok(Ok(())), answered_ns) => return Ok(answered_ns),
                (Ok(Err(refused)), _) => last_refusal = refused.to_string(),
                (Err(_), _) => last_refusal = format!("no answer within {ATTEMPT_DEADLINE:?}"),
            },
        }
    }
    bail!(SetupError::Environment(format!(
        "no operation succeeded within {RECOVERY_DEADLINE:?}; the last error was: {last_refusal}"
    )))
}

fn summarise(
    machine: Machine,
    parameters: Parameters,
    versions: BTreeMap<Contender, String>,
    kills: &[Kill],
) -> Summary {
    let of = |target: Contender, figure: fn(&Kill) -> f64| {
        Distribution::of(kills.iter().filter(|kill| kill.target == target).map(figure))
    };
    let target_summary = |(target, version)| {
        let first_put_ms = of(target, |kill| kill.first_put_ms)?;
        let first_get_ms = of(target, |kill| kill.first_get_ms)?;
        Some((target, TargetSummary { version, first_put_ms, first_get_ms }))
    };
    let targets: BTreeMap<_, _> = versions.into_iter().filter_map(target_summary).collect();
    let ratios = match (targets.get(&Contender::Bundled), targets.get(&Contender::Etcd)) {
        (Some(bundled), Some(etcd)) => Some(Ratios {
            first_put_p50: bundled.first_put_ms.p50 / etcd.first_put_ms.p50,
            first_put_p90: bundled.first_put_ms.p90 / etcd.first_put_ms.p90,
            first_get_p50: bundled.first_get_ms.p50 / etcd.first_get_ms.p50,
            first_get_p90: bundled.first_get_ms.p90 / etcd.first_get_ms.p90,
        }),
        _ => None,
    };
    Summary { machine, parameters, targets, ratios }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    fn kill(target: Contender, first_put_ms: f64, first_get_ms: f64) -> Kill {
        Kill { target, kill: 1, victim: "n1".into(), first_put_ms, first_get_ms }
    }

    #[test]
    fn every_fifth_kill_gets_a_fresh_cluster() {
        assert_eq!(batches(12), [1..=5, 6..=10, 11..=12]);
        assert_eq!(batches(5), std::slice::from_ref(&(1..=5)));
        assert!(batches(0).is_empty());
    }

    #[test]
    fn ratios_are_of_medians_and_of_tails() {
        use Contender::{Bundled, Etcd};
        let kills = [
            kill(Bundled, 400.0, 20.0),
            kill(Etcd, 1000.0, 80.0),
            kill(Bundled, 600.0, 40.0),
            kill(Etcd, 2000.0, 100.0),
        ];
        let versions = BTreeMap::from([(Bundled, "b".to_owned()), (Etcd, "e".to_owned())]);
        let summary =
            summarise(Machine::any(), Parameters { nodes: 3, kills: 2 }, versions, &kills);
        let expected = Ratios {
            first_put_p50: 0.4,
            first_put_p90: 0.3,
            first_get_p50: 0.25,
            first_get_p90: 0.4,
        };
        assert_eq!(summary.ratios, Some(expected));
        assert_eq!(summary.targets[&Etcd].first_put_ms.max, 2000.0);
    }

    #[tokio::test(start_paused = true)]
    async fn attempts_go_out_in_their_pace_until_one_succeeds() {
        let begun = Instant::now();
        let succeeds_at = begun + Duration::from_millis(95);
        let attempt = |()| async move {
            // The first attempts hang, as in etcd. Later ones fail, and then succeed.
            if Instant::now() < begun + Duration::from_millis(20) {
                std::future::pending::<()>().await;
            }
            if Instant::now() < succeeds_at { Err(anyhow!("not yet")) } else { Ok(()) }
        };
        first_success(&[()], PUT_INTERVAL, attempt).await.unwrap();
        assert_eq!(
            begun.elapsed(),
            Duration::from_millis(100),
            "the attempt at 100 ms is the first after 95"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_cluster_that_never_recovers_is_an_error_with_the_last_refusal() {
        let attempt = |()| async { Err(anyhow!("gone")) };
        let error = first_success(&[()], PUT_INTERVAL, attempt).await.unwrap_err().to_string();
        assert!(error.contains("within 30s") && error.contains("gone"), "{error}");
    }
}
