//! What the nemesis knows about the membership beyond the leader's list.
//!
//! Active faults give each node a desired [`Place`], as they give its process a desired state. Every injection and every healing
//! then does the same thing: it takes the [next step](Place::next_change) towards that place, until the leader lists the node there.

use std::collections::{BTreeMap, BTreeSet};

use whitewater_checker::internal::timeline::MemberChange;
use whitewater_target::Members;

/// A node's place in the cluster. If faults disagree, the later variant wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    Voter,
    Learner,
    Removed,
}

impl Place {
    /// Some servers stay in joint consensus until a request is repeated. So a node that votes in only one half is always one step
    /// from where it is `wanted`.
    pub(super) fn of(node: u32, members: &Members, wanted: Self) -> Self {
        let Members { voters, outgoing, .. } = members;
        if !outgoing.is_empty() && voters.contains(&node) != outgoing.contains(&node) {
            return if wanted == Self::Voter { Self::Learner } else { Self::Voter };
        }
        match (members.contains(node), members.learners.contains(&node)) {
            (false, _) => Self::Removed,
            (true, true) => Self::Learner,
            (true, false) => Self::Voter,
        }
    }

    /// Unless the server `demotes`, a voter becomes a learner by leaving and joining again.
    pub(super) fn next_change(self, wanted: Self, demotes: bool) -> Option<MemberChange> {
        match (self, wanted) {
            _ if self == wanted => None,
            (Self::Removed, _) => Some(MemberChange::Add),
            (_, Self::Voter) => Some(MemberChange::Promote),
            (_, Self::Learner) if demotes => Some(MemberChange::Demote),
            _ => Some(MemberChange::Remove),
        }
    }
}

/// The voters after all promotions and demotions that are due, or `None` if there are fewer than two.
///
/// `wanted` gives the place of a member, or `None` if it must stay where it is.
pub(super) fn voters_after_several_changes(
    members: &Members,
    wanted: impl Fn(u32) -> Option<Place>,
) -> Option<BTreeSet<u32>> {
    let promoted = members.learners.iter().filter(|it| wanted(**it) == Some(Place::Voter));
    let kept = members.voters.iter().filter(|it| wanted(**it) != Some(Place::Learner));
    let voters: BTreeSet<u32> = promoted.chain(kept).copied().collect();
    // A cluster that has stayed in joint consensus first has to finish that change.
    let is_possible = members.outgoing.is_empty() && !voters.is_empty();
    (is_possible && voters.symmetric_difference(&members.voters).count() > 1).then_some(voters)
}

/// How far a node has come that can only rejoin without its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rejoining {
    /// Its removal has been requested, and may take effect at any time. It may exit then, and is restarted only
    /// while the leader lists it as a voter.
    Leaving,
    /// It is down and has no data.
    Wiped,
    /// It has been started without data.
    Started,
}

#[derive(Debug, Default)]
pub(super) struct Membership {
    /// Every node about which a request was ever sent. A change can take effect long after its fault has ended.
    pub(super) changed: BTreeSet<u32>,
    pub(super) rejoining: BTreeMap<u32, Rejoining>,
    /// Empty nodes join one at a time, because a server may start only if its arguments list exactly the current members.
    pub(super) joiner: Option<u32>,
    /// The nodes whose new address no leader has acknowledged yet.
    pub(super) unannounced: BTreeSet<u32>,
    /// The voters of the latest request that set them all, and when it was sent.
    pub(super) requested_voters: (BTreeSet<u32>, u64),
}

impl Membership {
    pub(super) fn is(&self, node: u32, state: Rejoining) -> bool {
        self.rejoining.get(&node) == Some(&state)
    }

    pub(super) fn forbids_start(&self, node: u32) -> bool {
        self.is(node, Rejoining::Leaving) || self.is(node, Rejoining::Wiped)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_change_is_complete_during_its_joint_consensus() {
        use {MemberChange::*, Place::*};
        for (voters, outgoing) in [(1..=2, 1..=3), (1..=3, 1..=2)] {
            let members = Members {
                voters: voters.collect(),
                outgoing: outgoing.collect(),
                ..Members::default()
            };
            let next = |node| {
                [Voter, Learner, Removed]
                    .map(|it| Place::of(node, &members, it).next_change(it, true))
            };
            assert_eq!(next(3), [Some(Promote), Some(Demote), Some(Remove)]);
            assert_eq!(next(2)[0], None);
        }
    }

    #[test]
    fn every_place_is_reached_from_every_other_by_valid_changes() {
        use {MemberChange::*, Place::*};
        let places = [Voter, Learner, Removed];
        for (from, wanted) in places.into_iter().flat_map(|from| places.map(|it| (from, it))) {
            for demotes in [false, true] {
                let next = |place: &Place| {
                    Some(match (place, place.next_change(wanted, demotes)?) {
                        (Removed, Add) => Learner,
                        (Learner, Promote) => Voter,
                        (Voter, Demote) if demotes => Learner,
                        (Voter | Learner, Remove) => Removed,
                        invalid => panic!("{invalid:?}"),
                    })
                };
                let path = Vec::from_iter(std::iter::successors(Some(from), next).take(4));
                assert!(path.len() <= 3 && path.ends_with(&[wanted]), "{path:?}");
            }
        }
    }
}
