//! The machine that a run executes on: its capabilities, its load and its description.

pub mod environment;
pub mod loopback;
pub mod namespaces;
pub mod self_test;
pub(crate) mod starvation;
pub mod subprocess;
pub mod tracer;
