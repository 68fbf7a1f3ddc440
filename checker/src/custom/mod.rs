//! Checks that a user defines in Rust: a sequential [`Model`] for their own operations, and checks
//! over the whole history.
//!
//! The user's code exists only in their test, so the test runs these checks and stores the results
//! in the run folder. [`crate::check_run`] then includes the stored results:
//!
//! 1. Before the run, [`Test::begin`] records which test makes the run.
//! 2. Clients record each operation as an event with `f` = [`F`] and an [`EventValue`].
//! 3. After the run, [`read_calls`] reads the history, and [`check_model`] and [`check_with`] check
//!    it.
//! 4. [`Test::finish`] stores the results.

mod adapter;
mod call;
pub(crate) mod check;
mod explain;
mod model;
mod stored;
#[cfg(test)]
mod tests;
mod user_check;
mod window;

pub use call::{Call, CallOutcome, EventValue, F, calls, read_calls};
pub use check::check_model;
pub use model::Model;
pub(crate) use stored::StoredResults;
pub use stored::{Test, is_stored};
pub use user_check::{CHECK_PREFIX, Violation, check_with};
