//! Compares the checks with brute force on small random histories, and checks every witness again.

mod examples;
mod files;
mod leases;
mod watches;

use std::collections::BTreeSet;

use rand::{RngExt, SeedableRng};

use super::exhibit::{Exhibit, witness_file};
use super::*;
use crate::recording::coordination::Start;

struct Random(chacha20::ChaCha8Rng);

impl Random {
    fn new(seed: u64) -> Self {
        Self(SeedableRng::seed_from_u64(seed))
    }

    fn below(&mut self, end: u64) -> u64 {
        self.0.random_range(0..end)
    }
}

const SECOND: u64 = 1_000_000_000;

fn at(second: u64, call: u64, entry: Entry) -> Record {
    Record { time_ns: second * SECOND, client: call as u32, ..Record::new(call, entry) }
}

fn sorted(mut records: Vec<Record>) -> Vec<Record> {
    records.insert(
        0,
        at(0, 0, Entry::Start(Start { watches: false, all_writes: true, ..Start::default() })),
    );
    records.sort_by_key(|it| it.time_ns);
    records
}

fn violations(records: &[Record], circumstances: &Circumstances) -> Vec<Finding> {
    let checks = assess("test", records, circumstances, Duration::MAX).unwrap().into_iter();
    checks.flat_map(|it| it.findings).filter(Problem::is_violation).map(|it| it.finding).collect()
}

/// The anomalies of a history. Each witness must show its anomaly alone.
fn anomalies(records: &[Record], circumstances: &Circumstances) -> BTreeSet<String> {
    let found = violations(records, circumstances);
    for finding in &found {
        let alone: Vec<Record> = witness_file(finding)
            .unwrap()
            .lines()
            .map(|it| serde_json::from_str(it).unwrap())
            .collect();
        assert!(
            violations(&alone, &Circumstances::default())
                .iter()
                .any(|it| it.anomaly == finding.anomaly),
            "{finding:#?}\n{}",
            shown(records)
        );
        assert!(Exhibit::of(finding, &[]).is_some());
    }
    found.into_iter().map(|it| it.anomaly).collect()
}

fn shown(records: &[Record]) -> String {
    records.iter().map(|it| file::to_line(it) + "\n").collect()
}

/// Whether `accepts` holds for some way to take one item of each list.
fn any_combination<T: Copy>(
    choices: &[Vec<T>],
    chosen: &mut Vec<T>,
    accepts: &impl Fn(&[T]) -> bool,
) -> bool {
    let Some(own) = choices.get(chosen.len()) else { return accepts(chosen) };
    own.iter().any(|choice| {
        chosen.push(*choice);
        let is_accepted = any_combination(choices, chosen, accepts);
        chosen.pop();
        is_accepted
    })
}
