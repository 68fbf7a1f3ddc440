//! Distinguishes a process that starts its Raft node again from one that starts a second Raft group.
//!
//! Both log a second `boot`. Vault, for example, elects its first node to initialize the storage,
//! stops it, and starts it again when it is unsealed. A restarted node continues from its term,
//! while a new group goes through the same terms again.

use whitewater_raft::Term;

use crate::recording::raft_event::{EventKind, RaftEvent};

/// Follows the events without a group of one process.
#[derive(Debug, Default)]
pub(super) struct Boots {
    has_booted: bool,
    /// Whether the node has won an election since its last `boot`.
    has_led: bool,
    highest_term: Term,
    /// The highest term before the last `boot`, and that event's line, unless it was the first.
    restarted: Option<(Term, u64)>,
}

impl Boots {
    /// Takes the next event. Returns the line of a `boot` that seems to have started another group.
    pub(super) fn other_group(&mut self, event: &RaftEvent, line: u64) -> Option<u64> {
        if event.kind == EventKind::Boot {
            let has_led = std::mem::take(&mut self.has_led);
            if std::mem::replace(&mut self.has_booted, true) {
                // Groups usually start together, and a follower may log no term to compare.
                if !has_led || self.highest_term == 0 {
                    return Some(line);
                }
                self.restarted = Some((self.highest_term, line));
            }
        }
        self.has_led |= event.kind == EventKind::Leader;
        let term = event.term?;
        self.highest_term = self.highest_term.max(term);
        let (before, boot_line) = self.restarted?;
        let is_election = matches!(event.kind, EventKind::Campaign | EventKind::Leader);
        (term < before || is_election && term == before).then_some(boot_line)
    }
}
