//! Durable storage: the write-ahead log, snapshots, and the identity of the data directory.
//!
//! There are two layers of abstraction. A node writes to a [`Disk`], which is a [`FileDisk`] that
//! mutants may wrap. A `FileDisk` stores its files on a [`Volume`], which is a real [`Directory`]
//! or the simulator's memory. [`Writer`] is the thread that owns the disk. This module knows
//! nothing of roles or elections.

pub(crate) mod snapshot;
mod volume;
mod wal;
mod writer;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use whitewater_raft::{Entry, HardState, Index, Persist, Position, SnapshotMeta};

pub use volume::{DataDirectory, Directory, Identity, Syncing, Volume, VolumeFile};
pub(crate) use volume::{skipped, synced};
use wal::Wal;
pub use wal::WalOptions;
pub(crate) use wal::encode_entry;
pub use writer::{Job, Report, Writer, execute_batch};

/// A storage failure.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    #[error("{action} {}: {source}", path.display())]
    Io { action: &'static str, path: PathBuf, source: io::Error },
    /// Data that was already acknowledged is missing or corrupt.
    #[error(
        "{} is damaged at byte {offset}: {why}. This node will not start, because it may have \
         lost data that it acknowledged. Remove the data directory and let the node rejoin as a \
         new member, or restore the file", path.display()
    )]
    Corrupt { path: PathBuf, offset: u64, why: String },
    #[error("data directory {} is in use by another process", .0.display())]
    InUse(PathBuf),
    #[error("data directory {} belongs to {found}, not to {expected}", path.display())]
    Foreign { path: PathBuf, found: String, expected: String },
}

impl StorageError {
    pub(crate) fn io(action: &'static str, path: &Path, source: io::Error) -> StorageError {
        StorageError::Io { action, path: path.to_owned(), source }
    }

    pub(crate) fn corrupt(path: &Path, offset: u64, why: impl ToString) -> StorageError {
        StorageError::Corrupt { path: path.to_owned(), offset, why: why.to_string() }
    }
}

/// A partly written frame at the end of the log, left by a crash. It was never acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TornTail {
    pub segment: PathBuf,
    /// The end of the valid data.
    pub offset: u64,
    pub bytes: u64,
}

/// The state read from disk at startup.
#[derive(Debug, Default)]
pub struct Recovered {
    pub hard_state: HardState,
    pub snapshot: Option<(SnapshotMeta, Bytes)>,
    /// The consecutive log entries after the snapshot.
    pub entries: Vec<Entry>,
    /// The position at which a snapshot last replaced the log, if the log still records it.
    pub reset: Option<Position>,
    pub torn: Option<TornTail>,
}

/// A node's durable storage.
pub trait Disk: Send {
    /// The disk to which the default methods delegate. A wrapper returns the inner disk. A base
    /// implementation returns itself and must override every method.
    fn below(&mut self) -> &mut dyn Disk;
    /// Reads the stored state. It must be called once, before any other method.
    fn recover(&mut self) -> Result<Recovered, StorageError> {
        self.below().recover()
    }
    /// Buffers the term, vote and entries. They may be lost until the next [`Disk::flush`] returns.
    fn append(&mut self, persist: &Persist) -> Result<(), StorageError> {
        self.below().append(persist)
    }
    /// Makes everything appended durable.
    fn flush(&mut self) -> Result<(), StorageError> {
        self.below().flush()
    }
    /// Makes a snapshot durable, replacing an older one.
    fn save_snapshot(&mut self, meta: &SnapshotMeta, data: &[u8]) -> Result<(), StorageError> {
        self.below().save_snapshot(meta, data)
    }
    /// Allows the log to be dropped up to `index`, which a durable snapshot covers.
    fn compact(&mut self, index: Index) -> Result<(), StorageError> {
        self.below().compact(index)
    }
}

/// A disk that keeps log segments and snapshots in one directory.
#[derive(Debug)]
pub struct FileDisk {
    pub(crate) volume: Arc<dyn Volume>,
    pub(crate) options: WalOptions,
    /// `None` until recovered.
    wal: Option<Wal>,
}

impl FileDisk {
    pub fn new(directory: &Path, options: WalOptions) -> FileDisk {
        FileDisk::on(Arc::new(Directory::new(directory)), options)
    }

    pub fn on(volume: Arc<dyn Volume>, options: WalOptions) -> FileDisk {
        FileDisk { volume, options, wal: None }
    }

    /// Fails if the existing files imply that others are missing. This must run before a new log is
    /// created, because that log would hide the problem at the next start.
    fn check_complete(&self, is_snapshot_there: bool) -> Result<(), StorageError> {
        let why = match wal::first_segment(&*self.volume)? {
            None if is_snapshot_there => {
                "there is a snapshot but no log, so the term and vote are lost".to_owned()
            }
            // Segments are only removed once a snapshot covers them.
            Some(first) if first > 1 && !is_snapshot_there => {
                format!("the log begins with segment {first} and the snapshot before it is missing")
            }
            _ => return Ok(()),
        };
        Err(StorageError::corrupt(&self.volume.path(""), 0, why))
    }

    pub(crate) fn wal(&mut self) -> &mut Wal {
        self.wal.as_mut().expect("a disk is recovered before it is used")
    }
}

impl Disk for FileDisk {
    fn below(&mut self) -> &mut dyn Disk {
        self
    }

    fn recover(&mut self) -> Result<Recovered, StorageError> {
        let snapshot = snapshot::load(&*self.volume, self.options)?;
        self.check_complete(snapshot.is_some())?;
        let (wal, mut recovered) = Wal::open(&self.volume, self.options)?;
        self.wal = Some(wal);
        let Recovered { entries, reset, .. } = &mut recovered;
        let covered = snapshot.as_ref().map_or(0, |(meta, _)| meta.last.index);
        let first = entries.first().map_or(covered + 1, |first| first.index);
        let needed = reset.map_or(first - 1, |reset| reset.index.max(first - 1));
        if needed > covered {
            let why = format!(
                "the log begins at entry {} and the snapshot before it is missing",
                needed + 1
            );
            return Err(StorageError::corrupt(&self.volume.path(""), 0, why));
        }
        // The log ends with the reset of an older snapshot, so the next entry would leave a gap.
        let ends_before =
            |last: Index| entries.is_empty() && reset.is_some_and(|reset| reset.index < last);
        if let Some((meta, _)) = &snapshot
            && (ends_before(meta.last.index) || !wal::keep_after_snapshot(entries, meta.last))
        {
            // The node crashed between saving the snapshot and logging the reset. Log it now, or
            // new entries would leave a gap after the old ones.
            self.wal().reset(meta.last);
        }
        Ok(Recovered { snapshot, ..recovered })
    }

    fn append(&mut self, persist: &Persist) -> Result<(), StorageError> {
        self.wal().append(persist);
        Ok(())
    }

    fn flush(&mut self) -> Result<(), StorageError> {
        self.wal().flush()
    }

    fn save_snapshot(&mut self, meta: &SnapshotMeta, data: &[u8]) -> Result<(), StorageError> {
        snapshot::save(&*self.volume, meta, data, self.options)
    }

    fn compact(&mut self, index: Index) -> Result<(), StorageError> {
        self.wal().compact(index)
    }
}

fn sync_names(volume: &dyn Volume, syncing: Syncing) -> Result<(), StorageError> {
    let synced = syncing(&mut || volume.sync());
    synced.map_err(|source| StorageError::io("sync directory", &volume.path(""), source))
}

#[allow(deprecated, reason = "keeps a released path")]
#[deprecated(note = "renamed to `execute_batch`")]
#[doc(hidden)]
pub use crate::compat::carry_out;
