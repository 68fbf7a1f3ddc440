//! The edits that make a plan smaller: fewer faults, simpler statements, less data and plainer settings.
//!
//! Faults keep the ids that they had in the original run, so that an edit has the same name on every plan.

use std::collections::{BTreeMap, BTreeSet};

use whitewater_checker::recording::target::BUNDLED;
use whitewater_history::analysis::Witness;
use whitewater_history::internal::SharedSort;
use whitewater_schedule::nemesis::{Block, Statement, Step, WAIT, effects, find, slugs};
use whitewater_schedule::plan::Plan;
use whitewater_schedule::workload::Load;
use whitewater_schedule::workload::catalogue::specs;
use whitewater_target::choices::{SNAPSHOT_ENTRIES, VALUE_BYTES, number};

/// The start of the first fault in generated plans.
pub(super) const LEAD_MS: u64 = 400;
/// How long the fault phase continues after the last fault. The clients go on during the recovery too.
pub(super) const TAIL_MS: u64 = 500;
/// The longest gap between two faults: enough for an election and a few operations.
const GAP_MS: u64 = 1_200;
/// The shortest fault that halving leaves: one or two heartbeats.
const DURATION_MIN_MS: u64 = 100;
/// A snapshot interval that no short run reaches.
const NO_SNAPSHOTS: u64 = 100_000;
/// The largest value that still counts as small.
const SMALL_VALUE_BYTES: u64 = 100;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Edit {
    /// If `closes_gaps` is set, the later faults move into the freed time.
    Remove {
        ids: Vec<u32>,
        closes_gaps: bool,
    },
    /// Replaces a statement by a wait of the same length, for the faults that are active meanwhile.
    Mute(u32),
    Simplify(u32, Clause),
    /// Removes the fault-free time, or half of it.
    Shorten {
        is_halved: bool,
    },
    Nodes(u32),
    Clients(u32),
    Keys(u32),
    /// Returns to the default of these choices.
    Plain(Vec<String>),
    SmallValues,
    NoLatency,
    NoExamination,
    NoPoison,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Clause {
    Load,
    Burst,
    Trigger,
    UntilWrite,
    Pauses,
    /// A kill instead of a power loss.
    Power,
    /// Half the duration.
    Duration,
}

impl Edit {
    /// Every edit of a plan, each with its worth: roughly the chance that it works, times the progress if it does.
    pub(super) fn all(plan: &Plan) -> Vec<(Edit, f64)> {
        use Clause::*;
        let mut all = removals(plan);
        all.push((Edit::NoExamination, 0.3));
        all.extend([false, true].map(|is_halved| (Edit::Shorten { is_halved }, 0.15)));
        let names = || plan.choices.keys().cloned();
        all.push((Edit::Plain(names().collect()), 0.15));
        // An even number of nodes tolerates no more failures than the odd number below it.
        all.extend((3..plan.nodes).step_by(2).map(|nodes| (Edit::Nodes(nodes), 0.15)));
        let settings = names().map(|name| Edit::Plain(vec![name]));
        all.extend(
            settings
                .chain([Edit::SmallValues, Edit::NoLatency, Edit::NoPoison])
                .map(|it| (it, 0.1)),
        );
        for id in plan.faults.iter().map(|it| it.id) {
            let clauses = [Load, Burst, Trigger, UntilWrite, Pauses, Power];
            all.extend(clauses.map(|it| (Edit::Simplify(id, it), 0.08)));
            all.push((Edit::Simplify(id, Duration), 0.03));
        }
        // A bug shows less often with fewer clients, which would make the other edits miss.
        all.extend(fewer(plan.workload.clients).map(|it| (Edit::Clients(it), 0.04)));
        all.extend(fewer(plan.workload.keys).map(|it| (Edit::Keys(it), 0.04)));
        all
    }

    pub(super) fn removes_faults(&self) -> bool {
        matches!(self, Edit::Remove { .. } | Edit::Mute(_))
    }

    /// Returns `None` if the edit changes nothing, or leaves an invalid plan.
    pub(super) fn apply(&self, plan: &Plan) -> Option<Plan> {
        let (mut new, (lead_ms, tail_ms)) = (plan.clone(), margins_ms(plan));
        match self {
            Edit::Remove { ids, closes_gaps } => {
                new.faults = without(&plan.faults, &plan.program, |it| ids.contains(&it.id));
                if *closes_gaps {
                    pack(&mut new.faults, &plan.program, lead_ms);
                }
                new.time_ms = end_ms(&new.faults).unwrap_or(plan.time_ms - tail_ms) + tail_ms;
            }
            Edit::Mute(id) => mute(&mut new.faults, &plan.program, *id)?,
            Edit::Simplify(id, clause) => {
                clause.simplify(new.faults.iter_mut().find(|it| it.id == *id)?)
            }
            Edit::Shorten { is_halved } => {
                let shorter =
                    |ms: u64, least| if *is_halved { ms / 2 } else { 0 }.max(least).min(ms);
                pack(&mut new.faults, &plan.program, shorter(lead_ms, LEAD_MS));
                new.time_ms = end_ms(&new.faults).unwrap_or(0) + shorter(tail_ms, TAIL_MS);
            }
            Edit::Nodes(nodes) => {
                let target = plan.target.as_ref().map_or(BUNDLED, |target| target.name.as_str());
                let usual = plan.bounds.and(whitewater_target::promises(target, *nodes));
                new.bounds = usual.map(|usual| plan.adjust_bounds(usual)).or(plan.bounds);
                new.nodes = *nodes;
            }
            Edit::Clients(clients) => new.workload.clients = *clients,
            Edit::Keys(keys) => new.workload.keys = *keys,
            Edit::Plain(names) => {
                new.choices.retain(|name, _| !names.contains(name));
                // Without this choice, the seed would draw another interval.
                if plan.choices.contains_key(SNAPSHOT_ENTRIES) {
                    new.choices.entry(SNAPSHOT_ENTRIES.into()).or_insert(NO_SNAPSHOTS.to_string());
                }
            }
            Edit::SmallValues => {
                let bytes = number(&plan.choices, VALUE_BYTES)?.min(SMALL_VALUE_BYTES);
                new.choices.insert(VALUE_BYTES.into(), bytes.to_string());
            }
            Edit::NoLatency => new.latency = Default::default(),
            Edit::NoPoison => new.poisons_memory = false,
            Edit::NoExamination => new.is_examined = false,
        }
        (new != *plan).then(|| fitted(new)).filter(|it| it.validate().is_ok())
    }
}

impl Clause {
    fn simplify(self, fault: &mut Statement) {
        match self {
            Clause::Load => fault.load = None,
            Clause::Burst => fault.burst = false,
            Clause::Trigger => (fault.trigger, fault.step) = (None, None),
            Clause::UntilWrite => fault.until_failover = None,
            Clause::Pauses => (fault.after_ms, fault.then_ms, fault.rest_ms) = (0, 0, 0),
            Clause::Power if fault.fault == effects::POWER_LOSS => {
                fault.fault = slugs::PLAIN_KILL.into()
            }
            Clause::Duration if fault.duration_ms >= 2 * DURATION_MIN_MS => fault.duration_ms /= 2,
            _ => {}
        }
    }
}

/// Removes all sequences, their halves, their quarters and so on, as in delta debugging (Zeller and Hildebrandt,
/// 2002), and then single statements.
fn removals(plan: &Plan) -> Vec<(Edit, f64)> {
    let units: Vec<Vec<u32>> = units(&plan.faults, &plan.program)
        .iter()
        .map(|it| it.iter().map(|it| it.id).collect())
        .collect();
    let sizes =
        std::iter::successors(Some(units.len().max(1)), |it| (*it > 1).then(|| it.div_ceil(2)));
    let mut sets: BTreeSet<Vec<u32>> =
        sizes.flat_map(|size| units.chunks(size).map(<[_]>::concat)).collect();
    sets.extend(plan.faults.iter().map(|it| vec![it.id]));
    // The waits between the faults of a long sequence outlast most of those faults.
    let waits = Vec::from_iter(plan.faults.iter().filter(|it| it.is_wait()).map(|it| it.id));
    sets.extend(Some(waits).filter(|it| it.len() > 1));
    let mut all = Vec::new();
    for ids in sets {
        let share = ids.len() as f64 / plan.faults.len() as f64;
        // Few bugs need no fault at all.
        let worth = if share < 1.0 { (2.0 * share).min(1.0) } else { 0.4 };
        all.extend((ids.len() == 1).then(|| (Edit::Mute(ids[0]), worth / 2.0)));
        all.push((Edit::Remove { ids: ids.clone(), closes_gaps: false }, worth / 4.0));
        all.push((Edit::Remove { ids, closes_gaps: true }, worth));
    }
    all
}

/// The smaller counts to try: one, a quarter, and a half.
fn fewer(count: u32) -> impl Iterator<Item = u32> {
    BTreeSet::from([1, count / 4, count / 2]).into_iter().filter(move |it| (1..count).contains(it))
}

/// For each statement of a program: the number of its outermost block, and its place in that.
pub(super) fn positions(program: &[Step]) -> BTreeMap<u32, (usize, usize)> {
    let blocks = program.iter().enumerate();
    blocks
        .flat_map(|(block, step)| step.ids().zip(0..).map(move |(id, at)| (id, (block, at))))
        .collect()
}

/// The sequences and the faults outside them, in the order in which they begin.
pub(super) fn units<'a>(faults: &'a [Statement], program: &[Step]) -> Vec<Vec<&'a Statement>> {
    let positions = positions(program);
    let (mut units, mut places) = (Vec::<Vec<_>>::new(), BTreeMap::new());
    for fault in faults {
        let at = positions
            .get(&fault.id)
            .map_or(units.len(), |it| *places.entry(it.0).or_insert(units.len()));
        units.resize_with(units.len().max(at + 1), Vec::new);
        units[at].push(fault);
    }
    units
}

/// Removes faults. The other statements of their sequences keep their load and their node.
pub(super) fn without(
    faults: &[Statement],
    program: &[Step],
    is_removed: impl Fn(&Statement) -> bool,
) -> Vec<Statement> {
    let (mut kept, positions) = (Vec::new(), positions(program));
    for mut unit in units(faults, program) {
        if !unit.iter().any(|it| is_removed(it)) {
            kept.extend(unit.into_iter().cloned());
            continue;
        }
        let place = |it: &Statement| positions.get(&it.id);
        unit.order_by_key(|it| place(it));
        let (mut previous, mut is_same_node) = (Load::Usual, unit[0].hits_same_node);
        for mut fault in unit.iter().filter(|it| !is_removed(it)).map(|it| (*it).clone()) {
            let earlier = unit.iter().filter(|it| place(it) <= place(&fault));
            let load = earlier.filter_map(|it| it.load).next_back().unwrap_or_default();
            fault.load = (std::mem::replace(&mut previous, load) != load).then_some(load);
            fault.hits_same_node |= std::mem::take(&mut is_same_node);
            kept.push(fault);
        }
    }
    kept.order_by_key(|it| it.at_ms);
    kept
}

/// Returns `None` if no other fault depends on the length of this one.
fn mute(faults: &mut [Statement], program: &[Step], id: u32) -> Option<()> {
    let at = faults.iter().position(|it| it.id == id && !it.is_wait())?;
    let own = faults[at].clone();
    let block = program.iter().find(|it| it.ids().any(|it| it == id))?;
    let has_passed =
        |step: Step| block.walk().take_while(|it| **it != Step::Do(id)).any(|it| *it == step);
    faults.iter().find(|it| {
        it.is_started && has_passed(Step::Do(it.id)) && !has_passed(Step::Stop(it.id))
    })?;
    faults[at] = Statement {
        fault: WAIT.into(),
        trigger: own.trigger.filter(|it| !it.on.is_step()),
        step: None,
        name: None,
        by_ms: None,
        burst: false,
        at_once: false,
        is_started: false,
        ..own
    };
    Some(())
}

pub(super) fn end_ms(faults: &[Statement]) -> Option<u64> {
    faults.iter().map(Statement::end_ms).max()
}

/// The fault-free time before the first fault and after the last.
fn margins_ms(plan: &Plan) -> (u64, u64) {
    let lead_ms = plan.faults.first().map_or(0, |it| it.at_ms);
    (lead_ms, plan.time_ms.saturating_sub(end_ms(&plan.faults).unwrap_or(0)))
}

/// Moves the first fault to `lead_ms`, and shortens long gaps. Faults that overlap keep their distance.
pub(super) fn pack(faults: &mut [Statement], program: &[Step], lead_ms: u64) {
    // An `at` would stay behind.
    if Block::all(&*faults, program).iter().any(|it| it.step.has_time()) {
        return;
    }
    let mut shifts = BTreeMap::new();
    // The shift of the current group of faults, and its end before the shift.
    let mut group: Option<(i64, u64)> = None;
    for unit in units(faults, program) {
        let start_ms = unit[0].at_ms;
        let (shift_ms, free_ms) = group.unwrap_or((lead_ms as i64 - start_ms as i64, start_ms));
        let shift_ms = shift_ms - start_ms.saturating_sub(free_ms + GAP_MS) as i64;
        group = Some((shift_ms, unit.iter().map(|it| it.end_ms()).fold(free_ms, u64::max)));
        shifts.extend(unit.iter().map(|it| (it.id, shift_ms)));
    }
    faults.iter_mut().for_each(|it| it.at_ms = it.at_ms.saturating_add_signed(shifts[&it.id]));
}

/// Recomputes a plan's fault families and requirements, so that a correct server passes it, but only if its
/// faults have had an effect.
pub(super) fn fitted(mut plan: Plan) -> Plan {
    let families = plan.faults.iter().filter_map(|fault| Some(find(&fault.fault)?.0.name));
    let families = BTreeSet::from_iter(families).into_iter().map(str::to_owned).collect();
    plan.covered.sequences.clear();
    let ids = BTreeSet::from_iter(plan.faults.iter().map(|it| it.id));
    // The rest of a sequence may not reach the state that its name stands for.
    for step in plan.program.iter_mut().filter(|it| it.ids().any(|id| !ids.contains(&id))) {
        step.as_sequence_mut().into_iter().for_each(|it| it.name = None);
    }
    plan.prune_program();
    Plan { families, extras: Vec::new(), objectives: Vec::new(), ..plan }
        .with_attainable_requirements()
        .with_short_edges()
}

/// Reduces a plan to the clients and keys that appear in a witness. A client's behavior depends on
/// its number, so all clients up to the highest one are kept.
pub(crate) fn from_witness(plan: &Plan, witness: &Witness) -> Plan {
    let clients = u64::from(plan.workload.clients.max(1));
    let processes = clients + u64::from(plan.workload.probing.extra_clients());
    let last = witness.operations.iter().map(|operation| operation.process % processes).max();
    let mut smaller = plan.clone();
    // Leader readers and burst clients are numbered after the others.
    smaller.workload.clients = last.map_or(clients, |last| (last + 1).min(clients)) as u32;
    // Keys are checked independently, so a witness has only one. Keep one key for each workload.
    smaller.workload.keys = specs(&plan.workload.name).len() as u32;
    Plan { extras: plan.extras.clone(), ..fitted(smaller) }.with_attainable_requirements()
}
