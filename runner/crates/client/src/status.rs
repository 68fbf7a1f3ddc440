//! The status that a node reports about itself.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Serialize, Serializer};

/// A node's status. `whitewater kv status --json` prints it, so the serialized names must not
/// change. Fields that a server does not report are empty, 0 or `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct NodeStatus {
    /// The node's id.
    #[serde(rename = "node_id")]
    pub node: u32,
    /// The id of its cluster.
    pub cluster_id: String,
    /// `follower`, `pre_candidate`, `candidate`, `leader`, `learner`.
    pub role: String,
    /// Its current term.
    pub term: u64,
    /// The node that it voted for in this term, or 0.
    pub voted_for: u64,
    /// The current leader, if known.
    #[serde(rename = "leader_id", serialize_with = "or_zero")]
    pub leader: Option<u32>,
    /// The leader's address.
    pub leader_address: String,
    /// Its commit index.
    pub commit: u64,
    /// Its applied index.
    pub applied: u64,
    /// The index of its last log entry.
    pub last_index: u64,
    /// That entry's term.
    pub last_term: u64,
    /// The last entry that its snapshot covers.
    pub snapshot_index: u64,
    /// Hash of its state, 16 hex digits.
    pub state_hash: Option<String>,
    /// Chain hash of its log at `applied`, 16 hex digits.
    pub chain: Option<String>,
    /// The name of the active mutant.
    pub mutant: String,
    /// How many times it has started.
    pub boot: u64,
    /// Its version.
    pub version: String,
    /// On a leader, the replication state of each peer.
    pub peers: Vec<Peer>,
    /// The cluster's membership.
    #[serde(flatten)]
    pub members: Members,
    /// If the node belongs to several Raft groups, its status in each.
    #[serde(skip)]
    pub groups: BTreeMap<String, GroupStatus>,
    /// The target of a leadership transfer in progress.
    #[serde(rename = "transfer_target", serialize_with = "or_zero")]
    pub transfer: Option<u32>,
}

/// A node's status in one of several Raft groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupStatus {
    /// Its term in the group.
    pub term: u64,
    /// Whether it is the group's leader.
    pub leads: bool,
}

/// A leader's view of a peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Peer {
    /// The peer's id.
    pub node_id: u64,
    /// The last entry that the peer is known to have.
    pub match_index: u64,
    /// The next entry to send.
    pub next_index: u64,
    /// Whether the peer responded recently.
    pub active: bool,
    /// `probe`, `replicate`, `snapshot`.
    pub mode: String,
}

/// The cluster's membership according to a node's log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Members {
    /// The voters. Empty if the server does not report them.
    pub voters: BTreeSet<u32>,
    /// The old voters during joint consensus.
    #[serde(rename = "voters_outgoing")]
    pub outgoing: BTreeSet<u32>,
    /// The members that replicate the log but do not vote.
    pub learners: BTreeSet<u32>,
    /// The index of the entry that set this membership.
    #[serde(rename = "membership_index")]
    pub index: u64,
}

impl NodeStatus {
    /// Whether the node is the leader.
    pub fn is_leader(&self) -> bool {
        self.role == "leader"
    }
}

impl Members {
    /// Whether no membership change is in progress.
    pub fn is_settled(&self, commit: u64) -> bool {
        self.outgoing.is_empty() && self.index <= commit
    }

    /// Whether a node is a voter or a learner.
    pub fn contains(&self, node: u32) -> bool {
        [&self.voters, &self.outgoing, &self.learners].iter().any(|set| set.contains(&node))
    }

    /// Formats the voters as `n1 n2 n3`.
    pub fn voters_words(&self) -> String {
        let names: Vec<String> = self.voters.iter().map(|node| format!("n{node}")).collect();
        names.join(" ")
    }
}

#[expect(clippy::ref_option, reason = "serde's form")]
fn or_zero<S: Serializer>(node: &Option<u32>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u32(node.unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_of_a_printed_status_stay() {
        let status = serde_json::to_value(NodeStatus::default()).unwrap();
        let names: Vec<&str> = status.as_object().unwrap().keys().map(String::as_str).collect();
        let promised = [
            "applied",
            "boot",
            "chain",
            "cluster_id",
            "commit",
            "last_index",
            "last_term",
            "leader_address",
            "leader_id",
            "learners",
            "membership_index",
            "mutant",
            "node_id",
            "peers",
            "role",
            "snapshot_index",
            "state_hash",
            "term",
            "transfer_target",
            "version",
            "voted_for",
            "voters",
            "voters_outgoing",
        ];
        assert_eq!(names, promised);
    }
}
