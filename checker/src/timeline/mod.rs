//! One description of the cluster over time, from which every check takes who was running,
//! connected and a member.
//!
//! A [`Timeline`] is a series of periods in which the [`ClusterState`] does not change. It covers
//! the whole run, so every moment either has a majority that must make progress, or an
//! [`Exemption`] that says why not. The runner builds the present state from the same facts, and so
//! waits for exactly the outages that the checker counts.

mod build;
mod faults;
pub(crate) mod member;
pub(crate) mod state;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use whitewater_history::event::Event;
use whitewater_history::internal::SharedSort;
use whitewater_raft::{Membership, NodeId};

use crate::recording::fault::FaultRecord;
use crate::recording::node_set::NodeSet;
use crate::recording::observation::{ProcessEvent, StatusPoll};
use crate::recording::promise::Promise;
use crate::recording::spans::{Span, intersection, union, without};
use crate::recording::starvation::Starvation;
use state::{ClusterState, Duty, Excuse, Reason};

/// The load while a sequence or a script has stopped the clients.
pub(crate) const STOPPED: &str = "stopped";
/// The load while the clients only read.
pub(crate) const READ_ONLY: &str = "read-only";
/// A node has learned of a membership change once it has been in a healthy majority for this long.
const LEARNS_MEMBERS_NS: u64 = 3_000_000_000;

/// The parts of a recording from which a timeline is built.
#[derive(Debug, Default)]
pub(crate) struct Sources<'a> {
    pub(crate) nemesis: Vec<&'a Event>,
    pub(crate) processes: Vec<&'a ProcessEvent>,
    pub(crate) faults: &'a [FaultRecord],
    /// In a run of an older release, the faults whose nodes could send to no other node.
    pub(crate) silencing: Vec<u32>,
    pub(crate) polls: Vec<&'a StatusPoll>,
    /// Each membership in a node's trace, with its time.
    pub(crate) memberships: Vec<(u64, NodeId, &'a Membership)>,
}

impl Sources<'_> {
    fn phase_ns(&self, name: &str) -> Option<u64> {
        let mut phases = self.nemesis.iter().filter(|it| it.f == "phase");
        phases.find(|it| it.value["name"] == name).map(|it| it.time_ns)
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Timeline {
    /// The first one begins at time 0, and the last one never ends.
    periods: Vec<Period>,
    pub(crate) starvation: Starvation,
    loads: Vec<(String, Span)>,
    /// When nodes lost their data. Older releases did not record the moment.
    wipes: Vec<(NodeSet, Span)>,
    /// When a membership change was requested or answered, in order.
    pub(crate) change_requests_ns: Vec<u64>,
    /// When each fault may have been in effect, by its id.
    fault_spans: BTreeMap<u32, Span>,
    /// When a fault whose healing failed may have been in effect.
    pub(crate) unhealed: Vec<Span>,
    /// The nodes that were removed for good.
    pub(crate) left: NodeSet,
    /// Whether a service that the nodes share may have chosen their leader.
    pub(crate) has_shared_service: bool,
    /// Whether a term may have several leaders.
    pub(crate) shares_terms: bool,
    /// What the target promises beyond Raft.
    pub(crate) promises: Vec<Promise>,
}

#[derive(Clone, Debug)]
struct Period {
    from_ns: u64,
    state: ClusterState,
    duty: Duty,
}

impl Period {
    fn new(from_ns: u64, state: &ClusterState) -> Period {
        Period { from_ns, duty: state.duty(), state: state.clone() }
    }

    /// The nodes that must make progress.
    fn majority(&self) -> NodeSet {
        self.duty.map_or(NodeSet::EMPTY, |it| it.nodes)
    }
}

/// A period throughout which the same majority had to make progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stretch {
    pub(crate) span: Span,
    pub(crate) nodes: NodeSet,
}

impl Stretch {
    pub(crate) fn length_ns(&self) -> u64 {
        self.span.1 - self.span.0
    }
}

/// A period in which progress was not required.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exemption {
    /// Its start.
    pub from_ns: u64,
    /// Its end.
    pub to_ns: u64,
    /// Its cause.
    #[serde(flatten)]
    pub excuse: Excuse,
}

impl Timeline {
    /// The periods that overlap `span`, each with its part of `span`.
    fn during(&self, span: Span) -> impl Iterator<Item = (Span, &Period)> + Clone {
        let first = self.periods.partition_point(|it| it.from_ns <= span.0).saturating_sub(1);
        let periods = &self.periods[first..];
        let ends = periods.iter().skip(1).map(|it| it.from_ns).chain([u64::MAX]);
        let periods = periods.iter().zip(ends);
        periods.map_while(move |(it, end_ns)| Some((intersection((it.from_ns, end_ns), span)?, it)))
    }

    fn spans_where(&self, span: Span, holds: impl Fn(&Period) -> bool) -> Vec<Span> {
        union(self.during(span).filter(|(_, it)| holds(it)).map(|(own, _)| own).collect())
    }

    /// The states during `span`.
    pub(crate) fn states(&self, span: Span) -> impl Iterator<Item = &ClusterState> + Clone {
        self.during(span).map(|(_, it)| &it.state)
    }

    pub(crate) fn state_at(&self, at_ns: u64) -> &ClusterState {
        &self.period_at(at_ns).state
    }

    /// The nodes that had to make progress at this time.
    pub(crate) fn majority_at(&self, at_ns: u64) -> NodeSet {
        self.period_at(at_ns).majority()
    }

    fn period_at(&self, at_ns: u64) -> &Period {
        &self.periods[self.periods.partition_point(|it| it.from_ns <= at_ns) - 1]
    }

    /// The parts of `span` in which the state had some property.
    pub(crate) fn when(&self, span: Span, holds: impl Fn(&ClusterState) -> bool) -> Vec<Span> {
        self.spans_where(span, |it| holds(&it.state))
    }

    /// The parts of `span` in which some majority had to make progress.
    pub(crate) fn required(&self, span: Span) -> Vec<Span> {
        self.spans_where(span, |it| it.duty.is_ok())
    }

    /// The parts of `span` in which all these nodes were in a majority that nothing disturbed.
    pub(crate) fn undisturbed(&self, nodes: NodeSet, span: Span) -> Vec<Span> {
        self.spans_where(span, |it| {
            it.duty.is_ok_and(|it| !it.is_disturbed && it.nodes.includes(nodes))
        })
    }

    /// The parts of `span` in which a voter or a learner had to keep up with a majority that nothing disturbed.
    pub(crate) fn following(&self, node: NodeId, span: Span) -> Vec<Span> {
        self.spans_where(span, |period| {
            period.duty.is_ok_and(|it| {
                !it.is_disturbed
                    && (it.nodes.contains(node) || period.state.is_healthy_learner(node, it.nodes))
            })
        })
    }

    /// The longest stretch within `span`.
    pub(crate) fn longest_stretch(&self, span: Span) -> Option<Stretch> {
        let (mut rest, mut best) = (self.during(span), None::<Stretch>);
        while let Some((own, first)) = rest.next() {
            if first.duty.is_err() {
                continue;
            }
            let mut stretch = Stretch { span: own, nodes: first.majority() };
            for (own, period) in rest.clone() {
                let nodes = stretch.nodes & period.majority();
                if !period.state.is_quorum(nodes) {
                    break;
                }
                stretch = Stretch { span: (stretch.span.0, own.1), nodes };
            }
            best = best.filter(|it| it.length_ns() >= stretch.length_ns()).or(Some(stretch));
            // No stretch that begins later can be longer.
            if stretch.span.1 == span.1 {
                break;
            }
        }
        best
    }

    /// The periods in which the clients were asked for one of these loads.
    pub(crate) fn load_spans(&self, loads: &[&str]) -> Vec<Span> {
        let own = self.loads.iter().filter(|(load, _)| loads.contains(&load.as_str()));
        own.map(|(_, span)| *span).collect()
    }

    /// The parts of `span` in which progress was not required, in order. Each moment has one reason.
    pub(crate) fn exemptions(&self, span: Span) -> Vec<Exemption> {
        let excused = self.during(span).filter_map(|(own, it)| Some((own, it.duty.err()?)));
        let mut all: Vec<(Span, Excuse)> = excused.collect();
        let mut rest = self.required(span);
        for (reason, spans) in [
            (Reason::NoLoad, self.load_spans(&[STOPPED])),
            (Reason::HostStall, self.starvation.frozen().to_vec()),
        ] {
            let left = without(rest.iter().copied(), &spans);
            all.extend(without(rest, &left).into_iter().map(|it| (it, Excuse::new(reason))));
            rest = left;
        }
        all.order_by_key(|(span, _)| *span);
        let mut merged: Vec<Exemption> = Vec::new();
        for ((from_ns, to_ns), excuse) in all {
            match merged.last_mut() {
                Some(last) if (last.to_ns, last.excuse) == (from_ns, excuse) => last.to_ns = to_ns,
                _ => merged.push(Exemption { from_ns, to_ns, excuse }),
            }
        }
        merged
    }

    /// When a fault may have been in effect. Unlike its record, this has an end even if its own healing failed.
    pub(crate) fn fault_span(&self, id: u32) -> Option<Span> {
        self.fault_spans.get(&id).copied()
    }

    /// Whether a node may have lost its data during `span`.
    pub(crate) fn may_be_wiped(&self, node: NodeSet, span: Span) -> bool {
        self.wipes
            .iter()
            .any(|(nodes, own)| nodes.meets(node) && own.0 <= span.1 && span.0 <= own.1)
    }

    /// A node, and the others that may have received a message from it and answered during `span`.
    pub(crate) fn may_have_reached(&self, node: NodeId, span: Span) -> NodeSet {
        // The three need not be true at the same moment, because messages can wait.
        let may_answer = |peer: &NodeId| {
            let ever = |holds: &dyn Fn(&ClusterState) -> bool| self.states(span).any(holds);
            ever(&|it| it.may_send(node, *peer))
                && ever(&|it| it.may_act().contains(*peer))
                && ever(&|it| it.may_send(*peer, node))
        };
        self.state_at(span.0).nodes.iter().filter(may_answer).collect::<NodeSet>()
            | NodeSet::of(node)
    }

    /// Whether `voters` are a majority in a configuration on which `node` may have acted in `span`.
    /// That includes an earlier one, if the node has had no time to learn of its end.
    pub(crate) fn may_be_quorum_for(&self, node: NodeId, voters: NodeSet, span: Span) -> bool {
        let (mut from_ns, mut healthy_ns) = (span.0, 0);
        let earlier = &self.periods[..self.periods.partition_point(|it| it.from_ns < span.0)];
        for period in earlier.iter().rev() {
            if healthy_ns >= LEARNS_MEMBERS_NS {
                break;
            }
            healthy_ns += u64::from(period.majority().contains(node)) * (from_ns - period.from_ns);
            from_ns = period.from_ns;
        }
        self.states((from_ns, span.1)).any(|it| it.may_be_quorum(voters))
    }

    /// The periods in which some node may have acted on a configuration without all nodes as voters.
    pub(crate) fn membership_in_doubt(&self) -> Vec<Span> {
        let (mut spans, mut whole_ns) = (Vec::new(), LEARNS_MEMBERS_NS);
        for ((from_ns, to_ns), period) in self.during((0, u64::MAX)) {
            if !period.state.doubtful_voters().is_empty() {
                whole_ns = 0;
            } else if period.majority() == period.state.nodes {
                let left_ns = LEARNS_MEMBERS_NS.saturating_sub(whole_ns).min(to_ns - from_ns);
                spans.extend((left_ns > 0).then_some((from_ns, from_ns + left_ns)));
                whole_ns += left_ns;
                continue;
            }
            spans.extend((whole_ns < LEARNS_MEMBERS_NS).then_some((from_ns, to_ns)));
        }
        union(spans)
    }
}
