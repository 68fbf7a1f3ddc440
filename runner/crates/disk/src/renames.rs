//! A log of directory changes that are not durable yet. Both the FUSE file system and the
//! simulator's disk use it.

use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;

/// The creations, renames and removals that a power loss may undo. `N` is a name and `F` identifies
/// a file.
#[derive(Clone, Debug)]
pub struct EntryLog<N, F> {
    /// Changes whose sync failed. The kernel treats them as written, so later syncs skip them.
    failed: Vec<EntryGroup<N, F>>,
    unsynced: Vec<EntryGroup<N, F>>,
}

/// A group of names that changed atomically.
#[derive(Clone, Debug)]
pub struct EntryGroup<N, F> {
    /// The time of the change.
    pub at: Duration,
    /// The names that changed.
    pub names: Vec<EntryChange<N, F>>,
}

/// A name, the file that it referred to before, and the file that it refers to afterwards.
pub type EntryChange<N, F> = (N, Option<F>, Option<F>);

impl<N, F> Default for EntryLog<N, F> {
    fn default() -> Self {
        Self { failed: Vec::new(), unsynced: Vec::new() }
    }
}

impl<N: Clone + Ord, F: Copy> EntryLog<N, F> {
    /// Records that these names changed atomically.
    pub fn push(&mut self, at: Duration, names: Vec<EntryChange<N, F>>) {
        self.unsynced.push(EntryGroup { at, names });
    }

    /// Returns all changes, oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &EntryGroup<N, F>> {
        self.failed.iter().chain(&self.unsynced)
    }

    /// Marks the selected changes as durable. Earlier changes to the same names are dropped,
    /// because they can no longer affect the result.
    pub fn commit(&mut self, is_committed: impl Fn(&EntryGroup<N, F>) -> bool) {
        for renamed in mem::take(&mut self.unsynced) {
            if !is_committed(&renamed) {
                self.unsynced.push(renamed);
                continue;
            }
            let is_set = |name: &N| renamed.names.iter().any(|(set, ..)| set == name);
            for earlier in [&mut self.failed, &mut self.unsynced] {
                earlier.iter_mut().for_each(|it| it.names.retain(|(name, ..)| !is_set(name)));
                earlier.retain(|it| !it.names.is_empty());
            }
        }
    }

    /// Records that the sync of all pending changes failed.
    pub fn fail(&mut self) {
        self.failed.append(&mut self.unsynced);
    }

    /// Simulates a power loss, and returns the file that each changed name refers to on disk.
    /// `kept` is given the length of a sequence of changes, and returns how many of its first
    /// changes reached the disk.
    pub fn lose(&mut self, mut kept: impl FnMut(usize) -> usize) -> BTreeMap<N, Option<F>> {
        let changed = self.iter().rev().flat_map(|it| &it.names);
        let mut on_disk: BTreeMap<N, Option<F>> =
            changed.map(|(name, before, _)| (name.clone(), *before)).collect();
        let failed = Some(mem::take(&mut self.failed)).filter(|it| !it.is_empty());
        for row in failed.into_iter().chain([mem::take(&mut self.unsynced)]) {
            let kept = kept(row.len());
            let names = row.into_iter().take(kept).flat_map(|it| it.names);
            on_disk.extend(names.map(|(name, _, after)| (name, after)));
        }
        on_disk
    }
}
