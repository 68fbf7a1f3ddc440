//! Raft's messages between nodes, as lines of JSON over TCP.

use std::error::Error;
use std::io;

use openraft::error::{
    Infallible, InstallSnapshotError, PayloadTooLarge, RPCError, RaftError, RemoteError,
    Unreachable,
};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    VoteRequest, VoteResponse,
};
use openraft::{BasicNode, EntryPayload, RaftNetwork, RaftNetworkFactory};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::{Entry, Raft, Types};

/// openraft waits for one heartbeat interval and then sends the same entries again, so a larger batch may never arrive.
const BATCH_BYTES: usize = 1 << 20;

#[derive(Serialize, Deserialize)]
enum Request {
    Append(AppendEntriesRequest<Types>),
    Vote(VoteRequest<u64>),
    Snapshot(InstallSnapshotRequest<Types>),
}

struct Connection(BufReader<TcpStream>);

impl Connection {
    fn new(stream: TcpStream) -> io::Result<Connection> {
        stream.set_nodelay(true)?;
        Ok(Connection(BufReader::new(stream)))
    }

    async fn send(&mut self, message: impl Serialize) -> io::Result<()> {
        self.0.write_all((serde_json::to_string(&message)? + "\n").as_bytes()).await
    }

    async fn receive<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let mut line = String::new();
        self.0.read_line(&mut line).await?;
        Ok(serde_json::from_str(&line)?)
    }
}

pub async fn serve(listener: TcpListener, raft: Raft) {
    loop {
        if let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve_peer(stream, raft.clone()));
        }
    }
}

async fn serve_peer(stream: TcpStream, raft: Raft) -> io::Result<()> {
    let mut peer = Connection::new(stream)?;
    loop {
        match peer.receive().await? {
            Request::Append(request) => peer.send(raft.append_entries(request).await).await?,
            Request::Vote(request) => peer.send(raft.vote(request).await).await?,
            Request::Snapshot(request) => peer.send(raft.install_snapshot(request).await).await?,
        }
    }
}

pub struct Network;

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, id: u64, node: &BasicNode) -> Peer {
        Peer { id, address: node.addr.clone(), idle: None }
    }
}

pub struct Peer {
    id: u64,
    address: String,
    idle: Option<Connection>,
}

type Response<T, E = Infallible> = Result<T, RPCError<u64, BasicNode, RaftError<u64, E>>>;

impl Peer {
    /// A call that fails or is cancelled drops its connection, so that no later call gets its response.
    async fn exchange<T: DeserializeOwned>(&mut self, request: Request) -> io::Result<T> {
        let mut connection = match self.idle.take() {
            Some(connection) => connection,
            None => Connection::new(TcpStream::connect(&self.address).await?)?,
        };
        connection.send(request).await?;
        let response = connection.receive().await?;
        self.idle = Some(connection);
        Ok(response)
    }

    #[expect(clippy::result_large_err, reason = "openraft prescribes this type")]
    async fn call<T, E>(&mut self, request: Request) -> Response<T, E>
    where
        T: DeserializeOwned,
        E: DeserializeOwned + Error,
    {
        let response: Result<T, RaftError<u64, E>> =
            self.exchange(request).await.map_err(|error| Unreachable::new(&error))?;
        response.map_err(|error| RemoteError::new(self.id, error).into())
    }
}

/// How many of these entries fit into one batch.
fn count_fitting(entries: &[Entry]) -> usize {
    let totals = entries.iter().scan(0, |bytes, entry| {
        if let EntryPayload::Normal(command) = &entry.payload {
            *bytes += command.bytes();
        }
        Some(*bytes)
    });
    totals.take_while(|bytes| *bytes <= BATCH_BYTES).count()
}

impl RaftNetwork<Types> for Peer {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Response<AppendEntriesResponse<u64>> {
        let fitting = count_fitting(&request.entries).max(1);
        if fitting < request.entries.len() {
            return Err(PayloadTooLarge::new_entries_hint(fitting as u64).into());
        }
        self.call(Request::Append(request)).await
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        _: RPCOption,
    ) -> Response<VoteResponse<u64>> {
        self.call(Request::Vote(request)).await
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<Types>,
        _: RPCOption,
    ) -> Response<InstallSnapshotResponse<u64>, InstallSnapshotError> {
        self.call(Request::Snapshot(request)).await
    }
}
