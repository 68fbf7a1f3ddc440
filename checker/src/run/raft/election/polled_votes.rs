//! Decides when the term and the vote in a node's status polls belong together.
//!
//! While a new term waits for the disk, a status may show it with the old vote, or the old term
//! with the new vote or none. That can last for many polls, and the node may apply entries
//! meanwhile. So repeating a combination does not prove it.

use std::collections::{BTreeMap, BTreeSet};

use whitewater_raft::{HardState, Index, NodeId, Term};

use crate::run::raft::node::{Line, Logged};
use crate::run::raft::status::Streak;

/// How long a state must last after the node has applied a new entry. If a later leader sent that
/// entry, it has this time to appear in the polls.
const SETTLED_AFTER_NS: u64 = 500_000_000;

/// A term and a vote that belong together.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Settled {
    pub(crate) state: Logged<HardState>,
    /// Whether the node has applied new entries in this state, which shows that its storage works.
    pub(crate) is_stored: bool,
    /// Another vote that the node had in the same term and boot. It is returned only once.
    pub(crate) replaced: Option<Logged<NodeId>>,
}

/// Successive polls in one boot that all showed the same term and vote.
#[derive(Debug)]
struct Series {
    state: Logged<HardState>,
    streak: Streak,
    /// The node may have received the entries up to this one before the series began.
    old_index: Index,
    /// When it was first seen to have applied a later entry.
    advanced_ns: Option<u64>,
    /// Whether its log has an entry of this term. No candidate of the term is then up to date.
    has_entry_of_term: bool,
    of_term: TermVotes,
}

/// What is known about a node's votes in its current term and boot.
#[derive(Clone, Copy, Debug, Default)]
struct TermVotes {
    /// The state in which it left the term before, if it cannot have voted unseen since.
    previous: Option<HardState>,
    /// A vote that is not left over from an earlier term.
    cast: Option<Logged<NodeId>>,
    /// Whether the vote has not changed since an earlier term, from which it may be left over.
    is_carried_over: bool,
}

#[derive(Debug, Default)]
pub(crate) struct PolledVotes {
    series: BTreeMap<NodeId, Series>,
    /// The highest term in which any node has shown itself as leader.
    leader_term: Term,
    /// The nodes that have done so in that term. Of several, one may be showing an outdated term or role.
    leaders: BTreeSet<NodeId>,
    /// The highest commit index in each node's latest poll.
    commits: BTreeMap<NodeId, Index>,
}

impl PolledVotes {
    /// Takes a poll, and returns the node's state if it is settled.
    pub(crate) fn poll(&mut self, line: &Line<'_>) -> Option<Settled> {
        let (node, event) = (line.record.node, line.event);
        // A node may report term 0 while it is still reading its disk.
        let term = event.term.filter(|term| *term > 0)?;
        self.commits.extend(event.committed().map(|index| (node, index)));
        if line.is_of_leader() && term >= self.leader_term {
            self.leaders.retain(|_| term == self.leader_term);
            self.leaders.insert(node);
            self.leader_term = term;
        }
        let leader_term = self.leader_term.saturating_add(Term::from(self.leaders.len() > 1));
        let state = HardState { term, vote: Some(event.vote?).filter(|vote| *vote > 0) };
        match self.series.get_mut(&node).filter(|it| it.state.by.is_same_boot(&line.by)) {
            Some(series) if series.state.value == state => series.extend(line, leader_term),
            before => {
                let of_term = before.map(|it| it.votes_in(state)).unwrap_or_default();
                let old_index = self.commits.values().max().copied().max(event.last_index);
                self.series.insert(node, Series::new(line, state, old_index.unwrap_or(0), of_term));
                None
            }
        }
    }
}

impl Series {
    fn new(line: &Line<'_>, state: HardState, old_index: Index, mut of_term: TermVotes) -> Self {
        // This vote may still belong to a later term, but not if the node then settles in this one.
        if state.term == 1 || of_term.previous.is_some_and(|it| it.vote != state.vote) {
            of_term.cast = of_term.cast.or(state.vote.map(|value| Logged { value, by: line.by }));
        }
        Self {
            state: Logged { value: state, by: line.by },
            streak: Streak::new(line.by.at_ns),
            old_index,
            advanced_ns: None,
            has_entry_of_term: false,
            of_term,
        }
    }

    /// What this series implies about the next one, which has this state.
    fn votes_in(&self, HardState { term, vote }: HardState) -> TermVotes {
        let state = self.state.value;
        if term == state.term {
            return TermVotes { is_carried_over: false, ..self.of_term };
        }
        let has_voted = self.of_term.cast.is_some_and(|it| Some(it.value) == state.vote);
        let is_final = term - 1 == state.term && (has_voted || self.has_entry_of_term);
        TermVotes {
            previous: is_final.then_some(state),
            cast: None,
            is_carried_over: vote.is_some() && vote == state.vote,
        }
    }

    fn extend(&mut self, line: &Line<'_>, leader_term: Term) -> Option<Settled> {
        let Logged { value: HardState { term, vote }, by } = self.state;
        self.streak.extend(line.by.at_ns);
        self.has_entry_of_term = line.event.last_term == Some(term);
        if line.event.applied > Some(self.old_index) {
            self.advanced_ns.get_or_insert(line.by.at_ns);
        }
        // A node that is in a later term accepts no new entries from this term's leader.
        let is_stored =
            self.advanced_ns.is_some_and(|it| line.record.after_ns >= it + SETTLED_AFTER_NS);
        // Nor can it have voted in a later term for a node that is still in this one.
        let is_in_term = |id| id != line.record.node && line.nodes.get(id).term.value == term;
        let is_lasting = self.streak.outlasts_lag() && vote.is_some_and(is_in_term);
        let may_trail = self.of_term.is_carried_over && !self.streak.outlasts_lag();
        if leader_term > term || may_trail || !(is_stored || is_lasting) {
            return None;
        }
        let replaced = self.of_term.cast.filter(|it| Some(it.value) != vote);
        self.of_term.cast = vote.map(|value| Logged { value, by });
        Some(Settled { state: self.state, is_stored, replaced })
    }
}
