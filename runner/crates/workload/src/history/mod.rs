//! Where clients and phases write the history.

pub mod acknowledged;

use serde_json::{Value, json};
use whitewater_checker::internal::coordination::Record;
use whitewater_checker::recording::attempt::Attempt;
use whitewater_checker::recording::fact::Fact;
use whitewater_history::event::{Event, EventType, Process};

/// The destination of a history: a file for a real run, memory for a simulated one.
pub trait HistoryWriter {
    /// Timestamps and writes an event, and returns the timestamp.
    fn event(&mut self, event: Event) -> u64;

    /// Timestamps and writes a record of the watch or lease workload.
    fn coordination(&mut self, record: Record);

    /// Writes a failed request. A simulated run has no redirects to doubt, and keeps none.
    fn attempt(&mut self, _attempt: &Attempt) {}

    fn nemesis(&mut self, f: &str, value: Value) -> u64 {
        self.event(Event::new(Process::Nemesis, EventType::Info, f, value))
    }

    /// Records a fact about the run that only the runner knows.
    fn fact(&mut self, fact: &Fact) -> u64 {
        self.event(fact.event())
    }

    fn phase(&mut self, name: &str, deadline_ms: Option<u64>) -> u64 {
        let mut value = json!({ "name": name });
        if let Some(deadline_ms) = deadline_ms {
            value["deadline_ms"] = deadline_ms.into();
        }
        self.nemesis("phase", value)
    }
}
/// For tests, which need no times.
impl HistoryWriter for Vec<Event> {
    fn coordination(&mut self, _: Record) {}

    fn event(&mut self, event: Event) -> u64 {
        self.push(event);
        0
    }
}
