//! Chooses the instant at which a node is killed.
//!
//! If a server stores something in two steps, a crash exposes a bug only between those steps, which
//! are microseconds apart. Observing the first step and then sending a signal is too slow, so the
//! kernel is asked to send the signal from within the write.
//!
//! Kills rotate through the crash points: directly after a write to each busy file, and a few
//! milliseconds after a write, when the node may have acknowledged data that it has not written.

use std::fs;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};
use whitewater_processes::Child;

use super::file_watch::{FileMonitor, folders};

/// The most files that are examined, so that a server with one file per key does not delay the
/// kill.
const FILES_MAX: usize = 1_024;
/// The delay after a write by which its sync has usually finished and the response is sent. Closing
/// the watch adds 10 to 20 ms.
const AFTER_WRITE: Duration = Duration::from_millis(2);

/// The turns of a file that is hardly ever synced, such as a state machine's. No crash at a
/// durability step can land in its writes.
const UNSYNCED_TURNS: usize = 4;
/// Writes to such a file may be this many times further apart, because some followers only apply
/// entries when a heartbeat arrives.
const UNSYNCED_PATIENCE: u32 = 3;

/// Picks one of the files below `folder` that were modified within `lately`, and how long to wait for
/// its next write. Successive values of `turn` give each file, and then `None`.
///
/// `uptime` is the time since the node's boot ended. A file that only the boot has written is not written again.
pub(super) fn file(
    folder: &Path,
    turn: usize,
    lately: Duration,
    uptime: Option<Duration>,
    is_unsynced: impl Fn(&Path) -> bool,
) -> Option<(PathBuf, Duration)> {
    let turns_of = |entry: fs::DirEntry| {
        let written = entry.metadata().ok().filter(|it| it.is_file())?.modified().ok()?;
        let (age, longer) = (written.elapsed().unwrap_or_default(), lately * UNSYNCED_PATIENCE);
        if uptime.is_some_and(|it| age > it) {
            return None;
        }
        match age <= longer && is_unsynced(&entry.path()) {
            true => Some(vec![(entry.path(), longer); UNSYNCED_TURNS]),
            false => (age <= lately).then(|| vec![(entry.path(), lately)]),
        }
    };
    let entries = folders(folder).into_iter().flat_map(fs::read_dir).flatten().flatten();
    let mut turns: Vec<_> = entries.take(FILES_MAX).filter_map(turns_of).flatten().collect();
    turns.sort();
    turns.get(turn % (turns.len() + 1)).cloned()
}

/// Waits until shortly after the node's next write, or until the timeout.
pub(super) fn wait_for_work(folder: &Path, within: Duration) {
    let Some(mut files) = FileMonitor::below([(0, folder.to_owned())], true) else { return };
    if files.next(within).is_some_and(|changes| !changes.is_empty()) {
        thread::sleep(AFTER_WRITE);
    }
}

/// Kills a process as it returns from its next write to a file, or from removing the file (see
/// inotify(7), "signal-driven I/O"). Writes through a memory mapping do not trigger it.
pub(super) struct Trap {
    inotify: Inotify,
    name: String,
}

impl Trap {
    /// Returns `None` if the file or the process is gone, or if no inotify watch is available.
    pub(super) fn set(file: &Path, child: &Child) -> Option<Self> {
        let inotify = Inotify::init(InitFlags::IN_CLOEXEC).ok()?;
        child.kill_on_input(&inotify).ok()?;
        inotify.add_watch(file, AddWatchFlags::IN_MODIFY).ok()?;
        Some(Self { inotify, name: file.file_name()?.to_string_lossy().into_owned() })
    }

    /// Waits until the trap has killed the process and returns the file name, or `None` after the
    /// timeout.
    pub(super) fn wait(&self, within: Duration) -> Option<String> {
        let mut ready = [PollFd::new(self.inotify.as_fd(), PollFlags::POLLIN)];
        let timeout = PollTimeout::try_from(within).unwrap_or(PollTimeout::ZERO);
        (poll(&mut ready, timeout).ok()? > 0).then(|| self.name.clone())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::SystemTime;

    use whitewater_processes::{Launch, Spawner};

    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    #[test]
    fn every_busy_file_has_its_turn_and_then_none() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        assert_eq!(file(folder.path(), 0, LONG, None, |_| false), None);
        fs::create_dir(path("wal")).unwrap();
        for name in ["wal/2", "state", "wal/1"] {
            fs::write(path(name), "x").unwrap();
        }
        let full = fs::File::options().write(true).open(path("wal/1")).unwrap();
        full.set_modified(SystemTime::now() - 2 * LONG).unwrap();
        let turns =
            [0, 1, 2, 3].map(|turn| Some(file(folder.path(), turn, LONG, None, |_| false)?.0));
        assert_eq!(turns, [Some(path("state")), Some(path("wal/2")), None, Some(path("state"))]);
        let turns = (0..6)
            .filter_map(|turn| file(folder.path(), turn, LONG, None, |it| it.ends_with("wal/1")));
        assert_eq!(turns.filter(|it| it.0 == path("wal/1")).count(), UNSYNCED_TURNS);
        let since_boot = (0..6).filter_map(|turn| {
            file(folder.path(), turn, LONG, Some(LONG), |it| it.ends_with("wal/1"))
        });
        assert_eq!(since_boot.filter(|it| it.0 == path("wal/1")).count(), 0);
    }

    /// The writer is a child of the started process, like a server behind a wrapper script.
    #[test]
    fn nothing_is_written_after_the_write_that_triggers_a_trap() {
        let spawner = Spawner::through(&["sh", "-c", "shift 3; exec \"$@\""]).unwrap();
        let script = "(while :; do printf x >>change; printf x >>applied; done) & wait";
        for (trapped, ahead) in [("change", 1), ("applied", 0)].repeat(10) {
            let folder = tempfile::tempdir().unwrap();
            let path = |name: &str| folder.path().join(name);
            ["change", "applied", "idle"].iter().for_each(|it| fs::write(path(it), "").unwrap());
            let launch = Launch {
                program: "sh".into(),
                arguments: vec!["-c".into(), script.into()],
                folder: Some(folder.path().to_owned()),
                ..Launch::into_log(&path("log"))
            };
            let (ended, end) = mpsc::channel();
            let child = spawner.spawn(&launch, move |how, _| ended.send(how.to_owned()).unwrap());
            let child = child.unwrap();
            child.expect_exit();
            let idle = Trap::set(&path("idle"), &child).unwrap();
            let trap = Trap::set(&path(trapped), &child).unwrap();
            assert_eq!(trap.wait(LONG).as_deref(), Some(trapped));
            assert_eq!(end.recv_timeout(LONG).unwrap(), "signal 9");
            let bytes = |name| fs::metadata(path(name)).unwrap().len();
            assert_eq!(bytes("change"), bytes("applied") + ahead);
            assert_eq!(idle.wait(Duration::ZERO), None);
            assert!(
                Trap::set(&path("idle"), &child).is_none(),
                "the process id may have been reused"
            );
        }
    }
}
