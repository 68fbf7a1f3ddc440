//! Parses traces and assertions as servers write them, and checks the events of a run folder.

use std::fs;
use std::io::{Read, Seek};
use std::path::Path;

use whitewater_checker::recording::raft_event::{
    EventError, EventKind, EventRecord, EventSources, LINE_BYTES_MAX, RaftEvent, Source,
    node_number,
};
use whitewater_checker::store::run_folder::{EVENT_SOURCES, EVENTS, compress, write_json};
use whitewater_checker::store::statistics::{Statistics, reigns};
use whitewater_checker::{Options, Verdict, check_events, check_run};
use whitewater_history::analysis::{Analysis, CheckResult, CheckState};
use whitewater_trace::{Event, Trace};

use super::events::{declared, records};

fn parse(line: &str) -> Result<RaftEvent, EventError> {
    let event = RaftEvent::from_trace_line(line.as_bytes(), &node_number);
    event.map(Option::unwrap)
}

fn result<'a>(analysis: &'a Analysis, name: &str) -> &'a CheckResult {
    analysis.checks.iter().find(|check| check.name == name).unwrap()
}

#[test]
fn the_checker_reads_everything_that_the_trace_crate_writes() {
    let mut file = tempfile::tempfile().unwrap();
    let trace = Trace::new(file.try_clone().unwrap());
    let events = [
        Event::boot(1).last(4, 1).number("vote", 0).state_hash(&7),
        Event::campaign(2).group("a\"\\ é"),
        Event::vote(2, 3),
        Event::vote_received(2, 3),
        Event::leader(2).nodes("peers", [1, 3]),
        Event::follower(3),
        Event::append(5, 2).term(3).hash(&"x"),
        Event::truncate(5),
        Event::durable(5).entry_term(2),
        Event::ack(5),
        Event::commit(5),
        Event::apply(5).hash(&"x"),
        Event::snapshot_written(5),
        Event::snapshot_installed(9),
        Event::snapshot_sent(2),
        Event::purge(5),
        Event::config(1, [1, 2, 3]),
    ];
    events.into_iter().for_each(|event| trace.write(event));
    let mut text = String::new();
    file.rewind().and_then(|()| file.read_to_string(&mut text)).unwrap();
    let events: Vec<RaftEvent> = text.lines().map(|line| parse(line).unwrap()).collect();
    let kinds = EventKind::of_servers().filter(|it| !matches!(it.name(), "term" | "pre_vote"));
    assert!(kinds.eq(events.iter().map(|event| event.kind)));
    assert!(events.iter().zip(1..).all(|(event, seq)| event.seq == Some(seq)));
    assert_eq!((events[0].vote, events[0].last_index), (Some(0), Some(4)));
    assert!(events[6].hash.is_some() && events[6].hash == events[11].hash);
    assert_eq!(events[1].group.as_deref(), Some("a\"\\ é"));
    assert_eq!(events[16].voters, Some(vec![1, 2, 3]));
}

#[test]
fn a_bad_trace_line_is_explained() {
    let long = format!(r#"{{"event":"boot","_note":"{}"}}"#, "x".repeat(LINE_BYTES_MAX));
    for (line, message) in [
        ("vote 3", "expected a JSON object such as"),
        (r#"{"term":3}"#, "needs an `event` name"),
        (r#"{"event":"votes"}"#, "unknown event `votes`; the events are boot, term, "),
        (r#"{"event":"wiped"}"#, "unknown event `wiped`"),
        (r#"{"event":"vote","term":3}"#, "the event `vote` needs the field `peer`"),
        (r#"{"event":"purge","index":1,"to":2}"#, "has no field `to`; its fields are term, role"),
        (r#"{"event":"term","term":-1}"#, "`term` of the event `term` is -1; expected a whole"),
        (r#"{"event":"term","term":18446744073709551615}"#, "from 0 to 2^62"),
        (r#"{"event":"apply","index":1,"first_index":2}"#, "exceeds `index`"),
        (&long, "longer than 1 MiB"),
    ] {
        let error = parse(line).unwrap_err().to_string();
        assert!(error.contains(message), "{error}");
    }
    assert_eq!(
        parse(r#"{"event":"boot","_time":1,"vote":null,"term":null}"#).unwrap().vote,
        Some(0)
    );
}

#[test]
fn every_listed_field_can_be_set_from_text_and_unknown_nodes_are_left_out() {
    for kind in EventKind::of_servers() {
        let fields = kind.fields().map(|name| (name, if name == "role" { "Leader" } else { "1" }));
        let event = RaftEvent::from_fields(kind, fields, &node_number).unwrap();
        assert_eq!(event.fields().count(), kind.fields().count(), "{kind}");
    }
    let config = |voters| {
        let fields = [("index", "0x1f"), ("voters", voters)];
        RaftEvent::from_fields(EventKind::Config, fields, &node_number).unwrap()
    };
    assert_eq!((config("n2, 1").index, config("n2, 1").voters), (Some(31), Some(vec![1, 2])));
    assert_eq!((config("1 x").voters, config("1 n1").voters), (None, None));
}

/// A line in the format of the Rust and Go SDKs.
fn sdk_line(kind: &str, message: &str, [must_hit, hit, condition]: [bool; 3]) -> String {
    serde_json::json!({"antithesis_assert": {
        "assert_type": kind, "display_type": "", "id": message, "message": message,
        "must_hit": must_hit, "hit": hit, "condition": condition, "details": {"index": 7},
        "location": {"class": "", "function": "f", "file": "log.go", "begin_line": 41, "begin_column": 0},
    }})
    .to_string()
}

fn check_assertions(lines: &[String]) -> Analysis {
    let events = lines.iter().flat_map(|it| RaftEvent::from_assertion_line(it.as_bytes()).unwrap());
    let record = |event| EventRecord::new((2, 1), (Source::Assertions, 1), (0, 1), event);
    check_events(&EventSources::default(), &events.map(record).collect::<Vec<_>>(), &[])
}

#[test]
fn a_failed_assertion_is_a_violation_and_one_that_never_held_is_not_tested() {
    let mut lines = vec![
        r#"{"antithesis_sdk":{"protocol_version":"1.1.0"}}"#.to_owned(),
        sdk_line("always", "sorted", [true, false, false]),
        sdk_line("sometimes", "compacts", [true, true, false]),
    ];
    assert_eq!(result(&check_assertions(&lines), "assertions").state, CheckState::NotExercised);
    lines.push(sdk_line("always", "sorted", [true, true, true]));
    lines.push(sdk_line("reachability", "gap", [false, false, false]));
    let clean = check_assertions(&lines);
    assert_eq!(result(&clean, "assertions").state, CheckState::Holds);
    let untested = result(&clean, "assertion-coverage");
    assert_eq!(untested.state, CheckState::NotExercised);
    assert_eq!(untested.summary, "these assertions never held: \"compacts\" at log.go:41");
    // Two threads may write to the same line.
    let failed = sdk_line("always", "sorted", [true, true, false]);
    lines.extend([failed.clone() + &sdk_line("reachability", "gap", [false, true, false]), failed]);
    let broken = check_assertions(&lines);
    let findings = &result(&broken, "assertions").findings;
    let explanations: Vec<&str> = findings.iter().map(|it| &*it.explanation).collect();
    let expected = [
        r#"The assertion "sorted" at log.go:41 failed on n2. Its details are {"index":7}."#,
        r#"The assertion "gap" at log.go:41 was reached on n2. Its details are {"index":7}."#,
    ];
    assert_eq!((broken.verdict, explanations), (Verdict::Violation, expected.to_vec()));
    assert!(RaftEvent::from_assertion_line(br#"{"antithesis_assert":{"hit":1}}"#).is_err());
}

fn folder(events: &[EventRecord]) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    write_json(&folder.path().join(EVENT_SOURCES), &declared(&[])).unwrap();
    EVENTS.write(folder.path(), events).unwrap();
    folder
}

fn checked(folder: &Path) -> Analysis {
    check_run(folder, &Options::default()).unwrap()
}

#[test]
fn a_finding_quotes_the_log_if_it_is_there() {
    let run = folder(&records("1 leader term=2; 2 leader term=2"));
    fs::create_dir(run.path().join("logs")).unwrap();
    fs::write(run.path().join("logs/n2.log"), "starting\nbecame leader at term 2\n").unwrap();
    compress(run.path()).unwrap();
    let analysis = checked(run.path());
    let evidence = &result(&analysis, "leader-per-term").findings[0].evidence;
    assert!(evidence[0].starts_with("events.jsonl:1: {"), "{evidence:?}");
    assert_eq!(evidence[1], "logs/n2.log:2: became leader at term 2");
    let truncated = r#"1 leader term=2; 2 leader term=2; 2 gap problem={"kind":"truncated"}"#;
    EVENTS.write(run.path(), &records(truncated)).unwrap();
    let analysis = checked(run.path());
    let evidence = &result(&analysis, "leader-per-term").findings[0].evidence;
    assert!(evidence[1].starts_with("events.jsonl:2: {"), "the log has other lines now");
}

#[test]
fn an_unreadable_trace_line_or_a_missing_file_makes_the_run_undecided() {
    let gap = EventRecord::new((3, 2), (Source::Trace, 17), (0, 1), RaftEvent::gap("not JSON"));
    let run = folder(&[gap]);
    let explains = |text: &str| {
        let analysis = checked(run.path());
        let result = result(&analysis, "run");
        assert_eq!(result.state, CheckState::Undecided);
        assert!(result.findings.iter().any(|it| it.explanation.contains(text)), "{result:?}");
    };
    explains("events/n3-boot2.trace.jsonl:17 could not be read (not JSON)");
    fs::remove_file(EVENTS.path(run.path())).unwrap();
    fs::write(run.path().join("status.jsonl"), "").unwrap();
    explains("events.jsonl is missing");
}

#[test]
fn a_target_without_persistence_is_checked_only_until_a_node_restarts() {
    let run = folder(&records("1 leader term=1; 2 restart; 2 leader term=1"));
    assert_eq!(checked(run.path()).verdict, Verdict::Violation);
    let plan = r#"{"target":{"promises":{"persistent":false}}}"#;
    fs::write(run.path().join("plan.json"), plan).unwrap();
    assert_eq!(result(&checked(run.path()), "leader-per-term").state, CheckState::Holds);
}

#[test]
fn statistics_take_elections_from_events_and_missing_terms_from_polls() {
    let run = folder(&records(
        "1 campaign term=1; 2 campaign term=1; 1 leader; 1 campaign term=1; 2 follower; \
         2 campaign term=2; 2 leader term=2; 1 status term=2 role=follower; 3 term term=2",
    ));
    let statistics = Statistics::of_run(run.path()).unwrap();
    let reigns = reigns(&statistics.nodes);
    let led: Vec<_> = reigns.iter().map(|it| (&*it.node, it.term, it.acted[0])).collect();
    assert_eq!(led, [("n1", 1, (35, 85)), ("n2", 2, (75, 95))]);
    assert_eq!((statistics.elections.won, statistics.elections.failed), (2, 1));
    assert!(statistics.situations.named.contains("two candidates at once"));
}
