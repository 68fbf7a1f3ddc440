//! Starts a fresh cluster of real processes for each benchmark round.
//!
//! Both servers run with their default settings. The bundled server writes no trace, because etcd
//! writes none. Dropping a [`Cluster`] kills its nodes, waits for them to exit and deletes their
//! data. If the benchmark itself is killed, the nodes die with it.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufRead, Seek};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use nix::sys::signal::Signal;
use nix::sys::statfs::{TMPFS_MAGIC, statfs};
use tempfile::TempDir;

use super::{Clusters, Contender, READY_DEADLINE};
use crate::direct::DirectClient;
use whitewater_processes::internal::{Usage, UsageMeter};
use whitewater_processes::{Child, Launch, Reservation, SetupError, Spawner};
use whitewater_target::{LogObserver, NodeSetup, NodeStatus, Probe, ServerBuild, by_name};

/// Why the status of a node is unavailable.
#[derive(Debug, thiserror::Error)]
pub(super) enum StatusError {
    #[error("read its log: {0}")]
    Log(io::Error),
    /// The message of [`Probe::status`].
    #[error("{0}")]
    Probe(String),
}

/// Why a cluster could not be started or controlled.
#[derive(Debug, thiserror::Error)]
enum ClusterError {
    /// The message of [`by_name`].
    #[error("{0}")]
    Target(String),
    #[error("n{node} did not react to {signal} within {SIGNAL_DEADLINE:?}")]
    SignalIgnored { node: u32, signal: Signal },
}

/// The first client port.
const PORT: u16 = 7301;

/// The interval for polling the leader. A round starts at most this late.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How long one status call may take before the node counts as not ready.
const STATUS_DEADLINE: Duration = Duration::from_secs(1);

/// How long a killed process may take to exit. A process in the middle of an fsync only exits when
/// the disk responds.
const EXIT_DEADLINE: Duration = Duration::from_secs(20);

/// How long SIGSTOP and SIGCONT may take effect. It is usually milliseconds, but longer on a loaded
/// machine.
const SIGNAL_DEADLINE: Duration = Duration::from_secs(5);

/// How many log lines to include in the error when a node exits unexpectedly.
const LOG_TAIL_LINES: usize = 5;

/// Starts clusters and holds the resources that they share.
#[derive(Debug)]
pub(super) struct Harness {
    pub(super) clusters: Clusters,
    spawner: Arc<Spawner>,
    etcd: Option<PathBuf>,
}

impl Harness {
    /// Checks the prerequisites, so that a missing etcd or a data folder on tmpfs is reported
    /// before any measurement.
    pub(super) fn new(clusters: Clusters) -> Result<Harness> {
        let etcd = clusters.contenders.contains(&Contender::Etcd).then(|| which::which("etcd"));
        let etcd = etcd.transpose().map_err(|_| {
            SetupError::Environment(
                "`etcd` was not found on the PATH. Install it (Debian and Ubuntu: `apt-get \
                 install etcd-server`) or add its folder to the PATH"
                    .into(),
            )
        })?;
        fs::create_dir_all(&clusters.folder)
            .with_context(|| format!("create {}", clusters.folder.display()))?;
        refuse_memory(&clusters.folder)?;
        let spawner = Arc::new(Spawner::new().context("start the spawning thread")?);
        Ok(Harness { clusters, spawner, etcd })
    }

    /// The server's executable, or `None` for the current one.
    pub(super) fn program(&self, contender: Contender) -> Option<&Path> {
        match contender {
            Contender::Bundled => self.clusters.server.as_deref(),
            Contender::Etcd => self.etcd.as_deref(),
        }
    }

    /// Starts a fresh cluster and waits until its nodes agree on a leader.
    pub(super) async fn start(&self, contender: Contender) -> Result<Cluster> {
        let parent = &self.clusters.folder;
        let folder = tempfile::Builder::new().prefix("bench-").tempdir_in(parent);
        let folder =
            folder.with_context(|| format!("make a data folder in {}", parent.display()))?;
        let program = self.program(contender).map(Path::to_owned);
        let target =
            by_name(&contender.to_string(), &ServerBuild { program, ..ServerBuild::default() });
        let target = target.map_err(ClusterError::Target)?;
        let (profile, count) = (target.profile(), u32::try_from(self.clusters.nodes)?);
        let reservation =
            Reservation::take(None, std::process::id(), profile.ports_from(PORT), count)?;
        let addresses = (1..=count).map(|node| (node, profile.node_address(&reservation, node)));
        let addresses = Arc::new(addresses.collect::<BTreeMap<_, _>>());
        let setup = |number: u32| {
            let data_dir = folder.path().join(format!("n{number}"));
            let log = folder.path().join(format!("n{number}.log"));
            (number, NodeSetup::first(number, "bench", &addresses, data_dir, log))
        };
        let setups: BTreeMap<u32, NodeSetup> = (1..=count).map(setup).collect();
        let probe = target.probe(&setups).context("set up status polling")?;
        let mut cluster = Cluster {
            contender,
            nodes: BTreeMap::new(),
            probe,
            logs: target.log_observer(),
            reports_leader: profile.tells.leader,
            spawner: self.spawner.clone(),
            _reservation: reservation,
            _folder: folder,
        };
        for (number, setup) in setups {
            fs::create_dir_all(&setup.data_dir)
                .with_context(|| format!("create {}", setup.data_dir.display()))?;
            let launch = target.launch(&setup);
            let child = spawn(&cluster.spawner, &launch)?;
            cluster
                .nodes
                .insert(number, NodeProcess { setup, launch, child, log_offset: Mutex::default() });
        }
        cluster.wait_ready().await?;
        Ok(cluster)
    }
}

/// Rejects a folder on tmpfs, where fsync is free and the results would be meaningless.
fn refuse_memory(folder: &Path) -> Result<()> {
    let kind = statfs(folder).map_err(io::Error::from);
    let kind =
        kind.with_context(|| format!("determine the file system of {}", folder.display()))?;
    if kind.filesystem_type() == TMPFS_MAGIC {
        bail!(SetupError::Environment(format!(
            "{} is on tmpfs, where fsync costs nothing. Set --runs-dir to a folder on a disk",
            folder.display()
        )));
    }
    Ok(())
}

pub(super) struct Cluster {
    pub(super) contender: Contender,
    nodes: BTreeMap<u32, NodeProcess>,
    probe: Arc<dyn Probe>,
    /// Receives the nodes' log lines, if the target takes its status from them.
    logs: Option<Arc<dyn LogObserver>>,
    /// Whether followers report their leader.
    reports_leader: bool,
    spawner: Arc<Spawner>,
    // These come last so that they are dropped after the nodes have exited.
    _reservation: Reservation,
    _folder: TempDir,
}

struct NodeProcess {
    /// The position of the first log line that was not passed on yet.
    log_offset: Mutex<u64>,
    setup: NodeSetup,
    launch: Launch,
    child: Child,
}

fn spawn(spawner: &Spawner, launch: &Launch) -> Result<Child> {
    let child = spawner.spawn(launch, |_, _| {});
    child.with_context(|| format!("start {}", launch.program.display()))
}

impl Cluster {
    /// All nodes except `node`.
    pub(super) fn others(&self, node: u32) -> impl Iterator<Item = u32> + '_ {
        self.nodes.keys().copied().filter(move |other| *other != node)
    }

    pub(super) fn address(&self, node: u32) -> SocketAddr {
        self.nodes[&node].setup.address().client_address()
    }

    /// Each node's number and process id.
    pub(super) fn pids(&self) -> impl Iterator<Item = (u32, u32)> + '_ {
        self.nodes.iter().map(|(number, node)| (*number, node.child.pid()))
    }

    /// What a node holds now. It is measured like the vital signs of a run.
    pub(super) fn usage(&self, node: u32) -> Result<Usage> {
        let usage = UsageMeter::new(&self.nodes[&node].child).read();
        usage.with_context(|| format!("measure the memory of n{node}"))
    }

    pub(super) async fn connect(&self, node: u32, deadline: Duration) -> Result<DirectClient> {
        DirectClient::connect(self.contender, self.address(node), deadline).await
    }

    /// Waits until all nodes respond and agree on a leader. Returns the leader and its term.
    pub(super) async fn wait_ready(&self) -> Result<(u32, u64)> {
        let end = Instant::now() + READY_DEADLINE;
        loop {
            let mut seen = Vec::with_capacity(self.nodes.len());
            for (number, node) in &self.nodes {
                node.refuse_if_ended()?;
                seen.push(self.status(*number, STATUS_DEADLINE).await);
            }
            if let Some(agreed) = agreed_leader(&seen, self.reports_leader) {
                return Ok(agreed);
            }
            if Instant::now() >= end {
                let words = self.nodes.keys().zip(&seen).map(|(node, seen)| match seen {
                    Ok(NodeStatus { role, term, .. }) => {
                        format!("n{node} is {role} in term {term}")
                    }
                    Err(reason) => format!("n{node}: {reason}"),
                });
                bail!(SetupError::Environment(format!(
                    "the {} nodes of {} did not agree on a leader within {READY_DEADLINE:?}: {}",
                    self.nodes.len(),
                    self.contender,
                    words.collect::<Vec<_>>().join("; ")
                )));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    pub(super) async fn status(
        &self,
        node: u32,
        deadline: Duration,
    ) -> Result<NodeStatus, StatusError> {
        if let Some((logs, own)) = self.logs.as_ref().zip(self.nodes.get(&node)) {
            own.pass_new_lines(&**logs).map_err(StatusError::Log)?;
        }
        self.probe.status(node, deadline).await.map_err(StatusError::Probe)
    }

    pub(super) fn data_dir(&self, node: u32) -> &Path {
        &self.nodes[&node].setup.data_dir
    }

    /// The node that claims leadership in the highest term. The `stopped` node is not queried.
    pub(super) async fn leading(&self, stopped: Option<u32>) -> Option<u32> {
        let mut newest = None;
        for number in self.nodes.keys().filter(|number| Some(**number) != stopped) {
            let status =
                self.status(*number, STATUS_DEADLINE).await.ok().filter(NodeStatus::is_leader);
            newest = newest.max(status.map(|status| (status.term, *number)));
        }
        newest.map(|(_, number)| number)
    }

    /// Pauses or resumes a node, and waits until the kernel reports the new state.
    pub(super) async fn set_stopped(&self, node: u32, is_stopped: bool) -> Result<()> {
        let child = &self.nodes[&node].child;
        let signal = if is_stopped { Signal::SIGSTOP } else { Signal::SIGCONT };
        child.signal(signal).with_context(|| format!("send {signal} to n{node}"))?;
        if !child.wait_stopped(is_stopped, SIGNAL_DEADLINE).await {
            bail!(ClusterError::SignalIgnored { node, signal });
        }
        Ok(())
    }

    /// Kills a node with SIGKILL and waits until it has been reaped, after which it cannot respond.
    pub(super) async fn kill(&self, node: u32) -> Result<()> {
        let child = &self.nodes[&node].child;
        child.expect_exit();
        child.signal(Signal::SIGKILL).with_context(|| format!("kill n{node}"))?;
        let ended = child.wait_exit(EXIT_DEADLINE).await.map(drop);
        ended.with_context(|| format!("n{node} was still running {EXIT_DEADLINE:?} after SIGKILL"))
    }

    /// Restarts a killed node with its data.
    pub(super) fn restart(&mut self, node: u32) -> Result<()> {
        let node = self.nodes.get_mut(&node).context("there is no such node")?;
        if let Some(logs) = &self.logs {
            node.pass_new_lines(&**logs)?;
            logs.node_started(node.setup.number, false);
        }
        node.child = spawn(&self.spawner, &node.launch)?;
        Ok(())
    }

    /// Fails with the end of a node's log if any node has exited unexpectedly.
    pub(super) fn refuse_if_ended(&self) -> Result<()> {
        self.nodes.values().try_for_each(NodeProcess::refuse_if_ended)
    }
}

impl NodeProcess {
    /// Passes on the complete log lines that are new. The benchmark has no use for their events.
    fn pass_new_lines(&self, logs: &dyn LogObserver) -> io::Result<()> {
        let mut offset = self.log_offset.lock().unwrap_or_else(PoisonError::into_inner);
        let (mut log, mut line) =
            (io::BufReader::new(fs::File::open(&self.setup.log)?), Vec::new());
        log.seek(io::SeekFrom::Start(*offset))?;
        while log.read_until(b'\n', &mut line)? > 0 && line.ends_with(b"\n") {
            *offset += line.len() as u64;
            let _ = logs.line(self.setup.number, &String::from_utf8_lossy(&line));
            line.clear();
        }
        Ok(())
    }

    fn refuse_if_ended(&self) -> Result<()> {
        let Some(how) = self.child.exit() else { return Ok(()) };
        let log = fs::read_to_string(&self.launch.log).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        let tail = lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join("\n  ");
        bail!(SetupError::Environment(format!(
            "n{} ({}) exited unexpectedly with {how}. Its log ends with:\n  {tail}",
            self.setup.number,
            self.launch.program.display()
        )))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in self.nodes.values() {
            node.child.expect_exit();
            // If the signal fails, the process has already exited.
            let _ = node.child.signal(Signal::SIGKILL);
        }
        let end = Instant::now() + EXIT_DEADLINE;
        while self.nodes.values().any(|node| node.child.is_alive()) && Instant::now() < end {
            thread::sleep(Duration::from_millis(1));
        }
    }
}

/// Returns the leader and term if all nodes agree on them.
fn agreed_leader<E>(seen: &[Result<NodeStatus, E>], reports_leader: bool) -> Option<(u32, u64)> {
    let all: Vec<&NodeStatus> =
        seen.iter().map(|seen| seen.as_ref().ok()).collect::<Option<_>>()?;
    let leader = all.iter().find(|status| status.is_leader())?;
    let is_agreed = all.iter().all(|status| {
        status.term == leader.term
            && status.is_leader() == (status.node == leader.node)
            && (!reports_leader || status.leader == Some(leader.node))
    });
    is_agreed.then_some((leader.node, leader.term))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_counts_only_when_all_nodes_follow_it_in_its_term() {
        let status = |node, role: &str, leader, term| {
            Ok::<_, ()>(NodeStatus {
                node,
                role: role.into(),
                leader,
                term,
                ..NodeStatus::default()
            })
        };
        let leads = |node| status(node, "leader", Some(node), 3);
        let follows = |node, leader, term| status(node, "follower", leader, term);
        let agreed =
            |third, reports| agreed_leader(&[follows(1, Some(2), 3), leads(2), third], reports);
        assert_eq!(agreed(follows(3, Some(2), 3), true), Some((2, 3)));
        assert_eq!(
            agreed(follows(3, None, 3), false),
            Some((2, 3)),
            "followers do not report their leader"
        );
        for other in [follows(3, None, 3), follows(3, Some(2), 2), leads(3), Err(())] {
            assert_eq!(agreed(other, true), None);
        }
        assert_eq!(agreed_leader(&[follows(1, Some(2), 3)], true), None);
    }

    #[test]
    fn a_data_folder_in_memory_is_refused() {
        let memory = Path::new("/dev/shm");
        if statfs(memory).map_or(true, |kind| kind.filesystem_type() != TMPFS_MAGIC) {
            eprintln!("skipped: /dev/shm is not a tmpfs here");
            return;
        }
        let message = refuse_memory(memory).unwrap_err().to_string();
        assert!(message.contains("fsync costs nothing"), "{message}");
    }
}
