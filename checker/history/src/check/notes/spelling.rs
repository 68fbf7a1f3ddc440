//! Detects a history that records the same value as a number in one place and a string in another.

use std::collections::HashSet;

use serde_json::Value as Json;

use super::{Checked, transactions};
use crate::history::{Function, History, Operation, Outcome, Step, Value};

impl Checked<'_> {
    pub(super) fn other_spellings(&self) -> Option<String> {
        match self.transactions() {
            // A transaction that reads a value that nobody wrote is always a violation.
            Some(history) => self.is_violation().then(|| other_spellings(history))?,
            None => other_spellings(self.history),
        }
    }
}

/// Looks for an observed value that matches a written one only if a number and its string form are
/// treated as equal.
fn other_spellings(history: &History) -> Option<String> {
    let texts = || history.values.0.texts();
    let has_numbers = texts().any(|text| !text.starts_with('"'))
        || history.operations.iter().any(|operation| operation.value.number().is_some())
        || !history.is_single_key();
    // An append list can be recorded as one string, so its members are compared as text anyway.
    let is_by_looks = history.census().has(Function::Append);
    if is_by_looks || !has_numbers || !texts().any(has_number_as_text) {
        return None;
    }
    let mut given: HashSet<(u32, String)> = HashSet::new();
    let keys = (0..history.keys() as u32).map(|key| (key, history.initial(key)));
    let gives = |operation: &Operation| Some((operation.key, operation.stored_value()?));
    let writes = history.all_steps().filter(|step| step.function != Function::Read);
    let writes = writes.map(|step| (step.key, step.value));
    for (key, value) in keys.chain(history.operations.iter().filter_map(gives)).chain(writes) {
        given.extend(members(history.values.json(value)).map(|json| (key, json.to_string())));
    }
    let found = |(key, json, position): (u32, Json, u32)| {
        let is_given = |json: &Json| given.contains(&(key, json.to_string()));
        let mut members = members(json).filter(|json| !is_given(json));
        let pair = members.find_map(|json| Some((other(&json).filter(is_given)?, json)))?;
        Some((history.line(position), pair))
    };
    let single = history.operations.iter().filter(|it| it.is_single_key()).flat_map(|operation| {
        observed_values(operation)
            .map(|(value, at)| (operation.key, history.values.json(value), at))
    });
    let read =
        |(it, step): (&Operation, &Step)| (step.key, history.result_json(step), it.completed);
    let (line, (given, returned)) =
        single.chain(transactions::reads(history).map(read)).find_map(found)?;
    let what = match given.is_number() {
        true => "a string, but clients wrote it to this key as the number",
        false => "a number, but clients wrote it to this key as the string",
    };
    Some(format!(
        "line {line}: {returned} is {what} {given}. These are different values; record both with the \
         same type"
    ))
}

/// The members of a list, or the value itself.
fn members(json: Json) -> impl Iterator<Item = Json> {
    let members = match json {
        Json::Array(members) => members,
        other => vec![other],
    };
    members.into_iter()
}

/// The values that an operation observed or expected, each with the position of its event.
fn observed_values(operation: &Operation) -> [(Value, u32); 2] {
    use Function::{Cas, Contains, Dequeue, Drain, Read, Remove};
    let value = match operation.function {
        Read | Dequeue | Drain if operation.outcome == Outcome::Ok => {
            (operation.value, operation.completed)
        }
        Cas | Contains | Remove => (operation.value, operation.invoked),
        _ => (Value::UNTOLD, 0),
    };
    [value, (operation.saw, operation.completed)]
}

/// Converts a number to a string, or a numeric string to a number.
fn other(json: &Json) -> Option<Json> {
    match json {
        Json::Number(number) => Some(Json::from(number.to_string())),
        Json::String(text) => serde_json::from_str(text).ok().filter(Json::is_number),
        _ => None,
    }
}

/// Whether a JSON text contains a string that looks like a number.
fn has_number_as_text(text: &str) -> bool {
    let is_number = |part: &str| {
        part.starts_with(|first: char| first == '-' || first.is_ascii_digit())
            && part.parse::<f64>().is_ok()
    };
    text.split('"').skip(1).step_by(2).any(is_number)
}
