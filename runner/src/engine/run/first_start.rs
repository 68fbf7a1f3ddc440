//! Starts the cluster under the faults of its first start, and finds out whether they are why it has not formed.

use std::sync::Arc;

use tokio::sync::mpsc;
use whitewater_checker::internal::StoredFault;
use whitewater_checker::store::run_folder::TRACES;
use whitewater_processes::monotonic_ns;

use super::live::{self, StartError};
use super::options::{RunConfig, RunOptions};
use super::setup::RunContext;
use crate::engine::nemesis::{Block, FaultUpdate, Interpreter};
use crate::engine::phases::{PhaseLog, Phases};
use crate::engine::store::removal;

/// The folder of the control, inside that of its run.
const CONTROL: &str = "control";

/// Starts the nodes, and returns the outcomes of the faults once they have been healed.
///
/// A target that forms its cluster with commands prescribes an order, and nobody would repeat a command that a fault has hit. Its
/// faults therefore begin after the last command.
pub(super) async fn start(
    context: &RunContext,
    (block, clients): (Block, u32),
    log: &mut PhaseLog,
) -> Result<Vec<StoredFault>, StartError> {
    let (cluster, backend) = (&context.cluster, &context.backend);
    let has_procedure = context.profile.manner.one_by_one || cluster.has_forming_steps();
    match has_procedure {
        true => live::start_normally(context).await?,
        false => live::start_services(context).await?,
    }
    cluster.set_founding(true);
    let mut interpreter = Interpreter::for_first_start(block, clients, monotonic_ns());
    // The faults that are due at once decide which nodes start late.
    backend.step(&mut interpreter);
    for node in cluster.numbers().filter(|it| !has_procedure && !backend.holds_back(*it)) {
        live::start_node(context, node)?;
    }
    let (updates, mut inbox) = mpsc::unbounded_channel::<FaultUpdate>();
    let faults = async {
        backend
            .run(&mut interpreter, &context.recorder, &context.folder.join(TRACES), &updates)
            .await;
        backend.heal().await
    };
    let report = async {
        while let Some(update) = inbox.recv().await {
            context.progress.fault(&update);
        }
    };
    tokio::select! {
        biased;
        () = report => {}
        () = backend.supervise(context.recorder.clone()) => {}
        unhealed = faults => log.unhealed.extend(unhealed),
    }
    while let Ok(update) = inbox.try_recv() {
        context.progress.fault(&update);
    }
    if !has_procedure {
        live::form(context).await?;
    }
    Ok(interpreter.outcomes)
}

/// Whether the same cluster serves clients if it starts without faults. If not, the target file or the machine is to blame.
pub(super) async fn serves_without_faults(config: &RunConfig, failed: &RunContext) -> bool {
    failed
        .progress
        .info("the cluster has not formed; starting another without faults, as a control");
    // Both clusters share the target, so these polls would reach the new nodes.
    failed.observer.stop();
    let runs_dir = failed.folder.join(CONTROL);
    let control = RunConfig {
        options: RunOptions {
            runs_dir: runs_dir.clone(),
            address_block: None,
            ..config.options.clone()
        },
        plan: config.plan.without_faults(),
        target: config.target.clone(),
        build: config.build.clone(),
        started_by: config.started_by,
        command: String::new(),
        setup: Vec::new(),
        custom_workload: config.custom_workload.clone(),
        script: None,
        extra_check: None,
        deterministic: None,
    };
    let created = RunContext::create_in(None, &control, failed.support.clone(), Arc::new(|_| ()));
    let Ok(context) = created.await else { return false };
    let mut phases: Phases<'_> = super::phases(&control, &context);
    live::live(&control, &context, Arc::default(), &mut phases).await;
    let has_served = phases.log.has_begun_faults();
    drop(context);
    // The run's own logs show the same error, and these have not had their secrets removed.
    let _ = removal::remove_tree(&runs_dir);
    has_served
}
