//! Staged faults on real processes, in both modes: each has its effect, and the correct server survives it.

use std::fs;

use serde_json::{Value, json};

use crate::deterministic::modes;
use crate::harness::{Bench, Outcome, lines, one_core};

/// Snapshot intervals in entries. A run reaches the first many times, and never reaches the second.
const FREQUENT_SNAPSHOTS: u64 = 40;
const NO_SNAPSHOTS: u64 = 1_000_000;
/// The burst clients are numbered after the six ordinary ones.
const FIRST_BURST_CLIENT: u64 = 6;

/// A fault of the plan's only sequence, with some more fields.
fn staged(fault: &str, mut stage: Value, mut fields: Value) -> Value {
    (stage["sequence"], stage["name"]) = (json!(1), json!("tested"));
    (fields["fault"], fields["stage"]) = (json!(fault), stage);
    (fields["at_ms"], fields["pick"]) = (json!(300), json!(7));
    fields
}

fn run(bench: &Bench, mut faults: Vec<Value>, snapshot_entries: u64, flags: &str) -> Outcome {
    faults.iter_mut().zip(1..).for_each(|(fault, id)| fault["id"] = json!(id));
    let plan = json!({
        "schema_version": 2, "seed": 1, "nodes": 3, "time_ms": 2_000,
        "snapshot_entries": snapshot_entries,
        "workload": {
            "name": "append", "clients": 6, "keys": 4, "rate": 150, "operation_deadline_ms": 1_000,
            "operations_per_key": 300, "unknown_per_key": 20,
            "scrutiny": {"burst_clients": 4, "impatient": true, "leaves_leaderless": true},
        },
        "families": [], "extras": ["kill", "partition"], "faults": faults,
        "requirements": {"operations_ok_min": {}, "fault_kinds": []},
    });
    let path = bench.path("staged.json");
    fs::write(&path, plan.to_string()).unwrap();
    let _slots = one_core();
    bench.run_decided(&format!("--plan {} {flags}", path.display()))
}

fn coverage(bench: &Bench) -> Value {
    serde_json::from_str(&bench.read("coverage.json")).unwrap()
}

#[test]
#[ignore = "in .ci/run"]
fn crashes_land_in_snapshots_and_the_report_lists_their_steps() {
    modes().for_each(crash_in_snapshots);
}

fn crash_in_snapshots(mode: &str) {
    let bench = Bench::new();
    let at_step =
        json!({"duration_ms": 50, "trigger": {"on": "step", "after_ms": 0, "within_ms": 8_000}});
    let crash = |number| {
        let stage = json!({"number": number, "after_ms": 700, "roles": ["followers"]});
        staged("kill-random", stage, at_step.clone())
    };
    run(
        &bench,
        (0..4).map(crash).collect(),
        FREQUENT_SNAPSHOTS,
        &format!("--target black-box {mode}"),
    )
    .expect(0);
    let coverage = coverage(&bench);
    let steps = coverage["steps"].as_array().unwrap();
    let mut hit = steps.iter().filter(|it| it["before"] != 0 || it["after"] != 0);
    let file = hit.find_map(|it| it["file"].as_str().filter(|file| file.contains("snap")));
    let file = file.unwrap_or_else(|| panic!("{coverage}"));
    assert!(bench.read("faults.jsonl").contains(file) && bench.read("report.html").contains(file));
    assert_eq!(coverage["sequences"]["tested"], 1);
}

#[test]
fn a_held_leader_gets_a_long_tail_and_its_messages_arrive_later() {
    let bench = Bench::new();
    let has_namespaces = bench.call("doctor --namespaces").exit == 0;
    for flags in modes().chain(has_namespaces.then_some("--tier namespaces")) {
        let fields = json!({"duration_ms": 0, "burst": true, "until_failover": {"after_ms": 100, "within_ms": 15_000}});
        let hold = staged("partition-hold", json!({"number": 0, "roles": ["leader"]}), fields);
        // A snapshot from the new leader could replace the tail without truncating it.
        run(&bench, vec![hold], NO_SNAPSHOTS, flags).expect(0);
        let fault = &lines(&bench.latest().join("faults.jsonl"))[0];
        assert!(
            fault["effective"] == true && fault["effects"].to_string().contains("held"),
            "{fault}"
        );
        let leader = fault["nodes"][0].as_str().unwrap();
        let history = lines(&bench.latest().join("history.jsonl"));
        assert!(
            history.iter().any(|it| it["process"] == FIRST_BURST_CLIENT && it["node"] == leader),
            "{flags}: {leader} got no burst during {fault}"
        );
        let trace = lines(&bench.latest().join(format!("trace/{leader}.jsonl")));
        assert!(
            trace.iter().any(|it| it["event"] == "truncate"),
            "{flags}: {leader} did not truncate its log after {fault}"
        );
    }
}

#[test]
#[ignore = "in .ci/run"]
fn a_sequence_changes_the_load_and_crashes_a_node_at_each_step_of_its_catch_up() {
    modes().for_each(crash_in_catch_up);
}

fn crash_in_catch_up(mode: &str) {
    let bench = Bench::new();
    let kill = |number: u32, load: &str, fields: Value| {
        let stage =
            json!({"number": number, "until": number + 1, "roles": ["chosen"], "load": load});
        staged("kill-random", stage, fields)
    };
    let at_next = json!({"duration_ms": 50, "trigger": {"on": "next-step", "within_ms": 8_000}});
    let faults = vec![
        kill(0, "heavy", json!({"duration_ms": 1_500})),
        kill(1, "usual", at_next.clone()),
        kill(2, "usual", at_next),
        kill(3, "read-only", json!({"duration_ms": 500})),
    ];
    run(&bench, faults, FREQUENT_SNAPSHOTS, &format!("--target black-box {mode}")).expect(0);
    let steps = coverage(&bench)["steps"].as_array().unwrap().clone();
    assert_eq!(steps.iter().filter(|it| it["after"] == 1).count(), 2, "{steps:?}");
    let history = lines(&bench.latest().join("history.jsonl"));
    let loads: Vec<_> =
        history.iter().filter(|it| it["f"] == "load").map(|it| &it["value"]).collect();
    assert_eq!(loads, ["heavy", "usual", "read-only", "usual"]);
    assert!(history.iter().any(|it| it["process"] == FIRST_BURST_CLIENT && it["f"] == "append"));
}
