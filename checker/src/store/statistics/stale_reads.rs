//! Finds the reads that certainly returned an outdated value.
//!
//! The checker proves one violation for each key. To see which node misbehaved and for how long, a report needs
//! all of them. This covers registers with unique values, and strings, sets and counters that only grow.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use serde_json::Value;
use whitewater_history::event::{Event, EventType, Process};
use whitewater_history::internal::SharedSort;

use crate::store::run_folder::HISTORY;

/// A read that lacked a write which was known to have taken effect before the read began.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StaleRead {
    /// The node that answered.
    pub node: Option<String>,
    /// The key.
    pub key: String,
    /// When it completed.
    pub at_ns: u64,
    /// Since when its result was outdated.
    pub outdated_ns: u64,
}

#[derive(Debug)]
struct Read {
    /// A register's value, or the size of an object that grows. `None` if the key is absent.
    value: Option<u64>,
    span_ns: (u64, u64),
    node: Option<String>,
}

#[derive(Debug, Default)]
struct KeyHistory {
    reads: Vec<Read>,
    /// For each value of a register: when its write was invoked, and when it was first known to be applied.
    writes: HashMap<u64, (u64, u64)>,
    /// When each append or addition was acknowledged.
    grown_ns: Vec<u64>,
    /// Whether the key has operations that this analysis does not cover.
    is_other: bool,
}

impl StaleRead {
    /// Reads a run's history. The earliest stale read is first.
    pub fn read_all(folder: &Path) -> Vec<StaleRead> {
        let (mut keys, mut open) = (BTreeMap::<String, KeyHistory>::new(), HashMap::new());
        HISTORY.each_line(folder, &mut Vec::new(), |line| {
            if let Ok(mut event @ Event { process: Process::Client(process), .. }) =
                serde_json::from_slice(line)
                && let Some(key) = event.key.take()
            {
                let invoked_ns = open.insert(process, event.time_ns).unwrap_or(0);
                keys.entry(key).or_default().add(event, invoked_ns);
            }
            true
        });
        let mut all: Vec<StaleRead> =
            keys.into_iter().flat_map(|(key, it)| it.stale_reads(&key)).collect();
        all.order_by_key(|read| read.at_ns);
        all
    }
}

impl KeyHistory {
    /// `invoked_ns` is the time of the invocation, if the event is a completion.
    fn add(&mut self, event: Event, invoked_ns: u64) {
        let written = event.value.get(1).unwrap_or(&event.value).as_u64();
        match (event.f.as_str(), event.kind, written) {
            ("read", EventType::Ok, _) => {
                let value = match &event.value {
                    Value::String(words) => Some(words.matches(';').count() as u64),
                    Value::Array(elements) => Some(elements.len() as u64),
                    other => other.as_u64(),
                };
                // A value that no client could have written is wrong, but not outdated.
                if event.value.is_null()
                    || event.value.is_u64()
                    || value.is_some() && self.writes.is_empty()
                {
                    self.reads.push(Read {
                        value,
                        span_ns: (invoked_ns, event.time_ns),
                        node: event.node,
                    });
                }
            }
            ("write" | "cas", EventType::Invoke, Some(value)) => {
                self.is_other |= self.writes.insert(value, (event.time_ns, u64::MAX)).is_some();
            }
            ("write" | "cas", EventType::Ok, Some(value)) => {
                self.note_applied(value, event.time_ns)
            }
            ("write" | "cas", EventType::Fail, Some(value)) => drop(self.writes.remove(&value)),
            ("append", EventType::Ok, _) | ("add", EventType::Ok, Some(1..)) => {
                self.grown_ns.push(event.time_ns)
            }
            ("read" | "append", ..) | ("write" | "cas" | "add", _, Some(_)) => {}
            _ => self.is_other = true,
        }
    }

    fn note_applied(&mut self, value: u64, at_ns: u64) {
        self.writes.entry(value).and_modify(|write| write.1 = write.1.min(at_ns));
    }

    fn stale_reads(mut self, key: &str) -> Vec<StaleRead> {
        if self.is_other || !self.writes.is_empty() && !self.grown_ns.is_empty() {
            return Vec::new();
        }
        let reads = std::mem::take(&mut self.reads);
        for read in &reads {
            read.value.into_iter().for_each(|value| self.note_applied(value, read.span_ns.1));
        }
        self.grown_ns.sort_unstable();
        // By invocation, each with the earliest time at which it or a later write was applied.
        let mut later: Vec<(u64, u64)> = self.writes.values().copied().collect();
        later.sort_unstable();
        (1..later.len()).rev().for_each(|at| later[at - 1].1 = later[at - 1].1.min(later[at].1));
        let stale = |read: Read| {
            let outdated_ns = if later.is_empty() {
                *self.grown_ns.get(read.value.unwrap_or(0) as usize)?
            } else {
                let applied_ns = read.value.map_or(Some(0), |it| Some(self.writes.get(&it)?.1))?;
                later.get(later.partition_point(|write| write.0 <= applied_ns))?.1
            };
            (outdated_ns < read.span_ns.0).then(|| StaleRead {
                node: read.node,
                key: key.to_owned(),
                at_ns: read.span_ns.1,
                outdated_ns,
            })
        };
        reads.into_iter().filter_map(stale).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// For each stale read among these successful operations, since when its value was outdated.
    fn outdated(operations: &[(&str, Value, (u64, u64))]) -> Vec<u64> {
        let mut key = KeyHistory::default();
        for (f, value, (from, to)) in operations {
            for (kind, time_ns) in [(EventType::Invoke, *from), (EventType::Ok, *to)] {
                key.add(
                    Event { time_ns, ..Event::new(Process::Client(0), kind, *f, value.clone()) },
                    *from,
                );
            }
        }
        key.stale_reads("k").iter().map(|read| read.outdated_ns).collect()
    }

    #[test]
    fn a_read_is_stale_only_if_another_write_lies_wholly_between_it_and_its_own() {
        let spans = || (1..8).flat_map(|from| (from..8).map(move |to| (from, to)));
        for (old, new) in spans().flat_map(|old| spans().map(move |new| (old, new))) {
            for read in spans().filter(|read| read.1 >= old.0) {
                let found = outdated(&[
                    ("write", json!(1), old),
                    ("write", json!(2), new),
                    ("read", json!(1), read),
                ]);
                assert_eq!(
                    found,
                    Vec::from_iter((old.1 < new.0 && new.1 < read.0).then_some(new.1))
                );
            }
        }
    }

    #[test]
    fn absent_keys_and_growing_objects_count_but_repeated_values_do_not() {
        for (f, value, empty, full) in [
            ("write", json!(7), json!(null), json!(7)),
            ("append", json!("7;"), json!(null), json!("7;")),
            ("add", json!(7), json!([]), json!([7])),
            ("add", json!(1), json!(0), json!(1)),
        ] {
            assert_eq!(
                outdated(&[(f, value, (1, 2)), ("read", empty, (3, 4)), ("read", full, (3, 4))]),
                [2]
            );
        }
        let write = |value: u64, at| ("write", json!(value), (at, at));
        assert!(
            outdated(&[write(1, 5), write(2, 3), write(1, 1), ("read", json!(1), (7, 8))])
                .is_empty()
        );
    }
}
