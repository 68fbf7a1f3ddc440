//! Drives a run on real processes: observes the cluster and executes the steps that the phases
//! request.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use anyhow::Context;
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use whitewater_checker::certainty::{Certainty, Look};
use whitewater_checker::fault::Scope;
use whitewater_checker::{Options, check_run};
use whitewater_processes::monotonic_ns;

use super::fault_phase::FaultPhase;
use super::setup::RunContext;
use crate::console::exit::Exit;
use crate::console::flags::ANY;
use crate::console::progress::{Progress, ProgressSnapshot};
use crate::engine::cluster::{Cluster, node_name};
use crate::engine::error::{failed, target_file_hint};
use crate::engine::nemesis::FaultUpdate;
use crate::engine::observe::ClusterView;
use crate::engine::phases::{Ending, PhaseCommand, PhaseInput, PhaseLog, Phases, Step};
use crate::engine::plan::Plan;
use crate::engine::plan::timing::Timing;
use crate::engine::record::HistoryWriter;
use crate::engine::workload::ClientPool;

/// The polling interval while waiting for a condition.
const POLL: Duration = Duration::from_millis(10);
/// The interval between progress updates.
const TICK: Duration = Duration::from_millis(200);

/// Drives the run to its end, or until a violation with the signature `enough` is certain. If this
/// future is cancelled, faults stay active.
pub(super) async fn live(
    plan: &Plan,
    stage: &RunContext,
    enough: Option<&str>,
    progress: &mut Progress,
    phases: &mut Phases<'_>,
) -> Ending {
    let (news, inbox) = mpsc::unbounded_channel();
    let (crew, nemesis) = (stage.crew(plan), JoinSet::new());
    let (certain, mut sentinel) = (Arc::<OnceLock<String>>::default(), JoinSet::new());
    if let Some(enough) = enough {
        let certainty = Certainty::new(plan.may_have(|family| family.scope == Scope::Members));
        let (folder, enough) = (stage.folder.path.clone(), enough.to_owned());
        sentinel.spawn(check_continuously(folder, enough, certainty, certain.clone()));
    }
    let (healed, supervisor) = (None, JoinSet::new());
    let mut run =
        Run { plan, stage, progress, crew, nemesis, supervisor, healed, certain, news, inbox };
    let mut recorder = stage.recorder.clone();
    let mut last_tick = Instant::now();
    loop {
        run.poll_nemesis(&mut phases.log);
        if let Some(measured) = stage.measured.get() {
            phases.timing = measured.limits;
        }
        let (sight, begun) = (run.observe(phases.awaits_nodes()), phases.log.phases.len());
        let step = run.crew.with_shared(|shared| phases.step(sight, shared, &mut recorder));
        if let Some((phase, _)) = phases.log.phases.get(begun) {
            run.progress.phase(phase);
        }
        match step {
            Step::Do(order) => {
                if let Err(reason) = run.execute(order, &mut phases.log).await {
                    return Ending::Environment(reason);
                }
            }
            Step::Wait { until_ns } => {
                if last_tick.elapsed() >= TICK {
                    last_tick = Instant::now();
                    run.tick(phases.faults_for_ns(monotonic_ns()));
                }
                let left = Duration::from_nanos(until_ns.saturating_sub(monotonic_ns()));
                sleep(left.min(POLL)).await;
            }
            Step::Over(ending) => return ending,
        }
    }
}

/// Heals all faults and stops all servers. Returns the log lines that match a panic pattern, each
/// with its node's name.
pub(super) async fn tear_down(stage: &RunContext, log: &mut PhaseLog) -> Vec<String> {
    log.begin("end", None, &mut stage.recorder.clone());
    stage.field.heal_now();
    let stubborn = stage.cluster.stop().await;
    let notes = stubborn
        .iter()
        .map(|node| format!("n{node} had to be killed, because it did not shut down in time"));
    log.notes.extend(notes);
    let cluster = stage.cluster.clone();
    // Reading long logs can block for a while.
    let complaints = tokio::task::spawn_blocking(move || cluster.finish_output()).await;
    if let Some(dialled) = &stage.dialled {
        stage.recorder.event(dialled.fact().event());
    }
    complaints.unwrap_or_default()
}

/// Starts all nodes as the target specifies, and waits until they are ready if their status would
/// not show that.
pub(super) async fn bring_up(stage: &RunContext) -> Result<(), String> {
    let (cluster, manner) = (&stage.cluster, &stage.profile.manner);
    for node in cluster.numbers() {
        let started = cluster.start(node);
        started.map_err(|error| {
            let place = stage.target.place_of("command");
            let what =
                "check the program's path, or that it is on PATH; also check `prepare`, if set";
            failed(&format!("start n{node}"), &error) + &target_file_hint(place, "command", what)
        })?;
        if manner.one_by_one {
            ready(cluster, node).await?;
        }
    }
    // Normally a reported leader shows that the cluster is up. That is not enough for Maelstrom
    // nodes, which may not all have started, nor for setup commands, which need every node.
    let is_asked_for = ["ready", "setup", "join_after"];
    let is_asked_for = is_asked_for.iter().any(|key| stage.target.place_of(key).is_some());
    if (!stage.profile.tells.leads || manner.is_wired || is_asked_for) && !manner.one_by_one {
        for node in cluster.numbers() {
            ready(cluster, node).await?;
        }
    }
    cluster.form().await.map_err(|error| {
        let place = stage.target.place_of("setup").or_else(|| stage.target.place_of("join_after"));
        let what = "check this and `join_after`, the commands that form the cluster once the nodes are \
             up";
        failed("set up the cluster", &error) + &target_file_hint(place, "setup", what)
    })
}

async fn ready(cluster: &Cluster, node: u32) -> Result<(), String> {
    let Err(seen) = cluster.ready(node).await else { return Ok(()) };
    Err(cluster.explain_not_ready().await.unwrap_or(seen))
}

/// Waits until a node exits unexpectedly, and describes the exit.
pub(super) async fn early_end(cluster: &Cluster) -> String {
    loop {
        if let Some(obituary) = cluster.explain_early_exit() {
            return obituary;
        }
        sleep(TICK).await;
    }
}

struct Run<'a> {
    plan: &'a Plan,
    stage: &'a RunContext,
    progress: &'a mut Progress,
    crew: ClientPool,
    /// The nemesis runs in its own task, so that a panic in it cannot prevent healing. Dropping the
    /// set cancels it.
    nemesis: JoinSet<()>,
    /// Restarts nodes that fail, from the first fault until the final poll.
    supervisor: JoinSet<()>,
    healed: Option<Vec<String>>,
    /// The signature of a certain violation that ends the run early.
    certain: Arc<OnceLock<String>>,
    news: mpsc::UnboundedSender<FaultUpdate>,
    inbox: mpsc::UnboundedReceiver<FaultUpdate>,
}

impl Run<'_> {
    fn observe(&mut self, awaits_nodes: bool) -> PhaseInput {
        let (cluster, observer) = (&self.stage.cluster, &self.stage.observer);
        PhaseInput {
            now_ns: monotonic_ns(),
            nodes: cluster.numbers().collect(),
            view: if awaits_nodes { observer.view() } else { ClusterView::default() },
            unexpected_exit: awaits_nodes.then(|| cluster.explain_early_exit()).flatten(),
            has_lost_majority: self.stage.field.has_lost_majority(),
            is_idle: self.crew.is_idle(),
            are_faults_over: self.nemesis.is_empty(),
            unhealed: self.healed.take(),
            certain: self.certain.get().cloned(),
        }
    }

    fn poll_nemesis(&mut self, log: &mut PhaseLog) {
        while let Some(result) = self.nemesis.try_join_next() {
            let failed = result.err().map(|error| format!("the nemesis failed: {error}"));
            log.incomplete.extend(failed);
        }
        while let Ok(note) = self.inbox.try_recv() {
            self.progress.fault(&note);
        }
        let measured = self.stage.measured.get().map(|measured| &measured.summary);
        if let Some(summary) = measured.filter(|summary| !log.notes.contains(summary)) {
            self.progress.info(summary);
            log.notes.push(summary.clone());
        }
    }

    async fn execute(&mut self, order: PhaseCommand, log: &mut PhaseLog) -> Result<(), String> {
        let stage = self.stage;
        match order {
            PhaseCommand::Start => tokio::select! {
                brought_up = bring_up(stage) => brought_up?,
                obituary = early_end(&stage.cluster) => return Err(obituary),
            },
            PhaseCommand::Work(each_ns) => self.crew.work(each_ns),
            PhaseCommand::AbortClients => self.crew.abort().await,
            PhaseCommand::StartFaults => {
                if stage.target.syncs_first_boot() {
                    stage.cluster.sync_disks();
                }
                self.nemesis.spawn(FaultPhase::new(self.plan, stage, self.news.clone()).run());
                let (backend, recorder) = (stage.field.clone(), stage.recorder.clone());
                self.supervisor.spawn(async move { backend.supervise(recorder).await });
            }
            PhaseCommand::Lead(node) => {
                let has_worked = stage.field.transfer_to(node).await;
                let transfer = json!({ "node": node_name(node), "leads": has_worked });
                stage.recorder.clone().nemesis("final-transfer", transfer);
            }
            PhaseCommand::Heal => {
                self.nemesis.shutdown().await;
                self.healed = Some(stage.field.heal().await);
            }
            PhaseCommand::StopFaults => {
                self.progress.info("ending the run early: no more faults will be injected");
                stage.field.stop();
            }
            PhaseCommand::Poll => {
                self.supervisor.shutdown().await;
                let keys = self.crew.with_shared(|shared| shared.generator.readable_keys());
                let within_ms = Timing::for_target(&*stage.target).settles_within_ms();
                log.final_status =
                    stage.observer.final_poll(&keys, Duration::from_millis(within_ms)).await;
                let tells_state = stage.profile.traces || stage.target.place_of("state").is_some();
                if tells_state && log.final_status.values().all(|it| it.state_hash.is_none()) {
                    let reason = "no node reported a state hash at the end, so the final states were not \
                         compared";
                    log.incomplete.push(reason.to_owned());
                }
            }
        }
        Ok(())
    }

    fn tick(&mut self, faults_for_ns: Option<u64>) {
        let leader = self.stage.observer.view().leader(monotonic_ns());
        let moment = ProgressSnapshot {
            counts: self.crew.with_shared(|shared| shared.tally.total()),
            leader,
        };
        self.progress.tick(moment, faults_for_ns.map(Duration::from_nanos));
    }
}

// For `--fail-fast`, the run is checked while it is in progress.
//
// The check reads the run folder, and [`Certainty`] decides what a partial history proves. The
// final verdict still comes from the complete history.

/// The minimum time between two checks, which lets the nodes' traces catch up with each other.
const PAUSE_LEAST: Duration = Duration::from_secs(1);
/// The pause after a check, as a multiple of its duration, so that most CPU time goes to the
/// cluster.
const PAUSE_TIMES: u32 = 9;
/// An interim check has a smaller budget than the final one, which decides anything left open.
const SEARCH: Duration = Duration::from_secs(2);
const MEMORY_BYTES: u64 = 512 << 20;

/// Checks the run folder repeatedly until a violation with the signature `enough` (or [`ANY`]) is
/// certain, and stores its signature. Stops if a check panics.
async fn check_continuously(
    folder: PathBuf,
    enough: String,
    mut certainty: Certainty,
    certain: Arc<OnceLock<String>>,
) {
    let mut pause = PAUSE_LEAST;
    loop {
        tokio::time::sleep(pause).await;
        let begun = Instant::now();
        let options = Options {
            budget: SEARCH,
            memory_bytes: MEMORY_BYTES,
            threads: 1,
            ..Options::default()
        };
        let path = folder.clone();
        let judged = tokio::task::spawn_blocking(move || check_run(&path, &options)).await;
        let Ok(judged) = judged else { return };
        // A file that is just being created may be unreadable; the next check will read it.
        let look = judged.map_or(Look::Nothing, |analysis| certainty.look(&analysis));
        pause = pause_after(&look, begun.elapsed());
        if let Look::Certain(signature) = look
            && (enough == ANY || enough == signature)
        {
            return drop(certain.set(signature));
        }
    }
}

/// The pause after a check that lasted `took`.
fn pause_after(look: &Look, took: Duration) -> Duration {
    match look {
        // A violation is likely, so confirm it soon.
        Look::Perhaps => PAUSE_LEAST,
        Look::Nothing | Look::Certain(_) => PAUSE_LEAST.max(took * PAUSE_TIMES),
    }
}

// A run can be ended from outside by SIGINT, SIGTERM or its time limit.
//
// The first signal starts an orderly shutdown, and a later one exits at once. Signals within one
// second count as one: `timeout` signals both the process and its group, and a terminal and a
// supervisor may each forward a signal. The listener has its own thread, so it works even if
// everything else hangs.

/// Signals within this interval count as one.
const ONE_REQUEST: Duration = Duration::from_secs(1);

pub(super) struct Interrupt {
    seen: watch::Receiver<Option<Exit>>,
}

impl Interrupt {
    /// Installs the signal handlers. From now on, the signals no longer kill the process.
    pub(super) fn listen(limit: Duration) -> anyhow::Result<Self> {
        let (sender, seen) = watch::channel(None);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let listen = move || {
            if let Err(error) = runtime.block_on(relay(&sender, limit)) {
                anstream::eprintln!(
                    "error: {error:#}; an interrupt will not shut the run down cleanly"
                );
            }
        };
        thread::Builder::new().name("interrupt".into()).spawn(listen)?;
        Ok(Self { seen })
    }

    pub(super) async fn wait(&self) -> Exit {
        let mut seen = self.seen.clone();
        match seen.wait_for(Option::is_some).await.map(|exit| *exit) {
            Ok(Some(exit)) => exit,
            // The listener has failed and has already reported that.
            Ok(None) | Err(_) => std::future::pending().await,
        }
    }
}

async fn relay(seen: &watch::Sender<Option<Exit>>, limit: Duration) -> anyhow::Result<()> {
    let mut interrupts = signal(SignalKind::interrupt()).context("listen for SIGINT")?;
    let mut terminations = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
    let limit_reached = tokio::time::sleep(limit);
    tokio::pin!(limit_reached);
    let mut first: Option<Instant> = None;
    loop {
        let exit = tokio::select! {
            // The run is over. Any later work in this process has its own handlers and no time
            // limit.
            () = seen.closed() => return Ok(()),
            _ = interrupts.recv() => Exit::Interrupted,
            _ = terminations.recv() => Exit::Terminated,
            () = &mut limit_reached => {
                anstream::eprintln!("error: the run is stuck and was aborted; this is a bug in whitewater, \
                     please report it");
                Exit::Internal
            }
        };
        let since_first = first.map(|first| first.elapsed());
        match (exit, answer(since_first)) {
            // Exit immediately. The servers die with this process.
            (Exit::Internal, _) | (_, SignalReaction::EndAtOnce) => {
                std::process::exit(exit.code().into())
            }
            (_, SignalReaction::EndInOrder) => {
                first = Some(Instant::now());
                seen.send_replace(Some(exit));
            }
            (_, SignalReaction::Ignore) => {}
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SignalReaction {
    EndInOrder,
    /// A duplicate of the previous signal.
    Ignore,
    EndAtOnce,
}

/// The reaction to a signal that arrives this long after the first; `None` for the first signal.
fn answer(since_first: Option<Duration>) -> SignalReaction {
    match since_first {
        None => SignalReaction::EndInOrder,
        Some(since) if since < ONE_REQUEST => SignalReaction::Ignore,
        Some(_) => SignalReaction::EndAtOnce,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interim_checks_use_a_tenth_of_the_time_until_a_violation_is_likely() {
        let second = Duration::from_secs(1);
        assert_eq!(pause_after(&Look::Nothing, Duration::from_millis(20)), second);
        assert_eq!(pause_after(&Look::Nothing, second), 9 * second);
        assert_eq!(pause_after(&Look::Perhaps, second), second);
    }

    #[test]
    fn the_time_limit_does_not_apply_after_the_run() {
        let (sender, seen) = watch::channel(None);
        drop(seen);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        // If the relay kept running, it would end this process when the limit expires.
        let relayed = relay(&sender, Duration::from_secs(600));
        runtime.block_on(relayed).unwrap();
    }

    #[test]
    fn signals_within_a_second_are_one_request_and_a_later_one_ends_at_once() {
        assert_eq!(answer(None), SignalReaction::EndInOrder);
        assert_eq!(answer(Some(Duration::ZERO)), SignalReaction::Ignore);
        assert_eq!(answer(Some(Duration::from_millis(999))), SignalReaction::Ignore);
        assert_eq!(answer(Some(Duration::from_secs(1))), SignalReaction::EndAtOnce);
    }
}
