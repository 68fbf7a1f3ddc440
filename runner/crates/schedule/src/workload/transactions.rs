//! The steps of list-append transactions: how they are chosen, and their form in the history.

use serde_json::{Value, json};
use whitewater_target::{ListValue, TransactionStep};

use crate::rng::SeededRng;

/// The most steps in a generated transaction. Anomalies need two, and longer transactions mostly
/// add aborts.
const STEPS_MAX: u64 = 4;

/// Chooses for each step of a transaction whether it appends.
pub fn shape(may_append: bool, rng: &mut SeededRng) -> Vec<bool> {
    (0..rng.between(2, STEPS_MAX)).map(|_| may_append && rng.one_in(2)).collect()
}

/// The value of a history event. `reads` has the result of each read step, or is empty if the
/// transaction has not committed.
pub fn to_history(steps: &[TransactionStep], reads: &[ListValue]) -> Value {
    let mut reads = reads.iter().map(|read| match read {
        ListValue::Absent => Value::Null,
        ListValue::Elements(elements) => elements.as_slice().into(),
        ListValue::Malformed(text) => text.as_str().into(),
        other => other.to_string().into(),
    });
    let step = |step: &TransactionStep| match step.element() {
        Some(element) => json!(["append", step.key(), element]),
        None => Value::Array(vec!["r".into(), step.key().into(), reads.next().unwrap_or_default()]),
    };
    steps.iter().map(step).collect()
}

/// Reads each of these keys.
pub fn reads_of<'a>(keys: impl IntoIterator<Item = &'a str>) -> Vec<TransactionStep> {
    keys.into_iter().map(|key| TransactionStep::Read { key: key.to_owned() }).collect()
}
