//! Checks a set with removals one element at a time.
//!
//! Additions, removals and `contains` concern one element, so each element is a register that is either present or
//! absent. A whole read ties the elements together, because it sees them all at one instant. If no other completed
//! operation overlaps a read, any instant will do, and the read splits into one `contains` for each element.
//! Otherwise the elements give only necessary conditions, and the general search must decide the set.

use std::collections::BTreeMap;

use super::contents::{Contents, duplicate};
use crate::history::{Function, History, NEVER, Operation, Outcome};
use crate::linear::context::{CheckContext, Decision};
use crate::object::register::calls::{Call, Effect, NIL};
use crate::object::register::decide_calls;
use crate::object::{by_invocation, effective};

const METHOD: &str = "elements";

const PRESENT: u32 = 1;

/// The most pairs of a read and an element that are checked. A larger history goes to the search.
const PAIRS_MAX: usize = 20_000_000;

/// A read's index and its elements, ascending.
type Read = (u32, Vec<u32>);

/// Returns `None` if the key needs the general search.
pub(super) fn decide(
    setting: &CheckContext<'_>,
    contents: &Contents<'_>,
    operations: &[u32],
) -> Option<Decision> {
    let history = setting.history;
    let mut calls = calls_by_element(history, operations);
    let mut reads: Vec<Read> = Vec::new();
    for &index in operations {
        let Some(list) = history[index].read_result() else { continue };
        let returned = contents.returned(list);
        if let Some((element, _)) = duplicate(&returned) {
            let core = [contents.updates.get(element), &[index]].concat();
            return Some(Decision::violation(METHOD, by_invocation(core)));
        }
        for &element in returned.iter().chain(&contents.initial) {
            calls.entry(element).or_default();
        }
        reads.push((index, returned));
        if reads.len().saturating_mul(calls.len()) > PAIRS_MAX {
            return None;
        }
    }
    let (mut configurations, mut is_decided) = (0, true);
    for (element, own) in calls {
        let own = with_reads(contents, element, own, &reads);
        let decision = decide_calls(setting, &own, METHOD);
        configurations += decision.configurations;
        if decision.linearizable == Some(false) {
            let core = own.iter().map(|call| call.index).collect();
            return Some(Decision { configurations, ..Decision::violation(METHOD, core) });
        }
        is_decided &= decision.linearizable.is_some();
    }
    (is_decided && are_isolated(history, operations, &reads))
        .then(|| Decision { configurations, ..Decision::order(METHOD) })
}

/// The register calls of each element, without the whole reads.
fn calls_by_element(history: &History, operations: &[u32]) -> BTreeMap<u32, Vec<Call>> {
    let mut calls: BTreeMap<u32, Vec<Call>> = BTreeMap::new();
    for (index, operation) in effective(history, operations) {
        let (effect, value) = match (operation.function, operation.outcome) {
            (Function::Read, _) | (Function::Contains, Outcome::Info) => continue,
            (Function::Contains, _) => (Effect::Read, operation.second.number().unwrap_or(0)),
            (Function::Remove, _) => (Effect::Write, NIL),
            _ => (Effect::Write, PRESENT),
        };
        let (invoked, returned) = (operation.invoked, operation.completed);
        let call = Call { invoked, returned, a: value, b: NIL, index, effect };
        calls.entry(operation.value.code()).or_default().push(call);
    }
    calls
}

/// Adds a register read for each whole read to the calls of an element.
fn with_reads(
    contents: &Contents<'_>,
    element: u32,
    mut calls: Vec<Call>,
    reads: &[Read],
) -> Vec<Call> {
    for (index, elements) in reads {
        let Operation { invoked, completed: returned, .. } = contents.history[*index];
        let a = if elements.binary_search(&element).is_ok() { PRESENT } else { NIL };
        calls.push(Call { invoked, returned, a, b: NIL, index: *index, effect: Effect::Read });
    }
    calls.sort_unstable_by_key(|call| call.invoked);
    // A register starts absent, so for an initial element the two values are swapped.
    if contents.initial.binary_search(&element).is_ok() {
        calls.iter_mut().for_each(|call| call.a = PRESENT - call.a);
    }
    calls
}

/// Whether no completed operation overlaps a read, except for other reads with the same result.
fn are_isolated(history: &History, operations: &[u32], reads: &[Read]) -> bool {
    let result = |index: u32| {
        let position = reads.binary_search_by_key(&index, |read| read.0).ok();
        position.map(|position| &reads[position].1)
    };
    let mut open: Vec<u32> = Vec::new();
    operations.iter().all(|&index| {
        let Operation { invoked, completed, outcome, .. } = history[index];
        if completed == NEVER || outcome == Outcome::Fail {
            return true;
        }
        open.retain(|&other| history[other].completed > invoked);
        let is_isolated = open.iter().all(|&other| result(other) == result(index));
        open.push(index);
        is_isolated
    })
}
