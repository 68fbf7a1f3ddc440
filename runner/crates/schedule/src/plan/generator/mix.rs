//! What a seed spends its time on. This is swarm testing (Groce et al., 2012): a run
//! that uses a few features heavily reaches states that one with an even mix of all never does.

use std::collections::BTreeMap;

use whitewater_checker::recording::fault::Scope;

use crate::nemesis::FAMILIES;
use crate::plan::pools::CatalogueEntry;
use crate::rng::{Stream, stratified};

/// Where a sequence comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::plan) enum Source {
    Library,
    /// Crashes, from the library and the grid. Crash-recovery bugs need many of them, so they recur.
    Crashes,
    Mutated,
    Grid,
    /// A random walk through memberships.
    Walk,
    /// One fault of the catalogue.
    Single,
}

/// What a run spends its time on.
///
/// One draw decides all of this. With a draw for each field, nearly every seed would be extreme in one of them,
/// and hardly any run would have time for the core of the library.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Style {
    /// The shares of the time for the library, crashes, mutations, the grid and walks.
    shares: [u64; 5],
    /// How many times as likely a core sequence is as another one.
    pub(super) core_weight: u64,
    /// The choices for the number of crashes that stay armed beside the sequences.
    pub(super) armed_crashes: [u64; 2],
    /// Whether other faults may run beside the sequences too. Both kinds spoil the exact states of the library's.
    pub(super) has_noise: bool,
}

const BROAD: Style =
    Style { shares: [62, 10, 4, 22, 12], core_weight: 64, armed_crashes: [0, 4], has_noise: false };
const NEIGHBOURS: Style =
    Style { shares: [35, 5, 28, 30, 100], core_weight: 1, armed_crashes: [0, 6], has_noise: true };
const RECOVERIES: Style =
    Style { shares: [10, 5, 8, 75, 50], core_weight: 1, armed_crashes: [6, 16], has_noise: true };
const CRASHING: Style = Style {
    shares: [40, 33, 10, 15, 30],
    core_weight: 8,
    armed_crashes: [16, 40],
    has_noise: true,
};
const LEAN: Style =
    Style { shares: [38, 6, 4, 50, 20], core_weight: 8, armed_crashes: [0, 4], has_noise: false };
const LEAN_WALKS: Style = Style { shares: [38, 6, 4, 50, 400], ..LEAN };
/// Five seeds in eight have time for most of the library's core. The others specialize.
const STYLES: [Style; 8] = [BROAD, BROAD, BROAD, BROAD, BROAD, NEIGHBOURS, RECOVERIES, CRASHING];

/// Whether a lean run with this seed spends most of its time on walks, if the target supports them.
pub(in crate::plan) fn is_lean_walk(seed: u64) -> bool {
    stratified(seed, "style", &[false, true])
}

/// The faults of a seed that lets its processes live, because a restart repairs leaks and most other lasting harm. Many
/// disk faults end in one too. These are half of the seeds of the style that needs crashes least, and none of the first eight.
pub(in crate::plan) fn pools_without_kills(
    seed: u64,
    pools: &[Vec<CatalogueEntry>],
) -> Option<Vec<Vec<CatalogueEntry>>> {
    let is_gentle =
        |it: &&Vec<CatalogueEntry>| !matches!(it[0].0.scope, Scope::ProcessDown | Scope::Disk);
    let has_turn = stratified(seed, "style", &STYLES) == NEIGHBOURS
        && seed.wrapping_sub(1) / STYLES.len() as u64 % 2 == 1;
    Some(Vec::from_iter(pools.iter().filter(is_gentle).cloned()))
        .filter(|it| has_turn && !it.is_empty())
}

#[derive(Clone, Debug)]
pub(in crate::plan) struct Mix {
    /// Each source's share of the time.
    pub(in crate::plan) shares: BTreeMap<Source, u64>,
    /// The weight of a library sequence with faults of this family.
    pub(super) families: BTreeMap<&'static str, u64>,
    pub(super) style: Style,
    /// Whether the run has one catch-up after a flood of writes, which takes as much work as the rest of the run.
    pub(in crate::plan) has_flood: bool,
}

impl Mix {
    pub(super) fn from_seed(seed: u64, is_lean: bool) -> Self {
        let rng = &mut Stream::Mix.of(seed);
        let style = match is_lean {
            true if is_lean_walk(seed) => LEAN_WALKS,
            true => LEAN,
            false => stratified(seed, "style", &STYLES),
        };
        let sources =
            [Source::Library, Source::Crashes, Source::Mutated, Source::Grid, Source::Walk];
        Self {
            shares: sources.into_iter().zip(style.shares).chain([(Source::Single, 2)]).collect(),
            families: FAMILIES.iter().map(|it| (it.name, rng.choose(&[1, 2, 4]))).collect(),
            style,
            has_flood: !is_lean && stratified(seed, "flood", &[false, true]),
        }
    }
}
