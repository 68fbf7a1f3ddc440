//! What happens if a search or the shrinking of a witness reaches a limit.

use std::time::{Duration, Instant};

use super::case::{Case, Op, Txn};
use crate::history::{History, Outcome};
use crate::internal::written::source;
use crate::linear::search::{Budget, Halt, Meter};
use crate::txn::decide::{Decider, Decision, Violation};
use crate::txn::input::Transactions;
use crate::txn::{Level, witness};

fn budget(seconds: u64, bytes: u64) -> Budget {
    Budget::new(Instant::now() + Duration::from_secs(seconds), bytes)
}

pub(in crate::txn) fn ample() -> Budget {
    budget(3600, 1 << 30)
}

/// A history of concurrent transactions.
fn history(is_register: Vec<bool>, ops: impl Iterator<Item = Vec<Op>>) -> History {
    let txn = |(ops, process)| Txn {
        process,
        start: process,
        end: 10_000 + process,
        outcome: Outcome::Ok,
        ops,
    };
    source(Case { is_register, txns: ops.zip(0..).map(txn).collect() }.text(|_| true)).history
}

pub(in crate::txn) fn decider(history: &History) -> Decider<'_> {
    let (budget, all) = (ample(), (0..history.operations.len() as u32).collect());
    let meter = &mut Meter::new(&budget);
    Decider::new(Transactions::new(history, all, false, meter).unwrap(), meter).unwrap()
}

#[test]
fn a_search_that_reaches_a_limit_gives_no_verdict() {
    let put = |value| vec![Op::Put { key: 0, value }];
    let ops = [put(1), put(2), vec![Op::Get { key: 0, result: vec![1] }]];
    let history = history(vec![true], ops.into_iter());
    let decider = decider(&history);
    let decide = |limit| decider.decide(Level::Serializable, &mut Meter::new(&ample()), || limit);
    assert!(matches!(decide(ample()), Ok(Decision::Order(_))));
    assert!(matches!(decide(budget(0, 1 << 30)), Err(Halt::Time)));
    assert!(matches!(decide(budget(3600, 0)), Err(Halt::Memory)));
}

#[test]
fn a_long_cycle_is_explained_without_time_to_shrink_it() {
    for (count, expected) in [(20, "Each of these 20"), (1500, "too many to list")] {
        let ops = |key: usize| {
            vec![Op::Get { key, result: Vec::new() }, Op::Put { key: (key + 1) % count, value: 1 }]
        };
        let history = history(vec![false; count], (0..count).map(ops));
        let budgets = [&budget(0, 1 << 30), &ample()];
        let finding =
            witness::finding(&decider(&history), Level::Serializable, &Violation::Cycle, budgets);
        let finding = finding.unwrap();
        assert_eq!(finding.anomaly, "G2-item");
        assert!(finding.explanation.contains(expected), "{}", finding.explanation);
        assert_eq!(finding.cycle().map(|cycle| cycle.edges.len()), (count == 20).then_some(20));
    }
}
