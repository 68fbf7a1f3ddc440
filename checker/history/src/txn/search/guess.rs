//! Guesses when each transaction committed. A wrong guess costs time, but never changes a verdict.

use super::springs::{Spring, relax};
use crate::history::Step;
use crate::linear::search::{Halt, Meter};
use crate::txn::dependencies::Dependencies;
use crate::txn::input::Write;

/// The memory for a tick and a bound in a solver, rounded up.
const BYTES_PER_TICK: usize = 144;

/// The memory for the springs of a read or a write, and for a point, rounded up.
const BYTES_PER_SPRING: usize = 96;
const BYTES_PER_POINT: usize = 160;

/// What a guess without a clock uses in addition to the reads.
#[derive(Clone, Copy, Debug)]
pub(super) enum Hint {
    /// Each client's transactions commit in their order, evenly spaced.
    Sessions,
    /// The numbers that are written to each key increase.
    Values,
    Nothing,
}

/// The assumption that a writer commits after the first `after` commits of a guess, and before
/// those that follow the one with the index `by`.
struct Bound {
    commit: u32,
    after: usize,
    by: Option<usize>,
}

pub(super) struct Guess {
    /// The commit nodes, in the guessed order.
    pub(super) commits: Vec<u32>,
    bounds: Vec<Bound>,
}

impl Guess {
    /// Transactions commit in the order of their completions.
    pub(super) fn from_clock(dependencies: &Dependencies<'_, '_>) -> Guess {
        Guess { commits: dependencies.commits().collect(), bounds: Vec::new() }
    }

    /// In addition, each writer commits between its invocation and its completion. Readers have no
    /// bounds, because their snapshots may be old.
    pub(super) fn from_intervals(dependencies: &Dependencies<'_, '_>) -> Guess {
        let (all, by_end) = (dependencies.all, &dependencies.by_end);
        let interval = |txn: u32| all.history.interval(all.operation(txn));
        let ends: Vec<u64> = by_end.iter().map(|&txn| interval(txn).1).collect();
        let bound = |&txn: &u32| Bound {
            commit: dependencies.commit(txn),
            after: ends.partition_point(|&end| end < interval(txn).0),
            by: all.is_ok(txn).then(|| ends.partition_point(|&end| end <= interval(txn).1) - 1),
        };
        let writers = by_end.iter().filter(|&&txn| !all.writes_of(txn).is_empty());
        Guess { bounds: writers.map(bound).collect(), ..Guess::from_clock(dependencies) }
    }

    /// All written numbers come from one counter, and a reader follows the latest one that it read.
    pub(super) fn from_counter(dependencies: &Dependencies<'_, '_>) -> Guess {
        let all = dependencies.all;
        let number = |step: &Step| all.history.values.integer(step.value);
        let mut txns = dependencies.by_end.clone();
        txns.sort_by_cached_key(|&txn| all.steps(txn).iter().filter_map(number).max());
        Guess::in_order(dependencies, txns)
    }

    fn in_order(dependencies: &Dependencies<'_, '_>, txns: Vec<u32>) -> Guess {
        let commits = txns.into_iter().map(|txn| dependencies.commit(txn)).collect();
        Guess { commits, bounds: Vec::new() }
    }

    /// Estimates the times without a clock. If a key has n writes, a read comes about 1/n of the
    /// history after the write that it shows.
    pub(super) fn from_reads(
        dependencies: &Dependencies<'_, '_>,
        hint: Hint,
        meter: &mut Meter<'_>,
    ) -> Result<Guess, Halt> {
        let (all, seen) = (dependencies.all, dependencies.seen);
        let steps = seen.reads.len() + all.writes.len();
        meter.hold(steps * BYTES_PER_SPRING + all.len() as usize * BYTES_PER_POINT)?;
        let writes = || all.writes.iter().filter(|it| seen.is_committed[it.at.txn as usize]);
        let mut counts = vec![0_u32; all.history.keys()];
        writes().for_each(|write| counts[write.key as usize] += 1);
        let mut springs = Vec::new();
        // An extra point stands for the writer of the initial versions.
        let origin = all.len();
        for read in &seen.reads {
            let from = all.creator(read.version).map_or(origin, |write| all.writer(write));
            let count = counts[all.step(read.at).key as usize];
            let spring = Spring { from, to: read.at.txn, length: 1.0 / f64::from(count) };
            springs.extend((count > 0).then_some(spring));
        }
        let mut txns = dependencies.by_end.clone();
        // Sequences of transactions, as the sequence, the rank in it, and the transaction.
        let mut ranked: Vec<(u64, i64, u32)> = match hint {
            Hint::Sessions => {
                txns.iter().map(|&txn| (all.operation(txn).process, 0, txn)).collect()
            }
            Hint::Values => {
                let number = |write: &Write| all.history.values.integer(all.step(write.at).value);
                writes().filter_map(|it| Some((it.key.into(), number(it)?, it.at.txn))).collect()
            }
            Hint::Nothing => Vec::new(),
        };
        ranked.sort_unstable();
        for sequence in ranked.chunk_by(|one, next| one.0 == next.0) {
            let length = 1.0 / sequence.len() as f64;
            let pairs = sequence.windows(2).filter(|pair| pair[0].2 != pair[1].2);
            springs.extend(pairs.map(|pair| Spring { from: pair[0].2, to: pair[1].2, length }));
        }
        let positions = relax(origin as usize + 1, &springs, meter)?;
        // The origin's group comes first.
        txns.sort_by(|&one, &other| {
            let (one, other) = (positions[one as usize], positions[other as usize]);
            other.0.cmp(&one.0).then(one.1.total_cmp(&other.1))
        });
        Ok(Guess::in_order(dependencies, txns))
    }

    pub(super) fn bounds_bytes(&self) -> usize {
        if self.bounds.is_empty() { 0 } else { self.commits.len() * BYTES_PER_TICK }
    }

    /// Adds a tick after each commit of the guess, and returns the edges for the bounds. A bound
    /// that the labels contradict is widened.
    pub(super) fn add_ticks(&self, labels: &mut Vec<i64>) -> Vec<(u32, u32)> {
        if self.bounds.is_empty() {
            return Vec::new();
        }
        let (first, mut latest) = (labels.len(), 0);
        for &commit in &self.commits {
            latest = labels[commit as usize].max(latest) + 1;
            labels.push(latest);
        }
        let tick = |index: usize| (first + index) as u32;
        let mut edges: Vec<_> =
            (1..self.commits.len()).map(|it| (tick(it - 1), tick(it))).collect();
        for &Bound { commit, after, by } in &self.bounds {
            let ticks = &labels[first..first + after];
            let after = ticks.partition_point(|&label| label < labels[commit as usize]);
            edges.extend(after.checked_sub(1).map(|index| (tick(index), commit)));
            edges.extend(by.map(|index| (commit, tick(index))));
        }
        edges
    }
}
