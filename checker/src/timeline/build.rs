//! Builds the periods of a timeline from a recording, in one pass over its changes.

use std::collections::BTreeMap;

use whitewater_history::event::Event;
use whitewater_history::internal::SharedSort;
use whitewater_raft::{Membership, NodeId};

use super::faults::{TimedFault, timed_faults};
use super::state::{ActiveFault, ClusterState};
use super::{Period, Sources, Timeline};
use crate::recording::cluster_fact::ClusterFact;
use crate::recording::node_set::NodeSet;
use crate::recording::observation::{ProcessChange, StatusPoll};
use crate::recording::promise::Promise;
use crate::recording::spans::Span;
use crate::recording::starvation::Starvation;

enum Change<'a> {
    Process(NodeSet, &'a ProcessChange),
    FaultBegins(&'a TimedFault),
    FaultIsCertain(&'a TimedFault, bool),
    FaultEnds(&'a TimedFault),
    Leads(NodeSet, bool),
    Voters(NodeSet),
    Learners(NodeSet),
    Informed(NodeSet),
    Traced(NodeId, &'a Membership),
}

impl Timeline {
    pub(crate) fn new(sources: &Sources<'_>) -> Timeline {
        let started = sources.processes.iter().map(|it| &it.node);
        let nodes = started.chain(sources.polls.iter().map(|it| &it.node));
        let nodes: NodeSet = nodes.map(|it| NodeSet::named(it)).collect();
        let left = sources.nemesis.iter().filter(|it| it.f == "left");
        let faults = timed_faults(sources, nodes);
        let mut timeline = Timeline {
            starvation: Starvation::from_events(sources.nemesis.iter().copied()),
            left: left.filter_map(|it| it.value["node"].as_str()).map(NodeSet::named).collect(),
            loads: loads(&sources.nemesis),
            wipes: faults.iter().map(|it| (it.may_wipe, it.span)).collect(),
            fault_spans: faults.iter().map(|it| (it.id, it.span)).collect(),
            unhealed: faults.iter().filter(|it| it.is_unhealed).map(|it| it.span).collect(),
            ..Timeline::default()
        };
        let mut state = ClusterState { nodes, booting: nodes, ..ClusterState::default() };
        let mut changes = changes(sources, &faults);
        for event in &sources.nemesis {
            let at_ns = event.time_ns;
            match ClusterFact::from_event(event) {
                Some(ClusterFact::Voters { nodes }) => changes.push((at_ns, Change::Voters(nodes))),
                Some(ClusterFact::Learners { nodes }) => {
                    changes.push((at_ns, Change::Learners(nodes)))
                }
                Some(ClusterFact::Informed { nodes }) => {
                    changes.push((at_ns, Change::Informed(nodes)))
                }
                Some(ClusterFact::Wiped { nodes }) => timeline.wipes.push((nodes, (at_ns, at_ns))),
                Some(ClusterFact::ChangeRequested(_) | ClusterFact::ChangeAnswered { .. }) => {
                    timeline.change_requests_ns.push(at_ns)
                }
                Some(ClusterFact::PartitionsLeak {}) => state.do_partitions_leak = true,
                Some(ClusterFact::Promised { promise }) => {
                    state.tolerates_one_way_faults |= promise == Promise::ToleratesOneWayFaults;
                    timeline.promises.push(promise);
                }
                Some(ClusterFact::SharedTerms {}) => timeline.shares_terms = true,
                Some(ClusterFact::SharedService {}) => timeline.has_shared_service = true,
                _ => {}
            }
        }
        state.never_voters = never_voters(nodes, &changes);
        timeline.wipes.retain(|(nodes, _)| !nodes.is_empty());
        // The sort is stable, so a fault of no length begins before it ends.
        changes.order_by_key(|(at_ns, _)| *at_ns);
        let mut traced = BTreeMap::new();
        timeline.periods.push(Period::new(0, &state));
        for same_time in changes.chunk_by(|one, other| one.0 == other.0) {
            same_time.iter().for_each(|(_, change)| apply(change, &mut state, &mut traced));
            let from_ns = same_time[0].0;
            timeline.periods.pop_if(|last| last.from_ns == from_ns);
            if from_ns < u64::MAX && timeline.periods.last().is_none_or(|it| it.state != state) {
                timeline.periods.push(Period::new(from_ns, &state));
            }
        }
        timeline
    }
}

fn changes<'a>(sources: &Sources<'a>, faults: &'a [TimedFault]) -> Vec<(u64, Change<'a>)> {
    let processes = sources.processes.iter();
    let mut changes = Vec::from_iter(
        processes.map(|it| (it.time_ns, Change::Process(NodeSet::named(&it.node), &it.change))),
    );
    for fault in faults {
        changes.push((fault.span.0, Change::FaultBegins(fault)));
        if let Some((from_ns, to_ns)) = fault.certain.filter(|it| it.0 < it.1) {
            changes.push((from_ns, Change::FaultIsCertain(fault, true)));
            changes.push((to_ns, Change::FaultIsCertain(fault, false)));
        }
        changes.push((fault.span.1.max(fault.span.0), Change::FaultEnds(fault)));
    }
    for (node, (from_ns, to_ns)) in leaderships(&sources.polls) {
        changes.extend([(from_ns, Change::Leads(node, true)), (to_ns, Change::Leads(node, false))]);
    }
    let traced = sources.memberships.iter();
    changes.extend(traced.map(|(at_ns, node, members)| (*at_ns, Change::Traced(*node, members))));
    changes
}

/// The nodes that no leader listed as voters, that never led, and whose membership no fault changed.
fn never_voters(nodes: NodeSet, changes: &[(u64, Change<'_>)]) -> NodeSet {
    if !changes.iter().any(|(_, it)| matches!(it, Change::Voters(_))) {
        return NodeSet::EMPTY;
    }
    let may_vote = changes.iter().map(|(_, change)| match change {
        Change::Voters(own) | Change::Leads(own, _) => *own,
        Change::FaultBegins(fault) => fault.footprint.as_ref().map_or(nodes, |it| it.changing),
        _ => NodeSet::EMPTY,
    });
    nodes - may_vote.collect()
}

/// `traced` has the latest membership in each node's trace.
fn apply<'a>(
    change: &Change<'a>,
    state: &mut ClusterState,
    traced: &mut BTreeMap<NodeId, &'a Membership>,
) {
    match *change {
        Change::Process(node, change) => apply_to_process(node, change, state),
        Change::FaultBegins(TimedFault { id, footprint, .. }) => {
            let footprint = footprint.clone();
            state.faults.push(ActiveFault { id: *id, footprint, is_certain: false });
        }
        Change::FaultIsCertain(fault, is_certain) => {
            let own = state.faults.iter_mut().filter(|it| is_it(it, fault));
            own.for_each(|it| it.is_certain = is_certain);
        }
        Change::FaultEnds(fault) => {
            if let Some(index) = state.faults.iter().position(|it| is_it(it, fault)) {
                state.faults.remove(index);
            }
        }
        Change::Leads(node, true) => state.leaders = state.leaders | node,
        Change::Leads(node, false) => state.leaders = state.leaders - node,
        Change::Voters(voters) => state.non_voters = state.nodes - voters,
        Change::Learners(nodes) => state.learners = nodes,
        Change::Informed(nodes) => state.informed = nodes,
        // Even an outdated membership counts, because its node may act on it.
        Change::Traced(node, members) => {
            traced.insert(node, members);
            let sets = traced.values().flat_map(|it| [&it.voters, &it.voters_outgoing]);
            let sets = sets.filter(|it| !it.is_empty()).map(|it| it.iter().copied().collect());
            state.traced_voters = sets.collect();
            state.traced_voters.sort_unstable();
            state.traced_voters.dedup();
        }
    }
}

fn is_it(active: &ActiveFault, fault: &TimedFault) -> bool {
    active.id == fault.id && active.footprint == fault.footprint
}

fn apply_to_process(node: NodeSet, change: &ProcessChange, state: &mut ClusterState) {
    let ClusterState { down, booting, stopped, .. } = state;
    let now_in = match change {
        ProcessChange::Complained { .. } => return,
        ProcessChange::StoppedFromOutside => return *stopped = *stopped | node,
        ProcessChange::ContinuedFromOutside => return *stopped = *stopped - node,
        ProcessChange::Exited { .. } => (node, NodeSet::EMPTY),
        // Nothing is known about a process that something else has started.
        ProcessChange::Started | ProcessChange::AnsweredWhileDown => (NodeSet::EMPTY, node),
        ProcessChange::Ready => (NodeSet::EMPTY, NodeSet::EMPTY),
    };
    *down = (*down - node) | now_in.0;
    *booting = (*booting - node) | now_in.1;
    *stopped = *stopped - node;
}

/// The periods from the first to the last poll in which a node led one term.
fn leaderships(polls: &[&StatusPoll]) -> Vec<(NodeSet, Span)> {
    let mut open: BTreeMap<&str, (u64, Span)> = BTreeMap::new();
    let mut found = Vec::new();
    for poll in polls {
        // The leader of one Raft group cannot serve the keys of another.
        let leads = poll.role == "leader" && poll.groups.len() <= 1;
        match open.get_mut(&*poll.node) {
            Some((term, span)) if leads && *term == poll.term => span.1 = poll.time_ns,
            _ => {
                found.extend(open.remove(&*poll.node).map(|(_, span)| (&*poll.node, span)));
                open.extend(
                    leads.then_some((&*poll.node, (poll.term, (poll.time_ns, poll.time_ns)))),
                );
            }
        }
    }
    found.extend(open.into_iter().map(|(node, (_, span))| (node, span)));
    found.retain(|(_, span)| span.0 < span.1);
    found.into_iter().map(|(node, span)| (NodeSet::named(node), span)).collect()
}

/// Each load that the clients were asked for, with its period.
fn loads(nemesis: &[&Event]) -> Vec<(String, Span)> {
    let changes = nemesis.iter().filter(|event| event.f == "load");
    let ends = changes.clone().skip(1).map(|event| event.time_ns).chain([u64::MAX]);
    let name = |event: &Event| event.value.as_str().unwrap_or_default().to_owned();
    changes.zip(ends).map(|(event, end_ns)| (name(event), (event.time_ns, end_ns))).collect()
}
