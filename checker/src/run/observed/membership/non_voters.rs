//! The rules for learners and removed nodes.
//!
//! Few servers report that they are candidates, so a campaign is proven from terms. Only a candidate creates a term. If a node is in
//! one, and every other node is seen in a lower one afterwards, that node has created it.

use whitewater_history::analysis::Finding;
use whitewater_history::internal::MILLISECOND;
use whitewater_history::internal::SharedSort;
use whitewater_raft::NodeId;

use super::{Poll, Records, quote, total_time};
use crate::recording::member_change::MemberChange;
use crate::recording::node_set::{NodeSet, name};
use crate::recording::spans::{Span, length_ns, union};

/// The members cannot hold this many elections of their own in [`UNSEEN_NS`].
const JUMP_TERMS: u64 = 3;
/// The longest time for which a member may have run without being polled.
const UNSEEN_NS: u64 = 200 * MILLISECOND;

/// A period in which a node had no vote.
#[derive(Clone, Copy)]
struct Absence {
    node: NodeId,
    span: Span,
}

pub(super) fn campaigns(records: &Records<'_>) -> (String, Vec<Finding>) {
    let informed = Vec::from_iter(records.polls.keys().flat_map(|it| records.informed(*it)));
    let found = informed.iter().filter_map(|it| records.campaign(*it)).collect();
    (
        format!(
            "nodes knew that they had no vote for {}",
            total_time(informed.iter().map(|it| it.span))
        ),
        found,
    )
}

pub(super) fn adopted_terms(records: &Records<'_>) -> (String, Vec<Finding>) {
    if !records.has_polled_terms() {
        return (
            "`ignores_removed_nodes` was not checked, because it needs a polled term".into(),
            Vec::new(),
        );
    }
    let removed = records.removals();
    let pairs = records.polls.values().flat_map(|it| it.windows(2));
    let mut jumps = Vec::from_iter(
        pairs.filter(|it| it[1].1.term >= it[0].1.term + JUMP_TERMS).map(|it| it[1]),
    );
    jumps.order_by_key(|it| it.1.time_ns);
    let found = removed
        .iter()
        .filter_map(|it| jumps.iter().find_map(|jump| records.adoption(*it, &removed, jump)))
        .collect();
    (format!("nodes were removed for {}", total_time(removed.iter().map(|it| it.span))), found)
}

/// A removed node that is connected is only one term ahead, which the members adopt between two polls. That proves nothing
/// about who was first. But a healthy cluster does not keep losing its leader to elections that nobody wins.
pub(super) fn suspected_disruption(records: &Records<'_>) -> Option<Finding> {
    let removed = records.has_polled_terms().then(|| records.removals())?;
    let pairs = records.polls.values().flat_map(|it| it.windows(2));
    let deposed = pairs.filter(|it| it[0].1.role == "leader" && it[1].1.term > it[0].1.term);
    let mut cases = Vec::from_iter(deposed.filter_map(|pair| {
        let source = removed.iter().find_map(|it| records.disruption(*it, &removed, pair))?;
        Some([pair[0], pair[1], source])
    }));
    cases.order_by_key(|it| it[1].1.time_ns);
    let [first, second, ..] = cases[..] else { return None };
    let explanation = format!(
        "{} times, a healthy leader moved to a term in which no leader was seen, just as a removed node \
         entered it. The target promises `ignores_removed_nodes`, but polls cannot show who was first. To \
         decide that, run a program that isolates a node, removes it, and reconnects it five elections later.",
        cases.len()
    );
    Some(Finding {
        at_ns: Some(first[1].1.time_ns),
        nodes: vec![first[1].1.node.clone(), first[2].1.node.clone()],
        evidence: first.into_iter().chain(second).map(quote).collect(),
        ..Finding::new(
            "removed-node-suspected",
            "A removed node seems to depose leaders.",
            explanation,
        )
    })
}

impl Records<'_> {
    fn removals(&self) -> Vec<Absence> {
        let all = self.polls.keys().flat_map(|it| self.absences(*it));
        all.filter(|it| self.is_removed(it.node, it.span.0)).collect()
    }

    fn has_polled_terms(&self) -> bool {
        self.observed.target.as_ref().is_none_or(|it| it.tells_term && !it.logs_term)
    }

    /// The periods in which a node's removal or demotion was committed.
    fn absences(&self, node: NodeId) -> impl Iterator<Item = Absence> {
        let spans = self.observed.timeline().when((0, u64::MAX), |it| it.removed().contains(node));
        spans.into_iter().map(move |span| Absence { node, span })
    }

    /// Whether the latest request about a node was to remove it.
    fn is_removed(&self, node: NodeId, at_ns: u64) -> bool {
        let latest =
            self.requests.iter().rfind(|it| NodeId::from(it.member) == node && it.sent_ns <= at_ns);
        latest.is_some_and(|it| it.change == MemberChange::Remove)
    }

    /// An index that includes all entries that were committed at the start of `span`.
    fn commit_after(&self, span: Span) -> Option<u64> {
        // A poll may read its index before its members, so this takes the polls that follow.
        let next = self.polls.keys().filter_map(|it| self.polls(*it, span).first());
        next.filter(|it| it.1.role == "leader").map(|it| it.1.commit).max().filter(|it| *it > 0)
    }

    /// The first poll of a node in `span` that shows the entries up to `commit`.
    fn reached(&self, node: NodeId, commit: u64, span: Span) -> Option<u64> {
        let index = |it: &Poll| if it.1.applied > 0 { it.1.applied } else { it.1.commit };
        self.polls(node, span).iter().find(|it| index(it) >= commit).map(|it| it.1.time_ns)
    }

    /// The first poll of a node in `span` that shows all entries that were committed at its start.
    fn caught_up(&self, node: NodeId, span: Span) -> Option<u64> {
        self.reached(node, self.commit_after(span)?, span)
    }

    /// The periods in which a node had its own removal or demotion. One that has not heard of it must campaign.
    fn informed(&self, node: NodeId) -> impl Iterator<Item = Absence> {
        let own = || self.own_votes.iter().filter(|it| it.1 == node);
        let committed =
            self.absences(node).filter_map(|it| Some((self.caught_up(node, it.span)?, it.span.1)));
        let listed = own().filter(|it| !it.2).filter_map(|it| self.listed_without_vote(node, it.0));
        // A change can be truncated, and a server that applies changes late can forget one in a restart.
        let until_forgotten = |(from_ns, to_ns): Span| {
            (from_ns, own().find(|it| it.0 > from_ns && it.2).map_or(to_ns, |it| it.0.min(to_ns)))
        };
        union(committed.chain(listed).map(until_forgotten).collect())
            .into_iter()
            .map(move |span| Absence { node, span })
    }

    /// The time from the loss of a node's vote in its own list, committed or not, until a request may have returned it.
    fn listed_without_vote(&self, node: NodeId, from_ns: u64) -> Option<Span> {
        let mut faults =
            self.observed.timeline().when((0, u64::MAX), |it| it.changing().contains(node));
        faults.retain(|it| it.0 <= from_ns);
        let fault = faults.pop()?;
        // A node that lags may be replaying an earlier change, and have a later promotion in its log.
        if let Some((_, healed_ns)) = faults.pop() {
            self.caught_up(node, (healed_ns, from_ns))?;
        }
        let mut own = self
            .requests
            .iter()
            .filter(|it| NodeId::from(it.member) == node && it.sent_ns >= fault.0);
        let to_ns =
            own.find(|it| !it.change.takes_vote()).map_or(fault.1, |it| it.sent_ns.min(fault.1));
        (from_ns < to_ns).then_some((from_ns, to_ns))
    }

    fn campaign(&self, Absence { node, span }: Absence) -> Option<Finding> {
        let (before, later) = self.polls(node, span).split_first()?;
        let known_term =
            self.polls(node, (0, before.1.time_ns + 1)).iter().map(|it| it.1.term).max()?;
        // As everywhere, a role and a term count once two polls agree.
        let pair = later.windows(2).find(|pair| {
            let (poll, stands) =
                (&pair[0].1, |it: &&Poll| ["leader", "candidate"].contains(&&*it.1.role));
            poll.term > known_term
                && poll.term == pair[1].1.term
                && (pair.iter().all(stands) || self.has_created_term(node, pair[0]))
        })?;
        let proof = match &*pair[0].1.role {
            "leader" => "and became the leader",
            "candidate" => "as a candidate",
            _ => "before any other node",
        };
        let explanation = format!(
            "n{node} had its own {}. It still went from term {known_term} to term {} {proof}. \
             The target promises `only_voters_campaign`.",
            if self.is_removed(node, span.0) { "removal" } else { "demotion" },
            pair[0].1.term,
        );
        Some(Finding {
            at_ns: Some(pair[0].1.time_ns),
            nodes: vec![name(node)],
            evidence: vec![quote(before), quote(pair[0])],
            ..Finding::new(
                "non-voter-campaigned",
                "A node without a vote stood for election.",
                explanation,
            )
        })
    }

    fn has_created_term(&self, node: NodeId, (_, poll): &Poll) -> bool {
        let timeline = self.observed.timeline();
        let is_lower = |other: NodeId| {
            // The first response may have been on its way already.
            let [_, later, ..] = self.polls(other, (poll.time_ns, u64::MAX)) else { return false };
            later.1.term < poll.term
                // A restarted node may not have loaded its term.
                && self.polls(other, (0, later.1.time_ns)).iter().all(|it| it.1.term <= later.1.term)
                && !timeline.may_be_wiped(NodeSet::of(other), (poll.time_ns, later.1.time_ns))
        };
        self.has_polled_terms()
            && (timeline.state_at(0).nodes - NodeSet::of(node)).iter().all(is_lower)
    }

    /// Whether a member had applied a removal by `at_ns`. A server that applies changes late can forget one in a restart.
    fn has_removal(&self, member: NodeId, removal: Absence, at_ns: u64) -> bool {
        let since = (removal.span.0, at_ns);
        let boots = self.observed.timeline().when(since, |it| it.booting.contains(member));
        let from_ns = boots.last().map_or(since.0, |it| it.1);
        self.commit_after(since)
            .is_some_and(|it| self.reached(member, it, (from_ns, at_ns)).is_some())
    }

    /// The members at the time of `jump`, if it is a poll of one of them, and all must ignore this removed node.
    fn informed_members(&self, own: Absence, all: &[Absence], jump: &Poll) -> Option<NodeSet> {
        let (Absence { node, span }, at_ns) = (own, jump.1.time_ns);
        let removals = Vec::from_iter(all.iter().filter(|it| {
            (it.span.0..it.span.1).contains(&at_ns) && self.is_removed(it.node, at_ns)
        }));
        removals.iter().find(|it| it.node == node && it.span == span)?;
        let outsiders: NodeSet = removals.iter().map(|it| it.node).collect();
        let members = self.observed.timeline().state_at(at_ns).nodes - outsiders;
        // A member that has not heard of a removal must answer that node, and then passes its term on.
        let is_informed = |member| removals.iter().all(|it| self.has_removal(member, **it, at_ns));
        (members.meets(NodeSet::named(&jump.1.node)) && members.iter().all(is_informed))
            .then_some(members)
    }

    /// The poll in which a removed node entered the term that ended a leadership, if nothing else explains that term.
    fn disruption(&self, own: Absence, all: &[Absence], leader: &[&Poll]) -> Option<&Poll> {
        let members = self.informed_members(own, all, leader[1])?;
        let (led, lost, timeline) = (&leader[0].1, &leader[1].1, self.observed.timeline());
        let span = (led.time_ns.saturating_sub(UNSEEN_NS), lost.time_ns);
        let is_calm = timeline.starvation.counted_ns(span) == span.1 - span.0
            && timeline.states(span).all(|it| {
                it.has_only_membership_faults() && !(it.down | it.booting).meets(members)
            })
            && self.highest_term(members, span.0)? <= led.term;
        let is_won = |it: &&Poll| it.1.term == lost.term && it.1.role == "leader";
        let entry = self
            .polls(own.node, own.span)
            .windows(2)
            .find(|it| it[0].1.term < lost.term && it[1].1.term == lost.term)?;
        let is_then = entry[0].1.time_ns < lost.time_ns && led.time_ns < entry[1].1.time_ns;
        (is_calm && is_then && !self.polls.values().flatten().any(is_won)).then_some(entry[1])
    }

    /// Reports a member's `jump` if it is to the term of the removed node, and further than the members' own elections could explain.
    fn adoption(&self, own: Absence, all: &[Absence], jump: &Poll) -> Option<Finding> {
        let Absence { node, span } = own;
        let highest = self.highest_term(self.informed_members(own, all, jump)?, jump.1.time_ns)?;
        let source = self.polls(node, (span.0, jump.1.time_ns)).last()?;
        let is_its_term = (source.1.term..=source.1.term + 1).contains(&jump.1.term);
        let explanation = format!(
            "Every member had the removal of n{node}, and none was beyond term {highest}. n{node} had reached term {} by itself, and \
             {} then jumped to term {}. The target promises `ignores_removed_nodes`.",
            source.1.term, jump.1.node, jump.1.term,
        );
        (is_its_term && jump.1.term >= highest + JUMP_TERMS).then(|| Finding {
            at_ns: Some(jump.1.time_ns),
            nodes: vec![jump.1.node.clone(), name(node)],
            evidence: vec![quote(source), quote(jump)],
            ..Finding::new(
                "removed-node-raised-term",
                "A removed node raised the members' term.",
                explanation,
            )
        })
    }

    /// The highest term of these nodes just before a time. `None` if one of them has run unobserved for too long.
    fn highest_term(&self, nodes: NodeSet, at_ns: u64) -> Option<u64> {
        nodes.iter().try_fold(0, |highest, node| {
            let (_, last) = self.polls(node, (0, at_ns)).last()?;
            let unseen = self
                .observed
                .timeline()
                .when((last.time_ns, at_ns), |it| it.may_act().contains(node));
            (length_ns(&unseen) <= UNSEEN_NS).then_some(last.term.max(highest))
        })
    }
}
