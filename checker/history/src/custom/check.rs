//! Checks every key of a history against a user's model, within one budget.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use rayon::prelude::*;

use super::adapter::{Failure, Object, STATES_MAX, catch_panic};
use super::call::{Call, CallOutcome};
use super::model::Model;
use super::{explain, window};
use crate::analysis::{Assessment, CheckResult, CheckState, Finding, Problem};
use crate::check::{HEADING, in_pool};
use crate::linear::search::{Budget, Halt, SearchResult, search};
use crate::linear::{EXPLAIN_TIME, EXPLAINED_MAX, QUICK_PASS_STEPS, search_memory};
use crate::numbers::grouped;
use crate::options::Options;
use crate::sorting::SharedSort;

/// The minimum time for each explanation.
const EXPLAIN_TIME_MIN: Duration = Duration::from_secs(1);

/// The calls on one key, and what the search has found.
struct Key<'a> {
    name: &'a str,
    calls: Vec<&'a Call>,
    result: Option<Result<SearchResult, Failure>>,
}

impl Key<'_> {
    fn linearizable(&self) -> Option<bool> {
        self.result.as_ref()?.as_ref().ok()?.linearizable
    }

    fn is_open(&self) -> bool {
        !matches!(self.result, Some(Err(_))) && self.linearizable().is_none()
    }

    /// Runs `run` on the decoded calls. It calls the user's `Hash`, `Eq`, `Debug` and
    /// `Deserialize`, any of which may panic.
    fn with_object<M: Model, T>(
        &self,
        model: &M,
        run: impl FnOnce(&Object<'_, M>) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let panicked = |message| Err(Failure::Model(format!("The model panicked: {message}.")));
        catch_panic(|| run(&Object::new(model, &self.calls)?)).unwrap_or_else(panicked)
    }

    fn decide<M: Model>(&mut self, model: &M, budget: &Budget) {
        self.result = Some(self.with_object(model, |object| {
            let found = object.search(&object.initial(), &object.all(), |it| search(it, budget))?;
            Ok(found.0)
        }));
    }
}

/// Checks that the user's operations among `calls` are linearizable with respect to `model`. Each
/// key is a separate object. The result is the `linearizability` check of the run.
///
/// The result is undecided if the time or memory in `options` runs out, or if no operation
/// succeeded. It is an error if the model panics.
pub fn check_model<M: Model>(model: &M, calls: &[Call], options: &Options) -> CheckResult {
    assess(model, calls, options).into_result()
}

/// Like [`check_model`], but returns the typed result.
pub fn assess<M: Model>(model: &M, calls: &[Call], options: &Options) -> Assessment {
    let begun = Instant::now();
    let mut by_key: BTreeMap<&str, Vec<&Call>> = BTreeMap::new();
    for call in calls.iter().filter(|call| call.is_custom) {
        by_key.entry(&call.key).or_default().push(call);
    }
    let mut keys: Vec<Key<'_>> =
        by_key.into_iter().map(|(name, calls)| Key { name, calls, result: None }).collect();
    let memory_bytes = search_memory(options.memory_bytes);
    let mut results = in_pool(options, || {
        decide(model, &mut keys, &Budget::new(begun + options.budget, memory_bytes));
        findings(model, &keys, memory_bytes)
    });
    let operations = || keys.iter().flat_map(|key| &key.calls);
    if !operations().any(|call| call.outcome == CallOutcome::Ok) {
        let headline = "No operation succeeded, so a pass would be meaningless.";
        let explanation = "The history has no output that the model could reject.".to_owned();
        let finding = Finding::new("nothing-acknowledged", headline, explanation);
        results.push((CheckState::Undecided, Some(finding)));
    }
    results.order_by_key(|(state, _)| std::cmp::Reverse(*state));
    let count = |state| results.iter().filter(|it| it.0 == state).count() as u64;
    let violating = count(CheckState::Broken);
    let summary = format!(
        "{} {}, {} operations on the test's model, {}{} undecided, {} ms",
        grouped(keys.len() as u64),
        if keys.len() == 1 { "key" } else { "keys" },
        grouped(operations().count() as u64),
        if violating > 0 { format!("{} violating, ", grouped(violating)) } else { String::new() },
        grouped(count(CheckState::Undecided)),
        begun.elapsed().as_millis(),
    );
    let counted = results.iter().filter(|(_, finding)| finding.is_none()).count() as u64;
    let problems = results.into_iter().filter_map(|(state, it)| Some(Problem::new(state, it?)));
    HEADING.holds(summary).with(problems).counting(None, counted).listing(EXPLAINED_MAX)
}

/// Gives every key a short search, and then shares the remaining time among the open ones.
fn decide<M: Model>(model: &M, keys: &mut [Key<'_>], budget: &Budget) {
    let quick = budget.at_most(QUICK_PASS_STEPS);
    keys.par_iter_mut().for_each(|key| key.decide(model, &quick));
    // A violation or a wrong model decides the verdict, so the hard keys are not worth more time.
    let is_decisive = |key: &Key<'_>| {
        key.linearizable() == Some(false) || matches!(key.result, Some(Err(Failure::Model(_))))
    };
    if keys.iter().any(is_decisive) {
        return;
    }
    let mut open: Vec<&mut Key<'_>> = keys.iter_mut().filter(|key| key.is_open()).collect();
    open.order_by_key(|key| key.calls.len());
    let batches = open.chunks_mut(rayon::current_num_threads());
    for (left, batch) in (1..=batches.len() as u32).rev().zip(batches) {
        let now = Instant::now();
        let share = budget.until(now + budget.deadline.saturating_duration_since(now) / left);
        if !share.is_over() {
            batch.par_iter_mut().for_each(|key| key.decide(model, &share));
        }
    }
}

/// The state of every key that did not pass. Violations beyond the first few have no finding.
fn findings<M: Model>(
    model: &M,
    keys: &[Key<'_>],
    memory_bytes: u64,
) -> Vec<(CheckState, Option<Finding>)> {
    let end = Instant::now() + EXPLAIN_TIME;
    let (mut results, mut explained) = (Vec::new(), 0);
    for key in keys {
        let result = match &key.result {
            Some(Ok(found)) if found.linearizable == Some(false) => {
                if explained == EXPLAINED_MAX {
                    results.push((CheckState::Broken, None));
                    continue;
                }
                let now = Instant::now();
                let share = (end.saturating_duration_since(now) / 2).max(EXPLAIN_TIME_MIN);
                let budget = Budget::new(now + share, memory_bytes);
                key.with_object(model, |object| violation(object, found, &budget))
            }
            Some(Ok(found)) if found.linearizable.is_none() => Ok(out_of_budget(found)),
            Some(Err(failure)) => Err(failure.clone()),
            Some(Ok(_)) | None => continue,
        };
        let (state, finding) = result.unwrap_or_else(failed);
        explained += usize::from(state == CheckState::Broken);
        let name = (!key.name.is_empty()).then(|| key.name.to_owned());
        results.push((state, Some(Finding { key: name, ..finding })));
    }
    results
}

fn violation<M: Model>(
    object: &Object<'_, M>,
    found: &SearchResult,
    budget: &Budget,
) -> Result<(CheckState, Finding), Failure> {
    Ok(match window::smallest(object, budget)? {
        window::Reduced::Window(window) => {
            (CheckState::Broken, explain::finding(object, &window, budget)?)
        }
        window::Reduced::OutOfBudget => {
            let failed = found.failed.map(|index| object.calls[index as usize]);
            (CheckState::Broken, explain::without_witness(object.calls.len(), failed))
        }
        window::Reduced::Refuted => {
            let explanation = "A second check found a valid order. Make sure that the model's \
                               `step` depends only on its arguments, and that equal states have \
                               equal hashes. If they do, please report this history as a bug.";
            let headline = "A suspected violation could not be confirmed.";
            (CheckState::Undecided, Finding::new("budget", headline, explanation.to_owned()))
        }
    })
}

fn out_of_budget(found: &SearchResult) -> (CheckState, Finding) {
    let (headline, limit) = match found.halt {
        Halt::Round | Halt::Time => {
            ("The search ran out of time before it found an answer.", "time")
        }
        Halt::Memory | Halt::SystemMemory => {
            ("The search reached its memory limit before it found an answer.", "memory")
        }
    };
    let (reached, all) = found.reached;
    let explanation = format!(
        "The search ordered at most {reached} of the key's {all} completed operations, in {} \
         steps. More {limit} for the check may decide it. Fewer concurrent clients, fewer timeouts \
         or more keys make the search smaller.",
        grouped(found.steps)
    );
    (CheckState::Undecided, Finding::new("budget", headline, explanation))
}

fn failed(failure: Failure) -> (CheckState, Finding) {
    match failure {
        Failure::Model(explanation) => {
            let headline = "The test's model failed, so the history could not be checked.";
            (CheckState::Error, Finding::new("model-failed", headline, explanation))
        }
        Failure::TooManyStates => {
            let explanation = format!(
                "The model allows more than {} states at once. Represent what is unknown inside \
                 one state, for example as a lower bound, instead of returning every possibility.",
                grouped(STATES_MAX as u64)
            );
            let headline = "The model has too many possible states to search.";
            (CheckState::Undecided, Finding::new("budget", headline, explanation))
        }
    }
}
