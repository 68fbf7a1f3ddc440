//! The rules for requests: a healthy cluster answers them, and keeps the changes that it has committed or acknowledged.

use whitewater_history::analysis::Finding;
use whitewater_history::internal::SharedSort;
use whitewater_history::internal::{MILLISECOND, seconds};

use super::{Poll, Records, quote};
use crate::recording::member_change::{ChangeOutcome, ChangeRequest, MemberChange};
use crate::recording::node_set::name;
use crate::recording::promise::Promise;
use crate::recording::spans::{Span, length_ns};
use crate::timeline::state::ClusterState;

/// A request without a response is assumed to take effect within this time, or never.
const PENDING_NS: u64 = 30_000 * MILLISECOND;
/// A list of members may be older than the poll that reports it, so a wrong one must last this long.
const LASTS_NS: u64 = 500 * MILLISECOND;

pub(super) fn unanswered(records: &Records<'_>) -> Vec<Finding> {
    let timeline = records.observed.timeline();
    let finding = |(at_ns, request, _): &(u64, ChangeRequest, ChangeOutcome)| {
        let ChangeRequest { to, change, member, sent_ns } = *request;
        let span = (sent_ns, sent_ns.max(*at_ns));
        // A server may wait for the node that joins, or for every voter.
        let is_healthy = |it: &ClusterState| {
            let away = it.down | it.booting | it.stopped;
            it.leaders.contains(to)
                && it.has_only_membership_faults()
                && it.non_voters.includes(away)
                && (change == MemberChange::Remove || !away.contains(member))
        };
        let healthy_ns = length_ns(&timeline.when(span, is_healthy));
        let waited_ns = span.1 - span.0;
        if healthy_ns.min(timeline.starvation.counted_ns(span)) < waited_ns / 10 * 9 {
            return None;
        }
        records.written_ns((span.0.midpoint(span.1), span.1))?;
        let explanation = format!(
            "n{to} was asked to {} n{member}, and did not respond within {}. Meanwhile it was the leader, all voters were \
             running, and writes succeeded. A refusal would have been correct. If a change may take that long, raise \
             `[times] restart`.",
            change.verb(),
            seconds(waited_ns),
        );
        let headline = "A healthy cluster never answered a request to change its members.";
        Some(Finding {
            at_ns: Some(span.0),
            until_ns: Some(span.1),
            nodes: vec![name(to.into())],
            ..Finding::new("change-unanswered", headline, explanation)
        })
    };
    records
        .answers
        .iter()
        .filter(|it| it.2 == ChangeOutcome::NeverAnswered)
        .filter_map(finding)
        .collect()
}

/// A change that the cluster must keep from `since_ns` on.
struct Binding {
    request: ChangeRequest,
    since_ns: u64,
    /// Whether it binds through its response. Otherwise a leader has listed it as committed.
    is_acknowledged: bool,
}

fn bindings(records: &Records<'_>) -> Vec<Binding> {
    let is_durable = records.promises.contains(&Promise::DurableChanges);
    // An added node may be a learner or a voter.
    let is_binding = |request: ChangeRequest| match request.change {
        MemberChange::Add => false,
        // A server may ignore the promotion of a node that is no member.
        MemberChange::Promote => {
            let state = records.observed.timeline().state_at(request.sent_ns);
            !(state.removed() - state.learners).contains(request.member)
        }
        MemberChange::Remove | MemberChange::Demote => true,
    };
    let acknowledged = records
        .answers
        .iter()
        .filter(|it| is_durable && it.2 == ChangeOutcome::Acknowledged && is_binding(it.1));
    let mut all = Vec::from_iter(acknowledged.map(|it| Binding {
        request: it.1,
        since_ns: it.0,
        is_acknowledged: true,
    }));
    for (&(_, before), &(since_ns, after)) in
        records.voters.iter().zip(records.voters.iter().skip(1))
    {
        for node in ((before - after) | (after - before)).iter() {
            let cause = records.requests.iter().rfind(|it| {
                it.sent_ns < since_ns
                    && u64::from(it.member) == node
                    && it.change.takes_vote() != after.contains(node)
            });
            if let Some(&request) = cause.filter(|own| all.iter().all(|it| it.request != **own)) {
                all.push(Binding { request, since_ns, is_acknowledged: false });
            }
        }
    }
    all.order_by_key(|it| it.since_ns);
    all
}

pub(super) fn lost(records: &Records<'_>) -> (String, Vec<Finding>) {
    let (mut examined, mut found, bindings) = (0, Vec::new(), bindings(records));
    for binding @ Binding { request, since_ns, .. } in &bindings {
        let Some(span) = binding_span(records, request, *since_ns) else { continue };
        let lists = lists_of_leaders(records, request, span);
        examined += usize::from(!lists.is_empty());
        let tenures = lists.chunk_by(|one, next| {
            (&one.0.1.node, one.0.1.term, one.1) == (&next.0.1.node, next.0.1.term, next.1)
        });
        // A new leader may not have applied the change yet. It has once it has served a write.
        let proof = tenures.filter(|it| !it[0].1).find_map(|wrong| {
            let last = wrong.last()?.0;
            let written_ns = records.written_ns((wrong[0].0.1.time_ns, last.1.time_ns))?;
            let first = wrong.iter().find(|it| it.0.1.time_ns > written_ns)?.0;
            (last.1.time_ns >= first.1.time_ns + LASTS_NS).then_some([first, last])
        });
        found.extend(proof.map(|it| lost_change(binding, it)));
    }
    found.dedup_by(|next, first| next.evidence.last() == first.evidence.last());
    (
        format!("{examined} of {} changes compared with later leaders' members", bindings.len()),
        found,
    )
}

/// The time until the opposite is requested. `None` if an earlier such request may still take effect.
fn binding_span(records: &Records<'_>, request: &ChangeRequest, since_ns: u64) -> Option<Span> {
    let is_opposite = |it: &&ChangeRequest| {
        // Some servers demote a voter that is added again.
        let may_demote = it.change == MemberChange::Add && it.sent_ns >= request.sent_ns;
        it.member == request.member
            && (may_demote || it.change.takes_vote() != request.change.takes_vote())
    };
    let was_answered = |other: &ChangeRequest| {
        // A follower that responds before the commit may only have forwarded the request, which can then arrive late.
        let is_final = records.promises.contains(&Promise::DurableChanges)
            || records.observed.timeline().state_at(other.sent_ns).leaders.contains(other.to);
        let mut earlier = records.answers.iter().take_while(|it| it.0 <= request.sent_ns);
        earlier.any(|it| {
            it.1 == *other
                && (it.2 == ChangeOutcome::Failed
                    || it.2 == ChangeOutcome::Acknowledged && is_final)
        })
    };
    let open = records
        .requests
        .iter()
        .filter(is_opposite)
        .find(|it| it.sent_ns + PENDING_NS > request.sent_ns && !was_answered(it));
    Some((since_ns, open.map_or(u64::MAX, |it| it.sent_ns))).filter(|it| it.0 < it.1)
}

/// The polls of the newest leader that have a committed list, and whether that shows the change.
fn lists_of_leaders<'a>(
    records: &Records<'a>,
    request: &ChangeRequest,
    span: Span,
) -> Vec<(&'a Poll, bool)> {
    let mut lists = Vec::new();
    for node in records.polls.keys().copied() {
        for poll in records.polls(node, span).iter().filter(|it| it.1.role == "leader") {
            let voters = records.observed.poll_details.at(node, poll.1.time_ns).voters;
            // A deposed leader knows of no later change.
            if !voters.is_empty()
                && records.observed.timeline().state_at(poll.1.time_ns).leaders.len() == 1
            {
                lists.push((*poll, voters.contains(request.member) != request.change.takes_vote()));
            }
        }
    }
    lists.order_by_key(|it| it.0.1.time_ns);
    lists
}

fn lost_change(binding: &Binding, polls: [&Poll; 2]) -> Finding {
    let (ChangeRequest { to, change, member, .. }, poll) = (binding.request, &polls[1].1);
    let (headline, result, promise) = match binding.is_acknowledged {
        true => ("An acknowledged membership change was lost.", "succeeded", "`durable_changes`"),
        false => (
            "A committed membership change was undone.",
            "was committed, as the leader's status showed",
            "to change its voters only on request",
        ),
    };
    let explanation = format!(
        "A request to n{to} to {} n{member} {result}, and nobody asked for the opposite. {} later, the leader {} had served a \
         write, and {} n{member} as a voter. The target promises {promise}.",
        change.verb(),
        seconds(poll.time_ns - binding.since_ns),
        poll.node,
        if change.takes_vote() { "still listed" } else { "did not list" },
    );
    Finding {
        at_ns: Some(polls[0].1.time_ns),
        nodes: vec![poll.node.clone()],
        evidence: polls.map(quote).into(),
        ..Finding::new("change-lost", headline, explanation)
    }
}
