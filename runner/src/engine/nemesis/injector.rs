//! Injects each fault of a plan at its time or trigger, and records the observed effects. This
//! module only makes decisions; a [`FaultBackend`] applies them.

use std::collections::BTreeMap;
use std::mem;

use whitewater_checker::internal::{MILLISECOND, StoredFault};
use whitewater_checker::recording::fault::{FaultRecord, FaultStatus};

use super::act::ActiveActs;
use super::active_fault::{ActiveFault, FaultUpdate, sooner};
use super::backend::FaultBackend;
use super::catalogue::{ResolvedFault, Roster, SkipReason, Targeting, effects, find};
use super::outage_wait::{LivenessDemand, OutageWait, Situation};
use super::pending_fault::PendingFault;
use super::recovery::{Readiness, RecoveryWait, lag_since};
use super::roles::{Role, Roles};
use super::sequencer::Sequencer;
use super::trigger::{PlannedFault, TriggerKind};
use super::trigger_event::{TriggerEvent, TriggerEventKind};
use crate::engine::cluster::ProcessState;
use crate::engine::cluster::durability::{StepChoice, StepWait};
use crate::engine::node::node_name;
use crate::engine::rng::SeededRng;
use crate::engine::timing::Samples;
use crate::engine::workload::Load;

const LEADER_POLL_NS: u64 = 10 * MILLISECOND;
const OUTAGE_POLL_NS: u64 = 200 * MILLISECOND;
/// Optional faults may end this much later than planned, plus 1/n of the planned time.
const OVERTIME_MS: u64 = 2_000;
const OVERTIME_SHARE: u64 = 30;
/// The RNG stream for roles.
const ROLES_PURPOSE: u64 = 1;

#[derive(Debug, Default)]
pub(crate) struct Injector {
    origin_ns: u64,
    clients: u32,
    waiting: Vec<PendingFault>,
    live: Vec<ActiveFault>,
    sequencer: Sequencer,
    /// The load that the clients were last asked for.
    load: Load,
    /// Set while the next sequence is waiting for the cluster to recover.
    recovery: Option<RecoveryWait>,
    outage: OutageWait,
    /// While `caught-up` is awaited: since when a member has been lagging.
    lags_since_ns: Option<u64>,
    /// When the most recent fault ended. `over_by_plan_ms` is its planned end.
    over_ns: u64,
    over_by_plan_ms: Option<u64>,
    /// The number of faults injected so far, which gives each one a sequence number.
    injected: u32,
    /// The first node that the most recent fault hit.
    last_hit: Option<u32>,
    /// Nodes that did not recover from a fault, each with the time when the wait ended.
    given_up: Vec<(u32, u64)>,
    notes: Vec<FaultUpdate>,
    /// The planned end of the last optional fault, until the optional faults have been cancelled.
    optional_end_ms: Option<u64>,
    is_stopped: bool,
    /// The election and restart times seen so far.
    pub(crate) samples: Samples,
    /// The typical election time according to the samples.
    election_ms: Option<u64>,
    /// The finished faults, with the start times and durations that they really had.
    pub(crate) executed: Vec<PlannedFault>,
    /// The finished and skipped faults whose updates have been taken.
    pub(crate) outcomes: Vec<StoredFault>,
}

impl Injector {
    /// Creates an injector for faults whose times are relative to `origin_ns`.
    pub(crate) fn new(faults: &[PlannedFault], clients: u32, origin_ns: u64) -> Self {
        let mut injector = Self { origin_ns, clients, ..Self::default() };
        injector.add(faults);
        injector
    }

    /// Adds faults that follow the finished ones. Does nothing after [`Self::stop`].
    pub(crate) fn add(&mut self, faults: &[PlannedFault]) {
        if self.is_stopped {
            return;
        }
        let timed = faults.iter().filter(|it| it.stage.is_none()).cloned();
        self.waiting.extend(timed.map(|it| PendingFault::timed(it, self.origin_ns)));
        self.sequencer.add(faults);
        self.over_by_plan_ms = None;
        self.optional_end_ms = faults.iter().filter(|it| it.optional).map(|it| it.end_ms()).max();
    }

    /// Makes the schedule wait during an outage. By default it does not.
    pub(crate) fn demand(&mut self, demand: LivenessDemand) {
        self.outage.demand = demand;
    }

    /// Whether an outage has outlasted the liveness bound.
    pub(crate) fn has_exceeded_bound(&self) -> bool {
        self.outage.expired_ns.is_some()
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.is_stopped
    }

    pub(crate) fn is_over(&self) -> bool {
        self.waiting.is_empty() && self.live.is_empty() && self.sequencer.is_over()
    }

    /// The triggers that are currently armed.
    pub(crate) fn awaited(&self) -> impl Iterator<Item = TriggerKind> {
        let armed = self.waiting.iter().filter(|it| it.is_armed());
        armed.filter_map(|it| Some(it.planned.trigger?.on))
    }

    /// The first armed trigger that waits for a durability step. Background faults come last.
    pub(crate) fn awaited_step(&self) -> Option<StepWait> {
        let armed = |is_background| {
            self.waiting
                .iter()
                .filter(move |it| it.is_armed() && it.planned.is_background() == is_background)
        };
        armed(false).chain(armed(true).filter(|it| !self.must_give_way(&it.planned))).find_map(
            |it| {
                let trigger = it.planned.trigger.filter(|trigger| trigger.on.is_step())?;
                let from_ns = it.armed_ns?;
                Some(StepWait {
                    fault: it.planned.id,
                    nodes: self.named_nodes(&it.planned),
                    choice: match trigger.on {
                        TriggerKind::Sync => StepChoice::AnySync,
                        TriggerKind::NextStep => StepChoice::Next {
                            sequence: it.planned.stage.as_ref().map(|it| it.sequence),
                        },
                        TriggerKind::NewStep => StepChoice::New,
                        _ => StepChoice::Rarest,
                    },
                    holds_thread: it.planned.fault == effects::HALT,
                    span_ns: from_ns..from_ns + trigger.within_ms * MILLISECOND,
                })
            },
        )
    }

    /// Whether a background fault has to let its event pass, because it could rescue or harm a correct cluster.
    fn must_give_way(&self, planned: &PlannedFault) -> bool {
        planned.is_background()
            && (self.outage.is_waiting()
                || self.lags_since_ns.is_some()
                || self.live.iter().any(|it| it.excludes(planned, &[])))
    }

    /// For each named sequence, how often all its faults had an effect.
    pub(crate) fn completed_sequences(&self) -> &BTreeMap<String, u64> {
        &self.sequencer.completed
    }

    /// The nodes that a fault names, by number or by role. `None` if it selects them itself.
    fn named_nodes(&self, planned: &PlannedFault) -> Option<Vec<u32>> {
        if !planned.nodes.is_empty() {
            return Some(planned.nodes.clone());
        }
        let roles = Some(planned.roles()).filter(|roles| !roles.is_empty())?;
        Some(self.sequencer.roles()?.nodes(roles))
    }

    pub(crate) fn take_updates(&mut self) -> Vec<FaultUpdate> {
        for note in &self.notes {
            if let FaultUpdate::Over(fault) = note {
                self.outcomes.push(fault.clone());
            }
        }
        mem::take(&mut self.notes)
    }

    /// Handles a cluster event. Returns true if it fired a trigger, in which case the next step is
    /// due.
    pub(crate) fn on_event(&mut self, now_ns: u64, trigger_event: &TriggerEvent) -> bool {
        let over_ns = self.over_ns;
        let is_met = |it: &PendingFault| {
            let trigger =
                it.planned.trigger.filter(|_| it.is_armed() && !self.must_give_way(&it.planned));
            // Clients succeed all the time. Only the first success after a fault that ended during
            // the wait counts.
            let is_again = || it.armed_ns < Some(over_ns) && over_ns < trigger_event.at_ns;
            let has_role =
                || self.named_nodes(&it.planned).is_none_or(|it| it.contains(&trigger_event.node));
            // Other faults hit their nodes at the event of any node.
            let is_about_own_nodes = it.planned.awaits_step() || it.planned.is_wait();
            trigger.is_some_and(|it| {
                it.is_fired_by(trigger_event) && (!is_about_own_nodes || has_role())
            }) && (trigger_event.kind != TriggerEventKind::Served || is_again())
        };
        // An event fires one trigger, and a sequence needs it more than a background fault does.
        let met = (0..self.waiting.len())
            .filter(|at| is_met(&self.waiting[*at]))
            .min_by_key(|at| self.waiting[*at].planned.is_background());
        met.map(|at| self.waiting[at].fired = Some((now_ns, trigger_event.clone()))).is_some()
    }

    /// Cancels the remaining faults. Active ones are healed in the next step.
    pub(crate) fn stop(&mut self) {
        self.is_stopped = true;
        self.demand(LivenessDemand::default());
        self.waiting.clear();
        self.sequencer.cancel(|_| true);
        self.live.iter_mut().for_each(ActiveFault::cut_short);
    }

    /// Ends the active faults whose ids match, in the next step.
    pub(crate) fn end(&mut self, is_it: impl Fn(u32) -> bool) {
        self.live.iter_mut().filter(|it| is_it(it.planned.id)).for_each(ActiveFault::end_soon);
    }

    /// Cancels the optional faults once their time is up, so that slow elections and restarts do not
    /// prolong the run.
    fn keep_to_time(&mut self, now_ns: u64) {
        if self
            .optional_end_ms
            .is_some_and(|end_ms| now_ns >= self.origin_ns + end_ms * MILLISECOND)
        {
            let cancelled = self.sequencer.cancel_queued(|it| it.optional);
            self.note_skipped(cancelled, &SkipReason::OutOfTime);
            // They would disturb the closing sequence.
            let armed = self
                .waiting
                .extract_if(.., |it| it.planned.is_background() && it.is_armed())
                .map(|it| it.planned)
                .collect();
            self.note_skipped(armed, &SkipReason::OutOfTime);
        }
        let is_up = |end_ms: &mut u64| {
            let limit_ms = *end_ms + OVERTIME_MS + *end_ms / OVERTIME_SHARE;
            now_ns >= self.origin_ns + limit_ms * MILLISECOND
        };
        let Some(end_ms) = self.optional_end_ms.take_if(is_up) else { return };
        self.skip_pending(|it| it.optional, &SkipReason::OutOfTime);
        // The remaining faults follow as if the optional ones had ended now.
        (self.over_ns, self.over_by_plan_ms) = (now_ns, Some(end_ms));
        for live in self.live.iter_mut().filter(|live| live.planned.optional) {
            live.plan_end_ms = end_ms;
            live.end_soon();
        }
    }

    /// Skips the matching faults that have not been injected.
    fn skip_pending(&mut self, is_it: fn(&PlannedFault) -> bool, reason: &SkipReason) {
        let waiting = self.waiting.extract_if(.., |it| is_it(&it.planned)).map(|it| it.planned);
        let cancelled = waiting.chain(self.sequencer.cancel(is_it)).collect();
        self.note_skipped(cancelled, reason);
    }

    fn note_skipped(&mut self, cancelled: Vec<PlannedFault>, reason: &SkipReason) {
        for planned in cancelled {
            let waiting = PendingFault::timed(planned, self.origin_ns);
            self.skip(&waiting, reason);
        }
    }

    /// Does the work that is due. Returns the time of the next step, or `None` if nothing is
    /// pending.
    pub(crate) fn step(
        &mut self,
        backend: &mut dyn FaultBackend,
        active_acts: &mut ActiveActs,
    ) -> Option<u64> {
        if self.waits_for_outage(backend) {
            let again_ns = self.step_faults(backend, active_acts);
            return sooner(again_ns, Some(backend.now_ns() + LEADER_POLL_NS));
        }
        if self.waits_for_laggard(backend) {
            return Some(backend.now_ns() + LEADER_POLL_NS);
        }
        self.keep_to_time(backend.now_ns());
        loop {
            let begins_ns = self.begin_sequence(backend);
            let again_ns = self.step_faults(backend, active_acts);
            let resumes_ns = self.sequencer.resumes_ns(backend.now_ns());
            if !self.sequencer.advance(&mut self.waiting, &mut self.live, backend) {
                // An outage must be noticed before the next fault is due.
                let watches_ns = (self.outage.demand.bound_ms.is_some() && !self.is_over())
                    .then(|| backend.now_ns() + OUTAGE_POLL_NS);
                return sooner(sooner(again_ns, watches_ns), begins_ns.or(resumes_ns));
            }
            if self.load != self.sequencer.load() {
                self.load = self.sequencer.load();
                self.notes.push(FaultUpdate::Load(self.load));
            }
        }
    }

    /// Whether the faults must stay as they are, because a healthy majority is not serving.
    fn waits_for_outage(&mut self, backend: &dyn FaultBackend) -> bool {
        let was_waiting = self.outage.is_waiting();
        let situation = Situation {
            faults: &self.live,
            clients: if self.load.has_writes() { self.clients } else { 0 },
            election_ms: self.election_ms.unwrap_or_else(|| backend.timing().election_ms),
        };
        self.outage.step(&situation, backend);
        let is_waiting = self.outage.is_waiting();
        self.live.iter_mut().for_each(|fault| fault.is_prolonged = is_waiting);
        if is_waiting != was_waiting {
            self.notes.push(FaultUpdate::Outage(self.outage.span(backend)));
        }
        if let Some(bound_ms) = self.outage.demand.bound_ms.filter(|_| is_waiting && !was_waiting) {
            self.notes.push(FaultUpdate::Info(format!(
                "a healthy majority acknowledges no writes; waiting until it does, or until the \
                 liveness bound of {:.1} s has passed",
                bound_ms as f64 / 1e3
            )));
        }
        is_waiting
    }

    /// Fires `caught-up`, or returns true if the schedule must stand still. The next write or fault
    /// would repair a member that is stuck, before the liveness bound has passed.
    fn waits_for_laggard(&mut self, backend: &dyn FaultBackend) -> bool {
        let (since_ns, now_ns) = (self.lags_since_ns.take(), backend.now_ns());
        let is_due = |it: &PendingFault| it.fired.is_some();
        if !self.awaited().any(|it| it == TriggerKind::CaughtUp)
            || !self.live.is_empty()
            || self.waiting.iter().any(is_due)
        {
            return false;
        }
        match lag_since(self.over_ns, backend) {
            Some((leader, false)) => {
                _ = self.on_event(
                    now_ns,
                    &TriggerEvent::new(now_ns, leader, TriggerEventKind::CaughtUp),
                )
            }
            Some((_, true)) => self.lags_since_ns = since_ns.or(Some(now_ns)),
            None => self.lags_since_ns = since_ns,
        }
        let Some(since_ns) = self.lags_since_ns.filter(|_| self.load == Load::Stopped) else {
            return false;
        };
        now_ns < since_ns + self.outage.demand.proof_ms() * MILLISECOND
    }

    /// Begins the next sequence if it is due and the cluster has recovered. Otherwise returns the
    /// time at which to look again.
    fn begin_sequence(&mut self, backend: &dyn FaultBackend) -> Option<u64> {
        let (first, now_ns) = (self.sequencer.next()?, backend.now_ns());
        let due_ns = self.origin_ns + first.at_ms * MILLISECOND;
        if now_ns < due_ns || self.is_blocked(first) {
            return Some(due_ns.max(now_ns + LEADER_POLL_NS));
        }
        let recovery =
            self.recovery.get_or_insert_with(|| RecoveryWait::begin(self.over_ns, backend));
        match recovery.readiness(!self.live.is_empty(), backend) {
            Readiness::Ready => {}
            Readiness::NotYet => return Some(now_ns + LEADER_POLL_NS),
            Readiness::Stalled => {
                self.skip_pending(|_| true, &SkipReason::Stalled);
                return None;
            }
        }
        let roster = self.roster(None, backend);
        let leader = roster.leader.map(|(node, _)| node);
        let chosen = self.last_hit.filter(|_| first.hits_same_node);
        let rng = &mut SeededRng::new(first.pick, ROLES_PURPOSE);
        self.sequencer.begin_next(Roles::assign(&roster.nodes, leader, chosen, rng));
        self.recovery = None;
        None
    }

    fn step_faults(
        &mut self,
        backend: &mut dyn FaultBackend,
        active_acts: &mut ActiveActs,
    ) -> Option<u64> {
        let mut again_ns = self.advance(backend, active_acts);
        // A fault that just ended may have been blocking the next one.
        let mut index = 0;
        while index < self.waiting.len() {
            match self.when(&self.waiting[index], backend) {
                When::Never => {
                    let waiting = self.waiting.remove(index);
                    let missed = waiting.planned.trigger.map(|it| it.timeout_message());
                    self.skip(&waiting, &SkipReason::NoTrigger(missed.unwrap_or_default()));
                    again_ns = Some(backend.now_ns());
                }
                When::Now => {
                    let waiting = self.waiting.remove(index);
                    self.inject(&waiting, backend);
                    let then_ns = self.advance(backend, active_acts);
                    again_ns = sooner(again_ns, then_ns);
                }
                // Evaluate this fault again, now that its wait has a deadline.
                When::Armed => self.waiting[index].armed_ns = Some(backend.now_ns()),
                When::Leaderless => {
                    self.waiting[index].leaderless_since_ns.get_or_insert(backend.now_ns());
                    again_ns = sooner(again_ns, Some(backend.now_ns() + LEADER_POLL_NS));
                    index += 1;
                }
                When::At(at_ns) => {
                    again_ns = sooner(again_ns, Some(at_ns));
                    index += 1;
                }
                When::Blocked => index += 1,
            }
        }
        again_ns
    }

    fn advance(
        &mut self,
        backend: &mut dyn FaultBackend,
        active_acts: &mut ActiveActs,
    ) -> Option<u64> {
        let mut again_ns = None;
        for live in &mut self.live {
            again_ns = sooner(again_ns, live.step(backend, active_acts, &mut self.notes));
        }
        for over in self.live.extract_if(.., |live| live.is_over()) {
            over.add_samples(&mut self.samples, backend);
            self.election_ms = Some(backend.timing().measured(&self.samples).election_ms);
            self.sequencer.note_end(&over, backend.now_ns());
            let started_ns = over.record.started_at_ns.unwrap_or(self.origin_ns);
            self.executed.push(PlannedFault {
                at_ms: (started_ns - self.origin_ns) / MILLISECOND,
                duration_ms: over.until_ns.saturating_sub(started_ns) / MILLISECOND,
                ..over.planned
            });
            (self.over_ns, self.over_by_plan_ms) = (backend.now_ns(), Some(over.plan_end_ms));
            if over.record.healed_at_ns.is_none() {
                let restart_ns = backend.timing().restart_ms * MILLISECOND;
                let silent_ns = self.over_ns.saturating_sub(restart_ns);
                let answers = backend.view().answers;
                let is_silent = |node: &u32| answers.get(node).is_none_or(|it| it.0 <= silent_ns);
                let silent = over.nodes.into_iter().filter(is_silent);
                self.given_up.extend(silent.map(|node| (node, self.over_ns)));
            }
        }
        for (at_ns, node) in mem::take(&mut active_acts.started) {
            let now_ns = backend.now_ns();
            if self.on_event(now_ns, &TriggerEvent::new(at_ns, node, TriggerEventKind::Restarted)) {
                again_ns = Some(now_ns);
            }
        }
        again_ns
    }

    /// The leader, if it is known. With slow polling, a status from before the end of the last
    /// fault may be stale and is ignored.
    fn leader(&self, backend: &dyn FaultBackend) -> Option<(u32, u64)> {
        let view = backend.view();
        let leader = view.leader(backend.now_ns())?;
        let polled_ns = view.answers.get(&leader.0).map_or(0, |(time_ns, _)| *time_ns);
        (!view.pace.is_slow() || polled_ns >= self.over_ns).then_some(leader)
    }

    /// Decides when a planned fault can be injected.
    fn when(&self, it: &PendingFault, backend: &dyn FaultBackend) -> When {
        let now_ns = backend.now_ns();
        let planned = &it.planned;
        let mut at_ns = it.due_ns;
        if now_ns < at_ns {
            return When::At(at_ns);
        }
        // A trigger that has fired may have halted its node, which only the injection releases.
        if self.outage.is_waiting() && it.fired.is_none() {
            return When::Blocked;
        }
        let is_timed = planned.stage.is_none();
        let follows_sequence = || self.sequencer.upcoming().any(|it| it.end_ms() <= planned.at_ms);
        if is_timed && (self.is_blocked(planned) || follows_sequence()) {
            return When::Blocked;
        }
        // If a server recovered later than planned, still keep the planned gap after it.
        let pause_ms = self.over_by_plan_ms.and_then(|end_ms| planned.at_ms.checked_sub(end_ms));
        if is_timed && self.over_ns > at_ns {
            at_ns = self.over_ns + pause_ms.unwrap_or(0) * MILLISECOND;
        }
        if let Some(trigger) = planned.trigger {
            let end_ns = |armed_ns| armed_ns + trigger.within_ms * MILLISECOND;
            match (&it.fired, it.armed_ns.map(end_ns)) {
                // The trigger has fired.
                (Some((seen_ns, _)), _) => at_ns = seen_ns + trigger.after_ms * MILLISECOND,
                // It may still fire.
                (None, Some(end_ns)) if now_ns < end_ns => return When::At(end_ns),
                // The wait has timed out. The fault is recorded as skipped, unless the plan wants
                // it even without its trigger.
                (None, Some(_)) if !trigger.injects_on_timeout => return When::Never,
                (None, Some(end_ns)) => at_ns = end_ns,
                // The wait has not begun.
                (None, None) if now_ns >= at_ns => return When::Armed,
                (None, None) => return When::At(at_ns),
            }
        }
        let is_aimed =
            find(&planned.fault).is_some_and(|(_, fault)| fault.victims.aim == Targeting::ByRole);
        let is_led = || !is_aimed || self.leader(backend).is_some();
        // Wait for a leader, because a skipped fault prevents a pass.
        let leaderless_ns = now_ns - it.leaderless_since_ns.unwrap_or(now_ns);
        let patience_ns = backend.timing().recovers_within_ms() * MILLISECOND;
        match now_ns >= at_ns {
            false => When::At(at_ns),
            true if is_led() || leaderless_ns >= patience_ns => When::Now,
            true => When::Leaderless,
        }
    }

    /// Whether a fault that was planned to end before this one starts is still pending or active.
    fn is_blocked(&self, planned: &PlannedFault) -> bool {
        let begins_ms = planned.at_ms;
        let others = self.waiting.iter().map(|it| &it.planned);
        let mut waiting = others
            .filter(|it| !it.is_background() || it.trigger.is_none())
            .map(PlannedFault::end_ms);
        let mut live = self.live.iter().map(|live| live.plan_end_ms);
        waiting.any(|end_ms| end_ms <= begins_ms) || live.any(|end_ms| end_ms <= begins_ms)
    }

    fn inject(&mut self, waiting: &PendingFault, backend: &dyn FaultBackend) {
        let planned = &waiting.planned;
        let trigger_event = waiting.fired.as_ref().map(|(_, trigger_event)| trigger_event);
        let mut roster = self.roster(trigger_event, backend);
        self.sequencer.move_roles(roster.leader.map(|it| it.0), None);
        if planned.hits_same_node {
            roster.subject = self.last_hit.or(roster.subject);
        }
        roster.custom = planned.name.as_ref().and_then(|name| backend.custom_fault(name));
        let resolved = match self.resolve(waiting, &roster, backend) {
            Ok(resolved) => resolved,
            Err(reason) => return self.skip(waiting, &reason),
        };
        if !planned.is_background() {
            self.last_hit = resolved.nodes.first().copied().or(roster.subject).or(self.last_hit);
        }
        self.sequencer.move_roles(None, self.last_hit.filter(|_| planned.stage.is_some()));
        let now_ns = backend.now_ns();
        let mut record = FaultRecord {
            nodes: resolved.nodes.iter().copied().map(node_name).collect(),
            detail: resolved.detail.clone(),
            leader_hit: resolved.leader_hit,
            started_at_ns: Some(now_ns),
            effects: waiting.trigger_description(now_ns).into_iter().collect(),
            ..self.record(waiting)
        };
        match planned.is_wait() {
            true => record.effective_at_ns = Some(now_ns),
            false => self.notes.push(FaultUpdate::Begins(record.clone())),
        }
        self.injected += 1;
        let mut active = ActiveFault::new(self.injected, planned, resolved, record, backend);
        // The node is already writing its files.
        active.at_once |= trigger_event.is_some_and(|trigger_event| {
            matches!(
                trigger_event.kind,
                TriggerEventKind::FileChanged(..) | TriggerEventKind::Halted(_)
            )
        });
        active.has_timed_out = planned.trigger.is_some() && trigger_event.is_none();
        self.live.push(active);
    }

    /// Chooses the nodes and the acts of a fault.
    fn resolve(
        &self,
        waiting: &PendingFault,
        roster: &Roster,
        backend: &dyn FaultBackend,
    ) -> Result<ResolvedFault, SkipReason> {
        let planned = &waiting.planned;
        if planned.is_wait() {
            return Ok(ResolvedFault::default());
        }
        let (_, fault) = find(&planned.fault).ok_or(SkipReason::UnknownFault)?;
        let rng = &mut SeededRng::new(planned.pick, 0);
        let resolved = match self.named_nodes(planned) {
            None => fault.resolve(roster, rng),
            // Only the node that has reached the step is hit.
            Some(nodes) if planned.awaits_step() && !nodes.is_empty() => {
                let node = waiting.fired.as_ref().map_or(rng.choose(&nodes), |it| it.1.node);
                fault.resolve_on(vec![node], roster, rng)
            }
            Some(nodes) => fault.resolve_on(nodes, roster, rng),
        }?;
        if let Some(other) = self.live.iter().find(|it| it.excludes(planned, &resolved.acts)) {
            return Err(SkipReason::Overlap(other.planned.id));
        }
        self.if_recoverable(resolved, backend)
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

    fn roster(&self, trigger_event: Option<&TriggerEvent>, backend: &dyn FaultBackend) -> Roster {
        let view = backend.view();
        // A leader that was just elected may not appear in the polled status yet.
        let new_leader = trigger_event.and_then(|trigger_event| match trigger_event.kind {
            TriggerEventKind::Led { term } => Some((trigger_event.node, term)),
            _ => None,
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

    fn record(&self, waiting: &PendingFault) -> FaultRecord {
        let (family, fault) = find(&waiting.planned.fault).unzip();
        let label = match waiting.planned.roles() {
            _ if waiting.planned.nodes.len() == 1 => "a node",
            _ if waiting.planned.nodes.len() > 1 => "several nodes",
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

    fn skip(&mut self, waiting: &PendingFault, reason: &SkipReason) {
        if waiting.planned.is_wait() {
            if let (SkipReason::NoTrigger(missed), false) = (reason, waiting.planned.optional) {
                self.notes.push(FaultUpdate::Incomplete(format!(
                    "a `wait` of the plan timed out: {missed}"
                )));
            }
            return;
        }
        let status = FaultStatus::Skipped { reason: reason.to_string() };
        let record = FaultRecord { status, ..self.record(waiting) };
        self.notes.push(FaultUpdate::Over(StoredFault {
            repeats: waiting.planned.repeats,
            skip: Some(reason.cause()),
            // That is like a fault on a node that is already down: it counts as having had no effect.
            optional: waiting.planned.optional || matches!(reason, SkipReason::Overlap(_)),
            ..record.into()
        }));
    }
}

/// When a planned fault can be injected.
enum When {
    Now,
    At(u64),
    /// As soon as there is a leader.
    Leaderless,
    /// When another fault has ended.
    Blocked,
    /// When its trigger fires. The wait starts now.
    Armed,
    /// Never, because its trigger did not fire.
    Never,
}
