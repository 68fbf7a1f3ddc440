//! Estimates when each statement of a program begins, which gives a plan its length.

use std::collections::BTreeMap;

use whitewater_checker::recording::fault::Scope;
use whitewater_history::internal::SharedSort;

use crate::nemesis::{Block, Role, Sequence, Statement, Step, find, place_in_turn};
use crate::timing::Timing;

/// The expected time after a sequence until a write and a poll show that the cluster has recovered.
const GAP_MS: u64 = 100;

/// The throughput of a fast server under a heavy load.
const WRITES_PER_MS: u64 = 3;

/// Sets each statement's expected start. Returns the expected start of the next sequence.
pub(crate) fn estimate(block: &mut Block, start_ms: u64, timing: Timing) -> u64 {
    let by_id = &mut block.faults.iter_mut().map(|it| (it.id, it)).collect();
    end_ms(&block.step, start_ms, by_id, timing) + GAP_MS
}

fn end_ms(
    step: &Step,
    start_ms: u64,
    by_id: &mut BTreeMap<u32, &mut Statement>,
    timing: Timing,
) -> u64 {
    if let Some(it) = step.statement().and_then(|id| by_id.get_mut(&id)) {
        it.at_ms = start_ms + it.after_ms;
        return it.at_ms + expected_ms(it, timing) + it.then_ms + it.rest_ms;
    }
    let start_ms = match step {
        Step::At { at_ms, .. } | Step::Sequence(Sequence { at_ms: Some(at_ms), .. }) => {
            start_ms.max(*at_ms)
        }
        _ => start_ms,
    };
    let (mut next_ms, mut beside_ms) = (start_ms, start_ms);
    for child in step.children() {
        match (step, child) {
            (_, Step::Meanwhile(_)) => _ = end_ms(child, next_ms, by_id, timing),
            (Step::Parallel(_), _) | (_, Step::At { .. }) => {
                beside_ms = beside_ms.max(end_ms(child, start_ms, by_id, timing))
            }
            _ => next_ms = end_ms(child, next_ms, by_id, timing),
        }
    }
    next_ms.max(beside_ms)
}

/// Blocks that follow each other, as the faults and the program of a plan.
#[derive(Debug, Default)]
pub struct Timeline {
    faults: Vec<Statement>,
    steps: Vec<Step>,
    /// The expected start of the next sequence.
    pub at_ms: u64,
}

impl Timeline {
    pub fn starting_at(at_ms: u64) -> Self {
        Self { at_ms, ..Self::default() }
    }

    pub(crate) fn faults(&self) -> &[Statement] {
        &self.faults
    }

    /// A block that runs beside the sequences must come last.
    pub fn push(&mut self, block: Block, timing: Timing) {
        let mut block = block.numbered_from(self.faults.len() as u32 + 1);
        let has_time = block.step.has_time();
        self.at_ms = if block.is_first_start() {
            block.faults.iter_mut().for_each(|it| it.at_ms = 0);
            self.at_ms
        } else if let Step::Sequence(Sequence { at_ms, .. }) = &mut block.step {
            // Sequences run in order, so none is expected before the last statement of the previous one.
            let due_ms = at_ms.unwrap_or(self.at_ms);
            let start_ms = due_ms.max(self.faults.last().map_or(0, |it| it.at_ms));
            // Otherwise the first statement shows the start, and moves with it.
            *at_ms = (has_time || due_ms < start_ms).then_some(due_ms);
            estimate(&mut block, start_ms, timing)
        } else {
            estimate(&mut block, 0, timing).max(self.at_ms)
        };
        block.faults.order_by_key(|it| it.at_ms);
        self.faults.extend(block.faults);
        self.steps.push(block.step);
    }

    /// All faults in time order, with those that have only a time among them, and their program.
    pub fn merged(mut self, timed: Vec<Statement>) -> (Vec<Statement>, Vec<Step>) {
        let placed = self.faults.len() as u32;
        self.faults
            .extend(timed.into_iter().zip(placed + 1..).map(|(it, id)| Statement { id, ..it }));
        place_in_turn(&mut self.faults, &mut self.steps, |it| it.id > placed);
        self.faults.order_by_key(|fault| fault.at_ms);
        crate::nemesis::renumber(&mut self.faults, &mut self.steps, 1);
        (self.faults, self.steps)
    }
}

/// How long a fault delays the next line. The estimate is low, because a sequence never starts
/// before its planned time, while those that no longer fit are simply left out.
fn expected_ms(planned: &Statement, timing: Timing) -> u64 {
    let (family, fault) = find(&planned.fault).unzip();
    let hits_leader =
        planned.roles.iter().any(|it| matches!(it, Role::Leader | Role::CurrentLeader))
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
