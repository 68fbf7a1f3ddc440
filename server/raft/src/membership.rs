//! Cluster membership: quorums over one or two voter sets, and the history of memberships in the
//! log.
//!
//! A membership takes effect as soon as its entry is in the log, even if it is not committed (paper
//! section 6, thesis 4.1). Truncating the log can therefore restore an earlier one.

use std::collections::{BTreeSet, VecDeque};

use crate::driver::MembershipChange;
use crate::message::{Index, Membership, NodeId};
use crate::rules::Rules;

impl Membership {
    /// Whether a node is a voter in either set.
    pub fn is_voter(&self, id: NodeId) -> bool {
        self.voters.contains(&id) || self.voters_outgoing.contains(&id)
    }

    /// Whether a node is a voter or a learner.
    pub fn contains(&self, id: NodeId) -> bool {
        self.is_voter(id) || self.learners.contains(&id)
    }

    /// Whether the cluster is in joint consensus (paper section 6).
    pub fn is_joint(&self) -> bool {
        !self.voters_outgoing.is_empty()
    }

    /// The voters of both sets.
    pub fn all_voters(&self) -> BTreeSet<NodeId> {
        self.voters.union(&self.voters_outgoing).copied().collect()
    }

    /// All voters and learners.
    pub fn all(&self) -> BTreeSet<NodeId> {
        self.all_voters().union(&self.learners).copied().collect()
    }

    /// Whether the nodes that satisfy `agrees` form a quorum in every active voter set.
    pub(crate) fn has_quorum(&self, rules: &dyn Rules, agrees: impl Fn(NodeId) -> bool) -> bool {
        let has_majority = |voters: &BTreeSet<NodeId>| {
            let yes = voters.iter().filter(|id| agrees(**id)).count();
            yes >= rules.quorum(voters.len()).max(1)
        };
        !self.voters.is_empty()
            && match rules.needs_both_majorities() {
                true => self.voter_sets().all(has_majority),
                false => self.voter_sets().any(has_majority),
            }
    }

    /// The highest value that a quorum of every active voter set has reached.
    pub(crate) fn quorum_number(&self, rules: &dyn Rules, of: impl Fn(NodeId) -> u64) -> u64 {
        let numbers = self.voter_sets().map(|voters| {
            let mut reached: Vec<u64> = voters.iter().map(|id| of(*id)).collect();
            reached.sort_unstable_by(|a, b| b.cmp(a));
            let quorum = rules.quorum(voters.len()).max(1);
            reached.get(quorum - 1).copied().unwrap_or(0)
        });
        let number = match rules.needs_both_majorities() {
            true => numbers.min(),
            false => numbers.max(),
        };
        number.unwrap_or(0)
    }

    /// Returns the membership after a change. It is joint if the voters change. Returns `None` if
    /// the change is invalid, such as adding an existing node or removing the last voter.
    pub(crate) fn changed(&self, change: MembershipChange) -> Option<Membership> {
        let mut next = self.clone();
        match change {
            MembershipChange::AddLearner(id) => {
                let is_new = id != 0 && !self.contains(id);
                (is_new && next.learners.insert(id)).then_some(next)
            }
            MembershipChange::Promote(id) => {
                let is_learner = next.learners.remove(&id);
                next.voters_outgoing.clone_from(&self.voters);
                (is_learner && next.voters.insert(id)).then_some(next)
            }
            MembershipChange::Remove(id) if self.learners.contains(&id) => {
                next.learners.remove(&id);
                Some(next)
            }
            MembershipChange::Remove(id) => {
                let was_voter = next.voters.remove(&id);
                next.voters_outgoing.clone_from(&self.voters);
                (was_voter && !next.voters.is_empty()).then_some(next)
            }
        }
    }

    /// Returns the membership that ends joint consensus.
    pub(crate) fn without_outgoing(&self) -> Membership {
        Membership { voters_outgoing: BTreeSet::new(), ..self.clone() }
    }

    fn voter_sets(&self) -> impl Iterator<Item = &BTreeSet<NodeId>> {
        [&self.voters, &self.voters_outgoing].into_iter().filter(|voters| !voters.is_empty())
    }
}

/// The membership at the log's base, and each later one in the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Memberships {
    base: (Index, Membership),
    later: VecDeque<(Index, Membership)>,
}

impl Memberships {
    /// Starts with the membership at the log's base.
    pub(crate) fn new(index: Index, membership: Membership) -> Self {
        Self { base: (index, membership), later: VecDeque::new() }
    }

    pub(crate) fn current(&self) -> &Membership {
        self.later.back().map_or(&self.base.1, |(_, membership)| membership)
    }

    /// The index of the entry that set the active membership.
    pub(crate) fn current_index(&self) -> Index {
        self.later.back().map_or(self.base.0, |(index, _)| *index)
    }

    /// Whether a node is a voter now, or was removed by a change that is not committed yet.
    pub(crate) fn may_need_voter(&self, id: NodeId, commit: Index) -> bool {
        for (index, membership) in self.later.iter().rev() {
            if membership.is_voter(id) {
                return true;
            }
            if *index <= commit {
                return false;
            }
        }
        self.base.1.is_voter(id)
    }

    /// Records an appended membership entry.
    pub(crate) fn push(&mut self, index: Index, membership: Membership) {
        self.later.push_back((index, membership));
    }

    /// Forgets the truncated memberships. Returns true if that restored an earlier one.
    pub(crate) fn truncate(&mut self, from: Index) -> bool {
        let before = self.later.len();
        while self.later.back().is_some_and(|(index, _)| *index >= from) {
            self.later.pop_back();
        }
        self.later.len() != before
    }

    /// Moves the base forward after log compaction.
    pub(crate) fn compact(&mut self, to: Index) {
        while self.later.front().is_some_and(|(index, _)| *index <= to) {
            if let Some(first) = self.later.pop_front() {
                self.base = first;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::Paper;

    fn membership(voters: &[NodeId], outgoing: &[NodeId], learners: &[NodeId]) -> Membership {
        Membership {
            voters: voters.iter().copied().collect(),
            voters_outgoing: outgoing.iter().copied().collect(),
            learners: learners.iter().copied().collect(),
        }
    }

    #[test]
    fn a_joint_quorum_needs_a_majority_of_both_sets() {
        let joint = membership(&[1, 2, 3], &[3, 4, 5], &[6]);
        let has_quorum = |yes: &[NodeId]| joint.has_quorum(&Paper, |id| yes.contains(&id));
        assert!(has_quorum(&[2, 3, 4]));
        assert!(!has_quorum(&[1, 2, 3]), "one of the outgoing");
        assert!(!has_quorum(&[3, 4, 5]), "one of the incoming");
        assert!(!has_quorum(&[3, 6]), "learners do not count");
        assert!(!Membership::default().has_quorum(&Paper, |_| true), "nobody cannot decide");
    }

    #[test]
    fn a_quorum_number_agrees_with_the_quorums() {
        // Compare with the definition for every combination of match indexes in a joint membership
        // of four nodes.
        let joint = membership(&[1, 2, 3], &[2, 3, 4], &[]);
        for code in 0..256_u64 {
            let matched = |id: NodeId| code >> (2 * (id - 1)) & 3;
            let reached = |number| joint.has_quorum(&Paper, |id| matched(id) >= number);
            let expected = (0..4).rev().find(|number| reached(*number)).unwrap();
            assert_eq!(joint.quorum_number(&Paper, matched), expected, "code {code}");
        }
    }

    #[test]
    fn changes_are_joint_where_voters_change_and_refused_where_they_are_nonsense() {
        use MembershipChange::{AddLearner, Promote, Remove};
        let start = membership(&[1, 2], &[], &[3]);
        assert_eq!(start.changed(AddLearner(4)), Some(membership(&[1, 2], &[], &[3, 4])));
        assert_eq!(start.changed(Promote(3)), Some(membership(&[1, 2, 3], &[1, 2], &[])));
        assert_eq!(start.changed(Remove(3)), Some(membership(&[1, 2], &[], &[])));
        assert_eq!(start.changed(Remove(2)), Some(membership(&[1], &[1, 2], &[3])));
        for nonsense in
            [AddLearner(0), AddLearner(1), AddLearner(3), Promote(1), Promote(9), Remove(9)]
        {
            assert_eq!(start.changed(nonsense), None, "{nonsense:?}");
        }
        assert_eq!(membership(&[1], &[], &[3]).changed(Remove(1)), None, "the last voter");
    }

    #[test]
    fn truncation_brings_the_membership_before_back() {
        let mut memberships = Memberships::new(0, membership(&[1], &[], &[]));
        memberships.push(3, membership(&[1, 2], &[], &[]));
        memberships.push(5, membership(&[1, 2, 3], &[], &[]));
        memberships.compact(3);
        assert!(memberships.truncate(5));
        assert!(!memberships.truncate(4));
        assert_eq!((memberships.current_index(), memberships.current().voters.len()), (3, 2));
    }
}
