//! Drives a run on real processes: observes the cluster and executes the steps that the phases
//! request.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use serde_json::json;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use whitewater_checker::internal::StoredFault;
use whitewater_checker::internal::timeline::ClusterFact;
use whitewater_processes::monotonic_ns;
use whitewater_schedule::cluster::{ClusterView, node_name};
use whitewater_schedule::nemesis::FaultUpdate;
use whitewater_schedule::plan::Plan;
use whitewater_schedule::timing::Timing;
use whitewater_target::choices::{COLD_KEYS, VALUE_BYTES, number};
use whitewater_workload::clients::{ColdKeys, DataKinds};
use whitewater_workload::history::HistoryWriter;
use whitewater_workload::phases::{
    Ending, PhaseCommand, PhaseInput, PhaseInstruction, PhaseLog, Phases,
};

use super::examination::Examiner;
use super::fault_phase::FaultPhase;
use super::first_start;
use super::joining::{self, Joiners};
use super::options::RunConfig;
use super::progress::{HEARTBEAT_EVERY, Progress, ProgressSnapshot, RunEvent};
use super::script::Script;
use super::script_driver::ScriptDriver;
use super::setup::RunContext;
use super::start::{StartError, start_normally};
use crate::clients::{ClientPool, DataProbe};
use crate::polling::until_next_poll;

/// The polling interval while waiting for a condition.
const POLL: Duration = Duration::from_millis(10);
/// The same while a script runs, which waits this long for each of its steps.
const SCRIPT_POLL: Duration = Duration::from_millis(1);
/// The interval between progress updates.
const TICK: Duration = Duration::from_millis(200);

/// Drives the run to its end, or until `certain` holds the signature of a violation. If this
/// future is cancelled, faults stay active.
pub(super) async fn live(
    config: &RunConfig,
    context: &RunContext,
    certain: Arc<OnceLock<String>>,
    phases: &mut Phases<'_>,
) -> Ending {
    let (updates, inbox) = mpsc::unbounded_channel();
    let progress = &context.progress;
    let mut run = Run {
        plan: &config.plan,
        context,
        progress,
        clients: context.clients(&config.plan),
        script: config.script.as_ref(),
        script_driver: None,
        nemesis: JoinSet::new(),
        supervisor: JoinSet::new(),
        healed: None,
        first_outcomes: Vec::new(),
        joiners: Joiners::default(),
        has_cold_keys: false,
        writes_at_probe: 0,
        must_learn: config.plan.workload.has_registers()
            && context.target.capabilities().has_write_template,
        certain,
        examiner: Examiner::for_run(&config.plan, context, phases, &updates),
        updates,
        inbox,
    };
    let mut recorder = context.recorder.clone();
    let (mut last_tick, mut last_heartbeat) = (Instant::now(), Instant::now());
    loop {
        // During warm-up no fault is active, so a rejected request shows a mistake in the target
        // file. Later it could be the effect of a fault.
        let file_error = context.target.file_error().filter(|_| phases.is_warming_up());
        if let Some(error) = file_error
            .or_else(|| context.cluster.explain_service_exit())
            .or_else(|| run.explain_full_quota())
        {
            return Ending::Environment(error);
        }
        run.add_cold_keys(&mut phases.log).await;
        run.poll_nemesis(&mut phases.log);
        run.watch_joiners(&mut phases.log);
        if let Some(measured) = context.measured.get() {
            phases.timing = measured.limits;
            phases.outage_wait_ms = measured.plan.liveness_demand().wait_max_ms();
        }
        let input = run.observe(phases.awaits_nodes(), phases.is_warming_up());
        let begun = phases.log.phases.len();
        let step = run.clients.with_shared(|shared| phases.step(input, shared, &mut recorder));
        if let Some((phase, _)) = phases.log.phases.get(begun) {
            progress.report(RunEvent::Phase(phase));
        }
        match step {
            PhaseInstruction::Do(command) => {
                if let Err(reason) = run.execute(command, &mut phases.log).await {
                    return Ending::Environment(reason.to_string());
                }
            }
            PhaseInstruction::Wait { until_ns } => {
                if last_tick.elapsed() >= TICK {
                    last_tick = Instant::now();
                    run.tick(phases, last_tick, &mut last_heartbeat);
                }
                let left = Duration::from_nanos(until_ns.saturating_sub(monotonic_ns()));
                let period = if run.script_driver.is_some() { SCRIPT_POLL } else { POLL };
                sleep(left.min(until_next_poll(period))).await;
            }
            PhaseInstruction::Over(ending) => return ending,
        }
    }
}

/// Heals all faults and stops all servers. Returns the log lines that match a panic pattern, each
/// with its node's name.
pub(super) async fn tear_down(context: &RunContext, log: &mut PhaseLog) -> Vec<String> {
    log.begin("end", None, &mut context.recorder.clone());
    context.backend.heal_now();
    let stubborn = context.cluster.stop().await;
    context.recorder.close_faults();
    let notes = stubborn
        .iter()
        .map(|node| format!("n{node} had to be killed, because it did not shut down in time"));
    log.notes.extend(notes);
    let cluster = context.cluster.clone();
    // Reading long logs can block for a while.
    let complaints = tokio::task::spawn_blocking(move || cluster.finish_output()).await;
    if let Some(dial_stats) = &context.dial_stats {
        context.recorder.event(dial_stats.fact().event());
    }
    complaints.unwrap_or_default()
}

struct Run<'a> {
    plan: &'a Plan,
    context: &'a RunContext,
    progress: &'a Progress,
    clients: ClientPool,
    script: Option<&'a Script>,
    /// Takes the place of the nemesis while a script runs.
    script_driver: Option<ScriptDriver<'a>>,
    /// The nemesis runs in its own task, so that a panic in it cannot prevent healing. Dropping the
    /// set cancels it.
    nemesis: JoinSet<()>,
    /// Restarts nodes that fail, from the first fault until the final poll.
    supervisor: JoinSet<()>,
    healed: Option<Vec<String>>,
    /// The faults of the first start, which a pass may require.
    first_outcomes: Vec<StoredFault>,
    joiners: Joiners,
    has_cold_keys: bool,
    /// Whether the server's responses have yet to be learned.
    must_learn: bool,
    /// The number of acknowledged writes when the test of unusual data ended.
    writes_at_probe: u64,
    /// The signature of a certain violation that ends the run early.
    certain: Arc<OnceLock<String>>,
    examiner: Option<Arc<Examiner>>,
    updates: mpsc::UnboundedSender<FaultUpdate>,
    inbox: mpsc::UnboundedReceiver<FaultUpdate>,
}

impl Run<'_> {
    fn tick(&self, phases: &Phases<'_>, now: Instant, last_heartbeat: &mut Instant) {
        let snapshot = self.snapshot(phases.faults_for_ns(monotonic_ns()));
        self.progress.report(RunEvent::Tick(snapshot));
        if last_heartbeat.elapsed() >= HEARTBEAT_EVERY {
            *last_heartbeat = now;
            self.progress.report(RunEvent::Heartbeat(snapshot));
        }
    }

    fn watch_joiners(&mut self, log: &mut PhaseLog) {
        self.joiners.observe(self.context);
        log.not_joined = self.joiners.doubt();
    }

    fn observe(&mut self, awaits_nodes: bool, is_warming_up: bool) -> PhaseInput {
        let (cluster, observer) = (&self.context.cluster, &self.context.observer);
        let leaders = observer.leaders_since(if is_warming_up { 0 } else { u64::MAX });
        PhaseInput {
            elected_ns: leaders.iter().map(|it| it.at_ns).collect(),
            now_ns: monotonic_ns(),
            nodes: cluster.numbers().collect(),
            view: if awaits_nodes { observer.view() } else { ClusterView::default() },
            unexpected_exit: awaits_nodes.then(|| cluster.explain_early_exit()).flatten(),
            has_lost_majority: self.context.backend.has_lost_majority(),
            is_idle: self.clients.is_idle(),
            are_faults_over: self.nemesis.is_empty() && self.script_driver.is_none(),
            is_examining: self.examiner.as_ref().is_some_and(|it| it.is_examining()),
            unhealed: self.healed.take(),
            certain: self.certain.get().cloned(),
        }
    }

    /// Adds the data that the plan has chosen and the server accepts, once it has acknowledged its first write.
    async fn add_cold_keys(&mut self, log: &mut PhaseLog) {
        log.stopped_by.take_if(|_| self.context.recorder.write_count() > self.writes_at_probe);
        let node = self.clients.with_shared(|it| it.generator.last_acknowledger());
        let Some(node) = node.filter(|_| !self.has_cold_keys && self.plan.workload.has_registers())
        else {
            return;
        };
        self.has_cold_keys = true;
        let [keys, bytes] =
            [COLD_KEYS, VALUE_BYTES].map(|name| number(&self.plan.choices, name).unwrap_or(0));
        let capabilities = self.context.target.capabilities();
        let value_bytes = if capabilities.writes_text { bytes as usize } else { 0 };
        let mut kinds = DataKinds {
            deletes: keys > 0 && capabilities.deletes,
            empty_values: value_bytes > 0,
            value_bytes,
            ..DataKinds::default()
        };
        if kinds != DataKinds::default() {
            let mut probe = DataProbe {
                connections: self.context.connections(0),
                node,
                notes: Vec::new(),
                damage: Vec::new(),
                stopped_by: None,
                has_previous: false,
                text_values: capabilities.text_values,
                has_stale_reads: self.context.profile.promised.reads
                    == whitewater_target::Reads::Stale,
                has_watches: capabilities.coordination.watches.is_some(),
            };
            kinds = probe.accepted(kinds).await;
            probe.notes.iter().for_each(|note| self.progress.info(note));
            log.notes.extend(probe.notes);
            log.incomplete.extend(probe.damage);
            log.stopped_by = probe.stopped_by;
            self.writes_at_probe = self.context.recorder.write_count();
        }
        self.clients
            .with_shared(|it| it.generator.cold = ColdKeys::new(keys, kinds, self.plan.time_ms));
    }

    fn explain_full_quota(&self) -> Option<String> {
        let error = self.clients.with_shared(|it| it.quota.exceeded.take())?;
        Some(format!(
            "the run's large values seem to have filled a quota of the server ({error}); raise the quota, or \
             put `value_bytes = [0, 100, 5000]` under [choices] in the target file"
        ))
    }

    fn poll_nemesis(&mut self, log: &mut PhaseLog) {
        self.script_driver
            .take_if(|it| it.poll(&mut self.clients))
            .into_iter()
            .for_each(ScriptDriver::finish);
        while let Some(result) = self.nemesis.try_join_next() {
            let failed = result.err().map(|error| format!("the nemesis failed: {error}"));
            log.incomplete.extend(failed);
        }
        while let Ok(note) = self.inbox.try_recv() {
            self.progress.fault(&note);
            match note {
                FaultUpdate::Burst(burst) => self.clients.with_shared(|it| it.burst = Some(burst)),
                FaultUpdate::Outage(watch) => {
                    self.clients.with_shared(|it| it.patience.outage = watch)
                }
                FaultUpdate::Load(load) => self.clients.with_shared(|it| it.load = load),
                FaultUpdate::Begins(fault) => {
                    let is_of_disk =
                        fault.scope == Some(whitewater_checker::recording::fault::Scope::Disk);
                    self.clients.with_shared(|it| it.quota.fault_begins(fault.id, is_of_disk))
                }
                FaultUpdate::Over(fault) => {
                    _ = self.clients.with_shared(|it| it.quota.faults.remove(&fault.id))
                }
                FaultUpdate::Fact(_)
                | FaultUpdate::Statement(_)
                | FaultUpdate::Injected(_)
                | FaultUpdate::Incomplete(_)
                | FaultUpdate::Info(_) => {}
            }
        }
        if let Some(it) = self.context.measured.get().filter(|it| !log.notes.contains(&it.summary))
        {
            match it.is_extended {
                true => self.progress.info(&it.summary),
                false => self.progress.detail(&it.summary),
            }
            log.notes.push(it.summary.clone());
        }
    }

    async fn execute(
        &mut self,
        command: PhaseCommand,
        log: &mut PhaseLog,
    ) -> Result<(), StartError> {
        let context = self.context;
        match command {
            PhaseCommand::Start => {
                match self.plan.first_start() {
                    None => start_normally(context).await?,
                    Some(block) => {
                        let faults = (block, self.plan.workload.clients);
                        self.first_outcomes = first_start::start(context, faults, log).await?;
                    }
                }
                self.joiners = joining::await_members(context).await;
                self.joiners.doubt().iter().for_each(|doubt| self.progress.info(doubt));
            }
            PhaseCommand::Work(each_ns) => {
                if std::mem::take(&mut self.must_learn) {
                    context
                        .connections(0)
                        .learn_responses(2 * context.profile.manner.election)
                        .await;
                }
                self.clients.work(each_ns);
            }
            PhaseCommand::AbortClients => self.clients.abort().await,
            PhaseCommand::Examine => {
                let examiner = self.examiner.clone().expect("the phases ask only if there is one");
                self.nemesis.spawn(async move { examiner.examine_alone().await });
            }
            PhaseCommand::StartFaults => self.start_faults(log),
            PhaseCommand::Lead(node) => {
                let has_worked = context.backend.transfer_to(node).await;
                let transfer = json!({ "node": node_name(node), "leads": has_worked });
                context.recorder.clone().nemesis("final-transfer", transfer);
            }
            PhaseCommand::Heal => {
                self.nemesis.shutdown().await;
                self.script_driver.take().into_iter().for_each(ScriptDriver::finish);
                if self.script.is_some() {
                    self.clients.resume_load();
                }
                self.healed = Some(context.backend.heal().await);
            }
            PhaseCommand::StopFaults => {
                self.progress.info("ending the run early: no more faults will be injected");
                context.backend.stop();
                self.script_driver.iter_mut().for_each(ScriptDriver::stop);
            }
            PhaseCommand::Poll => {
                self.supervisor.shutdown().await;
                let keys = self.clients.with_shared(|shared| shared.generator.readable_keys());
                let timing = Timing::for_target(&*context.target);
                context
                    .observer
                    .await_silent(Duration::from_millis(timing.recovers_within_ms()))
                    .await;
                let within_ms = timing.settles_within_ms();
                let statuses =
                    context.observer.final_poll(&keys, Duration::from_millis(within_ms)).await;
                let reports_state =
                    context.profile.traces || context.target.capabilities().has_state_request;
                if reports_state && statuses.values().all(|it| it.state_hash.is_none()) {
                    let reason = "no node reported a state hash at the end, so the final states were not \
                         compared";
                    log.incomplete.push(reason.to_owned());
                }
                statuses.into_iter().for_each(|(node, it)| log.add_final_status(node, it));
            }
        }
        Ok(())
    }

    fn start_faults(&mut self, log: &mut PhaseLog) {
        let context = self.context;
        let slow = self.clients.with_shared(|shared| {
            shared.patience.is_measuring = false;
            shared.patience.summary(self.plan.workload.operation_deadline_ms)
        });
        log.notes.extend(slow.inspect(|note| self.progress.info(note)));
        context.target.faults_begin();
        context.cluster.set_founding(false);
        for promise in context.target.capabilities().promises {
            context.recorder.event(ClusterFact::Promised { promise }.event());
        }
        if let Some(limit) = context.target.capabilities().step_down {
            let within_ms = limit.as_millis() as u64;
            context.recorder.event(ClusterFact::StepsDown { within_ms }.event());
        }
        if context.target.syncs_first_boot() {
            context.cluster.sync_disks();
        }
        self.script_driver = self.script.map(|it| ScriptDriver::start(it, self.plan, context));
        if self.script.is_none() {
            let phase =
                FaultPhase::new(self.plan, context, self.examiner.clone(), self.updates.clone());
            self.nemesis.spawn(phase.run(std::mem::take(&mut self.first_outcomes)));
        }
        let (backend, recorder) = (context.backend.clone(), context.recorder.clone());
        self.supervisor.spawn(async move { backend.supervise(recorder).await });
    }

    fn snapshot(&self, faults_for_ns: Option<u64>) -> ProgressSnapshot {
        ProgressSnapshot {
            counts: self.clients.with_shared(|shared| shared.tally.total()),
            leader: self.context.observer.view().leader(monotonic_ns()),
            faults_for: faults_for_ns.map(Duration::from_nanos),
        }
    }
}
