//! A simulated run leaves a run folder that can be checked and read.

use whitewater_checker::run::ranking;
use whitewater_checker::store::statistics::Recording;
use whitewater_checker::{Verdict, check_run};
use whitewater_history::analysis::{Analysis, Finding};
use whitewater_history::check_history;
use whitewater_server::Mutant;
use whitewater_sim::{Batch, check, simulate};

use super::*;

#[test]
fn a_saved_run_gets_the_same_verdicts_from_its_folder() {
    let runs = tempfile::tempdir().unwrap();
    let plan = Batch::for_tests(None, "register", 8_000).plan(2).unwrap();
    let mutant = Some(Mutant::AckOnAppend.into());
    let run = simulate(&plan, mutant);
    let analysis = check(&plan, &run);
    let origin = Origin { command: "whitewater sim --seeds 2..2".into(), mutant: None };
    let store = Store::new(runs.path().to_owned());
    let folder = save(&store, &plan, &run, &origin).unwrap();
    let again = check_run(&folder.path, &Options::default()).unwrap();
    let verdicts = |analysis: &Analysis| {
        let of = |check: &whitewater_history::analysis::CheckResult| {
            (check.name.clone(), check.state, check.findings.len())
        };
        analysis.checks.iter().map(of).collect::<Vec<_>>()
    };
    assert_eq!(analysis.verdict, Verdict::Violation);
    assert_eq!(verdicts(&again), verdicts(&analysis));
    for file in
        ["report.html", "run.json", "plan.json", "trace/n1.jsonl.gz", "logs/n1.log", "summary.md"]
    {
        assert!(folder.join(file).is_file(), "{file}");
    }
}

/// Even if a Raft invariant leads the report, the anomaly that clients saw is saved as a separate
/// history. Checking that history must give the same finding as the report.
#[test]
fn the_saved_witness_gives_the_same_finding_as_the_report() {
    let runs = tempfile::tempdir().unwrap();
    let store = Store::new(runs.path().to_owned());
    for mutant in [Mutant::NoLogCheck, Mutant::QuorumOffByOne, Mutant::LeaderLocalRead] {
        let is_reported = |seed: u64| {
            let plan =
                Batch::for_tests(Some(mutant.into()), "register", 30_000).plan(seed).unwrap();
            let run = simulate(&plan, Some(mutant.into()));
            let origin = Origin { command: "whitewater sim".into(), mutant: None };
            let folder = save(&store, &plan, &run, &origin).unwrap();
            let analysis = check_run(&folder.path, &Options::default()).unwrap();
            let witness = folder.join("witness/history.jsonl");
            let seen = ranking::seen_by_clients(&analysis);
            let Some((_, seen)) = seen.filter(|(_, finding)| finding.witness.is_some()) else {
                assert!(!witness.exists(), "{mutant}, seed {seed}");
                return false;
            };
            let (alone, _) = check_history(&witness, &Options::default()).unwrap();
            let (_, result) = ranking::leading(&alone).unwrap();
            let sentences = |finding: &Finding| {
                [&finding.anomaly, &finding.headline, &finding.explanation].map(Clone::clone)
            };
            assert_eq!(sentences(result), sentences(seen), "{mutant}, seed {seed}");
            let page = std::fs::read_to_string(folder.join("report.html")).unwrap();
            assert!(page.contains(r#"<svg id="clients-picture""#), "{mutant}, seed {seed}");
            true
        };
        assert!((1..=12).any(is_reported), "{mutant}: clients saw no anomaly in seeds 1 to 12");
    }
}

/// Finds `Debug` output, such as `Some(3)` or `Kill { after_ns: 5 }`, in text meant for users.
fn debug_text(text: &str) -> Option<&str> {
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let found = ["Some(", " { "].into_iter().flat_map(|sign| text.match_indices(sign));
    found.map(|(at, sign)| (text[..at].trim_end_matches(is_name).len(), at + sign.len())).find_map(
        |(from, to)| {
            let name = &text[from..to];
            name.starts_with(|c: char| c.is_ascii_uppercase()).then_some(name)
        },
    )
}

/// Removes the styles and scripts from a page.
fn visible_text(page: &str) -> String {
    let mut text = page.to_owned();
    for element in ["style", "script"] {
        while let Some(from) = text.find(&format!("<{element}")) {
            let end = format!("</{element}>");
            let to = text[from..].find(&end).map_or(text.len(), |at| from + at + end.len());
            text.replace_range(from..to, "");
        }
    }
    text
}

#[test]
fn reports_contain_no_debug_output_and_list_faults_in_time_order() {
    assert_eq!(debug_text("n1, Kill { after_ns: 5 }"), Some("Kill { "));
    assert_eq!(debug_text("(its term: Some(3))"), Some("Some("));
    assert_eq!(debug_text("a set { 1 } of some (three)"), None);
    let runs = tempfile::tempdir().unwrap();
    let store = Store::new(runs.path().to_owned());
    let plan = Batch::for_tests(None, "register", 20_000).plan(1).unwrap();
    let run = simulate(&plan, None);
    let origin = Origin { command: "whitewater sim".into(), mutant: None };
    let folder = save(&store, &plan, &run, &origin).unwrap();
    for name in ["report.html", "summary.md", "junit.xml", "faults.jsonl", "logs/n1.log"] {
        let text = std::fs::read_to_string(folder.join(name)).unwrap();
        assert_eq!(debug_text(&visible_text(&text)), None, "{name}");
    }
    let recording = Recording::read(&folder.path).unwrap();
    let begins: Vec<u64> =
        recording.faults.iter().filter_map(|fault| fault.started_at_ns).collect();
    assert!(begins.is_sorted(), "{begins:?}");
}
