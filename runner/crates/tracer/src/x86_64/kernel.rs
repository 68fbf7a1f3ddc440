//! Safe wrappers for what no crate wraps. This is the crate's only `unsafe` code.
//!
//! Each pointer passed to the kernel refers to a live value of the documented type, and the kernel does not keep it.
#![expect(
    unsafe_code,
    reason = "there is no safe interface for fork, shared memory or these calls"
)]

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};

use libc::{c_int, c_long};
use nix::errno::Errno;
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};
use nix::unistd::{ForkResult, Pid};

use super::delays::SECOND;

/// A bit for each clock id that follows the wall clock.
pub(super) const WALL_CLOCKS: u32 = 0x921;
/// A call that Linux does not implement. The loader makes it if it cannot map the clock.
pub(super) const LOAD_FAILED: i64 = libc::SYS_tuxcall;

std::arch::global_asm!(
    include_str!("vdso.s"),
    wall_clocks = const WALL_CLOCKS,
    load_failed = const LOAD_FAILED,
    options(att_syntax),
);

// SAFETY: vdso.s defines this many read-only bytes.
unsafe extern "C" {
    #[link_name = "whitewater_vdso"]
    pub(super) safe static VDSO_CODE: [u8; 896];
}

/// Returns the child's id in the parent, and `None` in the child. Fails if the process has other threads.
pub(super) fn fork() -> io::Result<Option<Pid>> {
    if fs::read_dir("/proc/self/task")?.count() != 1 {
        return Err(io::Error::other("the process has several threads"));
    }
    // SAFETY: there is no other thread that could hold a lock.
    Ok(match unsafe { nix::unistd::fork() }? {
        ForkResult::Parent { child } => Some(child),
        ForkResult::Child => None,
    })
}

/// Maps the words at `offset` of a file for the rest of the process's life. The file must not shrink.
pub(super) fn share<const N: usize>(
    file: &File,
    offset: usize,
) -> io::Result<&'static [AtomicI64; N]> {
    let (access, file) = (libc::PROT_READ | libc::PROT_WRITE, file.as_raw_fd());
    // SAFETY: the kernel chooses an unused address.
    let address = unsafe {
        libc::mmap(std::ptr::null_mut(), 8 * N, access, libc::MAP_SHARED, file, offset as i64)
    };
    if address == libc::MAP_FAILED {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the mapping is aligned and is never removed, and atomics may be changed by others.
    Ok(unsafe { &*address.cast() })
}

/// Calls `inspect` with the content of a program or library. Copying a debug build would take a fifth of a short run.
pub(super) fn with_mapped_code<T>(file: &File, inspect: impl FnOnce(&[u8]) -> T) -> io::Result<T> {
    let (length, file) = (file.metadata()?.len() as usize, file.as_raw_fd());
    // SAFETY: the kernel chooses an unused address.
    let address = unsafe {
        libc::mmap(std::ptr::null_mut(), length, libc::PROT_READ, libc::MAP_PRIVATE, file, 0)
    };
    if address == libc::MAP_FAILED {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: the mapping has this length. Like the dynamic loader, we rely on nobody writing to code that is in use.
    let result = inspect(unsafe { std::slice::from_raw_parts(address.cast(), length) });
    // SAFETY: the slice cannot have outlived `inspect`.
    unsafe { libc::munmap(address, length) };
    Ok(result)
}

/// Set at the interval of [`interrupt_every`].
pub(super) static HAS_TICKED: AtomicBool = AtomicBool::new(false);
/// Set when a file of [`interrupt_on_input`] gets input.
pub(super) static HAS_INPUT: AtomicBool = AtomicBool::new(false);
/// The tracer's process id in its namespace.
const TRACER: c_int = 1;

fn catch(signal: Signal) -> nix::Result<()> {
    extern "C" fn note(signal: c_int) {
        if signal == libc::SIGALRM { &HAS_TICKED } else { &HAS_INPUT }.store(true, Relaxed);
    }
    let action = SigAction::new(SigHandler::Handler(note), SaFlags::empty(), SigSet::empty());
    // SAFETY: the handler only stores an atomic.
    unsafe { sigaction(signal, &action) }.map(drop)
}

/// Makes blocking calls of this process fail with EINTR when a file gets input.
pub(super) fn interrupt_on_input(file: BorrowedFd<'_>) -> nix::Result<()> {
    catch(Signal::SIGIO)?;
    // SAFETY: the command takes a number.
    Errno::result(unsafe { libc::fcntl(file.as_raw_fd(), libc::F_SETOWN, TRACER) })?;
    nix::fcntl::fcntl(file, nix::fcntl::F_SETFL(nix::fcntl::OFlag::O_ASYNC)).map(drop)
}

/// Makes blocking calls of this process fail with EINTR at this interval.
pub(super) fn interrupt_every(microseconds: i64) -> nix::Result<()> {
    catch(Signal::SIGALRM)?;
    let every = libc::timeval { tv_sec: 0, tv_usec: microseconds };
    let timer = libc::itimerval { it_interval: every, it_value: every };
    // SAFETY: `timer` is only read, and the old value is not requested.
    Errno::result(unsafe {
        libc::syscall(libc::SYS_setitimer, libc::ITIMER_REAL, &raw const timer, 0_usize)
    })
    .map(drop)
}

/// Drops the ignored signals that a shell passed down, and marks inherited descriptors close-on-exec.
pub(super) fn forget_inherited_state() {
    for signal in 1..=libc::SIGRTMAX() {
        // SAFETY: the default action runs no code of ours.
        unsafe { libc::signal(signal, libc::SIG_DFL) };
    }
    // SAFETY: the call takes no pointers, and closes nothing with this flag.
    unsafe { libc::syscall(libc::SYS_close_range, 3, u32::MAX, libc::CLOSE_RANGE_CLOEXEC) };
}

/// Executes `command` under [`confine`], and returns only if that fails.
///
/// Nothing allocates between the two. The allocator may read the clock, which would advance virtual time by an amount
/// that depends on the environment's size and on real time.
pub(super) fn exec_confined(command: &mut Command, filter: Vec<libc::sock_filter>) -> io::Error {
    // SAFETY: `exec` does not fork, so the closure runs in this process like any other code.
    unsafe { command.pre_exec(move || Ok(confine(&filter)?)) }.exec()
}

/// Fixes the memory layout, keeps the kernel from writing real time into timeouts, traps `rdtsc`, and installs the
/// filter. All four are inherited.
fn confine(filter: &[libc::sock_filter]) -> nix::Result<()> {
    // SAFETY: the call takes no pointers.
    Errno::result(unsafe {
        libc::personality((libc::ADDR_NO_RANDOMIZE | libc::STICKY_TIMEOUTS) as u64)
    })?;
    // SAFETY: the call takes no pointers.
    Errno::result(unsafe { libc::prctl(libc::PR_SET_TSC, libc::PR_TSC_SIGSEGV as u64) })?;
    nix::sys::prctl::set_no_new_privs()?;
    let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_ptr().cast_mut() };
    let (mode, flags) = (libc::SECCOMP_SET_MODE_FILTER, libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW);
    // SAFETY: `program` holds at most the length of `filter`, and both are only read.
    Errno::result(unsafe { libc::syscall(libc::SYS_seccomp, mode, flags, &raw const program) })
        .map(drop)
}

/// Traps `rdtsc` in the tracer too. Otherwise each switch to or from a traced thread writes a control register, which
/// is slow in a virtual machine. If the tracer does read the clock, as its allocator may, the trap is lifted until the
/// next call of this.
pub(super) fn trap_own_clock() -> nix::Result<()> {
    static IS_TRAPPED: AtomicBool = AtomicBool::new(false);
    fn set_mode(mode: c_int) {
        IS_TRAPPED.store(mode == libc::PR_TSC_SIGSEGV, Relaxed);
        // SAFETY: the call takes no pointers.
        unsafe { libc::prctl(libc::PR_SET_TSC, c_long::from(mode)) };
    }
    extern "C" fn lift(_: c_int) {
        set_mode(libc::PR_TSC_ENABLE);
    }
    if !IS_TRAPPED.load(Relaxed) {
        // The handler runs once, so any other fault is fatal when its instruction is repeated.
        let action =
            SigAction::new(SigHandler::Handler(lift), SaFlags::SA_RESETHAND, SigSet::empty());
        // SAFETY: the handler only stores an atomic and makes a system call.
        unsafe { sigaction(Signal::SIGSEGV, &action) }?;
        set_mode(libc::PR_TSC_SIGSEGV);
    }
    Ok(())
}

pub(super) fn open_process(pid: Pid) -> nix::Result<OwnedFd> {
    // SAFETY: the call takes no pointers.
    let new = Errno::result(unsafe { libc::syscall(libc::SYS_pidfd_open, pid.as_raw(), 0) })?;
    // SAFETY: the descriptor is new.
    Ok(unsafe { OwnedFd::from_raw_fd(new as RawFd) })
}

/// Duplicates a descriptor of another process.
pub(super) fn duplicate(process: &OwnedFd, theirs: RawFd) -> nix::Result<OwnedFd> {
    // SAFETY: the call takes no pointers.
    let new = Errno::result(unsafe {
        libc::syscall(libc::SYS_pidfd_getfd, process.as_raw_fd(), theirs, 0)
    })?;
    // SAFETY: the descriptor is new.
    Ok(unsafe { OwnedFd::from_raw_fd(new as RawFd) })
}

/// Makes a timerfd readable, as if it had expired this often.
pub(super) fn expire_timer(timer: &OwnedFd, times: u64) -> nix::Result<()> {
    const TFD_IOC_SET_TICKS: c_long = 0x4008_5400;
    // SAFETY: the request reads eight bytes.
    Errno::result(unsafe {
        libc::syscall(libc::SYS_ioctl, timer.as_raw_fd(), TFD_IOC_SET_TICKS, &raw const times)
    })
    .map(drop)
}

/// Whether a descriptor of another process refers to the same open file. It is false if the kernel lacks `kcmp`.
pub(super) fn is_same_file(ours: BorrowedFd<'_>, process: Pid, theirs: RawFd) -> bool {
    const KCMP_FILE: c_int = 0;
    let (ours, theirs) = (c_long::from(ours.as_raw_fd()), c_long::from(theirs));
    // SAFETY: this kind of comparison takes no pointers.
    unsafe { libc::syscall(libc::SYS_kcmp, TRACER, process.as_raw(), KCMP_FILE, ours, theirs) == 0 }
}

/// Like [`is_same_file`], for the file that was added to our `epoll` as the descriptor `added`.
pub(super) fn is_watched_file(
    epoll: BorrowedFd<'_>,
    added: RawFd,
    process: Pid,
    theirs: RawFd,
) -> bool {
    const KCMP_EPOLL_TFD: c_int = 7;
    let (slot, theirs) = ([epoll.as_raw_fd(), added, 0], c_long::from(theirs));
    // SAFETY: the call reads a `kcmp_epoll_slot`, which is three integers.
    unsafe {
        libc::syscall(
            libc::SYS_kcmp,
            process.as_raw(),
            TRACER,
            KCMP_EPOLL_TFD,
            theirs,
            &raw const slot,
        ) == 0
    }
}

/// Replaces the set of signals that a stopped thread blocks, and returns the former one.
pub(super) fn change_signal_mask(thread: Pid, change: impl FnOnce(u64) -> u64) -> nix::Result<u64> {
    const GET: c_long = 0x420a;
    const SET: c_long = 0x420b;
    let call = |request: c_long, mut mask: u64| {
        // SAFETY: both requests access the given number of bytes.
        let result = unsafe {
            libc::syscall(
                libc::SYS_ptrace,
                request,
                c_long::from(thread.as_raw()),
                8_usize,
                &raw mut mask,
            )
        };
        Errno::result(result).map(|_| mask)
    };
    let former = call(GET, 0)?;
    call(SET, change(former)).map(|_| former)
}

/// The most bytes that are passed for a socket option. Other long options may hold pointers, which are not valid here.
pub(super) fn option_bytes_max(name: (i32, i32)) -> usize {
    match name {
        (libc::SOL_SOCKET, libc::SO_RCVTIMEO | libc::SO_SNDTIMEO | libc::SO_BINDTODEVICE)
        | (libc::IPPROTO_TCP, libc::TCP_CONGESTION) => 16,
        _ => 8,
    }
}

pub(super) fn set_option(
    socket: BorrowedFd<'_>,
    name: (i32, i32),
    value: &[u8],
) -> nix::Result<()> {
    let length = value.len().min(option_bytes_max(name)) as u32;
    // SAFETY: the call reads at most `length` bytes, which hold no pointer.
    Errno::result(unsafe {
        libc::setsockopt(socket.as_raw_fd(), name.0, name.1, value.as_ptr().cast(), length)
    })
    .map(drop)
}

pub(super) fn get_option(socket: BorrowedFd<'_>, name: (i32, i32)) -> nix::Result<Vec<u8>> {
    let mut value = vec![0_u8; option_bytes_max(name)];
    let mut length = value.len() as u32;
    // SAFETY: the call writes at most `length` bytes.
    Errno::result(unsafe {
        libc::getsockopt(
            socket.as_raw_fd(),
            name.0,
            name.1,
            value.as_mut_ptr().cast(),
            &raw mut length,
        )
    })?;
    value.truncate(length as usize);
    Ok(value)
}

/// Resumes a thread, and delivers `signal` unless it is 0.
pub(super) fn resume(thread: Pid, signal: i32, stops_at_all_calls: bool) -> nix::Result<()> {
    let request = if stops_at_all_calls { libc::PTRACE_SYSCALL } else { libc::PTRACE_CONT };
    // SAFETY: both requests ignore the address, and take a number as their data.
    Errno::result(unsafe { libc::ptrace(request, thread.as_raw(), 0_usize, c_long::from(signal)) })
        .map(drop)
}

/// Disarms a timerfd, and stores a number as its interval.
pub(super) fn tag_timer(timer: &OwnedFd, tag: i64) -> nix::Result<()> {
    let times = [tag / SECOND, tag % SECOND, 0, 0];
    // SAFETY: the call reads an `itimerspec`, which is four words.
    Errno::result(unsafe {
        libc::syscall(libc::SYS_timerfd_settime, timer.as_raw_fd(), 0, &raw const times, 0_usize)
    })
    .map(drop)
}

pub(super) fn timer_tag(timer: &OwnedFd) -> nix::Result<i64> {
    let mut times = [0_i64; 4];
    // SAFETY: the call writes an `itimerspec`.
    Errno::result(unsafe {
        libc::syscall(libc::SYS_timerfd_gettime, timer.as_raw_fd(), &raw mut times)
    })?;
    Ok(times[0] * SECOND + times[1])
}

/// Sends the signal of a POSIX timer. `fields` are its id with the overruns, and its value.
pub(super) fn send_timer_signal(
    process: Pid,
    thread: Option<Pid>,
    signal: i32,
    fields: [i64; 2],
) -> nix::Result<()> {
    let (mut info, process) = ([0_i64; 16], process.as_raw());
    info[..4].copy_from_slice(&[
        signal.into(),
        libc::SI_TIMER.cast_unsigned().into(),
        fields[0],
        fields[1],
    ]);
    Errno::result(match thread {
        // SAFETY: the call reads a `siginfo_t`, which is 16 words.
        Some(thread) => unsafe {
            libc::syscall(
                libc::SYS_rt_tgsigqueueinfo,
                process,
                thread.as_raw(),
                signal,
                &raw const info,
            )
        },
        // SAFETY: as above.
        None => unsafe {
            libc::syscall(libc::SYS_rt_sigqueueinfo, process, signal, &raw const info)
        },
    })
    .map(drop)
}

/// Whether the signal of a POSIX timer is queued for a stopped thread, or for its process if `is_shared`.
pub(super) fn has_timer_signal(thread: Pid, is_shared: bool, timer: i32) -> bool {
    const PEEK: c_long = 0x4209;
    let mut infos = [[0_i32; 32]; 64];
    let request =
        libc::ptrace_peeksiginfo_args { off: 0, flags: is_shared.into(), nr: infos.len() as i32 };
    // SAFETY: the call reads `request`, and writes at most `nr` values of `siginfo_t`.
    unsafe {
        libc::syscall(
            libc::SYS_ptrace,
            PEEK,
            c_long::from(thread.as_raw()),
            &raw const request,
            &raw mut infos,
        )
    };
    infos.iter().any(|it| it[2] == libc::SI_TIMER && it[4] == timer)
}
