//! The event loop that drives a node: it batches inputs, generates ticks and performs the node's
//! I/O.
//!
//! One task owns all state, so there are no locks. Each iteration passes a bounded batch of queued
//! inputs to the [`Node`], then executes the resulting effects once. When the queues are full,
//! clients get `overloaded` and peers wait. While too many disk writes are pending, no requests are
//! accepted.
//!
//! A leader whose disk hangs suspends itself. Heartbeats do not need the disk, so it would
//! otherwise keep its leadership without serving anyone. With lease reads it does not suspend,
//! because its lease would never expire.

pub(crate) mod inbox;
mod metrics;
pub(crate) mod slowness;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant as StdInstant};

use bytes::Bytes;
use tokio::sync::mpsc::{self, UnboundedReceiver};
use tokio::sync::oneshot;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval};
use whitewater_raft::event::{Event, Record, Role, Traced};
use whitewater_raft::{Index, Membership, Message, NodeId, Persist, ReadMode, SnapshotMeta};

use self::inbox::{Client, ClientRequest, NodeView, PeerInput};
use self::metrics::{Metrics, TimedDisk};
use self::slowness::Pauses;
use crate::answer::{Answer, Failure, FailureKind, Outcome};
use crate::config::Config;
use crate::journal::{Recorder, path_of_boot};
use crate::log::Log;
use crate::mutants::{AnyMutant, Mutant};
use crate::node::{Effects, Node, Setup};
use crate::rpc::{self, Addresses, Link, LinkSettings, ServiceContext, Tls};
use crate::storage::{
    DataDirectory, Disk, FileDisk, Identity, Job, Recovered, Report, WalOptions, Writer,
};
use crate::trace::TraceFile;
use crate::{ServeError, clock};

/// The capacity of the client queue. The loop drains it within a few milliseconds.
const CLIENT_QUEUE_MAX: usize = 4_096;
/// The capacity of the peer message queue.
const PEER_QUEUE_MAX: usize = 1_024;
/// The maximum number of inputs of one kind per iteration, so that ticks are not delayed much.
const BATCH_MAX: usize = 512;
/// The loop stops accepting input while this many persists are pending.
const PERSISTS_MAX: u64 = 1_024;
/// The disk counts as hung after this many election timeouts without a completion. This leaves time
/// to write a large snapshot.
const DISK_TIMEOUTS_MAX: u32 = 10;
/// The time allowed at shutdown to send the last replies.
const SHUTDOWN_GRACE: Duration = Duration::from_millis(200);
/// A gap between two ticks of at least this length is logged.
const PAUSE_LOGGED: Duration = Duration::from_millis(250);

/// Starts the server and runs it until `stop` completes or an error occurs.
pub(crate) async fn serve(
    config: Config,
    mutant: Option<AnyMutant>,
    listener: TcpListener,
    stop: impl Future<Output = ()>,
) -> Result<(), ServeError> {
    let config = Arc::new(config);
    let log = Log::new(config.node_id, config.verbosity, config.color);
    let tls = config.tls.as_ref().map(Tls::load).transpose()?.map(Arc::new);
    let (directory, recovered, disk) = open_disk(&config, &log)?;
    let metrics = Metrics::new();
    let (clients, client_inbox) = mpsc::channel(CLIENT_QUEUE_MAX);
    let (peers, peer_inbox) = mpsc::channel(PEER_QUEUE_MAX);
    let (reports, report_inbox) = mpsc::unbounded_channel();
    let disk = Box::new(TimedDisk { disk, metrics: metrics.clone() });
    let writer = Writer::start(disk, reports)
        .map_err(|error| ServeError::Internal(format!("start the disk thread: {error}")))?;
    let addresses = Addresses::new(Arc::clone(&config));
    let service_context =
        ServiceContext { config: Arc::clone(&config), mutant, addresses, clients, peers };
    let _metrics_server = match config.metrics {
        None => None,
        Some(address) => {
            Some(metrics::serve(address, metrics.clone(), service_context.clients.clone()).await?)
        }
    };
    let effects =
        RealEffects::new(service_context.clone(), writer, tls.clone(), metrics, log.clone())?;
    let journal = open_journal(&config, directory.boot)?;
    let node = Node::new(setup(&config, mutant, &directory, journal), recovered, effects)?;
    if let Some(mutant) = mutant {
        log.warn(format_args!("running as the mutant {mutant}: {}", mutant.broken()));
    }
    if let Some(slowness) = config.slow {
        log.warn(format_args!("deliberately slowed down: the same work takes {slowness} longer"));
    }
    log.info(format_args!(
        "serving cluster {:?} on {}, boot {}",
        config.cluster_id, config.listen, directory.boot
    ));
    let (close, closed) = oneshot::channel::<()>();
    let mut server = tokio::spawn(rpc::serve(service_context, tls, listener, async move {
        let _ = closed.await;
    }));
    let mut turns = Loop {
        node,
        pauses: Pauses::new(config.slow, StdInstant::now()),
        config,
        boot: directory.boot,
        clients: client_inbox,
        peers: peer_inbox,
        reports: report_inbox,
        log,
        ticked: StdInstant::now(),
        disk: DiskWatch::default(),
        is_suspended: false,
    };
    let result = tokio::select! {
        result = turns.run(stop) => result,
        // The gRPC server only ends by itself on an error.
        ended = &mut server => return ended.unwrap_or_else(|error| {
            Err(ServeError::Internal(error.to_string()))
        }),
    };
    drop(turns);
    drop(close);
    // Give the last replies time to be sent, but do not wait for clients to disconnect.
    let _ = tokio::time::timeout(SHUTDOWN_GRACE, &mut server).await;
    server.abort();
    result
}

fn open_disk(
    config: &Config,
    log: &Log,
) -> Result<(DataDirectory, Recovered, Box<dyn Disk>), ServeError> {
    let identity = Identity { cluster_id: config.cluster_id.clone(), node_id: config.node_id };
    let voters = voters_named(config);
    let directory = DataDirectory::open(&config.data_dir, &identity, &voters)?;
    if directory.bootstrap != voters {
        log.info(format_args!(
            "using the initial voters {:?} and later changes from the log; the configured voters \
             {:?} only supply addresses",
            directory.bootstrap, voters
        ));
    }
    let options = WalOptions::new(config.node_id, config.segment_bytes, config.fsync);
    let mut disk = Mutant::disk(config.mutant, FileDisk::new(&config.data_dir, options));
    let recovered = disk.recover()?;
    if let Some(torn) = &recovered.torn {
        log.warn(format_args!(
            "truncated a torn tail of {} bytes from {} at byte {}; it was never acknowledged",
            torn.bytes,
            torn.segment.display(),
            torn.offset
        ));
    }
    Ok((directory, recovered, disk))
}

fn open_journal(config: &Config, boot: u64) -> Result<Option<Recorder>, ServeError> {
    let Some(path) = &config.journal else { return Ok(None) };
    let path = path_of_boot(path, boot);
    Recorder::create(&path).map(Some).map_err(|source| ServeError::Journal { path, source })
}

/// The voters according to the current configuration.
fn voters_named(config: &Config) -> BTreeSet<u64> {
    match config.join {
        true => BTreeSet::new(),
        false => config.peers.keys().copied().chain([config.node_id]).collect(),
    }
}

fn setup(
    config: &Config,
    any_mutant: Option<AnyMutant>,
    directory: &DataDirectory,
    journal: Option<Recorder>,
) -> Setup {
    let voters = directory.bootstrap.clone();
    let boot = directory.boot;
    let mutant = config.mutant;
    Setup {
        raft: whitewater_raft::Config {
            id: config.node_id,
            election_timeout_ticks_min: config.ticks(config.election_timeout_min),
            election_timeout_ticks_max: config.ticks(config.election_timeout_max),
            heartbeat_ticks: config.ticks(config.heartbeat),
            pre_vote: config.pre_vote,
            check_quorum: config.check_quorum,
            read_mode: Mutant::read_mode(mutant, config.read_mode),
            append_entries_max: 1_024,
            append_bytes_max: 1 << 20,
            appends_in_flight_max: config.appends_in_flight,
            append_entries_min: config.append_entries_min,
            seed: config.seed.unwrap_or_else(crate::clock::monotonic_ns) ^ (config.node_id << 48),
            rules: Mutant::rules(mutant),
        },
        boot,
        mutant: any_mutant.map(|mutant| mutant.to_string()),
        bootstrap: Membership { voters, ..Membership::default() },
        machine: AnyMutant::machine(any_mutant),
        intake: Mutant::intake(mutant),
        snapshots: config.snapshots,
        waiting_max: config.waiting_max,
        uncommitted_bytes_max: config.uncommitted_bytes_max,
        journal,
    }
}

struct Loop {
    node: Node<RealEffects>,
    config: Arc<Config>,
    boot: u64,
    clients: mpsc::Receiver<ClientRequest>,
    peers: mpsc::Receiver<PeerInput>,
    reports: UnboundedReceiver<Report>,
    log: Log,
    ticked: StdInstant,
    disk: DiskWatch,
    /// Whether the node has suspended itself because it leads and its disk hangs.
    is_suspended: bool,
    pauses: Pauses,
}

impl Loop {
    async fn run(&mut self, stop: impl Future<Output = ()>) -> Result<(), ServeError> {
        let mut ticker: Interval = interval(self.config.tick);
        // A resumed process must not catch up on missed ticks. It would mistake its own pause for
        // the leader's silence.
        ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
        tokio::pin!(stop);
        let mut leaves_at: Option<Instant> = None;
        loop {
            self.watch_disk();
            let accepts_input = self.accepts_input();
            tokio::select! {
                () = &mut stop, if leaves_at.is_none() => {
                    leaves_at = Some(self.begin_stop());
                }
                Some(report) = self.reports.recv() => self.report(report)?,
                _ = ticker.tick() => self.tick(),
                Some(input) = self.peers.recv(), if accepts_input => self.peer(input),
                Some(request) = self.clients.recv(), if accepts_input => self.client(request),
            }
            self.drain_queues()?;
            self.node.age_lease(self.config.tick);
            self.node.advance();
            self.node.effects().check()?;
            self.check_journal()?;
            if let Some(pause) = self.pauses.next(StdInstant::now()) {
                // Block the whole node, as extra work would.
                std::thread::sleep(pause);
            }
            if leaves_at.is_some_and(|at| self.may_leave(at)) {
                self.node.stop();
                return Ok(());
            }
        }
    }

    /// Whether the node accepts requests.
    fn accepts_input(&self) -> bool {
        self.node.persists_outstanding() < PERSISTS_MAX && !self.is_suspended
    }

    fn watch_disk(&mut self) {
        let limit = self.config.election_timeout_max * DISK_TIMEOUTS_MAX;
        // A lease is measured in ticks, so it would never expire on a suspended node.
        let has_lease =
            Mutant::read_mode(self.config.mutant, self.config.read_mode) == ReadMode::Lease;
        let hangs = self.disk.hangs(self.config.ticks(limit)) && !has_lease;
        let is_suspended = hangs && (self.is_suspended || self.node.status().role == Role::Leader);
        if is_suspended && !self.is_suspended {
            let ms = limit.as_millis();
            self.log.warn(format_args!("suspended: the disk has not responded for {ms} ms"));
        }
        self.is_suspended = is_suspended;
    }

    /// Fails if the journal cannot be written. A journal with a gap cannot be replayed, so the node
    /// exits.
    fn check_journal(&mut self) -> Result<(), ServeError> {
        self.node.check_journal().map_err(|source| {
            let path = self.config.journal.clone().unwrap_or_default();
            ServeError::Journal { path: path_of_boot(&path, self.boot), source }
        })
    }

    /// Takes a batch from every queue, so that the inputs share one `Ready` and one disk write.
    fn drain_queues(&mut self) -> Result<(), ServeError> {
        while let Ok(report) = self.reports.try_recv() {
            self.report(report)?;
        }
        if !self.accepts_input() {
            return Ok(());
        }
        for _ in 0..BATCH_MAX {
            let Ok(input) = self.peers.try_recv() else { break };
            self.peer(input);
        }
        for _ in 0..BATCH_MAX {
            let Ok(request) = self.clients.try_recv() else { break };
            self.client(request);
        }
        Ok(())
    }

    fn tick(&mut self) {
        let gap = self.ticked.elapsed();
        self.ticked = StdInstant::now();
        if gap >= PAUSE_LOGGED {
            self.log.warn(format_args!("was paused for {} ms", gap.as_millis()));
        }
        self.disk.tick(self.node.persists_outstanding());
        if !self.is_suspended {
            self.node.tick();
        }
    }

    fn report(&mut self, report: Report) -> Result<(), ServeError> {
        match report {
            Report::Persisted(number) => {
                self.disk.answered();
                self.node.persisted(number);
            }
            Report::Snapshotted(meta) => self.node.snapshot_saved(meta),
            Report::Failed(error) => {
                self.log.warn(format_args!("exiting because the disk failed: {error}"));
                return Err(error.into());
            }
        }
        Ok(())
    }

    fn peer(&mut self, input: PeerInput) {
        match input {
            PeerInput::Request { message, snapshot, reply } => {
                self.node.effects().waiting.insert(message.request, reply);
                self.node.step(message, snapshot);
            }
            PeerInput::Reply(message) => self.node.step(message, None),
            PeerInput::SnapshotSent { peer, delivered } => {
                self.node.snapshot_sent(peer, delivered);
            }
        }
    }

    fn client(&mut self, request: ClientRequest) {
        match request {
            ClientRequest::Write { command, client } => {
                if let Some(client) = in_time(client) {
                    self.node.write(command, client);
                }
            }
            ClientRequest::Transact { transaction, client } => {
                if let Some(client) = in_time(client) {
                    self.node.transact(transaction, client);
                }
            }
            ClientRequest::Coordinate { request, client } => {
                if let Some(client) = in_time(client) {
                    self.node.coordinate(request, client);
                }
            }
            ClientRequest::Read { key, leader_only, client } => {
                if let Some(client) = in_time(client) {
                    self.node.read(key, leader_only, client);
                }
            }
            ClientRequest::Transfer { target, client } => {
                self.node.transfer_leadership(target, client);
            }
            ClientRequest::Membership { change, address, client } => {
                self.node.change_membership(change, address, client);
            }
            ClientRequest::Compact(client) => {
                self.node.take_snapshot();
                client.answer(Outcome::Changed);
            }
            ClientRequest::Status(reply) => {
                let view = NodeView {
                    status: self.node.status(),
                    state_hash: self.node.machine().state_hash(),
                    chain: self.node.applied_chain(),
                    boot: self.boot,
                    waiting: self.node.waiting(),
                };
                // The caller may have given up.
                let _ = reply.send(view);
            }
        }
    }

    /// Begins the shutdown and returns its deadline. A leader first transfers leadership, so that
    /// the cluster does not have to wait for an election timeout.
    fn begin_stop(&mut self) -> Instant {
        self.log.info("stopping");
        if self.node.hand_over() {
            return Instant::now() + self.config.election_timeout_max;
        }
        Instant::now()
    }

    fn may_leave(&self, at: Instant) -> bool {
        Instant::now() >= at || self.node.status().role != Role::Leader
    }
}

impl Client {
    pub(crate) fn answer(self, outcome: Outcome) {
        // The caller may have given up.
        let _ = self.reply.send(Answer { outcome, term: 0, index: 0 });
    }
}

/// Returns the client if its deadline has not passed. Otherwise fails the request before it enters
/// the log.
fn in_time(client: Client) -> Option<Client> {
    if Instant::now() < client.deadline {
        return Some(client);
    }
    let text = "the deadline passed while the request waited on this node";
    client.answer(Outcome::Failure(Failure::definite(FailureKind::TimedOut, text)));
    None
}

/// Detects a hung disk: writes are pending, but none completes.
#[derive(Debug, Default)]
struct DiskWatch {
    /// Measured in this node's ticks, so that a pause of the process does not count against the
    /// disk.
    silent_ticks: u32,
}

impl DiskWatch {
    /// Records a completed write.
    fn answered(&mut self) {
        self.silent_ticks = 0;
    }

    /// Records a tick during which `outstanding` writes are pending.
    fn tick(&mut self, outstanding: u64) {
        self.silent_ticks = if outstanding == 0 { 0 } else { self.silent_ticks.saturating_add(1) };
    }

    /// Whether no write has completed for `limit_ticks`.
    fn hangs(&self, limit_ticks: u32) -> bool {
        self.silent_ticks >= limit_ticks
    }
}

/// The node's real I/O: the trace file, the log, peer links, the disk thread and waiting clients.
#[derive(Debug)]
struct RealEffects {
    service_context: ServiceContext,
    trace: Option<(PathBuf, TraceFile)>,
    log: Log,
    links: BTreeMap<NodeId, Link>,
    writer: Writer,
    tls: Option<Arc<Tls>>,
    metrics: Metrics,
    /// The RPC handlers that are waiting for the core's reply, by request number.
    waiting: HashMap<u64, oneshot::Sender<Message>>,
    /// A fatal error. Once it is set, no more messages or responses are sent.
    failure: Option<ServeError>,
}

impl RealEffects {
    fn new(
        service_context: ServiceContext,
        writer: Writer,
        tls: Option<Arc<Tls>>,
        metrics: Metrics,
        log: Log,
    ) -> Result<RealEffects, ServeError> {
        let config = Arc::clone(&service_context.config);
        let open = |path: &PathBuf| match TraceFile::open(path) {
            Ok(file) => Ok((path.clone(), file)),
            Err(source) => Err(ServeError::Trace { path: path.clone(), source }),
        };
        let trace = config.trace.as_ref().map(open).transpose()?;
        let (links, waiting, failure) = (BTreeMap::new(), HashMap::new(), None);
        let mut effects = RealEffects {
            service_context,
            trace,
            log,
            links,
            writer,
            tls,
            metrics,
            waiting,
            failure,
        };
        for (peer, address) in &config.peers {
            effects.connect(*peer, address)?;
        }
        Ok(effects)
    }

    fn connect(&mut self, peer: NodeId, address: &str) -> Result<(), ServeError> {
        let (config, tls) = (Arc::clone(&self.service_context.config), self.tls.clone());
        let settings = LinkSettings { config, peer, address: address.to_owned(), tls };
        let link = Link::start(settings, self.service_context.peers.clone(), self.log.clone());
        let link = link.map_err(|error| {
            ServeError::Config(format!("invalid address {address:?} for node {peer}: {error}"))
        })?;
        self.links.insert(peer, link);
        Ok(())
    }

    /// Reports a failed snapshot transfer to the core. The core sends that peer nothing else until
    /// it gets this report, so the report must not be dropped if the queue is full. The loop cannot
    /// wait for space in its own queue, so a separate task sends it.
    fn lose_snapshot(&self, peer: NodeId) {
        let inputs = self.service_context.peers.clone();
        tokio::spawn(async move {
            // The loop is gone only when the node stops.
            let _ = inputs.send(PeerInput::SnapshotSent { peer, delivered: false }).await;
        });
    }

    /// Returns the fatal error, if one has occurred.
    fn check(&mut self) -> Result<(), ServeError> {
        self.failure.take().map_or(Ok(()), Err)
    }
}

impl Effects for RealEffects {
    type Client = Client;

    fn now_ns(&self) -> u64 {
        clock::host_ns()
    }

    fn wall_ms(&self) -> u64 {
        clock::wall_ms()
    }

    fn has_trace(&self) -> bool {
        self.trace.is_some()
    }

    fn trace(&mut self, records: &[Record]) {
        let Some((path, file)) = &mut self.trace else { return };
        if let Err(source) = file.write(records) {
            self.failure.get_or_insert(ServeError::Trace { path: path.clone(), source });
        }
    }

    fn log(&mut self, event: &Traced) {
        if matches!(event.event, Event::Leader { .. }) {
            self.metrics.elections_won.inc();
        }
        self.log.event(event);
    }

    fn send(&mut self, message: Message) {
        if self.failure.is_some() {
            return;
        }
        self.metrics.messages_sent.inc();
        if message.body.is_reply() {
            if let Some(handler) = self.waiting.remove(&message.request) {
                // The peer may have given up.
                let _ = handler.send(message);
            }
        } else if let Some(link) = self.links.get(&message.to) {
            link.send(message, None);
        }
    }

    fn persist(&mut self, persist: Persist, snapshot: Option<Bytes>) {
        self.writer.submit(Job::Persist(persist, snapshot));
    }

    fn save_snapshot(&mut self, meta: SnapshotMeta, data: Bytes) {
        self.writer.submit(Job::Snapshot(meta, data));
    }

    fn compact(&mut self, index: Index) {
        self.writer.submit(Job::Compact(index));
    }

    fn send_snapshot(&mut self, message: Message, data: Bytes) {
        match self.links.get(&message.to) {
            Some(link) => link.send(message, Some(data)),
            // The member's address is unknown. The core retries as long as it hears from the peer.
            None => self.lose_snapshot(message.to),
        }
    }

    fn learn_addresses(&mut self, addresses: &BTreeMap<NodeId, String>) {
        self.service_context.addresses.learn(addresses);
        for (peer, address) in addresses {
            let known = self.links.get(peer).map(Link::address);
            if *peer == self.service_context.config.node_id || known == Some(address) {
                continue;
            }
            let is_replaced = known.is_some();
            match self.connect(*peer, address) {
                Ok(()) if is_replaced => {
                    self.log.info(format_args!("n{peer} has a new address: {address}"));
                    // The old link may have been sending a snapshot, and will never report the
                    // result.
                    self.lose_snapshot(*peer);
                }
                Ok(()) => {}
                Err(error) => self.log.warn(error),
            }
        }
    }

    fn answer(&mut self, client: Client, answer: Answer) {
        if self.failure.is_none() {
            self.metrics.answered(&answer.outcome);
            // The client may have given up.
            let _ = client.reply.send(answer);
        }
    }

    fn waits(&self, client: &Client) -> bool {
        !client.reply.is_closed()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tempfile::TempDir;
    use tokio::time::timeout;
    use whitewater_raft::{Body, Chain, Membership, Position};

    use super::*;
    use crate::storage::{FileDisk, WalOptions};

    #[test]
    fn a_silent_disk_hangs_but_a_busy_one_does_not() {
        let mut watch = DiskWatch::default();
        let pass = |watch: &mut DiskWatch, outstanding, ticks| {
            (0..ticks).for_each(|_| watch.tick(outstanding));
            watch.hangs(300)
        };
        assert!(!pass(&mut watch, 900, 299));
        watch.answered();
        assert!(!pass(&mut watch, 900, 299));
        assert!(pass(&mut watch, 900, 1));
        assert!(!pass(&mut watch, 0, 1), "an idle disk does not hang");
        assert!(!pass(&mut watch, 1, 299));
    }

    /// Effects without peers, the queue of their inputs to the loop, and the data directory.
    fn effects() -> (RealEffects, mpsc::Receiver<PeerInput>, TempDir) {
        let folder = tempfile::tempdir().unwrap();
        let listen = "127.0.0.1:0".parse().unwrap();
        let config = Arc::new(Config::new(1, "test", listen, folder.path().to_owned()));
        let (clients, _) = mpsc::channel(1);
        let (peers, inputs) = mpsc::channel(1);
        let (reports, _) = mpsc::unbounded_channel();
        let options = WalOptions::new(1, 4_096, false);
        let disk = Box::new(FileDisk::new(folder.path(), options));
        let writer = Writer::start(disk, reports).unwrap();
        let log = Log::new(1, 0, config.color);
        let addresses = Addresses::new(Arc::clone(&config));
        let service_context = ServiceContext { mutant: None, config, addresses, clients, peers };
        (
            RealEffects::new(service_context, writer, None, Metrics::new(), log).unwrap(),
            inputs,
            folder,
        )
    }

    fn snapshot_to(to: NodeId) -> Message {
        let last = Position { index: 5, term: 1 };
        let meta = SnapshotMeta { last, chain: Chain(1), membership: Membership::default() };
        Message { from: 1, to, term: 1, request: 1, body: Body::Snapshot { meta, round: 1 } }
    }

    /// Waits for the next failed snapshot transfer and returns its peer.
    async fn next_lost(inputs: &mut mpsc::Receiver<PeerInput>) -> NodeId {
        match timeout(Duration::from_secs(10), inputs.recv()).await {
            Ok(Some(PeerInput::SnapshotSent { peer, delivered: false })) => peer,
            other => panic!("expected a failed snapshot transfer: {other:?}"),
        }
    }

    #[tokio::test]
    async fn a_snapshot_for_a_peer_without_an_address_is_reported_as_failed() {
        let (mut effects, mut inputs, _folder) = effects();
        // Send more than the queue holds, to check that no report is lost.
        for peer in [2, 3, 4] {
            effects.send_snapshot(snapshot_to(peer), Bytes::new());
        }
        let mut lost = Vec::new();
        for _ in 0..3 {
            lost.push(next_lost(&mut inputs).await);
        }
        lost.sort_unstable();
        assert_eq!(lost, [2, 3, 4]);
    }

    #[tokio::test]
    async fn a_peer_with_a_new_address_gets_a_new_link_and_a_new_snapshot() {
        let (mut effects, mut inputs, _folder) = effects();
        // This peer accepts connections but never responds, so the transfer stays in flight.
        let mute = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let first = mute.local_addr().unwrap().to_string();
        effects.learn_addresses(&[(2, first.clone())].into());
        assert_eq!(effects.links[&2].address(), first);
        effects.send_snapshot(snapshot_to(2), Bytes::new());
        effects.learn_addresses(&[(2, "127.0.0.1:2".to_owned())].into());
        assert_eq!(effects.links[&2].address(), "127.0.0.1:2");
        assert_eq!(next_lost(&mut inputs).await, 2);
        // An invalid address is ignored.
        effects.learn_addresses(&[(2, "not an address".to_owned())].into());
        assert_eq!(effects.links[&2].address(), "127.0.0.1:2");
    }
}
