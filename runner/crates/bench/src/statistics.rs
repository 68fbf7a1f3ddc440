//! Pure statistics for benchmarks: quantiles, spreads, ratios and the order of rounds.

use serde::Serialize;

use super::Contender;

/// A summary of a few samples. It uses the nearest rank, so every value is an actual sample.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(super) struct Distribution {
    pub(super) samples: usize,
    pub(super) min: f64,
    pub(super) p50: f64,
    pub(super) p90: f64,
    pub(super) max: f64,
}

impl Distribution {
    /// Returns `None` if there are no samples.
    pub(super) fn of(samples: impl IntoIterator<Item = f64>) -> Option<Distribution> {
        let mut sorted: Vec<f64> = samples.into_iter().collect();
        sorted.sort_by(f64::total_cmp);
        let (min, max) = (*sorted.first()?, *sorted.last()?);
        Some(Distribution {
            samples: sorted.len(),
            min,
            p50: nearest_rank(&sorted, 0.5),
            p90: nearest_rank(&sorted, 0.9),
            max,
        })
    }
}

/// The smallest sample that at least `quantile` of all samples do not exceed.
fn nearest_rank(sorted: &[f64], quantile: f64) -> f64 {
    let rank = (quantile * sorted.len() as f64).ceil() as usize;
    sorted[rank.clamp(1, sorted.len()) - 1]
}

/// The median and range of one metric over several rounds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(super) struct Spread {
    pub(super) median: f64,
    pub(super) min: f64,
    pub(super) max: f64,
}

impl Spread {
    /// Returns `None` if there are no rounds. For an even number, the median is the mean of the
    /// middle two.
    pub(super) fn of(rounds: impl IntoIterator<Item = f64>) -> Option<Spread> {
        let mut sorted: Vec<f64> = rounds.into_iter().collect();
        sorted.sort_by(f64::total_cmp);
        let (min, max) = (*sorted.first()?, *sorted.last()?);
        let middle = sorted.len() / 2;
        let median = if sorted.len() % 2 == 1 {
            sorted[middle]
        } else {
            f64::midpoint(sorted[middle - 1], sorted[middle])
        };
        Some(Spread { median, min, max })
    }

    /// The spread of `numerators[i] / denominators[i]`. Pairing adjacent rounds cancels out changes
    /// in machine speed.
    pub(super) fn of_ratios(numerators: &[f64], denominators: &[f64]) -> Option<Spread> {
        let pairs = numerators.iter().zip(denominators);
        Spread::of(
            pairs
                .filter(|(_, denominator)| **denominator > 0.0)
                .map(|(numerator, denominator)| numerator / denominator),
        )
    }
}

/// Orders the rounds as A B, B A, A B and so on, so that neither server always runs first.
pub(super) fn interleave(contenders: &[Contender], rounds: usize) -> Vec<Contender> {
    let mut order = Vec::with_capacity(contenders.len() * rounds);
    for round in 0..rounds {
        if round % 2 == 0 {
            order.extend(contenders.iter().copied());
        } else {
            order.extend(contenders.iter().rev().copied());
        }
    }
    order
}

#[cfg(test)]
mod tests {
    use super::Contender::{Bundled, Etcd};
    use super::*;

    #[test]
    fn quantiles_are_samples_by_nearest_rank() {
        let fifteen = Distribution::of((1..=15).rev().map(f64::from)).unwrap();
        assert_eq!(fifteen, Distribution { samples: 15, min: 1.0, p50: 8.0, p90: 14.0, max: 15.0 });
        let one = Distribution::of([7.5]).unwrap();
        assert_eq!(one, Distribution { samples: 1, min: 7.5, p50: 7.5, p90: 7.5, max: 7.5 });
        assert_eq!(Distribution::of([]), None);
    }

    #[test]
    fn a_spread_has_the_middle_round_and_both_ends() {
        assert_eq!(Spread::of([3.0, 1.0, 2.0]), Some(Spread { median: 2.0, min: 1.0, max: 3.0 }));
        assert_eq!(Spread::of([4.0, 1.0]), Some(Spread { median: 2.5, min: 1.0, max: 4.0 }));
        assert_eq!(Spread::of([]), None);
    }

    #[test]
    fn ratios_pair_rounds_by_number_and_skip_what_cannot_be_divided() {
        let spread = Spread::of_ratios(&[20.0, 30.0, 9.0], &[10.0, 10.0, 0.0]);
        assert_eq!(spread, Some(Spread { median: 2.5, min: 2.0, max: 3.0 }));
        assert_eq!(Spread::of_ratios(&[], &[]), None);
    }

    #[test]
    fn rounds_alternate_who_runs_first() {
        assert_eq!(interleave(&[Bundled, Etcd], 3), [Bundled, Etcd, Etcd, Bundled, Bundled, Etcd]);
        assert_eq!(interleave(&[Etcd], 2), [Etcd, Etcd]);
    }
}
