//! Changes the clocks of a running process, whatever language it is written in.
//!
//! The process is stopped for about a millisecond while its vDSO is patched (see [`crate::vdso`]).
//! One of its threads is then made to read the clock, which proves that the change took effect.
//! Forked children inherit the skewed clocks; a program started with `exec` has the host's.
//!
//! The process stays traced until it exits, because its absolute deadlines must be translated to
//! host time (see [`crate::deadline`]).

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::process::{ChildStdin, Command, Stdio};
use std::sync::{Mutex, mpsc};
use std::thread;
use std::time::Duration;

use nix::libc::{self, user_regs_struct};
use nix::sys::ptrace;
use nix::time::{ClockId, clock_gettime};
use nix::unistd::Pid;

use crate::clock::{ClockChange, ClockReading, Clocks};
use crate::deadline;
use crate::process_tree::pid_of;
use crate::tracer::{Paused, Tracer};
use crate::vdso::{Image, VdsoError};

/// How long a clock runs at its new speed before it is read back.
const SPEED_SAMPLE: Duration = Duration::from_millis(2);
/// How often to retry if a thread is stopped inside the instructions that are to be patched.
const ATTEMPTS: u32 = 100;

/// Why the clocks of a process were not changed, or not as requested.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ClockError {
    #[error("cannot start the tracer thread: {0}")]
    Thread(io::Error),
    #[error("the tracer thread cannot start /bin/sh")]
    NoShell,
    #[error("cannot stop it with ptrace: {0}")]
    Stop(io::Error),
    #[error(transparent)]
    Vdso(#[from] VdsoError),
    #[error("cannot read registers: {0}")]
    Registers(nix::Error),
    #[error("a thread was reading the clock each time the process was stopped")]
    AlwaysReading,
    #[error("cannot read the clock: {0}")]
    HostClock(nix::Error),
    #[error("cannot patch its vDSO: {0}")]
    Patch(io::Error),
    #[error("cannot intercept its timed waits: {0}")]
    Filter(io::Error),
    #[error("cannot make it read its clock: {0}")]
    ReadBack(io::Error),
    #[error("its patched clock is off by an unexpected {off_ms} ms")]
    Mismatch { off_ms: i64 },
}

/// A handle to the thread that traces one child and its descendants.
#[derive(Debug)]
pub(crate) struct ClockControl {
    /// The tracer thread blocks in waitid(2), which a channel cannot interrupt. So it keeps an idle
    /// child process and sends us that child's stdin; closing the pipe wakes the thread.
    wakers: Mutex<mpsc::Receiver<ChildStdin>>,
    requests: mpsc::Sender<(Pid, ClockChange, mpsc::Sender<ChangeResult>)>,
    paused: Paused,
}

type ChangeResult = Result<Option<ClockReading>, ClockError>;

impl ClockControl {
    /// Starts the tracer thread. The caller remains responsible for reaping `child`.
    pub(crate) fn start(child: u32) -> Result<Self, ClockError> {
        let (requests, inbox) = mpsc::channel::<(Pid, ClockChange, mpsc::Sender<ChangeResult>)>();
        let (ready, wakers) = mpsc::channel();
        let paused = Paused::default();
        let mut tracer = Tracer::new(pid_of(child), paused.clone());
        let work = move || {
            loop {
                let mut idle = Command::new("/bin/sh");
                // Its own process group keeps Ctrl-C away from it.
                let idle = idle.args(["-c", "read line"]).process_group(0).stdin(Stdio::piped());
                let Ok(mut idle) = idle.stdout(Stdio::null()).stderr(Stdio::null()).spawn() else {
                    drop(ready);
                    // The tracees still depend on us.
                    return tracer.serve_until(None);
                };
                let _ = idle.stdin.take().map(|waker| ready.send(waker));
                tracer.serve_until(Some(pid_of(idle.id())));
                let _ = idle.wait();
                let Ok((process, change, reply)) = inbox.recv() else { return };
                let _ = reply.send(change_clocks(&mut tracer, process, change));
            }
        };
        let thread = thread::Builder::new().name("tracer".into()).spawn(work);
        thread.map_err(ClockError::Thread)?;
        Ok(Self { wakers: wakers.into(), requests, paused })
    }

    /// Changes the clocks of a process and reads the changed clock back. Returns `None` if asked
    /// to reset a clock that was never changed.
    pub(crate) fn change_clocks(&self, pid: u32, change: ClockChange) -> ChangeResult {
        let gone = || ClockError::NoShell;
        let wakers = self.wakers.lock().map_err(|_| gone())?;
        let waker = wakers.recv().map_err(|_| gone())?;
        let (reply, result) = mpsc::channel();
        self.requests.send((pid_of(pid), change, reply)).map_err(|_| gone())?;
        drop(waker);
        result.recv().map_err(|_| gone())?
    }

    /// Whether a traced process is stopped by a signal such as SIGSTOP.
    pub(crate) fn is_paused(&self, pid: u32) -> bool {
        self.paused.contains(pid_of(pid))
    }
}

fn change_clocks(tracer: &mut Tracer, process: Pid, change: ClockChange) -> ChangeResult {
    for _ in 0..ATTEMPTS {
        let result =
            StoppedProcess::new(tracer, process).and_then(|mut held| match held.image.clocks {
                None if change == ClockChange::Right => Ok(Some(None)),
                _ if held.is_in_patched_code()? => Ok(None),
                _ => held.change(change).map(|reading| Some(Some(reading))),
            });
        tracer.release();
        if let Some(reading) = result? {
            return Ok(reading);
        }
        tracer.serve_for(Duration::from_micros(200));
    }
    Err(ClockError::AlwaysReading)
}

fn host_ns(clock: ClockId) -> Result<i64, ClockError> {
    let time = clock_gettime(clock).map_err(ClockError::HostClock)?;
    Ok(time.tv_sec() * 1_000_000_000 + time.tv_nsec())
}

/// A process whose threads are all stopped.
struct StoppedProcess<'a> {
    tracer: &'a mut Tracer,
    process: Pid,
    memory: File,
    /// The address of the vDSO.
    base: u64,
    image: Image,
}

impl<'a> StoppedProcess<'a> {
    fn new(tracer: &'a mut Tracer, process: Pid) -> Result<Self, ClockError> {
        tracer.hold(process).map_err(ClockError::Stop)?;
        let memory = File::options().read(true).write(true).open(format!("/proc/{process}/mem"));
        let (base, image) = Image::load(process.as_raw())?;
        Ok(Self { tracer, process, memory: memory.map_err(ClockError::Stop)?, base, image })
    }

    fn is_in_patched_code(&self) -> Result<bool, ClockError> {
        for thread in self.tracer.held() {
            let registers = ptrace::getregs(thread);
            let registers = registers.map_err(ClockError::Registers)?;
            let offset = registers.rip.checked_sub(self.base).and_then(|it| it.try_into().ok());
            if offset.is_some_and(|offset| self.image.is_inside_patch(offset)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn change(&mut self, change: ClockChange) -> Result<ClockReading, ClockError> {
        let clock = match change {
            ClockChange::Leap(_) => ClockId::CLOCK_MONOTONIC,
            ClockChange::Jump(_) | ClockChange::Speed(_) | ClockChange::Right => {
                ClockId::CLOCK_REALTIME
            }
        };
        let old = self.image.clocks.unwrap_or_default();
        if !self.tracer.is_filtered(self.process) {
            // The filter is installed through the patched code, with the clocks still unchanged.
            self.patch(old)?;
            let installed = self.install_filter();
            installed.map_err(ClockError::Filter)?;
            self.tracer.mark_filtered(self.process);
        }
        self.tracer.before_clock_change();
        let changed_ns = host_ns(clock)?;
        let clocks = old.after(change, changed_ns);
        self.patch(clocks)?;
        if let ClockChange::Speed(_) = change {
            thread::sleep(SPEED_SAMPLE);
        }
        let before_ns = host_ns(clock)?;
        let read = self.read_clock(clock);
        let read_ns = read.map_err(ClockError::ReadBack)?;
        let skew = clocks.affected_by(change);
        if !(skew.at(before_ns)..=skew.at(host_ns(clock)?)).contains(&read_ns) {
            let off_ms = (read_ns - before_ns) / 1_000_000;
            return Err(ClockError::Mismatch { off_ms });
        }
        Ok(ClockReading { ahead_ns: read_ns - before_ns, after_ns: before_ns - changed_ns })
    }

    fn patch(&self, clocks: Clocks) -> Result<(), ClockError> {
        self.image.patches(clocks).into_iter().try_for_each(|(offset, piece)| {
            let written = self.memory.write_all_at(&piece, self.address(offset));
            written.map_err(ClockError::Patch)
        })
    }

    fn address(&self, offset: usize) -> u64 {
        self.base + offset as u64
    }

    fn install_filter(&mut self) -> io::Result<()> {
        let syscall = self.address(self.image.syscall());
        let mut call =
            |number: i64, frame: &dyn Fn(u64) -> Vec<u8>, arguments: &dyn Fn(u64) -> [u64; 3]| {
                let prepare = |registers: &mut user_regs_struct, address| {
                    (registers.rip, registers.rax) = (syscall, number.cast_unsigned());
                    [registers.rdi, registers.rsi, registers.rdx] = arguments(address);
                    (registers.r10, registers.r8) = (0, 0);
                };
                match self.execute(frame, &prepare)?.0 {
                    0 => Ok(()),
                    errno @ -4_095..0 => Err(io::Error::from_raw_os_error(-errno as i32)),
                    thread => {
                        Err(io::Error::other(format!("thread {thread} has its own seccomp filter")))
                    }
                }
            };
        call(libc::SYS_prctl, &|_| Vec::new(), &|_| [libc::PR_SET_NO_NEW_PRIVS as u64, 1, 0])?;
        let flags = libc::SECCOMP_FILTER_FLAG_TSYNC | libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW;
        let arguments = |address| [libc::SECCOMP_SET_MODE_FILTER.into(), flags, address];
        call(libc::SYS_seccomp, &deadline::filter_at, &arguments)
    }

    fn read_clock(&mut self, clock: ClockId) -> io::Result<i64> {
        let function = self.address(self.image.clock_gettime());
        let trap = self.address(self.image.trap());
        // Padding that aligns the stack, the return address, and a `timespec`.
        let frame = |_| [0, trap, 0, 0].map(u64::to_le_bytes).concat();
        let prepare = |registers: &mut user_regs_struct, address| {
            (registers.rip, registers.rsp) = (function, address + 8);
            (registers.rdi, registers.rsi) = (clock.as_raw() as u64, address + 16);
        };
        let (_, frame) = self.execute(&frame, &prepare)?;
        let word = |index: usize| i64::from_le_bytes(frame.as_chunks().0[index]);
        Ok(word(2) * 1_000_000_000 + word(3))
    }

    /// Borrows a thread to run code up to the trap, then restores its registers and stack.
    ///
    /// `frame` builds the bytes to put on the stack and `prepare` sets the registers; both get the
    /// address of those bytes. Returns `rax` and the final contents of the frame.
    fn execute(
        &mut self,
        frame: &dyn Fn(u64) -> Vec<u8>,
        prepare: &dyn Fn(&mut user_regs_struct, u64),
    ) -> io::Result<(i64, Vec<u8>)> {
        let trap = self.address(self.image.trap());
        for _ in 0..ATTEMPTS {
            let thread = self.tracer.held().next().ok_or(io::ErrorKind::NotFound)?;
            let saved = ptrace::getregs(thread)?;
            let mut stack = frame(0);
            let address = deadline::scratch(&saved, stack.len());
            self.memory.read_exact_at(&mut stack, address)?;
            let mut bytes = frame(address);
            self.memory.write_all_at(&bytes, address)?;
            // An interrupted system call must restart only once the real registers are back.
            let mut registers = user_regs_struct { orig_rax: u64::MAX, ..saved };
            prepare(&mut registers, address);
            ptrace::setregs(thread, registers)?;
            let signal = self.tracer.run_to_signal(thread)?;
            let after = ptrace::getregs(thread)?;
            self.memory.read_exact_at(&mut bytes, address)?;
            self.memory.write_all_at(&stack, address)?;
            ptrace::setregs(thread, saved)?;
            match signal {
                libc::SIGTRAP if after.rip == trap + 1 => {
                    return Ok((after.rax.cast_signed(), bytes));
                }
                libc::SIGSEGV | libc::SIGBUS | libc::SIGILL | libc::SIGSYS => {
                    return Err(io::Error::other(format!("it raised signal {signal}")));
                }
                // An unrelated signal came first. Deliver it, and start over.
                _ => self.tracer.deliver(self.process, thread, signal)?,
            }
        }
        Err(io::Error::other("it receives too many signals"))
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

    use super::*;

    const HOUR_MS: i64 = 3_600_000;
    /// For each input line, prints the wall clock from clock_gettime and from time, and the
    /// monotonic clock.
    const PRINT_CLOCKS: &str = "\
import calendar, sys, time
for _ in iter(sys.stdin.readline, ''):
    print(time.time(), calendar.timegm(time.gmtime()), time.monotonic(), flush=True)
";

    struct ClockPrinter {
        child: Child,
        stdin: ChildStdin,
        stdout: BufReader<ChildStdout>,
    }

    impl ClockPrinter {
        fn start(script: &str) -> Option<Self> {
            let mut command = Command::new("python3");
            command.args(["-c", script]).stdin(Stdio::piped()).stdout(Stdio::piped());
            let mut child = command.spawn().ok()?;
            let (stdin, stdout) = (child.stdin.take()?, BufReader::new(child.stdout.take()?));
            Some(Self { child, stdin, stdout })
        }

        /// Asserts that its clocks are ahead by these numbers of seconds, within the round-trip
        /// time.
        fn assert_ahead(&mut self, wall: f64, monotonic: f64) {
            let host = || {
                let seconds = |clock| host_ns(clock).unwrap() as f64 / 1e9;
                (seconds(ClockId::CLOCK_REALTIME), seconds(ClockId::CLOCK_MONOTONIC))
            };
            let before = host();
            writeln!(self.stdin).unwrap();
            let mut line = String::new();
            self.stdout.read_line(&mut line).unwrap();
            let after = host();
            let reading: Vec<f64> = line.split_whitespace().map(|it| it.parse().unwrap()).collect();
            let is_within = |reading: f64, ahead: f64, before: f64, after: f64| {
                // The printed values are rounded.
                (before + ahead - 1e-5..=after + ahead + 1e-5).contains(&reading)
            };
            assert!(is_within(reading[0], wall, before.0, after.0), "{line} {before:?} {wall}");
            assert!(
                is_within(reading[1], wall, before.0 - 1.01, after.0),
                "{line} {before:?} {wall}"
            );
            assert!(is_within(reading[2], monotonic, before.1, after.1), "{line} {before:?}");
        }
    }

    #[test]
    fn a_running_process_reads_the_skewed_clock_until_it_is_reset() {
        let Some(mut printer) = ClockPrinter::start(PRINT_CLOCKS) else {
            return eprintln!("skipped: no python3");
        };
        printer.assert_ahead(0.0, 0.0);
        let pid = printer.child.id();
        let clocks = ClockControl::start(pid).unwrap();
        let change_clocks = |pid, change| clocks.change_clocks(pid, change);
        assert_eq!(change_clocks(pid, ClockChange::Right).unwrap(), None, "nothing was changed");
        for (change, wall, monotonic) in [
            (ClockChange::Jump(HOUR_MS), 3_600.0, 0.0),
            (ClockChange::Jump(-2 * HOUR_MS), -7_200.0, 0.0),
            (ClockChange::Leap(50_000), -7_200.0, 50.0),
            (ClockChange::Right, 0.0, 50.0),
            (ClockChange::Leap(50_000), 0.0, 100.0),
        ] {
            assert!(change_clocks(pid, change).unwrap().is_some(), "{change:?}");
            printer.assert_ahead(wall, monotonic);
        }
        let reading = change_clocks(pid, ClockChange::Speed(200)).unwrap().unwrap();
        assert!(
            reading.after_ns >= 2_000_000 && reading.ahead_ns >= reading.after_ns,
            "{reading:?}"
        );
        printer.child.kill().unwrap();
        printer.child.wait().unwrap();
    }

    #[test]
    fn waits_with_an_absolute_deadline_end_on_time_under_a_skewed_clock() {
        let script = include_str!("../tests/deadlines.py");
        let Some(mut waiter) = ClockPrinter::start(script) else {
            return eprintln!("skipped: no python3");
        };
        let pid = waiter.child.id();
        let mut round = || {
            writeln!(waiter.stdin).unwrap();
            let mut line = String::new();
            waiter.stdout.read_line(&mut line).unwrap();
            line
        };
        assert_eq!(round(), "ok\n");
        let clocks = ClockControl::start(pid).unwrap();
        let ahead = [ClockChange::Jump(HOUR_MS), ClockChange::Leap(3_600_000)];
        for change in ahead.into_iter().chain([
            ClockChange::Jump(-HOUR_MS),
            ClockChange::Speed(50),
            ClockChange::Right,
        ]) {
            clocks.change_clocks(pid, change).unwrap();
            assert_eq!(round(), "ok\n", "{change:?}");
        }
        waiter.child.kill().unwrap();
        waiter.child.wait().unwrap();
    }

    #[test]
    fn clocks_can_be_changed_while_a_process_keeps_calling_exec() {
        let again = "exec sh -c \"$0\" \"$0\"";
        let mut child = Command::new("sh").args(["-c", again, again]).spawn().unwrap();
        let clocks = ClockControl::start(child.id()).unwrap();
        let changed: Result<Vec<_>, ClockError> = (0..100)
            .map(|_| clocks.change_clocks(child.id(), ClockChange::Jump(HOUR_MS)))
            .collect();
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(changed.unwrap().iter().all(Option::is_some));
    }
}
