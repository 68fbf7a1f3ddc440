//! Tests that schedules are complete for every seed and length, and stable for a given seed.

use std::collections::BTreeSet;

use serde_json::Value;
use whitewater_checker::run::strength::FamilyMinimum;
use whitewater_checker::store::run_folder::{PLAN, PlanOutline, write_json};
use whitewater_history::Newer;
use whitewater_target::internal::AdminFeatures;
use whitewater_target::{CustomFault, CustomFaultNodes};

use super::*;
use crate::nemesis::{Targeting, default_families, family_names};
use crate::timing::{Samples, Timing};

fn plan(seed: u64, nodes: u32, time_ms: u64) -> Plan {
    let families = default_families();
    Plan::new(PlanSettings { seed, ..settings(nodes, time_ms, families) }).unwrap()
}

#[test]
fn a_seed_gives_the_same_plan_on_every_machine() {
    let plan = plan(1, 5, 18_000);
    let program = crate::program::print(&plan.faults, &plan.program);
    assert_eq!(
        crc32fast::hash(program.as_bytes()),
        1127589350,
        "a seed must give the same schedule unless the generator is changed on purpose:\n{program}"
    );
}

#[test]
fn twenty_seconds_hit_and_spare_the_leader_with_every_family() {
    for seed in 0..60 {
        for nodes in [3, 5] {
            let plan = plan(seed, nodes, 20_000);
            for family in default_families() {
                for hits_leader in [true, false] {
                    let is_there = plan.faults.iter().any(|planned| {
                        let (of, fault) = find(&planned.fault).unwrap();
                        of.name == family && fault.victims.has_leader == Some(hits_leader)
                    });
                    assert!(is_there, "seed {seed}, {nodes} nodes: {family}, leader {hits_leader}");
                }
            }
            assert_eq!(plan.requirements.fault_kinds, ["kill", "partition", "pause"]);
            for minimum in plan.requirements.families.values() {
                assert!(minimum.leader_hit && minimum.leader_spared, "{:?}", plan.requirements);
            }
        }
    }
}

fn settings(nodes: u32, time_ms: u64, families: Vec<String>) -> PlanSettings {
    PlanSettings {
        seed: 1,
        nodes,
        time_ms,
        workload: WorkloadPlan::for_tests(),
        families,
        extras: Vec::new(),
        snapshot_entries: None,
        reports_leader: true,
        features: Default::default(),
        timing: Timing::default(),
    }
}

fn known(nodes: u32) -> ClusterTraits {
    let (admin, timing) = (FaultSupport::default(), Timing::default());
    ClusterTraits { nodes, clients: 10, reports_leader: true, admin, timing, is_lean: false }
}

/// The plan for a third-party server with every family, after its opening has measured this speed.
fn measured(seed: u64, nodes: u32, (election_ms, boot_ms): (u64, u64)) -> Plan {
    let extras = ["link", "membership", "transfer", "power", "disk", "io", "clock", "custom"];
    let rejoin = whitewater_target::Rejoin::AddThenStartEmpty;
    let mut at_leader = CustomFault::new("defragment");
    at_leader.nodes = CustomFaultNodes::Leader;
    let features = TargetFeatures {
        admin: FaultSupport {
            features: AdminFeatures { readdresses: true, ..Default::default() },
            has_failing_requests: false,
            transfers_to_any: false,
            transfers_to_chosen: true,
            rejoin,
            replaces: true,
            disturbs_joins: false,
            erases_always: false,
            first_start_crash: None,
        },
        custom_faults: vec![CustomFault::new("compact"), at_leader],
        is_timing_estimated: true,
        ..TargetFeatures::default()
    };
    let (extras, usual) =
        (extras.map(str::to_owned).to_vec(), settings(nodes, 60_000, default_families()));
    let plan = Plan::new(PlanSettings { seed, extras, features, ..usual }).unwrap();
    let samples = Samples { elections_ms: vec![election_ms], restarts_ms: vec![boot_ms] };
    let opening = plan.settled_faults().to_vec();
    let opening_ms = opening.last().unwrap().end_ms() + 3 * election_ms + 3 * boot_ms;
    plan.completed(&opening, opening_ms, Timing::default().measured(&samples))
}

/// Every set of up to three families, and the set of all. Larger sets combine in the same way.
fn all_sets() -> impl Iterator<Item = Vec<String>> {
    let mut names = family_names();
    // This family needs a target file.
    names.retain(|name| *name != CUSTOM.name);
    let all = (1u32 << names.len()) - 1;
    (0..=all).filter(move |set| set.count_ones() <= 3 || *set == all).map(move |set| {
        let chosen = names.iter().enumerate().filter(|(at, _)| set & (1 << at) != 0);
        chosen.map(|(_, family)| (*family).to_owned()).collect()
    })
}

/// The required family and role combinations that the plan lacks.
fn missing(plan: &Plan) -> Vec<String> {
    let mut missing = Vec::new();
    for (family, minimum) in &plan.requirements.families {
        for (hits, is_required) in [(true, minimum.leader_hit), (false, minimum.leader_spared)] {
            let is_there = plan
                .faults
                .iter()
                .filter_map(|it| find(&it.fault))
                .any(|(of, fault)| of.name == family && fault.victims.has_leader == Some(hits));
            if is_required && !is_there {
                missing.push(format!("{family}, leader hit {hits}"));
            }
        }
    }
    missing
}

#[test]
fn the_minimum_time_fits_all_required_faults_for_every_seed() {
    for families in all_sets() {
        // No fault needs more than five nodes.
        for nodes in [1, 2, 3, 4, 5, 15] {
            let Ok(least_ms) =
                known(nodes).pools(&families).map(|it| opening::least_ms(known(nodes), &it))
            else {
                let refused =
                    Plan::new(settings(nodes, 600_000, families.clone())).unwrap_err().to_string();
                assert!(refused.contains("needs more nodes"), "{refused}");
                continue;
            };
            for (seed, more_ms) in (0..).zip([0, 450, 9_000]) {
                let time_ms = (least_ms + more_ms).max(1_000);
                let seed = seed * 1_000 + u64::from(nodes);
                let settings = PlanSettings { seed, ..settings(nodes, time_ms, families.clone()) };
                let plan = Plan::new(settings).unwrap();
                assert_eq!(missing(&plan), [""; 0], "{families:?}, {nodes} nodes, seed {seed}");
                assert_eq!(plan.requirements.families.len(), families.len());
                let kinds = &plan.requirements.fault_kinds;
                assert!(families.iter().all(|family| kinds.contains(family)), "{kinds:?}");
            }
            if least_ms > 0 {
                let refused = Plan::new(settings(nodes, least_ms - 1, families.clone()));
                let message = refused.unwrap_err().to_string();
                assert!(message.contains("is too short for"), "{message}");
            }
        }
    }
}

#[test]
fn a_short_time_is_rejected_with_the_minimum() {
    for (nodes, time_ms) in [(5, 2_000), (4, 3_000), (5, 5_000)] {
        let families = default_families();
        let message = Plan::new(settings(nodes, time_ms, families)).unwrap_err().to_string();
        assert!(message.contains("use at least --time 7.1s"), "{message}");
    }
    let kill = vec!["kill".to_owned()];
    let message = Plan::new(settings(5, 1_000, kill.clone())).unwrap_err().to_string();
    assert!(message.contains("use at least --time 2.3s"), "{message}");
    // In a single-node cluster, no fault can spare the leader.
    let alone = Plan::new(settings(1, 2_000, kill)).unwrap().requirements;
    assert_eq!(alone.families["kill"], FamilyMinimum { leader_hit: true, leader_spared: false });
}

#[test]
fn a_plan_file_gets_the_requirements_of_its_families() {
    let mut short = plan(1, 5, 20_000);
    short.faults.truncate(1);
    short.requirements = PassCriteria::default();
    let completed = short.clone().with_family_requirements().unwrap();
    assert_eq!(completed.requirements.fault_kinds, ["kill", "partition", "pause"]);
    assert_eq!(completed.requirements.families.len(), 3);
    // Requirements in the file take precedence.
    let hits = FamilyMinimum { leader_hit: true, leader_spared: false };
    short.requirements.families.insert("kill".into(), hits);
    let completed = short.clone().with_family_requirements().unwrap();
    assert_eq!(completed.requirements.families["kill"], hits);
    assert!(completed.requirements.families["pause"].leader_spared);
    // A fault must belong to a listed family.
    let quiet = Plan { families: Vec::new(), ..short };
    assert!(quiet.validate().unwrap_err().to_string().contains("add that to `families`"));
}

#[test]
fn a_workload_too_small_for_what_is_required_is_refused_with_the_numbers() {
    let families = vec!["kill".to_owned()];
    let with = |rate, clients, name: &str, time_ms| {
        let workload =
            WorkloadPlan { rate, clients, name: name.into(), ..WorkloadPlan::for_tests() };
        Plan::new(PlanSettings { workload, ..settings(3, time_ms, families.clone()) })
    };
    let message = with(5, 10, "register", 20_000).unwrap_err().to_string();
    let expected = "the workload is too small: --rate 5 with 10 clients on 20 keys attempts 5 cas \
         operations in the 10 s after the faults, and about 1 can be expected to succeed, but a \
         pass needs 20; use at least --rate 56";
    assert_eq!(message, expected);
    assert!(with(55, 10, "register", 20_000).is_err() && with(56, 10, "register", 20_000).is_ok());
    // Five of ten clients only read, but a single client does everything.
    assert!(with(20, 1, "register", 20_000).is_ok());
    assert!(with(20, 10, "append", 20_000).is_ok());
    assert!(
        with(40, 10, "register", 3_000)
            .unwrap_err()
            .to_string()
            .contains("in the 3 s during the faults")
    );
    assert!(with(0, 1, "register", 3_000).is_ok());
    // On a single key, every CAS competes with all other writers, so a higher rate does not help.
    let one_key = |keys| {
        let workload = WorkloadPlan { rate: 1_000, clients: 10, keys, ..WorkloadPlan::for_tests() };
        Plan::new(PlanSettings { workload, ..settings(3, 20_000, families.clone()) })
    };
    let message = one_key(1).unwrap_err().to_string();
    assert!(message.ends_with("a pass needs 200; use at least --keys 2"), "{message}");
    assert!(one_key(2).is_ok());
    // A single client works sequentially.
    let message = with(2_000, 1, "register", 3_000).unwrap_err().to_string();
    assert!(message.contains("at least --clients 5"), "{message}");
}

/// The planned interval in which a fault is active, in milliseconds.
fn span(planned: &Statement) -> std::ops::Range<u64> {
    planned.at_ms..planned.at_ms + planned.duration_ms
}

#[test]
fn required_faults_do_not_overlap_and_the_others_end_within_the_phase() {
    for seed in 0..60 {
        for time_ms in [7_250, 8_000, 20_000, 60_000] {
            let plan = plan(seed, 5, time_ms);
            let (opening, rest) = plan.faults.split_at(7);
            for pair in opening.windows(2) {
                assert!(span(&pair[0]).end + 500 <= pair[1].at_ms, "seed {seed}");
            }
            assert!(rest.iter().all(|fault| span(fault).end <= time_ms));
            assert!(plan.faults.is_sorted_by_key(|fault| fault.at_ms), "seed {seed}");
        }
    }
}

#[test]
fn a_minute_is_dense_and_leaves_no_time_unused() {
    for seed in 0..50 {
        let plan = plan(seed, 5, 60_000);
        assert!(plan.faults.len() >= 60, "seed {seed}: {} faults", plan.faults.len());
        assert!(plan.faults.last().unwrap().end_ms() > 58_000, "seed {seed}");
    }
}

/// A default run injects extra families, but its pass criteria stay the same.
#[test]
fn extras_change_neither_the_requirements_nor_the_minimum_time() {
    let extras = ["link", "membership", "transfer"].map(str::to_owned).to_vec();
    for (time_ms, seed) in [7_100, 10_000, 120_000].into_iter().flat_map(|it| [(it, 1), (it, 2)]) {
        let settings = PlanSettings { seed, ..settings(5, time_ms, default_families()) };
        let with = Plan::new(PlanSettings { extras: extras.clone(), ..settings.clone() }).unwrap();
        let without = Plan::new(settings).unwrap();
        assert_eq!(with.requirements, without.requirements);
        assert_eq!(with.faults[..6], without.faults[..6]);
        if time_ms == 120_000 {
            assert_eq!(with.extras, extras);
        }
        let needed = with.clone().with_attainable_requirements().requirements.fault_kinds.clone();
        assert_eq!(needed, ["kill", "partition", "pause"]);
        assert_eq!(with.clone().without_extras(|_| true).extras, [""; 0]);
        assert_eq!(with.without_extras(|_| true).validate(), Ok(()));
    }
}

/// The faults of each sequence.
fn sequences_of(plan: &Plan) -> Vec<Vec<&Statement>> {
    let own =
        |step: &Step| plan.faults.iter().filter(|it| step.ids().any(|id| id == it.id)).collect();
    plan.program.iter().filter(|it| it.as_sequence().is_some()).map(own).collect()
}

#[test]
fn every_family_appears_however_slow_the_server_is() {
    for (seed, election_ms) in (0..20).flat_map(|seed| [300, 3_000, 30_000].map(|it| (seed, it))) {
        let plan = measured(seed, 3, (election_ms, 500));
        let is_certain = |it: &&Statement| !it.optional || it.at_ms < 50_000;
        let certain = plan.faults.iter().filter(|it| !it.is_wait()).filter(is_certain);
        let families: BTreeSet<_> = certain.map(|it| find(&it.fault).unwrap().0.name).collect();
        assert_eq!(families.len(), 11, "seed {seed}, {election_ms} ms: {families:?}");
    }
}

#[test]
fn requested_families_share_the_time() {
    for (seed, family) in
        (0..20).flat_map(|seed| [(seed, "membership"), (seed, "transfer"), (seed, "clock")])
    {
        let plan = Plan::new(PlanSettings {
            seed,
            ..settings(5, 60_000, vec!["kill".into(), family.into()])
        })
        .unwrap();
        let sequences = sequences_of(&plan);
        for family in ["kill", family] {
            let ends_ms = sequences[1..].iter().map(|it| it[0].at_ms).chain([plan.time_ms]);
            let own = sequences
                .iter()
                .zip(ends_ms)
                .filter(|it| it.0.iter().any(|it| it.fault.starts_with(family)));
            let own_ms: u64 = own.map(|(faults, end_ms)| end_ms - faults[0].at_ms).sum();
            assert!(own_ms >= 15_000, "seed {seed}: {own_ms} ms of {family}");
        }
    }
}

#[test]
fn a_sequence_that_never_completes_gives_way_to_others() {
    let count = |tries: u64| {
        let covered = FaultCoverage {
            sequences: [("split-brain".to_owned(), 1)].into(),
            aimed: [("blackout".to_owned(), tries)].into(),
            ..Default::default()
        };
        let blocks = (0..60).flat_map(|seed| lean(seed, 3, &covered).blocks());
        blocks.filter(|it| it.name() == Some("blackout")).count()
    };
    let (untried, tried) = (count(0), count(2));
    assert!(untried > 3 * tried, "{untried} and {tried}");
}

#[test]
fn runs_that_know_their_coverage_soon_have_every_sequence() {
    let extras = ["link", "membership", "transfer", "power", "disk", "clock"].map(str::to_owned);
    let mut features = TargetFeatures::default();
    features.admin.has_failing_requests = false;
    for seed in 0..25 {
        let usual = settings(5, 60_000, default_families());
        let plan = Plan::new(PlanSettings {
            seed,
            extras: extras.to_vec(),
            features: features.clone(),
            ..usual
        })
        .unwrap();
        features.covered = plan.covered.clone();
        for name in plan.blocks().iter().filter_map(|it| it.name()) {
            features.covered.sequences.entry(name.into()).and_modify(|it| *it += 1);
        }
    }
    let counts = features.covered.sequences;
    assert!(counts.values().all(|count| *count > 0), "{counts:?}");
    assert!(counts.contains_key("transfer-to-paused") && counts.contains_key("two-changes"));
}

#[test]
fn every_run_opens_with_a_leader_fault_and_requires_three_failovers_and_a_majority_kill() {
    for (seed, nodes) in (0..50).flat_map(|seed| [(seed, 3), (seed, 5)]) {
        let plan = plan(seed, nodes, 8_000);
        assert!(plan.faults[0].until_failover.is_some() && plan.faults[0].at_ms <= 400);
        let required = plan.requirements.faults.iter().map(|it| (it.fault.as_str(), it.failover));
        let failovers = ["kill-leader", "pause-leader", "partition-leader-with-clients"];
        assert!(
            required
                .clone()
                .eq(failovers.map(|it| (it, true)).into_iter().chain([("kill-majority", false)]))
        );
        for (slug, failover) in required {
            let is_it = |it: &Statement| {
                it.fault == slug && !it.optional && it.until_failover.is_some() == failover
            };
            assert!(plan.faults.iter().any(is_it), "seed {seed}: {slug}");
        }
    }
}

#[test]
fn a_fault_is_required_only_if_the_cluster_and_the_families_allow_it() {
    let required = |nodes, clients, families: &str, reports_leader| {
        let workload = WorkloadPlan { clients, rate: 0, ..WorkloadPlan::for_tests() };
        let usual = settings(nodes, 20_000, families.split(',').map(str::to_owned).collect());
        let plan = Plan::new(PlanSettings { workload, reports_leader, ..usual }).unwrap();
        plan.requirements.faults.into_iter().map(|it| it.fault).collect::<Vec<_>>().join(",")
    };
    assert_eq!(required(3, 10, "pause,link", true), "pause-leader");
    assert_eq!(required(3, 2, "partition", true), "partition-isolate-leader");
    assert_eq!(required(3, 10, "kill,pause", false), "kill-random-majority");
    assert_eq!(required(2, 10, "kill,pause", true), "");
}

#[test]
fn a_slow_server_gets_every_family_within_the_time() {
    for (seed, nodes) in (0..100).flat_map(|seed| [(seed, 3), (seed, 5)]) {
        let plan = measured(seed, nodes, (1_500, 500));
        assert_eq!((plan.validate(), &plan.provisional), (Ok(()), &None));
        assert!(plan.extras.len() >= 6, "seed {seed}: {:?}", plan.extras);
        assert!(plan.faults.iter().all(|it| it.end_ms() <= plan.time_ms), "seed {seed}");
    }
}

/// `open` are the started faults that have not been stopped.
fn assert_joins_are_undisturbed<'a>(
    step: &Step,
    block: &'a crate::nemesis::Block,
    open: &mut Vec<&'a Statement>,
) {
    // A node with a new address keeps its data, so it does not join.
    let is_change =
        |it: &&Statement| it.fault.starts_with("membership") && it.fault != slugs::READDRESS;
    let outer = open.len();
    step.children().iter().for_each(|it| assert_joins_are_undisturbed(it, block, open));
    let own = block.faults.iter().find(|it| Some(it.id) == step.statement().or(step.stopped()));
    let healed = match step {
        Step::Sequence { .. } => open.split_off(outer),
        Step::Do(_) if own.is_some_and(|it| it.is_started) => return open.extend(own),
        _ => Vec::from_iter(own),
    };
    open.retain(|it| !healed.contains(it));
    if healed.iter().any(is_change) {
        // These end at once, while a restart would still be in progress.
        let is_quick = |it: &&Statement| {
            ["membership", "partition", "link", "disk-slow"]
                .iter()
                .any(|name| it.fault.starts_with(name))
        };
        assert!(open.iter().all(is_change) && healed.iter().all(is_quick), "{block:?}");
    }
}

#[test]
fn no_fault_overlaps_the_return_of_a_node_that_rejoins_empty() {
    for seed in 0..100 {
        let plan = measured(seed, 5, (300, 50));
        let faults = &plan.faults;
        for block in plan.blocks().iter().filter(|it| it.faults.len() > 1) {
            assert_joins_are_undisturbed(&block.step, block, &mut Vec::new());
        }
        let names: BTreeSet<_> = faults.iter().filter_map(|it| it.name.as_deref()).collect();
        assert_eq!(names, ["compact", "defragment"].into());
    }
}

#[test]
fn a_custom_fault_for_the_leader_is_not_planned_for_other_nodes() {
    let plans = Vec::from_iter((1..=12).map(|seed| measured(seed, 5, (300, 100))));
    let named = |name| {
        plans.iter().flat_map(|it| &it.faults).filter(move |it| it.name.as_deref() == Some(name))
    };
    assert!(named("compact").any(|it| !it.roles.is_empty()));
    assert!(named("defragment").all(|it| it.fault == "custom-by-role" && it.roles.is_empty()));
}

#[test]
fn a_leader_change_is_required_only_if_it_is_possible() {
    let replaced = |nodes, families: &str, is_led| {
        let families = families.split(',').map(str::to_owned).collect();
        let settings = PlanSettings { reports_leader: is_led, ..settings(nodes, 20_000, families) };
        Plan::new(settings).unwrap().requirements.leader_replaced
    };
    assert!(replaced(3, "kill", true) && replaced(3, "link,partition", true));
    assert!(!replaced(2, "kill", true), "a two-node cluster cannot spare a node");
    assert!(!replaced(5, "link,transfer", true), "slow links need not depose a leader");
    assert!(!replaced(5, "kill", false), "the leader is not reported");
}

#[test]
fn every_minute_has_a_dozen_faults_and_the_seeds_together_have_all_of_their_families() {
    let mut all = BTreeSet::new();
    for seed in 1..=60 {
        let slugs =
            BTreeSet::from_iter(plan(seed, 5, 60_000).faults.into_iter().map(|it| it.fault));
        assert!(slugs.len() >= 12, "seed {seed}: {slugs:?}");
        all.extend(slugs);
    }
    let faults =
        default_families().into_iter().flat_map(|it| crate::nemesis::family(&it).unwrap().faults);
    let unused = faults.filter(|it| it.victims.aim == Targeting::ByRole && !all.contains(it.slug));
    assert_eq!(Vec::from_iter(unused.map(|it| it.slug)), [""; 0]);
}

#[test]
fn a_plan_survives_its_file() {
    let plan = plan(7, 5, 20_000);
    let text = serde_json::to_string(&plan).unwrap();
    assert_eq!(serde_json::from_str::<Plan>(&text).unwrap(), plan);
}

/// If the runner was killed, the report takes its settings from the plan alone.
#[test]
fn a_plans_settings_are_read_without_the_rest_of_it() {
    let plan = Plan { snapshot_entries: Some(100), ..plan(7, 5, 20_000) };
    let folder = tempfile::tempdir().unwrap();
    write_json(&folder.path().join(PLAN), &plan).unwrap();
    let read = PlanOutline::read(folder.path()).unwrap().unwrap();
    assert_eq!((read.seed, read.nodes, read.time_ms), (plan.seed, plan.nodes, plan.time_ms));
    assert_eq!((read.families, read.snapshot_entries), (plan.families, plan.snapshot_entries));
    let (read, written) = (read.workload, plan.workload);
    assert_eq!(
        (read.name, read.clients, read.keys, read.rate),
        (written.name, written.clients, written.keys, written.rate)
    );
}

/// Uses a plan.json of the first versioned format, with and without its version field.
#[test]
fn older_plans_can_be_executed_and_newer_ones_are_rejected() {
    let kept = include_str!("../../../../tests/plans/version_1.json");
    let before = kept.replace("\"schema_version\": 1,", "");
    assert_ne!(before, kept);
    for text in [kept, &before] {
        let plan = Plan::from_json(text.as_bytes()).unwrap();
        plan.validate().unwrap();
        assert_eq!((plan.schema_version, plan.faults.is_empty()), (SCHEMA_VERSION, false));
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join(PLAN), text).unwrap();
        let outline = PlanOutline::read(folder.path()).unwrap().unwrap();
        assert_eq!((outline.seed, outline.families), (plan.seed, plan.families));
        assert_eq!(outline.requirements.unwrap().fault_kinds, plan.requirements.fault_kinds);
    }
    let next = SCHEMA_VERSION + 1;
    let newer = kept.replace("\"schema_version\": 1", &format!("\"schema_version\": {next}"));
    let message = Newer::in_json(SCHEMA_VERSION, newer.as_bytes()).unwrap().to_string();
    assert!(message.contains(&format!("schema_version {next}")), "{message}");
    assert_eq!(Plan::from_json(newer.as_bytes()).unwrap_err().to_string(), message);
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join(PLAN), newer).unwrap();
    let error = PlanOutline::read(folder.path()).unwrap_err().to_string();
    assert!(error.ends_with(&message) && error.contains(PLAN), "{error}");
}

/// Notepad writes a byte order mark.
#[test]
fn a_plan_may_begin_with_a_byte_order_mark() {
    let plan = plan(7, 5, 20_000);
    let text = format!("\u{feff}{}", serde_json::to_string(&plan).unwrap());
    assert_eq!(Plan::from_json(text.as_bytes()).unwrap(), plan);
}

#[test]
fn out_of_range_numbers_are_rejected_by_name() {
    let trigger = r#"{"on":"append","after_ms":5,"within_ms":6}"#;
    let text = serde_json::to_string(&plan(7, 5, 20_000)).unwrap();
    let text = text.replacen("\"pick\"", &format!("\"trigger\":{trigger},\"pick\""), 1);
    assert!(Plan::from_json(text.as_bytes()).is_ok(), "{text}");
    let names = [
        ("time_ms", "time_ms"),
        ("operation_deadline_ms", "workload.operation_deadline_ms"),
        ("rate", "workload.rate"),
        ("unknown_per_key", "workload.unknown_per_key"),
        ("id", "faults[0].id"),
        ("at_ms", "faults[0].at_ms"),
        ("duration_ms", "faults[0].duration_ms"),
        ("within_ms", "faults[0].trigger.within_ms"),
        ("after_ms", "faults[0].trigger.after_ms"),
        ("before", "requirements.operations_ok_min.cas.before"),
    ];
    for (field, name) in names {
        for number in ["18446744073709551615", "1e300", "-1", "0.5"] {
            let (before, after) = text.split_once(&format!("\"{field}\":")).unwrap();
            let rest = after.trim_start_matches(|letter: char| letter.is_ascii_digit());
            let text = format!("{before}\"{field}\":{number}{rest}");
            let message = Plan::from_json(text.as_bytes()).unwrap_err().to_string();
            assert!(message.starts_with(&format!("{name} is ")), "{message}");
        }
    }
}

#[test]
fn invalid_plans_are_rejected_with_the_field() {
    let mut unknown = plan(1, 5, 20_000);
    unknown.faults[1].fault = "kil-leader".into();
    assert!(unknown.validate().unwrap_err().to_string().contains("faults[1].fault `kil-leader`"));
    let mut small = plan(1, 5, 60_000);
    small.nodes = 1;
    assert!(small.validate().unwrap_err().to_string().contains("the plan has 1"));
    let mut none = plan(1, 5, 20_000);
    none.nodes = 0;
    assert!(none.validate().unwrap_err().to_string().contains("nodes is 0"));
}

#[test]
fn one_node_cannot_be_partitioned() {
    let settings = settings(1, 9_000, vec!["partition".to_owned()]);
    assert!(Plan::new(settings).unwrap_err().to_string().contains("needs more nodes"));
}

/// These plans target known bugs in specific releases.
#[test]
fn the_built_in_target_plans_are_valid_and_need_no_leader() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../targets/builtin");
    let mut found = 0;
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if !path.to_string_lossy().ends_with(".plan.json") {
            continue;
        }
        found += 1;
        let plan = Plan::from_json(&std::fs::read(&path).unwrap()).unwrap();
        plan.validate().unwrap();
        let is_unaimed =
            |it: &Statement| find(&it.fault).unwrap().1.victims.aim != Targeting::ByRole;
        assert!(plan.faults.iter().all(is_unaimed), "{}", path.display());
        assert!(plan.workload.reads_at_every_node && !plan.requirements.fault_kinds.is_empty());
    }
    assert_eq!(found, 2);
}

#[test]
fn sizes_use_singular_and_plural() {
    let size = Size { faults: 12, nodes: 5, clients: 10, keys: 1, time_ms: 20_000 };
    assert_eq!(size.to_string(), "12 faults, 5 nodes, 10 clients, 1 key, 20 s");
    let small = Size { faults: 1, time_ms: 2_310, ..size };
    assert_eq!(small.to_string(), "1 fault, 5 nodes, 10 clients, 1 key, 2.4 s");
}

#[test]
fn a_rolling_plan_swaps_every_node_between_its_own_faults() {
    let own = plan(1, 5, 12_000);
    let rolled = own.clone().rolling(2).with_quiet_start(5_000);
    let (swaps, others): (Vec<_>, Vec<_>) =
        rolled.faults.iter().partition(|fault| fault.fault == SWAP_NEXT);
    assert_eq!(swaps.len(), 10);
    let names = |fault: &Statement| (fault.fault.clone(), fault.pick);
    let kept: Vec<_> = others.into_iter().map(names).collect();
    assert_eq!(
        kept,
        own.faults.iter().filter(|it| it.duration_ms > 0).map(names).collect::<Vec<_>>()
    );
    assert!(rolled.faults[0].at_ms >= 5_000);
    for pair in rolled.faults.windows(2) {
        assert!(pair[0].at_ms + pair[0].duration_ms < pair[1].at_ms, "{pair:?}");
    }
    let last = rolled.faults.last().unwrap();
    assert!(last.at_ms + last.duration_ms < rolled.time_ms);
    assert!(rolled.requirements.fault_kinds.iter().any(|kind| kind == "swap"));
    let there = own.rolling(1).faults;
    assert_eq!(there.iter().filter(|it| it.fault == SWAP_NEXT).count(), 5);
}

#[test]
fn seeds_differ_and_together_use_every_effect() {
    let combinations = |seeds: std::ops::Range<u64>| -> BTreeSet<_> {
        let faults = seeds.flat_map(|seed| measured(seed, 5, (300, 50)).faults);
        faults
            .map(|it| (it.fault.clone(), format!("{:?}", (&it.roles, it.trigger.map(|it| it.on)))))
            .collect()
    };
    let eight = combinations(0..8).len();
    assert!((0..8).all(|seed| 3 * combinations(seed..seed + 1).len() < 2 * eight), "{eight}");
    let all = combinations(0..30);
    let unused = effects::EFFECTS.iter().filter(|effect| all.iter().all(|it| it.0 != effect.slug));
    assert_eq!(
        Vec::from_iter(unused.map(|it| it.word)),
        ["lose", "corrupt", "erase", "swap"],
        "the run lacks only these families"
    );
}

#[test]
fn most_seeds_have_time_for_the_core_of_the_library_and_the_others_go_elsewhere() {
    let core: Vec<_> = crate::program::library::CORE
        .lines()
        .filter_map(|line| line.strip_prefix("sequence ")?.split(' ').next())
        .collect();
    let percent_of_core = |seed| {
        let blocks = measured(seed, 3, (300, 50)).blocks();
        let names: BTreeSet<_> = blocks.iter().filter_map(|it| it.name()).collect();
        100 * core.iter().filter(|it| names.contains(*it)).count() / core.len()
    };
    let mut all = Vec::from_iter((1..=160).map(percent_of_core));
    all.sort_unstable();
    assert!(all[80] >= 60 && all[20] < 50, "{all:?}");
    // What a user gets from that: a short campaign tries every sequence of the core, whichever seed it begins with.
    for first in [1, 1_000, 1_000_000] {
        let blocks = Vec::from_iter(
            (first..first + 12).flat_map(|it| measured(it, 3 + it as u32 % 3, (300, 50)).blocks()),
        );
        let unused = core.iter().filter(|name| blocks.iter().all(|it| it.name() != Some(name)));
        let unclaimed = ["erased-follower-decides"];
        assert_eq!(Vec::from_iter(unused.copied()), unclaimed, "from seed {first}");
    }
}

#[test]
fn a_generated_schedule_can_be_printed_and_read_again() {
    for (seed, nodes) in (0..40).zip([3, 4, 5, 6].into_iter().cycle()) {
        let plan = measured(seed, nodes, (300, 50));
        let (text, custom) = (
            crate::program::print(&plan.faults, &plan.program),
            ["compact".into(), "defragment".into()],
        );
        let mut cluster = ClusterTraits {
            timing: Timing { election_ms: 300, ..Timing::default() },
            ..known(nodes)
        };
        cluster.admin.features.readdresses = true;
        let read = plan
            .clone()
            .with_program(&text, cluster, &custom, |_| None)
            .unwrap_or_else(|it| panic!("{}", it.describe("", &text)));
        assert_eq!((read.validate(), read.faults.len()), (Ok(()), plan.faults.len()));
        for (again, first) in
            crate::program::print(&read.faults, &read.program).lines().zip(text.lines())
        {
            assert_eq!(again, first, "seed {seed}");
        }
    }
}

#[test]
fn a_plan_that_measures_speed_has_a_steady_load() {
    let changes_load = |plan: &Plan| plan.faults.iter().any(|it| it.load.is_some());
    let usual = plan(1, 5, 60_000);
    assert!(changes_load(&usual) && !changes_load(&usual.with_quiet_start(5_000)));
}

#[test]
fn a_long_deadline_raises_the_bound_but_not_the_limit_for_a_pass() {
    let bounds = |deadline_ms| {
        let mut plan = plan(1, 3, 18_000);
        plan.workload.operation_deadline_ms = deadline_ms;
        let stated = Timing::default().liveness_bounds(Some(std::time::Duration::from_secs(6)));
        let bounds = plan.with_bounds(Some(stated)).bounds.unwrap();
        (bounds.service_expected_ms, bounds.service_within_ms.unwrap())
    };
    assert_eq!(
        [1_000, 2_000, 10_000].map(bounds),
        [(None, 6_000), (None, 6_000), (Some(6_000), 30_000)]
    );
}

#[test]
fn a_cluster_of_an_even_size_is_split_in_half() {
    for (seed, nodes) in (1..=8).zip([4, 6].into_iter().cycle()) {
        let is_split = |it: &Statement| {
            it.fault == "partition-isolate-random"
                && 2 * crate::nemesis::Role::count(&it.roles, nodes) == nodes as usize
        };
        assert!(plan(seed, nodes, 30_000).faults.iter().any(is_split), "seed {seed}");
    }
}

/// Loads a plan whose faults are pauses with these further fields.
fn loaded(fields: &[&str], program: &str) -> Result<Plan, String> {
    let mut json = serde_json::to_value(plan(1, 5, 20_000)).unwrap();
    let parsed = |text: String| serde_json::from_str::<Value>(&text.replace('\'', "\"")).unwrap();
    let fault = |(fields, id)| {
        parsed(format!(
            "{{'id':{id},'fault':'pause-random','at_ms':0,'duration_ms':0,'pick':0,{fields}}}"
        ))
    };
    (json["faults"], json["program"]) =
        (fields.iter().zip(1..).map(fault).collect(), parsed(program.into()));
    let plan = Plan::from_json(json.to_string().as_bytes()).map_err(|it| it.to_string())?;
    plan.validate().map(|()| plan).map_err(|it| it.to_string())
}

#[test]
fn the_stages_of_format_2_become_a_tree() {
    let faults = [
        "'stage':{'sequence':7,'number':0,'until':4,'wait_ms':5,'roles':['chosen'],'load':'heavy'}",
        "'nodes':[2],'stage':{'sequence':7,'name':'it','number':4,'until':9,'roles':['all']}",
        "'nodes':[1]",
        "'stage':{'sequence':2,'number':0,'after_ms':3,'wait_ms':6}",
    ];
    let plan = loaded(&faults, "[]").unwrap();
    let expected = "\
sequence at 0ms {
  pause after 3ms then 6ms
}
sequence it at 0ms {
  load heavy
  start f1: pause chosen rest 5ms
  start pause n2 replacing f1
}
at 0ms meanwhile pause n1
";
    assert_eq!(crate::program::print(&plan.faults, &plan.program).replace(" pick 0", ""), expected);
}

#[test]
fn faults_with_only_a_time_become_sequences_that_keep_their_overlaps_and_their_deadline() {
    let mut json = serde_json::to_value(plan(1, 5, 20_000)).unwrap();
    let fault = |(at_ms, duration_ms, optional): (u64, u64, bool)| {
        serde_json::json!({"id": 1, "fault": "pause-random", "pick": 0,
            "at_ms": at_ms, "duration_ms": duration_ms, "optional": optional})
    };
    let faults = [(100, 900, false), (200, 100, false), (500, 100, false), (1_400, 100, true)];
    (json["faults"], json["schema_version"]) = (faults.map(fault).into_iter().collect(), 3.into());
    let plan = Plan::from_json(json.to_string().as_bytes()).unwrap();
    let expected = "\
sequence at 100ms (at-once) {
  parallel {
    pause for 900ms
    repeat 1 {
      pause after 100ms for 100ms
      pause after 200ms for 100ms
    }
  }
}
sequence at 1.3s before 1.5s (at-once) {
  pause after 100ms for 100ms optional
}
";
    assert_eq!(crate::program::print(&plan.faults, &plan.program).replace(" pick 0", ""), expected);
    assert_eq!(Plan::from_json(&serde_json::to_vec(&plan).unwrap()).unwrap(), plan);
}

#[test]
fn a_program_that_would_hang_or_drop_a_fault_is_refused() {
    let started = "'in_program':true,'is_started':true";
    for (fields, program, message) in [
        ("'stage':{'sequence':1,'number':1,'until':1}", "[]", "faults[0].stage.until"),
        ("'stage':{'sequence':1}", "[]", "faults[0].stage: missing field"),
        (started, "[]", "no `do` step"),
        (started, "[{'do':1},{'do':1}]", "two `do` steps"),
        (started, "[{'series':[{'stop':1},{'do':1}]}]", "before its `do`"),
        (started, "[{'meanwhile':[{'series':[{'do':1}]}]}]", "inside `meanwhile`"),
    ] {
        let error = loaded(&[fields], program).unwrap_err();
        assert!(error.contains(message), "{error}");
    }
}

fn lean(seed: u64, nodes: u32, covered: &FaultCoverage) -> Plan {
    let extras = ["link", "membership", "transfer", "power", "disk"].map(str::to_owned).to_vec();
    let features = TargetFeatures { is_lean: true, covered: covered.clone(), ..Default::default() };
    Plan::new(PlanSettings {
        seed,
        extras,
        features,
        ..settings(nodes, 120_000, default_families())
    })
    .unwrap()
}

#[test]
fn a_lean_run_requires_one_failover_and_one_fault_of_each_family() {
    let plan = lean(1, 3, &FaultCoverage::default()).with_family_requirements().unwrap();
    assert!(
        plan.requirements
            .faults
            .iter()
            .map(|it| (&*it.fault, it.failover))
            .eq([("kill-leader", true)])
    );
    assert!(plan.requirements.families.values().all(|it| !it.leader_spared));
    for family in default_families() {
        assert!(
            plan.faults.iter().any(|it| !it.optional && it.fault.starts_with(&family)),
            "{family}"
        );
    }
}

#[test]
fn lean_runs_flood_only_a_server_that_has_needed_that_for_a_snapshot() {
    let floods = |(snapshots, cheap_snapshots)| {
        let cells = (0..snapshots).map(|_| ("snapshot, none, kill, node".into(), 1)).collect();
        let covered = FaultCoverage { cells, cheap_snapshots, ..Default::default() };
        let is_flood = |it: &&Statement| it.load == Some(crate::workload::Load::Flood);
        (1..=8).map(|seed| lean(seed, 3, &covered).faults.iter().filter(is_flood).count()).sum()
    };
    let counts: [usize; 3] = [(0, 0), (1, 0), (1, 1)].map(floods);
    assert_eq!(counts, [0, 4, 0]);
}

/// The faults that 16 seeds have after their openings, with a liveness bound of 8 s.
fn after_openings() -> Vec<Vec<Statement>> {
    let of_seed = |seed| {
        let features = TargetFeatures { is_timing_estimated: true, ..TargetFeatures::default() };
        let (extras, usual) =
            (vec!["power".into(), "disk".into()], settings(3, 60_000, default_families()));
        let mut plan = Plan::new(PlanSettings { seed, extras, features, ..usual }).unwrap();
        plan.bounds =
            Some(LivenessBounds { service_within_ms: Some(8_000), ..LivenessBounds::default() });
        let opening = plan.settled_faults().to_vec();
        let plan = plan.completed(&opening, opening.last().unwrap().end_ms(), Timing::default());
        plan.faults[opening.len()..].to_vec()
    };
    (1..=16).map(of_seed).collect()
}

#[test]
fn one_seed_in_sixteen_kills_no_node_after_its_first_faults() {
    let kills = |it: &Statement| find(&it.fault).is_some_and(|it| it.0.scope == Scope::ProcessDown);
    let is_gentle = |it: &&Vec<Statement>| it.len() > 10 && !it[2..].iter().any(kills);
    assert_eq!(after_openings().iter().filter(is_gentle).count(), 1);
}

#[test]
fn some_seeds_let_a_disk_hang_for_longer_than_the_liveness_bound() {
    let hangs = |it: &Statement| {
        it.fault == "disk-hang" && it.until_failover.is_some_and(|it| it.within_ms > 8_000)
    };
    assert!((4..=6).contains(&after_openings().iter().filter(|it| it.iter().any(hangs)).count()));
}
