//! Searches for an order of the writes that no read has ordered. The problem is NP-complete.
//!
//! | Module | Job |
//! |---|---|
//! | `polygraph` | States the problem: the spans of each key must not overlap. |
//! | `guess`, `springs` | Guess the order of the commits, from the clock or from the reads. |
//! | `prune` | Finds the choices that are forced. |
//! | `solver` | Repairs a guess until it is a solution, or refutes all orders. |
//! | `order`, `overlaps`, `clauses` | The solver's data structures. |
//!
//! The solver gives the same verdict from every guess, with or without pruning, but its time varies
//! greatly. It first tries the clock alone, which is enough for most histories. After that, each
//! round prunes further, and gives every guess more work.

mod clauses;
mod guess;
mod order;
mod overlaps;
mod polygraph;
mod prune;
mod solver;
mod springs;
#[cfg(test)]
mod tests;

use super::dependencies::Dependencies;
use super::graph::Lists;
use crate::linear::search::{Halt, Meter};
use guess::{Guess, Hint};
use overlaps::Overlaps;
use polygraph::Polygraph;
use prune::Pruner;
use solver::{Answer, solve};

/// The solver's work for each span in its first attempt, without bounds, and in the attempts after
/// that. Small histories count as [`SPANS_MIN`] spans.
const FIRST_WORK_PER_SPAN: u64 = 8;
const WORK_PER_SPAN: u64 = 64;
const SPANS_MIN: usize = 2000;

/// The window and the most passes of the first round of pruning.
const WINDOW: usize = 4096;
const PASSES: usize = 16;

/// The factor by which the work and the window grow in each round.
const GROWTH: u64 = 4;

/// The result of a search that ran to its end.
pub(super) enum Found {
    /// A topological order of the nodes in which all chains are ordered.
    Order(Vec<u32>),
    /// There is no order. These transactions are on the cycles that show it.
    Conflict(Vec<u32>),
}

/// `order` is a topological order of the graph that is close to the order of the completions.
pub(super) fn search(
    dependencies: &Dependencies<'_, '_>,
    predecessors: &Lists,
    order: Vec<u32>,
    meter: &mut Meter<'_>,
) -> Result<Found, Halt> {
    let polygraph = Polygraph::new(dependencies, predecessors);
    let mut search = Search::new(dependencies, &polygraph);
    let answer = search.run(&order, meter)?;
    search.found(answer, order, meter)
}

/// The transactions of a conflict that pruning alone finds. Of several conflicts, that is the one with
/// the fewest steps of reasoning, whereas [`search`] finds the earliest one.
pub(super) fn plainest_conflict(
    dependencies: &Dependencies<'_, '_>,
    predecessors: &Lists,
    meter: &mut Meter<'_>,
) -> Result<Option<Vec<u32>>, Halt> {
    let polygraph = Polygraph::new(dependencies, predecessors);
    let mut search = Search::new(dependencies, &polygraph);
    match search.prune(&Guess::from_clock(dependencies), WINDOW, meter)? {
        Some(Answer::Cycles(cycles)) => search.conflict(cycles, meter).map(Some),
        _ => Ok(None),
    }
}

struct Search<'a> {
    dependencies: &'a Dependencies<'a, 'a>,
    pruner: Pruner<'a>,
}

impl<'a> Search<'a> {
    fn new(dependencies: &'a Dependencies<'a, 'a>, polygraph: &'a Polygraph<'a>) -> Self {
        Search { dependencies, pruner: Pruner { polygraph, forced: Vec::new() } }
    }

    fn run(&mut self, order: &[u32], meter: &mut Meter<'_>) -> Result<Answer, Halt> {
        let (dependencies, polygraph) = (self.dependencies, self.pruner.polygraph);
        let spans = polygraph.spans.len().max(SPANS_MIN) as u64;
        meter.work(polygraph.nodes())?;
        meter.hold(self.pruner.bytes())?;
        let (clock, labels) = (Guess::from_clock(dependencies), polygraph.labels(order));
        if let Some(answer) =
            solve(&self.pruner, &clock, labels, spans * FIRST_WORK_PER_SPAN, meter)?
        {
            return Ok(answer);
        }
        let (mut work, mut window) = (spans * WORK_PER_SPAN, WINDOW);
        let mut guesses = vec![Guess::from_intervals(dependencies)];
        if let Some(answer) = self.solve(&guesses[0], work, meter)? {
            return Ok(answer);
        }
        for hint in [Hint::Sessions, Hint::Values, Hint::Nothing] {
            guesses.push(Guess::from_reads(dependencies, hint, meter)?);
        }
        guesses.extend([Guess::from_counter(dependencies), clock]);
        let mut guesses = self.best_first(guesses, meter)?;
        loop {
            if let Some(answer) = self.prune(&guesses[0], window, meter)? {
                return Ok(answer);
            }
            guesses = self.best_first(guesses, meter)?;
            work = work.saturating_mul(GROWTH);
            window = window.saturating_mul(GROWTH as usize);
            for (rank, guess) in guesses.iter().enumerate() {
                if let Some(answer) = self.solve(guess, work >> rank, meter)? {
                    return Ok(answer);
                }
            }
        }
    }

    /// Sorts guesses by the number of overlaps that they start with.
    fn best_first(&self, guesses: Vec<Guess>, meter: &mut Meter<'_>) -> Result<Vec<Guess>, Halt> {
        let mut counted = Vec::new();
        for guess in guesses {
            let labels = self.pruner.labels(&guess, meter)?.ok();
            let count = labels.map(|it| Overlaps::new(self.pruner.polygraph, &it).count(&it));
            counted.push((count, guess));
        }
        counted.sort_by_key(|(count, _)| *count);
        Ok(counted.into_iter().map(|(_, guess)| guess).collect())
    }

    /// Returns an answer if the forced choices close a cycle.
    fn prune(
        &mut self,
        guess: &Guess,
        window: usize,
        meter: &mut Meter<'_>,
    ) -> Result<Option<Answer>, Halt> {
        for _ in 0..PASSES {
            match self.pruner.labels(guess, meter)? {
                Ok(labels) if self.pruner.pass(&labels, window, meter)? => {}
                Ok(_) => break,
                Err(cycle) => return Ok(Some(Answer::Cycles(vec![cycle]))),
            }
        }
        Ok(None)
    }

    fn solve(
        &self,
        guess: &Guess,
        work_max: u64,
        meter: &mut Meter<'_>,
    ) -> Result<Option<Answer>, Halt> {
        match self.pruner.labels(guess, meter)? {
            Ok(labels) => solve(&self.pruner, guess, labels, work_max, meter),
            Err(cycle) => Ok(Some(Answer::Cycles(vec![cycle]))),
        }
    }

    fn found(
        &self,
        answer: Answer,
        mut nodes: Vec<u32>,
        meter: &mut Meter<'_>,
    ) -> Result<Found, Halt> {
        match answer {
            Answer::Labels(labels) => {
                nodes.sort_by_key(|&node| labels[node as usize]);
                Ok(Found::Order(nodes))
            }
            Answer::Cycles(cycles) => self.conflict(cycles, meter).map(Found::Conflict),
        }
    }

    /// The transactions that some cycles depend on, in ascending order.
    fn conflict(&self, cycles: Vec<Vec<u32>>, meter: &mut Meter<'_>) -> Result<Vec<u32>, Halt> {
        let nodes = self.pruner.proof(cycles, meter)?.into_iter();
        let mut txns: Vec<u32> = nodes.filter_map(|it| self.dependencies.transaction(it)).collect();
        txns.sort_unstable();
        txns.dedup();
        Ok(txns)
    }
}
