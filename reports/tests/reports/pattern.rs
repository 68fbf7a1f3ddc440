//! What a report says about many stale reads, and about the clients' errors.

use std::io::Write;

use serde_json::json;

use crate::sample::Shape;
use crate::{OPERATIONS, Reported};

/// Appends an operation on the key `x` that takes a millisecond.
fn append(run: &Reported, at_ms: u64, (node, f, value): (&str, &str, u64), error: Option<&str>) {
    let mut file =
        std::fs::File::options().append(true).open(run.folder.join("history.jsonl")).unwrap();
    for (kind, at_ms, error) in
        [("invoke", at_ms, None), (error.map_or("ok", |_| "fail"), at_ms + 1, error)]
    {
        let time_ns = run.record.origin_ns + at_ms * 1_000_000;
        let event = json!({ "process": 999, "type": kind, "f": f, "key": "x", "value": value, "node": node, "time_ns": time_ns, "error": error });
        writeln!(file, "{event}").unwrap();
    }
}

#[test]
fn stale_reads_of_one_node_are_one_pattern_that_starts_at_its_fault() {
    let run = Reported::new(Shape::StaleRead, OPERATIONS);
    append(&run, 30_000, ("n3", "write", 1), None);
    append(&run, 36_500, ("n1", "write", 2), None);
    for at_ms in (37_110..42_000).step_by(100) {
        append(&run, at_ms, ("n3", "read", 1), None);
        append(&run, at_ms + 5, ("n2", "read", 2), None);
    }
    run.report();
    let html = run.read("report.html");
    for text in [
        "stale reads of 1 key, all from n3, at 37.1–41.9 s.",
        "The first from n3 came 11 ms after the end of fault 5 (SIGSTOP leader, n3).",
        "n1 had replaced n3 as leader at 36.0 s.",
    ] {
        assert!(
            html.contains(text) && run.read("summary.md").contains(text),
            "{text}: {}",
            run.read("summary.md")
        );
    }
    assert!(html.contains("<h2>The log of n3"));
}

#[test]
fn client_errors_stand_beside_an_undecided_verdict_as_text() {
    let run = Reported::new(Shape::Undecided, OPERATIONS);
    (0..100).for_each(|at| append(&run, 10_000 + 50 * at, ("n2", "read", 0), Some("<b>sealed")));
    (0..200).for_each(|at| {
        append(&run, 20_000 + 5 * at, ("n1", "read", 0), Some("the key holds another value"))
    });
    run.report();
    let html = run.read("report.html");
    let (first_screen, rest) = html.split_once("<aside").unwrap();
    assert!(
        first_screen.contains("100 from n2 for key x, 10.0–15.0 s: <code>&lt;b&gt;sealed</code>")
    );
    assert!(!first_screen.contains("holds another value") && rest.contains("holds another value"));
}

#[test]
fn a_key_that_fails_at_the_end_is_traced_to_the_fault_of_its_first_failure() {
    let run = Reported::new(Shape::Undecided, OPERATIONS);
    std::fs::write(run.folder.join("history.jsonl"), "").unwrap();
    append(&run, 1_000, ("n2", "write", 1), Some("gone"));
    append(&run, 2_000, ("n2", "write", 2), None);
    for at_ms in [9_000, 50_000] {
        append(&run, at_ms, ("n2", "read", 0), Some("gone"));
    }
    run.report();
    let summary = run.read("summary.md");
    let hint = "No operation on x succeeded from 9.000 s on. Fault 1 (isolate leader, n1) began";
    assert!(summary.contains(hint), "{summary}");
}

#[test]
fn a_differing_key_is_traced_to_a_fault_of_the_odd_node() {
    let mut run = Reported::new(Shape::StaleRead, OPERATIONS);
    append(&run, 15_990, ("n1", "write", 1), None);
    for (node, is_blamed) in [("n4", true), ("n3", false)] {
        for finding in run.record.analysis.checks.iter_mut().flat_map(|it| &mut it.findings) {
            (finding.anomaly, finding.witness) = ("states-diverge".into(), None);
            (finding.key, finding.nodes) = (Some("x".into()), vec![node.into()]);
        }
        whitewater_reports::write_with(&run.folder, &run.record).unwrap();
        let summary = run.read("summary.md");
        assert!(summary.contains("Clients wrote x at 16.0 s."), "{summary}");
        assert_eq!(summary.contains("Fault 2 (kill -9 leader, restart, n4) began"), is_blamed);
    }
}
