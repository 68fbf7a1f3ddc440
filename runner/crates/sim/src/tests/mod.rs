//! End-to-end tests of the simulator: runs are deterministic, the correct server passes, and mutants
//! are caught.

mod inserted_bugs;
mod partial_events;
mod programs;
mod small_plans;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use rayon::prelude::*;
use serde_json::json;
use whitewater_checker::Verdict;
use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::internal::coordination::Entry;
use whitewater_checker::recording::fault::{FaultRecord, FaultStatus};
use whitewater_checker::recording::observation::ProcessChange;
use whitewater_checker::run::ranking;
use whitewater_history::event::{Event as HistoryEvent, EventType};
use whitewater_raft::event::{Event, Record};
use whitewater_schedule::nemesis::{Fault, Targeting};
use whitewater_schedule::plan::WorkloadPlan;
use whitewater_server::Mutant;
use whitewater_server::journal::{Divergence, UnderRules, replay_bytes};
use whitewater_server::mutants::{CATALOGUE, MutantSpec, TransactionMutant};

use super::*;

#[test]
fn the_same_seed_is_the_same_run() {
    let plan = Batch::for_tests(None, "register", 8_000).plan(7).unwrap();
    let (one, other) = (simulate(&plan, None), simulate(&plan, None));
    assert_eq!(one.hash(), other.hash(), "whitewater sim --nodes 5 --seeds 7..7 --time 8s");
    assert_eq!(one.recording.trace, other.recording.trace);
    assert_eq!(one.recording.history, other.recording.history);
    assert_eq!((one.events, one.simulated_ns), (other.events, other.simulated_ns));
    let different = Batch::for_tests(None, "register", 8_000).plan(8).unwrap();
    assert_ne!(simulate(&different, None).hash(), one.hash());
}

#[test]
fn a_batch_gives_each_seed_the_outcome_it_has_alone() {
    let batch = Batch::for_tests(None, "append", 8_000);
    let summary = batch.run(|_| {}).unwrap();
    for outcome in &summary.seeds {
        let alone = simulate(&batch.plan(outcome.seed).unwrap(), None);
        assert_eq!(outcome.hash, alone.hash(), "seed {}", outcome.seed);
        let line = format!(
            "whitewater sim --nodes 5 --seeds {0}..{0} --time 8s --workload append",
            outcome.seed
        );
        assert_ne!(outcome.verdict, Verdict::Violation, "{:?}: {line}", outcome.finding);
    }
    assert!(summary.simulated().as_secs() >= 24, "{:?}", summary.simulated());
}

#[test]
fn several_workloads_share_a_run_and_each_shows_a_bug_on_its_own_keys() {
    let checked = |mutant, workloads| {
        let batch = Batch { is_calm: true, ..Batch::for_tests(mutant, workloads, 10_000) };
        let mut plan = batch.plan(1).unwrap();
        plan.workload.probing.repeats_once_in = 2;
        plan.workload.probing.sessionless = 1;
        check(&plan, &simulate(&plan, mutant))
    };
    assert_eq!(checked(None, "register,append").verdict, Verdict::Pass);
    let broken = checked(Some(Mutant::NoDedupe.into()), "register,append");
    let check = broken.checks.iter().find(|it| it.name == "linearizability").unwrap();
    let keys = check.findings.iter().filter_map(|it| it.key.as_deref()?.split('-').next());
    assert_eq!(keys.collect::<BTreeSet<_>>(), ["append", "register"].into());
    for (workloads, why) in
        [("set,set", "once"), ("set,lock", "no reads"), ("set,", "expected one of")]
    {
        let refused = Batch::for_tests(None, workloads, 10_000).plan(1).unwrap_err().to_string();
        assert!(refused.contains(why), "{refused}");
    }
}

#[test]
fn only_the_isolation_check_finds_the_mutants_of_transactions() {
    let checked = |mutant| {
        let plan =
            Batch { is_calm: true, ..Batch::for_tests(mutant, "txn", 8_000) }.plan(1).unwrap();
        check(&plan, &simulate(&plan, mutant))
    };
    assert_eq!(checked(None).verdict, Verdict::Pass);
    for mutant in TransactionMutant::ALL {
        let analysis = checked(Some(AnyMutant::Transaction(*mutant)));
        let failed = analysis.checks.iter().filter(|it| it.verdict == Verdict::Violation);
        assert_eq!(failed.map(|it| &*it.name).collect::<Vec<_>>(), ["isolation"], "{mutant:?}");
    }
}

#[test]
fn each_check_of_watches_and_leases_finds_its_mutant_and_holds_without_it() {
    let checked = |mutant, workload, seed| {
        let plan = Batch::for_tests(mutant, workload, 15_000).plan(seed).unwrap();
        check(&plan, &simulate(&plan, mutant))
    };
    let correct = checked(None, "append,watch,lease", 1);
    assert_eq!(correct.verdict, Verdict::Pass);
    for any in AnyMutant::all() {
        let AnyMutant::Coordination(mutant) = any else { continue };
        let own = correct.checks.iter().find(|it| it.name == mutant.check()).unwrap();
        assert_eq!(own.state.word(), "holds", "{own:?}");
        assert!(
            (1..=5).any(|seed| checked(Some(any), mutant.workload(), seed)
                .broken()
                .contains(&own.name)),
            "{any}"
        );
    }
}

#[test]
fn updates_of_one_key_overlap_even_at_a_low_rate() {
    let overlaps = |workload, races_once_in| {
        let mut plan = Batch::for_tests(None, workload, 8_000).plan(1).unwrap().without_faults();
        (plan.time_ms, plan.is_calm) = (8_000, true);
        plan.workload =
            WorkloadPlan { keys: 4, ..crate::batch::workload_of(workload, 10, 100).unwrap() };
        plan.workload.probing.races_once_in = races_once_in;
        let history = simulate(&plan, None).recording.history;
        let is_update = |it: &&HistoryEvent| it.kind == EventType::Invoke && it.f != "read";
        let updates = Vec::from_iter(history.iter().filter(is_update));
        updates
            .windows(2)
            .filter(|it| (&it[0].key, it[0].time_ns) == (&it[1].key, it[1].time_ns))
            .count()
    };
    for workload in ["register", "append", "set", "counter"] {
        let [without, with] = [0, 8].map(|it| overlaps(workload, it));
        assert!(with >= without + 5, "{workload}: {without} and {with}");
    }
}

#[test]
fn watched_keys_and_free_locks_get_several_requests_at_one_instant() {
    let overlaps = |races_once_in| {
        let mut plan = Batch::for_tests(None, "register", 8_000).plan(1).unwrap().without_faults();
        (plan.time_ms, plan.is_calm) = (16_000, true);
        plan.workload = crate::batch::workload_of("watch,lease", 10, 100).unwrap();
        plan.workload.probing.races_once_in = races_once_in;
        let (mut seen, mut counts) = (BTreeSet::new(), [0, 0]);
        for record in simulate(&plan, None).recording.coordination {
            let (kind, key) = match record.entry {
                Entry::Put { key, .. } => (0, key),
                Entry::Acquire { key, .. } => (1, key),
                _ => continue,
            };
            counts[kind] += usize::from(!seen.insert((key, record.time_ns)));
        }
        counts
    };
    let [without, with] = [0, 8].map(overlaps);
    assert!((0..2).all(|it| with[it] >= without[it] + 3), "{without:?} and {with:?}");
}

#[test]
fn members_and_leaders_change_on_request_and_all_are_back_at_the_end() {
    assert_faults_take_effect_and_pass(&["membership", "transfer"], 4);
}

#[test]
fn a_correct_server_survives_disk_faults_and_corruption() {
    assert_faults_take_effect_and_pass(&["disk", "corruption"], 8);
}

/// Checks that every fault of these families takes effect in some seed, and that all seeds pass.
fn assert_faults_take_effect_and_pass(families: &[&str], seeds: u64) {
    let mut batch = Batch { is_calm: true, ..Batch::for_tests(None, "register", 20_000) };
    batch.families = families.iter().map(|name| (*name).to_owned()).collect();
    let requested = whitewater_schedule::nemesis::FAMILIES
        .iter()
        .filter(|it| batch.families.iter().any(|name| name == it.name));
    let drawn = requested.flat_map(|it| it.faults).filter(|it| it.victims.aim == Targeting::ByRole);
    // A short schedule has few of them.
    let text = String::from_iter(
        drawn.clone().map(|it| format!("sequence {{\n{} for 500ms\n}}\n", it.slug)),
    );
    let (faults, program) = whitewater_schedule::program::for_tests::read(&text).unwrap();
    let written = Plan { faults, program, ..batch.plan(0).unwrap() }.with_attainable_requirements();
    let mut seen = BTreeSet::new();
    for plan in (1..=seeds).map(|seed| batch.plan(seed).unwrap()).chain([written]) {
        let seed = plan.seed;
        let run = simulate(&plan, None);
        let faults = families.join(",");
        let line = format!("whitewater sim --nodes 5 --seeds {seed} --time 20s --faults {faults}");
        assert_eq!(check(&plan, &run).verdict, Verdict::Pass, "{line}");
        let effective = run.recording.faults.iter().filter(|fault| fault.effective);
        seen.extend(effective.map(|fault| fault.name.clone()));
    }
    let names = drawn.map(Fault::name);
    let missing: Vec<String> = names.filter(|name| !seen.contains(name)).collect();
    assert_eq!(missing, [""; 0], "the effective faults were {seen:?}");
}

/// Every injected fault is in the plan, so that it can be replayed and shrunk.
#[test]
fn every_injected_fault_is_in_the_plan() {
    let batch = Batch::for_tests(None, "register", 16_000);
    for plan in batch.seeds.clone().map(|seed| batch.plan(seed).unwrap()) {
        assert_eq!(plan.validate(), Ok(()));
        assert_eq!(simulate(&plan, None).recording.faults.len(), plan.size().faults);
    }
}

/// Default seeds change the membership too, and catch a server that accepts only one of the two
/// majorities of a joint configuration.
#[test]
fn default_seeds_change_membership_and_check_joint_majorities() {
    let batch = Batch::for_tests(Some(Mutant::JointOneMajority.into()), "register", 20_000);
    let leaves = |seed: &u64| {
        let run = simulate(&batch.plan(*seed).unwrap(), None);
        run.recording.faults.iter().any(|fault| fault.kind == "membership" && fault.effective)
    };
    let is_found = |seed: &u64| {
        let plan = batch.plan(*seed).unwrap();
        let run = simulate(&plan, batch.mutant);
        check(&plan, &run).verdict == Verdict::Violation
    };
    let mut seeds = Vec::new();
    let is_caught =
        (1..=12).filter(leaves).inspect(|seed| seeds.push(*seed)).any(|it| is_found(&it));
    assert!(!seeds.is_empty(), "whitewater sim --nodes 5 --seeds 1..12 --time 20s");
    assert!(is_caught, "--mutant joint-one-majority, seeds {seeds:?}");
}

#[test]
fn clusters_have_several_sizes() {
    let batch = Batch { nodes: None, ..Batch::for_tests(None, "register", 20_000) };
    let sizes: BTreeSet<u32> = (1..=60).map(|seed| batch.nodes(seed)).collect();
    assert_eq!(sizes, [3, 4, 5, 6].into());
}

/// Snapshots are sent in many chunks, and faults hit leaders and receivers between chunks.
#[test]
fn snapshots_are_installed_from_chunks() {
    let batch = Batch::for_tests(None, "register", 20_000);
    // With a long interval, no node may fall behind a snapshot.
    let is_small = |seed: &u64| {
        let conditions = Conditions::for_seed(*seed);
        conditions.chunk_bytes <= 128 && conditions.snapshot_entries <= 100
    };
    let mut installed = 0;
    for seed in (1..).filter(is_small).take(4) {
        let plan = batch.plan(seed).unwrap();
        let run = simulate(&plan, None);
        let line = format!("whitewater sim --nodes 5 --seeds {seed} --time 20s");
        assert_ne!(check(&plan, &run).verdict, Verdict::Violation, "{line}");
        let is_installed =
            |record: &&Record| matches!(record.event, Event::SnapshotInstalled { .. });
        installed += run.recording.trace.iter().filter(is_installed).count();
    }
    assert!(installed > 0, "no snapshot was installed");
}

#[test]
fn a_server_that_panics_ends_and_the_run_goes_on() {
    let plan = Batch::for_tests(None, "register", 20_000).plan(3).unwrap();
    let run = simulate(&plan, Some(Mutant::SnapshotInPlace.into()));
    let exits = run.recording.processes.iter().filter(|event| {
        use whitewater_checker::recording::observation::ProcessChange::Exited;
        matches!(&event.change, Exited { expected: false, .. })
    });
    assert!(exits.count() > 0, "a half-written snapshot must keep a server from starting");
    assert_eq!(run.log.phases.last().map(|(name, _)| name.as_str()), Some("end"));
}

/// Replays every journal of a simulated run. Returns the total number of steps, and the first
/// divergence of each journal that has one.
fn replayed(journals: &Journals, rules: UnderRules) -> (u64, Vec<(String, Divergence)>) {
    let (mut steps, mut found) = (0, Vec::new());
    for (name, bytes) in journals.files() {
        let replayed = replay_bytes(name.as_ref(), &bytes, rules).unwrap();
        assert_eq!(replayed.torn, None, "{name} must be complete");
        steps += replayed.steps;
        found.extend(replayed.divergence.map(|divergence| (name, divergence)));
    }
    (steps, found)
}

#[test]
fn journals_of_the_clean_server_replay_alike_over_kills_restarts_and_snapshots() {
    for seed in 1..=3 {
        let plan = Batch::for_tests(None, "register", 8_000).plan(seed).unwrap();
        let run = simulate_with_journals(&plan, None);
        let journals = run.journals.as_ref().unwrap();
        assert_eq!(
            run.hash(),
            simulate(&plan, None).hash(),
            "recording journals must not change the run"
        );
        assert!(journals.files().len() > 5, "seed {seed}: no node was restarted");
        let (steps, found) = replayed(journals, UnderRules::Of(None));
        assert!(steps > 10_000, "seed {seed}: only {steps} steps");
        assert_eq!(found, [], "whitewater sim --nodes 5 --seeds {seed} --time 8s --keep --journal");
    }
}

#[test]
fn a_mutants_journals_diverge_at_the_rule_that_it_breaks() {
    for (mutant, words) in [
        (Mutant::QuorumOffByOne, "vote request"),
        (Mutant::VoteErased, "no vote"),
        (Mutant::CommitOldTerm, "heartbeat after"),
        (Mutant::NoLogCheck, "vote granted"),
        (Mutant::AckOnAppend, "acknowledges it; the replayed core does not acknowledge"),
        (Mutant::CommitNoMin, "commits "),
        (Mutant::LeaderLocalRead, "allows read"),
    ] {
        // A broken rule only makes a difference in runs that exercise it, so several seeds are
        // tried.
        let is_reported = |seed: u64| {
            let plan =
                Batch::for_tests(Some(mutant.into()), "register", 20_000).plan(seed).unwrap();
            let run = simulate_with_journals(&plan, Some(mutant.into()));
            let journals = run.journals.as_ref().unwrap();
            let (_, found) = replayed(journals, UnderRules::Recorded);
            assert_eq!(
                found,
                [],
                "{mutant} must replay identically under its own rules, seed {seed}"
            );
            let (_, found) = replayed(journals, UnderRules::Of(None));
            println!(
                "{mutant}, seed {seed}: {} of {} journals",
                found.len(),
                journals.files().len()
            );
            for (name, divergence) in &found {
                println!("  {name} step {}: {}", divergence.step, divergence.headline);
            }
            found.iter().any(|(_, it)| it.headline.contains(words))
        };
        let line = format!(
            "whitewater sim --nodes 5 --seeds 1 --time 20s --mutant {mutant} --keep --journal"
        );
        assert!((1..=10).any(is_reported), "seeds 1 to 10, such as {line}");
    }
}

#[test]
fn a_bug_outside_the_core_leaves_journals_that_replay_alike() {
    let plan = Batch::for_tests(None, "append", 8_000).plan(1).unwrap();
    let run = simulate_with_journals(&plan, Some(Mutant::NoDedupe.into()));
    let (steps, found) = replayed(run.journals.as_ref().unwrap(), UnderRules::Of(None));
    assert!(steps > 10_000, "only {steps} steps");
    assert_eq!(found, [], "sessions are outside the Raft core");
}

/// A fault may be due when something else has already killed its node. It must be recorded as
/// having no effect.
#[test]
fn a_fault_on_a_node_that_is_down_already_has_no_effect() {
    let batch = Batch::for_tests(None, "register", 20_000);
    let mut ineffective = Vec::new();
    let text = "start kill n2\nkill n2 optional\npause n2 optional";
    let (faults, program) = whitewater_schedule::program::for_tests::read(text).unwrap();
    let written = Plan { faults, program, ..batch.plan(0).unwrap() };
    for plan in (1..=6).map(|seed| batch.plan(seed).unwrap()).chain([written]) {
        let (seed, run) = (plan.seed, simulate(&plan, None));
        let on_processes = |fault: &&FaultRecord| ["kill", "pause"].contains(&fault.kind.as_str());
        for fault in run.recording.fault_records().iter().filter(on_processes) {
            match &fault.status {
                FaultStatus::Installed => assert!(fault.effective, "{seed}: {fault:?}"),
                FaultStatus::Skipped { .. } => assert!(!fault.effective, "{seed}: {fault:?}"),
                // A fault with several targets may have hit only some of them.
                FaultStatus::Indeterminate { .. } if fault.nodes.len() > 1 => {}
                // The node was paused, and something else killed it before the fault ended.
                FaultStatus::Indeterminate { reason } if fault.effective => {
                    assert!(reason.contains("when the pause ended"), "{seed}: {fault:?}");
                }
                FaultStatus::Indeterminate { .. } => {
                    assert!(fault.effective_at_ns.is_none(), "{fault:?}");
                    ineffective.push(seed);
                }
            }
        }
    }
    assert!(ineffective.ends_with(&[0, 0]), "{ineffective:?}");
}

/// The node that a trigger refers to may be down, as lagging nodes often are. The fault then has no
/// effect, but it is still injected.
#[test]
fn every_kind_of_trigger_fires_and_injects_its_fault_at_once() {
    let kinds = [
        ("new-leader", " led term "),
        ("snapshot-sent", " a snapshot"),
        ("append", " appended as leader"),
        ("behind", " entries behind"),
        ("election", " began an election"),
        ("vote", " voted"),
        ("restart", " was restarted"),
        ("catch-up", " a burst of "),
        ("served-again", " served a client"),
        ("new-file", " created the file "),
        ("renamed-file", " renamed a file to "),
        ("removed-file", " removed the file "),
    ];
    let waits = |on: &str, seed: u64| {
        let plan = Batch::for_tests(None, "register", 8_000).plan(seed).unwrap();
        let mut plan = Plan { time_ms: 4_000, ..plan };
        let entries = (on == "behind").then_some(5);
        let trigger = json!({"on": on, "entries": entries, "within_ms": 3_000});
        let faults = json!([
            {"id": 1, "fault": "kill-leader", "at_ms": 100, "duration_ms": 1_000, "pick": 1},
            {"id": 2, "fault": "kill-random", "at_ms": 200, "duration_ms": 300, "pick": 2, "trigger": trigger},
        ]);
        plan.set_timed_faults(serde_json::from_value(faults).unwrap());
        plan.is_calm = true;
        let injected = simulate(&plan, None).recording.faults.into_iter().find(|it| it.id == 2);
        injected.filter(|it| !matches!(it.status, FaultStatus::Skipped { .. }))
    };
    for (on, words) in kinds {
        let injected = (1..=10).find_map(|seed| waits(on, seed)).unwrap_or_else(|| panic!("{on}"));
        let result = &injected.effects[0];
        assert!(
            result.starts_with("injected 0.0 ms after n") && result.contains(words),
            "{result}"
        );
    }
}

/// No known plan exposes this mutant in most simulated seeds, because it needs a write and a read
/// within the rest of the old lease. `.ci/acceptance` finds it in real runs of a fault program.
const WITHOUT_PLAN: Mutant = Mutant::LeaseNoVoteRefusal;

/// Mutants that only a few seeds expose. Each must have a small plan that does.
const RARELY_FOUND: [Mutant; 14] = [
    Mutant::StaleVoteCounted,
    Mutant::LengthBeforeTerm,
    Mutant::LeaseAcrossPause,
    Mutant::TornTailFatal,
    Mutant::TornTailKept,
    Mutant::FsyncRetried,
    Mutant::FsyncIgnored,
    Mutant::ChecksumIgnored,
    Mutant::FixedTimeout,
    Mutant::NoBacktrack,
    Mutant::JointOneMajority,
    Mutant::FailedCommits,
    Mutant::ChunkMisplaced,
    Mutant::LeaseOnWallClock,
];

/// The first seed that exposes a mutant, and the length of its fault phase in milliseconds.
fn exposing_run(mutant: Mutant) -> (u64, u64) {
    match mutant {
        Mutant::LeadsOn => (2, 10_000),
        Mutant::PurgeBeforeDurable => (5, 20_000),
        Mutant::NoLogCheck => (4, 10_000),
        Mutant::NoPrevCheck => (10, 30_000),
        Mutant::SnapshotOldMembers => (6, 30_000),
        _ => (1, 10_000),
    }
}

/// For every mutant, the report must start with the broken invariant and not with one of its
/// consequences.
#[test]
fn a_mutants_report_starts_with_a_check_from_its_spec() {
    let wrong = CATALOGUE.par_iter().filter_map(|spec| check_detection(spec).err());
    assert_eq!(wrong.map(|it| it.to_string()).collect::<Vec<_>>(), [""; 0]);
}

fn check_detection(spec: &MutantSpec) -> Result<(), WrongDetection> {
    let (mutant, (seed, time_ms)) = (spec.name, exposing_run(spec.mutant));
    if spec.mutant != WITHOUT_PLAN && !RARELY_FOUND.contains(&spec.mutant) {
        // A change to the server or the schedule alters the run of a seed, so the next three count too.
        let found = check_main_finding(spec, seed..=seed + 3, time_ms);
        return found.unwrap_or(Err(WrongDetection::Missed { mutant, time_ms }));
    }
    let has_plan = small_plans::leading_check(mutant).is_some_and(|it| spec.leads.contains(&it));
    if spec.mutant != WITHOUT_PLAN && !has_plan {
        return Err(WrongDetection::NoPlan { mutant });
    }
    check_main_finding(spec, seed..=seed + 1, time_ms).unwrap_or(Ok(()))
}

#[derive(Debug, thiserror::Error)]
enum WrongDetection {
    #[error(
        "{mutant} was missed; find a seed for `exposing_run` with \
         `whitewater sim --nodes 5 --time {time_ms}ms --rate 200 --faults kill,partition,pause --mutant {mutant}`"
    )]
    Missed { mutant: &'static str, time_ms: u64 },
    #[error("{mutant}: no small plan exposes it")]
    NoPlan { mutant: &'static str },
    #[error("{line}: the report starts with {check} ({headline})")]
    OtherCheck { line: String, check: String, headline: String },
}

/// Finds the first seed that exposes a mutant, and checks that the report starts with one of the
/// checks in the mutant's spec.
fn check_main_finding(
    spec: &MutantSpec,
    seeds: RangeInclusive<u64>,
    time_ms: u64,
) -> Option<Result<(), WrongDetection>> {
    let batch = Batch::for_tests(Some(spec.mutant.into()), "register", time_ms);
    for seed in seeds {
        let plan = batch.plan(seed).unwrap();
        let analysis = check(&plan, &simulate(&plan, batch.mutant));
        if analysis.verdict != Verdict::Violation {
            continue;
        }
        let (check, finding) = ranking::leading(&analysis).expect("a violation has a finding");
        let line = format!(
            "whitewater sim --nodes 5 --seeds {seed} --time {time_ms}ms --faults {} --mutant {}",
            batch.families.join(","),
            spec.name
        );
        return Some(match spec.leads.contains(&check.name.as_str()) {
            true => Ok(()),
            false => Err(WrongDetection::OtherCheck {
                line,
                check: check.name.clone(),
                headline: finding.headline.clone(),
            }),
        });
    }
    None
}

/// With many failing syncs, a fault often begins between a server's exit and its restart.
#[test]
fn a_restart_that_a_fault_postpones_happens_when_the_fault_ends() {
    let text = "tear-write n1 for 600ms then 300ms optional\n".repeat(10);
    let (faults, program) = whitewater_schedule::program::for_tests::read(&text).unwrap();
    let usual = Batch::for_tests(None, "register", 20_000).plan(1).unwrap();
    let plan = Plan { faults, program, nodes: 3, is_calm: true, ..usual };
    let mut conditions = Conditions::for_plan(&plan);
    conditions.disks.failing_in_a_million = 20_000;
    let mut world =
        World::new(ServerSetup { plan: &plan, mutant: None, conditions, journals: None });
    world.run_to_end();

    let Recording { faults, processes, .. } = &world.recording;
    let mut effects = faults.iter().flat_map(|it| &it.record.effects);
    assert!(effects.any(|it| it.contains("already exited")), "{faults:?}");
    let own = Vec::from_iter(processes.iter().filter(|it| it.node == "n1"));
    for pair in own.windows(2).filter(|it| matches!(it[0].change, ProcessChange::Exited { .. })) {
        // The longest delay of a restart, and then a whole fault.
        assert!(pair[1].time_ns - pair[0].time_ns < 2_000 * MILLISECOND, "{pair:?}");
    }
}
