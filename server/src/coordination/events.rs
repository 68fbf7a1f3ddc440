//! The recent changes of all keys, from which watches are served.
//!
//! They are not part of a snapshot. A node that has loaded one reports everything before it as compacted.

use std::collections::VecDeque;

use whitewater_raft::Index;

use super::{Batch, Event, Watch};

/// The oldest events are discarded beyond this size.
const STORED_BYTES_MAX: usize = 8 << 20;
/// A batch ends with the revision that reaches this size.
const BATCH_BYTES: usize = 4 << 10;

#[derive(Debug, Default)]
pub(crate) struct EventLog {
    events: VecDeque<Event>,
    bytes: usize,
    /// All events from this revision on are stored.
    pub(crate) oldest: Index,
}

fn size(event: &Event) -> usize {
    size_of::<Event>() + event.key.len() + event.value.as_ref().map_or(0, |it| it.len())
}

impl EventLog {
    pub(crate) fn starting_at(oldest: Index) -> Self {
        Self { oldest, ..Self::default() }
    }

    pub(crate) fn push(&mut self, event: Event) {
        self.bytes += size(&event);
        self.events.push_back(event);
        while self.bytes > STORED_BYTES_MAX {
            let next = self.events[0].revision + 1;
            self.compact(next, |it| it.revision >= next);
        }
    }

    pub(crate) fn compact(&mut self, revision: Index, keeps: impl Fn(&Event) -> bool) {
        self.oldest = self.oldest.max(revision);
        while let Some(event) = self.events.pop_front_if(|it| !keeps(it)) {
            self.bytes -= size(&event);
        }
    }

    /// The next events of a watch, or `None` if some have been discarded.
    pub(crate) fn read(&self, watch: &Watch, applied: Index) -> Option<Batch> {
        if watch.from < self.oldest {
            return None;
        }
        let (mut events, mut bytes) = (Vec::<Event>::new(), 0);
        let later = self.events.range(self.events.partition_point(|it| it.revision < watch.from)..);
        for event in later
            .filter(|it| it.key == watch.key || watch.is_prefix && it.key.starts_with(&watch.key))
        {
            if bytes >= BATCH_BYTES && events.last().is_some_and(|it| it.revision < event.revision)
            {
                return Some(Batch { events, progress: event.revision - 1 });
            }
            bytes += size(event);
            events.push(event.clone());
        }
        Some(Batch { events, progress: applied })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revision_is_neither_split_between_batches_nor_partly_discarded() {
        let mut log = EventLog::default();
        for revision in [1, 1, 1, 2, 2, 2, 3, 3] {
            log.push(Event { key: "a".into(), value: Some(vec![0; 1 << 20].into()), revision });
        }
        let read = |from| {
            log.read(&Watch { key: "a".into(), is_prefix: false, from, wait_ms: 0 }, 9)
                .map(|it| (it.events.len(), it.progress))
        };
        assert_eq!([1, 2, 3, 4].map(read), [None, Some((3, 2)), Some((2, 9)), Some((0, 9))]);
    }
}
