//! Reduces a violation of an arbitrary model to a few calls.
//!
//! Deleting a call can create a violation that was not there, so every reduction here only allows
//! more orders than before. If the result has no valid order, the whole key has none.
//!
//! - The history ends at the first return that no order survives. Calls that are still open there
//!   become optional.
//! - The calls before a cut are replaced by all states that they can lead to.
//! - Calls that changed no state become optional, if the violation remains.
//! - Optional calls that changed no state are then left out.

use super::adapter::{Failure, Object, States};
use super::model::Model;
use crate::history::NEVER;
use crate::linear::machine::Step;
use crate::linear::search::{Budget, Cut, cuts, search};
use crate::linear::witness::{delta_debug, tiny};

/// How many of the latest cuts with a violation are compared.
const CANDIDATES: usize = 4;

/// Consecutive calls of a key that have no valid order.
pub(super) struct Window<S> {
    /// The states that the calls before the window can lead to.
    pub(super) start: States<S>,
    /// How many completed calls `start` stands for.
    pub(super) earlier: usize,
    /// The calls with their indices, in order of invocation. An optional call never returns.
    pub(super) calls: Vec<(u32, Step)>,
    /// The index of the call that returns last, and that fits nowhere.
    pub(super) blocked: u32,
}

pub(super) enum Reduced<S> {
    Window(Window<S>),
    /// There was no time or memory to find a window.
    OutOfBudget,
    /// A second check found a valid order.
    Refuted,
}

/// Finds a small window of a key that is not linearizable, and has the independent checker confirm
/// it.
pub(super) fn smallest<M: Model>(
    object: &Object<'_, M>,
    budget: &Budget,
) -> Result<Reduced<M::State>, Failure> {
    let (found, _) = object.search(&object.initial(), &object.all(), |problem| {
        let (found, machine) = cuts(problem, budget)?;
        let start = |cut: &Cut| {
            let sets = cut.states.iter().filter_map(|&number| machine.state(number));
            States::new(sets.flat_map(States::iter).cloned())
        };
        let starts: Vec<_> = found.cuts.iter().map(start).collect();
        Some((found, starts))
    })?;
    let Some((found, starts)) = found else { return Ok(Reduced::OutOfBudget) };
    let Some(blocked) = found.failed else { return Ok(Reduced::Refuted) };
    let mut windows = Vec::new();
    for (cut, start) in found.cuts.iter().zip(starts).rev() {
        windows.extend(relaxed(object, after(object, cut, start, blocked), budget)?);
        if windows.len() == CANDIDATES || budget.is_over() {
            break;
        }
    }
    let Some(window) = windows.into_iter().min_by_key(size) else {
        return Ok(if budget.is_over() { Reduced::OutOfBudget } else { Reduced::Refuted });
    };
    // A window that is too large for the independent checker has been searched twice by now.
    let is_refuted = order(object, &window.start, &window.calls, budget)?.is_some();
    Ok(if is_refuted { Reduced::Refuted } else { Reduced::Window(window) })
}

/// How much a reader has to take in. Each further start state counts like two calls.
fn size<S: Clone + std::fmt::Debug + Eq + std::hash::Hash>(window: &Window<S>) -> usize {
    window.calls.len() + 2 * window.start.len()
}

/// The calls between a cut and the return of `blocked`.
fn after<M: Model>(
    object: &Object<'_, M>,
    cut: &Cut,
    start: States<M::State>,
    blocked: u32,
) -> Window<M::State> {
    let end = object.steps[blocked as usize].returned;
    let mut spent = cut.spent.clone();
    let (mut calls, mut earlier) = (Vec::new(), 0);
    for (index, step) in object.all().into_iter().filter(|(_, step)| step.invoked < end) {
        if step.returned <= cut.position || cut.linearized.contains(&index) {
            earlier += 1;
            continue;
        }
        let is_spent = |it: &&mut (u32, u32)| it.0 == step.operation && it.1 > 0;
        if let Some((_, count)) = spent.iter_mut().find(is_spent).filter(|_| step.returned == NEVER)
        {
            *count -= 1;
            continue;
        }
        let is_optional = step.returned > end || cut.maybe_linearized.contains(&index);
        calls.push((index, if is_optional { Step { returned: NEVER, ..step } } else { step }));
    }
    Window { start, earlier, calls, blocked }
}

/// Removes the calls that change no state and that the violation does not need. Returns `None` if
/// the window has a valid order or the budget runs out.
fn relaxed<M: Model>(
    object: &Object<'_, M>,
    window: Window<M::State>,
    budget: &Budget,
) -> Result<Option<Window<M::State>>, Failure> {
    // Returns which operations changed a state, if the calls have no valid order.
    let violates = |calls: &[(u32, Step)]| {
        let (found, changed) = object.search(&window.start, calls, |it| search(it, budget))?;
        Ok((found.linearizable == Some(false)).then_some(changed))
    };
    let Some(mut changed) = violates(&window.calls)? else { return Ok(None) };
    let is_passive = |(index, step): &&(u32, Step)| {
        *index != window.blocked && step.returned != NEVER && !changed[step.operation as usize]
    };
    let passive: Vec<u32> = window.calls.iter().filter(is_passive).map(|it| it.0).collect();
    let (mut calls, mut failure) = (window.calls.clone(), None);
    delta_debug(passive.clone(), budget, |required, _| {
        let relax = |&(index, step): &(u32, Step)| {
            let is_optional =
                passive.binary_search(&index).is_ok() && required.binary_search(&index).is_err();
            (index, if is_optional { Step { returned: NEVER, ..step } } else { step })
        };
        let candidate: Vec<(u32, Step)> = window.calls.iter().map(relax).collect();
        changed = violates(&candidate).map_err(|error| failure = Some(error)).ok()??;
        calls = candidate;
        Some(required)
    });
    if let Some(failure) = failure {
        return Err(failure);
    }
    calls.retain(|(_, step)| step.returned != NEVER || changed[step.operation as usize]);
    Ok(Some(Window { calls, ..window }))
}

/// A valid order of `calls` according to the independent checker. `None` if there is none, or if
/// there are too many calls.
pub(super) fn order<M: Model>(
    object: &Object<'_, M>,
    start: &States<M::State>,
    calls: &[(u32, Step)],
    budget: &Budget,
) -> Result<Option<Vec<u32>>, Failure> {
    let is_before = |one: u32, other: u32| {
        object.steps[one as usize].returned < object.steps[other as usize].invoked
    };
    let (decision, _) = object.search(start, calls, |it| tiny::decide(it, &is_before, budget))?;
    let valid = decision.filter(|decision| decision.linearizable);
    Ok(valid.map(|valid| valid.longest.iter().map(|&index| calls[index].0).collect()))
}
