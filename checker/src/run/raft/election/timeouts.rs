//! Checks that election timeouts are randomized, which keeps split votes rare (paper section 5.2).
//! This depends on the target's settings, so it is checked only if the plan guarantees it.
//!
//! A node that hears from no leader starts one pre-vote after another, with one timeout between
//! them. A wait is *early* if it ends within the first third of the guaranteed range. A wait counts
//! only if nothing else interrupts that first third, so that short and long waits are equally
//! likely to be counted. A busy machine makes waits longer, which cannot cause a violation.

use std::collections::{BTreeMap, BTreeSet};

use whitewater_history::internal::{Heading, MILLISECOND};
use whitewater_raft::NodeId;

use crate::recording::bounds::VIOLATION_CHANCE;
use crate::recording::raft_event::EventKind;
use crate::run::raft::finding::{Draft, Evidence, Findings};
use crate::run::raft::node::{Line, Nodes};
use crate::run::raft::{Check, CheckSummary};

/// Election timeouts are randomized enough to avoid repeated split votes (5.2).
const ELECTION_TIMEOUTS: Heading =
    Heading::new("election-timeouts", "election timeouts are randomized");

/// An upper bound on the probability of an early wait, allowing for coarse ticks and fast clocks.
const EARLY: f64 = 0.4;

#[derive(Debug, Default)]
pub(crate) struct ElectionTimeouts {
    /// The longest wait that counts as early, or `None` if the target guarantees nothing.
    early_ns: Option<u64>,
    waits: BTreeMap<NodeId, Wait>,
    early: u32,
    late: u32,
    /// The nodes that campaigned early, and the first early wait.
    nodes: BTreeSet<NodeId>,
    first: Option<[Evidence; 2]>,
}

/// A node's wait since its last pre-vote.
#[derive(Clone, Copy, Debug)]
struct Wait {
    from: Evidence,
    /// If set, the previous wait was early, and counts if nothing happens before this time.
    early_until_ns: Option<u64>,
}

impl ElectionTimeouts {
    /// `promised_ms` is the range over which the target guarantees to spread its timeouts.
    pub(crate) fn new(promised_ms: Option<(u64, u64)>) -> Self {
        let third = |(shortest, longest): (u64, u64)| shortest + (longest - shortest) / 3;
        Self { early_ns: promised_ms.map(|it| third(it) * MILLISECOND), ..Self::default() }
    }

    /// The Chernoff bound on the probability that at least this many of the waits are early by
    /// chance.
    fn probability(&self) -> f64 {
        let all = f64::from(self.early + self.late);
        let early = f64::from(self.early) / all;
        // Without any waits, `early` is NaN.
        if early <= EARLY || all == 0.0 {
            return 1.0;
        }
        let part = |seen: f64, expected: f64| {
            if seen > 0.0 { seen * (seen / expected).ln() } else { 0.0 }
        };
        (-all * (part(early, EARLY) + part(1.0 - early, 1.0 - EARLY))).exp()
    }
}

impl Check for ElectionTimeouts {
    fn summary(&self) -> CheckSummary {
        let all = u64::from(self.early + self.late);
        let not_promised =
            ["the plan states no range of election timeouts", "a plan with timeouts_ms"];
        CheckSummary::new(ELECTION_TIMEOUTS)
            .exercised_if(self.early_ns.is_some(), not_promised)
            .exercised_if(
                all > 0,
                [
                    "no node started two pre-votes in a row",
                    "a partition that isolates a node for several election timeouts",
                ],
            )
            .with_summary("{} of {} waits were short", &[self.early.into(), all])
    }

    fn needs_pre_vote(&self) -> bool {
        true
    }

    fn on_line(&mut self, line: &Line<'_>, _found: &mut Findings) {
        let Some(early_ns) = self.early_ns else { return };
        let (node, by) = (line.record.node, line.by);
        let wait = self.waits.remove(&node);
        self.early +=
            u32::from(wait.and_then(|it| it.early_until_ns).is_some_and(|it| it <= by.at_ns));
        let is_late = wait.is_some_and(|it| it.from.at_ns + early_ns < by.at_ns);
        self.late += u32::from(is_late);
        if line.event.kind != EventKind::PreVote {
            return;
        }
        let early = wait.filter(|_| !is_late);
        if let Some(early) = early {
            self.nodes.insert(node);
            self.first.get_or_insert([early.from, by]);
        }
        let early_until_ns = early.map(|it| it.from.at_ns + early_ns);
        self.waits.insert(node, Wait { from: by, early_until_ns });
    }

    fn end(&mut self, _nodes: &Nodes, found: &mut Findings) {
        let Some(first) = self.first.filter(|_| self.probability() < VIOLATION_CHANCE) else {
            return;
        };
        let explanation = format!(
            "Of {} waits between two pre-votes of a node, {} ended within the first third of the \
             guaranteed timeout range. Candidates with equal timeouts campaign at the same time, \
             and split the vote again and again.",
            self.early + self.late,
            self.early,
        );
        let headline = "Nodes have nearly equal election timeouts.";
        let draft = Draft::new("equal-timeouts", headline, explanation, &first);
        found.add(draft.with_nodes(self.nodes.iter().copied()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_improbable_number_of_short_waits_is_significant() {
        let probability = |early, late| {
            ElectionTimeouts { early, late, ..ElectionTimeouts::new(None) }.probability()
        };
        for (early, late) in
            [(0, 0), (0, 9), (20, 0), (424, 739), (4_000, 6_000), (420_000, 580_000)]
        {
            let is_bad = early == 420_000;
            assert_eq!(
                probability(early, late) < VIOLATION_CHANCE,
                is_bad,
                "{early} of {}",
                early + late
            );
        }
        assert!(probability(23, 0) < VIOLATION_CHANCE && probability(90, 10) < VIOLATION_CHANCE);
    }
}
