//! Translates the requests and responses of watches and leases, as gRPC does in a real run.

use whitewater_server::command::{Command, Operation};
use whitewater_server::coordination::{self as server, LeaseAction, LeaseRequest};
use whitewater_server::kv::Effect;
use whitewater_target::coordination::{Grant, Lease, Notification, Request, Response, WatchEvent};

use crate::host::{Call, Process};

pub(super) fn is_plain_write(request: &Request) -> bool {
    matches!(request, Request::Put { .. } | Request::Delete { .. })
}

pub(super) fn submit(process: &mut Process, call: Call, request: Request, time_ms: u64) {
    let write =
        |key, operation| Command::Write { time_ms, session: 0, sequence: 0, key, operation };
    let lease = |action, it: Lease| {
        server::Request::Lease(LeaseRequest {
            action,
            key: it.key,
            holder: it.holder,
            ttl_ms: it.ttl.as_millis() as u32,
        })
    };
    let request = match request {
        Request::Put { key, value } => {
            return process.node.write(write(key, Operation::Put(value.into())), call);
        }
        Request::Delete { key } => return process.node.write(write(key, Operation::Delete), call),
        Request::Compact(revision) => server::Request::Compact(revision),
        Request::Watch(it) => server::Request::Watch(server::Watch {
            key: it.key,
            is_prefix: it.is_prefix,
            from: it.from,
            wait_ms: it.wait.as_millis() as u32,
        }),
        Request::Acquire(it) => lease(LeaseAction::Acquire, it),
        Request::Renew(it) => lease(LeaseAction::Renew, it),
        Request::Release(it) => lease(LeaseAction::Release, it),
    };
    process.node.coordinate(request, call);
}

/// The response to a put or a delete that was applied at `index`.
pub(super) fn written(effect: &Effect, index: u64) -> Response {
    if *effect == (Effect::Written { previous: None }) {
        Response::Refused
    } else {
        Response::Done(Some(index))
    }
}

/// The response to any other request.
pub(super) fn response(effect: &Effect) -> Option<Response> {
    Some(match server::Response::from_effect(effect)? {
        server::Response::Events(batch) => {
            let events = batch
                .events
                .into_iter()
                .map(|it| Notification::Event(WatchEvent::new(it.key, it.value, it.revision)));
            Response::Notified(events.chain([Notification::Progress(batch.progress)]).collect())
        }
        server::Response::Compacted { oldest } => {
            Response::Notified(vec![Notification::Compacted(oldest)])
        }
        server::Response::Granted { token } => Response::Granted(Grant::new("", Some(token))),
        server::Response::Done => Response::Done(None),
        server::Response::Refused => Response::Refused,
    })
}
