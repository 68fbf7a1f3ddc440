//! Remembers the results of a test's runs.
//!
//! A deterministic run starts its test again under the tracer. There, the test's earlier runs return their results at once.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};
use whitewater_engine::run::Recipe;

use super::error::Error;
use super::outcome::Outcome;

type RunResult = Result<Outcome, Error>;
/// By the number of the run. A run in progress has no result.
type Results = BTreeMap<usize, Option<RunResult>>;

thread_local! {
    static RESULTS: Arc<Mutex<Results>> = Arc::default();
}

/// One run among those of its test.
#[derive(Debug, Default)]
pub(super) struct TestRuns {
    number: usize,
    results: Arc<Mutex<Results>>,
}

impl TestRuns {
    /// Adds a run to the test on this thread.
    pub(super) fn next() -> Self {
        let runs = Self { number: 0, results: RESULTS.with(Arc::clone) };
        let number = runs.results().len();
        runs.results().insert(number, None);
        Self { number, ..runs }
    }

    pub(super) fn finish(&self, result: &RunResult) {
        self.results().insert(self.number, Some(result.clone()));
    }

    pub(super) fn recipe(&self, test: Option<&str>) -> Result<Recipe, Error> {
        let refuse = |text: &str| Error::Config(format!("a deterministic run {text}"));
        let name =
            test.ok_or_else(|| refuse("must be started on the thread of a #[test] function"))?;
        let earlier: Option<Vec<RunResult>> =
            self.results().values().take(self.number).cloned().collect();
        let earlier = earlier
            .ok_or_else(|| refuse("cannot start while another run of its test is in progress"))?;
        let earlier = earlier
            .serialize(serde_json::value::Serializer)
            .map_err(|error| Error::Internal(error.to_string()))?;
        Ok(Recipe::Test { name: name.to_owned(), number: self.number, earlier })
    }

    /// Returns this run's result if it is among those that a recipe has carried.
    pub(super) fn result_in(&self, earlier: &serde_json::Value) -> Option<RunResult> {
        RunResult::deserialize(earlier.get(self.number)?).ok()
    }

    fn results(&self) -> MutexGuard<'_, Results> {
        self.results.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
