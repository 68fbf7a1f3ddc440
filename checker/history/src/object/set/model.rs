//! The sequential specification of a set.

use std::collections::BTreeSet;

use crate::linear::model::Model;

/// A set whose elements are identified by numbers.
#[derive(Clone, Debug, Default)]
pub struct Set {
    /// The initial elements.
    pub initial: BTreeSet<u32>,
}

/// An operation on a set, with its result.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SetOperation {
    /// Adds this element.
    Add(u32),
    /// Removes this element.
    Remove(u32),
    /// A test for this element, and whether it was present.
    Contains(u32, bool),
    /// A read that returned these elements, in ascending order.
    Read(Vec<u32>),
}

impl Model for Set {
    type State = BTreeSet<u32>;
    type Operation = SetOperation;

    fn initial(&self) -> Self::State {
        self.initial.clone()
    }

    fn step(&self, state: &Self::State, operation: &SetOperation) -> Option<Self::State> {
        match operation {
            SetOperation::Add(element) => {
                let mut set = state.clone();
                set.insert(*element);
                Some(set)
            }
            SetOperation::Remove(element) => {
                let mut set = state.clone();
                set.remove(element);
                Some(set)
            }
            SetOperation::Contains(element, is_in) => {
                (state.contains(element) == *is_in).then(|| state.clone())
            }
            SetOperation::Read(elements) => state.iter().eq(elements.iter()).then(|| state.clone()),
        }
    }

    fn observes(&self, operation: &SetOperation) -> bool {
        matches!(operation, SetOperation::Contains(..) | SetOperation::Read(_))
    }

    fn heap_bytes(&self, state: &Self::State) -> usize {
        state.len() * 8
    }
}
