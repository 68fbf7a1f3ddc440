//! Finds votes that a node forgot in a restart, from its status polls alone.
//!
//! A status may show a vote before it is on disk, and its term and vote may not belong together
//! while they change. So a state counts only after the node has shown it for [`SETTLED_AFTER_NS`]
//! and has applied entries meanwhile, which shows that its storage works.

use std::collections::BTreeMap;

use whitewater_raft::{HardState, NodeId};

use crate::run::raft::node::{Line, Logged};

const SETTLED_AFTER_NS: u64 = 500_000_000;

/// The first of a series of polls in one boot that all showed the same term and vote.
#[derive(Debug)]
struct Series {
    state: Logged<HardState>,
    applied: Option<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct PolledVotes {
    series: BTreeMap<NodeId, Series>,
    /// Each node's latest state that must be on its disk.
    settled: BTreeMap<NodeId, Logged<HardState>>,
}

impl PolledVotes {
    /// Takes a poll. If it settles a restarted node's state, and that is not of a later term,
    /// returns the state before the restart and the new one.
    pub(crate) fn poll(&mut self, line: &Line<'_>) -> Option<(Logged<HardState>, HardState)> {
        let (node, event) = (line.record.node, line.event);
        // A node may report term 0 while it is still reading its disk.
        let (term, vote) = event.term.filter(|term| *term > 0).zip(event.vote)?;
        let state = HardState { term, vote: (vote > 0).then_some(vote) };
        let continues =
            |it: &&Series| it.state.value == state && it.state.by.is_same_boot(&line.by);
        let Some(series) = self.series.get(&node).filter(continues) else {
            let state = Logged { value: state, by: line.by };
            self.series.insert(node, Series { state, applied: event.applied });
            return None;
        };
        let lasted_ns = line.record.after_ns.saturating_sub(series.state.by.at_ns);
        let has_applied = series.applied.zip(event.applied).is_some_and(|(from, to)| to > from);
        if lasted_ns < SETTLED_AFTER_NS || !has_applied {
            return None;
        }
        let before = self.settled.insert(node, series.state)?;
        let has_restarted = !before.by.is_same_boot(&line.by) && !line.node.was_wiped;
        (has_restarted && term <= before.value.term).then_some((before, state))
    }
}
