//! Learns the members' addresses from the log.

use std::collections::BTreeMap;

use whitewater_raft::{Entry, Index, NodeId, Payload, Term};

use super::{Effects, Node};
use crate::command::Command;

/// A member's address from an entry that is not applied yet.
///
/// A restarted node does not know which entries are committed. To find out, it may need to contact
/// a member whose address is only in its log. An address is therefore used as soon as it is in the
/// log. If its entry is overwritten, the applied address is used again.
#[derive(Debug)]
pub(super) struct Hint {
    term: Term,
    node: NodeId,
    address: String,
}

/// The addresses announced in these entries.
pub(super) fn hints_in(entries: &[Entry]) -> BTreeMap<Index, Hint> {
    let hint = |entry: &Entry| {
        let Payload::Command(payload) = &entry.payload else { return None };
        match Command::decode(payload) {
            Ok(Command::Address { node, address }) => {
                Some((entry.index, Hint { term: entry.term, node, address }))
            }
            _ => None,
        }
    };
    entries.iter().filter_map(hint).collect()
}

impl<E: Effects> Node<E> {
    /// Publishes the applied and hinted addresses through [`Effects`].
    pub(super) fn learn_addresses(&mut self) {
        let (raft, applied) = (&self.raft, self.machine.applied());
        self.hints
            .retain(|index, hint| *index > applied && raft.term_at(*index) == Some(hint.term));
        let mut addresses = self.machine.addresses().clone();
        addresses.extend(self.hints.values().map(|hint| (hint.node, hint.address.clone())));
        self.effects.learn_addresses(&addresses);
    }
}
