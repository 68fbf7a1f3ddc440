//! What is the same for all keys of a history, and what a key comes to.

use std::collections::HashMap;

use super::machine::{Machine, Problem};
use super::search::{Budget, Kind, search};
use crate::analysis::{NOTE, OperationId, WitnessEffect, WitnessNote};
use crate::history::{History, Operation};
use crate::object::kind::ModelKind;
use crate::verdict::Verdict;

/// What it comes to whether there is a valid order.
pub(crate) fn verdict(linearizable: Option<bool>) -> Verdict {
    match linearizable {
        Some(true) => Verdict::Pass,
        Some(false) => Verdict::Violation,
        None => Verdict::Undecided,
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Decision {
    /// Whether there is a valid order; `None`: undecided.
    pub(crate) linearizable: Option<bool>,
    pub(crate) method: &'static str,
    pub(crate) configurations: u64,
    /// Operations that contradict each other, where the method names them.
    pub(crate) core: Option<Vec<u32>>,
    /// The operation at whose return the violation was certain, where known.
    pub(crate) failed: Option<u32>,
    /// Undecided: how far it got.
    pub(crate) progress: Option<String>,
}

impl Decision {
    pub(crate) fn order(method: &'static str) -> Decision {
        Decision { linearizable: Some(true), method, ..Decision::default() }
    }

    pub(crate) fn violation(method: &'static str, core: Vec<u32>) -> Decision {
        let core = Some(core);
        Decision { linearizable: Some(false), method, core, ..Decision::default() }
    }

    /// `None`: the method does not settle it.
    pub(crate) fn settled(method: &'static str, settled: Settled) -> Option<Decision> {
        match settled {
            Ok(true) => Some(Decision::order(method)),
            Ok(false) => None,
            Err(core) => Some(Decision::violation(method, core)),
        }
    }
}

/// What a method that does not search tells of a key: whether it found that there is a valid order, or operations that
/// contradict each other. If neither, it does not apply.
pub(crate) type Settled = Result<bool, Vec<u32>>;

/// What is the same for all keys, what one of them is, and what it may take.
#[derive(Clone, Copy)]
pub(crate) struct Setting<'a> {
    pub(crate) history: &'a History,
    pub(crate) model: ModelKind,
    pub(crate) known: &'a Known<'a>,
    pub(crate) budget: &'a Budget,
}

impl<'a> Setting<'a> {
    /// A key's operations.
    pub(crate) fn operations(&self, key: u32) -> &'a [u32] {
        self.history.by_key().operations(key)
    }

    pub(crate) fn search<M: Machine>(&self, problem: &Problem<M>) -> Decision {
        let found = search(problem, self.budget);
        let (reached, all) = found.reached;
        let progress = found.linearizable.is_none().then(|| {
            format!("{reached} of {all} operations placed, {} configurations", found.steps)
        });
        Decision {
            linearizable: found.linearizable,
            method: found.by.map_or("search", Kind::word),
            configurations: found.steps,
            core: None,
            failed: found.failed.map(|call| problem.operations[call as usize]),
            progress,
        }
    }
}

/// The node that applied an acknowledged command, and at which index; `None`: whoever acknowledged it writes a trace, and no
/// trace has it take effect.
pub(crate) type Effect = Option<(String, u64)>;

/// What traces tell of the command of an operation; `None`: nothing.
pub(crate) type Traces<'a> = dyn Fn(u32) -> Option<Effect> + Sync + 'a;

fn note(history: &History) -> Option<WitnessNote> {
    let note = history.nemesis.iter().find(|(_, event)| event.f == NOTE);
    note.and_then(|(_, event)| serde_json::from_value(event.value.clone()).ok())
}

pub(crate) fn noted_model(history: &History) -> Option<String> {
    note(history)?.model
}

/// What is known beside the operations: by traces, or by the note of a witness's file.
#[derive(Default)]
pub(crate) struct Known<'a> {
    traces: Option<&'a Traces<'a>>,
    /// The operations that the file calls its proof, ascending.
    pub(crate) proof: Vec<u32>,
    effects: HashMap<u32, Effect>,
    pub(crate) is_start_open: bool,
}

impl<'a> Known<'a> {
    /// What a history's own note says, and traces where there are any.
    pub(crate) fn new(history: &History, traces: Option<&'a Traces<'a>>) -> Known<'a> {
        let noted = note(history).map_or_else(Known::default, |note| Known::noted(history, &note));
        Known { traces, ..noted }
    }

    pub(crate) fn noted(history: &History, note: &WitnessNote) -> Known<'a> {
        let find = |id: &OperationId| {
            let is_it = |operation: &Operation| {
                operation.process == id.process
                    && operation.invoked_at_ns == id.invoked_at_ns
                    && operation.part() == id.part
            };
            history.operations.iter().position(is_it).and_then(|place| u32::try_from(place).ok())
        };
        let mut proof: Vec<u32> = note.proof.iter().filter_map(find).collect();
        proof.sort_unstable();
        let effect = |told: &WitnessEffect| {
            Some((find(&told.operation)?, told.node.clone().zip(told.index)))
        };
        let effects = note.effects.iter().filter_map(effect).collect();
        Known { traces: None, proof, effects, is_start_open: note.is_start_open }
    }

    pub(crate) fn effect(&self, operation: u32) -> Option<Effect> {
        let noted = self.effects.get(&operation).cloned();
        noted.or_else(|| self.traces.and_then(|traces| traces(operation)))
    }
}
