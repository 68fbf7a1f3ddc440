//! Assigns roles to the voters, so that the faults of a sequence can refer to the same nodes while
//! the leader changes.

use serde::{Deserialize, Serialize};
use whitewater_history::internal::SharedSort;

use crate::rng::SeededRng;

/// A part of the cluster, as it was when a sequence began. Only the last three roles move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// The leader when the sequence began, or a random node if the target does not report it.
    Leader,
    /// One follower.
    Chosen,
    /// The largest minority of the other followers.
    Minority,
    /// The followers that form such a minority with `leader`, or with `chosen`.
    Others,
    /// The follower with none of those roles, if the number of nodes is even. Two bare majorities then share
    /// `chosen+spare`.
    Spare,
    /// Every voter except `leader`.
    Followers,
    /// Every voter.
    All,
    /// The latest known leader.
    CurrentLeader,
    /// The first node of the previous fault (of a transfer, the old leader), or the node that a `wait` names or
    /// whose event it saw.
    Previous,
    /// The learners and the removed nodes, when the statement begins.
    NonVoters,
}

impl Role {
    pub const ALL: [Role; 10] = [
        Role::Leader,
        Role::Chosen,
        Role::Minority,
        Role::Others,
        Role::Spare,
        Role::Followers,
        Role::All,
        Role::CurrentLeader,
        Role::Previous,
        Role::NonVoters,
    ];

    /// The most nodes that have any of these roles in a cluster of this size.
    pub fn count(roles: &[Role], nodes: u32) -> usize {
        let unrelated = Roles {
            voters: (1..=nodes).collect(),
            current_leader: Some(0),
            previous: Some(nodes + 1),
        };
        unrelated.nodes(roles).len()
            + usize::from(roles.contains(&Role::NonVoters)) * nodes.saturating_sub(1) as usize
    }

    /// Describes the nodes with any of these roles.
    pub(super) fn describe(roles: &[Role]) -> &'static str {
        match roles {
            [Role::Leader] => "the original leader",
            [Role::Chosen] => "the chosen follower",
            [Role::Chosen, Role::Spare] => "the chosen follower and any spare one",
            [Role::Leader, Role::Spare] => "the original leader and any spare follower",
            [Role::Minority] => "a minority of followers",
            [Role::Followers] => "all followers",
            [Role::Leader, Role::Others] => "the original leader's minority",
            [Role::Chosen, Role::Others] => "the chosen follower's minority",
            [Role::Leader, Role::Followers] | [Role::All] => "every node",
            [Role::CurrentLeader] => "the latest leader",
            [Role::Previous] => "the same node",
            [Role::NonVoters] => "the non-voters",
            [Role::Leader, Role::NonVoters] => "the leader and the non-voters",
            _ => "several nodes",
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Roles {
    /// The voters in the order of their roles: the leader, the chosen follower, the minority and the others.
    voters: Vec<u32>,
    pub(crate) current_leader: Option<u32>,
    pub(crate) previous: Option<u32>,
}

impl Roles {
    /// Numbers the nodes by their roles.
    pub(crate) fn in_order(nodes: u32) -> Self {
        Self {
            voters: (1..=nodes).collect(),
            current_leader: Some(1),
            previous: Some(nodes.min(2)),
        }
    }

    /// If the leader is unknown, a random node gets its role. `chosen` gets that role if it is a follower.
    pub(super) fn assign(
        voters: &[u32],
        leader: Option<u32>,
        chosen: Option<u32>,
        rng: &mut SeededRng,
    ) -> Self {
        let mut nodes = voters.to_vec();
        rng.shuffle(&mut nodes);
        let leader = leader.filter(|leader| voters.contains(leader));
        let leader = leader.or(nodes.iter().copied().find(|node| Some(*node) != chosen));
        nodes.order_by_key(|node| (Some(*node) != leader, Some(*node) != chosen));
        Self { current_leader: leader, previous: nodes.get(1).copied().or(leader), voters: nodes }
    }

    /// The nodes with any of these roles, in ascending order.
    pub(crate) fn nodes(&self, roles: &[Role]) -> Vec<u32> {
        let (voters, minority) = (&self.voters, self.voters.len().saturating_sub(1) / 2);
        let with_role = |role: &Role| match role {
            Role::Leader => voters.get(0..1),
            Role::Chosen => voters.get(1..2),
            Role::Minority => voters.get(2..2 + minority),
            Role::Others => voters.get(2 + minority..1 + 2 * minority),
            Role::Spare => voters.get(2.max(1 + 2 * minority)..),
            Role::Followers => voters.get(1..),
            Role::All => voters.get(..),
            Role::CurrentLeader => Some(self.current_leader.as_slice()),
            Role::Previous => Some(self.previous.as_slice()),
            // These are the same for all sequences, so the interpreter adds them.
            Role::NonVoters => None,
        };
        let mut nodes: Vec<u32> = roles.iter().filter_map(with_role).flatten().copied().collect();
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }
}

#[cfg(test)]
mod tests {
    use super::Role::*;
    use super::*;

    #[test]
    fn cutting_off_either_minority_leaves_a_bare_majority_with_the_chosen_node() {
        for size in 3..=15 {
            let voters: Vec<u32> = (1..=size).collect();
            let roles = Roles::assign(&voters, Some(3), Some(2), &mut SeededRng::new(1, 0));
            assert_eq!((roles.nodes(&[Leader]), roles.nodes(&[Chosen])), (vec![3], vec![2]));
            let (first, second) = (roles.nodes(&[Minority]), roles.nodes(&[Leader, Others]));
            for cut in [&first, &second] {
                assert_eq!(voters.len() - cut.len(), voters.len() / 2 + 1);
                assert!(!cut.contains(&2));
            }
            assert!(first.iter().all(|node| !second.contains(node)));
            let shared =
                voters.iter().copied().filter(|it| !first.contains(it) && !second.contains(it));
            assert_eq!(Vec::from_iter(shared), roles.nodes(&[Chosen, Spare]));
        }
    }

    #[test]
    fn the_preferred_node_is_chosen_unless_it_is_known_to_lead() {
        for seed in 0..20 {
            let chosen = |leader| {
                Roles::assign(&[1, 2, 3], leader, Some(2), &mut SeededRng::new(seed, 0))
                    .nodes(&[Chosen])
            };
            assert_eq!(chosen(None), [2]);
            assert_ne!(chosen(Some(2)), [2]);
        }
    }
}
