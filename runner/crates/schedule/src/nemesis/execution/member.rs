//! Brings a node to the [place](crate::nemesis::membership) that the active faults want for it.

use std::collections::BTreeSet;
use std::ops::ControlFlow::{self, Break, Continue};

use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::internal::timeline::{ChangeOutcome, MemberChange};
use whitewater_target::{Members, Rejoin};

use super::context::{Context, Observation, Operation};
use super::join::JoinWatch;
use super::removal::RemovalWatch;
use super::requests::{Requests, STATUS_DEADLINE_NS};
use crate::cluster::ProcessState;
use crate::nemesis::backend::FaultBackend;
use crate::nemesis::membership::{Place, Rejoining, voters_after_several_changes};
use crate::nemesis::trigger_event::TriggerEventKind;

/// The pause before a refused request is sent again.
const RETRY_PAUSE_NS: u64 = 50 * MILLISECOND;
/// A leader that serves, and has refused for this long, is not just finishing another change.
const REFUSAL_NS: u64 = 400 * MILLISECOND;
/// After this many timeouts in a row, one request gets enough time to prove that no response comes.
const TIMEOUTS_MAX: u32 = 2;
/// Other faults extend the time limit by at most this factor, because one of them may last until this change is over.
const LIMITS_MAX: u64 = 4;

/// `Break` ends a step, with the result if the operation is over.
type Flow = ControlFlow<Option<Observation>>;

#[derive(Debug)]
pub(super) struct Move {
    node: u32,
    requests: Requests,
    until_ns: u64,
    /// When a leader last reported a committed membership.
    known_ns: Option<u64>,
    streak: Streak,
    /// The kinds of request that have been sent.
    requested: Vec<MemberChange>,
    /// For a node that is going to be wiped: which nodes have its removal.
    removal: Option<RemovalWatch>,
    /// For a node that was started without data, and must not be disturbed yet.
    join: Option<JoinWatch>,
    effects: Vec<String>,
}

/// The responses of one leader with one membership.
#[derive(Debug, Default)]
struct Streak {
    leader: (u32, u64),
    members: Members,
    refused_since_ns: Option<u64>,
    timeouts: u32,
}

impl Operation for Move {
    fn step(&mut self, context: &mut Context<'_>) -> Option<Observation> {
        let mut seen = self.advance(context).break_value()??;
        context.active.members.joiner.take_if(|it| *it == self.node);
        seen.effects.splice(..0, self.effects.drain(..));
        Some(seen)
    }
}

impl Move {
    pub(super) fn new(node: u32, backend: &dyn FaultBackend) -> Self {
        let requests = Requests::new(backend);
        Self {
            node,
            until_ns: requests.since_ns + requests.within_ns,
            requests,
            known_ns: None,
            streak: Streak::default(),
            requested: Vec::new(),
            removal: None,
            join: None,
            effects: Vec::new(),
        }
    }

    fn advance(&mut self, context: &mut Context<'_>) -> Flow {
        let (node, now_ns) = (self.node, context.backend.now_ns());
        let desired = context.active.desired_place(node);
        self.note_response(context.backend);
        // A correct cluster may be unable to commit a change until the other faults are healed.
        if context.is_beside && context.active.acts.iter().any(|it| !it.1.is_request()) {
            let Requests { since_ns, within_ns, .. } = self.requests;
            let until_ns = (now_ns + within_ns).min(since_ns + LIMITS_MAX * within_ns);
            self.until_ns = self.until_ns.max(until_ns);
        }
        let Some(place) = self.committed_place(desired, context.backend) else {
            return self.check_time(desired, now_ns);
        };
        // A removal that could still commit would end the node for good, so it is completed first.
        let must_leave =
            place != Place::Removed && context.active.members.is(node, Rejoining::Leaving);
        let wanted = if must_leave { Place::Removed } else { desired };
        // Adding it again would hide a request that does something else than the target file says.
        if (place, wanted) == (Place::Removed, Place::Learner)
            && self.requested.contains(&MemberChange::Demote)
        {
            return Break(Some(Observation::no_effect(format!(
                "n{node} was removed instead of demoted"
            ))));
        }
        if wanted != Place::Removed && context.backend.rejoin() != Rejoin::WithData {
            self.rejoin_empty(place, context)?;
        }
        let features = context.backend.admin_features();
        let Some(change) = place.next_change(wanted, features.demotes) else {
            // The change itself is complete, so it does not fail when the time is up.
            let is_over = |it: &mut JoinWatch| it.is_over(self.streak.leader, context.backend);
            let has_arrived = now_ns >= self.until_ns || self.join.as_mut().is_none_or(is_over);
            return Break(has_arrived.then(|| self.arrived(now_ns)));
        };
        let has_added = self.requested.contains(&MemberChange::Add);
        if has_added && change == MemberChange::Remove && wanted == Place::Learner {
            return Break(Some(Observation::no_effect(format!("n{node} was added as a voter"))));
        }
        // The schedule cannot ensure this, because the node may have been elected since it was chosen.
        if !must_leave && self.streak.leader.0 == node && context.spares_leader(change) {
            return Break(Some(Observation::leader_spared(node)));
        }
        let may_give_up =
            wanted != Place::Voter && (!context.is_patient || desired == Place::Voter);
        if may_give_up && self.is_refused(context.backend) {
            return self.accept_refusal(change, desired, context);
        }
        self.check_time(wanted, now_ns)?;
        // Without that request, the server promotes its learners by itself.
        if change != MemberChange::Promote || features.has_learners {
            self.send(change, context);
        }
        Continue(())
    }

    fn note_response(&mut self, backend: &mut dyn FaultBackend) {
        let Some(outcome) = self.requests.poll(backend) else { return };
        let Streak { refused_since_ns, timeouts, .. } = &mut self.streak;
        *refused_since_ns = refused_since_ns
            .or(Some(backend.now_ns()))
            .filter(|_| outcome == ChangeOutcome::Failed);
        *timeouts = if outcome == ChangeOutcome::TimedOut { *timeouts + 1 } else { 0 };
    }

    /// The node's place in the leader's membership, if that is committed and was reported after the latest request.
    fn committed_place(&mut self, desired: Place, backend: &dyn FaultBackend) -> Option<Place> {
        let mut view = backend.view();
        // A deposed leader may still list a node as removed that has since become a voter.
        let leader = view.leader(backend.now_ns()).filter(|it| it.1 >= view.voters.0)?;
        let (at_ns, status) = view.answers.remove(&leader.0)?;
        let sent_ns = self.requests.sent.as_ref().map_or(self.requests.since_ns, |it| it.sent_ns);
        let members = Some(status.members).filter(|it| {
            // Most servers leave joint consensus by themselves, so they get time for that.
            let pause_ns = if it.outgoing.is_empty() { 0 } else { STATUS_DEADLINE_NS };
            at_ns > sent_ns + pause_ns && !it.voters.is_empty() && it.index <= status.commit
        })?;
        if (leader, &members) != (self.streak.leader, &self.streak.members) {
            // A former leader may never respond, and a patient request can no longer prove anything.
            self.requests
                .sent
                .take_if(|_| leader != self.streak.leader || self.streak.timeouts >= TIMEOUTS_MAX);
            self.streak = Streak { leader, members, ..Streak::default() };
        }
        self.known_ns = Some(backend.now_ns());
        Some(Place::of(self.node, &self.streak.members, desired))
    }

    fn send(&mut self, change: MemberChange, context: &mut Context<'_>) {
        let now_ns = context.backend.now_ns();
        let pause_ns = if self.requests.error.is_some() { RETRY_PAUSE_NS } else { 0 };
        if !self.requests.may_send(now_ns, pause_ns) {
            return;
        }
        // The limit is extended only once.
        let is_patient = self.streak.timeouts >= TIMEOUTS_MAX
            && !self.requests.is_late(now_ns, self.requests.within_ns);
        context.prepare_change(change, self.node);
        let leader = self.streak.leader.0;
        // A patient request tests whether the server responds at all, so it is the simplest one.
        match self.voters_with_others(change, context).filter(|_| !is_patient) {
            None => self.requests.change(leader, (change, self.node), is_patient, context.backend),
            Some(voters) => {
                let (latest, sent_ns) = &context.active.members.requested_voters;
                // Each of the nodes gets here, and one request is enough.
                if *latest != voters || now_ns >= sent_ns + STATUS_DEADLINE_NS {
                    let change = (&self.streak.members, &voters);
                    self.requests.set_voters(leader, change, context.backend);
                    context.active.members.requested_voters = (voters, now_ns);
                }
            }
        }
        if !self.requested.contains(&change) {
            self.requested.push(change);
            context.announce(self.node, TriggerEventKind::ChangeRequested(change));
        }
        if is_patient {
            self.until_ns = context.backend.now_ns() + self.requests.within_ns;
        }
    }

    /// The new voters, if one request can make this change together with those of other nodes.
    fn voters_with_others(
        &self,
        change: MemberChange,
        context: &Context<'_>,
    ) -> Option<BTreeSet<u32>> {
        let wanted = |node| {
            let is_spared =
                node == self.streak.leader.0 && context.spares_leader(MemberChange::Demote);
            // An empty node may not be running yet.
            let is_rejoining = context.active.members.rejoining.contains_key(&node);
            (!is_spared && !is_rejoining).then(|| context.active.desired_place(node))
        };
        let is_covered = match change {
            MemberChange::Promote => wanted(self.node) == Some(Place::Voter),
            MemberChange::Demote => wanted(self.node) == Some(Place::Learner),
            MemberChange::Add | MemberChange::Remove => false,
        };
        voters_after_several_changes(&self.streak.members, wanted)
            .filter(|_| is_covered && context.backend.admin_features().sets_voters)
    }

    /// An error from a leader that cannot commit says nothing about an earlier try, which may be in its log.
    fn is_refused(&self, backend: &dyn FaultBackend) -> bool {
        self.streak.refused_since_ns.is_some_and(|since_ns| {
            let written_ns = backend.acknowledged_writes().into_values().max().unwrap_or(0);
            written_ns >= since_ns + REFUSAL_NS
        })
    }

    fn accept_refusal(
        &mut self,
        change: MemberChange,
        desired: Place,
        context: &mut Context<'_>,
    ) -> Flow {
        let node = self.node;
        let text = format!(
            "the leader refused to {} n{node}{}",
            change.verb(),
            self.requests.last_error()
        );
        self.streak.refused_since_ns = None;
        if context.active.members.is(node, Rejoining::Leaving) {
            context.active.members.rejoining.remove(&node);
            context.backend.set_leaving(node, false);
            self.start(context)?;
        }
        // A node that is wanted as a voter may still have to be promoted.
        Break((desired != Place::Voter).then(|| Observation::no_effect(text)))
    }

    /// Wipes and starts the node when that is due. Continues if the next request may be sent.
    fn rejoin_empty(&mut self, place: Place, context: &mut Context<'_>) -> Flow {
        let (node, members) = (self.node, &mut context.active.members);
        if place == Place::Removed {
            let state = *members.rejoining.entry(node).or_insert(Rejoining::Leaving);
            if *members.joiner.get_or_insert(node) != node {
                self.until_ns = context.backend.now_ns() + self.requests.within_ns;
                return Break(None);
            }
            if state == Rejoining::Leaving {
                self.wipe(context)?;
            }
        }
        let members = &mut context.active.members;
        let is_wiped = members.is(node, Rejoining::Wiped);
        match (place, context.backend.rejoin()) {
            (Place::Removed, Rejoin::AddThenStartEmpty) => return Continue(()),
            _ if is_wiped && !context.backend.poll_prepared(node) => {
                self.until_ns = context.backend.now_ns() + self.requests.within_ns;
                return Break(None);
            }
            (Place::Removed, _) => members.rejoining.insert(node, Rejoining::Started),
            _ => members.rejoining.remove(&node),
        };
        if !is_wiped {
            return Continue(());
        }
        if !context.backend.disturbs_joins() {
            let now_ns = context.backend.now_ns();
            self.join = Some(JoinWatch::new(node, now_ns));
            self.until_ns = now_ns + self.requests.within_ns;
        }
        self.start(context)
    }

    /// Every removed node is stopped first. One that has missed later changes could count the empty node's vote.
    fn wipe(&mut self, context: &mut Context<'_>) -> Flow {
        let (node, now_ns) = (self.node, context.backend.now_ns());
        let members = &mut context.active.members;
        let mut are_down = true;
        for other in members.changed.iter().copied().filter(|it| !self.streak.members.contains(*it))
        {
            let has_data =
                *members.rejoining.entry(other).or_insert(Rejoining::Leaving) == Rejoining::Leaving;
            if has_data && !matches!(context.backend.process(other), ProcessState::Down(_)) {
                // The node may be exiting by itself.
                let _ = context.backend.kill(other, true);
                are_down = false;
            }
        }
        if !are_down {
            self.check_time(Place::Voter, now_ns)?;
            return Break(None);
        }
        let removal = self.removal.get_or_insert_with(|| RemovalWatch::new(node, now_ns));
        if let Err(reason) = removal.poll(members, context.backend) {
            return Break(
                (now_ns >= self.until_ns)
                    .then(|| Observation::no_effect(format!("n{node}: {reason}"))),
            );
        }
        if let Err(error) = context.backend.wipe(node) {
            return Break(Some(Observation::no_effect(format!("n{node}: {error}"))));
        }
        members.rejoining.insert(node, Rejoining::Wiped);
        self.effects.push(format!("n{node}: disk wiped"));
        (self.removal, self.until_ns) = (None, now_ns + self.requests.within_ns);
        Continue(())
    }

    fn start(&self, context: &mut Context<'_>) -> Flow {
        let node = self.node;
        match context.start_unless_held(node) {
            Ok(()) => Continue(()),
            Err(error) => {
                Break(Some(Observation::no_effect(format!("n{node}: start failed: {error}"))))
            }
        }
    }

    fn arrived(&self, now_ns: u64) -> Observation {
        let Streak { leader: (leader, _), members, .. } = &self.streak;
        let index = match members.index {
            0 => String::new(),
            index => format!(" as of index {index}"),
        };
        let learner = match members.learners.contains(&self.node) {
            true => format!("n{} is a learner and ", self.node),
            false => String::new(),
        };
        let (voters, took_ms) = (members.voters_words(), self.requests.took_ms(now_ns));
        Observation::at(
            now_ns,
            format!(
                "{learner}voters are {voters}{index}, committed at n{leader} after {took_ms} ms"
            ),
        )
    }

    /// Gives up once it is late.
    fn check_time(&self, wanted: Place, now_ns: u64) -> Flow {
        if now_ns < self.until_ns {
            return Continue(());
        }
        // The members are briefly unknown after every request, which is no reason to blame that.
        let is_known = self.known_ns.is_some_and(|it| now_ns < it + self.requests.answer_within_ns);
        let state = match wanted {
            _ if !is_known => "no leader reported a committed membership".to_owned(),
            _ if !self.streak.members.outgoing.is_empty() => {
                "the cluster is still in joint consensus".to_owned()
            }
            Place::Voter => format!("n{} is still not a voter", self.node),
            Place::Learner => format!("n{} is still not a learner", self.node),
            Place::Removed => format!("n{} is still a member", self.node),
        };
        let (seconds, error) = (self.requests.took_ms(now_ns) / 1_000, self.requests.last_error());
        Break(Some(Observation::no_effect(format!("{state} after {seconds} s{error}"))))
    }
}
