//! The interpreter of fault programs. It walks the tree, injects each statement in its turn, and
//! records the observed effects. It only makes decisions; a [`FaultBackend`] applies them.

mod cursor;
mod duties;
mod events;
mod injection;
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

use super::act::ActiveActs;
use super::active_fault::{ActiveFault, FaultUpdate, sooner};
use super::backend::FaultBackend;
use super::catalogue::{SkipReason, Targeting, find};
use super::outage::{LivenessDemand, Outage};
use super::recovery::RecoveryGoal;
use super::tree::{Block, Step};
use super::trigger_event::TriggerEvent;
use super::{Statement, place_in_turn};
use crate::timing::Samples;
use crate::workload::Load;
use cursor::Cursor;
use duties::{Duty, Wait};
pub use outcomes::RETRIES_MAX;
use outcomes::{Attempt, Retries};
use pause::Pause;
use scopes::{OUTSIDE, Scopes};
use waiting::Waiting;

const LEADER_POLL_NS: u64 = 10 * MILLISECOND;
const OUTAGE_POLL_NS: u64 = 200 * MILLISECOND;

/// These invariants hold between two steps, and [`Self::assert_invariants`] checks them:
///
/// - A statement is in at most one of `future`, `waiting` and `live`.
/// - Only the statements of a running block are in `future`, and no fault is kept beyond the end of the program.
/// - The cluster's recovery is awaited only between two sequences.
/// - No fault is active during a pause.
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
    /// What the cluster has yet to do before the schedule goes on.
    wait: Option<Wait>,
    /// Set once the next sequence is due.
    recovery: Option<RecoveryGoal>,
    outage: Outage,
    pause: Pause,
    /// When the most recent fault ended.
    over_ns: u64,
    /// The number of faults injected so far, which gives each one a sequence number.
    injected: u32,
    /// The first node that the most recent fault hit.
    last_hit: Option<u32>,
    /// The nodes without a vote, as of the latest statement that met a leader.
    non_voters: Vec<u32>,
    /// The latest election that a statement has waited for, and when it was seen.
    awaited_election: Option<(u64, TriggerEvent)>,
    /// Nodes that did not recover from a fault, each with the time when the wait ended.
    given_up: Vec<(u32, u64)>,
    notes: Vec<FaultUpdate>,
    is_stopped: bool,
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
    /// Creates an interpreter with faults that have only their times, from `origin_ns` on.
    pub fn new(faults: &[Statement], clients: u32, origin_ns: u64) -> Self {
        let mut interpreter = Self { origin_ns, clients, ..Self::default() };
        let (mut faults, mut program) = (faults.to_vec(), Vec::new());
        place_in_turn(&mut faults, &mut program, |_| true);
        interpreter.add(&faults, &program);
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
        // No node runs yet, so there is no working cluster to wait for.
        block.step.as_sequence_mut().into_iter().for_each(|it| it.at_once = true);
        let mut interpreter = Self { origin_ns, clients, ..Self::default() };
        interpreter.add(&block.faults, &[block.step]);
        // There is only one first start.
        interpreter.retries.are_impossible = true;
        interpreter
    }

    /// Adds faults that follow the finished ones. Does nothing after [`Self::stop`].
    pub fn add(&mut self, faults: &[Statement], program: &[Step]) {
        if self.is_stopped {
            return;
        }
        // The first start is over by now.
        for block in Block::all(faults, program).into_iter().filter(|it| !it.is_first_start()) {
            self.retries.are_impossible |= block.step.has_time();
            if block.is_sequence() {
                self.queued.push_back(block);
            } else {
                self.future.extend(block.faults.into_iter().map(|it| (it.id, it)));
                self.beside.push(Cursor::before(block.step));
            }
        }
        self.retries.last_id = faults.iter().map(|it| it.id).fold(self.retries.last_id, u32::max);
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
        self.waiting.is_empty() && self.live.is_empty() && self.is_program_over()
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
        self.recovery = None;
        self.live.iter_mut().for_each(ActiveFault::cut_short);
    }

    /// Ends the active faults whose ids match, in the next step.
    pub fn end(&mut self, is_it: impl Fn(u32) -> bool) {
        self.live.iter_mut().filter(|it| is_it(it.planned.id)).for_each(ActiveFault::end_soon);
    }

    fn skip_all(&mut self, cancelled: impl IntoIterator<Item = Statement>, reason: &SkipReason) {
        for planned in cancelled {
            self.skip(&Waiting::new(planned, OUTSIDE, self.origin_ns), reason);
        }
    }

    /// Does the work that is due. Returns the time of the next step, or `None` if nothing is
    /// pending.
    pub fn step(
        &mut self,
        backend: &mut dyn FaultBackend,
        active_acts: &mut ActiveActs,
    ) -> Option<u64> {
        let again_ns = loop {
            let now_ns = backend.now_ns();
            if !self.stands_still() {
                self.keep_to_time(now_ns);
            }
            let looks_ns = Some(now_ns + LEADER_POLL_NS);
            let begins_ns = match self.await_cluster(backend) {
                // Faults that have begun go on, and so do their restarts.
                Some(Duty::Serve) => {
                    break sooner(self.step_faults(backend, active_acts), looks_ns);
                }
                Some(Duty::CatchUp) => break looks_ns,
                Some(Duty::Recover | Duty::Settle) => looks_ns,
                None => self.begin_sequence(backend),
            };
            if self.is_paused() {
                break None;
            }
            let again_ns = self.step_faults(backend, active_acts);
            let pass = self.poll_program(backend);
            if !pass.has_changed {
                // An outage must be noticed before the next fault is due.
                let watches_ns = (self.outage.demand.bound_ms.is_some() && !self.is_over())
                    .then_some(now_ns + OUTAGE_POLL_NS);
                break sooner(sooner(again_ns, watches_ns), sooner(begins_ns, pass.again_ns));
            }
        };
        self.assert_invariants();
        again_ns
    }

    fn assert_invariants(&self) {
        let begun = self.waiting.iter().map(|it| &it.planned);
        let mut ids = BTreeSet::new();
        for Statement { id, .. } in begun.chain(self.live.iter().map(|it| &it.planned)) {
            assert!(ids.insert(id) && !self.future.contains_key(id), "statement {id} runs twice");
        }
        let has_block = self.running.is_some() || !self.beside.is_empty();
        assert!(has_block || self.future.is_empty(), "a statement never got its turn");
        let is_kept = !self.stands_still() && self.live.iter().any(|it| it.is_kept);
        assert!(!self.is_program_over() || !is_kept, "a fault has outlived the program");
        assert!(self.recovery.is_none() || self.running.is_none(), "a sequence began too early");
        assert!(!self.is_paused() || self.live.is_empty(), "a fault is active during a pause");
    }

    fn set_load(&mut self, load: Load) {
        if mem::replace(&mut self.load, load) != load {
            self.notes.push(FaultUpdate::Load(load));
        }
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
            self.over_ns = backend.now_ns();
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
        if self.awaits(Duty::Serve) && it.fired.is_none() {
            return When::Blocked;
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
                (None, None) => return When::Armed,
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
}

/// When a planned fault can be injected.
enum When {
    Now,
    At(u64),
    /// As soon as there is a leader.
    Leaderless,
    /// When the cluster serves again.
    Blocked,
    /// When its trigger fires. The wait starts now.
    Armed,
    /// Never, because its trigger did not fire.
    Never,
}
