//! Computes the intervals in which one fixed majority was healthy, from faults and process events.
//!
//! A node is *good* while its process is running and no active fault lists it. Every link fault
//! lists one end of each affected link, so good nodes can reach each other. A fault that can also
//! hold back the nodes it does not list (see
//! [`Scope::frees_the_others`](crate::recording::fault::Scope::frees_the_others)) counts against every node.
//! When in doubt, a node is not good.

use std::collections::BTreeSet;
use std::iter;

use whitewater_raft::{Membership, NodeId};

use crate::recording::fault::FaultRecord;
use crate::recording::observation::{ProcessChange, ProcessEvent, times};
use crate::recording::spans::{Span, intersection};
use crate::run::raft::{Nodes, number};

/// The highest node ID that fits in a [`Mask`].
const NODES_MAX: NodeId = 127;

/// A set of nodes, one bit per node.
type Mask = u128;

/// An interval in which the good nodes and the memberships are constant.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Segment {
    from_ns: u64,
    good: Mask,
    /// The voter sets. Progress needs a majority of each.
    quorums: Vec<Mask>,
}

/// The whole run as consecutive segments. The last one is open-ended.
#[derive(Clone, Debug, Default)]
pub(crate) struct Stretches {
    segments: Vec<Segment>,
}

/// An interval throughout which the same majority was healthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stretch {
    pub(crate) span: Span,
    nodes: Mask,
}

impl Stretch {
    pub(crate) fn length_ns(&self) -> u64 {
        self.span.1 - self.span.0
    }

    /// The part of this stretch that lies within the given interval.
    pub(crate) fn within(self, (from_ns, to_ns): Span) -> Stretch {
        Stretch { span: (self.span.0.max(from_ns), self.span.1.min(to_ns)), ..self }
    }

    /// The nodes of the majority.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        let nodes = self.nodes;
        (1..=NODES_MAX).filter(move |node| nodes & bit(*node) != 0)
    }
}

impl Stretches {
    /// Builds the segments. Without traces, every started node is assumed to be a voter.
    pub(crate) fn new(
        processes: &[(u32, ProcessEvent)],
        faults: &[FaultRecord],
        traced: &Nodes,
    ) -> Stretches {
        let names: BTreeSet<&str> = processes.iter().map(|(_, event)| &*event.node).collect();
        let started = all_of(names.iter().filter_map(|name| mask_of(name)));
        // The intervals in which nodes are not good.
        let mut away: Vec<(Mask, Span)> =
            faults.iter().filter_map(|fault| affected(fault, started)).collect();
        for name in names {
            let own = processes.iter().map(|(_, event)| event).filter(|event| event.node == name);
            let own = times(own, Some(0), u64::MAX, is_away);
            away.extend(own.into_iter().filter_map(|span| Some((mask_of(name)?, span))));
        }
        let known = traced.nodes.values().flat_map(|node| &node.memberships);
        let changed = away.iter().flat_map(|(_, span)| [span.0, span.1]);
        let changed: BTreeSet<u64> = changed.chain(known.map(|(at_ns, _)| *at_ns)).collect();
        // Use a single sweep, because a long run has about 100,000 intervals.
        away.sort_by_key(|(_, span)| span.0);
        let (mut later, mut now) = (away.into_iter().peekable(), Vec::new());
        let segment = |from_ns| {
            now.extend(iter::from_fn(|| later.next_if(|(_, span)| span.0 <= from_ns)));
            now.retain(|(_, span)| span.1 > from_ns);
            let good = started & !all_of(now.iter().map(|(nodes, _)| *nodes));
            Segment { from_ns, good, quorums: quorums(started, traced, from_ns) }
        };
        Stretches { segments: changed.into_iter().map(segment).collect() }
    }

    /// The longest stretch within an interval.
    pub(crate) fn longest(&self, (from_ns, to_ns): Span) -> Option<Stretch> {
        let first = self.segments.partition_point(|it| it.from_ns <= from_ns).saturating_sub(1);
        let inside = self.segments[first.min(self.segments.len())..]
            .iter()
            .take_while(|segment| segment.from_ns < to_ns);
        let inside: Vec<&Segment> = inside.collect();
        let mut best: Option<Stretch> = None;
        for begin in 0..inside.len() {
            let (mut nodes, mut end) = (Mask::MAX, begin);
            while end < inside.len() && inside[end].holds(nodes & inside[end].good) {
                nodes &= inside[end].good;
                end += 1;
            }
            if end == begin {
                continue;
            }
            let until_ns = inside.get(end).map_or(to_ns, |segment| segment.from_ns);
            let stretch = Stretch { span: (inside[begin].from_ns.max(from_ns), until_ns), nodes };
            if best.is_none_or(|best| best.length_ns() < stretch.length_ns()) {
                best = Some(stretch);
            }
        }
        best
    }

    /// The parts of `span` in which some majority was healthy.
    pub(crate) fn healthy(&self, span: Span) -> impl Iterator<Item = Span> {
        let ends = self.segments.iter().skip(1).map(|it| it.from_ns).chain([u64::MAX]);
        let parts = self.segments.iter().zip(ends).filter(|(it, _)| it.holds(it.good));
        parts.filter_map(move |(segment, end_ns)| intersection((segment.from_ns, end_ns), span))
    }

    /// The times within an interval at which the cluster regained a healthy majority.
    pub(crate) fn returns(&self, (from_ns, to_ns): Span) -> impl Iterator<Item = u64> {
        let works = |segment: &Segment| segment.holds(segment.good);
        let pairs = self.segments.windows(2);
        pairs
            .filter(move |pair| {
                (from_ns..to_ns).contains(&pair[1].from_ns) && !works(&pair[0]) && works(&pair[1])
            })
            .map(|pair| pair[1].from_ns)
    }
}

impl Segment {
    /// Whether these nodes form a majority of every current voter set.
    fn holds(&self, nodes: Mask) -> bool {
        !self.quorums.is_empty()
            && self.quorums.iter().all(|voters| {
                2 * (nodes & voters).count_ones() > voters.count_ones() && *voters != 0
            })
    }
}

fn all_of(masks: impl Iterator<Item = Mask>) -> Mask {
    masks.fold(0, |all, one| all | one)
}

fn bit(node: NodeId) -> Mask {
    if node <= NODES_MAX { 1 << node } else { 0 }
}

fn mask_of(name: &str) -> Option<Mask> {
    number(name).map(bit)
}

/// The nodes that a fault makes unhealthy, and for which interval.
fn affected(fault: &FaultRecord, all: Mask) -> Option<(Mask, Span)> {
    let named = fault.nodes.iter().map(|name| mask_of(name).unwrap_or(all));
    let nodes = if fault.scope().frees_the_others() { all_of(named) } else { all };
    Some((nodes, (fault.injected_at_ns()?, fault.healed_at_ns.unwrap_or(u64::MAX))))
}

/// Whether an event makes a node unhealthy (`true`) or healthy again (`false`).
fn is_away(change: &ProcessChange) -> Option<bool> {
    match change {
        ProcessChange::Exited { .. } | ProcessChange::StoppedFromOutside => Some(true),
        ProcessChange::Ready | ProcessChange::ContinuedFromOutside => Some(false),
        _ => None,
    }
}

/// The voter sets that each need a majority at `at_ns`. To be safe, this includes the membership of
/// every node, even an outdated one.
fn quorums(started: Mask, traced: &Nodes, at_ns: u64) -> Vec<Mask> {
    let known = traced.nodes.values().map(|node| &node.memberships);
    let known = known.map(|own| &own[..own.partition_point(|(traced_ns, _)| *traced_ns <= at_ns)]);
    let known: Vec<&Membership> = known.filter_map(|own| Some(&own.last()?.1)).collect();
    if known.is_empty() {
        return vec![started];
    }
    let sets = known.into_iter().flat_map(|it| [&it.voters, &it.voters_outgoing]);
    let mut masks: Vec<Mask> = sets
        .filter(|set| !set.is_empty())
        .map(|set| all_of(set.iter().map(|node| bit(*node))))
        .collect();
    masks.sort_unstable();
    masks.dedup();
    masks
}
