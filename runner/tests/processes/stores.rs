//! Runs the disk faults against single-node stores on real storage engines (`tests/stores`). Correct engines must survive, and
//! stores that skip syncs or ignore their errors must be caught.
//!
//! `WHITEWATER_TEST_STORES` may name a folder that is searched first for `python3` and `redb-store`, such as the `bin` folder
//! of a virtual environment.

use std::env;
use std::ffi::OsString;
use std::process::Command;

use serde_json::{Value, json};

use crate::harness::{Bench, finish, small_cluster};

const TARGET: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stores/store.toml");
/// The time from one fault to the next, which includes a restart.
const FAULT_INTERVAL_MS: usize = 1_500;

/// The name of a fault and its `pick`, the seed that selects its variant.
type Fault = (&'static str, u64);
const FAILED_SYNCS: Fault = ("disk-fails-random", 1);
const TORN_WRITE: Fault = ("disk-torn-random", 1);
const POWER: Fault = ("power-random", 1);
const POWER_AFTER_FAILED_SYNC: Fault = ("power-random", 9);

fn search_path() -> OsString {
    let first = env::var_os("WHITEWATER_TEST_STORES").map(Into::into);
    let rest = env::var_os("PATH").unwrap_or_default();
    env::join_paths(first.into_iter().chain(env::split_paths(&rest))).unwrap()
}

/// Whether a Python statement succeeds. If it does not, the test is reported as skipped.
fn is_installed(engine: &str, statement: &str) -> bool {
    let output =
        Command::new("python3").env("PATH", search_path()).args(["-c", statement]).output();
    let is_installed = output.is_ok_and(|output| output.status.success());
    if !is_installed {
        eprintln!(
            "skipped: the {engine} store is not installed (see runner/tests/stores/store.py)"
        );
    }
    is_installed
}

fn has_power_faults() -> bool {
    let families = Bench::new().call("faults --json").expect(0).stdout;
    let power = families.lines().find(|line| line.contains(r#""family":"power""#)).unwrap();
    let is_available = power.contains(r#""lacking":null"#);
    if !is_available {
        eprintln!("skipped: {power}");
    }
    is_available
}

fn plan(faults: &[Fault]) -> Value {
    let family = faults[0].0.split('-').next().unwrap();
    let scheduled = faults.iter().enumerate().map(|(index, (fault, pick))| {
        json!({"id": index + 1, "fault": fault, "at_ms": 400 + index * FAULT_INTERVAL_MS, "duration_ms": 300, "pick": pick})
    });
    json!({
        "schema_version": 2, "seed": 1, "nodes": 1, "time_ms": 400 + faults.len() * FAULT_INTERVAL_MS,
        "workload": {
            "name": "register", "clients": 5, "keys": 50, "rate": 200, "operation_deadline_ms": 1000,
            "operations_per_key": 300, "unknown_per_key": 20, "without": ["cas"],
        },
        "families": [family],
        "faults": scheduled.collect::<Vec<_>>(),
        "requirements": {
            "operations_ok_min": {}, "fault_kinds": [family],
            "families": {family: {"leader_hit": false, "leader_spared": false}},
        },
    })
}

/// Injects the faults in order, requires a pass, and returns the fault records.
fn run(environment: &[(&str, &str)], faults: &[Fault]) -> String {
    run_plan(environment, &plan(faults), 0)
}

/// A lost write shows only if it was acknowledged, and its key is read before the next write. So the plan waits for
/// many writes that the fault will lose, however slow the disk is.
fn assert_caught(environment: &[(&str, &str)], fault: Fault) {
    let mut plan = plan(&[fault]);
    let wait_stage = if fault == FAILED_SYNCS { 2 } else { 0 };
    plan["faults"][0]["stage"] = json!({"sequence": 1, "number": 1, "until": 3});
    plan["faults"].as_array_mut().unwrap().push(json!({
        "id": 2, "fault": "wait", "at_ms": 400, "duration_ms": 0, "pick": 0,
        "until_failover": {"writes": 40, "within_ms": 60_000}, "stage": {"sequence": 1, "number": wait_stage},
    }));
    run_plan(environment, &plan, 1);
}

fn run_plan(environment: &[(&str, &str)], plan: &Value, exit: i32) -> String {
    let (_slots, bench) = (small_cluster(), Bench::new());
    std::fs::write(bench.path("plan.json"), plan.to_string()).unwrap();
    let mut command = bench.command("run --plan plan.json --target");
    command.arg(TARGET).current_dir(bench.path("")).env("PATH", search_path());
    let child = command.envs(environment.iter().copied()).spawn().unwrap();
    finish(child, &format!("{environment:?} {plan}")).expect(exit);
    bench.read("faults.jsonl")
}

/// Returns the records of the `disk` faults.
fn check_engine(engine: &str) -> String {
    let records = run(&[("ENGINE", engine)], &[FAILED_SYNCS, TORN_WRITE]);
    if has_power_faults() {
        run(&[("ENGINE", engine)], &[POWER_AFTER_FAILED_SYNC, POWER]);
        assert_caught(&[("ENGINE", engine), ("SYNC", "off")], POWER);
    }
    records
}

#[test]
#[ignore = "in .ci/run"]
fn sqlite_loses_data_only_without_syncs() {
    if is_installed("sqlite", "import sqlite3") {
        assert!(check_engine("sqlite").contains("unsynced sectors of data.db"));
    }
}

#[test]
#[ignore = "in .ci/run"]
fn lmdb_loses_data_only_without_syncs() {
    if is_installed("lmdb", "import lmdb") {
        assert!(check_engine("lmdb").contains("data.mdb was left alone"));
    }
}

#[test]
#[ignore = "in .ci/run"]
fn rocksdb_loses_data_only_without_syncs() {
    if is_installed("rocksdb", "import rocksdict") {
        assert!(check_engine("rocksdb").contains(".log survived"));
    }
}

#[test]
#[ignore = "in .ci/run"]
fn redb_loses_data_only_without_syncs() {
    if is_installed("redb", "import shutil; assert shutil.which('redb-store')") {
        assert!(check_engine("redb").contains("unsynced sectors of data.redb"));
    }
}

#[test]
#[ignore = "in .ci/run"]
fn a_store_that_ignores_or_retries_a_failed_sync_is_caught() {
    if is_installed("log", "pass") {
        for policy in ["ignore", "retry"] {
            assert_caught(&[("ENGINE", "log"), ("ON_SYNC_ERROR", policy)], FAILED_SYNCS);
        }
    }
}

#[test]
#[ignore = "in .ci/run"]
fn a_store_that_panics_at_a_failed_sync_passes() {
    if !is_installed("log", "pass") {
        return;
    }
    let records = run(&[("ENGINE", "log")], &[FAILED_SYNCS]);
    assert!(records.contains("failed with EIO"), "{records}");
    if has_power_faults() {
        let records = run(&[("ENGINE", "log")], &[POWER_AFTER_FAILED_SYNC; 2]);
        assert!(records.contains("failed sync"), "{records}");
    }
}
