//! Connects counters to the code that shrinks, confirms and draws a witness.

use std::sync::Arc;

use super::explain::Explainer;
use super::partial::{Additions, Omitted, PartialCounter};
use super::timeline::{Call, initial_sum, is_in_range};
use crate::history::{History, NEVER};
use crate::linear::machine::{Interned, Problem};
use crate::linear::search::{Budget, search};
use crate::linear::witness::{Case, Explanation, Object};
use crate::sorting::SharedSort;

/// If a violation depends on no more additions than this, its witness shows them all.
const SHOWN_ADDITIONS_MAX: usize = 12;

/// If a witness comes after more acknowledged additions than this, its file has their total as the initial sum.
const FILE_ADDITIONS_MAX: usize = 10_000;

/// How many additions before the witness stay in such a file, because the explanation may name one of them.
const FILE_ADDITIONS_KEPT: usize = 16;

pub(crate) struct CounterObject<'a> {
    history: &'a History,
    /// All operations of the key.
    all: &'a [u32],
    initial: i64,
    additions: Arc<Additions>,
    /// Subsets that depend on at most this many additions must contain them all.
    pub(super) shown_max: usize,
}

impl<'a> CounterObject<'a> {
    pub(crate) fn new(history: &'a History, all: &'a [u32]) -> Self {
        let additions = Additions::new(all.iter().filter_map(|&index| Call::new(history, index)));
        let initial = initial_sum(history, all);
        // Totals that may have overflowed cannot stand in for additions.
        let can_omit = is_in_range(initial, additions.invoked_before(NEVER));
        let shown_max = if can_omit { SHOWN_ADDITIONS_MAX } else { usize::MAX };
        CounterObject { history, all, initial, additions: Arc::new(additions), shown_max }
    }

    fn calls(&self, operations: &[u32]) -> impl Iterator<Item = Call> + Clone {
        operations.iter().filter_map(|&index| Call::new(self.history, index))
    }

    /// The additions of the key that can affect an observation among `operations`.
    fn relevant_additions(&self, operations: &[u32]) -> &[Call] {
        let observations = self.calls(operations).filter(Call::is_observation);
        self.additions.invoked_before(observations.map(|call| call.completed).max().unwrap_or(0))
    }

    fn omits_addition(&self, operations: &[u32]) -> bool {
        let relevant = self.relevant_additions(operations);
        relevant.len() > operations.len()
            || relevant.iter().any(|call| operations.binary_search(&call.index).is_err())
    }

    /// The problem of `operations`, and of one more call that is not an addition of the key.
    fn problem_with(
        &self,
        operations: &[u32],
        extra: Option<Call>,
    ) -> Problem<Interned<PartialCounter>> {
        let omitted =
            (self.shown_max != usize::MAX && self.omits_addition(operations)).then(|| {
                Arc::new(Omitted {
                    all: self.additions.clone(),
                    kept: Additions::new(self.calls(operations)),
                })
            });
        let model = PartialCounter { initial: self.initial, omitted };
        let numbered =
            |call: Call| ((call.index, call.invoked, call.completed), model.operation(call));
        let mut calls: Vec<_> = self.calls(operations).chain(extra).map(numbered).collect();
        calls.order_by_key(|((index, ..), _)| *index);
        Problem::new(calls, |operations| Interned::new(model, operations))
    }

    /// The acknowledged additions that a witness's file replaces with their total.
    fn folded_additions(&self, proof: &[u32]) -> Vec<Call> {
        let start = self.calls(proof).map(|call| call.invoked).min().unwrap_or(0);
        let earlier =
            self.additions.invoked_before(start).iter().filter(|call| call.completed < start);
        let mut folded: Vec<Call> = earlier.copied().collect();
        if folded.len() <= FILE_ADDITIONS_MAX || self.shown_max == usize::MAX {
            return Vec::new();
        }
        let count = folded.len() - FILE_ADDITIONS_KEPT;
        folded.select_nth_unstable_by_key(count, |call| call.completed);
        folded.truncate(count);
        folded
    }

    /// The initial sum of the file of a witness, if it differs from the key's.
    pub(super) fn file_initial(&self, proof: &[u32]) -> Option<i64> {
        let folded = self.folded_additions(proof);
        (!folded.is_empty())
            .then(|| folded.iter().fold(self.initial, |sum, call| sum + call.amount))
    }
}

impl Object for CounterObject<'_> {
    type Machine = Interned<PartialCounter>;

    fn problem(&self, operations: &[u32]) -> Problem<Self::Machine> {
        self.problem_with(operations, None)
    }

    fn words(&self, machine: &Self::Machine, state: u32) -> String {
        machine.state(state).map_or_else(String::new, ToString::to_string)
    }

    /// Any subset is sound, because [`PartialCounter`] accounts for omitted additions. A short history keeps its
    /// additions all the same, since they are easier to read than their totals.
    fn close(&self, operations: &[u32]) -> Option<Vec<u32>> {
        let is_short = self.relevant_additions(operations).len() <= self.shown_max;
        (!is_short || !self.omits_addition(operations)).then(|| operations.to_vec())
    }

    fn complete(&self, operations: &[u32]) -> Vec<u32> {
        let mut complete = operations.to_vec();
        if self.history.has_open_ties {
            // With equal timestamps, only the order within a process may show that an addition came first.
            for &index in operations {
                let (before, after) = self.all.split_at(self.all.partition_point(|&it| it < index));
                let is_own = |it: &&u32| self.history[**it].process == self.history[index].process;
                complete.extend(
                    before.iter().rfind(is_own).into_iter().chain(after[1..].iter().find(is_own)),
                );
            }
        }
        // An add-and-get is an observation too, and may make further additions relevant.
        loop {
            complete.sort_unstable();
            complete.dedup();
            if self.close(&complete).is_some() {
                return complete;
            }
            let relevant = self.relevant_additions(&complete);
            complete.extend(relevant.iter().map(|call| call.index));
        }
    }

    fn is_start_known(&self, operations: &[u32]) -> bool {
        !self.omits_addition(operations)
    }

    fn read_with(&self, operations: &[u32]) -> Vec<u32> {
        let last_folded = self.folded_additions(operations).iter().map(|call| call.completed).max();
        let relevant = self.relevant_additions(operations).iter();
        relevant.filter(|call| Some(call.completed) > last_folded).map(|call| call.index).collect()
    }

    fn explain(&self, case: &Case<'_>) -> Explanation {
        let has_order_with = |extra: Call, budget: &Budget| {
            search(&self.problem_with(case.operations, Some(extra)), budget).linearizable
                == Some(true)
        };
        let additions = (self.shown_max != usize::MAX).then_some(&*self.additions);
        Explainer { case, initial: self.initial, additions }.explain(&has_order_with)
    }
}
