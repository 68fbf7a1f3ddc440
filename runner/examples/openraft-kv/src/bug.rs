//! Planted bugs, all in the code that a user of a Raft library writes.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    None,
    /// The term and the vote are kept only in memory.
    VoteNotPersisted,
    /// An append is acknowledged first and synced afterwards.
    AckBeforeFsync,
    /// Conflicting entries stay in the log.
    TruncationIgnored,
    /// The state machine skips the first command after a restart.
    SkipAfterRestart,
}

impl Bug {
    pub fn from_env() -> Result<Bug, String> {
        match std::env::var("BUG").unwrap_or_default().as_str() {
            "" | "none" => Ok(Bug::None),
            "vote-not-persisted" => Ok(Bug::VoteNotPersisted),
            "ack-before-fsync" => Ok(Bug::AckBeforeFsync),
            "truncation-ignored" => Ok(Bug::TruncationIgnored),
            "skip-after-restart" => Ok(Bug::SkipAfterRestart),
            other => Err(format!(
                "unknown BUG `{other}`; expected none, vote-not-persisted, ack-before-fsync, \
                 truncation-ignored or skip-after-restart"
            )),
        }
    }
}
