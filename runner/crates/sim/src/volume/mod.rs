//! An in-memory disk for the server's log and snapshot code, which can lose unsynced data.
//!
//! Operations take virtual time, and a sync makes them durable. A crash happens at a point in time,
//! and operations after that point are undone.
//!
//! - A power loss keeps, loses or tears each unsynced write.
//! - A process crash leaves unsynced writes in the page cache. The next process reads them, but a
//!   later power loss can still lose them.
//! - After a failed sync, its data is not guaranteed to be durable until it is written again, even
//!   if later syncs succeed.
//! - Creations, renames and removals reach the disk in order, as on a journaling file system.

mod files;

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde::Serialize;
use whitewater_schedule::cluster::{DiskFault, FileChange};
use whitewater_server::storage::{Volume, VolumeFile};

use files::{Change, Files, Inode};

use super::rng::SimRng;

/// The duration of a call that does not wait for the disk.
const CALL_NS: u64 = 10_000;
/// The extra time that a sync takes while the disk hangs.
const HANG_NS: u64 = 100_000_000;

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(super) struct DiskProfile {
    /// The minimum and maximum duration of a normal sync.
    pub(super) sync_ns: (u64, u64),
    /// The number of syncs per million that are slow.
    pub(super) slow_in_a_million: u32,
    /// The minimum and maximum duration of a slow sync.
    pub(super) slow_ns: (u64, u64),
    /// The number of file and directory syncs per million that fail.
    pub(super) failing_in_a_million: u32,
}

impl DiskProfile {
    /// Multiplies the duration of normal syncs.
    pub(super) fn slower(mut self, times: u64) -> Self {
        self.sync_ns = (self.sync_ns.0 * times, self.sync_ns.1 * times);
        self
    }
}

/// The kind of a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Crash {
    /// The process dies. All written data stays readable, but unsynced data is still not durable.
    Process,
    /// The machine loses power. Unsynced data may be lost, no matter which process wrote it.
    Power,
    /// The process dies in the middle of a write. Some unsynced data may be lost, but all names are
    /// kept.
    Torn,
}

/// A simulated disk. Clones refer to the same disk.
#[derive(Clone, Debug)]
pub(super) struct MemoryVolume {
    node: u32,
    state: Arc<Mutex<State>>,
}

impl MemoryVolume {
    pub(super) fn new(node: u32, habits: DiskProfile, rng: SimRng) -> Self {
        let state = State { profile: habits, rng, ..State::default() };
        Self { node, state: Arc::new(Mutex::new(state)) }
    }

    /// Starts a new batch of disk operations at this time.
    pub(super) fn begin(&self, now_ns: u64) {
        let mut state = self.state();
        state.settle(None);
        state.now_ns = now_ns;
    }

    /// The virtual time that the current batch has reached.
    pub(super) fn now_ns(&self) -> u64 {
        self.state().now_ns
    }

    /// Stops the random slow and failing syncs.
    pub(super) fn stop_random_faults(&self) {
        let mut state = self.state();
        state.profile.failing_in_a_million = 0;
        state.profile.slow_in_a_million = 0;
    }

    /// Corrupts the durable contents of the newest file, if a corruption fault is active. The node
    /// must be down.
    pub(super) fn corrupt(&self, now_ns: u64) {
        let mut state = self.state();
        let newest = state.files.names.values().copied().max();
        let (Some(fault), Some(inode)) = (state.fault.filter(|it| it.is_corruption()), newest)
        else {
            return;
        };
        let whole = state.files.content(inode);
        let mut bytes = whole.clone();
        if fault.corrupt(&mut bytes).is_some() {
            state.files.put(inode, bytes);
            (state.corrupted, state.failed) = (Some((inode, whole)), Some((now_ns, 1)));
        }
    }

    /// Restores the corrupted file. Returns false if there is none.
    pub(super) fn restore(&self) -> bool {
        let mut state = self.state();
        let Some((inode, whole)) = state.corrupted.take() else { return false };
        state.files.put(inode, whole);
        true
    }

    /// If a torn-write fault is active and the current batch syncs a write, returns the last
    /// instant at which that write is not durable.
    pub(super) fn tears_at(&self) -> Option<u64> {
        let state = self.state();
        state.durable_ns.filter(|_| state.fault == Some(DiskFault::Torn)).map(|at_ns| at_ns - 1)
    }

    /// A disk on which every sync takes one millisecond and succeeds.
    #[cfg(test)]
    pub(super) fn calm(seed: u64) -> Self {
        let habits = DiskProfile { sync_ns: (1_000_000, 1_000_000), ..DiskProfile::default() };
        Self::new(1, habits, SimRng::new(seed, 0))
    }

    /// Sets the number of syncs per million that fail.
    #[cfg(test)]
    pub(super) fn fail_syncs(&self, in_a_million: u32) {
        self.state().profile.failing_in_a_million = in_a_million;
    }

    /// The directory changes of the current batch, with their times.
    pub(super) fn changes(&self) -> Vec<(u64, FileChange, String)> {
        self.state().changes.clone()
    }

    /// Erases the disk completely.
    pub(super) fn wipe(&self) {
        self.state().files = Files::default();
    }

    /// Crashes at this time. Undoes the later operations of the current batch, and decides which
    /// unsynced data a restarted node finds.
    pub(super) fn crash(&self, now_ns: u64, crash: Crash) {
        let mut state = self.state();
        if let Some(next) = state.past.iter().position(|(at_ns, _)| *at_ns > now_ns) {
            state.files = state.past.swap_remove(next).1;
        }
        if crash == Crash::Torn {
            state.failed.get_or_insert((now_ns, 1));
        }
        state.settle(Some(crash));
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Volume for MemoryVolume {
    fn path(&self, name: &str) -> PathBuf {
        PathBuf::from(format!("n{}:/{name}", self.node))
    }

    fn names(&self) -> io::Result<Vec<String>> {
        Ok(self.state().files.names.keys().cloned().collect())
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let state = self.state();
        Ok(state.files.content(state.inode(name)?))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn VolumeFile>> {
        let mut state = self.state();
        if let Ok(inode) = state.inode(name) {
            state.call().write(inode, Change::Length(0));
        } else {
            state.inodes += 1;
            let made = vec![(name.to_owned(), Some(state.inodes))];
            state.rename(FileChange::Created, made);
        }
        drop(state);
        self.open(name)
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn VolumeFile>> {
        let inode = self.state().inode(name)?;
        Ok(Box::new(MemoryFile { volume: self.clone(), inode }))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.state();
        let inode = state.inode(from)?;
        let names = vec![(from.to_owned(), None), (to.to_owned(), Some(inode))];
        state.rename(FileChange::Renamed, names);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut state = self.state();
        state.inode(name)?;
        state.rename(FileChange::Removed, vec![(name.to_owned(), None)]);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        self.state().sync(None)
    }

    fn elapsed(&self) -> Duration {
        Duration::from_nanos(self.now_ns())
    }

    fn wait(&self, time: Duration) {
        self.state().now_ns += u64::try_from(time.as_nanos()).expect("waits are short");
    }
}

#[derive(Debug)]
struct MemoryFile {
    volume: MemoryVolume,
    inode: Inode,
}

impl VolumeFile for MemoryFile {
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let offset = usize::try_from(offset).map_err(io::Error::other)?;
        self.volume.state().call().write(self.inode, Change::Bytes(offset, bytes.into()));
        Ok(())
    }

    fn allocate(&mut self, bytes: u64) -> io::Result<()> {
        let mut state = self.volume.state();
        let before = state.files.content(self.inode).len();
        let length = before.max(usize::try_from(bytes).map_err(io::Error::other)?);
        state.call().write(self.inode, Change::Length(length));
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        self.volume.state().sync(Some(self.inode))
    }
}

/// The files of a disk, and the background and planned faults that affect it.
#[derive(Debug, Default)]
pub(super) struct State {
    files: Files,
    /// For each call in the current batch, its completion time and the files as they were before
    /// it.
    past: Vec<(u64, Files)>,
    /// The directory changes of the current batch.
    changes: Vec<(u64, FileChange, String)>,
    /// When the current batch last synced written data.
    durable_ns: Option<u64>,
    /// The number of files created so far.
    inodes: Inode,
    /// The virtual time that the current batch has reached.
    now_ns: u64,
    profile: DiskProfile,
    rng: SimRng,
    /// The active planned fault. `failed` holds when it first had an effect, and how often.
    pub(super) fault: Option<DiskFault>,
    pub(super) failed: Option<(u64, u64)>,
    /// The file that a planned fault corrupted, with its original contents. Cleared when the server
    /// accepts the corrupted file.
    pub(super) corrupted: Option<(Inode, Vec<u8>)>,
}

impl State {
    fn inode(&self, name: &str) -> io::Result<Inode> {
        let missing = || io::Error::new(io::ErrorKind::NotFound, "no such simulated file");
        self.files.names.get(name).copied().ok_or_else(missing)
    }

    /// Accounts for a call that does not wait for the disk, and returns the files for it to change.
    fn call(&mut self) -> &mut Files {
        self.now_ns += CALL_NS;
        self.past.push((self.now_ns, self.files.clone()));
        &mut self.files
    }

    fn rename(&mut self, change: FileChange, names: Vec<(String, Option<Inode>)>) {
        let at_ns = self.now_ns + CALL_NS;
        self.changes.extend(names.last().map(|(name, _)| (at_ns, change, name.clone())));
        self.call().rename(at_ns, names);
    }

    /// Syncs a file, or the directory if `file` is `None`. This takes time and may fail.
    fn sync(&mut self, file: Option<Inode>) -> io::Result<()> {
        let DiskProfile { sync_ns, slow_in_a_million, slow_ns, failing_in_a_million } =
            self.profile;
        let is_slow = self.rng.in_a_million(slow_in_a_million);
        self.now_ns += self.rng.between(if is_slow { slow_ns } else { sync_ns });
        let is_random_failure = self.rng.in_a_million(failing_in_a_million);
        let is_dirty = file.is_some_and(|inode| self.files.is_dirty(inode));
        let is_ok = !self.fails(is_dirty) && !is_random_failure;
        self.call().sync(file, is_ok);
        if is_dirty {
            self.durable_ns = Some(self.now_ns);
        }
        if is_ok { Ok(()) } else { Err(io::Error::other("simulated input/output error")) }
    }

    /// Applies the planned fault to a sync, and returns whether the sync fails. A slow disk only
    /// delays it. A sync that has nothing to write never fails.
    fn fails(&mut self, is_dirty: bool) -> bool {
        let is_failing = matches!(self.fault, Some(DiskFault::Fails(_))) && is_dirty;
        // The end of a sync is fixed when it begins, so a disk that hangs is only slow here.
        if let Some(DiskFault::Slow(delay)) = self.fault {
            self.now_ns += delay.as_nanos() as u64;
        } else if self.fault.is_some_and(|it| !it.ends_node()) {
            self.now_ns += HANG_NS;
        } else if !is_failing {
            return false;
        }
        self.failed.get_or_insert((self.now_ns, 0)).1 += 1;
        is_failing
    }

    /// Ends the current batch.
    fn settle(&mut self, crash: Option<Crash>) {
        (self.past, self.changes, self.durable_ns) = (Vec::new(), Vec::new(), None);
        self.files.settle(crash, &mut self.rng);
    }
}

#[cfg(test)]
mod tests;
