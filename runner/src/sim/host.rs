//! A machine: its disk, and the server process on it while there is one.
//!
//! The process is the shipped node on the shipped log. Here is what it stands on: the thread that does its disk work, one
//! batch at a time, and what it wants done, laid out for the world to carry on virtual time.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::panic::{AssertUnwindSafe, catch_unwind, set_hook, take_hook};
use std::sync::{Arc, Once};

use bytes::Bytes;
use whitewater_checker::MILLISECOND;
use whitewater_processes::Clocks;
use whitewater_raft::event::{Record, Traced};
use whitewater_raft::{
    Body, Config, Index, Membership, Message, NodeId, Persist, ReadMode, SnapshotMeta,
};
use whitewater_server::Mutant;
use whitewater_server::answer::Answer;
use whitewater_server::chunks::{Chunk, Incoming, Outgoing};
use whitewater_server::machine::Machine;
use whitewater_server::node::{Effects, Node, Setup, SnapshotPolicy};
use whitewater_server::storage::{
    Disk, FileDisk, Job, Recovered, Report, StorageError, WalOptions, carry_out,
};

use super::record::Journals;
use super::volume::{Crash, MemoryVolume};
use super::weather::Weather;
use crate::plan::Plan;

/// What every process of a run is started with.
pub(super) struct Build<'a> {
    pub(super) plan: &'a Plan,
    pub(super) mutant: Option<Mutant>,
    pub(super) weather: Weather,
    /// Where journals go, if they are wanted.
    pub(super) journals: Option<Journals>,
}

/// The place of a node's machine.
pub(super) fn host_of(node: u32) -> usize {
    usize::try_from(node - 1).expect("a small cluster")
}

/// The number of the node on a machine.
pub(super) fn node_of(host: usize) -> u32 {
    u32::try_from(host + 1).expect("a small cluster")
}

/// A node's number, by what the protocol knows it by.
pub(super) fn number_of(id: NodeId) -> u32 {
    u32::try_from(id).expect("a small cluster")
}

pub(super) struct Host {
    pub(super) node: u32,
    pub(super) boot: u64,
    pub(super) volume: MemoryVolume,
    /// Length of a tick on this machine's clock.
    pub(super) tick_ns: u64,
    pub(super) process: Option<Process>,
    /// What a process that is being started found, before it runs.
    found: Option<Found>,
    /// Its disk was emptied: it starts with no members, to be added.
    pub(super) joins: bool,
    /// How its last process ended.
    pub(super) ended: String,
}

pub(super) struct Process {
    pub(super) node: Node<Outbox>,
    disk: Box<dyn Disk>,
    queued: VecDeque<Job>,
    is_writing: bool,
    /// Stopped by SIGSTOP: inputs wait.
    pub(super) is_paused: bool,
    /// The requests that this process sent are numbered from and to.
    requests: Option<(u64, u64)>,
    /// Snapshots on their way.
    mail: Mail,
}

/// What a process found on its disk, and the disk.
type Found = Result<(Recovered, Box<dyn Disk>), StorageError>;

#[derive(Debug)]
pub(super) struct Batch {
    pub(super) done_ns: u64,
    pub(super) reports: Vec<Report>,
    /// Set where the disk failed, which ends the process.
    pub(super) failure: Option<StorageError>,
}

/// Why a server did not start.
#[derive(Debug)]
pub(super) enum NotStarted {
    /// The weather's doing: the disk failed it.
    DiskFailed(String),
    /// It refused what it found.
    Refused(String),
}

impl Host {
    pub(super) fn new(node: u32, volume: MemoryVolume, tick_ns: u64) -> Self {
        let (boot, process, found) = (0, None, None);
        let ended = "no start at all".into();
        Self { node, boot, volume, tick_ns, process, found, joins: false, ended }
    }

    /// Whether a server runs, or is being started.
    pub(super) fn is_up(&self) -> bool {
        self.process.is_some() || self.found.is_some()
    }

    /// Begins to start the server: it reads its disk. When that is done.
    pub(super) fn start(&mut self, now_ns: u64, build: &Build<'_>) -> u64 {
        self.boot += 1;
        self.volume.begin(now_ns);
        let options = WalOptions::new(self.node.into(), build.weather.segment_bytes, true);
        let disk = FileDisk::on(Arc::new(self.volume.clone()), options);
        let mut disk = Mutant::disk(build.mutant, disk);
        let recovered = disk.recover();
        self.found = Some(recovered.map(|recovered| (recovered, disk)));
        self.volume.now_ns()
    }

    /// The disk is read: the server runs, or refuses to. `None`: it was killed meanwhile.
    pub(super) fn run(&mut self, now_ns: u64, build: &Build<'_>) -> Option<Result<(), NotStarted>> {
        let found = self.found.take()?;
        Some(self.process_of(now_ns, build, found).map(|process| self.process = Some(process)))
    }

    fn process_of(
        &self,
        now_ns: u64,
        build: &Build<'_>,
        found: Found,
    ) -> Result<Process, NotStarted> {
        let (recovered, disk) = found.map_err(|error| match error {
            StorageError::Io { .. } => NotStarted::DiskFailed(error.to_string()),
            other => NotStarted::Refused(other.to_string()),
        })?;
        let outbox = Outbox { now_ns, ..Outbox::default() };
        let node = Node::new(self.setup(build), recovered, outbox);
        let node = node.map_err(|error| NotStarted::Refused(error.to_string()))?;
        let queued = VecDeque::new();
        let (is_writing, is_paused, requests) = (false, false, None);
        let mail = Mail::new(self.boot, build.mutant);
        Ok(Process { node, disk, queued, is_writing, is_paused, requests, mail })
    }

    fn setup(&self, build: &Build<'_>) -> Setup {
        let Build { plan, mutant, weather, journals } = build;
        let (id, mutant) = (NodeId::from(self.node), *mutant);
        let voters = if self.joins { [].into() } else { (1..=u64::from(plan.nodes)).collect() };
        let entries = plan.server_settings.map(|it| it.snapshot_entries(self.node));
        Setup {
            raft: Config {
                id,
                election_timeout_ticks_min: weather.election_ticks.0,
                election_timeout_ticks_max: weather.election_ticks.1,
                heartbeat_ticks: weather.heartbeat_ticks,
                pre_vote: weather.pre_vote,
                check_quorum: weather.check_quorum,
                read_mode: Mutant::read_mode(mutant, ReadMode::Index),
                append_entries_max: 64,
                append_bytes_max: 1 << 16,
                appends_in_flight_max: 16,
                // Every other seed gathers, as real servers do; the others have more on the way.
                append_entries_min: if plan.seed.is_multiple_of(2) { 1 } else { 8 },
                seed: plan.seed ^ (id << 48) ^ (self.boot << 32),
                rules: Mutant::rules(mutant),
            },
            boot: self.boot,
            mutant: mutant.map(|mutant| mutant.to_string()),
            bootstrap: Membership { voters, ..Membership::default() },
            machine: Machine::new(Mutant::sessions(mutant)),
            intake: Mutant::intake(mutant),
            snapshots: SnapshotPolicy {
                entries: entries.unwrap_or(weather.snapshot_entries),
                bytes: 0,
            },
            waiting_max: 1_024,
            uncommitted_bytes_max: 64 << 20,
            journal: journals.as_ref().map(|it| it.recorder(id, self.boot)),
        }
    }

    /// Ends the process as it stands, and its machine's power with it if so told.
    pub(super) fn crash(&mut self, now_ns: u64, how: &str, crash: Crash) {
        how.clone_into(&mut self.ended);
        self.process = None;
        self.found = None;
        self.volume.crash(now_ns, crash);
    }
}

impl Process {
    /// Queues the disk work that the node wants done, and begins it where the disk is idle.
    pub(super) fn write(&mut self, volume: &MemoryVolume, now_ns: u64) -> Option<Batch> {
        self.queued.extend(mem::take(&mut self.node.effects().jobs));
        if self.is_writing || self.queued.is_empty() {
            return None;
        }
        self.is_writing = true;
        volume.begin(now_ns);
        let mut reports = Vec::new();
        let result = carry_out(&mut *self.disk, self.queued.drain(..), |it| reports.push(it));
        let (done_ns, failure) = (volume.now_ns(), result.err());
        Some(Batch { done_ns, reports, failure })
    }

    pub(super) fn written(&mut self, reports: Vec<Report>) {
        self.is_writing = false;
        for report in reports {
            match report {
                Report::Persisted(number) => self.node.persisted(number),
                Report::Snapshotted(meta) => self.node.snapshot_saved(meta),
                Report::Failed(error) => unreachable!("a batch tells its failure apart: {error}"),
            }
        }
    }

    pub(super) fn asked(&mut self, request: u64) {
        let (first, last) = self.requests.get_or_insert((request, request));
        (*first, *last) = ((*first).min(request), (*last).max(request));
    }

    /// Whether a message is one that this process waits for: a request, or the reply to one of its
    /// own. A reply to an earlier process of this machine died with that one's connection.
    pub(super) fn expects(&self, message: &Message) -> bool {
        let is_own = |(first, last)| (first..=last).contains(&message.request);
        !message.body.is_reply() || self.requests.is_some_and(is_own)
    }
}

/// The way back to a client's call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Call {
    pub(super) client: usize,
    /// Its call's number; a client has one open call at most.
    pub(super) number: u64,
    /// When the client stops waiting.
    pub(super) deadline_ns: u64,
}

/// What a node wants done, in order.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    pub(super) now_ns: u64,
    /// What its process is told in place of it.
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
        // As for the server a clock before its beginning says that it is the beginning.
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

/// A chunk on its way.
#[derive(Clone, Debug)]
pub(super) struct Parcel {
    /// The message that the whole snapshot belongs to.
    pub(super) message: Message,
    pub(super) chunk: Chunk,
    /// Numbers the chunks that this process has sent, so that a late answer is not taken for another one.
    pub(super) attempt: u64,
    /// The sender's process.
    boot: u64,
}

/// The answer to a chunk that was not the last one.
#[derive(Clone, Debug)]
pub(super) struct Receipt {
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    attempt: u64,
    /// The process that asked: another one does not know of it.
    pub(super) boot: u64,
    is_in_order: bool,
    next_offset: u64,
}

/// A process's snapshots: those on their way to peers, at most one to each, and those that come in.
#[derive(Debug, Default)]
struct Mail {
    boot: u64,
    sent: BTreeMap<NodeId, Sent>,
    attempts: u64,
    incoming: Incoming,
    parcels: Vec<Parcel>,
    receipts: Vec<Receipt>,
}

#[derive(Debug)]
struct Sent {
    message: Message,
    outgoing: Outgoing,
    attempt: u64,
}

impl Mail {
    fn new(boot: u64, mutant: Option<Mutant>) -> Self {
        Self { boot, incoming: Incoming::new(Mutant::rules(mutant)), ..Self::default() }
    }

    /// A snapshot leaves for a peer, instead of one that was on its way there.
    fn begin(&mut self, message: Message, data: Bytes, chunk_bytes: usize) {
        let peer = message.to;
        let outgoing = Outgoing::new(data, chunk_bytes);
        self.sent.insert(peer, Sent { message, outgoing, attempt: 0 });
        self.send(peer);
    }

    fn send(&mut self, peer: NodeId) {
        let Some(sent) = self.sent.get_mut(&peer) else { return };
        self.attempts += 1;
        sent.attempt = self.attempts;
        let (message, chunk) = (sent.message.clone(), sent.outgoing.chunk());
        self.parcels.push(Parcel { message, chunk, attempt: self.attempts, boot: self.boot });
    }
}

impl Process {
    /// Begins to send these snapshots. What leaves now: their chunks, and what follows from what came in.
    pub(super) fn post(
        &mut self,
        snapshots: Vec<(Message, Bytes)>,
        chunk_bytes: usize,
    ) -> (Vec<Parcel>, Vec<Receipt>) {
        for (message, data) in snapshots {
            self.asked(message.request);
            self.mail.begin(message, data, chunk_bytes);
        }
        (mem::take(&mut self.mail.parcels), mem::take(&mut self.mail.receipts))
    }

    /// A snapshot arrived at a peer, or was given up. Only the one on its way there now can.
    pub(super) fn snapshot_ended(&mut self, peer: NodeId, request: u64, is_delivered: bool) {
        if self.mail.sent.get(&peer).is_some_and(|sent| sent.message.request == request) {
            self.mail.sent.remove(&peer);
            self.node.snapshot_sent(peer, is_delivered);
        }
    }

    /// A chunk came in. The last one makes the message that the core is told.
    pub(super) fn take_parcel(&mut self, parcel: Parcel) {
        let Parcel { message, chunk, attempt, boot } = parcel;
        let Body::Snapshot { meta, .. } = &message.body else { return };
        let (from, term) = (message.from, message.term);
        // What is refused is not answered here: its sender finds out by waiting.
        let Ok(received) = self.mail.incoming.receive(from, term, meta, &chunk) else { return };
        let (is_in_order, next_offset) = (received.is_in_order, received.next_offset);
        match received.complete {
            Some(data) => self.node.step(message, Some(data)),
            None => {
                let (to, from) = (message.from, message.to);
                let receipt = Receipt { from, to, attempt, boot, is_in_order, next_offset };
                self.mail.receipts.push(receipt);
            }
        }
    }

    /// A peer has told what it wants next.
    pub(super) fn take_receipt(&mut self, receipt: &Receipt) {
        let (peer, next_offset) = (receipt.from, receipt.next_offset);
        self.go_on(peer, receipt.attempt, |outgoing| {
            outgoing.answered(receipt.is_in_order, next_offset)
        });
    }

    /// A chunk's answer has taken too long.
    pub(super) fn chunk_overdue(&mut self, peer: NodeId, attempt: u64) {
        self.go_on(peer, attempt, Outgoing::failed);
    }

    fn go_on(&mut self, peer: NodeId, attempt: u64, next: impl FnOnce(&mut Outgoing) -> bool) {
        let Some(sent) = self.mail.sent.get_mut(&peer).filter(|sent| sent.attempt == attempt)
        else {
            return;
        };
        let request = sent.message.request;
        if next(&mut sent.outgoing) {
            self.mail.send(peer);
        } else {
            self.snapshot_ended(peer, request, false);
        }
    }
}

/// A simulated server may panic: a mutant breaks an invariant that the core asserts. On a real machine the process ends
/// and its log says why; here the panic is caught and becomes that.
///
/// Runs a piece of a simulated server. The error is the panic's text.
pub(super) fn guarded<R>(work: impl FnOnce() -> R) -> Result<R, String> {
    HOOK.call_once(|| {
        let usual = take_hook();
        set_hook(Box::new(move |info| {
            let is_simulated = LAST_WORDS.with_borrow_mut(|words| match words {
                None => false,
                Some(words) => {
                    *words = info.to_string();
                    true
                }
            });
            if !is_simulated {
                usual(info);
            }
        }));
    });
    LAST_WORDS.set(Some(String::new()));
    let result = catch_unwind(AssertUnwindSafe(work));
    let words = LAST_WORDS.take().unwrap_or_default();
    result.map_err(|_| words)
}

thread_local! {
    /// `Some` while a simulated server runs on this thread: the text of its panic goes there.
    static LAST_WORDS: RefCell<Option<String>> = const { RefCell::new(None) };
}

static HOOK: Once = Once::new();

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use whitewater_raft::{Chain, Entry, HardState, Payload, Position};

    use super::super::chance::Chance;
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

    /// A disk on which one entry is durable, and one was written by a process that was killed before its
    /// sync came to an end.
    fn killed_before_a_sync(seed: u64) -> MemoryVolume {
        let volume = MemoryVolume::calm(seed);
        let (mut disk, _) = recover(&volume);
        write(&mut disk, 1);
        write(&mut disk, 2);
        // The call that began the sync had returned; the millisecond that it takes had not passed.
        volume.crash(volume.now_ns() - 500_000, Crash::Process);
        volume
    }

    #[test]
    fn what_a_restarted_node_may_acknowledge_survives_a_power_loss() {
        for seed in 0..60 {
            let volume = killed_before_a_sync(seed);
            let (_, found) = recover(&volume);
            assert_eq!(
                found.entries.len(),
                2,
                "seed {seed}: a kill loses nothing that was written"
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
            let mut chance = Chance::new(seed, 1);
            let at_ns = chance.between((began_ns, volume.now_ns()));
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

    /// What a node was told to be durable, or found at its start and has built on since.
    #[derive(Clone, Copy, Debug, Default)]
    struct Promised {
        last: u64,
        snapshot: u64,
        term: u64,
    }

    /// The next thing that a node does with its disk, as the writer's thread does it. Whoever is told of it may rely on
    /// it from then on.
    fn work(disk: &mut FileDisk, promised: &mut Promised, kind: u64) -> Result<(), StorageError> {
        let meta = |index| SnapshotMeta {
            last: Position { index, term: 1 },
            chain: Chain(7),
            membership: Membership::default(),
        };
        let persist = Persist { number: 1, hard_state: None, entries: Vec::new(), snapshot: None };
        let Promised { last, snapshot, term } = *promised;
        match kind {
            0 if last > snapshot => {
                disk.save_snapshot(&meta(last), b"own")?;
                promised.snapshot = last;
                disk.compact(last)
            }
            1 => {
                let index = last + 5;
                disk.save_snapshot(&meta(index), b"a leader's")?;
                disk.append(&Persist { snapshot: Some(meta(index)), ..persist })?;
                disk.flush()?;
                (promised.last, promised.snapshot) = (index, index);
                Ok(())
            }
            2 => {
                let hard_state = Some(HardState { term: term + 1, vote: None });
                disk.append(&Persist { hard_state, ..persist })?;
                disk.flush()?;
                promised.term = term + 1;
                Ok(())
            }
            _ => {
                let payload = Payload::Command(vec![7; 700].into());
                let entries = vec![Entry { index: last + 1, term: 1, payload }];
                disk.append(&Persist { entries, ..persist })?;
                disk.flush()?;
                promised.last = last + 1;
                Ok(())
            }
        }
    }

    /// Syncs fail of files and of the directory, in the middle of the work and in the middle of a recovery; servers end
    /// with them and are started again, on the same page cache or after a power loss.
    #[test]
    fn whatever_fails_to_be_synced_nothing_that_was_promised_is_lost() {
        let mut failures = 0;
        for seed in 0..400 {
            let mut chance = Chance::new(seed, 2);
            let volume = MemoryVolume::calm(seed);
            let mut promised = Promised::default();
            for life in 0..12 {
                volume.fail_syncs(if life % 3 == 2 { 0 } else { 150_000 });
                volume.begin(volume.now_ns());
                let mut disk = FileDisk::on(Arc::new(volume.clone()), OPTIONS);
                match disk.recover() {
                    Err(StorageError::Io { .. }) => failures += 1,
                    Err(error) => panic!("seed {seed}, life {life}: {error}"),
                    Ok(found) => {
                        let snapshot = found.snapshot.map_or(0, |(meta, _)| meta.last.index);
                        let last = found.entries.last().map_or(snapshot, |entry| entry.index);
                        let term = found.hard_state.term;
                        assert!(
                            last >= promised.last
                                && snapshot >= promised.snapshot
                                && term >= promised.term,
                            "seed {seed}, life {life}: {promised:?} was promised, and there is \
                             last {last}, snapshot {snapshot}, term {term}"
                        );
                        promised = Promised { last, snapshot, term };
                        let mut jobs = (0..chance.below(20)).map(|_| chance.below(8));
                        let is_broken =
                            jobs.any(|kind| work(&mut disk, &mut promised, kind).is_err());
                        failures += u32::from(is_broken);
                    }
                }
                let crash = if chance.below(2) == 0 { Crash::Process } else { Crash::Power };
                volume.crash(volume.now_ns(), crash);
            }
        }
        assert!(failures > 1_000, "only {failures} syncs failed");
    }

    #[test]
    fn a_panic_of_a_simulated_server_is_its_last_words() {
        assert_eq!(guarded(|| 7), Ok(7));
        let words = guarded(|| assert_eq!(1, 2, "the log has a gap")).unwrap_err();
        assert!(words.contains("the log has a gap"), "{words}");
    }
}
