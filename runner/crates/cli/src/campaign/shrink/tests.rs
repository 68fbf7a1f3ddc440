//! Tests the search against fake runs whose failures the test controls.

use whitewater_checker::internal::{CrashPoint, DurabilityStep, Side};
use whitewater_checker::recording::target::BUNDLED;
use whitewater_schedule::nemesis::{Statement, TriggerKind, default_families};
use whitewater_schedule::plan::{Plan, PlanSettings, ServerSettings, WorkloadPlan};
use whitewater_schedule::rng::SeededRng;
use whitewater_schedule::timing::Timing;
use whitewater_schedule::workload::Load;

use super::edits::{Edit, positions};
use super::guesses::{Guess, Injected};
use super::search::{Attempt, Decided};
use super::*;

const DETERMINISTIC: Rules = Rules { wanted: MinHits::ANY_SEED, is_exact: true, adapts: true };
const SIMULATED: Rules = Rules { wanted: MinHits::EXACT, is_exact: true, adapts: false };
const REAL_TIME: Rules = Rules { wanted: MinHits::DEFAULT, is_exact: false, adapts: true };

fn generated(seed: u64) -> Plan {
    let settings = PlanSettings {
        seed,
        nodes: 5,
        time_ms: 30_000,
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

/// The ids of the plan's faults, without its waits.
fn ids(plan: &Plan) -> Vec<u32> {
    plan.faults.iter().filter(|it| !it.is_wait()).map(|it| it.id).collect()
}

/// A run that kept to its plan, and had its violation just after this fault.
fn clues(plan: &Plan, last: u32) -> Clues {
    let injected = |it: &Statement| Injected {
        id: it.id,
        span_ms: it.at_ms..it.end_ms(),
        ..Injected::default()
    };
    let injected: Vec<_> =
        plan.faults.iter().filter(|it| it.id <= last && !it.is_wait()).map(injected).collect();
    Clues {
        violation_ms: injected.last().map(|it| it.span_ms.start + 1),
        injected,
        ..Clues::default()
    }
}

struct Fake {
    search: Search,
    guesses: Vec<Guess>,
    tried: Vec<Plan>,
}

impl Fake {
    fn new(plan: &Plan, last: u32, rules: Rules) -> Self {
        let search = Search::new(plan.clone(), rules, rules.is_exact);
        Self { search, guesses: guesses(plan, &clues(plan, last)), tried: Vec::new() }
    }

    /// Goes on until the smallest plan has at most this many faults, or to the end.
    fn run(&mut self, enough: Option<usize>, mut fails: impl FnMut(&Plan) -> bool) -> &Plan {
        while enough.is_none_or(|it| self.search.smallest.size().faults > it)
            && let Some(attempt) = self.search.next(&self.guesses, &[])
        {
            assert!(self.tried.len() < 2_000, "the search does not terminate");
            assert_eq!(attempt.plan.validate(), Ok(()));
            assert!(
                !self.search.rules.is_exact || !self.tried.contains(&attempt.plan),
                "an exact run is repeated"
            );
            self.search.record(&attempt, fails(&attempt.plan));
            self.tried.push(attempt.plan);
        }
        &self.search.smallest
    }
}

#[test]
fn the_last_fault_is_found_in_a_few_short_runs_whichever_it_is() {
    let plan = generated(1);
    assert!(plan.size().faults >= 20, "{}", plan.size());
    for needed in ids(&plan) {
        let mut fake = Fake::new(&plan, needed, DETERMINISTIC);
        assert_eq!(ids(fake.run(Some(1), |it| ids(it).contains(&needed))), [needed]);
        let time_ms: u64 = fake.tried.iter().map(|it| it.time_ms).sum();
        assert!(
            fake.tried.len() <= 4 && time_ms < plan.time_ms,
            "{needed}: {} runs",
            fake.tried.len()
        );
    }
}

#[test]
fn a_complete_search_leaves_only_the_faults_and_settings_that_are_needed() {
    let mut plan = generated(3);
    plan.choices = [("a", "x"), ("b", "x"), ("value_bytes", "5000")]
        .map(|(name, it)| (name.into(), it.into()))
        .into();
    let all = ids(&plan);
    for needed in [[all[0], all[all.len() - 1]], [all[2], all[3]]] {
        let mut fake = Fake::new(&plan, needed[1], SIMULATED);
        let has_settings = |it: &Plan| {
            it.nodes == 5 && it.choices.contains_key("b") && it.choices.contains_key("value_bytes")
        };
        let found =
            fake.run(None, |it| needed.iter().all(|id| ids(it).contains(id)) && has_settings(it));
        assert_eq!((ids(found), found.nodes, found.workload.clients), (needed.to_vec(), 5, 1));
        assert_eq!(found.describe_choices().unwrap(), "choices: b=x, value_bytes=100");
        assert!(fake.search.is_minimal());
    }
}

#[test]
fn a_fault_is_not_moved_if_its_time_matters() {
    let plan = generated(4);
    let needed =
        plan.faults.iter().filter(|it| it.trigger.is_none() && !it.is_wait()).nth(6).unwrap();
    let is_there = |it: &Statement| (it.id, it.at_ms) == (needed.id, needed.at_ms);
    let mut fake = Fake::new(&plan, needed.id + 2, SIMULATED);
    assert_eq!(ids(fake.run(Some(1), |it| it.faults.iter().any(is_there))), [needed.id]);
}

#[test]
fn a_bug_that_needs_a_lucky_seed_is_shrunk_to_a_plan_with_that_seed() {
    let plan = generated(5);
    let needed = ids(&plan)[12];
    let fails = |it: &Plan| ids(it).contains(&needed) && it.seed % 5 == 4;
    let mut fake = Fake::new(&plan, needed, DETERMINISTIC);
    let found = fake.run(Some(1), fails);
    assert!(fails(found) && ids(found) == [needed]);
}

#[test]
fn in_real_time_a_plan_must_fail_twice() {
    let plan = generated(5);
    let needed = ids(&plan)[4];
    for salt in 0..4 {
        let (mut rng, mut luck) = (SeededRng::new(salt, 0), true);
        let mut fake = Fake::new(&plan, needed, REAL_TIME);
        // The first plan without the fault fails once, by chance.
        let fails = |it: &Plan| {
            if ids(it).contains(&needed) { !rng.one_in(5) } else { std::mem::take(&mut luck) }
        };
        assert_eq!(ids(fake.run(None, fails)), [needed]);
        assert_eq!(fake.search.rate.unwrap().hits, 2);
    }
}

#[test]
fn a_failure_that_never_recurs_has_no_result_and_gets_no_edits() {
    let plan = generated(1);
    let mut fake = Fake::new(&plan, 3, REAL_TIME);
    fake.run(None, |_| false);
    assert!(!fake.search.has_result() && fake.tried.len() <= 2 * fake.guesses.len());
}

#[test]
fn parallel_searches_give_the_same_result_as_a_plain_one() {
    let plan = generated(3);
    let needed = ids(&plan)[7];
    let fails = |it: &Plan| ids(it).contains(&needed);
    let plain = Fake::new(&plan, needed + 4, SIMULATED).run(None, fails).clone();
    for jobs in [2, 7] {
        let Fake { mut search, guesses, .. } = Fake::new(&plan, needed + 4, SIMULATED);
        loop {
            let mut running: Vec<Attempt> = Vec::new();
            while running.len() < jobs
                && let Some(next) = search.next(&guesses, &Vec::from_iter(&running))
            {
                running.push(next);
            }
            if running.is_empty() {
                break;
            }
            running
                .iter()
                .find(|it| matches!(search.record(it, fails(&it.plan)), Decided::Fails(_)));
        }
        assert_eq!(search.smallest, plain, "{jobs}");
    }
}

#[test]
fn guesses_name_the_step_at_which_a_node_was_crashed() {
    let is_armed = |it: &Statement| it.trigger.is_some_and(|it| it.on == TriggerKind::NewStep);
    let plan = (1..).map(generated).find(|it| it.faults.iter().any(is_armed)).unwrap();
    let armed = plan.faults.iter().find(|it| is_armed(it)).unwrap();
    let point = CrashPoint {
        step: DurabilityStep { call: "rename".into(), file: "*.tmp".into(), at_boot: false },
        side: Side::After,
    };
    let mut clues = clues(&plan, armed.id);
    clues.injected.last_mut().unwrap().step = Some(point.clone());
    let all = guesses(&plan, &clues);
    let alone = &all.iter().rfind(|it| ids(&it.plan) == [armed.id]).unwrap().plan.faults[0];
    assert_eq!(
        (alone.trigger.unwrap().on, &alone.step, alone.load),
        (TriggerKind::Step, &Some(point), Some(Load::Heavy))
    );
}

#[test]
fn the_rest_of_a_sequence_keeps_the_load_of_a_removed_statement() {
    let with_load = |plan: Plan| {
        let positions = positions(&plan.program);
        let has_rest = |id| positions.iter().any(|it| *it.0 != id && it.1.0 == positions[&id].0);
        let sets_load = |it: &&Statement| {
            it.load == Some(Load::Heavy) && positions[&it.id].1 == 0 && has_rest(it.id)
        };
        let first = plan.faults.iter().find(sets_load)?.clone();
        Some((plan, first))
    };
    let (plan, first) = &(1..=20).map(generated).find_map(with_load).unwrap();
    let positions = positions(&plan.program);
    let sequence_of = |it: &Statement| positions.get(&it.id).map(|it| it.0);
    let rest = Edit::Remove { ids: vec![first.id], closes_gaps: true }.apply(plan).unwrap();
    let load_of = |plan: &Plan, id| {
        let own =
            plan.faults.iter().filter(|it| sequence_of(it) == sequence_of(first) && it.id <= id);
        own.filter_map(|it| it.load).next_back()
    };
    let others: Vec<_> =
        rest.faults.iter().filter(|it| sequence_of(it) == sequence_of(first)).collect();
    assert!(!others.is_empty());
    for other in others {
        assert_eq!(load_of(&rest, other.id).unwrap_or_default(), load_of(plan, other.id).unwrap());
    }
}

#[test]
fn min_hits_are_parsed() {
    assert_eq!("2/3".parse(), Ok(MinHits::DEFAULT));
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
    let fewer = Edit::Nodes(3)
        .apply(&Plan { faults: Vec::new(), ..plan.with_bounds(Some(bounds)) })
        .unwrap();
    let kept = fewer.bounds.unwrap();
    assert_eq!((fewer.nodes, kept.timeouts_ms), (3, bounds.timeouts_ms));
    assert_eq!(kept.undisturbed_ms, bounds.undisturbed_ms);
}
