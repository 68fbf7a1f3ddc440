//! Counts a check's violations by node. A result lists only the first few, which say nothing about
//! the others.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Finding;

/// Where and when violations occurred.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Occurrences {
    /// Those that point to one node, by that node.
    pub nodes: BTreeMap<String, NodeOccurrences>,
    /// The number of those that point to no node, or to several.
    pub others: u64,
}

/// The violations of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeOccurrences {
    /// Their number.
    pub count: u64,
    /// The time of the first.
    pub first_ns: u64,
    /// The time of the last.
    pub last_ns: u64,
}

impl Occurrences {
    /// Counts one violation, with its node and time if it has both.
    pub fn add(&mut self, place: Option<(String, u64)>) {
        let Some((node, at_ns)) = place else { return self.others += 1 };
        self.add_all(node, NodeOccurrences { count: 1, first_ns: at_ns, last_ns: at_ns });
    }

    /// Counts a finding for the node of its impossible operation, or else for its only node.
    pub fn add_finding(&mut self, finding: &Finding) {
        let witness = finding.witness.as_ref();
        let blocked = witness.and_then(|it| {
            it.operations.iter().find(|operation| Some(&operation.label) == it.blocked.as_ref())
        });
        let node = match (blocked, &finding.nodes[..]) {
            (Some(blocked), _) => blocked.node.clone(),
            (None, [only]) => Some(only.clone()),
            _ => None,
        };
        self.add(node.zip(finding.at_ns));
    }

    /// Counts all of `other`.
    pub fn merge(&mut self, other: Occurrences) {
        self.others += other.others;
        other.nodes.into_iter().for_each(|(node, own)| self.add_all(node, own));
    }

    /// The number of violations.
    pub fn total(&self) -> u64 {
        self.others + self.nodes.values().map(|it| it.count).sum::<u64>()
    }

    fn add_all(&mut self, node: String, more: NodeOccurrences) {
        let own = self.nodes.entry(node).or_insert(NodeOccurrences { count: 0, ..more });
        own.count += more.count;
        (own.first_ns, own.last_ns) =
            (own.first_ns.min(more.first_ns), own.last_ns.max(more.last_ns));
    }
}
