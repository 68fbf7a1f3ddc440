//! Tests the method for grow-only sets against brute force, and on long generated histories.

use serde_json::json;

use super::KIND;
use crate::analysis::Finding;
use crate::generate::Random;
use crate::history::History;
use crate::internal::written::{script, source};
use crate::linear::witness::Object;
use crate::object::small_histories::{
    Action, Small, essential_operations, finding, generated, size_from, test_all, test_random,
    with_key,
};
use Growth::{Add, Contains, Read};

/// A state has one bit for each element.
#[derive(Clone, Copy, Debug)]
enum Growth {
    Add(u8),
    Contains(u8, bool),
    Read(i64),
}

impl Action for Growth {
    fn step(self, set: i64) -> Option<i64> {
        match self {
            Add(element) => Some(set | 1 << element),
            Contains(element, is_in) => ((set >> element & 1 == 1) == is_in).then_some(set),
            Read(read) => (set == read).then_some(set),
        }
    }

    fn json(self) -> (&'static str, String, String) {
        // The names differ in type and in length, because reads are ordered by the length of their text.
        let name = |element: u8| match element {
            1 => json!("a long name"),
            element => json!(7_i64.pow(element.into()) - 2),
        };
        match self {
            Add(element) => ("add", name(element).to_string(), name(element).to_string()),
            Contains(element, is_in) => ("contains", name(element).to_string(), is_in.to_string()),
            Read(set) => {
                let elements: Vec<_> = (0..8).filter(|it| set >> it & 1 == 1).map(name).collect();
                ("read", "null".to_owned(), json!(elements).to_string())
            }
        }
    }
}

/// Also checks that the operations named for a violation are one by themselves.
fn agrees(small: &Small<Growth>) -> bool {
    let (truth, text) = (small.is_linearizable(), small.text());
    let history = source(text.clone()).history;
    with_key(&history, KIND, |setting, all| {
        let decision = setting.decide(all);
        assert_eq!((decision.method, decision.linearizable), ("chain", Some(truth)), "{text}");
        if let Some(core) = decision.core {
            let object = super::SetObject::new(&history, all);
            let has_order = object.search(&object.close(&core).unwrap(), setting.budget);
            assert_eq!(has_order, Some(false), "{core:?} of\n{text}");
        }
    });
    truth
}

fn violation(history: &History) -> Finding {
    with_key(history, KIND, |setting, all| finding(setting, all, &setting.decide(all)))
}

#[test]
fn all_small_histories() {
    let answered =
        [Add(0), Add(1), Read(0), Read(1), Read(2), Read(3), Contains(0, true), Contains(0, false)];
    test_all(size_from("WHITEWATER_EXHAUSTIVE", 3), &answered, &[Add(0), Add(1)], agrees);
}

#[test]
fn random_histories() {
    for elements in [3, 8] {
        let draw =
            |random: &mut Random, set: i64| match (random.below(7), random.below(elements) as u8) {
                (0..3, element) => (Add(element), true),
                (3, element) => (Contains(element, set >> element & 1 == 1), false),
                _ => (Read(set), false),
            };
        test_random(draw, |small| {
            let truth = agrees(small);
            assert!(truth || essential_operations(&violation(&source(small.text()).history)) > 0);
            truth
        });
    }
}

#[test]
fn long_histories_with_timeouts_need_no_search() {
    let history = generated("model=set,operations=1500,info=2");
    let decision = with_key(&history, KIND, |setting, all| setting.decide(all));
    assert_eq!((decision.method, decision.linearizable), ("chain", Some(true)));
    for plant in ["lost-write", "stale-read"] {
        let finding =
            violation(&generated(&format!("model=set,operations=1500,info=2,plant={plant}")));
        assert_eq!((&*finding.anomaly, essential_operations(&finding)), (plant, 2));
    }
}

#[test]
fn a_read_may_not_list_an_element_more_often_than_it_was_added() {
    for removal in ["", "remove 11 ok\n"] {
        let history = |rest: &str| {
            script(&format!("add 11 ok\n{removal}add 11 ok\nadd 12 ok\n{rest}")).history
        };
        for rest in [
            "read [11,12,12] ok",
            "add 12 fail\nread [12,11,12] ok",
            "add 12 ok\nread [11,12,12,12] ok",
        ] {
            let finding = violation(&history(rest));
            assert_eq!(finding.anomaly, "duplicate-apply", "{rest}");
            assert!(finding.explanation.contains("copies of 12,"), "{}", finding.explanation);
        }
        for second in ["ok", "info"] {
            let history = history(&format!(
                "add 12 {second}\nread [11,12,12] ok\nadd 3 ok\nread [11,12,3] ok"
            ));
            assert_eq!(with_key(&history, KIND, |it, all| it.decide(all)).linearizable, Some(true));
        }
    }
}

#[test]
fn initial_elements_are_in_every_read_once() {
    for (read, is_valid) in [("[5,1]", true), ("[1]", false), ("[5,5,1]", false)] {
        let whole = script(&format!("add 1 ok\nread {read} ok")).history;
        let history = whole.part(&[0, 1], Some(&json!([5])));
        let decision = with_key(&history, KIND, |setting, all| setting.decide(all));
        assert_eq!(decision.linearizable, Some(is_valid), "{read}");
        assert!(is_valid || essential_operations(&violation(&history)) == 1);
    }
}

#[test]
fn conflicts_between_reads_are_explained() {
    let cases: [(&[_], &str); 3] = [
        (&[(Add(2), None), (Read(4), Some(1)), (Read(0), Some(2))], "although nobody removed it"),
        (
            &[(Add(0), None), (Add(2), None), (Read(1), Some(3)), (Read(4), Some(3))],
            "neither read can come first",
        ),
        (
            &[(Read(4), Some(2)), (Add(0), Some(1)), (Add(2), Some(2))],
            "a read that has 47 must also have -1",
        ),
    ];
    for (operations, expected) in cases {
        let finding = violation(&source(Small(operations.to_vec()).text()).history);
        assert!(finding.explanation.contains(expected), "{}", finding.explanation);
    }
}
