//! Generates the fault schedule: which faults are injected, when, and for how long.
//!
//! A schedule has three parts:
//! 1. For slow servers, a burst of quick kills.
//! 2. The required faults, one at a time in random order: for each family, one that hits the leader
//!    and one that spares it.
//! 3. [Fault sequences](super::sequences) alternating with single faults. They are ordered so that a
//!    short run gets some of each kind and a long run gets all of them. One to three faults are
//!    active at a time.
//!
//! Durations follow from the server's [`Timing`]. Some faults end before any election, and others
//! outlast one, because a leader that returns in its own term exposes different bugs than one that
//! was replaced.

use whitewater_checker::fault::Scope;

use super::ClusterTraits;
use super::sequences::{
    ESSENTIAL, FaultSequence, KILL_DURING_CATCH_UP, LAST, LONG_REMOVAL, SEQUENCES, SequenceStep,
};
use crate::nemesis::{Family, Fault, PlannedFault, Targeting, Trigger, family, find};
use crate::rng::SeededRng;
use crate::timing::Timing;

/// The RNG stream for the schedule.
const PURPOSE: u64 = 1;
/// The range for the start of the first fault.
const FIRST_MS: (u64, u64) = (100, 400);
// These durations suit the bundled server's default election time. They are scaled down for faster
// servers.
/// The minimum duration of a required fault, so that its effect can be observed.
const LEAST_MS: u64 = 700;
/// The minimum duration of other faults.
const SHORT_MS: u64 = 200;
/// The minimum fault-free time between faults. Up to one election time is added.
const WORK_MS: u64 = 500;
/// An immediate restart, as by a process supervisor.
const AT_ONCE: DurationRange = DurationRange { least_ms: 100, from_ms: 100, to_ms: 200 };
/// The number of quick kills that accompany each single fault.
const QUICK_KILLS: usize = 2;
/// The maximum length of the initial burst of quick kills.
const VOLLEY_MAX_MS: u64 = 10_000;
/// The gap between kills in that burst. The restarted node catches up, and the next one is killed
/// while it is busy.
const VOLLEY_APART_MS: (u64, u64) = (200, 400);

/// The number of sequences before each single fault.
const SEQUENCES_EACH: usize = 4;

/// One run in this many removes a member for a long time.
const AWAY_ONCE_IN: u64 = 4;

/// A fault and its family.
pub(super) type CatalogueEntry = (&'static Family, &'static Fault);

/// A range of durations. It can shrink to `least_ms` if the run is short.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct DurationRange {
    least_ms: u64,
    from_ms: u64,
    to_ms: u64,
}

/// Generates the schedule for a fault phase of `time_ms`. The requested families always appear;
/// extras appear if there is time.
pub(super) fn faults(
    seed: u64,
    cluster: ClusterTraits,
    time_ms: u64,
    (families, extras): (&[String], &[String]),
) -> Result<Vec<PlannedFault>, String> {
    let rng = SeededRng::new(seed, PURPOSE);
    let mut pools = pools(families, cluster)?;
    if pools.is_empty() {
        return Ok(Vec::new());
    }
    let mut draft = Draft {
        cluster,
        time_ms,
        pools: &pools,
        rng,
        planned: Vec::new(),
        at_ms: 0,
        pauses: Vec::new(),
    };
    draft.add_volley(time_ms.saturating_sub(2 * least_ms(cluster, families)?) / 4);
    draft.add_required();
    let Draft { rng, planned, at_ms, pauses, .. } = draft;
    pools.extend(extras.iter().filter_map(|name| usable(name, cluster).ok()));
    let mut draft = Draft { cluster, time_ms, pools: &pools, rng, planned, at_ms, pauses };
    draft.add_the_rest();
    Ok(draft.planned)
}

/// A schedule under construction.
struct Draft<'a> {
    cluster: ClusterTraits,
    time_ms: u64,
    pools: &'a [Vec<CatalogueEntry>],
    rng: SeededRng,
    planned: Vec<PlannedFault>,
    /// The earliest start of the next fault: after all planned faults and the gap that follows
    /// them.
    at_ms: u64,
    /// The midpoints of the gaps after optional faults.
    pauses: Vec<u64>,
}

/// A fault with a start time relative to the start of its group.
struct Placed {
    fault: &'static str,
    from_ms: u64,
    lasts_ms: u64,
    pick: u64,
    trigger: Option<Trigger>,
    same_node: bool,
}

impl Placed {
    fn new(fault: &Fault, from_ms: u64, lasts_ms: u64, pick: u64) -> Self {
        let (trigger, strikes_again) = (None, false);
        Self { fault: fault.slug, from_ms, lasts_ms, pick, trigger, same_node: strikes_again }
    }

    fn end_ms(&self) -> u64 {
        let waits_ms = self.trigger.map_or(0, |it| it.within_ms + it.after_ms);
        self.from_ms + waits_ms + self.lasts_ms
    }
}

impl Draft<'_> {
    /// Adds a burst of kills that cause no election. With slow elections, the rest of the run has
    /// room for few kills, but crash-recovery bugs need many. The burst comes first, because a node
    /// that diverges may show it only after it becomes leader.
    fn add_volley(&mut self, spare_ms: u64) {
        let quick = quick_kills(self.pools);
        let Some((_, fault)) = quick.first().filter(|_| self.cluster.is_slow()) else { return };
        while self.cluster.nodes >= 3 && self.at_ms < spare_ms.min(VOLLEY_MAX_MS) {
            let lasts_ms = self.rng.between(AT_ONCE.from_ms, AT_ONCE.to_ms);
            let pause_ms = self.rng.between(VOLLEY_APART_MS.0, VOLLEY_APART_MS.1);
            let pick = self.rng.next_u64();
            self.place(&[Placed::new(fault, 0, lasts_ms, pick)], pause_ms);
        }
    }

    /// Adds the required faults one after another, in about a third of the run if that is enough.
    fn add_required(&mut self) {
        let (time_ms, pause) = (self.time_ms - self.at_ms, pause(self.cluster));
        let mut pool = required(self.pools, self.cluster, &mut self.rng);
        // The fault that must cause an election gets its time first. The others share the rest.
        let spare_ms = time_ms.saturating_sub(total_ms(&pool, pause, |it| it.least_ms));
        for (_, lasts) in pool.iter_mut().filter(|(_, it)| it.from_ms - it.least_ms <= spare_ms) {
            lasts.least_ms = lasts.from_ms;
        }
        // Add a quick kill of the leader last, when there is a log to recover.
        let killed = pool.iter().find(|((family, fault), _)| {
            family.scope == Scope::ProcessDown && fault.victims.has_leader != Some(false)
        });
        let killed = killed.map(|(entry, _)| (*entry, AT_ONCE));
        let with_it_ms =
            total_ms(&pool, pause, |it| it.least_ms) + pause.least_ms + AT_ONCE.least_ms;
        pool.extend(killed.filter(|_| with_it_ms <= time_ms));
        let least_ms = total_ms(&pool, pause, |it| it.least_ms);
        let wanted_ms = total_ms(&pool, pause, |it| it.to_ms) - least_ms;
        let spare_ms = (time_ms / 3).saturating_sub(least_ms).min(wanted_ms);
        // Scale the ranges so that all required faults fit, whichever values are drawn.
        let drawn = |lasts: DurationRange, rng: &mut SeededRng| {
            let fitted = |ms| lasts.least_ms + (ms - lasts.least_ms) * spare_ms / wanted_ms;
            rng.between(fitted(lasts.from_ms), fitted(lasts.to_ms))
        };
        self.at_ms += self.rng.between(FIRST_MS.0, FIRST_MS.1);
        for ((_, fault), lasts) in pool {
            let (lasts_ms, pause_ms) = (drawn(lasts, &mut self.rng), drawn(pause, &mut self.rng));
            if self.at_ms + lasts_ms > self.time_ms {
                return;
            }
            let pick = self.rng.next_u64();
            self.place(&[Placed::new(fault, 0, lasts_ms, pick)], pause_ms);
        }
    }

    /// Fills the remaining time and adds the final sequence.
    fn add_the_rest(&mut self) {
        let last = LAST.into_iter().find(|sequence| is_usable(sequence, self.pools, self.cluster));
        let last = last.map_or_else(Vec::new, |sequence| self.place_sequence(sequence));
        let lasts_ms = last.iter().map(Placed::end_ms).max().unwrap_or(0);
        let whole_ms = self.time_ms;
        self.time_ms = whole_ms.saturating_sub(lasts_ms + self.gap_ms());
        self.fill();
        self.add_absence(whole_ms / 2);
        self.at_ms = self.at_ms.max(self.time_ms);
        self.time_ms = whole_ms;
        self.place_where_it_fits(&last);
    }

    /// Sometimes removes a member for a long time, while later faults hit the others. Five nodes
    /// become four, which can be partitioned evenly and can split votes. The member returns to
    /// snapshots and configurations that it has never seen.
    fn add_absence(&mut self, lasts_ms: u64) {
        let Some((_, fault)) = choices(&LONG_REMOVAL, self.pools, self.cluster).pop() else {
            return;
        };
        // Start as late as possible, because the essential sequences come first and need two spare
        // nodes.
        let pause = self.pauses.iter().rfind(|at_ms| *at_ms + lasts_ms <= self.time_ms);
        let Some(&at_ms) = pause.filter(|_| self.cluster.nodes >= 5) else { return };
        if self.rng.one_in(AWAY_ONCE_IN) {
            let (fault, pick) = (fault.slug.to_owned(), self.rng.next_u64());
            let away =
                PlannedFault { fault, at_ms, duration_ms: lasts_ms, pick, ..Default::default() };
            self.planned.insert(self.planned.partition_point(|it| it.at_ms < at_ms), away);
            self.planned.iter_mut().zip(1..).for_each(|(planned, id)| planned.id = id);
        }
    }

    /// Alternates sequences and single faults until time runs out. It uses all of them in random
    /// order before repeating any.
    fn fill(&mut self) {
        let usable = sequences(self.pools, self.cluster);
        let (mut scenes, mut entries) = (interleave(usable.clone(), &mut self.rng), Vec::new());
        let sharpest = ESSENTIAL.iter().copied();
        let sharpest = sharpest.filter(|it| is_usable(it, self.pools, self.cluster));
        scenes.extend(interleave(vec![sharpest.collect()], &mut self.rng));
        loop {
            if scenes.len() < SEQUENCES_EACH {
                scenes.splice(..0, interleave(usable.clone(), &mut self.rng));
            }
            if entries.is_empty() {
                entries = interleave(self.pools.to_vec(), &mut self.rng);
            }
            for sequence in scenes.split_off(scenes.len().saturating_sub(SEQUENCES_EACH)) {
                let mut placed_steps = self.place_sequence(sequence);
                placed_steps.extend(self.kill_in_catch_up(&placed_steps));
                self.place_where_it_fits(&placed_steps);
            }
            let Some(entry) = entries.pop() else { return };
            let single = self.single(entry);
            if !self.place_where_it_fits(&single) {
                return;
            }
        }
    }

    fn place_where_it_fits(&mut self, faults: &[Placed]) -> bool {
        let lasts_ms = faults.iter().map(Placed::end_ms).max().unwrap_or(0);
        let fits = self.at_ms + lasts_ms <= self.time_ms;
        if fits {
            let pause_ms = self.gap_ms();
            self.place(faults, pause_ms);
            self.pauses.push(self.at_ms - pause_ms / 2);
        }
        fits
    }

    /// The fault-free gap after an optional fault.
    fn gap_ms(&mut self) -> u64 {
        let pause = pause(self.cluster);
        self.rng.between(pause.least_ms, pause.from_ms.max(self.cluster.timing.election_ms))
    }

    fn place(&mut self, faults: &[Placed], pause_ms: u64) {
        for placed in faults {
            self.planned.push(PlannedFault {
                id: self.planned.len() as u32 + 1,
                fault: placed.fault.to_owned(),
                at_ms: self.at_ms + placed.from_ms,
                duration_ms: placed.lasts_ms,
                pick: placed.pick,
                trigger: placed.trigger,
                strikes_again: placed.same_node,
            });
        }
        self.at_ms += faults.iter().map(Placed::end_ms).max().unwrap_or(0) + pause_ms;
    }

    fn place_sequence(&mut self, sequence: FaultSequence) -> Vec<Placed> {
        let (cluster, rng) = (self.cluster, &mut self.rng);
        let mut placed_steps: Vec<Placed> = Vec::new();
        for step in sequence {
            let choices = choices(step, self.pools, cluster);
            let (_, fault) = choices[rng.index(choices.len())];
            let percent = rng.between(step.after_percent.0, step.after_percent.1);
            let after_ms = |last: &Placed| last.from_ms + last.lasts_ms * percent / 100;
            let from_ms = placed_steps.last().map_or(0, after_ms);
            let lasts_ms = step.lasts_ms(cluster.timing.election_ms, rng);
            let placed = Placed::new(fault, from_ms, lasts_ms, rng.next_u64());
            let trigger = step.trigger(cluster.timing.election_ms, rng);
            placed_steps.push(Placed { trigger, same_node: step.same_node, ..placed });
        }
        placed_steps
    }

    /// Kills a node again while it catches up after a long absence, when it applies many entries of
    /// which only some are on disk. This is only for slow servers; fast ones get so many faults
    /// that it happens by chance.
    fn kill_in_catch_up(&mut self, behind: &[Placed]) -> Option<Placed> {
        let (cluster, rng) = (self.cluster, &mut self.rng);
        let election_ms = cluster.timing.election_ms;
        let choices = choices(&KILL_DURING_CATCH_UP, self.pools, cluster);
        let (_, fault) = choices.first().filter(|_| cluster.is_slow() && cluster.nodes >= 3)?;
        let is_away = |it: &&Placed| it.lasts_ms >= election_ms && takes_nodes_away(it.fault);
        let back_ms = behind.iter().filter(is_away).map(|it| it.from_ms + it.lasts_ms).max()?;
        let lasts_ms = KILL_DURING_CATCH_UP.lasts_ms(election_ms, rng);
        let trigger = KILL_DURING_CATCH_UP.trigger(election_ms / 2, rng);
        let from_ms = (back_ms - election_ms / 10).max(behind.last()?.from_ms);
        Some(Placed { trigger, ..Placed::new(fault, from_ms, lasts_ms, rng.next_u64()) })
    }

    /// One fault plus a few quick kills. Crash-recovery bugs need many kills, and these take little
    /// time. If the cluster can spare the nodes, they overlap the main fault.
    fn single(&mut self, entry: CatalogueEntry) -> Vec<Placed> {
        let lasts = any_length(entry, self.cluster, &mut self.rng);
        let lasts_ms = self.rng.between(lasts.from_ms, lasts.to_ms);
        let mut placed = vec![Placed::new(entry.1, 0, lasts_ms, self.rng.next_u64())];
        let caught = self.kill_in_catch_up(&placed);
        let (cluster, rng) = (self.cluster, &mut self.rng);
        let quick = quick_kills(self.pools);
        let gap = pause(cluster);
        let mut from_ms = match &caught {
            Some(kill) => kill.end_ms() + gap.least_ms,
            None if entry.1.victims.keeps_quorum && cluster.nodes >= 5 => rng.below(lasts_ms),
            None => lasts_ms + gap.least_ms,
        };
        placed.extend(caught);
        for _ in 0..if quick.is_empty() { 0 } else { QUICK_KILLS } {
            let (_, fault) = quick[rng.index(quick.len())];
            let lasts_ms = rng.between(AT_ONCE.from_ms, AT_ONCE.to_ms);
            placed.push(Placed::new(fault, from_ms, lasts_ms, rng.next_u64()));
            from_ms += lasts_ms + rng.between(gap.least_ms, gap.from_ms);
        }
        placed
    }
}

/// The kills that keep a majority and do not target the leader. The single-node kill is first.
fn quick_kills(pools: &[Vec<CatalogueEntry>]) -> Vec<CatalogueEntry> {
    let is_quick = |(family, fault): &CatalogueEntry| {
        let is_kill = family.is_default && family.scope == Scope::ProcessDown;
        is_kill && fault.victims.keeps_quorum && fault.victims.has_leader != Some(true)
    };
    pools.iter().flatten().copied().filter(is_quick).collect()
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

/// The sequences whose faults are all available, grouped by theme.
pub(super) fn sequences(
    pools: &[Vec<CatalogueEntry>],
    cluster: ClusterTraits,
) -> Vec<Vec<FaultSequence>> {
    let usable = |scenes: &&[FaultSequence]| {
        scenes.iter().copied().filter(|sequence| is_usable(sequence, pools, cluster)).collect()
    };
    SEQUENCES.iter().map(usable).collect()
}

fn is_usable(
    sequence: FaultSequence,
    pools: &[Vec<CatalogueEntry>],
    cluster: ClusterTraits,
) -> bool {
    // A two-node cluster cannot spare a node.
    cluster.nodes >= 3 && sequence.iter().all(|it| !choices(it, pools, cluster).is_empty())
}

/// The faults that can fill a step of a sequence: the named one, or any of its family if the target
/// does not report its leader.
fn choices(
    step: &SequenceStep,
    pools: &[Vec<CatalogueEntry>],
    cluster: ClusterTraits,
) -> Vec<CatalogueEntry> {
    let own = find(step.fault);
    let is_it = |(family, fault): &&CatalogueEntry| {
        own.is_some_and(|own| match cluster.reports_leader {
            true => own.1.slug == fault.slug,
            false => own.0.name == family.name,
        })
    };
    pools.iter().flatten().filter(is_it).copied().collect()
}

/// The shortest fault phase that fits the required faults of these families, for every seed.
///
/// # Errors
/// Fails if a family cannot be used in this cluster.
pub(super) fn least_ms(cluster: ClusterTraits, families: &[String]) -> Result<u64, String> {
    // The result is the same for every seed.
    let required = required(&pools(families, cluster)?, cluster, &mut SeededRng::new(0, PURPOSE));
    Ok(total_ms(&required, pause(cluster), |it| it.least_ms))
}

/// The total time for these faults in sequence, or 0 if there are none.
fn total_ms(
    faults: &[(CatalogueEntry, DurationRange)],
    pause: DurationRange,
    of: fn(&DurationRange) -> u64,
) -> u64 {
    let Some(pauses) = (faults.len() as u64).checked_sub(1) else { return 0 };
    FIRST_MS.1 + faults.iter().map(|(_, lasts)| of(lasts)).sum::<u64>() + pauses * of(&pause)
}

/// Whether a family can hit the leader, and whether it can spare it, in this cluster.
pub(super) fn roles(family: &str, cluster: ClusterTraits) -> Result<(bool, bool), String> {
    let pool = usable(family, cluster)?;
    Ok((has_role(&pool, true), has_role(&pool, false)))
}

/// Whether these families can force a leader change.
pub(super) fn replaces_leader(families: &[String], cluster: ClusterTraits) -> Result<bool, String> {
    Ok(pools(families, cluster)?.iter().flatten().any(|entry| may_depose(*entry, cluster)))
}

/// The roles that a run must cover: hitting the leader and sparing it. If neither can be
/// guaranteed, any one fault will do.
fn wanted(pool: &[CatalogueEntry]) -> Vec<Option<bool>> {
    let roles: Vec<_> =
        [true, false].into_iter().filter(|hits| has_role(pool, *hits)).map(Some).collect();
    if roles.is_empty() { vec![None] } else { roles }
}

/// Whether one of these faults is certain to hit (or to spare) the leader while keeping a majority.
fn has_role(pool: &[CatalogueEntry], hits: bool) -> bool {
    pool.iter().any(|entry| is_of_role(entry, hits))
}

fn is_of_role((_, fault): &CatalogueEntry, hits: bool) -> bool {
    fault.victims.has_leader == Some(hits) && fault.victims.keeps_quorum
}

/// Whether the fault makes its nodes unavailable to the others.
fn takes_nodes_away(fault: &str) -> bool {
    let is_away =
        |scope| matches!(scope, Scope::ProcessDown | Scope::ProcessPaused | Scope::LinksCut);
    find(fault).is_some_and(|(family, _)| is_away(family.scope))
}

/// Whether the fault can take the leader away while the others are still able to elect a new one.
fn may_depose((_, fault): CatalogueEntry, cluster: ClusterTraits) -> bool {
    let may_hit_leader = fault.victims.has_leader != Some(false);
    takes_nodes_away(fault.slug)
        && may_hit_leader
        && fault.victims.keeps_quorum
        && cluster.nodes >= 3
}

/// The timing from which a fault's duration is drawn. If the fault cannot cause an election, the
/// bundled server's timing is long enough for any server.
fn timing(entry: CatalogueEntry, cluster: ClusterTraits) -> Timing {
    let ours = Timing::default();
    let is_its_own = may_depose(entry, cluster) || cluster.timing.election_ms < ours.election_ms;
    if is_its_own { cluster.timing } else { ours }
}

/// Picks a range of durations: very short, shorter than an election, or longer than one.
fn any_length(entry: CatalogueEntry, cluster: ClusterTraits, rng: &mut SeededRng) -> DurationRange {
    let Timing { election_ms, isolation_ms: away_ms, .. } = timing(entry, cluster);
    let between = |from_ms, to_ms| DurationRange { least_ms: from_ms, from_ms, to_ms };
    match (rng.below(3), entry.0.scope == Scope::ProcessDown) {
        (0, true) => AT_ONCE,
        (0, false) | (1, true) => {
            let short_ms = cluster.scaled_ms(SHORT_MS);
            between(short_ms, election_ms.max(short_ms))
        }
        _ => between(election_ms, away_ms),
    }
}

/// The time between the end of one fault and the next.
fn pause(cluster: ClusterTraits) -> DurationRange {
    let [least_ms, from_ms] = [WORK_MS, LEAST_MS].map(|ms| cluster.scaled_ms(ms));
    let to_ms = least_ms + cluster.timing.election_ms;
    DurationRange { least_ms, from_ms: from_ms.min(to_ms), to_ms }
}

/// The usable faults of each family.
pub(super) fn pools(
    families: &[String],
    cluster: ClusterTraits,
) -> Result<Vec<Vec<CatalogueEntry>>, String> {
    families.iter().map(|family| usable(family, cluster)).collect()
}

/// The faults of a family that can be used in this cluster.
fn usable(name: &str, cluster: ClusterTraits) -> Result<Vec<CatalogueEntry>, String> {
    let aim = if cluster.reports_leader { Targeting::ByRole } else { Targeting::Random };
    let nodes = cluster.nodes;
    let entries = |family: &'static Family| family.faults.iter().map(move |fault| (family, fault));
    let of_family = family(name).into_iter().flat_map(entries);
    let aimed: Vec<CatalogueEntry> =
        of_family.filter(|(_, fault)| fault.victims.aim == aim).collect();
    if aimed.is_empty() && !cluster.reports_leader {
        return Err(format!(
            "the fault family `{name}` needs to know the leader, but the target does not report \
             it; remove `{name}` from --faults, or add a status section to the target file"
        ));
    }
    let is_usable = |(_, fault): &CatalogueEntry| fault.nodes_min() <= nodes;
    let usable: Vec<CatalogueEntry> = aimed.into_iter().filter(is_usable).collect();
    if usable.is_empty() {
        return Err(format!(
            "the fault family `{name}` needs more nodes than {nodes}; remove it from --faults, \
             or increase --nodes"
        ));
    }
    Ok(usable)
}

/// Picks the required faults, alternating between families. Each keeps a majority if that can be
/// guaranteed, and one lasts long enough to force an election.
fn required(
    pools: &[Vec<CatalogueEntry>],
    cluster: ClusterTraits,
    rng: &mut SeededRng,
) -> Vec<(CatalogueEntry, DurationRange)> {
    let mut rounds: [Vec<CatalogueEntry>; 2] = [Vec::new(), Vec::new()];
    for pool in pools {
        if wanted(pool) == [None] {
            rounds[0].push(pool[rng.index(pool.len())]);
            continue;
        }
        let hits_first = rng.one_in(2);
        for (round, hits_leader) in [hits_first, !hits_first].into_iter().enumerate() {
            let choice: Vec<_> = pool.iter().filter(|it| is_of_role(it, hits_leader)).collect();
            if !choice.is_empty() {
                rounds[round].push(*choice[rng.index(choice.len())]);
            }
        }
    }
    for round in &mut rounds {
        rng.shuffle(round);
    }
    let least_ms = cluster.scaled_ms(LEAST_MS);
    let lasts = |entry| DurationRange {
        least_ms,
        from_ms: least_ms,
        to_ms: timing(entry, cluster).isolation_ms,
    };
    let mut required: Vec<_> =
        rounds.concat().into_iter().map(|entry| (entry, lasts(entry))).collect();
    let mut long: Vec<_> =
        required.iter_mut().filter(|(entry, _)| may_depose(*entry, cluster)).collect();
    if !long.is_empty() {
        let chosen = rng.index(long.len());
        let (_, lasts) = &mut long[chosen];
        lasts.least_ms = least_ms.max(cluster.timing.election_ms);
        lasts.from_ms = lasts.to_ms * 2 / 3;
    }
    required
}
