//! The operations of one queue, grouped by element.

use super::KIND;
use crate::history::{Function, History, Operation, Outcome, Value};
use crate::linear::context::CheckContext;
use crate::object::find;

/// The effect of a recorded operation on the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// An enqueue that succeeded or has an unknown outcome.
    Enqueue,
    /// A dequeue, or one part of a drain, that returned an element.
    Dequeue,
    /// A dequeue that found the queue empty.
    Empty,
    /// A dequeue or drain with an unknown outcome.
    Unanswered,
    /// A failed operation, or a drain that returned nothing.
    Ignored,
}

impl Role {
    pub(super) fn new(operation: &Operation) -> Role {
        match (operation.function, operation.outcome) {
            (_, Outcome::Fail | Outcome::Rejected) => Role::Ignored,
            (Function::Enqueue, _) => Role::Enqueue,
            (_, Outcome::Info) => Role::Unanswered,
            (Function::Drain, _) if operation.part().is_none() => Role::Ignored,
            _ if operation.value == Value::NIL => Role::Empty,
            _ => Role::Dequeue,
        }
    }
}

/// Pairs of an element and a number, sorted so that the numbers of each element are adjacent and ascending. One sorted
/// vector is several times faster to build than a hash map of vectors.
pub(super) struct Groups(Vec<(Value, u32)>);

impl Groups {
    fn new(mut pairs: Vec<(Value, u32)>) -> Groups {
        pairs.sort_unstable_by_key(|&(value, n)| u64::from(value.code()) << 32 | u64::from(n));
        Groups(pairs)
    }

    pub(super) fn get(&self, element: Value) -> impl ExactSizeIterator<Item = u32> {
        let rest = &self.0[self.0.partition_point(|pair| pair.0 < element)..];
        rest[..rest.partition_point(|pair| pair.0 == element)].iter().map(|pair| pair.1)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &[(Value, u32)]> {
        self.0.chunk_by(|one, next| one.0 == next.0)
    }
}

pub(crate) struct QueueObject<'a> {
    pub(super) history: &'a History,
    pub(super) has_order: bool,
    /// The initial contents, front first.
    pub(super) initial: Vec<Value>,
    /// For each element, its offsets in `initial`.
    pub(super) offsets: Groups,
    /// The offsets of the initial elements that no operation mentions, ascending.
    pub(super) untouched: Vec<u32>,
    /// For each element, its enqueues and the dequeues that returned it.
    pub(super) elements: Groups,
    /// The dequeues that found the queue empty, by invocation.
    pub(super) empty: Vec<u32>,
    /// The dequeues and drains with an unknown outcome, by invocation.
    pub(super) unanswered: Vec<u32>,
}

impl<'a> QueueObject<'a> {
    pub(crate) fn new(setting: &CheckContext<'a>, operations: &[u32]) -> Self {
        let history = setting.history;
        let members = history.values.list(history.initial_of(operations)).unwrap_or_default();
        let initial = members.iter().map(|json| find(history, json)).collect();
        Self::with_initial(history, setting.model == KIND, initial, operations)
    }

    pub(super) fn with_initial(
        history: &'a History,
        has_order: bool,
        initial: Vec<Value>,
        operations: &[u32],
    ) -> Self {
        let mut elements = Vec::with_capacity(operations.len());
        let (mut empty, mut unanswered) = (Vec::new(), Vec::new());
        for &index in operations {
            match Role::new(&history[index]) {
                Role::Enqueue | Role::Dequeue => elements.push((history[index].value, index)),
                Role::Empty => empty.push(index),
                Role::Unanswered => unanswered.push(index),
                Role::Ignored => {}
            }
        }
        let elements = Groups::new(elements);
        let offsets = Groups::new(initial.iter().copied().zip(0..).collect());
        let is_untouched = |offset: &u32| elements.get(initial[*offset as usize]).len() == 0;
        let untouched = (0..initial.len() as u32).filter(is_untouched).collect();
        QueueObject { history, has_order, initial, offsets, untouched, elements, empty, unanswered }
    }

    pub(super) fn role(&self, index: u32) -> Role {
        Role::new(&self.history[index])
    }

    /// Whether an element may have entered the queue more often than dequeues returned it. Only such an element can have
    /// been removed by an unanswered dequeue.
    pub(super) fn has_surplus(&self, element: Value) -> bool {
        let own = self.elements.get(element);
        let all = own.len();
        let enqueues = own.filter(|&index| self.role(index) == Role::Enqueue).count();
        enqueues + self.offsets.get(element).len() > all - enqueues
    }

    /// The unanswered dequeues that can affect the answers of `operations`: those invoked before the last answer.
    pub(super) fn unanswered_before(&self, operations: &[u32]) -> &[u32] {
        let is_answer = |index: &&u32| matches!(self.role(**index), Role::Dequeue | Role::Empty);
        let answers = operations.iter().filter(is_answer);
        let end = answers.map(|&index| self.history[index].completed).max().unwrap_or(0);
        let count = self.unanswered.partition_point(|&index| self.history[index].invoked < end);
        &self.unanswered[..count]
    }

    pub(super) fn has_all_unanswered(&self, operations: &[u32]) -> bool {
        self.unanswered_before(operations).iter().all(|it| operations.binary_search(it).is_ok())
    }

    /// Whether the answers of `operations` may depend on an unanswered dequeue having removed one of their elements.
    pub(super) fn needs_unanswered(&self, operations: &[u32]) -> bool {
        let has_empty = operations.iter().any(|&index| self.role(index) == Role::Empty);
        (self.has_order || has_empty)
            && self.in_view(operations).into_iter().any(|element| self.has_surplus(element))
    }

    /// The elements that have all their operations among `operations`, ascending.
    pub(super) fn in_view(&self, operations: &[u32]) -> Vec<Value> {
        let is_named = |index: &&u32| matches!(self.role(**index), Role::Enqueue | Role::Dequeue);
        let mut named: Vec<Value> =
            operations.iter().filter(is_named).map(|&index| self.history[index].value).collect();
        named.sort_unstable();
        let is_whole = |run: &&[Value]| run.len() == self.elements.get(run[0]).len();
        named.chunk_by(Value::eq).filter(is_whole).map(|run| run[0]).collect()
    }

    /// The initial contents as `operations` see them, front first. Elements whose operations are left out are omitted.
    ///
    /// Untouched elements can leave only through unanswered dequeues, so they are omitted if one of those is left out.
    /// Otherwise one more than those dequeues can remove is enough: it blocks everything behind it.
    pub(super) fn initial_in_view(&self, operations: &[u32]) -> Vec<Value> {
        if self.initial.is_empty() {
            return Vec::new();
        }
        let in_view = self.in_view(operations).into_iter();
        let mut offsets: Vec<u32> = in_view.flat_map(|it| self.offsets.get(it)).collect();
        if self.has_all_unanswered(operations) {
            let unanswered = operations.iter().filter(|&&it| self.role(it) == Role::Unanswered);
            let needed =
                unanswered.map(|&it| capacity(&self.history[it])).fold(1, usize::saturating_add);
            offsets.extend(self.untouched.iter().take(needed));
        }
        offsets.sort_unstable();
        offsets.into_iter().map(|offset| self.initial[offset as usize]).collect()
    }
}

/// The number of elements that an unanswered dequeue or drain can remove.
pub(super) fn capacity(unanswered: &Operation) -> usize {
    if unanswered.function == Function::Drain { usize::MAX } else { 1 }
}
