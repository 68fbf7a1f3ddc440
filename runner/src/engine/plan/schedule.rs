//! Plans the faults that follow the [opening](super::opening), in order of priority.
//!
//! [Restarts](RESTARTS) and the [core sequences](CORE) come first. The others alternate with single
//! faults until the time is up, and [crashes](CRASHES) recur throughout. A slow server gets the
//! beginning of the schedule that a fast one gets. Three things change that order:
//!
//! - Sequences that earlier runs have covered come later.
//! - A family that has not appeared by half-time gets a short sequence or fault.
//! - If the user has selected the families, they share the time equally.

use std::collections::{BTreeMap, VecDeque};

use whitewater_checker::recording::fault::Scope;
use whitewater_target::Rejoin;

use super::pools::{CatalogueEntry, ClusterTraits, named};
use super::sequences::{
    CLOSING, CORE, CRASHES, OTHERS, RESTARTS, Sequence, SequenceSpec, TAKEOVER,
};
use crate::engine::nemesis::{CUSTOM, PlannedFault, Role, find};
use crate::engine::plan::timing::Timing;
use crate::engine::rng::SeededRng;

/// The RNG stream for the schedule.
const PURPOSE: u64 = 1;
/// The recurring crashes take 1/n of the time.
const CRASHES_SHARE: u64 = 4;
/// The number of sequences before each single fault.
const SEQUENCES_EACH: usize = 4;
/// The expected time after a sequence until a write and a poll show that the cluster has recovered.
const GAP_MS: u64 = 100;
/// A run of at least this length is extended if the restarts or a family would otherwise be missing.
const FULL_RUN_MS: u64 = 30_000;
/// The schedule is full when this many sequences in a row have not fitted.
const MISFITS_MAX: u32 = 10;
/// One run in this many removes a member for a long time.
const AWAY_ONCE_IN: u64 = 4;
const REMOVAL: &str = "membership-remove-follower";

/// A schedule under construction.
pub(super) struct Schedule<'a> {
    cluster: ClusterTraits,
    pools: &'a [Vec<CatalogueEntry>],
    /// How often earlier runs have covered each sequence.
    covered: &'a BTreeMap<String, u64>,
    rng: SeededRng,
    planned: Vec<PlannedFault>,
    /// The expected start of each sequence so far.
    starts_ms: Vec<u64>,
    /// The expected start of the next sequence.
    at_ms: u64,
    /// The latest end of any sequence.
    end_ms: u64,
    /// The families that have yet to appear, once for each fault that they need.
    missing: Vec<&'a [CatalogueEntry]>,
    /// The time that each family has had.
    spent_ms: BTreeMap<&'static str, u64>,
}

impl<'a> Schedule<'a> {
    pub(super) fn new(
        seed: u64,
        cluster: ClusterTraits,
        pools: &'a [Vec<CatalogueEntry>],
        covered: &'a BTreeMap<String, u64>,
    ) -> Self {
        Self {
            cluster,
            pools,
            covered,
            rng: SeededRng::new(seed, PURPOSE),
            planned: Vec::new(),
            starts_ms: Vec::new(),
            at_ms: 0,
            end_ms: 0,
            missing: Vec::new(),
            spent_ms: pools.iter().map(|pool| (pool[0].0.name, 0)).collect(),
        }
    }

    /// The names of all sequences that the run could have.
    pub(super) fn names(&self) -> Vec<&'static str> {
        let all = [RESTARTS, CORE, CRASHES, &[TAKEOVER, CLOSING]].into_iter().chain(OTHERS);
        all.flat_map(|specs| self.usable(specs)).filter_map(|it| it.name).collect()
    }

    /// Fills the time from `from_ms` to `time_ms`. `missing` has an entry for each fault that the run
    /// must have, because it introduces a family or a fault from the target file.
    pub(super) fn fill(
        mut self,
        (from_ms, time_ms): (u64, u64),
        missing: Vec<&'a [CatalogueEntry]>,
        shares_time: bool,
    ) -> Vec<PlannedFault> {
        if self.pools.is_empty() {
            return Vec::new();
        }
        let closing = self.usable(&[CLOSING]).pop().map(|sequence| self.draw(&sequence));
        let end_ms = time_ms.saturating_sub(closing.as_ref().map_or(0, |it| it.1));
        let extended_ms = if time_ms >= FULL_RUN_MS { u64::MAX } else { end_ms };
        (self.at_ms, self.end_ms, self.missing) = (from_ms, extended_ms, missing);
        for restart in self.usable(RESTARTS) {
            let faults = self.draw(&restart);
            self.insert(faults, time_ms < FULL_RUN_MS);
        }
        self.end_ms = end_ms;
        let mut crashes = self.usable(CRASHES).into_iter().cycle();
        let mut queue = VecDeque::new();
        let (mut crashes_ms, mut misfits) = (0, 0);
        while misfits < MISFITS_MAX {
            if self.at_ms >= from_ms.midpoint(end_ms) || misfits > 0 {
                self.add_missing(extended_ms);
            }
            let start_ms = self.at_ms;
            let family =
                self.spent_ms.iter().min_by_key(|it| it.1).map(|it| *it.0).filter(|_| shares_time);
            let is_wanted = |it: &Sequence| family.is_none_or(|family| it.family == family);
            let lacks_crashes = misfits == 0 && crashes_ms * CRASHES_SHARE < start_ms - from_ms;
            let crash = crashes.clone().next().filter(|it| lacks_crashes && is_wanted(it));
            let sequence = crash.clone().unwrap_or_else(|| self.next(&mut queue, is_wanted));
            misfits = if self.add(&sequence) { 0 } else { misfits + 1 };
            if crash.is_some() {
                crashes.next();
                crashes_ms += self.at_ms - start_ms;
            }
        }
        self.add_absence(time_ms / 4);
        self.end_ms = time_ms;
        if let Some(faults) = closing {
            self.insert(faults, false);
        }
        self.planned
    }

    /// Takes the first wanted sequence. Every family has single faults, so each round has one.
    fn next(
        &mut self,
        queue: &mut VecDeque<Sequence>,
        is_wanted: impl Fn(&Sequence) -> bool,
    ) -> Sequence {
        loop {
            match queue.iter().position(&is_wanted).and_then(|at| queue.remove(at)) {
                Some(sequence) => return sequence,
                None => queue.extend(self.round().into_iter().filter(&is_wanted)),
            }
        }
    }

    /// Every sequence once, with single faults of every family in between.
    fn round(&mut self) -> Vec<Sequence> {
        let mut sequences = self.usable(CORE);
        let core = sequences.len();
        let themes = OTHERS.map(|theme| self.usable(theme)).to_vec();
        sequences.extend(interleave(themes, &mut self.rng).into_iter().rev());
        sequences.sort_by_key(|it| {
            it.name.and_then(|name| self.covered.get(name)).copied().unwrap_or(0)
        });
        let mut entries = interleave(self.pools.to_vec(), &mut self.rng);
        let others = sequences.split_off(core);
        let mut chunks = others.chunks(SEQUENCES_EACH);
        for _ in 0..chunks.len().max(2 * self.pools.len()) {
            sequences
                .extend(entries.pop().map(|it| Sequence::single(it, self.cluster, &mut self.rng)));
            sequences.extend_from_slice(chunks.next().unwrap_or_default());
        }
        sequences
    }

    fn usable(&self, specs: &[SequenceSpec]) -> Vec<Sequence> {
        specs.iter().filter_map(|spec| spec.usable(self.cluster, self.pools)).collect()
    }

    /// Adds something short for each missing family, as far as it ends before `end_ms`: a core sequence
    /// that needs no election, or else one fault.
    fn add_missing(&mut self, end_ms: u64) {
        let usual_end_ms = std::mem::replace(&mut self.end_ms, end_ms);
        for pool in self.missing.clone() {
            let mut core = self.usable(CORE).into_iter();
            let short = core.find(|it| it.family == pool[0].0.name && it.spares_leader());
            if !short.is_some_and(|sequence| self.add(&sequence)) {
                let brief = Sequence::brief(pool, self.cluster, &mut self.rng);
                self.add(&brief);
            }
        }
        self.end_ms = usual_end_ms;
    }

    /// Adds a sequence and its takeover. Returns false if it does not fit.
    fn add(&mut self, sequence: &Sequence) -> bool {
        let start_ms = self.at_ms;
        let faults = self.draw(sequence);
        if !self.insert(faults, true) {
            return false;
        }
        if let Some(takeover) = self.usable(&[TAKEOVER]).pop().filter(|_| sequence.has_takeover) {
            let mut faults = self.draw(&takeover);
            faults.0[0].hits_same_node = true;
            self.insert(faults, true);
        }
        self.spent_ms.entry(sequence.family).and_modify(|it| *it += self.at_ms - start_ms);
        true
    }

    /// A sequence's faults with their expected times from its start, and its expected length.
    fn draw(&mut self, sequence: &Sequence) -> (Vec<PlannedFault>, u64) {
        let timing = self.cluster.timing;
        let (mut faults, mut number, mut stage_ms, mut end_ms) = (Vec::new(), 0, 0, 0);
        for step in &sequence.steps {
            let mut fault = step.plan(timing.election_ms, &mut self.rng);
            let takes_ms = expected_ms(&fault, timing);
            let stage = fault.stage.get_or_insert_default();
            if std::mem::replace(&mut number, stage.number) != stage.number {
                stage_ms = end_ms;
            }
            stage.name = sequence.name.map(str::to_owned);
            fault.at_ms = stage_ms + stage.after_ms;
            end_ms = end_ms.max(fault.at_ms + takes_ms + stage.wait_ms);
            faults.push(fault);
        }
        faults.sort_by_key(|fault| fault.at_ms);
        (faults, end_ms + GAP_MS)
    }

    /// Appends a sequence if it fits. One that introduces a family is never left out.
    fn insert(
        &mut self,
        (faults, length_ms): (Vec<PlannedFault>, u64),
        mut optional: bool,
    ) -> bool {
        if self.at_ms + length_ms > self.end_ms {
            return false;
        }
        for (family, _) in faults.iter().filter_map(|it| find(&it.fault)) {
            if let Some(at) = self.missing.iter().position(|pool| pool[0].0.name == family.name) {
                self.missing.remove(at);
                optional = false;
            }
        }
        self.starts_ms.push(self.at_ms);
        for mut fault in faults {
            fault.stage.get_or_insert_default().sequence = self.starts_ms.len() as u32;
            self.planned.push(PlannedFault { at_ms: self.at_ms + fault.at_ms, optional, ..fault });
        }
        self.at_ms += length_ms;
        true
    }

    /// The start of the last core sequence that neither this run nor an earlier one has had before.
    fn last_new_core_ms(&self) -> u64 {
        let names = self.usable(CORE).into_iter().filter_map(|it| it.name);
        let new = names.filter(|name| self.covered.get(*name).is_none_or(|count| *count == 0));
        let first = |name| {
            let has_name = |it: &&PlannedFault| {
                it.stage.as_ref().is_some_and(|it| it.name.as_deref() == Some(name))
            };
            self.planned.iter().find(has_name)
        };
        new.filter_map(first).map(|it| it.at_ms).max().unwrap_or(0)
    }

    /// Sometimes removes a member for a long time, while later faults hit the others. Five nodes
    /// become four, which can be partitioned evenly and can split votes. The member returns to
    /// snapshots and configurations that it has never seen.
    fn add_absence(&mut self, duration_ms: u64) {
        let is_possible = self.cluster.nodes >= 5
            && self.cluster.admin.rejoin == Rejoin::WithData
            && named(self.pools, REMOVAL).is_some();
        // Start as late as possible, and not before a core sequence has had its two spare nodes once.
        let latest = self.starts_ms.iter().rfind(|at_ms| *at_ms + duration_ms <= self.end_ms);
        let core_ms = self.last_new_core_ms();
        let after_core = self.starts_ms.iter().find(|at_ms| **at_ms > core_ms);
        let Some((latest, after_core)) = latest.zip(after_core).filter(|_| is_possible) else {
            return;
        };
        let at_ms = latest.max(after_core) - GAP_MS / 2;
        let duration_ms = duration_ms.min(self.end_ms.saturating_sub(at_ms));
        if self.rng.one_in(AWAY_ONCE_IN) {
            let (fault, pick) = (REMOVAL.to_owned(), self.rng.next_u64());
            let away = PlannedFault {
                fault,
                at_ms,
                duration_ms,
                pick,
                optional: true,
                ..PlannedFault::default()
            };
            self.planned.insert(self.planned.partition_point(|it| it.at_ms < at_ms), away);
        }
    }
}

/// How long a fault delays the next stage. The estimate is low, because a sequence never starts
/// before its planned time, while those that no longer fit are simply left out.
fn expected_ms(planned: &PlannedFault, timing: Timing) -> u64 {
    let Some((family, fault)) = find(&planned.fault) else { return 0 };
    let hits_leader =
        planned.roles().contains(&Role::Leader) || fault.victims.has_leader == Some(true);
    let election_ms = if hits_leader { timing.election_ms } else { 0 };
    let failover_ms = planned.until_failover.map_or(0, |it| election_ms + it.after_ms);
    let trigger_ms = planned.trigger.map_or(0, |it| it.within_ms / 3 + it.after_ms);
    let boot_ms = if family.scope == Scope::ProcessDown { timing.boot_ms } else { 0 };
    trigger_ms + planned.duration_ms.max(failover_ms) + boot_ms
}

/// Gives the faults of the `custom` family the names from the target file, in turn.
pub(super) fn name_custom_faults(faults: &mut [PlannedFault], names: &[String], seed: u64) {
    let is_custom = |it: &&mut PlannedFault| {
        find(&it.fault).is_some_and(|(family, _)| family.name == CUSTOM.name)
    };
    let first = SeededRng::new(seed, PURPOSE).index(names.len().max(1));
    let names = names.iter().cycle().skip(first);
    faults
        .iter_mut()
        .filter(is_custom)
        .zip(names)
        .for_each(|(fault, name)| fault.name = Some(name.clone()));
}

/// Shuffles the pools and interleaves them, so that a short run gets some of each. The result is
/// reversed, for popping.
fn interleave<T: Clone>(mut pools: Vec<Vec<T>>, rng: &mut SeededRng) -> Vec<T> {
    pools.iter_mut().for_each(|pool| rng.shuffle(pool));
    rng.shuffle(&mut pools);
    let turns = pools.iter().map(Vec::len).max().unwrap_or(0);
    let turn = |at: usize| pools.iter().filter_map(move |pool| pool.get(at).cloned());
    (0..turns).rev().flat_map(turn).collect()
}
