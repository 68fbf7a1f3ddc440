//! Keeps the schedule from rescuing a member that has stopped catching up.
//!
//! A new entry, a newer snapshot or an election usually gets such a member going again. So the schedule stands
//! still without clients, until the member has caught up or the liveness bound has passed.

use whitewater_checker::internal::MILLISECOND;

use super::Interpreter;
use crate::nemesis::FaultUpdate;
use crate::nemesis::backend::FaultBackend;
use crate::nemesis::interpreter::waiting::Waiting;
use crate::nemesis::recovery::{Progress, progress_since};
use crate::nemesis::trigger::TriggerKind;
use crate::nemesis::trigger_event::{TriggerEvent, TriggerEventKind};
use crate::workload::Load;

/// An ordinary catch-up is over before this, and needs no message.
const ANNOUNCE_AFTER_NS: u64 = 3_000 * MILLISECOND;

impl Interpreter {
    /// Explains a long wait once, because a run without operations or faults looks stuck.
    pub(super) fn announce_lag(&mut self, now_ns: u64) {
        let since_ns = self.idle_since_ns.or(self.lags_since_ns);
        if since_ns.is_some_and(|it| now_ns > it + ANNOUNCE_AFTER_NS)
            && std::mem::replace(&mut self.announced_lag_ns, since_ns) != since_ns
        {
            self.notes.push(FaultUpdate::Info(format!(
                "a member has not caught up; the clients stay stopped until it has, or for {:.1} s in total",
                self.outage.demand.proof_ms() as f64 / 1e3
            )));
        }
    }

    /// Fires `caught-up`, or returns true if the schedule must stand still.
    pub(super) fn waits_for_laggard(&mut self, backend: &dyn FaultBackend) -> bool {
        let (since_ns, now_ns) = (self.lags_since_ns.take(), backend.now_ns());
        let is_due = |it: &Waiting| it.fired.is_some();
        if !self.awaited().any(|it| it == TriggerKind::CaughtUp)
            || !self.live.is_empty()
            || self.waiting.iter().any(is_due)
        {
            return false;
        }
        match progress_since(self.over_ns, backend) {
            Some(Progress::CaughtUp { leader }) => {
                _ = self.on_event(
                    now_ns,
                    &TriggerEvent::new(now_ns, leader, TriggerEventKind::CaughtUp),
                )
            }
            Some(Progress::Lagging) => self.lags_since_ns = since_ns.or(Some(now_ns)),
            // The event cannot come, so a wait that may time out does so at once.
            Some(Progress::Unreported) => {
                let waits = self.waiting.iter_mut().filter(|it| it.planned.is_wait());
                waits
                    .filter_map(|it| it.planned.trigger.as_mut())
                    .filter(|it| it.on == TriggerKind::CaughtUp && it.injects_on_timeout)
                    .for_each(|it| it.within_ms = 1);
            }
            None => self.lags_since_ns = since_ns,
        }
        let Some(since_ns) = self.lags_since_ns.filter(|_| self.load == Load::Stopped) else {
            return false;
        };
        now_ns < since_ns + self.outage.demand.proof_ms() * MILLISECOND
    }

    /// Stops the clients while only a lagging member holds up the next sequence. Returns whether they are stopped.
    pub(super) fn idles_for_laggard(&mut self, backend: &dyn FaultBackend) -> bool {
        let (demand, now_ns) = (self.outage.demand, backend.now_ns());
        let is_lagging = demand.idles_for_laggards
            && demand.bound_ms.is_some()
            && self.live.is_empty()
            && self.waiting.iter().all(|it| it.fired.is_none())
            && self.recovery.is_some_and(|it| it.has_overdue_member(backend));
        let since_ns = self.idle_since_ns.unwrap_or(now_ns);
        let is_expired = now_ns >= since_ns + demand.proof_ms() * MILLISECOND;
        if is_lagging && is_expired {
            // The check may excuse the member, so it now gets its usual time with writes. Once is enough.
            (self.outage.demand.idles_for_laggards, self.recovery) = (false, None);
        }
        let is_idle = is_lagging && !is_expired;
        self.idle_since_ns = is_idle.then_some(since_ns);
        self.set_load(if is_idle { Load::Stopped } else { self.scopes.load() });
        is_idle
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
