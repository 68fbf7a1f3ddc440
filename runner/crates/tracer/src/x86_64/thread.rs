//! A traced thread and its process: their scheduling state, registers, memory and descriptors.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::{AsFd, OwnedFd, RawFd};
use std::rc::Rc;
use std::time::Duration;

use libc::user_regs_struct;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags};
use nix::sys::ptrace;
use nix::sys::uio::{RemoteIoVec, process_vm_readv, process_vm_writev};
use nix::time::{clock_getcpuclockid, clock_gettime};
use nix::unistd::Pid;
use whitewater_processes::Clocks;

use super::delays::{NEVER, Random, SECOND};
use super::kernel::{self, WALL_CLOCKS};
use super::network::SocketId;
use super::poller::{Watch, poll_now};
use super::rarity::Place;
use crate::Moment;

/// The most random bytes that one call returns, as in Linux.
const RANDOM_BYTES_MAX: u64 = (32 << 20) - 1;

pub(super) struct Process {
    pub(super) id: Pid,
    /// `None` for the root.
    pub(super) parent: Option<Pid>,
    handle: OwnedFd,
    /// Its folder `/proc/PID/fd`.
    descriptors: File,
    /// See [`Moment::label`].
    pub(super) label: RefCell<String>,
    pub(super) is_paused: Cell<bool>,
    /// The status with which `wait4` has yet to report that it was stopped or continued.
    pub(super) unreported_status: Cell<Option<i32>>,
    pub(super) wall_offset: i64,
    pub(super) has_file_filter: Cell<bool>,
    pub(super) has_signalfd: Cell<bool>,
    /// Whether it may get SIGIO, which no intercepted call announces.
    pub(super) has_async_io: Cell<bool>,
    /// Its `sigaction` for SIGSEGV and for SIGTRAP, if they have a handler.
    pub(super) actions: RefCell<std::collections::BTreeMap<i32, [i64; 4]>>,
    /// The virtual time in which its threads have run.
    pub(super) cpu_time: Cell<i64>,
    pub(super) stalled_until: Cell<i64>,
    pub(super) next_stall: Cell<i64>,
    pub(super) clocks: Cell<Clocks>,
    /// The socket of the supervisor that decides on its connections and file calls.
    pub(super) supervisor: RefCell<Option<Rc<Watch>>>,
    /// Its epoll instances, by descriptor. They stay registered between waits, because that is expensive for them.
    pub(super) epolls: RefCell<BTreeMap<RawFd, Rc<Watch>>>,
    /// The emulated socket that each descriptor last referred to. Verifying that is cheaper than looking it up.
    pub(super) sockets: RefCell<BTreeMap<RawFd, SocketId>>,
}

impl Process {
    pub(super) fn open(id: Pid, parent: Option<&Process>, wall_offset: i64) -> io::Result<Self> {
        Ok(Self {
            id,
            parent: parent.map(|it| it.id),
            handle: kernel::open_process(id)?,
            descriptors: File::open(format!("/proc/{id}/fd"))?,
            label: parent.map_or_else(|| RefCell::new("the runner".into()), |it| it.label.clone()),
            epolls: RefCell::default(),
            sockets: RefCell::default(),
            is_paused: Cell::default(),
            unreported_status: Cell::default(),
            has_signalfd: parent.map(|it| it.has_signalfd.clone()).unwrap_or_default(),
            has_async_io: Cell::default(),
            has_file_filter: parent.map(|it| it.has_file_filter.clone()).unwrap_or_default(),
            wall_offset,
            actions: parent.map(|it| it.actions.clone()).unwrap_or_default(),
            cpu_time: Cell::default(),
            stalled_until: Cell::default(),
            next_stall: Cell::default(),
            clocks: parent.map(|it| it.clocks.clone()).unwrap_or_default(),
            supervisor: parent.map(|it| it.supervisor.clone()).unwrap_or_default(),
        })
    }

    pub(super) fn is_root(&self) -> bool {
        self.parent.is_none()
    }

    pub(super) fn real_cpu_time(&self) -> nix::Result<Duration> {
        clock_getcpuclockid(self.id).and_then(clock_gettime).map(Duration::from)
    }

    pub(super) fn moment(&self, now: i64) -> Moment {
        Moment { at_ns: now as u64, label: self.label.borrow().clone(), pid: self.id.as_raw() }
    }

    /// Never use this for a regular file: closing it could wait for a FUSE thread, which waits for the tracer.
    pub(super) fn duplicate(&self, descriptor: u64) -> nix::Result<OwnedFd> {
        kernel::duplicate(&self.handle, descriptor as RawFd)
    }

    pub(super) fn watch_epoll(&self, descriptor: u64) -> nix::Result<Rc<Watch>> {
        // A registration would hide the events of a signalfd from calls that are not intercepted.
        if self.has_signalfd.get() {
            return Ok(Watch::new(self.duplicate(descriptor)?, PollFlags::POLLIN));
        }
        let (mut epolls, theirs) = (self.epolls.borrow_mut(), descriptor as RawFd);
        let is_open_as = |it: &Watch, number| kernel::is_same_file(it.as_fd(), self.id, number);
        if !epolls.get(&theirs).is_some_and(|it| is_open_as(it, theirs)) {
            // Our duplicate keeps a closed instance alive, and Linux refuses the 501st that watches one file.
            epolls.retain(|number, it| is_open_as(it, *number));
            epolls.insert(theirs, Watch::new(self.duplicate(descriptor)?, PollFlags::POLLIN));
        }
        Ok(epolls[&theirs].clone())
    }

    /// The path of a descriptor's file, or a name such as `socket:[7]`. It is empty if the descriptor is not open.
    pub(super) fn describe(&self, descriptor: u64) -> String {
        let link = nix::fcntl::readlinkat(&self.descriptors, &*(descriptor as RawFd).to_string());
        link.unwrap_or_default().to_string_lossy().into_owned()
    }

    /// Its descriptors that have this description.
    pub(super) fn descriptors_of(&self, description: &str) -> Vec<u64> {
        let entries = fs::read_dir(format!("/proc/{}/fd", self.id)).into_iter().flatten().flatten();
        let all = entries.filter_map(|it| it.file_name().to_str()?.parse().ok());
        all.filter(|it| self.describe(*it) == description).collect()
    }

    /// The words of each line in a descriptor's `fdinfo` that starts with `label`.
    pub(super) fn descriptor_info(&self, descriptor: u64, label: &str) -> Vec<Vec<String>> {
        let text = fs::read_to_string(format!("/proc/{}/fdinfo/{}", self.id, descriptor as RawFd))
            .unwrap_or_default();
        let lines = text.lines().filter_map(|line| line.strip_prefix(label));
        lines.map(|it| it.split_whitespace().map(Into::into).collect()).collect()
    }

    /// The events and the data with which an epoll instance watches a descriptor.
    pub(super) fn registration(&self, epoll: u64, descriptor: u64) -> Option<(u32, u64)> {
        let all = self.descriptor_info(epoll, "tfd:");
        let words = all.iter().find(|it| it[0].parse() == Ok(descriptor as RawFd))?;
        u32::from_str_radix(&words[2], 16).ok().zip(u64::from_str_radix(&words[4], 16).ok())
    }

    pub(super) fn read_clock(&self, clock: i32, now: i64) -> i64 {
        let clocks = self.clocks.get();
        if is_wall(clock) {
            clocks.wall.at(now + self.wall_offset)
        } else {
            clocks.monotonic.at(now)
        }
    }

    /// The virtual time at which a clock of this process reaches `reading`.
    pub(super) fn time_of(&self, clock: i32, reading: i64) -> i64 {
        let clocks = self.clocks.get();
        let (skew, offset) =
            if is_wall(clock) { (clocks.wall, self.wall_offset) } else { (clocks.monotonic, 0) };
        let time = (skew.host_time(reading.into()) - i128::from(offset)).clamp(0, NEVER.into());
        if reading == NEVER { NEVER } else { time as i64 }
    }
}

/// Negative ids stand for the CPU time of a given thread or process.
pub(super) fn is_cpu_clock(clock: i32) -> bool {
    matches!(clock, ..0 | libc::CLOCK_PROCESS_CPUTIME_ID | libc::CLOCK_THREAD_CPUTIME_ID)
}

fn is_wall(clock: i32) -> bool {
    (0..32).contains(&clock) && WALL_CLOCKS >> clock & 1 == 1
}

/// An intercepted call that has not returned. Its handler is called again whenever the thread wakes.
#[derive(Default)]
pub(super) struct Call {
    pub(super) started: i64,
    /// Whether the handler has been called before.
    pub(super) is_repeated: bool,
    /// Whether other threads may have run since it began.
    pub(super) has_yielded: bool,
    /// Whether the supervisor has yet to see the call.
    pub(super) is_supervised: bool,
    /// Whether it is a pause of Go's monitor thread that the tracer has made longer.
    pub(super) is_idle_monitor: bool,
    /// How often that monitor has run while this call held up its thread.
    pub(super) monitor_rounds: u8,
    /// When its timeout ends, if that is relative. Reading the thread's memory again would be expensive.
    pub(super) deadline: Option<i64>,
    /// For a call that wakes other threads: until when its own thread is preempted after that.
    pub(super) preempted_until: Option<i64>,
    /// For a read of a file: its path.
    pub(super) file: String,
    /// The emulated socket in its first argument.
    pub(super) socket: Option<SocketId>,
    /// The bytes transferred so far, if the tracer completes it in parts.
    pub(super) done: usize,
    /// Duplicates of the descriptors that it waits for.
    pub(super) watched: Vec<Rc<Watch>>,
    /// The signals that it blocks while it waits, if they are not the thread's.
    pub(super) signal_mask: Option<u64>,
    /// The signals that it waits for.
    pub(super) awaited_signals: u64,
    /// The process whose lock it waits for, and when that last held it.
    pub(super) lock_holder: Option<(Pid, i64)>,
    /// For a write that filled its buffer: all its data.
    pub(super) write: Option<Vec<u8>>,
}

/// What a thread waits for, besides time, descriptors and signals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Awaited {
    Futex {
        address: u64,
        value: u32,
        bits: u32,
        is_shared: bool,
    },
    ChildExit,
    /// Results in this context of Linux AIO.
    Io(u64),
    /// The `exec` or exit of a child that uses its memory.
    Vfork(Pid),
    Supervisor,
}

pub(super) struct Thread {
    pub(super) id: Pid,
    pub(super) process: Rc<Process>,
    /// The time from which it can run.
    pub(super) due: i64,
    /// Whether a descriptor or a signal can make it run earlier.
    pub(super) is_waiting: bool,
    /// Whether it runs before all others, for example to be the one that takes a signal.
    pub(super) is_urgent: bool,
    pub(super) may_have_signal: bool,
    pub(super) awaits: Option<Awaited>,
    /// Whether it is stopped inside `call`.
    pub(super) is_in_call: bool,
    pub(super) call: Box<Call>,
    /// The signal to deliver when it resumes, or 0.
    pub(super) signal: i32,
    /// The number of its latest calls that were all `sched_yield`.
    pub(super) yields: i64,
    /// The number of its latest calls that took no virtual time.
    pub(super) free_calls: u32,
    /// How long it was last paused for spinning, or 0 if it has waited since.
    pub(super) spin_pause: i64,
    pub(super) cpu_time: i64,
    pub(super) place: Place,
    pub(super) random: Random,
    pub(super) registers: Box<user_regs_struct>,
}

impl Thread {
    pub(super) fn new(id: Pid, process: Rc<Process>, seed: u64) -> nix::Result<Self> {
        Ok(Self {
            id,
            is_urgent: process.is_root(),
            process,
            due: 0,
            is_waiting: false,
            may_have_signal: false,
            awaits: None,
            is_in_call: false,
            call: Box::default(),
            signal: 0,
            yields: 0,
            free_calls: 0,
            spin_pause: 0,
            cpu_time: 0,
            place: Place::default(),
            random: Random(seed),
            registers: Box::new(ptrace::getregs(id)?),
        })
    }

    pub(super) fn wake(&mut self) {
        (self.due, self.is_waiting, self.awaits) = (0, false, None);
    }

    pub(super) fn number(&self) -> i64 {
        self.registers.orig_rax as i64
    }

    pub(super) fn arguments(&self) -> [u64; 6] {
        let it = &self.registers;
        [it.rdi, it.rsi, it.rdx, it.r10, it.r8, it.r9]
    }

    /// Whether its call wakes the threads that wait for a futex.
    pub(super) fn is_waking(&self) -> bool {
        let operation = self.arguments()[1] as i32 & libc::FUTEX_CMD_MASK;
        self.number() == libc::SYS_futex
            && [libc::FUTEX_WAKE, libc::FUTEX_WAKE_BITSET].contains(&operation)
    }

    pub(super) fn load_registers(&mut self) -> nix::Result<()> {
        ptrace::getregs(self.id).map(|registers| *self.registers = registers)
    }

    pub(super) fn store_registers(&self) -> nix::Result<()> {
        ptrace::setregs(self.id, *self.registers)
    }

    /// Sets the result of the current call. If the kernel has not executed the call yet, it skips it.
    pub(super) fn set_result(&self, result: i64) -> nix::Result<()> {
        ptrace::setregs(
            self.id,
            user_regs_struct { orig_rax: u64::MAX, rax: result as u64, ..*self.registers },
        )
    }

    pub(super) fn read(&self, address: u64, length: usize) -> nix::Result<Vec<u8>> {
        let mut bytes = vec![0; length];
        let remote = [RemoteIoVec { base: address as usize, len: length }];
        let read = process_vm_readv(self.id, &mut [IoSliceMut::new(&mut bytes)], &remote)?;
        if read == length { Ok(bytes) } else { Err(Errno::EFAULT) }
    }

    pub(super) fn write(&self, address: u64, bytes: &[u8]) -> nix::Result<()> {
        let remote = [RemoteIoVec { base: address as usize, len: bytes.len() }];
        let written = process_vm_writev(self.id, &[IoSlice::new(bytes)], &remote)?;
        if written == bytes.len() { Ok(()) } else { Err(Errno::EFAULT) }
    }

    /// Reads a C string, as far as it is valid.
    pub(super) fn text(&self, address: u64) -> String {
        let mut bytes = [0; 512];
        let remote = [RemoteIoVec { base: address as usize, len: bytes.len() }];
        let _ = process_vm_readv(self.id, &mut [IoSliceMut::new(&mut bytes)], &remote);
        String::from_utf8_lossy(bytes.split(|it| *it == 0).next().unwrap_or_default()).into_owned()
    }

    pub(super) fn integer(&self, address: u64) -> nix::Result<u32> {
        Ok(u32::from_ne_bytes(self.read(address, 4)?.as_chunks().0[0]))
    }

    pub(super) fn words<const N: usize>(&self, address: u64) -> nix::Result<[i64; N]> {
        let bytes = self.read(address, 8 * N)?;
        Ok(std::array::from_fn(|index| i64::from_ne_bytes(bytes.as_chunks().0[index])))
    }

    /// Does nothing if `address` is null.
    pub(super) fn write_words<const N: usize>(
        &self,
        address: u64,
        words: [i64; N],
    ) -> nix::Result<()> {
        if address == 0 {
            Ok(())
        } else {
            self.write(address, words.map(i64::to_ne_bytes).as_flattened())
        }
    }

    /// Reads a `timespec` (`unit` 1) or a `timeval` (1,000) as nanoseconds. A null pointer gives [`NEVER`].
    /// An invalid time fails with EDOM, which no call of the tracer itself returns.
    pub(super) fn time(&self, address: u64, unit: i64) -> nix::Result<i64> {
        let [seconds, rest] = if address == 0 { [NEVER, 0] } else { self.words(address)? };
        // Only `select` accepts a fraction of more than a second.
        if seconds < 0 || rest < 0 || rest >= SECOND / unit && self.number() != libc::SYS_select {
            return Err(Errno::EDOM);
        }
        Ok(seconds.saturating_mul(SECOND).saturating_add(rest.saturating_mul(unit)))
    }

    /// The end of the relative timeout at this address.
    pub(super) fn deadline_after(&mut self, address: u64) -> nix::Result<i64> {
        let read = || self.time(address, 1).map(|it| self.call.started.saturating_add(it));
        self.call.deadline.map_or_else(read, Ok).inspect(|it| self.call.deadline = Some(*it))
    }

    pub(super) fn write_time(&self, address: u64, time: i64, unit: i64) -> nix::Result<()> {
        self.write_words(address, [time.max(0) / SECOND, time.max(0) % SECOND / unit])
    }

    /// Returns the number of bytes written.
    pub(super) fn write_random(&mut self, address: u64, length: u64) -> nix::Result<i64> {
        let words = std::iter::repeat_with(|| self.random.next().to_ne_bytes());
        let bytes: Vec<u8> = words.flatten().take(length.min(RANDOM_BYTES_MAX) as usize).collect();
        self.write(address, &bytes).map(|()| bytes.len() as i64)
    }

    /// The address of 128 unused bytes on its stack, below the red zone.
    pub(super) fn scratch(&self) -> u64 {
        self.registers.rsp.wrapping_sub(256) & !15
    }

    pub(super) fn watch(&mut self, descriptor: u64, events: PollFlags) -> nix::Result<()> {
        self.process
            .duplicate(descriptor)
            .map(|ours| self.call.watched.push(Watch::new(ours, events)))
    }

    /// As in Linux, the call keeps this file even if another thread closes the descriptor.
    pub(super) fn watch_first_argument(&mut self, events: PollFlags) -> nix::Result<Rc<Watch>> {
        if self.call.watched.is_empty() {
            self.watch(self.arguments()[0], events)?;
        }
        Ok(self.call.watched[0].clone())
    }

    pub(super) fn watched(&self) -> impl Iterator<Item = PollFd<'_>> {
        self.call.watched.iter().map(|it| PollFd::new(it.as_fd(), it.events))
    }

    pub(super) fn waits_to_read(&self, descriptor: u64) -> bool {
        let mut reads = self.call.watched.iter().filter(|it| it.events.contains(PollFlags::POLLIN));
        reads.any(|it| kernel::is_same_file(it.as_fd(), self.id, descriptor as RawFd))
    }

    pub(super) fn is_ready(&self) -> nix::Result<bool> {
        poll_now(&mut self.watched().collect::<Vec<_>>())
    }
}
