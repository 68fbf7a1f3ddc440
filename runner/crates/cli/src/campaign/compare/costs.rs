//! Collects the costs of a deterministic comparison's runs, and says when more pairs are not needed.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context;
use whitewater_checker::Verdict;
use whitewater_checker::internal::costs::{ComparedCosts, RunCosts};
use whitewater_checker::store::run_folder::comparison::{
    ComparisonOutcome, ComparisonRecord, MeasureResult, Side,
};

use crate::campaign::child_run::RunResult;

/// The most pairs, if `--runs` does not say.
const PAIRS_MAX: u32 = 50;
/// The first pairs are brief, because it is their number that rules out chance, not their length.
const BRIEF_PAIRS: u32 = 8;
/// A pass also takes this many pairs with the full load.
const FULL_PAIRS: usize = 2;
/// Rates of violations and of undecided runs need this many pairs.
const PAIRS_FOR_RATES: u32 = 20;

#[derive(Default)]
pub(super) struct Costs {
    runs: BTreeMap<u32, [Option<RunCosts>; 2]>,
    pub(super) compared: ComparedCosts,
    /// Whether the user has left the number of pairs open.
    is_open_ended: bool,
    /// The pairs that are not brief.
    full: BTreeSet<u32>,
}

impl Costs {
    pub(super) fn new(is_open_ended: bool) -> Self {
        Self { is_open_ended, ..Self::default() }
    }

    pub(super) fn pairs_wanted(&self, runs: u32) -> u32 {
        if self.is_open_ended { PAIRS_MAX } else { runs }
    }

    pub(super) fn add_run(
        &mut self,
        pair: u32,
        side: Side,
        ended: &RunResult,
        margin: f64,
    ) -> anyhow::Result<()> {
        // A run with a violation may have ended early.
        let is_whole = matches!(ended.verdict(), Some(Verdict::Pass | Verdict::Undecided));
        let Some(folder) = ended.folder.as_deref().filter(|it| is_whole && it.exists()) else {
            return Ok(());
        };
        let costs =
            RunCosts::of_run(folder).with_context(|| format!("read {}", folder.display()))?;
        self.runs.entry(pair).or_default()[usize::from(side == Side::B)] = Some(costs);
        let pairs =
            self.runs.iter().filter_map(|(pair, [a, b])| Some((*pair, [a.as_ref()?, b.as_ref()?])));
        self.compared = ComparedCosts::of(&pairs.collect(), margin);
        Ok(())
    }

    /// Why the comparison needs no more than the `made` pairs of its record.
    pub(super) fn reason_to_end(
        &self,
        record: &ComparisonRecord,
        made: u32,
    ) -> Option<&'static str> {
        let has_enough = match record.judgement.outcome {
            _ if self.has(MeasureResult::Worse) => {
                return Some("a regression is already confirmed");
            }
            ComparisonOutcome::Same | ComparisonOutcome::Better => self.full.len() >= FULL_PAIRS,
            _ => made >= PAIRS_FOR_RATES,
        };
        (self.is_open_ended && has_enough && !self.has(MeasureResult::CantTell))
            .then_some("no cost is undecided")
    }

    /// Decides whether this pair, the next one, should be brief.
    pub(super) fn wants_brief(&mut self, pair: u32) -> bool {
        self.full
            .extend((pair > BRIEF_PAIRS && !self.has(MeasureResult::CantTell)).then_some(pair));
        !self.full.contains(&pair)
    }

    fn has(&self, word: MeasureResult) -> bool {
        self.compared.with(word).next().is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of pairs after which a comparison ends whose one cost has this result.
    fn ends_after(is_open_ended: bool, word: &str, outcome: ComparisonOutcome) -> Option<u32> {
        let cost = serde_json::json!({"name": "", "unit": "count", "a": 1, "b": 1, "pairs": {}, "margin": 0.1, "word": word});
        let (mut costs, mut record) = (Costs::new(is_open_ended), ComparisonRecord::default());
        (costs.compared.compared, record.judgement.outcome) =
            (vec![serde_json::from_value(cost).unwrap()], outcome);
        (5..PAIRS_MAX).find(|pair| {
            assert_eq!(costs.wants_brief(*pair), *pair <= 8 || word == "cant-tell");
            costs.reason_to_end(&record, *pair).is_some()
        })
    }

    #[test]
    fn a_comparison_stops_when_it_knows() {
        assert_eq!(ends_after(false, "worse", ComparisonOutcome::Worse), Some(5));
        assert_eq!(ends_after(true, "same", ComparisonOutcome::Same), Some(10));
        assert_eq!(ends_after(true, "same", ComparisonOutcome::BothBroken), Some(20));
        assert_eq!(ends_after(true, "cant-tell", ComparisonOutcome::Undecided), None);
        assert_eq!(
            ends_after(false, "same", ComparisonOutcome::Same),
            None,
            "`--runs` asks for all pairs"
        );
    }
}
