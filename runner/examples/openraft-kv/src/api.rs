//! The HTTP API. After a 4xx status, a request has had no effect. After a 5xx, it may still have one.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;

use axum::Router;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{Method, StatusCode, Uri};
use axum::serve::ListenerExt;
use openraft::error::{ClientWriteError, RaftError};
use openraft::{BasicNode, ChangeMembers};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::log::Log;
use crate::machine::{Command, Machine};
use crate::{LogId, Raft};

#[derive(Clone)]
pub struct App {
    pub raft: Raft,
    pub log: Log,
    pub machine: Machine,
}

type Response = (StatusCode, String);
type WriteError = RaftError<u64, ClientWriteError<u64, BasicNode>>;

pub async fn serve(listener: TcpListener, app: App) -> std::io::Result<()> {
    let handle = |State(app): State<App>, method: Method, uri: Uri, body: String| async move {
        let response = app.route(method.as_str(), uri.path(), body).await;
        response.unwrap_or_else(|error| (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))
    };
    let router = Router::new().fallback(handle).layer(DefaultBodyLimit::disable()).with_state(app);
    axum::serve(listener.tap_io(|stream| _ = stream.set_nodelay(true)), router).await
}

fn ok(body: impl ToString) -> Response {
    (StatusCode::OK, body.to_string())
}

fn failure(error: WriteError) -> Response {
    match error {
        RaftError::APIError(ClientWriteError::ChangeMembershipError(refusal)) => {
            (StatusCode::CONFLICT, refusal.to_string())
        }
        // `ForwardToLeader` also answers an entry that was truncated here, which another node may still commit.
        _ => (StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
    }
}

impl App {
    async fn route(
        &self,
        method: &str,
        path: &str,
        body: String,
    ) -> Result<Response, Box<dyn Error + Send + Sync>> {
        let one = |id: &str| id.parse().map(|id: u64| BTreeSet::from([id]));
        Ok(match (method, &Vec::from_iter(path.split('/').skip(1))[..]) {
            ("GET", &["kv", key]) => self.read(key).await,
            ("PUT", &["kv", key]) => {
                self.write(Command::Put { key: key.into(), value: body }).await
            }
            ("DELETE", &["kv", key]) => self.write(Command::Delete { key: key.into() }).await,
            ("POST", &["kv", key, "append"]) => {
                self.write(Command::Append { key: key.into(), value: body }).await
            }
            ("POST", &["kv", key, "cas"]) => {
                let (old, new) = serde_json::from_str(&body)?;
                self.write(Command::Cas { key: key.into(), old, new }).await
            }
            ("GET", ["status"]) => ok(self.status()),
            ("PUT", ["members", id]) => {
                let added = self.raft.add_learner(id.parse()?, BasicNode::new(body), false).await;
                added.map_or_else(failure, |_| ok(""))
            }
            ("PUT", ["members", id, "address"]) => {
                let nodes = BTreeMap::from([(id.parse()?, BasicNode::new(body))]);
                self.change(ChangeMembers::SetNodes(nodes), true).await
            }
            ("DELETE", ["members", id]) => self.remove(id.parse()?).await,
            ("PUT", ["voters"]) => {
                self.change(ChangeMembers::ReplaceAllVoters(serde_json::from_str(&body)?), true)
                    .await
            }
            ("PUT", ["voters", id]) => {
                self.change(ChangeMembers::AddVoterIds(one(id)?), true).await
            }
            ("DELETE", ["voters", id]) => {
                self.change(ChangeMembers::RemoveVoters(one(id)?), true).await
            }
            ("POST", ["snapshot"]) => self.raft.trigger().snapshot().await.map(|()| ok(""))?,
            ("POST", ["purge"]) => {
                self.raft.trigger().purge_log(u64::MAX).await.map(|()| ok(""))?
            }
            ("POST", ["elect"]) => self.raft.trigger().elect().await.map(|()| ok(""))?,
            _ => (StatusCode::BAD_REQUEST, "no such request".into()),
        })
    }

    fn redirect(&self) -> Option<Response> {
        let metrics = self.raft.metrics();
        let (id, leader) = (metrics.borrow().id, metrics.borrow().current_leader);
        let body = || json!({ "leader": leader }).to_string();
        (leader != Some(id)).then(|| (StatusCode::MISDIRECTED_REQUEST, body()))
    }

    async fn read(&self, key: &str) -> Response {
        if let Err(error) = self.raft.ensure_linearizable().await {
            return self.redirect().unwrap_or((StatusCode::SERVICE_UNAVAILABLE, error.to_string()));
        }
        self.machine.state().table.get(key).map_or((StatusCode::NOT_FOUND, String::new()), ok)
    }

    async fn write(&self, command: Command) -> Response {
        if let Some(redirect) = self.redirect() {
            return redirect;
        }
        let written = self.raft.client_write(command).await;
        written.map_or_else(failure, |it| ok(json!({ "changed": it.data })))
    }

    /// With `retain`, a node that loses its vote stays as a learner.
    async fn change(&self, change: ChangeMembers<u64, BasicNode>, retain: bool) -> Response {
        self.raft.change_membership(change, retain).await.map_or_else(failure, |_| ok(""))
    }

    /// openraft has different requests for voters and learners.
    async fn remove(&self, id: u64) -> Response {
        let members = self.raft.metrics().borrow().membership_config.clone();
        if members.voter_ids().any(|voter| voter == id) {
            return self.change(ChangeMembers::RemoveVoters([id].into()), false).await;
        }
        self.change(ChangeMembers::RemoveNodes([id].into()), false).await
    }

    /// Testing: each field enables more checks.
    fn status(&self) -> Value {
        let index = |id: Option<LogId>| id.map_or(0, |id| id.index);
        let metrics = self.raft.metrics().borrow().clone();
        let members = metrics.membership_config.membership();
        let mut voters = members.get_joint_config().iter().rev().cloned();
        let (log, state) = (self.log.contents(), self.machine.state());
        let last = log.last().max(state.applied);
        json!({
            "role": metrics.state,
            "leader": metrics.current_leader,
            "term": metrics.current_term,
            "last_index": index(last),
            "last_term": last.map_or(0, |id| id.leader_id.term),
            "commit": index(log.committed.max(state.applied)),
            "applied": index(state.applied),
            "hash": state.hash,
            "snapshot_index": index(*self.machine.saved.borrow()),
            "voters": voters.next().unwrap_or_default(),
            "outgoing": voters.next().unwrap_or_default(),
            "learners": Vec::from_iter(members.learner_ids()),
            "members_index": index(*metrics.membership_config.log_id()),
        })
    }
}
