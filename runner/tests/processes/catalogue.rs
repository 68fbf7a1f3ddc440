//! Every fault has its effect and every trigger fires, in real time and in deterministic mode. The
//! correct server survives them all.

use std::collections::BTreeSet;
use std::fs;

use serde_json::{Value, json};

use crate::deterministic;
use crate::harness::{Bench, WHITEWATER, lines};

/// The minimum duration of a fault. It allows for several heartbeats and syncs.
const FAULT_MS: u64 = 400;

/// Executes each list of faults as a sequence, so that the cluster recovers in between. A fault
/// whose trigger does not fire is skipped, and so has no effect.
fn execute(sequences: &[Vec<Value>], nodes: u32, flags: &str) {
    let (mut faults, mut program) = (Vec::new(), Vec::new());
    for (sequence, number) in sequences.iter().zip(1..) {
        let mut steps = Vec::new();
        for mut fault in sequence.iter().cloned() {
            (fault["in_program"], fault["pick"]) = (json!(true), json!(number));
            (fault["id"], fault["at_ms"]) = (json!(faults.len() + 1), json!(number * FAULT_MS));
            steps.push(json!({"do": fault["id"]}));
            faults.push(fault);
        }
        let step = if steps.len() == 1 { steps.remove(0) } else { json!({"parallel": steps}) };
        program.push(json!({"sequence": {"steps": [step]}}));
    }
    // A required family must hit the leader and spare it, but this one is never an extra.
    let (required, extras): (BTreeSet<_>, BTreeSet<_>) = faults
        .iter()
        .filter_map(|it| it["fault"].as_str()?.split('-').next())
        .partition(|it| *it == "corruption");
    // On a busy machine a short fault may have no effect. The run then repeats a required one for longer.
    let names: BTreeSet<_> = faults.iter().filter_map(|it| it["fault"].as_str()).collect();
    let required_faults: Vec<_> = names.iter().map(|name| json!({"fault": name})).collect();
    // A follower's backlog must be far larger than the least that counts as a burst. A snapshot of four keys is not.
    let needs_backlog = faults.iter().any(|it| it["trigger"]["on"] == "catch-up");
    let (rate, snapshot_entries) = if needs_backlog { (150, 100_000) } else { (50, 40) };
    let plan = json!({
        "schema_version": 3, "seed": 1, "nodes": nodes, "snapshot_entries": snapshot_entries,
        "time_ms": (sequences.len() as u64 + 2) * FAULT_MS,
        "workload": {
            "name": "append", "clients": 6, "keys": 4, "rate": rate, "operation_deadline_ms": 1_000,
            "operations_per_key": 300, "unknown_per_key": 20, "scrutiny": {"burst_clients": 4},
        },
        "families": required, "extras": extras, "faults": faults, "program": program,
        "requirements": {"operations_ok_min": {}, "fault_kinds": [], "faults": required_faults},
    });
    let bench = Bench::new();
    let path = bench.path("plan.json");
    fs::write(&path, plan.to_string()).unwrap();
    bench.run_decided(&format!("--plan {} {flags}", path.display())).expect(0);
    let records = lines(&bench.latest().join("faults.jsonl"));
    for fault in &faults {
        let tries = faults
            .iter()
            .filter(|it| (&it["fault"], &it["trigger"]) == (&fault["fault"], &fault["trigger"]));
        let ids: Vec<_> = tries.map(|it| &it["id"]).collect();
        let is_own = |it: &&Value| ids.contains(&&it["id"]) || ids.contains(&&it["repeats"]);
        let own: Vec<_> = records.iter().filter(is_own).collect();
        assert!(own.iter().any(|it| it["effective"] == true), "{fault}: {own:?}");
    }
}

fn fault(name: &str, duration_ms: u64) -> Value {
    json!({"fault": name, "duration_ms": duration_ms})
}

/// Injects the faults of the chosen families, except those that the bundled server or the machine cannot have.
fn inject_every_fault(mode: &str, is_chosen: fn(&str) -> bool) {
    let listed = Bench::new().call("faults --json").expect(0).stdout;
    let families = listed.lines().map(|it| serde_json::from_str::<Value>(it).unwrap());
    let families: Vec<_> = families.filter(|it| it["lacking"].is_null()).collect();
    assert!(families.len() >= 8, "{listed}");
    for family in families.iter().filter(|it| is_chosen(it["family"].as_str().unwrap())) {
        let names =
            family["faults"].as_array().unwrap().iter().map(|it| it["name"].as_str().unwrap());
        // No Raft server promises to survive the silent loss of its synced data.
        let names = names.filter(|it| *it != "corruption-cut-random");
        // The bundled server's addresses are fixed, and it trusts its followers' disks. `cluster_life.rs` tests these on another.
        let names = names.filter(|it| *it != "membership-readdress" && !it.starts_with("erase"));
        let other = (family["family"] == "swap").then(|| format!("--other-server {WHITEWATER}"));
        // A bridge blocks nothing if it is the leader, so it is tried with several nodes.
        let names = names.flat_map(|it| vec![it; if it == "partition-bridge" { 4 } else { 1 }]);
        let sequence = |name| {
            let mut both = match name {
                // The end of a hold makes a large transfer.
                "link-stall-transfer" => {
                    vec![fault(name, 5_000), fault("partition-hold-incoming", 4_000)]
                }
                // The server reads its files when it restarts.
                "io-read" => vec![fault("kill-random", FAULT_MS), fault(name, 50)],
                // It creates files only for a snapshot, which the usual load may not reach in time.
                "io-step" | "io-full" => vec![fault(name, FAULT_MS)],
                _ => return vec![fault(name, FAULT_MS)],
            };
            both.iter_mut().for_each(|it| it["roles"] = json!(["chosen"]));
            both[0]["load"] = json!("heavy");
            both
        };
        let sequences: Vec<_> = names.map(sequence).collect();
        if !sequences.is_empty() {
            execute(&sequences, 5, &format!("{mode} {}", other.unwrap_or_default()));
        }
    }
}

fn fire_every_trigger(mode: &str) {
    let mut deaf = fault("partition-hold-incoming", 4_000);
    deaf["roles"] = json!(["chosen"]);
    let causes = [
        (None, "append new-file renamed-file removed-file step sync new-step"),
        (Some(fault("kill-leader", 1_500)), "new-leader election vote"),
        (
            Some(fault("kill-follower", 2_000)),
            "snapshot-sent restart served-again next-step caught-up",
        ),
        (Some(deaf), "behind catch-up"),
        (Some(fault("membership-remove-follower", 500)), "change"),
    ];
    for (cause, triggers) in causes {
        let sequence = |on| {
            let mut kill = fault("kill-random", 50);
            kill["trigger"] =
                json!({"on": on, "within_ms": 20_000, "entries": (on == "behind").then_some(5)});
            cause.iter().cloned().chain([kill]).collect()
        };
        execute(&triggers.split(' ').map(sequence).collect::<Vec<_>>(), 3, mode);
    }
}

fn is_of_network(family: &str) -> bool {
    ["partition", "link", "loss"].contains(&family)
}

fn is_of_storage(family: &str) -> bool {
    ["disk", "io", "power", "corruption"].contains(&family)
}

fn is_other(family: &str) -> bool {
    !is_of_network(family) && !is_of_storage(family)
}

#[test]
#[ignore = "in .ci/run"]
fn every_network_fault_has_an_effect_in_deterministic_mode() {
    if deterministic::bench().is_some() {
        inject_every_fault("--deterministic", is_of_network);
    }
}

#[test]
#[ignore = "in .ci/run"]
fn every_network_fault_has_an_effect_in_real_time() {
    inject_every_fault("", is_of_network);
}

#[test]
#[ignore = "in .ci/run"]
fn every_storage_fault_has_an_effect_in_deterministic_mode() {
    if deterministic::bench().is_some() {
        inject_every_fault("--deterministic", is_of_storage);
    }
}

#[test]
#[ignore = "in .ci/run"]
fn every_storage_fault_has_an_effect_in_real_time() {
    inject_every_fault("", is_of_storage);
}

#[test]
#[ignore = "in .ci/run"]
fn every_other_fault_has_an_effect_in_deterministic_mode() {
    if deterministic::bench().is_some() {
        inject_every_fault("--deterministic", is_other);
    }
}

#[test]
#[ignore = "in .ci/run"]
fn every_other_fault_has_an_effect_in_real_time() {
    inject_every_fault("", is_other);
}

#[test]
#[ignore = "in .ci/run"]
fn every_trigger_fires_in_deterministic_mode() {
    if deterministic::bench().is_some() {
        fire_every_trigger("--deterministic");
    }
}

#[test]
#[ignore = "in .ci/run"]
fn every_trigger_fires_in_real_time() {
    fire_every_trigger("");
}
