//! Tests with Python nodes that speak the Maelstrom protocol over stdin and stdout.

use std::fs;
use std::path::Path;

use crate::harness::{Bench, Outcome, small_cluster};
use crate::misbehaviour::has_python;

/// Writes a target file for the test node into a new folder. Returns `None` if Python is not
/// installed.
fn described(switch: &str) -> Option<(Bench, String)> {
    if !has_python() {
        return None;
    }
    let bench = Bench::new();
    let node = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/processes/maelstrom/node.py");
    fs::copy(node, bench.path("node.py")).unwrap();
    let file = bench.path("nodes.toml");
    let text = format!("kind = \"maelstrom\"\ncommand = \"python3 node.py {switch}\"\n");
    fs::write(&file, text).unwrap();
    Some((bench, file.display().to_string()))
}

/// Extracts the term and the leader from these nodes' messages.
const WIRE: &str =
    "[status.wire]\nterm = \"/term\"\nleads = { path = \"/type\", equals = \"append\" }\n";

fn run(bench: &Bench, file: &str, time: &str) -> Outcome {
    bench.run_decided(&format!("--target {file} --nodes 3 --time {time} --seed 5 --rate 300"))
}

#[test]
#[ignore = "in .ci/run"]
fn a_correct_node_passes_under_effective_partitions_and_pauses() {
    let Some((bench, file)) = described("") else { return };
    let verdict = run(&bench, &file, "15s").expect(0).json();
    for family in ["pause", "partition"] {
        assert!(verdict["faults_effective"][family].as_u64().unwrap() >= 1, "{verdict}");
    }
    assert!(
        verdict["faults_effective"].get("kill").is_none(),
        "its state is not persistent: {verdict}"
    );
    assert_eq!(bench.servers(), [0; 0]);
    assert_eq!(
        bench.read("logs/n2.log"),
        "starting n2\n",
        "the log should contain only its stderr"
    );
}

#[test]
fn a_node_that_answers_reads_from_its_own_copy_is_caught() {
    let Some((bench, file)) = described("--stale") else { return };
    run(&bench, &file, "15s --fail-fast").expect(1);
    let summary = bench.read("summary.md");
    // If no later read saw the value, a stale read is reported as a lost write.
    assert!(summary.contains("violated: linearizability"), "{summary}");
}

#[test]
fn two_leaders_in_one_term_are_detected_from_messages() {
    let Some((bench, file)) = described("--usurper") else { return };
    let text = fs::read_to_string(&file).unwrap();
    fs::write(&file, text + WIRE).unwrap();
    let line = format!("--target {file} --nodes 3 --time 2s --seed 5 --rate 300 --faults none");
    bench.run_decided(&line).expect(1);
    let summary = bench.read("summary.md");
    assert!(
        summary.contains("n1") && summary.contains("n2") && summary.contains("term 1"),
        "{summary}"
    );
}

#[test]
#[ignore = "in .ci/run"]
fn a_node_with_transactions_is_checked_at_its_level_or_the_one_on_the_command_line() {
    let Some((bench, file)) = described("") else { return };
    let line = format!("--target {file} --nodes 3 --time 2s --faults none --workload txn");
    let refused = bench.call(&format!("run {line}")).expect(2);
    assert!(refused.stderr.contains("needs a target with transactions"), "{}", refused.stderr);
    let text = fs::read_to_string(&file).unwrap();
    fs::write(&file, text + "[promises]\nconsistency = \"snapshot-isolation\"\n").unwrap();
    for (flag, level) in
        [("", "snapshot-isolation"), ("--consistency serializable", "serializable")]
    {
        bench.run_decided(&format!("{line} --rate 0 {flag}")).expect(0);
        let plan: serde_json::Value = serde_json::from_str(&bench.read("plan.json")).unwrap();
        assert_eq!(plan["workload"]["consistency"], level);
    }
}

#[test]
fn try_reports_the_traffic_and_stray_output() {
    let Some((bench, file)) = described("--rude") else { return };
    let _slots = small_cluster();
    let output = bench.call(&format!("try {file}")).expect(0).stdout;
    for line in [
        "a read through n3: the value that was written",
        "traffic between nodes: messages on 4 of 6 ordered pairs; never connected: n2-n3",
        "n1 printed 2 invalid messages; the last one was",
        "which is addressed to `lin-kv`, but the only valid destinations are nodes n1 to n3 and clients",
        "kill -9: skipped",
        "leftover processes: none",
    ] {
        assert!(output.contains(line), "no “{line}” in\n{output}");
    }
}

#[test]
fn unsupported_options_are_rejected_and_a_silent_node_is_reported() {
    let Some((bench, file)) = described("") else { return };
    let _slots = small_cluster();
    let refused = bench.call(&format!("run --target {file} --faults kill --time 8s")).expect(2);
    assert!(refused.stderr.contains("a kill loses data by design"), "{}", refused.stderr);
    let refused = bench.call(&format!("run --target {file} --tier proxy --time 8s")).expect(2);
    assert!(refused.stderr.contains("use stdin and stdout"), "{}", refused.stderr);
    let text = "kind = \"maelstrom\"\ncommand = [\"sh\", \"-c\", \"echo ready; cat > all\"]\n[times]\nrestart = \"1s\"\n";
    fs::write(&file, text).unwrap();
    let output = bench.call(&format!("try {file}")).expect(4).stdout;
    let line = "n1 was not ready within 1 s: it has not replied to `init`, but printed “ready” on stdout, which is not JSON";
    assert!(output.contains(line), "{output}");
}
