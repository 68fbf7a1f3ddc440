//! Derives fault durations and timeouts from the speed of the server under test.
//!
//! A target file only estimates that speed. The first faults of a run measure it, and the rest of
//! the schedule is planned from the result.

use std::time::Duration;

use whitewater_checker::recording::bounds::LivenessBounds;
use whitewater_target::Target;

/// Minimum timeouts, in milliseconds. They apply even to fast servers, because the machine may be
/// busy.
const START_LEAST_MS: u64 = 30_000;
const RESTART_LEAST_MS: u64 = 10_000;
const SETTLING_LEAST_MS: u64 = 10_000;
const FAILOVER_LEAST_MS: u64 = 15_000;
const ADMIN_LEAST_MS: u64 = 500;
/// After this many elections' worth of time, the cluster should be serving and followers should
/// have caught up.
const ELECTIONS_TO_SETTLE: u64 = 5;
/// The lower bound of `isolation_ms` until the election time has been measured. With the settings
/// of openraft's examples an election takes up to 6 s, because no node votes during the leader's
/// lease.
const UNMEASURED_ISOLATION_MS: u64 = 9_000;
/// The shortest election time that a schedule is planned for. With a shorter one, too few client
/// operations would fall into a fault.
const ELECTION_LEAST_MS: u64 = 300;
/// Measured times are rounded up to a multiple of this.
const RESOLUTION_MS: u64 = 50;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// The typical time from losing a leader until a new one serves requests.
    pub election_ms: u64,
    /// The longest time for which a fault isolates a leader to force an election.
    pub isolation_ms: u64,
    /// The typical time from starting a node until it responds.
    pub boot_ms: u64,
    /// The longest time from starting a node until it has rejoined the cluster.
    pub restart_ms: u64,
}

/// The election and restart times that a run's faults have shown.
#[derive(Clone, Debug, Default)]
pub struct Samples {
    pub elections_ms: Vec<u64>,
    pub restarts_ms: Vec<u64>,
}

/// The timing of the bundled server, whose election timeout is at most 600 ms.
impl Default for Timing {
    fn default() -> Self {
        let (boot_ms, restart_ms) = (RESOLUTION_MS, RESTART_LEAST_MS);
        Self { election_ms: 700, isolation_ms: 2_500, boot_ms, restart_ms }
    }
}

impl Timing {
    /// The timing that a target declares.
    pub fn for_target(target: &dyn Target) -> Self {
        if target.capabilities().has_known_timing {
            return Self::default();
        }
        let lifecycle = target.profile().manner;
        let election_ms = millis(lifecycle.election);
        Self {
            election_ms,
            isolation_ms: UNMEASURED_ISOLATION_MS.max(3 * election_ms),
            restart_ms: RESTART_LEAST_MS.max(millis(lifecycle.ready_within)),
            ..Self::default()
        }
    }

    /// The timing of the fastest server that is planned for.
    pub(crate) fn fastest(self) -> Self {
        self.measured(&Samples { elections_ms: vec![0], restarts_ms: vec![0] })
    }

    /// The samples that are not outages. A bug that delays failover must not raise its own liveness bound.
    pub fn ordinary_elections(self, samples: &Samples) -> Vec<u64> {
        samples
            .elections_ms
            .iter()
            .copied()
            .filter(|it| *it <= self.fails_over_within_ms())
            .collect()
    }

    /// Replaces the estimates with the medians of the samples, as far as there are any.
    pub fn measured(self, samples: &Samples) -> Self {
        let median = |samples: &[u64]| {
            let mut sorted = samples.to_vec();
            sorted.sort_unstable();
            Some(sorted.get(sorted.len() / 2)?.max(&1).next_multiple_of(RESOLUTION_MS))
        };
        let election_ms =
            median(&self.ordinary_elections(samples)).map(|it| it.max(ELECTION_LEAST_MS));
        Self {
            election_ms: election_ms.unwrap_or(self.election_ms),
            isolation_ms: election_ms.map_or(self.isolation_ms, |it| it * 7 / 2),
            boot_ms: median(&samples.restarts_ms).unwrap_or(self.boot_ms),
            ..self
        }
    }

    /// The timing for timeouts: a measurement can lengthen them, but not shorten them.
    pub fn at_least(self, other: Self) -> Self {
        Self { election_ms: self.election_ms.max(other.election_ms), ..self }
    }

    /// How long a new cluster may take to elect a leader, and then again to serve its first
    /// request.
    pub fn starts_within_ms(self) -> u64 {
        START_LEAST_MS.max(self.restart_ms)
    }

    /// How long followers may take to catch up, or a running cluster to elect a leader.
    pub fn settles_within_ms(self) -> u64 {
        SETTLING_LEAST_MS.max(ELECTIONS_TO_SETTLE * self.election_ms)
    }

    /// How long the cluster may take to serve again after a fault, including node restarts.
    pub fn recovers_within_ms(self) -> u64 {
        self.settles_within_ms().max(self.restart_ms)
    }

    /// How long a required fault waits for another leader to acknowledge a write.
    pub(crate) fn fails_over_within_ms(self) -> u64 {
        FAILOVER_LEAST_MS.max(self.settles_within_ms())
    }

    /// How long a node may take to respond to one admin request.
    pub fn admin_answers_within_ms(self) -> u64 {
        ADMIN_LEAST_MS.max(2 * self.election_ms)
    }

    /// The liveness bounds of a target whose election timeouts are unknown. Unless it states a
    /// `limit`, an outage is only a violation if it is longer than the `recovery` check allows too.
    pub fn liveness_bounds(self, limit: Option<Duration>) -> LivenessBounds {
        let cautious_ms = self.recovers_within_ms().max(2 * self.fails_over_within_ms());
        let within_ms = limit.map_or(cautious_ms, millis);
        LivenessBounds {
            leader_within_ms: Some(within_ms),
            service_within_ms: Some(within_ms),
            service_expected_ms: limit.is_none().then(|| self.fails_over_within_ms()),
            ..LivenessBounds::default()
        }
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// The longest accepted duration. A plan of this length still fits in memory, and no clock
/// overflows.
pub const LONGEST: Duration = Duration::from_hours(30 * 24);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DurationError {
    #[error("expected a duration such as 300ms, 20s or 5m")]
    Syntax,
    #[error("expected a duration of at most {}h", LONGEST.as_secs() / 3600)]
    TooLong,
    #[error("expected a duration greater than zero")]
    NotPositive,
}

/// Parses a duration such as 300ms, 20s, 5m or 1m30s.
pub fn parse_duration(text: &str) -> Result<Duration, DurationError> {
    let parsed: jiff::SignedDuration = text.parse().map_err(|_| DurationError::Syntax)?;
    match Duration::try_from(parsed) {
        Ok(duration) if duration > LONGEST => Err(DurationError::TooLong),
        Ok(duration) if !duration.is_zero() => Ok(duration),
        _ => Err(DurationError::NotPositive),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_measurement_replaces_the_estimate_and_ignores_one_outlier() {
        let declared = Timing { election_ms: 3_000, isolation_ms: 9_000, ..Timing::default() };
        let samples = Samples { elections_ms: vec![1_420, 9_000, 300], restarts_ms: vec![810] };
        let measured = declared.measured(&samples);
        assert_eq!((measured.election_ms, measured.boot_ms), (1_450, 850));
        assert_eq!(measured.at_least(declared).election_ms, 3_000);
        assert_eq!(declared.measured(&Samples::default()), declared);
        assert_eq!(declared.fastest().election_ms, ELECTION_LEAST_MS);
    }

    #[test]
    fn the_default_liveness_bound_is_no_stricter_than_recovery() {
        for (election_ms, restart_ms) in [(300, 10_000), (8_000, 40_000), (1_000, 120_000)] {
            let timing = Timing { election_ms, restart_ms, ..Timing::default() };
            let bounds = timing.liveness_bounds(None);
            assert!(bounds.service_within_ms >= Some(timing.recovers_within_ms()));
            assert!(bounds.service_expected_ms < bounds.service_within_ms);
        }
        let stated = Timing::default().liveness_bounds(Some(Duration::from_secs(4)));
        assert_eq!((stated.service_within_ms, stated.service_expected_ms), (Some(4_000), None));
    }

    #[test]
    fn an_outage_is_only_taken_for_an_election_if_the_target_declares_slow_ones() {
        let samples = Samples { elections_ms: vec![20_000, 400, 20_000], restarts_ms: vec![] };
        let measured = |election_ms| {
            Timing { election_ms, ..Timing::default() }.measured(&samples).election_ms
        };
        assert_eq!([1_000, 10_000].map(measured), [400, 20_000]);
    }
}
