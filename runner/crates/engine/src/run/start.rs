//! Starts the nodes of a run and forms their cluster, or explains why that has failed.

use std::io;
use std::time::Duration;

use tokio::time::sleep;

use super::setup::RunContext;
use crate::cluster::{Cluster, NotReady};
use crate::error::{failed, reword, target_file_hint};

/// The interval between checks for a node that has exited.
const EXIT_POLL: Duration = Duration::from_millis(200);

const SPAWN_HINT: &str =
    "check the program's path, or that it is on PATH; also check `prepare`, if set";
const FORM_HINT: &str = "check this step, or increase `[times] restart` if it needs more time";

/// Why the cluster did not start. A `location` is a position in the target file.
#[derive(Debug, thiserror::Error)]
#[cfg_attr(not(feature = "cli"), expect(unreachable_pub, reason = "only `try` returns it"))]
pub enum StartError {
    #[error(
        "{}{}",
        failed(&format!("start n{node}"), error),
        target_file_hint(location.clone(), "command", SPAWN_HINT)
    )]
    Spawn { node: u32, error: io::Error, location: Option<String> },
    #[error(
        "could not set up the cluster: {}{}",
        reword(&error.to_string()),
        target_file_hint(location.clone(), key, FORM_HINT)
    )]
    Form { error: NotReady, key: &'static str, location: Option<String> },
    #[error("{}{}", failed("start the services", error), target_file_hint(location.clone(), "[services]", "check the command"))]
    Service { error: io::Error, location: Option<String> },
    #[error(transparent)]
    NotReady(NotReady),
    /// A running node did not become ready. The text quotes its log.
    #[error("{0}")]
    Timeout(String),
    /// A node exited by itself. The text quotes its log.
    #[error("{0}")]
    EarlyExit(String),
    /// The message of `Target::file_error`.
    #[error("{0}")]
    TargetFile(String),
}

/// Starts all nodes as the target specifies, and waits until they are ready if their status would
/// not show that.
pub(super) async fn bring_up(context: &RunContext) -> Result<(), StartError> {
    start_services(context).await?;
    for node in context.cluster.numbers() {
        context.cluster.prepared(node).await;
        start_node(context, node)?;
        if context.profile.manner.one_by_one {
            ready(&context.cluster, node).await?;
        }
    }
    form(context).await
}

/// Like [`bring_up`], but gives up as soon as a node exits.
pub(super) async fn start_normally(context: &RunContext) -> Result<(), StartError> {
    tokio::select! {
        brought_up = bring_up(context) => brought_up,
        reason = early_end(context) => Err(reason),
    }
}

pub(super) async fn start_services(context: &RunContext) -> Result<(), StartError> {
    let location = context.target.place_of("services");
    context.cluster.start_services().await.map_err(|error| StartError::Service { error, location })
}

pub(super) fn start_node(context: &RunContext, node: u32) -> Result<(), StartError> {
    let location = context.target.place_of("command");
    context.cluster.start(node).map_err(|error| StartError::Spawn { node, error, location })
}

/// Makes a cluster of nodes that have all been started.
pub(super) async fn form(context: &RunContext) -> Result<(), StartError> {
    let (cluster, lifecycle) = (&context.cluster, &context.profile.manner);
    // Normally a reported leader shows that the cluster is up. That is not enough for Maelstrom
    // nodes, which may not all have started, nor for setup commands, which need every node.
    let needs_all = context.target.capabilities().needs_all_nodes_ready;
    if (!context.profile.tells.leads || lifecycle.is_wired || needs_all) && !lifecycle.one_by_one {
        for node in cluster.numbers() {
            ready(cluster, node).await?;
        }
    }
    cluster.form().await.map_err(|error| {
        let key = match &error {
            NotReady::Command { step, .. } | NotReady::Request { step, .. } => step.key(),
            _ => "ready",
        };
        StartError::Form { error, key, location: context.target.place_of(key) }
    })
}

async fn ready(cluster: &Cluster, node: u32) -> Result<(), StartError> {
    let Err(error) = cluster.ready(node).await else { return Ok(()) };
    Err(cluster.explain_not_ready().await.map_or(StartError::NotReady(error), StartError::Timeout))
}

/// Waits until a node exits unexpectedly or rejects a part of the target file, and describes that.
pub(super) async fn early_end(context: &RunContext) -> StartError {
    loop {
        if let Some(explanation) =
            context.cluster.explain_service_exit().or_else(|| context.cluster.explain_early_exit())
        {
            return StartError::EarlyExit(explanation);
        }
        if let Some(message) = context.target.file_error() {
            return StartError::TargetFile(message);
        }
        sleep(EXIT_POLL).await;
    }
}
