//! Tests the check that election timeouts are randomized.

use whitewater_checker::recording::bounds::LivenessBounds;
use whitewater_history::analysis::CheckState;

use super::script::{Verdicts, check_promised};

const NAME: &str = "election-timeouts";

/// Checks a lone node that waits these times between pre-votes, and hears from a leader `until_ms`
/// after the last one.
fn check(waits_ms: impl Iterator<Item = u64>, until_ms: u64) -> Verdicts {
    let mut at_ms = 1_000;
    let mut script = format!("1 boot; 1 term 1; at {at_ms}; 1 try");
    for wait_ms in waits_ms {
        at_ms += wait_ms;
        script += &format!("; at {at_ms}; 1 try");
    }
    script += &format!("; at {}; 1 stepdown", at_ms + until_ms);
    let promises = LivenessBounds { timeouts_ms: Some((300, 600)), ..LivenessBounds::default() };
    check_promised(&script, promises, &[])
}

#[test]
fn equal_timeouts_are_found_where_there_are_enough_of_them() {
    let words = "Of 41 waits between two pre-votes of a node, 40 ended within";
    check((0..40).map(|at| 300 + at % 7), 500).fires(NAME, "equal-timeouts", words);
    let luck = check((0..10).map(|_| 300), 500);
    assert_eq!(luck.state(NAME), CheckState::Holds, "{luck}");
    let different = check((0..40).map(|at| 300 + at * 8 % 300), 500);
    assert_eq!(different.state(NAME), CheckState::Holds, "{different}");
}

#[test]
fn a_wait_that_something_else_ended_does_not_count() {
    // The wait was early, but it must not count if a longer wait would have been interrupted.
    let summary = |until_ms| check([310].into_iter(), until_ms).summary(NAME).to_owned();
    assert_eq!(summary(20), "no node started two pre-votes in a row");
    assert_eq!(summary(100), "1 of 1 waits were short");
}
