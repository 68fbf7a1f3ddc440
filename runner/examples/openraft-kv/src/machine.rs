//! The state machine: a table in memory, and its latest snapshot on disk.

use std::collections::BTreeMap;
use std::io::{self, Cursor};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use openraft::storage::{RaftStateMachine, Snapshot};
use openraft::{BasicNode, EntryPayload, RaftSnapshotBuilder, StorageIOError};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::trace::Tracer;
use crate::{Entry, LogId, Types, files};

type Meta = openraft::SnapshotMeta<u64, BasicNode>;
type Membership = openraft::StoredMembership<u64, BasicNode>;
type Stored<T> = Result<T, openraft::StorageError<u64>>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Command {
    Put { key: String, value: String },
    Append { key: String, value: String },
    Cas { key: String, old: String, new: String },
    Delete { key: String },
}

impl Command {
    pub fn bytes(&self) -> usize {
        match self {
            Command::Put { key, value } | Command::Append { key, value } => key.len() + value.len(),
            Command::Cas { key, old, new } => key.len() + old.len() + new.len(),
            Command::Delete { key } => key.len(),
        }
    }
}

#[derive(Default)]
pub struct State {
    pub applied: Option<LogId>,
    membership: Membership,
    pub table: BTreeMap<String, String>,
    /// Testing: the XOR of a checksum of each pair, with which replicas are compared.
    pub hash: u32,
}

impl State {
    fn restore(meta: &Meta, data: &str) -> io::Result<State> {
        let (applied, membership) = (meta.last_log_id, meta.last_membership.clone());
        let mut state = State { applied, membership, ..State::default() };
        for (key, value) in serde_json::from_str::<BTreeMap<String, String>>(data)? {
            state.set(key, Some(value));
        }
        Ok(state)
    }

    fn set(&mut self, key: String, value: Option<String>) {
        let checksum = |value: &String| crc32fast::hash(format!("{key}={value}").as_bytes());
        self.hash ^= self.table.get(&key).map_or(0, checksum) ^ value.as_ref().map_or(0, checksum);
        match value {
            Some(value) => self.table.insert(key, value),
            None => self.table.remove(&key),
        };
    }

    fn execute(&mut self, command: Command) -> bool {
        match command {
            Command::Put { key, value } => self.set(key, Some(value)),
            Command::Append { key, value } => {
                let longer = self.table.get(&key).cloned().unwrap_or_default() + &value;
                self.set(key, Some(longer));
            }
            Command::Cas { key, old, .. } if self.table.get(&key) != Some(&old) => return false,
            Command::Cas { key, new, .. } => self.set(key, Some(new)),
            Command::Delete { key } => self.set(key, None),
        }
        true
    }
}

#[derive(Clone)]
pub struct Machine {
    path: PathBuf,
    state: Arc<Mutex<State>>,
    /// The snapshot on disk. It is locked while another one is being saved.
    snapshot: Arc<tokio::sync::Mutex<Option<(Meta, String)>>>,
    /// Its last entry.
    pub saved: watch::Sender<Option<LogId>>,
    tracer: Tracer,
}

impl Machine {
    pub fn open(dir: &Path, tracer: Tracer) -> io::Result<Machine> {
        let (path, mut state, mut snapshot) = (dir.join("snapshot"), State::default(), None);
        if let Some(bytes) = files::read(&path)? {
            let corrupt = || io::Error::other("the snapshot is corrupt");
            let (meta, data): &(Meta, String) =
                snapshot.insert(files::decode(&bytes).ok_or_else(corrupt)?);
            state = State::restore(meta, data)?;
        }
        let (saved, snapshot) = (watch::Sender::new(state.applied), Arc::new(snapshot.into()));
        Ok(Machine { path, state: Arc::new(state.into()), snapshot, saved, tracer })
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics while it holds the state")
    }

    /// Returns false if a later snapshot was installed while this one was being built.
    async fn save(&self, meta: &Meta, data: &str) -> bool {
        let mut current = self.snapshot.lock().await;
        if current.as_ref().is_some_and(|(newer, _)| newer.last_log_id > meta.last_log_id) {
            return false;
        }
        let (path, bytes) = (self.path.clone(), files::encode(&(meta, data)));
        let write = move || files::or_exit(files::replace(&path, &bytes));
        tokio::task::spawn_blocking(write).await.expect("the write does not panic");
        *current = Some((meta.clone(), data.to_owned()));
        true
    }
}

fn snapshot((meta, data): (Meta, String)) -> Snapshot<Types> {
    Snapshot { meta, snapshot: Box::new(Cursor::new(data.into_bytes())) }
}

impl RaftSnapshotBuilder<Types> for Machine {
    async fn build_snapshot(&mut self) -> Stored<Snapshot<Types>> {
        let (meta, data, hash) = {
            let state = self.state();
            // The same entry gives the same bytes, so it can name the snapshot.
            let (last_log_id, snapshot_id) = (state.applied, format!("{:?}", state.applied));
            let meta = Meta { last_log_id, last_membership: state.membership.clone(), snapshot_id };
            (meta, serde_json::to_string(&state.table).expect("a table is valid JSON"), state.hash)
        };
        if self.save(&meta, &data).await {
            self.tracer.snapshot_written(meta.last_log_id, hash);
            self.saved.send_replace(meta.last_log_id);
        }
        Ok(snapshot((meta, data)))
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotBuilder = Machine;

    async fn applied_state(&mut self) -> Stored<(Option<LogId>, Membership)> {
        let state = self.state();
        Ok((state.applied, state.membership.clone()))
    }

    async fn apply<I: IntoIterator<Item = Entry>>(&mut self, entries: I) -> Stored<Vec<bool>> {
        let mut state = self.state();
        let apply = |entry: Entry| {
            state.applied = Some(entry.log_id);
            if let EntryPayload::Membership(members) = &entry.payload {
                state.membership = Membership::new(state.applied, members.clone());
            }
            let has_changed = match &entry.payload {
                EntryPayload::Normal(command) => state.execute(command.clone()),
                _ => false,
            };
            self.tracer.apply(&entry, state.hash);
            has_changed
        };
        Ok(entries.into_iter().map(apply).collect())
    }

    async fn get_snapshot_builder(&mut self) -> Machine {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Stored<Box<Cursor<Vec<u8>>>> {
        Ok(Box::default())
    }

    async fn install_snapshot(&mut self, meta: &Meta, bytes: Box<Cursor<Vec<u8>>>) -> Stored<()> {
        let data = String::from_utf8_lossy(bytes.get_ref());
        let state = State::restore(meta, &data).map_err(|error| StorageIOError::read(&error))?;
        self.save(meta, &data).await;
        self.tracer.snapshot_installed(state.applied, state.hash);
        *self.state() = state;
        self.saved.send_replace(meta.last_log_id);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Stored<Option<Snapshot<Types>>> {
        Ok(self.snapshot.lock().await.clone().map(snapshot))
    }
}
