//! The general search, for keys that no direct algorithm decides.
//!
//! Checking linearizability is NP-complete, and every search strategy is slower than another by
//! orders of magnitude on some histories. Three strategies therefore take turns in growing rounds,
//! and the first answer wins. The total cost is a small multiple of the best strategy's cost.
//!
//! - [`just_in_time`], breadth first, is fastest on violations and uses the least memory.
//! - [`just_in_time`], depth first, is fastest if a valid order exists among many configurations.
//! - [`wgl`] is Wing and Gong's search. It is the only one that handles more than 64 concurrent
//!   calls, such as clients waiting for a lock.

pub(super) mod budget;
mod cuts;
mod fingerprint;
pub(crate) mod headroom;
mod just_in_time;
mod walk;
mod wgl;

use super::machine::{Machine, Problem};
use crate::history::NEVER;
#[cfg(test)]
pub(crate) use budget::CountingClock;
use budget::Search;
pub(crate) use budget::{Budget, Halt, Meter, vector_bytes};
pub(crate) use cuts::{Cut, cuts};
use just_in_time::JustInTime;
use wgl::Wgl;

/// The steps in the first round. This is enough for most keys with a few hundred operations.
const ROUND_STEPS: u64 = 1024;

/// Each round has this many times the steps of the previous one.
const ROUND_GROWTH: u64 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Strategy {
    Frontier,
    Depth,
    Wgl,
}

impl Strategy {
    /// All strategies, in the order in which they take turns.
    pub(crate) const ALL: [Strategy; 3] = [Strategy::Frontier, Strategy::Depth, Strategy::Wgl];

    /// How many steps of this strategy cost about as much as one just-in-time step. A just-in-time
    /// step expands a whole configuration, while a Wing and Gong step looks at a single call.
    fn steps_per_turn(self) -> u64 {
        match self {
            Strategy::Wgl => 24,
            Strategy::Frontier | Strategy::Depth => 1,
        }
    }

    pub(crate) fn word(self) -> &'static str {
        match self {
            Strategy::Frontier => "search-frontier",
            Strategy::Depth => "search-depth",
            Strategy::Wgl => "search-wgl",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SearchResult {
    /// Whether a valid order exists, or `None` if the budget ran out.
    pub(crate) linearizable: Option<bool>,
    pub(crate) by: Option<Strategy>,
    /// If no valid order exists, the call whose return made that certain, if known.
    pub(crate) failed: Option<u32>,
    pub(crate) steps: u64,
    /// The largest number of completed calls that were linearized, and the total number of
    /// completed calls.
    pub(crate) reached: (usize, usize),
    /// If undecided, the limit that stopped the last search.
    pub(crate) halt: Halt,
}

pub(crate) fn search<M: Machine>(problem: &Problem<M>, budget: &Budget) -> SearchResult {
    search_by(&Strategy::ALL, problem, budget)
}

pub(crate) fn search_by<M: Machine>(
    kinds: &[Strategy],
    problem: &Problem<M>,
    budget: &Budget,
) -> SearchResult {
    let events = walk::events(&problem.machine, &problem.steps);
    let can_run = |kind: &&Strategy| **kind == Strategy::Wgl || events.is_some();
    let runner = |kind: &Strategy| Runner { kind: *kind, search: None, meter: Meter::new(budget) };
    let mut runners: Vec<Runner<'_>> = kinds.iter().filter(can_run).map(runner).collect();
    let returning = problem.steps.iter().filter(|step| step.returned != NEVER).count();
    let mut found = SearchResult {
        linearizable: None,
        by: None,
        failed: None,
        steps: 0,
        reached: (0, returning),
        halt: Halt::Round,
    };
    let (mut round, mut total) = (ROUND_STEPS, 0);
    while total < budget.steps_max && !runners.is_empty() {
        let mut next = 0;
        while let Some(Runner { kind, search, meter }) = runners.get_mut(next) {
            let search = search.get_or_insert_with(|| {
                let machine = problem.machine.clone();
                match (&events, *kind) {
                    (Some(events), Strategy::Frontier | Strategy::Depth) => {
                        Box::new(JustInTime::new(machine, events, *kind == Strategy::Depth))
                    }
                    _ => Box::new(Wgl::new(machine, &problem.steps)),
                }
            });
            meter.begin_round(round.saturating_mul(kind.steps_per_turn()));
            let answer = search.run(meter);
            found.steps += std::mem::take(&mut meter.steps);
            found.reached.0 = search.reached().max(found.reached.0);
            match answer {
                Ok(linearizable) => {
                    let failed = search.failed().filter(|_| !linearizable);
                    let linearizable = Some(linearizable);
                    return SearchResult { linearizable, by: Some(*kind), failed, ..found };
                }
                Err(Halt::Round) => next += 1,
                // Dropping this search frees its memory for the others.
                Err(halt @ (Halt::Memory | Halt::SystemMemory)) => {
                    found.halt = halt;
                    runners.remove(next);
                }
                Err(Halt::Time) => return SearchResult { halt: Halt::Time, ..found },
            }
        }
        total += round;
        round = round.saturating_mul(ROUND_GROWTH);
    }
    if runners.is_empty() { found } else { SearchResult { halt: Halt::Round, ..found } }
}

struct Runner<'a> {
    kind: Strategy,
    /// Created on its first turn, because most keys are decided before that.
    search: Option<Box<dyn Search + 'a>>,
    meter: Meter<'a>,
}
