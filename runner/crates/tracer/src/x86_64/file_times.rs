//! Gives the files in the data folder and in `TMPDIR` virtual modification times, before any thread can look at them.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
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

use super::poller::{Poller, Source};

pub(super) struct FileTimes {
    inotify: Inotify,
    /// The folders are kept open, because they may be renamed.
    folders: BTreeMap<WatchDescriptor, File>,
}

impl FileTimes {
    /// All times are those of the wall clock.
    pub(super) fn watch(folders: &[File], poller: &Poller, now: i64) -> io::Result<Self> {
        let inotify = Inotify::init(InitFlags::IN_NONBLOCK | InitFlags::IN_CLOEXEC)?;
        poller.add(&inotify, EpollFlags::EPOLLIN, Source::Files)?;
        let mut times = Self { inotify, folders: BTreeMap::new() };
        folders.iter().try_for_each(|it| times.add(&path_of(it), now)).map(|()| times)
    }

    fn add(&mut self, path: &Path, now: i64) -> io::Result<()> {
        let folder = File::open(path)?;
        let changes = Flags::IN_MODIFY | Flags::IN_CREATE | Flags::IN_MOVE | Flags::IN_DELETE;
        // A folder that has only been renamed keeps its times.
        let Entry::Vacant(place) = self.folders.entry(self.inotify.add_watch(path, changes)?)
        else {
            return Ok(());
        };
        stamp(place.insert(folder.try_clone()?), ".".as_ref(), now);
        for entry in fs::read_dir(path)?.flatten() {
            stamp(&folder, entry.file_name().as_ref(), now);
            if entry.file_type()?.is_dir() {
                self.add(&entry.path(), now)?;
            }
        }
        Ok(())
    }

    /// Keeps the times that a program has just set itself.
    pub(super) fn ignore_changes(&self) {
        while self.inotify.read_events().is_ok() {}
    }

    pub(super) fn update(&mut self, now: i64) {
        let (mut changed, mut is_moving_changed) = (BTreeSet::new(), false);
        while let Ok(events) = self.inotify.read_events() {
            for event in events {
                let Some((folder, name)) = self.folders.get(&event.wd).zip(event.name) else {
                    continue;
                };
                // A rename changes no time, but the file may have been written just before it.
                if event.mask.contains(Flags::IN_MOVED_FROM) {
                    is_moving_changed = changed.remove(&(event.wd, name.clone()));
                } else if is_moving_changed || !event.mask.contains(Flags::IN_MOVED_TO) {
                    stamp(folder, name.as_ref(), now);
                    changed.insert((event.wd, name.clone()));
                }
                if event.mask != Flags::IN_MODIFY {
                    stamp(folder, ".".as_ref(), now);
                }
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
    let time = TimeSpec::from(Duration::from_nanos(now as u64));
    let _ = utimensat(folder, name, &time, &time, UtimensatFlags::NoFollowSymlink);
}

fn path_of(folder: &File) -> PathBuf {
    format!("/proc/self/fd/{}", folder.as_raw_fd()).into()
}
