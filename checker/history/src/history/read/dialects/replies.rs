//! Turns increments, decrements and add-and-gets into additions.
//!
//! The resulting [`Operation`] has the signed amount as `value` and, if the completion reported the new sum, that
//! sum as `second`.
//!
//! The completion of a plain `increment` or `decrement` is ambiguous: Jepsen clients repeat the amount there, while
//! a recorder of Redis's `INCR` logs the new sum. This is decided once for each of the two names. If every
//! completion repeats its amount, none is a sum. Otherwise all are.

use serde_json::Value as Json;

use super::counting::Counting;
use crate::event::EventType;
use crate::history::operation::Operation;
use crate::history::read::line::CompactEvent;
use crate::history::value::{Value, Values};

/// Rewrites an event that was recorded under the name `counting` as an event of an addition.
pub(crate) fn as_addition(
    event: &CompactEvent,
    counting: Counting,
    values: &mut Values,
) -> CompactEvent {
    let (value, second) = match event.kind {
        EventType::Invoke => (amount(event.value, counting, values), Value::UNTOLD),
        EventType::Ok => completion(event.value, counting, values),
        EventType::Fail | EventType::Info => return *event,
    };
    CompactEvent { value, second, ..*event }
}

/// The signed amount. A value that is not a whole number is kept, so that the model can refuse it.
fn amount(recorded: Value, counting: Counting, values: &mut Values) -> Value {
    let size = match recorded {
        Value::NIL if counting != Counting::AddAndGet => Some(1),
        _ => values.integer(recorded),
    };
    let signed = size.and_then(|size| size.checked_mul(if counting.subtracts() { -1 } else { 1 }));
    signed.map_or(recorded, |signed| values.intern(&signed.into()))
}

/// The amount and the new sum, as far as the completion holds them.
fn completion(recorded: Value, counting: Counting, values: &mut Values) -> (Value, Value) {
    if values.integer(recorded).is_some() {
        return (Value::UNTOLD, recorded);
    }
    match values.json(recorded) {
        Json::Array(pair) if pair.len() == 2 && pair[0].is_i64() => {
            let size = values.intern(&pair[0]);
            let sum = if pair[1].is_null() { Value::UNTOLD } else { values.intern(&pair[1]) };
            (amount(size, counting, values), sum)
        }
        // The model refuses a sum that was recorded as a string. Dropping it could hide a violation.
        Json::String(text) if text.parse::<i64>().is_ok() => (Value::UNTOLD, recorded),
        _ if counting.returns_sum() => (Value::UNTOLD, recorded),
        // An acknowledgement such as "OK".
        _ => (Value::UNTOLD, Value::UNTOLD),
    }
}

/// The increments and the decrements whose completion holds a number that may be the amount or the new sum.
#[derive(Debug, Default)]
pub(crate) struct AmbiguousReplies([Vec<u32>; 2]);

impl AmbiguousReplies {
    /// Takes an event that [`as_addition`] returned, with the index of its operation.
    #[inline]
    pub(crate) fn record(&mut self, event: &CompactEvent, operation: u32) {
        if let Some(counting) = event.counting
            && !counting.returns_sum()
            && event.second != Value::UNTOLD
        {
            self.0[usize::from(counting.subtracts())].push(operation);
        }
    }

    /// Removes replies that only repeat the amount. Returns a note for each name whose replies are sums.
    pub(crate) fn resolve(&self, operations: &mut [Operation], values: &Values) -> Vec<String> {
        let size = |value: Value| values.integer(value).map(i64::unsigned_abs);
        let repeats_amount =
            |operation: &Operation| size(operation.second) == size(operation.value);
        let mut notes = Vec::new();
        for (indices, name) in self.0.iter().zip(["increment", "decrement"]) {
            if indices.iter().all(|&index| repeats_amount(&operations[index as usize])) {
                indices.iter().for_each(|&index| operations[index as usize].second = Value::UNTOLD);
            } else {
                notes.push(format!(
                    "the completions of `{name}` do not repeat the amount, so they are checked as the counter's new \
                     sum. If they hold something else, record null there"
                ));
            }
        }
        notes
    }
}
