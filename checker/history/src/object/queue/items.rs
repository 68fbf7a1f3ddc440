//! Reduces the operations of a queue to items: one enqueue and at most one dequeue each.
//!
//! An enqueue with an unknown outcome never completes. If no dequeue returned its element, it is dropped: an extra
//! element cannot make a history valid. Initial elements are treated as enqueues that ran one after another before the
//! history began.

use super::object::{QueueObject, Role};
use crate::history::{NEVER, Value};

/// The invocation and completion of an operation. These are positions in the history, shifted to make room for the
/// initial elements.
#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    pub(super) start: u32,
    pub(super) end: u32,
}

/// One stay of an element in the queue.
#[derive(Clone, Copy, Debug)]
pub(super) struct Item {
    pub(super) value: Value,
    pub(super) enqueue: Window,
    /// For an orphan, this starts when an unanswered dequeue can first remove it, and never ends.
    pub(super) dequeue: Window,
    /// The index of the dequeue. Meaningless for an orphan.
    pub(super) taken_by: u32,
    /// Whether the dequeue is part of a drain, and so must follow the drain's earlier parts.
    pub(super) is_drained: bool,
}

impl Item {
    /// An item that certainly entered the queue and that no dequeue returned.
    pub(super) fn orphan(value: Value, enqueue: Window) -> Item {
        let dequeue = Window { start: NEVER, end: NEVER };
        Item { value, enqueue, dequeue, taken_by: 0, is_drained: false }
    }

    pub(super) fn is_orphan(&self) -> bool {
        self.dequeue.end == NEVER
    }
}

/// The operations on one element.
#[derive(Clone, Debug)]
pub(super) struct Element {
    pub(super) value: Value,
    /// Sorted by invocation.
    pub(super) enqueues: Vec<Window>,
    /// Operation indices, sorted by completion.
    pub(super) dequeues: Vec<u32>,
}

/// The items of a queue.
#[derive(Debug, Default)]
pub(super) struct Items {
    /// The items of elements for which it is clear which enqueue belongs to which dequeue.
    pub(super) unambiguous: Vec<Item>,
    /// The elements that were enqueued several times and dequeued at least once.
    pub(super) repeated: Vec<Element>,
}

impl QueueObject<'_> {
    pub(super) fn window(&self, index: u32) -> Window {
        let (operation, shift) = (&self.history[index], self.initial.len() as u32);
        Window { start: operation.invoked + shift, end: operation.completed.saturating_add(shift) }
    }

    pub(super) fn item(&self, enqueue: Window, taken_by: u32) -> Item {
        let operation = &self.history[taken_by];
        let (dequeue, is_drained) = (self.window(taken_by), operation.part().is_some());
        Item { value: operation.value, enqueue, dequeue, taken_by, is_drained }
    }

    /// Builds the items. The error is a dequeue by whose completion its element had been returned more often than it can
    /// have been enqueued.
    pub(super) fn items(&self) -> Result<Items, u32> {
        let initially = |offset: u32| Window { start: offset, end: offset };
        let mut items = Items::default();
        let untouched = |&at: &u32| Item::orphan(self.initial[at as usize], initially(at));
        items.unambiguous.extend(self.untouched.iter().map(untouched));
        let mut element = Element { value: Value::NIL, enqueues: Vec::new(), dequeues: Vec::new() };
        for group in self.elements.iter() {
            let Element { value, enqueues, dequeues } = &mut element;
            *value = group[0].0;
            dequeues.clear();
            enqueues.clear();
            enqueues.extend(self.offsets.get(*value).map(initially));
            for &(_, index) in group {
                match self.role(index) {
                    Role::Enqueue => enqueues.push(self.window(index)),
                    _ => dequeues.push(index),
                }
            }
            dequeues.sort_by_key(|&index| self.history[index].completed);
            for (earlier, &dequeue) in dequeues.iter().enumerate() {
                if enqueues.get(earlier).is_none_or(|it| it.start > self.window(dequeue).end) {
                    return Err(dequeue);
                }
            }
            match (&enqueues[..], &dequeues[..]) {
                (&[enqueue], &[dequeue]) => items.unambiguous.push(self.item(enqueue, dequeue)),
                (_, []) => items.unambiguous.extend(orphans(*value, enqueues.iter().copied())),
                _ => items.repeated.push(element.clone()),
            }
        }
        Ok(items)
    }

    /// Items for a repeated element that are at least as permissive as every pairing of its enqueues and dequeues, so a
    /// conflict between them is a real violation.
    ///
    /// Item i gets the i-th earliest of each of the four endpoints. It thus stands for counts, such as "i copies had been
    /// acknowledged by now", which hold under every pairing.
    pub(super) fn relaxed(&self, element: &Element) -> Vec<Item> {
        let Element { value, enqueues, dequeues } = element;
        let mut ends: Vec<u32> = enqueues.iter().map(|enqueue| enqueue.end).collect();
        ends.sort_unstable();
        let mut starts: Vec<u32> = dequeues.iter().map(|&it| self.window(it).start).collect();
        starts.sort_unstable();
        // If there are spare copies, an unanswered dequeue may have removed an early one.
        let unanswered = self.unanswered.first().filter(|_| enqueues.len() > dequeues.len());
        let latest_start = unanswered.map_or(NEVER, |&index| self.window(index).start);
        let mut enqueues = enqueues.iter().zip(ends).map(|(it, end)| Window { end, ..*it });
        let item = |((&taken_by, start), enqueue): ((&u32, u32), Window)| {
            let dequeue = Window { start: start.min(latest_start), ..self.window(taken_by) };
            Item { value: *value, enqueue, dequeue, taken_by, is_drained: false }
        };
        let mut items: Vec<Item> =
            dequeues.iter().zip(starts).zip(enqueues.by_ref()).map(item).collect();
        items.extend(orphans(*value, enqueues));
        items
    }
}

/// The orphans that result from enqueues without a dequeue.
pub(super) fn orphans(
    value: Value,
    enqueues: impl Iterator<Item = Window>,
) -> impl Iterator<Item = Item> {
    enqueues.filter(|enqueue| enqueue.end != NEVER).map(move |it| Item::orphan(value, it))
}
