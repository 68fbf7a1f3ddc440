//! The declared properties of the server under test. They determine which checks apply to it.

use serde::{Deserialize, Serialize};
pub use whitewater_history::internal::{Guarantees, Reads};

/// The target name of the bundled server.
pub const BUNDLED: &str = "bundled";

/// The server under test, stored in the `target` field of `plan.json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TargetOutline {
    /// The name of the target or of its target file.
    pub name: String,
    /// The guarantees that it claims.
    pub promises: Guarantees,
    /// Whether its nodes report the leader.
    pub tells_leader: bool,
    /// Whether its nodes report their term.
    pub tells_term: bool,
    /// Whether the term is read from the logs, where it may appear before it is durable.
    pub logs_term: bool,
}
