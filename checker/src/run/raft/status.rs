//! Derives events from status polls, whose fields may have been read at different times.
//!
//! Everything in the next poll of the same boot was read later, so a value is paired with the fields
//! of that poll. This is not enough by itself: a field that waits for the disk can trail the others
//! for many polls. Each check that combines two fields says how it rules that out.

use std::collections::BTreeMap;

use whitewater_raft::NodeId;
use whitewater_raft::event::Role;

use super::finding::LineLocation;
use crate::recording::raft_event::{EventKind, EventRecord, RaftEvent};

/// A combination of fields is taken for real once a node has shown it for this long.
const LAG_MAX_NS: u64 = 3_000_000_000;
/// The most that the time between two polls counts. A paused node cannot update its status.
const GAP_MAX_NS: u64 = 1_000_000_000;

/// How long a node has been seen to show the same values.
#[derive(Clone, Copy, Debug)]
pub(super) struct Streak {
    polled_ns: u64,
    lasted_ns: u64,
}

impl Streak {
    pub(super) fn new(polled_ns: u64) -> Self {
        Self { polled_ns, lasted_ns: 0 }
    }

    pub(super) fn extend(&mut self, polled_ns: u64) {
        self.lasted_ns += polled_ns.saturating_sub(self.polled_ns).min(GAP_MAX_NS);
        self.polled_ns = polled_ns;
    }

    pub(super) fn outlasts_lag(self) -> bool {
        self.lasted_ns >= LAG_MAX_NS
    }
}

#[derive(Debug, Default)]
pub(super) struct StatusPairs {
    previous: BTreeMap<NodeId, Poll>,
}

#[derive(Debug)]
struct Poll {
    location: LineLocation,
    record: EventRecord,
    /// Whether the node was just seen to become leader. A role that stays while the term changes
    /// may be left over from the earlier term.
    is_new_leader: bool,
}

impl StatusPairs {
    /// Returns the events that a poll shows together with the previous one. Returns `None` if the
    /// two overlap in time, because their order is then unknown.
    pub(super) fn derive(
        &mut self,
        location: LineLocation,
        record: &EventRecord,
    ) -> Option<Vec<(LineLocation, EventRecord)>> {
        let previous = self.previous.get(&record.node).filter(|it| it.record.boot == record.boot);
        let (now, mut derived) = (&record.event, Vec::new());
        let mut is_new_leader = false;
        if let Some(previous) = previous {
            if previous.record.time_ns > record.after_ns {
                return None;
            }
            let before = &previous.record.event;
            let event = |kind| RaftEvent { term: now.term, ..RaftEvent::new(kind) };
            let is_same_term = now.term.is_some() && now.term == before.term;
            let leads = now.role == Some(Role::Leader);
            is_new_leader = leads && before.role.is_some_and(|role| role != Role::Leader);
            if let Some(index) = before.committed().filter(|_| now.term.is_some()) {
                let event = RaftEvent { index: Some(index), ..event(EventKind::Commit) };
                derived.push((previous.location, EventRecord { event, ..previous.record.clone() }));
            }
            // A leader keeps its committed entries, so its later log must have them too.
            if previous.is_new_leader && leads && is_same_term && now.last_index.is_some() {
                // The last index may trail the other indexes, which the log reaches too.
                let last_index = now.last_index.max(now.committed());
                let event = RaftEvent { last_index, ..event(EventKind::Leader) };
                derived.push((location, EventRecord { event, ..record.clone() }));
            }
        }
        let poll = Poll { location, record: record.clone(), is_new_leader };
        self.previous.insert(record.node, poll);
        Some(derived)
    }
}
