//! Follows a history to learn which nodes are acknowledging writes.

use std::collections::{BTreeMap, HashMap, VecDeque};

use serde_json::Value;
use whitewater_history::event::{Event, EventType, Process};

const RECENT_MAX: usize = 1_000;

#[derive(Debug, Default)]
pub struct AcknowledgedWrites {
    /// When each process invoked its open write.
    open: HashMap<u64, u64>,
    /// For each node, the latest invocation time of a write that it acknowledged.
    pub latest: BTreeMap<u32, u64>,
    pub count: u64,
    /// When each of the latest ones was invoked and completed.
    pub recent: VecDeque<(u64, u64)>,
}

impl AcknowledgedWrites {
    pub fn observe(&mut self, event: &Event) {
        let Process::Client(process) = event.process else { return };
        let only_reads = |steps: &Vec<Value>| steps.iter().all(|step| step[0] == "r");
        let is_read = event.f == "read" || event.value["read_only"] == true;
        if is_read || event.f == "txn" && event.value.as_array().is_some_and(only_reads) {
            return;
        }
        if event.kind == EventType::Invoke {
            self.open.insert(process, event.time_ns);
            return;
        }
        let invoked_ns = self.open.remove(&process).filter(|_| event.kind == EventType::Ok);
        let node = event.node.as_deref().and_then(|name| name.strip_prefix('n')?.parse().ok());
        if let Some((invoked_ns, node)) = invoked_ns.zip(node) {
            self.count += 1;
            if self.recent.len() == RECENT_MAX {
                self.recent.pop_front();
            }
            self.recent.push_back((invoked_ns, event.time_ns));
            let latest = self.latest.entry(node).or_default();
            *latest = invoked_ns.max(*latest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_successful_writes_count_and_from_their_invocation() {
        let mut writes = AcknowledgedWrites::default();
        for (process, f, outcome, node) in [
            (1, "write", EventType::Ok, "n1"),
            (2, "read", EventType::Ok, "n2"),
            (3, "cas", EventType::Fail, "n3"),
            (4, "write", EventType::Info, "n1"),
        ] {
            for (kind, time_ns) in [(EventType::Invoke, process), (outcome, 100)] {
                let event = Event::new(Process::Client(process), kind, f, 1.into());
                writes.observe(&Event { time_ns, node: Some(node.into()), ..event });
            }
        }
        assert_eq!(writes.latest, BTreeMap::from([(1, 1)]));
    }
}
