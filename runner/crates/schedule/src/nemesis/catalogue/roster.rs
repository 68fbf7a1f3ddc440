//! The cluster state from which a fault selects its nodes, and the resulting resolved fault.

use whitewater_checker::internal::SkipCause;
use whitewater_checker::recording::fault::OUT_OF_TIME;
use whitewater_history::internal::SharedSort;
use whitewater_target::CustomFault;

use super::super::act::{Act, DirectedLink};
use crate::cluster::Endpoint;
use crate::rng::SeededRng;

/// The known state of the cluster when a fault is injected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Roster {
    /// The voters' numbers.
    pub nodes: Vec<u32>,
    /// The number of nodes, including non-voters. Clients are pinned to all of them.
    pub size: u32,
    pub clients: u32,
    /// The leader and its term, if there is one.
    pub leader: Option<(u32, u64)>,
    /// The preferred node: the one that the trigger concerns, or the one that the previous fault
    /// hit.
    pub subject: Option<u32>,
    pub(crate) faulted: Vec<u32>,
    /// If there are two server builds, the next node to switch.
    pub next_swap: Option<u32>,
    /// The definition of the fault, if it comes from the target file.
    pub custom: Option<CustomFault>,
}

/// A fault resolved to specific nodes and acts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ResolvedFault {
    pub nodes: Vec<u32>,
    /// A description of the affected nodes.
    pub detail: String,
    /// Whether the leader is affected. `None` if there is no leader.
    pub leader_hit: Option<bool>,
    pub acts: Vec<Act>,
}

/// Why a planned fault cannot be injected in the cluster's current state.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SkipReason {
    #[error("there was no leader")]
    NoLeader,
    #[error("there is no follower")]
    NoFollower,
    #[error("the cluster has no voters")]
    NoVoters,
    #[error("there are only {0} voters")]
    TooFewVoters(usize),
    #[error("too few voters would be left")]
    LastVoter,
    #[error("there are no nodes on the other side")]
    NothingToCut,
    #[error("the target file does not define this fault")]
    UndefinedCustomFault,
    #[error("{} did not recover from earlier faults", nodes.join(", "))]
    NotRecovered { nodes: Vec<String> },
    #[error("the cluster had not recovered from the previous fault")]
    Stalled,
    /// The value describes the wait.
    #[error("the trigger did not fire: {0}")]
    NoTrigger(String),
    #[error("{OUT_OF_TIME}")]
    OutOfTime,
    #[error("it cannot overlap fault {0}")]
    Overlap(u32),
    #[error("unknown fault")]
    UnknownFault,
}

impl SkipReason {
    /// The form that is stored for programs.
    pub(crate) fn cause(&self) -> SkipCause {
        match self {
            Self::OutOfTime => SkipCause::OutOfTime,
            Self::NoTrigger(_) => SkipCause::NoTrigger,
            Self::NoLeader => SkipCause::NoLeader,
            Self::NotRecovered { nodes } => SkipCause::NotRecovered { nodes: nodes.clone() },
            Self::Stalled => SkipCause::NotRecovered { nodes: Vec::new() },
            Self::NoFollower
            | Self::NoVoters
            | Self::TooFewVoters(_)
            | Self::NothingToCut
            | Self::LastVoter
            | Self::UndefinedCustomFault
            | Self::Overlap(_)
            | Self::UnknownFault => SkipCause::Other,
        }
    }
}

impl Roster {
    /// The leader, or the reason for skipping the fault.
    pub(super) fn leader(&self) -> Result<u32, SkipReason> {
        self.leader.map(|(node, _)| node).ok_or(SkipReason::NoLeader)
    }

    pub(super) fn followers(
        &self,
        count: usize,
        rng: &mut SeededRng,
    ) -> Result<Vec<u32>, SkipReason> {
        let leader = self.leader()?;
        let mut nodes = self.random_nodes(self.nodes.len(), rng);
        nodes.retain(|node| *node != leader);
        if nodes.is_empty() {
            return Err(SkipReason::NoFollower);
        }
        nodes.truncate(count);
        Ok(nodes)
    }

    /// The followers that no active fault affects, in random order. If there are none, any one
    /// follower.
    pub(super) fn healthy_followers(&self, rng: &mut SeededRng) -> Result<Vec<u32>, SkipReason> {
        let mut followers = self.followers(self.nodes.len(), rng)?;
        followers.order_by_key(|node| self.faulted.contains(node));
        let healthy = followers.iter().filter(|node| !self.faulted.contains(node)).count();
        followers.truncate(healthy.max(1));
        Ok(followers)
    }

    /// Picks `count` random nodes. The preferred node comes first. Nodes that already have a fault
    /// come last, as long as a majority can be kept fault-free.
    pub(super) fn random_nodes(&self, count: usize, rng: &mut SeededRng) -> Vec<u32> {
        let mut nodes = self.nodes.clone();
        rng.shuffle(&mut nodes);
        if self.faulted.len() < self.minority() {
            nodes.order_by_key(|node| self.faulted.contains(node));
        }
        if let Some(index) = nodes.iter().position(|node| Some(*node) == self.subject) {
            nodes.swap(0, index);
        }
        nodes.truncate(count);
        nodes
    }

    /// The size of the largest minority, but at least 1, because membership changes can temporarily
    /// leave two voters.
    pub(super) fn minority(&self) -> usize {
        (self.nodes.len().saturating_sub(1) / 2).max(1)
    }

    /// Formats a node, as in `n3 (leader, term 7)`.
    pub(super) fn describe(&self, node: u32) -> String {
        match self.leader {
            // A target that reports no terms always reports term 0.
            Some((leader, 0)) if leader == node => format!("n{node} (leader)"),
            Some((leader, term)) if leader == node => format!("n{node} (leader, term {term})"),
            _ => format!("n{node}"),
        }
    }

    pub(super) fn resolved(&self, nodes: Vec<u32>, acts: Vec<Act>) -> ResolvedFault {
        let names: Vec<String> = nodes.iter().map(|node| self.describe(*node)).collect();
        let leader_hit = self.leader.map(|(leader, _)| nodes.contains(&leader));
        ResolvedFault { detail: names.join(", "), leader_hit, acts, nodes }
    }

    pub(super) fn resolved_each(&self, nodes: Vec<u32>, act: impl Fn(u32) -> Act) -> ResolvedFault {
        let acts = nodes.iter().copied().map(act).collect();
        self.resolved(nodes, acts)
    }

    /// Cuts all links between a node and its peers.
    pub(super) fn isolate(&self, node: u32) -> Act {
        Act::block(self.links(node))
    }

    pub(super) fn links(&self, node: u32) -> Vec<DirectedLink> {
        both_ways(node, (1..=self.size).filter(|other| *other != node))
    }
}

/// The links in both directions between `node` and each of `others`.
pub(crate) fn both_ways(node: u32, others: impl Iterator<Item = u32>) -> Vec<DirectedLink> {
    let own = Endpoint::Node(node);
    others.map(Endpoint::Node).flat_map(|other| [(own, other), (other, own)]).collect()
}
