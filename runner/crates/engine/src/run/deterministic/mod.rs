//! Deterministic runs.
//!
//! The caller's process ([`outer`]) creates the run folder, and starts its own executable again under the tracer. That
//! process ([`inner`]) builds the same configuration and executes the run with the usual engine, so clients, proxies and
//! faults share the servers' virtual clock. The outer process shows the progress and checks the run, in real time.

mod debugger;
mod execution;
mod inner;
mod lines;
mod outer;
mod protocol;
mod replay;
mod surroundings;

pub use debugger::Stopped;
pub use execution::Execution;
pub use inner::{report_failure, run as run_traced};
pub(super) use outer::execute;
pub use protocol::Job;
pub use replay::{CORE, REPLAY, STOP_AT, StopAt};
