//! Stores the results of a test's own model and checks in its run folder.
//!
//! The user's code exists only in their test, so the test runs those checks with
//! [`whitewater_history::custom`]. [`crate::check_run`] then includes the stored results:
//!
//! 1. Before the run, [`Test::begin`] records which test makes the run.
//! 2. After the run, [`read_calls`] reads the history, and the test checks it.
//! 3. [`Test::finish`] stores the results.

pub(crate) mod known;
mod stored;
#[cfg(test)]
mod tests;

pub(crate) use stored::StoredResults;
pub use stored::{Test, is_stored, read_calls};
