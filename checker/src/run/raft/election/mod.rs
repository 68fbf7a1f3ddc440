//! The invariants of elections.

pub(super) mod leaders;
pub(super) mod polled_votes;
pub(super) mod timeouts;
pub(super) mod undisturbed;
pub(super) mod votes;
