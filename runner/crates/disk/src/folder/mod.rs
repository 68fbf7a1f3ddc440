//! The file operations of a node's data folder.
//!
//! Each operation is applied to the backing directory at once, so the runner sees the same files as
//! the node. It is also recorded in the [`Journal`], which lets a power loss undo it.

mod io_error;
mod power;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Condvar};
use std::time::Duration;

use nix::errno::Errno;
use rustix::fs::{FallocateFlags, fallocate};

use crate::attributes::Attributes;
use crate::journal::{Journal, MetadataRules};
use crate::loss::{Loss, LossKind};
use crate::pages::PAGE_BYTES;
use crate::tree::{Entry, Inode, Tree};
pub use io_error::FailingCall;
use io_error::IoError;

/// The unit that a disk writes atomically. An interrupted overwrite ends at a sector boundary.
pub const SECTOR_BYTES: usize = 512;

/// A node's data folder, on a machine that can lose power.
#[derive(Debug, Default)]
pub struct Folder {
    pub(crate) tree: Tree,
    journal: Journal,
    handles: BTreeMap<u64, Handle>,
    last_handle: u64,
    /// The files that were truncated to zero and have not been closed since.
    emptied: BTreeSet<Inode>,
    /// The end of the latest write, if nothing else has changed or been committed since.
    last_write: Option<WriteTail>,
    outage: Outage,
    io_error: IoError,
    /// Wakes the syncs that are blocked because the power is off.
    pub(crate) on_kill: Arc<Condvar>,
    /// The latest power loss, until the node is started again.
    lost: Option<Loss>,
}

/// An open file description.
#[derive(Debug)]
struct Handle {
    inode: Inode,
    file: File,
    /// The file is being rewritten after a truncation to zero, so closing it starts writeback.
    is_rewrite: bool,
    /// It has been written to since a descriptor for it was last closed.
    is_written: bool,
    /// Writeback failed while this was open, and its next sync has to report that.
    has_error: bool,
}

/// The part of a write that is lost if the write is torn.
#[derive(Debug)]
struct WriteTail {
    inode: Inode,
    bytes: Range<u64>,
    /// The contents of `bytes` before the write.
    overwritten: Vec<u8>,
    /// The length of the file if the write ends at the start of `bytes`.
    length: u64,
}

/// The progress of a scheduled power loss.
#[derive(Debug, Default)]
struct Outage {
    /// The kind of power loss that happens when the node's process ends.
    scheduled: Option<LossKind>,
    /// The sync that [`LossKind::FailedSync`] calls for has failed.
    has_failed_sync: bool,
    /// The number of writes until the power goes off, and where to send the last one's file name.
    countdown: Option<(u32, Sender<String>)>,
    /// The power is off, so nothing becomes durable any more.
    is_off: bool,
    is_killed: bool,
}

impl Folder {
    /// Takes over an existing directory, whose contents count as durable.
    pub(crate) fn new(root: &Path, names: MetadataRules) -> io::Result<Self> {
        let journal = Journal::new(names, Duration::ZERO);
        Ok(Self { tree: Tree::new(root)?, journal, ..Self::default() })
    }

    /// Moves the clock to `now` and runs the timers that have expired. Call it before each operation.
    pub(crate) fn advance_to(&mut self, now: Duration) {
        self.journal.now = now;
        if !self.outage.is_off && self.journal.run_timers() {
            self.last_write = None;
            self.purge();
        }
    }

    /// Adds a directory entry by calling `create` with its path.
    pub(crate) fn create(
        &mut self,
        entry: Entry,
        create: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<Inode> {
        self.fail_step_if_due("create", &entry.1.to_string_lossy())?;
        create(&self.tree.entry_path(&entry)?)?;
        let inode = self.tree.look_up(&entry)?;
        self.journal.rename(vec![(entry, None, Some(inode))]);
        self.last_write = None;
        Ok(inode)
    }

    /// Removes a directory entry by calling `remove` with its path.
    pub(crate) fn remove(
        &mut self,
        entry: Entry,
        remove: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<()> {
        self.fail_step_if_due("unlink", &entry.1.to_string_lossy())?;
        self.prepare_removal(&entry)?;
        let inode = self.tree.displace(&entry, |path, _| remove(path))?;
        self.journal.rename(vec![(entry, Some(inode), None)]);
        Ok(())
    }

    pub(crate) fn rename(&mut self, from: Entry, to: Entry) -> io::Result<()> {
        self.fail_step_if_due("rename", &from.1.to_string_lossy())?;
        self.prepare_removal(&to)?;
        let (inode, replaced) = self.tree.rename(&from, &to)?;
        if replaced.is_some() {
            self.journal.flush_replacement(inode);
        }
        self.journal.rename(vec![(from, Some(inode), None), (to, replaced, Some(inode))]);
        Ok(())
    }

    /// Saves the attributes of a directory that is about to be removed, because the trash only
    /// keeps a new, empty directory in its place.
    fn prepare_removal(&mut self, entry: &Entry) -> io::Result<()> {
        self.last_write = None;
        match self.tree.look_up(entry) {
            Ok(inode) if self.tree.stat(inode)?.0.is_dir() => {
                self.change_attributes(inode).map(drop)
            }
            _ => Ok(()),
        }
    }

    /// Swaps two entries (`RENAME_EXCHANGE`). Unlike a rename, this starts no writeback on ext4.
    pub(crate) fn exchange(&mut self, first: Entry, second: Entry) -> io::Result<()> {
        let (a, b) = self.tree.exchange(&first, &second)?;
        self.journal.rename(vec![(first, Some(a), Some(b)), (second, Some(b), Some(a))]);
        self.last_write = None;
        Ok(())
    }

    /// Saves the attributes of an inode, and returns the path at which the caller may change them.
    pub(crate) fn change_attributes(&mut self, inode: Inode) -> io::Result<PathBuf> {
        let path = self.tree.path(inode)?;
        self.journal.attributes.entry(inode).or_insert(Attributes::read(&path)?);
        self.journal.begin();
        self.last_write = None;
        Ok(path)
    }

    /// Opens a file or directory and returns its handle.
    pub(crate) fn open(&mut self, inode: Inode, for_writing: bool) -> io::Result<u64> {
        let file = self.tree.open(inode, for_writing)?;
        let handle = Handle { inode, file, is_rewrite: false, is_written: false, has_error: false };
        self.last_handle += 1;
        self.handles.insert(self.last_handle, handle);
        Ok(self.last_handle)
    }

    pub(crate) fn read(&mut self, handle: u64, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        let range = offset..offset + bytes as u64;
        self.fail_read_if_due(self.handles.get(&handle).ok_or(Errno::EBADF)?.inode, range.clone())?;
        read(&self.handles[&handle].file, range)
    }

    /// Writes to a file. A direct write (`O_DIRECT`) bypasses the page cache, but it is not durable
    /// before the next commit either.
    pub(crate) fn write(
        &mut self,
        handle: u64,
        offset: u64,
        data: &[u8],
        is_direct: bool,
    ) -> io::Result<()> {
        let Handle { inode, file, is_written, .. } =
            self.handles.get_mut(&handle).ok_or(Errno::EBADF)?;
        let (inode, now, old_length) = (*inode, self.journal.now, file.metadata()?.len());
        let end = offset + data.len() as u64;
        let Some(last) = end.checked_sub(1) else { return Ok(()) };
        let versions = self.journal.modify(inode, old_length);
        // New blocks and new lengths appear atomically, so only an overwrite can tear inside a page.
        let is_overwrite = end <= old_length && versions.may_be_on_disk(last);
        let unit = if is_overwrite { SECTOR_BYTES as u64 } else { PAGE_BYTES };
        let bytes = (last / unit * unit).max(offset)..end;
        let length = if bytes.start > offset { old_length.max(bytes.start) } else { old_length };
        let tail = WriteTail { inode, overwritten: read(file, bytes.clone())?, bytes, length };

        versions.write(now, offset..end, &|bytes| read(file, bytes))?;
        file.write_all_at(data, offset)?;
        if is_direct {
            versions.finish_direct_write(&(offset..end), old_length);
        }
        (*is_written, self.last_write) = (true, Some(tail));
        self.count_write(inode);
        Ok(())
    }

    /// Turns the power off if this was the write that [`Folder::cut_after_writes`] is waiting for.
    fn count_write(&mut self, inode: Inode) {
        let Some((remaining, sender)) = &mut self.outage.countdown else { return };
        *remaining = remaining.saturating_sub(1);
        if *remaining == 0 {
            let _ = sender.send(self.tree.file_name(inode));
            (self.outage.countdown, self.outage.is_off) = (None, true);
        }
    }

    /// Implements `fallocate`. FUSE only passes on the modes that allocate, punch or zero a range.
    pub(crate) fn allocate(
        &mut self,
        handle: u64,
        bytes: Range<u64>,
        mode: FallocateFlags,
    ) -> io::Result<()> {
        let inode = self.handles.get(&handle).ok_or(Errno::EBADF)?.inode;
        self.fail_step_if_due("allocate", &self.tree.file_name(inode))?;
        let Handle { inode, file, .. } = &self.handles[&handle];
        let versions = self.journal.modify(*inode, file.metadata()?.len());
        self.last_write = None;
        if mode.intersects(FallocateFlags::PUNCH_HOLE | FallocateFlags::ZERO_RANGE) {
            // The old contents have to be read first, so make sure that the call is supported.
            fallocate(file, mode | FallocateFlags::KEEP_SIZE, versions.live_length(), 1)?;
            versions.punch(&bytes, &|bytes| read(file, bytes))?;
        }
        if mode.is_empty() && whitewater_redirect::traced::is_traced() {
            // The files are in memory then, and reserved space would take as much as data.
            file.set_len(bytes.end.max(versions.live_length()))?;
        } else {
            fallocate(file, mode, bytes.start, bytes.end - bytes.start)?;
        }
        if !mode.contains(FallocateFlags::PUNCH_HOLE) {
            versions.allocate(&bytes, mode.contains(FallocateFlags::KEEP_SIZE));
        }
        Ok(())
    }

    /// Implements `ftruncate` and `O_TRUNC`.
    pub(crate) fn set_length(&mut self, inode: Inode, length: u64) -> io::Result<()> {
        self.fail_step_if_due("truncate", &self.tree.file_name(inode))?;
        let file = self.tree.open(inode, true)?;
        let before = file.metadata()?.len();
        // Growing can fail, so it comes before the record. Shrinking destroys data, so it comes after.
        if length > before {
            file.set_len(length)?;
        }
        self.journal.modify(inode, before).set_length(length, &|bytes| read(&file, bytes))?;
        self.last_write = None;
        if length == 0 {
            self.emptied.insert(inode);
        }
        file.set_len(length)
    }

    /// Handles `close` of one descriptor.
    ///
    /// ext4 starts writing back a rewritten file when its last descriptor is closed. FUSE reports
    /// that asynchronously, possibly after a later sync, so the writeback starts here instead.
    pub(crate) fn close(&mut self, handle: u64) {
        // The handle is unknown if it was opened before the last power loss.
        let Some(handle) = self.handles.get_mut(&handle) else { return };
        handle.is_rewrite |= self.emptied.remove(&handle.inode);
        handle.is_written = false;
        if handle.is_rewrite {
            self.journal.flush_replacement(handle.inode);
        }
    }

    /// Drops a handle whose descriptors and memory mappings are all gone.
    pub(crate) fn release(&mut self, handle: u64) {
        let Some(handle) = self.handles.remove(&handle) else { return };
        if handle.is_rewrite && handle.is_written {
            self.journal.flush_replacement(handle.inode);
        }
        if self.tree.stat(handle.inode).is_ok_and(|(_, links)| links == 0) {
            self.purge();
        }
    }

    /// Implements `fsync` and `fdatasync`, and through them `msync`, `O_SYNC` and `O_DSYNC`.
    pub(crate) fn sync(&mut self, handle: u64) -> io::Result<()> {
        let inode = self.handles.get(&handle).ok_or(Errno::EIO)?.inode;
        if self.outage.is_off {
            return Err(Errno::EIO.into());
        }
        self.fail_if_due((FailingCall::Sync, Errno::EIO), |it| {
            format!("sync {}", it.tree.display(it.tree.path(inode))).trim_end().to_owned()
        })?;
        self.last_write = None;
        if self.outage.scheduled == Some(LossKind::FailedSync) && !self.outage.has_failed_sync {
            self.outage.has_failed_sync = true;
            let is_data_lost = self.journal.fail_sync(inode);
            // Linux reports a writeback error once to each open file description.
            for (id, other) in self.handles.iter_mut().filter(|(_, it)| it.inode == inode) {
                other.has_error = is_data_lost && *id != handle;
            }
            return Err(Errno::EIO.into());
        }
        self.journal.sync(inode);
        self.purge();
        match self.handles.get_mut(&handle).is_some_and(|it| std::mem::take(&mut it.has_error)) {
            true => Err(Errno::EIO.into()),
            false => Ok(()),
        }
    }

    /// Makes everything that was written so far durable, like `syncfs`. The node may be running.
    pub fn sync_all(&mut self) {
        self.last_write = None;
        self.journal.sync_all();
        self.purge();
    }

    /// Deletes the removed files that are not open and that no power loss can bring back.
    fn purge(&mut self) {
        let restorable = self.journal.renames.iter().flat_map(|it| &it.names).filter_map(|it| it.1);
        let open = self.handles.values().map(|it| it.inode);
        for inode in self.tree.purge(&restorable.chain(open).collect()) {
            self.journal.forget(inode);
            self.emptied.remove(&inode);
        }
    }
}

/// Reads a byte range. The result is shorter if the file ends before the range does.
fn read(file: &File, range: Range<u64>) -> io::Result<Vec<u8>> {
    let end = range.end.min(file.metadata()?.len());
    let length = end.saturating_sub(range.start);
    let mut bytes = vec![0; usize::try_from(length).map_err(io::Error::other)?];
    file.read_exact_at(&mut bytes, range.start)?;
    Ok(bytes)
}
