//! Decides when a node that was started without data has joined.
//!
//! The leader lists such a node before it has even been started. Many servers exit if they cannot reach their peers at that
//! point, so the next fault has to wait, unless the target claims to survive it.

use whitewater_checker::internal::MILLISECOND;

use crate::cluster::ProcessState;
use crate::nemesis::backend::FaultBackend;

#[derive(Debug)]
pub(super) struct JoinWatch {
    node: u32,
    started_ns: u64,
    /// The node's first response since then.
    responded_ns: Option<u64>,
}

impl JoinWatch {
    pub(super) fn new(node: u32, started_ns: u64) -> Self {
        Self { node, started_ns, responded_ns: None }
    }

    /// Whether there is no more reason to wait. The end of the wait is not evidence of a join.
    pub(super) fn is_over(
        &mut self,
        (leader, term): (u32, u64),
        backend: &dyn FaultBackend,
    ) -> bool {
        // A program may stop the node on purpose, and another check reports an exit.
        if !matches!(backend.process(self.node), ProcessState::Runs(_)) {
            return true;
        }
        let answer = backend.view().answers.remove(&self.node);
        let Some((at_ns, status)) = answer.filter(|it| it.0 > self.started_ns) else {
            return false;
        };
        // A response alone proves nothing, because a status that is read from a log exists as soon as the process does.
        let has_heard = status.leader == Some(leader) || (1..=status.term).contains(&term);
        // Some statuses never show the leader or its term. A member hears from it within an election time.
        let patience_ns = backend.timing().admin_answers_within_ms() * MILLISECOND;
        has_heard || at_ns >= *self.responded_ns.get_or_insert(at_ns) + patience_ns
    }
}

#[cfg(test)]
mod tests {
    use whitewater_target::Rejoin;

    use crate::nemesis::REPLACE;
    use crate::nemesis::tests::{
        Evidence, FakeBackend, FakeMembership, execute_on, planned, times,
    };
    use crate::timing::Timing;

    /// How long after the start of the wiped node its fault ends, in milliseconds.
    fn waited_ms(rejoin: Rejoin, (starts_ms, joins_ms): (u64, u64), survives: bool) -> u64 {
        let mut backend =
            FakeBackend::with_membership(FakeMembership::new(rejoin, Evidence::Commit, 0));
        (backend.starts_ms, backend.joins_ms, backend.survives_joining) =
            (starts_ms, joins_ms, survives);
        let (backend, records) = execute_on(backend, &[planned(1, REPLACE, (0, 100))], &[]);
        assert!(records[0].effective && records[0].healed_at_ns.is_some(), "{records:?}");
        times(&records[0]).1 - backend.starts[0].0
    }

    #[test]
    fn a_change_lasts_until_the_empty_node_has_heard_from_the_leader() {
        let patience_ms = Timing::default().admin_answers_within_ms();
        let limit_ms = Timing::default().recovers_within_ms();
        for rejoin in [Rejoin::AddThenStartEmpty, Rejoin::StartEmptyThenAdd] {
            for (delays_ms, survives, expected_ms) in [
                ((0, 700), false, 700),
                ((3_000, 3_700), false, 3_700),
                ((3_000, 50_000), false, 3_000 + patience_ms),
                ((50_000, 50_000), false, limit_ms),
                ((0, 700), true, 0),
            ] {
                let waited_ms = waited_ms(rejoin, delays_ms, survives);
                assert!(
                    (expected_ms..expected_ms + 100).contains(&waited_ms),
                    "{rejoin:?} {delays_ms:?} {survives}: {waited_ms}"
                );
            }
        }
    }
}
