//! Raft's messages between nodes: one line of JSON for each request and each response.

use std::io;

use openraft::BasicNode;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, VoteRequest, VoteResponse,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::machine::{Raft, Snapshot, State};
use crate::trace::Tracer;
use crate::types::{Types, Vote};

type Connection = BufReader<TcpStream>;

#[derive(Serialize, Deserialize)]
enum Request {
    Append(AppendEntriesRequest<Types>),
    Vote(VoteRequest<Types>),
    Snapshot(Vote, State),
}

async fn send(connection: &mut Connection, message: impl Serialize) -> io::Result<()> {
    let line = serde_json::to_string(&message)? + "\n";
    connection.write_all(line.as_bytes()).await
}

async fn receive<T: DeserializeOwned>(connection: &mut Connection) -> io::Result<T> {
    let mut line = String::new();
    connection.read_line(&mut line).await?;
    Ok(serde_json::from_str(&line)?)
}

pub async fn serve(listener: TcpListener, raft: Raft, tracer: Tracer) -> io::Result<()> {
    loop {
        tokio::spawn(answer(listener.accept().await?.0, raft.clone(), tracer.clone()));
    }
}

/// Answers requests until the connection fails.
async fn answer(stream: TcpStream, raft: Raft, tracer: Tracer) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let connection = &mut BufReader::new(stream);
    loop {
        match receive(connection).await? {
            Request::Append(request) => {
                let response = raft.append_entries(request).await;
                send(connection, response.map_err(io::Error::other)?).await?;
            }
            Request::Vote(request) => {
                let response = raft.vote(request).await.map_err(io::Error::other)?;
                if response.vote_granted {
                    tracer.granted(&response.vote, response.last_log_id);
                }
                send(connection, response).await?;
            }
            Request::Snapshot(vote, state) => {
                let response = raft.install_full_snapshot(vote, state.into_snapshot()).await;
                send(connection, response.map_err(io::Error::other)?).await?;
            }
        }
    }
}

pub struct Dialer;

impl RaftNetworkFactory<Types> for Dialer {
    type Network = Peer;

    async fn new_client(&mut self, _id: u64, node: &BasicNode) -> Peer {
        Peer { address: node.addr.clone(), idle: None }
    }
}

pub struct Peer {
    address: String,
    idle: Option<Connection>,
}

impl Peer {
    async fn call<T: DeserializeOwned>(
        &mut self,
        request: Request,
        option: RPCOption,
    ) -> Result<T, Unreachable<Types>> {
        let exchange = async {
            // A call that fails or is cancelled drops its connection, so that a late response
            // cannot be taken for the next one.
            let mut connection = match self.idle.take() {
                Some(connection) => connection,
                None => BufReader::new(TcpStream::connect(&self.address).await?),
            };
            connection.get_ref().set_nodelay(true)?;
            send(&mut connection, request).await?;
            let response = receive(&mut connection).await?;
            self.idle = Some(connection);
            Ok::<T, io::Error>(response)
        };
        let response = tokio::time::timeout(option.hard_ttl().max(TIMEOUT_MIN), exchange).await;
        response.unwrap_or_else(|late| Err(late.into())).map_err(|error| Unreachable::new(&error))
    }
}

/// openraft allows an append one heartbeat interval, which a slow fsync can exceed.
const TIMEOUT_MIN: std::time::Duration = std::time::Duration::from_millis(500);

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = State;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        Ok(self.call(Request::Append(request), option).await?)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        Ok(self.call(Request::Vote(request), option).await?)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        _cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        Ok(self.call(Request::Snapshot(vote, snapshot.snapshot), option).await?)
    }
}
