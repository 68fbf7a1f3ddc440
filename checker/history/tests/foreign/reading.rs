//! The conventions of other tools' files, and the order of their events.

use whitewater_history::options::FailedCas;
use whitewater_history::{Options, Verdict};

use crate::check_text;
use crate::written::{in_each_format, lines, refusal, verdict};

fn default() -> Options {
    Options::default()
}

fn meaning(failed_cas: FailedCas) -> Options {
    Options { failed_cas: Some(failed_cas), ..Options::default() }
}

/// A script as EDN, with `more` added to each failed event.
fn edn(script: &str, more: &str) -> String {
    let [_, _, (_, text), _] = in_each_format(script);
    text.replace(":type :fail", &format!(":type :fail{more}"))
}

const FAILED_CAS: &str =
    "0 write 3, 1 invoke cas [3,1], 1 fail cas [3,1], 2 invoke read, 2 ok read 3";

#[test]
fn a_failed_cas_follows_the_format_or_the_option() {
    let [_, _, _, (_, log)] = in_each_format(FAILED_CAS);
    for (text, without_word) in [
        (edn(FAILED_CAS, ""), Verdict::Pass),
        (edn(FAILED_CAS, ", :error nil"), Verdict::Pass),
        (log, Verdict::Pass),
        (lines(FAILED_CAS), Verdict::Violation),
    ] {
        assert_eq!(verdict(&text, &default()), without_word, "{text}");
        assert_eq!(verdict(&text, &meaning(FailedCas::Mismatch)), Verdict::Violation, "{text}");
        assert_eq!(verdict(&text, &meaning(FailedCas::Nothing)), Verdict::Pass, "{text}");
        let other = if without_word == Verdict::Pass { "mismatch" } else { "nothing" };
        let (_, report) = check_text(&text, &default()).unwrap();
        assert!(
            report.notes[0].ends_with(&format!("use --failed-cas {other}")),
            "{:?}",
            report.notes
        );
    }
    for more in [", :saw 4", ", :saw 3", ", :rejected true"] {
        assert_eq!(verdict(&edn(FAILED_CAS, more), &default()), Verdict::Violation, "{more}");
    }
    let of_net = edn(FAILED_CAS, ", :error :net");
    assert_eq!(verdict(&of_net, &meaning(FailedCas::Mismatch)), Verdict::Pass);
}

/// A script as JSON lines. `more` gives extra fields for each event's place in time.
fn placed(script: &str, positions: &[u64], more: impl Fn(u64) -> String) -> String {
    let [(_, text), ..] = in_each_format(script);
    let line = |(line, at): (&str, &u64)| line.replace('}', &format!("{}}}\n", more(*at)));
    text.lines().zip(positions).map(line).collect()
}

/// One client writes 1 and 2, and another reads 1 in between. The lines are grouped by client.
fn grouped_by_client(more: impl Fn(u64) -> String) -> String {
    placed("0 write 1, 0 write 2, 1 read null 1", &[1, 2, 5, 6, 3, 4], more)
}

#[test]
fn events_out_of_order_are_sorted_with_a_note() {
    let by_time = grouped_by_client(|at| format!(",\"time_ns\":{}", at * 100));
    let by_index = grouped_by_client(|at| format!(",\"index\":{at}"));
    // One machine's clock is wrong, so indices take precedence over timestamps.
    let by_both = grouped_by_client(|at| format!(",\"index\":{at},\"time_ns\":{}", 1000 - at));
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("history.jsonl");
    for text in [by_time, by_index, by_both] {
        std::fs::write(&path, &text).unwrap();
        let of_file = whitewater_history::check_history(&path, &default()).unwrap();
        for (analysis, report) in [of_file, check_text(&text, &default()).unwrap()] {
            assert_eq!(analysis.verdict, Verdict::Pass, "{text}");
            assert!(report.notes[0].contains("sorted"), "{:?}", report.notes);
        }
        let array = format!("[{}]", text.trim_end().replace('\n', ",\n"));
        let (analysis, report) = check_text(&array, &default()).unwrap();
        assert_eq!((analysis.verdict, report.format.as_str()), (Verdict::Pass, "json"));
        assert!(report.notes[0].contains("sorted"), "{:?}", report.notes);
    }
    // Without either, the line order applies.
    let without = grouped_by_client(|_| String::new());
    assert_eq!(verdict(&without, &default()), Verdict::Violation);
    let all_equal = grouped_by_client(|_| ",\"time_ns\":0".to_owned());
    assert_eq!(verdict(&all_equal, &default()), Verdict::Violation);
}

#[test]
fn a_return_and_a_call_of_the_same_instant_overlap() {
    let events = |returned: u64, called: u64| {
        let times = [1, returned, called, 9];
        placed("0 write 1, 1 read", &times, |time_ns| format!(",\"time_ns\":{time_ns}"))
    };
    assert_eq!(verdict(&events(5, 5), &default()), Verdict::Pass);
    assert_eq!(verdict(&events(5, 6), &default()), Verdict::Violation);
    let array = format!("[{}]", events(5, 5).trim_end().replace('\n', ","));
    assert_eq!(verdict(&array, &default()), Verdict::Pass);
    // This also holds for the last timestamp of a file.
    let last = events(9, 9);
    assert_eq!(verdict(&last, &default()), Verdict::Pass);
}

#[test]
fn a_completion_value_overrides_the_requested_value() {
    for (f, argument, done, read) in
        [("write", "1", "2", "2"), ("append", "\"a\"", "\"b\"", "\"b\""), ("add", "1", "5", "5")]
    {
        let text = lines(&format!("0 {f} {argument} {done}, 1 read null {read}"));
        let (analysis, report) = check_text(&text, &default()).unwrap();
        assert_eq!(analysis.verdict, Verdict::Pass, "{text}");
        assert!(report.notes.iter().any(|note| note.contains("(at line 2)")), "{:?}", report.notes);
        let silent = text.replacen(
            &format!("\"ok\",\"f\":\"{f}\",\"key\":\"k\",\"value\":{done}"),
            &format!("\"ok\",\"f\":\"{f}\",\"key\":\"k\",\"value\":null"),
            1,
        );
        assert_ne!(silent, text);
        assert_eq!(
            verdict(&silent, &default()),
            Verdict::Violation,
            "null says nothing:\n{silent}"
        );
    }
    // Many clients record null in a completion, and it has no meaning.
    for text in in_every_format("0 invoke write 5, 0 ok write null, 1 read null 5") {
        assert_eq!(verdict(&text, &default()), Verdict::Pass, "{text}");
    }
    let cas = lines("0 write 1, 0 cas [1,2] 2");
    assert!(refusal(&cas, &default()).starts_with("file:4:"), "{}", refusal(&cas, &default()));
}

#[test]
fn arrays_and_vectors_report_line_and_column() {
    let event = |kind: &str, value: &str| {
        format!(
            "{{\"process\":0,\"type\":\"{kind}\",\"f\":\"read\",\"key\":\"k\",\"value\":{value},\"time_ns\":1}}"
        )
    };
    let (invoke, ok) = (event("invoke", "null"), event("ok", "null"));
    assert_eq!(verdict(&format!(" [ {invoke} ,\n{ok}\n]\n"), &default()), Verdict::Pass);
    for (text, location, what) in [
        (format!("[{invoke},\n {ok},\n  7]"), "file:3:3", "expected an event"),
        (format!("[{invoke},{ok}"), "file:1:1", "this bracket is never closed"),
        (format!("[{invoke},\n{{\"process\":1"), "file:2:1", "this object is never closed"),
        (format!("[{invoke},{ok}] 8"), "file:1:", "expected an event"),
        (
            format!("[{invoke},\n  {}]", ok.replace("ok", "done")),
            "file:2:",
            "unknown variant `done`",
        ),
        (format!("[{invoke},\n  {ok},\n {ok}]"), "file:3:2", "completes an operation twice"),
        (
            "[{:process 0 :type :invoke :f :read}\n  {:process 0 :type :ok :f :cas}]".to_owned(),
            "file:2:3",
            "completes a cas",
        ),
        ("[{:process 0 :type :invoke :f :cas :value 7}]".to_owned(), "file:1:2", "[from, to]"),
        (
            "[{:process 0 :type :invoke :f :read}\n 7]".to_owned(),
            "file:2:2",
            "expected an event, a map",
        ),
        (
            "[{:process 0 :type :invoke :f :read}\n\n {:process 0 :type :ok :f :read :value 0xZZ}]"
                .to_owned(),
            "file:3:",
            "not a number: 0xZZ",
        ),
    ] {
        let message = refusal(&text, &default());
        assert!(message.starts_with(location) && message.contains(what), "{message}\nfor\n{text}");
    }
}

#[test]
fn clojure_values_are_read() {
    for value in [
        "0x7f8f",
        "-0xff",
        "10N",
        "123456789012345678901234567890N",
        "1/3",
        "#object[java.lang.Object 0x5e91993f \"x\"]",
        "#inst \"2026\"",
        "##NaN",
        "2r101",
        "^{:a 1} [1]",
        "#\"[a-z]\"",
        "1.5M",
    ] {
        let write = |read: &str| {
            format!(
                "{{:process 0, :type :invoke, :f :write, :value {value}}}\n{{:process 0, :type :ok, :f :write, :value {value}}}\n\
                 #knossos.op.Op{{:process 1, :type :invoke, :f :read, :value nil}}\n{{:process 1, :type :ok, :f :read, :value {read}}}\n"
            )
        };
        assert_eq!(verdict(&write(value), &default()), Verdict::Pass, "{value}");
        assert_eq!(verdict(&write("4711"), &default()), Verdict::Violation, "{value}");
    }
    let read = "0 write 1, 0 invoke read, 0 ok read 1";
    let marked = format!("\u{feff}{}", edn(read, ""));
    assert_eq!(verdict(&marked, &default()), Verdict::Pass);
    let marked = format!("\u{feff}{}", lines(read));
    assert_eq!(verdict(&marked, &default()), Verdict::Pass);
}

#[test]
fn keys_in_values_are_keys_of_cas_and_transactions_too() {
    for (script, known) in [
        ("0 write [\"a\",1], 1 cas [\"a\",1,2], 0 read [\"a\",null] [\"a\",2]", Verdict::Pass),
        ("0 write [\"a\",1], 1 cas [\"a\",1,2], 0 read [\"a\",null] [\"a\",1]", Verdict::Violation),
        ("0 txn [[:w,7,1]], 1 txn [[:r,7,null]] [[:r,7,1]]", Verdict::Pass),
        ("0 txn [[:w,7,1]], 1 txn [[:r,7,null]] [[:r,7,null]]", Verdict::Violation),
    ] {
        assert_eq!(verdict(&edn(script, ""), &default()), known, "{script}");
    }
    let message = refusal(&edn("0 write 1, 0 invoke txn [[:r,1,nil],[:w,2,3]]", ""), &default());
    assert!(
        message.starts_with("file:1:1: in a history with transactions, a write needs"),
        "{message}"
    );
}

#[test]
fn a_log_is_detected_after_any_preamble() {
    let text = "2025-06-23 13:09:50,000{GMT}\tINFO\t[main] jepsen.core: Test version abc\n{:name \"x\",\n :nodes [\"n1\"]}\n\
                2025-06-23 13:09:52,409{GMT}\tINFO\t[jepsen worker 0] jepsen.util: 0\t:invoke\t:write\t1\n\
                2025-06-23 13:09:52,419{GMT}\tINFO\t[jepsen worker 0] jepsen.util: 0\t:ok\t:write\t1\n\
                2025-06-23 13:09:52,509{GMT}\tINFO\t[jepsen worker 1] jepsen.util: 1\t:invoke\t:read\tnil\n\
                2025-06-23 13:09:52,519{GMT}\tINFO\t[jepsen worker 1] jepsen.util: 1\t:ok\t:read\t0x1\n";
    let (analysis, report) = check_text(text, &default()).unwrap();
    assert_eq!(
        (analysis.verdict, report.format.as_str(), report.operations),
        (Verdict::Pass, "log", 2)
    );
}

#[test]
fn the_events_that_a_log_repeats_in_its_analysis_are_not_operations() {
    let bare =
        "0 :invoke :write 1\n0 :info :write :timed-out\n1 :invoke :read nil\n1 :ok :read 2\n";
    let logged = String::from_iter(bare.lines().map(|it| format!("INFO  jepsen.util - {it}\n")));
    for (text, is_mixed) in [
        (bare.to_owned(), false),
        (logged.clone(), false),
        (format!("{logged}\nNot linearizable. Linearizable prefix was:\n{bare}"), true),
    ] {
        let (analysis, report) = check_text(&text, &default()).unwrap();
        assert_eq!((analysis.verdict, report.operations), (Verdict::Violation, 2), "{text}");
        let is_noted = report.notes.iter().any(|it| it.starts_with("ignored 4 events"));
        assert_eq!(is_noted, is_mixed, "{:?}", report.notes);
    }
}

#[test]
fn a_witness_locates_its_operations() {
    let text = "[{:index 10 :process 0 :type :invoke :f :write :value [\"a\" 1]}\n {:index 11 :process 0 :type :ok :f :write :value [\"a\" 1]}\n\n \
                {:index 12 :process 1 :type :invoke :f :read :value [\"a\" nil]}\n {:index 13 :process 1 :type :ok :f :read :value [\"a\" nil]}]";
    let (analysis, _) = check_text(text, &default()).unwrap();
    let finding = &analysis.checks[0].findings[0];
    assert_eq!(finding.key.as_deref(), Some("a"));
    let operations = &finding.witness.as_ref().unwrap().operations;
    let positions: Vec<_> =
        operations.iter().map(|one| (one.process, one.line, one.index)).collect();
    assert_eq!(positions, [(0, Some(1), Some(10)), (1, Some(4), Some(12))]);
}

/// A script in every format.
fn in_every_format(script: &str) -> [String; 4] {
    in_each_format(script).map(|(_, text)| text)
}

#[test]
fn values_can_contain_keys_in_every_format() {
    let registers = |read: &str| {
        // The cas comes before the first read, so at that point it looks malformed.
        in_every_format(&format!(
            "0 write [11,1], 1 write [12,7], 1 cas [12,7,8], 0 read [11,null] [11,1], 0 read [12,null] [12,{read}]"
        ))
    };
    let locks =
        |second: &str| in_every_format(&format!("1 acquire [11,null], 3 acquire [{second},null]"));
    for (texts, known) in [
        (registers("8"), Verdict::Pass),
        (registers("7"), Verdict::Violation),
        (locks("11"), Verdict::Violation),
    ] {
        for text in texts {
            let (analysis, report) = check_text(&text, &default()).unwrap();
            assert_eq!(analysis.verdict, known, "{text}");
            assert_eq!(report.keys, if text.contains("acquire") { 1 } else { 2 }, "{text}");
        }
    }
    for text in locks("12") {
        assert_eq!(check_text(&text, &default()).unwrap().1.keys, 2, "{text}");
    }
    // A read without a key shows that pairs are plain values, so a cas with three members is
    // invalid.
    for text in in_every_format("0 write [1,2], 0 read [9,null] [1,2], 0 read null [1,2]") {
        let (analysis, report) = check_text(&text, &default()).unwrap();
        assert_eq!((analysis.verdict, report.keys), (Verdict::Pass, 1), "{text}");
    }
    for text in in_every_format("0 write 1, 0 cas [1,2,3], 0 read null 3") {
        let message = refusal(&text, &default());
        assert!(message.contains("cas needs a value of [from, to], not [1,2,3]"), "{message}");
    }
}

/// The file has several chunks, and the last one overturns the guess made from the first.
#[test]
fn the_last_operation_of_a_long_file_may_show_that_values_have_no_keys() {
    let mut text = String::new();
    for number in 0..20_000 {
        let read = |kind: &str, value: &str| {
            format!("{{\"process\":0,\"type\":\"{kind}\",\"f\":\"read\",\"value\":{value}}}\n")
        };
        let argument = if number == 19_999 { "null" } else { "[1,null]" };
        text += &read("invoke", argument);
        text += &read("ok", "[1,null]");
    }
    assert!(text.len() > 2 << 20);
    let initial = whitewater_history::options::Initial {
        all: Some(serde_json::json!([1, null])),
        ..Default::default()
    };
    let (analysis, report) = check_text(&text, &Options { initial, ..default() }).unwrap();
    assert_eq!((analysis.verdict, report.keys), (Verdict::Pass, 1));
}

#[test]
fn named_clients_are_refused_and_other_named_processes_are_ignored() {
    let named = |name: &str| {
        in_every_format("0 write 1, 0 read null 1").map(|text| {
            let first = text.replacen("{:process 0", &format!("{{:process {name}"), 2);
            let first = first.replacen(":0,", &format!(":\"{name}\","), 2);
            first.replacen("- 0\t", &format!("- {name}\t"), 2)
        })
    };
    for text in named("setup") {
        let message = refusal(&text, &default());
        assert!(message.starts_with("file:1:"), "{message}\n{text}");
        assert!(message.contains("process must be a whole number"), "{message}");
        assert!(message.contains("not \"setup\""), "{message}");
        let sampled = text.replace("write", "sample").replace("read", "write");
        let sampled = sampled.replace("null", "1").replace("nil", "1");
        let (analysis, report) = check_text(&sampled, &default()).unwrap();
        assert_eq!((analysis.verdict, report.operations), (Verdict::Undecided, 1), "{sampled}");
    }
}
