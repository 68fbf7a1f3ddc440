//! Log invariants: logs that share an entry share its prefix, leaders only append, and followers
//! copy their leader.

use hashbrown::HashMap;
use whitewater_history::internal::Heading;
use whitewater_raft::{Chain, Index, NodeId, Position, Term};

use crate::recording::raft_event::Guarantee::Complete;
use crate::recording::raft_event::{EventKind, RaftEvent};
use crate::run::raft::finding::{Evidence, Findings};
use crate::run::raft::needs::Need;
use crate::run::raft::node::{FirstLogged, Leadership, Line, Logged};
use crate::run::raft::{Check, CheckSummary};

/// If two logs share an entry, they are identical up to it (5.3).
const LOG_MATCHING: Heading =
    Heading::new("log-matching", "logs that share an entry are identical up to it");
/// A leader never removes or overwrites its entries (5.3).
const LEADER_APPEND_ONLY: Heading =
    Heading::new("leader-append-only", "leaders only append, and only entries of their own term");
/// A follower only removes conflicting entries, and only commits entries that its leader sent (Figure 2).
const APPEND_ENTRIES: Heading = Heading::new(
    "append-entries",
    "followers remove and commit entries according to their leader's log",
);

/// The anomaly of a follower that treats its log as matching the leader's when it does not.
const UNMATCHED: &str = "unmatched-entry";

/// Log Matching (paper section 5.3): logs that have the same entry have the same entries before it.
///
/// A chain hash covers a whole prefix, so the invariant takes one comparison: the same index and
/// term always have the same chain, on any node and in any event. A follower that acknowledges an
/// entry claims that its log matches the leader's. That claim is checked at once, because a
/// diverged log may not share a logged entry with another log for a long time.
///
/// Other servers give a hash of each entry instead. The same index and term must then have the same
/// hash, and follow an entry of the same term. By induction that equals comparing chains, but it
/// also works after a snapshot or a lost line, where a chain cannot be computed.
#[derive(Debug, Default)]
pub(crate) struct LogMatching {
    chains: FirstLogged<Position, Chain>,
    hashes: FirstLogged<Position, Chain>,
    previous_terms: FirstLogged<Position, Term>,
    acks: u64,
    /// Acknowledged entries that the leader has not logged.
    unknown: Vec<PendingAck>,
}

/// An entry that a follower acknowledged beyond the end of the log in its leader's trace. A leader
/// logs an entry before it sends it, so either it never had the entry, or it was killed and its
/// last lines are missing. Its next line shows which.
#[derive(Clone, Copy, Debug)]
struct PendingAck {
    by: Evidence,
    leader: NodeId,
    boot: u64,
    term: Term,
    matched: Index,
}

impl LogMatching {
    /// Compares the entries that a third-party server appends with their other copies.
    fn copied(&mut self, line: &Line<'_>, found: &mut Findings) {
        let (event, node) = (line.event, line.record.node);
        let mut report = |Position { index, term }, first: Evidence, what: String| {
            let explanation = format!(
                "The entry at index {index} of term {term} {what} on n{node}. So the logs differ \
                 at or before that index."
            );
            let headline = "Two logs have the same index and term but different entries.";
            let draft = line.draft("logs-diverge", headline, explanation, &[first]);
            found.add(draft.with_entries(index, index));
        };
        if let Some((entry, hash)) = event.entry().zip(event.hash)
            && let Some(known) = self.hashes.before(line, entry, hash)
            && known.value != hash
        {
            let what = format!("has hash {} on n{} and {hash}", known.value, known.by.node());
            report(entry, known.by, what);
        }
        let is_known = line.is_whole() && line.nodes.shows_installs();
        if let Some(first) = event.first().filter(|first| first.index > 1 && is_known)
            && let Some(term) = line.node.log.term_at(first.index - 1)
            && let Some(known) = self.previous_terms.before(line, first, term)
            && known.value != term
        {
            let (other, of_other) = (known.by.node(), known.value);
            let what = format!("follows one of term {of_other} on n{other} and of term {term}");
            report(first, known.by, what);
        }
    }

    /// Checks a follower's acknowledgement, if the term at that index is known for both logs. A
    /// leader's log only grows during its term, so the entries in its trace so far are the ones
    /// that it sent.
    fn ack(&mut self, line: &Line<'_>, leader: NodeId, matched: Index, found: &mut Findings) {
        let (follower, term) = (line.record.node, line.term());
        let (own, leading) = (line.node, line.nodes.get(leader));
        if leading.leadership().is_none_or(|reign| reign.term != term) || follower == leader {
            return;
        }
        if leading.log.last().index < matched {
            let (by, boot) = (line.by, leading.boot);
            self.unknown.push(PendingAck { by, leader, boot, term, matched });
            return;
        }
        let terms = own.log.term_at(matched).zip(leading.log.term_at(matched));
        let Some((own_term, leading_term)) = terms else { return };
        self.acks += 1;
        if own_term == leading_term {
            return;
        }
        let explanation = format!(
            "n{follower} reported to n{leader}, the leader of term {term}, that their logs match \
             up to index {matched}. But there n{follower} has an entry of term {own_term}, and \
             the leader has one of term {leading_term}."
        );
        let headline = "A follower acknowledged an entry although its log has a different one.";
        let evidence = [own.durable.by, leading.durable.by];
        let draft = line.draft(UNMATCHED, headline, explanation, &evidence);
        found.add(draft.with_nodes([leader]).with_entries(matched, matched));
    }

    /// Resolves pending acknowledgements at the leader's next line. An entry that it has not logged
    /// by now, it did not have.
    fn resolve_pending_acks(&mut self, line: &Line<'_>, found: &mut Findings) {
        let (record, leading) = (line.record, line.node);
        self.unknown.retain(|unknown| {
            let PendingAck { by, leader, boot, term, matched } = *unknown;
            if leader != record.node || record.time_ns <= by.at_ns {
                return true;
            }
            let ended = leading.log.last().index;
            if record.boot == boot && ended < matched {
                let explanation = format!(
                    "n{} reported to n{leader}, the leader of term {term}, that their logs match \
                     up to index {matched}, but the log of n{leader} ended at index {ended}.",
                    by.node()
                );
                let headline = "A follower acknowledged entries that its leader does not have.";
                let draft = line.draft(UNMATCHED, headline, explanation, &[leading.durable.by, by]);
                found.add(draft.at(by.at_ns).with_entries(ended + 1, matched));
            }
            false
        });
    }

    /// Detects a follower that appends its leader's entries after an entry that differs from the
    /// leader's. The two logs then share an entry but not its prefix.
    fn appended(&self, line: &Line<'_>, first: Index, last: Position, found: &mut Findings) {
        let (follower, term, own) = (line.record.node, line.term(), line.node);
        let Some((leader, leading)) = line.leader() else { return };
        let before = first.saturating_sub(1);
        let terms = own.log.term_at(before).zip(leading.log.term_at(before));
        let Some((own_term, leading_term)) = terms else { return };
        if own_term == leading_term || leading.log.term_at(last.index) != Some(last.term) {
            return;
        }
        let explanation = format!(
            "n{follower} appended the entries from index {first} on from n{leader}, the leader \
             of term {term}. Before them, at index {before}, it has an entry of term {own_term}, \
             and the leader has one of term {leading_term}."
        );
        let headline = "A follower appended entries after an entry that differs from its leader's.";
        let evidence = [own.durable.by, leading.durable.by];
        let draft = line.draft(UNMATCHED, headline, explanation, &evidence);
        found.add(draft.with_nodes([leader]).with_entries(before, before));
    }
}

impl Check for LogMatching {
    fn needs_unique_terms(&self) -> bool {
        true
    }

    fn needs(&self) -> &'static [Need] {
        &[
            Need(&[], &[(EventKind::Append, &["hash"])]),
            Need(&[Complete], &[(EventKind::Append, &[]), (EventKind::SnapshotInstalled, &[])]),
        ]
    }

    fn summary(&self) -> CheckSummary {
        let idle =
            ["no entry was logged twice with its chain hash", "a run in which clients write"];
        let of_entries = self.hashes.counts().max(self.previous_terms.counts());
        let (named, again) = self.chains.counts().max(of_entries);
        let summary = match of_entries {
            (0, _) => {
                "{} entries logged with their chain hash, {} of them more than once; {} \
                 acknowledgements"
            }
            _ => "{} entries, {} comparisons between their copies",
        };
        CheckSummary::new(LOG_MATCHING)
            .exercised_if(again > 0, idle)
            .with_summary(summary, &[named, again, self.acks])
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        let event = line.event;
        if !line.is_exact() {
            if event.kind == EventKind::Append {
                self.copied(line, found);
            }
            return;
        }
        self.resolve_pending_acks(line, found);
        match (event.kind, event.peer.zip(event.index), event.first_index.zip(event.entry())) {
            (EventKind::Ack, Some((to, matched)), _) => self.ack(line, to, matched, found),
            (EventKind::Append, _, Some((first, last))) => self.appended(line, first, last, found),
            _ => {}
        }
        let Some((position, chain)) = logged_chain(event) else { return };
        let Some(&mut known) = self.chains.before(line, position, chain) else { return };
        if known.value == chain {
            return;
        }
        let Position { index, term } = position;
        let (node, before) = (line.record.node, known.value);
        let (anomaly, headline, explanation) = match known.same_node_phrases(line) {
            Some((first, then)) => (
                "log-changed",
                "A node's log changed before an entry that it kept.",
                format!(
                    "On n{node} the entry at index {index} of term {term} had chain hash \
                     {before} {first}, and {chain} {then}. So the node's own log changed at or \
                     before that index."
                ),
            ),
            None => (
                "logs-diverge",
                "Two logs have the same entry but different entries before it.",
                format!(
                    "The entry at index {index} of term {term} has chain hash {before} on n{} \
                     and {chain} on n{node}. So their logs differ at or before that index.",
                    known.by.node()
                ),
            ),
        };
        found.add(line.draft(anomaly, headline, explanation, &[known.by]));
    }
}

/// The entry and the chain hash in an event, if it has them. An empty log has none.
fn logged_chain(event: &RaftEvent) -> Option<(Position, Chain)> {
    let (chain, position) = (event.chain?, event.entry().or(event.last())?);
    (position.index > 0 && chain != Chain::default()).then_some((position, chain))
}

/// Leader Append-Only (paper section 5.3): a leader never removes or overwrites entries, and the
/// entries that it creates have its own term.
///
/// Another server's storage may still be working on its time as a follower, so only the entries
/// after its election count.
#[derive(Debug, Default)]
pub(crate) struct LeaderAppendOnly {
    appends: u64,
}

impl Check for LeaderAppendOnly {
    fn needs(&self) -> &'static [Need] {
        &[Need(&[Complete], &[(EventKind::Leader, &[]), (EventKind::Append, &["term"])])]
    }

    fn summary(&self) -> CheckSummary {
        let idle = ["no leader appended an entry", "a run in which clients write"];
        CheckSummary::new(LEADER_APPEND_ONLY)
            .exercised_if(self.appends > 0, idle)
            .with_summary("{} batches appended by leaders", &[self.appends])
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        let Line { record, event, node, .. } = *line;
        let Some((term, index)) = event.term.zip(event.index) else { return };
        let reign = node.leadership().filter(|reign| reign.term == term);
        let is_checked = |reign: &&Leadership| match line.is_exact() {
            true => line.is_of_leader(),
            false => {
                let has_own_entries = node.log.last().term == term;
                let is_new = event.first_index.unwrap_or(index) > reign.elected_at.index;
                let is_removal = event.kind == EventKind::Truncate;
                let removes_nothing = is_removal && index > node.log.last().index;
                line.is_whole() && (has_own_entries || is_new) && !removes_nothing
            }
        };
        let Some(reign) = reign.filter(is_checked) else { return };
        let mut report = |anomaly, headline, detail| {
            let explanation = format!("n{} {detail}, as leader of term {term}.", record.node);
            found.add(line.draft(anomaly, headline, explanation, &[reign.by]));
        };
        match (event.kind, event.first().or(event.entry()).zip(event.entry())) {
            (EventKind::Truncate, _) => {
                let detail = format!("removed its log from index {index} on");
                report("leader-truncates", "A leader removed entries.", detail);
            }
            (EventKind::Append, Some((first, last))) => {
                self.appends += 1;
                let end = node.log.last().index;
                if first.index <= end {
                    let detail = format!("wrote index {} when its log ended at {end}", first.index);
                    report("leader-overwrites", "A leader overwrote an entry.", detail);
                }
                if first.term != term || last.term != term {
                    let detail =
                        format!("appended entries of terms {} to {}", first.term, last.term);
                    report("foreign-term", "A leader created entries of another term.", detail);
                }
            }
            _ => {}
        }
    }
}

/// A follower's commit of an entry that differs from its leader's. It becomes a finding if the
/// follower removes the entry.
#[derive(Debug)]
struct SuspectCommit {
    by: Evidence,
    term: Term,
    leader: NodeId,
    index: Index,
    explanation: String,
}

/// The follower's side of AppendEntries (paper, Figure 2): it removes entries only if they conflict
/// with the leader's, and it commits no further than the leader has sent.
///
/// A leader's log only grows during its term, so it keeps every entry in its trace until the term
/// ends. A removed entry had no conflict if the leader has the same one. If a follower commits an
/// entry and later removes it because the leader has a different one, the leader had not sent that
/// index at the time of the commit. Otherwise the entry would have been removed first. A follower
/// that keeps such an entry violates Log Matching instead.
///
/// One message both removes entries and replaces them, so a node never takes part in an election
/// between the two steps.
#[derive(Debug, Default)]
pub(crate) struct AppendEntries {
    beyond: HashMap<NodeId, SuspectCommit>,
    /// The first and the last index that each node removed and has not replaced yet.
    removed: HashMap<NodeId, Logged<(Index, Index)>>,
    removals: u64,
    commits: u64,
}

impl AppendEntries {
    /// Called when a node takes part in an election.
    fn joins_election(&mut self, line: &Line<'_>, found: &mut Findings) {
        let (node, term) = (line.record.node, line.term());
        let Some(Logged { value: (from, to), by }) = self.removed.remove(&node) else { return };
        if !by.is_same_boot(&line.by) {
            return;
        }
        let explanation = format!(
            "n{node} removed its log from index {from} to {to} and took part in the election of \
             term {term} without those entries, although no leader had replaced them. The removed \
             entries may have been committed on the assumption that they were on its disk."
        );
        let headline = "A node removed entries that no leader replaced.";
        let draft = line.draft("removed-for-nothing", headline, explanation, &[by]);
        found.add(draft.with_entries(from, to));
    }

    fn removed(&mut self, line: &Line<'_>, from: Index, last: Position, found: &mut Findings) {
        let (follower, term) = (line.record.node, line.term());
        let is_it = |it: &SuspectCommit| {
            it.by.is_same_boot(&line.by) && it.term == term && from <= it.index
        };
        if let Some(beyond) = self.beyond.remove(&follower).filter(is_it) {
            let SuspectCommit { by, leader, index, explanation, .. } = beyond;
            let headline = "A follower committed entries that its leader had not sent.";
            let draft = line.draft("commit-beyond-match", headline, explanation, &[by]);
            found.add(draft.at(by.at_ns).with_nodes([leader]).with_entries(index, index));
        }
        let Some((leader, leading)) = line.leader() else { return };
        self.removals += 1;
        let log = &line.node.log;
        // The known part of its log must be a prefix of the log that it truncated.
        let known = log.last();
        if last.index < known.index || last.term < known.term {
            return;
        }
        let Some(entry_term) = log.term_at(from) else { return };
        if leading.log.term_at(from) != Some(entry_term) {
            return;
        }
        let explanation = format!(
            "n{follower} removed its log from index {from} on, where it had an entry of term \
             {entry_term}. n{leader}, the leader of term {term}, has the same entry. The removed \
             entries may have been committed on the assumption that they were on the follower's \
             disk."
        );
        let headline = "A follower removed entries that do not conflict with its leader's.";
        let draft = line.draft("needless-truncate", headline, explanation, &[leading.durable.by]);
        found.add(draft.with_nodes([leader]).with_entries(from, last.index));
    }

    fn committed(&mut self, line: &Line<'_>, Position { index, term: own_term }: Position) {
        let (follower, term, by) = (line.record.node, line.term(), line.by);
        let Some((leader, leading)) = line.leader() else { return };
        let Some(leading_term) = leading.log.term_at(index) else { return };
        self.commits += 1;
        if leading_term == own_term {
            return;
        }
        let explanation = format!(
            "n{follower} committed up to index {index}, where it had an entry of term {own_term}. \
             n{leader}, the leader of term {term}, has one of term {leading_term} there, and \
             n{follower} removed its own later."
        );
        let beyond = SuspectCommit { by, term, leader, index, explanation };
        self.beyond.entry(follower).or_insert(beyond);
    }
}

impl Check for AppendEntries {
    fn summary(&self) -> CheckSummary {
        let idle = [
            "no follower's commit or removal could be compared with its leader's log",
            "a run in which clients write, with traces of all nodes",
        ];
        let summary = "{} commits and {} removals by followers, compared with the leader's log";
        CheckSummary::new(APPEND_ENTRIES)
            .exercised_if(self.removals + self.commits > 0, idle)
            .with_summary(summary, &[self.commits, self.removals])
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        let event = line.event;
        let index = event.index.unwrap_or_default();
        match event.kind {
            EventKind::Truncate => {
                let old_last = event.last().unwrap_or_default();
                let removed = Logged { value: (index, old_last.index), by: line.by };
                self.removed.insert(line.record.node, removed);
                self.removed(line, index, old_last, found);
            }
            EventKind::Vote | EventKind::PreVote | EventKind::Campaign | EventKind::Leader => {
                self.joins_election(line, found);
            }
            // A follower that appends after the suspect entry is keeping it.
            EventKind::Append => {
                let first = event.first_index.unwrap_or(index);
                self.removed.remove(&line.record.node);
                self.beyond.retain(|node, it| *node != line.record.node || first <= it.index);
            }
            EventKind::Commit if !line.is_of_leader() => {
                self.committed(line, event.entry().unwrap_or_default());
            }
            _ => {}
        }
    }
}
