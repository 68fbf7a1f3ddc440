//! The beginning and the end of a run whose nodes are on other hosts.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use serde_json::Value;
use whitewater_checker::internal::HOST_LOST;
use whitewater_processes::SetupError;
use whitewater_target::NodeAddress;

use super::options::RunConfig;
use crate::engine::cluster::hosts::Hosts;
use crate::engine::nemesis::{Requirement, signal_only_argument};
use crate::engine::phases::Ending;
use crate::engine::record::{HistoryWriter, Recorder};

/// Connects to the target's hosts, if it has any, and moves the nodes to their addresses.
pub(super) fn connect(
    config: &RunConfig,
    nodes: &mut BTreeMap<u32, NodeAddress>,
) -> Result<Arc<Hosts>, SetupError> {
    let target = &*config.target;
    let Some(section) = target.capabilities().hosts else { return Ok(Arc::default()) };
    let place = target.place_of("hosts").unwrap_or_default();
    let here = target.source().map_or(Path::new("."), |(here, _)| here);
    let hosts = Hosts::connect(&section, here, nodes);
    let hosts = Arc::new(
        hosts.map_err(|error| SetupError::Environment(format!("{place}, [hosts]: {error}")))?,
    );
    if let Some(reason) = &hosts.partition_error
        && config.plan.needs(Requirement::Proxies)
    {
        return Err(SetupError::Environment(format!(
            "{place}, [hosts]: partitions do not work: {reason}. To run without them, pass --faults {}",
            signal_only_argument(target)
        )));
    }
    target.cluster_setup().iter().for_each(|it| it.use_hosts(hosts.clone()));
    Ok(hosts)
}

/// Call this when the nodes have stopped. A lost host replaces any other ending, because it may have caused that.
pub(super) fn finish(hosts: &Hosts, mut recorder: Recorder) -> Option<Ending> {
    hosts.stop_observing();
    let reason = hosts.loss()?;
    recorder.nemesis(HOST_LOST, Value::Null);
    Some(Ending::Environment(reason))
}
