//! Generates the timed faults that some seeds have beside their sequences.

use std::ops::Range;

use whitewater_target::Rejoin;

use super::Generator;
use crate::engine::nemesis::effects::Impact;
use crate::engine::nemesis::{PlannedFault, TriggerKind, slugs};

/// One seed in this many has each kind of background fault.
const ONCE_IN: u64 = 4;

impl Generator<'_> {
    /// They would spoil the exact states of the library's sequences, so `span_ms` is only a part of the run.
    pub(in crate::engine::plan) fn background(&mut self, span_ms: Range<u64>) -> Vec<PlannedFault> {
        let mut faults = Vec::new();
        if self.rng.one_in(ONCE_IN) {
            faults.extend(self.long_removal(&span_ms));
        }
        if self.rng.one_in(ONCE_IN) {
            faults.extend(self.at_events(&span_ms));
        }
        faults.into_iter().map(|it| PlannedFault { stage: None, optional: true, ..it }).collect()
    }

    /// Five nodes become four, which can be partitioned evenly and can split votes. The member returns to
    /// snapshots and configurations that it has never seen.
    fn long_removal(&mut self, span_ms: &Range<u64>) -> Option<PlannedFault> {
        let cluster = self.available.cluster;
        let is_possible = cluster.nodes >= 5
            && cluster.admin.rejoin == Rejoin::WithData
            && self.available.has(slugs::REMOVE);
        let duration_ms = span_ms.end.checked_sub(span_ms.start).filter(|_| is_possible)?;
        Some(PlannedFault {
            at_ms: span_ms.start,
            duration_ms,
            ..PlannedFault::staged(slugs::REMOVE, &[], &mut self.rng)
        })
    }

    /// Short faults on the node of an event, such as a vote, that a sequence happens to cause.
    fn at_events(&mut self, span_ms: &Range<u64>) -> Vec<PlannedFault> {
        use TriggerKind::*;
        let (mut faults, mut at_ms) = (Vec::new(), span_ms.start);
        while let Some(mut fault) = self.statement(&[Impact::Crash, Impact::Absence], 0) {
            let within_ms = 1_000 + self.elections_ms(0.0, 3.0);
            self.add_trigger(
                &mut fault,
                &[
                    Append,
                    Vote,
                    Election,
                    NewLeader,
                    NewFile,
                    RenamedFile,
                    RemovedFile,
                    SnapshotSent,
                ],
                within_ms,
            );
            let fault = PlannedFault { at_ms, stage: None, until_failover: None, ..fault };
            if fault.end_ms() > span_ms.end {
                break;
            }
            at_ms += self.rng.between(100, within_ms);
            faults.push(fault);
        }
        faults
    }
}
