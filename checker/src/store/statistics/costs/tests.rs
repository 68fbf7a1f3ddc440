//! The costs of a run whose numbers can be worked out by hand.

use super::*;
use crate::recording::observation::ProcessEvent;

const MS: u64 = 1_000_000;

/// The fault lasts from 4 s to 5 s, and the run for 10 s.
fn fault(name: &str, scope: Scope, effective: bool) -> FaultRecord {
    FaultRecord {
        name: name.into(),
        scope: Some(scope),
        nodes: vec!["n1".into()],
        started_at_ns: Some(4_000 * MS),
        effective_at_ns: effective.then_some(4_030 * MS),
        healed_at_ns: Some(5_000 * MS),
        effective,
        ..FaultRecord::default()
    }
}

/// Ten writes in each second. They take 2 ms before the fault, and 6 ms from then on.
fn recording(fault: FaultRecord) -> Recording {
    let write = |at: u64| Operation {
        process: 0,
        invoked_at_ns: at * 100 * MS,
        completed_at_ns: Some((at * 100 + if at < 40 { 2 } else { 6 }) * MS),
        key: None,
        function: 0,
        node: None,
        outcome: Outcome::Ok,
    };
    let (operations, functions) = ((0..100).map(write).collect(), vec!["write".into()]);
    Recording {
        operations,
        functions,
        faults: vec![fault],
        last_ns: 10_000 * MS,
        ..Recording::default()
    }
}

/// One sample each second. The node is restarted between 4 s and 5 s, and from then on syncs three times as often.
fn series() -> Vec<Vitals> {
    let sample = |second: u64| Vitals {
        node: 1,
        time_ns: second * 1_000 * MS,
        boot: 1 + u64::from(second > 4),
        syncs: Some(10 * second + 20 * second.saturating_sub(4)),
        written_bytes: Some(1_000 * if second > 4 { second - 4 } else { second }),
        descriptors: Some(if second == 7 { 25 } else { 10 }),
        ..Vitals::default()
    };
    (1..=10).map(sample).collect()
}

/// The parts of a cost, rounded. The part without a fault has an empty name.
fn parts(recording: &Recording, examined: &[(u64, Measurement)], name: &str) -> Vec<(String, u64)> {
    let all = Run::new(recording, &series(), examined).costs(Some(300));
    let parts = all.into_iter().find(|it| it.name == name).unwrap().parts.into_iter();
    parts.map(|(fault, part)| (fault.unwrap_or_default(), part.round() as u64)).collect()
}

fn after(fault: &str, part: u64) -> (String, u64) {
    (fault.into(), part)
}

#[test]
fn work_and_latency_are_measured_before_the_faults_and_with_them() {
    let recording = recording(fault("kill", Scope::ProcessDown, true));
    let parts = |name| parts(&recording, &[], name);
    assert_eq!(parts("syncs-per-operation"), [after("", 1)]);
    assert_eq!(parts("syncs-per-operation-with-faults"), [after("kill", 3)]);
    assert_eq!(parts("bytes-written-per-operation-with-faults"), [after("kill", 100)]);
    assert_eq!(parts("peer-connections-per-operation"), [after("", 3)]);
    assert_eq!(parts("write-latency"), [after("", 2 * MS)]);
    assert_eq!(parts("write-latency-with-faults"), [after("kill", 6 * MS)]);
    assert_eq!(parts("peak-descriptors"), [after("", 10), after("kill", 15)]);
    for unmeasured in [
        "read-latency",
        "peer-traffic-per-operation",
        "peak-memory",
        "catch-up-time",
        "elections-per-fault",
    ] {
        assert_eq!(parts(unmeasured), [], "{unmeasured}");
    }
}

#[test]
fn an_examination_shows_the_idle_cluster_and_its_repetitions_do_not_count() {
    let recording = recording(fault("kill", Scope::ProcessDown, true));
    let idle = (0, Measurement::Idle { samples_ns: (1_000 * MS, 3_000 * MS) });
    let examined = [idle, (6_500 * MS, Measurement::Change { fault: 1 })];
    assert_eq!(parts(&recording, &examined, "syncs-per-idle-second"), [after("", 10)]);
    assert_eq!(parts(&recording, &examined, "peak-descriptors"), [after("", 10), after("kill", 0)]);
}

#[test]
fn recoveries_are_timed_from_the_processes_and_the_polls() {
    let mut recording = recording(fault("kill", Scope::ProcessDown, true));
    let poll = |(at_ms, node, role, term, applied): (u64, &str, &str, u64, u64)| -> StatusPoll {
        let time_ns = at_ms * MS;
        let poll = serde_json::json!({"node": node, "time_ns": time_ns, "role": role, "term": term, "commit": 99, "applied": applied});
        serde_json::from_value(poll).unwrap()
    };
    let polls = [
        (3_900, "n1", "leader", 1, 30),
        (4_700, "n2", "leader", 3, 50),
        (5_100, "n1", "follower", 3, 30),
        (5_400, "n1", "follower", 3, 55),
    ];
    recording.polls = polls.map(poll).into();
    let event =
        |(at_ms, change)| ProcessEvent { node: "n1".into(), time_ns: at_ms * MS, pid: 7, change };
    let events = [
        (10, ProcessChange::Started),
        (900, ProcessChange::Ready),
        (4_920, ProcessChange::Started),
        (5_000, ProcessChange::Ready),
    ];
    recording.processes = events.clone().map(event).into();
    recording.processes.splice(
        0..0,
        events[..2].iter().cloned().map(|it| ProcessEvent { node: "n2".into(), ..event(it) }),
    );
    recording.nodes = vec!["n1".into(), "n2".into()];
    let parts = |name| parts(&recording, &[], name);
    assert_eq!(parts("restart-time"), [after("kill", 80 * MS)]);
    assert_eq!(parts("catch-up-time"), [after("kill", 400 * MS)]);
    assert_eq!(parts("failover-time"), [after("kill", 800 * MS)]);
    assert_eq!(parts("elections-per-fault"), [after("", 0), after("kill", 2)]);
}

#[test]
fn an_admin_request_has_failed_if_it_had_no_effect() {
    let parts =
        |effective, name| parts(&recording(fault("remove", Scope::Members, effective)), &[], name);
    assert_eq!(parts(false, "failed-admin-requests"), [after("remove", 1)]);
    assert_eq!(parts(true, "failed-admin-requests"), [after("remove", 0)]);
    assert_eq!(parts(true, "admin-request-time"), [after("remove", 30 * MS)]);
}

#[test]
fn only_a_level_makes_a_line_a_warning() {
    let kind = |line| warning_kind(line).unwrap_or_default();
    assert_eq!(kind("2027-01-15T08:00:01.9Z  WARN core: vote 7 changed"), "WARN core vote changed");
    assert_eq!(
        kind(r#"{"level":"warn","ts":"2027-01-15T08:00:01Z","msg":"slow"}"#),
        "level warn ts msg slow"
    );
    assert_eq!(kind("[77] 2027/01/15 08:00:01.902888 [ERR] no route"), "ERR no route");
    assert_eq!(kind("2027-01-15T08:00:01.9Z INFO retrying after an error"), "");
}
