//! Every public history with a known verdict gets that verdict.
//!
//! The histories belong to Porcupine, Knossos and Elle and are not in this repository.
//! `WHITEWATER_TEST_HISTORIES` names their folder; without it, the tests are skipped.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use whitewater_history::history::{self, export};
use whitewater_history::options::FailedCas;
use whitewater_history::txn::Level;
use whitewater_history::{Options, Verdict, check_history, check_reader, check_source_at};

/// Far more than any of them needs.
const BUDGET: Duration = Duration::from_secs(10);

fn folder() -> Option<PathBuf> {
    let folder = std::env::var_os("WHITEWATER_TEST_HISTORIES").map(PathBuf::from);
    if folder.is_none() {
        eprintln!("skipped: WHITEWATER_TEST_HISTORIES is not set");
    }
    folder
}

#[expect(clippy::print_stdout, reason = "the counts show what was compared")]
fn print_note(text: &str) {
    println!("{text}");
}

#[test]
fn every_public_history_is_decided_as_known() {
    let Some(folder) = folder() else { return };
    let expected = std::fs::read_to_string(folder.join("expected.jsonl")).unwrap();
    let options = Options { budget: BUDGET, ..Options::default() };
    let mut wrong = Vec::new();
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    for line in expected.lines() {
        let line: serde_json::Value = serde_json::from_str(line).unwrap();
        let file = line["file"].as_str().unwrap();
        let known = match line["expected"].as_str().unwrap() {
            "Ok" => Verdict::Pass,
            // No operation succeeded in these histories.
            "Undecided" => Verdict::Undecided,
            "Illegal" => Verdict::Violation,
            other => panic!("{file}: expected.jsonl says `{other}`"),
        };
        let (analysis, report) = check_history(&folder.join(file), &options).unwrap();
        *counts.entry(known.word()).or_default() += 1;
        if analysis.verdict != known {
            wrong.push(format!("{file}: {} instead of {known}, {report:?}", analysis.verdict));
        }
        if known == Verdict::Violation {
            let witness = analysis.checks[0].findings[0].witness.as_ref();
            assert!(witness.is_some_and(|witness| !witness.operations.is_empty()), "{file}");
        }
    }
    assert!(wrong.is_empty(), "wrong verdicts:\n{}", wrong.join("\n"));
    print_note(&format!("all as known: {counts:?}"));
}

/// Converts a history to Knossos's form: EDN in which a failed cas has no further details.
fn as_knossos_writes_it(file: &Path) -> String {
    let source = history::read(file, &Options::default()).expect("a public history");
    let mut edn = Vec::new();
    export::edn(&source.history, &mut edn).expect("memory takes it");
    let edn = String::from_utf8(edn).expect("EDN is text");
    assert!(!edn.contains(":saw"), "{}", file.display());
    edn.replace(", :error :no-effect", "").replace(", :rejected true", "")
}

/// In Jepsen's formats a `fail` is not evidence, so Knossos's good histories pass. If the other
/// interpretation gives a violation, a note says so and the option selects it.
#[test]
fn good_histories_of_knossos_stay_good_without_errors() {
    let Some(folder) = folder() else { return };
    let expected = std::fs::read_to_string(folder.join("expected.jsonl")).unwrap();
    let (mut good, mut differing) = (0, 0);
    for line in expected.lines() {
        let line: serde_json::Value = serde_json::from_str(line).unwrap();
        let file = line["file"].as_str().unwrap();
        if !file.starts_with("knossos") || line["expected"] == "Illegal" {
            continue;
        }
        good += 1;
        let edn = as_knossos_writes_it(&folder.join(file));
        let check_with = |failed_cas| {
            let options = Options { budget: BUDGET, failed_cas, ..Options::default() };
            let input = Box::new(std::io::Cursor::new(edn.clone().into_bytes()));
            let (analysis, report) = check_reader(file, input, &options).unwrap();
            (analysis.verdict, report.notes)
        };
        let (verdict, notes) = check_with(None);
        assert_ne!(verdict, Verdict::Violation, "{file}: {notes:?}");
        assert_eq!(check_with(Some(FailedCas::Nothing)).0, verdict, "{file}");
        let (other, _) = check_with(Some(FailedCas::Mismatch));
        let has_note = notes.iter().any(|note| note.ends_with("use --failed-cas mismatch"));
        assert_eq!(other == Verdict::Violation, has_note, "{file}: {other}, {notes:?}");
        differing += u64::from(has_note);
    }
    assert!(good > 100 && differing > 0, "{good} good, {differing} with two readings");
    print_note(&format!(
        "{good} good histories stay good, {differing} of them only as Jepsen means `fail`"
    ));
}

/// The histories of Elle and elle-cli. `true_answer` corrects a published verdict.
#[test]
fn every_public_history_of_transactions_is_decided_as_known() {
    let Some(folder) = folder().map(|folder| folder.join("transactions")) else { return };
    let expected = std::fs::read_to_string(folder.join("expected.jsonl")).unwrap();
    let options = Options::default();
    for line in expected.lines() {
        let line: serde_json::Value = serde_json::from_str(line).unwrap();
        let file = line["file"].as_str().unwrap();
        let is_valid = line["true_answer"].as_bool().or(line["valid"].as_bool()).unwrap();
        let level = line["consistency"].as_str().unwrap().parse().unwrap();
        let source = history::read(&folder.join(file), &options).unwrap();
        let (analysis, _) = check_source_at(file, &source, level, &options).unwrap();
        let known = if is_valid { Verdict::Pass } else { Verdict::Violation };
        assert_eq!(analysis.verdict, known, "{file} at {level}: {analysis:#?}");
        let findings = &analysis.checks[0].findings;
        assert!(findings.iter().all(|finding| finding.cycle().is_some()), "{file}");
        let names: Vec<&str> = findings.iter().map(|finding| &*finding.anomaly).collect();
        print_note(&format!("{file} at {level}: {names:?}, published {}", line["anomalies"]));
        if level == Level::default() {
            let (by_default, _) = check_history(&folder.join(file), &options).unwrap();
            assert_eq!(by_default.verdict, known, "{file} without a level");
        }
    }
}
