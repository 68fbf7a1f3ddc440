//! The checks of events that name a Raft group. Terms and indexes of different groups have nothing
//! to do with each other, so each group has its own checks and its own state of the nodes.

use std::collections::BTreeMap;

use whitewater_history::internal::grouped;
use whitewater_raft::NodeId;

use super::node::Nodes;
use super::{CheckSummary, Checks};

/// The most groups that are checked.
pub(super) const GROUPS_MAX: usize = 10_000;

/// One group's checks, and its nodes.
pub(super) struct Group {
    pub(super) checks: Checks,
    pub(super) nodes: Nodes,
}

#[derive(Default)]
pub(super) struct Groups {
    pub(super) by_name: BTreeMap<String, Group>,
    /// When each node was last wiped, which also counts for groups that appear later.
    wiped: BTreeMap<NodeId, u64>,
}

impl Groups {
    /// The group of this name, which `new` creates at its first event. Returns `None` if there are
    /// too many.
    pub(super) fn get(&mut self, name: &str, new: impl FnOnce() -> Group) -> Option<&mut Group> {
        if !self.by_name.contains_key(name) && self.by_name.len() < GROUPS_MAX {
            let mut group = new();
            self.wiped.iter().for_each(|(node, at_ns)| group.nodes.wipe(*node, *at_ns));
            self.by_name.insert(name.to_owned(), group);
        }
        self.by_name.get_mut(name)
    }

    pub(super) fn wipe(&mut self, node: NodeId, at_ns: u64) {
        self.wiped.insert(node, at_ns);
        self.by_name.values_mut().for_each(|group| group.nodes.wipe(node, at_ns));
    }

    /// Adds to the summary of the check with this index what it examined in the groups.
    pub(super) fn summarize(&self, check: usize, mut own: CheckSummary) -> CheckSummary {
        let all = self.by_name.iter().map(|(name, group)| (name, group.checks[check].0.summary()));
        let mut exercised = all.filter(|(_, summary)| summary.not_exercised.is_none());
        let Some((name, first)) = exercised.next() else { return own };
        let [count, total] =
            [exercised.count() + 1, self.by_name.len()].map(|it| grouped(it as u64));
        let groups = format!("{count} of {total} Raft groups; in group {name}, {}", first.summary);
        own.summary = match own.not_exercised.take() {
            Some(_) => groups,
            None => format!("{}; also {groups}", own.summary),
        };
        own
    }
}
