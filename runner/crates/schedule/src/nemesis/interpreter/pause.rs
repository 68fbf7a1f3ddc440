//! Lets the schedule stand still between two sequences, so that the cluster can be examined before a kill repairs it.

use whitewater_checker::internal::StoredFault;
use whitewater_checker::recording::fault::Scope;

use super::Interpreter;
use crate::nemesis::{Block, find};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Pause {
    #[default]
    Never,
    /// At the first opportunity after this time.
    After(u64),
    Since(u64),
}

impl Interpreter {
    /// Asks for one pause, before the first sequence after this time that ends a process.
    pub fn pause_after(&mut self, time_ns: u64) {
        self.pause = Pause::After(time_ns);
    }

    /// Whether it is waiting for [`Self::resume`]. No fault is active then.
    pub fn is_paused(&self) -> bool {
        matches!(self.pause, Pause::Since(_))
    }

    /// Ends a pause, or withdraws the request for one. All planned times move by its length.
    pub fn resume(&mut self, now_ns: u64) {
        let Pause::Since(since_ns) = std::mem::take(&mut self.pause) else { return };
        let length_ns = now_ns - since_ns;
        self.origin_ns += length_ns;
        for waiting in &mut self.waiting {
            waiting.due_ns += length_ns;
            waiting.armed_ns.iter_mut().for_each(|it| *it += length_ns);
        }
    }

    /// Whether every fault so far was healed, and the cluster has survived it. Otherwise the checks must see it as it is.
    pub fn is_examinable(&self) -> bool {
        let is_unhealed =
            |it: &StoredFault| it.started_at_ns.is_some() && it.healed_at_ns.is_none();
        !self.is_stopped && !self.has_exceeded_bound() && !self.outcomes.iter().any(is_unhealed)
    }

    pub(super) fn may_pause_before(&self, next: &Block, now_ns: u64) -> bool {
        let mut scopes = next.faults.iter().filter_map(|it| Some(find(&it.fault)?.0.scope));
        matches!(self.pause, Pause::After(time_ns) if now_ns >= time_ns)
            && scopes.any(|it| it == Scope::ProcessDown)
            // A takeover belongs to the sequence before it.
            && !next.faults[0].hits_same_node
            && next.step.as_sequence().is_some_and(|it| !it.at_once)
            && self.live.is_empty()
            && self.beside.is_empty()
            // A trigger that has fired may have halted its node.
            && self.waiting.iter().all(|it| it.fired.is_none())
    }
}
