//! The outline of a walk: what is given of each step before the [episode](super::episode) draws the rest.
//!
//! A free step draws one of about fifty effects. So three particular ones hardly ever meet, because ten CPU-minutes are only about a
//! hundred walks. Yet the code that brings a node back depends on everything that has happened since it left. An outline therefore
//! has each kind of thing that can happen with a chance of its own.

use whitewater_checker::recording::fault::Scope;

use super::model::{Kind, Repertoire};
use super::weights::{Stay, Weights, draw};
use crate::nemesis::effects::{self, Impact, NamedEffect};
use crate::nemesis::{REPLACE, Role, TriggerKind, WAIT, slugs};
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
    pub(super) roles: Option<Vec<Role>>,
    /// The index of a custom fault.
    pub(super) custom: Option<usize>,
    /// The event of its nodes that it waits for.
    pub(super) on: Option<TriggerKind>,
    pub(super) load: Option<Load>,
    pub(super) stay: Option<Stay>,
    /// Whether the fault is over before the next step.
    pub(super) passes: bool,
    /// Whether clients send many writes to a leader that it hits.
    pub(super) burst: bool,
}

pub(super) struct Outline<'a> {
    repertoire: &'a Repertoire<'a>,
    weights: &'a Weights,
    rng: &'a mut SeededRng,
    pub(super) steps: Vec<Given>,
}

impl<'a> Outline<'a> {
    pub(super) fn new(
        repertoire: &'a Repertoire<'a>,
        weights: &'a Weights,
        rng: &'a mut SeededRng,
    ) -> Self {
        Self { repertoire, weights, rng, steps: Vec::new() }
    }

    pub(super) fn free(mut self, least: u64, most: u64) -> Self {
        let count = self.rng.between(least, most) as usize;
        self.steps.extend(vec![Given::default(); count]);
        self
    }

    /// The outline of a walk from a recovered cluster.
    pub(super) fn any(self) -> Self {
        use Role::*;
        let node = [self.rng.choose(&[Chosen, Chosen, Leader, Leader, Minority])];
        let [has_work, has_cuts] = [is_custom, is_cut].map(|is_it| {
            let mut used = self.weights.effects.iter().filter(|it| it.1 > 0);
            used.any(|it| effects::of_slug(it.0).is_some_and(is_it))
        });
        match self.rng.below(100) {
            percent if has_cuts && percent + self.weights.divergence_percent >= 100 => {
                self.diverge().come_back(&[Leader])
            }
            percent if percent >= self.weights.outline_percent => self.free(2, 8),
            _ if has_work && self.rng.one_in(5) => self.interrupt_work(&node),
            _ => self.leave(&node).go_on().come_back(&node),
        }
    }

    /// A flood has cost so much that the node which has missed it gets more steps.
    pub(super) fn after_flood(mut self, node: &[Role]) -> Self {
        let crashes = self.rng.choose(&[0, 4, 6]);
        self.interrupt_return(node, crashes);
        self.free(7 - crashes, 7 - crashes)
    }

    /// What the node is when it leaves, and what it does alone.
    fn leave(mut self, node: &[Role]) -> Self {
        self.add(30, |it| it.slug == slugs::DEMOTE, kept(node, Stay::No));
        let impaired = self.rng.choose(&[node, &[Role::CurrentLeader]]);
        self.add(25, is_mild, kept(impaired, Stay::No));
        let is_removal = |it: &NamedEffect| [slugs::REMOVE, REPLACE].contains(&it.slug);
        self.add(100, |it| is_absence(it) || is_removal(it), kept(node, Stay::Brief));
        self.stay_alone(node, 15);
        self
    }

    fn stay_alone(&mut self, node: &[Role], crash_percent: u64) {
        // Every node gets these, including a leader that has not noticed its absence yet. Only the first kinds change a voter.
        for kinds in [&["remove", "demote"][..], &["add", "promote", "transfer"]] {
            let member = self.rng.choose(&[&[Role::Chosen], &[Role::Minority], node]);
            let is_it = |it: &NamedEffect| {
                it.word.strip_prefix("request-").is_some_and(|it| kinds.contains(&it))
            };
            self.add(40, is_it, kept(member, Stay::No));
        }
        for custom in self.custom_faults() {
            self.add(20, is_custom, Given { custom, ..kept(node, Stay::No) });
        }
        self.add(crash_percent, is_crash, passing(node, Stay::Brief));
    }

    /// The leader leaves with entries that the others will overwrite. Most other absences end in a snapshot, which skips that code.
    fn diverge(mut self) -> Self {
        let (old, new) = (&[Role::Leader], &[Role::CurrentLeader]);
        self.add(25, is_mild, kept(old, Stay::No));
        self.add(100, is_cut, Given { burst: true, ..kept(old, Stay::Brief) });
        self.stay_alone(old, 35);
        let stay = self.rng.choose(&[Stay::Write, Stay::Write, Stay::Snapshot]);
        self.steps.push(wait(None, stay));
        // The first successor appends right after the common entries. Only a later one has to search for the last of them.
        self.add(35, is_cut, Given { burst: true, ..passing(new, Stay::Timeout) });
        self.add(50, is_crash, passing(new, Stay::Brief));
        self.steps.push(wait(None, Stay::Write));
        self
    }

    /// What the others do. In this order, no step hides the result of an earlier one.
    fn go_on(mut self) -> Self {
        let leader = &[Role::CurrentLeader];
        self.add(15, is_absence, passing(leader, Stay::Timeout));
        let stay = self.rng.choose(&[Stay::Snapshot, Stay::Snapshot, Stay::Write]);
        self.steps.push(wait(None, stay));
        if self.rng.below(100) < 35 {
            self.steps.push(wait(Some(Load::Stopped), Stay::Brief));
        }
        for custom in self.custom_faults() {
            // The next step either meets the server's work, or its result.
            let passes = self.rng.one_in(2);
            self.add(40, is_custom, Given { custom, passes, ..kept(leader, Stay::No) });
        }
        self.add(35, is_crash, passing(leader, Stay::Brief));
        self
    }

    /// Most faults repair what an earlier one has broken, so a return gets few. Without any, the end of the walk brings it about.
    fn come_back(mut self, node: &[Role]) -> Self {
        let ((crashes, others), first) =
            (self.rng.choose(&[(0, 0), (0, 0), (0, 1), (0, 2), (1, 0), (3, 0)]), self.steps.len());
        self.add(if crashes + others > 0 { 50 } else { 0 }, is_slow, kept(node, Stay::No));
        self.interrupt_return(node, crashes);
        self = self.free(others, others);
        self.steps.get_mut(first).into_iter().for_each(|it| it.ends = Ends::Absences);
        self
    }

    /// A recovery begins again after each crash, and then gets one durability step further.
    fn interrupt_return(&mut self, node: &[Role], crashes: u64) {
        for _ in 0..crashes {
            let in_transfer = self.rng.below(crashes + 1) == 0;
            let on = Some(if in_transfer { TriggerKind::CatchUp } else { TriggerKind::NextStep });
            self.add(100, is_crash, Given { ends: Ends::Absences, on, ..kept(node, Stay::Brief) });
        }
    }

    /// The same for the work of a custom fault. Its last try meets what the others have left behind, in a changed state.
    fn interrupt_work(mut self, node: &[Role]) -> Self {
        let all = self.custom_faults();
        for custom in all.last().into_iter().cycle().take(self.rng.between(1, 4) as usize).copied()
        {
            self.add(100, is_custom, Given { custom, ..kept(node, Stay::No) });
            let on = Some(TriggerKind::NextStep);
            let crash = Given { ends: Ends::Absences, on, ..passing(node, Stay::Brief) };
            self.add(100, is_crash, crash);
        }
        self.steps.push(wait(None, Stay::Timeout));
        for custom in all {
            self.add(100, is_custom, Given { custom, ..passing(node, Stay::Brief) });
        }
        self.add(50, is_crash, passing(node, Stay::Brief));
        self
    }

    /// With a chance in percent, adds one of these effects, unless the seed gives no weight to any of them.
    fn add(&mut self, percent: u64, is_it: impl Fn(&NamedEffect) -> bool, step: Given) {
        let mut own = self.weights.effects.clone();
        own.retain(|it| effects::of_slug(it.0).is_some_and(&is_it));
        let slug = draw(self.rng, &own).filter(|_| self.rng.below(100) < percent);
        self.steps.extend(slug.map(|_| Given { slug, ..step }));
    }

    fn custom_faults(&mut self) -> Vec<Option<usize>> {
        let mut all = Vec::from_iter((0..self.repertoire.custom_faults.len()).map(Some));
        self.rng.shuffle(&mut all);
        all.truncate(CUSTOM_MAX);
        all
    }
}

fn kept(roles: &[Role], stay: Stay) -> Given {
    Given { ends: Ends::Nothing, roles: Some(roles.into()), stay: Some(stay), ..Given::default() }
}

fn passing(roles: &[Role], stay: Stay) -> Given {
    Given { passes: true, ..kept(roles, stay) }
}

fn wait(load: Option<Load>, stay: Stay) -> Given {
    Given { slug: Some(WAIT), load, ..kept(&[], stay) }
}

fn is_crash(effect: &NamedEffect) -> bool {
    effect.impact == Impact::Crash
}

fn is_absence(effect: &NamedEffect) -> bool {
    is_crash(effect) || effect.impact == Impact::Absence
}

/// An absence in which clients still reach the node.
fn is_cut(effect: &NamedEffect) -> bool {
    effect.impact == Impact::Absence
        && effect.family().scope == Scope::LinksCut
        && effect.word != "isolate-with-clients"
}

fn is_mild(effect: &NamedEffect) -> bool {
    Kind::of(effect.slug) == Some(Kind::Mild)
}

fn is_slow(effect: &NamedEffect) -> bool {
    effect.impact == Impact::Prolongation && is_mild(effect)
}

fn is_custom(effect: &NamedEffect) -> bool {
    effect.slug == slugs::CUSTOM_RANDOM
}
