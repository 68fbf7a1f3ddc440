//! Decides which variant to run next, and which is the best. This module is pure logic.
//!
//! Confirming a fix takes runs that pass, and their number falls as the rate rises. So a variant's score is its
//! expected failures per second of such a run.

use std::time::Duration;

use whitewater_engine::reproducer::Measured;
use whitewater_engine::reproducer::rule::{HITS, PASSES_MIN, Shown};

/// The selection ends when the variant with the highest score has this many failures.
const WINNING_HITS: usize = 3;
/// The time that a run takes besides its fault phase.
const OVERHEAD: Duration = Duration::from_secs(2);
/// A higher rate saves no runs, because a fix must always pass [`PASSES_MIN`].
const RATE_MAX: f64 = (3 * HITS) as f64 / PASSES_MIN as f64;

/// One run of a variant.
pub(super) struct Trial {
    pub(super) variant: usize,
    pub(super) shown: Shown,
    pub(super) took: Duration,
}

#[derive(Default)]
pub(super) struct Ranking {
    /// The planned seconds of a run of each variant, and how much the variant is preferred.
    variants: Vec<(f64, f64)>,
    trials: Vec<Trial>,
    /// The trials of earlier series, and the number of runs at a time in this one.
    series: (usize, usize),
}

impl Ranking {
    pub(super) fn add(&mut self, time: Duration, worth: f64) {
        self.variants.push(((time + OVERHEAD).as_secs_f64(), worth));
    }

    pub(super) fn begin(&mut self, width: usize) {
        self.series = (self.trials.len(), width);
    }

    pub(super) fn record(&mut self, trial: Trial) {
        self.trials.push(trial);
    }

    pub(super) fn has_seen(&self, shown: &Shown) -> bool {
        self.trials.iter().any(|it| it.shown == *shown)
    }

    /// The runs of one variant, or of all.
    pub(super) fn runs(&self, variant: Option<usize>) -> u64 {
        self.trials.iter().filter(|it| variant.is_none_or(|own| own == it.variant)).count() as u64
    }

    fn failures(&self, variant: usize) -> usize {
        self.trials.iter().filter(|it| it.variant == variant && it.shown == Shown::Same).count()
    }

    /// This overstates the rate of a variant that was selected for it.
    pub(super) fn rate(&self, variant: usize) -> Measured {
        Measured {
            failed: self.failures(variant) as u64,
            runs: self.runs(Some(variant)),
            ..Measured::default()
        }
    }

    pub(super) fn time_per_failure(&self, variant: usize) -> Duration {
        let took: Duration =
            self.trials.iter().filter(|it| it.variant == variant).map(|it| it.took).sum();
        took / self.failures(variant).max(1) as u32
    }

    /// The variant of the next run. It ignores the results that could still be pending, so that a resumed command, which
    /// gets them at once, chooses the same. `None` means that an earlier result is needed first.
    pub(super) fn next(&self, pending: &[&usize]) -> Option<usize> {
        let (earlier, width) = self.series;
        let known = (self.trials.len() + pending.len() + 1).saturating_sub(width).max(earlier);
        let (known, ignored) = self.trials.split_at_checked(known)?;
        let open = Vec::from_iter(
            ignored.iter().map(|it| it.variant).chain(pending.iter().map(|it| **it)),
        );
        self.highest(known, &open, |_| true)
    }

    /// The best of the variants that have failed.
    pub(super) fn best(&self) -> Option<usize> {
        self.highest(&self.trials, &[], |it| self.failures(*it) > 0)
    }

    pub(super) fn is_settled(&self) -> bool {
        self.highest(&self.trials, &[], |_| true)
            .is_some_and(|it| self.failures(it) >= WINNING_HITS)
    }

    fn highest(
        &self,
        trials: &[Trial],
        open: &[usize],
        is_wanted: impl Fn(&usize) -> bool,
    ) -> Option<usize> {
        let scores = (0..self.variants.len())
            .rev()
            .filter(is_wanted)
            .map(|it| (it, self.score(it, trials, open)));
        scores.max_by(|one, other| one.1.total_cmp(&other.1)).map(|it| it.0)
    }

    fn score(&self, variant: usize, trials: &[Trial], open: &[usize]) -> f64 {
        let own = || trials.iter().filter(|it| it.variant == variant);
        let count = |shown| own().filter(|it| it.shown == shown).count() as f64;
        let (runs, failed, passed) =
            (own().count() as f64, count(Shown::Same), count(Shown::Passed));
        let open = open.iter().filter(|it| **it == variant).count() as f64;
        // Laplace's rule. A run that neither fails nor passes counts twice, because such runs could not confirm a fix.
        let rate = (failed + 1.0) / (2.0 * runs - failed - passed + 2.0 + open / 3.0);
        let (planned_s, worth) = self.variants[variant];
        let pace = self.pace(own()).or_else(|| self.pace(trials.iter())).unwrap_or(1.0);
        worth * rate.min(RATE_MAX) / (planned_s * pace)
    }

    /// The seconds that these runs took for each planned one. A run with a violation ends early, and is left out.
    fn pace<'a>(&self, trials: impl Iterator<Item = &'a Trial>) -> Option<f64> {
        let (took_s, planned_s) =
            trials.filter(|it| it.shown == Shown::Passed).fold((0.0, 0.0), |sums, it| {
                (sums.0 + it.took.as_secs_f64(), sums.1 + self.variants[it.variant].0)
            });
        (took_s > 0.0).then(|| took_s / planned_s)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    /// Runs variants that have a planned time, a real time and a failure in every nth run, with results that come `late`.
    fn select(variants: &[(u64, u64, u64)], late: usize) -> (Option<usize>, Vec<usize>) {
        let (mut ranking, mut pending) = (Ranking::default(), VecDeque::new());
        variants.iter().for_each(|it| ranking.add(Duration::from_secs(it.0), 1.0));
        ranking.begin(2);
        while !ranking.is_settled() {
            while pending.len() <= late
                && let Some(next) = ranking.next(&Vec::from_iter(&pending))
            {
                pending.push_back(next);
            }
            let variant = pending.pop_front().unwrap();
            let (_, took_s, every) = variants[variant];
            let fails = (ranking.runs(Some(variant)) + 1) % every == 0;
            let shown = if fails { Shown::Same } else { Shown::Passed };
            ranking.record(Trial { variant, shown, took: Duration::from_secs(took_s) });
        }
        (ranking.best(), ranking.trials.iter().map(|it| it.variant).collect())
    }

    #[test]
    fn the_variant_with_the_most_failures_per_second_wins() {
        assert_eq!(
            select(&[(30, 30, 1), (2, 2, 2)], 0).0,
            Some(1),
            "although the other always fails"
        );
        assert_eq!(select(&[(2, 2, 50), (8, 8, 1)], 0).0, Some(1), "although the other is shorter");
        assert_eq!(
            select(&[(2, 20, 2), (2, 2, 3)], 0).0,
            Some(1),
            "although their plans are equally long"
        );
    }

    #[test]
    fn the_choices_do_not_depend_on_when_results_arrive() {
        let variants = [(2, 2, 7), (3, 4, 3), (4, 4, 2), (9, 9, 1)];
        assert_eq!(
            [select(&variants, 1), select(&variants, 5)],
            [0, 0].map(|late| select(&variants, late))
        );
    }
}
