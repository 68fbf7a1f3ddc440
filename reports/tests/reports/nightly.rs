//! Tests of the reports on a nightly campaign.

use std::path::Path;

use whitewater_checker::Verdict;
use whitewater_checker::store::rate::Rate;
use whitewater_checker::store::run_folder::REPLAYS;
use whitewater_checker::store::run_folder::night::{
    CampaignRun, CampaignRunResult, KnownFailure, Shard, ShardRecord,
};
use whitewater_reports::Night;

use crate::junit::validate;

fn run(
    scenario: &str,
    seed: u64,
    expect: Option<&str>,
    ended: Option<(Verdict, u8)>,
) -> CampaignRun {
    let ended = ended.map(|(verdict, exit)| CampaignRunResult {
        run: Some(format!("{scenario}-{seed}")),
        verdict,
        exit,
        signature: (verdict == Verdict::Violation).then(|| "linearizability/stale-read".into()),
        headline: (exit != 0).then(|| "A client read <an older> value.".into()),
        took_ms: 21_500,
        ..CampaignRunResult::default()
    });
    let expect = expect.map(str::to_owned);
    CampaignRun { scenario: scenario.into(), seed, expect, ended, ..CampaignRun::default() }
}

fn night(runs: Vec<CampaignRun>, exit: u8) -> ShardRecord {
    ShardRecord {
        night: "2026-12-17".into(),
        shard: Shard { index: 1, of: 2 },
        profile: "nightly".into(),
        started_at: "2026-12-17T03:40:00Z".into(),
        runs,
        exit: Some(exit),
        ..ShardRecord::default()
    }
}

pub(crate) fn bad() -> ShardRecord {
    let mut runs = vec![
        run("canary", 1, Some("violation:canary"), Some((Verdict::Violation, 0))),
        run("mutant", 1, Some("violation"), Some((Verdict::Pass, 3))),
        run("kills", 1, None, Some((Verdict::Pass, 0))),
        run("kills", 2, None, Some((Verdict::Violation, 1))),
        run("kills", 3, None, None),
        run("cuts", 1, None, Some((Verdict::Violation, 1))),
        run("cuts", 2, None, Some((Verdict::Undecided, 3))),
        run("cuts", 3, None, Some((Verdict::Error, 4))),
        run("cuts", 4, None, Some((Verdict::Pass, 5))),
    ];
    runs[3].ended.as_mut().unwrap().commits = vec!["8c1e0d2 a lease".into()];
    runs[7].ended.as_mut().unwrap().failed = Some("exit code 4".into());
    night(runs, 1)
}

#[test]
fn ten_red_runs_are_one_problem_and_controls_stand_apart() {
    let folder = tempfile::tempdir().unwrap();
    let failed = folder.path().join("cuts-1");
    std::fs::create_dir(&failed).unwrap();
    let rate = serde_json::to_vec(&Rate { hits: 8, runs: 10 }).unwrap();
    std::fs::write(failed.join(REPLAYS), rate).unwrap();
    let record = bad();
    let missing = ["a run of `pauses` was not made".to_owned()];
    let night = Night { record: &record, runs_dir: folder.path(), missing: &missing };
    let text = night.terminal();
    for expected_text in [
        "VIOLATION  campaign 2026-12-17, shard 1/2 · nightly",
        "1 passed, 2 found a violation, 1 missed an objective, 1 undecided, 1 could not be \
         executed",
        "controls  canary found, mutant missed",
        "missing   a run of `pauses` was not made",
        "linearizability/stale-read · 2 runs of cuts, kills",
        "fails again in 8 of 10 (95 % CI 49–94 %)",
        "Commits since the last pass: 8c1e0d2 a lease",
    ] {
        assert!(text.contains(expected_text), "`{expected_text}` is not in\n{text}");
    }
    assert_eq!(text.matches("A client read").count(), 1, "{text}");
    let summary = night.summary();
    assert!(summary.starts_with("## ✕ VIOLATION · campaign 2026-12-17"), "{summary}");
    assert!(summary.contains("### 1. A client read &lt;an older&gt; value."), "{summary}");
    let marks = night.marks();
    assert_eq!(marks.len(), 3);
    assert!(marks[0].0 && marks[0].2.contains("`mutant` must find a violation"), "{marks:?}");
    assert!(marks[1].2.contains("2 runs of cuts, kills"), "{marks:?}");
}

#[test]
fn a_known_failure_is_a_failure_and_says_whose() {
    let mut record = bad();
    record.known.push(KnownFailure {
        signature: "linearizability/stale-read".into(),
        owner: "storage".into(),
        link: "https://example.com/17".into(),
        expires: "2027-01-31".into(),
    });
    let night = Night { record: &record, runs_dir: Path::new("runs"), missing: &[] };
    assert!(
        night
            .terminal()
            .contains("known failure, owner storage, expires 2027-01-31: https://example.com/17")
    );
    assert!(night.junit().contains("<failure type=\"known\""), "{}", night.junit());
    assert!(night.line(3).contains("known failure, owner storage"), "{}", night.line(3));
}

#[test]
fn a_run_is_one_line_and_one_that_failed_names_its_report() {
    let record = bad();
    let night = Night { record: &record, runs_dir: Path::new("runs"), missing: &[] };
    let lines: Vec<String> = (0..9).map(|at| night.line(at)).collect();
    assert_eq!(lines[2], "PASS       kills                   seed 1           21.5 s");
    assert!(lines[0].starts_with("FOUND      canary         control"), "{lines:?}");
    assert!(lines[1].starts_with("MISSED     mutant"), "{lines:?}");
    assert!(lines[3].ends_with("value.\n           runs/kills-2/report.html"), "{lines:?}");
    assert!(lines[7].contains("value."), "the headline is preferred to the exit code: {lines:?}");
    assert!(lines[4].is_empty() && lines[8].starts_with("OBJECTIVE  cuts"), "{lines:?}");
}

#[test]
fn the_night_is_one_junit_file_by_both_schemas() {
    let record = bad();
    let xml = Night { record: &record, runs_dir: Path::new("runs"), missing: &[] }.junit();
    validate(&xml).unwrap_or_else(|error| panic!("{error}\n{xml}"));
    let suites: Vec<&str> = xml.split("<testsuite ").skip(1).collect();
    assert_eq!(suites.len(), 4);
    let has = |suite: usize, text: &str| assert!(suites[suite].contains(text), "{}", suites[suite]);
    has(0, "tests=\"1\" failures=\"0\" errors=\"0\" skipped=\"0\"");
    has(1, "<error type=\"control\" message=\"control run: expected violation");
    has(2, "name=\"kills\"");
    has(2, "tests=\"3\" failures=\"1\" errors=\"0\" skipped=\"1\" time=\"43.000\"");
    has(2, "<failure type=\"linearizability/stale-read\"");
    has(3, "tests=\"4\" failures=\"2\" errors=\"1\" skipped=\"1\"");
    has(3, "<failure type=\"objective-missed\"");
}

#[test]
fn junit_and_annotations_agree_with_the_exit_code() {
    use Verdict::{Error, Pass, Undecided, Violation};
    for (verdict, exit) in [
        (Pass, 0),
        (Violation, 1),
        (Violation, 3),
        (Undecided, 3),
        (Pass, 3),
        (Error, 4),
        (Pass, 4),
        (Pass, 5),
    ] {
        for missing in [&[][..], &["shard 2 is missing".to_owned()]] {
            let mut record = night(vec![run("kills", 1, None, Some((verdict, exit)))], exit);
            let [signature, owner, link, expires] =
                ["linearizability/stale-read", "", "", "2027-01-31"].map(String::from);
            record.known.push(KnownFailure { signature, owner, link, expires });
            let night = Night { record: &record, runs_dir: Path::new("runs"), missing };
            let (xml, marks) = (night.junit(), night.marks());
            let has_failed = xml.contains("<failure") || xml.contains("<error");
            // Whether it has failed, or `None` for a pass.
            let expected = (exit != 0 || !missing.is_empty()).then_some(![0, 3].contains(&exit));
            assert_eq!(
                (has_failed || xml.contains("<skipped")).then_some(has_failed),
                expected,
                "{xml}"
            );
            assert_eq!(marks.iter().map(|it| it.0).max(), expected, "{verdict:?} {exit}");
        }
    }
}
