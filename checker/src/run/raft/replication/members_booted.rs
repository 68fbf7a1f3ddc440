//! Finds memberships that a restart has rolled back, in a third-party server's `boot` events.

use std::collections::BTreeMap;

use whitewater_raft::{Index, Membership, NodeId, Term};

use super::members_kept::{Sighting, rolled_back};
use crate::recording::raft_event::EventKind;
use crate::run::raft::finding::{Evidence, Findings};
use crate::run::raft::node::Line;

/// The log entries whose `config` line, if they have one, cannot have been lost.
///
/// A node can be killed after it has stored a change, and before its `config` line. An entry therefore counts only if a
/// node has traced it, and then another line.
#[derive(Debug, Default)]
struct TracedEntries {
    /// Each node's latest line, if that names an entry.
    latest: BTreeMap<NodeId, (Evidence, EventKind, Option<Term>, Index)>,
    /// The highest index of each node, by term, and under `None` for all terms.
    own: BTreeMap<(NodeId, Option<Term>), Index>,
    /// The highest index that each node has appended, by term. What it applies may come from a snapshot.
    appended: BTreeMap<(Term, NodeId), Index>,
}

impl TracedEntries {
    fn on_line(&mut self, line: &Line<'_>) {
        let (node, event) = (line.record.node, line.event);
        let raise = |highest: &mut Index, index: Index| *highest = index.max(*highest);
        if let Some((by, kind, term, index)) = self.latest.remove(&node)
            && by.is_same_boot(&line.by)
        {
            raise(self.own.entry((node, None)).or_default(), index);
            raise(self.own.entry((node, term)).or_default(), index);
            if let (EventKind::Append, Some(term)) = (kind, term) {
                raise(self.appended.entry((term, node)).or_default(), index);
            }
        }
        if let (EventKind::Append | EventKind::Apply, Some(index)) = (event.kind, event.index) {
            self.latest.insert(node, (line.by, event.kind, event.entry_term, index));
        }
    }

    /// Whether the node has traced this entry so far. The term counts only if its lines have terms.
    fn is_own(&self, node: NodeId, term: Option<Term>, index: Index) -> bool {
        let mut terms = self.own.range((node, Some(0))..=(node, Some(Term::MAX)));
        let term = term.filter(|_| terms.next().is_some());
        self.own.get(&(node, term)).is_some_and(|it| index <= *it)
    }

    /// Whether another node has appended this entry, and so has the same log up to it.
    fn is_shared(&self, node: NodeId, term: Term, index: Index) -> bool {
        let mut all = self.appended.range((term, 0)..=(term, NodeId::MAX));
        all.any(|((_, other), highest)| *other != node && index <= *highest)
    }
}

/// A boot with other voters than before.
#[derive(Debug)]
struct Suspect {
    before: Sighting,
    /// At the last index of its log.
    boot: Sighting,
    last_term: Option<Term>,
    /// Whether the node had traced its whole log.
    is_traced: bool,
}

/// Compares the voters of each boot with the last change that the node's snapshot covers.
#[derive(Debug, Default)]
pub(super) struct BootMembers {
    /// Every change that any node has traced.
    changes: Vec<(Index, Membership)>,
    /// Each node's latest change that it has not applied yet.
    pending: BTreeMap<NodeId, Sighting>,
    applied: BTreeMap<NodeId, Sighting>,
    suspects: Vec<Suspect>,
    entries: TracedEntries,
    has_lost_lines: bool,
    pub(super) restarts: u64,
}

impl BootMembers {
    pub(super) fn on_line(&mut self, line: &Line<'_>) {
        let (node, event) = (line.record.node, line.event);
        self.has_lost_lines |= !line.is_whole();
        self.entries.on_line(line);
        let pending = self.pending.get(&node).map(|change| change.index);
        match event.kind {
            EventKind::Config => {
                let change = Sighting::new(line, event.index);
                self.has_lost_lines |= event.index.is_none();
                self.changes.extend(change.clone().map(|it| (it.index, it.voters)));
                self.pending.extend(change.map(|it| (node, it)));
            }
            EventKind::Apply if pending <= event.index => {
                self.applied.extend(self.pending.remove_entry(&node));
            }
            EventKind::Append if pending < event.first_index.or(event.index) => {}
            EventKind::Append | EventKind::Truncate | EventKind::SnapshotInstalled => {
                self.pending.remove(&node);
            }
            EventKind::Boot => {
                self.pending.remove(&node);
                let before =
                    self.applied.get(&node).filter(|it| Some(it.index) <= event.snapshot_index);
                let last = event.last_index.map(|it| it.max(event.snapshot_index.unwrap_or(0)));
                let Some((before, now)) = before.zip(Sighting::new(line, last)) else { return };
                self.restarts += 1;
                if before.voters != now.voters {
                    let (before, last_term) = (before.clone(), event.last_term);
                    let is_traced = self.entries.is_own(node, last_term, now.index);
                    self.suspects.push(Suspect { before, boot: now, last_term, is_traced });
                    // An untraced change would explain the node's later boots too.
                    self.applied.remove(&node);
                }
            }
            _ => {}
        }
    }

    /// Reports the boots whose voters no later entry of their log can have set. The node itself may
    /// have crashed before it traced such an entry, so the changes of all nodes count.
    pub(super) fn end(&mut self, found: &mut Findings) {
        for Suspect { before, boot, last_term, is_traced } in &self.suspects {
            let explains = |(index, voters): &(Index, Membership)| {
                (before.index..=boot.index).contains(index) && *voters == boot.voters
            };
            if self.changes.iter().any(explains) {
                continue;
            }
            let is_shared = |term| self.entries.is_shared(boot.by.node(), term, boot.index);
            match !self.has_lost_lines && (*is_traced || last_term.is_some_and(is_shared)) {
                true => found.add(rolled_back(before, boot)),
                // The check must not claim to have examined this restart.
                false => self.restarts -= 1,
            }
        }
    }
}
