//! End-to-end tests of `[client.postgres]` against a real PostgreSQL.
//!
//! If it is not installed, each test prints a line starting with `skipped:` and returns.

use std::fs;
use std::process::Command;

use crate::harness::{Bench, small_cluster};

const TARGET: &str = include_str!("../../crates/targets/builtin/postgres.toml");
const SCRIPT: &str = include_str!("../../crates/targets/builtin/postgres.sh");
const RUN: &str = "--nodes 1 --workload txn --seed 1 --rate 200";

fn has_postgres() -> bool {
    let search = "postgres --version || ls /usr/lib/postgresql/*/bin/postgres";
    let is_found = Command::new("sh").args(["-c", search]).output().unwrap().status.success();
    if !is_found {
        eprintln!("skipped: PostgreSQL is not installed");
    }
    is_found
}

/// Counts the processes whose working directory is in the test's folder. PostgreSQL's children
/// overwrite their command lines.
fn processes_in(bench: &Bench) -> usize {
    let all = fs::read_dir("/proc").unwrap().flatten();
    let folders = all.filter_map(|process| fs::read_link(process.path().join("cwd")).ok());
    folders.filter(|folder| folder.starts_with(bench.path("runs"))).count()
}

#[test]
#[ignore = "in .ci/run"]
fn postgresql_keeps_its_transactions_serializable_across_kills() {
    if !has_postgres() {
        return;
    }
    let bench = Bench::new();
    let line = format!("--target postgres {RUN} --time 6s --faults kill");
    let verdict = bench.run_decided(&line).expect(0).json();
    assert!(verdict["faults_effective"]["kill"].as_u64() >= Some(1), "{verdict}");
    assert_eq!(processes_in(&bench), 0);
}

#[test]
#[ignore = "in .ci/run"]
fn invalid_sql_ends_a_run_with_its_location() {
    if !has_postgres() {
        return;
    }
    let (bench, _slots) = (Bench::new(), small_cluster());
    fs::write(bench.path("postgres.sh"), SCRIPT).unwrap();
    fs::write(bench.path("bad.toml"), TARGET.replace("UPDATE kv SET v =", "UPDATE kv SET w ="))
        .unwrap();
    let line = TARGET.lines().position(|line| line.starts_with("cas =")).unwrap() + 1;
    let outcome = bench.call(&format!("run --target {} {RUN}", bench.path("bad.toml").display()));
    let output = outcome.expect(4);
    let output = output.stdout + &output.stderr;
    let expected = format!("bad.toml, line {line}: the server rejected `cas`: column \"w\"");
    assert!(output.contains(&expected), "{output}");
}
