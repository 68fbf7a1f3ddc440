//! Every member must work, not only a majority: it catches up even if no client writes, and follows
//! the leader at the end of the run.
//!
//! Many leaders only resend entries when they have a new one, which a steady load hides. So a node
//! that does not move at all while the clients are stopped is a violation. Under load it may be
//! receiving one snapshot after another, so that is undecided.

use std::collections::BTreeMap;

use whitewater_history::analysis::Finding;
use whitewater_history::history::{History, Outcome};
use whitewater_history::internal::seconds;
use whitewater_raft::NodeId;

use crate::recording::node_set::{NodeSet, name, number};
use crate::recording::observation::StatusPoll;
use crate::recording::spans::Span;
use crate::recording::starvation::unproven;
use crate::run::observed::final_state::stuck_followers;
use crate::run::observed::stuck::writes;
use crate::run::observed::{Observed, began_ns};
use crate::store::run_folder::STATUS;
use crate::timeline::member::{Goal, Lag, Reported, Standing, reached_by_majority};

/// A member must have been seen working within this time before the end. A single poll could fall
/// into an election.
const ENDING_NS: u64 = 3_000_000_000;
const NO_CATCH_UP: &str = "no-catch-up";

/// A status poll, reduced to what it says about its node as a member.
#[derive(Clone, Copy)]
struct Sighting {
    line: u32,
    time_ns: u64,
    leads: bool,
    standing: Standing,
}

/// A period in which a healthy node stayed at one index, behind a healthy leader and a majority.
#[derive(Clone, Copy)]
struct Stay {
    node: NodeId,
    span: Span,
    lag: Lag,
    leader: NodeId,
}

/// What the polls of a run say about its members.
pub(super) struct Members<'a> {
    observed: &'a Observed,
    history: &'a History,
    sightings: Vec<Sighting>,
    reported: BTreeMap<NodeId, Reported>,
    /// The followers that `final-state` reports as stuck.
    reported_stuck: NodeSet,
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
        sightings.sort_by_key(|it| it.time_ns);
        Members {
            observed,
            history,
            sightings,
            reported,
            reported_stuck: stuck_followers(observed),
        }
    }

    /// The violations, and the findings that stalls of the host may explain. The clients were
    /// stopped during `idle`.
    pub(super) fn stuck(&self, idle: &[Span], bound_ns: u64) -> [Vec<Finding>; 2] {
        let [mut broken, mut late] = [Vec::new(), Vec::new()];
        for stay in self.stays(idle, bound_ns) {
            // Released signatures name `final-state` for such a node, so it is not repeated.
            if self.reported_stuck.contains(stay.node)
                && !matches!(stay.lag, Lag::Commit { has: 1.., .. })
            {
                continue;
            }
            let finding = no_catch_up(&stay, bound_ns);
            match self.observed.timeline().starvation.excuse(stay.span, bound_ns) {
                None => broken.push(finding),
                Some(stalls) => late.push(unproven(finding, &stalls)),
            }
        }
        [broken, late]
    }

    /// A finding for each time that a follower stood still during `writing`, unless one of `reported` names it.
    pub(super) fn left_behind(
        &self,
        writing: &[Span],
        bound_ns: u64,
        reported: &[Finding],
    ) -> Vec<Finding> {
        let is_new = |stay: &Stay| {
            let is_same = |it: &Finding| it.anomaly == NO_CATCH_UP && it.nodes == [name(stay.node)];
            !self.reported_stuck.contains(stay.node) && !reported.iter().any(is_same)
        };
        let is_long =
            |it: &Stay| self.observed.timeline().starvation.counted_ns(it.span) > bound_ns;
        let stays = self.stays(writing, bound_ns).into_iter().filter(is_long).filter(is_new);
        stays.map(|it| left_behind(&it)).collect()
    }

    /// The stays within these spans that are longer than the bound.
    fn stays(&self, spans: &[Span], bound_ns: u64) -> Vec<Stay> {
        let is_long = |span: &Span| span.1 - span.0 > bound_ns;
        let mut found = Vec::new();
        for span in spans.iter().copied().filter(is_long) {
            let announced = self.announced_commit(span.1);
            for node in self.reported.keys() {
                let own = self.observed.timeline().undisturbed(NodeSet::of(*node), span);
                let own = own.into_iter().filter(is_long);
                found.extend(own.filter_map(|it| self.longest_stay(*node, it, announced)));
            }
        }
        found.retain(|it| is_long(&it.span));
        found
    }

    /// The commit index from before the last write. Some leaders send their commit index only
    /// together with entries, so a follower that has every entry need not know a later one.
    fn announced_commit(&self, before_ns: u64) -> u64 {
        let writes = writes(self.history.operations.iter()).filter(|it| it.outcome == Outcome::Ok);
        let last_ns = writes.map(|it| it.invoked_at_ns).filter(|it| *it < before_ns).max();
        self.highest_commit(last_ns.unwrap_or(0))
    }

    fn highest_commit(&self, before_ns: u64) -> u64 {
        self.during((0, before_ns)).map(|it| it.standing.commit).max().unwrap_or(0)
    }

    /// A node's longest stay within `span`.
    fn longest_stay(&self, node: NodeId, span: Span, announced: u64) -> Option<Stay> {
        let mut latest = BTreeMap::new();
        let (mut first, mut longest) = (None::<&Sighting>, None::<Stay>);
        for now in self.during(span) {
            latest.insert(now.standing.node, now);
            if now.standing.node != node {
                continue;
            }
            let duty = self.observed.timeline().state_at(now.time_ns).duty();
            let is_healthy =
                |it: &&Sighting| duty.is_ok_and(|own| own.nodes.contains(it.standing.node));
            let leader = leader_among(latest.values().copied().filter(is_healthy));
            let all = || latest.values().map(|it| it.standing);
            let goal = Goal {
                commit: announced.min(reached_by_majority(all().map(|it| it.commit))),
                stored: reached_by_majority(all().map(|it| it.position())),
            };
            let lag = leader.and_then(|it| self.lag(now, it, goal)).filter(|it| it.is_behind());
            let place =
                |it: &Sighting| (it.standing.commit, it.standing.applied, it.standing.position());
            first = lag.map(|_| first.filter(|it| place(it) == place(now)).unwrap_or(now));
            if let (Some(first), Some(lag), Some(leader)) = (first, lag, leader)
                && longest.is_none_or(|it| it.span.1 - it.span.0 < now.time_ns - first.time_ns)
            {
                let (span, leader) = ((first.time_ns, now.time_ns), leader.standing.node);
                longest = Some(Stay { node, span, lag, leader });
            }
        }
        longest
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
        };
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

impl Stay {
    fn finding(&self, anomaly: &str, headline: &str, explanation: String) -> Finding {
        Finding {
            at_ns: Some(self.span.0),
            until_ns: Some(self.span.1),
            nodes: vec![name(self.node)],
            ..Finding::new(anomaly, headline, explanation)
        }
    }
}

fn left_behind(stay: &Stay) -> Finding {
    let Stay { node, span, lag, leader } = stay;
    let explanation = format!(
        "n{node} {}, and did not advance for {}. It was connected to the leader n{leader}, and no fault \
         affected either of them. Check its log. If it was only receiving snapshots, lower `--rate` or \
         raise `[times] liveness`.",
        lag.words(),
        seconds(span.1 - span.0),
    );
    stay.finding(
        "left-behind",
        "A follower stood still while the clients were writing.",
        explanation,
    )
}

fn no_catch_up(stay: &Stay, bound_ns: u64) -> Finding {
    let Stay { node, lag, leader, .. } = stay;
    let explanation = format!(
        "n{node} {}, and did not advance for more than {}. It was connected to the leader n{leader}, no \
         fault affected either of them, and the clients were stopped. If a catch-up may take that long \
         without moving an index, raise `[times] liveness`.",
        lag.words(),
        seconds(bound_ns),
    );
    let headline = "A follower did not catch up while the cluster was idle.";
    stay.finding(NO_CATCH_UP, headline, explanation)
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
