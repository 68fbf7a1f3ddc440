//! Mutants that prove the invariant checks can fail.
//!
//! A few hundred random schedules catch most of them. The rare ones each have a script.

use std::sync::Arc;

use whitewater_raft::{Ballot, Index, NodeId, Paper, Position, Rules, Term};

use crate::random::Plan;

/// Returns the rules for a mutant name used in a script.
pub(crate) fn by_name(name: &str) -> Option<Arc<dyn Rules>> {
    Some(match name {
        "" | "paper" => Arc::new(Paper),
        "ack-beyond-match" => Arc::new(AckBeyondMatch),
        "commit-old-term" => Arc::new(CommitOldTerm),
        "lease-outlives-transfer" => Arc::new(LeaseOutlivesTransfer),
        "read-round-reused" => Arc::new(ReadRoundReused),
        "vote-erased" => Arc::new(VoteErased),
        "votes-within-lease" => Arc::new(VotesWithinLease),
        _ => return None,
    })
}

#[track_caller]
fn is_caught(plan: &Plan, by: &[&str]) {
    let mut others = Vec::new();
    for seed in 0..4000 {
        let Some(broken) = plan.run(seed).err() else { continue };
        let broken = broken.to_string();
        if by.iter().any(|word| broken.contains(word)) {
            return;
        }
        others.push(broken);
    }
    panic!("no schedule caught the mutant by {by:?}; other finds: {others:#?}");
}

#[test]
fn every_bug_is_caught_by_what_it_breaks() {
    let forgets = Plan { forgets_votes: true, ..Plan::of(Paper) };
    let cases: [(Plan, &[&str]); 9] = [
        (Plan::of(QuorumOffByOne), &["election safety", "stale read", "leader completeness"]),
        (Plan::of(NoLogCheck), &["leader completeness"]),
        (
            Plan::of(CommitNoMin),
            &["committed entry replaced", "log matching", "state machine safety"],
        ),
        (forgets, &["voted for", "election safety"]),
        (Plan::of(LeaderCountsUnsynced), &["leader completeness", "committed entry replaced"]),
        (Plan::of(LeaderLocalRead), &["stale read"]),
        (Plan::of(ReadBeforeOwnCommit), &["stale read"]),
        (Plan::of(SecondVote), &["voted for", "election safety"]),
        (Plan::of(NoBacktrack), &["liveness"]),
    ];
    cases.iter().for_each(|(plan, by)| is_caught(plan, by));
}

/// Defines mutants, each of which overrides some of the paper's rules.
macro_rules! bugs {
    ($($name:ident { $($rule:tt)* })*) => {
        $(
            #[derive(Debug)]
            struct $name;
            impl Rules for $name { $($rule)* }
        )*
    };
}

bugs! {
    QuorumOffByOne { fn quorum(&self, voters: usize) -> usize { voters / 2 } }
    NoLogCheck { fn is_up_to_date(&self, _candidate: Position, _own: Position) -> bool { true } }
    CommitNoMin {
        fn follower_commit(&self, own: Index, leader: Index, _last: Index) -> Index { own.max(leader) }
    }
    LeaderCountsUnsynced { fn leader_match(&self, _durable: Index, last: Index) -> Index { last } }
    AckBeyondMatch { fn acked(&self, _last: Index, own_last: Index) -> Index { own_last } }
    LeaderLocalRead { fn serves_read(&self, _confirmed: bool) -> bool { true } }
    ReadBeforeOwnCommit { fn may_read(&self, _commit: Term, _current: Term) -> bool { true } }
    SecondVote {
        fn grants_vote(&self, ballot: &Ballot) -> bool {
            self.is_up_to_date(ballot.candidate_last, ballot.own_last)
        }
    }
    VoteErased { fn vote_after_append(&self, _vote: Option<NodeId>) -> Option<NodeId> { None } }
    CommitOldTerm {
        fn commits(&self, _entry: Term, _current: Term) -> bool { true }
        fn appends_noop(&self) -> bool { false }
    }
    ReadRoundReused { fn read_round(&self, begun: u64) -> u64 { begun } }
    NoBacktrack { fn next_after_conflict(&self, next: Index, _hint: Index) -> Index { next } }
    VotesWithinLease { fn refuses_vote_within_lease(&self) -> bool { false } }
    LeaseOutlivesTransfer {
        fn lease_holds(&self, age: u32, lease: u32, _has_transferred: bool) -> bool { age < lease }
    }
}
