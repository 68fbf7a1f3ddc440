//! The backing directory: maps FUSE inode numbers to its paths, and changes its entries.
//!
//! A power loss can undo a removal, so removed files move to a trash directory next to the backing
//! directory until the removal is durable. Files opened with `O_TMPFILE` are created there too.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::{self, File, Metadata, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use rustix::fs::{CWD, RenameFlags, renameat_with};

/// Identifies a file or directory regardless of its names. Numbers are never reused.
pub(crate) type Inode = u64;
/// A directory and a name in it.
pub(crate) type Entry = (Inode, OsString);
pub(crate) const ROOT: Inode = 1;
const TRASH: Inode = 0;

#[derive(Debug, Default)]
pub(crate) struct Tree {
    root: PathBuf,
    trash: PathBuf,
    /// One current name of each inode that has been looked up.
    entries: BTreeMap<Inode, Entry>,
    /// Maps the backing file system's inode numbers to ours.
    inodes: BTreeMap<u64, Inode>,
    /// The inodes that have a name in the trash. A file may have other names as well.
    trashed: BTreeSet<Inode>,
    last_inode: Inode,
}

impl Tree {
    pub(crate) fn new(root: &Path) -> io::Result<Self> {
        let mut trash = root.as_os_str().to_owned();
        trash.push(".removed");
        fs::create_dir_all(&trash)?;
        Ok(Self { root: root.to_owned(), trash: trash.into(), last_inode: ROOT, ..Self::default() })
    }

    pub(crate) fn path(&self, inode: Inode) -> io::Result<PathBuf> {
        match inode {
            ROOT => Ok(self.root.clone()),
            TRASH => Ok(self.trash.clone()),
            _ => self.entry_path(self.entries.get(&inode).ok_or(Errno::ESTALE)?),
        }
    }

    pub(crate) fn entry_path(&self, (directory, name): &Entry) -> io::Result<PathBuf> {
        Ok(self.path(*directory)?.join(name))
    }

    /// A path relative to the root, for messages.
    pub(crate) fn display(&self, path: io::Result<PathBuf>) -> String {
        let path = path.unwrap_or_default();
        let relative = path.strip_prefix(&self.root);
        relative.map_or("a removed file".to_owned(), |path| path.display().to_string())
    }

    pub(crate) fn file_name(&self, inode: Inode) -> String {
        self.entries.get(&inode).map(|(_, name)| name.to_string_lossy().into()).unwrap_or_default()
    }

    pub(crate) fn look_up(&mut self, entry: &Entry) -> io::Result<Inode> {
        let metadata = fs::symlink_metadata(self.entry_path(entry)?)?;
        let inode = *self.inodes.entry(metadata.ino()).or_insert_with(|| {
            self.last_inode += 1;
            self.last_inode
        });
        self.entries.insert(inode, entry.clone());
        Ok(inode)
    }

    /// The metadata of an inode, and its link count without the name in the trash.
    pub(crate) fn stat(&self, inode: Inode) -> io::Result<(Metadata, u64)> {
        let metadata = fs::symlink_metadata(self.path(inode)?)?;
        let links = match (self.trashed.contains(&inode), metadata.is_dir()) {
            (false, _) => metadata.nlink(),
            (true, false) => metadata.nlink().saturating_sub(1),
            (true, true) => 0,
        };
        Ok((metadata, links))
    }

    /// Opens a backing file whatever its mode is. The kernel has already checked the caller's
    /// permissions, and a program may write to a read-only file that it has just created.
    pub(crate) fn open(&self, inode: Inode, for_writing: bool) -> io::Result<File> {
        let path = self.path(inode)?;
        let open = || OpenOptions::new().read(true).write(for_writing).open(&path);
        match open() {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                let permissions = fs::metadata(&path)?.permissions();
                fs::set_permissions(&path, fs::Permissions::from_mode(0o600))?;
                let opened = open();
                fs::set_permissions(&path, permissions)?;
                opened
            }
            opened => opened,
        }
    }

    /// Calls `create` with a path in the trash, which gives a file without a visible name.
    pub(crate) fn create_unnamed(
        &mut self,
        create: impl FnOnce(&Path) -> io::Result<()>,
    ) -> io::Result<Inode> {
        let entry = trash_entry(self.last_inode + 1);
        create(&self.entry_path(&entry)?)?;
        let inode = self.look_up(&entry)?;
        self.trashed.insert(inode);
        Ok(inode)
    }

    /// Frees an entry by calling `remove` with its path and its path in the trash. Afterwards the
    /// inode is in the trash, and a directory is empty there unless `remove` moved it.
    pub(crate) fn displace(
        &mut self,
        entry: &Entry,
        remove: impl FnOnce(&Path, &Path) -> io::Result<()>,
    ) -> io::Result<Inode> {
        let inode = self.look_up(entry)?;
        let (path, kept) = (self.entry_path(entry)?, self.entry_path(&trash_entry(inode))?);
        let metadata = fs::symlink_metadata(&path)?;
        if !metadata.is_dir() && !self.trashed.contains(&inode) {
            fs::hard_link(&path, &kept)?;
            self.trashed.insert(inode);
        }
        remove(&path, &kept)?;
        if metadata.is_dir() && !kept.exists() {
            fs::create_dir(&kept)?;
            self.inodes.remove(&metadata.ino());
        }
        self.trashed.insert(inode);
        self.entries.insert(inode, trash_entry(inode));
        Ok(inode)
    }

    /// Returns the inode that moved and the inode that it replaced.
    pub(crate) fn rename(
        &mut self,
        from: &Entry,
        to: &Entry,
    ) -> io::Result<(Inode, Option<Inode>)> {
        let inode = self.look_up(from)?;
        let (old, new) = (self.entry_path(from)?, self.entry_path(to)?);
        let replaced = match fs::symlink_metadata(&new) {
            Ok(_) => Some(self.displace(to, |new, _| fs::rename(&old, new))?),
            Err(_) => fs::rename(&old, &new).map(|()| None)?,
        };
        self.entries.insert(inode, to.clone());
        Ok((inode, replaced))
    }

    /// Swaps two entries. Returns the inodes that they named before.
    pub(crate) fn exchange(&mut self, first: &Entry, second: &Entry) -> io::Result<(Inode, Inode)> {
        let inodes = (self.look_up(first)?, self.look_up(second)?);
        let paths = (self.entry_path(first)?, self.entry_path(second)?);
        renameat_with(CWD, paths.0, CWD, paths.1, RenameFlags::EXCHANGE)?;
        self.entries.extend([(inodes.0, second.clone()), (inodes.1, first.clone())]);
        Ok(inodes)
    }

    /// Makes each entry name the given inode, or nothing. Errors are ignored, because an entry may
    /// have disappeared together with its directory.
    pub(crate) fn restore(&mut self, entries: BTreeMap<Entry, Option<Inode>>) {
        // Free all entries first: one inode may belong where another one is now.
        for entry in entries.keys() {
            let remove = |path: &Path, kept: &Path| {
                fs::remove_file(path).or_else(|_| fs::rename(path, kept))
            };
            let _ = self.displace(entry, remove);
        }
        for (entry, inode) in entries {
            let Some(inode) = inode else { continue };
            if let (Ok(kept), Ok(path)) = (self.path(inode), self.entry_path(&entry)) {
                // A file can have several names. A directory cannot be linked, so it is moved.
                let _ = fs::hard_link(&kept, &path).or_else(|_| fs::rename(&kept, &path));
                self.entries.insert(inode, entry);
            }
        }
    }

    /// Deletes the inodes in the trash that have no other name and are not needed. Returns them.
    pub(crate) fn purge(&mut self, needed: &BTreeSet<Inode>) -> Vec<Inode> {
        let mut purged: Vec<Inode> = self.trashed.difference(needed).copied().collect();
        purged.retain(|inode| {
            let kept = self.trash.join(trash_entry(*inode).1);
            let Ok(metadata) = fs::symlink_metadata(&kept) else { return false };
            if !metadata.is_dir() && metadata.nlink() > 1 {
                return false;
            }
            let _ = fs::remove_file(&kept).or_else(|_| fs::remove_dir(&kept));
            self.inodes.remove(&metadata.ino());
            self.entries.remove(inode);
            self.trashed.remove(inode);
            true
        });
        purged
    }

    /// Forgets all inodes and empties the trash.
    pub(crate) fn reset(&mut self) -> io::Result<()> {
        (self.entries, self.inodes, self.trashed) = Default::default();
        self.remove_trash()?;
        fs::create_dir(&self.trash)
    }

    pub(crate) fn remove_trash(&self) -> io::Result<()> {
        fs::remove_dir_all(&self.trash)
    }
}

fn trash_entry(inode: Inode) -> Entry {
    (TRASH, inode.to_string().into())
}
