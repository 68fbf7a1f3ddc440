//! The compact form of a sequential model that the searches work on.
//!
//! States and operations are small integers, because a search stores millions of them. [`Interned`]
//! adapts any [`crate::linear::model::Model`] by numbering states as they appear and caching every
//! transition.

use std::hash::Hash;

use hashbrown::HashMap;

use super::search::budget::{table_bytes, vector_bytes};
use crate::linear::model::Model;

/// A sequential model with numbered states and operations. An operation includes its result.
pub(crate) trait Machine: Clone + Send + Sync {
    fn initial(&mut self) -> u32;

    /// Returns the state after the operation, or `None` if its result is impossible in `state`.
    fn step(&mut self, state: u32, operation: u32) -> Option<u32>;

    /// Whether the operation is read-only.
    fn observes(&self, operation: u32) -> bool;

    /// Whether the operation is a blind write: it is possible in every state and always leads to
    /// the same state.
    fn overwrites(&self, operation: u32) -> bool;

    /// Whether the model behaves like a register: every operation is a read, a blind write, or
    /// requires exactly one state. If so, [`Machine::needs`] and [`Machine::leaves`] describe its
    /// operations completely.
    fn is_cell(&self) -> bool {
        false
    }

    /// For a register-like model, the operation's precondition.
    fn needs(&self, _operation: u32) -> Need {
        Need::Nothing
    }

    /// For a register-like model, the state after the operation, or `None` if it is read-only.
    fn leaves(&self, _operation: u32) -> Option<u32> {
        None
    }

    fn bytes(&self) -> usize;
}

/// The precondition of an operation on a register-like model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    Nothing,
    State(u32),
    NotState(u32),
    Never,
}

/// One call in a search: its position in the history and its operation number. Calls with equal
/// arguments and results share an operation number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) invoked: u32,
    /// The position of the completion, or [`crate::history::NEVER`] if the outcome is unknown.
    pub(crate) returned: u32,
    pub(crate) operation: u32,
}

/// The input of a search: a model and the calls to put in order.
pub(crate) struct Problem<M> {
    pub(crate) machine: M,
    pub(crate) steps: Vec<Step>,
    /// For each step, the index of its operation in the history.
    pub(crate) operations: Vec<u32>,
}

impl<M> Problem<M> {
    /// Numbers the distinct operations and builds the machine from them. Each call comes with its
    /// history index, invocation position and return position.
    pub(crate) fn new<O: Clone + Eq + Hash>(
        calls: impl IntoIterator<Item = ((u32, u32, u32), O)>,
        machine: impl FnOnce(Vec<O>) -> M,
    ) -> Problem<M> {
        let mut numbers: HashMap<O, u32> = HashMap::new();
        let (mut all, mut steps, mut operations) = (Vec::new(), Vec::new(), Vec::new());
        for ((index, invoked, returned), operation) in calls {
            let operation = *numbers.entry(operation).or_insert_with_key(|operation| {
                all.push(operation.clone());
                all.len() as u32 - 1
            });
            steps.push(Step { invoked, returned, operation });
            operations.push(index);
        }
        Problem { machine: machine(all), steps, operations }
    }
}

impl<M: Machine> Problem<M> {
    /// Returns the problem restricted to `operations`, which must be sorted. Operation numbers keep
    /// their meaning.
    pub(crate) fn only(&self, operations: &[u32]) -> Problem<M> {
        let is_there = |index: &usize| operations.binary_search(&self.operations[*index]).is_ok();
        let indices: Vec<usize> = (0..self.steps.len()).filter(is_there).collect();
        Problem {
            machine: self.machine.clone(),
            steps: indices.iter().map(|&index| self.steps[index]).collect(),
            operations: indices.iter().map(|&index| self.operations[index]).collect(),
        }
    }
}

const IMPOSSIBLE: u32 = u32::MAX;

/// Adapts a [`Model`] to [`Machine`] by numbering its states as they appear.
#[derive(Clone, Debug)]
pub(crate) struct Interned<M: Model> {
    model: M,
    operations: Vec<M::Operation>,
    states: Vec<M::State>,
    numbers: HashMap<M::State, u32>,
    transitions: HashMap<u64, u32>,
    /// The heap memory of all states, as reported by the model.
    state_bytes: usize,
}

impl<M: Model> Interned<M> {
    pub(crate) fn new(model: M, operations: Vec<M::Operation>) -> Interned<M> {
        Interned {
            model,
            operations,
            states: Vec::new(),
            numbers: HashMap::new(),
            transitions: HashMap::new(),
            state_bytes: 0,
        }
    }

    pub(crate) fn state(&self, number: u32) -> Option<&M::State> {
        self.states.get(number as usize)
    }

    fn number(&mut self, state: M::State) -> u32 {
        if let Some(&number) = self.numbers.get(&state) {
            return number;
        }
        let number = self.states.len() as u32;
        // Each state is stored twice, in the list and as a map key. Each allocation has some
        // overhead.
        let heap = self.model.heap_bytes(&state);
        self.state_bytes += 2 * (heap + if heap > 0 { 16 } else { 0 });
        self.states.push(state.clone());
        self.numbers.insert(state, number);
        number
    }
}

impl<M: Model> Machine for Interned<M> {
    fn initial(&mut self) -> u32 {
        let initial = self.model.initial();
        self.number(initial)
    }

    fn step(&mut self, state: u32, operation: u32) -> Option<u32> {
        let transition = u64::from(state) << 32 | u64::from(operation);
        if let Some(&next) = self.transitions.get(&transition) {
            return (next != IMPOSSIBLE).then_some(next);
        }
        let next =
            self.model.step(&self.states[state as usize], &self.operations[operation as usize]);
        let next = next.map(|next| self.number(next));
        self.transitions.insert(transition, next.unwrap_or(IMPOSSIBLE));
        next
    }

    fn observes(&self, operation: u32) -> bool {
        self.model.observes(&self.operations[operation as usize])
    }

    fn overwrites(&self, operation: u32) -> bool {
        self.model.overwrites(&self.operations[operation as usize])
    }

    fn bytes(&self) -> usize {
        let (numbers, transitions) = (&self.numbers, &self.transitions);
        self.state_bytes
            + vector_bytes(&self.states)
            + table_bytes(numbers.allocation_size(), numbers.len(), numbers.capacity())
            + table_bytes(transitions.allocation_size(), transitions.len(), transitions.capacity())
    }
}
