//! Choices, cold keys and large values on real servers.

use std::fs;

use crate::deterministic;
use crate::harness::{Bench, Outcome, lines};
use crate::misbehaviour::FILES;

const TARGET: &str = r#"
ports = ["http"]
command = "python3 {here}/misbehaving.py {choice.habit} {id} {dir} {all.http}"

[choices]
habit = ["none", "stumbles", "refuses-long", "cuts-long", "numbers-only", "undeletes", "drops-long", "fails-long", "fails-deleted", "blanks-long"]

[client.http]
read = { get = "/keys/{key}", value = "/value" }
write = { put = "/keys/{key}", body = "{value}" }
delete = { delete = "/keys/{key}" }
"#;

fn run(bench: &Bench, habit: &str) -> Outcome {
    run_with_data(bench, habit, 20, 200_000)
}

fn run_with_data(bench: &Bench, habit: &str, cold_keys: u32, value_bytes: u32) -> Outcome {
    for (name, text) in FILES.into_iter().chain([("t.toml", TARGET)]) {
        fs::write(bench.path(name), text).unwrap();
    }
    let choices = format!(
        "--choice habit={habit} --choice value_bytes={value_bytes} --choice cold_keys={cold_keys}"
    );
    let time = if habit.contains("--deterministic") { "8s" } else { "3s" };
    let target = bench.path("t.toml");
    bench.run_decided(&format!(
        "--target {} --nodes 1 --faults none --seed 1 --clients 4 --rate 100 --time {time} {choices}",
        target.display()
    ))
}

#[test]
#[ignore = "in .ci/run"]
fn data_that_a_server_refuses_is_left_out_with_a_note() {
    for (habit, note) in
        [("refuses-long", "values of more than"), ("numbers-only", "values other than numbers")]
    {
        let bench = Bench::new();
        run(&bench, habit).expect(0);
        assert!(
            bench.read("run.json").contains(note)
                && bench.read("history.jsonl").contains("k800000001"),
            "{habit}"
        );
    }
    run(&Bench::new(), "exits").expect(2);
}

#[test]
#[ignore = "in .ci/run"]
fn one_unrelated_error_does_not_leave_long_values_out() {
    let Some(bench) = deterministic::bench() else { return };
    run_with_data(&bench, "stumbles --deterministic", 20, 256).expect(0);
    assert!(!bench.read("run.json").contains("values of more than"));
}

/// On a busy machine a long value can be left out for being slow, so these runs use virtual time.
#[test]
#[ignore = "in .ci/run"]
fn a_damaged_lost_or_undeleted_value_is_a_violation_and_the_history_stays_small() {
    let Some(bench) = deterministic::bench() else { return };
    run(&bench, "cuts-long --deterministic").expect(1);
    run(&bench, "drops-long --deterministic").expect(1);
    run(&bench, "blanks-long --deterministic").expect(1);
    // Deletes need many keys, and no large values to take their turns. With one key, only the probe before the faults deletes.
    run_with_data(&bench, "undeletes --deterministic", 200, 0).expect(1);
    run_with_data(&bench, "undeletes --deterministic", 1, 0).expect(3);
    run(&bench, "none --deterministic").expect(0);
    let history = bench.read("history.jsonl");
    assert!(history.contains("k90000000") && history.lines().all(|it| it.len() < 1_000));
}

#[test]
#[ignore = "in .ci/run"]
fn data_that_is_acknowledged_but_cannot_be_read_prevents_a_pass() {
    let Some(bench) = deterministic::bench() else { return };
    for (habit, what) in [("fails-long", "a value of 4096 bytes"), ("fails-deleted", "a delete")] {
        fs::write(bench.path("t.toml"), TARGET).unwrap();
        FILES.into_iter().for_each(|(name, text)| fs::write(bench.path(name), text).unwrap());
        let flags = "--deterministic --nodes 1 --faults none --time 3s --choice value_bytes=9000 --choice cold_keys=20";
        let target = bench.path("t.toml");
        bench
            .call(&format!("run --target {} --choice habit={habit} {flags}", target.display()))
            .expect(3);
        assert!(
            bench.read("run.json").contains(&format!("acknowledged {what}, but a read failed"))
        );
    }
}

#[test]
fn deleted_keys_stay_deleted_across_restarts() {
    let Some(bench) = deterministic::bench() else { return };
    let faults = bench.faults("wait for 2s\nkill all for 100ms");
    let data = "--choice cold_keys=100 --choice value_bytes=100";
    bench.run_decided(&format!("--deterministic --nodes 1 --seed 1 {faults} {data}")).expect(0);
    let history = lines(&bench.latest().join("history.jsonl"));
    let mut deleted = history.iter().filter(|it| it["f"] == "delete" && it["type"] == "ok");
    assert!(deleted.any(|delete| {
        let last = history.iter().rfind(|it| it["key"] == delete["key"]).unwrap();
        last["f"] == "read" && last["type"] == "ok" && last["value"].is_null()
    }));
}
