//! Runs the isolation check at every level, within the budget, and builds its result.

use std::time::{Duration, Instant};

use super::decide::{Decider, Decision, Violation};
use super::input::{Refusal, Transactions};
use super::level::{Level, Levels};
use super::replay::{Rejection, replay};
use super::{explain, uncertain, witness};
use crate::analysis::{
    Assessment, CheckResult, CheckState, Finding, Heading, Problem, WitnessNote,
};
use crate::error::CheckError;
use crate::history::{Function, History, OperationKind, Outcome};
use crate::linear::search::{Budget, Halt, Meter};
use crate::linear::{BEYOND_BUDGET, EXPLAIN_TIME, EXPLAIN_TIME_MIN, search_memory};
use crate::numbers::grouped;
use crate::options::{Options, Progress, ProgressSink};
use crate::sorting::SharedSort;

/// The name of the isolation check in an [`Analysis`](crate::analysis::Analysis).
pub const CHECK_NAME: &str = "isolation";

/// Transactions satisfy the isolation level that the target guarantees.
const HEADING: Heading = Heading::new(CHECK_NAME, "transactions keep the required isolation level");

/// The memory that the indices, the graph and the replay need together, rounded up.
const BYTES_PER_TRANSACTION: usize = 128;
const BYTES_PER_STEP: usize = 96;
const BYTES_PER_KEY: usize = 192;

/// The time for the first search at each level, in addition to a share for each transaction. The
/// required level then gets a second search, with the rest of the budget.
const FIRST_SEARCH_TIME: Duration = Duration::from_millis(500);
const FIRST_SEARCH_TIME_PER_TRANSACTION: Duration = Duration::from_micros(5);

/// The time for each transaction in the second search at another level, and the limit for all such
/// searches together. They never take more than half of the remaining budget.
const SECOND_SEARCH_TIME_PER_TRANSACTION: Duration = Duration::from_micros(200);
const SECOND_SEARCHES_TIME_MAX: Duration = Duration::from_secs(6);

/// Checks the transactions of a history at every level. The result's state is about `required`, and
/// [`CheckResult::levels`] has the others. Returns `None` if the history has no transactions. Error
/// messages use `name` as the file name.
///
/// A single-key read, write or append counts as a transaction if a transaction uses its key.
///
/// # Errors
/// Fails if the transactions cannot be checked, for example if an element is appended twice.
pub fn check(
    name: &str,
    history: &History,
    required: Level,
    options: &Options,
) -> Result<Option<CheckResult>, CheckError> {
    Ok(assess(name, history, required, options)?.map(Assessment::into_result))
}

/// Like [`check`], with a typed result.
pub fn assess(
    name: &str,
    history: &History,
    required: Level,
    options: &Options,
) -> Result<Option<Assessment>, CheckError> {
    if !history.has(OperationKind::Transaction) {
        return Ok(None);
    }
    let history = history.with_transactions(name, &history.transaction_keys())?;
    check_transactions(name, &history, required, None, options).map(|checked| Some(checked.result))
}

/// The result of the isolation check, with figures for the history's report.
pub(crate) struct Checked {
    pub(crate) result: Assessment,
    /// `list-append`, `rw-register`, or both.
    pub(crate) models: Vec<&'static str>,
    /// The number of `ok` transactions that read something.
    pub(crate) readers: u64,
}

/// Checks the operations that are transactions. `note` is the note of a witness file.
pub(crate) fn check_transactions(
    name: &str,
    history: &History,
    required: Level,
    note: Option<&WitnessNote>,
    options: &Options,
) -> Result<Checked, CheckError> {
    let begun = Instant::now();
    let checked = check_levels(name, history, required, note, options)?;
    let result = uncertain::with_dirty_reads(checked.result, history, |history| {
        let budget = options.budget.saturating_sub(begun.elapsed());
        let options = Options { budget, ..options.clone() };
        let checked = check_levels(name, history, required, note, &options).ok();
        checked.and_then(|it| it.result.levels).map_or_else(Vec::new, |levels| levels.violated)
    });
    Ok(Checked { result: uncertain::without_real_time(result, history), ..checked })
}

/// Decides every level, taking the history at its word.
fn check_levels(
    name: &str,
    history: &History,
    required: Level,
    note: Option<&WitnessNote>,
    options: &Options,
) -> Result<Checked, CheckError> {
    let begun = Instant::now();
    let time = options.budget.saturating_sub(history.reading_time);
    let budget = Budget::new(begun + time, search_memory(options.memory_bytes));
    let counts = Counts::new(history);
    let is_partial = note.is_some();
    let complete = note.filter(|note| !note.is_start_open).map_or(&[][..], |note| &note.proof);
    report(options.progress.as_ref(), 0, history.keys());
    let mut meter = Meter::new(&budget);
    let decider = meter.hold(counts.bytes(history)).map_err(Refusal::from).and_then(|()| {
        let all = Transactions::new(history, counts.operations.clone(), is_partial, &mut meter)?;
        Ok(Decider::new(all.with_sources_of(complete), &mut meter)?)
    });
    let mut results = Results { required, is_partial, ..Results::default() };
    let findings = match decider {
        Ok(decider) => {
            results.decide_all(&decider, &budget, options.progress.as_ref());
            results.findings(&decider, begun + time.mul_f64(BEYOND_BUDGET), options)
        }
        Err(Refusal::Halted(halt)) => vec![(out_of_budget(halt, required, false), 0)],
        Err(Refusal::Invalid(index, error)) => {
            let message = error.to_string();
            let line = history.line(history[index].invoked);
            return Err(CheckError::Model { file: name.to_owned(), line, message });
        }
    };
    let levels = results.levels();
    let summary = format!(
        "{} of {} transactions committed, {:.0} ms",
        grouped(counts.committed),
        grouped(counts.operations.len() as u64),
        begun.elapsed().as_secs_f64() * 1e3,
    );
    let state = match results.rejection {
        _ if levels.violated.contains(&required) => CheckState::Broken,
        Some(_) => CheckState::Error,
        None => CheckState::Undecided,
    };
    let result = match findings.is_empty() && counts.readers == 0 {
        true => HEADING.not_exercised(
            "no committed transaction read a key",
            "a history with a committed transaction that reads",
        ),
        false => {
            let check = Assessment { levels: Some(levels), ..HEADING.holds(summary) };
            findings.into_iter().fold(check, |check, (finding, more)| {
                check.counting(Some(&finding.anomaly), more).with([Problem::new(state, finding)])
            })
        }
    };
    Ok(Checked { result, models: counts.models, readers: counts.readers })
}

/// All keys are checked together, so they are finished at once. A search has no total.
fn report(progress: Option<&ProgressSink>, keys: usize, keys_total: usize) {
    if let Some(progress) = progress {
        progress.report(Progress::Checking { keys: keys as u64, keys_total: keys_total as u64 });
    }
}

#[derive(Default)]
struct Counts {
    /// The indices of the transactions.
    operations: Vec<u32>,
    steps: usize,
    committed: u64,
    readers: u64,
    models: Vec<&'static str>,
}

impl Counts {
    fn new(history: &History) -> Counts {
        let mut counts = Counts::default();
        let mut models = [None; 2];
        for (operation, index) in history.operations.iter().zip(0..) {
            if operation.kind() != OperationKind::Transaction {
                continue;
            }
            let (steps, is_ok) = (history.steps(operation), operation.outcome == Outcome::Ok);
            let has = |function: Function| steps.iter().any(|step| step.function == function);
            counts.operations.push(index);
            counts.steps += steps.len();
            counts.committed += u64::from(is_ok);
            counts.readers += u64::from(is_ok && has(Function::Read));
            models[0] = models[0].or_else(|| has(Function::Append).then_some("list-append"));
            models[1] = models[1].or_else(|| has(Function::Write).then_some("rw-register"));
        }
        Counts { models: models.into_iter().flatten().collect(), ..counts }
    }

    fn bytes(&self, history: &History) -> usize {
        history.transaction_bytes()
            + self.operations.len() * BYTES_PER_TRANSACTION
            + self.steps * BYTES_PER_STEP
            + history.keys() * BYTES_PER_KEY
    }
}

/// What is known about the levels so far.
#[derive(Default)]
struct Results {
    required: Level,
    is_partial: bool,
    holds: Vec<Level>,
    violated: Vec<(Level, Violation)>,
    /// The limit that last stopped the required level.
    halt: Option<Halt>,
    /// The replay rejected an order. This is a bug in the checker.
    rejection: Option<Rejection>,
}

impl Results {
    fn is_violated(&self, level: Level) -> bool {
        self.violated.iter().any(|(weaker, _)| level.covers(*weaker))
    }

    fn is_holding(&self, level: Level) -> bool {
        self.holds.iter().any(|stronger| stronger.covers(level))
    }

    fn levels(&self) -> Levels {
        let all = || Level::ALL.iter().copied();
        // Part of a history cannot prove that a level holds.
        let holds: Vec<Level> =
            all().filter(|&it| self.is_holding(it) && !self.is_partial).collect();
        let violated: Vec<Level> = all().filter(|&it| self.is_violated(it)).collect();
        Levels::new(self.required, &holds, &violated)
    }

    fn decide_all(
        &mut self,
        decider: &Decider<'_>,
        budget: &Budget,
        progress: Option<&ProgressSink>,
    ) {
        let direct = decider.anomalies().into_iter();
        self.violated.extend(direct.map(|found| (found.level, Violation::Direct(found))));
        let (required, count) = (self.required, decider.all.len());
        let is_other = |level: &Level| !(level.covers(required) && required.covers(*level));
        let others = || SEARCH_ORDER.into_iter().filter(is_other);
        let first = FIRST_SEARCH_TIME + FIRST_SEARCH_TIME_PER_TRANSACTION * count;
        for level in [required].into_iter().chain(others()) {
            self.decide(decider, level, budget, Some(first), progress);
        }
        self.decide(decider, required, budget, None, progress);
        let now = Instant::now();
        let rest = SECOND_SEARCHES_TIME_MAX.min(budget.deadline.saturating_duration_since(now) / 2);
        let second = rest.min(SECOND_SEARCH_TIME_PER_TRANSACTION * count);
        for level in others().filter(|_| second > first) {
            self.decide(decider, level, &budget.until(now + rest), Some(second), progress);
        }
        report(progress, decider.all.history.keys(), decider.all.history.keys());
    }

    /// Decides a level, unless its result already follows from others.
    fn decide(
        &mut self,
        decider: &Decider<'_>,
        level: Level,
        budget: &Budget,
        time: Option<Duration>,
        progress: Option<&ProgressSink>,
    ) {
        if self.is_holding(level) || self.is_violated(level) {
            return;
        }
        let search_budget = || {
            report(progress, 0, 0);
            budget.until(time.map_or(budget.deadline, |it| Instant::now() + it))
        };
        match decider.decide(level, &mut Meter::new(budget), search_budget) {
            Ok(Decision::Violated(violation)) => self.violated.push((level, violation)),
            Ok(Decision::Order(_)) if self.is_partial => self.holds.push(level),
            Ok(Decision::Order(order)) => match replay(decider.all.history, &order, level) {
                Ok(()) => self.holds.push(level),
                Err(rejection) => self.rejection = Some(rejection),
            },
            Err(halt) if level == self.required => self.halt = Some(halt),
            Err(_) => {}
        }
    }

    /// The findings for the required level, each with its number of further occurrences.
    /// Explanations should be finished by `end`.
    fn findings(
        &self,
        decider: &Decider<'_>,
        end: Instant,
        options: &Options,
    ) -> Vec<(Finding, u64)> {
        let required = self.required;
        if !self.is_violated(required) {
            let finding = match (self.rejection, self.halt) {
                (Some(rejection), _) => Some(rejected(decider.all.history, rejection)),
                _ if self.is_holding(required) => self.is_partial.then(partial),
                (_, halt) => Some(out_of_budget(halt.unwrap_or(Halt::Time), required, true)),
            };
            return finding.map(|finding| (finding, 0)).into_iter().collect();
        }
        let mut findings = Vec::new();
        for found in decider.anomalies().into_iter().filter(|it| required.covers(it.level)) {
            let finding = explain::direct(&decider.all, found.example, found.level);
            findings.push((found.level, (finding, found.count - 1)));
        }
        let end = end.min(Instant::now() + EXPLAIN_TIME);
        for (level, violation) in &self.violated {
            let is_implied = |(weaker, _): &(Level, _)| weaker != level && level.covers(*weaker);
            if matches!(violation, Violation::Direct(_))
                || !required.covers(*level)
                || self.violated.iter().any(is_implied)
            {
                continue;
            }
            let now = Instant::now();
            let end = end.max(now + EXPLAIN_TIME_MIN);
            let budget = Budget::new(end, search_memory(options.memory_bytes));
            let shrinking = budget.until(now + (end - now) / 2);
            let finding = witness::finding(decider, *level, violation, [&shrinking, &budget]);
            findings.push((*level, (finding.unwrap_or_else(|_| unexplained(*level)), 0)));
        }
        // Anomalies that need no clock come first, because they hold whatever the target promises
        // about time.
        findings.order_by_key(|(level, _)| (level.timing(), level.isolation()));
        findings.into_iter().map(|(_, finding)| finding).collect()
    }
}

/// The order in which the levels are tried. Most results settle several other levels, and this
/// order needs few passes for the common ones.
const SEARCH_ORDER: [Level; 12] = [
    Level::StrictSerializable,
    Level::Serializable,
    Level::StrongSessionSerializable,
    Level::StrongSnapshotIsolation,
    Level::SnapshotIsolation,
    Level::StrongSessionSnapshotIsolation,
    Level::StrongReadCommitted,
    Level::ReadCommitted,
    Level::StrongSessionReadCommitted,
    Level::StrongReadUncommitted,
    Level::ReadUncommitted,
    Level::StrongSessionReadUncommitted,
];

fn out_of_budget(halt: Halt, level: Level, has_started: bool) -> Finding {
    let (headline, advice) = match halt {
        Halt::Round | Halt::Time => (
            "The check ran out of time before it found an answer.",
            "`whitewater check` with a larger --budget",
        ),
        Halt::Memory => {
            ("The check reached its memory limit before it found an answer.", "A larger --memory")
        }
        Halt::SystemMemory => (
            "The check needs more memory than is available to this process.",
            "A higher memory limit (ulimit or cgroup), or a machine with more free memory,",
        ),
    };
    let mut explanation =
        format!("Neither an order nor an anomaly was found for {level}. {advice} may decide it.");
    if has_started {
        explanation += " Append lists that are read at the end of the test need no search.";
    }
    Finding::new("budget", headline, explanation)
}

fn partial() -> Finding {
    let explanation = "Its note says that transactions were left out, so it can show a violation \
                       but cannot pass. Check the whole history instead.";
    let headline = "This witness file does not violate the required level.";
    Finding::new("partial-history", headline, explanation.to_owned())
}

fn rejected(history: &History, (index, reason): Rejection) -> Finding {
    let line = history.line(history[index].invoked);
    let explanation = format!(
        "The order fails at the transaction from line {line}: {reason}. Please report this history \
         as a bug in Whitewater."
    );
    Finding::new("checker-bug", "The checker found an order that its replay rejects.", explanation)
}

fn unexplained(level: Level) -> Finding {
    let explanation = format!(
        "The dependencies between the transactions have a cycle that {level} forbids, but the time \
         ran out before it was reduced to a witness. `whitewater check` with a larger --budget may show it."
    );
    Finding::new("cycle", "No order of the transactions is valid.", explanation)
}
