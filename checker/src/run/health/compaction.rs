//! A server that was seen to compact its log goes on doing so.
//!
//! The samples can miss snapshots, so the counts are too low and the intervals too long. Both only hide a loss.

use whitewater_history::analysis::Finding;
use whitewater_history::internal::{grouped, seconds};

use super::{Loss, Period, Records, anomaly_of, cite};
use crate::recording::node_set::name;
use crate::recording::spans::Span;
use crate::recording::vitals::{Sign, Vitals, by_process, sampled_at};

/// A node is suspected once a peer has taken this many snapshots since its own last one. Servers randomize their
/// interval by a factor of two, and the next snapshot may be under way.
const PEER_SNAPSHOTS: usize = 4;
/// If no node compacts, this many of the longest intervals so far must have passed.
const LONGEST_INTERVALS: u64 = 5;
/// That rule needs this many earlier intervals.
const INTERVALS_MIN: usize = 3;
/// Under a heavy load, a peer can take several snapshots while this node is still writing one.
const WATCH_MIN_NS: u64 = 5_000_000_000;

/// What one process has not compacted, at the time of a sample.
#[derive(Clone, Copy, Debug)]
pub struct Backlog {
    at_ns: u64,
    /// The time of the process's first sample with its current snapshot.
    since_ns: u64,
    /// The entries that it has committed since then.
    entries: u64,
    /// The most snapshots that one other process has taken since then.
    peer_snapshots: usize,
    /// The most entries between two snapshots of any process, if there were enough to say.
    longest_interval: Option<u64>,
    /// Whether an earlier process of the node, or this one, has taken a snapshot.
    has_compacted: bool,
    /// Whether the peers mostly took no snapshot between two of this node's.
    takes_turns: bool,
}

/// The first sample with each snapshot index of a process. Those without a status are left out.
fn changes<'a>(process: &[&'a Vitals]) -> Vec<&'a Vitals> {
    let mut all = Vec::from_iter(process.iter().copied().filter(|it| it.commit.is_some()));
    all.dedup_by_key(|it| it.snapshot_index);
    all
}

impl Backlog {
    /// `None` if the node has no status at this time.
    pub fn of(series: &[Vitals], node: u32, at_ns: u64) -> Option<Backlog> {
        let now = sampled_at(series, at_ns).iter().find(|it| it.node == node)?;
        let processes = by_process(&series[..series.partition_point(|it| it.time_ns <= at_ns)]);
        let all = Vec::from_iter(processes.iter().map(|it| changes(it)));
        let own = all.iter().filter_map(|it| it.last());
        let own = own.into_iter().find(|it| (it.node, it.boot) == (node, now.boot))?;
        let snapshots_since = |process: &Vec<&Vitals>| {
            process.iter().skip(1).filter(|it| it.node != node && it.time_ns > own.time_ns).count()
        };
        let intervals = all.iter().flat_map(|it| it.windows(2));
        let intervals =
            intervals.filter_map(|it| it[1].snapshot_index?.checked_sub(it[0].snapshot_index?));
        let snapshots = || all.iter().flat_map(|it| it.iter().skip(1));
        let is_shared = |gap: &&[&Vitals]| {
            snapshots().any(|it| {
                it.node != node && (gap[0].time_ns..=gap[1].time_ns).contains(&it.time_ns)
            })
        };
        let gaps = all.iter().flat_map(|it| it.windows(2).skip(1)).filter(|it| it[0].node == node);
        Some(Backlog {
            takes_turns: 2 * gaps.clone().filter(is_shared).count() < gaps.count(),
            at_ns,
            since_ns: own.time_ns,
            entries: now.commit?.checked_sub(own.commit?)?,
            peer_snapshots: all.iter().map(snapshots_since).max()?,
            longest_interval: intervals
                .clone()
                .max()
                .filter(|_| intervals.count() >= INTERVALS_MIN),
            has_compacted: all.iter().any(|it| it.len() > 1 && it[0].node == node),
        })
    }

    fn is_overdue(self) -> bool {
        self.peer_snapshots >= PEER_SNAPSHOTS
            || self.longest_interval.is_some_and(|it| self.entries > LONGEST_INTERVALS * it)
    }

    /// Whether a watch that began with `first` has shown all that it can.
    pub fn ends_watch(self, first: Backlog) -> bool {
        self.since_ns != first.since_ns || self.has_missed_turns(first)
    }

    fn has_missed_turns(self, first: Backlog) -> bool {
        if self.at_ns < first.at_ns + WATCH_MIN_NS {
            return false;
        }
        match self.peer_snapshots.saturating_sub(first.peer_snapshots) {
            0 => self.longest_interval.is_some_and(|it| self.entries > first.entries + 2 * it),
            count => count >= PEER_SNAPSHOTS,
        }
    }
}

/// The node that should most clearly have taken a snapshot by the time of this sample.
pub fn overdue_node(series: &[Vitals], at_ns: u64) -> Option<u32> {
    let all = sampled_at(series, at_ns).iter();
    let all = all.filter_map(|it| Some((it.node, Backlog::of(series, it.node, at_ns)?)));
    let overdue = all.filter(|it| it.1.is_overdue());
    overdue.max_by_key(|it| (it.1.has_compacted, it.1.entries)).map(|it| it.0)
}

pub(super) fn no_compaction(
    records: &Records<'_>,
    period: &Period,
    node: u32,
    span: Span,
) -> Option<Loss> {
    let [first, last] = [span.0, span.1].map(|it| Backlog::of(records.series, node, it));
    let (first, last) = first.zip(last).filter(|it| it.0.since_ns == it.1.since_ns)?;
    if !first.is_overdue() || !records.is_calm(span) {
        return None;
    }
    let mut explanation = format!(
        "n{node} took no snapshot for {} and {} entries. No fault was active in the last {} of that time.",
        seconds(span.1.saturating_sub(last.since_ns)),
        grouped(last.entries),
        seconds(span.1.saturating_sub(span.0)),
    );
    if last.peer_snapshots > 0 {
        explanation += &format!(
            " One of its peers compacted its log at least {}.",
            whitewater_history::internal::times(last.peer_snapshots as u64)
        );
    }
    let doubt = match last.longest_interval {
        Some(entries) if last.peer_snapshots == first.peer_snapshots => Some(format!(
            "Earlier snapshots were at most {} entries apart. But its peers have stopped too, as they would if the \
             server compacts by size.",
            grouped(entries)
        )),
        _ if !last.has_missed_turns(first) => Some("Too few snapshots were due to be sure.".into()),
        _ if !last.has_compacted => {
            Some("This node was never seen to compact, so it may not be meant to.".into())
        }
        _ if last.takes_turns => {
            Some("Its peers had paused while it compacted, so the nodes may take turns.".into())
        }
        _ => None,
    };
    let headline = "A node has stopped compacting its log.";
    let finding = Finding {
        at_ns: Some(last.since_ns),
        until_ns: Some(span.1),
        nodes: vec![name(node.into())],
        evidence: vec![cite(period)],
        ..Finding::new(anomaly_of(Sign::Data), headline, explanation)
    };
    Some(Loss { finding, doubt })
}
