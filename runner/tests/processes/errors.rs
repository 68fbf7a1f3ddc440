//! Error messages: each is one line that says what happened, where, and what to do, without leaking
//! library jargon.

use std::fs;

use crate::harness::{Bench, Outcome};

/// Rust and library jargon that must not reach the user.
const FOREIGN: [&str; 13] = [
    "os error",
    "struct ",
    "u32",
    "u64",
    "usize",
    "Some(",
    "Err(",
    "Error {",
    "caused by",
    "out of range integral",
    "invalid type",
    "expected value",
    "stream did not contain",
];

/// Returns the `error:` line, and asserts that only usage text or indented details follow it.
fn sentence(outcome: &Outcome) -> &str {
    let line = outcome.stderr.lines().find(|line| line.starts_with("error: "));
    let line = line.unwrap_or_else(|| panic!("no error line: {outcome:?}"));
    let more = outcome.stderr.lines().skip_while(|it| *it != line).skip(1);
    let is_usage = |it: &&str| {
        it.is_empty()
            || it.starts_with(' ')
            || it.starts_with("Usage")
            || it.starts_with("For more")
    };
    let more: Vec<&str> = more.filter(|it| !is_usage(it)).collect();
    assert!(more.is_empty(), "more than one error line: {more:?} in {outcome:?}");
    line
}

/// The command (`HERE` is the test's folder), its exit code, and text that the error must contain.
type Case = (&'static str, i32, &'static [&'static str]);

/// Missing or malformed files and folders.
const FILE_ERRORS: &[Case] = &[
    (
        "run --plan HERE/missing.json",
        2,
        &["could not read the plan", "missing.json", "check the path"],
    ),
    ("run --plan HERE/folder", 2, &["folder: it is a folder; specify a file"]),
    (
        "run --plan HERE/newer.json",
        2,
        &["newer.json", "schema_version 9 is newer", "newer whitewater"],
    ),
    (
        "run --plan HERE/words.json",
        2,
        &["words.json is not a valid plan: invalid JSON", "line 1 column 1", "--plan"],
    ),
    ("run --plan HERE/array.json", 2, &["expected a single JSON object", "use a run's plan.json"]),
    ("run --plan HERE/empty.json", 2, &["the file is empty"]),
    ("run --plan HERE/misspelt.json", 2, &["misspelt.json", "unknown field `sead`"]),
    ("run --plan HERE/typed.json", 2, &["expected a whole number", "column"]),
    ("run --plan HERE/bytes.json", 2, &["not valid UTF-8"]),
    ("check nothing.jsonl", 2, &["no run `nothing.jsonl`", "ls"]),
    ("check HERE/bytes.json", 2, &["bytes.json:1:3", "expected JSON in UTF-8"]),
    ("check HERE/packed.zip", 2, &["packed.zip: this is a zip archive; unpack it first"]),
    ("check HERE/folder", 2, &["is not a run", "ls"]),
    ("check /dev/null", 2, &["a device; copy its content"]),
    ("check /proc/self/mem", 4, &["could not read /proc/self/mem"]),
    ("check HERE/history.jsonl --report /nowhere/x.html", 4, &["could not write /nowhere/x.html"]),
    ("check HERE/history.jsonl --junit /nowhere/x.xml", 4, &["could not write /nowhere/x.xml"]),
    ("check HERE/history.jsonl --export /nowhere/x.edn", 4, &["could not write /nowhere/x.edn"]),
    ("check /nowhere/x --generate operations=10", 4, &["could not write /nowhere/x"]),
    ("check x --memory 4GB", 2, &["--memory", "4GiB"]),
    ("show abcd", 2, &["run.json", "schema_version 99 is newer", "newer whitewater"]),
    ("report abcd", 2, &["schema_version 99 is newer"]),
    ("show missing", 2, &["no run `missing`", "ls"]),
    ("report latest", 2, &["no latest run"]),
    (
        "ls --runs-dir HERE/words.json",
        4,
        &["could not read", "words.json: part of the path is a file"],
    ),
    ("replay-journal missing", 2, &["no run `missing`"]),
    ("replay-journal HERE/words.json", 2, &["is not a journal"]),
];

/// Errors from servers and their clients.
const SERVER_ERRORS: &[Case] = &[
    (
        "kv --endpoints 127.0.0.1:1 --timeout 100ms get a",
        4,
        &["127.0.0.1:1: connection refused", "cluster"],
    ),
    ("kv --endpoints nohost get a", 2, &["--endpoints", "a host and a port"]),
    ("kv --endpoints no..host:1 --timeout 100ms get a", 4, &["no..host"]),
    ("server --node-id 1 --listen 127.0.0.1:0 --data-dir /proc/x", 4, &["/proc/x"]),
    (
        "server --node-id 1 --listen 127.218.8.2:7199 --data-dir HERE/data",
        4,
        &["could not listen on 127.218.8.2:7199: the address is already in use"],
    ),
    (
        "server --node-id 1 --listen 127.0.0.1:0 --data-dir HERE/alone --peer 1=127.0.0.1:2",
        2,
        &["listed as its own peer"],
    ),
    (
        "server --node-id 1 --listen 127.0.0.1:0 --data-dir HERE/alone --heartbeat 200ms",
        2,
        &["two heartbeats"],
    ),
    ("cluster --base-port 65535", 2, &["--base-port 65535 is out of range", "use a port from"]),
    ("frobnicate", 2, &["'frobnicate'"]),
];

/// Runs with impossible settings.
const RUN_ERRORS: &[Case] = &[
    (
        "run --server /nowhere",
        2,
        &["--server /nowhere: no such file", "pass the path of the server executable"],
    ),
    ("run --server /", 2, &["--server /: not a file; pass"]),
    ("run --server /etc/passwd", 2, &["not executable; try"]),
    ("run --port 0", 2, &["--port", "1..=65535"]),
    ("run --port 7199 --address-block 127.218.8", 4, &["127.218.8.2:7199", "choose another"]),
    (
        "run --runs-dir HERE/words.json",
        4,
        &["could not create the runs folder", "use another path"],
    ),
    ("run --runs-dir /proc/x", 4, &["could not create the runs folder /proc/x"]),
    ("run --time 99999999999999h", 2, &["--time", "at most 720h"]),
    ("run --operation-deadline 721h", 2, &["--operation-deadline", "at most 720h"]),
    ("run --faults kil", 2, &["'kil'", "--faults"]),
    ("run --target cockroach", 2, &["cockroach", "bundled"]),
    ("run --slo p98<5ms", 2, &["unknown metric `p98`", "failover_p95", "served"]),
    ("run --address-block 127.218.8 --port 7199", 4, &["127.218.8.2:7199", "not free"]),
    (
        "run --nodes 2 --faults partition",
        2,
        &["`partition` needs more nodes than 2; remove it from --faults"],
    ),
    ("run --faults none,kill", 2, &["cannot be combined with other fault families"]),
    ("run --rate 5 --time 20s", 2, &["--rate 5", "at least --rate"]),
    ("run --time 2s", 2, &["--time 2s is too short", "use at least --time"]),
    ("sim --time 1s", 2, &["use at least --time"]),
    ("sim --seeds 5..1", 2, &["--seeds", "put the lower seed first"]),
    (
        "sim --seeds 1 --keep --time 8s --runs-dir HERE/words.json",
        4,
        &["could not create the runs folder"],
    ),
    ("mutants --only nobody", 2, &["--only", "the mutants are"]),
    (
        "mutants --real 1 --only no-dedupe --real-time 1s",
        4,
        &["exit code 2", "use at least --time"],
    ),
    ("bench soak --time 18446744073709551s", 2, &["--time", "between 100ms and 1h"]),
];

#[test]
fn every_error_is_one_sentence_that_says_what_where_and_what_to_do() {
    let bench = Bench::new();
    let write = |name: &str, bytes: &[u8]| fs::write(bench.path(name), bytes).unwrap();
    write("newer.json", br#"{"schema_version": 9}"#);
    write("words.json", b"hello");
    write("array.json", b"[]");
    write("empty.json", b"");
    write("misspelt.json", br#"{"schema_version": 1, "sead": 1}"#);
    write("typed.json", br#"{"schema_version": 1, "seed": "one"}"#);
    write("bytes.json", b"{\xff\x00");
    write("packed.zip", b"PK\x03\x04\x14\x00");
    write("history.jsonl", b"");
    fs::create_dir_all(bench.path("runs/2026-01-01T00-00-00Z-abcd")).unwrap();
    write("runs/2026-01-01T00-00-00Z-abcd/run.json", br#"{"schema_version": 99}"#);
    fs::create_dir(bench.path("folder")).unwrap();
    let squatter = std::net::TcpListener::bind("127.218.8.2:7199").unwrap();
    let mut wrong = Vec::new();
    let here = bench.path("");
    let here = here.to_str().unwrap().trim_end_matches('/');
    for (call, exit, names) in [FILE_ERRORS, SERVER_ERRORS, RUN_ERRORS].concat() {
        let outcome = bench.call(&call.replace("HERE", here));
        if outcome.exit != exit {
            wrong.push(format!("exit {} of `{call}`: {}", outcome.exit, outcome.stderr));
            continue;
        }
        let message = sentence(&outcome);
        let missing = names.iter().filter(|name| !message.contains(**name));
        wrong.extend(missing.map(|name| format!("`{name}` is not in\n{message}\nof `{call}`")));
        let foreign = FOREIGN.iter().filter(|word| message.contains(**word));
        wrong.extend(foreign.map(|word| format!("`{word}` is in\n{message}\nof `{call}`")));
    }
    drop(squatter);
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}
