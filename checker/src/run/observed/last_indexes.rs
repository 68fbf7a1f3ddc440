//! The last log index in each status poll. The released `StatusPoll` has no such field, so it is
//! taken from the event that the runner records for the same poll.

use std::collections::BTreeMap;

use whitewater_raft::NodeId;

use crate::recording::raft_event::{EventRecord, Source};

/// For each node: when a poll was sent, and the last index in the node's log or snapshot.
#[derive(Debug, Default)]
pub(crate) struct LastIndexes(BTreeMap<NodeId, Vec<(u64, u64)>>);

impl LastIndexes {
    pub(crate) fn observe(&mut self, record: &EventRecord) {
        if record.source == Source::Status {
            let event = &record.event;
            let index = event.last_index.map_or(0, |it| it.max(event.snapshot_index.unwrap_or(0)));
            self.add(record.node, record.after_ns, index);
        }
    }

    pub(super) fn add(&mut self, node: NodeId, sent_ns: u64, index: u64) {
        let own = self.0.entry(node).or_default();
        if own.last().map_or(0, |last| last.1) != index {
            own.push((sent_ns, index));
        }
    }

    /// The index in the poll whose response came at this time, or 0 if it has none.
    pub(super) fn at(&self, node: NodeId, time_ns: u64) -> u64 {
        let own = self.0.get(&node).map_or(&[][..], Vec::as_slice);
        own[..own.partition_point(|it| it.0 <= time_ns)].last().map_or(0, |it| it.1)
    }
}
