//! The key-value service. It validates client requests, queues them for the event loop and enforces
//! their deadlines.
//!
//! A write that times out after it was queued is indefinite. Every failure before that is definite.

use std::time::Duration;

use tonic::{Request, Response, Status};
use whitewater_proto::kv as wire;

use super::{KEY_BYTES_MAX, ServiceContext};
use crate::answer::{Answer, Failure, FailureKind, Outcome};
use crate::clock;
use crate::command::{Command, Operation};
use crate::event_loop::inbox::{Client, ClientRequest};
use crate::kv::{Effect, VALUE_BYTES_MAX};
use crate::machine::Reply;
use crate::transaction::{STEPS_MAX, Step, Transaction, Verdict};

/// The longest deadline that a request may specify.
const DEADLINE_MAX: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct KvService(pub(super) ServiceContext);

impl KvService {
    pub(super) async fn submit(
        &self,
        deadline_ms: u32,
        is_write: bool,
        request: impl FnOnce(Client) -> ClientRequest,
    ) -> Answer {
        let time = match deadline_ms {
            0 => self.0.config.request_deadline,
            some => Duration::from_millis(some.into()).min(DEADLINE_MAX),
        };
        self.0.submit(time, is_write, request).await
    }

    pub(super) fn failure(&self, failure: Failure, term: u64) -> wire::Failure {
        let leader = failure.leader.map(|node_id| {
            let address = self.0.addresses.client_address(node_id);
            wire::Leader { node_id, address, term }
        });
        wire::Failure {
            kind: failure.kind as i32,
            indefinite: failure.is_indefinite,
            message: failure.message,
            leader,
        }
    }

    pub(super) fn invalid(&self, why: InvalidRequest) -> wire::Failure {
        self.failure(Failure::definite(FailureKind::Invalid, why.to_string()), 0)
    }

    fn origin(&self, answer: &Answer) -> Option<wire::Origin> {
        let node_id = self.0.config.node_id;
        Some(wire::Origin { node_id, term: answer.term, index: answer.index })
    }
}

#[tonic::async_trait]
impl wire::kv_server::Kv for KvService {
    async fn open_session(
        &self,
        _request: Request<wire::OpenSessionRequest>,
    ) -> Result<Response<wire::OpenSessionReply>, Status> {
        use wire::open_session_reply::Outcome as Wire;
        let expiry_ms = u64::try_from(self.0.config.session_expiry.as_millis()).unwrap_or(u64::MAX);
        let command = Command::OpenSession { time_ms: clock::wall_ms(), expiry_ms };
        let answer = self.submit(0, true, |client| ClientRequest::Write { command, client }).await;
        let outcome = match answer.outcome {
            Outcome::Reply(Reply::Opened(session_id)) => Wire::SessionId(session_id),
            Outcome::Failure(failure) => Wire::Failure(self.failure(failure, answer.term)),
            other => return Err(unexpected_outcome(&other)),
        };
        Ok(Response::new(wire::OpenSessionReply { outcome: Some(outcome) }))
    }

    async fn get(
        &self,
        request: Request<wire::GetRequest>,
    ) -> Result<Response<wire::GetReply>, Status> {
        use wire::get_reply::Outcome as Wire;
        let wire::GetRequest { key, deadline_ms, leader_only } = request.into_inner();
        if let Err(why) = check_key(&key) {
            let outcome = Some(Wire::Failure(self.invalid(why)));
            return Ok(Response::new(wire::GetReply { outcome, origin: None }));
        }
        let answer = self
            .submit(deadline_ms, false, |client| ClientRequest::Read { key, leader_only, client })
            .await;
        let origin = self.origin(&answer);
        let outcome = match answer.outcome {
            Outcome::Value(data) => Wire::Value(wire::Value { data }),
            Outcome::Failure(failure) => Wire::Failure(self.failure(failure, answer.term)),
            other => return Err(unexpected_outcome(&other)),
        };
        Ok(Response::new(wire::GetReply { outcome: Some(outcome), origin }))
    }

    async fn write(
        &self,
        request: Request<wire::WriteRequest>,
    ) -> Result<Response<wire::WriteReply>, Status> {
        use wire::write_reply::Outcome as Wire;
        let request = request.into_inner();
        let deadline_ms = request.deadline_ms;
        let command = match command(request) {
            Ok(command) => command,
            Err(why) => {
                let outcome = Some(Wire::Failure(self.invalid(why)));
                return Ok(Response::new(wire::WriteReply { outcome, origin: None }));
            }
        };
        let answer =
            self.submit(deadline_ms, true, |client| ClientRequest::Write { command, client }).await;
        let origin = self.origin(&answer);
        let outcome = match answer.outcome {
            Outcome::Reply(Reply::Effect(effect)) => match effect {
                // The node has already converted this effect into a failure.
                Effect::TooLong { .. } => {
                    return Err(unexpected_outcome(&Outcome::Reply(Reply::Effect(effect))));
                }
                Effect::Done => Wire::Written(wire::Written { previous: None }),
                Effect::Written { previous } => {
                    Wire::Written(wire::Written { previous: Some(wire::Value { data: previous }) })
                }
                Effect::Mismatch { seen } => {
                    Wire::Mismatch(wire::CasMismatch { seen: Some(wire::Value { data: seen }) })
                }
            },
            Outcome::Failure(failure) => Wire::Failure(self.failure(failure, answer.term)),
            other => return Err(unexpected_outcome(&other)),
        };
        Ok(Response::new(wire::WriteReply { outcome: Some(outcome), origin }))
    }
}

#[tonic::async_trait]
impl wire::transactions_server::Transactions for KvService {
    async fn transact(
        &self,
        request: Request<wire::TransactRequest>,
    ) -> Result<Response<wire::TransactReply>, Status> {
        use wire::transact_reply::Outcome as Wire;
        let request = request.into_inner();
        let deadline_ms = request.deadline_ms;
        let transaction = match transaction(request) {
            Ok(transaction) => transaction,
            Err(why) => {
                let outcome = Some(Wire::Failure(self.invalid(why)));
                return Ok(Response::new(wire::TransactReply { outcome, origin: None }));
            }
        };
        let is_write = !transaction.is_read_only();
        let request = |client| ClientRequest::Transact { transaction, client };
        let answer = self.submit(deadline_ms, is_write, request).await;
        let origin = self.origin(&answer);
        let outcome = match answer.outcome {
            Outcome::Reply(Reply::Effect(ref effect)) => match Verdict::from_effect(effect) {
                Some(Verdict::Committed(reads)) => {
                    let reads = reads.into_iter().map(|data| wire::Value { data }).collect();
                    Wire::Committed(wire::Committed { reads })
                }
                Some(Verdict::Aborted) => Wire::Aborted(wire::Aborted {}),
                None => return Err(unexpected_outcome(&answer.outcome)),
            },
            Outcome::Failure(failure) => Wire::Failure(self.failure(failure, answer.term)),
            other => return Err(unexpected_outcome(&other)),
        };
        Ok(Response::new(wire::TransactReply { outcome: Some(outcome), origin }))
    }
}

/// Validates a transaction request and converts it.
fn transaction(request: wire::TransactRequest) -> Result<Transaction, InvalidRequest> {
    let wire::TransactRequest { steps, session_id: session, sequence, .. } = request;
    if !(1..=STEPS_MAX).contains(&steps.len()) {
        return Err(InvalidRequest::StepCount);
    }
    steps.iter().try_for_each(|step| check_key(&step.key))?;
    if session != 0 && sequence == 0 {
        return Err(InvalidRequest::ZeroSequence);
    }
    let suffixes = steps.iter().filter_map(|step| step.suffix.as_ref());
    if suffixes.map(|suffix| suffix.len()).sum::<usize>() > VALUE_BYTES_MAX {
        return Err(InvalidRequest::AppendsTooLong);
    }
    let steps = steps.into_iter().map(|step| Step::new(step.key, step.suffix)).collect();
    Ok(Transaction::new(clock::wall_ms(), (session, sequence), steps))
}

pub(super) fn unexpected_outcome(outcome: &Outcome) -> Status {
    Status::internal(format!("unexpected outcome from the node: {outcome:?}"))
}

/// Validates a write request and converts it to a command.
fn command(request: wire::WriteRequest) -> Result<Command, InvalidRequest> {
    use wire::write_request::Operation as Wire;
    let wire::WriteRequest { key, session_id: session, sequence, operation, .. } = request;
    check_key(&key)?;
    if session != 0 && sequence == 0 {
        return Err(InvalidRequest::ZeroSequence);
    }
    let operation = match operation.ok_or(InvalidRequest::NoOperation)? {
        Wire::Put(put) => Operation::Put(put.value),
        Wire::Delete(wire::Delete {}) => Operation::Delete,
        Wire::Cas(wire::Cas { expected, new }) => Operation::Cas { expected, new },
        Wire::Append(append) => Operation::Append(append.suffix),
    };
    if operation.value_bytes() > VALUE_BYTES_MAX {
        return Err(InvalidRequest::ValueTooLong);
    }
    Ok(Command::Write { time_ms: clock::wall_ms(), session, sequence, key, operation })
}

pub(super) fn check_key(key: &str) -> Result<(), InvalidRequest> {
    match key.len() {
        0 => Err(InvalidRequest::EmptyKey),
        length if length > KEY_BYTES_MAX => Err(InvalidRequest::KeyTooLong),
        _ => Ok(()),
    }
}

/// Why a request is rejected before it is queued.
#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidRequest {
    #[error("a transaction must have 1 to 128 steps")]
    StepCount,
    #[error("a session's sequence numbers begin at 1")]
    ZeroSequence,
    #[error("the transaction appends more than 4 MiB")]
    AppendsTooLong,
    #[error("the request has no operation")]
    NoOperation,
    #[error("the value is longer than 4 MiB")]
    ValueTooLong,
    #[error("a lease needs a holder of 1 to 4,096 bytes, and a time to live to be acquired")]
    Lease,
    #[error("the key is empty")]
    EmptyKey,
    #[error("the key is longer than 4 KiB")]
    KeyTooLong,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_transactions_are_named() {
        let check = |key: &str, steps: usize, bytes: usize, session_id| {
            let step = wire::Step { key: key.into(), suffix: Some(vec![0; bytes].into()) };
            let steps = vec![step; steps];
            transaction(wire::TransactRequest { steps, session_id, ..Default::default() })
        };
        assert!(check("k", STEPS_MAX, 1, 0).is_ok());
        assert!(
            check("k", STEPS_MAX + 1, 1, 0)
                .unwrap_err()
                .to_string()
                .contains(&STEPS_MAX.to_string())
        );
        assert!(check("k", 0, 1, 0).unwrap_err().to_string().contains("steps"));
        assert!(check("", 1, 1, 0).unwrap_err().to_string().contains("empty"));
        assert!(check("k", 1, 1, 7).unwrap_err().to_string().contains("begin at 1"));
        assert!(check("k", 2, VALUE_BYTES_MAX, 0).unwrap_err().to_string().contains("4 MiB"));
    }

    #[test]
    fn wrong_requests_are_named() {
        let request = |key: &str, session_id, put: Option<usize>| wire::WriteRequest {
            key: key.into(),
            session_id,
            sequence: 0,
            deadline_ms: 0,
            operation: put.map(|bytes| {
                wire::write_request::Operation::Put(wire::Put { value: vec![0; bytes].into() })
            }),
        };
        let why = |request| command(request).unwrap_err().to_string();
        assert!(why(request("", 0, Some(1))).contains("empty"));
        assert!(why(request("k", 0, None)).contains("no operation"));
        assert!(why(request("k", 1, Some(1))).contains("begin at 1"));
        assert!(why(request("k", 0, Some(VALUE_BYTES_MAX + 1))).contains("4 MiB"));
        assert!(why(request(&"k".repeat(KEY_BYTES_MAX + 1), 0, Some(1))).contains("4 KiB"));
        assert!(command(request("k", 0, Some(VALUE_BYTES_MAX))).is_ok());
    }
}
