//! Smoke-tests the nodes' processes: they stay up, log no panics, and shut down cleanly.

use std::path::Path;
use std::time::Duration;

use tokio::time::sleep;
use whitewater_checker::internal::Exit;
use whitewater_checker::recording::observation::ProcessChange;
use whitewater_checker::store::run_folder::PROCESSES;
use whitewater_processes::members;

use super::results::TestResults;

/// The interval between looks for an exit.
const POLL: Duration = Duration::from_millis(100);

/// Waits until a node exits although the test did not kill it. Returns a description of the exit,
/// and advice. `folder` is the run folder.
pub(super) async fn unexpected_exit(folder: &Path) -> (String, &'static str) {
    loop {
        for event in PROCESSES.read_leniently(folder, &mut Vec::new()) {
            if let ProcessChange::Exited { how, expected: false, last_words } = event.change {
                let lines: Vec<&str> = last_words.iter().map(|line| line.trim()).collect();
                let node = event.node;
                let exit = match lines.is_empty() {
                    true => format!("{node} ended with {how} and printed nothing"),
                    false => format!("{node} ended with {how}: it printed “{}”", lines.join(" | ")),
                };
                return (exit, advice_for(&how));
            }
        }
        sleep(POLL).await;
    }
}

fn advice_for(how: &str) -> &'static str {
    match Exit::parse(how) {
        // A daemon may acknowledge the first write before its parent has exited.
        Some(Exit::Code(0)) => "command: add the flag that keeps the server in the foreground",
        _ => {
            "command: if the log line names a setting or a path, fix it; otherwise this is a bug \
             in the server"
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_daemonizes_late_is_not_called_buggy() {
        let daemon = advice_for("exit code 0, and 1 leftover process(es) were killed");
        assert!(daemon.contains("foreground") && advice_for("exit code 1").contains("bug"));
    }
}
