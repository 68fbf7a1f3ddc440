//! The nemesis of a simulated run. The same [`Interpreter`] as in real runs decides which faults to
//! inject and when they have taken effect. The simulated world is its fault backend.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use tokio::sync::oneshot;
use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::internal::timeline::{ClusterFact, NodeSet};
use whitewater_disk::LossKind;
use whitewater_raft::event::{Event, Record};
use whitewater_raft::{MembershipChange, NodeId, Status};
use whitewater_schedule::cluster::{
    ClusterView, DiskEffect, DiskFault, LeaderChange, NoDiskEffect, ProcessState, Rule,
    TrafficCounters,
};
use whitewater_schedule::nemesis::{
    ActiveActs, AdminError, AdminResponse, BackendError, BurstDetector, DesiredState, DirectedLink,
    FaultBackend, FaultUpdate, Healer, Interpreter, TriggerEvent, TriggerEventKind,
};
use whitewater_schedule::plan::Plan;
use whitewater_server::answer::{Answer, Outcome};
use whitewater_server::node::Node;
use whitewater_workload::history::HistoryWriter;
use whitewater_workload::history::acknowledged::AcknowledgedWrites;

use super::{Arrival, OPERATOR, SimEvent, World};
use crate::host::{Call, Outbox, host_of, node_of};
use crate::rng::SimRng;
use crate::volume::Crash;
use whitewater_processes::{ClockChange, ClockReading};
use whitewater_target::{AdminRequest, Members, NodeStatus};

/// The delay before a supervisor restarts a server that has failed.
const RESTART_NS: (u64, u64) = (50 * MILLISECOND, 500 * MILLISECOND);
/// The deadline of an admin request.
const ANSWER_DEADLINE_NS: u64 = 500 * MILLISECOND;

#[derive(Default)]
pub(super) struct Nemesis {
    pub(super) faults: Faults,
    /// Set when healing has finished. Describes the faults that could not be healed.
    pub(super) unhealed: Option<Vec<String>>,
    /// The time of the next scheduled step.
    again_ns: Option<u64>,
    leaders: Vec<LeaderChange>,
    requests_sent: u64,
    /// The reply channels of the open admin requests, by request number.
    waiting: BTreeMap<u64, oneshot::Sender<Result<(), AdminError>>>,
    traffic: BurstDetector,
    writes: AcknowledgedWrites,
    has_triggers: bool,
    rng: SimRng,
    is_active: bool,
}

/// The interpreter and its active faults. They are moved out of the world during a step, because the
/// step borrows the world mutably.
#[derive(Default)]
pub(super) struct Faults {
    pub(super) interpreter: Interpreter,
    active_acts: ActiveActs,
    healer: Option<Healer>,
}

impl Nemesis {
    pub(super) fn new(plan: &Plan) -> Self {
        let has_triggers = plan.faults.iter().any(|planned| planned.trigger.is_some());
        Self { has_triggers, rng: SimRng::new(plan.seed, 3), ..Self::default() }
    }

    pub(super) fn answered(&mut self, request_id: u64, answer: &Answer) {
        let result = match &answer.outcome {
            Outcome::Failure(failure) => Err(AdminError::Failed(failure.message.clone())),
            Outcome::Changed | Outcome::Reply(_) | Outcome::Value(_) => Ok(()),
        };
        if let Some(waiting) = self.waiting.remove(&request_id) {
            // The requester may have timed out.
            let _ = waiting.send(result);
        }
    }
}

impl World<'_> {
    /// Injects the faults of the first start that are due before any node runs.
    pub(super) fn begin_first_start(&mut self) {
        let plan = self.build.plan;
        let Some(block) = plan.first_start() else { return };
        self.nemesis.faults.interpreter =
            Interpreter::for_first_start(block, plan.workload.clients, self.now_ns);
        self.nemesis.is_active = true;
        self.step_nemesis();
    }

    pub(super) fn start_faults(&mut self) {
        let plan = self.build.plan;
        let now_ns = self.now_ns;
        self.nemesis.faults.interpreter = Interpreter::new(&[], plan.workload.clients, now_ns);
        self.nemesis.faults.interpreter.add(&plan.faults, &plan.program);
        self.nemesis.faults.interpreter.demand(plan.liveness_demand());
        self.nemesis.is_active = true;
        self.step_nemesis();
    }

    /// Ends the fault phase: heals all faults and stops the background faults.
    pub(super) fn heal_everything(&mut self) {
        self.nemesis.is_active = false;
        self.nemesis.faults.interpreter.stop();
        self.network.stop_random_faults();
        for machine in &self.hosts {
            machine.volume.stop_random_faults();
        }
        self.step_nemesis();
        let mut faults = mem::take(&mut self.nemesis.faults);
        faults.healer = Some(Healer::new(self, &mut faults.active_acts));
        self.nemesis.faults = faults;
        self.step_nemesis();
    }

    /// Runs one step of the nemesis, and schedules the next one.
    pub(super) fn step_nemesis(&mut self) {
        let mut faults = mem::take(&mut self.nemesis.faults);
        let mut again_ns = faults.interpreter.step(self, &mut faults.active_acts);
        if let Some(mut healer) = faults.healer.take() {
            let then_ns = healer.step(self, &mut faults.active_acts);
            again_ns = again_ns.into_iter().chain(then_ns).min();
            match then_ns {
                Some(_) => faults.healer = Some(healer),
                None => self.nemesis.unhealed = Some(healer.failures),
            }
        }
        let notes = faults.interpreter.take_updates();
        self.nemesis.faults = faults;
        for note in notes {
            if let Some(event) = note.event() {
                self.recording.at(self.now_ns).event(event);
            }
            match note {
                FaultUpdate::Over(record) => self.recording.faults.push(record),
                FaultUpdate::Burst(burst) => self.shared.burst = Some(burst),
                FaultUpdate::Load(load) => self.shared.load = load,
                // The simulated server is never too slow for the usual timeouts.
                FaultUpdate::Outage(_) => {}
                FaultUpdate::Begins(_)
                | FaultUpdate::Fact(_)
                | FaultUpdate::Statement(_)
                | FaultUpdate::Injected(_)
                | FaultUpdate::Incomplete(_)
                | FaultUpdate::Info(_) => {}
            }
        }
        let known_ns = self.nemesis.again_ns.filter(|at_ns| *at_ns > self.now_ns);
        if let Some(again_ns) = again_ns.map(|at_ns| at_ns.max(self.now_ns + 1))
            && known_ns.is_none_or(|known_ns| again_ns < known_ns)
        {
            self.nemesis.again_ns = Some(again_ns);
            self.queue.push(again_ns, SimEvent::Nemesis);
        }
    }

    /// Runs a scheduled step, unless it has been rescheduled since.
    pub(super) fn step_nemesis_if_due(&mut self) {
        if self.nemesis.again_ns == Some(self.now_ns) {
            self.step_nemesis();
        }
    }

    /// Handles a trace record from a node.
    pub(super) fn on_trace(&mut self, host: usize, record: &Record) {
        if let Event::Leader { .. } = record.event {
            let led = LeaderChange { at_ns: self.now_ns, node: node_of(host), term: record.term };
            if self.nemesis.leaders.last().is_none_or(|last| led.term > last.term) {
                self.nemesis.leaders.push(led);
            }
        }
        if self.nemesis.is_active && self.nemesis.has_triggers {
            TriggerEvent::from_trace(record)
                .into_iter()
                .for_each(|trigger_event| self.on_trigger(&trigger_event));
        }
    }

    /// Passes an event to the interpreter, because a planned fault may be waiting for it as its
    /// trigger.
    pub(super) fn on_trigger(&mut self, trigger_event: &TriggerEvent) {
        if self.nemesis.has_triggers
            && self.nemesis.faults.interpreter.on_event(self.now_ns, trigger_event)
        {
            self.step_nemesis();
        }
    }

    /// Looks for a successful client operation in the history from this index on, as a possible
    /// trigger.
    pub(super) fn on_client_step(&mut self, index: usize) {
        self.recording.history[index..].iter().for_each(|event| self.nemesis.writes.observe(event));
        let served = self.recording.history[index..].iter().find_map(TriggerEvent::from_client);
        if let Some(trigger_event) = served {
            self.on_trigger(&trigger_event);
        }
    }

    /// Records traffic between two nodes, as a possible trigger.
    pub(super) fn on_traffic(&mut self, way: (u32, u32), bytes: u64) {
        if self.nemesis.has_triggers
            && let Some(trigger_event) = self.nemesis.traffic.record(self.now_ns, way, bytes)
        {
            self.on_trigger(&trigger_event);
        }
    }

    /// Schedules a trigger event for each directory change in the disk batch that a node has just
    /// started.
    pub(super) fn on_disk_batch(&mut self, host: usize) {
        if !self.nemesis.has_triggers || !self.nemesis.is_active {
            return;
        }
        let boot = self.hosts[host].boot;
        for (at_ns, change, name) in self.hosts[host].volume.changes() {
            let trigger_event = TriggerEvent::new(
                at_ns,
                node_of(host),
                TriggerEventKind::FileChanged(change, name),
            );
            self.queue.push(at_ns, SimEvent::FileChanged { host, boot, trigger_event });
        }
    }

    /// Fires the trigger event of a directory change, unless the process ended before making it.
    pub(super) fn on_file_change(&mut self, host: usize, boot: u64, trigger_event: &TriggerEvent) {
        if self.hosts[host].boot == boot && self.hosts[host].process.is_some() {
            self.on_trigger(trigger_event);
        }
    }

    /// Kills a process in the middle of a write, if the torn-write fault is still active.
    pub(super) fn tear(&mut self, host: usize, boot: Option<u64>) {
        let machine = &self.hosts[host];
        if Some(machine.boot) == boot && machine.volume.state().fault == Some(DiskFault::Torn) {
            self.crash_host(host, "signal 9", Crash::Torn);
        }
    }

    pub(super) fn draw_crash(&mut self) -> Crash {
        let is_power = self.nemesis.rng.in_a_million(self.build.conditions.power_in_a_million);
        if is_power { Crash::Power } else { Crash::Process }
    }

    pub(super) fn restart_later(&mut self, host: usize) {
        let at_ns = self.now_ns + self.nemesis.rng.between(RESTART_NS);
        self.queue.push(at_ns, SimEvent::Restart(host));
    }

    /// Restarts a server as a supervisor would, or leaves that to the fault that keeps it down.
    pub(super) fn restart(&mut self, host: usize) {
        let node = node_of(host);
        let active = &mut self.nemesis.faults.active_acts;
        if active.desired_state(node) != DesiredState::Down {
            // A simulated start never fails immediately.
            let _ = FaultBackend::start(self, node);
        } else if !self.hosts[host].is_up() {
            // A fault that began after the exit has not killed the server, and would not start it.
            active.deferred_restarts.insert(node);
        }
    }

    /// Delivers an admin request to a node, bypassing the network.
    pub(super) fn deliver_admin_request(
        &mut self,
        request_id: u64,
        node: u32,
        admin_request: AdminRequest,
    ) {
        let host = host_of(node);
        if self.status(host).is_none() {
            return;
        }
        let deadline_ns = self.now_ns + ANSWER_DEADLINE_NS;
        let call = Call { client: OPERATOR, number: request_id, deadline_ns };
        let change = match admin_request {
            AdminRequest::Transfer(target) => {
                let hand_over = |node: &mut Node<Outbox>| {
                    node.transfer_leadership(target.map(NodeId::from), call);
                };
                return self.call_node(host, hand_over);
            }
            AdminRequest::AddLearner(node) => MembershipChange::AddLearner(node.into()),
            AdminRequest::Promote(node) => MembershipChange::Promote(node.into()),
            AdminRequest::Remove(node) => MembershipChange::Remove(node.into()),
        };
        self.call_node(host, |node: &mut Node<Outbox>| node.change_membership(change, None, call));
    }

    pub(super) fn node_status(&self, host: usize) -> Option<NodeStatus> {
        let status = node_status(&self.status(host)?);
        let node = &self.hosts[host].process.as_ref()?.node;
        Some(NodeStatus {
            state_hash: Some(node.machine().state_hash().to_string()),
            chain: Some(node.applied_chain().to_string()),
            ..status
        })
    }
}

impl FaultBackend for World<'_> {
    fn now_ns(&self) -> u64 {
        self.now_ns
    }

    fn nodes(&self) -> Vec<u32> {
        (1..=self.build.plan.nodes).collect()
    }

    fn view(&self) -> ClusterView {
        let answer = |node: u32| {
            let status = self.status(host_of(node))?;
            Some((node, (self.now_ns, node_status(&status))))
        };
        ClusterView {
            answers: self.nodes().into_iter().filter_map(answer).collect(),
            reported: self.polled.reported.clone(),
            ..ClusterView::default()
        }
    }

    fn leaders_since(&self, since_ns: u64) -> Vec<LeaderChange> {
        self.nemesis.leaders.iter().copied().filter(|led| led.at_ns >= since_ns).collect()
    }

    fn write_count(&self) -> u64 {
        self.nemesis.writes.count
    }

    fn are_reads_failing(&self) -> bool {
        self.nemesis.writes.are_reads_failing()
    }

    fn acknowledged_writes(&self) -> BTreeMap<u32, u64> {
        self.nemesis.writes.latest.clone()
    }

    fn process(&self, node: u32) -> ProcessState {
        let machine = &self.hosts[host_of(node)];
        match &machine.process {
            Some(process) if process.is_paused => ProcessState::Stopped,
            None if !machine.is_up() => ProcessState::Down(machine.ended.clone()),
            Some(_) | None => ProcessState::Runs('S'),
        }
    }

    fn has_started(&self, node: u32) -> bool {
        self.hosts[host_of(node)].boot > 0
    }

    fn kill(&mut self, node: u32, _at_once: bool) -> Result<(), BackendError> {
        let crash = self.draw_crash();
        self.crash_host(host_of(node), "signal 9", crash);
        Ok(())
    }

    /// Ignores the kind of power loss, because the simulated disk decides at random whether a write
    /// is torn.
    fn cut_power(&mut self, node: u32, _: LossKind, _at_once: bool) -> Result<(), BackendError> {
        self.crash_host(host_of(node), "signal 9", Crash::Power);
        Ok(())
    }

    fn start(&mut self, node: u32) -> Result<(), BackendError> {
        let host = host_of(node);
        if !self.hosts[host].is_up() {
            self.start_host(host);
        }
        Ok(())
    }

    fn pause(&mut self, node: u32) -> Result<(), BackendError> {
        match self.pause_host(host_of(node), true) {
            true => Ok(()),
            false => Err(BackendError::StillStarting),
        }
    }

    fn resume(&mut self, node: u32) -> Result<(), BackendError> {
        self.pause_host(host_of(node), false);
        Ok(())
    }

    fn warp(&mut self, node: u32, warp: ClockChange) -> Result<Option<ClockReading>, BackendError> {
        let host = host_of(node);
        let host_ns = i64::try_from(self.now_ns).expect("a run lasts less than 292 years");
        let Some(process) = &mut self.hosts[host].process else {
            let is_right = warp == ClockChange::Right;
            return is_right.then_some(None).ok_or(BackendError::StillStarting);
        };
        let clocks = &mut process.node.effects().clocks;
        *clocks = clocks.after(warp, host_ns);
        let ahead_ns = clocks.affected_by(warp).at(host_ns) - host_ns;
        if let (ClockChange::Leap(_), false) = (warp, process.is_paused) {
            // The jump makes the node's timer expire at once. It catches up on only one of the
            // missed ticks.
            self.take(host, Arrival::Tick);
        }
        Ok(Some(ClockReading { ahead_ns, after_ns: 0 }))
    }

    fn wipe(&mut self, node: u32) -> Result<(), BackendError> {
        self.hosts[host_of(node)].joins = true;
        self.erase(node)
    }

    fn erase(&mut self, node: u32) -> Result<(), BackendError> {
        self.hosts[host_of(node)].volume.wipe();
        self.recording
            .at(self.now_ns)
            .event(ClusterFact::Wiped { nodes: NodeSet::of(node) }.event());
        Ok(())
    }

    fn fail_disk(&mut self, node: u32, fault: DiskFault) -> Result<(), BackendError> {
        let host = host_of(node);
        // The server exits at its first error, so it makes no difference how long the disk fails.
        let fault = match fault {
            DiskFault::FailsOnce(_) => DiskFault::Fails(nix::errno::Errno::EIO),
            DiskFault::Full => DiskFault::Fails(nix::errno::Errno::ENOSPC),
            other => other,
        };
        let mut disk = self.hosts[host].volume.state();
        (disk.fault, disk.failed) = (Some(fault), None);
        drop(disk);
        if fault.is_corruption() {
            self.crash_host(host, "signal 9", Crash::Process);
            self.hosts[host].volume.corrupt(self.now_ns);
        }
        Ok(())
    }

    fn restore_disk(&mut self, node: u32) -> bool {
        self.hosts[host_of(node)].volume.restore()
    }

    fn accepts_disk(&mut self, node: u32, _has_read: bool) -> bool {
        // The server reads its whole disk before it answers any request.
        self.hosts[host_of(node)].volume.state().corrupted = None;
        true
    }

    fn heal_disk(&mut self, node: u32) -> bool {
        let mut disk = self.hosts[host_of(node)].volume.state();
        let has_failed = disk.failed.is_some();
        !disk.fault.take().is_some_and(|it| it.is_corruption() || it.ends_node() && has_failed)
    }

    fn disk_effect(&self, node: u32) -> Result<DiskEffect, NoDiskEffect> {
        let failed = self.hosts[host_of(node)].volume.state().failed;
        let (_, count) = failed.ok_or(NoDiskEffect::NoSimulatedSync)?;
        Ok(DiskEffect { description: format!("{count} syncs failed or were delayed") })
    }

    fn set_rule(&mut self, way: DirectedLink, rule: Rule) {
        self.network.set_rule(way, rule);
        if rule == Rule::Hold {
            return;
        }
        let held = self.in_transit.remove(&way).unwrap_or_default();
        if !matches!(rule, Rule::Block | Rule::Reset) {
            held.into_iter().for_each(|message| self.queue.push(self.now_ns, message));
        }
    }

    fn link_counters(&self, way: DirectedLink) -> TrafficCounters {
        self.network.counters(way)
    }

    fn unit(&self) -> &'static str {
        "messages"
    }

    fn record(&mut self, fact: &ClusterFact) {
        self.recording.at(self.now_ns).event(fact.event());
    }

    fn send_admin_request(&mut self, node: u32, admin_request: AdminRequest) -> AdminResponse<()> {
        let (waiting, answer) = oneshot::channel();
        self.nemesis.requests_sent += 1;
        let request_id = self.nemesis.requests_sent;
        self.nemesis.waiting.insert(request_id, waiting);
        // The request is delivered after the current event has been handled.
        self.queue.push(self.now_ns, SimEvent::AdminRequest { request_id, node, admin_request });
        answer
    }
}

fn node_status(status: &Status) -> NodeStatus {
    let numbers =
        |ids: &BTreeSet<NodeId>| ids.iter().filter_map(|id| u32::try_from(*id).ok()).collect();
    NodeStatus {
        role: status.role.name().replace('-', "_"),
        term: status.hard_state.term,
        leader: status.leader.and_then(|leader| u32::try_from(leader).ok()),
        commit: status.commit,
        applied: status.applied,
        members: Members {
            voters: numbers(&status.membership.voters),
            outgoing: numbers(&status.membership.voters_outgoing),
            learners: numbers(&status.membership.learners),
            index: status.membership_index,
        },
        transfer: status.transfer.and_then(|target| u32::try_from(target).ok()),
        version: env!("CARGO_PKG_VERSION").into(),
        ..NodeStatus::default()
    }
}
