//! The service for watches and leases.

use tonic::Status;
use whitewater_proto::kv::coordination_reply::Outcome as WireOutcome;
use whitewater_proto::kv::coordination_request::Request as WireRequest;
use whitewater_proto::kv::{self as wire, CoordinationReply, CoordinationRequest};

use super::client::{InvalidRequest, KvService, check_key, unexpected_outcome};
use crate::answer::Outcome;
use crate::coordination::{Batch, Event, LeaseAction, LeaseRequest, Request, Response, Watch};
use crate::event_loop::inbox::ClientRequest;
use crate::machine::Reply;

#[tonic::async_trait]
impl wire::coordination_server::Coordination for KvService {
    async fn coordinate(
        &self,
        request: tonic::Request<CoordinationRequest>,
    ) -> Result<tonic::Response<CoordinationReply>, Status> {
        let reply = |outcome| tonic::Response::new(CoordinationReply { outcome: Some(outcome) });
        let CoordinationRequest { deadline_ms, request } = request.into_inner();
        let request = match validate(request) {
            Ok(request) => request,
            Err(why) => return Ok(reply(WireOutcome::Failure(self.invalid(why)))),
        };
        let is_write = !matches!(request, Request::Watch(_));
        let answer = self
            .submit(deadline_ms, is_write, |client| ClientRequest::Coordinate { request, client })
            .await;
        let outcome = match &answer.outcome {
            Outcome::Reply(Reply::Effect(effect)) => Response::from_effect(effect).map(to_wire),
            Outcome::Failure(failure) => {
                Some(WireOutcome::Failure(self.failure(failure.clone(), answer.term)))
            }
            _ => None,
        };
        outcome.map(reply).ok_or_else(|| unexpected_outcome(&answer.outcome))
    }
}

fn validate(request: Option<WireRequest>) -> Result<Request, InvalidRequest> {
    let (action, wire::Lease { key, holder, ttl_ms }) =
        match request.ok_or(InvalidRequest::NoOperation)? {
            WireRequest::Watch(wire::Watch { key, prefix, from, wait_ms }) => {
                // The empty prefix matches every key.
                if !(prefix && key.is_empty()) {
                    check_key(&key)?;
                }
                return Ok(Request::Watch(Watch { key, is_prefix: prefix, from, wait_ms }));
            }
            WireRequest::Compact(revision) => return Ok(Request::Compact(revision)),
            WireRequest::Acquire(lease) => (LeaseAction::Acquire, lease),
            WireRequest::Renew(lease) => (LeaseAction::Renew, lease),
            WireRequest::Release(lease) => (LeaseAction::Release, lease),
        };
    check_key(&key)?;
    if check_key(&holder).is_err() || action == LeaseAction::Acquire && ttl_ms == 0 {
        return Err(InvalidRequest::Lease);
    }
    Ok(Request::Lease(LeaseRequest { action, key, holder, ttl_ms }))
}

fn to_wire(response: Response) -> WireOutcome {
    match response {
        Response::Events(Batch { events, progress }) => {
            let events = events.into_iter().map(|Event { key, value, revision }| wire::Event {
                key,
                value,
                revision,
            });
            WireOutcome::Events(wire::Events { events: events.collect(), progress })
        }
        Response::Compacted { oldest } => WireOutcome::Compacted(oldest),
        Response::Granted { token } => WireOutcome::Token(token),
        Response::Done => WireOutcome::Done(true),
        Response::Refused => WireOutcome::Done(false),
    }
}
