//! A stuck cluster is kept stuck until the verdict is known, and a weak run continues.

use std::fs;

use serde_json::{Value, json};

use crate::deterministic;
use crate::harness::{Bench, Outcome, all_cores, finish, lines, room_for};
use crate::misbehaviour::has_python;

const TARGET: &str = r#"
ports = ["http"]
command = "python3 {here}/file_lock.py {host} {http} {cluster.dir}"
[client.http]
read = { get = "/{key}", absent = { status = 404 } }
write = { put = "/{key}", body = "{value}" }
[status.http]
get = "/status"
leads = "/leads"
"#;

fn run(bench: &Bench, more_of_target: &str, flags: &str) -> Outcome {
    fs::write(bench.path("file_lock.py"), include_str!("../targets/file_lock.py")).unwrap();
    fs::write(bench.path("t.toml"), format!("{TARGET}{more_of_target}")).unwrap();
    let line = format!("run --target t.toml {flags}");
    let _slots = room_for(&line);
    finish(bench.command(&line).current_dir(bench.path("")).spawn().unwrap(), &line)
}

/// Runs one pause, and returns the exit code and the fault records.
fn run_pause(
    bench: &Bench,
    mode: &str,
    more_of_target: &str,
    mut fault: Value,
    writes: u32,
) -> (i32, Vec<Value>) {
    (fault["id"], fault["at_ms"], fault["pick"]) = (json!(1), json!(0), json!(1));
    let plan = json!({
        "schema_version": 2, "seed": 1, "nodes": 3, "time_ms": 100, "families": ["pause"], "faults": [fault],
        "workload": {
            "name": "register", "clients": 6, "keys": 4, "rate": 100, "operation_deadline_ms": 500,
            "operations_per_key": 300, "unknown_per_key": 20,
        },
        "requirements": {
            "operations_ok_min": {"write": {"before": 5, "during": writes, "after": 5}},
            "families": {"pause": {}},
        },
    });
    fs::write(bench.path("plan.json"), plan.to_string()).unwrap();
    let outcome = run(bench, more_of_target, &format!("--plan plan.json {mode}"));
    eprintln!("{outcome:?}");
    (outcome.exit, lines(&bench.latest().join("faults.jsonl")))
}

#[test]
#[ignore = "in .ci/run"]
fn a_leader_that_is_never_replaced_is_a_violation_with_the_default_bound() {
    let Some(bench) = deterministic::bench().filter(|_| has_python()) else { return };
    let flags =
        "--deterministic --nodes 3 --faults pause --seed 1 --rate 40 --clients 4 --time 20s";
    let outcome = run(&bench, "", &format!("{flags} --fail-fast")).expect(1);
    assert!(outcome.stdout.contains("did not elect a leader"), "{}", outcome.stdout);
    let history = lines(&bench.latest().join("history.jsonl"));
    let certain = history.iter().find(|it| it["f"] == "certain").expect("an early end");
    assert_eq!(certain["value"]["signature"], "liveness/no-service");
}

/// Pauses the leader for less than the liveness bound, checks that the run kept it paused, and returns the exit code.
fn pause_briefly(bench: &Bench, mode: &str) -> i32 {
    let pause = json!({"fault": "pause-leader", "duration_ms": 2_500});
    let times = "[times]\nelection = '300ms'\nliveness = '4s'";
    let (exit, faults) = run_pause(bench, mode, times, pause, 0);
    let [from_ns, to_ns] = ["started_at_ns", "healed_at_ns"].map(|it| faults[0][it].as_u64());
    assert!(to_ns.unwrap() - from_ns.unwrap() > 4_000_000_000, "{faults:?}");
    exit
}

#[test]
fn a_short_pause_is_kept_until_it_is_a_violation() {
    let Some(bench) = deterministic::bench().filter(|_| has_python()) else { return };
    assert_eq!(pause_briefly(&bench, "--deterministic"), 1);
}

/// If the machine stalls, the wait gets longer, and the verdict stays.
#[test]
#[ignore = "in .ci/run"]
fn a_short_pause_is_kept_beyond_the_bound_in_real_time() {
    let Some(bench) = has_python().then(Bench::new) else { return };
    // That has a limit, which other tests beside this one could exceed.
    let _slots = all_cores();
    assert_eq!(pause_briefly(&bench, ""), 1);
}

#[test]
#[ignore = "in .ci/run"]
fn the_fault_phase_lasts_until_enough_writes_have_succeeded() {
    let Some(bench) = has_python().then(Bench::new) else { return };
    let pause = json!({"fault": "pause-follower", "duration_ms": 50});
    assert_eq!(run_pause(&bench, "", "", pause, 50).0, 0);
}

#[test]
fn a_fault_that_never_works_is_repeated_three_times() {
    let Some(bench) = has_python().then(Bench::new) else { return };
    let trigger = json!({"on": "restart", "within_ms": 50});
    let pause = json!({"fault": "pause-follower", "duration_ms": 50, "trigger": trigger});
    let (exit, faults) = run_pause(&bench, "", "", pause, 0);
    let repeats: Vec<_> = faults.iter().map(|it| it["repeats"].as_u64()).collect();
    assert_eq!((exit, &repeats[..]), (3, &[None, Some(1), Some(1), Some(1)][..]));
    assert_eq!(faults[0]["skip"]["cause"], "no-trigger");
    assert!(bench.read("run.json").contains("Raise the plan's `time_ms`"));
    assert!(bench.read("report.html").contains("Add or extend a trace"));
}

/// Runs a server that refuses the first writes of one key, which the load retires long before the end.
fn refuse_one_key(status: u32, count: u32) -> Option<Outcome> {
    let bench = deterministic::bench().filter(|_| has_python())?;
    let plan = json!({
        "schema_version": 2, "seed": 1, "nodes": 1, "time_ms": 4_000, "families": ["kill"],
        "faults": [{"id": 1, "fault": "kill-random", "at_ms": 0, "duration_ms": 50, "pick": 1}],
        "workload": {
            "name": "register", "clients": 6, "keys": 4, "rate": 100, "operation_deadline_ms": 200,
            "operations_per_key": 30, "unknown_per_key": 20,
        },
        "requirements": {
            "operations_ok_min": {"write": {"before": 5, "during": 5, "after": 5}},
            "families": {"kill": {}},
        },
    });
    fs::write(bench.path("plan.json"), plan.to_string()).unwrap();
    let refusals = format!("--server-arg={status} --server-arg={count}");
    Some(run(&bench, "", &format!("--plan plan.json --deterministic {refusals}")))
}

#[test]
#[ignore = "in .ci/run"]
fn a_key_that_stays_unwritable_is_a_violation_whatever_the_refusal_means() {
    // The outcome of the first is definite, and that of the second is unknown.
    for status in [409, 503] {
        let Some(outcome) = refuse_one_key(status, 100_000) else { return };
        let outcome = outcome.expect(1);
        assert!(outcome.stdout.contains("Some keys can no longer be written"), "{outcome:?}");
    }
}

#[test]
#[ignore = "in .ci/run"]
fn a_key_that_can_be_written_again_in_the_final_phase_passes() {
    let Some(outcome) = refuse_one_key(503, 15) else { return };
    outcome.expect(0);
}
