//! Servers with special needs, such as a command after every start or a long startup. Checks that
//! `try` suggests the most likely fix first.

use std::fs;
use std::process::{Command, Stdio};
use std::thread;

use crate::harness::{Bench, Outcome, finish, large_cluster, small_cluster};
use crate::misbehaviour::has_python;

const FILES: [(&str, &str); 2] = [
    ("needy.py", include_str!("../targets/needy.py")),
    ("minimal.py", include_str!("../../crates/targets/builtin/minimal.py")),
];
const CLIENT: &str = r#"
[client.http]
read = { get = "/keys/{key}", value = "/value" }
write = { put = "/keys/{key}", body = "{value}" }

[times]
election = "100ms"
restart = "10s"
"#;
const UNSEAL: &str = r#"["python3", "{here}/needy.py", "unseal", "{host}:{http}"]"#;
const RUN: &str =
    "run --target t.toml --nodes 1 --time 4s --seed 1 --faults kill --clients 4 --rate 100";
/// A shorter run for the case in which every restart times out.
const RUN_IN_VAIN: &str =
    "run --target t.toml --nodes 1 --time 3s --seed 1 --faults kill --clients 4 --rate 100";
/// A command that logs the step and the node it ran for.
const NOTE: &str = r#"["sh", "-c", "echo STEP {id} >> {here}/steps"]"#;

/// Runs `line` against needy.py with the given need and extra target file keys, in its own folder.
fn tried(bench: &Bench, name: &str, need: &str, keys: &str, line: &str) -> Outcome {
    finish(prepared(bench, name, need, keys, line).spawn().unwrap(), line)
}

/// The same command without the capability that lets root inspect every process.
fn without_ptrace(command: &Command) -> Command {
    let mut wrapped = Command::new("setpriv");
    wrapped.args(["--bounding-set", "-sys_ptrace", "--inh-caps", "-sys_ptrace"]);
    wrapped.arg(command.get_program()).args(command.get_args());
    wrapped.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    wrapped.current_dir(command.get_current_dir().unwrap());
    wrapped.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    wrapped
}

fn prepared(bench: &Bench, name: &str, need: &str, keys: &str, line: &str) -> Command {
    let folder = bench.path(name);
    fs::create_dir(&folder).unwrap();
    FILES.iter().for_each(|(name, text)| fs::write(folder.join(name), text).unwrap());
    let command = format!("python3 {{here}}/needy.py {need} {{id}} {{dir}} {{all.http}}");
    let text = format!("ports = [\"http\"]\ncommand = \"{command}\"\n{keys}{CLIENT}");
    fs::write(folder.join("t.toml"), text).unwrap();
    let mut command = bench.command(line);
    command.current_dir(&folder).env("TMPDIR", &folder);
    command.env("WHITEWATER_RUNS_DIR", folder.join("runs"));
    command
}

#[test]
#[ignore = "in .ci/run"]
fn after_start_is_suggested_when_needed_and_run_when_set() {
    if !has_python() {
        return;
    }
    let (_slots, bench) = (large_cluster(), Bench::new());
    let once = format!("setup = {UNSEAL}\njoin_after = {UNSEAL}\n");
    let always = format!("after_start = {UNSEAL}\n");
    let lost = r#"["sh", "-c", "mkdir {dir}/first || { echo the key is lost; exit 3; }"]"#;
    let cases = [
        ("never", String::new(), "try t.toml --nodes 1"),
        ("once", once, "try t.toml"),
        ("always", always.clone(), "try t.toml"),
        ("lost", format!("after_start = {lost}\n"), "try t.toml --nodes 1"),
        ("run-lost", format!("after_start = [{UNSEAL}, {lost}]\n"), RUN_IN_VAIN),
    ];
    let bench = &bench;
    // This node must restart within the limit, so it does not share the cores with the others.
    let run = tried(bench, "run", "sealed", &always, RUN);
    let [never, once, always, lost, run_lost] = thread::scope(|scope| {
        let begun = cases.each_ref().map(|(name, keys, line)| {
            let need = if *name == "lost" { "plain" } else { "sealed" };
            scope.spawn(move || tried(bench, name, need, keys, line))
        });
        begun.map(|case| case.join().unwrap())
    });
    let output = never.expect(2).stdout;
    assert!(output.contains("if it is right, see after_start: add the command"), "{output}");

    let output = once.expect(2).stdout;
    let line = output.lines().find(|line| line.contains("a write after restarting n1"));
    let answer = "n1: PUT /keys/try-";
    let is_quoted = |line: &str| line.contains(answer) && line.contains("sealed since its start");
    assert!(line.is_some_and(is_quoted), "{output}");
    let first = output.lines().find(|line| line.starts_with("  - ")).unwrap_or_default();
    assert!(first.contains("after_start: add the command"), "{output}");
    assert!(!output.contains("[times]") && !output.contains("  - read"), "{output}");

    always.expect(0);
    let output = lost.expect(2).stdout;
    assert!(
        output.contains("`after_start` of n1: ") && output.contains("the key is lost"),
        "{output}"
    );

    assert!(run.exit == 0 && !run.stdout.contains("after_start"), "{run:?}");
    let record = fs::read_to_string(bench.path("run-lost/runs/latest/run.json")).unwrap();
    assert!(run_lost.exit == 3 && record.contains("`after_start` of n1: "), "{run_lost:?}");
}

#[test]
#[ignore = "in .ci/run"]
fn setup_steps_run_in_order_and_after_start_runs_after_every_start() {
    if !has_python() {
        return;
    }
    let (_slots, bench) = (small_cluster(), Bench::new());
    let keys = ["setup", "join_after", "setup_last", "after_start"];
    let keys = keys.map(|key| format!("{key} = {}\n", NOTE.replace("STEP", key))).concat();
    tried(&bench, "steps", "plain", &keys, "try t.toml").expect(0);
    let taken = fs::read_to_string(bench.path("steps").join("steps")).unwrap();
    let taken: Vec<&str> = taken.lines().collect();
    let first = [
        "setup 1",
        "after_start 1",
        "join_after 2",
        "after_start 2",
        "join_after 3",
        "after_start 3",
        "setup_last 1",
    ];
    assert_eq!(taken[..first.len()], first);
    // n1 was killed alone, and then all nodes were killed.
    let mut again = taken[first.len()..].to_vec();
    again.sort_unstable();
    assert_eq!(again, ["after_start 1", "after_start 1", "after_start 2", "after_start 3"]);
}

#[test]
#[ignore = "in .ci/run"]
fn only_the_setup_command_that_failed_is_repeated() {
    if !has_python() {
        return;
    }
    let (_slots, bench) = (small_cluster(), Bench::new());
    let fails_once = r#"["sh", "-c", "! mkdir {here}/tried"]"#;
    let keys = format!("setup = [{NOTE}, {fails_once}]\n");
    tried(&bench, "steps", "plain", &keys, "try t.toml --nodes 1").expect(0);
    assert_eq!(fs::read_to_string(bench.path("steps/steps")).unwrap(), "STEP 1\n");
}

#[test]
#[ignore = "in .ci/run"]
fn the_first_suggestion_for_a_slow_server_is_a_longer_restart_time() {
    if !has_python() {
        return;
    }
    let (_slots, bench) = (small_cluster(), Bench::new());
    let line = "try t.toml --nodes 1";
    let Outcome { exit, stdout, .. } = tried(&bench, "slow", "slow", "", line);
    let at = |text: &str| stdout.find(text).unwrap_or_else(|| panic!("`{text}`: {stdout}"));
    assert_eq!(exit, 4);
    assert!(at("its last output was “reading the catalogue”") < at("`[times] restart`"));
    assert!(at("`[times] restart`") < at("`command`: where it listens"));
}

#[test]
#[ignore = "in .ci/run"]
fn unreadable_connections_are_not_blamed_on_the_target_file() {
    if has_python() {
        let (_slots, bench) = (small_cluster(), Bench::new());
        let mut command = prepared(&bench, "shy", "shy", "", "try t.toml");
        if nix::unistd::geteuid().is_root() {
            command = without_ptrace(&command);
        }
        let output = finish(command.spawn().unwrap(), "try t.toml").expect(0).stdout;
        assert!(output.contains("n2 and n3 could not be read"), "{output}");
        assert!(output.contains("Permission denied"), "{output}");
        assert!(!output.contains("- ports") && !output.contains("foreground"), "{output}");
        assert!(output.contains("--faults kill,pause"), "{output}");
    }
}

/// A Unix socket in a data folder is reachable only through the same mount as the node's.
#[test]
#[ignore = "in .ci/run"]
fn a_status_command_sees_the_emulated_disk_under_power_faults() {
    let (_slots, bench) = (small_cluster(), Bench::new());
    let families = bench.call("faults --json").expect(0).stdout;
    let power = families.lines().find(|line| line.contains(r#""family":"power""#)).unwrap();
    if !has_python() || !power.contains(r#""lacking":null"#) {
        return eprintln!("skipped: {power}");
    }
    // The file system stays mounted while the node is down, so the command also looks for the node.
    let run = "['bash', '-c', ': </dev/tcp/{host}/{http} && stat -f -c %T {dir}']";
    let keys = &format!("[status.command]\nrun = {run}\nleads = '^fuse'\n");
    let line = "run --target t.toml --nodes 1 --time 4s --seed 1 --faults power --rate 100";
    // The run starts only if the status command prints the FUSE file system type.
    tried(&bench, "mount", "plain", keys, line).expect(0);
}

#[test]
fn the_minimal_server_passes_try() {
    if has_python() {
        let (_slots, bench) = (small_cluster(), Bench::new());
        let output = bench.call("try minimal").expect(0).stdout;
        assert!(
            output.contains("n1 alone stores all data") && !output.contains("WRONG"),
            "{output}"
        );
    }
}
