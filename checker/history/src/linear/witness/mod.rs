//! Turns a violation into a witness that a person can read: a minimal set of operations, their
//! longest valid order, the reason why the remaining operation fits nowhere, and an explanation.
//!
//! Every statement in a witness follows from the history. An independent checker ([`tiny`]) must
//! confirm the violation before it is reported.

mod explain;
pub(crate) mod file;
mod finding;
pub(crate) mod tiny;
pub(crate) mod words;

use std::time::{Duration, Instant};

use super::context::{CheckContext, Decision, Evidence};
use super::machine::{Machine, Problem};
use super::search::{Budget, search};
use crate::analysis::Finding;
use crate::history::{History, Operation, Value};
pub(crate) use explain::{Explanation, Wording, labelled, named};
pub(crate) use finding::label;

/// The extra time for confirming a witness after shrinking has stopped.
const CONFIRM_TIME: Duration = Duration::from_secs(2);

/// The most operations to display. A witness usually has a handful, and a much longer one is
/// unreadable anyway.
pub(crate) const SHOWN_MAX: usize = 40;

pub(crate) enum Confirmed {
    Finding(Box<Finding>),
    /// The second checker disagreed or ran out of time, so the key must be reported as undecided.
    Unconfirmed(&'static str),
}

/// The model-specific part of building a witness for one key.
pub(crate) trait Object {
    type Machine: Machine;

    /// Builds the search problem for some of the key's operations. Operations that constrain
    /// nothing, such as failed ones, are skipped.
    fn problem(&self, operations: &[u32]) -> Problem<Self::Machine>;

    /// Removes operations that depend on missing ones, such as a read without its writer or a
    /// dequeue without its enqueue. The result must be linearizable whenever the whole key is.
    /// Returns `None` if that cannot be guaranteed.
    ///
    /// We do not know the valid order of the whole key. An operation may therefore stay only if its
    /// result is still correct in *every* valid order with the missing operations removed, so
    /// anything that could have determined its result must stay with it. Only an operation that
    /// certainly took effect can rule out another. One with an unknown outcome proves neither that
    /// a value was overwritten nor that it was present.
    fn close(&self, operations: &[u32]) -> Option<Vec<u32>>;

    /// Searches for a valid order of some operations. Override this if the model has a faster
    /// machine for searching.
    fn search(&self, operations: &[u32], budget: &Budget) -> Option<bool> {
        search(&self.problem(operations), budget).linearizable
    }

    fn words(&self, machine: &Self::Machine, state: u32) -> String;

    /// Explains why a minimal set of operations is not linearizable.
    fn explain(&self, case: &Case<'_>) -> Explanation;

    /// Adds the operations that `operations` depend on, so that `close` keeps all of them.
    fn complete(&self, operations: &[u32]) -> Vec<u32> {
        operations.to_vec()
    }

    /// Whether `operations` start from the key's initial state, meaning that no omitted operation
    /// could have changed it first.
    fn is_start_known(&self, _operations: &[u32]) -> bool {
        true
    }

    /// Returns other operations that a witness file needs in order to be parsed the same way.
    fn read_with(&self, _operations: &[u32]) -> Vec<u32> {
        Vec::new()
    }
}

pub(crate) struct Case<'a> {
    pub(crate) history: &'a History,
    /// All operations of the key.
    pub(crate) all: &'a [u32],
    /// The minimal set, in invocation order.
    pub(crate) operations: &'a [u32],
    /// The operation that fits at no position.
    pub(crate) blocked: u32,
    /// Whether the others are linearizable without `blocked`. If not, `blocked` is merely the last
    /// operation.
    pub(crate) is_blocked: bool,
    pub(crate) initial: Value,
    pub(crate) known: &'a Evidence<'a>,
    pub(crate) budget: &'a Budget,
}

/// A request to confirm and explain a key that was found not linearizable.
pub(crate) struct ConfirmRequest<'a> {
    pub(crate) setting: &'a CheckContext<'a>,
    pub(crate) all: &'a [u32],
    pub(crate) decision: &'a Decision,
    /// The deadline for shrinking.
    pub(crate) until: Instant,
}

impl Case<'_> {
    pub(crate) fn operation(&self, index: u32) -> &Operation {
        &self.history[index]
    }

    pub(crate) fn blocked(&self) -> &Operation {
        self.operation(self.blocked)
    }
}

pub(crate) fn confirm<O: Object>(object: &O, request: &ConfirmRequest<'_>) -> Confirmed {
    let CheckContext { history, budget, .. } = *request.setting;
    let opinion = Confirmer { object, history, budget: &budget.until(request.until) };
    let Some(start) = opinion.start(request) else {
        return Confirmed::Unconfirmed(
            "a violation was suspected, but the second checker did not confirm it",
        );
    };
    let shrunk = opinion.shrink(start);
    let opinion = Confirmer { budget: &budget.until(request.until + CONFIRM_TIME), ..opinion };
    if opinion.is_confirmed(&shrunk.operations) != Some(true) {
        return Confirmed::Unconfirmed(
            "a violation was suspected, but the second checker ran out of time",
        );
    }
    Confirmed::Finding(Box::new(finding::finding(object, request, &shrunk)))
}

#[derive(Clone, Debug)]
struct Shrunk {
    operations: Vec<u32>,
    /// Whether the removal of every single operation was tried.
    is_minimal: bool,
}

/// Confirms and shrinks a violation. It uses the small checker, or the searches for larger sets.
/// Neither shares code with the direct algorithms.
struct Confirmer<'a, O> {
    object: &'a O,
    history: &'a History,
    budget: &'a Budget,
}

impl<O: Object> Confirmer<'_, O> {
    /// Returns the smallest known violating set, from which shrinking starts.
    fn start(&self, request: &ConfirmRequest<'_>) -> Option<Vec<u32>> {
        let (object, history, all) = (self.object, self.history, request.all);
        // A witness file lists its proof. Like every other hint, it is verified before it is used.
        let noted = request.setting.known.proof.iter().copied();
        let noted: Vec<u32> = noted.filter(|index| all.binary_search(index).is_ok()).collect();
        let noted = Some(noted).filter(|noted| !noted.is_empty());
        let core = request.decision.core.as_ref().map(|core| object.complete(core));
        let until_failed = request.decision.failed.map(|failed| {
            let certain_at = history[failed].completed;
            all.iter().copied().filter(|&index| history[index].invoked < certain_at).collect()
        });
        let hints = [noted, core, until_failed].into_iter().flatten();
        let hints = hints.filter_map(|hint: Vec<u32>| object.close(&hint));
        let whole = std::iter::once_with(|| object.problem(all).operations);
        hints.chain(whole).find(|start| self.is_confirmed(start) == Some(true))
    }

    /// Runs the small checker.
    fn decide(&self, problem: &Problem<O::Machine>) -> Option<tiny::Decision> {
        let is_before = |one, other| self.history.ended_before(one, other);
        tiny::decide(problem, &is_before, self.budget)
    }

    fn is_confirmed(&self, operations: &[u32]) -> Option<bool> {
        match self.decide(&self.object.problem(operations)) {
            Some(decision) => Some(!decision.linearizable),
            None => self.object.search(operations, self.budget).map(|is| !is),
        }
    }

    fn is_violation(&self, operations: &[u32]) -> Option<bool> {
        match self.history.has_open_ties {
            true => self.is_confirmed(operations),
            false => self.object.search(operations, self.budget).map(|is| !is),
        }
    }

    /// Shrinks a violating set until it is 1-minimal: removing any operation, together with those
    /// that depend on it, makes it linearizable.
    ///
    /// Some operations can only be removed together, so this repeats from large chunks until
    /// nothing changes. Shrinking the result again therefore has no effect. [`Object::close`]
    /// guarantees that a violation in a subset is a violation in the whole.
    fn shrink(&self, mut operations: Vec<u32>) -> Shrunk {
        loop {
            let before = operations.len();
            let mut is_minimal = true;
            operations = delta_debug(operations, self.budget, |rest, size| {
                let rest = self.object.close(&rest)?;
                let is_violation = self.is_violation(&rest);
                // An undecided subset might be a smaller violation.
                is_minimal &= is_violation.is_some() || size > 1;
                is_violation?.then_some(rest)
            });
            let is_over = self.budget.is_over();
            if is_over || operations.len() == before {
                return Shrunk { operations, is_minimal: is_minimal && !is_over };
            }
        }
    }

    /// Returns the operations whose removal, together with their dependents, makes the rest
    /// linearizable according to the small checker. The list is incomplete if time runs out.
    fn needed(&self, operations: &[u32]) -> Vec<u32> {
        let has_order = |rest: Vec<u32>| {
            self.decide(&self.object.problem(&rest)).is_some_and(|decision| decision.linearizable)
        };
        let is_needed = |index: &u32| {
            let rest: Vec<u32> = operations.iter().copied().filter(|it| it != index).collect();
            !self.budget.is_over() && self.object.close(&rest).is_some_and(has_order)
        };
        operations.iter().copied().filter(is_needed).collect()
    }
}

/// Delta debugging: tries to remove smaller and smaller chunks. `reduced` receives the remainder
/// and the chunk size, and returns the new set if the removal is acceptable.
pub(crate) fn delta_debug<T: Clone>(
    mut kept: Vec<T>,
    budget: &Budget,
    mut reduced: impl FnMut(Vec<T>, usize) -> Option<Vec<T>>,
) -> Vec<T> {
    let mut size = kept.len().div_ceil(2);
    while size > 0 {
        let mut at = 0;
        while at < kept.len() && !budget.is_over() {
            let end = (at + size).min(kept.len());
            match reduced([&kept[..at], &kept[end..]].concat(), size) {
                Some(rest) => kept = rest,
                None => at = end,
            }
        }
        size /= 2;
    }
    kept
}

fn observes<O: Object>(object: &O, operation: u32) -> bool {
    let problem = object.problem(&[operation]);
    problem.steps.iter().all(|step| problem.machine.observes(step.operation))
}

#[cfg(test)]
mod tests;
