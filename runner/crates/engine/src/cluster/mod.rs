//! Manages the server processes of a run: starts, kills, pauses, resumes, stops and monitors them.
//!
//! Methods that send a signal return immediately. Callers poll [`Cluster::process`] until the
//! signal has taken effect. The nemesis decides which node gets a fault, and when.

mod control_loss;
mod crash_point;
mod crash_report;
mod disk;
mod excuses;
mod file_calls;
mod file_watch;
mod first_boot;
pub mod hosts;
mod last_words;
mod lines;
mod log_messages;
mod output;
mod power;
mod preparation;
mod process;
mod process_log;
mod requests;
mod routine;
mod services;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};
use std::{fs, io};

use nix::sys::signal::Signal;
use tokio::sync::mpsc;
use whitewater_checker::internal::Exit;
use whitewater_checker::recording::fact::Fact;
use whitewater_checker::recording::observation::ProcessChange;
use whitewater_disk::{Disks, LossKind};
use whitewater_schedule::cluster::{ControlError, DiskFault, ProcessState, node_name};

use crash_point::Trap;
use crash_report::Sources;
use disk::NodeDisk;
pub(crate) use disk::mentions_errno;
use excuses::Excuses;
pub(crate) use file_calls::FileCalls;
pub(crate) use file_watch::FileEvent;
use hosts::{Hosts, RemoteProcess};
use output::NodeOutput;
pub(crate) use output::trace_link;
pub(crate) use power::mount_disks;
use preparation::AfterStartState;
pub(crate) use preparation::NotReady;
pub use preparation::command_line;
pub use process::Process;
use process::Site;
use process_log::{Circumstances, Ending, ProcessLog};
use requests::RequestResults;
use routine::Routine;

use crate::error::target_file_hint;
use crate::proxy::Router;
use crate::record::Recorder;
use whitewater_processes::{Child, ClockChange, ClockReading, Spawner};
use whitewater_redirect::{Answers, Dials};
use whitewater_target::{NodeSetup, NodeStatus, Probe, Readiness, Target};

/// Signals normally take effect within milliseconds, but a loaded machine may need longer.
const SIGNAL_DEADLINE: Duration = Duration::from_secs(5);
const JOIN_HINT: &str = "if it joined before there was a leader, set `order = \"one-by-one\"`, and \
                         wait with `ready` or `prepare = \"sleep 3\"`";

/// How long a kill waits for the node's next write.
const WRITES_WITHIN: Duration = Duration::from_millis(250);
/// Successive power losses happen at the nth next write, with n taken from this list in turn. The
/// first write is the most frequent choice, because it separates writes that belong together.
const POWER_LOSS_WRITES: [u32; 4] = [1, 2, 1, 3];

/// How often the file watcher checks whether its receiver still exists.
const WATCH_INTERVAL: Duration = Duration::from_millis(100);

/// The other build has an older minor version than the first.
#[derive(Debug, thiserror::Error)]
#[error(
    "--other-server: version {}.{} cannot join a cluster of version {}.{}; pass the newer build as \
     --other-server",
    other.0, other.1, first.0, first.1
)]
pub struct Downgrade {
    first: (u32, u32),
    other: (u32, u32),
}

pub struct Cluster {
    nodes: BTreeMap<u32, ClusterNode>,
    /// The name, log and process of each shared service.
    services: Mutex<Vec<(String, PathBuf, Child)>>,
    spawner: Spawner,
    /// The spawners of nodes that have their own network namespace.
    isolated: BTreeMap<u32, Spawner>,
    hosts: Arc<Hosts>,
    /// The handler for each node's connections, if connections are redirected.
    pub(crate) dials: BTreeMap<u32, Arc<dyn Dials>>,
    /// Whether the nodes' syncs are intercepted, which disk faults require.
    pub(crate) intercepts_syncs: bool,
    pub(crate) file_calls: Arc<FileCalls>,
    /// Whether the traffic between nodes passes through the runner.
    pub(crate) counts_traffic: bool,
    pub(crate) poisons_memory: bool,
    /// Routes messages between nodes that communicate over standard input and output.
    pub router: Option<Arc<Router>>,
    /// The run folder, if the nodes may write traces of events and assertions into it.
    pub folder: Option<PathBuf>,
    /// The results of the requests that observe the nodes.
    pub requests: RequestResults,
    target: Arc<dyn Target>,
    /// The emulated disks, if the run has power losses.
    power: Option<Arc<Disks>>,
    /// The other server build, which a node runs after it is swapped.
    other: Option<PathBuf>,
    /// Whether the other build is a newer version. Swapped nodes then never swap back, because the
    /// cluster may reject the old version.
    is_upgrade: bool,
    recorder: Recorder,
    routine: Routine,
    /// Whether the initial cluster setup has finished.
    is_formed: AtomicBool,
    /// Whether a node that restarts may not have joined yet, and so gets the arguments of its first start again.
    is_founding: AtomicBool,
    /// Whether the run is over, so that no node may start again.
    is_aborted: AtomicBool,
    /// The number of kills so far, used to rotate through the crash points.
    kills: AtomicUsize,
}

struct ClusterNode {
    setup: Mutex<NodeSetup>,
    child: Mutex<Option<Process>>,
    /// Counts pauses and resumptions, so it is odd while a fault has paused the node.
    pauses: AtomicU64,
    /// Whether SIGCONT was sent but the process has not been seen running yet.
    is_resuming: AtomicBool,
    /// The file that the node was writing when it was last killed, if known.
    wrote: Arc<Mutex<Option<String>>>,
    /// How the latest process failed, if it exited unexpectedly or logged a panic.
    failure: Arc<Mutex<Option<String>>>,
    /// The custom fault that allows the latest process to crash, if any.
    exit_allowed_by: Arc<Mutex<Option<String>>>,
    /// Whether the latest process may exit because its removal has been requested.
    is_leaving: Arc<AtomicBool>,
    /// Whether it has lost its data as a member, and has not been started since.
    is_erased: AtomicBool,
    /// The length of the log when the latest process was asked to stop or to leave the cluster.
    asked_at: Arc<Mutex<Option<u64>>>,
    swaps: AtomicU32,
    disk: Arc<NodeDisk>,
    excuses: Arc<Excuses>,
    output: Mutex<NodeOutput>,
    /// The number of starts so far.
    boots: AtomicU64,
    settled: tokio::sync::Mutex<AfterStartState>,
    preparing: Mutex<Option<first_boot::Preparing>>,
}

impl ClusterNode {
    fn new(setup: NodeSetup, target: &dyn Target, recorder: Recorder) -> Self {
        let output = NodeOutput::new(&setup, target, recorder);
        let excuses = Arc::new(Excuses::new(setup.log.clone()));
        Self {
            disk: Arc::new(NodeDisk::new(setup.data_dir.clone(), excuses.clone())),
            excuses,
            setup: Mutex::new(setup),
            child: Mutex::default(),
            pauses: AtomicU64::default(),
            is_resuming: AtomicBool::default(),
            wrote: Arc::default(),
            failure: Arc::default(),
            exit_allowed_by: Arc::default(),
            is_leaving: Arc::default(),
            is_erased: AtomicBool::default(),
            asked_at: Arc::default(),
            swaps: AtomicU32::default(),
            output: Mutex::new(output),
            boots: AtomicU64::default(),
            settled: tokio::sync::Mutex::default(),
            preparing: Mutex::default(),
        }
    }

    fn child(&self) -> MutexGuard<'_, Option<Process>> {
        locked(&self.child)
    }

    fn note_request_to_end(&self) {
        *locked(&self.asked_at) = Some(self.excuses.log_length());
    }

    fn setup(&self) -> NodeSetup {
        locked(&self.setup).clone()
    }

    fn forget_last_process(&self) {
        for text in [&self.wrote, &self.failure, &self.exit_allowed_by] {
            *locked(text) = None;
        }
        *locked(&self.asked_at) = None;
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Cluster {
    pub fn new(
        spawner: Spawner,
        setups: Vec<NodeSetup>,
        target: Arc<dyn Target>,
        recorder: Recorder,
    ) -> Self {
        let node =
            |setup: NodeSetup| (setup.number, ClusterNode::new(setup, &*target, recorder.clone()));
        Self {
            nodes: setups.into_iter().map(node).collect(),
            services: Mutex::default(),
            folder: None,
            requests: RequestResults::default(),
            spawner,
            isolated: BTreeMap::new(),
            hosts: Arc::default(),
            dials: BTreeMap::new(),
            intercepts_syncs: false,
            file_calls: Arc::default(),
            counts_traffic: false,
            poisons_memory: false,
            router: None,
            power: None,
            target,
            other: None,
            is_upgrade: false,
            kills: AtomicUsize::default(),
            recorder,
            routine: Routine::default(),
            is_formed: AtomicBool::default(),
            is_founding: AtomicBool::default(),
            is_aborted: AtomicBool::default(),
        }
    }

    pub fn target(&self) -> &dyn Target {
        &*self.target
    }

    pub fn recorder(&self) -> &Recorder {
        &self.recorder
    }

    /// Describes how the node's latest process has failed, if it needs a restart. A server that does
    /// not persist its data is never restarted for a failure, because it would return with amnesia.
    pub fn failure(&self, number: u32) -> Option<String> {
        let failure = locked(&self.node(number).failure).clone();
        failure.filter(|_| self.target.profile().promised.persistent)
    }

    /// Excuses crashes and panics of a node because of this custom fault, until its next start or
    /// [`Self::forbid_exit`].
    pub(crate) fn allow_exit(&self, number: u32, fault: &str) {
        let node = self.node(number);
        self.catch_up(number);
        *locked(&node.exit_allowed_by) = Some(fault.to_owned());
        node.excuses.begin();
    }

    pub(crate) fn set_leaving(&self, number: u32, is_leaving: bool) {
        if is_leaving {
            self.node(number).note_request_to_end();
        }
        self.node(number).is_leaving.store(is_leaving, Ordering::SeqCst);
    }

    /// An excuse is a range of the node's log, so that must be up to date at both ends.
    fn catch_up(&self, number: u32) {
        self.hosts.of(number).iter().for_each(|host| host.catch_up());
    }

    pub(crate) fn forbid_exit(&self, number: u32) {
        self.catch_up(number);
        let node = self.node(number);
        if self.running(number).is_ok() && locked(&node.exit_allowed_by).take().is_some() {
            node.excuses.end();
        }
    }

    /// Makes everything that the nodes have written so far survive a power loss.
    pub(crate) fn sync_disks(&self) {
        let Some(power) = &self.power else { return };
        self.numbers().for_each(|number| power.folder(number).sync_all());
    }

    pub fn disk(&self, number: u32) -> &NodeDisk {
        &self.node(number).disk
    }

    /// Injects a disk fault into a node. Only a failing call can wait for a node that is down.
    pub(crate) fn fail_disk(&self, number: u32, fault: DiskFault) -> Result<(), ControlError> {
        if fault.refuses_calls() {
            let power = self.power.as_ref().ok_or(ControlError::NoEmulatedDisk)?;
            let disk = self.node(number).disk.clone();
            disk.inject(fault, || ());
            let report = move |it| disk.note_failed_call(it);
            match fault {
                DiskFault::FailsOnce(call) => power.folder(number).fail_once(call, report),
                _ => power.folder(number).fill(report),
            }
            return Ok(());
        }
        let child = self.running(number)?;
        let kill = move || {
            child.expect_exit();
            // The process may have exited already.
            let _ = child.signal(Signal::SIGKILL);
        };
        self.disk(number).inject(fault, kill);
        self.disk(number).choose_thread(self.file_calls.halted_thread(number));
        Ok(())
    }

    /// Ends a disk fault. Returns false if data was lost or damaged, so that the node must be restarted.
    pub(crate) fn heal_disk(&self, number: u32) -> bool {
        self.power.iter().for_each(|power| power.folder(number).cancel_failure());
        self.disk(number).heal()
    }

    /// Makes each node start on its host from now on.
    pub(crate) fn set_hosts(&mut self, hosts: Arc<Hosts>) {
        for (number, node) in &self.nodes {
            if let Some(host) = hosts.of(*number) {
                self.recorder.note_other_hosts();
                locked(&node.output).set_copied(host.complete_ns.clone());
            }
        }
        self.hosts = hosts;
    }

    pub fn hosts(&self) -> &Hosts {
        &self.hosts
    }

    /// The node's host, or else this machine with `spawner`.
    fn site(&self, number: u32, spawner: &Spawner) -> Site {
        self.hosts.of(number).cloned().map_or_else(|| Site::Local(spawner.clone()), Site::Remote)
    }

    /// Makes each node start in its given network namespace from now on.
    pub fn isolate(&mut self, networks: BTreeMap<u32, fs::File>) -> io::Result<()> {
        let spawners = networks.into_iter().map(|(node, it)| Ok((node, Spawner::in_network(it)?)));
        self.isolated = spawners.collect::<io::Result<_>>()?;
        Ok(())
    }

    /// Makes nodes start on emulated disks that support power losses from now on.
    pub(crate) fn set_disks(&mut self, power: Disks) {
        for spawner in self.isolated.values_mut().chain([&mut self.spawner]) {
            *spawner = spawner.inside(power.namespaces());
        }
        self.power = Some(Arc::new(power));
    }

    /// Sets the other server build, so that nodes can be swapped to it.
    pub(crate) fn set_other_build(&mut self, program: PathBuf) -> Result<(), Downgrade> {
        let first =
            self.nodes.values().next().map(|node| self.target.launch(&node.setup()).program);
        let version = |program: &Path| self.target.minor_version(&self.spawner, program);
        if let (Some(first), Some(other)) = (first.and_then(|it| version(&it)), version(&program)) {
            if other < first {
                return Err(Downgrade { first, other });
            }
            self.is_upgrade = first < other;
        }
        self.other = Some(program);
        Ok(())
    }

    fn is_swapped(&self, node: &ClusterNode) -> bool {
        let swaps = node.swaps.load(Ordering::SeqCst);
        if self.is_upgrade { swaps > 0 } else { swaps % 2 == 1 }
    }

    /// Switches a node to the other build, or back to the first one, from its next start on.
    pub fn swap(&self, number: u32) -> Result<(), ControlError> {
        self.other.as_ref().ok_or(ControlError::NoOtherBuild)?;
        self.node(number).swaps.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }

    /// The first of the nodes that were swapped least often, or `None` if there is only one build.
    pub(crate) fn next_to_swap(&self) -> Option<u32> {
        self.other.as_ref()?;
        let swaps =
            |(number, node): (&u32, &ClusterNode)| (node.swaps.load(Ordering::SeqCst), *number);
        self.nodes.iter().map(swaps).min().map(|(_, number)| number)
    }

    /// The program that a node runs, or `None` if there is only one build.
    pub fn build(&self, number: u32) -> Option<String> {
        let other = self.other.as_ref()?;
        let program = match self.is_swapped(self.node(number)) {
            true => other.clone(),
            false => whitewater_target::internal::replace_server(
                &mut self.target.launch(&self.node(number).setup()),
                other,
            ),
        };
        Some(program.display().to_string())
    }

    /// Describes the builds that a node has run, or returns `None` if there is only one build.
    pub(crate) fn builds_so_far(&self, number: u32) -> Option<String> {
        let build = self.build(number)?;
        let was_swapped = self.node(number).swaps.load(Ordering::SeqCst) > 0;
        Some(if was_swapped { format!("{build} after a swap") } else { format!("only {build}") })
    }

    pub fn numbers(&self) -> impl Iterator<Item = u32> + '_ {
        self.nodes.keys().copied()
    }

    /// The node's latest process, which may have exited. Returns `None` before the first start.
    pub fn child(&self, number: u32) -> Option<Process> {
        self.node(number).child().clone()
    }

    /// How often a node has been started.
    pub(crate) fn boots(&self, number: u32) -> u64 {
        self.node(number).boots.load(Ordering::SeqCst)
    }

    /// Starts a node unless it is already running.
    pub fn start(&self, number: u32) -> io::Result<()> {
        let node = self.node(number);
        let mut child = node.child();
        if child.as_ref().is_some_and(Process::is_alive) || self.is_aborted.load(Ordering::SeqCst) {
            return Ok(());
        }
        let setup = node.setup();
        let mut output = locked(&node.output);
        output.end_boot(&node.excuses);
        node.forget_last_process();
        let is_erased = node.is_erased.swap(false, Ordering::SeqCst);
        let is_wiped = is_erased || setup.is_first_start && setup.joins;
        // A node that is being removed may still exit once it hears of that.
        self.set_leaving(number, !is_wiped && node.is_leaving.load(Ordering::SeqCst));
        if is_wiped || node.disk.is_corrupted() {
            output.record_data_loss();
        }
        let has_trace = self.target.writes_event_trace();
        let variables = output.begin_boot(self.folder.as_deref(), has_trace, is_wiped)?;
        node.boots.fetch_add(1, Ordering::SeqCst);
        let spawner = self.isolated.get(&number).unwrap_or(&self.spawner);
        if setup.is_first_start {
            self.finish_preparation(number)?;
        }
        node.excuses.end();
        node.disk.start();
        // A process manager is unaware of a lost disk, so it uses the usual arguments.
        let is_first_start =
            setup.is_first_start && !is_erased || self.is_founding.load(Ordering::SeqCst);
        let mut launch = self.target.launch(&NodeSetup { is_first_start, ..setup });
        let host = self.hosts.of(number);
        // The target's own variables come later, so they take precedence.
        let variables = variables.into_iter().map(|(name, path)| {
            (name.into(), host.map(|it| it.output_path(&path)).unwrap_or(path).into())
        });
        launch.environment.splice(..0, variables.chain(self.poison()));
        if let Some(other) = self.other.as_ref().filter(|_| self.is_swapped(node)) {
            whitewater_target::internal::replace_server(&mut launch, other);
        }
        let (pid_sender, pid) = std::sync::mpsc::channel();
        self.power.iter().for_each(|power| power.folder(number).started());
        let on_exit = self.exit_handler(number, self.process_log(&launch, &mut output), pid);
        let (started, pipes) = match (host, &self.router) {
            (Some(host), _) => (
                Process::Remote(RemoteProcess::spawn(host, &launch, output.paths(), on_exit)?),
                None,
            ),
            (None, Some(_)) => {
                let (started, pipes) = spawner.spawn_piped(&launch, on_exit)?;
                (Process::Local(started), Some(pipes))
            }
            (None, None) => {
                let dials = self.dials.get(&number).cloned();
                let syncs = self
                    .intercepts_syncs
                    .then(|| self.file_calls.handler(number, node.disk.clone()));
                let started = spawner.spawn_answered(&launch, Answers { dials, syncs }, on_exit)?;
                (Process::Local(started), None)
            }
        };
        // A pause of the previous process does not apply to the new one.
        node.is_resuming.store(false, Ordering::SeqCst);
        let even = |count: u64| Some(count.next_multiple_of(2));
        let _ = node.pauses.try_update(Ordering::SeqCst, Ordering::SeqCst, even);
        self.recorder.process(&node_name(number), started.pid(), ProcessChange::Started);
        let _ = pid_sender.send(started.pid());
        output.pid = started.pid();
        *child = Some(started);
        if let (Some(router), Some(pipes)) = (&self.router, pipes) {
            router.attach(number, pipes, &launch.log)?;
        }
        locked(&node.setup).is_first_start = false;
        Ok(())
    }

    fn process_log(
        &self,
        launch: &whitewater_processes::Launch,
        output: &mut NodeOutput,
    ) -> ProcessLog {
        output.sources = Sources::near(&launch.program, self.target.source().map(|it| it.0));
        ProcessLog::new(launch, output.patterns(), output.sources.clone(), self.routine.clone())
    }

    /// Returns the callback that applies a pending power loss and records the exit of the process
    /// that is about to start. It waits for `pid`, which is sent once the start is recorded, so that
    /// an exit is never recorded before its start.
    fn exit_handler(
        &self,
        number: u32,
        log: ProcessLog,
        pid: std::sync::mpsc::Receiver<u32>,
    ) -> impl FnOnce(&str, bool) + Send + 'static {
        let recorder = self.recorder.clone();
        let power = self.power.clone();
        let name = node_name(number);
        let (disk, excuses) = (self.node(number).disk.clone(), self.node(number).excuses.clone());
        let (failure, allowed_by) =
            (self.node(number).failure.clone(), self.node(number).exit_allowed_by.clone());
        let is_leaving = self.node(number).is_leaving.clone();
        let asked_at = self.node(number).asked_at.clone();
        move |how, is_expected| {
            let is_expected = is_expected || is_leaving.load(Ordering::SeqCst);
            if let Some(mut folder) = power.as_ref().map(|power| power.folder(number)) {
                if let Err(error) = folder.ended() {
                    let reason = format!("could not simulate the power loss of {name}: {error}");
                    recorder.event(Fact::Incomplete { reason }.event());
                }
                // The node has an excuse only if a sync really failed before the power was cut.
                excuses.decide(
                    folder.last_loss().is_some_and(|loss| loss.left == LossKind::FailedSync),
                );
            }
            let circumstances = Circumstances {
                is_asked: is_expected,
                asked_at: locked(&asked_at).take(),
                excused_from: excuses.current_start(),
                excuses_defects: locked(&allowed_by).is_some() || disk.is_corrupted(),
            };
            let Ending { is_expected: expected, is_excused, last_words, report } =
                log.ending(Exit::parse(how), circumstances);
            disk.ended(how);
            // The checker takes a bare "signal 6" for a crash, even if the exit is expected.
            let how = match (
                is_excused && Exit::parse(how) != Some(Exit::Signal(9)),
                &*locked(&allowed_by),
            ) {
                (true, Some(fault)) => format!("the fault `{fault}` ({how})"),
                (true, None) => format!("an injected disk error ({how})"),
                (false, _) => how.to_owned(),
            };
            let needs_restart = match (is_expected, expected) {
                // We killed or stopped the node, and whatever did that also restarts it.
                (true, _) => false,
                // The node crashed without an excuse. That is recorded, and the run goes on.
                (false, false) => true,
                // A disk fault restarts the node when it heals. A failpoint can fire after its
                // fault has ended, when no fault would restart the node.
                (false, true) => locked(&allowed_by).is_some() || disk.may_exit_later(),
            };
            if needs_restart {
                locked(&failure).get_or_insert_with(|| format!("exited with {how}"));
            }
            let exited = ProcessChange::Exited { how, expected, last_words };
            recorder.exit(&name, pid.recv().unwrap_or_default(), exited, report);
        }
    }

    /// The variables with which glibc overwrites freed memory, unless the user has set them.
    fn poison(&self) -> impl Iterator<Item = (OsString, OsString)> {
        // The cache of each thread would keep small blocks as they were.
        let all = [("MALLOC_PERTURB_", "165"), ("GLIBC_TUNABLES", "glibc.malloc.tcache_count=0")];
        let own =
            all.into_iter().filter(|it| self.poisons_memory && std::env::var_os(it.0).is_none());
        own.map(|(name, value)| (name.into(), value.into()))
    }

    pub(crate) fn data_dir(&self, number: u32) -> PathBuf {
        locked(&self.node(number).setup).data_dir.clone()
    }

    pub fn setups(&self) -> BTreeMap<u32, NodeSetup> {
        self.nodes.iter().map(|(number, node)| (*number, node.setup())).collect()
    }

    /// Gets a node's status through `probe`. Without a probe, only checks that the node is
    /// reachable. A restarted node has no status until its `after_start` commands have succeeded.
    pub async fn status(
        &self,
        number: u32,
        probe: Option<&dyn Probe>,
        deadline: Duration,
    ) -> Result<NodeStatus, NotReady> {
        if self.is_formed.load(Ordering::SeqCst) {
            self.try_after_start(number).await?;
        }
        // The log of a paused leader still says that it leads, and the kernel still accepts its connections.
        if self.node(number).pauses.load(Ordering::SeqCst) % 2 == 1
            && self.target.profile().tells.in_log
            && self.child(number).and_then(|it| it.state()) == Some('T')
        {
            return Err(NotReady::Paused);
        }
        match (probe, &self.router) {
            (Some(probe), _) => {
                probe.note_process(
                    number,
                    self.child(number).filter(|it| it.is_alive()).map(|it| it.pid()),
                );
                return probe.status(number, deadline).await.map_err(NotReady::Probe);
            }
            (None, Some(router)) => router.check_ready(number)?,
            (None, None) => Readiness::Listens
                .check(&self.node(number).setup())
                .await
                .map_err(NotReady::Check)?,
        }
        Ok(NodeStatus { node: number, ..NodeStatus::default() })
    }

    pub fn process(&self, number: u32) -> ProcessState {
        let Some(child) = self.child(number) else {
            return ProcessState::Down("no exit status (it was never started)".into());
        };
        if let Some(how) = child.exit() {
            let wrote = locked(&self.node(number).wrote);
            let wrote = wrote.as_ref().map(|file| format!(" as it wrote {file}"));
            let lost = self.power.as_ref().and_then(|power| {
                Some(format!(" (power loss: {})", power.folder(number).last_loss()?))
            });
            return ProcessState::Down(
                how + &wrote.unwrap_or_default() + &lost.unwrap_or_default(),
            );
        }
        match child.state() {
            Some('T') => ProcessState::Stopped,
            state => {
                let node = self.node(number);
                if node.is_resuming.swap(false, Ordering::SeqCst) {
                    node.pauses.fetch_add(1, Ordering::SeqCst);
                }
                // If the process is missing from /proc, it has exited and that is about to be
                // reported.
                ProcessState::Runs(state.unwrap_or('Z'))
            }
        }
    }

    /// Kills all nodes for good, and blocks until they have exited. This needs no async runtime.
    pub fn abort(&self) {
        const WITHIN: Duration = Duration::from_secs(10);
        self.is_aborted.store(true, Ordering::SeqCst);
        self.numbers().for_each(|number| drop(self.kill_at_once(number)));
        let start = std::time::Instant::now();
        let is_dying = |number| self.child(number).is_some_and(|it| it.can_be_killed());
        while self.numbers().any(is_dying) && start.elapsed() < WITHIN {
            std::thread::sleep(Duration::from_millis(2));
        }
        self.stop_services();
        self.hosts.close();
    }

    pub(crate) fn kill_at_once(&self, number: u32) -> Result<(), ControlError> {
        let child = self.running(number)?;
        child.expect_exit();
        self.file_calls.note_crash(number);
        send(&child, Signal::SIGKILL)
    }

    /// Sends a node the target's stop signal.
    pub fn terminate(&self, number: u32) -> Result<(), ControlError> {
        let child = self.running(number)?;
        child.expect_exit();
        self.node(number).note_request_to_end();
        send(&child, self.target.profile().manner.stop)
    }

    /// Sends SIGKILL to a node at its next [crash point](crash_point), or after a short timeout.
    pub fn kill(&self, number: u32) -> Result<(), ControlError> {
        self.kill_at_crash_point(number, false)
    }

    fn kill_at_crash_point(&self, number: u32, loses_power: bool) -> Result<(), ControlError> {
        // The writes of a node on another host are not watched.
        let Process::Local(child) = self.running(number)? else { return self.kill_at_once(number) };
        child.expect_exit();
        let node = self.node(number);
        let turn = self.kills.fetch_add(1, Ordering::SeqCst);
        let folder = node.setup().data_dir;
        let wrote = node.wrote.clone();
        let power = self.power.clone();
        let excuses = node.excuses.clone();
        let is_unsynced = self.file_calls.unsynced_files(node.disk.clone());
        let uptime = self.file_calls.uptime(number);
        let kill = move || {
            let writes = POWER_LOSS_WRITES[turn % POWER_LOSS_WRITES.len()];
            let power_cut =
                power.as_ref().and_then(|power| power.folder(number).cut_after_writes(writes));
            // In a power loss, the emulated disk chooses the crash point.
            let file = (!loses_power)
                .then(|| crash_point::file(&folder, turn, WRITES_WITHIN, uptime, is_unsynced));
            let trap =
                file.flatten().and_then(|(file, within)| Some((Trap::set(&file, &child)?, within)));
            match (power_cut, &trap) {
                (Some(cut), _) => {
                    let file = cut.recv_timeout(WRITES_WITHIN).ok();
                    // The power is gone, so syncs fail if the signal is slow to arrive.
                    if file.is_some() && child.is_alive() {
                        excuses.begin();
                    }
                    *locked(&wrote) = file;
                }
                (None, Some((trap, within))) => {
                    // The process dies before we learn the file name. Holding the lock makes
                    // readers wait for it.
                    let mut wrote = locked(&wrote);
                    *wrote = trap.wait(*within);
                }
                (None, None) => crash_point::wait_for_work(&folder, WRITES_WITHIN),
            }
            // The process may have exited already. If it survives, the nemesis reports that.
            let _ = child.signal(Signal::SIGKILL);
            power.iter().for_each(|power| power.folder(number).killed());
        };
        let thread = thread::Builder::new().spawn(kill);
        thread.map(drop).map_err(ControlError::Thread)
    }

    /// Kills a node and simulates a power loss on its disk.
    pub(crate) fn cut_power(
        &self,
        number: u32,
        left: LossKind,
        at_once: bool,
    ) -> Result<(), ControlError> {
        let power = self.power.as_ref().ok_or(ControlError::NoEmulatedDisk)?;
        // The server may exit by itself when its sync fails.
        self.running(number)?.expect_exit();
        if left == LossKind::FailedSync {
            self.node(number).excuses.begin_provisionally();
        }
        power.folder(number).schedule_loss(left);
        if !at_once {
            return self.kill_at_crash_point(number, true);
        }
        self.kill_at_once(number)?;
        power.folder(number).killed();
        Ok(())
    }

    /// Reports when nodes create, rename or remove files, until the receiver is dropped. Writes are
    /// not reported.
    pub(crate) fn watch_files(&self) -> io::Result<mpsc::UnboundedReceiver<FileEvent>> {
        let (sender, receiver) = mpsc::unbounded_channel();
        let folders = self.setups().into_iter().map(|(number, setup)| (number, setup.data_dir));
        let folders: Vec<(u32, PathBuf)> =
            folders.filter(|(_, folder)| self.hosts.is_empty() && folder.exists()).collect();
        let watch = move || {
            let mut files = file_watch::FileMonitor::below(folders, false)?;
            while !sender.is_closed() {
                for changed in files.next(WATCH_INTERVAL)? {
                    let _ = sender.send(changed);
                }
            }
            Some(())
        };
        thread::Builder::new().spawn(watch)?;
        Ok(receiver)
    }

    /// Deletes all data of a stopped node. From then on the node is started as a joining member,
    /// and learns its membership from the Raft log.
    pub(crate) fn wipe(&self, number: u32) -> Result<(), ControlError> {
        locked(&self.node(number).setup).joins = true;
        self.delete_data(number)
    }

    /// Deletes all data of a stopped node that remains a member.
    pub(crate) fn erase(&self, number: u32) -> Result<(), ControlError> {
        self.node(number).is_erased.store(true, Ordering::SeqCst);
        self.delete_data(number)
    }

    fn delete_data(&self, number: u32) -> Result<(), ControlError> {
        // Whatever an unused preparation has written is deleted too.
        let _ = locked(&self.node(number).preparing).take().map(first_boot::Preparing::finish);
        let mut setup = locked(&self.node(number).setup);
        setup.is_first_start = true;
        // The boot counter was on the wiped disk, so the journal needs a new name to avoid
        // overwriting the old ones.
        setup.journal = setup.journal.as_deref().map(journal_after_wipe);
        self.target.cluster_setup().iter().for_each(|it| it.note_wipe(number));
        let wiped = self.site(number, &self.spawner).empty_folder(&setup.data_dir);
        let wiped = wiped
            .and_then(|()| self.power.iter().try_for_each(|it| it.folder(number).mark_durable()));
        wiped.map_err(|error| ControlError::Wipe { folder: setup.data_dir.clone(), error })
    }

    pub fn pause(&self, number: u32) -> Result<(), ControlError> {
        let child = self.running(number)?;
        self.node(number).pauses.fetch_or(1, Ordering::SeqCst);
        send(&child, Signal::SIGSTOP)
    }

    pub fn resume(&self, number: u32) -> Result<(), ControlError> {
        let child = self.running(number)?;
        let node = self.node(number);
        node.is_resuming.store(node.pauses.load(Ordering::SeqCst) % 2 == 1, Ordering::SeqCst);
        send(&child, Signal::SIGCONT)
    }

    /// Changes a node's clocks, and returns a description of the change that the node observed.
    pub(crate) fn skew_clock(
        &self,
        number: u32,
        warp: ClockChange,
    ) -> Result<Option<ClockReading>, ControlError> {
        self.running(number)?
            .local()
            .ok_or(ControlError::OtherHost)?
            .change_clocks(warp)
            .map_err(ControlError::Clock)
    }

    /// Whether something other than a fault has stopped the node's process (state `T`). Returns
    /// `None` if this is unknown because a fault has paused the node, or did so during the check.
    pub(crate) fn is_stopped_from_outside(&self, number: u32) -> Option<bool> {
        let pauses = &self.node(number).pauses;
        // The state of a paused node would take a scan of all processes.
        let before = Some(pauses.load(Ordering::SeqCst)).filter(|it| it.is_multiple_of(2))?;
        let state = self.child(number)?.state();
        let is_known =
            before == pauses.load(Ordering::SeqCst) && !self.file_calls.may_have_stopped(number);
        is_known.then_some(state == Some('T'))
    }

    /// The time that the target allows a node between starting and answering.
    pub(crate) fn ready_within(&self) -> Duration {
        self.target.profile().manner.ready_within
    }

    /// Sends SIGCONT to every node without waiting for the effect.
    pub(crate) fn resume_all_now(&self) {
        for number in self.numbers() {
            if let Some(child) = self.child(number) {
                let _ = child.signal(Signal::SIGCONT);
            }
        }
    }

    /// Stops all nodes with the target's stop signal. Nodes that do not exit in time are killed,
    /// and their numbers are returned.
    pub async fn stop(&self) -> Vec<u32> {
        let lifecycle = self.target.profile().manner;
        let running: Vec<(u32, Process)> = self
            .numbers()
            .filter_map(|number| Some((number, self.child(number)?)))
            .filter(|(_, child)| child.can_be_killed())
            .collect();
        for (number, child) in &running {
            child.expect_exit();
            self.node(*number).note_request_to_end();
            let _ = child.signal(Signal::SIGCONT);
            let _ = child.signal(lifecycle.stop);
        }
        let end = Instant::now() + lifecycle.stop_within;
        let mut killed = Vec::new();
        for (number, child) in running {
            let left = end.saturating_duration_since(Instant::now());
            if child.wait_exit(left).await.is_none() {
                killed.push(number);
                let _ = child.signal(Signal::SIGKILL);
                child.wait_exit(SIGNAL_DEADLINE).await;
            }
        }
        self.stop_services();
        killed
    }

    /// Explains why the cluster did not start if a node has exited, with its exit status and its
    /// error message.
    pub(crate) fn explain_early_exit(&self) -> Option<String> {
        self.numbers().find_map(|number| {
            let how = self.child(number)?.exit()?;
            let log = self.node(number).setup().log;
            let output = last_words::last_words(&log, 0..u64::MAX, false);
            let output = match output.as_slice() {
                [] => format!("it printed nothing to {}", last_words::shown_path(&log)),
                lines => {
                    let words = lines.iter().map(|it| it.trim()).collect::<Vec<_>>().join(" | ");
                    let words = words.trim_start_matches(last_words::ERROR).trim();
                    format!(
                        "it printed “{words}” (see {} for the full log)",
                        last_words::shown_path(&log)
                    )
                }
            };
            let has_daemonized = Exit::parse(&how) == Some(Exit::Code(0));
            let advice = match has_daemonized {
                true => "the flag that keeps it in the foreground may be missing",
                false => {
                    "check the arguments, and use {host} and the declared ports so that each \
                     node has its own address"
                }
            };
            // The first node is still running, and `join` is how this one differs from it.
            let join =
                self.target.place_of("join").filter(|_| self.numbers().next() != Some(number));
            let write = target_file_hint(join, "join", JOIN_HINT)
                + &target_file_hint(self.target.place_of("command"), "command", advice);
            Some(format!("n{number} ended at once with {how}: {output}{write}"))
        })
    }

    pub fn last_line(&self, number: u32) -> Option<String> {
        last_words::last_line(&self.node(number).setup().log)
    }

    fn node(&self, number: u32) -> &ClusterNode {
        self.nodes.get(&number).expect("node numbers come from this cluster")
    }

    fn running(&self, number: u32) -> Result<Process, ControlError> {
        let child = self.child(number).ok_or(ControlError::NeverStarted { node: number })?;
        match child.exit() {
            None => Ok(child),
            Some(status) => Err(ControlError::NotRunning { node: number, status }),
        }
    }
}

/// Appends `-again` to the file stem: `n3.journal` becomes `n3-again.journal`.
fn journal_after_wipe(journal: &Path) -> PathBuf {
    let mut stem = journal.file_stem().unwrap_or_default().to_owned();
    stem.push("-again");
    let extension = journal.extension().unwrap_or_default();
    journal.with_file_name(stem).with_extension(extension)
}

fn send(child: &Process, signal: Signal) -> Result<(), ControlError> {
    match child.signal(signal) {
        Ok(true) => Ok(()),
        Ok(false) => Err(ControlError::JustExited { pid: child.pid() }),
        Err(error) => Err(ControlError::Signal { signal, pid: child.pid(), error }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wiped_node_does_not_overwrite_its_old_journals() {
        let first = Path::new("journal/n3.journal");
        let second = journal_after_wipe(first);
        assert_eq!(second, Path::new("journal/n3-again.journal"));
        assert_eq!(journal_after_wipe(&second), Path::new("journal/n3-again-again.journal"));
    }
}
