//! Fills the time after the [opening](super::opening) with sequences.
//!
//! Each is a random walk over a [model] of the cluster, or comes from the library. The seed only sets [weights]. Every run also begins with
//! quick restarts, gives each family at least one fault, and ends with fixed sequences.

mod boots;
mod episode;
mod model;
mod named;
mod outline;
#[cfg(test)]
mod tests;
mod weights;

use std::collections::BTreeSet;

use whitewater_checker::internal::FaultCoverage;
use whitewater_checker::recording::fault::Scope;
use whitewater_target::CustomFaultNodes;

use crate::nemesis::{Block, CUSTOM, Family, Statement, find, slugs};
use crate::program::{Environment, Timeline, estimate, library};
use crate::rng::{SeededRng, Stream, stratified};
use episode::Episode;
pub(super) use model::Repertoire;
use model::{Model, Stage};
use named::Library;
use weights::Weights;

/// A run of at least this length is extended if the restarts or a family would otherwise be missing.
pub(super) const FULL_RUN_MS: u64 = 30_000;
/// The schedule is full when this many sequences in a row have not fitted.
const MISFITS_MAX: u32 = 20;

/// A sequence, and the takeover that follows it, if any.
type Chain = Vec<Block>;

/// What a schedule depends on, besides the faults that it can have.
pub(super) struct Brief<'a> {
    pub(super) seed: u64,
    /// The end of the fault phase.
    pub(super) time_ms: u64,
    /// What earlier runs of the target have covered.
    pub(super) covered: &'a FaultCoverage,
    /// The number of entries between snapshots, if it is known.
    pub(super) snapshot_entries: Option<u64>,
    /// Whether a user has selected the families.
    pub(super) are_selected: bool,
    /// The families that a pass requires.
    pub(super) required: &'a [String],
    pub(super) opening: &'a [Statement],
    /// How long a stall must last to be a finding, if the run has time for slow harm.
    pub(super) proof_ms: Option<u64>,
}

pub(super) struct Generator<'a> {
    repertoire: Repertoire<'a>,
    brief: Brief<'a>,
    weights: Weights,
    library: Library,
    rng: SeededRng,
    timeline: Timeline,
    /// The families and the custom faults that have had a statement.
    used: BTreeSet<String>,
}

impl<'a> Generator<'a> {
    pub(super) fn new(repertoire: Repertoire<'a>, brief: Brief<'a>) -> Self {
        let weights = Weights::new(brief.seed, &repertoire, brief.are_selected, brief.covered);
        let (rng, (library, timeline)) = (Stream::Schedule.of(brief.seed), Default::default());
        let used = brief.opening.iter().flat_map(names_in).collect();
        Self { repertoire, brief, weights, library, rng, timeline, used }
    }

    /// One seed in three has faults before the first leader and the first write, if the target claims to survive that.
    pub(super) fn first_start(mut self) -> Option<Block> {
        let is_due = stratified(self.brief.seed, "first start", &[true, false, false]);
        self.repertoire.cluster.admin.first_start_crash.filter(|_| is_due)?;
        self.rng = Stream::FirstStart.of(self.brief.seed);
        self.weights = Weights::new(self.brief.seed, &self.repertoire, true, self.brief.covered);
        (0..MISFITS_MAX).find_map(|_| self.walk(Stage::FirstStart, None).pop())
    }

    /// The sequences from `from_ms` on.
    pub(super) fn fill(mut self, from_ms: u64) -> Timeline {
        let (cluster, time_ms) = (self.repertoire.cluster, self.brief.time_ms);
        self.timeline = Timeline::starting_at(from_ms);
        let is_full = time_ms >= FULL_RUN_MS;
        // Without clients, few sequences can show a bug, so even a short run is extended for those.
        let limit_ms = |ms| if cluster.clients > 0 && !is_full { ms } else { u64::MAX };
        if self.spares_processes() {
            self.add_unused(u64::MAX);
            self.drop_families(|it| matches!(it.scope, Scope::ProcessDown | Scope::Disk));
        }
        // A flood is too long for the last walk, and for a short run.
        let floods = std::mem::take(&mut self.weights.floods);
        let closing = self.closing();
        self.weights.floods = if is_full { floods } else { 0 };
        let end_ms = time_ms.saturating_sub(self.length_ms(&closing));
        // No other fault shows a quorum of exactly half.
        let split = "sequence {\nisolate leader+minority for 2.5..3 elections\n}";
        let split = if cluster.nodes.is_multiple_of(2) { split } else { "" };
        for chain in self.read(&[library::RESTARTS, split].concat()) {
            self.add(chain, limit_ms(end_ms), Some(end_ms).filter(|it| limit_ms(*it) < u64::MAX));
        }
        if let Some(chain) = self.interrupted_boots() {
            self.add(chain, end_ms, Some(end_ms));
        }
        // A long sequence must not take the time of the unused families.
        let middle_ms = from_ms.midpoint(end_ms);
        self.draw_until(middle_ms, middle_ms.midpoint(end_ms), end_ms);
        self.add_unused(if is_full || cluster.is_lean { u64::MAX } else { end_ms });
        self.draw_until(end_ms, end_ms, end_ms);
        self.add(closing, limit_ms(time_ms), None);
        self.timeline
    }

    /// A restart repairs leaks and most other lasting harm, and many disk faults end in one. So one seed in sixteen has none
    /// after its first faults.
    fn spares_processes(&self) -> bool {
        self.brief.proof_ms.is_some() && self.brief.seed.is_multiple_of(16)
    }

    fn drop_families(&mut self, is_it: impl Fn(&Family) -> bool) {
        self.repertoire.families.retain(|it| !is_it(it));
        self.weights = Weights::new(self.brief.seed, &self.repertoire, false, self.brief.covered);
    }

    fn closing(&mut self) -> Chain {
        let (seed, has_clients) = (self.brief.seed, self.repertoire.cluster.clients > 0);
        let last = (self.brief.time_ms >= FULL_RUN_MS).then(|| self.walk(Stage::Last, None));
        let last = last.filter(|it| self.length_ms(it) <= self.brief.time_ms / 8);
        // A leader that stays in office takes all of this time.
        let hangs = |it: &u64| *it > 0 && stratified(seed, "hang", &[false, false, true]);
        let hang = self.brief.proof_ms.filter(hangs).map(|it| {
            format!("sequence {{\nhang-disk leader until write within {it}ms optional\n}}\n")
        });
        let fixed = if has_clients { library::CLOSING } else { library::ELECTIONS };
        [last.unwrap_or_default(), self.read(&(hang.unwrap_or_default() + fixed)).concat()].concat()
    }

    /// Adds walks and sequences of the library, in the seed's proportion. They are expected to begin before `until_ms` and to end
    /// before `end_ms`, and are left out if they have not begun by `before_ms`.
    fn draw_until(&mut self, until_ms: u64, end_ms: u64, before_ms: u64) {
        // Each begins with the same debt, so that the one with the larger share comes first.
        let (mut library_ms, mut walks_ms, mut misfits) = (1, 1, 0);
        while misfits < MISFITS_MAX && self.timeline.at_ms < until_ms {
            let floods = self.weights.floods;
            let (start_ms, percent) = (self.timeline.at_ms, self.weights.library_percent);
            let is_named = library_ms * (100 - percent) <= walks_ms * percent && misfits % 2 == 0;
            // A sequence that reaches a rare state is a good start for reaching the states next to it.
            let named =
                (is_named || self.rng.one_in(4)).then(|| self.next_named(is_named)).flatten();
            let (chain, spent_ms) = match named {
                Some(chain) if is_named => (chain, &mut library_ms),
                named => (self.walk(Stage::Middle, named), &mut walks_ms),
            };
            misfits = if self.add(chain, end_ms, Some(before_ms)) { 0 } else { misfits + 1 };
            self.weights.floods = if misfits > 0 { floods } else { self.weights.floods };
            *spent_ms += self.timeline.at_ms - start_ms;
        }
    }

    fn walk(&mut self, stage: Stage, start: Option<Chain>) -> Chain {
        let has_takeover = stage == Stage::Middle && self.rng.one_in(6);
        let takeover = if has_takeover { self.read("run takeover").concat() } else { Vec::new() };
        // A server that keeps many entries after a snapshot needs a flood, and so does one with a long interval.
        let writes =
            self.brief.snapshot_entries.filter(|it| *it <= 1_000).map_or(150, |it| 3 * it / 2);
        let mut episode =
            Episode::new((&self.repertoire, stage), writes, &mut self.weights, &mut self.rng);
        start.iter().for_each(|it| episode.follow(&it[0]));
        let walked = episode.walk(!takeover.is_empty());
        walked.map(|it| [vec![it], takeover].concat()).unwrap_or_default()
    }

    /// The chains of a text, as far as they are allowed.
    fn read(&mut self, text: &str) -> Vec<Chain> {
        let repertoire = &self.repertoire;
        let (election_ms, unusable_reason) =
            (repertoire.cluster.timing.election_ms, &|it: &_| repertoire.unusable_reason(it));
        let environment =
            Environment { election_ms, unusable_reason, is_strict: false, library: &[] };
        let all = library::read(text, environment, &mut self.rng);
        let is_allowed =
            |it: &&Block| Model::new(repertoire, Stage::Middle).run_sequence(it).is_ok();
        let allowed =
            |chain: &[Block]| Chain::from_iter(chain.iter().take_while(is_allowed).cloned());
        Block::chains(&all).map(allowed).filter(|it| !it.is_empty()).collect()
    }

    /// Gives a short fault to each family that a pass still requires, and to each family and custom fault that the seed has left out.
    fn add_unused(&mut self, end_ms: u64) {
        let Repertoire { cluster, families, custom_faults } = self.repertoire.clone();
        for family in families {
            let is_certain = |it: &Statement| !it.optional && it.fault.starts_with(family.name);
            let is_required = self.brief.required.iter().any(|it| it == family.name)
                && !self.brief.opening.iter().chain(self.timeline.faults()).any(is_certain);
            // Other runs have the families that a lean one leaves out.
            let is_wanted = !cluster.is_lean || self.brief.are_selected;
            let pool = cluster.usable(family.name).unwrap_or_default();
            // If possible, it causes no election.
            let mut mild = pool.clone();
            mild.retain(|it| it.1.victims.keeps_quorum && !cluster.may_depose(*it));
            let slug = self.rng.choose(if mild.is_empty() { &pool } else { &mild }).1.slug;
            let customs = custom_faults.iter().filter(|_| family.name == CUSTOM.name).map(Some);
            for custom in customs.chain((family.name != CUSTOM.name).then_some(None)) {
                let name = custom.map(|it| it.name.clone());
                let is_unused = !self.used.contains(name.as_deref().unwrap_or(family.name));
                if is_required || is_unused && is_wanted {
                    let is_by_role = custom.is_some_and(|it| it.nodes != CustomFaultNodes::Any);
                    let slug = if is_by_role && cluster.reports_leader {
                        slugs::CUSTOM_BY_ROLE
                    } else {
                        slug
                    };
                    let duration_ms = self.rng.between(300, 400);
                    let fault =
                        Statement { duration_ms, name, ..Statement::new(slug, &[], &mut self.rng) };
                    self.add(vec![Block::single(fault)], end_ms, None);
                }
            }
        }
    }

    fn length_ms(&self, chain: &Chain) -> u64 {
        chain.iter().map(|it| estimate(&mut it.clone(), 0, self.repertoire.cluster.timing)).sum()
    }

    /// Appends a chain if it is expected to end before `end_ms`. With a deadline, a pass does not depend on it.
    fn add(&mut self, chain: Chain, end_ms: u64, before_ms: Option<u64>) -> bool {
        if chain.is_empty() || self.timeline.at_ms + self.length_ms(&chain) > end_ms {
            return false;
        }
        for mut block in chain {
            block.step.as_sequence_mut().into_iter().for_each(|it| it.before_ms = before_ms);
            for fault in &mut block.faults {
                fault.optional |= before_ms.is_some();
                self.used.extend(names_in(fault));
            }
            self.timeline.push(block, self.repertoire.cluster.timing);
        }
        true
    }
}

/// A statement's family, and its name in the target file.
fn names_in(fault: &Statement) -> impl Iterator<Item = String> + use<> {
    find(&fault.fault).map(|it| it.0.name.to_owned()).into_iter().chain(fault.name.clone())
}
