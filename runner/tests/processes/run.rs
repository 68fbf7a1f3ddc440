//! Full runs with real processes. A correct server passes, and an interrupted run leaves no
//! processes behind and can still be checked.

use std::fs;
use std::process::{Child, Command};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use crate::harness::{
    Bench, LIGHT_LOAD, WHITEWATER, finish, large_cluster, lines, signal, small_cluster, state,
    until,
};

#[test]
fn a_clean_server_passes_under_every_fault_family() {
    let (_slots, bench) = (large_cluster(), Bench::new());
    let outcome = bench.run_decided("--time 8s --seed 11 --rate 500 --nodes 5").expect(0);
    let verdict = outcome.json();
    assert_eq!(verdict["event"], "verdict");
    assert_eq!(verdict["verdict"], "pass");
    assert_eq!(verdict["seed"], 11);
    assert!(verdict["operations_ok"].as_u64().unwrap() > 500, "{verdict}");
    for family in ["kill", "pause", "partition"] {
        assert!(verdict["faults_effective"][family].as_u64().unwrap() >= 1, "{verdict}");
    }
    let run = bench.latest();
    assert_eq!(verdict["run"], run.to_str().unwrap());
    for file in [
        "plan.json",
        "run.json",
        "history.jsonl.gz",
        "faults.jsonl",
        "trace/n1.jsonl.gz",
        "logs/n5.log",
        "report.html",
    ] {
        assert!(run.join(file).is_file(), "{file} is missing");
    }
    assert!(!run.join("data").exists(), "data folders of a pass are removed");
    assert_eq!(bench.servers(), [0; 0]);
    every_fault_is_recorded_with_its_effect(&bench);
    all_states_are_equal_at_the_end(&bench);
    assert_eq!(tier(&bench), "redirect", "the test machine must support redirection");
    let redirected = &dials(&bench).expect("dials are recorded")["redirected"];
    let pairs = redirected.as_object().unwrap();
    assert!(pairs.len() >= 10 && pairs.values().all(|count| count.as_u64() > Some(0)), "{pairs:?}");
}

pub(crate) fn tier(bench: &Bench) -> String {
    let record = bench.record();
    let described = record["environment"]["fault_tier"].as_str().unwrap();
    let name = described.split(':').next().unwrap().to_owned();
    assert_eq!(
        described.contains("pairs of nodes connected through the proxies"),
        name == "redirect",
        "{described}"
    );
    assert!(bench.read("report.html").contains(&described[..40]), "{described}");
    name
}

/// Returns the recorded connections between nodes.
pub(crate) fn dials(bench: &Bench) -> Option<Value> {
    let events = lines(&bench.latest().join("history.jsonl"));
    events.into_iter().find(|event| event["f"] == "dials").map(|mut event| event["value"].take())
}

#[test]
fn packets_of_unmodified_servers_are_blocked_lost_and_duplicated() {
    let bench = Bench::new();
    let tried = bench.call("doctor --namespaces");
    if tried.exit != 0 {
        return eprintln!("skipped: {}", tried.stderr.trim());
    }
    let line = "--time 5s --seed 5 --nodes 3 --faults partition,loss --tier namespaces";
    bench.run_decided(&format!("{line} {LIGHT_LOAD}")).expect(0);
    assert_eq!(tier(&bench), "namespaces");
    let faults = lines(&bench.latest().join("faults.jsonl"));
    for (kind, effects) in
        [("partition", &["packets blocked"][..]), ("loss", &["packets lost", "packets duplicated"])]
    {
        let seen: Vec<String> = faults
            .iter()
            .filter(|fault| fault["kind"] == kind)
            .map(|fault| fault["effects"].to_string())
            .collect();
        for effect in effects {
            assert!(seen.iter().any(|seen| seen.contains(effect)), "{effect}: {seen:?}");
        }
    }
    assert_eq!(bench.servers(), [0; 0]);
}

pub(crate) fn every_fault_is_recorded_with_its_effect(bench: &Bench) {
    let planned: Value = serde_json::from_str(&bench.read("plan.json")).unwrap();
    let faults = lines(&bench.latest().join("faults.jsonl"));
    let planned = planned["faults"].as_array().unwrap().iter().filter(|it| it["fault"] != "wait");
    assert_eq!(faults.len(), planned.count());
    for fault in faults.iter().filter(|it| it["reason"] != "the fault phase ran out of time") {
        assert_eq!(fault["status"], "installed", "{fault}");
        assert_eq!(fault["effective"], true, "{fault}");
        let time =
            |field: &str| fault[field].as_u64().unwrap_or_else(|| panic!("{field} of {fault}"));
        assert!(time("started_at_ns") <= time("effective_at_ns"), "{fault}");
        assert!(time("effective_at_ns") <= time("healed_at_ns"), "{fault}");
        assert!(!fault["effects"].as_array().unwrap().is_empty(), "{fault}");
    }
}

pub(crate) fn all_states_are_equal_at_the_end(bench: &Bench) {
    let mut last = lines(&bench.latest().join("status.jsonl"));
    last.retain(|poll| poll["is_final"] == true);
    assert_eq!(last.len(), bench.record()["settings"]["nodes"]);
    for poll in &last {
        assert_eq!(poll["applied"], last[0]["applied"]);
        assert_eq!(poll["state_hash"], last[0]["state_hash"]);
    }
}

/// Checks that every output reports the missed objective. The latest run must have had the
/// objectives `p99<1us` and `p99<9s`.
pub(crate) fn a_missed_objective_leaves_the_verdict(bench: &Bench, result: &Value) {
    assert_eq!(result["verdict"], "pass");
    let record = bench.record();
    assert_eq!(record["verdict"], "pass");
    let missed = &record["objectives_missed"];
    assert_eq!(missed[0]["objective"], "p99<1us");
    let seen = missed[0]["seen"].as_str().unwrap();
    assert!(seen.ends_with("ms") || seen.ends_with("us") || seen.ends_with('s'), "{seen}");
    assert_eq!(record["objectives_met"][0]["objective"], "p99<9s");
    assert_eq!(result["objectives"]["objectives_missed"], *missed);
    // Checking the folder again gives the same result, and the reports show it.
    let again = bench.call("check latest --json").expect(5).json();
    assert_eq!(again["objectives"]["objectives_missed"], *missed);
    let words = format!("objective missed: p99<1us, measured {seen}");
    assert!(bench.call("check latest").stdout.contains(&words));
    assert!(bench.call("show latest").stdout.contains(&words));
    assert!(bench.read("report.html").contains("objective missed"));
    let summary = bench.read("summary.md");
    assert!(summary.contains("- objective missed"), "{summary}");
    // Objectives come from the plan, so editing it applies new ones to the same recording.
    let mut planned: Value = serde_json::from_str(&bench.read("plan.json")).unwrap();
    assert_eq!(planned["objectives"], serde_json::json!(["p99<1us", "p99<9s"]));
    let mut check = |objective: &str, exit| {
        planned["objectives"] = serde_json::json!([objective]);
        fs::write(bench.latest().join("plan.json"), planned.to_string()).unwrap();
        bench.call("check latest").expect(exit)
    };
    check("p99<9s", 0);
    let refused = check("p99<9", 2);
    assert!(refused.stderr.contains("such as p99<50ms"), "{}", refused.stderr);
}

/// Starts a one-minute run with three nodes and waits until one server is paused.
fn with_a_paused_server(bench: &Bench, server: &str) -> (Child, Vec<u32>) {
    let line =
        "run --time 60s --seed 3 --nodes 3 --faults pause --workload append --rate 80 --json";
    let child = bench.command(&format!("{line} {server}")).spawn().unwrap();
    let pids = until("a paused server", || {
        bench.path("runs/latest").canonicalize().ok()?;
        let pids = bench.servers();
        (pids.len() >= 3 && pids.iter().any(|pid| state(*pid) == Some('T'))).then_some(pids)
    });
    (child, pids)
}

#[test]
fn nothing_survives_a_kill_9_of_the_runner_and_the_run_can_be_checked() {
    // Servers started by a script, especially in a new session, are not the runner's children.
    let starts = ["", "setsid"].map(|start| {
        crate::tiers::spawn(move || {
            let (_slots, bench) = (small_cluster(), Bench::new());
            let script = bench.script(&format!("{start} {WHITEWATER} \"$@\"\ntrue"));
            let (mut child, pids) =
                with_a_paused_server(&bench, &format!("--server {}", script.display()));
            assert!(pids.len() >= 6, "three scripts and three servers: {pids:?}");
            signal(&child, Signal::SIGKILL);
            child.wait().unwrap();
            until("no server left, not even a stopped one", || {
                let is_left = |pid: &u32| matches!(state(*pid), Some(state) if state != 'Z');
                (!pids.iter().any(is_left) && bench.servers().is_empty()).then_some(())
            });
            let judged = bench.call("check latest --json");
            assert_eq!(judged.exit, 3, "a truncated run is undecided: {judged:?}");
            assert!(judged.json()["operations"].as_u64().unwrap() > 0);
        })
    });
    starts.into_iter().for_each(|start| start.join().unwrap());
}

#[test]
fn a_signal_ends_the_run_cleanly() {
    let signals = [(Signal::SIGINT, 130), (Signal::SIGTERM, 143)].map(|(how, code)| {
        crate::tiers::spawn(move || {
            let (_slots, bench) = (small_cluster(), Bench::new());
            let (child, _) = with_a_paused_server(&bench, "");
            // `timeout` signals both the process and its group. That must count as one request.
            (0..2).for_each(|_| signal(&child, how));
            let outcome = finish(child, "run (interrupted)").expect(code);
            assert_eq!(bench.servers(), [0; 0]);
            assert_eq!(outcome.json()["event"], "verdict");
            assert_eq!(bench.record()["interrupted"], how.as_str());
            assert!(bench.latest().join("report.html").is_file());
        })
    });
    signals.into_iter().for_each(|signal| signal.join().unwrap());
}

#[test]
fn a_run_with_an_externally_stopped_majority_never_passes() {
    let (_slots, bench) = (small_cluster(), Bench::new());
    let faults = bench.faults("wait for 5s");
    let line = format!("run --seed 23 --nodes 3 {LIGHT_LOAD} {faults} --json");
    let child = bench.command(&line).spawn().unwrap();
    let pids = until("the fault phase", || {
        let history = fs::read_to_string(bench.path("runs/latest/history.jsonl")).ok()?;
        let pids = bench.servers();
        (history.contains(r#""name":"faults""#) && pids.len() == 3).then_some(pids)
    });
    for pid in &pids[..2] {
        kill(Pid::from_raw(pid.cast_signed()), Signal::SIGSTOP).unwrap();
    }
    let outcome = finish(child, "run (stopped by hand)").expect(3);
    let is_told = bench.read("run.json").contains("was paused by something other than a fault");
    assert!(is_told, "{}", outcome.stdout);
    assert_eq!(bench.call("check latest").exit, 3);
    assert_eq!(bench.servers(), [0; 0]);
}

/// Restart loops that survive the kill of their start script, because each has its own session,
/// parent and environment. They are killed on drop.
struct Loops(std::path::PathBuf);

impl Drop for Loops {
    fn drop(&mut self) {
        for pid in fs::read_to_string(&self.0).unwrap_or_default().lines() {
            let _ = Command::new("kill").args(["-KILL", "--", &format!("-{pid}")]).status();
        }
    }
}

/// The loop removes both markers by which the runner finds the processes of a node.
#[test]
fn a_server_that_a_loop_keeps_alive_answers_while_it_is_down() {
    let (_slots, bench) = (small_cluster(), Bench::new());
    let loops = Loops(bench.path("loops"));
    let script = bench.script(&format!(
        "(setsid prlimit --locks=unlimited: env -i PATH=\"$PATH\" \
         sh -c 'echo $$ >> {0}; while :; do {WHITEWATER} \"$@\"; sleep 0.1; done' loop \"$@\" &)\nsleep 600",
        loops.0.display(),
    ));
    let faults = bench.faults("kill n1 for 1s");
    let line = format!("run --nodes 3 --seed 1 {LIGHT_LOAD} {faults} --json --server");
    let outcome = bench.call(&format!("{line} {}", script.display())).expect(3);
    assert!(
        bench.read("run.json").contains("responded while it should have been down"),
        "{}",
        outcome.stdout
    );
    drop(loops);
    until("no server left", || bench.servers().is_empty().then_some(()));
}
