//! The ways in which faults select their nodes.

use super::{NodeSelector, SkipReason, Targeting};

pub(super) const LEADER: NodeSelector = NodeSelector {
    label: "leader",
    aim: Targeting::ByRole,
    has_leader: Some(true),
    keeps_quorum: true,
    nodes_min: 1,
    choose: |roster, _| Ok(vec![roster.leader()?]),
};

pub(super) const FOLLOWER: NodeSelector = NodeSelector {
    label: "a follower",
    has_leader: Some(false),
    nodes_min: 2,
    choose: |roster, rng| roster.followers(1, rng),
    ..LEADER
};

/// Any one node. If the fault has a trigger, the node that the trigger concerns.
pub(super) const ANYBODY: NodeSelector = NodeSelector {
    label: "a node",
    aim: Targeting::Random,
    has_leader: None,
    choose: |roster, rng| {
        let pick_one = roster.nodes.get(rng.index(roster.nodes.len().max(1))).copied();
        let node = roster.subject.or(pick_one).ok_or(SkipReason::NoVoters)?;
        Ok(vec![node])
    },
    ..LEADER
};

/// The nodes that the roles of a sequence select.
pub(super) const BY_ROLES: NodeSelector = NodeSelector { aim: Targeting::InSequences, ..ANYBODY };

/// The largest minority, with or without the leader.
pub(super) const MINORITY: NodeSelector = NodeSelector {
    label: "a minority",
    has_leader: None,
    nodes_min: 3,
    choose: |roster, rng| roster.leader().map(|_| roster.random_nodes(roster.minority(), rng)),
    ..LEADER
};

/// The fewest nodes whose loss stops the cluster, including the leader.
pub(super) const MAJORITY: NodeSelector = NodeSelector {
    label: "a majority with the leader",
    keeps_quorum: false,
    nodes_min: 3,
    choose: |roster, rng| {
        let followers = roster.followers(roster.nodes.len() / 2, rng)?;
        Ok([followers, vec![roster.leader()?]].concat())
    },
    ..LEADER
};

pub(super) const EVERYBODY: NodeSelector = NodeSelector {
    label: "every node",
    aim: Targeting::ManualOnly,
    has_leader: None,
    keeps_quorum: false,
    choose: |roster, _| Ok(roster.nodes.clone()),
    ..LEADER
};

/// The fewest followers whose loss stops the cluster. The leader remains, but cannot commit.
pub(super) const FOLLOWERS: NodeSelector = NodeSelector {
    label: "a majority without the leader",
    has_leader: Some(false),
    choose: |roster, rng| roster.followers(roster.nodes.len() / 2 + 1, rng),
    ..MAJORITY
};

/// The fewest nodes whose loss stops the cluster, for targets that do not report their leader.
pub(super) const RANDOM_MAJORITY: NodeSelector = NodeSelector {
    label: "a majority",
    aim: Targeting::Random,
    has_leader: None,
    choose: |roster, rng| Ok(roster.random_nodes(roster.nodes.len() / 2 + 1, rng)),
    ..MAJORITY
};

/// The followers that no other fault affects. While a minority is cut off, they and the leader are
/// the only nodes that have the latest writes.
pub(super) const HEALTHY_FOLLOWERS: NodeSelector = NodeSelector {
    label: "the healthy followers",
    has_leader: Some(false),
    choose: |roster, rng| roster.healthy_followers(rng),
    ..MAJORITY
};

pub(super) const HEALTHY_FOLLOWER: NodeSelector = NodeSelector {
    label: "a healthy follower",
    choose: |roster, rng| Ok(roster.healthy_followers(rng)?[..1].to_vec()),
    ..HEALTHY_FOLLOWERS
};

/// The leader, and the followers that no other fault affects.
pub(super) const HEALTHY_NODES: NodeSelector = NodeSelector {
    label: "the healthy nodes",
    choose: |roster, _| {
        let leader = roster.leader()?;
        let is_healthy = |node: &u32| *node != leader && !roster.faulted.contains(node);
        Ok(roster.nodes.iter().copied().filter(is_healthy).chain([leader]).collect())
    },
    ..MAJORITY
};
