//! Decides what follows a completed operation: a read-back, a duplicate, a lock release, or another
//! try of a final operation.

use whitewater_schedule::workload::{Action, transactions};
use whitewater_target::Change;

use super::invocation::{Invocation, Origin};
use super::{Client, ClientContext, Instruction, RETRY_PAUSE_NS};
use crate::clients::shared::FINAL_TRIES;
use crate::clients::{Method, Operation, Outcome, Task, Work};

/// The consecutive tries of each dequeue that drains a queue. A drain has many dequeues, and unlike
/// a read, each ends at its first unknown outcome.
pub(super) const DRAIN_TRIES: u32 = 10;

impl Client {
    /// Counts a recorded outcome, and returns the client's next instruction.
    pub(super) fn follow_up(
        &mut self,
        context: &mut ClientContext<'_>,
        invocation: Invocation,
        outcome: &Outcome,
    ) -> Instruction {
        context.shared.tally.count(invocation.operation.action.tally_name(), outcome);
        match invocation.origin {
            Origin::Load => self.follow_up_load(context, invocation, outcome),
            Origin::Final { earlier_tries } => {
                let task = Task { operation: invocation.operation, tried: earlier_tries };
                self.follow_up_final(context, task, outcome)
            }
        }
    }

    fn follow_up_load(
        &mut self,
        context: &mut ClientContext<'_>,
        invocation: Invocation,
        outcome: &Outcome,
    ) -> Instruction {
        let is_ok = matches!(outcome, Outcome::Ok(_));
        if is_ok {
            self.maybe_save_duplicate(&invocation);
        }
        let Invocation { operation, node, .. } = invocation;
        context.shared.generator.learn(&operation, outcome);
        if is_ok && !operation.action.is_read_only() {
            context.shared.generator.acknowledged(&operation, node);
            if let Some(other) = self.choose_read_back_node(context, node) {
                let action = read_back(&operation.action);
                let read =
                    Operation { action, method: Method::Native, node: Some(other), ..operation };
                // The read-back counts towards the rate.
                self.due_ns += self.setup.pause_ns;
                return self.invoke(context, read, Origin::Load);
            }
        }
        self.pending_release = pending_release(operation, outcome);
        // A burst client has no rate, so it would spin on a node that refuses at once.
        if self.burst.is_some() && *outcome == Outcome::Fail {
            return Instruction::Wait { until_ns: context.now_ns + RETRY_PAUSE_NS };
        }
        self.wait_until_due(context)
    }

    fn follow_up_final(
        &mut self,
        context: &mut ClientContext<'_>,
        mut task: Task,
        outcome: &Outcome,
    ) -> Instruction {
        context.shared.generator.learn_final(&task.operation, outcome);
        let is_dequeue = task.operation.action.is_dequeue();
        match outcome {
            // The queue may have more elements.
            Outcome::Ok(Some(element)) if is_dequeue && !element.is_null() => {
                self.requeue(context, Task { tried: 0, ..task }, 0)
            }

            Outcome::Ok(_) => self.wait_until_due(context),

            // A dequeue has no value, so it can be repeated even after an unknown outcome.
            _ if is_dequeue => {
                let pause_ns = RETRY_PAUSE_NS << task.tried.min(5);
                self.requeue(context, task, pause_ns)
            }

            // This write cannot be repeated as a new operation, because its value would no longer be
            // unique. A later round writes another value.
            Outcome::Info => {
                context.shared.give_up(&task.operation, &self.last_error);
                self.wait_until_due(context)
            }

            // The operation had no effect, so it can be repeated.
            Outcome::Fail | Outcome::Mismatch(_) => {
                context.shared.generator.renew_elements(&mut task.operation.action);
                self.requeue(context, task, RETRY_PAUSE_NS)
            }
        }
    }

    /// Requeues a final operation for the next free client, unless it has used up its tries.
    pub(super) fn requeue(
        &mut self,
        context: &mut ClientContext<'_>,
        task: Task,
        pause_ns: u64,
    ) -> Instruction {
        let tried = task.tried + 1;
        let limit = if task.operation.action.is_dequeue() { DRAIN_TRIES } else { FINAL_TRIES };
        match &mut context.shared.work {
            Work::List(list) if tried < limit => list.push_back(Task { tried, ..task }),
            _ => context.shared.give_up(&task.operation, &self.last_error),
        }
        Instruction::Wait { until_ns: context.now_ns + pause_ns }
    }

    /// Occasionally saves an acknowledged write, to resend it later. Only a session makes that
    /// harmless.
    fn maybe_save_duplicate(&mut self, invocation: &Invocation) {
        let once_in = u64::from(self.setup.probing.repeats_once_in);
        if invocation.is_write_in_session()
            && self.duplicate.is_none()
            && once_in > 0
            && self.rng.one_in(once_in)
        {
            self.duplicate = Some(invocation.request());
        }
    }

    /// Chooses another node from which to read back a write that `node` has just acknowledged, if
    /// any.
    fn choose_read_back_node(&mut self, context: &ClientContext<'_>, node: u32) -> Option<u32> {
        let previous = self.acknowledged_by.replace(node);
        let once_in = u64::from(self.setup.probing.reads_back_once_in);
        let has_reads = context.shared.generator.has_reads();
        let is_load = context.shared.work == Work::Load;
        if once_in == 0 || self.setup.nodes == 1 || !has_reads || !is_load || self.is_flood_client()
        {
            return None;
        }
        match previous {
            // The node that acknowledged the previous write may not know that it was deposed.
            Some(previous) if previous != node => Some(previous),
            // Any other node may lag behind.
            _ if self.setup.number < self.setup.probing.eager_readers
                || self.rng.one_in(once_in) =>
            {
                let others: Vec<u32> = (1..=self.setup.nodes).filter(|it| *it != node).collect();
                Some(others[self.rng.index(others.len())])
            }
            _ => None,
        }
    }
}

/// The read that shows whether this write is visible.
fn read_back(write: &Action) -> Action {
    let Action::Transaction(steps) = write else { return Action::Read };
    let appends = steps.iter().filter(|step| step.element().is_some());
    Action::Transaction(transactions::reads_of(appends.map(|step| step.key())))
}

/// The lock release that must follow this operation, if the client now holds the lock.
fn pending_release(operation: Operation, outcome: &Outcome) -> Option<Operation> {
    let Action::Change(change) = &operation.action else { return None };
    let holder = match (change, outcome) {
        (Change::Acquire(holder), Outcome::Ok(_)) => holder,
        (Change::Release(holder), Outcome::Fail | Outcome::Mismatch(_)) => holder,
        _ => return None,
    };
    Some(Operation { action: Action::Change(Change::Release(holder.clone())), ..operation })
}
