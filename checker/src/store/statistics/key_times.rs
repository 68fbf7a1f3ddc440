//! Finds when a run's clients wrote one key, and since when it has been failing.

use std::path::Path;

use memchr::memmem;
use whitewater_history::event::{Event, EventType};

use crate::recording::legacy::is_lost_race;
use crate::store::run_folder::HISTORY;

/// The times in the life of a key that point to the fault that damaged it.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeyTimes {
    /// The invocations of the first and the last operation other than a read.
    pub written_ns: Option<(u64, u64)>,
    /// The first invocation after the last success, or the very first if none succeeded.
    pub failing_since_ns: Option<u64>,
}

impl KeyTimes {
    /// Reads the history of a run.
    pub fn read(folder: &Path, key: &str) -> KeyTimes {
        let quoted = serde_json::Value::from(key).to_string();
        let (finder, mut times) = (memmem::Finder::new(&quoted), KeyTimes::default());
        // The recording already has remarks about unreadable lines.
        HISTORY.each_line(folder, &mut Vec::new(), |line| {
            let event = finder.find(line).and_then(|_| serde_json::from_slice::<Event>(line).ok());
            if let Some(event) = event.filter(|it| it.key.as_deref() == Some(key)) {
                times.add(&event);
            }
            true
        });
        times
    }

    fn add(&mut self, event: &Event) {
        if event.kind == EventType::Invoke {
            self.failing_since_ns.get_or_insert(event.time_ns);
            if event.f != "read" {
                self.written_ns.get_or_insert((event.time_ns, 0)).1 = event.time_ns;
            }
        } else if event.kind == EventType::Ok || event.error.as_deref().is_some_and(is_lost_race) {
            self.failing_since_ns = None;
        }
    }
}
