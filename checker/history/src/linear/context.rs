//! The context in which a key is checked, and the decision that results.

use std::collections::HashMap;

use super::machine::{Machine, Problem};
use super::search::{Budget, Halt, Strategy, search};
use crate::analysis::verdict::Verdict;
use crate::analysis::{NOTE, OperationId, WitnessEffect, WitnessNote};
use crate::history::{History, Operation};
use crate::object::kind::ModelKind;

/// Converts "is there a valid order?" into a verdict.
pub(crate) fn verdict(linearizable: Option<bool>) -> Verdict {
    match linearizable {
        Some(true) => Verdict::Pass,
        Some(false) => Verdict::Violation,
        None => Verdict::Undecided,
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Decision {
    /// Whether a valid order exists, or `None` if undecided.
    pub(crate) linearizable: Option<bool>,
    pub(crate) method: &'static str,
    pub(crate) configurations: u64,
    /// A set of operations that contradict each other, if the algorithm found one.
    pub(crate) core: Option<Vec<u32>>,
    /// The operation whose return made the violation certain, if known.
    pub(crate) failed: Option<u32>,
    /// If undecided, a sentence fragment that says how far the check got.
    pub(crate) progress: Option<String>,
    /// If a search left the key undecided, the limit that stopped it.
    pub(crate) halt: Option<Halt>,
}

impl Decision {
    pub(crate) fn order(method: &'static str) -> Decision {
        Decision { linearizable: Some(true), method, ..Decision::default() }
    }

    pub(crate) fn violation(method: &'static str, core: Vec<u32>) -> Decision {
        let core = Some(core);
        Decision { linearizable: Some(false), method, core, ..Decision::default() }
    }

    /// Converts the result of a direct algorithm. Returns `None` if the algorithm did not apply.
    pub(crate) fn settled(method: &'static str, settled: DirectResult) -> Option<Decision> {
        match settled {
            Ok(true) => Some(Decision::order(method)),
            Ok(false) => None,
            Err(core) => Some(Decision::violation(method, core)),
        }
    }
}

/// The result of a direct algorithm: `Ok(true)` if it found a valid order, `Err` with operations
/// that contradict each other, or `Ok(false)` if it cannot decide this key.
pub(crate) type DirectResult = Result<bool, Vec<u32>>;

/// Everything needed to check one key: the history, the key's model, extra evidence and the budget.
#[derive(Clone, Copy)]
pub(crate) struct CheckContext<'a> {
    pub(crate) history: &'a History,
    pub(crate) model: ModelKind,
    pub(crate) known: &'a Evidence<'a>,
    pub(crate) budget: &'a Budget,
}

impl<'a> CheckContext<'a> {
    /// Returns the indices of a key's operations, in invocation order.
    pub(crate) fn operations(&self, key: u32) -> &'a [u32] {
        self.history.by_key().operations(key)
    }

    pub(crate) fn search<M: Machine>(&self, problem: &Problem<M>) -> Decision {
        let found = search(problem, self.budget);
        let (reached, all) = found.reached;
        let progress = found.linearizable.is_none().then(|| {
            format!("the search ordered at most {reached} of the {all} completed operations, in {} steps", found.steps)
        });
        Decision {
            linearizable: found.linearizable,
            method: found.by.map_or("search", Strategy::word),
            configurations: found.steps,
            core: None,
            failed: found.failed.map(|call| problem.operations[call as usize]),
            halt: progress.is_some().then_some(found.halt),
            progress,
        }
    }
}

/// The node that applied an acknowledged command and the log index at which it did. `None` means
/// that the acknowledging node writes a trace, but no trace shows the command being applied.
pub type Effect = Option<(String, u64)>;

/// Looks up an operation's command in the traces. Returns `None` if the traces have no information
/// about it.
pub(crate) type Traces<'a> = dyn Fn(u32) -> Option<Effect> + Sync + 'a;

pub(crate) fn note(history: &History) -> Option<WitnessNote> {
    let note = history.nemesis.iter().find(|(_, event)| event.f == NOTE);
    note.and_then(|(_, event)| serde_json::from_value(event.value.clone()).ok())
}

pub(crate) fn noted_model(history: &History) -> Option<String> {
    note(history)?.model
}

/// Evidence from outside the operations: node traces, or the note in a witness file.
#[derive(Default)]
pub(crate) struct Evidence<'a> {
    traces: Option<&'a Traces<'a>>,
    /// The operations that a witness file lists as its proof, in ascending order.
    pub(crate) proof: Vec<u32>,
    effects: HashMap<u32, Effect>,
    pub(crate) is_start_open: bool,
}

impl<'a> Evidence<'a> {
    /// Collects the evidence from the history's own note and from the traces, if any.
    pub(crate) fn new(history: &History, traces: Option<&'a Traces<'a>>) -> Evidence<'a> {
        let noted =
            note(history).map_or_else(Evidence::default, |note| Evidence::noted(history, &note));
        Evidence { traces, ..noted }
    }

    pub(crate) fn noted(history: &History, note: &WitnessNote) -> Evidence<'a> {
        let find = |id: &OperationId| {
            let is_it = |operation: &Operation| {
                operation.process == id.process
                    && operation.invoked_at_ns == id.invoked_at_ns
                    && operation.part() == id.part
            };
            history.operations.iter().position(is_it).and_then(|index| u32::try_from(index).ok())
        };
        let mut proof: Vec<u32> = note.proof.iter().filter_map(find).collect();
        proof.sort_unstable();
        let effect = |stored: &WitnessEffect| {
            Some((find(&stored.operation)?, stored.node.clone().zip(stored.index)))
        };
        let effects = note.effects.iter().filter_map(effect).collect();
        Evidence { traces: None, proof, effects, is_start_open: note.is_start_open }
    }

    pub(crate) fn effect(&self, operation: u32) -> Option<Effect> {
        let noted = self.effects.get(&operation).cloned();
        noted.or_else(|| self.traces.and_then(|traces| traces(operation)))
    }
}
