//! Tests of the stored results of a user's model, and of its known violations.

use serde::{Deserialize, Serialize};
use whitewater_history::analysis::{Analysis, CheckState};
use whitewater_history::custom::{EventValue, F, Model, Violation, calls, check_model, check_with};
use whitewater_history::event::{Event, EventType, Process};

use super::known::check_model_past_known;
use super::{Test, read_calls};
use crate::run::ranking;
use crate::store::run_folder::{HISTORY, TEST};
use crate::store::statistics::Statistics;
use crate::{Options, Verdict, check_run, check_run_with_report};

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Request {
    Read,
    Write(u8),
    /// Adds one modulo 4, and returns the old value.
    Next,
}

/// A number from 0 to 3.
struct Dial;

impl Model for Dial {
    type State = u8;
    type Operation = Request;
    type Output = u8;

    fn initial(&self) -> u8 {
        0
    }

    fn step(
        &self,
        &at: &u8,
        request: &Request,
        output: Option<&u8>,
    ) -> impl IntoIterator<Item = u8> {
        match request {
            Request::Write(value) => Some(*value),
            _ if output.is_some_and(|seen| *seen != at) => None,
            Request::Read => Some(at),
            Request::Next => Some((at + 1) % 4),
        }
    }

    fn is_read_only(&self, request: &Request) -> bool {
        matches!(request, Request::Read)
    }
}

/// The two events of a successful call, which takes one millisecond.
type Written = [Event; 2];

fn ok(at_ms: u64, request: Request, output: u8) -> Written {
    [(at_ms, EventType::Invoke, None), (at_ms + 1, EventType::Ok, Some(&output))].map(
        |(time_ms, kind, output)| {
            let value = serde_json::json!(EventValue::new(&Dial, &request, output).unwrap());
            let event = Event::new(Process::Client(at_ms), kind, F, value);
            Event { time_ns: time_ms * 1_000_000, key: Some("k".into()), ..event }
        },
    )
}

fn events(written: &[Written]) -> Vec<Event> {
    written.concat()
}

/// A thousand correct calls, then a read of the value before the last update.
fn stale_read() -> Vec<Written> {
    let mut written: Vec<_> = (0..1_000).map(|n| ok(4 * n, Request::Next, (n % 4) as u8)).collect();
    written.extend((0..50).map(|n| ok(5_000 + 4 * n, Request::Read, 0)));
    written.extend([ok(6_000, Request::Read, 3), ok(7_000, Request::Next, 0)]);
    written
}

#[test]
fn a_known_violation_of_a_model_hides_no_other() {
    let signatures = |written: &[Written]| {
        let known = [ranking::KnownFinding::new("linearizability/illegal-read", "")];
        let calls = calls(&events(written));
        let check = check_model_past_known(&Dial, &calls, &known, &Options::default());
        check.findings.into_iter().map(|finding| finding.anomaly).collect::<Vec<_>>()
    };
    let written = [
        ok(10, Request::Write(1), 0),
        ok(20, Request::Read, 2),
        ok(30, Request::Write(3), 0),
        ok(40, Request::Next, 2),
    ];
    let plain = check_model(&Dial, &calls(&events(&written)), &Options::default());
    assert_eq!(plain.findings.len(), 1);
    assert_eq!(signatures(&written), ["illegal-read", "illegal-next"]);
    assert_eq!(signatures(&written[..3]), ["illegal-read"]);
}

#[test]
fn a_run_has_the_stored_result_and_never_passes_without_one() {
    let folder = tempfile::tempdir().unwrap();
    let (folder, options) = (folder.path(), Options::default());
    let test = Test::new("locks::partition", "cargo test locks::partition");
    let first = || check_run(folder, &options).unwrap().checks.remove(0);
    let record = |written: &[Written]| {
        HISTORY.write(folder, &events(written)).unwrap();
        let calls = read_calls(folder).unwrap();
        test.finish(folder, &calls, vec![check_model(&Dial, &calls, &options)]).unwrap();
    };
    record(&stale_read());
    let (analysis, report) = check_run_with_report(folder, &options, None).unwrap();
    assert_eq!(analysis.verdict, Verdict::Violation);
    assert_eq!(ranking::signature(&analysis).unwrap(), "linearizability/illegal-read");
    let report = report.unwrap();
    assert_eq!((report.operations, report.keys), (1_052, 1));
    assert!(report.notes[0].ends_with(&test.command), "{:?}", report.notes);
    let statistics = Statistics::of_run(folder).unwrap();
    let names: Vec<&str> = statistics.functions.iter().map(|it| it.function.as_str()).collect();
    assert_eq!(names, ["next", "read"]);

    record(&[ok(0, Request::Read, 0)]);
    assert_eq!(first().state, CheckState::Holds);
    let assert_undecided = |reason: &str| {
        let check = first();
        assert_eq!((&*check.name, check.state), ("linearizability", CheckState::Undecided));
        assert!(check.summary.contains(reason), "{}", check.summary);
    };
    HISTORY.write(folder, &events(&[ok(0, Request::Read, 1)])).unwrap();
    assert_undecided("has changed");
    test.finish(folder, &read_calls(folder).unwrap(), Vec::new()).unwrap();
    assert_undecided("no result of a model");
    test.begin(folder).unwrap();
    assert_undecided("ended before");
    std::fs::remove_file(folder.join(TEST)).unwrap();
    assert_undecided("is missing");
}

#[test]
fn the_signature_of_a_users_check_has_its_name() {
    let all = calls(&events(&[ok(0, Request::Read, 0)]));
    let failed = check_with("Tokens increase", &all, |all| vec![Violation::new("1 after 0", all)]);
    let analysis = Analysis::from_checks(vec![failed]);
    assert_eq!(ranking::signature(&analysis).unwrap(), "custom-tokens-increase/failed");
}
