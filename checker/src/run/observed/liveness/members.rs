//! Every member must work, not only a majority. This module reads from the polls how each member did, and checks that
//! all follow the leader at the end of the run. `laggards` checks the time before that.

use std::collections::BTreeMap;

use whitewater_history::analysis::Finding;
use whitewater_history::history::History;
use whitewater_history::internal::SharedSort;
use whitewater_history::internal::seconds;
use whitewater_raft::NodeId;

use crate::recording::node_set::{NodeSet, name, number};
use crate::recording::observation::StatusPoll;
use crate::recording::spans::Span;
use crate::run::observed::stuck::last_write_ns;
use crate::run::observed::{Observed, began_ns};
use crate::store::run_folder::STATUS;
use crate::timeline::member::{Goal, Lag, Reported, Standing, reached_by_majority};

/// A member must have been seen working within this time before the end. A single poll could fall
/// into an election.
const ENDING_NS: u64 = 3_000_000_000;
/// A node is silent once a leader has answered this many polls since its own last answer.
const SILENT_POLLS: u32 = 4;

/// A status poll, reduced to what it says about its node as a member.
#[derive(Clone, Copy)]
struct Sighting {
    line: u32,
    time_ns: u64,
    leads: bool,
    standing: Standing,
}

/// A healthy node at one moment, compared with a healthy leader and a majority.
#[derive(Clone, Copy)]
pub(super) struct Comparison {
    pub(super) time_ns: u64,
    pub(super) own: Standing,
    pub(super) leader: Standing,
    pub(super) lag: Option<Lag>,
}

/// What the polls of a run say about its members.
pub(super) struct Members<'a> {
    observed: &'a Observed,
    history: &'a History,
    sightings: Vec<Sighting>,
    reported: BTreeMap<NodeId, Reported>,
    /// The highest commit index up to each sighting.
    highest_commits: Vec<u64>,
}

impl<'a> Members<'a> {
    pub(super) fn new(observed: &'a Observed, history: &'a History) -> Members<'a> {
        let polls = observed.status.iter().flatten();
        let mut sightings = Vec::<Sighting>::new();
        let (mut reported, mut applied) = (BTreeMap::<NodeId, Reported>::new(), BTreeMap::new());
        for (line, poll) in polls {
            let Some(mut now) = sighting(observed, *line, poll) else { continue };
            let Standing { node, .. } = now.standing;
            // A final poll has the index of the state hash instead.
            if poll.is_final {
                now.standing.applied = applied.get(&node).copied().unwrap_or(0);
            }
            applied.insert(node, now.standing.applied);
            let own = reported.entry(node).or_default();
            *own = own.with(&now.standing);
            sightings.push(now);
        }
        sightings.order_by_key(|it| it.time_ns);
        let mut highest = 0;
        let highest_commits = Vec::from_iter(sightings.iter().map(|it| {
            highest = it.standing.commit.max(highest);
            highest
        }));
        Members { observed, history, sightings, reported, highest_commits }
    }

    /// The nodes that have a status.
    pub(super) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.reported.keys().copied()
    }

    /// The commit index from before the last write. Some leaders send their commit index only
    /// together with entries, so a follower that has every entry need not know a later one.
    pub(super) fn announced_commit(&self, before_ns: u64) -> u64 {
        self.highest_commit(last_write_ns(self.history, before_ns))
    }

    fn highest_commit(&self, before_ns: u64) -> u64 {
        let count = self.sightings.partition_point(|it| it.time_ns < before_ns);
        self.highest_commits[..count].last().copied().unwrap_or(0)
    }

    /// One item for each poll of a node within `span`, and for each that it has evidently missed. An item is `None` if there
    /// was no healthy leader. The node need not know a higher commit index than `announced`.
    pub(super) fn compare(
        &self,
        node: NodeId,
        span: Span,
        announced: u64,
    ) -> impl Iterator<Item = Option<Comparison>> {
        let (mut latest, mut missed) = (BTreeMap::new(), 0);
        let written_ns = last_write_ns(self.history, span.1);
        let may_have_forgotten = written_ns < span.0
            && self
                .observed
                .timeline()
                .states((written_ns, span.0))
                .any(|it| it.down.contains(node));
        self.during(span).filter_map(move |now| {
            latest.insert(now.standing.node, now);
            let is_own = now.standing.node == node;
            missed = if is_own { 0 } else { missed + u32::from(now.leads) };
            if !is_own && missed < SILENT_POLLS {
                return None;
            }
            let healthy = self.observed.timeline().majority_at(now.time_ns);
            let leader = leader_among(
                latest.values().copied().filter(|it| healthy.contains(it.standing.node)),
            );
            let all = || latest.values().map(|it| it.standing);
            let goal = Goal {
                commit: announced.min(reached_by_majority(all().map(|it| it.commit))),
                stored: reached_by_majority(all().map(|it| it.position())),
                may_have_forgotten,
            };
            Some(leader.map(|leader| Comparison {
                time_ns: now.time_ns,
                own: if is_own { now.standing } else { Standing { node, ..Standing::default() } },
                leader: leader.standing,
                lag: if is_own { self.lag(now, leader, goal) } else { Some(Lag::Silent) },
            }))
        })
    }

    /// A finding for each of `members` that did not work as a member at the end of the run.
    pub(super) fn not_working(&self, members: NodeSet) -> Vec<Finding> {
        let Some((recovery_ns, window)) = self.ending() else { return Vec::new() };
        let before =
            BTreeMap::from_iter(self.during((0, window.0)).map(|it| (it.standing.node, it)));
        // The load goes on in the recovery, so its entries have announced every earlier commit.
        let goal = Goal {
            commit: self.highest_commit(recovery_ns),
            stored: reached_by_majority(before.values().map(|it| it.standing.position())),
            may_have_forgotten: false,
        };
        let goal = if self.observed.is_without_clients { goal.without_writes() } else { goal };
        // Without any leader the cluster as a whole is down, which other checks report.
        let Some(leader) = leader_among(self.during(window)) else { return Vec::new() };
        let demoted = self.observed.timeline().state_at(u64::MAX).demoted();
        let finding = |node: NodeId| {
            if demoted.contains(node) {
                return Some(not_working(node, Lag::Demoted, window, [leader].into_iter()));
            }
            let (mut last, mut leader_then) = (None, leader);
            for now in self.during(window) {
                leader_then = if now.leads { now } else { leader_then };
                if now.standing.node == node {
                    // An old leader that has not stepped down must not be compared with itself.
                    let to = if leader_then.standing.node == node { leader } else { leader_then };
                    last = Some((now, self.lag(now, to, goal)?));
                }
            }
            let lag = last.map_or(Lag::Silent, |(_, lag)| lag);
            Some(not_working(node, lag, window, last.map(|it| it.0).into_iter().chain([leader])))
        };
        // A target may have a status for only some of its nodes.
        members.iter().filter(|it| self.reported.contains_key(it)).filter_map(finding).collect()
    }

    /// The start of the recovery, and the last seconds of the polls since then. `None` if the run ended early.
    fn ending(&self) -> Option<(u64, Span)> {
        let (recovery_ns, quiesce_ns) =
            (began_ns(self.history, "recovery")?, began_ns(self.history, "quiesce")?);
        let mut polls = self.observed.status.iter().flatten().map(|(_, poll)| poll);
        let end_ns = polls.rfind(|it| it.is_final)?.time_ns.max(quiesce_ns);
        Some((recovery_ns, (end_ns.saturating_sub(ENDING_NS).max(recovery_ns), end_ns + 1)))
    }

    fn lag(&self, own: &Sighting, leader: &Sighting, goal: Goal) -> Option<Lag> {
        Lag::of(Some(&own.standing), self.reported[&own.standing.node], &leader.standing, goal)
    }

    fn during(&self, (from_ns, to_ns): Span) -> impl Iterator<Item = &Sighting> {
        let first = self.sightings.partition_point(|it| it.time_ns < from_ns);
        self.sightings[first..].iter().take_while(move |it| it.time_ns < to_ns)
    }
}

fn sighting(observed: &Observed, line: u32, poll: &StatusPoll) -> Option<Sighting> {
    let node = number(&poll.node)?;
    // A follower's log may not show the term of a leader for which it did not vote.
    let is_logged = observed.target.as_ref().is_some_and(|it| it.logs_term);
    let standing = match poll.groups.is_empty() {
        true => Standing {
            node,
            term: if is_logged { 0 } else { poll.term },
            leader: poll.leader.as_deref().and_then(number),
            commit: poll.commit,
            applied: poll.applied,
            stored: observed.poll_details.at(node, poll.time_ns).last_index,
        },
        // The indexes of different Raft groups cannot be compared.
        false => Standing { node, ..Standing::default() },
    };
    Some(Sighting { line, time_ns: poll.time_ns, leads: poll.role == "leader", standing })
}

/// The latest sighting of the leader of the highest term.
fn leader_among<'a>(sightings: impl Iterator<Item = &'a Sighting>) -> Option<&'a Sighting> {
    sightings.filter(|it| it.leads).max_by_key(|it| (it.standing.term, it.time_ns))
}

fn not_working<'a>(
    node: NodeId,
    lag: Lag,
    window: Span,
    evidence: impl Iterator<Item = &'a Sighting>,
) -> Finding {
    let explanation = format!(
        "In the last {} of the run, n{node} {}. Check its log, and raise `[times] restart` if it only \
         needs more time.",
        seconds(window.1.saturating_sub(window.0)),
        lag.words()
    );
    let line = |it: &Sighting| {
        let Standing { node, term, leader, commit, .. } = it.standing;
        let role = match leader {
            _ if it.leads => "leads".to_owned(),
            Some(leader) => format!("follows n{leader}"),
            None => "names no leader".to_owned(),
        };
        format!("{STATUS}:{}: n{node} {role}, with term {term} and commit index {commit}", it.line)
    };
    Finding {
        at_ns: Some(window.0),
        until_ns: Some(window.1),
        nodes: vec![name(node)],
        evidence: evidence.map(line).collect(),
        ..Finding::new(
            "member-not-working",
            "A node did not end the run as a working member.",
            explanation,
        )
    }
}
