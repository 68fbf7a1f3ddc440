//! A counter model for a subset of a key's operations, which makes small witnesses possible.
//!
//! A sum depends on every addition before it, so a witness could never leave out an addition. This model accounts
//! for the omitted additions by their totals instead. Between two observations, and from the start to an
//! observation, they can change the sum only within a range. The model accepts any change in that range, so it
//! accepts every order that is valid for the whole history. If it accepts none, the whole history has none.

use std::fmt;
use std::ops::{RangeInclusive, Sub};
use std::sync::Arc;

use super::timeline::{Call, common_divisor};
use crate::history::NEVER;
use crate::linear::model::Model;

/// The totals of the positive and of the negative amounts of some additions.
#[derive(Clone, Copy, Debug, Default)]
struct Total {
    up: i64,
    down: i64,
}

impl Total {
    fn plus(self, amount: i64) -> Total {
        Total {
            up: self.up.wrapping_add(amount.max(0)),
            down: self.down.wrapping_add(amount.min(0)),
        }
    }
}

impl Sub for Total {
    type Output = Total;

    fn sub(self, other: Total) -> Total {
        Total { up: self.up - other.up, down: self.down - other.down }
    }
}

/// The additions that certainly took effect between two observations, and those that may have (which include the
/// certain ones).
#[derive(Clone, Copy, Debug)]
pub(super) struct Change {
    certain: Total,
    possible: Total,
}

impl Change {
    pub(super) fn certain(&self) -> i64 {
        self.certain.up + self.certain.down
    }

    pub(super) fn range(&self) -> RangeInclusive<i64> {
        self.certain.up + self.possible.down..=self.certain.down + self.possible.up
    }
}

impl Sub for Change {
    type Output = Change;

    fn sub(self, other: Change) -> Change {
        Change { certain: self.certain - other.certain, possible: self.possible - other.possible }
    }
}

/// A set of additions with running totals.
#[derive(Debug, Default)]
pub(super) struct Additions {
    /// Ordered by invocation.
    calls: Vec<Call>,
    /// The total and the common divisor of the first n calls, for n from 0.
    invoked: Vec<(Total, u64)>,
    /// Each completion, with the total of the calls that have completed by then.
    completed: Vec<(u32, Total)>,
}

impl Additions {
    /// Calls that add 0 are ignored.
    pub(super) fn new(calls: impl Iterator<Item = Call>) -> Additions {
        let mut calls: Vec<Call> = calls.filter(|call| call.amount != 0).collect();
        calls.sort_unstable_by_key(|call| call.invoked);
        let mut invoked = Vec::with_capacity(calls.len() + 1);
        invoked.push((Total::default(), 0));
        for (number, call) in calls.iter().enumerate() {
            let (total, divisor) = invoked[number];
            invoked.push((total.plus(call.amount), common_divisor(divisor, call.amount)));
        }
        let completions = calls.iter().filter(|call| call.completed != NEVER);
        let mut completions: Vec<(u32, i64)> =
            completions.map(|it| (it.completed, it.amount)).collect();
        completions.sort_unstable_by_key(|&(completed, _)| completed);
        let mut total = Total::default();
        let running = |(completed, amount)| {
            total = total.plus(amount);
            (completed, total)
        };
        Additions { calls, invoked, completed: completions.into_iter().map(running).collect() }
    }

    pub(super) fn invoked_before(&self, time: u32) -> &[Call] {
        &self.calls[..self.calls.partition_point(|call| call.invoked < time)]
    }

    /// The common divisor of the amounts that can have taken effect before `time`.
    pub(super) fn divisor(&self, time: u32) -> u64 {
        self.invoked[self.invoked_before(time).len()].1
    }

    fn completed_before(&self, time: u32) -> Total {
        let count = self.completed.partition_point(|&(completed, _)| completed < time);
        count.checked_sub(1).map_or_else(Total::default, |last| self.completed[last].1)
    }

    /// How these additions can change the sum from the observation `from`, or from the start, to `to`.
    pub(super) fn change(&self, from: Option<&Call>, to: &Call) -> Change {
        let invoked = |time: u32| self.invoked[self.invoked_before(time).len()].0;
        let Some(from) = from else {
            return Change {
                certain: self.completed_before(to.invoked),
                possible: invoked(to.completed),
            };
        };
        // Explanations also try orders that ignore real time.
        let (first, last) = if to.completed < from.invoked { (to, from) } else { (from, to) };
        let begun = self.invoked_before(to.invoked);
        let between = begun.get(self.invoked_before(from.completed).len()..).unwrap_or_default();
        let certain = between.iter().filter(|call| call.completed < to.invoked);
        Change {
            certain: certain.fold(Total::default(), |total, call| total.plus(call.amount)),
            possible: invoked(last.completed) - self.completed_before(first.invoked),
        }
    }

    /// Like [`Additions::change`], but without the additions in `excluded`, which must be among these.
    pub(super) fn change_without(
        &self,
        excluded: &Additions,
        from: Option<&Call>,
        to: &Call,
    ) -> Change {
        self.change(from, to) - excluded.change(from, to)
    }
}

/// The additions that a subset omits: `all` without `kept`.
#[derive(Debug)]
pub(super) struct Omitted {
    pub(super) all: Arc<Additions>,
    pub(super) kept: Additions,
}

#[derive(Clone, Debug)]
pub(crate) struct PartialCounter {
    pub(super) initial: i64,
    /// `None` if no omitted addition can affect an observation. Then this is a plain counter.
    pub(super) omitted: Option<Arc<Omitted>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PartialState {
    /// The initial sum plus the additions of the subset that have taken effect.
    kept: i64,
    /// The total of the omitted additions at the time of `last`; `None` if no addition is omitted.
    omitted: Option<i64>,
    /// The latest observation. It is tracked only if additions are omitted.
    last: Option<Call>,
}

impl fmt::Display for PartialState {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.omitted {
            Some(omitted) => write!(formatter, "{} plus additions not shown", self.kept + omitted),
            None => write!(formatter, "{}", self.kept),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct PartialOperation(Call);

impl PartialCounter {
    /// Calls whose timing does not matter to the model become equal operations, which makes searches faster.
    pub(super) fn operation(&self, call: Call) -> PartialOperation {
        match self.omitted.is_some() && call.is_observation() {
            true => PartialOperation(call),
            false => PartialOperation(Call { index: 0, invoked: 0, completed: 0, ..call }),
        }
    }
}

impl Model for PartialCounter {
    type State = PartialState;
    type Operation = PartialOperation;

    fn initial(&self) -> PartialState {
        PartialState { kept: self.initial, omitted: self.omitted.as_ref().map(|_| 0), last: None }
    }

    fn step(&self, state: &PartialState, operation: &PartialOperation) -> Option<PartialState> {
        let call = &operation.0;
        let Some(Omitted { all, kept }) = self.omitted.as_deref().filter(|_| call.is_observation())
        else {
            return Some(PartialState { kept: call.apply(state.kept)?, ..*state });
        };
        let omitted = call.sum_before()? - state.kept;
        let range = |from| all.change_without(kept, from, call).range();
        let is_possible = omitted.unsigned_abs().is_multiple_of(all.divisor(call.completed))
            && range(None).contains(&omitted)
            && range(state.last.as_ref()).contains(&(omitted - state.omitted?));
        is_possible.then(|| PartialState {
            kept: state.kept + call.amount,
            omitted: Some(omitted),
            last: Some(*call),
        })
    }

    fn observes(&self, operation: &PartialOperation) -> bool {
        self.omitted.is_none() && operation.0.amount == 0
    }
}
