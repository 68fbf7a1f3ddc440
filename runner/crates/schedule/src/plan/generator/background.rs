//! Generates the timed faults that some seeds have beside their sequences.

use std::ops::Range;

use whitewater_target::Rejoin;

use super::Generator;
use crate::nemesis::effects::{CRASH, Impact};
use crate::nemesis::{Statement, Trigger, TriggerKind, slugs};

/// How often a style with noise has each kind of it.
const NOISE_PERCENT: u64 = 67;

impl Generator<'_> {
    pub(in crate::plan) fn background(&mut self, span_ms: Range<u64>) -> Vec<Statement> {
        let mut faults = self.at_new_steps(&span_ms);
        // The others spoil the exact states of the library's sequences, so they get only the last third.
        let span_ms = (span_ms.start + 2 * span_ms.end) / 3..span_ms.end;
        if self.mix.style.has_noise && self.chance(NOISE_PERCENT) {
            faults.extend(self.long_removal(&span_ms));
        }
        if self.mix.style.has_noise && self.chance(NOISE_PERCENT) {
            faults.extend(self.at_events(&span_ms));
        }
        faults.into_iter().map(|it| Statement { optional: true, ..it }).collect()
    }

    /// Crashes that stay armed for the rest of the run. Some steps, such as those of a log rotation,
    /// come once a minute, and no sequence can wait for them.
    fn at_new_steps(&mut self, span_ms: &Range<u64>) -> Vec<Statement> {
        let slugs: Vec<_> = CRASH.into_iter().filter(|it| self.available.has(it)).collect();
        // A server has dozens of steps. Their restarts must not take more than a tenth of the time.
        let restart_ms = self.available.cluster.timing.boot_ms + 100;
        let most = (span_ms.end.saturating_sub(span_ms.start) / 10 / restart_ms).max(2);
        let wanted = self.rng.choose(&self.mix.style.armed_crashes);
        let count = if slugs.is_empty() { 0 } else { wanted.min(most) };
        let crash = |_| {
            let at_ms = self.rng.between(span_ms.start, span_ms.start.midpoint(span_ms.end));
            let duration_ms = self.rng.between(40, 100);
            let within_ms = span_ms.end.checked_sub(at_ms + duration_ms).filter(|it| *it > 0)?;
            let trigger = Some(Trigger {
                on: TriggerKind::NewStep,
                entries: None,
                after_ms: 0,
                within_ms,
                injects_on_timeout: false,
            });
            Some(Statement {
                at_ms,
                duration_ms,
                trigger,
                ..Statement::new(self.rng.choose(&slugs), &[], &mut self.rng)
            })
        };
        (0..count).filter_map(crash).collect()
    }

    /// Five nodes become four, which can be partitioned evenly and can split votes. The member returns to
    /// snapshots and configurations that it has never seen.
    fn long_removal(&mut self, span_ms: &Range<u64>) -> Option<Statement> {
        let cluster = self.available.cluster;
        let is_possible = cluster.nodes >= 5
            && cluster.admin.rejoin == Rejoin::WithData
            && self.available.has(slugs::REMOVE);
        let duration_ms = span_ms.end.checked_sub(span_ms.start).filter(|_| is_possible)?;
        let demotes = self.available.has(slugs::DEMOTE) && self.rng.one_in(2);
        Some(Statement {
            at_ms: span_ms.start,
            duration_ms,
            ..Statement::new(
                if demotes { slugs::DEMOTE } else { slugs::REMOVE },
                &[],
                &mut self.rng,
            )
        })
    }

    /// Short faults on the node of an event, such as a vote, that a sequence happens to cause.
    pub(in crate::plan) fn at_events(&mut self, span_ms: &Range<u64>) -> Vec<Statement> {
        use TriggerKind::*;
        let (mut faults, mut at_ms) = (Vec::new(), span_ms.start);
        let events =
            [Append, Vote, Election, NewLeader, NewFile, RenamedFile, RemovedFile, SnapshotSent];
        loop {
            let impact = self.rng.choose(&[Impact::Crash, Impact::Absence]);
            let effect = self
                .effect(|it| it.impact == impact)
                .or_else(|| self.effect(|it| matches!(it.impact, Impact::Crash | Impact::Absence)));
            let Some(effect) = effect else { break };
            let (on, after_ms) = (self.rng.choose(&events), self.short_delay_ms() / 4);
            let within_ms = 1_000 + self.elections_ms(0.0, 3.0);
            let fault = Statement {
                at_ms,
                duration_ms: 40
                    + if self.rng.one_in(6) {
                        self.elections_ms(0.5, 2.5)
                    } else {
                        self.short_delay_ms()
                    },
                trigger: Some(Trigger {
                    on,
                    entries: None,
                    after_ms,
                    within_ms,
                    injects_on_timeout: true,
                }),
                at_once: effect.impact == Impact::Crash,
                optional: true,
                ..Statement::new(effect.slug, &[], &mut self.rng)
            };
            if fault.end_ms() + within_ms + after_ms > span_ms.end {
                break;
            }
            at_ms += self.rng.between(100, within_ms);
            faults.push(fault);
        }
        faults
    }
}
