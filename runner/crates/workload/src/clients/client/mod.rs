//! A client: executes operations with retries and redirects, and records their outcomes.
//!
//! This is a state machine without a clock, socket or task. A driver passes in the time and an
//! [`Input`], and executes the returned [`Instruction`]. The driver is [`super::driver`] for a real
//! cluster, or the simulator's event queue.
//!
//! An operation passes through these modules:
//!
//! 1. [`start`] chooses it and records its invocation. For a write, [`session`] runs first.
//! 2. [`retry`] sends its request, and decides after an error whether and where to send it again.
//! 3. [`outcome`] records it as `ok`, `fail` or `info`.
//! 4. [`follow_up`] decides what it requires next, such as a read-back or another try.
//! 5. [`pacing`] waits until the next operation is due.
//!
//! Outcomes are recorded conservatively. `ok` and a rejected CAS are definite responses from the
//! server. `fail` requires that every attempt was definitely refused. Anything else is `info`,
//! which retires the process number and the session. If a client is dropped during an operation,
//! there is no completion, which is equivalent to `info`.

mod burst;
mod follow_up;
mod interface;
mod invocation;
mod outcome;
mod pacing;
mod progress;
mod retry;
mod session;
mod setup;
mod start;

use std::mem;

use whitewater_checker::internal::MILLISECOND;
use whitewater_schedule::rng::SeededRng;
use whitewater_schedule::workload::Routing;

use super::{Operation, SharedWorkload};
use crate::history::HistoryWriter;
use burst::BurstProgress;
pub use interface::{Call, Input, Instruction, Reply};
use invocation::Invocation;
use session::SessionRequest;
pub(crate) use setup::ClientSetup;
pub use setup::IdlePeriod;

/// How long an unpinned client waits for a node before it tries another. It is shorter than an
/// election, so that clients reach the new leader while the old one still considers itself leader.
const ATTEMPT_TIMEOUT_NS: u64 = 200 * MILLISECOND;
/// Do not start another attempt with less time left than this.
const ATTEMPT_MIN_NS: u64 = 5 * MILLISECOND;
/// The delay before retrying when there is no leader: a small fraction of an election.
const RETRY_PAUSE_NS: u64 = 20 * MILLISECOND;
/// The session id for servers without sessions, which apply a write each time it is sent.
const NO_SESSION: u64 = 0;
/// The base RNG streams for each client's operations and for its idle periods. The client's number
/// is added.
const OPERATION_STREAM: u64 = 1_000;
const IDLE_STREAM: u64 = 1_000_000;

/// The event that a client is waiting for.
#[derive(Debug, Default)]
enum ClientState {
    /// Waiting to be woken for the first time.
    New,
    /// Waiting until the next operation is due.
    #[default]
    BetweenOperations,
    /// Waiting for the response to a request for a session.
    OpeningSession(SessionRequest),
    /// Waiting for the response to an attempt.
    AwaitingResponse(Invocation),
    /// Waiting to send the same request again.
    BeforeResend(Invocation),
    /// Waiting to invoke a failed transaction again, with new elements.
    BeforeReinvoke(Invocation),
    /// Waiting for the response to a resent write that was already acknowledged. The response is
    /// ignored.
    AwaitingDuplicate,
}

#[derive(Debug)]
pub struct Client {
    pub setup: ClientSetup,
    /// The process number in the history. It changes after each `info`.
    process: u64,
    /// The step between process numbers, chosen so that no two clients or leader readers ever share one.
    process_step: u64,
    routing: Routing,
    /// The node to which the next operation goes first.
    node: u32,
    rng: SeededRng,
    /// A leader reader reads recently written keys from the node that acknowledges writes. It keeps
    /// reading from that node after another takes over, because a deposed leader may not know it
    /// yet.
    is_leader_reader: bool,
    /// Set for a client that only writes in bursts.
    burst: Option<BurstProgress>,
    /// This client waits for each write's response and does not retry after a definite error. The
    /// failed write must then never take effect.
    is_trusting: bool,
    /// This client behaves as if the server had no sessions.
    is_sessionless: bool,
    /// The RNG for idle periods.
    idle_rng: SeededRng,
    /// When the next operation is due. Initially this is an offset from the start.
    due_ns: u64,
    /// The number of the latest race, and whether the next operation belongs to it.
    race: (u64, bool),
    /// The session id and its last sequence number.
    session: Option<(u64, u64)>,
    /// When the client last gave up opening a session.
    session_failed_ns: Option<u64>,
    /// A lock release that must come before any other operation.
    pending_release: Option<Operation>,
    /// An acknowledged write to resend with its original sequence number.
    duplicate: Option<Call>,
    /// The node that acknowledged this client's last write.
    acknowledged_by: Option<u32>,
    /// When the latest request was sent.
    sent_ns: u64,
    /// A moving average of the latency of successful writes.
    latency_ns: Option<u64>,
    /// The first node that has redirected this client since it last left a node or completed a write.
    redirected_by: Option<u32>,
    /// The error of the latest operation that failed.
    last_error: String,
    /// The status of the last response, if it is a redirect that is assumed to have had no effect.
    pub(super) assumed_redirect: Option<u16>,
    state: ClientState,
}

/// What the driver lends to a client for one step.
struct ClientContext<'a> {
    now_ns: u64,
    shared: &'a mut SharedWorkload,
    history: &'a mut dyn HistoryWriter,
}

impl Client {
    pub fn new(setup: ClientSetup) -> Self {
        let number = u64::from(setup.number);
        let routing = Routing::for_client(setup.number, setup.nodes);
        let processes = u64::from(setup.clients + setup.probing.extra_clients());
        let paced = u64::from(setup.clients + setup.probing.leader_readers);
        let node = match routing {
            Routing::Pinned(node) => node,
            Routing::Roaming => setup.number % setup.nodes + 1,
        };
        // The first roaming client is ordinary. The trusting ones follow it, and then those without
        // a session.
        let is_roaming = routing == Routing::Roaming;
        let rank = setup.number / 2;
        let rank_after_trusting = rank.saturating_sub(setup.probing.trusting);
        Self {
            process: number,
            process_step: processes,
            routing,
            node,
            rng: SeededRng::new(setup.seed, OPERATION_STREAM + number),
            is_leader_reader: setup.number >= setup.clients && number < paced,
            burst: (number >= paced).then(BurstProgress::default),
            is_trusting: is_roaming && (1..=setup.probing.trusting).contains(&rank),
            is_sessionless: is_roaming
                && (1..=setup.probing.sessionless).contains(&rank_after_trusting),
            idle_rng: SeededRng::new(setup.seed, IDLE_STREAM + number),
            // Stagger the clients over one interval, so that they do not send in lockstep.
            due_ns: setup.pause_ns * number / paced,
            race: (0, false),
            session: None,
            session_failed_ns: None,
            pending_release: None,
            duplicate: None,
            acknowledged_by: None,
            sent_ns: 0,
            latency_ns: None,
            redirected_by: None,
            last_error: String::new(),
            assumed_redirect: None,
            state: ClientState::New,
            setup,
        }
    }

    /// Handles an input and returns the next instruction.
    pub fn step(
        &mut self,
        now_ns: u64,
        input: Input,
        shared: &mut SharedWorkload,
        history: &mut dyn HistoryWriter,
    ) -> Instruction {
        let context = &mut ClientContext { now_ns, shared, history };
        match (mem::take(&mut self.state), input) {
            (ClientState::New, Input::Woken) => {
                self.due_ns += now_ns;
                Instruction::Wait { until_ns: self.due_ns }
            }
            (ClientState::BetweenOperations, Input::Woken) => self.start_next(context),
            (ClientState::OpeningSession(request), Input::Response(result)) => {
                self.handle_session_response(context, request, result)
            }
            (ClientState::AwaitingResponse(invocation), Input::Response(result)) => {
                self.handle_response(context, invocation, result)
            }
            (ClientState::BeforeResend(invocation), Input::Woken) => self.send(now_ns, invocation),
            (ClientState::BeforeReinvoke(mut invocation), Input::Woken) => {
                context.shared.generator.renew_elements(&mut invocation.operation.action);
                self.record_and_send(context, invocation)
            }
            (ClientState::AwaitingDuplicate, Input::Response(_)) => self.wait_until_due(context),
            (state, input) => unreachable!("unexpected {input:?} in state {state:?}"),
        }
    }

    /// Whether the cluster has this node. A redirect may name any number.
    fn is_known_node(&self, node: u32) -> bool {
        (1..=self.setup.nodes).contains(&node)
    }

    /// The node after this one, wrapping around.
    fn node_after(&self, node: u32) -> u32 {
        node % self.setup.nodes + 1
    }
}

#[cfg(test)]
mod tests;
