//! Programs written for releases 6bbf3ca and edb8913 must keep compiling and giving the same
//! results. Only add to this file.

#![allow(deprecated, reason = "these programs use the former paths")]

use std::io::Cursor;

use whitewater_checker::options::ModelKind;
use whitewater_checker::{
    CheckError, HistoryReport, KeyReport, LivenessBounds, MILLISECOND, Options, Recorded, Verdict,
    check_history, check_names, check_reader, check_recorded, check_run, check_run_with_report,
    check_source, grouped, history, objectives_of_run,
};

/// A read returns an older value than an earlier read did.
const STALE: &str = r#"{"process":1,"type":"invoke","f":"write","key":"k","value":1,"time_ns":1}
{"process":1,"type":"ok","f":"write","key":"k","value":1,"time_ns":2}
{"process":1,"type":"invoke","f":"write","key":"k","value":2,"time_ns":3}
{"process":1,"type":"ok","f":"write","key":"k","value":2,"time_ns":4}
{"process":2,"type":"invoke","f":"read","key":"k","value":null,"time_ns":5}
{"process":2,"type":"ok","f":"read","key":"k","value":1,"time_ns":6}
"#;

/// That release's `examples/check.rs`, printing to a string.
fn printed(path: &std::path::Path) -> Result<String, Box<dyn std::error::Error>> {
    use std::fmt::Write;
    let (analysis, report) = check_history(path, &Options::default())?;
    let mut out = String::new();
    for check in &analysis.checks {
        writeln!(out, "{}: {} ({})", check.name, check.verdict, check.summary)?;
        for finding in &check.findings {
            writeln!(
                out,
                "  {}: {}\n  {}",
                finding.anomaly, finding.headline, finding.explanation
            )?;
            for operation in finding.witness.iter().flat_map(|witness| &witness.operations) {
                writeln!(
                    out,
                    "    {} client {}: {}",
                    operation.label, operation.process, operation.text
                )?;
            }
        }
    }
    writeln!(out, "{:.1} ms to read, {:.1} ms to check", report.parse_ms, report.check_ms)?;
    Ok(out)
}

#[test]
fn the_old_example_gives_the_same_result() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("stale.jsonl");
    std::fs::write(&file, STALE).unwrap();
    let printed = printed(&file).unwrap();
    assert!(printed.starts_with("linearizability: violation (1 key, 3 operations"), "{printed}");
    assert!(
        printed.contains("\n  lost-write: ") && printed.contains(" client 2: read → 1\n"),
        "{printed}"
    );
}

#[test]
fn root_functions_keep_their_signatures() {
    let options = Options {
        model: Some(ModelKind::Register),
        threads: 1,
        canary: false,
        ..Options::default()
    };
    let input = || Box::new(Cursor::new(STALE.as_bytes()));
    let (analysis, report): (_, HistoryReport) = check_reader("stdin", input(), &options).unwrap();
    assert_eq!((analysis.verdict, report.operations, report.keys), (Verdict::Violation, 3, 1));
    let slowest: Option<&KeyReport> = report.slowest.first();
    assert_eq!(slowest.map(|key| key.verdict), Some(Verdict::Violation));
    let source = history::read_from("stdin", input(), &options).unwrap();
    assert_eq!(check_source("stdin", &source, &options).unwrap().0.verdict, Verdict::Violation);
    let recorded = Recorded { promises: Some(LivenessBounds::default()), ..Recorded::default() };
    assert_eq!(check_recorded(&recorded, &options).unwrap().verdict, Verdict::Pass);
    // A folder that is not a run, a folder with only a history, and the functions that edb8913
    // added.
    let folder = tempfile::tempdir().unwrap();
    let refused = check_run(folder.path(), &options).unwrap_err();
    assert!(matches!(refused, CheckError::NothingToCheck { .. }), "{refused}");
    std::fs::write(folder.path().join("history.jsonl"), STALE).unwrap();
    let (analysis, report) = check_run_with_report(folder.path(), &options, None).unwrap();
    assert_eq!((analysis.verdict, report.unwrap().keys), (Verdict::Violation, 1));
    assert!(objectives_of_run(folder.path()).unwrap().is_empty());
    for check in ["leader-per-term", "membership", "step-down", "scenario"] {
        assert!(check_names().iter().any(|name| name == check), "{check}");
    }
    assert_eq!((grouped(61_233), MILLISECOND), ("61,233".to_owned(), 1_000_000));
    assert_eq!(Verdict::Pass.merge(Verdict::Undecided).word(), "undecided");
}
