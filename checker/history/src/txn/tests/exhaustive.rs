//! All histories with a few steps on two keys.

use super::case::{Case, Op, Txn};
use super::{assert_agrees, setting};
use crate::history::Outcome;
use crate::txn::Level;

/// Every way to add one step: to the last transaction, or as a new one that overlaps the last one,
/// follows it, or follows it in the same process. Reads get their results later.
fn extensions(case: &Case) -> Vec<Case> {
    let value = case.txns.iter().map(|txn| txn.ops.len() as u32).sum::<u32>() + 1;
    let ops = |key| [Op::Put { key, value }, Op::Get { key, result: Vec::new() }];
    let mut cases = Vec::new();
    let new = |process, start, end| Txn { process, start, end, outcome: Outcome::Ok, ops: vec![] };
    let Some(last) = case.txns.last() else {
        // By symmetry, the first step uses the first key.
        let first =
            |op| Case { txns: vec![Txn { ops: vec![op], ..new(0, 1, 100) }], ..case.clone() };
        return ops(0).map(first).to_vec();
    };
    let (process, after) = (case.txns.len() as u64, last.end + 1);
    let overlapping = new(process, last.end - 1, after + 100);
    let [following, own] = [process, last.process].map(|process| new(process, after, after + 100));
    for next in [None, Some(overlapping), Some(following), Some(own)] {
        for op in (0..2).flat_map(ops) {
            let mut case = case.clone();
            case.txns.extend(next.clone());
            case.txns.last_mut().unwrap().ops.push(op);
            cases.push(case);
        }
    }
    cases
}

/// Every sequence of at most `length` different values.
fn arrangements(values: &[u32], length: usize) -> Vec<Vec<u32>> {
    let mut all = vec![Vec::new()];
    for &first in values.iter().filter(|_| length > 0) {
        let others: Vec<u32> = values.iter().copied().filter(|&value| value != first).collect();
        let rests = arrangements(&others, length - 1);
        all.extend(rests.into_iter().map(|rest| [vec![first], rest].concat()));
    }
    all
}

/// The case with every possible result of every read.
fn with_results(case: &Case) -> Vec<Case> {
    let mut cases = vec![case.clone()];
    for (index, txn) in case.txns.iter().enumerate().filter(|(_, it)| it.outcome == Outcome::Ok) {
        for (step, op) in txn.ops.iter().enumerate() {
            let &Op::Get { key, .. } = op else { continue };
            let values: Vec<u32> = case.txns.iter().flat_map(|txn| txn.puts(key)).collect();
            let results =
                arrangements(&values, if case.is_register[key] { 1 } else { values.len() });
            let with = |case: &Case, result: &Vec<u32>| {
                let mut case = case.clone();
                case.txns[index].ops[step] = Op::Get { key, result: result.clone() };
                case
            };
            cases =
                cases.iter().flat_map(|it| results.iter().map(|result| with(it, result))).collect();
        }
    }
    cases
}

/// The case itself, and with each writer failed or unknown.
fn with_outcomes(case: &Case) -> Vec<Case> {
    let mut cases = vec![case.clone()];
    for (index, txn) in case.txns.iter().enumerate() {
        let is_writer = txn.ops.iter().any(|op| matches!(op, Op::Put { .. }));
        for outcome in [Outcome::Fail, Outcome::Info].into_iter().filter(|_| is_writer) {
            cases.push(case.clone());
            cases.last_mut().unwrap().txns[index].outcome = outcome;
        }
    }
    cases
}

fn assert_all_agree(is_register: bool) {
    let mut shapes = vec![Case { is_register: vec![is_register; 2], txns: Vec::new() }];
    let (mut total, mut violating) = (0, 0);
    for _ in 0..setting("WHITEWATER_EXHAUSTIVE", 3) {
        shapes = shapes.iter().flat_map(extensions).collect();
        for case in shapes.iter().flat_map(with_outcomes).flat_map(|case| with_results(&case)) {
            total += 1;
            violating += u32::from(!assert_agrees(&case, Level::default()).is_empty());
        }
    }
    println!("{total} histories, {violating} of them not strictly serializable");
    assert!(0 < violating && violating < total);
}

#[test]
fn all_small_list_histories_agree_with_brute_force() {
    assert_all_agree(false);
}

#[test]
fn all_small_register_histories_agree_with_brute_force() {
    assert_all_agree(true);
}
