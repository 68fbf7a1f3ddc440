//! Restarts nodes that crash or panic, as a process manager would, so that the first bug does not
//! hide the others. The failure itself is already recorded, and remains a violation.

use std::collections::BTreeMap;

use whitewater_checker::internal::MILLISECOND;

use super::act::{ActiveActs, DesiredState};
use super::backend::FaultBackend;
use crate::cluster::ProcessState;

/// After this many restarts in a row that all failed, the node is left alone.
const RESTARTS_MAX: u32 = 4;
/// The shortest pause before the first restart. The pause doubles with each further one, because a
/// node may crash only if it returns before its peers have noticed that it was gone.
const PAUSE_LEAST_MS: u64 = 400;
/// A node that runs for this long without failing has recovered.
const STABLE_NS: u64 = 5_000 * MILLISECOND;

#[derive(Debug, Default)]
pub struct Supervisor {
    nodes: BTreeMap<u32, Failures>,
}

/// A node's current series of failures.
#[derive(Debug, Default)]
struct Failures {
    restarts: u32,
    /// When the node was last seen in a failed state.
    last_ns: u64,
    /// When the next restart is due.
    due_ns: Option<u64>,
}

impl Supervisor {
    /// Kills and restarts the failed nodes that are due. Returns those that it restarted, each with
    /// its failure.
    pub fn step(
        &mut self,
        backend: &mut dyn FaultBackend,
        active: &mut ActiveActs,
    ) -> Vec<(u32, String)> {
        let mut restarted = Vec::new();
        for node in backend.nodes() {
            let own = self.nodes.entry(node).or_default();
            let now_ns = backend.now_ns();
            let is_held = active.desired_state(node) != DesiredState::Up
                || active.deferred_restarts.contains(&node);
            // A node that a fault keeps down or stopped is left to that fault.
            let Some(failure) = backend.failure(node).filter(|_| !is_held) else {
                own.due_ns = None;
                match active.given_up.contains(&node) {
                    true if is_held => own.last_ns = now_ns,
                    // A fault restarts the node, which starts a new series.
                    _ if is_held || now_ns >= own.last_ns + STABLE_NS => {
                        own.restarts = 0;
                        active.given_up.remove(&node);
                    }
                    _ => {}
                }
                continue;
            };
            own.last_ns = now_ns;
            if own.restarts >= RESTARTS_MAX {
                active.given_up.insert(node);
                continue;
            }
            let pause_ms = PAUSE_LEAST_MS.max(backend.timing().election_ms / 3) << own.restarts;
            if now_ns < *own.due_ns.get_or_insert(now_ns + pause_ms * MILLISECOND) {
                continue;
            }
            if !matches!(backend.process(node), ProcessState::Down(_)) {
                // The node may be exiting by itself. It is started in a later step.
                let _ = backend.kill(node, true);
                continue;
            }
            (own.restarts, own.due_ns) = (own.restarts + 1, None);
            if backend.start(node).is_ok() {
                active.note_start(node);
                restarted.push((node, failure));
            }
        }
        restarted
    }
}
