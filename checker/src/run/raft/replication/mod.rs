//! The invariants of the replicated log: its content, its commitment and its durability.

pub(super) mod commit;
pub(super) mod completeness;
pub(super) mod durability;
pub(super) mod log_matching;
pub(super) mod majority;
pub(super) mod members;
mod members_booted;
mod members_followed;
mod members_kept;
