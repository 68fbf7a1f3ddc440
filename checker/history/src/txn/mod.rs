//! Checks the isolation of multi-key transactions on append lists and registers.
//!
//! ```
//! use whitewater_history::txn::Level;
//! use whitewater_history::{Options, Verdict, check_source_at, history};
//!
//! // Write skew: each transaction misses the other's append.
//! let text = r#"
//! {"process": 0, "type": "invoke", "f": "txn", "value": [["r", "x", null], ["append", "y", 1]]}
//! {"process": 1, "type": "invoke", "f": "txn", "value": [["r", "y", null], ["append", "x", 1]]}
//! {"process": 0, "type": "ok",     "f": "txn", "value": [["r", "x", []],   ["append", "y", 1]]}
//! {"process": 1, "type": "ok",     "f": "txn", "value": [["r", "y", []],   ["append", "x", 1]]}
//! "#;
//! let options = Options::default();
//! let source = history::read_from("example", Box::new(text.as_bytes()), &options)?;
//! let (analysis, _) = check_source_at("example", &source, Level::Serializable, &options)?;
//! assert_eq!(analysis.verdict, Verdict::Violation);
//!
//! let check = &analysis.checks[0];
//! assert_eq!(check.findings[0].anomaly, "G2-item");
//! let cycle = check.findings[0].cycle().expect("an anomaly has a cycle");
//! assert_eq!(cycle.edges[0].reason, "T1 read x without T2's append of 1");
//! let levels = check.levels().expect("this is the isolation check");
//! assert_eq!(levels.strongest_holding(), [Level::StrongSnapshotIsolation]);
//! # Ok::<(), whitewater_history::CheckError>(())
//! ```
//!
//! # How a level is decided
//!
//! 1. `input` indexes the writes. Every written value is unique, so each read names its writers.
//! 2. `reads` derives the order of each list, and finds the anomalies that need no graph.
//! 3. `dependencies` gives the edges that the level must respect (Adya, 1999; Kingsbury and Alvaro,
//!    2020). `graph` finds a cycle or a topological order.
//! 4. If the order of some writes is unknown and matters, `search` chooses it, or shows that
//!    every choice gives a cycle.
//! 5. `replay` executes the transactions in the order that was found. It shares nothing with the
//!    steps above, and a level holds only if it agrees.
//!
//! `decide` runs these steps. For a violation, `witness` finds a minimal set of transactions, and
//! `explain` describes it.

mod anomaly;
pub(crate) mod check;
pub(crate) mod cycle;
mod decide;
mod dependencies;
mod explain;
mod graph;
mod input;
pub(crate) mod level;
mod reads;
mod replay;
mod search;
#[cfg(test)]
mod tests;
mod uncertain;
mod witness;

pub use check::{CHECK_NAME, check};
pub(crate) use check::{Checked, check_transactions};
pub use cycle::{Cycle, CycleStep, CycleTransaction, Edge, EdgeKind};
pub use level::{Level, Levels, UnknownLevel};
