//! The library, used as a user's tests use it. This harness is also the executable that the runs
//! start their subprocesses from.

mod cleanup;
mod clients;
mod coordination;
#[expect(dead_code, reason = "the example's `main` is not called")]
#[path = "../../../examples/fenced_lock/main.rs"]
mod fenced_lock;
mod model;
mod scenario;
mod server_limits;
mod settings;

use whitewater::{ChaosTest, Outcome, Verdict};

use crate::harness::{Bench, small_cluster};

/// Runs a test, which must end in a pass or a violation.
fn decided(bench: &Bench, test: impl FnOnce() -> ChaosTest) -> Outcome {
    let _slots = small_cluster();
    let outcome = test().runs_dir(bench.path("runs")).run().unwrap();
    assert!(matches!(outcome.verdict(), Verdict::Pass | Verdict::Violation), "{outcome}");
    outcome
}
