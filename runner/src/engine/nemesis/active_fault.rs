//! The life of one injected fault: installing its acts, holding them, healing them, and recording
//! the observed effects.

use serde_json::json;
use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::recording::fault::{FaultRecord, FaultStatus};
use whitewater_history::event::{Event, EventType, Process};

use super::act::{Act, ActiveActs, DesiredState, ProcessState};
use super::backend::{FaultBackend, LinkWatch};
use super::catalogue::ResolvedFault;
use super::execution::{Context, Execution};
use super::trigger::{PlannedFault, UntilFailover};
use crate::engine::plan::timing::Samples;

/// How often link counters are polled until they show an effect.
const EFFECT_POLL_NS: u64 = 5 * MILLISECOND;
/// A link fault is announced after this long even if it has had no effect yet. Heartbeats are 50 ms
/// apart, so it normally has one much sooner.
const EFFECT_DEADLINE_NS: u64 = 800 * MILLISECOND;

/// A fault that has been injected and is not over yet.
#[derive(Debug)]
pub(super) struct ActiveFault {
    number: u32,
    pub(super) planned: PlannedFault,
    pub(super) nodes: Vec<u32>,
    pub(super) record: FaultRecord,
    acts: Vec<Act>,
    executions: Vec<Execution>,
    watch: LinkWatch,
    stage: Stage,
    /// When to undo the fault, provided that injection has finished. Afterwards, when it was undone.
    pub(super) until_ns: u64,
    /// The failover that the fault is still waiting for.
    awaited: Option<UntilFailover>,
    /// When a write showed that the cluster had failed over.
    failover_ns: Option<u64>,
    /// The latest end according to the plan.
    pub(super) plan_end_ms: u64,
    /// Kill immediately, instead of at the node's next disk write.
    pub(super) at_once: bool,
    is_noted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Installing,
    Active,
    Healing,
    Over,
}

impl ActiveFault {
    /// Creates a fault that starts now. `number` distinguishes its acts from those of other faults.
    pub(super) fn new(
        number: u32,
        planned: &PlannedFault,
        resolved: ResolvedFault,
        record: FaultRecord,
        backend: &dyn FaultBackend,
    ) -> Self {
        Self {
            number,
            planned: planned.clone(),
            nodes: resolved.nodes,
            record,
            watch: LinkWatch::start(&resolved.acts, backend),
            acts: resolved.acts,
            executions: Vec::new(),
            stage: Stage::Installing,
            until_ns: backend.now_ns() + planned.duration_ms * MILLISECOND,
            awaited: planned.until_failover,
            failover_ns: None,
            plan_end_ms: planned.end_ms(),
            at_once: false,
            is_noted: false,
        }
    }

    pub(super) fn is_over(&self) -> bool {
        self.stage == Stage::Over
    }

    /// Ends the fault as soon as it has been injected.
    pub(super) fn end_soon(&mut self) {
        if matches!(self.stage, Stage::Installing | Stage::Active) {
            (self.until_ns, self.awaited) = (0, None);
        }
    }

    /// Ends the fault at the next step, even if it is still being injected.
    pub(super) fn cut_short(&mut self) {
        if self.stage == Stage::Installing {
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
        if let Some(failover_ns) = self.failover_ns.filter(|_| self.record.leader_hit == Some(true))
        {
            // Clients that were waiting for the old leader can make a failover look slow.
            let elected = backend.leaders_since(since_ns).first().map(|it| it.at_ns - since_ns);
            let served_ns = failover_ns - since_ns;
            let election_ns = elected.map_or(served_ns, |it| served_ns.min(it * 3 / 2));
            samples.elections_ms.push(election_ns / MILLISECOND);
        }
        if self.acts.iter().all(|act| matches!(act, Act::Kill(_) | Act::CutPower(..))) {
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
        let mut context =
            Context { backend, active: active_acts, fault: self.number, at_once: self.at_once };
        loop {
            let stage = self.stage;
            self.watch.poll(context.backend);
            let again_ns = match stage {
                Stage::Installing => self.install(&mut context),
                Stage::Active => self.hold(&mut context, notes),
                Stage::Healing => {
                    let again_ns = step_all(&mut self.executions, &mut context);
                    if again_ns.is_none() {
                        self.close(context.backend, notes);
                    }
                    again_ns
                }
                Stage::Over => return None,
            };
            if stage == self.stage {
                return again_ns;
            }
        }
    }

    /// Executes all acts together, so that a majority dies at the same instant. Admin requests
    /// follow once the other acts are in effect.
    fn install(&mut self, context: &mut Context<'_>) -> Option<u64> {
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
        self.stage = Stage::Active;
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
        if self.is_awaiting_failover(context.backend) {
            return Some(now_ns + EFFECT_POLL_NS);
        }
        if now_ns >= self.until_ns {
            self.until_ns = now_ns;
            self.verify_pauses(context);
            self.executions = self.acts.iter().map(|act| Execution::undo(act, context)).collect();
            self.stage = Stage::Healing;
            return None;
        }
        let look_ns = (!is_seen).then_some(now_ns + EFFECT_POLL_NS);
        sooner(Some(self.until_ns), look_ns)
    }

    /// Whether the fault must go on, because no unaffected node has acknowledged a new write yet.
    fn is_awaiting_failover(&mut self, backend: &dyn FaultBackend) -> bool {
        let (Some(awaited), now_ns) = (self.awaited, backend.now_ns()) else { return false };
        let Some(since_ns) = self.record.effective_at_ns else { return now_ns < self.until_ns };
        let waited_s = now_ns.saturating_sub(since_ns) as f64 / 1e9;
        let mut writes = backend.acknowledged_writes().into_iter();
        let effect = match writes.find(|(node, at)| *at >= since_ns && !self.nodes.contains(node)) {
            Some((node, _)) => {
                self.failover_ns = Some(now_ns);
                self.until_ns = self.until_ns.max(now_ns + awaited.after_ms * MILLISECOND);
                format!("n{node} acknowledged a new write after {waited_s:.2} s")
            }
            None if now_ns < since_ns + awaited.within_ms * MILLISECOND => return true,
            None => format!("no other node acknowledged a write within {waited_s:.1} s"),
        };
        self.record.effects.push(effect);
        self.awaited = None;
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
        self.stage = Stage::Over;
        notes.push(FaultUpdate::Over(self.record.clone()));
    }

    /// Records the leader changes between the start and the end of the fault.
    fn note_leaders(&mut self, backend: &dyn FaultBackend) {
        let Some(started_ns) = self.record.started_at_ns else { return };
        for led in backend.leaders_since(started_ns) {
            let after_s = (led.at_ns - started_ns) as f64 / 1e9;
            let fact = format!("n{} led term {} after {after_s:.2} s", led.node, led.term);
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
pub(crate) enum FaultUpdate {
    /// The fault is about to be injected.
    Begins(FaultRecord),
    Injected(FaultRecord),
    /// The fault has ended or was skipped.
    Over(FaultRecord),
}

impl FaultUpdate {
    pub(crate) fn event(&self) -> Option<Event> {
        let (f, record) = match self {
            FaultUpdate::Begins(record) => ("start", record),
            FaultUpdate::Over(record) if record.started_at_ns.is_some() => ("heal", record),
            FaultUpdate::Over(_) | FaultUpdate::Injected(_) => return None,
        };
        let value = json!({
            "fault": record.id, "kind": record.kind, "scope": record.scope(), "name": record.name,
            "nodes": record.nodes,
        });
        Some(Event::new(Process::Nemesis, EventType::Info, f, value))
    }
}
