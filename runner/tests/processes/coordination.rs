//! Watches and leases through each kind of client, and their reports.

use std::fs;

use crate::deterministic;
use crate::harness::{Bench, one_core, small_cluster};
use crate::misbehaviour::has_python;

const STREAMED: &str = include_str!("../targets/coordinator.toml");
const CALM: &str = "--nodes 1 --faults none --time 2s --clients 2 --rate 200";

fn target(bench: &Bench, text: &str) -> String {
    fs::write(bench.path("coordinator.py"), include_str!("../targets/coordinator.py")).unwrap();
    fs::write(bench.path("t.toml"), text).unwrap();
    bench.path("t.toml").display().to_string()
}

fn assert_tried_and_passed(bench: &Bench, file: &str) {
    let tried = bench.call(&format!("try {file} --nodes 1")).expect(0).stdout;
    assert!(
        tried.contains("ok       --workload watch") && tried.contains("ok       --workload lease"),
        "{tried}"
    );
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
#[ignore = "in .ci/run"]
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
#[ignore = "in .ci/run"]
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
#[ignore = "in .ci/run"]
fn a_watch_that_floods_or_never_ends_its_line_is_cut_off() {
    if !has_python() {
        return;
    }
    let (_slots, bench) = (one_core(), Bench::new());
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
#[ignore = "in .ci/run"]
fn a_report_marks_the_violation_and_its_witness_fails_alone() {
    let bench = Bench::new();
    for (workload, mutant, shown) in [
        ("watch", "watch-skips-compacted", "✕ missing"),
        ("lease", "lease-local-renewal", "certainly holds lease-"),
    ] {
        bench
            .call(&format!("sim --seeds 1..2 --time 10s --workload {workload} --mutant {mutant}"))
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

fn polled(defect: &str) -> String {
    STREAMED.replace("&stream=1", "").replace("streamed = true,", "").replace("correct", defect)
}

/// It grants half of the time to live, acknowledges a delete of an absent key, never ends a poll by itself, and uses one
/// status for a failed cas and a held lock. It also redirects some puts after they have taken effect.
#[test]
fn a_correct_server_with_unusual_habits_passes() {
    if !has_python() {
        return;
    }
    let text = polled("unusual")
        .replace("{wait_ms}", "999999")
        .replace("ttl = \"1s\"", "ttl = \"2s\"")
        .replace("token = ", "granted_s = '/ttl', token = ")
        + "[[errors]]\nstatus = 409\nmeans = 'mismatch'";
    let bench = Bench::new();
    assert_tried_and_passed(&bench, &target(&bench, &text));
}

#[test]
fn a_release_that_ignores_the_holder_is_found() {
    let Some(bench) = deterministic::bench().filter(|_| has_python()) else { return };
    let file = target(&bench, &polled("releases-any").replace("\"1s\"", "'300ms'"));
    let flags = CALM.replace("2s", "20s") + " --deterministic --seed 1 --fail-fast";
    let run = bench.call(&format!("run --target {file} {flags} --workload lease")).expect(1);
    assert!(run.stdout.contains("Two clients held the same lock"), "{run:?}");
}

#[test]
#[ignore = "in .ci/run"]
fn the_declared_times_of_a_lease_decide_the_verdict() {
    let Some(bench) = deterministic::bench().filter(|_| has_python()) else { return };
    for (habit, times, anomaly) in [
        ("short-leases", "'300ms'", None),
        ("short-leases", "'1s'", Some("two-holders")),
        ("lock-delay", "'300ms'\nlock_delay = '20s'", None),
        ("lock-delay", "'300ms'", Some("never-released")),
    ] {
        let text =
            polled(habit).replace("\"1s\"", times) + "[times]\nelection = '100ms'\nrestart = '3s'";
        let flags =
            "--nodes 1 --faults none --time 4s --clients 2 --rate 80 --deterministic --seed 1";
        let run = bench
            .run_decided(&format!("--target {} {flags} --workload lease", target(&bench, &text)));
        run.expect(anomaly.is_some().into());
        assert!(anomaly.is_none_or(|it| bench.read("run.json").contains(it)), "{habit}");
    }
}

#[test]
#[ignore = "in .ci/run"]
fn a_poll_that_is_never_woken_is_found() {
    let Some(bench) = deterministic::bench().filter(|_| has_python()) else { return };
    for defect in ["never-wakes", "wakes-when-empty"] {
        let file = target(&bench, &(polled(defect) + "[times]\nelection = '1s'\nrestart = '10s'"));
        let flags = format!("{CALM} --deterministic --seed 1");
        let run = bench.call(&format!("run --target {file} {flags} --workload watch")).expect(1);
        assert!(bench.read("run.json").contains("the change must wake it"), "{run:?}");
    }
}

#[test]
#[ignore = "in .ci/run"]
fn a_report_has_the_calls_and_their_errors() {
    if !has_python() {
        return;
    }
    let (_slots, bench) = (small_cluster(), Bench::new());
    let file = target(
        &bench,
        &polled("correct")
            .replace(", refused = { status = 409 } }\nkey", " }\nkey")
            .replace("op=delete&key=", "op=delete&key=other-"),
    );
    let run = bench.call(&format!("run --target {file} {CALM} --workload watch")).expect(3);
    let errors = run.stdout.split_once("Client errors").unwrap_or_default().1;
    assert!(errors.contains("op=delete"), "{run:?}");
    assert!(bench.read("report.html").contains(" delete (0 ok)"));
}

#[test]
#[ignore = "in .ci/run"]
fn a_watch_that_never_works_ends_the_run_before_its_faults() {
    let Some(bench) = has_python().then(Bench::new) else { return };
    let _slots = small_cluster();
    let file = target(&bench, &polled("correct").replace("from={from}", "from=x{from}"));
    let flags = CALM.replace("none", "pause").replace("2s", "1h").replace("200", "50");
    let run = bench.call(&format!("run --target {file} {flags} --workload watch")).expect(3);
    assert!(run.stdout.contains("op=watch"), "{run:?}");
    assert!(!bench.read("faults.jsonl").contains("injected"));
}
