//! The frequency of an event over several runs, with its confidence interval.

/// A frequency: `hits` out of `runs`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Rate {
    /// The number of runs in which the event occurred.
    pub hits: u64,
    /// The total number of runs.
    pub runs: u64,
}

impl Rate {
    /// The 95% confidence interval of the rate, between 0 and 1. This is the Wilson score interval,
    /// which is also accurate for few runs and for rates near 0 or 1
    /// (<https://doi.org/10.1080/01621459.1927.10502953>).
    pub fn interval(self) -> (f64, f64) {
        const Z: f64 = 1.959_964;
        let runs = self.runs.max(1) as f64;
        let share = self.hits as f64 / runs;
        let centre = share + Z * Z / (2.0 * runs);
        let reach = Z * (share * (1.0 - share) / runs + Z * Z / (4.0 * runs * runs)).sqrt();
        let scale = 1.0 + Z * Z / runs;
        (((centre - reach) / scale).max(0.0), ((centre + reach) / scale).min(1.0))
    }

    /// The number of runs needed to see the event at least once with 95% probability, at the
    /// observed rate. `None` if it never occurred.
    pub fn runs_for_95(self) -> Option<u64> {
        let misses = 1.0 - self.hits as f64 / self.runs.max(1) as f64;
        (self.hits > 0).then(|| (0.05f64.ln() / misses.ln()).ceil().max(1.0) as u64)
    }
}

impl std::fmt::Display for Rate {
    /// Formats as `8 of 10 (95 % CI 49–94 %)`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { hits, runs } = self;
        if *runs == 0 {
            return f.write_str("no run");
        }
        let (low, high) = self.interval();
        write!(f, "{hits} of {runs} (95 % CI {:.0}–{:.0} %)", low * 100.0, high * 100.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interval_is_wide_for_few_runs_and_never_leaves_0_to_1() {
        let percent = |hits, runs| {
            let (low, high) = Rate { hits, runs }.interval();
            ((low * 100.0).round(), (high * 100.0).round())
        };
        // Published value: 0 of 40 is compatible with a rate of up to 9%.
        assert_eq!(percent(0, 40), (0.0, 9.0));
        assert_eq!(percent(8, 10), (49.0, 94.0));
        assert_eq!(percent(7, 40), (9.0, 32.0));
        assert_eq!(percent(3, 3), (44.0, 100.0));
        assert_eq!(percent(0, 0), (0.0, 79.0), "zero runs give almost no information");
        assert_eq!(Rate { hits: 8, runs: 10 }.to_string(), "8 of 10 (95 % CI 49–94 %)");
        assert_eq!(Rate::default().to_string(), "no run");
    }

    #[test]
    fn a_rare_event_needs_many_runs() {
        let runs = |hits, runs| Rate { hits, runs }.runs_for_95();
        assert_eq!((runs(4, 100), runs(1, 10), runs(1, 2)), (Some(74), Some(29), Some(5)));
        assert_eq!((runs(3, 5), runs(5, 5)), (Some(4), Some(1)));
        assert_eq!((runs(0, 5), runs(0, 0)), (None, None));
    }
}
