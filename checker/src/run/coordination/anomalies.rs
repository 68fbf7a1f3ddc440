//! The checks of watches and leases, and the anomalies that each reports.

use std::time::Instant;

use whitewater_history::internal::Heading;

use super::calls::Line;
use crate::recording::spans::Span;

/// Every event comes from a write, and is about a watched key. All clients agree on the revision of each change,
/// and a later write has a higher one. Findings: `invented-event`, `unwatched-key`, `conflicting-event`,
/// `revision-went-back`.
pub(super) const EVENTS: Heading = Heading::new("watch-events", "watch events match the writes");
/// Events arrive in the order of their revisions, and only once. Findings: `out-of-order`, `repeated-event`.
pub(super) const ORDER: Heading = Heading::new("watch-order", "watch events are in order, once");
/// A watch skips no change that was acknowledged, or that another watcher received. Findings: `missing-event`,
/// `wrong-state`.
pub(super) const COMPLETE: Heading = Heading::new("watch-complete", "no watch event is missing");
/// A watch delivers nothing from before its start, and a resumed one leaves no gap. Findings: `before-start`,
/// `gap-after-resume`.
pub(super) const RESUME: Heading = Heading::new("watch-resume", "a watch starts at its revision");
/// A progress notification comes after all events up to its revision, and is not below a revision that the watch
/// has reached. Findings: `progress-ahead`, `progress-went-back`.
pub(super) const PROGRESS: Heading = Heading::new("watch-progress", "progress matches the events");
/// After the last fault, every open watch reaches every acknowledged write. It may wait for an event for as long as
/// the cluster may take to recover. Findings: `stalled-watch`.
pub(super) const CATCH_UP: Heading = Heading::new("watch-catch-up", "every watcher catches up");
/// A lock is not granted while another lease on it is certainly valid. Findings: `two-holders`.
pub(super) const EXCLUSION: Heading =
    Heading::new("lease-exclusion", "a lock has one holder at a time");
/// Each grant of a lock has a higher fencing token than the grants before it. Findings: `token-not-higher`.
pub(super) const FENCING: Heading = Heading::new("lease-fencing", "fencing tokens increase");
/// A lease that was reported as expired or released cannot be renewed. Findings: `lease-came-back`.
pub(super) const EXPIRY: Heading = Heading::new("lease-expiry", "an expired lease stays expired");
/// After the last fault, all leases are abandoned. Each lock must be free within twice the TTL, plus its
/// `lock_delay` and the cluster's time to recover. Findings: `never-released`.
pub(super) const RELEASE: Heading =
    Heading::new("lease-release", "an expired lease frees its lock");

/// All checks, in display order.
pub(crate) const CHECKS: [Heading; 10] =
    [EVENTS, ORDER, COMPLETE, RESUME, PROGRESS, CATCH_UP, EXCLUSION, FENCING, EXPIRY, RELEASE];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Anomaly {
    pub(super) check: &'static str,
    pub(super) name: &'static str,
    pub(super) headline: &'static str,
}

pub(super) const INVENTED_EVENT: Anomaly = Anomaly {
    check: EVENTS.name,
    name: "invented-event",
    headline: "A watcher received a change that no write made.",
};
pub(super) const CONFLICTING_EVENT: Anomaly = Anomaly {
    check: EVENTS.name,
    name: "conflicting-event",
    headline: "Two clients disagree about a change or its revision.",
};
pub(super) const UNWATCHED_KEY: Anomaly = Anomaly {
    check: EVENTS.name,
    name: "unwatched-key",
    headline: "A watcher received a change of a key that it did not watch.",
};
pub(super) const REVISION_WENT_BACK: Anomaly = Anomaly {
    check: EVENTS.name,
    name: "revision-went-back",
    headline: "A later write did not get a higher revision.",
};
pub(super) const REPEATED_EVENT: Anomaly = Anomaly {
    check: ORDER.name,
    name: "repeated-event",
    headline: "A watcher received the same event twice.",
};
pub(super) const OUT_OF_ORDER: Anomaly = Anomaly {
    check: ORDER.name,
    name: "out-of-order",
    headline: "A watch went back to an earlier revision.",
};
pub(super) const MISSING_EVENT: Anomaly =
    Anomaly { check: COMPLETE.name, name: "missing-event", headline: "A watch skipped an event." };
pub(super) const WRONG_STATE: Anomaly = Anomaly {
    check: COMPLETE.name,
    name: "wrong-state",
    headline: "A watcher received a state that does not match its revision.",
};
pub(super) const BEFORE_START: Anomaly = Anomaly {
    check: RESUME.name,
    name: "before-start",
    headline: "A watch delivered a revision from before its start.",
};
pub(super) const GAP_AFTER_RESUME: Anomaly = Anomaly {
    check: RESUME.name,
    name: "gap-after-resume",
    headline: "A resumed watch did not continue where it had stopped.",
};
pub(super) const PROGRESS_AHEAD: Anomaly = Anomaly {
    check: PROGRESS.name,
    name: "progress-ahead",
    headline: "A progress notification was ahead of an undelivered event.",
};
pub(super) const PROGRESS_WENT_BACK: Anomaly = Anomaly {
    check: PROGRESS.name,
    name: "progress-went-back",
    headline: "A progress notification went back to an earlier revision.",
};
pub(super) const STALLED_WATCH: Anomaly = Anomaly {
    check: CATCH_UP.name,
    name: "stalled-watch",
    headline: "A watch did not catch up after all faults were healed.",
};
pub(super) const TWO_HOLDERS: Anomaly = Anomaly {
    check: EXCLUSION.name,
    name: "two-holders",
    headline: "Two clients held the same lock at once.",
};
pub(super) const TOKEN_NOT_HIGHER: Anomaly = Anomaly {
    check: FENCING.name,
    name: "token-not-higher",
    headline: "A lock was granted without a higher fencing token.",
};
pub(super) const LEASE_CAME_BACK: Anomaly = Anomaly {
    check: EXPIRY.name,
    name: "lease-came-back",
    headline: "A lease was renewed after it had been reported as expired or released.",
};
pub(super) const NEVER_RELEASED: Anomaly = Anomaly {
    check: RELEASE.name,
    name: "never-released",
    headline: "A lock stayed held long after its lease had ended.",
};

#[derive(Debug)]
pub(super) struct Violation<'a> {
    pub(super) anomaly: Anomaly,
    /// The response that is wrong.
    pub(super) line: Line,
    pub(super) key: &'a str,
    pub(super) explanation: String,
    /// The other lines of the proof.
    pub(super) proof: Vec<Line>,
    /// The revision of `key` that the watch should have delivered.
    pub(super) missing: Option<u64>,
    /// If a time bound was exceeded: the period of waiting, and the bound.
    pub(super) overdue: Option<(Span, u64)>,
}

impl Anomaly {
    pub(super) fn at(self, line: Line, key: &str, explanation: String) -> Violation<'_> {
        Violation {
            anomaly: self,
            line,
            key,
            explanation,
            proof: Vec::new(),
            missing: None,
            overdue: None,
        }
    }
}

impl Violation<'_> {
    pub(super) fn with(mut self, lines: impl IntoIterator<Item = Line>) -> Self {
        self.proof.extend(lines);
        self
    }
}

/// What the checks have found and examined.
#[derive(Debug, Default)]
pub(super) struct Results<'a> {
    pub(super) violations: Vec<Violation<'a>>,
    /// The reasons why a check cannot hold.
    pub(super) undecided: Vec<(Heading, String)>,
    pub(super) examined: Vec<Examined>,
    /// When the budget ends.
    pub(super) deadline: Option<Instant>,
    /// Whether anything was skipped because of that.
    pub(super) is_cut_short: bool,
}

#[derive(Debug)]
pub(super) struct Examined {
    pub(super) check: Heading,
    pub(super) count: usize,
    /// What was counted, in the plural.
    pub(super) what: &'static str,
    /// The kind of run that has such things.
    pub(super) exercise: &'static str,
}

impl Results<'_> {
    /// Whether the budget has ended. The caller then skips its work, and no check can hold.
    pub(super) fn is_late(&mut self) -> bool {
        self.is_cut_short |= self.deadline.is_some_and(|it| Instant::now() >= it);
        self.is_cut_short
    }

    pub(super) fn examined(
        &mut self,
        check: Heading,
        count: usize,
        what: &'static str,
        exercise: &'static str,
    ) {
        self.examined.push(Examined { check, count, what, exercise });
    }
}
