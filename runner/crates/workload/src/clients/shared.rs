//! The state that a run's clients share: the operation generator, the current work and the outcome
//! counts.

use std::collections::VecDeque;

use whitewater_schedule::workload::{Burst, Load, WorkloadPlan};

use super::coordination::Coordination;
use super::generator::Generator;
use super::patience::Patience;
use super::quota::QuotaWatch;
use super::{Operation, Tally};

/// The tries of each final operation.
pub(super) const FINAL_TRIES: u32 = 3;
/// The most failed final operations that are described in the report.
const FAILURES_SHOWN_MAX: usize = 3;

/// The clients' shared state. The driver must give it to one client at a time.
#[derive(Clone, Debug)]
pub struct SharedWorkload {
    pub generator: Generator,
    pub tally: Tally,
    pub work: Work,
    /// The number of listed operations that did not succeed in any attempt.
    pub(crate) unanswered: usize,
    /// The key, node and last error of the first few of those operations.
    pub failures: Vec<String>,
    /// The latest burst that a fault has asked for.
    pub burst: Option<Burst>,
    pub load: Load,
    pub patience: Patience,
    pub quota: QuotaWatch,
    pub coordination: Coordination,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Work {
    /// Stop after the current operation.
    Nothing,
    /// Generated operations, at the plan's rate.
    Load,
    /// The remaining operations of a fixed list.
    List(VecDeque<Task>),
}

/// An operation of a fixed list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Task {
    pub operation: Operation,
    /// The number of earlier tries.
    pub tried: u32,
}

impl SharedWorkload {
    /// The initial state, with no work.
    pub fn new(plan: &WorkloadPlan, nodes: u32) -> Self {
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
    pub fn list(operations: Vec<Operation>) -> Self {
        let task = |operation| Task { operation, tried: 0 };
        Work::List(operations.into_iter().map(task).collect())
    }

    /// A list whose operations are tried only once.
    pub(crate) fn last_tries(operations: Vec<Operation>) -> Self {
        let task = |operation| Task { operation, tried: FINAL_TRIES - 1 };
        Work::List(operations.into_iter().map(task).collect())
    }
}
