//! Operations that a test defines. The engine schedules and records them without looking inside.

use serde_json::Value;

use crate::rng::SeededRng;

/// An operation of a test's own model.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CustomOperation {
    /// The value of its invocation in the history.
    pub invocation: Value,
    pub is_read_only: bool,
}

/// Generates a test's own operations.
pub trait CustomWorkload: Send + Sync {
    /// The next operation on a key. Returns `None` if the test has failed, which cancels the run.
    fn next(&self, key: &str, rng: &mut SeededRng) -> Option<CustomOperation>;

    /// The operation that observes a key without changing it, if there is one.
    fn read(&self) -> Option<CustomOperation>;
}

impl std::fmt::Debug for dyn CustomWorkload {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("CustomWorkload")
    }
}
