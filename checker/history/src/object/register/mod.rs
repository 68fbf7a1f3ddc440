//! The register model: a single value with read, write, cas and delete. It is the default model.
//!
//! A key is decided by the zones algorithm if possible, then by a greedy pass, and otherwise by the
//! search. Other models reuse these steps by translating their operations into register calls.

pub(crate) mod calls;
pub(crate) mod greedy;
mod object;
pub(crate) mod zones;

use super::{ModelKind, ModelSpec};
use crate::history::{Function, History, Operation, Outcome, Value};
use crate::linear::context::{CheckContext, Decision};
use crate::linear::model::Model;
use crate::linear::witness::{confirm, words};
use calls::{Call, RegisterMachine, register_calls};
use greedy::Greedy;
pub(crate) use object::RegisterObject;

/// The register model.
pub const KIND: ModelKind = SPEC.kind();

pub(crate) const SPEC: ModelSpec = ModelSpec {
    name: "register",
    plural: "registers",
    counted: None,
    functions: &[Function::Read, Function::Write, Function::Cas, Function::Delete],
    matches: |_| true,
    validate_initial: |_| Ok(()),
    validate_value: Some(validate_value),
    other: None,
    decide,
    confirm: |request| confirm(&RegisterObject::new(request.setting.history, request.all), request),
};

/// Rejects multi-key reads. A read is taken for one if it returns a map that is larger than any
/// value written to the key.
fn validate_value(history: &History, operation: &Operation) -> Option<String> {
    let shown = history.values.fields(operation.value)?;
    if (operation.function, operation.outcome) != (Function::Read, Outcome::Ok) {
        return None;
    }
    let own = history.by_key().operations(operation.key);
    let given = own.iter().filter_map(|&index| history[index].stored_value());
    let mut given = given.chain([history.initial(operation.key)]);
    let may_have = |value| match history.values.fields(value) {
        Some(fields) => fields >= shown,
        None => value != Value::NIL,
    };
    (shown > 1 && !given.any(may_have)).then(|| {
        format!(
            "read → {} returns several keys at once, which is not supported: record one \
             operation for each key",
            words::value(history, operation.value)
        )
    })
}

/// A register that holds an integer, or `None` if the key is absent.
#[derive(Clone, Debug, Default)]
pub struct Register {
    /// The initial value.
    pub initial: Option<i64>,
}

/// An operation on a [`Register`], including its result.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum RegisterOperation {
    /// A read returned this value.
    Read(Option<i64>),
    /// This value was written. A delete writes `None`.
    Write(Option<i64>),
    /// A compare-and-set replaced the first value with the second.
    Cas(Option<i64>, Option<i64>),
    /// A compare-and-set was rejected because the register did not hold this value.
    NotEqual(Option<i64>),
}

impl Model for Register {
    type State = Option<i64>;
    type Operation = RegisterOperation;

    fn initial(&self) -> Self::State {
        self.initial
    }

    fn step(&self, state: &Self::State, operation: &RegisterOperation) -> Option<Self::State> {
        match operation {
            RegisterOperation::Read(value) => (state == value).then_some(*state),
            RegisterOperation::Write(value) => Some(*value),
            RegisterOperation::Cas(from, to) => (state == from).then_some(*to),
            RegisterOperation::NotEqual(value) => (state != value).then_some(*state),
        }
    }

    fn observes(&self, operation: &RegisterOperation) -> bool {
        matches!(operation, RegisterOperation::Read(_) | RegisterOperation::NotEqual(_))
    }

    fn overwrites(&self, operation: &RegisterOperation) -> bool {
        matches!(operation, RegisterOperation::Write(_))
    }
}

fn decide(setting: &CheckContext<'_>, operations: &[u32]) -> Decision {
    decide_calls(setting, &register_calls(setting.history, operations), "zones")
}

/// Decides a list of register calls. `method` names the decision if the zones algorithm makes it.
pub(crate) fn decide_calls(
    setting: &CheckContext<'_>,
    calls: &[Call],
    method: &'static str,
) -> Decision {
    let indices = |core: Vec<u32>| core.iter().map(|&call| calls[call as usize].index).collect();
    let settled = zones::decide(calls).map_err(indices);
    if let Some(decision) = Decision::settled(method, settled) {
        return decision;
    }
    if Greedy::default().finds_order(calls) {
        return Decision::order("greedy");
    }
    setting.search(&RegisterMachine::problem(calls))
}
