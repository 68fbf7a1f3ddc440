//! What a seed spends its time on. This is swarm testing (Groce et al., 2012): a run that uses a few features heavily reaches
//! states that one with an even mix of all never does. So many weights are 0.

use whitewater_checker::internal::FaultCoverage;
use whitewater_checker::recording::fault::Scope;

use super::model::Repertoire;
use crate::nemesis::effects::{EFFECTS, TERMINATE};
use crate::nemesis::{Family, Statement, Targeting};
use crate::rng::{SeededRng, Stream, stratified};
use crate::workload::Load;

/// How long a step lasts before the next one begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stay {
    /// The next step follows at once.
    No,
    /// Too short for any timeout.
    Brief,
    /// On either side of an election timeout.
    Timeout,
    /// Long enough for retries and queues to reach their limits.
    Long,
    /// Until another node has acknowledged a write.
    Write,
    /// Until the log has probably been compacted.
    Snapshot,
}

#[derive(Clone, Debug)]
pub(super) struct Weights {
    /// The percentage of the time for whole sequences of the library.
    pub(super) library_percent: u64,
    /// The percentage of the walks that follow an absence or a custom fault.
    pub(super) outline_percent: u64,
    /// The percentage that follow a leader with uncommitted entries. The rest have only free steps.
    pub(super) divergence_percent: u64,
    /// The slugs of the effects, which can hit any nodes.
    pub(super) effects: Vec<(&'static str, u64)>,
    /// Those of the catalogue's other faults, which select their own nodes.
    pub(super) shorthands: Vec<(&'static str, u64)>,
    pub(super) stays: [(Stay, u64); 6],
    pub(super) loads: [(Load, u64); 4],
    /// The percentage of the walks during which a crash waits for a durability step that is new to the run.
    pub(super) armed_percent: u64,
    /// How many more waits for a snapshot get a flood of writes. One takes as much work as the rest of a run.
    pub(super) floods: u32,
}

/// The weight of an effect if it is the only one of a family with the weight 1.
const UNIT: u64 = 360;

impl Weights {
    /// The families that a user has `selected` get equal shares.
    pub(super) fn new(
        seed: u64,
        repertoire: &Repertoire<'_>,
        are_selected: bool,
        covered: &FaultCoverage,
    ) -> Self {
        let (rng, is_lean) = (&mut Stream::Mix.of(seed), repertoire.cluster.is_lean);
        let (mut effects, mut shorthands) = (Vec::new(), Vec::new());
        for family in &repertoire.families {
            let factor = stratified(seed, family.name, &[0, 1, 2, 2, 4]);
            let weight = if are_selected { UNIT } else { UNIT * usual_weight(family) * factor };
            let (own, others) = slugs_of(family, repertoire);
            effects.extend(shares(own, weight, rng));
            shorthands.extend(others.into_iter().map(|it| (it, weight)));
        }
        if effects.iter().all(|it| it.1 == 0) {
            effects.iter_mut().for_each(|it| it.1 = 1);
        }
        // Only a full run can afford to find out whether the server needs a flood.
        let has_snapshots = covered.reached("snapshot").count() > 0;
        let may_flood = covered.cheap_snapshots == 0 && (has_snapshots || !is_lean);
        let floods = may_flood && stratified(seed, "flood", &[false, true]);
        // A campaign that has had most of the library has little to gain from it.
        let tried = covered.sequences.keys().filter(|it| covered.aimed.contains_key(*it)).count();
        let divisor = if 2 * tried > covered.sequences.len() { 2 } else { 1 };
        let library: &[_] = if is_lean { &[10, 25] } else { &[70, 70, 50, 30] };
        let mut vary = |weight: u64| weight * rng.choose(&[1, 1, 3]);
        Self {
            library_percent: stratified(seed, "library", library) / divisor,
            // An outline has no place for some families.
            outline_percent: if are_selected {
                25
            } else {
                stratified(seed, "outline", &[40, 70, 85])
            },
            divergence_percent: stratified(seed, "divergence", &[15, 15, 30]),
            effects,
            shorthands,
            stays: [
                (Stay::No, 8),
                (Stay::Brief, 16),
                (Stay::Timeout, 8),
                (Stay::Long, 1),
                (Stay::Write, 10),
                (Stay::Snapshot, 10),
            ]
            .map(|(it, weight)| (it, vary(weight))),
            loads: [(Load::Usual, 4), (Load::Stopped, 3), (Load::ReadOnly, 1), (Load::Heavy, 1)]
                .map(|(it, weight)| (it, vary(weight))),
            armed_percent: stratified(seed, "armed", &[0, 30, 100]),
            floods: floods.into(),
        }
    }
}

/// Most known bugs have needed a crash, a partition or a membership change.
fn usual_weight(family: &Family) -> u64 {
    match family.scope {
        Scope::LinksCut | Scope::Members => 5,
        Scope::ProcessDown if !family.damages_data() => 3,
        Scope::ProcessDown => 2,
        Scope::LinksDegraded | Scope::Other => 2,
        _ => 1,
    }
}

/// The usable effects of a family, and its other faults.
fn slugs_of(
    family: &Family,
    repertoire: &Repertoire<'_>,
) -> (Vec<&'static str>, Vec<&'static str>) {
    let aim = if repertoire.cluster.reports_leader { Targeting::ByRole } else { Targeting::Random };
    let is_effect = |slug: &&str| EFFECTS.iter().any(|it| it.slug == *slug);
    let faults = family.faults.iter().filter(|it| is_effect(&it.slug) || it.victims.aim == aim);
    let is_usable = |slug: &&str| {
        let fault = Statement { fault: (*slug).into(), ..Statement::default() };
        repertoire.unusable_reason(&fault).is_none()
    };
    faults.map(|it| it.slug).filter(is_usable).partition(is_effect)
}

/// Divides a family's weight among its effects.
fn shares(slugs: Vec<&'static str>, weight: u64, rng: &mut SeededRng) -> Vec<(&'static str, u64)> {
    // A kill reaches many more states than an orderly stop.
    let mut draw = |slug: &&str| rng.choose(&[0, 1, 1, 3]) * if *slug == TERMINATE { 1 } else { 4 };
    let mut parts = Vec::from_iter(slugs.iter().map(&mut draw));
    if let Some(first) = parts.iter().all(|it| *it == 0).then(|| parts.first_mut()).flatten() {
        *first = 1;
    }
    let sum: u64 = parts.iter().sum();
    slugs.into_iter().zip(parts).map(|(slug, part)| (slug, weight * part / sum)).collect()
}

/// One of the items, in proportion to its weight. `None` if all weights are 0.
pub(super) fn draw<T: Clone>(rng: &mut SeededRng, items: &[(T, u64)]) -> Option<T> {
    rng.weighted(items.iter().map(|it| it.1)).map(|at| items[at].0.clone())
}
