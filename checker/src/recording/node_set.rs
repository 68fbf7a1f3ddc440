//! A small set of nodes. Files store it as a list of names, such as `["n1","n3"]`.

use std::fmt;
use std::ops::{BitAnd, BitOr, Sub};

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use whitewater_raft::NodeId;

/// A set of nodes with numbers below 128. A run has far fewer, and higher numbers are left out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct NodeSet(u128);

impl NodeSet {
    /// The set without nodes.
    pub const EMPTY: NodeSet = NodeSet(0);

    /// The set with only this node.
    pub fn of(node: impl Into<NodeId>) -> NodeSet {
        let bit = u32::try_from(node.into()).ok().and_then(|node| 1_u128.checked_shl(node));
        NodeSet(bit.unwrap_or(0))
    }

    /// The set with the node of this name, such as `n1`. It is empty for a name of another form.
    pub fn named(name: &str) -> NodeSet {
        number(name).map_or(NodeSet::EMPTY, NodeSet::of)
    }

    /// The set with the nodes of these names.
    pub fn all_named(names: &[String]) -> NodeSet {
        names.iter().map(|name| NodeSet::named(name)).collect()
    }

    /// Whether the set has this node.
    pub fn contains(self, node: impl Into<NodeId>) -> bool {
        self.meets(NodeSet::of(node))
    }

    /// Whether the two sets have a node in common.
    pub fn meets(self, other: NodeSet) -> bool {
        !(self & other).is_empty()
    }

    /// Whether the set has every node of `other`.
    pub fn includes(self, other: NodeSet) -> bool {
        (other - self).is_empty()
    }

    /// Whether the set has no node.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The number of nodes.
    pub fn len(self) -> u32 {
        self.0.count_ones()
    }

    /// Whether the set has more than half of `voters`.
    pub fn is_majority_of(self, voters: NodeSet) -> bool {
        2 * (self & voters).len() > voters.len()
    }

    /// The nodes in ascending order.
    pub fn iter(self) -> impl Iterator<Item = NodeId> + Clone {
        let rest = std::iter::successors(Some(self.0), |bits| Some(bits & bits.wrapping_sub(1)));
        rest.take_while(|bits| *bits != 0).map(|bits| bits.trailing_zeros().into())
    }

    /// Every subset, beginning with the empty one.
    pub(crate) fn subsets(self) -> impl Iterator<Item = NodeSet> {
        let next =
            move |it: &NodeSet| (*it != self).then(|| NodeSet(it.0.wrapping_sub(self.0) & self.0));
        std::iter::successors(Some(NodeSet::EMPTY), next)
    }

    /// The nodes' names in ascending order.
    pub fn names(self) -> Vec<String> {
        self.iter().map(name).collect()
    }
}

/// A node's name in files and reports.
pub(crate) fn name(node: NodeId) -> String {
    format!("n{node}")
}

/// Parses a node name such as `n1`. Returns `None` for a name of any other form.
pub(crate) fn number(name: &str) -> Option<NodeId> {
    name.strip_prefix('n')?.parse().ok()
}

impl fmt::Display for NodeSet {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.names().join(", "))
    }
}

impl BitOr for NodeSet {
    type Output = NodeSet;

    fn bitor(self, other: NodeSet) -> NodeSet {
        NodeSet(self.0 | other.0)
    }
}

impl BitAnd for NodeSet {
    type Output = NodeSet;

    fn bitand(self, other: NodeSet) -> NodeSet {
        NodeSet(self.0 & other.0)
    }
}

impl Sub for NodeSet {
    type Output = NodeSet;

    fn sub(self, other: NodeSet) -> NodeSet {
        NodeSet(self.0 & !other.0)
    }
}

/// The union.
impl FromIterator<NodeSet> for NodeSet {
    fn from_iter<I: IntoIterator<Item = NodeSet>>(sets: I) -> NodeSet {
        sets.into_iter().fold(NodeSet::EMPTY, BitOr::bitor)
    }
}

impl FromIterator<NodeId> for NodeSet {
    fn from_iter<I: IntoIterator<Item = NodeId>>(nodes: I) -> NodeSet {
        nodes.into_iter().map(NodeSet::of).collect()
    }
}

impl FromIterator<u32> for NodeSet {
    fn from_iter<I: IntoIterator<Item = u32>>(nodes: I) -> NodeSet {
        nodes.into_iter().map(NodeSet::of).collect()
    }
}

impl Serialize for NodeSet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.names().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for NodeSet {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<NodeSet, D::Error> {
        let names = Vec::<String>::deserialize(deserializer)?;
        match names.iter().find(|name| NodeSet::named(name).is_empty()) {
            Some(name) => Err(D::Error::custom(format!("expected a node such as n1, not {name}"))),
            None => Ok(NodeSet::all_named(&names)),
        }
    }
}
