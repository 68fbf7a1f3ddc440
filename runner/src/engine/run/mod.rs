//! Executes one run: start, warm-up, faults, recovery, final reads, quiesce, stop, check and
//! report.
//!
//! [`setup`] creates the folder, addresses, proxies and cluster. [`live`] drives the run.
//! [`conclude`] checks it and writes the reports. A signal, a full disk or a deadline ends only
//! [`live`]: faults are still healed, servers are stopped, and the recorded part is checked.

mod conclude;
mod fault_phase;
mod live;
mod setup;
mod smoke_test;

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Context;
use serde_json::json;

use crate::console::exit::Exit;
use crate::console::flags::RunArguments;
use crate::console::progress::Progress;
use crate::engine::nemesis::{Requirement, TRANSFER};
use crate::engine::phases::{Ending, Phases};
use crate::engine::plan::Plan;
use crate::engine::plan::timing::Timing;
use crate::engine::workload;
pub(crate) use conclude::footer;
use live::Interrupt;
use setup::RunContext;
pub(crate) use smoke_test::{TestResults, smoke_test};
use whitewater_checker::MILLISECOND;
use whitewater_checker::run_folder::{LOGS, RUNNER_LOG};
use whitewater_checker::starvation::Starvation;
use whitewater_processes::monotonic_ns;
use whitewater_target::{Reads, ServerBuild, Target};

/// The maximum number of connections to undeclared ports that a message lists.
const UNDECLARED_SHOWN_MAX: usize = 3;

/// The folder of the current run, for the panic message.
pub(crate) static CURRENT_RUN: OnceLock<PathBuf> = OnceLock::new();

pub(crate) struct RunConfig {
    /// The command-line options. The other fields take precedence.
    pub(crate) arguments: RunArguments,
    pub(crate) plan: Plan,
    pub(crate) target: Arc<dyn Target>,
    /// The build of the target, and extra settings for its nodes.
    pub(crate) build: ServerBuild,
    /// The command line that repeats the run.
    pub(crate) command: String,
    /// The flags of that command that select and configure the server.
    pub(crate) setup: Vec<String>,
}

/// Makes a path relative to the current directory if it is inside it.
pub(crate) fn relative_to_cwd(path: &Path) -> PathBuf {
    let here = std::env::current_dir().unwrap_or_default();
    path.strip_prefix(&here).unwrap_or(path).to_owned()
}

/// Executes a run and returns its exit status.
pub(crate) async fn execute(mut order: RunConfig) -> anyhow::Result<Exit> {
    let interrupt = Interrupt::listen(limit(&order))?;
    let time = Duration::from_millis(order.plan.time_ms);
    let mut progress = Progress::new(order.arguments.verbosity(), time);
    let mut stage = RunContext::create(&mut order).await?;
    progress
        .log_to(&stage.folder.join(RUNNER_LOG))
        .with_context(|| format!("create {RUNNER_LOG}"))?;
    announce(&order.plan, &stage, &mut progress);
    let timing = Timing::for_target(&*order.target);
    let rest_ms = match stage.profile.promised.reads {
        Reads::Stale => timing.settles_within_ms(),
        Reads::Linearizable => 0,
    };
    let (logs, tells) = (stage.folder.join(LOGS), stage.profile.tells);
    let mut phases = Phases::new(&order.plan, logs, tells, timing);
    phases.rest_ns = rest_ms * MILLISECOND;
    phases.rotates_leader = order.plan.may_have(|family| family.name == TRANSFER.name);
    let enough = order.arguments.fail_fast.as_deref();
    let ending = tokio::select! {
        ending = live::live(&order.plan, &stage, enough, &mut progress, &mut phases) => ending,
        signal = interrupt.wait() => Ending::Interrupted(signal),
        failure = stage.recorder.failed() => Ending::Environment(failure),
    };
    let mut log = phases.log;
    if let Some(measured) = stage.measured.get() {
        order.plan = measured.plan.clone();
    }
    live::tear_down(&stage, &mut log).await;
    let watched = stage.lookout.stop();
    stage.environment.pace_ns = watched.pace_ns;
    let starvation = Starvation::from_events(&watched.events);
    let weakness = starvation.weakness((stage.origin_ns, monotonic_ns()));
    if let Some(dialled) = &stage.dialled {
        let summary = dialled.summary(order.plan.nodes as usize);
        progress.info(&summary);
        stage.environment.fault_tier += &format!("; {summary}");
        log.incomplete.extend(unblocked_traffic(
            &order.plan,
            &dialled.undeclared(),
            &dialled.uninspected(),
        ));
    }
    log.notes.extend(workload::adaptation_note(&order.plan.workload));
    log.notes.extend(stage.target.warnings());
    log.notes.extend(stage.router.iter().flat_map(|router| router.notes()));
    log.note(&ending, &mut stage.recorder.clone());
    let noted = stage.recorder.flush();
    weakness.iter().for_each(|weakness| progress.info(weakness));
    progress.finish();
    conclude::conclude(&order, &stage, ending, log, noted).await
}

/// Prints the settings of a run that is about to start.
fn announce(plan: &Plan, stage: &RunContext, progress: &mut Progress) {
    let (nodes, clients, seed, faults) =
        (plan.nodes, plan.workload.clients, plan.seed, plan.faults.len());
    let about = if plan.provisional.is_some() { "about " } else { "" };
    let folder = relative_to_cwd(&stage.folder.path);
    progress.info(&format!(
        "{nodes} nodes, {clients} clients, seed {seed}, {about}{faults} faults planned: {}",
        folder.display()
    ));
    progress.info(&stage.environment.fault_tier);
    workload::adaptation_note(&plan.workload).iter().for_each(|note| progress.info(note));
    progress.event(&json!({
        "event": "start", "run": stage.folder.path, "seed": seed,
        "nodes": nodes, "faults_planned": faults,
    }));
}

/// Explains why a run with partitions is incomplete, if some traffic between nodes bypassed the
/// proxies.
fn unblocked_traffic(plan: &Plan, undeclared: &[String], unread: &[String]) -> Option<String> {
    if !plan.needs(Requirement::Proxies) {
        return None;
    }
    let shown = |all: &[String]| all[..all.len().min(UNDECLARED_SHOWN_MAX)].join(", ");
    match (undeclared, unread) {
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
/// allows for starting and stopping the nodes one by one.
fn limit(order: &RunConfig) -> Duration {
    const PHASES: Duration = Duration::from_secs(300);
    let manner = order.target.profile().manner;
    let nodes = (manner.ready_within + manner.stop_within) * order.plan.nodes;
    let (plan, timing) = (&order.plan, Timing::for_target(&*order.target));
    let own = Duration::from_millis(plan.time_ms + plan.overrun_ms(timing) + plan.final_ms());
    // Four waits: for the first leader, the first operations, nodes still down after the faults,
    // and recovery.
    let phases = PHASES + Duration::from_millis(4 * timing.starts_within_ms());
    own + order.arguments.check_budget + phases + nodes
}
