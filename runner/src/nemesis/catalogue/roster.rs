//! Whom faults find in a cluster, and faults that have found them.

use super::super::act::{Act, Way};
use crate::dice::Dice;
use crate::proxy::Party;

/// What is known of the cluster when a fault strikes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Roster {
    /// The voters' numbers.
    pub(crate) nodes: Vec<u32>,
    /// How many nodes the run has, voters or not: clients are pinned to all of them.
    pub(crate) size: u32,
    pub(crate) clients: u32,
    /// The leader and its term, where there is one.
    pub(crate) leader: Option<(u32, u64)>,
    /// The node that the fault's trigger was about, or the one that is to be struck again.
    pub(crate) subject: Option<u32>,
    pub(crate) struck: Vec<u32>,
    /// Where there are two builds of the server: the node that is next to become the other one.
    pub(crate) turn: Option<u32>,
}

/// A fault, aimed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Strike {
    pub(crate) nodes: Vec<u32>,
    /// The aim, in words.
    pub(crate) detail: String,
    /// Whether the leader is among the struck; `None` where nobody leads.
    pub(crate) leader_hit: Option<bool>,
    pub(crate) acts: Vec<Act>,
}

impl Roster {
    /// The leader, or why the fault cannot be aimed.
    pub(super) fn leader(&self) -> Result<u32, String> {
        self.leader.map(|(node, _)| node).ok_or_else(|| "no node led".to_owned())
    }

    pub(super) fn followers(&self, count: usize, dice: &mut Dice) -> Result<Vec<u32>, String> {
        let leader = self.leader()?;
        let mut nodes = self.drawn(self.nodes.len(), dice);
        nodes.retain(|node| *node != leader);
        if nodes.is_empty() {
            return Err("there is no follower".into());
        }
        nodes.truncate(count);
        Ok(nodes)
    }

    /// So many by lot; the subject comes first, and last who has a fault in force, as long as a majority has none.
    pub(super) fn drawn(&self, count: usize, dice: &mut Dice) -> Vec<u32> {
        let mut nodes = self.nodes.clone();
        dice.shuffle(&mut nodes);
        if self.struck.len() < self.minority() {
            nodes.sort_by_key(|node| self.struck.contains(node));
        }
        if let Some(place) = nodes.iter().position(|node| Some(*node) == self.subject) {
            nodes.swap(0, place);
        }
        nodes.truncate(count);
        nodes
    }

    /// The most nodes that are not a majority. Of two voters none is to spare; members may be that few for a while.
    pub(super) fn minority(&self) -> usize {
        (self.nodes.len().saturating_sub(1) / 2).max(1)
    }

    /// `n3 (leader, term 7)`.
    pub(super) fn describe(&self, node: u32) -> String {
        match self.leader {
            Some((leader, term)) if leader == node => format!("n{node} (leader, term {term})"),
            _ => format!("n{node}"),
        }
    }

    pub(super) fn strike(&self, nodes: Vec<u32>, acts: Vec<Act>) -> Strike {
        let names: Vec<String> = nodes.iter().map(|node| self.describe(*node)).collect();
        let leader_hit = self.leader.map(|(leader, _)| nodes.contains(&leader));
        Strike { detail: names.join(", "), leader_hit, acts, nodes }
    }

    pub(super) fn strike_each(&self, nodes: Vec<u32>, act: impl Fn(u32) -> Act) -> Strike {
        let acts = nodes.iter().copied().map(act).collect();
        self.strike(nodes, acts)
    }

    /// One node hears no other node, and none hears it.
    pub(super) fn isolate(&self, node: u32) -> Act {
        Act::block(self.links(node))
    }

    pub(super) fn links(&self, node: u32) -> Vec<Way> {
        both_ways(node, self.nodes.iter().copied().filter(|other| *other != node))
    }
}

/// What travels between a node and others.
pub(crate) fn both_ways(node: u32, others: impl Iterator<Item = u32>) -> Vec<Way> {
    let own = Party::Node(node);
    others.map(Party::Node).flat_map(|other| [(own, other), (other, own)]).collect()
}
