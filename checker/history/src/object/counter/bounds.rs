//! Necessary conditions that hold for any amounts, checked in one pass over the events for each direction.
//!
//! Suppose observation A completed before observation B began. Then B's sum is at least A's sum, plus every
//! increment that ran entirely between them, plus every decrement that may have taken effect between them. The
//! initial sum counts as an observation before all others. The upper bound is the same with the signs reversed.
//!
//! This finds sums that are out of bounds, sums that go back without a decrement, and additions that are lost or
//! applied twice even though additions with unknown outcomes leave room in the totals.

use super::timeline::{Call, Timeline, common_divisor};
use crate::history::NEVER;

/// Returns the one or two observations of the first violation, as indices in the history.
pub(super) fn find_violation(timeline: &Timeline) -> Option<Vec<u32>> {
    let violations = [below_floor(timeline, 1), below_floor(timeline, -1), indivisible(timeline)];
    let (later, earlier) = violations.into_iter().flatten().min_by_key(|(it, _)| it.completed)?;
    let mut core: Vec<u32> = earlier.into_iter().chain([later.index]).collect();
    core.sort_unstable();
    Some(core)
}

/// An impossible observation, and the index of the earlier observation that it contradicts, if any.
type Violation<'a> = (&'a Call, Option<u32>);

/// Finds a sum that is not a multiple of the amounts' common divisor, such as an odd sum if all amounts are even.
fn indivisible(timeline: &Timeline) -> Option<Violation<'_>> {
    let (mut divisor, mut invoked) = (0, timeline.calls.iter().peekable());
    for call in timeline.by_completion.iter().map(|&number| timeline.call(number)) {
        while let Some(next) = invoked.next_if(|next| next.invoked < call.completed) {
            divisor = common_divisor(divisor, next.amount);
        }
        if divisor == 1 {
            break;
        }
        let is_multiple = |sum: i64| sum.abs_diff(timeline.initial).is_multiple_of(divisor);
        if !call.sum_before().is_none_or(is_multiple) {
            return Some((call, None));
        }
    }
    None
}

/// Checks the lower bound if `sign` is 1, and the upper bound if it is -1.
fn below_floor(timeline: &Timeline, sign: i64) -> Option<Violation<'_>> {
    let floor = Floor { sum: sign * timeline.initial, observation: None };
    let mut sweep = Sweep { sign, floor, ..Sweep::default() };
    let mut invoked = timeline.calls.iter().peekable();
    timeline.by_completion.iter().find_map(|&number| {
        let call = timeline.call(number);
        while let Some(next) = invoked.next_if(|next| next.invoked < call.completed) {
            sweep.invoke(next);
        }
        sweep.complete(call)
    })
}

/// A lower bound on the sum, and the observation that it comes from.
///
/// `sum` is the observed sum, plus the increments that ran entirely after the observation, minus the (negative)
/// total of the decrements that certainly came before it. Adding all decrements invoked so far gives the bound.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Floor {
    sum: i64,
    observation: Option<u32>,
}

#[derive(Default)]
struct Sweep {
    sign: i64,
    /// The best bound from all completed observations.
    floor: Floor,
    /// The open increments in order of invocation, each with the best bound from the observations that completed
    /// before it began. When it completes, it raises exactly those bounds.
    increments: Vec<(u32, Floor)>,
    /// The open observations, each with `floor` and `decrements_completed` as they were when it began.
    observations: Vec<(u32, Floor, i64)>,
    decrements_invoked: i64,
    decrements_completed: i64,
}

impl Sweep {
    fn invoke(&mut self, call: &Call) {
        let amount = self.sign * call.amount;
        self.decrements_invoked += amount.min(0);
        if amount > 0 && call.completed != NEVER {
            self.increments.push((call.index, self.floor));
        }
        if call.is_observation() {
            self.observations.push((call.index, self.floor, self.decrements_completed));
        }
    }

    fn complete<'a>(&mut self, call: &'a Call) -> Option<Violation<'a>> {
        let amount = self.sign * call.amount;
        self.decrements_completed += amount.min(0);
        if amount > 0 {
            self.complete_increment(call.index, amount);
        }
        let before = self.sign * call.sum_before()?;
        let position = self.observations.iter().position(|open| open.0 == call.index);
        let (_, floor, decrements_before) =
            self.observations.swap_remove(position.expect("a call completes after it is invoked"));
        // An add-and-get's own decrement comes after `before`.
        if before < floor.sum + self.decrements_invoked - amount.min(0) {
            return Some((call, floor.observation));
        }
        let sum = before + amount.max(0) - decrements_before;
        self.floor = self.floor.max(Floor { sum, observation: Some(call.index) });
        None
    }

    fn complete_increment(&mut self, index: u32, amount: i64) {
        let position = self.increments.iter().position(|open| open.0 == index);
        let position = position.expect("a call completes after it is invoked");
        let (_, mut raised) = self.increments.remove(position);
        raised.sum += amount;
        let (earlier, later) = self.increments.split_at_mut(position);
        earlier.iter_mut().for_each(|(_, floor)| floor.sum += amount);
        later.iter_mut().for_each(|(_, floor)| *floor = raised.max(*floor));
        self.floor = self.floor.max(raised);
    }
}
