//! FIFO queues and unordered queues.
//!
//! This file has the sequential model. `decide` checks a key in O(n log n), using `items`, `order`
//! and, for repeated elements, `pairing`. `confirm` turns a violation into a finding, using
//! `object`, `counting` and `explain`.

mod confirm;
mod counting;
mod decide;
mod explain;
mod items;
mod object;
mod order;
mod pairing;
#[cfg(test)]
mod tests;
mod view;

use std::collections::VecDeque;

use super::{ModelKind, ModelSpec, begins_as_list, unnamed};
use crate::history::Function;
use crate::linear::model::Model;
#[cfg(test)]
pub(crate) use object::QueueObject;

/// The FIFO queue model.
pub const KIND: ModelKind = SPEC.kind();

/// The model of a queue that may return its elements in any order, like Knossos's
/// `unordered-queue`.
pub const UNORDERED: ModelKind = UNORDERED_SPEC.kind();

pub(crate) const SPEC: ModelSpec = ModelSpec {
    name: "queue",
    plural: "queues",
    counted: None,
    functions: &[Function::Enqueue, Function::Dequeue, Function::Drain],
    matches: |history| {
        history.census().has(Function::Enqueue) || history.census().has(Function::Dequeue)
    },
    validate_initial: begins_as_list,
    validate_value: Some(|_, operation| match operation.function {
        Function::Enqueue => unnamed(operation, "is the result of a dequeue on an empty queue"),
        _ => None,
    }),
    other: Some("unordered-queue"),
    decide: decide::decide,
    confirm: confirm::confirm,
};

pub(crate) const UNORDERED_SPEC: ModelSpec = ModelSpec {
    name: "unordered-queue",
    plural: "unordered queues",
    // Jepsen tests that drain a queue ask which elements came out, not in which order.
    matches: |history| {
        history.census().has(Function::Drain)
            && history.operations.iter().any(|it| it.function == Function::Drain && !it.is_batch())
    },
    other: None,
    ..SPEC
};

/// A queue whose elements are identified by numbers.
///
/// An unordered queue may return any of its elements, but [`QueueOperation::DequeueAny`] always
/// removes the smallest. That loses no valid order. Such a removal matters only to a dequeue that
/// found the queue empty, and it can be postponed until just before that dequeue, when all
/// remaining elements must go.
#[derive(Clone, Debug)]
pub struct Queue {
    /// The initial elements: front first, or ascending if the queue is unordered.
    pub initial: VecDeque<u32>,
    /// Whether the queue is FIFO.
    pub has_order: bool,
}

/// The contents of a queue and the progress of its drains.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct QueueState {
    /// The elements: front first, or ascending if the queue is unordered.
    pub elements: VecDeque<u32>,
    /// Pairs of a drain's identifier and the number of elements it has removed so far.
    drains: Vec<(u32, u32)>,
}

/// An operation on a queue, with its result.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum QueueOperation {
    /// Adds this element, at the back if the queue is FIFO.
    Enqueue(u32),
    /// Removes this element, which must be at the front if the queue is FIFO.
    Dequeue(u32),
    /// A dequeue that is one step of a drain.
    Drain {
        /// Identifies the drain.
        drain: u32,
        /// The number of elements that the drain removed before this one.
        place: u32,
        /// The element removed.
        element: u32,
    },
    /// A dequeue that found the queue empty.
    Empty,
    /// A dequeue with an unknown outcome. It removes an element if there is one.
    DequeueAny,
}

impl QueueState {
    /// Counts one step of a drain. Returns false if the step is out of turn.
    fn advance(&mut self, drain: u32, position: u32) -> bool {
        let at = self.drains.binary_search_by_key(&drain, |entry| entry.0);
        let taken = at.map_or(0, |at| self.drains[at].1);
        match at {
            Ok(at) => self.drains[at].1 += 1,
            Err(at) => self.drains.insert(at, (drain, 1)),
        }
        taken == position
    }
}

impl Queue {
    fn put(&self, elements: &mut VecDeque<u32>, element: u32) {
        let at = match self.has_order {
            true => elements.len(),
            false => elements.binary_search(&element).unwrap_or_else(|at| at),
        };
        elements.insert(at, element);
    }

    /// Removes an element. Returns false if the queue cannot return that element now.
    fn take(&self, elements: &mut VecDeque<u32>, element: u32) -> bool {
        match self.has_order {
            true => elements.pop_front() == Some(element),
            false => elements.binary_search(&element).is_ok_and(|at| elements.remove(at).is_some()),
        }
    }
}

impl Model for Queue {
    type State = QueueState;
    type Operation = QueueOperation;

    fn initial(&self) -> QueueState {
        QueueState { elements: self.initial.clone(), drains: Vec::new() }
    }

    fn step(&self, state: &QueueState, operation: &QueueOperation) -> Option<QueueState> {
        let mut queue = state.clone();
        let fits = match *operation {
            QueueOperation::Enqueue(element) => {
                self.put(&mut queue.elements, element);
                true
            }
            QueueOperation::Dequeue(element) => self.take(&mut queue.elements, element),
            QueueOperation::Drain { drain, place: position, element } => {
                queue.advance(drain, position) && self.take(&mut queue.elements, element)
            }
            QueueOperation::Empty => queue.elements.is_empty(),
            QueueOperation::DequeueAny => {
                queue.elements.pop_front();
                true
            }
        };
        fits.then_some(queue)
    }

    fn observes(&self, operation: &QueueOperation) -> bool {
        matches!(operation, QueueOperation::Empty)
    }

    fn heap_bytes(&self, state: &QueueState) -> usize {
        state.elements.capacity() * 4 + state.drains.capacity() * 8
    }
}
