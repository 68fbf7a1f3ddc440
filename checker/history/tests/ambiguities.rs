//! An ambiguous history never gets a verdict without a note, and the option in the note gives the
//! verdict that the note promises.

#![expect(clippy::unwrap_used, reason = "a history that cannot be read fails the test")]

use std::io::{Cursor, Write};

use whitewater_history::Verdict::{self, Pass, Undecided, Violation};
use whitewater_history::history::{Assumption, read_from};
use whitewater_history::object::queue;
use whitewater_history::options::Format;
use whitewater_history::{Options, check_reader, check_source};

use crate::check_text;
use crate::written::{exported, in_each_format, lines, refusal};

pub(crate) fn check(
    text: &str,
    assumptions: &[Assumption],
    options: &Options,
) -> (Verdict, String) {
    let mut source = read_from("file", Box::new(Cursor::new(text.to_owned())), options).unwrap();
    source.history.assume(assumptions);
    let (analysis, report) = check_source("file", &source, options).unwrap();
    (analysis.verdict, report.notes.join("\n"))
}

/// A script in every format, with an error on each failed operation.
fn with_error(script: &str, error: &str) -> Vec<String> {
    let add = |format: Format, line: &str| match format {
        _ if !line.contains("fail") || error.is_empty() => line.to_owned(),
        Format::Log => format!("{line}\t{error}"),
        Format::Edn => line.replacen('{', &format!("{{:error {error}, "), 1),
        _ => line.replacen('{', &format!("{{\"error\":{error},"), 1),
    };
    let text = |(format, text): (Format, String)| {
        text.lines().map(|line| add(format, line) + "\n").collect()
    };
    in_each_format(script).map(text).into()
}

/// The history gets `verdict` and a note that suggests the assumption, which reverses the verdict.
#[track_caller]
fn depends_on(script: &str, error: &str, verdict: Verdict, assumption: Assumption) {
    let (options, other) = (Options::default(), if verdict == Pass { Violation } else { Pass });
    for text in with_error(script, error) {
        let (found, notes) = check(&text, &[], &options);
        assert_eq!(found, verdict, "{notes}\n{text}");
        let advice = format!("the verdict is {other}: use {assumption}");
        assert!(notes.contains(&advice), "{advice:?} is not in {notes:?}\n{text}");
        assert_eq!(check(&text, std::slice::from_ref(&assumption), &options).0, other, "{text}");
    }
}

/// The history gets this verdict and no note.
#[track_caller]
fn is_clear(script: &str, error: &str, verdict: Verdict) {
    for text in with_error(script, error) {
        assert_eq!(check(&text, &[], &Options::default()), (verdict, String::new()), "{text}");
    }
}

const FAILED_READ: &str = "0 write 8, 0 read null 8, 1 invoke read, 1 fail read";
const FAILED_CAS: &str = "0 write 8, 0 read null 8, 1 invoke cas [8,9], 1 fail cas [8,9]";

#[test]
fn a_missing_key_is_an_answer() {
    for error in [r#"["key-does-not-exist","gone"]"#, r#""Key not found""#, r#""ErrNoKey""#] {
        for script in [
            FAILED_READ,
            FAILED_CAS,
            "0 append 1, 0 read null [1], 1 invoke read, 1 fail read",
            "0 add 1, 0 read null [1], 1 invoke read, 1 fail read",
            "0 add 1, 0 read null 1, 1 invoke read, 1 fail read",
        ] {
            depends_on(script, error, Violation, Assumption::ErrorsAreFailures);
        }
        is_clear("1 invoke read, 1 fail read, 0 write 8, 0 read null 8", error, Pass);
        is_clear("0 write 8, 0 delete, 1 invoke cas [8,9], 1 fail cas [8,9]", error, Pass);
        is_clear("1 invoke cas [null,9], 1 fail cas [null,9], 0 read", error, Pass);
    }
}

#[test]
fn an_error_that_may_be_an_answer_gets_a_note() {
    for (script, error) in [
        (FAILED_READ, "404"),
        (FAILED_READ, r#""HTTP 404""#),
        (FAILED_CAS, r#""not-found""#),
        (FAILED_CAS, r#""precondition-failed""#),
        ("0 write 8, 0 read null 8, 1 invoke delete, 1 fail delete", "404"),
        ("0 add 8, 0 contains 8 true, 1 invoke remove 8, 1 fail remove 8", "404"),
        (
            "0 enqueue 1, 0 enqueue 2, 1 dequeue null 1, 1 invoke dequeue, 1 fail dequeue",
            r#""empty""#,
        ),
        ("0 enqueue 1, 0 enqueue 2, 1 dequeue null 1, 1 invoke dequeue, 1 fail dequeue", ""),
    ] {
        depends_on(script, error, Pass, Assumption::ErrorsAreAnswers);
    }
    for error in [r#""timeout""#, r#""leader not found""#, r#""port 14041 is closed""#] {
        is_clear(FAILED_READ, error, Pass);
    }
}

#[test]
fn elements_that_a_final_drain_missed_get_a_note() {
    let three = "0 enqueue 1, 0 enqueue 2, 0 enqueue 3, 1 dequeue null 1";
    let script = |rest: &str| format!("{three}, {rest}");
    for rest in [
        "1 drain null [2]",
        "1 drain null []",
        "2 invoke dequeue, 2 info dequeue, 1 drain null []",
        "1 invoke drain, 2 drain null [2], 0 enqueue 4, 1 ok drain []",
    ] {
        depends_on(&script(rest), "", Pass, Assumption::DrainEmptiesQueue);
        let fifo = Options { model: Some(queue::KIND), ..Options::default() };
        let text = lines(&script(rest));
        assert!(check(&text, &[], &fifo).1.contains("never came out of the queue"), "{rest}");
        assert_eq!(check(&text, &[Assumption::DrainEmptiesQueue], &fifo).0, Violation, "{rest}");
    }
    for rest in [
        "1 drain null [2,3]",
        "1 drain null [2], 2 drain null [3]",
        "1 drain null [2,3], 0 enqueue 4",
        "0 invoke enqueue 4, 0 info enqueue 4, 1 drain null [2,3]",
        "1 invoke drain, 1 info drain",
    ] {
        is_clear(&script(rest), "", Pass);
        let text = lines(&script(rest));
        assert_eq!(check(&text, &[Assumption::DrainEmptiesQueue], &Options::default()).0, Pass);
    }
}

#[test]
fn elements_that_a_timeout_may_have_taken_get_a_note() {
    let start = "0 enqueue 1, 0 enqueue 2, 0 enqueue 3, 1 dequeue null 1";
    for rest in [
        "2 invoke dequeue, 2 info dequeue, 1 drain null [2]",
        "2 invoke drain, 1 drain null [2]",
        "2 invoke dequeue, 2 info dequeue, 1 dequeue null 2, 1 dequeue",
    ] {
        for (_, text) in in_each_format(&format!("{start}, {rest}")) {
            let (verdict, notes) = check(&text, &[], &Options::default());
            assert_eq!(verdict, Pass);
            assert!(notes.starts_with("1 acknowledged element (at line 6) never came"), "{notes}");
            assert!(notes.contains("1 dequeue (at line 9) with an unknown outcome"), "{notes}");
        }
    }
    is_clear(&format!("{start}, 2 invoke dequeue, 1 drain null [2,3]"), "", Pass);
    let mut options = Options::default();
    options.initial.take("[1,2]");
    let (_, notes) = check(&lines("1 drain null [1]"), &[], &options);
    assert!(notes.starts_with("some initial elements never came out"), "{notes}");
}

#[test]
fn a_dequeue_may_return_a_batch() {
    for (rest, expected) in [
        ("1 dequeue null [A,B], 1 dequeue null [C], 1 dequeue null []", Pass),
        ("1 dequeue null [A], 1 dequeue null B", Pass),
        ("2 invoke dequeue, 2 info dequeue, 1 dequeue null [C]", Pass),
        ("1 dequeue null [B,A]", Violation),
        ("1 dequeue null [A,B], 1 dequeue null [B]", Violation),
        ("1 dequeue null [A,B], 1 dequeue null []", Violation),
        ("1 dequeue null [A,9]", Violation),
    ] {
        for [a, b, c] in [["1", "2", "3"], ["[0,1]", "[0,2]", "[0,3]"]] {
            let script = format!("0 enqueue A, 0 enqueue B, 0 enqueue C, {rest}");
            let script = script.replace('A', a).replace('B', b).replace('C', c);
            let export = exported(&lines(&script)).1;
            for text in in_each_format(&script).map(|(_, text)| text).into_iter().chain([export]) {
                let (verdict, notes) = check(&text, &[], &Options::default());
                assert_eq!(verdict, expected, "{text}");
                assert!(notes.contains("batch") && !notes.contains("drain"), "{notes}");
            }
        }
    }
    is_clear("0 enqueue [1,2], 0 enqueue 1, 1 dequeue null [1,2]", "", Pass);
}

#[test]
fn a_batch_that_was_added_as_one_element_gets_a_note() {
    for script in ["0 enqueue [1,2], 1 dequeue null 1", "0 add [1,2], 1 read null [1,2]"] {
        let (verdict, notes) = check(&lines(script), &[], &Options::default());
        assert_eq!(verdict, Violation);
        assert!(notes.contains("line 1: the list [1,2] counts as one element"), "{notes}");
    }
}

#[test]
fn an_acknowledgement_is_not_a_value() {
    for reply in [r#""OK""#, "true", r#""""#] {
        for (script, wrong) in [
            ("0 write 5 R, 1 read null 5", "1 read null 6"),
            ("0 write 5, 0 cas [5,6] R, 1 read null 6", "1 read null 5"),
            ("0 append 5 R, 1 read null [5]", "1 read null []"),
            ("0 add 5 R, 1 read null [5]", "1 read null []"),
            ("0 add 5 R, 1 read null 5", "1 read null 0"),
            ("0 enqueue 5 R, 1 dequeue null 5", "1 dequeue null 5"),
        ] {
            is_clear(&script.replace('R', reply), "", Pass);
            is_clear(&format!("{}, {wrong}", script.replace('R', reply)), "", Violation);
        }
    }
}

#[test]
fn a_reply_of_false_is_a_refusal() {
    is_clear("0 write 5, 0 cas [4,6] false, 1 read null 5", "", Pass);
    is_clear("0 write 5, 0 cas [5,6] false, 1 read null 5", "", Violation);
    is_clear("0 acquire null true, 1 acquire null false", "", Pass);
    is_clear("0 enqueue 5 false, 1 dequeue", "", Pass);
    is_clear("0 add 5 true, 0 add 5 false, 1 read null [5]", "", Pass);
}

#[test]
fn a_completion_that_may_be_a_reply_gets_a_note() {
    for script in [
        "0 write 5 41, 1 read null 5",
        "0 enqueue 5 1, 1 dequeue null 5",
        "0 append 5 1, 1 read null [5]",
    ] {
        depends_on(script, "", Violation, Assumption::CompletionsAreReplies);
    }
    depends_on("0 write 5 41, 1 read null 41", "", Pass, Assumption::CompletionsAreReplies);
}

#[test]
fn a_placeholder_for_a_missing_key_gets_a_note() {
    for absent in [r#""""#, "-1", "0", r#""not-found""#] {
        for script in [
            "1 read null A, 0 write 5, 0 delete, 1 read null A",
            "0 write 5, 0 delete, 1 cas [A,6], 1 read null 6",
            "0 enqueue 5, 1 dequeue null 5, 1 dequeue null A",
        ] {
            let assumption = Assumption::Absent(serde_json::from_str(absent).unwrap());
            depends_on(&script.replace('A', absent), "", Violation, assumption);
        }
    }
    is_clear(r#"0 write 5, 1 read null """#, "", Violation);
}

#[test]
fn an_initial_value_is_suggested_even_if_it_is_written_later() {
    for (script, initial) in [
        ("1 read null 0, 0 write 3, 0 write 0, 1 read null 0", "0"),
        ("0 invoke write 3, 1 read null 0, 0 ok write 3, 0 write 0", "0"),
        ("1 cas [0,1], 0 write 0", "0"),
        ("1 read [1,null] [1,0], 1 read [2,null] [2,0], 0 write [2,0]", "0"),
        ("1 read [1,null] [1,0], 1 read [2,null] [2,7]", "1=0 --initial 2=7"),
        ("1 read null 10, 0 add 2, 1 read null 12", "10"),
        ("1 read null [1], 0 add 2, 1 read null [1,2]", "'[1]'"),
        ("1 dequeue null 1, 0 enqueue 2, 1 dequeue null 2", "'[1]'"),
    ] {
        let mut options = Options::default();
        initial.split(" --initial ").for_each(|it| options.initial.take(it.trim_matches('\'')));
        for (_, text) in in_each_format(script) {
            let (verdict, notes) = check(&text, &[], &Options::default());
            assert_eq!(verdict, Violation, "{text}");
            assert!(notes.ends_with(&format!("is pass: use --initial {initial}")), "{notes}");
            assert_eq!(check(&text, &[], &options).0, Pass, "{text}");
        }
    }
    is_clear("0 write 3, 1 read null 0, 0 write 0", "", Violation);
    is_clear("0 invoke write 3, 0 fail write 3, 1 read null 3", "", Violation);
    is_clear("0 invoke add 3, 0 fail add 3, 1 read null 3", "", Violation);
}

#[test]
fn only_an_invocation_names_a_lock() {
    is_clear("0 acquire null 41, 1 acquire null 42", "", Violation);
    is_clear(r#"0 acquire null {"fence":41}, 1 acquire null {"fence":42}"#, "", Violation);
    is_clear("0 acquire null 41, 0 release 41, 1 acquire null 42, 1 release 42", "", Pass);
    depends_on("0 acquire 1 41, 1 acquire 2 42", "", Violation, Assumption::ValuesNameLocks);
    depends_on(r#"0 acquire [11,"ann"], 1 acquire [12,"bob"]"#, "", Pass, Assumption::OneLock);
    is_clear(r#"0 acquire [11,"ann"], 1 acquire [11,"bob"]"#, "", Violation);
}

#[test]
fn null_may_mean_unknown() {
    depends_on("0 write 5, 1 read null 5, 1 read", "", Violation, Assumption::NullIsUnknown);
}

#[test]
fn versioned_registers_are_checked_by_value_and_by_version() {
    let start = "0 write <[null,3]> <[1,3]>, 1 read <[null,null]> <[1,3]>";
    let timeout = "2 invoke write <[null,4]>, 2 info write <[null,4]>";
    for (rest, anomaly) in [
        ("0 cas <[null,[3,4]]> <[2,[3,4]]>, 1 read <[null,null]> <[2,4]>", None),
        (&format!("{timeout}, 1 read <[null,null]> <[2,4]>, 0 write <[null,3]> <[3,3]>"), None),
        ("0 write <[null,4]> <[2,4]>, 1 read <[null,null]> <[1,3]>", Some("lost-write")),
        // The values alone are linearizable.
        ("0 write <[null,3]> <[2,3]>, 1 read <[null,null]> <[1,3]>", Some("stale-version")),
        ("0 write <[null,4]> <[1,4]>", Some("stale-version")),
        ("0 write <[null,4]> <[3,4]>", Some("version-too-high")),
        (&format!("{timeout}, 1 read <[null,null]> <[1,4]>"), Some("version-conflict")),
    ] {
        for (open, close) in [("[7,", "]"), ("", "")] {
            let script = format!("{start}, {rest}").replace('<', open).replace('>', close);
            for (_, text) in in_each_format(&script) {
                let (analysis, report) = check_text(&text, &Options::default()).unwrap();
                let mut findings = analysis.checks.iter().flat_map(|check| &check.findings);
                assert_eq!(findings.next().map(|it| &*it.anomaly), anomaly, "{text}");
                assert_eq!(analysis.verdict, if anomaly.is_some() { Violation } else { Pass });
                assert_eq!(report.notes, [""; 0]);
            }
        }
    }
}

#[test]
fn an_update_with_an_unknown_outcome_needs_its_value() {
    for script in [
        "0 append 1, 1 invoke append, 1 info append, 2 read null [1,2]",
        "0 write null 1, 1 invoke write, 1 info write, 2 read null 2",
    ] {
        for (_, text) in in_each_format(script) {
            let error = refusal(&text, &Options::default());
            assert!(error.starts_with("file:3:") && error.contains("value"), "{error}");
        }
    }
}

const STALE: &str = "0 write 1, 0 write 2, 1 read null 1";

#[test]
fn a_truncated_gzip_file_is_checked_up_to_the_cut() {
    for (format, text) in in_each_format(&format!("{STALE}, 0 write 345")) {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::none());
        encoder.write_all(text.as_bytes()).unwrap();
        let bytes = encoder.finish().unwrap();
        for missing in [1, 8, 11, 30].into_iter().filter(|_| format != Format::Json) {
            let cut = Cursor::new(bytes[..bytes.len() - missing].to_vec());
            let (analysis, report) =
                check_reader("file", Box::new(cut), &Options::default()).unwrap();
            assert_eq!(analysis.verdict, Violation);
            assert!(report.notes.last().unwrap().contains("truncated"), "{:?}", report.notes);
        }
    }
}

#[test]
fn details_that_do_not_affect_the_verdict_are_tolerated() {
    for field in [r#""term":"3""#, r#""term":-1"#, r#""command":"put k 1""#] {
        let text = lines(STALE).replace('{', &format!("{{{field},"));
        assert_eq!(check(&text, &[], &Options::default()).0, Violation, "{field}");
    }
    let log = "[2026-04-11 10:00:00] Running test\n[2026-04-11 10:00:07] Test crashed\n";
    assert_eq!(check(log, &[], &Options::default()).0, Undecided);
}
