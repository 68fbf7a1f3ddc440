//! Decides when a removed node may be wiped: once every voter is known to have its removal.
//!
//! A commit on a majority is not enough. A voter that has missed the removal still counts the removed
//! node's vote. After a wipe, that node votes for any log, so the voter can become leader without
//! committed entries. The same holds for a learner or a removed node that still takes itself for a voter.

use std::collections::{BTreeMap, BTreeSet};

use tokio::sync::oneshot::error::TryRecvError;
use whitewater_checker::internal::MILLISECOND;
use whitewater_target::{Members, NodeStatus};

use crate::nemesis::backend::{AdminResponse, FaultBackend};
use crate::nemesis::membership::Membership;

/// The pause between two requests for one voter's members.
const REQUEST_EVERY_NS: u64 = 200 * MILLISECOND;

/// Collects evidence that the voters have a committed removal.
#[derive(Debug)]
pub(super) struct RemovalWatch {
    removed: u32,
    /// When the removal was seen to be committed.
    since_ns: u64,
    /// A commit index that includes the removal, or 0 if the target reports none. It comes from a
    /// later poll than the removal, because a poll may read the index before the members.
    commit: Option<u64>,
    informed: BTreeSet<u32>,
    /// The latest request for each voter's members, and when it was sent.
    requests: BTreeMap<u32, (u64, AdminResponse<Members>)>,
}

impl RemovalWatch {
    pub(super) fn new(removed: u32, since_ns: u64) -> Self {
        Self {
            removed,
            since_ns,
            commit: None,
            informed: BTreeSet::new(),
            requests: BTreeMap::new(),
        }
    }

    /// Looks at the voters once more.
    ///
    /// # Errors
    /// Returns the reason why the node must not be wiped yet.
    pub(super) fn poll(
        &mut self,
        known: &Membership,
        backend: &mut dyn FaultBackend,
    ) -> Result<(), Unconfirmed> {
        let view = backend.view();
        let status = |node: u32| {
            view.answers.get(&node).filter(|(at_ns, _)| *at_ns > self.since_ns).map(|(_, it)| it)
        };
        let leader = view.leader(backend.now_ns()).and_then(|(leader, _)| status(leader));
        let leader = leader.filter(|it| self.is_removed_in(&it.members));
        let leader =
            leader.filter(|it| it.members.is_settled(it.commit)).ok_or(Unconfirmed::Leader)?;
        let (listed, outsiders): (BTreeSet<u32>, BTreeSet<u32>) =
            known.changed.iter().partition(|it| leader.members.contains(**it));
        // A node that is rejoining is down, or has no data.
        if let Some(other) = outsiders
            .into_iter()
            .find(|it| *it != self.removed && !known.rejoining.contains_key(it))
        {
            return Err(Unconfirmed::Outsider(other));
        }
        let needed = &leader.members.voters | &listed;
        let voters: Vec<_> = needed.iter().map(|it| (*it, status(*it))).collect();
        let commit = *self.commit.get_or_insert(leader.commit);
        for (voter, status) in voters {
            if !self.informed.contains(&voter) && self.has_removal(voter, status, commit, backend) {
                self.informed.insert(voter);
            }
        }
        let missing = needed.difference(&self.informed).next();
        missing.map_or(Ok(()), |voter| Err(Unconfirmed::Member(*voter)))
    }

    /// Uses the voter's commit index and members, as far as its status has them, and otherwise asks
    /// it for its members.
    fn has_removal(
        &mut self,
        voter: u32,
        status: Option<&NodeStatus>,
        commit: u64,
        backend: &mut dyn FaultBackend,
    ) -> bool {
        let Some(status) = status else { return false };
        if !status.members.voters.is_empty() {
            let is_behind = (1..commit).contains(&status.commit);
            return !is_behind && self.is_removed_in(&status.members);
        }
        if commit > 0 && status.commit > 0 {
            return status.commit >= commit;
        }
        let now_ns = backend.now_ns();
        let request = self.requests.get_mut(&voter);
        match request.map(|(sent_ns, response)| (*sent_ns, response.try_recv())) {
            Some((_, Ok(Ok(members)))) => return self.is_removed_in(&members),
            Some((_, Err(TryRecvError::Empty))) => {}
            Some((sent_ns, _)) if now_ns < sent_ns + REQUEST_EVERY_NS => {}
            _ => drop(self.requests.insert(voter, (now_ns, backend.request_members(voter)))),
        }
        false
    }

    fn is_removed_in(&self, members: &Members) -> bool {
        !members.voters.is_empty() && !members.contains(self.removed)
    }
}

/// The reason why a removed node cannot be wiped safely.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Unconfirmed {
    #[error("not wiped, because no leader confirmed its removal")]
    Leader,
    #[error(
        "not wiped, because n{0} may have missed its removal; every voter must report its commit \
         index or its members"
    )]
    Member(u32),
    #[error("not wiped, because the removed n{0} may still count on its vote")]
    Outsider(u32),
}

#[cfg(test)]
mod tests;
