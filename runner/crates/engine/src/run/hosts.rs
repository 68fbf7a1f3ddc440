//! The beginning and the end of a run whose nodes are on other hosts.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use serde_json::Value;
use whitewater_checker::internal::HOST_LOST;
use whitewater_processes::{Reservation, SetupError};
use whitewater_schedule::nemesis::{Requirement, signal_only_argument};
use whitewater_target::NodeAddress;
use whitewater_workload::history::HistoryWriter;
use whitewater_workload::phases::Ending;

use super::options::RunConfig;
use crate::cluster::Cluster;
use crate::cluster::hosts::{HostError, Hosts};
use crate::record::Recorder;

/// How many sets of ports are tried on hosts that other runs use too.
const PORT_ATTEMPTS_MAX: usize = 20;

/// Where the nodes of a run are.
pub(super) struct Placement {
    pub(super) reservation: Reservation,
    pub(super) nodes: BTreeMap<u32, NodeAddress>,
    pub(super) hosts: Arc<Hosts>,
}

/// Chooses the nodes' addresses and ports, and connects to the target's hosts if it has any. `reserve` returns ports
/// that are free on this machine.
pub(super) fn place_nodes(
    config: &RunConfig,
    reserve: impl Fn() -> Result<Reservation, SetupError>,
) -> Result<Placement, SetupError> {
    let (target, profile) = (&*config.target, config.target.profile());
    let addresses = |reservation: &Reservation| {
        (1..=config.plan.nodes).map(|it| (it, profile.node_address(reservation, it))).collect()
    };
    let mut reservation = reserve()?;
    let mut nodes = addresses(&reservation);
    let Some(section) = target.capabilities().hosts else {
        return Ok(Placement { reservation, nodes, hosts: Arc::default() });
    };
    let place = target.place_of("hosts").unwrap_or_default();
    let failed = |error| SetupError::Environment(format!("{place}, [hosts]: {error}"));
    let here = target.source().map_or(Path::new("."), |(here, _)| here);
    let mut hosts = Hosts::connect(&section, here, config.plan.nodes).map_err(failed)?;
    // While the rejected ports stay reserved here, `reserve` returns higher ones.
    let mut rejected = Vec::new();
    while let Err(error) = hosts.claim(&mut nodes) {
        // As in a local run, `--address-block` also fixes the ports.
        let can_move = config.options.address_block.is_none() && rejected.len() < PORT_ATTEMPTS_MAX;
        if !can_move || !matches!(error, HostError::Address { is_port_taken: true, .. }) {
            return Err(failed(error));
        }
        rejected.push(std::mem::replace(&mut reservation, reserve()?));
        nodes = addresses(&reservation);
    }
    let hosts = Arc::new(hosts);
    if let Some(reason) = &hosts.partition_error
        && config.plan.needs(Requirement::Proxies)
    {
        return Err(SetupError::Environment(format!(
            "{place}, [hosts]: partitions do not work: {reason}. To run without them, pass --faults {}",
            signal_only_argument(target)
        )));
    }
    target.cluster_setup().iter().for_each(|it| it.use_hosts(hosts.clone()));
    Ok(Placement { reservation, nodes, hosts })
}

/// Call this when the nodes have stopped. A loss of control replaces any other ending, because it may have caused that.
pub(super) fn finish(cluster: &Cluster, mut recorder: Recorder) -> Option<Ending> {
    cluster.hosts().stop_observing();
    let reason = cluster.control_loss()?;
    if cluster.hosts().loss().is_some() {
        recorder.nemesis(HOST_LOST, Value::Null);
    }
    Some(Ending::Environment(reason))
}
