//! Finds a minimal set of transactions that violates a level on its own.
//!
//! The set starts with the shortest cycle, or the cycles of a search, and the reads that prove their
//! edges. It grows until it fails when checked alone, and then shrinks until every transaction is
//! needed. The finding is derived from that set, so checking the witness file gives the same finding.

use std::collections::BTreeSet;
use std::time::Instant;

use super::decide::{Decider, Decision, Link, Violation};
use super::dependencies::Cause;
use super::explain;
use super::input::{Refusal, Transactions};
use super::level::Level;
use crate::analysis::Finding;
use crate::history::{History, Step};
use crate::linear::search::{Budget, Halt, Meter};
use crate::linear::witness::delta_debug;

/// A conflict with at most this many transactions is explained without looking for a smaller one.
const SMALL_CONFLICT: usize = 8;

/// Explains a violation that is not a direct anomaly. `shrinking` limits the search for a minimal
/// set, and `budget` limits everything else.
pub(super) fn finding(
    whole: &Decider<'_>,
    level: Level,
    violation: &Violation,
    [shrinking, budget]: [&Budget; 2],
) -> Result<Finding, Halt> {
    let meter = &mut Meter::new(budget);
    let seeds = match violation {
        Violation::Conflict(txns) => smaller_conflict(whole, level, txns, shrinking),
        _ => with_evidence(whole, level, &whole.cycle(level, meter)?, meter)?,
    };
    let context = with_context(whole, level, &seeds, meter)?;
    let history = whole.all.history;
    let fails = |operations: &[u32], budget| violation_in(history, operations, level, budget);
    let (kept, mut found) =
        grow(&whole.all, [seeds, context], |operations| fails(operations, budget))?;
    delta_debug(kept, shrinking, |rest, _| {
        found = fails(&rest, shrinking).ok()??;
        Some(rest)
    });
    Ok(match found {
        (part, Violation::Direct(found)) => explain::direct(&part.all, found.example, found.level),
        (part, _) => {
            let links = part.cycle(level, meter)?;
            explain::cycle(&part.all, part.observations(level, meter)?, &links, level)
        }
    })
}

/// The transactions of this conflict, or of a smaller one if that is found in half of the time.
fn smaller_conflict(whole: &Decider<'_>, level: Level, txns: &[u32], budget: &Budget) -> Vec<u32> {
    if txns.len() <= SMALL_CONFLICT {
        return txns.to_vec();
    }
    let now = Instant::now();
    let budget = budget.until(now + budget.deadline.saturating_duration_since(now) / 2);
    let other = whole.other_conflict(level, &mut Meter::new(&budget)).ok().flatten();
    other.filter(|other| other.len() < txns.len()).unwrap_or_else(|| txns.to_vec())
}

/// Checks some transactions without the others.
pub(super) fn violation_in<'h>(
    history: &'h History,
    operations: &[u32],
    level: Level,
    budget: &Budget,
) -> Result<Option<(Decider<'h>, Violation)>, Halt> {
    let meter = &mut Meter::new(budget);
    let part = match Transactions::new(history, operations.to_vec(), true, meter) {
        Ok(part) => Decider::new(part, meter)?,
        Err(Refusal::Halted(halt)) => return Err(halt),
        Err(Refusal::Invalid(_, error)) => unreachable!("the whole history is valid: {error}"),
    };
    Ok(match part.decide(level, meter, || budget.clone())? {
        Decision::Violated(violation) => Some((part, violation)),
        Decision::Order(_) => None,
    })
}

/// The transactions of a cycle, and the readers that show the order of their appends or that they
/// committed.
fn with_evidence(
    whole: &Decider<'_>,
    level: Level,
    links: &[Link],
    meter: &mut Meter<'_>,
) -> Result<Vec<u32>, Halt> {
    let seen = whole.observations(level, meter)?;
    let reader = |write: u32| seen.seen_by[write as usize].map(|read| read.txn);
    let mut needed = Vec::new();
    for link in links {
        needed.push(link.from);
        if !whole.all.is_ok(link.from) {
            needed.extend(whole.all.writes_of(link.from).find_map(reader));
        }
        match link.cause {
            Cause::Appended(first, second) => needed.extend(reader(second).or(reader(first))),
            // Without its writer, a read of a register says nothing.
            Cause::Missed(read, _) => needed.extend(source(&whole.all, whole.all.step(read))),
            _ => {}
        }
    }
    Ok(needed)
}

/// The transactions on some cycles, with all others that their edges may depend on: the
/// writers of the versions that they read, the chains that lead to those versions, and the readers
/// that show the order of their appends or that they committed.
pub(super) fn with_context(
    whole: &Decider<'_>,
    level: Level,
    on_cycles: &[u32],
    meter: &mut Meter<'_>,
) -> Result<Vec<u32>, Halt> {
    let (all, seen) = (&whole.all, whole.observations(level, meter)?);
    let mut needed: BTreeSet<u32> = on_cycles.iter().copied().collect();
    let mut steps: Vec<&Step> = needed.iter().flat_map(|&txn| all.steps(txn)).collect();
    let mut followed = BTreeSet::new();
    while let Some(step) = steps.pop() {
        meter.work(1)?;
        if let Some(writer) = source(all, step).filter(|&it| followed.insert((it, step.key))) {
            needed.insert(writer);
            steps.extend(all.steps(writer).iter().filter(|it| it.key == step.key));
        }
    }
    let is_shown =
        |&write: &u32| !all.is_register(all.write(write).key) || !all.is_ok(all.writer(write));
    let writes = needed.iter().flat_map(|&txn| all.writes_of(txn)).filter(is_shown);
    let readers = writes.filter_map(|write| seen.seen_by[write as usize]).map(|read| read.txn);
    Ok(readers.chain(needed.iter().copied()).collect())
}

/// The transaction that wrote the value that a step read from a register.
fn source(all: &Transactions<'_>, step: &Step) -> Option<u32> {
    let value = all.is_register(step.key).then(|| all.history.register_value(step))?;
    all.find(step.key, value).map(|write| all.writer(write))
}

/// Tries `first`, and then `seeds` with more and more neighbours and the writers of the registers
/// that they read, until `check` finds a violation. Returns their indices in the history, and that
/// violation.
fn grow<T>(
    all: &Transactions<'_>,
    [first, mut seeds]: [Vec<u32>; 2],
    check: impl Fn(&[u32]) -> Result<Option<T>, Halt>,
) -> Result<(Vec<u32>, T), Halt> {
    let first = BTreeSet::from_iter(first).into_iter().map(|txn| all.operations[txn as usize]);
    let operations: Vec<u32> = first.collect();
    if let Some(found) = check(&operations)? {
        return Ok((operations, found));
    }
    seeds.sort_unstable();
    let mut radius: u32 = 0;
    loop {
        let (mut chosen, mut end) = (Vec::new(), 0);
        for &seed in &seeds {
            let start = seed.saturating_sub(radius).max(end);
            end = seed.saturating_add(radius).saturating_add(1).min(all.len());
            chosen.extend(start..end);
        }
        if radius > 0 {
            let steps = chosen.iter().flat_map(|&txn| all.steps(txn));
            let sources: Vec<u32> = steps.filter_map(|step| source(all, step)).collect();
            chosen.extend(sources);
            chosen.sort_unstable();
            chosen.dedup();
        }
        let operations: Vec<u32> = chosen.iter().map(|&txn| all.operations[txn as usize]).collect();
        if let Some(found) = check(&operations)? {
            return Ok((operations, found));
        }
        assert!(radius < all.len(), "the whole history violates the level");
        radius = radius.saturating_mul(4).max(4);
    }
}
