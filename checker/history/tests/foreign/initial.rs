//! Keys that have a value before the history begins.

use whitewater_history::Options;
use whitewater_history::Verdict::{Pass, Violation};
use whitewater_history::object::set;
use whitewater_history::options::Initial;

use crate::check_text;
use crate::written::{lines, refusal, verdict};

fn with(text: &str) -> Options {
    let mut initial = Initial::default();
    text.split_whitespace().for_each(|text| initial.take(text));
    Options { initial, ..Options::default() }
}

const REGISTER: &str = "0 read null 42, 1 cas [42,7], 0 read null 7";

fn init(value: &str) -> String {
    format!(
        "{{\"process\":\"init\",\"type\":\"ok\",\"f\":\"init\",\"key\":\"k\",\"value\":{value}}}\n"
    )
}

#[test]
fn every_model_uses_its_initial_value() {
    // 1 is written twice, so the search is used instead of the zone algorithm.
    let searched = "0 invoke write 1, 1 invoke write 1, 2 invoke write 2, 3 read null 42, 3 read null 1, 3 invoke read, \
                    3 ok read LAST, 0 ok write 1, 1 ok write 1, 2 ok write 2";
    let [searched, searched_back] = ["2", "42"].map(|last| searched.replace("LAST", last));
    for (initial, script, known) in [
        ("", REGISTER, Violation),
        ("42", REGISTER, Pass),
        ("41", REGISTER, Violation),
        // A key's own value takes precedence over the value for all keys.
        ("k=42 41", REGISTER, Pass),
        ("k=41 42", REGISTER, Violation),
        // If a register has another initial value, null is an ordinary value.
        ("42", "0 read", Violation),
        ("42", "0 delete, 0 read null", Pass),
        ("42", &searched, Pass),
        ("42", &searched_back, Violation),
        ("10", "0 add 2, 0 read null 12", Pass),
        ("9", "0 add 2, 0 read null 12", Violation),
        ("[1]", "0 add 2, 0 read null [1,2]", Pass),
        ("[1]", "0 add 2, 0 read null [2]", Violation),
        ("[]", "0 add 2, 0 read null [1,2]", Violation),
        ("[\"a\"]", "0 add 2, 0 read null [2,\"a\"]", Pass),
        ("[\"a\"]", "0 add 2, 0 read null [2,\"b\"]", Violation),
        ("[1]", "0 enqueue 2, 0 dequeue null 1, 0 dequeue null 2", Pass),
        ("[1]", "0 enqueue 2, 0 dequeue null 2, 0 dequeue null 1", Violation),
        ("", "0 enqueue 2, 0 dequeue null 1, 0 dequeue null 2", Violation),
    ] {
        assert_eq!(verdict(&lines(script), &with(initial)), known, "{initial}: {script}");
    }
}

#[test]
fn init_events_apply_anywhere_and_per_key_options_override_them() {
    let text = lines(REGISTER);
    assert_eq!(verdict(&(init("42") + &text), &with("")), Pass);
    assert_eq!(verdict(&(text.clone() + &init("42")), &with("")), Pass);
    assert_eq!(verdict(&(init("42") + &text), &with("41")), Pass);
    assert_eq!(verdict(&(init("42") + &text), &with("k=41")), Violation);
}

#[test]
fn explanations_use_the_initial_value() {
    for (initial, script, anomaly) in [
        ("42", "0 delete, 0 read null 42", "lost-write"),
        ("[1]", "0 add 2, 1 read null [1]", "lost-write"),
        ("[1]", "0 dequeue null 1, 1 dequeue null 1", "not-linearizable"),
    ] {
        let (analysis, _) = check_text(&lines(script), &with(initial)).unwrap();
        let finding = &analysis.checks[0].findings[0];
        assert_eq!(finding.anomaly, anomaly, "{}", finding.explanation);
        assert!(initial != "42" || finding.witness.as_ref().unwrap().initial == "42");
    }
}

#[test]
fn invalid_initial_values_are_refused() {
    for (initial, script, expected) in [
        ("true", "0 acquire", "must be free"),
        ("x=1", "0 acquire", "given for key \"x\", but no operation"),
        ("b", "0 append \"a\"", "must be empty"),
        ("b", "0 add 2, 0 read null 2", "a counter must be a whole number, not \"b\""),
    ] {
        let error = refusal(&lines(script), &with(initial));
        assert!(error.contains(expected), "{error}");
    }
    let options = Options { model: Some(set::KIND), ..with("1") };
    assert!(refusal(&lines("0 invoke add 2"), &options).contains("a list of its elements"));
    let twice = refusal(&(init("1") + &init("2") + &lines(REGISTER)), &with(""));
    assert_eq!(twice, "file:2:1: key \"k\" already has a different initial value at line 1");
}

#[test]
fn a_note_suggests_the_first_value_that_was_read() {
    let notes = |script: &str| check_text(&lines(script), &with("")).unwrap().1.notes;
    let hint = notes(REGISTER);
    assert!(hint.len() == 1 && hint[0].ends_with("use --initial k=42"), "{hint:?}");
    // The earliest observation decides, even if a client writes the same value later.
    let disagree = notes("0 read null 43, 1 cas [42,7], 0 read null 7");
    assert!(disagree.iter().all(|note| note.ends_with("--initial k=43")), "{disagree:?}");
    let stale = "0 read null 1, 0 write 1";
    assert_eq!(verdict(&lines(stale), &with("")), Violation);
    assert!(notes(stale)[0].ends_with("use --initial k=1"));
}
