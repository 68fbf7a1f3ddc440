//! The `processes` check: no server exited unexpectedly, panicked or logged a fatal error.
//!
//! Log lines and the exit are grouped by process. One panic therefore produces one finding, whether
//! it was read from the log while the process was running or after it exited.

use std::collections::BTreeMap;

use super::liveness::OUTAGE_OPERATIONS_MIN;
use super::outside::{is_disk_full, is_sent, machine, signal};
use crate::MILLISECOND;
use crate::analysis::{CheckResult, CheckState, Finding, Heading};
use crate::history::History;
use crate::numbers::{grouped, seconds};
use crate::observation::{ProcessChange, ProcessEvent};
use crate::run_folder::PROCESSES;
use crate::spans::Span;

const HEADING: Heading = Heading::new("processes", "no crash or panic");
/// Markers of a panic in Rust (after the thread name) and Go logs.
const PANICS: [&str; 3] = ["panicked at ", "panic: ", "fatal error: "];

/// Checks `processes.jsonl`. `events` is `None` if the file is missing.
pub(crate) fn processes(
    events: Option<&[(u32, ProcessEvent)]>,
    history: Option<&History>,
) -> CheckResult {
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
    let is_full = is_disk_full(events);
    let lives = lives(events.iter().filter(|(_, it)| machine(&it.change, is_full).is_none()));
    let panics: Vec<Finding> = lives.iter().filter_map(|life| life.panic(history)).collect();
    let exits: Vec<Finding> = lives.iter().filter_map(Life::wrong_exit).collect();
    let complaints: Vec<Finding> = lives.iter().flat_map(Life::complaints).collect();
    let mut summary = format!(
        "{} starts, {} exits, ",
        count(|it| matches!(it, ProcessChange::Started)),
        count(|it| matches!(it, ProcessChange::Exited { .. })),
    );
    let described =
        [(&panics, "panics"), (&exits, "unexpected exits"), (&complaints, "fatal log lines")];
    let wrong = described.iter().filter(|(found, _)| !found.is_empty());
    let wrong: Vec<String> =
        wrong.map(|(found, noun)| format!("{} {noun}", grouped(found.len() as u64))).collect();
    summary.push_str(&match wrong.is_empty() {
        true => "all of them expected".to_owned(),
        false => wrong.join(", "),
    });
    HEADING.result(CheckState::Broken, summary, [panics, exits, complaints].concat())
}

/// One process of a node, from start to exit.
#[derive(Default)]
struct Life<'a> {
    node: &'a str,
    started_ns: Option<u64>,
    /// Its fatal log lines: the line number in `processes.jsonl`, the time it was read, and the
    /// text.
    said: Vec<(u32, u64, &'a str)>,
    exit: Option<Exit<'a>>,
}

/// How a process ended.
#[derive(Clone, Copy)]
struct Exit<'a> {
    line: u32,
    at_ns: u64,
    how: &'a str,
    is_expected: bool,
    last_words: &'a [String],
}

/// Groups events by process.
fn lives<'a>(events: impl Iterator<Item = &'a (u32, ProcessEvent)>) -> Vec<Life<'a>> {
    let mut by_node: BTreeMap<&str, Vec<Life<'_>>> = BTreeMap::new();
    for (line, event) in events {
        let own = by_node.entry(&event.node).or_default();
        let is_new = match &event.change {
            ProcessChange::Started => true,
            ProcessChange::Exited { .. } => own.last().is_none_or(|life| life.exit.is_some()),
            ProcessChange::Complained { .. } => own.is_empty(),
            _ => continue,
        };
        if is_new {
            own.push(Life { node: &event.node, ..Life::default() });
        }
        let Some(last) = own.len().checked_sub(1) else { continue };
        match &event.change {
            ProcessChange::Exited { how, expected, last_words } => {
                let (line, at_ns, is_expected) = (*line, event.time_ns, *expected);
                own[last].exit = Some(Exit { line, at_ns, how, is_expected, last_words });
            }
            ProcessChange::Complained { line: said } => {
                // Logs are read with a delay, so the node may have been restarted in the meantime.
                let own_words = own.iter().rposition(|life| life.has_last_words(said));
                own[own_words.unwrap_or(last)].said.push((*line, event.time_ns, said));
            }
            _ => own[last].started_ns = Some(event.time_ns),
        }
    }
    by_node.into_values().flatten().collect()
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
            let is_own = how.starts_with("signal ") && !is_sent(how);
            *expected |= is_then && !is_own;
        }
    }
    events
}

/// Whether a process ended with SIGILL, SIGABRT, SIGBUS, SIGFPE or SIGSEGV.
fn is_crash(how: &str) -> bool {
    signal(how).is_some_and(|number| [4, 6, 7, 8, 11].contains(&number))
}

fn is_panic(said: &str) -> bool {
    PANICS.iter().any(|mark| said.contains(mark))
}

impl Life<'_> {
    fn has_last_words(&self, said: &str) -> bool {
        let words = self.exit.iter().flat_map(|exit| exit.last_words);
        words.map(|word| word.trim()).any(|word| !word.is_empty() && said.starts_with(word))
    }

    /// The finding for this process's panic, even if it kept running or was killed afterwards.
    fn panic(&self, history: Option<&History>) -> Option<Finding> {
        let read = self.said.iter().find(|(_, _, said)| is_panic(said));
        let last_words = self.exit.and_then(|exit| quoted(exit.last_words));
        let last_words = last_words.filter(|words| is_panic(words));
        let exited_ns = self.exit.map(|exit| exit.at_ns);
        // If the time of the panic is unknown, the exit time is an upper bound.
        let at_ns = read.map(|(_, at_ns, _)| *at_ns).into_iter().chain(exited_ns).min()?;
        let own_end = self.exit.filter(|exit| !exit.is_expected);
        let words = match (own_end, read) {
            (None, Some((_, _, said))) => (*said).to_owned(),
            _ => last_words.or_else(|| read.map(|(_, _, said)| (*said).to_owned()))?,
        };
        let since = self.started_ns.filter(|_| read.is_some() || own_end.is_some());
        let since = since.map(|from_ns| {
            format!(" {} after it was started", seconds(at_ns.saturating_sub(from_ns)))
        });
        let (headline, then) = match own_end {
            Some(exit) => ("A server panicked.", format!("It ended with {}.", named(exit.how))),
            None => self.lived_on(read.map(|_| at_ns), history),
        };
        let explanation = format!(
            "{} panicked{}: {words}{} {then}",
            self.node,
            since.unwrap_or_default(),
            if words.ends_with(['.', '!', '?']) { "" } else { "." },
        );
        Some(self.finding("panic", headline, explanation, at_ns))
    }

    /// The headline and description for a process that survived its panic. `read_ns` is when the
    /// panic was read from the log, or `None` if it was only found after the exit.
    fn lived_on(&self, read_ns: Option<u64>, history: Option<&History>) -> (&'static str, String) {
        let exit = self.exit.map(|exit| (exit.at_ns, named(exit.how)));
        let Some(read_ns) = read_ns else {
            let how = exit.map(|(_, how)| how).unwrap_or_default();
            return ("A server panicked.", format!("The run stopped it later ({how})."));
        };
        let end_ns = exit.as_ref().map_or(u64::MAX, |(at_ns, _)| *at_ns);
        let lived = match exit {
            Some((at_ns, how)) => {
                let lived = seconds(at_ns.saturating_sub(read_ns));
                format!("The process kept running for {lived}, until the run stopped it ({how})")
            }
            None => "The process kept running".to_owned(),
        };
        let then = match served(history, self.node, (read_ns, end_ns)) {
            (0, _) => format!("{lived}."),
            (asked, 0) if asked >= OUTAGE_OPERATIONS_MIN => {
                let asked = grouped(asked as u64);
                let then = format!(
                    "{lived}, and none of the {asked} operations sent to it in that time \
                     succeeded."
                );
                return ("A server panicked and kept running without serving requests.", then);
            }
            (asked, served) => {
                format!("{lived}, and served {served} of {asked} operations in that time.")
            }
        };
        ("A server panicked.", then)
    }

    /// The finding for an unexpected exit or a crash that no panic explains.
    fn wrong_exit(&self) -> Option<Finding> {
        let exit = self.exit?;
        let has_panicked = exit.last_words.iter().any(|words| is_panic(words))
            || self.said.iter().any(|(_, _, said)| is_panic(said));
        // The `outside` check reports processes that were killed externally.
        if has_panicked || is_sent(exit.how) || exit.is_expected && !is_crash(exit.how) {
            return None;
        }
        let (node, how) = (self.node, named(exit.how));
        let (anomaly, headline, ended) = match exit.is_expected {
            true => (
                "crash-on-stop",
                "A server crashed when it was asked to stop.",
                format!("{node} was asked to stop, and ended with {how}."),
            ),
            false => (
                "unexpected-exit",
                "A server exited unexpectedly.",
                format!("{node} ended with {how}, although the run had not stopped it."),
            ),
        };
        let explanation = match quoted(exit.last_words) {
            Some(words) => format!("{ended} Last error in its log: {words}"),
            None => format!("{ended} Its log shows no fatal error."),
        };
        Some(self.finding(anomaly, headline, explanation, exit.at_ns))
    }

    /// The findings for fatal log lines other than panics.
    fn complaints(&self) -> impl Iterator<Item = Finding> {
        let others = self.said.iter().filter(|(_, _, said)| !is_panic(said));
        others.map(|(line, at_ns, said)| {
            let node = self.node;
            let explanation = format!(
                "{node} logged a line that matches a `panics` pattern of its target: {said}"
            );
            let evidence = vec![format!("{PROCESSES}:{line}: {node} logged: {said}")];
            let headline = "A server logged a fatal error.";
            Finding { evidence, ..self.finding("complaint", headline, explanation, *at_ns) }
        })
    }

    /// A finding with this process's fatal log lines and exit as evidence.
    fn finding(&self, anomaly: &str, headline: &str, explanation: String, at_ns: u64) -> Finding {
        let node = self.node;
        let read = self
            .said
            .iter()
            .map(|(line, _, said)| format!("{PROCESSES}:{line}: {node} logged: {said}"));
        let exit = self.exit.iter().flat_map(|exit| {
            let place = format!("{PROCESSES}:{}: {node} {}", exit.line, exit.how);
            std::iter::once(place).chain(exit.last_words.iter().cloned())
        });
        Finding {
            at_ns: Some(at_ns),
            nodes: vec![node.to_owned()],
            evidence: read.chain(exit).collect(),
            ..Finding::new(anomaly, headline, explanation)
        }
    }
}

/// The number of operations invoked in `span` whose last attempt went to `node`, and the number of
/// those that it served.
fn served(history: Option<&History>, node: &str, span: Span) -> (usize, usize) {
    let Some(history) = history else { return (0, 0) };
    let own = history.invoked_during(span).iter().filter(|it| history.node(it) == Some(node));
    own.fold((0, 0), |(asked, served), it| (asked + 1, served + usize::from(it.is_answered())))
}

/// The end of a process's log: everything from its last panic on, or else the last line.
fn quoted(last_words: &[String]) -> Option<String> {
    let panic = last_words.iter().rposition(|word| is_panic(word));
    let from = panic.or(last_words.len().checked_sub(1))?;
    let words: Vec<&str> = last_words[from..].iter().map(|word| word.trim()).collect();
    Some(words.join(" "))
}

/// The Linux numbers of the fatal signals that servers commonly receive (signal(7)).
const SIGNALS: [(&str, &str); 15] = [
    ("1", "SIGHUP"),
    ("2", "SIGINT"),
    ("3", "SIGQUIT"),
    ("4", "SIGILL"),
    ("5", "SIGTRAP"),
    ("6", "SIGABRT"),
    ("7", "SIGBUS"),
    ("8", "SIGFPE"),
    ("9", "SIGKILL"),
    ("11", "SIGSEGV"),
    ("13", "SIGPIPE"),
    ("14", "SIGALRM"),
    ("15", "SIGTERM"),
    ("24", "SIGXCPU"),
    ("25", "SIGXFSZ"),
];

/// Adds the signal's name to a text like `signal 6`. Other texts are returned unchanged.
fn named(how: &str) -> String {
    let number = how.strip_prefix("signal ");
    let name = SIGNALS.iter().find(|(known, _)| Some(*known) == number);
    name.map_or_else(|| how.to_owned(), |(number, name)| format!("{name} (signal {number})"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::written::Events;

    fn exited(how: &str, expected: bool, last_words: &[&str]) -> (u32, ProcessEvent) {
        let last_words = last_words.iter().map(|word| (*word).to_owned()).collect();
        let change = ProcessChange::Exited { how: how.to_owned(), expected, last_words };
        (7, ProcessEvent { node: "n3".to_owned(), time_ns: 5, pid: 1, change })
    }

    fn checked(events: &[(u32, ProcessEvent)]) -> CheckResult {
        processes(Some(events), None)
    }

    #[test]
    fn only_unexpected_exits_and_panics_are_violations() {
        let killed = exited("signal 9", true, &["disk is slow"]);
        let check = checked(std::slice::from_ref(&killed));
        assert_eq!((check.state, check.findings.len()), (CheckState::Holds, 0));
        assert_eq!(check.summary, "0 starts, 1 exits, all of them expected");

        let crashed = exited("exit code 101", false, &["thread 'disk' panicked at wal.rs:7"]);
        let gone = exited("exit code 1", false, &[]);
        let hidden = exited("signal 9", true, &["thread 'main' panicked at x.rs:1"]);
        let check = checked(&[killed, crashed, gone, hidden]);
        assert_eq!(check.state, CheckState::Broken);
        let anomalies: Vec<_> = check.findings.iter().map(|f| f.anomaly.as_str()).collect();
        assert_eq!(anomalies, ["panic", "panic", "unexpected-exit"]);
        assert!(check.findings[0].explanation.contains("wal.rs:7"));
        assert_eq!(check.findings[2].nodes, ["n3"]);
        assert_eq!(check.summary, "0 starts, 4 exits, 2 panics, 1 unexpected exits");
    }

    #[test]
    fn a_crash_during_shutdown_is_a_violation() {
        for how in ["signal 11", "signal 6, and 2 processes that it had started", "exit code 139"] {
            let check = checked(&[exited(how, true, &[])]);
            assert_eq!(check.findings[0].anomaly, "crash-on-stop", "{how}");
        }
        for how in ["signal 15", "signal 3", "exit code 0", "exit code 1", "exit code 143"] {
            assert_eq!(checked(&[exited(how, true, &[])]).state, CheckState::Holds, "{how}");
        }
    }

    #[test]
    fn an_interrupt_may_also_end_the_servers() {
        let at_ns = 10_000 * MILLISECOND;
        let state = |how: &str, time_ns: u64, last_words: &[&str]| {
            let (line, event) = exited(how, false, last_words);
            let events = [(line, ProcessEvent { time_ns, ..event })];
            checked(&ended_with_the_run(&events, at_ns)).state
        };
        let then = at_ns - 20 * MILLISECOND;
        assert_eq!(state("exit code 0", then, &[]), CheckState::Holds);
        assert_eq!(state("exit code 0", at_ns / 2, &[]), CheckState::Broken, "long before");
        for own in ["signal 11", "signal 13", "signal 31"] {
            assert_eq!(state(own, then, &[]), CheckState::Broken, "{own}");
        }
        assert_eq!(state("exit code 101", then, &["panicked at x.rs:1"]), CheckState::Broken);
    }

    #[test]
    fn a_fatal_log_line_is_a_violation() {
        let change = ProcessChange::Complained { line: "data corruption at 7".to_owned() };
        let event = ProcessEvent { node: "n2".to_owned(), time_ns: 5, pid: 1, change };
        let check = checked(&[exited("signal 9", true, &[]), (8, event)]);
        assert_eq!((check.state, check.findings.len()), (CheckState::Broken, 1));
        assert!(check.findings[0].explanation.ends_with("target: data corruption at 7"));
        assert_eq!(check.summary, "0 starts, 1 exits, 1 fatal log lines");
    }

    #[test]
    fn a_crash_is_reported_with_its_signal_and_log() {
        let words = [
            "fatal: the first complaint",
            "thread 'main' panicked at src/a.rs:1:",
            "an early panic that was caught",
            "thread 'disk' panicked at src/wal.rs:7:",
            "entry 4 follows entry 2",
        ];
        let described = |how: &str, words: &[&str]| {
            checked(&[exited(how, false, words)]).findings[0].explanation.clone()
        };
        assert_eq!(
            described("signal 6", &words),
            "n3 panicked: thread 'disk' panicked at src/wal.rs:7: entry 4 follows entry 2. It ended with \
             SIGABRT (signal 6)."
        );
        assert!(described("signal 11", &["a", "b"]).ends_with("log: b"));
        assert!(described("signal 11", &[]).contains("SIGSEGV (signal 11)"));
        assert!(described("signal 64", &[]).contains("ended with signal 64,"));
        assert!(described("exit code 6", &[]).contains("ended with exit code 6,"));
    }

    const S: u64 = 1_000_000_000;

    /// A process of n1 that starts at 10 s and panics at 12 s, followed by the given events.
    fn panicked(rest: &[(u64, ProcessChange)]) -> Vec<(u32, ProcessEvent)> {
        let line = "thread 'raft' panicked at src/node.rs:7: a vote for nobody".to_owned();
        let all = [(10, ProcessChange::Started), (12, ProcessChange::Complained { line })];
        let event = |(at_s, change): (u64, ProcessChange)| {
            let event = ProcessEvent { node: "n1".into(), time_ns: at_s * S, pid: 1, change };
            (at_s as u32, event)
        };
        all.into_iter().chain(rest.iter().cloned()).map(event).collect()
    }

    /// A history of `count` operations sent to n1 from 13 s on, of which `served` succeed.
    fn asked(count: usize, served: usize) -> History {
        let mut events = Events::default();
        for at in 0..count {
            let (at_ns, outcome) = (13 * S + at as u64, if at < served { "ok" } else { "fail" });
            events.operation((at_ns, at_ns), &format!("write {at} {outcome} n1"));
        }
        events.source().history
    }

    #[test]
    fn a_server_that_survives_a_panic_is_reported_with_its_availability() {
        let killed =
            exited("signal 9", true, &["thread 'raft' panicked at src/node.rs:7:", "a vote"]);
        let events = panicked(&[(20, killed.1.change)]);
        let described = |events: &[(u32, ProcessEvent)], count, served| {
            let check = processes(Some(events), Some(&asked(count, served)));
            assert_eq!((check.state, check.findings.len()), (CheckState::Broken, 1), "{check:?}");
            let Finding { headline, explanation, at_ns, .. } = check.findings[0].clone();
            assert_eq!(at_ns, Some(12 * S), "the time at which the panic was read");
            (headline, explanation)
        };
        let mute = "A server panicked and kept running without serving requests.";
        let (headline, explanation) = described(&events, 7, 0);
        assert_eq!(headline, mute);
        assert_eq!(
            explanation,
            "n1 panicked 2.0 s after it was started: thread 'raft' panicked at src/node.rs:7: a \
             vote for nobody. The process kept running for 8.0 s, until the run stopped it \
             (SIGKILL (signal 9)), and none of the 7 operations sent to it in that time \
             succeeded."
        );
        assert_eq!(described(&events, 7, 1).0, "A server panicked.");
        assert_eq!(described(&events, 2, 0).0, "A server panicked.", "too few requests");
        assert_eq!(described(&panicked(&[]), 7, 0).0, mute, "it is still running");
        // A panic and its exit are one finding, even if the log was read after the restart.
        let words = ["thread 'raft' panicked at src/node.rs:7:", "a vote for nobody"];
        let mut events = panicked(&[(12, exited("signal 6", false, &words).1.change)]);
        let again = panicked(&[]).remove(0);
        events.insert(1, events[2].clone());
        events.remove(3);
        events.insert(2, (13, ProcessEvent { time_ns: 12 * S, ..again.1 }));
        let (headline, explanation) = described(&events, 7, 7);
        assert_eq!(headline, "A server panicked.");
        assert!(explanation.ends_with("It ended with SIGABRT (signal 6)."), "{explanation}");
    }

    #[test]
    fn a_host_failure_is_not_a_violation() {
        for words in [
            "panic: write wal: no space left on device",
            "thread 'x' panicked at a.rs:1: Os { code: 28, message: \"No space left on device\" }",
        ] {
            let full = exited("exit code 2", false, &[words]);
            assert_eq!(checked(std::slice::from_ref(&full)).state, CheckState::Holds, "{words}");
            // On a full disk, a server cannot log why it exits.
            let mute = exited("exit code 4", false, &[]);
            assert_eq!(checked(&[full, mute.clone()]).state, CheckState::Holds);
            assert_eq!(checked(&[mute]).state, CheckState::Broken);
        }
    }

    #[test]
    fn without_the_file_the_check_is_not_exercised() {
        assert_eq!(processes(None, None).state, CheckState::NotExercised);
        assert_eq!(processes(None, None).summary, "no processes.jsonl");
    }
}
