//! Converts openraft's types to Whitewater's events.
//!
//! The trace is `complete`, because each event is written before openraft can tell another node
//! about it. It is `durable`, because votes and snapshots are traced after their fsync.

use std::sync::{Arc, Mutex};

use openraft::EntryPayload;
use whitewater_trace::{Event, Trace};

use crate::types::{Entry, LogId, Progress, Vote};

#[derive(Clone)]
pub struct Tracer {
    trace: Trace,
    id: u64,
    /// The term of the last vote that was traced.
    term: Arc<Mutex<u64>>,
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

fn content(entry: &Entry) -> String {
    format!("{:?}", entry.payload)
}

impl Tracer {
    pub fn new(id: u64) -> std::io::Result<Tracer> {
        Ok(Tracer { trace: Trace::from_env("RAFT_TRACE")?, id, term: Arc::default() })
    }

    pub fn boot(&self, vote: Option<Vote>, last: Option<LogId>, (applied, checksum): Progress) {
        let ((index, last_term), applied) = (position(last.max(applied)), position(applied).0);
        let mut event = Event::boot(term(vote)).last(index, last_term).state_hash(&checksum);
        // A committed vote names the leader, which need not be the node that this one voted for.
        if let Some(vote) = vote.filter(|vote| !vote.committed) {
            event = event.number("vote", vote.leader_id.voted_for);
        }
        self.trace.write(event.number("applied", applied).number("snapshot_index", applied));
    }

    /// openraft saves a vote again as "committed" once its candidate has won. It also saves any
    /// higher vote that it hears of, without granting it, so these events do not claim a comparison
    /// of logs.
    pub fn vote(&self, vote: &Vote, last: Option<LogId>) {
        let (term, candidate) = (vote.leader_id.term, vote.leader_id.voted_for);
        let (index, last_term) = position(last);
        let mut current = self.term.lock().expect("tracing does not panic");
        *current = term;
        self.trace.write(match (vote.committed, candidate == self.id) {
            (false, true) => Event::campaign(term).last(index, last_term),
            (false, false) => Event::vote(term, candidate),
            (true, true) => Event::leader(term).last(index, last_term),
            (true, false) => Event::follower(term),
        });
    }

    /// Adds the voter's last entry to a vote that it granted, unless its term has changed since.
    pub fn granted(&self, vote: &Vote, last: Option<LogId>) {
        let current = self.term.lock().expect("tracing does not panic");
        let (index, last_term) = position(last);
        if *current == vote.leader_id.term {
            self.trace
                .write(Event::vote(*current, vote.leader_id.voted_for).last(index, last_term));
        }
    }

    pub fn append(&self, vote: Option<Vote>, entries: &[Entry]) {
        for entry in entries {
            let event = Event::append(entry.log_id.index, entry.log_id.leader_id.term);
            self.trace.write(event.term(term(vote)).hash(&content(entry)));
        }
    }

    pub fn truncate(&self, vote: Option<Vote>, from: u64) {
        self.trace.write(Event::truncate(from).term(term(vote)));
    }

    pub fn durable(&self, last: Option<LogId>) {
        last.inspect(|_| self.trace.write(at(Event::durable, last)));
    }

    pub fn ack(&self, last: Option<LogId>) {
        last.inspect(|last| self.trace.write(Event::ack(last.index)));
    }

    pub fn commit(&self, vote: Option<Vote>, last: Option<LogId>) {
        self.trace.write(at(Event::commit, last).term(term(vote)));
    }

    pub fn purge(&self, last: LogId) {
        self.trace.write(Event::purge(last.index));
    }

    pub fn apply(&self, entry: &Entry, checksum: u64) {
        let index = entry.log_id.index;
        if let EntryPayload::Membership(members) = &entry.payload {
            self.trace.write(Event::config(index, members.voter_ids()));
        }
        let event = at(Event::apply, Some(entry.log_id)).number("first_index", index);
        self.trace.write(event.hash(&content(entry)).state_hash(&checksum));
    }

    pub fn snapshot_written(&self, (last, checksum): Progress) {
        self.trace.write(at(Event::snapshot_written, last).state_hash(&checksum));
    }

    pub fn snapshot_installed(&self, (last, checksum): Progress) {
        self.trace.write(at(Event::snapshot_installed, last).state_hash(&checksum));
    }
}
