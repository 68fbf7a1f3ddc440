//! Election invariants: a term has at most one leader, and a majority has elected it.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use whitewater_history::internal::{Heading, Remedy};

use hashbrown::HashSet;
use whitewater_raft::{Membership, NodeId, Term};

use crate::recording::raft_event::Guarantee::Complete;
use crate::recording::raft_event::{EventKind, Source};
use crate::run::raft::finding::{Draft, Evidence, Findings, LineLocation, name, number};
use crate::run::raft::needs::Need;
use crate::run::raft::node::{Line, Logged, Nodes, ProcessSpan};
use crate::run::raft::status::Streak;
use crate::run::raft::{Check, CheckSummary};

use crate::recording::observation::{GroupPoll, StatusPoll};

/// At most one node is leader in each term, so there is no split brain. Needs `[status]`.
const LEADER_PER_TERM: Heading = Heading::new("leader-per-term", "one leader per term");
/// A leader has votes from a majority (5.2). Without Raft events, a polled term must show that it could reach one.
const ELECTION_QUORUM: Heading =
    Heading::new("election-quorum", "leaders are elected by a majority");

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
    /// Whether it went through a term that no poll showed, and which it may have won.
    has_skipped_term: bool,
    streak: Streak,
}

impl Unconfirmed {
    /// Whether a claim that lasted only briefly counts, given the poll that ended it.
    fn counts_before(&self, next: GroupPoll) -> bool {
        let is_role_late = self.has_led || self.has_skipped_term && next.term == self.term;
        // A node that goes on to lead another term may have shown that role before that term.
        !is_role_late && !next.leads
    }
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
    /// Claims that the node's later polls must confirm.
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
    fn needs_unique_terms(&self) -> bool {
        true
    }

    fn needs(&self) -> &'static [Need] {
        &[Need(&[], &[(EventKind::Leader, &[])]), Need(&[], &[(EventKind::Status, &["term"])])]
    }

    fn summary(&self) -> CheckSummary {
        let idle = [
            "no node reported a term in which it was leader",
            "a run that elects a leader, with traces or status polls",
        ];
        let seen = [self.leaders.len() as u64, self.lines, self.nodes, self.polls];
        CheckSummary::new(LEADER_PER_TERM)
            .exercised_if(!self.leaders.is_empty(), idle)
            .needing(Remedy::Status)
            .with_summary(
                "{} terms with a leader, {} trace lines of {} nodes, {} status polls",
                &seen,
            )
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        // Polls arrive through `poll`, which knows about Raft groups.
        if line.record.source == Source::Status {
            return;
        }
        self.lines += 1;
        self.nodes = line.nodes.nodes.len() as u64;
        let is = match line.event.kind {
            EventKind::Leader => "became leader",
            EventKind::Append if line.is_of_leader() => "appended an entry as leader",
            _ => return,
        };
        let Some(term) = line.event.term else { return };
        self.claim("", term, Logged { value: is, by: line.by }, found);
    }

    fn poll(
        &mut self,
        poll: &StatusPoll,
        is_logged: bool,
        location: LineLocation,
        found: &mut Findings,
    ) {
        self.polls += 1;
        let Some(node) = number(&poll.node) else { return };
        for (group, own) in poll.of_groups() {
            let key = (node, group.to_owned());
            let before = self.last.insert(key.clone(), own);
            let is_unchanged = before == Some(own);
            if let Some(mut first) = self.unconfirmed.remove(&key) {
                first.streak.extend(poll.time_ns);
                if is_unchanged && !first.streak.outlasts_lag() {
                    self.unconfirmed.insert(key, first);
                    continue;
                }
                if is_unchanged || first.counts_before(own) {
                    self.claim(group, first.term, first.claim, found);
                }
            }
            if own.leads && !is_unchanged {
                let by = Evidence::new((node, 0), poll.time_ns, location);
                let claim = Logged { value: "reported being leader", by };
                // The lines of a log are in order, so its role and term belong together.
                if is_logged {
                    self.claim(group, own.term, claim, found);
                    continue;
                }
                let first = Unconfirmed {
                    term: own.term,
                    claim,
                    has_led: before.is_some_and(|it| it.leads),
                    has_skipped_term: before.is_some_and(|it| own.term.saturating_sub(it.term) > 1),
                    streak: Streak::new(poll.time_ns),
                };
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

/// A leader has the votes of a majority of each voter set in its membership.
///
/// If a leader does not say which votes it received, the voters' own traces show which it can have
/// received.
#[derive(Debug, Default)]
pub(crate) struct Quorums {
    elections: u64,
    /// The elections without a list of votes: the term, and the leader's last index.
    unlisted: Vec<(Term, Logged<Option<u64>>)>,
    /// Each voter, term and candidate. The candidate is `None` if its ID is unknown.
    votes: HashSet<(NodeId, Term, Option<NodeId>)>,
}

const MINORITY_LEADER: [&str; 2] =
    ["minority-leader", "A node became leader without a majority of votes."];

impl Check for Quorums {
    fn needs(&self) -> &'static [Need] {
        use EventKind::{Campaign, Config, Leader, Vote, VoteReceived};
        &[
            Need(
                &[Complete],
                &[(Config, &[]), (Campaign, &[]), (VoteReceived, &[]), (Leader, &[])],
            ),
            Need(&[Complete], &[(Config, &[]), (Leader, &["peers"])]),
            Need(&[Complete], &[(Config, &[]), (Leader, &["vote_count"])]),
            Need(&[Complete], &[(Config, &["index"]), (Vote, &[]), (Leader, &["last_index"])]),
        ]
    }

    fn summary(&self) -> CheckSummary {
        CheckSummary::new(ELECTION_QUORUM)
            .exercised_if(
                self.elections > 0,
                ["no election was won with known votes and voters", "a run that elects a leader"],
            )
            .with_summary("{} elections won", &[self.elections])
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        let (event, members) = (line.event, &line.node.membership);
        let Some(term) = event.term else { return };
        if event.kind == EventKind::Vote && !line.is_exact() {
            self.votes.insert((line.record.node, term, event.peer));
        }
        if event.kind != EventKind::Leader || line.record.source == Source::Status {
            return;
        }
        let (is_elected, votes, lacking) = match (&event.peers, event.vote_count) {
            (Some(votes), _) => {
                let granted: BTreeSet<NodeId> = votes.iter().copied().collect();
                let has = |id| granted.contains(&id);
                let votes = format!("the votes of {}", list(&granted));
                (is_quorum(members, has), votes, lacking(members, has))
            }
            (None, Some(count)) => {
                let majority = members.voters.len() as u64 / 2 + 1;
                (count >= majority, format!("{count} of {majority} required votes"), String::new())
            }
            (None, None) => {
                return self.unlisted.push((term, Logged { value: event.last_index, by: line.by }));
            }
        };
        if members.voters.is_empty() || !line.is_whole() {
            return;
        }
        self.elections += 1;
        if is_elected {
            return;
        }
        let explanation = format!(
            "n{} became leader of term {term} with {votes}; the voters were {}{lacking}. Another \
             candidate can win the same term with the remaining votes.",
            line.record.node,
            voters(members),
        );
        let [anomaly, headline] = MINORITY_LEADER;
        found.add(line.draft(anomaly, headline, explanation, &[]));
    }

    fn end(&mut self, nodes: &Nodes, found: &mut Findings) {
        if !nodes.has(EventKind::Vote, &[]) {
            return;
        }
        for &(term, Logged { value: last_index, by }) in &self.unlisted {
            let members = last_index.and_then(|index| nodes.settled_members(index, by.at_ns));
            let Some(members) = members else { continue };
            let leader = by.node();
            let is_unknown = |id| id == leader || !is_trace_complete(nodes, id, term, by.at_ns);
            if is_quorum(members, is_unknown) {
                continue;
            }
            self.elections += 1;
            let voted = |id, candidate| self.votes.contains(&(id, term, candidate));
            let may_have_voted = |id| is_unknown(id) || voted(id, Some(leader)) || voted(id, None);
            if is_quorum(members, may_have_voted) {
                continue;
            }
            let others = members.voters.iter().copied().filter(|id| !may_have_voted(*id)).collect();
            let explanation = format!(
                "n{leader} became leader of term {term}, but {} did not vote for it; the voters \
                 were {}. Another candidate can win the same term with the remaining votes.",
                list(&others),
                voters(members),
            );
            let [anomaly, headline] = MINORITY_LEADER;
            found.add(Draft::new(anomaly, headline, explanation, &[by]));
        }
    }
}

/// Whether the nodes that satisfy `has` are a majority of each voter set.
pub(crate) fn is_quorum(membership: &Membership, has: impl Fn(NodeId) -> bool) -> bool {
    let is_majority = |voters: &BTreeSet<NodeId>| {
        let count = voters.iter().filter(|id| has(**id)).count();
        voters.is_empty() || count > voters.len() / 2
    };
    is_majority(&membership.voters) && is_majority(&membership.voters_outgoing)
}

/// For a joint membership, describes the voter sets in which the nodes that satisfy `has` are not a
/// majority. The text goes after [`voters`]. It is empty if there is only one voter set.
pub(crate) fn lacking(membership: &Membership, has: impl Fn(NodeId) -> bool) -> String {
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
pub(crate) fn list(nodes: &BTreeSet<NodeId>) -> String {
    let names: Vec<String> = nodes.iter().map(|node| name(*node)).collect();
    match names.as_slice() {
        [] => "nobody".to_owned(),
        [one] => one.clone(),
        [most @ .., last] => format!("{} and {last}", most.join(", ")),
    }
}

/// Formats the voters of a membership.
pub(crate) fn voters(membership: &Membership) -> String {
    match membership.voters_outgoing.is_empty() {
        true => list(&membership.voters),
        false => {
            format!("{}, and also {}", list(&membership.voters), list(&membership.voters_outgoing))
        }
    }
}

/// Whether a node's trace would show its campaign or its vote in `term`, if there had been one
/// before `at_ns`.
pub(crate) fn is_trace_complete(nodes: &Nodes, id: NodeId, term: Term, at_ns: u64) -> bool {
    let node = nodes.get(id);
    // A later boot may go through a term again, unless the term was durable.
    let keeps_terms = nodes.is_exact() || nodes.is_durable;
    // Two lines with the same time are in order only if that time is exact.
    let at_ns = at_ns.saturating_add(u64::from(!nodes.is_exact()));
    let covers = |life: &ProcessSpan| {
        let goes_on = keeps_terms && life.last_term > term || life.last_ns >= at_ns;
        life.first_term < term && goes_on
    };
    !node.may_have_forgotten(term) && node.processes.iter().any(covers)
}
