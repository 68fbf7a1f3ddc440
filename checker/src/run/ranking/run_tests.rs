//! Tests of known findings in whole runs: they hide neither a violation nor anything undecided.

use std::time::Instant;

use serde_json::json;
use whitewater_history::analysis::{Analysis, CheckResult, CheckState, Finding};
use whitewater_history::generate::{Generate, generate};
use whitewater_history::internal::Heading;
use whitewater_history::txn::Level;

use super::{KnownFinding, apply_known, known_findings, look_past, signatures};
use crate::store::run_folder::{HISTORY, PLAN};
use crate::{Options, check_run};

/// Writes a history in which every operation has its own client.
#[derive(Default)]
struct Run {
    lines: Vec<serde_json::Value>,
}

impl Run {
    fn event(&mut self, process: usize, kind: &str, f: &str, key: Option<&str>, value: &str) {
        let value: serde_json::Value = serde_json::from_str(value).unwrap();
        let time_ns = self.lines.len();
        let event =
            json!({"process": process, "type": kind, "f": f, "value": value, "time_ns": time_ns});
        self.lines.push(event);
        self.lines[time_ns]
            .as_object_mut()
            .unwrap()
            .extend(key.map(|it| ("key".into(), it.into())));
    }

    /// Adds sequential operations, such as `write 1, read 1`.
    fn on(mut self, key: &str, operations: &str) -> Run {
        for (f, value) in operations.split(", ").map(|it| it.split_once(' ').unwrap()) {
            let process = self.lines.len();
            self.event(process, "invoke", f, Some(key), if f == "read" { "null" } else { value });
            self.event(process, "ok", f, Some(key), value);
        }
        self
    }

    fn concurrent(mut self, transactions: &[&str]) -> Run {
        let first = self.lines.len();
        for kind in ["invoke", "ok"] {
            for (at, steps) in transactions.iter().enumerate() {
                self.event(first + at, kind, "txn", None, steps);
            }
        }
        self
    }

    fn final_phase(mut self) -> Run {
        let (value, time_ns) = (json!({"name": "final"}), self.lines.len());
        self.lines.push(
            json!({"process": "nemesis", "type": "info", "f": "phase", "value": value, "time_ns": time_ns}),
        );
        self
    }

    fn check(&self, known: &str, options: &Options) -> Analysis {
        let folder = tempfile::tempdir().unwrap();
        let text: String = self.lines.iter().map(|line| format!("{line}\n")).collect();
        std::fs::write(HISTORY.path(folder.path()), text).unwrap();
        let plan =
            json!({"known": Vec::from_iter(known.split(' ').map(|it| json!({"signature": it})))});
        std::fs::write(folder.path().join(PLAN), plan.to_string()).unwrap();
        check_run(folder.path(), options).unwrap()
    }

    /// The result of the check that `known` belongs to.
    fn own_check(&self, known: &str) -> CheckResult {
        let checks = self.check(known, &Options::default()).checks;
        checks.into_iter().find(|check| known.starts_with(&check.name)).unwrap()
    }
}

const STALE: &str = "linearizability/stale-read";

fn stale_reads(keys: usize, each: usize) -> Run {
    let round = |at| format!("write {0}1, write {0}2, read {0}1, read {0}2", at + 1);
    let rounds = (0..each).map(round).collect::<Vec<_>>().join(", ");
    (0..keys).fold(Run::default(), |run, key| run.on(&format!("s{key}"), &rounds))
}

#[test]
fn any_number_of_known_violations_is_looked_past_and_counted() {
    let analysis = stale_reads(12, 3).check(STALE, &Options::default());
    assert_eq!(analysis.checks[0].state, CheckState::NotExercised, "{:?}", analysis.checks[0]);
    let known = known_findings(&analysis).unwrap();
    assert_eq!(
        (&*known.summary, known.findings.len()),
        (&*format!("{STALE} occurred 36 times"), 8)
    );
}

#[test]
fn a_known_violation_hides_no_other_on_its_key() {
    let run = stale_reads(7, 2).on("s3", "read 404");
    let found = signatures(&run.check(STALE, &Options::default()));
    assert!(
        found.len() == 1 && found[0].starts_with("linearizability/") && found[0] != STALE,
        "{found:?}"
    );
    assert_eq!(run.own_check("linearizability").state, CheckState::NotExercised);
}

#[test]
fn every_model_is_checked_past_its_known_violations() {
    for operations in [
        "enqueue 1, enqueue 2, dequeue 2, dequeue 1, enqueue 3, dequeue 3, dequeue 3",
        "enqueue 1, enqueue 2, drain [2,1], enqueue 3, drain [3,4]",
        "acquire 1, acquire 2, release 2, release 1, acquire 3, acquire 4",
        "add 1, read 2, add 1, read 2, read 1",
        "add 1, add 2, read [2], read [1,2,3]",
        "append 1, append 2, read [2,1], read [1,2,3]",
        "write 1, cas [1,2], cas [1,3], read 3, read 404",
    ] {
        let run = Run::default().on("k", operations);
        let (mut known, mut state) = (vec!["terms".to_owned()], CheckState::Broken);
        while state == CheckState::Broken {
            let analysis = run.check(&known.join(" "), &Options::default());
            let found = signatures(&analysis);
            assert!(found.iter().all(|it| !known.contains(it)), "{operations}: {found:?}");
            known.extend(found);
            state = analysis.checks[0].state;
        }
        assert!(known.len() > 1, "{operations}");
        assert_eq!(state, CheckState::NotExercised, "{operations}: {known:?}");
    }
}

#[test]
fn known_violations_hide_no_undecided_key() {
    let mut text = Vec::new();
    let hard: Generate =
        "operations=3000,keys=1,clients=50,values=5,plant=stale-read".parse().unwrap();
    generate(hard, &mut text).unwrap();
    let options = Options { memory_bytes: 1 << 20, ..Options::default() };
    for keys in [1, 5, 9] {
        let mut run = stale_reads(keys, 1);
        for line in String::from_utf8_lossy(&text).lines() {
            let mut event: serde_json::Value = serde_json::from_str(line).unwrap();
            event["process"] = (event["process"].as_u64().unwrap() + 10_000).into();
            event["time_ns"] = run.lines.len().into();
            run.lines.push(event);
        }
        for known in [STALE, "linearizability"] {
            let check = &run.check(known, &options).checks[0];
            assert_eq!(
                (check.state, &*check.findings[0].anomaly),
                (CheckState::Undecided, "budget")
            );
        }
        let unmarked = &run.check("terms", &options).checks[0];
        assert!(unmarked.findings.iter().any(|it| it.anomaly == "budget"), "{unmarked:?}");
    }
}

#[test]
fn a_known_isolation_anomaly_hides_no_other_and_keeps_the_levels() {
    let read_skew = || {
        let both = [r#"[["append","a",1],["append","b",1]]"#, r#"[["r","a",[]],["r","b",[1]]]"#];
        Run::default().concurrent(&both).concurrent(&[r#"[["r","a",[1]],["r","b",[1]]]"#])
    };
    let alone = read_skew().own_check("isolation/G-single");
    assert_eq!(alone.state, CheckState::NotExercised, "{alone:?}");
    assert!(alone.levels().unwrap().violated.contains(&Level::RepeatableRead), "{alone:?}");
    let write_skew = [r#"[["r","x",[]],["append","y",1]]"#, r#"[["r","y",[]],["append","x",1]]"#];
    let both = read_skew().concurrent(&write_skew).own_check("isolation/G-single");
    assert_eq!((both.state, &*both.findings[0].anomaly), (CheckState::Broken, "G2-item"));
}

#[test]
fn known_lost_writes_hide_no_key_that_was_not_read() {
    let keys = || (0..20).map(|key| format!("k{key}"));
    let lost = |run: Run| {
        let run = keys().fold(run, |run, key| run.on(&key, "write 1")).final_phase();
        keys().fold(run, |run, key| run.on(&key, "read null")).own_check("durability/lost-write")
    };
    assert_eq!(lost(Run::default()).state, CheckState::NotExercised);
    let check = lost(Run::default().on("unread", "write 1"));
    assert_eq!((check.state, &*check.findings[0].anomaly), (CheckState::Undecided, "unread"));
}

#[test]
fn a_check_that_cannot_look_past_a_known_violation_is_undecided() {
    let state = |known: &str| {
        let stale = Finding::new("stale-read", "Bad.", String::new());
        let check = Heading::new("linearizability", "").broken(String::new(), [stale].into_iter());
        let known = [KnownFinding::new(known, "")];
        let mut checks = vec![look_past(check, &known, Instant::now(), |_, _| None)];
        apply_known(&known, &mut checks);
        checks[0].state
    };
    assert_eq!(state(STALE), CheckState::Undecided);
    assert_eq!(state("linearizability"), CheckState::NotExercised);
    assert_eq!(state("terms"), CheckState::Broken);
}

#[test]
fn an_expired_entry_covers_nothing_and_is_named() {
    let mut entry = KnownFinding::new("terms", "old");
    (entry.expires, entry.has_expired) = (Some("2020-01-31".to_owned()), true);
    let back = Finding::new("went-back", "Bad.", String::new());
    let mut checks = vec![Heading::new("terms", "").broken(String::new(), [back].into_iter())];
    apply_known(&[entry], &mut checks);
    assert_eq!(checks[0].state, CheckState::Broken);
    let known = checks.remove(1).into_result();
    let notes: Vec<&str> = crate::internal::unused_known_entries(&known).collect();
    assert_eq!(notes, ["terms expired after 2020-01-31 and no longer counts as known"]);
}
