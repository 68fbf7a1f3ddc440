//! How a node handles messages from a leader (paper sections 5.3 and 7).

use crate::event::Event;
use crate::message::{Body, Conflict, Entry, HardState, Index, Message, NodeId, Position};
use crate::raft::{Follower, Raft, State};

impl Raft {
    /// Handles AppendEntries.
    pub(crate) fn on_append(&mut self, message: Message) {
        if !self.follow(&message) {
            let conflict = Conflict { term: None, first_index: self.log.last().index + 1 };
            let body = Body::AppendReply { result: Err(conflict), round: 0 };
            self.outbox.send(self.reply(&message, body));
            return;
        }
        let (to, request) = (message.from, message.request);
        let Body::Append { prev, entries, commit, round } = message.body else { return };
        let is_heartbeat = entries.is_empty();
        let result = self.take_entries(prev, entries);
        if let Ok(last_in_message) = result {
            // A leader only knows the true commit index once it has committed an entry in its own
            // term.
            let is_known = self.log.term_at(commit) == Some(self.hard_state.term);
            self.has_caught_up |= last_in_message >= commit && is_known;
            let commit = self.rules().follower_commit(self.commit, commit, last_in_message);
            self.set_commit(commit, Vec::new());
        }
        let result = result.map(|last| self.rules().acked(last, self.log.last().index));
        let reply = Message {
            from: self.config.id,
            to,
            term: self.hard_state.term,
            request,
            body: Body::AppendReply { result, round },
        };
        self.acknowledge(reply, is_heartbeat);
    }

    /// Sends the reply to an AppendEntries. A success is held back until the entries are durable.
    ///
    /// Reads wait for heartbeats, so a heartbeat is answered immediately with the current durable
    /// index. Entries that are still being written are acknowledged by the reply to their own
    /// message.
    fn acknowledge(&mut self, mut reply: Message, is_heartbeat: bool) {
        let to = reply.to;
        let durable = self.outbox.durable;
        let Body::AppendReply { result: Ok(matched), .. } = &mut reply.body else {
            self.outbox.send(reply);
            return;
        };
        if is_heartbeat && self.outbox.is_settled() {
            *matched = durable.min(*matched);
        }
        let matched = *matched;
        let is_durable = matched <= durable && self.outbox.is_settled();
        if self.is_new_ack(matched) {
            let ack = Event::Ack { to, matched };
            if is_durable {
                self.emit(ack);
            } else {
                self.outbox.acks_after.push(self.traced(ack));
            }
        }
        if is_durable {
            self.outbox.send(reply);
        } else {
            self.outbox.send_after(reply);
        }
    }

    /// Whether this index is higher than any acknowledged to this leader before.
    fn is_new_ack(&mut self, matched: Index) -> bool {
        let State::Follower(follower) = &mut self.state else { return false };
        let is_new = follower.acked.is_none_or(|acked| acked < matched);
        if is_new {
            follower.acked = Some(matched);
        }
        is_new
    }

    /// Accepts the sender as the leader of the current term. Returns false if it has been deposed.
    fn follow(&mut self, message: &Message) -> bool {
        if message.term != self.hard_state.term || matches!(self.state, State::Leader(_)) {
            return false;
        }
        if matches!(self.state, State::Candidate(_)) {
            self.become_follower(message.term, "another node won the term");
        }
        self.reset_election_timer();
        if let State::Follower(follower) = &mut self.state {
            if follower.leader != Some(message.from) {
                *follower = Follower { leader: Some(message.from), ..Follower::default() };
            }
            follower.silent_ticks = 0;
        }
        let vote = self.rules().vote_after_append(self.hard_state.vote);
        if vote != self.hard_state.vote {
            self.set_hard_state(HardState { vote, ..self.hard_state });
        }
        true
    }

    /// Steps 2 to 4 of the AppendEntries receiver in Figure 2. Returns the last index that the
    /// message proves to match, or the point where the logs diverge.
    fn take_entries(&mut self, prev: Position, entries: Vec<Entry>) -> Result<Index, Conflict> {
        let base = self.log.base();
        let is_consecutive =
            entries.iter().zip(prev.index + 1..).all(|(entry, index)| entry.index == index);
        // Entries covered by the local snapshot are committed, so they match the leader's.
        let covered = usize::try_from(base.index.saturating_sub(prev.index)).unwrap_or(usize::MAX);
        let last_in_message = (prev.index + entries.len() as u64).max(base.index);
        let prev = if covered > 0 { base } else { prev };
        let own = self.log.term_at(prev.index);
        if !is_consecutive || own.is_none() || !self.rules().accepts_append(prev, own) {
            return Err(self.conflict_at(prev.index));
        }
        let mut first_appended = None;
        for entry in entries.into_iter().skip(covered) {
            match self.log.term_at(entry.index) {
                Some(own) if !self.rules().truncates(own, entry.term) => continue,
                Some(_) => self.truncate(entry.index),
                None => {}
            }
            first_appended.get_or_insert(entry.position());
            self.append_entry(entry);
        }
        if let Some(first) = first_appended {
            self.emit_received(first);
        }
        Ok(last_in_message)
    }

    /// Emits an `Append` event once the entries are durable. Consecutive batches are merged into
    /// one event.
    fn emit_received(&mut self, first: Position) {
        let last = self.log.last();
        let chain = self.log.chain_at(last.index).unwrap_or_default();
        let mut event = Event::Append { first, last, chain };
        let term = self.hard_state.term;
        if let Some(before) = self.outbox.events_after.last()
            && before.term == term
            && let Event::Append { first: earlier, last: end, .. } = before.event
            && end.index + 1 == first.index
        {
            self.outbox.events_after.pop();
            event = Event::Append { first: earlier, last, chain };
        }
        self.emit_after(event);
        if self.memberships.current_index() >= first.index {
            self.emit_membership(true);
        }
    }

    /// Emits the active membership, after the entries that set it.
    pub(crate) fn emit_membership(&mut self, after_persist: bool) {
        let index = self.memberships.current_index();
        let event = Event::Config { index, membership: self.membership().clone() };
        if after_persist {
            self.emit_after(event);
        } else {
            self.emit(event);
        }
    }

    /// Removes the entries from index `from` onward.
    pub(crate) fn truncate(&mut self, from: Index) {
        let old_last = self.log.last();
        self.emit_after(Event::Truncate { from, old_last });
        self.log.truncate(from);
        self.outbox.truncate(from);
        self.commit = self.commit.min(from - 1);
        if self.memberships.truncate(from) {
            self.emit_membership(true);
        }
    }

    fn conflict_at(&self, index: Index) -> Conflict {
        match self.log.term_at(index) {
            Some(term) if index > self.log.base().index => {
                let first_index = self.log.run_start(index).unwrap_or(index);
                Conflict { term: Some(term), first_index }
            }
            Some(_) => Conflict { term: None, first_index: index },
            None => Conflict { term: None, first_index: self.log.last().index + 1 },
        }
    }

    /// Handles InstallSnapshot (Figure 13) once all of its data has arrived.
    pub(crate) fn on_snapshot(&mut self, message: Message) {
        let Body::Snapshot { meta, round } = &message.body else { return };
        let (meta, round) = (meta.clone(), *round);
        if !self.follow(&message) {
            let body = Body::SnapshotReply { matched: 0, round: 0 };
            self.outbox.send(self.reply(&message, body));
            return;
        }
        let index = meta.last.index;
        let matched = if !self.rules().installs_snapshot(index, self.commit) {
            // The snapshot is outdated. Committed entries are the same on every node.
            self.commit.min(self.outbox.durable)
        } else if index > self.commit && self.log.term_at(index) == Some(meta.last.term) {
            // The log already has these entries, and only the commit index was behind.
            self.set_commit(index, Vec::new());
            index
        } else {
            self.install_snapshot(&meta);
            self.emit_membership(true);
            index
        };
        let reply = self.reply(&message, Body::SnapshotReply { matched, round });
        self.outbox.send_after(reply);
    }

    /// Handles TimeoutNow, with which the leader transfers leadership (thesis 3.10).
    pub(crate) fn on_timeout_now(&mut self, message: &Message) {
        let reply = self.reply(message, Body::TimeoutNowReply);
        self.outbox.send(reply);
        let is_from_leader = message.term == self.hard_state.term
            && self.leader() == Some(message.from)
            && message.from != self.config.id;
        if is_from_leader {
            self.campaign_for_transfer();
        }
    }

    /// Whether a leader's lease forbids voting (thesis 4.2.3). That is the case if this node is the
    /// leader, or heard from one within the minimum election timeout. With lease reads, a restarted
    /// node also honours a lease that it may have granted before the restart.
    pub(crate) fn is_within_lease(&self) -> bool {
        match &self.state {
            State::Follower(follower) => {
                (follower.leader.is_some() || follower.may_have_promised)
                    && follower.silent_ticks < self.config.election_timeout_ticks_min
            }
            State::Candidate(_) => false,
            State::Leader(_) => true,
        }
    }

    /// The current leader, if it is another node.
    pub(crate) fn known_leader(&self) -> Option<NodeId> {
        self.leader().filter(|leader| *leader != self.config.id)
    }
}
