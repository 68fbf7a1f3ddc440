//! Sends admin requests one at a time, and keeps their responses.
//!
//! Responses are not trusted: they can be lost, and a change can take effect before or after its response. So the callers read their
//! progress from the nodes' status, and use a response only to decide when to ask again.

use std::collections::BTreeSet;

use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::internal::timeline::{
    ChangeOutcome, ChangeRequest, ClusterFact, MemberChange,
};
use whitewater_target::{AdminRequest, Members, NodeStatus};

use crate::cluster::ClusterView;
use crate::nemesis::backend::{AdminResponse, FaultBackend};

/// How long a leader's change may take to appear in its status: a few polls.
pub(super) const STATUS_DEADLINE_NS: u64 = 300 * MILLISECOND;

#[derive(Debug)]
pub(super) struct Requests {
    pub(super) since_ns: u64,
    /// The time limit for a whole operation. A wiped node needs the whole state, and a leadership
    /// transfer can take several elections on a busy machine.
    pub(super) within_ns: u64,
    /// The usual time limit for a single response.
    pub(super) answer_within_ns: u64,
    pub(super) sent: Option<SentRequest>,
    /// The most recent error, and the node that was asked.
    pub(super) error: Option<(u32, String)>,
}

/// The most recent request.
#[derive(Debug)]
pub(super) struct SentRequest {
    node: u32,
    pub(super) sent_ns: u64,
    within_ns: u64,
    /// What it asks for, node by node.
    changes: Vec<ChangeRequest>,
    /// `None` once the response has arrived or timed out.
    pub(super) answer: Option<AdminResponse<()>>,
}

impl Requests {
    pub(super) fn new(backend: &dyn FaultBackend) -> Self {
        let timing = backend.timing();
        Self {
            since_ns: backend.now_ns(),
            within_ns: timing.recovers_within_ms() * MILLISECOND,
            answer_within_ns: timing.admin_answers_within_ms() * MILLISECOND,
            sent: None,
            error: None,
        }
    }

    pub(super) fn transfer(&mut self, node: u32, to: Option<u32>, backend: &mut dyn FaultBackend) {
        let answer = backend.send_admin_request(node, AdminRequest::Transfer(to));
        self.note_sent(node, answer, backend.now_ns());
    }

    pub(super) fn address(&mut self, node: u32, member: u32, backend: &mut dyn FaultBackend) {
        let answer = backend.send_address(node, member);
        self.note_sent(node, answer, backend.now_ns());
    }

    fn note_sent(&mut self, node: u32, answer: AdminResponse<()>, sent_ns: u64) {
        let (answer, within_ns) = (Some(answer), self.answer_within_ns);
        self.sent = Some(SentRequest { node, sent_ns, within_ns, changes: Vec::new(), answer });
    }

    /// A request that `is_patient` gets the time of a whole operation.
    pub(super) fn change(
        &mut self,
        node: u32,
        (change, member): (MemberChange, u32),
        is_patient: bool,
        backend: &mut dyn FaultBackend,
    ) {
        let sent_ns = backend.now_ns();
        let request = ChangeRequest { to: node, change, member, sent_ns };
        let within_ns = if is_patient { self.within_ns } else { self.answer_within_ns };
        backend.record(&ClusterFact::ChangeRequested(request));
        let answer = Some(backend.send_change(request, within_ns));
        self.sent = Some(SentRequest { node, sent_ns, within_ns, changes: vec![request], answer });
    }

    /// Makes exactly `voters` of the `members` vote. If it arrives late, it can undo a later change of any member, so it is
    /// recorded as a request about each of them.
    pub(super) fn set_voters(
        &mut self,
        node: u32,
        (members, voters): (&Members, &BTreeSet<u32>),
        backend: &mut dyn FaultBackend,
    ) {
        let (sent_ns, within_ns) = (backend.now_ns(), self.answer_within_ns);
        let changes = Vec::from_iter(members.voters.union(&members.learners).map(|&member| {
            let votes = voters.contains(&member);
            let change = if votes { MemberChange::Promote } else { MemberChange::Demote };
            ChangeRequest { to: node, change, member, sent_ns }
        }));
        changes.iter().for_each(|it| backend.record(&ClusterFact::ChangeRequested(*it)));
        let answer = Some(backend.send_voters(node, voters.iter().copied().collect(), within_ns));
        self.sent = Some(SentRequest { node, sent_ns, within_ns, changes, answer });
    }

    /// Returns the outcome of the latest request once.
    pub(super) fn poll(&mut self, backend: &mut dyn FaultBackend) -> Option<ChangeOutcome> {
        let sent = self.sent.as_mut()?;
        let response = sent.answer.as_mut()?.try_recv().ok();
        let is_late = backend.now_ns() >= sent.sent_ns + sent.within_ns;
        let outcome = match &response {
            None if !is_late => return None,
            Some(Ok(())) => ChangeOutcome::Acknowledged,
            // A later error is the timeout of the target's client.
            Some(Err(_)) if !is_late => ChangeOutcome::Failed,
            _ if sent.within_ns == self.within_ns => ChangeOutcome::NeverAnswered,
            _ => ChangeOutcome::TimedOut,
        };
        sent.answer = None;
        if let Some(Err(reason)) = response {
            self.error = Some((sent.node, reason.to_string()));
        }
        for &request in &sent.changes {
            backend.record(&ClusterFact::ChangeAnswered { request, outcome });
        }
        Some(outcome)
    }

    /// Whether the previous request was answered or timed out, and was sent at least `pause_ns` ago.
    pub(super) fn may_send(&self, now_ns: u64, pause_ns: u64) -> bool {
        self.sent.as_ref().is_none_or(|it| it.answer.is_none() && now_ns >= it.sent_ns + pause_ns)
    }

    /// A node's status, if it is newer than the start of the operation.
    pub(super) fn fresh_status<'a>(
        &self,
        node: u32,
        view: &'a ClusterView,
    ) -> Option<&'a NodeStatus> {
        let (at_ns, status) = view.answers.get(&node)?;
        (*at_ns > self.since_ns).then_some(status)
    }

    /// The end of a sentence. The error may come from our own client, so it is not called a response.
    pub(super) fn last_error(&self) -> String {
        let words =
            |(node, error): &(u32, String)| format!("; a request to n{node} failed: {error}");
        self.error.as_ref().map(words).unwrap_or_default()
    }

    pub(super) fn took_ms(&self, now_ns: u64) -> u64 {
        (now_ns - self.since_ns) / MILLISECOND
    }

    pub(super) fn is_late(&self, now_ns: u64, deadline_ns: u64) -> bool {
        now_ns >= self.since_ns + deadline_ns
    }
}
