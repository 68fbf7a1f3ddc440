//! The inputs and the result of executing or undoing an act.

use whitewater_checker::internal::timeline::MemberChange;
use whitewater_target::Rejoin;

use crate::cluster::ProcessState;
use crate::nemesis::act::{ActiveActs, DesiredState};
use crate::nemesis::backend::{BackendError, FaultBackend};
use crate::nemesis::membership::Rejoining;
use crate::nemesis::trigger_event::{TriggerEvent, TriggerEventKind};

/// The observed result of executing or undoing an act.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Observation {
    /// When the effect was observed, or `None` if it never was.
    pub at_ns: Option<u64>,
    pub effects: Vec<String>,
}

impl Observation {
    pub(super) fn at(at_ns: u64, fact: String) -> Self {
        Self { at_ns: Some(at_ns), effects: vec![fact] }
    }

    pub(super) fn no_effect(reason: String) -> Self {
        Self { at_ns: None, effects: vec![reason] }
    }

    pub(super) fn leader_spared(node: u32) -> Self {
        Self::no_effect(format!("n{node} leads, and the target file has `removes_leader = false`"))
    }
}

/// An act that takes several steps, such as a series of admin requests.
pub(crate) trait Operation: std::fmt::Debug + Send + Sync {
    /// Polls, and takes the next step. Returns the result when the operation is over.
    fn step(&mut self, context: &mut Context<'_>) -> Option<Observation>;
}

/// The backend and state that executions work on, and the fault they belong to.
pub(crate) struct Context<'a> {
    pub backend: &'a mut dyn FaultBackend,
    pub active: &'a mut ActiveActs,
    pub fault: u32,
    /// Kill immediately, instead of at the node's next disk write.
    pub at_once: bool,
    /// Repeat a refused request until its time limit, because a pass depends on it.
    pub is_patient: bool,
    /// Whether the program goes on meanwhile, and so is going to heal the faults that hold up a request.
    pub is_beside: bool,
}

impl Context<'_> {
    /// Call this before each request, which may take effect at once.
    pub(super) fn prepare_change(&mut self, change: MemberChange, node: u32) {
        if change == MemberChange::Remove && self.backend.rejoin() != Rejoin::WithData {
            self.active.members.rejoining.insert(node, Rejoining::Leaving);
            self.backend.set_leaving(node, true);
        }
    }

    /// Lets the statements that wait for this event begin.
    pub(super) fn announce(&mut self, node: u32, kind: TriggerEventKind) {
        self.active.events.push(TriggerEvent::new(self.backend.now_ns(), node, kind));
    }

    /// Whether the target forbids this change to its leader.
    pub(super) fn spares_leader(&self, change: MemberChange) -> bool {
        change.takes_vote() && !self.backend.admin_features().removes_leader
    }

    /// The state that a node's process should have. A node whose removal is not known to be committed may be needed to commit it.
    pub(super) fn desired_state(&self, node: u32) -> DesiredState {
        let is_needed = self.active.members.is(node, Rejoining::Leaving)
            && self.backend.view().voters.1.contains(node);
        if is_needed { self.active.state_by_faults(node) } else { self.active.desired_state(node) }
    }

    /// Starts the node, or leaves that to the fault that keeps it down.
    pub(super) fn start_unless_held(&mut self, node: u32) -> Result<(), BackendError> {
        if self.desired_state(node) != DesiredState::Up {
            self.active.deferred_restarts.insert(node);
            return Ok(());
        }
        self.active.deferred_restarts.remove(&node);
        self.start(node)
    }

    pub(super) fn start(&mut self, node: u32) -> Result<(), BackendError> {
        let is_down = matches!(self.backend.process(node), ProcessState::Down(_));
        self.backend.start(node)?;
        if is_down {
            self.active.note_start(node);
            self.announce(node, TriggerEventKind::Restarted);
        }
        Ok(())
    }
}
