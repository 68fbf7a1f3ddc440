//! The interpreter of fault programs. It walks the tree, injects each statement in its turn, and
//! records the observed effects. It only makes decisions; a [`FaultBackend`] applies them.

mod cursor;
mod events;
mod injection;
mod laggards;
mod outcomes;
mod pause;
mod scopes;
mod sequences;
#[cfg(test)]
mod tests;
mod waiting;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem;

use whitewater_checker::internal::{MILLISECOND, StoredFault};

use super::Statement;
use super::act::ActiveActs;
use super::active_fault::{ActiveFault, FaultUpdate, sooner};
use super::backend::FaultBackend;
use super::catalogue::{SkipReason, Targeting, find};
use super::outage_wait::{LivenessDemand, OutageWait, Situation};
use super::recovery::RecoveryWait;
use super::tree::{Block, Step};
use super::trigger_event::TriggerEvent;
use crate::timing::Samples;
use crate::workload::Load;
use cursor::Cursor;
pub use outcomes::RETRIES_MAX;
use outcomes::{Attempt, Retries};
use pause::Pause;
use scopes::Scopes;
use waiting::Waiting;

const LEADER_POLL_NS: u64 = 10 * MILLISECOND;
const OUTAGE_POLL_NS: u64 = 200 * MILLISECOND;
/// Optional faults may end this much later than planned, plus 1/n of the planned time.
const OVERTIME_MS: u64 = 2_000;
const OVERTIME_SHARE: u64 = 30;

#[derive(Debug, Default)]
pub struct Interpreter {
    origin_ns: u64,
    clients: u32,
    /// The sequences that have not begun, the one that is running, and the steps beside them.
    queued: VecDeque<Block>,
    running: Option<(Cursor, Attempt)>,
    beside: Vec<Cursor>,
    /// A statement moves through these three, once its block has begun.
    future: BTreeMap<u32, Statement>,
    waiting: Vec<Waiting>,
    live: Vec<ActiveFault>,
    /// For each statement that is over, the end of its pause.
    rests_ns: BTreeMap<u32, u64>,
    /// The statements whose `at` was missed.
    late: BTreeSet<u32>,
    scopes: Scopes,
    retries: Retries,
    /// The named sequences that have ended, and whether all their faults had an effect without a timeout.
    pub concluded: Vec<(String, bool)>,
    /// The load that the clients were last asked for.
    load: Load,
    /// Set while the next sequence is waiting for the cluster to recover.
    recovery: Option<RecoveryWait>,
    outage: OutageWait,
    pause: Pause,
    /// While `caught-up` is awaited: since when a member has been lagging.
    lags_since_ns: Option<u64>,
    /// Between two sequences: since when the clients have been stopped for a lagging member.
    idle_since_ns: Option<u64>,
    /// The start of the latest of those two waits for which a message has been printed.
    announced_lag_ns: Option<u64>,
    /// When the most recent fault ended. `over_by_plan_ms` is its planned end.
    over_ns: u64,
    over_by_plan_ms: Option<u64>,
    /// The number of faults injected so far, which gives each one a sequence number.
    injected: u32,
    /// The first node that the most recent fault hit.
    last_hit: Option<u32>,
    /// The nodes without a vote, as of the latest statement that met a leader.
    non_voters: Vec<u32>,
    /// The latest election that a written statement has waited for, and when it was seen.
    awaited_election: Option<(u64, TriggerEvent)>,
    /// Nodes that did not recover from a fault, each with the time when the wait ended.
    given_up: Vec<(u32, u64)>,
    notes: Vec<FaultUpdate>,
    /// The planned end of the last optional fault, until the optional faults have been cancelled.
    optional_end_ms: Option<u64>,
    is_stopped: bool,
    /// Whether its sequence begins before any node runs, and so cannot wait for a working cluster.
    is_first_start: bool,
    /// The election and restart times seen so far.
    pub samples: Samples,
    /// The typical election time according to the samples.
    election_ms: Option<u64>,
    /// The finished faults, with the start times and durations that they really had.
    pub executed: Vec<Statement>,
    /// The finished and skipped faults whose updates have been taken.
    pub outcomes: Vec<StoredFault>,
}

impl Interpreter {
    /// Creates an interpreter with timed faults, whose times are relative to `origin_ns`.
    pub fn new(faults: &[Statement], clients: u32, origin_ns: u64) -> Self {
        let mut interpreter = Self { origin_ns, clients, ..Self::default() };
        interpreter.add(faults, &[]);
        interpreter
    }

    /// Creates an interpreter for the sequence of the first start, which begins at `origin_ns`.
    pub fn for_first_start(mut block: Block, clients: u32, origin_ns: u64) -> Self {
        for fault in &mut block.faults {
            fault.at_ms = 0;
            if fault.awaits_first_start() {
                fault.after_ms += fault.trigger.take().map_or(0, |it| it.after_ms);
            }
        }
        let mut interpreter = Self { origin_ns, clients, is_first_start: true, ..Self::default() };
        interpreter.add(&block.faults, &[block.step]);
        // There is only one first start, and it has no share of the fault phase to keep to.
        (interpreter.retries.are_impossible, interpreter.optional_end_ms) = (true, None);
        interpreter
    }

    /// Adds faults that follow the finished ones. Does nothing after [`Self::stop`].
    pub fn add(&mut self, faults: &[Statement], program: &[Step]) {
        if self.is_stopped {
            return;
        }
        let timed = faults.iter().filter(|it| !it.in_program).cloned();
        self.waiting.extend(timed.map(|it| Waiting::timed(it, self.origin_ns)));
        // The first start is over by now.
        let (past, blocks): (Vec<_>, _) =
            Block::all(faults, program).into_iter().partition(Block::is_first_start);
        for block in blocks {
            self.retries.are_impossible |= block.step.has_time();
            if block.is_sequence() {
                self.queued.push_back(block);
            } else {
                self.future.extend(block.faults.into_iter().map(|it| (it.id, it)));
                self.beside.push(Cursor::before(block.step));
            }
        }
        self.retries.last_id = faults.iter().map(|it| it.id).fold(self.retries.last_id, u32::max);
        self.over_by_plan_ms = None;
        // A user's program has no time to keep.
        let optional = faults.iter().filter(|it| it.optional && !it.is_written());
        self.optional_end_ms = optional
            .filter(|it| past.iter().all(|own| !own.has(it.id)))
            .map(|it| it.end_ms())
            .max();
    }

    /// Makes the schedule wait during an outage. By default it does not.
    pub fn demand(&mut self, demand: LivenessDemand) {
        self.outage.demand = demand;
    }

    /// Whether an outage has outlasted the liveness bound.
    pub fn has_exceeded_bound(&self) -> bool {
        self.outage.expired_ns.is_some()
    }

    /// Whether a node has not responded since a fault failed to heal.
    pub fn has_lost_a_node(&self) -> bool {
        !self.given_up.is_empty()
    }

    pub fn is_stopped(&self) -> bool {
        self.is_stopped
    }

    pub fn is_over(&self) -> bool {
        self.waiting.is_empty()
            && self.live.is_empty()
            && self.is_program_over()
            && self.idle_since_ns.is_none()
    }

    pub fn take_updates(&mut self) -> Vec<FaultUpdate> {
        for note in &self.notes {
            if let FaultUpdate::Over(fault) = note {
                self.outcomes.push(fault.clone());
            }
        }
        mem::take(&mut self.notes)
    }

    /// Cancels the remaining faults. Active ones are healed in the next step.
    pub fn stop(&mut self) {
        (self.is_stopped, self.pause) = (true, Pause::Never);
        self.demand(LivenessDemand::default());
        self.waiting.clear();
        self.future.clear();
        self.queued.clear();
        self.live.iter_mut().for_each(ActiveFault::cut_short);
    }

    /// Ends the active faults whose ids match, in the next step.
    pub fn end(&mut self, is_it: impl Fn(u32) -> bool) {
        self.live.iter_mut().filter(|it| is_it(it.planned.id)).for_each(ActiveFault::end_soon);
    }

    /// Cancels the optional faults once their time is up, so that slow elections and restarts do not
    /// prolong the run.
    fn keep_to_time(&mut self, now_ns: u64) {
        if self
            .optional_end_ms
            .is_some_and(|end_ms| now_ns >= self.origin_ns + end_ms * MILLISECOND)
        {
            let cancelled = self.cancel_queued(|it| it.optional);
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
    fn skip_pending(&mut self, is_it: fn(&Statement) -> bool, reason: &SkipReason) {
        let waiting = self.waiting.extract_if(.., |it| is_it(&it.planned)).map(|it| it.planned);
        let mut cancelled =
            Vec::from_iter(waiting.chain(self.future.values().filter(|it| is_it(it)).cloned()));
        self.future.retain(|_, it| !is_it(it));
        cancelled.extend(self.cancel_queued(is_it));
        self.note_skipped(cancelled, reason);
    }

    fn note_skipped(&mut self, cancelled: Vec<Statement>, reason: &SkipReason) {
        for planned in cancelled {
            let waiting = Waiting::timed(planned, self.origin_ns);
            self.skip(&waiting, reason);
        }
    }

    /// Does the work that is due. Returns the time of the next step, or `None` if nothing is
    /// pending.
    pub fn step(
        &mut self,
        backend: &mut dyn FaultBackend,
        active_acts: &mut ActiveActs,
    ) -> Option<u64> {
        if self.waits_for_outage(backend) {
            let again_ns = self.step_faults(backend, active_acts);
            return sooner(again_ns, Some(backend.now_ns() + LEADER_POLL_NS));
        }
        if self.idles_for_laggard(backend) || self.waits_for_laggard(backend) {
            self.announce_lag(backend.now_ns());
            return Some(backend.now_ns() + LEADER_POLL_NS);
        }
        self.keep_to_time(backend.now_ns());
        loop {
            let begins_ns = self.begin_sequence(backend);
            if self.is_paused() {
                return None;
            }
            let again_ns = self.step_faults(backend, active_acts);
            let pass = self.poll_program(backend);
            if !pass.has_changed {
                // An outage must be noticed before the next fault is due.
                let watches_ns = (self.outage.demand.bound_ms.is_some() && !self.is_over())
                    .then(|| backend.now_ns() + OUTAGE_POLL_NS);
                return sooner(sooner(again_ns, watches_ns), sooner(begins_ns, pass.again_ns));
            }
            self.set_load(self.scopes.load());
        }
    }

    fn set_load(&mut self, load: Load) {
        if mem::replace(&mut self.load, load) != load {
            self.notes.push(FaultUpdate::Load(load));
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
        let lack = if self.outage.demand.is_for_leader {
            "has no leader; waiting until it has one"
        } else {
            "acknowledges no writes; waiting until it does"
        };
        if is_waiting != was_waiting {
            self.notes.push(FaultUpdate::Outage(self.outage.watch(backend)));
        }
        if let Some(bound_ms) = self.outage.demand.bound_ms.filter(|_| is_waiting && !was_waiting) {
            self.notes.push(FaultUpdate::Info(format!(
                "a healthy majority {lack}, or until the liveness bound of {:.1} s has passed",
                bound_ms as f64 / 1e3
            )));
        }
        is_waiting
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
        self.forget_recovered(backend);
        let mut again_ns = None;
        for live in &mut self.live {
            again_ns = sooner(again_ns, live.step(backend, active_acts, &mut self.notes));
        }
        for over in Vec::from_iter(self.live.extract_if(.., |live| live.is_over())) {
            over.add_samples(&mut self.samples, backend);
            self.election_ms = Some(backend.timing().measured(&self.samples).election_ms);
            self.note_end(&over, backend);
            let started_ns = over.record.started_at_ns.unwrap_or(self.origin_ns);
            self.executed.push(Statement {
                at_ms: (started_ns - self.origin_ns) / MILLISECOND,
                duration_ms: over.until_ns.saturating_sub(started_ns) / MILLISECOND,
                is_started: false,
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
        for event in mem::take(&mut active_acts.events) {
            let now_ns = backend.now_ns();
            if self.on_event(now_ns, &event) {
                again_ns = Some(now_ns);
            }
        }
        again_ns
    }

    /// Forgets the failed recoveries of nodes that have answered since. A later restart removes that answer
    /// from the view.
    fn forget_recovered(&mut self, backend: &dyn FaultBackend) {
        if !self.given_up.is_empty() {
            let answers = backend.view().answers;
            self.given_up.retain(|(node, at_ns)| answers.get(node).is_none_or(|it| it.0 < *at_ns));
        }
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
    fn when(&self, it: &Waiting, backend: &dyn FaultBackend) -> When {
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
        let is_timed = !planned.in_program;
        let next = || self.queued.front().into_iter().flat_map(|it| &it.faults);
        let follows_sequence =
            || self.future.values().chain(next()).any(|it| it.end_ms() <= planned.at_ms);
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
    fn is_blocked(&self, planned: &Statement) -> bool {
        let begins_ms = planned.at_ms;
        // Within a program, only the tree gives the order.
        let counts = |other: &Statement| !(planned.in_program && other.in_program);
        let others = self.waiting.iter().map(|it| &it.planned).filter(|it| counts(it));
        let mut waiting =
            others.filter(|it| !it.is_background() || it.trigger.is_none()).map(Statement::end_ms);
        let mut live =
            self.live.iter().filter(|it| counts(&it.planned)).map(|live| live.plan_end_ms);
        waiting.any(|end_ms| end_ms <= begins_ms) || live.any(|end_ms| end_ms <= begins_ms)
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
