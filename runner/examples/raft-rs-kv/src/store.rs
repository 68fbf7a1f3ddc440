//! Raft's storage: one file that begins with a snapshot, and continues as a write-ahead log.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use protobuf::Message as _;
use raft::prelude::{ConfState, Entry, HardState, RaftState, Snapshot, Storage};
use raft::{GetEntriesContext, StorageError};

/// The kinds of record. The base is the last entry that was compacted.
const SNAPSHOT: u8 = 0;
const BASE: u8 = 1;
const ENTRY: u8 = 2;
const HARD_STATE: u8 = 3;

pub struct Store {
    path: PathBuf,
    file: File,
    /// It begins with the base.
    log: Vec<Entry>,
    pub hard_state: HardState,
    /// Each change of the members is followed by a snapshot, so this always has the current ones.
    pub snapshot: Snapshot,
}

fn encode(out: &mut Vec<u8>, kind: u8, message: &dyn protobuf::Message) -> io::Result<()> {
    let body = [vec![kind], message.write_to_bytes()?].concat();
    out.extend([body.len() as u32, crc32fast::hash(&body)].map(u32::to_le_bytes).concat());
    out.extend(body);
    Ok(())
}

/// Returns `None` at the end of the file, or at a torn record.
fn decode<'a>(bytes: &mut &'a [u8]) -> Option<(&'a u8, &'a [u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (checksum, rest) = rest.split_first_chunk()?;
    let (body, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    *bytes = rest;
    body.split_first().filter(|_| crc32fast::hash(body) == u32::from_le_bytes(*checksum))
}

/// Adds an entry, in place of those from its index on.
fn push(log: &mut Vec<Entry>, entry: Entry) {
    log.truncate((entry.index - log[0].index) as usize);
    log.push(entry);
}

/// Replaces the file atomically and durably, and returns it open at its end.
fn replace(path: &Path, snapshot: &Snapshot, log: &[Entry], state: &HardState) -> io::Result<File> {
    let mut bytes = Vec::new();
    encode(&mut bytes, SNAPSHOT, snapshot)?;
    encode(&mut bytes, BASE, &log[0])?;
    log[1..].iter().try_for_each(|entry| encode(&mut bytes, ENTRY, entry))?;
    encode(&mut bytes, HARD_STATE, state)?;
    let fresh = path.with_extension("new");
    let mut file = File::create(&fresh)?;
    file.write_all(&bytes)?;
    file.sync_all()?;
    fs::rename(fresh, path)?;
    File::open(path.with_file_name("."))?.sync_all()?;
    Ok(file)
}

impl Store {
    pub fn open(dir: &Path, first_voters: impl IntoIterator<Item = u64>) -> io::Result<Store> {
        let path = dir.join("log");
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            content => content?,
        };
        let (mut log, mut hard_state) = (vec![Entry::default()], HardState::default());
        let (mut snapshot, mut rest) = (Snapshot::default(), &bytes[..]);
        snapshot.mut_metadata().set_conf_state(ConfState::from((first_voters, [])));
        while let Some((kind, body)) = decode(&mut rest) {
            match *kind {
                SNAPSHOT => snapshot = Snapshot::parse_from_bytes(body)?,
                BASE => log = vec![Entry::parse_from_bytes(body)?],
                ENTRY => push(&mut log, Entry::parse_from_bytes(body)?),
                _ => hard_state = HardState::parse_from_bytes(body)?,
            }
        }
        // What was read may exist only in the page cache, so write it again.
        let file = replace(&path, &snapshot, &log, &hard_state)?;
        Ok(Store { path, file, log, hard_state, snapshot })
    }

    pub fn last(&self) -> &Entry {
        self.log.last().expect("the log has its base")
    }

    pub fn members(&self) -> &ConfState {
        self.snapshot.get_metadata().get_conf_state()
    }

    pub fn append(
        &mut self,
        entries: &[Entry],
        state: Option<&HardState>,
        sync: bool,
    ) -> io::Result<()> {
        let (mut bytes, new) = (Vec::new(), state.unwrap_or(&self.hard_state).clone());
        // A torn write must leave no entry without its term, and no commit index without its entry.
        if (new.term, new.vote) != (self.hard_state.term, self.hard_state.vote) {
            encode(
                &mut bytes,
                HARD_STATE,
                &HardState { commit: self.hard_state.commit, ..new.clone() },
            )?;
        }
        for entry in entries {
            encode(&mut bytes, ENTRY, entry)?;
            push(&mut self.log, entry.clone());
        }
        if new.commit != self.hard_state.commit {
            encode(&mut bytes, HARD_STATE, &new)?;
        }
        self.hard_state = new;
        self.file.write_all(&bytes)?;
        if sync { self.file.sync_data() } else { Ok(()) }
    }

    /// Saves a snapshot of this node, and compacts the log but for `kept` entries. Returns the new base.
    pub fn compact(&mut self, snapshot: Snapshot, kept: u64) -> io::Result<u64> {
        let index = snapshot.get_metadata().index.saturating_sub(kept);
        self.log.drain(..index.saturating_sub(self.log[0].index) as usize);
        self.save(snapshot).map(|()| self.log[0].index)
    }

    /// Replaces the log with a leader's snapshot. `state` comes from the same `Ready`.
    pub fn install(&mut self, snapshot: Snapshot, state: Option<&HardState>) -> io::Result<()> {
        let meta = snapshot.get_metadata();
        self.log = vec![Entry { index: meta.index, term: meta.term, ..Entry::default() }];
        self.hard_state =
            HardState { commit: meta.index, ..state.unwrap_or(&self.hard_state).clone() };
        self.save(snapshot)
    }

    fn save(&mut self, snapshot: Snapshot) -> io::Result<()> {
        self.file = replace(&self.path, &snapshot, &self.log, &self.hard_state)?;
        self.snapshot = snapshot;
        Ok(())
    }
}

impl Storage for Store {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard_state.clone(), self.members().clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        let base = self.log[0].index;
        if low <= base {
            return Err(StorageError::Compacted.into());
        }
        let mut entries = self.log[(low - base) as usize..(high - base) as usize].to_vec();
        raft::util::limit_size(&mut entries, max_size.into());
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        let position = index.checked_sub(self.log[0].index).ok_or(StorageError::Compacted)?;
        Ok(self.log.get(position as usize).ok_or(StorageError::Unavailable)?.term)
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.log[0].index + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last().index)
    }

    fn snapshot(&self, request_index: u64, _to: u64) -> raft::Result<Snapshot> {
        if self.snapshot.get_metadata().index < request_index.max(1) {
            return Err(StorageError::SnapshotTemporarilyUnavailable.into());
        }
        Ok(self.snapshot.clone())
    }
}
