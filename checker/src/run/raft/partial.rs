//! Tracks the state of a node through the incomplete events of a third-party server.
//!
//! Without guarantees, the tracked term and indexes are lower bounds that hold within one boot. If
//! the source is durable, what was on disk also carries over to the next boot. If it is complete,
//! a boot is *whole* until a line is lost, and only then does the absence of an event mean
//! anything.

use std::collections::BTreeSet;
use std::mem::take;

use whitewater_raft::{HardState, Index, Membership, NodeId, Position, Term};

use super::finding::Evidence;
use super::log_terms::LogTerms;
use super::node::{Candidacy, Logged, Node, Nodes, ProcessSpan, Wipe};
use crate::recording::raft_event::{EventKind, EventRecord, RaftEvent};

impl Nodes {
    /// Notes that a node may have forgotten anything that it knew at this time.
    pub(super) fn wipe(&mut self, node: NodeId, at_ns: u64) {
        // The lines of the latest election may not have been read yet. If there was no line at all,
        // the terms so far are unknown.
        let term =
            if self.highest_term == 0 { Term::MAX } else { self.highest_term.saturating_add(1) };
        let node = self.nodes.entry(node).or_default();
        node.restart(0, false);
        node.wipe = Some(Wipe { term, at_ns });
    }

    /// Notes restarts, and completes a `leader` event from its campaign. Call it before the checks
    /// see the record. `has_lost_lines` says that an earlier line of its boot may be missing.
    pub(super) fn prepare(&mut self, record: &mut EventRecord, has_lost_lines: bool) {
        let node = self.nodes.entry(record.node).or_default();
        let event = &mut record.event;
        if node.boot != record.boot {
            node.restart(record.boot, self.is_durable);
            node.is_whole = self.is_complete;
        }
        if has_lost_lines {
            (node.is_whole, node.log) = (false, LogTerms::default());
        }
        if event.kind == EventKind::Leader {
            let lists_votes = self.seen.provides(record.source, EventKind::VoteReceived, &[]);
            node.complete_election(event, lists_votes);
        }
        self.seen.observe(record);
    }

    pub(super) fn take_partial(&mut self, record: &EventRecord, by: Evidence) {
        let event = &record.event;
        if let Some(members) = event.membership().filter(|it| !it.voters.is_empty())
            && let Some(index) = event.index.or(event.last_index)
        {
            let is_later =
                |(from, _, known): &(Index, u64, Membership)| *from < index && *known != members;
            self.voters_max = self.voters_max.max(members.voters.len());
            if self.known_members.last().is_none_or(is_later) {
                self.known_members.push((index, by.at_ns, members));
            }
        }
        self.highest_term = self.highest_term.max(event.term.unwrap_or(0));
        let traces_every_entry = self.has(EventKind::Apply, &["first_index"]);
        let node = self.nodes.entry(record.node).or_default();
        node.take_term(record, by);
        node.take_election(record, by);
        node.take_entries(event, by);
        node.take_progress(event, by, self.is_durable);
        if event.kind == EventKind::Boot {
            node.take_recovered_state(event, by);
            node.follows_applied = traces_every_entry && event.applied.is_some();
        }
    }

    /// The membership of a log that reaches `index`, if it cannot have been changing at this time.
    ///
    /// A trace of the storage layer shows a change only once it is applied, while quorums change
    /// earlier. So it can be compared with quorums only between changes, whose times are known only
    /// if a fault has made them.
    pub(super) fn settled_members(&self, index: Index, at_ns: u64) -> Option<&Membership> {
        let doubts = &self.membership_in_doubt;
        let is_in_doubt = |at_ns| {
            doubts.get(doubts.partition_point(|it| it.1 <= at_ns)).is_some_and(|it| it.0 <= at_ns)
        };
        let next = self.known_members.partition_point(|(from, ..)| *from <= index);
        let is_next_planned = self
            .known_members
            .get(next)
            .is_none_or(|(_, next_ns, _)| *next_ns > at_ns && is_in_doubt(*next_ns));
        let (.., members) = self.known_members[..next].last()?;
        // Every fault restores all voters, so a membership with fewer is from a node that lagged.
        let is_whole = doubts.is_empty()
            || members.voters_outgoing.is_empty() && members.voters.len() == self.voters_max;
        (is_next_planned && is_whole && !is_in_doubt(at_ns)).then_some(members)
    }
}

impl Node {
    /// Whether the node may have lost its data since it voted or campaigned in this term.
    pub(super) fn may_have_forgotten(&self, term: Term) -> bool {
        self.wipe.is_some_and(|it| term <= it.term)
    }

    /// Whether the node may have lost its data after this time.
    pub(super) fn was_wiped_after(&self, at_ns: u64) -> bool {
        self.wipe.is_some_and(|it| at_ns <= it.at_ns)
    }

    fn restart(&mut self, boot: u64, keeps_disk: bool) {
        let old = take(self);
        let (wipe, processes) = (old.wipe, old.processes);
        *self = Node { boot, wipe, processes, ..Node::default() };
        if keeps_disk {
            (self.term, self.vote) = (old.term, old.vote);
            (self.durable, self.snapshot) = (old.durable, old.snapshot);
        }
    }

    fn complete_election(&self, event: &mut RaftEvent, lists_votes: bool) {
        let is_own = |it: &&Candidacy| event.term.map_or(self.is_whole, |term| term == it.term);
        let Some(candidacy) = self.candidacy.as_ref().filter(is_own) else { return };
        event.term = Some(candidacy.term);
        // A candidate's log does not change until it wins or loses.
        if let Some(last) = candidacy.last.filter(|_| event.last_index.is_none()) {
            (event.last_index, event.last_term) = (Some(last.index), Some(last.term));
        }
        if self.is_whole && lists_votes && event.peers.is_none() && event.vote_count.is_none() {
            event.peers = candidacy.voters.as_ref().map(|it| it.iter().copied().collect());
        }
    }

    fn take_term(&mut self, record: &EventRecord, by: Evidence) {
        let term = record.event.term;
        if let Some(term) = term.filter(|term| *term != self.term.value) {
            self.vote = Logged { value: HardState { term, vote: None }, by };
            (self.leads, self.candidacy) = (false, None);
        }
        self.term = term.map_or(self.term, |value| Logged { value, by });
        if !self.is_whole {
            return;
        }
        let at_ns = record.after_ns;
        match (self.processes.last_mut().filter(|_| self.has_span), term) {
            (Some(span), _) => {
                span.last_ns = span.last_ns.max(at_ns);
                span.last_term = span.last_term.max(self.term.value);
            }
            (None, Some(term)) => {
                self.has_span = true;
                self.processes.push(ProcessSpan::new(at_ns, term));
            }
            (None, None) => {}
        }
    }

    fn take_election(&mut self, record: &EventRecord, by: Evidence) {
        let event = &record.event;
        let voted =
            |term: Term, vote: Option<NodeId>| Logged { value: HardState { term, vote }, by };
        match (event.kind, event.term) {
            (EventKind::Vote, Some(term)) => self.vote = voted(term, event.peer),
            (EventKind::Campaign, Some(term)) => {
                self.vote = voted(term, Some(record.node));
                let voters = Some(BTreeSet::from([record.node]));
                let new = Candidacy { term, after_ns: record.after_ns, last: None, voters };
                let candidacy = self.candidacy.get_or_insert(new);
                candidacy.last = candidacy.last.or(event.last());
            }
            (EventKind::VoteReceived, Some(_)) => {
                let Some(candidacy) = &mut self.candidacy else { return };
                match (&mut candidacy.voters, event.peer) {
                    (Some(voters), Some(voter)) => drop(voters.insert(voter)),
                    _ => candidacy.voters = None,
                }
            }
            (EventKind::Leader, Some(term)) => {
                match event.last().filter(|_| self.is_whole) {
                    Some(last) => self.log.ends(last, 0),
                    None => self.log = LogTerms::default(),
                }
                // Without its last entry, all entries count as inherited from earlier terms.
                let unknown = Position { index: Index::MAX, term };
                self.begin_leadership(term, event.last().unwrap_or(unknown), by);
            }
            (EventKind::Boot | EventKind::Follower | EventKind::PreVote, _) => {
                (self.leads, self.candidacy) = (false, None);
            }
            // A snapshot brings its own membership, for which a server may log no `config`.
            (EventKind::Config | EventKind::SnapshotInstalled, _) => {
                self.membership = event.membership().unwrap_or_default()
            }
            _ => {}
        }
    }

    fn take_entries(&mut self, event: &RaftEvent, by: Evidence) {
        let Some(index) = event.index else { return };
        match event.kind {
            EventKind::Append => {
                let from = event.first_index.unwrap_or(index);
                self.remove_from(from, by);
                if let Some(last) = event.entry().filter(|_| self.is_whole) {
                    self.log.append(event.first().unwrap_or(last), last);
                }
            }
            EventKind::Truncate => self.remove_from(index, by),
            EventKind::Durable => {
                let term = event.entry_term.or(self.log.term_at(index)).unwrap_or(0);
                self.durable = Logged { value: Position { index, term }, by };
                self.durable_high = self.durable_high.max(Some(index));
            }
            EventKind::Purge if index >= self.log.last().index => self.log = LogTerms::default(),
            _ => {}
        }
    }

    fn remove_from(&mut self, from: Index, by: Evidence) {
        self.log.cut(from);
        if self.durable.value.index >= from {
            let index = from.saturating_sub(1);
            let term = self.log.term_at(index).unwrap_or(0);
            self.durable = Logged { value: Position { index, term }, by };
        }
    }

    /// Tracks the commit index, the applied index and snapshots.
    fn take_progress(&mut self, event: &RaftEvent, by: Evidence, is_durable: bool) {
        let logged = |value| Logged { value, by };
        match (event.kind, event.index) {
            (EventKind::Commit, Some(index)) => self.commit = logged(index),
            (EventKind::Apply, Some(index)) => {
                (self.applied, self.follows_applied) = (logged(index), event.first_index.is_some());
            }
            (EventKind::SnapshotWritten, Some(index)) => {
                self.knows_snapshot = true;
                self.take_snapshot(logged(index));
            }
            (EventKind::SnapshotInstalled, index) => {
                (self.log, self.durable) = Default::default();
                self.durable_high = self.durable_high.zip(index).map(|(high, new)| high.max(new));
                // A line that is written early comes before the last entries of the old state.
                self.follows_applied &= is_durable && index.is_some();
                self.knows_snapshot &= index.is_some();
                let Some(index) = index else { return };
                self.take_snapshot(logged(index));
                if is_durable {
                    self.applied = logged(index);
                }
            }
            (EventKind::Status, _) => {
                self.commit = event.commit.map_or(self.commit, logged);
                self.applied = event.applied.map_or(self.applied, logged);
                self.snapshot = event.snapshot_index.map_or(self.snapshot, logged);
            }
            _ => {}
        }
        // A node may apply a committed entry before its own log has it.
        if matches!(event.kind, EventKind::Commit | EventKind::Apply)
            && let Some(entry) = event.entry()
            && self.log.term_at(entry.index) == Some(entry.term)
            && entry.index > self.kept.value
        {
            self.kept = logged(entry.index);
        }
    }

    fn take_snapshot(&mut self, snapshot: Logged<Index>) {
        if snapshot.value >= self.snapshot.value {
            self.snapshot = snapshot;
        }
    }

    fn take_recovered_state(&mut self, event: &RaftEvent, by: Evidence) {
        let logged = |value: Option<Index>| Logged { value: value.unwrap_or(0), by };
        (self.commit, self.applied) = (logged(event.commit), logged(event.applied));
        self.kept = logged(event.commit.min(event.last_index));
        self.snapshot = logged(event.snapshot_index);
        self.knows_snapshot = event.snapshot_index.is_some();
        self.durable = Logged { value: event.last().unwrap_or_default(), by };
        self.durable_high = event.last_index;
        if let Some(last) = event.last().filter(|_| self.is_whole) {
            self.log.ends(last, 0);
        }
        if let Some((term, vote)) = event.term.zip(event.vote) {
            self.vote = Logged { value: HardState { term, vote: (vote > 0).then_some(vote) }, by };
        }
        if let Some(membership) = event.membership() {
            self.membership = membership;
        }
    }
}
