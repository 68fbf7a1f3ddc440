//! Notes that are printed next to the verdict if the history can be interpreted in another way.
//!
//! Each function here looks for one kind of ambiguity. If it finds any, it builds the history under
//! the other interpretation, and [`Checked::note`] checks that history too. If the result differs,
//! the note states the other verdict and the option that selects it.

mod guess;
mod initial;
mod queue;
mod spelling;
mod transactions;

use std::collections::BTreeSet;
use std::fmt::Display;
use std::time::{Duration, Instant};

use crate::analysis::verdict::Verdict;
use crate::history::read::memory;
use crate::history::{Assumption, Function, History, NEVER, Operation, Outcome, Value};
use crate::linear::{self, Linearizability};
use crate::numbers::grouped;
use crate::object::{self, ModelKind, Models, model_spec};
use crate::options::{FailedCas, Options};
use crate::txn::level::{Level, Timing};

/// The time limit for each alternative, so that a note does not hold up a quick verdict for long.
const ALTERNATIVE_TIME: Duration = Duration::from_secs(10);

/// The memory that checking an alternative needs, as a multiple of the history's size.
const ALTERNATIVE_COPIES: usize = 4;

const TIES: &str = "some operations end and begin at the same timestamp, and were treated as \
                    concurrent. If the order of the lines is the true order, there may be a violation";

/// A history with the result of its check.
pub(crate) struct Checked<'a> {
    pub(crate) history: &'a History,
    pub(crate) checker: Checker<'a>,
    pub(crate) result: Conclusion,
    pub(crate) options: &'a Options,
    /// The end of the time budget.
    pub(crate) until: Instant,
}

/// Checks a variant of a history. Returns `None` if the variant is invalid.
pub(crate) type CheckAgain<'a> = dyn Fn(History, &Options) -> Option<Verdict> + 'a;

/// The check that gave a result.
pub(crate) enum Checker<'a> {
    Linearizability(&'a Models),
    Isolation {
        level: Level,
        /// The history as the check saw it, with single-key operations turned into transactions.
        transactions: &'a History,
        /// For each witness, the lines at which its transactions were invoked.
        witnesses: Vec<BTreeSet<u64>>,
        again: &'a CheckAgain<'a>,
    },
}

/// The part of a check's result that notes compare.
#[derive(Clone, Copy)]
pub(crate) struct Conclusion {
    verdict: Verdict,
    /// The number of keys that are not linearizable.
    violations: u64,
    rests_on_ties: bool,
}

impl From<Verdict> for Conclusion {
    fn from(verdict: Verdict) -> Self {
        Conclusion { verdict, violations: 0, rests_on_ties: false }
    }
}

impl From<&Linearizability> for Conclusion {
    fn from(result: &Linearizability) -> Self {
        let Linearizability { verdict, violations, rests_on_ties, .. } = *result;
        Conclusion { verdict, violations, rests_on_ties }
    }
}

impl Checked<'_> {
    pub(crate) fn notes(&self) -> Vec<String> {
        let notes = [
            self.completions(),
            self.other_spellings(),
            self.initial_or_absent(),
            self.added_batch(),
            self.other_model(),
            self.failed_cas(),
            self.errors_as_answers(),
            self.errors_as_failures(),
            self.undrained(),
            self.ties(),
            self.time_order(),
            self.null_as_unknown(),
            self.keys_as_labels(),
            self.values_as_locks(),
            self.one_lock(),
        ];
        notes.into_iter().flatten().collect()
    }

    /// The model of all keys. `None` for transactions, and for a run with several workloads, which
    /// is never ambiguous.
    fn model(&self) -> Option<ModelKind> {
        let Checker::Linearizability(models) = self.checker else { return None };
        (models.kinds.len() == 1).then(|| models.kinds[0])
    }

    /// The transactions that were checked for isolation.
    fn transactions(&self) -> Option<&History> {
        match self.checker {
            Checker::Linearizability(_) => None,
            Checker::Isolation { transactions, .. } => Some(transactions),
        }
    }

    fn is_register(&self) -> bool {
        self.model().is_some_and(|model| model_spec(model).functions.contains(&Function::Cas))
    }

    fn is_violation(&self) -> bool {
        self.result.verdict == Verdict::Violation
    }

    /// The options for checking an alternative. `None` if there is no time or memory for it.
    fn alternative_options(&self) -> Option<Options> {
        let budget = self.until.saturating_duration_since(Instant::now()).min(ALTERNATIVE_TIME);
        let fits = memory::ensure(ALTERNATIVE_COPIES * self.history.bytes()).is_ok();
        (fits && !budget.is_zero()).then(|| Options {
            budget,
            progress: None,
            ..self.options.clone()
        })
    }

    /// Checks a changed copy of the history. Returns `None` if the copy is invalid.
    fn check(&self, change: impl FnOnce(&mut History)) -> Option<Conclusion> {
        let Some(options) = self.alternative_options() else {
            return Some(Verdict::Undecided.into());
        };
        let variant = || {
            let mut variant = self.history.clone();
            change(&mut variant);
            variant.reading_time = Duration::ZERO;
            variant
        };
        match self.checker {
            Checker::Linearizability(_) => check_as(self.model()?, &variant(), &options),
            Checker::Isolation { again, .. } => again(variant(), &options).map(Conclusion::from),
        }
    }

    /// Completes "If CONDITION, ..." with the result of an alternative and the option that selects
    /// it. Returns `None` if the alternative makes no difference.
    fn note(&self, condition: &str, other: Conclusion, option: impl Display) -> Option<String> {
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
        let other = self.check(|history| history.assume(std::slice::from_ref(assumption)))?;
        let note = self.note(condition, other, assumption)?;
        Some(format!("{observed}. {note}"))
    }

    /// Counts operations and locates the first: `2 reads (first at line 7)`.
    fn counted<'a>(
        &self,
        noun: &str,
        operations: impl Iterator<Item = &'a Operation>,
    ) -> Option<String> {
        let lines: Vec<u64> = operations.map(|it| self.history.line(last_event(it))).collect();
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
        let result = check_as(other, self.history, &self.alternative_options()?)
            .filter(|it| it.verdict == Verdict::Pass)?;
        let condition = format!("it is {} {other}", other.article());
        let note = self.note(&condition, result, format_args!("--model {other}"))?;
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
        let change = |history: &mut History| {
            ambiguous.iter().for_each(|&at| history.operations[at as usize].outcome = outcome);
        };
        let result = self.check(change).filter(|it| it.verdict == wanted)?;
        let note = self.note(condition, result, format_args!("--failed-cas {}", option.word()))?;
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

    fn ties(&self) -> Option<String> {
        let rests_on_ties = match self.checker {
            Checker::Linearizability(_) => self.result.rests_on_ties,
            Checker::Isolation { level, .. } => {
                self.history.has_ties
                    && (level.timing(), self.result.verdict) == (Timing::RealTime, Verdict::Pass)
                    && self.check(|history| history.has_ties = false)?.verdict != Verdict::Pass
            }
        };
        rests_on_ties.then(|| TIES.to_owned())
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
        if !self.is_violation() || !self.is_register() && self.transactions().is_none() {
            return None;
        }
        let is_list = transactions::lists(self.transactions().unwrap_or(self.history));
        let from_errors: BTreeSet<u32> = self.errors(true).map(|it| it.invoked).collect();
        let is_null = |it: &&Operation| {
            it.read_result() == Some(Value::NIL) && !from_errors.contains(&it.invoked)
        };
        let single = self.history.operations.iter().filter(is_null).map(|it| (it, it.key));
        let steps = transactions::reads(self.history).filter(|(_, step)| step.is_null_read());
        let reads = single.chain(steps.map(|(operation, step)| (operation, step.key)));
        let reads: Vec<&Operation> =
            reads.filter(|(_, key)| !is_list[*key as usize]).map(|(read, _)| read).collect();
        // A witness without such a read would remain, so a second search would be wasted.
        if let Checker::Isolation { witnesses, .. } = &self.checker {
            let has_read = |lines: &BTreeSet<u64>| {
                reads.iter().any(|read| lines.contains(&self.history.line(read.invoked)))
            };
            witnesses.iter().all(has_read).then_some(())?;
        }
        let reads = self.counted("read", reads.into_iter())?;
        let observed = format!("{reads} found the key absent");
        let condition = "null means that the result is unknown, as in Knossos";
        self.suggest(&observed, condition, &Assumption::NullIsUnknown)
    }

    fn keys_as_labels(&self) -> Option<String> {
        let observed =
            "transactions have a `key` field, which was read as an independent group of keys";
        let has_groups = !self.history.ambiguities.labels.is_empty();
        let condition = "all transactions share their keys";
        has_groups.then(|| self.suggest(observed, condition, &Assumption::KeysAreLabels))?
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

/// Checks linearizability. Returns `None` if the history does not fit the model.
fn check_as(model: ModelKind, history: &History, options: &Options) -> Option<Conclusion> {
    let models = object::models("", history, Some(model)).ok()?;
    Some((&linear::check(history, &models, None, options)).into())
}

/// The position of an operation's completion, or of its invocation if the outcome is unknown.
fn last_event(operation: &Operation) -> u32 {
    if operation.completed == NEVER { operation.invoked } else { operation.completed }
}
