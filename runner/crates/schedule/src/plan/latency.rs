//! The latency that syncs and links have throughout a run.
//!
//! On one machine both take microseconds, so the window between a write and its sync, or between a
//! request and its reply, is far smaller than in production.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::rng::Stream;

/// From a local SSD to network storage.
const SYNCS_MS: [u64; 4] = [0, 1, 2, 5];
/// From one rack to several availability zones, in each direction.
const LINKS_MS: [u64; 4] = [0, 0, 1, 2];
/// A spinning disk, or a link between two regions.
const WIDE_MS: u64 = 10;
/// A round has two messages and two syncs, and Raft needs it to be a tenth of an election at most.
const DELAYS_PER_ELECTION: u64 = 40;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Latency {
    pub(super) sync_ms: u64,
    pub(super) link_ms: u64,
}

impl Latency {
    pub(super) fn from_seed(seed: u64) -> Self {
        let mut rng = Stream::Latency.of(seed);
        let [sync_ms, link_ms] = [SYNCS_MS, LINKS_MS].map(|all| all[rng.index(all.len())]);
        Self { sync_ms, link_ms }
    }

    /// The latency of a wide-area cluster, as far as an election of this length leaves room for it.
    pub fn widened(self, election_ms: u64) -> Self {
        let least_ms = (election_ms / DELAYS_PER_ELECTION).min(WIDE_MS);
        Self { sync_ms: self.sync_ms.max(least_ms), link_ms: self.link_ms.max(least_ms) }
    }

    pub fn is_none(&self) -> bool {
        *self == Self::default()
    }

    pub fn sync(self) -> Duration {
        Duration::from_millis(self.sync_ms)
    }

    pub fn link(self) -> Duration {
        Duration::from_millis(self.link_ms)
    }
}
