//! Writes the node's and the core's events to the trace and the log.

use whitewater_raft::event::{Event, Record, Traced};

use super::{Effects, Node};

impl<E: Effects> Node<E> {
    pub(super) fn trace_boot(&mut self, mutant: Option<String>) {
        let status = self.raft.status();
        let event = Event::Boot {
            hard_state: status.hard_state,
            snapshot: status.snapshot,
            last: status.last,
            chain: self.raft.chain_at(status.last.index).unwrap_or_default(),
            applied: self.machine.applied(),
            state_hash: self.machine.state_hash(),
            mutant,
            membership: status.membership,
        };
        self.trace(vec![event]);
    }

    pub(super) fn trace_core(&mut self, events: &[Traced]) {
        if events.is_empty() {
            return;
        }
        let mut records = Vec::with_capacity(events.len());
        for traced in events {
            (self.term, self.role) = (traced.term, traced.role);
            self.effects.log(traced);
            records.extend(self.effects.has_trace().then(|| self.record(traced.clone())));
        }
        self.effects.trace(&records);
    }

    pub(super) fn trace(&mut self, events: Vec<Event>) {
        let (term, role) = (self.term, self.role);
        let traced: Vec<_> = events.into_iter().map(|event| Traced { term, role, event }).collect();
        self.trace_core(&traced);
    }

    fn record(&mut self, traced: Traced) -> Record {
        self.seq += 1;
        let Traced { term, role, event } = traced;
        let time_ns = self.effects.now_ns();
        Record { node: self.id, boot: self.boot, seq: self.seq, time_ns, term, role, event }
    }
}
