//! Tests the direct methods for counters against brute force, and on long generated histories.

use super::decide::decide_directly;
use super::timeline::Timeline;
use super::{CounterObject, KIND, bounds, mixed};
use crate::generate::Random;
use crate::internal::written::source;
use crate::linear::witness::Object;
use crate::object::small_histories::{
    Action, Small, essential_operations, finding, generated, size_from, test_all, test_random,
    with_key,
};
use Count::{Add, AddAndGet, Read};

#[derive(Clone, Copy, Debug)]
enum Count {
    Add(i64),
    Read(i64),
    AddAndGet(i64, i64),
}

impl Action for Count {
    fn step(self, sum: i64) -> Option<i64> {
        match self {
            Add(amount) => Some(sum + amount),
            Read(read) => (sum == read).then_some(sum),
            AddAndGet(amount, read) => (sum + amount == read).then_some(read),
        }
    }

    fn json(self) -> (&'static str, String, String) {
        match self {
            Add(amount) => ("add", amount.to_string(), amount.to_string()),
            Read(sum) => ("read", "null".to_owned(), sum.to_string()),
            AddAndGet(amount, sum) => ("add-and-get", amount.to_string(), sum.to_string()),
        }
    }
}

/// Checks each method by itself, so that a later one cannot hide the mistake of an earlier one.
fn agrees(small: &Small<Count>) -> bool {
    let (truth, text) = (small.is_linearizable(), small.text());
    let history = source(text.clone()).history;
    with_key(&history, KIND, |setting, all| {
        let timeline = Timeline::new(&history, all).unwrap();
        if let Some(core) = bounds::find_violation(&timeline) {
            let has_order = CounterObject::new(&history, all).search(&core, setting.budget);
            assert_eq!((truth, has_order), (false, Some(false)), "{core:?} of\n{text}");
        }
        match mixed::construct(&timeline, setting.budget) {
            Ok(order) => assert!(truth && timeline.replay(&order).is_ok(), "{order:?} of\n{text}"),
            // It may only miss an order that needs additions with unknown outcomes.
            Err(_) => assert!(!truth || small.0.iter().any(|it| it.1.is_none()), "{text}"),
        }
        assert_eq!(setting.decide(all).linearizable, Some(truth), "{text}");
    });
    truth
}

/// Also checks the witness of a violation, and that no subset of a correct history looks like one.
fn agrees_with_witness(small: &Small<Count>) -> bool {
    let (truth, text) = (agrees(small), small.text());
    let history = source(text.clone()).history;
    with_key(&history, KIND, |setting, all| {
        if !truth {
            assert!(essential_operations(&finding(setting, all, &setting.decide(all))) > 0);
            return;
        }
        let (object, mut random) =
            (CounterObject::new(&history, all), Random::new(text.len() as u64));
        for _ in 0..8 {
            let subset: Vec<u32> = all.iter().copied().filter(|_| random.below(3) > 0).collect();
            assert_eq!(object.search(&subset, setting.budget), Some(true), "{subset:?} of\n{text}");
        }
    });
    truth
}

#[test]
fn all_small_histories_with_one_amount() {
    let answered = [Add(1), Read(0), Read(1), Read(2), AddAndGet(1, 1), AddAndGet(1, 2)];
    test_all(size_from("WHITEWATER_EXHAUSTIVE", 3), &answered, &[Add(1)], agrees);
}

#[test]
fn all_small_histories_with_mixed_amounts() {
    let answered = [Add(1), Add(2), Add(-1), Read(0), Read(1), Read(2), AddAndGet(-1, 1)];
    test_all(size_from("WHITEWATER_EXHAUSTIVE", 3), &answered, &[Add(2), Add(-1)], agrees);
}

#[test]
fn random_histories() {
    for amounts in [&[1][..], &[-2], &[0, 1, 2, 3], &[-2, -1, 1, 3]] {
        let draw = |random: &mut Random, sum: i64| {
            let amount = amounts[random.below(amounts.len() as u64) as usize];
            match random.below(5) {
                0 | 1 => (Add(amount), true),
                2 => (AddAndGet(amount, sum + amount), false),
                _ => (Read(sum), false),
            }
        };
        test_random(draw, agrees_with_witness);
    }
}

#[test]
fn a_replay_rejects_each_kind_of_wrong_order() {
    let history =
        source(Small(vec![(Add(1), Some(0)), (Add(2), Some(2)), (Read(3), Some(2))]).text())
            .history;
    let timeline = Timeline::new(&history, &[0, 1, 2]).unwrap();
    assert_eq!(timeline.replay(&[0, 1, 2]), Ok(()));
    assert_eq!(timeline.replay(&[1, 0, 2]), Err(0), "real time");
    assert_eq!(timeline.replay(&[0, 2, 1]), Err(2), "a wrong sum");
    assert_eq!(timeline.replay(&[0, 1]), Err(2), "a missing call");
    assert_eq!(timeline.replay(&[0, 1, 1, 2]), Err(1), "a repeated call");
}

const WORKLOADS: [&str; 5] = [
    "amounts=1",
    "amounts=1,replies=50",
    "amounts=0..4",
    "amounts=0..4,applied=100",
    "amounts=-4..4,replies=30",
];

#[test]
fn long_histories_with_timeouts_need_no_search() {
    for workload in WORKLOADS {
        let history = generated(&format!("model=counter,operations=4000,info=1,{workload}"));
        let decision = with_key(&history, KIND, decide_directly);
        assert_eq!(decision.and_then(|it| it.linearizable), Some(true), "{workload}");
    }
}

#[test]
fn a_violation_late_in_a_long_history_has_a_short_witness() {
    for (workload, plant) in
        WORKLOADS.iter().flat_map(|it| [(it, "stale-read"), (it, "lost-write")])
    {
        let history =
            generated(&format!("model=counter,operations=4000,info=1,plant={plant},{workload}"));
        let finding =
            with_key(&history, KIND, |setting, all| finding(setting, all, &setting.decide(all)));
        assert!(essential_operations(&finding) <= 2, "{workload} {plant}: {}", finding.explanation);
        assert!(finding.explanation.contains("had to return"), "{}", finding.explanation);
    }
}

/// 40 acknowledged increments of `amount` and two that time out, followed by `rest`.
fn explanation_after_prefix(amount: i64, rest: &[(Count, usize)]) -> String {
    let prefix = (0..42).map(|number| (Add(amount), (number >= 2).then_some(number)));
    let rest = rest.iter().map(|&(action, end)| (action, Some(42 + end)));
    let history = source(Small(prefix.chain(rest).collect()).text()).history;
    let finding =
        with_key(&history, KIND, |setting, all| finding(setting, all, &setting.decide(all)));
    assert!(essential_operations(&finding) <= 4, "{}", finding.explanation);
    finding.explanation
}

#[test]
fn explanations_give_the_sums_that_were_possible() {
    let cases: [(i64, &[_], &str); 6] = [
        (1, &[(Read(39), 0)], "bring the counter to 40"),
        (1, &[(Read(43), 0)], "it had to return 40 to 42"),
        (2, &[(Read(81), 0)], "a multiple of 2"),
        (1, &[(Read(42), 0), (Read(41), 1)], "had to return 42 to 44"),
        // The timed-out increments leave room in the totals, but the first read has used it up.
        (1, &[(Read(42), 0), (Add(1), 1), (Read(42), 2)], "had to return 43 to 45"),
        (1, &[(AddAndGet(1, 42), 1), (AddAndGet(1, 42), 1)], "one addition overwrote the other"),
    ];
    for (amount, rest, expected) in cases {
        let explanation = explanation_after_prefix(amount, rest);
        assert!(explanation.contains(expected), "{explanation}");
    }
}

#[test]
fn a_sum_within_the_bounds_that_no_subset_gives_is_found_without_a_search() {
    let prefix = (0..500).map(|number| (Add(1 + number as i64 % 2), Some(number)));
    let rest = [Add(3), Add(5), Read(754)].map(|action| (action, Some(502)));
    let history = source(Small(prefix.chain(rest).collect()).text()).history;
    with_key(&history, KIND, |setting, all| {
        let decision = setting.decide(all);
        assert_eq!(decision.method, "window");
        assert!(essential_operations(&finding(setting, all, &decision)) <= 3);
    });
}

#[test]
fn the_file_of_a_late_witness_starts_from_the_sum_before_it() {
    let history = generated("model=counter,operations=30000,info=1,plant=stale-read");
    let finding =
        with_key(&history, KIND, |setting, all| finding(setting, all, &setting.decide(all)));
    let file = &finding.witness.as_ref().unwrap().file;
    let in_file = |&index: &u32| {
        file.operations.iter().any(|id| id.invoked_at_ns == history[index].invoked_at_ns)
    };
    let operations: Vec<u32> = (0..history.operations.len() as u32).filter(in_file).collect();
    assert!(operations.len() < 300, "{}", operations.len());
    let part = history.part(&operations, file.initial.as_ref());
    let again =
        with_key(&part, KIND, |setting, all| self::finding(setting, all, &setting.decide(all)));
    assert_eq!(again.explanation, finding.explanation);
}

#[test]
fn sums_that_wrap_around_go_to_the_search() {
    for (read, is_valid) in [(-2, true), (-3, false)] {
        let small =
            Small(vec![(Add(i64::MAX), Some(0)), (Add(i64::MAX), Some(1)), (Read(read), Some(2))]);
        with_key(&source(small.text()).history, KIND, |setting, all| {
            assert!(decide_directly(setting, all).is_none());
            let decision = setting.decide(all);
            assert!(decision.linearizable == Some(is_valid));
            assert!(is_valid || essential_operations(&finding(setting, all, &decision)) == 3);
        });
    }
}
