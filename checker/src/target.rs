//! The declared properties of the server under test. They determine which checks apply to it.

use serde::{Deserialize, Serialize};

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

/// The consistency and durability guarantees of a target. The default is the strongest guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Guarantees {
    /// The consistency of reads.
    pub reads: Reads,
    /// Whether a killed node restarts with all the data that it had acknowledged.
    pub persistent: bool,
}

/// The consistency of reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reads {
    /// A read returns the latest value.
    #[default]
    Linearizable,
    /// A read may return any earlier value.
    Stale,
}

impl Default for Guarantees {
    fn default() -> Self {
        Self { reads: Reads::Linearizable, persistent: true }
    }
}

/// The former name of [`Guarantees`].
#[deprecated(note = "renamed to `Guarantees`")]
pub type Promised = Guarantees;
