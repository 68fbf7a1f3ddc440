//! Injects a fault that is due: chooses its nodes, and begins its record or records why it was skipped.

use whitewater_checker::internal::timeline::ClusterFact;
use whitewater_checker::internal::{MILLISECOND, StoredFault};
use whitewater_checker::recording::fault::{FaultRecord, FaultStatus};

use super::Interpreter;
use crate::cluster::ProcessState;
use crate::cluster::node_name;
use crate::nemesis::Statement;
use crate::nemesis::act::Act;
use crate::nemesis::active_fault::{ActiveFault, FaultUpdate};
use crate::nemesis::backend::FaultBackend;
use crate::nemesis::catalogue::{ResolvedFault, Roster, SkipReason, find, voters_min};
use crate::nemesis::interpreter::waiting::Waiting;
use crate::nemesis::roles::Role;
use crate::nemesis::trigger_event::{TriggerEvent, TriggerEventKind};
use crate::rng::SeededRng;

/// After this time, the polls know of an election.
const POLLED_WITHIN_NS: u64 = 1_000 * MILLISECOND;

impl Interpreter {
    pub(super) fn inject(&mut self, waiting: &Waiting, backend: &dyn FaultBackend) {
        let planned = &waiting.planned;
        let trigger_event = waiting.fired.as_ref().map(|(_, trigger_event)| trigger_event);
        if trigger_event.is_some_and(|it| matches!(it.kind, TriggerEventKind::Led { .. })) {
            self.awaited_election.clone_from(&waiting.fired);
        }
        let mut roster = self.roster(trigger_event, backend);
        self.scopes.note_leader(roster.leader.map(|it| it.0));
        if roster.leader.is_some() {
            self.non_voters = (1..=roster.size).filter(|it| !roster.nodes.contains(it)).collect();
        }
        if planned.hits_same_node {
            roster.subject = self.last_hit.or(roster.subject);
        }
        if planned.is_wait() && planned.trigger.is_none() {
            roster.subject = self.named_nodes(waiting).and_then(|it| it.first().copied());
        }
        roster.custom = planned.name.as_ref().and_then(|name| backend.custom_fault(name));
        let resolved = match self.resolve(waiting, &roster, backend) {
            Ok(resolved) => resolved,
            Err(reason) => return self.skip(waiting, &reason),
        };
        if !waiting.lies_in_wait() {
            self.last_hit = resolved.nodes.first().copied().or(roster.subject).or(self.last_hit);
        }
        self.scopes.note_hit(waiting.scope, self.last_hit);
        let now_ns = backend.now_ns();
        let mut record = FaultRecord {
            nodes: resolved.nodes.iter().copied().map(node_name).collect(),
            detail: resolved.detail.clone(),
            leader_hit: resolved.leader_hit,
            started_at_ns: Some(now_ns),
            effects: waiting.trigger_description(now_ns).into_iter().collect(),
            ..self.record(waiting)
        };
        record.effective_at_ns = planned.is_wait().then_some(now_ns);
        self.injected += 1;
        let mut active =
            ActiveFault::new(self.injected, planned, (resolved, self.clients), record, backend);
        if !planned.is_wait() {
            let footprint = ClusterFact::Footprint {
                fault: planned.id,
                footprint: (*active.footprint).clone(),
            };
            self.notes
                .extend([FaultUpdate::Fact(footprint), FaultUpdate::Begins(active.record.clone())]);
        }
        // The node is already writing its files.
        active.at_once |= trigger_event.is_some_and(|trigger_event| {
            matches!(
                trigger_event.kind,
                TriggerEventKind::FileChanged(..) | TriggerEventKind::Halted(_)
            )
        });
        if let Some(TriggerEventKind::Halted(point)) = trigger_event.map(|it| &it.kind) {
            active.step = Some(point.clone());
        }
        active.has_timed_out = planned.trigger.is_some() && trigger_event.is_none();
        active.is_beside = waiting.is_beside;
        active.tests_failover = !planned.optional
            && planned.roles.is_empty()
            && planned.line == 0
            && self.running.as_ref().is_some_and(|it| it.1.has_only(planned.id));
        self.live.push(active);
    }

    /// Chooses the nodes and the acts of a fault.
    fn resolve(
        &self,
        waiting: &Waiting,
        roster: &Roster,
        backend: &dyn FaultBackend,
    ) -> Result<ResolvedFault, SkipReason> {
        let planned = &waiting.planned;
        if planned.is_wait() {
            return Ok(ResolvedFault::default());
        }
        let (_, fault) = find(&planned.fault).ok_or(SkipReason::UnknownFault)?;
        let rng = &mut SeededRng::new(planned.pick, 0);
        let resolved = match self.named_nodes(waiting) {
            None => fault.resolve(roster, rng),
            // Only the node that has reached the step is hit.
            Some(nodes) if planned.awaits_step() && !nodes.is_empty() => {
                let node = waiting.fired.as_ref().map_or(rng.choose(&nodes), |it| it.1.node);
                fault.resolve_on(vec![node], roster, rng)
            }
            Some(nodes) => fault.resolve_on(nodes, roster, rng),
        }?;
        let excludes = |it: &&ActiveFault| {
            it.excludes(planned, &resolved.acts) || it.is_delicate && waiting.lies_in_wait()
        };
        if let Some(other) = self.live.iter().find(excludes) {
            return Err(SkipReason::Overlap(other.planned.id));
        }
        if self.takes_last_voter(&resolved, roster, backend) {
            return Err(SkipReason::LastVoter);
        }
        self.if_recoverable(resolved, backend)
    }

    /// Counts every request that may still take effect. A server need not protect its operator from removing all voters.
    fn takes_last_voter(
        &self,
        resolved: &ResolvedFault,
        roster: &Roster,
        backend: &dyn FaultBackend,
    ) -> bool {
        let own = || resolved.acts.iter().filter_map(Act::member);
        let leaving = Vec::from_iter(own().chain(self.live.iter().flat_map(ActiveFault::members)));
        let staying = roster.nodes.iter().filter(|it| !leaving.contains(it));
        own().next().is_some()
            && staying.count() < voters_min(backend.rejoin(), backend.admin_features())
    }

    /// The nodes that a fault names, by number or by role. `None` if it selects them itself.
    pub(super) fn named_nodes(&self, waiting: &Waiting) -> Option<Vec<u32>> {
        let Statement { nodes, roles, .. } = &waiting.planned;
        let by_role = self.scopes.roles(waiting.scope).into_iter().flat_map(|it| it.nodes(roles));
        let non_voters =
            self.non_voters.iter().copied().filter(|_| roles.contains(&Role::NonVoters));
        let by_role = std::collections::BTreeSet::from_iter(by_role.chain(non_voters)).into_iter();
        let all = nodes.iter().copied().chain(by_role.filter(|it| !nodes.contains(it)));
        (!nodes.is_empty() || !roles.is_empty()).then(|| all.collect())
    }

    /// Skips a fault if all its nodes have twice failed to recover, because it would only wait for
    /// the same timeout again.
    fn if_recoverable(
        &self,
        resolved: ResolvedFault,
        backend: &dyn FaultBackend,
    ) -> Result<ResolvedFault, SkipReason> {
        let answers = backend.view().answers;
        let is_missing = |node: &u32| {
            let answered_ns = answers.get(node).map_or(0, |(time_ns, _)| *time_ns);
            let since = self.given_up.iter().filter(|it| it.0 == *node && it.1 > answered_ns);
            // A node that exited on its own is restarted by the next fault.
            matches!(backend.process(*node), ProcessState::Runs(_)) && since.count() > 1
        };
        match resolved.nodes.iter().all(is_missing) {
            true => Err(SkipReason::NotRecovered {
                nodes: resolved.nodes.into_iter().map(node_name).collect(),
            }),
            false => Ok(resolved),
        }
    }

    pub(super) fn roster(
        &self,
        trigger_event: Option<&TriggerEvent>,
        backend: &dyn FaultBackend,
    ) -> Roster {
        let view = backend.view();
        // A leader that was just elected may not appear in the polled status yet.
        let recent =
            self.awaited_election.as_ref().filter(|it| backend.now_ns() < it.0 + POLLED_WITHIN_NS);
        let new_leader =
            trigger_event.into_iter().chain(recent.map(|it| &it.1)).find_map(|trigger_event| {
                match trigger_event.kind {
                    TriggerEventKind::Led { term } => Some((trigger_event.node, term)),
                    _ => None,
                }
            });
        let leader = self.leader(backend).into_iter().chain(new_leader).max_by_key(|it| it.1);
        let led = leader.and_then(|(leader, _)| view.answers.get(&leader));
        // Only voters are worth hitting. If the target does not report its voters, all nodes count.
        let nodes = match led.map(|(_, status)| &status.members.voters) {
            Some(voters) if !voters.is_empty() => voters.iter().copied().collect(),
            _ => backend.nodes(),
        };
        let is_faulted = |node: &u32| self.live.iter().any(|live| live.nodes.contains(node));
        let faulted = nodes.iter().copied().filter(is_faulted).collect();
        let subject = trigger_event.map(|trigger_event| trigger_event.node);
        let size = backend.nodes().len() as u32;
        let clients = self.clients;
        Roster {
            nodes,
            size,
            clients,
            leader,
            subject,
            faulted,
            next_swap: backend.next_swap(),
            custom: None,
        }
    }

    fn record(&self, waiting: &Waiting) -> FaultRecord {
        let (family, fault) = find(&waiting.planned.fault).unzip();
        let label = match &waiting.planned.roles[..] {
            [] if waiting.planned.nodes.len() == 1 => "a node",
            _ if !waiting.planned.nodes.is_empty() => "several nodes",
            [] => fault.map_or("", |fault| fault.victims.label),
            [Role::Followers] if waiting.planned.awaits_step() => "a follower",
            roles => Role::describe(roles),
        };
        FaultRecord {
            id: waiting.planned.id,
            kind: family.map_or("unknown", |family| family.name).into(),
            scope: family.map(|family| family.scope),
            name: (waiting.planned.name.clone().or(fault.map(|it| it.name_for(label))))
                .unwrap_or_else(|| waiting.planned.fault.clone()),
            target: label.into(),
            planned_at_ns: self.origin_ns + waiting.planned.at_ms * MILLISECOND,
            ..FaultRecord::default()
        }
    }

    pub(super) fn skip(&mut self, waiting: &Waiting, reason: &SkipReason) {
        self.note_skip(&waiting.planned, &self.record(waiting), reason);
        if waiting.planned.is_wait() {
            return;
        }
        let status = FaultStatus::Skipped { reason: reason.to_string() };
        let record = FaultRecord { status, ..self.record(waiting) };
        self.notes.push(FaultUpdate::Over(StoredFault {
            repeats: waiting.planned.repeats,
            skip: Some(reason.cause()),
            // That is like a fault on a node that is already down: it counts as having had no effect.
            optional: waiting.planned.optional
                || waiting.planned.line == 0
                    && matches!(reason, SkipReason::Overlap(_) | SkipReason::LastVoter),
            ..record.into()
        }));
    }
}
