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
        .map(|(analysis, report)| (analysis.verdict, report.notes))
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
        ("x".repeat(21 << 20), "bytes in one line"),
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
        file::check_coordination(&report.path().join(name), &Options::default()).unwrap().0.broken()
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
