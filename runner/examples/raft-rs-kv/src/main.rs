//! A small key-value server on raft-rs. Comments that begin with "Testing:" mark what exists only for Whitewater.

mod api;
mod network;
mod node;
mod state;
mod store;
mod trace;

use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::{Mutex, mpsc};
use std::thread;

use clap::{ArgAction, Parser};
use slog::{Drain, Logger, o};
use slog_term::{FullFormat, PlainSyncDecorator};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

#[derive(Parser)]
struct Flags {
    /// The node's position in --peers, from 1.
    #[arg(long)]
    id: u64,
    /// The data folder, which must exist.
    #[arg(long)]
    dir: PathBuf,
    /// The address for clients.
    #[arg(long)]
    http: SocketAddr,
    /// The Raft addresses of all nodes, separated by commas. They are the first voters.
    #[arg(long, value_delimiter = ',', required = true)]
    peers: Vec<SocketAddr>,
    /// The number of entries between snapshots.
    #[arg(long, default_value_t = 10_000)]
    snapshot_entries: u64,
    /// The number of entries that stay in the log behind a snapshot, for slow followers.
    #[arg(long, default_value_t = 1_000)]
    kept_entries: u64,
    #[arg(long, default_value_t = true, action = ArgAction::Set)]
    pre_vote: bool,
    #[arg(long, default_value_t = false, action = ArgAction::Set)]
    batch_append: bool,
    #[arg(long, default_value_t = 1 << 20)]
    max_size_per_msg: u64,
    #[arg(long, default_value_t = 256)]
    max_inflight_msgs: usize,
}

fn main() -> Result {
    let flags = Flags::parse();
    let own = flags.peers.get(flags.id.wrapping_sub(1) as usize).ok_or("--id is not in --peers")?;
    let format = FullFormat::new(PlainSyncDecorator::new(std::io::stderr())).build();
    let logger =
        Logger::root(Mutex::new(format).filter_level(slog::Level::Info).ignore_res(), o!());

    let (inputs, inbox) = mpsc::channel();
    let store = store::Store::open(&flags.dir, 1..=flags.peers.len() as u64)?;
    let peers = flags.peers.iter().map(|address| network::connect(*address, inputs.clone()));
    let node = node::Node::new(&flags, store, (1..).zip(peers).collect(), &logger)?;
    let (for_peers, for_clients) = (TcpListener::bind(own)?, TcpListener::bind(flags.http)?);
    network::listen(for_peers, inputs.clone());
    thread::spawn(move || api::serve(for_clients, inputs));
    // After a failed sync, nobody knows what is on the disk. So any storage error ends the process.
    node.run(&inbox)
}
