//! The requests that change a membership, as a run records them.

use serde::{Deserialize, Serialize};

/// What an operator asks the cluster to do with a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MemberChange {
    /// Make it a learner, or a voter if the server has no learners.
    Add,
    /// Make a learner a voter.
    Promote,
    /// Make a voter a learner.
    Demote,
    /// Remove a voter or a learner.
    Remove,
}

impl MemberChange {
    /// Its key in a target file, which is also the verb for messages.
    pub fn verb(self) -> &'static str {
        match self {
            Self::Add => "add",
            Self::Promote => "promote",
            Self::Demote => "demote",
            Self::Remove => "remove",
        }
    }

    /// Whether the node has no vote afterwards.
    pub fn takes_vote(self) -> bool {
        matches!(self, Self::Demote | Self::Remove)
    }
}

/// One request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeRequest {
    /// The number of the node that gets it.
    pub to: u32,
    /// What it asks for.
    pub change: MemberChange,
    /// The number of the node that it is about.
    pub member: u32,
    /// When it was sent.
    pub sent_ns: u64,
}

/// How a request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ChangeOutcome {
    /// The response was a success.
    Acknowledged,
    /// The response was an error, or the connection failed. The change may still have been made.
    Failed,
    /// No response came in the usual time.
    TimedOut,
    /// No response came in all the time that the target allows for a recovery.
    NeverAnswered,
}
