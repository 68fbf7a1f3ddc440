//! Checks recorded histories for linearizability, and recorded Raft runs for safety and liveness.
//!
//! The input is a history or a run folder. The output is a verdict and, for a violation, a minimal
//! set of operations that proves it. This crate opens no sockets and starts no processes, so a run
//! can be checked long after it ended.
//!
//! # Example
//!
//! Client 1 reads a value that client 0 has already overwritten:
//!
//! ```
//! use whitewater_checker::{Options, Verdict, check_reader};
//!
//! let history = r#"
//! {"process": 0, "type": "invoke", "f": "write", "key": "x", "value": 1}
//! {"process": 0, "type": "ok",     "f": "write", "key": "x", "value": 1}
//! {"process": 0, "type": "invoke", "f": "write", "key": "x", "value": 2}
//! {"process": 0, "type": "ok",     "f": "write", "key": "x", "value": 2}
//! {"process": 1, "type": "invoke", "f": "read",  "key": "x", "value": null}
//! {"process": 1, "type": "ok",     "f": "read",  "key": "x", "value": 1}
//! "#;
//! let input = Box::new(history.as_bytes());
//! let (analysis, report) = check_reader("example", input, &Options::default())?;
//! assert_eq!(analysis.verdict, Verdict::Violation);
//! assert_eq!(report.operations, 3);
//!
//! let finding = &analysis.checks[0].findings[0];
//! assert_eq!(finding.anomaly, "lost-write");
//! let witness = finding.witness.as_ref().expect("a violation has a witness");
//! let proof: Vec<&str> = witness.operations.iter().map(|it| it.text.as_str()).collect();
//! assert_eq!(proof, ["write 1", "write 2", "read → 1"]);
//! # Ok::<(), whitewater_checker::CheckError>(())
//! ```
//!
//! # Entry points
//!
//! - [`check_history`] and [`check_reader`] check a history in JSON, Jepsen's EDN or log format, or
//!   Porcupine's record form. Show [`HistoryReport::notes`] to the user: they say if the verdict
//!   depends on an ambiguity, which [`history::History::assume`] can resolve.
//! - [`check_source_at`] checks transactions at an isolation level; see [`txn`].
//! - [`check_run`] checks a run folder: linearizability, Raft's invariants in the nodes' traces,
//!   process exits, recovery, final states, and whether the run did enough to count as a pass.
//! - [`linear::check_calls`] checks operations in memory against your own [`model::Model`].
//!
//! # Modules
//!
//! - [`history`] reads histories, and [`run_folder`] defines the files of a run.
//! - [`raft_event`] defines the Raft events that nodes provide, and parses them.
//! - [`linear`] decides linearizability and explains violations. [`object`] has the data types.
//! - [`custom`] checks a run against a model and checks that a user defines.
//! - [`analysis`] has the results, and [`verdict`] defines how verdicts combine.
//! - [`generate`] creates histories for tests and benchmarks.

pub mod analysis;
pub mod certainty;
#[cfg(feature = "campaigns")]
pub mod comparison;
pub mod conformance;
pub mod custom;
mod error;
pub mod event;
mod evidence;
pub mod fact;
pub mod fault;
mod file;
pub mod generate;
pub mod history;
mod history_check;
#[doc(hidden)]
pub mod internal;
pub mod linear;
pub mod model;
mod notes;
mod numbers;
pub mod object;
pub mod objectives;
pub mod observation;
mod observed;
pub mod options;
pub mod promises;
mod raft;
pub mod raft_event;
pub mod ranking;
pub mod rate;
mod run_check;
pub mod run_folder;
mod spans;
pub mod starvation;
pub mod statistics;
pub mod target;
pub mod txn;
pub mod verdict;
pub mod version;
mod version_check;

pub use analysis::KeyReport;
pub use error::CheckError;
pub use file::text_of;
pub use history_check::{
    HistoryReport, check_history, check_reader, check_source, check_source_at,
};
pub use numbers::{MILLISECOND, grouped};
pub use observed::strength;
pub use options::Options;
pub use promises::LivenessBounds;
pub use raft::{CheckSupport, enabled_checks};
pub use run_check::{
    Recorded, check_events, check_names, check_recorded, check_run, check_run_reduced,
    check_run_with_report, is_partial, objectives_of_run,
};
pub use verdict::Verdict;

/// The former name of [`LivenessBounds`].
#[deprecated(note = "renamed to `LivenessBounds`")]
pub type Promises = LivenessBounds;
