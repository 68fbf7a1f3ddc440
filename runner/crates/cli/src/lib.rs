//! The `whitewater` command: its flags, its output, and the campaigns of many runs.
//!
//! This crate is a part of `whitewater`, and any release may change it.

#![doc(hidden)]

mod campaign;
mod commands;
mod conformance;
mod console;
mod simulated;

pub use commands::main;

#[cfg(test)]
whitewater_redirect::call_before_main!(whitewater_engine::machine::subprocess::perform_role);
