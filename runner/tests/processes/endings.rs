//! How a server's process ends: while it serves, in a stop, and after a disk error.

use std::fs;

use crate::harness::{Bench, finish};
use crate::recordings::findings;
use crate::timeline::bench;

const TARGET: &str = r#"
ports = ["http"]
command = "python3 -S -B {here}/ending.py {host} {http} WHEN"
promises.survives = ["io"]
choices = { cold_keys = [0], value_bytes = [0] }
times = { election = "100ms", restart = "2s" }

[client.http]
read = { get = "/{key}", absent = { status = 404 } }
write = { put = "/{key}", body = "{value}" }
"#;

/// The findings of a run in which the server ends in this way. `keys` are added to its target file.
pub(crate) fn run(bench: &Bench, when: &str, end: &str, keys: &str) -> Vec<String> {
    let (start, when) = match when.strip_suffix(" below a script") {
        Some(when) => ("sh {here}/start.sh python3", when),
        None => ("python3", when),
    };
    let program = match when {
        "disk" => "fail-one-sync n1 then 1s",
        "serving" => "wait for 2s",
        _ => "terminate n1 then 1s",
    };
    for (name, text) in [
        ("ending.py", include_str!("../targets/ending.py")),
        ("start.sh", "\"$@\"\necho the store has ended"),
        ("t.toml", &format!("{keys}{}", TARGET.replace("WHEN", when).replace("python3", start))),
        ("it.faults", program),
        ("end", end),
    ] {
        fs::write(bench.path(name), text).unwrap();
    }
    let _slots = crate::harness::one_core();
    let line = "run --deterministic --target t.toml --program it.faults --nodes 1 --seed 1 --rate 100 --clients 2 --keys 2";
    let outcome = finish(bench.command(line).current_dir(bench.path("")).spawn().unwrap(), line);
    let found = findings(bench);
    assert_eq!(outcome.exit == 0, found.is_empty(), "{outcome:?}");
    found
}

#[test]
#[ignore = "in .ci/run"]
fn a_stop_gets_the_time_that_the_target_file_states() {
    let Some(bench) = bench() else { return };
    assert_eq!(run(&bench, "slow-stop", "-6", "stop_within = '5s'"), ["processes/crash-on-stop"]);
    assert_eq!(run(&bench, "slow-stop", "-6", ""), [""; 0]);
    assert!(bench.read("faults.jsonl").contains("had not stopped in time"));
}

#[test]
#[ignore = "in .ci/run"]
fn a_crash_that_a_runtime_turns_into_an_exit_code_is_a_violation() {
    let Some(bench) = bench().filter(|it| it.has_family("io")) else { return };
    let sanitizer = "1\n==7==ERROR: AddressSanitizer: SEGV on unknown address 0x18";
    let disk_error =
        "1\nTraceback (most recent call last):\n  File \"a.py\", line 1\nOSError: no sync";
    for (when, end, expected) in [
        ("stop", sanitizer, &["processes/crash-on-stop"][..]),
        ("last-stop", disk_error, &["processes/crash-on-stop"]),
        ("stop", "1\nERROR the listener is closed", &[]),
        ("disk", sanitizer, &["processes/unexpected-exit"]),
        ("disk", disk_error, &[]),
        ("disk below a script", "-11", &["processes/unexpected-exit"]),
        ("disk below a script", disk_error, &[]),
    ] {
        assert_eq!(run(&bench, when, end, ""), expected, "{when}: {end}");
    }
}

#[test]
#[ignore = "in .ci/run"]
fn a_disk_error_in_a_log_is_not_blamed_on_a_disk_that_works() {
    let Some(bench) = bench() else { return };
    let end = "1\nFATAL a peer has failed: Input/output error";
    assert_eq!(run(&bench, "serving", end, ""), ["processes/unexpected-exit"]);
}

#[test]
#[ignore = "in .ci/run"]
fn the_report_of_a_crash_has_its_stack_trace_as_text() {
    let Some(bench) = bench() else { return };
    let end = "1\nTypeError: <b> is null\n    at load (/src/log.js:12:1)\n    at node:internal/main:28:49\nNode.js v20";
    assert_eq!(run(&bench, "serving", end, ""), ["processes/unexpected-exit"]);
    let page = bench.read("report.html");
    for part in [
        r#""message">TypeError: &lt;b&gt; is null<"#,
        r#""own">    at load ("#,
        "<span>    at node:internal",
    ] {
        assert!(page.contains(part), "{part}");
    }
}

#[test]
#[ignore = "in .ci/run"]
fn a_start_script_does_not_hide_a_crash_in_a_stop() {
    let Some(bench) = bench() else { return };
    for end in ["-11", "1\n==7==ERROR: AddressSanitizer: SEGV on unknown address 0x18"] {
        assert_eq!(
            run(&bench, "stop below a script", end, ""),
            ["processes/crash-on-stop"],
            "{end}"
        );
    }
    assert_eq!(run(&bench, "stop below a script", "1\nERROR the listener is closed", ""), [""; 0]);
}
