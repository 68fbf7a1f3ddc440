//! The kinds of Raft event, with their names and fields.

use serde::{Deserialize, Serialize};

/// Defines [`EventKind`]. Each variant has a name, required fields and optional fields.
macro_rules! kinds {
    ($($(#[doc = $about:literal])* $kind:ident $name:literal $required:literal $optional:literal,)*) => {
        /// What happened on a node.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[non_exhaustive]
        pub enum EventKind {
            $($(#[doc = $about])* #[serde(rename = $name)] $kind,)*
        }

        impl EventKind {
            pub(super) const ALL: &[EventKind] = &[$(EventKind::$kind,)*];

            /// What the event means, for the reference of target files.
            #[doc(hidden)]
            pub fn description(self) -> &'static str {
                match self {
                    $(EventKind::$kind => concat!($($about),*),)*
                }
            }

            fn spec(self) -> [&'static str; 3] {
                match self {
                    $(EventKind::$kind => [$name, $required, $optional],)*
                }
            }
        }
    };
}

kinds! {
    /// The node read its state from disk.
    Boot "boot" "" "vote last_index last_term commit applied snapshot_index snapshot_term \
        state_hash voters old_voters learners",
    /// The node is in this term.
    Term "term" "term" "",
    /// The node started a pre-vote, which does not change its term.
    PreVote "pre_vote" "" "",
    /// The node started an election for this term.
    Campaign "campaign" "term" "last_index last_term",
    /// The node voted for `peer`, which may be itself.
    Vote "vote" "term peer" "last_index last_term candidate_index candidate_term",
    /// The node, a candidate, received the vote of `peer`.
    VoteReceived "vote_received" "term peer" "",
    /// The node won an election.
    Leader "leader" "" "peers vote_count last_index last_term",
    /// The node became a follower.
    Follower "follower" "" "peer cause",
    /// Entries up to `index` were added to the log. They need not be on disk yet.
    Append "append" "index entry_term" "hash first_index first_term",
    /// The entries from `index` on are removed from the log.
    Truncate "truncate" "index" "",
    /// The log is on disk up to `index`.
    Durable "durable" "index" "entry_term",
    /// The node reported that its log is on disk up to `index`.
    Ack "ack" "index" "peer",
    /// The commit index advanced to `index`.
    Commit "commit" "index" "entry_term",
    /// Entries up to `index` were applied to the state machine.
    Apply "apply" "index" "entry_term hash state_hash first_index",
    /// The node saved a snapshot of its own state at `index`.
    SnapshotWritten "snapshot_written" "index" "entry_term state_hash",
    /// The node replaced its state with a leader's snapshot.
    SnapshotInstalled "snapshot_installed" "" "index entry_term state_hash applied",
    /// The node started to send a snapshot to `peer`.
    SnapshotSent "snapshot_sent" "peer" "index entry_term",
    /// The entries up to `index` were compacted.
    Purge "purge" "index" "",
    /// The node's membership changed.
    Config "config" "voters" "index old_voters learners",
    /// The node answered a status poll. The fields may have been read at different times.
    Status "status" "" "peer vote commit applied last_index last_term snapshot_index",
    /// The bundled server assigned an index to a read.
    ReadBegun "read_begun" "" "",
    /// The bundled server served reads.
    Read "read" "" "",
    /// The bundled server applied a command of a client session.
    Command "command" "" "",
    /// The server declared or evaluated an assertion.
    Assertion "assertion" "" "",
    /// Evidence is missing or could not be used, such as a line that is not a valid event.
    Gap "gap" "" "",
    /// The runner deleted or damaged the node's data on purpose, or the node replaced its member of
    /// one Raft group.
    Wiped "wiped" "" "",
}

impl EventKind {
    /// The name in traces and target files.
    pub fn name(self) -> &'static str {
        self.spec()[0]
    }

    /// The kinds that a log or a trace can contain.
    pub fn of_servers() -> impl Iterator<Item = EventKind> {
        Self::ALL.iter().copied().take_while(|kind| *kind != EventKind::Status)
    }

    /// The fields that an event of this kind must have.
    pub fn required_fields(self) -> impl Iterator<Item = &'static str> {
        self.spec()[1].split_ascii_whitespace()
    }

    /// All fields that an event of this kind may have.
    pub fn fields(self) -> impl Iterator<Item = &'static str> {
        let own = self.required_fields().chain(self.spec()[2].split_ascii_whitespace());
        ["term", "role"].into_iter().chain(own.filter(|field| *field != "term"))
    }
}

impl std::fmt::Display for EventKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(self.name())
    }
}
