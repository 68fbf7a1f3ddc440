//! Checks a run. The entry point is [`crate::check_run`].
//!
//! `raft` checks Raft's invariants against the nodes' events, and `observed` has the checks that
//! need no events. [`ranking`] then applies the known findings and orders the rest.

mod attempts;
pub mod certainty;
pub(crate) mod check;
pub mod conformance;
pub(crate) mod coordination;
pub mod custom;
pub(crate) mod evidence;
pub(crate) mod health;
pub(crate) mod observed;
pub(crate) mod raft;
pub mod ranking;
mod responses;

pub use observed::strength;
