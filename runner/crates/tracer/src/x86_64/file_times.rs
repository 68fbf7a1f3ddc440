//! Gives the files in the data folder virtual modification times, after the turn in which they were changed.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::epoll::EpollFlags;
use nix::sys::inotify::{AddWatchFlags as Flags, InitFlags, Inotify, WatchDescriptor};
use nix::sys::stat::{UtimensatFlags, utimensat};
use nix::sys::time::TimeSpec;

use super::kernel::WALL_OFFSET;
use super::poller::{Poller, Source};

pub(super) struct FileTimes {
    inotify: Inotify,
    /// The folders are kept open, because they may be renamed.
    folders: BTreeMap<WatchDescriptor, File>,
}

impl FileTimes {
    pub(super) fn watch(folder: &File, poller: &Poller, now: i64) -> io::Result<Self> {
        let inotify = Inotify::init(InitFlags::IN_NONBLOCK | InitFlags::IN_CLOEXEC)?;
        poller.add(&inotify, EpollFlags::EPOLLIN, Source::Files)?;
        let mut times = Self { inotify, folders: BTreeMap::new() };
        times.add(&path_of(folder), now).map(|()| times)
    }

    fn add(&mut self, path: &Path, now: i64) -> io::Result<()> {
        let folder = File::open(path)?;
        let changes = Flags::IN_MODIFY | Flags::IN_CREATE | Flags::IN_MOVED_TO | Flags::IN_DELETE;
        for entry in fs::read_dir(path)?.flatten() {
            stamp(&folder, entry.file_name().as_ref(), now);
            if entry.file_type()?.is_dir() {
                self.add(&entry.path(), now)?;
            }
        }
        self.folders.insert(self.inotify.add_watch(path, changes)?, folder);
        Ok(())
    }

    pub(super) fn update(&mut self, now: i64) {
        while let Ok(events) = self.inotify.read_events() {
            for event in events {
                let Some((folder, name)) = self.folders.get(&event.wd).zip(event.name) else {
                    continue;
                };
                stamp(folder, name.as_ref(), now);
                if event.mask.contains(Flags::IN_ISDIR | Flags::IN_DELETE) {
                    self.folders.retain(|_, it| it.metadata().is_ok_and(|it| it.nlink() > 0));
                } else if event.mask.contains(Flags::IN_ISDIR) {
                    // It may be gone already.
                    let _ = self.add(&path_of(folder).join(name), now);
                }
            }
        }
    }
}

/// Sets the access time too, because inotify would otherwise report another modification. The file may be gone.
fn stamp(folder: &File, name: &Path, now: i64) {
    let time = TimeSpec::from(Duration::from_nanos((now + WALL_OFFSET) as u64));
    let _ = utimensat(folder, name, &time, &time, UtimensatFlags::NoFollowSymlink);
}

fn path_of(folder: &File) -> PathBuf {
    format!("/proc/self/fd/{}", folder.as_raw_fd()).into()
}
