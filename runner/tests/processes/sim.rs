//! End-to-end tests of `whitewater sim`.

use crate::harness::Bench;

#[test]
fn a_clean_batch_prints_a_summary_and_leaves_no_files() {
    let bench = Bench::new();
    let last = bench.call("sim --seeds 1..2 --time 20s --json").expect(0).json();
    assert_eq!(last["event"], "summary");
    assert_eq!((&last["seeds"], &last["violations"]), (&2.into(), &0.into()), "{last}");
    assert!(last["simulated_s"].as_f64().unwrap() > 40.0, "{last}");
    assert!(last["run"].is_null() && !bench.path("runs").exists(), "{last}");
}

#[test]
fn a_failing_seed_ends_with_the_line_that_repeats_it_and_leaves_a_report() {
    let bench = Bench::new();
    let text = bench.call("sim --seeds 5..6 --time 8s --mutant ack-on-append").expect(1).stdout;
    assert!(text.contains("ack-on-append: found in"), "{text}");
    let last = text.lines().last().unwrap();
    // The command starts with the program as it was invoked: by path or through cargo.
    let at = last.find("sim --seeds").unwrap_or_else(|| panic!("{text}"));
    assert!(last.starts_with("repeat it: ") && at > "repeat it: ".len(), "{last}");
    let line = &last[at..];
    assert!(line.starts_with("sim --seeds 5..5 --mutant ack-on-append"), "{line}");
    assert!(bench.path("runs/last-failed/report.html").is_file());
    bench.call(line).expect(1);
    // Checking the stored folder gives the same verdict.
    bench.call("check last-failed").expect(1);
}
