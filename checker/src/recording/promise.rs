//! What many servers promise although Raft does not. Each is checked only if the target file claims it.

use serde::{Deserialize, Serialize};

/// A key of `[promises]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Promise {
    /// A node that has its own removal or demotion starts no election. Raft has it campaign until it knows of the commit
    /// (thesis, section 4.2.2).
    OnlyVotersCampaign,
    /// Members do not adopt the term of a removed node. In Raft they do, unless they have just heard from a leader (4.1 and 4.2.3).
    IgnoresRemovedNodes,
    /// A node that can send but not receive does not stop the others. That takes pre-vote and CheckQuorum (9.6 and 6.2).
    ToleratesOneWayFaults,
    /// A membership change is acknowledged only once it is committed, and the server makes none by itself.
    DurableChanges,
    /// The server changes its voters only on request. [`Self::DurableChanges`] includes this.
    ChangesOnlyOnRequest,
    /// A node exits within `stop_within` of its stop signal, although clients and peers are still connected.
    StopsInTime,
    /// If the leader's disk hangs, another node takes over within the liveness bound.
    LeavesHungDisk,
    /// A restarted node still has the entries that it had reported as committed.
    KeepsCommitted,
}

impl Promise {
    /// Each with its key.
    pub const ALL: &[(&str, Promise)] = &[
        ("only_voters_campaign", Self::OnlyVotersCampaign),
        ("ignores_removed_nodes", Self::IgnoresRemovedNodes),
        ("tolerates_one_way_faults", Self::ToleratesOneWayFaults),
        ("durable_changes", Self::DurableChanges),
        ("changes_only_on_request", Self::ChangesOnlyOnRequest),
        ("stops_in_time", Self::StopsInTime),
        ("leaves_hung_disk", Self::LeavesHungDisk),
        ("keeps_committed", Self::KeepsCommitted),
    ];

    /// Whether a server that promises this also promises `other`.
    pub fn includes(self, other: Self) -> bool {
        self == other || (self, other) == (Self::DurableChanges, Self::ChangesOnlyOnRequest)
    }
}
