//! The addresses, paths and setup steps that a node needs in order to start.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use whitewater_processes::Launch;

/// A node's IP address and ports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeAddress {
    /// The IP address.
    pub host: IpAddr,
    /// The named ports, in the order of the target file. Clients use the first.
    pub ports: Vec<(String, u16)>,
}

impl NodeAddress {
    /// The address that clients connect to.
    pub fn client_address(&self) -> SocketAddr {
        SocketAddr::new(self.host, self.ports.first().map_or(0, |(_, port)| *port))
    }

    /// Looks up a port by name.
    pub fn port(&self, name: &str) -> Option<u16> {
        self.ports.iter().find(|(own, _)| own == name).map(|(_, port)| *port)
    }
}

/// A node number that is not in the cluster.
#[derive(Debug, thiserror::Error)]
#[error("no such node")]
pub(crate) struct NoSuchNode;

/// Test nodes numbered from 1, at addresses that start with `net`, all with the same ports.
#[cfg(test)]
pub(crate) fn addresses(
    net: &str,
    nodes: u32,
    ports: &[(&str, u16)],
) -> BTreeMap<u32, NodeAddress> {
    let ports: Vec<_> = ports.iter().map(|(name, port)| ((*name).to_owned(), *port)).collect();
    let host = |node| format!("{net}.{node}").parse().expect("an address");
    (1..=nodes).map(|node| (node, NodeAddress { host: host(node), ports: ports.clone() })).collect()
}

/// Everything needed to start a node.
#[derive(Clone, Debug)]
pub struct NodeSetup {
    /// The node number, from 1.
    pub number: u32,
    /// A cluster name that is unique to the run, so that stray nodes of other runs are rejected.
    pub cluster_id: String,
    /// The addresses of all nodes, including this one.
    pub places: Arc<BTreeMap<u32, NodeAddress>>,
    /// The address at which this node reaches the first port of each other node.
    pub peers: BTreeMap<u32, SocketAddr>,
    /// The data folder.
    pub data_dir: PathBuf,
    /// The trace file, for servers that write one.
    pub trace: Option<PathBuf>,
    /// The log file.
    pub log: PathBuf,
    /// The journal path, if journals are enabled and the server writes them. Each start gets its
    /// own file.
    pub journal: Option<PathBuf>,
    /// Whether the node's disk was wiped, so that it must start without members and be added to the
    /// running cluster.
    pub joins: bool,
    /// Whether the node has never run before.
    pub is_first_start: bool,
}

impl NodeSetup {
    /// The setup for a node's first start, with direct connections to its peers.
    pub fn first(
        number: u32,
        cluster_id: &str,
        addresses: &Arc<BTreeMap<u32, NodeAddress>>,
        data_dir: PathBuf,
        log: PathBuf,
    ) -> Self {
        let others = addresses.iter().filter(|(other, _)| **other != number);
        Self {
            number,
            cluster_id: cluster_id.to_owned(),
            places: addresses.clone(),
            peers: others.map(|(other, address)| (*other, address.client_address())).collect(),
            data_dir,
            trace: None,
            log,
            journal: None,
            joins: false,
            is_first_start: true,
        }
    }

    /// The folder that all nodes share. No fault affects it.
    #[doc(hidden)]
    pub fn cluster_dir(&self) -> PathBuf {
        self.data_dir.with_file_name("cluster")
    }

    /// This node's own address and ports.
    pub fn address(&self) -> &NodeAddress {
        self.places.get(&self.number).expect("every node of a cluster has an address")
    }
}

/// The work to do before a node's first start.
#[derive(Clone, Debug, Default)]
pub struct Preparation {
    /// The files to write, as path and contents.
    pub files: Vec<(PathBuf, String)>,
    /// The commands to run, one after the other.
    pub commands: Vec<Launch>,
}

/// The points at which a target's setup commands run, in addition to [`Preparation`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SetupStep {
    /// For the first node, when all nodes are ready for the first time.
    Setup,
    /// For each other node in turn, after `Setup`.
    JoinAfter,
    /// After every start of a node, once it is ready. At the first start, this follows `Setup` or
    /// `JoinAfter`.
    AfterStart,
    /// For the first node, after all nodes have joined.
    SetupLast,
}

impl SetupStep {
    /// All steps.
    pub const ALL: [SetupStep; 4] =
        [SetupStep::Setup, SetupStep::JoinAfter, SetupStep::AfterStart, SetupStep::SetupLast];

    /// The step's key in a target file.
    pub fn key(self) -> &'static str {
        match self {
            SetupStep::Setup => "setup",
            SetupStep::JoinAfter => "join_after",
            SetupStep::AfterStart => "after_start",
            SetupStep::SetupLast => "setup_last",
        }
    }
}

/// Makes a port refuse connections. Dropping the listener is not enough: a process that another test
/// is starting holds a copy of it until `exec`.
#[cfg(test)]
pub(crate) fn stop_listening(listener: &impl std::os::fd::AsRawFd) {
    use nix::sys::socket::{Shutdown, shutdown};
    shutdown(listener.as_raw_fd(), Shutdown::Both).unwrap();
}
