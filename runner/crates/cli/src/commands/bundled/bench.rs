//! `whitewater bench`: benchmarks the bundled server, optionally against etcd.
//!
//! This file has the command line and the output; the measurements are in `bench/`. With `--json`,
//! each round or kill is one line on stdout and the last line is the result. Otherwise the table
//! goes to stdout and progress to stderr.

use std::path::PathBuf;

use anyhow::Result;
use serde::Serialize;
use serde_json::Value;

use crate::campaign::child_run;
use crate::console::exit::Exit;
use crate::console::progress::{print, print_error, print_json};
use crate::console::signals::Signals;
use whitewater_bench::failover::{self, Kill};
use whitewater_bench::server::{self, Round};
use whitewater_bench::{Clusters, Contender, soak, table};

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct BenchArguments {
    #[command(subcommand)]
    benchmark: Benchmark,
}

const EXAMPLES: &str = "\
Examples:
  # Throughput, latency and resource use
  whitewater bench server
  # Downtime after the leader is killed
  whitewater bench failover";

#[derive(Debug, clap::Subcommand)]
enum Benchmark {
    /// Measure throughput, latency, CPU and memory under closed-loop load
    ///
    /// Starts a fresh cluster with fsync enabled for each round. Each client has its own gRPC
    /// connection to the leader. The load uses 1,000 keys, and measurement starts after a
    /// one-second warm-up. CPU is the total of all server processes.
    Server(Arguments<server::Parameters>),
    /// Measure the time from killing the leader to the next write, and from restart to the first
    /// read
    ///
    /// After kill -9, sends a put to each surviving node every 10 ms, with a 400 ms timeout, until
    /// one is acknowledged. Then restarts the killed node and polls it until it serves a
    /// linearizable read.
    Failover(Arguments<failover::Parameters>),
    /// Check that memory, disk use and latency stay stable under a long, steady load
    ///
    /// Sends half puts and half gets to the leader at a fixed rate. Latency is measured from the
    /// time each operation was due. After every interval, records each node's current and peak
    /// memory, log size on disk, and first and last log index. Exits with code 5 if an objective is
    /// missed.
    Soak(SoakArguments),
}

#[derive(Debug, clap::Args)]
struct ClusterArguments {
    /// Server to measure. `both` alternates rounds and prints ratios. etcd must be on PATH
    #[arg(long, value_enum, default_value_t = Target::Bundled)]
    target: Target,
    #[command(flatten)]
    setup: SetupArguments,
}

#[derive(Debug, clap::Args)]
struct SetupArguments {
    /// Measure this `whitewater` executable as the bundled server
    #[arg(long, value_name = "PATH")]
    server: Option<PathBuf>,
    /// Folder for the nodes' data, which is removed afterwards. Must be on a real disk
    #[arg(long, value_name = "DIR", default_value = "runs")]
    runs_dir: PathBuf,
    /// Print one JSON object per line. The last one is the result
    #[arg(long)]
    json: bool,
}

/// A benchmark's cluster and parameters.
#[derive(Debug, clap::Args)]
struct Arguments<P: clap::Args> {
    #[command(flatten)]
    cluster: ClusterArguments,
    #[command(flatten)]
    parameters: P,
}

#[derive(Debug, clap::Args)]
struct SoakArguments {
    /// Server to measure
    #[arg(long, value_parser = ["bundled"], default_value = "bundled")]
    target: String,
    #[command(flatten)]
    setup: SetupArguments,
    #[command(flatten)]
    parameters: soak::Parameters,
    #[command(flatten)]
    objectives: soak::Objectives,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Target {
    /// The bundled server
    Bundled,
    /// etcd, from PATH
    Etcd,
    /// Both, in alternating rounds
    Both,
}

impl SetupArguments {
    fn clusters(&self, contenders: Vec<Contender>, nodes: usize) -> Clusters {
        let (server, folder) = (self.server.clone(), self.runs_dir.clone());
        Clusters { contenders, nodes, server, folder }
    }
}

impl ClusterArguments {
    fn clusters(&self, nodes: usize) -> Clusters {
        let contenders = match self.target {
            Target::Bundled => vec![Contender::Bundled],
            Target::Etcd => vec![Contender::Etcd],
            Target::Both => vec![Contender::Bundled, Contender::Etcd],
        };
        self.setup.clusters(contenders, nodes)
    }
}

/// Runs the benchmark. If it is interrupted, no processes or data are left behind.
pub(crate) fn run(arguments: BenchArguments) -> Result<Exit> {
    child_run::block_on(async {
        let mut signals = Signals::listen()?;
        tokio::select! {
            measured = measure(arguments.benchmark) => measured,
            exit = signals.next() => Ok(exit),
        }
    })
}

async fn measure(benchmark: Benchmark) -> Result<Exit> {
    match benchmark {
        Benchmark::Server(arguments) => measure_server(arguments).await.map(|()| Exit::Pass),
        Benchmark::Failover(arguments) => measure_failover(arguments).await.map(|()| Exit::Pass),
        Benchmark::Soak(arguments) => measure_soak(arguments).await,
    }
}

async fn measure_soak(arguments: SoakArguments) -> Result<Exit> {
    let SoakArguments { setup, parameters, objectives, .. } = arguments;
    let clusters = setup.clusters(vec![Contender::Bundled], parameters.nodes);
    let on_interval = |interval: &soak::Interval| {
        step(setup.json, "interval", interval, || table::of_interval(interval))
    };
    let summary = soak::run(clusters, parameters, objectives, on_interval).await?;
    result(setup.json, "soak", &summary, || table::of_soak(&summary))?;
    Ok(if summary.is_met() { Exit::Pass } else { Exit::Objective })
}

async fn measure_server(arguments: Arguments<server::Parameters>) -> Result<()> {
    let Arguments { cluster, parameters } = arguments;
    let on_round = |round: &Round| {
        step(cluster.setup.json, "round", round, || {
            let Round { target, round, operations_per_second, p50_us, p99_us, .. } = round;
            format!(
                "round {round} of {target}: {operations_per_second:.0} op/s, p50 {p50_us} us, p99 {p99_us} us"
            )
        })
    };
    let clusters = cluster.clusters(parameters.nodes);
    let summary = server::run(clusters, parameters, on_round).await?;
    result(cluster.setup.json, "server", &summary, || table::of_server(&summary))
}

async fn measure_failover(arguments: Arguments<failover::Parameters>) -> Result<()> {
    let Arguments { cluster, parameters } = arguments;
    let on_kill = |kill: &Kill| {
        step(cluster.setup.json, "kill", kill, || {
            let Kill { target, kill, victim, first_put_ms, first_get_ms } = kill;
            format!(
                "kill {kill} of {target}: {victim}, put after {first_put_ms:.0} ms, get {first_get_ms:.0} ms after restart"
            )
        })
    };
    let clusters = cluster.clusters(parameters.nodes);
    let summary = failover::run(clusters, parameters, on_kill).await?;
    result(cluster.setup.json, "failover", &summary, || table::of_failover(&summary))
}

fn step(
    is_json: bool,
    event: &str,
    body: &impl Serialize,
    words: impl FnOnce() -> String,
) -> Result<()> {
    match is_json {
        true => print_json(&named(event, body)?),
        false => print_error(&words()),
    }
    Ok(())
}

fn result(
    is_json: bool,
    benchmark: &str,
    body: &impl Serialize,
    table: impl FnOnce() -> String,
) -> Result<()> {
    let mut line = named("result", body)?;
    line["benchmark"] = benchmark.into();
    match is_json {
        true => print_json(&line),
        false => print(&table()),
    }
    Ok(())
}

/// Serializes `body` and adds an `event` field.
fn named(event: &str, body: &impl Serialize) -> Result<Value> {
    let mut line = serde_json::to_value(body)?;
    line["event"] = event.into();
    Ok(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_json_line_has_an_event_field() {
        let line = named("round", &serde_json::json!({ "operations": 3 })).unwrap();
        assert_eq!(line.to_string(), r#"{"event":"round","operations":3}"#);
    }
}
