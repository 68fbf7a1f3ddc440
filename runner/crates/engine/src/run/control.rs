//! Finds out whether the faults of its first start are why a cluster has not formed.

use std::sync::Arc;

use whitewater_workload::phases::Phases;

use super::live;
use super::options::{RunConfig, RunOptions};
use super::setup::RunContext;
use crate::store::removal;

/// The folder of the control, inside that of its run.
const CONTROL: &str = "control";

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
