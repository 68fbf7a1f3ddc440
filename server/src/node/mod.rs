//! A node without I/O: the Raft core, the state machine and the pending requests.
//!
//! A [`Node`] takes ticks, messages, commands, reads and write completions as inputs. It executes
//! each [`Ready`](whitewater_raft::Ready) in the documented order through [`Effects`]. The server's `event_loop` implements
//! the effects with sockets and a disk, and the simulator with virtual ones. The node itself reads
//! no clock and does not know about gRPC.

mod addresses;
mod apply;
mod coordination;
mod effects;
mod lease_clock;
mod reads;
mod ready;
mod responses;
mod snapshots;
mod trace;
mod uncommitted;
mod writes;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use whitewater_raft::event::Role;
use whitewater_raft::{
    Body, Chain, Config, HardState, Index, Input, Membership, Message, NodeId, Restored, Rules,
    SnapshotMeta, Status, Term,
};

use crate::answer::{Failure, FailureKind};
use crate::command::DecodeError;
use crate::intake::Intake;
use crate::journal::{Core, Recorder};
use crate::machine::Machine;
use crate::storage::Recovered;
use addresses::{Hint, hints_in};
use coordination::{LeaseTimer, PendingWatch};
pub use effects::Effects;
use lease_clock::LeaseClock;
use reads::PendingRead;
use ready::AfterPersist;
use responses::lost_leadership;
use uncommitted::Uncommitted;
use writes::Pending;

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
    watches: Vec<PendingWatch<E::Client>>,
    lease_timers: BTreeMap<String, LeaseTimer>,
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
        let id = setup.raft.id;
        let rules = setup.raft.rules.clone();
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
            watches: Vec::new(),
            lease_timers: BTreeMap::new(),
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

    /// The number of pending commands and reads.
    pub fn waiting(&self) -> usize {
        self.pending.len() + self.reads.len()
    }

    /// Advances time by one tick.
    pub fn tick(&mut self) {
        self.tick_core(1);
        self.serve_watches();
        if let Some(clock) = &mut self.lease_clock {
            clock.tick();
        }
        let effects = &self.effects;
        self.pending.retain(|_, pending| effects.waits(&pending.client));
        self.reads.retain(|_, read| effects.waits(&read.client));
        // Only a mutant gives up here. The next leader may still commit these entries.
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
}

#[cfg(test)]
mod tests;
