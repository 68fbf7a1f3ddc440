//! The meaning of values in different notations: numbers in strings, non-string values, and whole
//! floats.

use whitewater_history::Options;
use whitewater_history::Verdict::{Pass, Violation};
use whitewater_history::object::{append, counter};

use crate::written::{lines, refusal, verdict};

#[test]
fn lists_are_compared_by_members_however_they_are_split() {
    let options = Options { model: Some(append::KIND), ..Options::default() };
    for (changes, read, known) in [
        ("append 1, 0 append 2", "\"12\"", Pass),
        // "1" is a prefix of "12", so the string can be split in two ways.
        ("append 1, 0 append 12", "\"112\"", Pass),
        ("append 1, 0 append 12", "\"121\"", Violation),
        ("append 1, 0 append 12", "112", Pass),
        // An element that adds no text to a string is still a member.
        ("append \"\"", "[\"\"]", Pass),
        ("append \"\"", "[\"\",\"\"]", Violation),
        ("append \"\"", "[]", Violation),
        ("append \"\"", "\"\"", Pass),
        ("append null", "[null]", Pass),
        ("append null", "[null,null]", Violation),
        ("append null", "[]", Violation),
        ("append null", "\"\"", Pass),
        ("append []", "[[]]", Pass),
        ("append []", "[[],[]]", Violation),
        ("append []", "[]", Violation),
        ("append []", "\"\"", Pass),
        ("append \"\"", "[null]", Violation),
        // A list that was written as a whole.
        ("write [1,\"x\"], 0 append \"\", 0 append \"x\"", "[1,\"x\",\"\",\"x\"]", Pass),
        ("write [1,\"x\"], 0 append \"\", 0 append \"x\"", "[1,\"x\",\"x\"]", Violation),
        ("write \"x\"", "[\"x\"]", Pass),
    ] {
        let text = lines(&format!("0 {changes}, 0 read null {read}"));
        assert_eq!(verdict(&text, &options), known, "{text}");
    }
}

#[test]
fn a_counter_counts_in_whole_numbers_however_they_are_written() {
    let options = Options { model: Some(counter::KIND), ..Options::default() };
    let text = |value: &str, read: &str| lines(&format!("0 add {value}, 1 read null {read}"));
    for (value, read, known) in [
        ("2.0", "2.0", Pass),
        ("2", "2.0", Pass),
        ("2", "3.0", Violation),
        ("null", "1", Pass),
        // A non-numeric result is the server's fault, not the recorder's.
        ("2", "\"x\"", Violation),
    ] {
        assert_eq!(verdict(&text(value, read), &options), known, "{value} {read}");
    }
    for value in ["18446744073709551615", "0.5", "[1]"] {
        let error = refusal(&text(value, "1"), &options);
        assert!(error.starts_with("file:1: ") && error.contains("whole numbers"), "{error}");
    }
}
