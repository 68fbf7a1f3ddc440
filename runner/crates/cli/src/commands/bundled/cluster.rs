//! `whitewater cluster`: runs a local cluster of the bundled server for experiments.
//!
//! Starts one process per node, merges their logs on stdout, and stops them on Ctrl-C. A node that
//! is killed is not restarted. The nodes always exit when this process does.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use whitewater_schedule::cluster::node_name;
use whitewater_server::AnyMutant;

use crate::campaign::child_run;
use crate::commands::bundled::server::Color;
use crate::console::exit::{Exit, usage};
use crate::console::invocation::program;
use crate::console::signals::Signals;
use whitewater_processes::{OWN_PROGRAM, helper_command, server_arguments};

/// The largest cluster. Nine nodes tolerate four failures, and more are of little use on one
/// machine.
const NODES_MAX: i64 = 9;
const STOP_TIME: Duration = Duration::from_secs(3);
/// The number of log lines that can be queued. When the queue is full, nodes block.
const LINES_MAX: usize = 1_024;

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ClusterArguments {
    /// Number of nodes
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=NODES_MAX))]
    nodes: u32,
    /// Port of the first node. The others use the following ports
    #[arg(long, default_value_t = 7101, value_name = "PORT")]
    base_port: u16,
    /// Keep the nodes' data in DIR [default: a temporary folder that is removed on exit]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Run every node with a deliberate bug; see `whitewater mutants`
    #[arg(long, value_name = "NAME")]
    mutant: Option<AnyMutant>,
    /// When to colour the logs
    #[arg(long, value_enum, default_value_t = Color::Auto)]
    color: Color,
    /// Also log votes and pre-votes. Use -vv to log every event
    #[arg(short, long, action = clap::ArgAction::Count)]
    verbose: u8,
    /// Flags to pass to every `whitewater server`, after --
    #[arg(last = true, value_name = "FLAGS")]
    server_flags: Vec<String>,
}

const EXAMPLES: &str = "\
Examples:
  # Five nodes, until Ctrl-C
  whitewater cluster
  # Three nodes that keep their data
  whitewater cluster --nodes 3 --data-dir data
  # Pass a flag to every server
  whitewater cluster -- --election-timeout 500ms-1s

Use `whitewater kv` in another terminal to send requests.";

/// Runs the cluster until Ctrl-C, or until all nodes have exited.
pub(crate) fn run(arguments: ClusterArguments) -> Result<Exit> {
    let temporary;
    let data_dir = match &arguments.data_dir {
        Some(given) => given.clone(),
        None => {
            temporary = tempfile::Builder::new().prefix("whitewater-cluster-").tempdir()?;
            temporary.path().to_owned()
        }
    };
    // Stay on this thread, because a child is killed when the thread that started it exits.
    child_run::block_on(watch(&arguments, &data_dir))
}

async fn watch(arguments: &ClusterArguments, data_dir: &Path) -> Result<Exit> {
    let ports = ports(arguments)?;
    let mut signals = Signals::listen()?;
    let choice = match arguments.color {
        Color::Auto => anstream::AutoStream::choice(&std::io::stdout()),
        other => other.into(),
    };
    let is_colored = choice != anstream::ColorChoice::Never;
    let mut out = anstream::AutoStream::new(std::io::stdout(), choice);
    let (lines, mut printed) = mpsc::channel(LINES_MAX);
    let mut nodes = JoinSet::new();
    let mut pids = Vec::new();
    for (node, _) in &ports {
        let child = start(*node, arguments, &ports, data_dir, is_colored)
            .with_context(|| format!("start node {node}"))?;
        pids.push(child.id().context("a child that was just started has an id")?);
        nodes.spawn(follow(*node, child, lines.clone()));
    }
    drop(lines);
    introduce(&mut out, &ports, data_dir, arguments)?;
    let mut exit = Exit::Pass;
    loop {
        tokio::select! {
            Some(line) = printed.recv() => writeln!(out, "{line}")?,
            ended = nodes.join_next() => match ended {
                None => break,
                Some(how) if exit != Exit::Interrupted => {
                    writeln!(out, "{}", how.context("follow a node")?)?;
                    exit = Exit::Environment;
                }
                Some(_) => {}
            },
            _ = signals.next() => { exit = Exit::Interrupted; stop(&pids, &mut nodes).await; }
        }
    }
    while let Some(line) = printed.recv().await {
        writeln!(out, "{line}")?;
    }
    // Ctrl-C is the normal way to end this command.
    Ok(if exit == Exit::Interrupted { Exit::Pass } else { exit })
}

fn ports(arguments: &ClusterArguments) -> Result<Vec<(u32, u16)>> {
    let (first, nodes) = (arguments.base_port, arguments.nodes);
    match u16::try_from(u32::from(first) + nodes - 1) {
        Ok(last) if first > 0 => Ok((1..).zip(first..=last).collect()),
        _ => Err(usage(format!(
            "--base-port {first} is out of range for {nodes} nodes; use a port from 1 to {}",
            65_536 - nodes
        ))),
    }
}

fn start(
    node: u32,
    arguments: &ClusterArguments,
    ports: &[(u32, u16)],
    data_dir: &Path,
    is_colored: bool,
) -> std::io::Result<Child> {
    let own = std::process::id().to_string();
    let mut command = Command::from(helper_command("exec-node"));
    command.args(["--parent", &own, "--", OWN_PROGRAM]);
    let addresses = ports.iter().map(|(node, port)| (*node, ([127, 0, 0, 1], *port).into()));
    let data_dir = data_dir.join(node_name(node));
    command.args(server_arguments(node, "playground", &addresses.collect(), &data_dir));
    command.args(["--color", if is_colored { "always" } else { "never" }]);
    if let Some(mutant) = arguments.mutant {
        command.args(["--mutant", &mutant.to_string()]);
    }
    command.args((0..arguments.verbose).map(|_| "-v")).args(&arguments.server_flags);
    // Use a separate process group, so that Ctrl-C reaches only this process, which then stops the
    // nodes cleanly.
    command.process_group(0).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    command.kill_on_drop(true).spawn()
}

async fn follow(node: u32, mut child: Child, lines: mpsc::Sender<String>) -> String {
    if let Some(errors) = child.stderr.take() {
        let mut reader = BufReader::new(errors).lines();
        while let Ok(Some(line)) = reader.next_line().await {
            if lines.send(line).await.is_err() {
                break;
            }
        }
    }
    match child.wait().await {
        Ok(status) => format!("n{node} exited: {status}"),
        Err(error) => format!("could not wait for n{node}: {error}"),
    }
}

fn introduce(
    out: &mut impl Write,
    ports: &[(u32, u16)],
    data_dir: &Path,
    arguments: &ClusterArguments,
) -> std::io::Result<()> {
    for (node, port) in ports {
        let style = whitewater_server::log::node_style(u64::from(*node));
        let data = data_dir.join(format!("n{node}"));
        writeln!(out, "{style}n{node}{style:#}  127.0.0.1:{port}  {}", data.display())?;
    }
    let endpoints: Vec<_> = ports.iter().map(|(_, port)| format!("127.0.0.1:{port}")).collect();
    let flag = match arguments.base_port == 7101 && ports.len() <= 5 {
        true => String::new(),
        false => format!(" --endpoints {}", endpoints.join(",")),
    };
    writeln!(
        out,
        "\nin another terminal:\n  {program} kv{flag} put greeting hello\n  {program} kv{flag} \
         get greeting\n  {program} kv{flag} status\nCtrl-C stops all nodes\n",
        program = program()
    )
}

async fn stop(pids: &[u32], nodes: &mut JoinSet<String>) {
    for pid in pids {
        // This fails only if the node has already exited.
        let _ = kill(Pid::from_raw(pid.cast_signed()), Signal::SIGTERM);
    }
    let all = async { while nodes.join_next().await.is_some() {} };
    if tokio::time::timeout(STOP_TIME, all).await.is_err() {
        nodes.shutdown().await;
    }
}
