//! Voting invariants: a node votes once in a term, for a candidate whose log is up to date, and
//! candidates count only the votes that were cast for them.

use std::collections::BTreeMap;
use std::mem;

use hashbrown::{HashMap, HashSet};
use whitewater_history::internal::Heading;
use whitewater_raft::{HardState, NodeId, Position, Term};

use super::leaders::is_trace_complete;
use super::polled_votes::{PolledVotes, Settled};
use crate::recording::raft_event::Guarantee::{Complete, Durable};
use crate::recording::raft_event::{EventKind, Source};
use crate::run::raft::finding::{Draft, Evidence, Findings};
use crate::run::raft::needs::Need;
use crate::run::raft::node::{FirstLogged, Line, Logged, Nodes};
use crate::run::raft::{Check, CheckSummary};

/// A node votes at most once in a term, even across restarts (5.2).
const VOTE_ONCE: Heading = Heading::new("vote-once", "one vote per node and term");
/// Votes only go to candidates in that term (5.2).
const VOTE_FOR_CANDIDATE: Heading =
    Heading::new("vote-for-candidate", "votes go to nodes that campaign in that term");
/// A node does not vote for a candidate whose log is behind its own (5.4.1).
const ELECTION_RESTRICTION: Heading =
    Heading::new("election-restriction", "votes go only to candidates whose log is up to date");

/// Each node votes at most once in a term, according to both the voters and the leaders that count
/// the votes.
///
/// A vote that was logged before it was durable may be forgotten in a crash. It binds its node for
/// the rest of the boot, and beyond that only if a candidate received it.
#[derive(Debug, Default)]
pub(crate) struct VoteOnce {
    /// The candidate that each node voted for in each term, and whether the vote was durable.
    cast: FirstLogged<(NodeId, Term), (NodeId, bool)>,
    /// The leader that counted each node's vote in each term.
    counted: BTreeMap<(NodeId, Term), Evidence>,
    /// When each node last joined with an empty disk, replacing an earlier node with the same ID.
    joined_ns: BTreeMap<NodeId, u64>,
    /// Whether a vote went to an ID that belongs to no known node.
    has_unknown_peers: bool,
    boots: u64,
    polled: PolledVotes,
    /// Each node's latest settled status.
    settled: BTreeMap<NodeId, HardState>,
}

impl VoteOnce {
    /// Whether this vote was cast by an earlier node with the same ID.
    fn is_from_replaced_node(&self, voter: NodeId, vote: Evidence) -> bool {
        self.joined_ns.get(&voter).is_some_and(|joined_ns| *joined_ns > vote.at_ns)
    }

    fn cast(&mut self, line: &Line<'_>, term: Term, candidate: NodeId, found: &mut Findings) {
        let voter = line.record.node;
        let vote = (candidate, line.is_durable());
        let Some(known) = self.cast.before(line, (voter, term), vote) else { return };
        let (first, is_durable) = (Logged { value: known.value.0, by: known.by }, known.value.1);
        if line.node.may_have_forgotten(term) || !is_durable && !first.by.is_same_boot(&line.by) {
            *known = Logged { value: vote, by: line.by };
            return;
        }
        if first.value == candidate || self.is_from_replaced_node(voter, first.by) {
            return;
        }
        found.add(double_vote(line, term, first, candidate));
    }

    /// Compares the votes that a node's status shows within one term and boot.
    fn status(&mut self, line: &Line<'_>, found: &mut Findings) {
        let Some(Settled { state, replaced, .. }) = self.polled.poll(line) else { return };
        let HardState { term, vote } = state.value;
        let is_new = self.settled.insert(line.record.node, state.value) != Some(state.value);
        match (replaced, vote) {
            (Some(first), Some(second)) => found.add(double_vote(line, term, first, second)),
            (Some(first), None) => found.add(forgotten_vote(line, term, first)),
            // The node's log or trace may have shown another vote.
            (None, Some(candidate)) if is_new => self.cast(line, term, candidate, found),
            (None, _) => {}
        }
    }

    /// Records that a leader counted a vote, and reports it if another leader counted the same
    /// vote.
    fn count(&mut self, line: &Line<'_>, voter: NodeId, found: &mut Findings) {
        let (term, leader) = (line.term(), line.record.node);
        if line.nodes.get(voter).may_have_forgotten(term) || voter == leader && !line.is_durable() {
            return;
        }
        let first = *self.counted.entry((voter, term)).or_insert(line.by);
        if first.node() == leader {
            return;
        }
        let explanation = format!(
            "n{} and n{leader} both counted the vote of n{voter} in term {term}.",
            first.node()
        );
        let headline = "Two leaders counted the same vote.";
        found.add(line.draft("double-vote", headline, explanation, &[first]).with_nodes([voter]));
    }
}

fn double_vote(line: &Line<'_>, term: Term, first: Logged<NodeId>, second: NodeId) -> Draft {
    let mut explanation = format!(
        "n{} voted for n{} in term {term}, and later in the same term for n{second}. If a node \
         votes twice, two candidates can both get a majority.",
        line.record.node, first.value,
    );
    if !line.is_exact() && second > first.value && first.by.is_same_boot(&line.by) {
        explanation += " If your library orders the candidates of a term by their ids, as openraft does, \
                        write `one_leader_per_term = false` under [promises].";
    }
    let headline = "A node voted twice in one term.";
    line.draft("double-vote", headline, explanation, &[first.by]).with_nodes([first.value, second])
}

fn forgotten_vote(line: &Line<'_>, term: Term, vote: Logged<NodeId>) -> Draft {
    let explanation = format!(
        "n{} reported a vote for n{} in term {term}, and later no vote in the same term, without \
         a restart. A node that forgets its vote can vote twice.",
        line.record.node, vote.value,
    );
    line.draft("vote-forgotten", "A node forgot its vote within a term.", explanation, &[vote.by])
}

impl Check for VoteOnce {
    fn needs_unique_terms(&self) -> bool {
        true
    }

    fn needs(&self) -> &'static [Need] {
        &[
            Need(&[], &[(EventKind::Vote, &[])]),
            Need(&[], &[(EventKind::VoteReceived, &[])]),
            Need(&[], &[(EventKind::Status, &["term", "vote"])]),
        ]
    }

    fn summary(&self) -> CheckSummary {
        let (given, _) = self.cast.counts();
        let seen = [given, self.counted.len() as u64, self.boots];
        CheckSummary::new(VOTE_ONCE)
            .exercised_if(given + seen[1] > 0, ["no vote was cast", "a run that elects a leader"])
            .with_summary("{} votes cast, {} of them counted by a leader, across {} boots", &seen)
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        let (event, node) = (line.event, line.record.node);
        let Some(term) = event.vote_term.or(event.term) else { return };
        let candidate = match event.kind {
            EventKind::Status => return self.status(line, found),
            EventKind::Vote => {
                self.has_unknown_peers |= event.peer.is_none();
                event.peer
            }
            // The bundled server logs a candidate's own vote separately.
            EventKind::Campaign if line.nodes.is_durable => Some(node),
            EventKind::Boot => {
                self.boots += 1;
                if line.record.joins() {
                    self.joined_ns.insert(node, line.by.at_ns);
                }
                event.vote.filter(|vote| *vote > 0)
            }
            EventKind::VoteReceived if event.peer == Some(node) => Some(node),
            EventKind::VoteReceived | EventKind::Leader => {
                for voter in event.peer.iter().chain(event.peers.iter().flatten()) {
                    self.count(line, *voter, found);
                }
                None
            }
            _ => None,
        };
        if let Some(candidate) = candidate {
            self.cast(line, term, candidate, found);
        }
    }

    /// A voter logs its vote before it replies. So if a counted vote is not in the voter's trace,
    /// it went to another node or belongs to another term. If the trace ends before the vote was
    /// counted, nothing can be concluded.
    fn end(&mut self, nodes: &Nodes, found: &mut Findings) {
        for (&(voter, term), counted) in &self.counted {
            let (cast, leader) = (self.cast.get(&(voter, term)), counted.node());
            let is_known = match nodes.is_exact() {
                true => cast.is_some() || nodes.trace_continues_after(voter, counted.at_ns),
                false if voter == leader || nodes.get(voter).may_have_forgotten(term) => false,
                false => {
                    let shows_votes = nodes.has(EventKind::Vote, &[]) && !self.has_unknown_peers;
                    cast.is_some_and(|cast| cast.value.1)
                        || shows_votes && is_trace_complete(nodes, voter, term, counted.at_ns)
                }
            };
            let cast = cast.map(|cast| Logged { value: cast.value.0, by: cast.by });
            let is_given = |cast: Logged<NodeId>| {
                cast.value == leader || self.is_from_replaced_node(voter, cast.by)
            };
            if cast.is_some_and(is_given) || !is_known {
                continue;
            }
            let instead = match cast {
                Some(cast) => format!("n{voter} voted for n{}", cast.value),
                None => format!("the trace of n{voter} has no vote in that term"),
            };
            let explanation =
                format!("n{leader} counted the vote of n{voter} in term {term}, but {instead}.");
            let headline = "A leader counted a vote that was not cast for it.";
            let evidence = [cast.map(|cast| cast.by).unwrap_or_default(), *counted];
            found.add(
                Draft::new("vote-never-given", headline, explanation, &evidence)
                    .with_nodes([voter]),
            );
        }
    }
}

/// Votes go only to candidates (paper section 5.2). A node that gets a vote in a term started an
/// election for that term, and logged it before it requested votes.
///
/// A candidate is checked only if its trace is complete: one of its boots began in an earlier term,
/// and logged something after that term or after the vote. Lines may be missing if the candidate
/// was killed before that, or if it booted in the term of the vote.
#[derive(Debug, Default)]
pub(crate) struct VoteForCandidate {
    /// Votes for other nodes, with their terms.
    votes: Vec<(Term, Logged<NodeId>)>,
    campaigns: HashSet<(NodeId, Term)>,
    checked: u64,
}

impl Check for VoteForCandidate {
    fn needs(&self) -> &'static [Need] {
        &[Need(&[Complete], &[(EventKind::Vote, &[]), (EventKind::Campaign, &[])])]
    }

    fn summary(&self) -> CheckSummary {
        let idle = [
            "no vote for another node could be compared with its campaign",
            "a run of several nodes that elects a leader, with the traces of all",
        ];
        let seen = [self.checked, self.votes.len() as u64];
        CheckSummary::new(VOTE_FOR_CANDIDATE)
            .exercised_if(self.checked > 0, idle)
            .with_summary("{} of {} votes for other nodes, compared with campaigns", &seen)
    }

    fn on_line(&mut self, line: &Line<'_>, _found: &mut Findings) {
        let (event, node) = (line.event, line.record.node);
        let Some(term) = event.term.filter(|_| line.record.source != Source::Status) else {
            return;
        };
        match (event.kind, event.peer) {
            (EventKind::Vote, Some(candidate)) if candidate != node => {
                self.votes.push((term, Logged { value: candidate, by: line.by }));
            }
            (EventKind::Campaign | EventKind::Leader, _) => {
                self.campaigns.insert((node, term));
            }
            _ => {}
        }
    }

    /// This runs at the end, because with clock skew a campaign may be logged after a vote for it.
    fn end(&mut self, nodes: &Nodes, found: &mut Findings) {
        if !nodes.has(EventKind::Campaign, &[]) {
            return;
        }
        for &(term, Logged { value: candidate, by }) in &self.votes {
            let campaigned = self.campaigns.contains(&(candidate, term));
            let is_known = campaigned && nodes.is_exact();
            if !is_known && !is_trace_complete(nodes, candidate, term, by.at_ns) {
                continue;
            }
            self.checked += 1;
            if campaigned {
                continue;
            }
            let explanation = format!(
                "n{} voted for n{candidate} in term {term}, but the trace of n{candidate} \
                 continues past that point and has no campaign in that term. Nobody can count \
                 such a vote, and the voter cannot cast another.",
                by.node()
            );
            let headline = "A node voted for a node that was not a candidate.";
            let draft = Draft::new("vote-without-campaign", headline, explanation, &[by]);
            found.add(draft.with_nodes([candidate]));
        }
    }
}

/// The election restriction (paper section 5.4.1): a vote goes only to a candidate whose log is at
/// least as up to date as the voter's. That means a later last term, or the same last term and at
/// least the same length.
///
/// A voter's storage layer does not see the candidate's log. It is then taken from the candidate's
/// own campaign, which must be durable so that there is only one in each term.
#[derive(Debug, Default)]
pub(crate) struct ElectionRestriction {
    votes: u64,
    /// The votes that do not show the candidate's log.
    pending: Vec<Ballot>,
    campaigns: HashMap<(NodeId, Term), Logged<Position>>,
}

/// A vote, and the voter's last entry at the time.
#[derive(Clone, Copy, Debug)]
struct Ballot {
    term: Term,
    candidate: NodeId,
    own_last: Logged<Position>,
}

impl Check for ElectionRestriction {
    fn needs(&self) -> &'static [Need] {
        use EventKind::{Campaign, Vote};
        const LAST: &[&str] = &["last_index", "last_term"];
        &[
            Need(&[], &[(Vote, &["last_index", "last_term", "candidate_index", "candidate_term"])]),
            Need(&[Durable], &[(Vote, LAST), (Campaign, LAST)]),
        ]
    }

    fn summary(&self) -> CheckSummary {
        CheckSummary::new(ELECTION_RESTRICTION)
            .exercised_if(self.votes > 0, ["no vote was cast", "a run that elects a leader"])
            .with_summary("{} votes", &[self.votes])
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        let event = line.event;
        let Some((term, last)) = event.term.zip(event.last()) else { return };
        let own_last = Logged { value: last, by: line.by };
        match (event.kind, event.peer) {
            (EventKind::Campaign, _) if line.is_durable() => {
                self.campaigns.entry((line.record.node, term)).or_insert(own_last);
            }
            (EventKind::Vote, Some(candidate)) => {
                let ballot = Ballot { term, candidate, own_last };
                match event.candidate_last() {
                    Some(value) => {
                        self.compare(ballot, Logged { value, ..Logged::default() }, found)
                    }
                    None => self.pending.push(ballot),
                }
            }
            _ => {}
        }
    }

    fn end(&mut self, nodes: &Nodes, found: &mut Findings) {
        for ballot in mem::take(&mut self.pending) {
            let campaign = self.campaigns.get(&(ballot.candidate, ballot.term)).copied();
            if let Some(last) =
                campaign.filter(|_| !nodes.get(ballot.candidate).may_have_forgotten(ballot.term))
            {
                self.compare(ballot, last, found);
            }
        }
    }
}

impl ElectionRestriction {
    fn compare(&mut self, ballot: Ballot, campaign: Logged<Position>, found: &mut Findings) {
        let Ballot { term, candidate, own_last: Logged { value: own_last, by } } = ballot;
        let candidate_last = campaign.value;
        self.votes += 1;
        let order = |last: Position| (last.term, last.index);
        if order(candidate_last) >= order(own_last) {
            return;
        }
        let explanation = format!(
            "n{} voted for n{candidate} in term {}, whose log ended at index {} of term {}; its \
             own ended at index {} of term {}.",
            by.node(),
            term,
            candidate_last.index,
            candidate_last.term,
            own_last.index,
            own_last.term,
        );
        let headline = "A node voted for a candidate that may lack committed entries.";
        let draft = Draft::new("vote-for-old-log", headline, explanation, &[campaign.by, by]);
        // The candidate cannot have entries that are past its last one, or of a later term.
        let first = own_last.index.min(candidate_last.index + 1);
        found.add(draft.with_nodes([candidate]).with_entries(first, own_last.index));
    }
}
