//! A client: executes operations with retries and redirects, and records their outcomes.
//!
//! This is a state machine without a clock, socket or task. A driver passes in the time and an
//! [`Input`], and executes the returned [`Step`]. The driver is [`super::driver`] for a real
//! cluster, or the simulator's event queue.
//!
//! Outcomes are recorded conservatively. `ok` and a rejected CAS are definite responses from the
//! server. `fail` requires that every attempt was definitely refused. Anything else is `info`,
//! which retires the process number and the session. If a client is dropped during an operation,
//! there is no completion, which is equivalent to `info`.

use std::mem;

use bytes::Bytes;
use whitewater_checker::MILLISECOND;
use whitewater_checker::event::{Event, EventType, ObservedValue, Process};

use super::{Action, Method, Operation, Outcome, Probing, Routing, SharedWorkload, Task, Work};
use super::{CustomOperation, transactions};
use crate::engine::cluster::node_name;
use crate::engine::plan::Plan;
use crate::engine::record::HistoryWriter;
use crate::engine::rng::SeededRng;
use whitewater_target::{
    Answer, Answered, Change, ClientError, Committed, Next, Request, Transaction,
};

/// How long an unpinned client waits for a node before it tries another. It is shorter than an
/// election, so that clients reach the new leader while the old one still considers itself leader.
const PATIENCE_NS: u64 = 200 * MILLISECOND;
/// An impatient client waits at least this many times its usual latency for a write.
const IMPATIENT_TIMES: u64 = 20;
/// The delay before retrying when there is no leader: a small fraction of an election.
const RETRY_PAUSE_NS: u64 = 20 * MILLISECOND;
/// Do not start another attempt with less time left than this.
const ATTEMPT_LEAST_NS: u64 = 5 * MILLISECOND;
/// The timeout for opening a session, and the delay before trying again after a failure.
const SESSION_DEADLINE_NS: u64 = 400 * MILLISECOND;
/// The attempts at opening a session: the first, one after a redirect, and one after a leader
/// change.
const SESSION_ATTEMPTS: u32 = 3;
/// One read in this many is leader-only, as from a client that tracks the leader itself.
const LEADER_ONLY_ONCE_IN: u64 = 2;
/// The average number of operations before an acknowledged write is sent again.
const REPEATED_AFTER: u64 = 20;
/// A watcher sends requests this many times less often than a client, and never more often than the
/// minimum pause below. Most of its reads reveal nothing.
const WATCHER_TIMES: u64 = 5;
const WATCHER_PAUSE_LEAST_NS: u64 = 50 * MILLISECOND;
/// A client that falls further behind schedule than this does not catch up. The rate is an upper
/// limit, and a burst after each fault would be an extra load.
const LAG_MAX_NS: u64 = 100 * MILLISECOND;
/// Clients that run transactions start them in groups of this size. Two of each group write.
const GROUP_SIZE: u32 = 4;
/// The attempts at each final operation. Each attempt is a separate operation in the history.
const FINAL_ATTEMPTS: u32 = 3;
/// The consecutive attempts at each dequeue that drains a queue. A drain has many dequeues, and
/// unlike a read, each ends at its first unknown outcome.
const DRAIN_ATTEMPTS: u32 = 10;
/// The session id for servers without sessions, which apply a write each time it is sent.
const NO_SESSION: u64 = 0;
/// The base RNG streams for each client's operations and for its idle periods. The client's number
/// is added.
const CLIENT_PURPOSE: u64 = 1_000;
const IDLE_PURPOSE: u64 = 1_000_000;

#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientSetup {
    /// The client's number, starting at 0.
    pub(crate) number: u32,
    pub(crate) clients: u32,
    /// The number of nodes, which are numbered from 1.
    pub(crate) nodes: u32,
    pub(crate) seed: u64,
    pub(crate) deadline_ns: u64,
    /// The interval between the starts of two operations, or 0 for no rate limit.
    pub(crate) pause_ns: u64,
    /// Whether clients start their operations in groups. On a fast server, evenly spaced
    /// transactions would never overlap, and so would not test isolation.
    pub(crate) is_grouped: bool,
    /// Extra client behaviours. Watchers are numbered after the ordinary clients.
    pub(crate) probing: Probing,
    /// Idle periods that let the session expire, if any.
    pub(crate) idle: Option<IdlePeriod>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct IdlePeriod {
    /// The probability of an idle period after an operation, per million.
    pub(crate) in_a_million: u32,
    pub(crate) for_ns: u64,
}

impl ClientSetup {
    pub(crate) fn from_plan(plan: &Plan, number: u32) -> Self {
        let workload = &plan.workload;
        let pause_ns = match workload.rate {
            0 => 0,
            rate => 1_000 * MILLISECOND * u64::from(workload.clients) / u64::from(rate),
        };
        let pause_ns = match number < workload.clients {
            true => pause_ns,
            false => (pause_ns * WATCHER_TIMES).max(WATCHER_PAUSE_LEAST_NS),
        };
        Self {
            number,
            clients: workload.clients,
            nodes: plan.nodes,
            seed: plan.seed,
            deadline_ns: workload.operation_deadline_ms * MILLISECOND,
            pause_ns,
            is_grouped: workload.is_transactional(),
            probing: workload.scrutiny,
            idle: None,
        }
    }
}

/// What a client sends to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Call {
    /// A request for a session or about one key.
    Single(Request),
    Transaction(Transaction),
    /// A test's own operation on a key.
    Custom(String, CustomOperation),
}

impl Call {
    /// Whether it may change data. If so, its outcome is unknown without a response.
    pub(crate) fn is_write(&self) -> bool {
        match self {
            Call::Single(request) => matches!(request, Request::Write { .. }),
            Call::Custom(_, operation) => !operation.is_read_only,
            Call::Transaction(transaction) => !transaction.is_read_only(),
        }
    }
}

/// The successful response to a [`Call`] of the same kind.
#[derive(Debug)]
pub(crate) enum Reply {
    Single(Answer),
    Committed(Committed),
    /// The value of the completion in the history.
    Custom(serde_json::Value),
}

/// The event that ended a wait.
#[derive(Debug)]
pub(crate) enum Input {
    /// A [`Step::Wait`] has elapsed.
    Woken,
    /// The result of a [`Step::Send`].
    Response(Result<Reply, ClientError>),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Send a request to a node, with this deadline.
    Send { node: u32, request: Call, deadline_ns: u64 },
    /// Wait until this time.
    Wait { until_ns: u64 },
    /// There is no work. The client looks for new work when it is woken.
    Idle,
}

/// The event that a client is waiting for.
#[derive(Debug, Default)]
enum State {
    New,
    #[default]
    Resting,
    Opening(Opening),
    /// Waiting to retry an operation.
    Pausing(Attempt),
    /// Waiting to invoke a failed transaction again, with new elements.
    Renewing(Attempt),
    Trying(Attempt),
    /// Waiting for the response to a resent write that was already acknowledged. The response is
    /// ignored.
    Repeating,
}

#[derive(Debug)]
struct Opening {
    node: u32,
    end_ns: u64,
    attempts: u32,
    /// The operation that needs the session, or `None` for the generator's next one.
    task: Option<Task>,
}

#[derive(Debug)]
struct Attempt {
    operation: Operation,
    course: OperationProgress,
    /// The write to send, or `None` for a read or a transaction.
    change: Option<Change>,
    leader_only: bool,
    /// The operation is sent once to one specific node, because only that node's response matters.
    is_aimed: bool,
    /// The operation is a write that is not retried after a definite error.
    believes: bool,
    /// A write's session id and sequence number.
    command: Option<(u64, u64)>,
    end_ns: u64,
    node: u32,
    /// At least one attempt may have taken effect.
    is_unknown: bool,
    attempts: u32,
    /// For a final operation, the number of earlier tries.
    tried: Option<u32>,
}

impl Attempt {
    /// Whether this is a write without a session, which must not be retried if it may have been
    /// applied.
    fn has_one_try(&self) -> bool {
        self.command.is_some_and(|(session, _)| session == NO_SESSION)
    }

    /// Whether this is a transaction that must not be sent again even after a definite failure. If
    /// the server had applied it anyway, a retry would hide that.
    fn needs_new_elements(&self) -> bool {
        self.has_one_try() && matches!(self.operation.action, Action::Transaction(_))
    }

    fn call(&self) -> Call {
        let key = || self.operation.key.clone();
        match (&self.operation.action, self.change.clone(), self.command) {
            (Action::Custom(operation), ..) => Call::Custom(key(), operation.clone()),
            (Action::Transaction(steps), _, command) => Call::Transaction(
                Transaction::new(steps.clone()).in_session(command.unwrap_or_default()),
            ),
            (_, Some(change), Some(command)) => {
                Call::Single(Request::Write { key: key(), change, command })
            }
            _ => Call::Single(Request::Get { key: key(), leader_only: self.leader_only }),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) setup: ClientSetup,
    process: u64,
    process_step: u64,
    habit: Routing,
    node: u32,
    rng: SeededRng,
    /// A watcher reads recently written keys from the node that acknowledges writes. It keeps
    /// reading from that node after another takes over, because a deposed leader may not know it
    /// yet.
    is_watcher: bool,
    /// This client waits for each write's response and does not retry after a definite error. The
    /// failed write must then never take effect.
    is_trusting: bool,
    /// This client behaves as if the server had no sessions.
    is_sessionless: bool,
    /// The RNG for idle periods.
    idle_rng: SeededRng,
    /// When the next operation is due. Initially this is an offset from the start.
    due_ns: u64,
    /// The session id and its last sequence number.
    session: Option<(u64, u64)>,
    session_tried_ns: Option<u64>,
    /// A lock release that must come before any other operation.
    pending_release: Option<Operation>,
    /// An acknowledged write to resend with its original sequence number.
    past: Option<Call>,
    /// The node that acknowledged this client's last write.
    served_by: Option<u32>,
    /// When the latest request was sent.
    sent_ns: u64,
    /// A moving average of the latency of successful writes.
    latency_ns: Option<u64>,
    /// The error of the latest operation that failed.
    last_error: String,
    state: State,
}

struct StepContext<'a> {
    now_ns: u64,
    shared: &'a mut SharedWorkload,
    history: &'a mut dyn HistoryWriter,
}

impl Client {
    pub(crate) fn new(setup: ClientSetup) -> Self {
        let number = u64::from(setup.number);
        let habit = Routing::for_client(setup.number, setup.nodes);
        // The step between process numbers, chosen so that no two clients or watchers ever share
        // one.
        let processes = setup.clients + setup.probing.watchers;
        let node = match habit {
            Routing::Pinned(node) => node,
            Routing::Roaming => setup.number % setup.nodes + 1,
        };
        Self {
            process: number,
            process_step: u64::from(processes),
            habit,
            node,
            rng: SeededRng::new(setup.seed, CLIENT_PURPOSE + number),
            is_watcher: setup.number >= setup.clients,
            is_trusting: habit == Routing::Roaming
                && (1..=setup.probing.trusting).contains(&(setup.number / 2)),
            // These are the roaming clients that follow the trusting ones.
            is_sessionless: habit == Routing::Roaming
                && (1..=setup.probing.sessionless)
                    .contains(&(setup.number / 2).saturating_sub(setup.probing.trusting)),
            idle_rng: SeededRng::new(setup.seed, IDLE_PURPOSE + number),
            // Stagger the clients over one interval, so that they do not send in lockstep.
            due_ns: setup.pause_ns * number / u64::from(processes),
            session: None,
            session_tried_ns: None,
            pending_release: None,
            past: None,
            served_by: None,
            sent_ns: 0,
            latency_ns: None,
            last_error: String::new(),
            state: State::New,
            setup,
        }
    }

    /// Handles an input and returns the next step.
    pub(crate) fn step(
        &mut self,
        now_ns: u64,
        input: Input,
        shared: &mut SharedWorkload,
        history: &mut dyn HistoryWriter,
    ) -> Step {
        let mut turn = StepContext { now_ns, shared, history };
        match (mem::take(&mut self.state), input) {
            (State::New, Input::Woken) => {
                self.due_ns += now_ns;
                Step::Wait { until_ns: self.due_ns }
            }
            (State::Resting, Input::Woken) => self.begin(&mut turn),
            (State::Opening(opening), Input::Response(result)) => {
                self.opened(&mut turn, opening, result)
            }
            (State::Pausing(attempt), Input::Woken) => self.attempt(now_ns, attempt),
            (State::Renewing(mut attempt), Input::Woken) => {
                turn.shared.generator.renew(&mut attempt.operation.action);
                turn.history.event(self.event(&attempt, EventType::Invoke));
                self.attempt(now_ns, attempt)
            }
            (State::Trying(attempt), Input::Response(result)) => {
                self.settle(&mut turn, attempt, result)
            }
            (State::Repeating, Input::Response(_)) => self.rest(&turn),
            (state, input) => unreachable!("unexpected {input:?} in state {state:?}"),
        }
    }

    fn begin(&mut self, turn: &mut StepContext<'_>) -> Step {
        match &mut turn.shared.work {
            Work::Load if self.is_watcher => {
                match turn.shared.generator.next_watcher_read(&mut self.rng) {
                    Some(operation) => self.invoke(turn, operation, None),
                    None => self.rest(turn),
                }
            }
            Work::List(_) if self.is_watcher => Step::Idle,
            Work::Load if self.habit.only_reads() && turn.shared.generator.has_reads() => {
                match turn.shared.generator.next_audit(&mut self.rng) {
                    Some(operation) => self.invoke(turn, operation, None),
                    None => self.draw(turn, false),
                }
            }
            Work::Load => match self.past.take_if(|_| self.rng.one_in(REPEATED_AFTER)) {
                Some(request) => {
                    // The duplicate is not recorded in the history, because it must have no further
                    // effect.
                    self.state = State::Repeating;
                    let deadline_ns = turn.now_ns + PATIENCE_NS;
                    Step::Send { node: self.node, request, deadline_ns }
                }
                None => self.with_session(turn, None),
            },
            Work::Nothing => Step::Idle,
            Work::List(list) => match list.pop_front() {
                Some(task) if task.operation.action.is_read_only() => {
                    self.invoke(turn, task.operation, Some(task.tried))
                }
                Some(task) => self.with_session(turn, Some(task)),
                None => Step::Idle,
            },
        }
    }

    /// Opens a session first, unless there is one or an attempt has just failed.
    fn with_session(&mut self, turn: &mut StepContext<'_>, task: Option<Task>) -> Step {
        if self.is_sessionless {
            self.session = Some((NO_SESSION, 0));
        }
        let now_ns = turn.now_ns;
        let tried = self.session_tried_ns.filter(|tried| now_ns < tried + SESSION_DEADLINE_NS);
        if self.session.is_some() || tried.is_some() && task.is_none() {
            return self.choose(turn, task);
        }
        let end_ns = now_ns + SESSION_DEADLINE_NS;
        self.open(Opening { node: self.node, end_ns, attempts: 0, task })
    }

    fn open(&mut self, opening: Opening) -> Step {
        let (node, deadline_ns) = (opening.node, opening.end_ns);
        self.state = State::Opening(Opening { attempts: opening.attempts + 1, ..opening });
        Step::Send { node, request: Call::Single(Request::OpenSession), deadline_ns }
    }

    fn opened(
        &mut self,
        turn: &mut StepContext<'_>,
        opening: Opening,
        result: Result<Reply, ClientError>,
    ) -> Step {
        let node = match result {
            Ok(Reply::Single(Answer { result: Answered::Opened(id), .. })) => {
                self.session = Some((id, 0));
                return self.choose(turn, opening.task);
            }
            Err(ClientError { next: Next::Leader { node, .. }, .. }) if self.knows(node) => node,
            _ => self.after(opening.node),
        };
        let is_worth_it = turn.now_ns + ATTEMPT_LEAST_NS < opening.end_ns;
        if opening.attempts < SESSION_ATTEMPTS && is_worth_it {
            return self.open(Opening { node, ..opening });
        }
        self.session_tried_ns = Some(turn.now_ns);
        self.choose(turn, opening.task)
    }

    /// Starts the operation, once a session has been opened or could not be.
    fn choose(&mut self, turn: &mut StepContext<'_>, task: Option<Task>) -> Step {
        match (task, self.session) {
            (None, session) => self.draw(turn, session.is_some()),
            (Some(task), Some(_)) => self.invoke(turn, task.operation, Some(task.tried)),
            // Do not send the write, because every retry would be applied again without a session.
            (Some(task), None) => {
                self.last_error = "no session could be opened".into();
                self.put_back(turn, task, SESSION_DEADLINE_NS)
            }
        }
    }

    fn draw(&mut self, turn: &mut StepContext<'_>, may_change: bool) -> Step {
        if !may_change && !turn.shared.generator.has_reads() {
            return self.rest(turn);
        }
        if let Some(pending_release) = self.pending_release.take() {
            return self.invoke(turn, pending_release, None);
        }
        let operation = turn.shared.generator.next(may_change, &mut self.rng);
        self.invoke(turn, operation, None)
    }

    fn invoke(
        &mut self,
        turn: &mut StepContext<'_>,
        mut operation: Operation,
        tried: Option<u32>,
    ) -> Step {
        turn.shared.generator.resolve_read(&mut operation.action);
        let is_read = operation.action.is_read_only();
        let leader_only = operation.action == Action::Read && self.rng.one_in(LEADER_ONLY_ONCE_IN);
        let is_aimed = operation.node.is_some() && tried.is_none();
        let leader_only = leader_only && operation.node.is_none();
        // Ordinary clients do not wait long for a node that may be paused. Half of the watchers'
        // reads do, so that some are pending when the node resumes and others are recent.
        let is_impatient = is_aimed && (!self.is_watcher || self.rng.one_in(2));
        let patience_ns = if is_impatient { PATIENCE_NS } else { u64::MAX };
        let course = OperationProgress::new(&operation.action, operation.method);
        let change = course.change(&operation.action).unwrap_or_default();
        let command = if is_read || course.is_loop() { None } else { self.next_command() };
        let attempt = Attempt {
            course,
            change,
            leader_only,
            is_aimed,
            believes: self.is_trusting && !is_read && tried.is_none(),
            command,
            end_ns: turn.now_ns + self.setup.deadline_ns.min(patience_ns),
            node: operation.node.unwrap_or(self.node),
            operation,
            is_unknown: false,
            attempts: 0,
            tried,
        };
        turn.history.event(self.event(&attempt, EventType::Invoke));
        self.attempt(turn.now_ns, attempt)
    }

    fn next_command(&mut self) -> Option<(u64, u64)> {
        let (session, sequence) = self.session.as_mut()?;
        *sequence += 1;
        Some((*session, *sequence))
    }

    /// Sends the next request of a multi-request operation. The previous request has a definite
    /// outcome.
    fn go_on(
        &mut self,
        turn: &mut StepContext<'_>,
        attempt: Attempt,
        course: OperationProgress,
    ) -> Step {
        let over = |reason: &str| ClientError {
            is_indefinite: false,
            next: Next::GiveUp,
            reason: reason.into(),
        };
        let attempt = Attempt { course, is_unknown: false, change: None, command: None, ..attempt };
        if attempt.end_ns < turn.now_ns + ATTEMPT_LEAST_NS {
            let reason = "the CAS loop timed out because other clients kept changing the key";
            return self.unanswered(turn, attempt, over(reason));
        }
        match attempt.course.change(&attempt.operation.action) {
            Ok(None) => self.attempt(turn.now_ns, attempt),
            Ok(change) => {
                let command = self.next_command();
                self.attempt(turn.now_ns, Attempt { change, command, ..attempt })
            }
            Err(reason) => self.unanswered(turn, attempt, over(reason)),
        }
    }

    fn attempt(&mut self, now_ns: u64, mut attempt: Attempt) -> Step {
        attempt.attempts += 1;
        let node = attempt.node;
        self.sent_ns = now_ns;
        let patience_ns = self.patience_ns(&attempt);
        let deadline_ns = attempt.end_ns.min(now_ns.saturating_add(patience_ns));
        let request = attempt.call();
        self.state = State::Trying(attempt);
        Step::Send { node, request, deadline_ns }
    }

    /// How long to wait for a response, within the operation's timeout.
    fn patience_ns(&self, attempt: &Attempt) -> u64 {
        let node = attempt.node;
        let is_bound = self.habit == Routing::Pinned(node) || attempt.operation.node == Some(node);
        let is_impatient = self.setup.probing.impatient && attempt.tried.is_none();
        match self.latency_ns.filter(|_| is_impatient) {
            // Wait for the full timeout if the request cannot be sent elsewhere.
            _ if is_bound || attempt.believes => u64::MAX,
            _ if !attempt.has_one_try() => PATIENCE_NS,
            Some(latency_ns) => PATIENCE_NS.max(IMPATIENT_TIMES * latency_ns),
            None => u64::MAX,
        }
    }

    /// Handles the result of an attempt: completes the operation or retries it.
    fn settle(
        &mut self,
        turn: &mut StepContext<'_>,
        mut attempt: Attempt,
        result: Result<Reply, ClientError>,
    ) -> Step {
        let client_error = match result {
            Ok(reply) => {
                if attempt.command.is_some() {
                    let took_ns = turn.now_ns - self.sent_ns;
                    self.latency_ns = Some((7 * self.latency_ns.unwrap_or(took_ns) + took_ns) / 8);
                }
                self.stay_at(&attempt, attempt.node);
                return match reply {
                    Reply::Single(answer) => match attempt.course.after(&answer.result) {
                        Some(course) => self.go_on(turn, attempt, course),
                        None => self.answered(turn, attempt, answer),
                    },
                    Reply::Committed(committed) => self.committed(turn, attempt, &committed),
                    Reply::Custom(value) => {
                        turn.history.event(Event { value, ..self.event(&attempt, EventType::Ok) });
                        self.conclude(turn, attempt, &Outcome::Ok(None))
                    }
                };
            }
            Err(ClientError { next: Next::Reread, .. }) if attempt.course.is_loop() => {
                return self.go_on(turn, attempt, OperationProgress::Reading);
            }
            Err(client_error) => client_error,
        };
        attempt.is_unknown |= client_error.is_indefinite;
        let is_believed = attempt.believes && attempt.command.is_some() && !attempt.is_unknown;
        let is_final = matches!(client_error.next, Next::NewSession | Next::GiveUp | Next::Reread)
            || attempt.has_one_try() && client_error.is_indefinite
            || attempt.is_aimed
            || is_believed;
        let next = self.next_node(&attempt, &client_error.next);
        let pause_ns = match client_error.next {
            Next::Leader { .. } if attempt.attempts == 1 => 0,
            _ => RETRY_PAUSE_NS,
        };
        if is_final || attempt.end_ns < turn.now_ns + pause_ns + ATTEMPT_LEAST_NS {
            self.stay_at(&attempt, next);
            if is_believed {
                // Without a leader, the next write would be refused just as quickly.
                self.due_ns = self.due_ns.max(turn.now_ns + RETRY_PAUSE_NS);
            }
            return self.unanswered(turn, attempt, client_error);
        }
        if attempt.needs_new_elements() {
            let error = Some(client_error.reason);
            turn.history.event(Event { error, ..self.event(&attempt, EventType::Fail) });
            turn.shared.tally.count(attempt.operation.action.tally_name(), &Outcome::Fail);
            self.state = State::Renewing(Attempt { node: next, ..attempt });
            return Step::Wait { until_ns: turn.now_ns + pause_ns };
        }
        attempt.node = next;
        if attempt.leader_only && matches!(self.habit, Routing::Pinned(_)) {
            // The pinned node is not the leader, but it can still answer an ordinary read.
            attempt.leader_only = false;
            attempt.node = self.node;
        }
        self.state = State::Pausing(attempt);
        Step::Wait { until_ns: turn.now_ns + pause_ns }
    }

    fn next_node(&self, attempt: &Attempt, next: &Next) -> u32 {
        let node = attempt.node;
        match (next, self.habit) {
            // Final operations test the cluster, not this client's pinned node.
            (Next::NotLeading, _) if attempt.tried.is_some() => self.after(node),
            (Next::Elsewhere, _) if attempt.tried > Some(0) => self.after(node),
            (Next::Leader { node: leader, .. }, _) if self.knows(*leader) => *leader,
            (Next::Elsewhere | Next::NotLeading, Routing::Roaming) => self.after(node),
            (_, Routing::Pinned(home)) => home,
            _ => node,
        }
    }

    fn knows(&self, node: u32) -> bool {
        (1..=self.setup.nodes).contains(&node)
    }

    fn after(&self, node: u32) -> u32 {
        node % self.setup.nodes + 1
    }

    /// A roaming client stays with the node that responded.
    fn stay_at(&mut self, attempt: &Attempt, node: u32) {
        if self.habit == Routing::Roaming && !attempt.is_aimed {
            self.node = node;
        }
    }

    fn answered(&mut self, turn: &mut StepContext<'_>, attempt: Attempt, answer: Answer) -> Step {
        let event = Event {
            node: Some(node_name(answer.node)),
            term: answer.term,
            ..self.event(&attempt, EventType::Ok)
        };
        let shown = turn.shared.generator.spec(&attempt.operation.key).to_history;
        let (outcome, event) = match answer.result {
            Answered::Value(stored) => {
                let value = shown(stored.as_ref());
                (Outcome::Ok(Some(value.clone())), Event { value, ..event })
            }
            Answered::Written | Answered::Opened(_) => (Outcome::Ok(None), event),
            Answered::Mismatch(stored) => {
                let is = shown(stored.as_ref());
                let saw = Some(ObservedValue { is: is.clone() });
                (Outcome::Mismatch(is), Event { kind: EventType::Fail, saw, ..event })
            }
        };
        turn.history.event(event);
        self.conclude(turn, attempt, &outcome)
    }

    fn committed(
        &mut self,
        turn: &mut StepContext<'_>,
        attempt: Attempt,
        committed: &Committed,
    ) -> Step {
        let Action::Transaction(steps) = &attempt.operation.action else {
            unreachable!("only a transaction commits")
        };
        let expected = steps.iter().filter(|step| step.element().is_none()).count();
        if committed.reads.len() != expected {
            let count = committed.reads.len();
            let reason = format!("the response has {count} results for {expected} reads");
            let attempt = Attempt { is_unknown: true, ..attempt };
            return self.unanswered(turn, attempt, ClientError::unreachable(true, reason));
        }
        let node = if committed.node == 0 { attempt.node } else { committed.node };
        turn.history.event(Event {
            value: transactions::to_history(steps, &committed.reads),
            node: Some(node_name(node)),
            term: committed.term,
            ..self.event(&attempt, EventType::Ok)
        });
        self.conclude(turn, attempt, &Outcome::Ok(None))
    }

    fn unanswered(
        &mut self,
        turn: &mut StepContext<'_>,
        attempt: Attempt,
        client_error: ClientError,
    ) -> Step {
        // A read without a response had no effect and observed nothing, so it counts as failed.
        let is_info = attempt.is_unknown && !attempt.operation.action.is_read_only();
        let (kind, outcome) = match is_info {
            true => (EventType::Info, Outcome::Info),
            false => (EventType::Fail, Outcome::Fail),
        };
        self.last_error.clone_from(&client_error.reason);
        let event = Event { error: Some(client_error.reason), ..self.event(&attempt, kind) };
        turn.history.event(event);
        if is_info {
            self.process += self.process_step;
        }
        if is_info || client_error.next == Next::NewSession {
            self.session = None;
        }
        self.conclude(turn, attempt, &outcome)
    }

    fn conclude(
        &mut self,
        turn: &mut StepContext<'_>,
        attempt: Attempt,
        outcome: &Outcome,
    ) -> Step {
        if attempt.tried.is_none() && matches!(outcome, Outcome::Ok(_)) {
            self.keep(&attempt);
        }
        let Attempt { mut operation, tried, node, .. } = attempt;
        turn.shared.tally.count(operation.action.tally_name(), outcome);
        let Some(tried) = tried else {
            turn.shared.generator.learn(&operation, outcome);
            if !operation.action.is_read_only() && matches!(outcome, Outcome::Ok(_)) {
                turn.shared.generator.acknowledged(&operation, node);
                if let Some(node) = self.read_back_at(turn, node) {
                    let (action, way) = (read_back(&operation.action), Method::Native);
                    let read = Operation { action, method: way, node: Some(node), ..operation };
                    self.due_ns += self.setup.pause_ns;
                    return self.invoke(turn, read, None);
                }
            }
            self.pending_release = pending_release(operation, outcome);
            return self.rest(turn);
        };
        match outcome {
            // The queue may have more elements.
            Outcome::Ok(Some(element)) if operation.action.is_dequeue() && !element.is_null() => {
                return self.put_back(turn, Task { operation, tried: 0 }, 0);
            }
            Outcome::Ok(_) => {}
            // A dequeue has no value, so it can be repeated even after an unknown outcome.
            _ if operation.action.is_dequeue() => {
                let pause_ns = RETRY_PAUSE_NS << tried.min(5);
                return self.put_back(turn, Task { operation, tried }, pause_ns);
            }
            // The write cannot be repeated as a new operation, because its value would no longer be
            // unique.
            Outcome::Info => turn.shared.give_up(&operation, &self.last_error),
            Outcome::Fail | Outcome::Mismatch(_) => {
                turn.shared.generator.renew(&mut operation.action);
                return self.put_back(turn, Task { operation, tried }, RETRY_PAUSE_NS);
            }
        }
        self.rest(turn)
    }

    /// Occasionally saves an acknowledged write, to resend it later.
    fn keep(&mut self, attempt: &Attempt) {
        let once_in = u64::from(self.setup.probing.repeats_once_in);
        if attempt.command.is_some_and(|(session, _)| session != NO_SESSION)
            && self.past.is_none()
            && once_in > 0
            && self.rng.one_in(once_in)
        {
            self.past = Some(attempt.call());
        }
    }

    /// Chooses another node from which to read back a write immediately, if any. Prefers the node
    /// that acknowledged the previous write, which may not know that it was deposed.
    fn read_back_at(&mut self, turn: &StepContext<'_>, node: u32) -> Option<u32> {
        let before = self.served_by.replace(node).filter(|before| *before != node);
        let once_in = u64::from(self.setup.probing.reads_back_once_in);
        let has_reads = turn.shared.generator.has_reads();
        if once_in == 0 || self.setup.nodes == 1 || !has_reads || turn.shared.work != Work::Load {
            return None;
        }
        if before.is_none() && !self.rng.one_in(once_in) {
            return None;
        }
        let others: Vec<u32> = (1..=self.setup.nodes).filter(|other| *other != node).collect();
        before.or_else(|| Some(others[self.rng.index(others.len())]))
    }

    /// Requeues a failed final operation for the next free client.
    fn put_back(&mut self, turn: &mut StepContext<'_>, task: Task, pause_ns: u64) -> Step {
        let tried = task.tried + 1;
        let limit =
            if task.operation.action.is_dequeue() { DRAIN_ATTEMPTS } else { FINAL_ATTEMPTS };
        match &mut turn.shared.work {
            Work::List(list) if tried < limit => list.push_back(Task { tried, ..task }),
            _ => turn.shared.give_up(&task.operation, &self.last_error),
        }
        Step::Wait { until_ns: turn.now_ns + pause_ns }
    }

    /// Waits until the next operation is due.
    fn rest(&mut self, turn: &StepContext<'_>) -> Step {
        let now_ns = turn.now_ns;
        let is_load = turn.shared.work == Work::Load;
        self.due_ns += self.setup.pause_ns;
        if self.due_ns + LAG_MAX_NS < now_ns || !is_load {
            self.due_ns = now_ns;
        }
        if self.setup.is_grouped && self.setup.pause_ns > 0 {
            // Go back to the last instant at which this client's group was due.
            let ClientSetup { number, pause_ns, .. } = self.setup;
            let offset_ns = pause_ns * u64::from(number - number % GROUP_SIZE) / self.process_step;
            let late_ns = (self.due_ns + pause_ns - offset_ns) % pause_ns;
            self.due_ns = self.due_ns.saturating_sub(late_ns);
        }
        if let Some(doze) = self.setup.idle
            && is_load
            && self.idle_rng.below(1_000_000) < doze.in_a_million.into()
        {
            self.due_ns = now_ns + doze.for_ns;
        }
        Step::Wait { until_ns: self.due_ns.max(now_ns) }
    }

    /// Builds a history event for the operation, with the fields known so far.
    fn event(&self, attempt: &Attempt, kind: EventType) -> Event {
        let action = &attempt.operation.action;
        // In a CAS loop, only the last command performs the operation.
        let is_own = |_: &(u64, u64)| !attempt.course.is_loop() || kind == EventType::Ok;
        Event {
            key: (!matches!(action, Action::Transaction(_))).then(|| attempt.operation.key.clone()),
            node: Some(node_name(attempt.node)),
            command: attempt.command.filter(|(session, _)| *session != NO_SESSION).filter(is_own),
            ..Event::new(Process::Client(self.process), kind, action.f(), action.value())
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

/// The progress of an operation: either a single request, or a loop of reads and CAS requests.
///
/// A loop is recorded as one operation, so it must take effect at most once. A CAS with an unknown
/// outcome therefore ends the loop, and only a CAS that definitely failed is followed by another.
#[derive(Clone, Debug, PartialEq, Eq)]
enum OperationProgress {
    /// A single request: this write, or a read if `None`.
    Single(Option<Change>),
    /// The read that starts a round of the loop.
    Reading,
    /// The CAS that ends a round, with the value that was read. `None` means that the key was
    /// absent.
    Swapping(Option<Bytes>),
}

impl OperationProgress {
    fn new(action: &Action, way: Method) -> Self {
        match way {
            Method::Native => OperationProgress::Single(match action {
                Action::Read | Action::Transaction(_) | Action::Custom(_) => None,
                Action::Change(change) => Some(change.clone()),
            }),
            Method::FirstWrite => {
                OperationProgress::Single(action.applied_to(None).map(Change::Put))
            }
            Method::ByCas => OperationProgress::Reading,
        }
    }

    /// The next write to send, or `None` for a read.
    ///
    /// # Errors
    /// Fails if the operation cannot be applied to the key's value.
    fn change(&self, action: &Action) -> Result<Option<Change>, &'static str> {
        match self {
            OperationProgress::Single(change) => Ok(change.clone()),
            OperationProgress::Reading => Ok(None),
            OperationProgress::Swapping(held) => match action.applied_to(held.as_ref()) {
                Some(new) => Ok(Some(Change::Cas { expected: held.clone(), new })),
                None => Err("the operation cannot be applied to the key's current value"),
            },
        }
    }

    fn is_loop(&self) -> bool {
        !matches!(self, OperationProgress::Single(_))
    }

    /// The next state after a response, or `None` if the response completes the operation.
    fn after(&self, answered: &Answered) -> Option<Self> {
        match (self, answered) {
            (OperationProgress::Reading, Answered::Value(held)) => {
                Some(OperationProgress::Swapping(held.clone()))
            }
            // The value in the mismatch response replaces another read.
            (OperationProgress::Swapping(_), Answered::Mismatch(held)) => {
                Some(OperationProgress::Swapping(held.clone()))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests;
