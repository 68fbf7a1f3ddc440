//! The clients' API, on just enough HTTP/1.1: `GET`, `PUT` and `POST` of `/kv/KEY`, and `/status`.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use openraft::ReadPolicy;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, ForwardToLeader, RaftError};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use crate::machine::{Machine, Raft};
use crate::types::{Command, Types};

const REQUEST_BYTES_MAX: u64 = 1 << 20;

type Response = (u16, Value);

pub struct Api {
    pub raft: Raft,
    pub machine: Machine,
    /// The HTTP address of each node.
    pub addresses: BTreeMap<u64, String>,
}

#[derive(Deserialize)]
struct Swap {
    old: String,
    new: String,
}

impl Api {
    pub async fn serve(self, listener: TcpListener) -> io::Result<()> {
        let api = Arc::new(self);
        loop {
            tokio::spawn(api.clone().answer(listener.accept().await?.0));
        }
    }

    async fn answer(self: Arc<Self>, stream: TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let mut stream = BufReader::new(stream);
        loop {
            let (head, body) = read_request(&mut stream).await?;
            let mut words = head.split(' ');
            let (method, path) = words.next().zip(words.next()).unwrap_or_default();
            let (status, body) = self.route(method, path, body).await;
            let body = body.to_string();
            let text =
                format!("HTTP/1.1 {status} \r\ncontent-length: {}\r\n\r\n{body}", body.len());
            stream.write_all(text.as_bytes()).await?;
        }
    }

    async fn route(&self, method: &str, path: &str, body: String) -> Response {
        match (method, path.strip_prefix("/kv/").map(str::to_owned)) {
            ("GET", None) if path == "/status" => self.status(),
            ("GET", Some(key)) => self.read(&key).await,
            ("PUT", Some(key)) => self.write(Command { key, old: None, new: body }).await,
            ("POST", Some(key)) => match serde_json::from_str(&body) {
                Ok(Swap { old, new }) => self.write(Command { key, old: Some(old), new }).await,
                Err(error) => (400, json!({ "error": error.to_string() })),
            },
            _ => (404, json!({ "error": "no such path" })),
        }
    }

    async fn read(&self, key: &str) -> Response {
        match self.raft.ensure_linearizable(ReadPolicy::ReadIndex).await {
            Ok(_) => (200, json!({ "value": self.machine.get(key) })),
            Err(error) => match error.forward_to_leader() {
                Some(forward) => self.redirect(forward),
                None => (503, json!({ "error": error.to_string() })),
            },
        }
    }

    async fn write(&self, command: Command) -> Response {
        match self.raft.client_write(command).await {
            Ok(response) => (200, json!({ "done": response.data })),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(to))) => self.redirect(&to),
            // The write may still take effect.
            Err(error) => (503, json!({ "error": error.to_string() })),
        }
    }

    fn redirect(&self, to: &ForwardToLeader<Types>) -> Response {
        (421, json!({ "leader": to.leader_id.and_then(|id| self.addresses.get(&id)) }))
    }

    fn status(&self) -> Response {
        let (applied, checksum) = self.machine.progress();
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let status = json!({
            "leads": metrics.state.is_leader(),
            "leader": metrics.current_leader,
            "term": metrics.current_term,
            "applied": applied.map_or(0, |id| id.index),
            "hash": format!("{checksum:016x}"),
        });
        (200, status)
    }
}

/// Returns the first line and the body of a request.
async fn read_request(stream: &mut BufReader<TcpStream>) -> io::Result<(String, String)> {
    let mut stream = stream.take(REQUEST_BYTES_MAX);
    let (mut head, mut length) = (String::new(), 0);
    stream.read_line(&mut head).await?;
    loop {
        let mut header = String::new();
        if stream.read_line(&mut header).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let Some((name, value)) = header.split_once(':') else { break };
        if name.eq_ignore_ascii_case("content-length") {
            length = value.trim().parse().map_err(io::Error::other)?;
        }
    }
    let mut body = String::new();
    if (stream.take(length).read_to_string(&mut body).await? as u64) < length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok((head, body))
}
