//! A small, independent checker that confirms every violation before it is reported.
//!
//! It tries every order of a few operations and memoizes (set, state) pairs exactly, without
//! fingerprints. It also returns the longest valid order, and accepts any precedence relation so
//! that it can check weaker consistency models.

use std::collections::HashSet;

use crate::history::NEVER;
use crate::linear::machine::{Machine, Problem, Step};
use crate::linear::search::Budget;

/// The most operations it accepts. Each takes one bit.
pub(crate) const STEPS_MAX: usize = 40;

/// The most (set, state) pairs it visits before giving up. A typical witness needs a few hundred.
const VISITED_MAX: usize = 50_000;

pub(crate) type Before<'a> = dyn Fn(u32, u32) -> bool + 'a;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Decision {
    /// Whether all completed operations can be linearized.
    pub(crate) linearizable: bool,
    /// The longest valid order, as step indices. It is complete if the problem is linearizable.
    pub(crate) longest: Vec<usize>,
}

const VISITED_PER_LOOK: usize = 64;

/// Checks a problem. Returns `None` if it is too large or the deadline passes.
pub(crate) fn decide<M: Machine>(
    problem: &Problem<M>,
    is_before: &Before<'_>,
    budget: &Budget,
) -> Option<Decision> {
    let Problem { machine, steps, operations } = problem;
    if steps.len() > STEPS_MAX {
        return None;
    }
    let predecessors = |later: usize| {
        let is_earlier = |&earlier: &usize| is_before(operations[earlier], operations[later]);
        (0..steps.len()).filter(is_earlier).fold(0u64, |mask, earlier| mask | 1 << earlier)
    };
    let before: Vec<u64> = (0..steps.len()).map(predecessors).collect();
    let required = (0..steps.len())
        .filter(|&index| steps[index].returned != NEVER)
        .fold(0u64, |mask, index| mask | 1 << index);
    let mut machine = machine.clone();
    let state = machine.initial();
    let mut tiny = Tiny {
        budget,
        machine,
        steps,
        before,
        required,
        visited: HashSet::new(),
        path: Vec::new(),
        longest: Vec::new(),
    };
    let linearizable = tiny.explore(0, state)?;
    Some(Decision { linearizable, longest: tiny.longest })
}

struct Tiny<'a, M> {
    budget: &'a Budget,
    machine: M,
    steps: &'a [Step],
    before: Vec<u64>,
    required: u64,
    visited: HashSet<(u64, u32)>,
    path: Vec<usize>,
    longest: Vec<usize>,
}

impl<M: Machine> Tiny<'_, M> {
    /// The recursion depth is at most [`STEPS_MAX`].
    fn explore(&mut self, done: u64, state: u32) -> Option<bool> {
        if self.path.len() > self.longest.len() || done & self.required == self.required {
            self.longest.clone_from(&self.path);
        }
        if done & self.required == self.required {
            return Some(true);
        }
        if !self.visited.insert((done, state)) {
            return Some(false);
        }
        let visited = self.visited.len();
        if visited > VISITED_MAX
            || visited.is_multiple_of(VISITED_PER_LOOK) && self.budget.is_over()
        {
            return None;
        }
        for index in 0..self.steps.len() {
            let is_free = done >> index & 1 == 0 && self.before[index] & !done & self.required == 0;
            if !is_free {
                continue;
            }
            if let Some(next) = self.machine.step(state, self.steps[index].operation) {
                self.path.push(index);
                let found = self.explore(done | 1 << index, next)?;
                self.path.pop();
                if found {
                    return Some(true);
                }
            }
        }
        Some(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::object::register::calls::{Call, Effect, RegisterMachine};

    fn unlimited() -> Budget {
        Budget::new(std::time::Instant::now() + std::time::Duration::from_secs(60), 1 << 30)
    }

    fn call(effect: Effect, a: u32, invoked: u32, returned: u32) -> Call {
        Call { invoked, returned, a, b: 0, index: 0, effect }
    }

    fn problem(calls: &[Call]) -> Problem<RegisterMachine> {
        let operations = (0..calls.len() as u32).collect();
        Problem { operations, ..RegisterMachine::problem(calls) }
    }

    #[test]
    fn a_stale_read_is_no_order_in_real_time_and_one_per_process() {
        let calls = [
            call(Effect::Write, 1, 1, 2),
            call(Effect::Write, 2, 3, 4),
            call(Effect::Read, 1, 5, 6),
        ];
        let problem = problem(&calls);
        let real = decide(&problem, &|one, other| one < other, &unlimited()).unwrap();
        assert!(!real.linearizable);
        assert_eq!(real.longest, [0, 1]);
        let of_one_process = |one, other| (one, other) == (0, 1);
        let weaker = decide(&problem, &of_one_process, &unlimited()).unwrap();
        assert!(weaker.linearizable);
        assert_eq!(weaker.longest, [0, 2, 1]);
    }

    #[test]
    fn what_may_never_happen_is_not_required() {
        let calls = [call(Effect::Write, 1, 1, NEVER), call(Effect::Read, 0, 2, 3)];
        assert!(decide(&problem(&calls), &|_, _| false, &unlimited()).unwrap().linearizable);
    }
}
