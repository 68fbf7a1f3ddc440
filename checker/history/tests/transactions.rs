//! Histories of transactions through the public API: anomalies, formats, bad input and limits.

use std::io::Cursor;
use std::time::Duration;

use serde_json::{Value, json};
use whitewater_history::analysis::{Analysis, CheckState};
use whitewater_history::history::{self, OperationKind, Source, export};
use whitewater_history::linear::operation_words;
use whitewater_history::txn::{EdgeKind, Level};
use whitewater_history::{CheckError, Options, Verdict, check_source_at};

use crate::check_text;

/// Events for sequential transactions such as `0 a x 1, r y [2]; 1 info w z 3`. The first word is
/// the process, `a` is an append, and the outcome is `ok` unless it is given.
pub(crate) fn events(script: &str) -> Vec<Value> {
    let mut events = Vec::new();
    for text in script.split("; ") {
        let (process, rest) = text.split_once(' ').expect("a process");
        let given = rest.split_once(' ').filter(|(word, _)| ["fail", "info"].contains(word));
        let (outcome, steps) = given.unwrap_or(("ok", rest));
        for kind in ["invoke", outcome] {
            let step = |step: &str| {
                let words: Vec<&str> = step.split(' ').collect();
                let value = if words[0] == "r" && kind != "ok" { "null" } else { words[2] };
                let value: Value = serde_json::from_str(value).expect("JSON");
                json!([if words[0] == "a" { "append" } else { words[0] }, words[1], value])
            };
            let value: Value = steps.split(", ").map(step).collect();
            let (process, time) =
                (process.parse::<u64>().expect("a number"), events.len() * 1_000_000);
            events.push(json!({"process": process, "type": kind, "f": "txn", "value": value, "time_ns": time}));
        }
    }
    events
}

pub(crate) fn lines(script: &str) -> String {
    events(script).iter().map(|event| format!("{event}\n")).collect()
}

fn read(text: &str) -> Result<Source, CheckError> {
    history::read_from("file", Box::new(Cursor::new(text.to_owned())), &Options::default())
}

fn check_with(text: &str, level: Level, options: &Options) -> Result<Analysis, CheckError> {
    check_source_at("file", &read(text)?, level, options).map(|(analysis, _)| analysis)
}

fn check(text: &str, level: Level) -> Analysis {
    check_with(text, level, &Options::default()).expect("a valid history")
}

fn refusal(text: &str) -> String {
    check_with(text, Level::default(), &Options::default()).expect_err(text).to_string()
}

const WRITE_SKEW: &str = "0 r x [], a y 1; 1 r y [], a x 1";

#[test]
fn each_anomaly_has_its_name_and_its_weakest_level() {
    let (uncommitted, committed, snapshot) =
        ("read-uncommitted", "read-committed", "snapshot-isolation");
    for (name, level, script) in [
        ("garbage-read", uncommitted, "0 a x 1, a y 1; 1 r x [1,7]"),
        ("garbage-read", uncommitted, r#"0 a x 1, a y 1; 1 r x "1,""#),
        ("duplicate-elements", uncommitted, "0 a x 1, a y 1; 1 r x [1,1]"),
        ("future-read", uncommitted, "0 r x [1], a x 1"),
        ("internal", uncommitted, "0 a x 1, r x []"),
        ("incompatible-order", uncommitted, "0 a x 1; 0 a x 2; 1 r x [1], r x [2]"),
        ("incompatible-order", uncommitted, "0 a x 1, a x 2; 1 r x [2,1]"),
        ("G0", uncommitted, "0 a x 1, a y 1; 1 a x 2, a y 2; 2 r x [1,2], r y [2,1]"),
        ("G0-process", "strong-session-read-uncommitted", "0 a x 1; 0 a x 2; 1 r x [2,1], r y []"),
        ("G0-realtime", "strong-read-uncommitted", "0 a x 1; 1 a x 2; 2 r x [2,1], r y []"),
        ("G1a", committed, "0 fail a x 1, a y 1; 1 r x [1]"),
        ("G1b", committed, "0 w x 1, w x 2; 1 r x 1"),
        ("G1c", committed, "0 w x 1, r y 1; 1 w y 1, r x 1"),
        ("internal", snapshot, "0 w x 1; 1 r x null, r x 1"),
        ("lost-update", snapshot, "0 r x [], a x 1; 1 r x [], a x 2"),
        ("G-single", snapshot, "0 a x 1, a y 1; 1 r x [1], r y []"),
        ("G-single", snapshot, "0 info a x 1, a y 1; 1 r x [1], r y []"),
        ("G-single", snapshot, "0 w x 1, w y 1; 1 w x 2, w y 2; 2 r x 1, r y 2"),
        ("G-single-process", "strong-session-snapshot-isolation", "0 a x 1, a y 1; 0 r x []"),
        ("G-single-realtime", "strong-snapshot-isolation", "0 w x 1; 1 w x 2; 2 r x 1, r y null"),
        ("G-nonadjacent", snapshot, "0 a x 1; 1 a y 1; 2 r x [1], r y []; 3 r x [], r y [1]"),
        ("G2-item", "repeatable-read", WRITE_SKEW),
    ] {
        let level: Level = level.parse().unwrap();
        let analysis = check(&lines(script), level);
        assert_eq!(analysis.verdict, Verdict::Violation, "{script}");
        let finding = &analysis.checks[0].findings[0];
        assert_eq!(finding.anomaly, name, "{script}");
        assert_eq!(finding.cycle().unwrap().violates[0], level, "{script}");
        for &weaker in Level::ALL.iter().filter(|&&it| it != level && level.implies(it)) {
            assert_eq!(check(&lines(script), weaker).verdict, Verdict::Pass, "{script}: {weaker}");
        }
    }
}

#[test]
fn a_cycle_has_a_reason_on_each_edge_and_survives_json() {
    let script = "0 a x 1; 1 a x 2, a y 5; 2 r x [1,2]; 3 a z 1; 4 r y []";
    let analysis = check(&lines(script), Level::default());
    let cycle = analysis.checks[0].findings[0].cycle().unwrap();
    let edges: Vec<_> = cycle.edges.iter().map(|edge| (edge.kind, &*edge.reason)).collect();
    assert_eq!(
        edges,
        [
            (EdgeKind::RealTime, "T1 completed 5.0 ms before T2 began"),
            (EdgeKind::ReadWrite, "T2 read y without T1's append of 5"),
        ]
    );
    assert_eq!((cycle.edges[1].from_step, cycle.edges[1].to_step), (Some(0), Some(1)));
    assert_eq!(cycle.transactions.iter().map(|it| it.line).collect::<Vec<_>>(), [3, 9]);
    let json = json!(analysis);
    let stored = &json["checks"][0];
    assert_eq!(stored["findings"][0]["cycle"]["edges"][1]["kind"], "rw");
    assert_eq!(stored["findings"][0]["evidence"], json!([]));
    assert_eq!(
        stored["levels"]["violated"],
        json!(["strong-snapshot-isolation", "strict-serializable"])
    );
    assert_eq!(serde_json::from_value::<Analysis>(json).unwrap(), analysis);
}

#[test]
fn every_format_and_the_export_give_the_same_result() {
    let script = r#"0 a x -1, w z [1,"a"]; 1 info a x "b]"; 1 fail a y 9; 2 r x [-1,"b]"], r z [1,"a"]; 3 r x [-1], a y 1"#;
    let events = events(script);
    let edn = |value: &Value| value.to_string().replace("null", "nil").replace("[\"r\"", "[:r");
    let each = |line: &dyn Fn(&Value) -> String| events.iter().map(line).collect::<String>();
    let word = |value: &Value| value.as_str().unwrap().to_owned();
    let mut exported = Vec::new();
    export::edn(&read(&lines(script)).unwrap().history, &mut exported).unwrap();
    let texts = [
        lines(script),
        lines(script).replace(r#""f":"txn","#, ""),
        lines(script).replace(",", ", ").replace("\"x\"", "\"\\u0078\""),
        serde_json::to_string_pretty(&events).unwrap(),
        each(&|it| {
            let (process, kind, value) = (&it["process"], word(&it["type"]), edn(&it["value"]));
            format!("{{:process {process} :type :{kind} :f :txn :value {value}}}\n")
        }),
        each(&|it| {
            format!("{} :{} :txn {}\n", it["process"], word(&it["type"]), edn(&it["value"]))
        }),
        String::from_utf8(exported).unwrap(),
    ];
    for text in texts {
        let (analysis, report) = check_text(&text, &Options::default()).unwrap();
        assert_eq!((report.operations, &*report.model), (5, "list-append,rw-register"), "{text}");
        let levels = analysis.checks[0].levels().unwrap();
        assert_eq!(levels.weakest_violated(), [Level::StrongSnapshotIsolation], "{text}");
        assert_eq!(levels.undecided, [], "{text}");
    }
}

#[test]
fn bad_input_is_an_error_with_its_line() {
    let good = lines("0 a x 1, r y []");
    let with =
        |old: &str, new: &str| good.clone() + &good.replacen(old, new, 1).replace(",1]", ",2]");
    for (text, expected) in [
        (lines("0 a x 1, r y []; 1 info a x 1"), "file:3: 1 is appended to key \"x\" twice"),
        (lines("0 w x 1, w x 1"), "file:1: 1 is written to key \"x\" twice"),
        (lines("0 a x 1, w x 2"), "file:1: key \"x\" has both appends and writes"),
        (lines("0 w x null, r x null"), "file:1: null is written to key \"x\""),
        (lines("0 r x [], a x null"), "null is not an element"),
        (with(r#"["r","y",null]"#, r#"["w","y"]"#), r#"["w","y"] is not a valid txn step"#),
        (with(r#""r""#, r#""scan""#), r#"["scan","y",null] is not a valid txn step"#),
        (with(r#""y""#, "null"), "its key is null"),
        (with(r#""y""#, r#""z""#), "file:4:1: process 0 completes another operation than the txn"),
        (with(r#"[["append","x",1],["r","y",null]]"#, "7"), "invalid txn 7"),
        (with(r#""process":0"#, r#""process":"ann""#), "process must be a whole number"),
        (
            good.clone() + r#"{"process":1,"type":"invoke","f":"add","key":"x","value":1}"#,
            "but not add",
        ),
    ] {
        let message = refusal(&text);
        assert!(message.contains(expected), "{message}\n{text}");
    }
    // A value may be used again after a definite failure.
    let retried = lines("0 fail a x 1, r y []; 0 a x 1; 1 r x [1]");
    assert_eq!(check(&retried, Level::default()).verdict, Verdict::Pass);
}

#[test]
fn a_transaction_with_over_a_million_steps_is_refused() {
    let steps = r#"["r",1,0],"#.repeat(1_000_000);
    let text = format!(r#"{{"process":0,"type":"invoke","f":"txn","value":[{steps}["r",1,0]]}}"#);
    assert!(refusal(&text).contains("more than 1,000,000 steps"));
}

#[test]
fn a_text_of_unfinished_steps_is_refused() {
    assert!(refusal(&"[:".repeat(1_000_000)).starts_with("file:1:"));
}

#[test]
fn reading_stops_at_the_limits_in_every_format() {
    let json =
        |kind| format!(r#"{{"process":0,"type":"{kind}","value":[["r",1,null],["r",2,null]]}}"#);
    let edn = |kind| format!("{{:process 0 :type :{kind} :f :txn :value [[:r 1 nil] [:r 2 nil]]}}");
    let (json, edn) = (["invoke", "ok"].map(json), ["invoke", "ok"].map(edn));
    let repeated = |events: &[String; 2], end: &str| (events.join(end) + end).repeat(12_000);
    let read = |text: &str, options: Options| {
        let input = Box::new(std::io::Cursor::new(text.to_owned()));
        let source = whitewater_history::history::read_from("file", input, &options);
        source.map(|it| it.history.operations.len()).map_err(|error| error.to_string())
    };
    let small = || Options { memory_bytes: 1 << 20, ..Options::default() };
    let short = || Options { budget: Duration::ZERO, ..Options::default() };
    for text in [
        repeated(&json, "\n"),
        repeated(&edn, "\n"),
        format!("[{}]", repeated(&json, ",")),
        format!("[{}]", repeated(&edn, " ")),
    ] {
        assert_eq!(read(&text, Options::default()), Ok(12_000));
        assert!(read(&text, small()).unwrap_err().contains("use a larger --memory"));
        assert!(read(&text, short()).unwrap_err().contains("use a larger --budget"));
    }
    // Earlier releases read single-key operations whatever the limits, also in the form of steps.
    let single = repeated(&edn, "\n").replace(" [:r 2 nil]", "").repeat(2);
    assert_eq!((read(&single, small()), read(&single, short())), (Ok(24_000), Ok(24_000)));
}

#[test]
fn an_exhausted_budget_is_undecided() {
    let default = Options::default;
    for (options, advice) in [
        (Options { budget: Duration::ZERO, ..default() }, "--budget"),
        (Options { memory_bytes: 100, ..default() }, "--memory"),
    ] {
        let analysis = check_with(&lines(WRITE_SKEW), Level::ReadCommitted, &options).unwrap();
        assert_eq!(analysis.verdict, Verdict::Undecided);
        assert_eq!(analysis.checks[0].levels().unwrap().undecided, Level::ALL);
        assert!(analysis.checks[0].findings[0].explanation.contains(advice));
    }
}

#[test]
fn a_history_without_a_committed_read_is_undecided() {
    let analysis = check(&lines("0 a x 1, a y 1; 1 fail r x []"), Level::default());
    assert_eq!(analysis.checks[0].state, CheckState::NotExercised);
    assert_eq!(analysis.verdict, Verdict::Undecided);
}

#[test]
fn a_witness_file_names_its_level_and_never_passes() {
    let script = "0 a x 1; 0 a y 2; 1 r x [1], a y 3; 2 r y [2], a x 4";
    let analysis = check(&lines(script), Level::Serializable);
    let file = &analysis.checks[0].findings[0].witness.as_ref().unwrap().file;
    let own: String = lines(script).lines().skip(4).map(|line| format!("{line}\n")).collect();
    let witness = file.head(None) + &own;
    let (again, _) = check_text(&witness, &Options::default()).unwrap();
    assert_eq!(again.checks[0].findings[0].anomaly, "G2-item");
    assert_eq!(again.checks[0].levels().unwrap().required, Level::Serializable);
    assert_eq!(check(&witness, Level::ReadCommitted).verdict, Verdict::Undecided);
}

pub(crate) fn single_key(process: u64, f: &str, key: &str, value: &str) -> String {
    let line = |kind: &str| {
        let value = if (f, kind) == ("read", "invoke") { "null" } else { value };
        format!(
            r#"{{"process":{process},"type":"{kind}","f":"{f}","key":"{key}","value":{value}}}"#
        )
    };
    format!("{}\n{}\n", line("invoke"), line("ok"))
}

#[test]
fn single_key_operations_join_the_transactions_on_their_keys() {
    let states = |of_x: &str, of_other: &str| {
        let reads = single_key(1, "read", "x", of_x) + &single_key(1, "read", "other", of_other);
        let text = lines("0 a x 1, a y 1") + &single_key(1, "write", "other", "5") + &reads;
        let checks = check_text(&text, &Options::default()).unwrap().0.checks;
        assert_eq!([&*checks[0].name, &*checks[1].name], ["isolation", "linearizability"]);
        assert!(checks[1].summary.starts_with("1 key, 2 operations"), "{}", checks[1].summary);
        [checks[0].state, checks[1].state]
    };
    assert_eq!(states("[1]", "5"), [CheckState::Holds, CheckState::Holds]);
    assert_eq!(states("[]", "5"), [CheckState::Broken, CheckState::Holds]);
    assert_eq!(states("[1]", "null"), [CheckState::Holds, CheckState::Broken]);
}

#[test]
fn a_level_applies_to_a_history_without_transactions() {
    let stale = single_key(0, "write", "x", "1") + &single_key(1, "read", "x", "null");
    assert_eq!(check(&stale, Level::StrongSessionSerializable).verdict, Verdict::Pass);
    assert_eq!(check(&stale, Level::StrictSerializable).verdict, Verdict::Violation);
    let string = single_key(0, "append", "x", "\"a\"") + &single_key(1, "read", "x", "\"a\"");
    assert!(refusal(&string).contains("file:4: this read returns a string"));
}

#[test]
fn custom_operations_are_read_but_never_pass() {
    let line = |kind: &str, text: &str| {
        let value = json!({"name": "acquire", "text": text, "read_only": false, "operation": 1.0});
        format!(
            "{}\n",
            json!({"process": 3, "type": kind, "f": "custom", "key": "k", "value": value})
        )
    };
    let text = line("invoke", "acquire")
        + &line("ok", "acquire → 7")
        + &single_key(1, "read", "x", "null");
    let history = read(&text).unwrap().history;
    let operation = &history.operations[0];
    assert_eq!((operation.kind(), operation.is_read_only()), (OperationKind::Custom, false));
    assert_eq!(operation_words(&history, operation), "acquire → 7");
    assert_eq!(history.custom(operation).unwrap().operation, json!(1.0));
    let message = check_text(&text, &Options::default()).unwrap_err().to_string();
    assert!(
        message.starts_with("file:1: `acquire` is an operation of a custom model"),
        "{message}"
    );
}
