//! Tests of the index page on real run folders.

use std::fs;

use whitewater_checker::store::run_folder::{Figures, RUN_LINES, RunLine};

use crate::page::assert_balanced;
use crate::read;
use crate::sample::{self, Shape};

fn folder_of(shapes: &[Shape]) -> tempfile::TempDir {
    let root = tempfile::tempdir().unwrap();
    for (index, shape) in shapes.iter().enumerate() {
        let folder = root.path().join(format!("2026-11-2{index}T03-40-00Z-00{index}a"));
        fs::create_dir(&folder).unwrap();
        let mut record = sample::write_run(&folder, *shape, 600);
        record.started_at = format!("2026-11-2{index}T03:40:00Z");
        record.settings.mutant = None;
        fs::write(folder.join("run.json"), serde_json::to_vec(&record).unwrap()).unwrap();
        whitewater_reports::write_all(&folder).unwrap();
    }
    whitewater_reports::write_index(root.path()).unwrap();
    root
}

#[test]
fn the_first_failure_after_passes_is_the_headline() {
    let root = folder_of(&[Shape::Pass, Shape::Pass, Shape::StaleRead]);
    let html = read(&root.path().join("index.html"));
    assert_balanced(&html);
    assert!(html.contains("✕ 1 new"));
    assert!(html.contains("href=\"2026-11-22T03-40-00Z-002a/report.html\""));
    assert!(html.contains("<code>linearizability/stale-read</code>"));
    assert!(html.contains("✕ new"));
    // Four charts for the scenario, and one for state coverage.
    assert_eq!(html.matches("class=\"trend\"").count(), 5);
    let rows: Vec<_> = html.match_indices("2026-11-2").map(|(at, _)| &html[at..at + 10]).collect();
    let table = html.split(">result<").nth(1).unwrap();
    assert!(table.find("2026-11-22").unwrap() < table.find("2026-11-20").unwrap(), "{rows:?}");
}

#[test]
fn the_combined_coverage_and_its_gaps_are_shown() {
    let set = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
    let line = |id: u32, met: &[&str], untested: &[&str]| RunLine {
        id: format!("2026-11-{id}T03-40-00Z-aaaa"),
        started_at: format!("2026-11-{id}T03:40:00Z"),
        scenario: "register".into(),
        figures: Figures {
            situations: set(met),
            situations_named: set(&["no majority"]),
            families_untested: untested
                .iter()
                .map(|name| ((*name).to_owned(), "the plan has none".to_owned()))
                .collect(),
            ..Figures::default()
        },
        ..RunLine::default()
    };
    let root = tempfile::tempdir().unwrap();
    let first = [line(10, &["FFL"], &[])];
    let others = (11..=20).map(|id| line(id, &["FFL", "FFLx"], &["link", "swap"]));
    let lines: Vec<RunLine> = first.into_iter().chain(others).collect();
    RUN_LINES.write(root.path(), &lines).unwrap();
    whitewater_reports::write_index(root.path()).unwrap();
    let html = read(&root.path().join("index.html"));
    for text in [
        "2 distinct cluster states in 11 runs; the newest 10 added 1.",
        "Never seen: an election while a node was down",
        "tested: link (the plan has none); swap (the plan has none).",
    ] {
        assert!(html.contains(text), "{text}: {html}");
    }
    assert!(!html.contains("no majority"), "{html}");
}

#[test]
fn a_report_says_whether_its_failure_is_new() {
    let root = folder_of(&[Shape::Pass, Shape::StaleRead, Shape::StaleRead]);
    let report = |name: &str| read(&root.path().join(name).join("report.html"));
    assert!(report("2026-11-21T03-40-00Z-001a").contains("new. First seen in run 2026-11-21T"));
    assert!(
        report("2026-11-22T03-40-00Z-002a")
            .contains("still failing. First seen in run 2026-11-21T")
    );
}

#[test]
fn an_unfinished_run_and_a_broken_record_are_rows_of_their_own() {
    let root = folder_of(&[Shape::Pass]);
    for (name, file, text) in [
        ("2026-11-23T00-00-00Z-aaaa", "plan.json", "{}"),
        ("2026-11-24T00-00-00Z-bbbb", "run.json", "{"),
    ] {
        fs::create_dir(root.path().join(name)).unwrap();
        fs::write(root.path().join(name).join(file), text).unwrap();
    }
    fs::create_dir(root.path().join("not-a-run")).unwrap();
    whitewater_reports::write_index(root.path()).unwrap();
    let html = read(&root.path().join("index.html"));
    assert_balanced(&html);
    assert!(html.contains("still running, or its runner was killed"));
    assert!(html.contains("run.json:1:1: EOF while parsing"));
    assert!(!html.contains("not-a-run"));
}

#[test]
fn ten_thousand_runs_are_a_page_of_a_few_hundred_kilobytes() {
    let root = tempfile::tempdir().unwrap();
    RUN_LINES.write(root.path(), &sample::nightly_runs(10_000)).unwrap();
    let text = whitewater_reports::write_index(root.path()).unwrap();
    assert!(text.size.starts_with("campaign 1970-09-07 · 8 scenarios · 40 runs"), "{}", text.size);
    let size = |path: std::path::PathBuf| fs::metadata(path).unwrap().len();
    assert!(size(root.path().join("index.html")) < 1_000_000);
    assert!(size(RUN_LINES.path(root.path())) < 5_000_000);
    let html = read(&root.path().join("index.html"));
    assert_balanced(&html);
    assert!(!html.contains("href=\"1970"), "a deleted run has no link");
}

#[test]
fn an_empty_folder_has_an_index_too() {
    let root = folder_of(&[]);
    assert!(read(&root.path().join("index.html")).contains("No run yet"));
}
