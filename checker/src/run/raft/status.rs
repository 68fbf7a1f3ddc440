//! Derives events from status polls, whose fields may have been read at different times.
//!
//! A value is trusted only in relation to the next poll of the same boot. Everything in that poll
//! was read later, so its term is an upper bound, and a vote that both polls report belongs to the
//! term that both report.

use std::collections::BTreeMap;

use whitewater_raft::NodeId;
use whitewater_raft::event::Role;

use super::finding::LineLocation;
use crate::recording::raft_event::{EventKind, EventRecord, RaftEvent};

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
    /// Whether an earlier poll had the same term and vote.
    repeats_vote: bool,
}

impl StatusPairs {
    /// Returns the events that a poll proves together with the previous one. Returns `None` if the
    /// two overlap in time, because their order is then unknown.
    pub(super) fn derive(
        &mut self,
        location: LineLocation,
        record: &EventRecord,
    ) -> Option<Vec<(LineLocation, EventRecord)>> {
        let previous = self.previous.get(&record.node).filter(|it| it.record.boot == record.boot);
        let (now, mut derived) = (&record.event, Vec::new());
        let (mut is_new_leader, mut repeats_vote) = (false, false);
        if let Some(previous) = previous {
            if previous.record.time_ns > record.after_ns {
                return None;
            }
            let before = &previous.record.event;
            let event = |kind| RaftEvent { term: now.term, ..RaftEvent::new(kind) };
            let is_same_term = now.term.is_some() && now.term == before.term;
            let leads = now.role == Some(Role::Leader);
            is_new_leader = leads && before.role.is_some_and(|role| role != Role::Leader);
            repeats_vote = is_same_term && now.vote == before.vote;
            let mut add = |location, event| {
                derived.push((location, EventRecord { event, ..record.clone() }));
            };
            if let Some(index) = before.committed().filter(|_| now.term.is_some()) {
                add(
                    previous.location,
                    RaftEvent { index: Some(index), ..event(EventKind::Commit) },
                );
            }
            if repeats_vote && !previous.repeats_vote && now.vote.is_some_and(|vote| vote > 0) {
                add(location, RaftEvent { peer: now.vote, ..event(EventKind::Vote) });
            }
            // A leader keeps its committed entries, so its later log must have them too.
            if previous.is_new_leader && leads && is_same_term && now.last_index.is_some() {
                let last_index = now.last_index.max(now.snapshot_index);
                add(location, RaftEvent { last_index, ..event(EventKind::Leader) });
            }
        }
        let poll = Poll { location, record: record.clone(), is_new_leader, repeats_vote };
        self.previous.insert(record.node, poll);
        Some(derived)
    }
}
