//! The invariants of applied entries, of reads, and of the responses that clients receive.

pub(super) mod answers;
pub(super) mod reads;
pub(super) mod state_machine;
