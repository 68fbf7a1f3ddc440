//! Finds the periods in which a recovery was in progress.
//!
//! A poll shows the end of a recovery only later. So a period ends at the last sign that it was still going on, and most
//! quick recoveries are not seen at all.

use whitewater_checker::internal::timeline::NodeSet;
use whitewater_checker::internal::{MILLISECOND, StoredFault};
use whitewater_checker::recording::fault::Scope;
use whitewater_checker::recording::observation::ProcessChange;
use whitewater_checker::recording::raft_event::EventKind;
use whitewater_history::internal::SharedSort;
use whitewater_schedule::nemesis::grid::Recovery;

use super::signs::{Records, Sign, is_absence};

/// A new leader that nobody asks has taken up its work after this time.
const SETTLING_NS: u64 = 100 * MILLISECOND;
/// A durability step this soon after an event belongs to it.
const STEP_NS: u64 = 10 * MILLISECOND;
/// Signs that are further from a node's return than this are about something else.
const CATCH_UP_MAX_NS: u64 = 30_000 * MILLISECOND;
/// A prolongation delays a boot by at most this time before the second fault comes.
const BOOT_DELAY_NS: u64 = 500 * MILLISECOND;
/// The interval of the polls, if the target has no status that would show it.
const USUAL_POLL_NS: u64 = 75 * MILLISECOND;

#[derive(Clone, Copy, Debug)]
pub(super) struct Period {
    pub(super) recovery: Recovery,
    pub(super) nodes: NodeSet,
    pub(super) from_ns: u64,
    pub(super) to_ns: u64,
}

pub(super) struct Recoveries<'a> {
    records: &'a Records,
    /// The first sign of each leader. Its `after_ns` is the earliest time at which it may have been elected.
    leaders: Vec<Sign>,
    poll_ns: u64,
}

impl<'a> Recoveries<'a> {
    pub(super) fn new(records: &'a Records) -> Self {
        let mut leaders: Vec<Sign> = Vec::new();
        for sign in records.signs.iter().filter(|it| it.leads) {
            let before =
                sign.is_status().then(|| records.status_before(sign.node, sign.at_ns)).flatten();
            let is_next = |last: &Sign| match sign.term {
                0 => last.node != sign.node && before.is_none_or(|it| !it.leads),
                term => term > last.term,
            };
            if leaders.last().is_none_or(is_next) {
                leaders.push(Sign { after_ns: before.unwrap_or(sign).after_ns, ..*sign });
            }
        }
        let polls = Vec::from_iter(
            records.signs.iter().filter(|it| it.is_status() && it.node.contains(1_u32)),
        );
        let mut gaps_ns = Vec::from_iter(polls.windows(2).map(|it| it[1].at_ns - it[0].at_ns));
        gaps_ns.sort_unstable();
        Self {
            records,
            leaders,
            poll_ns: gaps_ns.get(gaps_ns.len() / 2).copied().unwrap_or(USUAL_POLL_NS),
        }
    }

    pub(super) fn all(&self) -> Vec<Period> {
        let mut all =
            Vec::from_iter(self.leaders.windows(2).filter_map(|it| self.election(&it[0], &it[1])));
        all.extend(self.boots());
        for fault in &self.records.faults {
            let returned = fault.nodes.iter().filter(|_| is_absence(fault));
            all.extend(returned.filter_map(|it| self.catch_up(NodeSet::named(it), fault)));
            all.extend(self.transfer(fault));
            all.extend(self.change(fault, fault.started_at_ns, fault.effective_at_ns));
            all.extend(self.change(fault, fault.rejoins_at_ns, fault.healed_at_ns));
        }
        all
    }

    pub(super) fn leader_at(&self, time_ns: u64) -> NodeSet {
        let known = &self.leaders[..self.leaders.partition_point(|it| it.at_ns <= time_ns)];
        known.last().map_or(NodeSet::EMPTY, |it| it.node)
    }

    /// Like [`Self::leader_at`], but empty once that node is known to have stepped down.
    pub(super) fn leader_in_office(&self, time_ns: u64) -> NodeSet {
        let node = self.leader_at(time_ns);
        let mut earlier = self.records.signs_in(0..time_ns + 1).iter();
        let last = earlier.rfind(|it| {
            it.node == node
                && (it.is_status() || it.leads || it.campaigns || it.kind == EventKind::Boot)
        });
        if last.is_some_and(|it| it.leads) { node } else { NodeSet::EMPTY }
    }

    /// The nodes that were recovering at this time. The winner of an election may have stood only later.
    pub(super) fn nodes_at(&self, period: &Period, time_ns: u64) -> NodeSet {
        let signs = self.records.signs_in(period.from_ns..time_ns + 1).iter();
        let standing = signs.filter(|it| {
            period.recovery == Recovery::Election
                && (it.campaigns || it.leads)
                && period.nodes.meets(it.node)
        });
        standing.map(|it| it.node).reduce(|all, it| all | it).unwrap_or(period.nodes)
    }

    /// A process may have booted and still have no status, so a much longer silence than usual proves nothing.
    fn boots(&self) -> impl Iterator<Item = Period> {
        let mut all =
            Vec::from_iter((0..self.records.processes.len()).filter_map(|at| self.boot(at)));
        let length_ns = |it: &Period| it.to_ns.saturating_sub(it.from_ns);
        all.order_by_key(length_ns);
        let most_ns = 2 * all.get(all.len() / 2).map_or(0, length_ns) + BOOT_DELAY_NS;
        all.into_iter().map(move |it| Period { to_ns: it.to_ns.min(it.from_ns + most_ns), ..it })
    }

    /// From the first candidacy after the cluster has stopped serving, until the winner serves.
    fn election(&self, old: &Sign, new: &Sign) -> Option<Period> {
        let [before, after] = self.records.served_around(new.after_ns);
        let signs = self
            .records
            .signs_in(before.last().map_or(0, |it| it.0).max(old.at_ns + 1)..new.at_ns + 1);
        // Many statuses have no role for a candidate.
        let has_lost_leader = |it: &Sign| {
            let had_one = |before: &Sign| before.knows_leader && before.boot == it.boot;
            it.is_status()
                && it.boot > 0
                && !it.knows_leader
                && self.records.status_before(it.node, it.at_ns).is_some_and(had_one)
        };
        let others = || signs.iter().filter(|it| it.node != old.node || new.node == old.node);
        let first =
            others().find(|it| it.campaigns || it.term > old.term || has_lost_leader(it))?;
        Some(Period {
            recovery: Recovery::Election,
            nodes: others().filter(|it| it.campaigns).fold(new.node, |all, it| all | it.node),
            from_ns: first.at_ns,
            to_ns: after.first().map_or(u64::MAX, |it| it.0).min(new.at_ns + SETTLING_NS),
        })
    }

    /// From a start until the process answers and has read its log.
    fn boot(&self, at: usize) -> Option<Period> {
        let (start, later) = self.records.processes[at..]
            .split_first()
            .filter(|it| it.0.change == ProcessChange::Started)?;
        let end = later.iter().find(|it| {
            it.node == start.node
                && matches!(it.change, ProcessChange::Started | ProcessChange::Ready)
        })?;
        let next =
            later.iter().find(|it| it.node == start.node && it.change == ProcessChange::Started);
        let nodes = NodeSet::named(&start.node);
        let signs = self
            .records
            .signs_in(start.time_ns..next.map_or(start.time_ns + CATCH_UP_MAX_NS, |it| it.time_ns));
        let loaded = signs.iter().find(|it| it.node == nodes && it.kind == EventKind::Boot);
        let to_ns = match end.change {
            ProcessChange::Ready => {
                end.time_ns.saturating_sub(self.poll_ns).max(loaded.map_or(0, |it| it.after_ns))
            }
            // It was killed before it answered.
            _ => {
                later
                    .iter()
                    .find(|it| {
                        it.node == start.node && matches!(it.change, ProcessChange::Exited { .. })
                    })?
                    .time_ns
            }
        };
        Some(Period { recovery: Recovery::Boot, nodes, from_ns: start.time_ns, to_ns })
    }

    /// From a node's return until the last sign that it lacked what the others had then.
    fn catch_up(&self, nodes: NodeSet, absence: &StoredFault) -> Option<Period> {
        let (records, from_ns) = (self.records, absence.healed_at_ns?);
        let earlier = records.signs_in(from_ns.saturating_sub(CATCH_UP_MAX_NS)..from_ns);
        let goal = earlier.iter().filter(|it| it.node != nodes).map(|it| it.position).max()?;
        let mut end_ns =
            self.next_setback(nodes, absence).unwrap_or(u64::MAX).min(from_ns + CATCH_UP_MAX_NS);
        // A log may say nothing when the node has caught up.
        let is_polled = earlier.iter().any(|it| it.is_status() && it.position > 0);
        if !is_polled {
            end_ns = records.served_around(from_ns)[1]
                .iter()
                .take_while(|it| it.0 < end_ns)
                .find(|it| it.1 == nodes)
                .map_or(end_ns, |it| end_ns.min(it.0 + self.poll_ns));
        }
        let (mut recovery, mut to_ns) = (Recovery::CatchUp, None);
        let own = records.signs_in(from_ns..end_ns).iter().filter(|it| it.node == nodes);
        for sign in own.take_while(|it| it.kind != EventKind::Leader) {
            if sign.kind == EventKind::SnapshotInstalled || self.has_received_snapshot(sign) {
                recovery = Recovery::Snapshot;
            } else if recovery == Recovery::CatchUp
                && (sign.kind == EventKind::Truncate || has_conflict(sign, earlier))
            {
                recovery = Recovery::Truncation;
            }
            if (1..goal).contains(&sign.position)
                || (1..goal).contains(&sign.last_index)
                || matches!(sign.kind, EventKind::Truncate | EventKind::SnapshotInstalled)
            {
                to_ns = to_ns
                    .max(Some(sign.after_ns))
                    .max(self.held_until(sign).filter(|_| !is_polled));
            }
            if sign.position >= goal.max(1) {
                break;
            }
        }
        Some(Period { recovery, nodes, from_ns, to_ns: to_ns? })
    }

    /// When a later fault has left the node with more to recover than this absence did. Signs after that are about it.
    fn next_setback(&self, node: NodeSet, absence: &StoredFault) -> Option<u64> {
        let served =
            |time_ns: Option<u64>| self.records.served_around(time_ns.unwrap_or(u64::MAX))[0].len();
        let missed =
            |it: &StoredFault| served(it.healed_at_ns).saturating_sub(served(it.started_at_ns));
        let faults = &self.records.faults;
        faults[faults.partition_point(|it| it.started_at_ns < absence.healed_at_ns)..]
            .iter()
            .find_map(|it| match it.rejoins_at_ns {
                Some(at_ns) => (NodeSet::named(it.subject.as_ref()?) == node).then_some(at_ns),
                None => it.healed_at_ns.filter(|_| {
                    is_absence(it)
                        && NodeSet::all_named(&it.nodes).meets(node)
                        && missed(it) > missed(absence)
                }),
            })
    }

    /// The end of a fault that has held the node's disk at the step which followed a truncation or a snapshot.
    fn held_until(&self, sign: &Sign) -> Option<u64> {
        let holds = |it: &&StoredFault| {
            it.step.is_some()
                && self.records.effect(it).is_some_and(|it| it.suspends())
                && NodeSet::all_named(&it.nodes) == sign.node
                && it
                    .started_at_ns
                    .is_some_and(|it| (sign.after_ns..sign.at_ns + STEP_NS).contains(&it))
        };
        matches!(sign.kind, EventKind::Truncate | EventKind::SnapshotInstalled).then_some(())?;
        self.records.faults.iter().find(holds)?.healed_at_ns
    }

    /// Whether a status shows another node's snapshot, from beyond the end of the node's previous log.
    fn has_received_snapshot(&self, sign: &Sign) -> bool {
        let is_beyond = |before: &Sign| {
            before.last_index > 0
                && before.last_index.max(before.snapshot_index) < sign.snapshot_index
        };
        let mut earlier =
            self.records.signs_in(sign.at_ns.saturating_sub(CATCH_UP_MAX_NS)..sign.at_ns).iter();
        sign.is_status()
            && self.records.status_before(sign.node, sign.at_ns).is_some_and(is_beyond)
            && earlier.any(|it| it.node != sign.node && it.snapshot_index == sign.snapshot_index)
    }

    /// From the request until the next leader may have been elected.
    fn transfer(&self, fault: &StoredFault) -> Option<Period> {
        let from_ns = fault.started_at_ns.filter(|_| fault.scope() == Scope::Leadership)?;
        let next = self
            .leaders
            .iter()
            .find(|it| it.at_ns > from_ns)
            .filter(|it| Some(it.at_ns) <= fault.healed_at_ns)?;
        let nodes = fault.subject.as_deref().map_or(next.node, NodeSet::named);
        Some(Period { recovery: Recovery::Transfer, nodes, from_ns, to_ns: next.after_ns })
    }

    /// From the first request of a change until the poll before the one that showed it as committed.
    fn change(
        &self,
        fault: &StoredFault,
        from_ns: Option<u64>,
        seen_ns: Option<u64>,
    ) -> Option<Period> {
        let (from_ns, seen_ns) =
            from_ns.zip(seen_ns).filter(|_| fault.scope() == Scope::Members)?;
        // The second fault may have kept the polls from showing a change that was complete.
        let leader = self.leader_at(seen_ns);
        let switched = self
            .records
            .signs_in(from_ns..seen_ns)
            .iter()
            .rfind(|it| it.kind == EventKind::Config && it.node == leader);
        let to_ns = switched.map_or(seen_ns.saturating_sub(self.poll_ns), |it| it.after_ns);
        Some(Period {
            recovery: Recovery::Membership,
            nodes: NodeSet::named(fault.subject.as_ref()?),
            from_ns,
            to_ns,
        })
    }
}

/// Whether another log had a later term at or before the last index of this one.
fn has_conflict(sign: &Sign, earlier: &[Sign]) -> bool {
    let is_later = |it: &Sign| {
        it.node != sign.node && it.last_term > sign.last_term && it.last_index <= sign.last_index
    };
    sign.is_status() && sign.last_term > 0 && earlier.iter().any(is_later)
}
