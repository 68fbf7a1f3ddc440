//! Invariants of committed entries: they never change, leaders follow the commit rule, later
//! leaders have them, and all nodes agree on the membership at each of them.

use std::collections::BTreeMap;

use hashbrown::{HashMap, HashSet};
use whitewater_raft::{Chain, Index, Membership, NodeId, Position, Term};

use super::elections::{is_quorum, lacking, list, voters};
use super::finding::{Draft, Evidence, Findings, LineLocation, name};
use super::log_terms::LogTerms;
use super::majority::DurableMajority;
use super::needs::Need;
use super::node::{FirstLogged, Line, Logged, Nodes};
use super::{Check, CheckSummary};
use crate::raft_event::Guarantee::Complete;
use crate::raft_event::{EventKind, Source};

/// Each committed index has the same entry on all nodes forever, and no node removes a committed
/// entry.
#[derive(Debug, Default)]
pub(crate) struct CommitImmutable {
    known: FirstLogged<Index, (Term, Option<Chain>)>,
    highest: Index,
    /// The truncations of a third-party server that were compared with a committed index.
    truncations: u64,
}

impl CommitImmutable {
    fn committed(&mut self, line: &Line<'_>, at: Position, found: &mut Findings) {
        let (Position { index, term }, chain) = (at, line.event.chain);
        self.highest = self.highest.max(index);
        let Some(&mut known) = self.known.before(line, index, (term, chain)) else { return };
        if known.value == (term, chain) {
            return;
        }
        let describe = |(term, chain): (Term, Option<Chain>)| match chain {
            Some(chain) => format!("term {term} (chain {chain})"),
            None => format!("term {term}"),
        };
        let (first, second) = (describe(known.value), describe((term, chain)));
        let explanation = format!(
            "At index {index} n{} committed an entry of {first}, and n{} committed one of \
             {second}. One of the two is lost, even if it was acknowledged to a client.",
            known.by.node(),
            line.record.node,
        );
        let headline = "Two different entries were committed at one index.";
        let draft = line.draft("commit-replaced", headline, explanation, &[known.by]);
        found.add(draft.with_entries(index, index));
    }
}

impl Check for CommitImmutable {
    fn needs(&self) -> &'static [Need] {
        use EventKind::{Boot, Commit, Truncate};
        &[
            Need(&[], &[(Commit, &["entry_term"])]),
            Need(&[], &[(Boot, &["commit", "last_index"]), (Truncate, &[])]),
        ]
    }

    fn summary(&self) -> CheckSummary {
        let compared = self.known.counts().1 + self.truncations;
        let idle = ["no commit index was logged twice", "a run in which several nodes commit"];
        CheckSummary::new("commit-immutable", "committed entries are never replaced or removed")
            .exercised_if(compared > 0, idle)
            .with_summary(
                "committed up to index {}, {} commit indexes compared",
                &[self.highest, compared],
            )
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        let node = line.node;
        match (line.event.kind, line.event.entry(), &line.event.index) {
            (EventKind::Commit, Some(to), _) => self.committed(line, to, found),
            (EventKind::Truncate, _, Some(from)) => {
                let kept =
                    if line.is_exact() { [node.commit, node.applied_ever] } else { [node.kept; 2] };
                if !line.is_exact() {
                    if node.kept.value == 0 {
                        return;
                    }
                    self.truncations += 1;
                    self.highest = self.highest.max(node.kept.value);
                }
                let Some(lost) = kept.into_iter().find(|logged| logged.value >= *from) else {
                    return;
                };
                let explanation = format!(
                    "n{} removed its log from index {from} on, although it had committed up to \
                     {}.",
                    line.record.node, lost.value,
                );
                let headline = "A node removed entries that it had committed.";
                let draft = line.draft("commit-removed", headline, explanation, &[lost.by]);
                found.add(draft.with_entries(*from, lost.value));
            }
            _ => {}
        }
    }
}

/// A leader commits only entries of its own term that a majority has on disk.
///
/// During a term, a voter's log cannot have entries newer than the leader's. So a voter has an
/// entry of that term on disk exactly if it logged an entry of that term as durable, at that index
/// or a later one. The voter logs this before it answers the leader. The comparison waits until the
/// end of the trace, so that it does not depend on clocks.
#[derive(Debug, Default)]
pub(crate) struct CommitRule {
    /// The highest index of each term that a node logged as durable.
    durable: HashMap<(NodeId, Term), Index>,
    /// The highest match index that the leader of a term counted for another voter.
    counted: BTreeMap<(Term, NodeId), Logged<Index>>,
    commits: u64,
    /// Used instead of the fields above for third-party servers.
    majority: DurableMajority,
}

impl CommitRule {
    fn durable(&mut self, node: NodeId, last: Position) {
        let highest = self.durable.entry((node, last.term)).or_default();
        *highest = last.index.max(*highest);
    }

    fn count(&mut self, line: &Line<'_>, matched: &[(NodeId, Index)], elected_at: Index) {
        let (term, leader) = (line.term(), line.record.node);
        for &(voter, is) in matched {
            // Entries of earlier terms prove nothing, because the voter may have had them before.
            if voter == leader || is <= elected_at {
                continue;
            }
            let counted = Logged { value: is, by: line.by };
            let highest = self.counted.entry((term, voter)).or_insert(counted);
            if highest.value < is {
                *highest = counted;
            }
        }
    }

    fn leader_commits(
        &mut self,
        line: &Line<'_>,
        to: Position,
        matched: &[(NodeId, Index)],
        found: &mut Findings,
    ) {
        self.commits += 1;
        let (node, term, index) = (line.record.node, line.term(), to.index);
        let leader = line.node;
        let of = |id| matched.iter().find(|(voter, _)| *voter == id).map_or(0, |(_, at)| *at);
        let mut add = |anomaly, headline, explanation| {
            found.add(line.draft(anomaly, headline, explanation, &[]));
        };
        if to.term != term {
            let explanation = format!(
                "n{node} committed index {index} of term {} by counting replicas, as leader of \
                 term {term}. A later leader may still replace such an entry (Raft paper, Figure \
                 8).",
                to.term,
            );
            let headline = "A leader committed an entry of an earlier term by counting replicas.";
            add("old-term-committed", headline, explanation);
        }
        let knows_all = leader.membership.voters.union(&leader.membership.voters_outgoing);
        let is_current = knows_all.eq(matched.iter().map(|(voter, _)| voter));
        if is_current && !is_quorum(&leader.membership, |id| of(id) >= index) {
            let counts: Vec<String> =
                matched.iter().map(|(id, at)| format!("n{id} {at}")).collect();
            let explanation = format!(
                "n{node} committed index {index} with match indexes {}; the voters were {}{}.",
                counts.join(", "),
                voters(&leader.membership),
                lacking(&leader.membership, |id| of(id) >= index),
            );
            add(
                "minority-commit",
                "A leader committed an entry that no majority had.",
                explanation,
            );
        }
        let durable = leader.durable.value.index;
        if of(node) >= index && durable < index {
            let explanation = format!(
                "n{node} counted itself for index {index}, but its log was durable only up to \
                 {durable}."
            );
            let headline = "A leader counted itself before its disk had the entry.";
            add("undurable-commit", headline, explanation);
        }
    }
}

impl Check for CommitRule {
    fn needs(&self) -> &'static [Need] {
        use EventKind::{Apply, Boot, Commit, Config, Durable};
        const BOOT: (EventKind, &[&str]) = (Boot, &["last_index"]);
        &[
            Need(&[Complete], &[BOOT, (Config, &["index"]), (Durable, &[]), (Commit, &[])]),
            Need(&[Complete], &[BOOT, (Config, &["index"]), (Durable, &[]), (Apply, &[])]),
        ]
    }

    fn summary(&self) -> CheckSummary {
        let idle =
            ["no leader committed an entry with a known quorum", "a run in which clients write"];
        let commits = self.commits + self.majority.compared;
        CheckSummary::new(
            "commit-rule",
            "leaders commit only entries of their own term that a majority has on disk",
        )
        .exercised_if(commits > 0, idle)
        .with_summary("{} commits by leaders", &[commits])
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        if !line.is_exact() {
            return self.majority.on_line(line);
        }
        let (event, node) = (line.event, line.record.node);
        let Some(entry) = event.entry().or(event.last()) else { return };
        match (event.kind, &event.matched) {
            (EventKind::Boot | EventKind::Durable | EventKind::SnapshotInstalled, _) => {
                self.durable(node, entry);
            }
            (EventKind::Append, _) if !line.is_of_leader() => self.durable(node, entry),
            (EventKind::Commit, Some(matched)) => {
                self.leader_commits(line, entry, matched, found);
                if let Some(reign) = line.node.leadership() {
                    self.count(line, matched, reign.elected_at.index);
                }
            }
            _ => {}
        }
    }

    fn end(&mut self, nodes: &Nodes, found: &mut Findings) {
        self.majority.end(nodes, found);
        for (&(term, voter), &Logged { value: matched, by }) in &self.counted {
            let durable = self.durable.get(&(voter, term)).copied().unwrap_or(0);
            if durable >= matched || !nodes.trace_continues_after(voter, by.at_ns) {
                continue;
            }
            let explanation = format!(
                "n{} counted n{voter} for entries up to index {matched} of term {term}, but the \
                 trace of n{voter} shows no durable entry of that term beyond {durable}.",
                by.node(),
            );
            let headline = "A leader counted entries that a voter does not have on disk.";
            let draft = Draft::new("undurable-commit", headline, explanation, &[by]);
            found.add(draft.with_nodes([voter]));
        }
    }
}

/// A committed index, and the term of its entry if that is known.
type Committed = (Index, Option<Term>);

/// A leader at the time of its election.
#[derive(Clone, Debug)]
struct Elected {
    log: LogTerms,
    last_index: Index,
    /// The term of the last entry, if the log's other terms may be unknown.
    last_term: Option<Term>,
    by: Evidence,
    /// The highest commit index of an earlier term that its log was compared with.
    compared: u64,
}

/// Leader Completeness (paper section 5.4): a leader has every entry that was committed in an
/// earlier term.
///
/// If a node logs a commit in some term, the entry was committed in that term or before, so every
/// leader of a later term must have it. Only the highest such commit is compared. The lower ones
/// are its prefix, which `commit-immutable` and `log-matching` cover. A deposed leader may learn of
/// a commit after its successor was elected, so the comparison is made whichever of the two is
/// logged first.
///
/// Many lines show a commit but not the node's term. Such a commit binds the leaders whose campaign
/// began after it was logged, because all their votes were cast after a majority had the entry.
#[derive(Debug, Default)]
pub(crate) struct LeaderCompleteness {
    /// The highest commit logged in each term.
    commits: BTreeMap<Term, Logged<Committed>>,
    /// Each new highest commit of a third-party server.
    in_order: Vec<Logged<Committed>>,
    leaders: BTreeMap<(Term, NodeId), Elected>,
    compared: u64,
}

impl Elected {
    fn compare(&mut self, term: Term, commit: &Logged<Committed>, found: &mut Findings) {
        let (index, entry_term) = commit.value;
        self.compared = self.compared.max(index);
        let lacks = match (self.log.term_at(index), self.last_term, entry_term) {
            _ if self.last_index < index => format!("its log ended at index {}", self.last_index),
            (Some(own), _, Some(committed)) if own != committed => {
                format!("it had an entry of term {own} there")
            }
            (_, Some(last), Some(committed)) if last < committed => {
                format!("its log ended with an entry of term {last}")
            }
            _ => return,
        };
        let of_term = entry_term.map_or(String::new(), |term| format!(" of term {term}"));
        let explanation = format!(
            "n{} logged that index {index}{of_term} was committed. When n{} was elected leader of \
             term {term}, {lacks}.",
            commit.by.node(),
            self.by.node(),
        );
        let headline = "A node was elected leader without an entry that was already committed.";
        let evidence = [commit.by, self.by];
        let draft = Draft::new("leader-lacks-commit", headline, explanation, &evidence);
        // A deposed leader may commit long after the election. Until it does, nothing is wrong.
        let draft = draft.at(self.by.at_ns.max(commit.by.at_ns));
        found.add(draft.with_entries(index.min(self.last_index.saturating_add(1)), index));
    }
}

impl LeaderCompleteness {
    fn committed(&mut self, term: Term, commit: Logged<Committed>, found: &mut Findings) {
        let highest = self.commits.entry(term).or_insert(commit);
        if highest.value.0 < commit.value.0 {
            *highest = commit;
        }
        for (&(later, _), elected) in self.leaders.range_mut((term.saturating_add(1), 0)..) {
            if elected.compared < commit.value.0 {
                self.compared += 1;
                elected.compare(later, &commit, found);
            }
        }
    }

    fn elected(&mut self, line: &Line<'_>, found: &mut Findings) {
        let (event, node) = (line.event, line.node);
        let Some((term, mut last_index)) = event.term.zip(event.last_index) else { return };
        let mut log = LogTerms::default();
        if let Some(last) = event.last() {
            if line.is_exact() || line.is_whole() && line.nodes.shows_installs() {
                log.clone_from(&node.log);
            }
            log.ends(last, node.applied_ever.value);
            last_index = log.last().index;
        }
        let last_term = event.last_term.filter(|_| !line.is_exact());
        let mut elected = Elected { log, last_index, last_term, by: line.by, compared: 0 };
        let candidacy = node.candidacy.as_ref().filter(|it| it.term == term && line.is_whole());
        let before_campaign = candidacy.and_then(|candidacy| {
            self.in_order.iter().rfind(|commit| commit.by.at_ns < candidacy.after_ns)
        });
        let earlier = self.commits.range(..term).map(|(_, commit)| commit).chain(before_campaign);
        if let Some(highest) = earlier.max_by_key(|commit| commit.value.0) {
            self.compared += 1;
            elected.compare(term, highest, found);
        }
        // A poll shows a leader's log only some time after its election.
        let key = (term, line.record.node);
        if line.record.source != Source::Status || !self.leaders.contains_key(&key) {
            self.leaders.insert(key, elected);
        }
    }
}

impl Check for LeaderCompleteness {
    fn needs(&self) -> &'static [Need] {
        use EventKind::{Apply, Boot, Campaign, Commit, Leader, Status};
        const LEADER: (EventKind, &[&str]) = (Leader, &["last_index"]);
        const CAMPAIGN: (EventKind, &[&str]) = (Campaign, &["last_index", "last_term"]);
        &[
            Need(&[], &[LEADER, (Commit, &["term"])]),
            Need(&[], &[LEADER, (Status, &["term", "commit"])]),
            Need(&[], &[(Status, &["term", "commit", "last_index"])]),
            Need(&[Complete], &[CAMPAIGN, (Leader, &[]), (Boot, &["commit"])]),
            Need(&[Complete], &[CAMPAIGN, (Leader, &[]), (Status, &["commit"])]),
            Need(&[Complete], &[CAMPAIGN, (Leader, &[]), (Apply, &[])]),
        ]
    }

    fn summary(&self) -> CheckSummary {
        let idle = [
            "no leader was elected after an entry of an earlier term was committed",
            "faults that hit the leader: --faults kill",
        ];
        let seen = [self.leaders.len() as u64, self.compared];
        CheckSummary::new(
            "leader-completeness",
            "a leader has every entry that was committed before its term",
        )
        .exercised_if(self.compared > 0, idle)
        .with_summary("{} leaders, {} comparisons with commits of earlier terms", &seen)
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        let event = line.event;
        if event.kind == EventKind::Leader {
            return self.elected(line, found);
        }
        let Some(index) = event.committed() else { return };
        let commit = Logged { value: (index, event.entry_term), by: line.by };
        if let Some(term) = event.term.filter(|_| event.kind == EventKind::Commit) {
            self.committed(term, commit, found);
        }
        if !line.is_exact() && self.in_order.last().map_or(0, |it| it.value.0) < index {
            self.in_order.push(commit);
        }
    }
}

/// A membership, the index from which it applies, and the line that logged it.
#[derive(Clone, Debug)]
struct ActiveMembership {
    from: Index,
    membership: Membership,
    by: Evidence,
}

/// All nodes have the same membership at each index (paper section 6, thesis 4.1), whether they got
/// it from a log entry or from a snapshot.
///
/// An uncommitted entry may be replaced, and its membership with it. So a node's membership is
/// compared only over committed indexes: from the index that introduced it (or that the node booted
/// with) to the node's commit index. If these ranges overlap for two nodes, their memberships must
/// be equal. Other servers may log a change long after its entry, so their membership is compared
/// only at the index that introduced it.
#[derive(Debug, Default)]
pub(crate) struct MembersAgree {
    nodes: BTreeMap<NodeId, ActiveMembership>,
    /// Each membership as it was first logged, and the last index at which it applied. Ranges of
    /// the same membership do not overlap.
    known: Vec<(ActiveMembership, Index)>,
    reported: HashSet<LineLocation>,
    compared: u64,
}

impl MembersAgree {
    fn committed(&mut self, line: &Line<'_>, commit: Index, found: &mut Findings) {
        let node = line.record.node;
        let Some(own) = self.nodes.get(&node) else { return };
        if own.from > commit || own.membership == Membership::default() {
            return;
        }
        let commit = if line.is_exact() { commit } else { own.from };
        let mut is_agreed = false;
        for (known, to) in &mut self.known {
            if known.from > commit || *to < own.from {
                continue;
            }
            self.compared += u64::from(known.by.node() != node);
            if known.membership == own.membership {
                (known.from, *to) = (known.from.min(own.from), commit.max(*to));
                is_agreed = true;
            } else if self.reported.insert(own.by.location) {
                found.add(differs(known, own).at(line.record.time_ns));
            }
        }
        if !is_agreed {
            self.known.push((own.clone(), commit));
        }
        if !line.is_exact() {
            self.nodes.remove(&node);
        }
    }
}

fn differs(known: &ActiveMembership, own: &ActiveMembership) -> Draft {
    let words = |it: &ActiveMembership| {
        let (members, who) = (&it.membership, name(it.by.node()));
        match members.learners.is_empty() {
            true => format!("{} for {who}", voters(members)),
            false => {
                format!("{} with learners {} for {who}", voters(members), list(&members.learners))
            }
        }
    };
    let explanation = format!(
        "At index {}, which is committed, the voters are {} and {}. Majorities of different \
         memberships may have no node in common.",
        known.from.max(own.from),
        words(known),
        words(own),
    );
    let headline = "Nodes disagree on the cluster's membership.";
    Draft::new("members-differ", headline, explanation, &[known.by, own.by])
}

impl Check for MembersAgree {
    fn needs(&self) -> &'static [Need] {
        use EventKind::{Apply, Commit, Config};
        &[
            Need(&[Complete], &[(Config, &["index"]), (Apply, &[])]),
            Need(&[Complete], &[(Config, &["index"]), (Commit, &[])]),
        ]
    }

    fn summary(&self) -> CheckSummary {
        let idle = [
            "no two nodes committed the same index with a known membership",
            "a run in which several nodes commit",
        ];
        let spec =
            CheckSummary::new("members-agree", "all nodes have the same membership at each index")
                .exercised_if(self.compared > 0, idle);
        match self.known.len() as u64 {
            1 => {
                spec.with_summary("one membership, {} comparisons between nodes", &[self.compared])
            }
            many => spec.with_summary(
                "{} successive memberships, {} comparisons between nodes",
                &[many, self.compared],
            ),
        }
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        let (node, event) = (line.record.node, line.event);
        if line.record.source == Source::Status {
            return;
        }
        let own = self.nodes.get(&node);
        let is_current = |own: &ActiveMembership| line.is_whole() && own.by.is_same_boot(&line.by);
        let is_outdated = own.is_some_and(|own| match (event.kind, event.index) {
            _ if !line.is_exact() && !is_current(own) => true,
            // The membership that results is logged next, or was logged just before.
            (EventKind::Truncate, Some(from)) => own.from >= from,
            (EventKind::SnapshotInstalled, last) => !line.is_exact() || Some(own.from) < last,
            (EventKind::Append, Some(last)) if !line.is_exact() => {
                own.from >= event.first_index.unwrap_or(last)
            }
            _ => false,
        });
        if is_outdated {
            self.nodes.remove(&node);
        }
        let from = match (event.kind, event.index) {
            (EventKind::Boot, _) if line.is_exact() => event.last_index,
            (EventKind::Config, index) => index,
            (EventKind::Commit | EventKind::Apply, Some(index)) => {
                return self.committed(line, index, found);
            }
            _ => return,
        };
        match from.zip(event.membership()) {
            Some((from, membership)) => {
                self.nodes.insert(node, ActiveMembership { from, membership, by: line.by })
            }
            None => self.nodes.remove(&node),
        };
    }
}
