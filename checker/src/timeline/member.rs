//! Decides from its status whether a node works as a member. The runner's waits and the checks use
//! the same rule, so a run waits for exactly what its verdict needs.

use whitewater_raft::NodeId;

/// A node's status, as far as it shows its place in the cluster. An unreported number is 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// The node.
    pub node: NodeId,
    /// Its term.
    pub term: u64,
    /// The leader that it knows of.
    pub leader: Option<NodeId>,
    /// Its commit index.
    pub commit: u64,
    /// Its applied index.
    pub applied: u64,
    /// The last index in its log or its snapshot.
    pub stored: u64,
}

impl Standing {
    /// The highest index that the node is known to have.
    pub fn position(&self) -> u64 {
        self.stored.max(self.commit).max(self.applied)
    }
}

/// The fields for which a node has reported a value so far. Only for those does a later 0 mean
/// anything: a target may lack a field, and a witness has no log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reported {
    term: bool,
    leader: bool,
    commit: bool,
    applied: bool,
    stored: bool,
}

impl Reported {
    /// Whether the node reports its applied index.
    pub fn has_applied(self) -> bool {
        self.applied
    }

    /// Adds the fields of another status of the node.
    #[must_use]
    pub fn with(self, standing: &Standing) -> Reported {
        Reported {
            term: self.term || standing.term > 0,
            // A leader names itself even if the target has no such field.
            leader: self.leader || standing.leader.is_some_and(|it| it != standing.node),
            commit: self.commit || standing.commit > 0,
            applied: self.applied || standing.applied > 0,
            stored: self.stored || standing.stored > 0,
        }
    }
}

/// How far a member must have come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Goal {
    /// It must know that this index is committed, and have applied it. Some leaders send their commit index only together
    /// with entries, so there must have been a write since.
    pub commit: u64,
    /// It must have this entry, if it reports its last index.
    pub stored: u64,
    /// Whether it may have restarted since that write, and so forgotten the commit index. The leader's whole log is then enough.
    pub may_have_forgotten: bool,
}

impl Goal {
    /// The goal if no write follows, which would announce the commit index.
    #[must_use]
    pub fn without_writes(self) -> Goal {
        Goal { commit: 0, ..self }
    }
}

/// The highest index that a majority has reached, given each node's. The leader alone may be further,
/// because some servers count its election as an entry.
pub fn reached_by_majority(indexes: impl IntoIterator<Item = u64>) -> u64 {
    let mut indexes = Vec::from_iter(indexes);
    indexes.sort_unstable();
    indexes.get(indexes.len().saturating_sub(1) / 2).copied().unwrap_or(0)
}

/// Why a node does not work as a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lag {
    /// It does not answer status requests.
    Silent,
    /// Its commit index is too low.
    Commit {
        /// Its own.
        has: u64,
        /// The goal.
        wanted: u64,
    },
    /// It lacks entries that a majority has.
    Log {
        /// Its last index.
        has: u64,
        /// The goal.
        wanted: u64,
    },
    /// It has not applied entries that it knows to be committed.
    Applied {
        /// Its applied index.
        has: u64,
        /// The goal.
        wanted: u64,
    },
    /// It was a voter, and the leader no longer lists it as one.
    Demoted,
    /// It is in another term than the leader, or does not know the leader.
    NotFollowing,
}

impl Lag {
    /// Compares a node with the leader. `own` is `None` if the node does not answer.
    pub fn of(
        own: Option<&Standing>,
        reported: Reported,
        leader: &Standing,
        goal: Goal,
    ) -> Option<Lag> {
        let Some(own) = own else { return Some(Lag::Silent) };
        let reported = reported.with(own);
        // A follower that equals its leader has caught up, even if some node once reported more.
        let (commit, stored) = (goal.commit.min(leader.commit), goal.stored.min(leader.position()));
        // A longer log has entries that the leader should have overwritten.
        let has_same_log = own.stored > 0 && own.stored == leader.stored;
        let commit =
            if goal.may_have_forgotten && has_same_log { commit.min(own.commit) } else { commit };
        if reported.commit && own.commit < commit {
            Some(Lag::Commit { has: own.commit, wanted: commit })
        } else if reported.stored && own.position() < stored {
            Some(Lag::Log { has: own.position(), wanted: stored })
        } else if reported.applied && own.applied < commit.min(leader.applied) {
            Some(Lag::Applied { has: own.applied, wanted: commit.min(leader.applied) })
        } else {
            let is_astray = reported.term && leader.term > 0 && own.term != leader.term
                || reported.leader && own.node != leader.node && own.leader != Some(leader.node);
            is_astray.then_some(Lag::NotFollowing)
        }
    }

    /// Whether the node lacks entries, does not know that they are committed, or has not applied them.
    pub fn is_behind(self) -> bool {
        matches!(self, Lag::Commit { .. } | Lag::Log { .. } | Lag::Applied { .. })
    }

    /// Completes a sentence that begins with the node's name.
    pub fn words(self) -> String {
        match self {
            Lag::Silent => "did not answer status requests".to_owned(),
            Lag::Commit { has, wanted } => format!("had committed only {has} of {wanted} entries"),
            Lag::Log { has, wanted } => {
                format!("had only {has} of the {wanted} entries of a majority")
            }
            Lag::Applied { has, wanted } => {
                format!("had applied only {has} of {wanted} committed entries")
            }
            Lag::Demoted => "was no longer a voter".to_owned(),
            Lag::NotFollowing => "did not follow the leader".to_owned(),
        }
    }
}
