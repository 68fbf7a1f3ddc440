//! The server's configuration and its validation.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use anstream::ColorChoice;
use whitewater_raft::{NodeId, ReadMode};

use crate::ServeError;
use crate::event_loop::slowness::Slowness;
use crate::mutants::{AnyMutant, Mutant};
use crate::node::SnapshotPolicy;

#[derive(Clone, Debug)]
pub struct Config {
    /// This node's ID, starting at 1.
    pub node_id: NodeId,
    /// The cluster's name. Messages from other clusters are rejected.
    pub cluster_id: String,
    /// The address on which this node serves clients and peers.
    pub listen: SocketAddr,
    /// The `host:port` of each peer. An address that was written to the log when a member was added
    /// takes precedence.
    pub peers: BTreeMap<NodeId, String>,
    /// The addresses given to clients in redirects. For a node that is not listed, the address from
    /// the log is used, then its entry in `peers`, and for this node `listen`.
    pub client_addresses: BTreeMap<NodeId, String>,
    /// The directory for all durable state.
    pub data_dir: PathBuf,
    pub trace: Option<PathBuf>,
    /// The path of the core's journal, if enabled. The boot number is added to the file name.
    pub journal: Option<PathBuf>,
    /// The core's unit of time.
    pub tick: Duration,
    pub election_timeout_min: Duration,
    pub election_timeout_max: Duration,
    pub heartbeat: Duration,
    /// See [`whitewater_raft::Config::pre_vote`].
    pub pre_vote: bool,
    /// See [`whitewater_raft::Config::check_quorum`].
    pub check_quorum: bool,
    pub read_mode: ReadMode,
    /// The mutant to run as. Only for testing a checker.
    pub mutant: Option<Mutant>,
    /// An artificial slowdown. Only for testing a comparison of builds.
    pub slow: Option<Slowness>,
    pub snapshots: SnapshotPolicy,
    pub snapshot_chunk_bytes: usize,
    pub segment_bytes: usize,
    /// The maximum number of appends in flight to one follower. A higher value hides network
    /// latency, and a lower one gives larger, cheaper batches.
    pub appends_in_flight: usize,
    /// The minimum size of an append that is sent while another is in flight. A higher value gives
    /// larger, cheaper batches. 1 sends every entry immediately, which helps on high-latency links.
    pub append_entries_min: usize,
    /// The maximum number of pending commands, and separately of pending reads. The default is far
    /// more than a node can serve within a deadline, and takes a few megabytes.
    pub waiting_max: usize,
    /// The maximum total size of unapplied commands in a leader's log. This excludes requests still
    /// in connections or in the event loop's queue, which holds a few thousand.
    pub uncommitted_bytes_max: u64,
    /// The deadline for requests that do not specify one.
    pub request_deadline: Duration,
    /// The idle timeout of client sessions.
    pub session_expiry: Duration,
    /// The certificates, if TLS is enabled. Clients and peers must then present one too.
    pub tls: Option<TlsFiles>,
    /// The address on which to serve Prometheus metrics, if enabled.
    pub metrics: Option<SocketAddr>,
    /// Start as a non-member that will be added to a running cluster, whose members are `peers`.
    pub join: bool,
    pub color: ColorChoice,
    pub verbosity: u8,
    /// The seed for election timeouts. `None` uses a different one at every start.
    pub seed: Option<u64>,
    /// Whether to fsync durable state. Disable this only for benchmarks.
    pub fsync: bool,
}

impl Config {
    /// The deliberate defects of this server, for its status reply. Empty if there are none.
    pub(crate) fn deliberate_defects(&self, mutant: Option<AnyMutant>) -> String {
        let mutant = mutant.map(|mutant| mutant.to_string());
        let slow = self.slow.map(|slowness| format!("slow={slowness}"));
        mutant.into_iter().chain(slow).collect::<Vec<_>>().join(", ")
    }

    /// The default configuration for a single node without peers.
    pub fn new(node_id: NodeId, cluster_id: &str, listen: SocketAddr, data_dir: PathBuf) -> Config {
        Config {
            node_id,
            cluster_id: cluster_id.to_owned(),
            listen,
            peers: BTreeMap::new(),
            client_addresses: BTreeMap::new(),
            data_dir,
            trace: None,
            journal: None,
            tick: Duration::from_millis(10),
            election_timeout_min: Duration::from_millis(300),
            election_timeout_max: Duration::from_millis(600),
            heartbeat: Duration::from_millis(50),
            pre_vote: true,
            check_quorum: true,
            read_mode: ReadMode::Index,
            mutant: None,
            slow: None,
            snapshots: SnapshotPolicy { entries: 10_000, bytes: 16 << 20 },
            snapshot_chunk_bytes: 256 << 10,
            segment_bytes: 2 << 20,
            appends_in_flight: 16,
            append_entries_min: 64,
            waiting_max: 16_384,
            uncommitted_bytes_max: 64 << 20,
            request_deadline: Duration::from_secs(5),
            session_expiry: Duration::from_secs(3_600),
            tls: None,
            metrics: None,
            join: false,
            color: ColorChoice::Auto,
            verbosity: 0,
            seed: None,
            fsync: true,
        }
    }

    /// Returns an error if the settings are invalid or inconsistent.
    pub fn check(&self) -> Result<(), ServeError> {
        let wrong = |text: String| Err(ServeError::Config(text));
        if self.node_id == 0 || self.peers.contains_key(&0) {
            return wrong("node numbers begin at 1".into());
        }
        if self.peers.contains_key(&self.node_id) {
            return wrong(format!("node {} is listed as its own peer", self.node_id));
        }
        if self.cluster_id.is_empty() {
            return wrong("the cluster id is empty".into());
        }
        if self.tick.is_zero() || self.heartbeat < self.tick {
            return wrong(
                "the tick must be longer than 0, and the heartbeat at least one tick".into(),
            );
        }
        if self.election_timeout_min < self.heartbeat * 2 {
            return wrong(format!(
                "the election timeout ({:?}) must be at least two heartbeats ({:?}); otherwise \
                 followers campaign against a healthy leader",
                self.election_timeout_min,
                self.heartbeat * 2
            ));
        }
        if self.election_timeout_max < self.election_timeout_min {
            return wrong("the longest election timeout is below the shortest".into());
        }
        if self.appends_in_flight == 0 {
            return wrong("at least one append must be allowed in flight".into());
        }
        if self.segment_bytes < 4_096 || self.snapshot_chunk_bytes == 0 {
            return wrong(
                "a segment must have at least 4096 bytes, and a snapshot chunk at least 1".into(),
            );
        }
        Ok(())
    }

    /// Converts a duration to ticks, rounding up to at least one.
    pub(crate) fn ticks(&self, duration: Duration) -> u32 {
        let ticks = duration.as_nanos().div_ceil(self.tick.as_nanos().max(1));
        u32::try_from(ticks).unwrap_or(u32::MAX).max(1)
    }
}

/// The paths of a node's TLS files, all in PEM format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// This node's certificate, followed by its chain.
    pub cert: PathBuf,
    pub key: PathBuf,
    /// The certificate of the CA that signed all nodes' and clients' certificates.
    pub ca: PathBuf,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config() -> Config {
        Config::new(1, "c", "127.0.0.1:7101".parse().unwrap(), "data".into())
    }

    #[test]
    fn the_defaults_make_sense() {
        config().check().unwrap();
        assert_eq!(config().ticks(Duration::from_millis(300)), 30);
    }

    #[test]
    fn invalid_settings_are_rejected_with_a_reason() {
        type Spoil = fn(&mut Config);
        let cases: [(Spoil, &str); 5] = [
            (|config| config.node_id = 0, "begin at 1"),
            (|config| drop(config.peers.insert(1, "h:1".into())), "its own peer"),
            (|config| config.cluster_id.clear(), "cluster id is empty"),
            (|config| config.heartbeat = Duration::from_millis(200), "two heartbeats"),
            (|config| config.election_timeout_max = Duration::ZERO, "below the shortest"),
        ];
        for (spoil, expected) in cases {
            let mut config = config();
            spoil(&mut config);
            let error = config.check().unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
