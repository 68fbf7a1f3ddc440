//! A violation counts only if it does not rest on the assumption that a redirect had no effect.

use serde_json::{Value, json};
use whitewater_checker::run::ranking::signatures;
use whitewater_checker::{Options, Verdict, check_run};
use whitewater_history::analysis::Analysis;

/// Checks operations such as `write 1 ok R`, one after the other and on alternating nodes. Each `R`
/// is an earlier attempt that was redirected, and `final` starts the final reads.
fn check(script: &str, redirect: Option<u16>) -> Analysis {
    let (mut history, mut attempts) = (Vec::new(), Vec::new());
    for (process, operation) in script.split("; ").enumerate() {
        let (time_ns, node) = (10 * process + 10, format!("n{}", process % 2 + 1));
        let [f, value, outcome, ref earlier @ ..] = operation.split(' ').collect::<Vec<_>>()[..]
        else {
            history.push(json!({"process": "nemesis", "type": "info", "f": "phase",
                "value": {"name": operation}, "time_ns": time_ns}));
            continue;
        };
        let value: Value = serde_json::from_str(value).expect("a JSON value");
        for (kind, time_ns) in [("invoke", time_ns), (outcome, time_ns + 5)] {
            let is_known = kind != "invoke" || !["read", "dequeue"].contains(&f);
            history.push(json!({"process": process, "type": kind, "f": f, "node": node,
                "key": (f != "txn").then_some("k"), "value": is_known.then_some(&value),
                "error": (kind == "fail").then_some("refused"), "time_ns": time_ns}));
        }
        let attempt = json!({"process": process, "invoked_at_ns": time_ns, "time_ns": time_ns + 1,
            "node": "n3", "error": "307", "is_indefinite": false, "redirect": redirect});
        attempts.extend(earlier.iter().map(|_| attempt.clone()));
    }
    let folder = tempfile::tempdir().expect("a folder");
    for (name, lines) in [("history.jsonl", history), ("attempts.jsonl", attempts)] {
        let text: String = lines.iter().map(|line| line.to_string() + "\n").collect();
        std::fs::write(folder.path().join(name), text).expect("a writable file");
    }
    check_run(folder.path(), &Options::default()).expect("a readable run")
}

#[test]
fn what_a_redirected_attempt_explains_is_undecided_and_names_the_rule() {
    for script in [
        "write 1 ok; cas [1,2] fail R; read 2 ok",
        "write 1 ok R; write 2 ok; final; read 2 ok; read 1 ok",
        r#"append "a;" ok R R; read "a;a;a;" ok"#,
        "add 1 fail R; read [1] ok",
        "add 5 ok R; read 10 ok",
        "enqueue 1 ok R; dequeue 1 ok; dequeue 1 ok",
        "enqueue 1 ok; enqueue 2 ok; dequeue 2 ok R",
        "acquire null ok; release null fail R; acquire null ok",
        r#"txn [["append",1,7]] fail R; txn [["r",1,[7]]] ok"#,
    ] {
        assert_eq!(check(script, None).verdict, Verdict::Violation, "with a rule: {script}");
        let assumed = check(script, Some(307));
        assert_eq!(assumed.verdict, Verdict::Undecided, "{script}: {:?}", signatures(&assumed));
        let finding = &assumed.checks[0].findings[0];
        assert_eq!(finding.anomaly, "redirect-assumed");
        for words in ["That would explain it", "`status = [307]`", "means = \"unknown\""] {
            assert!(finding.explanation.contains(words), "{}", finding.explanation);
        }
    }
}

#[test]
fn an_assumed_rule_is_named_instead_of_a_status() {
    let assumed = check("write 1 fail R; read 1 ok", Some(0));
    assert_eq!(assumed.verdict, Verdict::Undecided);
    assert!(assumed.checks[0].findings[0].explanation.contains("Remove `assumed`"));
}

#[test]
fn what_no_attempt_explains_stays_a_violation() {
    for (script, signature) in [
        ("write 1 ok; write 2 ok R; read 2 ok; read 1 ok", "linearizability/stale-read"),
        ("write 1 ok; write 2 ok R; final; read 1 ok", "durability/lost-write"),
        ("write 1 fail R; read 1 ok; write 2 fail; read 2 ok", "linearizability/failed-write-read"),
        ("write 1 ok R; write 2 ok; read 1 ok; read 2 ok", "linearizability/stale-read"),
        ("read 1 ok; write 1 ok R", "linearizability/future-read"),
        (r#"append "a;" ok R; read "a;a;a;" ok"#, "linearizability/"),
        (r#"append "a;" ok R; append "b;" ok R; final; read "a;" ok"#, "durability/lost-write"),
    ] {
        let analysis = check(script, Some(307));
        let found = signatures(&analysis);
        assert_eq!(analysis.verdict, Verdict::Violation, "{script}");
        assert!(found.iter().any(|it| it.starts_with(signature)), "{script}: {found:?}");
    }
}

#[test]
fn a_witness_keeps_its_lines_and_cites_the_attempts() {
    let analysis = check("write 9 ok R R; write 1 ok; write 2 ok R; read 1 ok", Some(307));
    let finding = &analysis.checks[0].findings[0];
    let operations = &finding.witness.as_ref().unwrap().operations;
    assert_eq!(operations.iter().filter_map(|it| it.line).collect::<Vec<_>>(), [3, 5, 7]);
    assert_eq!(finding.evidence, ["attempts.jsonl:3: an attempt of B on n3: 307"]);
}
