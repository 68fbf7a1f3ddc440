//! Generates the sequences of a schedule, as the seed's [`Mix`] weights them.
//!
//! A sequence comes from the library, is a [mutation](mutate) of one, or is [composed](compose) of random
//! statements. Either of the last two may be nonsense, so each is drawn again until it is [sound](soundness).

mod background;
mod compose;
mod mix;
mod mutate;
mod soundness;

use std::collections::{BTreeMap, BTreeSet};

use whitewater_checker::internal::FaultCoverage;
use whitewater_checker::recording::fault::Scope;

use super::pools::{CatalogueEntry, ClusterTraits};
use super::stages::Sequence;
use crate::engine::nemesis::slugs::PLAIN_PARTITION;
use crate::engine::nemesis::{Block, Role, Statement, UntilFailover, find};
use crate::engine::program::{Environment, library};
use crate::engine::rng::{SeededRng, Stream};
pub(super) use mix::Source;
use mix::{Ending, Mix};

/// A smaller cluster cannot spare a node, so it gets only single faults.
const NODES_MIN: u32 = 3;
/// How often an unsound sequence is drawn again.
const TRIES: usize = 30;

/// A sequence, and the takeover that follows it, if any.
pub(super) type Chain = Vec<Sequence>;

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

    fn allows(self, sequence: &Sequence) -> bool {
        self.cluster.nodes >= NODES_MIN
            && sequence.faults.iter().all(|it| self.unusable_reason(it).is_none())
            && (self.cluster.nodes % 2 == 1 || !soundness::needs_odd_size(sequence))
            && !soundness::endangers_rejoin(sequence, self.cluster)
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
        let (mix, rng) = (Mix::from_seed(seed), Stream::Schedule.of(seed));
        Self {
            mix,
            available: Available { cluster, pools },
            covered,
            rng,
            unused: BTreeMap::new(),
            barren: BTreeSet::new(),
        }
    }

    /// The names of all sequences that the run could have.
    pub(super) fn names(&self) -> BTreeSet<String> {
        let all = self.available.read(|it| library::all(it, &mut self.rng.clone()));
        let mut names: BTreeSet<_> = all
            .iter()
            .map(Sequence::from_block)
            .filter(|it| self.available.allows(it))
            .filter_map(|it| it.name)
            .collect();
        let other = if self.has_clients() { library::ELECTIONS } else { library::CLOSING };
        let unused = self.available.read(|it| library::read(other, it, &mut self.rng.clone()));
        names.retain(|name| unused.iter().all(|it| it.name() != Some(name)));
        names
    }

    pub(super) fn has_clients(&self) -> bool {
        self.available.cluster.clients > 0
    }

    /// The chains of a file of the library, as far as the run can have them.
    pub(super) fn library(&mut self, file: &str) -> Vec<Chain> {
        let all = self.available.read(|it| library::read(file, it, &mut self.rng));
        let usable = |chain: &[Block]| {
            chain
                .iter()
                .map(Sequence::from_block)
                .take_while(|it| self.available.allows(it))
                .collect()
        };
        Block::chains(&all).map(usable).filter(|chain: &Chain| !chain.is_empty()).collect()
    }

    /// The next chain, with a fault of `family` if that is given. It is a single fault if the source has none.
    pub(super) fn next(&mut self, source: Source, family: Option<&'static str>) -> Chain {
        let is_wanted =
            |it: &Sequence| family.is_none_or(|name| families(it).any(|own| own == name));
        let chain = match source {
            _ if self.available.cluster.nodes < NODES_MIN
                || self.barren.contains(&(source, family)) =>
            {
                None
            }
            Source::Library | Source::Crashes => self.next_of_library(source, is_wanted),
            // It has its own round, so that a mutation does not take the turn of its original.
            Source::Mutated => self.next_of_library(source, is_wanted).map(|chain| {
                self.sound(|it| it.mutated(chain.clone()), is_wanted).unwrap_or(chain)
            }),
            Source::Composed => self.sound(Self::composed, is_wanted),
            Source::Single => None,
        };
        if chain.is_none() && (source != Source::Composed || family.is_some()) {
            self.barren.insert((source, family));
        }
        chain.unwrap_or_else(|| self.single(family))
    }

    fn sound(
        &mut self,
        draw: impl Fn(&mut Self) -> Option<Chain>,
        is_wanted: impl Fn(&Sequence) -> bool,
    ) -> Option<Chain> {
        let available = self.available;
        let is_good = |it: &Sequence| {
            is_wanted(it) && available.allows(it) && soundness::is_sound(it, available.cluster)
        };
        (0..TRIES).filter_map(|_| draw(self)).find(|chain| is_good(&chain[0]))
    }

    /// No chain comes twice before all wanted ones have come once.
    fn next_of_library(
        &mut self,
        source: Source,
        is_wanted: impl Fn(&Sequence) -> bool,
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
            for (file, factor) in files {
                for chain in self.library(file).into_iter().filter(|it| is_wanted(&it[0])) {
                    let weight = factor * self.weight(&chain[0]);
                    unused.push((chain, weight));
                }
            }
        }
        let at =
            self.rng.weighted(unused.iter().map(|it| if is_wanted(&it.0[0]) { it.1 } else { 0 }));
        let chain = at.map(|at| unused.swap_remove(at).0);
        self.unused.insert(source, unused);
        chain
    }

    /// Each of the first times that earlier runs have covered a sequence makes it 16 times less likely.
    fn weight(&self, sequence: &Sequence) -> u64 {
        let covered = sequence.name.as_ref().and_then(|name| self.covered.sequences.get(name));
        let of_family = families(sequence).map(|name| self.mix.families[name]).max().unwrap_or(1);
        of_family << (4 * 2_u64.saturating_sub(covered.copied().unwrap_or(0)))
    }

    /// Splits a cluster of an even size into equal halves, for long enough that each could elect a leader.
    pub(super) fn even_split(&mut self) -> Option<Chain> {
        let nodes = self.available.cluster.nodes;
        (nodes >= NODES_MIN && nodes.is_multiple_of(2) && self.available.has(PLAIN_PARTITION)).then(
            || {
                let split =
                    Statement::new(PLAIN_PARTITION, &[Role::Leader, Role::Minority], &mut self.rng);
                vec![
                    vec![Statement { duration_ms: self.elections_ms(2.5, 3.0), ..split }.into()]
                        .into(),
                ]
            },
        )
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
        vec![vec![fault.into()].into()]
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
        let ending = if self.rng.one_in(3) { Ending::Takeover } else { Ending::Heal };
        self.ended(vec![fault.into()], ending)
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
pub(super) fn families(sequence: &Sequence) -> impl Iterator<Item = &'static str> {
    sequence.faults.iter().filter_map(|it| Some(find(&it.fault)?.0.name))
}
