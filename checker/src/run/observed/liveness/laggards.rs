//! Finds a follower that stopped working for longer than the bound, even if a later fault repaired it.
//!
//! Many leaders only resend entries when they have a new one, which a steady load hides. So a node
//! that does not move at all while the clients are stopped is a violation. Anything less clear is
//! undecided: under load, the node may be receiving one snapshot after another.

use whitewater_history::analysis::Finding;
use whitewater_history::internal::seconds;
use whitewater_raft::NodeId;

use super::members::{Comparison, Members};
use crate::recording::node_set::{NodeSet, name};
use crate::recording::spans::Span;
use crate::recording::starvation::unproven;
use crate::run::observed::Observed;
use crate::run::observed::final_state::stuck_followers;
use crate::timeline::Timeline;
use crate::timeline::member::{Lag, Standing};

/// A period in which a node lagged and did not advance.
#[derive(Clone, Copy)]
struct Stay {
    span: Span,
    /// The part of it that counts against the bound.
    length_ns: u64,
    /// The node's status, its lag and its leader at the end.
    own: Standing,
    lag: Lag,
    leader: Standing,
}

pub(super) struct Laggards<'a> {
    members: &'a Members<'a>,
    timeline: &'a Timeline,
    bound_ns: u64,
    /// The followers that `final-state` reports as stuck.
    reported_stuck: NodeSet,
}

impl<'a> Laggards<'a> {
    pub(super) fn new(observed: &'a Observed, members: &'a Members<'a>, bound_ns: u64) -> Self {
        Self {
            members,
            timeline: observed.timeline(),
            bound_ns,
            reported_stuck: stuck_followers(observed),
        }
    }

    /// The violations, and the findings that stalls of the host may explain. The clients were
    /// stopped during `idle`.
    pub(super) fn stuck(&self, idle: &[Span]) -> [Vec<Finding>; 2] {
        let [mut broken, mut late] = [Vec::new(), Vec::new()];
        let long = idle.iter().filter(|it| it.1 - it.0 > self.bound_ns);
        let stays = long
            .flat_map(|span| self.members.nodes().flat_map(|node| self.idle_stays(node, *span)));
        for stay in stays {
            // Released signatures name `final-state` for such a node, so it is not repeated.
            if self.reported_stuck.contains(stay.own.node)
                && !matches!(stay.lag, Lag::Commit { has: 1.., .. })
            {
                continue;
            }
            let finding = stay.no_catch_up(self.bound_ns);
            match self.timeline.starvation.excuse(stay.span, self.bound_ns) {
                None => broken.push(finding),
                Some(stalls) => late.push(unproven(finding, &stalls)),
            }
        }
        [broken, late]
    }

    /// The longest stay beyond the bound in each undisturbed part of `idle`. Any index that moves ends it.
    fn idle_stays(&self, node: NodeId, idle: Span) -> Vec<Stay> {
        let announced = self.members.announced_commit(idle.1);
        let indexes = |it: &Standing| (it.commit, it.applied, it.position());
        let longest = |span: Span| {
            let mut stay = None::<Stay>;
            let stays = self.members.compare(node, span, announced).filter_map(|now| {
                // A missed poll hides no progress, because the next answer would show it.
                if now.is_some_and(|it| it.lag == Some(Lag::Silent)) {
                    return None;
                }
                let now = now.and_then(Stay::begin).filter(|it| it.lag.is_behind());
                stay =
                    now.map(|now| match stay.filter(|it| indexes(&it.own) == indexes(&now.own)) {
                        Some(earlier) => now.continuing(earlier, now.span.1 - earlier.span.1),
                        None => now,
                    });
                stay
            });
            stays.max_by_key(|it| it.length_ns).filter(|it| it.length_ns > self.bound_ns)
        };
        self.timeline.following(node, idle).into_iter().filter_map(longest).collect()
    }

    /// A finding for each follower that did not work for too long, unless one of `reported` names it. The load is the
    /// same throughout each of `spans`.
    pub(super) fn left_behind(&self, spans: &[Span], reported: &[Finding]) -> Vec<Finding> {
        let is_new = |node: &NodeId| {
            !self.reported_stuck.contains(*node)
                && reported.iter().all(|it| it.nodes != [name(*node)])
        };
        let stays =
            self.members.nodes().filter(is_new).filter_map(|it| self.longest_stay(it, spans));
        stays.filter(|it| it.length_ns > self.bound_ns).map(Stay::left_behind).collect()
    }

    /// Faults and elections interrupt this stay, but do not end it. Frequent short ones would otherwise hide it.
    fn longest_stay(&self, node: NodeId, spans: &[Span]) -> Option<Stay> {
        let (mut stay, mut longest) = (None::<Stay>, None::<Stay>);
        for span in spans.iter().flat_map(|it| self.timeline.following(node, *it)) {
            // A new process may have to load its data or receive a snapshot all over again.
            stay.take_if(|it| {
                self.timeline.states((it.span.1, span.0)).any(|it| it.down.contains(node))
            });
            let mut previous_ns = None;
            for now in self.members.compare(node, span, self.members.announced_commit(span.1)) {
                let since_ns = std::mem::replace(&mut previous_ns, now.map(|it| it.time_ns));
                let Some(now) = now else { continue };
                let step_ns = || {
                    since_ns.map_or(0, |it| self.timeline.starvation.counted_ns((it, now.time_ns)))
                };
                stay = Stay::begin(now).map(|now| match stay {
                    Some(earlier) if now.lag == Lag::Silent => {
                        Stay { own: earlier.own, ..now.continuing(earlier, step_ns()) }
                    }
                    Some(earlier) if last_step(&earlier.own) == last_step(&now.own) => {
                        now.continuing(earlier, step_ns())
                    }
                    _ => now,
                });
                longest = longest.into_iter().chain(stay).max_by_key(|it| it.length_ns);
            }
        }
        longest
    }
}

/// Under load, the log of a node keeps growing even if it has stopped committing or applying. So only the last
/// of those steps that it reports shows progress.
fn last_step(standing: &Standing) -> Option<u64> {
    [standing.applied, standing.commit, standing.stored].into_iter().find(|it| *it > 0)
}

impl Stay {
    /// `None` if the node does not lag.
    fn begin(Comparison { time_ns, own, leader, lag }: Comparison) -> Option<Stay> {
        Some(Stay { span: (time_ns, time_ns), length_ns: 0, own, lag: lag?, leader })
    }

    fn continuing(self, earlier: Stay, step_ns: u64) -> Stay {
        Stay { span: (earlier.span.0, self.span.1), length_ns: earlier.length_ns + step_ns, ..self }
    }

    fn left_behind(self) -> Finding {
        let explanation = format!(
            "n{} {}, and was not seen to advance for {} in which it was connected to a leader, and no fault \
             affected either of them. The last such leader was n{}. Check the logs of both. If the node was only receiving \
             snapshots, lower `--rate` or raise `[times] liveness`.",
            self.own.node,
            self.lag.words(),
            seconds(self.length_ns),
            self.leader.node,
        );
        self.finding(
            "left-behind",
            "A follower stood still although it could reach a leader.",
            explanation,
        )
    }

    fn no_catch_up(self, bound_ns: u64) -> Finding {
        let explanation = format!(
            "n{} {}, and did not advance for more than {}. It was connected to the leader n{}, no \
             fault affected either of them, and the clients were stopped. If a catch-up may take that long \
             without moving an index, raise `[times] liveness`.",
            self.own.node,
            self.lag.words(),
            seconds(bound_ns),
            self.leader.node,
        );
        self.finding(
            "no-catch-up",
            "A follower did not catch up while the cluster was idle.",
            explanation,
        )
    }

    fn finding(self, anomaly: &str, headline: &str, mut explanation: String) -> Finding {
        if (1..self.own.term).contains(&self.leader.term) {
            explanation += &format!(
                " Its term, {}, was higher than the leader's, {}.",
                self.own.term, self.leader.term
            );
        }
        Finding {
            at_ns: Some(self.span.0),
            until_ns: Some(self.span.1),
            nodes: vec![name(self.own.node)],
            ..Finding::new(anomaly, headline, explanation)
        }
    }
}
