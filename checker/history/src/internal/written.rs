//! Builds small histories from a few words, for the tests of this crate and of the run checks.

use serde_json::{Value, json};

use crate::event::{Event, EventType, Process};
use crate::generate::{Generate, generate};
use crate::history::{History, Source, read_from};
use crate::options::Options;
use crate::sorting::SharedSort;

/// Turns events written as `process type f value` into JSON lines for the key `k`, one
/// nanosecond apart.
pub fn lines(events: &[impl AsRef<str>]) -> String {
    let line = |(time, event): (usize, &_)| {
        let words: Vec<&str> = AsRef::<str>::as_ref(event).splitn(4, ' ').collect();
        let [process, kind, f, value] = words[..] else { panic!("{words:?}") };
        format!(
            "{{\"process\":{process},\"type\":\"{kind}\",\"f\":\"{f}\",\"key\":\"k\",\"value\":{value},\"time_ns\":{time}}}\n"
        )
    };
    events.iter().enumerate().map(line).collect()
}

/// Events with timestamps, in any order.
#[derive(Default)]
pub struct Events(pub Vec<Event>);

impl Events {
    /// Starts a phase with a deadline of ten seconds.
    pub fn phase(&mut self, time_ns: u64, name: &str) {
        let value = json!({"name": name, "deadline_ms": 10_000});
        let event = Event::new(Process::Nemesis, EventType::Info, "phase", value);
        self.0.push(Event { time_ns, ..event });
    }

    /// Adds an operation by a new client. `words` is `F VALUE OUTCOME [NODE [KEY]]`.
    pub fn operation(&mut self, (from_ns, to_ns): (u64, u64), words: &str) {
        let words: Vec<&str> = words.split(' ').collect();
        let value: Value = serde_json::from_str(words[1]).expect("JSON");
        let outcome = EventType::of_word(words[2].as_bytes()).expect("an outcome");
        let argument = if words[0] == "read" { Value::Null } else { value.clone() };
        let process = Process::Client(self.0.len() as u64);
        for (time_ns, kind, value) in
            [(from_ns, EventType::Invoke, argument), (to_ns, outcome, value)]
        {
            self.0.push(Event {
                time_ns,
                key: (words[0] != "txn").then(|| words.get(4).unwrap_or(&"k").to_string()),
                node: words.get(3).map(ToString::to_string),
                ..Event::new(process, kind, words[0], value)
            });
        }
    }

    pub fn source(mut self) -> Source {
        self.0.order_by_key(|event| event.time_ns);
        let lines = self.0.iter().map(|event| json!(event).to_string());
        source(lines.collect::<Vec<_>>().join("\n"))
    }
}

/// Sequential operations, one per line. A line with a single word starts a phase.
pub fn script(text: &str) -> Source {
    let mut events = Events::default();
    for (line, at_ns) in text.lines().map(str::trim).zip((1_000..).step_by(1_000)) {
        match line.contains(' ') {
            true => events.operation((at_ns, at_ns + 1), line),
            false => events.phase(at_ns, line),
        }
    }
    events.source()
}

pub fn source(text: impl Into<Vec<u8>>) -> Source {
    let input = std::io::Cursor::new(text.into());
    read_from("test", Box::new(input), &Options::default()).expect("the history is valid")
}

pub fn generated(settings: Generate) -> History {
    let mut text = Vec::new();
    generate(settings, &mut text).expect("writing to a Vec cannot fail");
    source(text).history
}
