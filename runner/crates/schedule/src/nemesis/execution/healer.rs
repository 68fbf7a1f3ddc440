//! Undoes all faults at the end of the fault phase.

use super::Execution;
use super::context::Context;
use crate::cluster::ProcessState;
use crate::nemesis::act::ActiveActs;
use crate::nemesis::backend::FaultBackend;

/// Heals everything, even if the interpreter has died: undoes the active acts, starts nodes that are
/// down, and makes every node whose membership changed a voter again.
#[derive(Debug)]
pub struct Healer {
    executions: Vec<Execution>,
    stage: u32,
    /// Descriptions of the faults that could not be undone.
    pub failures: Vec<String>,
}

impl Healer {
    pub fn new(backend: &mut dyn FaultBackend, active_acts: &mut ActiveActs) -> Self {
        let mut executions = Vec::new();
        // Members return in the last stage, when the cluster works again.
        active_acts.acts.retain(|(_, act)| act.member().is_none());
        active_acts.members.joiner = None;
        let mut acts = active_acts.acts.clone();
        acts.extend(active_acts.unhealed.drain(..).map(|(_, act)| (0, act)));
        for (fault, act) in acts {
            let mut context = context(backend, active_acts, fault);
            executions.push(Execution::undo(&act, &mut context));
        }
        Self { executions, stage: 0, failures: Vec::new() }
    }

    /// Makes progress. Returns the time of the next poll, or `None` when nothing more can be done.
    pub fn step(
        &mut self,
        backend: &mut dyn FaultBackend,
        active_acts: &mut ActiveActs,
    ) -> Option<u64> {
        loop {
            let mut context = context(backend, active_acts, 0);
            let again_ns = self
                .executions
                .iter_mut()
                .filter_map(|execution| execution.step(&mut context))
                .min();
            if again_ns.is_some() {
                return again_ns;
            }
            let seen = self.executions.iter().filter_map(Execution::observation);
            let failed = seen.filter(|seen| seen.at_ns.is_none());
            self.failures.extend(failed.flat_map(|seen| seen.effects.clone()));
            self.stage += 1;
            self.executions = match self.stage {
                // No node may remain stopped or down, whatever the cause.
                1 => {
                    let mut nodes = context.backend.nodes();
                    let runs = |state| matches!(state, ProcessState::Runs(_));
                    nodes.retain(|node| !runs(context.backend.process(*node)));
                    nodes.iter().map(|node| Execution::release(*node, true, &mut context)).collect()
                }
                2 => {
                    let moved = context.active.members.unannounced.clone();
                    moved.iter().map(|node| Execution::announce(*node, &mut context)).collect()
                }
                3 => {
                    let members = context.active.members.changed.clone();
                    members.iter().map(|node| Execution::bring_back(*node, &mut context)).collect()
                }
                _ => return None,
            };
        }
    }
}

fn context<'a>(
    backend: &'a mut dyn FaultBackend,
    active: &'a mut ActiveActs,
    fault: u32,
) -> Context<'a> {
    Context { backend, active, fault, at_once: false, is_patient: true, is_beside: false }
}
