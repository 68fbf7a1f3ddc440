//! Derives fault durations and timeouts from the speed of the server under test.

use std::time::Duration;

use whitewater_target::{BUNDLED, Target};

/// Minimum timeouts, in milliseconds. They apply even to fast servers, because the machine may be
/// busy.
const START_LEAST_MS: u64 = 30_000;
const RESTART_LEAST_MS: u64 = 10_000;
const SETTLING_LEAST_MS: u64 = 10_000;
/// After this many elections' worth of time, the cluster should be serving and followers should
/// have caught up.
const ELECTIONS_TO_SETTLE: u64 = 5;
/// The lower bound of `away_ms` for third-party servers, whose target file may only guess the
/// election time. With the settings of openraft's examples an election takes up to 6 s, because no
/// node votes during the leader's lease.
const AWAY_LEAST_MS: u64 = 9_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Timing {
    /// The typical time from losing a leader until a new one serves requests.
    pub(crate) election_ms: u64,
    /// The longest time for which a fault isolates a leader to force an election.
    pub(crate) isolation_ms: u64,
    /// The longest time from starting a node until it has rejoined the cluster.
    pub(crate) restart_ms: u64,
}

/// The timing of the bundled server, whose election timeout is at most 600 ms.
impl Default for Timing {
    fn default() -> Self {
        Self { election_ms: 700, isolation_ms: 2_500, restart_ms: RESTART_LEAST_MS }
    }
}

impl Timing {
    pub(crate) fn for_target(target: &dyn Target) -> Self {
        if target.name() == BUNDLED {
            return Self::default();
        }
        let manner = target.profile().manner;
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let election_ms = ms(manner.election);
        Self {
            election_ms,
            isolation_ms: AWAY_LEAST_MS.max(3 * election_ms),
            restart_ms: RESTART_LEAST_MS.max(ms(manner.ready_within)),
        }
    }

    /// How long a new cluster may take to elect a leader, and then again to serve its first
    /// request.
    pub(crate) fn starts_within_ms(self) -> u64 {
        START_LEAST_MS.max(self.restart_ms)
    }

    /// How long followers may take to catch up, or a running cluster to elect a leader.
    pub(crate) fn settles_within_ms(self) -> u64 {
        SETTLING_LEAST_MS.max(ELECTIONS_TO_SETTLE * self.election_ms)
    }

    /// How long the cluster may take to serve again after a fault, including node restarts.
    pub(crate) fn recovers_within_ms(self) -> u64 {
        self.settles_within_ms().max(self.restart_ms)
    }
}
