//! Plans the faults that follow the [opening](super::opening), in order of priority.
//!
//! 1. The [core sequences](CORE), which expose the most bugs, alternating with one short fault of
//!    each family that has not appeared yet.
//! 2. The [essential sequences](ESSENTIAL), in random order.
//! 3. All sequences, alternating with single faults, until the time is up.
//!
//! Durations are multiples of the server's election time, so a slow server gets the beginning of the
//! same schedule that a fast one gets. Some faults end before any election, and others outlast one,
//! because a leader that returns in its own term exposes different bugs than one that was replaced.

use whitewater_checker::recording::fault::Scope;
use whitewater_target::Rejoin;

use super::pools::{CatalogueEntry, ClusterTraits, takes_nodes_away};
use super::sequences::{
    BRIEFLY, CORE, ESSENTIAL, FaultSequence, KILL_DURING_CATCH_UP, LAST, LONG_REMOVAL, SEQUENCES,
    SequenceStep, failover,
};
use crate::engine::nemesis::{CUSTOM, PlannedFault, find};
use crate::engine::plan::timing::Timing;
use crate::engine::rng::SeededRng;

/// The RNG stream for the schedule.
const PURPOSE: u64 = 1;
/// The minimum duration of a single fault that is not an immediate restart.
const SHORT_MS: u64 = 200;
/// The downtime of an immediate restart, as by a process supervisor.
const AT_ONCE_MS: (u64, u64) = (100, 200);
/// The gap after such a restart. The node catches up, and the next one is killed while it is busy.
const AFTER_RESTART_MS: (u64, u64) = (150, 300);
/// Crash-recovery bugs need many kills. If the sequences have fewer than one in this time, quick
/// kills of followers are added.
const KILL_EVERY_MS: u64 = 1_500;
/// Those kills take at most 1/n of the time.
const QUICK_KILLS_SHARE: u64 = 5;
/// The number of new families that follow each core sequence.
const FAMILIES_EACH: usize = 3;
/// The number of sequences before each single fault.
const SEQUENCES_EACH: usize = 4;
/// One run in this many removes a member for a long time.
const AWAY_ONCE_IN: u64 = 4;

/// Faults that belong together. Their times are relative to the start of the group.
type Group = Vec<PlannedFault>;

/// A schedule under construction.
pub(super) struct Schedule<'a> {
    cluster: ClusterTraits,
    pools: &'a [Vec<CatalogueEntry>],
    rng: SeededRng,
    planned: Vec<PlannedFault>,
    /// The start of the first group.
    from_ms: u64,
    /// The earliest start of the next group.
    at_ms: u64,
    /// The latest end of any group.
    end_ms: u64,
    /// The midpoints of the gaps between groups.
    gaps_ms: Vec<u64>,
    kills: u64,
    /// The time spent on quick kills.
    quick_kills_ms: u64,
}

impl<'a> Schedule<'a> {
    pub(super) fn new(seed: u64, cluster: ClusterTraits, pools: &'a [Vec<CatalogueEntry>]) -> Self {
        let rng = SeededRng::new(seed, PURPOSE);
        let planned = Vec::new();
        let gaps_ms = Vec::new();
        Self {
            cluster,
            pools,
            rng,
            planned,
            from_ms: 0,
            at_ms: 0,
            end_ms: 0,
            gaps_ms,
            kills: 0,
            quick_kills_ms: 0,
        }
    }

    /// Fills the time from `from_ms` to `time_ms`. `new_families` has an entry for each fault that
    /// must come early, because it introduces a family or a fault from the target file.
    pub(super) fn fill(
        mut self,
        (from_ms, time_ms): (u64, u64),
        mut new_families: Vec<&[CatalogueEntry]>,
    ) -> Vec<PlannedFault> {
        if self.pools.is_empty() {
            return Vec::new();
        }
        let last = LAST.into_iter().find(|sequence| self.is_usable(sequence));
        let last = last.map_or_else(Vec::new, |sequence| self.steps(sequence));
        (self.from_ms, self.at_ms) = (from_ms, from_ms);
        self.end_ms = time_ms.saturating_sub(length_ms(&last) + self.cluster.gap_ms());
        self.rng.shuffle(&mut new_families);
        self.add_core(new_families);
        self.add_the_rest();
        self.add_absence(time_ms / 2);
        self.planned.iter_mut().for_each(|fault| fault.optional = true);
        (self.at_ms, self.end_ms) = (self.at_ms.max(self.end_ms), time_ms);
        self.insert_group(last);
        self.planned
    }

    fn add_core(&mut self, mut new_families: Vec<&[CatalogueEntry]>) {
        let first_usable =
            |choices: &&[FaultSequence]| choices.iter().copied().find(|it| self.is_usable(it));
        let themes = CORE.map(|theme| theme.iter().filter_map(first_usable).collect::<Vec<_>>());
        let mut core = interleave(themes.to_vec(), &mut self.rng);
        while !core.is_empty() || !new_families.is_empty() {
            core.pop().into_iter().for_each(|sequence| self.add_sequence(sequence));
            for pool in new_families.split_off(new_families.len().saturating_sub(FAMILIES_EACH)) {
                let group = self.brief(pool);
                self.add(group);
            }
        }
    }

    /// Alternates sequences and single faults until time runs out. It uses all of them in random
    /// order before repeating any.
    fn add_the_rest(&mut self) {
        let essential = ESSENTIAL.iter().copied().filter(|it| self.is_usable(it)).collect();
        for sequence in interleave(vec![essential], &mut self.rng) {
            self.add_sequence(sequence);
        }
        let usable = self.sequences();
        let mut sequences = Vec::new();
        let mut entries = Vec::new();
        loop {
            if sequences.len() < SEQUENCES_EACH {
                sequences.splice(..0, interleave(usable.clone(), &mut self.rng));
            }
            if entries.is_empty() {
                entries = interleave(self.pools.to_vec(), &mut self.rng);
            }
            let Some(entry) = entries.pop() else { return };
            let single = self.single(entry);
            if !self.add(single)
                && self.at_ms + AT_ONCE_MS.1 + self.cluster.observable_ms() > self.end_ms
            {
                return;
            }
            for sequence in sequences.split_off(sequences.len().saturating_sub(SEQUENCES_EACH)) {
                self.add_sequence(sequence);
            }
        }
    }

    /// Sometimes removes a member for a long time, while later faults hit the others. Five nodes
    /// become four, which can be partitioned evenly and can split votes. The member returns to
    /// snapshots and configurations that it has never seen.
    fn add_absence(&mut self, duration_ms: u64) {
        let Some((_, fault)) = self.choices(&LONG_REMOVAL).pop() else { return };
        // Start as late as possible, because the core sequences come first and need two spare nodes.
        let gap = self.gaps_ms.iter().rfind(|at_ms| *at_ms + duration_ms <= self.end_ms);
        let Some(&at_ms) = gap.filter(|_| self.cluster.nodes >= 5) else { return };
        if self.rng.one_in(AWAY_ONCE_IN) {
            let away = self.planned_fault(fault.slug, at_ms, duration_ms);
            self.planned.insert(self.planned.partition_point(|it| it.at_ms < at_ms), away);
        }
    }

    fn add_sequence(&mut self, sequence: FaultSequence) {
        let mut group = self.steps(sequence);
        group.extend(self.kill_in_catch_up(&group));
        self.add(group);
    }

    /// Adds a group if it fits, followed by the quick kills that are due.
    fn add(&mut self, group: Group) -> bool {
        if !self.insert_group(group) {
            return false;
        }
        let Some((_, fault)) = self.quick_kill() else { return true };
        while self.is_short_of_kills(0)
            && self.quick_kills_ms * QUICK_KILLS_SHARE < self.at_ms - self.from_ms
        {
            let down_ms = self.rng.between(AT_ONCE_MS.0, AT_ONCE_MS.1);
            if self.at_ms + down_ms > self.end_ms {
                break;
            }
            let kill = self.planned_fault(fault.slug, self.at_ms, down_ms);
            self.planned.push(kill);
            let gap_ms = self.rng.between(AFTER_RESTART_MS.0, AFTER_RESTART_MS.1);
            let takes_ms = down_ms + self.cluster.timing.boot_ms + gap_ms;
            self.at_ms += takes_ms;
            self.quick_kills_ms += takes_ms;
            self.kills += 1;
        }
        true
    }

    /// Whether the schedule would have too few kills after `more_ms` without one.
    fn is_short_of_kills(&self, more_ms: u64) -> bool {
        self.kills * KILL_EVERY_MS < self.at_ms + more_ms - self.from_ms
    }

    /// Appends a group and the gap after it. Returns false if the group does not fit.
    fn insert_group(&mut self, group: Group) -> bool {
        let lasts_ms = length_ms(&group);
        if self.at_ms + lasts_ms > self.end_ms {
            return false;
        }
        let gap_ms = self.recovery_ms(&group)
            + self.rng.between(self.cluster.gap_ms(), self.cluster.observable_ms());
        self.kills += group.iter().filter(|it| is_kill(it)).count() as u64;
        let start_ms = self.at_ms;
        self.planned
            .extend(group.into_iter().map(|it| PlannedFault { at_ms: start_ms + it.at_ms, ..it }));
        self.at_ms += lasts_ms + gap_ms;
        self.gaps_ms.push(self.at_ms - gap_ms / 2);
        true
    }

    /// How long after the end of a group its nodes will have restarted and elected a leader.
    fn recovery_ms(&self, group: &Group) -> u64 {
        let Timing { election_ms, boot_ms, .. } = self.cluster.timing;
        let recovered_ms = |planned: &PlannedFault| {
            let victims = find(&planned.fault).map(|(_, fault)| &fault.victims);
            let start_ms = planned.end_ms() - planned.duration_ms.max(1);
            let elected_ms = match victims.map(|it| (it.has_leader, it.keeps_quorum)) {
                Some((Some(true), true)) => start_ms + election_ms,
                Some((Some(true), false)) => planned.end_ms() + election_ms,
                _ => 0,
            };
            if is_kill(planned) { elected_ms.max(planned.end_ms() + boot_ms) } else { 0 }
        };
        group.iter().map(recovered_ms).max().unwrap_or(0).saturating_sub(length_ms(group))
    }

    fn planned_fault(&mut self, slug: &str, at_ms: u64, duration_ms: u64) -> PlannedFault {
        let fault = slug.to_owned();
        let pick = self.rng.next_u64();
        PlannedFault { fault, at_ms, duration_ms, pick, ..PlannedFault::default() }
    }

    fn steps(&mut self, sequence: FaultSequence) -> Group {
        let election_ms = self.cluster.timing.election_ms;
        let mut group = Group::new();
        for step in sequence {
            let choices = self.choices(step);
            let (_, fault) = choices[self.rng.index(choices.len())];
            let percent = self.rng.between(step.after_percent.0, step.after_percent.1);
            let at_ms = group.last().map_or(0, |it| it.at_ms + it.duration_ms * percent / 100);
            let duration_ms = step.lasts_ms(election_ms, &mut self.rng);
            group.push(PlannedFault {
                trigger: step.trigger(election_ms, &mut self.rng),
                hits_same_node: step.same_node,
                until_failover: step.after_failover.map(|tenths| failover(election_ms, tenths)),
                ..self.planned_fault(fault.slug, at_ms, duration_ms)
            });
        }
        group
    }

    /// Kills a node again while it catches up after a long absence, when it applies many entries of
    /// which only some are on disk. It is added only while the run is short of kills.
    fn kill_in_catch_up(&mut self, group: &Group) -> Option<PlannedFault> {
        let election_ms = self.cluster.timing.election_ms;
        let is_due = self.is_short_of_kills(length_ms(group));
        let choices = self.choices(&KILL_DURING_CATCH_UP);
        let (_, fault) = choices.first().filter(|_| is_due && self.cluster.nodes >= 3)?;
        let is_away = |it: &&PlannedFault| {
            it.duration_ms >= election_ms && find(&it.fault).is_some_and(takes_nodes_away)
        };
        let back_ms = group.iter().filter(is_away).map(|it| it.at_ms + it.duration_ms).max()?;
        let duration_ms = KILL_DURING_CATCH_UP.lasts_ms(election_ms, &mut self.rng);
        let trigger = KILL_DURING_CATCH_UP.trigger(election_ms / 2, &mut self.rng);
        let at_ms = (back_ms - election_ms / 10).max(group.last()?.at_ms);
        Some(PlannedFault { trigger, ..self.planned_fault(fault.slug, at_ms, duration_ms) })
    }

    /// A short fault that introduces a family, if possible without an election.
    fn brief(&mut self, pool: &[CatalogueEntry]) -> Group {
        let mut mild = pool.to_vec();
        mild.retain(|entry| entry.1.victims.keeps_quorum && !self.cluster.may_depose(*entry));
        let pool = if mild.is_empty() { pool } else { &mild };
        let (_, fault) = pool[self.rng.index(pool.len())];
        vec![self.planned_fault(fault.slug, 0, self.cluster.observable_ms())]
    }

    /// One fault that is very short, shorter than an election, or longer than one.
    fn single(&mut self, entry @ (family, fault): CatalogueEntry) -> Group {
        let (cluster, own) = (self.cluster, self.cluster.timing);
        // A fault that cannot cause an election need not last longer on a slower server.
        let is_long = cluster.may_depose(entry) || own.election_ms < Timing::default().election_ms;
        let Timing { election_ms, isolation_ms, .. } =
            if is_long { own } else { Timing::default() };
        let short_ms = cluster.scaled_ms(SHORT_MS);
        let (from_ms, to_ms) = match (self.rng.below(3), family.scope == Scope::ProcessDown) {
            (0, true) => AT_ONCE_MS,
            (0, false) | (1, true) => (short_ms, election_ms.max(short_ms)),
            _ => (election_ms, isolation_ms),
        };
        let duration_ms = self.rng.between(from_ms, to_ms);
        let is_awaited = duration_ms >= election_ms && cluster.may_depose(entry);
        let until_failover = is_awaited.then(|| failover(election_ms, BRIEFLY));
        let mut group =
            vec![PlannedFault { until_failover, ..self.planned_fault(fault.slug, 0, duration_ms) }];
        group.extend(self.kill_in_catch_up(&group));
        group
    }

    /// The kill of a single node that is not known to be the leader.
    fn quick_kill(&self) -> Option<CatalogueEntry> {
        self.choices(&KILL_DURING_CATCH_UP).first().copied().filter(|_| self.cluster.nodes >= 3)
    }

    /// The sequences whose faults are all available, grouped by theme.
    pub(super) fn sequences(&self) -> Vec<Vec<FaultSequence>> {
        let usable = |theme: &&[FaultSequence]| {
            theme.iter().copied().filter(|it| self.is_usable(it)).collect()
        };
        SEQUENCES.iter().map(usable).collect()
    }

    fn is_usable(&self, sequence: FaultSequence) -> bool {
        // A two-node cluster cannot spare a node.
        self.cluster.nodes >= 3 && sequence.iter().all(|step| !self.choices(step).is_empty())
    }

    /// The faults that can fill a step of a sequence: the named one, or those of its family that
    /// affect as many nodes if the target does not report its leader.
    fn choices(&self, step: &SequenceStep) -> Vec<CatalogueEntry> {
        let Some((own_family, own)) = find(step.fault) else { return Vec::new() };
        // A node that joins with an empty disk may give up if its peers are unreachable, so no other
        // fault may overlap such a change.
        if own_family.scope == Scope::Members && self.cluster.admin.rejoin != Rejoin::WithData {
            return Vec::new();
        }
        let is_it = |(family, fault): &CatalogueEntry| match self.cluster.reports_leader {
            true => own.slug == fault.slug,
            false => {
                own_family.name == family.name
                    && (fault.victims.keeps_quorum || !own.victims.keeps_quorum)
            }
        };
        self.pools.iter().flatten().copied().filter(is_it).collect()
    }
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

fn length_ms(group: &Group) -> u64 {
    group.iter().map(PlannedFault::end_ms).max().unwrap_or(0)
}

fn is_kill(planned: &PlannedFault) -> bool {
    find(&planned.fault).is_some_and(|(family, _)| family.scope == Scope::ProcessDown)
}

/// Shuffles the pools and interleaves them, so that a short run gets some of each. The result is
/// reversed, for popping.
fn interleave<T: Copy>(mut pools: Vec<Vec<T>>, rng: &mut SeededRng) -> Vec<T> {
    pools.iter_mut().for_each(|pool| rng.shuffle(pool));
    rng.shuffle(&mut pools);
    let turns = pools.iter().map(Vec::len).max().unwrap_or(0);
    let turn = |at: usize| pools.iter().filter_map(move |pool| pool.get(at).copied());
    (0..turns).rev().flat_map(turn).collect()
}
