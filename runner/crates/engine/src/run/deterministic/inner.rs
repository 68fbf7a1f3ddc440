//! The part of a deterministic run that executes under the tracer.

use std::fs;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use anyhow::Context;
use whitewater_checker::internal::secrets;
use whitewater_checker::store::run_folder::data;
use whitewater_processes::SetupError;
use whitewater_schedule::cluster::node_name;

use super::protocol::{Job, Message};
use crate::error::format_error;
use crate::run::setup::RunContext;
use crate::run::{Cancellation, RunConfig, RunEvent, drive, limit, on_own_thread};
use crate::store::RunFolder;

/// The run id that the servers see. The real one contains the time.
const ID: &str = "deterministic";

/// Executes the run, and sends its result to the outer process.
pub fn run(mut config: RunConfig, job: Job, cancellation: Cancellation) -> anyhow::Result<()> {
    whitewater_processes::internal::replace_environment(job.environment);
    for family in job.support.dropped.keys() {
        config.plan = config.plan.without_extras(|extra| extra == family);
    }
    (config.plan.known, config.plan.stall_max_ms) = (job.known, Some(job.stall_max_ms));
    config.plan.allow_for_stalls();
    let folder = RunFolder { id: ID.into(), path: whitewater_tracer::FOLDER.into() };
    (1..=config.plan.nodes)
        .try_for_each(|node| fs::create_dir(folder.join(data(&node_name(node)))))?;
    let certain = Arc::<OnceLock<String>>::default();
    let (found, cancelled) = (certain.clone(), cancellation.clone());
    let sink = Arc::new(move |event: &RunEvent<'_>| {
        send_new_secrets();
        let answer = Message::from_event(event).map(|it| it.send()).unwrap_or_default();
        answer.cancel.into_iter().for_each(|reason| cancelled.cancel(reason));
        answer.certain.into_iter().for_each(|signature| drop(found.set(signature)));
    });
    on_own_thread(move || {
        // More threads would only add switches between them.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let executed = runtime.block_on(async {
            let mut context =
                RunContext::create_in(Some(folder), &config, job.support, sink).await?;
            Message::Origin(context.origin_ns).send();
            let driven = tokio::time::timeout(
                limit(&config),
                drive(&mut config, &mut context, &cancellation, certain),
            );
            driven.await.ok().context("the run is stuck and was aborted")?
        });
        runtime.shutdown_background();
        send_new_secrets();
        Message::Executed(Box::new(executed?)).send();
        Ok(())
    })
}

/// The outer process masks the logs, also if the tracer ends this process without notice.
fn send_new_secrets() {
    static SENT: AtomicUsize = AtomicUsize::new(0);
    let all = Vec::from_iter(secrets::registered().iter().cloned());
    if SENT.swap(all.len(), Ordering::SeqCst) != all.len() {
        Message::Secrets(all).send();
    }
}

/// Passes an error of the inner process to the outer one.
pub fn report_failure(error: anyhow::Error) {
    let is_usage = error.chain().any(|it| matches!(it.downcast_ref(), Some(SetupError::Usage(_))));
    Message::Failed { is_usage, reason: format_error(&error) }.send();
}
