//! The latency that syncs and links have throughout a run.
//!
//! On one machine both take microseconds, so the window between a write and its sync, or between a
//! request and its reply, is far smaller than in production.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::engine::rng::Stream;

/// From a local SSD to network storage.
const SYNCS_MS: [u64; 4] = [0, 1, 2, 5];
/// From one rack to several availability zones, in each direction.
const LINKS_MS: [u64; 4] = [0, 0, 1, 2];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Latency {
    pub(super) sync_ms: u64,
    pub(super) link_ms: u64,
}

impl Latency {
    pub(super) fn from_seed(seed: u64) -> Self {
        let mut rng = Stream::Latency.of(seed);
        let [sync_ms, link_ms] = [SYNCS_MS, LINKS_MS].map(|all| all[rng.index(all.len())]);
        Self { sync_ms, link_ms }
    }

    pub(crate) fn is_none(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn sync(self) -> Duration {
        Duration::from_millis(self.sync_ms)
    }

    pub(crate) fn link(self) -> Duration {
        Duration::from_millis(self.link_ms)
    }
}
