//! Summarizes the beginning of a history that is not linearizable, so that a witness can leave it
//! out.
//!
//! The breadth-first search knows every configuration after each return. A [`Cut`] records what they
//! have in common.

use std::collections::VecDeque;

use super::budget::{Budget, Meter};
use super::just_in_time::JustInTime;
use super::walk::{self, Config, Event, Multisets, SLOTS};
use crate::linear::machine::{Machine, Problem};

/// The most cuts to keep before the violation, besides the one at the very beginning.
const CUTS_MAX: usize = 32;

/// What all valid orders of the calls up to a return have in common.
#[derive(Clone, Debug, Default)]
pub(crate) struct Cut {
    /// The position of the return, or 0 for the beginning of the history.
    pub(crate) position: u32,
    /// The states that the orders lead to.
    pub(crate) states: Vec<u32>,
    /// The open calls that every order includes.
    pub(crate) linearized: Vec<u32>,
    /// The open calls that only some orders include.
    pub(crate) maybe_linearized: Vec<u32>,
    /// For operations of unknown outcome, how many calls every order uses at least.
    pub(crate) spent: Vec<(u32, u32)>,
}

#[derive(Debug)]
pub(crate) struct Cuts {
    /// The beginning, and the last cuts after which the states changed, oldest first.
    pub(crate) cuts: Vec<Cut>,
    /// The first call whose return no order survives. `None` if the history is linearizable.
    pub(crate) failed: Option<u32>,
}

/// Returns the cuts, and the machine that gives their state numbers a meaning. `None` if the budget
/// runs out or too many calls are open at once. The machine must have no blind writes.
pub(crate) fn cuts<M: Machine>(problem: &Problem<M>, budget: &Budget) -> Option<(Cuts, M)> {
    let events = walk::events(&problem.machine, &problem.steps)?;
    let mut search = JustInTime::new(problem.machine.clone(), &events, false);
    let mut meter = Meter::new(budget);
    meter.begin_round(u64::MAX);
    let mut open = [0; SLOTS];
    let beginning = cut(0, search.frontier(), &open);
    let (mut last, mut kept, mut failed) = (beginning.clone(), VecDeque::new(), None);
    for (&event, point) in events.iter().zip(walk::points(&problem.steps)) {
        let is_alive = search.advance(event, &mut meter).ok()?;
        match event {
            Event::Invoke { slot, .. } => open[usize::from(slot)] = point / 2,
            Event::Offer { .. } => {}
            Event::Return { call, .. } if !is_alive => {
                failed = Some(call);
                break;
            }
            Event::Return { call, .. } => {
                let next = cut(problem.steps[call as usize].returned, search.frontier(), &open);
                let has_changed = next.states != last.states;
                let before = std::mem::replace(&mut last, next);
                if has_changed && before.position > 0 {
                    kept.push_back(before);
                    kept.drain(..kept.len().saturating_sub(CUTS_MAX));
                }
            }
        }
    }
    kept.push_front(beginning);
    Some((Cuts { cuts: kept.into(), failed }, search.into_machine()))
}

/// Summarizes a frontier that is not empty. `open` has the call in each slot.
fn cut(position: u32, (configs, multisets): (&[Config], &Multisets), open: &[u32; SLOTS]) -> Cut {
    let mut states: Vec<u32> = configs.iter().map(|config| config.state).collect();
    states.sort_unstable();
    states.dedup();
    let placed = || configs.iter().map(|config| config.used | config.covered);
    let (in_all, in_any) = (placed().fold(!0, |a, b| a & b), placed().fold(0, |a, b| a | b));
    let calls = |mask| walk::slots(mask).map(|slot| open[usize::from(slot)]).collect();
    let least = |&(operation, _): &(u32, u32)| {
        let counts = configs.iter().map(|config| multisets.count(config.spent, operation));
        (operation, counts.min().unwrap_or(0))
    };
    Cut {
        position,
        states,
        linearized: calls(in_all),
        maybe_linearized: calls(in_any & !in_all),
        spent: multisets.members(configs[0].spent).iter().map(least).collect(),
    }
}
