//! Checks that all nodes agree on the membership at each committed index.

use std::collections::BTreeMap;

use hashbrown::HashSet;
use whitewater_history::internal::Heading;
use whitewater_raft::{Index, Membership, NodeId};

use super::members_booted::BootMembers;
use super::members_followed::FollowedMembers;
use super::members_kept::PolledMembers;
use crate::recording::raft_event::Guarantee::Complete;
use crate::recording::raft_event::{EventKind, Source};
use crate::run::raft::election::leaders::{list, voters};
use crate::run::raft::finding::{Draft, Evidence, Findings, LineLocation, name};
use crate::run::raft::needs::Need;
use crate::run::raft::node::{Line, Nodes};
use crate::run::raft::{Check, CheckSummary};

/// All nodes have the same membership at a committed index, and a restart does not roll it back (6).
const MEMBERS_AGREE: Heading =
    Heading::new("members-agree", "all nodes have the same membership at each index");

/// A membership, the index from which it applies, and the line that logged it.
#[derive(Clone, Debug)]
struct ActiveMembership {
    from: Index,
    membership: Membership,
    by: Evidence,
}

/// All nodes have the same membership at each index (paper section 6, thesis 4.1), whether they got
/// it from a log entry or from a snapshot.
///
/// An uncommitted entry may be replaced, and its membership with it. So a node's membership is
/// compared only over committed indexes: from the index that introduced it (or that the node booted
/// with) to the node's commit index. If these ranges overlap for two nodes, their memberships must
/// be equal. Other servers may log a change long after its entry, so their membership is compared
/// only at the index that introduced it.
#[derive(Debug, Default)]
pub(crate) struct MembersAgree {
    nodes: BTreeMap<NodeId, ActiveMembership>,
    /// Each membership as it was first logged, and the last index at which it applied. Ranges of
    /// the same membership do not overlap.
    known: Vec<(ActiveMembership, Index)>,
    reported: HashSet<LineLocation>,
    compared: u64,
    polled: PolledMembers,
    followed: FollowedMembers,
    boots: BootMembers,
}

impl MembersAgree {
    fn committed(&mut self, line: &Line<'_>, commit: Index, found: &mut Findings) {
        let node = line.record.node;
        let Some(own) = self.nodes.get(&node) else { return };
        if own.from > commit || own.membership == Membership::default() {
            return;
        }
        let commit = if line.is_exact() { commit } else { own.from };
        let mut is_agreed = false;
        for (known, to) in &mut self.known {
            if known.from > commit || *to < own.from {
                continue;
            }
            self.compared += u64::from(known.by.node() != node);
            if known.membership == own.membership {
                (known.from, *to) = (known.from.min(own.from), commit.max(*to));
                is_agreed = true;
            } else if self.reported.insert(own.by.location) {
                found.add(differs(known, own).at(line.record.time_ns));
            }
        }
        if !is_agreed {
            self.known.push((own.clone(), commit));
        }
        if !line.is_exact() {
            self.nodes.remove(&node);
        }
    }
}

fn differs(known: &ActiveMembership, own: &ActiveMembership) -> Draft {
    let words = |it: &ActiveMembership| {
        let (members, who) = (&it.membership, name(it.by.node()));
        match members.learners.is_empty() {
            true => format!("{} for {who}", voters(members)),
            false => {
                format!("{} with learners {} for {who}", voters(members), list(&members.learners))
            }
        }
    };
    let explanation = format!(
        "At index {}, which is committed, the voters are {} and {}. Majorities of different \
         memberships may have no node in common.",
        known.from.max(own.from),
        words(known),
        words(own),
    );
    let headline = "Nodes disagree on the cluster's membership.";
    Draft::new("members-differ", headline, explanation, &[known.by, own.by])
}

impl Check for MembersAgree {
    fn needs(&self) -> &'static [Need] {
        use EventKind::{Apply, Commit, Config, Status};
        &[
            Need(&[Complete], &[(Config, &["index"]), (Apply, &[])]),
            Need(&[Complete], &[(Config, &["index"]), (Commit, &[])]),
            Need(&[], &[(Status, &["voters", "commit"])]),
        ]
    }

    fn summary(&self) -> CheckSummary {
        let idle = [
            "no two nodes committed the same index with a known membership",
            "a run in which several nodes commit, and give their members in a trace, or in a status with `applied`",
        ];
        let restarts = self.polled.restarts + self.boots.restarts;
        let spec = CheckSummary::new(MEMBERS_AGREE)
            .exercised_if(self.compared + self.followed.compared + restarts > 0, idle);
        match self.known.len() as u64 {
            0 => spec.with_summary(
                "the voters in {} polls of followers, and before and after {} restarts",
                &[self.followed.compared, restarts],
            ),
            1 => {
                spec.with_summary("one membership, {} comparisons between nodes", &[self.compared])
            }
            many => spec.with_summary(
                "{} successive memberships, {} comparisons between nodes",
                &[many, self.compared],
            ),
        }
    }

    fn end(&mut self, _: &Nodes, found: &mut Findings) {
        self.boots.end(found);
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        let (node, event) = (line.record.node, line.event);
        if line.record.source == Source::Status {
            self.followed.poll(line, found);
            return self.polled.poll(line, found);
        }
        if !line.is_exact() {
            self.boots.on_line(line);
        }
        let own = self.nodes.get(&node);
        let is_current = |own: &ActiveMembership| line.is_whole() && own.by.is_same_boot(&line.by);
        let is_outdated = own.is_some_and(|own| match (event.kind, event.index) {
            _ if !line.is_exact() && !is_current(own) => true,
            // The membership that results is logged next, or was logged just before.
            (EventKind::Truncate, Some(from)) => own.from >= from,
            (EventKind::SnapshotInstalled, last) => !line.is_exact() || Some(own.from) < last,
            (EventKind::Append, Some(last)) if !line.is_exact() => {
                own.from >= event.first_index.unwrap_or(last)
            }
            _ => false,
        });
        if is_outdated {
            self.nodes.remove(&node);
        }
        let from = match (event.kind, event.index) {
            (EventKind::Boot, _) if line.is_exact() => event.last_index,
            (EventKind::Config, index) => index,
            (EventKind::Commit | EventKind::Apply, Some(index)) => {
                return self.committed(line, index, found);
            }
            _ => return,
        };
        match from.zip(event.membership()) {
            Some((from, membership)) => {
                self.nodes.insert(node, ActiveMembership { from, membership, by: line.by })
            }
            None => self.nodes.remove(&node),
        };
    }
}
