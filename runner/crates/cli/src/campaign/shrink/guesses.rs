//! Guesses small failing plans from what the failed run has recorded.
//!
//! Most violations follow from the sequence during which they appear, or from the last fault on their node. One
//! short run tests such a guess, where delta debugging would begin with runs of half the plan.

use std::ops::Range;

use whitewater_checker::internal::health::HEALTH;
use whitewater_checker::internal::{CrashPoint, MILLISECOND, StoredFault, is_covered};
use whitewater_checker::run::ranking::{full_signature, ranked};
use whitewater_checker::store::run_folder::RunRecord;
use whitewater_history::internal::SharedSort;
use whitewater_schedule::nemesis::{Block, Statement, Step, Trigger, TriggerKind};
use whitewater_schedule::plan::Plan;
use whitewater_schedule::workload::Load;

use super::edits::{LEAD_MS, TAIL_MS, end_ms, fitted, pack, positions, units, without};

/// An outage is dated from the last success, which can be this long before the fault that caused it.
const OUTAGE_DELAY_MS: u64 = 1_000;
/// A longer time without faults, in which a log grows and is compacted.
const LONG_MARGIN_MS: u64 = 4_000;
/// The shortest wait for a named step.
const STEP_WAIT_MS: u64 = 5_000;
/// The number of sequences, and of faults, that are each tried alone.
const ALONE_MAX: usize = 8;

/// What a run shows about the cause of its violation. Times count from the start of the fault phase.
#[derive(Clone, Debug, Default)]
pub(super) struct Clues {
    /// The faults that began before the violation, in that order. Later ones cannot have caused it.
    pub(super) injected: Vec<Injected>,
    pub(super) violation_ms: Option<u64>,
    /// The node that misbehaved.
    pub(super) node: Option<String>,
    /// Whether only an examination can show it.
    pub(super) needs_examination: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Injected {
    /// Its id in the plan.
    pub(super) id: u32,
    pub(super) span_ms: Range<u64>,
    pub(super) nodes: Vec<String>,
    pub(super) step: Option<CrashPoint>,
}

#[derive(Clone, Debug)]
pub(super) struct Guess {
    pub(super) plan: Plan,
    /// Roughly the chance that it fails with some seed.
    pub(super) worth: f64,
}

impl Clues {
    pub(super) fn new(record: &RunRecord, faults: &[StoredFault], signature: &str) -> Self {
        let phase = record.phases.iter().find(|(name, _)| name == "faults");
        let origin_ns = phase.map_or(record.origin_ns, |it| it.1);
        let ms = |at_ns: u64| at_ns.saturating_sub(origin_ns) / MILLISECOND;
        // Later findings may only be effects of the damage that the first one shows.
        let same = ranked(&record.analysis)
            .into_iter()
            .filter(|it| is_covered(signature, &full_signature(*it)));
        let finding = same.map(|it| it.1).min_by_key(|it| it.at_ns.unwrap_or(u64::MAX));
        let violation_ms =
            finding.and_then(|it| Some(ms(it.at_ns?) + it.until_ns.map_or(0, |_| OUTAGE_DELAY_MS)));
        let node = finding.filter(|it| it.until_ns.is_none()).and_then(|it| {
            let witness = it.witness.as_ref();
            let blocked = witness.and_then(|it| {
                it.operations.iter().find(|one| Some(&one.label) == it.blocked.as_ref())
            });
            blocked.and_then(|it| it.node.clone()).or(it.nodes.first().cloned())
        });
        let injected = |fault: &StoredFault| {
            let start_ms = fault
                .started_at_ns
                .map(ms)
                .filter(|it| violation_ms.is_none_or(|end| *it <= end))?;
            let span_ms = start_ms..fault.healed_at_ns.map_or(start_ms, ms);
            Some(Injected {
                id: fault.planned_id(),
                span_ms,
                nodes: fault.nodes.clone(),
                step: fault.step.clone(),
            })
        };
        let mut injected: Vec<_> = faults.iter().filter_map(injected).collect();
        injected.order_by_key(|it| it.span_ms.start);
        Self { injected, violation_ms, node, needs_examination: is_covered(HEALTH, signature) }
    }

    fn of(&self, fault: &Statement) -> Option<&Injected> {
        self.injected.iter().rfind(|it| it.id == fault.id)
    }

    fn has_hit_node(&self, fault: &Statement) -> bool {
        self.node
            .as_ref()
            .is_none_or(|node| self.of(fault).is_some_and(|it| it.nodes.contains(node)))
    }
}

pub(super) fn guesses(plan: &Plan, clues: &Clues) -> Vec<Guess> {
    let program = &plan.program;
    let executed = as_executed(&plan.faults, program, clues);
    let mut all = Vec::new();
    let mut add = |mut faults: Vec<Statement>, program: &[Step], worth: f64| {
        for (lead_ms, tail_ms, worth) in
            [(LEAD_MS, TAIL_MS, worth), (LONG_MARGIN_MS, LONG_MARGIN_MS / 2, worth / 2.0)]
        {
            pack(&mut faults, program, lead_ms);
            let time_ms = end_ms(&faults).unwrap_or(3 * lead_ms) + tail_ms;
            all.push(Guess {
                plan: Plan {
                    faults: faults.clone(),
                    program: program.to_vec(),
                    time_ms,
                    // It would take longer than a short plan.
                    is_examined: plan.is_examined && clues.needs_examination,
                    ..plan.clone()
                },
                worth,
            });
        }
    };
    add(Vec::new(), &[], if executed.is_empty() { 1.0 } else { 0.2 });
    let chains = chains(&executed, program);
    for (age, ids) in chains.iter().rev().take(ALONE_MAX).enumerate() {
        let own = without(&executed, program, |it| !ids.contains(&it.id));
        let fit = if own.iter().any(|it| clues.has_hit_node(it)) { 1.0 } else { 0.5 };
        let worth = fit / (age + 1) as f64;
        add(own, program, worth);
    }
    let mut suspects: Vec<_> =
        executed.iter().filter(|it| clues.has_hit_node(it) && !it.is_wait()).collect();
    suspects.order_by_key(|it| clues.of(it).map(|it| it.span_ms.start));
    for (age, fault) in suspects.into_iter().rev().take(ALONE_MAX).enumerate() {
        let Block { faults, step } =
            Block::single(alone(&executed, program, fault, clues).remove(0));
        add(faults, &[step], 0.6 / (age + 1).pow(2) as f64);
    }
    for count in
        std::iter::successors(Some(2), |it| Some(2 * it)).take_while(|it| it / 2 < chains.len())
    {
        let first = chains[chains.len().saturating_sub(count)][0];
        let from_ms = executed.iter().find(|it| it.id == first).map_or(0, |it| it.at_ms);
        add(without(&executed, program, |it| it.at_ms < from_ms), program, 0.7);
    }
    all.push(Guess { plan: prefix(plan, clues), worth: 1.0 });
    let fit = |it: Guess| {
        Some(Guess { plan: fitted(it.plan), ..it }).filter(|it| it.plan.validate().is_ok())
    };
    all.into_iter().filter_map(fit).collect()
}

/// The plan up to the violation, and otherwise unchanged. It is the closest to the failed run.
fn prefix(plan: &Plan, clues: &Clues) -> Plan {
    let (program, positions) = (&plan.program, positions(&plan.program));
    let sequence_of = |it: &Statement| positions.get(&it.id).map(|it| it.0);
    let begun = || plan.faults.iter().filter(|it| clues.of(it).is_some());
    let (sequence, at_ms) =
        (begun().filter_map(sequence_of).max(), begun().map(|it| it.at_ms).max());
    let is_later = |it: &Statement| match sequence_of(it) {
        Some(own) => Some(own) > sequence,
        None => Some(it.at_ms) > at_ms,
    };
    let time_ms =
        clues.violation_ms.map_or(plan.time_ms, |it| plan.time_ms.min(it + OUTAGE_DELAY_MS));
    Plan { faults: without(&plan.faults, program, is_later), time_ms, ..plan.clone() }
}

/// The faults that were injected, with the times and the durability steps that they had. Sequences run later
/// than planned, and the step that a fault chooses depends on all the faults before it.
fn as_executed(faults: &[Statement], program: &[Step], clues: &Clues) -> Vec<Statement> {
    let mut all = Vec::new();
    for unit in units(faults, program) {
        let Some(mut at_ms) = unit.iter().find_map(|it| Some(clues.of(it)?.span_ms.start)) else {
            continue;
        };
        let unit: Vec<_> = unit.into_iter().cloned().collect();
        // Waits are not recorded.
        let mut kept = without(&unit, program, |it| !it.is_wait() && clues.of(it).is_none());
        let is_cut_short = kept.last().map(|it| it.id) != unit.last().map(|it| it.id);
        for fault in &mut kept {
            at_ms = clues.of(fault).map_or(at_ms, |it| it.span_ms.start.max(at_ms));
            fault.at_ms = at_ms;
            name_step(fault, clues.of(fault).and_then(|it| it.step.as_ref()));
        }
        // The statement that would have ended the last fault is gone.
        if let Some(last) = kept.last_mut().filter(|it| is_cut_short && it.is_started) {
            last.duration_ms = last.duration_ms.max(clues.of(last).map_or(0, lasted_ms));
        }
        all.extend(kept);
    }
    all.order_by_key(|it| it.at_ms);
    all
}

fn lasted_ms(fault: &Injected) -> u64 {
    fault.span_ms.end.saturating_sub(fault.span_ms.start)
}

fn name_step(fault: &mut Statement, point: Option<&CrashPoint>) {
    // A program could not name such a file.
    let point = point.filter(|it| {
        !it.step.file.is_empty()
            && !it.step.file.contains(|it: char| it.is_whitespace() || it == '#')
    });
    // Any sync will do for a fault that waits for one, and it comes sooner.
    if let Some(trigger) =
        fault.trigger.as_mut().filter(|it| point.is_some() && it.on != TriggerKind::Sync)
    {
        *trigger = Trigger {
            on: TriggerKind::Step,
            within_ms: trigger.within_ms.max(STEP_WAIT_MS),
            ..*trigger
        };
        fault.step = point.cloned();
    }
}

/// The ids of each sequence together with those that continue on its last node.
fn chains(faults: &[Statement], program: &[Step]) -> Vec<Vec<u32>> {
    let units = units(faults, program);
    let chains = units.chunk_by(|_, next| next[0].hits_same_node);
    chains.map(|it| it.iter().flatten().map(|it| it.id).collect()).collect()
}

/// One fault as a sequence of its own.
fn alone(
    executed: &[Statement],
    program: &[Step],
    fault: &Statement,
    clues: &Clues,
) -> Vec<Statement> {
    let mut faults = without(executed, program, |it| it.id != fault.id);
    for it in &mut faults {
        // Other faults gave it its length and its event.
        if std::mem::take(&mut it.is_started) {
            it.duration_ms = it.duration_ms.max(clues.of(fault).map_or(0, lasted_ms));
        }
        let is_file_event = |on| {
            matches!(on, TriggerKind::NewFile | TriggerKind::RenamedFile | TriggerKind::RemovedFile)
        };
        it.trigger.take_if(|it| !it.on.is_step() && !is_file_event(it.on));
        if let Some(trigger) = &mut it.trigger {
            trigger.injects_on_timeout = true;
            // Rare steps belong to snapshots and new log segments.
            it.load = Some(Load::Heavy);
        }
        it.hits_same_node = false;
    }
    faults
}
