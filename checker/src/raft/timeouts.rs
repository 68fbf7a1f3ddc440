//! Nodes wait for different times before they stand for election, so that few votes are split (5.2). A promise of the
//! settings, so only judged where the plan makes it.
//!
//! A node that hears of nobody tries again and again, and waits for one timeout from one trial to the next. What ends
//! within the first third of the promised range is early. Only waits count that nothing else ended within it, so that
//! long ones are seen as often as short ones. A busy machine makes them longer, which breaks nothing.

use std::collections::{BTreeMap, BTreeSet};

use whitewater_raft::NodeId;
use whitewater_raft::event::Event;

use super::finding::{Draft, Findings, Sighting};
use super::node::{Line, Nodes};
use super::{Card, Check};
use crate::numbers::MILLISECOND;
use crate::promises::BAD_LUCK;

/// The chance of an early wait is no more than this, however coarse the ticks and however fast the clock.
const EARLY: f64 = 0.4;

#[derive(Debug, Default)]
pub(crate) struct ElectionTimeouts {
    /// What lasts no longer is early; `None`: nothing is promised.
    early_ns: Option<u64>,
    waits: BTreeMap<NodeId, Wait>,
    early: u32,
    late: u32,
    /// Those who stood early, and the first time that one did.
    nodes: BTreeSet<NodeId>,
    first: Option<[Sighting; 2]>,
}

/// What a node waits for since its last trial.
#[derive(Clone, Copy, Debug)]
struct Wait {
    from: Sighting,
    /// The wait before was early, if nothing happens until then.
    early_until_ns: Option<u64>,
}

impl ElectionTimeouts {
    /// Nothing seen yet, of timeouts that are promised to lie anywhere between these.
    pub(crate) fn new(promised_ms: Option<(u64, u64)>) -> Self {
        let third = |(shortest, longest): (u64, u64)| shortest + (longest - shortest) / 3;
        Self { early_ns: promised_ms.map(|it| third(it) * MILLISECOND), ..Self::default() }
    }

    /// A bound on the chance that so many waits or more are early (Chernoff), however many there were.
    fn luck(&self) -> f64 {
        let all = f64::from(self.early + self.late);
        let early = f64::from(self.early) / all;
        // Nothing is known of no waits.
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
    fn card(&self) -> Card {
        let all = u64::from(self.early + self.late);
        let title = "nodes wait for different times before they stand for election";
        let not_promised =
            ["the plan states no range of election timeouts", "a plan with timeouts_ms"];
        Card::new("election-timeouts", title)
            .unless(self.early_ns.is_some(), not_promised)
            .unless(
                all > 0,
                [
                    "no node started two pre-votes in a row",
                    "a partition that isolates a node for several election timeouts",
                ],
            )
            .of("{} of {} waits were short", &[self.early.into(), all])
    }

    fn needs_pre_vote(&self) -> bool {
        true
    }

    fn see(&mut self, line: &Line<'_>, _found: &mut Findings) {
        let Some(early_ns) = self.early_ns else { return };
        let (node, by) = (line.record.node, line.by);
        let wait = self.waits.remove(&node);
        self.early +=
            u32::from(wait.and_then(|it| it.early_until_ns).is_some_and(|it| it <= by.at_ns));
        let is_late = wait.is_some_and(|it| it.from.at_ns + early_ns < by.at_ns);
        self.late += u32::from(is_late);
        if !matches!(line.record.event, Event::Campaign { pre_vote: true, .. }) {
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
        let Some(first) = self.first.filter(|_| self.luck() < BAD_LUCK) else { return };
        let explanation = format!(
            "Of {} times that a node waited for a leader and tried again, {} were within the first \
             third of the timeouts that are promised. Candidates that wait alike stand at the same \
             time, split the votes, and do so again.",
            self.early + self.late,
            self.early,
        );
        let headline = "Nodes stand for election after nearly equal times.";
        let draft = Draft::new("equal-timeouts", headline, explanation, &first);
        found.add(draft.and(self.nodes.iter().copied()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_more_short_waits_than_chance_allows_are_no_luck() {
        let luck =
            |early, late| ElectionTimeouts { early, late, ..ElectionTimeouts::new(None) }.luck();
        for (early, late) in
            [(0, 0), (0, 9), (20, 0), (424, 739), (4_000, 6_000), (420_000, 580_000)]
        {
            let is_bad = early == 420_000;
            assert_eq!(luck(early, late) < BAD_LUCK, is_bad, "{early} of {}", early + late);
        }
        assert!(luck(23, 0) < BAD_LUCK && luck(90, 10) < BAD_LUCK);
    }
}
