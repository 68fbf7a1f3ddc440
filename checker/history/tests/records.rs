//! Histories with one record per operation, as Porcupine users and etcd's robustness tests write.

use serde_json::{Value, json};
use whitewater_history::Verdict::{self, Pass, Violation};
use whitewater_history::{Options, check_history};

use crate::check_text;
use crate::written::{refusal, verdict};

/// Records of operations that run one after another, all with the same client ID.
fn sequence(operations: &[(Value, Value)]) -> Vec<Value> {
    let record = |((input, output), at): (&(Value, Value), u64)| json!({"ClientId": 0, "Call": 10 * at, "Return": 10 * at + 5, "Input": input, "Output": output});
    operations.iter().zip(1..).map(record).collect()
}

fn lines(records: &[Value]) -> String {
    records.iter().map(|record| format!("{record}\n")).collect()
}

/// Checks the records in every layout. Their order in the file must not matter.
#[track_caller]
fn assert_verdict(records: &[Value], expected: Verdict) {
    let reversed: Vec<Value> = records.iter().rev().cloned().collect();
    let pretty: String = records.iter().map(|record| format!("{record:#}\n")).collect();
    for text in [lines(records), lines(&reversed), pretty, json!(records).to_string()] {
        assert_eq!(verdict(&text, &Options::default()), expected, "{text}");
    }
}

fn put(value: &str, output: Value) -> (Value, Value) {
    (json!({"op": "put", "key": "k", "value": value}), output)
}

fn get(output: Value) -> (Value, Value) {
    (json!({"op": "GET", "key": "k", "value": ""}), output)
}

#[test]
fn common_inputs_and_outputs_are_understood() {
    let cas = |output| (json!({"op": "cas", "key": "k", "expected": "a", "value": "b"}), output);
    let (ok, value) = (json!({"ok": true}), |value: &str| json!({"value": value}));
    for (second, read, expected) in [
        (put("b", ok.clone()), value("b"), Pass),
        (put("b", ok.clone()), json!("a"), Violation),
        (put("b", ok.clone()), value(""), Violation),
        (put("b", ok.clone()), json!({"value": "b", "found": false}), Violation),
        (put("b", json!({"err": "OK"})), value("a"), Violation),
        ((json!({"op": "del", "key": "k"}), Value::Null), value(""), Pass),
        (cas(json!(true)), value("b"), Pass),
        (cas(json!({"swapped": false})), value("a"), Violation),
    ] {
        assert_verdict(&sequence(&[put("a", ok.clone()), second, get(read)]), expected);
    }
    for output in
        [json!({"unknown": true}), json!({"error": "timeout"}), json!({"ok": false}), Value::Null]
    {
        let [old, new] = ["a", "b"].map(|it| get(value(it)));
        let mut operations = vec![put("a", ok.clone()), put("b", output), old.clone(), new];
        assert_verdict(&sequence(&operations), Pass);
        operations.push(old);
        assert_verdict(&sequence(&operations), Violation);
    }
}

#[test]
fn the_models_of_porcupines_examples_are_understood() {
    let kv = |op: u8, value: &str, output: &str| {
        (json!({"Op": op, "Key": "k", "Value": value}), json!({"Value": output}))
    };
    for (read, expected) in [("xy", Pass), ("x", Violation)] {
        let operations = [kv(0, "", ""), kv(1, "x", ""), kv(2, "y", ""), kv(0, "", read)];
        assert_verdict(&sequence(&operations), expected);
    }
    let register = |op: u8, (arg1, arg2): (u8, u8), ok: bool, value: Option<u8>| {
        let output = json!({"ok": ok, "exists": value.is_some(), "value": value.unwrap_or(0), "unknown": false});
        (json!({"op": op, "arg1": arg1, "arg2": arg2}), output)
    };
    for (read, expected) in [(Some(2), Pass), (Some(0), Violation), (None, Violation)] {
        let (write, cas) = (register(1, (0, 0), false, None), register(2, (0, 2), true, None));
        assert_verdict(&sequence(&[write, cas, register(0, (0, 0), false, read)]), expected);
    }
}

#[test]
fn intervals_are_closed_and_a_missing_return_means_unknown() {
    let mut records = sequence(&[put("a", Value::Null), put("b", Value::Null), get(json!("a"))]);
    assert_verdict(&records, Violation);
    let (analysis, _) = check_text(&lines(&records), &Options::default()).unwrap();
    let witness = analysis.checks[0].findings[0].witness.as_ref().unwrap();
    let found: Vec<_> = witness.operations.iter().map(|operation| operation.line).collect();
    assert_eq!(found, [Some(1), Some(2), Some(3)]);
    for returned in [records[2]["Call"].clone(), Value::Null, json!(-1), json!(i64::MAX)] {
        records[1]["Return"] = returned;
        assert_verdict(&records, Pass);
    }
}

#[test]
fn records_that_cannot_be_modelled_are_refused_with_their_line() {
    for (input, output, message) in [
        (json!({}), json!({}), "no `op` field"),
        (json!({"op": 3, "key": "k"}), json!({}), "`Input.op` (3) is unknown"),
        (json!({"op": "scan", "key": "k"}), json!({}), "(\"scan\")"),
        (json!({"op": "put", "value": 1, "version": 4}), json!({}), "`Input.version` (4)"),
        (json!({"op": "put", "value": 1}), json!({"status": "lost"}), "`Output.status`"),
        (json!({"op": "cas", "old": 1, "new": 2}), json!({}), "whether it succeeded"),
    ] {
        let text = lines(&sequence(&[put("a", Value::Null), (input, output)]));
        let error = refusal(&text, &Options::default());
        assert!(error.starts_with("file:2:1:") && error.contains(message), "{error}");
    }
}

fn lab_put(value: &str, version: u64, error: &str) -> (Value, Value) {
    let input = json!({"Op": 1, "Key": "k", "Value": value, "Version": version});
    (input, json!({"Value": "", "Version": 0, "Err": error}))
}

fn lab_get(value: &str, version: u64, error: &str) -> (Value, Value) {
    let input = json!({"Op": 0, "Key": "k", "Value": "", "Version": 0});
    (input, json!({"Value": value, "Version": version, "Err": error}))
}

#[test]
fn a_versioned_put_succeeds_only_at_the_version_of_its_key() {
    let maybe = |value| lab_put(value, 1, "ErrMaybe");
    for (rest, expected) in [
        (vec![lab_put("b", 0, "ErrVersion"), lab_put("", 1, "OK"), lab_get("", 2, "OK")], Pass),
        (vec![maybe("b"), maybe("c"), lab_put("d", 2, "OK")], Pass),
        (vec![maybe("b"), maybe("c"), lab_get("a", 1, "OK"), lab_get("c", 2, "OK")], Pass),
        (vec![maybe("b"), lab_put("c", 1, "ErrVersion")], Pass),
        (vec![maybe("b"), maybe("c"), lab_get("b", 2, "OK"), lab_get("c", 2, "OK")], Violation),
        (vec![maybe("b"), maybe("c"), lab_put("d", 3, "OK")], Violation),
        (vec![lab_put("a", 1, "OK"), lab_get("a", 1, "OK")], Violation),
        (vec![lab_put("b", 0, "OK")], Violation),
        (vec![lab_put("b", 1, "ErrVersion")], Violation),
        (vec![lab_put("b", 5, "ErrNoKey")], Violation),
        (vec![lab_get("b", 1, "OK")], Violation),
        (vec![lab_get("", 0, "ErrNoKey")], Violation),
    ] {
        let start =
            vec![lab_get("", 0, "ErrNoKey"), lab_put("x", 1, "ErrNoKey"), lab_put("a", 0, "OK")];
        assert_verdict(&sequence(&[start, rest].concat()), expected);
    }
    let unversioned = lines(&sequence(&[lab_put("a", 0, "OK"), lab_get("a", 0, "OK")]));
    assert!(refusal(&unversioned, &Options::default()).contains("no get returns a version"));
}

fn etcd_put(value: &str, lease: u64, error: &str) -> (Value, Value) {
    let put = json!({"Key": "k", "Value": {"Value": value, "Hash": 0}, "LeaseID": lease});
    let steps = json!([{"Type": "put-operation", "Put": put}]);
    let response = error.is_empty().then(|| json!({"Failure": false, "Results": [{}]}));
    (
        json!({"Type": "txn", "Range": null, "Txn": {"Conditions": null, "OperationsOnSuccess": steps}}),
        json!({"Txn": response, "Range": null, "Error": error}),
    )
}

fn etcd_get(end: &str, revision: u64, value: &str) -> (Value, Value) {
    (
        json!({"Type": "range", "Txn": null, "Range": {"Start": "k", "End": end, "Revision": revision}}),
        json!({"Range": {"KVs": [{"Key": "k", "Value": {"Value": value}}]}, "Error": ""}),
    )
}

#[test]
fn single_key_requests_of_etcd_are_checked_and_others_are_refused() {
    let history =
        |second, third| sequence(&[etcd_put("1", 0, ""), etcd_get("", 0, "1"), second, third]);
    assert_verdict(&history(etcd_put("2", 0, ""), etcd_get("", 0, "2")), Pass);
    assert_verdict(&history(etcd_put("2", 0, ""), etcd_get("", 0, "1")), Violation);
    assert_verdict(&history(etcd_put("2", 0, "deadline exceeded"), etcd_get("", 0, "1")), Pass);
    assert_verdict(&history(etcd_put("2", 0, ""), etcd_get("", 2, "1")), Pass);
    let mut conditional = etcd_put("2", 0, "");
    conditional.0["Txn"]["Conditions"] = json!([{"Key": "k", "ExpectedRevision": 2}]);
    for (request, message) in [
        (etcd_put("2", 7, ""), "a put with a lease"),
        (etcd_get("l", 0, "1"), "a range of keys"),
        (conditional, "compares revisions"),
    ] {
        let error = refusal(&lines(&history(request, etcd_get("", 0, "1"))), &Options::default());
        assert!(error.starts_with("file:3:1:") && error.contains(message), "{error}");
    }
}

#[test]
fn the_file_of_one_etcd_client_among_several_is_refused() {
    let report = tempfile::tempdir().unwrap();
    let check = |client: &str| {
        let path = report.path().join(client).join("operations.json");
        std::fs::create_dir(report.path().join(client)).unwrap();
        std::fs::write(&path, lines(&sequence(&[etcd_put("1", 0, "")]))).unwrap();
        check_history(&path, &Options::default())
    };
    assert!(check("client-1").is_ok());
    assert!(check("client-2").unwrap_err().to_string().contains("client-*/operations.json"));
}
