//! Decides one queue, without a search if possible.
//!
//! If no dequeued element was enqueued more than once, the direct check is exact. Otherwise it checks necessary
//! conditions, then tries a few pairings of enqueues with dequeues, and leaves the key to the search if neither settles it.

use super::object::QueueObject;
use super::order::{self, Conflict};
use super::pairing;
use crate::linear::context::{CheckContext, Decision};
use crate::linear::witness::Object;
use crate::object::by_invocation;

pub(super) fn decide(setting: &CheckContext<'_>, operations: &[u32]) -> Decision {
    let queue = QueueObject::new(setting, operations);
    directly(&queue).unwrap_or_else(|| setting.search(&queue.problem(operations)))
}

/// Returns `None` if only a search can decide. A violation has both its core and its failed operation set.
pub(super) fn directly(queue: &QueueObject<'_>) -> Option<Decision> {
    let method = if queue.has_order { "queue-order" } else { "element-counts" };
    match is_proven_valid(queue) {
        Ok(is_valid) => is_valid.then(|| Decision::order(method)),
        Err(conflict) => {
            let failed = Some(conflict.dequeue);
            Some(Decision { failed, ..Decision::violation(method, core(queue, conflict)) })
        }
    }
}

fn is_proven_valid(queue: &QueueObject<'_>) -> Result<bool, Conflict> {
    let items = queue.items().map_err(|dequeue| Conflict {
        dequeue,
        elements: vec![queue.history[dequeue].value],
        has_orphans: false,
    })?;
    if items.repeated.is_empty() {
        return order::check(queue, items.unambiguous).map(|()| true);
    }
    let relaxed = items.repeated.iter().flat_map(|element| queue.relaxed(element));
    order::check(queue, items.unambiguous.iter().copied().chain(relaxed).collect())?;
    Ok(pairing::finds_valid_order(queue, &items))
}

/// The operations that prove a conflict.
fn core(queue: &QueueObject<'_>, mut conflict: Conflict) -> Vec<u32> {
    conflict.elements.sort_unstable();
    conflict.elements.dedup();
    let own = conflict.elements.iter().flat_map(|&element| queue.elements.get(element));
    let mut core: Vec<u32> = own.chain([conflict.dequeue]).collect();
    if conflict.has_orphans {
        core.extend(queue.unanswered_before(&core));
    }
    by_invocation(core)
}
