//! Tests that every output explains an isolation anomaly in the same way.

use std::path::Path;

use serde_json::{Value, json};
use whitewater_checker::Options;
use whitewater_checker::run::ranking;
use whitewater_checker::store::run_folder::{
    EXPLANATION, HISTORY, JUNIT, PLAN, REPORT, SUMMARY, WITNESS,
};
use whitewater_history::{check_history, check_source, history};
use whitewater_reports::{Outputs, isolation_lines, write_history};

use crate::page::{assert_balanced, markup};
use crate::read;

/// A key that must never become markup.
const KEY: &str = "<img src=x>";

/// Writes a run folder with concurrent transactions, each with its outcome and its steps.
fn write_run(folder: &Path, level: &str, transactions: &[(&str, Value)]) {
    let mut lines = String::new();
    for is_end in [false, true] {
        for (process, (outcome, steps)) in (0u64..).zip(transactions) {
            let mut value = steps.clone();
            let reads = value.as_array_mut().unwrap().iter_mut().filter(|step| step[0] == "r");
            reads.filter(|_| !is_end).for_each(|step| step[2] = Value::Null);
            let (kind, at_ms) =
                if is_end { (*outcome, 10 + process) } else { ("invoke", 1 + process) };
            let event = json!({
                "process": process, "type": kind, "f": "txn", "value": value, "node": "n1",
                "time_ns": at_ms * 1_000_000
            });
            lines += &format!("{event}\n");
        }
    }
    std::fs::write(HISTORY.path(folder), lines).unwrap();
    let plan = json!({"workload": {"name": "txn", "consistency": level}});
    std::fs::write(folder.join(PLAN), plan.to_string()).unwrap();
    whitewater_reports::write_all(folder).unwrap();
}

/// Each transaction reads a key without the append of the next one.
fn write_skew(count: usize) -> Vec<(&'static str, Value)> {
    let key = |number: usize| format!("{KEY}{}", number % count);
    (0..count).map(|at| ("ok", json!([["r", key(at + 1), []], ["append", key(at), at]]))).collect()
}

fn aborted_read() -> Vec<(&'static str, Value)> {
    vec![
        ("fail", json!([["append", KEY, 1], ["append", "y", 2]])),
        ("ok", json!([["r", KEY, [1]], ["r", "z", []]])),
    ]
}

fn escaped(text: &str) -> String {
    let text = text.replace('<', "&lt;").replace('>', "&gt;");
    text.replace('\'', "&#39;").replace('"', "&quot;")
}

fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn all_outputs_and_the_witness_give_the_same_anomaly_and_reasons() {
    for (transactions, signature, edges) in [
        (write_skew(2), "isolation/G2-item", 2),
        (write_skew(5), "isolation/G2-item", 5),
        (aborted_read(), "isolation/G1a", 1),
    ] {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path();
        write_run(folder, "serializable", &transactions);
        let record = whitewater_reports::record(folder).unwrap();
        assert_eq!(record.signature.as_deref(), Some(signature));
        let (_, finding) = ranking::leading(&record.analysis).unwrap();
        let [html, junit, text, summary] =
            [REPORT, JUNIT, EXPLANATION, SUMMARY].map(|name| read(&folder.join(name)));
        assert_balanced(&html);
        let cycle = finding.cycle().unwrap();
        assert_eq!(cycle.edges.len(), edges);
        for reason in cycle.edges.iter().map(|edge| &edge.reason) {
            assert!(html.contains(&escaped(reason)), "{reason}");
            if cycle.is_closed() {
                assert!(
                    junit.contains(&escaped(reason)) && one_line(&text).contains(reason),
                    "{reason}"
                );
            }
        }
        assert!(junit.contains(&escaped(&finding.explanation)));
        assert!(one_line(&text).contains(&finding.explanation));
        assert!(isolation_lines(finding).iter().all(|line| summary.contains(line)));
        for output in [&markup(&html), &junit, &text, &summary] {
            assert!(!output.contains("cycle: {"), "{output}");
        }
        assert!(!html.contains(KEY) && !junit.contains(KEY));
        assert!(html.contains("check --consistency serializable "), "{summary}");
        let (alone, _) = check_history(&WITNESS.path(folder), &Options::default()).unwrap();
        assert_eq!(ranking::signature(&alone).as_deref(), Some(signature));
    }
}

#[test]
fn the_plan_sets_the_level_and_the_table_shows_every_level() {
    let root = tempfile::tempdir().unwrap();
    write_run(root.path(), "snapshot-isolation", &write_skew(2));
    let record = whitewater_reports::record(root.path()).unwrap();
    assert_eq!(record.analysis.broken(), [""; 0], "snapshot isolation allows write skew");
    let html = read(&root.path().join(REPORT));
    let cell = |level: &str| {
        let cell = html.split("<td").find(|it| it.contains(&format!(" title=\"{level}\"")));
        cell.unwrap().split("</td>").next().unwrap().to_owned()
    };
    for level in whitewater_history::txn::Level::ALL {
        let is_violated =
            level.name().ends_with("serializable") || level.name() == "repeatable-read";
        let cell = cell(level.name());
        assert!(cell.contains(if is_violated { "violated" } else { "holds" }), "{cell}");
        assert_eq!(cell.contains("required"), level.name() == "snapshot-isolation");
    }
}

#[test]
fn a_history_alone_gets_the_cycle_and_no_verdicts_for_keys() {
    let root = tempfile::tempdir().unwrap();
    write_run(root.path(), "serializable", &write_skew(2));
    let (options, page) = (Options::default(), root.path().join("alone.html"));
    let source = history::read(&HISTORY.path(root.path()), &options).unwrap();
    let (analysis, _) = check_source("h", &source, &options).unwrap();
    let outputs = Outputs { page: Some(&page), junit: None };
    write_history(&source.history, &analysis, ("h", "whitewater check h"), outputs).unwrap();
    let html = read(&page);
    assert_eq!(html.matches("<path class=\"arrow\"").count(), 2);
    assert!(html.contains("violated: strict-serializable · G2-item") && html.contains("2 txn"));
    assert!(html.contains("id=\"levels\"") && !html.contains("id=\"keys\""));

    let mut untimed = source.history;
    untimed.has_times = false;
    write_history(&untimed, &analysis, ("h", "whitewater check h"), outputs).unwrap();
    let has_axis = |html: &str| {
        let picture = html.split("id=\"witness-picture\"").nth(1).unwrap();
        picture.split("</svg>").next().unwrap().contains("class=\"axis\"")
    };
    assert!(has_axis(&html) && !has_axis(&read(&page)), "positions are not seconds");
}
