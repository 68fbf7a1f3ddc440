//! Sends an operation's requests, and decides after an error whether and where to send one again.
//!
//! The history records an operation once, however often its request is sent. A retry must therefore
//! never let a write take effect twice, or the checker would blame a correct server.
//! The attempts are recorded apart from the history, because a refusal may turn out to be untrue.

use whitewater_schedule::workload::Routing;
use whitewater_target::{ClientError, Next};

use super::invocation::{Invocation, Origin};
use super::progress::{CasLoopError, OperationProgress};
use super::{ATTEMPT_MIN_NS, ATTEMPT_TIMEOUT_NS, RETRY_PAUSE_NS};
use super::{Client, ClientContext, ClientState, Instruction, Reply};
use crate::clients::Outcome;

/// An impatient client waits at least this many times its usual latency for a write.
const IMPATIENT_LATENCY_FACTOR: u64 = 20;

/// Whether an operation is tried again after an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Retry {
    /// The operation ends.
    No,
    /// The same request is sent again, as part of the same operation.
    Resend,
    /// The operation fails, and a transaction with new elements is invoked instead.
    Reinvoke,
}

/// Decides whether a request may be sent again. `invocation` already accounts for `error`.
fn decide_retry(invocation: &Invocation, error: &ClientError) -> Retry {
    match error.next {
        // The request is invalid or the transaction was aborted, so the response is final.
        Next::GiveUp => Retry::No,

        // The session has expired. In a new one, the server could not tell whether it has already
        // applied this write.
        Next::NewSession => Retry::No,

        // A CAS found another value, which is its result. Only a CAS loop continues from there.
        Next::Reread => Retry::No,

        // A probe tests one node at one moment. A later response or another node's says nothing
        // about that.
        _ if invocation.is_probe() => Retry::No,

        // The write may have been applied, and without a session a second copy would be applied too.
        _ if invocation.is_write_without_session() && error.is_indefinite => Retry::No,

        // A trusting client records the server's claim that the write had no effect, so that the
        // checker can test it. A successful retry would hide a false claim.
        _ if invocation.is_trusted_failure() => Retry::No,

        // The transaction was definitely refused. If the server applied it anyway, a resend would
        // hide that, but new elements keep the two apart.
        _ if invocation.is_write_without_session() && invocation.is_transaction() => {
            Retry::Reinvoke
        }

        // The request is a read, a write that its session deduplicates, or a write that was
        // definitely refused in every attempt. None of them can take effect twice.
        Next::Leader { .. } | Next::Later | Next::Elsewhere | Next::NotLeading => Retry::Resend,
    }
}

impl Client {
    /// Sends one attempt.
    pub(super) fn send(&mut self, now_ns: u64, mut invocation: Invocation) -> Instruction {
        invocation.attempts += 1;
        self.sent_ns = now_ns;
        let deadline_ns = match self.attempt_timeout_ns(&invocation) {
            Some(timeout_ns) => invocation
                .deadline_ns
                .min(now_ns.saturating_add(timeout_ns.max(invocation.patience_ns))),
            None => invocation.deadline_ns,
        };
        let step =
            Instruction::Send { node: invocation.node, request: invocation.request(), deadline_ns };
        self.state = ClientState::AwaitingResponse(invocation);
        step
    }

    /// How long to wait for a response, or `None` to wait until the operation's deadline.
    fn attempt_timeout_ns(&self, invocation: &Invocation) -> Option<u64> {
        let node = invocation.node;
        if self.routing == Routing::Pinned(node) || invocation.operation.node == Some(node) {
            // The request is meant for this node, so there is no other to try.
            None
        } else if invocation.trusts_errors {
            // A trusting client needs the server's own response, and a timeout would replace it.
            None
        } else if !invocation.is_write_without_session() {
            // The request can safely be sent to another node.
            Some(ATTEMPT_TIMEOUT_NS)
        } else if self.setup.probing.impatient && invocation.origin == Origin::Load {
            // An impatient client accepts an unknown outcome in order to reach a new leader sooner,
            // once it knows how long a write usually takes.
            let usual_ns = self.latency_ns?;
            Some(ATTEMPT_TIMEOUT_NS.max(IMPATIENT_LATENCY_FACTOR * usual_ns))
        } else {
            // The write cannot be resent, so giving up early would only make its outcome unknown.
            None
        }
    }

    /// Handles the result of an attempt: completes the operation, continues it or retries it.
    pub(super) fn handle_response(
        &mut self,
        context: &mut ClientContext<'_>,
        invocation: Invocation,
        result: Result<Reply, ClientError>,
    ) -> Instruction {
        let timeout_ns = ATTEMPT_TIMEOUT_NS.max(invocation.patience_ns);
        let has_timed_out =
            result.is_err() && context.now_ns + ATTEMPT_MIN_NS >= self.sent_ns + timeout_ns;
        context.shared.patience.note(context.now_ns, result.is_ok(), has_timed_out);
        match result {
            Ok(reply) => self.handle_reply(context, invocation, reply),
            // The loop's CAS was rejected, but the response lacks the value that the next one needs.
            Err(ClientError { next: Next::Reread, .. }) if invocation.progress.is_loop() => {
                self.continue_loop(context, invocation, OperationProgress::Reading)
            }
            Err(error) => self.handle_error(context, invocation, error),
        }
    }

    fn handle_reply(
        &mut self,
        context: &mut ClientContext<'_>,
        invocation: Invocation,
        reply: Reply,
    ) -> Instruction {
        if invocation.command.is_some() {
            self.redirected_by = None;
            let took_ns = context.now_ns - self.sent_ns;
            self.latency_ns = Some((7 * self.latency_ns.unwrap_or(took_ns) + took_ns) / 8);
        }
        self.move_to(&invocation, invocation.node);
        match reply {
            Reply::Single(answer) => match invocation.progress.after(&answer.result) {
                Some(progress) => self.continue_loop(context, invocation, progress),
                None => self.record_answer(context, invocation, answer),
            },
            Reply::Committed(committed) => self.record_commit(context, invocation, &committed),
            Reply::Coordinated(_) => unreachable!("this client has no watches or leases"),
            Reply::Custom(value) => self.record_custom(context, invocation, value),
        }
    }

    fn handle_error(
        &mut self,
        context: &mut ClientContext<'_>,
        mut invocation: Invocation,
        error: ClientError,
    ) -> Instruction {
        // A later refusal says nothing about an earlier attempt, which may still be in a log.
        invocation.may_have_taken_effect |= error.is_indefinite;
        let next_node = self.next_node(&invocation, &error.next);
        let retry_ns = match error.next {
            // Follow a first redirect at once. Further ones suggest that the nodes disagree.
            Next::Leader { .. } if invocation.attempts == 1 => context.now_ns,
            _ => context.now_ns + RETRY_PAUSE_NS,
        };
        let has_time = retry_ns + ATTEMPT_MIN_NS <= invocation.deadline_ns;
        let retry = if has_time { decide_retry(&invocation, &error) } else { Retry::No };
        // The history already says everything about any other attempt.
        if retry == Retry::Resend || invocation.attempts > 1 || self.assumed_redirect.is_some() {
            self.record_attempt(context, &invocation, &error);
        }
        match retry {
            Retry::No => {
                // A node that has known no working leader for a whole operation may be cut off. Writers
                // that stayed there would make a healthy majority look idle.
                let would_stay = next_node == invocation.node && error.next == Next::Later;
                let is_stuck =
                    !has_time && (would_stay || matches!(error.next, Next::Leader { .. }));
                let node = if is_stuck { self.leave(invocation.node) } else { next_node };
                self.move_to(&invocation, node);
                if invocation.is_trusted_failure() {
                    // Without a leader, the next write would be refused just as quickly.
                    self.due_ns = self.due_ns.max(context.now_ns + RETRY_PAUSE_NS);
                }
                return self.record_error(context, invocation, error);
            }
            Retry::Reinvoke => {
                context.shared.generator.learn(&invocation.operation, &Outcome::Fail);
                self.record_replaced_transaction(context, &invocation, error);
                invocation.node = next_node;
                self.state = ClientState::BeforeReinvoke(invocation);
            }
            // The pinned node may not be the leader, but it can still answer an ordinary read.
            Retry::Resend if invocation.leader_only && self.routing != Routing::Roaming => {
                invocation.leader_only = false;
                invocation.node = self.node;
                self.state = ClientState::BeforeResend(invocation);
            }
            Retry::Resend => {
                invocation.node = next_node;
                self.state = ClientState::BeforeResend(invocation);
            }
        }
        Instruction::Wait { until_ns: retry_ns }
    }

    /// The node to try instead of one that cannot serve.
    ///
    /// The search goes on after the node that sent the client here. Otherwise a cut-off leader and the follower
    /// after it would keep every writer, and the majority would look stuck.
    fn leave(&mut self, node: u32) -> u32 {
        let origin = self.redirected_by.take().unwrap_or(node);
        match self.node_after(origin) {
            next if next == node => self.node_after(node),
            next => next,
        }
    }

    /// The node to try after an error.
    fn next_node(&mut self, invocation: &Invocation, next: &Next) -> u32 {
        let node = invocation.node;
        match (next, invocation.origin, self.routing) {
            // Every client follows a redirect, unless it leads out of the cluster.
            (Next::Leader { node: leader, .. }, ..) if self.is_known_node(*leader) => {
                self.redirected_by.get_or_insert(node);
                *leader
            }

            // Final operations test the cluster, not this client's pinned node, so they look for
            // the leader.
            (Next::NotLeading, Origin::Final { .. }, _) => self.node_after(node),

            // They also leave a node that does not respond, but a pinned client waits for its node
            // during the first try.
            (Next::Elsewhere, Origin::Final { earlier_tries: 1.. }, _) => self.node_after(node),

            // Otherwise a pinned client returns to its node, whose responses it is there to observe.
            (.., Routing::Pinned(pinned)) => pinned,

            // A roaming client leaves a node that cannot serve it.
            (Next::Elsewhere | Next::NotLeading, _, Routing::Roaming) => self.leave(node),
            (Next::Later, _, Routing::Roaming) if self.setup.probing.leaves_leaderless => {
                self.leave(node)
            }

            // Nothing suggests that another node would do better.
            (.., Routing::Roaming) => node,
        }
    }

    /// A roaming client sends its next operation to `node`. A probe does not move it, because the
    /// probed node is usually not the leader.
    fn move_to(&mut self, invocation: &Invocation, node: u32) {
        if self.routing == Routing::Roaming && !invocation.is_probe() {
            self.node = node;
        }
    }

    /// Sends the next request of a CAS loop.
    fn continue_loop(
        &mut self,
        context: &mut ClientContext<'_>,
        mut invocation: Invocation,
        progress: OperationProgress,
    ) -> Instruction {
        // The previous request was a read or a rejected CAS. That response also covers its earlier
        // attempts, because a CAS with an unknown outcome is only resent within a session.
        invocation.may_have_taken_effect = false;
        invocation.progress = progress;
        invocation.change = None;
        invocation.command = None;
        if invocation.deadline_ns < context.now_ns + ATTEMPT_MIN_NS {
            return self.record_error(context, invocation, CasLoopError::TimedOut.into());
        }
        match invocation.progress.change(&invocation.operation.action) {
            Ok(None) => self.send(context.now_ns, invocation),
            // Each CAS is a new command. With the old number, the session would repeat its response.
            Ok(Some(cas)) => {
                invocation.change = Some(cas);
                invocation.command = self.next_command();
                self.send(context.now_ns, invocation)
            }
            Err(error) => self.record_error(context, invocation, error.into()),
        }
    }
}
