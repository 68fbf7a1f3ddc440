//! The Raft service for peers. Each request becomes one message to the core and waits for its
//! reply.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};
use whitewater_proto::raft as wire;
use whitewater_raft::{Body, Message, Position, SnapshotMeta};

use super::{ServiceContext, convert};
use crate::chunks::{Chunk, Incoming, Outgoing};
use crate::event_loop::inbox::PeerInput;
use crate::mutants::Mutant;

/// The service, with the snapshots that this node is receiving.
#[derive(Debug)]
pub(super) struct RaftService {
    service_context: ServiceContext,
    incoming: Mutex<Incoming>,
    /// Numbers incoming requests locally. gRPC already matches replies to requests, so the sender's
    /// number is not transmitted.
    requests: AtomicU64,
}

impl RaftService {
    pub(super) fn new(service_context: ServiceContext) -> RaftService {
        let incoming = Mutex::new(Incoming::new(Mutant::rules(service_context.config.mutant)));
        RaftService { service_context, incoming, requests: AtomicU64::new(0) }
    }

    /// Steps the core with a request and waits for its reply, which may wait for the disk.
    async fn submit(
        &self,
        header: Option<wire::Header>,
        body: Body,
        snapshot: Option<Bytes>,
    ) -> Result<Message, Status> {
        convert::check_header(header.as_ref(), &self.service_context.config)?;
        let request = self.requests.fetch_add(1, Ordering::Relaxed) + 1;
        let message = convert::message(header, request, body)?;
        if message.is_garbled() {
            // The core ignores such a message, so the handler would wait forever.
            return Err(Status::invalid_argument(
                "the message has an impossibly large term or index",
            ));
        }
        let (reply, replied) = oneshot::channel();
        let input = PeerInput::Request { message, snapshot, reply };
        let gone = || Status::unavailable("the node is stopping");
        self.service_context.peers.send(input).await.map_err(|_| gone())?;
        replied.await.map_err(|_| gone())
    }

    fn header(&self, reply: &Message) -> Option<wire::Header> {
        convert::header(&self.service_context.config.cluster_id, reply)
    }
}

fn odd(reply: &Message) -> Status {
    Status::internal(format!("unexpected reply from the core: {:?}", reply.body))
}

#[tonic::async_trait]
impl wire::raft_server::Raft for RaftService {
    async fn request_vote(
        &self,
        request: Request<wire::VoteRequest>,
    ) -> Result<Response<wire::VoteReply>, Status> {
        let wire::VoteRequest { header, last_index, last_term, pre_vote, transfer } =
            request.into_inner();
        let last = Position { index: last_index, term: last_term };
        let reply = self.submit(header, Body::Vote { last, pre_vote, transfer }, None).await?;
        let Body::VoteReply { granted, pre_vote } = reply.body else { return Err(odd(&reply)) };
        Ok(Response::new(wire::VoteReply { header: self.header(&reply), granted, pre_vote }))
    }

    async fn append_entries(
        &self,
        request: Request<wire::AppendRequest>,
    ) -> Result<Response<wire::AppendReply>, Status> {
        let request = request.into_inner();
        let body = convert::append_from_wire(&request)?;
        let reply = self.submit(request.header, body, None).await?;
        let Body::AppendReply { result, round } = reply.body else { return Err(odd(&reply)) };
        Ok(Response::new(convert::append_reply_to_wire(self.header(&reply), result, round)))
    }

    async fn install_snapshot(
        &self,
        request: Request<wire::SnapshotRequest>,
    ) -> Result<Response<wire::SnapshotReply>, Status> {
        let request = request.into_inner();
        let from = convert::check_header(request.header.as_ref(), &self.service_context.config)?;
        let meta = convert::meta_from_wire(&request)?;
        let wire::SnapshotRequest { header, round, offset, data, crc, done: is_last, .. } = request;
        let term = header.as_ref().map_or(0, |header| header.term);
        let received = self
            .incoming
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .receive(from, term, &meta, &Chunk { offset, data, crc, is_last })
            .map_err(|error| Status::data_loss(error.to_string()))?;
        let next_offset = received.next_offset;
        let Some(data) = received.complete else {
            let header = header.map(|header| wire::Header { from: header.to, to: from, ..header });
            let (success, match_index) = (received.is_in_order, 0);
            let reply = wire::SnapshotReply { header, success, next_offset, match_index, round };
            return Ok(Response::new(reply));
        };
        let reply = self.submit(header, Body::Snapshot { meta, round }, Some(data)).await?;
        let Body::SnapshotReply { matched: match_index, round } = reply.body else {
            return Err(odd(&reply));
        };
        let (header, success) = (self.header(&reply), true);
        let reply = wire::SnapshotReply { header, success, next_offset, match_index, round };
        Ok(Response::new(reply))
    }

    async fn timeout_now(
        &self,
        request: Request<wire::TimeoutNowRequest>,
    ) -> Result<Response<wire::TimeoutNowReply>, Status> {
        let reply = self.submit(request.into_inner().header, Body::TimeoutNow, None).await?;
        Ok(Response::new(wire::TimeoutNowReply { header: self.header(&reply) }))
    }

    async fn read_index(
        &self,
        request: Request<wire::ReadIndexRequest>,
    ) -> Result<Response<wire::ReadIndexReply>, Status> {
        let wire::ReadIndexRequest { header, context } = request.into_inner();
        let reply = self.submit(header, Body::ReadIndex { context }, None).await?;
        let Body::ReadIndexReply { context, index } = reply.body else { return Err(odd(&reply)) };
        let (success, read_index) = (index.is_some(), index.unwrap_or(0));
        let header = self.header(&reply);
        Ok(Response::new(wire::ReadIndexReply { header, context, success, read_index }))
    }
}

/// The timeout for one chunk, including the fsync after the last one.
const CHUNK_DEADLINE: Duration = Duration::from_secs(2);

/// Sends a snapshot in chunks and returns the receiver's final reply.
pub(super) async fn send(
    channel: Channel,
    header: Option<wire::Header>,
    meta: &SnapshotMeta,
    round: u64,
    data: &Bytes,
    chunk_bytes: usize,
) -> Result<wire::SnapshotReply, Status> {
    let mut client = wire::raft_client::RaftClient::new(channel);
    let mut outgoing = Outgoing::new(data.clone(), chunk_bytes);
    loop {
        let Chunk { offset, data, crc, is_last } = outgoing.chunk();
        let request = wire::SnapshotRequest {
            header: header.clone(),
            last_index: meta.last.index,
            last_term: meta.last.term,
            chain: meta.chain.0,
            membership: convert::membership_to_wire(&meta.membership),
            offset,
            crc,
            data,
            done: is_last,
            round,
        };
        let sent = tokio::time::timeout(CHUNK_DEADLINE, client.install_snapshot(request)).await;
        let goes_on = match sent {
            Ok(Ok(reply)) => {
                let reply = reply.into_inner();
                if is_last && reply.success {
                    return Ok(reply);
                }
                outgoing.answered(reply.success, reply.next_offset)
            }
            Ok(Err(status)) if status.code() == tonic::Code::PermissionDenied => {
                return Err(status);
            }
            Ok(Err(_)) | Err(_) => outgoing.failed(),
        };
        if !goes_on {
            return Err(Status::unavailable(format!(
                "abandoned the snapshot transfer at byte {}",
                outgoing.offset()
            )));
        }
    }
}
