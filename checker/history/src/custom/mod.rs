//! Checks a history against your own sequential [`Model`], or with a function of your own.
//!
//! 1. Record each operation as two events, whose `f` is [`F`] and whose value is an [`EventValue`].
//! 2. [`calls`] pairs the invocations with their completions.
//! 3. [`check_model`] checks the calls for linearizability, and [`check_with`] runs your own check.

mod adapter;
pub(crate) mod call;
pub(crate) mod check;
mod explain;
mod model;
#[cfg(test)]
mod tests;
mod user_check;
mod window;

pub use call::{Call, CallOutcome, EventValue, F, calls};
pub use check::check_model;
pub use model::Model;
pub use user_check::{CHECK_PREFIX, Violation, check_with};
