//! Runs misbehaving servers and shims, and checks the messages, the exit code, and that no process
//! is left.
//!
//! The servers are the scripts in tests/targets/. Each case is one misbehaviour under `try` or
//! `run`.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::harness::{Bench, Outcome, finish, processes, small_cluster, text};

pub(crate) const FILES: [(&str, &str); 3] = [
    ("misbehaving.py", include_str!("../targets/misbehaving.py")),
    ("misbehaving_shim.py", include_str!("../targets/misbehaving_shim.py")),
    ("minimal.py", include_str!("../../crates/targets/builtin/minimal.py")),
];
const HTTP: &str = r#"
[client.http]
read = { get = "/keys/{key}", value = "/value" }
write = { put = "/keys/{key}", body = "{value}" }
cas = { post = "/keys/{key}", body = '{"old":{old|json},"new":{new|json}}', swapped = "/swapped", value = "/value" }
"#;
const TRY: &str = "try t.toml --nodes 1";
const RUN: &str = "run --target t.toml --nodes 1 --faults none --seed 1 --clients 4";
const TRY_OF_TWO: &str = "try t.toml --nodes 2";
const CUT: &str =
    "run --target t.toml --nodes 3 --time 6s --faults partition --seed 1 --clients 4 --rate 100";
/// The requests for queues and locks.
const OTHERS: &str = r#"
enqueue = { put = "/queues/{key}", body = "{value}" }
dequeue = { post = "/queues/{key}", value = "/value" }
acquire = { put = "/locks/{key}", body = "{value}" }
release = { delete = "/locks/{key}" }
"#;
const BY_CAS: &str = "add is emulated with a read and a cas";

struct Case {
    name: &'static str,
    /// The `command` of the target file, on its line 2.
    command: String,
    client: String,
    line: String,
    exit: i32,
    /// Strings that the output must contain.
    expected: &'static [&'static str],
    /// The time limit in seconds for a node to become ready and acknowledge a first write.
    restart: u32,
}

fn case(name: &'static str, exit: i32, expected: &'static [&'static str]) -> Case {
    let command = format!("python3 {{here}}/misbehaving.py {name} {{id}} {{dir}} {{all.http}}");
    // A busy machine takes seconds to start Python. Only a case that ends in an error can wait for the whole limit.
    let restart = if matches!(exit, 2 | 4) { 10 } else { 30 };
    Case { name, command, client: HTTP.into(), line: TRY.into(), exit, expected, restart }
}

fn shim(name: &'static str, exit: i32, expected: &'static [&'static str]) -> Case {
    let client = format!("\n[client.shim]\ncommand = \"python3 misbehaving_shim.py {name}\"\n");
    let command = "python3 {here}/misbehaving.py none {id} {dir} {all.http}".into();
    Case { command, client, ..case(name, exit, expected) }
}

/// A shim in the shell, which starts within the time of a request even on a busy machine.
fn shell_shim(name: &'static str, script: &str, expected: &'static [&'static str]) -> Case {
    let client = format!("\n[client.shim]\ncommand = ['sh', '-c', '''{script}''']\n");
    Case { client, ..shim(name, 2, expected) }
}

/// Turns a case into a run. If a violation is expected, the run stops at the first stale read.
fn running(case: Case) -> Case {
    let first = if case.exit == 1 { " --fail-fast=linearizability/stale-read" } else { "" };
    Case { line: format!("{RUN} --time 5s --rate 100 --json{first}"), ..case }
}

/// Failures before the first request.
fn starts() -> Vec<Case> {
    let started = |name, command: &str, exit, expected| Case {
        command: command.into(),
        ..case(name, exit, expected)
    };
    vec![
        started(
            "no-such-program",
            "no-such-server {id}",
            4,
            &["n1", "no-such-server", "t.toml, line 2, `command`"],
        ),
        started("no-such-place", "server {id} {porst}", 2, &["t.toml, line 2", "{porst}", "^^^"]),
        case(
            "exits",
            4,
            &[
                "n1 ended at once with exit code 3",
                "unknown option --data",
                "t.toml, line 2, `command`",
            ],
        ),
        Case {
            restart: 1,
            ..case(
                "never-ready",
                4,
                &[
                    "n1 was not ready within {restart} s",
                    "connection refused",
                    "t.toml, line 2, `command`",
                ],
            )
        },
        case(
            "background",
            4,
            &[
                "n1 ended at once with exit code 0",
                "leftover process(es) were killed",
                "line 2, `command`: the flag that keeps it in the foreground",
            ],
        ),
        Case {
            line: "try t.toml --nodes 3".into(),
            ..case(
                "same-port",
                4,
                &[
                    "ended at once with exit code 1",
                    "Address already in use",
                    "t.toml, line 2, `command`: check the arguments, and use {host} and the declared ports",
                ],
            )
        },
        Case {
            line: "try t.toml --nodes 1 --port 7600".into(),
            ..case("wildcard", 0, &["n1 on port 7", "of every address", "The target is ready"])
        },
        case(
            "ignores-term",
            0,
            &[
                "limited  shutdown: n1 had to be killed",
                "t.toml, line 3, stop_within",
                "leftover processes: none",
            ],
        ),
    ]
}

/// Wrong responses.
fn answers() -> Vec<Case> {
    vec![
        case("none", 0, &["The target is ready"]),
        case(
            "html",
            2,
            &[
                "WRONG    a read through n1",
                "<!DOCTYPE html>",
                "the response is not JSON",
                "t.toml, line 6, read",
            ],
        ),
        case(
            "half",
            2,
            &["WRONG    a read through n1", "the response is not JSON", "t.toml, line 6, read"],
        ),
        case(
            "error-text",
            2,
            &[
                "absent, although a write of `1001` was acknowledged",
                "t.toml, line 7, write: if the write failed, add an `ok` rule",
            ],
        ),
        case(
            "other-key",
            2,
            &[
                "after a write to another key: the value `2000`, but `1001` was written",
                "t.toml, line 6, read",
                "uses {key}",
            ],
        ),
        case(
            "refuses",
            2,
            &[
                "first acknowledged write: none within {restart} s",
                "returned 500",
                "no quorum",
                "outcome unknown",
                "t.toml, line 7, write",
            ],
        ),
        case(
            "forgets",
            2,
            &["absent, although a write of `1001` was acknowledged", "t.toml, line 7, write"],
        ),
        case(
            "stale",
            2,
            &["absent, although a write of `1001` was acknowledged", "reads = \"stale\""],
        ),
        running(case("forgets", 1, &["linearizability"])),
        running(case("stale", 1, &["linearizability", "stale read"])),
        case("404", 0, &["The target is ready"]),
        running(case("404", 0, &["PASS"])),
        running(case("404-sometimes", 1, &["linearizability", "got a 404 were recorded as"])),
        running(case("done-unsaid", 0, &["PASS"])),
        running(case("refuses", 4, &["0 ok write"])),
    ]
}

/// Nodes that communicate over an undeclared port, which partitions cannot block.
fn talkers() -> Vec<Case> {
    let expected: &[&str] = &["on port 7999: partitions would not block", "add that port"];
    let cut: &[&str] = &["on port 7999", "which is not in `ports`, so partitions did not block"];
    vec![
        Case { line: TRY_OF_TWO.into(), ..case("talks-aside", 2, expected) },
        Case { line: CUT.into(), ..case("talks-aside", 3, cut) },
        Case { line: CUT.into(), ..case("none", 0, &["PASS"]) },
    ]
}

fn shims() -> Vec<Case> {
    vec![
        shell_shim(
            "dies",
            "read x; echo cannot reach the server >&2; exit 1",
            &[
                "the shim exited during a request (exit status: 1); its stderr: “cannot reach \
                 the server”",
                "outcome unknown",
                "t.toml, line 5, [client.…]: check the program",
            ],
        ),
        Case {
            client: "\n[client.shim]\ncommand = \"no-such-shim\"\n".into(),
            ..shim(
                "no-such-shim",
                2,
                &[
                    "program `no-such-shim` not found",
                    "definitely failed",
                    "line 5, [client.…]: check the program",
                ],
            )
        },
        shell_shim(
            "hangs",
            "exec sleep 3600",
            &[
                "the shim did not respond within 1000 ms",
                "outcome unknown",
                "line 5, [client.…]: check the program",
            ],
        ),
        shell_shim(
            "floods-after-a-slow-start",
            "sleep 1.2; exec yes INFO still connecting",
            &[
                "lines that are not responses (last: “INFO still connecting”)",
                "line 5, [client.…]: check the program",
            ],
        ),
        shell_shim(
            "stderr-after-a-slow-start",
            r#"sleep 1.2; while read x; do echo '{"id": 1, "ok": true}' >&2; done"#,
            &[
                "the shim did not respond within 1000 ms; its stderr: “",
                "\"ok\": true",
                "to stdout",
            ],
        ),
        shim("chats", 0, &["The target is ready"]),
        shim("out-of-order", 0, &["The target is ready"]),
        // This needs more time, because clients wait while their shims restart.
        Case {
            line: format!("{RUN} --time 12s --rate 100"),
            ..shim("dies-sometimes", 0, &["PASS"])
        },
    ]
}

/// Servers that acknowledge a cas without applying it, which loses the operations built on cas.
/// Also broken queues and locks.
fn workloads() -> Vec<Case> {
    let of = |name, behaviour, workload, exit, expected| {
        let first = if exit == 1 { " --fail-fast" } else { "" };
        let line = format!("{RUN} --time 2s --rate 200 --workload {workload}{first}");
        let client = HTTP.trim_end().to_owned() + OTHERS;
        Case { name, line, client, ..case(behaviour, exit, expected) }
    };
    vec![
        of("set-right", "none", "set", 0, &["PASS", BY_CAS][..]),
        of("set-lost", "swaps-nothing", "set", 1, &["VIOLATION", BY_CAS, "acknowledged"]),
        of("counter-lost", "swaps-nothing", "counter", 1, &["VIOLATION", BY_CAS]),
        of(
            "append-lost",
            "swaps-nothing",
            "append",
            1,
            &["VIOLATION", "append is emulated with a read and a cas"],
        ),
        of("queue-right", "none", "queue --keys 2", 0, &["PASS"]),
        of("queue-of-the-last", "last-first", "queue --keys 2", 1, &["VIOLATION"]),
        of("lock-right", "none", "lock --keys 2", 0, &["PASS"]),
        of("lock-lent-twice", "lends-twice", "lock --keys 2", 1, &["VIOLATION"]),
    ]
}

fn run_cases(cases: &[Case]) {
    if !has_python() {
        return;
    }
    let (_slots, bench) = (small_cluster(), Bench::new());
    let wrong: Vec<_> = cases.iter().filter_map(|case| run_case(&bench, case).err()).collect();
    assert!(wrong.is_empty(), "{} cases:\n{}", wrong.len(), wrong.join("\n"));
}

#[test]
#[ignore = "in .ci/run"]
fn servers_that_start_or_stop_badly_are_reported() {
    run_cases(&starts());
}

#[test]
#[ignore = "in .ci/run"]
fn wrong_responses_are_reported() {
    run_cases(&answers());
}

#[test]
#[ignore = "in .ci/run"]
fn undeclared_ports_are_reported() {
    run_cases(&talkers());
}

#[test]
#[ignore = "in .ci/run"]
fn misbehaving_shims_are_reported() {
    run_cases(&shims());
}

#[test]
#[ignore = "in .ci/run"]
fn each_workload_finds_its_bug() {
    run_cases(&workloads());
}

pub(crate) fn has_python() -> bool {
    let mut python = Command::new("python3");
    let is_there =
        python.arg("--version").stdout(Stdio::null()).status().is_ok_and(|status| status.success());
    if !is_there {
        eprintln!("skipped: the servers are written for python3");
    }
    is_there
}

/// Runs a case in its own folder. Returns the unmet expectations as an error.
fn run_case(bench: &Bench, case: &Case) -> Result<(), String> {
    let way = case.line.split(' ').next().unwrap();
    let folder = bench.path(&format!("{way}-{}", case.name));
    fs::create_dir(&folder).unwrap();
    for (name, text) in FILES {
        fs::write(folder.join(name), text).unwrap();
    }
    let (head, tail) = ("ports = [\"http\"]", "\n[times]\nelection = \"100ms\"\n");
    let restart = case.restart.to_string();
    let text = format!(
        "{head}\ncommand = \"{}\"\nstop_within = \"500ms\"\n{}{tail}restart = \"{restart}s\"\n",
        case.command, case.client
    );
    fs::write(folder.join("t.toml"), text).unwrap();
    let line = &case.line;
    let mut command = bench.command(line);
    command
        .current_dir(&folder)
        .env("TMPDIR", &folder)
        .env("WHITEWATER_RUNS_DIR", folder.join("runs"));
    let outcome = finish(command.spawn().unwrap(), line);
    let left = processes(&folder.display().to_string());
    let left = (!left.is_empty()).then(|| format!("processes {left:?} are left"));
    let defects: Vec<String> = left.into_iter().chain(failed_for_nothing(&folder)).collect();
    let unmet = [unmet_expectations(case, &restart, &outcome), defects].concat();
    if unmet.is_empty() {
        return Ok(());
    }
    let Outcome { exit, stdout, stderr, .. } = outcome;
    let (folder, unmet) = (folder.display(), unmet.join("; "));
    // The most useful part comes last, because logs are often cut at the front.
    Err(format!("\n{stderr}\n{stdout}\nexit code {exit}\n{folder}: {unmet}"))
}

fn unmet_expectations(case: &Case, restart: &str, outcome: &Outcome) -> Vec<String> {
    let printed = format!("{}\n{}", outcome.stdout, outcome.stderr);
    // Output for people is wrapped, so also compare with normalized whitespace.
    let words: Vec<&str> = printed.split_whitespace().collect();
    let words = words.join(" ");
    let is_missing = |text: &String| !printed.contains(text) && !words.contains(text);
    let expected = case.expected.iter().map(|text| text.replace("{restart}", restart));
    let missing =
        expected.filter(is_missing).map(|text| format!("`{text}` is missing from the output"));
    let exit = (outcome.exit != case.exit).then(|| format!("exit code {} was expected", case.exit));
    missing.chain(exit).collect()
}

/// Writes that were sent and recorded as failed. These servers never refuse a write, although a cas
/// may mismatch.
fn failed_for_nothing(folder: &Path) -> Vec<String> {
    let history = text(&folder.join("runs/latest/history.jsonl")).unwrap_or_default();
    let is_sent = |line: &&str| {
        let is_change = line.contains(r#""f":"write""#) || line.contains(r#""f":"cas""#);
        let is_known =
            ["connect to", "not sent", "the key holds", "another value", "cas on an absent key"];
        line.contains(r#""type":"fail""#)
            && is_change
            && line.contains(r#""error""#)
            && !is_known.iter().any(|known| line.contains(known))
    };
    history.lines().filter(is_sent).map(|line| format!("recorded as failed: {line}")).collect()
}
