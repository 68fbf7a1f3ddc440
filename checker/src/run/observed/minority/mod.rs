//! Finds a leader for which no majority can have voted. Status polls are enough for that.
//!
//! A node asks for the votes of a term only after it has entered that term. So the votes were cast
//! between its last poll in an earlier term and its first as leader, and the timeline says whom it
//! could reach then. Without a polled term, the votes may be older. A run without clients, which has
//! no other way to see this bug, is then undecided.
//!
//! All of this assumes that a status is current. If one is known not to be, the votes may be older too.

mod removed_leader;
mod status_age;

use std::collections::BTreeMap;

use whitewater_history::analysis::{CheckState, Finding};
use whitewater_history::internal::{Assessment, Problem, seconds};
use whitewater_raft::NodeId;

use super::Observed;
use crate::recording::legacy::fault_words;
use crate::recording::node_set::{NodeSet, name, number};
use crate::recording::observation::StatusPoll;
use crate::recording::spans::Span;
use crate::store::run_folder::STATUS;
use crate::timeline::Timeline;
use crate::timeline::state::ClusterState;

/// A removed node may win an election if it does not know that its removal is committed. It learns
/// that with its first commit, and must then step down (Raft thesis, section 4.2.2).
const STEPS_DOWN_WITHIN_NS: u64 = 3_000_000_000;
const SUSPECTED: &str = "minority-suspected";
const SUSPECTED_HEADLINE: &str = "A node seems to have become leader without a majority.";

type Poll = (u32, StatusPoll);

/// An election, as the winner's polls show it.
#[derive(Clone, Copy)]
struct Election<'a> {
    node: NodeId,
    /// Its last poll before it can have asked for the votes.
    before: &'a Poll,
    /// Its first poll as leader.
    won: &'a Poll,
    /// The votes were requested and received in this time.
    span: Span,
    /// Its last poll as the leader of that term.
    led_until_ns: u64,
}

/// Adds such elections to the check `election-quorum`, which otherwise needs the votes as events.
pub(crate) fn review_quorum(observed: &Observed, checks: &mut [Assessment]) {
    let Some(check) = checks.iter_mut().find(|it| it.name == "election-quorum") else { return };
    match (check.state, first_problem(observed)) {
        (CheckState::Broken, _) => {}
        (_, Some(problem)) => {
            (check.state, check.exercise) = (problem.state, None);
            check.summary = "a node led that should not have".to_owned();
            *check = check.clone().with([problem]);
        }
        (CheckState::NotExercised, None) if was_polled_without_majority(observed) => {
            (check.state, check.exercise) = (CheckState::Holds, None);
            check.summary =
                "in the status polls, no node won an election while it had no majority or no vote"
                    .to_owned();
        }
        (_, None) => {}
    }
}

/// Whether the polls have the term. A log may not show the term of a campaign that began earlier.
fn is_term_polled(observed: &Observed) -> bool {
    observed.target.as_ref().is_none_or(|it| it.tells_term && !it.logs_term)
}

/// Whether the polls could have shown a wrong leader: some node answered two in a row while it had no right to win.
fn was_polled_without_majority(observed: &Observed) -> bool {
    let timeline = observed.timeline();
    let mut previous = BTreeMap::new();
    let is_examined = |(_, poll): &Poll| {
        let node = number(&poll.node).filter(|_| poll.groups.is_empty() && !poll.is_final)?;
        let span = (previous.insert(node, poll.time_ns)?, poll.time_ns);
        let state = timeline.state_at(span.0);
        // At the first start, the other nodes are missing too, but no fault tests anything.
        let has_no_right = !state.faults.is_empty()
            && (state.removed().contains(node) || minority(timeline, node, span).is_some());
        has_no_right.then_some(())
    };
    is_term_polled(observed)
        && !timeline.has_shared_service
        && observed.status.iter().flatten().find_map(is_examined).is_some()
}

fn first_problem<'a>(observed: &'a Observed) -> Option<Problem> {
    let timeline = observed.timeline();
    let is_polled = is_term_polled(observed);
    if timeline.has_shared_service || !is_polled && !observed.is_without_clients {
        return None;
    }
    let elections = elections(observed.status.as_deref()?, timeline, is_polled);
    let age_ns = status_age::proven_age_ns(observed);
    // The age is only a lower limit, so a margin is added.
    let earlier = |it: Election<'a>| Election {
        span: (it.span.0.saturating_sub(2 * age_ns), it.span.1),
        ..it
    };
    let mut elections = elections.into_iter().map(earlier);
    let undecided = |it| Problem::new(CheckState::Undecided, it);
    if !is_polled {
        return elections.find_map(|it| suspected(observed, it)).map(undecided);
    }
    let proof = |it| without_majority(observed, it).or_else(|| while_removed(observed, it));
    match elections.clone().find_map(proof).or_else(|| removed_leader::find(observed)) {
        Some(found) if age_ns == 0 => Some(Problem::new(CheckState::Broken, found)),
        Some(found) => Some(undecided(from_old_status(found, age_ns))),
        None => elections.find_map(|it| without_listed_majority(observed, it)).map(undecided),
    }
}

fn from_old_status(finding: Finding, age_ns: u64) -> Finding {
    let explanation = format!(
        "{} This is not proven, because the status is not current: before the faults, it was at least {} old.",
        finding.explanation,
        seconds(age_ns)
    );
    Finding {
        anomaly: SUSPECTED.into(),
        headline: SUSPECTED_HEADLINE.into(),
        explanation,
        ..finding
    }
}

/// What is known about one node while its polls are read in order.
#[derive(Default)]
struct Candidate<'a> {
    previous: Option<&'a Poll>,
    highest_term: u64,
    /// The latest poll in which it had not yet won, and a time before that poll was sent.
    baseline: Option<(&'a Poll, u64)>,
    /// The same from before it entered its present term.
    before_term: Option<(&'a Poll, u64)>,
    /// The position of its present leadership among the elections.
    election: Option<usize>,
}

fn elections<'a>(polls: &'a [Poll], timeline: &Timeline, is_polled: bool) -> Vec<Election<'a>> {
    let mut candidates = BTreeMap::<NodeId, Candidate<'_>>::new();
    let mut found: Vec<Election<'_>> = Vec::new();
    // The voters of one of several Raft groups are not known.
    for numbered @ (_, poll) in polls.iter().filter(|(_, it)| it.groups.is_empty() && !it.is_final)
    {
        let Some(node) = number(&poll.node) else { continue };
        let own = candidates.entry(node).or_default();
        let Some(previous) = own.previous.replace(numbered) else { continue };
        if poll.term < own.highest_term
            && timeline.may_be_wiped(NodeSet::of(node), (previous.1.time_ns, poll.time_ns))
        {
            *own = Candidate { previous: own.previous, ..Candidate::default() };
        }
        if poll.term > own.highest_term {
            (own.highest_term, own.before_term, own.election) = (poll.term, own.baseline, None);
        }
        // A restarted node may report an earlier term until it has loaded its own, and then resume
        // its leadership.
        if is_polled && poll.term < own.highest_term {
            continue;
        }
        if poll.role != "leader" {
            // A node that a fault has slowed down may report an outdated status.
            if !timeline.state_at(poll.time_ns).impaired().contains(node) {
                own.baseline = Some((numbered, previous.1.time_ns));
            }
            own.election = None;
        } else if let Some(index) = own.election {
            found[index].led_until_ns = poll.time_ns;
        // As everywhere, a role counts once two polls agree.
        } else if (&previous.1.role, previous.1.term) == (&poll.role, poll.term)
            && let Some((before, from_ns)) = if is_polled { own.before_term } else { own.baseline }
        {
            (own.before_term, own.election) = (None, Some(found.len()));
            let (span, led_until_ns) = ((from_ns, poll.time_ns), poll.time_ns);
            found.push(Election { node, before, won: previous, span, led_until_ns });
        }
    }
    found
}

/// The nodes that may have voted, if they are no majority in any configuration.
fn minority(timeline: &Timeline, node: NodeId, span: Span) -> Option<NodeSet> {
    let voters = timeline.may_have_reached(node, span);
    (span.0 < span.1 && !timeline.may_be_quorum_for(node, voters, span)).then_some(voters)
}

fn without_majority(observed: &Observed, election: Election<'_>) -> Option<Finding> {
    let voters = minority(observed.timeline(), election.node, election.span)?;
    let explanation = format!(
        "{} It was in term {} then, and became leader of term {} while that lasted. Check how votes are counted.",
        reach(observed, election, voters),
        election.before.1.term,
        election.won.1.term
    );
    Some(election.finding(
        "elected-by-minority",
        "A node became leader without a majority.",
        explanation,
    ))
}

/// A winner that cannot have had a majority of the voters that it listed itself. That is no proof, because its
/// log may have held a later membership, which it never committed.
fn without_listed_majority(observed: &Observed, election: Election<'_>) -> Option<Finding> {
    let (details, node, from_ns) =
        (&observed.poll_details, election.node, election.before.1.time_ns);
    let listed = details.at(node, from_ns).voters;
    let is_steady = details.lists_until(node, from_ns, |it| it == listed) > election.led_until_ns;
    let reached = observed.timeline().may_have_reached(election.node, election.span);
    let explanation = format!(
        "{} It listed {listed} as the voters, and can have had only {} of their votes, but became leader of \
         term {}. Check that only the votes of voters are counted.",
        reach(observed, election, reached),
        (reached & listed).len(),
        election.won.1.term
    );
    let is_too_few = election.span.0 < election.span.1 && !reached.is_majority_of(listed);
    (is_steady && is_too_few).then(|| election.finding(SUSPECTED, SUSPECTED_HEADLINE, explanation))
}

/// Without a polled term, the fault must have hit a cluster with a leader and no other fault. An
/// election is then unlikely to have been in progress.
fn suspected(observed: &Observed, election: Election<'_>) -> Option<Finding> {
    let timeline = observed.timeline();
    let is_faulted = |it: &ClusterState| it.faults.iter().any(|fault| fault.is_certain);
    let span = timeline.when((0, election.span.1), is_faulted).pop()?;
    let is_clear_cut = span.0 <= election.span.0
        && span.1 == election.span.1
        && !timeline.state_at(span.0).leaders.is_empty()
        && timeline.states(span).all(|it| it.faults.len() == 1);
    let voters = minority(timeline, election.node, span).filter(|_| is_clear_cut)?;
    let explanation = format!(
        "{} It became leader while that lasted. Only a polled term could prove that its votes were not \
         older. Check how votes are counted.",
        reach(observed, election, voters)
    );
    Some(election.finding(SUSPECTED, SUSPECTED_HEADLINE, explanation))
}

/// A node that won an election after its removal was committed, and kept leading.
fn while_removed(observed: &Observed, election: Election<'_>) -> Option<Finding> {
    let (timeline, node) = (observed.timeline(), election.node);
    let span = (election.span.0, election.led_until_ns);
    let holds_until = |holds: &dyn Fn(&ClusterState) -> bool| {
        timeline.when(span, holds).first().filter(|it| it.0 == span.0).map_or(0, |it| it.1)
    };
    // While the node is being added again, only its own list shows that it has no vote yet.
    let unlisted_ns =
        observed.poll_details.lists_until(node, election.before.1.time_ns, |it| !it.contains(node));
    let unlisted_ns = unlisted_ns.min(holds_until(&|it| it.non_voters.contains(node)));
    let end_ns = unlisted_ns.max(holds_until(&|it| it.removed().contains(node)));
    // Another fault could keep it from committing anything.
    let can_commit = |it: &ClusterState| it.faults.len() == 1 && it.duty().is_ok();
    let won_ns = election.won.1.time_ns;
    let led = timeline
        .when((won_ns, end_ns.max(won_ns)), can_commit)
        .into_iter()
        .max_by_key(|it| it.1 - it.0)?;
    let explanation = format!(
        "The removal or demotion of n{0} was committed. It then became leader of term {1}, and went on leading for {2} \
         while it was not a voter. An operator may switch off or wipe such a node at any time. Check \
         that only voters campaign, and that a leader steps down once its removal is committed.",
        election.node,
        election.won.1.term,
        seconds(led.1 - led.0),
    );
    (timeline.starvation.counted_ns(led) > STEPS_DOWN_WITHIN_NS).then(|| {
        election.finding("removed-node-elected", "A removed node became leader.", explanation)
    })
}

/// A sentence that says whom the winner could reach, and why.
fn reach(observed: &Observed, election: Election<'_>, voters: NodeSet) -> String {
    let state = observed.timeline().state_at(election.won.1.time_ns);
    let faults = observed.faults.iter().filter(|it| state.faults.iter().any(|own| own.id == it.id));
    let during = match Vec::from_iter(faults.map(fault_words)).join(" and ") {
        words if words.is_empty() => format!("While {} had no process", state.down),
        words => format!("During {words}"),
    };
    format!(
        "{during}, n{} could exchange messages with at most {} of the other {} nodes.",
        election.node,
        voters.len() - 1,
        state.nodes.len().saturating_sub(1),
    )
}

fn cited((line, poll): &Poll) -> String {
    format!("{STATUS}:{line}: {} is {} in term {}", poll.node, poll.role, poll.term)
}

impl Election<'_> {
    fn finding(self, anomaly: &str, headline: &str, explanation: String) -> Finding {
        Finding {
            at_ns: Some(self.won.1.time_ns),
            nodes: vec![name(self.node)],
            evidence: vec![cited(self.before), cited(self.won)],
            ..Finding::new(anomaly, headline, explanation)
        }
    }
}

#[cfg(test)]
mod tests;
