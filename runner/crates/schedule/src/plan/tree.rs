//! Keeps a plan's faults and its program consistent.

use std::collections::BTreeSet;

use super::{Plan, PlanError};
use crate::nemesis::{Block, Statement, Step, place_in_turn, renumber};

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
        self.faults.retain(|it| !block.has(it.id));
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

    /// Replaces the faults with some that have only their times.
    pub fn set_timed_faults(&mut self, faults: Vec<Statement>) {
        (self.faults, self.program) = (faults, Vec::new());
        place_in_turn(&mut self.faults, &mut self.program, |_| true);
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
                    Step::Meanwhile(ref steps) if steps.iter().any(|it| it.depth() > 1) => {
                        let id = step.walk().find_map(|it| it.statement().or(it.stopped()));
                        let problem = "is in a block inside `meanwhile`, which takes only `do` and `stop`; move it";
                        return wrong(id.unwrap_or_default(), problem);
                    }
                    _ => {}
                }
            }
        }
        let first_start = self.first_start();
        self.faults.iter().try_for_each(|it| match () {
            () if it.awaits_first_start()
                && !first_start.as_ref().is_some_and(|own| own.has(it.id)) =>
            {
                wrong(
                    it.id,
                    "waits for the first start, which only one sequence can do; move it there",
                )
            }
            () if !ids.insert(it.id) => wrong(it.id, "appears twice in `faults`; change one id"),
            () if !done.contains(&it.id) => {
                wrong(it.id, "has `in_program`, but no `do` step; add one to `program`")
            }
            () => Ok(()),
        })
    }
}
