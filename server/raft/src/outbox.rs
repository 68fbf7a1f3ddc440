//! Buffers the output for the next [`crate::Ready`], and tracks the writes in flight.
//!
//! Events and messages are either released immediately or held until the data that they refer to is
//! durable. While a term or vote is being written, *everything* is held, so that a node never acts
//! in a term that it could forget. Once one event is held, later events are held too, which keeps
//! the trace in order.

use std::collections::VecDeque;
use std::hash::{Hash, Hasher};

use crate::driver::Persist;
use crate::event::{Event, Traced};
use crate::message::{Body, HardState, Index, Message, NodeId, SnapshotMeta};

/// A batch that was handed to the driver and is not confirmed yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Outstanding {
    number: u64,
    /// The log is durable up to this index once the batch completes.
    last: Index,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Outbox {
    pub(crate) events: Vec<Traced>,
    pub(crate) messages: Vec<Message>,
    pub(crate) events_after: Vec<Traced>,
    /// `Ack` events, which must follow the `Durable` event that covers them.
    pub(crate) acks_after: Vec<Traced>,
    pub(crate) messages_after: Vec<Message>,
    pub(crate) snapshots_wanted: Vec<NodeId>,
    /// The term and vote, if they changed since the last batch.
    hard_state: Option<HardState>,
    /// A snapshot to install with the next batch.
    snapshot: Option<SnapshotMeta>,
    /// An event is held only because the term or vote is not durable yet.
    has_deferred: bool,
    /// The number of the batch that makes the term and vote durable and releases deferred events.
    settled_by: u64,
    /// The number of the last batch handed to the driver. `done` is the last one confirmed.
    given: u64,
    done: u64,
    outstanding: VecDeque<Outstanding>,
    /// The last index that was handed to the driver for writing.
    pub(crate) handed: Index,
    /// The last index that is durable.
    pub(crate) durable: Index,
}

impl Outbox {
    /// Creates an empty outbox for a log that is durable up to `durable`.
    pub(crate) fn new(durable: Index) -> Self {
        Self { handed: durable, durable, ..Self::default() }
    }

    /// Whether the term and vote are durable and no deferred output remains.
    pub(crate) fn is_settled(&self) -> bool {
        self.hard_state.is_none() && !self.has_deferred && self.settled_by <= self.done
    }

    /// Queues an event that does not depend on a write of its own.
    pub(crate) fn emit(&mut self, traced: Traced) {
        if self.is_settled() {
            self.events.push(traced);
        } else {
            self.events_after.push(traced);
            self.has_deferred = true;
        }
    }

    /// Takes the held events and messages, to be released with the latest batch.
    pub(crate) fn take_after(&mut self) -> (Vec<Traced>, Vec<Message>) {
        if std::mem::take(&mut self.has_deferred) {
            self.settled_by = self.given;
        }
        let mut events = std::mem::take(&mut self.events_after);
        events.append(&mut self.acks_after);
        (events, std::mem::take(&mut self.messages_after))
    }

    /// Whether there is output to hand out, apart from log entries and reads.
    pub(crate) fn is_waiting(&self) -> bool {
        let emitted =
            self.events.is_empty() && self.events_after.is_empty() && self.acks_after.is_empty();
        let sent = self.messages.is_empty() && self.messages_after.is_empty();
        let written = self.hard_state.is_none() && self.snapshot.is_none();
        !(emitted && sent && written && self.snapshots_wanted.is_empty())
    }

    /// Drops the pending `Ack` events when the term changes. Their messages are still sent. The
    /// events would have to follow a `Durable` event of the new term, and a trace whose term
    /// decreases is a violation.
    pub(crate) fn end_term(&mut self) {
        self.acks_after.clear();
    }

    /// Queues a new term and vote for writing.
    pub(crate) fn set_hard_state(&mut self, hard_state: HardState) {
        self.hard_state = Some(hard_state);
    }

    /// Queues a message that does not depend on a write of its own.
    pub(crate) fn send(&mut self, message: Message) {
        if self.is_settled() {
            self.messages.push(message);
        } else {
            self.messages_after.push(message);
        }
    }

    /// Queues a message that must wait until the pending writes are durable.
    pub(crate) fn send_after(&mut self, message: Message) {
        self.messages_after.push(message);
    }

    /// Records that the log was truncated at `from`. The removed entries no longer count as
    /// durable, even if their write is still in flight.
    ///
    /// Pending acknowledgements are lowered to match. This is safe because the leader that sent
    /// those entries has been deposed.
    pub(crate) fn truncate(&mut self, from: Index) {
        let kept = from.saturating_sub(1);
        self.handed = self.handed.min(kept);
        self.durable = self.durable.min(kept);
        for persist in &mut self.outstanding {
            persist.last = persist.last.min(kept);
        }
        for message in &mut self.messages_after {
            if let Body::AppendReply { result: Ok(matched), .. }
            | Body::SnapshotReply { matched, .. } = &mut message.body
            {
                *matched = kept.min(*matched);
            }
        }
        for traced in &mut self.acks_after {
            if let Event::Ack { matched, .. } = &mut traced.event {
                *matched = kept.min(*matched);
            }
        }
    }

    /// Queues a snapshot that replaces the whole log. The prefix up to `committed` remains valid.
    ///
    /// Pending events about the old log are dropped. The driver reports the snapshot first, and a
    /// trace that then went back to earlier entries would be a violation.
    pub(crate) fn install(&mut self, snapshot: SnapshotMeta, committed: Index) {
        self.events_after.retain(|traced| {
            let is_of_log = matches!(
                traced.event,
                Event::Append { .. }
                    | Event::Truncate { .. }
                    | Event::Commit { .. }
                    | Event::Config { .. }
            );
            !is_of_log
        });
        self.truncate(committed + 1);
        self.handed = snapshot.last.index;
        self.snapshot = Some(snapshot);
    }

    /// Whether anything needs to be written. `last` is the log's last index.
    pub(crate) fn must_persist(&self, last: Index) -> bool {
        self.hard_state.is_some() || self.snapshot.is_some() || self.handed < last
    }

    /// Starts the next batch. The caller adds the entries from `handed + 1` to `last`.
    pub(crate) fn next_persist(&mut self, last: Index) -> Persist {
        self.given += 1;
        if self.hard_state.is_some() {
            self.settled_by = self.given;
        }
        self.handed = last;
        self.outstanding.push_back(Outstanding { number: self.given, last });
        Persist {
            number: self.given,
            hard_state: self.hard_state.take(),
            entries: Vec::new(),
            snapshot: self.snapshot.take(),
        }
    }

    /// Records that all batches up to this number are durable.
    pub(crate) fn persisted(&mut self, number: u64) {
        assert!(
            number <= self.given,
            "persist {number} was never asked for; the last is {}",
            self.given
        );
        while self.outstanding.front().is_some_and(|persist| persist.number <= number) {
            if let Some(persist) = self.outstanding.pop_front() {
                self.durable = self.durable.max(persist.last);
            }
        }
        self.done = self.done.max(number);
    }
}

impl Outbox {
    /// Part of [`crate::Raft::fingerprint`]. Batch numbers are hashed relative to the last
    /// completed one.
    pub(crate) fn fingerprint<H: Hasher>(&self, state: &mut H) {
        (&self.messages, &self.messages_after, &self.snapshots_wanted).hash(state);
        (&self.hard_state, &self.snapshot, self.has_deferred).hash(state);
        (self.settled_by.saturating_sub(self.done), self.given - self.done).hash(state);
        for persist in &self.outstanding {
            (persist.number - self.done, persist.last).hash(state);
        }
        (self.handed, self.durable).hash(state);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::Role;
    use crate::message::{Chain, Membership, Position};

    #[test]
    fn events_about_a_replaced_log_are_dropped() {
        let (chain, position) = (Chain(1), |index| Position { index, term: 2 });
        let mut outbox = Outbox::new(81);
        let waiting = [
            Event::Term { old: 1 },
            Event::Truncate { from: 81, old_last: position(81) },
            Event::Append { first: position(81), last: position(81), chain },
            Event::Commit { to: position(81), chain, matched: Vec::new() },
        ];
        let traced = |event| Traced { term: 2, role: Role::Follower, event };
        outbox.events_after.extend(waiting.into_iter().map(traced));
        let meta = SnapshotMeta { last: position(100), chain, membership: Membership::default() };
        outbox.install(meta, 80);
        assert_eq!(outbox.events_after, [traced(Event::Term { old: 1 })]);
    }
}
