//! Starts the cluster under the faults of its first start.

use std::future::poll_fn;
use std::task::Poll;

use tokio::sync::mpsc;
use whitewater_checker::internal::StoredFault;
use whitewater_checker::store::run_folder::TRACES;
use whitewater_processes::monotonic_ns;
use whitewater_schedule::nemesis::{Block, FaultUpdate, Interpreter};
use whitewater_workload::phases::PhaseLog;

use super::setup::RunContext;
use super::start::{self, StartError};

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
        true => start::start_normally(context).await?,
        false => start::start_services(context).await?,
    }
    cluster.set_founding(true);
    let mut interpreter = Interpreter::for_first_start(block, clients, monotonic_ns());
    let (updates, mut inbox) = mpsc::unbounded_channel::<FaultUpdate>();
    let traces = context.folder.join(TRACES);
    let mut running = Box::pin(backend.run(&mut interpreter, &context.recorder, &traces, &updates));
    // The first poll injects the faults that are due at once, which decide which nodes start late. It also arms the triggers,
    // because a fast server has created its files before the last node has started.
    let is_over = poll_fn(|task| Poll::Ready(running.as_mut().poll(task).is_ready())).await;
    for node in cluster.numbers().filter(|_| !has_procedure) {
        cluster.prepared(node).await;
        if !backend.holds_back(node) {
            start::start_node(context, node)?;
        }
    }
    let faults = async move {
        if !is_over {
            running.await;
        }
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
        start::form(context).await?;
    }
    Ok(interpreter.outcomes)
}
