//! Works out what each recorded fault did and for how long, also for runs of older releases.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Sources;
use crate::recording::cluster_fact::{ClusterFact, Cut, Footprint};
use crate::recording::fault::{FaultRecord, FaultStatus, Scope};
use crate::recording::node_set::NodeSet;
use crate::recording::observation::ProcessChange;
use crate::recording::spans::Span;

/// A fault that was or may have been injected.
pub(super) struct TimedFault {
    pub(super) id: u32,
    pub(super) footprint: Option<Arc<Footprint>>,
    /// When it may have been in effect.
    pub(super) span: Span,
    /// When it is known to have been in effect.
    pub(super) certain: Option<Span>,
    /// The nodes that it may have wiped without a record of that.
    pub(super) may_wipe: NodeSet,
    /// Whether it had an effect, and its own healing failed.
    pub(super) is_unhealed: bool,
}

pub(super) fn timed_faults(sources: &Sources<'_>, nodes: NodeSet) -> Vec<TimedFault> {
    let (mut footprints, mut in_force) = (BTreeMap::new(), BTreeMap::new());
    for fact in sources.nemesis.iter().filter_map(|event| ClusterFact::from_event(event)) {
        match fact {
            ClusterFact::Footprint { fault, footprint } => {
                footprints.insert(fault, Arc::new(footprint));
            }
            ClusterFact::InForce { fault, from_ns, to_ns } => {
                in_force.insert(fault, (from_ns, to_ns));
            }
            _ => {}
        }
    }
    let timed = |fault: &FaultRecord| {
        let from_ns = fault.injected_at_ns()?;
        let to_ns =
            fault.healed_at_ns.unwrap_or_else(|| unhealed_end_ns(fault, sources, &footprints));
        let (footprint, certain, may_wipe) = match footprints.get(&fault.id) {
            Some(own) => (Some(own.clone()), in_force.get(&fault.id).copied(), NodeSet::EMPTY),
            None => {
                let may_wipe = NodeSet::all_named(&fault.nodes);
                let may_wipe =
                    if fault.scope() == Scope::Members { may_wipe } else { NodeSet::EMPTY };
                let is_silencing = sources.silencing.contains(&fault.id);
                let is_known = is_silencing || fault.scope() == Scope::ProcessPaused;
                let certain = fault.effective_at_ns.map(|it| (it, to_ns)).filter(|_| is_known);
                (footprint_by_scope(fault, is_silencing, nodes).map(Arc::new), certain, may_wipe)
            }
        };
        // A partition that blocked nothing may have missed the nodes' traffic.
        let has_worked = fault.effective && fault.status == FaultStatus::Installed;
        let certain = certain.filter(|_| has_worked);
        let (span, is_unhealed) =
            ((from_ns, to_ns), fault.effective && fault.healed_at_ns.is_none());
        Some(TimedFault { id: fault.id, footprint, span, certain, may_wipe, is_unhealed })
    };
    sources.faults.iter().filter_map(timed).collect()
}

/// The footprint of a fault from an older release, which recorded only its scope and its nodes.
fn footprint_by_scope(fault: &FaultRecord, is_silencing: bool, all: NodeSet) -> Option<Footprint> {
    let nodes = NodeSet::all_named(&fault.nodes);
    if nodes.len() as usize != fault.nodes.len() {
        return None;
    }
    match fault.scope() {
        Scope::ProcessPaused => Some(Footprint { paused: nodes, ..Footprint::default() }),
        // One end of every cut link is listed, so the other nodes are connected. The listed ones
        // count as absent, as they did in that release.
        scope if scope.frees_the_others() => Some(Footprint {
            killed: nodes,
            cuts: Vec::from_iter(is_silencing.then_some(Cut { from: nodes, to: all - nodes })),
            ..Footprint::default()
        }),
        _ => None,
    }
}

/// When a fault ended although its own healing failed, or `u64::MAX` if it never did.
fn unhealed_end_ns(
    fault: &FaultRecord,
    sources: &Sources<'_>,
    footprints: &BTreeMap<u32, Arc<Footprint>>,
) -> u64 {
    let own = || sources.nemesis.iter().filter(|it| it.value["fault"] == fault.id);
    let Some(given_up_ns) = own().find(|it| it.f == "heal").map(|it| it.time_ns) else {
        return u64::MAX;
    };
    // The runner tries again after the last fault, and records it if that fails too.
    let is_restored = sources.nemesis.iter().all(|it| it.f != "unhealed");
    let restored_ns = sources.phase_ns("recovery").filter(|_| is_restored);
    let changing = |it: &FaultRecord| footprints.get(&it.id).map(|it| it.changing);
    let ended_ns = match fault.scope() {
        // A later change of the same nodes leaves them as voters.
        Scope::Members => changing(fault).and_then(|nodes| {
            let later = sources
                .faults
                .iter()
                .filter(|it| changing(it).is_some_and(|it| it.includes(nodes)));
            later.filter_map(|it| it.healed_at_ns).filter(|it| *it > given_up_ns).min()
        }),
        // Only the restart has failed, and the process events show that.
        Scope::ProcessDown => Some(given_up_ns),
        // The other faults end with the process that they hit.
        _ => fault.nodes.iter().try_fold(given_up_ns, |latest_ns, node| {
            let mut own = sources.processes.iter().filter(|it| it.node == *node);
            let ready =
                own.find(|it| it.time_ns > given_up_ns && it.change == ProcessChange::Ready);
            ready.map(|it| it.time_ns.max(latest_ns))
        }),
    };
    ended_ns.into_iter().chain(restored_ns).min().unwrap_or(u64::MAX)
}
