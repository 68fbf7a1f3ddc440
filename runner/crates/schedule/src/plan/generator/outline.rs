//! The outline of a walk: what is given of each step before the [episode](super::episode) draws the rest.
//!
//! A free step draws one of about fifty effects. So three particular ones hardly ever meet, because ten CPU-minutes are only about a
//! hundred walks. Yet the code that brings a node back depends on everything that has happened since it left. The outline of an
//! absence therefore has each kind of thing that can happen meanwhile with a chance of its own.

use super::model::{Kind, Repertoire};
use super::weights::{Stay, Weights, draw};
use crate::nemesis::effects::{self, Impact, NamedEffect};
use crate::nemesis::{REPLACE, Role, WAIT, slugs};
use crate::rng::SeededRng;
use crate::workload::Load;

/// A target with more custom faults gets a random choice of them in each place.
const CUSTOM_MAX: usize = 3;

/// The earlier faults that end in a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Ends {
    #[default]
    Any,
    Nothing,
    /// All but the settings of a return: slow nodes and membership changes.
    Absences,
}

/// What is given of a step. The default is a free step.
#[derive(Clone, Debug, Default)]
pub(super) struct Given {
    pub(super) ends: Ends,
    pub(super) slug: Option<&'static str>,
    pub(super) roles: Option<&'static [Role]>,
    /// The index of a custom fault.
    pub(super) custom: Option<usize>,
    pub(super) load: Option<Load>,
    pub(super) stay: Option<Stay>,
    /// Whether the fault is over before the next step.
    pub(super) passes: bool,
}

pub(super) fn free(steps: u64) -> Vec<Given> {
    vec![Given::default(); steps as usize]
}

/// One node leaves, the cluster changes without it, and it returns.
pub(super) fn absence(
    repertoire: &Repertoire<'_>,
    weights: &Weights,
    rng: &mut SeededRng,
) -> Vec<Given> {
    use Role::*;
    let node: &[Role] = rng.choose(&[&[Chosen], &[Chosen], &[Leader], &[Leader], &[Minority]]);
    let mut outline = Outline { repertoire, weights, rng, steps: Vec::new() };
    outline.leave(node);
    outline.go_on();
    outline.come_back(node);
    outline.steps
}

struct Outline<'a> {
    repertoire: &'a Repertoire<'a>,
    weights: &'a Weights,
    rng: &'a mut SeededRng,
    steps: Vec<Given>,
}

impl Outline<'_> {
    /// What the node is when it leaves, and what it does alone.
    fn leave(&mut self, node: &'static [Role]) {
        self.add(30, |it| it.slug == slugs::DEMOTE, kept(node, Stay::No));
        let slow = self.rng.choose(&[node, &[Role::CurrentLeader]]);
        self.add(20, is_slow, kept(slow, Stay::No));
        let is_removal = |it: &NamedEffect| [slugs::REMOVE, REPLACE].contains(&it.slug);
        self.add(100, |it| is_absence(it) || is_removal(it), kept(node, Stay::Brief));
        // Every node gets these, including a leader that has not noticed its absence yet.
        let member: &[Role] = self.rng.choose(&[&[Role::Chosen], &[Role::Minority], node]);
        self.add(45, |it| it.word.starts_with("request-"), kept(member, Stay::No));
        self.add_custom(20, node);
        self.add(15, is_crash, passing(node, Stay::Brief));
    }

    /// What the others do. In this order, no step hides the result of an earlier one.
    fn go_on(&mut self) {
        let leader = &[Role::CurrentLeader];
        self.add(15, is_absence, passing(leader, Stay::Timeout));
        let stay = self.rng.choose(&[Stay::Snapshot, Stay::Snapshot, Stay::Write]);
        self.steps.push(Given { slug: Some(WAIT), ..kept(&[], stay) });
        if self.rng.below(100) < 35 {
            let load = Some(Load::Stopped);
            self.steps.push(Given { slug: Some(WAIT), load, ..kept(&[], Stay::Brief) });
        }
        self.add_custom(40, leader);
        self.add(35, is_crash, passing(leader, Stay::Brief));
    }

    /// Most faults repair what an earlier one has broken, so a return gets few. Without any, the end of the walk brings it about.
    fn come_back(&mut self, node: &'static [Role]) {
        let (faults, first) = (self.rng.choose(&[0, 0, 1, 1, 2]), self.steps.len());
        self.add(if faults > 0 { 50 } else { 0 }, is_slow, kept(node, Stay::No));
        self.steps.extend(free(faults));
        self.steps.get_mut(first).into_iter().for_each(|it| it.ends = Ends::Absences);
    }

    /// With a chance in percent, adds one of these effects, unless the seed gives no weight to any of them.
    fn add(&mut self, percent: u64, is_it: impl Fn(&NamedEffect) -> bool, step: Given) {
        let mut own = self.weights.effects.clone();
        own.retain(|it| effects::of_slug(it.0).is_some_and(&is_it));
        let slug = draw(self.rng, &own).filter(|_| self.rng.below(100) < percent);
        self.steps.extend(slug.map(|_| Given { slug, ..step }));
    }

    fn add_custom(&mut self, percent: u64, node: &'static [Role]) {
        let mut all = Vec::from_iter(0..self.repertoire.custom_faults.len());
        self.rng.shuffle(&mut all);
        for custom in all.into_iter().take(CUSTOM_MAX).map(Some) {
            // The next step either meets the server's work, or its result. An absent node may never finish.
            let passes = node == [Role::CurrentLeader] && self.rng.one_in(2);
            let step = Given { custom, passes, ..kept(node, Stay::No) };
            self.add(percent, |it| it.slug == slugs::CUSTOM_RANDOM, step);
        }
    }
}

fn kept(roles: &'static [Role], stay: Stay) -> Given {
    Given { ends: Ends::Nothing, roles: Some(roles), stay: Some(stay), ..Given::default() }
}

fn passing(roles: &'static [Role], stay: Stay) -> Given {
    Given { passes: true, ..kept(roles, stay) }
}

fn is_crash(effect: &NamedEffect) -> bool {
    effect.impact == Impact::Crash
}

fn is_absence(effect: &NamedEffect) -> bool {
    is_crash(effect) || effect.impact == Impact::Absence
}

fn is_slow(effect: &NamedEffect) -> bool {
    effect.impact == Impact::Prolongation && Kind::of(effect.slug) == Some(Kind::Mild)
}
