//! Records the git commit in the binary, for `--version` and for reports.

use std::fs;
use std::path::Path;
use std::process::Command;

/// An edit to one of these makes the build `-dirty`.
const SOURCES: [&str; 7] =
    ["src", "crates", "../Cargo.lock", "../checker", "../proto", "../reports", "../server"];

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // `.ci/package` writes this file.
    let commit = fs::read_to_string("COMMIT").ok().or_else(commit).unwrap_or_default();
    println!("cargo::rustc-env=WHITEWATER_COMMIT={}", commit.trim());
}

/// The abbreviated commit, with `-dirty` if there are uncommitted changes.
fn commit() -> Option<String> {
    // A copy of these sources in a user's repository must not get the user's commit.
    git("rev-parse --show-prefix").filter(|it| it == "runner/")?;
    let heads = git("rev-parse --git-path HEAD --git-path logs/HEAD")?;
    for path in heads.lines().chain(SOURCES).filter(|it| Path::new(it).exists()) {
        println!("cargo::rerun-if-changed={path}");
    }
    // `git describe --dirty` would write the index.
    let changes = git("--no-optional-locks status --porcelain --untracked-files=no")?;
    Some(git("rev-parse --short=12 HEAD")? + if changes.is_empty() { "" } else { "-dirty" })
}

fn git(line: &str) -> Option<String> {
    let mut command = Command::new("git");
    // In a hook, these name the repository of the user's own project.
    command.env_remove("GIT_DIR").env_remove("GIT_WORK_TREE").env_remove("GIT_INDEX_FILE");
    let output = command.args(line.split(' ')).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
