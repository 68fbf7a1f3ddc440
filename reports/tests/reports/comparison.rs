//! Tests of the comparison page and its terminal output.

use whitewater_checker::Verdict;
use whitewater_checker::store::comparison::evaluate;
use whitewater_checker::store::run_folder::Environment;
use whitewater_checker::store::run_folder::comparison::{
    ComparedBuild, ComparedRun, ComparisonRecord, Measure, Measured, Side, page,
};
use whitewater_reports::{TerminalStyle, comparison_line, comparison_text, write_comparison};

use crate::page::assert_balanced;
use crate::read;

/// Eight pairs of runs in which B's latency is A's times `factor`.
pub(crate) fn record(factor: f64) -> ComparisonRecord {
    let run = |pair: u32, side| {
        let factor = if side == Side::B { factor } else { 1.0 };
        let wave = 1.0 + f64::from(pair % 3) / 100.0;
        ComparedRun {
            pair,
            side,
            again: false,
            run: Some(format!("2026-12-18T00-00-0{pair}Z-{side}")),
            verdict: Some(Verdict::Pass),
            signature: None,
            failed: None,
            measured: Measured {
                latency_p50_ms: Some(4.0 * factor * wave),
                failovers_ms: vec![300.0, 420.0 * wave],
                ..Measured::default()
            },
            environment: Environment::default(),
        }
    };
    let build = |name: &str| ComparedBuild { name: name.into(), ..ComparedBuild::default() };
    let mut record = ComparisonRecord {
        name: "old-new".into(),
        ended_at: Some("2026-12-18T00:10:00Z".into()),
        command: "whitewater compare --a=old --b=new".into(),
        a: build("old"),
        b: build("<b>new</b>"),
        pairs_wanted: 8,
        margin: 0.1,
        measures: Measure::ALL.to_vec(),
        runs: (1..=8).flat_map(|pair| [run(pair, Side::A), run(pair, Side::B)]).collect(),
        ..ComparisonRecord::default()
    };
    record.judgement = evaluate(&record);
    record
}

pub(crate) fn drawn(record: &ComparisonRecord) -> String {
    let runs = tempfile::tempdir().unwrap();
    record.write(runs.path()).unwrap();
    write_comparison(runs.path(), record).unwrap();
    let html = read(&page(runs.path(), &record.name));
    assert_balanced(&html);
    html
}

fn text(record: &ComparisonRecord) -> String {
    comparison_text(record, TerminalStyle { color: false, unicode: true, width: 100 })
}

#[test]
fn the_first_line_says_what_is_worse_and_by_how_much() {
    let record = record(1.25);
    let html = drawn(&record);
    assert!(html.contains("<h1>B is worse in p50 latency by +25 % (+25 to +25 %)</h1>"), "{html}");
    assert!(html.contains("✕ B IS WORSE") && html.contains("✕ worse"));
    assert!(html.contains("&lt;b&gt;new") && !html.contains("<b>new</b>"), "names are escaped");
    // The minimum, the first quartile and the median.
    let failovers = r#"<td class="num">300 ms</td>"#.repeat(3);
    let failovers = format!(r#"<th scope="row">A</th><td class="num">16</td>{failovers}"#);
    assert!(html.contains(&failovers), "failover times are listed: {html}");
    let text = text(&record);
    assert!(text.starts_with("B IS WORSE  A old · B <b>new</b>\n"), "{text}");
    assert!(text.contains("Not compared: throughput, p99 latency and availability"), "{text}");
}

#[test]
fn a_build_that_breaks_leads_with_that_and_links_to_its_report() {
    let mut record = record(1.0);
    assert!(text(&record).starts_with("SAME"), "{}", text(&record));
    record.runs[5].verdict = Some(Verdict::Violation);
    record.runs[5].signature = Some("linearizability/stale-read".into());
    record.judgement = evaluate(&record);
    let html = drawn(&record);
    assert!(html.contains("<h1>B has a violation in 1 of 8 runs, A in none of 8</h1>"), "{html}");
    assert!(html.contains("href=\"../../2026-12-18T00-00-03Z-B/report.html\""));
    assert!(html.contains("<code>linearizability/stale-read</code>"));
}

#[test]
fn a_run_whose_name_leads_elsewhere_is_no_link() {
    let mut record = record(1.0);
    record.runs[0].run = Some("../../etc".into());
    assert!(!drawn(&record).contains("etc/report.html"));
}

#[test]
fn a_progress_line_needs_both_runs_of_a_pair() {
    let mut record = record(1.0);
    assert!(
        comparison_line(&record).unwrap().starts_with("pair 8 of 8  A PASS 4.1 ms · B PASS 4.1 ms")
    );
    record.runs.pop();
    assert_eq!(comparison_line(&record), None);
}
