//! A node of the cluster, as a test's own code sees it.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use whitewater_target::{NodeAddress, NodeSetup, NodeStatus};

/// One server process of the cluster under test.
#[derive(Clone, Debug)]
pub struct Node {
    id: u32,
    address: SocketAddr,
    ports: NodeAddress,
    data_dir: PathBuf,
}

impl Node {
    /// `proxy` is where a client reaches the node, or `None` for a direct connection.
    pub(super) fn new(setup: &NodeSetup, proxy: Option<SocketAddr>) -> Self {
        let ports = setup.address().clone();
        let address = proxy.unwrap_or(ports.client_address());
        Self { id: setup.number, address, ports, data_dir: setup.data_dir.clone() }
    }

    /// The node's number, from 1. It is `{id}` in the server's arguments.
    pub fn id(&self) -> u32 {
        self.id
    }

    /// The address of the node's first port. For a [`Client`](crate::Client), it is a proxy that
    /// applies that client's network faults.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The real address of a named port, or `None` if the server has no such port.
    pub fn port(&self, name: &str) -> Option<SocketAddr> {
        Some(SocketAddr::new(self.ports.host, self.ports.port(name)?))
    }

    /// The node's data folder. It is `{dir}` in the server's arguments.
    pub fn data_dir(&self) -> &Path {
        &self.data_dir
    }
}

/// What a node reports about itself. See [`ChaosTest::status`](crate::ChaosTest::status).
///
/// ```
/// let status = whitewater::Status::new(true, 7).commit(120).members([1, 2, 3], []);
/// ```
#[derive(Clone, Debug)]
pub struct Status(pub(super) NodeStatus);

impl Status {
    /// Whether the node considers itself the leader, and its current term. Both must come from the
    /// same instant.
    pub fn new(is_leader: bool, term: u64) -> Self {
        let role = if is_leader { "leader" } else { "follower" }.to_owned();
        Self(NodeStatus { role, term, ..NodeStatus::default() })
    }

    /// Adds the commit index. The final reads then wait for lagging nodes.
    #[must_use]
    pub fn commit(self, commit: u64) -> Self {
        Self(NodeStatus { commit, ..self.0 })
    }

    /// Adds the committed membership, as node ids. Membership faults need it.
    #[must_use]
    pub fn members(
        mut self,
        voters: impl IntoIterator<Item = u32>,
        learners: impl IntoIterator<Item = u32>,
    ) -> Self {
        self.0.members.voters = BTreeSet::from_iter(voters);
        self.0.members.learners = BTreeSet::from_iter(learners);
        self
    }
}

/// A change that a leader is asked to make. See
/// [`ChaosTest::membership`](crate::ChaosTest::membership).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum MembershipChange {
    /// Add the node. It may become a voter at once, or a learner first.
    Add(Node),
    /// Make a learner a voter.
    Promote(Node),
    /// Remove the node. It is added again later, with its data. Only if the server
    /// [claims to survive a replacement](crate::ChaosTest::membership) may it be killed, wiped and
    /// restarted in between.
    Remove(Node),
}
