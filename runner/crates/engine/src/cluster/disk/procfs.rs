//! Reads from `/proc` how a node's processes have a file open.

use std::collections::BTreeSet;
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::unistd::{Pid, getpgid};
use whitewater_redirect::has_synchronous_flag;

/// Identifies a file under any name, by its device and inode number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FileId(u64, u64);

impl From<&Metadata> for FileId {
    fn from(metadata: &Metadata) -> Self {
        Self(metadata.dev(), metadata.ino())
    }
}

/// A file descriptor as one thread uses it. Its offset and flags help to notice that the number was reused.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Descriptor {
    path: PathBuf,
    info: String,
}

impl Descriptor {
    /// Returns `None` unless `path` has the form `/proc/THREAD/fd/NUMBER` and is open.
    pub(super) fn at(path: &Path) -> Option<Self> {
        let folder = path.parent().filter(|folder| folder.ends_with("fd"))?;
        let info = folder.with_file_name("fdinfo").join(path.file_name()?);
        Some(Self { path: path.to_owned(), info: fs::read_to_string(info).ok()? })
    }

    fn is_synchronous(&self) -> bool {
        self.info.lines().filter_map(|line| line.strip_prefix("flags:")).any(has_synchronous_flag)
    }

    /// Whether the process may have the file in a shared mapping, through which it can write unnoticed.
    pub(super) fn may_be_mapped(&self, FileId(_, inode): FileId) -> bool {
        let maps = self.path.parent().and_then(|fd| fs::read(fd.with_file_name("maps")).ok());
        let Some(maps) = maps else { return true };
        String::from_utf8_lossy(&maps).lines().any(|line| {
            let fields: Vec<&str> = line.split(' ').take(5).collect();
            matches!(fields[..], [_, mode, _, _, number] if mode.ends_with('s') && number.parse() == Ok(inode))
        })
    }
}

pub(super) fn process_group(thread: u32) -> Option<Pid> {
    getpgid(Some(Pid::from_raw(thread.cast_signed()))).ok()
}

/// Whether a process in one of these process groups has the file open with `O_SYNC` or `O_DSYNC`.
pub(super) fn is_open_synchronously(file: FileId, groups: &BTreeSet<Pid>) -> bool {
    if groups.is_empty() {
        return false;
    }
    let entries = |folder: PathBuf| fs::read_dir(folder).into_iter().flatten().flatten();
    let members = entries("/proc".into()).filter(|process| {
        let pid = process.file_name().to_str().and_then(|name| name.parse().ok());
        pid.and_then(process_group).is_some_and(|group| groups.contains(&group))
    });
    let open = members.flat_map(|process| entries(process.path().join("fd")));
    open.filter_map(|entry| Descriptor::at(&entry.path()))
        .filter(Descriptor::is_synchronous)
        .any(|it| fs::metadata(it.path).is_ok_and(|metadata| FileId::from(&metadata) == file))
}
