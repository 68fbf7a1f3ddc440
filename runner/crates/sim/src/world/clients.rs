//! Executes the clients' steps on the simulated cluster. Requests and replies travel over virtual
//! links, and timers run in virtual time.

use std::mem;
use std::time::Duration;

use whitewater_checker::internal::MILLISECOND;
use whitewater_schedule::cluster::Endpoint;
use whitewater_schedule::plan::Plan;
use whitewater_schedule::workload::Routing;
use whitewater_server::answer::{self, Failure, FailureKind, Outcome};
use whitewater_server::command::{Command, Operation};
use whitewater_server::kv::Effect;
use whitewater_server::machine::Reply;
use whitewater_server::transaction::{self, Verdict};
use whitewater_workload::clients::{self as workload, Actor, IdlePeriod, Input, Instruction};

use super::{Arrival, OPERATOR, SimEvent, World, coordination};
use crate::conditions::Conditions;
use crate::host::{Call, Process, host_of};
use whitewater_target::{
    ANSWER_GRACE, Answer, Answered, Change, ClientError, Committed, ListValue, Next, Request,
    TransactionStep,
};

/// The time until a client notices a broken connection.
const BREAK_NS: u64 = 200_000;

#[derive(Debug)]
pub(super) struct Worker {
    client: Box<dyn Actor>,
    /// Numbers the client's waits, so that an event for an earlier wait can be ignored.
    turn: u64,
    /// The node whose reply the client is waiting for.
    pending_node: Option<u32>,
    /// Converts a node's reply to that request.
    convert: fn(u32, answer::Answer) -> Result<workload::Reply, ClientError>,
    /// The client has no work left.
    is_idle: bool,
    /// The client was stopped in the middle of an operation.
    is_gone: bool,
}

/// Creates the idle clients of a plan.
pub(super) fn workers(plan: &Plan, conditions: &Conditions) -> Vec<Worker> {
    let in_a_million = conditions.doze_in_a_million;
    let for_ns = conditions.session_expiry_ms * MILLISECOND * 5 / 4;
    let idle = (in_a_million > 0).then_some(IdlePeriod { in_a_million, for_ns });
    let worker = |client| Worker {
        client,
        turn: 0,
        pending_node: None,
        convert: convert_reply,
        is_idle: true,
        is_gone: false,
    };
    workload::actors(plan.for_clients(), idle).map(worker).collect()
}

impl World<'_> {
    /// Wakes the idle clients. If `each_ns` is set, it becomes their deadline per operation.
    pub(super) fn work(&mut self, each_ns: Option<u64>) {
        for client in 0..self.clients.len() {
            let worker = &mut self.clients[client];
            if mem::take(&mut worker.is_idle) {
                each_ns.into_iter().for_each(|each_ns| worker.client.set_timeout(each_ns));
                self.later(client, self.now_ns, Input::Woken);
            }
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.clients.iter().all(|worker| worker.is_idle || worker.is_gone)
    }

    pub(super) fn stop_clients(&mut self) {
        for worker in self.clients.iter_mut().filter(|worker| !worker.is_idle && !worker.is_gone) {
            worker.is_gone = true;
            worker.turn += 1;
        }
    }

    /// Schedules an input that ends the client's current wait.
    fn later(&mut self, client: usize, at_ns: u64, input: Input) {
        let turn = self.clients[client].turn;
        self.queue.push(at_ns, SimEvent::Client { client, turn, input });
    }

    pub(super) fn client(&mut self, client: usize, turn: u64, input: Input) {
        let worker = &mut self.clients[client];
        if worker.turn != turn {
            return;
        }
        worker.turn += 1;
        worker.pending_node = None;
        let now_ns = self.now_ns;
        let index = self.recording.history.len();
        let mut history = self.recording.at(now_ns);
        let step = worker.client.step(now_ns, input, &mut self.shared, &mut history);
        self.on_client_step(index);
        let worker = &mut self.clients[client];
        match step {
            Instruction::Idle => worker.is_idle = true,
            Instruction::Wait { until_ns } => self.later(client, until_ns, Input::Woken),
            Instruction::Send { node, request, deadline_ns } => {
                self.send_request(client, node, request, deadline_ns);
            }
        }
    }

    fn send_request(
        &mut self,
        client: usize,
        node: u32,
        request: workload::Call,
        deadline_ns: u64,
    ) {
        self.clients[client].convert = match &request {
            workload::Call::Transaction(_) => convert_verdict,
            workload::Call::Coordinate(it) if coordination::is_plain_write(it) => {
                |_, it| convert_coordination(it, true)
            }
            workload::Call::Coordinate(_) => |_, it| convert_coordination(it, false),
            _ => convert_reply,
        };
        self.clients[client].pending_node = Some(node);
        let timeout = Duration::from_nanos(deadline_ns.saturating_sub(self.now_ns));
        let silence = Input::Response(Err(ClientError::silence(request.is_write(), timeout)));
        self.later(client, deadline_ns + grace_ns(), silence);
        let number = self.clients[client].turn;
        let call = Call { client, number, deadline_ns };
        if let Some(at_ns) =
            self.network.client(self.now_ns, self.party(client, node), Endpoint::Node(node))
        {
            let host = host_of(node);
            let arrival = Arrival::Request { call, request };
            self.queue.push(at_ns, SimEvent::At { host, boot: None, arrival });
        }
    }

    /// Refuses a connection to a node that is down. The client knows that its request was not sent.
    pub(super) fn refuse(&mut self, node: u32, call: Call) {
        let refused = ClientError::unreachable(false, "connection refused");
        self.reply(node, call, Err(refused));
    }

    /// Delivers a node's reply to a client or to the nemesis.
    pub(super) fn answer_client(&mut self, node: u32, call: Call, answer: answer::Answer) {
        if call.client == OPERATOR {
            return self.nemesis.answered(call.number, &answer);
        }
        // The reply to an earlier request is discarded, so its kind does not matter.
        let result = (self.clients[call.client].convert)(node, answer);
        self.reply(node, call, result);
    }

    fn reply(&mut self, node: u32, call: Call, result: Result<workload::Reply, ClientError>) {
        let Call { client, number: turn, .. } = call;
        if let Some(at_ns) =
            self.network.client(self.now_ns, Endpoint::Node(node), self.party(client, node))
        {
            let input = Input::Response(result);
            self.queue.push(at_ns, SimEvent::Client { client, turn, input });
        }
    }

    /// The network endpoint from which a client contacts a node.
    fn party(&self, client: usize, node: u32) -> Endpoint {
        let number = u32::try_from(client).expect("there are few clients");
        let clients = self.build.plan.workload.clients;
        Endpoint::Client(if number < clients {
            number
        } else {
            Routing::leader_reader_host(node, clients)
        })
    }

    pub(super) fn break_connections(&mut self, node: u32) {
        for client in 0..self.clients.len() {
            if self.clients[client].pending_node == Some(node) {
                let broken = ClientError::unreachable(true, "connection reset");
                self.later(client, self.now_ns + BREAK_NS, Input::Response(Err(broken)));
            }
        }
    }
}

fn grace_ns() -> u64 {
    u64::try_from(ANSWER_GRACE.as_nanos()).expect("the grace period is short")
}

pub(super) fn submit(
    process: &mut Process,
    call: Call,
    request: workload::Call,
    time_ms: u64,
    expiry_ms: u64,
) {
    let request = match request {
        workload::Call::Single(request) => request,
        workload::Call::Coordinate(request) => {
            return coordination::submit(process, call, request, time_ms);
        }
        workload::Call::Custom(..) => unreachable!("the simulator runs no test's own operations"),
        workload::Call::Transaction(sent) => {
            let step = |step: &TransactionStep| {
                let suffix = step.element().map(|it| ListValue::stored_element(it).into());
                transaction::Step::new(step.key().to_owned(), suffix)
            };
            let steps = sent.steps.iter().map(step).collect();
            let transaction = transaction::Transaction::new(time_ms, sent.command, steps);
            return process.node.transact(transaction, call);
        }
    };
    let command = match request {
        Request::Get { key, leader_only } => return process.node.read(key, leader_only, call),
        Request::OpenSession => Command::OpenSession { time_ms, expiry_ms },
        Request::Write { key, change, command: (session, sequence) } => {
            let operation = match change {
                Change::Put(value) => Operation::Put(value),
                Change::Delete => Operation::Delete,
                Change::Cas { expected, new } => Operation::Cas { expected, new: Some(new) },
                Change::Append(suffix) => Operation::Append(suffix),
                other => unreachable!("the server has no request for {other:?}"),
            };
            Command::Write { time_ms, session, sequence, key, operation }
        }
    };
    process.node.write(command, call);
}

fn convert_reply(node: u32, answer: answer::Answer) -> Result<workload::Reply, ClientError> {
    let result = match answer.outcome {
        Outcome::Value(value) => Answered::Value(value),
        Outcome::Reply(Reply::Opened(id)) => Answered::Opened(id),
        Outcome::Reply(Reply::Effect(Effect::Mismatch { seen })) => Answered::Mismatch(seen),
        Outcome::Reply(_) | Outcome::Changed => Answered::Written,
        Outcome::Failure(failure) => return Err(client_error(failure)),
    };
    Ok(workload::Reply::Single(Answer {
        result,
        node,
        term: (answer.term > 0).then_some(answer.term),
    }))
}

fn convert_verdict(node: u32, answer: answer::Answer) -> Result<workload::Reply, ClientError> {
    let verdict = match answer.outcome {
        Outcome::Failure(failure) => return Err(client_error(failure)),
        Outcome::Reply(Reply::Effect(effect)) => Verdict::from_effect(&effect),
        _ => None,
    };
    match verdict {
        Some(Verdict::Committed(reads)) => {
            let reads = reads.iter().map(|read| ListValue::from_stored(read.as_deref()));
            Ok(workload::Reply::Committed(
                Committed::new(reads.collect()).at(node, (answer.term > 0).then_some(answer.term)),
            ))
        }
        Some(Verdict::Aborted) => Err(ClientError::aborted("a conflict")),
        _ => Err(ClientError::unreachable(true, "the reply is not that of a transaction")),
    }
}

fn convert_coordination(
    answer: answer::Answer,
    is_plain_write: bool,
) -> Result<workload::Reply, ClientError> {
    let response = match answer.outcome {
        Outcome::Failure(failure) => return Err(client_error(failure)),
        Outcome::Reply(Reply::Effect(effect)) if is_plain_write => {
            Some(coordination::written(&effect, answer.index))
        }
        Outcome::Reply(Reply::Effect(effect)) => coordination::response(&effect),
        _ => None,
    };
    response
        .map(workload::Reply::Coordinated)
        .ok_or_else(|| ClientError::unreachable(true, "the reply is of another kind"))
}

fn client_error(failure: Failure) -> ClientError {
    let leader = failure.leader.and_then(|leader| u32::try_from(leader).ok());
    let next = match (failure.kind, leader) {
        (FailureKind::NotLeader, Some(node)) => Next::Leader { node, address: String::new() },
        (FailureKind::TimedOut | FailureKind::Stopping, _) => Next::Elsewhere,
        (FailureKind::UnknownSession | FailureKind::StaleSequence, _) => Next::NewSession,
        (FailureKind::Invalid, _) => Next::GiveUp,
        _ => Next::Later,
    };
    ClientError { is_indefinite: failure.is_indefinite, next, reason: failure.message }
}
