//! The `processes` check: no server exited unexpectedly, panicked or logged a fatal error.
//!
//! Log lines and the exit are grouped by process, so a panic counts once, whether it was read from
//! the log while the process was running or after it exited. The runner restarts a failed node, so
//! the same failure may occur many times. Its repeats are reported as one finding.

mod consequences;
mod life;

use std::collections::BTreeSet;

use whitewater_history::history::History;
use whitewater_history::internal::SharedSort;
use whitewater_history::internal::{Assessment, CRASHES, Heading, MILLISECOND, Problem, grouped};

use super::outside::is_sent;
use crate::recording::exit::{CrashReports, Exit};
use crate::recording::observation::{ProcessChange, ProcessEvent};
use crate::store::run_folder::PROCESSES;
pub(crate) use consequences::link_consequences;
use life::{identity, lives};

/// No server exits unexpectedly, panics, or logs a line that the target file lists in `panics`. An orderly stop
/// neither crashes nor hangs.
const HEADING: Heading = Heading::new(CRASHES, "no crash or panic");
/// The anomaly classes in the order of their findings, with the noun that counts them.
const KINDS: [(&[&str], &str); 3] = [
    (&["panic"], "panics"),
    (&["unexpected-exit", "crash-on-stop"], "unexpected exits"),
    (&["complaint"], "fatal log lines"),
];

/// Checks `processes.jsonl`. `events` is `None` if the file is missing.
pub(crate) fn processes(
    events: Option<&[(u32, ProcessEvent)]>,
    reports: &CrashReports,
    history: Option<&History>,
) -> Assessment {
    let Some(events) = events else {
        return HEADING.not_exercised(
            &format!("no {PROCESSES}"),
            &format!("whitewater run, which writes {PROCESSES}"),
        );
    };
    if events.is_empty() {
        let exercise = "a run in which the servers start";
        return HEADING.not_exercised("no server was started", exercise);
    }
    let count = |is: fn(&ProcessChange) -> bool| {
        grouped(events.iter().filter(|(_, event)| is(&event.change)).count() as u64)
    };
    let mut failures = Vec::new();
    for life in lives(events, reports) {
        let own = life.failures(history);
        let first = own.first().map(identity);
        let after = |at: usize| first.clone().filter(|_| at > 0);
        let own = own.into_iter().enumerate();
        failures.extend(own.map(|(at, finding)| Failure { after: after(at), finding }));
    }
    let kind = |it: &Failure| KINDS.iter().position(|kind| kind.0.contains(&&*it.finding.anomaly));
    failures.order_by_key(|it| (kind(it), it.finding.at_ns));
    let counts = KINDS.iter().enumerate().filter_map(|(at, (_, noun))| {
        let count = failures.iter().filter(|it| kind(it) == Some(at)).count() as u64;
        (count > 0).then(|| format!("{} {noun}", grouped(count)))
    });
    let counts: Vec<String> = counts.collect();
    let summary = format!(
        "{} starts, {} exits, {}",
        count(|it| matches!(it, ProcessChange::Started)),
        count(|it| matches!(it, ProcessChange::Exited { .. })),
        if counts.is_empty() { "all of them expected".to_owned() } else { counts.join(", ") },
    );
    HEADING.holds(summary).with(merge_repeats(&failures))
}

/// One failure of one process.
struct Failure {
    finding: Problem,
    /// The identity of the process's first failure, unless this is the first.
    after: Option<String>,
}

/// Merges the repeats of each failure into the finding for its first occurrence.
fn merge_repeats(failures: &[Failure]) -> Vec<Problem> {
    let mut groups: Vec<(String, Vec<&Failure>)> = Vec::new();
    for failure in failures {
        let own = identity(&failure.finding);
        match groups.iter_mut().find(|(known, _)| *known == own) {
            Some((_, repeats)) => repeats.push(failure),
            None => groups.push((own, vec![failure])),
        }
    }
    let merged = groups.iter().map(|(_, repeats)| {
        let mut finding = repeats[0].finding.clone();
        let nodes: BTreeSet<&str> = repeats.iter().map(|it| &*it.finding.nodes[0]).collect();
        if repeats.len() > 1 {
            let (count, all) = (grouped(repeats.len() as u64), Vec::from_iter(nodes.clone()));
            finding.explanation += &format!(" This happened {count} times, on {}.", all.join(", "));
        }
        let others = nodes.into_iter().filter(|node| *node != repeats[0].finding.nodes[0]);
        finding.nodes.extend(others.map(str::to_owned));
        // A failure that only ever came after the same other one in its process is its consequence.
        let after = repeats[0].after.as_ref();
        let after = after.filter(|_| repeats.iter().all(|it| it.after.as_ref() == after));
        if let Some((_, cause)) = groups.iter().find(|(known, _)| Some(known) == after) {
            finding.cause = Some(cause[0].finding.as_cause());
        }
        finding
    });
    merged.collect()
}

/// Marks exits around the time of an interrupt as expected, because batch systems signal every
/// process of a job. Panics and crashes are still reported.
pub(crate) fn ended_with_the_run(
    events: &[(u32, ProcessEvent)],
    interrupted_at_ns: u64,
) -> Vec<(u32, ProcessEvent)> {
    /// The runner may receive the signal this much later than the servers.
    const LATE_MAX_NS: u64 = 1_000 * MILLISECOND;
    let mut events = events.to_vec();
    for (_, event) in &mut events {
        let is_then = event.time_ns + LATE_MAX_NS >= interrupted_at_ns;
        if let ProcessChange::Exited { how, expected, .. } = &mut event.change {
            // The runner had not stopped the server yet, so any other signal is a crash.
            let is_own = matches!(Exit::parse(how), Some(Exit::Signal(_))) && !is_sent(how);
            *expected |= is_then && !is_own;
        }
    }
    events
}

#[cfg(test)]
mod tests;
