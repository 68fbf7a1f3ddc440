//! Finds the system calls that take an absolute deadline.
//!
//! A process computes a deadline from its skewed clock, but the kernel compares it with the host's
//! clock. Left alone, every such wait would be off by the skew, which a real clock change does not
//! cause. A seccomp filter therefore stops exactly these calls, and [`crate::tracer`] hands the
//! kernel a translated copy of the deadline.

use std::fs;

use nix::libc::{self, user_regs_struct};
use nix::sys::ptrace::{self, AddressType};
use nix::unistd::Pid;

use crate::clock::{Clocks, Skew};

const SECOND: i128 = 1_000_000_000;
/// The area below the stack pointer that a function may use without reserving it.
const RED_ZONE: u64 = 128;
/// `AUDIT_ARCH_X86_64` in linux/audit.h.
const ARCHITECTURE: u32 = 0xc000_003e;
/// `futex_wait` (Linux 6.7), which `libc` does not define.
const SYS_FUTEX_WAIT: i64 = 455;

/// A system call that may take an absolute deadline. Arguments are numbered from 0.
struct TimedCall {
    number: i64,
    /// The deadline is absolute if `argument 1 & mask == value`.
    absolute_if: (u32, u32),
    /// The argument that points to the deadline.
    pointer: usize,
    clock: ClockSource,
}

#[derive(Clone, Copy)]
enum ClockSource {
    Wall,
    Argument(usize),
    FutexFlag,
    /// The clock of the timerfd in argument 0.
    TimerFd,
    /// The clock of the POSIX timer in argument 0.
    PosixTimer,
}

const ALWAYS: (u32, u32) = (0, 0);
/// `TIMER_ABSTIME` or `TFD_TIMER_ABSTIME`.
const ABSTIME: (u32, u32) = (1, 1);

const fn call(
    number: i64,
    absolute_if: (u32, u32),
    pointer: usize,
    clock: ClockSource,
) -> TimedCall {
    TimedCall { number, absolute_if, pointer, clock }
}

const fn futex(command: i32, clock: ClockSource) -> TimedCall {
    call(libc::SYS_futex, (0x7f, command.cast_unsigned()), 3, clock)
}

const CALLS: [TimedCall; 11] = [
    futex(libc::FUTEX_WAIT_BITSET, ClockSource::FutexFlag),
    futex(libc::FUTEX_WAIT_REQUEUE_PI, ClockSource::FutexFlag),
    futex(libc::FUTEX_LOCK_PI2, ClockSource::FutexFlag),
    futex(libc::FUTEX_LOCK_PI, ClockSource::Wall),
    call(libc::SYS_futex_waitv, ALWAYS, 3, ClockSource::Argument(4)),
    call(SYS_FUTEX_WAIT, ALWAYS, 4, ClockSource::Argument(5)),
    call(libc::SYS_clock_nanosleep, ABSTIME, 2, ClockSource::Argument(0)),
    call(libc::SYS_timerfd_settime, ABSTIME, 2, ClockSource::TimerFd),
    call(libc::SYS_timer_settime, ABSTIME, 2, ClockSource::PosixTimer),
    call(libc::SYS_mq_timedsend, ALWAYS, 4, ClockSource::Wall),
    call(libc::SYS_mq_timedreceive, ALWAYS, 4, ClockSource::Wall),
];

/// A `sock_fprog` followed by its BPF program, to be placed at `address` in the traced process.
/// The program sends the calls in [`CALLS`] to the tracer and allows all others.
pub(crate) fn filter_at(address: u64) -> Vec<u8> {
    // The offsets are those of `seccomp_data`. A jump skips that many instructions.
    let load = |offset: u32| (0x20, 0, 0, offset);
    let and = |mask: u32| (0x54, 0, 0, mask);
    let jump = |value: u32, if_equal: u8, if_not: u8| (0x15, if_equal, if_not, value);
    let finish = |action: u32| (0x06, 0, 0, action);
    let mut program: Vec<(u16, u8, u8, u32)> =
        vec![load(4), jump(ARCHITECTURE, 1, 0), finish(libc::SECCOMP_RET_ALLOW)];
    for call in &CALLS {
        let (mask, value) = call.absolute_if;
        let pointer = 16 + 8 * call.pointer as u32;
        program.extend([load(0), jump(call.number as u32, 0, 8)]);
        program.extend([load(24), and(mask), jump(value, 0, 5)]);
        // A null pointer means that there is no deadline.
        program.extend([load(pointer), jump(0, 0, 2), load(pointer + 4), jump(0, 1, 0)]);
        program.push(finish(libc::SECCOMP_RET_TRACE));
    }
    program.push(finish(libc::SECCOMP_RET_ALLOW));
    let mut bytes = [program.len() as u64, address + 16].map(u64::to_le_bytes).concat();
    for (code, if_equal, if_not, operand) in program {
        bytes.extend(code.to_le_bytes().into_iter().chain([if_equal, if_not]));
        bytes.extend(operand.to_le_bytes());
    }
    bytes
}

/// The address of `bytes` unused bytes on the stack of a stopped thread, aligned to 16.
pub(crate) fn scratch(registers: &user_regs_struct, bytes: usize) -> u64 {
    registers.rsp.wrapping_sub(RED_ZONE + bytes as u64) & !15
}

fn argument(registers: &mut user_regs_struct, index: usize) -> &mut u64 {
    let user_regs_struct { rdi, rsi, rdx, r10, r8, r9, .. } = registers;
    [rdi, rsi, rdx, r10, r8, r9].into_iter().nth(index).expect("a system call has six arguments")
}

/// The deadline of the system call that a stopped thread is making.
pub(crate) struct Deadline {
    /// The deadline by the process's own clock.
    pub(crate) skewed_ns: i128,
    clock: i32,
    /// The argument that points to it.
    pointer: usize,
    /// The words of an `itimerspec` that precede the deadline; empty for a `timespec`.
    interval: Vec<i64>,
}

impl Deadline {
    /// Returns `None` if the call has no deadline, or has an invalid one that the kernel will reject.
    pub(crate) fn read(thread: Pid, mut registers: user_regs_struct) -> Option<Self> {
        let (number, flags) = (registers.orig_rax.cast_signed(), registers.rsi as u32);
        let matches =
            |it: &&TimedCall| it.number == number && flags & it.absolute_if.0 == it.absolute_if.1;
        let call = CALLS.iter().find(matches)?;
        let id = registers.rdi as i32;
        let (clock, words) = match call.clock {
            ClockSource::Argument(index) => (*argument(&mut registers, index) as i32, 2),
            ClockSource::FutexFlag if flags.cast_signed() & libc::FUTEX_CLOCK_REALTIME == 0 => {
                (libc::CLOCK_MONOTONIC, 2)
            }
            ClockSource::FutexFlag | ClockSource::Wall => (libc::CLOCK_REALTIME, 2),
            ClockSource::TimerFd => {
                (proc_number(thread, &format!("fdinfo/{id}"), "", "clockid:")?, 4)
            }
            ClockSource::PosixTimer => {
                (proc_number(thread, "timers", &format!("ID: {id}\n"), "ClockID:")?, 4)
            }
        };
        let address = *argument(&mut registers, call.pointer);
        let word =
            |index: u64| ptrace::read(thread, address.wrapping_add(8 * index) as AddressType).ok();
        let mut interval: Vec<i64> = (0..words).map(word).collect::<Option<_>>()?;
        let (nanos, seconds) = (i128::from(interval.pop()?), i128::from(interval.pop()?));
        let skewed_ns = seconds * SECOND + nanos;
        // Zero disarms a timer, so it must stay zero.
        let is_valid = (0..SECOND).contains(&nanos) && skewed_ns > 0;
        is_valid.then_some(Self { skewed_ns, clock, pointer: call.pointer, interval })
    }

    /// The deadline by the host's clock.
    pub(crate) fn host_ns(&self, clocks: Clocks) -> i128 {
        let skew = match self.clock {
            libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_ALARM | libc::CLOCK_TAI => clocks.wall,
            libc::CLOCK_MONOTONIC | libc::CLOCK_BOOTTIME | libc::CLOCK_BOOTTIME_ALARM => {
                clocks.monotonic
            }
            _ => Skew::default(),
        };
        skew.host_time(self.skewed_ns).clamp(1, i128::from(i64::MAX) * SECOND)
    }

    /// Points the call at a copy of its deadline with the value `host_ns`. The original is left
    /// unchanged, because callers reuse it.
    pub(crate) fn replace(
        &self,
        thread: Pid,
        mut registers: user_regs_struct,
        host_ns: i128,
    ) -> nix::Result<()> {
        let time = [host_ns / SECOND, host_ns % SECOND].map(|part| part as i64);
        let address = scratch(&registers, 32);
        for (offset, word) in (0..).step_by(8).zip(self.interval.iter().chain(&time)) {
            ptrace::write(thread, (address + offset) as AddressType, *word)?;
        }
        *argument(&mut registers, self.pointer) = address;
        ptrace::setregs(thread, registers)
    }
}

/// The number that follows `label` in a file of `/proc/THREAD`, in the record that starts with `record`.
fn proc_number(thread: Pid, file: &str, record: &str, label: &str) -> Option<i32> {
    let text = format!("\n{}", fs::read_to_string(format!("/proc/{thread}/{file}")).ok()?);
    let (_, record) = text.split_once(&format!("\n{record}"))?;
    record.split_once(label)?.1.split_whitespace().next()?.parse().ok()
}
