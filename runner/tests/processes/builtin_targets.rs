//! End-to-end tests of the built-in targets.
//!
//! If a server is not installed, its test prints a line starting with `skipped:` and returns.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::harness::{Bench, processes};

/// Returns the arguments that select a program: `--server PATH` if `variable` is set, or an empty
/// string to use PATH. Returns `None` if the program cannot run, and the test should be skipped.
fn installed(variable: &str, name: &str, arguments: &[&str]) -> Option<String> {
    let named = std::env::var_os(variable).map(PathBuf::from);
    let program = named.clone().unwrap_or_else(|| PathBuf::from(name));
    let mut command = Command::new(&program);
    let ran = command.args(arguments).stdout(Stdio::null()).stderr(Stdio::null()).status();
    if ran.is_ok_and(|status| status.success()) {
        return Some(
            named.map_or_else(String::new, |named| format!(" --server {}", named.display())),
        );
    }
    let words = arguments.join(" ");
    eprintln!(
        "skipped: cannot run `{} {words}` (set {variable} to use another program)",
        program.display()
    );
    None
}

/// Runs until the verdict is decided, and asserts that no process is left.
fn run(line: &str, exit: i32) -> serde_json::Value {
    let bench = Bench::new();
    let verdict = bench.run_decided(line).expect(exit).json();
    let run = bench.latest();
    assert_eq!(processes(run.file_name().unwrap().to_str().unwrap()), [0; 0]);
    verdict
}

/// This server reports no status, so only its open port shows that a node has restarted.
#[test]
#[ignore = "in .ci/run"]
fn a_server_without_status_is_killed_and_restarted() {
    if installed("WHITEWATER_TEST_PYTHON", "python3", &["--version"]).is_some() {
        let line = "--target minimal --nodes 1 --time 4s --seed 1 --faults kill --clients 12 --keys 100 --rate 300";
        let verdict = run(line, 0);
        assert!(verdict["faults_effective"]["kill"].as_u64() >= Some(1), "{verdict}");
    }
}

#[test]
#[ignore = "in .ci/run"]
fn etcd_passes_a_run_with_faults_of_every_default_kind() {
    let Some(etcd) = installed("WHITEWATER_TEST_ETCD", "etcd", &["--version"]) else { return };
    let line =
        "--target etcd --nodes 3 --time 12s --seed 11 --faults kill,pause,partition --rate 200";
    let verdict = run(&format!("{line}{etcd}"), 0);
    for family in ["kill", "pause", "partition"] {
        assert!(verdict["faults_effective"][family].as_u64() >= Some(1), "{verdict}");
    }
}

/// Older releases have watch bugs that a run finds, so watches get only the smoke test here.
#[test]
#[ignore = "in .ci/run"]
fn etcd_has_watches_and_leases() {
    let Some(etcd) = installed("WHITEWATER_TEST_ETCD", "etcd", &["--version"]) else { return };
    let tried = Bench::new().call(&format!("try etcd --nodes 1{etcd}")).expect(0).stdout;
    assert!(
        tried.contains("ok       --workload watch") && tried.contains("ok       --workload lease"),
        "{tried}"
    );
}

#[test]
#[ignore = "in .ci/run"]
fn etcd_that_reads_from_any_member_is_caught() {
    let Some(etcd) = installed("WHITEWATER_TEST_ETCD", "etcd", &["--version"]) else { return };
    let line = "--target etcd --etcd-reads serializable --nodes 3 --time 15s --seed 1 --faults partition --clients 6 --fail-fast";
    run(&format!("{line} --rate 200{etcd}"), 1);
}

/// PySyncObj does not survive every schedule: a repeated append truncates a follower's log (see the track record). The
/// elections of a busy machine can cause that too, so both the faults and the timing are fixed.
#[test]
#[ignore = "in .ci/run"]
fn pysyncobj_passes_a_run_with_partitions() {
    let variable = "WHITEWATER_TEST_PYSYNCOBJ";
    let Some(python) = installed(variable, "python3", &["-c", "import pysyncobj"]) else { return };
    let Some(bench) = crate::deterministic::bench() else { return };
    let faults = bench.faults(
        "sequence {\nisolate leader until write\n}\nsequence {\nisolate chosen for 1s\n}\n",
    );
    // It serves about 40 operations per second, so too few cas operations would succeed on registers.
    let line = "--target pysyncobj --deterministic --nodes 3 --time 16s --seed 2 --workload append \
                --clients 6 --rate 80";
    let verdict = run(&format!("{line} {faults}{python}"), 0);
    assert_eq!(verdict["faults_effective"]["partition"], 2, "{verdict}");
}
