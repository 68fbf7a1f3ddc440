//! Matches the events of the cluster with the triggers that wait for them.

use whitewater_checker::internal::MILLISECOND;

use super::Interpreter;
use super::scopes::OUTSIDE;
use crate::cluster::durability::{StepChoice, StepWait};
use crate::nemesis::TriggerKind;
use crate::nemesis::catalogue::effects;
use crate::nemesis::interpreter::waiting::Waiting;
use crate::nemesis::trigger_event::{TriggerEvent, TriggerEventKind};

impl Interpreter {
    /// The triggers that are currently armed.
    pub fn awaited(&self) -> impl Iterator<Item = TriggerKind> {
        let armed = self.waiting.iter().filter(|it| it.is_armed());
        armed.filter_map(|it| Some(it.planned.trigger?.on))
    }

    /// The first armed trigger that waits for a durability step. Those that lie in wait come last.
    pub fn awaited_step(&self) -> Option<StepWait> {
        let armed = |lies_in_wait| {
            self.waiting.iter().filter(move |it| it.is_armed() && it.lies_in_wait() == lies_in_wait)
        };
        armed(false).chain(armed(true).filter(|it| !self.must_give_way(it))).find_map(|it| {
            let trigger = it.planned.trigger.filter(|trigger| trigger.on.is_step())?;
            let from_ns = it.armed_ns?;
            Some(StepWait {
                fault: it.planned.id,
                nodes: self.named_nodes(it),
                choice: match trigger.on {
                    TriggerKind::Sync => StepChoice::AnySync,
                    TriggerKind::NextStep => {
                        StepChoice::Next { sequence: Some(it.scope).filter(|it| *it != OUTSIDE) }
                    }
                    TriggerKind::NewStep => StepChoice::New,
                    _ => it.planned.step.clone().map_or(StepChoice::Rarest, StepChoice::Named),
                },
                holds_thread: effects::of_slug(&it.planned.fault).is_some_and(|it| it.slows_disk()),
                span_ns: from_ns..from_ns + trigger.within_ms * MILLISECOND,
            })
        })
    }

    /// Whether a fault has to let its event pass, because it could rescue a stuck cluster or harm a correct one.
    pub(super) fn must_give_way(&self, waiting: &Waiting) -> bool {
        waiting.lies_in_wait() && (self.stands_still() || self.live.iter().any(|it| it.is_delicate))
    }

    /// Handles a cluster event. Returns true if it fired a trigger, in which case the next step is
    /// due.
    pub fn on_event(&mut self, now_ns: u64, trigger_event: &TriggerEvent) -> bool {
        let over_ns = self.over_ns;
        let is_met = |it: &Waiting| {
            let trigger = it.planned.trigger.filter(|_| it.is_armed() && !self.must_give_way(it));
            // Clients succeed all the time. Only the first success after a fault that ended during
            // the wait counts.
            let is_again = || it.armed_ns < Some(over_ns) && over_ns < trigger_event.at_ns;
            let has_role =
                || self.named_nodes(it).is_none_or(|it| it.contains(&trigger_event.node));
            // Other faults hit their nodes at the event of any node.
            let is_about_own_nodes = it.planned.awaits_step() || it.planned.is_wait();
            let is_named_step = it.planned.step.as_ref().is_none_or(|named| {
                matches!(&trigger_event.kind, TriggerEventKind::Halted(point) if point.step == named.step)
            });
            is_named_step
                && trigger.is_some_and(|it| {
                    it.is_fired_by(trigger_event) && (!is_about_own_nodes || has_role())
                })
                && (trigger_event.kind != TriggerEventKind::Served || is_again())
        };
        // An event fires one trigger, and a step that waits for it needs it most.
        let met = (0..self.waiting.len())
            .filter(|at| is_met(&self.waiting[*at]))
            .min_by_key(|at| self.waiting[*at].lies_in_wait());
        met.map(|at| self.waiting[at].fired = Some((now_ns, trigger_event.clone()))).is_some()
    }
}
