//! The life of one injected fault: installing its acts, holding them, healing them, and recording
//! the observed effects.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use whitewater_checker::internal::timeline::{ClusterFact, Footprint};
use whitewater_checker::internal::{CrashPoint, MILLISECOND, StatementRecord, StoredFault};
use whitewater_checker::recording::fact::Fact;
use whitewater_checker::recording::fault::{FaultRecord, FaultStatus, Scope};
use whitewater_disk::FailingCall::{Read, Step};
use whitewater_history::event::{Event, EventType, Process};
use whitewater_target::Rejoin;

use super::act::{Act, ActiveActs, AdminOperation, DesiredState};
use super::backend::{FaultBackend, LinkWatch};
use super::catalogue::ResolvedFault;
use super::execution::{Context, Execution};
use super::footprint::footprint;
use super::{Statement, UntilFailover};
use crate::cluster::{DiskFault, ProcessState};
use crate::timing::Samples;
use crate::workload::{Burst, Load, OutageWatch};

/// How often link counters are polled until they show an effect.
const EFFECT_POLL_NS: u64 = 5 * MILLISECOND;
/// A link fault is announced after this long even if it has had no effect yet. Heartbeats are 50 ms
/// apart, so it normally has one much sooner.
const EFFECT_DEADLINE_NS: u64 = 800 * MILLISECOND;
const SYNC_PATIENCE_NS: u64 = 500 * MILLISECOND;
/// The next line waits for a restarted node for this long, plus twice its usual start-up time. Some servers
/// only answer once they reach their peers, which a later line may have to allow first.
const RESTART_PATIENCE_MS: u64 = 1_000;
/// The clients of a burst wait for this many elections after the fault's planned end.
const BURST_ELECTIONS: u64 = 5;

/// A fault that has been injected and is not over yet.
#[derive(Debug)]
pub(super) struct ActiveFault {
    number: u32,
    pub(super) planned: Statement,
    pub(super) nodes: Vec<u32>,
    pub(super) record: FaultRecord,
    acts: Vec<Act>,
    executions: Vec<Execution>,
    watch: LinkWatch,
    state: State,
    /// When to undo the fault, provided that injection has finished. Afterwards, when it was undone.
    pub(super) until_ns: u64,
    /// The failover that the fault is still waiting for.
    awaited: Option<UntilFailover>,
    /// The number of acknowledged writes at the start.
    writes_before: u64,
    /// When a write showed that the cluster had failed over.
    failover_ns: Option<u64>,
    /// Whether the wait for the failover has run its course.
    has_waited: bool,
    /// Whether the wait for its trigger or for a write ended without one.
    pub(super) has_timed_out: bool,
    /// Where its node was halted for it.
    pub(super) step: Option<CrashPoint>,
    /// Whether a correct server need not survive a further fault during it.
    pub(super) is_delicate: bool,
    /// Whether no step waits for it to begin or to end.
    pub(super) is_beside: bool,
    /// Whether it is all that its sequence does, so that its wait for a write tests a failover.
    pub(super) tests_failover: bool,
    /// Kill immediately, instead of at the node's next disk write.
    pub(super) at_once: bool,
    /// Set until a started fault is stopped.
    pub(super) is_kept: bool,
    /// Set while the schedule waits for the end of an outage.
    pub(super) is_prolonged: bool,
    pub(super) footprint: Arc<Footprint>,
    /// When the last of its acts had taken effect.
    installed_ns: u64,
    is_noted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Installing,
    Active,
    Healing,
    Over,
}

impl ActiveFault {
    /// Creates a fault that starts now. `number` distinguishes its acts from those of other faults.
    pub(super) fn new(
        number: u32,
        planned: &Statement,
        (resolved, clients): (ResolvedFault, u32),
        record: FaultRecord,
        backend: &dyn FaultBackend,
    ) -> Self {
        let mut footprint = footprint(&resolved.acts, &resolved.nodes, clients);
        let wipes = |act: &Act| matches!(act, Act::Admin(AdminOperation::Replace(_)));
        footprint.keeps_data = !footprint.changing.is_empty()
            && backend.rejoin() == Rejoin::WithData
            && !resolved.acts.iter().any(wipes);
        let is_delicate = resolved.acts.iter().any(|act| match act {
            Act::Disk(_, fault) => fault.is_corruption(),
            Act::Erase(_) => true,
            _ => act.member().is_some() && !backend.disturbs_joins(),
        });
        Self {
            number,
            is_delicate,
            planned: planned.clone(),
            footprint: Arc::new(footprint),
            nodes: resolved.nodes,
            record,
            watch: LinkWatch::start(&resolved.acts, backend),
            acts: resolved
                .acts
                .into_iter()
                .map(|act| if planned.at_once { act.sudden() } else { act })
                .map(|act| {
                    planned.by_ms.map(Duration::from_millis).into_iter().fold(act, Act::delaying_by)
                })
                .collect(),
            executions: Vec::new(),
            state: State::Installing,
            until_ns: backend.now_ns() + planned.duration_ms * MILLISECOND,
            awaited: planned.until_failover,
            writes_before: backend.write_count(),
            failover_ns: None,
            has_waited: false,
            has_timed_out: false,
            step: None,
            is_beside: false,
            tests_failover: false,
            at_once: planned.at_once,
            is_kept: planned.is_started,
            is_prolonged: false,
            installed_ns: 0,
            is_noted: planned.is_wait(),
        }
    }

    pub(super) fn is_over(&self) -> bool {
        self.state == State::Over
    }

    pub(super) fn is_installing(&self) -> bool {
        self.state == State::Installing
    }

    /// Whether a new fault with these acts must not begin during this one.
    pub(super) fn excludes(&self, planned: &Statement, acts: &[Act]) -> bool {
        // Two statements must not both get the credit for one kill.
        let is_same_kill = |act: &Act| match act {
            Act::Kill(node) | Act::CutPower(node, ..) => {
                self.record.scope() == Scope::ProcessDown && self.nodes.contains(node)
            }
            _ => false,
        };
        if !planned.optional
            && self.is_installing()
            && !acts.is_empty()
            && acts.iter().all(is_same_kill)
        {
            return true;
        }
        self.acts.iter().any(|own| acts.iter().any(|act| act.conflicts_with(own)))
    }

    /// The nodes whose vote it may take.
    pub(super) fn members(&self) -> impl Iterator<Item = u32> {
        self.acts.iter().filter_map(Act::member)
    }

    /// Whether all that it still does is to keep nodes removed or demoted.
    pub(super) fn only_keeps_members(&self) -> bool {
        self.state == State::Active
            && self.is_kept
            && !self.acts.is_empty()
            && self.acts.iter().all(|it| it.member().is_some())
    }

    fn counts_writes(&self) -> bool {
        self.planned.until_failover.is_some_and(|it| it.writes.is_some())
    }

    /// Whether the fault has been in effect from this time until now.
    pub(super) fn has_lasted_since(&self, time_ns: u64) -> bool {
        self.state == State::Active && self.record.effective_at_ns.is_some_and(|it| it <= time_ns)
    }

    /// Whether the next line still has to wait for this fault.
    pub(super) fn delays_next_line(&self, backend: &dyn FaultBackend) -> bool {
        let now_ns = backend.now_ns();
        match self.state {
            State::Installing => true,
            State::Active => !self.is_kept || self.awaited.is_some() || now_ns < self.until_ns,
            State::Healing => {
                let patience_ms = RESTART_PATIENCE_MS + 2 * backend.timing().boot_ms;
                self.record.scope() == Scope::Members
                    || now_ns < self.until_ns + patience_ms * MILLISECOND
            }
            State::Over => false,
        }
    }

    /// Whether the write of an `until` without `anyway` has not come in time.
    pub(super) fn has_missed_write(&self) -> bool {
        self.planned.until_failover.is_some_and(|it| it.is_required)
            && self.has_waited
            && self.failover_ns.is_none()
    }

    /// Whether a statement has named a successor, and another node was elected.
    pub(super) fn has_missed_successor(&self, backend: &dyn FaultBackend) -> bool {
        let has_led = |node| {
            backend
                .leaders_since(self.record.started_at_ns.unwrap_or(0))
                .iter()
                .any(|it| it.node == node)
                || backend.view().leader(backend.now_ns()).is_some_and(|it| it.0 == node)
        };
        let is_named = !self.planned.nodes.is_empty() || !self.planned.roles.is_empty();
        is_named && self.acts.iter().any(|it| matches!(it, Act::Admin(AdminOperation::Transfer(Some(node))) if !has_led(*node)))
    }

    /// Ends the fault as soon as it has been injected.
    pub(super) fn end_soon(&mut self) {
        if matches!(self.state, State::Installing | State::Active) {
            self.has_timed_out |= self.awaited.is_some();
            (self.until_ns, self.awaited, self.is_kept) = (0, None, false);
        }
    }

    /// Ends the fault at the next step, even if it is still being injected.
    pub(super) fn cut_short(&mut self) {
        if self.state == State::Installing {
            self.executions.iter_mut().for_each(Execution::give_up);
        }
        self.end_soon();
    }

    /// Adds the election and restart times that this finished fault has shown.
    pub(super) fn add_samples(&self, samples: &mut Samples, backend: &dyn FaultBackend) {
        let (Some(since_ns), Some(healed_ns)) =
            (self.record.effective_at_ns, self.record.healed_at_ns)
        else {
            return;
        };
        if let Some(failover_ns) = self
            .failover_ns
            .filter(|_| self.record.leader_hit == Some(true) && !self.counts_writes())
        {
            // Clients that were waiting for the old leader can make a failover look slow.
            let elected = backend.leaders_since(since_ns).first().map(|it| it.at_ns - since_ns);
            let served_ns = failover_ns - since_ns;
            let election_ns = elected.map_or(served_ns, |it| served_ns.min(it * 3 / 2));
            samples.elections_ms.push(election_ns / MILLISECOND);
        }
        if !self.planned.is_wait()
            && self.acts.iter().all(|act| matches!(act, Act::Kill(_) | Act::CutPower(..)))
        {
            samples.restarts_ms.push(healed_ns.saturating_sub(self.until_ns) / MILLISECOND);
        }
    }

    /// Takes the next step. Returns the time of the following one, or `None` if the fault is over.
    pub(super) fn step(
        &mut self,
        backend: &mut dyn FaultBackend,
        active_acts: &mut ActiveActs,
        notes: &mut Vec<FaultUpdate>,
    ) -> Option<u64> {
        let mut context = Context {
            backend,
            active: active_acts,
            fault: self.number,
            at_once: self.at_once,
            is_patient: !self.planned.optional,
            is_beside: self.is_beside,
        };
        loop {
            let state = self.state;
            self.watch.poll(context.backend);
            let again_ns = match state {
                State::Installing => self.install(&mut context, notes),
                State::Active => self.hold(&mut context, notes),
                State::Healing => {
                    let again_ns = step_all(&mut self.executions, &mut context);
                    if again_ns.is_none() {
                        self.keep_unhealed(&mut context);
                        self.close(context.backend, notes);
                    }
                    again_ns
                }
                State::Over => return None,
            };
            if state == self.state {
                return again_ns;
            }
        }
    }

    /// Executes all acts together, so that a majority dies at the same instant. Admin requests
    /// follow once the other acts are in effect.
    fn install(&mut self, context: &mut Context<'_>, notes: &mut Vec<FaultUpdate>) -> Option<u64> {
        // A random disk fault may hit a node that has nothing to write, which must not hold up its sequence.
        let waited_ns = context.backend.now_ns() - self.record.started_at_ns.unwrap_or(0);
        let awaits_sync = |act: &Act| match act {
            Act::Disk(_, DiskFault::Torn | DiskFault::FailsOnce(Read | Step)) => false,
            Act::Disk(_, fault) => !fault.is_corruption(),
            _ => false,
        };
        if self.planned.optional
            && waited_ns > SYNC_PATIENCE_NS
            && self.acts.iter().all(awaits_sync)
        {
            self.executions.iter_mut().for_each(Execution::give_up);
        }
        // Admin requests are always last in the list.
        let others = self.acts.iter().filter(|act| !act.is_request()).count();
        for end in [others, self.acts.len()] {
            for act in self.acts[..end].iter().skip(self.executions.len()) {
                self.executions.push(Execution::execute(act, context));
            }
            let again_ns = step_all(&mut self.executions, context);
            if again_ns.is_some() {
                return again_ns;
            }
        }
        self.note_effects();
        let at_ns = context.backend.now_ns();
        if self.until_ns > 0 {
            // The next line relies on this one having lasted, however long the injection took.
            self.until_ns = at_ns + self.planned.duration_ms * MILLISECOND;
        }
        if self.planned.burst {
            let leader = context.backend.view().leader(at_ns).map(|(node, _)| node);
            let node = leader.filter(|it| self.nodes.contains(it)).or(self.nodes.first().copied());
            let until_ns = self.until_ns.max(at_ns)
                + BURST_ELECTIONS * context.backend.timing().election_ms * MILLISECOND;
            notes.extend(node.map(|node| FaultUpdate::Burst(Burst { node, at_ns, until_ns })));
        }
        (self.state, self.installed_ns) = (State::Active, at_ns);
        None
    }

    fn note_effects(&mut self) {
        let has_request = self.acts.iter().any(Act::is_request);
        let mut missing = 0;
        for (act, execution) in self.acts.iter().zip(&self.executions) {
            let Some(seen) = execution.observation() else { continue };
            self.record.effects.extend(seen.effects.iter().cloned());
            match seen.at_ns {
                // The effect of a link rule is read from its counters.
                Some(_) if !act.links().is_empty() => {}
                // This act only prepares for an admin request, whose outcome alone counts.
                Some(_) if has_request && !act.is_request() => {}
                // The fault is in effect from its last act on. A majority, for example, is down
                // only when its last node is.
                Some(at_ns) => {
                    let effective_at_ns = &mut self.record.effective_at_ns;
                    *effective_at_ns = (*effective_at_ns).max(Some(at_ns));
                }
                None => missing += 1,
            }
        }
        self.record.effective = self.record.effective_at_ns.is_some();
        // A fault that worked only in part is not the one that was planned.
        if missing > 0 {
            let reason = format!("{missing} of {} actions had no effect", self.acts.len());
            self.record.status = FaultStatus::Indeterminate { reason };
        }
    }

    fn hold(&mut self, context: &mut Context<'_>, notes: &mut Vec<FaultUpdate>) -> Option<u64> {
        let now_ns = context.backend.now_ns();
        self.note_link_effect();
        let is_seen = self.record.effective || self.watch.is_idle();
        let announce_ns = self.record.started_at_ns.unwrap_or(now_ns) + EFFECT_DEADLINE_NS;
        if !self.is_noted && (is_seen || now_ns >= announce_ns) {
            self.is_noted = true;
            notes.push(FaultUpdate::Injected(self.record.clone()));
        }
        let is_kept = (self.is_kept || self.is_prolonged) && now_ns >= self.until_ns;
        if self.is_awaiting_failover(context.backend) || is_kept {
            return Some(now_ns + EFFECT_POLL_NS);
        }
        if now_ns >= self.until_ns {
            self.until_ns = now_ns;
            self.verify_pauses(context);
            // Such a request may bring back a node that another fault has removed, at any time.
            let is_join = |it: &Act| matches!(it, Act::Admin(AdminOperation::RequestJoin(..)));
            if !self.planned.is_wait() && !self.acts.iter().any(is_join) {
                let (fault, from_ns) = (self.record.id, self.installed_ns);
                notes.push(FaultUpdate::Fact(ClusterFact::InForce {
                    fault,
                    from_ns,
                    to_ns: now_ns,
                }));
            }
            self.executions = self.acts.iter().map(|act| Execution::undo(act, context)).collect();
            self.state = State::Healing;
            return None;
        }
        let look_ns = (!is_seen).then_some(now_ns + EFFECT_POLL_NS);
        sooner(Some(self.until_ns), look_ns)
    }

    /// Whether the fault must go on, because no unaffected node has acknowledged a new write yet.
    fn is_awaiting_failover(&mut self, backend: &dyn FaultBackend) -> bool {
        let (Some(awaited), now_ns) = (self.awaited, backend.now_ns()) else { return false };
        let Some(since_ns) = self.record.effective_at_ns else {
            let started_ns = self.record.started_at_ns.unwrap_or(0);
            self.awaited.take_if(|_| now_ns >= self.until_ns.max(started_ns + EFFECT_DEADLINE_NS));
            return self.awaited.is_some();
        };
        let waited_s = now_ns.saturating_sub(since_ns) as f64 / 1e9;
        let (count, wanted) = (
            backend.write_count() - self.writes_before,
            awaited.writes.filter(|_| backend.has_clients()).unwrap_or(0),
        );
        let mut writes =
            backend.acknowledged_writes().into_iter().filter(|_| count >= wanted.into());
        let (new, any) = match backend.has_clients() {
            true => ("acknowledged a new write", "acknowledged a write"),
            false => ("was leader", "was leader"),
        };
        let effect = match writes.find(|(node, at)| *at >= since_ns && !self.nodes.contains(node)) {
            Some((node, _)) => {
                self.failover_ns = Some(now_ns);
                self.until_ns = self.until_ns.max(now_ns + awaited.after_ms * MILLISECOND);
                format!("n{node} {new} after {waited_s:.2} s")
            }
            None if self.is_prolonged => return true,
            None if now_ns < since_ns + awaited.within_ms * MILLISECOND => return true,
            None => format!("no other node {any} within {waited_s:.1} s"),
        };
        self.record.effects.push(if wanted > 0 {
            format!("{count} writes were acknowledged in {waited_s:.1} s")
        } else {
            effect
        });
        (self.awaited, self.has_waited) = (None, true);
        self.has_timed_out |= self.failover_ns.is_none();
        false
    }

    /// For a link fault, updates the record's effect from the counters.
    fn note_link_effect(&mut self) {
        // A rule on a link without traffic tests nothing, so it counts only from the first data
        // that it affects.
        if !self.watch.is_idle() && !self.acts.iter().any(Act::is_request) {
            self.record.effective_at_ns = self.watch.first_ns;
            self.record.effective = self.watch.first_ns.is_some();
        }
    }

    /// Detects pauses that did not last, for example because something else resumed the process.
    fn verify_pauses(&mut self, context: &Context<'_>) {
        let active_acts = &context.active;
        for act in &self.acts {
            let Act::Pause(node) = act else { continue };
            let is_killed = active_acts.deferred_restarts.contains(node)
                || active_acts.desired_state(*node) == DesiredState::Down;
            let state = match context.backend.process(*node) {
                ProcessState::Stopped => continue,
                // Another fault killed the process while it was stopped.
                ProcessState::Down(_) if is_killed => continue,
                // The process was stopped for a while, so the effect stands, but its end is
                // unknown.
                ProcessState::Down(how) => format!("down ({how})"),
                // The process may have been resumed at once, so the pause does not count.
                ProcessState::Runs(state) => {
                    (self.record.effective, self.record.effective_at_ns) = (false, None);
                    format!("in state {state}")
                }
            };
            let reason = format!("n{node} was {state} instead of stopped when the pause ended");
            self.record.status = FaultStatus::Indeterminate { reason };
        }
    }

    /// Leaves the acts that could not be undone to the healer. It restarts nodes and restores members anyway.
    fn keep_unhealed(&self, context: &mut Context<'_>) {
        for (act, execution) in self.acts.iter().zip(&self.executions) {
            let has_failed = execution.observation().is_some_and(|it| it.at_ns.is_none());
            if let (Act::Custom(node, _) | Act::Clock(node, _), true) =
                (act, has_failed && self.record.effective)
            {
                context.active.unhealed.push((*node, act.clone()));
            }
        }
    }

    fn close(&mut self, backend: &dyn FaultBackend, notes: &mut Vec<FaultUpdate>) {
        self.watch.poll(backend);
        self.note_link_effect();
        self.record.effects.extend(self.watch.report(backend));
        for act in &self.acts {
            if let Act::Disk(node, _) = act
                && let Ok(effect) = backend.disk_effect(*node)
            {
                self.record.effects.push(format!("n{node}: {}", effect.description));
            }
        }
        // The fault counts as healed only if the undoing of every act was observed. Otherwise the
        // checks must assume that it is still active.
        let mut is_healed = true;
        for seen in self.executions.iter().filter_map(Execution::observation) {
            self.record.effects.extend(seen.effects.iter().cloned());
            is_healed &= seen.at_ns.is_some();
        }
        self.record.healed_at_ns = is_healed.then(|| backend.now_ns());
        self.note_leaders(backend);
        self.state = State::Over;
        if self.planned.is_wait() {
            return;
        }
        // Among other statements, the wait only paces them, and no majority may be left.
        let is_test = self.has_waited && self.tests_failover && !self.counts_writes();
        let failed_over = is_test.then_some(self.failover_ns.is_some());
        notes.push(FaultUpdate::Over(StoredFault {
            failed_over,
            subject: self.acts.iter().find_map(Act::subject).map(crate::cluster::node_name),
            rejoins_at_ns: self.acts.iter().find_map(Act::member).map(|_| self.until_ns),
            timed_out: self.has_timed_out,
            step: self.step.clone(),
            optional: self.planned.optional,
            repeats: self.planned.repeats,
            ..self.record.clone().into()
        }));
    }

    /// Records the leader changes between the start and the end of the fault.
    fn note_leaders(&mut self, backend: &dyn FaultBackend) {
        let Some(started_ns) = self.record.started_at_ns else { return };
        for led in backend.leaders_since(started_ns) {
            let after_s = (led.at_ns - started_ns) as f64 / 1e9;
            let term = if led.term > 0 { format!(" term {}", led.term) } else { String::new() };
            let fact = format!("n{} led{term} after {after_s:.2} s", led.node);
            self.record.effects.push(fact);
        }
    }
}

/// Steps every execution. Returns the time of the next step, or `None` if all are done.
fn step_all(executions: &mut [Execution], context: &mut Context<'_>) -> Option<u64> {
    executions.iter_mut().filter_map(|execution| execution.step(context)).min()
}

pub(super) fn sooner(one: Option<u64>, other: Option<u64>) -> Option<u64> {
    one.into_iter().chain(other).min()
}

/// A change in a fault's state.
#[derive(Clone, Debug)]
pub enum FaultUpdate {
    /// The fault is about to be injected.
    Begins(FaultRecord),
    Injected(FaultRecord),
    /// The fault has ended or was skipped.
    Over(StoredFault),
    /// The fault is in effect, and asks the clients for a burst of writes.
    Burst(Burst),
    /// A sequence asks the clients for another load.
    Load(Load),
    /// A fact for the timeline.
    Fact(ClusterFact),
    /// The schedule waits for an outage, or has stopped waiting.
    Outage(Option<OutageWatch>),
    /// A progress message that explains why the schedule departs from the plan.
    Info(String),
    /// A statement of a user's program is over.
    Statement(StatementRecord),
    /// A statement has not happened, so the run is not the test that was asked for.
    Incomplete(String),
}

impl FaultUpdate {
    pub fn event(&self) -> Option<Event> {
        let (f, record) = match self {
            FaultUpdate::Load(load) => {
                return Some(Event::new(Process::Nemesis, EventType::Info, "load", json!(load)));
            }
            FaultUpdate::Incomplete(reason) => {
                return Some(Fact::Incomplete { reason: reason.clone() }.event());
            }
            FaultUpdate::Statement(record) => {
                return Some(Event::new(
                    Process::Nemesis,
                    EventType::Info,
                    StatementRecord::EVENT,
                    json!(record),
                ));
            }
            FaultUpdate::Fact(fact) => return Some(fact.event()),
            FaultUpdate::Begins(record) => ("start", record),
            FaultUpdate::Over(it) if it.started_at_ns.is_some() => ("heal", &it.record),
            FaultUpdate::Over(_)
            | FaultUpdate::Injected(_)
            | FaultUpdate::Burst(_)
            | FaultUpdate::Outage(_)
            | FaultUpdate::Info(_) => return None,
        };
        let value = json!({
            "fault": record.id, "kind": record.kind, "scope": record.scope(), "name": record.name,
            "nodes": record.nodes,
        });
        Some(Event::new(Process::Nemesis, EventType::Info, f, value))
    }
}
