//! Every line, field and option is used, or a note says that it was not.

use serde_json::json;
use whitewater_history::history::{Assumption, read_from};
use whitewater_history::options::FailedCas;
use whitewater_history::txn::Level;
use whitewater_history::{Options, Verdict, check_source_at};

use crate::ambiguities::check;
use crate::transactions;
use crate::written::{in_each_format, lines, refusal, with_field};

const SCRIPT: &str = "0 write 1, 1 read null 1";
const TRANSACTIONS: &str = r#"0 txn [["w",1,1],["w",2,1]], 1 txn [["r",1,null]] [["r",1,1]]"#;

#[track_caller]
fn assert_note(text: &str, expected: &str) {
    let (_, notes) = check(text, &[], &Options::default());
    assert!(notes.contains(expected), "{expected:?} is not in {notes:?}\n{text}");
}

#[test]
fn a_field_without_effect_is_named() {
    for script in [SCRIPT, TRANSACTIONS] {
        for (name, value) in [
            ("result", "7"),
            ("rejected", "true"),
            ("term", "-1"),
            ("command", r#""put""#),
            ("error", r#""timeout""#),
        ] {
            for (_, text) in &with_field(script, name, |_| value.to_owned())[..3] {
                match name {
                    "error" => assert_note(text, "in 4 events (first at line 1) of type `invoke`"),
                    _ => assert_note(text, &format!("fields (first at line 1): `{name}`")),
                }
            }
        }
    }
    assert_note(&lines(SCRIPT).replace('}', r#","saw":{"is":2}}"#), "`saw`");
    assert_note(&lines(SCRIPT).replace('}', r#","time":0}"#), "`time`");
    let twice = refusal(&lines(SCRIPT).replace('}', r#","value":2}"#), &Options::default());
    assert!(twice.contains("duplicate field `value`"), "{twice}");
}

#[test]
fn lines_are_counted_across_chunks() {
    let padding = format!("{}\n", " ".repeat(999)).repeat(3000);
    let text = lines(SCRIPT) + &padding + r#"{"process":"ann","type":"ok","f":"transfer"}"#;
    assert_note(&text, "ignored 1 event (at line 3005) of `ann`");
}

#[test]
fn an_event_that_is_not_checked_is_counted() {
    for (line, expected) in [
        (r#"{"process":"nemesis","type":"ok","f":"write","value":2}"#, "(at line 5) of `nemesis`"),
        (r#"{"process":"init","type":"ok","f":"init","key":"j","value":2}"#, "uses key `j`"),
    ] {
        assert_note(&(lines(SCRIPT) + line), expected);
    }
    let [.., (_, log)] = in_each_format(SCRIPT);
    for line in ["INFO - 2 :invoke write 1", "2 :ok", ":ok :read 1", "ann :invoke :transfer 5"] {
        assert_note(&format!("{log}{line}\n"), "ignored 1 line (at line 5)");
    }
    assert_note(&format!("{log}2 :invoke :write two words\n"), "the text after the value");
    let others = ":nemesis :info :start nil\n:nemesis :invoke :stop\n{:type :ok :f :read}\n";
    assert_eq!(check(&(log + others), &[], &Options::default()).1, "");
}

#[test]
fn an_order_field_that_cannot_be_used_is_named() {
    for (values, why) in
        [(["3", "4", "1", "null"], "line 4 has none"), (["3", "3", "1", "1"], "they repeat")]
    {
        for (_, text) in &with_field(SCRIPT, "index", |at| values[at].to_owned())[..2] {
            assert_note(text, "the indices go backwards at line 3");
            assert_note(text, why);
        }
    }
}

#[test]
fn all_of_a_failure_is_read() {
    let [.., (_, log)] = in_each_format("0 write 8, 0 read null 8, 1 invoke read, 1 fail read");
    let log = format!("{}\tkey not found\n", log.trim_end());
    assert_eq!(check(&log, &[], &Options::default()).0, Verdict::Violation);
    let cas = lines("0 write 3, 0 read null 3, 1 invoke cas [3,1], 1 fail cas [3,1]");
    let text = cas.replace("\"fail\"", "\"fail\",\"rejected\":false");
    assert_eq!(check(&text, &[], &Options::default()), (Verdict::Pass, String::new()));
}

#[test]
fn an_option_without_effect_is_named() {
    for text in [lines(SCRIPT), transactions::lines("0 a x 1, a y 1; 1 r x [1]")] {
        for assumption in Assumption::NAMED.iter().chain([&Assumption::Absent(json!([]))]) {
            let (_, notes) = check(&text, std::slice::from_ref(assumption), &Options::default());
            assert!(notes.starts_with(&format!("{assumption} had no effect")), "{notes}");
        }
        let options = Options { failed_cas: Some(FailedCas::Nothing), ..Options::default() };
        assert!(check(&text, &[], &options).1.starts_with("--failed-cas nothing had no effect"));
    }
    let options = Options { model: "set".parse().ok(), ..Options::default() };
    let (_, notes) = check(&in_each_format(TRANSACTIONS)[0].1, &[], &options);
    assert!(notes.starts_with("--model set had no effect"), "{notes}");
}

#[test]
fn what_a_record_has_in_addition_is_named() {
    let record = |input, output| {
        json!({"call": 1, "return": 2, "input": input, "output": output}).to_string()
    };
    for (input, output, expected) in [
        (json!({"op": "put", "value": 1, "expected": 2}), json!({}), "`expected of put`"),
        (json!({"op": "get", "value": 3}), json!({}), "`value of get`"),
        (json!({"op": "put", "value": 1}), json!({"value": 4}), "`output.value of put`"),
        (json!({"op": "delete"}), json!({"found": true}), "`output.found of delete`"),
        (
            json!({"Type": "compact", "Txn": null}),
            json!({}),
            "1 request (at line 1) of type `compact`",
        ),
    ] {
        assert_note(&record(input, output), expected);
    }
    let transaction = record(json!({"op": "txn", "value": [["w", 1, 1], ["w", 2, 1]]}), json!({}));
    assert!(refusal(&transaction, &Options::default()).contains("cannot hold a transaction"));
}

#[test]
fn records_share_a_session_only_if_they_name_the_same_client() {
    for (clients, expected) in [
        (json!(["a", "a"]), Verdict::Violation),
        (json!(["a", "b"]), Verdict::Pass),
        (json!(["a", 0]), Verdict::Pass),
        (json!([null, null]), Verdict::Pass),
    ] {
        let text = json!([
            {"client": clients[0], "call": 1, "return": 2, "input": {"op": "put", "value": 1}},
            {"client": clients[1], "call": 3, "return": 4, "input": {"op": "get"}},
        ]);
        let (input, options) = (std::io::Cursor::new(text.to_string()), Options::default());
        let source = read_from("file", Box::new(input), &options).unwrap();
        let checked = check_source_at("file", &source, Level::StrongSessionSerializable, &options);
        assert_eq!(checked.unwrap().0.verdict, expected, "{clients}");
    }
}
