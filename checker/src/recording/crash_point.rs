//! The steps with which a server makes its data durable, and the points between them at which it can be crashed.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A kind of call with which a server makes its data durable.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DurabilityStep {
    /// The call, such as `sync` or `rename`.
    pub call: String,
    /// The path within the data folder, with `*` for each number. A directory ends in `/`.
    pub file: String,
    /// Whether the node had been restarted, and had not answered a status poll yet.
    pub at_boot: bool,
}

/// Whether a call has been executed when its node is halted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Side {
    /// It has not.
    Before,
    /// It has.
    After,
}

/// The point at which a node is halted for a fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CrashPoint {
    /// The call.
    #[serde(flatten)]
    pub step: DurabilityStep,
    /// Which side of the call.
    pub side: Side,
}

impl fmt::Display for CrashPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let DurabilityStep { call, file, at_boot } = &self.step;
        let side = if self.side == Side::Before { "before" } else { "after" };
        write!(f, "{side} its call to {call} {file}{}", if *at_boot { " at boot" } else { "" })
    }
}
