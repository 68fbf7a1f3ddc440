//! Election invariants: a term has at most one leader, elected by a majority of votes that were
//! really cast for it, and votes go only to candidates with an up-to-date log.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use hashbrown::HashSet;
use whitewater_raft::event::{Event, Role};
use whitewater_raft::{Membership, NodeId, Position, Term};

use super::finding::{Draft, Evidence, Findings, LineLocation, name, number};
use super::node::{FirstLogged, Line, Logged, Node, Nodes, joins};
use super::{Check, CheckSummary};
use crate::observation::{GroupPoll, StatusPoll};

/// How long a leader may take to step down after it learns of a later term.
const STEPS_DOWN_WITHIN_NS: u64 = 3_000_000_000;

/// Evidence that a node leads a term, with a phrase such as `became leader`.
type Claim = Logged<&'static str>;

/// The first status poll in which a node claimed to lead a term.
#[derive(Debug)]
struct Unconfirmed {
    term: Term,
    claim: Claim,
    /// Whether it led another term in the poll before. If so, the role may be left over until the
    /// new term is on disk.
    has_led: bool,
}

/// Election Safety (paper section 5.2): at most one leader in a term, across all boots.
///
/// The evidence comes from traces and from status polls, so the check also works for targets
/// without traces. A node that says it leads has counted its own durable vote, so both sources are
/// reliable. A node that appends entries as leader also claims the term, whether or not it was
/// elected. However, a server may read its role and its term separately while they change. A poll
/// that combines the role of one term with another term is not a claim.
#[derive(Debug, Default)]
pub(crate) struct Elections {
    /// Each node's latest poll, by Raft group.
    last: BTreeMap<(NodeId, String), GroupPoll>,
    /// Claims that the node's next poll must confirm.
    unconfirmed: BTreeMap<(NodeId, String), Unconfirmed>,
    /// By Raft group and term. The group's name is empty if there is only one.
    leaders: BTreeMap<(String, Term), Claim>,
    lines: u64,
    nodes: u64,
    polls: u64,
}

impl Elections {
    fn claim(&mut self, group: &str, term: Term, claim: Claim, found: &mut Findings) {
        let known = *self.leaders.entry((group.to_owned(), term)).or_insert(claim);
        if known.by.node() == claim.by.node() {
            return;
        }
        let (first, second) =
            if known.by.at_ns <= claim.by.at_ns { (known, claim) } else { (claim, known) };
        let explanation = format!(
            "In term {term}{} n{} {}, and {:.1} ms later n{} {}. Two leaders of one term can \
             both commit, and overwrite each other's entries.",
            if group.is_empty() { String::new() } else { format!(" of group {group}") },
            first.by.node(),
            first.value,
            (second.by.at_ns - first.by.at_ns) as f64 / 1e6,
            second.by.node(),
            second.value,
        );
        let headline = "Two nodes were leader in the same term.";
        found.add(Draft::new("two-leaders", headline, explanation, &[first.by, second.by]));
    }
}

impl Check for Elections {
    fn summary(&self) -> CheckSummary {
        let idle = [
            "no node reported a term in which it was leader",
            "a run that elects a leader, with traces or status polls",
        ];
        let seen = [self.leaders.len() as u64, self.lines, self.nodes, self.polls];
        CheckSummary::new("leader-per-term", "one leader per term")
            .exercised_if(!self.leaders.is_empty(), idle)
            .with_summary(
                "{} terms with a leader, {} trace lines of {} nodes, {} status polls",
                &seen,
            )
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        self.lines += 1;
        self.nodes = line.nodes.nodes.len() as u64;
        let is = match line.record.event {
            Event::Leader { .. } => "became leader",
            Event::Append { .. } if line.record.role == Role::Leader => {
                "appended an entry as leader"
            }
            _ => return,
        };
        self.claim("", line.record.term, Logged { value: is, by: line.by }, found);
    }

    fn poll(&mut self, poll: &StatusPoll, place: LineLocation, found: &mut Findings) {
        self.polls += 1;
        let Some(node) = number(&poll.node) else { return };
        for (group, own) in poll.of_groups() {
            let key = (node, group.to_owned());
            let before = self.last.insert(key.clone(), own).filter(|before| before.leads);
            if let Some(first) = self.unconfirmed.remove(&key) {
                let is_confirmed = own.leads && own.term == first.term;
                let lasted_ns = poll.time_ns.saturating_sub(first.claim.by.at_ns);
                if first.has_led && is_confirmed && lasted_ns < STEPS_DOWN_WITHIN_NS {
                    self.unconfirmed.insert(key, first);
                    continue;
                }
                if is_confirmed || !own.leads && !first.has_led {
                    self.claim(group, first.term, first.claim, found);
                }
            }
            if own.leads && before.is_none_or(|before| before.term != own.term) {
                let by = Evidence::new((node, 0), poll.time_ns, place);
                let claim = Logged { value: "answered a status request as leader", by };
                let first = Unconfirmed { term: own.term, claim, has_led: before.is_some() };
                self.unconfirmed.insert(key, first);
            }
        }
    }

    fn end(&mut self, _nodes: &Nodes, found: &mut Findings) {
        for ((_, group), first) in mem::take(&mut self.unconfirmed) {
            if !first.has_led {
                self.claim(&group, first.term, first.claim, found);
            }
        }
    }

    fn needs_trace(&self) -> bool {
        false
    }
}

/// Each node votes at most once in a term, according to both the voters and the leaders that count
/// the votes.
#[derive(Debug, Default)]
pub(crate) struct VoteOnce {
    /// The candidate that each node voted for in each term.
    cast: FirstLogged<(NodeId, Term), NodeId>,
    /// The leader that counted each node's vote in each term.
    counted: BTreeMap<(NodeId, Term), Evidence>,
    /// When each node last joined with an empty disk, replacing an earlier node with the same ID.
    joined_ns: BTreeMap<NodeId, u64>,
    boots: u64,
}

impl VoteOnce {
    /// Whether this vote was cast by an earlier node with the same ID.
    fn is_from_replaced_node(&self, voter: NodeId, vote: Evidence) -> bool {
        self.joined_ns.get(&voter).is_some_and(|joined_ns| *joined_ns > vote.at_ns)
    }

    fn cast(&mut self, line: &Line<'_>, term: Term, candidate: NodeId, found: &mut Findings) {
        let voter = line.record.node;
        let Some(&mut first) = self.cast.before(line, (voter, term), candidate) else { return };
        if first.value == candidate || self.is_from_replaced_node(voter, first.by) {
            return;
        }
        let explanation = format!(
            "n{voter} voted for n{} in term {term}, and later in the same term for n{candidate}. \
             If a node votes twice, two candidates can both get a majority.",
            first.value,
        );
        let headline = "A node voted twice in one term.";
        let draft = line.draft("double-vote", headline, explanation, &[first.by]);
        found.add(draft.with_nodes([first.value, candidate]));
    }

    /// Records that a leader counted a vote, and reports it if another leader counted the same
    /// vote.
    fn count(&mut self, line: &Line<'_>, voter: NodeId, found: &mut Findings) {
        let (term, leader) = (line.record.term, line.record.node);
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

impl Check for VoteOnce {
    fn summary(&self) -> CheckSummary {
        let (given, _) = self.cast.counts();
        let seen = [given, self.counted.len() as u64, self.boots];
        CheckSummary::new("vote-once", "one vote per node and term")
            .exercised_if(given > 0, ["no vote was cast", "a run that elects a leader"])
            .with_summary("{} votes cast, {} of them counted by a leader, across {} boots", &seen)
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        match &line.record.event {
            Event::Vote { candidate, .. } => self.cast(line, line.record.term, *candidate, found),
            Event::Boot { hard_state, .. } => {
                self.boots += 1;
                if joins(&line.record.event) {
                    self.joined_ns.insert(line.record.node, line.by.at_ns);
                }
                if let Some(candidate) = hard_state.vote {
                    self.cast(line, hard_state.term, candidate, found);
                }
            }
            Event::Leader { votes, .. } => {
                for voter in votes {
                    self.count(line, *voter, found);
                }
            }
            _ => {}
        }
    }

    /// A voter logs its vote before it replies. So if a counted vote is not in the voter's trace,
    /// it went to another node or belongs to another term. If the trace ends before the vote was
    /// counted, nothing can be concluded.
    fn end(&mut self, nodes: &Nodes, found: &mut Findings) {
        for (&(voter, term), counted) in &self.counted {
            let (cast, leader) = (self.cast.get(&(voter, term)), counted.node());
            let is_known = cast.is_some() || nodes.trace_continues_after(voter, counted.at_ns);
            let is_given = |cast: &Logged<NodeId>| {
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

/// A leader has the votes of a majority of each voter set in its membership.
#[derive(Debug, Default)]
pub(crate) struct Quorums {
    elections: u64,
}

impl Check for Quorums {
    fn summary(&self) -> CheckSummary {
        CheckSummary::new("election-quorum", "leaders are elected by a majority")
            .exercised_if(self.elections > 0, ["no election was won", "a run that elects a leader"])
            .with_summary("{} elections won", &[self.elections])
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        let Event::Leader { votes, .. } = &line.record.event else { return };
        let node = line.node;
        if node.membership.voters.is_empty() {
            return;
        }
        self.elections += 1;
        let granted: BTreeSet<NodeId> = votes.iter().copied().collect();
        if is_quorum(&node.membership, |id| granted.contains(&id)) {
            return;
        }
        let explanation = format!(
            "n{} became leader of term {} with the votes of {}; the voters were {}{}. Another \
             candidate can win the same term with the remaining votes.",
            line.record.node,
            line.record.term,
            list(&granted),
            voters(&node.membership),
            lacking(&node.membership, |id| granted.contains(&id)),
        );
        let headline = "A node became leader without a majority of votes.";
        found.add(line.draft("minority-leader", headline, explanation, &[]));
    }
}

/// Whether the nodes that satisfy `has` are a majority of each voter set.
pub(super) fn is_quorum(membership: &Membership, has: impl Fn(NodeId) -> bool) -> bool {
    let is_majority = |voters: &BTreeSet<NodeId>| {
        let count = voters.iter().filter(|id| has(**id)).count();
        voters.is_empty() || count > voters.len() / 2
    };
    is_majority(&membership.voters) && is_majority(&membership.voters_outgoing)
}

/// For a joint membership, describes the voter sets in which the nodes that satisfy `has` are not a
/// majority. The text goes after [`voters`]. It is empty if there is only one voter set.
pub(super) fn lacking(membership: &Membership, has: impl Fn(NodeId) -> bool) -> String {
    if membership.voters_outgoing.is_empty() {
        return String::new();
    }
    let sets = [("new", &membership.voters), ("old", &membership.voters_outgoing)];
    let mut text = String::new();
    for (which, set) in sets {
        let having: BTreeSet<NodeId> = set.iter().copied().filter(|id| has(*id)).collect();
        if having.len() <= set.len() / 2 {
            text.push_str(&format!("; of the {which} voters {} only {}", list(set), list(&having)));
        }
    }
    text
}

/// Formats nodes as `n1, n2 and n3`.
pub(super) fn list(nodes: &BTreeSet<NodeId>) -> String {
    let names: Vec<String> = nodes.iter().map(|node| name(*node)).collect();
    match names.as_slice() {
        [] => "nobody".to_owned(),
        [one] => one.clone(),
        [most @ .., last] => format!("{} and {last}", most.join(", ")),
    }
}

/// Formats the voters of a membership.
pub(super) fn voters(membership: &Membership) -> String {
    match membership.voters_outgoing.is_empty() {
        true => list(&membership.voters),
        false => {
            format!("{}, and also {}", list(&membership.voters), list(&membership.voters_outgoing))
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
    checked: u64,
}

/// Whether the candidate's trace would show a campaign in `term`, if there had been one.
fn is_trace_complete(candidate: &Node, term: Term, voted_ns: u64) -> bool {
    candidate.processes.iter().any(|life| {
        let goes_on = life.last_term > term || life.last_ns >= voted_ns;
        life.first_term < term && goes_on
    })
}

impl Check for VoteForCandidate {
    fn summary(&self) -> CheckSummary {
        let idle = [
            "no vote for another node could be compared with its campaign",
            "a run of several nodes that elects a leader, with the traces of all",
        ];
        let seen = [self.checked, self.votes.len() as u64];
        CheckSummary::new("vote-for-candidate", "votes go to nodes that campaign in that term")
            .exercised_if(self.checked > 0, idle)
            .with_summary("{} of {} votes for other nodes, compared with campaigns", &seen)
    }

    fn on_line(&mut self, line: &Line<'_>, _found: &mut Findings) {
        if let Event::Vote { candidate: is, .. } = line.record.event
            && is != line.record.node
        {
            self.votes.push((line.record.term, Logged { value: is, by: line.by }));
        }
    }

    /// This runs at the end, because with clock skew a campaign may be logged after a vote for it.
    fn end(&mut self, nodes: &Nodes, found: &mut Findings) {
        let campaigns = nodes.nodes.iter().flat_map(|(id, node)| {
            let won = node.leaderships.iter().map(|reign| reign.term);
            won.chain(node.campaigns.iter().filter_map(|(_, term)| *term)).map(|term| (*id, term))
        });
        let campaigns: HashSet<(NodeId, Term)> = campaigns.collect();
        for &(term, Logged { value: candidate, by }) in &self.votes {
            let campaigned = campaigns.contains(&(candidate, term));
            if !campaigned && !is_trace_complete(nodes.get(candidate), term, by.at_ns) {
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
#[derive(Debug, Default)]
pub(crate) struct ElectionRestriction {
    votes: u64,
}

impl Check for ElectionRestriction {
    fn summary(&self) -> CheckSummary {
        CheckSummary::new(
            "election-restriction",
            "votes go only to candidates whose log is up to date",
        )
        .exercised_if(self.votes > 0, ["no vote was cast", "a run that elects a leader"])
        .with_summary("{} votes", &[self.votes])
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        let record = line.record;
        let Event::Vote { candidate, candidate_last, own_last } = &record.event else { return };
        self.votes += 1;
        let order = |last: &Position| (last.term, last.index);
        if order(candidate_last) >= order(own_last) {
            return;
        }
        let explanation = format!(
            "n{} voted for n{candidate} in term {}, whose log ended at index {} of term {}; its \
             own ended at index {} of term {}.",
            record.node,
            record.term,
            candidate_last.index,
            candidate_last.term,
            own_last.index,
            own_last.term,
        );
        let headline = "A node voted for a candidate that may lack committed entries.";
        let draft = line.draft("vote-for-old-log", headline, explanation, &[]);
        // The candidate cannot have entries that are past its last one, or of a later term.
        let first = own_last.index.min(candidate_last.index + 1);
        found.add(draft.with_nodes([*candidate]).with_entries(first, own_last.index));
    }
}
