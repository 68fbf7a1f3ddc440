//! State machine invariants: all nodes apply the same entries and reach the same state, and terms
//! and indexes never decrease.

use whitewater_raft::event::Event;
use whitewater_raft::{Chain, Index, Term};

use super::finding::Findings;
use super::node::{FirstLogged, Line, Node, joins};
use super::{Check, CheckSummary};

/// A node's state after it applied an index.
#[derive(Clone, Copy, Debug)]
struct Applied {
    /// 0 if it was not logged.
    term: Term,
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
    fn summary(&self) -> CheckSummary {
        let (applied, again) = self.states.counts();
        let title = "every node applies the same entries and reaches the same state";
        let idle =
            ["no applied index was logged twice", "a run in which several nodes apply entries"];
        CheckSummary::new("state-machine-safety", title)
            .exercised_if(again > 0, idle)
            .with_summary("{} applied indexes, {} of them compared", &[applied, again])
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        let Some((index, applied)) = logged_state(&line.record.event) else { return };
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
        if let (Some(own), Some(other)) = (self.chain, other.chain)
            && own != other
        {
            return Some(format!("logs with chains {own} and {other}"));
        }
        match (self.state_hash, other.state_hash) {
            (Some(own), Some(other)) if own != other => {
                Some(format!("the same log, and states with hashes {own} and {other}"))
            }
            _ => None,
        }
    }

    fn complete(&mut self, other: &Applied) {
        self.term = self.term.max(other.term);
        self.chain = self.chain.or(other.chain);
        self.state_hash = self.state_hash.or(other.state_hash);
    }
}

fn logged_state(event: &Event) -> Option<(Index, Applied)> {
    let (index, applied) = match event {
        Event::Boot { applied, state_hash, .. } => {
            (*applied, Applied { term: 0, chain: None, state_hash: Some(*state_hash) })
        }
        Event::Apply { to, chain, state_hash, .. } => {
            (to.index, Applied { term: to.term, chain: Some(*chain), state_hash: *state_hash })
        }
        Event::SnapshotWritten { last, chain, state_hash }
        | Event::SnapshotInstalled { last, chain, state_hash, .. } => {
            let (chain, state_hash) = (Some(*chain), Some(*state_hash));
            (last.index, Applied { term: last.term, chain, state_hash })
        }
        _ => return None,
    };
    let chain = applied.chain.filter(|chain| *chain != Chain::default());
    (index > 0).then_some((index, Applied { chain, ..applied }))
}

/// A node's term never decreases, even across boots. Its commit index and applied index never
/// decrease within a boot.
///
/// The two indexes are not durable, so each boot starts again from the end of the node's snapshot.
#[derive(Debug, Default)]
pub(crate) struct Monotonic {
    lines: u64,
}

impl Check for Monotonic {
    fn summary(&self) -> CheckSummary {
        CheckSummary::new("monotonic", "terms, commit indexes and applied indexes never decrease")
            .exercised_if(self.lines > 0, ["no trace", "a run with traces"])
            .with_summary("{} trace lines checked", &[self.lines])
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        self.lines += 1;
        let Line { record, node, .. } = *line;
        let mut report = |anomaly, headline, detail, before| {
            let explanation = format!("n{} {detail}, in boot {}.", record.node, record.boot);
            found.add(line.draft(anomaly, headline, explanation, &[before]));
        };
        let Node { term, commit, applied, .. } = node;
        if record.term < term.value && !joins(&record.event) {
            let detail = format!("was in term {} and is in term {} now", term.value, record.term);
            // Across a restart the cause is lost data, which `boot-equals-disk` reports with a
            // higher priority.
            let (anomaly, headline) = match node.boot == record.boot {
                true => ("term-went-back", "A node's term decreased."),
                false => (
                    "term-lower-at-start",
                    "A node restarted with a lower term than it had before.",
                ),
            };
            report(anomaly, headline, detail, term.by);
        }
        if node.boot != record.boot {
            return;
        }
        match &record.event {
            Event::Commit { to, .. } if to.index < commit.value => {
                let detail =
                    format!("had committed up to {} and now up to {}", commit.value, to.index);
                report("commit-went-back", "A node's commit index decreased.", detail, commit.by);
            }
            Event::Apply { from, to, .. } => {
                let (index, due) = (to.index, applied.value + 1);
                if *from != due || index < *from {
                    let detail = format!("applied {from} to {index} when {due} was next");
                    let headline = "A node did not apply its log in order.";
                    report("applied-out-of-order", headline, detail, applied.by);
                }
                if index > commit.value {
                    let detail = format!(
                        "applied up to {index}, but had committed only up to {}",
                        commit.value
                    );
                    let headline = "A node applied entries that it did not know to be committed.";
                    report("applied-uncommitted", headline, detail, commit.by);
                }
            }
            _ => {}
        }
    }
}
