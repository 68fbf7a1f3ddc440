//! The fields of each status poll that the released `StatusPoll` lacks. They are taken from the
//! event that the runner records for the same poll.

use std::collections::BTreeMap;

use whitewater_raft::NodeId;

use crate::recording::node_set::NodeSet;
use crate::recording::raft_event::{EventRecord, Source};

/// The further fields of one poll.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Details {
    /// The last index in the node's log or snapshot, or 0.
    pub(super) last_index: u64,
    /// The voters that the node lists, in both halves of a joint configuration. Empty if it lists none, or if their entry is not committed.
    pub(super) voters: NodeSet,
}

/// For each node: when a poll was sent, and its details if they differ from the previous ones.
#[derive(Debug, Default)]
pub(crate) struct PollDetails(BTreeMap<NodeId, Vec<(u64, Details)>>);

impl PollDetails {
    pub(crate) fn observe(&mut self, record: &EventRecord) {
        if record.source == Source::Status {
            let event = &record.event;
            let last_index =
                event.last_index.map_or(0, |it| it.max(event.snapshot_index.unwrap_or(0)));
            let is_in_both =
                |node: &NodeId| event.old_voters.as_ref().is_none_or(|it| it.contains(node));
            let voters = event.voters.iter().flatten().copied().filter(is_in_both).collect();
            self.add(record.node, record.after_ns, Details { last_index, voters });
        }
    }

    pub(super) fn add(&mut self, node: NodeId, sent_ns: u64, details: Details) {
        let own = self.0.entry(node).or_default();
        if own.last().is_none_or(|last| last.1 != details) {
            own.push((sent_ns, details));
        }
    }

    /// The details of the poll whose response came at this time.
    pub(super) fn at(&self, node: NodeId, time_ns: u64) -> Details {
        let own = self.0.get(&node).map_or(&[][..], Vec::as_slice);
        own[..own.partition_point(|it| it.0 <= time_ns)].last().map(|it| it.1).unwrap_or_default()
    }

    /// When a node's list of voters first lacked a property, from this time on. An absent list lacks it.
    pub(super) fn lists_until(
        &self,
        node: NodeId,
        from_ns: u64,
        holds: impl Fn(NodeSet) -> bool,
    ) -> u64 {
        let own = self.0.get(&node).map_or(&[][..], Vec::as_slice);
        let later = own[own.partition_point(|it| it.0 <= from_ns)..].iter().copied();
        let mut all = [(from_ns, self.at(node, from_ns))].into_iter().chain(later);
        all.find(|(_, it)| it.voters.is_empty() || !holds(it.voters)).map_or(u64::MAX, |it| it.0)
    }
}
