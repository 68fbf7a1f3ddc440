//! `whitewater server`: runs one node of the bundled server in the foreground.
//!
//! This file has only the command line; the server is in `whitewater-server`. `whitewater run` and
//! `whitewater cluster` start their nodes with this command.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::ValueEnum;
use clap::builder::RangedU64ValueParser;
use whitewater_engine::error as error_message;
use whitewater_raft::{NodeId, ReadMode};
use whitewater_schedule::plan::{ELECTIONS, Elections, SEGMENT_BYTES};
use whitewater_schedule::timing::DurationError;
use whitewater_server::node::SnapshotPolicy;
use whitewater_server::{AnyMutant, Config, ServeError, Slowness, TlsFiles};

use crate::campaign::child_run;
use crate::console::exit::Exit;
use crate::console::flags::duration;
use crate::console::progress::print_error;
use crate::console::signals::Signals;

#[derive(Debug, clap::Args)]
#[command(after_long_help = mutants_help())]
pub(crate) struct ServerArguments {
    /// This node's number, starting at 1
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..), help_heading = "Cluster")]
    node_id: NodeId,
    /// Name of the cluster. Nodes with a different name are rejected
    #[arg(long, value_name = "TEXT", default_value = "whitewater", help_heading = "Cluster")]
    cluster_id: String,
    /// Address to listen on for clients and peers
    #[arg(long, value_name = "IP:PORT", help_heading = "Cluster")]
    listen: SocketAddr,
    /// Address of another node; repeat for each peer. An address from a later membership change
    /// takes precedence
    #[arg(long = "peer", value_name = "N=HOST:PORT", value_parser = parse_peer, help_heading = "Cluster")]
    peers: Vec<(NodeId, String)>,
    /// Address to which clients are redirected for node N, if it differs from --peer
    #[arg(long = "client-address", value_name = "N=HOST:PORT", value_parser = parse_peer, help_heading = "Cluster")]
    client_addresses: Vec<(NodeId, String)>,
    /// Folder for the log, snapshots and node identity. Created if it does not exist
    #[arg(long, value_name = "DIR", help_heading = "Storage")]
    data_dir: PathBuf,
    /// Append one JSON line per Raft event to this file
    #[arg(long, value_name = "FILE", help_heading = "Logging and metrics")]
    trace: Option<PathBuf>,
    /// Record all inputs and outputs of the Raft core, for `replay-journal`. Each start gets its
    /// own file: n1.journal becomes n1-boot1.journal
    #[arg(long, value_name = "FILE", help_heading = "Logging and metrics")]
    journal: Option<PathBuf>,
    /// Range of the randomized election timeout
    #[arg(long, value_name = "MIN-MAX", default_value = "300ms-600ms", value_parser = parse_range, help_heading = "Raft")]
    election_timeout: (Duration, Duration),
    /// Which protections against disruptive elections to use (pre-vote, CheckQuorum)
    #[arg(long, env = ELECTIONS, value_enum, default_value_t, help_heading = "Raft")]
    elections: Elections,
    /// Interval between a leader's heartbeats
    #[arg(long, value_name = "TIME", default_value = "50ms", value_parser = parse_duration, help_heading = "Raft")]
    heartbeat: Duration,
    /// Length of one tick of the protocol's clock
    #[arg(long, value_name = "TIME", default_value = "10ms", value_parser = parse_duration, help_heading = "Raft")]
    tick: Duration,
    /// How linearizable reads are served
    #[arg(long, value_enum, default_value_t = Reads::Index, help_heading = "Raft")]
    read_mode: Reads,
    /// Maximum unacknowledged appends per follower. More hide latency; fewer make larger batches
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = RangedU64ValueParser::<usize>::new().range(1..), help_heading = "Raft")]
    appends_in_flight: usize,
    /// Minimum entries in an append that is sent while another is unacknowledged. Use 1 for
    /// high-latency links with few writes
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = RangedU64ValueParser::<usize>::new().range(1..), help_heading = "Raft")]
    append_entries_min: usize,
    /// Take a snapshot and compact the log every N entries, or never if 0
    #[arg(long, value_name = "N", default_value_t = 10_000, help_heading = "Storage")]
    snapshot_entries: u64,
    /// Take a snapshot and compact the log every N bytes of commands, or never if 0
    #[arg(long, value_name = "N", default_value_t = 16 << 20, help_heading = "Storage")]
    snapshot_bytes: u64,
    /// Chunk size for sending a snapshot to a peer, in bytes
    #[arg(long, value_name = "N", default_value_t = 256 << 10, value_parser = parse_chunk, help_heading = "Raft")]
    snapshot_chunk_bytes: usize,
    /// Size of a log segment file in bytes, at least 4096
    #[arg(long, env = SEGMENT_BYTES, value_name = "N", default_value_t = 2 << 20, help_heading = "Storage")]
    segment_bytes: usize,
    /// Timeout for requests that do not set their own deadline
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = parse_duration, help_heading = "Clients")]
    request_deadline: Duration,
    /// Idle time after which a client session expires
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = parse_duration, help_heading = "Clients")]
    session_expiry: Duration,
    #[command(flatten)]
    tls: TlsArguments,
    /// Serve Prometheus metrics at /metrics on this address
    #[arg(long, value_name = "IP:PORT", help_heading = "Logging and metrics")]
    metrics: Option<SocketAddr>,
    /// Start as a non-member, and wait to be added to the peers' cluster with `kv member add`
    #[arg(long, help_heading = "Cluster")]
    join: bool,
    /// Run with a deliberate bug, to test a checker. --help lists the mutants
    #[arg(long, value_name = "NAME", help_heading = "Testing")]
    mutant: Option<AnyMutant>,
    /// Slow the server down by this much, to test `compare`
    #[arg(long, value_name = "PERCENT", hide = true)]
    slow: Option<Slowness>,
    /// Seed for the election timeouts, to make them repeatable
    #[arg(long, value_name = "N", help_heading = "Testing")]
    seed: Option<u64>,
    /// When to colour the log
    #[arg(long, value_enum, default_value_t = Color::Auto, help_heading = "Logging and metrics")]
    color: Color,
    /// Also log votes and pre-votes. Use -vv to log every event
    #[arg(short, long, action = clap::ArgAction::Count, help_heading = "Logging and metrics")]
    verbose: u8,
}

/// The TLS flags, shared by the server and its clients.
#[derive(Debug, clap::Args)]
pub(crate) struct TlsArguments {
    /// Certificate in PEM format. Enables mutual TLS, so all nodes and clients need one
    #[arg(long, global = true, value_name = "FILE", requires_all = ["tls_key", "tls_ca"], help_heading = "TLS")]
    tls_cert: Option<PathBuf>,
    /// Private key for --tls-cert
    #[arg(long, global = true, value_name = "FILE", requires = "tls_cert", help_heading = "TLS")]
    tls_key: Option<PathBuf>,
    /// Certificate of the CA that signed the node and client certificates
    #[arg(long, global = true, value_name = "FILE", requires = "tls_cert", help_heading = "TLS")]
    tls_ca: Option<PathBuf>,
}

impl TlsArguments {
    pub(crate) fn files(self) -> Option<TlsFiles> {
        Some(TlsFiles { cert: self.tls_cert?, key: self.tls_key?, ca: self.tls_ca? })
    }
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Reads {
    /// ReadIndex: confirm leadership with a heartbeat round that starts after the read
    Index,
    /// Append every read to the log: slow, but simple and safe
    Log,
    /// Use a leader lease: no round trip, but reads can be stale after a pause or clock skew
    Lease,
}

/// When to colour the output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Color {
    /// If the output is a terminal and NO_COLOR is not set
    Auto,
    /// Always use colour
    Always,
    /// Never use colour
    Never,
}

impl From<Color> for anstream::ColorChoice {
    fn from(color: Color) -> Self {
        match color {
            Color::Auto => anstream::ColorChoice::Auto,
            Color::Always => anstream::ColorChoice::Always,
            Color::Never => anstream::ColorChoice::Never,
        }
    }
}

impl ServerArguments {
    fn config(self) -> Result<Config, ServeError> {
        let defaults = Config::new(self.node_id, &self.cluster_id, self.listen, self.data_dir);
        Ok(Config {
            peers: each_once("--peer", self.peers)?,
            client_addresses: each_once("--client-address", self.client_addresses)?,
            trace: self.trace,
            journal: self.journal,
            tick: self.tick,
            election_timeout_min: self.election_timeout.0,
            election_timeout_max: self.election_timeout.1,
            heartbeat: self.heartbeat,
            pre_vote: self.elections.has_pre_vote(),
            check_quorum: self.elections.checks_quorum(),
            read_mode: match self.read_mode {
                Reads::Index => ReadMode::Index,
                Reads::Log => ReadMode::Log,
                Reads::Lease => ReadMode::Lease,
            },
            mutant: self.mutant.and_then(AnyMutant::general),
            slow: self.slow,
            appends_in_flight: self.appends_in_flight,
            append_entries_min: self.append_entries_min,
            snapshots: SnapshotPolicy {
                entries: self.snapshot_entries,
                bytes: self.snapshot_bytes,
            },
            snapshot_chunk_bytes: self.snapshot_chunk_bytes,
            segment_bytes: self.segment_bytes,
            request_deadline: self.request_deadline,
            session_expiry: self.session_expiry,
            tls: self.tls.files(),
            metrics: self.metrics,
            join: self.join,
            color: self.color.into(),
            verbosity: self.verbose,
            seed: self.seed,
            ..defaults
        })
    }
}

/// Runs the node until SIGTERM or SIGINT; both stop it gracefully.
pub(crate) fn run(arguments: ServerArguments) -> Result<Exit> {
    abort_on_panic();
    // One thread is enough: the node is a single event loop, and several nodes share a machine.
    let served = child_run::block_on(async {
        let mut signals = Signals::listen()?;
        let stop = async move {
            signals.next().await;
        };
        let mutant = arguments.mutant;
        let config = match arguments.config() {
            Ok(config) => config,
            Err(error) => return anyhow::Ok(Err(error)),
        };
        // Spawn a task, because waking the future in `block_on` costs an eventfd write and an epoll
        // call every time, even from the runtime's own thread.
        let node = tokio::spawn(whitewater_server::serve_as(config, mutant, stop));
        node.await.context("run the node")
    })?;
    let Err(error) = served else { return Ok(Exit::Pass) };
    let exit = match error.exit_code() {
        2 => Exit::Usage,
        4 => Exit::Environment,
        _ => Exit::Internal,
    };
    print_error(&format!("error: {}", error_message::format_error(&error.into())));
    Ok(exit)
}

/// Aborts the process if any thread panics. Otherwise a half-dead node would keep answering
/// requests.
fn abort_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::abort();
    }));
}

fn each_once(
    flag: &str,
    pairs: Vec<(NodeId, String)>,
) -> Result<BTreeMap<NodeId, String>, ServeError> {
    let mut found = BTreeMap::new();
    for (node, address) in pairs {
        if found.insert(node, address).is_some() {
            return Err(ServeError::Config(format!("{flag} names node {node} twice")));
        }
    }
    Ok(found)
}

const EXAMPLE: &str = "\
Examples:
  # Node 1 of a three-node cluster
  whitewater server --node-id 1 --listen 127.0.0.1:7101 --peer 2=127.0.0.1:7102 --peer 3=127.0.0.1:7103 --data-dir n1";

fn mutants_help() -> String {
    let lines = AnyMutant::all().map(|it| format!("  {it:<25} {}\n", it.broken()));
    format!("{EXAMPLE}\n\nMutants, each of which breaks one rule:\n{}", lines.collect::<String>())
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidValue {
    #[error("{text:?} is not of the form 2=HOST:PORT")]
    Peer { text: String },
    #[error("{text:?} is not a number of bytes above 0")]
    Chunk { text: String },
    #[error("expected a chunk size of at most 8 MiB")]
    ChunkTooLarge,
    #[error("{text:?} is not a duration: {why}")]
    Duration { text: String, why: DurationError },
}

fn parse_peer(text: &str) -> Result<(NodeId, String), InvalidValue> {
    let wrong = || InvalidValue::Peer { text: text.to_owned() };
    let (node, address) = text.split_once('=').ok_or_else(wrong)?;
    let (host, port) = address.rsplit_once(':').ok_or_else(wrong)?;
    let node: NodeId = node.parse().map_err(|_| wrong())?;
    port.parse::<u16>().map_err(|_| wrong())?;
    if node == 0 || host.is_empty() {
        return Err(wrong());
    }
    Ok((node, address.to_owned()))
}

fn parse_chunk(text: &str) -> Result<usize, InvalidValue> {
    match text.parse() {
        Ok(0) | Err(_) => Err(InvalidValue::Chunk { text: text.to_owned() }),
        // A chunk must fit in one protocol message.
        Ok(bytes) if bytes > 8 << 20 => Err(InvalidValue::ChunkTooLarge),
        Ok(bytes) => Ok(bytes),
    }
}

fn parse_range(text: &str) -> Result<(Duration, Duration), InvalidValue> {
    let (min, max) = text.split_once('-').unwrap_or((text, text));
    Ok((parse_duration(min)?, parse_duration(max)?))
}

pub(crate) fn parse_duration(text: &str) -> Result<Duration, InvalidValue> {
    duration(text).map_err(|why| InvalidValue::Duration { text: text.to_owned(), why })
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        server: ServerArguments,
    }

    fn parse(line: &str) -> Result<ServerArguments, clap::Error> {
        Line::try_parse_from(format!("whitewater {line}").split(' ')).map(|line| line.server)
    }

    #[test]
    fn a_whole_line_becomes_a_config() {
        let line = "--node-id 1 --listen 127.0.0.1:7101 --peer 2=h:7102 --peer 3=h:7103 \
                    --data-dir d --election-timeout 200ms-1s --mutant no-dedupe -vv";
        let config = parse(line).unwrap().config().unwrap();
        config.check().unwrap();
        assert_eq!(config.peers.len(), 2);
        assert_eq!(config.election_timeout_max, Duration::from_secs(1));
        assert_eq!(
            (config.mutant, config.verbosity),
            (Some(whitewater_server::Mutant::NoDedupe), 2)
        );
    }

    #[test]
    fn mistakes_are_named() {
        let base = "--node-id 1 --listen 127.0.0.1:7101 --data-dir d";
        for (wrong, expected) in [
            ("--mutant no-dedup", "no-dedupe"),
            ("--peer 2", "2=HOST:PORT"),
            ("--peer 0=h:1", "2=HOST:PORT"),
            ("--heartbeat 5", "not a duration"),
            ("--election-timeout 1s-x", "not a duration"),
            ("--snapshot-chunk-bytes 0", "above 0"),
            ("--tls-cert c.pem", "--tls-key"),
        ] {
            let error = parse(&format!("{base} {wrong}")).unwrap_err().to_string();
            assert!(error.contains(expected), "{wrong}: {error}");
        }
        let twice = parse(&format!("{base} --peer 2=h:1 --peer 2=h:2")).unwrap().config();
        assert!(twice.unwrap_err().to_string().contains("names node 2 twice"));
    }

    #[test]
    fn times_have_units() {
        assert_eq!(parse_duration("300ms"), Ok(Duration::from_millis(300)));
        assert_eq!(parse_duration("2m"), Ok(Duration::from_secs(120)));
        for wrong in ["", "5", "ms", "1d", "-1s", "99999999999999999999s", "18446744073709551615h"]
        {
            assert!(parse_duration(wrong).is_err(), "{wrong}");
        }
    }
}
