//! The thread that drives raft-rs.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::mpsc::{Receiver, SyncSender};
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use protobuf::Message as _;
use raft::prelude::*;
use raft::{SnapshotStatus, StateRole};
use serde_json::{Value, json};

use crate::api::{Reply, Request, Response};
use crate::state::State;
use crate::store::Store;
use crate::trace::Tracer;
use crate::{Flags, Result};

const TICK: Duration = Duration::from_millis(50);
/// raft-rs does not say when it loses a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

pub enum Input {
    Peer(Message),
    Client(Request, Reply),
    /// Reports a failed send, and any send of a snapshot.
    Sent {
        to: u64,
        is_snapshot: bool,
        ok: bool,
    },
}

/// A request that waits for Raft.
struct Waiter {
    reply: Reply,
    since: Instant,
    /// For a read: its key, and the index that must be applied first, once the leader has confirmed it.
    read: Option<(String, Option<u64>)>,
}

pub struct Node {
    raw: RawNode<Store>,
    peers: BTreeMap<u64, SyncSender<Message>>,
    state: State,
    /// By the id of the request, which its entry carries. An index would not do, because another entry can take it.
    waiters: BTreeMap<Vec<u8>, Waiter>,
    /// It starts at a random number, so that ids differ between nodes and boots.
    last_id: u64,
    polls: Vec<Reply>,
    snapshot_entries: u64,
    kept_entries: u64,
    tracer: Tracer,
}

fn ok(body: impl ToString) -> Response {
    (StatusCode::OK, body.to_string())
}

fn refused(reason: impl ToString) -> Response {
    (StatusCode::CONFLICT, reason.to_string())
}

impl Node {
    pub fn new(
        flags: &Flags,
        store: Store,
        peers: BTreeMap<u64, SyncSender<Message>>,
        logger: &slog::Logger,
    ) -> Result<Node> {
        let state = State::restore(&store.snapshot.data)?;
        let tracer = Tracer::boot(&store, &state)?; // Testing: every use of it.
        let config = Config {
            id: flags.id,
            applied: state.applied,
            election_tick: 10,
            heartbeat_tick: 2,
            check_quorum: true,
            pre_vote: flags.pre_vote,
            batch_append: flags.batch_append,
            max_size_per_msg: flags.max_size_per_msg,
            max_inflight_msgs: flags.max_inflight_msgs,
            ..Config::default()
        };
        Ok(Node {
            raw: RawNode::new(&config, store, logger)?,
            peers,
            state,
            waiters: BTreeMap::new(),
            last_id: RandomState::new().hash_one(flags.id) / 2,
            polls: Vec::new(),
            snapshot_entries: flags.snapshot_entries,
            kept_entries: flags.kept_entries,
            tracer,
        })
    }

    /// Returns only after a storage error.
    pub fn run(mut self, inbox: &Receiver<Input>) -> Result {
        let mut next_tick = Instant::now() + TICK;
        loop {
            let first = inbox.recv_timeout(next_tick.saturating_duration_since(Instant::now()));
            for input in first.into_iter().chain(inbox.try_iter().take(256)) {
                match input {
                    Input::Peer(message) => _ = self.raw.step(message),
                    Input::Client(request, reply) => self.on_request(request, reply)?,
                    Input::Sent { to, is_snapshot, ok } => self.on_sent(to, is_snapshot, ok),
                }
            }
            if Instant::now() >= next_tick {
                next_tick = Instant::now() + TICK;
                self.raw.tick();
                self.waiters.retain(|_, waiter| waiter.since.elapsed() < REQUEST_TIMEOUT);
            }
            while self.raw.has_ready() {
                self.on_ready()?;
            }
            self.answer_reads();
        }
    }

    fn on_sent(&mut self, to: u64, is_snapshot: bool, ok: bool) {
        if is_snapshot {
            let status = if ok { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
            self.raw.report_snapshot(to, status);
        }
        if !ok {
            self.raw.report_unreachable(to);
        }
    }

    fn on_request(&mut self, request: Request, reply: Reply) -> Result {
        self.last_id += 1;
        let (id, raft, mut read) = (self.last_id.to_le_bytes().to_vec(), &self.raw.raft, None);
        let leads = raft.state == StateRole::Leader;
        let response = match request {
            // It waits until the term and the vote are on disk.
            Request::Status => {
                self.polls.push(reply);
                return Ok(());
            }
            Request::Snapshot => {
                self.take_snapshot(self.raw.store().members().clone())?;
                Some(ok(""))
            }
            // A follower serves reads too. raft-rs asks the leader for the index.
            Request::Read(key) if raft.leader_id != 0 => {
                read = Some((key, None));
                self.raw.read_index(id.clone());
                None
            }
            Request::Write(command) if leads => {
                self.raw.propose(id.clone(), serde_json::to_vec(&command)?).err().map(refused)
            }
            Request::Change(kind, node) if leads => self.change(&id, vec![(kind, node)]),
            Request::SetVoters(wanted) if leads => {
                let voters = &raft.store().members().voters;
                let added = wanted.iter().filter(|it| !voters.contains(it));
                let demoted = voters.iter().filter(|it| !wanted.contains(it));
                let added = added.map(|it| (ConfChangeType::AddNode, *it));
                let demoted = demoted.map(|it| (ConfChangeType::AddLearnerNode, *it));
                self.change(&id, added.chain(demoted).collect())
            }
            Request::Transfer(node) if leads => {
                self.raw.transfer_leader(node);
                Some(ok(""))
            }
            _ => Some((
                StatusCode::MISDIRECTED_REQUEST,
                json!({ "leader": raft.leader_id }).to_string(),
            )),
        };
        match response {
            Some(response) => _ = reply.send(response),
            None => _ = self.waiters.insert(id, Waiter { reply, since: Instant::now(), read }),
        }
        Ok(())
    }

    /// Proposes a change of the members. raft-rs uses joint consensus if it has several parts.
    fn change(&mut self, id: &[u8], parts: Vec<(ConfChangeType, u64)>) -> Option<Response> {
        // raft-rs would replace the entry by an empty one, and report success.
        if self.raw.raft.has_pending_conf()
            || !self.raw.store().members().voters_outgoing.is_empty()
        {
            return Some(refused("another change is in progress"));
        }
        if parts.is_empty() || parts.iter().any(|(_, node)| !self.peers.contains_key(node)) {
            return Some(refused("no change of a known node"));
        }
        let part = |(change_type, node_id)| ConfChangeSingle {
            change_type,
            node_id,
            ..Default::default()
        };
        let change =
            ConfChangeV2 { changes: parts.into_iter().map(part).collect(), ..Default::default() };
        self.raw.propose_conf_change(id.to_vec(), change).err().map(refused)
    }

    fn on_ready(&mut self) -> Result {
        let mut ready = self.raw.ready();
        if !ready.snapshot().is_empty() {
            self.state = State::restore(&ready.snapshot().data)?;
            self.raw.mut_store().install(ready.snapshot().clone(), ready.hs())?;
            self.tracer.snapshot_installed(self.raw.store(), &self.state);
        }
        self.tracer.appending(&self.raw.raft, ready.entries());
        // Only a leader has messages that may leave before its own write.
        self.send(ready.take_messages());
        self.raw.mut_store().append(ready.entries(), ready.hs(), ready.must_sync())?;
        self.tracer.stored(self.raw.store(), ready.entries());
        self.send(ready.take_persisted_messages());
        for confirmed in ready.take_read_states() {
            let waiter = self.waiters.get_mut(&confirmed.request_ctx);
            if let Some((_, index)) = waiter.and_then(|it| it.read.as_mut()) {
                *index = Some(confirmed.index);
            }
        }
        let committed = ready.take_committed_entries();
        let mut light = self.raw.advance_append(ready);
        if let Some(commit) = light.commit_index() {
            let state = HardState { commit, ..self.raw.store().hard_state.clone() };
            self.raw.mut_store().append(&[], Some(&state), false)?;
            self.tracer.stored(self.raw.store(), &[]);
        }
        self.send(light.take_messages());
        committed
            .iter()
            .chain(light.committed_entries())
            .try_for_each(|entry| self.apply(entry))?;
        self.raw.advance_apply();
        Ok(())
    }

    fn send(&mut self, messages: Vec<Message>) {
        for message in messages {
            self.tracer.sending(&message);
            let (to, is_snapshot) = (message.to, message.msg_type == MessageType::MsgSnapshot);
            if self.peers[&to].try_send(message).is_err() {
                self.on_sent(to, is_snapshot, false);
            }
        }
    }

    fn apply(&mut self, entry: &Entry) -> Result {
        self.state.applied = entry.index;
        let (response, members) = match entry.entry_type {
            EntryType::EntryNormal if entry.data.is_empty() => (ok(""), None),
            EntryType::EntryNormal => {
                let changed = self.state.execute(serde_json::from_slice(&entry.data)?);
                (ok(json!({ "changed": changed })), None)
            }
            // Every node refuses the same changes, such as the removal of the last voter.
            _ => match self.raw.apply_conf_change(&ConfChangeV2::parse_from_bytes(&entry.data)?) {
                Ok(members) => (ok(""), Some(members)),
                Err(error) => (refused(error), None),
            },
        };
        self.tracer.applied(entry, members.as_ref(), &self.state);
        if let Some(members) = members {
            let raft = &mut self.raw.raft;
            // raft-rs leaves it to us to depose a leader that has lost its vote.
            if !raft.promotable() && raft.state != StateRole::Follower {
                raft.become_follower(raft.term, 0);
            }
            // This makes the change durable. Also, a new member ignores a snapshot that does not list it.
            self.take_snapshot(members)?;
        } else if entry.index
            >= self.raw.store().snapshot.get_metadata().index + self.snapshot_entries
        {
            self.take_snapshot(self.raw.store().members().clone())?;
        }
        if let Some(waiter) = self.waiters.remove(&entry.context[..]) {
            _ = waiter.reply.send(response);
        }
        Ok(())
    }

    fn take_snapshot(&mut self, members: ConfState) -> Result {
        let (store, data) = (self.raw.mut_store(), serde_json::to_vec(&self.state)?.into());
        let mut snapshot = Snapshot { data, ..Snapshot::default() };
        let meta = snapshot.mut_metadata();
        (meta.index, meta.term) = (self.state.applied, store.term(self.state.applied)?);
        meta.set_conf_state(members);
        let base = store.compact(snapshot, self.kept_entries)?;
        self.tracer.snapshot_written(store, &self.state, base);
        Ok(())
    }

    fn answer_reads(&mut self) {
        let is_due =
            |it: &Waiter| matches!(it.read, Some((_, Some(index))) if index <= self.state.applied);
        for (_, Waiter { reply, read, .. }) in
            self.waiters.extract_if(.., |_, waiter| is_due(waiter))
        {
            let value = read.and_then(|(key, _)| self.state.table.get(&key));
            _ = reply.send(value.map_or((StatusCode::NOT_FOUND, String::new()), ok));
        }
        for reply in std::mem::take(&mut self.polls) {
            _ = reply.send(ok(self.status()));
        }
    }

    /// Testing: each field enables more checks.
    fn status(&self) -> Value {
        let (raft, store) = (&self.raw.raft, self.raw.store());
        json!({
            "role": format!("{:?}", raft.state),
            "leader": raft.leader_id,
            "term": raft.term,
            "vote": raft.vote,
            "last_index": store.last().index,
            "last_term": store.last().term,
            "commit": raft.raft_log.committed,
            "applied": self.state.applied,
            "hash": self.state.hash,
            "snapshot_index": store.snapshot.get_metadata().index,
            "voters": store.members().voters,
            "outgoing": store.members().voters_outgoing,
            "learners": store.members().learners,
        })
    }
}
