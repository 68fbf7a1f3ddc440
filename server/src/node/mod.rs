//! A node without its I/O: the protocol core, the state machine, and who waits for what.
//!
//! A [`Node`] takes inputs (ticks, messages, commands, reads, finished writes) and carries out each
//! [`Ready`] in the order its documentation demands, through [`Effects`]. The server's loop
//! (`event_loop`) gives it sockets and a disk; the simulator gives it virtual ones. It reads no clock
//! and knows no gRPC.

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

/// The term and vote that a node starts with. A leader's snapshot is written before that leader's term, and a crash may come
/// between them: in its old term the node would tell a deposed leader that their logs match.
fn starting_state(recovered: &Recovered) -> HardState {
    match recovered.snapshot.as_ref().map(|(meta, _)| meta.last.term) {
        Some(term) if term > recovered.hard_state.term => HardState { term, vote: None },
        _ => recovered.hard_state,
    }
}

/// What a node is made of.
#[derive(Debug)]
pub struct Setup {
    pub raft: Config,
    /// Counts the starts, for the trace.
    pub boot: u64,
    /// The mutant's name, for the trace.
    pub mutant: Option<String>,
    /// The membership of a cluster that is just being made.
    pub bootstrap: Membership,
    /// An empty machine, on the session table in force.
    pub machine: Machine,
    /// What happens to commands before the log.
    pub intake: Box<dyn Intake>,
    pub snapshots: SnapshotPolicy,
    /// Most commands, and most reads, that wait at once; beyond it clients are told `overloaded`.
    pub waiting_max: usize,
    /// Most bytes of commands in a leader's log that are not applied yet; beyond it clients are told
    /// `overloaded`.
    pub uncommitted_bytes_max: u64,
    /// Where the core's inputs and outputs are noted, if they are wanted.
    pub journal: Option<Recorder>,
}

/// When a node takes a snapshot and drops its log.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotPolicy {
    /// After this many entries; 0: never.
    pub entries: u64,
    /// After this many payload bytes; 0: never.
    pub bytes: u64,
}

/// A command that waits to be applied at its index.
#[derive(Debug)]
struct Pending<C> {
    term: Term,
    client: C,
}

#[derive(Debug)]
struct PendingRead<C> {
    key: String,
    client: C,
}

/// What has to wait for the disk.
#[derive(Debug)]
struct AfterPersist {
    number: u64,
    events: Vec<Traced>,
    messages: Vec<Message>,
    installs: Option<SnapshotMeta>,
}

/// One node. See the module's documentation.
#[derive(Debug)]
pub struct Node<E: Effects> {
    id: NodeId,
    raft: Core,
    /// Term and role as last told: what waits for the disk is not true yet, so the node's own events
    /// must not speak of it either.
    term: Term,
    role: Role,
    machine: Machine,
    /// The membership in force at the last entry applied.
    membership: Membership,
    intake: Box<dyn Intake>,
    rules: Arc<dyn Rules>,
    /// The latest that its wall clock ever said.
    wall_ms_max: u64,
    effects: E,
    /// Set if reads are served from a lease.
    lease_clock: Option<LeaseClock>,
    boot: u64,
    seq: u64,
    /// Commands in the log, by index.
    pending: BTreeMap<Index, Pending<E::Client>>,
    reads: BTreeMap<u64, PendingRead<E::Client>>,
    next_read: u64,
    /// In the order of their numbers.
    after_persist: VecDeque<AfterPersist>,
    /// The last persist begun, and the last one finished.
    persist_begun: u64,
    persist_done: u64,
    snapshots: SnapshotPolicy,
    waiting_max: usize,
    uncommitted: Uncommitted,
    /// Payload bytes applied since the last snapshot.
    bytes_since_snapshot: u64,
    /// The own snapshot that is being written, and the state hash in it.
    saving: Option<(Bytes, Chain)>,
    /// The latest durable snapshot.
    snapshot: Option<(SnapshotMeta, Bytes)>,
    /// Snapshots of a leader that arrived and are not installed yet, by last index.
    received: BTreeMap<Index, Bytes>,
    /// Addresses that were found in the log and are not applied yet, by index.
    hints: BTreeMap<Index, Hint>,
}

impl<E: Effects> Node<E> {
    /// A node that knows what its disk knew. Writes the trace's boot line.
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
        // A follower that is a little late gets entries instead of the whole state.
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
        node.tell_boot(setup.mutant);
        Ok(node)
    }

    fn tell_boot(&mut self, mutant: Option<String>) {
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
        self.tell(vec![event]);
    }

    pub fn effects(&mut self) -> &mut E {
        &mut self.effects
    }

    /// The core's view. A term that is still on its way to the disk is told to nobody, as the node could forget it: until
    /// then it follows nobody in the one before.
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

    /// How many persists are on their way to the disk.
    pub fn persists_outstanding(&self) -> u64 {
        self.persist_begun - self.persist_done
    }

    /// A unit of time passed.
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

    /// A message arrived; a snapshot comes with its data.
    pub fn step(&mut self, message: Message, snapshot: Option<Bytes>) {
        if let Body::Snapshot { meta, .. } = &message.body {
            let data = snapshot.expect("whoever receives a snapshot has its data");
            self.received.insert(meta.last.index, data);
        }
        self.raft.take(Input::Step(message));
    }

    /// Persists up to this number are durable.
    pub fn persisted(&mut self, number: u64) {
        self.persist_done = number;
        while let Some(after) = self.after_persist.pop_front_if(|after| after.number <= number) {
            if let Some(meta) = after.installs {
                self.install(meta);
            }
            self.tell_core(&after.events);
            for message in after.messages {
                self.effects.send(message);
            }
        }
        self.raft.take(Input::Persisted(number));
    }

    /// Carries out what the core decided, until it has nothing more to say.
    pub fn advance(&mut self) {
        while self.raft.has_ready() {
            let ready = self.raft.ready();
            self.carry_out(ready);
        }
        // A snapshot that the core had no use for.
        let after = &self.after_persist;
        self.received.retain(|index, _| {
            let is_last = |meta: &SnapshotMeta| meta.last.index == *index;
            after.iter().any(|after| after.installs.as_ref().is_some_and(is_last))
        });
    }

    fn carry_out(&mut self, ready: Ready) {
        self.tell_core(&ready.events);
        for message in ready.messages {
            self.effects.send(message);
        }
        let mut installs = None;
        if let Some(persist) = ready.persist {
            self.persist_begun = persist.number;
            installs.clone_from(&persist.snapshot);
            // Without its data a snapshot would replace the log by nothing.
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
        self.tell_core(&events);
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
            // Some of them may have come true, and others been taken back.
            self.learn_addresses();
        }
        let chain = self.raft.chain_at(last.index).unwrap_or_default();
        let state_hash = Some(self.machine.state_hash());
        events.push(Event::Apply { from: first.index, to: last.position(), chain, state_hash });
        self.tell(events);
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

    fn tell_core(&mut self, events: &[Traced]) {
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

    fn tell(&mut self, events: Vec<Event>) {
        let (term, role) = (self.term, self.role);
        let traced: Vec<_> = events.into_iter().map(|event| Traced { term, role, event }).collect();
        self.tell_core(&traced);
    }

    fn record(&mut self, traced: Traced) -> Record {
        self.seq += 1;
        let Traced { term, role, event } = traced;
        let (node, boot, seq, time_ns) = (self.id, self.boot, self.seq, self.effects.now_ns());
        Record { node, boot, seq, time_ns, term, role, event }
    }
}

// Those who wait for a node: commands in the log, reads without an index, and what they are told.

impl<E: Effects> Node<E> {
    /// How many commands and reads wait.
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
        let payload = command.encode();
        let (bytes, raft) = (payload.len() as u64, &self.raft);
        let leads = raft.leader() == Some(self.id);
        if leads && !self.uncommitted.admits(bytes, |index| raft.term_at(index)) {
            return self.fail(client, uncommitted());
        }
        let position = match self.raft.propose(payload) {
            Ok(position) => position,
            Err(refused) => return self.refuse(client, refused),
        };
        self.uncommitted.proposed(position, bytes);
        if self.raft.acknowledges(position.index) {
            // Only a success is acknowledged early. Any other answer depends on what is applied before
            // it, and would turn one mutant into several.
            let preview = self.machine.preview(&command, position.index);
            if matches!(preview, Reply::Effect(Effect::Written { .. })) {
                return self.reply(client, Outcome::Reply(preview), position.index);
            }
        }
        self.wait(position, client);
    }

    pub fn read(&mut self, key: String, leader_only: bool, client: E::Client) {
        if self.reads.len() >= self.waiting_max {
            return self.fail(client, overloaded());
        }
        let leader = self.raft.leader();
        if leader_only && leader != Some(self.id) {
            return self.refuse(client, Refused::NotLeader(leader));
        }
        self.next_read += 1;
        self.reads.insert(self.next_read, PendingRead { key, client });
        self.raft.take(Input::Read(self.next_read));
    }

    /// An operator wants other members. The new one's address goes through the log before it, so that
    /// every later leader knows how to reach it. That of a change that is refused does not: it could be
    /// of a member that is well, and wrong.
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

    /// An operator wants another leader. The answer says that the hand-over has begun.
    pub fn transfer_leadership(&mut self, target: Option<NodeId>, client: E::Client) {
        match self.raft.transfer_leadership(target) {
            Ok(_) => self.reply(client, Outcome::Changed, 0),
            Err(refused) => self.refuse(client, refused),
        }
    }

    /// Asks a peer to take over. False: there is nothing to hand over, or nobody to take it.
    pub fn hand_over(&mut self) -> bool {
        self.raft.transfer_leadership(None).is_ok()
    }

    /// The node stops: everyone who waits is told what is known.
    pub fn stop(&mut self) {
        for (_, pending) in std::mem::take(&mut self.pending) {
            let text = "the node stops: the command is in its log and may still commit";
            self.fail(pending.client, Failure::indefinite(FailureKind::Stopping, text));
        }
        for (_, read) in std::mem::take(&mut self.reads) {
            self.fail(read.client, Failure::definite(FailureKind::Stopping, "the node stops"));
        }
    }

    fn answer_reads(&mut self, outcomes: Vec<ReadOutcome>) {
        for outcome in outcomes {
            let Some(read) = self.reads.remove(&outcome.context) else { continue };
            match outcome.index {
                Some(index) => {
                    let value = self.machine.get(&read.key).cloned();
                    self.reply(
                        read.client,
                        Outcome::Value(value),
                        index.max(self.machine.applied()),
                    );
                }
                None => self.refuse(read.client, Refused::NotLeader(self.raft.leader())),
            }
        }
    }

    fn wait(&mut self, position: Position, client: E::Client) {
        let displaced =
            self.pending.insert(position.index, Pending { term: position.term, client });
        if let Some(displaced) = displaced {
            // A leader that lost an entry here and leads again. Other nodes may still hold the old entry,
            // and one of them may win and commit it (Figure 8). Only an entry that is committed here
            // says that the old one never will be: `apply` knows that, and this does not.
            let text =
                "this command's place in the log was given to another one: it may still commit";
            self.fail(displaced.client, Failure::indefinite(FailureKind::TimedOut, text));
        }
    }

    fn reply(&mut self, client: E::Client, outcome: Outcome, index: Index) {
        let outcome = match outcome {
            Outcome::Reply(Reply::UnknownSession) => {
                let text = "no such session here, or it has expired: open a new one";
                Outcome::Failure(Failure::definite(FailureKind::UnknownSession, text))
            }
            Outcome::Reply(Reply::StaleSequence) => {
                let text = "the session has gone past this sequence number";
                Outcome::Failure(Failure::definite(FailureKind::StaleSequence, text))
            }
            Outcome::Reply(Reply::Effect(Effect::TooLong { bytes })) => {
                let text = format!(
                    "the append would make the value {bytes} bytes long, and the longest is \
                     {VALUE_BYTES_MAX} (4 MiB): nothing was changed; put a shorter value first, or \
                     append to another key"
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
            Refused::NotLeader(Some(leader)) if leader == self.id => Failure::definite(
                FailureKind::NoLeader,
                "leadership is being won or lost: try again",
            ),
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
                "leadership is being handed over: try again",
            ),
            Refused::Behind => Failure::definite(
                FailureKind::NoLeader,
                "that learner is behind, or does not answer: try again",
            ),
            Refused::Membership => Failure::definite(
                FailureKind::Invalid,
                "another membership change is under way, or this one changes nothing",
            ),
        };
        self.fail(client, failure);
    }

    fn fail(&mut self, client: E::Client, failure: Failure) {
        self.reply(client, Outcome::Failure(failure), 0);
    }
}

fn lost_leadership() -> Failure {
    let text = "another leader's entry took this command's place in the log";
    Failure::definite(FailureKind::LostLeadership, text)
}

fn uncommitted() -> Failure {
    let text = "too many bytes of commands wait in this leader's log for a quorum: try again later";
    Failure::definite(FailureKind::Overloaded, text)
}

fn overloaded() -> Failure {
    Failure::definite(FailureKind::Overloaded, "too many requests are waiting on this node")
}

// A node's snapshots: taking them, taking over a leader's, and sending them to peers.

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

    /// Begins a snapshot of the state as it is, unless one is being written.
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

    /// A snapshot of the own state is durable.
    pub fn snapshot_saved(&mut self, meta: SnapshotMeta) {
        let Some((data, state_hash)) = self.saving.take() else { return };
        if self.snapshot.as_ref().is_some_and(|(newer, _)| newer.last.index > meta.last.index) {
            return;
        }
        let written = Event::SnapshotWritten { last: meta.last, chain: meta.chain, state_hash };
        self.tell(vec![written]);
        self.snapshot = Some((meta.clone(), data));
        self.effects.compact(meta.last.index);
        self.raft.take(Input::Compacted(meta));
    }

    /// A leader's snapshot is durable: the state becomes what it says.
    fn install(&mut self, meta: SnapshotMeta) {
        let data = self.received.remove(&meta.last.index).unwrap_or_default();
        let applied_before = self.machine.applied();
        self.machine.load(&data).expect("a snapshot is decoded once before it is stepped");
        self.learn_addresses();
        self.raft.take(Input::Applied(meta.last.index));
        self.uncommitted.applied(meta.last.index);
        let (last, chain) = (meta.last, meta.chain);
        let state_hash = self.machine.state_hash();
        self.tell(vec![Event::SnapshotInstalled { last, chain, state_hash, applied_before }]);
        self.received.retain(|index, _| *index > last.index);
        self.membership.clone_from(&meta.membership);
        self.snapshot = Some((meta, data));
        self.bytes_since_snapshot = 0;
        let passed = self.pending.extract_if(..=last.index, |_, _| true).collect::<Vec<_>>();
        for (_, pending) in passed {
            let text = "the leader's snapshot passed over this command: it may have been applied";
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
                self.tell(vec![Event::SnapshotSent { to: *peer, last }]);
                self.effects.send_snapshot(message, data);
            }
        }
    }

    /// A snapshot arrived at a peer, or did not.
    pub fn snapshot_sent(&mut self, peer: NodeId, delivered: bool) {
        self.raft.take(Input::SnapshotSent { peer, delivered });
    }
}

// Where members are reached, as far as a node knows: what was applied, and what its log hints at.
//
// A restarted node does not know what of its log is committed, and may need a member to find out that
// only its log knows the address of. So an address counts as soon as it is in the log; should its entry be
// taken back, what was applied counts again.

/// An address in an entry that is not applied yet.
#[derive(Debug)]
struct Hint {
    term: Term,
    node: NodeId,
    address: String,
}

/// The addresses that these entries tell of.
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
    /// Tells the world all that is known now.
    fn learn_addresses(&mut self) {
        let (raft, applied) = (&self.raft, self.machine.applied());
        self.hints
            .retain(|index, hint| *index > applied && raft.term_at(*index) == Some(hint.term));
        let mut addresses = self.machine.addresses().clone();
        addresses.extend(self.hints.values().map(|hint| (hint.node, hint.address.clone())));
        self.effects.learn_addresses(&addresses);
    }
}

// What a node does to the world, as a seam: the server's world has sockets and a disk, the simulator's
// has virtual ones.

/// What a node does to the world.
pub trait Effects {
    /// The way back to one waiting client.
    type Client;

    /// CLOCK_MONOTONIC, or the simulator's clock.
    fn now_ns(&self) -> u64;
    /// The wall clock, milliseconds since 1970 or the simulator's beginning. May jump.
    fn wall_ms(&self) -> u64;
    /// Writes trace lines. They are out before anything that comes after.
    fn trace(&mut self, records: &[Record]);
    /// Tells a person of an event.
    fn log(&mut self, event: &Traced);
    /// Sends a request or reply to a peer. May be lost.
    fn send(&mut self, message: Message);
    /// Begins to make this durable; the snapshot's data comes with it. [`Node::persisted`] tells the end.
    fn persist(&mut self, persist: Persist, snapshot: Option<Bytes>);
    /// Begins to make a snapshot of the own state durable. [`Node::snapshot_saved`] tells the end.
    fn save_snapshot(&mut self, meta: SnapshotMeta, data: Bytes);
    /// The log may be dropped up to here.
    fn compact(&mut self, index: Index);
    /// Begins to send a peer a snapshot: the message that says so, and its data.
    /// [`Node::snapshot_sent`] tells the end.
    fn send_snapshot(&mut self, message: Message, data: Bytes);
    /// Where members are reached has changed.
    fn learn_addresses(&mut self, addresses: &BTreeMap<NodeId, String>);
    fn answer(&mut self, client: Self::Client, answer: Answer);
    fn waits(&self, client: &Self::Client) -> bool;
}

// How many bytes of clients' commands are in a leader's log and not applied yet.
//
// While a quorum is slow or away commands gather there, in memory, whether their clients still wait or
// not. A number of clients does not bound that: one command can hold megabytes.

/// See the module. `bytes` is the sum over `commands`, which are in the order of the log.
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

    /// Whether a command of so many bytes may follow. One always may: it would never fit otherwise.
    /// `term_at` looks into the log: what a later leader has removed from it no longer counts.
    fn admits(&mut self, bytes: u64, term_at: impl Fn(Index) -> Option<Term>) -> bool {
        let is_gone =
            |(position, _): &mut (Position, u64)| term_at(position.index) != Some(position.term);
        // Logs lose entries at their end only.
        while let Some((_, bytes)) = self.commands.pop_back_if(is_gone) {
            self.bytes -= bytes;
        }
        self.bytes == 0 || self.bytes.saturating_add(bytes) <= self.bytes_max
    }

    fn proposed(&mut self, position: Position, bytes: u64) {
        self.commands.push_back((position, bytes));
        self.bytes += bytes;
    }

    /// Everything up to here is applied.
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
