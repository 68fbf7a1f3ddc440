//! Gives faults that have only a time their place in a program. Released plans have such faults, and so does `at TIME in-turn`.
//!
//! Each begins at its time, but waits for the faults that should have ended by then. The tree says that without any estimate.

use std::collections::BTreeSet;
use std::ops::Range;

use whitewater_history::internal::SharedSort;

use super::tree::{Block, Sequence};
use super::{Statement, Step};

/// Adds a step for each of `faults` that `is_timed`. Their ids must differ from all others.
pub fn place_in_turn(
    faults: &mut [Statement],
    program: &mut Vec<Step>,
    is_timed: impl Fn(&Statement) -> bool,
) {
    let mut blocks = Block::all(faults.iter().filter(|it| !is_timed(it)), program);
    let is_scheduled = |it: &&Block| it.is_sequence() && !it.is_first_start();
    let end_ms = |it: &Block| it.faults.iter().map(Statement::end_ms).max().unwrap_or(0);
    let taken =
        Vec::from_iter(blocks.iter().filter(is_scheduled).map(|it| it.start_ms()..end_ms(it)));
    let mut timed = Vec::from_iter(faults.iter_mut().filter(|it| is_timed(it)));
    assert_eq!(BTreeSet::from_iter(timed.iter().map(|it| it.id)).len(), timed.len());
    timed.order_by_key(|it| it.at_ms);
    let (beside, mut rest): (Vec<_>, Vec<_>) = timed.into_iter().partition(|it| {
        let own = span_ms(it);
        taken.iter().any(|other| other.start < own.end && own.start < other.end)
    });
    let mut free_ms = None;
    while let Some(first) = rest.first() {
        let (start_ms, mut end_ms) = (first.at_ms, span_ms(first).end);
        let overlaps = |it: &&&mut Statement| {
            let overlaps = it.at_ms < end_ms;
            end_ms = if overlaps { end_ms.max(span_ms(it).end) } else { end_ms };
            overlaps
        };
        let count = rest.iter().take_while(overlaps).count();
        // Most of the gap makes up for a slow restart. A quarter stays, so that clients can see the cluster in between.
        let lead_ms = free_ms.replace(end_ms).map_or(0, |free_ms| (start_ms - free_ms) / 4);
        let block = overlapping(rest.drain(..count), start_ms - lead_ms);
        let is_later = |it: &Block| !it.is_sequence() || it.start_ms() > start_ms;
        blocks.insert(blocks.iter().position(is_later).unwrap_or(blocks.len()), block);
    }
    *program = blocks.into_iter().map(|it| it.step).collect();
    let at = |it: &&mut Statement| Step::At {
        at_ms: it.at_ms,
        steps: vec![Step::Meanwhile(vec![Step::Do(it.id)])],
    };
    match program.last_mut() {
        _ if beside.is_empty() => {}
        Some(Step::Parallel(steps)) => steps.extend(beside.iter().map(at)),
        _ => program.push(Step::Parallel(beside.iter().map(at).collect())),
    }
}

/// From its time to its latest planned end.
fn span_ms(fault: &Statement) -> Range<u64> {
    let waits_ms = fault.trigger.map_or(0, |it| it.within_ms.saturating_add(it.after_ms));
    fault.at_ms..fault.end_ms().saturating_add(waits_ms)
}

/// A sequence that begins at `start_ms`, with as many branches as it takes for these faults to overlap as planned.
fn overlapping<'a>(group: impl Iterator<Item = &'a mut Statement>, start_ms: u64) -> Block {
    // Each branch has its planned end, unless that depends on an event.
    let (mut branches, mut faults) = (Vec::<(Option<u64>, Vec<Step>)>::new(), Vec::new());
    for fault in group {
        let is_free = |at: &usize| branches[*at].0.is_some_and(|it| it <= fault.at_ms);
        let at = (0..branches.len()).filter(is_free).max_by_key(|at| branches[*at].0);
        let at = at.unwrap_or_else(|| {
            branches.push((Some(start_ms), Vec::new()));
            branches.len() - 1
        });
        let (end_ms, steps) = &mut branches[at];
        fault.after_ms = fault.at_ms - end_ms.expect("the branch is free");
        *end_ms = fault.trigger.is_none().then(|| fault.at_ms + fault.duration_ms);
        steps.push(Step::Do(fault.id));
        faults.push(fault.clone());
    }
    let steps = match &mut branches[..] {
        [(_, only)] => std::mem::take(only),
        _ => vec![Step::Parallel(branches.into_iter().map(|it| Step::in_series(it.1)).collect())],
    };
    Block { step: Step::Sequence(Sequence { at_once: true, steps, ..Sequence::default() }), faults }
}
