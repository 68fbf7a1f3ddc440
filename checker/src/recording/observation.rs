//! The runner's external observations of the nodes: status polls, process starts and exits.
//!
//! They are stored as JSON lines in `status.jsonl` and `processes.jsonl`. Each line is flushed
//! immediately, so that an interrupted run can still be checked.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A node's response to a status poll.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct StatusPoll {
    /// The node, such as `n1`.
    pub node: String,
    /// When the response was received, in CLOCK_MONOTONIC nanoseconds.
    pub time_ns: u64,
    /// `follower`, `pre_candidate`, `candidate`, `leader`, `learner`.
    pub role: String,
    /// The node's term.
    pub term: u64,
    /// The leader according to this node, such as `n1`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// Commit index.
    pub commit: u64,
    /// Applied index.
    pub applied: u64,
    /// The hash of the state machine at `applied` as 16 hex digits, if the target reports it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state_hash: Option<String>,
    /// The hash of the whole log up to `applied` as 16 hex digits, if the target reports it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chain: Option<String>,
    /// The node's status in each Raft group, if it belongs to several. `role` and `term` then
    /// describe one of the groups.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub groups: BTreeMap<String, GroupPoll>,
    /// Whether the poll was taken after the run quiesced. In final polls, `applied` and the hashes
    /// must agree across all nodes.
    #[serde(default)]
    pub is_final: bool,
}

/// A node's status in one of several Raft groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupPoll {
    /// The node's term in the group.
    pub term: u64,
    /// Whether the node leads the group.
    pub leads: bool,
}

impl StatusPoll {
    /// The node's status in each of its groups. If it has only one group, the name is empty.
    pub(crate) fn of_groups(&self) -> impl Iterator<Item = (&str, GroupPoll)> {
        let own = GroupPoll { term: self.term, leads: self.role == "leader" };
        let alone = self.groups.is_empty().then_some(("", own));
        alone.into_iter().chain(self.groups.iter().map(|(name, poll)| (name.as_str(), *poll)))
    }
}

/// An event in the life of a server process.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ProcessEvent {
    /// The node, such as `n1`.
    pub node: String,
    /// CLOCK_MONOTONIC, nanoseconds.
    pub time_ns: u64,
    /// The process ID.
    pub pid: u32,
    /// The kind of event.
    #[serde(flatten)]
    pub change: ProcessChange,
}

/// The kinds of process event.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "change", rename_all = "snake_case")]
pub enum ProcessChange {
    /// The process was started.
    Started,
    /// The process responded to its first status request.
    Ready,
    /// The process was stopped (state `T`) by something other than a fault.
    StoppedFromOutside,
    /// The process continued after such a stop.
    ContinuedFromOutside,
    /// The node responded although this process, its latest, had exited. Something outside the run
    /// must have started another one.
    AnsweredWhileDown,
    /// The process logged a line that the target file lists as a sign of a bug.
    Complained {
        /// The log line.
        line: String,
    },
    /// The process exited.
    Exited {
        /// `exit code 0`, `signal 9`.
        how: String,
        /// Whether the runner caused the exit, by a kill fault or the final shutdown.
        expected: bool,
        /// The log lines that look like a panic or a fatal error, if any.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        last_words: Vec<String>,
    },
}
