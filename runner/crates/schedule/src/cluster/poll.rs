//! What the polls of the nodes' status yield.

use whitewater_checker::recording::observation::{GroupPoll, StatusPoll};
use whitewater_target::NodeStatus;

use super::node_name;

/// Converts a node's status to the form in which it is recorded.
pub fn to_status_poll(node: u32, time_ns: u64, status: &NodeStatus, is_final: bool) -> StatusPoll {
    StatusPoll {
        node: node_name(node),
        time_ns,
        role: status.role.clone(),
        term: status.term,
        leader: status.leader.map(node_name),
        commit: status.commit,
        applied: status.applied,
        state_hash: status.state_hash.clone(),
        chain: status.chain.clone(),
        groups: status
            .groups
            .iter()
            .map(|(name, own)| (name.clone(), GroupPoll { term: own.term, leads: own.leads }))
            .collect(),
        is_final,
    }
}

/// An observed leader change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderChange {
    pub at_ns: u64,
    pub node: u32,
    pub term: u64,
}
