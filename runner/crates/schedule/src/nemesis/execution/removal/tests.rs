//! Replaces a follower in a fake cluster whose other follower learns of the removal late, or never.

use whitewater_target::Rejoin;

use crate::nemesis::REPLACE;
use crate::nemesis::tests::{Evidence, FakeBackend, FakeMembership, execute_on, planned};

/// Returns when the node was wiped, and the fault's effects.
fn replaced(rejoin: Rejoin, evidence: Evidence, lag_ms: u64) -> (Vec<u64>, String) {
    let membership = FakeMembership::new(rejoin, evidence, lag_ms);
    let (backend, records) =
        execute_on(FakeBackend::with_membership(membership), &[planned(1, REPLACE, (0, 100))], &[]);
    (backend.wipes_ms, records[0].effects.join("; "))
}

const REJOINS: [Rejoin; 3] =
    [Rejoin::WithData, Rejoin::StartEmptyThenAdd, Rejoin::AddThenStartEmpty];

#[test]
fn a_node_is_wiped_only_after_every_voter_has_its_removal() {
    for rejoin in REJOINS {
        for evidence in [Evidence::Commit, Evidence::Members, Evidence::Request] {
            let (wipes_ms, effects) = replaced(rejoin, evidence, 4_000);
            assert!(
                matches!(wipes_ms[..], [4_000..5_000]),
                "{rejoin:?} {evidence:?}: {wipes_ms:?}"
            );
            assert!(effects.contains("disk wiped"), "{effects}");
        }
    }
}

#[test]
fn a_node_keeps_its_data_if_a_voter_may_have_missed_its_removal() {
    for rejoin in REJOINS {
        for (evidence, lag_ms) in [(Evidence::Commit, 50_000), (Evidence::None, 0)] {
            let (wipes_ms, effects) = replaced(rejoin, evidence, lag_ms);
            assert_eq!(wipes_ms, [0; 0], "{rejoin:?} {evidence:?}");
            assert!(effects.contains("may have missed its removal"), "{effects}");
        }
    }
}
