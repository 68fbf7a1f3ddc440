//! All histories with a few steps on two keys.

use rayon::prelude::*;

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
        let cases = shapes.par_iter().flat_map_iter(with_outcomes);
        let cases = cases.flat_map_iter(|case| with_results(&case));
        let (checked, failing) = cases
            .map(|case| (1, u64::from(!assert_agrees(&case, Level::default()).is_empty())))
            .reduce(|| (0_u64, 0), |one, other| (one.0 + other.0, one.1 + other.1));
        total += checked;
        violating += failing;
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

/// The first reader fixes the order of the list, so the last one's first read is the misfit. The
/// witness has no first reader, and there the read with the anomaly is the misfit.
#[test]
fn a_list_that_does_not_fit_the_order_still_shows_its_own_anomaly() {
    let put = |value| Op::Put { key: 0, value };
    let get = |result: &[u32]| Op::Get { key: 0, result: result.to_vec() };
    let (ok, failed) = (Outcome::Ok, Outcome::Fail);
    let cases = [
        (
            "G1b",
            vec![
                (ok, vec![put(1), put(2)]),
                (ok, vec![get(&[1])]),
                (ok, vec![get(&[2]), get(&[1])]),
            ],
        ),
        (
            "future-read",
            vec![(ok, vec![get(&[1])]), (ok, vec![get(&[2]), get(&[1]), put(1), put(2)])],
        ),
        (
            "dirty-update",
            vec![
                (failed, vec![put(1)]),
                (ok, vec![put(2)]),
                (ok, vec![get(&[1, 2])]),
                (ok, vec![get(&[2]), get(&[1, 2])]),
            ],
        ),
    ];
    for (anomaly, txns) in cases {
        let txn = |((outcome, ops), process): (_, u64)| Txn {
            process,
            start: 10 * process + 1,
            end: 10 * process + 5,
            outcome,
            ops,
        };
        let mut case =
            Case { is_register: vec![false], txns: txns.into_iter().zip(0..).map(txn).collect() };
        assert!(assert_agrees(&case, Level::default()).contains(&anomaly.to_owned()), "{anomaly}");
        case.txns.remove(case.txns.len() - 2);
        assert!(assert_agrees(&case, Level::default()).contains(&anomaly.to_owned()), "{anomaly}");
    }
}
