//! The latest status of each node, and what follows from it about the cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use whitewater_checker::internal::timeline::{
    ClusterFact, ClusterState, Goal, Lag, NodeSet, Reported, Standing, reached_by_majority,
};
use whitewater_target::{NodeStatus, StatusFields};

/// A node that does not respond within this time is paused, dead or overloaded.
pub const POLL_DEADLINE: Duration = Duration::from_millis(300);

/// How often nodes are polled.
#[derive(Clone, Copy, Debug)]
pub struct PollInterval {
    /// The interval between two polls of one node.
    pub every: Duration,
}

impl PollInterval {
    pub fn every(every: Duration) -> Self {
        Self { every }
    }

    /// Whether an election could fit between two polls, while the next poll is still soon enough to
    /// wait for.
    pub fn is_slow(self) -> bool {
        (POLL_DEADLINE..=Duration::from_secs(2)).contains(&self.every)
    }
}

impl Default for PollInterval {
    /// The bundled server's elections take at least 300 ms, so this interval misses none.
    fn default() -> Self {
        Self::every(Duration::from_millis(75))
    }
}

/// The latest status of each node.
#[derive(Clone, Debug, Default)]
pub struct ClusterView {
    pub pace: PollInterval,
    /// The time and content of each node's latest response.
    pub answers: BTreeMap<u32, (u64, NodeStatus)>,
    /// The fields that each node has reported so far.
    pub reported: BTreeMap<u32, Reported>,
    /// The latest voters that a leader has reported as committed, and that leader's term.
    pub voters: (u64, NodeSet),
    /// The learners of that membership.
    pub learners: NodeSet,
    /// The nodes whose own list of members does not have them as voters.
    pub without_own_vote: NodeSet,
    /// The nodes that were among those voters earlier, but are not now.
    pub demoted: NodeSet,
    /// A commit index that includes the latest change of the voters, or 0 if none is known yet.
    pub voters_commit: u64,
    /// The nodes that have applied that index, as long as any node is `demoted`.
    pub informed: NodeSet,
}

impl ClusterView {
    /// Keeps what a status shows beyond its moment. Returns the facts to record if the members have changed.
    pub fn note_status(&mut self, node: u32, status: &NodeStatus) -> Vec<ClusterFact> {
        let reported = self.reported.entry(node).or_default();
        *reported = reported.with(&standing(node, status));
        let applied = if reported.has_applied() { status.applied } else { status.commit };
        let before = self.informed;
        let members = self.note_members(status);
        // A restarted node may have to learn of the commit again.
        let is_informed = (1..=applied).contains(&self.voters_commit) && !self.demoted.is_empty();
        let own = NodeSet::of(node);
        self.informed = if is_informed { self.informed | own } else { self.informed - own };
        // It comes first, so that no node counts as informed of new voters in between.
        let informed =
            (self.informed != before).then_some(ClusterFact::Informed { nodes: self.informed });
        informed.into_iter().chain(members).collect()
    }

    fn note_members(&mut self, status: &NodeStatus) -> Vec<ClusterFact> {
        let nodes: NodeSet = status.members.voters.iter().copied().collect();
        let is_committed = !nodes.is_empty() && status.members.is_settled(status.commit);
        // A deposed leader may still report an earlier membership.
        if !status.is_leader() || !is_committed || status.term < self.voters.0 {
            return Vec::new();
        }
        let (_, before) = std::mem::replace(&mut self.voters, (status.term, nodes));
        self.demoted = (self.demoted | before) - nodes;
        if before != nodes {
            (self.voters_commit, self.informed) = (0, NodeSet::EMPTY);
        } else if self.voters_commit == 0 {
            // The poll that showed the change may have read the index before the members.
            self.voters_commit = status.commit;
        }
        let mut facts = Vec::from_iter((before != nodes).then_some(ClusterFact::Voters { nodes }));
        let nodes = status.members.learners.iter().copied().collect();
        if std::mem::replace(&mut self.learners, nodes) != nodes {
            facts.push(ClusterFact::Learners { nodes });
        }
        facts
    }

    /// Returns the fact to record if a node has gained or lost the vote in its own list.
    pub fn note_own_vote(&mut self, node: u32, status: &NodeStatus) -> Option<ClusterFact> {
        let members = &status.members;
        let may_vote = members.voters.is_empty()
            || members.voters.contains(&node)
            || members.outgoing.contains(&node);
        let (before, own) = (self.without_own_vote, NodeSet::of(node));
        self.without_own_vote = if may_vote { before - own } else { before | own };
        (self.without_own_vote != before).then_some(ClusterFact::OwnVote { node, may_vote })
    }

    /// These nodes without any fault. All are voters, unless a leader has listed fewer.
    pub fn membership(&self, nodes: &[u32]) -> ClusterState {
        let (nodes, voters): (NodeSet, _) = (nodes.iter().copied().collect(), self.voters.1);
        let non_voters = if voters.is_empty() { voters } else { nodes - voters };
        ClusterState {
            nodes,
            non_voters,
            never_voters: non_voters - self.demoted,
            informed: self.informed,
            ..ClusterState::default()
        }
    }

    /// How far the nodes have come: the highest commit index, and the last entry of a majority.
    pub fn progress(&self, now_ns: u64) -> Goal {
        let all = || self.fresh(now_ns).map(|(node, status)| standing(node, status));
        let commit = all().map(|it| it.commit).max().unwrap_or(0);
        let stored = reached_by_majority(all().map(|it| it.position()));
        Goal { commit, stored, may_have_forgotten: false }
    }

    /// The members among `nodes` that do not work as such. Without a leader, no node can catch up, and
    /// there are none.
    pub fn lagging(&self, nodes: &[u32], goal: Goal, now_ns: u64) -> Vec<(u32, Lag)> {
        let own = |node| self.fresh(now_ns).find(|it| it.0 == node).map(|it| standing(node, it.1));
        let Some(leader) = self.leader(now_ns).and_then(|(node, _)| own(node)) else {
            return Vec::new();
        };
        let lag = |node: u32| {
            let reported = self.reported.get(&node).copied().unwrap_or_default();
            Some((node, Lag::of(own(node).as_ref(), reported, &leader, goal)?))
        };
        self.members(nodes.iter().copied(), now_ns).into_iter().filter_map(lag).collect()
    }

    /// The leader and its term. If several nodes claim to be leader, the highest term wins.
    pub fn leader(&self, now_ns: u64) -> Option<(u32, u64)> {
        self.fresh(now_ns)
            .filter(|(_, status)| status.is_leader())
            .max_by_key(|(_, status)| status.term)
            .map(|(node, status)| (node, status.term))
    }

    /// The responses from the last two polls. Older ones are stale.
    pub fn fresh(&self, now_ns: u64) -> impl Iterator<Item = (u32, &NodeStatus)> {
        let oldest = now_ns.saturating_sub((2 * self.pace.every + POLL_DEADLINE).as_nanos() as u64);
        self.answers
            .iter()
            .filter(move |(_, (time_ns, _))| *time_ns >= oldest)
            .map(|(node, (_, status))| (*node, status))
    }

    /// Whether all `nodes` respond and agree on the leader and term, as far as the target reports
    /// those.
    pub fn is_healthy(&self, nodes: usize, reported: StatusFields, now_ns: u64) -> bool {
        let Some((leader, term)) = self.leader(now_ns) else { return false };
        let follow = |status: &NodeStatus| {
            // If the status is parsed from logs, a follower may not have logged the current term.
            let is_unnamed = reported.in_log && status.term < term && !status.is_leader();
            (!reported.term || status.term == term || is_unnamed)
                && (!reported.leader || status.leader == Some(leader))
        };
        self.fresh(now_ns).filter(|(_, status)| follow(status)).count() == nodes
    }

    /// The given nodes that are cluster members according to the leader, or all of them if
    /// membership is unknown. A removed node receives no entries, so its state cannot be compared.
    pub fn members(&self, nodes: impl Iterator<Item = u32>, now_ns: u64) -> Vec<u32> {
        let led = self.leader(now_ns).and_then(|(leader, _)| self.answers.get(&leader));
        let members = led.map(|(_, status)| &status.members).filter(|it| !it.voters.is_empty());
        nodes.filter(|node| members.is_none_or(|members| members.contains(*node))).collect()
    }

    /// Whether all `nodes` respond, have applied every committed entry, and are at the same index.
    pub fn is_settled(&self, nodes: usize, now_ns: u64) -> bool {
        let mut applied: Vec<u64> = Vec::new();
        for (_, status) in self.fresh(now_ns) {
            if status.applied < status.commit {
                return false;
            }
            applied.push(status.applied);
        }
        applied.len() == nodes && applied.windows(2).all(|pair| pair[0] == pair[1])
    }
}

fn standing(node: u32, status: &NodeStatus) -> Standing {
    let NodeStatus { term, leader, commit, applied, last_index, snapshot_index, .. } = *status;
    // A snapshot alone does not show where the log ends.
    let stored = if last_index > 0 { last_index.max(snapshot_index) } else { 0 };
    Standing { node: node.into(), term, leader: leader.map(u64::from), commit, applied, stored }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(answers: &[(u32, u64, &str, u64, Option<u32>)]) -> ClusterView {
        let answer = |&(node, at_ns, role, term, leader): &(u32, u64, &str, u64, Option<u32>)| {
            (node, (at_ns, NodeStatus { role: role.into(), term, leader, ..Default::default() }))
        };
        ClusterView { answers: answers.iter().map(answer).collect(), ..ClusterView::default() }
    }

    const NOW: u64 = 10_000_000_000;

    #[test]
    fn a_deposed_or_unresponsive_leader_is_ignored() {
        let two = view(&[(1, NOW, "leader", 7, Some(1)), (2, NOW, "leader", 8, Some(2))]);
        assert_eq!(two.leader(NOW), Some((2, 8)));
        let silent = view(&[(1, NOW - 2_000_000_000, "leader", 7, Some(1))]);
        assert_eq!(silent.leader(NOW), None);
    }

    #[test]
    fn a_node_is_informed_of_a_removal_only_while_it_has_applied_it() {
        let mut view = ClusterView::default();
        let mut poll = |node, voters: u32, commit, applied| {
            let role = if node == 1 { "leader" } else { "follower" }.into();
            let mut status = NodeStatus { role, commit, applied, ..Default::default() };
            status.members.voters = (1..=voters).collect();
            view.note_status(node, &status);
            Vec::from_iter(view.informed.iter())
        };
        poll(1, 5, 9, 9);
        poll(1, 4, 10, 10);
        assert_eq!(poll(1, 4, 12, 12), [1]);
        assert_eq!(poll(2, 4, 12, 11), [1]);
        assert_eq!(poll(2, 4, 12, 12), [1, 2]);
        assert_eq!(poll(2, 4, 12, 0), [1], "it has restarted");
        assert_eq!(poll(3, 4, 12, 0), [1, 3], "it reports no applied index");
        assert!(poll(1, 3, 20, 20).is_empty());
    }

    #[test]
    fn health_needs_every_node_behind_one_leader() {
        let mut healthy = view(&[(1, NOW, "leader", 7, Some(1)), (2, NOW, "follower", 7, Some(1))]);
        assert!(healthy.is_healthy(2, StatusFields::ALL, NOW));
        assert!(!healthy.is_healthy(3, StatusFields::ALL, NOW), "one node does not respond");
        healthy.answers.get_mut(&2).unwrap().1.leader = None;
        let leads = StatusFields { leads: true, ..StatusFields::default() };
        assert!(healthy.is_healthy(2, leads, NOW), "the target does not report the leader");
        assert!(!healthy.is_healthy(2, StatusFields::ALL, NOW));
    }

    #[test]
    fn a_cluster_is_settled_when_all_nodes_applied_everything() {
        let mut view = view(&[(1, NOW, "leader", 7, Some(1)), (2, NOW, "follower", 7, Some(1))]);
        assert!(view.is_settled(2, NOW));
        view.answers.get_mut(&2).unwrap().1.commit = 5;
        assert!(!view.is_settled(2, NOW));
        view.answers.get_mut(&2).unwrap().1.applied = 5;
        assert!(!view.is_settled(2, NOW));
    }
}
