//! State machine invariants: all nodes apply the same entries and reach the same state, and terms
//! and indexes never decrease.

use whitewater_history::internal::Heading;
use whitewater_raft::{Chain, Index, Term};

use crate::recording::raft_event::{EventKind, RaftEvent, Source};
use crate::run::raft::finding::{Draft, Evidence, Findings};
use crate::run::raft::needs::Need;
use crate::run::raft::node::{FirstLogged, Line, Node};
use crate::run::raft::{Check, CheckSummary};

/// All nodes apply the same entries and reach the same state (5.4.3).
const STATE_MACHINE_SAFETY: Heading = Heading::new(
    "state-machine-safety",
    "every node applies the same entries and reaches the same state",
);
/// Terms never decrease. The commit and applied indexes never decrease between restarts.
const MONOTONIC: Heading =
    Heading::new("monotonic", "terms, commit indexes and applied indexes never decrease");

/// A node's state after it applied an index.
#[derive(Clone, Copy, Debug)]
struct Applied {
    /// 0 if it was not logged.
    term: Term,
    hash: Option<Chain>,
    chain: Option<Chain>,
    state_hash: Option<Chain>,
}

/// State Machine Safety (paper section 5.4.3): at each index, all nodes apply the same entry and
/// reach the same state.
#[derive(Debug, Default)]
pub(crate) struct StateMachineSafety {
    states: FirstLogged<Index, Applied>,
}

impl Check for StateMachineSafety {
    fn needs(&self) -> &'static [Need] {
        use EventKind::Apply;
        &[
            Need(&[], &[(Apply, &["state_hash"])]),
            Need(&[], &[(Apply, &["hash"])]),
            Need(&[], &[(Apply, &["entry_term"])]),
        ]
    }

    fn summary(&self) -> CheckSummary {
        let (applied, again) = self.states.counts();
        let idle =
            ["no applied index was logged twice", "a run in which several nodes apply entries"];
        CheckSummary::new(STATE_MACHINE_SAFETY)
            .exercised_if(again > 0, idle)
            .with_summary("{} applied indexes, {} of them compared", &[applied, again])
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        let Some((index, applied)) = logged_state(line.event) else { return };
        let Some(known) = self.states.before(line, index, applied) else { return };
        let Some(difference) = known.value.difference(&applied) else {
            known.value.complete(&applied);
            return;
        };
        let node = line.record.node;
        let (anomaly, headline, explanation) = match known.same_node_phrases(line) {
            Some((first, then)) => (
                "state-changed",
                "One node logged two different states for the same index.",
                format!(
                    "n{node} logged its state after index {index} twice, {first} and {then}, and \
                     had {difference}."
                ),
            ),
            None => (
                "states-diverge",
                "Two nodes have different states after applying the same index.",
                format!(
                    "After applying index {index}, n{} and n{node} have {difference}.",
                    known.by.node()
                ),
            ),
        };
        found.add(line.draft(anomaly, headline, explanation, &[known.by]));
    }
}

impl Applied {
    /// Describes how two states differ, if they do.
    fn difference(&self, other: &Applied) -> Option<String> {
        if self.term != 0 && other.term != 0 && self.term != other.term {
            return Some(format!("entries of terms {} and {} there", self.term, other.term));
        }
        if let (Some(own), Some(other)) = (self.hash, other.hash)
            && own != other
        {
            return Some(format!("entries with hashes {own} and {other} there"));
        }
        if let (Some(own), Some(other)) = (self.chain, other.chain)
            && own != other
        {
            return Some(format!("logs with chains {own} and {other}"));
        }
        let has_chain = self.chain.or(other.chain).is_some();
        match (self.state_hash, other.state_hash) {
            (Some(own), Some(other)) if own != other => {
                let log = if has_chain { "the same log, and " } else { "" };
                Some(format!("{log}states with hashes {own} and {other}"))
            }
            _ => None,
        }
    }

    fn complete(&mut self, other: &Applied) {
        self.term = self.term.max(other.term);
        self.hash = self.hash.or(other.hash);
        self.chain = self.chain.or(other.chain);
        self.state_hash = self.state_hash.or(other.state_hash);
    }
}

fn logged_state(event: &RaftEvent) -> Option<(Index, Applied)> {
    let (index, chain) = match event.kind {
        EventKind::Boot => (event.applied?, None),
        EventKind::Apply | EventKind::SnapshotWritten | EventKind::SnapshotInstalled => {
            (event.index?, event.chain.filter(|chain| *chain != Chain::default()))
        }
        _ => return None,
    };
    let RaftEvent { hash, state_hash, .. } = *event;
    let term = event.entry_term.unwrap_or(0);
    let has_content = term > 0 || hash.or(chain).or(state_hash).is_some();
    (index > 0 && has_content).then_some((index, Applied { term, hash, chain, state_hash }))
}

/// A node's term never decreases, even across boots. Its commit index and applied index never
/// decrease within a boot.
///
/// The two indexes are not durable, so each boot starts again from the end of the node's snapshot.
#[derive(Debug, Default)]
pub(crate) struct Monotonic {
    /// The lines with a term or an index that could have decreased.
    lines: u64,
    polls: u64,
}

impl Monotonic {
    /// Polls are compared only with each other. The `terms` check covers their terms.
    fn status(&mut self, line: &Line<'_>, found: &mut Findings) {
        let Line { event, node, .. } = *line;
        let indexes = [
            ("commit", event.commit, node.commit),
            ("applied", event.applied, node.applied),
            ("snapshot", event.snapshot_index, node.snapshot),
        ];
        let known = indexes.map(|(name, now, before)| {
            now.filter(|_| before.value > 0).map(|now| (name, now, before))
        });
        self.polls += u64::from(known.iter().any(Option::is_some));
        for (name, now, before) in known.into_iter().flatten().filter(|it| it.1 < it.2.value) {
            let detail = format!("reported the {name} index {} and later {now}", before.value);
            let (anomaly, headline) =
                (format!("{name}-went-back"), format!("A node's {name} index decreased."));
            found.add(went_back(line, [&anomaly, &headline], &detail, before.by));
        }
    }

    fn term(line: &Line<'_>, found: &mut Findings) {
        let (before, now) = (line.node.term, line.term());
        if now >= before.value || line.record.joins() {
            return;
        }
        let is_same_boot = match line.is_exact() {
            true => line.node.boot == line.record.boot,
            false => before.by.is_same_boot(&line.by),
        };
        // Across a restart the cause is lost data, which `boot-equals-disk` reports with a higher
        // priority.
        let anomaly = match is_same_boot {
            true => ["term-went-back", "A node's term decreased."],
            false => {
                ["term-lower-at-start", "A node restarted with a lower term than it had before."]
            }
        };
        let detail = format!("was in term {} and is in term {now} now", before.value);
        found.add(went_back(line, anomaly, &detail, before.by));
    }

    fn applied(line: &Line<'_>, index: Index, found: &mut Findings) {
        let Node { commit, applied, follows_applied, .. } = *line.node;
        let (from, due) = (line.event.first_index.unwrap_or(index), applied.value + 1);
        // Some libraries do not show empty entries to the state machine.
        let shows_all = || follows_applied && line.event.first_index.is_some() && line.is_whole();
        let is_out_of_order = match line.is_exact() {
            true => from != due || index < from,
            // Some logs start at index 0.
            false => {
                from < due && applied.value > 0
                    || from > due && shows_all() && line.nodes.shows_installs()
            }
        };
        if is_out_of_order {
            let detail = format!("applied {from} to {index} when {due} was next");
            let anomaly = ["applied-out-of-order", "A node did not apply its log in order."];
            found.add(went_back(line, anomaly, &detail, applied.by));
        }
        if line.is_exact() && index > commit.value {
            let detail =
                format!("applied up to {index}, but had committed only up to {}", commit.value);
            let headline = "A node applied entries that it did not know to be committed.";
            found.add(went_back(line, ["applied-uncommitted", headline], &detail, commit.by));
        }
    }
}

fn went_back(line: &Line<'_>, anomaly: [&str; 2], detail: &str, before: Evidence) -> Draft {
    let explanation = format!("n{} {detail}, in boot {}.", line.record.node, line.record.boot);
    line.draft(anomaly[0], anomaly[1], explanation, &[before])
}

impl Check for Monotonic {
    fn needs(&self) -> &'static [Need] {
        use EventKind::{Apply, Campaign, Commit, Follower, Status, Term, Vote};
        &[
            Need(&[], &[(Status, &["commit"])]),
            Need(&[], &[(Status, &["applied"])]),
            Need(&[], &[(Status, &["snapshot_index"])]),
            Need(&[], &[(Term, &[])]),
            Need(&[], &[(Follower, &["term"])]),
            Need(&[], &[(Campaign, &[])]),
            Need(&[], &[(Vote, &[])]),
            Need(&[], &[(Commit, &[])]),
            Need(&[], &[(Apply, &[])]),
        ]
    }

    fn summary(&self) -> CheckSummary {
        let idle = ["no node reported a term or an index twice", "a run in which clients write"];
        let summary = match self.polls {
            0 => "{} trace lines checked",
            _ => "{} events and {} status polls checked",
        };
        CheckSummary::new(MONOTONIC)
            .exercised_if(self.lines + self.polls > 0, idle)
            .with_summary(summary, &[self.lines, self.polls])
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        let Line { record, event, node, .. } = *line;
        if record.source == Source::Status {
            return self.status(line, found);
        }
        let has_earlier = event.term.is_some() && node.term.value > 0
            || event.kind == EventKind::Commit && node.commit.value > 0
            || event.kind == EventKind::Apply && node.applied.value > 0;
        self.lines += u64::from(line.is_exact() || has_earlier);
        Monotonic::term(line, found);
        let Some(index) = event.index.filter(|_| node.boot == record.boot) else { return };
        match event.kind {
            EventKind::Commit if index < node.commit.value => {
                let detail =
                    format!("had committed up to {} and now up to {index}", node.commit.value);
                let anomaly = ["commit-went-back", "A node's commit index decreased."];
                found.add(went_back(line, anomaly, &detail, node.commit.by));
            }
            EventKind::Apply => Monotonic::applied(line, index, found),
            _ => {}
        }
    }
}
