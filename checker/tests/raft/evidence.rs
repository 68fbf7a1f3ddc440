//! Evidence that is missing or unusable is reported, and limits the checks that would have read it.

use whitewater_checker::recording::raft_event::{EventRecord, EventSources, RaftEvent, Source};
use whitewater_checker::{Verdict, check_events};
use whitewater_history::analysis::{Analysis, CheckResult, CheckState};

use super::events::records;

pub(crate) fn result<'a>(analysis: &'a Analysis, name: &str) -> &'a CheckResult {
    analysis.checks.iter().find(|check| check.name == name).unwrap()
}

/// The anomalies of the `evidence` check.
pub(crate) fn anomalies(analysis: &Analysis) -> String {
    let checks = analysis.checks.iter().filter(|check| check.name == "evidence");
    checks.flat_map(|it| &it.findings).map(|it| it.anomaly.as_str()).collect::<Vec<_>>().join(" ")
}

/// Checks a script of trace events and an assertion that holds, followed by a problem of `source`.
fn check(script: &str, source: Source, problem: &str) -> Analysis {
    let mut declared = EventSources::default();
    declared.add_source(Source::Trace, &[]);
    let mut events = records(script);
    events.iter_mut().for_each(|record| record.source = Source::Trace);
    let held = r#"{"antithesis_assert":{"assert_type":"always","hit":true,"must_hit":true,
        "condition":true,"message":"m"}}"#;
    let held = RaftEvent::from_assertion_line(held.as_bytes()).unwrap().remove(0);
    let gap = serde_json::from_str(&format!(r#"{{"event":"gap","problem":{{{problem}}}}}"#));
    let others = [(Source::Assertions, held), (source, gap.unwrap())];
    events.extend(others.map(|(source, it)| EventRecord::new((1, 1), (source, 9), (90, 95), it)));
    check_events(&declared, &events, &[])
}

const HEALTHY: &str = "1 vote term=2 peer=2; 2 leader term=2";
const CHECKS: [&str; 3] = ["leader-per-term", "vote-once", "assertions"];

#[test]
fn a_problem_limits_exactly_the_checks_that_read_its_source() {
    use Source::{Assertions, Log, Status, Trace};
    let unknown = r#""kind":"unknown_node","id":"east","affects_others":false"#;
    let no_leader = r#""kind":"missing_event","event":"leader","is_expected":true"#;
    let no_members = r#""kind":"failed_request","request":"members","error":"slow""#;
    // Each check is undecided (?), holds with a limit (~), or simply holds (.).
    for (source, problem, anomaly, verdict, expected) in [
        (Trace, unknown, "unknown-node", Verdict::Undecided, ".?."),
        (Trace, r#""kind":"overrun""#, "unread-file", Verdict::Undecided, "??."),
        (Trace, r#""kind":"torn_line""#, "incomplete-file", Verdict::Pass, "~~."),
        (Trace, no_leader, "missing-event", Verdict::Pass, "~.."),
        (Trace, r#""kind":"of_a_later_release","size":3"#, "other", Verdict::Pass, "~~."),
        (Assertions, r#""kind":"torn_line""#, "incomplete-file", Verdict::Undecided, "..?"),
        (Assertions, r#""kind":"truncated""#, "truncated-file", Verdict::Pass, "..~"),
        (Log, r#""kind":"unreadable_line","error":"x""#, "unreadable-line", Verdict::Pass, "..."),
        (Status, no_members, "failed-request", Verdict::Pass, "..."),
    ] {
        let analysis = check(HEALTHY, source, problem);
        let mark = |name| match result(&analysis, name) {
            it if it.state == CheckState::Undecided => '?',
            it if it.summary.contains("its evidence is incomplete") => '~',
            _ => '.',
        };
        let found = (anomalies(&analysis), analysis.verdict, String::from_iter(CHECKS.map(mark)));
        assert_eq!(found, (anomaly.to_owned(), verdict, expected.to_owned()), "{problem}");
        assert_ne!(result(&analysis, "evidence").state, CheckState::Holds);
    }
}

#[test]
fn an_event_that_need_not_happen_is_only_mentioned() {
    let problem = r#""kind":"missing_event","event":"truncate","is_expected":false"#;
    let analysis = check(HEALTHY, Source::Trace, problem);
    let evidence = result(&analysis, "evidence");
    assert_eq!((evidence.state, evidence.findings.len()), (CheckState::Holds, 0));
    assert!(evidence.summary.ends_with("need not happen: truncate"), "{}", evidence.summary);
    assert!(analysis.checks.iter().all(|it| !it.summary.contains("incomplete")));
}

#[test]
fn a_number_that_is_no_node_withdraws_only_the_findings_that_rely_on_ids() {
    let unknown = |it| format!(r#""kind":"unknown_node","id":"0","affects_others":{it}"#);
    let twice = "1 vote term=2 peer=2; 1 vote term=2 peer=3";
    assert_eq!(check(twice, Source::Trace, &unknown(false)).verdict, Verdict::Violation);
    assert_eq!(check(twice, Source::Trace, &unknown(true)).verdict, Verdict::Undecided);
    let leaders = "1 leader term=2; 2 leader term=2";
    assert_eq!(check(leaders, Source::Trace, &unknown(true)).verdict, Verdict::Violation);
}

#[test]
fn a_rewritten_file_may_repeat_its_events() {
    let again =
        r#"1 boot term=1; 1 term term=2; 1 gap problem={"kind":"truncated"}; 1 boot term=1"#;
    let analysis = check(again, Source::Assertions, r#""kind":"empty_file""#);
    assert_eq!((analysis.verdict, &*anomalies(&analysis)), (Verdict::Pass, "truncated-file"));
}

#[test]
fn a_skipped_seq_is_reported_once() {
    let script = "1 term term=1 seq=1; 1 term term=1 seq=3; 1 term term=1 seq=7";
    let analysis = check(script, Source::Assertions, r#""kind":"empty_file""#);
    let explanation = &result(&analysis, "evidence").findings[0].explanation;
    let expected =
        "The `seq` of events/n1-boot1.trace.jsonl:2 shows that earlier lines are missing. ";
    assert!(explanation.starts_with(expected), "{explanation}");
}
