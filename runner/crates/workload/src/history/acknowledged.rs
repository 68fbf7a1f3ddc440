//! Follows a history to learn which nodes are acknowledging writes, and whether reads are served.

use std::collections::{BTreeMap, HashMap, VecDeque};

use serde_json::Value;
use whitewater_history::event::{Event, EventType, Process};

const RECENT_MAX: usize = 1_000;
/// Fewer failures in a row can come from one node that has just returned.
const FAILED_READS_LEAST: u32 = 5;

#[derive(Debug, Default)]
pub struct AcknowledgedWrites {
    /// When each process invoked its open write.
    open: HashMap<u64, u64>,
    /// For each node, the latest invocation time of a write that it acknowledged.
    pub latest: BTreeMap<u32, u64>,
    pub count: u64,
    /// When each of the latest ones was invoked and completed.
    pub recent: VecDeque<(u64, u64)>,
    /// How many reads have failed since the last successful one, if there was any.
    failed_reads: Option<u32>,
}

impl AcknowledgedWrites {
    /// Whether reads have worked before, and all fail now.
    pub fn are_reads_failing(&self) -> bool {
        self.failed_reads >= Some(FAILED_READS_LEAST)
    }

    pub fn observe(&mut self, event: &Event) {
        let Process::Client(process) = event.process else { return };
        match event.kind {
            _ if event.f != "read" => {}
            EventType::Invoke => {}
            EventType::Ok => self.failed_reads = Some(0),
            _ => self.failed_reads = self.failed_reads.map(|it| it.saturating_add(1)),
        }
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
    fn reads_are_failing_from_the_fifth_failure_after_a_success_until_the_next_success() {
        use EventType::{Fail, Info, Invoke, Ok};
        let mut writes = AcknowledgedWrites::default();
        let mut after = |f: &str, kinds: &[EventType]| {
            let event = |kind: &_| Event::new(Process::Client(1), *kind, f, 1.into());
            kinds.iter().for_each(|it| writes.observe(&event(it)));
            writes.are_reads_failing()
        };
        assert!(!after("read", &[Fail; 9]));
        assert!(!after("read", &[Ok, Fail, Info, Invoke, Fail, Fail]));
        assert!(after("read", &[Fail]) && after("write", &[Ok]));
        assert!(!after("read", &[Ok]));
    }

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
