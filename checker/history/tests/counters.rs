//! The ways in which a counter's history can record additions and their replies.

use whitewater_history::Options;
use whitewater_history::Verdict::{self, Pass, Violation};
use whitewater_history::history::{export, read_from};

use crate::check_text;

/// Operations one after another, each written as `f argument result`. A result of `?` is a timeout.
fn history(script: &str) -> String {
    let operation = |(process, words): (usize, &str)| {
        let [f, argument, result] = words.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{words}")
        };
        let (kind, result) = if result == "?" { ("info", argument) } else { ("ok", result) };
        let line = |kind, value| {
            format!(r#"{{"process":{process},"type":"{kind}","f":"{f}","value":{value}}}"#)
        };
        format!("{}\n{}\n", line("invoke", argument), line(kind, result))
    };
    script.split(", ").enumerate().map(operation).collect()
}

fn verdict(text: &str) -> Verdict {
    let (analysis, report) = check_text(text, &Options::default()).expect("a valid history");
    assert_eq!(report.model, "counter", "{text}");
    analysis.verdict
}

const CASES: [(&str, Verdict); 15] = [
    ("add-and-get 5 5, add-and-get -2 3", Pass),
    ("add-and-get 5 5, add-and-get 5 5", Violation),
    ("add-and-get 5 [5,5], decr 1 1, decr-and-get 2 [2,2], read null 2", Pass),
    ("add-and-get 5 [5,5], decr 1 1, decr-and-get 2 [2,3]", Violation),
    ("add-and-get 5 ?, add-and-get 1 6", Pass),
    ("add-and-get 5 ?, add-and-get 1 4", Violation),
    ("add-and-get 5 \"x\"", Violation),
    ("increment null 1, increment null 2, increment null ?, increment null 4", Pass),
    ("increment null 1, increment null 1, increment null 3", Violation),
    // These completions repeat the amount, or only acknowledge it.
    ("increment 2 2, increment 3 3, decrement 1 1, read null 4", Pass),
    ("increment null null, incr 2 \"OK\", decrement null true, read null 2", Pass),
    ("decrement null -1, decrement 2 -3, increment-and-get null -2", Pass),
    ("decrement null -1, decrement 2 -2, decrement null -4", Violation),
    ("add null null, add null ?, read null 2", Pass),
    ("add -3 -3, read null -4", Violation),
];

#[test]
fn replies_and_decrements_are_checked() {
    for (script, expected) in CASES {
        assert_eq!(verdict(&history(script)), expected, "{script}");
    }
}

#[test]
fn an_export_keeps_replies_and_decrements() {
    for (script, expected) in CASES {
        let input = Box::new(std::io::Cursor::new(history(script)));
        let mut edn = Vec::new();
        export::edn(&read_from("file", input, &Options::default()).unwrap().history, &mut edn)
            .unwrap();
        assert_eq!(verdict(&String::from_utf8(edn).unwrap()), expected, "{script}");
    }
}

#[test]
fn additions_that_cannot_be_checked_are_refused() {
    for (script, expected) in [
        (
            "add 5 5, add null ?, read null 9",
            "file:3: this add has an unknown outcome and no amount",
        ),
        ("add-and-get 5 \"5\"", "file:1: the sum \"5\" is a string"),
        ("decrement 0.5 null, read null 0", "file:1: cannot add 0.5"),
    ] {
        let error = check_text(&history(script), &Options::default()).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
    }
}
