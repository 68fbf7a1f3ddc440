//! Smoke-tests the nodes' processes: they stay up, log no panics, and shut down cleanly.

use std::path::Path;
use std::time::Duration;

use tokio::time::sleep;
use whitewater_checker::observation::ProcessChange;
use whitewater_checker::run_folder::PROCESSES;
use whitewater_processes::members;

use super::results::TestResults;

/// The interval between looks for an exit.
const POLL: Duration = Duration::from_millis(100);

/// Waits until a node exits although the test did not kill it, and describes the exit. `folder` is
/// the run folder.
pub(super) async fn unexpected_exit(folder: &Path) -> String {
    loop {
        for event in PROCESSES.read_leniently(folder, &mut Vec::new()) {
            if let ProcessChange::Exited { how, expected: false, last_words } = event.change {
                let lines: Vec<&str> = last_words.iter().map(|line| line.trim()).collect();
                let node = event.node;
                return match lines.is_empty() {
                    true => format!("{node} ended with {how} and printed nothing"),
                    false => format!("{node} ended with {how}: it printed “{}”", lines.join(" | ")),
                };
            }
        }
        sleep(POLL).await;
    }
}

pub(super) fn report_shutdown(facts: &mut TestResults, notes: &[String], pids: &[u32]) {
    match notes.is_empty() {
        true => facts.good("shutdown", "every node exited after the stop signal"),
        false => facts.limited(
            "shutdown",
            notes.join("; "),
            "stop_within: increase it, or set stop = \"KILL\"",
        ),
    }
    let left: Vec<u32> = pids.iter().flat_map(|pid| members(*pid)).collect();
    match left.is_empty() {
        true => facts.good("leftover processes", "none"),
        false => facts.wrong(
            "leftover processes",
            format!("{left:?} are still running in the nodes' process groups"),
            "command: the server must stay in the foreground and stop its child processes",
        ),
    }
}

/// The server worked throughout this test, so a matching log line suggests that a `panics` pattern
/// is too broad.
pub(super) fn report_panics(facts: &mut TestResults, complaints: &[String]) {
    if let Some(first) = complaints.first() {
        facts.wrong(
            "panics in the logs",
            format!("{first} ({} matching lines)", complaints.len()),
            "panics: use only patterns that indicate a bug; if this line does, you have found one",
        );
    }
}
