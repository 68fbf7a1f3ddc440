//! The evidence for an isolation anomaly: a few transactions, and the dependencies between them.

use serde::{Deserialize, Serialize};

use super::level::{Level, weakest};

/// The transactions of an anomaly and the dependencies between them.
///
/// Most anomalies are cycles: each edge starts where the one before it ends, and the last edge
/// ends where the first one starts. The others, such as a read of an aborted write, have one edge
/// or none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Cycle {
    /// The transactions in order of invocation, labelled T1, T2, ….
    pub transactions: Vec<CycleTransaction>,
    /// The dependencies, in the order of the cycle.
    pub edges: Vec<Edge>,
    /// All levels that this anomaly violates, in the order of [`Level::ALL`].
    pub violates: Vec<Level>,
}

impl Cycle {
    /// Whether the edges lead back to the first transaction.
    pub fn is_closed(&self) -> bool {
        self.edges.first().zip(self.edges.last()).is_some_and(|(first, last)| first.from == last.to)
    }

    /// The violated levels that imply no other violated level.
    pub fn weakest_violated(&self) -> Vec<Level> {
        weakest(&self.violates)
    }
}

/// One transaction of a [`Cycle`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CycleTransaction {
    /// `T1`, `T2`, ….
    pub label: String,
    /// The client process.
    pub process: u64,
    /// The node that responded, such as `n1`.
    pub node: Option<String>,
    /// The invocation time, in CLOCK_MONOTONIC nanoseconds.
    pub invoked_at_ns: u64,
    /// The completion time. `None` if the outcome is unknown.
    pub completed_at_ns: Option<u64>,
    /// `ok`, `fail` or `info`.
    pub outcome: String,
    /// The line number of its invocation in the history file, starting at 1.
    pub line: u64,
    /// The steps in order. Of a very long transaction, only those that the anomaly involves.
    pub steps: Vec<CycleStep>,
    /// Whether it is part of the anomaly. If not, it is evidence for an edge: its read shows the
    /// order of two writes, or that a transaction with an unknown outcome committed.
    pub essential: bool,
}

/// One step of a [`CycleTransaction`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CycleStep {
    /// `read`, `append` or `write`.
    pub f: String,
    /// The key.
    pub key: String,
    /// The step formatted for display: `read x → [1, 2]`, `append 5 to x`.
    pub text: String,
}

/// The reason why one transaction must come before another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Edge {
    /// The label of the transaction that must come first.
    pub from: String,
    /// The label of the transaction that must come later.
    pub to: String,
    /// The type of the dependency.
    pub kind: EdgeKind,
    /// The key. `None` for process order and real-time order.
    pub key: Option<String>,
    /// The reason as a sentence without a full stop: `T2 read x without T1's append of 5`.
    pub reason: String,
    /// The index of the step of `from` that the edge starts at.
    pub from_step: Option<usize>,
    /// The index of the step of `to` that the edge ends at.
    pub to_step: Option<usize>,
}

/// The type of a dependency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum EdgeKind {
    /// The later transaction overwrote the earlier one's write, or appended after it.
    #[serde(rename = "ww")]
    WriteWrite,
    /// The later transaction read the earlier one's write.
    #[serde(rename = "wr")]
    WriteRead,
    /// The earlier transaction read a key without the later one's write: an anti-dependency.
    #[serde(rename = "rw")]
    ReadWrite,
    /// One client ran both, in this order.
    #[serde(rename = "process")]
    Process,
    /// The earlier transaction completed before the later one was invoked.
    #[serde(rename = "realtime")]
    RealTime,
}

impl EdgeKind {
    /// The name used in files and reports: `ww`, `wr`, `rw`, `process` or `realtime`.
    pub fn word(self) -> &'static str {
        match self {
            EdgeKind::WriteWrite => "ww",
            EdgeKind::WriteRead => "wr",
            EdgeKind::ReadWrite => "rw",
            EdgeKind::Process => "process",
            EdgeKind::RealTime => "realtime",
        }
    }
}
