//! Usage and environment errors. Each must give a clear message and the right exit code, and leave
//! nothing behind.

use std::fs;
use std::process::{Command, Stdio};

use crate::harness::{Bench, WHITEWATER, finish, servers, small_cluster};

/// Runs a command, and asserts its exit code and its output on stderr.
fn refused(bench: &Bench, arguments: &str, exit: i32, fragments: &[&str]) {
    let outcome = bench.call(arguments).expect(exit);
    for word in fragments {
        assert!(
            outcome.stderr.contains(word),
            "`{word}` is not in: {}\n{}",
            outcome.line,
            outcome.stderr
        );
    }
}

#[test]
fn a_folder_that_is_not_a_run_is_rejected_and_unchanged() {
    let bench = Bench::new();
    fs::create_dir(bench.path("notes")).unwrap();
    fs::write(bench.path("notes/todo.txt"), "sleep").unwrap();
    let folder = bench.path("notes").display().to_string();
    for command in ["report", "check", "show", "replay-journal"] {
        refused(&bench, &format!("{command} {folder}"), 2, &["notes is not a run", "run.json"]);
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 1, "{command}");
    }
}

#[test]
fn check_names_a_missing_file_and_the_options_that_it_ignores() {
    let bench = Bench::new();
    for options in ["", "--consistency serializable", "--absent 0"] {
        refused(&bench, &format!("check history.edn {options}"), 2, &["no such file"]);
    }
    let file = bench.path("history.jsonl").display().to_string();
    let written =
        bench.call(&format!("check {file} --generate operations=9 --model set")).expect(0);
    assert!(written.stdout.contains("ignores --model"), "{}", written.stdout);
    let checked = bench.call(&format!("check {file} --initial 7 --initial null")).expect(0);
    assert!(checked.stdout.contains("--initial 7 had no effect"), "{}", checked.stdout);
}

#[test]
fn a_history_that_exceeds_an_rlimit_is_an_error_and_not_an_abort() {
    let bench = Bench::new();
    let (file, elements) = (bench.path("history.jsonl"), "0,".repeat(20_000_000));
    let line = format!(r#"{{"process":0,"type":"invoke","f":"write","value":[{elements}0]}}"#);
    fs::write(&file, line + "\n").unwrap();
    let script = r#"ulimit -v 600000 && exec "$0" check --threads 1 "$1""#;
    let mut command = Command::new("sh");
    command
        .args(["-c", script, WHITEWATER])
        .arg(file)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let outcome = finish(command.spawn().unwrap(), script).expect(4);
    assert!(outcome.stderr.contains("ulimit -v"), "{}", outcome.stderr);
}

#[test]
fn an_invalid_environment_value_names_its_variable() {
    let bench = Bench::new();
    let mut command = bench.command("run");
    command.env("WHITEWATER_TIME", "abc");
    let outcome = finish(command.spawn().unwrap(), "run").expect(2);
    assert!(outcome.stderr.contains("WHITEWATER_TIME"), "{}", outcome.stderr);
}

#[test]
fn a_server_that_cannot_be_run_is_refused_before_anything_starts() {
    let bench = Bench::new();
    refused(&bench, "run --server /nowhere/server", 2, &["/nowhere/server", "no such file"]);
    refused(&bench, "run --server /etc/passwd", 2, &["not executable"]);
    assert!(!bench.path("runs").exists());
}

#[test]
fn a_server_that_exits_at_once_is_reported_with_its_last_output() {
    let (_slots, bench) = (small_cluster(), Bench::new());
    let server = bench.script("echo cannot find my heart\nexit 9");
    let outcome =
        bench.call(&format!("run --json --time 8s --server {}", server.display())).expect(4);
    assert_eq!(outcome.json()["verdict"], "error");
    let record = bench.read("run.json");
    assert!(record.contains("exit code 9") && record.contains("cannot find my heart"), "{record}");
}

#[test]
fn a_folder_that_cannot_be_written_is_an_error_of_the_environment() {
    let bench = Bench::new();
    fs::write(bench.path("file"), "").unwrap();
    let runs_dir = bench.path("file/runs");
    refused(&bench, &format!("run --runs-dir {}", runs_dir.display()), 4, &["file/runs"]);
    let doctor = bench.call(&format!("doctor --runs-dir {}", runs_dir.display())).expect(4);
    assert!(
        doctor.stdout.contains("broken") && doctor.stdout.contains("to fix it"),
        "{}",
        doctor.stdout
    );
}

#[test]
fn a_full_disk_ends_the_run_and_leaves_nothing() {
    let (_slots, bench) = (small_cluster(), Bench::new());
    // A file size limit makes writes fail as on a full disk, for both the runner and its servers.
    let script = format!(
        "trap '' XFSZ; ulimit -f 128; exec {WHITEWATER} run --nodes 3 --time 20s --seed 1 --json"
    );
    let call = Command::new("sh")
        .args(["-c", &script])
        .env("WHITEWATER_RUNS_DIR", bench.path("runs"))
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let outcome = finish(call.unwrap(), "run on a full disk").expect(4);
    assert!(format!("{outcome:?}").contains("the file size limit was reached"), "{outcome:?}");
    assert_eq!(bench.servers(), [0; 0]);
}

#[test]
fn a_history_is_read_from_a_pipe_that_is_named_like_a_file() {
    let event = |process: u32, kind: &str, f: &str, value: &str| {
        format!("{{\"process\":{process},\"type\":\"{kind}\",\"f\":\"{f}\",\"value\":{value}}}\\n")
    };
    let operation =
        |f: &str, value: &str| event(0, "invoke", f, "null") + &event(0, "ok", f, value);
    let written = |value| event(0, "invoke", "write", value) + &event(0, "ok", "write", value);
    let stale = written("1") + &written("2") + &operation("read", "1");
    let script = format!("printf '{stale}' | {WHITEWATER} check /dev/stdin");
    let call = Command::new("sh").args(["-c", &script]).stdout(Stdio::piped()).spawn();
    let outcome = finish(call.unwrap(), "check /dev/stdin").expect(1);
    assert!(outcome.stdout.contains("VIOLATION  3 operations"), "{}", outcome.stdout);
}

#[test]
fn a_half_written_run_can_be_checked() {
    let bench = Bench::new();
    let run = bench.path("runs/2026-01-01T00-00-00Z-abcd");
    fs::create_dir_all(&run).unwrap();
    refused(&bench, "check abcd", 2, &["is this a run folder"]);
    let shown = bench.call("show abcd").expect(0).stdout;
    assert!(shown.contains("UNDECIDED") && shown.contains("stopped before it wrote"), "{shown}");
    assert!(!shown.contains("seed"), "the seed is unknown without a plan: {shown}");
    let history = concat!(
        r#"{"process":1,"type":"invoke","f":"write","key":"k","value":1,"time_ns":1}"#,
        "\n",
        r#"{"process":1,"type":"ok","f":"write","key":"k","value":1,"time_ns":2}"#,
        "\n",
        r#"{"process":2,"type":"inv"#,
    );
    fs::write(run.join("history.jsonl"), history).unwrap();
    let outcome = bench.call("check abcd --json");
    assert_eq!(outcome.exit, 3, "a torn last line is neither an error nor a pass: {outcome:?}");
    assert_eq!(outcome.json()["operations"], 1);
    assert!(bench.call("ls").expect(0).stdout.contains("incomplete"));
}

#[test]
fn a_history_may_come_by_standard_input() {
    let bench = Bench::new();
    bench.call(&format!("check {} --generate operations=2000", bench.path("h.jsonl").display()));
    let check = |arguments: &str| {
        let mut command = bench.command(arguments);
        command.stdin(fs::File::open(bench.path("h.jsonl")).unwrap());
        finish(command.spawn().unwrap(), arguments)
    };
    let outcome = check("check - --json").expect(0);
    assert_eq!(
        (&outcome.json()["operations"], &outcome.json()["verdict"]),
        (&2000.into(), &"pass".into())
    );
    assert!(check("check - --format edn").expect(2).stderr.contains("standard input:1:"));
    let refused = check("check - --export other.edn").expect(2);
    assert!(refused.stderr.contains("cannot be used with standard input"), "{}", refused.stderr);
}

#[test]
fn doctor_passes_on_this_machine() {
    let bench = Bench::new();
    let outcome = bench.call("doctor").expect(0);
    for line in ["machine", "addresses", "files", "runs folder"] {
        assert!(outcome.stdout.contains(line), "{}", outcome.stdout);
    }
    // The result of each family's self-test.
    for (family, seen) in [
        ("kill", "killed by signal 9 after"),
        ("pause", "stopped (state T in /proc) after"),
        ("partition", "bytes were blocked"),
        ("link", "with a 40 ms delay"),
        ("membership", "was removed from a three-node cluster"),
        ("transfer", "leadership moved from n"),
    ] {
        let line = outcome.stdout.lines().find(|line| line.contains(&format!("fault {family}:")));
        assert!(line.is_some_and(|it| it.starts_with("ok") && it.contains(seen)), "{outcome:?}");
    }
    let line = outcome.stdout.lines().find(|line| line.contains("tier namespaces:")).unwrap();
    assert!(line.starts_with("limited") || line.contains("packets were blocked"), "{line}");
    assert!(servers("doctor").is_empty(), "servers are still running");
}

#[test]
fn the_version_names_the_commit() {
    let (printed, commit) =
        (Bench::new().call("--version").expect(0).stdout, env!("WHITEWATER_COMMIT"));
    let is_checkout = std::path::Path::new("../.git").exists();
    assert_eq!(printed.ends_with(&format!(" ({commit})\n")), is_checkout, "{printed}");
}
