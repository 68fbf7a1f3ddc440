//! A node without I/O: the Raft core, the state machine and the pending requests.
//!
//! A [`Node`] takes ticks, messages, commands, reads and write completions as inputs. It executes
//! each [`Ready`] in the documented order through [`Effects`]. The server's `event_loop` implements
//! the effects with sockets and a disk, and the simulator with virtual ones. The node itself reads
//! no clock and does not know about gRPC.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use whitewater_raft::event::{Event, Record, Role, Traced};
use whitewater_raft::{
    Body, Chain, Config, Entry, HardState, Index, Input, Membership, MembershipChange, Message,
    NodeId, Payload, Persist, Position, ReadOutcome, Ready, Refused, Restored, Rules, SnapshotMeta,
    Status, Term,
};

use crate::answer::{Answer, Failure, FailureKind, Outcome};
use crate::command::{Command, DecodeError};
use crate::intake::Intake;
use crate::journal::{Core, Recorder};
use crate::kv::{self, Effect, VALUE_BYTES_MAX};
use crate::lease_clock::LeaseClock;
use crate::machine::{Machine, Reply};
use crate::storage::Recovered;
use crate::transaction::{Step, Transaction};

/// The term and vote to start with. A leader's snapshot is persisted before that leader's term, so
/// a crash can leave a snapshot from a higher term. If the node stayed in its old term, it would
/// wrongly confirm a log match to a deposed leader.
fn starting_state(recovered: &Recovered) -> HardState {
    match recovered.snapshot.as_ref().map(|(meta, _)| meta.last.term) {
        Some(term) if term > recovered.hard_state.term => HardState { term, vote: None },
        _ => recovered.hard_state,
    }
}

/// The parts and settings of a node.
#[derive(Debug)]
pub struct Setup {
    pub raft: Config,
    /// The boot number, for the trace.
    pub boot: u64,
    /// The mutant's name, for the trace.
    pub mutant: Option<String>,
    /// The initial membership of a new cluster.
    pub bootstrap: Membership,
    /// An empty state machine.
    pub machine: Machine,
    /// The hook that handles commands before they enter the log.
    pub intake: Box<dyn Intake>,
    pub snapshots: SnapshotPolicy,
    /// The maximum number of pending commands, and separately of pending reads. Further requests
    /// get `overloaded`.
    pub waiting_max: usize,
    /// The maximum total size of unapplied commands in a leader's log. Further commands get
    /// `overloaded`.
    pub uncommitted_bytes_max: u64,
    /// The recorder of the core's inputs and outputs, if enabled.
    pub journal: Option<Recorder>,
}

/// When a node takes a snapshot and compacts its log.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotPolicy {
    /// After this many entries. 0 disables this trigger.
    pub entries: u64,
    /// After this many payload bytes. 0 disables this trigger.
    pub bytes: u64,
}

/// A proposed command whose client is waiting for it to be applied.
#[derive(Debug)]
struct Pending<C> {
    term: Term,
    client: C,
}

#[derive(Debug)]
struct PendingRead<C> {
    query: Query,
    client: C,
}

#[derive(Debug)]
enum Query {
    Key(String),
    /// The steps of a read-only transaction.
    Steps(Vec<Step>),
}

/// Actions deferred until a persist is durable.
#[derive(Debug)]
struct AfterPersist {
    number: u64,
    events: Vec<Traced>,
    messages: Vec<Message>,
    installs: Option<SnapshotMeta>,
}

/// A Raft node with its state machine. See the module documentation.
#[derive(Debug)]
pub struct Node<E: Effects> {
    id: NodeId,
    raft: Core,
    /// The term and role of the last traced event. The core's values may not be durable yet, so the
    /// node's own events use these instead.
    term: Term,
    role: Role,
    machine: Machine,
    /// The membership as of the last applied entry.
    membership: Membership,
    intake: Box<dyn Intake>,
    rules: Arc<dyn Rules>,
    /// The highest wall-clock time seen so far.
    wall_ms_max: u64,
    effects: E,
    /// Set if reads are served from a lease.
    lease_clock: Option<LeaseClock>,
    boot: u64,
    seq: u64,
    /// The proposed commands, by log index.
    pending: BTreeMap<Index, Pending<E::Client>>,
    reads: BTreeMap<u64, PendingRead<E::Client>>,
    next_read: u64,
    /// Ordered by persist number.
    after_persist: VecDeque<AfterPersist>,
    /// The number of the last persist started. `persist_done` is the last one completed.
    persist_begun: u64,
    persist_done: u64,
    snapshots: SnapshotPolicy,
    waiting_max: usize,
    uncommitted: Uncommitted,
    /// Payload bytes applied since the last snapshot.
    bytes_since_snapshot: u64,
    /// The data and state hash of the local snapshot that is being written.
    saving: Option<(Bytes, Chain)>,
    /// The latest durable snapshot.
    snapshot: Option<(SnapshotMeta, Bytes)>,
    /// Snapshots received from a leader but not installed yet, by last index.
    received: BTreeMap<Index, Bytes>,
    /// Addresses from log entries that are not applied yet, by index.
    hints: BTreeMap<Index, Hint>,
}

impl<E: Effects> Node<E> {
    /// Creates a node from its recovered state and traces the boot.
    pub fn new(setup: Setup, recovered: Recovered, effects: E) -> Result<Node<E>, DecodeError> {
        let mut machine = setup.machine;
        if let Some((_, data)) = &recovered.snapshot {
            machine.load(data)?;
        }
        let membership = match &recovered.snapshot {
            Some((meta, _)) => meta.membership.clone(),
            None => setup.bootstrap.clone(),
        };
        let hard_state = starting_state(&recovered);
        let term = hard_state.term;
        let hints = hints_in(&recovered.entries);
        let restored = Restored {
            hard_state,
            snapshot: recovered.snapshot.as_ref().map(|(meta, _)| meta.clone()),
            entries: recovered.entries,
            bootstrap: setup.bootstrap,
        };
        let (id, rules) = (setup.raft.id, setup.raft.rules.clone());
        let mutant = setup.mutant.clone();
        let lease_clock = LeaseClock::for_config(&setup.raft);
        let mut raft = Core::new(setup.raft, restored, setup.boot, mutant, setup.journal);
        // Keep some entries after compaction, so that a slightly lagging follower needs no
        // snapshot.
        raft.take(Input::LogTail(setup.snapshots.entries / 10));
        let role = raft.role();
        let mut node = Node {
            id,
            raft,
            term,
            role,
            machine,
            membership,
            intake: setup.intake,
            rules,
            wall_ms_max: 0,
            lease_clock,
            effects,
            boot: setup.boot,
            seq: 0,
            pending: BTreeMap::new(),
            reads: BTreeMap::new(),
            next_read: 0,
            after_persist: VecDeque::new(),
            persist_begun: 0,
            persist_done: 0,
            snapshots: setup.snapshots,
            waiting_max: setup.waiting_max,
            uncommitted: Uncommitted::new(setup.uncommitted_bytes_max),
            bytes_since_snapshot: 0,
            saving: None,
            snapshot: recovered.snapshot,
            received: BTreeMap::new(),
            hints,
        };
        node.learn_addresses();
        node.trace_boot(setup.mutant);
        Ok(node)
    }

    fn trace_boot(&mut self, mutant: Option<String>) {
        let status = self.raft.status();
        let event = Event::Boot {
            hard_state: status.hard_state,
            snapshot: status.snapshot,
            last: status.last,
            chain: self.raft.chain_at(status.last.index).unwrap_or_default(),
            applied: self.machine.applied(),
            state_hash: self.machine.state_hash(),
            mutant,
            membership: status.membership,
        };
        self.trace(vec![event]);
    }

    pub fn effects(&mut self) -> &mut E {
        &mut self.effects
    }

    /// The core's status. A term that is not durable yet is hidden, because a crash could lose it.
    /// Until then the node reports the previous term and no leader.
    pub fn status(&self) -> Status {
        let status = self.raft.status();
        if status.hard_state.term == self.term {
            return status;
        }
        let role = if status.role == Role::Learner { Role::Learner } else { Role::Follower };
        let hard_state = HardState { term: self.term, vote: None };
        Status { role, hard_state, leader: None, transfer: None, peers: Vec::new(), ..status }
    }

    pub fn machine(&self) -> &Machine {
        &self.machine
    }

    /// The chain hash at the last entry applied.
    pub fn applied_chain(&self) -> Chain {
        self.raft.chain_at(self.machine.applied()).unwrap_or_default()
    }

    /// Fails if the journal cannot be written.
    pub fn check_journal(&mut self) -> std::io::Result<()> {
        self.raft.check_journal()
    }

    /// The number of persists that are not durable yet.
    pub fn persists_outstanding(&self) -> u64 {
        self.persist_begun - self.persist_done
    }

    /// Advances time by one tick.
    pub fn tick(&mut self) {
        self.tick_core(1);
        if let Some(clock) = &mut self.lease_clock {
            clock.tick();
        }
        let effects = &self.effects;
        self.pending.retain(|_, pending| effects.waits(&pending.client));
        self.reads.retain(|_, read| effects.waits(&read.client));
        if self.raft.leader() != Some(self.id) && self.intake.gives_up() {
            for (_, pending) in std::mem::take(&mut self.pending) {
                self.fail(pending.client, lost_leadership());
            }
        }
    }

    /// Ages a leader's lease by the ticks that it missed while it was paused or starved. Call this
    /// after taking inputs and before [`Node::advance`], which serves reads. `tick` is the interval
    /// between ticks.
    ///
    /// Followers never make up ticks, because they would mistake their own pause for the leader's
    /// silence.
    pub fn age_lease(&mut self, tick: Duration) {
        let Some(clock) = &mut self.lease_clock else { return };
        let missed = clock.take_missed(self.effects.now_ns(), tick);
        if missed > 0 && self.raft.role() == Role::Leader {
            self.tick_core(missed);
        }
    }

    fn tick_core(&mut self, ticks: u64) {
        let wall_ms = self.effects.wall_ms();
        if self.rules.counts_tick(self.wall_ms_max, wall_ms) {
            (0..ticks).for_each(|_| drop(self.raft.take(Input::Tick)));
        }
        self.wall_ms_max = self.wall_ms_max.max(wall_ms);
    }

    /// Handles a message from a peer. A snapshot message must come with its data.
    pub fn step(&mut self, message: Message, snapshot: Option<Bytes>) {
        if let Body::Snapshot { meta, .. } = &message.body {
            let data = snapshot.expect("a snapshot message comes with its data");
            self.received.insert(meta.last.index, data);
        }
        self.raft.take(Input::Step(message));
    }

    /// Handles the completion of all persists up to `number`.
    pub fn persisted(&mut self, number: u64) {
        self.persist_done = number;
        while let Some(after) = self.after_persist.pop_front_if(|after| after.number <= number) {
            if let Some(meta) = after.installs {
                self.install(meta);
            }
            self.trace_core(&after.events);
            for message in after.messages {
                self.effects.send(message);
            }
        }
        self.raft.take(Input::Persisted(number));
    }

    /// Executes all pending actions of the core.
    pub fn advance(&mut self) {
        while self.raft.has_ready() {
            let ready = self.raft.ready();
            self.execute(ready);
        }
        // Drop received snapshots that the core did not accept.
        let after = &self.after_persist;
        self.received.retain(|index, _| {
            let is_last = |meta: &SnapshotMeta| meta.last.index == *index;
            after.iter().any(|after| after.installs.as_ref().is_some_and(is_last))
        });
    }

    fn execute(&mut self, ready: Ready) {
        self.trace_core(&ready.events);
        for message in ready.messages {
            self.effects.send(message);
        }
        let mut installs = None;
        if let Some(persist) = ready.persist {
            self.persist_begun = persist.number;
            installs.clone_from(&persist.snapshot);
            // The data must be saved with it, or the log would be replaced by nothing.
            let data = installs.as_ref().map(|meta| self.received[&meta.last.index].clone());
            self.effects.persist(persist, data);
        }
        self.apply(&ready.committed);
        self.answer_reads(ready.reads);
        self.send_snapshots(&ready.snapshots_wanted);
        let (events, messages) = (ready.events_after_persist, ready.messages_after_persist);
        let number = self.persist_begun;
        if number > self.persist_done {
            self.after_persist.push_back(AfterPersist { number, events, messages, installs });
            return;
        }
        self.trace_core(&events);
        for message in messages {
            self.effects.send(message);
        }
    }

    fn apply(&mut self, entries: &[Entry]) {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else { return };
        let mut events = Vec::with_capacity(entries.len() + 1);
        let mut replies = Vec::new();
        for entry in entries {
            let reply = self.apply_one(entry, &mut events);
            if let Some(pending) = self.pending.remove(&entry.index) {
                replies.push((pending, entry.position(), reply));
            }
        }
        self.raft.take(Input::Applied(last.index));
        self.uncommitted.applied(last.index);
        if !self.hints.is_empty() {
            // Some hinted addresses may now be applied, and others overwritten.
            self.learn_addresses();
        }
        let chain = self.raft.chain_at(last.index).unwrap_or_default();
        let state_hash = Some(self.machine.state_hash());
        events.push(Event::Apply { from: first.index, to: last.position(), chain, state_hash });
        self.trace(events);
        for (pending, position, reply) in replies {
            if pending.term == position.term {
                self.reply(pending.client, reply, position.index);
            } else {
                self.fail(pending.client, lost_leadership());
            }
        }
        self.snapshot_if_due();
    }

    fn apply_one(&mut self, entry: &Entry, events: &mut Vec<Event>) -> Outcome {
        let payload = match &entry.payload {
            Payload::Command(payload) => payload,
            other => {
                if let Payload::Membership(membership) = other {
                    self.membership.clone_from(membership);
                }
                self.machine.skip(entry.index);
                return Outcome::Changed;
            }
        };
        self.bytes_since_snapshot += payload.len() as u64;
        let applied = self.machine.apply(entry.index, payload);
        if applied.reply == Reply::Noted {
            self.learn_addresses();
        }
        if let Some((session, sequence, fresh)) = applied.command {
            let refused = matches!(
                applied.reply,
                Reply::Effect(kv::Effect::Mismatch { .. } | kv::Effect::TooLong { .. })
            );
            events.push(Event::Command { index: entry.index, session, sequence, fresh, refused });
        }
        Outcome::Reply(applied.reply)
    }

    fn trace_core(&mut self, events: &[Traced]) {
        if events.is_empty() {
            return;
        }
        let mut records = Vec::with_capacity(events.len());
        for traced in events {
            (self.term, self.role) = (traced.term, traced.role);
            self.effects.log(traced);
            records.push(self.record(traced.clone()));
        }
        self.effects.trace(&records);
    }

    fn trace(&mut self, events: Vec<Event>) {
        let (term, role) = (self.term, self.role);
        let traced: Vec<_> = events.into_iter().map(|event| Traced { term, role, event }).collect();
        self.trace_core(&traced);
    }

    fn record(&mut self, traced: Traced) -> Record {
        self.seq += 1;
        let Traced { term, role, event } = traced;
        let (node, boot, seq, time_ns) = (self.id, self.boot, self.seq, self.effects.now_ns());
        Record { node, boot, seq, time_ns, term, role, event }
    }
}

// Client requests and their responses.

impl<E: Effects> Node<E> {
    /// The number of pending commands and reads.
    pub fn waiting(&self) -> usize {
        self.pending.len() + self.reads.len()
    }

    pub fn write(&mut self, command: Command, client: E::Client) {
        if self.pending.len() >= self.waiting_max {
            return self.fail(client, overloaded());
        }
        let command = match self.intake.admit(command, &self.machine) {
            Ok(command) => command,
            Err(reply) => return self.reply(client, Outcome::Reply(reply), 0),
        };
        let Some((position, client)) = self.propose(command.encode(), client) else { return };
        if self.raft.acknowledges(position.index) {
            // Only a mutant gets here. Acknowledge only a success early: any other reply depends on
            // earlier entries, and would add further bugs to the mutant.
            let preview = self.machine.preview(&command, position.index);
            if matches!(preview, Reply::Effect(Effect::Written { .. })) {
                return self.reply(client, Outcome::Reply(preview), position.index);
            }
        }
        self.wait(position, client);
    }

    /// Executes a transaction. If it only reads, it is served like any other read. The reply has an
    /// effect for [`crate::transaction::Verdict::from_effect`].
    pub fn transact(&mut self, mut transaction: Transaction, client: E::Client) {
        if transaction.is_read_only() {
            return self.query(Query::Steps(transaction.steps), false, client);
        }
        if self.pending.len() >= self.waiting_max {
            return self.fail(client, overloaded());
        }
        self.machine.prepare(&mut transaction);
        if let Some((position, client)) = self.propose(transaction.encode(), client) {
            self.wait(position, client);
        }
    }

    /// Appends an entry to the log. If that is refused, answers the client and returns `None`.
    fn propose(&mut self, payload: Arc<[u8]>, client: E::Client) -> Option<(Position, E::Client)> {
        let (bytes, raft) = (payload.len() as u64, &self.raft);
        let leads = raft.leader() == Some(self.id);
        if leads && !self.uncommitted.admits(bytes, |index| raft.term_at(index)) {
            self.fail(client, uncommitted());
            return None;
        }
        match self.raft.propose(payload) {
            Ok(position) => {
                self.uncommitted.proposed(position, bytes);
                Some((position, client))
            }
            Err(refused) => {
                self.refuse(client, refused);
                None
            }
        }
    }

    pub fn read(&mut self, key: String, leader_only: bool, client: E::Client) {
        self.query(Query::Key(key), leader_only, client);
    }

    fn query(&mut self, query: Query, leader_only: bool, client: E::Client) {
        if self.reads.len() >= self.waiting_max {
            return self.fail(client, overloaded());
        }
        let leader = self.raft.leader();
        if leader_only && leader != Some(self.id) {
            return self.refuse(client, Refused::NotLeader(leader));
        }
        self.next_read += 1;
        self.reads.insert(self.next_read, PendingRead { query, client });
        self.raft.take(Input::Read(self.next_read));
    }

    /// Starts a membership change. A new member's address is written to the log first, so that
    /// every later leader can reach it. The change is validated before that, because a rejected
    /// request could otherwise overwrite a healthy member's address.
    pub fn change_membership(
        &mut self,
        change: MembershipChange,
        address: Option<String>,
        client: E::Client,
    ) {
        if let Err(refused) = self.raft.membership_after(change) {
            return self.refuse(client, refused);
        }
        if let (MembershipChange::AddLearner(node), Some(address)) = (change, address) {
            let command = Command::Address { node, address };
            if let Err(refused) = self.raft.propose(command.encode()) {
                return self.refuse(client, refused);
            }
        }
        match self.raft.change_membership(change) {
            Ok(position) => self.wait(position, client),
            Err(refused) => self.refuse(client, refused),
        }
    }

    /// Starts a leadership transfer. The response only confirms that it has begun.
    pub fn transfer_leadership(&mut self, target: Option<NodeId>, client: E::Client) {
        match self.raft.transfer_leadership(target) {
            Ok(_) => self.reply(client, Outcome::Changed, 0),
            Err(refused) => self.refuse(client, refused),
        }
    }

    /// Transfers leadership to any peer. Returns false if this node is not the leader or no peer
    /// can take over.
    pub fn hand_over(&mut self) -> bool {
        self.raft.transfer_leadership(None).is_ok()
    }

    /// Fails all pending requests because the node is stopping.
    pub fn stop(&mut self) {
        for (_, pending) in std::mem::take(&mut self.pending) {
            let text = "the node is stopping: the command is in its log and may still commit";
            self.fail(pending.client, Failure::indefinite(FailureKind::Stopping, text));
        }
        for (_, read) in std::mem::take(&mut self.reads) {
            self.fail(
                read.client,
                Failure::definite(FailureKind::Stopping, "the node is stopping"),
            );
        }
    }

    fn answer_reads(&mut self, outcomes: Vec<ReadOutcome>) {
        for outcome in outcomes {
            let Some(read) = self.reads.remove(&outcome.context) else { continue };
            match outcome.index {
                Some(index) => {
                    let outcome = match &read.query {
                        Query::Key(key) => Outcome::Value(self.machine.get(key).cloned()),
                        Query::Steps(steps) => {
                            Outcome::Reply(Reply::Effect(self.machine.read(steps)))
                        }
                    };
                    self.reply(read.client, outcome, index.max(self.machine.applied()));
                }
                None => self.refuse(read.client, Refused::NotLeader(self.raft.leader())),
            }
        }
    }

    fn wait(&mut self, position: Position, client: E::Client) {
        let displaced =
            self.pending.insert(position.index, Pending { term: position.term, client });
        if let Some(displaced) = displaced {
            // This node lost its entry at this index and now leads again. Another node may still
            // have the old entry, win an election and commit it (Figure 8), so the failure is
            // indefinite. It only becomes definite when a different entry is committed here, which
            // `apply` handles.
            let text =
                "another command replaced this one in this node's log, but it may still commit";
            self.fail(displaced.client, Failure::indefinite(FailureKind::TimedOut, text));
        }
    }

    fn reply(&mut self, client: E::Client, outcome: Outcome, index: Index) {
        let outcome = match outcome {
            Outcome::Reply(Reply::UnknownSession) => {
                let text = "the session is unknown or has expired: open a new one";
                Outcome::Failure(Failure::definite(FailureKind::UnknownSession, text))
            }
            Outcome::Reply(Reply::StaleSequence) => {
                let text = "the session has already used a higher sequence number";
                Outcome::Failure(Failure::definite(FailureKind::StaleSequence, text))
            }
            Outcome::Reply(Reply::Effect(Effect::TooLong { bytes })) => {
                let text = format!(
                    "the value, or the total that a transaction reads, would be {bytes} bytes long, \
                     but the limit is {VALUE_BYTES_MAX} (4 MiB): nothing was changed; put a \
                     shorter value first, or use another key"
                );
                Outcome::Failure(Failure::definite(FailureKind::Invalid, text))
            }
            Outcome::Reply(Reply::Unreadable(text)) => {
                Outcome::Failure(Failure::definite(FailureKind::Invalid, text))
            }
            other => other,
        };
        let term = self.term;
        self.effects.answer(client, Answer { outcome, term, index });
    }

    fn refuse(&mut self, client: E::Client, refused: Refused) {
        let failure = match refused {
            Refused::NotLeader(Some(leader)) if leader == self.id => {
                Failure::definite(FailureKind::NoLeader, "leadership is changing: try again")
            }
            Refused::NotLeader(Some(leader)) => {
                let text = format!("node {leader} leads");
                let failure = Failure::definite(FailureKind::NotLeader, text);
                Failure { leader: Some(leader), ..failure }
            }
            Refused::NotLeader(None) => {
                Failure::definite(FailureKind::NoLeader, "no leader is known: try again")
            }
            Refused::Transferring => Failure::definite(
                FailureKind::NoLeader,
                "a leadership transfer is in progress: try again",
            ),
            Refused::Behind => Failure::definite(
                FailureKind::NoLeader,
                "the learner is behind or not responding: try again",
            ),
            Refused::Membership => Failure::definite(
                FailureKind::Invalid,
                "another membership change is in progress, or this one would change nothing",
            ),
        };
        self.fail(client, failure);
    }

    fn fail(&mut self, client: E::Client, failure: Failure) {
        self.reply(client, Outcome::Failure(failure), 0);
    }
}

fn lost_leadership() -> Failure {
    let text = "another leader's entry was committed in place of this command";
    Failure::definite(FailureKind::LostLeadership, text)
}

fn uncommitted() -> Failure {
    let text = "too many bytes of commands are waiting for a quorum in this leader's log: try again \
         later";
    Failure::definite(FailureKind::Overloaded, text)
}

fn overloaded() -> Failure {
    Failure::definite(FailureKind::Overloaded, "too many requests are waiting on this node")
}

// Taking, installing and sending snapshots.

impl<E: Effects> Node<E> {
    fn snapshot_if_due(&mut self) {
        let since = self.snapshot.as_ref().map_or(0, |(meta, _)| meta.last.index);
        let entries = self.machine.applied() - since.min(self.machine.applied());
        let due = |limit: u64, count: u64| limit != 0 && count >= limit;
        if due(self.snapshots.entries, entries)
            || due(self.snapshots.bytes, self.bytes_since_snapshot)
        {
            self.take_snapshot();
        }
    }

    /// Starts a snapshot of the current state, unless one is already being written.
    pub fn take_snapshot(&mut self) {
        let index = self.machine.applied();
        let (Some(term), Some(chain)) = (self.raft.term_at(index), self.raft.chain_at(index))
        else {
            return;
        };
        if self.saving.is_some() || index == 0 {
            return;
        }
        self.bytes_since_snapshot = 0;
        let membership = self.membership.clone();
        let meta = SnapshotMeta { last: Position { index, term }, chain, membership };
        let data = self.machine.save();
        self.saving = Some((data.clone(), self.machine.state_hash()));
        self.effects.save_snapshot(meta, data);
    }

    /// Handles the completion of a local snapshot.
    pub fn snapshot_saved(&mut self, meta: SnapshotMeta) {
        let Some((data, state_hash)) = self.saving.take() else { return };
        if self.snapshot.as_ref().is_some_and(|(newer, _)| newer.last.index > meta.last.index) {
            return;
        }
        let written = Event::SnapshotWritten { last: meta.last, chain: meta.chain, state_hash };
        self.trace(vec![written]);
        self.snapshot = Some((meta.clone(), data));
        self.effects.compact(meta.last.index);
        self.raft.take(Input::Compacted(meta));
    }

    /// Replaces the state with a leader's snapshot, once that is durable.
    fn install(&mut self, meta: SnapshotMeta) {
        let data = self.received.remove(&meta.last.index).unwrap_or_default();
        let applied_before = self.machine.applied();
        self.machine.load(&data).expect("a snapshot is validated before it is stepped");
        self.learn_addresses();
        self.raft.take(Input::Applied(meta.last.index));
        self.uncommitted.applied(meta.last.index);
        let (last, chain) = (meta.last, meta.chain);
        let state_hash = self.machine.state_hash();
        self.trace(vec![Event::SnapshotInstalled { last, chain, state_hash, applied_before }]);
        self.received.retain(|index, _| *index > last.index);
        self.membership.clone_from(&meta.membership);
        self.snapshot = Some((meta, data));
        self.bytes_since_snapshot = 0;
        let passed = self.pending.extract_if(..=last.index, |_, _| true).collect::<Vec<_>>();
        for (_, pending) in passed {
            let text =
                "the leader's snapshot covers this command's index: it may have been applied";
            self.fail(pending.client, Failure::indefinite(FailureKind::TimedOut, text));
        }
        self.effects.compact(last.index);
    }

    fn send_snapshots(&mut self, wanted: &[NodeId]) {
        for peer in wanted {
            let Some((meta, data)) = self.snapshot.clone() else {
                self.snapshot_sent(*peer, false);
                continue;
            };
            let last = meta.last;
            if let Some(message) = self.raft.snapshot_message(*peer, meta) {
                self.trace(vec![Event::SnapshotSent { to: *peer, last }]);
                self.effects.send_snapshot(message, data);
            }
        }
    }

    /// Handles the result of a snapshot transfer.
    pub fn snapshot_sent(&mut self, peer: NodeId, delivered: bool) {
        self.raft.take(Input::SnapshotSent { peer, delivered });
    }
}

/// A member's address from an entry that is not applied yet.
///
/// A restarted node does not know which entries are committed. To find out, it may need to contact
/// a member whose address is only in its log. An address is therefore used as soon as it is in the
/// log. If its entry is overwritten, the applied address is used again.
#[derive(Debug)]
struct Hint {
    term: Term,
    node: NodeId,
    address: String,
}

/// The addresses announced in these entries.
fn hints_in(entries: &[Entry]) -> BTreeMap<Index, Hint> {
    let hint = |entry: &Entry| {
        let Payload::Command(payload) = &entry.payload else { return None };
        match Command::decode(payload) {
            Ok(Command::Address { node, address }) => {
                Some((entry.index, Hint { term: entry.term, node, address }))
            }
            _ => None,
        }
    };
    entries.iter().filter_map(hint).collect()
}

impl<E: Effects> Node<E> {
    /// Publishes the applied and hinted addresses through [`Effects`].
    fn learn_addresses(&mut self) {
        let (raft, applied) = (&self.raft, self.machine.applied());
        self.hints
            .retain(|index, hint| *index > applied && raft.term_at(*index) == Some(hint.term));
        let mut addresses = self.machine.addresses().clone();
        addresses.extend(self.hints.values().map(|hint| (hint.node, hint.address.clone())));
        self.effects.learn_addresses(&addresses);
    }
}

/// The I/O of a node. The server implements it with sockets and a disk, and the simulator with
/// virtual ones.
pub trait Effects {
    /// A handle for responding to one waiting client.
    type Client;

    /// CLOCK_MONOTONIC, or the simulator's clock.
    fn now_ns(&self) -> u64;
    /// The wall clock in milliseconds since the Unix epoch or the start of the simulation. It may
    /// jump.
    fn wall_ms(&self) -> u64;
    /// Writes trace records. They must be written before any later effect.
    fn trace(&mut self, records: &[Record]);
    /// Writes an event to the human-readable log.
    fn log(&mut self, event: &Traced);
    /// Sends a request or reply to a peer. May be lost.
    fn send(&mut self, message: Message);
    /// Starts a persist, with the data of its snapshot if it has one. Call [`Node::persisted`] when
    /// it is durable.
    fn persist(&mut self, persist: Persist, snapshot: Option<Bytes>);
    /// Starts writing a local snapshot. Call [`Node::snapshot_saved`] when it is durable.
    fn save_snapshot(&mut self, meta: SnapshotMeta, data: Bytes);
    /// Allows the log to be dropped up to `index`.
    fn compact(&mut self, index: Index);
    /// Starts sending a snapshot message and its data to a peer. Call [`Node::snapshot_sent`] with
    /// the result.
    fn send_snapshot(&mut self, message: Message, data: Bytes);
    /// Updates the members' addresses.
    fn learn_addresses(&mut self, addresses: &BTreeMap<NodeId, String>);
    fn answer(&mut self, client: Self::Client, answer: Answer);
    fn waits(&self, client: &Self::Client) -> bool;
}

/// Limits the total size of the unapplied client commands in a leader's log.
///
/// While a quorum is slow or unavailable, commands pile up in memory even if their clients have
/// given up. Limiting the number of clients is not enough, because one command can be megabytes.
/// `bytes` is the sum over `commands`, which are in log order.
#[derive(Debug)]
struct Uncommitted {
    commands: VecDeque<(Position, u64)>,
    bytes: u64,
    bytes_max: u64,
}

impl Uncommitted {
    fn new(bytes_max: u64) -> Uncommitted {
        Uncommitted { commands: VecDeque::new(), bytes: 0, bytes_max }
    }

    /// Whether a command of this size fits. One command is always admitted, so that a large one is
    /// not rejected forever. `term_at` looks up the log, to discount entries that a later leader
    /// has removed.
    fn admits(&mut self, bytes: u64, term_at: impl Fn(Index) -> Option<Term>) -> bool {
        let is_gone =
            |(position, _): &mut (Position, u64)| term_at(position.index) != Some(position.term);
        // A log only loses entries at its end.
        while let Some((_, bytes)) = self.commands.pop_back_if(is_gone) {
            self.bytes -= bytes;
        }
        self.bytes == 0 || self.bytes.saturating_add(bytes) <= self.bytes_max
    }

    fn proposed(&mut self, position: Position, bytes: u64) {
        self.commands.push_back((position, bytes));
        self.bytes += bytes;
    }

    /// Releases the commands up to `index`.
    fn applied(&mut self, index: Index) {
        while let Some((_, bytes)) =
            self.commands.pop_front_if(|(position, _)| position.index <= index)
        {
            self.bytes -= bytes;
        }
    }
}

#[cfg(test)]
mod tests;
