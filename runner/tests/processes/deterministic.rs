//! Deterministic runs: the same seed gives the same run, and a replay says whether it did.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::sys::signal::Signal;
use serde_json::Value;
use whitewater::{ChaosTest, Server, Verdict};

use crate::harness::{
    Bench, LIGHT_LOAD, WHITEWATER, finish, lines, one_core, signal, state, text, until,
};

const RUN: &str = "run --deterministic --nodes 3 --seed 1";

/// The flags of a run that fails at its first write. Its fault is not needed for that.
fn failing(bench: &Bench) -> String {
    let faults = bench.faults("kill n1 for 50ms");
    let load = "--workload append --rate 100 --clients 1 --keys 1";
    format!("--nodes 1 --seed 1 {load} {faults} --mutant ack-on-append --fail-fast")
}

/// A short run of one node that this script starts.
fn run_of_script(bench: &Bench, script: &Path) -> String {
    let (faults, script) = (bench.faults("wait for 100ms"), script.display());
    format!("run --deterministic --nodes 1 --seed 1 {LIGHT_LOAD} {faults} --server {script}")
}

pub(crate) fn bench() -> Option<Bench> {
    let works = Command::new("unshare").args(["-Urpfn", "--mount-proc", "true"]).status();
    if cfg!(target_arch = "x86_64") && works.is_ok_and(|it| it.success()) {
        return Some(Bench::new());
    }
    eprintln!("skipped: deterministic mode needs x86-64 and user namespaces");
    None
}

/// The flags for real time and, if the machine supports it, for deterministic mode.
pub(crate) fn modes() -> impl Iterator<Item = &'static str> {
    std::iter::once("").chain(bench().map(|_| "--deterministic"))
}

/// The first line of each file in which two runs differ, with the line before it. It is empty if they are the same.
fn differences(one: &Path, other: &Path) -> String {
    let of_file = |name: &str| {
        let [one, other] = [one, other].map(|run| text(&run.join(name)).unwrap());
        let [one, other] = [&one, &other].map(|it| Vec::from_iter(it.split('\n')));
        let at = (0..one.len().max(other.len())).find(|at| one.get(*at) != other.get(*at))?;
        let lines = [at.checked_sub(1).map(|it| &one[it]), one.get(at), other.get(at)];
        Some(format!("{name}, line {}: {lines:#?}\n", at + 1))
    };
    let files = ["logs/whitewater.log", "logs/n1.log", "faults.jsonl", "history.jsonl"];
    files.into_iter().filter_map(of_file).collect()
}

#[track_caller]
fn assert_same(one: &Path, other: &Path) {
    let differences = differences(one, other);
    assert!(differences.is_empty(), "{differences}");
}

#[test]
fn a_seed_repeats_every_kind_of_fault_in_another_folder_and_environment() {
    let Some((one, other)) = bench().zip(bench()) else { return };
    let mut families = vec!["kill", "pause", "partition", "link", "disk", "clock"];
    families.extend(fs::File::options().write(true).open("/dev/fuse").map(|_| "power"));
    let mut program = "kill leader until write\npause chosen for 300ms\nisolate current-leader until write\n\
                       delay chosen for 300ms\nfail-sync chosen for 300ms\nclock-jump chosen for 300ms\n"
        .to_owned();
    if families.contains(&"power") {
        program += "power chosen for 100ms";
    }
    let line = format!("{RUN} --target black-box {LIGHT_LOAD} {}", one.faults(&program));
    let _slots = one_core();
    one.call(&line).expect(0);
    let mut command = other.command(&line);
    // Copying this many variables makes the allocator read the clock.
    command.envs((0..3_000).map(|it| (format!("UNUSED_{it}"), "1")));
    finish(command.env("A_SECRET", "hunter2").current_dir("/").spawn().unwrap(), &line).expect(0);
    assert_same(&one.latest(), &other.latest());
    assert!(one.read("turns.txt") == other.read("turns.txt"), "the system calls differ");
    assert!(!other.read("execution.json").contains("hunter2"));
    let cpu = one.record()["cpu_ms"].clone();
    assert!(["servers", "tracer", "runner"].iter().all(|it| cpu[it].as_u64() > Some(0)), "{cpu}");
    one.call("check latest --write").expect(0);
    assert_eq!(one.record()["cpu_ms"], cpu);
    let stalls = lines(&one.latest().join("stalls.jsonl"));
    assert!(stalls.iter().any(|it| it["process"] == "n1" && it["duration_ns"] != 0));
    let faults = lines(&one.latest().join("faults.jsonl"));
    for family in families {
        assert!(
            faults.iter().any(|it| it["kind"] == family && it["effective"] == true),
            "{family}"
        );
    }
}

#[test]
fn a_failure_is_replayed_from_its_export_and_shrunk_to_a_plan_that_always_fails() {
    let Some((bench, elsewhere)) = bench().zip(bench()) else { return };
    let _slots = one_core();
    let failed = bench.call(&format!("run --deterministic {}", failing(&bench))).expect(1);
    let again = failed.stdout.lines().find(|it| it.starts_with("  again "));
    assert!(again.is_some_and(|it| it.contains("--seed 1 --deterministic")), "{failed:?}");
    assert!(bench.read("report.html").contains("--stop-at violation"));
    assert!(fs::read_dir(bench.latest().join("data/n1")).unwrap().count() > 0);
    let mut stopped = bench.command("replay --stop-at violation").spawn().unwrap();
    let line = BufReader::new(stopped.stderr.as_mut().unwrap()).lines().next().unwrap().unwrap();
    signal(&stopped, Signal::SIGINT);
    assert_eq!(finish(stopped, "replay").exit, 0, "{line}");
    let archive = bench.path("run.tgz").display().to_string();
    bench.call(&format!("export latest {archive}")).expect(0);
    let replayed = elsewhere.call(&format!("replay {archive} --json")).expect(1);
    assert!(replayed.stdout.contains(r#""is_identical":true"#), "{replayed:?}");
    assert_same(&bench.latest(), &elsewhere.latest());
    let shrunk = bench.call("shrink --json").expect(0).json();
    assert_eq!(shrunk["ended_by"], "exhausted", "{shrunk}");
    assert_eq!([&shrunk["before"]["faults"], &shrunk["after"]["faults"]], [1, 0], "{shrunk}");
    let plan = shrunk["plan"].as_str().unwrap();
    bench.call(&format!("run --deterministic --mutant ack-on-append --plan {plan}")).expect(1);
}

#[test]
fn a_failure_in_real_time_leads_to_an_exact_replay() {
    let Some(bench) = bench() else { return };
    bench.run_decided(&failing(&bench)).expect(1);
    let refused = bench.call("replay --stop-at 1s").expect(2);
    assert!(refused.stderr.contains("--deterministic"), "{refused:?}");
    bench.call("replay --deterministic").expect(1);
    let exact: Value = serde_json::from_str(&bench.read("exact.json")).unwrap();
    assert!(bench.read("report.html").contains(exact["run"].as_str().unwrap()));
}

#[test]
fn a_replay_says_where_and_why_it_diverged() {
    let Some(bench) = bench() else { return };
    let script = |first: &str| bench.script(&format!("{first}\nexec {WHITEWATER} \"$@\""));
    bench.call(&run_of_script(&bench, &script("echo hallo"))).expect(0);
    bench.call("replay latest").expect(0);
    let cases = [("echo hallo; sleep 0.1", " s in "), ("echo hello", "but logs/n1.log differs")];
    for (change, expected) in cases {
        let cause = format!("{} has changed", script(change).display());
        let replayed = bench.call("replay latest").expect(3);
        let output = replayed.stdout + &replayed.stderr;
        assert!(
            output.contains("diverged") && output.contains(expected) && output.contains(&cause),
            "{output}"
        );
    }
}

#[test]
#[ignore = "in .ci/run"]
fn a_replay_stops_before_a_crash_and_leaves_nothing_behind() {
    let Some(bench) = bench() else { return };
    let server =
        bench.script(&format!("{WHITEWATER} \"$@\" &\ncase $3 in 2) sleep 1; exit 7; esac\nwait"));
    let (_slots, faults) = (one_core(), bench.faults("wait for 2s"));
    let line = format!("{RUN} {LIGHT_LOAD} {faults} --fail-fast --server {}", server.display());
    bench.call(&line).expect(1);
    let mut replay = bench.command("replay --stop-at violation").spawn().unwrap();
    let output = BufReader::new(replay.stderr.as_mut().unwrap()).lines().map(Result::unwrap);
    let output: Vec<String> = output.take_while(|line| !line.contains("Ctrl-C")).collect();
    assert!(
        output.iter().any(|it| it.starts_with("  n2  gdb") && it.ends_with("about to crash")),
        "{output:?}"
    );
    let pid = |line: &String| line.split_once(" -p ")?.1.split(' ').next()?.parse().ok();
    let pids: Vec<u32> = output.iter().filter_map(pid).collect();
    assert_eq!(pids.len(), 6, "{output:?}");
    until("the nodes are stopped and not traced", || {
        pids.iter().all(|it| state(*it) == Some('T')).then_some(())
    });
    signal(&replay, Signal::SIGINT);
    finish(replay, "replay").expect(0);
    until("the nodes are gone", || pids.iter().all(|it| state(*it).is_none()).then_some(()));
}

#[test]
fn nothing_survives_a_killed_runner() {
    let Some(bench) = bench() else { return };
    let (_slots, mark) = (one_core(), bench.path("stubborn").display().to_string());
    let server = bench
        .script(&format!("env -i setsid sh -c 'sleep 1d; :' {mark} &\nexec {WHITEWATER} \"$@\""));
    let mut run = bench
        .command(&format!("{RUN} --time 1h --faults pause --server {}", server.display()))
        .spawn()
        .unwrap();
    let count = || crate::harness::processes(&mark).len();
    until("the nodes have started", || (count() >= 3).then_some(()));
    run.kill().and_then(|()| run.wait()).unwrap();
    until("their children are gone", || (count() == 0).then_some(()));
}

#[test]
#[ignore = "in .ci/run"]
fn what_cannot_be_controlled_is_refused_without_a_verdict() {
    let Some(bench) = bench() else { return };
    for flag in ["--tier namespaces", "--slo served>=99%"] {
        assert!(
            bench
                .call(&format!("{RUN} {flag}"))
                .expect(2)
                .stderr
                .contains("remove it or --deterministic")
        );
    }
    let server = bench.script("i=0; while :; do i=$((i + 1)); done");
    let refused =
        bench.call(&format!("{RUN} --faults kill --server {}", server.display())).expect(4);
    assert!(refused.stderr.contains("began to spin") && refused.stdout.is_empty(), "{refused:?}");
    let checked = bench.call(&format!("check --json {}", bench.latest().display())).expect(4);
    assert!(checked.stdout.contains("began to spin"), "{checked:?}");
    assert!(bench.read("report.html").contains("began to spin"));
}

#[test]
#[ignore = "in .ci/run"]
fn writes_to_the_home_folder_are_private_so_that_a_first_run_replays() {
    let Some(bench) = bench() else { return };
    let home = tempfile::tempdir().unwrap();
    let first_start = "test -e ~/.cache || { mkdir -p ~/.cache && echo first start; }";
    let server = bench.script(&format!("{first_start}\nexec {WHITEWATER} \"$@\""));
    let (_slots, line) = (one_core(), run_of_script(&bench, &server));
    let run = finish(bench.command(&line).env("HOME", home.path()).spawn().unwrap(), &line);
    if home.path().join(".cache").exists() {
        // The kernel allows no overlay here, so the divergence must name the file.
        let replayed = bench.call("replay latest").expect(3);
        assert!(replayed.stderr.contains(".cache"), "{replayed:?}");
        return;
    }
    assert!(run.stderr.contains(".cache were private"), "{run:?}");
    bench.call("replay latest").expect(0);
}

#[test]
#[ignore = "in .ci/run"]
fn a_replay_has_the_date_of_its_original() {
    let Some(bench) = bench() else { return };
    let server = bench.script(&format!("date -u +%F\nexec {WHITEWATER} \"$@\""));
    let (_slots, line) = (one_core(), run_of_script(&bench, &server));
    let run = bench.command(&line).env("WHITEWATER_DATE", "2041-05-06T12:00:00Z").spawn();
    finish(run.unwrap(), &line).expect(0);
    assert!(bench.read("logs/n1.log").contains("2041-05-06"));
    bench.call("replay latest").expect(0);
}

#[test]
fn a_test_can_have_several_runs() {
    if !whitewater_processes::internal::is_traced()
        && (bench().is_none() || !crate::misbehaviour::has_python())
    {
        return;
    }
    let (_slots, bench) = (one_core(), Bench::new());
    let run = |seed| -> PathBuf {
        let test = ChaosTest::new(Server::from_file("minimal"))
            .nodes(1)
            .workload("append")
            .clients(4)
            .program("kill n1 for 100ms");
        let outcome = test.seed(seed).runs_dir(bench.path("runs")).deterministic().run().unwrap();
        assert_ne!(outcome.verdict(), Verdict::Error, "{outcome}");
        outcome.folder().into()
    };
    let [first, again, other] = [1, 1, 2].map(run);
    assert_same(&first, &again);
    assert_ne!(differences(&first, &other), "");
}

#[test]
#[ignore = "in .ci/run"]
fn a_seed_repeats_watches_and_leases() {
    let Some(bench) = bench() else { return };
    let [first, second] = [(); 2].map(|()| {
        bench
            .call(&format!("{RUN} --rate 200 --time 5s --faults kill --workload watch,lease"))
            .expect(0);
        bench.read("coordination.jsonl")
    });
    assert!(first == second && first.lines().count() > 500);
}
