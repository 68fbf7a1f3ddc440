//! Fills the time after the [opening](super::opening) with the sequences of the [`Generator`].
//!
//! Every run begins with quick restarts, and ends with fixed sequences. In between, the seed decides,
//! with these exceptions:
//!
//! - A cluster of an even size is split in half once, because no other fault shows a quorum of exactly half.
//! - A family that has not appeared by half-time gets a short fault.
//! - If the user has selected the families, they share the time equally.

use std::collections::{BTreeMap, BTreeSet};

use whitewater_target::{CustomFault, CustomFaultNodes};

use super::generator::{Chain, Generator, Source, families};
use super::pools::CatalogueEntry;
use crate::nemesis::{CUSTOM, Statement, Step, find, slugs};
use crate::program::{Timeline, estimate, library};
use crate::rng::Stream;
use crate::timing::Timing;

/// A run of at least this length is extended if the restarts or a family would otherwise be missing.
pub(super) const FULL_RUN_MS: u64 = 30_000;
/// The time for the short fault of a missing family, without a restart.
const BRIEF_MS: u64 = 500;
/// The schedule is full when this many sequences in a row have not fitted.
const MISFITS_MAX: u32 = 10;

/// A schedule under construction.
pub(super) struct Schedule<'a> {
    pub(super) generator: Generator<'a>,
    /// The names of the library's sequences.
    pub(super) library: &'a BTreeSet<String>,
    pub(super) timing: Timing,
    pub(super) is_lean: bool,
    pub(super) timeline: Timeline,
    /// The families that have yet to appear, once for each fault that they need.
    pub(super) missing: Vec<&'a [CatalogueEntry]>,
    /// The families that share the time, with the time that each has had.
    pub(super) shared_ms: BTreeMap<&'static str, u64>,
    /// How long the leader's disk may hang before the closing sequences, if this seed does that. A leader that stays takes all of it.
    pub(super) hang_ms: Option<u64>,
    /// Whether the generator lacks the families that end a process. Each still gets its short fault, before all others.
    pub(super) spares_processes: bool,
}

impl Schedule<'_> {
    pub(super) fn fill(mut self, time_ms: u64) -> (Vec<Statement>, Vec<Step>) {
        let has_clients = self.generator.has_clients();
        // Without clients, few sequences can show a bug, so even a short run is extended for those.
        let limit_ms = |ms| if has_clients { ms } else { u64::MAX };
        let file = if has_clients { library::CLOSING } else { library::ELECTIONS };
        let hang = self
            .hang_ms
            .map(|it| self.generator.read(&format!("hang-disk leader until write within {it}ms")));
        let closing = [hang.unwrap_or_default(), self.generator.read(file)].concat().concat();
        let (from_ms, end_ms) =
            (self.timeline.at_ms, time_ms.saturating_sub(self.length_ms(&closing)));
        let extended_ms = if time_ms >= FULL_RUN_MS { u64::MAX } else { end_ms };
        if self.spares_processes {
            self.add_missing(extended_ms);
        }
        for restart in self.generator.read(library::RESTARTS) {
            self.add(restart, extended_ms, time_ms < FULL_RUN_MS);
        }
        if let Some(split) = self.generator.even_split() {
            self.add(split, limit_ms(end_ms), has_clients);
        }
        let shares = self.generator.mix.shares.clone();
        // Each source begins with the same debt, so that the one with the largest share comes first.
        let mut spent_ms: BTreeMap<Source, u64> =
            shares.keys().map(|it| (*it, self.timing.election_ms)).collect();
        let mut misfits = 0;
        while misfits < MISFITS_MAX && self.timeline.at_ms < end_ms {
            if self.timeline.at_ms >= from_ms.midpoint(end_ms) || misfits > 0 {
                self.add_missing(extended_ms);
            }
            // A long sequence must not take the time of the missing families.
            let end_ms =
                end_ms.saturating_sub(self.missing.len() as u64 * (BRIEF_MS + self.timing.boot_ms));
            if self.timeline.at_ms >= from_ms + end_ms.saturating_sub(from_ms) / 4
                && time_ms >= FULL_RUN_MS
                && std::mem::take(&mut self.generator.mix.has_flood)
            {
                let flood = self.generator.flood();
                self.add(flood, end_ms, true);
            }
            let start_ms = self.timeline.at_ms;
            let most_owed =
                shares.keys().copied().min_by_key(|it| 1_000 * spent_ms[it] / shares[it]);
            // Single faults fit into the rest of the time.
            let source = most_owed.filter(|_| misfits < MISFITS_MAX / 2).unwrap_or(Source::Single);
            let family = self.shared_ms.iter().min_by_key(|it| it.1).map(|it| *it.0);
            let chain = self.generator.next(source, family);
            misfits = if self.add(chain, end_ms, true) { 0 } else { misfits + 1 };
            let accounts =
                [spent_ms.get_mut(&source), family.and_then(|it| self.shared_ms.get_mut(it))];
            accounts.into_iter().flatten().for_each(|ms| *ms += self.timeline.at_ms - start_ms);
        }
        // The families that a lean run still lacks are required ones.
        self.add_missing(if self.is_lean { u64::MAX } else { extended_ms });
        let span_ms = from_ms.min(end_ms)..self.timeline.at_ms.min(end_ms);
        let background =
            if time_ms >= FULL_RUN_MS { self.generator.background(span_ms) } else { Vec::new() };
        self.add(closing, limit_ms(time_ms), false);
        self.timeline.merged(background)
    }

    /// Adds a short fault of each missing family, as far as it ends before `end_ms`.
    fn add_missing(&mut self, end_ms: u64) {
        for pool in self.missing.clone() {
            let brief = self.generator.brief(pool);
            self.add(brief, end_ms, false);
        }
    }

    fn length_ms(&self, chain: &Chain) -> u64 {
        chain.iter().map(|it| estimate(&mut it.clone(), 0, self.timing)).sum()
    }

    /// Appends a chain if it ends before `end_ms`.
    fn add(&mut self, chain: Chain, end_ms: u64, optional: bool) -> bool {
        if self.timeline.at_ms + self.length_ms(&chain) > end_ms {
            return false;
        }
        for mut sequence in chain {
            // In a random sequence a fault may well have no effect, so it does not introduce its family.
            let is_reliable = sequence.name().is_some_and(|it| self.library.contains(it))
                || sequence.faults.len() == 1;
            let missing = self.missing.len();
            for family in families(&sequence).filter(|_| is_reliable) {
                let at = self.missing.iter().position(|pool| pool[0].0.name == family);
                at.map(|at| self.missing.remove(at));
            }
            // A sequence that introduces a family is never left out.
            sequence
                .faults
                .iter_mut()
                .for_each(|it| it.optional = optional && self.missing.len() == missing);
            if sequence.faults[0].optional {
                sequence
                    .step
                    .as_sequence_mut()
                    .into_iter()
                    .for_each(|it| it.before_ms = Some(end_ms));
            }
            self.timeline.push(sequence, self.timing);
        }
        true
    }
}

/// Gives the faults of the `custom` family the names from the target file, in turn.
pub(super) fn name_custom_faults(
    faults: &mut [Statement],
    defined: &[CustomFault],
    seed: u64,
    reports_leader: bool,
) {
    let is_custom =
        |it: &&mut Statement| find(&it.fault).is_some_and(|(family, _)| family.name == CUSTOM.name);
    let first = Stream::CustomFaults.of(seed).index(defined.len().max(1));
    for (fault, custom) in
        faults.iter_mut().filter(is_custom).zip(defined.iter().cycle().skip(first))
    {
        fault.name = Some(custom.name.clone());
        // A sequence has chosen its nodes without knowing that this fault is only for the leader, or for a follower.
        if reports_leader && custom.nodes != CustomFaultNodes::Any {
            (fault.fault, fault.roles) = (slugs::CUSTOM_BY_ROLE.into(), Vec::new());
        }
    }
}
