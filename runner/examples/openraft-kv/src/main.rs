//! A small persistent key-value server on openraft that writes a Whitewater trace.
//!
//! `trace.rs` has all the tracing. The log store, the state machine and the vote handler call it,
//! and openraft is unmodified.
//!
//! The environment variable `BUG` switches on one of the planted bugs in `bug.rs`.

mod api;
mod bug;
mod disk;
mod log;
mod machine;
mod network;
mod trace;
mod types;

use std::collections::BTreeMap;
use std::error::Error;
use std::path::Path;
use std::sync::Arc;

use openraft::{BasicNode, Config, SnapshotPolicy};
use tokio::net::TcpListener;

use crate::bug::Bug;
use crate::log::LogStore;
use crate::machine::{Machine, Raft};
use crate::trace::Tracer;

const USAGE: &str = "usage: openraft-kv ID DIR HTTP_ADDRESSES RAFT_ADDRESSES
The addresses of all nodes are separated by commas. ID is this node's position in them, from 1.";

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [id, dir, http, peers] = arguments.as_slice() else { return Err(USAGE.into()) };
    let by_id = |list: &str| (1..).zip(list.split(',').map(str::to_owned)).collect();
    let (http, peers): (BTreeMap<u64, String>, BTreeMap<u64, String>) = (by_id(http), by_id(peers));
    let id: u64 = id.parse().map_err(|_| USAGE)?;
    let clients = TcpListener::bind(http.get(&id).ok_or(USAGE)?).await?;
    let nodes = TcpListener::bind(peers.get(&id).ok_or(USAGE)?).await?;

    let (bug, tracer) = (Bug::from_env()?, Tracer::new(id)?);
    let log = LogStore::open(Path::new(dir), bug, tracer.clone())?;
    let machine = Machine::open(Path::new(dir), bug, tracer.clone())?;
    tracer.boot(log.vote(), log.last(), machine.progress());

    let config = Config {
        heartbeat_interval: 100,
        election_timeout_min: 300,
        election_timeout_max: 600,
        install_snapshot_timeout: 2_000,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(500),
        max_in_snapshot_log_to_keep: 500,
        // The commit index is not stored, so a restarted leader must learn it in an election.
        enable_leader_restore: Some(false),
        ..Config::default()
    };
    let config = Arc::new(config.validate()?);
    let raft = Raft::new(id, config, network::Dialer, log, machine.clone()).await?;
    if id == 1 && !raft.is_initialized().await? {
        let members = peers.into_iter().map(|(id, address)| (id, BasicNode::new(address)));
        raft.initialize(members.collect::<BTreeMap<_, _>>()).await?;
    }
    let api = api::Api { raft: raft.clone(), machine, addresses: http };
    tokio::try_join!(network::serve(nodes, raft, tracer), api.serve(clients))?;
    Ok(())
}
