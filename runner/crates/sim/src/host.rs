//! A simulated machine: its disk, and its server process while that is running.
//!
//! The process runs the real node and write-ahead log code. This module replaces their environment:
//! the disk thread, which executes one batch of jobs at a time, and an outbox of effects, which the
//! world executes in virtual time.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::panic::{AssertUnwindSafe, catch_unwind, set_hook, take_hook};
use std::sync::{Arc, Once};

use bytes::Bytes;
use whitewater_checker::internal::MILLISECOND;
use whitewater_processes::Clocks;
use whitewater_raft::event::{Record, Traced};
use whitewater_raft::{
    Body, Config, Index, Membership, Message, NodeId, Persist, ReadMode, SnapshotMeta,
};
use whitewater_schedule::plan::Plan;
use whitewater_server::answer::Answer;
use whitewater_server::chunks::{Chunk, Incoming, Outgoing};
use whitewater_server::node::{Effects, Node, Setup, SnapshotPolicy};
use whitewater_server::storage::{
    Disk, FileDisk, Job, Recovered, Report, StorageError, WalOptions, execute_batch,
};
use whitewater_server::{AnyMutant, Mutant};

use super::conditions::Conditions;
use super::record::Journals;
use super::volume::{Crash, MemoryVolume};

/// The settings with which every process of a run is started.
pub(super) struct ServerSetup<'a> {
    pub(super) plan: &'a Plan,
    pub(super) mutant: Option<AnyMutant>,
    pub(super) conditions: Conditions,
    /// The destination of the journals, if they are recorded.
    pub(super) journals: Option<Journals>,
}

/// The index of a node's machine.
pub(super) fn host_of(node: u32) -> usize {
    usize::try_from(node - 1).expect("clusters are small")
}

/// The ID of the node on the machine with this index.
pub(super) fn node_of(host: usize) -> u32 {
    u32::try_from(host + 1).expect("clusters are small")
}

/// Converts a Raft node ID to the runner's node ID.
pub(super) fn number_of(id: NodeId) -> u32 {
    u32::try_from(id).expect("clusters are small")
}

pub(super) struct Host {
    pub(super) node: u32,
    pub(super) boot: u64,
    pub(super) volume: MemoryVolume,
    /// The length of a tick on this machine's clock.
    pub(super) tick_ns: u64,
    pub(super) process: Option<Process>,
    /// The result of recovery, held while the process is still starting.
    recovery: Option<Recovery>,
    /// The disk was wiped, so the server starts without a membership and waits to be added.
    pub(super) joins: bool,
    /// How the last process ended.
    pub(super) ended: String,
}

pub(super) struct Process {
    pub(super) node: Node<Outbox>,
    disk: Box<dyn Disk>,
    queued: VecDeque<Job>,
    is_writing: bool,
    /// The process is stopped, as by SIGSTOP. Its inputs are held until it resumes.
    pub(super) is_paused: bool,
    /// The lowest and highest request number that this process has sent.
    requests: Option<(u64, u64)>,
    /// Snapshot transfers in progress.
    transfers: Transfers,
}

/// The state recovered from a disk, together with the disk.
type Recovery = Result<(Recovered, Box<dyn Disk>), StorageError>;

#[derive(Debug)]
pub(super) struct DiskBatch {
    pub(super) done_ns: u64,
    pub(super) reports: Vec<Report>,
    /// Set if the disk failed, which ends the process.
    pub(super) failure: Option<StorageError>,
}

/// The reason why a server did not start.
#[derive(Debug)]
pub(super) enum StartError {
    /// A background fault made the disk fail during recovery.
    DiskFailed(String),
    /// The server rejected the data on its disk.
    Refused(String),
}

impl Host {
    pub(super) fn new(node: u32, volume: MemoryVolume, tick_ns: u64) -> Self {
        let boot = 0;
        let process = None;
        let found = None;
        let ended = "no start at all".into();
        Self { node, boot, volume, tick_ns, process, recovery: found, joins: false, ended }
    }

    /// Whether a server is running or starting.
    pub(super) fn is_up(&self) -> bool {
        self.process.is_some() || self.recovery.is_some()
    }

    /// Starts the server's recovery from disk. Returns the time at which it finishes.
    pub(super) fn start(&mut self, now_ns: u64, build: &ServerSetup<'_>) -> u64 {
        self.boot += 1;
        self.volume.begin(now_ns);
        let options = WalOptions::new(self.node.into(), build.conditions.segment_bytes, true);
        let disk = FileDisk::on(Arc::new(self.volume.clone()), options);
        let mut disk = Mutant::disk(build.mutant.and_then(AnyMutant::general), disk);
        let recovered = disk.recover();
        self.recovery = Some(recovered.map(|recovered| (recovered, disk)));
        self.volume.now_ns()
    }

    /// Finishes starting the server after recovery. Returns `None` if it was killed in the
    /// meantime.
    pub(super) fn run(
        &mut self,
        now_ns: u64,
        build: &ServerSetup<'_>,
    ) -> Option<Result<(), StartError>> {
        let found = self.recovery.take()?;
        Some(self.process_of(now_ns, build, found).map(|process| self.process = Some(process)))
    }

    fn process_of(
        &self,
        now_ns: u64,
        build: &ServerSetup<'_>,
        found: Recovery,
    ) -> Result<Process, StartError> {
        let (recovered, disk) = found.map_err(|error| match error {
            StorageError::Io { .. } => StartError::DiskFailed(error.to_string()),
            other => StartError::Refused(other.to_string()),
        })?;
        let outbox = Outbox { now_ns, ..Outbox::default() };
        let node = Node::new(self.setup(build), recovered, outbox);
        let node = node.map_err(|error| StartError::Refused(error.to_string()))?;
        let queued = VecDeque::new();
        let is_writing = false;
        let is_paused = false;
        let requests = None;
        let transfers = Transfers::new(self.boot, build.mutant.and_then(AnyMutant::general));
        Ok(Process { node, disk, queued, is_writing, is_paused, requests, transfers })
    }

    fn setup(&self, build: &ServerSetup<'_>) -> Setup {
        let ServerSetup { plan, mutant, conditions, journals } = build;
        let id = NodeId::from(self.node);
        let mutant = mutant.and_then(AnyMutant::general);
        let voters = if self.joins { [].into() } else { (1..=u64::from(plan.nodes)).collect() };
        let entries = plan.server_settings.map(|it| it.snapshot_entries(self.node));
        Setup {
            raft: Config {
                id,
                election_timeout_ticks_min: conditions.election_ticks.0,
                election_timeout_ticks_max: conditions.election_ticks.1,
                heartbeat_ticks: conditions.heartbeat_ticks,
                pre_vote: conditions.pre_vote,
                check_quorum: conditions.check_quorum,
                read_mode: Mutant::read_mode(mutant, ReadMode::Index),
                append_entries_max: 64,
                append_bytes_max: 1 << 16,
                appends_in_flight_max: 16,
                // Half of the seeds batch appends, as real servers do. The others have more
                // messages in flight.
                append_entries_min: if plan.seed.is_multiple_of(2) { 1 } else { 8 },
                seed: plan.seed ^ (id << 48) ^ (self.boot << 32),
                rules: Mutant::rules(mutant),
            },
            boot: self.boot,
            mutant: build.mutant.map(|mutant| mutant.to_string()),
            bootstrap: Membership { voters, ..Membership::default() },
            machine: AnyMutant::machine(build.mutant),
            intake: Mutant::intake(mutant),
            snapshots: SnapshotPolicy {
                entries: entries.unwrap_or(conditions.snapshot_entries),
                bytes: 0,
            },
            waiting_max: 1_024,
            uncommitted_bytes_max: 64 << 20,
            journal: journals.as_ref().map(|it| it.recorder(id, self.boot)),
        }
    }

    /// Ends the process immediately. `crash` decides what happens to unsynced data.
    pub(super) fn crash(&mut self, now_ns: u64, how: &str, crash: Crash) {
        how.clone_into(&mut self.ended);
        self.process = None;
        self.recovery = None;
        self.volume.crash(now_ns, crash);
    }
}

impl Process {
    /// Queues the node's disk jobs, and executes them as one batch if the disk is idle.
    pub(super) fn write(&mut self, volume: &MemoryVolume, now_ns: u64) -> Option<DiskBatch> {
        self.queued.extend(mem::take(&mut self.node.effects().jobs));
        if self.is_writing || self.queued.is_empty() {
            return None;
        }
        self.is_writing = true;
        volume.begin(now_ns);
        let mut reports = Vec::new();
        let result = execute_batch(&mut *self.disk, self.queued.drain(..), |it| reports.push(it));
        let done_ns = volume.now_ns();
        let failure = result.err();
        Some(DiskBatch { done_ns, reports, failure })
    }

    pub(super) fn written(&mut self, reports: Vec<Report>) {
        self.is_writing = false;
        for report in reports {
            match report {
                Report::Persisted(number) => self.node.persisted(number),
                Report::Snapshotted(meta) => self.node.snapshot_saved(meta),
                Report::Failed(error) => {
                    unreachable!("a batch returns its failure separately: {error}")
                }
            }
        }
    }

    pub(super) fn note_request(&mut self, request: u64) {
        let (first, last) = self.requests.get_or_insert((request, request));
        (*first, *last) = ((*first).min(request), (*last).max(request));
    }

    /// Whether this process should receive a message: any request, or a reply to one of its own
    /// requests. A reply to an earlier process on this machine was lost with that process's
    /// connection.
    pub(super) fn expects(&self, message: &Message) -> bool {
        let is_own = |(first, last)| (first..=last).contains(&message.request);
        !message.body.is_reply() || self.requests.is_some_and(is_own)
    }
}

/// Identifies a client's call, so that the reply can be routed back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Call {
    pub(super) client: usize,
    /// The sequence number of the call. A client has at most one call open.
    pub(super) number: u64,
    /// The time at which the client stops waiting.
    pub(super) deadline_ns: u64,
}

/// The effects that a node has requested, in order.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    pub(super) now_ns: u64,
    /// The process's clocks, which clock faults can shift away from `now_ns`.
    pub(super) clocks: Clocks,
    pub(super) records: Vec<Record>,
    pub(super) messages: Vec<Message>,
    pub(super) jobs: Vec<Job>,
    pub(super) snapshots: Vec<(Message, Bytes)>,
    pub(super) answers: Vec<(Call, Answer)>,
}

impl Effects for Outbox {
    type Client = Call;

    fn now_ns(&self) -> u64 {
        self.now_ns
    }

    fn wall_ms(&self) -> u64 {
        let now_ns = self.now_ns.try_into().unwrap_or(i64::MAX);
        // As in the real server, a time before the epoch counts as zero.
        u64::try_from(self.clocks.wall.at(now_ns)).unwrap_or(0) / MILLISECOND
    }

    fn trace(&mut self, records: &[Record]) {
        self.records.extend_from_slice(records);
    }

    fn log(&mut self, _event: &Traced) {}

    fn send(&mut self, message: Message) {
        self.messages.push(message);
    }

    fn persist(&mut self, persist: Persist, snapshot: Option<Bytes>) {
        self.jobs.push(Job::Persist(persist, snapshot));
    }

    fn save_snapshot(&mut self, meta: SnapshotMeta, data: Bytes) {
        self.jobs.push(Job::Snapshot(meta, data));
    }

    fn compact(&mut self, index: Index) {
        self.jobs.push(Job::Compact(index));
    }

    fn send_snapshot(&mut self, message: Message, data: Bytes) {
        self.snapshots.push((message, data));
    }

    fn learn_addresses(&mut self, _addresses: &BTreeMap<NodeId, String>) {}

    fn answer(&mut self, client: Call, answer: Answer) {
        self.answers.push((client, answer));
    }

    fn waits(&self, client: &Call) -> bool {
        self.now_ns < client.deadline_ns
    }
}

/// A snapshot chunk in flight.
#[derive(Clone, Debug)]
pub(super) struct ChunkMessage {
    /// The Raft message that the whole snapshot belongs to.
    pub(super) message: Message,
    pub(super) chunk: Chunk,
    /// Numbers the chunks sent by this process, so that a late acknowledgement is not matched to
    /// the wrong chunk.
    pub(super) attempt: u64,
    /// The boot number of the sending process.
    boot: u64,
}

/// The acknowledgement of a chunk other than the last one.
#[derive(Clone, Debug)]
pub(super) struct ChunkAck {
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    attempt: u64,
    /// The boot number of the process that sent the chunk. A later process ignores the
    /// acknowledgement.
    pub(super) boot: u64,
    is_in_order: bool,
    next_offset: u64,
}

/// A process's snapshot transfers: at most one outgoing transfer per peer, and the incoming one.
#[derive(Debug, Default)]
struct Transfers {
    boot: u64,
    sent: BTreeMap<NodeId, Transfer>,
    attempts: u64,
    incoming: Incoming,
    envelopes: Vec<ChunkMessage>,
    receipts: Vec<ChunkAck>,
}

#[derive(Debug)]
struct Transfer {
    message: Message,
    outgoing: Outgoing,
    attempt: u64,
}

impl Transfers {
    fn new(boot: u64, mutant: Option<Mutant>) -> Self {
        Self { boot, incoming: Incoming::new(Mutant::rules(mutant)), ..Self::default() }
    }

    /// Starts sending a snapshot to a peer, replacing any transfer to that peer.
    fn begin(&mut self, message: Message, data: Bytes, chunk_bytes: usize) {
        let peer = message.to;
        let outgoing = Outgoing::new(data, chunk_bytes);
        self.sent.insert(peer, Transfer { message, outgoing, attempt: 0 });
        self.send(peer);
    }

    fn send(&mut self, peer: NodeId) {
        let Some(sent) = self.sent.get_mut(&peer) else { return };
        self.attempts += 1;
        sent.attempt = self.attempts;
        let message = sent.message.clone();
        let chunk = sent.outgoing.chunk();
        self.envelopes.push(ChunkMessage {
            message,
            chunk,
            attempt: self.attempts,
            boot: self.boot,
        });
    }
}

impl Process {
    /// Starts sending these snapshots. Returns all chunks and acknowledgements that are ready to be
    /// sent.
    pub(super) fn send_snapshots(
        &mut self,
        snapshots: Vec<(Message, Bytes)>,
        chunk_bytes: usize,
    ) -> (Vec<ChunkMessage>, Vec<ChunkAck>) {
        for (message, data) in snapshots {
            self.note_request(message.request);
            self.transfers.begin(message, data, chunk_bytes);
        }
        (mem::take(&mut self.transfers.envelopes), mem::take(&mut self.transfers.receipts))
    }

    /// Ends the transfer to a peer, because it was delivered or abandoned. Does nothing unless
    /// `request` belongs to the current transfer.
    pub(super) fn snapshot_ended(&mut self, peer: NodeId, request: u64, is_delivered: bool) {
        if self.transfers.sent.get(&peer).is_some_and(|sent| sent.message.request == request) {
            self.transfers.sent.remove(&peer);
            self.node.snapshot_sent(peer, is_delivered);
        }
    }

    /// Receives a chunk. After the last one, passes the complete snapshot to the Raft core.
    pub(super) fn receive_chunk(&mut self, envelope: ChunkMessage) {
        let ChunkMessage { message, chunk, attempt, boot } = envelope;
        let Body::Snapshot { meta, .. } = &message.body else { return };
        let (from, term) = (message.from, message.term);
        // A rejected chunk gets no reply, so its sender times out.
        let Ok(received) = self.transfers.incoming.receive(from, term, meta, &chunk) else {
            return;
        };
        let (is_in_order, next_offset) = (received.is_in_order, received.next_offset);
        match received.complete {
            Some(data) => self.node.step(message, Some(data)),
            None => {
                let (to, from) = (message.from, message.to);
                let receipt = ChunkAck { from, to, attempt, boot, is_in_order, next_offset };
                self.transfers.receipts.push(receipt);
            }
        }
    }

    /// Handles an acknowledgement, which says which offset the peer expects next.
    pub(super) fn receive_ack(&mut self, receipt: &ChunkAck) {
        let (peer, next_offset) = (receipt.from, receipt.next_offset);
        self.continue_transfer(peer, receipt.attempt, |outgoing| {
            outgoing.answered(receipt.is_in_order, next_offset)
        });
    }

    /// Handles the timeout of a chunk's acknowledgement.
    pub(super) fn chunk_overdue(&mut self, peer: NodeId, attempt: u64) {
        self.continue_transfer(peer, attempt, Outgoing::failed);
    }

    fn continue_transfer(
        &mut self,
        peer: NodeId,
        attempt: u64,
        next: impl FnOnce(&mut Outgoing) -> bool,
    ) {
        let Some(sent) = self.transfers.sent.get_mut(&peer).filter(|sent| sent.attempt == attempt)
        else {
            return;
        };
        let request = sent.message.request;
        if next(&mut sent.outgoing) {
            self.transfers.send(peer);
        } else {
            self.snapshot_ended(peer, request, false);
        }
    }
}

/// A panic of simulated server code.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub(super) struct ServerPanic {
    pub(super) message: String,
}

/// Runs simulated server code, and returns the message as an error if it panics.
///
/// A mutant can break an invariant that the core asserts. On a real machine the process would exit
/// and log the reason. The caller simulates that.
pub(super) fn catch_panic<R>(work: impl FnOnce() -> R) -> Result<R, ServerPanic> {
    HOOK.call_once(|| {
        let usual = take_hook();
        set_hook(Box::new(move |info| {
            let is_simulated = PANIC_MESSAGE.with_borrow_mut(|message| match message {
                None => false,
                Some(message) => {
                    *message = info.to_string();
                    true
                }
            });
            if !is_simulated {
                usual(info);
            }
        }));
    });
    PANIC_MESSAGE.set(Some(String::new()));
    let result = catch_unwind(AssertUnwindSafe(work));
    let message = PANIC_MESSAGE.take().unwrap_or_default();
    result.map_err(|_| ServerPanic { message })
}

thread_local! {
    /// `Some` while a simulated server runs on this thread. The panic hook stores its message here.
    static PANIC_MESSAGE: RefCell<Option<String>> = const { RefCell::new(None) };
}

static HOOK: Once = Once::new();

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use whitewater_raft::{Chain, Entry, HardState, Payload, Position};

    use super::super::rng::SimRng;
    use super::*;

    const OPTIONS: WalOptions = WalOptions::new(1, 4_096, true);

    fn recover(volume: &MemoryVolume) -> (FileDisk, Recovered) {
        volume.begin(volume.now_ns());
        let mut disk = FileDisk::on(Arc::new(volume.clone()), OPTIONS);
        let recovered = disk.recover().unwrap();
        (disk, recovered)
    }

    fn write(disk: &mut FileDisk, index: u64) {
        let payload = Payload::Command(vec![7; 700].into());
        let entries = vec![Entry { index, term: 1, payload }];
        let hard_state = Some(HardState { term: index, vote: Some(1) });
        disk.append(&Persist { number: index, hard_state, entries, snapshot: None }).unwrap();
        disk.flush().unwrap();
    }

    /// A disk with one durable entry, and a second entry whose writer was killed before its sync
    /// finished.
    fn killed_before_a_sync(seed: u64) -> MemoryVolume {
        let volume = MemoryVolume::calm(seed);
        let (mut disk, _) = recover(&volume);
        write(&mut disk, 1);
        write(&mut disk, 2);
        // Crash halfway through the sync, which takes one millisecond.
        volume.crash(volume.now_ns() - 500_000, Crash::Process);
        volume
    }

    #[test]
    fn recovered_entries_survive_a_later_power_loss() {
        for seed in 0..60 {
            let volume = killed_before_a_sync(seed);
            let (_, found) = recover(&volume);
            assert_eq!(
                found.entries.len(),
                2,
                "seed {seed}: killing a process must not lose written data"
            );
            volume.crash(volume.now_ns(), Crash::Power);
            let (_, left) = recover(&volume);
            assert_eq!(left.hard_state, found.hard_state, "seed {seed}");
            assert_eq!(left.entries, found.entries, "seed {seed}");
        }
    }

    #[test]
    fn directory_unsynced_loses_a_new_file_with_the_power_and_not_with_the_process() {
        let is_kept = |seed, crash| {
            let volume = MemoryVolume::calm(seed);
            let disk = FileDisk::on(Arc::new(volume.clone()), OPTIONS);
            let mut disk = Mutant::disk(Some(Mutant::DirectoryUnsynced), disk);
            disk.recover().unwrap();
            let hard_state = Some(HardState { term: 3, vote: Some(2) });
            let persist = Persist { number: 1, hard_state, entries: Vec::new(), snapshot: None };
            disk.append(&persist).unwrap();
            disk.flush().unwrap();
            volume.crash(volume.now_ns(), crash);
            recover(&volume).1.hard_state.term == 3
        };
        assert!((0..20).all(|seed| is_kept(seed, Crash::Process)));
        assert!(!(0..20).all(|seed| is_kept(seed, Crash::Power)));
    }

    #[test]
    fn a_crash_at_any_moment_of_a_recovery_loses_nothing_that_was_durable() {
        let mut found = BTreeSet::new();
        for seed in 0..200 {
            let volume = killed_before_a_sync(seed);
            let began_ns = volume.now_ns();
            recover(&volume);
            let mut rng = SimRng::new(seed, 1);
            let at_ns = rng.between((began_ns, volume.now_ns()));
            let crash = if seed % 4 == 0 { Crash::Process } else { Crash::Power };
            volume.crash(at_ns, crash);
            let (_, left) = recover(&volume);
            assert!((1..=2).contains(&left.entries.len()), "seed {seed}: {left:?}");
            found.insert((left.entries.len(), left.torn.is_some()));
        }
        assert_eq!(
            found,
            [(1, false), (1, true), (2, false)].into(),
            "with and without a torn tail"
        );
    }

    /// The state that the node may rely on: it was reported durable, or it was recovered at
    /// startup.
    #[derive(Clone, Copy, Debug, Default)]
    struct Durable {
        last: u64,
        snapshot: u64,
        term: u64,
    }

    /// Executes one disk job as the writer thread would, and records the state that is durable
    /// afterwards.
    fn work(disk: &mut FileDisk, durable: &mut Durable, kind: u64) -> Result<(), StorageError> {
        let meta = |index| SnapshotMeta {
            last: Position { index, term: 1 },
            chain: Chain(7),
            membership: Membership::default(),
        };
        let persist = Persist { number: 1, hard_state: None, entries: Vec::new(), snapshot: None };
        let Durable { last, snapshot, term } = *durable;
        match kind {
            0 if last > snapshot => {
                disk.save_snapshot(&meta(last), b"own")?;
                durable.snapshot = last;
                disk.compact(last)
            }
            1 => {
                let index = last + 5;
                disk.save_snapshot(&meta(index), b"from the leader")?;
                disk.append(&Persist { snapshot: Some(meta(index)), ..persist })?;
                disk.flush()?;
                (durable.last, durable.snapshot) = (index, index);
                Ok(())
            }
            2 => {
                let hard_state = Some(HardState { term: term + 1, vote: None });
                disk.append(&Persist { hard_state, ..persist })?;
                disk.flush()?;
                durable.term = term + 1;
                Ok(())
            }
            _ => {
                let payload = Payload::Command(vec![7; 700].into());
                let entries = vec![Entry { index: last + 1, term: 1, payload }];
                disk.append(&Persist { entries, ..persist })?;
                disk.flush()?;
                durable.last = last + 1;
                Ok(())
            }
        }
    }

    /// Syncs of files and of the directory fail, both in normal operation and during recovery. Each
    /// failure ends the server, which restarts either with the same page cache or after a power
    /// loss.
    #[test]
    fn failed_syncs_never_lose_acknowledged_state() {
        let mut failures = 0;
        for seed in 0..400 {
            let mut rng = SimRng::new(seed, 2);
            let volume = MemoryVolume::calm(seed);
            let mut durable = Durable::default();
            for boot in 0..12 {
                volume.fail_syncs(if boot % 3 == 2 { 0 } else { 150_000 });
                volume.begin(volume.now_ns());
                let mut disk = FileDisk::on(Arc::new(volume.clone()), OPTIONS);
                match disk.recover() {
                    Err(StorageError::Io { .. }) => failures += 1,
                    Err(error) => panic!("seed {seed}, boot {boot}: {error}"),
                    Ok(found) => {
                        let snapshot = found.snapshot.map_or(0, |(meta, _)| meta.last.index);
                        let last = found.entries.last().map_or(snapshot, |entry| entry.index);
                        let term = found.hard_state.term;
                        assert!(
                            last >= durable.last
                                && snapshot >= durable.snapshot
                                && term >= durable.term,
                            "seed {seed}, boot {boot}: {durable:?} was durable, but recovery \
                             found last {last}, snapshot {snapshot}, term {term}"
                        );
                        durable = Durable { last, snapshot, term };
                        let mut jobs = (0..rng.below(20)).map(|_| rng.below(8));
                        let is_broken =
                            jobs.any(|kind| work(&mut disk, &mut durable, kind).is_err());
                        failures += u32::from(is_broken);
                    }
                }
                let crash = if rng.below(2) == 0 { Crash::Process } else { Crash::Power };
                volume.crash(volume.now_ns(), crash);
            }
        }
        assert!(failures > 1_000, "only {failures} syncs failed");
    }

    #[test]
    fn the_panic_message_of_a_simulated_server_is_captured() {
        assert_eq!(catch_panic(|| 7), Ok(7));
        let message = catch_panic(|| assert_eq!(1, 2, "the log has a gap")).unwrap_err().message;
        assert!(message.contains("the log has a gap"), "{message}");
    }
}
