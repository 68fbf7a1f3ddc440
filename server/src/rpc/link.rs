//! The outgoing link to one peer: a bounded queue and one connection with concurrent requests.
//!
//! Raft tolerates message loss but must not block, so a full queue drops its oldest message. Every
//! request has its own deadline, and a stalled one does not block others. After a few consecutive
//! failures the link reconnects, so that TCP's retransmission backoff does not delay a peer that
//! has come back.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};
use whitewater_proto::raft as wire;
use whitewater_raft::{Body, Entry, Message, NodeId, Payload};
use wire::raft_client::RaftClient;

use super::Tls;
use super::{MESSAGE_BYTES_MAX, convert, peer, root_cause};
use crate::config::Config;
use crate::event_loop::inbox::PeerInput;
use crate::log::Log;

/// The capacity of the queue. The core has far fewer appends in flight, so the queue only fills up
/// if the peer is unresponsive. The oldest messages are useless by then.
const QUEUE_MAX: usize = 256;
/// The maximum number of concurrent requests to a peer.
const IN_FLIGHT_MAX: usize = 64;
/// The link reconnects after this many consecutive failures.
const FAILURES_MAX: u32 = 3;

/// The fixed settings of a link.
#[derive(Debug)]
pub(crate) struct LinkSettings {
    pub(crate) config: Arc<Config>,
    pub(crate) peer: NodeId,
    /// `host:port` of the peer.
    pub(crate) address: String,
    pub(crate) tls: Option<Arc<Tls>>,
}

/// The handle of a link. Dropping it aborts the link's task.
#[derive(Debug)]
pub(crate) struct Link {
    settings: Arc<LinkSettings>,
    queue: Arc<Queue>,
    task: tokio::task::JoinHandle<()>,
}

/// A request, with the snapshot data if it installs a snapshot.
type Outgoing = (Message, Option<Bytes>);

#[derive(Debug, Default)]
struct Queue {
    waiting: Mutex<Waiting>,
    arrived: Notify,
}

#[derive(Debug, Default)]
struct Waiting {
    messages: VecDeque<Message>,
    /// Never dropped, because the core waits for the result before it requests another snapshot.
    snapshot: Option<(Message, Bytes)>,
}

impl Queue {
    fn push(&self, (message, snapshot): Outgoing) {
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(data) = snapshot {
            waiting.snapshot = Some((message, data));
        } else {
            if waiting.messages.len() >= QUEUE_MAX {
                waiting.messages.pop_front();
            }
            waiting.messages.push_back(message);
        }
        drop(waiting);
        self.arrived.notify_one();
    }

    fn pop(&self) -> Option<Outgoing> {
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        match waiting.messages.pop_front() {
            Some(message) => Some((message, None)),
            None => waiting.snapshot.take().map(|(message, data)| (message, Some(data))),
        }
    }
}

impl Link {
    /// Starts a link that delivers replies to `inputs`. It connects on first use.
    pub(crate) fn start(
        settings: LinkSettings,
        inputs: mpsc::Sender<PeerInput>,
        log: Log,
    ) -> Result<Link, tonic::transport::Error> {
        let endpoint = super::endpoint(&settings.address, settings.tls.as_deref())?
            .tcp_nodelay(true)
            .connect_timeout(settings.deadline().min(Duration::from_millis(300)))
            .http2_keep_alive_interval(Duration::from_secs(1))
            .keep_alive_timeout(Duration::from_secs(1));
        let (queue, settings) = (Arc::<Queue>::default(), Arc::new(settings));
        let state = LinkState {
            settings: Arc::clone(&settings),
            channel: endpoint.connect_lazy(),
            endpoint,
            inputs,
            log,
            failures: 0,
            generation: 0,
            large_after: Arc::default(),
        };
        let task = tokio::spawn(state.run(Arc::clone(&queue)));
        Ok(Link { settings, queue, task })
    }

    /// The peer's address.
    pub(crate) fn address(&self) -> &str {
        &self.settings.address
    }

    /// Queues a request for best-effort delivery. The result of a snapshot transfer is always
    /// reported as an input, unless the link is dropped first.
    pub(crate) fn send(&self, message: Message, snapshot: Option<Bytes>) {
        self.queue.push((message, snapshot));
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl LinkSettings {
    /// The timeout for a request, and an upper limit for connecting.
    fn deadline(&self) -> Duration {
        self.config.election_timeout_max
    }
}

struct LinkState {
    settings: Arc<LinkSettings>,
    endpoint: Endpoint,
    channel: Channel,
    inputs: mpsc::Sender<PeerInput>,
    log: Log,
    failures: u32,
    /// Counts connections, so that a late failure on an old one is ignored.
    generation: u64,
    /// The first index of the large append in flight, or 0 if there is none.
    large_after: Arc<AtomicU64>,
}

impl LinkState {
    async fn run(mut self, queue: Arc<Queue>) {
        let mut in_flight: JoinSet<(u64, Result<(), Status>)> = JoinSet::new();
        loop {
            while in_flight.len() < IN_FLIGHT_MAX
                && let Some(outgoing) = queue.pop()
            {
                self.begin(outgoing, &mut in_flight);
            }
            tokio::select! {
                () = queue.arrived.notified(), if in_flight.len() < IN_FLIGHT_MAX => {}
                Some(done) = in_flight.join_next() => {
                    if let Ok((generation, result)) = done {
                        self.count(generation, result);
                    }
                }
            }
        }
    }

    fn begin(
        &self,
        (message, snapshot): Outgoing,
        in_flight: &mut JoinSet<(u64, Result<(), Status>)>,
    ) {
        let (generation, channel) = (self.generation, self.channel.clone());
        let (settings, inputs) = (Arc::clone(&self.settings), self.inputs.clone());
        if let Some(data) = snapshot {
            in_flight.spawn(async move {
                (generation, install(channel, &settings, &inputs, &message, &data).await)
            });
            return;
        }
        let transfer_time = transfer_time(&message);
        let after = large_after(&message).filter(|_| transfer_time >= LARGE);
        let large_in_flight = Arc::clone(&self.large_after);
        // The core resends unanswered appends quickly. Drop such a duplicate of a large append,
        // because it would only slow down the original.
        if after.is_some_and(|after| large_in_flight.swap(after, Ordering::Relaxed) == after) {
            return;
        }
        in_flight.spawn(async move {
            let deadline = settings.deadline() + transfer_time;
            let call_result =
                tokio::time::timeout(deadline, call_peer(channel, &settings, message)).await;
            let reply =
                call_result.unwrap_or_else(|_| Err(Status::deadline_exceeded("no reply in time")));
            if let Some(after) = after {
                let (done, none) = (Ordering::Relaxed, Ordering::Relaxed);
                let _ = large_in_flight.compare_exchange(after, 0, done, none);
            }
            (generation, deliver(&inputs, reply).await)
        });
    }

    /// Counts consecutive failures, reconnects if necessary, and logs when the peer becomes
    /// unreachable or returns.
    fn count(&mut self, generation: u64, result: Result<(), Status>) {
        let Err(status) = result else {
            if self.failures >= FAILURES_MAX {
                self.log.info(format_args!("n{} is reachable again", self.settings.peer));
            }
            self.failures = 0;
            return;
        };
        if generation != self.generation {
            return;
        }
        self.failures = self.failures.saturating_add(1);
        let (peer, address) = (self.settings.peer, &self.settings.address);
        if status.code() == Code::PermissionDenied && self.failures == 1 {
            self.log
                .warn(format_args!("n{peer} at {address} rejects this node: {}", status.message()));
        }
        if self.failures == FAILURES_MAX {
            self.log
                .info(format_args!("cannot reach n{peer} at {address}: {}", root_cause(&status)));
        }
        if self.failures >= FAILURES_MAX {
            self.channel = self.endpoint.connect_lazy();
            self.large_after = Arc::default();
            self.generation += 1;
        }
    }
}

async fn deliver(
    inputs: &mpsc::Sender<PeerInput>,
    reply: Result<Message, Status>,
) -> Result<(), Status> {
    // The loop is gone only when the node stops.
    let _ = inputs.send(PeerInput::Reply(reply?)).await;
    Ok(())
}

/// A request counts as large if it gets at least this much extra time.
const LARGE: Duration = Duration::from_millis(500);

/// The index of an append's first entry.
fn large_after(message: &Message) -> Option<u64> {
    match &message.body {
        Body::Append { prev, .. } => Some(prev.index + 1),
        _ => None,
    }
}

/// The extra time allowed for a large request: about one second per 128 KiB of entries. Without it,
/// the reply could always miss the deadline and the same entries would be resent forever.
fn transfer_time(message: &Message) -> Duration {
    const BYTES_PER_MS: usize = 128;
    let Body::Append { entries, .. } = &message.body else { return Duration::ZERO };
    let bytes = |entry: &Entry| match &entry.payload {
        Payload::Command(command) => command.len(),
        Payload::Noop | Payload::Membership(_) => 0,
    };
    let bytes: usize = entries.iter().map(bytes).sum();
    Duration::from_millis((bytes / BYTES_PER_MS) as u64)
}

/// Sends one request and reads its reply.
async fn call_peer(
    channel: Channel,
    settings: &LinkSettings,
    message: Message,
) -> Result<Message, Status> {
    let mut client = RaftClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let header = convert::header(&settings.config.cluster_id, &message);
    let request = message.request;
    let (header, body) = match message.body {
        Body::Vote { last, pre_vote, transfer } => {
            let (last_index, last_term) = (last.index, last.term);
            let request = wire::VoteRequest { header, last_index, last_term, pre_vote, transfer };
            let reply = client.request_vote(request).await?.into_inner();
            (reply.header, Body::VoteReply { granted: reply.granted, pre_vote: reply.pre_vote })
        }
        Body::Append { prev, entries, commit, round } => {
            let entries = entries.iter().map(convert::entry_to_wire).collect();
            let (prev_index, prev_term) = (prev.index, prev.term);
            let request =
                wire::AppendRequest { header, prev_index, prev_term, entries, commit, round };
            let mut reply = client.append_entries(request).await?.into_inner();
            let header = reply.header.take();
            (header, convert::append_reply_from_wire(&reply))
        }
        Body::TimeoutNow => {
            let reply = client.timeout_now(wire::TimeoutNowRequest { header }).await?.into_inner();
            (reply.header, Body::TimeoutNowReply)
        }
        Body::ReadIndex { context } => {
            let request = wire::ReadIndexRequest { header, context };
            let reply = client.read_index(request).await?.into_inner();
            let index = reply.success.then_some(reply.read_index);
            (reply.header, Body::ReadIndexReply { context: reply.context, index })
        }
        other => return Err(Status::internal(format!("not a request: {other:?}"))),
    };
    convert::check_header(header.as_ref(), &settings.config)?;
    convert::message(header, request, body)
}

/// Sends a snapshot and always reports the result to the core.
async fn install(
    channel: Channel,
    settings: &LinkSettings,
    inputs: &mpsc::Sender<PeerInput>,
    message: &Message,
    data: &Bytes,
) -> Result<(), Status> {
    let header = convert::header(&settings.config.cluster_id, message);
    let sent = match &message.body {
        Body::Snapshot { meta, round } => {
            peer::send(channel, header, meta, *round, data, settings.config.snapshot_chunk_bytes)
                .await
        }
        other => Err(Status::internal(format!("not a snapshot: {other:?}"))),
    };
    let delivered = sent.is_ok();
    let result = match sent {
        Ok(reply) => {
            let body = Body::SnapshotReply { matched: reply.match_index, round: reply.round };
            let reply = convert::message(reply.header, message.request, body);
            deliver(inputs, reply).await
        }
        Err(status) => Err(status),
    };
    let _ = inputs.send(PeerInput::SnapshotSent { peer: settings.peer, delivered }).await;
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_drops_its_oldest_message() {
        let queue = Queue::default();
        for request in 0..=QUEUE_MAX as u64 {
            let message = Message { from: 1, to: 2, term: 1, request, body: Body::TimeoutNow };
            queue.push((message, None));
        }
        let (first, _) = queue.pop().unwrap();
        assert_eq!(first.request, 1);
        assert_eq!(std::iter::from_fn(|| queue.pop()).count(), QUEUE_MAX - 1);
    }
}
