//! The HTTP API. After a 4xx status, a request has had no effect. After a 5xx, it may still have one.

use std::collections::BTreeSet;
use std::io;
use std::sync::mpsc::Sender;

use axum::Router;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{Method, StatusCode, Uri};
use axum::serve::ListenerExt;
use raft::prelude::ConfChangeType;
use tokio::sync::oneshot;

use crate::node::Input;
use crate::state::Command;

pub enum Request {
    Read(String),
    Write(Command),
    Status,
    Change(ConfChangeType, u64),
    SetVoters(BTreeSet<u64>),
    Transfer(u64),
    Snapshot,
}

pub type Response = (StatusCode, String);
pub type Reply = oneshot::Sender<Response>;

fn parse(method: &str, path: &str, body: String) -> Option<Request> {
    use ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
    Some(match (method, &Vec::from_iter(path.split('/').skip(1))[..]) {
        ("GET", &["kv", key]) => Request::Read(key.into()),
        ("PUT", &["kv", key]) => Request::Write(Command::Put { key: key.into(), value: body }),
        ("DELETE", &["kv", key]) => Request::Write(Command::Delete { key: key.into() }),
        ("POST", &["kv", key, "append"]) => {
            Request::Write(Command::Append { key: key.into(), value: body })
        }
        ("POST", &["kv", key, "cas"]) => {
            let (old, new) = serde_json::from_str(&body).ok()?;
            Request::Write(Command::Cas { key: key.into(), old, new })
        }
        ("GET", ["status"]) => Request::Status,
        ("PUT", ["learners", id]) => Request::Change(AddLearnerNode, id.parse().ok()?),
        ("PUT", ["voters", id]) => Request::Change(AddNode, id.parse().ok()?),
        ("PUT", ["voters"]) => Request::SetVoters(serde_json::from_str(&body).ok()?),
        ("DELETE", ["members", id]) => Request::Change(RemoveNode, id.parse().ok()?),
        ("PUT", ["leader", id]) => Request::Transfer(id.parse().ok()?),
        ("POST", ["snapshot"]) => Request::Snapshot,
        _ => return None,
    })
}

async fn handle(inputs: State<Sender<Input>>, method: Method, uri: Uri, body: String) -> Response {
    let Some(request) = parse(method.as_str(), uri.path(), body) else {
        return (StatusCode::BAD_REQUEST, "no such request".into());
    };
    let (reply, response) = oneshot::channel();
    _ = inputs.send(Input::Client(request, reply));
    response.await.unwrap_or((StatusCode::SERVICE_UNAVAILABLE, "the outcome is unknown".into()))
}

#[tokio::main(flavor = "current_thread")]
pub async fn serve(listener: std::net::TcpListener, inputs: Sender<Input>) -> io::Result<()> {
    listener.set_nonblocking(true)?;
    let listener = tokio::net::TcpListener::from_std(listener)?;
    let router = Router::new().fallback(handle).layer(DefaultBodyLimit::disable());
    let listener = listener.tap_io(|stream| _ = stream.set_nodelay(true));
    axum::serve(listener, router.with_state(inputs)).await
}
