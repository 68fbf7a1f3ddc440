//! Notices when a healthy majority acknowledges no write, by the rule that the `liveness` check applies afterwards.

use std::collections::{BTreeMap, BTreeSet};

use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::internal::timeline::{self, BUSY_SLOWDOWN, ClusterState, NodeSet, Reason};

use super::active_fault::ActiveFault;
use super::backend::FaultBackend;
use super::footprint::writers;
use crate::cluster::ProcessState;
use crate::workload::OutageWatch;

/// A shorter outage is an ordinary election, which many faults are meant to interrupt.
const ORDINARY_ELECTIONS: u64 = 2;
const ORDINARY_LEAST_MS: u64 = 1_000;
/// Added to the bound, because the check leaves out up to a second after a stall of the machine.
const MARGIN_MS: u64 = 1_500;
/// A stall of the machine restarts the wait, but it never lasts longer than this many bounds. That is
/// enough to exceed the bound on a machine that is busy throughout.
pub(super) const BOUNDS_MAX: u64 = BUSY_SLOWDOWN + 1;
/// How often the voters are read. Faults change them at once through their footprints.
const VOTERS_EVERY_NS: u64 = 250 * MILLISECOND;

/// What a run may expect of a healthy majority.
#[derive(Clone, Copy, Debug, Default)]
pub struct LivenessDemand {
    /// The time within which it must serve. `None` means that the schedule never waits.
    pub bound_ms: Option<u64>,
    /// Whether the target claims to serve without any minority. A fixed primary does not.
    pub fails_over: bool,
    /// Whether some traffic between nodes bypasses the partitions.
    pub do_partitions_leak: bool,
    pub tolerates_one_way_faults: bool,
    /// Whether the run has no clients, so that a leader is all that it can expect.
    pub(crate) is_for_leader: bool,
    /// Whether the clients stop while a member lags between two sequences.
    pub(crate) idles_for_laggards: bool,
}

impl LivenessDemand {
    /// How long a stall has to be left alone for the check to see that it has exceeded the bound.
    pub(crate) fn proof_ms(self) -> u64 {
        self.bound_ms.map_or(0, |bound_ms| bound_ms + MARGIN_MS)
    }

    /// The longest time for which one outage can delay the schedule.
    pub fn wait_max_ms(self) -> u64 {
        BOUNDS_MAX * self.proof_ms()
    }
}

/// The state of the schedule, as far as it matters to an [`Outage`].
pub(super) struct Situation<'a> {
    pub(super) faults: &'a [ActiveFault],
    /// The number of clients that are following the workload. It is 0 while they only read.
    pub(super) clients: u32,
    pub(super) election_ms: u64,
}

#[derive(Debug, Default)]
pub(super) struct Outage {
    pub(super) demand: LivenessDemand,
    /// The healthy nodes, each with the time since which it has been healthy.
    healthy: BTreeMap<u32, u64>,
    /// The time since which one majority has been healthy.
    majority_since_ns: Option<u64>,
    /// The nodes and their places in the membership, and when to read those again.
    members: (ClusterState, u64),
    /// The acknowledged writes at the previous step, and the time of that step.
    writes: BTreeMap<u32, u64>,
    stepped_ns: u64,
    /// The last write was acknowledged no earlier than this.
    served_ns: u64,
    /// The sets of nodes that have acknowledged a write without the others.
    sufficient: BTreeSet<BTreeSet<u32>>,
    /// A client that can wait long for one write, because another goes on trying.
    patient_client: Option<u32>,
    /// When a wait last ended without a write.
    pub(super) expired_ns: Option<u64>,
}

impl Outage {
    /// What the clients need to know about the current wait.
    pub(super) fn watch(&self, since_ns: u64, backend: &dyn FaultBackend) -> Option<OutageWatch> {
        let bound_ns = self.demand.bound_ms? * MILLISECOND;
        Some(OutageWatch {
            since_ns,
            exceeds_bound_ns: backend.now_ns() - self.outage_ns(backend) + bound_ns,
            bound_ns,
            healthy: self.healthy.keys().copied().collect(),
            patient_client: self.patient_client,
        })
    }

    /// Whether a write is worth waiting for. This must be asked at every step, because it keeps track of the healthy nodes.
    pub(super) fn is_overdue(
        &mut self,
        situation: &Situation<'_>,
        backend: &dyn FaultBackend,
    ) -> bool {
        let (Some(bound_ms), now_ns) = (self.demand.bound_ms, backend.now_ns()) else {
            return false;
        };
        if now_ns >= self.members.1 {
            self.members = (backend.view().membership(&backend.nodes()), now_ns + VOTERS_EVERY_NS);
        }
        let mut state = situation.state(&self.members.0, self.demand);
        self.note_healthy(&mut state, situation, backend);
        self.note_writes(situation, backend);
        let ordinary_ns = situation.ordinary_outage_ms().min(bound_ms / 2) * MILLISECOND;
        if self.outage_ns(backend) <= ordinary_ns {
            return false;
        }
        // A node may have crashed by itself. Reading the process states is too slow for every step.
        let is_down = |node: &u32| !matches!(backend.process(*node), ProcessState::Runs(_));
        state.down = backend.nodes().into_iter().filter(is_down).collect();
        self.note_healthy(&mut state, situation, backend);
        self.outage_ns(backend) > ordinary_ns && self.must_serve(&state)
    }

    /// Notes which nodes must acknowledge a write.
    fn note_healthy(
        &mut self,
        state: &mut ClusterState,
        situation: &Situation<'_>,
        backend: &dyn FaultBackend,
    ) {
        let (mut duty, now_ns) = (state.duty(), backend.now_ns());
        // Reading the statuses is too slow for every step as well.
        let is_changing = situation.faults.iter().any(|it| !it.footprint.changing.is_empty());
        if duty.is_err_and(|it| it.reason == Reason::ImpairedLeader || is_changing) {
            let view = backend.view();
            state.leaders =
                view.fresh(now_ns).filter(|it| it.1.is_leader()).map(|it| it.0).collect();
            duty = state.duty();
        }
        let nodes = duty.map_or(NodeSet::EMPTY, |it| it.nodes);
        let writers = writers(situation.clients);
        let mut reaching = state.writers_for(nodes, writers.len()).map(|it| writers[it]);
        let can_serve = reaching.next().is_some() || self.demand.is_for_leader;
        self.patient_client = reaching.last();
        let healthy = backend.nodes().into_iter().filter(|it| can_serve && nodes.contains(*it));
        let since = |node| (node, self.healthy.get(&node).copied().unwrap_or(now_ns));
        self.healthy = healthy.map(since).collect();
        let healthy_at =
            |at_ns: u64| self.healthy.iter().filter(|it| *it.1 <= at_ns).map(|it| *it.0).collect();
        self.majority_since_ns =
            self.healthy.values().copied().filter(|it| state.is_quorum(healthy_at(*it))).min();
    }

    fn note_writes(&mut self, situation: &Situation<'_>, backend: &dyn FaultBackend) {
        let mut writes = backend.acknowledged_writes();
        if self.demand.is_for_leader {
            // A leader that is cut off goes on saying that it leads.
            writes.retain(|node, _| self.healthy.is_empty() || self.healthy.contains_key(node));
            if writes.is_empty() {
                writes.clone_from(&self.writes);
            }
        }
        if writes != self.writes {
            // The times are those of the invocations, and a slow write was invoked long ago.
            self.served_ns = writes.values().copied().fold(self.stepped_ns, u64::max);
            let is_proof = |(node, invoked_ns): (&u32, &u64)| {
                self.healthy.contains_key(node)
                    && situation.faults.iter().all(|it| it.has_lasted_since(*invoked_ns))
            };
            if writes.iter().any(is_proof) {
                self.sufficient.insert(self.healthy.keys().copied().collect());
            }
        }
        (self.writes, self.stepped_ns) = (writes, backend.now_ns());
    }

    /// For how long one majority has been healthy without a write.
    fn outage_ns(&self, backend: &dyn FaultBackend) -> u64 {
        self.majority_since_ns
            .map_or(0, |it| backend.now_ns().saturating_sub(self.served_ns.max(it)))
    }

    /// Whether it is worth waiting for the healthy nodes to acknowledge a write.
    fn must_serve(&self, state: &ClusterState) -> bool {
        // The workload has no writes, or this outage has already exceeded the bound.
        if self.writes.is_empty() || self.expired_ns > Some(self.served_ns) {
            return false;
        }
        // Without a claim, nodes only have to do again what they have done before.
        let are_healthy =
            |nodes: &BTreeSet<u32>| nodes.iter().all(|it| self.healthy.contains_key(it));
        self.demand.fails_over
            || self.healthy.keys().copied().collect::<NodeSet>() == state.nodes - state.never_voters
            || self.sufficient.iter().any(are_healthy)
    }
}

impl Situation<'_> {
    /// The cluster as far as its membership and the faults decide it.
    fn state(&self, members: &ClusterState, demand: LivenessDemand) -> ClusterState {
        let active = |fault: &ActiveFault| timeline::ActiveFault {
            id: fault.planned.id,
            footprint: Some(fault.footprint.clone()),
            is_certain: fault.has_lasted_since(u64::MAX),
        };
        ClusterState {
            faults: self.faults.iter().map(active).collect(),
            do_partitions_leak: demand.do_partitions_leak,
            tolerates_one_way_faults: demand.tolerates_one_way_faults,
            ..members.clone()
        }
    }

    /// The longest outage for which the schedule does not wait.
    fn ordinary_outage_ms(&self) -> u64 {
        // A stored plan may know the server's speed better than this run does so far.
        let planned =
            self.faults.iter().filter_map(|it| Some(it.planned.until_failover?.within_ms / 2));
        planned.fold(ORDINARY_ELECTIONS * self.election_ms, u64::min).max(ORDINARY_LEAST_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{FakeBackend, execute_with, planned, times};
    use super::super::{Interpreter, Statement};
    use super::*;

    const DEMAND: LivenessDemand = LivenessDemand {
        tolerates_one_way_faults: false,
        bound_ms: Some(10_000),
        fails_over: true,
        do_partitions_leak: false,
        is_for_leader: false,
        idles_for_laggards: false,
    };

    /// A cluster that acknowledges no write between these times.
    fn stuck(outage_ms: std::ops::Range<u64>) -> FakeBackend {
        let mut backend = FakeBackend::default();
        backend.writes_from_ms.insert(2, 0);
        backend.outage_ms = outage_ms;
        backend
    }

    /// The start and end of each fault, in whole seconds.
    fn spans(
        backend: FakeBackend,
        demand: LivenessDemand,
        clients: u32,
        faults: &[Statement],
    ) -> Vec<(u64, u64)> {
        let mut interpreter = Interpreter::new(faults, clients, 0);
        interpreter.demand(demand);
        let (_, records) = execute_with(backend, &mut interpreter, &[]);
        records.iter().map(times).map(|(from, to)| (from / 1_000, to / 1_000)).collect()
    }

    /// When a fault that is planned from second 1 to second 3 ends.
    fn end(fault: &str, backend: FakeBackend, demand: LivenessDemand, clients: u32) -> u64 {
        spans(backend, demand, clients, &[planned(1, fault, (1_000, 2_000))])[0].1
    }

    #[test]
    fn a_fault_lasts_until_the_majority_serves_or_the_bound_has_passed() {
        for fault in [
            "kill-leader",
            "pause-leader",
            "pause-follower",
            "partition-leader-mute",
            "partition-leader-with-clients",
            // The healthy leader reaches a majority.
            "partition-bridge",
            "link-delay-follower",
        ] {
            let ends =
                [2_000, 7_000, 99_000].map(|to_ms| end(fault, stuck(1_000..to_ms), DEMAND, 4));
            assert_eq!(ends, [3, 7, 13], "{fault}");
        }
    }

    #[test]
    fn a_fault_that_can_stop_a_correct_cluster_ends_as_planned() {
        let leaking = LivenessDemand { do_partitions_leak: true, ..DEMAND };
        for (fault, demand, clients) in [
            ("kill-majority", DEMAND, 4),
            ("partition-leader-deaf", DEMAND, 4),
            ("link-delay-leader", DEMAND, 4),
            ("partition-leader-with-clients", DEMAND, 2),
            ("partition-isolate-leader", leaking, 4),
        ] {
            assert_eq!(end(fault, stuck(1_000..99_000), demand, clients), 3, "{fault}");
        }
    }

    #[test]
    fn only_voters_count_towards_the_majority_that_is_awaited() {
        let with_voters = |voters: &[u32]| {
            let mut backend = stuck(1_000..99_000);
            backend.voters = voters.iter().copied().collect();
            backend
        };
        assert_eq!(end("pause-leader", with_voters(&[1, 2]), DEMAND, 4), 3);
        assert_eq!(end("pause-leader", with_voters(&[2]), DEMAND, 4), 13);
    }

    #[test]
    fn no_new_fault_repairs_an_outage_and_one_outage_is_awaited_once() {
        let faults = [planned(1, "kill-leader", (3_000, 2_000))];
        assert_eq!(spans(stuck(1_000..99_000), DEMAND, 4, &faults), [(13, 15)]);
    }

    #[test]
    fn a_target_that_claims_no_failover_must_only_repeat_one_that_it_has_shown() {
        let demand = LivenessDemand { fails_over: false, ..DEMAND };
        assert_eq!(end("pause-leader", stuck(900..99_000), demand, 4), 3);
        let faults =
            [planned(1, "kill-leader", (0, 500)), planned(2, "pause-leader", (1_000, 2_000))];
        assert_eq!(spans(stuck(900..99_000), demand, 4, &faults)[1], (1, 13));
    }

    #[test]
    fn a_stall_of_the_machine_restarts_the_wait_within_a_limit() {
        let ends = [8_000, 99_000].map(|until_ms| {
            let mut backend = stuck(1_000..99_000);
            backend.stalls_until_ms = until_ms;
            end("pause-leader", backend, DEMAND, 4)
        });
        assert_eq!(ends, [19, 48]);
    }
}
