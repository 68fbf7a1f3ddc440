//! Keeps a plan's faults and its program consistent.

use std::collections::BTreeSet;

use super::{Plan, PlanError};
use crate::nemesis::{Block, Step, renumber};

impl Plan {
    pub fn blocks(&self) -> Vec<Block> {
        Block::all(&self.faults, &self.program)
    }

    /// The sequence that runs while the cluster is started, if any.
    pub fn first_start(&self) -> Option<Block> {
        self.blocks().into_iter().find(Block::is_first_start)
    }

    pub fn remove_first_start(&mut self) {
        let Some(block) = self.first_start() else { return };
        self.faults.retain(|it| !(it.in_program && block.has(it.id)));
        self.provisional.iter_mut().for_each(|it| it.opening -= block.faults.len());
        self.number_faults();
    }

    /// Removes the steps of faults that have been removed.
    pub fn prune_program(&mut self) {
        self.program = self.blocks().into_iter().map(|it| it.step).collect();
    }

    pub fn number_faults(&mut self) {
        self.prune_program();
        renumber(&mut self.faults, &mut self.program, 1);
    }

    /// Refuses a program that would drop a statement, or wait forever.
    pub(super) fn validate_program(&self) -> Result<(), PlanError> {
        let wrong = |id, problem| Err(PlanError::Program { id, problem });
        let (mut done, mut ids) = (BTreeSet::new(), BTreeSet::new());
        for block in self.blocks() {
            for step in block.step.walk() {
                match *step {
                    Step::Do(id) if !done.insert(id) => {
                        return wrong(id, "has two `do` steps; remove one");
                    }
                    Step::Stop(id) if !done.contains(&id) || !block.has(id) => {
                        return wrong(
                            id,
                            "has a `stop` before its `do`, or in another sequence; move it",
                        );
                    }
                    _ => {}
                }
            }
        }
        let first_start = self.first_start();
        self.faults.iter().try_for_each(|it| match it.in_program {
            _ if it.awaits_first_start()
                && !first_start.as_ref().is_some_and(|own| own.has(it.id)) =>
            {
                wrong(
                    it.id,
                    "waits for the first start, which only one sequence can do; move it there",
                )
            }
            _ if !ids.insert(it.id) && done.contains(&it.id) => {
                wrong(it.id, "appears twice in `faults`; change one id")
            }
            true if !done.contains(&it.id) => {
                wrong(it.id, "has `in_program`, but no `do` step; add one to `program`")
            }
            false if *it != it.clone().timed() => wrong(
                it.id,
                "has roles, pauses, a load or `is_started`; add `in_program` and a `do` step",
            ),
            _ => Ok(()),
        })
    }
}
