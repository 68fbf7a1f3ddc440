//! Snapshot tests of summary.md, junit.xml, explain.txt and the terminal verdict for every kind of
//! run.
//!
//! Update the snapshots with `INSTA_UPDATE=always cargo test -p whitewater-reports`, and review the
//! diff.

use whitewater_checker::recording::fault::{FaultRecord, FaultStatus};
use whitewater_checker::store::statistics::{FaultStatistics, Statistics};
use whitewater_reports::{TerminalStyle, terminal};

use crate::sample::{SHAPES, Shape};
use crate::{OPERATIONS, Reported};

const PLAIN: TerminalStyle = TerminalStyle { color: false, unicode: true, width: 100 };

fn terminal_text(reported: &Reported, style: TerminalStyle) -> String {
    let statistics = Statistics::of_run(&reported.folder).unwrap();
    terminal(&reported.record, &statistics, style)
}

/// Replaces the random name of the temporary folder.
fn steady(reported: &Reported, text: &str) -> String {
    text.replace(&reported.root.path().display().to_string(), "runs")
}

#[test]
fn texts_of_every_shape() {
    for (shape, name) in SHAPES {
        let reported = Reported::new(shape, OPERATIONS);
        let text = [
            terminal_text(&reported, PLAIN),
            reported.read("summary.md"),
            reported.read("junit.xml"),
        ]
        .join("\n=================\n");
        insta::assert_snapshot!(name, steady(&reported, &text));
    }
}

#[test]
fn a_run_prints_at_most_15_lines_besides_its_evidence() {
    for (shape, name) in SHAPES {
        let Reported { folder, record, root: _root, .. } = Reported::new(shape, OPERATIONS);
        let statistics = Statistics::of_run(&folder).unwrap();
        let text = whitewater_reports::internal::brief((&folder, &record, &statistics), &[], PLAIN);
        // Empty lines set the evidence off.
        let parts = Vec::from_iter(text.split("\n\n").map(|it| it.lines().count()));
        let count = parts[0] + parts[1..].last().unwrap_or(&0);
        assert!(count <= 15 && text.trim_end().ends_with("report.html"), "{name}: {text}");
        let whole = terminal(&record, &statistics, PLAIN);
        assert_eq!(text.lines().next(), whole.lines().next(), "{name}");
    }
}

#[test]
fn a_pass_lists_the_untested_fault_families() {
    let mut record = Reported::new(Shape::Pass, OPERATIONS).record;
    record.settings.families = ["kill", "link", "membership", "transfer"].map(Into::into).to_vec();
    record.settings.families_left_out = [
        ("loss", "`etcd` speaks over TCP"),
        ("membership", "the plan has none"),
        ("swap", "`etcd` speaks over TCP"),
    ]
    .map(|(name, why)| (name.into(), why.into()))
    .into();
    let fault = |kind: &str, effective| {
        let record = FaultRecord { kind: kind.into(), effective, ..FaultRecord::default() };
        FaultStatistics { record, ..FaultStatistics::default() }
    };
    let untested = |faults| {
        let statistics = Statistics { faults, ..Statistics::default() };
        let text = terminal(&record, &statistics, TerminalStyle { width: 110, ..PLAIN });
        let lines: Vec<&str> = text.lines().skip_while(|it| !it.contains("not tested")).collect();
        lines.join("").replace("  ", " ")
    };
    assert_eq!(
        untested(vec![fault("kill", true), fault("link", false), fault("link", false)]),
        " faults not tested: link (none of its faults had an effect); membership (the plan has \
         none); transfer (the run ended before one was scheduled); loss, swap (`etcd` speaks over \
         TCP)"
    );
    assert!(!untested(vec![fault("link", true)]).contains("link"));
}

#[test]
fn the_summary_line_lists_the_fault_families_that_were_injected() {
    let record = Reported::new(Shape::Pass, OPERATIONS).record;
    assert_eq!(record.settings.faults, ["kill", "pause", "partition"]);
    let fault = |kind: &str| {
        let status = match kind {
            "pause" | "membership" => FaultStatus::Skipped { reason: "no leader".into() },
            _ => FaultStatus::Installed,
        };
        let record = FaultRecord {
            kind: kind.into(),
            effective: status == FaultStatus::Installed && kind != "transfer",
            status,
            ..FaultRecord::default()
        };
        FaultStatistics { record, ..FaultStatistics::default() }
    };
    let kinds = ["link", "partition", "membership", "disk", "kill", "pause", "link", "transfer"];
    let statistics = Statistics { faults: kinds.map(fault).into(), ..Statistics::default() };
    let text = terminal(&record, &statistics, PLAIN);
    assert!(text.starts_with("PASS  register · kill, partition, link, disk "), "{text}");
}

#[test]
fn explanation_of_a_stale_read() {
    let reported = Reported::new(Shape::StaleRead, OPERATIONS);
    let text = reported.read("witness/explain.txt");
    insta::assert_snapshot!("explain", steady(&reported, &text));
}

#[test]
fn ascii_terminals_get_ascii() {
    let reported = Reported::new(Shape::StaleRead, OPERATIONS);
    let text = terminal_text(&reported, TerminalStyle { unicode: false, width: 80, ..PLAIN });
    assert!(text.is_ascii(), "{text}");
    assert!(text.lines().all(|line| line.len() <= 80 || line.starts_with("  again")), "{text}");
    insta::assert_snapshot!("ascii", text);
}

#[test]
fn colour_is_added_and_nothing_else() {
    let reported = Reported::new(Shape::StaleRead, OPERATIONS);
    let coloured = terminal_text(&reported, TerminalStyle { color: true, ..PLAIN });
    let mut plain = String::new();
    let mut parts = coloured.split('\u{1b}');
    plain.push_str(parts.next().unwrap_or_default());
    for part in parts {
        plain.push_str(part.split_once('m').unwrap().1);
    }
    assert_ne!(coloured, plain);
    assert_eq!(plain, terminal_text(&reported, PLAIN));
}

#[test]
fn a_pass_leaves_no_explanation() {
    let reported = Reported::new(Shape::Pass, OPERATIONS);
    assert!(!reported.folder.join("witness/explain.txt").exists());
}

/// The start and end columns of each bar in the picture's client rows.
fn bars(text: &str) -> Vec<(usize, usize)> {
    let mut found = Vec::new();
    for line in text.lines() {
        let line: Vec<char> = line.chars().collect();
        if line.get(2) != Some(&'c') || !line.get(3).is_some_and(char::is_ascii_digit) {
            continue;
        }
        let mut open = None;
        for (at, c) in line.iter().enumerate() {
            match c {
                '[' => open = Some(at),
                ']' => found.extend(open.take().map(|from| (from, at))),
                _ => {}
            }
        }
    }
    found.sort_unstable();
    found
}

#[test]
fn sequential_operations_are_drawn_in_order() {
    let reported = Reported::new(Shape::StaleRead, OPERATIONS);
    for width in [40, 60, 80, 100, 200] {
        let text = terminal_text(&reported, TerminalStyle { width, ..PLAIN });
        // The four operations are sequential, and the last two take only 14 ms and 4 ms.
        let bars = bars(&text);
        assert_eq!(bars.len(), 4, "{text}");
        assert!(bars.windows(2).all(|pair| pair[0].1 < pair[1].0), "{text}");
    }
}

#[test]
fn no_line_is_wider_than_the_terminal() {
    for (shape, name) in SHAPES {
        let reported = Reported::new(shape, OPERATIONS);
        for width in [40, 60, 80, 100, 200] {
            for unicode in [true, false] {
                let text = terminal_text(&reported, TerminalStyle { unicode, width, ..PLAIN });
                for line in text.lines() {
                    let length = line.chars().count();
                    assert!(length <= width, "{name} at {width}: {length} columns: {line}");
                }
                assert!(unicode || text.is_ascii(), "{name}: {text}");
            }
        }
    }
}
