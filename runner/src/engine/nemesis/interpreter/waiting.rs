//! A planned fault that is waiting for its time, its trigger or a leader.

use whitewater_checker::internal::MILLISECOND;

use crate::engine::nemesis::trigger::Statement;
use crate::engine::nemesis::trigger_event::TriggerEvent;

#[derive(Debug)]
pub(crate) struct Waiting {
    pub(crate) planned: Statement,
    /// The earliest time of the injection.
    pub(crate) due_ns: u64,
    /// When the wait for the trigger began.
    pub(crate) armed_ns: Option<u64>,
    /// When the trigger fired, and the event that fired it.
    pub(crate) fired: Option<(u64, TriggerEvent)>,
    pub(crate) leaderless_since_ns: Option<u64>,
}

impl Waiting {
    /// A fault whose `at_ms` is relative to `origin_ns`.
    pub(crate) fn timed(planned: Statement, origin_ns: u64) -> Self {
        let due_ns = origin_ns + planned.at_ms * MILLISECOND;
        Self { planned, due_ns, armed_ns: None, fired: None, leaderless_since_ns: None }
    }

    /// A fault whose stage begins now.
    pub(crate) fn in_stage(planned: Statement, now_ns: u64) -> Self {
        let due_ns = now_ns + planned.stage.as_ref().map_or(0, |it| it.after_ms) * MILLISECOND;
        Self { due_ns, ..Self::timed(planned, 0) }
    }

    /// Whether the fault is to be injected or armed at the very start of its stage.
    pub(crate) fn opens_stage(&self) -> bool {
        let is_waiting = self.armed_ns.is_some() || self.leaderless_since_ns.is_some();
        self.planned.stage.as_ref().is_some_and(|stage| stage.after_ms == 0) && !is_waiting
    }

    /// Whether the fault is currently waiting for its trigger.
    pub(crate) fn is_armed(&self) -> bool {
        self.armed_ns.is_some() && self.fired.is_none()
    }

    /// For a triggered fault that is being injected, describes the delay since the trigger, or says
    /// that it did not fire.
    pub(crate) fn trigger_description(&self, now_ns: u64) -> Option<String> {
        let trigger = self.planned.trigger?;
        Some(match &self.fired {
            None => format!("injected without its trigger: {}", trigger.timeout_message()),
            Some((_, trigger_event)) => {
                let late_ms =
                    now_ns.saturating_sub(trigger_event.at_ns) as f64 / MILLISECOND as f64;
                format!("injected {late_ms:.1} ms after {}", trigger_event.describe())
            }
        })
    }
}
