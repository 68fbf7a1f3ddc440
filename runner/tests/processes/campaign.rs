//! Kills and resumes a nightly campaign of real runs, then checks its controls and output files.

use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::harness::{Bench, Outcome, finish, servers, small_cluster, until};

const FILE: &str = "[defaults]\nnodes = 3\nrate = 300\n\n[scenarios.kills]\nfaults = [\"kill\"]\n";

fn runs_of(record: &Path) -> Vec<Value> {
    let text = fs::read_to_string(record).unwrap_or_default();
    let record: Value = serde_json::from_str(&text).unwrap_or_default();
    record["runs"].as_array().cloned().unwrap_or_default()
}

/// Kills a campaign after its first run and resumes it. Returns the outcome, and the record of the
/// first run before and after resuming.
fn killed_and_resumed(bench: &Bench, name: &str) -> (Outcome, [Value; 2]) {
    let words = format!("nightly --night {name} --seeds 2 --time 4s --time-budget 10m");
    let record = bench.path(&format!("runs/nights/{name}/shard-1-of-1.json"));
    let mut child = bench.command(&words).current_dir(bench.path("")).spawn().unwrap();
    let first = until("the first run of the campaign", || {
        runs_of(&record).into_iter().next().filter(|run| !run["ended"].is_null())
    });
    child.kill().unwrap();
    child.wait().unwrap();
    // The run in progress heals its faults and stops its servers by itself.
    until("no server left", || {
        servers(bench.path("runs").to_str().unwrap()).is_empty().then_some(())
    });
    let words = format!("nightly --night {name} --resume");
    let child = bench.command(&words).current_dir(bench.path("")).spawn().unwrap();
    let outcome = finish(child, &words);
    (outcome, [first, runs_of(&record)[0].clone()])
}

#[test]
#[ignore = "in .ci/run"]
fn a_killed_campaign_resumes_and_reports_its_controls() {
    let (_slots, bench) = (small_cluster(), Bench::new());
    fs::write(bench.path("whitewater.toml"), FILE).unwrap();
    let (outcome, [before, after]) = killed_and_resumed(&bench, "n1");
    assert_eq!(before, after, "finished runs must not be repeated");
    let outcome = outcome.expect(0);
    let controls = "canary found, clean pass, mutant found";
    assert!(outcome.stdout.contains(controls), "{}", outcome.stdout);
    let folder = bench.path("runs/nights/n1");
    let runs = runs_of(&folder.join("shard-1-of-1.json"));
    let names: Vec<&str> = runs.iter().filter_map(|run| run["scenario"].as_str()).collect();
    assert_eq!(names, ["canary", "clean", "mutant", "kills", "kills"]);
    let plan = |run: &Value| {
        fs::read_to_string(
            bench.path("runs").join(run["ended"]["run"].as_str().unwrap()).join("plan.json"),
        )
        .unwrap()
    };
    assert_eq!([3, 4].map(|at| plan(&runs[at]).contains("is_lean")), [false, true]);
    // Two short runs need not reach a cell of the recovery grid, and the index shows no table of zeros.
    let (before, _) = outcome.stdout.split_once(" cells of the recovery grid").unwrap();
    let has_cells = before.rsplit(' ').nth(2) != Some("0");
    let index = fs::read_to_string(bench.path("runs/index.html")).unwrap();
    assert_eq!(index.contains("on its partner"), has_cells, "{}", outcome.stdout);
    assert!(runs.iter().all(|run| !run["ended"]["run"].is_null()), "{runs:?}");
    assert!(outcome.stdout.contains("in all campaigns: "), "{}", outcome.stdout);
    let junit = fs::read_to_string(folder.join("shard-1-of-1.xml")).unwrap();
    assert!(junit.contains("kills") && bench.path("runs/index.html").is_file());
}
