//! Tests the search against fake runs whose failures the test controls.

use super::*;
use crate::engine::nemesis::{PlannedFault, default_families, find};
use crate::engine::plan::{PlanSettings, ServerSettings, WorkloadPlan};
use crate::engine::timing::Timing;

/// A generated plan with at least a dozen faults.
fn generated(seed: u64) -> Plan {
    let settings = PlanSettings {
        seed,
        nodes: 5,
        time_ms: 40_000,
        workload: WorkloadPlan::for_tests(),
        families: default_families(),
        extras: Vec::new(),
        snapshot_entries: None,
        reports_leader: true,
        features: Default::default(),
        timing: Timing::default(),
    };
    Plan::new(settings).unwrap()
}

/// Runs a search to its end, with `fails` deciding whether each run has the violation. Returns the
/// result and the number of runs.
fn searched(shrink: &mut Shrink, mut fails: impl FnMut(&Plan, u32) -> bool) -> (Next, u32) {
    for runs in 0..2_000 {
        let Next::Try(plan, attempt) = shrink.next() else { return (shrink.next(), runs) };
        assert_eq!(plan.validate(), Ok(()), "only valid plans are tried");
        shrink.record_run(fails(&plan, attempt));
    }
    panic!("the search does not terminate");
}

fn has(plan: &Plan, pick: u64) -> bool {
    plan.faults.iter().any(|fault| fault.pick == pick)
}

/// The smallest cluster that the search can reach with the faults of this plan.
fn min_nodes(plan: &Plan) -> u32 {
    let needed = plan.faults.iter().filter_map(|it| Some(find(&it.fault)?.1.nodes_min())).max();
    needed.unwrap_or(0).max(3) | 1
}

fn smallest(next: &Next) -> &Plan {
    let Next::Shrunk(plan, _) = next else { panic!("{next:?}") };
    plan
}

#[test]
fn one_fault_of_many_is_found_whichever_it_is() {
    for seed in [1, 4] {
        let plan = generated(seed);
        assert!(plan.faults.len() >= 12, "{}", plan.faults.len());
        for (index, needed) in plan.faults.iter().enumerate() {
            let mut shrink = Shrink::new(plan.clone(), index + 1, MinHits::DEFAULT);
            let (end, runs) = searched(&mut shrink, |plan, _| has(plan, needed.pick));
            let found = smallest(&end);
            assert_eq!(found.faults.len(), 1);
            assert_eq!((found.workload.clients, found.workload.keys), (1, 1));
            assert_eq!(found.nodes, min_nodes(found));
            let waits_ms = found.faults[0].trigger.map_or(0, |it| it.within_ms + it.after_ms);
            assert!(found.time_ms < 1_500 + waits_ms, "{}", found.size());
            assert!(runs <= 40, "the last fault before the violation is tried first: {runs}");
        }
    }
}

#[test]
fn faults_that_are_needed_together_stay_together() {
    let plan = generated(3);
    let all = plan.faults.len();
    for (one, other) in [(0, all - 1), (2, 3), (all - 2, all - 1)] {
        let picks = [one, other].map(|index| plan.faults[index].pick);
        let mut shrink = Shrink::new(plan.clone(), all, MinHits::EXACT);
        let fails = |plan: &Plan, _| picks.iter().all(|pick| has(plan, *pick)) && plan.nodes == 5;
        let (end, _) = searched(&mut shrink, fails);
        let found = smallest(&end);
        assert_eq!(found.faults.iter().map(|it| it.pick).collect::<Vec<_>>(), picks);
        assert_eq!(found.faults.iter().map(|it| it.id).collect::<Vec<_>>(), [1, 2]);
        assert_eq!(found.nodes, 5, "smaller clusters do not fail");
    }
}

/// If the violation depends on the time of a fault, the search must not move that fault.
#[test]
fn faults_are_not_moved_if_their_timing_matters() {
    let plan = generated(4);
    let needed = plan.faults[6].clone();
    let is_there = |it: &PlannedFault| it.pick == needed.pick && it.at_ms == needed.at_ms;
    let mut shrink = Shrink::new(plan.clone(), 9, MinHits::EXACT);
    let (end, _) = searched(&mut shrink, |plan, _| plan.faults.iter().any(is_there));
    let found = smallest(&end);
    assert_eq!(found.faults.len(), 1, "{}", found.size());
    assert!(found.time_ms < plan.time_ms, "the time after the fault is removed");
}

#[test]
fn a_violation_that_comes_four_times_of_five_is_still_found() {
    let plan = generated(5);
    let needed = plan.faults[4].pick;
    for salt in 0..8 {
        let mut rng = crate::engine::rng::SeededRng::new(salt, 0);
        let mut shrink = Shrink::new(plan.clone(), 5, MinHits::DEFAULT);
        let (end, _) = searched(&mut shrink, |plan, _| has(plan, needed) && !rng.one_in(5));
        match &end {
            Next::Shrunk(plan, rate) => {
                assert!(has(plan, needed), "a plan without the causing fault never fails");
                assert!(
                    rate.runs == 3 && rate.hits >= 2,
                    "the result was confirmed with new runs: {rate}"
                );
            }
            // About one time in ten, the original plan passes twice in its first three runs.
            Next::TooRare(rate) => assert!(rate.hits < 2, "{rate}"),
            Next::Try(..) => unreachable!(),
        }
    }
}

#[test]
fn a_plan_that_rarely_fails_is_abandoned_at_once() {
    let mut shrink = Shrink::new(generated(1), 3, MinHits::DEFAULT);
    let (end, runs) = searched(&mut shrink, |_, _| false);
    assert_eq!((end, runs), (Next::TooRare(Rate { hits: 0, runs: 2 }), 2));
}

#[test]
fn a_lucky_plan_is_not_confirmed_and_the_one_before_it_is() {
    let plan = generated(2);
    let needed = plan.faults[0].pick;
    let mut shrink = Shrink::new(plan, 1, MinHits::DEFAULT);
    // The plan without faults fails twice, and then never again.
    let mut luck = 2;
    let (end, _) = searched(&mut shrink, |plan, _| {
        has(plan, needed)
            || plan.faults.is_empty() && std::mem::replace(&mut luck, 0) > 0
            || std::mem::replace(&mut luck, 0) > 0
    });
    assert!(has(smallest(&end), needed));
}

#[test]
fn a_search_can_be_ended_early_and_resumed() {
    let plan = generated(1);
    let needed = plan.faults[5].pick;
    let mut shrink = Shrink::new(plan, 6, MinHits::EXACT);
    assert!(!shrink.end_search(), "the original plan has not been tried yet");
    for _ in 0..2 {
        let Next::Try(plan, _) = shrink.next() else { panic!("the search ended early") };
        shrink.record_run(has(&plan, needed));
    }
    assert!(shrink.end_search());
    let (end, runs) = searched(&mut shrink, |plan, _| has(plan, needed));
    let early = smallest(&end).clone();
    assert_eq!(
        (early.faults.len(), early.nodes, runs),
        (1, 5, 1),
        "the smallest plan so far is confirmed"
    );
    // Save and reload the search, as an interrupted command would.
    let kept = serde_json::to_string(&shrink).unwrap();
    shrink = serde_json::from_str(&kept).unwrap();
    shrink.resume();
    let (end, _) = searched(&mut shrink, |plan, _| has(plan, needed));
    assert_eq!(smallest(&end).workload.clients, 1);
    let done = shrink.clone();
    shrink.resume();
    assert_eq!(shrink, done, "a finished search has nothing to resume");
}

#[test]
fn parallel_runs_give_the_same_result_as_sequential_ones() {
    let plan = generated(3);
    let needed = plan.faults[7].pick;
    let fails = |plan: &Plan| has(plan, needed);
    let mut single = Shrink::new(plan.clone(), 12, MinHits::EXACT);
    let (end, _) = searched(&mut single, |plan, _| fails(plan));
    for cores in [1, 2, 7] {
        let mut shrink = Shrink::new(plan.clone(), 12, MinHits::EXACT);
        for round in 0.. {
            assert!(round < 200, "the search does not terminate");
            let tries = shrink.upcoming_runs(cores);
            if tries.is_empty() {
                break;
            }
            for (plan, _) in tries {
                shrink.record_run(fails(&plan));
                if fails(&plan) {
                    break;
                }
            }
        }
        assert_eq!(shrink.next(), end, "{cores}");
    }
}

#[test]
fn a_plan_is_decided_as_soon_as_the_rest_could_not_change_it() {
    let wanted: MinHits = "2/3".parse().unwrap();
    let decided = |tries: &[bool]| {
        let mut all = Tries::default();
        tries.iter().for_each(|is_hit| all.add(*is_hit));
        all.decided(wanted)
    };
    assert_eq!(decided(&[true]), None);
    assert_eq!(decided(&[true, true]), Some(true));
    assert_eq!(decided(&[false, true]), None);
    assert_eq!(decided(&[false, false]), Some(false));
    assert_eq!(decided(&[false, true, false]), Some(false));
    for wrong in ["", "2", "0/3", "4/3", "1/0", "2/1000", "a/b"] {
        assert!(wrong.parse::<MinHits>().is_err(), "{wrong}");
    }
}

/// If the bounds came from the default settings, a correct server with shorter timeouts would
/// violate `election-timeouts`.
#[test]
fn a_smaller_cluster_keeps_the_bounds_of_the_plans_settings() {
    let plan = Plan { server_settings: Some(ServerSettings::from_seed(1)), ..generated(1) };
    let bounds = plan.adjust_bounds(whitewater_target::promises(BUNDLED, 5).unwrap());
    let fewer = Dimension::Nodes.candidates(&plan.with_bounds(Some(bounds)), true).remove(0);
    let kept = fewer.bounds.unwrap();
    assert_eq!((fewer.nodes, kept.timeouts_ms), (3, bounds.timeouts_ms));
    assert_eq!(kept.undisturbed_ms, bounds.undisturbed_ms);
}
