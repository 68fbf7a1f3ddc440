//! Findings of the trace checks, before the text of their evidence lines is fetched.

use std::collections::{BTreeMap, BTreeSet};

use whitewater_history::analysis::{Finding, OperationId};
use whitewater_history::internal::{Occurrences, SHOWN_MAX};
use whitewater_raft::{Index, NodeId};

pub(crate) use crate::recording::node_set::{name, number};

/// A command's session, and its sequence number in the session.
pub(crate) type CommandId = (u64, u64);

/// The location of a line: the number of its file, and its line number from 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct LineLocation {
    pub(crate) file: u32,
    pub(crate) line: u32,
}

/// Which node logged something, when, and on which line. It is kept small, because nearly every
/// trace line has one.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Evidence {
    pub(super) node: u32,
    boot: u32,
    pub(crate) at_ns: u64,
    pub(crate) location: LineLocation,
}

impl Evidence {
    pub(crate) fn new((node, boot): (NodeId, u64), at_ns: u64, location: LineLocation) -> Evidence {
        let small = |number: u64| u32::try_from(number).unwrap_or(u32::MAX);
        Evidence { node: small(node), boot: small(boot), at_ns, location }
    }

    pub(crate) fn node(&self) -> NodeId {
        self.node.into()
    }

    /// Whether the same process logged both.
    pub(crate) fn is_same_boot(&self, other: &Evidence) -> bool {
        (self.node, self.boot) == (other.node, other.boot)
    }
}

/// A finding that refers to its evidence by location only.
#[derive(Clone, Debug, Default)]
pub(crate) struct Draft {
    finding: Finding,
    nodes: BTreeSet<NodeId>,
    pub(super) locations: Vec<LineLocation>,
    pub(super) commands: Vec<CommandId>,
}

impl Draft {
    /// Creates a finding from lines that contradict each other, earliest first. Its time is that of
    /// the last line. Default sightings, which stand for facts that were never logged, are ignored.
    pub(crate) fn new(
        anomaly: &str,
        headline: &str,
        explanation: String,
        evidence: &[Evidence],
    ) -> Draft {
        let evidence = || evidence.iter().filter(|it| it.location != LineLocation::default());
        let draft = Draft {
            finding: Finding::new(anomaly, headline, explanation),
            nodes: evidence().map(Evidence::node).collect(),
            locations: evidence().map(|it| it.location).collect(),
            commands: Vec::new(),
        };
        draft.at(evidence().next_back().map_or(0, |it| it.at_ns))
    }

    /// Sets the time at which the violation became certain.
    pub(crate) fn at(mut self, at_ns: u64) -> Draft {
        self.finding.at_ns = Some(at_ns);
        self
    }

    /// Adds nodes that are involved but logged none of the evidence.
    pub(crate) fn with_nodes(mut self, nodes: impl IntoIterator<Item = NodeId>) -> Draft {
        self.nodes.extend(nodes);
        self
    }

    /// Attributes the finding to this node alone, whichever nodes logged the evidence.
    pub(crate) fn about(mut self, node: NodeId) -> Draft {
        self.nodes = BTreeSet::from([node]);
        self
    }

    /// Sets the first and the last log entry that the finding concerns.
    pub(crate) fn with_entries(mut self, first: Index, last: Index) -> Draft {
        self.finding.entries = Some((first, last));
        self
    }

    pub(crate) fn with_command(mut self, command: CommandId) -> Draft {
        self.commands.push(command);
        self
    }

    pub(crate) fn finding(self, texts: &EvidenceTexts) -> Finding {
        let operations = self.commands.iter().filter_map(|it| texts.operations.get(it));
        Finding {
            nodes: self.nodes.into_iter().map(name).collect(),
            evidence: self.locations.iter().filter_map(|at| texts.lines.get(at).cloned()).collect(),
            operations: operations.cloned().collect(),
            ..self.finding
        }
    }
}

/// The lines and operations that findings refer to. They are fetched once all findings are known.
#[derive(Clone, Debug, Default)]
pub(crate) struct EvidenceTexts {
    /// The text of each evidence line.
    pub(crate) lines: BTreeMap<LineLocation, String>,
    /// The client operation of each command that a finding mentions.
    pub(crate) operations: BTreeMap<CommandId, OperationId>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Findings {
    pub(super) shown: Vec<Draft>,
    pub(super) count: u64,
    /// The number of findings that are not in `shown`, by anomaly class.
    pub(super) counted: BTreeMap<String, u64>,
    /// Where and when those occurred.
    pub(super) counted_at: Occurrences,
}

impl Findings {
    /// Counts a finding. Once the list is full, only the first finding of each anomaly is kept, which
    /// bounds the memory.
    pub(crate) fn add(&mut self, draft: Draft) {
        self.count += 1;
        let is_known = |shown: &Draft| shown.finding.anomaly == draft.finding.anomaly;
        if self.shown.len() < SHOWN_MAX || !self.shown.iter().any(is_known) {
            self.shown.push(draft);
        } else {
            let node = draft.nodes.first().filter(|_| draft.nodes.len() == 1);
            self.counted_at.add(node.copied().map(name).zip(draft.finding.at_ns));
            *self.counted.entry(draft.finding.anomaly).or_default() += 1;
        }
    }

    /// Adds the findings of a Raft group.
    pub(super) fn add_group(&mut self, group: &str, found: Findings) {
        for mut draft in found.shown {
            draft.finding.explanation += &format!(" This was in Raft group {group}.");
            self.add(draft);
        }
        self.counted_at.merge(found.counted_at);
        for (anomaly, count) in found.counted {
            self.count += count;
            *self.counted.entry(anomaly).or_default() += count;
        }
    }
}
