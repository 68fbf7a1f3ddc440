//! Testing: converts openraft's types to Whitewater's events.
//!
//! The trace is `complete`, because each event is written before another node can learn of it. It is
//! `durable`, because votes and snapshots are traced after their sync.

use openraft::EntryPayload;
use whitewater_trace::{Event, Trace};

use crate::log::Contents;
use crate::machine::State;
use crate::{Entry, LogId, Vote};

#[derive(Clone)]
pub struct Tracer {
    trace: Trace,
    id: u64,
}

fn term(vote: Option<Vote>) -> u64 {
    vote.map_or(0, |vote| vote.leader_id.term)
}

fn position(id: Option<LogId>) -> (u64, u64) {
    id.map_or((0, 0), |id| (id.index, id.leader_id.term))
}

/// An event about an entry.
fn at(event: fn(u64) -> Event, id: Option<LogId>) -> Event {
    let (index, term) = position(id);
    event(index).entry_term(term)
}

impl Tracer {
    pub fn new(id: u64) -> std::io::Result<Tracer> {
        Ok(Tracer { trace: Trace::from_env("RAFT_TRACE")?, id })
    }

    pub fn boot(&self, log: &Contents, state: &State) {
        let (index, last_term) = position(log.last().max(state.applied));
        let applied = position(state.applied).0;
        let event = Event::boot(term(log.vote)).last(index, last_term).state_hash(&state.hash);
        self.trace.write(event.number("applied", applied).number("snapshot_index", applied));
    }

    /// openraft saves a vote again as "committed" once its candidate has won. It also saves any higher vote that it
    /// hears of, without granting it, so a `vote` here does not claim that the logs were compared.
    pub fn vote(&self, vote: &Vote, last: Option<LogId>) {
        let (term, candidate) = (vote.leader_id.term, vote.leader_id.node_id);
        let (index, last_term) = position(last);
        self.trace.write(match (vote.committed, candidate == self.id) {
            (false, true) => Event::campaign(term).last(index, last_term),
            (false, false) => Event::vote(term, candidate),
            (true, true) => Event::leader(term).last(index, last_term),
            (true, false) => Event::follower(term),
        });
    }

    pub fn append(&self, vote: Option<Vote>, entries: &[Entry]) {
        for Entry { log_id, .. } in entries {
            self.trace.write(Event::append(log_id.index, log_id.leader_id.term).term(term(vote)));
        }
    }

    pub fn truncate(&self, vote: Option<Vote>, first: u64) {
        self.trace.write(Event::truncate(first).term(term(vote)));
    }

    /// Call it just before the flush is reported to openraft.
    pub fn durable(&self, last: Option<LogId>) {
        if let Some(id) = last {
            self.trace.write(at(Event::durable, last));
            self.trace.write(Event::ack(id.index));
        }
    }

    pub fn commit(&self, vote: Option<Vote>, last: Option<LogId>) {
        self.trace.write(at(Event::commit, last).term(term(vote)));
    }

    pub fn purge(&self, last: LogId) {
        self.trace.write(Event::purge(last.index));
    }

    pub fn apply(&self, entry: &Entry, state_hash: u32) {
        let index = entry.log_id.index;
        if let EntryPayload::Membership(members) = &entry.payload {
            let mut voters = members.get_joint_config().iter().rev().cloned();
            let event = Event::config(index, voters.next().unwrap_or_default());
            self.trace.write(event.nodes("old_voters", voters.next().unwrap_or_default()));
        }
        let event = at(Event::apply, Some(entry.log_id)).number("first_index", index);
        self.trace.write(event.hash(&entry.log_id.to_string()).state_hash(&state_hash));
    }

    pub fn snapshot_written(&self, last: Option<LogId>, state_hash: u32) {
        self.trace.write(at(Event::snapshot_written, last).state_hash(&state_hash));
    }

    pub fn snapshot_installed(&self, last: Option<LogId>, state_hash: u32) {
        self.trace.write(at(Event::snapshot_installed, last).state_hash(&state_hash));
    }
}
