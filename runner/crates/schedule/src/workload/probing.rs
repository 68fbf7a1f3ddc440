//! Extra client behaviours that expose wrong responses. A stale read is only found by reading the
//! right key from the right node at the right time.

use serde::{Deserialize, Serialize};

use crate::rng::{Stream, stratified};

const BURST_CLIENTS: u32 = 8;
const FLOOD_CLIENTS_PER_BURST_CLIENT: u32 = 3;

/// Client behaviours in addition to the plain load. The default disables all of them, as in older
/// plans.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Probing {
    /// The number of hot keys, which get half of all operations. 0 means a uniform distribution.
    pub hot_keys: u32,
    /// The number of extra readers that query the node that last acknowledged a write, and its
    /// predecessor.
    #[serde(rename = "watchers")]
    pub leader_readers: u32,
    /// One acknowledged write in this many is immediately read back from another node, and
    /// read-only clients prefer the most recently written key. 0 disables both.
    pub reads_back_once_in: u32,
    /// The number of clients that read every write back, to catch a read that is stale for a millisecond.
    /// If all did, they would wait for the nodes that a fault has hit, and nobody would write.
    pub eager_readers: u32,
    /// The number of clients that wait for a response and do not retry after a definite error. The
    /// history then states that the write never took effect.
    pub trusting: u32,
    /// One acknowledged write in this many is resent later with the same session and sequence
    /// number. 0 disables this.
    pub repeats_once_in: u32,
    /// The number of clients without a session. The server's deduplication cannot hide it if their
    /// writes are applied twice.
    pub sessionless: u32,
    /// One in this many reads of a read-only client goes to a retired key, in turn. A lost write then
    /// shows before a snapshot or another leader repairs it. 0 disables this.
    pub audits_once_in: u32,
    /// Clients without a session abandon a write that takes far longer than usual, so that some of
    /// them reach a new leader at once.
    pub impatient: bool,
    /// Every second register that is not hot is only changed by compare-and-set once it has a value.
    /// A replica that misses one change then fails all later ones, and so stays different. A plain
    /// write would repair it before anyone looks.
    pub cas_chains: bool,
    /// Some compare-and-sets of those registers expect the value that will be written next. They fail,
    /// but succeed on a node that applies a part of its log for a second time.
    pub early_cas: bool,
    /// A roaming client leaves a node that knows no leader at once, and not only when its operation
    /// has timed out.
    pub leaves_leaderless: bool,
    /// The number of extra clients that only write in a [`super::Burst`] or under a heavy [`super::Load`].
    pub burst_clients: u32,
    /// The number of further clients that only write in a flood.
    pub flood_clients: u32,
    /// A heavy load adds at most this many times the rate in writes. 0 means no limit.
    pub heavy_times: u32,
    /// The same for the further clients of a flood.
    pub flood_times: u32,
    /// Once in this many operations, a few clients update one key at the same instant. On a fast server, their updates
    /// would otherwise hardly ever overlap. 0 disables this.
    pub races_once_in: u32,
}

impl Probing {
    /// Generates the settings from a seed. A run with few clients also gets few leader readers.
    pub fn from_seed(seed: u64, clients: u32) -> Self {
        let mut rng = Stream::Probing.of(seed);
        let mut between = |from, to| u32::try_from(rng.between(from, to)).unwrap_or(u32::MAX);
        Self {
            hot_keys: between(1, 4),
            leader_readers: between(3, 5).min(clients / 2),
            reads_back_once_in: between(4, 12),
            eager_readers: stratified(seed, "read-back", &[1, 2, 4]).min(clients / 2),
            trusting: between(1, 2),
            repeats_once_in: between(10, 50),
            sessionless: between(0, 1),
            audits_once_in: 6,
            impatient: false,
            cas_chains: true,
            early_cas: true,
            leaves_leaderless: true,
            burst_clients: clients.min(BURST_CLIENTS),
            flood_clients: FLOOD_CLIENTS_PER_BURST_CLIENT * clients.min(BURST_CLIENTS),
            heavy_times: 3,
            flood_times: 20,
            races_once_in: 8,
        }
    }

    /// The number of clients besides the ordinary ones: the leader readers, burst clients and flood clients, in this order.
    pub fn extra_clients(&self) -> u32 {
        self.leader_readers + self.burst_clients + self.flood_clients
    }

    pub fn is_none(&self) -> bool {
        *self == Self::default()
    }
}
