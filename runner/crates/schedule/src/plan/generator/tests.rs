//! Tests that the walk leaves out nothing that the model allows, and that the model forbids what it should.

use std::collections::BTreeMap;

use whitewater_checker::internal::{DurabilityStep, StepCoverage};
use whitewater_target::internal::AdminFeatures;
use whitewater_target::{CustomFault, Rejoin};

use super::model::{Forbidden, Kind};
use super::*;
use crate::nemesis::effects::EFFECTS;
use crate::nemesis::{FAMILIES, FaultSupport, Role, Step, TriggerKind};
use crate::plan::pools::ClusterTraits;
use crate::timing::Timing;
use crate::workload::Load;

/// A server that supports and survives everything.
fn versatile() -> FaultSupport {
    let features = AdminFeatures { readdresses: true, demotes: true, ..AdminFeatures::default() };
    FaultSupport {
        features,
        first_start_crash: Some("kill"),
        erases_always: true,
        ..FaultSupport::default()
    }
}

fn repertoire(nodes: u32, admin: FaultSupport, custom_faults: &[CustomFault]) -> Repertoire<'_> {
    let timing = Timing::default();
    let cluster =
        ClusterTraits { nodes, clients: 4, reports_leader: true, admin, timing, is_lean: false };
    Repertoire { cluster, families: FAMILIES.into(), custom_faults }
}

fn generator<'a>(
    repertoire: &Repertoire<'a>,
    seed: u64,
    covered: &'a FaultCoverage,
) -> Generator<'a> {
    let (required, opening, snapshot_entries, proof_ms) = Default::default();
    let (time_ms, are_selected) = (60_000, false);
    let brief = Brief {
        seed,
        time_ms,
        covered,
        snapshot_entries,
        are_selected,
        required,
        opening,
        proof_ms,
    };
    Generator::new(repertoire.clone(), brief)
}

fn verdict(repertoire: &Repertoire<'_>, stage: Stage, lines: &str) -> Result<(), Forbidden> {
    let environment = Environment {
        election_ms: 700,
        unusable_reason: &|_| None,
        is_strict: false,
        library: &[],
    };
    let block = library::read(lines, environment, &mut SeededRng::new(1, 0)).remove(0);
    Model::new(repertoire, stage).run_sequence(&block)
}

#[test]
fn each_reason_forbids_one_sequence_and_allows_its_neighbour() {
    use {Forbidden::*, Stage::*};
    let wiping = FaultSupport { rejoin: Rejoin::AddThenStartEmpty, ..FaultSupport::default() };
    let (usual, fragile) = (versatile(), FaultSupport { disturbs_joins: false, ..wiping });
    let two_changes = "start remove chosen\nstart delay leader\nremove minority";
    for (admin, stage, forbidden, reason, allowed) in [
        (wiping, Middle, "readdress chosen", Unusable, "remove chosen"),
        (usual, FirstStart, "power chosen", BeforeCluster, "kill chosen"),
        (usual, FirstStart, "kill chosen until write", BeforeCluster, "hold chosen for 1s"),
        (usual, Middle, "start delay\ncorrupt chosen", DamageAmongFaults, "delay\ncorrupt chosen"),
        (usual, Middle, "corrupt followers", DamageAmongFaults, "corrupt leader"),
        (wiping, Middle, "erase leader", UnsafeErasure, "load stopped\nerase leader on caught-up"),
        (
            wiping,
            Middle,
            "pause chosen\nerase-follower",
            UnsafeErasure,
            "erase-follower\npause chosen",
        ),
        (
            usual,
            Middle,
            "erase leader\nerase chosen",
            UnsafeErasure,
            "start kill leader\nerase chosen",
        ),
        (usual, Last, "remove all", LastVoter, two_changes),
        (usual, Middle, two_changes, MayStopForGood, "start remove followers\nkill leader"),
        (
            usual,
            Middle,
            "start request-remove followers\nkill",
            MayStopForGood,
            "start request-remove chosen\nkill",
        ),
        (
            fragile,
            Middle,
            "start kill leader\nremove chosen",
            DisturbedJoin,
            "start remove chosen\nkill leader",
        ),
        (
            fragile,
            Middle,
            "start a: remove chosen\nmeanwhile stop a",
            DisturbedJoin,
            "meanwhile start remove chosen",
        ),
        (
            wiping,
            Middle,
            "start demote chosen\nremove minority",
            SecondLearner,
            "start remove chosen\nremove minority",
        ),
        (
            usual,
            Middle,
            "start pause leader\nreaddress chosen",
            AddressAmongFaults,
            "start delay leader\nreaddress chosen",
        ),
    ] {
        let verdicts =
            [forbidden, allowed].map(|it| verdict(&repertoire(3, admin, &[]), stage, it));
        assert_eq!(verdicts, [Err(reason), Ok(())], "{forbidden}");
    }
}

/// Each effect with its roles, and each effect that began while another one was active.
#[derive(Default)]
struct Seen {
    roles: BTreeMap<String, Vec<Role>>,
    pairs: BTreeSet<(String, String)>,
}

impl Seen {
    fn add(&mut self, block: &Block) {
        let mut active = Vec::<&Statement>::new();
        for step in block.step.children() {
            for fault in block.faults.iter().filter(|it| step.ids().any(|id| id == it.id)) {
                let roles = self.roles.entry(fault.fault.clone()).or_default();
                let new = Vec::from_iter(fault.roles.iter().filter(|it| !roles.contains(it)));
                roles.extend(new);
                self.pairs.extend(active.iter().map(|it| (it.fault.clone(), fault.fault.clone())));
                active.extend(fault.is_started.then_some(fault));
            }
            active.retain(|it| !step.walk().any(|step| *step == Step::Stop(it.id)));
        }
    }
}

#[test]
fn the_seeds_reach_every_allowed_pair_of_effects_and_every_effect_on_every_role() {
    let (custom, covered) = ([CustomFault::new("compact")], FaultCoverage::default());
    // Only this size has a node for every role.
    let (repertoire, mut seen) = (repertoire(6, versatile(), &custom), Seen::default());
    let is_allowed = |lines: String| verdict(&repertoire, Stage::Middle, &lines).is_ok();
    let (mut pairs, mut roles) = (Vec::new(), Vec::new());
    for one in EFFECTS {
        // These end before the next line, so nothing begins during them.
        let others = EFFECTS.iter().filter(|_| one.word != "readdress");
        let others = others.filter(|it| {
            is_allowed(format!("start {} chosen\n{} others optional", one.word, it.word))
        });
        pairs.extend(others.map(|it| (one.slug.to_owned(), it.slug.to_owned())));
        for role in Role::ALL {
            let word = serde_json::json!(role);
            let setting = if role == Role::NonVoters { "start demote others\n" } else { "" };
            let lines = format!("{setting}{} {} optional", one.word, word.as_str().unwrap());
            roles.extend(is_allowed(lines).then_some((one.slug, role)));
        }
    }
    assert!(pairs.len() > 1_500 && roles.len() > 350, "{} and {}", pairs.len(), roles.len());
    for seed in 1..=20_000 {
        let mut generator = generator(&repertoire, seed, &covered);
        // Outlines have few of the rare pairs, and would only make this slower.
        (generator.weights.outline_percent, generator.weights.divergence_percent) = (0, 0);
        for chain in (0..20).map(|_| generator.walk(Stage::Middle, None)) {
            chain.iter().take(1).for_each(|it| seen.add(it));
        }
        pairs.retain(|it| !seen.pairs.contains(it));
        roles.retain(|(slug, role)| seen.roles.get(*slug).is_none_or(|it| !it.contains(role)));
        if pairs.is_empty() && roles.is_empty() {
            return;
        }
    }
    panic!("no walk has {pairs:?} or {roles:?}");
}

/// What else is the case, or happens, before the first node that a walk takes away returns.
fn during_first_absence(block: &Block) -> BTreeSet<&'static str> {
    let (mut seen, mut absence) = (BTreeSet::new(), None);
    for step in block.step.children() {
        if step.walk().any(|it| it.stopped().is_some_and(|id| Some(id) == absence)) {
            break;
        }
        for fault in block.faults.iter().filter(|it| step.ids().any(|id| id == it.id)) {
            let kind = Kind::of(&fault.fault);
            let happenings = [
                ("request", fault.fault.contains("request")),
                ("compaction", fault.until_failover.is_some_and(|it| it.writes.is_some())),
                ("idle clients", fault.load == Some(Load::Stopped)),
                ("maintenance", fault.name.is_some()),
                ("restart", kind == Some(Kind::Down)),
            ];
            seen.extend(happenings.iter().filter(|it| it.1 && absence.is_some()).map(|it| it.0));
            seen.extend((fault.fault == slugs::DEMOTE).then_some("learner"));
            if fault.is_started && matches!(kind, Some(Kind::Down | Kind::Away)) {
                absence.get_or_insert(fault.id);
            }
        }
    }
    seen
}

#[test]
fn any_three_things_happen_in_one_absence_within_about_a_campaign() {
    let (custom, covered) = ([CustomFault::new("compact")], FaultCoverage::default());
    let (repertoire, mut counts) = (repertoire(5, versatile(), &custom), BTreeMap::new());
    for seed in 1..=200 {
        let mut generator = generator(&repertoire, seed, &covered);
        for chain in (0..10).map(|_| generator.walk(Stage::Middle, None)) {
            let seen = Vec::from_iter(chain.first().into_iter().flat_map(during_first_absence));
            for (a, b, c) in (0..seen.len())
                .flat_map(|a| (0..a).flat_map(move |b| (0..b).map(move |c| (a, b, c))))
            {
                *counts.entry([seen[a], seen[b], seen[c]]).or_insert(0) += 1;
            }
        }
    }
    // Each is in one walk of a hundred.
    assert!(counts.len() == 20 && counts.values().all(|it| *it >= 20), "{counts:?}");
}

#[test]
fn a_return_and_a_custom_fault_are_often_interrupted_at_several_steps_in_a_row() {
    let (custom, covered) = ([CustomFault::new("compact")], FaultCoverage::default());
    let (repertoire, mut counts) = (repertoire(3, versatile(), &custom), [0, 0]);
    for seed in 1..=200 {
        let mut generator = generator(&repertoire, seed, &covered);
        for block in (0..10).filter_map(|_| generator.walk(Stage::Middle, None).into_iter().next())
        {
            let is_at_step =
                |it: &Statement| it.trigger.is_some_and(|it| it.on == TriggerKind::NextStep);
            // For each such crash: whether it follows a custom fault.
            let crashes = block.faults.array_windows().filter(|[_, it]| is_at_step(it));
            let crashes = Vec::from_iter(crashes.map(|[it, _]| it.name.is_some()));
            for (count, is_work) in counts.iter_mut().zip([false, true]) {
                *count += u32::from(crashes.iter().filter(|it| **it == is_work).count() >= 2);
            }
        }
    }
    assert!(counts.iter().all(|it| *it >= 60), "{counts:?} of 2,000 walks");
}

#[test]
fn a_leader_with_uncommitted_entries_often_returns_to_a_later_successor_without_a_snapshot() {
    let (repertoire, covered) = (repertoire(3, versatile(), &[]), FaultCoverage::default());
    let ends_term = |it: &Statement| {
        it.roles == [Role::CurrentLeader]
            && matches!(Kind::of(&it.fault), Some(Kind::Down | Kind::Away))
    };
    let compacts = |it: &Statement| it.until_failover.is_some_and(|it| it.writes.is_some());
    let mut count = 0;
    for seed in 1..=200 {
        let mut generator = generator(&repertoire, seed, &covered);
        for block in (0..10).filter_map(|_| generator.walk(Stage::Middle, None).into_iter().next())
        {
            let Some(cut) = block.faults.iter().find(|it| it.burst && it.is_started) else {
                continue;
            };
            let is_active = |step: &&Step| !step.walk().any(|it| *it == Step::Stop(cut.id));
            let steps = block.step.children().iter().take_while(is_active);
            let ids = Vec::from_iter(steps.flat_map(Step::ids).filter(|id| *id > cut.id));
            let during = || block.faults.iter().filter(|it| ids.contains(&it.id));
            count += u32::from(during().any(ends_term) && !during().any(compacts));
        }
    }
    assert!(count >= 100, "{count} of 2,000 walks");
}

#[test]
fn a_run_crashes_as_many_boots_as_earlier_runs_have_left_steps() {
    let step = |at_boot, seen, after| StepCoverage {
        step: DurabilityStep { call: "create".into(), file: "log".into(), at_boot },
        seen,
        after,
        ..StepCoverage::default()
    };
    let left = step(true, 50, 0);
    // It has had a crash, is not part of a boot, or only of a first one.
    let others = vec![step(true, 50, 1), step(false, 50, 0), step(true, 2, 0)];
    for (count, boot_ms, crashes) in [(0, 200, 0), (3, 200, 3), (40, 200, 12), (40, 4_900, 2)] {
        let steps = [others.clone(), vec![left.clone(); count]].concat();
        let covered = FaultCoverage { steps, ..FaultCoverage::default() };
        let mut repertoire = repertoire(3, versatile(), &[]);
        repertoire.cluster.timing.boot_ms = boot_ms;
        let chain = generator(&repertoire, 1, &covered).interrupted_boots().unwrap_or_default();
        let faults = chain.iter().flat_map(|it| &it.faults);
        assert_eq!(faults.filter(|it| it.awaits_step()).count(), crashes, "{count}, {boot_ms} ms");
        let planned = generator(&repertoire, 1, &covered).fill(0);
        let within_ms = Some(2 * boot_ms + 100);
        let is_it = |it: &&Statement| it.trigger.map(|it| it.within_ms) == within_ms;
        assert_eq!(planned.faults().iter().filter(is_it).count(), crashes, "{count}, {boot_ms} ms");
    }
}

#[test]
fn every_walk_is_allowed_as_a_whole_on_every_kind_of_cluster() {
    let covered = FaultCoverage::default();
    let wiping = FaultSupport { rejoin: Rejoin::StartEmptyThenAdd, ..versatile() };
    let fragile =
        FaultSupport { disturbs_joins: false, features: AdminFeatures::default(), ..wiping };
    for (admin, nodes) in [versatile(), wiping, fragile]
        .into_iter()
        .flat_map(|it| (1..=7).map(move |nodes| (it, nodes)))
    {
        let repertoire = repertoire(nodes, admin, &[]);
        for (seed, stage) in
            (0..60).zip([Stage::FirstStart, Stage::Middle, Stage::Last].into_iter().cycle())
        {
            let mut generator = generator(&repertoire, seed, &covered);
            let start = generator.next_named(false).filter(|_| stage == Stage::Middle);
            for block in generator.walk(stage, start) {
                assert_eq!(
                    Model::new(&repertoire, stage).run_sequence(&block),
                    Ok(()),
                    "{block:?}"
                );
            }
        }
    }
}

#[test]
fn the_library_is_usable_as_far_as_the_cluster_has_the_nodes() {
    let covered = FaultCoverage::default();
    let [five, three, two] =
        [5, 3, 2].map(|it| generator(&repertoire(it, versatile(), &[]), 1, &covered).names());
    let all =
        [library::RESTARTS, library::CRASHES, library::CORE, library::OTHERS, library::CLOSING]
            .concat();
    let mut names = all.lines().filter_map(|it| it.strip_prefix("sequence ")?.split(' ').next());
    assert_eq!(names.find(|it| !five.contains(*it)), None);
    assert_eq!(
        Vec::from_iter(&five - &three),
        ["candidate-cannot-receive", "election-in-ring", "follower-misses-change"]
    );
    assert!(two.contains("crashes-at-steps") && !two.contains("takeover"), "{two:?}");
}
