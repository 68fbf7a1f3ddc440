//! Records the git commit in the binary, so that reports can show it.

use std::path::Path;
use std::process::Command;

/// The binary's sources. A commit that changes none of them does not cause a rebuild.
const SOURCES: [&str; 25] = [
    "src",
    "crates/bench/src",
    "crates/cli/src",
    "crates/engine/src",
    "crates/schedule/src",
    "crates/sim/src",
    "crates/workload/src",
    "crates/client/src",
    "crates/disk/src",
    "crates/lines/src",
    "crates/processes/src",
    "crates/redirect/src",
    "crates/targets/kinds",
    "crates/targets/presets",
    "crates/targets/src",
    "crates/targets/builtin",
    "crates/tracer/src",
    "../Cargo.lock",
    "../checker/history/src",
    "../checker/src",
    "../proto",
    "../reports/src",
    "../reports/templates",
    "../server/raft/src",
    "../server/src",
];

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // In a published package, only some of these paths exist.
    for source in SOURCES.iter().filter(|source| Path::new(source).exists()) {
        println!("cargo::rerun-if-changed={source}");
    }
    println!("cargo::rustc-env=WHITEWATER_COMMIT={}", commit().unwrap_or_default());
}

/// The abbreviated commit, with `-dirty` if there are uncommitted changes.
fn commit() -> Option<String> {
    let arguments = ["describe", "--always", "--dirty", "--abbrev=12", "--exclude=*"];
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
