//! Explains why a counter's witness has no valid order.

use std::ops::RangeInclusive;

use super::partial::{Additions, Change};
use super::timeline::{Call, Reply, amount};
use crate::history::{Function, NEVER, Outcome};
use crate::linear::search::Budget;
use crate::linear::witness::{Case, Explanation};

/// How many of the latest failed additions are tested as the cause of a violation.
const FAILED_ADDITIONS_MAX: usize = 32;

/// The search steps for testing one of them.
const FAILED_ADDITION_STEPS: u64 = 10_000;

pub(super) struct Explainer<'a> {
    pub(super) case: &'a Case<'a>,
    pub(super) initial: i64,
    /// All additions of the key; `None` if their totals could overflow.
    pub(super) additions: Option<&'a Additions>,
}

impl Explainer<'_> {
    /// `has_order_with` says whether the witness would have a valid order with one more call.
    pub(super) fn explain(&self, has_order_with: &dyn Fn(Call, &Budget) -> bool) -> Explanation {
        let case = self.case;
        let calls = case.operations.iter().filter_map(|&index| Call::new(case.history, index));
        let observations: Vec<Call> = calls.filter(Call::is_observation).collect();
        if let Some(failed) = self.counted_failure(&observations, has_order_with) {
            let text =
                case.failed(failed, "returned a sum that is possible with it, and not without it");
            let headline = "A client read a sum that includes an addition reported as failed.";
            return Explanation::new("failed-write-read", headline, text);
        }
        let alone = || observations.iter().rev().find_map(|call| self.out_of_bounds(call));
        let pair = || {
            let recent = &observations[observations.len().saturating_sub(40)..];
            let pairs = recent.iter().enumerate().flat_map(|(position, later)| {
                recent[..position].iter().map(move |earlier| (earlier, later))
            });
            pairs.rev().find_map(|(earlier, later)| self.contradiction(earlier, later))
        };
        let reason = alone().or_else(pair);
        case.fallback(&reason.unwrap_or_else(|| {
            "The returned sums cannot be reached in any order of the additions.".to_owned()
        }))
    }

    /// An addition that was reported as failed, and would explain the witness if it had taken effect.
    fn counted_failure(
        &self,
        observations: &[Call],
        has_order_with: &dyn Fn(Call, &Budget) -> bool,
    ) -> Option<u32> {
        let Case { history, all, budget, .. } = *self.case;
        let blocked = observations.iter().find(|call| call.index == self.case.blocked)?;
        let failed = all.iter().rev().copied().filter(|&index| {
            let operation = &history[index];
            (operation.function, operation.outcome) == (Function::Add, Outcome::Fail)
                && operation.invoked < blocked.completed
        });
        failed.take(FAILED_ADDITIONS_MAX).find(|&index| {
            let (invoked, amount) = (history[index].invoked, amount(history, index));
            let call = Call { index, invoked, completed: NEVER, amount, reply: Reply::None };
            has_order_with(call, &budget.at_most(FAILED_ADDITION_STEPS))
        })
    }

    /// How the additions other than `from` and `to` themselves can change the sum between them.
    fn change(&self, from: Option<&Call>, to: &Call) -> Option<Change> {
        let own = Additions::new(from.into_iter().chain([to]).copied());
        Some(self.additions?.change_without(&own, from, to))
    }

    /// Explains a sum that is impossible whatever the other observations returned.
    fn out_of_bounds(&self, call: &Call) -> Option<String> {
        let Reply::Sum(sum) = call.reply else {
            return Some("A counter can only return a whole number.".to_owned());
        };
        let (additions, change) = (self.additions?, self.change(None, call)?);
        let offset = call.sum_before()? - self.initial;
        if change.range().contains(&offset) {
            let divisor = additions.divisor(call.completed);
            return (!offset.unsigned_abs().is_multiple_of(divisor)).then(|| {
                format!("The sum {sum} cannot be reached: every amount added so far is a multiple of {divisor}.")
            });
        }
        let acknowledged = additions.invoked_before(call.invoked).iter();
        let latest =
            acknowledged.filter(|it| it.completed < call.invoked).max_by_key(|it| it.completed);
        let (label, before) = (self.case.label(call.index), self.initial + change.certain());
        let history = match latest {
            Some(latest) => format!(
                "the additions acknowledged before {label} began bring the counter to {before}; the last of them \
                 is {}",
                self.case.describe(latest.index)
            ),
            None => format!(
                "the counter starts at {before}, and no addition was acknowledged before {label} began"
            ),
        };
        let expected = shifted(&change.range(), self.initial + call.amount);
        let others = match change.range().start() == change.range().end() {
            true => "No other addition was in progress or had an unknown outcome, so",
            false => "With the additions that were in progress or had an unknown outcome,",
        };
        Some(format!(
            "The sum {sum} cannot be reached: {history}. {others} it had to return {expected}."
        ))
    }

    /// Explains two observations that are impossible in either order. `earlier` was invoked first.
    fn contradiction(&self, earlier: &Call, later: &Call) -> Option<String> {
        let fits = |from: &Call, to: &Call| {
            let difference = to.sum_before()? - (from.sum_before()? + from.amount);
            Some(self.change(Some(from), to)?.range().contains(&difference))
        };
        let is_ordered = earlier.completed < later.invoked;
        if fits(earlier, later)? || !is_ordered && fits(later, earlier)? {
            return None;
        }
        let (first, second) =
            (self.case.describe_capitalized(earlier.index), self.case.describe(later.index));
        if !is_ordered {
            let cause = match earlier.reply == later.reply
                && earlier.amount != 0
                && later.amount != 0
            {
                true => {
                    "Both added to the counter and got the same sum, so one addition overwrote the other."
                }
                false => {
                    "The other additions cannot account for the difference between their sums."
                }
            };
            return Some(format!("{first} overlaps {second}. {cause}"));
        }
        let range = self.change(Some(earlier), later)?.range();
        let expected = shifted(&range, earlier.sum_before()? + earlier.amount + later.amount);
        let between = match (*range.start(), *range.end()) {
            (0, 0) => "No other addition can have taken effect between them".to_owned(),
            _ => format!("The additions between them change the sum by {}", shifted(&range, 0)),
        };
        Some(format!(
            "{first} completed before {second} began. {between}, so {} had to return {expected}.",
            self.case.label(later.index)
        ))
    }
}

/// Formats a range, moved by `offset`: `7` or `5 to 9`.
fn shifted(range: &RangeInclusive<i64>, offset: i64) -> String {
    match (range.start() + offset, range.end() + offset) {
        (least, most) if least == most => least.to_string(),
        (least, most) => format!("{least} to {most}"),
    }
}
