//! Converts a key's operations into the compact calls that the register algorithms use, and defines
//! the register machine for the search.

use crate::history::{Function, History, NEVER, Outcome, Value};
use crate::linear::machine::{Machine, Need, Problem};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Effect {
    /// The state was `a`.
    Read,
    /// The state became `a`.
    Write,
    /// The state was `a` and became `b`.
    Cas,
    /// The state was not `a`: a cas was rejected without reporting the current value.
    NotEqual,
    /// No state explains the result: a cas was rejected although it reported the expected value.
    Impossible,
}

/// A register operation. Values are codes, which are equal exactly if the values are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Call {
    pub(crate) invoked: u32,
    /// The position of the completion, or [`NEVER`] if the outcome is unknown.
    pub(crate) returned: u32,
    pub(crate) a: u32,
    pub(crate) b: u32,
    pub(crate) index: u32,
    pub(crate) effect: Effect,
}

impl Call {
    /// Whether the outcome is unknown, so that the call may never take effect.
    pub(crate) fn is_optional(&self) -> bool {
        self.returned == NEVER
    }

    pub(crate) fn needs(&self) -> Option<u32> {
        matches!(self.effect, Effect::Read | Effect::Cas).then_some(self.a)
    }

    pub(crate) fn leaves(&self) -> Option<u32> {
        match self.effect {
            Effect::Write => Some(self.a),
            Effect::Cas => Some(self.b),
            _ => None,
        }
    }
}

/// The code of the register's initial value, which is null by default.
pub(crate) const NIL: u32 = 0;

/// Translates between history values and register codes. It swaps the codes of the initial value
/// and null, so that every algorithm can start from [`NIL`]. This is safe because a register only
/// compares values for equality.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Codes {
    initial: u32,
}

impl Codes {
    pub(crate) fn new(history: &History, operations: &[u32]) -> Codes {
        Codes { initial: history.initial_of(operations).code() }
    }

    #[inline]
    pub(crate) fn code(self, value: Value) -> u32 {
        self.exchanged(value.code())
    }

    pub(crate) fn value(self, code: u32) -> Value {
        Value::of_code(self.exchanged(code))
    }

    #[inline]
    fn exchanged(self, code: u32) -> u32 {
        match code {
            NIL => self.initial,
            code if code == self.initial => NIL,
            code => code,
        }
    }
}

/// Extracts a key's register calls in invocation order. Failed operations and reads without a
/// result constrain nothing and are skipped.
pub(crate) fn register_calls(history: &History, indices: &[u32]) -> Vec<Call> {
    let mut calls = Vec::with_capacity(indices.len());
    let codes = Codes::new(history, indices);
    for &index in indices {
        let operation = &history[index];
        let (effect, a, b) = match (operation.function, operation.outcome) {
            (_, Outcome::Fail) | (Function::Read, Outcome::Info | Outcome::Rejected) => continue,
            (Function::Read, Outcome::Ok) => (Effect::Read, operation.value, Value::NIL),
            (Function::Delete, _) => (Effect::Write, Value::NIL, Value::NIL),
            (Function::Cas, Outcome::Rejected) if operation.saw == operation.value => {
                (Effect::Impossible, operation.value, Value::NIL)
            }
            (Function::Cas, Outcome::Rejected) if operation.saw == Value::UNTOLD => {
                (Effect::NotEqual, operation.value, Value::NIL)
            }
            (Function::Cas, Outcome::Rejected) => (Effect::Read, operation.saw, Value::NIL),
            (Function::Cas, _) if operation.value == operation.second => {
                // A cas from a value to itself is a read. With an unknown outcome it constrains
                // nothing.
                if operation.outcome == Outcome::Info {
                    continue;
                }
                (Effect::Read, operation.value, Value::NIL)
            }
            (Function::Cas, _) => (Effect::Cas, operation.value, operation.second),
            _ => (Effect::Write, operation.value, Value::NIL),
        };
        calls.push(Call {
            invoked: operation.invoked,
            returned: operation.completed,
            a: codes.code(a),
            b: codes.code(b),
            index,
            effect,
        });
    }
    calls
}

#[derive(Clone, Debug)]
pub(crate) struct RegisterMachine {
    operations: Vec<(Effect, u32, u32)>,
}

impl RegisterMachine {
    pub(crate) fn problem(calls: &[Call]) -> Problem<RegisterMachine> {
        let calls = calls
            .iter()
            .map(|call| ((call.index, call.invoked, call.returned), (call.effect, call.a, call.b)));
        Problem::new(calls, |operations| RegisterMachine { operations })
    }
}

impl Machine for RegisterMachine {
    fn initial(&mut self) -> u32 {
        NIL
    }

    #[inline]
    fn step(&mut self, state: u32, operation: u32) -> Option<u32> {
        let (effect, a, b) = self.operations[operation as usize];
        match effect {
            Effect::Read => (state == a).then_some(state),
            Effect::Write => Some(a),
            Effect::Cas => (state == a).then_some(b),
            Effect::NotEqual => (state != a).then_some(state),
            Effect::Impossible => None,
        }
    }

    #[inline]
    fn observes(&self, operation: u32) -> bool {
        let effect = self.operations[operation as usize].0;
        matches!(effect, Effect::Read | Effect::NotEqual | Effect::Impossible)
    }

    #[inline]
    fn overwrites(&self, operation: u32) -> bool {
        self.operations[operation as usize].0 == Effect::Write
    }

    fn is_cell(&self) -> bool {
        true
    }

    fn needs(&self, operation: u32) -> Need {
        let (effect, a, _) = self.operations[operation as usize];
        match effect {
            Effect::Read | Effect::Cas => Need::State(a),
            Effect::Write => Need::Nothing,
            Effect::NotEqual => Need::NotState(a),
            Effect::Impossible => Need::Never,
        }
    }

    fn leaves(&self, operation: u32) -> Option<u32> {
        let (effect, a, b) = self.operations[operation as usize];
        match effect {
            Effect::Write => Some(a),
            Effect::Cas => Some(b),
            _ => None,
        }
    }

    fn bytes(&self) -> usize {
        self.operations.len() * 12
    }
}

/// Builds calls for tests.
#[cfg(test)]
pub(crate) mod made {
    use super::{Call, Effect, NEVER, NIL};

    /// Parses calls such as `w5@1-2 c5>6@3-`: a write of 5 from position 1 to 2, and a cas from 5
    /// to 6 that never returned. `r` is a read, `n` a cas rejected without the current value, and
    /// `x` a cas rejected although it saw the expected value.
    pub(crate) fn calls(text: &str) -> Vec<Call> {
        let number = |text: &str| text.parse::<u32>().unwrap_or_else(|_| panic!("{text}"));
        let parsed = |text: &str| {
            let (what, times) = text.split_once('@').expect("a call and its time");
            let (invoked, returned) = times.split_once('-').expect("from and to");
            let (a, b) = what[1..].split_once('>').unwrap_or((&what[1..], "0"));
            let effect = match what.as_bytes()[0] {
                b'r' => Effect::Read,
                b'w' => Effect::Write,
                b'c' => Effect::Cas,
                b'n' => Effect::NotEqual,
                _ => Effect::Impossible,
            };
            let returned = if returned.is_empty() { NEVER } else { number(returned) };
            call(effect, number(a), number(b), number(invoked), returned)
        };
        text.split_whitespace().map(parsed).collect()
    }

    const fn call(effect: Effect, a: u32, b: u32, invoked: u32, returned: u32) -> Call {
        Call { invoked, returned, a, b, index: 0, effect }
    }

    pub(crate) const fn read(a: u32, invoked: u32, returned: u32) -> Call {
        call(Effect::Read, a, NIL, invoked, returned)
    }

    pub(crate) const fn write(a: u32, invoked: u32, returned: u32) -> Call {
        call(Effect::Write, a, NIL, invoked, returned)
    }

    pub(crate) const fn cas(a: u32, b: u32, invoked: u32, returned: u32) -> Call {
        call(Effect::Cas, a, b, invoked, returned)
    }

    /// A cas that expected `a` and was rejected without reporting the current value.
    pub(crate) const fn not(a: u32, invoked: u32, returned: u32) -> Call {
        call(Effect::NotEqual, a, NIL, invoked, returned)
    }
}
