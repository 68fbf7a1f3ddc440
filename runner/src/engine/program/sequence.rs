//! A sequence of a program, and its place among the faults of a plan.

use whitewater_checker::recording::fault::Scope;

use crate::engine::nemesis::{Role, Statement, find};
use crate::engine::timing::Timing;

/// The expected time after a sequence until a write and a poll show that the cluster has recovered.
const GAP_MS: u64 = 100;

/// The throughput of a fast server under a heavy load.
const WRITES_PER_MS: u64 = 3;

/// Statements that begin on a healthy cluster, and share their roles.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sequence {
    /// The name under which it counts as covered.
    pub(crate) name: Option<String>,
    /// The earliest start, if it is not to follow the previous sequence at once.
    pub(crate) at_ms: Option<u64>,
    /// The statements, in the order of their stages.
    pub(crate) faults: Vec<Statement>,
}

impl From<Vec<Statement>> for Sequence {
    fn from(faults: Vec<Statement>) -> Self {
        Self { faults, ..Self::default() }
    }
}

impl Sequence {
    /// Groups each sequence with the following ones that continue on its last node.
    pub(crate) fn chains(all: &[Sequence]) -> impl Iterator<Item = &[Sequence]> {
        all.chunk_by(|_, next| next.faults[0].hits_same_node)
    }

    /// Sets each fault's expected start, from that of the sequence. Returns the expected length.
    pub(crate) fn estimate(&mut self, timing: Timing) -> u64 {
        let mut end_ms = 0;
        for stage in self.faults.chunk_by_mut(|one, next| one.stage_number() == next.stage_number())
        {
            let stage_ms = end_ms;
            for fault in stage {
                fault.at_ms = stage_ms + fault.stage_mut().after_ms;
                end_ms = end_ms
                    .max(fault.at_ms + expected_ms(fault, timing) + fault.stage_mut().wait_ms);
            }
        }
        end_ms + GAP_MS
    }
}

/// Sequences that follow each other, as the faults of a plan.
#[derive(Debug, Default)]
pub(crate) struct Timeline {
    pub(crate) faults: Vec<Statement>,
    /// The expected start of the next sequence.
    pub(crate) at_ms: u64,
    sequences: u32,
}

impl Timeline {
    pub(crate) fn starting_at(at_ms: u64) -> Self {
        Self { at_ms, ..Self::default() }
    }

    pub(crate) fn push(&mut self, mut sequence: Sequence, timing: Timing) {
        let length_ms = sequence.estimate(timing);
        sequence.faults.sort_by_key(|fault| fault.at_ms);
        // Sequences run in order, so an earlier time than that of the previous one means nothing.
        let previous_ms = self.faults.last().map_or(0, |it| it.at_ms);
        let start_ms = sequence.at_ms.unwrap_or(self.at_ms).max(previous_ms);
        self.sequences += 1;
        for mut fault in sequence.faults {
            fault.at_ms += start_ms;
            fault.stage_mut().sequence = self.sequences;
            fault.stage_mut().name.clone_from(&sequence.name);
            self.faults.push(fault);
        }
        self.at_ms = start_ms + length_ms;
    }

    /// All faults in time order, with these timed ones among them.
    pub(crate) fn merged(mut self, timed: Vec<Statement>) -> Vec<Statement> {
        self.faults.extend(timed);
        self.faults.sort_by_key(|fault| fault.at_ms);
        self.faults
    }
}

/// How long a fault delays the next stage. The estimate is low, because a sequence never starts
/// before its planned time, while those that no longer fit are simply left out.
fn expected_ms(planned: &Statement, timing: Timing) -> u64 {
    let (family, fault) = find(&planned.fault).unzip();
    let hits_leader =
        planned.roles().iter().any(|it| matches!(it, Role::Leader | Role::CurrentLeader))
            || fault.is_some_and(|it| it.victims.has_leader == Some(true));
    let election_ms = if hits_leader { timing.election_ms } else { 0 };
    let failover_ms = planned.until_failover.map_or(0, |it| {
        election_ms
            + it.after_ms
            + it.within_ms.min(u64::from(it.writes.unwrap_or(0)) / WRITES_PER_MS)
    });
    let trigger_ms =
        planned.trigger.map_or(0, |it| timing.election_ms.min(it.within_ms / 3) + it.after_ms);
    let boot_ms =
        if family.is_some_and(|it| it.scope == Scope::ProcessDown) { timing.boot_ms } else { 0 };
    trigger_ms + planned.duration_ms.max(failover_ms) + boot_ms
}
