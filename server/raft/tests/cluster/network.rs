//! An in-memory cluster that executes every `Ready` exactly as its contract requires.
//!
//! There is no clock. Tests decide which message arrives, which disk write completes and which
//! timer ticks. A node's state machine is the list of entries it has applied.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use whitewater_raft::event::{Event, Traced};
use whitewater_raft::{
    Body, Chain, Config, Entry, HardState, Index, Membership, Message, NodeId, Persist, Raft,
    ReadMode, ReadOutcome, Ready, Restored, Rules, SnapshotMeta,
};

/// The state that survives a crash.
#[derive(Clone, Default)]
pub(crate) struct Disk {
    pub(crate) hard_state: HardState,
    pub(crate) snapshot: Option<SnapshotMeta>,
    pub(crate) entries: Vec<Entry>,
}

impl Disk {
    /// The last entry's index, or the snapshot's.
    pub(crate) fn last_index(&self) -> Index {
        let snapshot = self.snapshot.as_ref().map_or(0, |meta| meta.last.index);
        self.entries.last().map_or(snapshot, |entry| entry.index)
    }

    fn write(&mut self, persist: &Persist) {
        if let Some(hard_state) = persist.hard_state {
            self.hard_state = hard_state;
        }
        if let Some(meta) = &persist.snapshot {
            self.snapshot = Some(meta.clone());
            self.entries.clear();
        }
        if let Some(first) = persist.entries.first() {
            self.entries.retain(|entry| entry.index < first.index);
            assert_eq!(first.index, self.last_index() + 1, "a persist leaves a gap on the disk");
            self.entries.extend(persist.entries.iter().cloned());
        }
    }
}

/// A part of a `Ready` that waits for the disk.
struct Write {
    persist: Option<Persist>,
    events: Vec<Traced>,
    messages: Vec<Message>,
}

/// One node, up or down.
#[derive(Default)]
pub(crate) struct Node {
    pub(crate) raft: Option<Raft>,
    pub(crate) disk: Disk,
    pub(crate) boot: u64,
    writes: VecDeque<Write>,
    /// If set, writes only complete through [`Cluster::complete_write`].
    pub(crate) is_disk_slow: bool,
    /// Events since the trace was last taken.
    pub(crate) trace: Vec<Traced>,
    /// The state machine. Entry `i` is at position `i - 1`.
    pub(crate) applied: Vec<Entry>,
    /// Reads that completed since they were last taken.
    pub(crate) reads: Vec<ReadOutcome>,
}

impl Node {
    /// Replaces the state machine with a received snapshot that is now durable, and traces the
    /// event.
    fn install(&mut self, meta: &SnapshotMeta, data: &[Entry]) {
        let Some(raft) = &self.raft else { return };
        let event = Event::SnapshotInstalled {
            last: meta.last,
            chain: meta.chain,
            state_hash: meta.chain,
            applied_before: self.applied.len() as u64,
        };
        let status = raft.status();
        self.trace.push(Traced { term: status.hard_state.term, role: status.role, event });
        self.applied = data.to_vec();
    }
}

/// The nodes, the messages between them, and the snapshots' data.
pub(crate) struct Cluster {
    pub(crate) nodes: BTreeMap<NodeId, Node>,
    /// Messages in flight, oldest first.
    pub(crate) network: Vec<Message>,
    /// Nodes that can neither send nor receive.
    pub(crate) isolated: BTreeSet<NodeId>,
    pub(crate) rules: Arc<dyn Rules>,
    pub(crate) read_mode: ReadMode,
    pub(crate) pre_vote: bool,
    pub(crate) check_quorum: bool,
    /// Shortest and longest election timeout; heartbeats go out every tick.
    pub(crate) election_ticks: (u32, u32),
    /// Maximum entries per append.
    pub(crate) append_entries_max: usize,
    /// Minimum entries in an append sent while another is unanswered.
    pub(crate) append_entries_min: usize,
    /// Entries kept behind a snapshot.
    pub(crate) log_tail: u64,
    /// A disk mutant: the vote is lost in a crash.
    pub(crate) forgets_votes: bool,
    pub(crate) seed: u64,
    bootstrap: Membership,
    /// Snapshot data by chain hash, which identifies a log prefix.
    snapshots: BTreeMap<Chain, Vec<Entry>>,
}

impl Cluster {
    /// Creates an empty cluster. Adjust its settings, then start the voters.
    pub(crate) fn new(seed: u64, rules: Arc<dyn Rules>) -> Self {
        Self {
            nodes: BTreeMap::new(),
            network: Vec::new(),
            isolated: BTreeSet::new(),
            rules,
            read_mode: ReadMode::Index,
            pre_vote: true,
            check_quorum: true,
            election_ticks: (4, 8),
            append_entries_max: 4,
            append_entries_min: 1,
            log_tail: 0,
            forgets_votes: false,
            seed,
            bootstrap: Membership::default(),
            snapshots: BTreeMap::new(),
        }
    }

    /// Starts the voters `1..=size`.
    pub(crate) fn start_voters(&mut self, size: u64) {
        self.bootstrap.voters = (1..=size).collect();
        for id in 1..=size {
            self.add(id);
        }
    }

    /// Starts a node with an empty disk. Unless it is an initial voter, it knows no members.
    pub(crate) fn add(&mut self, id: NodeId) {
        self.nodes.insert(id, Node::default());
        self.start(id);
    }

    /// Starts a node from its disk.
    pub(crate) fn start(&mut self, id: NodeId) {
        let bootstrap = if self.bootstrap.voters.contains(&id) {
            self.bootstrap.clone()
        } else {
            Membership::default()
        };
        let node = node_mut(&mut self.nodes, id);
        node.boot += 1;
        node.is_disk_slow = false;
        if self.forgets_votes {
            node.disk.hard_state.vote = None;
        }
        let restored = Restored {
            hard_state: node.disk.hard_state,
            snapshot: node.disk.snapshot.clone(),
            entries: node.disk.entries.clone(),
            bootstrap,
        };
        let snapshot = node.disk.snapshot.as_ref();
        node.applied = snapshot.map_or_else(Vec::new, |meta| self.snapshots[&meta.chain].clone());
        let config = Config {
            id,
            election_timeout_ticks_min: self.election_ticks.0,
            election_timeout_ticks_max: self.election_ticks.1,
            heartbeat_ticks: 1,
            pre_vote: self.pre_vote,
            check_quorum: self.check_quorum,
            read_mode: self.read_mode,
            append_entries_max: self.append_entries_max,
            append_bytes_max: 1 << 16,
            appends_in_flight_max: 3,
            append_entries_min: self.append_entries_min,
            seed: self.seed ^ (id << 32) ^ node.boot,
            rules: Arc::clone(&self.rules),
        };
        let mut raft = Raft::new(config, restored);
        raft.set_log_tail(self.log_tail);
        node.raft = Some(raft);
    }

    /// Kills a node. Its pending writes and the replies in flight to it are lost.
    pub(crate) fn crash(&mut self, id: NodeId) {
        let node = node_mut(&mut self.nodes, id);
        node.raft = None;
        node.writes.clear();
        self.network.retain(|message| message.to != id || !message.body.is_reply());
    }

    /// Returns a node, which must have been added.
    pub(crate) fn node_mut(&mut self, id: NodeId) -> &mut Node {
        node_mut(&mut self.nodes, id)
    }

    /// The node's core, if it is up.
    pub(crate) fn raft(&self, id: NodeId) -> Option<&Raft> {
        self.nodes[&id].raft.as_ref()
    }

    /// Gives an input to a node, if it is up, and executes the resulting work.
    pub(crate) fn input<T>(&mut self, id: NodeId, input: impl FnOnce(&mut Raft) -> T) -> Option<T> {
        let output = self.nodes.get_mut(&id)?.raft.as_mut().map(input);
        self.carry_out(id);
        output
    }

    /// Delivers a message, or drops it if the receiver is down or either node is isolated.
    pub(crate) fn deliver(&mut self, message: Message) {
        if self.isolated.contains(&message.from) || self.isolated.contains(&message.to) {
            return;
        }
        self.input(message.to, |raft| raft.step(message));
    }

    /// Delivers a batch of messages before executing any resulting work, as a server does after it
    /// was busy or paused.
    pub(crate) fn deliver_together(&mut self, to: NodeId, messages: Vec<Message>) {
        let isolated = &self.isolated;
        let arrives = |message: &Message| {
            !isolated.contains(&message.from) && !isolated.contains(&message.to)
        };
        let arriving: Vec<Message> = messages.into_iter().filter(arrives).collect();
        self.input(to, |raft| arriving.into_iter().for_each(|message| raft.step(message)));
    }

    /// Whether a node's disk has writes to complete.
    pub(crate) fn has_writes(&self, id: NodeId) -> bool {
        !self.nodes[&id].writes.is_empty()
    }

    /// Completes a node's oldest disk write.
    pub(crate) fn complete_write(&mut self, id: NodeId) {
        let node = node_mut(&mut self.nodes, id);
        let Some(write) = node.writes.pop_front() else { return };
        self.finish(id, write);
        // Later work without its own write was only waiting for this one.
        while let Some(write) =
            node_mut(&mut self.nodes, id).writes.pop_front_if(|write| write.persist.is_none())
        {
            self.finish(id, write);
        }
        self.carry_out(id);
    }

    /// Takes a snapshot of a node's state machine and compacts its log.
    pub(crate) fn snapshot(&mut self, id: NodeId) {
        let node = node_mut(&mut self.nodes, id);
        let Some(raft) = &node.raft else { return };
        let Some(last) = node.applied.last().map(Entry::position) else { return };
        let Some(chain) = raft.chain_at(last.index) else { return };
        // A real state machine would store the membership; here it comes from the applied entries.
        let membership = membership_at(&node.applied, &self.bootstrap);
        let meta = SnapshotMeta { last, chain, membership };
        self.snapshots.insert(chain, node.applied.clone());
        node.disk.entries.retain(|entry| entry.index > last.index);
        node.disk.snapshot = Some(meta.clone());
        self.input(id, |raft| raft.compacted(meta));
    }

    fn carry_out(&mut self, id: NodeId) {
        loop {
            let node = node_mut(&mut self.nodes, id);
            let Some(raft) = node.raft.as_mut().filter(|raft| raft.has_ready()) else { return };
            let ready = raft.ready();
            self.carry_out_one(id, ready);
        }
    }

    fn carry_out_one(&mut self, id: NodeId, ready: Ready) {
        let node = node_mut(&mut self.nodes, id);
        node.trace.extend(ready.events);
        self.network.extend(ready.messages);
        let write = Write {
            persist: ready.persist,
            events: ready.events_after_persist,
            messages: ready.messages_after_persist,
        };
        if let (Some(last), Some(raft)) = (ready.committed.last(), &mut node.raft) {
            raft.applied(last.index);
            node.applied.extend(ready.committed);
        }
        node.reads.extend(ready.reads);
        let wanted = ready.snapshots_wanted;
        let must_wait = !node.writes.is_empty() || node.is_disk_slow && write.persist.is_some();
        if must_wait {
            node.writes.push_back(write);
        } else {
            self.finish(id, write);
        }
        for peer in wanted {
            self.send_snapshot(id, peer);
        }
    }

    /// Makes a write durable and releases the events and messages that waited for it.
    fn finish(&mut self, id: NodeId, write: Write) {
        let node = node_mut(&mut self.nodes, id);
        if let Some(persist) = &write.persist {
            node.disk.write(persist);
            if let Some(meta) = &persist.snapshot {
                node.install(meta, &self.snapshots[&meta.chain]);
            }
        }
        for message in &write.messages {
            if let Body::AppendReply { result: Ok(matched), .. } = message.body {
                let durable = node.disk.last_index();
                assert!(matched <= durable, "n{id} acks {matched} and has {durable} on its disk");
            }
        }
        node.trace.extend(write.events);
        self.network.extend(write.messages);
        if let (Some(persist), Some(raft)) = (write.persist, &mut node.raft) {
            raft.persisted(persist.number);
        }
    }

    fn send_snapshot(&mut self, from: NodeId, to: NodeId) {
        let node = node_mut(&mut self.nodes, from);
        let (Some(meta), Some(raft)) = (node.disk.snapshot.clone(), &mut node.raft) else { return };
        self.network.extend(raft.snapshot_message(to, meta));
        raft.snapshot_sent(to, true);
    }
}

fn node_mut(nodes: &mut BTreeMap<NodeId, Node>, id: NodeId) -> &mut Node {
    nodes.get_mut(&id).expect("the test names a node that was added")
}

fn membership_at(applied: &[Entry], bootstrap: &Membership) -> Membership {
    let latest = applied.iter().rev().find_map(|entry| match &entry.payload {
        whitewater_raft::Payload::Membership(membership) => Some(membership),
        _ => None,
    });
    latest.unwrap_or(bootstrap).clone()
}
