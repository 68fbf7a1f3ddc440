//! Separates the overlapping spans of an order, from the earliest to the latest.
//!
//! Most spans are in a valid order from the start, and cost nothing. For two that overlap, the
//! solver chooses which comes first, and adds the edges. From a cycle it learns a clause.
//!
//! The bounds of the guess keep a wrong choice from moving transactions far, so it fails soon and
//! nearby. They are only assumptions: if a refutation uses some, those are dropped and the search
//! continues. Only a refutation without bounds shows that there is no order.

use super::clauses::Clauses;
use super::guess::Guess;
use super::order::Order;
use super::overlaps::Overlaps;
use super::polygraph::{Choice, Polygraph};
use super::prune::Pruner;
use crate::linear::search::{Halt, Meter};

pub(super) enum Answer {
    /// The labels of an order in which no spans overlap.
    Labels(Vec<i64>),
    /// Every way to make the choices closes one of these cycles.
    Cycles(Vec<Vec<u32>>),
}

/// Returns `None` if there is no answer after visiting `work_max` nodes, spans and clauses. `labels`
/// comes from [`Pruner::labels`].
pub(super) fn solve(
    pruner: &Pruner<'_>,
    guess: &Guess,
    labels: Vec<i64>,
    work_max: u64,
    meter: &mut Meter<'_>,
) -> Result<Option<Answer>, Halt> {
    let polygraph = pruner.polygraph;
    let mut overlaps = Overlaps::new(polygraph, &labels);
    if overlaps.first(&labels).is_none() {
        return Ok(Some(Answer::Labels(labels)));
    }
    let fixed_bytes = pruner.bytes() + guess.bounds_bytes();
    meter.hold(fixed_bytes)?;
    let (mut order, mut clauses) = (Order::new(pruner, guess, labels), Clauses::default());
    let mut work = 0;
    while work + order.work + clauses.work < work_max {
        meter.work(1)?;
        meter.hold(fixed_bytes + clauses.bytes() + order.added_bytes())?;
        work += 1;
        if let Some(literal) = clauses.next() {
            let Some(conflict) = apply(polygraph, literal, &mut order, &mut clauses, meter)? else {
                continue;
            };
            if clauses.learn(conflict) {
                order.remove_while(|literal| !clauses.is_returned(literal));
                continue;
            }
            work += clauses.work;
            // The clauses may depend on bounds that are dropped now, so they are forgotten.
            let cycles = std::mem::take(&mut clauses).into_cycles(conflict);
            if cycles.iter().map(|cycle| order.drop_bounds(cycle)).sum::<usize>() == 0 {
                return Ok(Some(Answer::Cycles(cycles)));
            }
            order.remove_while(|_| true);
        }
        for node in order.moved.drain(..).filter(|&node| (node as usize) < polygraph.nodes()) {
            let spans = overlaps.update(node, &order.labels);
            meter.work(spans)?;
            work += spans as u64;
        }
        match overlaps.first(&order.labels) {
            Some(choice) => clauses.decide(closer(polygraph, choice, &order.labels)),
            None => return Ok(Some(Answer::Labels(order.labels))),
        }
    }
    Ok(None)
}

/// Of a choice and its opposite, the one for which the spans have to move less.
fn closer(polygraph: &Polygraph<'_>, choice: Choice, labels: &[i64]) -> Choice {
    let distance = |choice: &Choice| {
        let (earlier, later) = (polygraph.span(choice.earlier), polygraph.span(choice.later));
        labels[earlier.end as usize] - labels[later.commit as usize]
    };
    std::cmp::min_by_key(choice, choice.reversed(), distance)
}

/// Adds the edges of a true literal, and assigns what it implies. Returns a false clause, if any.
fn apply(
    polygraph: &Polygraph<'_>,
    literal: u32,
    order: &mut Order,
    clauses: &mut Clauses,
    meter: &mut Meter<'_>,
) -> Result<Option<u32>, Halt> {
    if let Some(conflict) = clauses.propagate(literal) {
        return Ok(Some(conflict));
    }
    for edge in polygraph.edges(clauses.choice(literal)) {
        if let Some(mut cycle) = order.add(edge, literal, meter)? {
            cycle.tags.push(literal);
            return Ok(Some(clauses.forbid(cycle.tags, cycle.nodes)));
        }
    }
    Ok(None)
}
