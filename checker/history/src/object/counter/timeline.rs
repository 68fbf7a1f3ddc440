//! The operations of one counter, in the form that the direct methods use.

use super::model::{Counter, CounterOperation};
use crate::history::{Function, History, NEVER, Outcome, Value};
use crate::linear::model::Model;

/// The direct methods apply only if no sum can exceed this, so that their arithmetic cannot overflow.
const SUM_MAX: i64 = 1 << 59;

/// The result of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Reply {
    /// A plain addition, or an add-and-get with an unknown outcome.
    None,
    Sum(i64),
    NotASum,
}

/// An addition, a read (which adds 0) or an add-and-get. A call with a reply is an *observation*.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Call {
    /// The index of the operation in the history.
    pub(super) index: u32,
    pub(super) invoked: u32,
    /// [`NEVER`] if the call may take effect at any later time, or not at all.
    pub(super) completed: u32,
    pub(super) amount: i64,
    pub(super) reply: Reply,
}

impl Call {
    /// Returns `None` for an operation that failed and for a read without a result.
    pub(super) fn new(history: &History, index: u32) -> Option<Call> {
        let operation = &history[index];
        let sum = |value| history.values.integer(value).map_or(Reply::NotASum, Reply::Sum);
        let (amount, reply) = match (operation.function, operation.outcome) {
            // A counter that nobody has added to may read as null.
            (Function::Read, Outcome::Ok) if operation.value == Value::NIL => (0, Reply::Sum(0)),
            (Function::Read, Outcome::Ok) => (0, sum(operation.value)),
            (Function::Read, _) | (_, Outcome::Fail | Outcome::Rejected) => return None,
            _ => (amount(history, index), operation.new_sum().map_or(Reply::None, sum)),
        };
        let (invoked, completed) = (operation.invoked, operation.completed);
        Some(Call { index, invoked, completed, amount, reply })
    }

    pub(super) fn is_observation(&self) -> bool {
        self.reply != Reply::None
    }

    /// The sum just before an observation took effect. An impossible reply gives a sum that is out of reach.
    #[inline]
    pub(super) fn sum_before(&self) -> Option<i64> {
        match self.reply {
            Reply::None => None,
            Reply::Sum(sum) => Some(sum.clamp(-4 * SUM_MAX, 4 * SUM_MAX) - self.amount),
            Reply::NotASum => Some(4 * SUM_MAX),
        }
    }

    /// The sum after this call, or `None` if the call cannot have its reply when the sum is `sum`.
    #[inline]
    pub(super) fn apply(&self, sum: i64) -> Option<i64> {
        let counter = Counter::default();
        let sum = counter.step(&sum, &CounterOperation::Add(self.amount))?;
        match self.reply {
            Reply::None => Some(sum),
            Reply::Sum(reply) => counter.step(&sum, &CounterOperation::Read(reply)),
            Reply::NotASum => counter.step(&sum, &CounterOperation::ReadOther),
        }
    }
}

/// The amount of an addition. It is 1 if none was recorded.
pub(super) fn amount(history: &History, addition: u32) -> i64 {
    history.values.integer(history[addition].value).unwrap_or(1)
}

pub(super) fn initial_sum(history: &History, operations: &[u32]) -> i64 {
    history.values.integer(history.initial_of(operations)).unwrap_or(0)
}

/// Whether the sum stays far from overflow in every order of these calls.
pub(super) fn is_in_range(initial: i64, calls: &[Call]) -> bool {
    let sizes = calls.iter().map(|call| call.amount.unsigned_abs());
    sizes.fold(initial.unsigned_abs(), u64::saturating_add) <= SUM_MAX.unsigned_abs()
}

/// The greatest common divisor of a divisor found so far and another amount. It is 0 if both are 0.
#[inline]
pub(super) fn common_divisor(mut divisor: u64, amount: i64) -> u64 {
    let mut other = amount.unsigned_abs();
    while other != 0 && divisor != 1 {
        (divisor, other) = (other, divisor % other);
    }
    divisor
}

/// The calls of one key. The methods refer to a call by its position in `calls`.
pub(super) struct Timeline {
    pub(super) initial: i64,
    /// Ordered by invocation. Plain additions of 0 are left out, because they fit anywhere.
    pub(super) calls: Vec<Call>,
    /// The calls that completed, ordered by completion.
    pub(super) by_completion: Vec<u32>,
}

impl Timeline {
    /// Returns `None` if the amounts are so large that the sum could overflow.
    pub(super) fn new(history: &History, operations: &[u32]) -> Option<Timeline> {
        let mut calls = Vec::with_capacity(operations.len());
        let all = operations.iter().filter_map(|&index| Call::new(history, index));
        calls.extend(all.filter(|call| call.amount != 0 || call.is_observation()));
        // Operations with equal timestamps may have been given positions in another order.
        calls.sort_unstable_by_key(|call| call.invoked);
        let completed = calls.iter().zip(0..).filter(|(call, _)| call.completed != NEVER);
        let mut by_completion: Vec<(u32, u32)> =
            completed.map(|(call, number)| (call.completed, number)).collect();
        by_completion.sort_unstable_by_key(|&(completed, _)| completed);
        let by_completion = by_completion.into_iter().map(|(_, number)| number).collect();
        let initial = initial_sum(history, operations);
        is_in_range(initial, &calls).then_some(Timeline { initial, calls, by_completion })
    }

    #[inline]
    pub(super) fn call(&self, number: u32) -> &Call {
        &self.calls[number as usize]
    }

    /// Checks that `order` is a linearization: it has every completed call, has no call twice, respects real time,
    /// and gives every observation its reply. The error is the first call that breaks one of these rules.
    pub(super) fn replay(&self, order: &[u32]) -> Result<(), u32> {
        let mut is_placed = vec![false; self.calls.len()];
        let (mut sum, mut now) = (self.initial, 0);
        for &number in order {
            let call = self.call(number);
            now = now.max(call.invoked);
            if call.completed < now || std::mem::replace(&mut is_placed[number as usize], true) {
                return Err(number);
            }
            sum = call.apply(sum).ok_or(number)?;
        }
        let missing = self.by_completion.iter().find(|&&number| !is_placed[number as usize]);
        missing.map_or(Ok(()), |&number| Err(number))
    }
}
