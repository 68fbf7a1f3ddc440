//! The additions with unknown outcomes, which a constructed order may use to close a gap between two sums.
//!
//! Once such an addition has been invoked it can take effect at any time, so additions of the same amount are
//! interchangeable. An order only needs to count how many of each amount it has used.

use std::collections::BTreeMap;

use super::timeline::Timeline;
use crate::history::NEVER;

/// How many combinations [`Stock::combine`] tries for one gap.
const ATTEMPTS_MAX: u32 = 64;

pub(super) struct Pool {
    /// Ordered by amount.
    groups: Vec<Group>,
}

/// The additions of one amount, as (invocation, call), ordered by invocation.
struct Group {
    amount: i64,
    calls: Vec<(u32, u32)>,
}

/// Some additions from the pool, as (group, count).
pub(super) type Combination = Vec<(usize, u32)>;

impl Pool {
    pub(super) fn new(timeline: &Timeline) -> Pool {
        let mut groups: BTreeMap<i64, Vec<(u32, u32)>> = BTreeMap::new();
        for (call, number) in timeline.calls.iter().zip(0..) {
            if call.completed == NEVER {
                groups.entry(call.amount).or_default().push((call.invoked, number));
            }
        }
        Pool { groups: groups.into_iter().map(|(amount, calls)| Group { amount, calls }).collect() }
    }

    /// The number of distinct amounts.
    pub(super) fn groups(&self) -> usize {
        self.groups.len()
    }

    /// The additions that were invoked before `now` and are not among the first `used[group]` of their group.
    pub(super) fn stock(&self, used: &[u32], now: u32) -> Stock {
        let item = |(group, Group { amount, calls }): (usize, &Group)| {
            let invoked = calls.partition_point(|&(invoked, _)| invoked < now) as u32;
            Item { group, amount: *amount, count: invoked - used[group] }
        };
        Stock(self.groups.iter().enumerate().map(item).filter(|item| item.count > 0).collect())
    }

    /// Marks a combination as used, and passes each of its calls to `place`.
    pub(super) fn take(
        &self,
        combination: &Combination,
        used: &mut [u32],
        mut place: impl FnMut(u32),
    ) {
        for &(group, count) in combination {
            let calls = &self.groups[group].calls[used[group] as usize..][..count as usize];
            calls.iter().for_each(|&(_, number)| place(number));
            used[group] += count;
        }
    }
}

#[derive(Clone, Copy)]
struct Item {
    group: usize,
    amount: i64,
    count: u32,
}

/// The additions that are available at one point of an order, ordered by amount.
pub(super) struct Stock(Vec<Item>);

impl Stock {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Looks for a few additions that sum to `gap`. It may miss a combination that exists.
    ///
    /// Large amounts are used first, because small ones can close more kinds of gaps later.
    pub(super) fn combine(&self, gap: i64) -> Option<Combination> {
        if let Some(item) = self.exactly(gap) {
            return Some(vec![(item.group, 1)]);
        }
        let fits =
            |item: &Item| item.amount.signum() == gap.signum() && item.amount.abs() < gap.abs();
        let mut items: Vec<Item> = self.0.iter().copied().filter(fits).collect();
        items.sort_unstable_by_key(|item| -item.amount.abs());
        fill(&items, gap, &mut { ATTEMPTS_MAX }).or_else(|| self.pair(gap))
    }

    fn exactly(&self, amount: i64) -> Option<&Item> {
        self.0.binary_search_by_key(&amount, |item| item.amount).ok().map(|found| &self.0[found])
    }

    /// Two different amounts that sum to `gap`, such as an increment and a decrement.
    fn pair(&self, gap: i64) -> Option<Combination> {
        self.0.iter().find_map(|first| {
            let second = self.exactly(gap - first.amount).filter(|it| it.group != first.group)?;
            Some(vec![(first.group, 1), (second.group, 1)])
        })
    }
}

/// Fills `gap` from `items`, which all have its sign, taking as many of the first item as possible.
fn fill(items: &[Item], gap: i64, attempts: &mut u32) -> Option<Combination> {
    if gap == 0 {
        return Some(Vec::new());
    }
    let (item, rest) = items.split_first()?;
    let most = u32::try_from(gap / item.amount).unwrap_or(u32::MAX).min(item.count);
    for count in (0..=most).rev() {
        *attempts = attempts.checked_sub(1)?;
        if let Some(mut combination) = fill(rest, gap - i64::from(count) * item.amount, attempts) {
            combination.push((item.group, count));
            return Some(combination);
        }
    }
    None
}
