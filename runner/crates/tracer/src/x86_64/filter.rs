//! The seccomp filter that selects the calls at which a thread stops.
//!
//! Writes are not among them: they rarely block, and the tracer notices when one does.

use libc::*;
use whitewater_redirect::traced::CONTROL;

use super::kernel::LOAD_FAILED;

#[rustfmt::skip]
const INTERCEPTED: &[i64] = &[
    SYS_futex, SYS_read, SYS_recvfrom, SYS_readv, SYS_recvmsg, SYS_recvmmsg,
    SYS_poll, SYS_ppoll, SYS_select, SYS_pselect6, SYS_epoll_pwait2,
    SYS_nanosleep, SYS_clock_nanosleep, SYS_sched_yield, SYS_fsync, SYS_fdatasync,
    SYS_socket, SYS_bind, SYS_listen, SYS_connect, SYS_accept, SYS_accept4,
    SYS_getsockname, SYS_getpeername, SYS_getsockopt, SYS_setsockopt,
    SYS_kill, SYS_tkill, SYS_tgkill, SYS_rt_sigqueueinfo, SYS_rt_tgsigqueueinfo, SYS_pidfd_send_signal,
    SYS_pause, SYS_rt_sigsuspend, SYS_rt_sigtimedwait, SYS_signalfd, SYS_signalfd4,
    SYS_wait4, SYS_waitid, SYS_exit, SYS_exit_group, SYS_execve, SYS_execveat,
    SYS_clock_gettime, SYS_gettimeofday, SYS_time, SYS_times, SYS_getrusage, SYS_sysinfo, SYS_getrandom,
    SYS_getcpu, SYS_sched_getaffinity, SYS_sched_setaffinity,
    SYS_timerfd_create, SYS_timerfd_settime, SYS_timerfd_gettime, SYS_alarm, SYS_setitimer, SYS_getitimer,
    SYS_timer_settime, SYS_io_submit, SYS_semtimedop, SYS_mq_timedsend, SYS_mq_timedreceive, SYS_ptrace,
    LOAD_FAILED,
];
/// Newer calls for which programs have a fallback. The last three are `futex_wake`, `futex_wait` and `futex_requeue`.
const MISSING: &[i64] =
    &[SYS_rseq, SYS_io_uring_setup, SYS_perf_event_open, SYS_futex_waitv, 454, 455, 456];

pub(super) fn program() -> Vec<sock_filter> {
    let instruction =
        |code: u32, k: u32, jt: u8, jf: u8| sock_filter { code: code as u16, jt, jf, k };
    let load = |offset| instruction(BPF_LD | BPF_W | BPF_ABS, offset, 0, 0);
    let unless = |value: i64, skip| instruction(BPF_JMP | BPF_JEQ | BPF_K, value as u32, 0, skip);
    let answer = |action| instruction(BPF_RET | BPF_K, action, 0, 0);
    let (stop, allow) = (answer(SECCOMP_RET_TRACE), answer(SECCOMP_RET_ALLOW));
    let argument = |index: u32| load(16 + 8 * index);
    let mut program = vec![load(0)];
    for call in [SYS_epoll_wait, SYS_epoll_pwait] {
        // A timeout of zero cannot block.
        program.extend([unless(call, 4), argument(3), unless(0, 1), allow, stop]);
    }
    program.extend(INTERCEPTED.iter().flat_map(|call| [unless(*call, 1), stop]));
    program.extend(
        MISSING
            .iter()
            .flat_map(|call| [unless(*call, 1), answer(SECCOMP_RET_ERRNO | ENOSYS as u32)]),
    );
    program.extend([unless(SYS_prctl, 3), argument(0), unless(CONTROL.into(), 1), stop, allow]);
    program
}
