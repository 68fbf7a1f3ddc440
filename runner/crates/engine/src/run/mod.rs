//! Executes one run: start, warm-up, faults, recovery, final reads, quiesce, stop, check and
//! report.
//!
//! [`setup`] creates the folder, addresses, proxies and cluster. [`live`] drives the run.
//! [`conclude`] checks it and writes the reports. A cancellation, a full disk or a deadline ends only
//! [`live`]: faults are still healed, servers are stopped, and the recorded part is checked.

mod conclude;
mod control;
mod coverage;
pub mod deterministic;
mod examination;
mod fail_fast;
mod fault_phase;
mod first_start;
mod hosts;
mod joining;
mod live;
mod loopback;
mod options;
mod progress;
pub mod record_builder;
pub mod script;
mod script_driver;
mod setup;
pub mod size;
#[cfg(feature = "cli")]
mod smoke_test;
mod start;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, Weak, mpsc};
use std::thread;
use std::time::Duration;

use anyhow::Context;
use tokio::sync::watch;
use tokio::task::JoinSet;
use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::internal::timeline::ClusterFact;
use whitewater_checker::recording::starvation::Starvation;
use whitewater_checker::store::run_folder::RUNNER_LOG;
use whitewater_processes::monotonic_ns;
use whitewater_reports::counted;
use whitewater_schedule::nemesis::{FaultSupport, Requirement, TRANSFER};
use whitewater_schedule::plan::Plan;
use whitewater_schedule::timing::Timing;
use whitewater_schedule::workload;
use whitewater_target::Reads;
use whitewater_workload::phases::{CancelReason, Ending, Phases};

use crate::cluster::Cluster;
use conclude::Executed;
pub use conclude::{FinishedRun, footer};
use fail_fast::InterimChecks;
pub use options::*;
pub use progress::{ProgressSink, RunEvent};
use setup::RunContext;
#[cfg(feature = "cli")]
pub use smoke_test::{Suspect, TestResults, smoke_test};

/// The maximum number of connections to undeclared ports that a message lists.
const UNDECLARED_SHOWN_MAX: usize = 3;

const LEAN: &str = "this is a lean run: a pass requires only one failover, one fault of each required family, and few operations";

/// The stack size of a main thread. The futures of a run are large in debug builds.
const STACK_BYTES: usize = 8 << 20;

/// Ends a run early, from any thread. Clones control the same run.
#[derive(Clone, Debug, Default)]
pub struct Cancellation(watch::Sender<Option<CancelReason>>);

impl Cancellation {
    pub fn cancel(&self, reason: CancelReason) {
        self.0.send_replace(Some(reason));
    }

    fn reason(&self) -> Option<CancelReason> {
        *self.0.borrow()
    }

    pub async fn wait(&self) -> CancelReason {
        let reason = self.0.subscribe().wait_for(Option::is_some).await.map(|reason| *reason);
        reason.ok().flatten().expect("the sender is alive, and holds a reason")
    }
}

/// Makes a path relative to the current directory if it is inside it.
pub fn relative_to_cwd(path: &Path) -> PathBuf {
    let here = std::env::current_dir().unwrap_or_default();
    path.strip_prefix(&here).unwrap_or(path).to_owned()
}

/// Executes a run, and blocks until it is checked. The run has its own threads and async runtime, so
/// the caller may be inside another runtime. No server is running when this returns, even after a
/// panic or a hang.
pub fn execute(
    config: RunConfig,
    sink: ProgressSink,
    cancellation: Cancellation,
) -> anyhow::Result<FinishedRun> {
    if let Some(recipe) = config.deterministic.clone() {
        return on_own_thread(move || deterministic::execute(config, recipe, sink, &cancellation));
    }
    let limit = limit(&config);
    let cluster = Arc::<OnceLock<Weak<Cluster>>>::default();
    let (finished, result) = mpsc::channel();
    let runtime = tokio::runtime::Runtime::new().context("start the runtime")?;
    let shared = cluster.clone();
    let run = move || {
        let run = run_phases(config, sink, &cancellation, &shared);
        let result = catch_unwind(AssertUnwindSafe(|| runtime.block_on(run)));
        // Dropping the tasks kills the clients' programs. Do not wait for a task that hangs.
        runtime.shutdown_timeout(Duration::from_secs(1));
        let _ =
            finished.send(result.unwrap_or_else(|_| Err(anyhow::anyhow!("whitewater panicked"))));
    };
    thread::Builder::new()
        .name("run".into())
        .stack_size(STACK_BYTES)
        .spawn(run)
        .context("start a thread")?;
    result.recv_timeout(limit).unwrap_or_else(|_| {
        cluster.get().and_then(Weak::upgrade).iter().for_each(|cluster| cluster.abort());
        Err(anyhow::anyhow!("the run is stuck and was aborted"))
    })
}

/// Runs `work` on a thread with a large stack and without an async runtime.
fn on_own_thread<T: Send + 'static>(
    work: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    let thread = thread::Builder::new().name("run".into()).stack_size(STACK_BYTES).spawn(work);
    thread
        .context("start a thread")?
        .join()
        .unwrap_or_else(|_| Err(anyhow::anyhow!("whitewater panicked")))
}

/// `cluster` is set as soon as there is one, so that a run that hangs can be aborted.
async fn run_phases(
    mut config: RunConfig,
    sink: ProgressSink,
    cancellation: &Cancellation,
    cluster: &OnceLock<Weak<Cluster>>,
) -> anyhow::Result<FinishedRun> {
    let mut context = RunContext::create(&mut config, sink).await?;
    cluster.get_or_init(|| Arc::downgrade(&context.cluster));
    let (certain, mut interim) = (Arc::<OnceLock<String>>::default(), JoinSet::new());
    if let Some(checks) = InterimChecks::for_run(&config, &context.folder.path) {
        interim.spawn(checks.repeat(certain.clone()));
    }
    let executed = drive(&mut config, &mut context, cancellation, certain).await?;
    drop(interim);
    let run = (context.folder.clone(), context.started);
    let save_data = || context.cluster.hosts().fetch_data(&context.folder.path);
    conclude::conclude(config, run, executed, &context.progress, save_data).await
}

/// Executes the plan, and stops the nodes. Ends early once `certain` holds the signature of a violation.
async fn drive(
    config: &mut RunConfig,
    context: &mut RunContext,
    cancellation: &Cancellation,
    certain: Arc<OnceLock<String>>,
) -> anyhow::Result<Executed> {
    let progress = &context.progress;
    progress
        .log_to(&context.folder.join(RUNNER_LOG))
        .with_context(|| format!("create {RUNNER_LOG}"))?;
    announce(&config.plan, context);
    // Even the first term may have two leaders, so this cannot wait for the other promises.
    if context.target.capabilities().shares_terms {
        context.recorder.event(ClusterFact::SharedTerms {}.event());
    }
    let mut phases = phases(config, context);
    let mut may_blame_first_start = false;
    let ending = tokio::select! {
        ending = live::live(config, context, certain, &mut phases) => {
            may_blame_first_start = config.plan.first_start().is_some() && !phases.log.has_begun_faults();
            ending
        }
        reason = cancellation.wait() => Ending::Interrupted(reason),
        failure = context.recorder.failed() => Ending::Environment(failure),
        reason = context.cluster.lost_control() => Ending::Environment(reason),
    };
    let mut log = phases.log;
    if let Some(measured) = context.measured.get() {
        config.plan = measured.plan.clone();
    }
    live::tear_down(context, &mut log).await;
    let mut ending = hosts::finish(&context.cluster, context.recorder.clone()).unwrap_or(ending);
    if let (Ending::Environment(trouble), true) = (ending.clone(), may_blame_first_start) {
        tokio::select! {
            serves = Box::pin(control::serves_without_faults(config, context)) => if serves {
                context.recorder.event(ClusterFact::NeverFormed { trouble }.event());
                ending = Ending::Complete;
            },
            reason = cancellation.wait() => ending = Ending::Interrupted(reason),
        }
    }
    let watched = context.starvation_monitor.stop();
    context.environment.pace_ns = watched.pace_ns;
    let starvation = Starvation::from_events(&watched.events);
    let weakness = starvation.weakness((context.origin_ns, monotonic_ns()));
    if let Some(dial_stats) = &context.dial_stats {
        let summary = dial_stats.summary(config.plan.nodes as usize);
        progress.detail(&summary);
        context.environment.fault_tier += &format!("; {summary}");
        // A partition that some traffic bypassed may have had no effect, which prevents a pass.
        let leak =
            unblocked_traffic(&config.plan, &dial_stats.undeclared(), &dial_stats.uninspected());
        if let Some(reason) = leak {
            context.recorder.event(ClusterFact::PartitionsLeak {}.event());
            log.incomplete.push(reason);
        }
    }
    log.notes.extend(workload::adaptation_note(&config.plan.workload));
    log.notes.extend(config.plan.describe_choices());
    log.notes.extend(config.plan.is_lean.then(|| LEAN.into()));
    log.notes.extend(context.target.warnings());
    log.notes.extend(context.router.iter().flat_map(|router| router.notes()));
    log.notes.extend(coverage::save(&config.plan, context).err().map(|error| format!("{error:#}")));
    log.note(&ending, &mut context.recorder.clone());
    weakness.iter().for_each(|weakness| progress.info(weakness));
    Ok(Executed::new(config, context, ending, log))
}

fn phases<'a>(config: &'a RunConfig, context: &RunContext) -> Phases<'a> {
    let timing = Timing::for_target(&*config.target);
    let rest_ms = match context.profile.promised.reads {
        Reads::Stale => timing.settles_within_ms(),
        Reads::Linearizable => 0,
    };
    let mut phases = Phases::new(&config.plan, context.profile.tells, timing);
    phases.rest_ns = rest_ms * MILLISECOND;
    phases.examines = config.plan.is_examined && config.script.is_none();
    phases.rotates_leader = config.plan.may_have(|family| family.name == TRANSFER.name)
        && FaultSupport::for_target(&*config.target).transfers_to_chosen;
    phases
}

/// Reports the settings of a run that is about to start.
fn announce(plan: &Plan, context: &RunContext) {
    let progress = &context.progress;
    progress.report(RunEvent::Started { folder: &context.folder.path, plan });
    let nodes = counted(plan.nodes.into(), "node");
    let clients = counted(plan.workload.clients.into(), "client");
    let seed = plan.seed;
    let faults = counted(plan.size().faults as u64, "fault");
    let about = if plan.provisional.is_some() { "about " } else { "" };
    let folder = relative_to_cwd(&context.folder.path);
    progress.info(&format!(
        "{nodes}, {clients}, seed {seed}, {about}{faults} planned: {}",
        folder.display()
    ));
    plan.describe_choices()
        .into_iter()
        .chain(plan.is_lean.then(|| LEAN.into()))
        .for_each(|note| progress.info(&note));
    progress.detail(&context.environment.fault_tier);
    workload::adaptation_note(&plan.workload).iter().for_each(|note| progress.info(note));
}

/// Explains why a run with partitions is incomplete, if some traffic between nodes bypassed the
/// proxies.
fn unblocked_traffic(
    plan: &Plan,
    undeclared: &[String],
    unread: &BTreeMap<u32, String>,
) -> Option<String> {
    if !plan.needs(Requirement::Proxies) {
        return None;
    }
    let shown = |all: &[String]| all[..all.len().min(UNDECLARED_SHOWN_MAX)].join(", ");
    let describe = |(node, why)| format!("n{node}: a connection attempt was not inspected: {why}");
    let unread: Vec<String> = unread.iter().map(describe).collect();
    match (undeclared, &unread[..]) {
        ([], []) => None,
        ([], unread) => {
            Some(format!("{}, so partitions did not block that traffic", shown(unread)))
        }
        (undeclared, _) => Some(format!(
            "{}, which is not in `ports`, so partitions did not block that traffic",
            shown(undeclared)
        )),
    }
}

/// The hard time limit of a run. Every phase has its own deadline, so only a bug reaches it. It
/// allows for starting and stopping the nodes one by one, and for an extra check.
fn limit(config: &RunConfig) -> Duration {
    const PHASES: Duration = Duration::from_secs(300);
    let lifecycle = config.target.profile().manner;
    let nodes = (lifecycle.ready_within + lifecycle.stop_within) * config.plan.nodes;
    let plan = &config.plan;
    let timing = Timing::for_target(&*config.target);
    let own = Duration::from_millis(plan.time_ms + plan.overrun_ms(timing) + plan.final_ms());
    // Five waits: for the first leader, the first operations, nodes still down after the faults,
    // recovery, and silent nodes.
    let phases = PHASES + Duration::from_millis(5 * timing.starts_within_ms());
    // The warm-up, the fault phase and the recovery may each be extended.
    let extensions = Duration::from_millis(3 * plan.extension_ms());
    // Each examination can wait for several recoveries, and the last one also repeats faults.
    let examinations =
        u64::from(plan.is_examined) * (3 + plan.time_ms / examination::EXAMINE_EVERY_MS);
    let extensions =
        extensions + Duration::from_millis(examinations * 10 * timing.recovers_within_ms());
    let growth = examination::GROWTH_MAX * u32::from(plan.is_examined);
    own + extensions + growth + 2 * config.options.check_budget + phases + nodes
}
