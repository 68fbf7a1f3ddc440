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

use crate::harness::{ATTEMPTS, Bench, note_retry, small_cluster};

/// Repeats a run while it is undecided. A busy machine can make one too weak to pass.
fn decided(bench: &Bench, test: impl Fn() -> ChaosTest) -> Outcome {
    let _slots = small_cluster();
    for _ in 0..ATTEMPTS {
        let outcome = test().runs_dir(bench.path("runs")).run().unwrap();
        match outcome.verdict() {
            Verdict::Pass | Verdict::Violation => return outcome,
            Verdict::Error => panic!("{outcome}"),
            Verdict::Undecided => {
                let name = std::thread::current().name().unwrap_or_default().to_owned();
                note_retry(&format!("the run of {name} was undecided"), &outcome.to_string());
            }
        }
    }
    panic!("{ATTEMPTS} runs were undecided")
}
