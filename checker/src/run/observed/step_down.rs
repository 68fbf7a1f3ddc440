//! The `step-down` check: a leader that hears from no majority gives up its role (CheckQuorum, Raft thesis, section 6.2).
//!
//! Raft is safe without that, so the target must state a limit. A leader that stays keeps its clients waiting, and serves stale reads
//! if they rely on its lease. The history shows those only if a client reads there at the right time, while the status always shows the role.

use whitewater_history::analysis::{CheckState, Finding};
use whitewater_history::internal::SharedSort;
use whitewater_history::internal::{
    Assessment, Heading, MILLISECOND, Problem, SHOWN_MAX, seconds, times,
};
use whitewater_raft::NodeId;

use super::Observed;
use crate::recording::cluster_fact::ClusterFact;
use crate::recording::node_set::{NodeSet, name};
use crate::recording::observation::StatusPoll;
use crate::recording::spans::Span;
use crate::recording::starvation::unproven;
use crate::store::run_folder::STATUS;
use crate::timeline::state::ClusterState;

pub(crate) const STEP_DOWN: &str = "step-down";
/// A leader that hears from no majority gives up its role. It is listed only if the target file has `[times]
/// step_down`.
const HEADING: Heading = Heading::new(STEP_DOWN, "a leader without a majority steps down in time");

type Poll = (u32, StatusPoll);

/// A time in which a node led one term without a majority.
struct Isolation<'a> {
    node: NodeId,
    span: Span,
    /// Its first and last poll as such a leader.
    polls: [&'a Poll; 2],
    /// Whether it gave up its role while it still had no majority.
    has_stepped_down: bool,
}

/// `None` if the target states no limit.
pub(super) fn step_down(observed: &Observed) -> Option<Assessment> {
    let mut events = observed.history()?.nemesis.iter();
    let limit_ns = events.find_map(|(_, event)| match ClusterFact::from_event(event)? {
        ClusterFact::StepsDown { within_ms } => Some(within_ms.saturating_mul(MILLISECOND)),
        _ => None,
    })?;
    let nodes = observed.timeline().state_at(0).nodes;
    let all = Vec::from_iter(nodes.iter().flat_map(|node| isolations(observed, node)));
    let mut late = Vec::from_iter(all.iter().filter(|it| it.length_ns() > limit_ns));
    late.order_by_key(|it| it.span);
    let stepped_down = all.iter().filter(|it| it.has_stepped_down).count();
    if stepped_down == 0 && late.is_empty() {
        return Some(HEADING.not_exercised(
            "no leader was seen without a majority for long enough",
            "a [status] of one Raft group, and a partition that outlasts `[times] step_down`",
        ));
    }
    let summary = format!(
        "a leader without a majority stepped down {}, and the longest stayed for {}; the limit is {}",
        times(stepped_down as u64),
        seconds(all.iter().map(Isolation::length_ns).max().unwrap_or(0)),
        seconds(limit_ns)
    );
    let problems = late.into_iter().map(|it| it.problem(observed, limit_ns));
    Some(HEADING.holds(summary).with(problems).listing(SHOWN_MAX))
}

/// The nodes whose messages may reach this one, and the node itself.
fn heard_by(node: NodeId, state: &ClusterState) -> NodeSet {
    state.may_act().iter().filter(|peer| *peer == node || state.may_send(*peer, node)).collect()
}

/// Whether a node is known to run normally, and to hear no majority of any configuration that may be in force.
fn lacks_majority(node: NodeId, state: &ClusterState) -> bool {
    let halted = state.down | state.booting | state.stopped | state.paused();
    // A slow disk or clock delays the node's timers, and a slow link may still deliver what a peer has sent earlier.
    !halted.contains(node)
        && state.impaired().is_empty()
        && !state.may_be_quorum(heard_by(node, state) - state.removed() - state.never_voters)
}

fn isolations(observed: &Observed, node: NodeId) -> Vec<Isolation<'_>> {
    let own_name = name(node);
    // The voters of one of several Raft groups are not known.
    let is_own = |it: &&Poll| it.1.node == own_name && it.1.groups.is_empty();
    let polls = Vec::from_iter(observed.status.iter().flatten().filter(is_own));
    let at = |time_ns| polls.partition_point(|it| it.1.time_ns < time_ns);
    let mut found = Vec::new();
    for (from_ns, to_ns) in observed.timeline().when((0, u64::MAX), |it| lacks_majority(node, it)) {
        let mut roles = polls[at(from_ns)..at(to_ns)]
            .chunk_by(|one, next| (&one.1.role, one.1.term) == (&next.1.role, next.1.term))
            .peekable();
        while let Some(same) = roles.next() {
            // A poll has the time of its response, which may have been slow. It was sent after the previous response.
            let (first, last, previous) =
                (same[0], same[same.len() - 1], same[same.len().saturating_sub(2)]);
            found.extend((first.1.role == "leader").then(|| Isolation {
                node,
                span: (first.1.time_ns, previous.1.time_ns),
                polls: [first, last],
                has_stepped_down: roles.peek().is_some_and(|it| it[0].1.role != "leader"),
            }));
        }
    }
    found
}

impl Isolation<'_> {
    fn length_ns(&self) -> u64 {
        self.span.1.saturating_sub(self.span.0)
    }

    fn problem(&self, observed: &Observed, limit_ns: u64) -> Problem {
        let (timeline, node) = (observed.timeline(), self.node);
        let heard: NodeSet = timeline.states(self.span).map(|it| heard_by(node, it)).collect();
        let others = heard - NodeSet::of(node);
        let non_voters = others & timeline.state_at(self.span.0).non_voters;
        let whom = match (others.is_empty(), non_voters.is_empty()) {
            (true, _) => "no other node".to_owned(),
            (_, true) => format!("only {others}"),
            _ if others == non_voters => format!("only {others}, which had no vote"),
            _ => format!("only {others}, of which {non_voters} had no vote"),
        };
        let explanation = format!(
            "n{node} went on leading for at least {} while it could hear {whom}. The limit is {}, from `[times] step_down`.",
            seconds(self.length_ns()),
            seconds(limit_ns),
        );
        let quote = |(line, poll): &Poll| format!("{STATUS}:{line}: {} leads", poll.node);
        let headline = "A leader without a majority did not step down.";
        let finding = Finding {
            at_ns: Some(self.span.0),
            until_ns: Some(self.span.1),
            nodes: vec![name(node)],
            evidence: self.polls.map(quote).into(),
            ..Finding::new("leader-without-majority", headline, explanation)
        };
        match timeline.starvation.excuse(self.span, limit_ns) {
            Some(stalls) => Problem::new(CheckState::Undecided, unproven(finding, &stalls)),
            None => Problem::new(CheckState::Broken, finding),
        }
    }
}

#[cfg(test)]
mod tests {
    use CheckState::{Broken, Holds, NotExercised};

    use super::super::written::{S, add_fact, add_fault, clients, cut_off, five};
    use super::*;
    use crate::recording::cluster_fact::Footprint;

    /// Five nodes and a limit of 3 s. These nodes are cut off from second 10 to 20, and n1 leads until `leads_s`.
    fn run(cut: &[u64], leads_s: u64) -> Observed {
        let poll = |second: u64| {
            let role = if second <= leads_s { "leader" } else { "follower" }.into();
            (1, StatusPoll { node: "n1".into(), time_ns: second * S, role, ..Default::default() })
        };
        let mut observed = Observed {
            status: Some((0..30).map(poll).collect()),
            processes: Some(five()),
            history: Some(clients(1, |_| true)),
            ..Observed::default()
        };
        add_fact(&mut observed, 0, &ClusterFact::StepsDown { within_ms: 3_000 });
        add_fault(&mut observed, 10..20, cut_off(cut));
        observed
    }

    fn state(observed: &Observed) -> CheckState {
        step_down(observed).unwrap().state
    }

    #[test]
    fn only_a_leader_on_the_smaller_side_must_step_down() {
        assert_eq!(state(&run(&[1, 2], 14)), Holds, "the last response may have been slow");
        assert_eq!(state(&run(&[1, 2], 15)), Broken);
        assert_eq!(state(&run(&[1, 2, 3], 30)), NotExercised);
        assert_eq!(state(&run(&[1, 2], 5)), NotExercised);
    }

    #[test]
    fn a_node_counts_for_the_leader_until_the_loss_of_its_vote_is_committed() {
        for (voters, expected) in
            [(&[1_u64, 2, 3, 4, 5][..], NotExercised), (&[1, 2, 4, 5], Broken)]
        {
            let mut observed = run(&[1, 2, 3], 30);
            let demotion = Footprint { changing: NodeSet::named("n3"), ..Footprint::default() };
            add_fault(&mut observed, 5..25, demotion);
            let nodes = voters.iter().copied().collect();
            add_fact(&mut observed, 6, &ClusterFact::Voters { nodes });
            assert_eq!(state(&observed), expected);
        }
    }

    #[test]
    fn the_limit_begins_again_after_a_pause_or_an_impairment() {
        let (n1, none) = (NodeSet::named("n1"), Footprint::default);
        for fault in [Footprint { paused: n1, ..none() }, Footprint { impaired: n1, ..none() }] {
            let mut observed = run(&[1], 18);
            add_fault(&mut observed, 13..15, fault);
            assert_eq!(state(&observed), Holds);
        }
    }
}
