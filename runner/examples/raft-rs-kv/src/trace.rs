//! Testing: converts what raft-rs shows in a `Ready` to Whitewater's events.
//!
//! The trace is `complete`, because each event is written before another node can learn of it. It is
//! `durable`, because a line names a term, a vote or a snapshot only once that is on disk.

use raft::StateRole;
use raft::prelude::{ConfState, Entry, Message, MessageType, Raft};
use whitewater_trace::{Event, Trace};

use crate::state::State;
use crate::store::Store;

pub struct Tracer {
    trace: Trace,
    /// The latest values that were traced.
    campaigned: u64,
    led: u64,
    committed: u64,
}

fn with_members(event: Event, members: &ConfState) -> Event {
    event
        .nodes("old_voters", members.voters_outgoing.clone())
        .nodes("learners", members.learners.clone())
}

fn of_snapshot(event: fn(u64) -> Event, store: &Store, state: &State) -> Event {
    let meta = store.snapshot.get_metadata();
    event(meta.index).entry_term(meta.term).state_hash(&state.hash)
}

impl Tracer {
    pub fn boot(store: &Store, state: &State) -> std::io::Result<Tracer> {
        let (trace, saved) = (Trace::from_env("RAFT_TRACE")?, &store.hard_state);
        let event = Event::boot(saved.term)
            .voted_for((saved.vote != 0).then_some(saved.vote))
            .last(store.last().index, store.last().term)
            .number("applied", state.applied)
            .number("snapshot_index", state.applied)
            .state_hash(&state.hash)
            .nodes("voters", store.members().voters.clone());
        trace.write(with_members(event, store.members()));
        Ok(Tracer { trace, campaigned: 0, led: 0, committed: saved.commit })
    }

    pub fn sending(&mut self, message: &Message) {
        self.trace.write(match message.msg_type {
            MessageType::MsgRequestVote if message.term > self.campaigned => {
                self.campaigned = message.term;
                Event::campaign(message.term).last(message.index, message.log_term)
            }
            MessageType::MsgRequestVoteResponse if !message.reject => {
                Event::vote(message.term, message.to)
            }
            MessageType::MsgAppendResponse if !message.reject => Event::ack(message.index),
            MessageType::MsgSnapshot => Event::snapshot_sent(message.to),
            _ => return,
        });
    }

    /// Call it before the entries are stored or sent.
    pub fn appending(&mut self, raft: &Raft<Store>, entries: &[Entry]) {
        let last = raft.store().last();
        // The only voter becomes leader before its term is on disk.
        let is_saved = raft.store().hard_state.term == raft.term;
        let with_term = |event: Event| if is_saved { event.term(raft.term) } else { event };
        if raft.state == StateRole::Leader && raft.term > self.led && is_saved {
            self.led = raft.term;
            self.trace.write(Event::leader(raft.term).last(last.index, last.term));
        }
        if let Some(first) = entries.first().filter(|first| first.index <= last.index) {
            self.trace.write(with_term(Event::truncate(first.index)));
        }
        for entry in entries {
            self.trace.write(with_term(Event::append(entry.index, entry.term).hash(&entry.data)));
        }
    }

    pub fn stored(&mut self, store: &Store, entries: &[Entry]) {
        if let Some(last) = entries.last() {
            self.trace.write(Event::durable(last.index).entry_term(last.term));
        }
        let saved = &store.hard_state;
        if saved.commit > self.committed {
            self.committed = saved.commit;
            self.trace.write(Event::commit(saved.commit).term(saved.term));
        }
    }

    pub fn applied(&self, entry: &Entry, members: Option<&ConfState>, state: &State) {
        if let Some(members) = members {
            self.trace
                .write(with_members(Event::config(entry.index, members.voters.clone()), members));
        }
        let event =
            Event::apply(entry.index).entry_term(entry.term).number("first_index", entry.index);
        self.trace.write(event.hash(&entry.data).state_hash(&state.hash));
    }

    pub fn snapshot_written(&self, store: &Store, state: &State, base: u64) {
        self.trace.write(of_snapshot(Event::snapshot_written, store, state));
        self.trace.write(Event::purge(base));
    }

    pub fn snapshot_installed(&self, store: &Store, state: &State) {
        self.trace.write(of_snapshot(Event::snapshot_installed, store, state));
    }
}
