//! Finds memberships that a restart has rolled back, in a third-party server's status polls.

use std::collections::{BTreeMap, BTreeSet};

use whitewater_raft::event::Role;
use whitewater_raft::{Index, Membership, NodeId};

use crate::run::raft::election::leaders::voters;
use crate::run::raft::finding::{Draft, Evidence, Findings};
use crate::run::raft::node::Line;
use crate::run::raft::status::Streak;

/// The fields of a status may be read at different times, so other voters must last this long.
pub(super) const SETTLED_NS: u64 = 300_000_000;
/// The same for a node that reports no applied index, and may still be replaying its log.
const REPLAYED_NS: u64 = 1_000_000_000;

/// The voters that a node reported at some index.
#[derive(Clone, Debug)]
pub(super) struct Sighting {
    /// Both halves of a joint configuration, and no learners.
    pub(super) voters: Membership,
    pub(super) index: Index,
    pub(super) by: Evidence,
}

impl Sighting {
    pub(super) fn is_voter(&self, node: NodeId) -> bool {
        self.voters.voters.contains(&node)
    }

    pub(super) fn new(line: &Line<'_>, index: Option<Index>) -> Option<Self> {
        let voters = Membership { learners: BTreeSet::new(), ..line.event.membership()? };
        (voters != Membership::default()).then_some(Self { voters, index: index?, by: line.by })
    }
}

/// Whether a change may have been made and reversed between an earlier poll and this one. For example, a
/// server that promotes its learners by itself undoes a demotion within milliseconds.
pub(super) fn may_hide_change(polled_ns: u64, line: &Line<'_>) -> bool {
    let all = &line.nodes.change_requests_ns;
    let next = all.get(all.partition_point(|it| *it < polled_ns));
    next.is_some_and(|it| *it <= line.record.time_ns)
}

/// An index at which a leader's present voters were in force. Its applied index may be far behind their entry.
pub(super) fn in_force_at(line: &Line<'_>) -> Index {
    line.event.commit.max(line.event.applied).unwrap_or(0)
}

pub(super) fn rolled_back(before: &Sighting, after: &Sighting) -> Draft {
    let explanation = format!(
        "The voters of n{} were {} (index {}). After a restart they were {} (index {}), although the \
         cluster had made no such change. Majorities of different memberships may have no node in \
         common.",
        after.by.node(),
        voters(&before.voters),
        before.index,
        voters(&after.voters),
        after.index,
    );
    let headline = "A restarted node had lost a membership change.";
    Draft::new("members-rolled-back", headline, explanation, &[before.by, after.by])
}

/// Compares the polls before and after a restart, for as long as the leaders report the same voters.
#[derive(Debug, Default)]
pub(super) struct PolledMembers {
    /// The latest poll of a leader, with the highest term so far.
    led: Option<(u64, Sighting)>,
    /// Up to this index, a node may be replaying earlier changes.
    unchanged_from: Index,
    /// Each voter's latest poll that agreed with the leaders.
    agreed: BTreeMap<NodeId, Sighting>,
    suspects: BTreeMap<NodeId, Suspect>,
    pub(super) restarts: u64,
}

/// A restarted node that has reached its earlier index again, but has other voters.
#[derive(Debug)]
struct Suspect {
    first: Sighting,
    /// A poll with the same voters, late enough and at a higher index.
    settled: Option<Sighting>,
    /// An idle cluster has no higher index, so there the same voters must last longer.
    streak: Streak,
    /// Whether a leader has reached that index too, without any change.
    is_confirmed: bool,
    has_applied_index: bool,
}

impl PolledMembers {
    pub(super) fn poll(&mut self, line: &Line<'_>, found: &mut Findings) {
        let (node, event) = (line.record.node, line.event);
        let Some(now) = Sighting::new(line, event.applied.or(event.commit)) else { return };
        let term = event.term.unwrap_or(0);
        if event.role == Some(Role::Leader) && self.led.as_ref().is_none_or(|led| led.0 <= term) {
            self.poll_leader(term, &now, line, found);
        }
        let before = self.agreed.get(&node).filter(|it| !it.by.is_same_boot(&now.by));
        if self.led.as_ref().is_some_and(|(_, led)| led.voters == now.voters) {
            // A leader always agrees with itself.
            self.restarts += u64::from(before.is_some() && event.role != Some(Role::Leader));
            self.suspects.remove(&node);
            self.agreed.insert(node, now);
            return;
        }
        let has_applied_index = event.applied.is_some();
        // A node that reports only its commit index may not have begun to replay its log.
        let reached = now.index + u64::from(has_applied_index);
        if before.is_none_or(|before| {
            reached <= before.index.max(self.unchanged_from) || !before.is_voter(node)
        }) {
            return;
        }
        let continues =
            |it: &&mut Suspect| it.first.voters == now.voters && it.first.by.is_same_boot(&now.by);
        let Some(suspect) = self.suspects.get_mut(&node).filter(continues) else {
            let streak = Streak::new(line.record.time_ns);
            let suspect = Suspect {
                first: now,
                settled: None,
                streak,
                is_confirmed: false,
                has_applied_index,
            };
            self.suspects.insert(node, suspect);
            return;
        };
        suspect.streak.extend(line.record.after_ns);
        let least_ns = if has_applied_index { SETTLED_NS } else { REPLAYED_NS };
        if line.record.after_ns >= suspect.first.by.at_ns + least_ns
            && now.index > suspect.first.index
        {
            suspect.settled.get_or_insert(now);
        }
    }

    fn poll_leader(&mut self, term: u64, now: &Sighting, line: &Line<'_>, found: &mut Findings) {
        let earlier = self.led.replace((term, now.clone()));
        let has_changed = earlier.is_some_and(|(_, led)| {
            led.voters != now.voters || may_hide_change(led.by.at_ns, line)
        });
        for (node, suspect) in &mut self.suspects {
            // The node has applied the leader's whole log, and with it every change.
            let is_idle = suspect.has_applied_index
                && suspect.streak.outlasts_lag()
                && line.event.last_index == Some(suspect.first.index);
            let Some(settled) = suspect.settled.as_ref().or(is_idle.then_some(&suspect.first))
            else {
                continue;
            };
            suspect.is_confirmed |= !has_changed && now.index >= settled.index;
            // Without an applied index, the node gets until the next change to finish its replay.
            if suspect.is_confirmed
                && (suspect.has_applied_index || has_changed)
                && let Some(before) = self.agreed.remove(node)
            {
                found.add(rolled_back(&before, settled));
            }
        }
        if has_changed {
            self.unchanged_from = in_force_at(line);
            self.agreed.clear();
            self.suspects.clear();
        }
    }
}
