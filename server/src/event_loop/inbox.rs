//! The messages that clients, operators and peers send to the event loop.

use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};
use whitewater_raft::{Chain, MembershipChange, Message, NodeId, Status};

use crate::answer::Answer;
use crate::command::Command;
use crate::transaction::Transaction;

/// The timeout for a status request.
const VIEW_TIME: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) reply: oneshot::Sender<Answer>,
    pub(crate) deadline: Instant,
}

/// A request from a client or an operator.
#[derive(Debug)]
pub(crate) enum ClientRequest {
    Write { command: Command, client: Client },
    Transact { transaction: Transaction, client: Client },
    Coordinate { request: crate::coordination::Request, client: Client },
    Read { key: String, leader_only: bool, client: Client },
    Transfer { target: Option<NodeId>, client: Client },
    Membership { change: MembershipChange, address: Option<String>, client: Client },
    Compact(Client),
    Status(oneshot::Sender<NodeView>),
}

/// An input from a peer or from the link to it.
#[derive(Debug)]
pub(crate) enum PeerInput {
    /// A peer's request, with the channel for the reply.
    Request { message: Message, snapshot: Option<Bytes>, reply: oneshot::Sender<Message> },
    /// A peer's reply to one of this node's requests.
    Reply(Message),
    /// The result of a snapshot transfer.
    SnapshotSent { peer: NodeId, delivered: bool },
}

/// The node's state, for status replies and metrics.
#[derive(Debug)]
pub(crate) struct NodeView {
    pub(crate) status: Status,
    pub(crate) state_hash: Chain,
    pub(crate) chain: Chain,
    pub(crate) boot: u64,
    pub(crate) waiting: usize,
}

impl NodeView {
    /// Requests the state from the event loop. `None` if the loop does not respond or has ended.
    pub(crate) async fn fetch(clients: &mpsc::Sender<ClientRequest>) -> Option<NodeView> {
        let (reply, view) = oneshot::channel();
        let fetched = async {
            clients.send(ClientRequest::Status(reply)).await.ok()?;
            view.await.ok()
        };
        timeout(VIEW_TIME, fetched).await.ok()?
    }
}
