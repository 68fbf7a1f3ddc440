//! Chaos tests for Raft servers.

mod campaign;
mod cli;
mod console;
mod engine;
mod sim;

#[doc(hidden)]
pub use cli::main;
