//! Explains queue violations in words.

use super::counting::{Backlog, Refutation, refute};
use super::object::{QueueObject, Role};
use crate::history::{Function, Operation, Outcome, Value};
use crate::linear::witness::{Case, Explanation, Wording, tiny, words};
use crate::numbers::times;
use crate::sorting::SharedSort;

const FIFO_RULE: &str = "Elements must come out in the order in which they went in.";

const TOO_OFTEN: &str = "An element was dequeued more often than it had been enqueued.";

const NOT_EMPTY: &str = "A client found a queue empty while an element was in it.";

const NOUNS: Wording = Wording {
    unmade: [
        "A dequeue returned an element that was never enqueued.",
        "returned #, which no client had enqueued",
    ],
    failed: [
        "A dequeue returned an element whose enqueue had been reported as failed.",
        "returned its element",
    ],
    early: [
        "A dequeue returned an element before its enqueue began.",
        "returned #, and no client had begun to enqueue it by then",
    ],
};

/// Explains a minimal set of operations that has no valid order.
pub(super) fn explain(queue: &QueueObject<'_>, case: &Case<'_>) -> Explanation {
    let specific = match queue.role(case.blocked) {
        Role::Empty if case.is_blocked => one_element_was_queued(case),
        Role::Dequeue if case.is_blocked && !queue.initial.contains(&case.blocked().value) => {
            not_enqueued(case)
        }
        _ => None,
    };
    specific.or_else(|| by_counting(queue, case)).unwrap_or_else(|| {
        case.fallback(match queue.role(case.blocked) {
            Role::Empty => "It found the queue empty, but an element must have been in it.",
            _ if queue.has_order => FIFO_RULE,
            _ => "",
        })
    })
}

/// Looks for a dequeue that overtook other elements or wrongly found the queue empty, starting with the blocked one.
fn by_counting(queue: &QueueObject<'_>, case: &Case<'_>) -> Option<Explanation> {
    let others = case.operations.iter().copied().take(tiny::STEPS_MAX);
    std::iter::once(case.blocked).chain(others).find_map(|blocked| {
        let refutation = refute(queue, case.operations, blocked)?;
        Some(refuted(queue, &Case { blocked, ..*case }, &refutation))
    })
}

/// Explains why counting refutes the blocked operation.
pub(super) fn refuted(
    queue: &QueueObject<'_>,
    case: &Case<'_>,
    refutation: &Refutation,
) -> Explanation {
    let (dequeue, value) = (case.describe_capitalized(case.blocked), case.blocked().value);
    let element = words::value(case.history, value);
    match refutation {
        Refutation::Excess { enqueued: 0, .. } => {
            never_enqueued(case).unwrap_or_else(|| case.fallback(""))
        }
        Refutation::Excess { dequeued, enqueued } => {
            let explanation = format!(
                "{dequeue} returned {element}. Number of times it had been dequeued by then: {dequeued}. \
                 Number of times it can have entered the queue: {enqueued}."
            );
            // The anomaly is part of the signature, and it has always been this one for initial elements.
            let is_initial = queue.initial.contains(&value);
            let anomaly = if is_initial { "not-linearizable" } else { "duplicate-apply" };
            Explanation::new(anomaly, TOO_OFTEN, explanation)
        }
        Refutation::Overtook { enqueue, ahead } => {
            let entered = match enqueue {
                Some(index) => format!("before {} began", case.describe(*index)),
                None => format!("ahead of {element}, in its initial contents"),
            };
            let explanation = format!(
                "{dequeue} returned {element} too early. {} {FIFO_RULE}",
                backlog(queue, case, ahead, &entered),
            );
            let headline = "A dequeue skipped an element that was ahead in the queue.";
            Explanation::new("not-linearizable", headline, explanation)
        }
        Refutation::NotEmpty(queued) => {
            let explanation = format!(
                "{dequeue} found the queue empty, but the queue held an element at every moment of that call. {}",
                backlog(queue, case, queued, "before the call ended"),
            );
            Explanation::new("not-linearizable", NOT_EMPTY, explanation)
        }
    }
}

/// Describes the elements that cannot have left the queue. `entered` says when they entered it.
fn backlog(queue: &QueueObject<'_>, case: &Case<'_>, backlog: &Backlog, entered: &str) -> String {
    let Backlog { elements, unanswered } = backlog;
    let end = case.blocked().completed;
    let own = |role: Role| {
        case.own().filter(move |(_, operation)| {
            Role::new(operation) == role && elements.binary_search(&operation.value).is_ok()
        })
    };
    let is_repeated = |element: Value| {
        let enqueues = queue.elements.get(element).filter(|&it| queue.role(it) == Role::Enqueue);
        queue.offsets.get(element).chain(enqueues).nth(1).is_some()
    };
    let enqueue = own(Role::Enqueue).filter(|(_, it)| it.completed < end && !is_repeated(it.value));
    let enqueue = enqueue.max_by_key(|(_, operation)| operation.completed);
    let value = enqueue.map_or(elements[0], |(_, operation)| operation.value);
    let example = element_words(queue, case, value);
    let source = enqueue.map(|(index, _)| format!(" It came from {}.", case.describe(index)));
    let source = source.unwrap_or_default();
    if *unanswered > 0 {
        let dequeues = if *unanswered == 1 { "dequeue" } else { "dequeues" };
        return format!(
            "{} elements had entered the queue {entered}, and no dequeue had returned them. \
             One of them is {example}.{source} \
             Only {unanswered} {dequeues} with an unknown outcome had begun by then, too few to remove them all.",
            elements.len(),
        );
    }
    let later = own(Role::Dequeue).find(|(_, it)| it.value == value && it.invoked > end);
    let fate = match later {
        Some((index, _)) => {
            format!(
                "It was not removed until {}, which began {}.",
                case.describe(index),
                case.later(case.blocked, index)
            )
        }
        None if is_repeated(value) => "No dequeue can have removed that copy.".to_owned(),
        None => "No dequeue can have removed it.".to_owned(),
    };
    format!("The element {example} had entered the queue {entered}.{source} {fate}")
}

/// An initial element that no operation mentions may be missing from the history's table of values.
fn element_words(queue: &QueueObject<'_>, case: &Case<'_>, element: Value) -> String {
    match queue.offsets.get(element).next() {
        Some(offset) if element == Value::UNTOLD => {
            words::shortened(&case.history.values.json(case.initial)[offset as usize].to_string())
        }
        _ => words::value(case.history, element),
    }
}

/// The blocked dequeue returned an element that had not been enqueued, or not often enough.
fn not_enqueued(case: &Case<'_>) -> Option<Explanation> {
    let value = case.blocked().value;
    let shown = words::value(case.history, value);
    let own = |role: Role| -> Vec<u32> {
        let own = case.own().filter(|(_, it)| it.value == value && Role::new(it) == role);
        own.map(|(index, _)| index).collect()
    };
    let (enqueued, mut dequeued) = (own(Role::Enqueue), own(Role::Dequeue));
    if !enqueued.is_empty() && dequeued.len() > enqueued.len() {
        let explanation = format!(
            "{shown} was enqueued {}, by {}, and came out {}: {}.",
            times(enqueued.len() as u64),
            case.several(&enqueued),
            times(dequeued.len() as u64),
            case.several(&dequeued),
        );
        return Some(Explanation::new("duplicate-apply", TOO_OFTEN, explanation));
    }
    dequeued.order_by_key(|&index| case.operation(index).completed);
    never_enqueued(case).or_else(|| too_early(case, &enqueued, &dequeued))
}

/// No enqueue of the blocked dequeue's element that can have taken effect had begun when it returned.
fn never_enqueued(case: &Case<'_>) -> Option<Explanation> {
    let value = case.blocked().value;
    let enqueues = |_: u32, it: &Operation| it.function == Function::Enqueue && it.value == value;
    case.explain_unwritten(&NOUNS, &words::value(case.history, value), enqueues)
}

/// An element was dequeued again before it was enqueued again. `dequeued` is sorted by completion.
fn too_early(case: &Case<'_>, enqueued: &[u32], dequeued: &[u32]) -> Option<Explanation> {
    dequeued.iter().enumerate().find_map(|(before, &dequeue)| {
        let end = case.operation(dequeue).completed;
        let (begun, later): (Vec<u32>, Vec<u32>) =
            enqueued.iter().partition(|&&index| case.operation(index).invoked < end);
        if begun.len() > before {
            return None;
        }
        let explanation = format!(
            "{} came out {}: {}. By then it had been enqueued {}, by {}; {} began {}.",
            words::value(case.history, case.blocked().value),
            times((before + 1) as u64),
            case.several(&dequeued[..=before]),
            times(begun.len() as u64),
            case.several(&begun),
            case.describe(*later.first()?),
            case.later(dequeue, *later.first()?),
        );
        Some(Explanation::new("duplicate-apply", TOO_OFTEN, explanation))
    })
}

/// The blocked dequeue found the queue empty, although one particular element was in it for the whole call.
fn one_element_was_queued(case: &Case<'_>) -> Option<Explanation> {
    if case.own().any(|(_, operation)| operation.outcome == Outcome::Info) {
        return None;
    }
    let blocked = case.blocked();
    let own = |role: Role, element: Value| {
        case.own().filter(move |(_, it)| it.value == element && Role::new(it) == role)
    };
    let (enqueue, operation) = case.others().find(|(_, operation)| {
        operation.function == Function::Enqueue
            && operation.ended_before(blocked)
            && own(Role::Enqueue, operation.value).count() == 1
            && own(Role::Dequeue, operation.value).all(|(_, it)| it.invoked > blocked.completed)
    })?;
    let element = words::value(case.history, operation.value);
    let found = format!(" and found the queue empty, with {element} in it");
    let fate = match own(Role::Dequeue, operation.value).next() {
        Some((index, _)) => format!(
            "It came out later, by {}, which began {}.",
            case.describe(index),
            case.later(case.blocked, index),
        ),
        None => "No dequeue returned it.".to_owned(),
    };
    let explanation = format!("{} {fate}", case.acknowledged(enqueue, &found));
    Some(Explanation::new("not-empty", NOT_EMPTY, explanation))
}
