//! The files on a simulated disk: the contents that processes see, and the contents that survive a
//! crash.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use whitewater_disk::{EntryLog, SECTOR_BYTES};

use super::Crash;
use crate::rng::SimRng;

/// Identifies a file regardless of its name.
pub(super) type Inode = u64;

/// The files of one disk.
///
/// A successful sync makes the earlier changes durable. A failed sync marks them as written without
/// writing them, as real kernels do (Rebello et al., ATC 2020), so later syncs skip them. To make
/// such a change durable, a program has to repeat it and sync again.
#[derive(Clone, Debug, Default)]
pub(super) struct Files {
    pub(super) names: BTreeMap<String, Inode>,
    renames: EntryLog<String, Inode>,
    /// The durable contents of each file.
    contents: BTreeMap<Inode, Arc<Vec<u8>>>,
    /// The writes that may not be durable, in order.
    writes: Vec<Write>,
}

#[derive(Clone, Debug)]
struct Write {
    inode: Inode,
    state: SyncState,
    change: Change,
}

/// Whether a write is known to be on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SyncState {
    /// No sync has followed the write.
    Unsynced,
    /// The following sync failed. The page cache treats the write as done, but it may not be on
    /// disk.
    Failed,
    /// The following sync succeeded.
    Synced,
}

#[derive(Clone, Debug)]
pub(super) enum Change {
    Bytes(usize, Arc<[u8]>),
    /// Truncates the file to this length, or extends it with zeros.
    Length(usize),
}

impl Files {
    /// The contents of a file as processes see them.
    pub(super) fn content(&self, inode: Inode) -> Vec<u8> {
        let mut bytes = self.contents.get(&inode).map_or_else(Vec::new, |it| it.to_vec());
        let writes = self.writes.iter().filter(|it| it.inode == inode);
        writes.for_each(|it| it.change.apply(&mut bytes));
        bytes
    }

    /// Atomically points each name at a file, or removes the name.
    pub(super) fn rename(&mut self, at_ns: u64, names: Vec<(String, Option<Inode>)>) {
        let changed = |(name, after): (String, Option<Inode>)| {
            let before = match after {
                Some(inode) => self.names.insert(name.clone(), inode),
                None => self.names.remove(&name),
            };
            (name, before, after)
        };
        let names = names.into_iter().map(changed).collect();
        self.renames.push(Duration::from_nanos(at_ns), names);
    }

    pub(super) fn write(&mut self, inode: Inode, change: Change) {
        self.writes.push(Write { inode, state: SyncState::Unsynced, change });
    }

    /// Whether a sync of this file has anything to write.
    pub(super) fn is_dirty(&self, inode: Inode) -> bool {
        self.writes.iter().any(|it| it.inode == inode && it.state == SyncState::Unsynced)
    }

    /// Records a successful or failed sync of a file, or of the directory if `file` is `None`.
    pub(super) fn sync(&mut self, file: Option<Inode>, is_ok: bool) {
        let Some(inode) = file else {
            return if is_ok { self.renames.commit(|_| true) } else { self.renames.fail() };
        };
        let state = if is_ok { SyncState::Synced } else { SyncState::Failed };
        let writes = self.writes.iter_mut().filter(|it| it.inode == inode);
        writes.filter(|it| it.state == SyncState::Unsynced).for_each(|it| it.state = state);
    }

    /// Applies the synced writes to the durable contents, and resolves the others according to the
    /// crash. A power loss resolves both names and contents. A torn write resolves only contents. A
    /// process crash may resolve writes whose sync failed.
    pub(super) fn settle(&mut self, crash: Option<Crash>, rng: &mut SimRng) {
        if crash == Some(Crash::Power) {
            let kept = |row: usize| rng.between((0, row as u64)) as usize;
            for (name, inode) in self.renames.lose(kept) {
                match inode {
                    Some(inode) => self.names.insert(name, inode),
                    None => self.names.remove(&name),
                };
            }
        }
        let is_lost = matches!(crash, Some(Crash::Power | Crash::Torn));
        self.decide(rng, |_, state, is_first| match state {
            SyncState::Synced => is_first,
            SyncState::Unsynced | SyncState::Failed => is_lost,
        });
        self.forget_unnamed();
        if crash == Some(Crash::Process) {
            // The kernel may evict the pages of a failed sync at any time, and then reads them from
            // the disk again.
            self.decide(rng, |rng, state, is_first| {
                is_first && state == SyncState::Failed && rng.below(2) == 0
            });
        }
    }

    /// Resolves the writes that `is_decided` selects. Its last argument says whether a write is the
    /// first unresolved one of its file, so that it can keep a file's writes in order.
    fn decide(
        &mut self,
        rng: &mut SimRng,
        is_decided: impl Fn(&mut SimRng, SyncState, bool) -> bool,
    ) {
        let mut waiting = BTreeSet::new();
        for write in mem::take(&mut self.writes) {
            if !is_decided(rng, write.state, !waiting.contains(&write.inode)) {
                waiting.insert(write.inode);
                self.writes.push(write);
                continue;
            }
            let content = Arc::make_mut(self.contents.entry(write.inode).or_default());
            match write.state {
                SyncState::Synced => write.change.apply(content),
                SyncState::Unsynced | SyncState::Failed => write.change.survive(content, rng),
            }
        }
    }

    /// Drops the files that have no name and cannot get one back through a crash.
    fn forget_unnamed(&mut self) {
        let changed = self.renames.iter().flat_map(|it| &it.names);
        let changed = changed.flat_map(|(_, before, after)| [*before, *after]).flatten();
        let named: BTreeSet<Inode> = self.names.values().copied().chain(changed).collect();
        self.contents.retain(|inode, _| named.contains(inode));
        self.writes.retain(|write| named.contains(&write.inode));
    }

    /// Replaces the contents of a file and makes them durable.
    pub(super) fn put(&mut self, inode: Inode, content: Vec<u8>) {
        self.writes.retain(|write| write.inode != inode);
        self.contents.insert(inode, content.into());
    }
}

impl Change {
    fn apply(&self, content: &mut Vec<u8>) {
        match self {
            Change::Bytes(offset, bytes) => write(content, *offset, bytes),
            Change::Length(bytes) => content.resize(*bytes, 0),
        }
    }

    /// Applies the part of an unsynced change that survives a power loss: all, nothing, a prefix,
    /// or random sectors.
    fn survive(&self, content: &mut Vec<u8>, rng: &mut SimRng) {
        match (rng.below(4), self) {
            (0, _) => self.apply(content),
            (1, _) | (_, Change::Length(_)) => {}
            (2, Change::Bytes(offset, bytes)) => {
                let kept = rng.below(bytes.len() as u64) as usize;
                write(content, *offset, &bytes[..kept]);
            }
            (_, Change::Bytes(offset, bytes)) => {
                for (number, sector) in bytes.chunks(SECTOR_BYTES).enumerate() {
                    if rng.below(2) == 0 {
                        write(content, offset + number * SECTOR_BYTES, sector);
                    }
                }
            }
        }
    }
}

fn write(content: &mut Vec<u8>, offset: usize, bytes: &[u8]) {
    let end = offset + bytes.len();
    content.resize(content.len().max(end), 0);
    content[offset..end].copy_from_slice(bytes);
}
