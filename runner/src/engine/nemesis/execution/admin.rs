//! Drives leadership transfers and membership changes to completion.
//!
//! Responses to admin requests are not trusted: they can be lost, and a change can take effect
//! before or after its response. Progress is read from the nodes' status and membership before any
//! request is retried.

use std::fmt::Display;

use whitewater_checker::internal::MILLISECOND;
use whitewater_target::{AdminRequest, Members, NodeStatus, Rejoin};

use super::context::{Context, Observation};
use super::removal::RemovalWatch;
use crate::engine::cluster::ProcessState;
use crate::engine::nemesis::act::{Act, AdminOperation, DesiredState};
use crate::engine::nemesis::backend::{AdminResponse, FaultBackend};
use crate::engine::observe::ClusterView;

/// The pause before a refused membership request is sent again.
const RETRY_PAUSE_NS: u64 = 50 * MILLISECOND;
/// How long to wait for a leadership transfer before asking again.
const TRANSFER_PATIENCE_NS: u64 = 800 * MILLISECOND;
/// How long an isolated leader may take to append a membership change. It stays leader for an
/// election timeout.
const UNCOMMITTED_DEADLINE_NS: u64 = 1_500 * MILLISECOND;
/// How long a leader's change may take to appear in its status: a few polls.
const STATUS_DEADLINE_NS: u64 = 300 * MILLISECOND;
/// The delay before starting a wiped node. No message is in flight for this long, so the new node
/// receives none that was meant for the old one, whose votes and acknowledgements are lost.
const QUIET_NS: u64 = 1_500 * MILLISECOND;

#[derive(Debug)]
pub(crate) struct PendingRequest {
    request: AdminOperation,
    since_ns: u64,
    /// The time limit for the whole operation. A wiped node needs the whole state, and a leadership
    /// transfer can take several elections on a busy machine.
    within_ns: u64,
    /// The time limit for a single response.
    answer_within_ns: u64,
    /// The leader and term at the start.
    first: Option<(u32, u64)>,
    sent: Option<SentRequest>,
    /// When a leader last reported a committed membership.
    members_known_ns: Option<u64>,
    /// The most recent error response.
    last_error: String,
    /// For a transfer that must fail: how it started, and the commit index and time when the leader gave up.
    begun: Option<(String, Option<(u64, u64)>)>,
    /// For a replacement: the effects so far, and the earliest time at which the node may start.
    emptied: Option<(Vec<String>, Option<u64>)>,
    /// For a node that is going to be wiped: which voters have its removal.
    removal: Option<RemovalWatch>,
    /// For a node that rejoins without its data: whether its disk has been wiped.
    is_wiped: bool,
}

/// The most recent request.
#[derive(Debug)]
struct SentRequest {
    node: u32,
    sent_ns: u64,
    /// `None` once the response has arrived or timed out.
    answer: Option<AdminResponse<()>>,
}

impl PendingRequest {
    pub(super) fn new(request: AdminOperation, backend: &dyn FaultBackend) -> Self {
        let since_ns = backend.now_ns();
        let first = backend.view().leader(since_ns);
        let timing = backend.timing();
        Self {
            request,
            since_ns,
            within_ns: timing.recovers_within_ms() * MILLISECOND,
            answer_within_ns: timing.admin_answers_within_ms() * MILLISECOND,
            first,
            sent: None,
            members_known_ns: None,
            last_error: String::new(),
            begun: None,
            emptied: None,
            removal: None,
            is_wiped: false,
        }
    }

    /// Polls and sends the next request. Returns the result when the operation is over.
    pub(super) fn step(&mut self, context: &mut Context<'_>) -> Option<Observation> {
        self.poll_response(context.backend.now_ns());
        let keeps_data = context.backend.rejoin() == Rejoin::WithData;
        match self.request {
            AdminOperation::Add(node) if !keeps_data => self.rejoin_empty(node, context),
            AdminOperation::Remove(node) | AdminOperation::Replace(node) if !keeps_data => {
                self.remove_for_good(node, context)
            }
            AdminOperation::RemoveAndAdd(node) => {
                self.remove_for_good(node, context)?;
                *self = Self::new(AdminOperation::Add(node), context.backend);
                None
            }
            AdminOperation::Transfer(target) => self.transfer(target, context.backend),
            AdminOperation::FailTransfer(target) => self.fail_transfer(target, context.backend),
            AdminOperation::Add(node) => self.reach(node, true, context.backend),
            AdminOperation::Remove(node) => self.reach(node, false, context.backend),
            AdminOperation::Replace(node) => self.replace(node, context),
            AdminOperation::RemoveUncommitted { leader, node } => {
                self.remove_uncommitted(leader, node, context.backend)
            }
        }
    }

    /// Removes a node that may exit when it learns of that, and cannot be restarted with its data.
    fn remove_for_good(&mut self, node: u32, context: &mut Context<'_>) -> Option<Observation> {
        context.active.hold_down(context.fault, node);
        context.backend.expect_exit(node);
        self.reach(node, false, context.backend)
    }

    fn transfer(
        &mut self,
        target: Option<u32>,
        backend: &mut dyn FaultBackend,
    ) -> Option<Observation> {
        let now_ns = backend.now_ns();
        let Some(first) = self.first else {
            return Some(Observation::no_effect("there was no leader".into()));
        };
        let led = backend.view().leader(now_ns);
        // A target that reports no terms always reports term 0.
        let is_successor =
            |(node, term): &(u32, u64)| *term > first.1 || *term == first.1 && *node != first.0;
        if let Some((next, term)) = led.filter(is_successor) {
            let fact = format!(
                "n{} led term {} and n{next} led term {term} {} ms after the request",
                first.0,
                first.1,
                self.took_ms(now_ns)
            );
            return Some(Observation::at(now_ns, fact));
        }
        if self.is_late(now_ns, self.within_ns) {
            let reason =
                format!("no leader was elected after term {}{}", first.1, self.last_error());
            return Some(Observation::no_effect(reason));
        }
        if let Some((leader, _)) = led
            && self.may_request_transfer(backend)
        {
            self.send(leader, AdminRequest::Transfer(target), backend);
        }
        None
    }

    /// A leader accepts no writes during a transfer (Raft thesis, section 3.10). Asking again before it has given up
    /// could keep a correct one from ever serving.
    fn may_request_transfer(&self, backend: &dyn FaultBackend) -> bool {
        let Some(sent) = &self.sent else { return true };
        let (now_ns, written_ns) =
            (backend.now_ns(), backend.acknowledged_writes().into_values().max());
        match written_ns.filter(|it| it + TRANSFER_PATIENCE_NS > self.since_ns) {
            // The clients are writing, so a later write shows that the attempt is over.
            Some(written_ns) => {
                written_ns > sent.sent_ns && self.may_send(now_ns, TRANSFER_PATIENCE_NS)
            }
            // Nothing shows that, so each pause is twice as long as the one before.
            None => self.may_send(now_ns, TRANSFER_PATIENCE_NS + (sent.sent_ns - self.since_ns)),
        }
    }

    /// Asks the leader to transfer to a node that cannot take over. The leader must give up and
    /// resume committing.
    fn fail_transfer(
        &mut self,
        target: u32,
        backend: &mut dyn FaultBackend,
    ) -> Option<Observation> {
        let (now_ns, view) = (backend.now_ns(), backend.view());
        let Some((leader, term)) = self.first else {
            return Some(Observation::no_effect("there was no leader".into()));
        };
        if self.sent.is_none() {
            self.send(leader, AdminRequest::Transfer(Some(target)), backend);
            return None;
        }
        let own = self.fresh_status(leader, &view).filter(|it| it.is_leader() && it.term == term);
        if self.begun.is_none() {
            let refused = (!self.last_error.is_empty())
                .then(|| format!("n{leader} refused ({})", self.last_error));
            let tries = own.is_some_and(|status| status.transfer == Some(target));
            let begun =
                tries.then(|| format!("n{leader} tried to transfer leadership to n{target}"));
            // Most servers do not report a transfer in progress.
            let asked = (own.is_some() && self.is_late(now_ns, STATUS_DEADLINE_NS))
                .then(|| format!("n{leader} did not refuse to transfer leadership to n{target}"));
            self.begun = begun.or(refused).or(asked).map(|begun| (begun, None));
        }
        let Some((begun, since)) = &mut self.begun else {
            let is_late = self.is_late(now_ns, self.answer_within_ns + STATUS_DEADLINE_NS);
            let reason = format!("n{leader} did not start a transfer to n{target}");
            return is_late.then(|| Observation::no_effect(reason));
        };
        if let Some(status) = own.filter(|status| status.transfer.is_none())
            // Any entry committed from now on was committed after the leader gave up.
            && let (commit, since_ns) = *since.get_or_insert((status.commit, now_ns))
            && (status.commit > commit || backend.acknowledged_writes().values().any(|it| *it > since_ns))
        {
            let begun = begun.clone();
            let took_ms = self.took_ms(now_ns);
            let fact = format!("{begun}, and committed again in term {term} after {took_ms} ms");
            return Some(Observation::at(now_ns, fact));
        }
        let begun = begun.clone();
        match view.leader(now_ns) {
            Some((next, later)) if later > term => {
                Some(Observation::no_effect(format!("{begun}, and n{next} led term {later}")))
            }
            _ => self
                .is_late(now_ns, self.within_ns)
                .then(|| Observation::no_effect(format!("{begun}, and did not commit again"))),
        }
    }

    /// Changes the membership until `node` is a voter, or is not a member, and that change is
    /// committed.
    fn reach(
        &mut self,
        node: u32,
        is_to_vote: bool,
        backend: &mut dyn FaultBackend,
    ) -> Option<Observation> {
        let now_ns = backend.now_ns();
        let committed = self.committed_members(backend);
        if let Some((leader, members)) = committed {
            self.members_known_ns = Some(now_ns);
            let Some(admin_request) = next_request(node, is_to_vote, &members) else {
                let index = match members.index {
                    0 => String::new(),
                    index => format!(" as of index {index}"),
                };
                let fact = format!(
                    "voters are {}{index}, committed at n{leader} after {} ms",
                    members.voters_words(),
                    self.took_ms(now_ns)
                );
                return Some(Observation::at(now_ns, fact));
            };
            // A server that refused may keep doing so for a while.
            let pause_ns = if self.last_error.is_empty() { 0 } else { RETRY_PAUSE_NS };
            if self.may_send(now_ns, pause_ns) {
                self.send(leader, admin_request, backend);
            }
        }
        self.timeout_or_unknown(node, is_to_vote, now_ns)
    }

    /// Gives up once it is late. The members are briefly unknown after every request, which is no reason to blame that.
    fn timeout_or_unknown(&self, node: u32, is_to_vote: bool, now_ns: u64) -> Option<Observation> {
        if self.members_known_ns.is_some_and(|it| now_ns - it < self.answer_within_ns) {
            return self.timeout(node, is_to_vote, now_ns);
        }
        let seconds = self.within_ns / 1_000_000_000;
        let error = self.last_error();
        let reason = format!("no leader reported a committed membership after {seconds} s{error}");
        self.is_late(now_ns, self.within_ns).then(|| Observation::no_effect(reason))
    }

    /// The leader and its membership, if that is committed and was reported after the latest request.
    fn committed_members(&self, backend: &dyn FaultBackend) -> Option<(u32, Members)> {
        let mut view = backend.view();
        let (leader, _) = view.leader(backend.now_ns())?;
        let (at_ns, status) = view.answers.remove(&leader)?;
        let sent_ns = self.sent.as_ref().map_or(self.since_ns, |it| it.sent_ns);
        let is_known = at_ns > sent_ns && !status.members.voters.is_empty();
        (is_known && status.members.is_settled(status.commit)).then_some((leader, status.members))
    }

    /// Makes a node a voter again, for servers that only accept it without its old data. Its disk
    /// is wiped only while its removal is committed, and known to every voter.
    fn rejoin_empty(&mut self, node: u32, context: &mut Context<'_>) -> Option<Observation> {
        let now_ns = context.backend.now_ns();
        let Some((_, members)) = self.committed_members(context.backend) else {
            return self.timeout_or_unknown(node, true, now_ns);
        };
        let is_member = members.contains(node);
        if !is_member && !self.is_wiped {
            context.active.hold_down(context.fault, node);
            if !matches!(context.backend.process(node), ProcessState::Down(_)) {
                // The node may be exiting by itself.
                let _ = context.backend.kill(node, true);
                return self.timeout(node, true, now_ns);
            }
            let removal = self.removal.get_or_insert_with(|| RemovalWatch::new(node, now_ns));
            if let Err(reason) = removal.poll(context.backend) {
                let is_late = self.is_late(now_ns, self.within_ns);
                return is_late.then(|| Observation::no_effect(format!("n{node}: {reason}")));
            }
            if let Err(error) = context.backend.wipe(node) {
                return Some(Observation::no_effect(format!("n{node}: {error}")));
            }
            self.is_wiped = true;
        }
        let may_start = is_member || context.backend.rejoin() == Rejoin::StartEmptyThenAdd;
        if may_start
            && context.active.release_removed(context.fault, node)
            && context.active.desired_state(node) == DesiredState::Up
            && let Err(error) = context.start(node)
        {
            return Some(Observation::no_effect(format!("n{node}: start failed: {error}")));
        }
        let mut seen = self.reach(node, true, context.backend)?;
        if self.is_wiped {
            seen.effects.insert(0, format!("n{node}: disk wiped, restarted as a joining node"));
        }
        Some(seen)
    }

    /// The result for a membership change that has run out of time.
    fn timeout(&self, node: u32, is_to_vote: bool, now_ns: u64) -> Option<Observation> {
        let state_text = if is_to_vote { "still not a voter" } else { "still a member" };
        let reason = format!(
            "n{node} is {state_text} after {} s{}",
            self.within_ns / 1_000_000_000,
            self.last_error()
        );
        self.is_late(now_ns, self.within_ns).then(|| Observation::no_effect(reason))
    }

    /// Replaces a node. Its disk is wiped only once every voter has its committed removal, when its
    /// votes and acknowledgements no longer matter. If that takes too long, it keeps its data.
    fn replace(&mut self, node: u32, context: &mut Context<'_>) -> Option<Observation> {
        let now_ns = context.backend.now_ns();
        let hold = Act::Kill(node);
        let (Some((facts, from_ns)), Some(removal)) = (&mut self.emptied, &mut self.removal) else {
            let seen = self.reach(node, false, context.backend)?;
            if seen.at_ns.is_none() {
                return Some(seen);
            }
            // Keep the node down until it is wiped and old messages have drained.
            context.active.add(context.fault, &hold);
            let is_down = matches!(context.backend.process(node), ProcessState::Down(_));
            let killed = if is_down { Ok(()) } else { context.backend.kill(node, false) };
            self.emptied = Some((seen.effects, None));
            self.removal = Some(RemovalWatch::new(node, now_ns));
            return killed.err().map(|error| self.not_emptied(node, error, context));
        };
        if let (None, ProcessState::Down(how)) = (*from_ns, context.backend.process(node)) {
            facts.push(format!("n{node}: exited with {how}"));
            *from_ns = Some(now_ns + QUIET_NS);
        }
        let confirmed = removal.poll(context.backend);
        let from_ns = from_ns.filter(|from_ns| now_ns >= *from_ns)?;
        let outcome = match confirmed {
            // Every voter has the removal, so none of them counts on the data that the node loses.
            Ok(()) => context
                .backend
                .wipe(node)
                .map(|()| "disk wiped, restarted as a joining node".into()),
            // A voter may still catch up.
            Err(_) if now_ns < from_ns + self.within_ns => return None,
            // A wipe could now make a correct server lose committed entries. The removal alone is
            // the fault's effect.
            Err(reason) => Ok(reason.to_string()),
        };
        context.active.remove(context.fault, &hold);
        let outcome: String = match outcome {
            Ok(outcome) => outcome,
            Err(error) => return Some(self.not_emptied(node, error, context)),
        };
        if let Err(error) = context.start(node) {
            return Some(self.not_emptied(node, format_args!("start failed: {error}"), context));
        }
        facts.push(format!("n{node}: {outcome}"));
        Some(Observation { at_ns: Some(now_ns), effects: std::mem::take(facts) })
    }

    fn not_emptied(
        &mut self,
        node: u32,
        error: impl Display,
        context: &mut Context<'_>,
    ) -> Observation {
        context.active.remove(context.fault, &Act::Kill(node));
        let mut effects = self.emptied.take().map_or_else(Vec::new, |(facts, _)| facts);
        effects.push(format!("n{node}: {error}"));
        Observation { at_ns: None, effects }
    }

    /// Asks a leader that cannot commit to remove a node, and waits until the change is in its log.
    fn remove_uncommitted(
        &mut self,
        leader: u32,
        node: u32,
        backend: &mut dyn FaultBackend,
    ) -> Option<Observation> {
        let now_ns = backend.now_ns();
        let holds = self.fresh_status(leader, &backend.view()).is_some_and(|status| {
            !status.members.voters.contains(&node) && status.members.index > status.commit
        });
        if holds {
            let fact =
                format!("n{leader} appended the removal of n{node} but has not committed it");
            return Some(Observation::at(now_ns, fact));
        }
        // Many servers list only committed changes, so the request itself is all the evidence.
        let lists_index = backend
            .view()
            .answers
            .get(&leader)
            .is_some_and(|(_, it)| (1..u64::MAX).contains(&it.members.index));
        if !lists_index && self.last_error.is_empty() && self.is_late(now_ns, STATUS_DEADLINE_NS) {
            let fact = format!("n{leader} did not refuse to remove n{node} while it was isolated");
            return Some(Observation::at(now_ns, fact));
        }
        if self.is_late(now_ns, UNCOMMITTED_DEADLINE_NS) {
            let last_error = self.last_error();
            return Some(Observation::no_effect(format!(
                "n{leader} did not report an uncommitted membership change{last_error}"
            )));
        }
        // The leader responds only after committing, so do not wait for a response.
        if self.may_send(now_ns, STATUS_DEADLINE_NS) {
            self.send(leader, AdminRequest::Remove(node), backend);
        }
        None
    }

    /// A node's status, if it is newer than the start of this operation.
    fn fresh_status<'a>(&self, node: u32, view: &'a ClusterView) -> Option<&'a NodeStatus> {
        let (at_ns, status) = view.answers.get(&node)?;
        (*at_ns > self.since_ns).then_some(status)
    }

    fn send(&mut self, node: u32, admin_request: AdminRequest, backend: &mut dyn FaultBackend) {
        let answer = Some(backend.send_admin_request(node, admin_request));
        self.sent = Some(SentRequest { node, sent_ns: backend.now_ns(), answer });
    }

    fn poll_response(&mut self, now_ns: u64) {
        let Some(sent) = &mut self.sent else { return };
        let last_error = sent.answer.as_mut().and_then(|answer| answer.try_recv().ok());
        if last_error.is_some() || now_ns >= sent.sent_ns + self.answer_within_ns {
            sent.answer = None;
        }
        if let Some(Err(reason)) = last_error {
            self.last_error = reason.to_string();
        }
    }

    /// Whether the next request may be sent: the previous one was answered or timed out, and was
    /// sent at least `patience_ns` ago.
    fn may_send(&self, now_ns: u64, patience_ns: u64) -> bool {
        let sent = self.sent.as_ref();
        sent.is_none_or(|it| it.answer.is_none() && now_ns >= it.sent_ns + patience_ns)
    }

    /// Formats the last error as `; n2 responded: …`, if there was one.
    fn last_error(&self) -> String {
        match &self.sent {
            Some(sent) if !self.last_error.is_empty() => {
                format!("; n{} responded: {}", sent.node, self.last_error)
            }
            _ => String::new(),
        }
    }

    fn took_ms(&self, now_ns: u64) -> u64 {
        (now_ns - self.since_ns) / MILLISECOND
    }

    fn is_late(&self, now_ns: u64, deadline_ns: u64) -> bool {
        now_ns >= self.since_ns + deadline_ns
    }
}

/// The next request needed to make `node` a voter, or a non-member. Returns `None` if it already
/// is.
fn next_request(node: u32, is_to_vote: bool, members: &Members) -> Option<AdminRequest> {
    match is_to_vote {
        false => members.contains(node).then_some(AdminRequest::Remove(node)),
        true if members.learners.contains(&node) => Some(AdminRequest::Promote(node)),
        true => (!members.voters.contains(&node)).then_some(AdminRequest::AddLearner(node)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::nemesis::tests::FakeBackend;

    #[test]
    fn a_transfer_is_requested_again_only_after_the_leader_has_had_time_to_serve() {
        // The times of the requests that a leader accepts, but never completes.
        let requests_ms = |outage_ms| {
            let mut backend = FakeBackend::default();
            backend.writes_from_ms.insert(1, 0);
            (backend.now_ns, backend.outage_ms) = (2_000 * MILLISECOND, outage_ms);
            let mut request = PendingRequest::new(AdminOperation::Transfer(None), &backend);
            Vec::from_iter((2_000..6_000).step_by(100).filter(|now_ms| {
                backend.now_ns = now_ms * MILLISECOND;
                request.transfer(None, &mut backend);
                request.sent.as_mut().unwrap().answer.take().is_some()
            }))
        };
        assert_eq!(requests_ms(2_000..5_000), [2_000, 5_000, 5_800]);
        assert_eq!(requests_ms(0..9_000), [2_000, 2_800, 4_400], "nobody writes");
    }

    #[test]
    fn the_next_request_follows_from_the_membership() {
        let members = |voters: &[u32], outgoing: &[u32], learners: &[u32]| {
            let [voters, outgoing, learners] =
                [voters, outgoing, learners].map(|nodes| nodes.iter().copied().collect());
            Members { voters, outgoing, learners, index: 7 }
        };
        let all = members(&[1, 2, 3], &[], &[]);
        assert!(!all.is_settled(6) && all.is_settled(7), "settled only once committed");
        assert!(!members(&[1, 2], &[1, 2, 3], &[]).is_settled(9), "joint consensus is not settled");
        assert_eq!(next_request(3, false, &all), Some(AdminRequest::Remove(3)));
        assert_eq!(next_request(3, true, &all), None, "a repeated request does nothing");
        let two = members(&[1, 2], &[], &[]);
        assert_eq!(next_request(3, false, &two), None);
        assert_eq!(next_request(3, true, &two), Some(AdminRequest::AddLearner(3)));
        let learns = members(&[1, 2], &[], &[3]);
        assert_eq!(next_request(3, true, &learns), Some(AdminRequest::Promote(3)));
        assert_eq!(next_request(3, false, &learns), Some(AdminRequest::Remove(3)));
    }
}
