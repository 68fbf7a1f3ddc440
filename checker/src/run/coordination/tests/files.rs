//! Bad input, and the reports of etcd's robustness tests.

use std::fs;

use serde_json::{Value, json};
use whitewater_history::{Options, Verdict};

use super::*;

fn checked(text: &str) -> Result<(Verdict, Vec<String>), String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, text).unwrap();
    assert!(file::is_coordination(file.path()));
    file::check_coordination(file.path(), &Options::default())
        .map(|it| (it.analysis.verdict, it.report.notes))
        .map_err(|it| it.to_string())
}

#[test]
fn bad_input_is_refused_with_its_line() {
    let put = |second, call| at(second, call, Entry::Put { key: "a".into(), value: "1".into() });
    let start = shown(&sorted(vec![put(5, 1)]));
    for (line, message) in [
        (shown(&[put(4, 2)]), ":3: this line is earlier"),
        (shown(&[put(6, 2)]), ":3: this value has been put"),
        (shown(&[at(6, 1, Entry::Compact { revision: 1 })]), ":3: call 1 already has"),
        (shown(&[at(6, 1, Entry::Progress { revision: 1 })]), ":3: call 1 has no open request"),
        (shown(&[at(6, 2, Entry::Renew { lease: 1 })]), ":3: `lease` must be"),
        ("{\"time_ns\":1,\"entry\":\"evnt\"}\n".into(), ":3:27: unknown variant `evnt`"),
        ("\n \n".to_owned() + &shown(&[put(4, 2)]), ":5: this line is earlier"),
    ] {
        let error = checked(&format!("{start}{line}")).unwrap_err();
        assert!(error.contains(message), "{error}");
    }
    let (verdict, notes) = checked(&format!("{start}{{\"time")).unwrap();
    assert!(verdict == Verdict::Undecided && notes[0].contains(":3 is incomplete"), "{notes:?}");
}

#[test]
fn an_etcd_report_is_checked_across_its_clients_and_against_their_writes() {
    let report = tempfile::tempdir().unwrap();
    let write = |name: &str, value: Value| {
        let path = report.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, format!("{value:#}\n")).unwrap();
    };
    let watch = |revisions: &[u64]| {
        let response = |it: &u64| json!({ "Events": [{ "Type": "put-operation", "Key": "k", "Value": { "Hash": it }, "Revision": it, "IsCreate": true }], "Revision": 9, "Time": it });
        json!({ "Request": { "Key": "", "Revision": 0, "WithPrefix": true }, "Responses": Vec::from_iter(revisions.iter().map(response)) })
    };
    let broken = |name: &str| {
        file::check_coordination(&report.path().join(name), &Options::default())
            .unwrap()
            .analysis
            .broken()
    };
    write("client-1/watch.json", watch(&[3, 5]));
    write("client-2/watch.json", watch(&[2, 3, 4, 5]));
    assert_eq!([broken("client-1/watch.json"), broken("")], [vec![], vec!["watch-complete"]]);
    write("client-2/watch.json", watch(&[2, 3, 5]));
    assert!(broken("").is_empty());
    let delete = json!({ "Type": "txn", "Txn": { "OperationsOnSuccess": [{ "Type": "delete-operation", "Delete": { "Key": "k" } }] } });
    for deleted in [0, 1] {
        write(
            "client-3/operations.json",
            json!({ "Input": delete, "Call": 1, "Return": 8, "Output": { "Txn": { "Results": [{ "Deleted": deleted }] }, "Revision": 4 } }),
        );
        assert_eq!(broken("").len(), deleted);
    }
}

#[test]
fn an_unreadable_part_of_an_etcd_report_is_an_error() {
    // Broken links are unreadable even for root.
    for (link, target) in [
        ("client-3", "client-3"),
        ("client-3", "missing"),
        ("client-2/watch.json", "watch.json"),
        ("client-2/watch.json", "missing"),
        ("client-1/operations.json", "missing"),
    ] {
        let report = tempfile::tempdir().unwrap();
        let path = |name| report.path().join(name);
        let check = || file::check_coordination(report.path(), &Options::default()).map(drop);
        fs::create_dir(path("client-1")).unwrap();
        fs::create_dir(path("client-2")).unwrap();
        fs::write(path("client-1/watch.json"), "").unwrap();
        fs::write(path("history.html"), "").unwrap();
        check().unwrap();
        std::os::unix::fs::symlink(target, path(link)).unwrap();
        let error = check().expect_err(link).to_string();
        assert!(error.contains(link), "{error}");
    }
}

#[test]
fn blank_lines_are_skipped_and_unknown_fields_are_named() {
    let text = shown(&examples::parse("watch a 1; put a 1; ok 2; 1: event a 1 2"))
        .replace("{\"time", "\n{\"time");
    assert_eq!(checked(&text), Ok((Verdict::Pass, vec![])));
    let note = "ignored these fields (first at line 8): `index`".to_owned();
    assert_eq!(
        checked(&text.replacen("revision", "index", 1)),
        Ok((Verdict::Undecided, vec![note]))
    );
}

#[test]
fn a_stream_is_recognized_and_the_limits_apply() {
    let text = shown(&examples::parse("watch a 1; put a 1; ok 2; 1: event a 1 2"));
    let check = |options| {
        let (is_own, stream) =
            file::recognize_stream(Box::new(std::io::Cursor::new(text.clone()))).unwrap();
        assert!(is_own);
        file::check_stream("input", stream, &options).map(|it| it.analysis.verdict)
    };
    assert_eq!(check(Options::default()).unwrap(), Verdict::Pass);
    assert_eq!(
        check(Options { budget: Duration::ZERO, ..Options::default() }).unwrap(),
        Verdict::Undecided
    );
    assert!(
        check(Options { memory_bytes: 500, ..Options::default() })
            .unwrap_err()
            .to_string()
            .contains("--memory")
    );
}

#[test]
fn the_reads_of_an_etcd_report_count_even_beside_ranges_and_transactions() {
    let put = |value: &str, lease: u64| json!({ "Type": "put-operation", "Put": { "Key": "k", "Value": { "Value": value }, "LeaseID": lease } });
    let txn = |at: u64, step: Value, is_answered: bool| {
        let output = if is_answered {
            json!({ "Txn": { "Failure": true }, "Revision": at })
        } else {
            json!({ "Error": "timeout" })
        };
        json!({ "Input": { "Type": "txn", "Txn": { "OperationsOnFailure": [step] } }, "Call": at, "Return": at + 1, "Output": output })
    };
    let delete = json!({ "Type": "delete-operation", "Delete": { "Key": "k" } });
    for (second, read, is_stale) in [
        (txn(4, put("2", 0), true), Some("1"), true),
        (txn(4, put("2", 0), true), Some("2"), false),
        (txn(4, put("2", 0), false), Some("1"), false),
        (txn(4, put("2", 0), false), Some("2"), false),
        (txn(4, put("2", 0), true), None, true),
        (txn(4, put("2", 7), true), None, false),
        (txn(4, delete.clone(), true), None, false),
        (txn(4, delete, true), Some("1"), true),
    ] {
        let found = read.map(|it| json!([{ "Key": "k", "Value": { "Value": it } }]));
        let range = json!({ "Input": { "Type": "range", "Range": { "Start": "k", "End": read.map(|_| "l") } }, "Call": 8, "Return": 9, "Output": { "Range": { "KVs": found } } });
        let report = tempfile::tempdir().unwrap();
        let client = report.path().join("client-1");
        fs::create_dir(&client).unwrap();
        fs::write(client.join("watch.json"), "").unwrap();
        fs::write(
            client.join("operations.json"),
            format!("{}{second}{range}", txn(2, put("1", 0), true)),
        )
        .unwrap();
        let is_broken = |path| {
            file::check_coordination(path, &Options::default()).unwrap().analysis.verdict
                == Verdict::Violation
        };
        assert_eq!(
            [is_broken(report.path()), is_broken(&client)],
            [is_stale, false],
            "{second} {read:?}"
        );
    }
}
