//! The verdict of `whitewater compare` on costs, and interrupting it and a target's build command.

use std::fs;
use std::path::PathBuf;

use nix::sys::signal::Signal;
use serde_json::Value;

use crate::harness::{Bench, WHITEWATER, call_inside, finish, one_core, shell, signal, until};
use crate::line_coverage::{self, BRIEF, NODE};

#[test]
#[ignore = "in .ci/run"]
fn a_slower_restart_is_worse_and_a_reworded_warning_is_the_same() {
    let Some(bench) = line_coverage::bench() else { return };
    let builds = [
        ("base", "puts(\"WARN restarted\")"),
        ("reworded", "puts(\"WARN back again\")"),
        ("slow", "sleep(2)"),
    ];
    for (name, restart) in builds {
        fs::write(bench.path("node.c"), NODE.replace("puts(\"restarted\")", restart)).unwrap();
        shell(&bench, &format!("cc -o {name} node.c"));
    }
    let compare =
        |more: &str| call_inside(&bench, &format!("compare {BRIEF} --jobs 1 --a ./base {more}"));
    let result = compare("--b ./slow --json").expect(5).json();
    assert_eq!(result["ended_early"], "a regression is already confirmed");
    let summary = format!("runs/comparisons/{}/summary.md", result["name"].as_str().unwrap());
    let summary = fs::read_to_string(bench.path(&summary)).unwrap();
    assert!(
        summary.contains("**B is worse in ") && summary.contains("| restart time |"),
        "{summary}"
    );
    assert!(
        summary.contains("of the rise in restart time came during or after “kill"),
        "{summary}"
    );
    let stdout = compare("--b ./reworded --runs 5").expect(0).stdout;
    assert!(stdout.contains("no change beyond the margin in 5 pairs"), "{stdout}");
}

#[test]
#[ignore = "in .ci/run"]
fn an_interrupted_comparison_reports_its_finished_runs() {
    let (_slots, bench) = (one_core(), Bench::new());
    let line = format!(
        "compare --a {WHITEWATER} --b {WHITEWATER} --runs 9 --time 1s --nodes 1 --faults none --seed 1"
    );
    let child = bench.command(&line).spawn().unwrap();
    let record = || -> Option<(PathBuf, Value)> {
        let folder = fs::read_dir(bench.path("runs/comparisons")).ok()?.next()?.ok()?.path();
        let text = fs::read_to_string(folder.join("compare.json")).ok()?;
        Some((folder, serde_json::from_str(&text).ok()?))
    };
    let made = |record: &Value| record["runs"].as_array().map_or(0, Vec::len);
    until("the first run's end", || record().filter(|(_, it)| made(it) > 0));
    signal(&child, Signal::SIGINT);
    let outcome = finish(child, &line).expect(130);
    let (folder, record) = record().unwrap();
    assert_eq!(record["ended_early"], "it was interrupted");
    assert!((1..18).contains(&made(&record)) && !record["ended_at"].is_null(), "{record}");
    assert!(folder.join("compare.html").is_file());
    assert!(outcome.stdout.contains("it was interrupted"), "{}", outcome.stdout);
}

#[test]
fn a_build_ends_when_the_runner_is_killed() {
    let bench = Bench::new();
    let description = "ports = ['client']\ncommand = 'x'\n[client.etcd]\n[build]\nprogram = 'x'\n\
                       command = ['sh', '-c', 'sleep 600 & echo $! > building; wait']\n";
    fs::write(bench.path("slow.toml"), description).unwrap();
    let line = format!("run --target {} --time 10s", bench.path("slow.toml").display());
    let mut child = bench.command(&line).spawn().unwrap();
    let pid = || fs::read_to_string(bench.path("building")).ok().filter(|it| it.ends_with('\n'));
    let pid = until("the build's own child", pid);
    let process = PathBuf::from("/proc").join(pid.trim());
    assert!(process.exists());
    // The build must end even after SIGKILL, which gives the runner no chance to clean up.
    child.kill().unwrap();
    child.wait().unwrap();
    until("the build to exit", || (!process.exists()).then_some(()));
}
