//! The types that openraft is configured with.

use openraft::type_config::alias;
use serde::{Deserialize, Serialize};

openraft::declare_raft_types!(
    pub Types:
        D = Command,
        R = bool,
        // Standard Raft. With openraft's default, one term can have several leaders.
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>,
);

pub type Entry = alias::EntryOf<Types>;
pub type LogId = alias::LogIdOf<Types>;
pub type Vote = alias::VoteOf<Types>;
pub type Members = alias::StoredMembershipOf<Types>;
pub type SnapshotMeta = alias::SnapshotMetaOf<Types>;

/// The last applied entry, and the checksum of the state.
pub type Progress = (Option<LogId>, u64);

/// Sets a key. With `old`, it does so only if the key has that value.
#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
pub struct Command {
    pub key: String,
    pub old: Option<String>,
    pub new: String,
}

impl std::fmt::Display for Command {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{self:?}")
    }
}
