//! Tests that the advice of a check that was not exercised fits the run.

use whitewater_history::analysis::CheckState;
use whitewater_raft::event::{Event, Record, Role};

use super::Observed;
use crate::recording::bounds::{ElectionSettings, LivenessBounds};
use crate::recording::target::TargetOutline;
use crate::{Options, Recorded, check_recorded};

/// The reason and the advice of a check, in a run whose trace has one real election.
fn advice(name: &str, pre_vote: bool) -> (String, String) {
    let settings = ElectionSettings {
        nodes: 3,
        timeout_ms: (150, 300),
        tick_ms: 10,
        window_ms: 10,
        load: 1,
        client_ms: 1_000,
        pre_vote,
    };
    let (role, event) = (Role::Candidate, Event::Campaign { pre_vote: false, transfer: false });
    let trace = [Record { node: 1, boot: 1, seq: 1, time_ns: 1, term: 1, role, event }];
    let promises = Some(LivenessBounds::from_settings(&settings));
    let run = Recorded { trace: &trace, promises, ..Recorded::default() };
    let checks = check_recorded(&run, &Options::default()).unwrap().checks;
    let check = checks.into_iter().find(|check| check.name == name).unwrap();
    assert_eq!(check.state, CheckState::NotExercised, "{check:?}");
    (check.summary, check.exercise.unwrap())
}

#[test]
fn checks_that_need_pre_vote_suggest_it_only_if_it_was_disabled() {
    for name in ["undisturbed-leader", "election-timeouts"] {
        let (why, how) = advice(name, false);
        assert_eq!(why, "pre-vote was disabled in this run", "{name}");
        assert!(how.contains("--seed"), "{name}: {how}");
        let (why, how) = advice(name, true);
        assert!(!why.contains("disabled") && !how.contains("--seed"), "{name}: {why}, {how}");
    }
    assert!(!advice("snapshot", false).0.contains("pre-vote"), "it does not need pre-vote");
}

#[test]
fn a_third_party_run_is_not_advised_to_use_whitewater_run() {
    let observed = Observed { target: Some(TargetOutline::default()), ..Observed::default() };
    let check = super::liveness::liveness(&observed);
    assert_eq!(check.summary, "no liveness bounds are known for this target");
    assert!(!check.exercise.unwrap().contains("whitewater run"));
}
