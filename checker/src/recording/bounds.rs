//! The liveness guarantees of a target: how soon a healthy majority must elect a leader and serve,
//! and whether a stable leader may be deposed.
//!
//! Safety does not depend on timing, but liveness can only be checked against time bounds. The
//! bounds are derived from the server's settings and stored in the plan, so a run folder always
//! gets the same verdict. A bound that the target does not state is not checked.
//!
//! **How long elections may take.** Assume that timeouts are drawn from `slots` equally likely
//! values. An election can only fail if another node times out within the `window` that the first
//! candidate needs to collect its votes. The probability that the first of `nodes` has no such
//! rival is `nodes / slots * Σ ((slots - 1 - v - window) / slots)^(nodes - 1)`, summed over the
//! slots `v`. This overestimates failures, because two candidates rarely split the vote evenly.
//! Elections are independent, so `n` consecutive failures have probability `p^n`. We choose `n` so
//! that this is below [`VIOLATION_CHANCE`], and allow each election the longest timeout plus one window. If
//! the timeout range is so narrow that the result exceeds a minute, there is no bound.
//!
//! **Steps that do not depend on chance have shorter bounds.** A node that hears from no leader
//! campaigns within the longest timeout, so split votes cannot explain two timeouts without a
//! candidate. Likewise, an elected leader only has to be found by the clients and respond. Load
//! slows down messages, disks and clients but not the election timer, so the load factor applies to
//! the window and the client time, and not to the timeouts of an election.

use serde::{Deserialize, Serialize};

/// The accepted probability, per leader loss, that a correct server exceeds a bound by chance.
pub const VIOLATION_CHANCE: f64 = 1e-9;
/// The accepted probability that a correct server exceeds an expected time by chance. This only
/// makes a run undecided, so it can be higher than [`VIOLATION_CHANCE`].
pub const UNDECIDED_CHANCE: f64 = 1e-6;
/// Longer bounds are dropped, because they are useless in runs that last minutes.
const LONGEST_MS: u64 = 60_000;

/// The liveness guarantees of a target, stored in the `promises` field of `plan.json`. A field that
/// is `None` is not checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LivenessBounds {
    /// A running, connected majority has a leader within this time.
    pub leader_within_ms: Option<u64>,
    /// A running, connected majority completes an operation within this time.
    pub service_within_ms: Option<u64>,
    /// A running, connected majority that includes a stable leader completes an operation within
    /// this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub in_office_within_ms: Option<u64>,
    /// In a running, connected majority without a leader, some node campaigns within this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stands_within_ms: Option<u64>,
    /// A running, connected majority usually completes an operation within this time. Exceeding it
    /// makes the run undecided, but is not a violation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service_expected_ms: Option<u64>,
    /// The downtime allowed each time a leader may have been lost or a majority returns. If the
    /// remaining downtime exceeds 10% of the time, the `strength` check is undecided.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery_allowance_ms: Option<u64>,
    /// The range over which election timeouts are randomized (Raft paper, section 5.2).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeouts_ms: Option<(u64, u64)>,
    /// The shortest election timeout. Set only if a rejoining node cannot depose a leader that is
    /// in contact with a quorum (pre-vote and leader leases, Raft thesis, sections 9.6 and 4.2.3).
    pub undisturbed_ms: Option<u64>,
}

/// The server and environment settings from which the bounds are derived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ElectionSettings {
    /// The number of voters.
    pub nodes: u32,
    /// The shortest and longest election timeout.
    pub timeout_ms: (u64, u64),
    /// The tick length. Timeouts are multiples of it.
    pub tick_ms: u64,
    /// The time a candidate needs to collect its votes: one round trip plus disk writes.
    pub window_ms: u64,
    /// The slowdown factor to tolerate: 1 on a virtual clock, more on a shared machine.
    pub load: u64,
    /// The time a client may need to find the leader and get a response. Half of it is for finding
    /// the leader.
    pub client_ms: u64,
    /// Whether the server uses pre-vote and refuses votes during a leader's lease.
    pub pre_vote: bool,
}

impl LivenessBounds {
    /// Whether the bounds were derived from settings that disable pre-vote.
    pub(crate) fn is_pre_vote_off(&self) -> bool {
        self.stands_within_ms.is_some() && self.undisturbed_ms.is_none()
    }

    /// Derives the bounds from the given settings.
    pub fn from_settings(settings: &ElectionSettings) -> LivenessBounds {
        let ElectionSettings { timeout_ms: (shortest_ms, longest_ms), load, .. } = *settings;
        let loaded = ElectionSettings { window_ms: settings.window_ms * load, ..*settings };
        let round_ms = longest_ms + loaded.window_ms;
        let client_ms = settings.client_ms * load;
        // With a narrow range, clock drift alone could make timeouts look non-random.
        let is_wide = 2 * longest_ms >= 3 * shortest_ms;
        let within_ms = elections_max(&loaded, VIOLATION_CHANCE)
            .map(|elections| (elections + 1) * round_ms)
            .filter(|within_ms| *within_ms <= LONGEST_MS);
        LivenessBounds {
            leader_within_ms: within_ms,
            service_within_ms: within_ms.map(|it| it + client_ms),
            in_office_within_ms: Some(2 * round_ms + client_ms),
            stands_within_ms: Some(3 * round_ms * load),
            service_expected_ms: None,
            recovery_allowance_ms: None,
            timeouts_ms: is_wide.then_some((shortest_ms, longest_ms)),
            undisturbed_ms: settings.pre_vote.then_some(shortest_ms),
        }
    }

    /// Adds the recovery allowance: two election rounds (one to detect the loss, one to elect a
    /// leader) plus the time clients need to find the new leader. Repeated elections are rare, and
    /// the `strength` check leaves room for a few.
    #[must_use]
    pub fn with_recovery_allowance(self, settings: &ElectionSettings) -> LivenessBounds {
        let round_ms = settings.timeout_ms.1 + settings.window_ms;
        let elections = elections_max(settings, UNDECIDED_CHANCE);
        let allowance_ms = 2 * round_ms + settings.client_ms / 2;
        LivenessBounds { recovery_allowance_ms: elections.map(|_| allowance_ms), ..self }
    }

    /// Adds the expected time to service. It covers as many consecutive failed elections as occur
    /// with probability [`UNDECIDED_CHANCE`] on an unloaded machine.
    #[must_use]
    pub fn with_expected_service(self, settings: &ElectionSettings) -> LivenessBounds {
        let round_ms = settings.timeout_ms.1 + settings.window_ms;
        let elections = elections_max(settings, UNDECIDED_CHANCE);
        let expected_ms = elections.map(|it| (it + 1) * round_ms + settings.client_ms);
        LivenessBounds {
            service_expected_ms: expected_ms.filter(|it| self.service_within_ms > Some(*it)),
            ..self
        }
    }
}

/// The number of consecutive failed elections whose probability is below `chance`. `None` if every
/// election may fail.
fn elections_max(settings: &ElectionSettings, chance: f64) -> Option<u64> {
    let failure = 1.0 - no_rival(settings);
    if settings.nodes <= 1 || failure <= 0.0 {
        return Some(1);
    }
    (failure < 1.0).then(|| (chance.ln() / failure.ln()).ceil() as u64)
}

/// The probability that the first node to time out has no rival while it collects votes.
fn no_rival(settings: &ElectionSettings) -> f64 {
    let (shortest_ms, longest_ms) = settings.timeout_ms;
    let tick_ms = settings.tick_ms.max(1);
    let slots = longest_ms.saturating_sub(shortest_ms) / tick_ms + 1;
    let window = settings.window_ms.div_ceil(tick_ms);
    let others = settings.nodes.saturating_sub(1);
    let later = |first: u64| {
        let free = slots.saturating_sub(1 + first + window) as f64 / slots as f64;
        free.powi(i32::try_from(others).unwrap_or(i32::MAX))
    };
    let sum: f64 = (0..slots).map(later).sum();
    f64::from(settings.nodes) / slots as f64 * sum
}

#[cfg(test)]
mod tests {
    use super::*;

    const SETTINGS: ElectionSettings = ElectionSettings {
        nodes: 5,
        timeout_ms: (300, 600),
        tick_ms: 10,
        window_ms: 10,
        load: 1,
        client_ms: 1_000,
        pre_vote: true,
    };

    #[test]
    fn the_bound_follows_from_the_chance_of_split_votes() {
        // With 31 slots, 5 nodes and a window of one slot, 78% of candidates have no rival.
        assert!((no_rival(&SETTINGS) - 0.780).abs() < 0.001, "{}", no_rival(&SETTINGS));
        let promises = LivenessBounds::from_settings(&SETTINGS);
        // 0.22^14 is below 1e-9 and 0.22^13 is not. One more round detects the loss of the leader.
        assert_eq!(promises.leader_within_ms, Some(15 * 610));
        assert_eq!(promises.service_within_ms, Some(15 * 610 + 1_000));
        assert_eq!(promises.undisturbed_ms, Some(300));
        // A window of two slots splits more votes: 0.344^20 is below 1e-9. Timeouts do not grow.
        let loaded = LivenessBounds::from_settings(&ElectionSettings { load: 2, ..SETTINGS });
        assert_eq!(loaded.leader_within_ms, Some(21 * 620));
        assert_eq!(loaded.service_within_ms, Some(21 * 620 + 2_000));
    }

    #[test]
    fn bounds_without_chance_are_short_enough_for_a_20_s_run() {
        let loaded = ElectionSettings { load: 2, client_ms: 2_000, ..SETTINGS };
        let promises = LivenessBounds::from_settings(&loaded);
        assert_eq!(promises.in_office_within_ms, Some(2 * 620 + 4_000));
        assert_eq!(promises.stands_within_ms, Some(3 * 2 * 620));
    }

    #[test]
    fn service_is_expected_sooner_than_it_is_promised() {
        // 0.22^10 is below 1e-6 and 0.22^9 is not.
        let loaded = ElectionSettings { load: 2, ..SETTINGS };
        let promises = LivenessBounds::from_settings(&loaded)
            .with_expected_service(&loaded)
            .with_recovery_allowance(&loaded);
        assert_eq!(promises.service_expected_ms, Some(11 * 610 + 1_000));
        assert!(promises.service_expected_ms < promises.service_within_ms);
        assert_eq!(promises.recovery_allowance_ms, Some(2 * 610 + 500));
    }

    #[test]
    fn a_narrow_timeout_range_gives_no_bound() {
        let narrow = ElectionSettings { timeout_ms: (100, 120), ..SETTINGS };
        assert_eq!(LivenessBounds::from_settings(&narrow).leader_within_ms, None);
        let fixed = ElectionSettings { timeout_ms: (300, 300), ..SETTINGS };
        assert_eq!(LivenessBounds::from_settings(&fixed).service_within_ms, None);
        let single = ElectionSettings { nodes: 1, ..fixed };
        assert!(LivenessBounds::from_settings(&single).leader_within_ms.is_some());
    }

    #[test]
    fn without_pre_vote_a_leader_may_be_deposed() {
        let plain = ElectionSettings { pre_vote: false, ..SETTINGS };
        assert_eq!(LivenessBounds::from_settings(&plain).undisturbed_ms, None);
    }
}
