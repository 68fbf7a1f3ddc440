//! Coverage-guided plan selection: picks the plan most likely to reach cluster states that earlier
//! runs did not.
//!
//! Each candidate is tried in the simulator, which takes about half a second per simulated minute.
//! This is only a forecast, because a third-party server has its own timing. Actual coverage is
//! read from the run's record.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use rayon::prelude::*;

use crate::engine::nemesis::{PlannedFault, Requirement, family, find};
use crate::engine::plan::Plan;
use crate::engine::rng::Stream;
use crate::sim;

/// The number of candidate plans. More would add little, because all come from the same
/// distribution.
pub(crate) const CANDIDATES: u64 = 12;
/// Only this many milliseconds of a plan are simulated. The rest is similar.
const SIMULATED_MS: u64 = 60_000;
/// The maximum operations per second in the simulation.
const SIMULATED_RATE: u32 = 200;
/// Seeds stay below this, so that they are easy to type.
const SEED_END: u64 = 100_000_000;

/// The candidate seeds: `seed` itself and others derived from it. Consecutive seeds get different
/// candidates.
pub(crate) fn candidates(seed: u64) -> impl Iterator<Item = u64> {
    let mut rng = Stream::Search.of(seed);
    std::iter::once(seed).chain((1..CANDIDATES).map(move |_| rng.below(SEED_END)))
}

/// The predicted state coverage of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Forecast {
    /// The number of states that no earlier run covered.
    pub(crate) new: usize,
    /// The total number of states covered.
    pub(crate) covered: usize,
}

/// Picks the plan that covers the most states not in `seen`. Returns `None` if there are no plans.
pub(crate) fn choose(plans: Vec<Plan>, seen: &BTreeSet<String>) -> Option<(Plan, Forecast)> {
    let tried = plans.into_par_iter().enumerate().map(|(index, plan)| {
        let met = sim::covered_states(&simulated_prefix(&plan));
        let forecast = Forecast { new: met.difference(seen).count(), covered: met.len() };
        (forecast, Reverse(index), plan)
    });
    // Ties go to the earliest plan, so the result does not depend on thread timing.
    let best = tried.max_by_key(|(forecast, index, _)| (*forecast, *index))?;
    Some((best.2, best.0))
}

/// The part of a plan that can be simulated: its beginning, without faults that need a second
/// build.
fn simulated_prefix(plan: &Plan) -> Plan {
    let time_ms = plan.time_ms.min(SIMULATED_MS);
    let is_simulated =
        |name: &str| family(name).is_some_and(|it| it.needs != Requirement::OtherBuild);
    let is_tried = |fault: &PlannedFault| {
        fault.end_ms() <= time_ms && find(&fault.fault).is_some_and(|(it, _)| is_simulated(it.name))
    };
    let mut plan = Plan { time_ms, is_calm: true, target: None, ..plan.clone() };
    // Coverage depends on the nodes, while clients account for most of the simulation time.
    if !(1..SIMULATED_RATE).contains(&plan.workload.rate) {
        plan.workload.rate = SIMULATED_RATE;
    }
    plan.faults.retain(is_tried);
    plan.families.retain(|name| is_simulated(name));
    plan
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::nemesis::default_families;
    use crate::engine::plan::{PlanSettings, WorkloadPlan};
    use crate::engine::timing::Timing;

    fn plan(families: Vec<String>) -> Plan {
        let settings = PlanSettings {
            seed: 1,
            nodes: 3,
            time_ms: 8_000,
            workload: WorkloadPlan { rate: 200, ..WorkloadPlan::for_tests() },
            families,
            extras: Vec::new(),
            snapshot_entries: None,
            reports_leader: true,
            features: Default::default(),
            timing: Timing::default(),
        };
        Plan::new(settings).unwrap()
    }

    #[test]
    fn the_plan_with_the_most_new_coverage_is_chosen() {
        let (calm, wild) = (plan(Vec::new()), plan(default_families()));
        let plans = || vec![calm.clone(), wild.clone(), wild.clone()];
        let (chosen, forecast) = choose(plans(), &BTreeSet::new()).unwrap();
        assert_eq!(chosen, wild);
        assert!(forecast.new == forecast.covered && forecast.new > 10, "{forecast:?}");
        let seen = sim::covered_states(&simulated_prefix(&wild));
        let (_, forecast) = choose(vec![wild.clone()], &seen).unwrap();
        assert_eq!(forecast, Forecast { new: 0, covered: seen.len() });
        assert_eq!(choose(Vec::new(), &seen), None);
    }

    #[test]
    fn consecutive_seeds_have_different_candidates() {
        let all: BTreeSet<u64> = (1..=20).flat_map(candidates).collect();
        assert_eq!(all.len() as u64, 20 * CANDIDATES);
    }
}
