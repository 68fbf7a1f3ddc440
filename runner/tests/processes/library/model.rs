//! A test's own model, fault and check, and the command line on the run that they leave.

use std::panic::catch_unwind;
use std::time::Duration;

use whitewater::{Call, CallOutcome, Fault, Node, Verdict, Violation};

use super::decided;
use super::fenced_lock::{lock_test, server};
use crate::harness::Bench;

const TIME: Duration = Duration::from_secs(4);

fn grants(calls: &[Call]) -> impl Iterator<Item = &Call> {
    calls.iter().filter(|call| call.outcome == CallOutcome::Ok && call.text.contains("Granted"))
}

#[test]
fn a_correct_lock_passes_with_a_fault_and_a_check_of_its_own() {
    let bench = Bench::new();
    let outcome = decided(&bench, || {
        let touch = Fault::new("stray-file", async |node: &Node| {
            std::fs::write(node.data_dir().join("stray"), "")?;
            Ok(format!("wrote a stray file on n{}", node.id()))
        });
        let test = lock_test(server()).time(TIME).faults(["kill", "custom"]).fault(touch);
        test.check("locks are granted", |calls| match grants(calls).count() {
            0 => vec![Violation::new("No lock was granted.", [])],
            _ => Vec::new(),
        })
    });
    outcome.assert_passed();
    assert!(bench.read("faults.jsonl").contains("wrote a stray file on n1"));
    assert!(bench.call("show latest").expect(0).stdout.contains("PASS"));
    let checked = bench.call("check latest").expect(0);
    let output = checked.stdout + &checked.stderr;
    assert!(output.contains("a_correct_lock_passes_with_a_fault"), "{output}");
    let plan = outcome.folder().join("plan.json");
    let refused = bench.call(&format!("run --plan {}", plan.display())).expect(2);
    assert!(refused.stderr.contains("run that test: WHITEWATER_SEED="), "{}", refused.stderr);
}

#[test]
fn a_lock_that_forgets_its_tokens_fails_the_test_with_an_explanation() {
    let bench = Bench::new();
    let outcome = decided(&bench, || {
        // With concurrent clients, a witness could also end in a release or a read.
        let test = lock_test(server().env("BUG", "forget-tokens")).clients(1).keys(4).rate(100);
        let test = test.time(Duration::from_secs(1)).program("kill n1 for 100ms then 1s");
        test.seed(5).check("tokens are unique", |calls| {
            let is_same =
                |a: &Call, b: &Call| a.line < b.line && (&a.key, &a.output) == (&b.key, &b.output);
            let twice = |later| Some([grants(calls).find(|it| is_same(it, later))?, later]);
            grants(calls)
                .filter_map(twice)
                .map(|pair| Violation::new("A token was reused.", pair))
                .collect()
        })
    });
    assert_eq!((outcome.verdict(), outcome.seed()), (Verdict::Violation, 5), "{outcome}");
    for signature in ["linearizability/illegal-acquire", "custom-tokens-are-unique/failed"] {
        assert!(outcome.findings().iter().any(|it| it.signature == signature), "{outcome:#?}");
    }
    let panic = catch_unwind(|| outcome.assert_passed()).unwrap_err();
    let message = panic.downcast_ref::<String>().unwrap();
    for part in [
        "VIOLATION",
        "Acquire { owner:",
        "A token was reused.",
        "report.html",
        "WHITEWATER_SEED=5 cargo test",
    ] {
        assert!(message.contains(part), "{part} is not in {message}");
    }
    assert!(std::fs::read_to_string(outcome.report()).unwrap().contains("Acquire { owner:"));
    bench.call("check latest").expect(1);
    assert!(bench.read("../index.html").contains("illegal-acquire"));
    for command in ["replay latest", "shrink latest"] {
        let refused = bench.call(command).expect(2).stderr;
        assert!(
            refused.contains("--exact --include-ignored library::model::a_lock_that"),
            "{refused}"
        );
    }
    // An exported run keeps the model's result.
    let archive = bench.path("run.tgz");
    bench.call(&format!("export latest {}", archive.display())).expect(0);
    bench.call(&format!("check {}", archive.display())).expect(1);
}
