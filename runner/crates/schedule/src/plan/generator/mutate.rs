//! Makes random edits to a sequence. A sequence that reaches a rare state is a good start for reaching the states next to it.
//! No edit changes which nodes are away, so each wait can still end.

use super::{Chain, Generator};
use crate::nemesis::effects::{self, Impact};
use crate::nemesis::{Role, Statement, Step};
use crate::workload::Load;

impl Generator<'_> {
    /// The result has no name, because it may not reach the state that the name stands for.
    pub(super) fn mutated(&mut self, mut chain: Chain) -> Option<Chain> {
        let (mut steps, faults) = (chain[0].step.children().to_vec(), &mut chain[0].faults);
        for _ in 0..self.rng.between(1, 3) {
            let at = self.rng.index(faults.len());
            self.edit(&mut faults[at])?;
        }
        let is_mild = |it: &effects::NamedEffect| {
            it.impact == Impact::Degradation || ["delay", "slow-disk"].contains(&it.word)
        };
        if let Some(effect) = self.effect(is_mild).filter(|_| self.rng.one_in(2)) {
            let roles =
                [self.rng.choose(&[Role::Leader, Role::Chosen, Role::Minority, Role::Followers])];
            faults.insert(
                0,
                Statement {
                    id: u32::MAX,
                    is_started: true,
                    ..Statement::new(effect.slug, &roles, &mut self.rng)
                },
            );
            steps.insert(0, Step::Do(u32::MAX));
        }
        chain[0].step = Step::sequence(None, steps);
        self.available.allows(&chain[0]).then_some(chain)
    }

    /// Returns `None` if the edit that was drawn does not apply.
    fn edit(&mut self, fault: &mut Statement) -> Option<()> {
        match self.rng.below(5) {
            0 => fault.after_ms = self.short_delay_ms(),
            1 => fault.duration_ms = self.elections_ms(0.1, 4.0),
            2 => fault.load = Some(Load::Heavy),
            _ => {
                // A step halts its node, which would disturb any other effect, and a partition needs two sides.
                let must_crash = fault.awaits_step() || fault.roles == [Role::All];
                let fits = |it: &effects::NamedEffect| {
                    it.impact == Impact::Crash || it.impact == Impact::Absence && !must_crash
                };
                effects::of_slug(&fault.fault).filter(|it| fits(it))?;
                fault.fault = self.effect(fits)?.slug.into();
            }
        }
        Some(())
    }
}
