//! Servers whose responses are easy to misread, and servers that cannot take every value.

use std::fs;

use crate::deterministic;
use crate::harness::{Bench, Outcome, finish, small_cluster};

const TARGET: &str = r#"
ports = ["http"]
command = "python3 {here}/responding.py HABIT {id} {host} {http}"
promises.persistent = false

[client.http]
read = { get = "/{key}", value = "/value" }
write = { put = "/{key}", body = "{value}", previous = "/old" }
"#;
const RUN: &str = "run --deterministic --faults none --seed 1 --clients 4 --rate 100";
const PLAIN: &str = "--nodes 1 --time 3s --choice value_bytes=0 --choice cold_keys=0";

fn target(bench: &Bench, habit: &str, more: &str) -> String {
    fs::write(bench.path("responding.py"), include_str!("../targets/responding.py")).unwrap();
    fs::write(bench.path("t.toml"), TARGET.replace("HABIT", habit) + more).unwrap();
    bench.path("t.toml").display().to_string()
}

fn run(bench: &Bench, habit: &str, more: &str, flags: &str) -> Outcome {
    bench.call(&format!("{RUN} --target {} {flags}", target(bench, habit, more)))
}

/// The terminal's line breaks do not matter.
#[track_caller]
fn assert_prints(outcome: Outcome, exit: i32, text: &str) {
    let printed = Vec::from_iter(outcome.stdout.split_whitespace()).join(" ");
    assert!(printed.contains(text), "{text}: {outcome:?}");
    outcome.expect(exit);
}

#[test]
#[ignore = "in .ci/run"]
fn an_error_with_a_success_status_is_shown_and_is_a_violation_only_if_it_is_forbidden() {
    let Some(bench) = deterministic::bench() else { return };
    assert_prints(run(&bench, "busy", "", PLAIN), 0, r#"{"status": "busy"}"#);
    let rule = "[[errors]]\nbody = 'busy'\nmeans = 'violation'";
    assert_prints(run(&bench, "busy", rule, PLAIN), 1, "must never happen");
    let follower = run(&bench, "none", "", &PLAIN.replace("nodes 1", "nodes 2"));
    assert_prints(follower, 0, r#"{"leader": "n1"}"#);
}

#[test]
#[ignore = "in .ci/run"]
fn successes_of_a_new_shape_are_not_called_an_outage() {
    let Some(bench) = deterministic::bench() else { return };
    let outcome = run(&bench, "changes", "[times]\nliveness = '3s'", &PLAIN.replace("3s", "12s"));
    assert_prints(outcome, 3, "unless a new kind of response is a success");
}

#[test]
fn a_wrong_response_is_quoted_in_the_terminal_and_in_the_report() {
    let Some(bench) = deterministic::bench() else { return };
    assert_prints(
        run(&bench, "forgets", "", PLAIN),
        1,
        r#""value": null}” (read as absent, because"#,
    );
    assert!(bench.read("report.html").contains("(read as absent, because"));
    assert_prints(run(&bench, "echoes", "", PLAIN), 1, "returned a previous value");
}

#[test]
#[ignore = "in .ci/run"]
fn a_value_that_is_cut_or_stops_the_server_is_a_finding_but_a_quota_is_not() {
    let Some(bench) = deterministic::bench() else { return };
    let data = |bytes: u32| {
        format!("--nodes 1 --time 8s --choice cold_keys=200 --choice value_bytes={bytes}")
    };
    run(&bench, "none", "", &data(100)).expect(0);
    run(&bench, "splits", "", &data(100)).expect(1);
    let wedged = run(&bench, "wedges", "[times]\nelection = '10s'", &data(5_000));
    assert_prints(wedged, 3, "after a write of 5000 bytes");
    assert_prints(run(&bench, "quota", "", &data(1 << 20)), 4, "filled a quota");
}

#[test]
#[ignore = "in .ci/run"]
fn try_finds_a_wrong_claim_about_a_response() {
    let (bench, _slots) = (Bench::new(), small_cluster());
    let rule = "[[errors]]\nbody = 'leader'\nmeans = 'not-leader'";
    for (habit, test) in [
        ("keeps-refused", "WRONG a refused write"),
        ("echoes", "WRONG the previous value"),
        ("inserts", "WRONG a second write"),
    ] {
        assert_prints(
            bench.call(&format!("try {} --nodes 2", target(&bench, habit, rule))),
            2,
            test,
        );
    }
}

#[test]
#[ignore = "in .ci/run"]
fn the_files_for_ci_follow_the_expectation_of_a_control() {
    let Some(bench) = deterministic::bench() else { return };
    for (habit, exit) in [("forgets", 0), ("none", 3)] {
        let words =
            format!("{RUN} --target {} {PLAIN} --expect violation", target(&bench, habit, ""));
        let slots = small_cluster();
        let child = bench.command(&words).env("GITHUB_ACTIONS", "true").spawn().unwrap();
        assert_eq!(finish(child, &words).expect(exit).stdout.contains("::error"), exit != 0);
        drop(slots);
        assert_eq!(
            bench.read("summary.md").starts_with("## The positive control passed"),
            exit == 0
        );
        let again = bench.path("again.xml");
        bench
            .call(&format!("check latest --expect violation --junit {}", again.display()))
            .expect(exit);
        for xml in [bench.read("junit.xml"), fs::read_to_string(again).unwrap()] {
            assert_eq!(xml.contains("<failure") || xml.contains("<error"), exit != 0, "{xml}");
        }
    }
}

#[test]
#[ignore = "in .ci/run"]
fn a_write_that_only_inserts_is_not_blamed_for_stale_reads() {
    let Some(bench) = deterministic::bench() else { return };
    let outcome = run(&bench, "inserts", "", PLAIN);
    assert!(
        outcome.stdout.contains("were recorded as unknown")
            && !outcome.stdout.contains("VIOLATION"),
        "{outcome:?}"
    );
}

#[test]
#[ignore = "in .ci/run"]
fn a_delete_must_say_rightly_whether_its_key_existed() {
    let Some(bench) = deterministic::bench() else { return };
    let delete = "delete = { delete = '/{key}', existed = '/existed' }";
    let flags = "--nodes 1 --time 8s --choice cold_keys=200 --choice value_bytes=0";
    run(&bench, "none", delete, flags).expect(0);
    assert_prints(run(&bench, "counts-tombstones", delete, flags), 1, r#"{"existed": true}"#);
    assert_prints(run(&bench, "counts-none", delete, flags), 1, r#"{"existed": false}"#);
}

#[test]
#[ignore = "in .ci/run"]
fn a_successful_read_that_no_rule_fits_is_shown() {
    let Some(bench) = deterministic::bench() else { return };
    let path = target(&bench, "busy", "");
    let text = fs::read_to_string(&path)
        .unwrap()
        .replace("value = \"/value\"", "value = '/value', absent = { body = 'null' }");
    fs::write(&path, text).unwrap();
    assert_prints(
        bench.call(&format!("{RUN} --target {path} {PLAIN}")),
        0,
        "`value` matches nothing",
    );
}

#[test]
#[ignore = "in .ci/run"]
fn a_read_that_is_set_aside_does_not_hide_a_lost_write() {
    let Some(bench) = deterministic::bench() else { return };
    // From the 400th request on, every 23rd read gets the response.
    let run = |response: &str| {
        let file = target(&bench, "none", "");
        let read =
            "return 200, {\"status\": \"read\", \"value\": None if is_lost else values.get(key)}";
        let own = format!(
            "return 200, {response} if count > 400 and count % 23 == 0 \
             else {{'found': True, 'value': values[key]}} if key in values else {{'found': False}}"
        );
        let server = include_str!("../targets/responding.py");
        assert!(server.contains(read));
        fs::write(bench.path("responding.py"), server.replace(read, &own)).unwrap();
        let absent = r#""/value", absent = { path = "/found", equals = "false" }"#;
        fs::write(&file, TARGET.replace("HABIT", "none").replace("\"/value\"", absent)).unwrap();
        bench.call(&format!("{RUN} --target {file} {}", PLAIN.replace("3s", "8s")))
    };
    for response in ["{'found': False, 'version': 1}", "{'found': True}"] {
        assert_prints(run(response), 3, "unless a new kind of response is an error");
    }
    assert_prints(run("{'found': False, 'status': 'busy'}"), 0, "busy");
}
