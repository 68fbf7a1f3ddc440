//! Small histories with verdicts found by brute force, for testing the direct methods of sets and counters.
//!
//! `WHITEWATER_EXHAUSTIVE=4` raises the size up to which all histories are tried, and `WHITEWATER_RANDOM=20000` the
//! number of random ones.

use std::collections::HashSet;
use std::fmt::{Debug, Write};
use std::time::{Duration, Instant};

use super::ModelKind;
use crate::analysis::Finding;
use crate::generate::{Accumulating, Random};
use crate::history::History;
use crate::internal::written::source;
use crate::linear::context::{CheckContext, Decision, Evidence};
use crate::linear::search::Budget;
use crate::linear::witness::Confirmed;

/// An operation with its result. Its meaning is defined here again, independently of the checker's models.
pub(super) trait Action: Copy + Debug {
    /// The next state, or `None` if the result is impossible. The initial state is 0.
    fn step(self, state: i64) -> Option<i64>;

    /// The name, the invocation's value and the completion's value.
    fn json(self) -> (&'static str, String, String);
}

/// Operations in order of invocation. Each has the number of the last operation that is invoked before it
/// completes, or `None` if its outcome is unknown. This describes every real-time order.
#[derive(Debug)]
pub(super) struct Small<A>(pub(super) Vec<(A, Option<usize>)>);

impl<A: Action> Small<A> {
    pub(super) fn is_linearizable(&self) -> bool {
        self.extends(0, 0, &mut HashSet::new())
    }

    fn extends(&self, placed: u32, state: i64, seen: &mut HashSet<(u32, i64)>) -> bool {
        let waiting = || self.0.iter().enumerate().filter(|(number, _)| placed >> number & 1 == 0);
        let Some(last) = waiting().filter_map(|(_, (_, end))| *end).min() else { return true };
        seen.insert((placed, state))
            && waiting().take_while(|&(number, _)| number <= last).any(|(number, (action, _))| {
                action
                    .step(state)
                    .is_some_and(|next| self.extends(placed | 1 << number, next, seen))
            })
    }

    pub(super) fn text(&self) -> String {
        let mut text = String::new();
        let mut line = |process: usize, kind: &str, f: &str, value: &str| {
            writeln!(text, r#"{{"process":{process},"type":"{kind}","f":"{f}","value":{value}}}"#)
                .unwrap();
        };
        for (number, (action, _)) in self.0.iter().enumerate() {
            let (f, argument, _) = action.json();
            line(number, "invoke", f, &argument);
            for (process, (action, _)) in
                self.0.iter().enumerate().filter(|it| it.1.1 == Some(number))
            {
                let (f, _, result) = action.json();
                line(process, "ok", f, &result);
            }
        }
        text
    }
}

pub(super) fn size_from(variable: &str, default: usize) -> usize {
    std::env::var(variable).ok().and_then(|number| number.parse().ok()).unwrap_or(default)
}

/// Tests every history of `size` operations. `test` returns the verdict; both verdicts must occur.
pub(super) fn test_all<A: Action>(
    size: usize,
    answered: &[A],
    unknown: &[A],
    test: impl Fn(&Small<A>) -> bool,
) {
    let choices = |number: usize| -> Vec<(A, Option<usize>)> {
        let ends =
            answered.iter().flat_map(|&action| (number..size).map(move |end| (action, Some(end))));
        ends.chain(unknown.iter().map(|&action| (action, None))).collect()
    };
    let choices: Vec<_> = (0..size).map(choices).collect();
    let histories = (0..choices.iter().map(Vec::len).product()).map(|mut digits: usize| {
        let choose = |choices: &Vec<(A, Option<usize>)>| {
            let choice = choices[digits % choices.len()];
            digits /= choices.len();
            choice
        };
        Small(choices.iter().map(choose).collect())
    });
    count_verdicts(histories, test);
}

/// Tests random histories of up to 12 operations. `draw` returns an action that is valid in the given state, and
/// whether its outcome may be unknown. In some histories it is given a wrong state once.
pub(super) fn test_random<A: Action>(
    draw: impl Fn(&mut Random, i64) -> (A, bool),
    test: impl Fn(&Small<A>) -> bool,
) {
    let history = |seed: usize| {
        let mut random = Random::new(seed as u64);
        let (size, spread) = (4 + random.below(9), 1 + random.below(8));
        let (wrong, mut states, mut calls) = (random.below(size), vec![0], Vec::new());
        for turn in 0..size {
            let state = states[turn as usize];
            let shown = if turn == wrong {
                states[random.below(turn + 1) as usize] ^ (seed as i64 & 1)
            } else {
                state
            };
            let (action, may_time_out) = draw(&mut random, shown);
            let is_unknown = may_time_out && random.below(4) == 0;
            let takes_effect = !is_unknown || random.below(2) == 0;
            states.push(action.step(state).filter(|_| takes_effect).unwrap_or(state));
            let (begin, end) =
                (2 * turn + 8 - random.below(spread), 2 * turn + 8 + random.below(spread));
            calls.push((begin, (!is_unknown).then_some(end), action));
        }
        calls.sort_by_key(|call| call.0);
        let last_invoked = |end: u64| calls.partition_point(|call| call.0 <= end) - 1;
        Small(calls.iter().map(|&(_, end, action)| (action, end.map(last_invoked))).collect())
    };
    count_verdicts((0..size_from("WHITEWATER_RANDOM", 600)).map(history), test);
}

fn count_verdicts<A>(histories: impl Iterator<Item = Small<A>>, test: impl Fn(&Small<A>) -> bool) {
    let mut counts = [0, 0];
    histories.for_each(|history| counts[usize::from(test(&history))] += 1);
    println!("{} violations, {} passes", counts[0], counts[1]);
    assert!(counts[0] * 50 > counts[1] && counts[1] * 50 > counts[0], "{counts:?}");
}

pub(super) fn generated(settings: &str) -> History {
    let mut text = Vec::new();
    assert!(settings.parse::<Accumulating>().unwrap().write(&mut text).unwrap(), "{settings}");
    source(text).history
}

/// Runs `test` on the operations of a history's only key.
pub(super) fn with_key<R>(
    history: &History,
    model: ModelKind,
    test: impl FnOnce(&CheckContext<'_>, &[u32]) -> R,
) -> R {
    let budget = &Budget::new(Instant::now() + Duration::from_secs(600), 1 << 30);
    let setting = CheckContext { history, model, known: &Evidence::new(history, None), budget };
    test(&setting, setting.operations(0))
}

/// The finding for a violation, which the second checker must confirm.
pub(super) fn finding(
    setting: &CheckContext<'_>,
    operations: &[u32],
    decision: &Decision,
) -> Finding {
    assert_eq!(decision.linearizable, Some(false));
    match setting.explain(operations, decision, setting.budget.deadline) {
        Confirmed::Finding(finding) => *finding,
        Confirmed::Unconfirmed(why) => panic!("{why}: {:#?}", setting.history.operations),
    }
}

pub(super) fn essential_operations(finding: &Finding) -> usize {
    finding.witness.iter().flat_map(|witness| &witness.operations).filter(|it| it.essential).count()
}
