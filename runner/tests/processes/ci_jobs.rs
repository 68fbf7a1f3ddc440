//! Runs the job scripts in docs/ci with the environment variables that each CI system sets. Every
//! job must work out its shard and the name of the nightly campaign.
//!
//! No cluster is started: a campaign with a budget of one second has no time for a run, and reports
//! that.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::harness::{Bench, Outcome, WHITEWATER, finish};

/// Environment variables that CI systems set for their jobs.
const CI_VARIABLES: [&str; 8] = [
    "BUILDKITE_BUILD_NUMBER",
    "BUILDKITE_PARALLEL_JOB",
    "CI_NODE_INDEX",
    "CI_PIPELINE_ID",
    "GITHUB_ACTIONS",
    "GITHUB_RUN_ID",
    "GITHUB_STEP_SUMMARY",
    "WHITEWATER_RUNS_DIR",
];

fn page(name: &str) -> String {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join("docs/ci");
    fs::read_to_string(docs.join(name)).unwrap()
}

/// Extracts the `whitewater nightly` command from a CI file.
fn nightly_command(name: &str) -> String {
    let text = page(name);
    let line = text.lines().find_map(|line| line.split_once("whitewater nightly "));
    format!(
        "whitewater nightly {}",
        line.unwrap_or_else(|| panic!("{name} has no `whitewater nightly` command")).1
    )
}

/// Runs a script with a CI system's variables, and returns the shard files that it wrote.
fn run_job(bench: &Bench, script: &str, variables: &[(&str, &str)]) -> Vec<PathBuf> {
    let script = script.replace("--time-budget 60m", "--time-budget 1s");
    let path = format!("{}:{}", bench.path("bin").display(), std::env::var("PATH").unwrap());
    let mut command = Command::new("bash");
    command.args(["-c", &script, "slurm-nightly.sh", "--time-budget", "1s"]);
    command.current_dir(bench.path("")).env("PATH", path).env("NO_COLOR", "1");
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    // This test may itself be running in CI.
    for name in CI_VARIABLES {
        command.env_remove(name);
    }
    command.envs(variables.iter().copied());
    let outcome = finish(command.spawn().unwrap(), &script).expect(3);
    assert!(outcome.stdout.contains("no runs were executed"), "{outcome:?}");
    let (mut folders, mut found) = (vec![bench.path("")], Vec::new());
    while let Some(folder) = folders.pop() {
        for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
            let is_shard = path.extension().is_some_and(|it| it == "json");
            if path.is_dir() {
                folders.push(path);
            } else if is_shard {
                found.push(path);
            }
        }
    }
    found
}

#[test]
fn every_job_finds_its_shard_and_campaign() {
    let slurm = [
        ("SLURM_JOB_ID", "73"),
        ("SLURM_ARRAY_JOB_ID", "71"),
        ("SLURM_ARRAY_TASK_ID", "2"),
        ("SLURM_ARRAY_TASK_MIN", "0"),
        ("SLURM_ARRAY_TASK_STEP", "1"),
        ("SLURM_ARRAY_TASK_COUNT", "4"),
    ];
    let github = [("GITHUB_RUN_ID", "71"), ("PART", "2"), ("PARTS", "4")];
    let gitlab = [("CI_PIPELINE_ID", "71"), ("CI_NODE_INDEX", "3"), ("CI_NODE_TOTAL", "4")];
    let kubernetes = [("WHITEWATER_NIGHT", "chaos-nightly-71"), ("JOB_COMPLETION_INDEX", "2")];
    type Variables = [(&'static str, &'static str)];
    let cases: [(String, &Variables, &str); 4] = [
        (nightly_command("github-nightly.yml"), &github, "github-71"),
        (nightly_command("gitlab-ci.yml"), &gitlab, "gitlab-71"),
        (nightly_command("kubernetes-cronjob.yaml"), &kubernetes, "chaos-nightly-71"),
        (page("slurm-nightly.sh"), &slurm, "slurm-71"),
    ];
    for (script, variables, campaign) in cases {
        let bench = Bench::new();
        fs::create_dir(bench.path("bin")).unwrap();
        symlink(WHITEWATER, bench.path("bin/whitewater")).unwrap();
        fs::write(bench.path("whitewater.toml"), "[scenarios.kills]\nfaults = ['kill']\n").unwrap();
        let found = run_job(&bench, &script, variables);
        assert_eq!(found.len(), 1, "{found:?} of {script}");
        assert!(found[0].ends_with(format!("{campaign}/shard-3-of-4.json")), "{found:?}");
    }
}

/// Runs a named step of a GitHub workflow as GitHub does, with a `whitewater` that exits with `code`.
fn run_step(name: &str, code: i32) -> Outcome {
    let text = page("github-nightly.yml");
    let lines = text.lines().skip_while(|line| !line.ends_with(&format!("- name: {name}")));
    let lines = lines.skip_while(|line| !line.ends_with("run: |")).skip(1);
    let script: Vec<&str> = lines.take_while(|line| line.starts_with("          ")).collect();
    let script = format!("whitewater() {{ return {code}; }}\n{}", script.join("\n"));
    let mut command = Command::new("bash");
    command.args(["-ec", &script]).stdout(Stdio::piped()).stderr(Stdio::piped());
    finish(command.spawn().unwrap(), &script)
}

#[test]
fn the_github_workflow_warns_of_an_undecided_campaign_and_fails_for_anything_worse() {
    for step in ["Run the shard", "Merge the shards"] {
        for (code, expected) in [(0, 0), (1, 1), (3, 0), (4, 4), (70, 70)] {
            let outcome = run_step(step, code).expect(expected);
            assert_eq!(outcome.stdout.contains("::warning::"), code == 3, "{outcome:?}");
        }
    }
}
