//! What became of one statement of a user's fault program. The history has it as an event of the nemesis.

use serde::{Deserialize, Serialize};

/// One execution of a statement.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatementRecord {
    /// Its id in `faults.jsonl`, unless it is a wait.
    pub id: u32,
    /// Its line in the program, from 1.
    pub line: u32,
    /// Whether it happened as written.
    pub outcome: StatementOutcome,
    /// The nodes that it hit.
    pub nodes: Vec<String>,
    /// When it began and when it was over, unless it never began.
    pub span_ns: Option<(u64, u64)>,
    /// Sentences about the event that it waited for, and about its effects.
    pub evidence: Vec<String>,
    /// Whether it belongs to a further try of its sequence.
    pub is_retry: bool,
}

impl StatementRecord {
    /// The `f` of its event.
    pub const EVENT: &str = "statement";
}

/// Whether a statement happened as written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StatementOutcome {
    /// It did.
    Happened,
    /// It was injected, but nothing showed an effect.
    NoEffect,
    /// Its `on` or `until` reached its limit, and it has no `anyway`.
    TimedOut,
    /// It missed the time of its `at`.
    Late,
    /// The member that it removed could not be added again.
    NotUndone,
    /// It could not be injected.
    Skipped,
    /// The run ended during it.
    Interrupted,
}

impl StatementOutcome {
    /// Completes the phrase "the statement".
    pub fn words(self) -> &'static str {
        match self {
            Self::Happened => "happened",
            Self::NoEffect => "had no effect",
            Self::TimedOut => "timed out",
            Self::Late => "came too late",
            Self::NotUndone => "could not be undone",
            Self::Skipped => "was skipped",
            Self::Interrupted => "was interrupted",
        }
    }
}
