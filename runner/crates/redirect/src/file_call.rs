//! Decodes the intercepted system calls that sync a file, or that change which of its data is durable.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::fd::RawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use crate::filter::FileSyscall;
use crate::kernel::Notification;

/// `IOCB_CMD_PWRITE`, `IOCB_CMD_FSYNC`, `IOCB_CMD_FDSYNC` and `IOCB_CMD_PWRITEV`.
const AIO_CHANGES: [u16; 4] = [1, 2, 3, 8];
/// How many requests of one `io_submit` are looked at. All other intercepted calls wait meanwhile.
const SUBMISSIONS_MAX: u64 = 64;

/// The effect that a system call, other than a sync that can be failed, is about to have on a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FileEffect {
    /// Writes can become durable without a sync: `O_SYNC`, `O_DSYNC`, `RWF_SYNC` or `RWF_DSYNC`.
    SynchronousWrites,
    /// Earlier writes are sent to the disk: `sync` or `sync_file_range`.
    Writeback,
    /// The file gets this length: `truncate`, `ftruncate`, `creat` or `O_TRUNC`.
    SetLength(u64),
    /// The file grows to this length if it is shorter: plain `fallocate`.
    Allocate(u64),
    /// `fallocate` punches, zeroes, inserts or removes a range.
    EditRange,
    /// `io_setup` starts Linux AIO, whose writes and syncs cannot be failed.
    AsyncIo,
}

/// A decoded call. Paths lead through `/proc`, and `None` means that any file may be affected.
#[derive(Debug)]
pub(crate) enum FileCall {
    /// A sync, which the supervisor may delay or fail.
    Sync(Option<PathBuf>),
    /// A write that ends only when its data is durable.
    Write(PathBuf),
    /// A write or sync of Linux AIO. It can be delayed, but its errors would have to arrive as results.
    Submit(PathBuf),
    /// A call that is reported and then executed normally.
    Effect(Option<PathBuf>, FileEffect),
    /// An `open` that creates this file, with its other effect.
    Create(PathBuf, Option<FileEffect>),
    /// The file with this name is renamed.
    Rename(PathBuf),
    Unlink(PathBuf),
}

impl FileCall {
    /// The name of the call and its file, if it is a step in making data durable.
    pub(crate) fn step(&self) -> Option<(&'static str, &Path)> {
        match self {
            FileCall::Sync(file) => Some(("sync", file.as_ref()?)),
            FileCall::Write(file) | FileCall::Submit(file) => Some(("sync", file)),
            FileCall::Effect(Some(file), FileEffect::SetLength(_)) => {
                file.exists().then_some(("truncate", file))
            }
            FileCall::Create(file, _) => Some(("create", file)),
            FileCall::Effect(Some(file), FileEffect::Allocate(_)) => Some(("allocate", file)),
            FileCall::Effect(..) => None,
            FileCall::Rename(file) => Some(("rename", file)),
            FileCall::Unlink(file) => file.exists().then_some(("unlink", file)),
        }
    }
}

/// Returns `None` if the call has no effect on durability.
pub(crate) fn decode(syscall: FileSyscall, call: &Notification) -> Option<FileCall> {
    let caller = Caller(PathBuf::from(format!("/proc/{}", call.thread)));
    let [first, second, third, fourth, ..] = call.arguments;
    let by_descriptor = |effect| Some(FileCall::Effect(Some(caller.descriptor(first)), effect));
    let by_path = |base, address, effect| FileCall::Effect(caller.path(base, address), effect);
    match syscall {
        FileSyscall::Fsync => Some(FileCall::Sync(Some(caller.descriptor(first)))),
        FileSyscall::Syncfs => Some(FileCall::Sync(None)),
        FileSyscall::Msync => caller.msync(first, second),
        FileSyscall::Sync => Some(FileCall::Effect(None, FileEffect::Writeback)),
        FileSyscall::SyncFileRange => by_descriptor(FileEffect::Writeback),
        FileSyscall::Pwritev2
            if call.arguments[5] as i32 & (libc::RWF_SYNC | libc::RWF_DSYNC) != 0 =>
        {
            Some(FileCall::Write(caller.descriptor(first)))
        }
        FileSyscall::Write | FileSyscall::Pwritev2 => {
            caller.is_synchronous(first).then(|| FileCall::Write(caller.descriptor(first)))
        }
        FileSyscall::IoSubmit => caller.submission(second, third).map(FileCall::Submit),
        FileSyscall::IoSetup => Some(FileCall::Effect(None, FileEffect::AsyncIo)),
        FileSyscall::Ftruncate => by_descriptor(FileEffect::SetLength(second)),
        FileSyscall::Truncate => Some(by_path(None, first, FileEffect::SetLength(second))),
        FileSyscall::Fallocate => match second as i32 {
            0 => by_descriptor(FileEffect::Allocate(third.saturating_add(fourth))),
            libc::FALLOC_FL_KEEP_SIZE => None,
            _ => by_descriptor(FileEffect::EditRange),
        },
        FileSyscall::Creat => {
            open(caller.path(None, first), (libc::O_CREAT | libc::O_TRUNC) as u64)
        }
        FileSyscall::Open => open(caller.path(None, first), second),
        FileSyscall::Openat => open(caller.path(Some(first), second), third),
        FileSyscall::OpenByHandleAt => open(None, third),
        FileSyscall::Rename => caller.path(None, first).map(FileCall::Rename),
        FileSyscall::Renameat => caller.path(Some(first), second).map(FileCall::Rename),
        FileSyscall::Unlink => caller.path(None, first).map(FileCall::Unlink),
        FileSyscall::Unlinkat => caller.path(Some(first), second).map(FileCall::Unlink),
        FileSyscall::Openat2 => {
            // `struct open_how` has three words: flags, mode and resolve.
            let (flags, resolve) = (caller.word(third)?, caller.word(third.wrapping_add(16))?);
            open(
                caller.path(Some(first), second).filter(|_| resolve & libc::RESOLVE_IN_ROOT == 0),
                flags,
            )
        }
    }
}

fn open(file: Option<PathBuf>, flags: u64) -> Option<FileCall> {
    let effect = open_effect(flags);
    match file {
        Some(file) if flags as i32 & libc::O_CREAT != 0 && !file.exists() => {
            Some(FileCall::Create(file, effect))
        }
        file => Some(FileCall::Effect(file, effect?)),
    }
}

fn open_effect(flags: u64) -> Option<FileEffect> {
    // The bits of `O_SYNC` include `O_DSYNC`.
    if flags as i32 & libc::O_SYNC != 0 {
        return Some(FileEffect::SynchronousWrites);
    }
    (flags as i32 & libc::O_TRUNC != 0).then_some(FileEffect::SetLength(0))
}

/// Whether the value of `flags:` in a descriptor's `fdinfo` has `O_DSYNC` or `O_SYNC`.
pub fn has_synchronous_flag(flags: &str) -> bool {
    i32::from_str_radix(flags.trim(), 8).is_ok_and(|it| it & libc::O_DSYNC != 0)
}

/// The `/proc` folder of the calling thread.
struct Caller(PathBuf);

impl Caller {
    fn descriptor(&self, argument: u64) -> PathBuf {
        // The kernel uses only the lower 32 bits.
        self.0.join(format!("fd/{}", argument as RawFd))
    }

    fn is_synchronous(&self, descriptor: u64) -> bool {
        let info = fs::read_to_string(self.0.join(format!("fdinfo/{}", descriptor as RawFd)));
        info.is_ok_and(|it| {
            it.lines().filter_map(|it| it.strip_prefix("flags:")).any(has_synchronous_flag)
        })
    }

    /// The file of the first of `count` requests that changes one.
    fn submission(&self, count: u64, list: u64) -> Option<PathBuf> {
        (0..count.min(SUBMISSIONS_MAX)).find_map(|index| {
            // The third word of `struct iocb` has the command, the priority and the descriptor.
            let word = self.word(self.word(list.wrapping_add(8 * index))?.wrapping_add(16))?;
            AIO_CHANGES.contains(&(word as u16)).then(|| self.descriptor(word >> 32))
        })
    }

    fn word(&self, address: u64) -> Option<u64> {
        let mut bytes = [0; 8];
        File::open(self.0.join("mem")).ok()?.read_exact_at(&mut bytes, address).ok()?;
        Some(u64::from_ne_bytes(bytes))
    }

    /// Resolves the path stored at `address`, relative to the descriptor `base` or to the working directory.
    fn path(&self, base: Option<u64>, address: u64) -> Option<PathBuf> {
        let mut bytes = [0; libc::PATH_MAX as usize];
        let read = File::open(self.0.join("mem")).ok()?.read_at(&mut bytes, address).ok()?;
        let end = bytes[..read].iter().position(|byte| *byte == 0)?;
        let path = Path::new(OsStr::from_bytes(&bytes[..end]));
        // These links would otherwise lead to the supervisor's own descriptors.
        for (prefix, own) in [("/proc/self", ""), ("/proc/thread-self", ""), ("/dev/fd", "fd")] {
            if let Ok(rest) = path.strip_prefix(prefix) {
                return Some(self.0.join(own).join(rest));
            }
        }
        let path = match base.filter(|base| *base as RawFd != libc::AT_FDCWD) {
            _ if path.is_absolute() => self.in_root(path),
            Some(base) => self.descriptor(base).join(path),
            None => self.0.join("cwd").join(path),
        };
        // Following an absolute symbolic link would leave the caller's mount namespace.
        Some(path.canonicalize().map_or(path, |real| self.in_root(&real)))
    }

    fn in_root(&self, path: &Path) -> PathBuf {
        self.0.join("root").join(path.strip_prefix("/").unwrap_or(path))
    }

    /// Treats `msync` as a sync of the mapped file. Private and anonymous memory has nothing to sync.
    fn msync(&self, address: u64, length: u64) -> Option<FileCall> {
        let Ok(maps) = fs::read(self.0.join("maps")) else { return Some(FileCall::Sync(None)) };
        let maps = String::from_utf8_lossy(&maps);
        let files = shared_files(&maps, address, address.saturating_add(length));
        let file = self.in_root(Path::new(files.first()?));
        Some(FileCall::Sync((files.len() == 1 && file.exists()).then_some(file)))
    }
}

/// The files that `/proc/PID/maps` lists as shared mappings between two addresses.
fn shared_files(maps: &str, start: u64, end: u64) -> BTreeSet<&str> {
    let files = maps.lines().filter_map(|line| {
        let fields: Vec<&str> = line.splitn(6, ' ').collect();
        let [range, permissions, _, _, _, path] = fields[..] else { return None };
        let (from, to) = range.split_once('-')?;
        let (from, to) = (u64::from_str_radix(from, 16).ok()?, u64::from_str_radix(to, 16).ok()?);
        (from < end && start < to && permissions.ends_with('s')).then(|| path.trim_start())
    });
    // The kernel lists shared anonymous memory as a deleted `/dev/zero`.
    files.filter(|path| !path.starts_with("/dev/zero")).collect()
}
