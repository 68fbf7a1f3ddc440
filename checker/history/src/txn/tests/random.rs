//! Random histories of a database that makes mistakes.

use std::collections::BTreeMap;

use chacha20::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::case::{Case, Op, Txn};
use super::{assert_agrees, check_text, setting};
use crate::analysis::CheckState;
use crate::history::Outcome;
use crate::txn::Level;

/// Transactions with random steps and intervals, and without results. The clock is coarse, so many
/// events have the same time.
fn workload(rng: &mut ChaCha8Rng, count: usize, clients: usize, keys: usize) -> Vec<Txn> {
    let mut free_at = vec![0; clients];
    let mut values = 1..;
    let mut txns = Vec::new();
    let mut now = 0;
    for _ in 0..count {
        let process = rng.random_range(0..clients);
        now = free_at[process].max(now + rng.random_range(1..3));
        free_at[process] = now + rng.random_range(1..4 * clients as u64);
        let outcome = match rng.random_range(0..16) {
            0 => Outcome::Fail,
            1 | 2 => Outcome::Info,
            _ => Outcome::Ok,
        };
        let op = |_| match (rng.random_range(0..keys), rng.random_bool(0.55)) {
            (key, true) => Op::Get { key, result: Vec::new() },
            (key, false) => Op::Put { key, value: values.next().unwrap() },
        };
        let ops = (0..1 + (now as usize + process) % 3).map(op).collect();
        txns.push(Txn { process: process as u64, start: now, end: free_at[process], outcome, ops });
    }
    txns
}

/// How often the database makes each mistake.
#[derive(Clone, Copy, Default)]
struct Mistakes {
    /// A transaction takes effect outside its interval.
    time: f64,
    /// A transaction reads an old snapshot.
    snapshot: f64,
    /// A read uses another snapshot than its transaction.
    read: f64,
    /// A failed transaction takes effect, or a result is damaged.
    damage: f64,
}

fn execute(case: &mut Case, mistakes: Mistakes, rng: &mut ChaCha8Rng) {
    let last = case.txns.iter().map(|txn| txn.end).max().unwrap_or(0);
    let mut order: Vec<usize> = (0..case.txns.len()).collect();
    order.sort_by_cached_key(|&index| match rng.random_bool(mistakes.time) {
        true => rng.random_range(0..=last),
        false => rng.random_range(case.txns[index].start..=case.txns[index].end),
    });
    let mut versions = vec![vec![Vec::new(); case.is_register.len()]];
    for index in order {
        let mut txn = case.txns[index].clone();
        let latest = versions.len() - 1;
        let pick = |rng: &mut ChaCha8Rng, chance, usual| match rng.random_bool(chance) {
            true => rng.random_range(0..=latest),
            false => usual,
        };
        let snapshot = pick(rng, mistakes.snapshot, latest);
        let mut state = versions[latest].clone();
        let mut own: Vec<(usize, u32)> = Vec::new();
        for op in &mut txn.ops {
            match op {
                Op::Put { key, value } => {
                    case.apply(*key, &mut state[*key], *value);
                    own.push((*key, *value));
                }
                Op::Get { key, result } => {
                    result.clone_from(&versions[pick(rng, mistakes.read, snapshot)][*key]);
                    let own = own.iter().filter(|it| it.0 == *key);
                    own.for_each(|&(key, value)| case.apply(key, result, value));
                    if rng.random_bool(mistakes.damage) {
                        damage(case, *key, result, rng);
                    }
                }
            }
        }
        let chance = match txn.outcome {
            Outcome::Ok => 1.0,
            Outcome::Info => 0.6,
            _ => (3.0 * mistakes.damage).min(1.0),
        };
        versions.extend(rng.random_bool(chance).then_some(state));
        case.txns[index] = txn;
    }
}

fn damage(case: &Case, key: usize, result: &mut Vec<u32>, rng: &mut ChaCha8Rng) {
    let values: Vec<u32> = case.txns.iter().flat_map(|txn| txn.puts(key)).chain([999]).collect();
    match rng.random_range(0..4) {
        0 => result.reverse(),
        1 if !result.is_empty() => drop(result.remove(rng.random_range(0..result.len()))),
        _ => case.apply(key, result, values[rng.random_range(0..values.len())]),
    }
}

pub(in crate::txn) fn small_case(rng: &mut ChaCha8Rng) -> Case {
    let (count, clients, keys) =
        (rng.random_range(2..=6), rng.random_range(1..=5), rng.random_range(1..=3));
    let registers = [0.0, 0.5, 1.0][rng.random_range(0..3)];
    let is_register = (0..keys).map(|_| rng.random_bool(registers)).collect();
    let mut case = Case { is_register, txns: workload(rng, count, clients, keys) };
    let mut chance = |high: f64| if rng.random_bool(0.5) { high } else { 0.0 };
    let mistakes = Mistakes {
        time: chance(0.7),
        snapshot: chance(0.7),
        read: chance(0.4),
        damage: chance(0.1),
    };
    execute(&mut case, mistakes, rng);
    case
}

/// Register transactions that all commit, in an order that has nothing to do with their times.
pub(in crate::txn) fn serial_case(rng: &mut ChaCha8Rng, count: usize, keys: usize) -> Case {
    let mut case = Case { is_register: vec![true; keys], txns: workload(rng, count, 5, keys) };
    case.txns.iter_mut().for_each(|txn| txn.outcome = Outcome::Ok);
    execute(&mut case, Mistakes { time: 1.0, ..Mistakes::default() }, rng);
    case
}

#[test]
fn random_transactions_agree_with_brute_force() {
    let mut anomalies: BTreeMap<String, u64> = BTreeMap::new();
    for seed in 0..setting("WHITEWATER_RANDOM", 600) {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let case = small_case(rng);
        let any = Level::ALL[rng.random_range(0..Level::ALL.len())];
        for name in assert_agrees(&case, if seed % 2 == 0 { Level::default() } else { any }) {
            *anomalies.entry(name).or_default() += 1;
        }
    }
    println!("{anomalies:?}");
    assert!(anomalies.len() >= 10, "the histories are too uniform: {anomalies:?}");
}

/// These need thousands of decisions, far more than brute force can confirm. The replay does.
#[test]
fn long_register_histories_of_a_correct_database_hold() {
    for seed in 0..setting("WHITEWATER_RANDOM", 600) / 200 {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let mut case = Case { is_register: vec![true; 8], txns: workload(rng, 1500, 10, 8) };
        execute(&mut case, Mistakes::default(), rng);
        let text = case.text(|_| true);
        for level in [Level::StrictSerializable, Level::Serializable, Level::SnapshotIsolation] {
            assert_eq!(check_text(&text, level).state, CheckState::Holds, "seed {seed}, {level}");
        }
    }
}

/// The timestamps say nothing about the order here, so the search has to revise many decisions. A
/// jump that skips too much would give a false violation.
#[test]
fn serial_register_histories_in_a_random_order_hold() {
    for seed in 0..setting("WHITEWATER_RANDOM", 600) / 10 {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let (count, keys) = (rng.random_range(10..40), rng.random_range(2..6));
        let mut case = Case { is_register: vec![true; keys], txns: workload(rng, count, 5, keys) };
        execute(&mut case, Mistakes { time: 1.0, ..Mistakes::default() }, rng);
        let text = case.text(|_| true);
        for level in [Level::Serializable, Level::SnapshotIsolation] {
            assert_eq!(check_text(&text, level).state, CheckState::Holds, "seed {seed}, {level}");
        }
    }
}
