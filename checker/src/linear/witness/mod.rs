//! From a violation to something a person understands: the smallest set of operations, the longest order
//! they allow, why the blocked one fits nowhere, and a sentence.
//!
//! Everything here is proof: it follows from the record. A small checker of its own ([`tiny`]) has to agree
//! before anything is reported.

mod explain;
pub(crate) mod file;
mod finding;
pub(crate) mod tiny;
pub(crate) mod words;

use std::time::{Duration, Instant};

use super::machine::{Machine, Problem};
use super::search::{Budget, search};
use super::setting::{Decision, Known, Setting};
use crate::analysis::Finding;
use crate::history::{History, Operation, Value};
pub(crate) use explain::{Nouns, Told, labelled, named};

/// How long the second opinion may take beyond shrinking.
const CONFIRM_TIME: Duration = Duration::from_secs(2);

/// Operations shown at most. A witness is a handful; what cannot be shrunk is not readable anyway.
const SHOWN_MAX: usize = 40;

pub(crate) enum Confirmed {
    Finding(Box<Finding>),
    /// The second opinion disagrees, or took too long: the verdict must not be "violation".
    Unconfirmed(&'static str),
}

/// A type of object, over the operations of one key.
pub(crate) trait Object {
    type Machine: Machine;

    /// The machine and calls of some operations, and the operation of each call. Operations that say
    /// nothing get no call.
    fn problem(&self, operations: &[u32]) -> Problem<Self::Machine>;

    /// Leaves out operations that make no sense without others that are missing: a read without the
    /// writers of its value, a dequeue without the enqueue. What remains says no more than the whole did:
    /// if the whole has a valid order, so has it. `None` if that cannot be had.
    ///
    /// Which order the whole has is not known here, so an operation may stay only if in *every* valid order of the whole, with the
    /// missing ones taken out of it, it still has its answer. An answer rests on what came before it: whatever may have been
    /// that, in some order, has to stay with it. What cannot have been is only told by what surely took effect; an operation
    /// that never returned may have done nothing, so it proves nothing, neither that a value was replaced nor that it was there.
    fn close(&self, operations: &[u32]) -> Option<Vec<u32>>;

    /// Searches some operations, where there is a better machine for that than the model's.
    fn search(&self, operations: &[u32], budget: &Budget) -> Option<bool> {
        search(&self.problem(operations), budget).linearizable
    }

    fn words(&self, machine: &Self::Machine, state: u32) -> String;

    /// Says what is wrong with a minimal set of operations.
    fn explain(&self, case: &Case<'_>) -> Told;

    /// The opposite of `close`: adds the operations without which others would be left out by `close`.
    fn complete(&self, operations: &[u32]) -> Vec<u32> {
        operations.to_vec()
    }

    /// Whether the state before some operations is the one that the object began with: nothing that is left out may
    /// have changed it.
    fn is_start_known(&self, _operations: &[u32]) -> bool {
        true
    }

    /// Other operations without which a file of some would be read as something else.
    fn read_with(&self, _operations: &[u32]) -> Vec<u32> {
        Vec::new()
    }
}

pub(crate) struct Case<'a> {
    pub(crate) history: &'a History,
    /// All operations of the key.
    pub(crate) all: &'a [u32],
    /// The minimal set, by invocation.
    pub(crate) operations: &'a [u32],
    /// The one that fits nowhere.
    pub(crate) blocked: u32,
    /// Whether that is so: the others have an order without it. Else it is only the last one.
    pub(crate) is_blocked: bool,
    pub(crate) initial: Value,
    pub(crate) known: &'a Known<'a>,
    pub(crate) budget: &'a Budget,
}

/// A key that has no valid order, as was decided.
pub(crate) struct Asked<'a> {
    pub(crate) setting: &'a Setting<'a>,
    pub(crate) all: &'a [u32],
    pub(crate) decision: &'a Decision,
    /// When shrinking ends.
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

pub(crate) fn confirm<O: Object>(object: &O, asked: &Asked<'_>) -> Confirmed {
    let Setting { history, budget, .. } = *asked.setting;
    let opinion = Opinion { object, history, budget: &budget.until(asked.until) };
    let Some(start) = opinion.start(asked) else {
        return Confirmed::Unconfirmed("the second check did not confirm the violation");
    };
    let shrunk = opinion.shrink(start);
    let opinion = Opinion { budget: &budget.until(asked.until + CONFIRM_TIME), ..opinion };
    if opinion.is_confirmed(&shrunk.operations) != Some(true) {
        return Confirmed::Unconfirmed("the second check did not finish in time");
    }
    Confirmed::Finding(Box::new(finding::finding(object, asked, &shrunk)))
}

#[derive(Clone, Debug)]
struct Shrunk {
    operations: Vec<u32>,
    /// Every single removal was tried.
    is_minimal: bool,
}

/// The second opinion on operations of a key: by the tiny checker, or, where it is too much for that, by the searches, which share
/// nothing with the linear methods.
struct Opinion<'a, O> {
    object: &'a O,
    history: &'a History,
    budget: &'a Budget,
}

impl<O: Object> Opinion<'_, O> {
    /// The smallest set known to be a violation to begin shrinking with.
    fn start(&self, asked: &Asked<'_>) -> Option<Vec<u32>> {
        let (object, history, all) = (self.object, self.history, asked.all);
        // A witness file says which of its operations are the proof; as with every other hint, they have to be one.
        let noted = asked.setting.known.proof.iter().copied();
        let noted: Vec<u32> = noted.filter(|index| all.binary_search(index).is_ok()).collect();
        let noted = Some(noted).filter(|noted| !noted.is_empty());
        let core = asked.decision.core.as_ref().map(|core| object.complete(core));
        let until_failed = asked.decision.failed.map(|failed| {
            let certain_at = history[failed].completed;
            all.iter().copied().filter(|&index| history[index].invoked < certain_at).collect()
        });
        let hints = [noted, core, until_failed].into_iter().flatten();
        let hints = hints.filter_map(|hint: Vec<u32>| object.close(&hint));
        let whole = std::iter::once_with(|| object.problem(all).operations);
        hints.chain(whole).find(|start| self.is_confirmed(start) == Some(true))
    }

    /// What the tiny checker says.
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

    /// Shrinks operations that have no valid order to a 1-minimal set: removing any operation, with those that make no sense
    /// without it, leaves a history that has a valid order.
    ///
    /// Two operations may go only together, so it begins again with large pieces until none can be taken out: what is shrunk
    /// once more stays as it is. [`Object::close`] keeps every remainder honest: it says nothing that the whole did not say.
    fn shrink(&self, mut operations: Vec<u32>) -> Shrunk {
        loop {
            let before = operations.len();
            let mut is_minimal = true;
            operations = without_pieces(operations, self.budget, |rest, size| {
                let rest = self.object.close(&rest)?;
                let is_violation = self.is_violation(&rest);
                // A remainder that could not be decided may be a violation too.
                is_minimal &= is_violation.is_some() || size > 1;
                is_violation?.then_some(rest)
            });
            let is_over = self.budget.is_over();
            if is_over || operations.len() == before {
                return Shrunk { operations, is_minimal: is_minimal && !is_over };
            }
        }
    }

    /// The operations without which the rest has an order, by the tiny checker: those where it finds one. What a rest would
    /// lose with an operation is left out as well. Where the time is up no more are.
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

/// Delta debugging: leaves out ever smaller pieces as long as `reduced` makes something of the rest, which it is given with the
/// size of the piece.
fn without_pieces<T: Clone>(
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
