//! Converts the bundled server's trace records to events.

use whitewater_raft::event::{Event, Record};
use whitewater_raft::{Chain, Membership, Position};

use super::event::{EventRecord, RaftEvent, Source};
use super::kind::EventKind;

impl From<&Record> for EventRecord {
    fn from(record: &Record) -> EventRecord {
        let mut event = RaftEvent::new(kind(&record.event));
        (event.term, event.role) = (Some(record.term), Some(record.role));
        event.copy_node_state(&record.event);
        event.copy_entries(&record.event);
        let Record { node, boot, seq, time_ns, .. } = *record;
        EventRecord::new((node, boot), (Source::Bundled, seq), (time_ns, time_ns), event)
    }
}

fn kind(event: &Event) -> EventKind {
    match event {
        Event::Boot { .. } => EventKind::Boot,
        Event::Term { .. } => EventKind::Term,
        Event::Vote { .. } => EventKind::Vote,
        Event::Campaign { pre_vote: true, .. } => EventKind::PreVote,
        Event::Campaign { .. } => EventKind::Campaign,
        Event::Leader { .. } => EventKind::Leader,
        Event::Stepdown { .. } => EventKind::Follower,
        Event::Append { .. } => EventKind::Append,
        Event::Truncate { .. } => EventKind::Truncate,
        Event::Durable { .. } => EventKind::Durable,
        Event::Ack { .. } => EventKind::Ack,
        Event::Commit { .. } => EventKind::Commit,
        Event::Apply { .. } => EventKind::Apply,
        Event::SnapshotWritten { .. } => EventKind::SnapshotWritten,
        Event::SnapshotInstalled { .. } => EventKind::SnapshotInstalled,
        Event::SnapshotSent { .. } => EventKind::SnapshotSent,
        Event::Purge { .. } => EventKind::Purge,
        Event::Config { .. } => EventKind::Config,
        Event::ReadBegun { .. } => EventKind::ReadBegun,
        Event::Read { .. } => EventKind::Read,
        Event::Command { .. } => EventKind::Command,
    }
}

impl RaftEvent {
    /// Copies the fields of the events about boots, elections, membership and clients.
    fn copy_node_state(&mut self, event: &Event) {
        match event {
            Event::Boot {
                hard_state,
                snapshot,
                last,
                chain,
                applied,
                state_hash,
                membership,
                ..
            } => {
                (self.vote_term, self.vote) = (Some(hard_state.term), hard_state.vote.or(Some(0)));
                self.snapshot_index = Some(snapshot.index);
                self.snapshot_term = Some(snapshot.term);
                (self.applied, self.state_hash) = (Some(*applied), Some(*state_hash));
                self.set_last(*last, Some(*chain));
                self.set_members(membership);
            }
            Event::Vote { candidate, candidate_last, own_last } => {
                self.peer = Some(*candidate);
                self.candidate_index = Some(candidate_last.index);
                self.candidate_term = Some(candidate_last.term);
                self.set_last(*own_last, None);
            }
            Event::Campaign { transfer, .. } => self.transfer = Some(*transfer),
            Event::Leader { votes, last, chain } => {
                self.peers = Some(votes.clone());
                self.set_last(*last, Some(*chain));
            }
            Event::Stepdown { cause } => self.cause = Some(cause.clone()),
            Event::Config { index, membership } => {
                self.index = Some(*index);
                self.set_members(membership);
            }
            Event::ReadBegun { round, index } => {
                (self.round, self.index) = (Some(*round), Some(*index));
            }
            Event::Read { round, index, applied, confirmed } => {
                (self.round, self.index) = (Some(*round), Some(*index));
                (self.applied, self.peers) = (Some(*applied), Some(confirmed.clone()));
            }
            Event::Command { index, session, sequence, fresh, refused } => {
                (self.index, self.command) = (Some(*index), Some((*session, *sequence)));
                (self.duplicate, self.refused) = (Some(!fresh), Some(*refused));
            }
            _ => {}
        }
    }

    /// Copies the fields of the events about log entries and snapshots.
    fn copy_entries(&mut self, event: &Event) {
        match event {
            Event::Append { first, last, chain } => {
                (self.first_index, self.first_term) = (Some(first.index), Some(first.term));
                self.set_entry(*last, Some(*chain));
            }
            Event::Truncate { from, old_last } => {
                self.index = Some(*from);
                self.set_last(*old_last, None);
            }
            Event::Durable { last, chain } => self.set_entry(*last, Some(*chain)),
            Event::Ack { to, matched } => (self.peer, self.index) = (Some(*to), Some(*matched)),
            Event::Commit { to, chain, matched } => {
                self.matched = (!matched.is_empty()).then(|| matched.clone());
                self.set_entry(*to, Some(*chain));
            }
            Event::Apply { from, to, chain, state_hash } => {
                (self.first_index, self.state_hash) = (Some(*from), *state_hash);
                self.set_entry(*to, Some(*chain));
            }
            Event::SnapshotWritten { last, chain, state_hash } => {
                self.state_hash = Some(*state_hash);
                self.set_entry(*last, Some(*chain));
            }
            Event::SnapshotInstalled { last, chain, state_hash, applied_before } => {
                (self.state_hash, self.applied) = (Some(*state_hash), Some(*applied_before));
                self.set_entry(*last, Some(*chain));
            }
            Event::SnapshotSent { to, last } => {
                self.peer = Some(*to);
                self.set_entry(*last, None);
            }
            Event::Purge { to } => self.index = Some(*to),
            _ => {}
        }
    }

    fn set_entry(&mut self, entry: Position, chain: Option<Chain>) {
        (self.index, self.entry_term, self.chain) = (Some(entry.index), Some(entry.term), chain);
    }

    fn set_last(&mut self, last: Position, chain: Option<Chain>) {
        (self.last_index, self.last_term, self.chain) = (Some(last.index), Some(last.term), chain);
    }

    fn set_members(&mut self, membership: &Membership) {
        self.voters = Some(membership.voters.iter().copied().collect());
        self.old_voters = Some(membership.voters_outgoing.iter().copied().collect());
        self.learners = Some(membership.learners.iter().copied().collect());
    }
}

impl EventRecord {
    /// Whether the bundled server boots with an empty disk and no membership. That means an
    /// operator started it to join the cluster, replacing the node that had its ID. A node that
    /// lost its disk by accident boots with a membership, and is still expected to have its data.
    pub(crate) fn joins(&self) -> bool {
        let event = &self.event;
        let is_empty = || {
            let numbers = [event.vote_term, event.vote, event.snapshot_index, event.last_index];
            numbers == [Some(0); 4] && event.membership() == Some(Membership::default())
        };
        event.kind == EventKind::Boot && self.source == Source::Bundled && is_empty()
    }
}
