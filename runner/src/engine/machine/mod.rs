//! The machine that a run executes on: its capabilities, its load and its description.

pub(crate) mod environment;
pub(crate) mod loopback;
pub(crate) mod self_test;
pub(crate) mod starvation;
mod subprocess;
pub(crate) mod tier;
pub(crate) mod tracer;
