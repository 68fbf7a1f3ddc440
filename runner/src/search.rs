//! Chooses among drawn plans the one that is likely to lead a cluster where no earlier run has been.
//!
//! Where a plan leads is tried in the simulator, which lives through a minute in half a second. A server of others
//! elects and recovers in its own time, so it is a forecast; what the run did meet is read from its own record.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use rayon::prelude::*;

use crate::dice::Dice;
use crate::nemesis::{Needs, PlannedFault, family, find};
use crate::plan::Plan;
use crate::sim;

/// Plans to choose from. More find little more, as they are drawn alike.
pub(crate) const CANDIDATES: u64 = 12;
/// Of a longer plan so much is tried, milliseconds: what follows is more of the same.
const TRIED_MS: u64 = 60_000;
/// Operations a second with which it is tried, at most.
const RATE_TRIED: u32 = 200;
/// Separates these draws from those of a plan.
const PURPOSE: u64 = 4;
/// Seeds stay below it, so that a person can type them.
const SEED_END: u64 = 100_000_000;

/// The seeds to choose from: this one, and others that the next seed does not have as well.
pub(crate) fn candidates(seed: u64) -> impl Iterator<Item = u64> {
    let mut dice = Dice::new(seed, PURPOSE);
    std::iter::once(seed).chain((1..CANDIDATES).map(move |_| dice.below(SEED_END)))
}

/// What a plan would lead to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Forecast {
    /// Situations that no run has met.
    pub(crate) new: usize,
    /// All that it would meet.
    pub(crate) met: usize,
}

/// Of these plans the one that would meet most situations beside those `seen`; `None`: there are no plans.
pub(crate) fn choose(plans: Vec<Plan>, seen: &BTreeSet<String>) -> Option<(Plan, Forecast)> {
    let tried = plans.into_par_iter().enumerate().map(|(place, plan)| {
        let met = sim::situations(&beginning(&plan));
        let forecast = Forecast { new: met.difference(seen).count(), met: met.len() };
        (forecast, Reverse(place), plan)
    });
    // The first of equals, whoever was done sooner.
    let best = tried.max_by_key(|(forecast, place, _)| (*forecast, *place))?;
    Some((best.2, best.0))
}

/// What of a plan a simulated cluster can live through: its beginning, without what only real machines have.
fn beginning(plan: &Plan) -> Plan {
    let time_ms = plan.time_ms.min(TRIED_MS);
    let is_simulated = |name: &str| family(name).is_some_and(|it| it.needs != Needs::OtherBuild);
    let is_tried = |fault: &PlannedFault| {
        fault.end_ms() <= time_ms && find(&fault.fault).is_some_and(|(it, _)| is_simulated(it.name))
    };
    let mut plan = Plan { time_ms, is_calm: true, target: None, ..plan.clone() };
    // Situations are those of nodes, and clients are most of the work.
    if !(1..RATE_TRIED).contains(&plan.workload.rate) {
        plan.workload.rate = RATE_TRIED;
    }
    plan.faults.retain(is_tried);
    plan.families.retain(|name| is_simulated(name));
    plan
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nemesis::default_families;
    use crate::plan::{PlanSettings, WorkloadPlan};
    use crate::tempo::Tempo;

    fn plan(families: Vec<String>) -> Plan {
        let settings = PlanSettings {
            seed: 1,
            nodes: 3,
            time_ms: 8_000,
            workload: WorkloadPlan { rate: 200, ..WorkloadPlan::of_tests() },
            families,
            extras: Vec::new(),
            snapshot_entries: None,
            is_led: true,
            tempo: Tempo::default(),
        };
        Plan::new(settings).unwrap()
    }

    #[test]
    fn the_plan_that_leads_to_more_is_chosen_and_what_was_seen_is_no_news() {
        let (calm, wild) = (plan(Vec::new()), plan(default_families()));
        let plans = || vec![calm.clone(), wild.clone(), wild.clone()];
        let (chosen, forecast) = choose(plans(), &BTreeSet::new()).unwrap();
        assert_eq!(chosen, wild);
        assert!(forecast.new == forecast.met && forecast.new > 10, "{forecast:?}");
        let seen = sim::situations(&beginning(&wild));
        let (_, forecast) = choose(vec![wild.clone()], &seen).unwrap();
        assert_eq!(forecast, Forecast { new: 0, met: seen.len() });
        assert_eq!(choose(Vec::new(), &seen), None);
    }

    #[test]
    fn seeds_that_follow_each_other_choose_among_different_plans() {
        let all: BTreeSet<u64> = (1..=20).flat_map(candidates).collect();
        assert_eq!(all.len() as u64, 20 * CANDIDATES);
    }
}
