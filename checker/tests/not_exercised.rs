//! A check that had no input is reported as not exercised, with the reason and with advice. It
//! never counts as holding.

#![expect(clippy::unwrap_used, reason = "what is missing here fails the test")]

use std::fs;
use std::path::Path;

use whitewater_checker::{Options, Verdict, check_run};
use whitewater_history::analysis::{Analysis, CheckState};

const WRITE: &str = r#"{"process":1,"type":"invoke","f":"write","key":"k","value":1,"time_ns":1}
{"process":1,"type":"ok","f":"write","key":"k","value":1,"time_ns":2}
{"process":1,"type":"invoke","f":"read","key":"k","value":null,"time_ns":2}
{"process":1,"type":"ok","f":"read","key":"k","value":1,"time_ns":2}
"#;
/// A history that is valid in every order.
const UNSEEN: &str = r#"{"process":1,"type":"invoke","f":"write","key":"k","value":1,"time_ns":1}
{"process":1,"type":"ok","f":"write","key":"k","value":1,"time_ns":2}
"#;
const FAILED: &str = r#"{"process":1,"type":"invoke","f":"write","key":"k","value":1,"time_ns":1}
{"process":1,"type":"info","f":"write","key":"k","value":1,"time_ns":2}
"#;

/// Checks a folder with these files.
fn checked(files: &[(&str, &str)]) -> Analysis {
    let folder = tempfile::tempdir().unwrap();
    // The default plan requires nothing.
    fs::write(folder.path().join("plan.json"), "{}").unwrap();
    for (name, text) in files {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap_or(Path::new(""))).unwrap();
        fs::write(path, text).unwrap();
    }
    check_run(folder.path(), &Options::default()).unwrap()
}

/// The names of the checks that hold. Also asserts that each unexercised check gives a reason and
/// advice.
fn holding(analysis: &Analysis) -> Vec<&str> {
    for check in &analysis.checks {
        if check.state == CheckState::NotExercised {
            let exercise = check.exercise.as_deref().unwrap_or_default();
            assert!(!check.summary.is_empty() && !exercise.is_empty(), "{check:?}");
            assert!(check.findings.is_empty(), "{check:?}");
        }
    }
    let holds = analysis.checks.iter().filter(|check| check.state == CheckState::Holds);
    holds.map(|check| check.name.as_str()).collect()
}

#[test]
fn no_check_holds_for_empty_files() {
    let empty = [
        ("history.jsonl", ""),
        ("status.jsonl", ""),
        ("processes.jsonl", ""),
        ("faults.jsonl", ""),
        ("trace/n1.jsonl", ""),
    ];
    for count in 1..=empty.len() {
        let found = checked(&empty[..count]);
        assert_eq!(holding(&found), [""; 0], "the first {count} files");
        assert!(found.checks.len() > 20, "every check is named");
    }
}

#[test]
fn a_history_alone_exercises_only_its_own_check() {
    assert_eq!(holding(&checked(&[("history.jsonl", WRITE)])), ["linearizability"]);
    assert_eq!(holding(&checked(&[("history.jsonl", FAILED)])), [""; 0]);
    assert_eq!(holding(&checked(&[("history.jsonl", UNSEEN)])), [""; 0]);
}

#[test]
fn strength_is_checked_against_the_plan() {
    let plan = r#"{"requirements":{"operations_ok_min":{"write":{"before":1}}}}"#;
    let found = checked(&[("history.jsonl", WRITE), ("plan.json", plan)]);
    assert_eq!(holding(&found), ["linearizability", "strength"]);
    let short = checked(&[("history.jsonl", FAILED), ("plan.json", plan)]);
    assert_eq!(short.verdict, Verdict::Undecided);
}

/// A run without faults exercises neither recovery nor healing.
#[test]
fn of_a_run_without_faults_what_faults_exercise_is_idle() {
    let phase = |name: &str, deadline: &str, at: u64| {
        format!(
            r#"{{"process":"nemesis","type":"info","f":"phase","value":{{"name":"{name}"{deadline}}},"time_ns":{at}}}"#
        )
    };
    let facts = |f: &str, value: &str, at: u64| {
        format!(r#"{{"process":"nemesis","type":"info","f":"{f}","value":{value},"time_ns":{at}}}"#)
    };
    let history = [
        facts("recording", r#"{"schema_version":2}"#, 0),
        phase("warm-up", "", 0),
        phase("recovery", r#","deadline_ms":10000"#, 0),
        WRITE.trim_end().to_owned(),
        phase("end", "", 3),
        facts("end", "{}", 4),
    ]
    .join("\n");
    let none = checked(&[("history.jsonl", &history), ("faults.jsonl", "")]);
    assert_eq!(holding(&none), ["linearizability", "run"]);
    let fault = r#"{"id":1,"kind":"kill","name":"kill -9","target":"leader","nodes":["n1"],"detail":"","planned_at_ns":0,"started_at_ns":0,"effective_at_ns":0,"healed_at_ns":0,"status":"installed","effects":["gone"],"effective":true,"leader_hit":true}"#;
    let faulted = checked(&[("history.jsonl", &history), ("faults.jsonl", fault)]);
    assert_eq!(holding(&faulted), ["linearizability", "recovery", "healing", "run"]);
}

/// The replacement would have been recorded only after it finished.
#[test]
fn a_node_that_was_being_replaced_as_its_runner_was_killed_may_forget_its_term() {
    let poll = |at: u64, term: u64| {
        format!(
            r#"{{"node":"n2","time_ns":{at},"role":"follower","term":{term},"commit":0,"applied":0}}"#
        )
    };
    let polls = [poll(1, 7), poll(2, 7), poll(5, 0), poll(6, 0)].join("\n");
    let start = r#"{"process":"nemesis","type":"info","f":"start","value":{"fault":1,"kind":"membership","name":"x","nodes":["n2"],"scope":"members"},"time_ns":3}"#;
    for (history, state) in
        [(WRITE.to_owned(), CheckState::Broken), (format!("{WRITE}{start}\n"), CheckState::Holds)]
    {
        let files = [("history.jsonl", &*history), ("status.jsonl", &polls), ("faults.jsonl", "")];
        let found = checked(&files);
        let terms = found.checks.iter().find(|check| check.name == "terms").unwrap();
        assert_eq!(terms.state, state, "{terms:?}");
    }
}

#[test]
fn a_run_without_a_plan_is_undecided_and_a_plan_that_requires_nothing_is_not() {
    let run = checked(&[("history.jsonl", WRITE)]);
    assert_eq!(run.verdict, Verdict::Pass);
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("history.jsonl"), WRITE).unwrap();
    let unknown = check_run(folder.path(), &Options::default()).unwrap();
    assert_eq!(unknown.verdict, Verdict::Undecided);
    let strength = unknown.checks.iter().find(|check| check.name == "strength").unwrap();
    assert_eq!(strength.summary, "the requirements of the run are unknown");
}

#[test]
fn a_plan_may_start_with_a_byte_order_mark() {
    let stale = ["0 invoke write 1", "0 ok write 1", "1 invoke read null", "1 ok read null"];
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("plan.json"), "\u{feff}{\"seed\": 1}").unwrap();
    let history = whitewater_history::internal::written::lines(&stale);
    std::fs::write(folder.path().join("history.jsonl"), history).unwrap();
    assert_eq!(check_run(folder.path(), &Options::default()).unwrap().verdict, Verdict::Violation);
}
