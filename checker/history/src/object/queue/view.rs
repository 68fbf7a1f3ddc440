//! A queue as the search and the witness code see it.

use super::object::{QueueObject, Role};
use super::{Queue, QueueOperation, explain};
use crate::history::{Function, Value};
use crate::linear::machine::{Interned, Problem};
use crate::linear::witness::{Case, Explanation, Object};
use crate::object::{by_invocation, interned, listed};

impl Object for QueueObject<'_> {
    type Machine = Interned<Queue>;

    fn problem(&self, operations: &[u32]) -> Problem<Self::Machine> {
        let mut initial: Vec<u32> =
            self.initial_in_view(operations).into_iter().map(Value::code).collect();
        if !self.has_order {
            initial.sort_unstable();
        }
        let enqueues = operations.iter().filter(|&&it| self.role(it) == Role::Enqueue).count();
        let mut calls: Vec<(u32, QueueOperation)> = Vec::with_capacity(operations.len());
        // The current drain's invocation, and how many of its parts came before this one.
        let (mut drain, mut position) = (None, 0);
        let mut first_unanswered_ns = None;
        for &index in operations {
            let operation = &self.history[index];
            let (element, is_drain) =
                (operation.value.code(), operation.function == Function::Drain);
            let call = match Role::new(operation) {
                Role::Ignored => continue,
                Role::Enqueue => QueueOperation::Enqueue(element),
                Role::Empty => QueueOperation::Empty,
                Role::Dequeue if is_drain => {
                    position = if drain == Some(operation.invoked) { position + 1 } else { 0 };
                    drain = Some(operation.invoked);
                    QueueOperation::Drain { drain: operation.invoked, place: position, element }
                }
                Role::Dequeue => QueueOperation::Dequeue(element),
                Role::Unanswered if is_drain => {
                    // The first unanswered drain may remove every element, each at a different time. Later ones add
                    // nothing to that.
                    let at_ns = operation.invoked_at_ns;
                    if *first_unanswered_ns.get_or_insert(at_ns) == at_ns {
                        let call = (index, QueueOperation::DequeueAny);
                        calls.extend(std::iter::repeat_n(call, enqueues + initial.len()));
                    }
                    continue;
                }
                Role::Unanswered => QueueOperation::DequeueAny,
            };
            calls.push((index, call));
        }
        let queue = Queue { initial: initial.into(), has_order: self.has_order };
        interned(queue, self.history, calls.into_iter())
    }

    fn words(&self, machine: &Self::Machine, state: u32) -> String {
        let elements = machine.state(state).into_iter().flat_map(|state| &state.elements);
        listed(self.history, self.has_order, elements.copied())
    }

    /// Keeps either all of an element's enqueues and dequeues, or none of them.
    fn close(&self, operations: &[u32]) -> Option<Vec<u32>> {
        let in_view = self.in_view(operations);
        let stays = |index: &u32| match self.role(*index) {
            Role::Enqueue | Role::Dequeue => {
                in_view.binary_search(&self.history[*index].value).is_ok()
            }
            Role::Empty | Role::Unanswered => true,
            Role::Ignored => false,
        };
        let closed: Vec<u32> = operations.iter().copied().filter(stays).collect();
        (self.has_all_unanswered(&closed) || !self.needs_unanswered(&closed)).then_some(closed)
    }

    fn complete(&self, operations: &[u32]) -> Vec<u32> {
        match self.needs_unanswered(operations) {
            true => by_invocation([operations, self.unanswered_before(operations)].concat()),
            false => operations.to_vec(),
        }
    }

    fn explain(&self, case: &Case<'_>) -> Explanation {
        explain::explain(self, case)
    }
}
