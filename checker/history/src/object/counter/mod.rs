//! Counters: add a number, read the sum, or do both at once (add-and-get).
//!
//! A key goes through these methods until one of them decides it:
//!
//! 1. `bounds` checks necessary conditions and finds plain violations, for any amounts.
//! 2. `uniform` is exact if all additions have the same amount, as in a test that only increments.
//! 3. `mixed` tries to construct a valid order for other amounts. It can only prove a pass. If it gets stuck, the
//!    operations around that point are searched for a violation.
//! 4. The general search.
//!
//! A constructed order counts only after it has been replayed on the [`Counter`] model.

mod bounds;
mod decide;
mod explain;
mod mixed;
mod model;
mod open_calls;
mod partial;
mod pool;
#[cfg(test)]
mod tests;
mod timeline;
mod uniform;
mod witness;

use super::{ModelKind, ModelSpec};
use crate::history::{Function, History, Operation, Outcome, Value};
pub use model::{Counter, CounterOperation};
#[cfg(test)]
pub(crate) use witness::CounterObject;

/// The model's name.
pub const KIND: ModelKind = SPEC.kind();

pub(crate) const SPEC: ModelSpec = ModelSpec {
    name: "counter",
    plural: "counters",
    counted: None,
    functions: &[Function::Add, Function::Read],
    matches: is_counter_history,
    validate_initial: |json| json.as_i64().map(|_| ()).ok_or(super::ExpectedInitial::Integer),
    validate_value: Some(invalid_value),
    other: None,
    decide: decide::decide,
    confirm: decide::confirm,
};

/// Counters and sets both have `add`, but a counter returns numbers and a set returns lists.
fn is_counter_history(history: &History) -> bool {
    let has = |function: Function| history.census().has(function);
    let returns_number = |operation: &Operation| {
        operation.new_sum().is_some()
            || operation.read_result().is_some_and(|value| history.values.is_number(value))
    };
    has(Function::Add)
        && !has(Function::Remove)
        && !has(Function::Contains)
        && history.operations.iter().any(returns_number)
}

/// Refuses an amount that is not a whole number, and a sum that the recorder wrote as a string. Any other wrong sum
/// came from the server, so it is a violation and not an input error.
fn invalid_value(history: &History, operation: &Operation) -> Option<String> {
    let values = &history.values;
    let is_integer = |value: Value| values.integer(value).is_some();
    let is_quoted_integer = |value: &Value| {
        !is_integer(*value)
            && values.json(*value).as_str().is_some_and(|it| it.parse::<i64>().is_ok())
    };
    if let Some(sum) = operation.read_result().or(operation.new_sum()).filter(is_quoted_integer) {
        return Some(format!(
            "the sum {} is a string, but a counter holds whole numbers. Record it without quotes",
            values.words(sum)
        ));
    }
    match (operation.function, operation.value) {
        (Function::Read, _) => None,
        (_, Value::NIL | Value::UNTOLD) => {
            (operation.outcome == Outcome::Info && !omits_amounts(history)).then(|| {
                "this add has an unknown outcome and no amount, so it could explain any sum. Record the amount in \
                 the invocation, or name the operation `increment` if it adds 1"
                    .to_owned()
            })
        }
        (_, amount) => (!is_integer(amount)).then(|| {
            format!("cannot add {}: a counter holds whole numbers of 64 bits", values.words(amount))
        }),
    }
}

/// Whether the history leaves out the amount even of an acknowledged addition. Then a missing amount means 1.
fn omits_amounts(history: &History) -> bool {
    let mut operations = history.operations.iter();
    let first = operations.find(|it| it.function == Function::Add && it.outcome == Outcome::Ok);
    first.is_some_and(|addition| matches!(addition.value, Value::NIL | Value::UNTOLD))
}
