//! A small key-value server on openraft. Comments that begin with "Testing:" mark what exists only for Whitewater.

mod api;
mod files;
mod log;
mod machine;
mod network;
mod trace;

use std::collections::BTreeMap;
use std::error::Error;
use std::io::Cursor;
use std::path::PathBuf;
use std::sync::Arc;

use clap::{ArgAction, Parser};
use openraft::error::{InitializeError, RaftError};
use openraft::{BasicNode, TokioRuntime};
use tokio::net::TcpListener;
use tracing_subscriber::filter::LevelFilter;

openraft::declare_raft_types!(
    /// The response to a command says whether it changed anything.
    pub Types: D = machine::Command, R = bool, NodeId = u64, Node = BasicNode,
    Entry = Entry, SnapshotData = Cursor<Vec<u8>>, AsyncRuntime = TokioRuntime
);

type Raft = openraft::Raft<Types>;
type Entry = openraft::Entry<Types>;
type LogId = openraft::LogId<u64>;
type Vote = openraft::Vote<u64>;

#[derive(Parser)]
struct Flags {
    #[arg(long)]
    id: u64,
    /// The data folder, which must exist.
    #[arg(long)]
    dir: PathBuf,
    /// The address for clients.
    #[arg(long)]
    http: String,
    /// The address for other nodes.
    #[arg(long)]
    raft: String,
    /// The first voters, as ID=ADDRESS,ID=ADDRESS.
    #[arg(long, value_delimiter = ',', value_parser = member)]
    voters: Vec<(u64, BasicNode)>,
    /// Wait to be added to an existing cluster.
    #[arg(long)]
    join: bool,
    /// Testing: with false, the log is purged whenever openraft says so.
    #[arg(long, default_value_t = true, action = ArgAction::Set)]
    purge_waits: bool,
    #[command(flatten)]
    config: openraft::Config,
}

fn member(text: &str) -> Result<(u64, BasicNode), Box<dyn Error + Send + Sync>> {
    let (id, address) = text.split_once('=').ok_or("expected ID=ADDRESS")?;
    Ok((id.parse()?, BasicNode::new(address)))
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let flags = Flags::parse();
    tracing_subscriber::fmt().with_max_level(LevelFilter::WARN).init();
    let tracer = trace::Tracer::new(flags.id)?; // Testing: every use of it.
    let machine = machine::Machine::open(&flags.dir, tracer.clone())?;
    let snapshots = flags.purge_waits.then(|| machine.saved.subscribe());
    let log = log::Log::open(&flags.dir, snapshots, tracer.clone())?;
    tracer.boot(&log.contents(), &machine.state());

    let config = Arc::new(flags.config.validate()?);
    let raft = Raft::new(flags.id, config, network::Network, log.clone(), machine.clone()).await?;
    if !flags.join {
        // Every first voter may do this, with the same list. One that already has a log is refused.
        match raft.initialize(BTreeMap::from_iter(flags.voters)).await {
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
            Err(error) => return Err(error.into()),
        }
    }
    tokio::spawn(network::serve(TcpListener::bind(flags.raft).await?, raft.clone()));
    let mut metrics = raft.metrics();
    tokio::spawn(api::serve(TcpListener::bind(flags.http).await?, api::App { raft, log, machine }));

    // openraft stops after a storage error or a panic, and the process must not outlive it.
    while metrics.changed().await.is_ok() {
        metrics.borrow().running_state.clone()?;
    }
    Err("openraft has stopped".into())
}
