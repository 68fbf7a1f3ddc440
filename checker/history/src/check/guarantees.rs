//! The guarantees that a server declares. They determine how its history is checked.

use serde::{Deserialize, Serialize};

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
