//! A node of the cluster, as a test's own code sees it.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use whitewater_engine::observe::VOTE_UNKNOWN;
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
        Self(NodeStatus { role, term, voted_for: VOTE_UNKNOWN, ..NodeStatus::default() })
    }

    /// Adds the commit index. The final reads then wait for lagging nodes.
    #[must_use]
    pub fn commit(self, commit: u64) -> Self {
        Self(NodeStatus { commit, ..self.0 })
    }

    /// Adds the leader that the node knows of, if any.
    #[must_use]
    pub fn leader(self, leader: Option<u32>) -> Self {
        Self(NodeStatus { leader, ..self.0 })
    }

    /// Adds the node's vote in its current term. `None` says that it has not voted.
    #[must_use]
    pub fn vote(self, candidate: Option<u32>) -> Self {
        Self(NodeStatus { voted_for: candidate.map_or(0, u64::from), ..self.0 })
    }

    /// Adds the last entry of the node's log.
    #[must_use]
    pub fn last(self, index: u64, term: u64) -> Self {
        Self(NodeStatus { last_index: index, last_term: term, ..self.0 })
    }

    /// Adds the applied index. It must count every entry, including no-ops.
    #[must_use]
    pub fn applied(self, applied: u64) -> Self {
        Self(NodeStatus { applied, ..self.0 })
    }

    /// Adds the index of the node's newest snapshot.
    #[must_use]
    pub fn snapshot_index(self, snapshot_index: u64) -> Self {
        Self(NodeStatus { snapshot_index, ..self.0 })
    }

    /// Adds a hash of the state machine at exactly the index `applied`. Nodes at the same index are compared.
    #[must_use]
    pub fn state_hash(self, applied: u64, hash: impl std::fmt::Display) -> Self {
        Self(NodeStatus { applied, state_hash: Some(hash.to_string()), ..self.0 })
    }

    /// Whether the node considers itself the leader.
    pub fn is_leader(&self) -> bool {
        self.0.is_leader()
    }

    /// The node's term.
    pub fn term(&self) -> u64 {
        self.0.term
    }

    /// The commit index, or 0 if it is not reported.
    pub fn commit_index(&self) -> u64 {
        self.0.commit
    }

    /// The index of the last log entry, or 0 if it is not reported.
    pub fn last_index(&self) -> u64 {
        self.0.last_index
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
