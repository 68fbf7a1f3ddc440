//! Notes that are printed next to the verdict if the history can be interpreted in another way.
//!
//! Each function here looks for one kind of ambiguity. If it finds any, it builds the history under
//! the other interpretation, and [`Checked::note`] checks that history too. If the result differs,
//! the note states the other verdict and the option that selects it.

mod initial;
mod spelling;

use std::collections::{BTreeSet, HashMap};
use std::fmt::Display;
use std::time::{Duration, Instant};

use crate::history::{Assumption, Function, History, Operation, Outcome, Value};
use crate::linear::{self, Linearizability};
use crate::numbers::grouped;
use crate::object::{self, ModelKind, Models, model_spec};
use crate::options::{FailedCas, Options};
use crate::verdict::Verdict;

/// The time limit for each alternative, so that a note does not hold up a quick verdict for long.
const ALTERNATIVE_TIME: Duration = Duration::from_secs(10);

/// A history with the result of its linearizability check.
pub(crate) struct Checked<'a> {
    pub(crate) history: &'a History,
    pub(crate) models: &'a Models,
    pub(crate) result: &'a Linearizability,
    pub(crate) options: &'a Options,
    /// The end of the time budget.
    pub(crate) until: Instant,
}

impl Checked<'_> {
    pub(crate) fn notes(&self) -> Vec<String> {
        let ties = self.result.rests_on_ties.then(|| {
            "some operations end and begin at the same timestamp, and were treated as concurrent. \
             If the order of the lines is the true order, there may be a violation"
                .to_owned()
        });
        let notes = [
            self.completions(),
            spelling::other_spellings(self.history),
            self.initial_or_absent(),
            self.other_model(),
            self.failed_cas(),
            self.errors_as_answers(),
            self.errors_as_failures(),
            self.undrained(),
            ties,
            self.time_order(),
            self.null_as_unknown(),
            self.values_as_locks(),
            self.one_lock(),
        ];
        notes.into_iter().flatten().collect()
    }

    /// The model of all keys. `None` for a run with several workloads, which is never ambiguous.
    fn model(&self) -> Option<ModelKind> {
        (self.models.kinds.len() == 1).then(|| self.models.kinds[0])
    }

    fn is_register(&self) -> bool {
        self.model().is_some_and(|model| model_spec(model).functions.contains(&Function::Cas))
    }

    fn is_violation(&self) -> bool {
        self.result.verdict == Verdict::Violation
    }

    /// Checks a variant of the history. Returns `None` if it does not fit the model.
    fn check(&self, history: &History, model: ModelKind) -> Option<Linearizability> {
        let models = object::models("", history, Some(model)).ok()?;
        let budget = self.until.saturating_duration_since(Instant::now()).min(ALTERNATIVE_TIME);
        if budget.is_zero() {
            return Some(Linearizability { verdict: Verdict::Undecided, ..Default::default() });
        }
        let options = Options { budget, progress: None, ..self.options.clone() };
        Some(linear::check(history, &models, None, &options))
    }

    fn check_assuming(&self, assumption: &Assumption) -> Option<Linearizability> {
        let (model, mut history) = (self.model()?, self.history.clone());
        history.assume(std::slice::from_ref(assumption));
        self.check(&history, model)
    }

    /// Completes "If CONDITION, ..." with the result of an alternative and the option that selects
    /// it. Returns `None` if the alternative makes no difference.
    fn note(
        &self,
        condition: &str,
        other: &Linearizability,
        option: impl Display,
    ) -> Option<String> {
        let consequence = match (self.result.verdict, other.verdict) {
            (Verdict::Violation, Verdict::Violation)
                if other.violations < self.result.violations =>
            {
                format!(
                    "only {} of the {} keys still violate",
                    other.violations, self.result.violations
                )
            }
            (own, other) if own == other => return None,
            (Verdict::Pass, Verdict::Undecided) => "the verdict is not known yet".to_owned(),
            (_, Verdict::Undecided) => return None,
            (_, other) => format!("the verdict is {other}"),
        };
        Some(format!("If {condition}, {consequence}: use {option}"))
    }

    /// The whole note for an assumption: the observation, and then the alternative.
    fn suggest(&self, observed: &str, condition: &str, assumption: &Assumption) -> Option<String> {
        let note = self.note(condition, &self.check_assuming(assumption)?, assumption)?;
        Some(format!("{observed}. {note}"))
    }

    /// Counts operations and locates the first: `2 reads (first at line 7)`.
    fn counted<'a>(
        &self,
        noun: &str,
        operations: impl Iterator<Item = &'a Operation>,
    ) -> Option<String> {
        let lines: Vec<u64> = operations.map(|it| self.history.line(it.completed)).collect();
        let line = lines.iter().min()?;
        Some(match lines.len() {
            1 => format!("1 {noun} (at line {line})"),
            count => format!("{} {noun}s (first at line {line})", grouped(count as u64)),
        })
    }

    fn completions(&self) -> Option<String> {
        let updates = self.history.ambiguities.requested.iter().map(|&(at, _)| &self.history[at]);
        let observed = format!(
            "{} completed with a different value than requested, and the completion's value was used",
            self.counted("update", updates)?
        );
        let condition = "completions hold the server's reply";
        self.suggest(&observed, condition, &Assumption::CompletionsAreReplies).or(Some(observed))
    }

    /// Tries a weaker model that has the same operations.
    fn other_model(&self) -> Option<String> {
        let model = self.model().filter(|_| self.options.model.is_none() && self.is_violation())?;
        let other: ModelKind = model_spec(model).other?.parse().ok()?;
        let result = self.check(self.history, other).filter(|it| it.verdict == Verdict::Pass)?;
        let condition = format!("it is {} {other}", other.article());
        let note = self.note(&condition, &result, format_args!("--model {other}"))?;
        Some(format!("the object was checked as {} {model}. {note}", model.article()))
    }

    /// Tries the other meaning of a cas that failed without an error.
    fn failed_cas(&self) -> Option<String> {
        let ambiguous = &self.history.unexplained_cas_failures;
        let first = *ambiguous.first().filter(|_| self.is_register())?;
        // More evidence can only cause a violation, and less evidence can only remove one.
        let (outcome, option, wanted, condition) = match self.history[first].outcome {
            Outcome::Rejected if self.is_violation() => (
                Outcome::Fail,
                FailedCas::Nothing,
                Verdict::Pass,
                "a cas can fail for other reasons than a mismatch",
            ),
            Outcome::Fail if self.result.verdict == Verdict::Pass => (
                Outcome::Rejected,
                FailedCas::Mismatch,
                Verdict::Violation,
                "that means that the value did not match",
            ),
            _ => return None,
        };
        let mut history = self.history.clone();
        for &index in ambiguous {
            history.operations[index as usize].outcome = outcome;
        }
        let result = self.check(&history, self.model()?).filter(|it| it.verdict == wanted)?;
        let note = self.note(condition, &result, format_args!("--failed-cas {}", option.word()))?;
        let failed =
            self.counted("cas operation", ambiguous.iter().map(|&at| &self.history[at]))?;
        Some(format!("{failed} failed without an error. {note}"))
    }

    /// The operations whose error looks like an answer, and that are now treated as one or not.
    fn errors(&self, are_answers: bool) -> impl Iterator<Item = &Operation> {
        let operations = self.history.ambiguities.errors.iter().map(|&(at, _)| &self.history[at]);
        operations.filter(move |operation| operation.is_answered() == are_answers)
    }

    fn errors_as_answers(&self) -> Option<String> {
        let failed = self.counted("failed operation", self.errors(false))?;
        let observed = format!(
            "{failed} may have received an answer such as \"not found\", \"mismatch\" or \"empty\""
        );
        let condition = "those failures are answers";
        let assumption = Assumption::ErrorsAreAnswers;
        (!self.is_violation()).then(|| self.suggest(&observed, condition, &assumption))?
    }

    fn errors_as_failures(&self) -> Option<String> {
        let failed = self.counted("operation", self.errors(true))?;
        let observed =
            format!("{failed} failed because the key did not exist, which counts as an answer");
        let condition = "that error says nothing about the key";
        let assumption = Assumption::ErrorsAreFailures;
        self.is_violation().then(|| self.suggest(&observed, condition, &assumption))?
    }

    /// Looks for elements that a final drain should have returned, as Jepsen's `total-queue` does.
    fn undrained(&self) -> Option<String> {
        if self.is_violation() || !self.history.census().has(Function::Drain) {
            return None;
        }
        let keys = 0..self.history.keys() as u32;
        let missing: Vec<&Operation> = keys.flat_map(|key| undrained(self.history, key)).collect();
        let observed = format!(
            "{} never came out of the queue, for example {}, although a later drain succeeded",
            self.counted("acknowledged element", missing.iter().copied())?,
            self.history.values.words(missing[0].value),
        );
        self.suggest(&observed, "the last drain emptied the queue", &Assumption::DrainEmptiesQueue)
    }

    /// Indices take precedence over timestamps, but some recorders use them only to number lines.
    fn time_order(&self) -> Option<String> {
        let observed = format!(
            "events were ordered by index, but their timestamps go backwards at line {}",
            self.history.disputed_line?
        );
        self.suggest(&observed, "the timestamps give the true order", &Assumption::TimeOrder)
    }

    fn null_as_unknown(&self) -> Option<String> {
        if !self.is_violation() || !self.is_register() {
            return None;
        }
        let from_errors: BTreeSet<u32> = self.errors(true).map(|it| it.invoked).collect();
        let is_null = |it: &&Operation| {
            it.read_result() == Some(Value::NIL) && !from_errors.contains(&it.invoked)
        };
        let reads = self.counted("read", self.history.operations.iter().filter(is_null))?;
        let observed = format!("{reads} found the key absent");
        let condition = "null means that the result is unknown, as in Knossos";
        self.suggest(&observed, condition, &Assumption::NullIsUnknown)
    }

    /// Only an invocation can name a lock. A value that appears first in a completion, such as a
    /// fencing token, cannot.
    fn values_as_locks(&self) -> Option<String> {
        let census = self.history.census();
        if !census.has(Function::Acquire) || self.history.ambiguities.has_lock_pairs {
            return None;
        }
        let mut names = BTreeSet::new();
        for operation in &self.history.operations {
            match (operation.function, operation.value) {
                (Function::Acquire, Value::NIL | Value::UNTOLD) => return None,
                (_, Value::NIL | Value::UNTOLD) => {}
                (_, name) => drop(names.insert(name)),
            }
        }
        let mut examples = names.iter().map(|&name| self.history.values.words(name));
        let observed = format!(
            "lock operations have different values ({}, {}), but only `key` identifies a lock",
            examples.next()?,
            examples.next()?
        );
        self.suggest(&observed, "the values name locks", &Assumption::ValuesNameLocks)
    }

    fn one_lock(&self) -> Option<String> {
        let is_split = self.history.ambiguities.has_lock_pairs && self.history.keys() > 1;
        let observed = "the values of lock operations are pairs, and were read as [lock, owner]";
        is_split.then(|| self.suggest(observed, "there is only one lock", &Assumption::OneLock))?
    }
}

/// The enqueues of a key that completed before its final drain began, and whose element no client
/// is known to have received.
fn undrained(history: &History, key: u32) -> Vec<&Operation> {
    let Some(drain) = history.final_drain(key) else { return Vec::new() };
    let operations = history.by_key().operations(key).iter().map(|&index| &history[index]);
    let (enqueues, dequeues): (Vec<&Operation>, Vec<&Operation>) = operations
        .filter(|operation| operation.outcome == Outcome::Ok)
        .partition(|operation| operation.function == Function::Enqueue);
    let mut received: HashMap<Value, i64> = HashMap::new();
    dequeues.iter().for_each(|dequeue| *received.entry(dequeue.value).or_default() += 1);
    let is_missing = |enqueue: &&Operation| {
        let left = received.entry(enqueue.value).or_default();
        *left -= 1;
        *left < 0
    };
    enqueues.into_iter().filter(|it| it.ended_before(&history[drain])).filter(is_missing).collect()
}
