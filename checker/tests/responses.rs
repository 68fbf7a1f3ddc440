//! What updates return is checked against the history, and findings quote their responses.

use serde_json::{Value, json};
use whitewater_checker::run::ranking::signatures;
use whitewater_checker::{Options, check_run};
use whitewater_history::analysis::Analysis;

/// Checks operations such as `write 2 1`, one after the other. The third word is the previous value, or whether there was one.
/// An operation that begins with `&` overlaps the one before it.
fn check(script: &str) -> Analysis {
    let (mut history, mut responses, mut start) = (Vec::new(), Vec::new(), 0);
    for (process, operation) in script.split(", ").enumerate() {
        start += if operation.starts_with('&') { 1 } else { 10 };
        let mut words = operation.trim_start_matches('&').split(' ');
        let f = words.next();
        let [value, old] = [(); 2]
            .map(|()| words.next().map(|it| serde_json::from_str::<Value>(it).expect("JSON")));
        for (kind, time_ns) in [("invoke", start), ("ok", start + 5)] {
            history.push(json!({"process": process, "type": kind, "f": f, "key": "k", "value": value, "time_ns": time_ns}));
        }
        responses.push(json!({"operation": [process, start], "time_ns": start + 4, "node": "n1",
            "text": format!("<{operation}>"), "read_as": "the rule says",
            "existed": old.as_ref().map(|it| *it != false), "previous": old.filter(|it| !it.is_boolean())}));
    }
    history.sort_by_key(|it| it["time_ns"].as_u64());
    let folder = tempfile::tempdir().expect("a folder");
    for (name, lines) in [("history.jsonl", history), ("responses.jsonl", responses)] {
        let text: String = lines.iter().map(|line| line.to_string() + "\n").collect();
        std::fs::write(folder.path().join(name), text).expect("a writable file");
    }
    check_run(folder.path(), &Options::default()).expect("a readable run")
}

#[test]
fn a_previous_value_must_fit_one_order_of_all_operations() {
    for (script, right, wrong) in [
        ("write 1 false, write 2 1, write 3 ?, read 3", "2", "1 3 9 false"),
        ("write 1, write 2 1, &write 3 ?, read 3", "2", "1"),
        ("write 1 ?, write 2 true, read 2", "false", "true 2"),
        ("write 1, cas [1,2] ?, read 2", "1", "2 false"),
        ("write 1, delete null ?, read null", "true", "false 2"),
        ("write 1, delete null 1, delete null ?, read null", "false", "true 1"),
        (r#"write "", write 2 ?, read 2"#, "false", "1"),
        (r#"append "a;" false, append "b;" ?, read "a;b;""#, r#""a;""#, r#"false "a;b;""#),
    ] {
        assert_eq!(check(&script.replace('?', right)).broken(), [""; 0], "{script}");
        for wrong in wrong.split(' ') {
            let found = Vec::from_iter(signatures(&check(&script.replace('?', wrong))));
            assert_eq!(found, ["responses/wrong-previous-value"], "{script}: {wrong}");
        }
    }
}

#[test]
fn a_finding_quotes_its_responses_and_their_rules() {
    let analysis = check("write 1, write 2 1, read 1");
    assert_eq!(analysis.broken(), ["linearizability"]);
    let finding = &analysis.checks[0].findings[0];
    let quotes =
        "For C: <read 1> (read as the rule says). For B: <write 2 1> (read as the rule says).";
    assert!(finding.explanation.ends_with(quotes), "{}", finding.explanation);
    assert!(finding.evidence[2].starts_with("responses.jsonl:1: {"), "{finding:?}");
}
