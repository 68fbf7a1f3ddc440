//! The sequential specification of a counter.

use crate::linear::model::Model;

/// A counter.
#[derive(Clone, Debug, Default)]
pub struct Counter {
    /// The initial sum.
    pub initial: i64,
}

/// An operation on a counter, with its result. An add-and-get is an `Add` and a `Read` in one step.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum CounterOperation {
    /// Adds this amount.
    Add(i64),
    /// A read that returned this sum.
    Read(i64),
    /// A read that returned something other than a whole number. This is never valid.
    ReadOther,
}

impl Model for Counter {
    type State = i64;
    type Operation = CounterOperation;

    fn initial(&self) -> i64 {
        self.initial
    }

    fn step(&self, state: &i64, operation: &CounterOperation) -> Option<i64> {
        match operation {
            // The sum wraps, so that the order of additions never matters.
            CounterOperation::Add(number) => Some(state.wrapping_add(*number)),
            CounterOperation::Read(sum) => (state == sum).then_some(*state),
            CounterOperation::ReadOther => None,
        }
    }

    fn observes(&self, operation: &CounterOperation) -> bool {
        matches!(operation, CounterOperation::Read(_) | CounterOperation::ReadOther)
    }
}
