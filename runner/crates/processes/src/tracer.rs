//! The ptrace(2) event loop for processes whose clocks were changed.
//!
//! It forwards signals, keeps SIGSTOP and SIGCONT working, follows new threads and processes, and
//! translates the deadlines that the filter in [`crate::deadline`] reports. Other system calls are
//! not stopped. All methods must be called from one thread, as ptrace requires.
//!
//! Errors from ptrace requests are mostly ignored: they mean that the thread was killed, and its
//! exit is then the next event.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use nix::libc::{self, user_regs_struct};
use nix::sys::ptrace::{self, Options};
use nix::unistd::Pid;
use whitewater_redirect::{WaitEvent, resume_traced, wait_event};

use crate::clock::Clocks;
use crate::deadline::Deadline;
use crate::process_tree;
use crate::vdso::Image;

/// How long the threads of a process may take to stop.
const STOP_WITHIN: Duration = Duration::from_secs(10);
/// The pause between polls while waiting with a time limit, which waitid(2) does not offer.
const POLL: Duration = Duration::from_micros(50);
/// The stop signal that marks the return from a system call (`PTRACE_O_TRACESYSGOOD`).
const SYSCALL_STOP: i32 = libc::SIGTRAP | 0x80;
/// Wait only for the calling thread's own tracees and children.
const OWN: i32 = libc::__WALL | libc::__WNOTHREAD;
const OPTIONS: Options = Options::PTRACE_O_TRACESECCOMP
    .union(Options::PTRACE_O_TRACESYSGOOD)
    .union(Options::PTRACE_O_TRACECLONE)
    .union(Options::PTRACE_O_TRACEFORK)
    .union(Options::PTRACE_O_TRACEVFORK)
    .union(Options::PTRACE_O_TRACEEXEC);

/// The traced threads that are stopped by a signal such as SIGSTOP.
#[derive(Clone, Debug, Default)]
pub(crate) struct Paused(Arc<Mutex<BTreeSet<Pid>>>);

impl Paused {
    pub(crate) fn contains(&self, thread: Pid) -> bool {
        self.lock().contains(&thread)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<Pid>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(crate) struct Tracer {
    /// The runner's direct child. Another thread reaps it.
    child: Pid,
    threads: BTreeMap<Pid, Thread>,
    /// The threads that are to stop and stay stopped, and whether each has stopped yet.
    holding: BTreeMap<Pid, bool>,
    /// The processes that have the seccomp filter.
    filtered: BTreeSet<Pid>,
    paused: Paused,
}

#[derive(Default)]
struct Thread {
    /// A cached copy of the clock settings in its vDSO.
    clocks: Option<Clocks>,
    /// The registers before its current system call was modified.
    original: Option<user_regs_struct>,
    /// The skewed and the host deadline of a wait that is in progress or about to be restarted.
    /// A clock change does not move such a wait.
    waiting: Option<(i128, i128)>,
}

impl Thread {
    /// The host deadline of the thread's current system call, if it has a deadline.
    fn translate(&mut self, id: Pid, registers: user_regs_struct) -> Option<(Deadline, i128)> {
        let deadline = Deadline::read(id, registers)?;
        let load = || {
            Image::load(id.as_raw()).ok().and_then(|(_, image)| image.clocks).unwrap_or_default()
        };
        let host_ns = match self.waiting {
            Some((skewed_ns, host_ns)) if skewed_ns == deadline.skewed_ns => host_ns,
            _ => deadline.host_ns(*self.clocks.get_or_insert_with(load)),
        };
        self.waiting = Some((deadline.skewed_ns, host_ns));
        Some((deadline, host_ns))
    }

    fn enter_call(&mut self, id: Pid) -> nix::Result<()> {
        let registers = ptrace::getregs(id)?;
        self.original = Some(registers);
        let Some((deadline, host_ns)) = self.translate(id, registers) else { return Ok(()) };
        deadline.replace(id, registers, host_ns)
    }

    fn leave_call(&mut self, id: Pid) -> nix::Result<()> {
        let Some(original) = self.original.take() else { return Ok(()) };
        let registers = ptrace::getregs(id)?;
        self.waiting = self.waiting.filter(|_| will_restart(&registers));
        ptrace::setregs(id, user_regs_struct { rax: registers.rax, ..original })
    }
}

/// Whether the kernel will repeat the interrupted system call with its original arguments
/// (`ERESTARTSYS`, `ERESTARTNOINTR` or `ERESTARTNOHAND`).
fn will_restart(registers: &user_regs_struct) -> bool {
    (-514..=-512).contains(&registers.rax.cast_signed())
}

impl Tracer {
    pub(crate) fn new(child: Pid, paused: Paused) -> Self {
        let (threads, holding, filtered) = Default::default();
        Self { child, threads, holding, filtered, paused }
    }

    /// Handles events until `waker`, a child of this thread, exits, or nothing is left to trace.
    pub(crate) fn serve_until(&mut self, waker: Option<Pid>) {
        loop {
            match wait_event(None, libc::WEXITED | libc::WNOWAIT | OWN) {
                Ok(Some(event)) if Some(Pid::from_raw(event.thread)) == waker => return,
                Ok(Some(event)) if self.take(event) => {}
                Err(error) if error.kind() != io::ErrorKind::Interrupted => return,
                _ => thread::sleep(POLL),
            }
        }
    }

    /// Handles events for a short time.
    pub(crate) fn serve_for(&mut self, time: Duration) {
        let end = Instant::now() + time;
        while self.poll().is_ok() && Instant::now() < end {}
    }

    /// Handles one pending event, or pauses briefly if there is none. Fails once the child has exited.
    fn poll(&mut self) -> io::Result<()> {
        let flags = libc::WEXITED | libc::WNOWAIT | libc::WNOHANG | OWN;
        match wait_event(None, flags) {
            Ok(Some(event)) if !self.take(event) => return Err(io::Error::other("it has exited")),
            Ok(Some(_)) => {}
            Ok(None) | Err(_) => thread::sleep(POLL),
        }
        Ok(())
    }

    /// Consumes and handles an event that was only peeked at. Returns false for the exit of the
    /// child, which must be left to its waiter thread.
    fn take(&mut self, peeked: WaitEvent) -> bool {
        let id = Pid::from_raw(peeked.thread);
        if peeked.has_exited && id == self.child {
            return false;
        }
        let kind = if peeked.has_exited { libc::WEXITED } else { libc::WSTOPPED };
        match wait_event(Some(peeked.thread), kind | libc::WNOHANG | OWN) {
            Ok(Some(event)) if event.has_exited => {
                self.threads.remove(&id);
                self.holding.remove(&id);
                self.filtered.remove(&id);
                self.paused.lock().remove(&id);
            }
            Ok(Some(event)) => self.handle_stop(id, event.status & 0xff, event.status >> 8),
            Ok(None) | Err(_) => {}
        }
        true
    }

    fn handle_stop(&mut self, id: Pid, signal: i32, event: i32) {
        if let Some(has_stopped) = self.holding.get_mut(&id) {
            *has_stopped = event == libc::PTRACE_EVENT_STOP;
            if *has_stopped {
                return;
            }
            // Any other kind of stop cancels a pending interrupt.
            let _ = ptrace::interrupt(id);
        }
        let is_paused = event == libc::PTRACE_EVENT_STOP && signal != libc::SIGTRAP;
        if is_paused {
            self.paused.lock().insert(id);
            return drop(resume_traced(id.as_raw(), None));
        }
        self.paused.lock().remove(&id);
        let thread = self.threads.entry(id).or_default();
        let mut deliver = 0;
        match (event, signal) {
            (libc::PTRACE_EVENT_SECCOMP, _) => {
                let _ = thread.enter_call(id);
                let _ = ptrace::syscall(id, None);
                return;
            }
            (libc::PTRACE_EVENT_EXEC, _) => *thread = Thread::default(),
            (0, SYSCALL_STOP) => _ = thread.leave_call(id),
            (0, _) => deliver = signal,
            _ => {}
        }
        let _ = resume_traced(id.as_raw(), Some(deliver));
    }

    /// Stops every thread of a process until [`Tracer::release`], attaching to it if necessary.
    pub(crate) fn hold(&mut self, process: Pid) -> io::Result<()> {
        let end = Instant::now() + STOP_WITHIN;
        // A thread that still runs may start another one, so list them until nothing changes.
        while self.interrupt_new_threads(process)? {
            while self.holding.values().any(|has_stopped| !has_stopped) {
                if Instant::now() >= end {
                    return Err(io::ErrorKind::TimedOut.into());
                }
                self.poll()?;
                // A thread that calls exec loses its ID without an exit event.
                self.holding.retain(|id, has_stopped| *has_stopped || is_alive(*id));
            }
        }
        Ok(())
    }

    fn interrupt_new_threads(&mut self, process: Pid) -> io::Result<bool> {
        let before = self.holding.len();
        for entry in fs::read_dir(format!("/proc/{process}/task"))? {
            let id = entry?.file_name().to_str().and_then(|name| name.parse().ok());
            let Some(id) = id.map(Pid::from_raw).filter(|id| !self.holding.contains_key(id)) else {
                continue;
            };
            let attach = |_| ptrace::seize(id, OPTIONS).and_then(|()| ptrace::interrupt(id));
            match ptrace::interrupt(id).or_else(attach) {
                _ if !is_alive(id) => {}
                Ok(()) => _ = self.holding.insert(id, false),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(self.holding.len() > before)
    }

    /// The threads that [`Tracer::hold`] has stopped.
    pub(crate) fn held(&self) -> impl Iterator<Item = Pid> {
        self.holding.iter().filter(|(_, has_stopped)| **has_stopped).map(|(id, _)| *id)
    }

    /// Lets the held threads continue.
    pub(crate) fn release(&mut self) {
        for id in self.held() {
            // Stopping once more shows whether the process is paused and must stay so.
            let _ = ptrace::interrupt(id);
            let _ = resume_traced(id.as_raw(), Some(0));
        }
        self.holding.clear();
    }

    /// Runs a held thread until it is about to receive a signal, and returns that signal.
    pub(crate) fn run_to_signal(&self, id: Pid) -> io::Result<i32> {
        let thread = Some(id.as_raw());
        resume_traced(id.as_raw(), Some(0))?;
        let end = Instant::now() + STOP_WITHIN;
        while Instant::now() < end {
            match wait_event(thread, libc::WSTOPPED | libc::WNOHANG | OWN)? {
                Some(event) if event.status >> 8 == 0 => return Ok(event.status),
                Some(_) => resume_traced(id.as_raw(), Some(0))?,
                None => thread::sleep(POLL),
            }
        }
        Err(io::ErrorKind::TimedOut.into())
    }

    /// Delivers the signal that [`Tracer::run_to_signal`] returned, and stops the thread again.
    pub(crate) fn deliver(&mut self, process: Pid, id: Pid, signal: i32) -> io::Result<()> {
        self.holding.remove(&id);
        ptrace::interrupt(id)?;
        resume_traced(id.as_raw(), Some(signal))?;
        self.hold(process)
    }

    /// Pins the deadlines of the held threads' current waits, and drops the cached clocks.
    pub(crate) fn before_clock_change(&mut self) {
        for id in self.held().collect::<Vec<_>>() {
            let thread = self.threads.entry(id).or_default();
            if let Some(registers) = ptrace::getregs(id).ok().filter(will_restart) {
                thread.translate(id, registers);
            }
            thread.clocks = None;
        }
    }

    pub(crate) fn is_filtered(&self, process: Pid) -> bool {
        self.filtered.contains(&process)
    }

    pub(crate) fn mark_filtered(&mut self, process: Pid) {
        self.filtered.insert(process);
    }
}

fn is_alive(thread: Pid) -> bool {
    process_tree::state(thread.as_raw().unsigned_abs())
        .is_some_and(|state| !matches!(state, 'Z' | 'X'))
}
