//! Converts a third-party server's events to the changes of role and term that statistics use.
//!
//! Events show every election, however short. Status polls fill in what the events leave out, such
//! as a follower's term. The two arrive with different delays, so a change that leads back to an
//! earlier stage of the same boot is ignored. Of several Raft groups, only the first is shown.

use std::collections::BTreeMap;
use std::path::Path;

use memchr::memmem;
use whitewater_raft::event::{Event, Record, Role};
use whitewater_raft::{Chain, NodeId, Position, Term};

use crate::recording::raft_event::{EventKind, EventRecord};
use crate::store::run_folder::EVENTS;

/// Reads the changes of role and term. The result is empty unless a log or a trace shows leaders.
pub(super) fn read(folder: &Path, remarks: &mut Vec<String>) -> Vec<Record> {
    let mut turns = Turns::default();
    if EVENTS.path(folder).exists() {
        // Most lines of a trace are about entries, and comparing bytes is cheaper than parsing.
        let about_entries = memmem::Finder::new(b"\"index\":");
        EVENTS.each_line(folder, remarks, |line| {
            about_entries.find(line).is_some()
                || serde_json::from_slice(line).map(|record| turns.add(&record)).is_ok()
        });
    }
    // With nothing but election wins, a leader would seem to stay in office forever.
    if turns.shows_leaders && turns.shows_others { turns.records } else { Vec::new() }
}

#[derive(Debug, Default)]
struct Turns {
    records: Vec<Record>,
    nodes: BTreeMap<NodeId, Current>,
    shows_leaders: bool,
    shows_others: bool,
    group: Option<String>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Current {
    boot: u64,
    term: Term,
    role: Role,
    /// When the last change was read.
    since_ns: u64,
}

impl Turns {
    fn add(&mut self, record: &EventRecord) {
        let event = &record.event;
        if event.group.as_ref().is_some_and(|it| self.group.get_or_insert_with(|| it.clone()) != it)
        {
            return;
        }
        let old = self.nodes.get(&record.node).copied().unwrap_or_default();
        let term = event.term.unwrap_or(old.term);
        let is_same_boot = old.boot == record.boot;
        let kept = if is_same_boot && term == old.term { old.role } else { Role::Follower };
        let role = match event.kind {
            EventKind::Status if record.after_ns < old.since_ns => return,
            EventKind::Status | EventKind::Term => event.role.unwrap_or(kept),
            EventKind::PreVote => Role::PreCandidate,
            EventKind::Campaign if kept == Role::Leader => return,
            EventKind::Campaign => Role::Candidate,
            EventKind::Leader => Role::Leader,
            EventKind::Boot | EventKind::Follower => Role::Follower,
            EventKind::Vote => kept,
            _ => return,
        };
        self.shows_others |= event.kind != EventKind::Leader;
        self.shows_leaders |= event.kind == EventKind::Leader;
        if is_same_boot && term < old.term || record.boot < old.boot {
            return;
        }
        let (last, chain) = (Position::default(), Chain::default());
        let turn = match (role, event.peer.filter(|_| event.kind == EventKind::Vote)) {
            (_, Some(candidate)) => Event::Vote { candidate, candidate_last: last, own_last: last },
            _ if is_same_boot && (term, role) == (old.term, old.role) => return,
            (Role::Leader, _) => {
                Event::Leader { votes: event.peers.clone().unwrap_or_default(), last, chain }
            }
            (Role::PreCandidate | Role::Candidate, _) => {
                Event::Campaign { pre_vote: role == Role::PreCandidate, transfer: false }
            }
            _ if is_same_boot && (old.role == Role::Leader || term == old.term) => {
                let cause = event.cause.as_deref().unwrap_or("it became a follower");
                Event::Stepdown { cause: cause.to_owned() }
            }
            _ => Event::Term { old: old.term },
        };
        let EventRecord { node, boot, line: seq, time_ns, .. } = *record;
        self.nodes.insert(node, Current { boot, term, role, since_ns: time_ns });
        self.records.push(Record { node, boot, seq, time_ns, term, role, event: turn });
    }
}
