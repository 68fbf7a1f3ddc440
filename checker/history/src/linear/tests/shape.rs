//! Enumerates all small histories up to symmetry.
//!
//! Histories that differ only in the following ways have the same verdict, so we test one from each
//! class.
//!
//! - **Real time.** Only the relation "returned before the other began" matters. Split the events
//!   into *turns*, each a run of invocations followed by a run of returns. Swapping events within a
//!   run does not change the relation, so an operation is described by the turns in which it begins
//!   and returns. Every turn has at least one invocation and one return, or it would merge with a
//!   neighbour. Operations that begin after the last return cannot affect any result and are left
//!   out.
//! - **Processes.** Process order is implied by real time, so it does not matter which process ran
//!   an operation, only that at most three are open at once. Owner-aware locks are the exception.
//!   They treat processes as values, and histories in which a process has two open operations are
//!   skipped.
//! - **Values.** All models except the counter only compare values for equality, so permuting the
//!   values changes nothing.
//! - **Equal intervals.** Operations with the same turns are interchangeable.
//!
//! A [`Shape`] is a sorted list of intervals. It is labelled with operations in every way that is
//! the smallest of its class.

use super::word::{Ending, Word};
use crate::object::ModelKind;

/// The return turn of an operation with an unknown outcome.
pub(super) const NEVER_RETURNS: u8 = u8::MAX;

/// The most operations that are open at once.
pub(super) const PROCESSES: usize = 3;

/// The turns in which each operation begins and returns, sorted.
pub(super) type Shape = Vec<(u8, u8)>;

/// The operation and outcome for each interval of a shape.
pub(super) type Labels = Vec<(Word, Ending)>;

/// Returns all shapes with this number of operations.
pub(super) fn shapes(operations: usize) -> Vec<Shape> {
    let mut all = Vec::new();
    for turns in 1..=operations as u8 {
        let returning = |begin: u8| (begin..turns).chain([NEVER_RETURNS]);
        let intervals: Vec<(u8, u8)> =
            (0..turns).flat_map(|begin| returning(begin).map(move |end| (begin, end))).collect();
        extend(&mut Vec::new(), &intervals, operations, &mut |shape| {
            if is_canonical(shape, turns) {
                all.push(shape.to_vec());
            }
        });
    }
    all
}

fn extend(
    shape: &mut Shape,
    intervals: &[(u8, u8)],
    operations: usize,
    see: &mut impl FnMut(&[(u8, u8)]),
) {
    if shape.len() == operations {
        see(shape);
        return;
    }
    for (position, &interval) in intervals.iter().enumerate() {
        shape.push(interval);
        extend(shape, &intervals[position..], operations, see);
        shape.pop();
    }
}

fn is_canonical(shape: &[(u8, u8)], turns: u8) -> bool {
    (0..turns).all(|turn| {
        let is_open = |&&(begin, end): &&(u8, u8)| begin <= turn && turn <= end;
        shape.iter().any(|&(begin, _)| begin == turn)
            && shape.iter().any(|&(_, end)| end == turn)
            && shape.iter().filter(is_open).count() <= PROCESSES
    })
}

pub(super) struct Choice {
    pub(super) model: ModelKind,
    /// The labels for operations that complete.
    pub(super) returning: Labels,
    /// The labels for operations with an unknown outcome.
    pub(super) never: Labels,
    /// The permutations of values.
    pub(super) renamings: Vec<Vec<u8>>,
}

impl Choice {
    /// Returns the possible labels for an interval.
    pub(super) fn at(&self, interval: (u8, u8)) -> &[(Word, Ending)] {
        if interval.1 == NEVER_RETURNS { &self.never } else { &self.returning }
    }

    /// Calls `see` with every completion of `labels` that is the smallest of its class.
    pub(super) fn each(
        &self,
        shape: &[(u8, u8)],
        labels: &mut Labels,
        see: &mut impl FnMut(&[(Word, Ending)]),
    ) {
        let position = labels.len();
        if position == shape.len() {
            if self.is_least(shape, labels) {
                see(labels);
            }
            return;
        }
        for &label in self.at(shape[position]) {
            // Equal intervals are interchangeable, so only try their labels in ascending order.
            if position > 0
                && shape[position] == shape[position - 1]
                && label < labels[position - 1]
            {
                continue;
            }
            labels.push(label);
            self.each(shape, labels, see);
            labels.pop();
        }
    }

    /// Applies a permutation of values to the labels.
    pub(super) fn renamed(&self, labels: &[(Word, Ending)], values: &[u8]) -> Labels {
        let renamed = |&(word, ending): &(Word, Ending)| (word.renamed(self.model, values), ending);
        labels.iter().map(renamed).collect()
    }

    fn is_least(&self, shape: &[(u8, u8)], labels: &[(Word, Ending)]) -> bool {
        self.renamings.iter().all(|values| {
            let mut renamed = self.renamed(labels, values);
            let mut start = 0;
            for run in shape.chunk_by(|one, other| one == other) {
                renamed[start..start + run.len()].sort_unstable();
                start += run.len();
            }
            labels <= renamed.as_slice()
        })
    }
}
