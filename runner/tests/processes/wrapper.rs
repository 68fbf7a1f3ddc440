//! Servers started by a wrapper script. Faults must affect all processes of a node.

use serde_json::Value;

use crate::harness::{Bench, WHITEWATER, lines, small_cluster};

/// Uses two copies of the script, so that `swap` can restart a node with the second one.
#[test]
fn servers_behind_a_wrapper_are_killed_paused_cut_off_and_swapped_like_any_other() {
    let bench = Bench::new();
    let script = bench.script(&format!("{WHITEWATER} \"$@\"\ntrue"));
    let other = bench.path("other-build");
    std::fs::copy(&script, &other).unwrap();
    let line = "--nodes 3 --time 10s --seed 11 --rate 100 --workload append --faults kill,pause,partition,swap";
    let (script, other) = (script.display(), other.display());
    let line = format!("{line} --server {script} --other-server {other}");
    let verdict = bench.run_decided(&line).expect(0).json();
    for family in ["kill", "pause", "partition", "swap"] {
        assert!(verdict["faults_effective"][family].as_u64().unwrap() >= 1, "{verdict}");
    }
    assert_eq!(bench.servers(), [0; 0]);
    let faults = lines(&bench.latest().join("faults.jsonl"));
    let restarted = format!("restarted as {other}, answered after");
    let is_logged = |fault: &Value| fault["effects"].to_string().contains(&restarted);
    assert!(faults.iter().any(is_logged), "{faults:?}");
    let refused = bench.call("run --faults swap --time 8s").expect(2);
    assert!(refused.stderr.contains("--other-server PATH"), "{}", refused.stderr);
}

#[test]
fn a_daemonizing_server_is_reported_and_killed() {
    let (_slots, bench) = (small_cluster(), Bench::new());
    let script = bench.script(&format!("setsid {WHITEWATER} \"$@\" &"));
    let line = "run --nodes 3 --time 8s --seed 3 --faults kill --rate 100 --json --server";
    let outcome = bench.call(&format!("{line} {}", script.display())).expect(4);
    let output = "ended at once with exit code 0, and 1 leftover process(es) were killed";
    assert!(bench.record().to_string().contains(output), "{}", outcome.stdout);
    assert_eq!(bench.servers(), [0; 0]);
}
