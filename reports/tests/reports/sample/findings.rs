//! The check results of the synthetic runs.

use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use whitewater_checker::Verdict;
use whitewater_history::analysis::{Analysis, CheckResult, CheckState, Finding, Witness};
use whitewater_history::event::{Event, EventType, Process};

use super::{Shape, at, event};

const CHECKS: [(&str, &str, &str); 8] = [
    ("linearizability", "linearizable", "120 keys, 103,610 operations, 0 undecided, 84 ms"),
    ("leader-per-term", "one leader per term", "6 terms with a leader, 5 traces, 2,840 polls"),
    ("vote-once", "one vote per term and node", "22 votes across 9 starts"),
    ("log-matching", "log matching", "58,377 entries on 5 nodes"),
    ("durability", "no acknowledged write lost", "every key read at the end"),
    ("processes", "no crash or panic", "9 exits, all expected"),
    ("recovery", "recovered in time", "first ok 8 ms after the last heal"),
    ("strength", "strong enough", "98,732 ok operations, kill, pause and partition effective"),
];

pub(crate) fn analysis(shape: Shape) -> Analysis {
    let mut checks: Vec<CheckResult> = CHECKS
        .iter()
        .map(|(name, title, summary)| CheckResult {
            name: (*name).to_owned(),
            title: (*title).to_owned(),
            summary: (*summary).to_owned(),
            state: CheckState::Holds,
            ..CheckResult::default()
        })
        .collect();
    let (check, verdict, finding) = match shape {
        Shape::Pass => return Analysis { verdict: Verdict::Pass, checks },
        Shape::StaleRead => ("linearizability", Verdict::Violation, stale_read()),
        Shape::LostWrite => ("linearizability", Verdict::Violation, lost_write()),
        Shape::TwoLeaders => ("leader-per-term", Verdict::Violation, two_leaders()),
        Shape::Panic => ("processes", Verdict::Violation, panic()),
        Shape::NoRecovery => ("recovery", Verdict::Violation, no_recovery()),
        Shape::Undecided => ("strength", Verdict::Undecided, too_weak()),
        Shape::Environment => ("strength", Verdict::Error, environment()),
        Shape::Interrupted => ("strength", Verdict::Undecided, interrupted()),
    };
    let failed = checks.iter_mut().find(|result| result.name == check).unwrap();
    failed.state = verdict.into();
    failed.findings.push(finding);
    Analysis { verdict, checks }
}

const WITNESS_TIMES: [(f64, f64); 4] =
    [(36.812, 36.841), (36.898, 37.030), (37.055, 37.069), (37.238, 37.242)];

/// Deserializes a value the way a stored record is read.
fn read<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

/// A witness with its own client processes, so that it does not overlap the generated clients.
pub(crate) fn witness() -> Witness {
    let rows = [
        ("A", 59, "read → 37", "n1", 8),
        ("B", 52, "write 41", "n1", 8),
        ("C", 59, "read → 41", "n1", 8),
        ("D", 56, "read → 37", "n3", 7),
    ];
    let operation = |((label, process, text, node, term), (from, to)): (Row, (f64, f64))| {
        json!({
            "label": label, "process": process, "f": text.split(' ').next(), "text": text, "node": node, "term": term,
            "invoked_at_ns": at(from), "completed_at_ns": at(to), "outcome": "ok",
            "essential": label != "C", "is_needed": label != "C",
        })
    };
    let late = "B ended 208 ms before D began: D may not move ahead of B";
    let other = "the key holds 41 there and D read 37";
    read(json!({
        "initial": "37",
        "operations": rows.into_iter().zip(WITNESS_TIMES).map(operation).collect::<Vec<_>>(),
        "order": [{"label": "A", "state": "37"}, {"label": "B", "state": "41"}, {"label": "C", "state": "41"}],
        "blocked": "D",
        "slots": [
            {"place": "before A", "state": "37", "reason": late},
            {"place": "between A and B", "state": "37", "reason": late},
            {"place": "between B and C", "state": "41", "reason": other},
            {"place": "after C", "state": "41", "reason": other},
        ],
        "gap": {"before": "B", "after": "D", "gap_ns": 208_000_000},
        "weaker": "sequential consistency: an order that keeps each client's own order",
    }))
}

/// Label, process, text, node, term.
type Row = (&'static str, u64, &'static str, &'static str, u64);

/// The witness's operations as history events.
pub(crate) fn witness_events() -> Vec<Event> {
    let rows: [(u64, &str, Value, Value, &str); 4] = [
        (59, "read", Value::Null, json!(37), "n1"),
        (52, "write", json!(41), json!(41), "n1"),
        (59, "read", Value::Null, json!(41), "n1"),
        (56, "read", Value::Null, json!(37), "n3"),
    ];
    rows.into_iter()
        .zip(WITNESS_TIMES)
        .flat_map(|((process, f, argument, got, node), (from, to))| {
            let who = Process::Client(process);
            let mut begin = event(who, EventType::Invoke, f, argument, at(from));
            let mut end = event(who, EventType::Ok, f, got, at(to));
            for event in [&mut begin, &mut end] {
                event.key = Some("k17".to_owned());
                event.node = Some(node.to_owned());
            }
            [begin, end]
        })
        .collect()
}

/// A finding on one key, with its witness.
fn with_witness(words: [&str; 3], key: &str, at_s: f64, witness: Witness) -> Finding {
    let finding = finding_of(words, Some(at_s), &["n3"], &[]);
    Finding { key: Some(key.to_owned()), witness: Some(witness), ..finding }
}

fn stale_read() -> Finding {
    let words = [
        "stale-read",
        "A client read a value that had already been overwritten",
        "Client 52's write of 41 was acknowledged at 37.030 s. 208 ms later client 56 began a read of the same key and got \
         37, the value before that write. No order of these operations that respects real time explains the 37.",
    ];
    with_witness(words, "k17", WITNESS_TIMES[3].1, witness())
}

/// A witness that is hard to draw. It spans a long time and has colliding labels, every outcome, an
/// operation that never completes and an overlong value.
fn lost_write() -> Finding {
    const LONG: &str = "cas 14 → 15-and-much-more-than-fits-anywhere-on-a-line rejected, saw 12";
    let rows = [
        ("A", 4, "write 12", "n2", 20.1, Some(20.13)),
        ("B", 3, "cas 12 → 13", "n4", 21.0, None),
        ("C", 7, "read → 12", "n3", 24.2, Some(24.21)),
        ("D", 4, "write 14", "n3", 30.0, Some(30.4)),
        ("E", 1, LONG, "n1", 44.9, Some(45.95)),
        ("F", 4, "read → 12", "n3", 53.2, Some(53.21)),
        ("G", 4, "read → 12", "n3", 53.25, Some(53.26)),
    ];
    let operations = rows.map(|(label, process, text, node, from, to)| {
        let is_proof = ["A", "D", "F"].contains(&label);
        let outcome = match (to, text) {
            (None, _) => "info",
            (_, LONG) => "fail",
            _ => "ok",
        };
        json!({
            "label": label, "process": process, "f": text.split(' ').next(), "text": text, "node": node,
            "invoked_at_ns": at(from), "completed_at_ns": to.map(at), "outcome": outcome,
            "essential": is_proof, "is_needed": is_proof,
        })
    });
    let witness = json!({
        "initial": "absent", "operations": operations, "blocked": "F", "slots": [],
        "order": [{"label": "A", "state": "12"}, {"label": "D", "state": "14"}],
        "gap": {"before": "D", "after": "F", "gap_ns": 22_800_000_000_u64},
    });
    let words = [
        "lost-write",
        "An acknowledged write was lost",
        "Client 4's write of 14 was acknowledged at 30.400 s. 22.800 s later client 4 read 12, the value before it, and \
         nothing wrote 12 again.",
    ];
    with_witness(words, "k44", 53.21, read(witness))
}

/// A finding without a witness. `words` holds its anomaly class, headline and explanation.
fn finding_of(words: [&str; 3], at_s: Option<f64>, nodes: &[&str], evidence: &[&str]) -> Finding {
    let [anomaly, headline, explanation] = words.map(str::to_owned);
    let [nodes, evidence] =
        [nodes, evidence].map(|texts| texts.iter().map(|text| (*text).to_owned()).collect());
    let at_ns = at_s.map(at);
    Finding { anomaly, headline, explanation, at_ns, nodes, evidence, ..Finding::default() }
}

fn two_leaders() -> Finding {
    let words = [
        "two-leaders",
        "Two nodes led the same term",
        "n1 won term 8 with the votes of n1, n2 and n3; 80 ms later n5 won term 8 with the votes of n5, n4 and n2. A \
         term has at most one leader.",
    ];
    let evidence = [
        r#"trace/n1.jsonl:412 {"node":1,"boot":1,"seq":412,"time_ns":5036000000000,"term":8,"role":"leader","event":"leader","votes":[1,2,3]}"#,
        r#"trace/n5.jsonl:398 {"node":5,"boot":1,"seq":398,"time_ns":5036080000000,"term":8,"role":"leader","event":"leader","votes":[5,4,2]}"#,
    ];
    finding_of(words, Some(36.08), &["n1", "n5"], &evidence)
}

fn panic() -> Finding {
    let words = [
        "panic",
        "A server exited unexpectedly",
        "n2 ended with signal 6 at 39.412 s, although the run had not stopped it. Its log ends \
         with a panic.",
    ];
    let evidence = [
        "thread 'node' panicked at server/src/storage/wal.rs:214:9:",
        "truncate below the commit index: 57 < 61",
    ];
    finding_of(words, Some(39.412), &["n2"], &evidence)
}

fn no_recovery() -> Finding {
    let words = [
        "no-recovery",
        "The cluster did not serve clients again after the last fault",
        "All faults were healed at 50.000 s. No operation succeeded within the deadline of 10 s.",
    ];
    finding_of(words, Some(50.0), &[], &[])
}

fn too_weak() -> Finding {
    let words = [
        "too-weak",
        "The run did too little for a meaningful pass",
        "No pause fault had an observed effect, and only 212 of 500 ok operations fell into the fault phase.",
    ];
    finding_of(words, None, &[], &[])
}

fn environment() -> Finding {
    let words = [
        "cluster-never-healthy",
        "The cluster was never healthy",
        "n2 could not bind 127.44.1.2:7101: address in use. Nothing was tested.",
    ];
    finding_of(words, None, &["n2"], &[])
}

fn interrupted() -> Finding {
    let words = [
        "interrupted",
        "The run was interrupted",
        "SIGINT arrived at 31.2 s. The data recorded until then contains no violation.",
    ];
    finding_of(words, None, &[], &[])
}
