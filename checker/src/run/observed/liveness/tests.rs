//! Tests of the `liveness` check on small synthetic runs.

use whitewater_history::event::{Event, EventType, Process};
use whitewater_history::internal::written::Events;
use whitewater_raft::event::{Event as TraceEvent, Record, Role};
use whitewater_raft::{Chain, Membership, Position};

use super::*;
use crate::recording::bounds::LivenessBounds;
use crate::recording::cluster_fact::{ClusterFact, Footprint};
use crate::recording::fact::{Fact, StallSymptom};
use crate::recording::fault::FaultRecord;
use crate::recording::node_set::NodeSet;
use crate::recording::observation::{ProcessChange, ProcessEvent, StatusPoll};
use crate::recording::stored_fault::StoredFault;
use crate::recording::target::TargetOutline;
use crate::run::observed::poll_details::Details;
use crate::run::observed::written::{
    S, add_fact, add_fault, clients, cut_off, fault, five, process,
};
use crate::run::raft::{Line, LineLocation, Nodes};

const PROMISES: LivenessBounds = LivenessBounds {
    leader_within_ms: Some(4_000),
    service_within_ms: Some(6_000),
    in_office_within_ms: None,
    stands_within_ms: None,
    service_expected_ms: None,
    recovery_allowance_ms: None,
    timeouts_ms: None,
    undisturbed_ms: None,
};

fn exited() -> ProcessChange {
    ProcessChange::Exited { how: "signal 9".into(), expected: true, last_words: Vec::new() }
}

/// Adds a trace event in term 1.
fn add_trace(traced: &mut Nodes, node: u64, at_s: u64, event: TraceEvent) {
    let (time_ns, role) = (at_s * S, Role::Leader);
    let record = Record { node, boot: 1, seq: 1, time_ns, term: 1, role, event };
    let record = crate::recording::raft_event::EventRecord::from(&record);
    let by = Line::new(&record, LineLocation::default(), traced).by;
    traced.take(&record, by);
}

/// Traces from tuples of a node, its election time and its step-down time.
fn led(reigns: &[(u64, u64, u64)]) -> Nodes {
    let mut traced = Nodes::default();
    for (node, from_s, to_s) in reigns {
        let (last, chain) = (Position::default(), Chain::default());
        add_trace(
            &mut traced,
            *node,
            *from_s,
            TraceEvent::Leader { votes: vec![*node], last, chain },
        );
        add_trace(&mut traced, *node, *to_s, TraceEvent::Stepdown { cause: "told to".into() });
    }
    traced
}

fn observed(silent: (u64, u64), traced: &Nodes, promises: LivenessBounds) -> Observed {
    Observed {
        history: Some(clients(5, |at_ms| !(silent.0 * 1_000..silent.1 * 1_000).contains(&at_ms))),
        processes: Some(five()),
        nodes: traced.clone(),
        bounds: Some(promises),
        ..Observed::default()
    }
}

fn check(
    silent: (u64, u64),
    processes: &[(u32, ProcessEvent)],
    faults: &[FaultRecord],
    traced: &Nodes,
) -> Assessment {
    let (processes, faults) = (Some(processes.to_vec()), faults.to_vec());
    liveness(&Observed { processes, faults, ..observed(silent, traced, PROMISES) })
}

#[test]
fn a_healthy_majority_that_does_not_serve_is_a_violation() {
    let faults = [fault("partition", &[1], 10, Some(12))];
    let found = check((10, 18), &five(), &faults, &led(&[(1, 0, 11), (2, 11, 30)]));
    assert_eq!(found.state, CheckState::Broken, "{found:?}");
    assert_eq!(found.findings[0].anomaly, "no-service");
    let words = "n2, n3, n4, n5 were running, connected and free of faults for 8.2 s";
    assert!(found.findings[0].explanation.contains(words), "{found:?}");
    // The explanation starts with the last success, which completed at 9.9 s.
    let text = "The outage began with the last successful operation; the next success came 8.2 s later. \
         Fault 1 (partition: n1) was injected 0.1 s after the last success.";
    assert!(found.findings[0].explanation.starts_with(text), "{found:?}");
    let leaders =
        "During the outage, n1 led term 1 for the first 1.1 s, n2 led term 1 from 1.1 s on.";
    assert!(found.findings[0].explanation.ends_with(leaders), "{found:?}");
    assert_eq!(found.findings[0].at_ns, Some(99 * S / 10));
    assert_eq!(found.findings[0].until_ns, Some(181 * S / 10));
    // An outage within the bound is not a violation.
    let short = check((10, 15), &five(), &faults, &led(&[(1, 0, 11), (2, 11, 30)]));
    assert_eq!(short.state, CheckState::Holds, "{short:?}");
}

#[test]
fn a_majority_that_serves_only_reads_is_a_violation() {
    let checked = |silent: std::ops::Range<u64>, loads: &[(u64, &str)]| {
        let mut events = Events::default();
        events.phase(0, "warm-up");
        for at_ns in (0..30 * S).step_by(S as usize / 5) {
            let outcome = if silent.contains(&(at_ns / S)) { "fail" } else { "ok" };
            events.operation((at_ns, at_ns + S / 10), "read null ok");
            events.operation((at_ns + 1, at_ns + S / 10), &format!("write 7 {outcome}"));
        }
        events.phase(30 * S, "final");
        let mut source = events.source();
        for (at_s, load) in loads {
            let event = Event::new(Process::Nemesis, EventType::Info, "load", (*load).into());
            source.history.nemesis.push((0, Event { time_ns: at_s * S, ..event }));
        }
        let history = Some(source);
        // A leader must keep serving after a failed leadership transfer.
        let faults = vec![fault("transfer", &[4], 10, Some(20))];
        let traced = led(&[(1, 0, 30)]);
        liveness(&Observed { history, faults, ..observed((0, 0), &traced, PROMISES) })
    };
    let found = checked(10..18, &[]);
    assert_eq!(found.state, CheckState::Broken, "{found:?}");
    assert_eq!((found.findings[0].anomaly.as_str(), found.findings.len()), ("no-change", 1));
    assert_eq!(checked(10..15, &[]).state, CheckState::Holds);
    assert_eq!(checked(10..18, &[(11, "stopped"), (16, "usual")]).state, CheckState::Holds);
    let paused = [(11, "read-only"), (16, "usual")];
    assert_eq!(checked(10..18, &paused).state, CheckState::Holds);
    assert_eq!(checked(10..25, &paused).state, CheckState::Broken);
    assert_eq!(checked(10..18, &[(11, "heavy")]).state, CheckState::Broken);
}

/// 30 s in which reads succeed, while `write` fails from second 5 to second 25. Each write takes
/// two seconds, and `other` is one more operation beside every read.
fn without_writes(write: &str, other: &str, bounds: LivenessBounds) -> Assessment {
    let mut events = Events::default();
    events.phase(0, "warm-up");
    for at_ns in (0..30 * S).step_by(S as usize / 5) {
        events.operation((at_ns, at_ns + S / 10), other);
        if at_ns % (2 * S) == 0 {
            let outcome = if (5 * S..25 * S).contains(&at_ns) { "info" } else { "ok" };
            events.operation((at_ns + 1, at_ns + S / 10), &format!("{write} {outcome}"));
        }
    }
    events.phase(30 * S, "final");
    let history = Some(events.source());
    liveness(&Observed { history, ..observed((0, 0), &Nodes::default(), bounds) })
}

#[test]
fn writes_that_never_worked_in_a_run_that_could_not_begin_prove_nothing() {
    let state = |working_s: u64, is_given_up: bool, change: fn(&mut Observed)| {
        let mut events = Events::default();
        events.phase(0, "warm-up");
        for at_ns in (0..30 * S).step_by(S as usize / 5) {
            let outcome = if at_ns < working_s * S { "ok" } else { "info" };
            events.operation((at_ns, at_ns + S / 10), "read null ok");
            events.operation((at_ns + 1, at_ns + S / 10), &format!("write 7 {outcome}"));
        }
        let mut source = events.source();
        let given_up = Fact::Environment { reason: "0 ok write".into() }.event();
        source.history.nemesis.extend(is_given_up.then_some((0, given_up)));
        let (history, target) = (Some(source), Some(TargetOutline::default()));
        let mut run = Observed { history, target, ..observed((0, 0), &Nodes::default(), PROMISES) };
        change(&mut run);
        liveness(&run).state
    };
    assert_eq!(state(0, true, |_| {}), CheckState::Undecided);
    assert_eq!(state(1, true, |_| {}), CheckState::Broken);
    assert_eq!(state(0, false, |_| {}), CheckState::Broken);
    assert_eq!(state(0, true, |it| it.target = None), CheckState::Broken);
    assert_eq!(state(0, true, |it| add_fault(it, 0..1, cut_off(&[1]))), CheckState::Broken);
}

#[test]
fn a_leader_is_not_accused_of_writes_that_only_followers_got() {
    let state = |write: &str| {
        let (mut events, mut polls) = (Events::default(), Vec::new());
        events.phase(0, "warm-up");
        for time_ns in (0..30 * S).step_by(S as usize / 5) {
            let write = if time_ns < S { "ok n3" } else { write };
            events.operation((time_ns, time_ns + S / 10), "read null ok n3");
            events.operation((time_ns + 1, time_ns + S / 10), &format!("write 7 {write}"));
            polls.extend((1..=5).map(|it| {
                let (node, role) = (format!("n{it}"), if it == 3 { "leader" } else { "follower" });
                (
                    1,
                    StatusPoll {
                        node,
                        time_ns,
                        role: role.into(),
                        term: 1,
                        ..StatusPoll::default()
                    },
                )
            }));
        }
        let (history, status, target) =
            (Some(events.source()), Some(polls), Some(TargetOutline::default()));
        liveness(&Observed {
            history,
            status,
            target,
            ..observed((0, 0), &Nodes::default(), PROMISES)
        })
        .state
    };
    let [undecided, broken] = [CheckState::Undecided, CheckState::Broken];
    assert_eq!(["fail n1", "fail n3", "info n1"].map(state), [undecided, broken, broken]);
}

#[test]
fn reads_and_cas_mismatches_are_no_progress_for_writes() {
    let transaction = r#"txn [["append","k",1]]"#;
    for (write, other) in [
        ("write 7", "read null ok"),
        ("write 7", "cas [1,2] fail"),
        ("enqueue 7", "dequeue null ok"),
        (transaction, "read null ok"),
    ] {
        let found = without_writes(write, other, PROMISES);
        assert_eq!(found.state, CheckState::Broken, "{write}, {other}: {found:?}");
        assert_eq!(found.findings[0].anomaly, "no-change");
    }
}

#[test]
fn writes_are_no_progress_for_reads_unless_the_workload_hardly_reads() {
    let found = |every_ns: u64, failing_s: std::ops::Range<u64>| {
        let mut events = Events::default();
        events.phase(0, "warm-up");
        for at_ns in (0..60 * S).step_by(S as usize / 5) {
            events.operation((at_ns, at_ns + S / 10), "write 7 ok");
            if at_ns % every_ns == 0 {
                let outcome = if failing_s.contains(&(at_ns / S)) { "fail" } else { "ok" };
                events.operation((at_ns + 1, at_ns + S / 10), &format!("read 7 {outcome}"));
            }
        }
        events.phase(60 * S, "final");
        let history = Some(events.source());
        liveness(&Observed { history, ..observed((0, 0), &Nodes::default(), PROMISES) })
    };
    let hung = found(S / 5, 5..25);
    assert_eq!((hung.state, &*hung.findings[0].anomaly), (CheckState::Broken, "no-read"));
    assert!(hung.summary.contains("20.2 s for reads"), "{hung:?}");
    for (every_ns, failing_s) in [(S / 5, 5..6), (2 * S, 5..25)] {
        assert_eq!(found(every_ns, failing_s).state, CheckState::Holds);
    }
}

#[test]
fn writes_that_fail_for_longer_than_expected_make_the_check_undecided() {
    let limit = Some(60_000);
    let lenient = LivenessBounds { leader_within_ms: limit, service_within_ms: limit, ..PROMISES };
    let expecting = |ms| LivenessBounds { service_expected_ms: Some(ms), ..lenient };
    let found = without_writes("write 7", "read null ok", expecting(15_000));
    assert_eq!((found.state, found.findings.len()), (CheckState::Undecided, 1), "{found:?}");
    let within = without_writes("write 7", "read null ok", expecting(30_000));
    assert_eq!(within.state, CheckState::Holds);
    assert!(within.summary.contains("22.0 s for writes"), "{within:?}");
}

#[test]
fn the_check_holds_only_for_the_time_that_it_examined() {
    let stalled = |for_ms: u64, sign| {
        let mut observed = observed((0, 0), &Nodes::default(), PROMISES);
        let nemesis = &mut observed.history.as_mut().unwrap().history.nemesis;
        nemesis.push((0, Event { time_ns: 30 * S, ..Fact::Starved { for_ms, sign }.event() }));
        liveness(&observed)
    };
    let frozen = stalled(25_000, StallSymptom::LateWake);
    assert_eq!(frozen.state, CheckState::Undecided);
    assert!(frozen.findings[0].explanation.contains("--deterministic"), "{frozen:?}");
    assert_eq!(stalled(16_000, StallSymptom::LateWake).state, CheckState::Holds);
    assert_eq!(stalled(30_000, StallSymptom::CpuPressure).state, CheckState::Holds);
    let no_majority = [fault("kill", &[1, 2, 3], 0, None)];
    assert_eq!(
        check((0, 30), &five(), &no_majority, &Nodes::default()).state,
        CheckState::NotExercised
    );
}

#[test]
fn a_healthy_majority_without_a_leader_has_less_time() {
    let faults = [fault("kill", &[1], 10, Some(20))];
    let found = check((10, 15), &five(), &faults, &led(&[(1, 0, 10), (2, 16, 30)]));
    assert_eq!(found.findings[0].anomaly, "no-leader", "{found:?}");
    assert!(found.findings[0].explanation.contains("The limit is 4.0 s"), "{found:?}");
}

#[test]
fn an_outage_without_a_healthy_majority_is_allowed() {
    let traced = led(&[(1, 0, 10), (2, 20, 30)]);
    let cases = [
        ("a majority is down", vec![fault("kill", &[1, 2, 3], 9, Some(20))]),
        ("never healed", vec![fault("pause", &[1, 2, 3], 9, None)]),
        ("an unknown kind", vec![fault("clock", &[1], 9, Some(20))]),
        (
            "the healthy majority keeps changing",
            vec![
                fault("pause", &[1, 2], 9, Some(13)),
                fault("pause", &[3, 4], 13, Some(17)),
                fault("pause", &[5, 1], 16, Some(20)),
            ],
        ),
    ];
    for (case, faults) in cases {
        let found = check((10, 20), &five(), &faults, &traced);
        assert_eq!(found.state, CheckState::Holds, "{case}: {found:?}");
    }
    let mut processes = five();
    for node in 1..=3 {
        processes.push(process(node, 10_000, exited()));
    }
    assert_eq!(check((10, 20), &processes, &[], &traced).state, CheckState::Holds);
    for node in 1..=3 {
        processes.push(process(node, 11_000, ProcessChange::Ready));
    }
    assert_eq!(check((10, 20), &processes, &[], &traced).state, CheckState::Broken);
}

#[test]
fn a_majority_is_one_of_every_membership_in_force() {
    let state = |nodes: [u64; 2], voters: [u64; 3]| {
        let mut traced = led(&[(1, 0, 10), (2, 20, 30)]);
        for node in nodes {
            let membership = Membership { voters: voters.into(), ..Membership::default() };
            add_trace(&mut traced, node, 0, TraceEvent::Config { index: 1, membership });
        }
        check((10, 20), &five(), &[fault("pause", &[2, 3], 9, Some(20))], &traced).state
    };
    assert_eq!(state([1, 2], [1, 2, 3]), CheckState::Holds);
    assert_eq!(state([1, 4], [1, 4, 5]), CheckState::Broken);
}

#[test]
fn without_bounds_the_check_is_not_exercised() {
    let mut observed = observed((0, 30), &Nodes::default(), LivenessBounds::default());
    assert_eq!(liveness(&observed).summary, "the target states no liveness bound");
    observed.bounds = None;
    assert_eq!(liveness(&observed).summary, "no plan with liveness bounds");
}

#[test]
fn an_outage_longer_than_expected_but_within_the_bound_is_undecided() {
    let state = |expected_ms| {
        let promises = LivenessBounds { service_expected_ms: Some(expected_ms), ..PROMISES };
        let check = liveness(&observed((10, 15), &Nodes::default(), promises));
        (check.state, check.findings.first().map(|finding| finding.anomaly.clone()))
    };
    assert_eq!(state(5_500), (CheckState::Holds, None));
    assert_eq!(state(4_500), (CheckState::Undecided, Some("too-little-service".to_owned())));
}

#[test]
fn an_externally_stopped_majority_need_not_serve() {
    let mut processes = five();
    processes.extend((1..=3).map(|node| process(node, 10_000, ProcessChange::StoppedFromOutside)));
    processes
        .extend((1..=3).map(|node| process(node, 20_000, ProcessChange::ContinuedFromOutside)));
    let stopped = check((10, 20), &processes, &[], &Nodes::default());
    assert_eq!(stopped.state, CheckState::Holds, "{stopped:?}");
    assert_eq!(check((10, 20), &five(), &[], &Nodes::default()).state, CheckState::Broken);
}

#[test]
fn a_stable_leader_has_a_shorter_bound() {
    let promises = LivenessBounds {
        leader_within_ms: Some(20_000),
        service_within_ms: Some(22_000),
        in_office_within_ms: Some(5_000),
        ..PROMISES
    };
    let state = |silent, traced: &Nodes, promises: &LivenessBounds| {
        let faults = vec![fault("partition", &[5], 2, Some(12))];
        liveness(&Observed { faults, ..observed(silent, traced, *promises) })
    };
    let found = state((10, 16), &led(&[(1, 0, 30)]), &promises);
    assert_eq!(found.state, CheckState::Broken, "{found:?}");
    let text = &found.findings[0].explanation;
    assert!(text.contains("Active at its start: fault 1 (partition: n5)."), "{text}");
    assert!(text.contains("n1 was the leader of term 1 for 6.2 s of that time"), "{text}");
    assert!(text.contains("The limit is 5.0 s"), "{text}");
    // The check holds if the outage is shorter, the bound is not set, or the leader changes.
    assert_eq!(state((10, 14), &led(&[(1, 0, 30)]), &promises).state, CheckState::Holds);
    let unbounded = LivenessBounds { in_office_within_ms: None, ..promises };
    assert_eq!(state((10, 16), &led(&[(1, 0, 30)]), &unbounded).state, CheckState::Holds);
    let changing = led(&[(1, 0, 13), (2, 13, 30)]);
    assert_eq!(state((10, 16), &changing, &promises).state, CheckState::Holds);
    // The shorter bound does not apply to a leader outside the healthy majority.
    let outside = led(&[(5, 0, 30)]);
    assert_eq!(state((10, 16), &outside, &promises).state, CheckState::Holds);
}

#[test]
fn a_majority_without_a_candidate_has_the_shortest_bound() {
    let promises = LivenessBounds {
        leader_within_ms: Some(20_000),
        service_within_ms: Some(22_000),
        stands_within_ms: Some(2_000),
        ..PROMISES
    };
    let state = |stood_s: &[u64]| {
        let mut traced = led(&[(1, 0, 9), (2, 16, 30)]);
        for at_s in stood_s {
            add_trace(
                &mut traced,
                3,
                *at_s,
                TraceEvent::Campaign { pre_vote: true, transfer: false },
            );
        }
        liveness(&observed((10, 15), &traced, promises))
    };
    let found = state(&[10, 11]);
    assert_eq!(found.findings.first().map(|it| it.anomaly.as_str()), Some("no-election"));
    let text = &found.findings[0].explanation;
    assert!(
        text.contains("no node campaigned for 4.1 s of that time. The limit is 2.0 s"),
        "{text}"
    );
    assert!(text.ends_with("There was no leader during the outage."), "{text}");
    assert_eq!(state(&[10, 11, 12, 13, 14]).state, CheckState::Holds, "the nodes keep campaigning");
    assert_eq!(state(&[]).state, CheckState::Holds, "the traces record no campaigns");
}

#[test]
fn time_in_which_the_clients_stalled_is_not_counted() {
    let promises = LivenessBounds { in_office_within_ms: Some(5_000), ..PROMISES };
    let state = |still: (u64, u64)| {
        let mut observed = observed((10, 17), &led(&[(1, 0, 30)]), promises);
        let at_work = |it: &whitewater_history::history::Operation| {
            !(still.0 * S..still.1 * S).contains(&it.invoked_at_ns)
        };
        observed.history.as_mut().unwrap().history.operations.retain(at_work);
        liveness(&observed)
    };
    assert_eq!(state((0, 0)).state, CheckState::Broken, "7.2 s");
    assert_eq!(state((11, 12)).state, CheckState::Broken, "one second is not a stall");
    assert_eq!(state((11, 14)).state, CheckState::Undecided, "4.2 s without the stall");
    assert_eq!(state((14, 16)).state, CheckState::Broken, "clients wait longer by then");
}

#[test]
fn an_outage_during_a_host_stall_is_undecided() {
    let state = |held: &[(u64, u64)]| {
        let mut observed = observed((10, 18), &led(&[(1, 0, 30)]), PROMISES);
        let starved = held.iter().map(|(for_ms, until_ms)| {
            let starved = Fact::Starved { for_ms: *for_ms, sign: StallSymptom::LateWake };
            (0, Event { time_ns: until_ms * MILLISECOND, ..starved.event() })
        });
        observed.history.as_mut().unwrap().history.nemesis.extend(starved);
        liveness(&observed)
    };
    assert_eq!(state(&[]).state, CheckState::Broken, "8.2 s, and 6 s are allowed");
    let held = state(&[(1_800, 14_100)]);
    assert_eq!(held.state, CheckState::Undecided, "{held:?}");
    assert_eq!(held.findings[0].anomaly, "held-up");
    let text = "The host machine stalled the run for 1.8 s at 12.3 s, so this is not a violation.";
    assert!(held.findings[0].explanation.contains(text), "{held:?}");
    // A stall is no excuse if the rest of the outage is too long by itself, or if it came long
    // before.
    let short = state(&[(200, 10_400)]);
    assert_eq!((short.state, short.findings.len()), (CheckState::Broken, 1), "{short:?}");
    assert_eq!(short.findings[0].anomaly, "no-service");
    assert_eq!(state(&[(3_000, 8_000)]).state, CheckState::Broken);
}

#[test]
fn the_check_does_not_hold_if_a_failover_was_given_up_before_the_bound() {
    let state = |failed_over| {
        let pause = fault("pause", &[1], 10, Some(13));
        let stored_faults = vec![StoredFault { failed_over, ..pause.clone().into() }];
        liveness(&Observed {
            faults: vec![pause],
            stored_faults,
            ..observed((10, 13), &Nodes::default(), PROMISES)
        })
        .state
    };
    assert_eq!([None, Some(true)].map(state), [CheckState::Holds; 2]);
    assert_eq!(state(Some(false)), CheckState::NotExercised);
}

/// The anomalies of a run whose clients are stopped from 10 to 20 s. n1 leads, and a last index of 0 is not reported.
fn while_idle(
    commits: fn(u64) -> [u64; 3],
    last_indexes: [u64; 3],
    faults: &[FaultRecord],
) -> String {
    let poll = |at_s: u64, node: usize| {
        let role = if node == 0 { "leader" } else { "follower" };
        // The nodes are level until shortly before the clients stop.
        let commit = commits(at_s)[node].min(if at_s < 8 { 1 } else { u64::MAX });
        let line = serde_json::json!({"node": format!("n{}", node + 1), "time_ns": at_s * S, "role": role, "term": 1, "commit": commit, "applied": 0});
        (0, serde_json::from_value(line).unwrap())
    };
    let status = Some((0..40).flat_map(|at_s| [0, 1, 2].map(|node| poll(at_s, node))).collect());
    let mut events = Events::default();
    events.phase(0, "warm-up");
    for at_s in (0..10).chain(20..30) {
        events.operation((at_s * S, at_s * S + 1), &format!("write {at_s} ok"));
    }
    events.phase(30 * S, "final");
    events.operation((40 * S, 40 * S + 1), "write 40 ok");
    let mut run = Observed {
        status,
        history: Some(events.source()),
        faults: faults.to_vec(),
        ..observed((10, 20), &Nodes::default(), PROMISES)
    };
    let load = |at_s, load: &str| {
        (
            0,
            Event {
                time_ns: at_s * S,
                ..Event::new(Process::Nemesis, EventType::Info, "load", load.into())
            },
        )
    };
    run.history.as_mut().unwrap().history.nemesis.extend([load(10, STOPPED), load(20, "usual")]);
    if faults.iter().any(|it| it.kind == "kill") {
        let killed = ProcessChange::Exited {
            how: "signal 9".into(),
            expected: true,
            last_words: Vec::new(),
        };
        let restart =
            [(10_000, killed), (10_500, ProcessChange::Started), (11_000, ProcessChange::Ready)];
        let events = restart.map(|(at_ms, change)| process(3, at_ms, change));
        run.processes.get_or_insert_default().extend(events);
    }
    for (node, last_index) in (1..).zip(last_indexes) {
        run.poll_details.add(node, 8 * S, Details { last_index, ..Details::default() });
    }
    liveness(&run).findings.iter().map(|it| it.anomaly.clone()).collect()
}

#[test]
fn an_idle_follower_with_the_leaders_log_need_not_learn_the_commit_index_again_after_a_restart() {
    let found = |kind, last_indexes| {
        let commits = |at_s| [90, 90, if (10..21).contains(&at_s) { 5 } else { 90 }];
        while_idle(commits, last_indexes, &[fault(kind, &[3], 10, Some(11))])
    };
    assert_eq!(found("kill", [90; 3]), "");
    assert_eq!(found("pause", [90; 3]), "no-catch-up");
    for last_indexes in [[90, 90, 89], [90, 90, 91], [0; 3]] {
        assert_eq!(found("kill", last_indexes), "no-catch-up", "{last_indexes:?}");
    }
}

#[test]
fn an_idle_follower_must_not_stay_behind_a_majority() {
    let found = |commits, faults: &[FaultRecord]| while_idle(commits, [0; 3], faults);
    assert_eq!(found(|at_s| [90, 90, if at_s < 25 { 5 } else { 90 }], &[]), "no-catch-up");
    let before_final_reads = |at_s| if at_s < 25 { [5; 3] } else { [90, 90, 5] };
    assert_eq!(found(before_final_reads, &[]), "no-catch-up");
    assert_eq!(
        found(
            |at_s| [90, 90, if at_s < 21 { 5 } else { 90 }],
            &[fault("partition", &[3], 9, Some(15))]
        ),
        ""
    );
    assert_eq!(found(|at_s| [90, 90, at_s], &[]), "", "it is only slow");
    assert_eq!(found(|at_s| [90, 90, if at_s < 16 { 5 } else { 90 }], &[]), "");
    assert_eq!(found(|_| [91, 90, 90], &[]), "", "only the leader is ahead");
    assert_eq!(found(|_| [90, 90, 0], &[]), "", "it is a witness");
    assert_eq!(
        found(|at_s| if at_s < 10 { [89; 3] } else { [90, 90, 89 + at_s / 21] }, &[]),
        "",
        "it learns the commit index with the next entry"
    );
}

/// One poll of each of five nodes in each of 40 seconds. `status` completes a follower of n1 in term 1.
fn polls(status: impl Fn(u64, u64, StatusPoll) -> Option<StatusPoll>) -> Vec<(u32, StatusPoll)> {
    let poll = |(second, node): (u64, u64)| {
        let role = if node == 1 { "leader" } else { "follower" }.into();
        let usual = StatusPoll {
            node: format!("n{node}"),
            time_ns: second * S,
            role,
            term: 1,
            leader: Some("n1".into()),
            commit: 1 + second.min(25),
            is_final: second == 39,
            ..StatusPoll::default()
        };
        Some((1, status(second, node, usual)?))
    };
    (0..40).flat_map(|second| (1..=5).map(move |node| (second, node))).filter_map(poll).collect()
}

fn anomalies(observed: &Observed) -> (CheckState, String) {
    let check = liveness(observed);
    (check.state, check.findings.iter().map(|it| it.anomaly.clone()).collect())
}

#[test]
fn a_fault_excuses_an_outage_only_as_far_as_its_footprint_goes() {
    let state = |footprint| {
        let status = Some(polls(|_, _, it| Some(it)));
        let mut observed = Observed { status, ..observed((10, 20), &Nodes::default(), PROMISES) };
        add_fault(&mut observed, 9..21, footprint);
        liveness(&observed).state
    };
    let [leader, follower] = [1_u64, 2].map(NodeSet::of);
    for footprint in [
        Footprint::default(),
        Footprint { changing: follower, ..Footprint::default() },
        Footprint { impaired: follower, ..Footprint::default() },
        cut_off(&[1, 2, 3]),
    ] {
        assert_eq!(state(footprint.clone()), CheckState::Broken, "{footprint:?}");
    }
    assert_eq!(state(Footprint { impaired: leader, ..Footprint::default() }), CheckState::Holds);
}

#[test]
fn a_cluster_that_stays_stuck_is_caught_on_a_machine_that_is_always_busy() {
    let state = |silent| {
        let mut observed = observed(silent, &Nodes::default(), PROMISES);
        let busy = Fact::Starved { for_ms: 30_000, sign: StallSymptom::CpuPressure }.event();
        observed
            .history
            .as_mut()
            .unwrap()
            .history
            .nemesis
            .push((0, Event { time_ns: 30 * S, ..busy }));
        liveness(&observed).state
    };
    use CheckState::{Broken, Holds, Undecided};
    assert_eq!([(5, 10), (5, 15), (5, 25)].map(state), [Holds, Undecided, Broken]);
}

#[test]
fn elections_that_keep_failing_on_an_overloaded_machine_prove_nothing() {
    let state = |(is_electing, for_ms), is_without_clients| {
        let status = polls(|second, _, it| {
            let term = if is_electing { second.clamp(4, 25) } else { 1 };
            let role = if (5..25).contains(&second) { "follower".into() } else { it.role.clone() };
            Some(StatusPoll { term, role, ..it })
        });
        let mut observed = observed((5, 25), &Nodes::default(), PROMISES);
        (observed.status, observed.is_without_clients) = (Some(status), is_without_clients);
        let nemesis = &mut observed.history.as_mut().unwrap().history.nemesis;
        let busy = Fact::Starved { for_ms, sign: StallSymptom::CpuPressure };
        nemesis.push((0, Event { time_ns: 20 * S, ..busy.event() }));
        liveness(&observed).state
    };
    use CheckState::{Broken, Undecided};
    for is_without_clients in [false, true] {
        let states =
            [(true, 8_000), (true, 1_000), (false, 8_000)].map(|it| state(it, is_without_clients));
        assert_eq!(states, [Undecided, Broken, Broken], "{is_without_clients}");
    }
}

#[test]
fn nodes_that_miss_their_polls_on_an_overloaded_machine_prove_nothing() {
    let state = |for_ms| {
        let mut observed = observed((5, 25), &Nodes::default(), PROMISES);
        observed.status = Some(polls(|second, _, it| (!(5..25).contains(&second)).then_some(it)));
        let nemesis = &mut observed.history.as_mut().unwrap().history.nemesis;
        let busy = Fact::Starved { for_ms, sign: StallSymptom::CpuPressure };
        nemesis.push((0, Event { time_ns: 25 * S, ..busy.event() }));
        liveness(&observed).state
    };
    assert_eq!([20_000, 1_000].map(state), [CheckState::Undecided, CheckState::Broken]);
}

#[test]
fn an_outage_in_which_the_clients_sent_nothing_is_no_pass() {
    let mut observed = observed((0, 0), &Nodes::default(), PROMISES);
    let operations = &mut observed.history.as_mut().unwrap().history.operations;
    operations.retain(|it| !(10 * S..20 * S).contains(&it.invoked_at_ns));
    assert_eq!(anomalies(&observed), (CheckState::Undecided, "too-little-service".into()));
}

#[test]
fn a_server_whose_writes_were_abandoned_may_only_be_slow() {
    // Writes time out after a second from second 10 to second 20. `other` is one more in that time.
    let state = |is_committing: bool, other: Option<((u64, u64), &str)>, patient_s: u64| {
        let mut events = Events::default();
        events.phase(0, "warm-up");
        for at_s in 0..30 {
            let outcome = if (10..20).contains(&at_s) { "write 7 info" } else { "write 7 ok" };
            events.operation((at_s * S, at_s * S + 9 * S / 10), outcome);
        }
        if let Some(((from_s, to_s), what)) = other {
            events.operation((from_s * S + 1, to_s * S), what);
        }
        events.phase(30 * S, "final");
        let commit = |it: &StatusPoll| if is_committing { it.commit } else { 5 };
        let mut observed = Observed {
            history: Some(events.source()),
            status: Some(polls(|_, _, it| Some(StatusPoll { commit: commit(&it), ..it }))),
            target: Some(TargetOutline::default()),
            ..observed((0, 0), &Nodes::default(), PROMISES)
        };
        add_fact(&mut observed, 30, &ClusterFact::PatientWrite { invoked_at_ns: patient_s * S });
        liveness(&observed).state
    };
    assert_eq!(state(false, None, 2), CheckState::Broken);
    assert_eq!(state(true, None, 2), CheckState::Undecided);
    assert_eq!(state(true, None, 12), CheckState::Broken);
    assert_eq!(state(false, Some(((14, 18), "write 8 ok")), 2), CheckState::Undecided);
    assert_eq!(state(false, Some(((17, 19), "write 8 ok")), 2), CheckState::Broken);
}

/// A run with these polls, whose clients write in each second until its final phase.
fn written(status: Vec<(u32, StatusPoll)>) -> Observed {
    let mut events = Events::default();
    for (at_s, phase) in [(0, "warm-up"), (28, "recovery"), (30, "final"), (31, "quiesce")] {
        events.phase(at_s * S, phase);
    }
    (0..30)
        .for_each(|at_s| events.operation((at_s * S, at_s * S + 1), &format!("write {at_s} ok")));
    Observed {
        history: Some(events.source()),
        status: Some(status),
        ..observed((0, 0), &Nodes::default(), PROMISES)
    }
}

#[test]
fn a_follower_must_not_stand_still_under_load() {
    let frozen = |until_s: u64| {
        let is_frozen = |second, node| node == 3 && (5..until_s).contains(&second);
        let poll = |second, node, it| {
            Some(if is_frozen(second, node) { StatusPoll { commit: 5, ..it } } else { it })
        };
        anomalies(&written(polls(poll)))
    };
    assert_eq!(frozen(25), (CheckState::Undecided, "left-behind".into()));
    assert_eq!(frozen(9), (CheckState::Holds, String::new()));
}

#[test]
fn short_faults_do_not_hide_a_follower_that_stands_still_but_restarts_excuse_it() {
    let interrupted = |is_restarted: bool| {
        let mut observed = written(polls(|second, node, it| {
            Some(if node == 3 && (5..25).contains(&second) {
                StatusPoll { commit: 5, ..it }
            } else {
                it
            })
        }));
        for second in [10, 15, 20] {
            let paused = Footprint { paused: NodeSet::of(3_u64), ..Footprint::default() };
            add_fault(&mut observed, second..second + 1, paused);
            let exit = ProcessChange::Exited {
                how: "signal 9".into(),
                expected: true,
                last_words: Vec::new(),
            };
            let restart = [
                process(3, second * 1_000, exit),
                process(3, second * 1_000 + 500, ProcessChange::Ready),
            ];
            observed
                .processes
                .as_mut()
                .unwrap()
                .extend(restart.into_iter().filter(|_| is_restarted));
        }
        anomalies(&observed).1
    };
    assert_eq!([false, true].map(interrupted), ["left-behind", ""]);
}

#[test]
fn a_follower_must_answer_and_know_the_leader_throughout_with_and_without_clients() {
    let changes: [fn(StatusPoll) -> Option<StatusPoll>; 3] = [
        |_| None,
        |it| Some(StatusPoll { leader: None, ..it }),
        |it| Some(StatusPoll { term: 2, ..it }),
    ];
    for (change, is_without_clients) in changes.into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        let until = |until_s: u64| {
            let status = polls(|second, node, it| {
                let it = StatusPoll { commit: 0, ..it };
                if node == 3 && (5..until_s).contains(&second) { change(it) } else { Some(it) }
            });
            anomalies(&Observed { is_without_clients, ..written(status) }).1
        };
        assert_eq!([9, 25].map(until), ["", "left-behind"]);
    }
}

#[test]
fn a_removed_node_is_not_the_leader_that_a_majority_without_clients_needs() {
    let removing = |node: u64| {
        let mut observed =
            Observed { is_without_clients: true, ..written(polls(|_, _, it| Some(it))) };
        let (all, changing) = ((1..=5_u64).collect::<NodeSet>(), NodeSet::of(node));
        add_fault(&mut observed, 5..20, Footprint { changing, ..Footprint::default() });
        for (second, nodes) in [(1, all), (5, all - changing), (20, all)] {
            add_fact(&mut observed, second, &ClusterFact::Voters { nodes });
        }
        anomalies(&observed).1
    };
    assert_eq!([1, 2].map(removing), ["no-leader", ""]);
}

#[test]
fn a_follower_with_every_entry_need_not_learn_the_last_commit_index() {
    // The leader commits entry 27 after the last write has begun.
    let is_accused = |last_index, own_commit: u64| {
        let mut observed = written(polls(|second, node, it| {
            let commit =
                (it.commit + u64::from(second >= 30)).min(if node == 3 { own_commit } else { 27 });
            Some(StatusPoll { commit, applied: commit, ..it })
        }));
        observed.poll_details.add(3, 30 * S, Details { last_index, ..Details::default() });
        crate::run::observed::final_state::stuck_followers(&observed).contains(3_u64)
    };
    assert_eq!([is_accused(27, 26), is_accused(26, 26), is_accused(27, 25)], [false, true, true]);
}

#[test]
fn a_growing_log_does_not_hide_that_a_follower_stopped_applying_for_a_while() {
    let stuck = |until_s: u64| {
        anomalies(&written(polls(|second, node, it| {
            let is_stuck = node == 3 && (5..until_s).contains(&second);
            Some(StatusPoll { applied: if is_stuck { 5 } else { it.commit }, ..it })
        })))
    };
    assert_eq!(stuck(25), (CheckState::Undecided, "left-behind".into()));
    assert_eq!(stuck(9), (CheckState::Holds, String::new()));
}

#[test]
fn a_follower_must_apply_what_it_has_committed() {
    let applying = |limit: u64| {
        anomalies(&written(polls(|second, node, it| {
            let limit = if node == 3 && second > 25 { limit } else { u64::MAX };
            Some(StatusPoll { applied: if it.is_final { 0 } else { it.commit.min(limit) }, ..it })
        })))
    };
    assert_eq!(applying(0), (CheckState::Undecided, "member-not-working".into()));
    assert_eq!(applying(26), (CheckState::Holds, String::new()));
}

#[test]
fn a_voter_must_not_end_the_run_without_its_vote() {
    let listed = |lists: [u64; 3]| {
        let mut observed = written(polls(|_, _, it| Some(it)));
        for (second, last) in (1..).zip(lists) {
            add_fact(&mut observed, second, &ClusterFact::Voters { nodes: (1..=last).collect() });
        }
        anomalies(&observed).1
    };
    assert_eq!([[5, 4, 4], [5, 4, 5], [4, 4, 4]].map(listed), ["member-not-working", "", ""]);
}

#[test]
fn a_permanent_learner_need_not_serve_a_final_read() {
    let mut observed = written(polls(|_, _, it| Some(it)));
    add_fact(&mut observed, 1, &ClusterFact::Voters { nodes: (1..=4_u64).collect() });
    assert_eq!(Vec::from_iter(observed.expected_readers()), ["n1", "n2", "n3", "n4"]);
}

#[test]
fn every_node_must_end_the_run_as_a_working_member() {
    let found = |change: fn(StatusPoll) -> Option<StatusPoll>, last_index: u64| {
        let mut observed =
            written(polls(
                |second, node, it| if node == 3 && second >= 27 { change(it) } else { Some(it) },
            ));
        for (node, last_index) in [(1, 27), (2, 27), (3, last_index), (4, 27)] {
            observed.poll_details.add(node, 27 * S, Details { last_index, ..Details::default() });
        }
        let check = liveness(&observed);
        check
            .findings
            .iter()
            .map(|it| format!("{:?} {}", it.state, it.explanation))
            .collect::<String>()
    };
    assert_eq!([found(Some, 27), found(Some, 0)], [""; 2]);
    let says = |text: String, words: &str| {
        assert!(text.starts_with("Undecided") && text.contains(words), "{text}")
    };
    says(found(|_| None, 27), "n3 did not answer status requests");
    says(found(|it| Some(StatusPoll { commit: 0, ..it }), 27), "n3 had committed only 0 of 26");
    says(found(|it| Some(StatusPoll { leader: None, ..it }), 27), "n3 did not follow the leader");
    says(found(Some, 26), "n3 had only 26 of the 27 entries");
}
