//! Checks a recorded run of a Raft cluster for safety and liveness, and stores and summarizes runs.
//!
//! The input is a run folder. The output is a verdict and, for a violation, the evidence for it.
//! This crate opens no sockets and starts no processes, so a run can be checked long after it ended.
//! To check only a history of client operations, use [`whitewater_history`].
//!
//! # Example
//!
//! ```no_run
//! use whitewater_checker::{Options, check_run};
//!
//! let analysis = check_run("runs/latest".as_ref(), &Options::default())?;
//! for check in &analysis.checks {
//!     println!("{}: {}", check.name, check.state.word());
//! }
//! # Ok::<(), whitewater_checker::CheckError>(())
//! ```
//!
//! [`check_run`] checks the history, Raft's invariants in the nodes' events, process exits,
//! recovery, final states, and whether the run did enough to count as a pass.
//!
//! # Modules
//!
//! - [`recording`] defines what a run records: faults, status polls and Raft events.
//! - [`run`] checks a run, and ranks its findings.
//! - [`store`] reads and writes run folders, and computes statistics over one run or many.

mod compat;
#[doc(hidden)]
pub mod internal;
pub mod recording;
pub mod run;
mod secrets;
pub mod store;
mod timeline;

pub use compat::paths::*;
pub use run::check::{
    Recorded, check_events, check_names, check_recorded, check_run, check_run_reduced,
    check_run_with_report, is_partial, objectives_of_run,
};
pub use run::raft::{CheckSupport, enabled_checks};
pub use whitewater_history::{CheckError, Options, Verdict};
