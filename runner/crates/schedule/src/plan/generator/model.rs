//! What the statements of a sequence have done to the cluster so far, and the only place that forbids a further one.
//!
//! Roles are resolved when the sequence runs, so the model does not know the nodes. It numbers them by their roles at the start,
//! and takes every node that it cannot identify for a further one. It may therefore count too many nodes, but never too few.

use std::collections::BTreeSet;

use whitewater_checker::recording::fault::Scope;
use whitewater_target::{CustomFault, Rejoin};

use crate::nemesis::effects::{self, Impact};
use crate::nemesis::{Block, Family, Role, Roles, Statement, Step, Trigger, TriggerKind};
use crate::nemesis::{find, slugs, voters_min};
use crate::plan::pools::ClusterTraits;
use crate::workload::Load;

/// The faults that a run can have.
#[derive(Clone, Debug)]
pub(in crate::plan) struct Repertoire<'a> {
    pub(in crate::plan) cluster: ClusterTraits,
    pub(in crate::plan) families: Vec<&'static Family>,
    pub(in crate::plan) custom_faults: &'a [CustomFault],
}

impl Repertoire<'_> {
    pub(super) fn unusable_reason(&self, fault: &Statement) -> Option<String> {
        let family = find(&fault.fault).map(|it| it.0.name);
        let lacking = family.filter(|name| self.families.iter().all(|it| it.name != *name));
        lacking
            .map(|name| format!("the run has no {name} faults"))
            .or_else(|| self.cluster.unusable_reason(fault))
    }
}

/// The place of a sequence in its run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    FirstStart,
    Middle,
    /// Only the closing sequences follow, so little is lost if a correct cluster stops.
    Last,
}

/// Why a correct server need not survive a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Forbidden {
    /// The target, the machine or the cluster's size does not allow it, or the target does not claim to survive it.
    Unusable,
    /// The claim `first-start` covers late starts, crashes and partitions. There are no clients and no operator yet.
    BeforeCluster,
    /// Raft assumes that stable storage is reliable. A server may refuse to start, so the others must be a majority.
    DamageAmongFaults,
    /// A member that has lost its disk can vote for a node that lacks committed entries. So all nodes must have them, unless the
    /// target claims `erase-always`. Even then, the others must be a majority that keeps its data.
    UnsafeErasure,
    /// A server need not protect its operator from removing the voters that it needs to grow again.
    LastVoter,
    /// A fault while two voters become one can stop a correct cluster for good, unless the removed node keeps campaigning (Raft
    /// thesis, section 4.2.2). Many servers give that up on purpose. The last sequence has it anyway.
    MayStopForGood,
    /// A node that joins with an empty disk may give up if its peers are away, unless the target claims `joining`.
    DisturbedJoin,
    /// A server that cannot demote may have room for only one learner, so no other node could join beside it.
    SecondLearner,
    /// The other voters must be a majority until they know the new address.
    AddressAmongFaults,
}

/// What a fault means for the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// Its nodes have no process.
    Down,
    /// Its nodes are of no use to the others.
    Away,
    /// Its nodes keep working.
    Mild,
    /// Its nodes may lose their votes.
    Change,
    /// Any other request.
    Request,
    /// Its node's data is no longer what the node has written.
    Damage,
}

impl Kind {
    /// `None` for a wait.
    pub(super) fn of(slug: &str) -> Option<Self> {
        let (family, effect) = (find(slug)?.0, effects::of_slug(slug));
        let is_mild =
            |it: &effects::NamedEffect| it.impact == Impact::Prolongation && !it.suspends();
        Some(match family.scope {
            Scope::Disk if family.damages_data() => Self::Damage,
            Scope::Members if slug != slugs::READDRESS => Self::Change,
            Scope::Members | Scope::Leadership | Scope::Other => Self::Request,
            Scope::ProcessDown => Self::Down,
            _ if effect.is_some_and(|it| it.impact == Impact::Disruption) => Self::Away,
            Scope::LinksDegraded | Scope::Clock => Self::Mild,
            _ if effect.is_some_and(is_mild) => Self::Mild,
            _ => Self::Away,
        })
    }
}

/// A fault that has begun, and may not be over.
#[derive(Clone, Debug)]
pub(super) struct Active {
    pub(super) id: u32,
    pub(super) kind: Kind,
    /// A role that still names one of its nodes.
    pub(super) roles: Vec<Role>,
    nodes: BTreeSet<u32>,
    /// Whether a `stop` can end it. Otherwise it ends by itself, and no step has waited for that.
    pub(super) is_kept: bool,
    /// Whether a step has waited for its full effect.
    is_settled: bool,
    makes_learner: bool,
    /// Whether the others have probably compacted the entries that its nodes lack.
    pub(super) needs_snapshot: bool,
}

impl Active {
    pub(super) fn is_absence(&self) -> bool {
        matches!(self.kind, Kind::Down | Kind::Away)
    }
}

/// An event that a step is about to cause, and the nodes that it concerns.
pub(super) type Event = (TriggerKind, Vec<Role>);

/// The events of a node that gets a snapshot.
const LATE_EVENTS: [TriggerKind; 7] = {
    use TriggerKind::*;
    [CatchUp, CatchUp, CatchUp, NextStep, NextStep, NextStep, SnapshotSent]
};

/// These invariants hold after every step, and [`Self::assert_invariants`] checks them:
///
/// - Enough voters are left for the cluster to grow again.
/// - Damaged data is the only fault.
#[derive(Clone, Debug)]
pub(super) struct Model<'a> {
    repertoire: &'a Repertoire<'a>,
    pub(super) stage: Stage,
    roles: Roles,
    /// The highest number of a node so far.
    last_node: u32,
    pub(super) active: Vec<Active>,
    pub(super) load: Load,
    /// Whether a crash may come at any time.
    is_armed: bool,
    /// The slugs of all faults so far.
    history: Vec<&'static str>,
    /// What the latest steps are about to cause. The more telling events are listed more often.
    pub(super) events: Vec<Event>,
}

impl<'a> Model<'a> {
    /// A cluster that has recovered.
    pub(super) fn new(repertoire: &'a Repertoire<'a>, stage: Stage) -> Self {
        let last_node = repertoire.cluster.nodes;
        let (roles, load) = (Roles::in_order(last_node), Load::Usual);
        let (active, history, events) = Default::default();
        Self { repertoire, stage, roles, last_node, active, load, is_armed: false, history, events }
    }

    /// Takes all steps of an outermost sequence, and its end.
    pub(super) fn run_sequence(mut self, block: &Block) -> Result<(), Forbidden> {
        self.run(&block.step, &block.faults)?;
        let kept = Vec::from_iter(self.active.iter().filter(|it| it.is_kept).map(|it| it.id));
        self.stop_together(&kept, false)
    }

    /// Takes a step. If that is forbidden, the model is of no further use.
    pub(super) fn run(&mut self, step: &Step, faults: &[Statement]) -> Result<(), Forbidden> {
        if let Step::Series(_) | Step::Sequence(_) | Step::At { .. } = step {
            return step.children().iter().try_for_each(|it| self.run(it, faults));
        }
        // Everything in a `parallel` may overlap.
        let is_beside = matches!(step, Step::Meanwhile(_));
        let mut ended = Vec::from_iter(step.walk().filter_map(Step::stopped));
        for fault in step.ids().filter_map(|id| faults.iter().rfind(|it| it.id == id)) {
            self.start(fault, is_beside)?;
            ended.extend((!fault.is_started).then_some(fault.id));
        }
        self.stop_together(&ended, is_beside)?;
        self.assert_invariants();
        Ok(())
    }

    fn start(&mut self, fault: &Statement, is_beside: bool) -> Result<(), Forbidden> {
        self.load = fault.load.unwrap_or(self.load);
        let nodes = self.nodes_of(fault);
        self.roles.previous = nodes.first().copied().or(self.roles.previous);
        let makes_learner = fault.fault.ends_with("demote") || fault.fault == slugs::REQUEST_ADD;
        let is_armed = is_beside && fault.trigger.is_some();
        // A transfer that is interrupted begins again.
        let needs_snapshot = fault.trigger.is_some_and(|it| LATE_EVENTS.contains(&it.on))
            && (self.events.iter().any(|it| it.0 == TriggerKind::CatchUp)
                || self.active.iter().any(|it| it.needs_snapshot && !it.nodes.is_disjoint(&nodes)));
        let own = Kind::of(&fault.fault).filter(|_| !is_armed).map(|kind| Active {
            id: fault.id,
            kind,
            roles: Self::one_of(&fault.roles),
            nodes,
            is_kept: true,
            is_settled: false,
            makes_learner,
            needs_snapshot,
        });
        self.is_armed |= is_armed;
        self.active.extend(own.clone());
        self.forbids(Some((fault, is_beside)), &[]).map_or(Ok(()), Err)?;
        self.history.extend(find(&fault.fault).map(|it| it.1.slug).filter(|_| !is_armed));
        let is_awaited = !is_beside && [slugs::REMOVE, slugs::DEMOTE].contains(&&*fault.fault);
        self.active.iter_mut().for_each(|it| it.is_settled |= is_awaited && it.id == fault.id);
        if fault.until_failover.is_some_and(|it| it.writes.is_some()) {
            self.active.iter_mut().for_each(|it| it.needs_snapshot = true);
        }
        if fault.trigger.is_some() {
            self.events.clear();
        }
        own.into_iter().for_each(|it| self.note_start(&it, is_beside));
        if fault.until_failover.is_some() || fault.duration_ms > self.election_ms() / 2 {
            self.events.clear();
        }
        Ok(())
    }

    fn stop_together(&mut self, ids: &[u32], is_beside: bool) -> Result<(), Forbidden> {
        self.forbids(None, &Vec::from_iter(ids.iter().map(|it| (*it, is_beside))))
            .map_or(Ok(()), Err)?;
        for id in ids {
            // If a step has waited for the end, only a long catch-up is still to come.
            let is_long = self.active.iter().any(|it| it.id == *id && it.needs_snapshot);
            let is_pending = |it: &Event| is_beside || is_long && LATE_EVENTS.contains(&it.0);
            self.events.extend(self.events_of_stop(*id).into_iter().filter(is_pending));
            self.active.retain(|it| it.id != *id || is_beside);
            self.active.iter_mut().for_each(|it| it.is_kept &= it.id != *id);
        }
        Ok(())
    }

    /// Why the fault that has just `started` is forbidden, or the end of the `stopped` ones. Each says whether no step waits for it.
    fn forbids(
        &self,
        started: Option<(&Statement, bool)>,
        stopped: &[(u32, bool)],
    ) -> Option<Forbidden> {
        let admin = self.repertoire.cluster.admin;
        let has = |kind| self.active.iter().any(|it| it.kind == kind);
        let is_disturbed = self.active.iter().any(|it| it.kind != Kind::Change);
        let changes = || self.active.iter().filter(|it| it.kind == Kind::Change);
        let is_joining = |it: &Active| {
            // Unless the server demotes, a voter becomes a learner by leaving and joining again.
            let has_begun = started.is_some_and(|own| own.0.id == it.id);
            let demotion =
                started.filter(|_| has_begun && it.makes_learner && !admin.features.demotes);
            let stop = stopped.iter().find(|own| own.0 == it.id);
            demotion.map(|own| own.1).or(stop.map(|own| own.1))
        };
        let mut joins = changes().filter_map(is_joining);
        if !admin.disturbs_joins && joins.any(|is_beside| is_beside || is_disturbed) {
            return Some(Forbidden::DisturbedJoin);
        }
        let fault = started?.0;
        let is_shrinking = self.voters() < 2 && changes().any(|it| !it.is_settled);
        let has_one_learner = !admin.features.demotes && admin.rejoin != Rejoin::WithData;
        Some(match () {
            () if self.repertoire.unusable_reason(fault).is_some() => Forbidden::Unusable,
            () if self.stage == Stage::FirstStart && !self.suits_first_start(fault) => {
                Forbidden::BeforeCluster
            }
            () if has(Kind::Damage) && !self.has_one_fault() => Forbidden::DamageAmongFaults,
            () if !self.is_safe_from_erasure(fault) => Forbidden::UnsafeErasure,
            () if has(Kind::Change) && self.voters() < voters_min(admin.rejoin, admin.features) => {
                Forbidden::LastVoter
            }
            () if is_shrinking && (is_disturbed || self.is_armed) && self.stage != Stage::Last => {
                Forbidden::MayStopForGood
            }
            () if has_one_learner
                && (changes().count() > 1 || self.with(Kind::Change).len() > 1)
                && changes().any(|it| it.makes_learner) =>
            {
                Forbidden::SecondLearner
            }
            () if fault.fault == slugs::READDRESS
                && [Kind::Change, Kind::Down, Kind::Away].into_iter().any(has) =>
            {
                Forbidden::AddressAmongFaults
            }
            () => return None,
        })
    }

    /// `fault` has just started.
    fn is_safe_from_erasure(&self, fault: &Statement) -> bool {
        let is_erasure = |slug: &str| slug.starts_with("erase");
        let (earlier, erases) =
            (self.history.iter().any(|it| is_erasure(it)), is_erasure(&fault.fault));
        let has_one_node = || self.active.last().is_some_and(|it| it.nodes.len() == 1);
        if self.repertoire.cluster.admin.erases_always {
            let has_change = self.history.iter().any(|it| Kind::of(it) == Some(Kind::Change))
                || Kind::of(&fault.fault) == Some(Kind::Change);
            return !(has_change && (earlier || erases)) && (!erases || !earlier && has_one_node());
        }
        let is_awaited = |it: Trigger| it.on == TriggerKind::CaughtUp && !it.injects_on_timeout;
        let is_caught_up = self.load == Load::Stopped && fault.trigger.is_some_and(is_awaited);
        // Under load, the leader has every entry, and soon gives it to the other followers.
        let spares_leader = self.history.is_empty() && fault.fault != effects::ERASE_ANY;
        !erases || self.has_one_fault() && !fault.is_started && (is_caught_up || spares_leader)
    }

    fn suits_first_start(&self, fault: &Statement) -> bool {
        let may_lose_power = self.repertoire.cluster.admin.first_start_crash == Some("crash");
        let is_covered = fault.is_wait()
            || fault.fault == slugs::PLAIN_KILL
            || fault.fault == effects::POWER_LOSS && may_lose_power
            || effects::of_slug(&fault.fault)
                .is_some_and(|it| it.family().scope == Scope::LinksCut);
        is_covered && fault.until_failover.is_none() && fault.load.is_none() && !fault.burst
    }

    fn has_one_fault(&self) -> bool {
        matches!(&self.active[..], [only] if only.nodes.len() == 1)
    }

    fn assert_invariants(&self) {
        assert!(self.voters() >= 1, "no voter is left: {self:?}");
        let is_damaged = self.active.iter().any(|it| it.kind == Kind::Damage);
        assert!(!is_damaged || self.has_one_fault(), "damage among other faults: {self:?}");
    }

    /// The nodes that a statement may hit.
    fn nodes_of(&mut self, fault: &Statement) -> BTreeSet<u32> {
        if !fault.roles.is_empty() && !fault.awaits_step() {
            let non_voters = self.with(Kind::Change).into_iter();
            let non_voters = non_voters.filter(|_| fault.roles.contains(&Role::NonVoters));
            return self.roles.nodes(&fault.roles).into_iter().chain(non_voters).collect();
        }
        let named = self.roles.nodes(&fault.roles);
        let keeps_quorum = find(&fault.fault).is_none_or(|it| it.1.victims.keeps_quorum);
        let count = match () {
            // Only the node that has reached the step is hit.
            () if named.len() == 1 => return named.into_iter().collect(),
            () if fault.is_wait() && fault.trigger.is_none() => 0,
            () if keeps_quorum => 1,
            () => self.repertoire.cluster.nodes / 2 + 1,
        };
        (0..count).map(|_| self.further_node()).collect()
    }

    fn further_node(&mut self) -> u32 {
        self.last_node += 1;
        self.last_node
    }

    /// A lasting role for some of these nodes. The node of the latest fault is the best guess for a role that moves.
    pub(super) fn one_of(roles: &[Role]) -> Vec<Role> {
        vec![match roles.first() {
            None | Some(Role::CurrentLeader) => Role::Previous,
            Some(Role::Followers | Role::All) => Role::Chosen,
            Some(role) => *role,
        }]
    }

    /// The nodes with a fault of this kind.
    pub(super) fn with(&self, kind: Kind) -> BTreeSet<u32> {
        let own = self.active.iter().filter(|it| it.kind == kind);
        own.flat_map(|it| it.nodes.iter().copied()).collect()
    }

    /// The fewest voters that may be left.
    fn voters(&self) -> usize {
        (self.repertoire.cluster.nodes as usize).saturating_sub(self.with(Kind::Change).len())
    }

    /// Whether a majority is probably able to serve. Nothing is forbidden by this, but waiting for it would waste time.
    pub(super) fn serves(&self) -> bool {
        let absent = &(&self.with(Kind::Down) | &self.with(Kind::Away)) - &self.with(Kind::Change);
        2 * absent.len() < self.voters() && self.stage != Stage::FirstStart
    }

    /// Whether a fault needs a process, and other faults keep all of its nodes down. It would have no effect.
    pub(super) fn hits_only_down_nodes(&self, id: u32) -> bool {
        let others = self.active.iter().filter(|it| it.kind == Kind::Down && it.id != id);
        let down = BTreeSet::from_iter(others.flat_map(|it| it.nodes.iter().copied()));
        let is_idle = |it: &Active| it.kind != Kind::Change && it.nodes.is_subset(&down);
        self.active.iter().any(|it| it.id == id && is_idle(it))
    }

    pub(super) fn asks_absent_node(&self, id: u32) -> bool {
        let away = self.with(Kind::Away);
        let is_it = |it: &Active| it.kind == Kind::Request && !it.nodes.is_disjoint(&away);
        self.active.iter().any(|it| it.id == id && is_it(it))
    }

    pub(super) fn election_ms(&self) -> u64 {
        self.repertoire.cluster.timing.election_ms
    }

    fn note_start(&mut self, fault: &Active, is_beside: bool) {
        use TriggerKind::*;
        let hits_leader = self.roles.current_leader.is_some_and(|it| fault.nodes.contains(&it));
        let own = |on| (on, fault.roles.clone());
        self.events.extend(match fault.kind {
            Kind::Change if is_beside => vec![own(Change), own(Change), own(Sync)],
            Kind::Request if is_beside => vec![own(NextStep), own(Step), own(Sync), own(NewLeader)],
            Kind::Down | Kind::Away if hits_leader => {
                let of_others = [Election, Election, NewLeader, NewLeader, Vote, Sync];
                of_others.map(|on| (on, vec![Role::Followers])).into()
            }
            _ => Vec::new(),
        });
        // Any of these may end a term, if only by a timeout.
        if hits_leader && fault.kind != Kind::Mild || fault.kind == Kind::Request {
            self.roles.current_leader = Some(self.further_node());
        }
    }

    /// What the end of a fault causes: a boot, a catch-up or a membership request.
    pub(super) fn events_of_stop(&self, id: u32) -> Vec<Event> {
        use TriggerKind::*;
        let Some(fault) = self.active.iter().find(|it| it.id == id) else { return Vec::new() };
        let mut events = match fault.kind {
            Kind::Down | Kind::Damage => vec![Restart, Step, Sync],
            Kind::Away => vec![Sync, NextStep],
            Kind::Change => vec![Change, Change],
            Kind::Mild | Kind::Request => return Vec::new(),
        };
        if fault.needs_snapshot {
            events.extend(LATE_EVENTS);
        }
        events.into_iter().map(|on| (on, fault.roles.clone())).collect()
    }
}
