//! What the nemesis can ask of the clients.

use serde::{Deserialize, Serialize};
use whitewater_checker::internal::timeline::NodeSet;

/// How much the clients write. A fault sequence can change it for some of its stages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Load {
    /// Clients follow `--rate`.
    #[default]
    Usual,
    /// Up to eight more clients add three times `--rate` in writes, so that logs are compacted and an absent node
    /// needs a snapshot.
    Heavy,
    /// Up to 24 further clients add 20 times `--rate`. If the client is a shim or the workload has no registers,
    /// the eight write as fast as they can instead.
    Flood,
    /// Clients start no write, so that no new entry repairs a node. A workload without reads ignores it.
    ReadOnly,
    /// Clients start no operation. Some servers append an entry or send a heartbeat even for a read.
    Stopped,
}

impl Load {
    pub const ALL: [Load; 5] =
        [Load::Usual, Load::Heavy, Load::Flood, Load::ReadOnly, Load::Stopped];

    pub fn has_writes(self) -> bool {
        !matches!(self, Load::ReadOnly | Load::Stopped)
    }
}

/// A request for many writes to one node, which is usually a leader that has just been cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Burst {
    pub node: u32,
    pub at_ns: u64,
    /// Each client waits until this time for the response to its last write.
    pub until_ns: u64,
}

/// An outage for whose end the schedule waits.
#[derive(Clone, Copy, Debug, Default)]
pub struct OutageWatch {
    /// When the wait began.
    pub since_ns: u64,
    /// When the outage will have exceeded the liveness bound.
    pub exceeds_bound_ns: u64,
    pub bound_ns: u64,
    /// The nodes that must serve.
    pub healthy: NodeSet,
    /// The client that gives those nodes the whole bound for a write.
    pub patient_client: Option<u32>,
}
