//! The forms in which other tools record transactions, initial values, and ambiguous histories.

#![expect(clippy::unwrap_used, reason = "a history that cannot be read fails the test")]

use std::io::Cursor;

use serde_json::{Value, json};
use whitewater_history::Verdict::{self, Pass, Undecided, Violation};
use whitewater_history::generate::Random;
use whitewater_history::history::{Assumption, read_from};
use whitewater_history::txn::Level;
use whitewater_history::{Options, check_source_at};

use crate::ambiguities::check;
use crate::check_text;
use crate::transactions::{events, lines, single_key};
use crate::written::{exported, in_each_format, refusal, verdict, with_field};

fn default() -> Options {
    Options::default()
}

fn starting(values: &str) -> Options {
    let mut options = default();
    values.split_whitespace().for_each(|value| options.initial.take(value));
    options
}

fn at(text: &str, level: Level, options: &Options) -> Verdict {
    let source = read_from("file", Box::new(Cursor::new(text.to_owned())), options).unwrap();
    check_source_at("file", &source, level, options).unwrap().0.verdict
}

fn text(events: impl IntoIterator<Item = Value>) -> String {
    events.into_iter().map(|event| format!("{event}\n")).collect()
}

#[test]
fn each_group_has_its_own_keys() {
    let write = r#"0 write [5,[["w",0,4],["w",2,1]]]"#;
    let read = |group: u8, result: &str| {
        format!(r#"1 read [{group},[["r",0,null],["r",2,null]]] [{group},[["r",0,{result}]]]"#)
    };
    let (whole, torn, none) = (r#"4],["r",2,1"#, r#"4],["r",2,null"#, r#"null],["r",2,null"#);
    let single = r#"0 write [5,[["w",0,4]]], 1 read [G,[["r",0,null]]]"#;
    for (script, expected) in [
        (format!("{write}, {}, {}", read(5, whole), read(6, none)), Pass),
        (format!("{write}, {}", read(5, torn)), Violation),
        (format!("{write}, {}", read(6, whole)), Violation),
        (format!("{}, 0 info write, {}", write.replace("0 w", "0 invoke w"), read(5, whole)), Pass),
        (single.replace('G', "6"), Pass),
        (single.replace('G', "5"), Violation),
    ] {
        let texts = in_each_format(&script).map(|(_, text)| text);
        let tagged = texts[2].replace(":value [", ":value #jepsen.independent/tuple [");
        for text in [tagged, exported(&texts[0]).1].into_iter().chain(texts) {
            assert_eq!(verdict(&text, &default()), expected, "{text}");
        }
    }
}

#[test]
fn a_key_field_is_a_group_unless_it_is_a_label() {
    for (script, as_groups, as_labels) in [
        ("0 w x 1, w y 1; 1 r x null, r y null", Pass, Violation),
        ("0 w x 1, w y 1; 1 r x 1, r y 1", Violation, Pass),
        ("0 w x 1; 1 r x null", Pass, Violation),
    ] {
        let mut events = events(script);
        events.iter_mut().for_each(|event| event["key"] = event["process"].clone());
        let text = text(events);
        let (found, notes) = check(&text, &[], &default());
        assert_eq!(found, as_groups, "{text}");
        assert!(notes.contains(&format!("{as_labels}: use --assume keys-are-labels")), "{notes}");
        assert_eq!(check(&text, &[Assumption::KeysAreLabels], &default()).0, as_labels);
    }
    let own = lines("0 w x 1").replace("\"f\"", "\"key\":\"x\",\"f\"");
    assert_eq!(verdict(&(own + &single_key(1, "read", "x", "null")), &default()), Violation);
}

fn completions(script: &str) -> String {
    text(events(script).into_iter().filter(|event| event["type"] != "invoke"))
}

#[test]
fn completions_alone_give_every_level_that_needs_no_real_time() {
    for script in [
        "0 r x [], a y 1; 1 r y [], a x 1",
        "0 fail a x 1, a y 1; 1 r x [1]",
        "0 info a x 1, a y 1; 0 r x [1], r y [1]",
        "0 info w x 1, w y 1; 1 r x 1, r y null",
        "0 w x 1; 0 r x null",
        "0 w x 1; 1 r x null",
        "0 r x [1]; 1 a x 1",
    ] {
        let alone = completions(script);
        let array = format!("[{}]", alone.replace('\n', ","));
        for text in [exported(&alone).1, array, alone] {
            for &level in Level::ALL {
                let session = level.name().replace("strong-session-", "strong-");
                let session = session.replace("strict-", "strong-").replace("ong-", "ong-session-");
                let expected = at(&lines(script), session.parse().unwrap(), &default());
                let is_open = expected == Pass && session != level.name();
                let expected = if is_open { Undecided } else { expected };
                assert_eq!(at(&text, level, &default()), expected, "{level}\n{text}");
            }
        }
    }
}

#[test]
fn a_history_has_all_of_its_invocations_or_none() {
    let (one, other) = ("0 a x 1, a y 1", "1 r x [1], r y [1]");
    let untimed = |text: String| text.replace("time_ns", "at");
    for (text, expected) in [
        (completions(one) + &lines(other), "file:1:1: process 0 completes an operation that it"),
        (lines(one) + &completions(other), "file:3:1: process 1 completes an operation that it"),
        (
            completions(one) + r#"{"process":1,"type":"info","f":"txn"}"#,
            "file:2:1: this transaction has no invocation",
        ),
    ] {
        let message = refusal(&untimed(text), &default());
        assert!(message.starts_with(expected), "{message}");
    }
}

#[test]
fn minus_one_is_no_time_and_a_read_may_omit_its_null() {
    let script = r#"0 txn [["w",1,1],["w",2,1]], 1 txn [["r",1],["r",2]] [["r",1,1],["r",2,R]]"#;
    for (result, expected) in [("1", Pass), ("null", Violation)] {
        for field in ["time", "index"] {
            for (_, text) in with_field(&script.replace('R', result), field, |_| "-1".to_owned()) {
                assert_eq!(verdict(&text, &default()), expected, "{text}");
            }
        }
    }
    let (_, notes) = check(&in_each_format(&script.replace(",R", ""))[2].1, &[], &default());
    assert!(notes.starts_with("1 event has no `value` (first at line 4)"), "{notes}");
}

#[test]
fn reads_are_compared_with_the_initial_values() {
    for (script, initial, expected) in [
        ("0 r a 70, r b 30, w a 55; 1 r a 55, r b 30", "a=70 b=30", ""),
        ("0 r a 30, r b 70", "a=70 b=30", "T1 read a as 30, but it started as 70 and"),
        ("0 r a null, r b 0", "0", "T1 read a as absent, but it started as 0"),
        ("0 r a [], r b 0", "0", "T1 read a as [], but it started as 0"),
        ("0 w a 1, w b 1; 1 r a 0, r b 1", "0", "T2 read a as 0, before T1's write of 1"),
        ("0 fail w a 0, w b 1; 1 r a 0", "0", ""),
        ("0 r a [1,2], w a [1]; 1 r a [1]", "[1,2]", ""),
        ("0 r a [1,2], a a 3; 1 r a [1,2,3], r b [1,2]", "[1,2]", ""),
        ("0 a a 3, a b 3; 1 r a [2,3]", "[1,2]", "T1 read a as [2,3], but it started as [1,2]"),
        ("0 r a [1], a a 2; 1 r a [1], a a 3", "[1]", "T1 read a as [1], and T2 read a as [1]"),
        ("0 r a null, a a 2; 1 r a [2], r b []", "[]", ""),
    ] {
        let (analysis, _) = check_text(&lines(script), &starting(initial)).unwrap();
        assert_eq!(
            analysis.verdict,
            if expected.is_empty() { Pass } else { Violation },
            "{script}"
        );
        let explanation = analysis.checks[0].findings.first().map_or("", |it| &it.explanation);
        assert!(explanation.contains(expected), "{explanation}");
    }
    for (script, initial, expected) in [
        ("0 r a 0, w a 1; 1 w a 0", "0", "file:3: key \"a\" already has 0"),
        ("0 r a [1], a a 1", "[1]", "file:1: key \"a\" already has 1"),
        ("0 r a 0, a a 1", "0", "it must start as a list"),
    ] {
        let message = refusal(&lines(script), &starting(initial));
        assert!(message.contains(expected), "{message}");
    }
}

/// The oracle is the same history with a first transaction that writes the initial values.
#[test]
fn an_initial_value_is_a_write_before_all_others() {
    let mut passes = 0;
    for seed in 0..400 {
        let mut random = Random::new(seed);
        let mut step = |txn: u64, at: u64| {
            let mut pick =
                |choices: &[&str]| choices[random.below(choices.len() as u64) as usize].to_owned();
            match pick(&["w", "a", "x", "y"]).as_str() {
                "w" if at == 0 => format!("w x {txn}"),
                "a" if at == 0 => format!("a y {txn}"),
                "y" => {
                    format!("r y {}", pick(&["[9]", "[9]", "[9]", "[9,1]", "[9,2]", "[1]", "null"]))
                }
                _ => format!("r x {}", pick(&["9", "9", "9", "1", "2", "null"])),
            }
        };
        let script = (1..=2).map(|txn| format!("{txn} {}, {}; ", step(txn, 0), step(txn, 1)));
        let script = script.collect::<String>() + "4 r z null, w x 8, a y 8";
        let expected = verdict(&lines(&format!("0 w x 9, a y 9; {script}")), &default());
        assert_eq!(verdict(&lines(&script), &starting("x=9 y=[9]")), expected, "{script}");
        passes += u64::from(expected == Pass);
    }
    assert!(passes > 10, "{passes}");
}

#[test]
fn an_ambiguous_history_gets_a_note_whose_option_works() {
    let absent = |json: Value| Assumption::Absent(json);
    for (script, assumption) in [
        ("0 w a 1, w b 1; 1 r a 1, r b null", Assumption::NullIsUnknown),
        ("0 r a null, r b 0; 1 r a 0, r b null, w a 1", absent(json!(0))),
        ("0 r a null, r b []; 1 r a [], w a 1, w b 1", absent(json!([]))),
        (r#"0 r a "", a a 1; 1 r a [1]"#, absent(json!(""))),
    ] {
        let (found, notes) = check(&lines(script), &[], &default());
        assert_eq!(found, Violation);
        assert!(notes.contains(&format!("is pass: use {assumption}")), "{script}: {notes}");
        assert_eq!(check(&lines(script), &[assumption], &default()), (Pass, String::new()));
    }
    for (script, expected) in [
        ("0 r a 0, w a 7; 1 r a 7, r b 0", "is pass: use --initial 0"),
        ("0 r a 70, r b 30", "is pass: use --initial a=70 --initial b=30"),
        ("0 a a 3, r b []; 1 r a [1,2,3]", "is pass: use --initial 'a=[1,2]'"),
        ("0 r a 0, w a 7; 1 w a 0", "began, use --initial a=0"),
        (r#"0 a a 3, r b []; 1 r a ["3"]"#, "\"3\" is a string, but clients wrote it"),
    ] {
        let (_, notes) = check(&lines(script), &[], &default());
        assert!(notes.contains(expected), "{script}: {notes}");
    }
    for script in ["0 a x 1, a y 1; 1 r x [1], r y null", "0 fail w x 1, w y 1; 1 r x 1"] {
        assert_eq!(check(&lines(script), &[], &default()), (Violation, String::new()));
    }
}

#[test]
fn an_order_that_timestamps_leave_open_gets_a_note() {
    let timed = |script: &str, times: &[u64], has_indices: bool| {
        text(events(script).into_iter().zip(0..).map(|(mut event, index)| {
            event["time_ns"] = times[index].into();
            event["index"] = has_indices.then_some(index).into();
            event
        }))
    };
    let merged = timed("0 a x 1, a y 1; 1 r x [], r y []", &[1, 7, 2, 8], true);
    let (found, notes) = check(&merged, &[], &default());
    assert!(found == Violation && notes.ends_with("is pass: use --assume time-order"), "{notes}");
    for (read, has_note) in [("[]", true), ("[1]", false)] {
        let tied =
            timed(&format!("0 a x 1, a y 1; 1 r x {read}; 0 a y 2"), &[1, 5, 5, 5, 5, 9], false);
        let (found, notes) = check(&tied, &[], &default());
        assert_eq!((found, notes.contains("same timestamp")), (Pass, has_note), "{notes}");
    }
}

#[test]
fn a_note_about_a_mixed_history_gives_the_verdict_of_the_whole() {
    let other = single_key(2, "write", "k", "1") + &single_key(2, "read", "k", "null");
    let untimed = |script: &str| lines(script).replace("time_ns", "term");
    let (_, notes) = check(&(untimed("0 fail a x 1, a y 1; 1 r x [1]") + &other), &[], &default());
    assert_eq!(notes, "");
    let (_, notes) =
        check(&(untimed("0 w x 1, w y 1; 1 r x null, r y 1") + &other), &[], &default());
    assert!(notes.ends_with("is pass: use --assume null-is-unknown"), "{notes}");
}

#[test]
fn a_read_may_see_a_failed_attempt_only_at_read_uncommitted() {
    for (script, uncommitted, committed) in [
        ("0 fail a x 1; 1 r x [1]; 1 a x 2; 0 a x 1; 1 r x [2,1], r y []", Pass, Violation),
        ("0 fail a x 1; 1 r x [1]; 0 a x 1; 1 r x [1], r y []", Pass, Violation),
        ("0 fail a x 1; 1 r x [1], a x 1", Pass, Violation),
        ("0 fail w x 1; 1 r x 1, w x 1", Pass, Violation),
        ("0 fail w x [1]; 1 r x [1], r y null; 0 w x [1]", Pass, Violation),
        ("0 fail a x 1, a x 2; 0 a x 1, a x 2; 1 r x [1,2]", Pass, Pass),
        // These reads come after the retry, so they may have seen either attempt.
        ("0 fail a x 1; 1 a x 2; 0 a x 1; 1 r x [1], r x [2,1]", Undecided, Violation),
        ("0 fail a x 1; 0 a x 1; 1 r x [1,1], r y []", Undecided, Violation),
        ("0 fail a x 1; 0 a x 1; 0 a x 2; 0 a x 3; 1 r x [1,2], r x [1,3]", Violation, Violation),
    ] {
        let levels = [Level::ReadUncommitted, Level::ReadCommitted];
        let found = levels.map(|level| at(&lines(script), level, &default()));
        assert_eq!(found, [uncommitted, committed], "{script}");
    }
    let dirty = lines("0 fail a x 1, r y []; 1 r x [1]; 0 a x 1");
    let (analysis, _) = check_text(&dirty, &default()).unwrap();
    let explanation = &analysis.checks[0].findings[0].explanation;
    assert!(
        explanation.starts_with("T2 read x as [1], which shows T1's append of 1, but"),
        "{explanation}"
    );
}
