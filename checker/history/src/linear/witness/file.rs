//! Selects the operations for a witness file, so that checking the file alone gives the same
//! finding as the report.
//!
//! An explanation depends on more than the proof. For example, it may say that no other client
//! wrote a value, or that a later read shows it. Which operations that takes depends on the model
//! and the wording, so we find them by experiment: we check the candidate file, and add the nearest
//! operations of the key until the finding is the same. This must succeed once all operations are
//! included. Added operations that make no difference are then removed again.
//!
//! The file's note carries the facts that operations cannot: which of them are the proof, and
//! evidence from traces.

use std::collections::HashSet;

use serde_json::Value as Json;

use super::{Case, Object, delta_debug};
use crate::analysis::{Finding, OperationId, WitnessEffect, WitnessFile, WitnessNote};
use crate::history::{Function, History, NEVER, Operation, Outcome, Value};
use crate::linear::context::{CheckContext, Evidence};
use crate::linear::search::Budget;
use crate::sorting::SharedSort;

const ADDED_FIRST: usize = 8;

/// The most operations to add. A longer file would be too long to read.
const ADDED_MAX: usize = 1 << 12;

/// Explains a single-key history, given its note. Returns `None` if no violation was confirmed in
/// time.
pub(crate) type Explain<'a> = dyn Fn(&History, &Evidence<'_>) -> Option<Finding> + 'a;

fn id(operation: &Operation) -> OperationId {
    OperationId {
        process: operation.process,
        invoked_at_ns: operation.invoked_at_ns,
        part: operation.part(),
    }
}

/// The smallest possible witness file: the proof, the operations that the text mentions, and those
/// needed to parse them the same way.
pub(super) fn least<O: Object>(object: &O, case: &Case<'_>, context: &[u32]) -> WitnessFile {
    let id = |&index: &u32| id(case.operation(index));
    let mut all = [case.operations, context, &object.read_with(case.operations)].concat();
    all.sort_unstable();
    all.dedup();
    let effect = |index: &u32| {
        let (node, at) = case.known.effect(*index)?.unzip();
        Some(WitnessEffect { operation: id(index), node, index: at })
    };
    let initial = (case.initial != Value::NIL).then(|| case.history.values.json(case.initial));
    WitnessFile {
        operations: all.iter().map(id).collect(),
        initial,
        note: WitnessNote {
            proof: case.operations.iter().map(id).collect(),
            effects: case.operations.iter().filter_map(effect).collect(),
            is_start_open: is_start_open(object, case),
            model: None,
        },
    }
}

pub(super) fn is_start_open<O: Object>(object: &O, case: &Case<'_>) -> bool {
    case.known.is_start_open || !object.is_start_known(case.operations)
}

/// Extends a finding's witness file until checking it gives the same finding. `all` holds the key's
/// operations. The file is left unchanged if time runs out or too many operations are needed.
pub(crate) fn complete(
    setting: &CheckContext<'_>,
    all: &[u32],
    finding: &mut Finding,
    explain: &Explain<'_>,
) -> Option<()> {
    finding.witness.as_mut()?.file.note.model = Some(setting.model.to_string());
    let (history, file) = (setting.history, &finding.witness.as_ref()?.file);
    let of_id = |id: &OperationId| (id.process, id.invoked_at_ns);
    let named: HashSet<(u64, u64)> = file.operations.iter().map(of_id).collect();
    // Add whole lines, because one line such as a drain can hold several operations.
    let lines = all.chunk_by(|&one, &next| history[one].invoked == history[next].invoked);
    let (least, others): (Vec<&[u32]>, Vec<&[u32]>) =
        lines.partition(|line| named.contains(&of_id(&id(&history[line[0]]))));
    let trial = Candidate { history, finding, note: &file.note, explain };
    let least = least.concat();
    let (operations, initial) = trial.grown(&least, others, setting.budget)?;
    let file = &mut finding.witness.as_mut()?.file;
    file.initial = initial;
    if operations.len() > least.len() {
        file.operations = operations.iter().map(|&index| id(&history[index])).collect();
    }
    Some(())
}

struct Candidate<'a> {
    history: &'a History,
    finding: &'a Finding,
    note: &'a WitnessNote,
    explain: &'a Explain<'a>,
}

impl Candidate<'_> {
    /// Finds an initial value with which `operations` give the same finding: either the key's own,
    /// or the value expected by the first cas whose writer is not included. Returns `None` if
    /// neither works.
    fn beginning(&self, operations: &[u32]) -> Option<Option<Json>> {
        let own = self.history.initial_of(operations);
        let own = (own != Value::NIL).then_some(own);
        let found = self.unexplained(operations).filter(|found| Some(*found) != own);
        [own].into_iter().chain(found.map(Some)).find_map(|value| {
            let initial = value.map(|value| self.history.values.json(value));
            let part = self.history.part(operations, initial.as_ref());
            let again = (self.explain)(&part, &Evidence::noted(&part, self.note))?;
            is_same(self.finding, &again).then_some(initial)
        })
    }

    /// The expected value of the first successful cas whose writer is not among `operations`.
    fn unexplained(&self, operations: &[u32]) -> Option<Value> {
        let operations = || operations.iter().map(|&index| &self.history[index]);
        let gives = |value| operations().any(|operation| operation.stored_value() == Some(value));
        let cas = operations().filter(|operation| {
            operation.function == Function::Cas && operation.outcome == Outcome::Ok
        });
        cas.map(|cas| cas.value).find(|&value| !gives(value))
    }

    /// Extends `least` with just enough of `others` to give the same finding. Returns the
    /// operations and the file's initial value.
    fn grown(
        &self,
        least: &[u32],
        mut others: Vec<&[u32]>,
        budget: &Budget,
    ) -> Option<(Vec<u32>, Option<Json>)> {
        let with = |added: &[&[u32]]| {
            let mut operations = [least, &added.concat()].concat();
            operations.sort_unstable();
            let initial = self.beginning(&operations)?;
            Some((operations, initial))
        };
        let mut grown = with(&[]);
        if grown.is_some() {
            return grown;
        }
        // Add concurrent operations first, then the others by their distance in time.
        let of_least = || least.iter().map(|&index| &self.history[index]);
        let begun = of_least().map(|operation| operation.invoked).min().unwrap_or(0);
        let returned = of_least().map(|operation| operation.completed).filter(|&at| at != NEVER);
        let ended = returned.max().unwrap_or(NEVER);
        others.order_by_key(|line| {
            let own = &self.history[line[0]];
            begun.saturating_sub(own.completed).max(own.invoked.saturating_sub(ended))
        });
        let mut added = 0;
        while grown.is_none() {
            if added == others.len() || added >= ADDED_MAX || budget.is_over() {
                return None;
            }
            added = (2 * added).max(ADDED_FIRST).min(others.len());
            grown = with(&others[..added]);
        }
        others.truncate(added);
        delta_debug(others, budget, |rest, _| {
            grown = Some(with(&rest)?);
            Some(rest)
        });
        grown
    }
}

/// Whether two findings are equal, ignoring line numbers and indices, which differ between files.
fn is_same(page: &Finding, file: &Finding) -> bool {
    let summary = |finding: &Finding| {
        let mut witness = finding.witness.clone()?;
        witness.file = WitnessFile::default();
        for operation in &mut witness.operations {
            (operation.line, operation.index) = (None, None);
        }
        let text = [&finding.anomaly, &finding.headline, &finding.explanation].map(String::clone);
        Some((text, witness))
    };
    let page = summary(page);
    page.is_some() && page == summary(file)
}
