//! The rules of a model: the paper's, or one of four mutants.

use whitewater_raft::{HardState, NodeId, Rules, Term};

/// The bug in the modelled cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bug {
    /// The correct protocol.
    None,
    /// A leader commits entries of earlier terms by counting, and begins without a no-op (Figure 8).
    CommitOldTerm,
    /// A vote from an earlier election counts in the current one (section 5.2).
    StaleVoteCounted,
    /// Votes are not persisted (thesis 3.8).
    VoteVolatile,
    /// A message from the leader clears the vote for its term (section 5.2).
    VoteErased,
}

impl Bug {
    /// Returns the term and vote as the disk stores them.
    pub(crate) fn written(self, state: HardState) -> HardState {
        match self {
            Bug::VoteVolatile => HardState { vote: None, ..state },
            _ => state,
        }
    }
}

impl Rules for Bug {
    fn commits(&self, entry: Term, current: Term) -> bool {
        *self == Bug::CommitOldTerm || entry == current
    }

    fn appends_noop(&self) -> bool {
        *self != Bug::CommitOldTerm
    }

    fn vote_after_append(&self, vote: Option<NodeId>) -> Option<NodeId> {
        if *self == Bug::VoteErased { None } else { vote }
    }

    fn counts_vote(&self, election: Term, reply: Term) -> bool {
        *self == Bug::StaleVoteCounted || election == reply
    }

    /// Safety must not depend on timing (section 5.6), so elections may start at any time.
    fn refuses_vote_within_lease(&self) -> bool {
        false
    }
}
