//! Limits the time for which the `terms` check takes term 0 after a restart for "still loading".
//!
//! With pre-vote, a node that has lost its term stays in term 0 until it hears from a leader, so no later poll shows
//! a decrease. It may also be loading slowly, so the finding is undecided.

use std::collections::BTreeMap;

use whitewater_history::analysis::Finding;
use whitewater_history::internal::{MILLISECOND, seconds};

use super::Observed;
use crate::recording::node_set::NodeSet;
use crate::recording::observation::StatusPoll;
use crate::store::run_folder::STATUS;
use crate::timeline::state::ClusterState;

/// A node's last poll with a term, and what it has reported since.
struct Known {
    term: u64,
    line: u32,
    polled_ns: u64,
    zero_since_ns: Option<u64>,
}

/// The first node that had a term, and then reported term 0 for longer than the liveness bound.
pub(super) fn never_loaded(observed: &Observed) -> Option<Finding> {
    observed
        .target
        .as_ref()
        .filter(|it| it.tells_term && !it.logs_term && it.promises.persistent)?;
    let (bound_ns, timeline) =
        (observed.bounds?.leader_within_ms? * MILLISECOND, observed.timeline());
    let mut all = BTreeMap::new();
    for (line, poll) in observed.status.iter().flatten() {
        for (group, own) in poll.of_groups() {
            let key = (&poll.node, group);
            if own.term > 0 {
                all.insert(
                    key,
                    Known {
                        term: own.term,
                        line: *line,
                        polled_ns: poll.time_ns,
                        zero_since_ns: None,
                    },
                );
                continue;
            }
            let Some(known) = all.get_mut(&key) else { continue };
            let (node, step) = (NodeSet::named(&poll.node), (known.polled_ns, poll.time_ns));
            if timeline.may_be_wiped(node, step) {
                all.remove(&key);
                continue;
            }
            // A node needs no network to load its own state, so a partition is no excuse.
            let is_hindered = |it: &ClusterState| {
                (it.down | it.stopped | it.paused() | it.impaired() | it.changing()).meets(node)
            };
            known.zero_since_ns.take_if(|_| timeline.states(step).any(is_hindered));
            known.polled_ns = poll.time_ns;
            let span = (*known.zero_since_ns.get_or_insert(poll.time_ns), poll.time_ns);
            if timeline.starvation.counted_ns(span) > bound_ns {
                return Some(finding(known, (*line, poll), bound_ns));
            }
        }
    }
    None
}

fn finding(known: &Known, (line, poll): (u32, &StatusPoll), bound_ns: u64) -> Finding {
    let (node, term) = (&poll.node, known.term);
    let explanation = format!(
        "{node} reported term {term}, and later term 0 for more than {}. Check that it stores its term and its vote, \
         and loads them when it starts. If loading takes that long, raise `[times] liveness`.",
        seconds(bound_ns)
    );
    Finding {
        at_ns: known.zero_since_ns,
        until_ns: Some(poll.time_ns),
        nodes: vec![node.clone()],
        evidence: vec![
            format!("{STATUS}:{}: {node} is in term {term}", known.line),
            format!("{STATUS}:{line}: {node} is still in term 0"),
        ],
        ..Finding::new("term-not-loaded", "A node seems to have lost its term.", explanation)
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;
    use crate::recording::bounds::LivenessBounds;
    use crate::recording::cluster_fact::{ClusterFact, Footprint};
    use crate::recording::target::TargetOutline;
    use crate::run::observed::written::{S, add_fact, add_fault, clients, cut_off};

    /// Whether n1 is reported if it has term 0 in these seconds. The bound is five seconds.
    fn is_reported(zero: Range<u64>, change: impl Fn(&mut Observed)) -> bool {
        let poll = |second: u64| {
            let term = if zero.contains(&second) { 0 } else { 3 };
            (
                1,
                StatusPoll {
                    node: "n1".into(),
                    time_ns: second * S,
                    term,
                    ..StatusPoll::default()
                },
            )
        };
        let mut observed = Observed {
            history: Some(clients(1, |_| true)),
            status: Some((0..30).map(poll).collect()),
            target: Some(TargetOutline { tells_term: true, ..TargetOutline::default() }),
            bounds: Some(LivenessBounds {
                leader_within_ms: Some(5_000),
                ..LivenessBounds::default()
            }),
            ..Observed::default()
        };
        change(&mut observed);
        never_loaded(&observed).is_some()
    }

    #[test]
    fn term_0_counts_as_loading_only_within_the_bound_or_with_a_reason() {
        let nodes = NodeSet::of(1_u64);
        assert_eq!([10..20, 10..15, 0..20].map(|it| is_reported(it, |_| {})), [true, false, false]);
        assert!(is_reported(10..20, |it| add_fault(it, 9..21, cut_off(&[1]))));
        assert!(!is_reported(10..20, |it| add_fault(
            it,
            9..16,
            Footprint { impaired: nodes, ..Footprint::default() }
        )));
        assert!(!is_reported(10..20, |it| add_fact(it, 10, &ClusterFact::Wiped { nodes })));
    }
}
