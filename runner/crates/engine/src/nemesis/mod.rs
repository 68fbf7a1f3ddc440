//! The nemesis for real runs: the backend that uses signals, proxies and admin requests, and the
//! loop that drives the interpreter.

mod sources;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde_json::json;
use tokio::sync::{Notify, mpsc, oneshot};
use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::internal::timeline::{ChangeRequest, ClusterFact, NodeSet, Promise};
use whitewater_disk::LossKind;
use whitewater_processes::monotonic_ns;
use whitewater_schedule::cluster::{
    ClusterView, DiskEffect, DiskFault, LeaderChange, NoDiskEffect, ProcessState, Rule,
    TrafficCounters, node_name,
};
use whitewater_schedule::nemesis::{
    ActiveActs, AdminError, AdminResponse, BackendError, DesiredState, DirectedLink, FaultBackend,
    FaultSupport, FaultUpdate, Healer, Interpreter, StopLimit, Supervisor, TriggerEvent,
    TriggerEventKind, TriggerKind, admin_request,
};
use whitewater_schedule::timing::Timing;
use whitewater_target::internal::AdminFeatures;
use whitewater_workload::history::HistoryWriter;

use crate::cluster::{Cluster, FileEvent};
use crate::observe::Observer;
use crate::polling::until_next_poll;
use crate::proxy::Network;
use crate::record::Recorder;
use sources::{TriggerSources, next_file_event};
use whitewater_processes::{ClockChange, ClockReading};
use whitewater_target::{AdminClient, AdminRequest, BoxFuture, CustomFault, Members, Rejoin};

const SLEEP_MIN: Duration = Duration::from_millis(1);
/// How often to poll for events while a trigger is armed.
const WATCH_NS: u64 = 2_000_000;
/// How often to poll if nothing is scheduled.
const IDLE_NS: u64 = 1_000_000_000;
/// How often to look for nodes that have failed.
const SUPERVISE_EVERY: Duration = Duration::from_millis(50);

/// The real cluster and its active faults. Dropping it heals everything that can be healed without
/// waiting.
pub struct RealBackend {
    cluster: Arc<Cluster>,
    network: Arc<Network>,
    operator: Option<Arc<dyn AdminClient>>,
    observer: Arc<Observer>,
    has_clients: bool,
    timing: Mutex<Timing>,
    active_acts: Mutex<ActiveActs>,
    concluded: Mutex<Vec<(String, bool)>>,
    /// Signals the nemesis to heal its faults and stop.
    stop_requested: Notify,
}

impl RealBackend {
    pub(crate) fn with_clients(mut self, has_clients: bool) -> Self {
        self.has_clients = has_clients;
        self
    }

    pub fn new(
        cluster: Arc<Cluster>,
        network: Arc<Network>,
        operator: Option<Arc<dyn AdminClient>>,
        observer: Arc<Observer>,
        timing: Timing,
    ) -> Self {
        let active_acts = Mutex::default();
        let stop_requested = Notify::new();
        let timing = Mutex::new(timing);
        Self {
            cluster,
            network,
            operator,
            observer,
            has_clients: true,
            timing,
            active_acts,
            concluded: Mutex::default(),
            stop_requested,
        }
    }

    /// Replaces the timing from which time limits are derived.
    pub(crate) fn set_timing(&self, timing: Timing) {
        *self.timing.lock().unwrap_or_else(PoisonError::into_inner) = timing;
    }

    /// Restarts nodes that crash or panic, until it is cancelled.
    pub(crate) async fn supervise(&self, mut recorder: Recorder) {
        let mut supervisor = Supervisor::default();
        let mut backend = self;
        loop {
            let restarted = supervisor.step(&mut backend, &mut self.active_acts());
            for (node, reason) in restarted {
                recorder.nemesis("restart", json!({ "node": node_name(node), "reason": reason }));
            }
            tokio::time::sleep(until_next_poll(SUPERVISE_EVERY)).await;
        }
    }

    /// Makes a node the leader, and returns whether that worked.
    pub(crate) async fn transfer_to(&self, node: u32) -> bool {
        let mut backend = self;
        let timing = backend.timing();
        let end_ns = monotonic_ns() + 2 * timing.admin_answers_within_ms() * MILLISECOND;
        let (mut requested_from, mut again_ns) = (None, 0);
        while monotonic_ns() < end_ns {
            match backend.view().leader(monotonic_ns()) {
                Some((leader, _)) if leader == node => return true,
                // The successor can lose its election to the same leader, and a transfer can fail without any change.
                Some(led @ (leader, _))
                    if requested_from != Some(led) || monotonic_ns() >= again_ns =>
                {
                    (requested_from, again_ns) =
                        (Some(led), monotonic_ns() + timing.election_ms * MILLISECOND);
                    // The status shows the result.
                    drop(backend.send_admin_request(leader, AdminRequest::Transfer(Some(node))));
                }
                _ => {}
            }
            sleep_until(monotonic_ns() + WATCH_NS).await;
        }
        false
    }

    /// Runs the nemesis until the plan is finished or paused. If this is cancelled, faults stay active until
    /// [`RealBackend::heal`] is called or the value is dropped.
    pub async fn run(
        &self,
        interpreter: &mut Interpreter,
        recorder: &Recorder,
        traces: &Path,
        updates: &mpsc::UnboundedSender<FaultUpdate>,
    ) {
        let mut sources: Option<TriggerSources<'_>> = None;
        let mut files: Option<mpsc::UnboundedReceiver<FileEvent>> = None;
        let mut file_event: Option<TriggerEvent> = None;
        while !interpreter.is_over() {
            // Handle a file event immediately, without polling the other sources first.
            let trigger_events = match file_event.take() {
                Some(trigger_event) => vec![trigger_event],
                None => sources.as_mut().map_or_else(Vec::new, TriggerSources::poll),
            };
            let halted = self.cluster.file_calls.take_halted().map(|(node, point)| {
                TriggerEvent::new(monotonic_ns(), node, TriggerEventKind::Halted(point))
            });
            for trigger_event in halted.into_iter().chain(trigger_events) {
                interpreter.on_event(monotonic_ns(), &trigger_event);
            }
            let step_ns = self.step(interpreter);
            self.cluster.file_calls.wait_for(interpreter.awaited_step());
            let mut again_ns = IDLE_NS + monotonic_ns();
            let awaited: Vec<TriggerKind> = interpreter.awaited().collect();
            // A crash may wait for its step throughout a run, so steps are not polled.
            if awaited.iter().all(|it| it.is_step()) {
                (sources, files) = (None, None);
            } else {
                sources.get_or_insert_with(|| {
                    TriggerSources::from_now(&self.observer, &self.network, recorder, traces)
                });
                if files.is_none() && awaited.iter().any(|on| on.is_file_event()) {
                    files = self.cluster.watch_files().ok();
                }
                again_ns = monotonic_ns() + WATCH_NS;
            }
            self.concluded().append(&mut interpreter.concluded);
            for note in interpreter.take_updates() {
                recorder.fault_update(&note);
                // The receiver may be gone.
                let _ = updates.send(note);
            }
            if interpreter.is_over() || interpreter.is_paused() {
                self.cluster.file_calls.wait_for(None);
                return;
            }
            again_ns = step_ns.map_or(again_ns, |step_ns| step_ns.min(again_ns));
            tokio::select! {
                () = sleep_until(again_ns) => {}
                () = self.cluster.file_calls.next_halt() => {}
                () = self.stop_requested.notified() => interpreter.stop(),
                trigger_event = next_file_event(&mut files) => file_event = Some(trigger_event),
            }
        }
    }

    /// Lets an interpreter do the work that is due. Returns the time of its next step.
    pub fn step(&self, interpreter: &mut Interpreter) -> Option<u64> {
        interpreter.step(&mut { self }, &mut self.active_acts())
    }

    /// Whether a fault keeps the node down.
    pub(crate) fn holds_back(&self, node: u32) -> bool {
        self.active_acts().desired_state(node) == DesiredState::Down
    }

    /// Makes [`RealBackend::run`] heal and record its active faults, and return.
    pub fn stop(&self) {
        self.stop_requested.notify_one();
    }

    /// Waits for [`Self::stop`], while no interpreter is running.
    pub(crate) async fn stopped(&self) {
        self.stop_requested.notified().await;
    }

    /// Undoes all active faults, starts every node that is down, and makes every node whose
    /// membership changed a voter again. Returns descriptions of anything that could not be undone.
    pub async fn heal(&self) -> Vec<String> {
        let mut backend = self;
        let mut healer = Healer::new(&mut backend, &mut self.active_acts());
        // Unblock and resume everything, even if it is not tracked as an active fault.
        self.heal_now();
        loop {
            let again_ns = healer.step(&mut backend, &mut self.active_acts());
            let Some(again_ns) = again_ns else { return healer.failures };
            sleep_until(again_ns).await;
        }
    }

    /// Whether so many servers have failed for good that no majority is left. Nodes that a fault or
    /// the supervisor will restart do not count.
    pub(crate) fn has_lost_majority(&self) -> bool {
        let active_acts = self.active_acts();
        let has_ended = |node: &u32| {
            let child = self.cluster.child(*node);
            let is_restart_pending = active_acts.deferred_restarts.contains(node)
                || self.cluster.failure(*node).is_some();
            let is_abandoned = active_acts.desired_state(*node) == DesiredState::Up
                && !is_restart_pending
                && child.is_some_and(|child| !child.is_alive());
            is_abandoned || active_acts.given_up.contains(node)
        };
        let ended = self.cluster.numbers().filter(has_ended).count();
        ended * 2 >= self.cluster.numbers().count()
    }

    /// Heals everything that can be healed without waiting.
    pub(crate) fn heal_now(&self) {
        self.network.heal();
        self.cluster.hosts().apply_rules(&self.network);
        self.cluster.resume_all_now();
    }

    /// The named sequences that have ended, and whether each was complete.
    pub(crate) fn concluded(&self) -> MutexGuard<'_, Vec<(String, bool)>> {
        self.concluded.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn admin_deadline(&self) -> Duration {
        Duration::from_millis(FaultBackend::timing(&self).admin_answers_within_ms())
    }

    /// Sends an admin request in the background.
    fn send<T: Send + 'static>(
        &self,
        deadline: Duration,
        request: impl FnOnce(&dyn AdminClient, Duration) -> BoxFuture<'_, Result<T, String>>
        + Send
        + 'static,
    ) -> AdminResponse<T> {
        let ((waiting, answer), operator) = (oneshot::channel(), self.operator.clone());
        tokio::spawn(async move {
            // The caller may have stopped waiting.
            let _ = waiting.send(match operator {
                Some(it) => request(&*it, deadline).await.map_err(AdminError::Failed),
                None => Err(AdminError::Unsupported),
            });
        });
        answer
    }

    fn active_acts(&self) -> MutexGuard<'_, ActiveActs> {
        self.active_acts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for RealBackend {
    fn drop(&mut self) {
        self.heal_now();
    }
}

async fn sleep_until(time_ns: u64) {
    let left = Duration::from_nanos(time_ns.saturating_sub(monotonic_ns()));
    tokio::time::sleep(left.max(SLEEP_MIN)).await;
}

impl FaultBackend for &RealBackend {
    fn now_ns(&self) -> u64 {
        monotonic_ns()
    }

    fn nodes(&self) -> Vec<u32> {
        self.cluster.numbers().collect()
    }

    fn view(&self) -> ClusterView {
        self.observer.view()
    }

    fn leaders_since(&self, since_ns: u64) -> Vec<LeaderChange> {
        self.observer.leaders_since(since_ns)
    }

    fn write_count(&self) -> u64 {
        self.cluster.recorder().write_count()
    }

    fn has_clients(&self) -> bool {
        self.has_clients
    }

    fn acknowledged_writes(&self) -> BTreeMap<u32, u64> {
        if self.has_clients {
            return self.cluster.recorder().acknowledged_writes();
        }
        let leaders = self.observer.view().answers.into_iter().filter(|(_, it)| it.1.is_leader());
        leaders.map(|(node, (at_ns, _))| (node, at_ns)).collect()
    }

    fn are_reads_failing(&self) -> bool {
        self.cluster.recorder().are_reads_failing()
    }

    fn stalled_ns(&self) -> u64 {
        self.cluster.recorder().stalled_ns()
    }

    fn process(&self, node: u32) -> ProcessState {
        self.cluster.process(node)
    }

    fn has_started(&self, node: u32) -> bool {
        self.cluster.boots(node) > 0
    }

    fn failure(&self, node: u32) -> Option<String> {
        self.cluster.failure(node)
    }

    fn set_leaving(&mut self, node: u32, is_leaving: bool) {
        self.cluster.set_leaving(node, is_leaving);
    }

    fn kill(&mut self, node: u32, at_once: bool) -> Result<(), BackendError> {
        match at_once {
            true => Ok(self.cluster.kill_at_once(node)?),
            false => Ok(self.cluster.kill(node)?),
        }
    }

    fn terminate(&mut self, node: u32) -> Result<StopLimit, BackendError> {
        let target = self.cluster.target();
        self.cluster.terminate(node)?;
        let is_promised = target.capabilities().promises.contains(&Promise::StopsInTime);
        let within_ns = target.profile().manner.stop_within.as_nanos() as u64;
        Ok(match target.place_of("stop_within") {
            _ if is_promised => StopLimit::Promised(within_ns),
            Some(_) => StopLimit::Stated(within_ns),
            None => StopLimit::Unknown,
        })
    }

    fn cut_power(&mut self, node: u32, left: LossKind, at_once: bool) -> Result<(), BackendError> {
        Ok(self.cluster.cut_power(node, left, at_once)?)
    }

    fn start(&mut self, node: u32) -> Result<(), BackendError> {
        self.cluster.start(node).map_err(BackendError::Start)
    }

    fn timing(&self) -> Timing {
        *self.timing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn pause(&mut self, node: u32) -> Result<(), BackendError> {
        Ok(self.cluster.pause(node)?)
    }

    fn resume(&mut self, node: u32) -> Result<(), BackendError> {
        Ok(self.cluster.resume(node)?)
    }

    fn warp(&mut self, node: u32, warp: ClockChange) -> Result<Option<ClockReading>, BackendError> {
        Ok(self.cluster.skew_clock(node, warp)?)
    }

    fn wipe(&mut self, node: u32) -> Result<(), BackendError> {
        // A wipe that fails may still have deleted something.
        self.cluster.recorder().event(ClusterFact::Wiped { nodes: NodeSet::of(node) }.event());
        Ok(self.cluster.wipe(node)?)
    }

    fn erase(&mut self, node: u32) -> Result<(), BackendError> {
        self.cluster.recorder().event(ClusterFact::Wiped { nodes: NodeSet::of(node) }.event());
        Ok(self.cluster.erase(node)?)
    }

    fn poll_prepared(&mut self, node: u32) -> bool {
        self.cluster.poll_prepared(node)
    }

    fn switch_address(&mut self, node: u32) -> std::io::Result<std::net::SocketAddr> {
        self.cluster.switch_address(node)
    }

    fn swap(&mut self, node: u32) -> Result<(), BackendError> {
        Ok(self.cluster.swap(node)?)
    }

    fn next_swap(&self) -> Option<u32> {
        self.cluster.next_to_swap()
    }

    fn build(&self, node: u32) -> Option<String> {
        self.cluster.build(node)
    }

    fn fail_disk(&mut self, node: u32, fault: DiskFault) -> Result<(), BackendError> {
        Ok(self.cluster.fail_disk(node, fault)?)
    }

    fn heal_disk(&mut self, node: u32) -> bool {
        self.cluster.heal_disk(node)
    }

    fn restore_disk(&mut self, node: u32) -> bool {
        self.cluster.disk(node).restore()
    }

    fn accepts_disk(&mut self, node: u32, has_read: bool) -> bool {
        self.cluster.disk(node).is_accepted(has_read)
    }

    fn disk_effect(&self, node: u32) -> Result<DiskEffect, NoDiskEffect> {
        self.cluster.disk(node).effects()
    }

    fn set_rule(&mut self, (from, to): DirectedLink, rule: Rule) {
        if let Some(direction) = self.network.direction(from, to) {
            direction.set(rule);
        }
    }

    fn enforce_rules(&mut self) {
        self.cluster.hosts().apply_rules(&self.network);
    }

    fn link_counters(&self, (from, to): DirectedLink) -> TrafficCounters {
        let direction = self.network.direction(from, to);
        direction.map_or_else(TrafficCounters::default, |it| it.counters())
    }

    fn unit(&self) -> &'static str {
        self.network.unit()
    }

    fn send_admin_request(&mut self, node: u32, request: AdminRequest) -> AdminResponse<()> {
        self.send(self.admin_deadline(), move |it, deadline| it.ask(node, request, deadline))
    }

    fn send_change(&mut self, request: ChangeRequest, within_ns: u64) -> AdminResponse<()> {
        self.send(Duration::from_nanos(within_ns), move |it, deadline| {
            match admin_request(request) {
                Some(own) => it.ask(request.to, own, deadline),
                None => it.demote(request.to, request.member, deadline),
            }
        })
    }

    fn send_voters(&mut self, node: u32, voters: Vec<u32>, within_ns: u64) -> AdminResponse<()> {
        let deadline = Duration::from_nanos(within_ns);
        self.send(deadline, move |it, deadline| it.set_voters(node, voters, deadline))
    }

    fn send_address(&mut self, node: u32, member: u32) -> AdminResponse<()> {
        self.send(self.admin_deadline(), move |it, deadline| it.readdress(node, member, deadline))
    }

    fn admin_features(&self) -> AdminFeatures {
        self.operator.as_ref().map(|it| it.features()).unwrap_or_default()
    }

    fn record(&mut self, fact: &ClusterFact) {
        self.cluster.recorder().event(fact.event());
    }

    fn request_members(&mut self, node: u32) -> AdminResponse<Members> {
        self.send(self.admin_deadline(), move |it, deadline| it.members(node, deadline))
    }

    fn rejoin(&self) -> Rejoin {
        self.operator.as_ref().map_or(Rejoin::WithData, |operator| operator.rejoin())
    }

    fn disturbs_joins(&self) -> bool {
        FaultSupport::for_target(self.cluster.target()).disturbs_joins
    }

    fn custom_fault(&self, name: &str) -> Option<CustomFault> {
        self.cluster.target().custom_faults().into_iter().find(|fault| fault.name == name)
    }

    fn switch_custom_fault(
        &mut self,
        node: u32,
        fault: &CustomFault,
        is_start: bool,
    ) -> AdminResponse<String> {
        let (waiting, answer) = oneshot::channel();
        let Some(operator) = self.operator.clone() else { return answer };
        let (cluster, fault) = (self.cluster.clone(), fault.clone());
        let deadline = Duration::from_millis(self.timing().settles_within_ms());
        // A failpoint can crash the node before it responds, so the excuse begins first.
        if is_start && fault.may_exit {
            cluster.allow_exit(node, &fault.name);
        }
        tokio::spawn(async move {
            let response = match (is_start, fault.has_stop) {
                (true, _) => operator.start_fault(&fault.name, node, deadline).await,
                (false, true) => operator.stop_fault(&fault.name, node, deadline).await,
                (false, false) => Ok(String::new()),
            };
            // A failpoint that could not be switched off stays armed until the next restart.
            if !is_start && fault.may_exit && fault.has_stop && response.is_ok() {
                cluster.forbid_exit(node);
            }
            // The caller may have stopped waiting.
            let _ = waiting.send(response.map_err(AdminError::Failed));
        });
        answer
    }
}

#[cfg(test)]
mod tests;
