//! Events are interpreted in the same way in every format.

use whitewater_history::Verdict::{self, Pass, Violation};
use whitewater_history::options::{FailedCas, Format};
use whitewater_history::{CheckError, Options};

use crate::check_text;
use crate::written::{self, in_each_format};

/// The verdict and the notes, or the error.
fn checked(text: &str) -> Result<(Verdict, String), CheckError> {
    checked_with(text, &Options::default())
}

fn checked_with(text: &str, options: &Options) -> Result<(Verdict, String), CheckError> {
    let (analysis, report) = check_text(text, options)?;
    Ok((analysis.verdict, report.notes.join("\n")))
}

/// Asserts the verdict and the notes in every format.
#[track_caller]
fn all(operations: &str, verdict: Verdict, wanted: &[&str]) {
    for (format, text) in in_each_format(operations) {
        let (found, notes) = checked(&text).unwrap_or_else(|error| panic!("{error}\n{text}"));
        assert_eq!(found, verdict, "{format:?}: {notes}\n{text}");
        for wanted in wanted {
            assert!(notes.contains(wanted), "{wanted:?} is not in {notes:?}\n{text}");
        }
        assert!(!wanted.is_empty() || notes.is_empty(), "{notes}\n{text}");
    }
}

/// Asserts that every format is refused at this line.
#[track_caller]
fn refused(operations: &str, line: usize, wanted: &str) {
    for (format, text) in in_each_format(operations) {
        let error = checked(&text).expect_err(&text).to_string();
        assert!(error.starts_with(&format!("file:{line}:")), "{format:?}: {error}\n{text}");
        assert!(error.contains(wanted), "{format:?}: {error}\n{text}");
    }
}

#[test]
fn a_number_read_as_a_string_gets_a_note() {
    let text = r#""640" is a string, but clients wrote it to this key as the number 640"#;
    let number = r#"640 is a number, but clients wrote it to this key as the string "640""#;
    for (operations, verdict, wanted) in [
        (r#"1 write 640, 2 read null "640""#, Violation, text),
        (r#"1 write "640", 2 read null 640"#, Violation, number),
        (r#"1 add 640, 2 read null ["640"]"#, Violation, text),
        (r#"1 add "640", 2 read null [640]"#, Violation, number),
        (r#"1 add 640, 2 contains "640" false"#, Pass, text),
        (r#"1 enqueue 640, 2 dequeue null "640""#, Violation, text),
        (r#"1 enqueue 640, 2 drain null ["640"]"#, Violation, text),
    ] {
        all(operations, verdict, &[wanted]);
    }
    for operations in [
        // A key that was given both forms has both values. A list in a string consists of its
        // members as text.
        r#"1 write 640, 1 write "640", 2 read null "640""#,
        r#"1 append 640, 2 read null "640""#,
        r#"1 append 640, 2 read null ["640"]"#,
        "1 write 7, 1 write 8, 2 read null 8",
    ] {
        all(operations, Pass, &[]);
    }
}

#[test]
fn an_operation_without_its_element_is_refused() {
    for operations in [
        "1 add 3, 2 add null, 3 read null []",
        "1 add 3, 2 remove null, 3 read null []",
        "1 add 3, 2 contains null [null,false]",
        "1 enqueue 3, 2 enqueue null, 3 dequeue null 3",
    ] {
        refused(operations, 3, "needs an element");
    }
    // The completion may supply the element.
    let script = "1 add 3, 2 remove null 3, 3 read null []";
    all(script, Pass, &["a different value than requested"]);
}

#[test]
fn locks_that_differ_only_in_their_values_get_a_note() {
    let note = "only `key` identifies a lock";
    for (acts, verdict, wanted) in [
        (
            "1 acquire A, 2 acquire B, 1 release A, 2 release B",
            Violation,
            &[note, "the verdict is pass"][..],
        ),
        ("1 acquire A, 2 release B, 3 acquire A", Pass, &[note, "the verdict is violation"]),
        // Taking turns is valid under both interpretations, and so is a separate token for each
        // acquire.
        ("1 acquire A, 1 release A, 2 acquire B, 2 release B", Pass, &[]),
        ("1 acquire 1, 1 release null, 2 acquire 2", Pass, &[]),
    ] {
        all(&acts.replace('A', "\"cellar\"").replace('B', "\"attic\""), verdict, wanted);
    }
}

#[test]
fn a_read_of_null_is_unknown_to_knossos_and_gets_a_note_where_that_matters() {
    let note = "null means that the result is unknown, as in Knossos";
    all("1 write 5, 2 read null", Violation, &[note, "at line 4", "the verdict is pass"]);
    all("1 write 5, 2 read null 5", Pass, &[]);
    all("2 read null, 1 write 5, 2 read null 5", Pass, &[]);
    // This is a violation under both interpretations.
    all("1 write 5, 1 write 6, 2 read null, 2 read null 5", Violation, &[]);
}

#[test]
fn keys_in_values_are_detected_without_reads() {
    for [one, other, again] in
        [["[30,[5,6]]", "[31,[5,9]]", "[31,[5,2]]"], ["[30,5,6]", "[31,5,9]", "[31,5,2]"]]
    {
        let good = format!("0 write [30,5], 1 cas {one}, 0 write [31,5], 1 cas {other}");
        all(&good, Pass, &[]);
        all(&format!("{good}, 1 cas {again}"), Violation, &[]);
    }
    for (operations, verdict) in [
        // These pairs are values of a single register, as a plain read or a write of a scalar
        // shows.
        ("0 write [5,6], 1 cas [[5,6],[7,8]], 2 read null [7,8]", Pass),
        ("0 write 1, 0 write [5,6], 1 cas [[5,6],[7,8]], 0 write 1", Pass),
        // Locks and queues.
        ("1 acquire [11,null], 2 release [12,null], 3 acquire [11,null]", Violation),
        ("1 enqueue [1,5], 1 enqueue [2,6], 2 dequeue [2,null] [2,6]", Pass),
    ] {
        all(operations, verdict, &[]);
    }
}

#[test]
fn steps_are_a_transaction_whatever_it_is_called_and_maps_of_keys_are_refused() {
    let write = r#"5 write [["w",70,1]]"#;
    let several = r#"6 read [["r",70,null],["r",71,null]] [["r",70,1],["r",71,null]]"#;
    all(&format!("{write}, {several}"), Pass, &[]);
    all(&format!("{write}, {}", several.replace("70,1", "70,null")), Violation, &[]);
    all(&format!(r#"{write}, 6 read [["r",70,null]] [["r",70,1]]"#), Pass, &[]);
    all(&format!(r#"{write}, 6 read [["read",70,null]] [["read",70,2]]"#), Violation, &[]);
    let accounts = r#"3 read null {"7":25,"8":40}"#;
    refused(accounts, 2, "returns several keys at once, which is not supported");
    let written = r#"1 write {"7":25}, 1 write {"8":40}"#;
    refused(&format!("{written}, {accounts}"), 6, "several keys at once");
    // A value may be a map.
    all(&format!(r#"1 write {{"7":25,"8":40}}, {accounts}"#), Pass, &[]);
    all(&format!(r#"1 write {{"7":25,"8":41}}, {accounts}"#), Violation, &[]);
}

/// Adds a field to every event, in the formats that have fields.
fn with_field(script: &str, name: &str, value: &str) -> Vec<String> {
    let texts = written::with_field(script, name, |_| value.to_owned()).into_iter();
    texts.filter(|(format, _)| *format != Format::Log).map(|(_, text)| text).collect()
}

#[test]
fn an_empty_error_is_no_error() {
    let events = "0 write 5, 1 invoke cas [5,6], 1 fail cas [5,6], 2 read null 5";
    let options = Options { failed_cas: Some(FailedCas::Mismatch), ..Options::default() };
    for (error, verdict) in
        [("\"\"", Violation), ("false", Violation), ("\"refused\"", Pass), ("7", Pass)]
    {
        for text in with_field(events, "error", error) {
            assert_eq!(checked_with(&text, &options).unwrap().0, verdict, "{text}");
            // An unknown field forces the slow path of the parser.
            let unusual = text.replace("\"f\":", "\"other\":{},\"f\":");
            assert_eq!(checked_with(&unusual, &options).unwrap().0, verdict, "{unusual}");
        }
    }
}

#[test]
fn a_missing_value_gets_a_note() {
    let without = |operations: &str, value: &str| -> Vec<String> {
        let of_edn = format!(" :value {}", value.replace("null", "nil"));
        let left_out =
            |text: String| text.replace(&format!(",\"value\":{value}"), "").replace(&of_edn, "");
        let texts = in_each_format(operations).into_iter();
        texts.filter(|it| it.0 != Format::Log).map(|(_, text)| left_out(text)).collect()
    };
    for (operations, value, verdict, wanted) in [
        ("1 write 3, 1 cas [3,0], 2 read null", "null", Violation, "at line 6"),
        ("1 enqueue 3, 1 enqueue 4, 2 dequeue null", "null", Violation, "at line 6"),
        ("1 add 2, 1 add 0, 2 read null 3", "0", Pass, "at line 3"),
    ] {
        for text in without(operations, value) {
            let (found, notes) = checked(&text).unwrap_or_else(|error| panic!("{error}\n{text}"));
            assert_eq!(found, verdict, "{notes}\n{text}");
            assert!(notes.contains(&format!("1 event has no `value` (first {wanted})")), "{notes}");
        }
    }
    for text in without("1 append 0, 2 read null []", "0") {
        assert!(
            checked(&text).unwrap_err().to_string().contains("an append needs a value"),
            "{text}"
        );
    }
}

#[test]
fn a_node_may_be_a_number() {
    for text in with_field("0 write 1, 0 write 2, 1 read null 1", "node", "2") {
        assert_eq!(checked(&text).unwrap().0, Violation, "{text}");
    }
}
