//! The loop that owns a node: it takes inputs in batches, ticks, and carries effects into the world.
//!
//! One task owns everything, so nothing here locks. Each turn takes what is queued (bounded), gives it
//! to the [`Node`], and carries out what the node decided once. All queues have a bound: clients beyond
//! it are told `overloaded`, peers wait. While too much is on its way to the disk, neither is taken.
//! A leader whose disk does not answer at all stands still: heartbeats need no disk, and with them it would lead on and
//! serve nobody. Where reads rely on a lease it leads on.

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

use crate::answer::{Answer, Failure, FailureKind, Outcome};
use crate::config::Config;
use crate::inbox::{Client, ClientRequest, NodeView, PeerInput};
use crate::journal::{Recorder, path_of_boot};
use crate::log::Log;
use crate::machine::Machine;
use crate::metrics::{self, Metrics, TimedDisk};
use crate::mutants::Mutant;
use crate::node::{Effects, Node, Setup};
use crate::rpc::{self, Addresses, Doors, Link, LinkSettings, Tls};
use crate::slowness::Pauses;
use crate::storage::{
    DataDirectory, Disk, FileDisk, Identity, Job, Recovered, Report, WalOptions, Writer,
};
use crate::trace::TraceFile;
use crate::{ServeError, clock};

/// Most requests that wait for the loop. It takes all of them within a few milliseconds.
const CLIENT_QUEUE_MAX: usize = 4_096;
/// Most messages of peers that wait for the loop.
const PEER_QUEUE_MAX: usize = 1_024;
/// Most inputs of a kind taken in one turn, so that a tick is never late by much.
const BATCH_MAX: usize = 512;
/// Most persists on their way to the disk before the loop stops taking input.
const PERSISTS_MAX: u64 = 1_024;
/// After so many election timeouts without an answer the disk hangs. A large snapshot that is written takes a while.
const DISK_TIMEOUTS_MAX: u32 = 10;
/// How long the last replies may take at the end.
const GOODBYE: Duration = Duration::from_millis(200);
/// A gap between two ticks that is worth a line in the log.
const PAUSE_TOLD: Duration = Duration::from_millis(250);

/// Starts everything, and runs until `stop` is ready or something fails.
pub(crate) async fn serve(
    config: Config,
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
    let doors = Doors { config: Arc::clone(&config), addresses, clients, peers };
    let _metrics_server = match config.metrics {
        None => None,
        Some(address) => {
            Some(metrics::serve(address, metrics.clone(), doors.clients.clone()).await?)
        }
    };
    let world = World::new(doors.clone(), writer, tls.clone(), metrics, log.clone())?;
    let journal = open_journal(&config, directory.boot)?;
    let node = Node::new(setup(&config, &directory, journal), recovered, world)?;
    if let Some(mutant) = config.mutant {
        log.warn(format_args!("runs as the mutant {mutant}: {}", mutant.card().broken));
    }
    if let Some(slowness) = config.slow {
        log.warn(format_args!("is slow on purpose: the same work takes {slowness} longer"));
    }
    log.info(format_args!(
        "serves cluster {:?} on {}, boot {}",
        config.cluster_id, config.listen, directory.boot
    ));
    let (close, closed) = oneshot::channel::<()>();
    let mut server = tokio::spawn(rpc::serve(doors, tls, listener, async move {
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
        stands_still: false,
    };
    let result = tokio::select! {
        result = turns.run(stop) => result,
        // The server ends by itself only when it cannot go on.
        ended = &mut server => return ended.unwrap_or_else(|error| {
            Err(ServeError::Internal(error.to_string()))
        }),
    };
    drop(turns);
    drop(close);
    // The replies of the last moment have a chance to get out; clients may hold their connections.
    let _ = tokio::time::timeout(GOODBYE, &mut server).await;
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
            "the voters named at the first start count, {:?}, and what the log changed since; those named now, {:?}, \
             only give addresses",
            directory.bootstrap,
            voters
        ));
    }
    let options = WalOptions::new(config.node_id, config.segment_bytes, config.fsync);
    let mut disk = Mutant::disk(config.mutant, FileDisk::new(&config.data_dir, options));
    let recovered = disk.recover()?;
    if let Some(torn) = &recovered.torn {
        log.warn(format_args!(
            "cut a torn tail of {} bytes off {} at byte {}: it was never acknowledged",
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

/// The voters that this start names.
fn voters_named(config: &Config) -> BTreeSet<u64> {
    match config.join {
        true => BTreeSet::new(),
        false => config.peers.keys().copied().chain([config.node_id]).collect(),
    }
}

fn setup(config: &Config, directory: &DataDirectory, journal: Option<Recorder>) -> Setup {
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
        mutant: mutant.map(|mutant| mutant.to_string()),
        bootstrap: Membership { voters, ..Membership::default() },
        machine: Machine::new(Mutant::sessions(mutant)),
        intake: Mutant::intake(mutant),
        snapshots: config.snapshots,
        waiting_max: config.waiting_max,
        uncommitted_bytes_max: config.uncommitted_bytes_max,
        journal,
    }
}

struct Loop {
    node: Node<World>,
    config: Arc<Config>,
    boot: u64,
    clients: mpsc::Receiver<ClientRequest>,
    peers: mpsc::Receiver<PeerInput>,
    reports: UnboundedReceiver<Report>,
    log: Log,
    ticked: StdInstant,
    disk: DiskWatch,
    /// It leads, and its disk hangs.
    stands_still: bool,
    pauses: Pauses,
}

impl Loop {
    async fn run(&mut self, stop: impl Future<Output = ()>) -> Result<(), ServeError> {
        let mut ticker: Interval = interval(self.config.tick);
        // A resumed process must not make up for the ticks it slept through: it would take its own
        // pause for the leader's silence.
        ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
        tokio::pin!(stop);
        let mut leaves_at: Option<Instant> = None;
        loop {
            self.watch_disk();
            let takes = self.takes();
            tokio::select! {
                () = &mut stop, if leaves_at.is_none() => {
                    leaves_at = Some(self.begin_stop());
                }
                Some(report) = self.reports.recv() => self.report(report)?,
                _ = ticker.tick() => self.tick(),
                Some(input) = self.peers.recv(), if takes => self.peer(input),
                Some(request) = self.clients.recv(), if takes => self.client(request),
            }
            self.take_what_is_queued()?;
            self.node.age_lease(self.config.tick);
            self.node.advance();
            self.node.effects().check()?;
            self.check_journal()?;
            if let Some(pause) = self.pauses.next(StdInstant::now()) {
                // The whole node stands still, as it would if it had more to do.
                std::thread::sleep(pause);
            }
            if leaves_at.is_some_and(|at| self.may_leave(at)) {
                self.node.stop();
                return Ok(());
            }
        }
    }

    /// Whether the node takes requests.
    fn takes(&self) -> bool {
        self.node.persists_outstanding() < PERSISTS_MAX && !self.stands_still
    }

    fn watch_disk(&mut self) {
        let limit = self.config.election_timeout_max * DISK_TIMEOUTS_MAX;
        // A lease is counted in ticks: without them it would last for ever.
        let has_lease =
            Mutant::read_mode(self.config.mutant, self.config.read_mode) == ReadMode::Lease;
        let hangs = self.disk.hangs(self.config.ticks(limit)) && !has_lease;
        let stands_still = hangs && (self.stands_still || self.node.status().role == Role::Leader);
        if stands_still && !self.stands_still {
            let ms = limit.as_millis();
            self.log.warn(format_args!("stands still: its disk has not answered for {ms} ms"));
        }
        self.stands_still = stands_still;
    }

    /// A journal with a hole would not replay: the node ends rather than go on without.
    fn check_journal(&mut self) -> Result<(), ServeError> {
        self.node.check_journal().map_err(|source| {
            let path = self.config.journal.clone().unwrap_or_default();
            ServeError::Journal { path: path_of_boot(&path, self.boot), source }
        })
    }

    /// Takes a batch of everything, so that it shares one `Ready` and one disk write.
    fn take_what_is_queued(&mut self) -> Result<(), ServeError> {
        while let Ok(report) = self.reports.try_recv() {
            self.report(report)?;
        }
        if !self.takes() {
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
        if gap >= PAUSE_TOLD {
            self.log.warn(format_args!("was paused for {} ms", gap.as_millis()));
        }
        self.disk.tick(self.node.persists_outstanding());
        if !self.stands_still {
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
                self.log.warn(format_args!("ends because the disk failed: {error}"));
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
                // Whoever asked may have given up.
                let _ = reply.send(view);
            }
        }
    }

    /// A leader asks a peer to take over, so that the cluster need not wait for an election timeout.
    fn begin_stop(&mut self) -> Instant {
        self.log.info("stops");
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
        // Whoever asked may have given up.
        let _ = self.reply.send(Answer { outcome, term: 0, index: 0 });
    }
}

/// The client, unless its time is over: it is then told so, and nothing of it enters the log.
fn in_time(client: Client) -> Option<Client> {
    if Instant::now() < client.deadline {
        return Some(client);
    }
    let text = "the deadline passed while the request waited on this node";
    client.answer(Outcome::Failure(Failure::definite(FailureKind::TimedOut, text)));
    None
}

// Whether the disk still answers.

/// For how long something is on its way to the disk and nothing has come back.
#[derive(Debug, Default)]
struct DiskWatch {
    /// Ticks of this node: while it was stopped itself, it could not hear the disk.
    silent_ticks: u32,
}

impl DiskWatch {
    /// Something has reached the disk.
    fn answered(&mut self) {
        self.silent_ticks = 0;
    }

    /// Time passes, with so much on its way.
    fn tick(&mut self, outstanding: u64) {
        self.silent_ticks = if outstanding == 0 { 0 } else { self.silent_ticks.saturating_add(1) };
    }

    /// Whether nothing has come back for so long.
    fn hangs(&self, limit_ticks: u32) -> bool {
        self.silent_ticks >= limit_ticks
    }
}

// A node's effects on the real world: trace file, log, links to peers, disk thread, waiting clients.

/// The real world.
#[derive(Debug)]
struct World {
    doors: Doors,
    trace: Option<(PathBuf, TraceFile)>,
    log: Log,
    links: BTreeMap<NodeId, Link>,
    writer: Writer,
    tls: Option<Arc<Tls>>,
    metrics: Metrics,
    /// RPC handlers that wait for the core's reply to their request.
    waiting: HashMap<u64, oneshot::Sender<Message>>,
    /// Why nothing more may leave.
    failure: Option<ServeError>,
}

impl World {
    fn new(
        doors: Doors,
        writer: Writer,
        tls: Option<Arc<Tls>>,
        metrics: Metrics,
        log: Log,
    ) -> Result<World, ServeError> {
        let config = Arc::clone(&doors.config);
        let open = |path: &PathBuf| match TraceFile::open(path) {
            Ok(file) => Ok((path.clone(), file)),
            Err(source) => Err(ServeError::Trace { path: path.clone(), source }),
        };
        let trace = config.trace.as_ref().map(open).transpose()?;
        let (links, waiting, failure) = (BTreeMap::new(), HashMap::new(), None);
        let mut world = World { doors, trace, log, links, writer, tls, metrics, waiting, failure };
        for (peer, address) in &config.peers {
            world.connect(*peer, address)?;
        }
        Ok(world)
    }

    fn connect(&mut self, peer: NodeId, address: &str) -> Result<(), ServeError> {
        let (config, tls) = (Arc::clone(&self.doors.config), self.tls.clone());
        let settings = LinkSettings { config, peer, address: address.to_owned(), tls };
        let link = Link::start(settings, self.doors.peers.clone(), self.log.clone());
        let link = link.map_err(|error| {
            ServeError::Config(format!("the address {address:?} of node {peer}: {error}"))
        })?;
        self.links.insert(peer, link);
        Ok(())
    }

    /// Tells the core that a snapshot is not on its way to a peer any more. It waits for that word before it
    /// sends the peer anything else, so a full queue must not swallow it; and the loop, which empties
    /// the queue, cannot wait for room in it.
    fn lose_snapshot(&self, peer: NodeId) {
        let inputs = self.doors.peers.clone();
        tokio::spawn(async move {
            // The loop is gone only when the node stops.
            let _ = inputs.send(PeerInput::SnapshotSent { peer, delivered: false }).await;
        });
    }

    /// Fails if something went wrong that ends the node.
    fn check(&mut self) -> Result<(), ServeError> {
        self.failure.take().map_or(Ok(()), Err)
    }
}

impl Effects for World {
    type Client = Client;

    fn now_ns(&self) -> u64 {
        clock::host_ns()
    }

    fn wall_ms(&self) -> u64 {
        clock::wall_ms()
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
            // A member whose address nobody has told. The core tries again while it hears of the peer.
            None => self.lose_snapshot(message.to),
        }
    }

    fn learn_addresses(&mut self, addresses: &BTreeMap<NodeId, String>) {
        self.doors.addresses.learn(addresses);
        for (peer, address) in addresses {
            let known = self.links.get(peer).map(Link::address);
            if *peer == self.doors.config.node_id || known == Some(address) {
                continue;
            }
            let is_replaced = known.is_some();
            match self.connect(*peer, address) {
                Ok(()) if is_replaced => {
                    self.log.info(format_args!("looks for n{peer} at {address} from now on"));
                    // The link before it may have carried one, and says nothing any more.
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
    fn a_disk_hangs_that_answers_nothing_and_not_one_that_has_much_to_do() {
        let mut watch = DiskWatch::default();
        let pass = |watch: &mut DiskWatch, outstanding, ticks| {
            (0..ticks).for_each(|_| watch.tick(outstanding));
            watch.hangs(300)
        };
        assert!(!pass(&mut watch, 900, 299));
        watch.answered();
        assert!(!pass(&mut watch, 900, 299));
        assert!(pass(&mut watch, 900, 1));
        assert!(!pass(&mut watch, 0, 1), "nothing is wanted of it");
        assert!(!pass(&mut watch, 1, 299));
    }

    /// A world without peers, what it tells the loop, and the folder that it lies in.
    fn world() -> (World, mpsc::Receiver<PeerInput>, TempDir) {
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
        let doors = Doors { config, addresses, clients, peers };
        (World::new(doors, writer, None, Metrics::new(), log).unwrap(), inputs, folder)
    }

    fn snapshot_to(to: NodeId) -> Message {
        let last = Position { index: 5, term: 1 };
        let meta = SnapshotMeta { last, chain: Chain(1), membership: Membership::default() };
        Message { from: 1, to, term: 1, request: 1, body: Body::Snapshot { meta, round: 1 } }
    }

    /// To whom a snapshot did not get, by the next input of the loop.
    async fn next_lost(inputs: &mut mpsc::Receiver<PeerInput>) -> NodeId {
        match timeout(Duration::from_secs(10), inputs.recv()).await {
            Ok(Some(PeerInput::SnapshotSent { peer, delivered: false })) => peer,
            other => panic!("no word of the snapshot: {other:?}"),
        }
    }

    #[tokio::test]
    async fn a_snapshot_for_a_peer_that_nobody_knows_the_way_to_is_told_to_be_lost() {
        let (mut world, mut inputs, _folder) = world();
        // More of them than the queue holds: none may go missing.
        for peer in [2, 3, 4] {
            world.send_snapshot(snapshot_to(peer), Bytes::new());
        }
        let mut lost = Vec::new();
        for _ in 0..3 {
            lost.push(next_lost(&mut inputs).await);
        }
        lost.sort_unstable();
        assert_eq!(lost, [2, 3, 4]);
    }

    #[tokio::test]
    async fn a_peer_with_another_address_is_looked_for_there_and_gets_its_snapshot_anew() {
        let (mut world, mut inputs, _folder) = world();
        // It takes connections and says nothing, so the snapshot is on its way until the link goes.
        let mute = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let first = mute.local_addr().unwrap().to_string();
        world.learn_addresses(&[(2, first.clone())].into());
        assert_eq!(world.links[&2].address(), first);
        world.send_snapshot(snapshot_to(2), Bytes::new());
        world.learn_addresses(&[(2, "127.0.0.1:2".to_owned())].into());
        assert_eq!(world.links[&2].address(), "127.0.0.1:2");
        assert_eq!(next_lost(&mut inputs).await, 2);
        // What is no address changes nothing.
        world.learn_addresses(&[(2, "not an address".to_owned())].into());
        assert_eq!(world.links[&2].address(), "127.0.0.1:2");
    }
}
