//! The parts of starting a cluster that are not commands of a node: shared services, and requests.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use whitewater_processes::Launch;

use crate::hosts::HostCommands;
use crate::node::{NodeSetup, SetupStep};

/// One attempt at a request.
pub type SetupAttempt<'a> =
    Pin<Box<dyn Future<Output = Result<(), SetupRequestError>> + Send + 'a>>;

/// Why a setup request or a readiness check did not succeed.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct SetupRequestError {
    pub(crate) message: String,
    /// Whether another attempt cannot help.
    pub is_final: bool,
}

/// A process that all nodes share, and that runs without faults for as long as they do.
#[derive(Debug)]
pub struct Service {
    /// Its name in the target file.
    pub name: String,
    /// Its command.
    pub launch: Launch,
    /// The port of 127.0.0.1 on which it will listen, if that is known.
    pub port: Option<u16>,
}

/// The services and setup requests of a target.
pub trait ClusterSetup: Sync {
    /// Makes the commands that concern a node run on its host.
    fn use_hosts(&self, hosts: Arc<dyn HostCommands>);

    /// The services to start before the first node, in order.
    fn services(&self, first: &NodeSetup) -> Vec<Service>;

    /// The request of a step with this index, or `None` after the last one. It is sent when it is awaited.
    fn request(&self, step: SetupStep, index: usize, node: &NodeSetup) -> Option<SetupAttempt<'_>>;

    /// Gives a node that has lost its data its next `{incarnation}`.
    fn note_wipe(&self, node: u32);

    /// Gives a node its other peer address, for every later command and request. `None` if it has only one.
    fn switch_address(&self, node: &NodeSetup) -> Option<SocketAddr>;

    /// The readiness check, if [`Readiness::check`](crate::Readiness::check) cannot perform it.
    fn check_ready(&self, node: &NodeSetup) -> Option<SetupAttempt<'_>>;
}
