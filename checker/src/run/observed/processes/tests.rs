//! Tests of the `processes` check and of the links from other findings to crashes.

use whitewater_history::analysis::{CheckState, Finding};
use whitewater_history::internal::conclude;
use whitewater_history::internal::written::Events;

use super::*;
use crate::recording::exit::{CrashKind, CrashReport, FatalLine};
use crate::run::observed::outside::outside;
use crate::run::ranking::matching::Names;
use crate::run::ranking::{KnownFinding, apply_known, cause};

fn exited(how: &str, expected: bool, last_words: &[&str]) -> (u32, ProcessEvent) {
    let last_words = last_words.iter().map(|word| (*word).to_owned()).collect();
    let change = ProcessChange::Exited { how: how.to_owned(), expected, last_words };
    (7, ProcessEvent { node: "n3".to_owned(), time_ns: 5, pid: 1, change })
}

fn checked(events: &[(u32, ProcessEvent)]) -> Assessment {
    processes(Some(events), &Default::default(), None)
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
fn a_recorded_crash_in_a_stop_is_a_violation_whatever_the_exit_code() {
    for (kind, state) in [(Some(CrashKind::Abort), CheckState::Broken), (None, CheckState::Holds)] {
        let reports = [(7, CrashReport { kind, ..CrashReport::default() })].into();
        let events = [exited("exit code 143", true, &[])];
        assert_eq!(processes(Some(&events), &reports, None).state, state);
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
    assert!(check.findings[0].explanation.ends_with("target: data corruption at 7."));
    assert_eq!(check.summary, "0 starts, 1 exits, 1 fatal log lines");
}

#[test]
fn marking_an_abort_as_known_covers_its_assertion_and_no_other() {
    const MARKED: &str = "kv: log.c:7: append: Assertion `is_leader' failed.";
    let state = |known: &str, logged: &str, is_stopping: bool| {
        let (line, exit) = exited("signal 6", is_stopping, &[MARKED]);
        let change = ProcessChange::Complained { line: logged.to_owned() };
        let check = checked(&[(6, ProcessEvent { change, ..exit.clone() }), (line, exit)]);
        assert_eq!(check.findings.len(), if logged == MARKED { 1 } else { 2 }, "{check:?}");
        let of_exit = check.signature(&check.findings[0]);
        let known = KnownFinding::new(if known.is_empty() { &of_exit } else { known }, "");
        let mut checks = vec![check];
        apply_known(&[known], &mut checks);
        checks[0].state
    };
    for is_stopping in [false, true] {
        assert_eq!(state("", MARKED, is_stopping), CheckState::NotExercised);
        assert_eq!(state("", "kv: replicas differ", is_stopping), CheckState::Broken);
    }
    for broad in ["processes/unexpected-exit", "processes/unexpected-exit/signal-6"] {
        assert_eq!(state(broad, "kv: replicas differ", false), CheckState::Broken, "{broad}");
    }
}

#[test]
fn a_crash_is_reported_with_its_signal_and_log() {
    let words = [
        "fatal: the first complaint",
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
    assert!(described("signal 11", &["a", "b"]).ends_with("Its log says: b."));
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
fn requests(count: usize, served: usize) -> History {
    let mut events = Events::default();
    for at in 0..count {
        let (at_ns, outcome) = (13 * S + at as u64, if at < served { "ok" } else { "fail" });
        events.operation((at_ns, at_ns), &format!("write {at} {outcome} n1"));
    }
    events.source().history
}

#[test]
fn a_server_that_survives_a_panic_is_reported_with_its_availability() {
    let killed = exited("signal 9", true, &["thread 'raft' panicked at src/node.rs:7:", "a vote"]);
    let events = panicked(&[(20, killed.1.change)]);
    let described = |events: &[(u32, ProcessEvent)], count, served| {
        let check = processes(Some(events), &Default::default(), Some(&requests(count, served)));
        assert_eq!((check.state, check.findings.len()), (CheckState::Broken, 1), "{check:?}");
        let Finding { headline, explanation, at_ns, .. } = check.findings[0].finding.clone();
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
    assert_eq!(processes(None, &Default::default(), None).state, CheckState::NotExercised);
    assert_eq!(processes(None, &Default::default(), None).summary, "no processes.jsonl");
}

/// Process events, each with its node and its time in seconds.
fn events(all: Vec<(&str, u64, ProcessChange)>) -> Vec<(u32, ProcessEvent)> {
    let event = |(node, at_s, change): (&str, u64, _)| ProcessEvent {
        node: node.into(),
        time_ns: at_s * S,
        pid: 1,
        change,
    };
    (1..).zip(all.into_iter().map(event)).collect()
}

fn logs(line: &str) -> ProcessChange {
    ProcessChange::Complained { line: line.to_owned() }
}

#[test]
fn repeats_are_grouped_and_restarts_are_not_interference() {
    let mut all = Vec::new();
    for round in 0..30 {
        let line = match round {
            20 => "panic: bad checksum".to_owned(),
            _ => format!("panic: entry {} is missing", round / 4),
        };
        let (node, is_killed) = (["n2", "n1"][round as usize % 2], round % 3 > 0);
        let how = if is_killed { "signal 9" } else { "exit code 2" };
        let exit = exited(how, is_killed, &[&line]).1.change;
        all.extend([ProcessChange::Started, logs(&line), exit].map(|it| (node, round, it)));
    }
    let events = events(all);
    let check = checked(&events);
    assert_eq!(check.summary, "30 starts, 30 exits, 30 panics");
    let signatures = check.findings.iter().map(|it| check.signature(it));
    let expected = ["processes/panic/entry-is-missing", "processes/panic/bad-checksum"];
    assert_eq!(signatures.collect::<Vec<_>>(), expected);
    let first = &check.findings[0];
    assert_eq!((first.at_ns, first.nodes.join(" ")), (Some(0), "n2 n1".to_owned()));
    assert!(first.explanation.ends_with("This happened 29 times, on n1, n2."), "{first:?}");
    assert_eq!(outside(Some(&events), &Default::default()).state, CheckState::Holds);
}

#[test]
fn a_second_panic_is_a_consequence_unless_it_also_occurs_alone() {
    let has_cause = |all: &[(&str, u64, ProcessChange)]| {
        let analysis = conclude(vec![checked(&events(all.to_vec()))]);
        let findings = analysis.checks[0].findings.iter();
        findings.map(|it| cause(&analysis, it).is_some()).collect::<Vec<_>>()
    };
    let second = logs("panic: poisoned");
    let all = [("n1", 1, logs("panic: no leader")), ("n1", 2, second.clone()), ("n2", 3, second)];
    assert_eq!(has_cause(&all[..2]), [false, true]);
    assert_eq!(has_cause(&all), [false, false]);
}

/// The checks whose findings are linked to a crash, if these nodes of three exit at 10 s.
fn consequences(crashed: &[&str], is_back: bool) -> Vec<String> {
    let mut all = ["n1", "n2", "n3"].map(|node| (node, 0, ProcessChange::Ready)).to_vec();
    for node in crashed {
        all.push((node, 10, exited("exit code 1", false, &["bad id"]).1.change));
        all.extend(is_back.then_some((*node, 11, ProcessChange::Ready)));
    }
    let check = |name: &str, state, span_s: Option<(u64, u64)>, node: &str| {
        let (at_ns, until_ns) = span_s.map(|(from, to)| (from * S, to * S)).unzip();
        let finding = Finding { at_ns, until_ns, ..Finding::new("x", "", String::new()) };
        let (depends_on, has_other_cause) = (vec![node.to_owned()], name == "strength");
        let findings =
            vec![Problem { depends_on, has_other_cause, ..Problem::new(state, finding) }];
        Assessment { name: name.into(), state, findings, ..Assessment::default() }
    };
    let events = events(all);
    let mut checks = vec![
        checked(&events),
        check("liveness", CheckState::Broken, Some((2, 9)), "n1"),
        check("durability", CheckState::Broken, Some((20, 30)), "n1"),
        check("recovery", CheckState::Broken, Some((9, 40)), "n2"),
        check("healing", CheckState::Undecided, None, "n1"),
        check("agreement", CheckState::Undecided, None, "n12"),
        check("strength", CheckState::Undecided, None, "n1"),
    ];
    let observed =
        crate::run::observed::Observed { processes: Some(events.clone()), ..Default::default() };
    link_consequences(&mut checks, Some(&events), &Default::default(), None, observed.timeline());
    let analysis = conclude(checks);
    let linked = analysis.checks.iter().filter(|it| cause(&analysis, &it.findings[0]).is_some());
    linked.map(|check| check.name.clone()).collect()
}

#[test]
fn a_finding_follows_from_a_crash_only_if_the_nodes_were_still_down() {
    assert_eq!(consequences(&["n1", "n3"], false), ["recovery", "healing", "agreement"]);
    assert_eq!(consequences(&["n1"], false), ["healing"], "a majority was left");
    assert!(consequences(&["n3"], false).is_empty());
    assert!(consequences(&["n1", "n3"], true).is_empty());
}

/// Whether `entry` covers the only failure of a process. `--known` and `--fail-fast` must agree.
fn covers(entry: &str, changes: &[ProcessChange], report: &CrashReport) -> bool {
    let events = events(changes.iter().map(|it| ("n1", 1, it.clone())).collect());
    let reports = [(events.len() as u32, report.clone())].into();
    let mut checks = vec![processes(Some(&events), &reports, None)];
    let (stored, entry) = (checks[0].clone().into_result(), format!("processes/{entry}"));
    assert_eq!(stored.findings.len(), 1, "{stored:?}");
    let is_covered = Names::of((&stored, &stored.findings[0])).is_covered_by(&entry);
    apply_known(&[KnownFinding::new(entry, "")], &mut checks);
    assert_eq!(checks[0].findings.is_empty(), is_covered);
    assert_eq!(checks[1].summary.contains("did not occur"), !is_covered);
    is_covered
}

#[test]
fn an_assertion_is_covered_before_and_after_its_abort() {
    let line = "kv: log.c:7: append: Assertion `ok' failed.";
    let both = [logs(line), exited("signal 6", false, &[line]).1.change];
    let report = CrashReport { message: Some(line.into()), ..CrashReport::default() };
    for (entry, expected) in [
        ("unexpected-exit/signal-6/log.c:7/append-assertion-ok-failed", true),
        ("unexpected-exit/signal-6/log.c:7", true),
        ("unexpected-exit/signal-6/kv-append-assertion-ok-failed", true),
        ("complaint/kv-append-assertion-ok-failed", true),
        ("unexpected-exit/signal-6/log.c:9/append-assertion-ok-failed", false),
        ("unexpected-exit/signal-6/no-message", false),
    ] {
        assert_eq!(covers(entry, &both, &report), expected, "{entry}");
        assert_eq!(covers(entry, &both[..1], &report), expected, "{entry}, before the exit");
    }
}

#[test]
fn a_frame_tells_panics_apart_once_it_is_recorded() {
    let line = "panic: nil map";
    let both = [logs(line), exited("exit code 2", false, &[line]).1.change];
    let fatal = FatalLine {
        name: None,
        line: line.into(),
        frame: Some("log.go:8".into()),
        is_about_exit: true,
    };
    let report = CrashReport { fatal_lines: vec![fatal], ..CrashReport::default() };
    for entry in ["panic/log.go:8/nil-map", "panic/nil-map"] {
        assert!(covers(entry, &both, &report) && covers(entry, &both[..1], &report), "{entry}");
    }
    assert!(!covers("panic/vote.go:8/nil-map", &both, &report));
    assert!(!covers("panic/log.go:8/nil-map", &both, &CrashReport::default()));
}

#[test]
fn a_released_signature_with_a_month_and_a_banner_still_matches() {
    let banner = "4:M 01 Feb 2027 08:00:00.1 # === ASSERTION FAILED ===";
    let exit = [exited("signal 11", false, &[banner]).1.change];
    let report = CrashReport { message: Some("log.c:7 torn".into()), ..CrashReport::default() };
    let covers = |end: &str| covers(&format!("unexpected-exit/signal-11/{end}"), &exit, &report);
    assert!(
        covers("log.c:7/torn") && covers("feb-assertion-failed") && covers("jan-assertion-failed")
    );
    assert!(!covers("assertion-failed") && !covers("jan-bad-checksum"));
}
