//! The `membership` check: changes are answered and kept, and nodes without a vote stay out of elections.
//!
//! Raft requires little of this, so all rules but the first need a [`Promise`].

mod changes;
mod non_voters;

use std::collections::{BTreeMap, BTreeSet};

use whitewater_history::analysis::{CheckState, Finding};
use whitewater_history::history::{History, Outcome};
use whitewater_history::internal::{Assessment, Heading, SHOWN_MAX, seconds};
use whitewater_raft::NodeId;

use super::Observed;
use super::stuck::is_write;
use crate::recording::cluster_fact::ClusterFact;
use crate::recording::member_change::{ChangeOutcome, ChangeRequest};
use crate::recording::node_set::{NodeSet, number};
use crate::recording::observation::StatusPoll;
use crate::recording::promise::Promise;
use crate::recording::spans::Span;
use crate::store::run_folder::STATUS;

pub(crate) const MEMBERSHIP: &str = "membership";
/// Membership changes are answered and kept, and non-voters stay out of elections. It is listed only if a run has
/// asked for a change.
const HEADING: Heading = Heading::new(MEMBERSHIP, "membership changes work as the target promises");

type Poll = (u32, StatusPoll);

/// What a run has recorded about its membership. Each list is in time order.
struct Records<'a> {
    observed: &'a Observed,
    history: &'a History,
    requests: Vec<ChangeRequest>,
    answers: Vec<(u64, ChangeRequest, ChangeOutcome)>,
    /// The committed voters, whenever a leader listed other ones than before.
    voters: Vec<(u64, NodeSet)>,
    /// When a node's own list gave it a vote or took it.
    own_votes: Vec<(u64, NodeId, bool)>,
    promises: Vec<Promise>,
    polls: BTreeMap<NodeId, Vec<&'a Poll>>,
}

/// `None` if the run has asked for no change.
pub(super) fn membership(observed: &Observed) -> Option<Assessment> {
    let records = Records::read(observed)?;
    // A request that sets all voters has a record for each member.
    let acknowledged = records.answers.iter().filter(|it| it.2 == ChangeOutcome::Acknowledged);
    let succeeded = BTreeSet::from_iter(acknowledged.map(|it| (it.1.to, it.1.sent_ns))).len();
    let sent = BTreeSet::from_iter(records.requests.iter().map(|it| (it.to, it.sent_ns))).len();
    let mut summary = format!("{succeeded} of {sent} requests succeeded");
    let mut found = changes::unanswered(&records);
    let mut add = |promise, rule: fn(&Records<'_>) -> (String, Vec<Finding>)| {
        if records.promises.iter().any(|it| it.includes(promise)) {
            let (examined, findings) = rule(&records);
            summary += &format!("; {examined}");
            found.extend(findings);
        }
    };
    add(Promise::ChangesOnlyOnRequest, changes::lost);
    add(Promise::OnlyVotersCampaign, non_voters::campaigns);
    add(Promise::IgnoresRemovedNodes, non_voters::adopted_terms);
    let state = if found.is_empty() { CheckState::Holds } else { CheckState::Broken };
    let may_suspect = found.is_empty() && records.promises.contains(&Promise::IgnoresRemovedNodes);
    let suspected = may_suspect.then(|| non_voters::suspected_disruption(&records)).flatten();
    Some(HEADING.result(state, summary, found).with_undecided(suspected).listing(SHOWN_MAX))
}

impl<'a> Records<'a> {
    fn read(observed: &'a Observed) -> Option<Self> {
        let history = observed.history()?;
        let (requests, answers, voters, own_votes, promises, polls) = Default::default();
        let mut all =
            Self { observed, history, requests, answers, voters, own_votes, promises, polls };
        for (_, event) in &history.nemesis {
            match ClusterFact::from_event(event) {
                Some(ClusterFact::ChangeRequested(request)) => all.requests.push(request),
                Some(ClusterFact::ChangeAnswered { request, outcome }) => {
                    all.answers.push((event.time_ns, request, outcome))
                }
                Some(ClusterFact::OwnVote { node, may_vote }) => {
                    all.own_votes.push((event.time_ns, node.into(), may_vote))
                }
                Some(ClusterFact::Voters { nodes }) => all.voters.push((event.time_ns, nodes)),
                Some(ClusterFact::Promised { promise }) => all.promises.push(promise),
                _ => {}
            }
        }
        all.requests.first()?;
        // The members of one of several Raft groups are not known.
        for poll in
            observed.status.iter().flatten().filter(|it| it.1.groups.is_empty() && !it.1.is_final)
        {
            if let Some(node) = number(&poll.1.node) {
                all.polls.entry(node).or_default().push(poll);
            }
        }
        Some(all)
    }

    fn polls(&self, node: NodeId, (from_ns, to_ns): Span) -> &[&'a Poll] {
        let all = self.polls.get(&node).map_or(&[][..], Vec::as_slice);
        let at = |time_ns| all.partition_point(|it| it.1.time_ns < time_ns);
        &all[at(from_ns)..at(to_ns.max(from_ns))]
    }

    /// When the first write that began in `span` was acknowledged.
    fn written_ns(&self, span: Span) -> Option<u64> {
        let mut begun = self.history.invoked_during(span).iter();
        begun.find(|it| is_write(it) && it.outcome == Outcome::Ok).map(|it| it.completed_at_ns)
    }
}

fn quote((line, poll): &Poll) -> String {
    let role = if poll.role == "leader" { "leads" } else { "is in" };
    format!("{STATUS}:{line}: {} {role} term {}", poll.node, poll.term)
}

fn total_time(spans: impl Iterator<Item = Span>) -> String {
    seconds(spans.map(|it| it.1.saturating_sub(it.0)).sum())
}
