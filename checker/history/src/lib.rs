//! Checks recorded histories for linearizability and for the isolation of transactions.
//!
//! The input is a history of client operations, from Whitewater, Jepsen, Elle, Porcupine or your own
//! test. The output is a verdict and, for a violation, a minimal set of operations that proves it.
//! This crate knows nothing of Raft, opens no sockets and starts no processes.
//!
//! # Example
//!
//! Client 1 reads a value that client 0 has already overwritten:
//!
//! ```
//! use whitewater_history::{Options, Verdict, check_reader};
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
//! # Ok::<(), whitewater_history::CheckError>(())
//! ```
//!
//! # Entry points
//!
//! - [`check_history`] and [`check_reader`] check a history in JSON, Jepsen's EDN or log format, or
//!   Porcupine's record form. Show [`HistoryReport::notes`] to the user: they say if the verdict
//!   depends on an ambiguity, which [`history::History::assume`] can resolve.
//! - [`check_source_at`] checks transactions at an isolation level; see [`txn`].
//! - [`custom::check_model`] checks operations against your own [`custom::Model`], and explains a
//!   violation. [`linear::check_calls`] is the bare search, which gives only a verdict.
//!
//! # Modules
//!
//! - [`history`] reads histories, and [`event`] defines Whitewater's own format.
//! - [`linear`] decides linearizability and explains violations. [`object`] has the data types.
//! - [`analysis`] has the results.
//! - [`generate`] creates histories for tests and benchmarks.

pub mod analysis;
mod check;
mod compat;
pub mod custom;
mod error;
pub mod event;
pub mod generate;
pub mod history;
#[doc(hidden)]
pub mod internal;
pub mod linear;
mod numbers;
pub mod object;
pub mod options;
mod response;
mod sorting;
pub mod txn;

pub use analysis::verdict::Verdict;
pub use check::{HistoryReport, check_history, check_reader, check_source, check_source_at};
pub use error::CheckError;
pub use error::version::Newer;
pub use options::Options;
