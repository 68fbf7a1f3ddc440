//! Watches and leases of the bundled server.

use std::time::Duration;

use whitewater_proto::kv::coordination_reply::Outcome;
use whitewater_proto::kv::coordination_request::Request as WireRequest;
use whitewater_proto::kv::write_request::Operation;
use whitewater_proto::kv::{self as wire, write_reply};

use super::{Grant, Lease, Notification, Request, Response, WatchEvent};
use crate::node::{client_error, empty, millis, within};
use crate::{ANSWER_GRACE, ClientError, Node, Transport};

impl<T: Transport> Node<T> {
    /// Sends a request, and waits like [`Self::ask`].
    #[doc(hidden)]
    pub async fn coordinate(
        &mut self,
        request: Request,
        time: Duration,
    ) -> Result<Response, ClientError> {
        let lease =
            |it: Lease| wire::Lease { key: it.key, holder: it.holder, ttl_ms: millis(it.ttl) };
        let is_write = request.is_write();
        let request = Some(match request {
            Request::Put { key, value } => {
                return self
                    .change(key, Operation::Put(wire::Put { value: value.into() }), time)
                    .await;
            }
            Request::Delete { key } => {
                return self.change(key, Operation::Delete(wire::Delete {}), time).await;
            }
            Request::Compact(revision) => WireRequest::Compact(revision),
            Request::Watch(it) => WireRequest::Watch(wire::Watch {
                key: it.key,
                prefix: it.is_prefix,
                from: it.from,
                wait_ms: millis(it.wait),
            }),
            Request::Acquire(it) => WireRequest::Acquire(lease(it)),
            Request::Renew(it) => WireRequest::Renew(lease(it)),
            Request::Release(it) => WireRequest::Release(lease(it)),
        });
        let call = self
            .coordination
            .coordinate(wire::CoordinationRequest { deadline_ms: millis(time), request });
        Ok(
            match within(Some(time + ANSWER_GRACE), is_write, call)
                .await?
                .outcome
                .ok_or_else(|| empty(is_write))?
            {
                Outcome::Failure(failure) => return Err(client_error(failure, is_write)),
                Outcome::Events(batch) => {
                    let events = batch.events.into_iter().map(|it| {
                        Notification::Event(WatchEvent::new(it.key, it.value, it.revision))
                    });
                    Response::Notified(
                        events.chain([Notification::Progress(batch.progress)]).collect(),
                    )
                }
                Outcome::Compacted(oldest) => {
                    Response::Notified(vec![Notification::Compacted(oldest)])
                }
                Outcome::Token(token) => Response::Granted(Grant::new("", Some(token))),
                Outcome::Done(true) => Response::Done(None),
                Outcome::Done(false) => Response::Refused,
            },
        )
    }

    async fn change(
        &mut self,
        key: String,
        operation: Operation,
        time: Duration,
    ) -> Result<Response, ClientError> {
        let request = wire::WriteRequest {
            key,
            deadline_ms: millis(time),
            operation: Some(operation),
            ..Default::default()
        };
        let reply = within(Some(time + ANSWER_GRACE), true, self.kv.write(request)).await?;
        match reply.outcome {
            Some(write_reply::Outcome::Written(wire::Written {
                previous: Some(wire::Value { data: None }),
            })) => Ok(Response::Refused),
            Some(write_reply::Outcome::Written(_)) => {
                Ok(Response::Done(reply.origin.map(|it| it.index)))
            }
            Some(write_reply::Outcome::Failure(failure)) => Err(client_error(failure, true)),
            _ => Err(empty(true)),
        }
    }
}
