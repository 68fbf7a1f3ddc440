//! The reasons why evidence from a server is missing or was not used.

use serde::{Deserialize, Serialize};

use super::assertion::shortened;
use super::kind::EventKind;

/// What is wrong with a source of evidence. It is stored in a `gap` event, whose record says which
/// node, source and line it is about. Node 0 means that it concerns no particular node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
#[non_exhaustive]
pub enum SourceProblem {
    /// A line is not a valid event.
    UnreadableLine {
        /// What is wrong with it.
        error: String,
    },
    /// Further lines of the boot are not valid events, and were only counted.
    MoreUnreadableLines {
        /// Their number.
        count: u64,
    },
    /// The rest of a file could not be read.
    UnreadableFile {
        /// The error of the operating system.
        error: String,
    },
    /// A file grew faster than it could be read.
    Overrun,
    /// A `seq` was skipped.
    SkippedLines,
    /// A file was truncated, overwritten or replaced, and was read again from its start.
    Truncated,
    /// A file ends in the middle of a line.
    TornLine,
    /// A process created a file and wrote nothing to it.
    EmptyFile,
    /// A log line was cut off at the maximum length.
    LongLine,
    /// An id belongs to no node of the run, so its field was left out.
    UnknownNode {
        /// The server's text.
        id: String,
        /// Whether the source's other ids may have been taken for the wrong nodes. That is so if
        /// numbers count as node numbers, and this one is out of range.
        affects_others: bool,
    },
    /// Lines named nodes whose ids were learned only later, and were used without those fields.
    LateIds {
        /// The number of lines.
        count: u64,
    },
    /// Events that have no `group` seem to come from several Raft groups.
    SeveralGroups {
        /// What shows it.
        sign: GroupSign,
    },
    /// A declared event never occurred.
    MissingEvent {
        /// The event.
        event: EventKind,
        /// Whether it must have happened in this run.
        is_expected: bool,
    },
    /// A pattern of the target file or its preset never matched.
    UnmatchedPattern {
        /// Its key and location.
        pattern: String,
        /// Whether it must have matched in this run.
        is_expected: bool,
    },
    /// A node gave no event at all, although it must have had some.
    NoEvents,
    /// A request never succeeded.
    FailedRequest {
        /// The request.
        request: ProbeRequest,
        /// Why it failed.
        error: String,
    },
    /// Status responses were discarded because of a malformed value.
    UnreadableStatus {
        /// The number of responses.
        count: u64,
        /// What was wrong with the last one.
        error: String,
    },
    /// No status response had a usable value for a field of the target file.
    MissingField {
        /// Its key.
        field: String,
        /// Whether it must have had one in this run.
        is_expected: bool,
    },
    /// The nodes do not persist their state, so events after the first restart were not checked.
    NotPersistent,
    /// A limit of Whitewater was reached.
    Limit {
        /// The limit.
        limit: EvidenceLimit,
        /// Its value.
        max: u64,
    },
    /// A problem that a later release recorded.
    #[serde(other)]
    Other,
}

/// A sign that one source holds the events of several Raft groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum GroupSign {
    /// One process has a second `boot` event.
    SecondBoot,
    /// One process gave a second id as its own.
    SecondId,
    /// Other events have a `group`.
    OthersHaveGroup,
}

/// A request with which the runner observes a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ProbeRequest {
    /// `[status.*]`.
    Status,
    /// `[admin.members]`.
    Members,
    /// `[state.*]`.
    State,
    /// `read_local`.
    LocalRead,
}

/// A limit on how much evidence is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum EvidenceLimit {
    /// The Raft groups that are checked.
    Groups,
    /// The lines of one process that are reported for matching `panics`.
    Panics,
    /// The unknown ids that are named.
    UnknownIds,
}

impl SourceProblem {
    /// The problem of an id that belongs to no node. `is_mapped` says whether the target file maps
    /// the server's ids to nodes.
    pub fn unknown_node(id: &str, is_mapped: bool) -> SourceProblem {
        let affects_others = !is_mapped && id.parse::<u64>().is_ok();
        SourceProblem::UnknownNode { id: shortened(id), affects_others }
    }

    /// Whether an event may be missing at this point of the source, so that the absence of an event
    /// proves nothing for the rest of the boot.
    pub(crate) fn loses_lines(&self) -> bool {
        use SourceProblem::{
            LongLine, Other, Overrun, SkippedLines, Truncated, UnreadableFile, UnreadableLine,
        };
        matches!(
            self,
            UnreadableLine { .. }
                | UnreadableFile { .. }
                | Overrun
                | SkippedLines
                | Truncated
                | LongLine
                | Other
        )
    }
}
