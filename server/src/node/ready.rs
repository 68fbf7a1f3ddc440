//! Executes the core's actions in order, and holds back those that depend on a write until it is
//! durable.

use whitewater_raft::event::Traced;
use whitewater_raft::{Input, Message, Ready, SnapshotMeta};

use super::{Effects, Node};

/// Actions deferred until a persist is durable.
#[derive(Debug)]
pub(super) struct AfterPersist {
    number: u64,
    events: Vec<Traced>,
    messages: Vec<Message>,
    installs: Option<SnapshotMeta>,
}

impl<E: Effects> Node<E> {
    /// The number of persists that are not durable yet.
    pub fn persists_outstanding(&self) -> u64 {
        self.persist_begun - self.persist_done
    }

    /// Handles the completion of all persists up to `number`.
    pub fn persisted(&mut self, number: u64) {
        self.persist_done = number;
        while let Some(after) = self.after_persist.pop_front_if(|after| after.number <= number) {
            // Install the snapshot before the reply that acknowledges it is sent.
            if let Some(meta) = after.installs {
                self.install(meta);
            }
            self.trace_core(&after.events);
            for message in after.messages {
                self.effects.send(message);
            }
        }
        self.raft.take(Input::Persisted(number));
    }

    /// Executes all pending actions of the core.
    pub fn advance(&mut self) {
        while self.raft.has_ready() {
            let ready = self.raft.ready();
            self.execute(ready);
        }
        // Drop received snapshots that the core did not accept.
        let after = &self.after_persist;
        self.received.retain(|index, _| {
            let is_last = |meta: &SnapshotMeta| meta.last.index == *index;
            after.iter().any(|after| after.installs.as_ref().is_some_and(is_last))
        });
    }

    fn execute(&mut self, ready: Ready) {
        // These claim nothing about this node's disk, so they need not wait for it.
        self.trace_core(&ready.events);
        for message in ready.messages {
            self.effects.send(message);
        }
        let mut installs = None;
        if let Some(persist) = ready.persist {
            self.persist_begun = persist.number;
            installs.clone_from(&persist.snapshot);
            // The data must be saved with it, or the log would be replaced by nothing.
            let data = installs.as_ref().map(|meta| self.received[&meta.last.index].clone());
            self.effects.persist(persist, data);
        }
        self.apply(&ready.committed);
        self.answer_reads(ready.reads);
        self.send_snapshots(&ready.snapshots_wanted);
        let events = ready.events_after_persist;
        let messages = ready.messages_after_persist;
        let number = self.persist_begun;
        if number > self.persist_done {
            // A vote or an acknowledgement must survive a crash (Raft paper, Figure 2). It may rest
            // on an earlier write, so it waits even if this `Ready` has none.
            self.after_persist.push_back(AfterPersist { number, events, messages, installs });
            return;
        }
        self.trace_core(&events);
        for message in messages {
            self.effects.send(message);
        }
    }
}
