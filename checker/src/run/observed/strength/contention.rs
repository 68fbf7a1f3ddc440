//! Counts the transactions that could have exposed an isolation anomaly.
//!
//! Transactions that run one after another, or that use different keys, are isolated on any
//! database. A pass therefore needs committed transactions that conflict with a concurrent one.

use whitewater_history::history::{Function, History, Outcome};

/// The minimum number of contended transactions in a run that passes.
pub(crate) const CONTENDED_MIN: u64 = 20;

/// A transaction's use of a key.
#[derive(Clone, Copy)]
struct Access {
    transaction: usize,
    completed: u32,
    is_write: bool,
}

/// The number of committed transactions with several steps that overlap in time with another
/// committed transaction, and share a key with it that at least one of the two writes.
pub(crate) fn contended(history: &History) -> u64 {
    let mut is_contended = vec![false; history.operations.len()];
    let mut open: Vec<Vec<Access>> = vec![Vec::new(); history.keys()];
    let committed = history.operations.iter().enumerate().filter(|it| it.1.outcome == Outcome::Ok);
    for (transaction, operation) in committed {
        for step in history.steps(operation) {
            let is_write = step.function != Function::Read;
            let others = &mut open[step.key as usize];
            others.retain(|other| other.completed > operation.invoked);
            for other in others.iter().filter(|other| other.transaction != transaction) {
                if is_write || other.is_write {
                    (is_contended[transaction], is_contended[other.transaction]) = (true, true);
                }
            }
            others.push(Access { transaction, completed: operation.completed, is_write });
        }
    }
    let all = history.operations.iter().zip(is_contended);
    all.filter(|(it, is_contended)| *is_contended && history.steps(it).len() > 1).count() as u64
}
