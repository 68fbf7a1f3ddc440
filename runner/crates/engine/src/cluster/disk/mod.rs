//! Injects disk faults into a real node: slow syncs, failed syncs, torn writes and corrupt files.
//!
//! If Linux cannot write a page, it reports the error and marks the page clean. A repeated sync then succeeds, and reads
//! return the lost data for as long as it stays in the page cache (Rebello et al., ATC 2020). To model this, a file whose sync
//! we failed is rolled back to its last successful sync before the node restarts. For a torn write, the node is killed during
//! a sync and half of the unsynced data is rolled back.
//!
//! Corruption damages durable data while the node is down. A server may refuse to start with the damaged file. It then gets
//! the original file back.

mod files;
mod image;
#[cfg(test)]
mod oracle;
mod procfs;
#[cfg(test)]
mod tests;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use nix::errno::Errno;
use whitewater_processes::monotonic_ns;
use whitewater_redirect::{Answer, FileEffect, Syncs};
use whitewater_schedule::cluster::{DiskEffect, DiskFault, NoDiskEffect};

use super::excuses::Excuses;
use super::file_watch::folders;
use files::TrackedFiles;

/// The delay of a failed sync. It exceeds the resolution of file timestamps, so a write after the failure changes the
/// modification time even if it writes the same bytes.
const FAILURE_DELAY: Duration = Duration::from_millis(20);
/// Blocks a sync until the node has been killed.
const BLOCKED: Answer = Answer { after: Duration::from_secs(60), error: None };
/// How long to wait for a write that can be torn. After that, any write is interrupted and lost as a whole. The nemesis gives up
/// on the fault after 2 s.
const TEAR_WITHIN_NS: u64 = 1_000_000_000;

/// The disk of one node. It answers the node's intercepted syncs.
pub struct NodeDisk {
    folder: PathBuf,
    excuses: Arc<Excuses>,
    state: Mutex<FaultState>,
    /// Whether the current process has had an error after which no fault restarts it.
    may_exit_later: AtomicBool,
    /// The latest call that the emulated disk has refused. It is not part of `state`, whose holder may be waiting for the file system.
    failed_call: Mutex<Option<String>>,
    /// Whether the current process writes synchronously, and was started before that was known.
    pub(super) has_hidden_writes: AtomicBool,
}

/// The state of the latest fault.
#[derive(Default)]
struct FaultState {
    fault: Option<DiskFault>,
    injected_ns: u64,
    is_over: bool,
    /// Kills the node; `None` once it was called.
    kill: Option<Box<dyn FnOnce() + Send>>,
    files: TrackedFiles,
    /// When the fault first took effect.
    first_ns: Option<u64>,
    affected_syncs: u64,
    /// The thread that [`DiskFault::HaltsThread`] has chosen.
    thread: Option<u32>,
    /// The corrupted file and its original contents.
    corrupted: Option<(PathBuf, Vec<u8>)>,
    /// Sentences for the fault's record.
    effects: Vec<String>,
    /// Why the fault could not take effect.
    obstacle: Option<NoDiskEffect>,
}

impl NodeDisk {
    pub(super) fn new(folder: PathBuf, excuses: Arc<Excuses>) -> Self {
        let (state, may_exit_later, failed_call, has_hidden_writes) = Default::default();
        Self { folder, excuses, state, may_exit_later, failed_call, has_hidden_writes }
    }

    /// Injects a fault. `kill` is called if the fault needs to kill the node.
    pub(super) fn inject(&self, fault: DiskFault, kill: impl FnOnce() + Send + 'static) {
        let kill: Option<Box<dyn FnOnce() + Send>> = Some(Box::new(kill));
        *self.failed_call() = None;
        let mut state = self.state();
        let mut files = std::mem::take(&mut state.files);
        files.clear();
        let injected_ns = monotonic_ns();
        *state =
            FaultState { fault: Some(fault), injected_ns, kill, files, ..FaultState::default() };
        if let Some(kill) = state.kill.take_if(|_| fault.is_corruption()) {
            kill();
        }
    }

    /// Notes that the emulated disk is about to fail a call. Stopping is a correct response, now or later.
    pub(super) fn note_failed_call(&self, description: String) {
        self.excuses.begin();
        self.may_exit_later.store(true, Ordering::SeqCst);
        *self.failed_call() = Some(description);
    }

    /// Aims the fault that was just injected at the thread that is at the awaited step.
    pub(super) fn choose_thread(&self, thread: Option<u32>) {
        self.state().thread = thread;
    }

    /// Heals the fault. Returns false if data was lost or damaged; the fault then lasts until the node restarts.
    pub fn heal(&self) -> bool {
        let mut state = self.state();
        let needs_restart = |fault: DiskFault| {
            fault.is_corruption() || fault.ends_node() && state.first_ns.is_some()
        };
        if state.fault.is_some_and(needs_restart) {
            return false;
        }
        state.is_over = true;
        state.files.clear();
        true
    }

    /// Removes the data that never reached the disk. Call this just before the node starts.
    pub(super) fn start(&self) {
        let mut state = self.state();
        self.may_exit_later.store(false, Ordering::SeqCst);
        let is_torn = state.fault == Some(DiskFault::Torn);
        let effects = state.files.roll_back(is_torn);
        state.effects.extend(effects);
        // A slow disk stays slow across restarts.
        state.is_over |= state.fault.is_some_and(DiskFault::ends_node);
        // Refusing to start is a correct response to a corrupt file.
        if state.corrupted.is_some() {
            self.excuses.begin();
        }
    }

    /// Notes that the node's process has exited, and applies a pending corruption.
    pub(super) fn ended(&self, how: &str) {
        let mut state = self.state();
        let fault = state.fault.filter(|_| !state.is_over);
        let has_failed = matches!(fault, Some(DiskFault::Fails(_))) && state.first_ns.is_some();
        if has_failed || state.corrupted.is_some() {
            state.effects.push(format!("the server ended with {how}"));
        } else if let Some(fault) = fault.filter(|fault| fault.is_corruption()) {
            state.corrupt_newest_file(&self.folder, fault);
        }
    }

    pub(super) fn may_exit_later(&self) -> bool {
        self.may_exit_later.load(Ordering::SeqCst)
    }

    pub(super) fn is_corrupted(&self) -> bool {
        self.state().corrupted.is_some()
    }

    /// Restores the corrupted file. Returns false if there is none.
    pub(crate) fn restore(&self) -> bool {
        let mut state = self.state();
        let Some((path, bytes)) = state.corrupted.take() else { return false };
        self.excuses.end();
        state.effects.push(match fs::write(&path, bytes) {
            Ok(()) => "the original file was restored".into(),
            Err(error) => format!("{} could not be restored: {error}", path.display()),
        });
        true
    }

    /// Whether a node that answers requests can no longer reject a corrupted file. `has_read` says that it has had time to read
    /// its files, so that it has accepted the corruption.
    pub(crate) fn is_accepted(&self, has_read: bool) -> bool {
        let mut state = self.state();
        if state.corrupted.take_if(|_| has_read).is_some() {
            self.excuses.end();
            state.effects.push("the server started with the corrupt file".into());
        }
        state.corrupted.is_none()
    }

    /// Describes the fault's effects, or returns the reason why it has had none.
    pub fn effects(&self) -> Result<DiskEffect, NoDiskEffect> {
        let state = self.state();
        if state.fault.is_some_and(DiskFault::refuses_calls) {
            let description = self.failed_call().clone().ok_or(NoDiskEffect::NoCall)?;
            return Ok(DiskEffect { description });
        }
        if state.first_ns.is_none() {
            let is_blind = self.has_hidden_writes.load(Ordering::SeqCst);
            let reason = if is_blind { NoDiskEffect::HiddenWrites } else { NoDiskEffect::NoSync };
            return Err(state.obstacle.clone().unwrap_or(reason));
        }
        let syncs = match state.affected_syncs {
            1 => "1 sync".to_owned(),
            count => format!("{count} syncs"),
        };
        let summary = match state.fault {
            Some(DiskFault::Fails(errno)) => format!("{syncs} failed with {errno:?}"),
            Some(DiskFault::Slow(delay)) => {
                format!("{syncs} took {} ms longer", delay.as_millis())
            }
            Some(DiskFault::Hangs) => "its file calls waited until the end".to_owned(),
            Some(DiskFault::HaltsThread) => {
                "one thread waited in a file call until the end".to_owned()
            }
            Some(DiskFault::Torn) => "killed during a sync".to_owned(),
            _ => "a file was corrupted".to_owned(),
        };
        let effects = state.effects.iter().map(|effect| format!("; {effect}"));
        Ok(DiskEffect { description: summary + &effects.collect::<String>() })
    }

    /// Like [`Self::relative_name`], but the file need not exist yet, and a directory ends in `/`.
    pub(super) fn step_name(&self, file: &Path) -> Option<String> {
        let Some(name) = self.relative_name(file) else {
            let folder = self.relative_name(file.parent()?)?;
            return Some(Path::new(&folder).join(file.file_name()?).display().to_string());
        };
        Some(match name.as_str() {
            "" => "./".into(),
            _ if self.folder.join(&name).is_dir() => name + "/",
            _ => name,
        })
    }

    /// The path of a file relative to the data folder, or `None` if it is outside, like the node's log.
    fn relative_name(&self, file: &Path) -> Option<String> {
        let path = fs::read_link(file).or_else(|_| file.canonicalize()).ok()?;
        // Every sync gets here, and the folder rarely has a link in its path.
        let resolved = || path.strip_prefix(self.folder.canonicalize().ok()?).ok();
        let name = path.strip_prefix(&self.folder).ok().or_else(resolved)?;
        Some(name.display().to_string())
    }

    fn note_answer(&self, state: &mut FaultState, answer: Answer) -> Answer {
        // Stopping is a correct response to a failed sync. The excuse must begin before the node
        // receives the error.
        if answer.error.is_some() {
            self.excuses.begin();
        }
        // A fault takes effect only when it changes the result or the duration of a real sync.
        if answer != Answer::default() {
            state.first_ns.get_or_insert_with(monotonic_ns);
            state.affected_syncs += 1;
        }
        answer
    }

    fn failed_call(&self) -> MutexGuard<'_, Option<String>> {
        self.failed_call.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn state(&self) -> MutexGuard<'_, FaultState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Syncs for NodeDisk {
    fn answer(&self, file: Option<&Path>) -> Answer {
        let mut state = self.state();
        let Some(fault) = state.fault.filter(|_| !state.is_over) else { return Answer::default() };
        let name = file.and_then(|file| self.relative_name(file));
        let is_on_this_disk = file.is_none() || name.is_some();
        let answer = match fault {
            DiskFault::Slow(delay) if is_on_this_disk => Answer { after: delay, error: None },
            DiskFault::Torn if state.kill.is_none() => BLOCKED,
            DiskFault::Torn | DiskFault::Fails(_) => state.answer(fault, file, name),
            DiskFault::Slow(_)
            | DiskFault::Hangs
            | DiskFault::FailsOnce(_)
            | DiskFault::Full
            | DiskFault::HaltsThread
            | DiskFault::Flipped
            | DiskFault::Truncated => Answer::default(),
        };
        self.note_answer(&mut state, answer)
    }

    fn answer_write(&self, file: &Path, can_fail: bool) -> Answer {
        let mut state = self.state();
        let answer = match state.fault.filter(|_| !state.is_over) {
            _ if self.relative_name(file).is_none() => Answer::default(),
            Some(DiskFault::Slow(delay)) => Answer { after: delay, error: None },
            // Nothing is written, so there is nothing to roll back.
            Some(DiskFault::Fails(errno)) if can_fail => {
                Answer { after: FAILURE_DELAY, error: Some(errno as i32) }
            }
            _ => Answer::default(),
        };
        self.note_answer(&mut state, answer)
    }

    fn holds(&self, thread: u32) -> bool {
        let mut state = self.state();
        let is_held = match state.fault.filter(|_| !state.is_over) {
            Some(DiskFault::Hangs) => true,
            Some(DiskFault::HaltsThread) => *state.thread.get_or_insert(thread) == thread,
            _ => false,
        };
        if is_held {
            state.first_ns.get_or_insert_with(monotonic_ns);
        }
        is_held
    }

    fn observe(&self, thread: u32, file: Option<&Path>, effect: FileEffect) {
        self.state().files.observe(thread, file, effect);
    }
}

impl FaultState {
    /// Answers a sync during a fault that loses data.
    fn answer(&mut self, fault: DiskFault, path: Option<&Path>, name: Option<String>) -> Answer {
        let is_overdue = monotonic_ns() >= self.injected_ns + TEAR_WITHIN_NS;
        let is_hit = match path.map(|path| (path, self.files.track(path, name))) {
            Some((_, Ok(None))) => false,
            Some((_, Ok(Some(file)))) if fault == DiskFault::Torn => {
                file.sync_is_interrupted(is_overdue)
            }
            Some((path, Ok(Some(file)))) => file.sync_fails(path),
            // `syncfs` reports the errors of all files.
            None if self.first_ns.is_some() => true,
            // The descriptor is closed, or its process was killed: nothing is synced.
            Some((_, Err(error))) if error.kind() == io::ErrorKind::NotFound => false,
            unidentified => {
                if let Some((_, Err(error))) = unidentified {
                    self.obstacle = Some(NoDiskEffect::Inspect(error.into()));
                }
                self.files.checkpoint();
                false
            }
        };
        match fault {
            _ if !is_hit => Answer::default(),
            DiskFault::Fails(errno) => Answer { after: FAILURE_DELAY, error: Some(errno as i32) },
            _ => {
                self.kill.take().into_iter().for_each(|kill| kill());
                BLOCKED
            }
        }
    }

    /// Damages the most recently modified file. The node must be down.
    fn corrupt_newest_file(&mut self, folder: &Path, fault: DiskFault) {
        let entries = folders(folder).into_iter().filter_map(|folder| fs::read_dir(folder).ok());
        let written = entries.flatten().flatten().filter_map(|entry| {
            let metadata = entry.metadata().ok().filter(|it| it.is_file() && it.len() > 0)?;
            Some((metadata.modified().ok()?, entry.path()))
        });
        let Some((_, path)) = written.max() else {
            self.obstacle = Some(NoDiskEffect::NoFile);
            return;
        };
        let corrupted = fs::read(&path).and_then(|original| {
            let mut bytes = original.clone();
            let how = fault
                .corrupt(&mut bytes)
                .ok_or_else(|| io::Error::other("it has too little data"))?;
            fs::write(&path, bytes).map(|()| (original, how))
        });
        match corrupted {
            Ok((original, how)) => {
                let name = path.file_name().unwrap_or_default().display().to_string();
                self.effects.push(format!("in {name}, {how}"));
                self.corrupted = Some((path, original));
                self.first_ns = Some(monotonic_ns());
            }
            Err(error) => {
                self.obstacle = Some(NoDiskEffect::Corrupt { path, error: error.into() });
            }
        }
    }
}

/// Whether a log line contains the system's description of an error, ignoring case.
pub(crate) fn mentions_errno(line: &str, errno: Errno) -> bool {
    // Rust appends " (os error N)" to the description.
    let words = io::Error::from(errno).to_string().to_lowercase();
    words.split(" (").next().is_some_and(|words| line.to_lowercase().contains(words))
}
