//! The exact method for a counter whose additions all have the same amount. It takes O(n log n) time.
//!
//! The sum moves in one direction, so the replies fix the order of the observations and the number of plain
//! additions between each two of them. Additions are interchangeable, so each gap takes the available additions that
//! complete first (earliest deadline first). An addition with an unknown outcome has no deadline and is taken last.
//! By an exchange argument, if any order is valid, this one is.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::timeline::Timeline;
use crate::history::NEVER;

/// The amount that all additions have, or `None` if they differ.
pub(super) fn common_amount(timeline: &Timeline) -> Option<i64> {
    let mut amounts = timeline.calls.iter().map(|call| call.amount).filter(|&amount| amount != 0);
    let first = amounts.next().unwrap_or(1);
    amounts.all(|amount| amount == first).then_some(first)
}

/// Builds the one order that needs to be replayed. The error is an observation whose sum cannot be reached.
pub(super) fn construct(timeline: &Timeline, amount: i64) -> Result<Vec<u32>, u32> {
    let numbered = || timeline.calls.iter().zip(0u32..);
    // Reads of a sum come before the add-and-get that leaves that sum behind.
    let mut observations: Vec<(i64, bool, u32)> = numbered()
        .filter_map(|(call, number)| {
            Some(((call.sum_before()? - timeline.initial) / amount, call.amount != 0, number))
        })
        .collect();
    observations.sort_unstable();
    // An addition before an observation must begin before that observation, and every later one, completes.
    let mut deadlines: Vec<u32> =
        observations.iter().map(|it| timeline.call(it.2).completed).collect();
    for later in (1..deadlines.len()).rev() {
        deadlines[later - 1] = deadlines[later - 1].min(deadlines[later]);
    }
    let mut waiting = numbered().filter(|(call, _)| !call.is_observation()).peekable();
    let (mut available, mut unknown) = (BinaryHeap::new(), Vec::new());
    let mut order = Vec::with_capacity(timeline.calls.len());
    let mut applied = 0;
    for (&(needed, adds, observation), deadline) in observations.iter().zip(deadlines) {
        while let Some((call, number)) = waiting.next_if(|(call, _)| call.invoked < deadline) {
            match call.completed {
                NEVER => unknown.push(number),
                completed => available.push(Reverse((completed, number))),
            }
        }
        if needed < applied {
            return Err(observation);
        }
        for _ in applied..needed {
            let next = available.pop().map(|Reverse((_, number))| number);
            order.push(next.or_else(|| unknown.pop()).ok_or(observation)?);
        }
        order.push(observation);
        applied = needed + i64::from(adds);
    }
    let rest = waiting.filter(|(call, _)| call.completed != NEVER);
    available.extend(rest.map(|(call, number)| Reverse((call.completed, number))));
    order.extend(available.into_sorted_vec().into_iter().rev().map(|Reverse((_, number))| number));
    Ok(order)
}
