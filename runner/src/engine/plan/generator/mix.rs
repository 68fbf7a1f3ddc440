//! The features that a seed enables, and their weights. This is swarm testing (Groce et al., 2012): a run
//! that uses a few features heavily reaches states that one with an even mix of all never does.

use std::collections::BTreeMap;

use crate::engine::nemesis::effects::{EFFECTS, Impact, NamedEffect};
use crate::engine::nemesis::{FAMILIES, Role};
use crate::engine::rng::{SeededRng, Stream, stratified};
use crate::engine::workload::Load;

/// Each is a largest minority, so the rest is a bare majority.
pub(super) const MINORITIES: [&[Role]; 3] =
    [&[Role::Minority], &[Role::Leader, Role::Others], &[Role::Chosen, Role::Others]];
const VICTIMS: [&[Role]; 11] = [
    &[Role::Leader],
    &[Role::CurrentLeader],
    &[Role::Chosen],
    &[Role::Previous],
    MINORITIES[0],
    MINORITIES[1],
    MINORITIES[2],
    &[Role::Leader, Role::Chosen],
    &[Role::Leader, Role::Minority],
    &[Role::Followers],
    &[Role::All],
];

/// Where a sequence comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::engine::plan) enum Source {
    Library,
    /// The library's crashes. Crash-recovery bugs need many of them, so they recur.
    Crashes,
    Mutated,
    Composed,
    /// One fault of the catalogue.
    Single,
}

/// What a run spends its time on.
///
/// One draw decides all of this. With a draw for each field, nearly every seed would be extreme in one of them,
/// and hardly any run would have time for the core of the library.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Style {
    /// The percentages of the time for the library, its crashes, mutations and composed sequences.
    shares: [u64; 4],
    /// How many times as likely a core sequence is as another one.
    pub(super) core_weight: u64,
    /// The choices for the number of crashes that stay armed beside the sequences.
    pub(super) armed_crashes: [u64; 2],
    /// Whether other faults may run beside the sequences too. Both kinds spoil the exact states of the library's.
    pub(super) has_noise: bool,
}

const BROAD: Style =
    Style { shares: [68, 8, 8, 14], core_weight: 64, armed_crashes: [0, 4], has_noise: false };
const NEIGHBOURS: Style =
    Style { shares: [35, 5, 48, 10], core_weight: 1, armed_crashes: [0, 6], has_noise: true };
const RANDOM: Style =
    Style { shares: [10, 5, 8, 75], core_weight: 1, armed_crashes: [6, 16], has_noise: true };
const CRASHING: Style =
    Style { shares: [40, 33, 10, 15], core_weight: 8, armed_crashes: [16, 40], has_noise: true };
const STYLES: [Style; 8] = [BROAD, BROAD, BROAD, BROAD, BROAD, NEIGHBOURS, RANDOM, CRASHING];

/// The state that a composed sequence brings about before its next fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Occasion {
    /// Whatever the earlier statements have left.
    Any,
    Election,
    CatchUp,
    /// The same after so many writes that even a server with its own settings has compacted its log.
    LongCatchUp,
    Boot,
    /// An admin request is in progress.
    Request,
}

/// How a sequence makes the damage of its faults visible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    Heal,
    Takeover,
    /// Only a bare majority is healed, and has to make progress without the rest.
    NoRescue,
    /// The clients stop before the last fault ends, and every node has to catch up without them.
    Idle,
}

#[derive(Clone, Debug)]
pub(super) struct Weights<T>(Vec<(T, u64)>);

impl<T: Copy> Weights<T> {
    /// Disables a third of the items, and gives the others weights from 1 to 8.
    fn subset(items: impl IntoIterator<Item = T>, rng: &mut SeededRng) -> Self {
        Self(items.into_iter().map(|it| (it, rng.choose(&[0, 0, 1, 2, 4, 8]))).collect())
    }

    pub(super) fn draw(&self, rng: &mut SeededRng) -> T {
        self.draw_if(|_| true, rng).expect("every list of features has an item")
    }

    /// If all matching items are disabled, they count equally.
    pub(super) fn draw_if(&self, is_match: impl Fn(T) -> bool, rng: &mut SeededRng) -> Option<T> {
        let matching: Vec<_> = self.0.iter().filter(|it| is_match(it.0)).collect();
        let at = rng.weighted(matching.iter().map(|it| it.1));
        at.or_else(|| rng.weighted(matching.iter().map(|_| 1))).map(|at| matching[at].0)
    }
}

#[derive(Clone, Debug)]
pub(in crate::engine::plan) struct Mix {
    /// Each source's share of the time.
    pub(in crate::engine::plan) shares: BTreeMap<Source, u64>,
    /// The weight of a library sequence with faults of this family.
    pub(super) families: BTreeMap<&'static str, u64>,
    pub(super) style: Style,
    pub(super) effects: Weights<&'static NamedEffect>,
    pub(super) victims: Weights<&'static [Role]>,
    pub(super) occasions: Weights<Occasion>,
    pub(super) endings: Weights<Ending>,
    pub(super) loads: Weights<Load>,
    /// How often a fault stays active during the next ones.
    pub(super) overlap_percent: u64,
    /// How often a fault outlasts an election.
    pub(super) long_percent: u64,
    pub(super) occasions_max: u64,
    /// Whether the run has one catch-up after a flood of writes, which takes as much work as the rest of the run.
    pub(in crate::engine::plan) has_flood: bool,
}

impl Mix {
    pub(super) fn from_seed(seed: u64) -> Self {
        let rng = &mut Stream::Mix.of(seed);
        let mut effects = Weights::subset(EFFECTS, rng);
        // There are five times as many ways to cut a link as to crash a node or to open a window.
        effects
            .0
            .iter_mut()
            .filter(|it| matches!(it.0.impact, Impact::Crash | Impact::Window))
            .for_each(|it| it.1 *= 5);
        let mut victims = Weights::subset(VICTIMS, rng);
        // Little happens in a cluster that has lost its majority.
        victims.0.iter_mut().filter(|it| Role::count(it.0, 3) == 1).for_each(|it| it.1 *= 3);
        let style = stratified(seed, "style", &STYLES);
        let sources = [Source::Library, Source::Crashes, Source::Mutated, Source::Composed];
        Self {
            shares: sources.into_iter().zip(style.shares).chain([(Source::Single, 2)]).collect(),
            families: FAMILIES.iter().map(|it| (it.name, rng.choose(&[1, 2, 4]))).collect(),
            style,
            effects,
            victims,
            occasions: Weights::subset(
                [
                    Occasion::Any,
                    Occasion::Election,
                    Occasion::CatchUp,
                    Occasion::Boot,
                    Occasion::Request,
                ],
                rng,
            ),
            endings: Weights::subset(
                [Ending::Heal, Ending::Takeover, Ending::NoRescue, Ending::Idle],
                rng,
            ),
            loads: Weights::subset([Load::Usual, Load::Heavy, Load::ReadOnly], rng),
            overlap_percent: rng.between(10, 70),
            long_percent: rng.between(10, 50),
            occasions_max: rng.between(1, 4),
            has_flood: stratified(seed, "flood", &[false, true]),
        }
    }
}
