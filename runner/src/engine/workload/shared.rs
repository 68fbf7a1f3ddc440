//! The state that a run's clients share: the operation generator, the current work and the outcome
//! counts.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use super::coordination::Coordination;
use super::generator::Generator;
use super::patience::Patience;
use super::quota::QuotaWatch;
use super::{Operation, Tally, WorkloadPlan};

/// The most failed final operations that are described in the report.
const FAILURES_SHOWN_MAX: usize = 3;

/// The clients' shared state. The driver must give it to one client at a time.
#[derive(Clone, Debug)]
pub(crate) struct SharedWorkload {
    pub(crate) generator: Generator,
    pub(crate) tally: Tally,
    pub(crate) work: Work,
    /// The number of listed operations that did not succeed in any attempt.
    pub(crate) unanswered: usize,
    /// The key, node and last error of the first few of those operations.
    pub(crate) failures: Vec<String>,
    /// The latest burst that a fault has asked for.
    pub(crate) burst: Option<Burst>,
    pub(crate) load: Load,
    pub(crate) patience: Patience,
    pub(crate) quota: QuotaWatch,
    pub(crate) coordination: Coordination,
}

/// How much the clients write. A fault sequence can change it for some of its stages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Load {
    /// Clients follow `--rate`.
    #[default]
    Usual,
    /// Up to eight more clients add three times `--rate` in writes, so that logs are compacted and an absent node
    /// needs a snapshot.
    Heavy,
    /// Up to 24 further clients add 20 times `--rate`. If the client is a shim or the workload has no registers,
    /// the eight write as fast as they can instead.
    Flood,
    /// Clients start no write, so that no new entry repairs a node. A workload without reads ignores it.
    ReadOnly,
    /// Clients start no operation. Some servers append an entry or send a heartbeat even for a read.
    Stopped,
}

impl Load {
    pub(crate) const ALL: [Load; 5] =
        [Load::Usual, Load::Heavy, Load::Flood, Load::ReadOnly, Load::Stopped];

    pub(crate) fn has_writes(self) -> bool {
        !matches!(self, Load::ReadOnly | Load::Stopped)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    /// Stop after the current operation.
    Nothing,
    /// Generated operations, at the plan's rate.
    Load,
    /// The remaining operations of a fixed list.
    List(VecDeque<Task>),
}

/// A request for many writes to one node, which is usually a leader that has just been cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Burst {
    pub(crate) node: u32,
    pub(crate) at_ns: u64,
    /// Each client waits until this time for the response to its last write.
    pub(crate) until_ns: u64,
}

/// An operation of a fixed list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Task {
    pub(crate) operation: Operation,
    /// The number of earlier tries.
    pub(crate) tried: u32,
}

impl SharedWorkload {
    /// The initial state, with no work.
    pub(crate) fn new(plan: &WorkloadPlan, nodes: u32) -> Self {
        Self {
            generator: Generator::new(plan, nodes),
            tally: Tally::default(),
            work: Work::Nothing,
            unanswered: 0,
            failures: Vec::new(),
            burst: None,
            load: Load::Usual,
            quota: QuotaWatch::default(),
            patience: Patience::default(),
            coordination: Coordination::new(plan.coordination()),
        }
    }

    /// Records that a listed operation has failed for good.
    pub(super) fn give_up(&mut self, operation: &Operation, error: &str) {
        self.unanswered += operation.action.key_count();
        if self.failures.len() < FAILURES_SHOWN_MAX {
            let through = operation.node.map(|node| format!(" through n{node}"));
            let name = operation.action.f();
            let key = &operation.key;
            self.failures.push(format!("{name} of {key}{}: {error}", through.unwrap_or_default()));
        }
    }
}

impl Work {
    pub(crate) fn list(operations: Vec<Operation>) -> Self {
        let task = |operation| Task { operation, tried: 0 };
        Work::List(operations.into_iter().map(task).collect())
    }
}
