//! All keys of a history: in parallel, easy ones first, within one budget.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use rayon::prelude::*;

use super::search::Budget;
use super::setting::{Decision, Known, Setting, Traces, verdict};
use super::witness::{Asked, Confirmed, file};
use crate::analysis::{Finding, KeyReport};
use crate::history::{History, Ties};
use crate::object::{Models, card};
use crate::options::{Options, Progress};
use crate::verdict::Verdict;

/// Steps of each search in the first look at every key. Nearly all keys need fewer, and the hard ones
/// shall not keep the others waiting.
const FIRST_LOOK_STEPS: u64 = 100_000;

/// Violations that are shrunk and explained. One is enough to act on; a few show whether they are
/// of one kind.
const EXPLAINED_MAX: usize = 5;

/// The class of violations that nobody had time to explain.
pub(crate) const UNEXPLAINED: &str = "unexplained";

/// How long the others are looked at for violations of another kind: one that is known must not hide it.
const KINDS_TIME: Duration = Duration::from_secs(2);

/// How long all explanations may take beyond the verdict. A witness of the zones needs microseconds; a
/// search's needs some hundred judgements.
const EXPLAIN_TIME: Duration = Duration::from_secs(8);

/// What the whole may take, explanations included, as a part of the budget.
const BEYOND_BUDGET: f64 = 1.06;

/// What each explanation gets at least.
const EXPLAIN_TIME_MIN: Duration = Duration::from_secs(1);

/// What the program itself takes, out of the memory that is asked for: its code, its threads, the allocator.
const PROGRAM_BYTES: u64 = 16 << 20;

/// What is left for the searches of some memory. A quarter is the most that the program is given, and of the rest a
/// quarter is the allocator's: what a table left behind when it grew, or a search that gave up, stays with it for some
/// tenths of a second.
fn of_searches(memory_bytes: u64) -> u64 {
    (memory_bytes - PROGRAM_BYTES.min(memory_bytes / 4)) / 4 * 3
}

const KEYS_PER_TELL: u64 = 64;

const SLOWEST_MAX: usize = 20;

#[derive(Debug, Default)]
pub(crate) struct Linearizability {
    pub(crate) verdict: Verdict,
    pub(crate) findings: Vec<Finding>,
    /// Keys that violate, explained or not.
    pub(crate) violations: u64,
    pub(crate) undecided: u64,
    pub(crate) keys_by_method: BTreeMap<String, u64>,
    pub(crate) configurations: u64,
    pub(crate) slowest: Vec<KeyReport>,
    /// With the lines of one time in their order there may be none.
    pub(crate) rests_on_ties: bool,
}

struct Decided {
    key: u32,
    decision: Decision,
    time: Duration,
}

pub(crate) fn check(
    history: &History,
    models: &Models,
    traces: Option<&Traces<'_>>,
    options: &Options,
) -> Linearizability {
    if !history.has_ties {
        return check_placed(history, history, models, traces, options);
    }
    let end = Instant::now() + options.budget;
    let (strict, from) = history.tied(Ties::Strict);
    let traced = traces.map(|traces| |operation: u32| traces(from[operation as usize]));
    let traces = traced.as_ref().map(|traced| traced as &Traces<'_>);
    let check = |decided: &History, told: &History| {
        let budget = end.saturating_duration_since(Instant::now());
        check_placed(decided, told, models, traces, &Options { budget, ..options.clone() })
    };
    if !strict.has_open_ties {
        return check(&strict, &strict);
    }
    let (loose, _) = strict.tied(Ties::Loose);
    let found = check(&loose, &loose);
    if found.verdict != Verdict::Pass {
        return found;
    }
    let of_strict = check(&strict, &loose);
    match of_strict.verdict {
        Verdict::Violation => of_strict,
        verdict => Linearizability { rests_on_ties: verdict != Verdict::Pass, ..found },
    }
}

/// Checks every key, as its events are placed in one history, and tells violations that are those of the other one too.
fn check_placed(
    history: &History,
    told: &History,
    models: &Models,
    traces: Option<&Traces<'_>>,
    options: &Options,
) -> Linearizability {
    let known = &Known::new(told, traces);
    let begun = Instant::now();
    let budget = Budget::new(begun + options.budget, of_searches(options.memory_bytes));
    let setting = Setting { history, model: models.kinds[0], known, budget: &budget };
    let mut decided = first_look(&setting, models, options);
    let has_violation = decided.iter().any(|decided| decided.decision.linearizable == Some(false));
    // One violation decides the history; then the hard keys are not worth the time.
    if !has_violation {
        long_look(&setting, models, &mut decided);
    }
    let end = Instant::now() + EXPLAIN_TIME;
    let end = end.min(begun + options.budget.mul_f64(BEYOND_BUDGET));
    let budget = &Budget::new(end, of_searches(options.memory_bytes));
    summarize(&Setting { history: told, budget, ..setting }, models, decided)
}

/// Every key with all linear methods and a short search.
fn first_look(setting: &Setting<'_>, models: &Models, options: &Options) -> Vec<Decided> {
    let keys_total = setting.history.keys() as u64;
    let done = AtomicU64::new(0);
    let mut order: Vec<u32> = (0..keys_total as u32).collect();
    // Longest first, so that no long one is left for the end, when the other workers are idle.
    order.sort_by_key(|&key| std::cmp::Reverse(setting.operations(key).len()));
    let setting = Setting { budget: &setting.budget.at_most(FIRST_LOOK_STEPS), ..*setting };
    let decide = |&key: &u32| {
        let begun = Instant::now();
        let setting = Setting { model: models.of(key), ..setting };
        let decision = setting.decide(setting.operations(key));
        let keys = done.fetch_add(1, Ordering::Relaxed) + 1;
        if let Some(progress) = &options.progress
            && (keys.is_multiple_of(KEYS_PER_TELL) || keys == keys_total)
        {
            progress.tell(Progress::Checking { keys, keys_total });
        }
        Decided { key, decision, time: begun.elapsed() }
    };
    order.par_iter().map(decide).collect()
}

/// The keys that the first look left open, each with its share of the time that is left.
fn long_look(setting: &Setting<'_>, models: &Models, decided: &mut [Decided]) {
    let mut open: Vec<&mut Decided> =
        decided.iter_mut().filter(|decided| decided.decision.linearizable.is_none()).collect();
    let threads = rayon::current_num_threads();
    open.sort_by_key(|decided| setting.operations(decided.key).len());
    let left = AtomicU64::new(open.len() as u64);
    open.into_par_iter().for_each(|decided| {
        let begun = Instant::now();
        let waiting = left.fetch_sub(1, Ordering::Relaxed).max(1);
        let rest = setting.budget.deadline.saturating_duration_since(begun);
        let share = rest.mul_f64((threads as f64 / waiting as f64).min(1.0));
        let (model, budget) = (models.of(decided.key), &setting.budget.until(begun + share));
        let own = Setting { model, budget, ..*setting };
        let before = decided.decision.configurations;
        decided.decision = own.decide(own.operations(decided.key));
        decided.decision.configurations += before;
        decided.time += begun.elapsed();
    });
}

fn summarize(setting: &Setting<'_>, models: &Models, mut decided: Vec<Decided>) -> Linearizability {
    let mut result = Linearizability::default();
    // In the order of the keys, so that a check says the same each time.
    decided.sort_unstable_by_key(|decided| decided.key);
    explain_violations(setting, models, &mut decided, &mut result);
    let explained = result.findings.len();
    for Decided { key, decision, .. } in &decided {
        let method = match decision.linearizable {
            Some(_) => decision.method,
            None => "undecided",
        };
        *result.keys_by_method.entry(method.to_owned()).or_default() += 1;
        result.configurations += decision.configurations;
        if decision.linearizable.is_none() {
            result.undecided += 1;
            let others_violate = result.violations > 0;
            result.findings.push(undecided(setting, *key, decision, others_violate));
        }
    }
    result.findings.truncate(explained.max(EXPLAINED_MAX));
    result.verdict = match (result.violations, result.undecided) {
        (0, 0) => Verdict::Pass,
        (0, _) => Verdict::Undecided,
        _ => Verdict::Violation,
    };
    result.slowest = slowest(setting, &mut decided);
    result
}

/// Explains the first violations, and of the others the first of each kind that is not among those, as far as the time goes.
fn explain_violations(
    setting: &Setting<'_>,
    models: &Models,
    decided: &mut [Decided],
    result: &mut Linearizability,
) {
    let violates = |decided: &&mut Decided| decided.decision.linearizable == Some(false);
    let mut first: Vec<&mut Decided> = decided.iter_mut().filter(violates).collect();
    result.violations = first.len() as u64;
    let others = first.split_off(first.len().min(EXPLAINED_MAX));
    let mut unexplained: u64 = 0;
    for (is_first, mut group) in [(true, first), (false, others)] {
        let time = if is_first { EXPLAIN_TIME } else { KINDS_TIME };
        let end = setting.budget.deadline.min(Instant::now() + time);
        let setting = Setting { budget: &setting.budget.until(end), ..*setting };
        let explain = |decided: &mut &mut Decided| {
            let begun = Instant::now();
            let share = (end.saturating_duration_since(begun) / 2).max(EXPLAIN_TIME_MIN);
            let setting = Setting { model: models.of(decided.key), ..setting };
            let own = setting.operations(decided.key);
            let has_time = is_first || begun < end;
            let explained =
                has_time.then(|| setting.explain(own, &decided.decision, begun + share));
            decided.time += begun.elapsed();
            explained
        };
        let explained: Vec<Option<Confirmed>> = group.par_iter_mut().map(explain).collect();
        for (decided, explained) in group.into_iter().zip(explained) {
            match explained {
                Some(Confirmed::Finding(finding)) => {
                    let mut known = result.findings.iter();
                    if is_first || !known.any(|known| known.anomaly == finding.anomaly) {
                        result.findings.push(*finding);
                    }
                }
                Some(Confirmed::Unconfirmed(why)) if is_first || Instant::now() < end => {
                    result.violations -= 1;
                    decided.decision.linearizable = None;
                    decided.decision.progress = Some(why.to_owned());
                }
                Some(Confirmed::Unconfirmed(_)) | None => unexplained += 1,
            }
        }
    }
    if unexplained > 0 {
        let explanation = format!(
            "There was no time to explain {unexplained} of them, so they may show something else than the others do."
        );
        let headline = "More keys are not linearizable, and nobody knows in which way.";
        result.findings.push(Finding::new(UNEXPLAINED, headline, explanation));
    }
}

fn undecided(
    setting: &Setting<'_>,
    key: u32,
    decision: &Decision,
    others_violate: bool,
) -> Finding {
    let name = setting.history.key(key);
    let progress = decision.progress.as_deref().unwrap_or("not begun");
    let explanation = format!(
        "Key {name:?} has {} operations; got this far: {progress}. More time or memory may decide it; \
             a workload that writes every value once and rotates keys would be decided at once.",
        setting.operations(key).len(),
    );
    let headline = if others_violate {
        "The search of a key was cut short, because another key decides the verdict."
    } else {
        "The search ran out of its budget before it found an answer."
    };
    Finding {
        key: (!name.is_empty()).then(|| name.to_owned()),
        ..Finding::new("budget", headline, explanation)
    }
}

fn slowest(setting: &Setting<'_>, decided: &mut [Decided]) -> Vec<KeyReport> {
    let place = decided.len().min(SLOWEST_MAX);
    if place < decided.len() {
        decided.select_nth_unstable_by_key(place, |decided| std::cmp::Reverse(decided.time));
    }
    let slowest = &mut decided[..place];
    slowest.sort_unstable_by_key(|decided| std::cmp::Reverse(decided.time));
    slowest
        .iter()
        .map(|Decided { key, decision, time }| KeyReport {
            key: setting.history.key(*key).to_owned(),
            operations: setting.operations(*key).len() as u64,
            method: decision.method.to_owned(),
            configurations: decision.configurations,
            ms: time.as_secs_f64() * 1e3,
            verdict: verdict(decision.linearizable),
            progress: decision.progress.clone(),
        })
        .collect()
}

impl Setting<'_> {
    pub(crate) fn decide(&self, own: &[u32]) -> Decision {
        (card(self.model).decide)(self, own)
    }

    /// Confirms and explains a violation, and finds a file of it that says the same. It is made smaller until then, and told in
    /// what is left of the budget.
    pub(crate) fn explain(&self, own: &[u32], decision: &Decision, until: Instant) -> Confirmed {
        let mut confirmed = self.confirm(own, decision, until);
        if let Confirmed::Finding(finding) = &mut confirmed {
            let tell = |history: &History, known: &Known<'_>| {
                let part = Setting { history, known, ..*self };
                let own = history.by_key().operations(0);
                match part.confirm(own, &Decision::default(), self.budget.deadline) {
                    Confirmed::Finding(finding) => Some(*finding),
                    Confirmed::Unconfirmed(_) => None,
                }
            };
            file::settle(self, own, finding, &tell);
        }
        confirmed
    }

    fn confirm(&self, all: &[u32], decision: &Decision, until: Instant) -> Confirmed {
        (card(self.model).confirm)(&Asked { setting: self, all, decision, until })
    }
}
