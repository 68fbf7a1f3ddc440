//! Makes random edits to a sequence. A sequence that reaches a rare state is a good start for reaching the
//! states next to it.

use super::compose::{ANY, next_stage};
use super::mix::Ending;
use super::soundness::impact;
use super::{Chain, Generator};
use crate::engine::nemesis::TriggerKind;
use crate::engine::nemesis::effects::{self, Impact};
use crate::engine::plan::stages::Staged;

#[derive(Clone, Copy, Debug)]
enum Edit {
    /// Another fault at the same time as a statement.
    Overlap,
    /// More faults while the last ones are still active.
    Continue,
    ChangeEffect,
    ChangeNodes,
    ChangeEvent,
    ChangeLoad,
    Stretch,
    Delete,
    /// Stops after a statement, and leaves the cluster to a bare majority or without clients.
    Abandon,
}

impl Generator<'_> {
    /// The result has no name, because it may not reach the state that the name stands for.
    pub(super) fn mutated(&mut self, mut chain: Chain) -> Option<Chain> {
        let mut ending = if chain.len() > 1 { Ending::Takeover } else { Ending::Heal };
        let mut faults = chain.swap_remove(0).faults;
        for _ in 0..self.rng.choose(&[1, 1, 2, 3]) {
            self.edit(&mut faults, &mut ending)?;
        }
        Some(self.ended(faults, ending))
    }

    /// Returns `None` if the edit that was drawn does not apply.
    fn edit(&mut self, faults: &mut Vec<Staged>, ending: &mut Ending) -> Option<()> {
        use Edit::*;
        let at = self.rng.index(faults.len());
        let stage = faults[at].number;
        match self.rng.choose(&[
            Overlap,
            Overlap,
            Continue,
            Continue,
            ChangeEffect,
            ChangeNodes,
            ChangeEvent,
            ChangeLoad,
            Stretch,
            Delete,
            Abandon,
        ]) {
            Overlap => {
                let impacts = if self.rng.one_in(6) { &[Impact::Request] } else { ANY };
                let mut other = self.statement(impacts, stage)?;
                other.after_ms = self.short_delay_ms();
                faults.push(other);
            }
            Continue => {
                let end = next_stage(faults);
                faults.last_mut()?.until.get_or_insert(end);
                self.add_occasion(faults)?;
            }
            ChangeEffect => {
                effects::of_slug(&faults[at].fault)?;
                faults[at].fault = self.statement(ANY, stage)?.statement.fault;
                let is_crash = impact(&faults[at]) == Impact::Crash;
                faults[at].trigger.take_if(|it| it.on.is_step() && !is_crash);
            }
            ChangeNodes => {
                effects::of_slug(&faults[at].fault)?;
                faults[at].roles = self.mix.victims.draw(&mut self.rng).to_vec();
            }
            ChangeEvent => {
                let within_ms = faults[at].trigger?.within_ms;
                let events = TriggerKind::ALL
                    .into_iter()
                    .filter(|it| !matches!(it, TriggerKind::Behind | TriggerKind::CaughtUp));
                self.add_trigger(&mut faults[at], &Vec::from_iter(events), within_ms);
            }
            ChangeLoad => faults[at].load = Some(self.mix.loads.draw(&mut self.rng)),
            Stretch => faults[at].duration_ms = self.elections_ms(0.0, 4.0),
            Delete => drop((faults.len() > 2).then(|| faults.remove(at))?),
            Abandon => {
                faults[at].until.get_or_insert(stage + 1);
                faults[at].duration_ms = self.rng.between(0, faults[at].duration_ms);
                faults.retain(|it| it.number <= stage);
                *ending = self.rng.choose(&[Ending::NoRescue, Ending::NoRescue, Ending::Idle]);
            }
        }
        Some(())
    }
}
