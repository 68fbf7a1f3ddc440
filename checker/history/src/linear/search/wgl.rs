//! Wing and Gong's search with Lowe's memoization. It linearizes the earliest call that is
//! possible, and backtracks when it reaches the return of a call that is not linearized.
//!
//! Visited configurations are stored as fingerprints of the state and the set of linearized calls.
//! The set's fingerprint is the XOR of one constant per call, so each step updates it in constant
//! time. Among equal calls with an unknown outcome, only the first is tried: any order that uses a
//! later one can use the first instead.
//!
//! This search is fastest if a good early choice carries far, as with many repeated values and many
//! unknown outcomes. It is slow if the choice has to be made late; see [`super::just_in_time`].
//!
//! Sources: Wing and Gong, "Testing and verifying concurrent objects", 1993; Lowe, "Testing for
//! linearizability", 2017.

use hashbrown::HashMap;

use super::budget::{Halt, Meter, Search};
use super::fingerprint::{Fingerprints, constant};
use super::walk::points;
use crate::history::NEVER;
use crate::linear::machine::{Machine, Step};

/// The sentinel node of the circular event list.
const ANCHOR: u32 = 0;

struct Linearized {
    call: u32,
    state_before: u32,
}

pub(super) struct Wgl<'a, M> {
    machine: M,
    steps: &'a [Step],
    /// A circular linked list of the events of calls that are not linearized. Node `1 + 2 * call`
    /// is the invocation and the next number is the return.
    next: Vec<u32>,
    previous: Vec<u32>,
    /// For a call with an unknown outcome, the previous equal call. For any other call, the call
    /// itself.
    twin: Vec<u32>,
    is_linearized: Vec<bool>,
    stack: Vec<Linearized>,
    state: u32,
    set: u128,
    at: u32,
    returns_left: usize,
    visited: Fingerprints,
    /// The largest number of completed calls that were linearized at once.
    best: usize,
    returning: usize,
}

impl<'a, M: Machine> Wgl<'a, M> {
    pub(super) fn new(mut machine: M, steps: &'a [Step]) -> Self {
        let state = machine.initial();
        let mut next = vec![ANCHOR; 1 + 2 * steps.len()];
        let mut previous = next.clone();
        let mut last = ANCHOR;
        for node in points(steps).into_iter().map(|point| point + 1) {
            (next[last as usize], previous[node as usize]) = (node, last);
            last = node;
        }
        (next[last as usize], previous[ANCHOR as usize]) = (ANCHOR, last);
        let returning = steps.iter().filter(|step| step.returned != NEVER).count();
        Wgl {
            twin: twins(steps),
            machine,
            steps,
            at: next[ANCHOR as usize],
            next,
            previous,
            is_linearized: vec![false; steps.len()],
            stack: Vec::new(),
            state,
            set: 0,
            returns_left: returning,
            visited: Fingerprints::default(),
            best: 0,
            returning,
        }
    }

    #[inline]
    fn try_call(&mut self, call: u32) -> bool {
        let number = call as usize;
        let twin = self.twin[number];
        if twin != call && !self.is_linearized[twin as usize] {
            return false;
        }
        let Some(state) = self.machine.step(self.state, self.steps[number].operation) else {
            return false;
        };
        let set = self.set ^ constant(1, u64::from(call));
        if !self.visited.insert(set ^ constant(2, u64::from(state))) {
            return false;
        }
        self.stack.push(Linearized { call, state_before: self.state });
        (self.state, self.set) = (state, set);
        self.is_linearized[number] = true;
        self.unlink(1 + 2 * call);
        if self.steps[number].returned != NEVER {
            self.unlink(2 + 2 * call);
            self.returns_left -= 1;
            self.best = self.best.max(self.returning - self.returns_left);
        }
        true
    }

    /// Backtracks to the most recent choice that has an alternative. Returns false if there is
    /// none.
    fn go_back(&mut self) -> bool {
        while let Some(Linearized { call, state_before }) = self.stack.pop() {
            self.state = state_before;
            self.set ^= constant(1, u64::from(call));
            self.is_linearized[call as usize] = false;
            let step = self.steps[call as usize];
            if step.returned != NEVER {
                self.relink(2 + 2 * call);
                self.returns_left += 1;
            }
            self.relink(1 + 2 * call);
            self.at = self.next[1 + 2 * call as usize];
            // Linearizing a matching read rules nothing out, so it has no alternative worth trying.
            if !self.machine.observes(step.operation) {
                return true;
            }
        }
        false
    }

    fn unlink(&mut self, node: u32) {
        let (before, after) = (self.previous[node as usize], self.next[node as usize]);
        self.next[before as usize] = after;
        self.previous[after as usize] = before;
    }

    fn relink(&mut self, node: u32) {
        let (before, after) = (self.previous[node as usize], self.next[node as usize]);
        self.next[before as usize] = node;
        self.previous[after as usize] = node;
    }

    fn bytes(&self) -> usize {
        // Rounded so that the shared account rarely changes.
        let fixed = self.steps.len() * 32 + self.stack.len() / 4096 * 4096 * 8;
        fixed + self.visited.bytes() + self.machine.bytes() / 4096 * 4096
    }
}

impl<M: Machine> Search for Wgl<'_, M> {
    fn run(&mut self, meter: &mut Meter<'_>) -> Result<bool, Halt> {
        while self.returns_left > 0 {
            meter.step()?;
            let is_invocation = self.at % 2 == 1;
            if is_invocation {
                let call = (self.at - 1) / 2;
                if self.try_call(call) {
                    self.at = self.next[ANCHOR as usize];
                    meter.hold(self.bytes())?;
                } else {
                    self.at = self.next[self.at as usize];
                }
            } else if !self.go_back() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn failed(&self) -> Option<u32> {
        None
    }

    fn reached(&self) -> usize {
        self.best
    }
}

fn twins(steps: &[Step]) -> Vec<u32> {
    let mut last: HashMap<u32, u32> = HashMap::new();
    let twin = |(call, step): (u32, &Step)| match step.returned {
        NEVER => last.insert(step.operation, call).unwrap_or(call),
        _ => call,
    };
    (0..).zip(steps).map(twin).collect()
}
