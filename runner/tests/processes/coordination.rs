//! Watches and leases through each kind of client, and their reports.

use std::fs;

use crate::harness::{Bench, large_cluster, small_cluster};
use crate::misbehaviour::has_python;

const STREAMED: &str = include_str!("../targets/coordinator.toml");
const CALM: &str = "--nodes 1 --faults none --time 3s --clients 2 --rate 200";

fn target(bench: &Bench, text: &str) -> String {
    fs::write(bench.path("coordinator.py"), include_str!("../targets/coordinator.py")).unwrap();
    fs::write(bench.path("t.toml"), text).unwrap();
    bench.path("t.toml").display().to_string()
}

fn assert_tried_and_passed(bench: &Bench, file: &str) {
    let slots = small_cluster();
    let tried = bench.call(&format!("try {file} --nodes 1")).expect(0).stdout;
    assert!(
        tried.contains("ok       --workload watch") && tried.contains("ok       --workload lease"),
        "{tried}"
    );
    drop(slots);
    bench.run_decided(&format!("--target {file} {CALM} --workload watch,lease")).expect(0);
    let record = bench.record();
    for name in [
        "watch-complete",
        "watch-resume",
        "watch-catch-up",
        "lease-exclusion",
        "lease-fencing",
        "lease-release",
    ] {
        assert!(
            record["analysis"]["checks"]
                .as_array()
                .unwrap()
                .iter()
                .any(|it| it["name"] == name && it["state"] == "holds"),
            "{name}"
        );
    }
}

#[test]
fn a_correct_server_passes_with_streamed_lines_long_polls_and_a_shim() {
    if !has_python() {
        return;
    }
    let bench = Bench::new();
    let polled = STREAMED
        .replace("stream=1", "latest=1")
        .replace("streamed = true,", "")
        .replace("every-change", "latest");
    let shim = STREAMED.split("[client").next().unwrap().to_owned()
        + "lease.ttl = '1s'\n[client.shim]\ncommand = 'python3 {here}/coordinator.py shim'\noperations = ['watch', 'watch_prefix', 'delete', 'lease']";
    for text in [STREAMED, &polled, &shim] {
        assert_tried_and_passed(&bench, &target(&bench, text));
    }
    fs::remove_file(bench.latest().join("coordination.jsonl.gz")).unwrap();
    assert!(bench.call("check latest").expect(3).stdout.contains("coordination.jsonl is missing"));
}

#[test]
fn try_names_the_wrong_response() {
    if !has_python() {
        return;
    }
    let (_slots, bench) = (small_cluster(), Bench::new());
    for (from, to, message) in [
        ("correct", "no-deletes", "-b = deleted at revision"),
        ("correct", "same-token", "should succeed with a token above 0"),
        ("key = \"/key\"", "key = \"/name\"", "`key` was not found in"),
    ] {
        let tried = bench
            .call(&format!("try {} --nodes 1", target(&bench, &STREAMED.replace(from, to))))
            .stdout;
        assert!(tried.lines().any(|it| it.starts_with("WRONG") && it.contains(message)), "{tried}");
    }
    let without = target(&bench, STREAMED.split("[lease]").next().unwrap());
    assert!(
        bench
            .call(&format!("run --target {without} --workload lease"))
            .expect(2)
            .stderr
            .contains("define [lease]")
    );
}

#[test]
fn a_watch_that_floods_or_never_ends_its_line_is_cut_off() {
    if !has_python() {
        return;
    }
    let (_slots, bench) = (large_cluster(), Bench::new());
    for (defect, exit, message) in
        [("flood", 1, "flooded its client"), ("endless-line", 3, "longer than 4 MiB")]
    {
        let file = target(&bench, &STREAMED.replace("correct", defect));
        bench.call(&format!("run --target {file} {CALM} --workload watch")).expect(exit);
        let recorded = bench.read("coordination.jsonl");
        assert!(
            recorded.contains(message) && recorded.len() < 50 << 20,
            "{defect}: {}",
            recorded.len()
        );
    }
}

#[test]
fn a_report_marks_the_violation_and_its_witness_fails_alone() {
    let bench = Bench::new();
    for (workload, mutant, shown) in [
        ("watch", "watch-skips-compacted", "✕ missing"),
        ("lease", "lease-local-renewal", "certainly holds lease-"),
    ] {
        bench
            .call(&format!("sim --seeds 1..2 --time 15s --workload {workload} --mutant {mutant}"))
            .expect(1);
        let (witness, page) =
            (bench.latest().join("witness/history.jsonl"), bench.path("alone.html"));
        let alone = bench
            .call(&format!("check {} --report {}", witness.display(), page.display()))
            .expect(1);
        assert!(
            bench.read("report.html").contains(shown)
                && fs::read_to_string(page).unwrap().contains(shown),
            "{alone:?}"
        );
        assert!(bench.read("witness/history.jsonl").lines().count() < 30);
    }
}
