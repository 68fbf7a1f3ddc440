//! The linearizability checker. A history is linearizable if its operations can be put in one order
//! that respects real time and gives every client the result it received.
//!
//! Keys are independent objects (Herlihy and Wing's locality property), so they are checked
//! separately and in parallel. Each model in [`crate::object`] first tries its direct algorithms,
//! which take O(n log n) time. If none applies, the key goes to `search`, which is exponential in
//! the worst case and limited by a budget.
//!
//! A violation is reported only with a witness that a second, independent checker has confirmed
//! (see `witness`). A key that is not settled within the budget is reported as undecided.

mod check;
pub(crate) mod context;
pub(crate) mod machine;
pub(crate) mod model;
pub(crate) mod search;
#[cfg(test)]
mod tests;
mod undecided;
pub(crate) mod witness;

use std::time::Instant;

use crate::analysis::verdict::Verdict;
use crate::history::NEVER;
use crate::options::Options;
pub(crate) use check::{
    BEYOND_BUDGET, EXPLAIN_TIME, EXPLAIN_TIME_MIN, EXPLAINED_MAX, Linearizability,
    QUICK_PASS_STEPS, check, search_memory,
};
pub(crate) use context::Traces;
use machine::{Interned, Problem};
pub use model::Model;
use search::{Budget, search};
pub use witness::words::operation as operation_words;

/// An operation and the time span in which it ran. Any time unit that orders events will do, such
/// as a counter or nanoseconds.
#[derive(Clone, Debug)]
pub struct Interval<O> {
    /// When the operation was invoked.
    pub invoked: u64,
    /// When the operation returned. `None` means that the outcome is unknown: it may take effect at
    /// any later time, or never.
    pub returned: Option<u64>,
    /// The operation, including its result.
    pub operation: O,
}

/// The result of [`check_calls`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallsResult {
    /// `Pass`, `Violation` or `Undecided`.
    pub verdict: Verdict,
    /// For a violation, the index of the call whose return made it certain, if known.
    pub failed: Option<usize>,
    /// How many configurations the search visited.
    pub configurations: u64,
}

/// Checks the calls on one object against a model. An interval that ends at the same time as
/// another begins counts as concurrent with it.
///
/// ```
/// use whitewater_history::linear::{Interval, check_calls};
/// use whitewater_history::object::register::Register;
/// use whitewater_history::object::register::RegisterOperation::{Read, Write};
/// use whitewater_history::{Options, Verdict};
///
/// let write = Interval { invoked: 0, returned: Some(1), operation: Write(Some(7)) };
/// let stale = Interval { invoked: 2, returned: Some(3), operation: Read(None) };
/// let judgement = check_calls(&Register::default(), &[write, stale], &Options::default());
/// assert_eq!(judgement.verdict, Verdict::Violation);
/// ```
pub fn check_calls<M: Model>(
    model: &M,
    calls: &[Interval<M::Operation>],
    options: &Options,
) -> CallsResult {
    let positions = positions(calls.iter().map(|call| (call.invoked, call.returned)));
    let mut order: Vec<usize> = (0..calls.len()).collect();
    order.sort_unstable_by_key(|&number| positions[number].0);
    let numbered = order.iter().map(|&number| {
        let (invoked, returned) = positions[number];
        ((number as u32, invoked, returned), calls[number].operation.clone())
    });
    let problem = Problem::new(numbered, |operations| Interned::new(model.clone(), operations));
    let budget = Budget::new(Instant::now() + options.budget, options.memory_bytes);
    let found = search(&problem, &budget);
    CallsResult {
        verdict: context::verdict(found.linearizable),
        failed: found.failed.map(|call| problem.operations[call as usize] as usize),
        configurations: found.steps,
    }
}

/// Numbers the ends of time spans from 1, in time order. Spans are closed, so at equal times
/// invocations come before returns. A span without an end gets [`NEVER`].
pub(crate) fn positions(
    spans: impl ExactSizeIterator<Item = (u64, Option<u64>)>,
) -> Vec<(u32, u32)> {
    let mut positions = vec![(0, NEVER); spans.len()];
    let mut points: Vec<(u64, bool, usize)> = Vec::with_capacity(2 * spans.len());
    for (number, (invoked, returned)) in spans.enumerate() {
        points.push((invoked, false, number));
        points.extend(returned.map(|returned| (returned.max(invoked), true, number)));
    }
    points.sort_unstable();
    for (rank, &(_, is_return, number)) in points.iter().enumerate() {
        let position = rank as u32 + 1;
        if is_return { positions[number].1 = position } else { positions[number].0 = position }
    }
    positions
}
