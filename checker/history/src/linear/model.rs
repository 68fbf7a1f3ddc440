//! Sequential specifications: how an object behaves for a single client.
//!
//! A model consists of a state and a step function. Each operation includes the result that it
//! returned. The checker handles concurrency, unknown outcomes, budgets and explanations. To check
//! your own object, implement [`Model`] and call [`crate::linear::check_calls`].

use std::fmt::Debug;
use std::hash::Hash;

/// The sequential specification of an object.
pub trait Model: Clone + Debug + Send + Sync {
    /// The object's state. Equal states must behave in the same way.
    type State: Clone + Debug + Eq + Hash + Send + Sync;
    /// An operation together with its result: "read 3", not just "read".
    type Operation: Clone + Debug + Eq + Hash + Send + Sync;

    /// The state before the first operation.
    fn initial(&self) -> Self::State;

    /// The state after the operation, or `None` if the operation cannot have this result in this
    /// state.
    fn step(&self, state: &Self::State, operation: &Self::Operation) -> Option<Self::State>;

    /// Whether the operation never changes the state. Returning true speeds up the search, but
    /// gives wrong verdicts if it is not correct.
    fn observes(&self, _operation: &Self::Operation) -> bool {
        false
    }

    /// Whether the operation is valid in every state and always leads to the same state, like a
    /// write. Returning true speeds up the search, but gives wrong verdicts if it is not correct.
    fn overwrites(&self, _operation: &Self::Operation) -> bool {
        false
    }

    /// The approximate heap size of a state, for the memory budget.
    fn heap_bytes(&self, _state: &Self::State) -> usize {
        0
    }
}
