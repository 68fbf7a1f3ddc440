//! Invariants of committed entries: they never change, and leaders follow the commit rule.

use std::collections::BTreeMap;

use hashbrown::HashMap;
use whitewater_history::internal::Heading;
use whitewater_raft::{Chain, Index, NodeId, Position, Term};

use crate::run::raft::election::leaders::{is_quorum, lacking, voters};
use crate::run::raft::finding::{Draft, Findings};

use super::majority::DurableMajority;
use crate::recording::raft_event::EventKind;
use crate::recording::raft_event::Guarantee::Complete;
use crate::run::raft::needs::Need;
use crate::run::raft::node::{FirstLogged, Line, Logged, Nodes};
use crate::run::raft::{Check, CheckSummary};

/// A committed entry is never changed or removed (5.4.2).
const COMMIT_IMMUTABLE: Heading =
    Heading::new("commit-immutable", "committed entries are never replaced or removed");
/// A leader only commits an entry of its own term that a majority has persisted (5.4.2).
const COMMIT_RULE: Heading = Heading::new(
    "commit-rule",
    "leaders commit only entries of their own term that a majority has on disk",
);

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
        CheckSummary::new(COMMIT_IMMUTABLE).exercised_if(compared > 0, idle).with_summary(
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
        CheckSummary::new(COMMIT_RULE)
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
