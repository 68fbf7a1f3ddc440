//! Tests the checks that compare responses to clients with the traces.

use serde_json::json;
use whitewater_history::analysis::CheckState;

use super::script::{self, Verdicts, changed};

/// A leader commits and applies two commands, and logs more events afterwards.
const TRACE: &str = "
    1 boot; 2 boot; 3 boot
    1 term 1; 1 vote 1; 1 campaign
    2 term 1; 2 vote 1
    1 leader 1,2 last 0/0; 1 append 1/1..3/1
    2 append 1/1..3/1; 2 durable 3/1; 2 ack 1 3
    1 durable 3/1; 1 commit 2/1 matched 1:3,2:2,3:0; 1 command 2 session 7 sequence 1 fresh; 1 apply 1..2/1
    1 commit 3/1 matched 1:3,2:3,3:0; 1 command 3 session 7 sequence 2 fresh; 1 apply 3..3/1
    2 commit 3/1; 2 command 2 session 7 sequence 1 fresh; 2 command 3 session 7 sequence 2 fresh; 2 apply 1..3/1
    1 begin-read 1 index 3; 1 read 1 index 3 confirmed 1,2
";

const NAME: &str = "answered-after-commit";
const ANOMALY: &str = "answered-before-commit";

/// A client's command and its outcome, which is recorded half a microsecond after the trace event
/// `after`.
#[derive(Clone, Copy)]
struct Response {
    sequence: u64,
    function: &'static str,
    outcome: &'static str,
    node: &'static str,
    after: &'static str,
    error: Option<&'static str>,
}

const OK: Response = Response {
    sequence: 1,
    function: "write",
    outcome: "ok",
    node: "n1",
    after: "1 commit 2/1 matched 1:3,2:2,3:0",
    error: None,
};
/// A response before anything is committed.
const EARLY: Response = Response { after: "1 durable 3/1", ..OK };

fn check(trace: &str, response: Response) -> Verdicts {
    // Script lines without an event, such as `killed`, also advance the clock.
    let at = script::lines(trace).lines().position(|line| line == response.after);
    let time_ns = 1_000 * (at.expect("the trace has the event") as u64 + 1) + 500;
    let value = if response.function == "cas" { json!([1, 2]) } else { json!("1;") };
    let event = |kind: &str, time_ns: u64| {
        let error = response.error.filter(|_| kind != "invoke");
        let event = json!({
            "process": 1, "type": kind, "f": response.function, "key": "k", "value": value, "error": error,
            "time_ns": time_ns, "node": response.node, "command": [7, response.sequence],
        });
        format!("{event}\n")
    };
    let history = event("invoke", 1) + &event(response.outcome, time_ns);
    script::check_with(trace, &[("history.jsonl", &history)])
}

#[test]
fn an_answer_that_comes_before_every_commit_is_found() {
    let verdicts = check(TRACE, OK);
    verdicts.none_fires();
    assert_eq!(verdicts.state(NAME), CheckState::Holds, "{verdicts}");
    let early = check(TRACE, EARLY);
    let words = "n1 answered command 1 of session 7 with success, but its entry, index 2, was logged as \
         committed 0.0 ms later, first by n1";
    early.fires_only(NAME, ANOMALY, words);
    assert!(early.evidence(NAME)[0].starts_with("history.jsonl:2: {"), "{early}");
    assert!(early.evidence(NAME)[1].starts_with("trace/n1.jsonl:8: {"), "{early}");
    // The second command is committed later than the first.
    let second = check(TRACE, Response { sequence: 2, ..OK });
    second.fires_only(NAME, ANOMALY, "its entry, index 3, was logged");
    let lost = check(TRACE, Response { sequence: 3, ..OK });
    lost.fires(NAME, ANOMALY, "no trace shows its entry as committed, then or later");
    lost.fires("exactly-once", "acknowledged-not-applied", "command 3 of session 7");
}

#[test]
fn an_answer_after_a_commit_that_was_or_may_have_been_logged_passes() {
    let killed = TRACE.split("1 commit 2/1").next().unwrap().to_owned()
        + "1 killed
        2 term 2
        1 boot term 1 vote 1 last 3/1; 1 term 2
        3 term 2; 3 vote 2
        2 vote 2; 2 campaign; 2 leader 2,3 last 3/1; 2 append 4/2..4/2
        3 append 1/1..4/2; 3 durable 4/2; 3 ack 2 4
        2 durable 4/2; 2 commit 4/2 matched 1:0,2:4,3:4; 2 command 2 session 7 sequence 1 fresh; 2 apply 1..4/2";
    let alive = changed(&killed, "1 killed => 1 stepdown; 1 killed");
    check(&alive, EARLY).fires_only(NAME, ANOMALY, "first by n2");
    let of_last = Response { after: "1 read 1 index 3 confirmed 1,2", sequence: 3, ..OK };
    for (trace, response, state) in [
        // It is enough that any node logged the commit before the response.
        (changed(TRACE, "2 ack 1 3 => 2 ack 1 3; 2 commit 3/1"), EARLY, CheckState::Holds),
        (changed(TRACE, "2 ack 1 3 => 3 install 3/1"), EARLY, CheckState::Holds),
        // Lines may be missing if a node was killed, has no trace, or logs nothing after its
        // response.
        (killed, EARLY, CheckState::NotExercised),
        (TRACE.to_owned(), Response { node: "n4", ..EARLY }, CheckState::NotExercised),
        (TRACE.to_owned(), of_last, CheckState::NotExercised),
        // If only duplicates of a command were logged, it is unknown when it took effect.
        (TRACE.replace("sequence 1 fresh", "sequence 1"), EARLY, CheckState::NotExercised),
    ] {
        let verdicts = check(&trace, response);
        assert_eq!(verdicts.state(NAME), state, "{verdicts}");
    }
    check(TRACE, Response { node: "n4", ..EARLY }).none_fires();
}

#[test]
fn a_command_that_was_reported_as_failed_and_took_effect_is_found() {
    let failed = Response { outcome: "fail", error: Some("not the leader"), ..OK };
    let verdicts = check(TRACE, failed);
    let words = "Command 1 of session 7 was reported as failed, so it must never take effect. But n1 \
         logged that it took effect at index 2";
    verdicts.fires_only("exactly-once", "failed-but-applied", words);
    let evidence = verdicts.evidence("exactly-once");
    assert!(evidence[0].starts_with("trace/n1.jsonl:9: {"), "{evidence:?}");
    assert!(evidence[1].starts_with("history.jsonl:2: {"), "{evidence:?}");
    // A trace shows whether a cas took effect only if it logs refusals.
    let mismatch = Response { function: "cas", outcome: "fail", ..OK };
    let failed_cas = Response { function: "cas", ..failed };
    let logs_refusals = TRACE.replace("sequence 2 fresh", "sequence 2 fresh refused");
    check(&logs_refusals, failed_cas).fires_only(
        "exactly-once",
        "failed-but-applied",
        "took effect at index 2",
    );
    // In these cases the command was not applied, was allowed to be applied, or was applied and
    // changed nothing.
    let refused = TRACE.replace("sequence 1 fresh", "sequence 1 fresh refused");
    for (trace, response) in [
        (TRACE, Response { sequence: 3, ..failed }),
        (TRACE, Response { outcome: "info", ..failed }),
        (&refused, Response { error: Some("too long"), ..failed }),
        (TRACE, mismatch),
        (TRACE, failed_cas),
        (&logs_refusals, Response { sequence: 2, ..failed_cas }),
    ] {
        check(trace, response).none_fires();
    }
}
