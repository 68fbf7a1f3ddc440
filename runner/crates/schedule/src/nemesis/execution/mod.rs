//! Executes and undoes acts. Each [`Execution`] issues a command, then polls until it sees the
//! effect or times out.

mod address;
mod context;
mod erasure;
mod healer;
mod impatient;
mod join;
mod member;
mod removal;
mod replacement;
mod requests;
mod stop;
mod transfer;

use std::fmt::Display;

use tokio::sync::oneshot::error::TryRecvError;
use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::internal::timeline::MemberChange;
use whitewater_disk::FailingCall;
use whitewater_processes::ClockChange;
use whitewater_target::{CustomFault, Rejoin};

use super::act::{Act, AdminOperation, DesiredState};
use super::backend::{AdminError, AdminResponse, BackendError, FaultBackend};
use super::membership::Place;
use crate::cluster::{DiskFault, ProcessState};
use address::Readdress;
use context::Operation;
pub(super) use context::{Context, Observation};
use erasure::Erasure;
pub use healer::Healer;
use impatient::{Impatient, Subject, UncommittedRemoval};
use member::Move;
use replacement::Replacement;
use requests::Requests;
use transfer::Transfer;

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
pub(super) enum Execution {
    Process {
        node: u32,
        goal: ProcessGoal,
        since_ns: u64,
    },
    Restart {
        node: u32,
        since_ns: u64,
    },
    Request(Box<dyn Operation>),
    /// The start or stop request of a fault from the target file.
    Custom {
        node: u32,
        may_exit: bool,
        response: AdminResponse<String>,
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

impl Execution {
    /// Marks an act as active and starts executing it.
    pub(super) fn execute(act: &Act, context: &mut Context<'_>) -> Execution {
        context.active.add(context.fault, act);
        let (node, goal) = match act {
            Act::Rule(..) => return Execution::apply_rules(act, context),
            Act::Clock(node, warp) => return Execution::warped(*node, *warp, context),
            Act::Terminate(node) => return Execution::terminate(*node, context),
            Act::Erase(node) => {
                return Execution::Request(Box::new(Erasure::begin(*node, context)));
            }
            Act::Admin(request) => return Execution::request(*request, context),
            Act::Custom(node, fault) => return Execution::custom(*node, fault, true, context),
            Act::Kill(node) | Act::Swap(node) | Act::CutPower(node, _) => {
                (*node, ProcessGoal::Ended)
            }
            Act::Pause(node) => (*node, ProcessGoal::Stopped),
            Act::Disk(node, fault) => (*node, ProcessGoal::FailedBy(*fault)),
        };
        let state = context.backend.process(node);
        let ordered = match (act, state) {
            (Act::Kill(_) | Act::CutPower(..), _) if !context.backend.has_started(node) => {
                return Execution::done(
                    context,
                    vec![format!("n{node}: its first start is delayed")],
                );
            }
            // Most servers read their files only while they boot.
            (Act::Disk(_, fault @ DiskFault::FailsOnce(FailingCall::Read)), _) => {
                context.backend.fail_disk(node, *fault)
            }
            // The node went down for another reason, so this fault would test nothing.
            (_, ProcessState::Down(how)) => {
                return Execution::no_effect(node, format!("already exited with {how}"));
            }
            (Act::CutPower(_, left), _) => context.backend.cut_power(node, *left, context.at_once),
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
        Execution::ordered(node, goal, ordered, context)
    }

    /// Marks an act as inactive and starts undoing it. This is harmless if the act is not active.
    pub(super) fn undo(act: &Act, context: &mut Context<'_>) -> Execution {
        context.active.remove(context.fault, act);
        match act {
            Act::Kill(node) | Act::Erase(node) | Act::Swap(node) | Act::CutPower(node, _) => {
                Execution::release(*node, true, context)
            }
            Act::Pause(node) => Execution::release(*node, false, context),
            Act::Disk(node, _) if context.backend.heal_disk(*node) => {
                let may_exit = matches!(act, Act::Disk(_, fault) if fault.refuses_calls());
                let is_down = matches!(context.backend.process(*node), ProcessState::Down(_));
                Execution::release(*node, may_exit && is_down, context)
            }
            Act::Disk(node, _) | Act::Terminate(node) => {
                // The node may already have exited, which is the correct reaction.
                let _ = context.backend.kill(*node, true);
                context.active.deferred_restarts.insert(*node);
                Execution::Restart { node: *node, since_ns: context.backend.now_ns() }
            }
            Act::Rule(..) => Execution::apply_rules(act, context),
            // A restarted process gets the correct time anyway.
            Act::Clock(node, _)
                if matches!(context.backend.process(*node), ProcessState::Down(_)) =>
            {
                Execution::done(context, Vec::new())
            }
            Act::Clock(_, ClockChange::Leap(_)) => Execution::done(context, Vec::new()),
            Act::Clock(node, _) => Execution::warped(*node, context.active.warp(*node), context),
            Act::Custom(node, fault) => match context.backend.process(*node) {
                ProcessState::Down(_) if fault.may_exit => Execution::release(*node, true, context),
                ProcessState::Down(_) => Execution::done(context, Vec::new()),
                _ => Execution::custom(*node, fault, false, context),
            },
            Act::Admin(AdminOperation::Readdress(node)) => Execution::announce(*node, context),
            Act::Admin(request) => match request.member() {
                Some(node) => Execution::bring_back(node, context),
                None => Execution::done(context, Vec::new()),
            },
        }
    }

    /// Makes sure that a node runs, and that the cluster has its address.
    pub(super) fn announce(node: u32, context: &mut Context<'_>) -> Execution {
        let hold = (context.fault, Act::Kill(node));
        if context.active.acts.contains(&hold) {
            // It was interrupted before the node had exited.
            context.active.remove(hold.0, &hold.1);
            return Execution::Restart { node, since_ns: context.backend.now_ns() };
        }
        match context.active.members.unannounced.contains(&node) {
            true => Execution::Request(Box::new(Readdress::resume(node, context))),
            false => Execution::done(context, Vec::new()),
        }
    }

    /// Starts a node if necessary, and gives it the place that the remaining faults want.
    pub(super) fn bring_back(node: u32, context: &mut Context<'_>) -> Execution {
        // If a replacement was interrupted, release its hold on the node.
        context.active.remove(context.fault, &Act::Kill(node));
        if context.active.desired_place(node) == Place::Removed {
            return Execution::done(
                context,
                vec![format!("n{node}: another fault keeps it removed")],
            );
        }
        if context.backend.rejoin() == Rejoin::WithData
            && context.active.desired_state(node) == DesiredState::Up
            && let Err(error) = context.start(node)
        {
            return Execution::no_effect(node, format!("start failed: {error}"));
        }
        Execution::Request(Box::new(Move::new(node, context.backend)))
    }

    /// Releases one fault's hold on a process. `was_killed` means that this fault killed it, so it
    /// must be restarted.
    fn release(node: u32, was_killed: bool, context: &mut Context<'_>) -> Execution {
        let state = context.backend.process(node);
        let is_down = matches!(state, ProcessState::Down(_));
        // A node that must not be started may still be resumed. The cluster may need it to commit its own removal.
        let desired = if is_down {
            context.desired_state(node)
        } else {
            context.active.state_by_faults(node)
        };
        match desired {
            DesiredState::Up => {}
            wanted => {
                if was_killed && is_down {
                    context.active.deferred_restarts.insert(node);
                }
                let how = if wanted == DesiredState::Down || is_down { "down" } else { "stopped" };
                return Execution::done(
                    context,
                    vec![format!("n{node}: another fault keeps it {how}")],
                );
            }
        }
        let is_deferred = context.active.deferred_restarts.remove(&node);
        match state {
            ProcessState::Stopped => {
                let ordered = context.backend.resume(node);
                Execution::ordered(node, ProcessGoal::Continued, ordered, context)
            }
            // This fault killed the node, or is the last of the faults that kept it down.
            _ if was_killed || (is_deferred && is_down) => match context.start(node) {
                Ok(()) => Execution::ordered(node, ProcessGoal::Answering, Ok(()), context),
                Err(error) => Execution::no_effect(node, format!("restart failed: {error}")),
            },
            // No fault killed the node. Starting it here would report a crash as a healed fault.
            ProcessState::Down(how) => {
                Execution::no_effect(node, format!("already exited with {how}"))
            }
            ProcessState::Runs(_) => Execution::done(context, Vec::new()),
        }
    }

    /// Applies the currently active rules to each of the act's links.
    fn apply_rules(act: &Act, context: &mut Context<'_>) -> Execution {
        for way in act.links() {
            context.backend.set_rule(*way, context.active.rule(*way));
        }
        context.backend.enforce_rules();
        Execution::done(context, Vec::new())
    }

    /// Changes a process's clock and records the time it then reads.
    fn warped(node: u32, warp: ClockChange, context: &mut Context<'_>) -> Execution {
        match context.backend.warp(node, warp) {
            Ok(reading) => {
                let effect = reading.map(|reading| format!("n{node}: {reading}"));
                Execution::done(context, effect.into_iter().collect())
            }
            Err(reason) => Execution::no_effect(node, reason),
        }
    }

    fn terminate(node: u32, context: &mut Context<'_>) -> Execution {
        if let ProcessState::Down(how) = context.backend.process(node) {
            return Execution::no_effect(node, format!("already exited with {how}"));
        }
        let signalled_ns = context.backend.now_ns();
        match context.backend.terminate(node) {
            Ok(limit) => Execution::Request(Box::new(stop::Stop {
                node,
                signalled_ns,
                limit,
                is_killed: false,
            })),
            Err(reason) => Execution::no_effect(node, reason),
        }
    }

    fn request(request: AdminOperation, context: &mut Context<'_>) -> Execution {
        let backend = &*context.backend;
        Execution::Request(match request {
            AdminOperation::Readdress(node) => Box::new(Readdress::begin(node, context)),
            AdminOperation::Transfer(to) => Box::new(Transfer::new(to, false, backend)),
            AdminOperation::FailTransfer(to) => Box::new(Transfer::new(Some(to), true, backend)),
            AdminOperation::Replace(node) if backend.rejoin() == Rejoin::WithData => {
                Box::new(Replacement::new(node, backend))
            }
            AdminOperation::Replace(node) | AdminOperation::Move(node, _) => {
                Box::new(Move::new(node, backend))
            }
            AdminOperation::RemoveUncommitted { leader, node } => {
                Box::new(UncommittedRemoval { leader, node, requests: Requests::new(backend) })
            }
            AdminOperation::RequestTransfer(to) => {
                Box::new(Impatient::new(Subject::Transfer(to), backend))
            }
            AdminOperation::RequestJoin(node, change) => {
                Box::new(Impatient::new(Subject::Change(change, node), backend))
            }
            AdminOperation::RequestMove(node, place) => {
                let change = Place::Voter.next_change(place, backend.admin_features().demotes);
                Box::new(Impatient::new(
                    Subject::Change(change.unwrap_or(MemberChange::Promote), node),
                    backend,
                ))
            }
        })
    }

    fn custom(
        node: u32,
        fault: &CustomFault,
        is_start: bool,
        context: &mut Context<'_>,
    ) -> Execution {
        let response = context.backend.switch_custom_fault(node, fault, is_start);
        Execution::Custom { node, may_exit: fault.may_exit && is_start, response }
    }

    fn ordered(
        node: u32,
        goal: ProcessGoal,
        ordered: Result<(), BackendError>,
        context: &Context<'_>,
    ) -> Execution {
        match ordered {
            Ok(()) => Execution::Process { node, goal, since_ns: context.backend.now_ns() },
            Err(reason) => Execution::no_effect(node, reason),
        }
    }

    fn no_effect(node: u32, reason: impl Display) -> Execution {
        Execution::Done(Observation::no_effect(format!("n{node}: {reason}")))
    }

    fn done(context: &Context<'_>, effects: Vec<String>) -> Execution {
        Execution::Done(Observation { at_ns: Some(context.backend.now_ns()), effects })
    }

    pub(super) fn give_up(&mut self) {
        if self.observation().is_none() {
            *self = Execution::Done(Observation::no_effect(
                "interrupted before any effect was seen".into(),
            ));
        }
    }

    pub(super) fn observation(&self) -> Option<&Observation> {
        match self {
            Execution::Done(seen) => Some(seen),
            _ => None,
        }
    }

    /// Polls and takes the next step. Returns the time of the next poll, or `None` if the action is
    /// done.
    pub(super) fn step(&mut self, context: &mut Context<'_>) -> Option<u64> {
        let now_ns = context.backend.now_ns();
        let (seen, again_ns) = match self {
            Execution::Done(_) => return None,
            Execution::Request(request) => (request.step(context), now_ns + REQUEST_POLL_NS),
            Execution::Process { node, goal, since_ns } => {
                (step_process(*node, goal, since_ns, context), now_ns + PROCESS_POLL_NS)
            }
            Execution::Custom { node, may_exit, response } => {
                let response = match response.try_recv() {
                    Ok(response) => Some(response),
                    Err(TryRecvError::Empty) => None,
                    Err(TryRecvError::Closed) => Some(Err(AdminError::NotSent)),
                };
                let seen = |it| custom_effect(*node, *may_exit, it, context.backend);
                (response.map(seen), now_ns + REQUEST_POLL_NS)
            }
            Execution::Restart { node, since_ns } => {
                let seen = check_process(*node, ProcessGoal::Ended, *since_ns, context.backend);
                if seen.as_ref().is_some_and(|seen| seen.at_ns.is_some()) {
                    *self = Execution::release(*node, true, context);
                    return self.step(context);
                }
                (seen, now_ns + PROCESS_POLL_NS)
            }
        };
        match seen {
            Some(seen) => {
                *self = Execution::Done(seen);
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
    response: Result<String, AdminError>,
    backend: &dyn FaultBackend,
) -> Observation {
    let seen = |effect: String| Observation::at(backend.now_ns(), format!("n{node}: {effect}"));
    match (response, backend.process(node)) {
        // We cannot observe what a custom fault does, so the response is the only evidence.
        (Ok(text), _) if text.is_empty() => {
            Observation { at_ns: Some(backend.now_ns()), effects: Vec::new() }
        }
        (Ok(text), _) => seen(text),
        // The request failed because the fault crashed the node, which is its purpose.
        (Err(_), ProcessState::Down(how)) if may_exit => seen(format!("exited with {how}")),
        // The fault may have been applied, but a pass must not rely on that.
        (Err(reason), _) => Observation::no_effect(format!("n{node}: {reason}")),
    }
}

/// Polls a process after a signal or a start. Returns `None` while still waiting.
fn step_process(
    node: u32,
    goal: &mut ProcessGoal,
    since_ns: &mut u64,
    context: &mut Context<'_>,
) -> Option<Observation> {
    if !matches!(goal, ProcessGoal::Answering | ProcessGoal::AnsweringAfterFailure) {
        return check_process(node, *goal, *since_ns, context.backend);
    }
    // The state is read once, because the node may exit between two reads.
    let state = context.backend.process(node);
    // The node correctly refused to start with corrupt files. Restore them and start it again.
    if matches!((*goal, &state), (ProcessGoal::Answering, ProcessState::Down(_)))
        && context.backend.restore_disk(node)
    {
        // Earlier responses came from the previous process.
        *since_ns = context.backend.now_ns();
        return context.start(node).err().map(|it| Observation::no_effect(it.to_string()));
    }
    let is_wanted = context.active.desired_state(node) == DesiredState::Up;
    let failed = |how| Some(Observation::no_effect(format!("n{node}: {how} after its restart")));
    match (context.backend.failure(node), state) {
        // The supervisor has stopped restarting the node, so the fault cannot heal.
        (Some(how), _) if context.active.given_up.contains(&node) => return failed(how),
        // The supervisor will restart it, so keep waiting.
        (Some(_), _) => *goal = ProcessGoal::AnsweringAfterFailure,
        // Neither a fault nor the supervisor will restart it.
        (None, ProcessState::Down(how)) if is_wanted => {
            return failed(format!("exited with {how}"));
        }
        (None, ProcessState::Down(_)) => {
            let fact = format!("n{node}: restarted, and another fault crashed it again");
            return Some(Observation::at(context.backend.now_ns(), fact));
        }
        (None, _) => {}
    }
    let seen = check_process(node, *goal, *since_ns, context.backend)?;
    // A node with a corrupt file may answer first and exit later. The fault lasts until it has had
    // time to read the file, so that such an exit is still excused.
    let has_read = context.backend.now_ns() >= *since_ns + READING_NS;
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
    // A signal that was sent is no evidence. Only the state of the process counts, and a goal that
    // is not reached in time means that the act had no effect.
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
            // A running process is not enough: it must have answered a poll since its restart.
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
                // A sync failed or was delayed. The server may go on running.
                (
                    Ok(_),
                    DiskFault::Fails(_)
                    | DiskFault::Slow(_)
                    | DiskFault::Hangs
                    | DiskFault::FailsOnce(_)
                    | DiskFault::Full
                    | DiskFault::HaltsThread,
                    _,
                ) => {
                    return seen(format!("the disk fault took effect after {took}"));
                }
                // A torn write or a corruption is complete once the node is down.
                (Ok(_), _, ProcessState::Down(how)) => {
                    return seen(format!("exited with {how} after {took}"));
                }
                // The write was torn, but the node has not exited.
                (Ok(_), ..) => String::new(),
                (Err(reason), ..) => reason.to_string(),
            };
            // Corrupting a large file takes longer.
            (failure, if fault.is_corruption() { SIGNAL_DEADLINE_NS } else { SYNC_DEADLINE_NS })
        }
    };
    (now_ns >= since_ns + within_ns).then(|| Observation::no_effect(format!("n{node}: {failure}")))
}
