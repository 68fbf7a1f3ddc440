//! Elections: requesting, granting and counting votes (paper section 5.2, thesis 9.6).

use std::collections::BTreeMap;

use crate::driver::ReadMode;
use crate::event::Event;
use crate::message::{Body, HardState, Message, NodeId, Position};
use crate::raft::{Candidate, Raft, State};
use crate::rules::Ballot;

impl Raft {
    /// Starts an election, as if the election timeout had expired. Non-voters keep waiting.
    ///
    /// A node that its latest membership removes still campaigns until that change is committed,
    /// because it may be the only node with an up-to-date log (thesis 4.2.2). Its own vote does not
    /// count.
    pub fn campaign(&mut self) {
        self.reset_election_timer();
        let is_needed = self.memberships.may_need_voter(self.config.id, self.commit);
        if is_needed && !matches!(self.state, State::Leader(_)) {
            if self.rules().pre_votes(self.config.pre_vote) {
                self.start_pre_vote();
            } else {
                self.start_election(false);
            }
        }
    }

    /// Starts an election immediately and without pre-vote, because the leader asked this node to
    /// take over.
    pub(crate) fn campaign_for_transfer(&mut self) {
        if self.membership().is_voter(self.config.id) {
            self.reset_election_timer();
            self.start_election(true);
        }
    }

    /// Starts a pre-vote, which asks whether this node could win without changing any term (thesis
    /// 9.6).
    fn start_pre_vote(&mut self) {
        self.fail_reads();
        let votes = BTreeMap::from([(self.config.id, true)]);
        self.state = State::Candidate(Candidate { pre_vote: true, votes });
        self.emit(Event::Campaign { pre_vote: true, transfer: false });
        self.request_votes(true, false);
        self.count_votes();
    }

    /// Starts a new term and votes for itself. Both are persisted before any vote is requested
    /// (5.2).
    fn start_election(&mut self, transfer: bool) {
        self.fail_reads();
        let (id, old) = (self.config.id, self.hard_state.term);
        let own_last = self.log.last();
        self.set_hard_state(HardState { term: old + 1, vote: Some(id) });
        self.state = State::Candidate(Candidate { pre_vote: false, votes: BTreeMap::new() });
        self.emit_after(Event::Term { old });
        self.emit_after(Event::Vote { candidate: id, candidate_last: own_last, own_last });
        self.emit_after(Event::Campaign { pre_vote: false, transfer });
        self.request_votes(false, transfer);
    }

    fn request_votes(&mut self, pre_vote: bool, transfer: bool) {
        let last = self.log.last();
        let term = self.hard_state.term + u64::from(pre_vote);
        for voter in self.membership().all_voters() {
            if voter != self.config.id {
                let body = Body::Vote { last, pre_vote, transfer };
                let message = self.request(voter, term, body);
                self.outbox.send(message);
            }
        }
    }

    /// Counts the candidate's own vote once it is durable.
    pub(crate) fn count_own_vote(&mut self) {
        let id = self.config.id;
        if let State::Candidate(candidate) = &mut self.state
            && self.outbox.is_settled()
            && candidate.votes.insert(id, true).is_none()
        {
            self.count_votes();
        }
    }

    /// Handles RequestVote and pre-vote requests.
    ///
    /// A node votes based on its term and log alone. Its own membership may be outdated, and only
    /// the candidate's membership decides which votes count (thesis 4.1). The exception is a node
    /// that has lost its disk, which knows no members and has not caught up. It must not vote,
    /// because two such nodes could elect a leader that lacks committed entries.
    pub(crate) fn on_vote(&mut self, message: &Message) {
        let Body::Vote { last, pre_vote, transfer } = message.body else { return };
        if self.membership().all_voters().is_empty() && !self.has_caught_up {
            return self.refuse_vote(message, pre_vote);
        }
        // Lease reads depend on voters honouring the lease, even if CheckQuorum is disabled.
        let has_leases = self.config.check_quorum || self.config.read_mode == ReadMode::Lease;
        let keeps_lease = has_leases && !transfer && self.rules().refuses_vote_within_lease();
        if keeps_lease && self.is_within_lease() {
            return self.refuse_vote(message, pre_vote);
        }
        if pre_vote {
            return self.on_pre_vote(message, last);
        }
        if self.rules().adopts_term(self.hard_state.term, message.term) {
            self.become_follower(message.term, "a candidate has a higher term");
        }
        let ballot = self.ballot(message.from, last, self.hard_state.vote);
        if message.term != self.hard_state.term || !self.rules().grants_vote(&ballot) {
            return self.refuse_vote(message, false);
        }
        if self.hard_state.vote != Some(message.from) {
            self.set_hard_state(HardState { vote: Some(message.from), ..self.hard_state });
            self.emit_after(Event::Vote {
                candidate: message.from,
                candidate_last: last,
                own_last: ballot.own_last,
            });
        }
        self.reset_election_timer();
        let reply = self.reply(message, Body::VoteReply { granted: true, pre_vote: false });
        self.outbox.send_after(reply);
    }

    /// Answers a pre-vote as it would answer a real vote, without changing any state.
    fn on_pre_vote(&mut self, message: &Message, last: Position) {
        let is_new_term = message.term > self.hard_state.term;
        let voted_for = if is_new_term { None } else { self.hard_state.vote };
        let ballot = self.ballot(message.from, last, voted_for);
        if message.term < self.hard_state.term || !self.rules().grants_vote(&ballot) {
            return self.refuse_vote(message, true);
        }
        let mut reply = self.reply(message, Body::VoteReply { granted: true, pre_vote: true });
        reply.term = message.term;
        self.outbox.send(reply);
    }

    fn ballot(&self, candidate: NodeId, last: Position, voted_for: Option<NodeId>) -> Ballot {
        Ballot { candidate, candidate_last: last, voted_for, own_last: self.log.last() }
    }

    fn refuse_vote(&mut self, message: &Message, pre_vote: bool) {
        let reply = self.reply(message, Body::VoteReply { granted: false, pre_vote });
        self.outbox.send(reply);
    }

    /// Handles the reply to a vote or pre-vote request.
    pub(crate) fn on_vote_reply(&mut self, message: &Message, granted: bool, pre_vote: bool) {
        let rules = self.rules_handle();
        let State::Candidate(candidate) = &mut self.state else { return };
        let own_term = self.hard_state.term;
        let is_for_this_election = if pre_vote && granted {
            message.term == own_term + 1
        } else if pre_vote {
            message.term <= own_term
        } else {
            rules.counts_vote(own_term, message.term)
        };
        if candidate.pre_vote == pre_vote && is_for_this_election {
            candidate.votes.insert(message.from, granted);
            self.count_votes();
        }
    }

    /// Ends the election if the votes so far decide it.
    fn count_votes(&mut self) {
        let State::Candidate(candidate) = &self.state else { return };
        let membership = self.membership();
        let vote_of = |id| candidate.votes.get(&id).copied();
        let has_won = membership.has_quorum(self.rules(), |id| vote_of(id) == Some(true));
        let may_win = membership.has_quorum(self.rules(), |id| vote_of(id) != Some(false));
        let pre_vote = candidate.pre_vote;
        if has_won && pre_vote {
            self.reset_election_timer();
            self.start_election(false);
        } else if has_won {
            let votes = candidate.votes.iter().filter(|(_, granted)| **granted);
            let votes = votes.map(|(id, _)| *id).filter(|id| membership.is_voter(*id)).collect();
            self.become_leader(votes);
        } else if !may_win {
            let cause = if pre_vote { "lost the trial election" } else { "lost the election" };
            self.become_follower(self.hard_state.term, cause);
        }
    }
}
