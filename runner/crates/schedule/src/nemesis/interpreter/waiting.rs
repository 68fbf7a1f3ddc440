//! A statement whose turn has come, and that is waiting for its time, its trigger or a leader.

use whitewater_checker::internal::MILLISECOND;

use super::scopes::ScopeId;
use crate::nemesis::Statement;
use crate::nemesis::trigger_event::TriggerEvent;

#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) planned: Statement,
    pub(super) scope: ScopeId,
    /// The earliest time of the injection.
    pub(super) due_ns: u64,
    /// When the wait for the trigger began.
    pub(super) armed_ns: Option<u64>,
    /// When the trigger fired, and the event that fired it.
    pub(super) fired: Option<(u64, TriggerEvent)>,
    pub(super) leaderless_since_ns: Option<u64>,
    /// Whether the next step has begun without waiting for it.
    pub(super) is_beside: bool,
}

impl Waiting {
    /// A statement whose step begins now.
    pub(super) fn new(planned: Statement, scope: ScopeId, now_ns: u64) -> Self {
        let due_ns = now_ns + planned.after_ms * MILLISECOND;
        let (armed_ns, fired, leaderless_since_ns) = (None, None, None);
        Self { planned, scope, due_ns, armed_ns, fired, leaderless_since_ns, is_beside: false }
    }

    /// Whether it waits for an event beside the other steps. Those are not planned around it, so it gives way to them.
    pub(super) fn lies_in_wait(&self) -> bool {
        self.is_beside && self.planned.trigger.is_some()
    }

    /// Whether the fault is about to be injected or armed.
    pub(super) fn is_imminent(&self) -> bool {
        self.planned.after_ms == 0 && self.armed_ns.is_none() && self.leaderless_since_ns.is_none()
    }

    /// Whether the fault is currently waiting for its trigger.
    pub(super) fn is_armed(&self) -> bool {
        self.armed_ns.is_some() && self.fired.is_none()
    }

    /// For a triggered fault that is being injected, describes the delay since the trigger, or says
    /// that it did not fire.
    pub(super) fn trigger_description(&self, now_ns: u64) -> Option<String> {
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
