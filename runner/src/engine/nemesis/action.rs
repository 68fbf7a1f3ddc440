//! Executes and undoes acts. Each action issues a command, then polls until it sees the effect or
//! times out.

use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;
use whitewater_checker::MILLISECOND;
use whitewater_processes::ClockChange;
use whitewater_target::{CustomFault, Rejoin};

use super::act::{Act, ActiveActs, AdminOperation, DesiredState, DiskFault, ProcessState};
use super::admin::PendingRequest;
use super::backend::FaultBackend;
use super::context::{Context, Observation};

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
/// An act that is being executed or undone.
#[derive(Debug)]
pub(super) enum Action {
    Process {
        node: u32,
        goal: ProcessGoal,
        since_ns: u64,
    },
    Restart {
        node: u32,
        since_ns: u64,
    },
    Request(Box<PendingRequest>),
    /// The start or stop request of a fault from the target file.
    Custom {
        node: u32,
        may_exit: bool,
        response: oneshot::Receiver<Result<String, String>>,
    },
    Done(Observation),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProcessGoal {
    Ended,
    Stopped,
    Continued,
    Answering,
    /// The restarted process failed, and the supervisor is restarting it again.
    AnsweringAfterFailure,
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
            Act::Custom(node, fault) => return Action::custom(*node, fault, true, context),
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
            Act::Custom(node, fault) => match context.backend.process(*node) {
                ProcessState::Down(_) if fault.may_exit => Action::release(*node, true, context),
                ProcessState::Down(_) => Action::done(context, Vec::new()),
                _ => Action::custom(*node, fault, false, context),
            },
            Act::Admin(request) => match request.member() {
                Some(node) => Action::bring_back(node, context),
                None => Action::done(context, Vec::new()),
            },
        }
    }

    /// Starts a node if necessary, and makes it a voter again.
    pub(super) fn bring_back(node: u32, context: &mut Context<'_>) -> Action {
        if context.backend.rejoin() != Rejoin::WithData {
            // The request decides when the node may start.
            context.active.hold_down(context.fault, node);
            return Action::request(AdminOperation::Add(node), context);
        }
        // If a replacement was interrupted, release its hold on the node.
        context.active.remove(context.fault, &Act::Kill(node));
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

    fn custom(node: u32, fault: &CustomFault, is_start: bool, context: &mut Context<'_>) -> Action {
        let response = context.backend.switch_custom_fault(node, fault, is_start);
        Action::Custom { node, may_exit: fault.may_exit && is_start, response }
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
            _ => None,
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
                (step_process(*node, goal, *since_ns, context), now_ns + PROCESS_POLL_NS)
            }
            Action::Custom { node, may_exit, response } => {
                let response = match response.try_recv() {
                    Ok(response) => Some(response),
                    Err(TryRecvError::Empty) => None,
                    Err(TryRecvError::Closed) => Some(Err("the request was not sent".into())),
                };
                let seen = |it| custom_effect(*node, *may_exit, it, context.backend);
                (response.map(seen), now_ns + REQUEST_POLL_NS)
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

/// The effect of a custom fault's request. A failpoint may crash the node before it can respond.
fn custom_effect(
    node: u32,
    may_exit: bool,
    response: Result<String, String>,
    backend: &dyn FaultBackend,
) -> Observation {
    let seen = |effect: String| Observation::at(backend.now_ns(), format!("n{node}: {effect}"));
    match (response, backend.process(node)) {
        (Ok(text), _) if text.is_empty() => {
            Observation { at_ns: Some(backend.now_ns()), effects: Vec::new() }
        }
        (Ok(text), _) => seen(text),
        (Err(_), ProcessState::Down(how)) if may_exit => seen(format!("exited with {how}")),
        (Err(reason), _) => Observation::no_effect(format!("n{node}: {reason}")),
    }
}

/// Polls a process after a signal or a start. Returns `None` while still waiting.
fn step_process(
    node: u32,
    goal: &mut ProcessGoal,
    since_ns: u64,
    context: &mut Context<'_>,
) -> Option<Observation> {
    if !matches!(goal, ProcessGoal::Answering | ProcessGoal::AnsweringAfterFailure) {
        return check_process(node, *goal, since_ns, context.backend);
    }
    let is_wanted = context.active.desired_state(node) == DesiredState::Up;
    let failed = |how| Some(Observation::no_effect(format!("n{node}: {how} after its restart")));
    match (context.backend.failure(node), context.backend.process(node)) {
        (Some(how), _) if context.active.given_up.contains(&node) => return failed(how),
        (Some(_), _) => *goal = ProcessGoal::AnsweringAfterFailure,
        // Neither a fault nor the supervisor will restart it.
        (None, ProcessState::Down(how)) if is_wanted => {
            return failed(format!("exited with {how}"));
        }
        (None, _) => {}
    }
    let seen = check_process(node, *goal, since_ns, context.backend)?;
    let has_read = context.backend.now_ns() >= since_ns + READING_NS;
    (seen.at_ns.is_none() || context.backend.accepts_disk(node, has_read)).then_some(seen)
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
        (ProcessGoal::Answering | ProcessGoal::AnsweringAfterFailure, state) => {
            let is_up = !matches!(state, ProcessState::Down(_)) && backend.failure(node).is_none();
            if is_up && backend.view().answers.get(&node).is_some_and(|it| it.0 > since_ns) {
                let build = backend.build(node).map_or("".into(), |build| format!(" as {build}"));
                let again = match goal {
                    ProcessGoal::Answering => "",
                    _ => "failed, was restarted again, ",
                };
                return seen(format!("restarted{build}, {again}answered after {took}"));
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
        // Removed nodes that must rejoin empty stay down until the last stage.
        let removed = in_force.removed.clone();
        in_force.acts.retain(|(_, act)| {
            !removed.iter().any(|node| *act == Act::Kill(*node) || act.member() == Some(*node))
        });
        let acts = in_force.acts.clone();
        removed.into_iter().for_each(|node| in_force.hold_down(0, node));
        for (fault, act) in acts {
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
