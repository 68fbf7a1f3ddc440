//! The state of a failure in the index, from one campaign to the next.

use std::fs;
use std::path::PathBuf;

use serde_json::json;
use whitewater_checker::Verdict::{self, Pass, Undecided, Violation};
use whitewater_checker::store::run_folder::night::{CampaignRun, CampaignRunResult, ShardRecord};
use whitewater_checker::store::run_folder::{Part, RUN, RunRecord, write_json};
use whitewater_reports::Night;

use crate::page::assert_balanced;
use crate::read;
use crate::sample::{self, Shape};

const TEST: &str = "reproducers/header.toml";
const CRASH: &str = "processes/panic/store.py:9/no-header";
const MOVED: &str = "processes/panic/store.py:recover/no-header";
const OTHER: &str = "processes/panic/store.py:30/no-term";

/// A runs directory, and the campaign that is being recorded in it.
struct Server {
    root: tempfile::TempDir,
    record: ShardRecord,
    day: u32,
    runs: u32,
}

impl Server {
    fn new() -> Self {
        Server {
            root: tempfile::tempdir().unwrap(),
            record: ShardRecord::default(),
            day: 1,
            runs: 0,
        }
    }

    fn part(&self, scenario: &str) -> Option<Part> {
        let night = format!("c{}", self.day);
        Some(Part::Night { night, scenario: scenario.into(), control: false })
    }

    /// Creates a run folder, and returns its name and path.
    fn folder(&mut self) -> (String, PathBuf) {
        self.runs += 1;
        let id = format!("2026-12-{:02}T03-40-00Z-{:04}", self.day, self.runs);
        let folder = self.root.path().join(&id);
        fs::create_dir(&folder).unwrap();
        (id, folder)
    }

    /// Stores a run that the campaign's record does not list.
    fn stored(&mut self, scenario: &str, crash: Option<&str>) -> String {
        let (id, folder) = self.folder();
        let mut record = RunRecord {
            verdict: if crash.is_some() { Violation } else { Pass },
            signature: crash.map(|_| "processes/panic".into()),
            started_at: format!("2026-12-{:02}T03:40:00Z", self.day),
            ..RunRecord::default()
        };
        record.settings.part = self.part(scenario);
        write_json(&folder.join(RUN), &record).unwrap();
        if let Some(signature) = crash {
            let aliases = Vec::from_iter((signature == MOVED).then_some(CRASH));
            let title = format!("n1 crashed: {}", signature.rsplit('/').next().unwrap());
            let failure = json!([{ "signature": signature, "aliases": aliases, "title": title }]);
            write_json(&folder.join("failures.json"), &failure).unwrap();
        }
        id
    }

    fn add(&mut self, scenario: &str, verdict: Verdict, crash: Option<&str>) -> &mut CampaignRun {
        let ended = CampaignRunResult {
            run: Some(self.stored(scenario, crash)),
            verdict,
            exit: [(Violation, 1), (Undecided, 3)]
                .iter()
                .find(|it| it.0 == verdict)
                .map_or(0, |it| it.1),
            signature: crash.map(|_| "processes/panic".into()),
            headline: (verdict == Undecided)
                .then(|| "The reproducer is undecided: 3 of 20 passes.".into()),
            commits: Vec::from_iter(
                crash.map(|_| format!("8c1e0d2 The change of day {}", self.day)),
            ),
            ..CampaignRunResult::default()
        };
        let again = (scenario == TEST).then(|| TEST.to_owned());
        let again_signature = again.as_ref().map(|_| CRASH.to_owned());
        let (scenario, ended) = (scenario.to_owned(), Some(ended));
        self.record.runs.push(CampaignRun {
            scenario,
            again,
            again_signature,
            ended,
            ..CampaignRun::default()
        });
        self.record.runs.last_mut().unwrap()
    }

    /// Ends the campaign. Returns the index and the terminal's summary.
    fn end(&mut self) -> (String, String) {
        let record = ShardRecord {
            schema_version: 1,
            night: format!("c{}", self.day),
            started_at: format!("2026-12-{:02}T03:40:00Z", self.day),
            ended_at: Some(format!("2026-12-{:02}T04:40:00Z", self.day)),
            ..std::mem::take(&mut self.record)
        };
        self.day += 1;
        let runs_dir = self.root.path();
        record.write(runs_dir).unwrap();
        whitewater_reports::write_index(runs_dir).unwrap();
        let html = read(&runs_dir.join("index.html"));
        assert_balanced(&html);
        (html, Night { record: &record, runs_dir, missing: &[] }.terminal())
    }

    /// Records a campaign with these runs, and returns the state of each entry of the index.
    fn campaign(&mut self, runs: &[(&str, Verdict, Option<&str>)]) -> Vec<String> {
        runs.iter().for_each(|it| _ = self.add(it.0, it.1, it.2));
        states(&self.end().0)
    }
}

fn states(html: &str) -> Vec<String> {
    let marks = html.split("<b class=\"state ").skip(1);
    let states = Vec::from_iter(marks.map(|it| it.split(['>', '<']).nth(1).unwrap().to_owned()));
    assert_eq!(states.len(), html.matches("<article class=\"failure\">").count());
    states
}

fn assert_has(text: &str, parts: &[&str]) {
    parts.iter().for_each(|part| assert!(text.contains(part), "`{part}` is not in {text}"));
}

#[test]
fn a_bug_is_new_then_still_failing_then_fixed_then_undecided_then_back_again() {
    let mut server = Server::new();
    assert_eq!(server.campaign(&[("kills", Pass, None)]), [""; 0]);

    server.add("kills", Violation, Some(CRASH));
    let (index, terminal) = server.end();
    assert_eq!(states(&index), ["✕ new"]);
    assert_has(&index, &["Commits since the last pass", "The change of day 2"]);
    assert_has(&terminal, &["new. First seen in campaign c2."]);

    let twice = [("kills", Violation, Some(CRASH)); 2];
    assert_eq!(server.campaign(&twice), ["✕ still failing"]);

    assert_eq!(server.campaign(&[(TEST, Pass, None), ("kills", Pass, None)]), ["✓ fixed"]);

    // All of its seeds have passed, but they were too few.
    (0..2).for_each(|_| _ = server.stored(TEST, None));
    server.add(TEST, Undecided, None);
    server.add("kills", Pass, None);
    let (index, _) = server.end();
    assert_eq!(states(&index), ["? undecided"]);
    assert_has(
        &index,
        &["verdict single undecided", "3 of 20 passes", "2 reproducer or interrupted runs"],
    );

    server.add("kills", Violation, Some(MOVED));
    server.add(TEST, Violation, Some(MOVED));
    let (index, terminal) = server.end();
    assert_eq!(states(&index), ["✕ back again"]);
    let headline = format!("<h1>The regression test {TEST} failed</h1>");
    let command = format!("whitewater run --reproducer {TEST}");
    assert_has(&index, &[&headline, &command, "fixed in campaign c4", "The change of day 6"]);
    assert_has(
        &terminal,
        &[&format!("back again. The regression test `{TEST}` failed."), &command],
    );
    let row = index.split(&format!(">{TEST}</th>")).nth(1).unwrap().split("</td>").next().unwrap();
    let cells = row.split("class=\"cell ").skip(1).map(|it| it.split('"').next().unwrap());
    assert_eq!(Vec::from_iter(cells), ["idle", "idle", "idle", "pass", "undecided", "violation"]);
    for false_or_empty in ["flaky", "not measured", "shrink"] {
        assert!(!index.contains(false_or_empty), "{false_or_empty}");
    }

    assert_eq!(server.campaign(&[(TEST, Violation, Some(MOVED))]), ["✕ still failing"]);
}

#[test]
fn another_crash_is_another_entry() {
    let mut server = Server::new();
    server.campaign(&[("kills", Violation, Some(CRASH))]);
    assert_eq!(server.campaign(&[("kills", Violation, Some(OTHER))]), ["✕ new", "? undecided"]);
    // The test fails before it reaches its own bug.
    assert_eq!(server.campaign(&[(TEST, Violation, Some(OTHER))])[1], "? undecided");
    assert_eq!(Server::new().campaign(&[(TEST, Violation, Some(OTHER))]), ["✕ new"]);
}

#[test]
fn a_failure_is_back_again_only_if_the_index_has_called_it_fixed() {
    let mut server = Server::new();
    server.campaign(&[("kills", Violation, Some(CRASH))]);
    server.add(TEST, Undecided, None).again = Some("reproducers/second.toml".into());
    assert_eq!(server.campaign(&[(TEST, Pass, None)]), ["? undecided"]);
    assert_eq!(server.campaign(&[("kills", Violation, Some(CRASH))]), ["✕ still failing"]);
}

#[test]
fn a_short_signature_that_fits_two_crashes_makes_neither_an_old_one() {
    let mut server = Server::new();
    server.campaign(&[("kills", Violation, Some(CRASH))]);
    server.campaign(&[("kills", Violation, Some("processes/panic"))]);
    assert_eq!(server.campaign(&[("kills", Violation, Some(OTHER))])[0], "✕ new");
}

#[test]
fn a_deleted_run_is_no_failure_of_its_own() {
    let mut server = Server::new();
    let spare = server.stored("kills", Some(CRASH));
    whitewater_reports::write_index(server.root.path()).unwrap();
    fs::remove_dir_all(server.root.path().join(spare)).unwrap();
    assert_eq!(server.campaign(&[("kills", Violation, Some(CRASH))]), ["✕ new"]);
}

#[test]
fn a_retry_shows_a_fix_only_if_the_campaign_has_retired_its_reproducer() {
    let mut server = Server::new();
    let failed = server.add("kills", Violation, Some(CRASH)).ended.clone().unwrap().run;
    server.end();
    server.add("kills", Pass, None).again = failed.clone();
    assert_eq!(states(&server.end().0), ["? undecided"]);
    server.add("kills", Pass, None).again = failed.clone();
    let retired = ShardRecord::plan_path(server.root.path(), "c3", &failed.unwrap());
    fs::create_dir(retired.parent().unwrap()).unwrap();
    fs::write(retired.with_extension("fixed"), "{}").unwrap();
    assert_eq!(states(&server.end().0), ["✓ fixed"]);
    assert_eq!(server.campaign(&[("kills", Pass, None)]), ["✓ fixed"]);
    assert_eq!(server.campaign(&[("kills", Violation, Some(CRASH))]), ["✕ back again"]);
}

#[test]
fn a_regression_test_that_missed_a_failure_cannot_show_its_fix() {
    let mut server = Server::new();
    server.campaign(&[(TEST, Pass, None), ("kills", Violation, Some(CRASH))]);
    assert_eq!(server.campaign(&[(TEST, Pass, None), ("kills", Pass, None)]), ["? undecided"]);
}

#[test]
fn a_regression_test_that_did_not_run_or_whose_failure_is_known_shows_no_fix() {
    let mut server = Server::new();
    server.campaign(&[("kills", Violation, Some(CRASH))]);
    server.add(TEST, Pass, None).ended.as_mut().unwrap().headline = Some("It is known.".into());
    assert_eq!(states(&server.end().0), ["? undecided"]);
    assert_eq!(server.campaign(&[(TEST, Pass, None)]), ["✓ fixed"]);
    server.add(TEST, Pass, None).ended = None;
    assert_eq!(server.campaign(&[("kills", Pass, None)]), ["? undecided"]);
}

#[test]
fn a_failed_regression_test_is_never_new_in_the_index_or_in_its_report() {
    let mut server = Server::new();
    let (_, folder) = server.folder();
    let mut record = sample::write_run(&folder, Shape::StaleRead, 600);
    record.settings.part = server.part(TEST);
    write_json(&folder.join(RUN), &record).unwrap();
    // A run writes its report before its campaign records it.
    whitewater_reports::write_all(&folder).unwrap();
    let report = read(&folder.join("report.html"));
    assert_has(&report, &[&format!("back again. The regression test <code>{TEST}</code> failed.")]);
    assert_eq!(states(&server.end().0), ["✕ back again"]);
}

#[test]
fn the_recovery_grid_is_shown_only_if_a_cell_was_reached() {
    let mut server = Server::new();
    for (situations, is_shown) in
        [(json!({}), false), (json!({ "boot, none, kill, node": 2 }), true)]
    {
        let run = server.add("kills", Pass, None).ended.clone().unwrap().run.unwrap();
        let plan = ShardRecord::plan_path(server.root.path(), &format!("c{}", server.day), &run);
        fs::create_dir_all(plan.parent().unwrap()).unwrap();
        let grid = json!({ "boot": { "none": 3 } });
        let coverage =
            json!({ "sequences": {}, "steps": [], "situations": situations, "grid": grid });
        let file = json!({ "target": "store", "coverage": coverage });
        write_json(&plan.with_extension("coverage"), &file).unwrap();
        assert_eq!(server.end().0.contains("on its partner"), is_shown);
    }
}
