//! Generates the sequences of a schedule, as the seed's [`Mix`] weights them.
//!
//! A sequence comes from the library, is a [mutation](mutate) of one, is a [walk] through memberships, or aims at one of the grid's [cells].

mod background;
mod cells;
mod first_start;
mod mix;
mod mutate;
mod walk;

use std::collections::{BTreeMap, BTreeSet};

use whitewater_checker::internal::FaultCoverage;
use whitewater_checker::recording::fault::Scope;

use super::pools::{CatalogueEntry, ClusterTraits};
use crate::nemesis::effects::{EFFECTS, NamedEffect, TERMINATE};
use crate::nemesis::grid::{Cell, Recovery, Victim};
use crate::nemesis::{Block, Role, Statement, Step, UntilFailover, find, slugs};
use crate::program::{Environment, library};
use crate::rng::{SeededRng, Stream};
pub(super) use first_start::first_start;
use mix::Mix;
pub(super) use mix::{Source, is_lean_walk, pools_without_kills};

/// A smaller cluster cannot spare a node, so it gets only single faults.
const NODES_MIN: u32 = 3;
/// How often a sequence is drawn again that the run cannot have.
const TRIES: usize = 30;
/// Waits for the next request of a membership change, and makes its node `previous`. A wipe and a boot may come first.
const ON_CHANGE: &str = "wait on change within 1500ms anyway\n";

/// A sequence, and the takeover that follows it, if any.
pub(super) type Chain = Vec<Block>;

/// The faults that a run can have.
#[derive(Clone, Copy)]
struct Available<'a> {
    cluster: ClusterTraits,
    pools: &'a [Vec<CatalogueEntry>],
}

impl Available<'_> {
    fn unusable_reason(self, fault: &Statement) -> Option<String> {
        let family = find(&fault.fault).map(|it| it.0.name);
        let lacking = family.filter(|name| self.pools.iter().all(|pool| pool[0].0.name != *name));
        lacking
            .map(|name| format!("the run has no {name} faults"))
            .or_else(|| self.cluster.unusable_reason(fault))
    }

    fn has(self, slug: &str) -> bool {
        self.unusable_reason(&Statement { fault: slug.into(), ..Statement::default() }).is_none()
    }

    fn has_all(self, sequence: &Block) -> bool {
        sequence.faults.iter().all(|it| self.unusable_reason(it).is_none())
    }

    fn allows(self, sequence: &Block) -> bool {
        self.cluster.nodes >= NODES_MIN
            && self.has_all(sequence)
            && (self.cluster.nodes % 2 == 1 || !needs_odd_size(sequence))
            && (self.cluster.admin.disturbs_joins || !endangers_rejoin(sequence))
    }

    fn read<T>(self, read: impl FnOnce(Environment<'_>) -> T) -> T {
        let (election_ms, unusable_reason) =
            (self.cluster.timing.election_ms, &|it: &_| self.unusable_reason(it));
        read(Environment { election_ms, unusable_reason, is_strict: false, library: &[] })
    }
}

pub(super) struct Generator<'a> {
    pub(super) mix: Mix,
    available: Available<'a>,
    covered: &'a FaultCoverage,
    rng: SeededRng,
    /// The library's chains that the current round has not had yet, with their weights.
    unused: BTreeMap<Source, Vec<(Chain, u64)>>,
    /// Each cell, how often it has been aimed at, and whether it has been reached.
    cells: Vec<(Cell, u64, bool)>,
    /// The sources that had nothing for a family. Asking again would make planning slow.
    barren: BTreeSet<(Source, Option<&'static str>)>,
}

impl<'a> Generator<'a> {
    pub(super) fn new(
        seed: u64,
        cluster: ClusterTraits,
        pools: &'a [Vec<CatalogueEntry>],
        covered: &'a FaultCoverage,
    ) -> Self {
        let (mut mix, rng) = (Mix::from_seed(seed, cluster.is_lean), Stream::Schedule.of(seed));
        // A heavy load has not been enough for this server. It may also be unable to show its snapshots, so this ends.
        let tries = covered.aimed.keys().filter(|it| it.starts_with("snapshot,")).count();
        mix.has_flood |= (2 + 4 * covered.reached("snapshot").count()..60).contains(&tries);
        let count = |cell: Cell| {
            let name = if covered.is_empty() { String::new() } else { cell.to_string() };
            (
                cell,
                covered.aimed.get(&name).map_or(0, |it| *it.min(&1_000_000)),
                covered.cells.contains_key(&name),
            )
        };
        let cells = Cell::all(|family| pools.iter().any(|pool| pool[0].0.name == family.name));
        let mut generator = Self {
            cells: cells.into_iter().map(count).collect(),
            mix,
            available: Available { cluster, pools },
            covered,
            rng,
            unused: BTreeMap::new(),
            barren: BTreeSet::new(),
        };
        if !generator.can_walk() {
            generator.mix.shares.remove(&Source::Walk);
        } else if cluster.is_lean && is_lean_walk(seed) {
            // It would take half of the time from the walks.
            generator.mix.has_flood = false;
        }
        generator
    }

    /// The names of all sequences that the run could have.
    pub(super) fn names(&mut self) -> BTreeSet<String> {
        use library::*;
        let all = self.read(
            &[
                RESTARTS,
                CRASHES,
                CORE,
                OTHERS,
                if self.has_clients() { CLOSING } else { ELECTIONS },
            ]
            .concat(),
        );
        all.iter().flatten().filter_map(Block::name).map(Into::into).collect()
    }

    pub(super) fn has_clients(&self) -> bool {
        self.available.cluster.clients > 0
    }

    fn parse(&mut self, text: &str) -> Vec<Block> {
        self.available.read(|it| library::read(text, it, &mut self.rng))
    }

    /// Replaces each group of words that `|` separates with one of them.
    fn choose_words(&mut self, text: &str) -> String {
        let mut draw =
            |word: &str| self.rng.choose(&Vec::from_iter(word.split('|'))).to_owned() + " ";
        text.lines().map(|line| String::from_iter(line.split(' ').map(&mut draw)) + "\n").collect()
    }

    /// The chains of a text, as far as the run can have them.
    pub(super) fn read(&mut self, text: &str) -> Vec<Chain> {
        let all = self.parse(text);
        let usable = |chain: &[Block]| {
            chain.iter().take_while(|it| self.available.allows(it)).cloned().collect()
        };
        Block::chains(&all).map(usable).filter(|chain: &Chain| !chain.is_empty()).collect()
    }

    /// The next chain, with a fault of `family` if that is given. It is a single fault if the source has none.
    pub(super) fn next(&mut self, source: Source, family: Option<&'static str>) -> Chain {
        let is_wanted = |it: &Block| family.is_none_or(|name| families(it).any(|own| own == name));
        let has_family = |it: &Cell| family.is_none_or(|name| it.has_family(name));
        let is_crash = |it: &Cell| {
            crashes_node(it)
                && matches!(it.recovery, Recovery::Boot | Recovery::Snapshot)
                && it.prolongation.is_none()
        };
        let chain = match source {
            _ if self.available.cluster.nodes < NODES_MIN
                || self.barren.contains(&(source, family)) =>
            {
                None
            }
            Source::Crashes if self.rng.one_in(2) => {
                self.cell(|it| has_family(it) && is_crash(it), false)
            }
            Source::Library | Source::Crashes => self.next_of_library(source, is_wanted),
            // It has its own round, so that a mutation does not take the turn of its original.
            Source::Mutated => self.next_of_library(source, is_wanted).map(|chain| {
                (0..TRIES)
                    .find_map(|_| self.mutated(chain.clone()).filter(|it| is_wanted(&it[0])))
                    .unwrap_or(chain)
            }),
            Source::Grid => self.cell(has_family, false),
            Source::Walk => (0..TRIES).find_map(|_| self.walk().filter(|it| is_wanted(&it[0]))),
            Source::Single => None,
        };
        if chain.is_none() {
            self.barren.insert((source, family));
        }
        chain.unwrap_or_else(|| self.single(family))
    }

    fn cell(&mut self, is_wanted: impl Fn(&Cell) -> bool, floods: bool) -> Option<Chain> {
        let weights = Vec::from_iter(
            self.cells.iter().map(|it| if is_wanted(&it.0) { cells::weight(&it.0) } else { 0 }),
        );
        weights
            .iter()
            .any(|it| *it > 0)
            .then(|| (0..TRIES).find_map(|_| self.next_cell(&weights, floods)))?
    }

    /// A flood is expensive, so half of them go to the cells that can hit its snapshot several times.
    pub(super) fn flood(&mut self) -> Chain {
        let is_any = self.rng.one_in(2);
        self.cell(|it| it.recovery == Recovery::Snapshot && (is_any || crashes_node(it)), true)
            .unwrap_or_default()
    }

    /// One of the matching effects that the run can have.
    fn effect(&mut self, is_it: impl Fn(&NamedEffect) -> bool) -> Option<&'static NamedEffect> {
        let all =
            Vec::from_iter(EFFECTS.iter().filter(|it| is_it(it) && self.available.has(it.slug)));
        // An orderly stop must not take half of the turns of its family, because a kill reaches many more states.
        let weights = all.iter().map(|it| if it.slug == TERMINATE { 1 } else { 4 });
        self.rng.weighted(weights).map(|at| all[at])
    }

    /// Up to a quarter of a second. Races have windows of every size, so each order of magnitude is as likely.
    fn short_delay_ms(&mut self) -> u64 {
        let longest_ms = 4 << self.rng.below(7);
        self.rng.below(longest_ms)
    }

    /// No chain comes twice before all wanted ones have come once.
    fn next_of_library(
        &mut self,
        source: Source,
        is_wanted: impl Fn(&Block) -> bool,
    ) -> Option<Chain> {
        let mut unused = self.unused.remove(&source).unwrap_or_default();
        if !unused.iter().any(|it| is_wanted(&it.0[0])) {
            let files: &[_] = match source {
                Source::Crashes => &[(library::CRASHES, 1)],
                Source::Mutated => {
                    &[(library::CORE, 1), (library::OTHERS, 1), (library::CRASHES, 1)]
                }
                _ => &[(library::CORE, self.mix.style.core_weight), (library::OTHERS, 1)],
            };
            let read = |(file, factor): &(&str, u64)| {
                let factor = *factor;
                self.read(file).into_iter().map(move |it| (it, factor))
            };
            let all = Vec::from_iter(files.iter().flat_map(read));
            let covered = all.iter().map(|it| &it.0[0]).filter(|it| self.familiarity(it) > 0);
            let tested = BTreeSet::from_iter(covered.flat_map(families));
            for (chain, factor) in all.into_iter().filter(|it| is_wanted(&it.0[0])) {
                let weight = factor * self.weight(&chain[0], &tested);
                unused.push((chain, weight));
            }
        }
        let at =
            self.rng.weighted(unused.iter().map(|it| if is_wanted(&it.0[0]) { it.1 } else { 0 }));
        let chain = at.map(|at| unused.swap_remove(at).0);
        self.unused.insert(source, unused);
        chain
    }

    /// Two for each time that earlier runs have covered a sequence, and one for each other try.
    ///
    /// A sequence that breaks the server, or that awaits something which this server never does, is never covered. If its tries did not
    /// count, it would open every run.
    fn familiarity(&self, sequence: &Block) -> u64 {
        let count = |all: &BTreeMap<String, u64>| {
            sequence.name().and_then(|name| all.get(name)).map_or(0, |it| *it)
        };
        let covered = count(&self.covered.sequences);
        covered.saturating_add(covered.max(count(&self.covered.aimed)))
    }

    /// Each of the first two times that earlier runs have covered a sequence makes it 16 times less likely.
    ///
    /// `tested` are the families of the sequences that were tried. A short campaign gets through only a part of the library, and most of that is
    /// crashes and partitions. So a sequence with any other family goes first.
    fn weight(&self, sequence: &Block, tested: &BTreeSet<&str>) -> u64 {
        let of_family = families(sequence).map(|name| self.mix.families[name]).max().unwrap_or(1);
        let is_new = !tested.is_empty() && families(sequence).any(|it| !tested.contains(it));
        of_family << (2 * 4_u64.saturating_sub(self.familiarity(sequence)) + 4 * u64::from(is_new))
    }

    /// Splits a cluster of an even size into equal halves, for long enough that each could elect a leader.
    pub(super) fn even_split(&mut self) -> Option<Chain> {
        self.read("isolate leader+minority for 2.5..3 elections")
            .pop()
            .filter(|_| self.available.cluster.nodes.is_multiple_of(2))
    }

    /// One fault that lasts just long enough to have an effect, and if possible causes no election.
    pub(super) fn brief(&mut self, pool: &[CatalogueEntry]) -> Chain {
        let mut mild = pool.to_vec();
        mild.retain(|entry| {
            entry.1.victims.keeps_quorum && !self.available.cluster.may_depose(*entry)
        });
        let slug = self.rng.choose(if mild.is_empty() { pool } else { &mild }).1.slug;
        let fault = Statement {
            duration_ms: self.rng.between(300, 400),
            ..Statement::new(slug, &[], &mut self.rng)
        };
        vec![Block::single(fault)]
    }

    /// One fault that is very short, shorter than an election, or longer than one. A leader that
    /// returns in its own term exposes other bugs than one that was replaced.
    fn single(&mut self, family: Option<&str>) -> Chain {
        let Available { cluster, pools } = self.available;
        let any = &pools[self.rng.index(pools.len())];
        let entry = self
            .rng
            .choose(pools.iter().find(|pool| Some(pool[0].0.name) == family).unwrap_or(any));
        let mut fault = Statement::new(entry.1.slug, &[], &mut self.rng);
        fault.duration_ms = match (self.rng.below(3), cluster.may_depose(entry)) {
            (0, _) if entry.0.scope == Scope::ProcessDown => self.rng.between(100, 200),
            (0, true) => self.elections_ms(0.3, 0.9),
            (_, true) => {
                fault.until_failover = Some(self.until_write());
                self.elections_ms(1.0, 2.5)
            }
            (_, false) => 200 + self.rng.between(0, cluster.observable_ms()),
        };
        let takeover = self.rng.one_in(3).then(|| self.read("run takeover").concat());
        [vec![Block::single(fault)], takeover.unwrap_or_default()].concat()
    }

    fn chance(&mut self, percent: u64) -> bool {
        self.rng.below(100) < percent
    }

    fn elections_ms(&mut self, from: f64, to: f64) -> u64 {
        let election_ms = self.available.cluster.timing.election_ms as f64;
        self.rng.between((from * election_ms) as u64, (to * election_ms) as u64)
    }

    /// Lasts past a write, and long enough for clients to read the keys in use.
    fn until_write(&mut self) -> UntilFailover {
        UntilFailover::usual(self.available.cluster.timing.election_ms, self.rng.between(100, 250))
    }
}

/// The family of each fault.
pub(super) fn families(sequence: &Block) -> impl Iterator<Item = &'static str> {
    sequence.faults.iter().filter_map(|it| Some(find(&it.fault)?.0.name))
}

fn crashes_node(cell: &Cell) -> bool {
    cell.second.scope == Scope::ProcessDown && cell.victim == Victim::Node
}

fn with_scope(sequence: &Block, scope: Scope) -> impl Iterator<Item = &Statement> {
    sequence.faults.iter().filter(move |it| find(&it.fault).is_some_and(|it| it.0.scope == scope))
}

/// Whether another fault may be active while a member is added. A node that joins with an empty disk may give up if its
/// peers are unreachable.
fn endangers_rejoin(sequence: &Block) -> bool {
    let lasts = |it: &&Statement| {
        it.is_started && sequence.step.walk().all(|step| *step != Step::Stop(it.id))
    };
    sequence.faults.len() > 1
        && with_scope(sequence, Scope::Members)
            .filter(|it| it.fault != slugs::READDRESS)
            .any(|it| !sequence.faults.iter().filter(lasts).eq([it]))
}

/// Whether the sequence crashes the one node that two bare majorities share, at a step. In a cluster of even size they share
/// the spare node too, which repairs the damage. Other faults can hit both nodes, but a step halts only one.
fn needs_odd_size(sequence: &Block) -> bool {
    let cuts = || with_scope(sequence, Scope::LinksCut);
    with_scope(sequence, Scope::ProcessDown).any(Statement::awaits_step)
        && cuts().any(|it| it.roles == [Role::Minority])
        && cuts().any(|it| it.roles.contains(&Role::Others))
}
