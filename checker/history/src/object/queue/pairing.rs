//! Guesses which enqueue of a repeated element belongs to which dequeue.
//!
//! A pairing turns the copies into distinct items, which [`super::order`] checks exactly. If they have a valid order, so
//! does the history. If they do not, the guess may have been wrong, and nothing follows.

use std::collections::BTreeSet;

use super::items::{Element, Item, Items, Window, orphans};
use super::object::QueueObject;
use super::order;
use crate::history::NEVER;

/// Pairings to try for a FIFO queue. In an unordered queue, a second guess would equal the first.
const FIFO_GUESSES: usize = 4;

/// Limits that the rest of the history puts on the enqueue that belongs to a dequeue.
struct Limits {
    /// Pairs `(t, limit)`, ascending: if the dequeue starts after `t`, the enqueue must end after `limit`.
    lower: Vec<(u32, u32)>,
    /// Pairs `(t, limit)`, ascending: if the dequeue ends before `t`, the enqueue must start before `limit`.
    upper: Vec<(u32, u32)>,
}

impl Limits {
    /// `previous` is the last guess, with its orphans assigned to unanswered dequeues.
    fn new(queue: &QueueObject<'_>, items: &Items, previous: &[Item]) -> Limits {
        let empty = queue.empty.iter().map(|&index| queue.window(index));
        let mut lower: Vec<(u32, u32)> = empty.map(|it| (it.end, it.start)).collect();
        let mut upper = Vec::new();
        if queue.has_order {
            let relaxed = items.repeated.iter().flat_map(|element| queue.relaxed(element));
            let certain = items.unambiguous.iter().copied().chain(relaxed);
            lower.extend(certain.map(|item| (item.dequeue.end, item.enqueue.start)));
            upper.extend(previous.iter().map(|item| (item.dequeue.start, item.enqueue.end)));
        }
        lower.sort_unstable();
        for at in 1..lower.len() {
            lower[at].1 = lower[at].1.max(lower[at - 1].1);
        }
        upper.sort_unstable();
        for at in (1..upper.len()).rev() {
            upper[at - 1].1 = upper[at - 1].1.min(upper[at].1);
        }
        Limits { lower, upper }
    }

    /// The window that the enqueue must overlap.
    fn enqueue_window(&self, dequeue: Window) -> Window {
        let before = &self.lower[..self.lower.partition_point(|pair| pair.0 < dequeue.start)];
        let after = &self.upper[self.upper.partition_point(|pair| pair.0 < dequeue.end)..];
        let start = before.last().map_or(0, |pair| pair.1);
        Window { start, end: after.first().map_or(NEVER, |pair| pair.1).min(dequeue.end) }
    }
}

/// Whether some guess has a valid order. Each guess tries to avoid overtaking the items of the one before.
pub(super) fn finds_valid_order(queue: &QueueObject<'_>, items: &Items) -> bool {
    let mut previous = items.unambiguous.clone();
    for _ in 0..if queue.has_order { FIFO_GUESSES } else { 1 } {
        order::assign_unanswered(queue, &mut previous);
        let Some(next) = guess(queue, items, &Limits::new(queue, items, &previous)) else { break };
        if order::check(queue, next.clone()).is_ok() {
            return true;
        }
        previous = next;
    }
    false
}

/// Returns all items under one pairing that respects the limits, or `None` if it finds none.
fn guess(queue: &QueueObject<'_>, items: &Items, limits: &Limits) -> Option<Vec<Item>> {
    let (repeated, mut items) = (&items.repeated, items.unambiguous.clone());
    for Element { value, enqueues, dequeues } in repeated {
        let mut waiting = enqueues.iter().copied().peekable();
        // The unpaired enqueues that start early enough, as `(end, start)`.
        let mut available = BTreeSet::new();
        for &dequeue in dequeues {
            let allowed = limits.enqueue_window(queue.window(dequeue));
            while let Some(enqueue) = waiting.next_if(|it| it.start <= allowed.end) {
                available.insert((enqueue.end, enqueue.start));
            }
            // The one that ends first is of the least use to later dequeues.
            let (end, start) = *available.range((allowed.start, 0)..).next()?;
            available.remove(&(end, start));
            items.push(queue.item(Window { start, end }, dequeue));
        }
        let unpaired = available.into_iter().map(|(end, start)| Window { start, end });
        items.extend(orphans(*value, unpaired.chain(waiting)));
    }
    Some(items)
}
