//! The one wait for the cluster.
//!
//! Healing a fault, injecting the next one, or even a new entry usually repairs a stuck cluster. If that happened before the
//! liveness bound, the stall would prove nothing. So the schedule waits while the cluster has an unmet duty. The verdict is
//! left to the checks.

use whitewater_checker::internal::MILLISECOND;

use super::Interpreter;
use crate::nemesis::FaultUpdate;
use crate::nemesis::backend::FaultBackend;
use crate::nemesis::catalogue::SkipReason;
use crate::nemesis::outage::{BOUNDS_MAX, Situation};
use crate::nemesis::recovery::{Progress, RecoveryGoal, progress_since};
use crate::nemesis::trigger::TriggerKind;
use crate::nemesis::trigger_event::{TriggerEvent, TriggerEventKind};
use crate::workload::Load;

/// An ordinary catch-up is over before this, and needs no message.
const ANNOUNCE_AFTER_NS: u64 = 3_000 * MILLISECOND;
/// A sequence waits at most this many elections for a cluster that is not known to be stuck.
const ELECTIONS_TO_SETTLE: u64 = 4;

/// What the cluster has yet to do. If several apply, the first one is awaited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Duty {
    /// A healthy majority must acknowledge a write. Until then, no fault begins or ends.
    Serve,
    /// A member must catch up. Until then, the clients are stopped too.
    CatchUp,
    /// Before the next sequence, writes and reads must succeed, and all members must work.
    Recover,
    /// The same where a fault or the workload can explain their absence, or where only the leader is unconfirmed.
    Settle,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Wait {
    duty: Duty,
    since_ns: u64,
    is_announced: bool,
}

impl Interpreter {
    pub(super) fn awaits(&self, duty: Duty) -> bool {
        self.wait.is_some_and(|it| it.duty == duty)
    }

    pub(super) fn stands_still(&self) -> bool {
        self.awaits(Duty::Serve) || self.awaits(Duty::CatchUp)
    }

    /// Begins, continues or ends the wait. Returns what it is for.
    pub(super) fn await_cluster(&mut self, backend: &dyn FaultBackend) -> Option<Duty> {
        let (before, mut unmet) = (self.wait, self.unmet_duty(backend));
        if let Some((duty, _)) = unmet.take_if(|it| backend.now_ns() >= self.end_ns(*it, backend)) {
            self.give_up(duty, backend.now_ns());
            // The member now gets its usual time with writes.
            unmet = self.recovery_duty(backend).filter(|_| duty == Duty::CatchUp);
        }
        let is_announced = |duty| before.is_some_and(|it| it.duty == duty && it.is_announced);
        self.wait =
            unmet.map(|(duty, since_ns)| Wait { duty, since_ns, is_announced: is_announced(duty) });
        let outage = self.wait.filter(|it| it.duty == Duty::Serve);
        self.live.iter_mut().for_each(|fault| fault.is_prolonged = outage.is_some());
        if outage.is_some() != before.is_some_and(|it| it.duty == Duty::Serve) {
            let watch = outage.and_then(|it| self.outage.watch(it.since_ns, backend));
            self.notes.push(FaultUpdate::Outage(watch));
        }
        self.set_load(if self.awaits(Duty::CatchUp) { Load::Stopped } else { self.scopes.load() });
        self.announce(backend.now_ns());
        self.wait.map(|it| it.duty)
    }

    /// The first unmet duty, and since when it has been due.
    fn unmet_duty(&mut self, backend: &dyn FaultBackend) -> Option<(Duty, u64)> {
        let situation = Situation {
            faults: &self.live,
            clients: if self.load.has_writes() { self.clients } else { 0 },
            election_ms: self.election_ms.unwrap_or_else(|| backend.timing().election_ms),
        };
        if self.outage.is_overdue(&situation, backend) {
            let ongoing = self.wait.filter(|it| it.duty == Duty::Serve);
            return Some((Duty::Serve, ongoing.map_or(backend.now_ns(), |it| it.since_ns)));
        }
        self.awaited_catch_up(backend).or_else(|| self.recovery_duty(backend))
    }

    /// A stall of the machine restarts the wait, but only so often.
    fn end_ns(&self, (duty, since_ns): (Duty, u64), backend: &dyn FaultBackend) -> u64 {
        let limit_ms = match duty {
            Duty::Serve | Duty::CatchUp => self.outage.demand.proof_ms(),
            // A target's time to recover may be shorter than its bound for an outage.
            Duty::Recover if backend.are_reads_failing() => {
                self.outage.demand.proof_ms().max(backend.timing().recovers_within_ms())
            }
            Duty::Recover => backend.timing().recovers_within_ms(),
            Duty::Settle => ELECTIONS_TO_SETTLE * backend.timing().election_ms,
        };
        let limit_ns = limit_ms * MILLISECOND;
        (since_ns.max(backend.stalled_ns()) + limit_ns).min(since_ns + BOUNDS_MAX * limit_ns)
    }

    fn give_up(&mut self, duty: Duty, now_ns: u64) {
        match duty {
            Duty::Serve => self.outage.expired_ns = Some(now_ns),
            // The check may excuse the member. Once is enough.
            Duty::CatchUp if self.recovery.take().is_some() => {
                self.outage.demand.idles_for_laggards = false
            }
            // The cluster has had the time that it gets at the end of a run, and the checks must see it as it is.
            Duty::Recover => {
                let waiting = self.waiting.drain(..).map(|it| it.planned);
                let future = std::mem::take(&mut self.future).into_values();
                let queued = self.queued.drain(..).flat_map(|it| it.faults);
                let cancelled = Vec::from_iter(waiting.chain(future).chain(queued));
                self.skip_all(cancelled, &SkipReason::Stalled);
            }
            Duty::CatchUp | Duty::Settle => {}
        }
    }

    /// Whether a catch-up needs nothing that a fault holds back, and no fault is about to begin. A learner must catch up too.
    fn is_calm(&self) -> bool {
        self.live.iter().all(|it| it.only_keeps_members())
            && self.waiting.iter().all(|it| it.fired.is_none())
    }

    /// Fires `caught-up` if a statement waits for that. Without clients, a lagging member is awaited beyond that statement's limit.
    fn awaited_catch_up(&mut self, backend: &dyn FaultBackend) -> Option<(Duty, u64)> {
        let is_it = |on| on == TriggerKind::CaughtUp;
        let mut armed = self.waiting.iter().filter(|it| it.is_armed());
        let armed_ns = armed.find(|it| it.planned.trigger.is_some_and(|it| is_it(it.on)))?.armed_ns;
        let (since_ns, now_ns) = (armed_ns?.max(self.over_ns), backend.now_ns());
        let lags = match self.is_calm().then(|| progress_since(self.over_ns, backend))? {
            Some(Progress::CaughtUp { leader }) => {
                let event = TriggerEvent::new(now_ns, leader, TriggerEventKind::CaughtUp);
                self.on_event(now_ns, &event);
                false
            }
            // The event cannot come, so a wait that may time out does so at once.
            Some(Progress::Unreported) => {
                let waits = self.waiting.iter_mut().filter(|it| it.planned.is_wait());
                let triggers = waits.filter_map(|it| it.planned.trigger.as_mut());
                triggers
                    .filter(|it| is_it(it.on) && it.injects_on_timeout)
                    .for_each(|it| it.within_ms = 1);
                false
            }
            Some(Progress::Lagging) => true,
            None => self.awaits(Duty::CatchUp),
        };
        (lags && self.scopes.load() == Load::Stopped).then_some((Duty::CatchUp, since_ns))
    }

    /// What the next sequence has to wait for, once it is due.
    fn recovery_duty(&mut self, backend: &dyn FaultBackend) -> Option<(Duty, u64)> {
        let is_due = self.next_due_ns().is_some_and(|it| it <= backend.now_ns());
        if !is_due || self.queued[0].step.as_sequence().is_some_and(|it| it.at_once) {
            self.recovery = None;
            return None;
        }
        let goal = *self.recovery.get_or_insert_with(|| RecoveryGoal::new(self.over_ns, backend));
        // Nobody may be writing, if an `at` has changed the load.
        let is_excused = !self.live.is_empty() || !self.scopes.load().has_writes();
        let demand = self.outage.demand;
        // An ordinary catch-up gets half an election with writes.
        let overdue_ns = goal.begun_ns + backend.timing().election_ms * MILLISECOND / 2;
        let idles = demand.idles_for_laggards
            && demand.bound_ms.is_some()
            && self.live.is_empty()
            && self.is_calm()
            && backend.now_ns() >= overdue_ns;
        match () {
            () if idles && goal.lacks_only_catch_up(backend) => Some((Duty::CatchUp, overdue_ns)),
            () if !is_excused && goal.is_stuck(backend) => Some((Duty::Recover, goal.begun_ns)),
            () => (!goal.is_served(backend)).then_some((Duty::Settle, goal.begun_ns)),
        }
    }

    /// Explains a long wait once, because a run without operations or faults looks stuck.
    fn announce(&mut self, now_ns: u64) {
        let Some(wait) = self.wait.as_mut().filter(|it| !it.is_announced) else { return };
        let demand = self.outage.demand;
        let lack = match demand.is_for_leader {
            true => "has no leader; waiting until it has one",
            false => "acknowledges no writes; waiting until it does",
        };
        let text = match wait.duty {
            Duty::Serve => format!(
                "a healthy majority {lack}, or until the liveness bound of {:.1} s has passed",
                demand.bound_ms.unwrap_or(0) as f64 / 1e3
            ),
            Duty::CatchUp if now_ns > wait.since_ns + ANNOUNCE_AFTER_NS => format!(
                "a member has not caught up; the clients stay stopped until it has, or for {:.1} s in total",
                demand.proof_ms() as f64 / 1e3
            ),
            _ => return,
        };
        wait.is_announced = true;
        self.notes.push(FaultUpdate::Info(text));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nemesis::tests::{FakeBackend, interpreting};
    use crate::nemesis::{ActiveActs, LivenessDemand};

    /// The changes of the load, whether the sequence began, and the number of messages about the member.
    fn loads(lags_until_ms: u64, idles_for_laggards: bool) -> (Vec<(u64, Load)>, bool, u32) {
        let (mut backend, mut interpreter) =
            (FakeBackend::default(), interpreting("pause chosen for 10ms"));
        backend.writes_from_ms.insert(1, 0);
        backend.lags_until_ms = lags_until_ms;
        interpreter.demand(LivenessDemand {
            bound_ms: Some(5_000),
            idles_for_laggards,
            ..Default::default()
        });
        let (mut acts, mut loads, mut messages) = (ActiveActs::default(), Vec::new(), 0);
        while !interpreter.is_over() {
            interpreter.step(&mut backend, &mut acts);
            for update in interpreter.take_updates() {
                match update {
                    FaultUpdate::Load(load) => loads.push((backend.now_ns / MILLISECOND, load)),
                    FaultUpdate::Info(text) if text.contains("not caught up") => messages += 1,
                    _ => {}
                }
            }
            backend.now_ns += MILLISECOND;
        }
        (loads, interpreter.injected > 0, messages)
    }

    #[test]
    fn no_write_rescues_a_member_that_lags_between_sequences() {
        let idle_until = |end_ms| vec![(350, Load::Stopped), (end_ms, Load::Usual)];
        assert_eq!(loads(300, true), (vec![], true, 0), "an ordinary catch-up");
        assert_eq!(loads(3_000, true), (idle_until(3_000), true, 0));
        assert_eq!(loads(8_000, true), (idle_until(350 + 6_500), true, 1), "it needs writes");
        assert_eq!(loads(99_000, true), (idle_until(350 + 6_500), false, 1));
        assert_eq!(loads(3_000, false), (vec![], true, 0), "the load is steady");
    }
}
