//! Notices a status that is out of date, such as a page of metrics that is refreshed once a second.
//!
//! A leader commits a write before the write is acknowledged. So if it goes on reporting the commit
//! index from before that write, its status is old. Only the time before the faults is used,
//! because a deposed leader looks the same.

use std::collections::BTreeMap;

use whitewater_history::history::Outcome;

use crate::recording::observation::StatusPoll;
use crate::run::observed::stuck::writes;
use crate::run::observed::{Observed, began_ns};

/// The greatest age that a status is known to have had, or 0.
pub(super) fn proven_age_ns(observed: &Observed) -> u64 {
    let Some(history) = observed.history() else { return 0 };
    let calm = (0, began_ns(history, "faults").unwrap_or(0));
    let written =
        writes(history.invoked_during(calm).iter()).filter(|it| it.outcome == Outcome::Ok);
    let written = Vec::from_iter(written);
    // For each leader: its first poll with its present commit index, and the time of its latest poll.
    let (mut unchanged, mut age_ns) = (BTreeMap::<&str, (&StatusPoll, u64)>::new(), 0);
    let polls = observed.status.iter().flatten().map(|(_, poll)| poll);
    for poll in polls.filter(|it| it.time_ns < calm.1 && it.role == "leader" && it.commit > 0) {
        let (first, previous_ns) = unchanged.entry(&poll.node).or_insert((poll, 0));
        if first.commit != poll.commit {
            *first = poll;
        }
        // This poll was sent after the previous one was answered.
        let sent_ns = std::mem::replace(previous_ns, poll.time_ns);
        let next = written.get(written.partition_point(|it| it.invoked_at_ns <= first.time_ns));
        age_ns = age_ns.max(next.map_or(0, |it| sent_ns.saturating_sub(it.completed_at_ns)));
    }
    age_ns
}
