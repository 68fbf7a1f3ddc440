//! The inputs and the result of executing or undoing an act.

use crate::engine::cluster::ProcessState;
use crate::engine::nemesis::act::ActiveActs;
use crate::engine::nemesis::backend::{BackendError, FaultBackend};

/// The observed result of executing or undoing an act.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Observation {
    /// When the effect was observed, or `None` if it never was.
    pub(crate) at_ns: Option<u64>,
    pub(crate) effects: Vec<String>,
}

impl Observation {
    pub(super) fn at(at_ns: u64, fact: String) -> Self {
        Self { at_ns: Some(at_ns), effects: vec![fact] }
    }

    pub(super) fn no_effect(reason: String) -> Self {
        Self { at_ns: None, effects: vec![reason] }
    }
}

/// The backend and state that executions work on, and the fault they belong to.
pub(crate) struct Context<'a> {
    pub(crate) backend: &'a mut dyn FaultBackend,
    pub(crate) active: &'a mut ActiveActs,
    pub(crate) fault: u32,
    /// Kill immediately, instead of at the node's next disk write.
    pub(crate) at_once: bool,
}

impl Context<'_> {
    pub(super) fn start(&mut self, node: u32) -> Result<(), BackendError> {
        let is_down = matches!(self.backend.process(node), ProcessState::Down(_));
        self.backend.start(node)?;
        if is_down {
            self.active.note_start(node);
            self.active.started.push((self.backend.now_ns(), node));
        }
        Ok(())
    }
}
