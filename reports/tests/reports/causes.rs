//! Consequences, known findings, skipped fault families and a busy machine appear in every output.

use whitewater_checker::run::ranking::{self, KnownFinding};
use whitewater_checker::store::statistics::Statistics;
use whitewater_history::analysis::{Analysis, CheckResult, CheckState, Finding};
use whitewater_reports::{TerminalStyle, terminal, write_with};

use crate::Reported;
use crate::sample::Shape;

const PANIC: &str = "processes.jsonl:4: n1 logged: panic: no leader";

fn broken(name: &str, anomaly: &str, headline: &str, evidence: &[&str]) -> CheckResult {
    let finding = Finding {
        anomaly: anomaly.into(),
        headline: headline.into(),
        evidence: evidence.iter().map(|line| (*line).to_owned()).collect(),
        ..Finding::default()
    };
    let (name, state) = (name.to_owned(), CheckState::Broken);
    CheckResult { name, state, findings: vec![finding], ..CheckResult::default() }
}

/// The terminal text, summary.md, report.html and junit.xml of a run with these checks.
fn outputs(checks: Vec<CheckResult>, plan: &str) -> [String; 4] {
    let reported = Reported::new(Shape::Pass, 100);
    std::fs::write(reported.folder.join("plan.json"), plan).unwrap();
    let (mut record, mut checks) = (reported.record.clone(), checks);
    KnownFinding::apply(&KnownFinding::read_all(&reported.folder).unwrap(), &mut checks);
    record.analysis = Analysis::from_checks(checks);
    record.verdict = record.analysis.verdict;
    record.signature = ranking::signature(&record.analysis);
    record.settings.families_left_out = [("disk".into(), "keeps no data".into())].into();
    write_with(&reported.folder, &record).unwrap();
    let style = TerminalStyle { color: false, unicode: true, width: 110 };
    let text = terminal(&record, &Statistics::default(), style);
    [text, reported.read("summary.md"), reported.read("report.html"), reported.read("junit.xml")]
}

#[test]
fn a_consequence_is_listed_under_its_cause_and_not_among_the_others() {
    let checks = vec![
        broken("processes", "panic", "A server panicked.", &[PANIC]),
        broken("recovery", "no-recovery", "No recovery.", &[PANIC]),
        broken("final-state", "states-diverge", "States differ.", &[]),
    ];
    let [text, summary, page, junit] = outputs(checks, "{}");
    assert!(text.contains("Consequences:\n  - No recovery.\n\n"), "{text}");
    assert!(text.contains("1 more finding in the report. Violated there: final-state."), "{text}");
    assert!(text.contains("--known processes/panic/no-leader\n"), "{text}");
    assert!(summary.contains("Consequences:\n\n- No recovery.\n\n"), "{summary}");
    assert!(page.contains("<li>No recovery.</li></ul>") && page.contains("States differ"));
    assert!(junit.contains("No recovery. It follows from processes/panic/no-leader."), "{junit}");
}

#[test]
fn a_pass_names_its_known_findings_and_its_gaps() {
    let plan = r#"{"known": [{"signature": "processes/panic", "reason": "fixed in v2"},
        {"signature": "terms"}]}"#;
    let summary = "the machine was busy, so liveness was not checked".to_owned();
    let run = CheckResult {
        name: "run".into(),
        state: CheckState::Holds,
        summary,
        ..CheckResult::default()
    };
    let checks = vec![broken("processes", "panic", "A server panicked.", &[PANIC]), run];
    let [text, summary, page, junit] = outputs(checks, plan);
    assert!(text.starts_with("PASS (1 known finding)  "), "{text}");
    assert!(summary.starts_with("## ✓ PASS (1 known finding) · "), "{summary}");
    assert!(summary.contains("**Warning:** the machine was busy"), "{summary}");
    for output in [&text, &summary, &page] {
        for part in [
            "A server panicked (fixed in v2).",
            "terms is marked as known but did not occur",
            "keeps no data",
            "the machine was busy",
        ] {
            assert!(output.contains(part), "{part}: {output}");
        }
    }
    assert!(!junit.contains("<failure") && junit.contains("fixed in v2"), "{junit}");
}

#[test]
fn crashes_with_one_message_at_two_places_are_both_in_the_verdict() {
    let at = |place: &str| {
        let frame = format!("processes.jsonl:4: n1 failed at {place}");
        broken("processes", "panic", "A server panicked.", &[PANIC, &frame])
    };
    for output in &outputs(vec![at("log.go:8"), at("vote.go:9")], "{}")[..3] {
        let (_, list) = output.split_once("This run has 2 failures:").expect(output);
        assert!(list.contains("processes/panic/vote.go:9/no-leader"), "{output}");
    }
    assert!(!outputs(vec![at("log.go:8")], "{}")[0].contains("This run has"));
}

#[test]
fn a_failure_says_how_to_confirm_its_fix() {
    let reported = Reported::new(Shape::Panic, 100);
    let link = r#"href="shrunk/reproducer.toml""#;
    assert!(!reported.read("report.html").contains(link));
    std::fs::create_dir(reported.folder.join("shrunk")).unwrap();
    std::fs::write(reported.folder.join("shrunk/reproducer.toml"), "").unwrap();
    std::fs::write(reported.folder.join("plan.json"), "{}").unwrap();
    write_with(&reported.folder, &reported.record).unwrap();
    assert!(reported.read("report.html").contains(link));
    for file in ["report.html", "summary.md", "failures.json"] {
        assert!(reported.read(file).contains("compare --failure "), "{file}");
    }
    assert!(!Reported::new(Shape::Pass, 100).read("summary.md").contains("--failure"));
}
