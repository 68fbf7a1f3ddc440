//! Leadership transfer (thesis 3.10), membership changes (paper section 6, thesis chapter 4), and
//! sending snapshots (section 7).

use crate::driver::{MembershipChange, Refused};
use crate::message::{Body, Index, Membership, Message, NodeId, Payload, Position, SnapshotMeta};
use crate::progress::Mode;
use crate::raft::{Raft, State, Transfer};

impl Raft {
    /// Starts transferring leadership to `target`, or to the most up-to-date voter, and returns the
    /// target. Proposals are rejected until the transfer completes, or is aborted after an election
    /// timeout.
    ///
    /// # Errors
    /// Fails if this node is not the leader, a transfer is in progress, or the target is not
    /// another voter.
    pub fn transfer_leadership(&mut self, target: Option<NodeId>) -> Result<NodeId, Refused> {
        self.check_may_append()?;
        let target = target.or_else(|| self.furthest_peer()).ok_or(Refused::Membership)?;
        if target == self.config.id || !self.membership().voters.contains(&target) {
            return Err(Refused::Membership);
        }
        if let State::Leader(leader) = &mut self.state {
            leader.has_transferred = true;
            leader.transfer = Some(Transfer { target, elapsed_ticks: 0, timeout_now_sent: false });
        }
        self.advance_transfer();
        Ok(target)
    }

    /// Sends TimeoutNow to the target once it has the whole log.
    pub(crate) fn advance_transfer(&mut self) {
        let last = self.log.last().index;
        let State::Leader(leader) = &mut self.state else { return };
        let Some(transfer) = &mut leader.transfer else { return };
        let target = transfer.target;
        let is_level = leader.peers.get(&target).is_some_and(|peer| peer.matched >= last);
        if is_level && !transfer.timeout_now_sent {
            transfer.timeout_now_sent = true;
            let message = self.request(target, self.hard_state.term, Body::TimeoutNow);
            self.outbox.send(message);
        }
    }

    /// The responsive voter with the highest match index.
    fn furthest_peer(&self) -> Option<NodeId> {
        let State::Leader(leader) = &self.state else { return None };
        let lost_ticks = self.config.election_timeout_ticks_max;
        let voters = &self.membership().voters;
        leader
            .peers
            .iter()
            .filter(|(id, progress)| voters.contains(id) && progress.silent_ticks < lost_ticks)
            .max_by_key(|(id, progress)| (progress.matched, std::cmp::Reverse(**id)))
            .map(|(id, _)| *id)
    }

    /// Starts a membership change. If the voters change, the cluster enters joint consensus
    /// (section 6), and the leader leaves it automatically once the joint entry is committed.
    ///
    /// # Errors
    /// Fails if this node is not the leader or is transferring leadership, if another change is in
    /// progress, if the leader has not committed an entry in its term, or if the change is invalid.
    /// A learner that is far behind or unresponsive cannot be promoted (thesis 4.2.1).
    pub fn change_membership(&mut self, change: MembershipChange) -> Result<Position, Refused> {
        let next = self.membership_after(change)?;
        Ok(self.append_membership(Payload::Membership(next)))
    }

    /// Returns the membership that [`Raft::change_membership`] would produce now. Proposals made in
    /// between do not affect it.
    ///
    /// # Errors
    /// Fails if the change would be rejected.
    pub fn membership_after(&self, change: MembershipChange) -> Result<Membership, Refused> {
        self.check_may_append()?;
        let has_committed = self.log.term_at(self.commit) == Some(self.hard_state.term);
        let is_settled = !self.membership().is_joint()
            && self.rules().changes_membership(self.memberships.current_index(), self.commit);
        if !has_committed || !is_settled {
            return Err(Refused::Membership);
        }
        if self.is_far_behind(change) {
            return Err(Refused::Behind);
        }
        self.membership().changed(change).ok_or(Refused::Membership)
    }

    /// Whether the learner to promote is unresponsive, lacks the entry that added it, or is more
    /// than one AppendEntries behind. The cluster may need its vote to commit the promotion itself.
    fn is_far_behind(&self, change: MembershipChange) -> bool {
        let (State::Leader(leader), MembershipChange::Promote(id)) = (&self.state, change) else {
            return false;
        };
        let slack = self.config.append_entries_max as u64;
        let (known_from, lost_ticks) =
            (self.memberships.current_index(), self.config.election_timeout_ticks_max);
        leader.peers.get(&id).is_some_and(|peer| {
            let is_silent = peer.silent_ticks >= lost_ticks;
            is_silent || peer.matched < known_from || peer.matched + slack < self.commit
        })
    }

    fn append_membership(&mut self, payload: Payload) -> Position {
        let position = self.append_as_leader(payload);
        self.update_peers();
        self.emit_membership(false);
        position
    }

    /// Continues a membership change after the commit index advances. A committed joint membership
    /// is ended. A leader that is no longer a voter steps down (section 6), and hands over so that
    /// the cluster need not wait for a timeout.
    pub(crate) fn advance_membership(&mut self) {
        if self.memberships.current_index() > self.commit {
            return;
        }
        if self.membership().is_joint() {
            let next = self.membership().without_outgoing();
            self.append_membership(Payload::Membership(next));
        } else if !self.membership().is_voter(self.config.id) {
            if let Some(successor) = self.furthest_peer() {
                let message = self.request(successor, self.hard_state.term, Body::TimeoutNow);
                self.outbox.send(message);
            }
            self.become_follower(self.hard_state.term, "is no voter any more");
        }
    }

    /// Builds the message that the driver sends to `peer` along with a snapshot's data. Returns
    /// `None` if this node is not the leader.
    pub fn snapshot_message(&mut self, peer: NodeId, meta: SnapshotMeta) -> Option<Message> {
        let State::Leader(leader) = &mut self.state else { return None };
        if let Some(progress) = leader.peers.get_mut(&peer) {
            progress.snapshot_left(meta.last.index);
        }
        let (term, round) = (self.hard_state.term, self.round);
        Some(self.request(peer, term, Body::Snapshot { meta, round }))
    }

    /// Reports the end of a snapshot transfer requested by [`crate::Ready::snapshots_wanted`]. If
    /// it failed, it is retried after the next heartbeat.
    pub fn snapshot_sent(&mut self, peer: NodeId, delivered: bool) {
        let base = self.log.base().index;
        let State::Leader(leader) = &mut self.state else { return };
        let Some(progress) = leader.peers.get_mut(&peer) else { return };
        if !delivered {
            progress.snapshot_lost();
        }
        if progress.mode != Mode::Snapshot {
            return;
        }
        self.is_dirty = true;
        if delivered {
            progress.probe_from(base + 1);
        } else {
            progress.probe_from(progress.matched + 1);
            progress.pause();
        }
    }

    /// Handles a peer's reply that it has installed a snapshot or already had its entries.
    pub(crate) fn on_snapshot_reply(&mut self, message: &Message, matched: Index, round: u64) {
        let matched = matched.min(self.log.last().index);
        let State::Leader(leader) = &mut self.state else { return };
        let Some(progress) = leader.peers.get_mut(&message.from) else { return };
        if message.term != self.hard_state.term || matched == 0 {
            return;
        }
        progress.heard(round);
        progress.accepted(message.request, matched);
        if progress.mode == Mode::Snapshot {
            progress.probe_from(matched + 1);
        }
        self.is_dirty = true;
        self.advance_commit();
        self.advance_transfer();
    }
}
