//! A shorthand for histories in tests.
//!
//! A script is a comma-separated list. Each item is either one event, `process type f value`, or a
//! whole successful operation, `process f value result`. The result defaults to the value. Values
//! are JSON and default to null.

use std::io::Cursor;

use whitewater_history::history::{History, export, read_from};
use whitewater_history::options::Format;
use whitewater_history::{Options, Verdict};

use crate::check_text;

type Event = [String; 4];

fn events(script: &str) -> Vec<Event> {
    let mut events = Vec::new();
    for event in script.split(", ").map(str::trim) {
        let words: Vec<&str> = event.splitn(4, ' ').collect();
        let word = |at: usize| words.get(at).copied();
        let mut add = |kind: &str, f: usize, value: Option<&str>| {
            events.push([words[0], kind, words[f], value.unwrap_or("null")].map(str::to_owned));
        };
        if let "invoke" | "ok" | "fail" | "info" = words[1] {
            add(words[1], 2, word(3));
        } else {
            add("invoke", 1, word(2));
            add("ok", 1, word(3).or(word(2)));
        }
    }
    events
}

/// A script as JSON lines for the key `k`, one nanosecond apart.
pub(crate) fn lines(script: &str) -> String {
    let line = |([process, kind, f, value], time): (Event, u64)| {
        format!(
            "{{\"process\":{process},\"type\":\"{kind}\",\"f\":\"{f}\",\"key\":\"k\",\"value\":{value},\"time_ns\":{time}}}\n"
        )
    };
    events(script).into_iter().zip(1..).map(line).collect()
}

/// The verdict for a valid history.
#[track_caller]
pub(crate) fn verdict(text: &str, options: &Options) -> Verdict {
    check_text(text, options).unwrap_or_else(|error| panic!("{error} in\n{text}")).0.verdict
}

/// The error message for an invalid history.
#[track_caller]
pub(crate) fn refusal(text: &str, options: &Options) -> String {
    match check_text(text, options) {
        Ok((analysis, _)) => panic!("judged as {} instead of refused:\n{text}", analysis.verdict),
        Err(error) => error.to_string(),
    }
}

/// The parsed history and its EDN export.
#[track_caller]
pub(crate) fn exported(text: &str) -> (History, String) {
    let input = Box::new(Cursor::new(text.to_owned().into_bytes()));
    let source = read_from("file", input, &Options::default()).expect("a good history");
    let mut edn = Vec::new();
    export::edn(&source.history, &mut edn).expect("memory takes it");
    (source.history, String::from_utf8(edn).expect("EDN is text"))
}

/// A script in every format, without keys or timestamps.
pub(crate) fn in_each_format(script: &str) -> [(Format, String); 4] {
    with_field(script, "", |_| String::new())
}

/// Like [`in_each_format`], with an extra field whose value depends on the event's number. Logs
/// have no fields.
pub(crate) fn with_field(
    script: &str,
    name: &str,
    value: impl Fn(usize) -> String,
) -> [(Format, String); 4] {
    let more = |before: &str, between: &str, number: usize| match name {
        "" => String::new(),
        name => format!("{before}{name}{between}{}", value(number)),
    };
    let each = |write: &dyn Fn(Event, usize) -> String| -> Vec<String> {
        events(script).into_iter().enumerate().map(|(number, it)| write(it, number)).collect()
    };
    let clojure = |value: &str| value.replace("null", "nil").replace("\":", "\" ");
    let json = each(&|[process, kind, f, value], number| {
        let more = more(",\"", "\":", number);
        format!(r#"{{"process":{process},"type":"{kind}","f":"{f}","value":{value}{more}}}"#)
    });
    let edn = each(&|[process, kind, f, value], number| {
        let (value, more) = (clojure(&value), more(", :", " ", number));
        format!("{{:process {process}, :type :{kind}, :f :{f}, :value {value}{more}}}")
    });
    let log = each(&|[process, kind, f, value], _| {
        format!("INFO jepsen.util - {process}\t:{kind}\t:{f}\t{}", clojure(&value))
    });
    [
        (Format::Jsonl, json.join("\n") + "\n"),
        (Format::Json, format!("[{}]", json.join(",\n"))),
        (Format::Edn, edn.join("\n") + "\n"),
        (Format::Log, log.join("\n") + "\n"),
    ]
}
