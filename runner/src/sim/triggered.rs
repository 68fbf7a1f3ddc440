//! Adds triggered faults to a plan. They hit nodes at critical instants, such as just after a vote,
//! which randomly timed faults would hit once in a thousand tries.
//!
//! They are ordinary planned faults, so they are executed, replayed and shrunk like all others.

use crate::engine::nemesis::{PlannedFault, Trigger, TriggerKind, find};
use crate::engine::plan::Plan;
use crate::engine::rng::SeededRng;

/// Separates this random stream from the plan's other streams.
const PURPOSE: u64 = 4;
/// The time between arming one trigger and arming the next.
const INTERVAL_MS: (u64, u64) = (100, 1_900);
/// How long a fault waits for its trigger. After that it is injected anyway.
const WITHIN_MS: (u64, u64) = (300, 3_000);
/// The delay between a trigger and its fault is less than this.
const DELAY_MS: u64 = 5;

/// How long a killed node stays down. `CUT_MS` is how long an isolated node stays partitioned.
const DOWNTIME_MS: (u64, u64) = (1, 150);
const CUT_MS: (u64, u64) = (200, 1_500);

const KINDS: [(&str, (u64, u64), TriggerKind); 11] = [
    ("kill-random", DOWNTIME_MS, TriggerKind::Append),
    ("kill-random", DOWNTIME_MS, TriggerKind::Append),
    ("kill-random", DOWNTIME_MS, TriggerKind::Vote),
    ("kill-random", DOWNTIME_MS, TriggerKind::NewLeader),
    ("kill-random", DOWNTIME_MS, TriggerKind::NewFile),
    ("kill-random", DOWNTIME_MS, TriggerKind::RenamedFile),
    ("kill-random", DOWNTIME_MS, TriggerKind::RemovedFile),
    ("kill-random", DOWNTIME_MS, TriggerKind::SnapshotSent),
    ("partition-isolate-random", CUT_MS, TriggerKind::Append),
    ("partition-isolate-random", CUT_MS, TriggerKind::NewLeader),
    ("partition-isolate-random", CUT_MS, TriggerKind::SnapshotSent),
];

/// Adds the triggered faults for the plan's seed. Each seed uses a random subset of the kinds.
pub(super) fn add_to_plan(plan: &mut Plan) {
    let rng = &mut SeededRng::new(plan.seed, PURPOSE);
    let is_possible = |slug| find(slug).is_some_and(|(_, it)| it.nodes_min() <= plan.nodes);
    let drawn = KINDS.into_iter().filter(|(slug, ..)| is_possible(slug) && !rng.one_in(3));
    let drawn: Vec<_> = drawn.collect();
    let mut at_ms = 0;
    while !drawn.is_empty() {
        at_ms += rng.between(INTERVAL_MS.0, INTERVAL_MS.1);
        let (fault, lasts_ms, on) = drawn[rng.index(drawn.len())];
        let after_ms = rng.below(DELAY_MS);
        let within_ms = rng.between(WITHIN_MS.0, WITHIN_MS.1);
        let triggered = PlannedFault {
            fault: fault.to_owned(),
            at_ms,
            duration_ms: rng.between(lasts_ms.0, lasts_ms.1),
            pick: rng.next_u64(),
            trigger: Some(Trigger {
                on,
                entries: None,
                after_ms,
                within_ms,
                injects_on_timeout: true,
            }),
            ..PlannedFault::default()
        };
        if triggered.end_ms() > plan.time_ms {
            break;
        }
        plan.faults.push(triggered);
    }
    plan.faults.sort_by_key(|fault| fault.at_ms);
    (1..).zip(&mut plan.faults).for_each(|(id, fault)| fault.id = id);
    for (family, _) in plan.faults.iter().filter_map(|fault| find(&fault.fault)) {
        if !plan.families.iter().chain(&plan.extras).any(|name| name == family.name) {
            plan.extras.push(family.name.to_owned());
        }
    }
}
