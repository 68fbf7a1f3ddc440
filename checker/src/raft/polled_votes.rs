//! Finds votes that a node forgot in a restart, from its status polls alone.
//!
//! A status may show a vote before it is on disk. So a vote counts only after the node has shown it
//! for [`SETTLED_AFTER_NS`] and has applied entries meanwhile, which shows that its storage works.
//! The fields of a status may be read at different times, so two consecutive polls must agree that
//! the vote is gone.

use std::collections::BTreeMap;

use whitewater_raft::{HardState, NodeId};

use super::node::{Line, Logged};

const SETTLED_AFTER_NS: u64 = 500_000_000;

/// The first of a series of polls in one boot that all showed the same term and vote.
#[derive(Debug)]
struct Series {
    state: Logged<HardState>,
    applied: Option<u64>,
    is_compared: bool,
}

#[derive(Debug, Default)]
pub(super) struct PolledVotes {
    series: BTreeMap<NodeId, Series>,
    /// Each node's latest vote that must be on its disk.
    settled: BTreeMap<NodeId, Logged<HardState>>,
}

impl PolledVotes {
    /// Takes a poll. If it confirms a restarted node's state, returns the vote that the node had
    /// before the restart and that state.
    pub(super) fn poll(&mut self, line: &Line<'_>) -> Option<(Logged<HardState>, HardState)> {
        let (node, event) = (line.record.node, line.event);
        // A node may report term 0 while it is still reading its disk.
        let (term, vote) = event.term.filter(|term| *term > 0).zip(event.vote)?;
        let state = HardState { term, vote: (vote > 0).then_some(vote) };
        let continues =
            |it: &&mut Series| it.state.value == state && it.state.by.is_same_boot(&line.by);
        let Some(series) = self.series.get_mut(&node).filter(continues) else {
            let state = Logged { value: state, by: line.by };
            self.series.insert(node, Series { state, applied: event.applied, is_compared: false });
            return None;
        };
        let before = self.settled.get(&node).copied().filter(|it| {
            !series.is_compared && !line.node.was_wiped && !it.by.is_same_boot(&line.by)
        });
        series.is_compared = true;
        let lasted_ns = line.record.after_ns.saturating_sub(series.state.by.at_ns);
        let has_applied = series.applied.zip(event.applied).is_some_and(|(from, to)| to > from);
        if state.vote.is_some() && lasted_ns >= SETTLED_AFTER_NS && has_applied {
            self.settled.insert(node, series.state);
        }
        before.filter(|it| term <= it.value.term).map(|before| (before, state))
    }
}
