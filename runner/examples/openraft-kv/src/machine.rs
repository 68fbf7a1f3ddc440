//! The state machine: a map in memory, which a restart rebuilds from the snapshot and the log.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use futures_util::{Stream, TryStreamExt};
use openraft::EntryPayload;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::type_config::alias;
use serde::{Deserialize, Serialize};

use crate::bug::Bug;
use crate::disk;
use crate::trace::Tracer;
use crate::types::{Command, LogId, Members, Progress, SnapshotMeta, Types};

pub type Raft = openraft::Raft<Types, Machine>;
pub type Snapshot = alias::SnapshotOf<Types, State>;

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct State {
    applied: Option<LogId>,
    members: Members,
    values: BTreeMap<String, String>,
    /// The XOR of the hashes of all keys with their values.
    checksum: u64,
}

impl State {
    fn execute(&mut self, Command { key, old, new }: &Command) -> bool {
        if old.is_some() && old.as_ref() != self.values.get(key) {
            return false;
        }
        let replaced = self.values.insert(key.clone(), new.clone());
        for value in replaced.iter().chain([new]) {
            let mut hasher = DefaultHasher::new();
            (key, value).hash(&mut hasher);
            self.checksum ^= hasher.finish();
        }
        true
    }

    fn progress(&self) -> Progress {
        (self.applied, self.checksum)
    }

    pub fn into_snapshot(self) -> Snapshot {
        let meta =
            SnapshotMeta { last_log_id: self.applied, last_membership: self.members.clone() };
        Snapshot { meta, snapshot: self }
    }
}

#[derive(Clone)]
pub struct Machine {
    state: Arc<Mutex<State>>,
    /// The content of the snapshot file.
    saved: Arc<Mutex<State>>,
    path: PathBuf,
    skips_command: bool,
    tracer: Tracer,
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().expect("no thread panics while it holds the state")
}

impl Machine {
    pub fn open(dir: &Path, bug: Bug, tracer: Tracer) -> io::Result<Machine> {
        let path = dir.join("snapshot");
        let content = disk::read(&path)?;
        let skips_command = bug == Bug::SkipAfterRestart && content.is_some();
        let saved: State =
            content.map_or(Ok(State::default()), |it| serde_json::from_slice(&it))?;
        // What was read may exist only in the page cache, so write it again.
        disk::replace(&path, &serde_json::to_vec(&saved)?);
        let [state, saved] = [saved.clone(), saved].map(|state| Arc::new(Mutex::new(state)));
        Ok(Machine { state, saved, path, skips_command, tracer })
    }

    pub fn get(&self, key: &str) -> Option<String> {
        lock(&self.state).values.get(key).cloned()
    }

    pub fn progress(&self) -> Progress {
        lock(&self.state).progress()
    }

    /// Saves a snapshot, unless a newer one was installed in the meantime. Returns the newest one.
    fn save(&self, state: State, trace: fn(&Tracer, Progress)) -> io::Result<State> {
        let mut saved = lock(&self.saved);
        if state.applied > saved.applied {
            disk::replace(&self.path, &serde_json::to_vec(&state)?);
            trace(&self.tracer, state.progress());
            *saved = state;
        }
        Ok(saved.clone())
    }
}

impl RaftSnapshotBuilder<Types> for Machine {
    type SnapshotData = State;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let state = lock(&self.state).clone();
        Ok(self.save(state, Tracer::snapshot_written)?.into_snapshot())
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = State;
    type SnapshotBuilder = Machine;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, Members)> {
        let state = lock(&self.state);
        Ok((state.applied, state.members.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let mut state = lock(&self.state);
            let is_done = match &entry.payload {
                EntryPayload::Normal(_) if std::mem::take(&mut self.skips_command) => true,
                EntryPayload::Normal(command) => state.execute(command),
                EntryPayload::Membership(members) => {
                    state.members = Members::new(Some(entry.log_id), members.clone());
                    true
                }
                EntryPayload::Blank => true,
            };
            state.applied = Some(entry.log_id);
            self.tracer.apply(&entry, state.checksum);
            if let Some(responder) = responder {
                responder.send(is_done);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Machine {
        self.clone()
    }

    async fn install_snapshot(&mut self, _meta: &SnapshotMeta, snapshot: State) -> io::Result<()> {
        self.save(snapshot.clone(), Tracer::snapshot_installed)?;
        *lock(&self.state) = snapshot;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let saved = lock(&self.saved).clone();
        Ok(saved.applied.is_some().then(|| saved.into_snapshot()))
    }
}
