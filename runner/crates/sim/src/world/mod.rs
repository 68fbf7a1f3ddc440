//! The event loop of a simulated run, with its machines, links and clients.
//!
//! There is one thread and one event queue. A node puts its effects into its [`Outbox`]. The world
//! delivers them after a virtual delay that depends on the background and planned faults.

mod clients;
mod coordination;
mod nemesis;

use std::collections::BTreeMap;
use std::mem;

use bytes::Bytes;
use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::recording::fact::Fact;
use whitewater_checker::recording::observation::{ProcessChange, ProcessEvent};
use whitewater_checker::store::run_folder::SCHEMA_VERSION;
use whitewater_raft::{Body, Entry, Message, NodeId, Payload, Status};
use whitewater_schedule::cluster::{ClusterView, Endpoint, node_name, to_status_poll};
use whitewater_schedule::nemesis::{DirectedLink, FaultBackend, TriggerEvent};
use whitewater_schedule::timing::Timing;
use whitewater_server::node::{Effects, Node};
use whitewater_server::storage::Report;
use whitewater_workload::clients::{Input, SharedWorkload};
use whitewater_workload::history::HistoryWriter;
use whitewater_workload::phases::{
    Ending, PhaseCommand, PhaseInput, PhaseInstruction, PhaseLog, Phases,
};

use super::conditions::TICK_NS;
use super::host::{
    Call, ChunkAck, ChunkMessage, DiskBatch, Host, Outbox, Process, ServerSetup, StartError,
    catch_panic, host_of, node_of, number_of,
};
use super::network::Network;
use super::record::Recording;
use super::rng::SimRng;
use super::volume::{Crash, MemoryVolume};
use clients::{Worker, submit, workers};
use nemesis::Nemesis;
use whitewater_target::{AdminRequest, StatusFields};

/// The timeout for a snapshot chunk's acknowledgement. For the last chunk, it includes writing the
/// snapshot to disk.
const CHUNK_DEADLINE_NS: u64 = 600 * MILLISECOND;
/// The size of a message or log entry without its payload.
const HEAD_BYTES: u64 = 64;
/// The interval between status polls.
const POLL_NS: u64 = 75 * MILLISECOND;
/// Inputs held for a paused process reach it within this time after it resumes.
const RESUME_NS: u64 = 2 * MILLISECOND;
/// Held inputs that arrive within this time are handled in one iteration of the server's loop,
/// before any effects are executed.
const TURN_NS: u64 = MILLISECOND / 2;
/// The pseudo client number of admin requests.
const OPERATOR: usize = usize::MAX;

/// The most messages that wait on one held link. Further ones are dropped.
const IN_TRANSIT_MAX: usize = 1_024;

#[derive(Debug)]
enum SimEvent {
    /// An input reaches a machine. If `boot` is set, only that process may receive it.
    At { host: usize, boot: Option<u64>, arrival: Arrival },
    /// A client's wait ends.
    Client { client: usize, turn: u64, input: Input },
    /// The status of all nodes is polled.
    Poll,
    /// The nemesis runs a step.
    Nemesis,
    /// An admin request reaches a node.
    AdminRequest { request_id: u64, node: u32, admin_request: AdminRequest },
    /// A supervisor starts a machine's server, unless it is running.
    Restart(usize),
    /// A node has created, renamed or removed a file. Ignored if that process has ended.
    FileChanged { host: usize, boot: u64, trigger_event: TriggerEvent },
    /// A write is torn. Ignored if that process has ended.
    Tear { host: usize, boot: Option<u64> },
}

#[derive(Debug)]
enum Arrival {
    /// The server has finished recovering from its disk.
    Recovered,
    Tick,
    /// A message from a peer.
    Message(Message),
    /// A snapshot chunk from a peer.
    Chunk(ChunkMessage),
    /// The acknowledgement of a chunk.
    Receipt(ChunkAck),
    /// A chunk was not acknowledged in time.
    ChunkOverdue {
        peer: NodeId,
        attempt: u64,
    },
    Request {
        call: Call,
        request: whitewater_workload::clients::Call,
    },
    /// A batch of disk jobs has finished.
    Disk(Vec<Report>),
    DiskFailed(String),
    /// Inputs that were held during a pause, in the order in which the process handles them.
    Together(Vec<Arrival>),
}

pub(super) struct World<'a> {
    build: ServerSetup<'a>,
    pub(super) now_ns: u64,
    queue: Queue<SimEvent>,
    hosts: Vec<Host>,
    network: Network,
    clients: Vec<Worker>,
    shared: SharedWorkload,
    pub(super) recording: Recording,
    nemesis: Nemesis,
    rng: SimRng,
    /// The inputs held for each machine's paused process.
    held: Vec<Vec<Arrival>>,
    /// The messages that wait on each held link, oldest first.
    in_transit: BTreeMap<DirectedLink, Vec<SimEvent>>,
    /// What the polls have shown so far. It has no responses.
    polled: ClusterView,
    pub(super) events: u64,
}

impl<'a> World<'a> {
    pub(super) fn new(build: ServerSetup<'a>) -> Self {
        let ServerSetup { plan, conditions, .. } = build;
        let mut rng = SimRng::new(plan.seed, 1);
        let hosts = (1..=plan.nodes).map(|node| {
            let habits = conditions.disks.slower(1 + rng.below(conditions.disk_spread));
            let own = SimRng::new(plan.seed, 0x100 + u64::from(node));
            let drift = rng.below(2 * conditions.drift_in_a_thousand + 1);
            let tick_ns = TICK_NS * (1_000 + drift - conditions.drift_in_a_thousand) / 1_000;
            Host::new(node, MemoryVolume::new(node, habits, own), tick_ns)
        });
        let hosts: Vec<Host> = hosts.collect();
        World {
            now_ns: 0,
            queue: Queue::new(),
            network: Network::new(conditions.links, SimRng::new(plan.seed, 2)),
            clients: workers(plan, &conditions),
            shared: SharedWorkload::new(&plan.workload, plan.nodes),
            recording: Recording::default(),
            nemesis: Nemesis::new(plan),
            rng,
            held: hosts.iter().map(|_| Vec::new()).collect(),
            in_transit: BTreeMap::new(),
            polled: ClusterView::default(),
            events: 0,
            hosts,
            build,
        }
    }

    pub(super) fn run_to_end(&mut self) -> (Ending, PhaseLog) {
        let recording = Fact::Recording { schema_version: SCHEMA_VERSION, canary: false };
        self.recording.at(self.now_ns).fact(&recording);
        let mut phases = Phases::new(self.build.plan, StatusFields::ALL, Timing::default());
        let ending = loop {
            let sight = self.observe(phases.awaits_nodes());
            let mut history = self.recording.at(self.now_ns);
            match phases.step(sight, &mut self.shared, &mut history) {
                PhaseInstruction::Do(order) => self.execute(order, &mut phases.log),
                PhaseInstruction::Wait { until_ns } => self.run(until_ns),
                PhaseInstruction::Over(ending) => break ending,
            }
        };
        let mut log = phases.log;
        let mut history = self.recording.at(self.now_ns);
        log.begin("end", None, &mut history);
        log.note(&ending, &mut history);
        (ending, log)
    }

    fn observe(&mut self, awaits_nodes: bool) -> PhaseInput {
        PhaseInput {
            elected_ns: Vec::new(),
            now_ns: self.now_ns,
            nodes: FaultBackend::nodes(self),
            view: if awaits_nodes { FaultBackend::view(self) } else { ClusterView::default() },
            unexpected_exit: None,
            // A server that exits by itself is always restarted.
            has_lost_majority: false,
            is_idle: self.is_idle(),
            is_examining: false,
            are_faults_over: self.nemesis.faults.interpreter.is_over(),
            unhealed: mem::take(&mut self.nemesis.unhealed),
            // A simulated run is too fast for checking it while it runs to be useful.
            certain: None,
        }
    }

    fn execute(&mut self, order: PhaseCommand, log: &mut PhaseLog) {
        match order {
            PhaseCommand::Start => self.start(),
            PhaseCommand::Work(each_ns) => self.work(each_ns),
            PhaseCommand::AbortClients => self.stop_clients(),
            PhaseCommand::StartFaults => self.start_faults(),
            PhaseCommand::Heal | PhaseCommand::StopFaults => self.heal_everything(),
            // Traces show every node's state.
            PhaseCommand::Lead(_) | PhaseCommand::Examine => {}
            PhaseCommand::Poll => {
                let view = FaultBackend::view(self);
                for node in view.members(1..=self.build.plan.nodes, self.now_ns) {
                    let host = host_of(node);
                    if let Some(status) = self.node_status(host) {
                        self.recording.status.push(to_status_poll(
                            node,
                            self.now_ns,
                            &status,
                            true,
                        ));
                        log.add_final_status(node, status);
                    }
                }
            }
        }
    }

    /// Handles events until this time, or until the next status poll.
    fn run(&mut self, until_ns: u64) {
        while let Some((at_ns, happening)) = self.queue.pop() {
            if at_ns > until_ns {
                self.queue.push(at_ns, happening);
                self.now_ns = until_ns;
                return;
            }
            self.now_ns = at_ns;
            self.events += 1;
            let is_poll = matches!(happening, SimEvent::Poll);
            self.handle(happening);
            if is_poll {
                return;
            }
        }
    }

    fn handle(&mut self, happening: SimEvent) {
        match happening {
            SimEvent::At { host, boot, arrival } => self.arrive(host, boot, arrival),
            SimEvent::Client { client, turn, input } => self.client(client, turn, input),
            SimEvent::Poll => self.poll(),
            SimEvent::Nemesis => self.step_nemesis_if_due(),
            SimEvent::AdminRequest { request_id, node, admin_request } => {
                self.deliver_admin_request(request_id, node, admin_request)
            }
            SimEvent::Restart(host) => self.restart(host),
            SimEvent::FileChanged { host, boot, trigger_event } => {
                self.on_file_change(host, boot, &trigger_event)
            }
            SimEvent::Tear { host, boot } => self.tear(host, boot),
        }
    }

    fn start(&mut self) {
        self.begin_first_start();
        (0..self.hosts.len()).for_each(|host| self.restart(host));
        self.queue.push(self.now_ns + POLL_NS, SimEvent::Poll);
    }

    /// Starts a machine's server, which first recovers from its disk.
    fn start_host(&mut self, host: usize) {
        let ready_ns = self.hosts[host].start(self.now_ns, &self.build);
        self.note(host, ProcessChange::Started);
        self.schedule_input(ready_ns, host, Arrival::Recovered);
    }

    /// Records a change in the state of a machine's process.
    fn note(&mut self, host: usize, change: ProcessChange) {
        let Host { node, boot, .. } = self.hosts[host];
        // A simulated process has no PID. Its boot number identifies it just as well.
        let pid = u32::try_from(boot).unwrap_or(u32::MAX);
        let event = ProcessEvent { node: node_name(node), time_ns: self.now_ns, pid, change };
        self.recording.processes.push(event);
    }

    /// Schedules an input for a machine's current process. It is dropped if that process ends
    /// first.
    fn schedule_input(&mut self, at_ns: u64, host: usize, arrival: Arrival) {
        let boot = Some(self.hosts[host].boot);
        self.queue.push(at_ns, SimEvent::At { host, boot, arrival });
    }

    /// Finishes starting a server after recovery, or records why it did not start.
    fn recovered(&mut self, host: usize) {
        let Some(result) = self.hosts[host].run(self.now_ns, &self.build) else { return };
        if let Err(error) = result {
            return self.not_started(host, error);
        }
        self.note(host, ProcessChange::Ready);
        let first_ns = match self.build.conditions.is_in_step {
            true => (self.now_ns / TICK_NS + 1) * TICK_NS,
            false => self.now_ns + self.rng.below(self.hosts[host].tick_ns),
        };
        self.schedule_input(first_ns, host, Arrival::Tick);
        self.drain(host, None);
    }

    /// Restarts a server whose disk failed. A server that rejected its data stays down, because it
    /// would reject it again.
    fn not_started(&mut self, host: usize, error: StartError) {
        // Rejecting a corrupted disk is correct. The nemesis restarts the server when it heals the
        // corruption.
        let is_harmed = self.hosts[host].volume.state().corrupted.is_some();
        let (expected, how, last_words) = match error {
            StartError::DiskFailed(error) => (true, format!("exit code 4: {error}"), Vec::new()),
            StartError::Refused(_) if is_harmed => (true, "exit code 4".to_owned(), Vec::new()),
            StartError::Refused(error) => (false, "exit code 4".to_owned(), vec![error]),
        };
        self.note(host, ProcessChange::Exited { how: how.clone(), expected, last_words });
        self.hosts[host].ended.clone_from(&how);
        if expected && !is_harmed {
            let crash = self.draw_crash();
            self.hosts[host].crash(self.now_ns, &how, crash);
            self.restart_later(host);
        }
    }

    /// Kills a machine's server.
    fn crash_host(&mut self, host: usize, how: &str, crash: Crash) {
        if self.hosts[host].is_up() {
            self.end_host(host, how.to_owned(), Vec::new(), crash);
        }
    }

    /// Ends a server. `last_words` is empty if it was killed, and otherwise explains the unexpected
    /// exit.
    fn end_host(&mut self, host: usize, how: String, last_words: Vec<String>, crash: Crash) {
        let expected = last_words.is_empty();
        self.note(host, ProcessChange::Exited { how: how.clone(), expected, last_words });
        self.hosts[host].crash(self.now_ns, &how, crash);
        self.held[host].clear();
        self.break_connections(node_of(host));
    }

    /// Pauses or resumes a process. Returns false if there is no process.
    fn pause_host(&mut self, host: usize, is_paused: bool) -> bool {
        let Some(process) = &mut self.hosts[host].process else { return false };
        process.is_paused = is_paused;
        if is_paused {
            return true;
        }
        self.release_held(host);
        true
    }

    /// Delivers the inputs held for a process that resumes. Their order is random, like the
    /// scheduling of a real server's threads. Inputs that arrive within one loop iteration are
    /// handled together, before any effects are executed. Missed ticks are dropped.
    fn release_held(&mut self, host: usize) {
        let mut turns: BTreeMap<u64, Vec<(u64, Arrival)>> = BTreeMap::new();
        for arrival in mem::take(&mut self.held[host]) {
            if matches!(arrival, Arrival::Tick) {
                continue;
            }
            let after_ns = self.rng.below(RESUME_NS);
            if matches!(arrival, Arrival::DiskFailed(_)) {
                // A disk failure ends the process, so it is not grouped with other inputs.
                self.schedule_input(self.now_ns + after_ns, host, arrival);
            } else {
                turns.entry(after_ns / TURN_NS).or_default().push((after_ns, arrival));
            }
        }
        for (turn, mut arrivals) in turns {
            arrivals.sort_by_key(|(after_ns, _)| *after_ns);
            let together = arrivals.into_iter().map(|(_, arrival)| arrival).collect();
            let at_ns = self.now_ns + (turn + 1) * TURN_NS;
            self.schedule_input(at_ns, host, Arrival::Together(together));
        }
    }

    fn arrive(&mut self, host: usize, boot: Option<u64>, arrival: Arrival) {
        let machine = &self.hosts[host];
        if boot.is_some_and(|boot| boot != machine.boot) {
            return;
        }
        if let Arrival::Recovered = arrival {
            return self.recovered(host);
        }
        let Some(Process { is_paused, .. }) = machine.process else {
            if let Arrival::Request { call, .. } = arrival {
                self.refuse(node_of(host), call);
            }
            return;
        };
        if let Arrival::Tick = arrival {
            let next_ns = self.now_ns + machine.tick_ns;
            self.schedule_input(next_ns, host, Arrival::Tick);
        }
        if is_paused {
            self.held[host].push(arrival);
        } else {
            self.take(host, arrival);
        }
    }

    /// Passes an input to a running process, and executes the resulting effects.
    fn take(&mut self, host: usize, arrival: Arrival) {
        if let Arrival::DiskFailed(error) = arrival {
            return self.disk_failed(host, &error);
        }
        let now_ns = self.now_ns;
        let expiry_ms = self.build.conditions.session_expiry_ms;
        let machine = &mut self.hosts[host];
        let Some(process) = &mut machine.process else { return };
        let volume = &machine.volume;
        let result = catch_panic(|| {
            process.node.effects().now_ns = now_ns;
            take_input(process, arrival, now_ns, expiry_ms);
            process.node.age_lease(std::time::Duration::from_nanos(TICK_NS));
            process.node.advance();
            process.write(volume, now_ns)
        });
        match result {
            Ok(batch) => self.drain(host, batch),
            Err(panic) => self.panicked(host, panic.message),
        }
    }

    /// Calls a node directly, without an input event, and executes the resulting effects.
    fn call_node(&mut self, host: usize, call: impl FnOnce(&mut Node<Outbox>)) {
        let now_ns = self.now_ns;
        let machine = &mut self.hosts[host];
        let Some(process) = &mut machine.process else { return };
        process.node.effects().now_ns = now_ns;
        call(&mut process.node);
        process.node.advance();
        let batch = process.write(&machine.volume, now_ns);
        self.drain(host, batch);
    }

    /// Ends a server that panicked, and schedules its restart.
    fn panicked(&mut self, host: usize, message: String) {
        let how = "panicked".to_owned();
        self.end_host(host, how, vec![message], Crash::Process);
        self.restart_later(host);
    }

    /// Ends a server whose disk failed, and schedules its restart. Either the machine loses power
    /// in between, or the server restarts with the same page cache, in which the failed writes look
    /// complete.
    fn disk_failed(&mut self, host: usize, error: &str) {
        let crash = self.draw_crash();
        self.crash_host(host, &format!("exit code 4: {error}"), crash);
        self.restart_later(host);
    }

    fn drain(&mut self, host: usize, batch: Option<DiskBatch>) {
        let Some(process) = &mut self.hosts[host].process else { return };
        let outbox = process.node.effects();
        let records = mem::take(&mut outbox.records);
        let messages = mem::take(&mut outbox.messages);
        let snapshots = mem::take(&mut outbox.snapshots);
        let answers = mem::take(&mut outbox.answers);
        for record in &records {
            self.on_trace(host, record);
        }
        self.recording.trace.extend(records);
        for message in messages {
            self.send(host, message);
        }
        self.send_snapshots(host, snapshots);
        for (call, answer) in answers {
            self.answer_client(node_of(host), call, answer);
        }
        if let Some(batch) = batch {
            self.write(host, batch);
        }
    }

    fn write(&mut self, host: usize, batch: DiskBatch) {
        let arrival = match batch.failure {
            None => Arrival::Disk(batch.reports),
            Some(error) => Arrival::DiskFailed(error.to_string()),
        };
        self.schedule_input(batch.done_ns, host, arrival);
        self.on_disk_batch(host);
        if let Some(at_ns) = self.hosts[host].volume.tears_at() {
            let boot = Some(self.hosts[host].boot);
            self.queue.push(at_ns, SimEvent::Tear { host, boot });
        }
    }

    fn send(&mut self, host: usize, message: Message) {
        if let Some(process) = &mut self.hosts[host].process
            && !message.body.is_reply()
        {
            process.note_request(message.request);
        }
        let bytes = size_in_bytes(&message);
        self.transmit((message.from, message.to), None, (message, bytes), Arrival::Message);
    }

    /// Starts these snapshot transfers, and sends the process's pending chunks and
    /// acknowledgements.
    fn send_snapshots(&mut self, host: usize, snapshots: Vec<(Message, Bytes)>) {
        let chunk_bytes = self.build.conditions.chunk_bytes;
        let Some(process) = &mut self.hosts[host].process else { return };
        let (envelopes, receipts) = process.send_snapshots(snapshots, chunk_bytes);
        for envelope in envelopes {
            let (peer, attempt) = (envelope.message.to, envelope.attempt);
            let overdue = Arrival::ChunkOverdue { peer, attempt };
            self.schedule_input(self.now_ns + CHUNK_DEADLINE_NS, host, overdue);
            let ends = (envelope.message.from, peer);
            let bytes = HEAD_BYTES + envelope.chunk.data.len() as u64;
            self.transmit(ends, None, (envelope, bytes), Arrival::Chunk);
        }
        for receipt in receipts {
            let boot = Some(receipt.boot);
            let ends = (receipt.from, receipt.to);
            self.transmit(ends, boot, (receipt, HEAD_BYTES), Arrival::Receipt);
        }
    }

    /// Sends an item of the given size between two nodes. The network may drop or duplicate it.
    fn transmit<T: Clone>(
        &mut self,
        (from, to): (NodeId, NodeId),
        boot: Option<u64>,
        (item, bytes): (T, u64),
        arrival: fn(T) -> Arrival,
    ) {
        let (from, to) = (number_of(from), number_of(to));
        let host = host_of(to);
        let way = (Endpoint::Node(from), Endpoint::Node(to));
        let has_room = self.in_transit.get(&way).is_none_or(|held| held.len() < IN_TRANSIT_MAX);
        if has_room && self.network.holds(self.now_ns, way, bytes) {
            let message = SimEvent::At { host, boot, arrival: arrival(item) };
            return self.in_transit.entry(way).or_default().push(message);
        }
        let [first, second] = self.network.peer(self.now_ns, from, to, bytes);
        // Queue the duplicate first. Events with the same time are handled in the order in which
        // they were queued.
        if let Some(at_ns) = second {
            let arrival = arrival(item.clone());
            self.queue.push(at_ns, SimEvent::At { host, boot, arrival });
        }
        if let Some(at_ns) = first {
            self.queue.push(at_ns, SimEvent::At { host, boot, arrival: arrival(item) });
            self.on_traffic((from, to), bytes);
        }
    }

    /// The status of a machine's node, or `None` if it is down or paused.
    fn status(&self, host: usize) -> Option<Status> {
        let process = self.hosts[host].process.as_ref()?;
        (!process.is_paused).then(|| process.node.status())
    }

    fn poll(&mut self) {
        for host in 0..self.hosts.len() {
            if let Some(status) = self.node_status(host) {
                let poll = to_status_poll(node_of(host), self.now_ns, &status, false);
                self.recording.status.push(poll);
                for fact in self.polled.note_status(node_of(host), &status) {
                    self.recording.at(self.now_ns).event(fact.event());
                }
            }
        }
        self.queue.push(self.now_ns + POLL_NS, SimEvent::Poll);
    }
}

fn take_input(process: &mut Process, arrival: Arrival, now_ns: u64, expiry_ms: u64) {
    match arrival {
        Arrival::Tick => process.node.tick(),
        Arrival::Message(message) => {
            if !process.expects(&message) {
                return;
            }
            let arrived = matches!(message.body, Body::SnapshotReply { .. });
            let (peer, request) = (message.from, message.request);
            process.node.step(message, None);
            if arrived {
                process.snapshot_ended(peer, request, true);
            }
        }
        Arrival::Request { call, request } => {
            if now_ns < call.deadline_ns {
                let time_ms = process.node.effects().wall_ms();
                submit(process, call, request, time_ms, expiry_ms);
            }
        }
        Arrival::Disk(reports) => process.written(reports),
        Arrival::DiskFailed(_) | Arrival::Recovered => {}
        Arrival::Chunk(envelope) => process.receive_chunk(envelope),
        Arrival::Receipt(receipt) => process.receive_ack(&receipt),
        Arrival::ChunkOverdue { peer, attempt } => process.chunk_overdue(peer, attempt),
        Arrival::Together(arrivals) => {
            for arrival in arrivals {
                take_input(process, arrival, now_ns, expiry_ms);
            }
        }
    }
}

/// The size of a message on a bandwidth-limited link.
fn size_in_bytes(message: &Message) -> u64 {
    let Body::Append { entries, .. } = &message.body else { return HEAD_BYTES };
    let length = |entry: &Entry| match &entry.payload {
        Payload::Command(command) => HEAD_BYTES + command.len() as u64,
        _ => HEAD_BYTES,
    };
    HEAD_BYTES + entries.iter().map(length).sum::<u64>()
}

/// The event queue, which drives the virtual clock. Events with the same time are handled in the
/// order in which they were scheduled, so a run depends only on its seed.
#[derive(Debug)]
struct Queue<T> {
    /// Keyed by time and then by scheduling order.
    events: BTreeMap<(u64, u64), T>,
    scheduled: u64,
}

impl<T> Queue<T> {
    fn new() -> Self {
        Self { events: BTreeMap::new(), scheduled: 0 }
    }

    fn push(&mut self, at_ns: u64, happening: T) {
        self.scheduled += 1;
        self.events.insert((at_ns, self.scheduled), happening);
    }

    fn pop(&mut self) -> Option<(u64, T)> {
        let ((at_ns, _), happening) = self.events.pop_first()?;
        Some((at_ns, happening))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn things_happen_in_order_of_time_and_then_of_scheduling() {
        let mut queue = Queue::new();
        for (at_ns, name) in [(5, "b"), (3, "a"), (5, "c"), (9, "d")] {
            queue.push(at_ns, name);
        }
        assert_eq!(queue.pop(), Some((3, "a")));
        queue.push(5, "later, at the same time");
        let rest: Vec<_> = std::iter::from_fn(|| queue.pop()).map(|(_, name)| name).collect();
        assert_eq!(rest, ["b", "c", "later, at the same time", "d"]);
    }
}
