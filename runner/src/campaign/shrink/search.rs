//! Finds a smaller plan that still causes the same violation. This module is pure logic and
//! executes no runs itself.
//!
//! [`smaller`] applies delta debugging (Zeller and Hildebrandt, 2002) to the faults, and then to
//! the other dimensions of the plan. Each call replays the search from the start, using the results
//! known so far, and stops at the first plan that has not been tried.
//!
//! Real runs are not deterministic, so a plan counts as failing if enough of its [`Tries`] fail.
//! The caller executes the runs that a [`Shrink`] asks for. It can save the search between any two
//! runs, and resume it later.

#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};
use whitewater_checker::recording::target::BUNDLED;
use whitewater_checker::store::rate::Rate;
use whitewater_history::analysis::Witness;

use crate::engine::nemesis::{PlannedFault, find};
use crate::engine::plan::Plan;
use crate::engine::workload::catalogue::specs;

/// The state of a search for a smaller plan.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Shrink {
    wanted: MinHits,
    original: Plan,
    /// The number of the original plan's faults that had started when the violation became certain.
    suspects: usize,
    stage: Stage,
    /// The runs of the current plan so far.
    tries: Tries,
    /// Each plan that the search has tried, and whether it fails.
    decided: Vec<(Plan, bool)>,
    /// The smallest failing plan so far.
    smallest: Plan,
    /// The next plan to try, or `None` if the search is exhausted.
    candidate: Option<Plan>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Stage {
    /// Checks that the original plan fails often enough for the search to be meaningful.
    Original,
    Search,
    /// Runs the smallest plan again to measure its failure rate, because one of many plans may have
    /// failed by chance.
    Confirm,
    Shrunk,
    Seldom,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Next {
    Try(Box<Plan>, u32),
    /// The smallest plan found, and its failure rate.
    Shrunk(Box<Plan>, Rate),
    TooRare(Rate),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decided {
    Nothing,
    Fails(Tries),
    Passes(Tries),
}

impl Shrink {
    /// Starts a search. `suspects` is the number of faults that had started when the violation
    /// became certain.
    pub(crate) fn new(original: Plan, suspects: usize, wanted: MinHits) -> Self {
        let (smallest, candidate) = smaller(&original, suspects, &[]);
        let stage = Stage::Original;
        let tries = Tries::default();
        let decided = Vec::new();
        Self { wanted, original, suspects, stage, tries, decided, smallest, candidate }
    }

    pub(crate) fn original(&self) -> &Plan {
        &self.original
    }

    pub(crate) fn wanted(&self) -> MinHits {
        self.wanted
    }

    pub(crate) fn smallest(&self) -> &Plan {
        &self.smallest
    }

    /// Returns the next step. It stays the same until a result is [reported](Self::record_run).
    pub(crate) fn next(&self) -> Next {
        let plan = self.candidate.as_ref().filter(|_| self.stage == Stage::Search);
        let plan = Box::new(plan.unwrap_or(&self.smallest).clone());
        match self.stage {
            Stage::Shrunk => Next::Shrunk(plan, self.tries.rate()),
            Stage::Seldom => Next::TooRare(self.tries.rate()),
            _ => Next::Try(plan, self.tries.made()),
        }
    }

    /// Predicts the next `count` runs on the assumption that none of them fails, so that they can
    /// be executed in parallel. The first failing run invalidates the rest.
    pub(crate) fn upcoming_runs(&self, count: usize) -> Vec<(Box<Plan>, u32)> {
        let mut guess = self.clone();
        let mut tries = Vec::new();
        while tries.len() < count
            && let Next::Try(plan, attempt) = guess.next()
        {
            guess.record_run(false);
            tries.push((plan, attempt));
        }
        tries
    }

    /// Records whether a run failed in the same way as the original one.
    pub(crate) fn record_run(&mut self, is_hit: bool) -> Decided {
        self.tries.add(is_hit);
        let decided = match self.stage {
            Stage::Confirm => self.tries.counted(self.wanted),
            _ => self.tries.decided(self.wanted),
        };
        let (Some(fails), tries) = (decided, self.tries) else { return Decided::Nothing };
        match (self.stage, fails) {
            (Stage::Original, true) => self.search(),
            (Stage::Search, _) => {
                self.decided.extend(self.candidate.take().map(|plan| (plan, fails)));
                self.search();
            }
            (Stage::Confirm, true) => self.stage = Stage::Shrunk,
            // The plan only failed by chance. Fall back to the previous, larger one.
            (Stage::Confirm, false) if self.smallest != self.original => {
                self.decided.iter_mut().for_each(|(plan, fails)| *fails &= *plan != self.smallest);
                self.search();
                self.enter(Stage::Confirm);
            }
            (Stage::Original | Stage::Confirm, false) => self.stage = Stage::Seldom,
            (Stage::Shrunk | Stage::Seldom, _) => {}
        }
        if fails { Decided::Fails(tries) } else { Decided::Passes(tries) }
    }

    /// Ends the search early and moves on to confirming the smallest plan so far. Returns false if
    /// the original plan has not been confirmed to fail yet.
    pub(crate) fn end_search(&mut self) -> bool {
        if self.stage == Stage::Search {
            self.enter(Stage::Confirm);
        }
        self.stage != Stage::Original
    }

    /// Whether the search gave up because the plan failed too rarely. That may have been bad luck.
    pub(crate) fn is_too_rare(&self) -> bool {
        self.stage == Stage::Seldom
    }

    /// Resumes a search that was ended early.
    pub(crate) fn resume(&mut self) {
        if matches!(self.stage, Stage::Confirm | Stage::Shrunk) && self.candidate.is_some() {
            self.enter(Stage::Search);
        }
    }

    /// Advances the search as far as the known results allow.
    fn search(&mut self) {
        (self.smallest, self.candidate) = smaller(&self.original, self.suspects, &self.decided);
        self.enter(if self.candidate.is_some() { Stage::Search } else { Stage::Confirm });
    }

    fn enter(&mut self, stage: Stage) {
        (self.stage, self.tries) = (stage, Tries::default());
    }
}

/// An upper limit for the runs of one plan, above any practical value.
const TRIES_MAX: u32 = 100;

/// The threshold at which a plan counts as failing. `2/3` means that two of three runs must fail in
/// the same way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MinHits {
    pub(crate) hits: u32,
    pub(crate) tries: u32,
}

impl MinHits {
    /// For simulated runs, which are deterministic.
    pub(crate) const EXACT: MinHits = MinHits { hits: 1, tries: 1 };
    /// The default for real runs.
    pub(crate) const DEFAULT: MinHits = MinHits { hits: 2, tries: 3 };
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected HITS/TRIES, such as 2/3, with 1 <= HITS <= TRIES <= {TRIES_MAX}")]
pub(crate) struct InvalidMinHits;

impl std::str::FromStr for MinHits {
    type Err = InvalidMinHits;

    fn from_str(text: &str) -> Result<Self, InvalidMinHits> {
        let parsed = text.split_once('/').and_then(|(hits, tries)| {
            Some(MinHits { hits: hits.parse().ok()?, tries: tries.parse().ok()? })
        });
        match parsed {
            Some(it) if (1..=it.tries).contains(&it.hits) && it.tries <= TRIES_MAX => Ok(it),
            _ => Err(InvalidMinHits),
        }
    }
}

impl std::fmt::Display for MinHits {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.hits, self.tries)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tries {
    hits: u32,
    misses: u32,
}

impl Tries {
    fn add(&mut self, is_hit: bool) {
        self.hits += u32::from(is_hit);
        self.misses += u32::from(!is_hit);
    }

    fn made(self) -> u32 {
        self.hits + self.misses
    }

    /// Returns whether the plan fails, as soon as further runs cannot change the answer.
    fn decided(self, wanted: MinHits) -> Option<bool> {
        match (self.hits >= wanted.hits, self.misses > wanted.tries - wanted.hits) {
            (true, _) => Some(true),
            (false, true) => Some(false),
            (false, false) => None,
        }
    }

    /// Returns whether the plan fails, but only after all runs, so that the failure rate is
    /// unbiased.
    fn counted(self, wanted: MinHits) -> Option<bool> {
        (self.made() >= wanted.tries).then_some(self.hits >= wanted.hits)
    }

    pub(crate) fn rate(self) -> Rate {
        Rate { hits: self.hits.into(), runs: self.made().into() }
    }
}

/// Returns the smallest plan that is known to fail, and the next plan to try. The latter is `None`
/// if the search is exhausted.
fn smaller(original: &Plan, suspects: usize, decided: &[(Plan, bool)]) -> (Plan, Option<Plan>) {
    let mut search = Search { plan: original.clone(), is_smaller: false, packs: true, decided };
    let open = search.all(suspects).err();
    (search.plan, open.map(|plan| *plan))
}

struct Search<'a> {
    plan: Plan,
    /// Whether the plan has shrunk in the current pass.
    is_smaller: bool,
    /// Whether the remaining faults move forward into the time that removed faults have freed.
    packs: bool,
    decided: &'a [(Plan, bool)],
}

/// An `Err` stops the search at a plan that has not been tried yet.
type Searched<T> = Result<T, Box<Plan>>;

impl Search<'_> {
    fn all(&mut self, suspects: usize) -> Searched<()> {
        self.last_faults(suspects)?;
        let mut chunk = self.plan.faults.len();
        loop {
            self.fewer_faults(chunk)?;
            Dimension::ALL.into_iter().try_for_each(|dimension| self.less(dimension))?;
            // Shrinking one dimension may allow the others to shrink further.
            if !std::mem::take(&mut self.is_smaller) {
                return Ok(());
            }
            chunk = 1;
        }
    }

    /// Returns whether a plan fails. If it does, the search continues from it.
    fn fails(&mut self, plan: Plan) -> Searched<bool> {
        if plan == self.plan || plan.validate().is_err() {
            return Ok(false);
        }
        let fails = self.decided.iter().find(|(decided, _)| *decided == plan).map(|it| it.1);
        let fails = fails.ok_or_else(|| Box::new(plan.clone()))?;
        if fails {
            (self.plan, self.is_smaller) = (plan, true);
        }
        Ok(fails)
    }

    /// Tries to keep only the last few faults before the violation. Usually the last one is the
    /// cause.
    fn last_faults(&mut self, suspects: usize) -> Searched<()> {
        let mut count = suspects.min(1);
        while count > 0 {
            let last: Vec<usize> = (suspects - count..suspects).collect();
            if self.fails(keeping(&self.plan, &last, self.packs))? {
                return Ok(());
            }
            // If the plan passes even with all suspects, their timing matters, so stop moving them.
            self.packs = count < suspects;
            count = if self.packs { (2 * count).min(suspects) } else { 0 };
        }
        Ok(())
    }

    /// Tries to remove each run of `chunk` consecutive faults, and then repeats with smaller
    /// chunks.
    fn fewer_faults(&mut self, mut chunk: usize) -> Searched<()> {
        loop {
            let mut at = 0;
            while at < self.plan.faults.len() {
                let all = 0..self.plan.faults.len();
                let rest: Vec<usize> =
                    all.filter(|index| !(at..at + chunk).contains(index)).collect();
                if !self.fails(keeping(&self.plan, &rest, self.packs))? {
                    at += chunk;
                }
                chunk = chunk.min(self.plan.faults.len());
            }
            let count = self.plan.faults.len();
            chunk = match chunk {
                2.. => chunk.div_ceil(2),
                // A fault may only have been needed to keep another one at its original time.
                _ if self.packs && count > 1 => {
                    self.packs = false;
                    count.div_ceil(2)
                }
                _ => return Ok(()),
            };
        }
    }

    fn less(&mut self, dimension: Dimension) -> Searched<()> {
        let mut step = 0;
        while let Some(plan) = dimension.candidates(&self.plan, self.packs).into_iter().nth(step) {
            match self.fails(plan)? {
                false => step += 1,
                true if dimension.is_halved() => {}
                true => break,
            }
        }
        Ok(())
    }
}

/// The latest start of the first fault, as in generated plans.
const FIRST_MS: u64 = 400;
/// The longest gap between two faults: enough for an election and a few operations.
const BETWEEN_MS: u64 = 1_200;
/// How long the fault phase continues after the last fault. Clients also keep running during the
/// recovery phase.
const TAIL_MS: u64 = 500;
/// The minimum duration of a fault: one or two heartbeats.
const DURATION_MIN_MS: u64 = 100;
/// The minimum length of the fault phase.
const TIME_MIN_MS: u64 = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Dimension {
    Durations,
    Nodes,
    Clients,
    Keys,
    Time,
}

impl Dimension {
    /// The order in which dimensions are tried. Those that make runs shorter come first.
    const ALL: [Dimension; 5] = [
        Dimension::Time,
        Dimension::Durations,
        Dimension::Nodes,
        Dimension::Clients,
        Dimension::Keys,
    ];

    /// Returns plans that are smaller in this dimension, smallest first.
    fn candidates(self, plan: &Plan, packs: bool) -> Vec<Plan> {
        let with = |change: &dyn Fn(&mut Plan)| {
            let mut smaller = plan.clone();
            change(&mut smaller);
            fitted(smaller)
        };
        match self {
            Dimension::Durations => {
                let mut shorter = plan.clone();
                for fault in &mut shorter.faults {
                    fault.duration_ms = halved(fault.duration_ms, DURATION_MIN_MS);
                }
                let all: Vec<usize> = (0..plan.faults.len()).collect();
                vec![keeping(&shorter, &all, packs)]
            }
            // An even number of nodes tolerates no more failures than the odd number below it.
            Dimension::Nodes => (3..plan.nodes)
                .step_by(2)
                .map(|nodes| {
                    let target =
                        plan.target.as_ref().map_or(BUNDLED, |target| target.name.as_str());
                    with(&|smaller| {
                        smaller.nodes = nodes;
                        let usual = plan.bounds.and(whitewater_target::promises(target, nodes));
                        smaller.bounds = usual.map(|usual| plan.adjust_bounds(usual));
                    })
                })
                .collect(),
            Dimension::Clients => fewer(plan.workload.clients)
                .map(|clients| with(&|smaller| smaller.workload.clients = clients))
                .collect(),
            Dimension::Keys => fewer(plan.workload.keys)
                .map(|keys| with(&|smaller| smaller.workload.keys = keys))
                .collect(),
            // A fault phase that has faults already ends with the last of them.
            Dimension::Time if plan.faults.is_empty() => {
                vec![with(&|smaller| smaller.time_ms = halved(smaller.time_ms, TIME_MIN_MS))]
            }
            Dimension::Time => Vec::new(),
        }
    }

    /// Whether this dimension is halved again immediately after a successful step.
    fn is_halved(self) -> bool {
        matches!(self, Dimension::Durations | Dimension::Time)
    }
}

fn halved(value: u64, least: u64) -> u64 {
    (value / 2).max(least).min(value)
}

/// The smaller counts to try: one, a quarter, and a half.
fn fewer(count: u32) -> impl Iterator<Item = u32> {
    let mut steps = vec![1, count / 4, count / 2];
    steps.dedup();
    steps.into_iter().filter(move |step| (1..count).contains(step))
}

/// Returns the plan with only these faults, and ends its fault phase after the last of them. If
/// `packs` is set, the faults move forward into the freed time, which shortens the run.
fn keeping(plan: &Plan, kept: &[usize], packs: bool) -> Plan {
    let mut faults: Vec<PlannedFault> = Vec::new();
    for (index, at) in kept.iter().enumerate() {
        let fault = &plan.faults[*at];
        let at_ms = match faults.last().zip(index.checked_sub(1)) {
            _ if !packs => fault.at_ms,
            None => fault.at_ms.min(FIRST_MS),
            Some((moved, before)) => {
                let before = &plan.faults[kept[before]];
                let lasts_ms = before.end_ms() - before.at_ms;
                moved.at_ms + (fault.at_ms - before.at_ms).min(lasts_ms + BETWEEN_MS)
            }
        };
        faults.push(PlannedFault { id: index as u32 + 1, at_ms, ..fault.clone() });
    }
    let end_ms = faults.iter().map(|fault| fault.end_ms().saturating_add(TAIL_MS)).max();
    let time_ms = end_ms.unwrap_or(plan.time_ms).min(plan.time_ms);
    fitted(Plan { faults, time_ms, ..plan.clone() })
}

/// Reduces a plan to the clients and keys that appear in a witness. A client's behavior depends on
/// its number, so all clients up to the highest one are kept.
pub(crate) fn from_witness(plan: &Plan, witness: &Witness) -> Plan {
    let clients = u64::from(plan.workload.clients.max(1));
    let processes = clients + u64::from(plan.workload.probing.extra_clients());
    let last = witness.operations.iter().map(|operation| operation.process % processes).max();
    let mut smaller = plan.clone();
    // Leader readers and burst clients are numbered after the others.
    smaller.workload.clients = last.map_or(clients, |last| (last + 1).min(clients)) as u32;
    // Keys are checked independently, so a witness has only one. Keep one key for each workload.
    smaller.workload.keys = specs(&plan.workload.name).len() as u32;
    fitted(smaller)
}

/// Recomputes a plan's fault families and requirements from its faults and sizes.
fn fitted(plan: Plan) -> Plan {
    let families =
        plan.faults.iter().filter_map(|fault| Some(find(&fault.fault)?.0.name.to_owned()));
    let mut families: Vec<String> = families.collect();
    families.sort_unstable();
    families.dedup();
    Plan { families, objectives: Vec::new(), ..plan }.with_attainable_requirements()
}
