//! Finds a follower that applies its leader's entries but has other voters, from status polls alone.
//!
//! A node may differ while a change is in progress, while it catches up, and until its own
//! uncommitted change is truncated. None of these explains a follower that has applied entries
//! which the leader committed in its own term, well after its last change.

use std::collections::BTreeMap;

use whitewater_raft::event::Role;
use whitewater_raft::{Index, NodeId};

use super::members_kept::{SETTLED_NS, Sighting, in_force_at, may_hide_change};
use crate::run::raft::election::leaders::voters;
use crate::run::raft::finding::{Draft, Findings};
use crate::run::raft::node::Line;

/// A longer gap between two polls of the leader could hide a change and its reversal.
const GAP_NS: u64 = 2 * SETTLED_NS;

#[derive(Debug, Default)]
pub(super) struct FollowedMembers {
    tenure: Option<Tenure>,
    pub(super) compared: u64,
}

/// Successive polls of one leader with the same term and voters.
#[derive(Debug)]
struct Tenure {
    term: u64,
    leader: Series,
    polled_ns: u64,
    /// Up to this index, a follower may be replaying earlier changes.
    unchanged_from: Index,
    /// The followers with other voters.
    suspects: BTreeMap<NodeId, Series>,
    is_reported: bool,
}

/// Successive polls of one process with the same voters.
#[derive(Debug)]
struct Series {
    first: Sighting,
    /// The first poll that was late enough and at a higher index.
    settled: Option<Sighting>,
}

impl Series {
    fn new(first: &Sighting) -> Self {
        Self { first: first.clone(), settled: None }
    }

    /// Adds a poll. Returns false if it does not belong to this series.
    fn extend(&mut self, now: &Sighting, line: &Line<'_>) -> bool {
        let first = &self.first;
        let is_same_process = first.by.node() == now.by.node() && first.by.is_same_boot(&now.by);
        let belongs = is_same_process && first.voters == now.voters;
        if belongs && now.index > first.index && line.record.after_ns >= first.by.at_ns + SETTLED_NS
        {
            self.settled.get_or_insert_with(|| now.clone());
        }
        belongs
    }

    fn settled_before(&self, index: Index) -> Option<&Sighting> {
        self.settled.as_ref().filter(|settled| settled.index < index)
    }
}

impl FollowedMembers {
    pub(super) fn poll(&mut self, line: &Line<'_>, found: &mut Findings) {
        let event = line.event;
        let Some(term) = event.term else { return };
        match event.role {
            Some(Role::Leader) => {
                // Some servers list the members that they have applied, and a leader may apply slowly.
                let Some(now) = Sighting::new(line, event.applied.or(event.commit)) else { return };
                self.poll_leader(term, &now, line, found);
            }
            _ => {
                let Some(now) = Sighting::new(line, event.applied) else { return };
                self.poll_follower(term, &now, line);
            }
        }
    }

    fn poll_leader(&mut self, term: u64, now: &Sighting, line: &Line<'_>, found: &mut Findings) {
        if self.tenure.as_ref().is_some_and(|tenure| term < tenure.term) {
            return;
        }
        let polled_ns = line.record.time_ns;
        self.tenure.take_if(|it| {
            it.term != term
                || polled_ns > it.polled_ns + GAP_NS
                || may_hide_change(it.polled_ns, line)
                || !it.leader.extend(now, line)
        });
        let tenure = self.tenure.get_or_insert_with(|| Tenure {
            term,
            leader: Series::new(now),
            polled_ns,
            unchanged_from: in_force_at(line),
            suspects: BTreeMap::new(),
            is_reported: false,
        });
        tenure.polled_ns = polled_ns;
        // The leader has passed the follower's index, so the follower was not the first to show a change.
        let proven = tenure.suspects.values().find_map(|it| it.settled_before(now.index));
        if let Some(follower) = proven.filter(|_| !tenure.is_reported) {
            found.add(differs(&tenure.leader.first, follower, now));
            tenure.is_reported = true;
        }
    }

    fn poll_follower(&mut self, term: u64, now: &Sighting, line: &Line<'_>) {
        let (Some(tenure), node) = (&mut self.tenure, line.record.node) else { return };
        let leader =
            tenure.leader.settled_before(now.index).filter(|_| now.index > tenure.unchanged_from);
        let Some(leader) = leader.filter(|it| term == tenure.term && it.is_voter(node)) else {
            return;
        };
        self.compared += 1;
        if now.voters == leader.voters {
            tenure.suspects.remove(&node);
        } else if !tenure.suspects.get_mut(&node).is_some_and(|it| it.extend(now, line)) {
            tenure.suspects.insert(node, Series::new(now));
        }
    }
}

fn differs(before: &Sighting, follower: &Sighting, after: &Sighting) -> Draft {
    let explanation = format!(
        "The voters of the leader n{} were {} from index {} to {}. Those of its follower n{} were {} \
         when it had applied index {}. Majorities of different memberships may have no node in common.",
        after.by.node(),
        voters(&after.voters),
        before.index,
        after.index,
        follower.by.node(),
        voters(&follower.voters),
        follower.index,
    );
    let headline = "Nodes disagree on the cluster's membership.";
    Draft::new("members-differ", headline, explanation, &[before.by, follower.by, after.by])
}
