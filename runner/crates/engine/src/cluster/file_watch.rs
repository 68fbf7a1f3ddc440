//! Watches the nodes' data folders with inotify, so that file changes can trigger faults.

use std::collections::BTreeMap;
use std::fs;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify, InotifyEvent, WatchDescriptor};
use whitewater_processes::monotonic_ns;
use whitewater_schedule::cluster::FileChange;

/// The most folders that are watched for one node. Servers write to few folders, near the top of
/// the tree.
const FOLDERS_MAX: usize = 64;

/// A change to a file. Writes through a memory mapping are not detected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FileEvent {
    pub at_ns: u64,
    pub node: u32,
    /// `None` means a write.
    pub change: Option<FileChange>,
    /// The file name without its folder.
    pub name: String,
}

/// A stream of changes to the nodes' files.
pub(super) struct FileMonitor {
    inotify: Inotify,
    changes: AddWatchFlags,
    folders: BTreeMap<WatchDescriptor, (u32, PathBuf)>,
}

impl FileMonitor {
    /// Starts watching the given folder of each node, with its subfolders. Returns `None` if that
    /// fails.
    pub(super) fn below(
        folders: impl IntoIterator<Item = (u32, PathBuf)>,
        reports_writes: bool,
    ) -> Option<Self> {
        let names =
            AddWatchFlags::IN_CREATE | AddWatchFlags::IN_MOVED_TO | AddWatchFlags::IN_DELETE;
        let written = AddWatchFlags::IN_MODIFY;
        let changes = if reports_writes { names | written } else { names };
        let inotify = Inotify::init(InitFlags::IN_CLOEXEC | InitFlags::IN_NONBLOCK).ok()?;
        let mut files = Self { inotify, changes, folders: BTreeMap::new() };
        for (node, folder) in folders {
            files.add(node, &folder)?;
        }
        Some(files)
    }

    fn add(&mut self, node: u32, top: &Path) -> Option<()> {
        for folder in folders(top) {
            let watch = self.inotify.add_watch(&folder, self.changes).ok()?;
            self.folders.insert(watch, (node, folder));
        }
        Some(())
    }

    /// Waits for the next changes. Returns an empty list after the timeout, and `None` if the watch
    /// has failed.
    pub(super) fn next(&mut self, within: Duration) -> Option<Vec<FileEvent>> {
        let timeout = PollTimeout::try_from(within).unwrap_or(PollTimeout::ZERO);
        let mut ready = [PollFd::new(self.inotify.as_fd(), PollFlags::POLLIN)];
        if poll(&mut ready, timeout).ok()? == 0 {
            return Some(Vec::new());
        }
        let events = self.inotify.read_events().ok()?;
        let at_ns = monotonic_ns();
        Some(events.into_iter().filter_map(|event| self.decode(at_ns, event)).collect())
    }

    fn decode(&mut self, at_ns: u64, event: InotifyEvent) -> Option<FileEvent> {
        let (node, folder) = self.folders.get(&event.wd)?.clone();
        let name = event.name?;
        if event.mask.contains(AddWatchFlags::IN_CREATE | AddWatchFlags::IN_ISDIR) {
            // The new folder may have been removed already.
            let _ = self.add(node, &folder.join(&name));
        }
        let kinds = [
            (AddWatchFlags::IN_CREATE, FileChange::Created),
            (AddWatchFlags::IN_MOVED_TO, FileChange::Renamed),
            (AddWatchFlags::IN_DELETE, FileChange::Removed),
        ];
        let change = kinds.into_iter().find(|(flag, _)| event.mask.contains(*flag));
        let name = name.to_string_lossy().into_owned();
        Some(FileEvent { at_ns, node, change: change.map(|(_, change)| change), name })
    }
}

/// Lists a folder and its subfolders in breadth-first order.
pub(super) fn folders(top: &Path) -> Vec<PathBuf> {
    let mut found = vec![top.to_owned()];
    let mut next = 0;
    while let Some(folder) = found.get(next).filter(|_| found.len() < FOLDERS_MAX) {
        let entries = fs::read_dir(folder).into_iter().flatten().flatten();
        let inner = entries.filter(|it| it.file_type().is_ok_and(|kind| kind.is_dir()));
        let inner: Vec<PathBuf> = inner.map(|it| it.path()).collect();
        found.extend(inner);
        next += 1;
    }
    found.truncate(FOLDERS_MAX);
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_reported_with_node_and_name_also_in_new_folders() {
        let folder = tempfile::tempdir().unwrap();
        let own = |node: u32| (node, folder.path().join(format!("n{node}")));
        (1..=2).for_each(|node| fs::create_dir(own(node).1).unwrap());
        let mut files = FileMonitor::below([own(1), own(2)], false).unwrap();
        let mut next = || {
            let changes = files.next(Duration::from_secs(60)).unwrap();
            changes.into_iter().map(|it| (it.node, it.change, it.name)).collect::<Vec<_>>()
        };
        let changed = |change, name: &str| [(2, Some(change), name.to_owned())];
        let inner = own(2).1.join("snapshots");
        fs::create_dir(&inner).unwrap();
        assert_eq!(next(), changed(FileChange::Created, "snapshots"));
        fs::write(inner.join("7.tmp"), "x").unwrap();
        assert_eq!(next(), changed(FileChange::Created, "7.tmp"));
        fs::rename(inner.join("7.tmp"), inner.join("7")).unwrap();
        assert_eq!(next(), changed(FileChange::Renamed, "7"));
        fs::remove_file(inner.join("7")).unwrap();
        assert_eq!(next(), changed(FileChange::Removed, "7"));
        assert_eq!(files.next(Duration::ZERO), Some(Vec::new()));
    }
}
