//! Programs against the fake backend. `sim/tests/programs.rs` compares random ones with their documented meaning.

use whitewater_checker::internal::{CrashPoint, Side, StatementOutcome};
use whitewater_target::Rejoin;

use super::*;
use crate::nemesis::TriggerEventKind;
use crate::nemesis::tests::{
    Evidence, FakeBackend, FakeMembership, execute_with, interpreting, times,
};

/// A cluster in which n1 acknowledges writes from this time on.
fn serving_from(at_ms: u64) -> FakeBackend {
    let mut backend = FakeBackend::default();
    backend.writes_from_ms.insert(1, at_ms);
    backend
}

fn spans(backend: FakeBackend, program: &str) -> Vec<(u64, u64)> {
    let (_, mut records) = execute_with(backend, &mut interpreting(program), &[]);
    records.sort_by_key(|record| record.id);
    records.iter().map(times).collect()
}

fn vote(at_ms: u64, node: u32) -> (u64, TriggerEvent) {
    (at_ms, TriggerEvent::new(0, node, TriggerEventKind::Voted))
}

/// A vote comes at 150 ms.
fn updates(program: &str) -> Vec<FaultUpdate> {
    let (mut backend, mut interpreter, mut acts) =
        (serving_from(0), interpreting(program), ActiveActs::default());
    for at_ms in 0..60_000 {
        backend.now_ns = at_ms * MILLISECOND;
        if at_ms == 150 {
            interpreter.on_event(backend.now_ns, &vote(0, 2).1);
        }
        interpreter.step(&mut backend, &mut acts);
    }
    assert!(interpreter.is_over(), "{program}");
    interpreter.take_updates()
}

#[test]
fn a_line_waits_for_the_effect_of_the_previous_one_and_no_gap_opens_between_them() {
    let program = "start a: hold leader for 100ms until write within 5s\nstart b: kill chosen for 100ms\npause minority for 100ms replacing a+b";
    for failover_ms in [300, 3_000] {
        let mut backend = serving_from(0);
        backend.writes_from_ms.insert(2, failover_ms);
        let end_ms = failover_ms + 100;
        assert_eq!(
            spans(backend, program),
            [(0, end_ms), (failover_ms, end_ms + 1), (end_ms, end_ms + 100)]
        );
    }
}

#[test]
fn a_sequence_waits_for_the_cluster_to_serve_but_not_forever() {
    assert_eq!(spans(serving_from(500), "start pause chosen for 100ms"), [(500, 600)]);
    assert_eq!(spans(FakeBackend::default(), "start pause chosen for 100ms"), [(2_800, 2_900)]);
}

#[test]
fn a_sequence_can_begin_at_once_or_be_left_out_when_it_is_late() {
    let with =
        |head| spans(serving_from(500), &format!("sequence at 0s {head} {{\npause n2 for 9ms\n}}"));
    assert_eq!(
        ["(at-once)", "before 1s", "before 400ms"].map(with),
        [[(0, 9)], [(500, 509)], [(0, 0)]]
    );
}

#[test]
fn only_the_end_of_its_sequence_waits_for_a_meanwhile_and_not_for_its_event() {
    let with = |lines: &str| {
        let mut backend = serving_from(0);
        backend.starts_ms = 300;
        spans(
            backend,
            &format!("{lines}\npause n2 for 10ms\nsequence at 0s {{\npause n2 for 10ms\n}}"),
        )
    };
    assert_eq!(with("meanwhile pause n3 for 500ms"), [(0, 500), (0, 10), (500, 510)]);
    assert_eq!(with("start a: kill n3\nmeanwhile stop a"), [(0, 300), (0, 10), (300, 310)]);
    assert_eq!(with("meanwhile kill on vote optional"), [(0, 0), (0, 10), (10, 20)]);
}

#[test]
fn a_node_that_is_being_removed_is_restarted_for_as_long_as_it_is_listed_as_a_voter() {
    let is_restarted = |voters: &[u32]| {
        let membership = FakeMembership::new(Rejoin::AddThenStartEmpty, Evidence::Commit, 0);
        let mut backend = FakeBackend::with_membership(membership);
        backend.voters = voters.iter().copied().collect();
        let program = "sequence (at-once) {\nstart a: kill n2\nstart request-remove n2\nstop a\nwait for 1s\n}";
        let (backend, _) = execute_with(backend, &mut interpreting(program), &[]);
        backend.starts[0].0 < 1_000
    };
    assert_eq!([is_restarted(&[1, 2]), is_restarted(&[1])], [true, false]);
}

#[test]
fn no_fault_repairs_a_follower_that_does_not_catch_up() {
    let started_ms = |lags_until_ms| {
        let mut backend = serving_from(0);
        backend.lags_until_ms = lags_until_ms;
        execute_with(backend, &mut interpreting("kill leader for 100ms"), &[]).1[0]
            .started_at_ns
            .map(|it| it / MILLISECOND)
    };
    assert_eq!([0, 4_000, 99_000].map(started_ms), [Some(0), Some(4_000), None]);
}

#[test]
fn a_node_that_does_not_answer_after_its_restart_holds_up_no_line() {
    let mut backend = serving_from(0);
    backend.starts_ms = 5_000;
    assert_eq!(
        spans(backend, "kill chosen for 100ms\npause leader for 100ms"),
        [(0, 5_100), (1_200, 1_300)]
    );
}

#[test]
fn a_crash_hits_the_halted_node_and_the_next_sequence_can_choose_that_node() {
    let program = "kill followers on step within 1s for 100ms\nsequence at 0s {\nkill chosen for 100ms same-node\n}";
    let point = CrashPoint { step: Default::default(), side: Side::Before };
    let halted = |node| TriggerEvent::new(0, node, TriggerEventKind::Halted(point.clone()));
    for node in [2, 3] {
        let (backend, _) = execute_with(
            serving_from(0),
            &mut interpreting(program),
            &[(10, halted(1)), (20, halted(node))],
        );
        assert_eq!(backend.starts, [(120, node), (221, node)]);
    }
}

#[test]
fn a_sequence_is_covered_only_if_no_wait_has_timed_out() {
    let program = "sequence it {\nkill chosen on vote within 100ms anyway for 100ms until write within 200ms anyway\n}";
    for (has_event, has_write) in [(true, true), (false, true), (true, false)] {
        let (mut backend, mut interpreter) = (serving_from(0), interpreting(program));
        backend.outage_ms = 1..if has_write { 1 } else { 9_000 };
        execute_with(backend, &mut interpreter, has_event.then(|| vote(10, 2)).as_slice());
        assert_eq!(
            u64::from(interpreter.concluded.contains(&("it".into(), true))),
            u64::from(has_event && has_write)
        );
    }
}

#[test]
fn a_wait_takes_an_event_of_its_own_nodes_and_passes_that_node_on() {
    let program = "wait followers on vote for 100ms\nkill previous for 100ms";
    for node in [2, 3] {
        let (backend, records) = execute_with(
            serving_from(0),
            &mut interpreting(program),
            &[vote(10, 1), vote(20, node)],
        );
        assert_eq!((backend.starts, records.len()), (vec![(220, node)], 1));
    }
}

#[test]
fn a_target_without_a_commit_index_is_not_awaited_to_catch_up() {
    assert!(
        spans(serving_from(0), "wait all on caught-up within 5s anyway\npause chosen for 100ms")[0]
            .0
            < 500
    );
}

#[test]
fn an_idle_cluster_is_left_alone_until_it_has_caught_up_or_its_bound_has_passed() {
    // The sequence begins during a pause, because it would not begin on a healthy cluster with a lagging node.
    let program = "at 0s pause-follower for 50ms\nsequence at 10ms {\nload stopped\nkill on caught-up within 100ms anyway for 10ms\n}";
    for (lags_until_ms, expected_ms) in [(3_000, 3_000), (50_000, 50 + 6_500)] {
        let (mut backend, mut interpreter) = (serving_from(0), interpreting(program));
        backend.lags_until_ms = lags_until_ms;
        interpreter.demand(LivenessDemand { bound_ms: Some(5_000), ..Default::default() });
        assert_eq!(times(&execute_with(backend, &mut interpreter, &[]).1[1]).0, expected_ms);
    }
}

#[test]
fn a_node_with_the_leaders_log_is_awaited_only_if_a_write_has_followed_the_last_fault() {
    let program = "at 0s pause-follower for 50ms\nsequence at 10ms {\nload stopped\nkill on caught-up within 100ms anyway for 10ms\n}";
    let waits = |outage_ms| {
        let (mut backend, mut interpreter) = (serving_from(0), interpreting(program));
        (backend.lags_until_ms, backend.last_index, backend.outage_ms) = (3_000, 9, outage_ms);
        interpreter.demand(LivenessDemand { bound_ms: Some(5_000), ..Default::default() });
        times(&execute_with(backend, &mut interpreter, &[]).1[1]).0 >= 3_000
    };
    assert_eq!([waits(0..0), waits(20..4_000)], [true, false]);
}

#[test]
fn the_next_sequence_does_not_repair_reads_that_fail() {
    let (mut backend, mut interpreter) = (serving_from(0), interpreting("pause n2 for 10ms"));
    let until_ms = backend.timing().recovers_within_ms() + 1_000;
    backend.reads_fail_until_ms = until_ms;
    interpreter.demand(LivenessDemand { bound_ms: Some(until_ms), ..Default::default() });
    assert_eq!(times(&execute_with(backend, &mut interpreter, &[]).1[0]).0, until_ms);
}

#[test]
fn an_outermost_at_keeps_its_time_and_its_started_fault() {
    let program = "pause n2 until 3000 writes within 9s\nat 2s start pause n3";
    assert_eq!(spans(serving_from(0), program), [(0, 3_000), (2_000, 3_000)]);
}

#[test]
fn a_program_is_incomplete_unless_one_try_has_every_required_statement() {
    use StatementOutcome::*;
    for (program, expected, is_complete) in [
        ("pause n2 for 10ms\npause n2 for 10ms", &[Happened][..], true),
        ("start kill n2 for 9ms\npause n2 for 10ms", &[NoEffect; 4], false),
        ("start kill n2 for 9ms\npause n2 for 10ms optional", &[NoEffect], true),
        ("\nkill on vote within 9s plus 5s optional", &[Happened], true),
        ("\nkill on vote within 100ms", &[TimedOut, Happened], true),
        ("\nkill on vote within 100ms\nat 1s wait", &[TimedOut], false),
        ("\npause leader until write within 50ms", &[TimedOut], false),
        ("start kill all for 9ms\nkill-leader\nat 0s wait", &[Skipped], false),
        ("start pause n2 for 3s\nparallel {\nat 1s wait\n}", &[Late], false),
    ] {
        let all = updates(program);
        let line = if expected == [Late] { 3 } else { 2 };
        let outcomes = all.iter().filter_map(|it| match it {
            FaultUpdate::Statement(it) if it.line == line => Some(it.outcome),
            _ => None,
        });
        assert_eq!(Vec::from_iter(outcomes), expected, "{program}");
        let is_named = |it: &_| matches!(it, FaultUpdate::Incomplete(text) if text.starts_with(&format!("line {line} ")));
        assert_eq!(!all.iter().any(is_named), is_complete, "{program}");
    }
}

#[test]
fn an_inner_sequence_keeps_the_roles_and_gives_back_the_load() {
    let all = updates(
        "load heavy\npause chosen+n1 for 9ms\nparallel {\nrepeat 9 {\nsequence {\nload stopped\npause chosen for 9ms\n}\nwait for 1ms\n}\n}",
    );
    let (mut nodes, mut loads) = (Vec::new(), Vec::new());
    for update in all {
        match update {
            FaultUpdate::Begins(it) => nodes.extend(it.nodes),
            FaultUpdate::Load(it) => loads.push(it),
            _ => {}
        }
    }
    nodes.dedup();
    assert_eq!((nodes.len(), &*nodes[0]), (2, "n1"), "{nodes:?}");
    assert_eq!(loads[..3], [Load::Heavy, Load::Stopped, Load::Heavy]);
    assert_eq!(loads.last(), Some(&Load::Usual));
}

#[test]
fn the_lines_after_a_new_leader_know_it_before_any_poll() {
    let program = "wait on new-leader\npause current-leader for 9ms\nparallel {\nsequence (new-roles) {\npause leader for 9ms\n}\n}";
    let led = (10, TriggerEvent::new(0, 3, TriggerEventKind::Led { term: 2 }));
    let (_, records) = execute_with(serving_from(0), &mut interpreting(program), &[led]);
    assert_eq!(Vec::from_iter(records.into_iter().flat_map(|it| it.nodes)), ["n3", "n3"]);
}

#[test]
fn a_pause_comes_before_a_kill_and_postpones_it_unless_that_must_begin_at_once() {
    let run = |options: &str| {
        let program = format!(
            "sequence at 0s {{\npause chosen for 100ms\n}}\nsequence at 0s {options} {{\nkill chosen for 100ms\n}}"
        );
        let (mut backend, mut interpreter, mut acts) =
            (serving_from(0), interpreting(&program), ActiveActs::default());
        interpreter.pause_after(0);
        let mut done_at_pause = None;
        for at_ms in 0..9_000 {
            backend.now_ns = at_ms * MILLISECOND;
            if at_ms == 5_000 {
                done_at_pause = interpreter.is_paused().then_some(interpreter.outcomes.len());
                interpreter.resume(backend.now_ns);
            }
            interpreter.step(&mut backend, &mut acts);
            interpreter.take_updates();
        }
        assert!(interpreter.is_over() && interpreter.is_examinable());
        (done_at_pause, interpreter.outcomes[1].started_at_ns >= Some(5_000 * MILLISECOND))
    };
    assert_eq!([run(""), run("(at-once)")], [(Some(1), true), (None, false)]);
}
