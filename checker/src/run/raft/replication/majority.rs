//! Checks the commit rule without a leader's match indexes: by the time that any node knows an
//! entry to be committed, a majority must have logged that their disks reach its index.

use std::collections::BTreeMap;

use whitewater_raft::{Index, NodeId};

use crate::recording::raft_event::EventKind;
use crate::run::raft::election::leaders::{is_quorum, list, voters};
use crate::run::raft::finding::{Draft, Findings};
use crate::run::raft::node::{Line, Logged, Nodes};

#[derive(Debug, Default)]
pub(crate) struct DurableMajority {
    /// Each new highest commit index.
    commits: Vec<Logged<Index>>,
    disks: BTreeMap<NodeId, Vec<Disk>>,
    /// The commits for which enough disks were known that the rule could have failed.
    pub(crate) compared: u64,
}

/// A node's disk during one boot, for as long as no line was lost.
#[derive(Debug)]
struct Disk {
    boot: u64,
    /// Each new highest durable index, with the earliest time at which it may have been logged.
    reached: Vec<(u64, Index)>,
    /// The trace is whole at least until this time.
    until_ns: u64,
}

impl DurableMajority {
    pub(crate) fn on_line(&mut self, line: &Line<'_>) {
        let (record, event) = (line.record, line.event);
        if let Some(index) = event.committed()
            && self.commits.last().is_none_or(|highest| highest.value < index)
        {
            self.commits.push(Logged { value: index, by: line.by });
        }
        if !line.is_whole() {
            return;
        }
        let disks = self.disks.entry(record.node).or_default();
        // A committed entry stays on a disk. So the log at boot also stands for all earlier times.
        if let (EventKind::Boot, Some(last)) = (event.kind, event.last_index) {
            let reached = vec![(0, last.max(event.snapshot_index.unwrap_or(0)))];
            disks.push(Disk { boot: record.boot, reached, until_ns: 0 });
        }
        let Some(disk) = disks.last_mut().filter(|disk| disk.boot == record.boot) else { return };
        disk.until_ns = record.after_ns;
        if let (EventKind::Durable, Some(index)) = (event.kind, event.index)
            && disk.reached.last().is_none_or(|(_, highest)| *highest < index)
        {
            disk.reached.push((record.after_ns, index));
        }
    }

    /// An upper bound on a node's durable index at a time, if there is one.
    fn durable_at(&self, node: NodeId, at_ns: u64) -> Option<Index> {
        let disk = self.disks.get(&node)?.iter().find(|disk| disk.until_ns > at_ns)?;
        let known = disk.reached.partition_point(|(after_ns, _)| *after_ns <= at_ns);
        disk.reached[..known].last().map(|(_, index)| *index)
    }

    pub(crate) fn end(&mut self, nodes: &Nodes, found: &mut Findings) {
        if !nodes.has(EventKind::Durable, &[]) {
            return;
        }
        let mut compared = 0;
        for &Logged { value: index, by } in &self.commits {
            // A change of the membership is committed under other rules than the entries after it.
            let members = index.checked_sub(1).and_then(|it| nodes.settled_members(it, by.at_ns));
            let Some(members) =
                members.filter(|it| Some(*it) == nodes.settled_members(index, by.at_ns))
            else {
                continue;
            };
            let durable = |id| {
                self.durable_at(id, by.at_ns).filter(|_| !nodes.get(id).was_wiped_after(by.at_ns))
            };
            compared += u64::from(!is_quorum(members, |id| durable(id).is_none()));
            let may_have = |id| durable(id).is_none_or(|durable| durable >= index);
            if is_quorum(members, may_have) {
                continue;
            }
            let lacking = members.voters.iter().copied().filter(|id| !may_have(*id)).collect();
            let explanation = format!(
                "n{} knew that index {index} was committed, but {} had not logged it as durable \
                 by then; the voters were {}.",
                by.node(),
                list(&lacking),
                voters(members),
            );
            let headline = "An entry was committed before a majority had it on disk.";
            let draft = Draft::new("minority-commit", headline, explanation, &[by]);
            found.add(draft.with_nodes(lacking).with_entries(index, index));
        }
        self.compared = compared;
    }
}
