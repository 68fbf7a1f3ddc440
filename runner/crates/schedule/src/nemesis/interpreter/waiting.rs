//! A statement whose turn has come, and that is waiting for its time, its trigger or a leader.

use whitewater_checker::internal::MILLISECOND;

use super::scopes::{OUTSIDE, ScopeId};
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
}

impl Waiting {
    /// A fault whose `at_ms` is relative to `origin_ns`.
    pub(super) fn timed(planned: Statement, origin_ns: u64) -> Self {
        let due_ns = origin_ns + planned.at_ms * MILLISECOND;
        Self {
            planned,
            scope: OUTSIDE,
            due_ns,
            armed_ns: None,
            fired: None,
            leaderless_since_ns: None,
        }
    }

    /// A statement whose step begins now.
    pub(super) fn in_turn(planned: Statement, scope: ScopeId, now_ns: u64) -> Self {
        Self { scope, due_ns: now_ns + planned.after_ms * MILLISECOND, ..Self::timed(planned, 0) }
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
