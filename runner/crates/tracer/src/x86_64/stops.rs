//! Waits for the running thread to stop. This is the only place where the tracer looks at real time.
//!
//! A thread that does not stop may be blocked in a call that is not intercepted, may wait for a FUSE thread, or may
//! spin. How soon the tracer notices that has no effect on the execution.

use std::fs;
use std::io::ErrorKind;
use std::os::fd::AsFd;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use nix::poll::PollFlags;
use nix::sys::ptrace;
use nix::unistd::Pid;
use whitewater_redirect::{WaitEvent, resume_traced, wait_event};

use super::poller::poll_now;
use super::state::{Step, Tracer};
use super::thread::{Process, Thread};
use super::{instructions, kernel, procfs};
use crate::Error;

pub(super) const TICK_MICROSECONDS: i64 = 2_000;
pub(super) const ANY_EVENT: i32 = libc::WEXITED | libc::WSTOPPED | libc::__WALL;
/// The calls that write the data that their arguments point to.
pub(super) const WRITES: [i64; 4] =
    [libc::SYS_write, libc::SYS_writev, libc::SYS_sendto, libc::SYS_sendmsg];
/// Other calls that may wait for another thread, and can be interrupted and tried again.
const RETRIED: [i64; 6] = [
    libc::SYS_flock,
    libc::SYS_fcntl,
    libc::SYS_splice,
    libc::SYS_sendmmsg,
    libc::SYS_connect,
    libc::SYS_semop,
];
/// The CPU time without a stop after which the tracer looks whether a thread spins.
const FIRST_PROBE: Duration = Duration::from_millis(200);
/// A valid segment selector. `vdso.s` recognizes FUSE threads by it.
const FUSE_MARK: u64 = 0x2b;

/// What the tracer has seen of a thread that has not stopped yet.
#[derive(Default)]
pub(super) struct Watchdog {
    ticks: u64,
    ticks_asleep: u64,
    first_cpu_time: Option<Duration>,
    probes: u32,
    may_preempt: bool,
}

impl Watchdog {
    /// One that also interrupts a thread that computes for a long time.
    pub(super) fn preempting() -> Self {
        Self { may_preempt: true, ..Self::default() }
    }

    pub(super) fn has_preempted(&self) -> bool {
        self.probes > 0
    }
}

impl Tracer<'_> {
    pub(super) fn next_event(
        &mut self,
        thread: Pid,
        process: &Process,
    ) -> Result<WaitEvent, Error> {
        self.watch(thread, process, &mut Watchdog::default())
    }

    pub(super) fn watch(
        &mut self,
        thread: Pid,
        process: &Process,
        watchdog: &mut Watchdog,
    ) -> Result<WaitEvent, Error> {
        loop {
            // A request that comes between this and the wait is served at the next tick.
            while self.serve_fuse()? {}
            if let Some(event) = self.early_events.remove(&thread) {
                return Ok(event);
            }
            match wait_event(Some(thread.as_raw()), ANY_EVENT) {
                Ok(Some(event)) => return Ok(event),
                Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error.into()),
                _ if !kernel::HAS_TICKED.swap(false, Relaxed) => continue,
                _ => {}
            }
            self.check_memory()?;
            watchdog.ticks += 1;
            if watchdog.ticks > 1 {
                // The exit of a main thread is reported only after those of the other threads.
                self.collect_events();
                self.inspect(thread, process, watchdog)?;
            }
        }
    }

    pub(super) fn collect_events(&mut self) {
        while let Ok(Some(event)) = wait_event(None, ANY_EVENT | libc::WNOHANG) {
            self.early_events.insert(Pid::from_raw(event.thread), event);
        }
    }

    fn inspect(
        &mut self,
        thread: Pid,
        process: &Process,
        watchdog: &mut Watchdog,
    ) -> Result<(), Error> {
        let limit = Duration::from_millis(self.settings.spin_limit_ms);
        let Some((number, descriptor)) = blocking_call(thread) else {
            let Ok(used) = process.real_cpu_time() else {
                return Ok(());
            };
            let used = used.saturating_sub(*watchdog.first_cpu_time.get_or_insert(used));
            if watchdog.may_preempt && used > FIRST_PROBE * 3_u32.pow(watchdog.probes) {
                watchdog.probes += 1;
                return Ok(ptrace::interrupt(thread)?);
            } else if used < limit {
                return Ok(());
            }
            let name = fs::read_to_string(format!("/proc/{thread}/comm")).unwrap_or_default();
            let what = format!(
                "began to spin (its thread `{}` used {limit:?} of CPU time without waiting, in a loop whose rounds differ)",
                name.trim()
            );
            return Err(self.uncontrolled(process, what));
        };
        if self.serve_fuse()? {
            return Ok(());
        }
        if RETRIED.contains(&number)
            || WRITES.contains(&number) && procfs::can_block(process, descriptor)
        {
            self.has_interrupted = true;
            return Ok(ptrace::interrupt(thread)?);
        }
        watchdog.ticks_asleep += 1;
        if Duration::from_micros(watchdog.ticks_asleep * TICK_MICROSECONDS as u64) < limit {
            return Ok(());
        }
        let call = match number {
            libc::SYS_open | libc::SYS_openat => "opening a FIFO or a device".to_owned(),
            libc::SYS_read => format!("reading {}", process.describe(descriptor)),
            _ => format!("the unsupported system call {number}"),
        };
        Err(self.uncontrolled(process, format!("blocked in {call}")))
    }

    pub(super) fn add_fuse_thread(&mut self, mut thread: Thread) -> Result<(), Error> {
        // It runs at no fixed point, so it must not take a signal such as SIGCHLD away from the other threads.
        kernel::change_signal_mask(thread.id, |_| !procfs::SignalSets::bit(libc::SIGSEGV))?;
        thread.registers.es = FUSE_MARK;
        thread.store_registers()?;
        kernel::interrupt_on_input(thread.call.watched[0].as_fd())?;
        kernel::HAS_INPUT.store(true, Relaxed);
        self.fuse_threads.push(thread);
        Ok(())
    }

    /// Lets the FUSE threads answer all requests, and returns whether there were any. The kernel's caches decide which
    /// requests there are, so they take no virtual time and are not part of the digest.
    pub(super) fn serve_fuse(&mut self) -> Result<bool, Error> {
        if self.fuse_threads.is_empty() || !kernel::HAS_INPUT.swap(false, Relaxed) {
            return Ok(false);
        }
        let (mut threads, mut has_any) = (std::mem::take(&mut self.fuse_threads), false);
        loop {
            let mut devices: Vec<_> = threads.iter().flat_map(Thread::watched).collect();
            poll_now(&mut devices)?;
            let Some(index) = devices.iter().position(|it| it.any() != Some(false)) else { break };
            if devices[index].revents() == Some(PollFlags::POLLIN) {
                self.serve_request(&mut threads[index])?;
            } else {
                // The file system has been unmounted.
                self.threads.push(threads.remove(index));
            }
            has_any = true;
        }
        self.fuse_threads = threads;
        Ok(has_any)
    }

    /// Runs a FUSE thread until it reads its device again.
    fn serve_request(&mut self, thread: &mut Thread) -> Result<(), Error> {
        let device = thread.arguments()[0];
        loop {
            resume_traced(thread.id.as_raw(), Some(std::mem::take(&mut thread.signal)))?;
            let event = self.next_event(thread.id, &thread.process)?;
            thread.load_registers()?;
            let [first, second, ..] = thread.arguments();
            match (event.status >> 8, thread.number()) {
                (0, _)
                    if event.status == libc::SIGSEGV
                        && instructions::emulate(thread, self.now)? => {}
                (0, _) => thread.signal = event.status,
                (_, libc::SYS_read) if first == device => return Ok(()),
                (_, libc::SYS_clock_nanosleep | libc::SYS_nanosleep) => thread.set_result(0)?,
                (_, libc::SYS_futex) => match self.futex(thread)? {
                    Step::Return(result) => thread.set_result(result)?,
                    _ => {
                        return Err(self.uncontrolled(&thread.process, "blocked its emulated disk"));
                    }
                },
                (_, libc::SYS_getrandom) => {
                    thread.write_random(first, second).and_then(|it| thread.set_result(it))?
                }
                _ => {}
            }
        }
    }
}

/// The number and first argument of the call in which a thread sleeps.
fn blocking_call(thread: Pid) -> Option<(i64, u64)> {
    let read = |name: &str| fs::read_to_string(format!("/proc/{thread}/task/{thread}/{name}")).ok();
    let sleeps = || read("stat")?.rsplit_once(") ")?.1.starts_with('S').then_some(());
    // The state alone is not enough: a thread has it while it only prepares to sleep.
    let call = sleeps().and_then(|()| read("syscall"))?;
    let mut words = call.split(' ');
    let number = words.next()?.parse().ok()?;
    let first = u64::from_str_radix(words.next()?.trim_start_matches("0x"), 16).ok()?;
    sleeps().filter(|()| read("syscall").as_ref() == Some(&call)).map(|()| (number, first))
}
