//! Translates FUSE requests into operations on a [`Folder`].

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use fuser::asynchronous::AsyncAdapter;
use fuser::asynchronous::{
    AsyncFilesystem, AttrResponse, DirEntList, DirEntListBuilder, EntryResponse, OpenResponse,
    ReadResponse, RequestContext, Result, SetAttr, StatfsResponse, WriteData,
};
use fuser::{Config, SecurityContext, Session, SessionACL};
use fuser::{
    Errno, FallocateFlags, FileAttr, FileHandle, FileType, FopenFlags, Generation, INodeNo,
    InitFlags, KernelConfig, LockOwner, Mode, OpenAccMode, OpenFlags, Owner, RenameFlags,
    TimeOrNow, WriteFlags, XattrFlags,
};
use nix::fcntl::{AT_FDCWD, OFlag};
use nix::sys::signal::{Signal, kill};
use nix::sys::stat::{self, SFlag, UtimensatFlags, mknod, utimensat};
use nix::sys::statvfs::statvfs;
use nix::sys::time::TimeSpec;
use nix::unistd::Pid;
use rustix::fs::{lremovexattr, lsetxattr};
use whitewater_redirect::traced;

use crate::attributes::{xattr, xattr_names};
use crate::folder::Folder;
use crate::tree::{Inode, ROOT};

/// The kernel must not cache entries or attributes, because a power loss changes them without its
/// knowledge.
const NO_CACHING: Duration = Duration::ZERO;

/// A sync takes as long as on an ordinary disk. This leaves time to catch a server that replies
/// before its sync has finished.
const SYNC_LATENCY: Duration = Duration::from_millis(1);

/// The longest time that a sync blocks after the power has gone off. Normally the node is killed
/// within milliseconds. The limit prevents a deadlock: the kill may wait for the clock fault to
/// stop the process, which is impossible while the process waits for our reply.
const KILL_TIMEOUT: Duration = Duration::from_secs(1);

/// The number of threads that serve one node's requests, so that a slow sync does not block the
/// others.
const THREADS: usize = 4;

/// The FUSE file system for one folder. The runner keeps a clone to cut the power.
#[derive(Clone, Debug)]
pub(crate) struct Served {
    folder: Arc<Mutex<Folder>>,
    /// A snapshot of each open directory, by handle, taken when reading it began.
    listings: Arc<Mutex<BTreeMap<u64, Listing>>>,
    since: Instant,
}

type Listing = Vec<(FileType, OsString)>;

/// `FUSE_UNKNOWN_INO`. Directory listings do not report inode numbers.
const UNKNOWN_INODE: INodeNo = INodeNo(0xffff_ffff);

fn listing(folder: &Path) -> io::Result<Listing> {
    let mut listing = vec![(FileType::Directory, ".".into()), (FileType::Directory, "..".into())];
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let kind = FileType::from_std(entry.file_type()?).unwrap_or(FileType::RegularFile);
        listing.push((kind, entry.file_name()));
    }
    Ok(listing)
}

impl Served {
    /// Serves the folder on a mounted FUSE device, until the mount's namespace ends.
    pub(crate) fn start(folder: Folder, device: OwnedFd) -> io::Result<Self> {
        let folder = Arc::new(Mutex::new(folder));
        let served = Self { folder, listings: Arc::default(), since: Instant::now() };
        let mut config = Config::default();
        // The tracer has one request served at a time, and polls every thread for it.
        config.n_threads = Some(if traced::is_traced() { 1 } else { THREADS });
        let adapter = AsyncAdapter::on_session_threads(served.clone());
        drop(Session::from_fd(adapter, device, SessionACL::All, config)?.spawn()?);
        Ok(served)
    }

    /// Locks the folder and brings its clock up to date.
    pub(crate) fn folder(&self) -> MutexGuard<'_, Folder> {
        let mut folder = self.folder.lock().unwrap_or_else(PoisonError::into_inner);
        folder.advance_to(self.since.elapsed());
        folder
    }

    fn sync(&self, caller: u32, handle: FileHandle) -> Result<()> {
        // The tracer has delayed the call already.
        if !traced::is_traced() {
            thread::sleep(SYNC_LATENCY);
        }
        let mut folder = self.folder();
        if folder.is_unresponsive() && traced::is_traced() {
            // In a deterministic run, the thread that is to kill the caller cannot run during this call.
            let _ = kill(Pid::from_raw(caller.cast_signed()), Signal::SIGKILL);
            return Ok(folder.sync(handle.0)?);
        }
        let on_kill = Arc::clone(&folder.on_kill);
        drop(on_kill.wait_timeout_while(folder, KILL_TIMEOUT, |folder| folder.is_unresponsive()));
        Ok(self.folder().sync(handle.0)?)
    }

    /// Creates an inode that belongs to the calling user.
    fn create_owned(
        &self,
        (parent, name): (INodeNo, &OsStr),
        (owner, mode): (Owner, Option<Mode>),
        make: impl FnOnce(&Path) -> io::Result<()>,
    ) -> Result<EntryResponse> {
        let mut folder = self.folder();
        let inode = folder.create((parent.0, name.to_owned()), |path| {
            make(path)?;
            initialize(path, owner, mode)
        })?;
        entry(&folder, inode)
    }
}

fn initialize(path: &Path, owner: Owner, mode: Option<Mode>) -> io::Result<()> {
    lchown(path, Some(owner.uid), Some(owner.gid))?;
    mode.map_or(Ok(()), |mode| set_mode(path, mode))
}

fn set_mode(path: &Path, mode: Mode) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(mode.bits().into()))
}

fn attributes(folder: &Folder, inode: Inode) -> Result<FileAttr> {
    let (metadata, links) = folder.tree.stat(inode)?;
    let nlink = u32::try_from(links).unwrap_or(u32::MAX);
    Ok(FileAttr { ino: INodeNo(inode), nlink, ..FileAttr::try_from(&metadata)? })
}

fn entry(folder: &Folder, inode: Inode) -> Result<EntryResponse> {
    Ok(EntryResponse::new(NO_CACHING, NO_CACHING, attributes(folder, inode)?, Generation(0)))
}

fn opened(handle: u64) -> OpenResponse {
    OpenResponse::new(FileHandle(handle), FopenFlags::empty())
}

fn time(time: Option<TimeOrNow>) -> TimeSpec {
    match time {
        None => TimeSpec::UTIME_OMIT,
        Some(TimeOrNow::Now) => TimeSpec::UTIME_NOW,
        Some(TimeOrNow::SpecificTime(time)) => {
            time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().into()
        }
    }
}

impl AsyncFilesystem for Served {
    async fn init(&self, config: &mut KernelConfig) -> io::Result<()> {
        // Without this the kernel asks for `security.capability` before every write.
        let _ = config.add_capabilities(InitFlags::FUSE_HANDLE_KILLPRIV_V2);
        // The parts of a large direct write must arrive in order, and a short one must not become an error.
        config.remove_capabilities(InitFlags::FUSE_ASYNC_DIO);
        Ok(())
    }

    async fn lookup(
        &self,
        _: &RequestContext,
        parent: INodeNo,
        name: &OsStr,
    ) -> Result<EntryResponse> {
        let mut folder = self.folder();
        let inode = folder.tree.look_up(&(parent.0, name.to_owned()))?;
        entry(&folder, inode)
    }

    async fn getattr(
        &self,
        _: &RequestContext,
        ino: INodeNo,
        _: Option<FileHandle>,
    ) -> Result<AttrResponse> {
        Ok(AttrResponse::new(NO_CACHING, attributes(&self.folder(), ino.0)?))
    }

    async fn setattr(
        &self,
        _: &RequestContext,
        ino: INodeNo,
        SetAttr { mode, uid, gid, size, atime, mtime, .. }: SetAttr,
        _: Option<FileHandle>,
        _: bool,
    ) -> Result<AttrResponse> {
        let mut folder = self.folder();
        if let Some(length) = size {
            folder.set_length(ino.0, length)?;
        }
        let path = match (mode, uid, gid) {
            (None, None, None) => folder.tree.path(ino.0)?,
            _ => folder.change_attributes(ino.0)?,
        };
        if uid.is_some() || gid.is_some() {
            lchown(&path, uid, gid)?;
        }
        if let Some(mode) = mode {
            set_mode(&path, mode)?;
        }
        // Set the times by path, because opening a FIFO would block until its other end is opened.
        utimensat(AT_FDCWD, &path, &time(atime), &time(mtime), UtimensatFlags::NoFollowSymlink)
            .map_err(io::Error::from)?;
        Ok(AttrResponse::new(NO_CACHING, attributes(&folder, ino.0)?))
    }

    async fn readlink(&self, _: &RequestContext, ino: INodeNo) -> Result<PathBuf> {
        Ok(fs::read_link(self.folder().tree.path(ino.0)?)?)
    }

    /// Also creates regular files. Since `create` is not implemented, the kernel sends `mknod` and
    /// then `open`.
    async fn mknod(
        &self,
        _: &RequestContext,
        parent: INodeNo,
        name: &OsStr,
        kind: FileType,
        mode: Mode,
        _: Mode,
        device: u32,
        owner: Owner,
        _: &[SecurityContext<'_>],
    ) -> Result<EntryResponse> {
        let kind = match kind {
            FileType::NamedPipe => SFlag::S_IFIFO,
            FileType::Socket => SFlag::S_IFSOCK,
            FileType::CharDevice => SFlag::S_IFCHR,
            FileType::BlockDevice => SFlag::S_IFBLK,
            FileType::RegularFile | FileType::Directory | FileType::Symlink => SFlag::S_IFREG,
        };
        let make = |path: &Path| Ok(mknod(path, kind, stat::Mode::empty(), device.into())?);
        self.create_owned((parent, name), (owner, Some(mode)), make)
    }

    async fn mkdir(
        &self,
        _: &RequestContext,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        owner: Owner,
        _: &[SecurityContext<'_>],
    ) -> Result<EntryResponse> {
        self.create_owned((parent, name), (owner, Some(mode)), |path| fs::create_dir(path))
    }

    async fn symlink(
        &self,
        _: &RequestContext,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        owner: Owner,
        _: &[SecurityContext<'_>],
    ) -> Result<EntryResponse> {
        self.create_owned((parent, name), (owner, None), |path| symlink(target, path))
    }

    async fn unlink(&self, _: &RequestContext, parent: INodeNo, name: &OsStr) -> Result<()> {
        Ok(self.folder().remove((parent.0, name.to_owned()), |path| fs::remove_file(path))?)
    }

    async fn rmdir(&self, _: &RequestContext, parent: INodeNo, name: &OsStr) -> Result<()> {
        Ok(self.folder().remove((parent.0, name.to_owned()), |path| fs::remove_dir(path))?)
    }

    async fn rename(
        &self,
        _: &RequestContext,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
    ) -> Result<()> {
        let (from, to) = ((parent.0, name.to_owned()), (new_parent.0, new_name.to_owned()));
        // The kernel has already enforced `RENAME_NOREPLACE`.
        match flags.difference(RenameFlags::RENAME_NOREPLACE) {
            RenameFlags::RENAME_EXCHANGE => Ok(self.folder().exchange(from, to)?),
            flags if flags.is_empty() => Ok(self.folder().rename(from, to)?),
            _ => Err(Errno::EINVAL),
        }
    }

    async fn link(
        &self,
        _: &RequestContext,
        ino: INodeNo,
        parent: INodeNo,
        name: &OsStr,
    ) -> Result<EntryResponse> {
        let mut folder = self.folder();
        let old = folder.tree.path(ino.0)?;
        let inode = folder.create((parent.0, name.to_owned()), |new| fs::hard_link(old, new))?;
        entry(&folder, inode)
    }

    async fn tmpfile(
        &self,
        _: &RequestContext,
        _: INodeNo,
        mode: Mode,
        _: Mode,
        _: OpenFlags,
        _: bool,
        owner: Owner,
        _: &[SecurityContext<'_>],
    ) -> Result<(EntryResponse, OpenResponse)> {
        let mut folder = self.folder();
        let inode = folder.tree.create_unnamed(|path| {
            File::create_new(path)?;
            initialize(path, owner, Some(mode))
        })?;
        let handle = folder.open(inode, true)?;
        Ok((entry(&folder, inode)?, opened(handle)))
    }

    async fn getxattr(&self, _: &RequestContext, ino: INodeNo, name: &OsStr) -> Result<Vec<u8>> {
        Ok(xattr(&self.folder().tree.path(ino.0)?, name)?)
    }

    async fn listxattr(&self, _: &RequestContext, ino: INodeNo) -> Result<Vec<OsString>> {
        Ok(xattr_names(&self.folder().tree.path(ino.0)?)?)
    }

    async fn setxattr(
        &self,
        _: &RequestContext,
        ino: INodeNo,
        name: &OsStr,
        value: &[u8],
        flags: XattrFlags,
        _: bool,
    ) -> Result<()> {
        let mut folder = self.folder();
        let flags = rustix::fs::XattrFlags::from_bits_retain(flags.bits() as _);
        Ok(lsetxattr(folder.change_attributes(ino.0)?, name, value, flags)
            .map_err(io::Error::from)?)
    }

    async fn removexattr(&self, _: &RequestContext, ino: INodeNo, name: &OsStr) -> Result<()> {
        let mut folder = self.folder();
        Ok(lremovexattr(folder.change_attributes(ino.0)?, name).map_err(io::Error::from)?)
    }

    async fn open(
        &self,
        _: &RequestContext,
        ino: INodeNo,
        flags: OpenFlags,
        _: bool,
    ) -> Result<OpenResponse> {
        Ok(opened(self.folder().open(ino.0, flags.acc_mode() != OpenAccMode::O_RDONLY)?))
    }

    async fn read(
        &self,
        _: &RequestContext,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
    ) -> Result<ReadResponse> {
        Ok(ReadResponse::new(self.folder().read(handle.0, offset, size as usize)?))
    }

    async fn write(
        &self,
        _: &RequestContext,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        data: WriteData,
        source: WriteFlags,
        flags: OpenFlags,
        _: Option<LockOwner>,
    ) -> Result<u32> {
        let is_direct = OFlag::from_bits_retain(flags.0).contains(OFlag::O_DIRECT);
        let mut folder = self.folder();
        if !source.contains(WriteFlags::FUSE_WRITE_CACHE) {
            folder.fail_write_if_due(handle.0, offset + data.len() as u64)?;
        }
        folder.write(handle.0, offset, &data, is_direct)?;
        Ok(u32::try_from(data.len()).unwrap_or(u32::MAX))
    }

    async fn flush(
        &self,
        _: &RequestContext,
        _: INodeNo,
        handle: FileHandle,
        _: LockOwner,
    ) -> Result<()> {
        self.folder().close(handle.0);
        Ok(())
    }

    async fn release(
        &self,
        _: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
    ) -> Result<()> {
        self.folder().release(handle.0);
        Ok(())
    }

    async fn fsync(
        &self,
        request: &RequestContext,
        _: INodeNo,
        handle: FileHandle,
        _: bool,
    ) -> Result<()> {
        self.sync(request.pid(), handle)
    }

    async fn fsyncdir(
        &self,
        request: &RequestContext,
        _: INodeNo,
        handle: FileHandle,
        _: bool,
    ) -> Result<()> {
        self.sync(request.pid(), handle)
    }

    async fn fallocate(
        &self,
        _: &RequestContext,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        length: u64,
        mode: FallocateFlags,
    ) -> Result<()> {
        let mode = rustix::fs::FallocateFlags::from_bits_retain(mode.bits().cast_unsigned());
        Ok(self.folder().allocate(handle.0, offset..offset + length, mode)?)
    }

    async fn opendir(
        &self,
        _: &RequestContext,
        ino: INodeNo,
        _: OpenFlags,
    ) -> Result<OpenResponse> {
        Ok(opened(self.folder().open(ino.0, false)?))
    }

    /// Lists a snapshot, so that a program that removes files while it reads the directory misses
    /// none.
    async fn readdir(
        &self,
        _: &RequestContext,
        ino: INodeNo,
        handle: FileHandle,
        offset: u64,
        mut builder: DirEntListBuilder,
    ) -> Result<DirEntList> {
        let mut listings = self.listings.lock().unwrap_or_else(PoisonError::into_inner);
        if offset == 0 {
            listings.insert(handle.0, listing(&self.folder().tree.path(ino.0)?)?);
        }
        let listing = listings.get(&handle.0).into_iter().flatten().zip(1..);
        for ((kind, name), position) in listing.skip_while(|(_, position)| *position <= offset) {
            if builder.add(position, name, UNKNOWN_INODE, *kind).is_err() {
                break;
            }
        }
        Ok(builder.build())
    }

    async fn releasedir(&self, _: INodeNo, handle: FileHandle, _: OpenFlags) -> Result<()> {
        self.listings.lock().unwrap_or_else(PoisonError::into_inner).remove(&handle.0);
        self.folder().release(handle.0);
        Ok(())
    }

    async fn statfs(&self, _: &RequestContext, _: INodeNo) -> Result<StatfsResponse> {
        let disk = statvfs(&self.folder().tree.path(ROOT)?).map_err(io::Error::from)?;
        let mut found = StatfsResponse::default();
        (found.blocks, found.bfree, found.bavail) =
            (disk.blocks(), disk.blocks_free(), disk.blocks_available());
        (found.files, found.ffree) = (disk.files(), disk.files_free());
        found.bsize = u32::try_from(disk.block_size()).unwrap_or(4_096);
        found.namelen = u32::try_from(disk.name_max()).unwrap_or(255);
        found.frsize = u32::try_from(disk.fragment_size()).unwrap_or(4_096);
        Ok(found)
    }
}
