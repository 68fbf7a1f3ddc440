//! Gives most of each scenario's time to lean runs. A fault costs up to four times as much CPU time in a full one, but only those
//! have large values and a high load.
//!
//! A lean run does not repeat the required faults. It follows a full run of its scenario, whose verdict counts for the
//! campaign, so a campaign cannot pass without them.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::campaign::configuration::Scenario;
use crate::console::flags::NO_FAULTS;
use crate::console::run_options;

pub(super) const FLAG: &str = "--lean";

/// Lean runs get this many times as much time as full ones. `.ci/real-bugs` has the same figure.
const LEAN_FACTOR: u32 = 3;

/// For each scenario that can be lean, the time that its full and its lean runs have had.
#[derive(Debug, Default)]
pub(super) struct LeanShare(BTreeMap<String, [Duration; 2]>);

impl LeanShare {
    /// The flag is refused together with a program or objectives, or if the fault phase is too short for its rate.
    pub(super) fn new(scenarios: &[Scenario]) -> Self {
        let is_open = |it: &&Scenario| {
            it.expect().is_none()
                && it.text("lean").is_none()
                && it.text("faults") != Some(NO_FAULTS)
                && run_options::validate(&[it.run_args(false), vec![FLAG.into()]].concat()).is_ok()
        };
        Self(
            scenarios
                .iter()
                .filter(is_open)
                .map(|it| (it.name.clone(), Default::default()))
                .collect(),
        )
    }

    pub(super) fn is_due(&self, scenario: &str) -> bool {
        self.0.get(scenario).is_some_and(|[full, lean]| *lean < LEAN_FACTOR * *full)
    }

    pub(super) fn add(&mut self, scenario: &str, is_lean: bool, took: Duration) {
        self.0.get_mut(scenario).into_iter().for_each(|it| it[usize::from(is_lean)] += took);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lean_runs_follow_a_full_one_and_get_three_quarters_of_the_time() {
        let kinds = |key: &str, value: &str| {
            let mut share = LeanShare::new(&[Scenario::default().with(key, value)]);
            String::from_iter((0..6).map(|_| {
                let is_lean = share.is_due("");
                share.add("", is_lean, Duration::from_secs(if is_lean { 20 } else { 25 }));
                if is_lean { 'l' } else { 'F' }
            }))
        };
        assert_eq!(kinds("time", "20s"), "FllllF");
        for (key, value) in
            [("lean", "false"), ("faults", "none"), ("slo", "served>=80%"), ("expect", "violation")]
        {
            assert_eq!(kinds(key, value), "FFFFFF", "{key}");
        }
    }
}
