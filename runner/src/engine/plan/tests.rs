//! Tests that schedules are complete for every seed and length, and stable for a given seed.

use std::collections::BTreeSet;

use whitewater_checker::run::strength::FamilyMinimum;
use whitewater_checker::store::run_folder::{PLAN, PlanOutline, write_json};

use super::*;
use crate::engine::nemesis::{Targeting, default_families, family_names};
use crate::engine::plan::timing::{Samples, Timing};

fn plan(seed: u64, nodes: u32, time_ms: u64) -> Plan {
    let families = default_families();
    Plan::new(PlanSettings { seed, ..settings(nodes, time_ms, families) }).unwrap()
}

#[test]
fn a_seed_gives_the_same_plan_on_every_machine() {
    let faults: Vec<String> = plan(1, 5, 18_000)
        .faults
        .iter()
        .map(|fault| format!("{} {} {}", fault.at_ms, fault.duration_ms, fault.fault))
        .collect();
    assert_eq!(
        faults, GOLDEN,
        "a seed must give the same schedule unless the generator is changed on purpose"
    );
}

const GOLDEN: [&str; 14] = [
    "123 700 kill-leader",
    "2073 700 kill-follower",
    "3323 700 partition-leader-with-clients",
    "5223 700 partition-isolate-follower",
    "6423 700 pause-leader",
    "8323 700 pause-follower",
    "9523 700 kill-majority",
    "11473 874 partition-halves",
    "11796 178 kill-healthy-follower",
    "11796 1303 kill-healthy",
    "13029 79 kill-follower",
    "14339 1231 partition-minority-with-clients",
    "16081 114 kill-follower",
    "16507 67 kill-leader",
];

#[test]
fn twenty_seconds_hit_and_spare_the_leader_with_every_family() {
    for seed in 0..200 {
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
    let (admin, timing) = (AdminSupport::default(), Timing::default());
    ClusterTraits { nodes, clients: 10, reports_leader: true, admin, timing }
}

/// The plan for a third-party server with every family, after its opening has measured this speed.
fn measured(seed: u64, nodes: u32, (election_ms, boot_ms): (u64, u64)) -> Plan {
    let extras = ["link", "membership", "transfer", "power", "disk", "clock", "custom"];
    let rejoin = whitewater_target::Rejoin::AddThenStartEmpty;
    let features = TargetFeatures {
        admin: AdminSupport {
            reports_progress: false,
            transfers_to_any: false,
            rejoin,
            replaces: true,
        },
        custom_faults: vec!["compact".into(), "defragment".into()],
        is_timing_estimated: true,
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
            let is_there = plan.faults.iter().any(|planned| {
                let (of, fault) = find(&planned.fault).unwrap();
                of.name == family && fault.victims.has_leader == Some(hits)
            });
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
            for (seed, more_ms) in (0..12).zip([0, 0, 0, 0, 0, 1, 7, 100, 450, 999, 2_000, 30_000])
            {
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
fn span(planned: &PlannedFault) -> std::ops::Range<u64> {
    planned.at_ms..planned.at_ms + planned.duration_ms
}

/// The total time for which `is_it` holds for the set of active faults.
fn holds_for_ms(plan: &Plan, is_it: impl Fn(&[&PlannedFault]) -> bool) -> u64 {
    let active_acts = |at_ms: u64| -> Vec<&PlannedFault> {
        plan.faults.iter().filter(|fault| span(fault).contains(&at_ms)).collect()
    };
    (0..plan.time_ms).step_by(10).filter(|at_ms| is_it(&active_acts(*at_ms))).count() as u64 * 10
}

#[test]
fn required_faults_do_not_overlap_and_the_others_end_within_the_phase() {
    for seed in 0..200 {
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

/// At most four faults are active at once, a majority can work most of the time, and a new fault
/// starts about every second.
#[test]
fn a_minute_is_dense_and_leaves_a_majority_most_of_the_time() {
    let keeps = |planned: &&PlannedFault| find(&planned.fault).unwrap().1.victims.keeps_quorum;
    let plans: Vec<Plan> = (0..50).map(|seed| plan(seed, 5, 60_000)).collect();
    let (mut faults, mut faulted_ms) = (0, 0);
    for plan in &plans {
        let seed = plan.seed;
        assert_eq!(holds_for_ms(plan, |active_acts| active_acts.len() > 4), 0, "seed {seed}");
        let broken_ms = holds_for_ms(plan, |active_acts| !active_acts.iter().all(keeps));
        assert!(broken_ms * 3 < plan.time_ms, "seed {seed}: {broken_ms} ms without a majority");
        faulted_ms += holds_for_ms(plan, |active_acts| !active_acts.is_empty());
        faults += plan.faults.len();
    }
    let plans = plans.len();
    assert!(faults / plans >= 45, "{} faults in a minute", faults / plans);
    assert!(faulted_ms / plans as u64 >= 30_000, "{} ms of a minute", faulted_ms / plans as u64);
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

#[test]
fn every_sequence_is_usable_with_its_families() {
    let sequences = |is_led, nodes, families: &[String]| {
        let cluster = ClusterTraits { reports_leader: is_led, ..known(nodes) };
        Schedule::new(1, cluster, &cluster.pools(families).unwrap()).sequences().concat().len()
    };
    let every = sequences::SEQUENCES.iter().map(|sequences| sequences.len()).sum::<usize>();
    let usual = default_families();
    let others = ["clock", "disk", "link", "membership", "transfer", "power"].map(str::to_owned);
    let all = [&usual[..], &others].concat();
    assert_eq!(sequences(true, 5, &all), every);
    assert_eq!(
        sequences(true, 3, &all),
        every - 2,
        "three nodes have no ring and no minority of two"
    );
    assert_eq!(sequences(false, 3, &usual), sequences(true, 5, &usual));
    assert_eq!(
        sequences(true, 2, &["kill".to_owned()]),
        0,
        "a two-node cluster cannot spare a node"
    );
    assert_eq!(sequences(true, 5, &["kill".to_owned()]), 6);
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
            let is_it = |it: &PlannedFault| {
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
fn a_slow_server_gets_every_family_and_several_leader_partitions_within_the_time() {
    for (seed, nodes) in (0..100).flat_map(|seed| [(seed, 3), (seed, 5)]) {
        let plan = measured(seed, nodes, (1_500, 500));
        assert_eq!((plan.validate(), &plan.provisional), (Ok(()), &None));
        assert!(plan.extras.len() >= 6, "seed {seed}: {:?}", plan.extras);
        let cuts_leader_off = |it: &&PlannedFault| {
            let (family, fault) = find(&it.fault).unwrap();
            let is_long = it.duration_ms > 1_500 || it.until_failover.is_some();
            family.name == "partition" && fault.victims.has_leader == Some(true) && is_long
        };
        assert!(plan.faults.iter().filter(cuts_leader_off).count() >= 3, "seed {seed}");
        let kills = plan.faults.iter().filter(|it| it.fault == "kill-follower").count();
        assert!(
            kills >= 8 && 2 * kills < plan.faults.len(),
            "seed {seed}: {kills} of {}",
            plan.faults.len()
        );
        assert!(plan.faults.iter().all(|it| it.end_ms() <= plan.time_ms));
    }
}

#[test]
fn no_fault_overlaps_a_membership_change_if_nodes_rejoin_empty() {
    for seed in 0..100 {
        let faults = measured(seed, 5, (300, 50)).faults;
        for change in faults.iter().filter(|it| it.fault.starts_with("membership")) {
            let overlaps =
                |it: &&PlannedFault| it.at_ms < change.end_ms() && change.at_ms < it.end_ms();
            assert_eq!(faults.iter().filter(overlaps).count(), 1, "seed {seed}: {change:?}");
        }
        let names: BTreeSet<_> = faults.iter().filter_map(|it| it.name.as_deref()).collect();
        assert_eq!(names, ["compact", "defragment"].into());
    }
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
fn a_minute_uses_most_of_the_catalogue() {
    let slugs: BTreeSet<String> =
        plan(1, 5, 60_000).faults.into_iter().map(|planned| planned.fault).collect();
    assert!(slugs.len() >= 12, "{slugs:?}");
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
    let kept = include_str!("../../../tests/plans/version_1.json");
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
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/crates/targets/builtin");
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
            |it: &PlannedFault| find(&it.fault).unwrap().1.victims.aim != Targeting::ByRole;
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
    let names = |fault: &PlannedFault| (fault.fault.clone(), fault.pick);
    let kept: Vec<_> = others.into_iter().map(names).collect();
    assert_eq!(kept, own.faults.iter().map(names).collect::<Vec<_>>());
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
fn some_runs_remove_a_member_for_half_of_the_time() {
    let faults_meanwhile = |nodes, seed| {
        let (extras, usual) =
            (vec!["membership".into()], settings(nodes, 60_000, default_families()));
        let faults = Plan::new(PlanSettings { seed, extras, ..usual }).unwrap().faults;
        let away = faults.iter().find(|it| it.duration_ms == 30_000)?;
        assert!(away.fault == "membership-remove-follower" && away.end_ms() < 60_000);
        Some(faults.iter().filter(|it| span(away).contains(&it.at_ms)).count())
    };
    let counts: Vec<usize> = (0..100).filter_map(|seed| faults_meanwhile(5, seed)).collect();
    assert!((15..=35).contains(&counts.len()) && counts.iter().all(|it| *it > 15), "{counts:?}");
    assert!(
        (0..100).all(|seed| faults_meanwhile(3, seed).is_none()),
        "the remaining two nodes cannot spare one"
    );
}
