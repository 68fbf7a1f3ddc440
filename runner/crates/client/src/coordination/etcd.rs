//! Watches and leases of one etcd member.
//!
//! A lock is a key that is created only if it is absent, and that is attached to a lease. Its revision is the fencing token.

use std::time::Duration;

use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};
use whitewater_proto::etcd_coordination::kv_client::KvClient;
use whitewater_proto::etcd_coordination::lease_client::LeaseClient;
use whitewater_proto::etcd_coordination::watch_client::WatchClient;
use whitewater_proto::etcd_coordination::{self as wire, PutRequest, WatchRequest, WatchResponse};

use super::{Grant, Lease, Notification, Request, Response, Watch, WatchEvent};
use crate::ClientError;
use crate::member::lost;
use crate::node::in_time;

/// A connection to a member, with at most one open watch.
#[derive(Debug)]
pub struct EtcdCoordinator {
    channel: Channel,
    stream: Option<Stream>,
}

/// It is read only on request, so HTTP/2's flow control holds back what a slow watcher has not asked for.
#[derive(Debug)]
struct Stream {
    id: u64,
    requests: mpsc::Sender<WatchRequest>,
    responses: Streaming<WatchResponse>,
}

impl EtcdCoordinator {
    pub fn new(channel: Channel) -> Self {
        Self { channel, stream: None }
    }

    pub async fn send(
        &mut self,
        request: Request,
        time: Duration,
    ) -> Result<Response, ClientError> {
        let is_write = request.is_write();
        in_time(Some(time), is_write, self.call(request))
            .await?
            .map_err(|status| lost(&status, is_write))
    }

    async fn call(&mut self, request: Request) -> Result<Response, Status> {
        let (mut kv, mut leases) =
            (KvClient::new(self.channel.clone()), LeaseClient::new(self.channel.clone()));
        let named = |lease: Lease| wire::LeaseRequest { id: lease.id.parse().unwrap_or_default() };
        let done_if =
            |is_done, revision| if is_done { Response::Done(revision) } else { Response::Refused };
        Ok(match request {
            Request::Put { key, value } => Response::Done(revision(
                kv.put(PutRequest { key, value, lease: 0 }).await?.into_inner().header,
            )),
            Request::Delete { key } => {
                let reply = kv.delete_range(wire::DeleteRangeRequest { key }).await?.into_inner();
                done_if(reply.deleted > 0, revision(reply.header))
            }
            Request::Compact(revision) => refused_by(
                Code::OutOfRange,
                kv.compact(wire::CompactionRequest { revision, physical: true }).await,
            )?,
            Request::Watch(watch) => Response::Notified(self.watch(watch).await?),
            Request::Acquire(Lease { key, holder, ttl, .. }) => {
                let ttl = ttl.as_millis().div_ceil(1_000) as u64;
                let wire::LeaseResponse { id: lease, ttl } =
                    leases.lease_grant(wire::LeaseGrantRequest { ttl }).await?.into_inner();
                let compare = vec![wire::Compare { key: key.clone(), version: Some(0) }];
                let success = vec![wire::RequestOp {
                    request_put: Some(PutRequest { key, value: holder, lease }),
                }];
                let reply = kv.txn(wire::TxnRequest { compare, success }).await?.into_inner();
                if reply.succeeded {
                    Response::Granted(Grant {
                        ttl: granted(ttl),
                        ..Grant::new(lease, revision(reply.header))
                    })
                } else {
                    Response::Refused
                }
            }
            Request::Renew(lease) => {
                let mut replies =
                    leases.lease_keep_alive(tokio_stream::once(named(lease))).await?.into_inner();
                granted(replies.message().await?.ok_or_else(ended)?.ttl)
                    .map_or(Response::Refused, Response::Renewed)
            }
            Request::Release(lease) => {
                refused_by(Code::NotFound, leases.lease_revoke(named(lease)).await)?
            }
        })
    }

    async fn watch(&mut self, watch: Watch) -> Result<Vec<Notification>, Status> {
        let mut stream = match self.stream.take().filter(|it| it.id == watch.id) {
            Some(stream) => stream,
            None => {
                let (requests, receiver) = mpsc::channel(2);
                let create = wire::WatchCreateRequest {
                    range_end: watch.range_end(),
                    key: watch.key,
                    start_revision: watch.from,
                };
                let _ = requests.try_send(WatchRequest {
                    create_request: Some(create),
                    progress_request: None,
                });
                let responses = WatchClient::new(self.channel.clone())
                    .watch(ReceiverStream::new(receiver))
                    .await?
                    .into_inner();
                Stream { id: watch.id, requests, responses }
            }
        };
        if watch.wants_progress {
            // If the queue is full, such a request is already waiting.
            let _ = stream.requests.try_send(WatchRequest {
                create_request: None,
                progress_request: Some(wire::WatchProgressRequest {}),
            });
        }
        let received = match tokio::time::timeout(watch.wait, stream.responses.message()).await {
            Ok(response) => notifications(response?.ok_or_else(ended)?)?,
            Err(_) => Vec::new(),
        };
        self.stream = Some(stream);
        Ok(received)
    }
}

fn notifications(response: WatchResponse) -> Result<Vec<Notification>, Status> {
    let event = |event: wire::Event| {
        let pair = event.kv.unwrap_or_default();
        Notification::Event(WatchEvent::new(
            pair.key,
            (!event.is_delete).then_some(pair.value),
            pair.mod_revision,
        ))
    };
    let mut all: Vec<_> = response.events.into_iter().map(event).collect();
    if response.compact_revision > 0 {
        all.push(Notification::Compacted(response.compact_revision));
    } else if response.canceled {
        return Err(Status::cancelled(format!(
            "etcd cancelled the watch: {}",
            response.cancel_reason
        )));
    } else if all.is_empty() && !response.created {
        all.extend(revision(response.header).map(Notification::Progress));
    }
    Ok(all)
}

fn refused_by<T>(code: Code, result: Result<T, Status>) -> Result<Response, Status> {
    match result {
        Err(status) if status.code() == code => Ok(Response::Refused),
        other => other.map(|_| Response::Done(None)),
    }
}

/// The requested time to live is only advice: etcd raises it to a minimum that depends on the election timeout.
fn granted(ttl_s: i64) -> Option<Duration> {
    (ttl_s > 0).then(|| Duration::from_secs(ttl_s.unsigned_abs()))
}

fn revision(header: Option<wire::Header>) -> Option<u64> {
    header.map(|it| it.revision)
}

fn ended() -> Status {
    Status::unavailable("etcd closed the stream")
}
