//! Decides which plan to try next. This module is pure logic, and executes no runs itself.
//!
//! The candidates are the [guesses](super::guesses) and the [edits](super::edits) of the smallest failing plan so
//! far. The next one is that with the most expected progress for its time. A miss does not rule a candidate out,
//! because a bug may need a lucky seed. It only sends the candidate back behind others. So a short, likely plan gets
//! several seeds before a long one gets its first.

use std::collections::BTreeMap;

use whitewater_checker::store::rate::Rate;
use whitewater_schedule::plan::Plan;

use super::edits::Edit;
use super::guesses::Guess;

/// The time that a run takes besides its fault phase.
const OVERHEAD_MS: u64 = 2_000;
/// How fast misses lower the chance of the next run. With a fixed failure rate it would fall exponentially, but
/// some plans fail nearly always, and some rarely.
const MISS_EXPONENT: f64 = 1.5;
/// If one failing seed is enough, a guess gets this many times the usual number of seeds.
const GUESS_FACTOR: u32 = 4;

/// How runs are counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Rules {
    pub(super) wanted: MinHits,
    /// Whether a seed always gives the same run. Each run of a plan then gets another seed.
    pub(super) is_exact: bool,
    /// Whether a candidate may get more or fewer runs than `wanted` says, depending on what is at stake.
    pub(super) adapts: bool,
}

/// The state of a search. It depends only on the results so far, so a journal of those restores it.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Search {
    pub(super) rules: Rules,
    /// The smallest failing plan so far, with a failing seed. Its faults have their original ids.
    pub(super) smallest: Plan,
    /// How often that plan failed. `None` while it is the original one.
    pub(super) rate: Option<Rate>,
    /// Whether the original plan is known to fail every time.
    is_proven: bool,
    /// The runs of each plan, by its hash.
    tries: BTreeMap<u32, Tries>,
    /// The runs of each guess and edit that did not fail, on whichever plan.
    misses: BTreeMap<String, u32>,
}

/// One run of a candidate.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Attempt {
    pub(super) plan: Plan,
    hash: u32,
    /// The guess or edit that led to the plan.
    origin: String,
    wanted: MinHits,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decided {
    Nothing,
    Fails(Rate),
    Passes(Rate),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Tries {
    hits: u32,
    /// The seed of each run.
    seeds: Vec<u64>,
    /// The plan could not be executed.
    is_unusable: bool,
}

enum Candidate<'a> {
    Guess(&'a Guess),
    Edit(Edit),
}

impl Search {
    pub(super) fn new(original: Plan, rules: Rules, is_proven: bool) -> Self {
        let (tries, misses) = Default::default();
        Self { rules, smallest: original, rate: None, is_proven, tries, misses }
    }

    /// Whether [`smallest`](Self::smallest) is known to fail.
    pub(super) fn has_result(&self) -> bool {
        self.is_proven || self.rate.is_some()
    }

    /// The next run, on the assumption that those in progress will not fail.
    pub(super) fn next(&self, guesses: &[Guess], running: &[&Attempt]) -> Option<Attempt> {
        let mut assumed = self.clone();
        running.iter().for_each(|attempt| _ = assumed.record(attempt, false));
        let candidates = assumed.candidates(guesses).into_iter();
        let mut open = candidates.filter_map(|(origin, it)| assumed.attempt(origin, &it));
        // A plan that has failed once is repeated until it is decided.
        let is_promising = |it: &Attempt| self.tries.get(&it.hash).is_some_and(|it| it.hits > 0);
        let first = open.next()?;
        let has_promising =
            self.tries.values().any(|it| it.hits > 0 && it.decided(self.rules.wanted).is_none());
        match has_promising && !is_promising(&first) {
            true => open.find(is_promising).or(Some(first)),
            false => Some(first),
        }
    }

    /// Whether the removal of every single fault from the smallest plan has been tried.
    pub(super) fn is_minimal(&self) -> bool {
        let is_tried = |id| {
            let plan = Edit::Remove { ids: vec![id], closes_gaps: true }.apply(&self.smallest);
            plan.is_none_or(|it| self.tries.contains_key(&hash(&it)))
        };
        self.smallest.faults.iter().filter(|it| !it.is_wait()).all(|it| is_tried(it.id))
    }

    /// Records whether a run failed in the same way as the original one.
    pub(super) fn record(&mut self, attempt: &Attempt, is_hit: bool) -> Decided {
        *self.misses.entry(attempt.origin.clone()).or_default() += u32::from(!is_hit);
        let tries = self.tries.entry(attempt.hash).or_default();
        tries.hits += u32::from(is_hit);
        tries.seeds.push(attempt.plan.seed);
        let rate = Rate { hits: tries.hits.into(), runs: tries.seeds.len() as u64 };
        match tries.decided(attempt.wanted) {
            Some(true) if is_hit => {
                (self.smallest, self.rate) = (attempt.plan.clone(), Some(rate));
                Decided::Fails(rate)
            }
            Some(false) => Decided::Passes(rate),
            _ => Decided::Nothing,
        }
    }

    /// Gives up a plan that could not be executed. The target may not support its settings.
    pub(super) fn reject(&mut self, attempt: &Attempt) {
        self.tries.entry(attempt.hash).or_default().is_unusable = true;
    }

    /// The candidates with their names, the best first.
    fn candidates<'a>(&self, guesses: &'a [Guess]) -> Vec<(String, Candidate<'a>)> {
        let (faults, mut all) = (self.smallest.size().faults as f64, Vec::new());
        for (number, guess) in guesses.iter().enumerate() {
            let gain = if self.has_result() {
                1.0 - guess.plan.size().faults as f64 / faults.max(1.0)
            } else {
                1.0
            };
            if gain > 0.0 && (faults > 0.0 || !self.has_result()) {
                all.push((
                    format!("guess {number}"),
                    Candidate::Guess(guess),
                    guess.plan.time_ms,
                    guess.worth * gain,
                ));
            }
        }
        // An edit of a plan that may never fail again would be a waste.
        for (edit, worth) in Edit::all(&self.smallest).into_iter().filter(|_| self.has_result()) {
            all.push((format!("{edit:?}"), Candidate::Edit(edit), self.smallest.time_ms, worth));
        }
        let cost = |(name, _, time_ms, worth): &(String, _, u64, f64)| {
            let runs = f64::from(self.misses.get(name).map_or(1, |misses| misses + 1));
            (OVERHEAD_MS + time_ms) as f64 * runs.powf(MISS_EXPONENT) / worth
        };
        all.sort_by_cached_key(|it| cost(it) as u64);
        all.into_iter().map(|(name, candidate, ..)| (name, candidate)).collect()
    }

    /// The next run of a candidate, unless it has been decided.
    fn attempt(&self, origin: String, candidate: &Candidate<'_>) -> Option<Attempt> {
        let MinHits { hits, tries } = self.rules.wanted;
        let (mut plan, adapted) = match candidate {
            Candidate::Guess(it) => {
                (it.plan.clone(), if hits == 1 { GUESS_FACTOR * tries } else { tries })
            }
            Candidate::Edit(it) => {
                (it.apply(&self.smallest)?, if it.removes_faults() { tries } else { hits })
            }
        };
        let wanted = MinHits { hits, tries: if self.rules.adapts { adapted } else { tries } };
        let hash = hash(&plan);
        let earlier = self.tries.get(&hash).cloned().unwrap_or_default();
        if earlier.is_unusable || earlier.decided(wanted).is_some() {
            return None;
        }
        // The first seed is one that has failed, so the run stays the same up to the edit.
        while self.rules.is_exact && earlier.seeds.contains(&plan.seed) {
            plan.seed = plan.seed.wrapping_add(1);
        }
        Some(Attempt { plan, hash, origin, wanted })
    }
}

/// Identifies a plan, whatever its seed.
fn hash(plan: &Plan) -> u32 {
    crc32fast::hash(&serde_json::to_vec(&Plan { seed: 0, ..plan.clone() }).unwrap_or_default())
}

impl Tries {
    /// Returns whether the plan fails, as soon as further runs cannot change the answer.
    fn decided(&self, wanted: MinHits) -> Option<bool> {
        let misses = self.seeds.len() as u32 - self.hits;
        match self.hits >= wanted.hits {
            true => Some(true),
            false => (misses > wanted.tries - wanted.hits).then_some(false),
        }
    }
}

/// An upper limit for the runs of one plan, above any practical value.
const TRIES_MAX: u32 = 100;

/// The threshold at which a plan counts as failing. `2/3` means that two of three runs must fail in
/// the same way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MinHits {
    pub(crate) hits: u32,
    pub(crate) tries: u32,
}

impl MinHits {
    /// For simulated runs, which are deterministic.
    pub(crate) const EXACT: MinHits = MinHits { hits: 1, tries: 1 };
    /// One failing seed is enough for a deterministic run, because it fails every time.
    pub(crate) const ANY_SEED: MinHits = MinHits { hits: 1, tries: 3 };
    /// The default for runs in real time.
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
