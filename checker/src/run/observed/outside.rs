//! The `outside` check: nothing but the run interfered with the servers.
//!
//! It detects servers that were stopped or killed externally, that responded while the run had them
//! down, or that failed because of the host machine. These are neither bugs in the server nor
//! planned faults, so they make the run undecided.

use std::collections::{BTreeMap, BTreeSet};

use whitewater_history::analysis::{CheckState, Finding};
use whitewater_history::internal::{Assessment, Heading, grouped};

use crate::recording::exit::{CrashReports, Exit};
use crate::recording::observation::{ProcessChange, ProcessEvent};
use crate::store::run_folder::PROCESSES;

/// Nothing outside the run stopped or started a server, and the machine did not fail, for example with a full disk.
const HEADING: Heading = Heading::new("outside", "no outside interference with the servers");
const FULL: &str = "the disk is full";
const IN_USE: &str = "its address is in use";
/// Lower-case log fragments that indicate a failure of the host, each with its cause. They are the
/// strerror(3) messages, which most runtimes repeat, and the bundled server's own wording.
const REASONS: [(&str, &str); 8] = [
    ("no space left on device", FULL),
    ("disk is full", FULL),
    ("disk quota exceeded", FULL),
    ("read-only file system", "the file system is read-only"),
    ("file system is read-only", "the file system is read-only"),
    ("input/output error", "the disk failed"),
    ("address already in use", IN_USE),
    (": it is in use", IN_USE),
];

/// Checks `processes.jsonl`. `events` is `None` if the file is missing.
pub(crate) fn outside(
    events: Option<&[(u32, ProcessEvent)]>,
    reports: &CrashReports,
) -> Assessment {
    let Some(events) = events else {
        let exercise = format!("whitewater run, which writes {PROCESSES}");
        return HEADING.not_exercised(&format!("no {PROCESSES}"), &exercise);
    };
    if events.is_empty() {
        let exercise = "a run in which the servers start";
        return HEADING.not_exercised("no server was started", exercise);
    }
    let is_full = is_disk_full(events, reports);
    let mut first: BTreeMap<(&str, Interference), (u32, &ProcessEvent, u64)> = BTreeMap::new();
    for (line, event) in events {
        let kind = match &event.change {
            ProcessChange::StoppedFromOutside => Interference::Stopped,
            ProcessChange::AnsweredWhileDown => Interference::Answered,
            ProcessChange::Exited { how, expected: false, .. } if is_sent(how) => {
                Interference::Killed
            }
            change => match machine((*line, change), reports, is_full) {
                Some(reason) => Interference::Machine(reason),
                None => continue,
            },
        };
        first.entry((&event.node, kind)).or_insert((*line, event, 0)).2 += 1;
    }
    let nodes: BTreeSet<&str> = events.iter().map(|(_, event)| event.node.as_str()).collect();
    let summary = match first.len() {
        0 => format!("{} servers monitored", grouped(nodes.len() as u64)),
        _ => {
            let texts = first.keys().map(|(node, kind)| format!("{node} {}", kind.words()));
            texts.collect::<Vec<_>>().join(", ")
        }
    };
    let findings = first.into_iter().map(|((_, kind), seen)| kind.finding(seen));
    HEADING.result(CheckState::Undecided, summary, findings.collect())
}

/// A kind of outside interference.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Interference {
    Answered,
    Killed,
    /// The host machine failed, for this reason.
    Machine(&'static str),
    Stopped,
}

impl Interference {
    fn anomaly(self) -> &'static str {
        match self {
            Interference::Answered => "answered-while-down",
            Interference::Killed => "killed-from-outside",
            Interference::Machine(FULL) => "disk-full",
            Interference::Machine(_) => "machine-failed",
            Interference::Stopped => "stopped-from-outside",
        }
    }

    fn advice(self) -> &'static str {
        match self {
            Interference::Answered => {
                "Stop any leftover server or supervisor that uses its address, then run again."
            }
            Interference::Killed => {
                "Check `dmesg` for the OOM killer and look for other programs that signal it, \
                 then run again."
            }
            Interference::Machine(_) => "Fix that on the host machine, then run again.",
            Interference::Stopped => {
                "Find the debugger, shell or script that paused it, then run again."
            }
        }
    }

    fn words(self) -> String {
        match self {
            Interference::Answered => "responded while it should have been down".to_owned(),
            Interference::Killed => "was killed by a signal that the run did not send".to_owned(),
            Interference::Machine(reason) => format!("failed because {reason}"),
            Interference::Stopped => "was paused by something other than a fault".to_owned(),
        }
    }

    /// Builds the finding from the first event of this kind, its line number and the number of
    /// occurrences.
    fn finding(self, (line, event, times): (u32, &ProcessEvent, u64)) -> Finding {
        let (node, anomaly) = (&event.node, self.anomaly());
        let times = match times {
            1 => String::new(),
            more => format!(", {} times", grouped(more)),
        };
        let output = match &event.change {
            ProcessChange::Exited { last_words, .. } => last_words.clone(),
            ProcessChange::Complained { line } => vec![line.clone()],
            _ => Vec::new(),
        };
        let location = format!("{PROCESSES}:{line}: {node} {anomaly}");
        let explanation = format!("{node} {}{times}. {}", self.words(), self.advice());
        let headline = match self {
            Interference::Machine(reason) => format!("A server failed because {reason}."),
            _ => "Something outside the run stopped or started a server.".to_owned(),
        };
        Finding {
            at_ns: Some(event.time_ns),
            nodes: vec![node.clone()],
            evidence: std::iter::once(location).chain(output).collect(),
            ..Finding::new(anomaly, &headline, explanation)
        }
    }
}

/// Whether any server reported a full disk. Other servers may then have been unable to log why they
/// exited.
pub(super) fn is_disk_full(events: &[(u32, ProcessEvent)], reports: &CrashReports) -> bool {
    events.iter().any(|(line, it)| machine((*line, &it.change), reports, false) == Some(FULL))
}

/// The host failures that the log lines of an event name.
fn named_failures(change: &ProcessChange) -> impl Iterator<Item = &'static str> {
    let lines = match change {
        ProcessChange::Complained { line } => std::slice::from_ref(line),
        ProcessChange::Exited { last_words, .. } => &last_words[..],
        _ => &[],
    };
    lines.iter().flat_map(|line| {
        let line = line.to_lowercase();
        REASONS.iter().filter(move |(words, _)| line.contains(words)).map(|(_, reason)| *reason)
    })
}

/// Whether the runner must test the host's disk as it records this event.
pub fn names_disk_error(change: &ProcessChange) -> bool {
    named_failures(change).any(|it| it != IN_USE)
}

/// The host failure that made a server exit or panic, if there is one. A log alone does not show that the disk has failed:
/// it may quote an injected error, or one that the server's own bug has caused.
pub(super) fn machine(
    (line, change): (u32, &ProcessChange),
    reports: &CrashReports,
    is_disk_full: bool,
) -> Option<&'static str> {
    let is_disk_working = reports.get(&line).is_some_and(|it| it.is_host_disk_working);
    let is_mute = matches!(change, ProcessChange::Exited { how, expected: false, last_words }
        if !is_sent(how) && last_words.is_empty());
    let logged = named_failures(change).find(|it| *it == IN_USE || !is_disk_working);
    logged.or((is_mute && is_disk_full).then_some(FULL))
}

/// Whether a process was ended by SIGHUP, SIGINT, SIGKILL or SIGTERM. These signals come from
/// another process or from the kernel's OOM killer, not from a crash.
pub(super) fn is_sent(how: &str) -> bool {
    signal(how).is_some_and(|number| [1, 2, 9, 15].contains(&number))
}

/// The signal that ended a process. A wrapper shell reports it as exit code 128 plus the signal
/// number.
pub(super) fn signal(how: &str) -> Option<u8> {
    match Exit::parse(how)? {
        Exit::Signal(number) => Some(number),
        Exit::Code(code) => code.checked_sub(128),
    }
}

/// After outside interference, downgrades two kinds of violation to undecided: a failure to
/// recover, and an unexpected exit of an affected server. A panic remains a violation.
pub(crate) fn excuse(mut check: Assessment, outside: &Assessment) -> Assessment {
    let touched: BTreeSet<&String> = outside.findings.iter().flat_map(|it| &it.nodes).collect();
    for problem in check.findings.iter_mut().filter(|it| it.is_violation()) {
        let is_excused = match problem.anomaly.as_str() {
            "no-recovery" => !touched.is_empty(),
            "unexpected-exit" => problem.nodes.iter().all(|node| touched.contains(node)),
            _ => false,
        };
        if is_excused {
            problem.state = CheckState::Undecided;
        }
    }
    Assessment { state: check.worst().unwrap_or(check.state), ..check }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recording::exit::CrashReport;
    use crate::run::observed::processes::processes;

    fn outside(events: Option<&[(u32, ProcessEvent)]>) -> Assessment {
        super::outside(events, &CrashReports::new())
    }

    fn event(node: &str, change: ProcessChange) -> (u32, ProcessEvent) {
        (3, ProcessEvent { node: node.to_owned(), time_ns: 5, pid: 1, change })
    }

    fn exited(last_words: &[&str]) -> ProcessChange {
        let last_words = last_words.iter().map(|word| (*word).to_owned()).collect();
        ProcessChange::Exited { how: "exit code 1".to_owned(), expected: false, last_words }
    }

    #[test]
    fn outside_interference_is_reported_and_undecided() {
        let quiet = [event("n1", ProcessChange::Started), event("n1", ProcessChange::Ready)];
        assert_eq!(outside(Some(&quiet)).state, CheckState::Holds);
        assert_eq!(outside(None).state, CheckState::NotExercised);
        let stopped = event("n1", ProcessChange::StoppedFromOutside);
        let answered = event("n2", ProcessChange::AnsweredWhileDown);
        let check = outside(Some(&[stopped.clone(), stopped, answered]));
        assert_eq!(check.state, CheckState::Undecided);
        let texts: Vec<_> =
            check.findings.iter().map(|it| it.explanation.split_once(". ").unwrap().0).collect();
        let expected = [
            "n1 was paused by something other than a fault, 2 times",
            "n2 responded while it should have been down",
        ];
        assert_eq!(texts, expected);
    }

    #[test]
    fn an_external_kill_is_not_an_unexpected_exit() {
        let ended = |how: &str, expected: bool| {
            let change =
                ProcessChange::Exited { how: how.to_owned(), expected, last_words: Vec::new() };
            let events = [event("n1", change)];
            (
                processes(Some(&events), &Default::default(), None).state,
                outside(Some(&events)).state,
            )
        };
        let with_children = "signal 9, and 1 of its processes that were left were killed";
        for sent in
            ["signal 1", "signal 2", "signal 9", "signal 15", "exit code 137", with_children]
        {
            assert_eq!(ended(sent, false), (CheckState::Holds, CheckState::Undecided), "{sent}");
        }
        for own in ["signal 6", "signal 11", "exit code 1", "exit code 0"] {
            assert_eq!(ended(own, false), (CheckState::Broken, CheckState::Holds), "{own}");
        }
        assert_eq!(ended("signal 9", true), (CheckState::Holds, CheckState::Holds));
    }

    #[test]
    fn a_host_failure_is_reported_with_its_cause_and_undecided() {
        for (words, reason) in [
            ("error: could not write wal segment n1/1.wal: the disk is full; make room", FULL),
            ("panic: write wal: no space left on device", FULL),
            ("OSError: [Errno 122] Disk quota exceeded", FULL),
            ("sqlite3.OperationalError: database or disk is full", FULL),
            ("fatal: open log: Read-only file system", "the file system is read-only"),
            ("listen tcp 127.0.0.1:2380: bind: address already in use", "its address is in use"),
            ("error: could not listen on 127.0.0.1:7101: it is in use", "its address is in use"),
        ] {
            let events = [event("n1", exited(&[words]))];
            let found = outside(Some(&events));
            assert_eq!(found.state, CheckState::Undecided, "{words}");
            assert_eq!(found.findings[0].headline, format!("A server failed because {reason}."));
            assert_eq!(found.findings[0].evidence[1], words);
            assert_eq!(
                processes(Some(&events), &Default::default(), None).state,
                CheckState::Holds,
                "{words}"
            );
        }
        for own in ["error: the snapshot is damaged", "too many open files"] {
            let events = [event("n1", exited(&[own]))];
            let states = (
                processes(Some(&events), &Default::default(), None).state,
                outside(Some(&events)).state,
            );
            assert_eq!(states, (CheckState::Broken, CheckState::Holds), "{own}");
        }
    }

    #[test]
    fn a_disk_that_passed_its_test_is_not_blamed() {
        let report = CrashReport { is_host_disk_working: true, ..CrashReport::default() };
        let reports = [(3, report)].into();
        for (words, expected) in [
            ("fatal: sync wal: input/output error", (CheckState::Broken, CheckState::Holds)),
            ("bind: address already in use", (CheckState::Holds, CheckState::Undecided)),
        ] {
            let events = [event("n1", exited(&[words]))];
            let exits = processes(Some(&events), &reports, None);
            assert_eq!((exits.state, super::outside(Some(&events), &reports).state), expected);
        }
    }

    #[test]
    fn a_stored_run_with_a_full_disk_is_not_a_violation() {
        let folder = tempfile::tempdir().unwrap();
        let phase = |name: &str, more: &str, at_ns: u64| {
            format!(
                r#"{{"process":"nemesis","type":"info","f":"phase","value":{{"name":"{name}"{more}}},"time_ns":{at_ns}}}"#
            )
        };
        // All three servers exited, so nothing was served after the faults.
        let deadline = r#","deadline_ms":10"#;
        let history = [
            phase("warm-up", "", 1),
            phase("recovery", deadline, 5),
            phase("final", "", 50_000_000),
        ];
        std::fs::write(folder.path().join("history.jsonl"), history.join("\n")).unwrap();
        let exit = |node: u64, words: &str| {
            let change = exited(&[words]);
            let event = ProcessEvent { node: format!("n{node}"), time_ns: 4, pid: 1, change };
            serde_json::to_string(&event).unwrap() + "\n"
        };
        let write = |words: &str| {
            let exits: String = (1..=3).map(|node| exit(node, words)).collect();
            std::fs::write(folder.path().join("processes.jsonl"), exits).unwrap();
            crate::check_run(folder.path(), &crate::Options::default()).unwrap()
        };
        let full =
            write("error: could not write wal segment n1/1.wal: the disk is full; make room");
        assert_eq!(full.verdict, crate::Verdict::Undecided);
        let headline = &crate::run::ranking::leading(&full).unwrap().1.headline;
        assert_eq!(headline, "A server failed because the disk is full.");
        assert_eq!(write("error: the snapshot is damaged").verdict, crate::Verdict::Violation);
    }

    #[test]
    fn only_a_touched_server_that_did_not_panic_is_excused() {
        let answered = event("n2", ProcessChange::AnsweredWhileDown);
        let state = |node: &str, last_words: &[&str]| {
            let events = [answered.clone(), event(node, exited(last_words))];
            excuse(processes(Some(&events), &Default::default(), None), &outside(Some(&events)))
                .state
        };
        assert_eq!(state("n2", &["address in use"]), CheckState::Undecided);
        assert_eq!(state("n2", &["thread panicked at x.rs:1"]), CheckState::Broken);
        assert_eq!(state("n1", &[]), CheckState::Broken);
    }
}
