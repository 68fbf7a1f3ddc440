//! Applies committed entries to the state machine, and acknowledges their commands.
//!
//! A write is acknowledged only here. Its entry is then committed, so it is durable on a quorum and
//! in the log of every later leader (Raft paper, section 5.4).

use whitewater_raft::event::Event;
use whitewater_raft::{Entry, Input, Payload};

use super::responses::lost_leadership;
use super::{Effects, Node};
use crate::answer::Outcome;
use crate::coordination::Proposal;
use crate::kv;
use crate::machine::Reply;

impl<E: Effects> Node<E> {
    pub(super) fn apply(&mut self, entries: &[Entry]) {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return };
        let mut events = Vec::with_capacity(entries.len() + 1);
        let mut replies = Vec::new();
        for entry in entries {
            let reply = self.apply_one(entry, &mut events);
            if let Some(pending) = self.pending.remove(&entry.index) {
                replies.push((pending, entry.position(), reply));
            }
        }
        self.raft.take(Input::Applied(last.index));
        self.uncommitted.applied(last.index);
        if !self.hints.is_empty() {
            // Some hinted addresses may now be applied, and others overwritten.
            self.learn_addresses();
        }
        let chain = self.raft.chain_at(last.index).unwrap_or_default();
        let state_hash = Some(self.machine.state_hash());
        events.push(Event::Apply { from: first.index, to: last.position(), chain, state_hash });
        // Trace before responding, so that the trace explains every response even after a crash.
        self.trace(events);
        for (pending, position, reply) in replies {
            if pending.term == position.term {
                // An index and a term identify an entry, so this is the client's command.
                self.reply(pending.client, reply, position.index);
            } else {
                // Another entry was committed at this index, so the command never will be.
                self.fail(pending.client, lost_leadership());
            }
        }
        self.serve_watches();
        self.snapshot_if_due();
    }

    fn apply_one(&mut self, entry: &Entry, events: &mut Vec<Event>) -> Outcome {
        let payload = match &entry.payload {
            Payload::Command(payload) => payload,
            other => {
                if let Payload::Membership(membership) = other {
                    self.membership.clone_from(membership);
                }
                self.machine.skip(entry.index);
                return Outcome::Changed;
            }
        };
        self.bytes_since_snapshot += payload.len() as u64;
        let applied = self.machine.apply(entry.index, payload);
        if let Ok(Proposal::Lease { request, .. }) = Proposal::decode(payload) {
            self.time_lease(&request.key);
        }
        if applied.reply == Reply::Noted {
            self.learn_addresses();
        }
        if let Some((session, sequence, fresh)) = applied.command {
            let refused = matches!(
                applied.reply,
                Reply::Effect(kv::Effect::Mismatch { .. } | kv::Effect::TooLong { .. })
            );
            events.push(Event::Command { index: entry.index, session, sequence, fresh, refused });
        }
        Outcome::Reply(applied.reply)
    }
}
