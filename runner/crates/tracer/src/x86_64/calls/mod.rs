//! The handlers of intercepted system calls. A handler never lets the kernel execute a call that would block.
#![expect(non_upper_case_globals, reason = "patterns use libc's names for system calls")]

mod aio;
mod control;
mod descriptors;
mod files;
mod futex;
mod locks;
mod machine;
mod signalfd;
mod signals;
mod sockets;
mod time;
mod timers;
mod transfers;

use libc::*;

use super::filter::FILE_CALLS;
use super::kernel::LOAD_FAILED;
use super::procfs;
use super::state::{Handled, Step, Tracer};
use super::thread::Thread;

/// The calls of `socket_call`.
#[rustfmt::skip]
const SOCKET_CALLS: [i64; 13] = [
    SYS_bind, SYS_listen, SYS_connect, SYS_accept, SYS_accept4, SYS_shutdown, SYS_getsockname, SYS_getpeername,
    SYS_getsockopt, SYS_setsockopt, SYS_ioctl, SYS_sendto, SYS_sendmsg,
];
const READS: [i64; 5] = [SYS_read, SYS_readv, SYS_recvfrom, SYS_recvmsg, SYS_recvmmsg];
/// A thread that makes this many file calls in a row may be waiting for a file, so it is paused.
const FREE_CALLS_MAX: u32 = 10_000;
const FILE_POLL_PAUSE_NS: i64 = 10 * super::delays::MILLISECOND;

impl Tracer<'_> {
    /// Whether a new call takes virtual time and can end a turn. File calls do not, so an execution does not depend
    /// on the length of a file such as `/etc/hosts`. Nor does `execve`, which is tried in each folder of `PATH`.
    pub(super) fn is_scheduling_point(&mut self, thread: &mut Thread) -> bool {
        if is_plain_sendmsg(thread) || thread.call.is_supervised && is_ordinary_write(thread) {
            thread.call.is_supervised = false;
            return false;
        }
        self.identify_descriptor(thread);
        let is_about_files = !thread.call.file.is_empty()
            || matches!(thread.number(), SYS_execve | SYS_mmap)
            || sets_flags(thread)
            || FILE_CALLS.contains(&thread.number());
        let is_free =
            is_about_files && !thread.call.is_supervised && thread.free_calls < FREE_CALLS_MAX;
        thread.free_calls = if is_free { thread.free_calls + 1 } else { 0 };
        if is_about_files && !is_free && !thread.call.is_supervised {
            thread.due = self.now + FILE_POLL_PAUSE_NS;
        }
        !is_free
    }

    fn identify_descriptor(&mut self, thread: &mut Thread) {
        let (number, descriptor) = (thread.number(), thread.arguments()[0]);
        if !READS.contains(&number) && !SOCKET_CALLS.contains(&number) && number != SYS_fcntl {
            return;
        }
        let (process, mut sockets) = (thread.process.id, thread.process.sockets.borrow_mut());
        let known = sockets.get(&(descriptor as i32)).copied();
        thread.call.socket =
            known.filter(|it| self.network.is_open_as(*it, process, descriptor as i32));
        let mut file = String::new();
        if thread.call.socket.is_none() {
            file = thread.process.describe(descriptor);
            thread.call.socket = self.network.find(&file);
            sockets.extend(thread.call.socket.map(|it| (descriptor as i32, it)));
        }
        if let Some(id) = thread.call.socket.filter(|_| !thread.process.is_root()) {
            self.network.socket(id).user = Some(thread.process.id);
        } else if READS.contains(&number)
            && file.starts_with('/')
            && (file.starts_with("/proc/") || !procfs::can_block(&thread.process, descriptor))
        {
            thread.call.file = file;
        }
    }

    pub(super) fn handle(&mut self, thread: &mut Thread) -> Handled {
        if !matches!(thread.number(), SYS_futex | SYS_nanosleep | SYS_setsockopt) {
            self.catch_up()?;
        }
        // Another thread may have closed the socket while this one was preempted.
        if thread.call.socket.is_some() && thread.call.watched.is_empty() && thread.call.has_yielded
        {
            self.identify_descriptor(thread);
        }
        if !thread.call.is_repeated {
            self.note_write(thread)?;
        }
        let handled = self.dispatch(thread);
        if let Ok(Step::Wait(_) | Step::Execute) = handled
            && let Some(step) = self.poll_signalfds(thread)?
        {
            return Ok(step);
        }
        match handled {
            // The kernel then ends the wait at once, and restarts the call if the handler asks for that.
            Ok(Step::Wait(_)) if signals::is_interrupted(thread) => Ok(Step::Execute),
            Err(error) => match error.errno() {
                Some(errno @ (EFAULT | EBADF)) => Ok(Step::fail(errno)),
                Some(EDOM) => Ok(Step::fail(EINVAL)),
                _ => Err(error),
            },
            step => step,
        }
    }

    fn dispatch(&mut self, thread: &mut Thread) -> Handled {
        let is_main = thread.id == thread.process.id;
        let unsupported = match thread.number() {
            SYS_semtimedop => "used a System V semaphore",
            SYS_mq_timedsend | SYS_mq_timedreceive => "used a POSIX message queue",
            SYS_ptrace => "used ptrace",
            SYS_execve | SYS_execveat if !is_main => "called exec outside its main thread",
            SYS_exit if is_main && self.threads.iter().any(|it| it.process.id == thread.id) => {
                "ended its main thread before the others"
            }
            LOAD_FAILED => "started a program that cannot open the virtual clock in /dev/shm",
            _ => return self.dispatch_supported(thread),
        };
        Err(self.uncontrolled(&thread.process, unsupported))
    }

    fn dispatch_supported(&mut self, thread: &mut Thread) -> Handled {
        if let (SYS_connect | SYS_listen, Some(id), false) =
            (thread.number(), thread.call.socket, thread.call.is_repeated)
        {
            self.renew_socket(thread, id)?;
        }
        match thread.number() {
            SYS_fsync | SYS_fdatasync | SYS_io_submit
                if !thread.call.is_repeated && !thread.process.is_root() =>
            {
                Ok(Step::Delay(self.now + self.delays.sync()))
            }
            _ if thread.call.is_supervised => control::ask_supervisor(thread),
            _ if thread.call.write.is_some() => self.finish_write(thread),
            SYS_futex => self.futex(thread),
            _ if !thread.call.file.is_empty() => self.read_file(thread),
            number if READS.contains(&number) => self.receive(thread),
            _ if sets_flags(thread) => {
                thread
                    .call
                    .socket
                    .into_iter()
                    .for_each(|it| self.network.socket(it).is_non_blocking = false);
                Ok(Step::Execute)
            }
            SYS_sendfile => self.sendfile(thread),
            SYS_epoll_wait | SYS_epoll_pwait | SYS_epoll_pwait2 => self.epoll(thread),
            SYS_poll | SYS_ppoll => self.poll(thread),
            SYS_select | SYS_pselect6 => self.select(thread),
            SYS_nanosleep | SYS_clock_nanosleep => self.sleep(thread),
            SYS_sched_yield => Ok(self.yield_turn(thread)),
            SYS_timerfd_settime | SYS_timerfd_gettime => self.timerfd(thread),
            SYS_alarm | SYS_setitimer | SYS_getitimer => self.alarm(thread),
            SYS_timer_create..=SYS_timer_delete => self.posix_timer(thread),
            SYS_io_submit => self.submit_io(thread),
            SYS_io_destroy => self.destroy_io(thread),
            SYS_io_getevents => self.await_io(thread),
            SYS_fcntl if thread.arguments()[1] as i32 == F_SETLKW => self.await_lock(thread),
            SYS_signalfd | SYS_signalfd4 | SYS_fcntl | SYS_rt_sigaction => {
                signals::note_setup(thread)
            }
            SYS_stat | SYS_fstat | SYS_lstat | SYS_newfstatat | SYS_statx => self.stat(thread),
            SYS_mmap => self.map_code(thread),
            SYS_utimensat => self.set_file_times(thread),
            number if FILE_CALLS.contains(&number) => self.change_file(thread),
            SYS_execve | SYS_execveat => self.filter_file_calls(thread),
            SYS_socket => self.create_socket(thread),
            number if SOCKET_CALLS.contains(&number) => self.socket_call(thread),
            SYS_kill => self.kill(thread),
            SYS_tkill
            | SYS_tgkill
            | SYS_rt_sigqueueinfo
            | SYS_rt_tgsigqueueinfo
            | SYS_pidfd_send_signal => self.send_signal(thread),
            SYS_pause | SYS_rt_sigsuspend | SYS_rt_sigtimedwait => self.await_signal(thread),
            SYS_wait4 | SYS_waitid => self.await_child(thread),
            SYS_prctl => self.control(thread),
            _ => machine::answer(thread, self.now),
        }
    }
}

/// Whether a call is a `sendmsg` without an address or urgent data. Like any write, it is left to the kernel.
fn is_plain_sendmsg(thread: &Thread) -> bool {
    let [_, header, flags, ..] = thread.arguments();
    thread.number() == SYS_sendmsg && flags as i32 & MSG_OOB == 0 && thread.words(header) == Ok([0])
}

/// Whether a call writes without waiting for a disk. The supervisor has no use for those, and asking it would be slow.
fn is_ordinary_write(thread: &Thread) -> bool {
    let flags =
        || thread.process.descriptor_info(thread.arguments()[0], "flags:").concat().concat();
    matches!(thread.number(), SYS_write | SYS_writev | SYS_pwrite64 | SYS_pwritev)
        && !whitewater_redirect::has_synchronous_flag(&flags())
}

/// Whether a call sets the flags of an open file, such as `O_NONBLOCK`.
fn sets_flags(thread: &Thread) -> bool {
    let call = (thread.number(), thread.arguments()[1] as i32);
    call == (SYS_fcntl, F_SETFL) || call == (SYS_ioctl, FIONBIO as i32)
}
