//! The causes for which a planned fault is not injected.

use serde::{Deserialize, Serialize};

/// Why a fault was skipped. The record's `reason` says the same for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "cause", rename_all = "kebab-case")]
pub enum SkipCause {
    /// The fault was optional, and the schedule ran late. This does not prevent a pass.
    OutOfTime,
    /// The fault's trigger did not fire.
    NoTrigger,
    /// The fault selects its nodes by role, and there was no leader.
    NoLeader,
    /// The cluster had not recovered from earlier faults.
    NotRecovered {
        /// The nodes that had not, if they are known.
        nodes: Vec<String>,
    },
    /// The cluster cannot have this fault, or this build does not know the cause.
    #[serde(other)]
    Other,
}
