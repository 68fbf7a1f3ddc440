//! Chooses among the library's sequences. Chance seldom produces their exact states.

use std::collections::{BTreeMap, BTreeSet};

use super::{Chain, Generator};
use crate::nemesis::{Block, find};
use crate::program::library::{CLOSING, CORE, CRASHES, ELECTIONS, OTHERS, RESTARTS};

/// How many times as likely a sequence of the core is as another one.
const CORE_WEIGHT: u64 = 32;

/// The chains that the current round has not had yet, with their weights.
#[derive(Default)]
pub(super) struct Library {
    unused: Vec<(Chain, u64)>,
    /// Whether the run can have none at all. Reading them again would make planning slow.
    is_barren: bool,
}

impl Generator<'_> {
    /// The names of all sequences that the run could have.
    pub(in crate::plan) fn names(&mut self) -> BTreeSet<String> {
        let closing = if self.repertoire.cluster.clients > 0 { CLOSING } else { ELECTIONS };
        let all = self.read(&[RESTARTS, CRASHES, CORE, OTHERS, closing].concat());
        all.iter().flatten().filter_map(Block::name).map(Into::into).collect()
    }

    /// No chain comes twice before all have come once. One that is not run whole keeps its turn.
    pub(super) fn next_named(&mut self, is_whole: bool) -> Option<Chain> {
        if self.library.unused.is_empty() && !self.library.is_barren {
            for (file, factor) in [(CORE, CORE_WEIGHT), (CRASHES, CORE_WEIGHT), (OTHERS, 1)] {
                for chain in self.read(file) {
                    let weight = factor * self.novelty(&chain[0]);
                    self.library.unused.push((chain, weight));
                }
            }
            self.library.is_barren = self.library.unused.is_empty();
        }
        let unused = &mut self.library.unused;
        // The families that a user has selected take turns.
        let families = &self.repertoire.families;
        let family = families.get(self.rng.index(families.len().max(1)))?.name;
        let has_family = |it: &Chain| {
            let is_own = |slug| find(slug).is_some_and(|it| it.0.name == family);
            !self.brief.are_selected || it[0].faults.iter().any(|it| is_own(&it.fault))
        };
        let weight =
            |it: &(Chain, u64)| u64::from(has_family(&it.0)) * if is_whole { it.1 } else { 1 };
        let at = self.rng.weighted(unused.iter().map(weight))?;
        Some(if is_whole { unused.swap_remove(at).0 } else { unused[at].0.clone() })
    }

    /// Each of the first two times that earlier runs have covered a sequence makes it 16 times less likely.
    ///
    /// A sequence that breaks the server, or that awaits something which this server never does, is never covered. So a try counts
    /// half, or it would open every run.
    fn novelty(&self, sequence: &Block) -> u64 {
        let count = |all: &BTreeMap<String, u64>| {
            sequence.name().and_then(|name| all.get(name)).map_or(0, |it| *it)
        };
        let covered = count(&self.brief.covered.sequences);
        let familiarity = covered.saturating_add(covered.max(count(&self.brief.covered.aimed)));
        1 << (2 * 4_u64.saturating_sub(familiarity))
    }
}
