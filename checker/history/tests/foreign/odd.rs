//! Unusual files get the right verdict, or an error with the location and the expected form.

use whitewater_history::{Options, Verdict};

use crate::check_text;
use crate::written::{lines, refusal, verdict};

fn passes(text: &str) {
    assert_eq!(verdict(text, &Options::default()), Verdict::Pass, "{text}");
}

/// Asserts that the text is refused with a message that contains all of `wanted`.
fn refused(text: &str, wanted: &[&str]) {
    let error = refusal(text, &Options::default());
    for part in wanted {
        assert!(error.contains(part), "{part:?} is not in: {error}\n{text}");
    }
}

/// A write and a read, with values given as JSON text.
fn written_and_read(written: &str, read: &str) -> String {
    lines(&format!(
        "0 invoke write {written}, 0 ok write {written}, 1 invoke read, 1 ok read {read}"
    ))
}

#[test]
fn a_value_is_itself_however_it_is_written() {
    for (written, read) in [
        ("1", "1.0"),
        ("1", "1e0"),
        ("-0.0", "0"),
        ("[1,[2]]", "[1.0,[2.0]]"),
        ("{\"a\":1,\"b\":2}", "{\"b\":2,\"a\":1}"),
        ("\"a/b\"", "\"a\\/b\""),
        ("\"ü 🐙\"", "\"\\u00fc \\ud83d\\udc19\""),
        ("null", "null"),
        ("1e300", "1e300"),
        ("18446744073709551615", "18446744073709551615"),
        ("0.12345678901234567890123", "0.12345678901234567890123"),
    ] {
        passes(&written_and_read(written, read));
    }
    for (written, read) in
        [("1", "\"1\""), ("1", "true"), ("null", "0"), ("[1]", "1"), ("1", "1.5")]
    {
        let text = written_and_read(written, read);
        assert_eq!(verdict(&text, &Options::default()), Verdict::Violation, "{text}");
    }
    let edn = "{:process 0, :type :invoke, :f :write, :value -0.0}\n\
               {:process 0, :type :ok, :f :write, :value -0.0}\n\
               {:process 1, :type :invoke, :f :read, :value nil}\n\
               {:process 1, :type :ok, :f :read, :value 0.0}\n";
    passes(edn);
}

#[test]
fn numbers_that_would_be_rounded_are_refused() {
    let (one, other) = ("123456789012345678901234567890", "123456789012345678901234567891");
    refused(
        &written_and_read(one, other),
        &["file:1:60: this integer does not fit in 64 bits", "a string"],
    );
    refused(&written_and_read("[1,18446744073709551616]", "1"), &["file:1:63: this integer"]);
    let array = format!("[{}]", written_and_read(one, one).trim().replace('\n', ",\n"));
    refused(&array, &["file:1:61: this integer does not fit in 64 bits"]);
    // Inside a string, digits are just characters.
    passes(&written_and_read(&format!("\"{one}\""), &format!("\"{one}\"")));
    assert_eq!(
        verdict(
            &written_and_read(&format!("\"{one}\""), &format!("\"{other}\"")),
            &Options::default()
        ),
        Verdict::Violation
    );
}

#[test]
fn line_endings_and_blank_lines_are_ignored() {
    let text = written_and_read("1", "1");
    passes(&text.replace('\n', "\r\n"));
    passes(&text.replace('\n', "\n\n \n"));
    passes(&text.replace('\n', " \t\n"));
    passes(text.trim_end());
    let log =
        "INFO jepsen.util - 0\t:invoke\t:read\tnil\r\nINFO jepsen.util - 0\t:ok\t:read\tnil\r\n";
    passes(log);
    passes(
        "{:process 0, :type :invoke, :f :read, :value nil}\r\n{:process 0, :type :ok, :f :read, :value nil}\r\n",
    );
}

#[test]
fn invalid_fields_are_reported_with_their_location() {
    let event = "{\"process\":0,\"type\":\"invoke\",\"f\":\"write\",\"key\":\"k\",\"value\":1,\"time_ns\":1}\n";
    let both = |event: &str| event.to_owned() + &event.replace("invoke", "ok");
    passes(&(both(event) + &both(&event.replace("write", "read"))));
    for (part, other, wanted) in [
        ("\"type\":\"invoke\",", "", "missing field `type`"),
        ("\"process\":0,", "", "missing field `process`"),
        ("\"f\":\"write\",", "", "missing field `f`"),
        ("\"invoke\"", "\"INVOKE\"", "`INVOKE`, expected one of `invoke`, `ok`"),
        ("\"process\":0", "\"process\":\"c1\"", "must be a whole number | \"c1\""),
        ("\"process\":0", "\"process\":-1", "must be a whole number | not -1"),
        ("\"process\":0", "\"process\":1.5", "must be a whole number | not 1.5"),
        (
            "\"time_ns\":1",
            "\"time_ns\":-5",
            "time must be a non-negative integer of nanoseconds, not -5",
        ),
        ("\"time_ns\":1", "\"time_ns\":1.5", "time must be a non-negative integer | not 1.5"),
        ("\"time_ns\":1", "\"time\":\"now\"", "time must be a non-negative integer | \"now\""),
        ("\"time_ns\":1", "\"index\":-2", "index must be a non-negative integer, not -2"),
        ("write", "nap", "unknown operation `nap`; expected one of read, write"),
        ("write", "cas", "cas needs a value of [from, to], not 1"),
        (
            "1,\"time_ns\"",
            "\u{0},\"time_ns\"",
            "1:60: unexpected zero byte; expected JSON in UTF-8",
        ),
    ] {
        let text = event.replace(part, other);
        assert_ne!(text, event);
        let wanted: Vec<&str> = ["1:"].into_iter().chain(wanted.split(" | ")).collect();
        refused(&text, &wanted);
    }
    let edn = "{:process 0, :type :invoke, :f :write, :value 1, :time -5}";
    refused(edn, &["file:1:1", "time must be a non-negative integer of nanoseconds, not -5"]);
    refused("[[{:process 0}]]", &["file:1:2: expected an event"]);
    refused(
        "[{:process 0, :type :invoke, :f :read}\n",
        &["file:1:1: this bracket is never closed"],
    );
}

#[test]
fn null_differs_from_a_missing_value() {
    let write = |invoked: &str, completed: &str| {
        format!(
            "{{\"process\":0,\"type\":\"invoke\",\"f\":\"write\",\"key\":\"k\"{invoked},\"time_ns\":1}}\n\
             {{\"process\":0,\"type\":\"ok\",\"f\":\"write\",\"key\":\"k\"{completed},\"time_ns\":2}}\n\
             {{\"process\":1,\"type\":\"invoke\",\"f\":\"read\",\"key\":\"k\",\"time_ns\":3}}\n\
             {{\"process\":1,\"type\":\"ok\",\"f\":\"read\",\"key\":\"k\",\"value\":5,\"time_ns\":4}}\n"
        )
    };
    refused(&write("", ""), &["file:1: a write needs a value"]);
    passes(&write(",\"value\":5", ""));
    // The completion may supply the value.
    passes(&write("", ",\"value\":5"));
    let null = write(",\"value\":null", ",\"value\":null").replace(":5", ":null");
    passes(&null);
    refused(
        &lines("0 enqueue, 1 dequeue"),
        &["file:1: enqueue needs an element; null is the result of a dequeue on an empty queue"],
    );
}

#[test]
fn set_reads_and_contains_results_are_validated() {
    let with_contains = |answer: &str| lines(&format!("0 add 1, 1 contains 1 {answer}"));
    passes(&with_contains("true"));
    passes(&with_contains("[1,true]"));
    for answer in ["false", "[1,false]"] {
        let (analysis, _) = check_text(&with_contains(answer), &Options::default()).unwrap();
        assert_eq!(analysis.verdict, Verdict::Violation, "{answer}");
        let witness = analysis.checks[0].findings[0].witness.as_ref().unwrap();
        let texts: Vec<&str> = witness.operations.iter().map(|one| one.text.as_str()).collect();
        assert_eq!(texts, ["add 1", "contains 1 → no"]);
    }
    refused(
        &with_contains("1"),
        &["file:4:51: contains needs a value of [element, true or false], not 1"],
    );
    let read = |answer: &str| {
        with_contains("true")
            + &lines(&format!("1 read null {answer}")).replace("_ns\":", "_ns\":1")
    };
    passes(&read("[1]"));
    refused(&read("1"), &["file:6: a read of a set must return a list of its elements or null"]);
}
