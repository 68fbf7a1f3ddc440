//! The seccomp filter that selects the calls at which a thread stops.
//!
//! Ordinary writes are not among them: they rarely block, and the tracer notices when one does. The exception is
//! `sendmsg`, because a filter cannot see whether it has an address.

use libc::*;
use whitewater_redirect::traced::{CONTROL, UNTRACED_RECEIVE};

use super::kernel::LOAD_FAILED;

#[rustfmt::skip]
const INTERCEPTED: &[i64] = &[
    SYS_futex, SYS_read, SYS_readv, SYS_recvmsg, SYS_recvmmsg,
    SYS_poll, SYS_ppoll, SYS_select, SYS_pselect6, SYS_epoll_pwait2,
    SYS_nanosleep, SYS_clock_nanosleep, SYS_sched_yield, SYS_fsync, SYS_fdatasync,
    SYS_socket, SYS_bind, SYS_listen, SYS_connect, SYS_accept, SYS_accept4, SYS_shutdown, SYS_sendfile, SYS_sendmsg,
    SYS_getsockname, SYS_getpeername, SYS_getsockopt, SYS_setsockopt,
    SYS_kill, SYS_tkill, SYS_tgkill, SYS_rt_sigqueueinfo, SYS_rt_tgsigqueueinfo, SYS_pidfd_send_signal,
    SYS_pause, SYS_rt_sigsuspend, SYS_rt_sigtimedwait, SYS_signalfd, SYS_signalfd4,
    SYS_wait4, SYS_waitid, SYS_exit, SYS_exit_group, SYS_execve, SYS_execveat,
    SYS_clock_gettime, SYS_gettimeofday, SYS_time, SYS_times, SYS_getrusage, SYS_sysinfo, SYS_getrandom,
    SYS_getcpu, SYS_sched_getaffinity, SYS_sched_setaffinity,
    SYS_timerfd_settime, SYS_timerfd_gettime, SYS_alarm, SYS_setitimer, SYS_getitimer,
    SYS_timer_create, SYS_timer_settime, SYS_timer_gettime, SYS_timer_getoverrun, SYS_timer_delete,
    SYS_io_submit, SYS_io_getevents, SYS_io_destroy, SYS_adjtimex, SYS_clock_adjtime,
    SYS_semtimedop, SYS_mq_timedsend, SYS_mq_timedreceive, SYS_ptrace,
    LOAD_FAILED,
];
/// The calls that are intercepted if the argument with this index passes a test.
const CONDITIONAL: &[(i64, u32, Test)] = &[
    // A timeout of zero cannot block.
    (SYS_epoll_wait, 3, Test::IsNot(0)),
    (SYS_epoll_pwait, 3, Test::IsNot(0)),
    (SYS_recvfrom, 3, Test::IsNot(UNTRACED_RECEIVE)),
    // The length of an address.
    (SYS_sendto, 5, Test::IsNot(0)),
    (SYS_sendto, 3, Test::HasAny(MSG_OOB)),
    (SYS_ioctl, 1, Test::Is(TIOCOUTQ as i32)),
    (SYS_ioctl, 1, Test::Is(SIOCGIFADDR as i32)),
    (SYS_ioctl, 1, Test::Is(SIOCGIFBRDADDR as i32)),
    (SYS_ioctl, 1, Test::Is(SIOCGIFNETMASK as i32)),
    // These can make a socket blocking.
    (SYS_ioctl, 1, Test::Is(FIONBIO as i32)),
    (SYS_fcntl, 1, Test::Is(F_SETFL)),
    // These choose the process that gets SIGIO. The second is `F_SETOWN_EX`.
    (SYS_fcntl, 1, Test::Is(F_SETOWN)),
    (SYS_fcntl, 1, Test::Is(15)),
    // This can wait for a lock.
    (SYS_fcntl, 1, Test::Is(F_SETLKW)),
    (SYS_mmap, 2, Test::Is(PROT_READ | PROT_EXEC)),
    (SYS_rt_sigaction, 0, Test::Is(SIGSEGV)),
    (SYS_rt_sigaction, 0, Test::Is(libc::SIGTRAP)),
    (SYS_prctl, 0, Test::Is(CONTROL)),
];
#[rustfmt::skip]
pub(super) const FILE_CALLS: [i64; 19] = [
    SYS_open, SYS_openat, SYS_creat, SYS_mkdir, SYS_mkdirat,
    SYS_unlink, SYS_unlinkat, SYS_rename, SYS_renameat, SYS_renameat2, SYS_access, SYS_faccessat, SYS_faccessat2,
    SYS_stat, SYS_fstat, SYS_lstat, SYS_newfstatat, SYS_statx, SYS_utimensat,
];
/// Newer calls for which programs have a fallback.
/// The last four are `io_pgetevents`, `futex_wake`, `futex_wait` and `futex_requeue`.
const MISSING: &[i64] =
    &[SYS_rseq, SYS_io_uring_setup, SYS_perf_event_open, SYS_futex_waitv, 333, 454, 455, 456];

#[derive(Clone, Copy)]
enum Test {
    Is(i32),
    IsNot(i32),
    HasAny(i32),
}

pub(super) fn program() -> Vec<sock_filter> {
    compile(INTERCEPTED, CONDITIONAL, MISSING)
}

/// The calls that all processes but the root also stop at.
pub(super) fn program_for_files() -> Vec<sock_filter> {
    let writes = Test::HasAny(O_WRONLY | O_RDWR | O_CREAT);
    compile(&FILE_CALLS[2..], &[(SYS_open, 1, writes), (SYS_openat, 2, writes)], &[])
}

fn compile(always: &[i64], conditional: &[(i64, u32, Test)], missing: &[i64]) -> Vec<sock_filter> {
    let instruction =
        |code: u32, k: u32, jt: u8, jf: u8| sock_filter { code: code as u16, jt, jf, k };
    let load = |offset| instruction(BPF_LD | BPF_W | BPF_ABS, offset, 0, 0);
    let jump =
        |test, value: i32, yes, no| instruction(BPF_JMP | test | BPF_K, value as u32, yes, no);
    let unless = |call: &i64, skip| jump(BPF_JEQ, *call as i32, 0, skip);
    let answer = |action| instruction(BPF_RET | BPF_K, action, 0, 0);
    let (load_number, stop) = (load(0), answer(SECCOMP_RET_TRACE));
    let mut program = vec![load_number];
    for (call, index, test) in conditional {
        let test = match *test {
            Test::Is(value) => jump(BPF_JEQ, value, 0, 1),
            Test::IsNot(value) => jump(BPF_JEQ, value, 1, 0),
            Test::HasAny(bits) => jump(BPF_JSET, bits, 0, 1),
        };
        program.extend([unless(call, 4), load(16 + 8 * index), test, stop, load_number]);
    }
    program.extend(always.iter().flat_map(|call| [unless(call, 1), stop]));
    program.extend(
        missing
            .iter()
            .flat_map(|call| [unless(call, 1), answer(SECCOMP_RET_ERRNO | ENOSYS as u32)]),
    );
    program.push(answer(SECCOMP_RET_ALLOW));
    program
}
