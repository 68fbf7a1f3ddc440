//! Follows the creation and the exit of threads and processes.

use std::fs;
use std::path::Path;
use std::rc::Rc;

use nix::errno::Errno;
use nix::sys::ptrace;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::delays::NEVER;
use super::state::Tracer;
use super::thread::{Awaited, Process, Thread};
use super::timer::TimerId;
use crate::{Error, FOLDER, Frozen};

/// The code segment of a 64-bit process.
const LONG_MODE: u64 = 0x33;
/// The most crashes that are recorded for one label.
const CRASHES_MAX: usize = 32;

impl Tracer<'_> {
    pub(super) fn on_clone(&mut self, parent: &mut Thread, is_vfork: bool) -> Result<(), Error> {
        let id = Pid::from_raw(ptrace::getevent(parent.id)? as i32);
        self.next_event(id, &parent.process)?;
        let mut process = parent.process.clone();
        if !Path::new(&format!("/proc/{}/task/{id}", process.id)).exists() {
            process = Rc::new(Process::open(id, Some(&process), process.wall_offset)?);
            self.processes.insert(id, process.clone());
            self.coverage.on_fork(parent.process.id, id)?;
        }
        self.threads.push(Thread::new(id, process, parent.random.next())?);
        if is_vfork {
            (parent.due, parent.awaits) = (NEVER, Some(Awaited::Vfork(id)));
        }
        Ok(())
    }

    pub(super) fn on_exec(&mut self, thread: &mut Thread) -> Result<(), Error> {
        let process = thread.process.clone();
        self.threads.retain(|other| other.process.id != process.id);
        self.wake_all(Awaited::Vfork(process.id));
        self.timers.retain(|id, _| !matches!(id, TimerId::Posix(owner, _) if *owner == process.id));
        process.actions.take();
        if process.parent == Some(self.root) {
            let log = process.describe(2);
            let file = if log.starts_with(FOLDER) {
                log.into()
            } else {
                fs::read_link(format!("/proc/{}/exe", process.id))?
            };
            process
                .label
                .replace(file.file_stem().unwrap_or_default().to_string_lossy().into_owned());
        }
        if thread.registers.cs != LONG_MODE {
            return Err(
                self.uncontrolled(&process, "started a program that is not built for x86-64")
            );
        }
        self.random_instructions.trap(thread.id)?;
        self.coverage.on_exec(&process, self.host)?;
        self.vdso.install(thread)
    }

    pub(super) fn wake_all(&mut self, awaited: Awaited) {
        self.threads.iter_mut().filter(|it| it.awaits == Some(awaited)).for_each(Thread::wake);
    }

    pub(super) fn note_crash(&mut self, process: &Process) {
        let (crashes, crash) = (&mut self.digest.summary.crashes, process.moment(self.now));
        if crashes.iter().filter(|it| it.label == crash.label).count() < CRASHES_MAX {
            crashes.push(crash);
        }
    }

    pub(super) fn after_thread_exit(&mut self, process: &Process) -> Result<(), Error> {
        self.wake_changed_futexes(process);
        self.reap_killed()
    }

    /// When a thread exits, the kernel changes the futex on which it is joined, and those of its robust mutexes.
    fn wake_changed_futexes(&mut self, process: &Process) {
        for thread in &mut self.threads {
            if let Some(Awaited::Futex { address, value, is_shared, .. }) = thread.awaits
                && (is_shared || thread.process.id == process.id)
                && thread.integer(address) != Ok(value)
            {
                thread.wake();
            }
        }
    }

    /// Waits until all threads of a dying process are gone, so that its descriptors close at a known step.
    pub(super) fn reap(&mut self, process: &Process) -> Result<(), Error> {
        if self.processes.remove(&process.id).is_none() || process.is_root() {
            return Ok(());
        }
        let mut threads: Vec<Thread> =
            self.threads.extract_if(.., |it| it.process.id == process.id).collect();
        threads.sort_by_key(|it| it.id == process.id);
        for thread in &threads {
            match self.next_event(thread.id, process) {
                // Its exit is how the tracer learned of the death.
                Err(error) if error.errno() == Some(libc::ECHILD) => {}
                result => drop(result?),
            }
        }
        drop(threads);
        self.coverage.on_exit(process.id);
        process.supervisor.take();
        self.timers.retain(|id, _| !matches!(id, TimerId::Interval(owner, _) | TimerId::Posix(owner, _) if *owner == process.id));
        self.wake_changed_futexes(process);
        // Its zombies are now children of the tracer.
        self.collect_events();
        self.early_events.retain(|_, event| !event.has_exited);
        self.zombies.push((process.id, process.parent));
        self.zombies.retain(|(zombie, _)| kill(*zombie, None).is_ok());
        self.wake_all(Awaited::Vfork(process.id));
        self.wake_all(Awaited::ChildExit);
        self.reap_killed()?;
        self.announce_signal(|it| {
            Some(it.process.id) == process.parent || it.process.parent == Some(process.id)
        });
        Ok(())
    }

    /// Reaps the processes that the kernel has killed, for example because their parent died.
    pub(super) fn reap_killed(&mut self) -> Result<(), Error> {
        let is_killed =
            |it: &&Thread| it.id == it.process.id && ptrace::getevent(it.id) == Err(Errno::ESRCH);
        let killed: Vec<_> =
            self.threads.iter().filter(is_killed).map(|it| it.process.clone()).collect();
        killed.iter().try_for_each(|process| self.reap(process))
    }

    /// Stops all processes but the root with SIGSTOP, and releases them for a debugger. Returns only on failure.
    pub(super) fn freeze(&mut self) -> Result<(), Error> {
        let others = || self.processes.values().filter(|it| !it.is_root());
        others().try_for_each(|process| kill(process.id, Signal::SIGSTOP))?;
        for thread in self.threads.iter_mut().filter(|it| !it.process.is_root()) {
            if thread.is_in_call {
                self.vdso.leave(thread)?;
                thread.set_result((-libc::EINTR).into())?;
            }
            ptrace::detach(thread.id, None)?;
        }
        let processes = others().map(|process| process.moment(self.now)).collect();
        let (namespace, divergence) =
            (fs::read_link("/proc/self/ns/pid")?, self.digest.finish()?.divergence);
        self.host.frozen(Frozen { namespace, processes, divergence })?;
        loop {
            // A debugger may read files that are mapped from a FUSE file system.
            self.serve_fuse()?;
            nix::unistd::pause();
        }
    }
}
