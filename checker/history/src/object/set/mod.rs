//! Sets: add an element, remove one, test for one, or read them all.
//!
//! A set without removals only grows, and `chain` decides it exactly, in time proportional to the size of its reads.
//! With removals, `elements` checks each element as a register, and the general search decides the rest.
//!
//! A read that lists an element more often than it was added is a violation (see `contents`).

mod chain;
mod contents;
mod elements;
mod explain;
mod model;
#[cfg(test)]
mod tests;
mod witness;

use super::{ModelKind, ModelSpec, begins_as_list, effective, unnamed};
use crate::history::{Function, History, Operation, Outcome, Value};
use crate::linear::context::{CheckContext, Decision};
use crate::linear::witness::{Object, confirm};
pub use model::{Set, SetOperation};
pub(crate) use witness::SetObject;

/// The model's name.
pub const KIND: ModelKind = SPEC.kind();

pub(crate) const SPEC: ModelSpec = ModelSpec {
    name: "set",
    plural: "sets",
    counted: None,
    functions: &[Function::Add, Function::Remove, Function::Contains, Function::Read],
    matches: |history| {
        let has = |function| history.census().has(function);
        has(Function::Add) || has(Function::Remove) || has(Function::Contains)
    },
    validate_initial: begins_as_list,
    validate_value: Some(invalid_value),
    other: None,
    decide,
    confirm: |request| confirm(&SetObject::new(request.setting.history, request.all), request),
};

fn invalid_value(history: &History, operation: &Operation) -> Option<String> {
    let (value, values) = (operation.value, &history.values);
    match operation.function {
        Function::Read => {
            let is_answer = operation.outcome == Outcome::Ok && value != Value::NIL;
            (is_answer && !values.is_list(value)).then(|| {
                format!(
                    "a read of a set must return a list of its elements or null, but this one returned {}",
                    values.words(value)
                )
            })
        }
        _ => unnamed(operation, "names none"),
    }
}

fn decide(setting: &CheckContext<'_>, operations: &[u32]) -> Decision {
    let history = setting.history;
    let object = SetObject::new(history, operations);
    if effective(history, operations).all(|(_, it)| it.function != Function::Remove) {
        return match chain::check(&object.contents, operations) {
            Ok(()) => Decision::order("chain"),
            Err(core) => Decision::violation("chain", core),
        };
    }
    elements::decide(setting, &object.contents, operations)
        .unwrap_or_else(|| setting.search(&object.problem(operations)))
}
