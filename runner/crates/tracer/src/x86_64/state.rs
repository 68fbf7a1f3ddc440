//! The state of the tracer, which the scheduler and the handlers of calls share.

use std::collections::BTreeMap;
use std::fs::File;
use std::rc::Rc;
use std::time::Duration;

use nix::unistd::Pid;
use whitewater_redirect::WaitEvent;

use super::breakpoints::Coverage;
use super::delays::Delays;
use super::digest::Digest;
use super::file_times::FileTimes;
use super::hardware_random::RandomInstructions;
use super::network::Network;
use super::poller::{Poller, Source};
use super::private_folders::PrivateFolders;
use super::rarity::Visits;
use super::thread::{Process, Thread};
use super::timer::{Timer, TimerId};
use super::vdso::Vdso;
use crate::{Error, Host, Settings};

pub(super) struct Tracer<'a> {
    pub(super) settings: &'a Settings,
    pub(super) host: &'a mut dyn Host,
    /// The virtual monotonic clock.
    pub(super) now: i64,
    pub(super) root: Pid,
    /// The real CPU time that the root had used when it exited.
    pub(super) root_cpu: Duration,
    /// All scheduled threads but the running one, in the order in which their last turns ended.
    pub(super) threads: Vec<Thread>,
    /// The threads that serve a FUSE device. They run on demand, outside the schedule.
    pub(super) fuse_threads: Vec<Thread>,
    pub(super) processes: BTreeMap<Pid, Rc<Process>>,
    /// Processes that have exited and may not have been reaped, each with its parent.
    pub(super) zombies: Vec<(Pid, Option<Pid>)>,
    /// Events that arrived while the tracer waited for another thread.
    pub(super) early_events: BTreeMap<Pid, WaitEvent>,
    /// Whether the tracer has interrupted the running thread, because it blocked in the kernel.
    pub(super) has_interrupted: bool,
    pub(super) poller: Rc<Poller>,
    /// The watches that have become ready since threads were last woken, each with the process that ran then.
    pub(super) ready: Vec<(u64, Pid)>,
    /// The process that has the current or the latest turn.
    pub(super) running: Pid,
    pub(super) timers: BTreeMap<TimerId, Timer>,
    pub(super) network: Network,
    pub(super) file_times: FileTimes,
    pub(super) private_folders: PrivateFolders,
    /// The file systems in memory.
    pub(super) memory: Vec<File>,
    pub(super) random_instructions: RandomInstructions,
    pub(super) coverage: Coverage,
    pub(super) vdso: Vdso,
    pub(super) delays: Delays,
    pub(super) visits: Visits,
    pub(super) digest: Digest,
}

/// A handler's decision on a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// The kernel executes the call, which will not block.
    Execute,
    Return(i64),
    /// The thread waits until this time, or until something else wakes it.
    Wait(i64),
    /// Like `Wait`, but signals and descriptors do not wake it.
    Delay(i64),
    /// The thread is a FUSE thread that has no request to serve.
    AwaitRequest,
}

impl Step {
    pub(super) fn from_result(result: nix::Result<()>) -> Self {
        Self::fail(result.err().map_or(0, |it| it as i32))
    }

    pub(super) fn fail(errno: i32) -> Self {
        Self::Return((-errno).into())
    }
}

pub(super) type Handled = Result<Step, Error>;

impl Tracer<'_> {
    /// Reacts to what the threads have done without stopping, such as writes. Returns whether that may have made
    /// further descriptors ready.
    pub(super) fn catch_up(&mut self) -> Result<bool, Error> {
        self.network.advance_to(self.now)?;
        let mut has_relayed = false;
        for (source, events) in self.poller.changes()? {
            match source {
                Source::Watch(id) => self.ready.push((id, self.running)),
                Source::Files => self.file_times.update(self.now + self.settings.wall_offset()),
                Source::Socket(id) => {
                    self.network.on_change(id, events)?;
                    has_relayed = true;
                }
            }
        }
        Ok(has_relayed)
    }

    /// A full file system would look like a fault to the server, so the execution is ended instead.
    pub(super) fn check_memory(&self) -> Result<(), Error> {
        let sizes = self.memory.iter().filter_map(|it| nix::sys::statvfs::fstatvfs(it).ok());
        let used: u64 = sizes.map(|it| (it.blocks() - it.blocks_free()) * it.fragment_size()).sum();
        self.settings
            .memory_limit
            .filter(|it| used > *it)
            .map_or(Ok(()), |it| Err(Error::Memory(it)))
    }

    pub(super) fn uncontrolled(&self, process: &Process, what: impl Into<String>) -> Error {
        Error::Uncontrolled { moment: process.moment(self.now), what: what.into() }
    }
}
