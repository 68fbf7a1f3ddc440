//! Chaos tests for Raft servers.

// The library uses only a part of the engine.
#![cfg_attr(not(feature = "cli"), allow(dead_code, unused_imports))]

#[cfg(feature = "cli")]
mod campaign;
#[cfg(feature = "cli")]
mod cli;
#[cfg(feature = "cli")]
mod console;
mod engine;
#[cfg(feature = "cli")]
mod sim;

#[cfg(feature = "cli")]
#[doc(hidden)]
pub use cli::main;
