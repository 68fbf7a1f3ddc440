//! Tests the checks of Raft's invariants through the library's public functions.

#![expect(clippy::unwrap_used, reason = "a test may panic")]

mod answers;
mod checks;
mod event_files;
mod events;
mod evidence;
mod files;
mod groups;
mod joint;
mod lagging;
mod members;
mod polls;
mod recorded;
mod script;
mod timeouts;
mod undisturbed;
