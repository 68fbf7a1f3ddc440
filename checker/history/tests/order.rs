//! The order of events. A process's events are in line order regardless of its clock, and events of
//! different processes with equal timestamps overlap.

use whitewater_history::Verdict::{self, Pass, Violation};
use whitewater_history::{CheckError, Options};

use crate::check_text;
use crate::written::{exported, with_field};

/// Writes events in each format that has fields. The number after `@` becomes the value of `field`.
fn in_each_format(events: &str, field: &str) -> [String; 3] {
    let (all, numbers): (Vec<&str>, Vec<&str>) =
        events.split(", ").map(|event| event.split_once('@').expect("a number")).unzip();
    let [json, array, edn, _] = with_field(&all.join(", "), field, |at| numbers[at].to_owned());
    [json.1, array.1, edn.1]
}

/// The verdict and the notes, or the error. Also asserts that an export gets the same
/// verdict.
fn checked(text: &str) -> Result<(Verdict, String), CheckError> {
    let options = Options::default();
    let (analysis, report) = check_text(text, &options)?;
    let (_, edn) = exported(text);
    let again =
        check_text(&edn, &options).unwrap_or_else(|error| panic!("{error} in\n{edn}of\n{text}")).0;
    assert_eq!(again.verdict, analysis.verdict, "{edn}of\n{text}");
    Ok((analysis.verdict, report.notes.join("\n")))
}

#[track_caller]
fn all(events: &str, field: &str, verdict: Verdict, wanted: &str) {
    for text in in_each_format(events, field) {
        let (found, notes) = checked(&text).unwrap_or_else(|error| panic!("{error}\n{text}"));
        assert_eq!(found, verdict, "{notes}\n{text}");
        assert!(notes.contains(wanted), "{wanted:?} is not in {notes:?}\n{text}");
        assert!(!wanted.is_empty() || notes.is_empty(), "{notes}\n{text}");
    }
}

#[test]
fn a_process_is_sequential_regardless_of_its_timestamps() {
    let back = "of process 2 go backwards (line 5 is before line 4)";
    for (read, [first, second, third], verdict, wanted) in [
        (5, [400, 900, 600], Violation, back),
        (6, [400, 900, 600], Pass, back),
        (6, [400, 900, 100], Pass, back),
        (6, [400, 600, 900], Pass, ""),
    ] {
        let events = format!(
            "2 invoke write 5@{first}, 2 ok write 5@{}, 2 invoke write 6@{second}, 2 ok write 6@{}, \
             2 invoke read@{third}, 2 ok read {read}@{}",
            first + 4,
            second + 4,
            third + 4
        );
        ["time", "index"].iter().for_each(|field| all(&events, field, verdict, wanted));
    }
    // Two clients share a clock that is set back a long way. The line order still applies.
    for (read, verdict) in [(6, Pass), (5, Violation)] {
        let record = "1 invoke write 5@9000, 2 invoke read@9001, 1 ok write 5@9002, 2 ok read 5@9003, \
                      1 invoke write 6@1000, 1 ok write 6@1001, 2 invoke read@1002, 2 ok read";
        all(&format!("{record} {read}@1003"), "time", verdict, "go back");
    }
}

#[test]
fn a_file_without_any_usable_order_is_refused() {
    // The lines are grouped by client and the second client's clock was set back, so the order is
    // unknown.
    let events = "1 invoke write 5@500, 1 ok write 5@600, 2 invoke read@400, 2 ok read@450, 2 invoke read@300, 2 ok read 5@350";
    for text in in_each_format(events, "time") {
        let error = checked(&text).expect_err(&text).to_string();
        assert!(error.starts_with("file:5:"), "{error}");
        assert!(
            error.contains("the times of process 2 go backwards here, compared with line 4"),
            "{error}"
        );
    }
    // The newest event comes first, and sorting restores the order.
    let events = "1 ok write 6@6, 1 invoke write 6@5, 2 ok read 5@4, 2 invoke read@3, 1 ok write 5@2, 1 invoke write 5@1";
    all(events, "time", Pass, "sorted");
    all(events, "index", Pass, "sorted");
}

#[test]
fn a_process_is_sequential_within_one_timestamp() {
    let begin = "0 invoke write 1@123, 0 ok write 1@123, 0 invoke write 2@123, 0 ok write 2@123, 0 invoke read@123";
    for (end, verdict) in [
        ("0 ok read 1@123", Violation),
        ("0 ok read 1@124", Violation),
        ("0 ok read 2@123", Pass),
        ("0 ok read 2@124", Pass),
        // Other processes overlap all of these operations.
        ("1 invoke read@123, 1 ok read 1@123, 0 ok read 2@124", Pass),
    ] {
        all(&format!("{begin}, {end}"), "time", verdict, "");
    }
    let unwritten = "1 invoke read@123, 1 ok read 3@123, 0 ok read 2@124";
    all(&format!("{begin}, {unwritten}"), "time", Violation, "use --initial 3");
}

/// Two clients each end one operation and begin the next at the same timestamp. Only each client's
/// own operations are ordered.
#[test]
fn processes_overlap_within_one_timestamp() {
    for (of_other, at_last, verdict, wanted) in [
        (" 1", 2, Pass, ""),
        (" 1", 1, Violation, ""),
        // In line order, the first write ended before the other client began its second read.
        ("", 2, Pass, "treated as concurrent"),
        (" 3", 2, Violation, ""),
    ] {
        let events = format!(
            "0 invoke write 1@1, 1 invoke read@1, 0 ok write 1@2, 0 invoke write 2@2, 1 ok read@2, 1 invoke read@2, \
             0 ok write 2@2, 1 ok read{of_other}@3, 2 invoke read@4, 2 ok read {at_last}@5"
        );
        all(&events, "time", verdict, wanted);
    }
}

/// The lines are grouped by client and then numbered. A note gives the verdict for the timestamp
/// order.
#[test]
fn a_note_reports_where_indices_and_times_disagree_and_it_matters() {
    for (read, verdict, otherwise) in [(1, Violation, "pass"), (2, Pass, "violation")] {
        let events = format!(
            "0 invoke write 1@1, 0 ok write 1@2, 0 invoke write 2@5, 0 ok write 2@6, 1 invoke read null@3, 1 ok read {read}@4"
        );
        let [by_time, ..] = in_each_format(&events, "time");
        let line =
            |(index, line): (usize, &str)| line.replace('}', &format!(",\"index\":{index}}}"));
        let text = by_time.lines().enumerate().map(line).collect::<Vec<_>>().join("\n");
        for text in [text.clone(), format!("[{}]", text.replace('\n', ","))] {
            let (found, notes) = checked(&text).unwrap();
            assert_eq!(found, verdict, "{notes}");
            assert!(notes.contains(&format!("is {otherwise}: use --assume time-order")), "{notes}");
        }
    }
}
