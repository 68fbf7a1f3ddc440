//! Tests the small plans in `runner/crates/sim/plans`. Each one exposes the mutant that it is named after.
//! Most were found with `whitewater sim --calm` and `whitewater shrink --min-hits 3/4`, which gives plans that survive
//! changes of the server. To add one, save it as `MUTANT.json`, and list it below with its signature.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::thread;

use whitewater_checker::Verdict;
use whitewater_schedule::plan::Plan;

use crate::outcome;

/// Each mutant, with the signature of the violation that its plan produces.
const PLANS: [(&str, &str); 24] = [
    ("ack-before-flush", "boot-equals-disk/disk-forgot"),
    ("ack-beyond-match", "log-matching/unmatched-entry"),
    ("ack-on-append", "answered-after-commit/answered-before-commit"),
    ("checksum-ignored", "boot-equals-disk/disk-forgot"),
    ("chunk-misplaced", "processes/panic"),
    ("commit-no-min", "append-entries/commit-beyond-match"),
    ("failed-commits", "exactly-once/failed-but-applied"),
    ("fixed-timeout", "election-timeouts/equal-timeouts"),
    ("fsync-ignored", "processes/unexpected-exit"),
    ("fsync-retried", "processes/unexpected-exit"),
    ("joint-one-majority", "commit-rule/minority-commit"),
    ("leader-local-read", "read-index/read-unconfirmed"),
    ("lease-across-pause", "linearizability/stale-read"),
    ("lease-on-wall-clock", "linearizability/stale-read"),
    ("length-before-term", "election-restriction/vote-for-old-log"),
    ("no-backtrack", "final-state/never-caught-up"),
    ("no-truncate", "log-matching/unmatched-entry"),
    ("quorum-off-by-one", "election-quorum/minority-leader"),
    ("stale-vote-counted", "vote-once/vote-never-given"),
    ("term-volatile", "boot-equals-disk/disk-forgot"),
    ("torn-tail-fatal", "processes/unexpected-exit"),
    ("torn-tail-kept", "processes/unexpected-exit"),
    ("truncate-always", "append-entries/needless-truncate"),
    ("vote-volatile", "boot-equals-disk/disk-forgot"),
];
/// The number of seeds to try. A change to the server alters the run of a seed, so the plan's own
/// seed may stop exposing the bug.
const SEEDS: u64 = 3;

/// The check that leads the report of a mutant's plan, if it has one.
pub(super) fn leading_check(mutant: &str) -> Option<&'static str> {
    let (_, signature) = PLANS.iter().find(|(name, _)| *name == mutant)?;
    signature.split('/').next()
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("plans")
}

fn plan(mutant: &str) -> Plan {
    Plan::from_json(&fs::read(folder().join(format!("{mutant}.json"))).unwrap()).unwrap()
}

fn assert_exposes_mutant(mutant: &str, signature: &str) {
    let plan = plan(mutant);
    let mut seen = Vec::new();
    for seed in plan.seed..plan.seed + SEEDS {
        let outcome = outcome(&plan, seed, Some(mutant.parse().unwrap())).unwrap();
        let found = outcome.finding.map(|it| format!("{}/{}", it.check, it.anomaly));
        if outcome.verdict == Verdict::Violation && found.as_deref() == Some(signature) {
            return;
        }
        seen.push((outcome.verdict, found));
    }
    panic!("{mutant}: {signature} is not among {seen:?}");
}

#[test]
fn small_plans_expose_their_mutants() {
    thread::scope(|scope| {
        for (mutant, signature) in PLANS {
            scope.spawn(move || assert_exposes_mutant(mutant, signature));
        }
    });
}

#[test]
fn the_server_without_a_bug_passes_small_plans() {
    thread::scope(|scope| {
        for (mutant, _) in PLANS {
            scope.spawn(move || {
                let plan = plan(mutant);
                let outcome = outcome(&plan, plan.seed, None).unwrap();
                assert_eq!(outcome.verdict, Verdict::Pass, "{mutant}: {:?}", outcome.finding);
            });
        }
    });
}

#[test]
fn every_small_plan_is_tested_and_has_no_background_faults() {
    let files = folder().read_dir().unwrap().map(|entry| entry.unwrap().path());
    let files: BTreeSet<String> =
        files.map(|path| path.file_stem().unwrap().to_string_lossy().into_owned()).collect();
    let named: BTreeSet<String> = PLANS.iter().map(|(mutant, _)| (*mutant).to_owned()).collect();
    assert_eq!(files, named);
    // Otherwise a background fault, and not the plan, might be exposing the bug.
    assert!(named.iter().all(|mutant| plan(mutant).is_calm));
}

#[test]
fn a_skipped_membership_fault_does_not_excuse_a_stuck_follower() {
    let mut plan = plan("no-backtrack");
    let skipped = r#"{"id":9,"fault":"membership-remove-follower","at_ms":0,"duration_ms":1,"pick":0,
        "trigger":{"on":"restart","after_ms":0,"within_ms":1}}"#;
    plan.faults.insert(0, serde_json::from_str(skipped).unwrap());
    whitewater_schedule::nemesis::place_in_turn(&mut plan.faults, &mut plan.program, |it| {
        it.id == 9
    });
    plan.extras.push("membership".into());
    let finding =
        |seed| outcome(&plan, seed, Some("no-backtrack".parse().unwrap())).unwrap().finding;
    assert!(
        (plan.seed..plan.seed + SEEDS)
            .filter_map(finding)
            .any(|it| it.anomaly == "never-caught-up")
    );
}
