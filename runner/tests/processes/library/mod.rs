//! The library, used as a user's tests use it. This harness is also the executable that the runs
//! start their subprocesses from.

mod cleanup;
mod clients;
#[expect(dead_code, reason = "the example's `main` is not called")]
#[path = "../../../examples/fenced_lock/main.rs"]
mod fenced_lock;
mod model;
mod settings;

use whitewater::{ChaosTest, Outcome, Verdict};

use crate::harness::{ATTEMPTS, Bench, turn};

/// Repeats a run until it is decided. A busy machine can make one too weak to pass.
fn decided(bench: &Bench, test: impl Fn() -> ChaosTest) -> Outcome {
    let _turn = turn();
    let mut outcomes = (0..ATTEMPTS).map(|_| test().runs_dir(bench.path("runs")).run().unwrap());
    let mut undecided = String::new();
    let is_decided = |outcome: &Outcome| {
        undecided += &outcome.to_string();
        matches!(outcome.verdict(), Verdict::Pass | Verdict::Violation)
    };
    let outcome = outcomes.find(is_decided);
    outcome.unwrap_or_else(|| panic!("{ATTEMPTS} runs were undecided: {undecided}"))
}
