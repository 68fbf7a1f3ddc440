//! Decides in O(n log n) whether a set of [`Item`]s has a valid order.
//!
//! An item is *certainly queued* from the completion of its enqueue to the invocation of its dequeue. If every operation
//! completes, a history of distinct elements is linearizable exactly if
//!
//! 1. every element is dequeued at most once, and not before its enqueue is invoked (checked in [`super::items`]);
//! 2. FIFO only: there are no items x and y such that x's enqueue precedes y's, and y's dequeue precedes x's;
//! 3. every empty dequeue includes a moment at which no item is certainly queued.
//!
//! For FIFO queues this is the theorem of Henzinger, Sezgin and Vafeiadis, "Aspect-oriented linearizability proofs",
//! CONCUR 2013. In an unordered queue the items are independent, and each can be kept out of the queue at all times when
//! it is not certainly queued.
//!
//! # Unanswered dequeues
//!
//! An unanswered dequeue may have removed an *orphan*: an acknowledged item that no dequeue returned. It is enough to try
//! one assignment, in which the i-th orphan to be acknowledged goes to the i-th unanswered dequeue to be invoked. Removing
//! an orphan never does harm, because such a dequeue may take effect arbitrarily late. And if the earlier of two orphans
//! has the later dequeue, swapping the dequeues breaks neither condition: whatever is behind the later orphan is also
//! behind the earlier one, and the time during which one of them is certainly queued can only shrink.
//!
//! # Drains
//!
//! The parts of a drain share one interval but happen in sequence, so a part cannot happen before the enqueues of the
//! earlier parts are invoked. In a FIFO queue, an item that is certainly queued by then has been overtaken. In an
//! unordered queue, it stays certainly queued until then.

use std::collections::HashMap;

use super::items::{Item, Window};
use super::object::{QueueObject, capacity};
use crate::history::{NEVER, Value};

/// A violation of one of the conditions.
#[derive(Debug)]
pub(super) struct Conflict {
    /// The dequeue whose answer is impossible.
    pub(super) dequeue: u32,
    /// The elements whose operations prove it.
    pub(super) elements: Vec<Value>,
    /// Whether the proof is that there are too few unanswered dequeues for the orphans among `elements`.
    pub(super) has_orphans: bool,
}

impl Conflict {
    /// An orphan is stuck only because the earlier orphans use up the earlier unanswered dequeues, so they are added.
    fn new(dequeue: u32, culprits: &[Item], items: &[Item]) -> Conflict {
        let last = culprits.iter().filter(|it| it.is_orphan()).map(|it| it.enqueue.end).max();
        let earlier = items.iter().filter(|it| it.is_orphan() && Some(it.enqueue.end) <= last);
        let elements = culprits.iter().chain(earlier).map(|item| item.value).collect();
        Conflict { dequeue, elements, has_orphans: last.is_some() }
    }
}

/// Checks conditions 2 and 3.
pub(super) fn check(queue: &QueueObject<'_>, mut items: Vec<Item>) -> Result<(), Conflict> {
    assign_unanswered(queue, &mut items);
    let delayed_by = sequence_drains(queue, &mut items)?;
    let check = |items: &mut [Item]| {
        if queue.has_order {
            check_fifo(items)?;
        }
        check_empty(queue, items).map_err(|mut conflict| {
            let causes = conflict.elements.iter().filter_map(|element| delayed_by.get(element));
            let causes: Vec<Value> = causes.flatten().copied().collect();
            conflict.elements.extend(causes);
            conflict
        })
    };
    let Err(conflict) = check(&mut items) else { return Ok(()) };
    // A proof with orphans includes all earlier unanswered dequeues. Look for a shorter one.
    if conflict.has_orphans && !queue.unanswered.is_empty() {
        items.retain(|item| !item.is_orphan());
        check(&mut items)?;
    }
    Err(conflict)
}

/// Gives the i-th orphan to the i-th unanswered dequeue.
pub(super) fn assign_unanswered(queue: &QueueObject<'_>, items: &mut [Item]) {
    let mut orphans: Vec<&mut Item> = items.iter_mut().filter(|item| item.is_orphan()).collect();
    orphans.sort_unstable_by_key(|orphan| orphan.enqueue.end);
    let starts = queue.unanswered.iter().flat_map(|&index| {
        std::iter::repeat_n(queue.window(index).start, capacity(&queue.history[index]))
    });
    orphans.into_iter().zip(starts).for_each(|(orphan, start)| orphan.dequeue.start = start);
}

/// Applies the order within each drain. Returns, for each element whose dequeue had to be delayed, the elements that
/// caused the delay.
fn sequence_drains(
    queue: &QueueObject<'_>,
    items: &mut [Item],
) -> Result<HashMap<Value, Vec<Value>>, Conflict> {
    let mut parts: Vec<&mut Item> = items.iter_mut().filter(|item| item.is_drained).collect();
    parts.sort_unstable_by_key(|part| part.taken_by);
    let mut delayed_by: HashMap<Value, Vec<Value>> = HashMap::new();
    for drain in parts.chunk_by_mut(|one, next| one.dequeue.end == next.dequeue.end) {
        // Among the parts so far, the one whose enqueue was invoked last.
        let mut newest = *drain[0];
        for part in drain {
            if part.enqueue.start > newest.enqueue.start {
                newest = **part;
            } else if part.enqueue.end < newest.enqueue.start && queue.has_order {
                return Err(Conflict::new(newest.taken_by, &[newest, **part], &[]));
            } else if part.enqueue.end.max(part.dequeue.start) < newest.enqueue.start {
                part.dequeue.start = newest.enqueue.start;
                delayed_by.entry(part.value).or_default().push(newest.value);
            }
        }
    }
    Ok(delayed_by)
}

/// Condition 2. Reports the earliest item that was overtaken.
fn check_fifo(items: &mut [Item]) -> Result<(), Conflict> {
    items.sort_unstable_by_key(|item| item.enqueue.start);
    let starts: Vec<u32> = items.iter().map(|item| item.enqueue.start).collect();
    // `first_out[i]` is the earliest completion of a dequeue among `items[i..]`.
    let mut first_out = vec![NEVER; items.len() + 1];
    for (at, item) in items.iter().enumerate().rev() {
        first_out[at] = first_out[at + 1].min(item.dequeue.end);
    }
    let behind = |item: &Item| starts.partition_point(|&start| start <= item.enqueue.end);
    // The first test needs no binary search and rules out most items.
    let overtaken = items.iter().zip(&first_out).filter(|&(item, &bound)| {
        bound < item.dequeue.start && first_out[behind(item)] < item.dequeue.start
    });
    let Some((&overtaken, _)) = overtaken.min_by_key(|(item, _)| item.enqueue.end) else {
        return Ok(());
    };
    let overtaker = items[behind(&overtaken)..].iter().min_by_key(|item| item.dequeue.end);
    let overtaker = *overtaker.expect("`first_out` has found one");
    Err(Conflict::new(overtaker.taken_by, &[overtaken, overtaker], items))
}

/// Condition 3. Reports the first dequeue that cannot have found the queue empty.
fn check_empty(queue: &QueueObject<'_>, items: &[Item]) -> Result<(), Conflict> {
    if queue.empty.is_empty() {
        return Ok(());
    }
    let queued = items.iter().filter(|item| item.enqueue.end < item.dequeue.start);
    let mut occupied: Vec<Window> =
        queued.map(|item| Window { start: item.enqueue.end, end: item.dequeue.start }).collect();
    occupied.sort_unstable_by_key(|window| window.start);
    occupied.dedup_by(|next, merged| {
        let overlaps = next.start < merged.end;
        if overlaps {
            merged.end = merged.end.max(next.end);
        }
        overlaps
    });
    let mut occupied = occupied.into_iter().peekable();
    for &index in &queue.empty {
        let empty = queue.window(index);
        while occupied.next_if(|window| window.end < empty.start).is_some() {}
        if occupied.peek().is_some_and(|it| it.start < empty.start && empty.end < it.end) {
            return Err(Conflict::new(index, &cover(items, empty), items));
        }
    }
    Ok(())
}

/// A shortest chain of items of which one is certainly queued at every moment of `window`. Such a chain must exist.
fn cover(items: &[Item], window: Window) -> Vec<Item> {
    let overlaps = |it: &&Item| it.enqueue.end < window.end && window.start < it.dequeue.start;
    let mut candidates: Vec<&Item> = items.iter().filter(overlaps).collect();
    candidates.sort_unstable_by_key(|item| item.enqueue.end);
    let mut candidates = candidates.into_iter().peekable();
    let (mut chain, mut covered) = (Vec::new(), window.start);
    while covered < window.end {
        let queued = std::iter::from_fn(|| candidates.next_if(|it| it.enqueue.end < covered));
        let longest = queued.min_by_key(|item| window.end.saturating_sub(item.dequeue.start));
        let longest = *longest.expect("the window is covered");
        covered = longest.dequeue.start;
        chain.push(longest);
    }
    chain
}
