//! `whitewater bench` on real processes. The runs are too short to measure speed. They test the
//! output, and that nothing is left behind even after an interrupt.

use std::fs;
use std::process::Child;

use nix::sys::signal::Signal;
use serde_json::Value;

use crate::harness::{Bench, Outcome, finish, large_cluster, processes, signal, until};

fn line_of(bench: &Bench, arguments: &str) -> String {
    let folder = bench.path("runs");
    fs::create_dir_all(&folder).unwrap();
    format!("bench {arguments} --runs-dir {}", folder.display())
}

/// Returns true, and prints why, if the benchmark cannot run on this machine.
fn is_skipped(errors: &str) -> bool {
    let is_skipped =
        errors.contains("is on tmpfs") || errors.contains("`etcd` was not found on the PATH");
    if is_skipped {
        eprintln!("skipped: {errors}");
    }
    is_skipped
}

/// Runs a benchmark, asserts its exit code and that it cleaned up, and returns its outcome and JSON
/// lines. Returns `None` if it cannot run on this machine.
fn measure(arguments: &str, exit: i32) -> Option<(Outcome, Vec<Value>)> {
    let (_slots, bench) = (large_cluster(), Bench::on_disk());
    let outcome = bench.call(&line_of(&bench, arguments));
    if is_skipped(&outcome.stderr) {
        return None;
    }
    let outcome = outcome.expect(exit);
    assert_nothing_is_left(&bench);
    let lines = outcome.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    Some((outcome, lines))
}

/// Finds nodes by the data folder on their command line. The benchmark's own command line has the
/// parent folder, so only subfolders match.
fn nodes(bench: &Bench) -> Vec<u32> {
    processes(bench.path("runs/bench-").to_str().unwrap())
}

fn assert_nothing_is_left(bench: &Bench) {
    assert_eq!(nodes(bench), [0; 0]);
    let left: Vec<_> = fs::read_dir(bench.path("runs")).unwrap().collect();
    assert!(left.is_empty(), "data was left: {left:?}");
}

fn assert_measured(lines: &[Value], target: &str, nodes: usize) {
    let [round, result] = lines else { panic!("a round and a result are expected: {lines:?}") };
    assert_eq!((&round["event"], &result["event"]), (&"round".into(), &"result".into()));
    assert_eq!(round["target"], target);
    assert!(round["operations"].as_u64().unwrap() > 0, "{round}");
    assert_eq!(round["errors"], 0, "{round}");
    assert!(round["p50_us"].as_f64() <= round["p99_us"].as_f64(), "{round}");
    assert!(round["cpu_us_per_operation"].as_f64().unwrap() > 0.0, "{round}");
    let peaks = round["peak_rss_bytes"].as_array().unwrap();
    assert_eq!(peaks.len(), nodes);
    assert!(peaks.iter().all(|peak| peak.as_u64().unwrap() > 1 << 20), "{round}");
    let median = &result["targets"][target]["operations_per_second"]["median"];
    assert_eq!(*median, round["operations_per_second"], "one round is its own median");
}

#[test]
#[ignore = "in .ci/run"]
fn the_bundled_server_is_measured_under_puts() {
    let line = "server --target bundled --clients 4 --time 500ms --json";
    let Some((_, lines)) = measure(line, 0) else { return };
    assert_measured(&lines, "bundled", 3);
    assert_eq!(lines[1]["parameters"]["operation"], "put");
}

#[test]
#[ignore = "in .ci/run"]
fn etcd_is_measured_under_gets() {
    let line = "server --target etcd --clients 4 --time 500ms --op get --json";
    let Some((_, lines)) = measure(line, 0) else { return };
    assert_measured(&lines, "etcd", 3);
    let version = lines[1]["targets"]["etcd"]["version"].as_str().unwrap();
    assert!(version.starts_with("etcd 3."), "{version}");
}

#[test]
#[ignore = "in .ci/run"]
fn a_killed_leader_is_replaced_and_comes_back() {
    let line = "failover --target bundled --kills 1 --json";
    let Some((_, lines)) = measure(line, 0) else { return };
    let [kill, result] = &lines[..] else { panic!("a kill and a result are expected: {lines:?}") };
    assert!(kill["first_put_ms"].as_f64().unwrap() > 0.0, "{kill}");
    assert!(kill["first_get_ms"].as_f64().unwrap() > 0.0, "{kill}");
    assert_eq!(result["targets"]["bundled"]["first_put_ms"]["p50"], kill["first_put_ms"]);
    assert_eq!(result["ratios"], Value::Null, "one target has nothing to be compared with");
}

#[test]
#[ignore = "in .ci/run"]
fn a_soak_measures_every_node_and_a_missed_objective_exits_with_5() {
    // No server fits in 1 MiB.
    let line = "soak --rate 200 --time 2s --interval 1s --pause-follower-half --json \
                --worst-share-min 0.01 --rss-mib-max 1";
    let Some((_, lines)) = measure(line, 5) else { return };
    let (result, intervals) = lines.split_last().unwrap();
    assert!(!intervals.is_empty() && result["benchmark"] == "soak", "{lines:?}");
    let outcomes = result["outcomes"].as_array().unwrap();
    let missed: Vec<_> = outcomes.iter().filter(|outcome| outcome["is_met"] == false).collect();
    assert!(missed.len() == 1 && outcomes.len() > 1, "{outcomes:?}");
    assert_eq!(missed[0]["objective"], "rss_peak_bytes");
    for interval in intervals {
        assert!(interval["operations_per_second"].as_f64().unwrap() > 0.0, "{interval}");
        assert!(interval["paused"].as_str().unwrap().starts_with('n'), "{interval}");
        let nodes = interval["nodes"].as_array().unwrap();
        assert_eq!(nodes.len(), 3, "{interval}");
        for node in nodes {
            let of = |name: &str| node[name].as_u64().unwrap();
            assert!(of("rss_bytes") > 1 << 20 && of("rss_bytes") <= of("rss_peak_bytes"), "{node}");
            assert!(of("wal_bytes") > 0 && of("last_index") > 0, "{node}");
        }
    }
}

/// Starts a one-minute benchmark and waits until all its nodes are running.
fn interrupted_benchmark(bench: &Bench) -> Option<Child> {
    let line = line_of(bench, "server --target bundled --clients 2 --time 60s");
    let mut child = bench.command(&line).spawn().unwrap();
    let has_ended = until("three nodes run", || match child.try_wait().unwrap() {
        Some(_) => Some(true),
        None => (nodes(bench).len() >= 3).then_some(false),
    });
    if !has_ended {
        return Some(child);
    }
    let errors = finish(child, &line).stderr;
    assert!(is_skipped(&errors), "the benchmark ended by itself: {errors}");
    None
}

#[test]
#[ignore = "in .ci/run"]
fn an_interrupted_benchmark_leaves_no_process_and_no_data() {
    let (_slots, bench) = (large_cluster(), Bench::on_disk());
    for (how, code) in [(Signal::SIGINT, 130), (Signal::SIGTERM, 143)] {
        let Some(child) = interrupted_benchmark(&bench) else { return };
        signal(&child, how);
        finish(child, how.as_str()).expect(code);
        assert_nothing_is_left(&bench);
    }
    // Nodes must not outlive a killed benchmark either.
    let Some(mut child) = interrupted_benchmark(&bench) else { return };
    child.kill().unwrap();
    child.wait().unwrap();
    until("its nodes are gone", || nodes(&bench).is_empty().then_some(()));
}

#[test]
fn a_missing_etcd_gets_an_installation_hint() {
    let bench = Bench::on_disk();
    let line = line_of(&bench, "server --target both");
    let mut command = bench.command(&line);
    let errors =
        finish(command.env("PATH", bench.path("")).spawn().unwrap(), &line).expect(4).stderr;
    assert!(
        errors.contains("`etcd` was not found on the PATH") && errors.contains("etcd-server"),
        "{errors}"
    );
}

#[test]
#[ignore = "in .ci/run"]
fn a_server_build_that_does_not_start_is_quoted() {
    let Some((outcome, _)) = measure("server --server /nowhere/whitewater --time 1s", 4) else {
        return;
    };
    let errors = outcome.stderr;
    assert!(
        errors.contains("exited unexpectedly") && errors.contains("/nowhere/whitewater"),
        "{errors}"
    );
}
