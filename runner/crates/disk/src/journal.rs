//! Decides when changes become durable, following ext4's journal and Linux's writeback timer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::attributes::Attributes;
use crate::pages::Versions;
use crate::renames::{EntryChange, EntryLog};
use crate::tree::{Entry, Inode};

/// ext4 commits a transaction this long after it began (`commit=5`).
const COMMIT_INTERVAL: Duration = Duration::from_secs(5);
/// Linux writes back data that has been dirty for this long (`vm.dirty_expire_centisecs`).
const DIRTY_EXPIRY: Duration = Duration::from_secs(30);

/// The rule for when directory entries and other metadata become durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MetadataRules {
    /// As on ext4 with its default options: any sync commits all earlier metadata changes, and so
    /// does a timer after 5 s.
    #[default]
    Journaled,
    /// Only the guarantees of POSIX: an entry is durable once its directory is synced, a length or
    /// an attribute once its file is synced, and nothing becomes durable over time.
    Strict,
}

/// All changes that a power loss would undo.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    pub(crate) names: MetadataRules,
    pub(crate) now: Duration,
    pub(crate) renames: EntryLog<Entry, Inode>,
    /// The durable attributes of the inodes whose attributes have changed.
    pub(crate) attributes: BTreeMap<Inode, Attributes>,
    /// Every file that has been modified. A durable file stays here for its block map.
    files: BTreeMap<Inode, Versions>,
    /// The keys of `files` that commits and the writeback timer have to visit.
    pending: BTreeSet<Inode>,
    /// When the running transaction began.
    began: Option<Duration>,
}

impl Journal {
    pub(crate) fn new(names: MetadataRules, now: Duration) -> Self {
        Self { names, now, ..Self::default() }
    }

    /// Starts a transaction unless one is running.
    pub(crate) fn begin(&mut self) {
        self.began.get_or_insert(self.now);
    }

    /// Records directory entries that changed atomically.
    pub(crate) fn rename(&mut self, changes: Vec<EntryChange<Entry, Inode>>) {
        self.begin();
        self.renames.push(self.now, changes);
    }

    /// Returns the versions of a file that is about to change and currently has this length.
    pub(crate) fn modify(&mut self, inode: Inode, length: u64) -> &mut Versions {
        self.begin();
        self.pending.insert(inode);
        let file = self.files.entry(inode).or_insert_with(|| Versions::new(length));
        // The runner can change backing files directly, for example to corrupt them.
        if file.live_length() != length {
            *file = Versions::new(length);
        }
        file
    }

    /// The files whose contents or length a power loss would change.
    pub(crate) fn unsynced_files(&self) -> impl Iterator<Item = (Inode, &Versions)> {
        let pending =
            self.pending.iter().filter_map(|inode| Some((*inode, self.files.get(inode)?)));
        pending.filter(|(_, file)| !file.is_durable())
    }

    /// Starts the writeback with which ext4 protects programs that replace a file without syncing
    /// it (`auto_da_alloc`). The data is durable only after the next commit.
    pub(crate) fn flush_replacement(&mut self, inode: Inode) {
        if let (MetadataRules::Journaled, Some(file)) = (self.names, self.files.get_mut(&inode)) {
            file.allocate_delayed_blocks();
            self.begin();
        }
    }

    /// Runs the timers that have expired. Returns whether that committed the journal.
    pub(crate) fn run_timers(&mut self) -> bool {
        if self.names == MetadataRules::Strict {
            return false;
        }
        let mut is_due = self.began.is_some_and(|began| began + COMMIT_INTERVAL <= self.now);
        for inode in &self.pending {
            let Some(file) = self.files.get_mut(inode) else { continue };
            if file.dirty_since().is_some_and(|since| since + DIRTY_EXPIRY <= self.now) {
                file.write_back();
                is_due = true;
            }
        }
        if is_due {
            self.commit();
        }
        is_due
    }

    /// Records a successful `fsync` or `fdatasync` of a file or directory.
    pub(crate) fn sync(&mut self, inode: Inode) {
        if let Some(file) = self.files.get_mut(&inode) {
            file.write_back();
            file.commit();
        }
        match self.names {
            MetadataRules::Journaled => self.commit(),
            MetadataRules::Strict => {
                self.attributes.remove(&inode);
                self.renames
                    .commit(|it| it.names.last().is_some_and(|(entry, ..)| entry.0 == inode));
            }
        }
    }

    /// Writes back all files and commits the journal, like `syncfs`.
    pub(crate) fn sync_all(&mut self) {
        self.files.values_mut().for_each(Versions::write_back);
        self.commit();
    }

    /// Records a failed sync. Returns whether it failed to write any data.
    pub(crate) fn fail_sync(&mut self, inode: Inode) -> bool {
        self.files.get_mut(&inode).is_some_and(Versions::fail_writeback)
    }

    fn commit(&mut self) {
        self.pending.retain(|inode| {
            self.files.get_mut(inode).is_some_and(|file| {
                file.commit();
                !file.is_durable()
            })
        });
        self.renames.commit(|_| true);
        self.attributes.clear();
        self.began = None;
    }

    /// Drops the state of an inode that no longer exists.
    pub(crate) fn forget(&mut self, inode: Inode) {
        self.files.remove(&inode);
        self.pending.remove(&inode);
        self.attributes.remove(&inode);
    }
}
