//! Chooses a client's next operation, and invokes it.

use whitewater_history::event::EventType;
use whitewater_schedule::rng::SeededRng;
use whitewater_schedule::workload::{Action, Load};

use super::invocation::{Invocation, Origin};
use super::progress::OperationProgress;
use super::{ATTEMPT_TIMEOUT_NS, Client, ClientContext, ClientState, Instruction, RETRY_PAUSE_NS};
use crate::clients::{Operation, Task, Work};

/// One read in this many is leader-only, as from a client that tracks the leader itself.
const LEADER_ONLY_ONCE_IN: u64 = 2;
/// The average number of operations before an acknowledged write is sent again.
const OPERATIONS_BEFORE_DUPLICATE: u64 = 20;
/// So many clients race for one key, of which every second one writes. More would slow the checker down.
const RACE_TEAM: u32 = 6;
const RACE_STREAM: u64 = 2_000_000;

impl Client {
    /// Starts the next piece of the current work.
    pub(super) fn start_next(&mut self, context: &mut ClientContext<'_>) -> Instruction {
        let only_reads = self.routing.only_reads() || context.shared.load == Load::ReadOnly;
        match &mut context.shared.work {
            Work::Nothing => Instruction::Idle,

            Work::Load if context.shared.load == Load::Stopped => {
                Instruction::Wait { until_ns: context.now_ns + RETRY_PAUSE_NS }
            }

            Work::Load if self.burst.is_some() => self.continue_burst(context),

            // A leader reader has no node to read from until one has acknowledged a write.
            Work::Load if self.is_leader_reader => {
                match context.shared.generator.next_leader_read(&mut self.rng) {
                    Some(operation) => self.invoke(context, operation, Origin::Load),
                    None => self.wait_until_due(context),
                }
            }

            // A client that only reads needs no session. If the workload has no reads, it
            // writes like any other client.
            Work::Load if only_reads && context.shared.generator.has_reads() => {
                match context.shared.generator.next_audit(&mut self.rng) {
                    Some(operation) => self.invoke(context, operation, Origin::Load),
                    None => self.start_generated(context, false),
                }
            }

            Work::Load => {
                match self.duplicate.take_if(|_| self.rng.one_in(OPERATIONS_BEFORE_DUPLICATE)) {
                    // The duplicate is not recorded in the history, because it must have no further
                    // effect.
                    Some(request) => {
                        self.state = ClientState::AwaitingDuplicate;
                        let deadline_ns = context.now_ns + ATTEMPT_TIMEOUT_NS;
                        Instruction::Send { node: self.node, request, deadline_ns }
                    }
                    None => self.start_with_session(context, None),
                }
            }

            Work::List(_) if self.is_leader_reader || self.burst.is_some() => Instruction::Idle,
            Work::List(list) => match list.pop_front() {
                Some(task) if task.operation.action.is_read_only() => {
                    self.invoke_final(context, task)
                }
                Some(task) => self.start_with_session(context, Some(task)),
                None => Instruction::Idle,
            },
        }
    }

    /// Starts the next operation of the load.
    pub(super) fn start_generated(
        &mut self,
        context: &mut ClientContext<'_>,
        may_write: bool,
    ) -> Instruction {
        if !may_write && !context.shared.generator.has_reads() {
            return self.wait_until_due(context);
        }
        if std::mem::take(&mut self.race.1) && may_write && self.pending_release.is_none() {
            return self.start_race(context);
        }
        let cold = || {
            may_write.then(|| context.shared.generator.next_cold(context.now_ns, &mut self.rng))?
        };
        let operation = match self.pending_release.take().or_else(cold) {
            Some(operation) => operation,
            None => context.shared.generator.next(may_write, &mut self.rng),
        };
        self.invoke(context, operation, Origin::Load)
    }

    /// Updates the same key as a few other clients do at this instant.
    fn start_race(&mut self, context: &mut ClientContext<'_>) -> Instruction {
        let (number, team) = (self.race.0, u64::from(self.setup.number / RACE_TEAM));
        let shared = &mut SeededRng::new(self.setup.seed ^ number, RACE_STREAM + team);
        if shared.one_in(2) {
            // A node may forward a request, or answer it from what it knows.
            self.node = (number as u32).wrapping_add(self.setup.number / 2) % self.setup.nodes + 1;
        }
        let operation = context.shared.generator.next_in_race(shared, &mut self.rng);
        self.invoke(context, operation, Origin::Load)
    }

    pub(super) fn invoke_final(
        &mut self,
        context: &mut ClientContext<'_>,
        task: Task,
    ) -> Instruction {
        self.invoke(context, task.operation, Origin::Final { earlier_tries: task.tried })
    }

    /// Records an operation's invocation, and sends its first request.
    pub(super) fn invoke(
        &mut self,
        context: &mut ClientContext<'_>,
        operation: Operation,
        origin: Origin,
    ) -> Instruction {
        let invocation = self.prepare(context, operation, origin);
        self.record_and_send(context, invocation)
    }

    /// Chooses the node, the deadline and the command number of an operation.
    pub(super) fn prepare(
        &mut self,
        context: &ClientContext<'_>,
        mut operation: Operation,
        origin: Origin,
    ) -> Invocation {
        context.shared.generator.resolve_read(&mut operation.action);
        let is_write = !operation.action.is_read_only();
        // The number is drawn even if the read must go to one node, so that a seed keeps its run.
        let prefers_leader =
            operation.action == Action::Read && self.rng.one_in(LEADER_ONLY_ONCE_IN);
        let progress = OperationProgress::new(&operation.action, operation.method);
        let node = operation.node.unwrap_or(self.node);
        let write = is_write.then_some((self.setup.number, node));
        let patience_ns =
            context.shared.patience.for_request(context.now_ns, self.setup.deadline_ns, write);
        let mut invocation = Invocation {
            origin,
            change: progress.change(&operation.action).unwrap_or_default(),
            // A CAS loop starts with a read, and each CAS gets its own command.
            command: if is_write && !progress.is_loop() { self.next_command() } else { None },
            progress,
            leader_only: prefers_leader && operation.node.is_none(),
            trusts_errors: self.is_trusting && is_write && origin == Origin::Load,
            deadline_ns: context.now_ns + self.setup.deadline_ns.max(patience_ns),
            patience_ns,
            node,
            invoked_at_ns: 0,
            attempts: 0,
            may_have_taken_effect: false,
            operation,
        };
        // Ordinary clients do not wait long for a probed node, which may be paused. Half of the
        // leader readers' reads do, so that some are pending when the node resumes and others are recent.
        if invocation.is_probe() && (!self.is_leader_reader || self.rng.one_in(2)) {
            invocation.deadline_ns =
                invocation.deadline_ns.min(context.now_ns + ATTEMPT_TIMEOUT_NS.max(patience_ns));
        }
        invocation
    }

    /// The invocation is recorded first, so that the operation cannot take effect before it.
    pub(super) fn record_and_send(
        &mut self,
        context: &mut ClientContext<'_>,
        mut invocation: Invocation,
    ) -> Instruction {
        invocation.invoked_at_ns =
            context.history.event(invocation.event(self.process, EventType::Invoke));
        self.send(context.now_ns, invocation)
    }
}
