//! Refutes the answer of one dequeue by counting enqueues and dequeues.
//!
//! Some violations have no small proof. If 5,001 elements vanished and only 5,000 dequeues timed out, all of those
//! operations are needed, and no search can try their orders. This module is the second check for such proofs. It uses
//! none of the items, the assignment or the intervals of the direct check. Its counts also feed the explanations.

use std::collections::HashMap;

use super::object::{QueueObject, Role, capacity};
use crate::history::Value;

/// The reason why a dequeue's answer is impossible.
#[derive(Debug)]
pub(super) enum Refutation {
    /// By its completion, the element had been returned `dequeued` times but entered at most `enqueued` times.
    Excess { dequeued: usize, enqueued: usize },
    /// Other elements were still ahead of the one it returned. `enqueue` is `None` for an initial element.
    Overtook { enqueue: Option<u32>, ahead: Backlog },
    /// The queue was not empty at any moment of the dequeue. The backlog is the one at its completion.
    NotEmpty(Backlog),
}

/// Elements that were acknowledged, and that no dequeue invoked so far has returned.
#[derive(Debug)]
pub(super) struct Backlog {
    /// One entry for each copy, ascending.
    pub(super) elements: Vec<Value>,
    /// The number of unanswered dequeues that may have removed one of them each.
    pub(super) unanswered: usize,
}

/// A lower bound on the contents of the queue.
struct Ledger<'a> {
    queue: &'a QueueObject<'a>,
    /// For each element, its enqueues minus its dequeues, and whether it has a surplus.
    balances: HashMap<Value, (isize, bool)>,
    /// The sum of the positive balances of elements that no unanswered dequeue can have removed.
    fixed: isize,
    /// The same sum for the other elements.
    removable: isize,
    /// The number of elements that the unanswered dequeues can remove.
    unanswered: usize,
}

impl<'a> Ledger<'a> {
    fn new(queue: &'a QueueObject<'a>, initial: &[Value]) -> Self {
        let mut ledger =
            Ledger { queue, balances: HashMap::new(), fixed: 0, removable: 0, unanswered: 0 };
        initial.iter().for_each(|&element| ledger.add(element, 1));
        ledger
    }

    fn add(&mut self, element: Value, copies: isize) {
        let entry = self.balances.entry(element);
        let (balance, has_surplus) = entry.or_insert_with(|| (0, self.queue.has_surplus(element)));
        let sum = if *has_surplus { &mut self.removable } else { &mut self.fixed };
        *sum += (*balance + copies).max(0) - (*balance).max(0);
        *balance += copies;
    }

    fn record(&mut self, index: u32) {
        let operation = &self.queue.history[index];
        match Role::new(operation) {
            Role::Enqueue => self.add(operation.value, 1),
            Role::Dequeue => self.add(operation.value, -1),
            Role::Unanswered => {
                self.unanswered = self.unanswered.saturating_add(capacity(operation));
            }
            Role::Empty | Role::Ignored => {}
        }
    }

    /// Returns `None` if the queue may be empty.
    fn backlog(&self) -> Option<Backlog> {
        let is_fixed = self.fixed > 0;
        let counted = self.balances.iter().filter(|(_, (_, has_surplus))| *has_surplus != is_fixed);
        let copies =
            counted.flat_map(|(&element, &(balance, _))| (0..balance).map(move |_| element));
        let mut elements: Vec<Value> = copies.collect();
        elements.sort_unstable();
        let unanswered = if is_fixed { 0 } else { self.unanswered };
        self.is_occupied().then_some(Backlog { elements, unanswered })
    }

    fn is_occupied(&self) -> bool {
        self.fixed > 0 || self.removable.unsigned_abs() > self.unanswered
    }
}

/// Tries to refute `dequeue` using only `operations`, which must be closed in the sense of
/// [`Object::close`](crate::linear::witness::Object::close).
pub(super) fn refute(
    queue: &QueueObject<'_>,
    operations: &[u32],
    dequeue: u32,
) -> Option<Refutation> {
    match queue.role(dequeue) {
        Role::Dequeue => refute_element(queue, operations, dequeue),
        Role::Empty => refute_empty(queue, operations, dequeue),
        _ => None,
    }
}

/// The position from which an operation counts towards the lower bound: enqueues as late as possible, dequeues as early
/// as possible.
fn counts_from(queue: &QueueObject<'_>, index: u32) -> u32 {
    let operation = &queue.history[index];
    if queue.role(index) == Role::Enqueue { operation.completed } else { operation.invoked }
}

fn refute_element(queue: &QueueObject<'_>, operations: &[u32], dequeue: u32) -> Option<Refutation> {
    let history = queue.history;
    let (element, end) = (history[dequeue].value, history[dequeue].completed);
    let own = |role| queue.elements.get(element).filter(move |&index| queue.role(index) == role);
    let dequeued = own(Role::Dequeue).filter(|&index| history[index].completed <= end).count();
    let enqueues: Vec<u32> = own(Role::Enqueue).filter(|&it| history[it].invoked < end).collect();
    let mut initial = queue.initial_in_view(operations);
    let offsets: Vec<usize> = (0..initial.len()).filter(|&at| initial[at] == element).collect();
    let enqueued = offsets.len() + enqueues.len();
    if dequeued > enqueued {
        return Some(Refutation::Excess { dequeued, enqueued });
    }
    if !queue.has_order {
        return None;
    }
    // One of the copies that are out by now entered no earlier than the `dequeued`-th. Everything that was in the queue
    // before that must be out too.
    let enqueue = (dequeued - 1).checked_sub(offsets.len()).map(|nth| enqueues[nth]);
    initial.truncate(offsets.get(dequeued - 1).copied().unwrap_or(initial.len()));
    let entered = enqueue.map_or(0, |index| history[index].invoked);
    let mut ledger = Ledger::new(queue, &initial);
    for &index in operations {
        let limit = if queue.role(index) == Role::Enqueue { entered } else { end };
        if counts_from(queue, index) < limit {
            ledger.record(index);
        }
    }
    ledger.backlog().map(|ahead| Refutation::Overtook { enqueue, ahead })
}

fn refute_empty(queue: &QueueObject<'_>, operations: &[u32], dequeue: u32) -> Option<Refutation> {
    let empty = &queue.history[dequeue];
    let mut events: Vec<(u32, u32)> =
        operations.iter().map(|&index| (counts_from(queue, index), index)).collect();
    events.sort_unstable();
    let mut ledger = Ledger::new(queue, &queue.initial_in_view(operations));
    for (at, index) in events.into_iter().take_while(|&(at, _)| at < empty.completed) {
        if at > empty.invoked && !ledger.is_occupied() {
            return None;
        }
        ledger.record(index);
    }
    ledger.backlog().map(Refutation::NotEmpty)
}
