//! The anomalies that a few reads show directly, without a dependency graph.

use super::input::StepId;
use super::level::Level;
use crate::history::Value;

/// A direct anomaly. Numbers refer to writes. The most fundamental anomalies come first.
#[derive(Clone, Copy, Debug)]
pub(super) enum Anomaly {
    /// Nobody wrote the value. [`Value::UNTOLD`] stands for the whole result of the read.
    Garbage { read: StepId, value: Value },
    /// A list has the same element twice.
    Duplicate { read: StepId, write: u32 },
    /// The read shows a write that its own transaction makes later.
    Future { read: StepId, write: u32 },
    /// The read does not reflect the writes of its own transaction, up to `write`.
    Internal { read: StepId, write: u32 },
    /// G1a: the read shows a write of a failed transaction.
    Aborted { read: StepId, write: u32 },
    /// `write` was appended on top of an append of a failed transaction.
    DirtyUpdate { read: StepId, aborted: u32, write: u32 },
    /// G1b: the read shows a write, but not the same transaction's next write to the key.
    Intermediate { read: StepId, write: u32 },
    /// Two lists first differ in these two elements.
    Incompatible { reads: [StepId; 2], writes: [u32; 2] },
    /// A list has an element without the same transaction's previous element before it.
    Reordered { read: StepId, write: u32 },
    /// One transaction read two different versions of a register.
    NonRepeatable { reads: [StepId; 2], versions: [u32; 2] },
    /// Two transactions read the same version of a key, and both wrote the key.
    LostUpdate { reads: [StepId; 2], writes: [u32; 2], version: u32 },
}

impl Anomaly {
    /// The rank in the list above, and Adya's or Elle's name.
    pub(super) fn class(&self) -> (u8, &'static str) {
        match self {
            Anomaly::Garbage { .. } => (0, "garbage-read"),
            Anomaly::Duplicate { .. } => (1, "duplicate-elements"),
            Anomaly::Future { .. } => (2, "future-read"),
            Anomaly::Internal { .. } => (3, "internal"),
            Anomaly::Aborted { .. } => (4, "G1a"),
            Anomaly::DirtyUpdate { .. } => (5, "dirty-update"),
            Anomaly::Intermediate { .. } => (6, "G1b"),
            Anomaly::Incompatible { .. } => (7, "incompatible-order"),
            Anomaly::Reordered { .. } => (8, "incompatible-order"),
            Anomaly::NonRepeatable { .. } => (9, "internal"),
            Anomaly::LostUpdate { .. } => (10, "lost-update"),
        }
    }

    /// The weakest level that forbids the anomaly. `view` is the weakest level at which the reads
    /// were interpreted; see [`super::reads`].
    pub(super) fn level(&self, view: Level) -> Level {
        match self {
            Anomaly::Garbage { .. }
            | Anomaly::Duplicate { .. }
            | Anomaly::Future { .. }
            | Anomaly::Internal { .. } => Level::ReadUncommitted,
            Anomaly::Incompatible { .. } | Anomaly::Reordered { .. } => view,
            Anomaly::Aborted { .. }
            | Anomaly::DirtyUpdate { .. }
            | Anomaly::Intermediate { .. } => Level::ReadCommitted,
            Anomaly::NonRepeatable { .. } | Anomaly::LostUpdate { .. } => Level::SnapshotIsolation,
        }
    }
}

/// One example of an anomaly, and how often it occurs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Occurrences {
    pub(super) example: Anomaly,
    /// The weakest level that the example violates.
    pub(super) level: Level,
    pub(super) count: u64,
}
