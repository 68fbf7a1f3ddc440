//! Short recordings for the rules that the random ones do not reach, each beside a correct variant.

use super::*;
use crate::recording::coordination::KeyChange;

/// Each step takes a second, and `sleep` a minute. Calls are numbered from 1, and all come from one client. A response
/// belongs to the latest call, unless it starts with another number and a colon.
pub(super) fn parse(script: &str) -> Vec<Record> {
    let (mut records, mut second, mut calls) = (Vec::new(), 0, 0);
    for step in script.split(';') {
        let (call, step) =
            step.split_once(':').map_or((None, step), |it| (it.0.trim().parse().ok(), it.1));
        let words: Vec<_> = step.split_whitespace().collect();
        second += if words == ["sleep"] { 60 } else { 1 };
        let Some(entry) = entry(&words) else { continue };
        calls += u64::from(entry.request_name().is_some());
        records.push(Record { client: 1, ..at(second, call.unwrap_or(calls), entry) });
    }
    sorted(records)
}

fn entry(words: &[&str]) -> Option<Entry> {
    let optional = |at: usize| words.get(at).map(|it| it.parse::<u64>().unwrap());
    let number = |at| optional(at).unwrap();
    let change = |it: &[&str]| KeyChange {
        key: it[0].into(),
        value: (it[1] != "-").then(|| it[1].into()),
        revision: it[2].parse().unwrap(),
    };
    Some(match words[0] {
        "sleep" => return None,
        "healed" => Entry::Healed { within_ms: 10_000 },
        "put" => Entry::Put { key: words[1].into(), value: words[2].into() },
        "delete" => Entry::Delete { key: words[1].into() },
        "watch" => Entry::Watch {
            key: words[1].into(),
            prefix: true,
            from: number(2),
            resumes: optional(3),
        },
        "acquire" => Entry::Acquire { key: "lock".into(), ttl_ms: 10_000 },
        "renew" => Entry::Renew { lease: number(1) },
        "release" => Entry::Release { lease: number(1) },
        "ok" => Entry::ok(optional(1)),
        "token" => Entry::Ok { revision: None, token: optional(1), ttl_ms: None },
        "ttl" => Entry::Ok { revision: None, token: None, ttl_ms: Some(number(1) * 1_000) },
        "refused" => Entry::Refused,
        "unknown" => Entry::Unknown { error: "timeout".into() },
        "event" => Entry::Event(change(&words[1..])),
        "state" => {
            Entry::State { revision: number(1), keys: words[2..].chunks(3).map(change).collect() }
        }
        "progress" => Entry::Progress { revision: number(1) },
        "closed" => Entry::Closed,
        other => panic!("unknown step {other}"),
    })
}

fn found(records: &[Record]) -> Vec<String> {
    anomalies(records, &Circumstances::default()).into_iter().collect()
}

/// The script has one part of the form `[wrong|right]`.
#[track_caller]
fn assert_only_first_is(anomaly: &str, script: &str) {
    let parts: Vec<_> = script.split(['[', '|', ']']).collect();
    let variants = [1, 2].map(|it| found(&parse(&[parts[0], parts[it], parts[3]].concat())));
    assert_eq!(variants, [vec![anomaly], vec![]]);
}

fn doubts(script: &str, circumstances: &Circumstances) -> String {
    let checks = assess("test", &parse(script), circumstances, Duration::MAX).unwrap();
    checks.iter().flat_map(|it| &it.findings).map(|it| it.explanation.as_str()).collect()
}

#[test]
fn every_open_watch_must_get_every_write_in_time() {
    for script in [
        "watch a 1; healed; put a 1; ok 2; [sleep;|] 1: event a 1 2; 1: closed",
        "watch a 1; watch b 1; healed; put a 1; ok 2; [|1: event a 1 2;] sleep; 1: closed",
        "put a 1; ok 2; watch a 1; state 2 a 1 2; healed; delete a; [ok|unknown]; sleep; 2: state 3 a 1 2; 2: closed",
    ] {
        assert_only_first_is("stalled-watch", script);
    }
}

#[test]
fn notifications_constrain_each_other_and_later_writes() {
    assert_only_first_is(
        "wrong-state",
        "put a 1; ok 2; delete a; unknown; watch a 1; state 4; watch a 1; state [5|3] a 1 2",
    );
    assert_only_first_is("progress-went-back", "watch a [3|9]; progress 5; progress 4");
    assert_only_first_is(
        "revision-went-back",
        "put a 1; unknown; watch a 1; event a 1 5; put b 2; ok [3|6]",
    );
}

#[test]
fn a_delete_needs_an_event_only_if_the_key_existed() {
    for script in [
        "put [a|b] 1; ok 2; delete a; ok 3; put a 2; ok 4; watch a 3; event a 2 4",
        "put [a|b] 1; ok 2; delete c; ok 2; delete c; ok 2; put a 2; ok 4; watch a 1; event a 2 4",
        "put a 1; ok 2; delete a; unknown; delete a; ok 4; put a 2; ok 5; watch a [3|4]; event a 2 5",
    ] {
        assert_only_first_is("missing-event", script);
    }
    // The second delete finds nothing, and returns the current revision.
    assert_only_first_is(
        "invented-event",
        "put a 1; ok 2; delete a; [refused|unknown]; watch a 3; event a - 3; delete a; ok 3",
    );
}

#[test]
fn the_first_line_can_allow_stale_states_and_a_lock_delay() {
    for (script, strict, relaxed) in [
        ("put a 1; ok 2; watch a 1; state 2 a 1 2; watch a 3 2; state 1", "before-start", 0),
        ("put a 1; ok 2; watch a 1; state 2", "wrong-state", 1),
        ("healed; acquire; ok; sleep; acquire; refused", "never-released", 0),
    ] {
        let mut records = parse(script);
        assert_eq!(found(&records), [strict]);
        records[0].entry = Entry::Start(Start {
            all_writes: true,
            stale_reads: true,
            lock_delay_ms: 40_000,
            ..Start::default()
        });
        assert_eq!(found(&records).len(), relaxed);
    }
}

#[test]
fn a_lease_lasts_as_long_as_the_server_said() {
    assert_only_first_is("two-holders", "acquire; [ok|ttl 2]; acquire; ok");
    assert_only_first_is("two-holders", "acquire; [ttl 99|ok]; sleep; acquire; ok");
    assert_only_first_is("two-holders", "acquire; ok; renew 1; [ok|ttl 2]; acquire; ok");
    assert_only_first_is("never-released", "acquire; [ok|ttl 40]; healed; sleep; acquire; refused");
    assert_only_first_is("lease-came-back", "acquire; ok; release 1; [ok|unknown]; renew 1; ok");
    assert_only_first_is(
        "token-not-higher",
        "acquire; acquire; token 8; release 2; ok; 1: token [7|9]",
    );
}

#[test]
fn a_request_that_is_always_refused_without_a_reason_prevents_a_pass() {
    for (steps, name, is_broken) in [
        ("acquire; ok; renew #; refused; sleep", "renew", true),
        ("acquire; ok; sleep; renew #; refused", "renew", false),
        ("acquire; ok; release #; refused", "release", true),
        ("acquire; ok; sleep; release #; unknown", "release", false),
        ("put a #; ok #; delete a; refused", "delete", true),
        ("put a #; ok #; delete b; refused", "delete", false),
    ] {
        let script = ["1", "3", "5", "7", "9"].map(|it| steps.replace('#', it)).join(";");
        assert_eq!(
            doubts(&script, &Circumstances::default()).contains(&format!("No `{name}`")),
            is_broken,
            "{steps}"
        );
    }
}

#[test]
fn a_run_needs_successes_during_and_after_its_faults() {
    let script = "watch a 1; put a 1; ok 2; 1: event a 1 2; acquire; ok; sleep; healed";
    let shortfalls = |from_s| {
        let run = Circumstances::default().requiring(Some((from_s * SECOND, 60 * SECOND)), Some(1));
        ["during the faults", "after the faults"].map(|it| doubts(script, &run).matches(it).count())
    };
    assert_eq!([0, 10].map(shortfalls), [[0, 1], [3, 1]]);
}

#[test]
fn renewals_must_still_work_after_the_faults() {
    for (outcome, is_broken) in [("refused", true), ("unknown", true), ("ok", false)] {
        let late = [3, 5, 7, 9, 11].map(|it| format!("sleep; acquire; ok; renew {it}; {outcome}"));
        let script = format!("acquire; ok; renew 1; ok; healed; {}", late.join(";"));
        assert_eq!(
            doubts(&script, &Circumstances::default()).contains("None of 5 renewals"),
            is_broken
        );
    }
}
