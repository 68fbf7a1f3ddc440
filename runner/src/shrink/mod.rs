//! Finds a smaller plan under which a run still fails in the same way: as a value.
//!
//! [`smaller`] is delta debugging (Zeller and Hildebrandt, 2002) over faults, then over what is left of the plan. It
//! begins anew each time, goes as far as what was decided by then leads it, and ends with the plan to be tried next. Real
//! processes are not deterministic, so a plan fails where enough of its [`Tries`] do. Whoever drives a [`Shrink`] makes
//! the runs that it asks for, and may keep it on disk between any two of them: it goes on where it was.

#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};
use whitewater_checker::analysis::Witness;
use whitewater_checker::rate::Rate;
use whitewater_checker::target::BUNDLED;

use crate::nemesis::{PlannedFault, find};
use crate::plan::Plan;
use crate::workload::catalogue::cards;

/// A plan on its way to a smaller one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Shrink {
    wanted: MinHits,
    original: Plan,
    /// So many of the original's faults had begun when its violation was certain.
    suspects: usize,
    stage: Stage,
    /// Of the plan that is tried now.
    tries: Tries,
    /// Whether each plan fails that was tried in the search.
    decided: Vec<(Plan, bool)>,
    /// By these, the smallest that fails.
    smallest: Plan,
    /// And the next to be tried; `None`: nothing smaller is left.
    candidate: Option<Plan>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Stage {
    /// Does the original plan fail often enough to tell whether a smaller one does?
    Original,
    Search,
    /// Of many plans one may have been lucky: the smallest one is tried again, for its rate.
    Confirm,
    Shrunk,
    Seldom,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Next {
    Try(Box<Plan>, u32),
    /// This plan fails so often, and nothing smaller was found.
    Shrunk(Box<Plan>, Rate),
    Seldom(Rate),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decided {
    Nothing,
    Fails(Tries),
    Holds(Tries),
}

impl Shrink {
    /// Begins with a plan, so many of whose faults had begun when its violation was certain.
    pub(crate) fn new(original: Plan, suspects: usize, wanted: MinHits) -> Self {
        let (smallest, candidate) = smaller(&original, suspects, &[]);
        let (stage, tries, decided) = (Stage::Original, Tries::default(), Vec::new());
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

    /// What comes next; the same until it is [told](Self::told) of.
    pub(crate) fn next(&self) -> Next {
        let plan = self.candidate.as_ref().filter(|_| self.stage == Stage::Search);
        let plan = Box::new(plan.unwrap_or(&self.smallest).clone());
        match self.stage {
            Stage::Shrunk => Next::Shrunk(plan, self.tries.rate()),
            Stage::Seldom => Next::Seldom(self.tries.rate()),
            _ => Next::Try(plan, self.tries.made()),
        }
    }

    /// The next tries as they are asked for as long as none has the violation: they can be made at once. The first that
    /// has it makes the rest worthless.
    pub(crate) fn ahead(&self, count: usize) -> Vec<(Box<Plan>, u32)> {
        let mut guess = self.clone();
        let mut tries = Vec::new();
        while tries.len() < count
            && let Next::Try(plan, attempt) = guess.next()
        {
            guess.told(false);
            tries.push((plan, attempt));
        }
        tries
    }

    /// Whether the run failed in the same way as the original one.
    pub(crate) fn told(&mut self, is_hit: bool) -> Decided {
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
            // It was lucky; the one before it is larger.
            (Stage::Confirm, false) if self.smallest != self.original => {
                self.decided.iter_mut().for_each(|(plan, fails)| *fails &= *plan != self.smallest);
                self.search();
                self.enter(Stage::Confirm);
            }
            (Stage::Original | Stage::Confirm, false) => self.stage = Stage::Seldom,
            (Stage::Shrunk | Stage::Seldom, _) => {}
        }
        if fails { Decided::Fails(tries) } else { Decided::Holds(tries) }
    }

    /// No time is left to search: what was found is confirmed. False: not even the original was judged yet.
    pub(crate) fn hurry(&mut self) -> bool {
        if self.stage == Stage::Search {
            self.enter(Stage::Confirm);
        }
        self.stage != Stage::Original
    }

    /// Whether the plan failed too seldom to go on. That may have been bad luck.
    pub(crate) fn is_seldom(&self) -> bool {
        self.stage == Stage::Seldom
    }

    /// Goes on with the search where time had ended it.
    pub(crate) fn resume(&mut self) {
        if matches!(self.stage, Stage::Confirm | Stage::Shrunk) && self.candidate.is_some() {
            self.enter(Stage::Search);
        }
    }

    /// Goes as far as what was decided leads.
    fn search(&mut self) {
        (self.smallest, self.candidate) = smaller(&self.original, self.suspects, &self.decided);
        self.enter(if self.candidate.is_some() { Stage::Search } else { Stage::Confirm });
    }

    fn enter(&mut self, stage: Stage) {
        (self.stage, self.tries) = (stage, Tries::default());
    }
}

/// More tries of one plan than anybody waits for.
const TRIES_MAX: u32 = 100;

/// `2/3`: of three tries two must fail in the same way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MinHits {
    hits: u32,
    pub(crate) tries: u32,
}

impl MinHits {
    /// For runs of which each tells everything: simulated ones.
    pub(crate) const EXACT: MinHits = MinHits { hits: 1, tries: 1 };
    /// For real processes, where nobody says otherwise.
    pub(crate) const USUAL: MinHits = MinHits { hits: 2, tries: 3 };
}

impl std::str::FromStr for MinHits {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parsed = text.split_once('/').and_then(|(hits, tries)| {
            Some(MinHits { hits: hits.parse().ok()?, tries: tries.parse().ok()? })
        });
        match parsed {
            Some(it) if (1..=it.tries).contains(&it.hits) && it.tries <= TRIES_MAX => Ok(it),
            _ => Err(format!(
                "expected so many hits of so many tries, such as 2/3, of at most {TRIES_MAX}"
            )),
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

    /// Whether the plan fails, as soon as no more tries could change that.
    fn decided(self, wanted: MinHits) -> Option<bool> {
        match (self.hits >= wanted.hits, self.misses > wanted.tries - wanted.hits) {
            (true, _) => Some(true),
            (false, true) => Some(false),
            (false, false) => None,
        }
    }

    /// The same where every try is made, so that their rate says how often the plan fails.
    fn counted(self, wanted: MinHits) -> Option<bool> {
        (self.made() >= wanted.tries).then_some(self.hits >= wanted.hits)
    }

    pub(crate) fn rate(self) -> Rate {
        Rate { hits: self.hits.into(), runs: self.made().into() }
    }
}

/// The smallest plan that fails, as far as is decided, and the next to be tried; `None`: nothing smaller is left.
fn smaller(original: &Plan, suspects: usize, decided: &[(Plan, bool)]) -> (Plan, Option<Plan>) {
    let mut search = Search { plan: original.clone(), is_smaller: false, packs: true, decided };
    let open = search.all(suspects).err();
    (search.plan, open.map(|plan| *plan))
}

struct Search<'a> {
    plan: Plan,
    /// Whether it became smaller since everything was tried last.
    is_smaller: bool,
    /// Whether faults that are left move to where removed ones were.
    packs: bool,
    decided: &'a [(Plan, bool)],
}

/// `Err`: a plan that nobody has decided yet.
type Searched<T> = Result<T, Box<Plan>>;

impl Search<'_> {
    fn all(&mut self, suspects: usize) -> Searched<()> {
        self.last_faults(suspects)?;
        let mut chunk = self.plan.faults.len();
        loop {
            self.fewer_faults(chunk)?;
            Dimension::ALL.into_iter().try_for_each(|dimension| self.less(dimension))?;
            // What is smaller now may need even less of the rest.
            if !std::mem::take(&mut self.is_smaller) {
                return Ok(());
            }
            chunk = 1;
        }
    }

    /// Whether a plan fails, which is gone on with then.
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

    /// Only the last faults before the violation: mostly it was the last one.
    fn last_faults(&mut self, suspects: usize) -> Searched<()> {
        let mut count = suspects.min(1);
        while count > 0 {
            let last: Vec<usize> = (suspects - count..suspects).collect();
            if self.fails(keeping(&self.plan, &last, self.packs))? {
                return Ok(());
            }
            // When they struck mattered, where all of them are not enough.
            self.packs = count < suspects;
            count = if self.packs { (2 * count).min(suspects) } else { 0 };
        }
        Ok(())
    }

    /// Without so many faults at a time, from each place on; then without fewer.
    fn fewer_faults(&mut self, mut chunk: usize) -> Searched<()> {
        loop {
            let mut at = 0;
            while at < self.plan.faults.len() {
                let all = 0..self.plan.faults.len();
                let rest: Vec<usize> =
                    all.filter(|place| !(at..at + chunk).contains(place)).collect();
                if !self.fails(keeping(&self.plan, &rest, self.packs))? {
                    at += chunk;
                }
                chunk = chunk.min(self.plan.faults.len());
            }
            let count = self.plan.faults.len();
            chunk = match chunk {
                2.. => chunk.div_ceil(2),
                // Perhaps one was needed only so that another one struck at its time.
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
        while let Some(plan) = dimension.ladder(&self.plan, self.packs).into_iter().nth(step) {
            match self.fails(plan)? {
                false => step += 1,
                true if dimension.is_halved() => {}
                true => break,
            }
        }
        Ok(())
    }
}

/// The first fault strikes within this, milliseconds, as in plans that are drawn.
const FIRST_MS: u64 = 400;
/// Between two faults no more time is left than this: an election and a moment of work.
const BETWEEN_MS: u64 = 1_200;
/// After the last one clients work on for so long, before the recovery, in which they do as well.
const TAIL_MS: u64 = 500;
/// No fault is made shorter than this: a heartbeat or two.
const DURATION_LEAST_MS: u64 = 100;
/// No fault phase is.
const TIME_LEAST_MS: u64 = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Dimension {
    Durations,
    Nodes,
    Clients,
    Keys,
    Time,
}

impl Dimension {
    /// In the order in which they are tried: what makes runs shorter comes first.
    const ALL: [Dimension; 5] = [
        Dimension::Time,
        Dimension::Durations,
        Dimension::Nodes,
        Dimension::Clients,
        Dimension::Keys,
    ];

    /// Plans that are smaller in this, the smallest first.
    fn ladder(self, plan: &Plan, packs: bool) -> Vec<Plan> {
        let with = |change: &dyn Fn(&mut Plan)| {
            let mut smaller = plan.clone();
            change(&mut smaller);
            fitted(smaller)
        };
        match self {
            Dimension::Durations => {
                let mut shorter = plan.clone();
                for fault in &mut shorter.faults {
                    fault.duration_ms = halved(fault.duration_ms, DURATION_LEAST_MS);
                }
                let all: Vec<usize> = (0..plan.faults.len()).collect();
                vec![keeping(&shorter, &all, packs)]
            }
            // An even number of nodes bears no more than the odd one below it.
            Dimension::Nodes => (3..plan.nodes)
                .step_by(2)
                .map(|nodes| {
                    let target =
                        plan.target.as_ref().map_or(BUNDLED, |target| target.name.as_str());
                    with(&|smaller| {
                        smaller.nodes = nodes;
                        let usual = plan.bounds.and(whitewater_target::promises(target, nodes));
                        smaller.bounds = usual.map(|usual| plan.bounding(usual));
                    })
                })
                .collect(),
            Dimension::Clients => fewer(plan.workload.clients)
                .map(|clients| with(&|smaller| smaller.workload.clients = clients))
                .collect(),
            Dimension::Keys => fewer(plan.workload.keys)
                .map(|keys| with(&|smaller| smaller.workload.keys = keys))
                .collect(),
            // With faults in it a phase ends with the last of them.
            Dimension::Time if plan.faults.is_empty() => {
                vec![with(&|smaller| smaller.time_ms = halved(smaller.time_ms, TIME_LEAST_MS))]
            }
            Dimension::Time => Vec::new(),
        }
    }

    /// Whether a plan that was accepted is made smaller in the same way at once.
    fn is_halved(self) -> bool {
        matches!(self, Dimension::Durations | Dimension::Time)
    }
}

fn halved(value: u64, least: u64) -> u64 {
    (value / 2).max(least).min(value)
}

/// One, a quarter and a half of them.
fn fewer(count: u32) -> impl Iterator<Item = u32> {
    let mut steps = vec![1, count / 4, count / 2];
    steps.dedup();
    steps.into_iter().filter(move |step| (1..count).contains(step))
}

/// The plan with these of its faults, and a fault phase that ends with the last of them. `packs`: they move to where
/// removed ones were, so that a run of it is short.
fn keeping(plan: &Plan, kept: &[usize], packs: bool) -> Plan {
    let mut faults: Vec<PlannedFault> = Vec::new();
    for (place, at) in kept.iter().enumerate() {
        let fault = &plan.faults[*at];
        let at_ms = match faults.last().zip(place.checked_sub(1)) {
            _ if !packs => fault.at_ms,
            None => fault.at_ms.min(FIRST_MS),
            Some((moved, before)) => {
                let before = &plan.faults[kept[before]];
                let lasts_ms = before.end_ms() - before.at_ms;
                moved.at_ms + (fault.at_ms - before.at_ms).min(lasts_ms + BETWEEN_MS)
            }
        };
        faults.push(PlannedFault { id: place as u32 + 1, at_ms, ..fault.clone() });
    }
    let end_ms = faults.iter().map(|fault| fault.end_ms().saturating_add(TAIL_MS)).max();
    let time_ms = end_ms.unwrap_or(plan.time_ms).min(plan.time_ms);
    fitted(Plan { faults, time_ms, ..plan.clone() })
}

/// The plan with the clients and keys that a violation was seen by. Clients are told apart by their numbers, so that
/// all up to the last one stay.
pub(crate) fn of_witness(plan: &Plan, witness: &Witness) -> Plan {
    let clients = u64::from(plan.workload.clients.max(1));
    let processes = clients + u64::from(plan.workload.scrutiny.watchers);
    let last = witness.operations.iter().map(|operation| operation.process % processes).max();
    let mut smaller = plan.clone();
    // Watchers come after all of the clients.
    smaller.workload.clients = last.map_or(clients, |last| (last + 1).min(clients)) as u32;
    // Each key is judged by itself, so a witness has one, of one of the workloads.
    smaller.workload.keys = cards(&plan.workload.name).len() as u32;
    fitted(smaller)
}

/// The plan with what follows from its faults and sizes: what it is asked to show.
fn fitted(plan: Plan) -> Plan {
    let families =
        plan.faults.iter().filter_map(|fault| Some(find(&fault.fault)?.0.name.to_owned()));
    let mut families: Vec<String> = families.collect();
    families.sort_unstable();
    families.dedup();
    Plan { families, objectives: Vec::new(), ..plan }.requiring_what_it_has()
}
