//! Answers the nodes' intercepted file calls: adds the background latency, and halts a node at the
//! durability step that the nemesis is waiting for.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use whitewater_checker::internal::{DurabilityStep, StepCoverage};
use whitewater_processes::monotonic_ns;
use whitewater_redirect::{Answer, FileEffect, Halt, Syncs, is_stopped};
use whitewater_schedule::cluster::durability::{
    CrashPoint, DurabilitySteps, Side, StepWait, file_pattern,
};

use super::disk::NodeDisk;

/// A halted node continues after this time, in case its fault was cancelled or is not a crash.
const HALT: Duration = Duration::from_secs(1);

/// The time in which a fault that holds a thread has to take over from the halt.
const HANDOVER: Duration = Duration::from_millis(50);

/// How often to look whether a halted thread has stopped.
const STOP_POLL: Duration = Duration::from_millis(1);

/// The state that all nodes share.
#[derive(Debug, Default)]
pub(crate) struct FileCalls {
    sync_latency: Duration,
    state: Mutex<State>,
    halts: Notify,
}

#[derive(Debug, Default)]
struct State {
    steps: DurabilitySteps,
    /// Steps only count from the first fault on, because those of the first boot cannot be hit.
    is_counting: bool,
    /// When each node's current process became ready. A node that is booting has no entry.
    ready: BTreeMap<u32, Instant>,
    wait: Option<StepWait>,
    /// Whether a node was halted for `wait`.
    has_halted: bool,
    /// That node with its thread, until the nemesis has taken it.
    halted: Option<(u32, u32, CrashPoint)>,
    /// When, where and in which thread each node's current process was last halted.
    latest: BTreeMap<u32, (Instant, CrashPoint, u32)>,
    /// How often each node has synced.
    syncs: BTreeMap<u32, u64>,
    /// Whether a node has shown that its writes can be durable without a sync. Intercepting every write is too slow for other
    /// servers, and a filter cannot be changed later, so this only affects processes that start afterwards.
    writes_synchronously: bool,
}

impl FileCalls {
    /// `earlier` are the steps that earlier runs have covered.
    pub(crate) fn new(earlier: &[StepCoverage], sync_latency: Duration) -> Self {
        let state = State { steps: DurabilitySteps::new(earlier), ..State::default() };
        Self { sync_latency, state: Mutex::new(state), halts: Notify::new() }
    }

    /// The handler for a process that is about to start.
    pub(super) fn handler(self: &Arc<Self>, node: u32, disk: Arc<NodeDisk>) -> Arc<dyn Syncs> {
        let mut state = self.state();
        state.ready.remove(&node);
        state.latest.remove(&node);
        disk.has_hidden_writes.store(false, Ordering::SeqCst);
        Arc::new(NodeCalls {
            node,
            disk,
            all: self.clone(),
            watches_writes: state.writes_synchronously,
        })
    }

    pub(crate) fn note_ready(&self, node: u32) {
        self.state().ready.entry(node).or_insert_with(Instant::now);
    }

    /// The time since the node's boot ended, or `None` during a boot.
    pub(super) fn uptime(&self, node: u32) -> Option<Duration> {
        self.state().ready.get(&node).map(Instant::elapsed)
    }

    /// Sets the fault for which one node is to be halted.
    pub(crate) fn wait_for(&self, wait: Option<StepWait>) {
        let mut state = self.state();
        state.is_counting = true;
        if state.wait != wait {
            (state.wait, state.has_halted, state.halted) = (wait, false, None);
        }
    }

    /// Waits until [`Self::take_halted`] may have a node.
    pub(crate) async fn next_halt(&self) {
        let is_stopping = self.state().halted.is_some();
        if is_stopping { tokio::time::sleep(STOP_POLL).await } else { self.halts.notified().await }
    }

    /// The node that has reached its crash point since the last call, if any.
    pub(crate) fn take_halted(&self) -> Option<(u32, CrashPoint)> {
        let mut state = self.state();
        let halted = state
            .halted
            .take_if(|(_, thread, point)| point.side == Side::Before || is_stopped(*thread));
        halted.map(|(node, _, point)| (node, point))
    }

    /// Counts a crash of this node, if it is halted at a step.
    pub(super) fn note_crash(&self, node: u32) {
        let State { steps, latest, .. } = &mut *self.state();
        if let Some((_, point, _)) = latest.get(&node).filter(|(at, ..)| at.elapsed() < HALT) {
            steps.note_crash(point);
        }
    }

    /// The thread that has just been halted, if any.
    pub(super) fn halted_thread(&self, node: u32) -> Option<u32> {
        self.state().latest.get(&node).filter(|it| it.0.elapsed() < HANDOVER).map(|it| it.2)
    }

    /// Whether a halt may be the reason why the node's process is stopped.
    pub(super) fn may_have_stopped(&self, node: u32) -> bool {
        self.state().latest.get(&node).is_some_and(|(at, ..)| at.elapsed() < 2 * HALT)
    }

    /// A test for [`DurabilitySteps::is_unsynced`] on the files of one node.
    pub(super) fn unsynced_files(
        self: &Arc<Self>,
        disk: Arc<NodeDisk>,
    ) -> impl Fn(&Path) -> bool + use<> {
        let all = self.clone();
        move |file| {
            disk.step_name(file)
                .is_some_and(|name| all.state().steps.is_unsynced(&file_pattern(&name)))
        }
    }

    pub(crate) fn syncs(&self, node: u32) -> u64 {
        self.state().syncs.get(&node).copied().unwrap_or(0)
    }

    pub(crate) fn coverage(&self) -> Vec<StepCoverage> {
        self.state().steps.coverage()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct NodeCalls {
    node: u32,
    disk: Arc<NodeDisk>,
    all: Arc<FileCalls>,
    watches_writes: bool,
}

impl Syncs for NodeCalls {
    fn answer(&self, file: Option<&Path>) -> Answer {
        *self.all.state().syncs.entry(self.node).or_default() += 1;
        let answer = self.disk.answer(file);
        Answer { after: answer.after + self.all.sync_latency, ..answer }
    }

    fn watches_writes(&self) -> bool {
        self.watches_writes
    }

    fn answer_write(&self, file: &Path, can_fail: bool) -> Answer {
        // These get no latency and are not counted. A node would otherwise seem to have become slower with its restart.
        self.disk.answer_write(file, can_fail)
    }

    fn observe(&self, thread: u32, file: Option<&Path>, effect: FileEffect) {
        self.disk.observe(thread, file, effect);
        let is_data = || file.is_none_or(|it| self.disk.step_name(it).is_some());
        if matches!(effect, FileEffect::SynchronousWrites | FileEffect::AsyncIo)
            && !self.watches_writes
            && is_data()
        {
            self.all.state().writes_synchronously = true;
            self.disk.has_hidden_writes.store(true, Ordering::SeqCst);
        }
    }

    fn holds(&self, thread: u32) -> bool {
        self.disk.holds(thread)
    }

    fn step(&self, thread: u32, call: &'static str, path: &Path) -> Option<Halt> {
        let file = file_pattern(&self.disk.step_name(path)?);
        if self.holds(thread) {
            return Some(Halt::Before(Duration::ZERO));
        }
        let state = &mut *self.all.state();
        if !state.is_counting {
            return None;
        }
        let step = DurabilityStep {
            call: call.into(),
            file,
            at_boot: !state.ready.contains_key(&self.node),
        };
        let wait = state.wait.as_ref().filter(|_| !state.has_halted);
        let point = state.steps.take(self.node, step, wait, monotonic_ns())?;
        let halt = match point.side {
            Side::Before if wait.is_some_and(|it| it.holds_thread) => Halt::Before(HANDOVER),
            Side::Before => Halt::Before(HALT),
            Side::After => Halt::After(HALT),
        };
        state.latest.insert(self.node, (Instant::now(), point.clone(), thread));
        (state.has_halted, state.halted) = (true, Some((self.node, thread, point)));
        self.all.halts.notify_one();
        Some(halt)
    }
}
