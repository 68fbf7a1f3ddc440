//! Checks all keys of a history in parallel, within one time and memory budget.
//!
//! A quick pass gives every key the direct algorithms and a short search. Keys that are still
//! undecided then share the remaining time. Finally, some of the violations are shrunk and
//! explained.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use rayon::prelude::*;

use super::context::{CheckContext, Decision, Evidence, Traces, verdict};
use super::search::{Budget, Halt};
use super::undecided::undecided;
use super::witness::{ConfirmRequest, Confirmed, file};
use crate::analysis::verdict::Verdict;
use crate::analysis::{Finding, KeyReport, UNEXPLAINED};
use crate::history::{History, Ties};
use crate::object::{Models, model_spec};
use crate::options::{Options, Progress};
use crate::sorting::SharedSort;

/// The step limit of each search in the quick pass. Almost all keys need fewer steps, and hard keys
/// must not delay the others.
pub(crate) const QUICK_PASS_STEPS: u64 = 100_000;

/// How many violations are shrunk and explained. One is enough to act on, and a few show whether
/// they are all of the same kind.
pub(crate) const EXPLAINED_MAX: usize = 5;

/// How long the remaining violations are examined for a different anomaly, so that a known bug does
/// not hide a new one.
const KINDS_TIME: Duration = Duration::from_secs(2);

/// The time limit for all explanations together, once the verdict is known. A witness from a direct
/// algorithm takes microseconds, but shrinking one from a search takes hundreds of checks.
pub(crate) const EXPLAIN_TIME: Duration = Duration::from_secs(8);

/// The time limit for the whole check, including explanations, as a multiple of the budget.
pub(crate) const BEYOND_BUDGET: f64 = 1.06;

/// The minimum time for each explanation.
pub(crate) const EXPLAIN_TIME_MIN: Duration = Duration::from_secs(1);

/// The part of the memory limit that is set aside for the program's code, threads and allocator.
const PROGRAM_BYTES: u64 = 16 << 20;

/// Returns how much of a memory limit the searches may use.
///
/// The program takes at most a quarter. A quarter of the rest is left for the allocator, which
/// keeps freed tables for a few tenths of a second.
pub(crate) fn search_memory(memory_bytes: u64) -> u64 {
    (memory_bytes - PROGRAM_BYTES.min(memory_bytes / 4)) / 4 * 3
}

/// Progress is reported once for this many keys in the quick pass.
const KEYS_PER_REPORT: u64 = 64;

const SLOWEST_MAX: usize = 20;

#[derive(Debug, Default)]
pub(crate) struct Linearizability {
    pub(crate) verdict: Verdict,
    pub(crate) findings: Vec<Finding>,
    /// The number of keys that are not linearizable, whether or not they were explained.
    pub(crate) violations: u64,
    pub(crate) undecided: u64,
    pub(crate) keys_by_method: BTreeMap<String, u64>,
    pub(crate) configurations: u64,
    pub(crate) slowest: Vec<KeyReport>,
    /// The pass depends on treating events with equal timestamps as concurrent. In line order there
    /// may be a violation.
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
        return check_ordered(history, history, models, traces, options);
    }
    let end = Instant::now() + options.budget;
    let (strict, from) = history.tied(Ties::Strict);
    let traced = traces.map(|traces| |operation: u32| traces(from[operation as usize]));
    let traces = traced.as_ref().map(|traced| traced as &Traces<'_>);
    let check = |decided: &History, reported: &History| {
        let budget = end.saturating_duration_since(Instant::now());
        check_ordered(decided, reported, models, traces, &Options { budget, ..options.clone() })
    };
    if !strict.has_open_ties {
        return check(&strict, &strict);
    }
    let (loose, _) = strict.tied(Ties::Loose);
    let found = check(&loose, &loose);
    if found.verdict != Verdict::Pass {
        return found;
    }
    let in_line_order = check(&strict, &loose);
    match in_line_order.verdict {
        Verdict::Violation => in_line_order,
        verdict => Linearizability { rests_on_ties: verdict != Verdict::Pass, ..found },
    }
}

/// Decides every key using the event order of `history`. Violations are confirmed and explained
/// using `reported`, which may order tied events more loosely.
fn check_ordered(
    history: &History,
    reported: &History,
    models: &Models,
    traces: Option<&Traces<'_>>,
    options: &Options,
) -> Linearizability {
    let known = &Evidence::new(reported, traces);
    let begun = Instant::now();
    let budget = Budget::new(begun + options.budget, search_memory(options.memory_bytes));
    let setting = CheckContext { history, model: models.kinds[0], known, budget: &budget };
    let mut decided = quick_pass(&setting, models, options);
    let has_violation = decided.iter().any(|decided| decided.decision.linearizable == Some(false));
    // One violation decides the verdict, so the hard keys are not worth more time.
    if !has_violation {
        full_search(&setting, models, &mut decided, options);
    }
    let end = Instant::now() + EXPLAIN_TIME;
    let end = end.min(begun + options.budget.mul_f64(BEYOND_BUDGET));
    let budget = &Budget::new(end, search_memory(options.memory_bytes));
    summarize(&CheckContext { history: reported, budget, ..setting }, models, decided)
}

/// Runs the direct algorithms and a short search on every key.
fn quick_pass(setting: &CheckContext<'_>, models: &Models, options: &Options) -> Vec<Decided> {
    let keys_total = setting.history.keys() as u64;
    report_progress(options, 0, keys_total);
    let done = AtomicU64::new(0);
    let mut order: Vec<u32> = (0..keys_total as u32).collect();
    // Start the longest keys first, so that none of them runs alone at the end while the other
    // workers are idle.
    order.order_by_key(|&key| std::cmp::Reverse(setting.operations(key).len()));
    let setting = CheckContext { budget: &setting.budget.at_most(QUICK_PASS_STEPS), ..*setting };
    let decide = |&key: &u32| {
        let begun = Instant::now();
        let setting = CheckContext { model: models.for_key(key), ..setting };
        let decision = setting.decide(setting.operations(key));
        if decision.linearizable.is_some() {
            let keys = done.fetch_add(1, Ordering::Relaxed) + 1;
            if keys.is_multiple_of(KEYS_PER_REPORT) || keys == keys_total {
                report_progress(options, keys, keys_total);
            }
        }
        Decided { key, decision, time: begun.elapsed() }
    };
    order.par_iter().map(decide).collect()
}

/// Searches the keys that the quick pass left undecided, giving each a share of the remaining time.
fn full_search(
    setting: &CheckContext<'_>,
    models: &Models,
    decided: &mut [Decided],
    options: &Options,
) {
    let keys_total = decided.len() as u64;
    let mut open: Vec<&mut Decided> =
        decided.iter_mut().filter(|decided| decided.decision.linearizable.is_none()).collect();
    let threads = rayon::current_num_threads();
    open.order_by_key(|decided| setting.operations(decided.key).len());
    let left = AtomicU64::new(open.len() as u64);
    let done = AtomicU64::new(keys_total - open.len() as u64);
    report_progress(options, done.load(Ordering::Relaxed), keys_total);
    open.into_par_iter().for_each(|decided| {
        let begun = Instant::now();
        let waiting = left.fetch_sub(1, Ordering::Relaxed).max(1);
        let rest = setting.budget.deadline.saturating_duration_since(begun);
        if rest.is_zero() {
            // Starting again would overrun the deadline and discard how far the quick pass got.
            decided.decision.halt = Some(Halt::Time);
            return;
        }
        let share = rest.mul_f64((threads as f64 / waiting as f64).min(1.0));
        let (model, budget) = (models.for_key(decided.key), &setting.budget.until(begun + share));
        let own = CheckContext { model, budget, ..*setting };
        let before = decided.decision.configurations;
        decided.decision = own.decide(own.operations(decided.key));
        decided.decision.configurations += before;
        decided.time += begun.elapsed();
        report_progress(options, done.fetch_add(1, Ordering::Relaxed) + 1, keys_total);
    });
}

fn report_progress(options: &Options, keys: u64, keys_total: u64) {
    if let Some(progress) = &options.progress {
        progress.report(Progress::Checking { keys, keys_total });
    }
}

fn summarize(
    setting: &CheckContext<'_>,
    models: &Models,
    mut decided: Vec<Decided>,
) -> Linearizability {
    let mut result = Linearizability::default();
    // Sort by key so that the output is deterministic.
    decided.sort_unstable_by_key(|decided| decided.key);
    explain_violations(setting, models, &mut decided, &mut result);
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
    result.verdict = match (result.violations, result.undecided) {
        (0, 0) => Verdict::Pass,
        (0, _) => Verdict::Undecided,
        _ => Verdict::Violation,
    };
    result.slowest = slowest(setting, &mut decided);
    result
}

/// Explains the first few violations. If time remains, also explains the others, because they may
/// show another anomaly.
fn explain_violations(
    setting: &CheckContext<'_>,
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
        let setting = CheckContext { budget: &setting.budget.until(end), ..*setting };
        let explain = |decided: &mut &mut Decided| {
            let begun = Instant::now();
            let share = (end.saturating_duration_since(begun) / 2).max(EXPLAIN_TIME_MIN);
            let setting = CheckContext { model: models.for_key(decided.key), ..setting };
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
                Some(Confirmed::Finding(finding)) => result.findings.push(*finding),
                Some(Confirmed::Unconfirmed(why)) if is_first || Instant::now() < end => {
                    result.violations -= 1;
                    decided.decision.linearizable = None;
                    decided.decision.progress = Some(why.to_owned());
                }
                Some(Confirmed::Unconfirmed(_)) | None => unexplained += 1,
            }
        }
    }
    // The earliest violation is closest to the cause, and later ones may only follow from it.
    result.findings.order_by_key(|finding| finding.at_ns.unwrap_or(u64::MAX));
    if unexplained > 0 {
        let explanation = format!(
            "There was no time to explain {unexplained} of them, so they may show a different \
             anomaly. `whitewater check` with a larger --budget shows them."
        );
        let headline = "More keys are not linearizable, but their violations were not analysed.";
        result.findings.push(Finding::new(UNEXPLAINED, headline, explanation));
    }
}

fn slowest(setting: &CheckContext<'_>, decided: &mut [Decided]) -> Vec<KeyReport> {
    let index = decided.len().min(SLOWEST_MAX);
    if index < decided.len() {
        decided.select_nth_unstable_by_key(index, |decided| std::cmp::Reverse(decided.time));
    }
    let slowest = &mut decided[..index];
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

impl CheckContext<'_> {
    pub(crate) fn decide(&self, own: &[u32]) -> Decision {
        (model_spec(self.model).decide)(self, own)
    }

    /// Confirms and explains a violation, and selects the operations for its witness file.
    /// Shrinking stops at `until`; the other steps use the rest of the budget.
    pub(crate) fn explain(&self, own: &[u32], decision: &Decision, until: Instant) -> Confirmed {
        let mut confirmed = self.confirm(own, decision, until);
        if let Confirmed::Finding(finding) = &mut confirmed {
            let explain_part = |history: &History, known: &Evidence<'_>| {
                let part = CheckContext { history, known, ..*self };
                let own = history.by_key().operations(0);
                match part.confirm(own, &Decision::default(), self.budget.deadline) {
                    Confirmed::Finding(finding) => Some(*finding),
                    Confirmed::Unconfirmed(_) => None,
                }
            };
            file::complete(self, own, finding, &explain_part);
        }
        confirmed
    }

    fn confirm(&self, all: &[u32], decision: &Decision, until: Instant) -> Confirmed {
        (model_spec(self.model).confirm)(&ConfirmRequest { setting: self, all, decision, until })
    }
}
