//! The elements of one set: which operations update each of them, and which of them a read returned.
//!
//! Elements are identified by the code of their [`Value`]. Elements that appear only inside lists may all have the
//! code of [`Value::UNTOLD`]. Nobody added those, so they need not be told apart.

use crate::history::{Function, History, Operation, Value};
use crate::object::{ByElement, effective};

pub(super) struct Contents<'a> {
    pub(super) history: &'a History,
    /// The additions and removals that may have taken effect.
    pub(super) updates: ByElement,
    /// The initial elements, ascending.
    pub(super) initial: Vec<u32>,
}

impl<'a> Contents<'a> {
    pub(super) fn new(history: &'a History, operations: &[u32]) -> Self {
        let updates = effective(history, operations).filter(|(_, operation)| is_update(operation));
        let updates = ByElement::new(updates.map(|(index, it)| (it.value.code(), index)));
        Contents { history, updates, initial: distinct(history, history.initial_of(operations)) }
    }

    /// How often one read may list an element.
    ///
    /// If a set is stored as rows or as a list, a second copy shows that an addition was applied twice. A history
    /// that itself adds the element twice accounts for two copies.
    pub(super) fn copies_max(&self, element: u32) -> usize {
        let updates = self.updates.get(element).iter();
        let additions = updates.filter(|&&index| self.history[index].function == Function::Add);
        (additions.count() + usize::from(self.initial.binary_search(&element).is_ok())).max(1)
    }

    /// The elements of a read, ascending. An element is repeated only if the read has too many copies of it.
    pub(super) fn returned(&self, list: Value) -> Vec<u32> {
        let all = sorted(self.history, list);
        let copies = all.chunk_by(|one, other| one == other).map(|run| {
            let is_known = run[0] != Value::UNTOLD.code();
            if run.len() > 1 && is_known && run.len() > self.copies_max(run[0]) {
                run
            } else {
                &run[..1]
            }
        });
        copies.flatten().copied().collect()
    }
}

/// The first element that is repeated in the result of [`Contents::returned`], with its number of copies.
pub(super) fn duplicate(returned: &[u32]) -> Option<(u32, usize)> {
    let mut runs = returned.chunk_by(|one, other| one == other);
    runs.find(|run| run.len() > 1).map(|run| (run[0], run.len()))
}

/// The distinct elements of a list, ascending.
pub(super) fn distinct(history: &History, list: Value) -> Vec<u32> {
    let mut elements = sorted(history, list);
    elements.dedup();
    elements
}

fn sorted(history: &History, list: Value) -> Vec<u32> {
    let mut elements: Vec<u32> =
        history.values.members(list).into_iter().map(Value::code).collect();
    elements.sort_unstable();
    elements
}

pub(super) fn is_update(operation: &Operation) -> bool {
    matches!(operation.function, Function::Add | Function::Remove)
}

/// Whether a `contains` returned true.
pub(super) fn is_present(contains: &Operation) -> bool {
    contains.second.number() == Some(1)
}
