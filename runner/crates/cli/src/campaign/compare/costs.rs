//! Collects the costs of a deterministic comparison's runs, and says when more pairs are not needed.

use std::collections::BTreeMap;

use anyhow::Context;
use whitewater_checker::Verdict;
use whitewater_checker::internal::costs::{ComparedCosts, RunCosts};
use whitewater_checker::store::run_folder::comparison::{
    ComparisonOutcome, ComparisonRecord, MeasureResult, Side,
};

use crate::campaign::child_run::RunResult;

/// The most pairs, if `--runs` does not say.
const PAIRS_MAX: u32 = 50;
/// Equal costs are often known sooner, but each pair also looks for a violation, and for a cost that only some plans show.
pub(super) const PAIRS_TO_PASS: u32 = 10;

pub(super) struct Costs {
    runs: BTreeMap<u32, [Option<RunCosts>; 2]>,
    pub(super) compared: ComparedCosts,
    /// Whether the user has left the number of pairs open.
    is_open_ended: bool,
}

impl Costs {
    pub(super) fn new(is_open_ended: bool) -> Self {
        Self { runs: BTreeMap::new(), compared: ComparedCosts::default(), is_open_ended }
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
        let has = |word| self.compared.with(word).next().is_some();
        let needed = match record.judgement.outcome {
            _ if has(MeasureResult::Worse) => return Some("a regression is already confirmed"),
            ComparisonOutcome::Same | ComparisonOutcome::Better => PAIRS_TO_PASS,
            // Rates of violations and of undecided runs need more.
            _ => 2 * PAIRS_TO_PASS,
        };
        (self.is_open_ended && made >= needed && !has(MeasureResult::CantTell))
            .then_some("no cost is undecided")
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
        (5..PAIRS_MAX).find(|it| costs.reason_to_end(&record, *it).is_some())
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
