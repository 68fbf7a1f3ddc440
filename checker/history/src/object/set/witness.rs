//! Connects sets to the code that shrinks, confirms and draws a witness.
//!
//! Elements are independent, so a witness can ignore an element entirely. An element is *in view* of a subset of
//! the operations if the subset has all of its updates. Reads are compared only on the elements in view.

use super::contents::{Contents, distinct, is_present};
use super::explain::explain;
use super::model::{Set, SetOperation};
use crate::history::{Function, History, Operation, Outcome};
use crate::linear::machine::{Interned, Problem};
use crate::linear::witness::{Case, Explanation, Object};
use crate::object::{effective, interned, listed};

pub(crate) struct SetObject<'a> {
    pub(super) contents: Contents<'a>,
}

impl<'a> SetObject<'a> {
    pub(crate) fn new(history: &'a History, operations: &[u32]) -> Self {
        SetObject { contents: Contents::new(history, operations) }
    }
}

impl Object for SetObject<'_> {
    type Machine = Interned<Set>;

    fn problem(&self, operations: &[u32]) -> Problem<Self::Machine> {
        let Contents { history, updates, initial } = &self.contents;
        let is_in_view = |element: &u32| updates.is_in_view(*element, operations);
        let calls = effective(history, operations).filter_map(|(index, operation)| {
            let element = operation.value.code();
            let call = match (operation.function, operation.outcome) {
                // A duplicate stays in the list, so that no state matches the read.
                (Function::Read, Outcome::Ok) => {
                    let returned = self.contents.returned(operation.value);
                    SetOperation::Read(returned.iter().copied().filter(is_in_view).collect())
                }
                (Function::Contains, Outcome::Ok) => {
                    SetOperation::Contains(element, is_present(operation))
                }
                (Function::Read | Function::Contains, _) => return None,
                (Function::Remove, _) => SetOperation::Remove(element),
                _ => SetOperation::Add(element),
            };
            Some((index, call))
        });
        let initial = initial.iter().copied().filter(is_in_view).collect();
        interned(Set { initial }, history, calls)
    }

    fn words(&self, machine: &Self::Machine, state: u32) -> String {
        listed(self.contents.history, false, machine.state(state).into_iter().flatten().copied())
    }

    fn close(&self, operations: &[u32]) -> Option<Vec<u32>> {
        let Contents { history, updates, .. } = &self.contents;
        let stays = |index: &u32| {
            let Operation { function, value, .. } = history[*index];
            function == Function::Read || updates.is_in_view(value.code(), operations)
        };
        Some(operations.iter().copied().filter(stays).collect())
    }

    /// Without their additions, the other elements of a read would look as if nobody had added them.
    fn read_with(&self, operations: &[u32]) -> Vec<u32> {
        let Contents { history, updates, .. } = &self.contents;
        let lists = operations.iter().filter_map(|&index| history[index].read_result());
        let mut elements: Vec<u32> = lists.flat_map(|list| distinct(history, list)).collect();
        elements.sort_unstable();
        elements.dedup();
        elements.into_iter().flat_map(|element| updates.get(element)).copied().collect()
    }

    fn explain(&self, case: &Case<'_>) -> Explanation {
        explain(&self.contents, case)
    }
}
