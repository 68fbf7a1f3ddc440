//! Connects a test's clients and callbacks to the engine, which knows only [`whitewater_target`]'s
//! traits.

mod connections;
mod coordination;
mod operator;
mod target;
mod thread;
mod workloads;

pub(super) use connections::SharedState;
pub(super) use target::{RustParts, TestTarget};
pub(super) use thread::{Callback, Failure, panic_message};
pub(super) use workloads::Workload;
