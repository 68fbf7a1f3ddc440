//! Line coverage of an unmodified executable, and the changed lines of a comparison.

use std::fs;

use serde_json::{Value, json};

use crate::deterministic;
use crate::harness::{Bench, call_inside, shell};
use crate::misbehaviour::FILES;

/// A node that notes its start, and then becomes the Python server.
pub(crate) const NODE: &str = r#"#include <stdio.h>
#include <unistd.h>
int main(int count, char **words) {
    if (access(words[1], F_OK) == 0) {
        puts("restarted");
    }
    // A comment has no code.
    if (count > 100) {
        puts("impossible");
    }
    fclose(fopen(words[1], "w"));
    return execvp(words[2], words + 2);
}
"#;
const TARGET: &str = r#"
ports = ["http"]
command = "./node {dir}/started python3 {here}/misbehaving.py none {id} {dir} {all.http}"

[build]
command = "sh -c 'echo >>builds; cc -g -o node node.c'"
program = "node"

[client.http]
read = { get = "/keys/{key}", value = "/value" }
write = { put = "/keys/{key}", body = "{value}" }
"#;
const FLAGS: &str = "--target t.toml --deterministic --nodes 1 --faults kill --seed 1 --clients 2 --rate 100 --time 4s";
/// A much shorter run, for the tests that need no generated faults.
pub(crate) const BRIEF: &str = "--target t.toml --deterministic --plan brief.json";

pub(crate) fn bench() -> Option<Bench> {
    let bench = deterministic::bench()?;
    for (name, text) in FILES.into_iter().chain([("t.toml", TARGET), ("node.c", NODE)]) {
        fs::write(bench.path(name), text).unwrap();
    }
    let plan = json!({
        "schema_version": 2, "seed": 1, "nodes": 1, "time_ms": 500, "families": [], "extras": ["kill"],
        "faults": [{"id": 1, "fault": "kill-random", "at_ms": 200, "duration_ms": 50, "pick": 1}],
        "workload": {
            "name": "register", "clients": 2, "keys": 2, "rate": 100, "operation_deadline_ms": 1_000,
            "operations_per_key": 300, "unknown_per_key": 20, "without": ["cas"],
        },
        "requirements": {"operations_ok_min": {}, "fault_kinds": []},
    });
    fs::write(bench.path("brief.json"), plan.to_string()).unwrap();
    Some(bench)
}

#[test]
fn a_run_records_its_lines_and_is_the_same_as_without_them() {
    let Some(bench) = bench() else { return };
    call_inside(&bench, &format!("run {BRIEF}")).expect(0);
    let without = ["history.jsonl", "turns.txt"].map(|it| bench.read(it));
    call_inside(&bench, &format!("run {BRIEF} --line-coverage")).expect(0);
    assert!(without == ["history.jsonl", "turns.txt"].map(|it| bench.read(it)));
    let lcov = bench.read("lines.lcov");
    assert!(lcov.contains("DA:5,1\nDA:8,1\nDA:9,0\nDA:11,1\n"), "{lcov}");
    let page = bench.read("report.html");
    let (unreached, under_faults) =
        page.split_once("The largest that ran only after faults").unwrap();
    assert!(unreached.contains("node.c:9<") && unreached.contains("impossible"));
    assert!(under_faults.contains("node.c:5<"));
    assert!(fs::read_to_string(bench.path("runs/lines.lcov")).unwrap().contains("DA:9,0\n"));
}

#[test]
#[ignore = "in .ci/run"]
fn a_breakpoint_does_not_remove_the_handler_of_a_blocked_signal() {
    let Some(bench) = bench() else { return };
    let first = "#include <signal.h>
        static void ignore(int number) {}
        __attribute__((constructor)) static void first(void) {
            sigset_t all, before;
            sigaction(SIGTRAP, &(struct sigaction){.sa_handler = ignore}, 0);
            sigfillset(&all);
            sigprocmask(SIG_BLOCK, &all, &before);
            sigprocmask(SIG_SETMASK, &before, 0);
            raise(SIGTRAP);
            raise(SIGTRAP);
        }";
    fs::write(bench.path("first.c"), first).unwrap();
    shell(&bench, "cc -g -o traps node.c first.c");
    call_inside(&bench, &format!("run {BRIEF} --server ./traps --line-coverage")).expect(0);
    assert!(bench.read("lines.lcov").contains("first.c"));
}

#[test]
fn a_server_without_lines_runs_and_says_what_to_do() {
    let Some(bench) = bench() else { return };
    shell(&bench, "cc -s -o stripped node.c");
    let outcome =
        call_inside(&bench, &format!("run {BRIEF} --server ./stripped --line-coverage")).expect(0);
    assert!(outcome.stderr.contains("is an interpreter; use the coverage tool"), "{outcome:?}");
    assert!(bench.read("report.html").contains("There is no line coverage"));
    let outcome = call_inside(&bench, "run --line-coverage").expect(2);
    assert!(outcome.stderr.contains("--deterministic"), "{outcome:?}");
}

#[test]
#[ignore = "in .ci/run"]
fn a_comparison_names_the_changed_lines_that_no_run_reached() {
    let Some(bench) = bench() else { return };
    let commit =
        "git -c user.name=t -c user.email=t@localhost -c commit.gpgsign=false commit -qam change";
    fs::write(bench.path(".gitattributes"), "node.c -diff").unwrap();
    shell(&bench, &format!("git init -q; git add *.py t.toml node.c; {commit}"));
    let changed = NODE
        .replace("restarted", "again")
        .replace("impossible", "never")
        .replace("has no", "lacks");
    fs::write(bench.path("node.c"), changed).unwrap();
    shell(&bench, commit);
    let outcome =
        call_inside(&bench, &format!("compare --a HEAD~1 --b HEAD --runs 2 --json {FLAGS}"))
            .expect(0);
    let result = outcome.json();
    let lines = result["changed_lines"]["files"]["node.c"].as_array().unwrap();
    let runs: Vec<_> = lines.iter().map(|it| (it["number"].clone(), it["runs"].clone())).collect();
    assert_eq!(runs, [(5.into(), 2.into()), (7.into(), Value::Null), (9.into(), 0.into())]);
    assert!(outcome.stderr.contains("pair 2 repeats faults and settings"), "{outcome:?}");
}

#[test]
#[ignore = "in .ci/run"]
fn a_diff_is_matched_through_links_and_refused_if_it_is_of_another_version() {
    let Some(bench) = bench() else { return };
    shell(&bench, "mkdir real; mv node.c real; ln -s real link; cc -g -o linked link/node.c");
    let line = NODE.lines().nth(8).unwrap();
    let compare = |file: &str, number: u32| {
        let diff = format!("+++ b/{file}\n@@ -1,0 +{number} @@\n+{line}\n");
        fs::write(bench.path("diff"), diff).unwrap();
        let sides = "--a ./linked --b ./linked --diff diff --runs 1 --json";
        call_inside(&bench, &format!("compare {sides} {BRIEF}")).expect(0).json()["changed_lines"]
            .take()
    };
    assert_eq!(compare("real/node.c", 9)["files"]["real/node.c"][0]["runs"], 0);
    assert!(compare("real/node.c", 8)["missing"].as_str().unwrap().contains("real/node.c:8"));
    shell(&bench, "touch -d tomorrow real/node.c");
    assert!(compare("real/node.c", 9)["missing"].as_str().unwrap().contains("is newer than"));
    // A file of the same name that is not part of the server.
    fs::write(bench.path("node.c"), NODE).unwrap();
    assert_eq!(compare("node.c", 9)["files"]["node.c"][0]["runs"], Value::Null);
}

#[test]
#[ignore = "in .ci/run"]
fn a_stored_failure_that_has_turned_into_another_prevents_a_pass() {
    let Some(bench) = bench() else { return };
    for (name, restart) in [
        ("crashes", "__builtin_trap()"),
        ("forgets", "mkdir(words[6] = strcat(strcpy(malloc(999), words[6]), \"/new\"), 0700)"),
    ] {
        fs::write(bench.path("node.c"), NODE.replace("puts(\"restarted\")", restart)).unwrap();
        shell(
            &bench,
            &format!(
                "cc -g -include stdlib.h -include string.h -include sys/stat.h -o {name} node.c"
            ),
        );
    }
    call_inside(&bench, &format!("run {FLAGS} --server ./crashes --fail-fast")).expect(1);
    let outcome =
        call_inside(&bench, &format!("compare --a ./crashes --b ./forgets --runs 1 {FLAGS}"));
    assert!(outcome.stderr.contains("fails on B in another way"), "{outcome:?}");
    outcome.expect(3);
}
