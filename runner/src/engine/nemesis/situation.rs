//! Names the situations of a fault: the combinations of that fault with the state in which it found the cluster.
//!
//! Only what was observed counts. An event that was awaited in vain is no part of a situation, and neither is
//! another fault that has had no effect. Node numbers and times are left out, so that runs can be compared.

use std::collections::BTreeSet;

use super::Statement;
use super::active_fault::ActiveFault;
use super::catalogue::effects::{self, Impact};
use super::catalogue::find;
use super::trigger_event::{TriggerEvent, TriggerEventKind};
use crate::engine::observe::ClusterView;

/// A poll of a healthy follower can be this many entries older than that of its leader.
const USUAL_LAG: u64 = 100;

/// The moment at which a fault is injected.
pub(super) struct Moment<'a> {
    pub(super) now_ns: u64,
    pub(super) view: &'a ClusterView,
    pub(super) voters: usize,
    pub(super) leader: Option<u32>,
    /// The event that fired the fault's trigger.
    pub(super) event: Option<&'a TriggerEvent>,
    pub(super) active: &'a [ActiveFault],
}

impl Moment<'_> {
    /// For example, `kill, follower, at catch-up, own link`. There is one for each overlapping fault, because
    /// nearly every random sequence would be new if whole sets of faults counted.
    pub(super) fn situations(&self, fault: &Statement, nodes: &[u32]) -> BTreeSet<String> {
        let Some(kind) = kind_of(fault) else { return BTreeSet::new() };
        let mut parts = vec![kind, self.victim(nodes)];
        parts.extend(self.leader.is_none().then_some("no leader"));
        parts.extend(self.event.map(|it| event_name(&it.kind)));
        let alone = parts.join(", ");
        let overlap = |other: &ActiveFault| {
            let shares_node = other.nodes.iter().any(|node| nodes.contains(node));
            let whose = if shares_node { "own" } else { "other" };
            Some(format!("{alone}, {whose} {}", kind_of(&other.planned)?))
        };
        let effective = self.active.iter().filter(|it| it.has_lasted_since(self.now_ns));
        let overlaps: BTreeSet<String> = effective.filter_map(overlap).collect();
        if overlaps.is_empty() { [alone].into() } else { overlaps }
    }

    /// The most notable state among the nodes.
    fn victim(&self, nodes: &[u32]) -> &'static str {
        let fresh = || self.view.fresh(self.now_ns);
        let commit = fresh().map(|(_, status)| status.commit).max().unwrap_or(0);
        let own = || fresh().filter(|(node, _)| nodes.contains(node)).map(|(_, status)| status);
        if 2 * nodes.len() > self.voters {
            "majority"
        } else if self.leader.is_some_and(|leader| nodes.contains(&leader)) {
            "leader"
        } else if own().any(|it| it.is_leader()) {
            "old leader"
        } else if own().any(|it| it.role.ends_with("candidate")) {
            "candidate"
        } else if own().count() < nodes.len() {
            "silent node"
        } else if own().any(|it| it.commit + USUAL_LAG < commit) {
            "lagging follower"
        } else {
            "follower"
        }
    }
}

/// The fault's family, unless it holds a window open for other faults. `None` for a wait.
fn kind_of(fault: &Statement) -> Option<&'static str> {
    let window = effects::of_slug(&fault.fault).filter(|it| it.impact == Impact::Window);
    window.map(|it| it.word).or(find(&fault.fault).map(|(family, _)| family.name))
}

/// Events that different sources report for the same activity get the same name.
fn event_name(event: &TriggerEventKind) -> &'static str {
    use TriggerEventKind::*;
    match event {
        Led { .. } => "at new leader",
        Campaigned | LostLeader | Voted => "at election",
        Appended | Served | CaughtUp => "at work",
        SnapshotSent { .. } | SnapshotInstalled | Behind { .. } | Burst { .. } => "at catch-up",
        Restarted => "at boot",
        Halted(point) if point.step.at_boot => "at boot",
        Halted(_) | FileChanged(..) => "at step",
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{FakeBackend, execute_with, planned, waits_for};
    use super::super::{Interpreter, Trigger, TriggerKind};
    use super::*;

    fn reached(faults: &[Statement], events: &[(u64, TriggerEvent)]) -> Vec<String> {
        let mut interpreter = Interpreter::new(faults, 4, 0);
        execute_with(FakeBackend::default(), &mut interpreter, events);
        interpreter.take_exploration().situations.into_keys().collect()
    }

    #[test]
    fn an_event_counts_only_if_it_was_seen() {
        let trigger =
            Some(Trigger { injects_on_timeout: true, ..waits_for(TriggerKind::Vote, 100) });
        let faults = [Statement { trigger, ..planned(1, "kill-follower", (0, 50)) }];
        let vote = (10, TriggerEvent::new(0, 2, TriggerEventKind::Voted));
        assert_eq!(reached(&faults, &[vote]), ["kill, follower, at election"]);
        assert_eq!(reached(&faults, &[]), ["kill, follower"]);
    }

    #[test]
    fn an_overlap_says_whether_it_is_on_the_same_node() {
        let on = |id, slug, node, span| Statement { nodes: vec![node], ..planned(id, slug, span) };
        for (node, expected) in [(1, "kill, leader, own pause"), (2, "kill, follower, other pause")]
        {
            let faults = [on(1, "pause-random", 1, (0, 100)), on(2, "kill-random", node, (20, 10))];
            assert_eq!(reached(&faults, &[]), [expected, "pause, leader"]);
        }
    }
}
