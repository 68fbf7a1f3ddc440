//! Executes and undoes acts. Each action issues a command, then polls until it sees the effect or
//! times out.
//!
//! Responses to admin requests are not trusted: they can be lost, and a change can take effect
//! before or after its response. Progress is read from the nodes' status and membership before any
//! request is retried.

use tokio::sync::oneshot;
use whitewater_checker::MILLISECOND;
use whitewater_processes::ClockChange;
use whitewater_target::{AdminRequest, Members, NodeStatus};

use super::act::{Act, ActiveActs, AdminOperation, DesiredState, DiskFault, ProcessState};
use super::backend::FaultBackend;
use crate::observe::ClusterView;

/// The kernel delivers a signal within milliseconds, but a loaded machine can take longer.
const SIGNAL_DEADLINE_NS: u64 = 5_000 * MILLISECOND;
/// How often to poll a process after a signal or a start.
const PROCESS_POLL_NS: u64 = 2 * MILLISECOND;
/// How long a server may keep responding before it notices that its files are corrupt.
const READING_NS: u64 = 2_000 * MILLISECOND;
/// How long to wait for an fsync to fail. A node with nothing to write does not call fsync.
const SYNC_DEADLINE_NS: u64 = 2_000 * MILLISECOND;
/// How often to poll a pending admin request.
const REQUEST_POLL_NS: u64 = 20 * MILLISECOND;
/// The timeout for an admin request. A wiped node needs the whole state, and a leadership transfer
/// can take several elections on a busy machine or under background faults.
const DEADLINE_NS: u64 = 10_000 * MILLISECOND;
/// How long to wait for a leadership transfer before asking again.
const TRANSFER_PATIENCE_NS: u64 = 800 * MILLISECOND;
/// How long an isolated leader may take to append a membership change. It stays leader for an
/// election timeout.
const UNCOMMITTED_DEADLINE_NS: u64 = 1_500 * MILLISECOND;
/// The timeout for a single response.
pub(super) const ANSWER_DEADLINE_NS: u64 = 500 * MILLISECOND;
/// How long a leader's change may take to appear in its status: a few polls.
const STATUS_DEADLINE_NS: u64 = 300 * MILLISECOND;
/// The delay before starting a wiped node. No message is in flight for this long, so the new node
/// receives none that was meant for the old one, whose votes and acknowledgements are lost.
const QUIET_NS: u64 = 1_500 * MILLISECOND;

/// The observed result of executing or undoing an act.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Observation {
    /// When the effect was observed, or `None` if it never was.
    pub(crate) at_ns: Option<u64>,
    pub(crate) effects: Vec<String>,
}

impl Observation {
    pub(super) fn at(at_ns: u64, fact: String) -> Self {
        Self { at_ns: Some(at_ns), effects: vec![fact] }
    }

    pub(super) fn no_effect(reason: String) -> Self {
        Self { at_ns: None, effects: vec![reason] }
    }
}

/// The backend and state that actions work on, and the fault they belong to.
pub(super) struct Context<'a> {
    pub(super) backend: &'a mut dyn FaultBackend,
    pub(super) active: &'a mut ActiveActs,
    pub(super) fault: u32,
    /// Kill immediately, instead of at the node's next disk write.
    pub(super) at_once: bool,
}

impl Context<'_> {
    fn start(&mut self, node: u32) -> Result<(), String> {
        let is_down = matches!(self.backend.process(node), ProcessState::Down(_));
        self.backend.start(node)?;
        if is_down {
            self.active.started.push((self.backend.now_ns(), node));
        }
        Ok(())
    }
}

/// An act that is being executed or undone.
#[derive(Debug)]
pub(super) enum Action {
    Process { node: u32, goal: ProcessGoal, since_ns: u64 },
    Restart { node: u32, since_ns: u64 },
    Request(Box<PendingRequest>),
    Done(Observation),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProcessGoal {
    Ended,
    Stopped,
    Continued,
    Answering,
    FailedBy(DiskFault),
}

impl Action {
    /// Marks an act as active and starts executing it.
    pub(super) fn execute(act: &Act, context: &mut Context<'_>) -> Action {
        context.active.add(context.fault, act);
        let (node, goal) = match act {
            Act::Rule(..) => return Action::apply_rules(act, context),
            Act::Clock(node, warp) => return Action::warped(*node, *warp, context),
            Act::Admin(request) => return Action::request(*request, context),
            Act::Kill(node) | Act::Swap(node) | Act::CutPower(node, _) => {
                (*node, ProcessGoal::Ended)
            }
            Act::Pause(node) => (*node, ProcessGoal::Stopped),
            Act::Disk(node, fault) => (*node, ProcessGoal::FailedBy(*fault)),
        };
        let state = context.backend.process(node);
        let ordered = match (act, state) {
            (_, ProcessState::Down(how)) => Err(format!("already exited with {how}")),
            (Act::CutPower(_, left), _) => context.backend.cut_power(node, *left),
            (Act::Disk(_, fault), _) => context.backend.fail_disk(node, *fault),
            // Another fault has already stopped the process. Both now hold it.
            (Act::Pause(_), ProcessState::Stopped) => Ok(()),
            (Act::Pause(_), _) => context.backend.pause(node),
            (Act::Swap(_), _) => {
                let swapped = context.backend.swap(node);
                swapped.and_then(|()| context.backend.kill(node, context.at_once))
            }
            _ => context.backend.kill(node, context.at_once),
        };
        Action::ordered(node, goal, ordered, context)
    }

    /// Marks an act as inactive and starts undoing it. This is harmless if the act is not active.
    pub(super) fn undo(act: &Act, context: &mut Context<'_>) -> Action {
        context.active.remove(context.fault, act);
        match act {
            Act::Kill(node) | Act::Swap(node) | Act::CutPower(node, _) => {
                Action::release(*node, true, context)
            }
            Act::Pause(node) => Action::release(*node, false, context),
            Act::Disk(node, _) if context.backend.heal_disk(*node) => {
                Action::release(*node, false, context)
            }
            Act::Disk(node, _) => {
                // The node may already have exited, which is the correct reaction.
                let _ = context.backend.kill(*node, true);
                context.active.deferred_restarts.insert(*node);
                Action::Restart { node: *node, since_ns: context.backend.now_ns() }
            }
            Act::Rule(..) => Action::apply_rules(act, context),
            // A restarted process gets the correct time anyway.
            Act::Clock(node, _)
                if matches!(context.backend.process(*node), ProcessState::Down(_)) =>
            {
                Action::done(context, Vec::new())
            }
            Act::Clock(_, ClockChange::Leap(_)) => Action::done(context, Vec::new()),
            Act::Clock(node, _) => Action::warped(*node, context.active.warp(*node), context),
            Act::Admin(request) => match request.member() {
                Some(node) => {
                    // If the request was interrupted, release its hold on the node.
                    context.active.remove(context.fault, &Act::Kill(node));
                    Action::bring_back(node, context)
                }
                None => Action::done(context, Vec::new()),
            },
        }
    }

    /// Starts a node if necessary, and makes it a voter again.
    pub(super) fn bring_back(node: u32, context: &mut Context<'_>) -> Action {
        if context.active.desired_state(node) == DesiredState::Up
            && let Err(error) = context.start(node)
        {
            return Action::no_effect(node, &format!("start failed: {error}"));
        }
        Action::request(AdminOperation::Add(node), context)
    }

    /// Releases one fault's hold on a process. `was_killed` means that this fault killed it, so it
    /// must be restarted.
    fn release(node: u32, was_killed: bool, context: &mut Context<'_>) -> Action {
        let state = context.backend.process(node);
        let is_down = matches!(state, ProcessState::Down(_));
        match context.active.desired_state(node) {
            DesiredState::Up => {}
            wanted => {
                if was_killed && is_down {
                    context.active.deferred_restarts.insert(node);
                }
                let how = if wanted == DesiredState::Down || is_down { "down" } else { "stopped" };
                return Action::done(
                    context,
                    vec![format!("n{node}: another fault keeps it {how}")],
                );
            }
        }
        let is_deferred = context.active.deferred_restarts.remove(&node);
        match state {
            ProcessState::Stopped => {
                let ordered = context.backend.resume(node);
                Action::ordered(node, ProcessGoal::Continued, ordered, context)
            }
            _ if was_killed || (is_deferred && is_down) => {
                let ordered = context.start(node);
                let ordered = ordered.map_err(|error| format!("restart failed: {error}"));
                Action::ordered(node, ProcessGoal::Answering, ordered, context)
            }
            ProcessState::Down(how) => {
                Action::no_effect(node, &format!("already exited with {how}"))
            }
            ProcessState::Runs(_) => Action::done(context, Vec::new()),
        }
    }

    /// Applies the currently active rules to each of the act's links.
    fn apply_rules(act: &Act, context: &mut Context<'_>) -> Action {
        for way in act.links() {
            context.backend.set_rule(*way, context.active.rule(*way));
        }
        Action::done(context, Vec::new())
    }

    /// Changes a process's clock and records the time it then reads.
    fn warped(node: u32, warp: ClockChange, context: &mut Context<'_>) -> Action {
        match context.backend.warp(node, warp) {
            Ok(reading) => {
                let effect = reading.map(|reading| format!("n{node}: {reading}"));
                Action::done(context, effect.into_iter().collect())
            }
            Err(reason) => Action::no_effect(node, &reason),
        }
    }

    fn request(request: AdminOperation, context: &mut Context<'_>) -> Action {
        Action::Request(Box::new(PendingRequest::new(request, context.backend)))
    }

    fn ordered(
        node: u32,
        goal: ProcessGoal,
        ordered: Result<(), String>,
        context: &Context<'_>,
    ) -> Action {
        match ordered {
            Ok(()) => Action::Process { node, goal, since_ns: context.backend.now_ns() },
            Err(reason) => Action::no_effect(node, &reason),
        }
    }

    fn no_effect(node: u32, reason: &str) -> Action {
        Action::Done(Observation::no_effect(format!("n{node}: {reason}")))
    }

    fn done(context: &Context<'_>, effects: Vec<String>) -> Action {
        Action::Done(Observation { at_ns: Some(context.backend.now_ns()), effects })
    }

    pub(super) fn give_up(&mut self) {
        if self.observation().is_none() {
            *self = Action::Done(Observation::no_effect(
                "interrupted before any effect was seen".into(),
            ));
        }
    }

    pub(super) fn observation(&self) -> Option<&Observation> {
        match self {
            Action::Done(seen) => Some(seen),
            Action::Process { .. } | Action::Restart { .. } | Action::Request(_) => None,
        }
    }

    /// Polls and takes the next step. Returns the time of the next poll, or `None` if the action is
    /// done.
    pub(super) fn step(&mut self, context: &mut Context<'_>) -> Option<u64> {
        let now_ns = context.backend.now_ns();
        let (seen, again_ns) = match self {
            Action::Done(_) => return None,
            Action::Request(request) => (request.step(context), now_ns + REQUEST_POLL_NS),
            // The node correctly refused to start with corrupt files. Restore them and start it
            // again.
            Action::Process { node, goal: ProcessGoal::Answering, since_ns }
                if matches!(context.backend.process(*node), ProcessState::Down(_))
                    && context.backend.restore_disk(*node) =>
            {
                // Earlier responses came from the previous process.
                *since_ns = now_ns;
                (context.start(*node).err().map(Observation::no_effect), now_ns + PROCESS_POLL_NS)
            }
            Action::Process { node, goal, since_ns } => {
                let seen = match (*goal, context.backend.process(*node)) {
                    // No fault holds the node, so nothing will restart it.
                    (ProcessGoal::Answering, ProcessState::Down(how))
                        if context.active.desired_state(*node) == DesiredState::Up =>
                    {
                        let ended = format!("n{node}: exited with {how} after its restart");
                        Some(Observation::no_effect(ended))
                    }
                    _ => check_process(*node, *goal, *since_ns, context.backend),
                };
                let has_read = now_ns >= *since_ns + READING_NS;
                let is_sure = |seen: &Observation| {
                    let is_up = *goal == ProcessGoal::Answering && seen.at_ns.is_some();
                    !is_up || context.backend.accepts_disk(*node, has_read)
                };
                let seen = seen.filter(is_sure);
                (seen, now_ns + PROCESS_POLL_NS)
            }
            Action::Restart { node, since_ns } => {
                let seen = check_process(*node, ProcessGoal::Ended, *since_ns, context.backend);
                if seen.as_ref().is_some_and(|seen| seen.at_ns.is_some()) {
                    *self = Action::release(*node, true, context);
                    return self.step(context);
                }
                (seen, now_ns + PROCESS_POLL_NS)
            }
        };
        match seen {
            Some(seen) => {
                *self = Action::Done(seen);
                None
            }
            None => Some(again_ns),
        }
    }
}

/// Checks whether a process has reached `goal`. Returns `None` while still waiting.
fn check_process(
    node: u32,
    goal: ProcessGoal,
    since_ns: u64,
    backend: &dyn FaultBackend,
) -> Option<Observation> {
    let now_ns = backend.now_ns();
    let took = format!("{:.1} ms", (now_ns - since_ns) as f64 / MILLISECOND as f64);
    let seen = |fact: String| Some(Observation::at(now_ns, format!("n{node}: {fact}")));
    let (failure, within_ns) = match (goal, backend.process(node)) {
        (ProcessGoal::Ended, ProcessState::Down(how)) => {
            return seen(format!("exited with {how} after {took}"));
        }
        (ProcessGoal::Ended, _) => {
            ("did not exit within 5 s of SIGKILL".into(), SIGNAL_DEADLINE_NS)
        }
        (ProcessGoal::Stopped, ProcessState::Stopped) => {
            return seen(format!("stopped (state T) after {took}"));
        }
        (ProcessGoal::Stopped, _) => {
            ("did not stop within 5 s of SIGSTOP".into(), SIGNAL_DEADLINE_NS)
        }
        (ProcessGoal::Continued, ProcessState::Runs(_)) => {
            return seen(format!("continued after {took}"));
        }
        (ProcessGoal::Continued, ProcessState::Down(how)) => (format!("exited with {how}"), 0),
        (ProcessGoal::Continued, ProcessState::Stopped) => {
            ("still stopped 5 s after SIGCONT".into(), SIGNAL_DEADLINE_NS)
        }
        (ProcessGoal::Answering, _) => {
            let view = backend.view();
            if view.answers.get(&node).is_some_and(|(at_ns, _)| *at_ns > since_ns) {
                let build = backend.build(node).map_or("".into(), |build| format!(" as {build}"));
                return seen(format!("restarted{build}, answered after {took}"));
            }
            let within_ns = backend.timing().restart_ms * MILLISECOND;
            let within_s = within_ns / (1_000 * MILLISECOND);
            (format!("no answer within {within_s} s of its restart"), within_ns)
        }
        (ProcessGoal::FailedBy(fault), state) => {
            let failure = match (backend.disk_effect(node), fault, state) {
                (Ok(_), DiskFault::Fails(_) | DiskFault::Slow, _) => {
                    return seen(format!("the disk fault took effect after {took}"));
                }
                (Ok(_), _, ProcessState::Down(how)) => {
                    return seen(format!("exited with {how} after {took}"));
                }
                (seen, ..) => seen.err().unwrap_or_default(),
            };
            // Corrupting a large file takes longer.
            (failure, if fault.is_corruption() { SIGNAL_DEADLINE_NS } else { SYNC_DEADLINE_NS })
        }
    };
    (now_ns >= since_ns + within_ns).then(|| Observation::no_effect(format!("n{node}: {failure}")))
}

/// Heals everything, even if the injector has died: undoes the active acts, starts nodes that are
/// down, and makes every node whose membership changed a voter again.
#[derive(Debug)]
pub(crate) struct Healer {
    actions: Vec<Action>,
    stage: u32,
    /// Descriptions of the faults that could not be undone.
    pub(crate) failures: Vec<String>,
}

impl Healer {
    pub(crate) fn new(backend: &mut dyn FaultBackend, in_force: &mut ActiveActs) -> Self {
        let mut actions = Vec::new();
        for (fault, act) in in_force.acts.clone() {
            let mut context = Context { backend, active: in_force, fault, at_once: false };
            actions.push(Action::undo(&act, &mut context));
        }
        Self { actions, stage: 0, failures: Vec::new() }
    }

    /// Makes progress. Returns the time of the next poll, or `None` when nothing more can be done.
    pub(crate) fn step(
        &mut self,
        backend: &mut dyn FaultBackend,
        in_force: &mut ActiveActs,
    ) -> Option<u64> {
        loop {
            let mut context = Context {
                backend: &mut *backend,
                active: &mut *in_force,
                fault: 0,
                at_once: false,
            };
            let again_ns =
                self.actions.iter_mut().filter_map(|action| action.step(&mut context)).min();
            if again_ns.is_some() {
                return again_ns;
            }
            let seen = self.actions.iter().filter_map(Action::observation);
            let failed = seen.filter(|seen| seen.at_ns.is_none());
            self.failures.extend(failed.flat_map(|seen| seen.effects.clone()));
            self.stage += 1;
            self.actions = match self.stage {
                // No node may remain stopped or down, whatever the cause.
                1 => {
                    let mut nodes = context.backend.nodes();
                    let runs = |state| matches!(state, ProcessState::Runs(_));
                    nodes.retain(|node| !runs(context.backend.process(*node)));
                    nodes.iter().map(|node| Action::release(*node, true, &mut context)).collect()
                }
                2 => {
                    let members = context.active.members.clone();
                    members.iter().map(|node| Action::bring_back(*node, &mut context)).collect()
                }
                _ => return None,
            };
        }
    }
}

#[derive(Debug)]
pub(super) struct PendingRequest {
    request: AdminOperation,
    since_ns: u64,
    /// The leader and term at the start.
    first: Option<(u32, u64)>,
    sent: Option<SentRequest>,
    /// The most recent error response.
    last_error: String,
    /// For a transfer that must fail: how it started, and the commit index when the leader gave up.
    begun: Option<(String, Option<u64>)>,
    /// For a replacement: the effects so far, and the earliest time at which the node may start.
    emptied: Option<(Vec<String>, Option<u64>)>,
}

/// The most recent request.
#[derive(Debug)]
struct SentRequest {
    node: u32,
    asked_ns: u64,
    /// `None` once the response has arrived or timed out.
    answer: Option<oneshot::Receiver<Result<(), String>>>,
}

impl PendingRequest {
    fn new(request: AdminOperation, backend: &dyn FaultBackend) -> Self {
        let since_ns = backend.now_ns();
        let first = backend.view().leader(since_ns);
        let (sent, last_error, begun, emptied) = (None, String::new(), None, None);
        Self { request, since_ns, first, sent, last_error, begun, emptied }
    }

    /// Polls and sends the next request. Returns the result when the operation is over.
    fn step(&mut self, context: &mut Context<'_>) -> Option<Observation> {
        self.listen(context.backend.now_ns());
        match self.request {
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
        if let Some((next, term)) = led.filter(|(_, term)| *term > first.1) {
            let fact = format!(
                "n{} led term {} and n{next} led term {term} {} ms after the request",
                first.0,
                first.1,
                self.took_ms(now_ns)
            );
            return Some(Observation::at(now_ns, fact));
        }
        if self.is_late(now_ns, DEADLINE_NS) {
            let reason =
                format!("no leader was elected after term {}{}", first.1, self.last_error());
            return Some(Observation::no_effect(reason));
        }
        if let Some((leader, _)) = led
            && self.may_ask(now_ns, TRANSFER_PATIENCE_NS)
        {
            self.ask(leader, AdminRequest::Transfer(target), backend);
        }
        None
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
            self.ask(leader, AdminRequest::Transfer(Some(target)), backend);
            return None;
        }
        let own = self.fresh_status(leader, &view).filter(|it| it.is_leader() && it.term == term);
        if self.begun.is_none() {
            let refused = (!self.last_error.is_empty())
                .then(|| format!("n{leader} refused ({})", self.last_error));
            let tries = own.is_some_and(|status| status.transfer == Some(target));
            let begun =
                tries.then(|| format!("n{leader} tried to transfer leadership to n{target}"));
            self.begun = begun.or(refused).map(|begun| (begun, None));
        }
        let Some((begun, since)) = &mut self.begun else {
            let is_late = self.is_late(now_ns, ANSWER_DEADLINE_NS + STATUS_DEADLINE_NS);
            let reason = format!("n{leader} did not start a transfer to n{target}");
            return is_late.then(|| Observation::no_effect(reason));
        };
        if let Some(status) = own.filter(|status| status.transfer.is_none())
            // Any entry committed from now on was committed after the leader gave up.
            && status.commit > *since.get_or_insert(status.commit)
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
                .is_late(now_ns, DEADLINE_NS)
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
        let (now_ns, view) = (backend.now_ns(), backend.view());
        let led = view.leader(now_ns);
        // A status from before the latest request may be stale.
        let asked_ns = self.sent.as_ref().map_or(self.since_ns, |it| it.asked_ns);
        let status = led.and_then(|(leader, _)| view.answers.get(&leader));
        if let (Some((leader, _)), Some((at_ns, status))) = (led, status)
            && *at_ns > asked_ns
            && status.members.is_settled(status.commit)
        {
            let members = &status.members;
            let Some(admin_request) = next_request(node, is_to_vote, members) else {
                let fact = format!(
                    "voters are {} as of index {}, committed at n{leader} after {} ms",
                    members.voters_words(),
                    members.index,
                    self.took_ms(now_ns)
                );
                return Some(Observation::at(now_ns, fact));
            };
            if self.may_ask(now_ns, 0) {
                self.ask(leader, admin_request, backend);
            }
        }
        let state_text = if is_to_vote { "still not a voter" } else { "still a member" };
        let reason = format!(
            "n{node} is {state_text} after {} s{}",
            DEADLINE_NS / 1_000_000_000,
            self.last_error()
        );
        self.is_late(now_ns, DEADLINE_NS).then(|| Observation::no_effect(reason))
    }

    /// Replaces a node. Its disk is wiped only after its removal is committed, when its votes and
    /// acknowledgements no longer matter.
    fn replace(&mut self, node: u32, context: &mut Context<'_>) -> Option<Observation> {
        let now_ns = context.backend.now_ns();
        let hold = Act::Kill(node);
        let Some((facts, from_ns)) = &mut self.emptied else {
            let seen = self.reach(node, false, context.backend)?;
            if seen.at_ns.is_none() {
                return Some(seen);
            }
            // Keep the node down until it is wiped and old messages have drained.
            context.active.add(context.fault, &hold);
            let is_down = matches!(context.backend.process(node), ProcessState::Down(_));
            let killed = if is_down { Ok(()) } else { context.backend.kill(node, false) };
            self.emptied = Some((seen.effects, None));
            return killed.err().map(|error| self.not_emptied(node, &error, context));
        };
        match *from_ns {
            None => {
                if let ProcessState::Down(how) = context.backend.process(node) {
                    facts.push(format!("n{node}: exited with {how}"));
                    *from_ns = Some(now_ns + QUIET_NS);
                    if let Err(error) = context.backend.wipe(node) {
                        return Some(self.not_emptied(node, &error, context));
                    }
                }
                None
            }
            Some(from_ns) if now_ns < from_ns => None,
            Some(_) => {
                context.active.remove(context.fault, &hold);
                if let Err(error) = context.start(node) {
                    return Some(self.not_emptied(
                        node,
                        &format!("start failed: {error}"),
                        context,
                    ));
                }
                let mut effects = std::mem::take(facts);
                effects.push(format!("n{node}: disk wiped, restarted as a joining node"));
                Some(Observation { at_ns: Some(now_ns), effects })
            }
        }
    }

    fn not_emptied(&mut self, node: u32, error: &str, context: &mut Context<'_>) -> Observation {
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
        if self.is_late(now_ns, UNCOMMITTED_DEADLINE_NS) {
            let last_error = self.last_error();
            return Some(Observation::no_effect(format!(
                "n{leader} did not report an uncommitted membership change{last_error}"
            )));
        }
        // The leader responds only after committing, so do not wait for a response.
        if self.may_ask(now_ns, STATUS_DEADLINE_NS) {
            self.ask(leader, AdminRequest::Remove(node), backend);
        }
        None
    }

    /// A node's status, if it is newer than the start of this operation.
    fn fresh_status<'a>(&self, node: u32, view: &'a ClusterView) -> Option<&'a NodeStatus> {
        let (at_ns, status) = view.answers.get(&node)?;
        (*at_ns > self.since_ns).then_some(status)
    }

    fn ask(&mut self, node: u32, admin_request: AdminRequest, backend: &mut dyn FaultBackend) {
        let answer = Some(backend.send_admin_request(node, admin_request));
        self.sent = Some(SentRequest { node, asked_ns: backend.now_ns(), answer });
    }

    fn listen(&mut self, now_ns: u64) {
        let Some(sent) = &mut self.sent else { return };
        let last_error = sent.answer.as_mut().and_then(|answer| answer.try_recv().ok());
        if last_error.is_some() || now_ns >= sent.asked_ns + ANSWER_DEADLINE_NS {
            sent.answer = None;
        }
        if let Some(Err(reason)) = last_error {
            self.last_error = reason;
        }
    }

    /// Whether the next request may be sent: the previous one was answered or timed out, and was
    /// sent at least `patience_ns` ago.
    fn may_ask(&self, now_ns: u64, patience_ns: u64) -> bool {
        let sent = self.sent.as_ref();
        sent.is_none_or(|it| it.answer.is_none() && now_ns >= it.asked_ns + patience_ns)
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
