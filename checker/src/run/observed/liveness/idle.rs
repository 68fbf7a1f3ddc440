//! A member must catch up even if no client writes.
//!
//! Many leaders only resend entries when they have a new one, which a steady load hides. This examines the
//! times without clients, faults or stalls of the host. Only a commit index that does not move at all counts.

use std::collections::{BTreeMap, BTreeSet};

use whitewater_history::analysis::Finding;
use whitewater_history::history::{History, Outcome};
use whitewater_history::internal::seconds;

use crate::recording::fault::FaultRecord;
use crate::recording::observation::StatusPoll;
use crate::recording::spans::{Span, without};
use crate::recording::starvation::{Starvation, unproven};
use crate::run::observed::Observed;
use crate::run::observed::stuck::writes;

/// The violations, and the findings that stalls of the host may explain. The clients were stopped during `idle`.
pub(super) fn laggards(
    observed: &Observed,
    history: &History,
    idle: &[Span],
    bound_ns: u64,
) -> [Vec<Finding>; 2] {
    let span = |it: &FaultRecord| Some((it.injected_at_ns()?, it.healed_at_ns.unwrap_or(u64::MAX)));
    let mut calm = idle.to_vec();
    for fault in observed.faults.iter().filter_map(span) {
        calm = without(calm, &[fault]);
    }
    let starvation = Starvation::from_history(Some(history));
    let find = |span: Span| {
        let polls = observed.status.as_deref()?;
        laggard(polls, span, announced_commit(polls, history, span.0)?, bound_ns)
    };
    let [mut broken, mut late] = [Vec::new(), Vec::new()];
    for span in calm.into_iter().filter(|it| it.1 - it.0 > bound_ns) {
        match starvation.free(span).into_iter().find_map(find) {
            Some(finding) => broken.push(finding),
            None => late.extend(
                find(span).zip(starvation.describe(span)).map(|(it, stalls)| unproven(it, &stalls)),
            ),
        }
    }
    [broken, late]
}

/// The commit index from before the last write. Some leaders send their commit index only together with
/// entries, so a follower that has every entry need not know a later one.
fn announced_commit(polls: &[(u32, StatusPoll)], history: &History, idle_ns: u64) -> Option<u64> {
    let acknowledged = writes(history.operations.iter()).filter(|it| it.outcome == Outcome::Ok);
    let last_ns = acknowledged.map(|it| it.invoked_at_ns).filter(|it| *it < idle_ns).max()?;
    polls.iter().filter(|it| it.1.time_ns < last_ns).map(|it| it.1.commit).max()
}

fn laggard(
    polls: &[(u32, StatusPoll)],
    (from_ns, to_ns): Span,
    announced: u64,
    bound_ns: u64,
) -> Option<Finding> {
    // A witness only votes, and never reports a commit index.
    let replicas =
        BTreeSet::from_iter(polls.iter().filter(|it| it.1.commit > 0).map(|it| &it.1.node));
    let mut latest: BTreeMap<&str, &StatusPoll> = BTreeMap::new();
    // For each lagging node, its first poll with its present commit index.
    let mut stuck: BTreeMap<&str, &StatusPoll> = BTreeMap::new();
    // The indexes of different Raft groups cannot be compared.
    for (_, poll) in polls
        .iter()
        .filter(|(_, it)| (from_ns..to_ns).contains(&it.time_ns) && it.groups.is_empty())
    {
        latest.insert(&poll.node, poll);
        let ahead = || latest.values().filter(|it| it.commit > poll.commit);
        // The leader alone may be ahead, because some servers count its election as an entry.
        let leader =
            ahead().find(|it| it.role == "leader").filter(|_| 2 * ahead().count() > latest.len());
        let first = stuck.remove(&*poll.node).filter(|it| it.commit == poll.commit).unwrap_or(poll);
        let Some(leader) = leader else { continue };
        let lasted_ns = poll.time_ns.saturating_sub(first.time_ns);
        if lasted_ns > bound_ns && poll.commit < announced && replicas.contains(&poll.node) {
            let explanation = format!(
                "{} stayed at commit index {} for more than {}, while a majority was further, and the leader {} \
                 was at {}. No fault was active, and the clients were stopped. If a catch-up may take that \
                 long without moving the commit index, raise `[times] liveness`.",
                poll.node,
                poll.commit,
                seconds(bound_ns),
                leader.node,
                leader.commit
            );
            let finding = Finding::new(
                "no-catch-up",
                "A follower did not catch up while the cluster was idle.",
                explanation,
            );
            return Some(Finding {
                at_ns: Some(first.time_ns),
                until_ns: Some(poll.time_ns),
                ..finding
            });
        }
        stuck.insert(&poll.node, first);
    }
    None
}
